"""The `kubectl fauna backup move-database` command.

The command keeps no state. It derives its next step from the FaunaDatabase, and from a FaunaRestore
whose name depends on the time at which the source became read-only.

Invariant: the command makes the database writable only in the write that changes `clusterRef`. The
operator applies that mode to the target alone, after it has disabled the source.
"""

import json
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

import click

from fauna_operator.model import names
from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.api.common import stored_status
from fauna_operator.model.api.database import DatabaseClusterRef
from fauna_operator.model.api.restore import RestoreStatus
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType
from fauna_operator.model.objects import Manifest, Object
from fauna_operator.model.tenant_ownership import parent_name
from fauna_plugin import manifests, output
from fauna_plugin.arguments import names_of
from fauna_plugin.commands.restore_database import load_progress, start_load
from fauna_plugin.kubectl import CLUSTER, DATABASE, RESTORE, Kubectl, NotFound, Refused
from fauna_plugin.lifecycle import require_awake
from fauna_plugin.specs import cluster_spec
from fauna_plugin.stores import live_stores
from fauna_plugin.waiting import is_observed, wait_with_progress
from fauna_plugin.withdrawal import on_interrupt
from faunadb.cli.output import echo, output_option, show_result

WAS_WRITABLE = f"{names.GROUP}/read-only-for-move"  # on a FaunaDatabase that the command has closed
CLOSED_MODES = "ReadOnly", "Disabled"
NEEDS_PERSON = ConditionType.STALLED, ConditionType.SUSPENDED
STALLED_S_MAX = 40.0  # the operator looks at a stalled resource again within 15 s


@dataclass(frozen=True)
class _Side:
    """A FaunaCluster, a kubectl for its namespace, and the path of the database in it."""

    cluster: Object
    kubectl: Kubectl
    path: str

    @classmethod
    def read(cls, kubectl: Kubectl, database: Object, reference: str) -> _Side:
        own = database["metadata"]["namespace"]
        path = database["spec"]["name"]
        shared = DatabaseClusterRef(reference).shared
        namespace, name = shared or (own, reference)
        kubectl = kubectl.with_options(namespace=namespace)
        require_awake(cluster := kubectl.get(CLUSTER, name))
        return cls(cluster, kubectl, f"{parent_name(own)}/{path}" if shared else path)

    @property
    def name(self) -> str:
        return "{namespace}/{name}".format(**self.cluster["metadata"])


@click.command("move-database")
@click.argument("name", shell_complete=names_of(DATABASE))
@click.option(
    "--to",
    required=True,
    metavar="[NAMESPACE/]CLUSTER",
    help="The target cluster, as it will be written in spec.clusterRef.name.",
)
@click.option(
    "--store",
    default="",
    metavar="NAME",
    help="A FaunaObjectStore in the target's namespace that has the source's backups. Default: "
    "the one with the same location as the source's.",
)
@click.option(
    "--switch",
    is_flag=True,
    help="Also change spec.clusterRef, instead of printing that change. Applications then need "
    "the new Secrets, and the move can no longer be abandoned.",
)
@click.option(
    "--accept-data-loss",
    is_flag=True,
    help="Replace a read-only or disabled database with that name in the target, which is kept.",
)
@click.option("--dry-run", is_flag=True, help="Only check that the target can take the database.")
@output_option
@click.pass_obj
def move_database(
    kubectl: Kubectl,
    name: str,
    *,
    to: str,
    store: str,
    switch: bool,
    accept_data_loss: bool,
    dry_run: bool,
) -> None:
    """Move the database of the FaunaDatabase NAME to another cluster.

    Makes the database read-only, restores it into the target up to that transaction, and leads you
    to the new spec.clusterRef. Reads continue until that change. The source cluster must archive
    its log. If the command is interrupted, run it again.
    """
    database = _wait_for(kubectl, name, lambda each: "mode" in each["status"])
    if database["status"]["cluster"] != to:
        move = _Move.prepare(kubectl, database, to, store)
        if dry_run or not _is_closed(database):
            checked = move.check(may_replace=accept_data_loss or dry_run)
            if dry_run:
                show_result(checked, f"Nothing was changed. {output.progress(checked)}")
                return
        with on_interrupt(move.advice):
            try:
                database = move.load(may_replace=accept_data_loss)
            except Refused as refused:
                raise Refused(f"{refused}\n{move.advice()}") from None
        if not switch and database["spec"]["clusterRef"]["name"] != to:
            show_result(database, *move.remaining_steps(database))
            return
        kubectl.merge(DATABASE, name, _switch_patch(database, to))
    if not dry_run:
        database = _wait_for(kubectl, name, partial(_has_arrived, to))
    show_result(database, *_outcome(database))


@dataclass(frozen=True)
class _Move:
    """The steps up to the change of `clusterRef`. `backups` selects those of the source."""

    kubectl: Kubectl
    database: Object  # as it was when the command started
    to: str
    target: _Side
    backups: Manifest

    @classmethod
    def prepare(cls, kubectl: Kubectl, database: Object, to: str, store: str) -> _Move:
        source = _Side.read(kubectl, database, database["status"]["cluster"])
        target = _Side.read(kubectl, database, to)
        if not cluster_spec(source.cluster).backup.archive.enabled:
            raise Refused(
                f"a move reads the log archive of {source.name}; set its spec.backup.storeRef and "
                "spec.backup.archive.enabled, and wait for its condition Recoverable"
            )
        status = cluster_status(source.cluster)
        # A tenant can forge the status of its own cluster, but not the name that backups record.
        backups = {
            "storeRef": {"name": store or _find_store(source, target)},
            "clusterName": source.name,
            "clusterID": status.get("clusterID"),
            "subfolder": status.get("backupSubpath"),
            "database": source.path,
        }
        return cls(kubectl, database, to, target, {k: each for k, each in backups.items() if each})

    @property
    def name(self) -> str:
        return str(self.database["metadata"]["name"])

    def check(self, *, may_replace: bool) -> Object:
        """Return a dry run of the latest point, or raise `Refused` if the move would fail."""
        try:
            restore = self._restore("check", self.backups, dry_run=True, may_replace=False)
        except Refused as refused:
            raise Refused(f"{refused}\nNothing was changed.") from None
        self.target.kubectl.text("delete", RESTORE, restore["metadata"]["name"])
        found = stored_status(restore, RestoreStatus).database
        if found is not None and found.replaced_id and not may_replace:
            raise Refused(
                f"Nothing was changed. {self.target.name} already has a database {found.path}. To "
                "replace it, make sure that it is read-only or disabled, and add --accept-data-loss"
            )
        return restore

    def load(self, *, may_replace: bool) -> Object:
        """Make the source read-only, publish it in the target, and return the FaunaDatabase."""
        if not _is_closed(self.database):
            annotations = {"annotations": {WAS_WRITABLE: "true"}}
            patch = {"metadata": annotations, "spec": {"mode": "ReadOnly"}}
            self.kubectl.merge(DATABASE, self.name, patch)
        database = _wait_for(self.kubectl, self.name, self._refuses_writes)
        loaded = ""
        # The copy is outdated if the mode has changed again during the load.
        while database["status"]["cluster"] != self.to:
            since = database["status"]["modeChangeTime"]
            if since == loaded:
                break
            echo(f"The database has refused writes since {since}.", err=True)
            source = {**self.backups, "readOnlySince": since}
            self._restore("move", source, dry_run=False, may_replace=may_replace)
            database = _wait_for(self.kubectl, self.name, self._refuses_writes)
            loaded = since
        return database

    def _refuses_writes(self, database: Object) -> bool:
        """Return whether the source is closed. Raises `Refused` if it is to stay open."""
        status = database["status"]
        if status["cluster"] == self.to:
            return True
        if not _is_closed(database):
            raise Refused(
                f"spec.mode of FaunaDatabase {self.name} was changed back; if a GitOps tool "
                "manages it, set spec.mode to ReadOnly in Git"
            )
        if status["cluster"] != self.database["status"]["cluster"]:
            raise Refused(f"the database has moved to {status['cluster']} meanwhile")
        return status.get("mode") in CLOSED_MODES

    def _restore(self, kind: str, source: Manifest, *, dry_run: bool, may_replace: bool) -> Object:
        """Create or continue a FaunaRestore, and return it once it has completed."""
        kubectl = self.target.kubectl
        cluster = self.target.cluster["metadata"]["name"]
        target = {"clusterRef": {"name": cluster}, "path": self.target.path}
        name = f"{kind}-{self.name[:20].replace('.', '-')}-{names.digest([source, target])}"
        try:
            earlier = kubectl.get(RESTORE, name)
        except NotFound:
            earlier = None
        # The copy may have been deleted since. If it exists, a new restore completes at once.
        if earlier and output.has_ended(earlier):
            kubectl.text("delete", RESTORE, name)
            earlier = None
        if earlier is None:
            kubectl.create(manifests.restore_database(name, source, target, dry_run=dry_run))
        echo(f"FaunaRestore {name} in namespace {kubectl.namespace()}", err=True)
        start_load(kubectl, name, may_replace=may_replace)
        fetch = partial(kubectl.get, RESTORE, name)
        describe = partial(load_progress, kubectl)
        restore = wait_with_progress(fetch, output.has_ended, describe)
        if output.has_failed(restore):
            raise Refused(f"{name}: {output.progress(restore)}")
        return restore

    def advice(self) -> str:
        """Return how to continue or abandon an unfinished move."""
        source = self.database["status"]["cluster"]
        spec = {"clusterRef": {"name": source}, "mode": "ReadWrite"}
        patch = {"metadata": {"annotations": {WAS_WRITABLE: None}}, "spec": spec}
        return (
            "The database may be read-only. To continue the move, run this command again. "
            f"To abandon it, run: {self._patch_command(patch)}"
        )

    def remaining_steps(self, database: Object) -> list[str]:
        """Return the instructions for the change of `clusterRef`."""
        patch = _switch_patch(database, self.to)
        return [
            f"{self.target.name} has a complete, read-only copy. Writes resume when you switch.",
            "To switch, run this command again with --switch, or make this change, such as in Git:",
            f"  {self._patch_command(patch)}",
            "Then restart the applications, so that they read their new Secrets.",
        ]

    def _patch_command(self, patch: Manifest) -> str:
        arguments = "patch", "faunadatabase", self.name, "--type=merge", "-p", json.dumps(patch)
        return self.kubectl.command_line(*arguments)


def _find_store(source: _Side, target: _Side) -> str:
    """Return the name of a store in the target's namespace that has the source's backups."""
    reference = cluster_spec(source.cluster).backup.store_ref
    name = reference.name if reference else ""
    namespace = target.cluster["metadata"]["namespace"]
    if name and source.cluster["metadata"]["namespace"] == namespace:
        return name
    own = live_stores(source.kubectl).get(name)
    for candidate, store in live_stores(target.kubectl).items():
        if own is not None and own.pvc is None and store.address == own.address:
            return candidate
    raise Refused(
        f"namespace {namespace} has no FaunaObjectStore with the backups of {source.name}; create "
        "one that can read them, or name it with --store"
    )


def _is_closed(database: Object) -> bool:
    """Return whether the source refuses writes or is about to. `spec.mode` may be the target's."""
    spec = database["spec"]
    status = database["status"]
    is_pending = spec["clusterRef"]["name"] != status["cluster"]
    if spec.get("mode") == "ReadWrite" and not is_pending:
        return False
    return spec.get("mode") in CLOSED_MODES or status.get("mode") != "ReadWrite"


def _switch_patch(database: Object, to: str) -> Manifest:
    """Return the change to the target. It ends only a mode that the command has set."""
    spec: Manifest = {"clusterRef": {"name": to}}
    was_writable = WAS_WRITABLE in database["metadata"].get("annotations", {})
    if was_writable and database["spec"].get("mode") == "ReadOnly":
        spec["mode"] = "ReadWrite"
    return {"metadata": {"annotations": {WAS_WRITABLE: None}}, "spec": spec}


def _has_arrived(to: str, database: Object) -> bool:
    """Return whether the target has the mode of the spec. Raises `Refused` if it never will."""
    spec = database["spec"]
    status = database["status"]
    if spec["clusterRef"]["name"] != to:
        raise Refused(
            f"spec.clusterRef was changed to {spec['clusterRef']['name']}; if a GitOps tool "
            "manages the resource, make the change in Git"
        )
    has_mode = "mode" in status and spec.get("mode") in (None, status["mode"])
    return status["cluster"] == to and has_mode


def _wait_for(kubectl: Kubectl, name: str, is_done: Callable[[Object], bool]) -> Object:
    """Return a FaunaDatabase once `is_done`. Raises `Refused` if it stays stalled."""
    give_up_s = time.monotonic() + STALLED_S_MAX

    def has_ended(resource: Object) -> bool:
        nonlocal give_up_s
        if not is_observed(resource):
            return False
        if is_done(resource):
            return True
        status = resource["status"]
        if not any(find_condition(status, each) for each in NEEDS_PERSON):
            give_up_s = time.monotonic() + STALLED_S_MAX
        elif time.monotonic() > give_up_s:
            raise Refused(_progress(resource))
        return False

    return wait_with_progress(partial(kubectl.get, DATABASE, name), has_ended, _progress)


def _progress(database: Object) -> str:
    conditions = (database.get("status") or {}).get("conditions") or [{}]
    parts = database["metadata"]["name"], conditions[0].get("reason"), conditions[0].get("message")
    return ": ".join(filter(None, parts))


def _outcome(database: Object) -> list[str]:
    status = database["status"]
    lines = [f"The database is in {status['cluster']}, with the mode {status.get('mode')}."]
    if secrets := ", ".join(key["secretName"] for key in status.get("keys", ())):
        lines.append(f"Restart the applications that use these Secrets: {secrets}")
    return lines
