"""The desired state of a cluster: the FaunaCluster spec with all defaults applied.

The defaults are duplicated in `crds/faunaclusters.yaml`, and a test keeps the two in sync.

Note: add a field only together with the code that implements it.
"""

import re
from collections.abc import Mapping
from fractions import Fraction
from ipaddress import ip_address
from typing import Any

import msgspec

from fauna_operator.errors import Refused
from fauna_operator.model.identity import BootstrapSource
from fauna_operator.model.limits import SPEC_DEPTH_MAX, SPEC_VALUES_MAX, is_oversized
from fauna_operator.model.stores import Backups, BackupStore

# `--member-image` overrides this. It is the only default that depends on the installation, and is
# therefore not part of the CRD.
DEFAULT_REPOSITORY, DEFAULT_TAG = "faunadb", "latest"
DEFAULT_IMAGE = f"{DEFAULT_REPOSITORY}:{DEFAULT_TAG}"
# The digits are limited, because computing a value such as 1e999999999 would block the operator.
DECIMAL = r"(?:[0-9]{1,32}\.?[0-9]{0,32}|\.[0-9]{1,32})(?:[eE][0-9]{1,2})?"
QUANTITY = rf"({DECIMAL})([KkMGTPE]?)(i?)|([0-9]{{1,32}})m"


def seconds(text: str) -> float:
    """Convert a duration such as `1h30m` to seconds. An empty string yields 0.

    >>> seconds("1h30m"), seconds("15s")
    (5400.0, 15.0)
    """
    units = {"h": 3_600.0, "m": 60.0, "s": 1.0}
    return sum(int(n) * units[unit] for n, unit in re.findall(r"(\d+)([hms])", text))


def quantity(text: str) -> Fraction:
    """Return the exact value of a Kubernetes quantity such as `20Gi`, or 0 if it is malformed.

    Quantities must be compared by value, because the API server rewrites 1.07T as 1070G.

    >>> quantity("20Gi") == 20 * 2**30, quantity("1.07T") == quantity("1070G"), quantity("2e3")
    (True, True, Fraction(2000, 1))
    """
    match = re.fullmatch(QUANTITY, text)
    if match is None:
        return Fraction(0)
    number, unit, binary, thousandths = match.groups()
    if thousandths:
        return Fraction(int(thousandths), 1000)
    power = " KMGTPE".index(unit.upper() or " ")
    return Fraction(number) * int((1024 if binary else 1000) ** power)


class Image(msgspec.Struct, frozen=True, rename="camel"):
    """The container image of the members. `digest` takes precedence over `tag`."""

    repository: str = DEFAULT_REPOSITORY
    tag: str = DEFAULT_TAG
    digest: str = ""
    pull_policy: str = "IfNotPresent"
    pull_secrets: tuple[str, ...] = ()

    @property
    def reference(self) -> str:
        """Return the value for a container's `image` field."""
        suffix = f"@{self.digest}" if self.digest else f":{self.tag}"
        return self.repository + suffix


class VolumePolicy(msgspec.Struct, frozen=True, rename="camel"):
    """The retention policy for the volumes of removed members."""

    quarantine_for: str = "168h"  # how long such a volume is kept before it is deleted


class AutoGrow(msgspec.Struct, frozen=True, rename="camel"):
    """The automatic expansion of volumes that are nearly full."""

    limit: str = ""  # the largest size to grow to; "" disables automatic growth


class Storage(msgspec.Struct, frozen=True, rename="camel"):
    """The persistent volume of each member. Ephemeral storage is not supported."""

    size: str
    storage_class_name: str | None = None  # None selects the default StorageClass
    volume_policy: VolumePolicy = VolumePolicy()
    auto_grow: AutoGrow = AutoGrow()


class Resources(msgspec.Struct, frozen=True, rename="camel"):
    """The resource requests and limits of a member's container."""

    requests: dict[str, str | int] = msgspec.field(
        default_factory=lambda: {"cpu": "500m", "memory": "1Gi"}
    )
    limits: dict[str, str | int] = msgspec.field(default_factory=lambda: {"memory": "1Gi"})


class Scheduling(msgspec.Struct, frozen=True, rename="camel"):
    """The scheduling constraints of member pods."""

    node_anti_affinity: str = "Required"  # or "Preferred", which lets members share a node
    zone_spread: str = "Preferred"  # or "Required" or "None"
    zone_key: str = "topology.kubernetes.io/zone"
    node_selector: dict[str, str] = {}
    tolerations: tuple[dict[str, Any], ...] = ()
    priority_class_name: str = ""


class TemplateMetadata(msgspec.Struct, frozen=True, omit_defaults=True):
    """Labels and annotations to add to an object."""

    labels: dict[str, str] = {}
    annotations: dict[str, str] = {}


class PodTemplate(msgspec.Struct, frozen=True, omit_defaults=True):
    """A partial pod that `render/customize.py` merges into the pods that the operator renders."""

    metadata: TemplateMetadata | None = None
    spec: dict[str, Any] = {}


class Server(msgspec.Struct, frozen=True, rename="camel"):
    """The settings of the `faunadb serve` process. None selects the server's own default."""

    log_level: str = "info"
    log_format: str = "text"
    query_timeout: str | None = None
    slow_query_milliseconds: int | None = None
    election_timeout_milliseconds: int | None = None
    idle_timeout: str | None = None
    max_connection_age: str | None = None
    shutdown_delay: str = "5s"
    shutdown_timeout: str = "15s"
    query_cache_entries: int | None = None
    change_cache_keys: int | None = None
    log_retention_size: str | None = None
    cors_origins: tuple[str, ...] = ()
    jwks_allow: tuple[str, ...] = ()
    console: bool = True
    http2: bool = True
    typechecked: bool = True
    pause_background_work: bool = False


class ServiceOptions(msgspec.Struct, frozen=True, rename="camel"):
    """How one of the Services for clients is exposed."""

    type: str = "ClusterIP"
    labels: dict[str, str] = {}
    annotations: dict[str, str] = {}
    ip_family_policy: str = ""
    external_traffic_policy: str = ""
    load_balancer_class: str = ""
    load_balancer_source_ranges: tuple[str, ...] = ()


class SecretKey(msgspec.Struct, frozen=True, rename="camel"):
    """A reference to a key in a Secret. An empty `name` selects the Secret the operator creates."""

    name: str = ""
    key: str = "secret"


class Auth(msgspec.Struct, frozen=True, rename="camel"):
    """The root secret, which clients use before any other key exists."""

    root_secret: SecretKey = SecretKey()
    root_secret_overlap: str = "1h"  # noqa: S105 - how long a replaced root secret keeps working


def _prometheus_peers() -> tuple[dict[str, Any], ...]:
    pods = {"key": "app.kubernetes.io/name", "operator": "In"}
    selector = {"matchExpressions": [{**pods, "values": ["prometheus", "prometheus-agent"]}]}
    return ({"namespaceSelector": {}, "podSelector": selector},)


class NetworkPolicy(msgspec.Struct, frozen=True, rename="camel"):
    """The NetworkPolicy for the members. Both lists of peers are admitted to the admin port."""

    enabled: bool = True
    monitoring_peers: tuple[dict[str, Any], ...] = msgspec.field(default_factory=_prometheus_peers)
    extra_peers: tuple[dict[str, Any], ...] = ()


class ServerSecret(msgspec.Struct, frozen=True, rename="camel"):
    """A reference to a Secret of type kubernetes.io/tls, such as one from cert-manager."""

    server_secret_name: str = ""


class CaRotation(msgspec.Struct, frozen=True, rename="camel"):
    """The replacement of the cluster's CA."""

    publish_period: str = "2160h"  # how long clients have to load the new CA before it is used
    requested_at: str = ""  # any change to a non-empty value starts a rotation
    immediate: bool = False  # a requested rotation skips the publish period


class Tls(msgspec.Struct, frozen=True, rename="camel"):
    """TLS for client connections. Connections between members always use mutual TLS."""

    mode: str = "SelfSigned"  # or "Secret", or "Disabled" for plain HTTP
    secret: ServerSecret = ServerSecret()  # used in mode "Secret"
    extra_dns_names: tuple[str, ...] = msgspec.field(name="extraDNSNames", default=())
    extra_ip_addresses: tuple[str, ...] = msgspec.field(name="extraIPAddresses", default=())
    ca_rotation: CaRotation = CaRotation()


class SelfHealing(msgspec.Struct, frozen=True, rename="camel"):
    """The limits on the automatic replacement of lost members."""

    enabled: bool = True
    max_replacements_per_hour: int = 2
    unreachable_after: str = ""  # replace a member that is unreachable this long; "" means never


class UpdateStrategy(msgspec.Struct, frozen=True, rename="camel"):
    """The timing of rolling updates, and the order of the steps in a replacement."""

    member_ready_timeout: str = "15m"  # the rollout fails if a member takes longer
    min_ready_seconds: int = 15  # how long a member must be Ready before the next restarts
    allow_remove_first: bool = False  # remove a member first if its successor has no node


class MaintenanceWindow(msgspec.Struct, frozen=True, rename="camel"):
    """The recurring period to which planned restarts are restricted."""

    schedule: str = ""  # a cron expression for its start; "" allows restarts at any time
    duration: str = "4h"
    time_zone: str = "Etc/UTC"


class BootstrapRestore(msgspec.Struct, frozen=True, rename="camel"):
    """The backup from which to create the cluster. See `ExternalBackup` for the defaults."""

    storage: BackupStore = BackupStore()
    # ID of the cluster that was backed up.
    cluster_id: str = msgspec.field(name="clusterID", default="")
    backup_id: str = msgspec.field(name="backupID", default="")
    cluster_name: str = ""
    incarnation: int = 0
    manifest_sha256: str = msgspec.field(name="manifestSHA256", default="")
    target_time: str = ""
    target_index: int | None = None
    accept_data_loss: bool = False
    timeout: str = "12h"

    @property
    def requested(self) -> bool:
        """Return whether the spec asks for a restore."""
        return self.storage != BackupStore()


class Bootstrap(msgspec.Struct, frozen=True, rename="camel"):
    """The initial data of a cluster. It has no effect once the cluster is bootstrapped."""

    restore: BootstrapRestore = BootstrapRestore()
    # Cluster IDs and PVC UIDs of existing volumes to quarantine instead of adopting them.
    discard_volumes: tuple[str, ...] = ()
    # What to do if the store has an earlier cluster of this name: "Stop", "Restore" or "Ignore".
    existing_backups: str = "Stop"


class StandbySource(msgspec.Struct, frozen=True, rename="camel"):
    """The cluster that a standby follows, and the store with its backups and its log archive."""

    storage: BackupStore
    cluster_name: str = ""  # "namespace/name"
    cluster_id: str = msgspec.field(name="clusterID", default="")


class Promote(msgspec.Struct, frozen=True, rename="camel"):
    """A request to make a standby writable."""

    confirm: str
    token: str = ""
    accept_data_loss: bool = False
    target_time: str = ""
    force: bool = False


class Demote(msgspec.Struct, frozen=True):
    """A request to make a cluster that was promoted a standby again."""

    confirm: str


class Reseed(msgspec.Struct, frozen=True, rename="camel"):
    """When to replace a standby's data with a new copy from its source."""

    after_gap: bool = False
    confirm: str = ""
    discard_writes: bool = False


class Standby(msgspec.Struct, frozen=True, rename="camel"):
    """The settings of a standby. See `controllers/cluster/role.py` for the `confirm` fields."""

    source: StandbySource | None = None
    delay: str = ""
    promote: Promote | None = None
    demote: Demote | None = None
    reseed: Reseed = Reseed()


class Spec(msgspec.Struct, frozen=True, rename="camel"):
    """The spec of a FaunaCluster. Unknown fields are ignored, since the API server prunes them."""

    storage: Storage
    replicas: int = 3
    max_voters: int = 5
    image: Image = Image()
    resources: Resources = Resources()
    scheduling: Scheduling = Scheduling()
    pod_templates: dict[str, PodTemplate] = {}  # by kind of pod, or "all"
    inherited_metadata: TemplateMetadata = TemplateMetadata()
    server: Server = Server()
    services: dict[str, ServiceOptions] = {}  # by "client", "read" or "leader"
    cluster_domain: str = "cluster.local"
    network_policy: NetworkPolicy = NetworkPolicy()
    auth: Auth = Auth()
    tls: Tls = Tls()
    self_healing: SelfHealing = SelfHealing()
    update_strategy: UpdateStrategy = UpdateStrategy()
    maintenance_window: MaintenanceWindow = MaintenanceWindow()
    bootstrap: Bootstrap = Bootstrap()
    backup: Backups = Backups()
    standby: Standby | None = None
    paused: bool = False
    hibernated: bool = False
    restarted_at: str = ""  # part of the pod template, so any change restarts the members
    replace_members: tuple[int, ...] = ()  # member IDs
    enable_pdb: bool = msgspec.field(name="enablePDB", default=True)
    # Enforced by the chart's admission policy, not by the operator.
    deletion_protection: bool = False

    @property
    def voters(self) -> int:
        """Return the number of voters. It is odd, because an even count adds no fault tolerance."""
        limit = min(self.replicas, self.max_voters)
        return limit if limit % 2 else limit - 1

    @property
    def read_replicas(self) -> int:
        """Return the number of members that replicate the log but do not vote."""
        return self.replicas - self.voters

    @property
    def standby_source(self) -> StandbySource | None:
        """Return the cluster to follow while this one is a standby, or None."""
        return self.standby.source if self.standby is not None else None

    @property
    def standby_delay_s(self) -> int:
        """Return how old a transaction must be before a standby applies it."""
        return int(seconds(self.standby.delay)) if self.standby is not None else 0


def parse_spec(fields: Mapping[str, Any], default_image: str) -> Spec:
    """Parse a spec, taking the parts that `image` omits from `default_image` ("repository:tag").

    Raises `msgspec.ValidationError` if it violates the CRD schema, or `Refused` for its size.
    """
    if is_oversized(fields):
        raise Refused(
            f"the spec of the FaunaCluster has more than {SPEC_VALUES_MAX:,} values or "
            f"{SPEC_DEPTH_MAX} levels of nesting; make it smaller"
        )
    return _with_image(msgspec.convert(fields, Spec), fields.get("image", {}), default_image)


def _with_image(spec: Spec, given: Mapping[str, Any], default_image: str) -> Spec:
    repository, _, tag = default_image.rpartition(":")
    image = msgspec.structs.replace(
        spec.image, repository=given.get("repository", repository), tag=given.get("tag", tag)
    )
    return msgspec.structs.replace(spec, image=image)


def _with_bootstrap_source(spec: Spec, fields: Mapping[str, Any] | None) -> Spec:
    """Return `spec` with `status.bootstrapSource`, if there is one, as its `bootstrap.restore`."""
    if not fields or spec.backup.storage is None:
        return spec
    source = msgspec.convert(fields, BootstrapSource)
    storage = spec.backup.storage.below(source.subfolder)
    restore = BootstrapRestore(
        storage, source.cluster_id, source.backup_id, target_index=source.index
    )
    bootstrap = msgspec.structs.replace(spec.bootstrap, restore=restore)
    return msgspec.structs.replace(spec, bootstrap=bootstrap)


class Desired(msgspec.Struct, frozen=True):
    """The metadata and spec of one FaunaCluster, and the object names derived from them."""

    name: str
    namespace: str
    uid: str
    generation: int
    spec: Spec
    deleting: bool = False
    annotations: Mapping[str, str] = {}
    given_image: Mapping[str, Any] = {}  # `spec.image` without the operator's default

    @classmethod
    def from_resource(
        cls, resource: Mapping[str, Any], default_image: str = DEFAULT_IMAGE
    ) -> "Desired":
        """Parse a FaunaCluster. Raises `msgspec.ValidationError` if it violates the CRD schema.

        A caller that uses `spec.image` must pass `OperatorPolicy.member_image` as `default_image`.

        `spec.backup.storage` of the result includes `status.backupSubpath`, so that nothing that a
        copy of a cluster does can reach the original's backups and archive. `spec.restarted_at`
        defaults to `status.restartedAt`, so that removing the field causes no further restart.
        `spec.bootstrap.restore` describes `status.bootstrapSource`, if that is set.
        """
        metadata = resource["metadata"]
        spec = parse_spec(resource.get("spec", {}), default_image)
        status = resource.get("status") or {}
        if not spec.restarted_at:
            spec = msgspec.structs.replace(spec, restarted_at=status.get("restartedAt", ""))
        spec = _with_bootstrap_source(spec, status.get("bootstrapSource"))
        subpath = status.get("backupSubpath", "")
        if subpath and spec.backup.storage is not None:
            backup = msgspec.structs.replace(
                spec.backup, storage=spec.backup.storage.below(subpath)
            )
            spec = msgspec.structs.replace(spec, backup=backup)
        return cls(
            name=metadata["name"],
            namespace=metadata["namespace"],
            uid=metadata["uid"],
            generation=int(metadata.get("generation", 1)),
            spec=spec,
            deleting="deletionTimestamp" in metadata,
            annotations=metadata.get("annotations") or {},
            given_image=resource.get("spec", {}).get("image", {}),
        )

    def with_default_image(self, default_image: str) -> "Desired":
        """Return the state that an operator with another default image would desire."""
        spec = _with_image(self.spec, self.given_image, default_image)
        return msgspec.structs.replace(self, spec=spec)

    def member(self, member_id: int) -> str:
        """Return the name of a member and of its pod."""
        return f"{self.name}-{member_id}"

    def pvc_name(self, member_id: int) -> str:
        """Return the name of a member's PVC."""
        return f"data-{self.name}-{member_id}"

    def host(self, member_id: int) -> str:
        """Return a member's DNS name, which is its address in the Raft configuration."""
        return f"{self.member(member_id)}.{self.name}-members.{self.namespace}.svc"

    def certificate_hosts(self, member_id: int) -> tuple[str, ...]:
        """Return the DNS names, and then the IP addresses, for a member's certificate.

        In TLS mode SelfSigned, these include the Service names that clients connect to.
        """
        host, domain = self.host(member_id), self.spec.cluster_domain
        own = (host, f"{host}.{domain}", self.member(member_id))
        if self.spec.tls.mode != "SelfSigned":
            return own
        scopes = ("", f".{self.namespace}", f".{self.namespace}.svc")
        services = (self.name, f"{self.name}-read", f"{self.name}-leader")
        service_names = tuple(
            service + scope for service in services for scope in (*scopes, f"{scopes[-1]}.{domain}")
        )
        addresses = (str(ip_address(text)) for text in self.spec.tls.extra_ip_addresses)
        return (*own, *service_names, "localhost", *self.spec.tls.extra_dns_names, *addresses)

    @property
    def root_secret(self) -> str:
        """Return the name of the Secret that holds the root secret."""
        return self.spec.auth.root_secret.name or f"{self.name}-root"

    @property
    def member_auth_secret(self) -> str:
        """Return the name of the operator's copy of the root secrets, which the members mount."""
        return f"{self.name}-member-auth"


def quorum(voters: int) -> int:
    """Return the size of a majority of `voters`."""
    return voters // 2 + 1
