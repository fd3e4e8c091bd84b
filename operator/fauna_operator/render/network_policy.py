"""The NetworkPolicy of a cluster, which limits the sources that can reach the members' ports.

    client port   any source
    peer port     the cluster's members
    admin port    the cluster's members, backup Jobs, log archiver and replayer, the operator, and
                  the peers in `spec.networkPolicy`

Note: the kubelet's probes and `kubectl port-forward` need no rule. Kubernetes always allows traffic
from a pod's own node.
"""

from typing import Any

from fauna_operator.model import Desired, names
from fauna_operator.model.objects import Manifest

ADMIN_COMPONENTS = ("archive", "backup", "member", "replay")
OPERATOR_NAMESPACE = f"{names.GROUP}/operator-namespace"  # an annotation of the policy


def network_policy(desired: Desired, operator_namespace: str) -> Manifest:
    """Return the NetworkPolicy `{cluster}-members`.

    `operator_namespace` is "" for an operator outside Kubernetes. No selector can describe such an
    operator, so the admin port then stays open.
    """
    members = {"matchLabels": {names.CLUSTER: desired.name, names.COMPONENT: "member"}}
    admin: Manifest = {"ports": _ports(names.ADMIN_PORT)}
    if operator_namespace:
        admin["from"] = _admin_peers(desired, operator_namespace)
    spec = {
        "podSelector": members,
        "policyTypes": ["Ingress"],
        "ingress": [
            {"ports": _ports(names.CLIENT_PORT)},
            {"ports": _ports(names.PEER_PORT), "from": [{"podSelector": members}]},
            admin,
        ],
    }
    metadata = {
        "name": network_policy_name(desired),
        "namespace": desired.namespace,
        "labels": names.labels(desired),
        "annotations": {
            names.TEMPLATE_HASH: names.digest(spec),
            OPERATOR_NAMESPACE: operator_namespace,
        },
        "ownerReferences": [names.owner(desired)],
    }
    kind = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"}
    return {**kind, "metadata": metadata, "spec": spec}


def network_policy_name(desired: Desired) -> str:
    """Return the name of the cluster's NetworkPolicy."""
    return f"{desired.name}-members"


def _admin_peers(desired: Desired, operator_namespace: str) -> list[Manifest]:
    own = {
        "matchLabels": {names.CLUSTER: desired.name},
        "matchExpressions": [
            {"key": names.COMPONENT, "operator": "In", "values": list(ADMIN_COMPONENTS)}
        ],
    }
    operator = {
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": operator_namespace}},
        "podSelector": {"matchLabels": {"app.kubernetes.io/name": names.OPERATOR}},
    }
    options = desired.spec.network_policy
    given = (*options.monitoring_peers, *options.extra_peers)
    return [{"podSelector": own}, operator, *map(_normalized, given)]


def _ports(port: int) -> list[Manifest]:
    return [{"port": port, "protocol": "TCP"}]


def _normalized(value: Any) -> Any:
    """Drop the empty fields that the API server drops, so that the stored policy compares equal.

    >>> _normalized({"podSelector": {"matchLabels": {}, "matchExpressions": []}})
    {'podSelector': {}}
    """
    if isinstance(value, list):
        return [_normalized(each) for each in value]
    if not isinstance(value, dict):
        return value
    return {
        key: _normalized(each)
        for key, each in value.items()
        if each not in (None, []) and (key, each) != ("matchLabels", {})
    }
