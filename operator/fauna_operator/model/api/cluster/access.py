"""The parts of a FaunaCluster's spec that control access: Services, the root secret and TLS."""

from typing import Annotated, Any

import msgspec

from fauna_operator.model.api.common import (
    Duration,
    ObjectName,
    ObjectNameOrEmpty,
    Time,
    duration_range,
)
from fauna_operator.model.api.markers import (
    OPTIONAL,
    Keywords,
    Length,
    OneOf,
    Pattern,
    Rule,
    marked,
)


@marked(
    Rule(
        "self.type == 'LoadBalancer' || !(has(self.loadBalancerClass)"
        " || has(self.loadBalancerSourceRanges))",
        "loadBalancerClass and loadBalancerSourceRanges require the type LoadBalancer",
    ),
    Rule(
        "self.type != 'ClusterIP' || !has(self.externalTrafficPolicy)",
        "externalTrafficPolicy requires the type NodePort or LoadBalancer",
    ),
)
class ServiceOptions(msgspec.Struct, frozen=True, rename="camel"):
    """The options of one Service."""

    type: Annotated[str, OneOf("ClusterIP", "NodePort", "LoadBalancer")] = "ClusterIP"
    """The type of the Service."""

    labels: Annotated[dict[str, str], OPTIONAL] = {}
    """Labels to add to the Service."""

    annotations: Annotated[dict[str, str], OPTIONAL] = {}
    """Annotations to add to the Service. Annotations that others add are kept."""

    ip_family_policy: Annotated[
        str, OneOf("SingleStack", "PreferDualStack", "RequireDualStack"), OPTIONAL
    ] = ""
    """Whether the Service has both an IPv4 and an IPv6 address."""

    external_traffic_policy: Annotated[str, OneOf("Cluster", "Local"), OPTIONAL] = ""
    """`Local` routes external traffic only to members on the node that received it."""

    load_balancer_class: Annotated[str, OPTIONAL] = ""
    """The load balancer implementation to use."""

    load_balancer_source_ranges: Annotated[tuple[str, ...], OPTIONAL] = ()
    """The CIDR ranges from which the load balancer accepts clients."""


class SecretKey(msgspec.Struct, frozen=True, rename="camel"):
    """A reference to a key in a Secret. An empty `name` selects the Secret the operator creates."""

    name: ObjectNameOrEmpty = ""
    """The name of an existing Secret. If empty, the operator generates the Secret
    `<cluster>-root`."""

    key: Annotated[str, Length(max=253), Pattern("^[-._a-zA-Z0-9]+$")] = "secret"
    """The key within the Secret."""


class Auth(msgspec.Struct, frozen=True, rename="camel"):
    """The root secret, which clients use before any other key exists."""

    root_secret: SecretKey = SecretKey()
    """The Secret that holds the root secret, which grants admin access to the database. It must
    have at least 16 characters. Changing the value, or this reference, rotates the root secret
    without restarting a member."""

    root_secret_overlap: Duration = "1h"  # noqa: S105 - a duration
    """How long a replaced root secret keeps working. Use `0s` if it has leaked. A shorter value
    also applies to an overlap in progress, but a longer one does not."""


_PEER = "A NetworkPolicyPeer, with `podSelector`, `namespaceSelector` or `ipBlock`."
Peers = Annotated[
    tuple[Annotated[dict[str, Any], Keywords(description=_PEER)], ...], Length(max=32), OPTIONAL
]


def _prometheus_peers() -> tuple[dict[str, Any], ...]:
    pods = {"key": "app.kubernetes.io/name", "operator": "In"}
    selector = {"matchExpressions": [{**pods, "values": ["prometheus", "prometheus-agent"]}]}
    return ({"namespaceSelector": {}, "podSelector": selector},)


class NetworkPolicy(msgspec.Struct, frozen=True, rename="camel"):
    """The NetworkPolicies for the members and for the log archiver."""

    enabled: bool = True
    """Create the NetworkPolicies. If false, the operator deletes them."""

    client_peers: Peers | None = None
    """The sources that may connect to the client port, in addition to the operator. If not set,
    every source may. An empty list admits only the operator."""

    monitoring_peers: Peers = msgspec.field(default_factory=_prometheus_peers)
    """The scrapers of `/metrics`, which is on the admin port and on the archiver's port. If not
    set, these are the pods in any namespace whose label `app.kubernetes.io/name` is `prometheus` or
    `prometheus-agent`. An empty list admits no scraper."""

    extra_peers: Peers = ()
    """Further sources that may connect to the admin port and to the archiver's port."""


class CaRotation(msgspec.Struct, frozen=True, rename="camel"):
    """The replacement of the cluster's CA."""

    publish_period: Annotated[Duration, duration_range("0s", "43800h")] = "2160h"
    """How long the new CA is published before members use it, in mode `SelfSigned`. Every client
    must restart or reload the CA in this period. The default is 90 days, and the maximum is five
    years."""

    requested_at: Annotated[Time, OPTIONAL] = ""
    """Set this to the current time (RFC 3339) to start a rotation. Any new value acts at once and
    schedules nothing. Removing the field neither cancels a rotation nor causes one."""

    immediate: bool = False
    """Skip `publishPeriod` in a requested rotation, as after a leak of the CA's key. Such a request
    also replaces a CA whose Secret is missing or damaged. Clients fail until they load the new CA.
    Automatic rotations ignore this field."""


@marked(
    Rule(
        "(has(self.mode) && self.mode == 'Secret') == has(self.secretName)",
        "tls.secretName must be set if and only if tls.mode is Secret",
    )
)
class Tls(msgspec.Struct, frozen=True, rename="camel"):
    """TLS for client connections. Connections between members always use mutual TLS."""

    mode: Annotated[str, OneOf("Disabled", "SelfSigned", "Secret")] = "SelfSigned"
    """`SelfSigned` serves HTTPS with a certificate from the cluster's own CA, which is published in
    the ConfigMap `<cluster>-ca`. `Secret` serves HTTPS with a certificate that you provide.
    `Disabled` serves plain HTTP, which exposes secrets to the network."""

    secret_name: Annotated[ObjectName, OPTIONAL] = ""
    """For mode `Secret`: the name of a Secret of type `kubernetes.io/tls`, such as one that
    cert-manager writes. The certificate must cover every Service and member name that clients
    connect to."""

    extra_dns_names: Annotated[
        tuple[
            Annotated[
                str,
                Length(max=253),
                Pattern(
                    "^([*][.])?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                ),
                Rule(
                    "!self.matches('^[0-9.]+$')",
                    "extraDNSNames must be DNS names, not IP addresses; use extraIPAddresses",
                ),
            ],
            ...,
        ],
        Length(max=32),
    ] = msgspec.field(name="extraDNSNames", default=())
    """Additional DNS names for the certificate in mode `SelfSigned`, such as the name of an
    external load balancer."""

    extra_ip_addresses: Annotated[
        tuple[
            Annotated[
                str,
                Length(max=39),
                Pattern(
                    "^((0|[1-9][0-9]*)([.](0|[1-9][0-9]*)){3}|[0-9a-fA-F]{0,4}"
                    "(:[0-9a-fA-F]{0,4})+)$"
                ),
                Keywords(anyOf=[{"format": "ipv4"}, {"format": "ipv6"}]),
            ],
            ...,
        ],
        Length(max=32),
    ] = msgspec.field(name="extraIPAddresses", default=())
    """IP addresses for the certificate in mode `SelfSigned`, for clients that connect to a load
    balancer or a node port by address."""

    ca_rotation: CaRotation = CaRotation()
    """The replacement of the cluster's own CA. The operator starts it 60 days plus `publishPeriod`
    before the CA expires, or when you request it."""
