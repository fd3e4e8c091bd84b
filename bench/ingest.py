"""What a bulk load does to the log's syncs: `python -m bench.ingest TREE [--documents 300000]`.

Three members of this checkout and of another one in turn (A B B A) take documents in batches as
fast as they can. Beside them a file on the same disk is written and synced as a log is, a hundred
times a second. One line for each run: documents a second, elections, and how long the syncs took.

Trap: the members share one disk, so each stands behind the syncs of three states.
"""

import argparse
import json
import os
import time
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from bench.growth import CREATED, fill

from support.process.cluster import cluster

ROOT = Path(__file__).parent.parent
EVERY_S = 0.01
STALL_S = 0.05


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tree", type=Path, help="another checkout")
    parser.add_argument("--documents", type=int, default=300_000)
    options = parser.parse_args()
    trees = {"this": ROOT, "other": options.tree.resolve()}
    for name in ("other", "this", "this", "other"):
        print(json.dumps({"tree": name, **loaded(trees[name], options.documents)}), flush=True)


def loaded(tree: Path, documents: int) -> dict[str, int]:
    """Fill a new cluster of a checkout; return its figures."""
    environments = {number: {"PYTHONPATH": str(tree / "database")} for number in (1, 2, 3)}
    with cluster(3, environments=environments) as members, ThreadPoolExecutor(1) as thread:
        assert members.leader().query(CREATED).status == 200
        term, began_s = members.leader().status()["term"], time.monotonic()
        filling = thread.submit(fill, members, 0, documents)
        syncs_s = sorted(probe(members.folder / "probe", filling))
        filling.result()
        return {
            "documents_per_s": round(documents / (time.monotonic() - began_s)),
            "elections": members.leader().status()["term"] - term,
            "sync_p99_ms": round(syncs_s[len(syncs_s) * 99 // 100] * 1e3),
            "sync_worst_ms": round(syncs_s[-1] * 1e3),
            "syncs_over_50_ms": sum(each > STALL_S for each in syncs_s),
        }


def probe(path: Path, until: Future[None]) -> list[float]:
    """Write and sync one page again and again; return the seconds of each time."""
    times_s = []
    with path.open("wb") as file:
        while not until.done():
            began_s = time.monotonic()
            os.pwrite(file.fileno(), bytes(4096), 0)
            os.fdatasync(file.fileno())
            times_s.append(time.monotonic() - began_s)
            time.sleep(EVERY_S)
    return times_s


if __name__ == "__main__":
    main()
