"""Process, network and disk faults against clusters of three and five members under load.

The workload writes registers, unique seats and account transfers through all members while the
faults are injected one at a time. The history must be linearizable and the total balance must stay
constant.

`MATRIX_ROUNDS=10` runs all faults ten times, in a different order each time. `MATRIX_RESTARTS=100`
sets how often all members are killed and restarted together.
"""

import contextlib
import errno
import os
import signal
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random

import pytest

from faunadb.server.process.exit_codes import IO_ERROR
from kind_test_helpers.bad_disk import BadDisk, Call, compile_shim, failing
from support.e2e.workload import Workload
from support.process.cluster import Cluster, MemberProcess, cluster
from support.process.markers import needs_root
from support.process.networks import Network, network

pytestmark = [pytest.mark.process, pytest.mark.extended, needs_root]
ROUNDS = int(os.environ.get("MATRIX_ROUNDS", "1"))
RESTARTS = int(os.environ.get("MATRIX_RESTARTS", "5"))
SEED = int(os.environ.get("MATRIX_SEED", "1"))
WRITES = 40  # to acknowledge during and after each fault
WRITES_MIN = 1000  # a shorter history would be too weak a check
NTH_MAX = 20  # upper bound for the number of the first failing disk call


class Environment:
    """The members, their network and their disks, with helpers that select victims."""

    def __init__(
        self, members: Cluster, net: Network, disks: dict[int, BadDisk], rng: Random
    ) -> None:
        self.members, self.net, self.disks, self.rng = members, net, disks, rng

    def follower(self) -> MemberProcess:
        return self.rng.choice(self.members.followers())

    def minority(self) -> list[MemberProcess]:
        """Return the largest minority that includes the leader."""
        leader, followers = self.members.leader(), self.members.followers()
        self.rng.shuffle(followers)
        return [leader, *followers][: (len(self.members.members) - 1) // 2]


Fault = Callable[[Environment], contextlib.AbstractContextManager[None]]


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


def link_fault(
    inject: Callable[[Network, int], None], pick_member: Callable[[Environment], MemberProcess]
) -> Fault:
    """Return a fault that applies `inject` to the links of one member."""

    def fault(env: Environment) -> contextlib.AbstractContextManager[None]:
        inject(env.net, pick_member(env).address.id)
        return healed(env.net)

    return fault


def partition_leader_with_minority(env: Environment) -> contextlib.AbstractContextManager[None]:
    minority = {member.address.id for member in env.minority()}
    majority = [address.id for address in env.net.member_addresses if address.id not in minority]
    for member in minority:
        env.net.isolate(member, majority)
    return healed(env.net)


def disk_fault(call: Call, code: int) -> Fault:
    """Return a fault that fails the leader's disk calls with `code`. The leader must exit."""

    @contextlib.contextmanager
    def fault(env: Environment) -> Iterator[None]:
        victim, nth = env.members.leader(), env.rng.randrange(1, NTH_MAX)
        with env.disks[victim.address.id].obeys(failing(call, f"{victim.data_dir}/", code, nth)):
            assert IO_ERROR == victim.exit_code()
        yield
        victim.start()

    return fault


def leader(env: Environment) -> MemberProcess:
    return env.members.leader()


def follower(env: Environment) -> MemberProcess:
    return env.follower()


FAULTS: dict[str, Fault] = {
    "kill -9 of a follower": lambda env: killed(env.follower()),
    "kill -9 of the leader": lambda env: killed(env.members.leader()),
    "kill -9 of a minority": lambda env: killed(*env.minority()),
    "a follower stops": lambda env: stopped(env.follower()),
    "the leader stops": lambda env: stopped(env.members.leader()),
    "the leader is isolated": link_fault(Network.isolate, leader),
    "the leader cannot receive": link_fault(Network.drop_inbound, leader),
    "the leader cannot send": link_fault(Network.drop_outbound, leader),
    "a follower cannot receive": link_fault(Network.drop_inbound, follower),
    "a follower cannot send": link_fault(Network.drop_outbound, follower),
    "the leader's links are lossy": link_fault(
        lambda net, member_id: net.drop_randomly(member_id, 0.2), leader
    ),
    "a follower's links are lossy": link_fault(
        lambda net, member_id: net.drop_randomly(member_id, 0.2), follower
    ),
    "a follower's link is slow": link_fault(
        lambda net, member_id: net.limit_bandwidth(member_id, "1mbit"), follower
    ),
    "the leader is in the minority partition": partition_leader_with_minority,
    "the leader's writes fail": disk_fault("write", errno.EIO),
    "the leader's syncs fail": disk_fault("sync", errno.EIO),
    "the leader's disk has no space": disk_fault("write", errno.ENOSPC),
}


@pytest.mark.parametrize("count", [3, 5])
def test_history_is_linearizable_under_every_fault(count: int, tmp_path: Path) -> None:
    """The majority also keeps accepting writes during each fault."""
    rng = Random(SEED * 10 + count)
    with (
        create_environment(count, rng, tmp_path) as env,
        create_workload(env.members, count) as workload,
    ):
        for name in shuffled_faults(rng):
            with workload.fault(f"{count} members, {name}") as fault:
                active_fault = FAULTS[name](env)
            with active_fault:
                workload.await_recovery(fault)
                workload.run_until(writes=WRITES)
            env.members.wait_for_catch_up()
            workload.run_until(writes=WRITES)
        restart_all(env.members, workload, RESTARTS if count == 3 else 1)
        workload.run_until(writes=max(0, WRITES_MIN - workload.acknowledged()))

    assert_linearizable(workload)


def shuffled_faults(rng: Random) -> list[str]:
    """Return the fault names for all rounds, shuffled within each round."""
    return [name for _ in range(ROUNDS) for name in rng.sample(list(FAULTS), len(FAULTS))]


def assert_linearizable(workload: Workload) -> None:
    """Print the report and check that the history is linearizable."""
    print(workload.report())
    workload.assert_linearizable(WRITES_MIN)


def restart_all(members: Cluster, workload: Workload, count: int) -> None:
    """Kill and restart all members together `count` times under load (PySyncObj #84, #201)."""
    for number in range(count):
        with workload.fault(f"restart {number + 1} of all") as fault, killed(*members.members):
            pass
        workload.await_recovery(fault)
        workload.run_until(writes=WRITES)
    members.wait_for_catch_up()


@contextlib.contextmanager
def create_environment(count: int, rng: Random, folder: Path) -> Iterator[Environment]:
    library = compile_shim(folder)
    disks = {n: BadDisk(library, folder / f"order-{n}") for n in range(1, count + 1)}
    environments = {number: disk.environment for number, disk in disks.items()}
    with (
        network(count) as net,
        cluster(
            count,
            member_addresses=net.member_addresses,
            programs=net.programs,
            environments=environments,
        ) as members,
    ):
        yield Environment(members, net, disks, rng)


def create_workload(members: Cluster, seed: int) -> Workload:
    return Workload([member.address.endpoint for member in members.members], seed=seed)
