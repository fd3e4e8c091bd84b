"""Tests of the NetworkPolicy, by evaluating its rules for the pods that the product renders.

Note: `admitted_ports` follows the Kubernetes API reference. No network plugin is involved.
"""

import asyncio
from typing import Any

import pytest

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.errors import Refused
from fauna_operator.model import Desired, names
from fauna_operator.model.objects import container_spec
from fauna_operator.policy import OperatorPolicy
from fauna_operator.render.network_policy import network_policy
from support.chart import of_kind, render
from support.k8s import fake_cluster
from support.k8s.rendered_pods import cluster, pods

Object = dict[str, Any]

CLIENT, ADMIN, PEER = names.CLIENT_PORT, names.ADMIN_PORT, names.PEER_PORT
PROMETHEUS = {"app.kubernetes.io/name": "prometheus"}
POLICY = ("NetworkPolicy", "orders-members")


def policy(operator_namespace: str = "operators", **options: Any) -> Object:
    return network_policy(Desired.from_resource(cluster(networkPolicy=options)), operator_namespace)


def selects(selector: Object, labels: dict[str, str]) -> bool:
    expressions = selector.get("matchExpressions", ())
    assert {each["operator"] for each in expressions} <= {"In"}
    return selector.get("matchLabels", {}).items() <= labels.items() and all(
        labels.get(each["key"]) in each["values"] for each in expressions
    )


def admitted_ports(found: Object, labels: dict[str, str], namespace: str = "") -> set[int]:
    """Return the ports that a pod may connect to. Its default namespace is the policy's."""
    own = found["metadata"]["namespace"]

    def is_source(peer: Object) -> bool:
        in_own = {"matchLabels": {"kubernetes.io/metadata.name": own}}
        return selects(peer.get("podSelector", {}), labels) and selects(
            peer.get("namespaceSelector", in_own), {"kubernetes.io/metadata.name": namespace or own}
        )

    return {
        port["port"]
        for rule in found["spec"]["ingress"]
        if not rule.get("from") or any(map(is_source, rule["from"]))
        for port in rule["ports"]
    }


def test_policy_isolates_only_members_and_admits_each_pod_to_the_ports_that_it_uses() -> None:
    found = policy()
    for kind, pod in pods().items():
        labels, arguments = pod["metadata"]["labels"], container_spec(pod)["args"]
        expected = {CLIENT, ADMIN} if f":{ADMIN}" in " ".join(arguments) else {CLIENT}
        if kind == "member":
            expected = {port["containerPort"] for port in container_spec(pod)["ports"]}

        assert expected == admitted_ports(found, labels), kind
        assert (kind == "member") == selects(found["spec"]["podSelector"], labels), kind
        assert {CLIENT} == admitted_ports(found, labels, "elsewhere"), kind
        assert {CLIENT} == admitted_ports(found, {**labels, names.CLUSTER: "other"}), kind
    assert ["Ingress"] == found["spec"]["policyTypes"]


@pytest.mark.tools
def test_operator_of_the_chart_is_admitted_only_from_its_namespace() -> None:
    [deployment] = of_kind(render(), "Deployment")
    pod = deployment["spec"]["template"]

    assert "POD_NAMESPACE" in {each["name"] for each in pod["spec"]["containers"][0]["env"]}
    assert {CLIENT, ADMIN} == admitted_ports(policy(), pod["metadata"]["labels"], "operators")
    assert {CLIENT} == admitted_ports(policy(), pod["metadata"]["labels"])
    assert {CLIENT} == admitted_ports(policy(), {}, "operators")


def test_operator_outside_kubernetes_does_not_lock_itself_out() -> None:
    assert {CLIENT, ADMIN} == admitted_ports(policy(""), {}, "elsewhere")


def test_peers_in_the_spec_reach_the_admin_port_but_not_the_peer_port() -> None:
    tools = [{"podSelector": {"matchLabels": {"app": "tools"}}}]

    assert {CLIENT, ADMIN} == admitted_ports(policy(), PROMETHEUS, "monitoring")
    assert {CLIENT, ADMIN} == admitted_ports(policy(extraPeers=tools), PROMETHEUS, "monitoring")
    assert {CLIENT, ADMIN} == admitted_ports(policy(extraPeers=tools), {"app": "tools"})
    assert {CLIENT} == admitted_ports(policy(monitoringPeers=[]), PROMETHEUS, "monitoring")


def converge(env: fake_cluster.ClusterEnvironment, **options: Any) -> None:
    env.objects[names.KIND, "orders"]["spec"]["networkPolicy"] = options
    installed = OperatorPolicy(namespace="operators")
    reconciler = ClusterReconciler(env, env, ("default", "orders"), policy=installed)
    asyncio.run(fake_cluster.converge(env, reconciler))


def test_policy_is_repaired_and_is_deleted_when_it_is_turned_off() -> None:
    env = fake_cluster.new_environment(replicas=1)
    converge(env)
    del env.objects[POLICY]["spec"]["ingress"][1]["from"]

    converge(env)
    assert {CLIENT} == admitted_ports(env.objects[POLICY], {})

    converge(env, enabled=False)
    assert POLICY not in env.objects


def test_unrelated_policy_is_not_deleted() -> None:
    env = fake_cluster.new_environment(replicas=1)
    env.put(
        {"kind": POLICY[0], "metadata": {"name": POLICY[1], "labels": {names.CLUSTER: "orders"}}}
    )

    converge(env, enabled=False)

    assert POLICY in env.objects


def test_rejected_policy_is_reported_and_does_not_stop_the_cluster() -> None:
    class Rejecting(fake_cluster.ClusterEnvironment):
        async def patch(self, manifest: Object, *, apply: bool, status: bool = False) -> Object:
            if manifest["kind"] == POLICY[0]:
                raise Refused("must specify a peer", code="422")
            return await super().patch(manifest, apply=apply, status=status)

    env = Rejecting()
    env.put(fake_cluster.resource(replicas=1))

    converge(env, extraPeers=[{}])

    assert ("False", "CreateRefused") == fake_cluster.conditions(env)["Ready"]
    assert "True" == fake_cluster.conditions(env)["Available"][0]
