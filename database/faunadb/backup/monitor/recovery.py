"""The recoverable times of one cluster ID, and the reason if the promised point is not one."""

from collections.abc import Callable, Iterator
from typing import Literal

import msgspec
from msgspec.structs import replace

from faunadb.backup.archive.archiver import READY_LAG_S, ArchiveStatus
from faunadb.backup.archive_format import describe_refused
from faunadb.backup.catalog import Backup, Catalog, Timeline
from faunadb.backup.manifest import Manifest
from faunadb.backup.restore_point import backup_for_latest
from faunadb.backup.work import RestoreWork, Work

Reason = Literal[
    "",
    "NoBackup",
    "BackupDamaged",
    "ArchiveGap",
    "ArchiveDamaged",
    "ArchiveLagging",
    "StoreUnavailable",
    "NotChecked",
]


class Recovery(msgspec.Struct, frozen=True, kw_only=True):
    """The field `recovery` of `GET /status`. Times are microseconds since the Unix epoch."""

    checked_us: int = 0  # when the last complete check of the store began; 0 before the first
    windows: tuple[tuple[int, int], ...] = ()  # the recoverable time ranges, ascending
    reason: Reason = "NotChecked"  # "" if the promised recovery point can be restored
    message: str = "the object store has not been checked yet"
    needs_backup: bool = False  # a new backup would make the promised point recoverable
    needs_other_keys: bool = False  # the configured encryption keys cannot read some backups
    stored_bytes: int = 0  # the size of all objects of the cluster ID
    refused_objects: int = 0  # those among them that are known to fail authentication
    latest: RestoreWork | None = None  # for the latest point; None if the timeline has no backup
    needed_backups: tuple[str, ...] = ()  # the IDs of those that no earlier backup can replace
    replaceable_backups: tuple[str, ...] = ()  # the IDs of the other usable ones
    archived_backups: tuple[str, ...] = ()  # the IDs of those in an archive storage class


def assess(
    catalog: Catalog,
    status: ArchiveStatus,
    *,
    archives: bool,
    log_after: Callable[[Manifest], Work] = lambda _: Work(),
) -> Recovery:
    """Return what the catalog of one cluster ID can restore.

    `status` must be older than the catalog, so that everything it counts as archived was listed
    unless it was removed. Its incarnation is 0 if no member has responded yet. `log_after` returns
    the archived log that follows a backup.
    """
    # Without keys, the catalog lists encrypted backups, but a restore cannot read them.
    encrypted = [each for one in catalog.timelines for each in one.backups if each.key_id]
    for backup in encrypted:
        problem = f"encrypted with key {backup.key_id}, but no key is configured"
        catalog = catalog.without(backup.manifest, problem)
    timelines = [each for each in catalog.timelines if each.folder == status.cluster_id]
    number = status.incarnation or max((each.incarnation.number for each in timelines), default=0)
    current = [
        each
        for each in timelines
        if each.incarnation.number == number
        and status.incarnation_salt in ("", each.incarnation.salt)
    ]
    if not current or not current[-1].backups:
        reason, message = _without_backup(catalog, number)
    elif archives or not current[-1].windows():
        reason, message = _archive_fault(current[-1], status.archived_index)
    else:
        reason, message = _newest_backup_fault(catalog, current[-1])
    needs_backup = bool(reason)
    if not reason and (doubts := catalog.doubts(current[-1])):
        advice = "add the missing key, or delete what the cluster did not write"
        reason = "ArchiveDamaged"
        message = f"{describe_refused(doubts)}; {advice}"
    elif reason == "ArchiveDamaged" and _is_refused_ahead(current[-1], status.archived_index):
        needs_backup = False
    latest = None
    if current and current[-1].backups:
        manifest = backup_for_latest(current[-1].backups).manifest
        latest = RestoreWork(Work.of_backup(manifest), log_after(manifest))
    needed = [each.manifest.backup_id for one in timelines for each in _needed_backups(one)]
    usable = {each.manifest.backup_id for one in timelines for each in one.backups}
    windows = tuple(sorted(window for each in timelines for window in each.windows()))
    return Recovery(
        windows=windows,
        reason=reason,
        message=message,
        needs_backup=needs_backup,
        needs_other_keys=bool(encrypted) or any(each.is_refused for each in catalog.unusable),
        refused_objects=len(catalog.refused),
        latest=latest,
        needed_backups=tuple(needed),
        replaceable_backups=tuple(sorted(usable.difference(needed))),
        archived_backups=tuple(each.backup_id for each in catalog.unusable if each.is_archived),
    )


def _needed_backups(timeline: Timeline) -> Iterator[Backup]:
    """Yield the backups whose last entry no earlier verified backup reaches through the archive."""
    reached_index = -1
    for backup in timeline.backups:
        if backup.last_index > reached_index:
            yield backup
        if backup.manifest.verified != "none":
            reached_index = max(reached_index, backup.last_index)


def with_progress(recovery: Recovery, status: ArchiveStatus) -> Recovery:
    """Add the segments that were archived, without a gap, after `recovery` was assessed."""
    if recovery.reason:
        return recovery
    if recovery.windows:
        *earlier, (first_us, last_us) = recovery.windows
        windows = (*earlier, (first_us, max(last_us, status.archived_ts, status.read_point_ts)))
        recovery = replace(recovery, windows=windows)
    if status.lag_s > READY_LAG_S:
        cause = status.problem or "check that the archiver can reach a leader, and read its log"
        message = f"the archive is more than {READY_LAG_S:g} s behind: {cause}"
        return replace(recovery, reason="ArchiveLagging", message=message)
    if status.is_catching_up:
        message = f"the archiver has not caught up since it started: {status.problem}"
        return replace(recovery, reason="NotChecked", message=message.removesuffix(": "))
    return recovery


def _without_backup(catalog: Catalog, incarnation: int) -> tuple[Reason, str]:
    missing = f"incarnation {incarnation} has no usable backup in the object store"
    for each in reversed(catalog.unusable):
        if not each.is_incomplete:
            return "BackupDamaged", f"{missing}: backup {each.backup_id} is {each.problem}"
    return "NoBackup", missing


def _newest_backup_fault(catalog: Catalog, timeline: Timeline) -> tuple[Reason, str]:
    """Return why the newest backup cannot be restored, or empty strings if it can."""
    usable_us = max(each.created_us for each in timeline.backups)
    for each in catalog.unusable:
        if each.created_us > usable_us:
            problem = f"backup {each.backup_id} is {each.problem}"
            return "BackupDamaged", f"{problem}; only older backups are usable"
    return "", ""


def _is_refused_ahead(timeline: Timeline, archived_index: int) -> bool:
    """Return whether a refused segment claims future entries, which no backup can get past."""
    return any(each.refusal and each.last_index > archived_index for each in timeline.backups)


def _archive_fault(timeline: Timeline, archived_index: int) -> tuple[Reason, str]:
    """Return why no backup reaches the end of the archive, or empty strings if one does."""
    best = max(timeline.backups, key=lambda each: (each.last_index, each.manifest.index))
    if best.is_cut_by_damage or best.refusal:
        return "ArchiveDamaged", best.refusal or best.limit
    if best.limit or best.last_index < archived_index:
        missing = f"the entries after {best.last_index} are missing in the archive"
        return "ArchiveGap", best.limit or missing
    return "", ""
