"""Benchmark of WAL fsync latency during a bulk load, for comparing two checkouts.

    make bench NAME=ingest ARGS="TREE [--documents 300000]"

Three-member clusters from the other checkout and from this one (in the order A B B A) load
documents in batches as fast as they can. Meanwhile a probe writes and syncs a file on the same disk
100 times per second, as a WAL would. Each run prints the documents per second, the number of
elections and the probe's fsync latency.

Note: the members share one disk, so each fsync competes with the state flushes of all three.
"""

import argparse
import json
import os
import time
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from bench.growth import CREATE_COLLECTION, fill

from support.process.cluster import cluster

ROOT = Path(__file__).parent.parent
PROBE_INTERVAL_S = 0.01
STALL_S = 0.05


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("tree", type=Path, help="the checkout to compare with")
    parser.add_argument("--documents", type=int, default=300_000)
    options = parser.parse_args()
    trees = {"this": ROOT, "other": options.tree.resolve()}
    for name in ("other", "this", "this", "other"):
        print(
            json.dumps({"tree": name, **measure_bulk_load(trees[name], options.documents)}),
            flush=True,
        )


def measure_bulk_load(tree: Path, documents: int) -> dict[str, int]:
    """Fill a new cluster that runs the checkout `tree` and return the measurements."""
    environments = {number: {"PYTHONPATH": str(tree / "database")} for number in (1, 2, 3)}
    with cluster(3, environments=environments) as members, ThreadPoolExecutor(1) as thread:
        assert members.leader().query(CREATE_COLLECTION).status == 200
        term, start_s = members.leader().status()["term"], time.monotonic()
        filling = thread.submit(fill, members, 0, documents)
        syncs_s = sorted(probe(members.folder / "probe", filling))
        filling.result()
        return {
            "documents_per_s": round(documents / (time.monotonic() - start_s)),
            "elections": members.leader().status()["term"] - term,
            "sync_p99_ms": round(syncs_s[len(syncs_s) * 99 // 100] * 1e3),
            "sync_worst_ms": round(syncs_s[-1] * 1e3),
            "syncs_over_50_ms": sum(each > STALL_S for each in syncs_s),
        }


def probe(path: Path, until: Future[None]) -> list[float]:
    """Write and sync one page repeatedly until `until` is done. Return the latencies in seconds."""
    times_s = []
    with path.open("wb") as file:
        while not until.done():
            start_s = time.monotonic()
            os.pwrite(file.fileno(), bytes(4096), 0)
            os.fdatasync(file.fileno())
            times_s.append(time.monotonic() - start_s)
            time.sleep(PROBE_INTERVAL_S)
    return times_s


if __name__ == "__main__":
    main()
