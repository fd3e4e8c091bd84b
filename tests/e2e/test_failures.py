"""Member, node, network and disk failures under client load.

Each test checks the client history for linearizability and prints how long writes were unavailable.
"""

import contextlib
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

import pytest

from devcluster.commands import wait_for
from devcluster.paths import run_folder
from kind_test_helpers.bad_disk import compile_shim, failing, slow
from kind_test_helpers.faults import Faults
from support.e2e.members import Members
from support.e2e.workload import Workload

pytestmark = pytest.mark.e2e

SLOW_SYNC_SECONDS = 1.0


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
    _assert_only_pods_recreated(before, members.uids())


def test_deleting_all_pods_at_once_loses_no_write(members: Members) -> None:
    before = members.uids()
    with checked_workload(members, "all-at-once") as workload:
        workload.run_until(writes=300)
        with workload.fault("forced deletion of all pods") as fault:
            for pod in members.database.pods():
                Faults.of(members.database.cluster).delete(
                    members.database.namespace, pod["metadata"]["name"], force=True
                )
        workload.await_recovery(fault)
    _assert_only_pods_recreated(before, members.uids())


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


def _assert_only_pods_recreated(before: dict[str, str], after: dict[str, str]) -> None:
    assert before.keys() == after.keys()
    kept = {name for name in before if before[name] == after[name]}
    assert {name for name in before if name.startswith("data-")} == kept
