"""The NetworkPolicies of a cluster, which limit the sources that can reach its pods.

    members, client port   any source, or the operator and `clientPeers`
    members, peer port     the cluster's members
    members, admin port    the cluster's members, backup and load Jobs, log archiver and replayer,
                           the operator, `monitoringPeers` and `extraPeers`
    archiver               the operator, `monitoringPeers` and `extraPeers`

No other pod of a cluster listens on a port. The policies say nothing about egress, because a rule
for it would block every destination that the operator cannot know, such as that of a store.

Note: the kubelet's probes and `kubectl port-forward` need no rule. Kubernetes always allows traffic
from a pod's own node.
"""

from typing import Any

from fauna_operator.model import Desired, names
from fauna_operator.model.objects import Manifest

ADMIN_COMPONENTS = ("archive", "backup", "load", "member", "replay")
OPERATOR_NAMESPACE = f"{names.GROUP}/operator-namespace"  # an annotation of each policy

# The NetworkPolicyPeers that may connect to a port. None admits every source.
Sources = list[Manifest] | None


def network_policies(desired: Desired, operator_namespace: str) -> dict[str, Manifest | None]:
    """Return the cluster's NetworkPolicies by name, with None for one that must not exist.

    `operator_namespace` is "" for an operator outside Kubernetes. No selector can describe such an
    operator, so the admin port and the archiver's port then stay open.
    """
    options = desired.spec.network_policy
    operator = _operator_peers(operator_namespace)
    observers = [*operator, *options.monitoring_peers, *options.extra_peers]
    member_ports = {
        names.CLIENT_PORT: (
            None if options.client_peers is None else [*operator, *options.client_peers]
        ),
        names.PEER_PORT: [{"podSelector": _selector(desired, "member")}],
        names.ADMIN_PORT: [_admin_clients(desired), *observers] if operator else None,
    }
    archiver_ports = {names.ARCHIVE_PORT: observers if operator else None}
    has_store = desired.spec.backup.storage is not None

    def policy(name: str, component: str, ports: dict[int, Sources]) -> Manifest:
        spec = {
            "podSelector": _selector(desired, component),
            "policyTypes": ["Ingress"],
            # A rule with an empty list of sources would admit every source.
            "ingress": [_rule(port, sources) for port, sources in ports.items() if sources != []],
        }
        return _manifest(desired, name, spec, operator_namespace)

    members = members_policy_name(desired)
    archiver = f"{desired.name}-archive"
    if not options.enabled:
        return {members: None, archiver: None}
    return {
        members: policy(members, "member", member_ports),
        archiver: policy(archiver, "archive", archiver_ports) if has_store else None,
    }


def members_policy_name(desired: Desired) -> str:
    """Return the name of the NetworkPolicy that selects the cluster's members."""
    return f"{desired.name}-members"


def _manifest(desired: Desired, name: str, spec: Manifest, operator_namespace: str) -> Manifest:
    metadata = {
        "name": name,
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


def _selector(desired: Desired, component: str) -> Manifest:
    return {"matchLabels": {names.CLUSTER: desired.name, names.COMPONENT: component}}


def _admin_clients(desired: Desired) -> Manifest:
    selector = {
        "matchLabels": {names.CLUSTER: desired.name},
        "matchExpressions": [
            {"key": names.COMPONENT, "operator": "In", "values": list(ADMIN_COMPONENTS)}
        ],
    }
    return {"podSelector": selector}


def _operator_peers(namespace: str) -> list[Manifest]:
    operator = {
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
        "podSelector": {"matchLabels": {"app.kubernetes.io/name": names.OPERATOR}},
    }
    return [operator] if namespace else []


def _rule(port: int, sources: Sources) -> Manifest:
    rule = {"ports": [{"port": port, "protocol": "TCP"}]}
    return rule if sources is None else {**rule, "from": _normalized(sources)}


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
