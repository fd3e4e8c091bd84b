"""The results that commands print as JSON and write to the container's termination message.

The operator and `kubectl fauna` decode them with types of their own, so a field cannot be renamed
or removed. `tests/contracts/job_results.json` records an example of each, and both programs are
tested against it. A field that is `UNSET` is left out. Timestamps are in Unix microseconds.
"""

from typing import Literal

from msgspec import UNSET, Struct, UnsetType, field

from faunadb.backup.create import Verify
from faunadb.backup.manifest import Manifest
from faunadb.backup.replay import Target
from faunadb.backup.work import Measurement, Step
from faunadb.model.loads import Load
from faunadb.model.role import Role

ArchiveVerdict = Literal["Intact", "Damaged", "Incomplete"]


class BackupResult(Struct, frozen=True):
    """The result of `backup create` and `backup verify`."""

    backup_id: str
    cluster_id: str
    incarnation: int
    member: str
    created: str  # RFC 3339
    term: int
    index: int
    txn_ts: int
    size_bytes: int
    stored_bytes: int
    parts: int
    documents: int
    state_hash: str
    manifest_sha256: str
    verified: Verify
    measurements: dict[Step, Measurement] = {}  # of the steps that the verification has completed
    # From `backup create --verify-archive-until`.
    archive: ArchiveVerdict | UnsetType = UNSET
    archive_detail: str | UnsetType = UNSET
    # From `backup verify --restore`, unless it skips the archive.
    backups_verified: int | UnsetType = UNSET
    hashes_compared: int | UnsetType = UNSET

    @classmethod
    def of(cls, manifest: Manifest, verified: Verify) -> BackupResult:
        """Summarize a backup that has passed the verification `verified`."""
        return cls(
            backup_id=manifest.backup_id,
            cluster_id=manifest.cluster_id,
            incarnation=manifest.incarnation,
            member=manifest.member,
            created=manifest.created,
            term=manifest.term,
            index=manifest.index,
            txn_ts=manifest.last_ts,
            size_bytes=manifest.size_bytes(),
            stored_bytes=manifest.stored_bytes(),
            parts=len(manifest.parts),
            documents=sum(manifest.documents.values()),
            state_hash=manifest.state_hash,
            manifest_sha256=manifest.sha256,
            verified=verified,
        )


class DeletionResult(Struct, frozen=True):
    """The result of `backup delete`."""

    cluster_id: str
    backup_id: str
    objects_removed: int


class KeepResult(Struct, frozen=True):
    """The result of `backup keep`."""

    backup_id: str
    kept: bool


class MoveResult(Struct, frozen=True):
    """The result of `backup mark-moved`."""

    cluster_id: str


class ExpiryResult(Struct, frozen=True):
    """The result of `backup expire`: numbers of backups. The log has their IDs."""

    marked: int
    deleted: int


class PruneResult(Struct, frozen=True):
    """The result of `backup prune`."""

    dry_run: bool  # must be first, because the plugin finds the result in the pod's log by it
    folder: str
    cluster: str  # "" if the data has no readable name
    backups: int
    objects: int
    stored_bytes: int
    last_active: str  # RFC 3339; "" if it is unknown


class FoundSource(Struct, frozen=True):
    """The latest restorable point of an earlier cluster, in the form of the operator's status."""

    cluster_id: str = field(name="clusterID")
    backup_id: str = field(name="backupID")
    index: int
    time: str  # RFC 3339
    subfolder: str


class SearchResult(Struct, frozen=True):
    """The result of `backup find-cluster`. The last three states need `--for-restore`."""

    state: Literal["absent", "found", "archiving", "restorable", "failed"]
    detail: str | UnsetType = UNSET  # unless it is absent, or with `--role-only`
    source: FoundSource | UnsetType = UNSET  # if it is restorable
    role: Role | UnsetType = UNSET  # if it is restorable, or found with `--role-only`
    has_moved: bool | UnsetType = UNSET  # with `role`: whether another store may have a later one
    loss: str | UnsetType = UNSET  # with `source`: why it lacks writes that the store shows, or ""


class DryRunResult(Struct, frozen=True):
    """The result of `backup restore --dry-run`: the point that a restore would reach."""

    dry_run: bool
    from_cluster: str
    from_cluster_id: str
    from_incarnation: int
    backup_id: str
    subfolder: str
    warnings: tuple[str, ...]
    cluster_id: str
    incarnation: int
    member_id: int
    target_index: int | None  # None if the target is a time, or the backup itself
    index: int
    term: int
    txn_ts: int
    documents: int
    size_bytes: int
    expected_state_hash: str | None  # None if log entries are replayed on top of the backup
    lost_after_index: int
    lost_after_ts: int
    measurements: dict[Step, Measurement] = {}  # `read` for the backup, and `fetch` for the log


class RestoredResult(Struct, frozen=True):
    """The result of `backup restore`."""

    from_cluster_id: str
    backup_id: str
    cluster_id: str
    incarnation: int
    member_id: int
    nonce: str
    index: int
    term: int
    txn_ts: int
    ts_ceiling: int
    state_hash: str
    expected_state_hash: str
    lost_after_index: int
    # From the attempt that selected the backup from the catalog.
    from_cluster: str | UnsetType = UNSET
    from_incarnation: int | UnsetType = UNSET
    subfolder: str | UnsetType = UNSET
    warnings: tuple[str, ...] | UnsetType = UNSET  # Every attempt reports expired documents.


class DatabaseRestoreResult(Struct, frozen=True):
    """The result of `backup restore-database`. See `Load` and `Origin` for the fields."""

    dry_run: bool
    already_published: bool
    operation_id: str
    database: str
    global_id: str  # "" in a dry run
    audience: str  # likewise
    published_ts: int
    replaced_global_id: str
    kept_as: str
    from_database: str
    from_global_id: str
    from_cluster: str
    from_cluster_id: str
    from_incarnation: int
    subfolder: str
    backup_id: str
    target_index: int | None  # None if the target is a time, or the backup itself
    index: int
    txn_ts: int
    databases: int
    size_bytes: int
    warnings: tuple[str, ...]

    @classmethod
    def of(cls, load: Load, *, dry_run: bool, already_published: bool) -> DatabaseRestoreResult:
        """Summarize the record of a load."""
        origin = load.origin
        return cls(
            dry_run=dry_run,
            already_published=already_published,
            operation_id=load.operation,
            database=load.database,
            global_id=load.global_id,
            audience=load.audience,
            published_ts=load.published_ts,
            replaced_global_id=load.replaced_global_id,
            kept_as=load.kept_as,
            from_database=origin.database,
            from_global_id=origin.global_id,
            from_cluster=origin.cluster,
            from_cluster_id=origin.cluster_id,
            from_incarnation=origin.incarnation,
            subfolder=origin.subfolder,
            backup_id=origin.backup_id,
            target_index=Target.parse(origin.target).index,
            index=origin.index,
            txn_ts=origin.txn_ts,
            databases=load.count,
            size_bytes=origin.size_bytes,
            warnings=origin.warnings,
        )


class AbandonResult(Struct, frozen=True):
    """The result of `backup abandon-restore`."""

    operation_id: str
    state: Literal["abandoned", "published", "absent"]


class InspectionResult(Struct, frozen=True):
    """The result of `volume inspect --summary`."""

    state: Literal["member", "empty", "corrupt"]
    # If the directory has a readable identity.
    cluster_id: str | UnsetType = UNSET
    member_id: int | UnsetType = UNSET
    incarnation: int | UnsetType = UNSET
    incarnation_salt: str | UnsetType = UNSET
    # If its log and its checkpoint are intact as well.
    last_term: int | UnsetType = UNSET
    last_index: int | UnsetType = UNSET
    highest_member_id: int | UnsetType = UNSET
