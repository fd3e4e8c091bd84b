"""Processor time of a write, of several programs in turn: `python -m bench.cpu_per_write [TREE …]`.

Operations a second move by a factor of three when others use the machine; processor time moves
little. So a change is judged by it: TREE is another checkout of this repository, and without one
only this is measured. Every round starts three members of each program and lets clients write the
documents of `versus_etcd` (256 bytes, one index) to all of them. What the members would have used
in the same time without clients is not taken off.

`TMPDIR=/dev/shm` keeps foreign work on the disk out of it.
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
MADE = 'Collection.create({name: "Bench", indexes: {byKey: {terms: [{field: ".key"}]}}})'


def writes() -> Iterator[bytes]:
    for _ in itertools.count():
        key = {"value": {"@int": str(random.randrange(10**9))}}
        yield load.request(["Bench.create({key: ", key, ", text: ", {"value": TEXT}, "}).id"])


def reads() -> Iterator[bytes]:
    for _ in itertools.count():
        value = {"value": str(random.randrange(DOCUMENTS_COUNT) + 1)}
        yield load.request(["Bench.byId(", value, ")!.text"])


WORK = {"write": writes, "read": reads}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trees", nargs="*", type=Path, help="other checkouts")
    parser.add_argument("--work", choices=WORK, default="write")
    parser.add_argument("--clients", type=int, nargs="*", default=[64])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=3.0)
    options = parser.parse_args()
    trees = [*(tree.resolve() for tree in options.trees), ROOT]
    found: dict[tuple[str, int], list[Mapping[str, float]]] = {}
    for round_ in range(options.rounds):
        for tree in trees if round_ % 2 == 0 else trees[::-1]:
            places = {"PYTHONPATH": str(tree / "database")}
            with cluster(3, environments=dict.fromkeys((1, 2, 3), places)) as members:
                prepare(members)
                for clients in options.clients:
                    spent = measure(members, options.work, clients, options.seconds)
                    found.setdefault((tree.name, clients), []).append(spent)
                    print(
                        tree.name, clients, *(f"{k} {v:.0f}" for k, v in spent.items()), flush=True
                    )
    for (name, clients), runs in found.items():
        medians = {key: statistics.median(run[key] for run in runs) for key in runs[0]}
        print("median:", name, clients, *(f"{key} {value:.0f}" for key, value in medians.items()))


def prepare(members: Cluster) -> None:
    leader = members.leader()
    assert leader.query(MADE).status == 200
    for number in range(1, DOCUMENTS_COUNT + 1):  # at once they would need a worker
        assert leader.query(f"Bench.create({{id: {number}, text: '{TEXT}'}}).id").status == 200
    members.wait_until_all_agree()


def measure(members: Cluster, work: str, clients: int, seconds: float) -> dict[str, float]:
    """Return µs of processor time for each answer: leader, both followers, all, and of it the
    part that the kernel spent."""
    leader = members.leader()
    places = [(m.place.host, m.place.client_port) for m in members.members]
    before = {m.place.id: cpu_s(m) for m in members.members}
    figures = load.run(places, clients, WORK[work], seconds)
    after = {m.place.id: cpu_s(m) for m in members.members}
    answers = figures.per_second * (seconds + load.WARM_S)
    spent = {
        n: [(b - a) * 1e6 / answers for a, b in zip(before[n], after[n], strict=True)]
        for n in after
    }
    own = sum(spent[leader.place.id])
    total = sum(itertools.chain.from_iterable(spent.values()))
    return {
        "all_us": total,
        "leader_us": own,
        "followers_us": total - own,
        "kernel_us": sum(system for _, system in spent.values()),
        "per_second": figures.per_second,
        "p99_ms": figures.p99_ms,
    }


def cpu_s(member: MemberProcess) -> tuple[float, float]:
    """Return the processor time that a member has used: its own and the kernel's for it."""
    fields = Path(f"/proc/{member.pid}/stat").read_text().rpartition(")")[2].split()
    tick_s = 1 / os.sysconf("SC_CLK_TCK")
    return int(fields[11]) * tick_s, int(fields[12]) * tick_s


if __name__ == "__main__":
    main()
