"""Real members whose disks are slow or whose links have long delays stay available."""

import contextlib
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from kind_test_helpers import relay
from kind_test_helpers.bad_disk import BadDisk, compile_shim, slow
from support.process.cluster import (
    Cluster,
    MemberAddress,
    MemberProcess,
    cluster,
    free_addresses,
    wait_until,
)

pytestmark = pytest.mark.process

WRITE, READ = "Thing.create({}).id", "Thing.all().count()"
# CPU starvation on a busy machine also causes elections, so a measurement may be repeated. A
# cluster that cannot live with its disks has elections in every attempt.
ATTEMPTS_MAX = 3


@pytest.fixture
def disks(tmp_path: Path) -> dict[int, BadDisk]:
    library = compile_shim(tmp_path)
    return {number: BadDisk(library, tmp_path / f"order-{number}") for number in (1, 2, 3)}


@contextlib.contextmanager
def slowed(
    members: Cluster, disks: dict[int, BadDisk], is_slow: str, sync_s: float
) -> Iterator[None]:
    """Delay the syncs of the members whose digit in `is_slow` is 1. The leader's is the first."""
    assert 200 == members.leader().query('Collection.create({ name: "Thing" })').status
    with contextlib.ExitStack() as stack:
        for member, digit in zip([members.leader(), *members.followers()], is_slow, strict=True):
            if digit == "1":
                stack.enter_context(disks[member.address.id].obeys(slow(sync_s)))
        yield


def run_queries(members: Sequence[MemberProcess], count: int) -> set[int]:
    """Run a writer and a reader on each member, and return the statuses that they received."""

    def client(member: MemberProcess, text: str) -> set[int]:
        headers = {"x-query-timeout-ms": "5000"}
        return {member.query(text, 10.0, headers).status for _ in range(count)}

    with ThreadPoolExecutor(2 * len(members)) as pool:
        clients = [pool.submit(client, m, text) for m in members for text in (WRITE, READ)]
        return set[int]().union(*(each.result() for each in clients))


def assert_stable_and_available(members: Cluster, count: int) -> None:
    """The leader must also report its configuration, or the operator would see no leader."""
    attempts: list[tuple[set[int], int]] = []
    while len(attempts) < ATTEMPTS_MAX and ({200}, 0) not in attempts:
        term = members.leader().status()["term"]
        statuses = run_queries(members.members, count)
        attempts.append((statuses, members.leader().status()["term"] - term))
    assert ({200}, 0) == attempts[-1], attempts


def test_cluster_serves_queries_when_every_sync_exceeds_the_election_timeout(
    disks: dict[int, BadDisk],
) -> None:
    environments = {number: disk.environment for number, disk in disks.items()}
    with cluster(3, environments=environments) as members, slowed(members, disks, "111", 0.6):
        assert_stable_and_available(members, count=2)


@pytest.mark.extended
@pytest.mark.alone
@pytest.mark.parametrize("sync_s", [0.6, 2.0])
@pytest.mark.parametrize("is_slow", ["100", "010", "110", "011", "111"])
def test_cluster_is_stable_and_survives_its_leader_with_slow_disks(
    disks: dict[int, BadDisk], is_slow: str, sync_s: float
) -> None:
    environments = {number: disk.environment for number, disk in disks.items()}
    with cluster(3, environments=environments) as members, slowed(members, disks, is_slow, sync_s):
        assert_stable_and_available(members, count=4)

        members.leader().kill()

        wait_until(lambda: {200} == run_queries(members.alive, 1), "queries succeed again", 90.0)


@pytest.mark.extended
@pytest.mark.alone
def test_leader_on_slow_disks_reports_its_configuration_under_load(
    disks: dict[int, BadDisk],
) -> None:
    environments = {number: disk.environment for number, disk in disks.items()}
    with (
        cluster(3, environments=environments) as members,
        slowed(members, disks, "111", 2.0),
        ThreadPoolExecutor(1) as pool,
    ):
        leader = members.leader()
        run_queries([leader], 1)
        load = pool.submit(run_queries, members.members, 2)
        reports = []
        while not load.done():
            reports.append(leader.status().get("configuration") is not None)
            time.sleep(0.1)

    assert {True} == set(reports)


@contextlib.contextmanager
def delayed_addresses(delay_s: float) -> Iterator[list[MemberAddress]]:
    """Return addresses for three members, whose peer traffic is delayed in each direction."""
    free = free_addresses(6)
    addresses = [replace(a, peer_listen=b.name) for a, b in zip(free[:3], free[3:], strict=True)]
    with contextlib.ExitStack() as stack:
        for address in addresses:
            arguments = address.name, str(delay_s), address.peer_listen
            process = subprocess.Popen([sys.executable, "-P", relay.__file__, *arguments])
            stack.enter_context(process)
            stack.callback(process.kill)
        yield addresses


@pytest.mark.extended
@pytest.mark.alone
@pytest.mark.parametrize("is_slow", ["000", "111"])
def test_cluster_is_stable_with_long_delays(disks: dict[int, BadDisk], is_slow: str) -> None:
    environments = {number: disk.environment for number, disk in disks.items()}
    with (
        delayed_addresses(0.15) as addresses,
        cluster(3, member_addresses=addresses, environments=environments) as members,
        slowed(members, disks, is_slow, 0.6),
    ):
        assert_stable_and_available(members, count=5)


@pytest.mark.extended
@pytest.mark.alone
def test_raised_election_timeout_tolerates_a_pause_of_the_leader() -> None:
    with cluster(3, arguments=["--election-timeout-ms=10000"]) as members:
        leader = members.leader()
        term = leader.status()["term"]

        leader.signal(signal.SIGSTOP)
        time.sleep(2.0)
        leader.signal(signal.SIGCONT)

        assert term == members.leader().status()["term"]
