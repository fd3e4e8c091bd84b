"""The planner for a cluster's backup certificate and log archiver, and its backup status.

Members depend on none of these, so they are reconciled separately from the cluster. All functions
are pure.

Note: the status of a FaunaCluster has two writers. This controller writes only `status.backup` and
the conditions BackupHealthy and ArchiveHealthy, by compare-and-set, and preserves everything else.
"""

from collections.abc import Iterable, Mapping
from typing import Any

import msgspec

from fauna_operator.model import Apply, Authorities, Certificate, Delete, Desired
from fauna_operator.model.backups import COMPLETED, FAILED, TERMINAL_PHASES, SourceCluster
from fauna_operator.model.certificates import RENEW_BEFORE_S
from fauna_operator.model.conditions import ConditionState, conditions
from fauna_operator.model.dates import epoch
from fauna_operator.model.names import TEMPLATE_HASH
from fauna_operator.model.objects import Object
from fauna_operator.model.problems import Problem
from fauna_operator.render.backups import archive_deployment, tls_secret
from fauna_operator.render.customize import template_error

ROLE = "backup"  # members grant this certificate role read-only access
BACKUP_HEALTHY, ARCHIVE_HEALTHY = "BackupHealthy", "ArchiveHealthy"


class BackupSummary(msgspec.Struct, frozen=True):
    """The outcome of one of the cluster's FaunaBackups."""

    name: str
    phase: str
    completed_at: str = ""
    verified_at: str = ""


class Observation(msgspec.Struct, frozen=True):
    """The backup-related objects of a cluster, as read by one reconcile."""

    source: SourceCluster
    desired: Desired
    ca: Authorities | None = None  # None until the CA exists
    certificate: Certificate | None = None
    backups: tuple[BackupSummary, ...] = ()
    archiver: Object | None = None  # the archiver's Deployment
    # A Deployment of that name from another FaunaCluster, as a namespace restore creates it.
    foreign_archiver: Object | None = None
    archiver_problem: Problem | None = None  # why the archiver is not running
    certificate_problem: Problem | None = None  # why the certificate cannot be stored
    members_stopped: bool = False  # the cluster's Hibernated condition is true

    @property
    def archive_enabled(self) -> bool:
        """Whether log archiving is enabled and has storage."""
        return self.desired.spec.backup.archive.enabled and self.source.storage is not None

    @property
    def uses_backups(self) -> bool:
        """Whether the cluster has backup storage configured or has any FaunaBackup."""
        return self.source.storage is not None or bool(self.backups)


class IssueBackupCertificate(msgspec.Struct, frozen=True, tag=True):
    """Issue the client certificate for backup and archiver pods into the Secret `name`."""

    name: str
    cluster_id: str

    def __str__(self) -> str:
        return f"issue certificate {self.name}"


Action = IssueBackupCertificate | Apply | Delete


def plan(observed: Observation, now: float) -> tuple[Action, ...]:
    """Return the next actions: first a valid certificate, then the archiver. `now` is Unix time."""
    source, certificate = observed.source, observed.certificate
    if observed.foreign_archiver is not None:
        return _delete(observed.foreign_archiver, "it writes to another cluster's archive")
    # A certificate that exists is kept current, because a CA rotation waits for it.
    is_needed = observed.uses_backups or certificate is not None
    if not is_needed or observed.ca is None or not source.cluster_id:
        return ()
    valid = (
        certificate is not None
        and certificate.follows(observed.ca)
        and certificate.cluster_id == source.cluster_id
        and certificate.not_after - now > RENEW_BEFORE_S
    )
    if not valid:
        return (IssueBackupCertificate(tls_secret(source.name), source.cluster_id),)
    return _plan_archiver(observed)


def _plan_archiver(observed: Observation) -> tuple[Action, ...]:
    """Create or update the archiver's Deployment, or delete it if it has nothing to archive.

    In hibernation it outlives the members, so that it can read their last entries.
    """
    live = observed.archiver
    if observed.source.hibernated:
        return _delete(live, "the cluster is hibernated") if observed.members_stopped else ()
    valid = not template_error(observed.desired.spec, "archive")  # reported in the Ready condition
    if observed.archive_enabled and observed.source.hosts and valid:
        wanted = archive_deployment(observed.desired, observed.source)
        return () if _template_hash(live) == _template_hash(wanted) else (Apply(wanted),)
    return () if observed.archive_enabled else _delete(live, "log archiving is disabled")


def _delete(live: Object | None, why: str) -> tuple[Action, ...]:
    if live is None:
        return ()
    metadata = live["metadata"]
    preconditions = (metadata["uid"], metadata["resourceVersion"])
    return (Delete("Deployment", metadata["name"], *preconditions, why),)


def _template_hash(manifest: Object | None) -> str:
    annotations = (manifest or {}).get("metadata", {}).get("annotations") or {}
    return str(annotations.get(TEMPLATE_HASH, ""))


def updated_status(
    observed: Observation, before: Mapping[str, Any], generation: int, now: float
) -> dict[str, Any] | None:
    """Return the cluster's status with the backup fields updated, or None if nothing changes."""
    entries = before.get("conditions") or []
    others = [entry for entry in entries if entry["type"] not in (BACKUP_HEALTHY, ARCHIVE_HEALTHY)]
    if not observed.uses_backups:
        return None if others == entries else {**before, "conditions": others}
    states = {BACKUP_HEALTHY: _backup_health(observed.backups)}
    if problem := observed.certificate_problem:
        states[BACKUP_HEALTHY] = "False", problem.reason, str(problem)
    if observed.archive_enabled and observed.members_stopped:
        states[ARCHIVE_HEALTHY] = "Unknown", "Hibernated", "archiving continues after hibernation"
    elif observed.archive_enabled:
        states[ARCHIVE_HEALTHY] = _archive_health(observed.archiver, observed.archiver_problem)
    fresh = conditions(states, entries, generation, now)
    positions = {entry["type"]: index for index, entry in enumerate(entries)}
    merged = sorted(
        [*others, *fresh], key=lambda entry: positions.get(entry["type"], len(positions))
    )
    backup = {**(before.get("backup") or {}), **_summary(observed.backups)}
    wanted = {**before, "backup": backup, "conditions": merged}
    return None if wanted == before else wanted


def _summary(backups: Iterable[BackupSummary]) -> dict[str, str]:
    """Return the latest successful, failed and verified backups.

    A field without a matching backup is omitted, so that the caller keeps its previous value.
    """
    summary: dict[str, str] = {}
    by_time = sorted(backups, key=lambda backup: (backup.completed_at, backup.name))
    for backup in by_time:
        if backup.phase == COMPLETED:
            summary["lastSuccessfulName"] = backup.name
            summary["lastSuccessfulTime"] = backup.completed_at
        elif backup.phase == FAILED:
            summary["lastFailedName"] = backup.name
            summary["lastFailedTime"] = backup.completed_at
    verified = [backup.verified_at for backup in by_time if backup.verified_at]
    return {**summary, "lastVerifiedTime": max(verified)} if verified else summary


def _backup_health(backups: Iterable[BackupSummary]) -> ConditionState:
    """Return the BackupHealthy condition, which reflects the most recently finished backup."""
    ended = [
        backup for backup in backups if backup.phase in TERMINAL_PHASES and backup.completed_at
    ]
    if not ended:
        return "Unknown", "NoBackup", "no backup has finished yet"
    last = max(ended, key=lambda backup: (epoch(backup.completed_at), backup.name))
    if last.phase == FAILED:
        return "False", "LastBackupFailed", f"FaunaBackup {last.name} failed"
    if not last.verified_at:
        return "False", "NotVerified", f"FaunaBackup {last.name} was not verified"
    return "True", "LastBackupVerified", f"FaunaBackup {last.name} is complete and verified"


def _archive_health(live: Object | None, problem: Problem | None) -> ConditionState:
    """Return the ArchiveHealthy condition. The archiver is ready while it lags by at most 60 s."""
    if problem is not None:
        return "False", problem.reason, str(problem)
    if live is not None and (live.get("status") or {}).get("readyReplicas"):
        return "True", "Archiving", "committed log entries are archived within a minute"
    name = live["metadata"]["name"] if live is not None else "the archiver"
    return "False", "Lagging", f"{name} is not running or is lagging; check its pod's log"
