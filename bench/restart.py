"""Benchmark of startup time with a large data set, for comparing two checkouts.

    make bench NAME=restart ARGS="TREE [--mib 1024]"

A single member is filled with 1 KiB documents. It is then restarted
repeatedly, alternating between the other checkout and this one (A B B A). Each sample is the time
from process start to the first response.

Note: only the first start reads the log from disk. Later starts find it in the page cache.
"""

import argparse
import compileall
import json
import signal
from pathlib import Path

from bench.backup import fill
from bench.large_member import MB, restart_s

from support.process.cluster import cluster

ROOT = Path(__file__).parent.parent
ROUNDS = 3


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("tree", type=Path, help="the checkout to compare with")
    parser.add_argument("--mib", type=int, default=1024)
    options = parser.parse_args()
    trees = {"this": ROOT / "database", "other": options.tree.resolve() / "database"}
    for tree in trees.values():
        compileall.compile_dir(tree, quiet=1)  # the container image also ships bytecode
    elapsed_s: dict[str, list[float]] = {name: [] for name in trees}
    with cluster(1) as members:
        member = members[1]
        fill(members, options.mib)
        first_s = round(restart_s(member, signal.SIGTERM), 2)
        for name in ("other", "this", "this", "other") * ROUNDS:
            member.environment = {"PYTHONPATH": str(trees[name])}
            elapsed_s[name].append(round(restart_s(member, signal.SIGTERM), 2))
        log_mb = member.status()["disk"]["log_bytes"] // MB
    print(json.dumps({"log_mb": log_mb, "first_of_this": first_s, **elapsed_s}))


if __name__ == "__main__":
    main()
