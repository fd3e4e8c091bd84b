"""The parts of a FaunaCluster's spec that describe the members, their repair and their updates."""

from typing import Annotated, Any

import msgspec

from fauna_operator.model.api.common import (
    CronExpression,
    Duration,
    ObjectName,
    ObjectNameOrEmpty,
    Quantity,
    duration_min,
    duration_range,
    quantity_min,
)
from fauna_operator.model.api.markers import (
    OPTIONAL,
    UNIQUE,
    Length,
    OneOf,
    Pattern,
    Range,
    Rule,
    marked,
)

# `--member-image` overrides this. It is the only default that depends on the installation, and is
# therefore not part of the CRD.
DEFAULT_REPOSITORY = "faunadb"
DEFAULT_TAG = "latest"
DEFAULT_IMAGE = f"{DEFAULT_REPOSITORY}:{DEFAULT_TAG}"


class Image(msgspec.Struct, frozen=True, rename="camel"):
    """The container image of the members. `digest` takes precedence over `tag`."""

    repository: Annotated[
        str,
        Length(min=1, max=255),
        Rule(
            "self.matches('^([^/@ ]+/)*[^/@ :]+$')",
            "repository must not contain a tag or a digest; use image.tag or image.digest",
        ),
        OPTIONAL,
    ] = DEFAULT_REPOSITORY
    """The image name, without a tag. If omitted, the image that was installed with the operator is
    used (the Helm value `memberImage`)."""

    tag: Annotated[str, Pattern("^[A-Za-z0-9_][A-Za-z0-9._-]{0,127}$"), OPTIONAL] = DEFAULT_TAG
    """The image tag. If omitted, the members run the operator's version. After an upgrade of
    the operator, they keep their version until the next rolling update."""

    digest: Annotated[str, Pattern("^(sha256:[0-9a-f]{64})?$")] = ""
    """The image digest, as `sha256:<hex>`. It takes precedence over the tag."""

    pull_policy: Annotated[str, OneOf("Always", "IfNotPresent", "Never")] = "IfNotPresent"
    """The image pull policy."""

    pull_secrets: Annotated[tuple[ObjectName, ...], Length(max=8)] = ()
    """The names of image pull Secrets in the same namespace."""

    @property
    def reference(self) -> str:
        """Return the value for a container's `image` field."""
        suffix = f"@{self.digest}" if self.digest else f":{self.tag}"
        return self.repository + suffix


VolumeSize = Annotated[
    Quantity, quantity_min("128Mi", "a smaller volume has no room for the log and its reserves")
]


class AutoGrow(msgspec.Struct, frozen=True, rename="camel"):
    """The automatic expansion of volumes that are nearly full."""

    limit: Annotated[Quantity, OPTIONAL] = ""
    """The largest size to which a volume grows automatically, such as `100Gi`. If omitted, volumes
    do not grow automatically."""


@marked(
    Rule(
        "!has(self.autoGrow) || !has(self.autoGrow.limit) || !isQuantity(self.autoGrow.limit)"
        " || !isQuantity(self.size)"
        " || !quantity(self.autoGrow.limit).isLessThan(quantity(self.size))",
        "autoGrow.limit must not be less than size",
    )
)
class Storage(msgspec.Struct, frozen=True, rename="camel"):
    """The persistent volume of each member. Ephemeral storage is not supported."""

    size: VolumeSize
    """The size of each volume, such as `20Gi`, and at least `128Mi`. Increasing it expands existing
    volumes if their StorageClass allows expansion. Volumes never shrink, but lowering it corrects
    an expansion that has not finished."""

    storage_class_name: Annotated[ObjectName, Length(min=1)] | None = None
    """The StorageClass of the volumes. The operator replaces the members whose volume has another
    class, one at a time. If omitted, new volumes use the default StorageClass and existing volumes
    are kept."""

    volume_attributes_class_name: Annotated[ObjectName, Length(min=1)] | None = None
    """The VolumeAttributesClass of the volumes, which sets parameters such as their IOPS. A change
    modifies the existing volumes in place. If omitted, they keep their class. It requires
    Kubernetes 1.34 and a CSI driver that can modify volumes."""

    quarantine_period: Duration = "168h"
    """How long the PVC of a removed member is kept before the operator deletes it. A change affects
    only PVCs that are quarantined afterwards."""

    auto_grow: AutoGrow = AutoGrow()
    """Automatic expansion. When a volume is nearly full, the operator expands all volumes by half,
    up to `limit`. It does not change `size`. The StorageClass must allow expansion."""


@marked(
    Rule(
        "[self.requests, self.limits].all(each, each.all(name, isQuantity(string(each[name]))))",
        "resources must be quantities, such as 500m or 2Gi",
    ),
    Rule(
        "['cpu', 'memory'].all(name, !(name in self.requests && name in self.limits)"
        " || !isQuantity(string(self.requests[name])) || !isQuantity(string(self.limits[name]))"
        " || quantity(string(self.requests[name])).compareTo(quantity(string(self.limits[name])))"
        " <= 0)",
        "a request exceeds its limit; set both, because requests default to cpu 500m and memory "
        "1Gi, and limits default to memory 1Gi",
    ),
)
class Resources(msgspec.Struct, frozen=True, rename="camel"):
    """The resource requests and limits of a member's container."""

    requests: Annotated[dict[str, Annotated[str | int, Length(max=32)]], Length(max=8)] = (
        msgspec.field(default_factory=lambda: {"cpu": "500m", "memory": "1Gi"})
    )
    """The resource requests, by resource name."""

    limits: Annotated[dict[str, Annotated[str | int, Length(max=32)]], Length(max=8)] = (
        msgspec.field(default_factory=lambda: {"memory": "1Gi"})
    )
    """The resource limits, by resource name."""


class Scheduling(msgspec.Struct, frozen=True, rename="camel"):
    """The scheduling constraints of member pods."""

    node_anti_affinity: Annotated[str, OneOf("Required", "Preferred")] = "Required"
    """`Required` never places two members on one node. `Preferred` allows it when there are too few
    nodes. With `Required`, a replacement needs one more node, which a node autoscaler can add."""

    zone_spread: Annotated[str, OneOf("Required", "Preferred", "None")] = "Preferred"
    """Whether the voters must, should or need not be spread so that no zone holds a majority of
    them. If three zones exist but only a full one has room for a new voter, `Required` waits.
    `Preferred` uses that zone: within seconds for a repair, and otherwise after five minutes, in
    which a node autoscaler can add a node."""

    zone_key: Annotated[
        str,
        Length(min=1, max=317),
        Pattern("^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$"),
    ] = "topology.kubernetes.io/zone"
    """The node label that identifies a node's zone."""

    preferred_leader_zones: Annotated[
        tuple[Annotated[str, Length(min=1, max=63)], ...], Length(max=16), UNIQUE, OPTIONAL
    ] = ()
    """The zones in which the leader should run, such as those of your application. The operator
    transfers leadership to a healthy voter in one of them. A failover can still elect any voter.
    Changing the field restarts no member."""

    node_selector: dict[str, str] = {}
    """The labels that a node must have to run a member."""

    tolerations: Annotated[tuple[dict[str, Any], ...], Length(max=32)] = ()
    """The tolerations of the member pods."""

    priority_class_name: ObjectNameOrEmpty = ""
    """The PriorityClass of the members, the Jobs and the archiver."""


class InheritedMetadata(msgspec.Struct, frozen=True, omit_defaults=True):
    """Labels and annotations to add to the objects of a cluster."""

    labels: Annotated[dict[str, Annotated[str, Length(max=63)]], Length(max=32), OPTIONAL] = {}
    """The labels to add."""

    annotations: Annotated[
        dict[str, Annotated[str, Length(max=1024)]], Length(max=32), OPTIONAL
    ] = {}
    """The annotations to add."""


class TemplateMetadata(msgspec.Struct, frozen=True, omit_defaults=True):
    """Labels and annotations to add to a pod."""

    labels: Annotated[dict[str, str], OPTIONAL] = {}
    """The labels to add."""

    annotations: Annotated[dict[str, str], OPTIONAL] = {}
    """The annotations to add."""


class PodTemplate(msgspec.Struct, frozen=True, omit_defaults=True):
    """The additions and changes to one kind of pod.

    `render/customize.py` merges this partial pod into the pods that the operator renders.
    """

    metadata: TemplateMetadata | None = None
    """The metadata to add to the pods, and to their Job or Deployment. Keys that begin with
    `fauna.dev/` are reserved."""

    spec: Annotated[dict[str, Any], OPTIONAL] = {}
    """Any fields of a pod's spec (see `kubectl explain pod.spec`), such as `serviceAccountName`,
    `affinity`, `topologySpreadConstraints` and `volumes`. The entry of `containers` with the name
    `faunadb` changes the operator's container, for example its `env` and `resources`. Other entries
    add sidecars. Setting `securityContext`, even to `{}`, removes the default `runAsUser`,
    `runAsGroup` and `fsGroup`."""


class Console(msgspec.Struct, frozen=True):
    """The web console."""

    enabled: bool = True
    """Serve the console. It has only the privileges of the secret that its user enters."""


class Http2(msgspec.Struct, frozen=True):
    """The support of HTTP/2 for clients."""

    enabled: bool = True
    """Serve HTTP/2. The JavaScript driver on Node.js and the streams of the JVM driver need it."""


class LoadBalancing(msgspec.Struct, frozen=True):
    """The movement of clients to members with less load."""

    enabled: bool = True
    """Ask some clients of a Service to reconnect while the load is uneven, and ask cluster-aware
    clients to avoid a saturated leader."""


class BackgroundWork(msgspec.Struct, frozen=True):
    """The work that a leader does without a request."""

    paused: bool = False
    """Stop index builds and the removal of expired history in all databases. Set it only while
    background work makes leaders fail. Until it is unset, new indexes on large collections cannot
    be queried, and deleted data keeps its disk space."""


# The keys of `server.tuning`, and their options of `faunadb serve`.
TUNING_FLAGS = {
    "queryCacheEntries": "--query-cache-entries",
    "changeCacheKeys": "--change-cache-keys",
    "auditKiBPerMinute": "--audit-kib-per-minute",
    "wrongPasswordsMax": "--wrong-passwords-max",
}


class Server(msgspec.Struct, frozen=True, rename="camel"):
    """The settings of the `faunadb serve` process. None selects the server's own default."""

    log_level: Annotated[str, OneOf("info", "warning", "error")] = "info"
    """The least severe level of the events that members log."""

    log_format: Annotated[str, OneOf("text", "json")] = "text"
    """The format of the members' log."""

    query_timeout: Annotated[Duration, duration_range("1s", "10m")] | None = None
    """The longest time that a query may take, whatever timeout its client requests: `1s` to `10m`.
    If omitted, it is `10m`."""

    slow_query_threshold: Annotated[Duration, duration_range("0s", "10m")] | None = None
    """Members log each query that takes at least this long, such as `250ms`, without its values.
    `0s` turns the slow-query log off. If omitted, it is `1s`."""

    election_timeout: Annotated[Duration, duration_range("500ms", "10s")] | None = None
    """The shortest time without a message from the leader after which a member starts an election:
    `500ms` to `10s`. Members extend it when disks or the network are slow. A higher value tolerates
    longer pauses, and delays every failover by as much. If omitted, it is `500ms`."""

    idle_timeout: Annotated[Duration, duration_range("1s", "24h")] | None = None
    """The time after which an idle client connection is closed: `1s` to `24h`. If omitted, it is
    `75s`."""

    max_connection_age: Annotated[Duration, duration_range("1s", "24h")] | None = None
    """The time after which a client is asked to use a new connection, whatever the load: `1s` to
    `24h`. If omitted, there is no limit."""

    shutdown_delay: Annotated[Duration, duration_range("0s", "10m")] = "5s"
    """How long a terminating member keeps serving while it is removed from the Services and its
    clients reconnect: `0s` to `10m`. Increase it for a load balancer that is slow to remove
    endpoints. A restore or a quorum recovery stops the members within 3 s."""

    shutdown_timeout: Annotated[Duration, duration_range("0s", "10m")] = "15s"
    """How long requests in progress may take after the shutdown delay: `0s` to `10m`."""

    log_retention_size: Annotated[Quantity, quantity_min("0")] | None = None
    """The most log that a member keeps for lagging members and for the log archiver, such as `8Gi`.
    A member that is short of disk space keeps less. If omitted, it is an eighth of the volume, and
    at most `4Gi`."""

    cors_origins: Annotated[
        tuple[
            Annotated[
                str,
                Length(max=300),
                Pattern(r"^(\*|[a-z][a-z0-9+.-]*://([a-z0-9._-]+|\[[0-9a-f:]+\])(:[0-9]{1,5})?)$"),
            ],
            ...,
        ],
        Length(max=64),
        OPTIONAL,
    ] = ()
    """The origins of the web pages that may use the client API, such as `https://app.example`, or
    `*` for all. Only an origin that is listed by name may send requests with `credentials:
    "include"`. If omitted, requests from web pages are refused. Other clients are not affected."""

    jwks_allow: Annotated[
        tuple[
            Annotated[
                str,
                Length(max=253),
                Pattern(
                    "^(([a-z0-9]([-a-z0-9]*[a-z0-9])?[.])*[a-z]([-a-z0-9]*[a-z0-9])?|((25[0-5]"
                    "|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])[.]){3}(25[0-5]|2[0-4][0-9]|1[0-9][0-9]"
                    "|[1-9]?[0-9])(/([12]?[0-9]|3[0-2]))?|[0-9a-f]*:[0-9a-f:]+(/[0-9]{1,3})?)$"
                ),
            ],
            ...,
        ],
        Length(max=32),
        OPTIONAL,
    ] = ()
    """Host names and networks, such as `sso.auth.svc` or `10.1.0.0/16`, from which members may
    fetch the keys of access providers. Public addresses are always allowed. Every database's
    administrator can send requests to these hosts."""

    console: Console = Console()
    """The web console at `/console/` on the client port."""

    http2: Http2 = Http2()
    """HTTP/2 on the client port, in addition to HTTP/1.1."""

    load_balancing: LoadBalancing = LoadBalancing()
    """The movement of clients to new or idle members."""

    typechecked: bool = True
    """Whether queries and schema changes in the root database are type checked. A child database
    inherits the value unless it has its own."""

    background_work: BackgroundWork = BackgroundWork()
    """Index builds and the removal of expired history."""

    tuning: Annotated[
        dict[str, Annotated[int, Range(min=0, max=100_000_000)]],
        Length(max=16),
        Rule(
            f"self.all(key, key in {[*TUNING_FLAGS]})",
            f"the keys of tuning must be {' or '.join(TUNING_FLAGS)}",
        ),
        OPTIONAL,
    ] = {}
    """Unstable: any release may change or remove these keys. `queryCacheEntries` is the most
    compiled queries that each member caches. By default, only their memory is limited.
    `changeCacheKeys` is the number of recently written keys that each member caches for event feeds
    and streams. Its default is 100000, which takes about 12 MB. `auditKiBPerMinute` is the rate at
    which the audit budgets of each top-level database refill. Its default is 256, and 0 means no
    limit. `wrongPasswordsMax` is the number of wrong passwords after which a credential's password
    checks are refused. The credential regains one each minute. Its default is 20, and 0 means no
    limit."""


class ReplaceOnDrain(msgspec.Struct, frozen=True):
    """The replacement of members whose nodes are being drained."""

    enabled: bool = False
    """Replace a member whose node is cordoned or is being drained by an autoscaler, if the member
    has a local volume or is the only voter. The new member joins first. This requires
    `selfHealing.enabled`, a healthy cluster, and a free node or a node autoscaler. If false, the
    operator only reports the member."""


class SelfHealing(msgspec.Struct, frozen=True, rename="camel"):
    """The limits on the automatic replacement of lost members."""

    enabled: bool = True
    """Replace a member automatically when its volume is deleted, empty or corrupt, or its node no
    longer exists."""

    max_replacements_per_hour: Annotated[int, Range(min=0, max=10)] = 2
    """The maximum number of automatic replacements in one hour. The replacements for drains count
    only against further drains, so they never delay the replacement of a lost member."""

    unreachable_after: Annotated[Duration, duration_min("20s"), OPTIONAL] = ""
    """Also replace a member that the leader has been unable to reach for this long, such as `10m`,
    even though its volume may be intact. The minimum is `20s`. If omitted, unreachable members
    are not replaced."""

    replace_on_drain: ReplaceOnDrain = ReplaceOnDrain()
    """The replacement of members whose nodes are being drained."""


class UpdateStrategy(msgspec.Struct, frozen=True, rename="camel"):
    """The timing of rolling updates, and the order of the steps in a replacement."""

    member_ready_timeout: Duration = "15m"
    """How long an updated member may take to become Ready. After this time the rollout stops, and
    the member is rolled back to the last working pod template. The time that it spends catching up
    with the leader does not count."""

    min_ready_duration: Annotated[Duration, duration_range("0s", "1h")] = "15s"
    """How long an updated member must stay Ready before the next member is updated: `0s` to `1h`.
    """

    allow_remove_first: bool = False
    """If the new member in a replacement has had no node for 30 s, remove the old member first to
    free its node. The cluster then has one member less until the new one has joined. The only
    member of a cluster is never removed."""


class PodDisruptionBudget(msgspec.Struct, frozen=True):
    """The PodDisruptionBudget of the members."""

    enabled: bool = True
    """Create the PodDisruptionBudget. It blocks the drain of a one-member cluster's node. Set this
    to false to accept the downtime instead."""


class MaintenanceWindow(msgspec.Struct, frozen=True, rename="camel"):
    """The recurring period to which planned restarts are restricted."""

    schedule: Annotated[CronExpression, OPTIONAL] = ""
    """When the window opens: a cron expression with five fields (minute, hour, day of month, month
    and day of week), or a macro such as `@weekly`. If omitted, members are restarted at any time.
    """

    duration: Annotated[Duration, duration_min("1m")] = "4h"
    """How long the window stays open. The minimum is `1m`. An update that is not complete by then
    continues in the next window."""

    time_zone: Annotated[str, Length(min=1, max=64)] = "Etc/UTC"
    """The IANA time zone of the schedule, such as `Europe/Zurich`."""
