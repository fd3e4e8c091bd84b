"""The commands that take, list, verify, keep and delete backups.

`runner.py` has their exit codes.
"""

import os
import threading
import time
from typing import Any

from msgspec.structs import replace

from faunadb.backup import manifest, retention, verify
from faunadb.backup.catalog import catalog_of
from faunadb.backup.create import BackupContext, BackupExists, BackupOptions, Verify, make_backup
from faunadb.backup.role_records import mark_moved
from faunadb.backup.snapshot_source import MemberSnapshotSource
from faunadb.backup.storage_classes import PartSampler
from faunadb.cli.backup.catalog_output import catalog_json, catalog_lines
from faunadb.cli.backup.prune import CLUSTER_FOLDER, folder_sizes, prune
from faunadb.cli.backup.runner import fail_without_backup, require_manifest, run_command
from faunadb.cli.backup.settings import (
    ClusterSettings,
    CreateSettings,
    DeleteSettings,
    ExpireSettings,
    KeepSettings,
    ListSettings,
    PruneSettings,
    Values,
    VerifySettings,
    parse_settings,
)
from faunadb.cli.backup.verify_archive import Verification
from faunadb.cli.output import echo
from faunadb.cli.results import (
    ArchiveVerdict,
    BackupResult,
    DeletionResult,
    ExpiryResult,
    KeepResult,
    MoveResult,
    PruneResult,
)
from faunadb.errors import Corrupt
from faunadb.server.process.exit_codes import USAGE, fail, finish

ARCHIVE_DETAIL_CHARS_MAX = 1500  # the result must fit in a container's termination message


def run_backup(values: Values) -> None:
    """Run `faunadb backup create` and exit."""
    options = parse_settings(CreateSettings, values)
    until_us = options.verify_archive_until_us
    until_s = None if until_us is None else until_us / 1e6

    def work(context: BackupContext) -> BackupResult:
        source = MemberSnapshotSource(
            members=tuple(options.members),
            tls_dir=options.tls_dir,
            cluster_id=options.cluster_id,
            prefer=options.prefer,
        )
        backup_options = BackupOptions(
            cluster_id=options.cluster_id,
            backup_id=options.backup_id,
            verify=options.verify,
            scratch_dir=options.scratch_dir,
            source=source,
            cluster=options.cluster_name,
            retention=options.retention,
            keep=options.keep,
            allow_existing=options.allow_existing,
        )
        ids = options.cluster_id, options.backup_id
        is_retry = until_s is not None and verify.find_manifest(context.objects, *ids) is not None
        result = BackupResult.of(make_backup(backup_options, context), backup_options.verify)
        result = _measured(result, context)
        if until_s is None:
            return result
        if is_retry:  # the check may be what ended the earlier attempt
            return _with_verdict(result, "Incomplete", "an earlier attempt took the backup")
        verification = Verification(context, ids[0], options.scratch_dir, uses_markers=True)
        return _measured(_check_archive(result, verification, until_s - time.time()), context)

    try:
        run_command("backup", options, work)
    except BackupExists as error:
        fail(1, "backup_exists", str(error), is_permanent=True)


def _measured(result: BackupResult, context: BackupContext) -> BackupResult:
    return replace(result, measurements=context.progress.measurements())


def _check_archive(
    result: BackupResult, verification: Verification, limit_s: float
) -> BackupResult:
    """Return `result` with the archive's verdict. After `limit_s`, report it and exit instead."""

    def late() -> BackupResult:
        cause = "the check ran out of time; increase the timeout"
        return _with_verdict(result, *verification.unfinished(cause))

    def give_up() -> None:
        finish(late())
        os._exit(0)  # a blocked request to the store cannot be interrupted

    if limit_s <= 0:
        return late()
    timer = threading.Timer(min(limit_s, threading.TIMEOUT_MAX), give_up)
    timer.start()
    try:
        return _with_verdict(result, *verification.check_recent(result.backup_id))
    finally:
        timer.cancel()


def _with_verdict(result: BackupResult, verdict: ArchiveVerdict, detail: str) -> BackupResult:
    return replace(result, archive=verdict, archive_detail=detail[:ARCHIVE_DETAIL_CHARS_MAX])


def run_list_backups(values: Values) -> None:
    """Run `faunadb backup list` and exit."""
    options = parse_settings(ListSettings, values)

    def work(context: BackupContext) -> dict[str, Any]:
        listed = list(context.objects.list(""))
        catalog = PartSampler(context.objects).without_archived(catalog_of(context.objects, listed))
        return catalog_json(catalog, folder_sizes(listed), options.cluster)

    def print_tables(listing: dict[str, Any]) -> None:
        echo("\n".join(catalog_lines(listing)))

    run_command("list", options, work, finish if options.output == "json" else print_tables)


def run_verify(values: Values) -> None:
    """Run `faunadb backup verify` and exit."""
    options = parse_settings(VerifySettings, values)

    def work(context: BackupContext) -> BackupResult:
        verification = Verification(context, options.cluster_id, options.scratch_dir)
        try:
            return _measured(_verify_with_consequences(context, verification, options), context)
        except OSError as error:
            cause = f"the verification stopped early, so repeat it to find other damage: {error}"
            verdict, detail = verification.unfinished(cause)
            if verdict == "Damaged":
                raise Corrupt("backup", detail) from error
            raise

    run_command("verify", options, work)


def _verify_with_consequences(
    context: BackupContext, verification: Verification, options: VerifySettings
) -> BackupResult:
    """Like `_verify`, and add to its error what can still be restored."""
    try:
        return _verify(context, verification, options)
    except Corrupt as error:
        if verify.is_damage(error) and not options.skip_archive:
            verification.read_everything()
        error.detail = "; ".join([error.detail, *verification.consequences()])
        raise


def _verify(
    context: BackupContext, verification: Verification, options: VerifySettings
) -> BackupResult:
    """Make the checks that the options ask for. Raises `Corrupt` if one of them fails."""
    manifest = require_manifest(context.objects, options.cluster_id, options.backup_id)
    mode: Verify = "restore" if options.restore else "checksum"
    checks_archive = options.restore and not options.skip_archive
    damage = verification.check_backup(manifest, mode)
    found = verification.check_archive(manifest) if checks_archive else None
    if damage is not None:
        raise Corrupt(damage.reason, f"backup {manifest.backup_id} is damaged: {damage.detail}")
    result = BackupResult.of(manifest, mode)
    if found is None:
        return result
    if found.problems:
        intact = f"backup {manifest.backup_id} itself passed the test restore"
        raise Corrupt("archive", "; ".join([*found.problems, intact]))
    return replace(
        result, backups_verified=found.backups_verified, hashes_compared=found.hashes_compared
    )


def run_delete_backup(values: Values) -> None:
    """Run `faunadb backup delete` and exit."""
    options = parse_settings(DeleteSettings, values)

    def work(context: BackupContext) -> DeletionResult:
        objects = context.objects
        ids = (options.cluster_id, options.backup_id)
        names = verify.object_names(objects, *ids)
        is_complete = manifest.MANIFEST in names
        if options.only_incomplete:
            return DeletionResult(
                *ids, 0 if is_complete else verify.discard_unfinished(objects, *ids)
            )
        if is_complete and manifest.KEEP in names and not options.ignore_keep:
            why = f"backup {ids[1]} is kept; to delete it anyway, pass --ignore-keep"
            fail(1, "kept", why, is_permanent=True)
        return DeletionResult(*ids, verify.discard(objects, *ids))

    run_command("delete", options, work)


def run_keep_backup(values: Values) -> None:
    """Run `faunadb backup keep` and exit."""
    options = parse_settings(KeepSettings, values)

    def work(context: BackupContext) -> KeepResult:
        ids = (options.cluster_id, options.backup_id)
        kept = not options.release
        if kept and manifest.MANIFEST not in verify.object_names(context.objects, *ids):
            fail_without_backup(*ids)
        retention.set_kept(context.objects, *ids, kept=kept)
        return KeepResult(options.backup_id, kept)

    run_command("keep", options, work)


def run_mark_moved(values: Values) -> None:
    """Run `faunadb backup mark-moved` and exit."""
    options = parse_settings(ClusterSettings, values)

    def work(context: BackupContext) -> MoveResult:
        cluster_id = options.cluster_id
        if any(context.objects.list(cluster_id)):
            mark_moved(context.objects, cluster_id)
        return MoveResult(cluster_id)

    run_command("mark-moved", options, work)


def run_expire_backups(values: Values) -> None:
    """Run `faunadb backup expire` and exit."""
    options = parse_settings(ExpireSettings, values)

    def work(context: BackupContext) -> ExpiryResult:
        marked, deleted = retention.expire(
            context.objects, options.cluster_id, frozenset(options.spare), time.time()
        )
        context.progress.stage("backups_expired", marked=marked, deleted=deleted)
        return ExpiryResult(len(marked), len(deleted))

    run_command("expire", options, work)


def run_prune_backups(values: Values) -> None:
    """Run `faunadb backup prune` and exit."""
    options = parse_settings(PruneSettings, values)
    folder = options.folder.lower()
    if not CLUSTER_FOLDER.fullmatch(folder):
        fail(USAGE, "usage", f"{folder!r} is not a cluster ID as `backup list` shows it")

    def work(context: BackupContext) -> PruneResult:
        after_us = time.time_ns() // 1000 - options.min_idle * 1_000_000
        dry_run = not options.accept_data_loss
        return prune(context.objects, folder, active_after_us=after_us, dry_run=dry_run)

    run_command("prune", options, work)
