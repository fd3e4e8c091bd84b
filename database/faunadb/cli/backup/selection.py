"""The selection of a point to restore from the options of a command.

`select_point` reads a backup back before it selects it, and skips a damaged one.
"""

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from faunadb.backup import manifest, replay, verify
from faunadb.backup.archive_format import TargetUnreachable
from faunadb.backup.catalog import Catalog, clocks_of, read_catalog
from faunadb.backup.create import BackupContext
from faunadb.backup.parts import Pair
from faunadb.backup.restore_point import (
    RestorePoint,
    RestoreQuery,
    clock_warnings,
    converted,
    select,
)
from faunadb.backup.standby.source import seed_catalog
from faunadb.backup.stores.encryption import Refused
from faunadb.backup.stores.object_store import ObjectArchived, ObjectStore, Subfolder, record_damage
from faunadb.cli.backup.runner import require_manifest
from faunadb.cli.backup.settings import LATEST, PointSettings
from faunadb.errors import Corrupt
from faunadb.model.clock_leads import timestamp_range
from faunadb.server.process.exit_codes import fail

# Returns the `on_documents` of `verify.read_back` for each point that is tried.
Inspect = Callable[[RestorePoint], Callable[[list[Pair]], None] | None]


def restore_query(options: PointSettings) -> RestoreQuery | None:
    """Return what to look up in the catalog, or None if the options identify the point exactly."""
    if options.from_cluster_id and options.backup_id and options.target_time != LATEST:
        return None
    return RestoreQuery(
        cluster=options.from_cluster,
        cluster_id=options.from_cluster_id,
        incarnation=options.from_incarnation,
        backup_id=options.backup_id,
        target=options.target,
        replays=not (options.backup_id or options.delay) or options.target_time == LATEST,
        preferred_cluster=options.prefer_cluster,
        # A standby reports what it cannot reach once it runs.
        accept_data_loss=options.accept_data_loss or options.standby,
    )


def select_point(
    context: BackupContext, options: PointSettings, inspect: Inspect = lambda _: None
) -> RestorePoint:
    """Return the target to restore, and the full manifest of a backup that was read back.

    Raises `TargetUnreachable` or `Corrupt`.
    """
    query = restore_query(options)
    if query is None:
        point = _named_point(context, options)
        verify.read_back(context.objects, point.manifest, context.progress, inspect(point))
        return point
    context.progress.stage("list_backups")
    now_us = time.time_ns() // 1000  # before the listing, which can take minutes
    catalog = read_catalog(context.objects, query.cluster_id)
    if options.standby:
        until_us = now_us - options.delay * 1_000_000
        catalog = seed_catalog(catalog, options.cluster_id, until_us if options.delay else 0)
        now_us = 0  # a standby continues from any point
    return select_readable(context, catalog, query, options.manifest_sha256, inspect, now_us=now_us)


def select_listed(context: BackupContext, options: PointSettings) -> RestorePoint:
    """Like `select_point`, but read nothing back, so that the point may turn out to be damaged."""
    query = restore_query(options)
    if query is None:
        return _named_point(context, options)
    context.progress.stage("list_backups")
    now_us = time.time_ns() // 1000
    point = select(read_catalog(context.objects, query.cluster_id), query, now_us)
    _log_selection(context, point)
    return point._replace(manifest=_full_manifest(context, point, options.manifest_sha256))


def _named_point(context: BackupContext, options: PointSettings) -> RestorePoint:
    ids = options.from_cluster_id, options.backup_id
    found = require_manifest(context.objects, *ids, options.manifest_sha256)
    if manifest.EXPIRED in verify.object_names(context.objects, *ids):
        advice = "restore another one, or recover it with faunadb backup keep"
        why = f"backup {ids[1]} has expired and will be deleted; {advice}"
        fail(1, "no_backup", why, is_permanent=True)
    return point_after(context.objects, found, options.target)


def point_after(
    objects: ObjectStore, backup: manifest.Manifest, target: replay.Target
) -> RestorePoint:
    """Return the point that a target means for one backup. Raises `TargetUnreachable`."""
    if target.ts_us is None or not target.is_from_clock:
        return RestorePoint(backup, target)
    clocks = clocks_of(replay.authentic_read_point(objects, replay.archive_of(backup)), [backup])
    if timestamp_range(clocks, target.ts_us):  # The other backups may have closer samples.
        timelines = read_catalog(objects, backup.cluster_id).timelines
        own = backup.incarnation, backup.incarnation_salt
        clocks = next((each.clocks for each in timelines if each.incarnation == own), clocks)
    ts_us = converted(clocks, target.ts_us)
    warnings = clock_warnings([backup], target.ts_us, ts_us)
    return RestorePoint(backup, replay.Target(ts_us=ts_us), tuple(warnings))


def select_readable(
    context: BackupContext,
    catalog: Catalog,
    query: RestoreQuery,
    sha256: str = "",
    inspect: Inspect = lambda _: None,
    *,
    now_us: int = 0,
) -> RestorePoint:
    """Like `select`, but skip the backups that turn out to be damaged or archived."""
    point = select(catalog, query, now_us)
    while isinstance(checked := _read_back(context, point, sha256, inspect), Exception):
        state = "damaged" if isinstance(checked, Corrupt) else "archived"
        why = checked.detail if isinstance(checked, Corrupt) else str(checked)
        context.progress.stage("backup_skipped", error=why)
        catalog = catalog.without(point.manifest, f"{state}: {why}")
        try:
            point = select(catalog, query, now_us)
        except TargetUnreachable as error:
            detail = f"{why}; {error.detail}"
            if isinstance(checked, Corrupt):
                raise Corrupt(checked.reason, detail) from None
            raise ObjectArchived(detail) from None
    if query.accept_data_loss and point.target != query.target and query.target.ts_us is None:
        point = _stop_before_damage(context, point)
    _log_selection(context, point)
    return point._replace(manifest=checked)


def _log_selection(context: BackupContext, point: RestorePoint) -> None:
    context.progress.stage(
        "restore_point_selected", target=str(point.target), **source_fields(point)
    )


def _full_manifest(context: BackupContext, point: RestorePoint, sha256: str) -> manifest.Manifest:
    """Without a key, the catalog has only the summary of an encrypted manifest."""
    objects = Subfolder(context.objects, point.subfolder)
    return require_manifest(objects, point.manifest.cluster_id, point.manifest.backup_id, sha256)


def _stop_before_damage(context: BackupContext, point: RestorePoint) -> RestorePoint:
    """Read the segments up to the latest point, and end it before the first damaged one."""
    objects = Subfolder(context.objects, point.subfolder)
    index = point.manifest.index
    for segment in replay.make_plan(objects, point.manifest, point.target).path:
        if why := verify.segment_damage(objects, segment):
            with suppress(OSError):  # a restore may have read-only access
                record_damage(objects, segment.key, why)
            warnings = (*point.warnings, f"the restore stops before a damaged segment: {why}")
            return point._replace(target=replay.Target(index=index), warnings=warnings)
        index = segment.last
    return point


def _read_back(
    context: BackupContext, point: RestorePoint, sha256: str, inspect: Inspect
) -> manifest.Manifest | Corrupt | ObjectArchived:
    """Read a backup back, and return its full manifest, or the error if a part is unusable.

    Raises `Refused`, because a missing key or a forgery is no reason to choose an older backup.
    """
    objects = Subfolder(context.objects, point.subfolder)
    found = _full_manifest(context, point, sha256)
    try:
        verify.read_back(objects, found, context.progress, inspect(point))
    except Refused:
        raise
    except ObjectArchived as error:
        return error
    except Corrupt as damage:
        verify.record_damaged_part(objects, found)
        return damage
    return found


def source_fields(point: RestorePoint) -> dict[str, Any]:
    return {
        "from_cluster": point.manifest.cluster,
        "from_cluster_id": point.manifest.cluster_id,
        "from_incarnation": point.manifest.incarnation,
        "backup_id": point.manifest.backup_id,
        "subfolder": point.subfolder,
        "warnings": point.warnings,
    }
