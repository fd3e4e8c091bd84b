"""The types and the reasons of status conditions.

`Reason` holds the reasons that the operator decides on. Those that Kubernetes, the archiver and the
replayer report have an enum each, and `ExternalReason` marks a value that no enum has to contain.
"""

from enum import StrEnum
from typing import TYPE_CHECKING, Literal, NewType

from fauna_operator.model.enums.phases import BackupPhase, RestorePhase, RoleChangePhase

ConditionStatus = Literal["True", "False", "Unknown"]


class ConditionType(StrEnum):
    """The type of a condition. Types are a part of the API, unlike reasons."""

    # Every kind. The last two are present only while they are true.
    READY = "Ready"
    RECONCILING = "Reconciling"  # not ready, and the operator is working or waiting
    STALLED = "Stalled"  # not ready, and intervention is needed

    # FaunaCluster and FaunaDatabase. It is present only while it is true, and then replaces Ready.
    SUSPENDED = "Suspended"  # not ready, because a spec asks for that

    # FaunaCluster, written by the cluster controller
    AVAILABLE = "Available"
    DEGRADED = "Degraded"
    CREDENTIALS_READY = "CredentialsReady"
    VOLUMES_READY = "VolumesReady"
    REPLAYING = "Replaying"

    # FaunaCluster, written by the archive controller
    BACKUP_HEALTHY = "BackupHealthy"
    RECOVERABLE = "Recoverable"

    # FaunaBackup
    VERIFIED = "Verified"
    ARCHIVE_VERIFIED = "ArchiveVerified"


# The archive controller writes these, and the cluster controller copies them unchanged.
ARCHIVE_CONDITIONS = (ConditionType.BACKUP_HEALTHY, ConditionType.RECOVERABLE)


class Reason(StrEnum):
    """The reason of a condition or a blocker. Each is listed under its main use."""

    # Any kind
    CHANGE_REFUSED = "ChangeRefused"  # the API server rejected an update or a deletion
    CREATE_REFUSED = "CreateRefused"  # the API server rejected a new object
    DELETING = "Deleting"
    INVALID_POD_TEMPLATE = "InvalidPodTemplate"
    NAME_CONFLICT = "NameConflict"  # an unrelated object has a name that is needed
    NOT_ALLOWED = "NotAllowed"  # by the operator's policy or by the cluster's spec
    OBJECT_TOO_LARGE = "ObjectTooLarge"
    PENDING = "Pending"
    RECONCILE_FAILED = "ReconcileFailed"
    WAITING = "Waiting"  # for another backup or restore

    # Available
    QUORUM_HEALTHY = "QuorumHealthy"
    QUORUM_DEGRADED = "QuorumDegraded"
    BOOTSTRAPPING = "Bootstrapping"
    RESTORING = "Restoring"
    DISK_FULL = "DiskFull"
    HIBERNATING = "Hibernating"
    HIBERNATED = "Hibernated"
    RESUMING = "Resuming"
    RESTARTING = "Restarting"  # a rolling update is restarting the only voter
    QUORUM_LOST = "QuorumLost"  # too few voters respond, or damage prevents an election
    NO_LEADER = "NoLeader"  # members respond, but none reports a confirmed leader
    UNREACHABLE = "Unreachable"  # no member responds to the operator
    UNOBSERVED = "Unobserved"  # the operator cannot read the cluster's Kubernetes objects

    # Ready of a FaunaCluster, in normal operation
    ALL_MEMBERS_READY = "AllMembersReady"
    RECONCILING = "Reconciling"
    ADOPTING = "Adopting"  # existing volumes
    ARCHIVING_DEMOTION = "ArchivingDemotion"
    CATCHING_UP = "CatchingUp"
    CHANGE_PENDING = "ChangePending"  # a membership change is being committed
    CHANGING_ROLE = "ChangingRole"  # a confirmed FaunaRoleChange is running
    CHECKING_BACKUPS = "CheckingBackups"
    CHECKING_IMAGE = "CheckingImage"
    DRAINING = "Draining"
    PAUSED = "Paused"
    RECOVERING = "Recovering"  # a FaunaRestore is waiting
    RESEEDING = "Reseeding"
    RETIRING = "Retiring"  # the pod of a removed member is terminating
    WAITING_FOR_MEMBER = "WaitingForMember"  # during a rolling update

    # Ready of a FaunaCluster, with a problem
    AUTO_RESTORE_BLOCKED = "AutoRestoreBlocked"
    BACKUP_CHECK_FAILED = "BackupCheckFailed"
    BACKUP_NOT_FOUND = "BackupNotFound"
    CA_SECRET_MISSING = "CASecretMissing"
    CLAIM_ABANDONED = "ClaimAbandoned"
    ENABLING_FENCING = "EnablingFencing"
    EXISTING_BACKUPS = "ExistingBackups"  # of an earlier cluster with this name
    FENCED = "Fenced"
    FENCING_OVERRIDDEN = "FencingOverridden"
    FENCING_RECORD_UNUSABLE = "FencingRecordUnusable"
    HIBERNATION_BLOCKED = "HibernationBlocked"
    LEASE_EXPIRED = "LeaseExpired"
    ROLE_NOT_CONFIRMED = "RoleNotConfirmed"  # the evidence of the role is contrary or unreadable
    IDENTITY_MISMATCH = "IdentityMismatch"
    IMAGE_CHECK_BLOCKED = "ImageCheckBlocked"
    IMAGE_TOO_OLD = "ImageTooOld"
    IMAGE_UNPROVEN = "ImageUnproven"  # only in a prediction
    IMAGE_UNUSABLE = "ImageUnusable"
    INCONSISTENT_VOLUMES = "InconsistentVolumes"
    INVALID_MAINTENANCE_WINDOW = "InvalidMaintenanceWindow"
    MEMBERS_NOT_READY = "MembersNotReady"
    REMOVE_BLOCKED = "RemoveBlocked"
    REPLACE_BLOCKED = "ReplaceBlocked"
    RESEED_FAILED = "ReseedFailed"
    RESTORE_FAILED = "RestoreFailed"
    ROLLOUT_STUCK = "RolloutStuck"
    ROOT_SECRET_INVALID = "RootSecretInvalid"
    ROOT_SECRET_MISSING = "RootSecretMissing"
    SEED_FAILED = "SeedFailed"
    SERVER_SECRET_UNUSABLE = "ServerSecretUnusable"
    SOURCE_STILL_ARCHIVING = "SourceStillArchiving"
    SPEC_CONTRADICTS_FENCING = "SpecContradictsFencing"
    SPEC_CONTRADICTS_ROLE = "SpecContradictsRole"
    STORE_NOT_FOUND = "StoreNotFound"
    STORE_UNSUITABLE = "StoreUnsuitable"
    TAKING_OVER_RECORD = "TakingOverRecord"
    UNCLAIMED_VOLUMES = "UnclaimedVolumes"
    UNSCHEDULABLE = "Unschedulable"
    VOLUME_LOST = "VolumeLost"

    # Reconciling of a FaunaCluster
    SCALING = "Scaling"
    UPDATING = "Updating"
    REPLACING = "Replacing"

    # Degraded
    FULL_REDUNDANCY = "FullRedundancy"
    MEMBER_DOWN = "MemberDown"
    STATE_MISSING = "StateMissing"
    VOTERS_MISSING = "VotersMissing"
    READ_REPLICAS_MISSING = "ReadReplicasMissing"
    READ_REPLICA_DOWN = "ReadReplicaDown"
    FAULT_TOLERANCE_ZERO = "FaultToleranceZero"
    NO_VOTER_IN_LEADER_ZONES = "NoVoterInLeaderZones"
    NODE_SHARED = "NodeShared"
    OPERATOR_OVERLAP = "OperatorOverlap"
    ZONE_HOLDS_MAJORITY = "ZoneHoldsMajority"
    TOPOLOGY_UNKNOWN = "TopologyUnknown"
    DRAIN_BLOCKED = "DrainBlocked"
    VOLUME_ON_CORDONED_NODE = "VolumeOnCordonedNode"

    # CredentialsReady
    CA_EXPIRED = "CAExpired"
    CA_NOT_READY = "CANotReady"
    CURRENT = "Current"
    OVERLAP = "Overlap"  # members also accept a previous root secret
    ROTATING = "Rotating"
    FENCING_CREDENTIALS_UNPROVED = "FencingCredentialsUnproved"
    BACKUP_SECRET_SHARED = "BackupSecretShared"
    SERVICE_NAME_MISSING = "ServiceNameMissing"  # only in the message

    # VolumesReady
    SIZE_MATCHES_SPEC = "SizeMatchesSpec"
    VOLUME_NEARLY_FULL = "VolumeNearlyFull"
    VOLUME_FULL = "VolumeFull"
    MODIFYING = "Modifying"
    MODIFY_FAILED = "ModifyFailed"
    RESIZING = "Resizing"
    FILE_SYSTEM_RESIZE_PENDING = "FileSystemResizePending"
    RESIZE_FAILED = "ResizeFailed"  # by the storage driver; the API server has accepted the size
    RESIZE_REFUSED = "ResizeRefused"

    # status.pendingUpdate
    OUTSIDE_MAINTENANCE_WINDOW = "OutsideMaintenanceWindow"
    UPGRADE_NOT_REQUESTED = "UpgradeNotRequested"
    WAITING_FOR_OTHER_CLUSTERS = "WaitingForOtherClusters"
    UPGRADE_HALTED = "UpgradeHalted"
    MEMBERS_NOT_HEALTHY = "MembersNotHealthy"

    # Replaying
    NO_SOURCE = "NoSource"
    NO_REPLAYER = "NoReplayer"

    # BackupHealthy and Recoverable
    LAST_BACKUP_VERIFIED = "LastBackupVerified"
    EXPIRY_FAILED = "ExpiryFailed"
    LAST_BACKUP_FAILED = "LastBackupFailed"
    NOT_VERIFIED = "NotVerified"
    RECOVERY_TIME_UNREACHABLE = "RecoveryTimeUnreachable"
    ARCHIVING = "Archiving"
    BACKUP_AVAILABLE = "BackupAvailable"

    # Ready of a FaunaBackup
    CLUSTER_HIBERNATED = "ClusterHibernated"
    CLUSTER_UNAVAILABLE = "ClusterUnavailable"
    DEPENDENCY_MISSING = "DependencyMissing"
    IN_USE = "InUse"  # a restore is reading the backup that is to be deleted
    NAMESPACE_TERMINATING = "NamespaceTerminating"
    NO_CLUSTER = "NoCluster"
    NO_MEMBERS = "NoMembers"
    NO_STORAGE = "NoStorage"

    # Verified, where the first two are the level that passed, and ArchiveVerified
    CHECKSUM = "Checksum"
    RESTORE = "Restore"
    VERIFICATION_DISABLED = "VerificationDisabled"
    INTACT = "Intact"
    DAMAGED = "Damaged"
    INCOMPLETE = "Incomplete"

    # FaunaScheduledBackup
    SCHEDULED = "Scheduled"
    SUSPENDED = "Suspended"
    INVALID_SCHEDULE = "InvalidSchedule"

    # FaunaDatabase
    APPLIED = "Applied"
    APPLYING = "Applying"
    BUILDING_INDEXES = "BuildingIndexes"
    CLUSTER_IS_STANDBY = "ClusterIsStandby"
    CLUSTER_NOT_FOUND = "ClusterNotFound"
    DATA_LOSS_NOT_CONFIRMED = "DataLossNotConfirmed"  # also of a new FaunaCluster
    DATABASE_MISSING = "DatabaseMissing"
    DATABASE_MOVED = "DatabaseMoved"
    DATABASE_NOT_WRITABLE = "DatabaseNotWritable"
    DATABASE_REFUSED = "DatabaseRefused"
    DUPLICATE_DATABASE = "DuplicateDatabase"
    INDEX_BUILD_FAILED = "IndexBuildFailed"
    INVALID_SCHEMA = "InvalidSchema"
    MOVE_BLOCKED = "MoveBlocked"
    NAMESPACE_NOT_ALLOWED = "NamespaceNotAllowed"
    NAMESPACE_NOT_APPROVED = "NamespaceNotApproved"
    ROLE_NOT_FOUND = "RoleNotFound"
    SCHEMA_NOT_FOUND = "SchemaNotFound"
    SCHEMA_WARNINGS = "SchemaWarnings"
    SECRET_CONFLICT = "SecretConflict"

    # FaunaObjectStore
    CONFIGURED = "Configured"


class PodReason(StrEnum):
    """The reasons for a pod that does not run, as far as the operator acts on them."""

    # From Kubernetes
    CRASH_LOOP_BACK_OFF = "CrashLoopBackOff"
    CREATE_CONTAINER_CONFIG_ERROR = "CreateContainerConfigError"
    CREATE_CONTAINER_ERROR = "CreateContainerError"
    ERR_IMAGE_NEVER_PULL = "ErrImageNeverPull"
    ERR_IMAGE_PULL = "ErrImagePull"
    FAILED_BINDING = "FailedBinding"
    FAILED_CREATE = "FailedCreate"
    FAILED_MOUNT = "FailedMount"
    IMAGE_PULL_BACK_OFF = "ImagePullBackOff"
    INVALID_IMAGE_NAME = "InvalidImageName"
    RUN_CONTAINER_ERROR = "RunContainerError"

    # From the operator, where Kubernetes gives no reason
    CONTAINER_FAILED = "ContainerFailed"  # exited with an error, and was not restarted
    HELD_BY_FINALIZER = "HeldByFinalizer"
    NODE_UNREACHABLE = "NodeUnreachable"
    SIDECAR_NOT_READY = "SidecarNotReady"


class RecoveryReason(StrEnum):
    """The archiver's reason that the promised recovery point cannot be restored."""

    NONE = ""  # it can be restored
    NO_BACKUP = "NoBackup"
    BACKUP_DAMAGED = "BackupDamaged"
    ARCHIVE_GAP = "ArchiveGap"
    ARCHIVE_DAMAGED = "ArchiveDamaged"
    ARCHIVE_LAGGING = "ArchiveLagging"
    STORE_UNAVAILABLE = "StoreUnavailable"
    NOT_CHECKED = "NotChecked"


class ReplayReason(StrEnum):
    """The states of a standby's replayer that the operator acts on."""

    REPLAYING = "Replaying"
    WAITING_FOR_SOURCE = "WaitingForSource"

    # The replay has stopped until someone intervenes.
    ARCHIVE_GAP = "ArchiveGap"
    DIVERGED = "Diverged"
    KEY_REFUSED = "KeyRefused"
    SECOND_WRITER = "SecondWriter"
    SEGMENT_DAMAGED = "SegmentDamaged"
    SOURCE_REPLACED = "SourceReplaced"
    SOURCE_RESTORED = "SourceRestored"
    UNSUPPORTED_FEATURE_LEVEL = "UnsupportedFeatureLevel"


class RoleChangeReason(StrEnum):
    """The ways in which a FaunaRoleChange ends."""

    # Completed
    APPLIED = "Applied"
    ALREADY_APPLIED = "AlreadyApplied"

    # Failed before the point of no return
    CANCELLED = "Cancelled"
    CONFLICT = "Conflict"
    CONSENT_INVALID = "ConsentInvalid"
    DEADLINE_EXCEEDED = "DeadlineExceeded"
    NO_PROGRESS = "NoProgress"
    REFUSED = "Refused"

    # Failed after it
    NOT_COMMITTED = "NotCommitted"
    OUTCOME_UNKNOWN = "OutcomeUnknown"
    SUPERSEDED = "Superseded"


# A reason that is passed on as it was read from Kubernetes, a member or a stored status. It can
# equal a member of any enum here, so compare reasons with `==`, never with `is`.
ExternalReason = NewType("ExternalReason", str)
if TYPE_CHECKING:
    # A backup, restore or role change that is not blocked reports its phase as the reason.
    AnyReason = (
        Reason
        | PodReason
        | RecoveryReason
        | ReplayReason
        | BackupPhase
        | RestorePhase
        | RoleChangePhase
        | RoleChangeReason
        | ExternalReason
    )
else:
    AnyReason = str  # msgspec cannot decode a union of string types
