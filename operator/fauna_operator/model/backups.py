"""A parsed FaunaBackup, and the cluster that it is taken from.

Note: the `Record` in the status is the controller's persistent state. A value is stored there
before any Job that depends on it is created. The phases `Completed` and `Failed` are final. A final
record is also kept in an annotation, which survives a restore of the object without its status.

Invariants: users can write that annotation, so it is only a `Claim`. Nothing is copied from it into
a `Record` unless a Job then verifies it, and other controllers read only the `Record`.
"""

import hashlib
import itertools
from collections.abc import Mapping
from typing import Annotated, Any

import msgspec

from fauna_operator.model import names
from fauna_operator.model.api.backup import BackupSpec, Record
from fauna_operator.model.api.cluster.members import Storage
from fauna_operator.model.api.measurements import Work
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.api.units import LAST_S, epoch
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import (
    AnyReason,
    BackupPhase,
    ConditionStatus,
    ConditionType,
    Reason,
    RecoveryReason,
)

FINALIZER = "fauna.dev/backup-data"
KIND = "FaunaBackup"
ID_CHARS_MAX = 127  # of a backup in a store

PENDING, STORED = "Pending", "Stored"  # the values of `Record.keep_marker`
TERMINAL_PHASES = frozenset({BackupPhase.COMPLETED, BackupPhase.FAILED})

# Each level includes the checks of the levels below it.
VERIFY_LEVELS: Mapping[str, int] = {"None": 0, "Checksum": 1, "Restore": 2}
# The Job's verdicts on the log archive, each with its status of the condition ArchiveVerified.
ARCHIVE_VERDICTS: Mapping[str, ConditionStatus] = {
    Reason.INTACT: "True",
    Reason.DAMAGED: "False",
    Reason.INCOMPLETE: "Unknown",
}


class Claim(msgspec.Struct, frozen=True):
    """What the annotation `names.RECORD` says about an earlier FaunaBackup of this name."""

    uri: str = ""
    manifest_sha256: Annotated[str, msgspec.Meta(pattern=r"^([0-9a-f]{64})?\Z")] = msgspec.field(
        name="manifestSHA256", default=""
    )
    error: str = ""

    @classmethod
    def from_metadata(cls, metadata: Mapping[str, Any]) -> Claim | None:
        """Parse the annotation. Returns None if it is malformed or is for another name."""
        text = (metadata.get("annotations") or {}).get(names.RECORD, "")
        try:
            saved = msgspec.json.decode(text, type=_Annotation)
        except msgspec.DecodeError, RecursionError:
            return None
        return saved.record if saved.name == metadata["name"] else None


class _Annotation(msgspec.Struct):
    name: str
    record: Claim


def record_annotation(name: str, record: Record) -> str:
    """Return the value of `names.RECORD` for the final record of the FaunaBackup `name`."""
    saved = {"name": name, "record": with_pod_settings(record, Record())}
    return msgspec.json.encode(saved).decode()


def with_pod_settings(record: Record, source: Record | SourceCluster) -> Record:
    """Return `record` with the fields that decide what its Jobs run taken from `source`."""
    return msgspec.structs.replace(
        record,
        image=source.image,
        image_pull_policy=source.image_pull_policy,
        image_pull_secrets=source.image_pull_secrets,
        pod_template=source.pod_template,
    )


class Backup(msgspec.Struct, frozen=True):
    """A parsed FaunaBackup resource."""

    name: str
    namespace: str
    uid: str
    resource_version: str
    generation: int
    created: float  # Unix time
    spec: BackupSpec
    record: Record = Record()
    deleted: float | None = None  # the deletionTimestamp as Unix time, if it is set
    finalizers: tuple[str, ...] = ()
    progress: str = BackupPhase.PENDING  # the phase, then what an unfinished backup is waiting for
    reason: AnyReason | None = None  # the reason of the Ready condition while that is false
    claim: Claim | None = None  # None once the backup has started or failed
    restore: str = ""  # UID of the FaunaRestore whose safety backup this is
    is_scheduled: bool = False
    is_automatic: bool = False  # the operator has created it for the recovery time target

    @classmethod
    def from_resource(cls, resource: Mapping[str, Any]) -> Backup:
        """Parse a FaunaBackup. Raises `msgspec.ValidationError` if it does not match the CRD."""
        metadata = resource["metadata"]
        labels = metadata.get("labels") or {}
        deleted_at = metadata.get("deletionTimestamp")
        status = resource.get("status") or {}
        record = Record.from_resource(resource)
        ready = find_condition(status, ConditionType.READY, "False")
        is_blocked = ready.get("reason", record.phase) != record.phase
        return cls(
            name=metadata["name"],
            namespace=metadata["namespace"],
            uid=metadata["uid"],
            resource_version=metadata["resourceVersion"],
            generation=int(metadata.get("generation", 1)),
            created=epoch(metadata["creationTimestamp"]),
            spec=msgspec.convert(resource["spec"], BackupSpec, strict=True),
            record=record,
            progress=f"{record.phase}: {ready['message']}" if is_blocked else record.phase,
            reason=ready.get("reason"),
            claim=Claim.from_metadata(metadata) if record.phase == BackupPhase.PENDING else None,
            restore=(metadata.get("annotations") or {}).get(names.RESTORE, ""),
            is_scheduled=names.SCHEDULE in labels,
            is_automatic=labels.get(names.COMPONENT) == names.AUTOMATIC_BACKUP
            and labels.get(names.MANAGED_BY) == names.OPERATOR,
            deleted=epoch(deleted_at) if deleted_at else None,
            finalizers=tuple(metadata.get("finalizers", ())),
        )

    @property
    def inherited(self) -> bool:
        """Whether the resource stands for the data of an earlier one, verified or not."""
        return self.claim is not None or self.record.inherited

    @property
    def is_deleting(self) -> bool:
        """Whether the resource is being deleted, or retention is about to delete it."""
        return self.deleted is not None or self.record.expired

    @property
    def reason_to_retain(self) -> str:
        """Why a complete backup outlives this resource, or "" if it is deleted with it."""
        if self.spec.keep:
            return "spec.keep is true"
        if self.record.expired:
            return ""
        if self.spec.deletion_policy == "Retain":
            return "deletionPolicy is Retain"
        return "the store still records spec.keep" if self.record.keep_marker else ""

    @property
    def is_marker_current(self) -> bool:
        """Whether the store agrees with `spec.keep`. Only a completed backup has a marker."""
        wanted = STORED if self.spec.keep else ""
        return self.record.phase != BackupPhase.COMPLETED or self.record.keep_marker == wanted

    @property
    def is_storing_keep(self) -> bool:
        """Whether the resource has to stay until the store records `spec.keep`."""
        return self.spec.keep and self.record.keep_marker == PENDING

    @property
    def depends_on_protection(self) -> bool:
        """Whether only the cluster's deletion protection can keep a deletion from its data."""
        return not self.reason_to_retain and not self.record.expired

    @property
    def needs_finalizer(self) -> bool:
        """Whether a deletion removes data or an incomplete upload, apart from any protection."""
        if self.record.phase == BackupPhase.COMPLETED:
            return not self.reason_to_retain or self.is_storing_keep
        has_ended_empty = self.record.phase == BackupPhase.FAILED and not self.record.started_at
        return not (self.inherited or has_ended_empty)

    @property
    def has_finalizer(self) -> bool:
        """Whether the resource carries the operator's finalizer."""
        return FINALIZER in self.finalizers

    @property
    def backup_id(self) -> str:
        """The ID under which this resource takes a backup. A reused name gets another ID."""
        return f"{self.name}-{hashlib.sha256(self.uid.encode()).hexdigest()[:8]}"

    @property
    def stored_id(self) -> str:
        """The ID of the data that the resource stands for, or claims to."""
        claimed = self.claim.uri.rpartition("/")[2][:ID_CHARS_MAX] if self.claim is not None else ""
        return self.record.backup_id or claimed or self.backup_id

    @property
    def backup_job_name(self) -> str:
        """The name of the Job that takes the backup."""
        return f"{self.name}-backup"

    @property
    def delete_job_name(self) -> str:
        """The name of the Job that deletes the backup data."""
        return f"{self.name}-delete"

    @property
    def keep_job_name(self) -> str:
        """The name of the Job that records `spec.keep` in the store."""
        return f"{self.name}-keep"


class SourceCluster(msgspec.Struct, frozen=True):
    """The parts of a FaunaCluster that its backups depend on."""

    name: str
    cluster_id: str = ""  # "" until the cluster has an identity
    incarnation: int = 0
    available: bool = False
    hibernated: bool = False  # according to the spec
    protected: bool = False  # `spec.deletionProtection`
    hosts: tuple[str, ...] = ()  # the members' DNS names
    storage: BackupStore | None = None  # includes `subpath`
    root_storage: BackupStore | None = None  # as in the FaunaObjectStore
    store_problem: str = ""  # why a store that the spec refers to is not in effect
    archives: bool = False  # whether log archiving is enabled
    subpath: str = ""  # the subfolder of any store that this cluster writes to
    image: str = ""
    image_pull_policy: str = ""
    image_pull_secrets: tuple[str, ...] = ()
    pod_template: Mapping[str, Any] = {}  # for the Jobs that take and delete backups
    template_error: str = ""  # why that template is invalid; "" if it is valid
    scratch: Storage | None = None  # the classes of a backup's scratch PVC; None for an `emptyDir`
    volume_size: str = ""  # of a member, including automatic growth
    state_bytes: int = 0  # of a member; 0 until one has reported it


Micros = Annotated[int, msgspec.Meta(ge=0, le=int(LAST_S) * 1_000_000)]  # since the Unix epoch


class RestoreWork(msgspec.Struct, frozen=True):
    """The backup that a restore loads, and the log that it replays after that."""

    backup: Work
    log: Work

    def __post_init__(self) -> None:
        counts = (*msgspec.structs.astuple(self.backup), *msgspec.structs.astuple(self.log))
        if not all(0 <= count < 2**63 for count in counts):
            raise ValueError("an amount of data is out of range")


class Recovery(msgspec.Struct, frozen=True):
    """What the archiver has found in the store. The defaults describe an unchecked store."""

    checked_us: Micros = 0
    windows: tuple[tuple[Micros, Micros], ...] = ()  # the recoverable times, in ascending order
    reason: RecoveryReason = RecoveryReason.NOT_CHECKED
    message: str = ""
    needs_backup: bool = False  # a new backup would remove the reason
    needs_other_keys: bool = False  # some backups are in no window only for lack of their key
    latest: RestoreWork | None = None  # for the latest point; None if it has no backup
    needed_backups: frozenset[str] = frozenset()  # the IDs of those that no earlier one can replace
    replaceable_backups: frozenset[str] = frozenset()  # the IDs of the other usable ones
    archived_backups: frozenset[str] = frozenset()  # the IDs of those in an archive storage class

    def __post_init__(self) -> None:
        ends = list(itertools.chain.from_iterable(self.windows))
        if ends != sorted(ends) or (not self.reason and (self.needs_backup or not ends)):
            raise ValueError("the windows are out of order, or contradict the reason")


class ArchiverReport(msgspec.Struct, frozen=True):
    """The parts of the archiver's `GET /status` that the operator uses."""

    cluster_id: str
    incarnation: int = 0
    archived_index: int = 0
    recovery: Recovery = Recovery()


def store_hash(cluster_id: str, storage: BackupStore | None) -> str:
    """Return the hash that ties the recoverable times in a status to a cluster and its store."""
    return names.digest([cluster_id, storage])
