"""Tests that a refused write blocks only the work that depends on it."""

import asyncio
import functools
import itertools
from types import SimpleNamespace
from typing import Any

import pytest

from fauna_operator.clients.kube import TIMEOUT_S
from fauna_operator.controllers.cluster import act
from fauna_operator.controllers.cluster.act import LEADER_STATUS_AGE_S_MAX
from fauna_operator.controllers.cluster.observe import observe
from fauna_operator.controllers.cluster.plan import RULES
from fauna_operator.controllers.cluster.plan.independence import INDEPENDENCE, HeldWork
from fauna_operator.controllers.cluster.quotas import is_resolved_by_deleting
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.errors import OperatorError, Refused, Stale, WebhookDown, WriteTimedOut
from fauna_operator.model import Delete, names
from fauna_operator.model.actions import action_key
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import Reason
from fauna_operator.model.objects import Object
from fauna_operator.model.problems import Refusal
from fauna_operator.runtime.refusals import RETRY_S
from support.k8s.copies import deep_copy
from support.k8s.fake_cluster import NAME, NAMESPACE, ClusterEnvironment, converge, new_environment

PVC = "PersistentVolumeClaim"
KINDS = ("Pod", PVC, "Secret", "ConfigMap", "Service", "PodDisruptionBudget", "NetworkPolicy")
WRITES = list(itertools.product(("create", "update", "delete"), KINDS))
NEEDED_BY_A_NEW_MEMBER = {
    *(("create", kind) for kind in ("Pod", PVC, "Secret")),
    *(("update", kind) for kind in ("ConfigMap", PVC)),  # the copies of the next member ID
}


@functools.cache
def ready_cluster() -> ClusterEnvironment:
    """Return a cluster of three members that also has the quarantined volume of member 4."""
    env = new_environment()
    for change in ({"replicas": 4}, {"replicas": 3, "replaceMembers": [4]}):
        env.objects[names.KIND, NAME]["spec"] |= change
        asyncio.run(converge(env, ClusterReconciler(env, env, (NAMESPACE, NAME))))
    return env


class Governed(ClusterEnvironment):
    """A ready cluster whose API server refuses one verb for one kind."""

    error: OperatorError | None = None  # replaces the policy's denial

    def __init__(self, verb: str, kind: str) -> None:
        super().__init__(**deep_copy(vars(ready_cluster())))
        self.denied, self.denials, self.now_s = {(verb, kind)}, 0, 0.0
        self.reconciler = ClusterReconciler(self, self, (NAMESPACE, NAME), clock=lambda: self.now_s)

    def admit(self, verb: str, kind: str) -> None:
        if (verb, kind) in self.denied:
            self.denials += 1
            self.now_s += TIMEOUT_S if isinstance(self.error, WriteTimedOut) else 0
            raise self.error or Refused("denied by policy", code="403")

    async def create(self, manifest: Object) -> Object:
        self.admit("create", manifest["kind"])
        return await super().create(manifest)

    async def dry_run(self, manifest: Object) -> None:
        self.admit("create", manifest["kind"])
        await super().dry_run(manifest)
        if (manifest["kind"], manifest["metadata"]["name"]) in self.objects:
            raise Stale("already exists")

    async def patch(self, manifest: Object, *, apply: bool, status: bool = False) -> Object:
        exists = (manifest["kind"], manifest["metadata"]["name"]) in self.objects
        self.admit("update" if exists else "create", manifest["kind"])
        return await super().patch(manifest, apply=apply, status=status)

    async def delete(self, kind: str, *args: Any, **options: Any) -> None:
        self.admit("delete", kind)
        await super().delete(kind, *args, **options)

    def settle(self, **spec: Any) -> Any:
        """Change the spec, let the retries become due, converge, and return the Ready condition."""
        self.objects[names.KIND, NAME]["spec"] |= spec
        self.now_s += RETRY_S
        asyncio.run(converge(self, self.reconciler))
        return find_condition(self.objects[names.KIND, NAME]["status"], "Ready")

    def require_write(self, verb: str) -> None:
        """Give the operator a reason to use the verb on the objects beside the members."""
        policies = ("PodDisruptionBudget", "NetworkPolicy")
        for (kind, name), item in list(self.objects.items()):
            if kind in ("Service", *policies) or (kind, name) == ("ConfigMap", f"{NAME}-template"):
                if verb == "create":
                    del self.objects[kind, name]
                elif verb == "update":
                    item["spec"] = item["data"] = {}
        if verb == "delete":
            self.objects[PVC, f"data-{NAME}-4"]["metadata"]["annotations"][names.DELETE_AFTER] = "1"
            self.settle(podDisruptionBudget={"enabled": False}, networkPolicy={"enabled": False})


@pytest.mark.sampled(1)
@pytest.mark.parametrize("lost", ["pod", "volume"])
@pytest.mark.parametrize(("verb", "kind"), WRITES)
def test_loss_is_repaired_unless_it_needs_the_refused_write(
    verb: str, kind: str, lost: str
) -> None:
    env = Governed(verb, kind)
    env.require_write(verb)
    env.settle(replicas=4)
    if verb == "delete":
        env.settle(replicas=3)
    del env.objects["Pod", f"{NAME}-2"]
    if lost == "volume":
        del env.objects[PVC, f"data-{NAME}-2"]

    ready = env.settle()

    needed = NEEDED_BY_A_NEW_MEMBER if lost == "volume" else {("create", "Pod")}
    assert (2 if (verb, kind) in needed else 3) == len(env.alive() & env.voters.keys())
    is_used = (verb, kind) not in {
        ("update", "Secret"),
        ("delete", "ConfigMap"),
        ("delete", "Service"),
    }
    assert is_used == (f"cannot {verb} {kind} " in ready["message"])
    assert is_used == ("denied by policy. Waiting: " in ready["message"])
    env.denied.clear()
    assert "True" == env.settle()["status"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("verb", "kind", "change"),
    [
        *(("create", kind, {"replicas": n}) for kind in ("Pod", PVC, "Secret") for n in (4, 5)),
        *(("update", kind, {"replicas": n}) for kind in ("ConfigMap", PVC) for n in (4, 5)),
        ("update", "Service", {"services": {"client": {"type": "NodePort"}}}),
        ("update", "Secret", {"tls": {"caRotation": {"requestedAt": "2026-01-01T00:00:00Z"}}}),
        ("update", PVC, {"storage": {"size": "2Gi"}}),
        ("create", "Pod", {"server": {"logLevel": "debug"}}),
        ("delete", "Pod", {"server": {"logLevel": "debug"}}),
        ("delete", "Pod", {"hibernated": True}),
    ],
    ids=str,
)
def test_refused_change_can_be_reverted(verb: str, kind: str, change: Object) -> None:
    env = Governed(verb, kind)
    original = deep_copy(env.objects[names.KIND, NAME]["spec"])
    assert "denied by policy" in env.settle(**change)["message"]

    env.objects[names.KIND, NAME]["spec"] = original

    assert "True" == env.settle()["status"]
    assert {1, 2, 3} == env.alive()


@pytest.mark.slow
def test_refused_write_is_retried_once_in_each_interval_without_a_status_write() -> None:
    env = Governed("create", "Secret")
    env.settle(replicas=4)
    env.log.clear()

    for _ in range(10):
        env.settle()

    assert (11, []) == (env.denials, env.log)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["Secret", PVC, "Service"])
@pytest.mark.parametrize("error", [WebhookDown, WriteTimedOut])
def test_lost_pod_returns_while_the_webhook_for_another_kind_is_down(
    kind: str, error: type[OperatorError]
) -> None:
    env = Governed("create", kind)
    env.error = error("failed calling webhook")
    env.require_write("create")
    env.settle(replicas=4)
    del env.objects["Pod", f"{NAME}-2"]

    ready = env.settle()

    assert {1, 2, 3} <= env.alive()
    assert "failed calling webhook. Waiting: " in ready["message"]
    env.denied.clear()
    assert any(env.settle()["status"] == "True" for _ in range(20))


class SlowlyGoverned(Governed):
    """A cluster in which the leader's status expires during each admission of one kind."""

    def __init__(self, kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__("create", kind)
        self.slow = "create", kind
        monkeypatch.setattr(act, "LEADER_STATUS_AGE_S_MAX", LEADER_STATUS_AGE_S_MAX)
        for module in (act, observe):
            monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: self.now_s))

    def admit(self, verb: str, kind: str) -> None:
        self.now_s += TIMEOUT_S / 2 if (verb, kind) == self.slow else 0
        super().admit(verb, kind)


@pytest.mark.slow
def test_pods_are_restarted_although_each_dry_run_is_slow(monkeypatch: pytest.MonkeyPatch) -> None:
    env = SlowlyGoverned("Pod", monkeypatch)
    env.denied.clear()
    env.log.clear()

    ready = env.settle(restartRequestedAt="2026-01-01T00:00:00Z")

    assert "True" == ready["status"]
    assert 3 == sum(line.startswith("delete Pod") for line in env.log)


@pytest.mark.slow
@pytest.mark.parametrize("error", [None, WebhookDown("failed calling webhook")], ids=repr)
def test_lost_voter_is_replaced_although_each_refusal_is_slow(
    error: OperatorError | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    env = SlowlyGoverned("Service", monkeypatch)
    env.error = error
    env.require_write("create")
    del env.objects["Pod", f"{NAME}-2"], env.objects[PVC, f"data-{NAME}-2"]

    env.settle()

    assert 3 == len(env.alive() & env.voters.keys())


@pytest.mark.slow
def test_cluster_scales_down_while_a_member_id_cannot_be_copied() -> None:
    env = Governed("update", "ConfigMap")
    env.settle(replicas=4)

    env.settle(replicas=1)

    assert 1 == len(env.voters)


@pytest.mark.slow
def test_template_is_rolled_out_when_the_webhook_for_pods_returns() -> None:
    env = Governed("create", "Pod")
    env.error = WebhookDown("failed calling webhook")
    env.settle(podTemplates={"member": {"spec": {"priorityClassName": "high"}}})
    assert {1, 2, 3} == env.alive()
    del env.objects["Pod", f"{NAME}-2"]
    assert "failed calling webhook" in env.settle()["message"]

    env.denied.clear()

    assert "True" == env.settle()["status"]
    assert "high" == env.objects["Pod", f"{NAME}-1"]["spec"]["priorityClassName"]


def test_member_whose_certificate_cannot_be_stored_is_not_restarted() -> None:
    env = Governed("create", "Secret")
    del env.objects["Secret", names.member_secret(NAME, 2)]

    ready = env.settle(server={"logLevel": "debug"})

    assert {1, 2, 3} == env.alive()
    assert "the rolling update" in ready["message"]


@pytest.mark.parametrize(
    "rule", ["adopt_volumes", "ensure_identity", "hibernate", "advance_role_changes", "recover"]
)
def test_refusal_in_a_safety_rule_holds_its_other_actions_and_ends_planning(rule: str) -> None:
    first, second = (Delete("Pod", name, "uid", "1", "fenced") for name in "ab")
    held = HeldWork({action_key(first): Refusal(Reason.CHANGE_REFUSED, "denied")})

    actions, (blocker,) = held.admit(rule, (first, second))

    assert ((), True, [(first, second)]) == (actions, blocker.final, held.retries)


def test_dependents_are_later_rules() -> None:
    order = [rule.name for rule in RULES]
    for name, declared in INDEPENDENCE.items():
        assert set(declared.dependents) <= set(order[order.index(name) + 1 :])


def over_quota(resource: str, requested: str, used: str, limited: str) -> str:
    return (
        f'pods "p" is forbidden: exceeded quota: q, requested: count/pods=1,{resource}={requested},'
        f" used: count/pods=3,{resource}={used}, limited: count/pods=3,{resource}={limited}"
    )


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize(
    "refusal",
    [
        "maximum memory usage per Container is 400Mi, but limit is 512Mi",
        "failed quota: q: must specify limits.cpu for: faunadb",
        over_quota("pods", "1", "4", "3"),
        'admission webhook "budget" denied the request: exceeded quota',
    ],
)
def test_pod_is_restarted_only_after_its_successor_passes_a_dry_run(
    refusal: str, replicas: int
) -> None:
    env = Governed("", "")
    env.settle(replicas=replicas)
    env.log.clear()
    env.dry_run_error = refusal

    ready = env.settle(restartRequestedAt="2026-01-01T00:00:00Z")

    assert ({"status"}, "RolloutStuck") == (set(env.log), ready["reason"])
    assert refusal in ready["message"]
    env.dry_run_error = over_quota("pods", "1", "3", "3")
    assert "True" == env.settle()["status"]
    assert replicas == sum(line.startswith("delete Pod") for line in env.log)


def container(cpu: str, **fields: str) -> Object:
    return {"resources": {"requests": {"cpu": cpu}, "limits": {"cpu": "2"}}, **fields}


@pytest.mark.parametrize(
    ("resource", "spec", "freed"),
    [
        ("cpu", {}, 500),
        ("requests.cpu", {}, 500),
        ("limits.cpu", {}, 2000),
        ("requests.example.com/gpu", {}, 0),
        ("cpu", {"containers": [container("1"), container("100m"), {}]}, 1100),
        ("cpu", {"initContainers": [container("100m")]}, 500),
        ("cpu", {"initContainers": [container("100m", restartPolicy="Always")]}, 600),
        ("cpu", {"initContainers": [container("1", restartPolicy="Always"), container("1")]}, 2000),
        ("cpu", {"overhead": {"cpu": "250m"}}, 750),
        ("cpu", container("1"), 1000),
    ],
)
def test_successor_may_use_exactly_the_quota_that_the_old_pod_frees(
    resource: str, spec: Object, freed: int
) -> None:
    pod = {"spec": {"containers": [container("500m")], **spec}}

    assert is_resolved_by_deleting(pod, over_quota(resource, f"{freed}m", "4", "4"))
    assert not is_resolved_by_deleting(pod, over_quota(resource, f"{freed + 1}m", "4", "4"))


def test_new_cluster_starts_no_member_without_its_network_policy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    env = new_environment(replicas=1)
    patch = env.patch

    async def admit(manifest: Object, **options: bool) -> Object:
        if manifest["kind"] == "NetworkPolicy":
            raise Refused("denied by policy", code="403")
        return await patch(manifest, **options)

    monkeypatch.setattr(env, "patch", admit)
    asyncio.run(converge(env, ClusterReconciler(env, env, (NAMESPACE, NAME))))

    assert [] == [name for kind, name in env.objects if kind == "Pod"]
