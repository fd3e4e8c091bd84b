"""Benchmark of the CPU time per write, for comparing checkouts of this repository.

    make bench NAME=cpu_per_write ARGS="[TREE ...]"

Throughput varies by a factor of three on a shared machine, but CPU time varies little, so use this
benchmark to evaluate a change. Each TREE is another checkout to compare with this one. Every round
starts a three-member cluster from each checkout, and clients send all members the writes of
`versus_etcd` (256 bytes, one index). The CPU time that idle members would use is not subtracted.

Set `TMPDIR=/dev/shm` to exclude the effect of other disk activity.
"""

import argparse
import itertools
import os
import random
import statistics
from collections.abc import Iterator, Mapping
from pathlib import Path

from bench import load

from support.process.cluster import Cluster, MemberProcess, cluster

ROOT = Path(__file__).parent.parent
DOCUMENTS_COUNT = 200
TEXT = "v" * 256
CREATE_COLLECTION = (
    'Collection.create({name: "Bench", indexes: {byKey: {terms: [{field: ".key"}]}}})'
)


def writes() -> Iterator[bytes]:
    for _ in itertools.count():
        key = {"value": {"@int": str(random.randrange(10**9))}}
        yield load.request(["Bench.create({key: ", key, ", text: ", {"value": TEXT}, "}).id"])


def reads() -> Iterator[bytes]:
    for _ in itertools.count():
        value = {"value": str(random.randrange(DOCUMENTS_COUNT) + 1)}
        yield load.request(["Bench.byId(", value, ")!.text"])


WORKLOADS = {"write": writes, "read": reads}


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("trees", nargs="*", type=Path, help="other checkouts to compare")
    parser.add_argument("--work", choices=WORKLOADS, default="write")
    parser.add_argument(
        "--clients", type=int, nargs="*", default=[64], help="client counts to measure"
    )
    parser.add_argument("--rounds", type=int, default=3, help="runs per checkout")
    parser.add_argument("--seconds", type=float, default=3.0, help="duration of each measurement")
    options = parser.parse_args()
    trees = [*(tree.resolve() for tree in options.trees), ROOT]
    results: dict[tuple[str, int], list[Mapping[str, float]]] = {}
    for round_ in range(options.rounds):
        for tree in trees if round_ % 2 == 0 else trees[::-1]:
            environment = {"PYTHONPATH": str(tree / "database")}
            with cluster(3, environments=dict.fromkeys((1, 2, 3), environment)) as members:
                prepare(members)
                for clients in options.clients:
                    spent = measure(members, options.work, clients, options.seconds)
                    results.setdefault((tree.name, clients), []).append(spent)
                    print(
                        tree.name, clients, *(f"{k} {v:.0f}" for k, v in spent.items()), flush=True
                    )
    for (name, clients), runs in results.items():
        medians = {key: statistics.median(run[key] for run in runs) for key in runs[0]}
        print("median:", name, clients, *(f"{key} {value:.0f}" for key, value in medians.items()))


def prepare(members: Cluster) -> None:
    leader = members.leader()
    assert leader.query(CREATE_COLLECTION).status == 200
    for number in range(1, DOCUMENTS_COUNT + 1):  # one large query would be handed to a worker
        assert leader.query(f"Bench.create({{id: {number}, text: '{TEXT}'}}).id").status == 200
    members.wait_for_catch_up()


def measure(members: Cluster, work: str, clients: int, seconds: float) -> dict[str, float]:
    """Run a workload and return the throughput, p99 latency and CPU time per request in µs.

    CPU time is reported in total, for the leader, for both followers, and for the kernel.
    """
    leader = members.leader()
    addresses = [(m.address.host, m.address.client_port) for m in members.members]
    before = {m.address.id: cpu_s(m) for m in members.members}
    result = load.run(addresses, clients, WORKLOADS[work], seconds)
    after = {m.address.id: cpu_s(m) for m in members.members}
    requests = result.per_second * (seconds + load.WARMUP_S)
    spent = {
        n: [(b - a) * 1e6 / requests for a, b in zip(before[n], after[n], strict=True)]
        for n in after
    }
    leader_us = sum(spent[leader.address.id])
    total = sum(itertools.chain.from_iterable(spent.values()))
    return {
        "all_us": total,
        "leader_us": leader_us,
        "followers_us": total - leader_us,
        "kernel_us": sum(system for _, system in spent.values()),
        "per_second": result.per_second,
        "p99_ms": result.p99_ms,
    }


def cpu_s(member: MemberProcess) -> tuple[float, float]:
    """Return the user and system CPU time of a member so far."""
    fields = Path(f"/proc/{member.pid}/stat").read_text().rpartition(")")[2].split()
    tick_s = 1 / os.sysconf("SC_CLK_TCK")
    return int(fields[11]) * tick_s, int(fields[12]) * tick_s


if __name__ == "__main__":
    main()
