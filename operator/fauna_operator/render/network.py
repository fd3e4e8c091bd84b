"""The Services, the CA ConfigMap and the PodDisruptionBudget of a cluster."""

from fauna_operator.model import Desired, names
from fauna_operator.model.api.cluster.access import ServiceOptions
from fauna_operator.model.desired import quorum
from fauna_operator.model.objects import Manifest


def services(desired: Desired, *, read_replicas_only: bool = False) -> tuple[Manifest, ...]:
    """Return the client, read, leader and headless Services.

    The read Service selects the read replicas if `read_replicas_only`, and otherwise all members.
    The client and read Services leave out a member that is cut off from the leader.
    """
    members = {names.CLUSTER: desired.name, names.COMPONENT: "member"}
    serving = {**members, names.SERVING: "true"}
    readers = {**serving, names.ROLE: "learner"} if read_replicas_only else serving
    client = [_port("client", names.CLIENT_PORT)]
    headless = {
        "selector": members,
        "ports": [*client, _port("admin", names.ADMIN_PORT), _port("peer", names.PEER_PORT)],
        "clusterIP": "None",
        # A member must be resolvable before it is Ready, because it needs its peers to become
        # Ready.
        "publishNotReadyAddresses": True,
    }
    return (
        _service(desired, "client", {"selector": serving, "ports": client}),
        _service(desired, "read", {"selector": readers, "ports": client}),
        _service(
            desired, "leader", {"selector": members | {names.ROLE: "leader"}, "ports": client}
        ),
        _service(desired, "members", headless),
    )


def ca_config_map(desired: Desired, certificate: str) -> Manifest:
    """Return the ConfigMap `{cluster}-ca`, which publishes the PEM CA certificate for clients."""
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": _metadata(desired, names.ca(desired.name)),
        "data": {"ca.crt": certificate},
    }


def disruption_budget(desired: Desired, voters: int) -> Manifest:
    """Return the PodDisruptionBudget, which keeps a majority of `voters` running during drains.

    It uses `minAvailable` because `maxUnavailable` is relative to the number of existing pods,
    which shrinks when pods are lost. A voter that is cut off from the leader is Ready, but does not
    count.
    """
    return {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": _metadata(desired, desired.name),
        "spec": {
            "minAvailable": quorum(voters),
            "selector": {
                "matchLabels": {names.CLUSTER: desired.name, names.SERVING: "true"},
                "matchExpressions": [
                    {"key": names.ROLE, "operator": "In", "values": ["leader", "voter"]}
                ],
            },
        },
    }


def is_up_to_date(live: object, manifest: object) -> bool:
    """Return whether `live` contains everything in `manifest`. Extra keys in `live` are ignored.

    >>> is_up_to_date({"a": 1, "b": [{"c": 2, "d": 3}]}, {"b": [{"c": 2}]})
    True
    >>> is_up_to_date({"b": [1, 2]}, {"b": [1]})
    False
    """
    if isinstance(manifest, dict):
        return isinstance(live, dict) and all(
            key in live and is_up_to_date(live[key], value) for key, value in manifest.items()
        )
    if isinstance(manifest, list):
        return (
            isinstance(live, list)
            and len(live) == len(manifest)
            and all(
                is_up_to_date(live_item, manifest_item)
                for live_item, manifest_item in zip(live, manifest, strict=True)
            )
        )
    return live == manifest


def _service(desired: Desired, key: str, spec: Manifest) -> Manifest:
    """Return a Service with the options in `spec.services[key]`.

    Server-side apply leaves the fields of others alone, such as node ports and the annotations of a
    cloud controller. The hash makes `is_up_to_date` notice a field that is no longer wanted.
    """
    options = desired.spec.services.get(key, ServiceOptions())
    optional = {
        "ipFamilyPolicy": options.ip_family_policy,
        "externalTrafficPolicy": options.external_traffic_policy,
        "loadBalancerClass": options.load_balancer_class,
        "loadBalancerSourceRanges": list(options.load_balancer_source_ranges),
    }
    spec = {**spec, "type": options.type, **{k: value for k, value in optional.items() if value}}
    metadata = _metadata(desired, desired.name if key == "client" else f"{desired.name}-{key}")
    metadata["labels"] = options.labels | metadata["labels"]
    digest = names.digest([metadata["name"], options, spec])
    metadata["annotations"] = {**options.annotations, names.TEMPLATE_HASH: digest}
    return {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}


def _metadata(desired: Desired, name: str) -> Manifest:
    return {
        "name": name,
        "namespace": desired.namespace,
        "labels": names.labels(desired),
        "ownerReferences": [names.owner(desired)],
    }


def _port(name: str, port: int) -> Manifest:
    return {"name": name, "port": port, "targetPort": port, "protocol": "TCP"}
