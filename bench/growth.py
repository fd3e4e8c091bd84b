"""How cost grows with documents and members: `python -m bench.growth [--documents 10000 …]`.

One cluster of three grows to each count of documents, each of some 120 bytes with one index; then
clusters of other sizes hold the least of these counts. At each point: writes and reads a second of
64 clients at the leader with their latencies, and the leader's memory and disk. The result goes to
`bench/results/<date>-growth.json`, and as a plot to `docs/growth.svg`;
the extra `bench` of the package draws it.

Trap: members and clients share the processors, so seven members have less of them each than three.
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
from bench.large_member import HANG_S, anonymous_mib, state_bytes
from bench.preload import preload
from bench.throughput import TEXT, writes

from support.process.cluster import Cluster, cluster

ROOT = Path(__file__).parent.parent
RESULTS = Path(__file__).parent / "results"
PLOT = ROOT / "docs" / "growth.svg"
CLIENTS = 64
BATCH = 1000  # documents of one transaction
SENDERS = 4
WRITTEN_MAX = 1_000_000  # with --preload
TOLD_EVERY = 100_000
CREATED = 'Collection.create({name: "Bench", indexes: {byN: {terms: [{field: "n"}]}}})'
MADE = """
if (!Bench.byId(from).exists()) {  // a batch whose outcome was unknown comes again
  Set.sequence(from, to).forEach(n => Bench.create({ id: n, n: n, text: text }))
}
"""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--documents", type=int, nargs="+", default=[10_000, 1_000_000, 10_000_000])
    parser.add_argument("--members", type=int, nargs="+", default=[3, 5, 7])
    parser.add_argument("--seconds", type=float, default=6.0, help="of each measurement")
    parser.add_argument(
        "--preload", action="store_true", help="beyond a million: not by queries, see bench.preload"
    )
    options = parser.parse_args()
    temporary = Path(tempfile.gettempdir())
    result: dict[str, Any] = {
        "date": dt.datetime.now(dt.UTC).isoformat(timespec="seconds"),
        "yardstick_before": calibrate.measure(temporary),
        "points": [],
    }
    least, *more = sorted(options.documents)
    first, *others = sorted(options.members)
    for members, counts in [(first, [least, *more]), *((each, [least]) for each in others)]:
        for point in grown(members, counts, options):
            result["points"].append(point)
            print(json.dumps(point), flush=True)
    result["yardstick_after"] = calibrate.measure(temporary)
    path = RESULTS / f"{result['date'].replace(':', '')[:15]}-growth.json"
    path.write_text(json.dumps(result, indent=1) + "\n")
    draw(result["points"])
    print(f"written to {path.relative_to(ROOT)} and {PLOT.relative_to(ROOT)}")


def grown(
    count: int, documents: Sequence[int], options: argparse.Namespace
) -> Iterator[dict[str, Any]]:
    """Measure a cluster of `count` members with each count of documents."""
    with cluster(count) as members:
        assert members.leader().query(CREATED).status == 200
        for there, wanted in itertools.pairwise((0, *documents)):
            began_s = time.monotonic()
            is_preloaded = options.preload and there > 0 and wanted > WRITTEN_MAX
            if is_preloaded:
                preload(members, range(there + 1, wanted + 1), TEXT)
            else:
                fill(members, there, wanted)
            took_s = time.monotonic() - began_s
            members.wait_until_all_agree()
            print(f"measuring {count} members with {wanted:,} documents", file=sys.stderr)
            yield {
                "members": count,
                "documents": wanted,
                "preloaded": is_preloaded,
                "filled_per_s": round((wanted - there) / took_s),
                **measured(members, wanted, options.seconds),
            }


def fill(members: Cluster, there: int, wanted: int) -> None:
    """Create the documents with the numbers from `there` + 1 to `wanted`."""
    leader, began_s = members.leader(), time.monotonic()

    def create(first: int) -> int:
        nonlocal leader
        last = min(first + BATCH - 1, wanted)
        arguments = {"from": first, "to": last + 1, "text": TEXT}
        sent = json.dumps({"query": MADE, "arguments": arguments}).encode()
        while (answer := leader.post(sent, timeout_s=HANG_S)).status != 200:
            assert answer.status in {409, 429, 440, 503}, answer.body
            print(f"again: {answer.status} {answer.body}", file=sys.stderr)
            time.sleep(1)
            leader = members.leader()
        return last

    with ThreadPoolExecutor(SENDERS) as senders:
        for last in senders.map(create, range(there + 1, wanted + 1, BATCH)):
            if last % TOLD_EVERY == 0:
                leader = members.leader()
                print(f"{last:,} documents, {time.monotonic() - began_s:.0f} s", file=sys.stderr)


def measured(members: Cluster, documents: int, seconds: float) -> dict[str, Any]:
    """Return what the leader does and takes."""
    leader = members.leader()
    place = [(leader.place.host, leader.place.client_port)]
    disk = sum(path.stat().st_blocks * 512 for path in leader.data_dir.rglob("*") if path.is_file())
    return {
        "writes": dataclasses.asdict(load.run(place, CLIENTS, writes, seconds)),
        "reads": dataclasses.asdict(load.run(place, CLIENTS, partial(reads, documents), seconds)),
        "anonymous_mib": anonymous_mib(leader),
        "term": leader.status()["term"],  # it grows where a leader was lost on the way
        "state_mib": round(state_bytes(leader) / 2**20),
        "disk_mib": round(disk / 2**20),
    }


def reads(documents: int) -> Iterator[bytes]:
    """Read documents by the index, any of them."""
    while True:
        value = {"value": {"@int": str(random.randrange(documents) + 1)}}
        yield load.request(["Bench.byN(", value, ").first()!.text"])


def draw(points: Sequence[dict[str, Any]]) -> None:
    """Draw throughput, latency, memory and disk over the documents, and over the members."""
    from matplotlib import pyplot as plt  # noqa: PLC0415 - needed by no other script

    least = min(point["documents"] for point in points)
    fewest = min(point["members"] for point in points)
    shown: dict[str, dict[str, tuple[str, ...]]] = {
        "a second": {name: (name, "per_second") for name in ("writes", "reads")},
        "p99, ms": {name: (name, "p99_ms") for name in ("writes", "reads")},
        "MiB": {"memory": ("anonymous_mib",), "state": ("state_mib",), "disk": ("disk_mib",)},
    }
    axes = {"documents": ("members", fewest), "members": ("documents", least)}
    figure, places = plt.subplots(len(axes), len(shown), figsize=(11, 6), layout="constrained")
    for row, (axis, (fixed, value)) in zip(places, axes.items(), strict=True):
        chosen = sorted((p for p in points if p[fixed] == value), key=lambda point: point[axis])
        for place, (unit, lines) in zip(row, shown.items(), strict=True):
            for name, path in lines.items():
                found = [_at(point, path) for point in chosen]
                place.plot([point[axis] for point in chosen], found, marker="o", label=name)
            place.set(xlabel=axis, ylabel=unit, ylim=(0, None))
            place.legend()
            if axis == "documents":
                place.set_xscale("log")
    figure.savefig(PLOT, metadata={"Date": None})


def _at(point: dict[str, Any], path: Sequence[str]) -> Any:
    found: Any = point
    for key in path:
        found = found[key]
    return found


if __name__ == "__main__":
    main()
