"""The command that a condition names when it needs a person."""

from fauna_operator.model.enums import (
    AnyReason,
    PodReason,
    Reason,
    RecoveryReason,
    ReplayReason,
    RestorePhase,
)
from fauna_operator.model.limits import TEXT_BYTES_MAX, truncated

EDIT = "To correct the spec, run: kubectl -n {namespace} edit {kind} {name}"
EVENTS = "To find the cause, run: kubectl -n {namespace} events --types=Warning"
LIMITS = (
    "Correct the quota or the policy, or revert the change. To see the limits, run: "
    "kubectl -n {namespace} describe resourcequota,limitrange"
)
LOGS = "To find the cause, run: kubectl fauna -n {namespace} logs {name}"
PODS = "To check the pods, run: kubectl -n {namespace} describe pods -l fauna.dev/cluster={name}"
RECOVER = (
    "If the missing members cannot return, see what a recovery would keep: "
    "kubectl fauna -n {namespace} backup restore --survivor auto --in-place {name}"
)
BACKUPS = "To list the backups, run: kubectl fauna -n {namespace} backup list {name}"
STORES = "To check the stores, run: kubectl -n {namespace} describe faunaobjectstores"
VOLUMES = (
    "To check the volumes, run: kubectl -n {namespace} describe pvc -l fauna.dev/cluster={name}"
)
SECRETS = "To check the Secrets, run: kubectl -n {namespace} get secrets"
CONFIRM = (
    "Run: kubectl -n {namespace} patch {kind} {name} --type merge -p 'spec: {{confirm: CODE}}'"
)
ROLE = "To check the role, run: kubectl fauna -n {namespace} status {name}"
CLUSTERS = "To list the clusters, run: kubectl -n {namespace} get faunaclusters"
DATABASES = "To list the declared databases, run: kubectl -n {namespace} get faunadatabases"
ARCHIVER = "To find the cause, run: kubectl -n {namespace} logs deployment/{name}-archive"
REPLAYER = "To find the cause, run: kubectl -n {namespace} logs deployment/{name}-replay"
RESEED = "To see what a reseed discards, run: kubectl fauna -n {namespace} standby reseed {name}"

# A resource with one of these reasons needs a person, even if it is not Stalled.
COMMANDS: dict[AnyReason, str] = {
    PodReason.FAILED_CREATE: LIMITS,
    Reason.CHANGE_REFUSED: LIMITS,
    Reason.CREATE_REFUSED: LIMITS,
    Reason.CLUSTER_NOT_FOUND: CLUSTERS,
    Reason.DATA_LOSS_NOT_CONFIRMED: CONFIRM,
    Reason.DATABASE_MISSING: CONFIRM,
    Reason.DATABASE_MOVED: EDIT,
    Reason.DATABASE_NOT_WRITABLE: EDIT,
    Reason.DATABASE_REFUSED: DATABASES,
    Reason.DEPENDENCY_MISSING: STORES,
    Reason.DUPLICATE_DATABASE: EDIT,
    Reason.INVALID_SCHEDULE: EDIT,
    Reason.MOVE_BLOCKED: EDIT,
    Reason.NAMESPACE_NOT_ALLOWED: DATABASES,
    Reason.NAMESPACE_NOT_APPROVED: DATABASES,
    Reason.NO_CLUSTER: CLUSTERS,
    Reason.NO_STORAGE: STORES,
    Reason.OBJECT_TOO_LARGE: EDIT,
    Reason.ROLE_NOT_FOUND: EDIT,
    Reason.SCHEMA_NOT_FOUND: EDIT,
    Reason.SCHEMA_WARNINGS: EDIT,
    Reason.SECRET_CONFLICT: SECRETS,
    Reason.STORE_NOT_FOUND: STORES,
    RestorePhase.AWAITING_CONSENT: CONFIRM,
}
CLUSTER_COMMANDS: dict[AnyReason, str] = {
    **COMMANDS,
    PodReason.CRASH_LOOP_BACK_OFF: LOGS,
    Reason.AUTO_RESTORE_BLOCKED: BACKUPS,
    Reason.BACKUP_CHECK_FAILED: STORES,
    Reason.BACKUP_NOT_FOUND: EDIT,
    Reason.BACKUP_SECRET_SHARED: STORES,
    Reason.CA_SECRET_MISSING: SECRETS,
    Reason.DISK_FULL: EDIT,
    Reason.EXISTING_BACKUPS: EDIT,
    Reason.FENCED: RESEED,
    Reason.FENCING_CREDENTIALS_UNPROVED: SECRETS,
    Reason.FENCING_RECORD_UNUSABLE: STORES,
    Reason.HIBERNATION_BLOCKED: VOLUMES,
    Reason.IDENTITY_MISMATCH: VOLUMES,
    Reason.INCONSISTENT_VOLUMES: VOLUMES,
    Reason.INVALID_MAINTENANCE_WINDOW: EDIT,
    Reason.INVALID_POD_TEMPLATE: EDIT,
    Reason.MODIFY_FAILED: EDIT,
    Reason.NO_LEADER: LOGS,
    Reason.NO_REPLAYER: REPLAYER,
    Reason.NO_SOURCE: EDIT,
    Reason.NOT_ALLOWED: EDIT,
    Reason.QUORUM_LOST: RECOVER,
    Reason.REMOVE_BLOCKED: PODS,
    Reason.REPLACE_BLOCKED: (
        "To replace it regardless of the limits, run: "
        "kubectl fauna -n {namespace} member replace {name} MEMBER"
    ),
    Reason.RESIZE_FAILED: EDIT,
    Reason.RESIZE_REFUSED: VOLUMES,
    Reason.ROLE_NOT_CONFIRMED: EDIT,
    Reason.ROLLOUT_STUCK: EDIT,
    Reason.ROOT_SECRET_INVALID: SECRETS,
    Reason.ROOT_SECRET_MISSING: SECRETS,
    Reason.SERVER_SECRET_UNUSABLE: SECRETS,
    Reason.SPEC_CONTRADICTS_FENCING: EDIT,
    Reason.SPEC_CONTRADICTS_ROLE: EDIT,
    Reason.STORE_UNSUITABLE: STORES,
    Reason.UNREACHABLE: PODS,
    Reason.UNSCHEDULABLE: PODS,
    Reason.VOLUME_FULL: EDIT,
    Reason.VOLUME_LOST: f"{RECOVER}. {BACKUPS}",
    Reason.VOLUME_NEARLY_FULL: EDIT,
    ReplayReason.ARCHIVE_GAP: RESEED,
    ReplayReason.DIVERGED: RESEED,
    ReplayReason.KEY_REFUSED: STORES,
    ReplayReason.SECOND_WRITER: REPLAYER,
    ReplayReason.SEGMENT_DAMAGED: RESEED,
    ReplayReason.SOURCE_REPLACED: RESEED,
    ReplayReason.SOURCE_RESTORED: RESEED,
    ReplayReason.UNSUPPORTED_FEATURE_LEVEL: EDIT,
}
# For the conditions about backups, in which ArchiveGap has another meaning.
ARCHIVE_COMMANDS: dict[AnyReason, str] = {
    **COMMANDS,
    Reason.EXPIRY_FAILED: STORES,
    Reason.LAST_BACKUP_FAILED: BACKUPS,
    Reason.RECOVERY_TIME_UNREACHABLE: EDIT,
    RecoveryReason.ARCHIVE_LAGGING: ARCHIVER,
    RecoveryReason.STORE_UNAVAILABLE: STORES,
}

Subject = tuple[str, str, str]  # the kind, the namespace and the name of a resource


def with_next_command(subject: Subject, reason: AnyReason, message: str) -> str:
    """Return a message that ends with the command for its reason, unless it already names one."""
    commands = CLUSTER_COMMANDS if subject[0] == "FaunaCluster" else COMMANDS
    return with_command(subject, commands.get(reason, EVENTS), message)


def with_command(subject: Subject, template: str, message: str) -> str:
    """Return a message that ends with the given command, unless it already names one."""
    if "kubectl " in message:
        return message
    kind, namespace, name = subject
    advice = ". " + template.format(kind=kind.lower(), namespace=namespace, name=name)
    return truncated(message.rstrip("."), TEXT_BYTES_MAX - len(advice)) + advice
