"""The phases of the resources, and the operations of a FaunaCluster."""

from enum import StrEnum


class ClusterPhase(StrEnum):
    """A one-word summary of a FaunaCluster's conditions, for display."""

    STARTING = "Starting"  # for the first time, or after hibernation
    RESTORING = "Restoring"
    RUNNING = "Running"
    UPDATING = "Updating"  # members are being added, removed, replaced or restarted
    DEGRADED = "Degraded"
    READ_ONLY = "ReadOnly"
    UNAVAILABLE = "Unavailable"
    STOPPING = "Stopping"  # for hibernation or deletion
    HIBERNATED = "Hibernated"
    PAUSED = "Paused"
    UNKNOWN = "Unknown"  # the operator cannot read the cluster's Kubernetes objects


class BackupPhase(StrEnum):
    """The phase of a FaunaBackup. Completed and Failed are final."""

    PENDING = "Pending"
    RUNNING = "Running"
    COMPLETED = "Completed"
    FAILED = "Failed"
    DELETING = "Deleting"  # reported while the data is deleted; the record does not change


class RestorePhase(StrEnum):
    """The phases of a FaunaRestore, in the order in which they can occur."""

    PENDING = "Pending"
    VALIDATING = "Validating"
    AWAITING_CONSENT = "AwaitingConsent"  # a quorum recovery has it after a first `ACCEPTED`
    SAFETY_BACKUP = "SafetyBackup"
    CREATING = "Creating"  # only for a new cluster
    LOADING = "Loading"  # only for one database
    ACCEPTED = "Accepted"  # the cluster controller writes the status from here on
    FENCING = "Fencing"  # the old members are being stopped
    RESTORING = "Restoring"
    STARTING = "Starting"  # the restore can no longer be cancelled
    SCALING_UP = "ScalingUp"
    COMPLETED = "Completed"
    FAILED = "Failed"


class RoleChangePhase(StrEnum):
    """The phases of a FaunaRoleChange, in the order in which they can occur."""

    PENDING = "Pending"
    AWAITING_CONSENT = "AwaitingConsent"
    PREPARING = "Preparing"
    COMMITTING = "Committing"  # the request can no longer be cancelled
    COMPLETED = "Completed"
    FAILED = "Failed"


class TenantState(StrEnum):
    """The access of a namespace to its databases in a shared FaunaCluster."""

    ACTIVE = "Active"
    APPROVED = "Approved"  # it is about to take over the databases of its predecessor
    NOT_APPROVED = "NotApproved"  # another namespace with its name owns the databases
    NOT_ALLOWED = "NotAllowed"
    NAMESPACE_DELETED = "NamespaceDeleted"
    DETACHED = "Detached"  # an administrator has renamed the parent database
    UNKNOWN = "Unknown"  # a lookup has failed, so no key is revoked


class OperationType(StrEnum):
    """The kind of multi-step change that `status.operation` reports."""

    BOOTSTRAP = "Bootstrap"
    ADD_MEMBER = "AddMember"
    REMOVE_MEMBER = "RemoveMember"
    REPLACE_MEMBER = "ReplaceMember"
    ROLLOUT = "Rollout"
    HIBERNATE = "Hibernate"


class OperationStep(StrEnum):
    """The step that an operation has reached."""

    FIRST_MEMBER = "FirstMember"
    INITIALIZE = "Initialize"
    ENABLE_WRITES = "EnableWrites"
    ALLOCATE_MEMBER_ID = "AllocateMemberID"
    ADD_LEARNER = "AddLearner"
    CATCH_UP = "CatchUp"
    PROMOTE = "Promote"
    SWAP = "Swap"
    DRAIN = "Drain"
    REMOVE = "Remove"
    COMMIT = "Commit"  # a membership change is being committed
    TRANSFER = "Transfer"  # of leadership
    STOP_POD = "StopPod"
    QUARANTINE_VOLUME = "QuarantineVolume"
    WAIT_FOR_READY = "WaitForReady"
    STUCK = "Stuck"
