"""The implementation of the `faunadb` commands that take, list, verify, restore and delete backups.

Each command logs its progress to standard error and exits with one of these codes:

    0    success; the last line of standard output is the result as JSON, except for a table
    1    the request was rejected; the reason code identifies the cause
    64   invalid command line, a cluster name that matches no cluster or several, or missing consent
    74   a member, the object store or the disk failed; a retry may succeed
    78   corrupt data; an administrator must investigate

A scheduler can ask for one code for all permanent failures; see `exit_codes.fail`.

The result or the error is also written to the container's termination message.
"""

import asyncio
import json
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, NoReturn, TypeVar

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from faunadb.backup import manifest, replay, retention, verify
from faunadb.backup.archive_format import TargetUnreachable, describe_refused
from faunadb.backup.catalog import Catalog, catalog_of, read_catalog
from faunadb.backup.create import (
    BackupContext,
    BackupOptions,
    Verify,
    make_backup,
)
from faunadb.backup.encrypted_store import EncryptedStore, root_name_of
from faunadb.backup.expired_documents import ExpiredDocuments
from faunadb.backup.parts import Pair
from faunadb.backup.progress import Progress
from faunadb.backup.restore import (
    DirectoryTaken,
    RestoreOptions,
    Restorer,
    RestoreResult,
    earlier_attempt,
)
from faunadb.backup.restore_point import RestorePoint, RestoreQuery, select
from faunadb.backup.role_records import has_moved, mark_moved, recorded_role
from faunadb.backup.snapshot_source import MemberRefused, MemberSnapshotSource, NoMemberAvailable
from faunadb.backup.space import NotReserved
from faunadb.backup.standby.source import seed_catalog
from faunadb.backup.stores.cloud_store import open_store
from faunadb.backup.stores.encryption import Refused
from faunadb.backup.stores.object_store import (
    InvalidStoreConfig,
    ObjectStore,
    StoreFailed,
    Subfolder,
    record_damage,
)
from faunadb.cli.backup.catalog_output import catalog_json, catalog_lines
from faunadb.cli.backup.namesakes import describe_namesakes, find_active, find_namesakes, folders_of
from faunadb.cli.backup.prune import CLUSTER_FOLDER, PruneRefused, folder_sizes, prune
from faunadb.cli.backup.verify_archive import Verification
from faunadb.cli.results import (
    ArchiveVerdict,
    BackupResult,
    DeletionResult,
    DryRunResult,
    ExpiryResult,
    FoundSource,
    KeepResult,
    MoveResult,
    PruneResult,
    RestoredResult,
    SearchResult,
)
from faunadb.disk.files import DirectoryFiles, DirectoryInUse
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.disk.stream.outrun import CopyOutrun
from faunadb.errors import Corrupt
from faunadb.model.role import Role, newest
from faunadb.model.times import format_micros
from faunadb.server.process.exit_codes import IDENTITY_OR_CORRUPTION, IO_ERROR, USAGE, fail, finish
from faunadb.server.process.log import Logger
from faunadb.server.process.memory import configure_collector, configure_malloc
from faunadb.server.process.system import SystemRandom

Result = TypeVar("Result", bound=Struct | dict[str, Any])
# Returns the `on_documents` of `verify.read_back` for each point that is tried.
Inspect = Callable[[RestorePoint], Callable[[list[Pair]], None] | None]

LATEST = "latest"
USAGE_ERRORS = ("no_match", "ambiguous_cluster", "data_loss")
ARCHIVE_DETAIL_CHARS_MAX = 1500  # the result must fit in a container's termination message
CLEANUP_TIMEOUT_S = 5  # shorter than the pod's termination grace period


def run_backup(options: dict[str, Any]) -> None:
    """Run `faunadb backup create` and exit."""
    until = options["verify_archive_until"]
    try:
        until_s = replay.parse_time(until) / 1e6 if until else None
    except ValueError as error:
        fail(USAGE, "usage", str(error))
    try:
        policy = msgspec.json.decode(options["retention"] or "null", type=manifest.Retention | None)
    except msgspec.DecodeError as error:
        fail(USAGE, "usage", f"--retention is not a valid policy: {error}")

    def work(context: BackupContext) -> BackupResult:
        source = MemberSnapshotSource(
            members=tuple(options["members"]),
            tls_dir=options["tls_dir"],
            cluster_id=options["cluster_id"],
            prefer=options["prefer"],
        )
        backup_options = BackupOptions(
            cluster_id=options["cluster_id"],
            backup_id=options["backup_id"],
            verify=options["verify"],
            scratch_dir=options["scratch_dir"],
            source=source,
            cluster=options["cluster_name"],
            retention=policy,
            keep=options["keep"],
        )
        ids = options["cluster_id"], options["backup_id"]
        is_retry = until_s is not None and verify.find_manifest(context.objects, *ids) is not None
        result = BackupResult.of(make_backup(backup_options, context), backup_options.verify)
        if until_s is None:
            return result
        if is_retry:  # the check may be what ended the earlier attempt
            return _with_verdict(result, "Incomplete", "an earlier attempt took the backup")
        verification = Verification(context, ids[0], options["scratch_dir"], uses_markers=True)
        return _check_archive(result, verification, until_s - time.time())

    run_command("backup", options, work)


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


def run_list_backups(options: dict[str, Any]) -> None:
    """Run `faunadb backup list` and exit."""

    def work(context: BackupContext) -> dict[str, Any]:
        listed = list(context.objects.list(""))
        catalog = catalog_of(context.objects, listed)
        return catalog_json(catalog, folder_sizes(listed), options["cluster"])

    def print_tables(listing: dict[str, Any]) -> None:
        sys.stdout.writelines(f"{line}\n" for line in catalog_lines(listing))

    run_command("list", options, work, finish if options["output"] == "json" else print_tables)


def run_find_cluster(options: dict[str, Any]) -> None:
    """Run `faunadb backup find-cluster` and exit."""

    name = options["cluster"]

    def find_role(context: BackupContext) -> SearchResult:
        role = _role_of_name(context, options, name)
        if role is None:
            return SearchResult("absent")
        return SearchResult("found", role=role, has_moved=_name_has_moved(options, name))

    def find_data(context: BackupContext) -> SearchResult:
        keyless = _without_keys(options)
        namesakes = find_namesakes(keyless, name)
        if not namesakes.timelines:
            return SearchResult("absent")
        found = describe_namesakes(namesakes)
        if not options["for_restore"]:
            return SearchResult("found", found)
        if active := find_active(keyless, namesakes, options["watch"]):
            return SearchResult("archiving", f"{found}; {active.folder} is still archiving")
        try:
            query = RestoreQuery(name, accept_data_loss=True)
            point = _select_readable(context, _authenticated(context, namesakes, query), query)
            role = _role_of_name(context, options, name) or Role()
            source = _as_source(context, point)
            return SearchResult("restorable", found, source, role, _name_has_moved(options, name))
        except (TargetUnreachable, Corrupt) as error:
            return SearchResult("failed", f"{found}, but cannot restore it: {error.detail}")

    run_command("find-cluster", options, find_role if options["role_only"] else find_data)


def _authenticated(context: BackupContext, namesakes: Catalog, query: RestoreQuery) -> Catalog:
    """Return what the keys confirm of the namesakes. Raises `TargetUnreachable` or `Corrupt`.

    Nobody consents to this restore, so a refused object that may be newer stops it.
    """
    claimed = select(namesakes, query)
    ids = claimed.manifest.cluster_id, claimed.manifest.backup_id
    require_manifest(Subfolder(context.objects, claimed.subfolder), *ids)
    catalog = read_catalog(context.objects)
    timelines = tuple(each for each in catalog.timelines if each.cluster == query.cluster)
    if timelines and (doubts := catalog.doubts(timelines[-1])):
        raise Corrupt("not_authentic", describe_refused(doubts))
    folders = folders_of(namesakes, query.cluster) | {each.folder for each in namesakes.unusable}
    return Catalog(
        timelines,
        tuple(each for each in catalog.unusable if each.folder in folders),
        (),
        tuple(key for folder in sorted(folders) for key in catalog.refused_in(folder)),
    )


def _role_of_name(context: BackupContext, options: dict[str, Any], name: str) -> Role | None:
    """Return the newest role of the clusters called `name`, or None if the store has none.

    A cluster that only unauthenticated objects give that name can demote, but never promote.
    """
    folders = claimed = folders_of(read_catalog(_without_keys(options)), name)
    if options["encryption_key_dir"]:
        folders = folders_of(read_catalog(context.objects), name)
    roles = (recorded_role(context.objects, [folder]) for folder in claimed - folders)
    demotions = (role for role in roles if not role.is_primary)
    return (
        newest(recorded_role(context.objects, folders), *demotions) if folders | claimed else None
    )


def _name_has_moved(options: dict[str, Any], name: str) -> bool:
    """Return whether the newest cluster called `name` has changed to another store."""
    objects = _without_keys(options)
    folders = [each.folder for each in read_catalog(objects).timelines if each.cluster == name]
    return bool(folders) and has_moved(objects, folders[-1])


def _as_source(context: BackupContext, point: RestorePoint) -> FoundSource:
    """Return `point` as `status.bootstrapSource`. Raises `TargetUnreachable` or `Corrupt`."""
    objects = Subfolder(context.objects, point.subfolder)
    found = point.manifest
    plan = replay.make_plan(objects, found, point.target)
    end = replay.predict_end(plan, objects, context.progress)
    return FoundSource(
        cluster_id=found.cluster_id,
        backup_id=found.backup_id,
        index=end.index,
        time=format_micros(end.last_ts),
        subfolder=point.subfolder,
    )


def run_verify(options: dict[str, Any]) -> None:
    """Run `faunadb backup verify` and exit."""

    def work(context: BackupContext) -> BackupResult:
        verification = Verification(context, options["cluster_id"], options["scratch_dir"])
        try:
            return _verify_with_consequences(context, verification, options)
        except OSError as error:
            cause = f"the verification stopped early, so repeat it to find other damage: {error}"
            verdict, detail = verification.unfinished(cause)
            if verdict == "Damaged":
                raise Corrupt("backup", detail) from error
            raise

    run_command("verify", options, work)


def _verify_with_consequences(
    context: BackupContext, verification: Verification, options: dict[str, Any]
) -> BackupResult:
    """Like `_verify`, and add to its error what can still be restored."""
    try:
        return _verify(context, verification, options)
    except Corrupt as error:
        if verify.is_damage(error) and not options["skip_archive"]:
            verification.read_everything()
        error.detail = "; ".join([error.detail, *verification.consequences()])
        raise


def _verify(
    context: BackupContext, verification: Verification, options: dict[str, Any]
) -> BackupResult:
    """Make the checks that the options ask for. Raises `Corrupt` if one of them fails."""
    manifest = require_manifest(context.objects, options["cluster_id"], options["backup_id"])
    mode: Verify = "restore" if options["restore"] else "checksum"
    checks_archive = options["restore"] and not options["skip_archive"]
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


def run_delete_backup(options: dict[str, Any]) -> None:
    """Run `faunadb backup delete` and exit."""

    def work(context: BackupContext) -> DeletionResult:
        objects = context.objects
        ids = (options["cluster_id"], options["backup_id"])
        names = verify.object_names(objects, *ids)
        is_complete = manifest.MANIFEST in names
        if options["only_incomplete"]:
            return DeletionResult(
                *ids, 0 if is_complete else verify.discard_unfinished(objects, *ids)
            )
        if is_complete and manifest.KEEP in names and not options["ignore_keep"]:
            why = f"backup {ids[1]} is kept; to delete it anyway, pass --ignore-keep"
            fail(1, "kept", why, is_permanent=True)
        return DeletionResult(*ids, verify.discard(objects, *ids))

    run_command("delete", options, work)


def run_keep_backup(options: dict[str, Any]) -> None:
    """Run `faunadb backup keep` and exit."""

    def work(context: BackupContext) -> KeepResult:
        ids = (options["cluster_id"], options["backup_id"])
        kept = not options["release"]
        if kept and manifest.MANIFEST not in verify.object_names(context.objects, *ids):
            _fail_without_backup(*ids)
        retention.set_kept(context.objects, *ids, kept=kept)
        return KeepResult(options["backup_id"], kept)

    run_command("keep", options, work)


def run_mark_moved(options: dict[str, Any]) -> None:
    """Run `faunadb backup mark-moved` and exit."""

    def work(context: BackupContext) -> MoveResult:
        cluster_id = options["cluster_id"]
        if any(context.objects.list(cluster_id)):
            mark_moved(context.objects, cluster_id)
        return MoveResult(cluster_id)

    run_command("mark-moved", options, work)


def run_expire_backups(options: dict[str, Any]) -> None:
    """Run `faunadb backup expire` and exit."""

    def work(context: BackupContext) -> ExpiryResult:
        marked, deleted = retention.expire(
            context.objects, options["cluster_id"], frozenset(options["spare"]), time.time()
        )
        context.progress.stage("backups_expired", marked=marked, deleted=deleted)
        return ExpiryResult(len(marked), len(deleted))

    run_command("expire", options, work)


def run_prune_backups(options: dict[str, Any]) -> None:
    """Run `faunadb backup prune` and exit."""
    folder = options["folder"].lower()
    if not CLUSTER_FOLDER.fullmatch(folder):
        fail(USAGE, "usage", f"{folder!r} is not a cluster ID as `backup list` shows it")

    def work(context: BackupContext) -> PruneResult:
        after_us = time.time_ns() // 1000 - options["min_idle"] * 1_000_000
        dry_run = not options["accept_data_loss"]
        return prune(context.objects, folder, active_after_us=after_us, dry_run=dry_run)

    run_command("prune", options, work)


def run_restore(options: dict[str, Any]) -> None:
    """Run `faunadb backup restore` and exit."""
    options["target"] = parse_target(options)

    def work(context: BackupContext) -> DryRunResult | RestoredResult:
        if options["dry_run"]:
            return _dry_run(context, options)
        return _restore(context, options)

    run_command("restore", options, work)


def parse_target(options: dict[str, Any]) -> replay.Target:
    """Return the target that the options give. Exit if they contradict each other."""
    index = options["target_index"]
    time_ = options["target_time"]
    if index is not None and time_ is not None:
        fail(USAGE, "usage", "--target-index and --target-time are mutually exclusive")
    if options["standby"] and (index is not None or time_ is not None):
        fail(USAGE, "usage", "--standby takes no target; to stay behind the source, pass --delay")
    if options["delay"] and not options["standby"]:
        fail(USAGE, "usage", "--delay requires --standby")
    try:
        return replay.Target(index, None if time_ in (None, LATEST) else replay.parse_time(time_))
    except ValueError as error:
        fail(USAGE, "usage", str(error))


def restore_query(options: dict[str, Any]) -> RestoreQuery | None:
    """Return what to look up in the catalog, or None if the options identify the point exactly."""
    if options["from_cluster_id"] and options["backup_id"] and options["target_time"] != LATEST:
        return None
    return RestoreQuery(
        cluster=options["from_cluster"],
        cluster_id=options["from_cluster_id"],
        incarnation=options["from_incarnation"],
        backup_id=options["backup_id"],
        target=options["target"],
        replays=not (options["backup_id"] or options["delay"]) or options["target_time"] == LATEST,
        preferred_cluster=options["prefer_cluster"],
        # A standby reports what it cannot reach once it runs.
        accept_data_loss=options["accept_data_loss"] or options["standby"],
    )


def select_point(
    context: BackupContext, options: dict[str, Any], inspect: Inspect = lambda _: None
) -> RestorePoint:
    """Return the target to restore, and the full manifest of a backup that was read back.

    Raises `TargetUnreachable` or `Corrupt`.
    """
    query = restore_query(options)
    if query is None:
        ids = options["from_cluster_id"], options["backup_id"]
        found = require_manifest(context.objects, *ids, options["manifest_sha256"])
        if manifest.EXPIRED in verify.object_names(context.objects, *ids):
            advice = "restore another one, or recover it with faunadb backup keep"
            why = f"backup {ids[1]} has expired and will be deleted; {advice}"
            fail(1, "no_backup", why, is_permanent=True)
        point = RestorePoint(found, options["target"])
        verify.read_back(context.objects, found, context.progress, inspect(point))
        return point
    context.progress.stage("list_backups")
    catalog = read_catalog(context.objects, query.cluster_id)
    if options["standby"]:
        until_us = time.time_ns() // 1000 - options["delay"] * 1_000_000
        catalog = seed_catalog(catalog, options["cluster_id"], until_us if options["delay"] else 0)
    return _select_readable(context, catalog, query, options["manifest_sha256"], inspect)


def _select_readable(
    context: BackupContext,
    catalog: Catalog,
    query: RestoreQuery,
    sha256: str = "",
    inspect: Inspect = lambda _: None,
) -> RestorePoint:
    """Select a point, skipping the backups that turn out to be damaged when they are read."""
    point = select(catalog, query)
    while isinstance(checked := _read_back(context, point, sha256, inspect), Corrupt):
        context.progress.stage("backup_skipped", error=checked.detail)
        catalog = catalog.without(point.manifest, f"damaged: {checked.detail}")
        try:
            point = select(catalog, query)
        except TargetUnreachable as error:
            raise Corrupt(checked.reason, f"{checked.detail}; {error.detail}") from None
    if query.accept_data_loss and point.target != query.target and query.target.ts_us is None:
        point = _stop_before_damage(context, point)
    context.progress.stage(
        "restore_point_selected", target=str(point.target), **_source_fields(point)
    )
    return point._replace(manifest=checked)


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
) -> manifest.Manifest | Corrupt:
    """Read a backup back, and return its full manifest, or the error if a part is damaged.

    Raises `Refused`, because a missing key or a forgery is no reason to choose an older backup.
    """
    objects = Subfolder(context.objects, point.subfolder)
    # Without a key, the catalog has only the summary of an encrypted manifest.
    found = require_manifest(objects, point.manifest.cluster_id, point.manifest.backup_id, sha256)
    try:
        verify.read_back(objects, found, context.progress, inspect(point))
    except Refused:
        raise
    except Corrupt as damage:
        verify.record_damaged_part(objects, found)
        return damage
    return found


def _source_fields(point: RestorePoint) -> dict[str, Any]:
    return {
        "from_cluster": point.manifest.cluster,
        "from_cluster_id": point.manifest.cluster_id,
        "from_incarnation": point.manifest.incarnation,
        "backup_id": point.manifest.backup_id,
        "subfolder": point.subfolder,
        "warnings": point.warnings,
    }


def _restore_options(
    context: BackupContext, options: dict[str, Any], earlier: RestoreOptions | None
) -> tuple[RestoreOptions, dict[str, Any]]:
    """Return the options of this attempt, and result fields that describe a new selection.

    If the `earlier` attempt had the same query, this one keeps its backup and target.
    """
    query = restore_query(options)
    fields = {}
    subfolder = ""
    query_text = "" if query is None else json.dumps(query, default=str)
    if query is None:
        source = options["from_cluster_id"], options["backup_id"], str(options["target"])
    elif earlier is not None and earlier.query == query_text:
        source = earlier.from_cluster_id, earlier.backup_id, earlier.target
        subfolder = earlier.subfolder
    else:
        point = select_point(context, options)
        source = point.manifest.cluster_id, point.manifest.backup_id, str(point.target)
        fields = _source_fields(point)
        subfolder = point.subfolder
    restore_options = RestoreOptions(
        from_cluster_id=source[0],
        backup_id=source[1],
        cluster_id=bytes.fromhex(options["cluster_id"]),
        incarnation=options["incarnation"],
        member_id=options["member_id"],
        name=options["name"],
        min_timestamp_us=options["min_timestamp"],
        target=source[2],
        query=query_text,
        subfolder=subfolder,
        is_standby=options["standby"],
    )
    return restore_options, fields


def _restore(context: BackupContext, options: dict[str, Any]) -> RestoredResult:
    options["data_dir"].mkdir(parents=True, exist_ok=True)
    files = DirectoryFiles(options["data_dir"])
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
        manifest = require_manifest(objects, *ids, options["manifest_sha256"])
        target = replay.Target.parse(restore_options.target)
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


def _expiry_warnings(expired: ExpiredDocuments, options: dict[str, Any]) -> tuple[str, ...]:
    """A standby loses no document, because it reads at the time of the data that it has."""
    return () if options["standby"] else expired.warnings()


def _settle_role(
    context: BackupContext,
    options: dict[str, Any],
    backup: manifest.Manifest,
    subfolder: str,
    restored: Role,
) -> Role:
    """Return the newest role of the cluster that is rebuilt. Another cluster's role is ignored."""
    own_id = options["cluster_id"]
    name = options["cluster_name"]
    folder = f"{subfolder}/{backup.cluster_id}".lstrip("/")
    named = Role()
    if backup.cluster_id == own_id:
        # A copy of the volumes has the cluster ID of its original, but a name of its own.
        is_own = not (name and backup.cluster) or name == backup.cluster
        folders = {folder} if is_own else set()
    elif is_own := bool(name) and name == backup.cluster and options["incarnation"] == 1:
        folders = {folder}
        named = _role_of_name(context, options, name) or Role()
    else:
        folders = {own_id}
    role = newest(restored if is_own else Role(), named, recorded_role(context.objects, folders))
    context.progress.stage("role_settled", is_primary=role.is_primary, role_id=role.id)
    return role


def _dry_run(context: BackupContext, options: dict[str, Any]) -> DryRunResult:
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
        **_source_fields(selected._replace(warnings=warnings)),
        cluster_id=options["cluster_id"],
        incarnation=options["incarnation"],
        member_id=options["member_id"],
        target_index=selected.target.index,
        index=point.index,
        term=point.term,
        txn_ts=point.last_ts,
        documents=sum(manifest.documents.values()),
        size_bytes=manifest.size_bytes(),
        expected_state_hash=manifest.state_hash if point.index == manifest.index else None,
        lost_after_index=point.index,
        lost_after_ts=point.last_ts,
    )


def _restore_result(restored: RestoreResult, selection: dict[str, Any]) -> RestoredResult:
    """Summarize a restore. `selection` has the `_source_fields`, if this attempt chose them."""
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


def require_manifest(
    objects: ObjectStore, cluster_id: str, backup_id: str, sha256: str = ""
) -> manifest.Manifest:
    """Return the manifest of a complete backup, or exit."""
    manifest = verify.find_manifest(objects, cluster_id, backup_id, sha256.lower())
    if manifest is None:
        _fail_without_backup(cluster_id, backup_id)
    return manifest


def _fail_without_backup(cluster_id: str, backup_id: str) -> NoReturn:
    why = f"the object store has no complete backup {backup_id} of cluster {cluster_id}"
    fail(1, "no_backup", f"{why}; check both IDs with faunadb backup list", is_permanent=True)


def run_command(
    command: str,
    options: dict[str, Any],
    work: Callable[[BackupContext], Result],
    report: Callable[[Result], None] = finish,
) -> None:
    """Run `work` with progress logging, map its errors to exit codes, and exit."""
    signal.signal(signal.SIGTERM, _on_sigterm)  # PID 1 in a container has no default handler
    logger = Logger(options["log_format"], command)
    objects = _open_store(options, logger.event)
    configure_collector()
    configure_malloc()
    try:
        with Progress(logger.event, mib_s=options.get("bandwidth_mib_s", 0)) as progress:
            result = work(BackupContext(objects, progress, SystemRandom().bytes))
    except Corrupt as error:
        # Another attempt to take a backup copies the data anew, possibly from another member.
        fail(IDENTITY_OR_CORRUPTION, error.reason, error.detail, is_permanent=command != "backup")
    except (TargetUnreachable, PruneRefused) as error:
        code = USAGE if error.reason in USAGE_ERRORS else 1
        is_permanent = isinstance(error, TargetUnreachable) and not error.is_transient
        fail(code, error.reason, error.detail, is_permanent=is_permanent)
    except NotReserved as error:
        fail(1, "not_reserved", str(error), is_permanent=True, needed_bytes=error.needed_bytes)
    except DirectoryTaken as error:
        fail(1, "directory_taken", str(error), is_permanent=True)
    except (MemberRefused, CopyOutrun) as error:
        # The next attempt may reach another member, or have a renewed certificate.
        fail(1, error.code, str(error))
    except DirectoryInUse as error:
        fail(IO_ERROR, "in-use", str(error))
    except StoreFailed as error:
        fail(IO_ERROR, "store", str(error))
    except NoMemberAvailable as error:
        fail(IO_ERROR, "no_member", str(error))
    except (asyncio.CancelledError, OSError) as error:
        fail(IO_ERROR, "io", str(error))
    report(result)
    sys.exit(0)


def _on_sigterm(_number: int, _frame: object) -> None:
    """Raise SystemExit, and force an exit after a timeout in case a library swallows it."""
    signal.signal(signal.SIGALRM, lambda *_: os._exit(IO_ERROR))
    signal.alarm(CLEANUP_TIMEOUT_S)
    fail(IO_ERROR, "stopped", "received SIGTERM before the command finished; run it again")


def _without_keys(options: dict[str, Any]) -> ObjectStore:
    """Open the store so that it shows the names of all clusters, whatever their keys."""
    logger = Logger(options["log_format"], "store")
    return _open_store({**options, "encryption_key_dir": None}, logger.event)


def _open_store(options: dict[str, Any], log: Callable[..., None]) -> ObjectStore:
    """Validate the IDs and open the object store. Exit if an option is invalid."""
    try:
        for name in ("cluster_id", "from_cluster_id"):
            if name in options and (options[name] or name == "cluster_id"):
                options[name] = manifest.check_cluster_id(options[name])
        if "backup_id" in options and (options["backup_id"] or "from_cluster" not in options):
            manifest.check_backup_id(options["backup_id"])  # only a restore can omit it
        objects = open_store(
            options["store"], options["credentials_dir"], options["store_ca_file"], log
        )
        key_dir = options.get("encryption_key_dir")
        return EncryptedStore(objects, key_dir, root_name_of(options["store"]), log)
    except (InvalidStoreConfig, ValueError) as error:
        fail(USAGE, "usage", str(error))
    except OSError as error:
        fail(IO_ERROR, "io", str(error))
