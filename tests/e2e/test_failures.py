"""Member, node, network and disk failures under client load.

Each test checks the client history for linearizability and prints how long writes were unavailable.
"""

import contextlib
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import httpx
import pytest
from fauna import fql
from fauna.client import Client
from fauna.errors import FaunaException
from fauna.http.httpx_client import HTTPXClient

from devcluster import deploy
from devcluster.commands import wait_for
from devcluster.deploy import Database
from devcluster.paths import run_folder
from kind_test_helpers.bad_disk import compile_shim, failing, slow
from kind_test_helpers.faults import Faults
from support.e2e.members import Members, assert_only_pods_recreated
from support.e2e.services import Service
from support.e2e.workload import Workload
from support.process.driver_load import driver_load
from support.process.markers import needs_compiler

pytestmark = pytest.mark.e2e

SLOW_SYNC_SECONDS = 1.0
PEER_PORT = 7500
MOVED_WITHIN_S = 15.0


@contextlib.contextmanager
def checked_workload(members: Members, name: str) -> Iterator[Workload]:
    """Run clients during the block, then check that their history is linearizable."""
    # Enough clients that a write is always in flight when a fault is injected.
    workload = Workload(
        members.endpoints, members.secret, ca_file=members.database.ca_file(), clients=12
    )
    try:
        with workload:
            workload.run_until(writes=100)
            yield workload
            members.await_healthy()
            workload.run_until(writes=max(100, 1000 - workload.acknowledged()))
        workload.assert_linearizable()
    except BaseException:
        workload.save(run_folder() / "failures" / f"{name}.history.jsonl")
        raise
    finally:
        print(f"\n{workload.report()}")


@pytest.mark.extended
@pytest.mark.parametrize("kills", [2, 10])
def test_repeated_leader_kills_lose_no_write(members: Members, kills: int) -> None:
    """The test alternates between kill -9 and forced pod deletion."""
    namespace, faults = members.database.namespace, Faults.of(members.database.cluster)
    gaps = []
    with checked_workload(members, "leader-killed") as workload:
        for attempt in range(kills):
            leader = members.leader()
            forced = bool(attempt % 2)
            fault_name = "forced deletion" if forced else "kill -9"
            with workload.fault(f"{fault_name} of {leader}") as fault:
                if forced:
                    faults.delete(namespace, leader, force=True)
                else:
                    faults.kill(namespace, leader)
            workload.await_recovery(fault)
            elected = partial(_leader_changed, members, leader)
            wait_for("another leader", elected, seconds_max=300)
            workload.run_until(writes=50)
            members.await_healthy()
            gaps.append(round(workload.write_gap_s(fault), 2))
    print(f"seconds to the next write: median {statistics.median(gaps):.2f}, all {gaps}")


def _leader_changed(members: Members, former: str) -> bool:
    return members.leader() != former


@pytest.mark.extended
def test_each_deleted_pod_returns_on_its_volume(members: Members) -> None:
    before = members.uids()
    with checked_workload(members, "each-in-turn") as workload:
        for pod in [each["metadata"]["name"] for each in members.database.pods()]:
            with workload.fault(f"deletion of {pod}") as fault:
                Faults.of(members.database.cluster).delete(members.database.namespace, pod)
            workload.await_recovery(fault)
            members.await_healthy()
    assert_only_pods_recreated(before, members.uids())


NODE_FAULTS: dict[str, Callable[[Faults, str], AbstractContextManager[None]]] = {
    "frozen": Faults.frozen,
    "cut off": Faults.cut_off,
    "mute": Faults.mute,
    "deaf": Faults.deaf,
}


@pytest.mark.parametrize(
    "fault_name",
    [
        pytest.param(name, marks=() if name == "cut off" else pytest.mark.extended)
        for name in NODE_FAULTS
    ],
)
def test_writes_continue_when_leader_node_is_unresponsive(
    members: Members, fault_name: str
) -> None:
    """The member rejoins afterwards with the same pod and volume."""
    before, restarts = members.uids(), members.restarts()
    with checked_workload(members, f"node-{fault_name}") as workload:
        node = members.node(members.leader())
        with contextlib.ExitStack() as active_faults:
            with workload.fault(f"{node} {fault_name}") as fault:
                active_faults.enter_context(
                    NODE_FAULTS[fault_name](Faults.of(members.database.cluster), node)
                )
            workload.await_recovery(fault)
            workload.run_until(writes=100)
    print(f"restarts before and after: {restarts} {members.restarts()}")
    assert before == members.uids()


@pytest.mark.extended
@pytest.mark.alone  # It closes the peer port of nodes.
def test_drivers_leave_member_that_is_cut_off_from_its_peers(installed: Database) -> None:
    """A follower is cut off, then the leader, and then so many members that there is no quorum."""
    cluster, faults = installed.cluster, Faults.of(installed.cluster)
    installed.create(deploy.manifest(cluster, services={"client": {"type": "NodePort"}}))
    installed.await_ready()
    members, service = Members(installed), Service(installed)
    pods, before = {pod["metadata"]["name"] for pod in installed.pods()}, members.uids()
    for role in ("follower", "leader"):
        members.await_healthy()
        wait_for("all endpoints", lambda: service.pods() == pods, seconds_max=60)
        victim = members.leader() if role == "leader" else min(pods - {members.leader()})
        with contextlib.ExitStack() as clients:
            readers = [clients.enter_context(_reader(members, service.url())) for _ in range(12)]
            with faults.closed(members.node(victim), PEER_PORT):
                cut_at_s = time.monotonic()
                wait_for("the removal", partial(_has_left, service, victim), seconds_max=60)
                removed_s = time.monotonic() - cut_at_s
                time.sleep(max(0.0, MOVED_WITHIN_S - removed_s))
                with driver_load(
                    service.url(), members.secret, "1", (50,), installed.ca_file()
                ) as results:
                    time.sleep(10)
                assert pods == Service(installed, "-members").pods()
                clients.close()
        failed_s = [at_s - cut_at_s for reader in readers for at_s in reader.failed_at_s]
        print(
            f"{role}: removed after {removed_s:.1f} s; {len(failed_s)} queries failed,"
            f" the last after {max(failed_s, default=0):.1f} s"
        )
        assert max(failed_s, default=0) < MOVED_WITHIN_S
        assert all(reader.succeeded_at_s > cut_at_s + MOVED_WITHIN_S for reader in readers)
        assert all(result.succeeded and not result.errors for result in results.values()), results

    members.await_healthy()
    first, second, _ = sorted(pods)
    with faults.closed(members.node(first), PEER_PORT):
        wait_for("the removal", partial(_has_left, service, first), seconds_max=60)
        with faults.closed(members.node(second), PEER_PORT):
            wait_for("all endpoints", lambda: service.pods() == pods, seconds_max=60)
    members.await_healthy()
    assert before == members.uids()


def _has_left(service: Service, pod: str) -> bool:
    return pod not in service.pods()


@dataclass
class _Reads:
    """The times of one client's last successful query and of all its failed ones."""

    succeeded_at_s: float = 0.0
    failed_at_s: list[float] = field(default_factory=list)


@contextlib.contextmanager
def _reader(members: Members, url: str) -> Iterator[_Reads]:
    """Read with the official driver and its default settings, on a connection of its own."""
    reads, stop = _Reads(), threading.Event()

    def read(client: Client) -> None:
        while not stop.wait(0.2):
            try:
                client.query(fql("Collection.all().count()"))
                reads.succeeded_at_s = time.monotonic()
            except FaunaException:
                reads.failed_at_s.append(time.monotonic())

    tls = deploy.trusting(members.database.ca_file())
    with (
        httpx.Client(timeout=10, trust_env=False, verify=tls) as http,
        ThreadPoolExecutor() as pool,
    ):
        client = Client(endpoint=url, secret=members.secret, http_client=HTTPXClient(http))
        client.query(fql("1"))
        running = pool.submit(read, client)
        try:
            yield reads
        finally:
            stop.set()
        running.result()


@pytest.mark.parametrize("outage_s", [10, pytest.param(60, marks=pytest.mark.extended)])
def test_api_server_outage_does_not_affect_members(members: Members, outage_s: int) -> None:
    """Writes continue, and no member is restarted or replaced."""
    before, restarts = members.uids(), members.restarts()
    with (
        checked_workload(members, "api-server") as workload,
        contextlib.ExitStack() as active_faults,
    ):
        with workload.fault("API server stopped"):
            faults = Faults.of(members.database.cluster)
            active_faults.enter_context(faults.without_control("apiserver"))
        until = time.monotonic() + outage_s
        while time.monotonic() < until:
            workload.run_until(writes=50)
    assert before == members.uids()
    assert restarts == members.restarts()


@pytest.mark.extended
@needs_compiler
def test_writes_continue_when_leader_disk_is_slow_or_failing(
    members: Members, tmp_path: Path
) -> None:
    namespace, faults = members.database.namespace, Faults.of(members.database.cluster)
    library = compile_shim(tmp_path)
    with contextlib.ExitStack() as shims:
        for pod in members.database.pods():
            shims.enter_context(faults.shimmed(namespace, pod["metadata"]["name"], library))
            members.await_healthy()
        with checked_workload(members, "disk") as workload:
            for rule in (slow(SLOW_SYNC_SECONDS, "/wal/"), failing("sync", "/wal/")):
                leader = members.leader()
                with contextlib.ExitStack() as active_faults:
                    with workload.fault(f"{leader}: {rule}") as fault:
                        disk_fault = faults.bad_disk(namespace, f"data-{leader}", rule)
                        active_faults.enter_context(disk_fault)
                    workload.await_recovery(fault)
                    workload.run_until(writes=100)
                members.await_healthy()
