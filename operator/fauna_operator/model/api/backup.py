"""The FaunaBackup resource."""

from collections.abc import Mapping
from typing import Annotated, Any, Literal

import msgspec

from fauna_operator.model.api.common import (
    ClusterRef,
    Condition,
    Duration,
    Int32,
    Int64,
    Quantity,
    Time,
    decode_status,
    duration_range,
    has_foreign_status,
    quantity_min,
)
from fauna_operator.model.api.markers import (
    INTERNAL,
    Column,
    CustomResource,
    KeyedBy,
    OneOf,
    Range,
    Rule,
    marked,
)
from fauna_operator.model.api.measurements import Measurements
from fauna_operator.model.api.sources import ExternalBackup
from fauna_operator.model.api.stores import BackupStore, StoreRef
from fauna_operator.model.enums import BackupPhase

Verify = Literal["None", "Checksum", "Restore"]


class BackupSpec(msgspec.Struct, frozen=True, rename="camel"):
    """The backup to take. Only `deletionPolicy` and `keep` can be changed."""

    cluster_ref: ClusterRef
    """The FaunaCluster to back up."""

    store_ref: StoreRef | None = None
    """The FaunaObjectStore to write to. If omitted, it is that of the cluster's `spec.backup`."""

    target: Literal["PreferReplica", "Leader"] = "PreferReplica"
    """The member to read from. `PreferReplica` uses the leader only when no other member is
    available."""

    verify: Verify = "Checksum"
    """How the backup is verified before it is marked Completed. `Checksum` reads every part back.
    `Restore` also restores the backup into a scratch directory and compares state hashes. With
    `Restore`, and in a scheduled backup also with `Checksum`, the recent log archive is replayed.
    See the condition ArchiveVerified."""

    timeout: Annotated[Duration, duration_range("1m", "168h")] = "6h"
    """How long the backup may wait to start, and then how long it may run, including retries. It
    must be between 1m and 168h."""

    backoff_limit: Annotated[Int32, Range(min=0, max=10)] = 3
    """The number of retries after a failed attempt, unless its failure is permanent."""

    bandwidth_limit: Annotated[Quantity, quantity_min("1Mi")] | None = None
    """The most data that each step reads or writes per second, such as `50Mi`. If omitted, there is
    no limit."""

    deletion_policy: Literal["Delete", "Retain"] = "Retain"
    """What happens to the stored backup when you delete the FaunaBackup. `Retain` leaves it in the
    store. `Delete` removes it, unless the cluster has `spec.deletionProtection`. Retention applies
    with either value."""

    keep: bool = False
    """Exempt the stored backup from retention and from `deletionPolicy: Delete`."""

    allow_unhealthy_cluster: bool = False
    """Attempt the backup even if the cluster's Available condition is not True."""


class RecordedRetention(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The retention policy that is stored with a backup."""

    schedule: str = ""
    """The FaunaScheduledBackup that took the backup. Absent for a base backup."""

    run_time: Time = ""
    """The time of the run. Absent if that is not a time of the schedule, as with `immediate`."""

    keep_last: int = 1
    """The schedule's `retention.keepLast`."""

    max_age: str = ""
    """The schedule's `retention.maxAge`."""


class Record(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The facts about a backup that are persisted in its status.

    The fields up to `started_at` are written before the Job is created, and the rest when it ends.
    The image, pod template and storage are copied from the cluster, so that the data can still be
    deleted after the cluster is gone.
    """

    backup_id: str = msgspec.field(name="backupID", default="")
    """The ID of the backup in the storage location. It never changes."""

    cluster_id: str = msgspec.field(name="clusterID", default="")
    """The ID of the cluster that was backed up."""

    incarnation: int = 0
    """The cluster's incarnation at the time of the backup."""

    image: Annotated[str, INTERNAL] = ""
    """The container image of the backup's Jobs. It is recorded so that the data can be deleted
    after the cluster is gone."""

    image_pull_policy: Annotated[str, INTERNAL] = ""
    """The image pull policy of the backup's Jobs."""

    image_pull_secrets: Annotated[tuple[str, ...], INTERNAL] = ()
    """The image pull Secrets of the backup's Jobs."""

    pod_template: Annotated[Mapping[str, Any], INTERNAL] = {}
    """The cluster's pod template for backups at the start of this backup. The Job that deletes the
    data uses it if the cluster no longer exists."""

    storage: Annotated[BackupStore | None, INTERNAL] = None
    """The spec that the FaunaObjectStore had when the backup started."""

    uri: str = ""
    """The URI of the backup's data."""

    retention: Annotated[RecordedRetention | None, INTERNAL] = None
    """The policy under which the stored backup expires if this FaunaBackup is deleted. Absent for a
    manual backup, which never expires, and for an inherited one, which keeps its policy."""

    started_at: Time = ""
    """The time when the backup started."""

    scratch_bytes: Annotated[Int64, INTERNAL] = 0
    """The scratch space that a Job has asked for, because its reservation was too small for the
    data. The later Jobs reserve it."""

    attempts: int = 0
    """The number of attempts made."""

    completed_at: Time = ""
    """The time when the backup completed or failed. For a verified inherited backup, it is the time
    when the original backup was started."""

    member: str = ""
    """The member that the snapshot was read from."""

    snapshot_index: Int64 = 0
    """The Raft index of the last entry in the backup."""

    snapshot_term: Int64 = 0
    """The Raft term of the last entry in the backup."""

    snapshot_time: Time = ""
    """The time of the last write in the backup. For an idle cluster, it is earlier than
    `startedAt`."""

    size: str = ""
    """The compressed size in the storage location, as a rounded quantity such as `1.2Gi`."""

    data_size: str = ""
    """The uncompressed size of the data, as a rounded quantity."""

    parts: int = 0
    """The number of data files in the backup."""

    document_count: Int64 = 0
    """The number of documents in the backup."""

    state_hash: str = ""
    """The hash of the database state in the backup."""

    manifest_sha256: str = msgspec.field(name="manifestSHA256", default="")
    """The SHA-256 digest of the backup's manifest."""

    verified: Annotated[str, OneOf("None", "Checksum", "Restore")] = ""
    """The verification that the backup has passed."""

    verified_at: Time = ""
    """The time when the backup was verified."""

    measurements: Measurements | None = None
    """How long each step of the verification took. The cluster's recovery time is estimated from
    it."""

    archive_check: Annotated[str, INTERNAL] = ""
    """The outcome of replaying the log archive since the two previous backups. It does not affect
    this backup. Absent if the archive was not to be checked."""

    archive_check_message: Annotated[str, INTERNAL] = ""
    """What the check of the log archive found, or why it stopped early."""

    error: str = ""
    """The reason why the backup failed."""

    inherited: bool = False
    """Whether this resource stands for the backup that its annotation `fauna.dev/record` describes.
    Its Job then verifies that backup and takes no new one."""

    keep_marker: Annotated[str, OneOf("Pending", "Stored")] = ""
    """`Stored` once the store records `spec.keep`, which then outlasts this FaunaBackup. `Pending`
    while a Job adds or removes that record."""

    expired: bool = False
    """Whether retention has selected the backup. The operator then deletes the FaunaBackup and its
    data, unless `spec.keep` is true."""

    @classmethod
    def from_resource(cls, resource: Mapping[str, Any]) -> Record:
        """Return the record in a FaunaBackup's status, unless that belongs to another UID."""
        status = {} if has_foreign_status(resource) else resource.get("status") or {}
        return decode_status(status, cls)

    @property
    def as_source(self) -> ExternalBackup | None:
        """The data to restore from, or None unless the backup has completed."""
        if self.phase != BackupPhase.COMPLETED or self.storage is None:
            return None
        return ExternalBackup(
            self.storage, self.cluster_id, self.backup_id, manifest_sha256=self.manifest_sha256
        )

    @property
    def is_rejected_claim(self) -> bool:
        """Whether no data of the earlier resource was found. It says nothing about the cluster."""
        return self.inherited and self.phase == BackupPhase.FAILED

    @property
    def phase(self) -> BackupPhase:
        """The phase that the timestamps and the error imply. It only moves forward."""
        if self.completed_at:
            return BackupPhase.FAILED if self.error else BackupPhase.COMPLETED
        return BackupPhase.RUNNING if self.started_at else BackupPhase.PENDING


@marked(
    Rule(
        "!has(oldSelf.phase) || oldSelf.phase != 'Completed' || !has(self.phase)"
        " || self.phase in ['Completed', 'Deleting']",
        "a completed backup cannot return to an earlier phase",
    ),
    Rule(
        "!has(oldSelf.backupID) || !has(self.backupID) || self.backupID == oldSelf.backupID",
        "status.backupID is immutable once set",
    ),
)
class BackupStatus(Record, frozen=True, rename="camel", omit_defaults=True):
    """The progress and result of the backup."""

    observed_generation: Int64 = 0
    """The `metadata.generation` that this status describes."""

    observed_uid: Annotated[str, INTERNAL] = msgspec.field(name="observedUID", default="")
    """The `metadata.uid` that this status describes. The operator discards a status that a restore
    tool has copied from another resource."""

    reported_phase: BackupPhase | None = msgspec.field(name="phase", default=None)
    """The phase of the backup."""

    conditions: Annotated[tuple[Condition, ...], KeyedBy("type")] = ()
    """The backup's conditions. Ready is true once it has completed, and Stalled if it has failed
    or needs intervention. The others are Reconciling, Verified and ArchiveVerified."""


def _immutable_except(*mutable: str) -> Rule:
    fields = (each for each in msgspec.structs.fields(BackupSpec) if each.name not in mutable)
    unchanged = (
        f"has(self.{name}) == has(oldSelf.{name})"
        f" && (!has(self.{name}) || self.{name} == oldSelf.{name})"
        for name in (each.encode_name for each in fields)
    )
    advice = "create another FaunaBackup"
    return Rule(" && ".join(unchanged), f"only deletionPolicy and keep can be changed; {advice}")


FAUNA_BACKUP = CustomResource(
    kind="FaunaBackup",
    short_name="fbackup",
    description=(
        "A FaunaBackup is one backup of a FaunaCluster, stored in an object store or on a volume."
    ),
    spec=Annotated[BackupSpec, _immutable_except("deletion_policy", "keep")],
    status=BackupStatus,
    rules=(
        Rule(
            "self.metadata.name.size() <= 52",
            "the name must be at most 52 characters long, because Job names are derived from it",
        ),
        Rule(
            "self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')",
            "the name must not contain dots, because Job names are derived from it",
        ),
    ),
    columns=(
        Column("Cluster", ".spec.clusterRef.name"),
        Column("Phase", ".status.phase"),
        Column("Size", ".status.size"),
        Column("Verified", ".status.verified"),
        Column("Age", ".metadata.creationTimestamp", "date"),
        Column("Reason", '.status.conditions[?(@.type=="Ready")].reason', wide=True),
        Column("Index", ".status.snapshotIndex", "integer", wide=True),
        Column("Snapshot", ".status.snapshotTime", "date", wide=True),
        Column("Member", ".status.member", wide=True),
        Column("URI", ".status.uri", wide=True),
        Column("Message", '.status.conditions[?(@.type=="Ready")].message', wide=True),
    ),
)
