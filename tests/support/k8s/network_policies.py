"""The NetworkPolicies of the manual, and an evaluator that follows the Kubernetes API reference."""

import copy
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address, ip_network
from typing import Any

from support.manual import manifests

Object = dict[str, Any]

_PAGE = "docs/how-to/networking.md"
CLIENT_PEERS = manifests(_PAGE, "Restrict access to the members")[0]["spec"]
_EGRESS, APPLICATION_EGRESS, CHART_VALUES = manifests(
    _PAGE, "Run in a namespace that denies traffic by default"
)
DENY_ALL: Object = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "deny-all"},
    "spec": {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]},
}


def egress_recipe(store_ip: str, store_port: int) -> Object:
    """Return the manual's egress policy, with the address of a store in its last rule."""
    recipe: Object = copy.deepcopy(_EGRESS)
    rule = recipe["spec"]["egress"][-1]
    rule["to"][0]["ipBlock"]["cidr"] = f"{store_ip}/32"
    rule["ports"][0]["port"] = store_port
    return recipe


@dataclass(frozen=True)
class Endpoint:
    """A pod, or with an empty `namespace` a host outside Kubernetes."""

    namespace: str
    labels: Mapping[str, str] = field(default_factory=dict)
    ip: str = "10.0.0.1"


def is_allowed(policies: Iterable[Object], source: Endpoint, target: Endpoint, port: int) -> bool:
    """Return whether both ends of a TCP connection allow it."""
    policies = list(policies)
    may_send = _allows(policies, "Egress", source, target, port)
    return may_send and _allows(policies, "Ingress", target, source, port)


def _allows(policies: list[Object], kind: str, pod: Endpoint, other: Endpoint, port: int) -> bool:
    specs = [
        each["spec"]
        for each in policies
        if each["metadata"]["namespace"] == pod.namespace
        and kind in each["spec"]["policyTypes"]
        and _selects(each["spec"]["podSelector"], pod.labels)
    ]

    def matches(rule: Object) -> bool:
        peers = rule.get("from" if kind == "Ingress" else "to")
        has_peer = not peers or any(_is_peer(each, pod.namespace, other) for each in peers)
        has_port = not rule.get("ports") or {"port": port, "protocol": "TCP"} in rule["ports"]
        return has_peer and has_port

    return not specs or any(matches(rule) for spec in specs for rule in spec.get(kind.lower(), ()))


def _is_peer(peer: Object, own_namespace: str, other: Endpoint) -> bool:
    if "ipBlock" in peer:
        return ip_address(other.ip) in ip_network(peer["ipBlock"]["cidr"])
    label = "kubernetes.io/metadata.name"
    namespaces = peer.get("namespaceSelector", {"matchLabels": {label: own_namespace}})
    return (
        bool(other.namespace)
        and _selects(namespaces, {label: other.namespace})
        and _selects(peer.get("podSelector", {}), other.labels)
    )


def _selects(selector: Object, labels: Mapping[str, str]) -> bool:
    expressions = selector.get("matchExpressions", ())
    assert {each["operator"] for each in expressions} <= {"In", "Exists"}
    return selector.get("matchLabels", {}).items() <= labels.items() and all(
        each["key"] in labels and ("values" not in each or labels[each["key"]] in each["values"])
        for each in expressions
    )
