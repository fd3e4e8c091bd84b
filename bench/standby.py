"""Benchmark of the lag of a standby.

    make bench NAME=standby ARGS="[--seconds 30] [--members 1]"

A source and a standby run with the default archive settings. The lag is sampled while the source is
idle, and while it takes as many writes as it can. It keeps rising if the replay is too slow. The
result is saved to `bench/results/<date>-standby.json`.

Note: both clusters share the CPUs, so the source's write rate is lower than on its own machines.
"""

import argparse
import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from bench import calibrate, load
from bench.compare import results

from support.process.archive import create_backup, running_archiver
from support.process.cluster import Cluster, cluster
from support.process.standby import running_replayer, seeded_standby, wait_for_replay

CLIENTS = 64
SAMPLE_S = 0.5
DEFAULT_FLUSH = "--flush-interval", "5"
SCHEMA = 'Collection.create({name: "Bench", indexes: {byN: {terms: [{field: ".n"}]}}})'


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seconds", type=float, default=30, help="of each series of lag samples")
    parser.add_argument("--members", type=int, default=1, help="of each cluster")
    options = parser.parse_args()
    temp_dir = Path(tempfile.gettempdir())
    result: dict[str, Any] = {
        "date": results.now(),
        "members": options.members,
        "yardstick_before": calibrate.measure(temp_dir),
    }
    result |= measure(options.members, options.seconds)
    result["yardstick_after"] = calibrate.measure(temp_dir)
    results.save_dated(result, "standby")


def measure(members: int, seconds: float) -> dict[str, Any]:
    """Return the lag of an idle source, and the write rate and the lag of a busy one."""
    with ExitStack() as stack:
        store = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        source = stack.enter_context(cluster(members))
        stack.enter_context(running_archiver(source, store, source.members, *DEFAULT_FLUSH))
        create_backup(source, store)
        standby = stack.enter_context(seeded_standby(store, members))
        stack.enter_context(running_replayer(standby, store))
        response = source.leader().query(SCHEMA)
        assert 200 == response.status, response.body
        wait_for_replay(standby, response.body["txn_ts"])
        idle = sample_lag(standby, seconds)
        address = source.leader().address
        with ThreadPoolExecutor(1) as pool:
            loaded = pool.submit(sample_lag, standby, seconds + load.WARMUP_S)
            written = load.run([(address.host, address.client_port)], CLIENTS, load.writes, seconds)
    return {
        "idle_lag_s": idle,
        "writes_per_second": written.per_second,
        "failed_writes": written.failed,
        "loaded_lag_s": loaded.result(),
    }


def sample_lag(standby: Cluster, seconds: float) -> dict[str, Any]:
    leader, until_s, samples = standby.leader(), time.monotonic() + seconds, []
    while time.monotonic() < until_s:
        samples.append(leader.status()["standby"]["lag_ms"] / 1000)
        time.sleep(SAMPLE_S)
    return {"median": statistics.median(samples), "worst": max(samples), "all": samples}


if __name__ == "__main__":
    main()
