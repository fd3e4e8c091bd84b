"""Options and help texts of the backup commands, which `run.py` and `archive.py` implement."""

from pathlib import Path
from typing import Any

import click
import msgspec

from faunadb.cli.groups import Group, examples
from faunadb.cli.options import (
    MICROSECONDS,
    POSITIVE,
    Decorator,
    Duration,
    admin_tls_option,
    cluster_id_option,
    log_format_option,
    member_identity_options,
    min_idle_option,
    option_group,
    retry_option,
    store_access_options,
)
from faunadb.cli.output import format_option, json_only_option
lazy from faunadb.cli.backup.archive import run_archive, run_replay
lazy from faunadb.cli.backup.find_cluster import run_find_cluster
lazy from faunadb.cli.backup.restore import run_restore
lazy from faunadb.cli.backup.restore_database import run_abandon_restore, run_restore_database
lazy from faunadb.cli.backup.run import (
    run_backup,
    run_delete_backup,
    run_expire_backups,
    run_keep_backup,
    run_list_backups,
    run_mark_moved,
    run_prune_backups,
    run_verify,
)

_DIRECTORY = click.Path(file_okay=False, path_type=Path)
_EXISTING_DIRECTORY = click.Path(exists=True, file_okay=False, path_type=Path)


def _json_option(name: str, kind: Any, help_text: str) -> Decorator:
    def decode(_context: click.Context, _option: click.Parameter, text: str) -> Any:
        try:
            value = msgspec.json.decode(text, type=kind)
            msgspec.msgpack.encode(value)  # as it will be sent
        except (msgspec.MsgspecError, OverflowError, RecursionError) as error:
            raise click.BadParameter(str(error)) from None
        return value

    return click.option(name, default="{}", metavar="JSON", callback=decode, help=help_text)


def _addresses(_context: click.Context, _option: click.Parameter, text: str) -> list[str]:
    return [address for address in text.split(",") if address.strip()]


def _database_path(_context: click.Context, _option: click.Parameter, text: str | None) -> str:
    if text is not None and not all(text.strip("/").split("/")):
        raise click.BadParameter("name a child database, such as shop or tenants/shop")
    return (text or "").strip("/")


def _operation_id(_context: click.Context, _option: click.Parameter, text: str | None) -> str:
    if text is not None and not (0 < len(text) <= 128 and text.isprintable()):
        raise click.BadParameter("use 1 to 128 printable characters")
    return text or ""


_store_options = option_group(
    click.option(
        "--store",
        required=True,
        metavar="URL",
        help="Object store: s3://BUCKET/PREFIX?region=REGION&endpoint=URL&path_style=true, "
        "gs://BUCKET/PREFIX, az://CONTAINER/PREFIX?account=ACCOUNT or file:///DIRECTORY.",
    ),
    store_access_options,
    log_format_option,
)


def _key_option(command: Any) -> Any:
    return click.option(
        "--encryption-key-dir",
        type=_EXISTING_DIRECTORY,
        help="Directory with one encryption key in each file, as 64 hex digits. The key in the "
        "file `current` encrypts new objects, and every key decrypts. Objects that are not "
        "authenticated by one of the keys are refused.",
    )(command)


_member_options = option_group(
    click.option(
        "--members",
        required=True,
        metavar="HOST:8444[,…]",
        callback=_addresses,
        help="Comma-separated admin API addresses of the members.",
    ),
    admin_tls_option,
)
_source_options = option_group(
    click.option(
        "--from-cluster",
        default="",
        metavar="[NAMESPACE/]NAME",
        help="Name of the cluster that was backed up. Required if the store holds several.",
    ),
    click.option(
        "--prefer-cluster",
        default="",
        metavar="NAMESPACE/NAME",
        help="The cluster to restore if several match the other options.",
    ),
    click.option("--from-cluster-id", default="", help="ID of the cluster that was backed up."),
    click.option(
        "--from-incarnation",
        type=click.IntRange(min=0),
        default=0,
        help="Use only this incarnation of the cluster that was backed up.",
    ),
    click.option(
        "--backup-id",
        default="",
        help="The backup to start from. Default: the best one for the target, which then defaults "
        "to latest.",
    ),
    click.option(
        "--manifest-sha256",
        default="",
        metavar="DIGEST",
        help="Refuse the backup unless its manifest has this digest, which `faunadb backup create` "
        "reported as manifest_sha256.",
    ),
)
_target_options = option_group(
    click.option(
        "--target-index",
        type=click.IntRange(min=1),
        help="Replay the log archive up to and including this log index.",
    ),
    click.option(
        "--target-time",
        metavar="RFC3339|latest",
        help="Replay the log archive up to the last transaction at or before this time, or as far "
        "as possible. Put cluster: before a cluster time, such as a document's ts.",
    ),
    click.option(
        "--accept-data-loss",
        is_flag=True,
        help="Restore the latest recoverable point even if the store shows later writes that "
        "cannot be restored. It never allows an earlier cluster or incarnation to be selected.",
    ),
)


def _delay_option(command: Any) -> Any:
    return click.option(
        "--delay",
        type=Duration(0, 366 * 86_400),
        default=0,
        help="Keep the standby this far behind its source, so that a mistake can be undone.",
    )(command)


def _backup_id_option(command: Any) -> Any:
    return click.option(
        "--backup-id", required=True, help="Name of the backup in the object store."
    )(command)


def _scratch_dir_option(command: Any) -> Any:
    return click.option(
        "--scratch-dir",
        type=_DIRECTORY,
        help="Directory for temporary files. It needs free space for a copy of the data."
        " Defaults to the system's temporary directory.",
    )(command)


@click.group(
    cls=Group,
    epilog=examples("""
        # Take a backup, and list what the store can restore.
        faunadb backup create --store file:///backups --members HOST:8444 \\
          --tls-dir tls/backup --cluster-id ID --backup-id first
        faunadb backup list --store file:///backups

        # Restore the latest point as the first member of a new cluster.
        faunadb backup restore --store file:///backups --data-dir DIR \\
          --cluster-id NEW_ID --incarnation 1 --member-id 1 --name HOST
    """),
)
def backup() -> None:
    """Create, list, restore and delete backups, and archive the log."""


@backup.command()
@_member_options
@cluster_id_option
@click.option(
    "--cluster-name",
    default="",
    metavar="[NAMESPACE/]NAME",
    help="Name under which `backup list` and `backup restore --from-cluster` find the backup.",
)
@_backup_id_option
@_store_options
@_key_option
@_scratch_dir_option
@click.option(
    "--verify",
    type=click.Choice(["none", "checksum", "restore"]),
    default="checksum",
    show_default=True,
    help="How to verify the uploaded backup: not at all, by reading every part back "
    "(checksum), or by a test restore into the scratch directory (restore).",
)
@click.option(
    "--bandwidth-mib-s",
    type=click.FloatRange(min=0),
    default=0,
    help="Bandwidth limit in MiB/s. The default, 0, means no limit.",
)
@click.option(
    "--prefer",
    type=click.Choice(["follower", "leader", "any"]),
    default="follower",
    show_default=True,
    help="Preferred role of the member that provides the snapshot.",
)
@click.option(
    "--verify-archive-until",
    "verify_archive_until_us",
    metavar="TIME",
    help="Afterwards, verify the log archive since the last two backups, and stop at this RFC 3339 "
    "time at the latest. The result reports the outcome, which never fails the backup.",
)
@click.option(
    "--retention",
    metavar="JSON",
    help="The policy under which `backup expire` deletes this backup, with the fields schedule, "
    "run_s, keep_last and max_age_s. Without it, the backup never expires.",
)
@click.option("--keep", is_flag=True, help="Mark the backup as kept, as `backup keep` does.")
@click.option(
    "--allow-existing",
    is_flag=True,
    envvar="FAUNADB_ALLOW_EXISTING_BACKUP",
    show_envvar=True,
    help="If the ID has a complete backup, verify and report that one instead of failing. Use it "
    "for automatic retries.",
)
@json_only_option
def create(**options: Any) -> None:
    """Back up a running cluster to an object store."""
    run_backup(options)


@backup.command()
@cluster_id_option
@_backup_id_option
@_store_options
@_key_option
@_scratch_dir_option
@click.option(
    "--restore",
    is_flag=True,
    help="Also run a test restore into the scratch directory, replay the log archive after the "
    "backup, and compare the state hash at each backup.",
)
@click.option("--skip-archive", is_flag=True, help="Read only this backup, even with --restore.")
@json_only_option
def verify(**options: Any) -> None:
    """Verify a backup against its manifest.

    After a failure, the checksums of all backups and archive segments of the cluster are compared.
    Damage is recorded in the store, and the error lists the times that can still be restored.
    """
    run_verify(options)


@backup.command()
@_store_options
@_key_option
@_source_options
@click.option(
    "--data-dir",
    required=True,
    type=_DIRECTORY,
    help="Data directory to restore into. It must not contain a member.",
)
@click.option(
    "--cluster-id",
    required=True,
    help="ID of the restored cluster: that of the cluster that was backed up to restore in "
    "place, or a new ID.",
)
@click.option(
    "--cluster-name",
    default="",
    metavar="[NAMESPACE/]NAME",
    help="Name of the restored cluster. With a new ID and the name in the backup, it keeps the "
    "latest role of that name. Otherwise a new cluster is an independent primary.",
)
@click.option(
    "--incarnation",
    required=True,
    type=POSITIVE,
    help="Incarnation of the restored cluster. For a restore in place, it must be higher "
    "than every earlier one.",
)
@member_identity_options
@click.option(
    "--min-timestamp",
    type=MICROSECONDS,
    default=0,
    metavar="MICROSECONDS",
    help="Start transaction timestamps above this value. For a restore in place, use the "
    "highest ts_ceiling that any member reported.",
)
@_target_options
@click.option(
    "--standby",
    is_flag=True,
    help="Seed a read-only standby of the cluster, which `faunadb standby replay` keeps up to "
    "date.",
)
@_delay_option
@click.option(
    "--dry-run",
    is_flag=True,
    help="Print the point that would be restored, and write no data directory. Damaged backups are "
    "still recorded in the store.",
)
@json_only_option
def restore(**options: Any) -> None:
    """Restore a backup into a new data directory.

    The directory becomes the only voter of the restored cluster. Start it with `faunadb serve`, add
    the other members, and then run `faunadb cluster enable-writes`. If the command is repeated, it
    restores the point that its first attempt selected.

    A restore in place keeps the latest role that the store shows, whatever time it restores.
    """
    run_restore(options)


@backup.command(
    epilog=examples("""
        # Copy the database shop, as it was at 10:00, to shop_before.
        faunadb backup restore-database --store file:///backups --members HOST:8444 \\
          --tls-dir tls/load --cluster-id ID --from-database shop \\
          --database shop_before --target-time 2027-01-02T10:00:00Z
    """)
)
@_store_options
@_key_option
@_source_options
@_target_options
@click.option(
    "--from-database",
    required=True,
    metavar="PATH",
    callback=_database_path,
    help="Path of the database in the backup, such as tenants/shop.",
)
@click.option(
    "--database",
    metavar="PATH",
    callback=_database_path,
    help="Path of the restored database, whose parent must exist. Default: --from-database.",
)
@_member_options
@click.option("--cluster-id", required=True, help="ID of the running cluster to restore into.")
@_scratch_dir_option
@click.option(
    "--operation-id",
    callback=_operation_id,
    help="Name of this operation. Repeating it continues an interrupted restore, and changes "
    "nothing after a completed one. Default: a random ID, which is logged.",
)
@click.option(
    "--replace",
    default="",
    metavar="GLOBAL_ID",
    help="Replace the existing database if it has this global_id. It is renamed and disabled.",
)
@click.option(
    "--keep-as",
    default="",
    metavar="NAME",
    help="New name of the replaced database. Default: NAME_replaced_GLOBAL_ID.",
)
@_json_option(
    "--settings",
    dict[str, Any],
    "Values for the fields typechecked, protected, priority, limits, data and mode of the restored "
    "database. All but mode default to those of the replaced database, or else of the source.",
)
@_json_option(
    "--expect-source",
    dict[str, dict[str, Any]],
    "Fields that databases in the backup must have, by path, such as "
    '{"shop": {"data": {"owner": "alice"}}}.',
)
@_json_option(
    "--expect-target",
    dict[str, dict[str, Any]],
    "Like --expect-source, for the running cluster.",
)
@click.option(
    "--keep-audiences/--no-keep-audiences",
    default=None,
    help="Whether to accept the JWTs of the source. Default: only in a move, and if the database "
    "takes the place of its source.",
)
@click.option(
    "--move-at",
    "move_at_us",
    metavar="RFC3339",
    help="Move a read-only database with this mode_ts: wait until the store has all of its writes, "
    "for at most --retry-for, and keep its audiences.",
)
@retry_option
@click.option("--dry-run", is_flag=True, help="Make all checks, without changing the cluster.")
@json_only_option
def restore_database(**options: Any) -> None:
    """Restore one database, with its descendants, into a running cluster.

    The database appears in one transaction when it is complete, and the other databases keep
    serving. It has the documents, history and passwords of the restored time, but no keys or
    tokens.
    """
    run_restore_database(options)


@backup.command()
@_member_options
@cluster_id_option
@click.option(
    "--operation-id", required=True, callback=_operation_id, help="The operation to abandon."
)
@retry_option
@log_format_option
@json_only_option
def abandon_restore(**options: Any) -> None:
    """End an interrupted `backup restore-database`, so that its data is removed.

    That also happens by itself after an hour. A database that has been published is left unchanged.
    """
    run_abandon_restore(options)


@backup.command("list")
@click.argument("cluster", default="", metavar="[[NAMESPACE/]NAME]")
@_store_options
@_key_option
@format_option
def list_backups(**options: Any) -> None:
    """List the backups in an object store and the times that can be restored.

    With a name, lists only that cluster. No cluster has to be running, and no key is needed.
    """
    run_list_backups(options)


@backup.command()
@click.argument("cluster", metavar="NAMESPACE/NAME")
@_store_options
@_key_option
@click.option(
    "--for-restore",
    is_flag=True,
    help="Also check that the cluster has stopped archiving, select its latest point, and read "
    "every object that a restore of that point needs.",
)
@click.option(
    "--role-only",
    is_flag=True,
    help="Report only the latest role of the clusters with this name, primary or standby.",
)
@click.option(
    "--watch",
    type=click.FloatRange(min=0),
    default=20.0,
    show_default=True,
    metavar="SECONDS",
    help="With --for-restore, how long the log archive must stay unchanged.",
)
@json_only_option
def find_cluster(**options: Any) -> None:
    """Report whether an object store holds the data of a cluster with this name.

    The operator runs this command before it creates a cluster. The `state` in the result is absent,
    found, archiving, restorable or failed. A store that cannot be read is an error.
    """
    run_find_cluster(options)


@backup.command("delete")
@cluster_id_option
@_backup_id_option
@_store_options
@click.option(
    "--only-incomplete",
    is_flag=True,
    help="Delete only the parts of an interrupted backup, and leave a complete one.",
)
@click.option("--ignore-keep", is_flag=True, help="Delete the backup even if it is kept.")
@json_only_option
def delete_backup(**options: Any) -> None:
    """Delete a backup from the object store.

    Incomplete backups can be deleted too. The command is safe to repeat.
    """
    run_delete_backup(options)


@backup.command("keep")
@cluster_id_option
@_backup_id_option
@_store_options
@_key_option
@click.option("--release", is_flag=True, help="Stop keeping the backup.")
@json_only_option
def keep_backup(**options: Any) -> None:
    """Protect a backup from `backup expire` and `backup delete`.

    This also recovers a backup that has expired and is not deleted yet.
    """
    run_keep_backup(options)


@backup.command("expire")
@cluster_id_option
@_store_options
@_key_option
@click.option("--spare", multiple=True, metavar="BACKUP_ID", help="Do not expire this backup.")
@json_only_option
def expire_backups(**options: Any) -> None:
    """Apply the retention policies that are recorded in the backups of a cluster.

    An expired backup is hidden from new restores, and a run at least 12 hours later deletes it. The
    operator runs this command every hour, and spares the backups that have a FaunaBackup.
    """
    run_expire_backups(options)


@backup.command("mark-moved")
@cluster_id_option
@_store_options
@_key_option
@json_only_option
def mark_moved(**options: Any) -> None:
    """Record in a store that a cluster now uses another one.

    `backup find-cluster` then reports that the cluster's role in this store may be outdated. The
    operator runs this command when a cluster changes its store. An archiver that returns to the
    store removes the mark.
    """
    run_mark_moved(options)


@backup.command("prune")
@click.argument("folder", metavar="[SUBFOLDER/]CLUSTER_ID")
@_store_options
@click.option("--accept-data-loss", is_flag=True, help="Delete the data. This cannot be undone.")
@min_idle_option
@json_only_option
def prune_backups(**options: Any) -> None:
    """Delete all backups and the log archive of a cluster that no longer exists.

    `backup list` shows the cluster IDs. Without --accept-data-loss, the command reports what it
    would delete and changes nothing. If it is interrupted, run it again.
    """
    run_prune_backups(options)


@backup.command()
@_member_options
@cluster_id_option
@_store_options
@_key_option
@click.option(
    "--segment-mib",
    type=click.IntRange(1, 64),
    default=16,
    show_default=True,
    help="Upload a segment when it reaches this size in MiB.",
)
@click.option(
    "--flush-interval",
    type=click.FloatRange(min=0.1),
    default=5.0,
    show_default=True,
    metavar="SECONDS",
    help="Upload a partial segment when its first entry has waited this long.",
)
@click.option(
    "--listen",
    default=":8080",
    show_default=True,
    help="Listen address for /readyz, /status and /metrics.",
)
@click.option(
    "--cluster-name",
    default="",
    metavar="[NAMESPACE/]NAME",
    help="Name that identifies the archive in the store while it has no backup.",
)
@click.option(
    "--check-only",
    is_flag=True,
    help="Do not archive. Only report which times the object store can restore.",
)
def archive(**options: Any) -> None:
    """Continuously archive a cluster's log to an object store.

    The archive enables point-in-time recovery. The command runs until it receives SIGTERM or
    SIGINT.
    """
    run_archive(options)


@click.command()
@_member_options
@cluster_id_option
@_store_options
@_key_option
@click.option(
    "--from-cluster",
    default="",
    metavar="[NAMESPACE/]NAME",
    help="Name of the source. Required if the store holds several clusters.",
)
@click.option(
    "--from-cluster-id", default="", help="ID of the source. Others of its name are then ignored."
)
@_delay_option
def replay(**options: Any) -> None:
    """Keep a standby cluster up to date with the log archive of its source.

    --members and --cluster-id are the standby's, and --store is the source's, which is only read.
    `faunadb status` on the leader shows the progress. The command runs until it receives SIGTERM or
    SIGINT, and does nothing while the cluster is a primary.
    """
    run_replay(options)
