"""Tests of the NetworkPolicies, by evaluating their rules for the pods that the product renders.

`tests/e2e/test_network_policies.py` has a network plugin enforce them.
"""

import asyncio
import itertools
import re
from pathlib import Path
from typing import Any

import pytest

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.errors import Refused
from fauna_operator.model import names
from fauna_operator.model.objects import container_spec
from fauna_operator.policy import OperatorPolicy
from fauna_operator.render import listing
from fauna_operator.render.images import check_pod
from fauna_operator.render.network_policy import network_policies
from support.chart import ROOT, of_kind, render
from support.k8s import fake_cluster, rendered_pods
from support.k8s.network_policies import (
    APPLICATION_EGRESS,
    CLIENT_PEERS,
    DENY_ALL,
    Endpoint,
    egress_recipe,
    is_allowed,
)
from support.k8s.rendered_pods import cluster, every_workload, pods
from support.k8s.stores import desired_of

Object = dict[str, Any]

CLIENT, ADMIN, PEER = names.CLIENT_PORT, names.ADMIN_PORT, names.PEER_PORT
ARCHIVE = names.ARCHIVE_PORT
POLICY = ("NetworkPolicy", "orders-members")
DESIRED = desired_of(cluster())
NAMESPACE = DESIRED.namespace
PODS = {
    "member": pods()["member"],
    **{kind: each["spec"]["template"] for kind, each in every_workload().items()},
    "image check": check_pod(DESIRED, "member", set()),
    "list": listing.listing_pod(DESIRED.spec, [], 1),
    "prune": listing.pruning_pod(DESIRED.spec, [], 1),
    "delete by plugin": listing.deletion_pod(DESIRED.spec, [], 1),
}
ENDPOINTS = {kind: Endpoint(NAMESPACE, pod["metadata"]["labels"]) for kind, pod in PODS.items()}
LISTENERS = [
    (kind, port["containerPort"])
    for kind, pod in PODS.items()
    for port in container_spec(pod).get("ports", ())
]
OPERATOR = Endpoint("operators", {"app.kubernetes.io/name": names.OPERATOR})
PROMETHEUS = Endpoint("monitoring", {"app.kubernetes.io/name": "prometheus"})
STORE = Endpoint("", ip="192.0.2.7")
DNS = Endpoint("kube-system")


def in_namespace(policy: Object, namespace: str) -> Object:
    return {**policy, "metadata": {"namespace": namespace}}


def policies(operator_namespace: str = "operators", **options: Any) -> list[Object]:
    desired = desired_of(cluster(networkPolicy=options))
    return [each for each in network_policies(desired, operator_namespace).values() if each]


def denying(**options: Any) -> list[Object]:
    """Return the policies of a namespace that denies all traffic and has the manual's recipe."""
    own = DENY_ALL, egress_recipe(STORE.ip, 443)
    return [*policies(**options), *(in_namespace(each, NAMESPACE) for each in own)]


def open_ports(found: list[Object], source: Endpoint) -> set[int]:
    return {port for kind, port in LISTENERS if is_allowed(found, source, ENDPOINTS[kind], port)}


def ports_used_by(kind: str) -> set[int]:
    """Return the ports of the members that a pod connects to, according to its arguments."""
    if kind == "member":
        return {PEER, ADMIN}
    members = [each for each in container_spec(PODS[kind])["args"] if each.startswith("--members=")]
    return {int(port) for port in re.findall(r":(\d+)", " ".join(members))}


def test_every_kind_of_pod_is_enumerated() -> None:
    modules = (ROOT / "operator/fauna_operator/render").glob("*.py")
    source = "".join(each.read_text() for each in modules)
    builders = set(re.findall(r"^def ([a-z]\w*_(?:job|deployment|pod))\(", source, re.MULTILINE))
    callers = Path(__file__).read_text() + Path(rendered_pods.__file__).read_text()

    # Neither of these two functions returns a pod that runs.
    assert {"command_pod", "sample_pod"} == {each for each in builders if f"{each}(" not in callers}


@pytest.mark.parametrize("kind", PODS)
def test_pod_reaches_exactly_what_it_uses_in_a_namespace_that_denies_by_default(kind: str) -> None:
    found, pod = denying(clientPeers=[]), ENDPOINTS[kind]

    assert ports_used_by(kind) == open_ports(found, pod)
    assert is_allowed(found, pod, STORE, 443)
    assert is_allowed(found, pod, DNS, 53)
    assert not is_allowed(found, pod, Endpoint("", ip="198.51.100.1"), 443)


@pytest.mark.parametrize("kind", PODS)
def test_pod_of_another_cluster_reaches_only_the_client_port(kind: str) -> None:
    labels = ENDPOINTS[kind].labels

    assert {CLIENT} == open_ports(policies(), Endpoint("elsewhere", labels))
    assert {CLIENT} == open_ports(policies(), Endpoint(NAMESPACE, {**labels, names.CLUSTER: "b"}))


def test_application_with_the_policy_of_the_manual_reaches_only_the_client_port() -> None:
    found = [in_namespace(each, "web") for each in (DENY_ALL, APPLICATION_EGRESS)]
    application = Endpoint("web", {"app": "web"})
    reached = {
        (kind, port)
        for kind, port in LISTENERS
        if is_allowed(found, application, Endpoint("shop", ENDPOINTS[kind].labels), port)
    }

    assert {("member", CLIENT)} == reached
    assert is_allowed(found, application, DNS, 53)
    assert not is_allowed(found, application, Endpoint("shop"), CLIENT)


def test_policies_restrict_no_outgoing_connection() -> None:
    assert all(is_allowed(policies(), pod, STORE, 9000) for pod in ENDPOINTS.values())


@pytest.mark.parametrize("options", [{}, {"clientPeers": []}, CLIENT_PEERS["networkPolicy"]])
def test_operator_reaches_every_port_except_the_peer_port(options: Object) -> None:
    found = denying(**options, monitoringPeers=[])

    assert {port for _, port in LISTENERS} - {PEER} == open_ports(found, OPERATOR)


def test_operator_is_admitted_only_from_its_namespace() -> None:
    assert {CLIENT} == open_ports(policies(), Endpoint(NAMESPACE, OPERATOR.labels))
    assert {CLIENT} == open_ports(policies(), Endpoint(OPERATOR.namespace))


@pytest.mark.tools
@pytest.mark.parametrize("scope", [f"watchNamespaces[0]={NAMESPACE}", "watchAllNamespaces=true"])
def test_chart_works_in_a_namespace_that_denies_by_default(scope: str) -> None:
    objects = render("networkPolicy.enabled=true", scope, namespace="operators")
    [deployment] = of_kind(objects, "Deployment")
    pod = deployment["spec"]["template"]
    [container] = pod["spec"]["containers"]
    operator = Endpoint("operators", pod["metadata"]["labels"])
    own = [in_namespace(DENY_ALL, "operators"), *of_kind(objects, "NetworkPolicy")]
    found = [*denying(clientPeers=[]), *own]

    assert "POD_NAMESPACE" in {each["name"] for each in container["env"]}
    assert {CLIENT, ADMIN, ARCHIVE} == open_ports(found, operator)
    assert is_allowed(found, operator, Endpoint(""), 6443)
    assert not is_allowed(found, operator, Endpoint("elsewhere"), CLIENT)
    for port in container["ports"]:
        assert is_allowed(found, PROMETHEUS, operator, port["containerPort"])
        assert not is_allowed(found, Endpoint("elsewhere"), operator, port["containerPort"])


@pytest.mark.tools
def test_chart_restricts_nothing_by_default() -> None:
    assert [] == of_kind(render(), "NetworkPolicy")


def test_operator_outside_kubernetes_does_not_lock_itself_out() -> None:
    assert {CLIENT, ADMIN, ARCHIVE} == open_ports(policies(""), Endpoint(""))


def test_client_peers_limit_only_the_client_port() -> None:
    found = policies(**CLIENT_PEERS["networkPolicy"])

    assert {CLIENT} == open_ports(found, Endpoint(NAMESPACE, {"app": "storefront"}))
    assert {CLIENT} == open_ports(found, Endpoint("reports"))
    assert set() == open_ports(found, Endpoint("elsewhere", {"app": "storefront"}))
    assert {ADMIN, ARCHIVE} == open_ports(found, PROMETHEUS)


def test_empty_lists_never_admit_every_client() -> None:
    for operator_namespace, source in itertools.product(("", "operators"), (STORE, PROMETHEUS)):
        assert CLIENT not in open_ports(policies(operator_namespace, clientPeers=[]), source)


def test_peers_in_the_spec_reach_the_metrics_but_not_the_peer_port() -> None:
    found = policies(extraPeers=[{"podSelector": {"matchLabels": {"app": "tools"}}}])

    assert {CLIENT, ADMIN, ARCHIVE} == open_ports(found, PROMETHEUS)
    assert {CLIENT, ADMIN, ARCHIVE} == open_ports(found, Endpoint(NAMESPACE, {"app": "tools"}))
    assert {CLIENT} == open_ports(policies(monitoringPeers=[]), PROMETHEUS)


def test_policy_of_the_archiver_exists_only_with_a_store() -> None:
    without_store = network_policies(desired_of(cluster(backup={})), "operators")

    assert without_store["orders-archive"] is None
    assert [] == policies(enabled=False)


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
    assert env.objects[POLICY]["spec"]["ingress"][1]["from"]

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
            if manifest["kind"] == POLICY[0] and POLICY in self.objects:
                raise Refused("must specify a peer", code="422")
            return await super().patch(manifest, apply=apply, status=status)

    env = Rejecting()
    env.put(fake_cluster.resource(replicas=1))
    converge(env)

    converge(env, extraPeers=[{}])

    assert ("False", "ChangeRefused") == fake_cluster.conditions(env)["Ready"]
    assert "True" == fake_cluster.conditions(env)["Available"][0]
