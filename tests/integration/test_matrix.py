"""Everything that processes, networks and disks can do to three and five members, under load.

Registers, unique seats and transfers between accounts are written through all members while one
thing after the other goes wrong; all answers together must be linearizable and the sum of all
money stays. `MATRIX_ROUNDS=10` goes through it all ten times, each time in another order;
`MATRIX_RESTARTS=100` kills and starts all members at once so often.
"""

import contextlib
import errno
import os
import signal
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random

import pytest

from faunadb.server.exit_codes import IO_ERROR
from kind_test_helpers.bad_disk import BadDisk, Call, compile_shim, failing
from support.e2e.workload import Workload
from support.process.cluster import Cluster, MemberProcess, cluster
from support.process.networks import Network, network

pytestmark = [pytest.mark.process, pytest.mark.extended]
ROUNDS = int(os.environ.get("MATRIX_ROUNDS", "1"))
RESTARTS = int(os.environ.get("MATRIX_RESTARTS", "5"))
SEED = int(os.environ.get("MATRIX_SEED", "1"))
WRITES = 40  # acknowledged under each fault that leaves a majority, and after each
WRITES_MIN = 1000  # a run with fewer proves nothing
NTH_MAX = 20  # call of a disk that fails


class World:
    """The members, their links and disks, and which member is meant."""

    def __init__(
        self, members: Cluster, net: Network, disks: dict[int, BadDisk], chance: Random
    ) -> None:
        self.members, self.net, self.disks, self.chance = members, net, disks, chance

    def follower(self) -> MemberProcess:
        return self.chance.choice(self.members.followers())

    def minority(self) -> list[MemberProcess]:
        """Return the leader and as many others as may fail with it."""
        leader, followers = self.members.leader(), self.members.followers()
        self.chance.shuffle(followers)
        return [leader, *followers][: (len(self.members.members) - 1) // 2]


Fault = Callable[[World], contextlib.AbstractContextManager[None]]


@contextlib.contextmanager
def killed(*members: MemberProcess) -> Iterator[None]:
    for member in members:
        member.signal(signal.SIGKILL)
    for member in members:
        member.kill()
    yield
    for member in members:
        member.start()


@contextlib.contextmanager
def stopped(*members: MemberProcess) -> Iterator[None]:
    for member in members:
        member.signal(signal.SIGSTOP)
    yield
    for member in members:
        member.signal(signal.SIGCONT)


@contextlib.contextmanager
def healed(net: Network) -> Iterator[None]:
    yield
    net.heal()


def linked(act: Callable[[Network, int], None], whom: Callable[[World], MemberProcess]) -> Fault:
    """A fault of the links of one member."""

    def fault(world: World) -> contextlib.AbstractContextManager[None]:
        act(world.net, whom(world).place.id)
        return healed(world.net)

    return fault


def split(world: World) -> contextlib.AbstractContextManager[None]:
    """The leader keeps as many others as are no majority with it."""
    minority = {member.place.id for member in world.minority()}
    majority = [place.id for place in world.net.places if place.id not in minority]
    for member in minority:
        world.net.cut(member, majority)
    return healed(world.net)


def broken(call: Call, code: int) -> Fault:
    """The leader's disk says `code` from some n-th call on, which must end it."""

    @contextlib.contextmanager
    def fault(world: World) -> Iterator[None]:
        hurt, nth = world.members.leader(), world.chance.randrange(1, NTH_MAX)
        with world.disks[hurt.place.id].obeys(failing(call, f"{hurt.data_dir}/", code, nth)):
            assert IO_ERROR == hurt.exit_code()
        yield
        hurt.start()

    return fault


def leader(world: World) -> MemberProcess:
    return world.members.leader()


def follower(world: World) -> MemberProcess:
    return world.follower()


FAULTS: dict[str, Fault] = {
    "kill -9 of a follower": lambda world: killed(world.follower()),
    "kill -9 of the leader": lambda world: killed(world.members.leader()),
    "kill -9 of a minority": lambda world: killed(*world.minority()),
    "a follower stops": lambda world: stopped(world.follower()),
    "the leader stops": lambda world: stopped(world.members.leader()),
    "the leader is cut off": linked(Network.cut, leader),
    "the leader hears nobody": linked(Network.deafen, leader),
    "nobody hears the leader": linked(Network.silence, leader),
    "a follower hears nobody": linked(Network.deafen, follower),
    "nobody hears a follower": linked(Network.silence, follower),
    "the leader's links are lossy": linked(lambda net, of: net.lose(of, 0.2), leader),
    "a follower's links are lossy": linked(lambda net, of: net.lose(of, 0.2), follower),
    "a follower's link is slow": linked(lambda net, of: net.slow(of, "1mbit"), follower),
    "the leader is in the smaller half": split,
    "the leader's writes fail": broken("write", errno.EIO),
    "the leader's syncs fail": broken("sync", errno.EIO),
    "the leader's disk has no space": broken("write", errno.ENOSPC),
}


@pytest.mark.parametrize("count", [3, 5])
def test_matrix(count: int, tmp_path: Path) -> None:
    """Whatever happens to a minority, the others go on; all answers fit one order."""
    chance = Random(SEED * 10 + count)
    with world_of(count, chance, tmp_path) as world, workload_of(world.members, count) as workload:
        for name in order(chance):
            with workload.fault(f"{count} members, {name}") as fault:
                undone = FAULTS[name](world)
            with undone:
                workload.await_recovery(fault)
                workload.run_until(writes=WRITES)
            world.members.wait_until_all_agree()
            workload.run_until(writes=WRITES)
        restarts(world.members, workload, RESTARTS if count == 3 else 1)
        workload.run_until(writes=max(0, WRITES_MIN - workload.acknowledged()))

    judge(workload)


def order(chance: Random) -> list[str]:
    """Return all faults, in another order in each round."""
    return [name for _ in range(ROUNDS) for name in chance.sample(list(FAULTS), len(FAULTS))]


def judge(workload: Workload) -> None:
    """Print the report and check that the history is linearizable."""
    print(workload.report())
    workload.assert_linearizable(WRITES_MIN)


def restarts(members: Cluster, workload: Workload, count: int) -> None:
    """Kill all at once and start all at once, again and again under load (PySyncObj #84, #201)."""
    for number in range(count):
        with workload.fault(f"restart {number + 1} of all") as fault, killed(*members.members):
            pass
        workload.await_recovery(fault)
        workload.run_until(writes=WRITES)
    members.wait_until_all_agree()


@contextlib.contextmanager
def world_of(count: int, chance: Random, folder: Path) -> Iterator[World]:
    library = compile_shim(folder)
    disks = {n: BadDisk(library, folder / f"order-{n}") for n in range(1, count + 1)}
    environments = {number: disk.environment for number, disk in disks.items()}
    with (
        network(count) as net,
        cluster(
            count, places=net.places, programs=net.programs, environments=environments
        ) as members,
    ):
        yield World(members, net, disks, chance)


def workload_of(members: Cluster, seed: int) -> Workload:
    return Workload([member.place.endpoint for member in members.members], seed=seed)
