"""The command `faunadb backup restore`, which creates a data directory, and its dry run."""

import json
import time
from collections.abc import Callable
from functools import partial
from typing import Any

from msgspec.structs import replace

from faunadb.backup import manifest, replay, verify
from faunadb.backup.create import BackupContext
from faunadb.backup.expired_documents import ExpiredDocuments
from faunadb.backup.parts import Pair
from faunadb.backup.restore import RestoreOptions, Restorer, RestoreResult, earlier_attempt
from faunadb.backup.restore_point import RestorePoint
from faunadb.backup.role_records import recorded_role
from faunadb.backup.stores.object_store import Subfolder
from faunadb.cli.backup.find_cluster import role_of_name
from faunadb.cli.backup.runner import require_manifest, run_command
from faunadb.cli.backup.selection import point_after, restore_query, select_point, source_fields
from faunadb.cli.backup.settings import RestoreSettings, Values, parse_settings
from faunadb.cli.results import DryRunResult, RestoredResult
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.model.clock_leads import CLUSTER_TIME
from faunadb.model.role import Role, newest


def run_restore(values: Values) -> None:
    """Run `faunadb backup restore` and exit."""
    options = parse_settings(RestoreSettings, values)

    def work(context: BackupContext) -> DryRunResult | RestoredResult:
        if options.dry_run:
            return _dry_run(context, options)
        return _restore(context, options)

    run_command("restore", options, work)


def _restore_options(
    context: BackupContext, options: RestoreSettings, earlier: RestoreOptions | None
) -> tuple[RestoreOptions, dict[str, Any]]:
    """Return the options of this attempt, and result fields that describe a new selection.

    If the `earlier` attempt had the same query, this one keeps its backup and target.
    """
    query = restore_query(options)
    fields = {}
    subfolder = ""
    query_text = "" if query is None else json.dumps(query, default=str)
    if options.target.ts_us and not options.target.is_from_clock:
        query_text += CLUSTER_TIME
    if query is None:
        source = options.from_cluster_id, options.backup_id, str(options.target)
    elif earlier is not None and earlier.query == query_text:
        source = earlier.from_cluster_id, earlier.backup_id, earlier.target
        subfolder = earlier.subfolder
    else:
        point = select_point(context, options)
        source = point.manifest.cluster_id, point.manifest.backup_id, str(point.target)
        fields = source_fields(point)
        subfolder = point.subfolder
    restore_options = RestoreOptions(
        from_cluster_id=source[0],
        backup_id=source[1],
        cluster_id=bytes.fromhex(options.cluster_id),
        incarnation=options.incarnation,
        member_id=options.member_id,
        name=options.name,
        min_timestamp_us=options.min_timestamp,
        target=source[2],
        query=query_text,
        subfolder=subfolder,
        is_standby=options.standby,
    )
    return restore_options, fields


def _restore(context: BackupContext, options: RestoreSettings) -> RestoredResult:
    options.data_dir.mkdir(parents=True, exist_ok=True)
    files = DirectoryFiles(options.data_dir)
    try:
        restore_options, fields = _restore_options(context, options, earlier_attempt(files))
        restorer = Restorer(
            files,
            LmdbEngines(files.root),
            restore_options,
            random_bytes=context.random_bytes,
            created_us=time.time_ns() // 1000,
        )
        if restored := restorer.find_completed():
            context.progress.stage(
                "restore_exists", message="this restore has already completed in the data directory"
            )
            return _restore_result(restored, {})
        objects = Subfolder(context.objects, restore_options.subfolder)
        ids = restore_options.from_cluster_id, restore_options.backup_id
        manifest = require_manifest(objects, *ids, options.manifest_sha256)
        target = replay.Target.parse(restore_options.target)
        if restore_query(options) is None:
            target = point_after(objects, manifest, options.target).target
        plan = replay.make_plan(objects, manifest, target)
        expired = count_expired(manifest, target)
        base = expired.observe(verify.base_pairs(objects, manifest, context.progress))
        settle = partial(_settle_role, context, options, manifest, restore_options.subfolder)
        restored = restorer.run(
            manifest,
            base,
            lambda kv: replay.apply(plan, objects, kv, context.progress, expired.add_transactions),
            settle,
            partial(_expiry_warnings, expired, options),
        )
        return _restore_result(restored, fields)
    finally:
        files.close()


def count_expired(backup: manifest.Manifest, target: replay.Target) -> ExpiredDocuments:
    """Begin the count of the documents that have expired between a restored point and now."""
    return ExpiredDocuments(backup, target, time.time_ns() // 1000)


def _expiry_warnings(expired: ExpiredDocuments, options: RestoreSettings) -> tuple[str, ...]:
    """A standby loses no document, because it reads at the time of the data that it has."""
    return () if options.standby else expired.warnings()


def _settle_role(
    context: BackupContext,
    options: RestoreSettings,
    backup: manifest.Manifest,
    subfolder: str,
    restored: Role,
) -> Role:
    """Return the newest role of the cluster that is rebuilt. Another cluster's role is ignored."""
    own_id = options.cluster_id
    name = options.cluster_name
    folder = f"{subfolder}/{backup.cluster_id}".lstrip("/")
    named = Role()
    if backup.cluster_id == own_id:
        # A copy of the volumes has the cluster ID of its original, but a name of its own.
        is_own = not (name and backup.cluster) or name == backup.cluster
        folders = {folder} if is_own else set()
    elif is_own := bool(name) and name == backup.cluster and options.incarnation == 1:
        folders = {folder}
        named = role_of_name(context, options, name) or Role()
    else:
        folders = {own_id}
    role = newest(restored if is_own else Role(), named, recorded_role(context.objects, folders))
    context.progress.stage("role_settled", is_primary=role.is_primary, role_id=role.id)
    return role


def _dry_run(context: BackupContext, options: RestoreSettings) -> DryRunResult:
    """Return the point that a restore would reach, ignoring the data directory.

    Reads every object that the restore needs, because the operator stops the members after a dry
    run. Raises `Corrupt`.
    """
    expired: ExpiredDocuments | None = None

    def inspect(candidate: RestorePoint) -> Callable[[list[Pair]], None]:
        nonlocal expired
        expired = count_expired(candidate.manifest, candidate.target)
        return expired.add_sorted

    selected = select_point(context, options, inspect)
    assert expired is not None, "the selected backup was the last one to be read"
    objects = Subfolder(context.objects, selected.subfolder)
    manifest = selected.manifest
    plan = replay.make_plan(objects, manifest, selected.target)
    point = replay.predict_end(plan, objects, context.progress, expired.add_transactions)
    warnings = selected.warnings + _expiry_warnings(expired, options)
    return DryRunResult(
        dry_run=True,
        **source_fields(selected._replace(warnings=warnings)),
        cluster_id=options.cluster_id,
        incarnation=options.incarnation,
        member_id=options.member_id,
        target_index=selected.target.index,
        index=point.index,
        term=point.term,
        txn_ts=point.last_ts,
        documents=sum(manifest.documents.values()),
        size_bytes=manifest.size_bytes(),
        expected_state_hash=manifest.state_hash if point.index == manifest.index else None,
        lost_after_index=point.index,
        lost_after_ts=point.last_ts,
        measurements=context.progress.measurements(),
    )


def _restore_result(restored: RestoreResult, selection: dict[str, Any]) -> RestoredResult:
    """Summarize a restore. `selection` has the `source_fields`, if this attempt chose them."""
    if restored.warnings:
        selection = selection | {"warnings": selection.get("warnings", ()) + restored.warnings}
    result = RestoredResult(
        from_cluster_id=restored.options.from_cluster_id,
        backup_id=restored.options.backup_id,
        cluster_id=restored.options.cluster_id.hex(),
        incarnation=restored.options.incarnation,
        member_id=restored.options.member_id,
        nonce=restored.nonce.hex(),
        index=restored.index,
        term=restored.term,
        txn_ts=restored.txn_ts,
        ts_ceiling=restored.ceiling,
        state_hash=restored.state_hash,
        expected_state_hash=restored.expected_state_hash,
        lost_after_index=restored.index,
    )
    return replace(result, **selection)
