"""Benchmark of write unavailability after a leader crash or a leadership transfer.

    make bench NAME=failover ARGS="[--kills 50] [--transfers 50]"

Clients that retry (`fauna_client`) write to a three-member cluster. The leader is repeatedly killed
with SIGKILL, and each sample is the time from the kill until a write that started after it is
acknowledged. Leadership is then repeatedly transferred, and each sample is the longest gap between
two acknowledged writes. Requests that fail despite the client's retries are recorded. The result is
saved to `bench/results/<date>-failover.json`.

Note: members and clients share the CPUs with everything else on the machine. The calibration in the
result file shows how busy it was.
"""

import argparse
import datetime as dt
import itertools
import json
import statistics
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from bench import calibrate

import fauna_client
from support.process.cluster import SECRET, Cluster, cluster, wait_until

ROOT = Path(__file__).parent.parent
RESULTS = Path(__file__).parent / "results"
CLIENTS = 8
BEFORE_S = 0.5  # steady load before each kill or transfer
AFTER_S = 1.0  # how long after a transfer to search for the gap
TIMEOUT_S = 20.0  # per query, including retries


@dataclass
class Load:
    """A write load that records the start and end time of each acknowledged write, and errors."""

    acknowledged: list[tuple[float, float]] = field(default_factory=list)
    failed: list[str] = field(default_factory=list)
    stop: threading.Event = field(default_factory=threading.Event)

    def run(self, endpoints: list[str]) -> None:
        client = fauna_client.Client(
            endpoints=endpoints, secret=SECRET, query_timeout=TIMEOUT_S, connect_timeout=TIMEOUT_S
        )
        with client:
            while not self.stop.is_set():
                start_s = time.monotonic()
                try:
                    client.query("Bench.create({n: 1}).n")
                except Exception as error:  # noqa: BLE001 - reported in the result
                    self.failed.append(f"{type(error).__name__}: {error}")
                else:
                    self.acknowledged.append((start_s, time.monotonic()))

    def first_after(self, time_s: float) -> float | None:
        """Return the earliest acknowledgement of a write that started after `time_s`, if any."""
        ends = [end for start, end in self.acknowledged[-2000:] if start > time_s]
        return min(ends, default=None)

    def gap_s(self, since_s: float, until_s: float) -> float:
        """Return the longest interval between two acknowledgements in the given time range."""
        ends = sorted(end for _, end in self.acknowledged if since_s <= end <= until_s)
        return max((b - a for a, b in itertools.pairwise(ends)), default=until_s - since_s)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--kills", type=int, default=50)
    parser.add_argument("--transfers", type=int, default=50)
    options = parser.parse_args()
    temp_dir = Path(tempfile.gettempdir())
    result: dict[str, Any] = {
        "date": dt.datetime.now(dt.UTC).isoformat(timespec="seconds"),
        "clients": CLIENTS,
        "yardstick_before": calibrate.measure(temp_dir),
    }
    with cluster(3) as members:
        assert members.leader().query('Collection.create({name: "Bench"})').status == 200
        with background_load(members) as load:
            result["kill_s"] = summary([kill(members, load) for _ in range(options.kills)])
            result["failed_at_kills"] = load.failed[:]
            load.failed.clear()
            result["transfer_gap_s"] = summary(
                [transfer(members, load) for _ in range(options.transfers)]
            )
            result["failed_at_transfers"] = load.failed[:]
            result["writes"] = len(load.acknowledged)
    result["yardstick_after"] = calibrate.measure(temp_dir)
    save_result(result, "failover")


@contextmanager
def background_load(members: Cluster) -> Iterator[Load]:
    """Run clients that write through all members for the duration of the block."""
    load = Load()
    endpoints = [member.address.endpoint for member in members.members]
    threads = [threading.Thread(target=load.run, args=(endpoints,)) for _ in range(CLIENTS)]
    for thread in threads:
        thread.start()
    try:
        yield load
    finally:
        load.stop.set()
        for thread in threads:
            thread.join()


def kill(members: Cluster, load: Load) -> float:
    """Kill and restart the leader. Return the seconds from the kill to the next acknowledgement."""
    leader = members.leader()
    time.sleep(BEFORE_S)
    killed_s = time.monotonic()
    leader.kill()
    acknowledged_s = wait_until(lambda: load.first_after(killed_s), "a write is acknowledged")
    leader.start()
    members.wait_for_catch_up()
    elapsed_s = acknowledged_s - killed_s
    print(f"kill -9 of member {leader.address.id}: {elapsed_s:.3f} s", flush=True)
    return elapsed_s


def transfer(members: Cluster, load: Load) -> float:
    """Transfer leadership and return the longest gap between acknowledgements, in seconds."""
    leader = members.leader()
    time.sleep(BEFORE_S)
    start_s = time.monotonic()
    response = leader.admin("/cluster/transfer", {})
    time.sleep(AFTER_S)
    gap_s = load.gap_s(start_s - BEFORE_S / 2, start_s + AFTER_S)
    print(
        f"transfer from member {leader.address.id}: {response.status}, gap {gap_s:.3f} s",
        flush=True,
    )
    return gap_s


def summary(seconds: list[float]) -> dict[str, Any]:
    if not seconds:
        return {}
    ordered = sorted(seconds)
    return {
        "median": round(statistics.median(ordered), 3),
        "p90": round(ordered[int(len(ordered) * 0.9)], 3),
        "worst": round(ordered[-1], 3),
        "all": [round(each, 3) for each in seconds],
    }


def save_result(result: dict[str, Any], name: str) -> None:
    RESULTS.mkdir(exist_ok=True)
    path = RESULTS / f"{result['date'].replace(':', '')[:15]}-{name}.json"
    path.write_text(json.dumps(result, indent=1) + "\n")
    print(json.dumps(result, indent=1))
    print(f"written to {path.relative_to(ROOT)}")


if __name__ == "__main__":
    main()
