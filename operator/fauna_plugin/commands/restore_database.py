"""The `kubectl fauna backup restore-database` command."""

import re
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import click

from fauna_operator.model import names
from fauna_operator.model.api.common import stored_status
from fauna_operator.model.api.restore import DATABASE_PATH, RestoreStatus
from fauna_operator.model.enums import RestorePhase
from fauna_operator.model.objects import CONTAINER, Manifest, Object
from fauna_plugin import manifests, output
from fauna_plugin.arguments import names_of
from fauna_plugin.commands.restore import PREPARING_PHASES, PointOptions, point_options
from fauna_plugin.kubectl import BACKUP, CLUSTER, RESTORE, Kubectl, Refused
from fauna_plugin.lifecycle import require_awake
from fauna_plugin.stores import StoreOptions, store_reference
from fauna_plugin.waiting import follow_to_end, wait_with_progress
from fauna_plugin.withdrawal import on_interrupt, withdraw
from faunadb.cli.options import typed
from faunadb.cli.output import echo, output_option, show_result

JOBS = {RestorePhase.VALIDATING: names.validation_job, RestorePhase.LOADING: names.load_job}
LOG_EVENT = re.compile(r"^\S+ (?:INFO|WARNING) +([ -~]*[!-~])", re.MULTILINE)  # without its time


@dataclass(frozen=True)
class _Options(PointOptions):
    from_database: str
    database: str
    tenant_uid: str
    keep_audiences: bool
    accept_data_loss: bool
    dry_run: bool


def _path(_context: click.Context, _option: click.Parameter, value: str) -> str:
    if value and not re.fullmatch(DATABASE_PATH, value):
        raise click.BadParameter(f"{value!r} is not a path such as shop or namespace_web/shop")
    return value


@click.command("restore-database")
@click.argument("cluster", shell_complete=names_of(CLUSTER))
@click.option(
    "--from-database",
    required=True,
    metavar="PATH",
    callback=_path,
    help="The database to restore, such as shop or namespace_web/shop.",
)
@click.option(
    "--database",
    default="",
    metavar="PATH",
    callback=_path,
    help="The path that the database gets in CLUSTER. Default: the same.",
)
@click.option(
    "--from-cluster",
    default="",
    metavar="[NAMESPACE/]NAME",
    help="Restore from the backups of this cluster. Default: those of CLUSTER.",
)
@click.option(
    "--from-backup",
    "backup_name",
    default="",
    shell_complete=names_of(BACKUP),
    metavar="BACKUP",
    help="Restore from this FaunaBackup.",
)
@point_options
@click.option(
    "--tenant-uid",
    default="",
    metavar="UID",
    help="The UID of the namespace that owned the database, if that was another with its name.",
)
@click.option("--keep-audiences", is_flag=True, help="Let a copy accept the JWTs of its source.")
@click.option(
    "--accept-data-loss",
    is_flag=True,
    help="Confirm the replacement of an existing database, which is disabled and kept. Also allow "
    "the latest point to leave out writes that cannot be restored.",
)
@click.option("--dry-run", is_flag=True, help="Make every check, and report what would happen.")
@output_option
@click.pass_obj
def restore_database(kubectl: Kubectl, /, *, cluster: str, no_wait: bool, **values: Any) -> None:
    """Restore or copy one database into the running CLUSTER.

    The database gets its children, history and passwords, but no keys or tokens. The default is the
    latest recoverable point. Other databases keep serving, and nobody sees a partial database.
    Ctrl-C withdraws the restore until it starts to load.
    """
    options = typed(_Options, values)
    require_awake(found := kubectl.get(CLUSTER, cluster))
    if not (options.backup_name or options.from_cluster):
        options = replace(options, from_cluster=f"{found['metadata']['namespace']}/{cluster}")
    target = {
        "clusterRef": {"name": cluster},
        "path": options.database or options.from_database,
        "allowSourceJWTs": options.keep_audiences,
        "acceptDataLoss": options.accept_data_loss,
    }
    source = _source(kubectl, options, typed(StoreOptions, values))
    name = manifests.timestamped_name(f"{cluster[:17]}-{names.digest(source | target)[:6]}")
    kubectl.create(manifests.restore_database(name, source, target, dry_run=options.dry_run))
    with on_interrupt(partial(withdraw, kubectl, RESTORE, name, cluster, _obstacle)):
        echo(f"FaunaRestore {name}", err=True)
        resource = start_load(kubectl, name, may_replace=options.accept_data_loss)
        if no_wait and not output.has_ended(resource):
            show_result(resource, name)
        else:
            follow_to_end(partial(kubectl.get, RESTORE, name), partial(load_progress, kubectl))


def _source(kubectl: Kubectl, options: _Options, given: StoreOptions) -> Manifest:
    """Return `spec.source`, after creating the FaunaObjectStore that it needs."""
    if options.backup_name and (options.from_cluster or given.store):
        raise click.UsageError("--from-backup cannot be used with --from-cluster or --store")
    if given.image:
        raise click.UsageError("--image does not apply, because the Job has the cluster's image")
    point = options.source()
    if problems := point.problems():
        raise click.UsageError("\n".join(problems))
    store: Manifest = {}
    if point.cluster:
        located = given.locate(kubectl, point.cluster.rpartition("/")[2])
        given.create_declared_stores(kubectl)
        store = store_reference(kubectl, located["backup"]["storage"])
    owner = {"tenantUID": options.tenant_uid} if options.tenant_uid else {}
    return {**point.as_spec(store), "database": options.from_database, **owner}


def start_load(kubectl: Kubectl, name: str, *, may_replace: bool) -> Object:
    """Wait until a FaunaRestore is loading or has ended, give its consent, and return it.

    Unless it `may_replace`, a restore that asks for consent is deleted, and `Refused` is raised.
    """
    fetch = partial(kubectl.get, RESTORE, name)
    describe = partial(load_progress, kubectl)
    undecided = RestorePhase.PENDING, RestorePhase.VALIDATING
    resource = wait_with_progress(
        fetch, lambda each: stored_status(each, RestoreStatus).phase not in undecided, describe
    )
    status = stored_status(resource, RestoreStatus)
    is_asking = status.phase == RestorePhase.AWAITING_CONSENT and "confirm" not in resource["spec"]
    if is_asking and status.consent is not None:
        echo(output.consent_text(status.consent.message, status), err=True)
        if not may_replace:
            kubectl.text("delete", RESTORE, name)
            raise Refused("The database was not replaced. To replace it, add --accept-data-loss.")
        kubectl.set_spec(RESTORE, name, {"confirm": status.consent.code})
    return resource


def load_progress(kubectl: Kubectl, resource: Object) -> str:
    """Describe a FaunaRestore, with the last event in the log of its Job."""
    parts = [output.progress(resource)]
    if job_of := JOBS.get(stored_status(resource, RestoreStatus).phase):
        selector = f"{names.JOB_NAME}={job_of(resource['metadata']['name'])}"
        # The pod may not have started, and the user may not have permission to read its log.
        with suppress(Refused):
            log = kubectl.text("logs", "-l", selector, "-c", CONTAINER, "--tail=1")
            parts += LOG_EVENT.findall(log)[-1:]
    return ": ".join(parts)


def _obstacle(resource: Object) -> str:
    """Return why an interrupted command does not withdraw its restore, or ""."""
    name = resource["metadata"]["name"]
    namespace = resource["metadata"]["namespace"]
    if output.has_ended(resource):
        return f"FaunaRestore {name} has already ended. {output.progress(resource)}"
    if stored_status(resource, RestoreStatus).phase in PREPARING_PHASES:
        return ""
    return (
        f"FaunaRestore {name} has begun to load, and continues. Until the database is published, "
        f"this cancels it: kubectl -n {namespace} delete faunarestore {name}"
    )
