"""How long a start with much data takes: `python -m bench.restart TREE [--mib 1024]`.

One member is filled with documents of 1 KiB. When it has no snapshot left to take it is stopped and
started again and again, as this checkout and as another one in turn (A B B A). Seconds are from the
start of the process to its first answer.

Trap: only the first start reads the log from the disk; the others find it in the page cache.
"""

import argparse
import compileall
import json
import signal
import time
from pathlib import Path

from bench.backup import fill
from bench.large_member import HANG_S, MB, restart_s

from faunadb.disk.snapshots import TAKING
from support.process.cluster import MemberProcess, cluster, wait_until

ROOT = Path(__file__).parent.parent
ROUNDS = 3
DUE_S = 3.0  # in which a snapshot that is due has begun


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tree", type=Path, help="another checkout")
    parser.add_argument("--mib", type=int, default=1024)
    options = parser.parse_args()
    trees = {"this": ROOT / "database", "other": options.tree.resolve() / "database"}
    for tree in trees.values():
        compileall.compile_dir(tree, quiet=1)  # as in the image
    took_s: dict[str, list[float]] = {name: [] for name in trees}
    with cluster(1) as members:
        member = members[1]
        fill(members, options.mib)
        settle(member)
        first_s = round(restart_s(member, signal.SIGTERM), 2)
        settle(member)
        for name in ("other", "this", "this", "other") * ROUNDS:
            member.environment = {"PYTHONPATH": str(trees[name])}
            took_s[name].append(round(restart_s(member, signal.SIGTERM), 2))
        log_mb = member.status()["disk"]["log_bytes"] // MB
    print(json.dumps({"log_mb": log_mb, "first_of_this": first_s, **took_s}))


def settle(member: MemberProcess) -> None:
    time.sleep(DUE_S)
    wait_until(lambda: not (member.data_dir / TAKING).exists(), "its snapshot is taken", HANG_S)


if __name__ == "__main__":
    main()
