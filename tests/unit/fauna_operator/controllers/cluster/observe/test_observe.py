"""Tests of how the cluster controller observes Kubernetes and the members."""

import asyncio
import time
from typing import Any
from unittest.mock import Mock

import pytest

from fauna_operator.clients.admin_api import Address
from fauna_operator.controllers.cluster.act import Actor
from fauna_operator.controllers.cluster.observe.observe import observe
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.errors import Refused, Stale
from fauna_operator.model import (
    ChangeMembership,
    ConfigurationId,
    Delete,
    Desired,
    Inventory,
    MemberResponse,
    Node,
    Observed,
    TransferLeadership,
    names,
)
from fauna_operator.model.objects import ANY_LABELS, Labels, Object
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.runtime.writer import ResourceWriter
from support.k8s.fake_cluster import NAME, NAMESPACE, ClusterEnvironment, converge, new_environment


@pytest.fixture(scope="module")
def leader_status_age() -> None:
    """Override the fixture that removes the limit, because this module tests it."""


def converged() -> ClusterEnvironment:
    env = new_environment()
    asyncio.run(converge(env, ClusterReconciler(env, env, (NAMESPACE, NAME))))
    return env


def observe_once(env: ClusterEnvironment) -> Observed:
    resource = env.objects[names.KIND, NAME]
    return asyncio.run(
        observe(env, env, resource, Desired.from_resource(resource), now=time.time())
    )


HOST = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["n1"]}
ZONE = {"key": "topology.kubernetes.io/zone", "operator": "In", "values": ["a"]}


def volume(*alternatives: list[Object]) -> Object:
    terms = {"nodeSelectorTerms": [{"matchExpressions": each} for each in alternatives]}
    return {
        "kind": "PersistentVolume",
        "metadata": {"name": "pv-2"},
        "spec": {"nodeAffinity": {"required": terms}},
    }


@pytest.mark.slow
@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (volume([HOST]), ("n1",)),
        (volume([HOST, ZONE]), ("n1",)),
        (volume([HOST], [{**HOST, "values": ["n2"]}]), ("n1", "n2")),
        (volume([ZONE]), None),
        (volume([HOST], [ZONE]), None),
        ({"kind": "PersistentVolume", "metadata": {"name": "pv-2"}, "spec": {}}, None),
    ],
)
def test_node_of_local_volume_is_read_only_for_unready_members(
    given: Object, expected: tuple[str, ...] | None
) -> None:
    """A network volume has no node."""
    env = converged()
    for member_id in (1, 2):
        pvc = env.objects["PersistentVolumeClaim", f"data-{NAME}-{member_id}"]
        pvc["spec"]["volumeName"] = "pv-2"
    env.put(given)
    del env.objects["Pod", f"{NAME}-2"]

    found = {pvc.member_id: pvc.nodes for pvc in observe_once(env).inventory.pvcs}

    assert {1: None, 2: expected, 3: None} == found


@pytest.mark.slow
def test_node_readiness_hostname_zone_and_taint_are_parsed() -> None:
    env = converged()
    env.put(
        {
            "kind": "Node",
            "metadata": {
                "name": "n1",
                "labels": {"kubernetes.io/hostname": "h1", "topology.kubernetes.io/zone": "a"},
            },
            "spec": {"taints": [{"key": "node.kubernetes.io/out-of-service", "value": "x"}]},
            "status": {"conditions": [{"type": "Ready", "status": "Unknown"}]},
        }
    )
    env.objects["Pod", f"{NAME}-1"]["spec"]["nodeName"] = "n1"

    labels = env.objects["Node", "n1"]["metadata"]["labels"]
    expected = Node("n1", ready=False, hostname="h1", labels=labels, out_of_service=True)
    assert (expected,) == observe_once(env).inventory.nodes


@pytest.mark.slow
@pytest.mark.parametrize(
    ("transition_time", "exit_code"),
    [("2026-01-01T00:00:02Z", 78), ("2025-12-31T23:00:00Z", 78), ("2026-01-09T00:00:00Z", None)],
    ids=["unready since the exit", "crash loop", "ready for a week after the exit"],
)
def test_exit_code_is_ignored_once_pod_has_been_ready_again(
    transition_time: str, exit_code: int | None
) -> None:
    """A member that repaired its corruption and is later partitioned must not count as lost."""
    env = converged()
    terminated = {
        "exitCode": 78,
        "finishedAt": "2026-01-01T00:00:00Z",
        "message": '{"reason": "state"}',
    }
    env.objects["Pod", f"{NAME}-2"]["status"] = {
        "phase": "Running",
        "conditions": [{"type": "Ready", "status": "False", "lastTransitionTime": transition_time}],
        "containerStatuses": [
            {"name": "faunadb", "state": {"running": {}}, "lastState": {"terminated": terminated}}
        ],
    }

    pod = observe_once(env).pod(2)

    assert pod is not None
    assert exit_code == pod.exit_code


@pytest.mark.slow
def test_nodes_and_volumes_are_unknown_without_permission() -> None:
    """A namespaced installation cannot read them, and must not conclude that they are gone."""

    class NamespacedEnvironment(ClusterEnvironment):
        async def find(
            self, kind: str, namespace: str, labels: Labels = ANY_LABELS
        ) -> list[Object]:
            if kind == "Node":
                raise Refused("forbidden")
            return await super().find(kind, namespace, labels)

        async def get(self, kind: str, namespace: str, name: str) -> Object | None:
            if kind == "PersistentVolume":
                raise Refused("forbidden")
            return await super().get(kind, namespace, name)

    env = NamespacedEnvironment(objects=converged().objects)
    env.objects["PersistentVolumeClaim", f"data-{NAME}-2"]["spec"]["volumeName"] = "pv-2"
    del env.objects["Pod", f"{NAME}-2"]

    found = observe_once(env)

    assert None is found.inventory.nodes
    assert [None] * 3 == [pvc.nodes for pvc in found.inventory.pvcs]


@pytest.mark.slow
def test_leader_is_queried_again_after_slow_member() -> None:
    """Waiting for the slow member makes the leader's first response stale."""
    queried: list[int] = []

    class SlowMemberEnvironment(ClusterEnvironment):
        async def get_status(self, address: Address) -> MemberResponse:
            queried.append(address.member_id)
            if address.member_id == 3:
                await asyncio.sleep(1.1)
            return await super().get_status(address)

    before = converged()
    env = SlowMemberEnvironment(
        **{name: getattr(before, name) for name in before.__dataclass_fields__}
    )

    found = observe_once(env)

    assert [1, 1, 2, 3] == sorted(queried)
    assert found.leader is not None


@pytest.mark.slow
def test_only_a_terminating_pod_gets_the_short_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    env, timeouts = converged(), {}
    env.objects["Pod", f"{NAME}-2"]["metadata"]["deletionTimestamp"] = "2027-01-01T00:00:00Z"
    get_status = env.get_status

    async def record(address: Address) -> MemberResponse:
        timeouts[address.member_id] = address.status_timeout_s
        return await get_status(address)

    monkeypatch.setattr(env, "get_status", record)

    assert [1, 2, 3] == list(observe_once(env).responses)
    assert timeouts[2] < timeouts[1] == timeouts[3]


def test_every_member_is_given_the_addresses_of_all_pods(monkeypatch: pytest.MonkeyPatch) -> None:
    env, addresses = converged(), list[Address]()
    get_status = env.get_status
    monkeypatch.setattr(env, "get_status", lambda each: addresses.append(each) or get_status(each))

    observe_once(env)

    ips = {each.member_id: each.ip for each in addresses}
    assert [ips] * 3 == [each.pod_ips for each in addresses]


CONFIGURATION_ID = ConfigurationId(1, 1, 1)
DISRUPTIVE_ACTIONS: list[Any] = [
    Delete("Pod", f"{NAME}-2", "u", "1", "why"),
    ChangeMembership("remove", 1, 2, CONFIGURATION_ID),
    TransferLeadership(1, 2, "why"),
]


@pytest.mark.slow
@pytest.mark.parametrize("action", DISRUPTIVE_ACTIONS, ids=lambda action: type(action).__name__)
def test_disruptive_action_requires_recent_leader_status(action: Any) -> None:
    """The leader's status must be at most two seconds old."""
    env = converged()
    resource = env.objects[names.KIND, NAME]
    old = Observed("1", Inventory(), leader_queried_at_s=time.monotonic() - 3.0)
    writer = ResourceWriter(env, DEFAULT_POLICY, resource)
    actor = Actor(env, writer, env, Desired.from_resource(resource), old, time.time(), Mock())
    written = len(env.log)

    with pytest.raises(Stale, match="status is older than 2 s"):
        asyncio.run(actor.perform(action))

    assert written == len(env.log)
