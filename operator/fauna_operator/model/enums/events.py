"""The reasons of the Kubernetes Events that the operator emits."""

from enum import StrEnum


class EventReason(StrEnum):
    """The reason of an Event. A few repeat the reason of the condition that they announce."""

    # Members and leadership
    MEMBER_ADDED = "MemberAdded"
    MEMBER_PROMOTED = "MemberPromoted"
    MEMBER_REMOVED = "MemberRemoved"
    MEMBER_REPLACED = "MemberReplaced"
    MEMBER_QUARANTINED = "MemberQuarantined"
    MEMBER_CANNOT_START = "MemberCannotStart"
    UNSUPPORTED_VERSION = "UnsupportedVersion"
    LEADER_TRANSFERRED = "LeaderTransferred"
    LEADER_CHANGED = "LeaderChanged"
    OPERATOR_CHANGED = "OperatorChanged"
    OPERATOR_OVERLAP = "OperatorOverlap"
    QUORUM_LOST = "QuorumLost"
    QUORUM_RESTORED = "QuorumRestored"

    # Operations
    ROLLOUT_STARTED = "RolloutStarted"
    ROLLOUT_FINISHED = "RolloutFinished"
    ROLLOUT_PAUSED = "RolloutPaused"  # a pod template was recorded as failed
    STEP_BLOCKED = "StepBlocked"
    DRAIN_BLOCKED = "DrainBlocked"
    VOLUME_ON_CORDONED_NODE = "VolumeOnCordonedNode"
    HIBERNATED = "Hibernated"
    RESUMED = "Resumed"

    # Certificates and the root secret
    CA_ROTATION_STARTED = "CARotationStarted"
    CA_PUBLISHED = "CAPublished"
    CA_SWITCHED = "CASwitched"
    CA_DROPPED = "CADropped"
    CA_ROTATION_FINISHED = "CARotationFinished"
    SERVICE_NAME_MISSING = "ServiceNameMissing"
    ROOT_SECRET_ROTATING = "RootSecretRotating"
    ROOT_SECRET_ROTATED = "RootSecretRotated"
    ROOT_SECRET_REGENERATED = "RootSecretRegenerated"
    ROOT_SECRET_MISSING = "RootSecretMissing"
    ROOT_SECRET_INVALID = "RootSecretInvalid"

    # Volumes
    VOLUME_NEARLY_FULL = "VolumeNearlyFull"
    VOLUME_FULL = "VolumeFull"
    WRITES_REFUSED = "WritesRefused"
    WRITES_RESUMED = "WritesResumed"
    VOLUME_EXPANSION_REQUESTED = "VolumeExpansionRequested"
    MODIFY_FAILED = "ModifyFailed"
    RESIZE_FAILED = "ResizeFailed"
    RESIZE_REFUSED = "ResizeRefused"
    VOLUMES_ADOPTED = "VolumesAdopted"
    VOLUME_QUARANTINED = "VolumeQuarantined"
    VOLUME_DELETED = "VolumeDeleted"

    # The backups and restores of a cluster
    RECOVERABLE = "Recoverable"
    NOT_RECOVERABLE = "NotRecoverable"
    BASE_BACKUP_STARTED = "BaseBackupStarted"
    BASE_BACKUP_REFUSED = "BaseBackupRefused"
    AUTOMATIC_BACKUP_STARTED = "AutomaticBackupStarted"
    AUTOMATIC_BACKUP_REFUSED = "AutomaticBackupRefused"
    RESTORE_STARTED = "RestoreStarted"
    RESTORE_FINISHED = "RestoreFinished"
    RESTORE_FAILED = "RestoreFailed"
    AUTO_RESTORE_STARTED = "AutoRestoreStarted"
    AUTO_RESTORE_FINISHED = "AutoRestoreFinished"
    AUTO_RESTORE_FAILED = "AutoRestoreFailed"
    EXISTING_BACKUPS = "ExistingBackups"
    SOURCE_STILL_ARCHIVING = "SourceStillArchiving"
    BACKUP_CHECK_FAILED = "BackupCheckFailed"
    ROLE_NOT_CONFIRMED = "RoleNotConfirmed"
    EXISTING_BACKUPS_RESTORED = "ExistingBackupsRestored"

    # Standbys
    DEMOTED = "Demoted"
    DEMOTION_ARCHIVED = "DemotionArchived"
    PROMOTED = "Promoted"
    REPLAY_STOPPED = "ReplayStopped"
    REPLAYER_REFUSED = "ReplayerRefused"

    # FaunaRoleChange
    ROLE_CHANGE_ADVANCED = "RoleChangeAdvanced"
    ROLE_CHANGE_COMPLETED = "RoleChangeCompleted"
    ROLE_CHANGE_FAILED = "RoleChangeFailed"
    TOO_LATE_TO_CANCEL = "TooLateToCancel"

    # FaunaBackup
    BACKUP_SUCCEEDED = "BackupSucceeded"
    BACKUP_FAILED = "BackupFailed"
    BACKUP_DATA_RETAINED = "BackupDataRetained"

    # Shared clusters
    TENANT_DISABLED = "TenantDisabled"
    TENANT_ENABLED = "TenantEnabled"
    TENANT_KEYS_REVOKED = "TenantKeysRevoked"
    TENANT_TRANSFERRED = "TenantTransferred"

    # FaunaDatabase
    DATABASE_ADOPTED = "DatabaseAdopted"
    DATABASE_APPLIED = "DatabaseApplied"
    DATABASE_DELETED = "DatabaseDeleted"
    DATABASE_RETAINED = "DatabaseRetained"
    SCHEMA_APPLIED = "SchemaApplied"
    SOURCE_DISABLED = "SourceDisabled"
    SOURCE_REOPENED = "SourceReopened"
    KEY_ISSUED = "KeyIssued"
    KEY_ROLE_CHANGED = "KeyRoleChanged"
    KEY_REVOKED = "KeyRevoked"
    UNMANAGED_ADMIN_KEYS = "UnmanagedAdminKeys"
    CHANGE_REFUSED = "ChangeRefused"
    CREATE_REFUSED = "CreateRefused"
    DATA_LOSS_NOT_CONFIRMED = "DataLossNotConfirmed"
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
    SCHEMA_WARNINGS = "SchemaWarnings"
    SECRET_CONFLICT = "SecretConflict"
