"""Scenario tests of what admission control does to a cluster: sidecars, quotas and mutations."""

import asyncio
import copy
import itertools
from fractions import Fraction
from typing import Any

import pytest

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.errors import Refused
from fauna_operator.model import names
from fauna_operator.model.api.units import quantity
from fauna_operator.model.objects import Object, container_spec
from support.k8s.fake_cluster import (
    NAME,
    NAMESPACE,
    ClusterEnvironment,
    conditions,
    converge,
    new_environment,
)

READY = ("True", "AllMembersReady")
OPT_OUT = {"member": {"metadata": {"annotations": {"inject": "false"}}}}
CRASHING: Object = {"waiting": {"reason": "CrashLoopBackOff"}}
NEVER_READY: Object = {"running": {}}


def cpu_request(pod: Object) -> Fraction:
    return quantity(container_spec(pod)["resources"]["requests"].get("cpu", "0"))


class Platform(ClusterEnvironment):
    """A fake cluster with faulty sidecars, quotas, a policy and a webhook that changes Services.

    Its base class fails the test if the deletion of a pod costs the cluster its quorum.
    """

    sidecars: dict[int, Object]  # the sidecar's state by member ID, unless the pod opts out
    quota_refusals = 0  # the number of pods that the quota is still going to reject
    cpu_max = 100  # the quota on the CPU requests of all pods
    service_type = ""  # the type that the webhook gives to the client Service

    def run_kubelets(self) -> None:
        super().run_kubelets()
        for member_id, state in self.sidecars.items():
            pod = self.objects.get(("Pod", f"{NAME}-{member_id}"))
            if pod is not None and "inject" not in pod["metadata"]["annotations"]:
                pod["status"]["conditions"] = [{"type": "Ready", "status": "False"}]
                pod["status"]["containerStatuses"] = [
                    {"name": "envoy", "ready": False, "state": state},
                    {"name": "faunadb", "ready": True, "state": {"running": {}}},
                ]

    async def create(self, manifest: Object) -> Object:
        if manifest["kind"] == "Pod" and self.quota_refusals:
            self.quota_refusals -= 1
            raise Refused("exceeded quota: q, requested: pods=1, used: pods=3", code="403")
        pods = [manifest, *(self.objects["Pod", name] for name in self.pods())]
        if manifest["kind"] == "Pod" and sum(map(cpu_request, pods)) > self.cpu_max:
            raise Refused("exceeded quota: q, requested: requests.cpu", code="403")
        return await super().create(manifest)

    async def dry_run(self, manifest: Object) -> None:
        if not manifest["metadata"].get("ownerReferences"):
            raise Refused("pods without an owner are not allowed", code="403")

    async def patch(self, manifest: Object, *, apply: bool, status: bool = False) -> Object:
        if self.service_type and (manifest["kind"], manifest["metadata"]["name"]) == (
            "Service",
            NAME,
        ):
            manifest = copy.deepcopy(manifest)
            manifest["spec"]["type"] = self.service_type
        return await super().patch(manifest, apply=apply, status=status)

    def settle(self, *, step_s: float = 0.0, **spec: Any) -> None:
        """Change the spec and converge. With `step_s`, also let minutes pass."""
        resource = self.objects[names.KIND, NAME]
        resource["spec"] |= spec
        resource["metadata"]["generation"] += 1
        self.run_kubelets()
        ticks = itertools.count()
        key = NAMESPACE, NAME
        reconciler = ClusterReconciler(self, self, key, clock=lambda: next(ticks) * step_s)
        for _ in range(12 if step_s else 1):
            asyncio.run(converge(self, reconciler))

    def ready_message(self) -> str:
        found = self.objects[names.KIND, NAME]["status"]["conditions"]
        return str(next(each["message"] for each in found if each["type"] == "Ready"))


@pytest.fixture
def env() -> Platform:
    strategy = {"minReadyDuration": "0s", "memberReadyTimeout": "1m"}
    found = Platform(objects=new_environment(replicas=3, updateStrategy=strategy).objects)
    found.sidecars = {}
    found.settle()
    return found


@pytest.mark.slow
@pytest.mark.parametrize("state", [CRASHING, NEVER_READY], ids=["crashing", "never ready"])
@pytest.mark.parametrize("affected", [(1,), (3,), (2, 3), (1, 2, 3)], ids=str)
def test_template_that_removes_a_faulty_sidecar_is_rolled_out_without_losing_quorum(
    env: Platform, affected: tuple[int, ...], state: Object
) -> None:
    env.sidecars = dict.fromkeys(affected, state)
    env.settle()
    assert "in container envoy" in env.ready_message()

    env.settle(podTemplates=OPT_OUT)

    assert READY == conditions(env)["Ready"]


@pytest.mark.slow
@pytest.mark.parametrize("state", [CRASHING, NEVER_READY], ids=["crashing", "never ready"])
def test_replacement_continues_once_the_successor_loses_its_faulty_sidecar(
    env: Platform, state: Object
) -> None:
    env.sidecars = {4: state}
    env.settle(replaceMembers=[2])
    assert [1, 2, 3] == sorted(env.voters)

    env.settle(podTemplates=OPT_OUT)

    assert ([1, 3, 4], READY) == (sorted(env.voters), conditions(env)["Ready"])


@pytest.mark.slow
def test_quota_that_still_counts_the_deleted_pod_does_not_fail_a_rollout(env: Platform) -> None:
    env.quota_refusals = 2

    env.settle(restartRequestedAt="2026-01-01T00:00:00Z")

    assert READY == conditions(env)["Ready"]


@pytest.mark.slow
def test_quota_that_keeps_rejecting_the_new_template_stops_a_rollout(env: Platform) -> None:
    env.quota_refusals = 1_000

    env.settle(restartRequestedAt="2026-01-01T00:00:00Z")

    assert "RolloutStuck" == conditions(env)["Ready"][1]
    assert "exceeded quota" in env.ready_message()


@pytest.mark.slow
def test_smaller_requests_are_rolled_out_while_a_new_member_exceeds_the_quota(
    env: Platform,
) -> None:
    env.cpu_max = 2
    env.settle(replicas=5)
    assert "CreateRefused" == conditions(env)["Ready"][1]

    env.settle(resources={"requests": {"cpu": "400m"}}, step_s=2)

    assert (5, READY) == (len(env.voters), conditions(env)["Ready"])


def test_service_that_a_webhook_changes_is_reported_and_stops_no_repair(env: Platform) -> None:
    env.service_type = "ClusterIP"
    del env.objects["Pod", f"{NAME}-2"]

    env.settle(services={"client": {"type": "NodePort"}})

    assert ("False", "ChangeRefused") == conditions(env)["Ready"]
    assert ("Pod", f"{NAME}-2") in env.objects


@pytest.mark.slow
def test_members_that_a_webhook_changes_are_not_restarted(env: Platform) -> None:
    for name in env.pods():
        spec = env.objects["Pod", name]["spec"]
        spec["containers"][0] |= {"image": "mirror/faunadb@sha256:0", "env": [], "resources": {}}
        spec["initContainers"] = [{"name": "init", "image": "init"}]
    env.log.clear()

    env.settle(step_s=5)

    assert ({"status"}, READY) == (set(env.log), conditions(env)["Ready"])
