"""The phases of the resources, and the operations of a FaunaCluster."""

from enum import StrEnum


class ClusterPhase(StrEnum):
    """A one-word summary of a FaunaCluster's conditions, for display."""

    BOOTSTRAPPING = "Bootstrapping"
    RUNNING = "Running"
    SCALING = "Scaling"
    UPDATING = "Updating"
    REPLACING = "Replacing"
    DEGRADED = "Degraded"
    DISK_FULL = "DiskFull"
    LEASE_EXPIRED = "LeaseExpired"
    QUORUM_LOST = "QuorumLost"  # there is no leader
    UNREACHABLE = "Unreachable"  # no member responds to the operator
    UNOBSERVED = "Unobserved"  # the operator cannot read the cluster's Kubernetes objects
    RECOVERING = "Recovering"  # a restore is in progress
    HIBERNATING = "Hibernating"
    HIBERNATED = "Hibernated"
    RESUMING = "Resuming"
    PAUSED = "Paused"
    TERMINATING = "Terminating"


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
