"""The status of a FaunaCluster.

Three controllers write it, and each copies the others' fields unchanged. It is therefore kept in
its JSON form, as a `TypedDict`. A field that is `DecodedAs` a Struct is read through that Struct.
"""

from collections.abc import Mapping
from typing import Annotated, Any, Literal, TypedDict, cast

import msgspec

from fauna_operator.model.api.cluster.internal_records import (
    Challenge,
    ConfigurationStatus,
    JoinedMembers,
    LeaderTransfer,
    PolicyRecord,
    Removal,
    StoreRecord,
    WatermarkStatus,
)
from fauna_operator.model.api.cluster.role import ClusterRole
from fauna_operator.model.api.cluster.sharing import TenantStatus
from fauna_operator.model.api.common import Condition, Int32, Int64, Time, as_json, decode_status
from fauna_operator.model.api.consent import Consent
from fauna_operator.model.api.markers import (
    INTERNAL,
    OPTIONAL,
    REQUIRED,
    UNVALIDATED,
    DecodedAs,
    KeyedBy,
    Keywords,
    Rule,
    marked,
)
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.enums import (
    ClusterPhase,
    OperationStep,
    OperationType,
    RestorePhase,
)
from fauna_operator.model.objects import Object


class RestoreOrigin(msgspec.Struct, frozen=True, rename="camel"):
    """The restore that created the current incarnation, and the member that starts it.

    It is kept after completion because the PVCs of the earlier incarnation still exist.
    """

    restore: Annotated[str, OPTIONAL]
    """The name of the FaunaRestore. It is empty for a copied volume."""

    uid: Annotated[str, OPTIONAL]
    """The UID of the FaunaRestore, or of the PVC of the copied volume."""

    member: Annotated[int, OPTIONAL]
    """The ID of the member that starts the incarnation."""

    from_incarnation: Annotated[int, OPTIONAL]
    """The incarnation that was replaced."""

    from_survivor: Annotated[bool, OPTIONAL]
    """True if the data came from a surviving member, and false if it came from a backup."""

    min_timestamp_micros: Int64 = 0
    """The lower bound for transaction timestamps in the new incarnation, in microseconds since the
    Unix epoch."""

    completed: bool = False
    """Whether the restore has finished."""


class BootstrapSource(msgspec.Struct, frozen=True, rename="camel"):
    """The point in an earlier cluster's history that `existingBackups: Restore` has selected."""

    cluster_id: str = msgspec.field(name="clusterID")
    """The ID of the earlier cluster."""

    backup_id: str = msgspec.field(name="backupID")
    """The backup on top of which the log archive is replayed."""

    index: Int64
    """The index of the last log entry that is restored."""

    time: Time
    """The time of the last transaction that is restored."""

    subfolder: str = ""
    """The `status.backupSubpath` of the earlier cluster, if it had one."""


class StandbyStatus(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The `status.standby` of a FaunaCluster."""

    archive: str = ""
    """The folder of the log archive that the standby follows. It is absent while a demoted cluster
    has writes of its own."""

    lag: str = ""
    """The age of the data that the standby serves, including `spec.standby.delay`, as a duration
    such as `1m30s`. It is updated when it has changed by 10 s plus a tenth of the backlog. The
    members' metrics have the exact value."""

    demotion_token: str = ""
    """The token with which another standby can be promoted without losing a write. It appears when
    the demoted cluster's last entry is archived."""


class PromotionStatus(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The `status.promotion` of a FaunaCluster."""

    time: Time
    """When the cluster became writable."""

    last_transaction_time: Time
    """The time of the last transaction before the promotion. Later transactions of the source are
    not in this cluster."""

    backup_name: str = ""
    """The FaunaBackup that the operator created after the promotion."""


class UnreplicatedWrites(msgspec.Struct, frozen=True, omit_defaults=True):
    """The `status.fencing.unreplicatedWrites` of a FaunaCluster."""

    until: Time
    """The time of this cluster's last transaction."""

    after: Time = ""
    """The new primary lacks this cluster's transactions after this time. It is absent until the new
    primary holds the record."""


class FencingStatus(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The `status.fencing` of a FaunaCluster."""

    required: bool = False
    """Whether this primary, or the source of this standby, obeys the record."""

    holder: str = ""
    """The cluster that the record names. It is absent while the leader cannot read the record."""

    lease: str = ""
    """The duration of the lease that this primary needs to write. It is absent without a lease."""

    overridden: bool = False
    """Whether this primary writes without having confirmed that it holds the record."""

    claim_deadline: Time = ""
    """After a forced request, the time until which this primary may still claim the record."""

    fenced: bool = False
    """Whether the cluster has stopped writing because the record names another primary."""

    unreplicated_writes: UnreplicatedWrites | None = None
    """The writes of a fenced cluster that the new primary lacks. It is absent if there are none."""

    keys: tuple[str, ...] = ()
    """The IDs of the keys that the record lists and that every responding member has. An old key
    can be removed once its successor is listed here in all sites."""


class LeftStore(msgspec.Struct, frozen=True, omit_defaults=True):
    """An earlier backup store, which does not show yet that the cluster has left it."""

    storage: BackupStore
    """The store, without the cluster's subfolder."""

    attempts: int = 0
    """The number of Jobs that were created to mark it."""


class StoreMove(msgspec.Struct, frozen=True, omit_defaults=True):
    """A change of the backup store, until the new store can restore the cluster's newest data."""

    used: tuple[str, ...]
    """The addresses of the stores that the running cluster has used, the most recent last."""

    since: float = 0.0
    """The cluster time, in Unix seconds, at which it began to use the last of them."""


class Accepted(msgspec.Struct, frozen=True, omit_defaults=True):
    """The parts of a FaunaCluster's spec that are in effect, with their references resolved."""

    backup: Mapping[str, Any] = {}
    """The `spec.backup` that is in effect."""

    source: str = ""
    """The source that the cluster last had as a standby. It may stay in the spec of a primary."""

    fencing: Mapping[str, Any] = {}
    """The `spec.fencing` whose store the members use."""

    standby: Mapping[str, Any] = {}
    """The `spec.standby.source` that is in effect."""

    bootstrap: Mapping[str, Any] = {}
    """The `spec.bootstrap.source` that is in effect, until the cluster is bootstrapped."""

    left: tuple[LeftStore, ...] = ()
    """The earlier values of the store in `backup` that have yet to be marked, oldest first."""

    move: StoreMove | None = None
    """The stores that may hold the newest data, if that is not only the one in `backup`."""

    def __hash__(self) -> int:
        return hash(self.source)  # It is a part of an identity, but its mappings have no hash.


class RoleStatus(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The fields of a FaunaCluster's status that describe its role."""

    role: str = ""  # "" until a leader has responded
    confirmation_code: Annotated[str, INTERNAL] = ""
    standby: StandbyStatus | None = None  # None unless the role is Standby
    promotion: PromotionStatus | None = None  # the latest one, even if a demotion followed it
    fencing: FencingStatus | None = None  # None without a fencing record

    @property
    def follows_source(self) -> bool:
        """Whether the cluster is a standby whose data all came from its source."""
        return self.standby is not None and bool(self.standby.archive)

    @property
    def awaits_token(self) -> bool:
        """Whether the cluster is demoted, and its token is not published yet."""
        return self.standby is not None and not (self.follows_source or self.standby.demotion_token)


def stored_role(status: Mapping[str, Any] | None) -> RoleStatus:
    """Return the role fields of a status. They are empty if they are malformed."""
    try:
        return decode_status(status, RoleStatus)
    except msgspec.ValidationError:
        return RoleStatus()


def stored_consent(status: Mapping[str, object]) -> Consent | None:
    """Return the consent that a status offers, or None if it has no valid one."""
    try:
        return msgspec.convert(status.get("consent"), Consent)
    except msgspec.ValidationError:
        return None


class Upgrade(msgspec.Struct, frozen=True, rename="camel"):
    """The `status.upgrade` of a cluster that has had its turn after an operator upgrade."""

    template: Annotated[str, OPTIONAL]
    """The hash of the new pod template."""

    state: Annotated[str, OPTIONAL]
    """`Rolling` while the cluster has its turn, `Suspended` while it waits for another, or
    `Failed`, which halts the upgrade of the other clusters."""

    started_at: Annotated[Time, OPTIONAL]
    """When the cluster's latest turn began."""

    @classmethod
    def from_status(cls, status: ClusterStatus) -> Upgrade | None:
        """Return the upgrade in a FaunaCluster's status, or None if it has no valid one."""
        try:
            return msgspec.convert(status.get("upgrade"), cls)
        except msgspec.ValidationError:
            return None


class PendingUpdate(TypedDict):
    """The `status.pendingUpdate` of a FaunaCluster."""

    reason: str
    """A machine-readable reason, such as OutsideMaintenanceWindow or WaitingForOtherClusters."""

    message: str
    """What the update is waiting for."""


class RecoveryStatus(TypedDict, total=False):
    """The `status.recovery` of a FaunaCluster."""

    restore: str
    """The name of the FaunaRestore."""

    phase: Annotated[RestorePhase, UNVALIDATED]
    """The phase of the FaunaRestore."""

    estimatedWritableTime: Time
    """When the cluster is expected to accept writes again, if that is known."""


class RestoredStatus(TypedDict, total=False):
    """The `status.restored` of a FaunaCluster."""

    index: Int64
    """The Raft index of the last restored entry."""

    term: Int64
    """The Raft term of the last restored entry."""

    stateHash: str
    """The hash of the restored database state."""

    clusterID: str
    """The ID of the cluster that was backed up."""

    backupID: str
    """The ID of the backup that was restored."""

    warnings: list[str]
    """The warnings of the restore, such as the number of documents whose `ttl` has passed since the
    restored time."""


class CopyStatus(TypedDict, total=False):
    """The `snapshot` or `backup` of an entry of `status.members`."""

    done: str
    """The part of `total` that has been transferred, as a quantity such as `300Mi`."""

    total: str
    """The size of the data at the start of the copy. Later writes are sent in addition."""

    restarts: Int64
    """How often the copy has started again."""

    remaining: str
    """The estimated duration of the rest. It is absent after a minute without progress."""


class MemberStatus(TypedDict, total=False):
    """An entry of `status.members`."""

    name: Annotated[str, REQUIRED]
    """The name of the member's pod."""

    memberID: str
    """The member's ID in the Raft configuration."""

    claimName: str
    """The name of the member's PVC."""

    volumeState: str
    """The free space on the member's volume: Healthy, NearlyFull or Full. It is empty until the
    member has reported it."""

    node: str
    """The node that runs the member's pod."""

    zone: str
    """The zone of the member's node or volume. While neither exists, it is the last known zone."""

    role: str
    """The member's Raft role, such as Leader, Voter or Learner."""

    state: str
    """The member's state, such as Member, CatchingUp, DiskStalled, Isolated (cut off from the
    leader), Starting, Waiting (to join), Unreachable, Unschedulable, Quarantined (its data
    directory is unusable), Removed, NoPod or NoVolume, or the reason that its pod is not running,
    such as ImagePullBackOff."""

    pendingReplacement: str
    """Why the member is going to be replaced: Requested if it is listed in `spec.replaceMembers`,
    StorageClass if its volume has another class, Size if `spec.storage.size` changed before it
    had a volume, NodeDrain because of `spec.selfHealing.replaceOnDrain`, or Scheduling if its
    updated pod could not run where its volume is."""

    problem: str
    """Why the member's pod is not running, as Kubernetes reports it."""

    ready: bool
    """Whether the member's pod is Ready and in service."""

    snapshot: CopyStatus
    """The progress of the snapshot that the member is receiving, in steps of about 2%."""

    backup: CopyStatus
    """The progress of the backup that the member is sending, in steps of about 2%."""

    version: str
    """The database version that the member reports."""


class Operation(TypedDict, total=False):
    """The `status.operation` of a FaunaCluster."""

    type: Annotated[OperationType, UNVALIDATED]
    """The kind of operation: Bootstrap, AddMember, RemoveMember, ReplaceMember, Rollout or
    Hibernate."""

    step: Annotated[OperationStep, UNVALIDATED]
    """The current step of the operation."""

    member: str
    """The name of the member that the step applies to."""

    startedAt: Time
    """The time when the operation started."""

    blockedBy: str
    """What the operation is waiting for, if anything."""


class CaRotationStatus(TypedDict, total=False):
    """The `status.tls.rotation` of a FaunaCluster."""

    phase: str
    """`Trusting` adds the new CA, `Reissuing` replaces the certificates, and `Dropping` removes the
    old CA."""

    newCAFingerprint: str
    """The SHA-256 fingerprint of the new CA."""

    switchAt: Time
    """The time from which members may use the new CA. Clients must have loaded it by then. It is
    set once the new CA is published."""

    waitingFor: list[str]
    """The pods, Secrets and ConfigMaps that this phase waits for."""


class TlsStatus(TypedDict, total=False):
    """The `status.tls` of a FaunaCluster."""

    caFingerprint: str
    """The SHA-256 fingerprint of the CA that signs new certificates."""

    caExpiresAt: Time
    """When that CA expires."""

    memberCAs: list[str]
    """In mode `Secret`: the PEM certificates of the cluster's own CAs, with which `kubectl fauna`
    verifies a member. Applications do not use them."""

    missingServiceName: str
    """In mode `Secret`: the DNS name of the cluster's Service, if your certificate lacks it."""

    certificatesExpireAt: Time
    """When the first of the certificates in the members' Secrets expires."""

    observedRequest: str
    """The last `spec.tls.caRotation.requestedAt` that was acted on."""

    rotation: CaRotationStatus
    """The CA rotation in progress. It is absent if there is none."""


class RootSecretStatus(TypedDict, total=False):
    """The `status.rootSecret` of a FaunaCluster."""

    generation: Int64
    """The version of the set of valid root secrets. It rises when a secret is added or removed."""

    loadedGeneration: Int64
    """The last generation that all running members had loaded."""

    overlapEndsAt: Time
    """When the last previous root secret stops working, if there is one."""


class QuarantinedVolume(TypedDict, total=False):
    """An entry of `status.quarantinedVolumes`."""

    name: Annotated[str, REQUIRED]
    """The name of the PVC."""

    deleteAfter: Time
    """The time after which the operator deletes the PVC. Without a time, the PVC is kept until you
    delete it."""


# `from` is a keyword, so this entry of `status.backup.recoverableRanges` cannot be a class.
RecoverableRange = TypedDict(
    "RecoverableRange",
    {
        "from": Annotated[Time, Keywords(description="The first time of the range.")],
        "to": Annotated[
            Time,
            Keywords(
                description="The last time of the range. It equals the first time for a backup "
                "that no archived log follows."
            ),
        ],
    },
)


class RecoveryTime(TypedDict, total=False):
    """The `status.backup.recoveryTime` of a FaunaCluster."""

    estimate: str
    """The estimated time from a request to restore the latest point in place to the first write, as
    a duration such as `4m10s`. It leaves out a safety backup, the wait for consent, and the
    provisioning of volumes and nodes. It is absent until a verification has measured a backup."""

    afterBackup: str
    """The same estimate without any replay of the log. No backup can make a restore faster."""

    measuredBy: str
    """The FaunaBackup whose `status.measurements` the estimate is based on."""

    measuredTime: Time
    """The time of that measurement."""

    target: str
    """The `spec.backup.recoveryTimeTarget`. It is absent for a standby and in hibernation."""


class BackupSummary(TypedDict, total=False):
    """The `status.backup` of a FaunaCluster, which the archive controller writes."""

    logArchiving: bool
    """Whether log archiving is in effect. The condition Recoverable then also covers the log."""

    firstRecoverableTime: Time
    """The earliest time to which the cluster can be restored."""

    lastRecoverableTime: Time
    """The latest time to which the cluster can be restored. While the log is being archived, this
    field is updated about once a minute."""

    recoverableRanges: list[RecoverableRange]
    """The recoverable times in ascending order. A time between two ranges cannot be restored. Only
    the oldest range and the 19 newest ones are listed."""

    checkedTime: Time
    """The time when the recoverable times were computed from the objects in the store."""

    recoveryTime: RecoveryTime
    """How long a restore would take now. A small change is written about once a minute."""

    lastSuccessfulName: str
    """The name of the most recent completed backup."""

    lastSuccessfulTime: Time
    """The time when the most recent completed backup finished."""

    lastFailedName: str
    """The name of the most recent failed backup."""

    lastFailedTime: Time
    """The time when the most recent failed backup failed."""

    lastVerifiedTime: Time
    """The time when a backup was last verified."""


class OperatorStatus(TypedDict, total=False):
    """The `status.operator` of a FaunaCluster."""

    release: str
    """The namespace and the name of the Helm release that manages the cluster."""

    otherRelease: str
    """Another release that watches this namespace too. It makes no changes while the first runs."""

    otherReleaseSeenAt: Time
    """The time when the other release last checked that the first one runs."""


class Internal(TypedDict, total=False):
    """The operator's bookkeeping in the status of a FaunaCluster. It is not a part of the API."""

    observedUID: str
    """The `metadata.uid` that this status describes. The operator discards a status that a restore
    tool has copied from another resource."""

    bootstrapMemberID: int
    """The ID of the member that starts the current incarnation. The other members join it."""

    nextMemberID: int
    """The ID that the next new member will receive. Member IDs are never reused."""

    initAttempts: int
    """The number of times that the operator has tried to initialize the Raft cluster."""

    appliedRestores: list[str]
    """The last 256 FaunaRestores that were applied to this data, as the name and a hash of the
    source. A FaunaRestore in this list is never carried out again."""

    clusterRole: Object
    """The newest role that a member has reported, in the form of the admin API. A restore or a
    quorum recovery keeps it. It is absent for a primary whose role has never changed."""

    confirmationCode: str
    """A value that changes with every promotion, demotion, reseed, restore and quorum recovery.
    Consent codes and the deletion of a FaunaDatabase are bound to it."""

    stateBytes: Int64
    """The size of the largest state file of a member, rounded up. Jobs reserve their scratch space
    by it."""

    accepted: Object
    """The settings from the last spec that agreed with the cluster's role."""

    images: Object
    """The proven image and pod templates, which the archiver, the replayer and the Jobs get, and
    the feature levels of the cluster and of its recent images."""

    restoreOrigin: Object
    """How the current incarnation started, if a FaunaRestore or a copied volume started it."""

    memberWatermarks: list[WatermarkStatus]
    """The furthest log position observed on each member, updated about once a minute. A recovery
    uses it to avoid issuing a timestamp twice."""

    configuration: ConfigurationStatus
    """The log position of the committed Raft membership configuration."""

    joined: JoinedMembers
    """How many of the members in the spec the cluster has had. Fewer members are a loss, and the
    remainder is a scale-up."""

    removals: list[Removal]
    """The read replicas, and the members that were removed recently. It decides which volumes need
    no quarantine."""

    leaderTransfer: LeaderTransfer
    """The last transfer of leadership to a preferred zone, which is not repeated at once."""

    challenge: Challenge
    """The question of another release of the operator whether this cluster is still managed."""

    policy: PolicyRecord
    """The settings of the operator, from which `kubectl fauna plan` predicts its decisions."""

    store: StoreRecord
    """The state of the backup store that users do not need."""


@marked(
    Rule(
        "!has(oldSelf.clusterID) || !has(self.clusterID) || self.clusterID == oldSelf.clusterID",
        "status.clusterID is immutable once set",
    ),
    Rule(
        "!has(oldSelf.bootstrapped) || !oldSelf.bootstrapped || !has(self.bootstrapped)"
        " || self.bootstrapped",
        "status.bootstrapped cannot change from true to false",
    ),
    Rule(
        "!has(oldSelf.incarnation) || !has(self.incarnation)"
        " || self.incarnation >= oldSelf.incarnation",
        "status.incarnation cannot decrease",
    ),
)
class ClusterStatus(TypedDict, total=False):
    """The most recently observed state of the cluster."""

    observedGeneration: Int64
    """The `metadata.generation` that this status describes."""

    operator: OperatorStatus
    """The release of the operator that manages the cluster."""

    phase: Annotated[ClusterPhase, UNVALIDATED]
    """A one-word summary of the cluster's state, such as Running, Updating or Unavailable. Use
    the conditions in automation."""

    clusterID: str
    """The random ID that the cluster received when it was created. It never changes."""

    incarnation: int
    """A counter that increases with each in-place restore or quorum recovery. Members reject peers
    from another incarnation."""

    bootstrapped: bool
    """Whether the Raft cluster has been initialized. The operator never initializes a cluster
    twice."""

    backupSubpath: str
    """The subfolder of the backup storage that holds this cluster's backups and log archive. It is
    set only if the cluster started from copied volumes."""

    bootstrapSource: Annotated[Object, DecodedAs(BootstrapSource)]
    """The point that `spec.bootstrap.existingBackups` selected as the initial data."""

    consent: Annotated[Object, DecodedAs(Consent)]
    """The terms on which a cluster that waits for `spec.confirm` would proceed."""

    role: str
    """`Primary` or `Standby`, as the leader last reported it. A standby refuses writes."""

    standby: Annotated[Object, DecodedAs(StandbyStatus)]
    """The state of a standby. The condition Replaying shows its health."""

    promotion: Annotated[Object, DecodedAs(PromotionStatus)]
    """The cluster's latest promotion."""

    fencing: Annotated[Object, DecodedAs(FencingStatus)]
    """The cluster's use of the fencing record. The condition Ready reports any problem."""

    restartRequestedAt: Time
    """The last value of `spec.restartRequestedAt`, even if that has been removed."""

    pendingUpdate: PendingUpdate
    """Why a rolling update has not started or is interrupted. It is absent if none is waiting."""

    nextMaintenanceWindow: Time
    """When the next maintenance window opens, if the spec has one."""

    upgrade: Annotated[Object, DecodedAs(Upgrade)]
    """The rolling update that an operator upgrade has caused, from the cluster's turn until all
    members are stable."""

    recovery: RecoveryStatus
    """The FaunaRestore that is in progress on this cluster, if any."""

    restored: RestoredStatus
    """The position reached by the most recent restore from a backup."""

    replicas: Int32
    """The current number of members."""

    image: str
    """The image that `spec.image` resolves to, including any defaults."""

    selector: str
    """The label selector of the member pods, for the scale subresource."""

    readyReplicas: Int32
    """The number of members whose pod is Ready and in service."""

    updatedReplicas: Int32
    """The number of members that run the current pod template."""

    voters: int
    """The number of voters in the committed Raft configuration."""

    healthyVoters: int
    """The number of voters that are in contact with the leader, including the leader."""

    faultTolerance: int
    """The number of further voters that can fail without stopping the cluster. It is absent while
    there is no leader."""

    learners: int
    """The number of non-voting members: read replicas, and new members that are catching up."""

    leader: str
    """The pod name of the current Raft leader."""

    term: Int64
    """The current Raft term. It increases with every leader election."""

    members: Annotated[list[MemberStatus], KeyedBy("name")]
    """The state of each member."""

    operation: Operation
    """The operation in progress. It is absent when the cluster is idle."""

    tls: TlsStatus
    """The cluster's own CA and the certificates that it signs."""

    rootSecret: RootSecretStatus
    """The progress of a rotation of the root secret."""

    volumeSize: str
    """The largest size that a member's PVC requests. After automatic growth, it exceeds
    `spec.storage.size`."""

    quarantinedVolumes: Annotated[list[QuarantinedVolume], KeyedBy("name")]
    """The PVCs of former members that are retained but no longer used."""

    backup: BackupSummary
    """The times to which this cluster can be restored from its store, and a summary of
    its FaunaBackups."""

    tenants: list[TenantStatus]
    """The namespaces that have databases in this cluster through `spec.sharing`, including those
    that are no longer allowed. Active ones come last."""

    conditions: Annotated[list[Condition], KeyedBy("type")]
    """The cluster's conditions. Available shows whether it accepts writes, Ready whether it also
    matches its spec, and Stalled whether it needs intervention. The others are Reconciling,
    Degraded, Recoverable, BackupHealthy, Replaying, CredentialsReady and VolumesReady. While the
    cluster is paused or hibernated, Suspended replaces Ready."""

    internal: Annotated[Internal, INTERNAL]


RetainedField = Literal["backup", "learners", "restored", "tenants", "term", "voters"]
RetainedInternalField = Literal["configuration", "initAttempts", "leaderTransfer", "store"]


def cluster_status(cluster: Object) -> ClusterStatus:
    """Return the stored status of a FaunaCluster as it is, or {} if it has none."""
    status: ClusterStatus = cluster.get("status") or {}
    return status


def stored_fields(status: ClusterStatus, *keys: RetainedField) -> ClusterStatus:
    """Return those of the fields `keys` that are in `status`, to carry them into the next one."""
    return cast("ClusterStatus", {key: status[key] for key in keys if key in status})


def internal(status: ClusterStatus) -> Internal:
    """Return `status.internal`, or {} if there is none."""
    return status.get("internal") or {}


def recorded_role(status: ClusterStatus) -> ClusterRole:
    """Return the role in the identity, which a rebuilt cluster would keep."""
    return msgspec.convert(internal(status).get("clusterRole", {}), ClusterRole)


def stored_internal_fields(status: ClusterStatus, *keys: RetainedInternalField) -> Internal:
    """Return those of the fields `keys` that are in `status.internal`."""
    stored = internal(status)
    return cast("Internal", {key: stored[key] for key in keys if key in stored})


def merged(*parts: ClusterStatus) -> ClusterStatus:
    """Combine parts of a status, also within `internal`. A later part takes precedence."""
    status: ClusterStatus = {}
    bookkeeping: Internal = {}
    for part in parts:
        status |= part
        bookkeeping |= internal(part)
    return {**status, "internal": bookkeeping} if bookkeeping else status


def status_part(fields: msgspec.Struct) -> ClusterStatus:
    """Return the stored form of a Struct whose fields belong to a FaunaCluster's status."""
    return cast("ClusterStatus", as_json(fields))
