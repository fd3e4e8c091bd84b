"""The FaunaCluster resource. Its status and the parts of its spec are in the modules beside it."""

from typing import Annotated

import msgspec

from fauna_operator.model.api.cluster.access import Auth, NetworkPolicy, ServiceOptions, Tls
from fauna_operator.model.api.cluster.data import (
    Backups,
    Bootstrap,
    Fencing,
    Standby,
)
from fauna_operator.model.api.cluster.members import (
    Image,
    InheritedMetadata,
    MaintenanceWindow,
    PodDisruptionBudget,
    PodTemplate,
    Resources,
    Scheduling,
    SelfHealing,
    Server,
    Storage,
    UpdateStrategy,
)
from fauna_operator.model.api.cluster.sharing import Sharing
from fauna_operator.model.api.cluster.status import ClusterStatus
from fauna_operator.model.api.common import Int32, Time
from fauna_operator.model.api.consent import ConsentCode
from fauna_operator.model.api.markers import (
    OPTIONAL,
    UNIQUE,
    Column,
    CustomResource,
    Keywords,
    Length,
    Pattern,
    Range,
    Rule,
    Scale,
)
from fauna_operator.model.api.sources import StandbySource
from fauna_operator.model.api.units import whole_seconds


class Spec(msgspec.Struct, frozen=True, rename="camel"):
    """The desired state of the cluster.

    Unknown fields are ignored, since the API server prunes them.
    """

    storage: Storage
    """The persistent volume of each member. Ephemeral storage is not supported."""

    replicas: Annotated[
        Int32,
        Range(min=1, max=31),
        Rule(
            "self != 2",
            "replicas must be 1, or 3 to 31; two members cannot tolerate the failure of either",
        ),
    ] = 3
    """The number of members: 1, or 3 to 31. The largest odd number of members up to `maxVoters` are
    voters. The others are read replicas. To stop all members, set `hibernated`."""

    max_voters: Annotated[
        Int32,
        Rule(
            "self in [1, 3, 5, 7]",
            "maxVoters must be 1, 3, 5 or 7; an even number of voters adds no fault tolerance",
        ),
    ] = 5
    """The maximum number of voting members: 1, 3, 5 or 7. Three voters tolerate one failure, five
    tolerate two and seven tolerate three."""

    image: Image = Image()
    """The container image of the members, the archiver, the replayer and the Jobs. A new image is
    first started once in a pod of its own. If it works and can read the data, a rolling update
    follows."""

    resources: Annotated[Resources, Keywords(default=Resources())] = Resources()
    """The CPU and memory of each member's container. Changing them starts a rolling update. A
    member divides its memory limit into budgets. With a limit below 512Mi, large requests can get
    it killed."""

    scheduling: Scheduling = Scheduling()
    """Constraints on the nodes that members run on."""

    pod_templates: Annotated[
        dict[str, PodTemplate],
        Length(max=5),
        Rule(
            "self.all(key, key in ['all', 'member', 'backup', 'restore', 'archive'])",
            "the keys of podTemplates must be all, member, backup, restore or archive",
        ),
        OPTIONAL,
    ] = {}
    """Partial pods that are merged into the pods that the operator creates. The key selects the
    pods: `member`, `backup` (the Jobs that take and delete backups), `restore`, `archive` (the log
    archiver and a standby's replayer), or `all`, which is applied first. A change that affects the
    members starts a rolling update."""

    inherited_metadata: Annotated[InheritedMetadata, OPTIONAL] = InheritedMetadata()
    """Labels and annotations for every object that the operator creates for the cluster, including
    PVCs and the Secrets of its FaunaDatabases. A change restarts no member. Malformed entries are
    ignored, and so are the keys of the operator and of Kubernetes."""

    server: Server = Server()
    """Settings of the database process in each member. Changing them starts a rolling update."""

    services: Annotated[
        dict[str, ServiceOptions],
        Length(max=3),
        Rule(
            "self.all(key, key in ['client', 'read', 'leader'])",
            "the keys of services must be client, read or leader",
        ),
        OPTIONAL,
    ] = {}
    """How the Services for clients are exposed. The key selects the Service: `client` (named like
    the cluster), `read` (`<cluster>-read`) or `leader` (`<cluster>-leader`)."""

    cluster_domain: Annotated[
        str,
        Length(max=100),
        Pattern("^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"),
    ] = "cluster.local"
    """The DNS domain of the Kubernetes cluster. The members' certificates cover the fully qualified
    names in this domain."""

    network_policy: NetworkPolicy = NetworkPolicy()
    """The NetworkPolicies `<cluster>-members` and `<cluster>-archive`. They admit the connections
    of the operator, the cluster's own pods and the peers below. They do not restrict outgoing
    connections."""

    auth: Auth = Auth()
    """Authentication settings."""

    tls: Tls = Tls()
    """TLS for client connections. Traffic between members always uses mutual TLS."""

    sharing: Sharing | None = None
    """The other namespaces whose FaunaDatabases may use this cluster. The default allows none. When
    a namespace is no longer allowed or is deleted, the operator revokes the keys that it issued to
    that namespace, and keeps the data."""

    self_healing: SelfHealing = SelfHealing()
    """Automatic replacement of members whose data is lost."""

    update_strategy: UpdateStrategy = UpdateStrategy()
    """Settings for rolling updates, which restart one member at a time and the leader last."""

    maintenance_window: Annotated[MaintenanceWindow, OPTIONAL] = MaintenanceWindow()
    """The recurring period in which the operator may restart working members for a rolling update.
    Repairs, rollbacks and `restartRequestedAt` do not wait for it."""

    bootstrap: Annotated[Bootstrap, OPTIONAL] = Bootstrap()
    """The initial data of the cluster. Existing volumes take precedence and are adopted. Otherwise
    `source` applies if it is set, and `existingBackups` if it is not. Once the cluster is
    bootstrapped, this field has no effect."""

    backup: Backups = Backups()
    """The store for this cluster's backups, and continuous log archiving."""

    standby: Standby | None = None
    """Makes a new cluster a read-only standby, seeded from `source`. Adding or removing the field
    never changes the role of an existing cluster; only a FaunaRoleChange does. While the field
    contradicts the role, the cluster is not Ready and ignores changes to `backup`. For a
    switchover, create a FaunaRoleChange `Demote` for the primary, then a `Promote` for the standby.
    """

    fencing: Fencing | None = None
    """A record in an object store with which a failover stops the old primary. Set it in every
    site. Adding it starts a rolling update and then turns fencing on. On a primary, removing it,
    moving it or changing the lease takes effect only through the FaunaRoleChange `SetFencing`."""

    confirm: Annotated[ConsentCode, OPTIONAL] = ""
    """The code from `status.consent`. It lets a new cluster start although an earlier cluster with
    its name had another role, that role is unknown, or some of its writes cannot be restored. A
    code is valid for only one object, so it has no effect if the manifest is applied again."""

    paused: bool = False
    """Pause reconciliation. The operator changes nothing but continues to update the status."""

    hibernated: bool = False
    """Stop all members and keep their volumes. Set it to false to resume with the same data.
    Scheduled backups and log archiving are suspended meanwhile."""

    restart_requested_at: Annotated[Time, OPTIONAL] = ""
    """Set this to the current time (RFC 3339) to restart the members one at a time. Any new value
    acts at once and schedules nothing. Removing the field neither cancels a restart nor causes one.
    """

    replace_members: Annotated[
        tuple[Annotated[Int32, Range(min=1, max=1_000_000)], ...], Length(max=256), UNIQUE, OPTIONAL
    ] = ()
    """The IDs of members to replace with new members on new volumes, such as 2 for `orders-2`. Each
    new member joins before the old one is removed. No new member gets a listed ID, so an entry has
    no later effect and may stay in the manifest."""

    pod_disruption_budget: PodDisruptionBudget = PodDisruptionBudget()
    """The PodDisruptionBudget that protects the quorum during node drains."""

    deletion_protection: bool = False
    """Reject attempts to delete this resource. This requires Kubernetes 1.30 or later and the
    chart's admission policies. Even without them, deleting one of the cluster's FaunaBackups or
    FaunaDatabases then deletes no data. Retention still applies."""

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
        return whole_seconds(self.standby.delay) if self.standby is not None else 0


FAUNA_CLUSTER = CustomResource(
    kind="FaunaCluster",
    short_name="fauna",
    description=(
        "A FaunaCluster is a replicated, strictly serializable document database. The operator "
        "runs each member in its own pod with its own PersistentVolumeClaim (PVC)."
    ),
    spec=Spec,
    status=ClusterStatus,
    rules=(
        Rule(
            "self.metadata.name.size() <= 40",
            "the name must be at most 40 characters long, because pod and Service names are "
            "derived from it",
        ),
        Rule(
            "self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
            "the name must begin with a letter and contain no dots, because Service names are "
            "derived from it",
        ),
        Rule(
            "!self.metadata.name.matches('-(read|leader|members)$')",
            "the name must not end in -read, -leader or -members, because it could conflict with "
            "the Services of another cluster",
        ),
        Rule(
            "!has(oldSelf.status) || !has(oldSelf.status.clusterID)"
            " || (has(oldSelf.status.bootstrapped) && oldSelf.status.bootstrapped)"
            " || (has(oldSelf.spec.bootstrap) && has(oldSelf.spec.bootstrap.source)"
            " ? has(self.spec.bootstrap) && has(self.spec.bootstrap.source)"
            " && (self.spec.bootstrap.source == oldSelf.spec.bootstrap.source"
            " || has(oldSelf.status.conditions)"
            " && oldSelf.status.conditions.exists(c, has(c.reason) && c.reason == 'RestoreFailed'))"
            " : !has(self.spec.bootstrap) || !has(self.spec.bootstrap.source))",
            "bootstrap.source cannot be changed while the cluster is being bootstrapped, except to "
            "correct a restore that has failed; delete the FaunaCluster and create it again",
        ),
        Rule(
            "!has(oldSelf.status) || !has(oldSelf.status.clusterID)"
            " || (has(oldSelf.status.bootstrapped) && oldSelf.status.bootstrapped)"
            " || (has(oldSelf.spec.standby)"
            " && has(oldSelf.spec.standby.source)) == (has(self.spec.standby)"
            " && has(self.spec.standby.source))",
            "standby.source cannot be added or removed while the cluster is being bootstrapped; "
            "delete the FaunaCluster and create it again",
        ),
    ),
    columns=(
        Column("Phase", ".status.phase"),
        Column("Desired", ".spec.replicas", "integer"),
        Column("Ready", ".status.readyReplicas", "integer"),
        Column("Role", ".status.role"),
        Column("Reason", '.status.conditions[?(@.type=="Ready")].reason'),
        Column("Age", ".metadata.creationTimestamp", "date"),
        Column("Voters", ".status.voters", "integer", wide=True),
        Column("Leader", ".status.leader", wide=True),
        Column("Available", '.status.conditions[?(@.type=="Available")].status', wide=True),
        Column("Lag", ".status.standby.lag", wide=True),
        Column("Recoverable", '.status.conditions[?(@.type=="Recoverable")].status', wide=True),
        Column("Recovery Point", ".status.backup.lastRecoverableTime", wide=True),
        Column("Last Backup", ".status.backup.lastSuccessfulTime", "date", wide=True),
        Column("Degraded", '.status.conditions[?(@.type=="Degraded")].reason', wide=True),
        Column("Operation", ".status.operation.type", wide=True),
        Column("Step", ".status.operation.step", wide=True),
        Column("Recoverable From", ".status.backup.firstRecoverableTime", wide=True),
        Column("Cluster ID", ".status.clusterID", wide=True),
        Column("Message", '.status.conditions[?(@.type=="Ready")].message', wide=True),
    ),
    scale=Scale(
        spec_replicas=".spec.replicas",
        status_replicas=".status.replicas",
        label_selector=".status.selector",
    ),
)
