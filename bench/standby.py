"""Benchmark of a standby: its lag, the write outage of a switchover, and the time to promote.

    make bench NAME=standby ARGS="[--documents 1000 100000] [--seconds 30] [--members 1]"

For each number of 1 KiB documents, a source and a standby run with the default archive settings.
They switch over and back, and then the standby is promoted after its source was killed. With the
first number, the lag is also sampled while the source is idle and while it takes as many writes as
it can. The result is saved to `bench/results/<date>-standby.json`.

Note: both clusters share the CPUs, so the source's write rate is lower than on its own machines.
"""

import argparse
import datetime as dt
import json
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from bench import calibrate, load
from bench.failover import save_result, summary
from bench.load import writes
from bench.preload import distinct_text, preload

from support.process.archive import create_backup, running_archiver
from support.process.cluster import Cluster, cluster, wait_until
from support.process.standby import running_replayer, seeded_standby, wait_for_replay

CLIENTS = 64
SAMPLE_S = 0.5
DEFAULT_FLUSH = "--flush-interval", "5"
SCHEMA = 'Collection.create({name: "Bench", indexes: {byN: {terms: [{field: ".n"}]}}})'


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--documents", type=int, nargs="+", default=[1000, 100_000])
    parser.add_argument("--seconds", type=float, default=30, help="of each series of lag samples")
    parser.add_argument("--members", type=int, default=1, help="of each cluster")
    options = parser.parse_args()
    temp_dir = Path(tempfile.gettempdir())
    result: dict[str, Any] = {
        "date": dt.datetime.now(dt.UTC).isoformat(timespec="seconds"),
        "members": options.members,
        "yardstick_before": calibrate.measure(temp_dir),
    }
    result["runs"] = [
        measure(documents, options.members, 0 if number else options.seconds)
        for number, documents in enumerate(options.documents)
    ]
    result["yardstick_after"] = calibrate.measure(temp_dir)
    save_result(result, "standby")


def measure(documents: int, members: int, lag_seconds: float) -> dict[str, Any]:
    """Run two clusters with this many documents. With `lag_seconds`, also sample the lag."""
    result: dict[str, Any] = {"documents": documents}
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        east = stack.enter_context(cluster(members))
        for text in SCHEMA, f'Bench.create({{id: 1, n: 1, text: "{distinct_text(1)}"}})':
            assert 200 == east.leader().query(text).status
        preload(east, range(2, documents + 1), distinct_text)
        east.leader()
        stack.enter_context(running_archiver(east, folder / "east", east.members, *DEFAULT_FLUSH))
        create_backup(east, folder / "east")
        west = stack.enter_context(seeded_standby(folder / "east", members))
        stack.enter_context(running_archiver(west, folder / "west", west.members, *DEFAULT_FLUSH))
        stack.enter_context(running_replayer(west, folder / "east"))
        stack.enter_context(running_replayer(east, folder / "west"))
        wait_for_replay(west, write(east))
        result["switchover_outage_s"] = [switch_over(east, west), switch_over(west, east)]
        if lag_seconds:
            result["idle_lag_s"] = summary(sample_lag(west, lag_seconds))
            result |= lag_under_load(east, west, lag_seconds)
        wait_for_replay(west, write(east))
        east.kill_all()
        start_s = time.monotonic()
        promote(west, accept_data_loss=True)
        result["promotion_s"] = round(time.monotonic() - start_s, 2)
    print(json.dumps(result), flush=True)
    return result


def lag_under_load(source: Cluster, standby: Cluster, seconds: float) -> dict[str, Any]:
    """Return the write rate and the lag, which keeps rising if the replay is too slow."""
    address = source.leader().address
    with ThreadPoolExecutor(1) as pool:
        samples = pool.submit(sample_lag, standby, seconds + load.WARMUP_S)
        written = load.run([(address.host, address.client_port)], CLIENTS, writes, seconds)
    return {
        "writes_per_second": written.per_second,
        "failed_writes": written.failed,
        "loaded_lag_s": summary(samples.result()),
    }


def sample_lag(standby: Cluster, seconds: float) -> list[float]:
    leader, until_s, samples = standby.leader(), time.monotonic() + seconds, []
    while time.monotonic() < until_s:
        samples.append(leader.status()["standby"]["lag_ms"] / 1000)
        time.sleep(SAMPLE_S)
    return samples


def switch_over(source: Cluster, standby: Cluster) -> float:
    """Return the seconds from the last write on `source` to the first on `standby`."""
    leader = source.leader()
    write(source)
    start_s = time.monotonic()
    promote(standby, token=leader.admin("/cluster/demote", {}).body["token"])
    outage_s = time.monotonic() - start_s
    wait_for_replay(source, write(standby))
    return round(outage_s, 2)


def promote(standby: Cluster, **request: object) -> None:
    """Promote a standby, and write to it."""
    leader = standby.leader()
    wait_until(lambda: leader.admin("/cluster/promote", request).status == 200, "it is promoted")
    write(standby)


def write(primary: Cluster) -> int:
    response = primary.leader().query("Bench.create({n: 0}).id")
    assert 200 == response.status, response.body
    return int(response.body["txn_ts"])


if __name__ == "__main__":
    main()
