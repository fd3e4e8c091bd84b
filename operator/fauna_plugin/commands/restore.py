"""The `kubectl fauna backup restore` command, and the parts that it shares with other restores."""

import time
from dataclasses import dataclass
from functools import partial
from typing import Any

import click

from fauna_operator.model.api.common import stored_status
from fauna_operator.model.api.restore import RestoreStatus
from fauna_operator.model.enums import RestorePhase
from fauna_operator.model.objects import Manifest, Object
from fauna_plugin import manifests, output
from fauna_plugin.arguments import names_of
from fauna_plugin.kubectl import BACKUP, CLUSTER, RESTORE, Kubectl, Refused
from fauna_plugin.specs import backup_spec
from fauna_plugin.stores import StoreOptions, store_options, store_reference
from fauna_plugin.waiting import follow_to_end, wait_with_progress
from fauna_plugin.withdrawal import on_interrupt, withdraw
from faunadb.cli.options import option_group, typed
from faunadb.cli.output import echo, output_option, show_result

# The phases before any member is stopped.
PREPARING_PHASES = (
    RestorePhase.PENDING,
    RestorePhase.VALIDATING,
    RestorePhase.AWAITING_CONSENT,
    RestorePhase.SAFETY_BACKUP,
    RestorePhase.ACCEPTED,
)

# `--no-wait`, and the options in `StoreOptions` and most of those in `PointOptions`.
point_options = option_group(
    click.option("--from-cluster-id", default="", help="Consider only the cluster with this ID."),
    click.option("--from-incarnation", default=0, help="Consider only this incarnation."),
    click.option("--backup-id", default="", help="Start from this backup in the store."),
    click.option(
        "--target-time",
        default="",
        metavar="TIME|latest",
        help="Replay the archived log up to this time, such as 2026-11-22T10:00:00Z. Put "
        "cluster: before a cluster time, such as a document's ts.",
    ),
    click.option("--target-index", default=0, help="Replay the archived log up to this index."),
    store_options,
    click.option(
        "--no-wait",
        is_flag=True,
        help="Print the name of the resource and exit once it is created and, if needed, "
        "confirmed.",
    ),
)


@dataclass(frozen=True)
class PointOptions:
    """The options that select the point to restore."""

    backup_name: str
    from_cluster: str
    from_cluster_id: str
    from_incarnation: int
    backup_id: str
    target_time: str
    target_index: int

    def source(self, survivor: str = "") -> manifests.RestoreSource:
        return manifests.RestoreSource(
            backup=self.backup_name,
            survivor=survivor,
            time=self.target_time,
            index=self.target_index,
            cluster=self.from_cluster,
            cluster_id=self.from_cluster_id,
            incarnation=self.from_incarnation,
            backup_id=self.backup_id,
        )


@dataclass(frozen=True)
class _Options(PointOptions):
    survivor: str
    spec_from: str
    size: str
    replicas: int
    accept_data_loss: bool
    no_safety_backup: bool


@click.command()
@click.argument("backup_name", metavar="[BACKUP]", default="", shell_complete=names_of(BACKUP))
@click.option(
    "--from-cluster",
    default="",
    metavar="[NAMESPACE/]NAME",
    help="Restore this cluster from a store, by default to the latest recoverable point.",
)
@point_options
@click.option(
    "--survivor",
    default="",
    metavar="MEMBER",
    help="Recover from this member instead of a backup. 'auto' picks the most up-to-date one.",
)
@click.option(
    "--in-place",
    default="",
    shell_complete=names_of(CLUSTER),
    metavar="CLUSTER",
    help="Replace the data of this existing cluster.",
)
@click.option(
    "--to", default="", metavar="CLUSTER", help="Restore into a new cluster with this name."
)
@click.option(
    "--spec-from",
    default="",
    metavar="CLUSTER",
    help="With --to, copy the spec of this cluster. Default: the cluster that was backed up.",
)
@click.option("--size", default="", help="With --to, the size of each volume, such as 20Gi.")
@click.option("--replicas", default=0, help="With --to, the number of members.")
@click.option(
    "--accept-data-loss",
    is_flag=True,
    help="Confirm an in-place restore, which discards all writes after the restore point. With "
    "--to, allow the latest point to leave out writes that cannot be restored.",
)
@click.option(
    "--no-safety-backup",
    is_flag=True,
    help="With --in-place, do not back up the current data first. Required if the cluster is down.",
)
@output_option
@click.pass_obj
def restore(kubectl: Kubectl, /, *, in_place: str, to: str, no_wait: bool, **values: Any) -> None:
    """Restore a cluster from BACKUP, from a backup store, or from a surviving member.

    With --from-cluster and --to, no FaunaCluster or FaunaBackup has to exist. If the store has no
    FaunaObjectStore in the namespace, the command creates one.

    Without --accept-data-loss, an in-place restore is a dry run: it reports what would be lost and
    changes nothing. Ctrl-C withdraws an in-place restore until it stops the members. A restore
    with --to continues.
    """
    options = typed(_Options, values)
    given = typed(StoreOptions, values)
    source = options.source(options.survivor)
    if problems := source.problems() + _restore_problems(in_place, to, options, given):
        raise click.UsageError("\n".join(problems))
    source_name = source.cluster.rpartition("/")[2]
    located = given.locate(kubectl, source_name) if source.cluster else None
    # Everything is read before a store is created, so that a mistyped name leaves nothing behind.
    target = (
        _new_cluster_spec(kubectl, given, source, options) if to else kubectl.get(CLUSTER, in_place)
    )
    given.create_declared_stores(kubectl)
    store = store_reference(kubectl, located["backup"]["storage"]) if located else {}
    source_spec = source.as_spec(store)
    if to:
        manifest = manifests.restore_to_new(manifests.timestamped_name(to), source_spec, to, target)
        if options.accept_data_loss:
            manifest["spec"]["target"]["newCluster"]["acceptDataLoss"] = True
    else:
        manifest = manifests.restore_in_place(
            manifests.timestamped_name(in_place),
            source_spec,
            target,
            accepted=options.accept_data_loss,
            safety_backup=not options.no_safety_backup,
        )
    confirms = bool(in_place) and options.accept_data_loss
    name = kubectl.create(manifest)["metadata"]["name"]
    cancel = partial(withdraw, kubectl, RESTORE, name, in_place, partial(_obstacle, kubectl))
    with on_interrupt(cancel if in_place else partial(_continues, kubectl, name, to)):
        echo(f"FaunaRestore {name}", err=True)
        is_running = not confirms or _confirm_restore(kubectl, name)
        if no_wait and is_running:
            show_result(kubectl.get(RESTORE, name), name)
        else:
            follow_to_end(
                partial(kubectl.get, RESTORE, name),
                lambda resource: output.timed_progress(resource, time.time()),
            )
    if in_place and not options.accept_data_loss:
        echo("Nothing was changed. This was a dry run; add --accept-data-loss to restore.")


def _restore_problems(in_place: str, to: str, options: _Options, given: StoreOptions) -> list[str]:
    """Return one message for each option that does not suit the source or the target."""
    for_new_cluster = any((options.spec_from, options.size, options.replicas, given.image))
    checks = (
        (bool(in_place) == bool(to), "specify exactly one of --in-place and --to"),
        (options.survivor and to, "--survivor requires --in-place and cannot be used with --to"),
        (given.store and not options.from_cluster, "--store requires --from-cluster"),
        (options.no_safety_backup and to, "--no-safety-backup requires --in-place"),
        (for_new_cluster and not to, "--spec-from, --size, --replicas and --image require --to"),
        (options.spec_from and given.filename, "--spec-from and -f are mutually exclusive"),
    )
    return [message for applies, message in checks if applies]


def _new_cluster_spec(
    kubectl: Kubectl, given: StoreOptions, source: manifests.RestoreSource, options: _Options
) -> Manifest:
    """Return the spec of the cluster to create. Raises `Refused` if its size is unknown."""
    name = options.spec_from or source.cluster.rpartition("/")[2]
    if options.spec_from:
        kubectl.get(CLUSTER, name)  # fail at once if the name is mistyped
    elif source.backup:
        name = backup_spec(kubectl.get(BACKUP, source.backup)).cluster_ref.name
    spec = given.spec(kubectl, name)
    if options.size:
        spec["storage"] = {**spec.get("storage", {}), "size": options.size}
    if options.replicas:
        spec["replicas"] = options.replicas
    if "storage" not in spec:
        raise Refused(
            f"there is no spec of FaunaCluster {name} to copy; pass its manifest with -f FILE, "
            "or pass --size, such as --size 20Gi, to use the defaults for everything else"
        )
    if not spec.get("backup", {}).get("storeRef"):
        echo("The new cluster has no spec.backup.storeRef. Add it to take backups.", err=True)
    return spec


def _continues(kubectl: Kubectl, name: str, cluster: str) -> str:
    """Return how to follow or cancel a restore to a new cluster, whose command was interrupted."""
    return (
        f"FaunaRestore {name} continues, so do not repeat this command.\n"
        f"To follow it: {kubectl.command_line('get', RESTORE, name, '--watch')}\n"
        f"To cancel it: {kubectl.command_line('delete', RESTORE, name)}\n"
        f"That keeps FaunaCluster {cluster} if the restore has already created it."
    )


def _obstacle(kubectl: Kubectl, resource: Object) -> str:
    """Return why an interrupted command does not withdraw its in-place restore, or ""."""
    name = resource["metadata"]["name"]
    if output.has_ended(resource):
        return f"FaunaRestore {name} has already ended. {output.progress(resource)}"
    if stored_status(resource, RestoreStatus).phase in PREPARING_PHASES:
        return ""
    return (
        f"FaunaRestore {name} has begun to stop the members, and continues. Until its phase is "
        f"Starting, this cancels it: {kubectl.command_line('delete', RESTORE, name)}"
    )


def _confirm_restore(kubectl: Kubectl, name: str) -> bool:
    """Wait for the consent of a FaunaRestore and give it. Return False if it ends before that."""

    def is_decided(resource: Object) -> bool:
        return output.has_ended(resource) or bool(stored_status(resource, RestoreStatus).consent)

    resource = wait_with_progress(lambda: kubectl.get(RESTORE, name), is_decided)
    status = stored_status(resource, RestoreStatus)
    consent = status.consent
    if consent is None or output.has_ended(resource):
        return False
    echo(output.consent_text(consent.message, status), err=True)
    kubectl.set_spec(RESTORE, name, {"confirm": consent.code})
    return True
