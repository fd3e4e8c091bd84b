"""Benchmark of the CPU time that three idle members use.

    make bench NAME=idle_members ARGS="[--seconds 60] [--baseline CHECKOUT]"

The members hold one document and receive no requests. Their CPU time includes all threads and
worker processes. With `--baseline`, a second cluster runs the code of another checkout at the same
time, so that both see the same machine.
"""

import argparse
import json
import time
from contextlib import ExitStack
from pathlib import Path

from bench.compare.measure import cpu_s

from support.process.cluster import Cluster, cluster

SETTLE_S = 10.0  # the leader starts a worker, and the first scrub ends


def cpu_times_s(members: Cluster) -> list[float]:
    return [cpu_s(member.pid) for member in members.members]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--seconds", type=float, default=60.0, help="length of the measurement")
    parser.add_argument("--baseline", type=Path, help="the root of a checkout to compare with")
    options = parser.parse_args()
    with ExitStack() as stack:
        clusters = {"this checkout": stack.enter_context(cluster(3))}
        if options.baseline:
            environment = {"PYTHONPATH": str(options.baseline / "database")}
            environments = dict.fromkeys((1, 2, 3), environment)
            clusters["baseline"] = stack.enter_context(cluster(3, environments=environments))
        for members in clusters.values():
            assert members.leader().query('Collection.create({ name: "Idle" })').data
            assert members.leader().query("Idle.create({})").data
        print(f"measuring for {SETTLE_S + options.seconds:.0f} s", flush=True)
        time.sleep(SETTLE_S)
        before = {name: cpu_times_s(members) for name, members in clusters.items()}
        time.sleep(options.seconds)
        for name, members in clusters.items():
            used = zip(before[name], cpu_times_s(members), strict=True)
            percent = [round(100 * (end - start) / options.seconds, 2) for start, end in used]
            total = round(sum(percent), 2)
            print(json.dumps({"code": name, "percent_of_a_core": total, "members": percent}))


if __name__ == "__main__":
    main()
