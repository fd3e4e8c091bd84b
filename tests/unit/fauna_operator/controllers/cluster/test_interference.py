"""Tests of the cluster controller under interference from users, quotas and other programs."""

import asyncio
import copy
from typing import Any

import pytest

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.errors import OperatorError, Refused
from fauna_operator.model import Blocked
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.objects import Object
from fauna_operator.model.observed import CopyProgress
from support.k8s.fake_cluster import (
    NAME,
    NAMESPACE,
    ClusterEnvironment,
    conditions,
    converge,
    new_environment,
    resource,
)

PVC = "PersistentVolumeClaim"


def new_reconciler(env: ClusterEnvironment, **options: Any) -> ClusterReconciler:
    return ClusterReconciler(env, env, (NAMESPACE, NAME), **options)


async def run_reconciles(
    env: ClusterEnvironment, reconciler: ClusterReconciler, count: int
) -> None:
    """Reconcile as the work queue does, reporting each error and continuing."""
    for _ in range(count):
        try:
            await reconciler.reconcile()
        except OperatorError as error:
            reconciler.on_error(Blocked("ReconcileFailed", str(error)))
        env.run_kubelets()


def edit(env: ClusterEnvironment, **spec: Any) -> None:
    cluster = env.objects["FaunaCluster", NAME]
    cluster["spec"].update(spec)
    env._bump_version(cluster)


def pvcs(env: ClusterEnvironment) -> dict[str, Object]:
    return {name: item for (kind, name), item in env.objects.items() if kind == PVC}


def reason(env: ClusterEnvironment, kind: str = "Degraded") -> str:
    return str(conditions(env)[kind][1])


class QuotaEnvironment(ClusterEnvironment):
    """A namespace whose ResourceQuota allows `limit` objects of one kind."""

    def __init__(self, kind: str, limit: int) -> None:
        super().__init__()
        self.kind, self.limit = kind, limit
        self.put(resource())

    async def create(self, manifest: Object) -> Object:
        existing = sum(kind == self.kind for kind, _ in self.objects)
        if manifest["kind"] == self.kind and existing >= self.limit:
            raise Refused(f"{manifest['metadata']['name']} exceeds the quota", code="403")
        return await super().create(manifest)


@pytest.mark.slow
@pytest.mark.parametrize("kind", [PVC, "Pod"])
def test_quota_rejection_does_not_block_other_work(kind: str) -> None:
    """After a rejected scale-up, scaling back down and recreating an evicted pod still work."""
    env = QuotaEnvironment(kind, 3)
    reconciler = new_reconciler(env)
    asyncio.run(run_reconciles(env, reconciler, 40))
    edit(env, replicas=5)
    asyncio.run(run_reconciles(env, reconciler, 20))
    assert "CreateRefused" in {condition[1] for condition in conditions(env).values()}
    edit(env, replicas=3)
    asyncio.run(run_reconciles(env, reconciler, 40))
    assert ([1, 2, 3], []) == (sorted(env.voters), sorted(env.learners))
    del env.objects["Pod", "orders-2"]
    asyncio.run(run_reconciles(env, reconciler, 40))

    assert ["orders-1", "orders-2", "orders-3"] == sorted(env.pods())
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


def test_volumes_are_resized_without_a_leader() -> None:
    """Full volumes may be the reason why there is no leader."""
    env = new_environment()
    reconciler = new_reconciler(env)
    asyncio.run(converge(env, reconciler))
    env.leader = lambda: None  # type: ignore[assignment,method-assign]
    edit(env, storage={"size": "2Gi"})
    asyncio.run(run_reconciles(env, reconciler, 10))

    sizes = [item["spec"]["resources"]["requests"]["storage"] for item in pvcs(env).values()]
    assert ["2Gi"] * 3 == sizes


@pytest.mark.slow
@pytest.mark.parametrize(
    "spec",
    [
        {"replicas": 1, "selfHealing": {"enabled": False}},
        {"replicas": 1, "selfHealing": {"maxReplacementsPerHour": 0}},
        {"replicas": 3},  # the hourly limit allows only two of the three replacements
    ],
)
def test_rollout_skips_pod_whose_pvc_is_being_deleted(spec: dict[str, Any]) -> None:
    """Kubernetes removes a deleted PVC, with its data, as soon as its last pod is gone."""
    env = new_environment(**spec)
    reconciler = new_reconciler(env)
    asyncio.run(converge(env, reconciler))
    for pvc in pvcs(env).values():
        pvc["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
        env._bump_version(pvc)
    asyncio.run(converge(env, reconciler))

    edit(env, resources={"limits": {"memory": "2Gi"}})
    asyncio.run(run_reconciles(env, reconciler, 40))

    assert {f"data-{NAME}-{member_id}" for member_id in env.voters} <= pvcs(env).keys()
    assert "ReplaceBlocked" == reason(env)


class PriorityClassEnvironment(ClusterEnvironment):
    """An API server whose only PriorityClass is "high"."""

    async def create(self, manifest: Object) -> Object:
        if (
            manifest["kind"] == "Pod"
            and manifest["spec"].get("priorityClassName", "high") != "high"
        ):
            raise Refused("no PriorityClass with name hihg was found", code="403")
        return await super().create(manifest)


@pytest.mark.slow
def test_template_rejected_by_api_server_is_rolled_back() -> None:
    """The deleted pod is recreated from the last good template, and the status gives the reason."""
    env = PriorityClassEnvironment()
    env.put(resource())
    reconciler = new_reconciler(env)
    asyncio.run(converge(env, reconciler))

    edit(env, scheduling={"priorityClassName": "hihg"})
    asyncio.run(run_reconciles(env, reconciler, 40))

    assert 3 == len(env.pods())
    assert "RolloutStuck" == reason(env)
    edit(env, scheduling={"priorityClassName": "high"})
    asyncio.run(converge(env, reconciler))
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


@pytest.mark.slow
@pytest.mark.parametrize("retention", ["99999999h", "edited"])
def test_unusual_quarantine_deadline_does_not_break_reconcile(retention: str) -> None:
    """The deadline is either beyond the range of dates or edited by hand into RFC 3339 format."""
    policy = {"quarantinePeriod": "168h" if retention == "edited" else retention}
    env = new_environment(replicas=5, storage={"size": "1Gi", **policy})
    reconciler = new_reconciler(env)
    asyncio.run(converge(env, reconciler))
    edit(env, replicas=3)
    asyncio.run(converge(env, reconciler))
    quarantined = env.objects["FaunaCluster", NAME]["status"]["quarantinedVolumes"]
    if retention == "edited":
        pvc = pvcs(env)[quarantined[0]["name"]]
        pvc["metadata"]["annotations"]["fauna.dev/delete-after"] = "2099-01-01T00:00:00Z"
        env._bump_version(pvc)

    del env.objects["Pod", env.pods()[0]]
    asyncio.run(converge(env, reconciler))

    assert 3 == len(env.pods())
    assert 5 == len(pvcs(env))


@pytest.mark.slow
def test_status_becomes_unknown_while_the_cluster_cannot_be_observed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A few failed reads change nothing, and the status is written only once after more."""
    env = ClusterEnvironment()
    env.put(resource())
    reconciler = new_reconciler(env)
    asyncio.run(converge(env, reconciler))

    async def forbidden(kind: str, *_: object) -> list[Object]:
        raise Refused(f"cannot list {kind}", code="403")

    with monkeypatch.context() as patched:
        patched.setattr(env, "find", forbidden)
        asyncio.run(run_reconciles(env, reconciler, 3))
        assert ("True", "AllMembersReady") == conditions(env)["Ready"]
        asyncio.run(run_reconciles(env, reconciler, 3))
        reported = copy.deepcopy(env.objects["FaunaCluster", NAME])
        assert ("Unknown", "Unobserved") == conditions(env)["Ready"] == conditions(env)["Available"]
        assert "cannot list" in find_condition(reported["status"], "Ready")["message"]
        asyncio.run(run_reconciles(env, reconciler, 3))
        assert reported == env.objects["FaunaCluster", NAME]

    asyncio.run(converge(env, reconciler))
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


@pytest.mark.slow
def test_unrelated_service_with_same_name_is_not_overwritten() -> None:
    """The cluster reports the conflict and continues once the Service is gone."""
    env = ClusterEnvironment()
    selector = {"app": "orders"}
    spec = {"selector": selector, "ports": [{"port": 80}]}
    metadata = {"name": NAME, "namespace": NAMESPACE, "labels": selector}
    env.put({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})
    env.put(resource())
    reconciler = new_reconciler(env)
    asyncio.run(run_reconciles(env, reconciler, 20))

    assert selector == env.objects["Service", NAME]["spec"]["selector"]
    assert "NameConflict" == reason(env, "Ready")
    del env.objects["Service", NAME]
    asyncio.run(converge(env, reconciler))
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


class StalledLearnerEnvironment(ClusterEnvironment):
    """An environment in which learners never catch up while `stalled` is set."""

    stalled = False

    def _catch_up(self) -> None:
        if not self.stalled:
            super()._catch_up()


@pytest.mark.slow
def test_condition_has_the_reason_why_a_snapshot_has_failed() -> None:
    env = StalledLearnerEnvironment()
    env.put(resource())
    reconciler = new_reconciler(env)
    asyncio.run(converge(env, reconciler))
    env.stalled, env.copies[4] = True, (CopyProgress("incoming", error="the cluster wrote more"),)
    edit(env, replicas=5)

    asyncio.run(run_reconciles(env, reconciler, 20))

    status = env.objects["FaunaCluster", NAME]["status"]
    assert "the cluster wrote more" in str([each["message"] for each in status["conditions"]])


@pytest.mark.slow
def test_retries_of_stalled_learners_are_limited() -> None:
    """Each attempt leaves a quarantined volume behind."""
    env, now = StalledLearnerEnvironment(), [0.0]
    env.put(resource())
    reconciler = new_reconciler(env, clock=lambda: now[0])
    asyncio.run(converge(env, reconciler))
    env.stalled = True
    edit(env, replicas=5)

    async def run_for_hours() -> None:
        while now[0] < 4 * 3600:
            await run_reconciles(env, reconciler, 1)
            now[0] += 25.0

    asyncio.run(run_for_hours())
    assert 3 + 3 + 2 >= len(pvcs(env))
    assert 3 == len(env.voters)


def test_volume_of_a_diverged_member_never_expires() -> None:
    env = new_environment(replicas=3)
    reconciler = new_reconciler(env)
    asyncio.run(converge(env, reconciler))
    for pvc in pvcs(env).values():
        pvc["metadata"]["annotations"]["fauna.dev/diverged"] = "true"
        env._bump_version(pvc)

    edit(env, replicas=1)
    asyncio.run(converge(env, reconciler))

    quarantined = env.objects["FaunaCluster", NAME]["status"]["quarantinedVolumes"]
    assert [{"name"}, {"name"}] == [set(each) for each in quarantined]
