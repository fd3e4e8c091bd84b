"""The input of the archive controller's planner."""

from collections.abc import Mapping

import msgspec

from fauna_operator.model import Authorities, Certificate, ClusterIdentity, Desired, names
from fauna_operator.model.api.cluster.internal_records import StoreRecord
from fauna_operator.model.api.cluster.status import (
    ClusterStatus,
    internal,
)
from fauna_operator.model.api.common import decode_status
from fauna_operator.model.api.units import epoch
from fauna_operator.model.backups import (
    ArchiverReport,
    Backup,
    Recovery,
    SourceCluster,
    store_hash,
)
from fauna_operator.model.conditions import find_condition, is_hibernated
from fauna_operator.model.enums import BackupPhase, ConditionType, Reason, RecoveryReason
from fauna_operator.model.objects import Object
from fauna_operator.model.problems import Problem
from fauna_operator.render.restores import base_backup_name

CHECK_AGE_S_MAX = 900.0  # an older check of the store is no basis for a condition or an action
RANGES_MAX = 20


class Observation(msgspec.Struct, frozen=True):
    """The backup-related objects of a cluster, as read by one reconcile."""

    source: SourceCluster
    desired: Desired
    status: ClusterStatus = {}  # the FaunaCluster's stored status
    ca: Authorities | None = None  # None until the CA exists
    certificates: Mapping[str, Certificate] = {}  # the client certificates, by role
    backups: tuple[Backup, ...] = ()
    base_backups: frozenset[str] = frozenset()  # the names of those that the operator created
    in_use: frozenset[str] = frozenset()  # the names of those that unfinished restores refer to
    archiver: Object | None = None  # the archiver's Deployment
    # A Deployment of that name from another FaunaCluster, as a namespace restore creates it.
    foreign_archiver: Object | None = None
    replayer: Object | None = None  # the replayer's Deployment
    # From a pod that runs with the current spec. If it is None, `no_report` says why.
    report: ArchiverReport | None = None
    no_report: str = ""
    archiver_problem: Problem | None = None  # why the archiver is not running
    certificate_problem: Problem | None = None  # why the certificate cannot be stored
    expiry_error: str = ""  # why the backups without a FaunaBackup were not expired
    store_is_exclusive: bool = False  # the store is a PVC that is not ReadWriteMany
    uses_node_list: bool = False  # the scheduling rules of `desired` depend on the list of Nodes

    @property
    def archive_enabled(self) -> bool:
        """Whether log archiving is enabled and has storage."""
        return self.desired.spec.backup.archive.enabled and self.source.storage is not None

    @property
    def needs_archiver(self) -> bool:
        """Whether a pod must archive the log, or at least check the store.

        A pod that only checks must not keep the backup Jobs from mounting an exclusive volume.
        """
        can_check = self.source.storage is not None and not self.store_is_exclusive
        return self.archive_enabled or can_check

    @property
    def needs_replayer(self) -> bool:
        """Whether the cluster is a standby that has a source and is not hibernated."""
        is_standby = self.status.get("role") == names.STANDBY
        spec = self.desired.spec
        return is_standby and spec.standby_source is not None and not spec.hibernated

    @property
    def uses_backups(self) -> bool:
        """Whether the cluster has backup storage configured or has any FaunaBackup."""
        return self.source.storage is not None or bool(self.backups)

    @property
    def members_stopped(self) -> bool:
        """Whether all members have stopped for hibernation."""
        return is_hibernated(self.status)

    @property
    def is_down_for_restore(self) -> bool:
        """Whether the cluster accepts no writes because it is being restored."""
        available = find_condition(self.status, ConditionType.AVAILABLE)
        return available.get("reason") == Reason.RESTORING

    @property
    def restore_backup(self) -> Backup | None:
        """The base backup that follows the restore of this incarnation, if it exists."""
        try:
            name = base_backup_name(self.desired, decode_status(self.status, ClusterIdentity))
        except msgspec.ValidationError:
            return None
        return next((backup for backup in self.backups if backup.name == name), None)

    @property
    def store_hash(self) -> str:
        """A hash of the cluster ID and the storage settings."""
        return store_hash(self.source.cluster_id, self.source.storage)

    @property
    def store_record(self) -> StoreRecord:
        """The stored `status.internal.store`, or {} if it describes another store or cluster ID."""
        record = internal(self.status).get("store") or {}
        return record if record.get("hash") == self.store_hash else {}

    def is_in_store(self, backup: Backup) -> bool:
        """Return whether a backup has started, for this cluster ID and in the current store."""
        record = backup.record
        source = self.source
        return (record.cluster_id, record.storage) == (source.cluster_id, source.storage)

    def recovery(self, now: float) -> Recovery:
        """Return the archiver's findings if they are current, and otherwise the reason for doubt.

        `checked_us` is 0 unless the result comes from a recent and successful check.
        """
        report = self.report
        if report is None:
            return Recovery(message=str(self.archiver_problem or self.no_report))
        found = report.recovery
        checked = found.checked_us / 1e6
        if found.reason in (RecoveryReason.NOT_CHECKED, RecoveryReason.STORE_UNAVAILABLE):
            return Recovery(reason=found.reason, message=found.message)
        if abs(now - checked) > CHECK_AGE_S_MAX:
            return Recovery(message="the archiver has not checked the store recently; see its log")
        if report.incarnation < self.source.incarnation and not found.reason:
            return Recovery(message="the archiver has not reached the restored cluster yet")
        if not found.reason and (lost := self._lost_backup(found)):
            why = f"FaunaBackup {lost.name} is damaged or missing in the object store"
            found = msgspec.structs.replace(
                found, reason=RecoveryReason.BACKUP_DAMAGED, message=why, needs_backup=True
            )
        for backup in self.backups if found.needs_backup else ():
            is_usable = backup.record.phase == BackupPhase.COMPLETED and self.is_in_store(backup)
            if is_usable and epoch(backup.record.completed_at) > checked:
                why = f"the store has not been checked since FaunaBackup {backup.name} completed"
                return Recovery(message=why)
        return found

    def _lost_backup(self, found: Recovery) -> Backup | None:
        """Return a backup that is newer than all that the check has found, without archiving.

        The archiver cannot report a backup whose manifest has been deleted.
        """
        for backup in () if self.archive_enabled else self.backups:
            record = backup.record
            is_stored = self.is_in_store(backup) and not backup.is_deleting
            if record.phase == BackupPhase.COMPLETED and record.snapshot_time and is_stored:
                was_listed = epoch(record.completed_at) + 1 <= found.checked_us / 1e6
                if was_listed and epoch(record.snapshot_time) > found.windows[-1][1] / 1e6:
                    return backup
        return None


def listed_windows(recovery: Recovery) -> tuple[tuple[int, int], ...]:
    """Return the windows that the status lists: the oldest and the newest ones."""
    return (*recovery.windows[:1], *recovery.windows[1:][1 - RANGES_MAX :])
