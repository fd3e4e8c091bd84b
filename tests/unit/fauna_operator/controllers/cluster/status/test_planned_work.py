"""Planned work reports no fault, even if an observation is missed, and hides no real one."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from itertools import permutations
from typing import Any

import msgspec
import pytest

from fauna_operator.controllers.cluster.observe import observe
from fauna_operator.controllers.cluster.reconciler import IDLE_S, ClusterReconciler
from fauna_operator.controllers.cluster.status.planned_work import (
    DELETION_S_MAX,
    ELECTION_S_MAX,
    START_S_MAX,
)
from fauna_operator.controllers.restore.reconciler import RestoreReconciler
from fauna_operator.errors import OperatorError, Refused, Stale
from fauna_operator.model import Blocked, Job, names
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import Reason
from fauna_operator.model.objects import Manifest
from fauna_operator.model.problems import Problem
from support.effort import by_effort
from support.k8s.copies import deep_copy
from support.k8s.fake_cluster import NAME, NAMESPACE
from support.k8s.fake_restore import EXTERNAL, RestoreEnvironment, new_environment, voters
from support.k8s.reported_faults import reported_faults

STEPS_MAX = 200
KUBELET_STEPS = 3  # the kubelets act once in so many reconciles
ALL_MEMBERS = frozenset(range(1, 16))


@dataclass
class Environment(RestoreEnvironment):
    """Records the reported faults, and can keep member pods from starting."""

    reported: set[str] = field(default_factory=set)
    starts_pods: bool = True
    steps: int = 0
    runs_jobs: bool = True
    deletion_errors: dict[str, OperatorError] = field(default_factory=dict)  # by the object's name

    async def delete(
        self,
        kind: str,
        namespace: str,
        name: str,
        preconditions: Manifest,
        grace_s: int | None = None,
    ) -> None:
        if name in self.deletion_errors:
            raise self.deletion_errors[name]
        await super().delete(kind, namespace, name, preconditions, grace_s)

    async def create(self, manifest: Manifest) -> Manifest:
        if manifest["kind"] == "Event" and manifest["type"] == "Warning":
            self.reported.add(manifest["reason"])
        return await super().create(manifest)

    def _run_job(self, job: Manifest) -> None:
        if self.runs_jobs:
            super()._run_job(job)

    def _run_pod(self, name: str, item: Manifest) -> None:
        if self.starts_pods:
            super()._run_pod(name, item)
        else:
            item["spec"].setdefault("nodeName", f"n{name.rpartition('-')[2]}")


class Run:
    """A copy of an environment with a new operator, in virtual time."""

    def __init__(self, env: Environment) -> None:
        self.env = deep_copy(env)
        self.operator = ClusterReconciler(
            self.env, self.env, (NAMESPACE, NAME), clock=lambda: self.env.seconds
        )

    @property
    def status(self) -> Manifest:
        return self.env.objects[names.KIND, NAME]["status"]

    def step(self, seconds: float = 1.0) -> None:
        self.env.seconds += seconds
        self.env.steps += 1
        asyncio.run(self._reconcile())
        self.env.reported.update(reported_faults(self.status))
        self.env.reported.update(critical_alerts(self.status))
        if self.env.steps % KUBELET_STEPS == 0:
            self.env.run_kubelets()

    async def _reconcile(self) -> None:
        with suppress(OperatorError):
            await self.operator.reconcile()
            for name in self.env.restores():
                await RestoreReconciler(self.env, (NAMESPACE, name), lambda *_: None).reconcile()

    def steps(self) -> Iterator[None]:
        """Yield before each step, until the work is complete."""
        for _ in range(STEPS_MAX):
            yield
            self.step()
            is_restored = set(self.env.restores().values()) <= {"Completed"}
            if is_restored and find_condition(self.status, "Ready", "True"):
                return
        raise AssertionError(f"the work did not end: {self.status}")

    def until(self, is_reached: Callable[[], object]) -> None:
        assert any(is_reached() for _ in self.steps())

    def wait(self, seconds: float) -> None:
        for _ in range(int(seconds / IDLE_S) + 2):
            self.step(IDLE_S)


def critical_alerts(status: Manifest) -> Iterator[str]:
    """Yield the critical alerts that would be pending without a condition of `reported_faults`."""
    reasons = {find_condition(status, kind)["reason"] for kind in ("Available", "Degraded")}
    is_at_risk = status.get("faultTolerance") == 0 and status["replicas"] > 1
    is_shrinking = status.get("operation", {}).get("type") == "RemoveMember"
    if is_at_risk and not is_shrinking and not reasons & {"Restoring", "Scaling"}:
        yield "FaunaClusterAtRisk"


@cache
def settled(replicas: int) -> Environment:
    run = Run(Environment(**vars(new_environment(replicas=replicas))))
    list(run.steps())
    run.env.reported.clear()
    return run.env


def scaling(before: int, after: int) -> Run:
    run = Run(settled(before))
    cluster = run.env.objects[names.KIND, NAME]
    cluster["spec"]["replicas"] = after
    cluster["metadata"]["generation"] += 1
    return run


def restore(replicas: int) -> Run:
    """The restore begins with a backup."""
    run = Run(settled(replicas))
    run.env.request_restore(EXTERNAL, "back")
    return run


OPERATIONS: dict[str, Callable[[], Run]] = {
    "1 to 3": lambda: scaling(1, 3),
    "3 to 4": lambda: scaling(3, 4),
    "3 to 5": lambda: scaling(3, 5),
    "4 to 6": lambda: scaling(4, 6),
    "5 to 4": lambda: scaling(5, 4),
    "5 to 3": lambda: scaling(5, 3),
    "3 to 1": lambda: scaling(3, 1),
    "restore of 1": lambda: restore(1),
    "restore of 3": lambda: restore(3),
    "restore of 4": lambda: restore(4),
}


def miss_leader(run: Run) -> None:
    run.env.unreachable = {run.env.leader_of(each) or 0 for each in run.env.groups}


def miss_all_members(run: Run) -> None:
    run.env.unreachable = set(ALL_MEMBERS)


def miss_kubernetes(run: Run) -> None:
    """The next reconcile reports the error of the one that failed."""
    run.operator.on_error(Blocked(Reason.RECONCILE_FAILED, "the API server is unavailable"))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("miss", [miss_leader, miss_all_members, miss_kubernetes])
@pytest.mark.parametrize("operation", by_effort(["3 to 5", "restore of 3"], list(OPERATIONS)))
def test_missed_observation_at_any_step_reports_no_fault(
    operation: str, miss: Callable[[Run], None]
) -> None:
    run = OPERATIONS[operation]()

    for _ in run.steps():
        branch = Run(run.env)
        miss(branch)
        branch.step()
        branch.env.unreachable = set()
        branch.step()
        assert set() == branch.env.reported, branch.env.log[-5:]

    assert set() == run.env.reported


@pytest.mark.parametrize("replicas", [1, 3])
def test_idle_cluster_keeps_its_conditions_until_the_silence_lasts(replicas: int) -> None:
    """A backup can keep a member too busy to respond."""
    run = Run(settled(replicas))
    run.wait(IDLE_S)
    before = run.status["conditions"]
    miss_all_members(run)

    run.step(IDLE_S)
    assert before == run.status["conditions"]

    run.step(ELECTION_S_MAX)
    assert {"Unavailable", "Available/Unreachable", "QuorumLost"} == run.env.reported


@pytest.mark.sampled(1)
@pytest.mark.parametrize("operation", ["3 to 4", "3 to 5", "5 to 3"])
@pytest.mark.parametrize(
    ("lost", "expected"), [({2}, "Degraded/MemberDown"), ({1, 2, 3}, "QuorumLost")]
)
def test_lost_voters_are_reported_at_any_step_of_scaling(
    operation: str, lost: set[int], expected: str
) -> None:
    run = OPERATIONS[operation]()

    for _ in run.steps():
        branch = Run(run.env)
        for member_id in lost:
            branch.env.destroy_volume(member_id)
        branch.step()
        assert expected in branch.env.reported


@pytest.mark.slow
def test_lost_read_replica_is_degraded_until_its_successor_has_joined() -> None:
    run = Run(settled(4))
    run.env.destroy_volume(4)
    run.env.starts_pods = False

    for _ in range(12):
        run.step()
        assert find_condition(run.status, "Degraded", "True")


@pytest.mark.slow
def test_loss_of_the_restored_volume_is_reported_at_any_step() -> None:
    run = restore(3)
    run.until(lambda: run.env.current_incarnation() == 2)

    for _ in run.steps():
        branch = Run(run.env)
        branch.env.destroy_volume(4)
        branch.wait(ELECTION_S_MAX)
        assert {"QuorumLost", "Degraded/MemberDown"} & branch.env.reported, run.env.log[-5:]


def test_downtime_of_a_restore_names_the_restore() -> None:
    run = restore(3)

    run.until(lambda: find_condition(run.status, "Available", "False"))

    message = find_condition(run.status, "Available")["message"]
    assert "stopped the members for the FaunaRestore back" in message


@pytest.mark.sampled(1)
@pytest.mark.parametrize("order", list(permutations([1, 2, 3])), ids=str)
def test_members_may_stop_for_a_restore_in_any_order(order: tuple[int, ...]) -> None:
    run = restore(3)
    run.env.kubelet_down = set(order)  # so that a deleted pod keeps running
    run.until(lambda: "deletionTimestamp" in run.env.objects["Pod", f"{NAME}-3"]["metadata"])

    for member_id in order:
        del run.env.objects["Pod", f"{NAME}-{member_id}"]
        run.step(ELECTION_S_MAX)

    assert set() == run.env.reported


def interrupted_restore(replicas: int, member_id: int, error: OperatorError) -> Run:
    """Return a restore that has deleted its first pod, but cannot delete that of `member_id`."""
    run = restore(replicas)
    run.env.deletion_errors = {f"{NAME}-{member_id}": error}
    run.until(lambda: f"{NAME}-1" not in run.env.pods())
    return run


@pytest.mark.slow
@pytest.mark.parametrize(("replicas", "member_id"), [(3, 2), (3, 3), (4, 4), (5, 3), (5, 5)])
def test_restore_that_stops_the_members_in_two_steps_reports_no_fault(
    replicas: int, member_id: int
) -> None:
    run = interrupted_restore(replicas, member_id, Stale("the leader's status is too old"))

    run.step(ELECTION_S_MAX)
    run.step(ELECTION_S_MAX)
    run.env.deletion_errors = {}
    list(run.steps())

    assert set() == run.env.reported


@pytest.mark.sampled(1)
@pytest.mark.parametrize("obstacle", [Refused("it is forbidden"), Stale("a conflict")])
def test_restore_that_had_to_wait_reports_no_lost_quorum(obstacle: OperatorError) -> None:
    run = restore(3)
    run.env.deletion_errors = {f"{NAME}-1": obstacle}
    run.until(lambda: run.env.restores()["back"] == "Fencing")
    run.wait(DELETION_S_MAX)
    run.env.deletion_errors = {f"{NAME}-3": Stale("the leader's status is too old")}
    run.until(lambda: f"{NAME}-1" not in run.env.pods())

    run.step(ELECTION_S_MAX)
    run.step(ELECTION_S_MAX)
    run.env.deletion_errors = {}
    list(run.steps())

    assert not {"QuorumLost", "Available/QuorumLost"} & run.env.reported


def last_node(run: Run) -> str:
    return run.env.objects["Pod", f"{NAME}-3"]["spec"]["nodeName"]


def pause(run: Run) -> None:
    run.env.objects[names.KIND, NAME]["spec"]["paused"] = True


def refuse_deletion(run: Run) -> None:
    run.env.deletion_errors = dict.fromkeys(run.env.deletion_errors, Refused("it is forbidden"))


def lose_node(run: Run) -> None:
    run.env.objects["Node", last_node(run)]["status"]["conditions"][0]["status"] = "Unknown"


def delete_node(run: Run) -> None:
    del run.env.objects["Node", last_node(run)]


def take_too_long(run: Run) -> None:
    run.wait(DELETION_S_MAX)


def miss_observations(run: Run) -> None:
    run.step(DELETION_S_MAX)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "block", [pause, refuse_deletion, lose_node, delete_node, take_too_long, miss_observations]
)
@pytest.mark.parametrize(
    ("member_id", "expected"), [(2, "Degraded/MemberDown"), (3, "Available/QuorumLost")]
)
def test_restore_that_cannot_stop_all_members_reports_the_fault(
    block: Callable[[Run], None], member_id: int, expected: str
) -> None:
    run = interrupted_restore(3, member_id, Stale("a conflict"))

    block(run)
    run.step(ELECTION_S_MAX)
    run.step(ELECTION_S_MAX)

    assert expected in reported_faults(run.status)


def test_node_that_is_out_of_service_does_not_block_a_restore() -> None:
    run = interrupted_restore(3, 3, Stale("a conflict"))
    lose_node(run)
    taint = {"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}
    run.env.objects["Node", last_node(run)]["spec"] = {"taints": [taint]}

    run.step(ELECTION_S_MAX)

    message = find_condition(run.status, "Available")["message"]
    assert "is stopping the members for the FaunaRestore back" in message


@pytest.mark.slow
def test_restore_is_degraded_if_the_empty_members_never_start() -> None:
    run = restore(3)
    run.env.unschedulable = {5, 6}

    run.until(lambda: "Degraded/VotersMissing" in run.env.reported)

    assert "Restoring" == find_condition(run.status, "Available", "False")["reason"]


def test_failed_restore_is_reported() -> None:
    run = restore(3)
    run.env.job_fails = True

    run.until(lambda: "Unavailable" in run.env.reported)

    assert {"RestoreFailed", "QuorumLost"} <= run.env.reported


@pytest.mark.slow
@pytest.mark.parametrize(
    ("operation", "pods", "expected"),
    [
        ("1 to 3", {2, 3}, {"Degraded/VotersMissing", "FaunaClusterAtRisk"}),
        ("3 to 4", {4}, {"Degraded/ReadReplicaDown"}),
        ("3 to 5", {4, 5}, {"Degraded/VotersMissing"}),
        ("restore of 3", {4, 5, 6}, {"Unavailable", "QuorumLost"}),
        ("restore of 4", {5, 6, 7, 8}, {"Unavailable", "QuorumLost"}),
    ],
)
def test_pods_are_created_together_and_reported_if_they_never_start(
    operation: str, pods: set[int], expected: set[str]
) -> None:
    run = OPERATIONS[operation]()
    run.env.starts_pods = False

    run.until(lambda: {f"{NAME}-{each}" for each in pods} <= set(run.env.pods()))
    run.wait(START_S_MAX / 2)
    assert set() == run.env.reported

    run.wait(START_S_MAX)
    assert expected <= run.env.reported


@pytest.mark.slow
def test_restored_member_gets_a_node_before_the_empty_ones() -> None:
    run = restore(3)

    run.until(lambda: f"{NAME}-4" in run.env.pods())

    assert [f"{NAME}-4"] == run.env.pods()


def test_member_without_a_node_does_not_hold_up_the_next() -> None:
    run = scaling(3, 5)
    run.env.unschedulable = {4}

    run.until(lambda: voters(run.env) == [1, 2, 3, 5])

    assert "Degraded/VotersMissing" in run.env.reported


@pytest.mark.slow
def test_old_volume_that_appears_during_a_restore_is_quarantined() -> None:
    run = restore(3)
    kind = "PersistentVolumeClaim"
    last_name = max(name for each, name in run.env.objects if each == kind)
    prefix = last_name.removesuffix("3")
    old = deep_copy(run.env.objects[kind, last_name])
    old["metadata"].update(name=f"{prefix}5", uid="late")
    old["metadata"]["labels"][names.MEMBER_ID] = "5"
    old["metadata"]["annotations"][names.PVC_UID] = "late"
    run.until(lambda: (kind, f"{prefix}4") in run.env.objects)

    run.env.objects[kind, f"{prefix}5"] = old
    list(run.steps())

    assert names.QUARANTINED in run.env.objects[kind, f"{prefix}5"]["metadata"]["labels"]
    assert [4, 6, 7] == voters(run.env)


@pytest.mark.slow
def test_restore_whose_job_works_for_a_long_time_reports_no_fault() -> None:
    run = restore(3)
    run.until(lambda: run.env.restores() == {"back": "Fencing"})
    run.env.runs_jobs = False
    run.until(lambda: find_condition(run.status, "Available", "False"))

    run.wait(2 * START_S_MAX)

    assert set() == run.env.reported


@pytest.mark.slow
def test_restore_whose_job_cannot_start_is_an_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    run = restore(3)
    run.until(lambda: run.env.restores() == {"back": "Fencing"})
    run.env.runs_jobs = False
    run.until(lambda: find_condition(run.status, "Available", "False"))
    problem = Problem("back-restore", Reason.UNSCHEDULABLE)
    read_job = observe.read_job

    async def read_stuck_job(*arguments: Any) -> Job | None:
        job = await read_job(*arguments)
        return job and msgspec.structs.replace(job, problem=problem)

    monkeypatch.setattr(observe, "read_job", read_stuck_job)

    run.wait(START_S_MAX / 2)
    assert set() == run.env.reported

    run.wait(START_S_MAX)
    assert "Unavailable" in run.env.reported
    assert "Restoring" not in [each["reason"] for each in run.status["conditions"]]  # for the alert
    assert str(problem) in find_condition(run.status, "Ready")["message"]


@pytest.mark.slow
def test_restore_whose_members_never_stop_is_an_outage() -> None:
    run = restore(3)
    run.env.kubelet_down = {1, 2, 3}
    run.until(lambda: "deletionTimestamp" in run.env.objects["Pod", f"{NAME}-3"]["metadata"])
    miss_all_members(run)

    run.wait(START_S_MAX / 2)
    assert set() == run.env.reported

    run.wait(START_S_MAX)
    assert "Unavailable" in run.env.reported


@pytest.mark.slow
def test_restore_that_is_paused_without_members_is_an_outage() -> None:
    run = restore(3)
    run.until(lambda: run.env.current_incarnation() == 2)

    run.env.objects[names.KIND, NAME]["spec"]["paused"] = True
    run.wait(START_S_MAX)

    assert "Available/Unreachable" in run.env.reported
