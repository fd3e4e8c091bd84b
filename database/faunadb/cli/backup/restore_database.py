"""The implementation of `faunadb backup restore-database` and `abandon-restore`.

1. Ask the target's leader for the record of the operation. A published one ends the command, and an
   unfinished one determines the point to restore.
2. Restore only that database into a scratch directory (`backup/database/partial_copy.py`).
3. Load the database from there, and publish it (`backup/database/`).

The exit codes are those of `run.py`.
"""

import asyncio
import secrets
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import partial
from posixpath import dirname
from typing import Any

import msgspec

from faunadb.backoff import next_pause_s
from faunadb.backup import replay
from faunadb.backup.archive_format import TargetUnreachable
from faunadb.backup.catalog import read_catalog
from faunadb.backup.create import BackupContext
from faunadb.backup.database.loader import conflict, load_steps
from faunadb.backup.database.partial_copy import Copier, Copy
from faunadb.backup.database.source import (
    SourceTree,
    detach_references,
    find_database,
    reading_source,
    similar_paths,
)
from faunadb.backup.member_client import MemberClient, MemberFailed
from faunadb.backup.progress import LogEvent
from faunadb.backup.restore_point import RestorePoint, RestoreQuery, is_named, select
from faunadb.backup.stores.object_store import ObjectArchived, Subfolder
from faunadb.cli.backup.restore import count_expired
from faunadb.cli.backup.runner import require_manifest, run_command
from faunadb.cli.backup.selection import restore_query, select_listed, select_point
from faunadb.cli.backup.settings import (
    DatabaseRestoreSettings,
    LoadSettings,
    Values,
    parse_settings,
)
from faunadb.cli.results import AbandonResult, DatabaseRestoreResult
from faunadb.disk.ports import BulkReader
from faunadb.errors import Corrupt
from faunadb.model.loads import (
    Abandon,
    Begin,
    Load,
    LoadRefused,
    Origin,
    Plan,
    Status,
    Step,
    Target,
    part_like,
)
from faunadb.model.times import format_micros
from faunadb.model.values import Time
from faunadb.server.process.exit_codes import IO_ERROR, fail, finish
from faunadb.server.process.log import Logger
from faunadb.state_machine import describe

RETRY_PAUSE_S = 0.05
RETRY_PAUSE_MAX_S = 2.0
_DETACHED = (
    "the references in `data` of the Database document belonged to the source's parent, and now "
    "name a deleted collection; set them again"
)


class _Leader:
    """The leader of the target cluster. A step is repeated for up to `retry_s`."""

    def __init__(
        self, runner: asyncio.Runner, link: MemberClient, retry_s: int, log: LogEvent
    ) -> None:
        self._runner = runner
        self._link = link
        self._retry_s = retry_s
        self._log = log

    def send(self, step: Step) -> Load | None:
        """Return the record after a step. Raises `LoadRefused` or `MemberFailed`."""
        give_up_s = time.monotonic() + self._retry_s
        pause_s = RETRY_PAUSE_S
        while True:
            try:
                return self._send_once(step)
            except MemberFailed as error:
                if time.monotonic() >= give_up_s:
                    raise
                self._log("step_repeated", level="warning", error=str(error))
            time.sleep(pause_s)
            pause_s = next_pause_s(pause_s, RETRY_PAUSE_S, RETRY_PAUSE_MAX_S)

    def _send_once(self, step: Step) -> Load | None:
        try:
            response = self._runner.run(self._link.load(step))
        except MemberFailed as error:
            if error.code == "role_forbidden":
                advice = "pass the --tls-dir of a certificate with the role load"
                raise LoadRefused("invalid_load", f"{error}; {advice}") from None
            if error.code == "request_size_exceeded":
                raise LoadRefused("invalid_load", str(error)) from None
            raise
        if response.reason == "clock_behind":
            raise MemberFailed(response.detail)
        if response.reason is not None:
            raise LoadRefused(response.reason, response.detail)
        return response.load


@contextmanager
def _connect(options: LoadSettings, log: LogEvent) -> Iterator[_Leader]:
    """Yield the target's leader, and exit if a step fails."""
    link = MemberClient(options.members, options.tls_dir, options.cluster_id)
    with asyncio.Runner() as runner:
        try:
            yield _Leader(runner, link, options.retry_s, log)
        except LoadRefused as refused:
            fail(1, refused.reason, refused.detail, is_permanent=True)
        except MemberFailed as error:
            advice = f"to continue, run the command with --operation-id {options.operation_id}"
            fail(IO_ERROR, "no_member", f"{error}; {advice}")
        finally:
            runner.run(link.aclose())


def run_abandon_restore(values: Values) -> None:
    """Run `faunadb backup abandon-restore` and exit."""
    options = parse_settings(LoadSettings, values)
    operation = options.operation_id
    with _connect(options, Logger(options.log_format, "abandon-restore").event) as leader:
        load = leader.send(Abandon(operation))
    if load is None:
        finish(AbandonResult(operation, "absent"))
    else:
        finish(AbandonResult(operation, "published" if load.is_published else "abandoned"))


def run_restore_database(values: Values) -> None:
    """Run `faunadb backup restore-database` and exit."""
    options = _with_defaults(parse_settings(DatabaseRestoreSettings, values))

    def work(context: BackupContext) -> DatabaseRestoreResult:
        context.progress.note("restore_started", operation_id=options.operation_id)
        with _connect(options, context.progress.note) as leader:
            return _restore(context, options, leader)

    run_command("restore-database", options, work)


def _with_defaults(options: DatabaseRestoreSettings) -> DatabaseRestoreSettings:
    """Add the defaults that are random or depend on other options."""
    return replace(
        options,
        database=options.database or options.from_database,
        operation_id=options.operation_id or secrets.token_hex(8),
        # In a move, the later writes belong to other databases.
        accept_data_loss=options.accept_data_loss or bool(options.move_at_us),
    )


def _restore(
    context: BackupContext, options: DatabaseRestoreSettings, leader: _Leader
) -> DatabaseRestoreResult:
    earlier = leader.send(Status(options.operation_id))
    if earlier is not None and not _is_repetition(context, earlier, options):
        raise conflict(earlier)
    if earlier is not None and earlier.is_published:
        return DatabaseRestoreResult.of(earlier, dry_run=options.dry_run, already_published=True)
    if earlier is not None and options.move_at_us:  # The source may have been reopened meanwhile.
        with _requested_copy(context, options) as (_, copy), reading_source():
            _checked_source(copy.reader, options)
    source = (
        _requested_copy(context, options)
        if earlier is None
        else _copy_at(context, _point_of(context, earlier.origin), options)
    )
    with source as (point, copy):
        with reading_source():
            tree, plan = _plan(context, options, point, copy, earlier)
        if options.dry_run:
            load = leader.send(Begin(plan, is_dry_run=True))
        else:
            _load(context, leader, tree, plan, is_resumed=earlier is not None)
            load = leader.send(Status(options.operation_id))  # It has the publication's time.
            context.progress.stage("database_published", database=options.database)
    if load is None:
        raise MemberFailed("the target cluster has been restored to a time before the operation")
    return DatabaseRestoreResult.of(load, dry_run=options.dry_run, already_published=False)


def _is_repetition(context: BackupContext, earlier: Load, options: DatabaseRestoreSettings) -> bool:
    """Return whether the options describe the paths, source and point of an earlier attempt."""
    origin = earlier.origin
    return (
        (origin.database, earlier.database) == (options.from_database, options.database)
        and options.from_cluster_id in ("", origin.cluster_id)
        and options.backup_id in ("", origin.backup_id)
        and _matches_timeline(origin, restore_query(options))
        and (options.move_at_us or 0) <= origin.txn_ts
        and _is_same_point(context, origin, options)
    )


def _matches_timeline(origin: Origin, query: RestoreQuery | None) -> bool:
    if query is None:
        return True
    has_name = (
        bool(query.cluster_id) or not origin.cluster or is_named(origin.cluster, query.cluster)
    )
    return has_name and query.incarnation in (0, origin.incarnation)


def _is_same_point(
    context: BackupContext, origin: Origin, options: DatabaseRestoreSettings
) -> bool:
    requested = options.target
    recorded = replay.Target.parse(origin.target)
    if str(requested) in ("", origin.target):
        return True
    ts_us = requested.ts_us or 0
    if requested.is_from_clock:
        with suppress(TargetUnreachable):
            point = select_listed(context, options)
            ts_us = point.target.ts_us or max(ts_us, origin.txn_ts)
    if (recorded.index is None and ts_us == requested.ts_us) or ts_us < origin.txn_ts:
        return False
    # A time is recorded as a log index if it is after the last transaction of the store, and
    # otherwise in cluster time. Only the log shows whether another transaction precedes it.
    with _requested_copy(context, options) as (_, copy):
        return describe(copy.reader).last_ts == origin.txn_ts


def _load(
    context: BackupContext, leader: _Leader, tree: SourceTree, plan: Plan, *, is_resumed: bool
) -> None:
    """Send the steps of a load. After a refusal, its data must not count against any quota."""
    context.progress.stage("load_database", plan.origin.size_bytes, databases=len(plan.databases))
    steps = load_steps(plan, tree.pairs, context.progress.advance, is_resumed=is_resumed)
    try:
        with suppress(StopIteration):
            step = next(steps)
            while True:
                load = leader.send(step)
                assert load is not None, "these steps have a record unless they are refused"
                step = steps.send(load)
    except LoadRefused as refused:
        if refused.reason not in ("load_ended", "operation_conflict"):
            with suppress(LoadRefused, MemberFailed):  # The load then expires.
                leader.send(Abandon(plan.target.operation))
        raise


def _wait_for_archive(context: BackupContext, options: DatabaseRestoreSettings) -> None:
    give_up_s = time.monotonic() + options.retry_s
    if mode_us := options.move_at_us:
        context.progress.stage("wait_for_archive", until=format_micros(mode_us))
    while mode_us and (last_us := _latest_us(context, options)) < mode_us:
        if time.monotonic() >= give_up_s:
            raise TargetUnreachable(
                "beyond_archive",
                f"the store ends at {format_micros(last_us)}, before the source became read-only "
                f"at {format_micros(mode_us)}; check the source's log archive, or take a backup",
                is_transient=True,
            )
        time.sleep(RETRY_PAUSE_MAX_S)


def _latest_us(context: BackupContext, options: DatabaseRestoreSettings) -> int:
    """Return the time of the last transaction that a restore of the latest point would have."""
    query = restore_query(options)
    assert query is not None, "a move names no backup"
    catalog = read_catalog(context.objects, query.cluster_id)
    manifest = select(catalog, query).manifest
    backups = (each for timeline in catalog.timelines for each in timeline.backups)
    return next(each.last_ts for each in backups if each.manifest is manifest)


def _point_of(context: BackupContext, origin: Origin) -> RestorePoint:
    objects = Subfolder(context.objects, origin.subfolder)
    manifest = require_manifest(objects, origin.cluster_id, origin.backup_id)
    return RestorePoint(manifest, replay.Target.parse(origin.target), (), origin.subfolder)


@contextmanager
def _requested_copy(
    context: BackupContext, options: DatabaseRestoreSettings
) -> Iterator[tuple[RestorePoint, Copy]]:
    """Yield the point that the options select, and a copy of the database at that point.

    The whole backup is read only if the copy meets damage, in order to select an intact one.
    """
    _wait_for_archive(context, options)
    point = select_listed(context, options)
    with ExitStack() as stack:
        try:
            found = stack.enter_context(_copy_at(context, point, options))
        except (Corrupt, ObjectArchived) as error:
            why = error.detail if isinstance(error, Corrupt) else str(error)
            context.progress.note("copy_failed", level="warning", error=why)
            found = stack.enter_context(_copy_at(context, select_point(context, options), options))
        yield found


@contextmanager
def _copy_at(
    context: BackupContext, point: RestorePoint, options: DatabaseRestoreSettings
) -> Iterator[tuple[RestorePoint, Copy]]:
    """Yield `point`, and a copy of the database at that point."""
    objects = Subfolder(context.objects, point.subfolder)
    plan = replay.make_plan(objects, point.manifest, point.target)
    begin_count = partial(count_expired, point.manifest, point.target)
    copier = Copier(objects, plan, options.scratch_dir, context.progress, begin_count)
    with copier.database(options.from_database, list(options.expect_source)) as copy:
        yield point, copy


def _plan(
    context: BackupContext,
    options: DatabaseRestoreSettings,
    point: RestorePoint,
    copy: Copy,
    earlier: Load | None,
) -> tuple[SourceTree, Plan]:
    path = options.from_database
    reader, expired = copy
    record = describe(reader)
    number, fields = _checked_source(reader, options)
    manifest = point.manifest
    warnings = point.warnings + expired.warnings(number)
    is_same_cluster = manifest.cluster_id == options.cluster_id
    keeps_parent = is_same_cluster and dirname(path) == dirname(options.database)
    inherits_data = not options.replace and "data" not in options.settings
    if inherits_data and not keeps_parent and (detached := detach_references(fields)) != fields:
        fields = detached
        warnings += (_DETACHED,)
    context.progress.stage("measure_database")
    tree = SourceTree(reader, number, fields)
    size_bytes, volume_bytes = tree.measure()
    keeps_audiences = options.keep_audiences
    takes_its_place = options.move_at_us or (is_same_cluster and options.database == path)
    if keeps_audiences is None and takes_its_place:
        keeps_audiences = True
    if keeps_audiences and not is_same_cluster and (issuers := tree.bound_issuers()):
        advice = "add the same `audiences` to an access provider of the target's root database"
        warnings += (f"the source's root database binds audiences of {issuers[0]}; {advice}",)
    origin = Origin(
        database=path,
        global_id=fields["global_id"],
        txn_ts=record.last_ts,
        index=record.applied_index,
        size_bytes=size_bytes,
        cluster=manifest.cluster,
        cluster_id=manifest.cluster_id,
        incarnation=manifest.incarnation,
        subfolder=point.subfolder,
        backup_id=manifest.backup_id,
        target=str(point.target),
        warnings=warnings,
    )
    target = Target(
        operation=options.operation_id,
        database=options.database,
        replace=options.replace,
        keep_as=options.keep_as,
        settings=options.settings,
        expected=options.expect_target,
        keeps_audiences=keeps_audiences,
        moved_at=options.move_at_us or 0,
    )
    plan = Plan(target, earlier.origin if earlier else origin, tree.databases, volume_bytes)
    msgspec.msgpack.decode(msgspec.msgpack.encode(plan.origin), type=Origin)  # It may be forged.
    return tree, plan


def _checked_source(
    reader: BulkReader, options: DatabaseRestoreSettings
) -> tuple[int, dict[str, Any]]:
    """Return the result of `find_database` for the source. Raises `TargetUnreachable`."""
    path = options.from_database
    when = format_micros(describe(reader).last_ts)
    source = find_database(reader, path)
    if source is None:
        similar = ", ".join(similar_paths(reader, path))
        found_instead = f"the most similar paths are {similar}" if similar else "it has no children"
        raise TargetUnreachable(
            "no_database",
            f"the source has no database {path} at {when}, and {found_instead}; give the whole "
            "path from the root, or choose a time at which the database existed",
        )
    for other, expected in options.expect_source.items():
        found = find_database(reader, other)
        if (actual := part_like(found and found[1], expected)) != expected:
            raise TargetUnreachable(
                "source_mismatch",
                f"at {when}, database {other} of the source must have {expected}, but "
                f"{f'has {actual}' if found else 'does not exist'}; check the path and the time",
            )
    fields = source[1]
    mode_us = options.move_at_us
    if mode_us and not (fields.get("mode") and fields["mode_ts"] == Time.from_micros(mode_us)):
        raise TargetUnreachable(
            "source_mismatch",
            f"at {when}, {path} does not have a mode that was set at {format_micros(mode_us)}; "
            "make it read-only, and pass its current mode_ts",
        )
    return source
