"""Benchmark of how performance scales with the number of documents and of members.

    make bench NAME=growth ARGS="[--documents 10000 ...] [--members 3 ...] [--preload]"

The smallest cluster grows to each document count, with documents of about 120 bytes and one index.
The larger clusters are measured at the smallest count. Each point records the throughput and
latency of writes and reads from 64 clients at the leader, and the leader's memory and disk usage.
The result is saved to `bench/results/<date>-growth.json` and plotted to
`bench/results/growth.svg`, which requires the package's `bench` extra.

Note: members and clients share the CPUs, so each member of a larger cluster gets less CPU time.
"""

import argparse
import dataclasses
import datetime as dt
import itertools
import json
import random
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from bench import calibrate, load
from bench.load import TEXT, writes
from bench.preload import preload

from support.process.cluster import Cluster, MemberProcess, cluster

ROOT = Path(__file__).parent.parent
RESULTS = Path(__file__).parent / "results"
PLOT = RESULTS / "growth.svg"
CLIENTS = 64
BATCH = 1000  # documents per transaction
SENDERS = 4
TIMEOUT_S = 600.0
PRELOAD_THRESHOLD = 1_000_000  # with --preload, larger counts are preloaded
PROGRESS_INTERVAL = 100_000
CREATE_COLLECTION = 'Collection.create({name: "Bench", indexes: {byN: {terms: [{field: "n"}]}}})'
CREATE_BATCH = """
if (!Bench.byId(from).exists()) {  // a batch with an unknown outcome is retried
  Set.sequence(from, to).forEach(n => Bench.create({ id: n, n: n, text: text }))
}
"""


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--documents", type=int, nargs="+", default=[10_000, 1_000_000, 10_000_000])
    parser.add_argument("--members", type=int, nargs="+", default=[3, 5, 7])
    parser.add_argument("--seconds", type=float, default=6.0, help="duration of each measurement")
    parser.add_argument(
        "--preload",
        action="store_true",
        help="above a million documents, write directly to LMDB instead of running queries",
    )
    options = parser.parse_args()
    temp_dir = Path(tempfile.gettempdir())
    result: dict[str, Any] = {
        "date": dt.datetime.now(dt.UTC).isoformat(timespec="seconds"),
        "yardstick_before": calibrate.measure(temp_dir),
        "points": [],
    }
    smallest, *larger = sorted(options.documents)
    first, *others = sorted(options.members)
    for members, counts in [(first, [smallest, *larger]), *((each, [smallest]) for each in others)]:
        for point in measure_growth(members, counts, options):
            result["points"].append(point)
            print(json.dumps(point), flush=True)
    result["yardstick_after"] = calibrate.measure(temp_dir)
    path = RESULTS / f"{result['date'].replace(':', '')[:15]}-growth.json"
    path.write_text(json.dumps(result, indent=1) + "\n")
    plot(result["points"])
    print(f"written to {path.relative_to(ROOT)} and {PLOT.relative_to(ROOT)}")


def measure_growth(
    count: int, documents: Sequence[int], options: argparse.Namespace
) -> Iterator[dict[str, Any]]:
    """Grow a cluster of `count` members to each document count and yield its measurements."""
    with cluster(count) as members:
        assert members.leader().query(CREATE_COLLECTION).status == 200
        for existing, target in itertools.pairwise((0, *documents)):
            start_s = time.monotonic()
            is_preloaded = options.preload and existing > 0 and target > PRELOAD_THRESHOLD
            if is_preloaded:
                preload(members, range(existing + 1, target + 1), lambda _: TEXT)
            else:
                fill(members, existing, target)
            elapsed_s = time.monotonic() - start_s
            members.wait_for_catch_up()
            print(f"measuring {count} members with {target:,} documents", file=sys.stderr)
            yield {
                "members": count,
                "documents": target,
                "preloaded": is_preloaded,
                "filled_per_s": round((target - existing) / elapsed_s),
                **measure_point(members, target, options.seconds),
            }


def fill(members: Cluster, existing: int, target: int) -> None:
    """Create the documents numbered `existing + 1` to `target`."""
    leader, start_s = members.leader(), time.monotonic()

    def create(first: int) -> int:
        nonlocal leader
        last = min(first + BATCH - 1, target)
        arguments = {"from": first, "to": last + 1, "text": TEXT}
        payload = json.dumps({"query": CREATE_BATCH, "arguments": arguments}).encode()
        while (response := leader.post(payload, timeout_s=TIMEOUT_S)).status != 200:
            assert response.status in {409, 429, 440, 503}, response.body
            print(f"retrying after HTTP {response.status}: {response.body}", file=sys.stderr)
            time.sleep(1)
            leader = members.leader()
        return last

    with ThreadPoolExecutor(SENDERS) as senders:
        for last in senders.map(create, range(existing + 1, target + 1, BATCH)):
            if last % PROGRESS_INTERVAL == 0:
                leader = members.leader()
                print(f"{last:,} documents, {time.monotonic() - start_s:.0f} s", file=sys.stderr)


def measure_point(members: Cluster, documents: int, seconds: float) -> dict[str, Any]:
    """Measure the throughput, latency, memory and disk usage of the leader."""
    leader = members.leader()
    addresses = [(leader.address.host, leader.address.client_port)]
    disk = sum(path.stat().st_blocks * 512 for path in leader.data_dir.rglob("*") if path.is_file())
    return {
        "writes": dataclasses.asdict(load.run(addresses, CLIENTS, writes, seconds)),
        "reads": dataclasses.asdict(
            load.run(addresses, CLIENTS, partial(reads, documents), seconds)
        ),
        "anonymous_mib": anonymous_mib(leader),
        "term": leader.status()["term"],  # increases if an election happened during the run
        "state_mib": round(state_bytes(leader) / 2**20),
        "disk_mib": round(disk / 2**20),
    }


def state_bytes(member: MemberProcess) -> int:
    return max(path.stat().st_size for path in member.data_dir.glob("state-*/data.mdb"))


def anonymous_mib(member: MemberProcess) -> int:
    """Return the resident memory of a member that is not backed by a file."""
    text = Path(f"/proc/{member.pid}/status").read_text()
    return int(text.partition("RssAnon:")[2].split()[0]) // 1024


def reads(documents: int) -> Iterator[bytes]:
    """Yield index lookups of random documents."""
    while True:
        value = {"value": {"@int": str(random.randrange(documents) + 1)}}
        yield load.request(["Bench.byN(", value, ").first()!.text"])


def plot(points: Sequence[dict[str, Any]]) -> None:
    """Plot throughput, latency, memory and disk usage against document and member count."""
    from matplotlib import pyplot as plt  # noqa: PLC0415 - optional dependency

    smallest = min(point["documents"] for point in points)
    fewest = min(point["members"] for point in points)
    series: dict[str, dict[str, tuple[str, ...]]] = {
        "requests per second": {name: (name, "per_second") for name in ("writes", "reads")},
        "p99, ms": {name: (name, "p99_ms") for name in ("writes", "reads")},
        "MiB": {"memory": ("anonymous_mib",), "state": ("state_mib",), "disk": ("disk_mib",)},
    }
    axes = {"documents": ("members", fewest), "members": ("documents", smallest)}
    figure, panels = plt.subplots(len(axes), len(series), figsize=(11, 6), layout="constrained")
    for row, (axis, (fixed, value)) in zip(panels, axes.items(), strict=True):
        selected = sorted((p for p in points if p[fixed] == value), key=lambda point: point[axis])
        for panel, (unit, lines) in zip(row, series.items(), strict=True):
            for name, path in lines.items():
                values = [_lookup(point, path) for point in selected]
                panel.plot([point[axis] for point in selected], values, marker="o", label=name)
            panel.set(xlabel=axis, ylabel=unit, ylim=(0, None))
            panel.legend()
            if axis == "documents":
                panel.set_xscale("log")
    figure.savefig(PLOT, metadata={"Date": None})


def _lookup(point: dict[str, Any], path: Sequence[str]) -> Any:
    value: Any = point
    for key in path:
        value = value[key]
    return value


if __name__ == "__main__":
    main()
