"""The commands that list and delete backups. They reach a store through a temporary pod."""

import re
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import partial

import click
import msgspec
from msgspec.structs import replace

from fauna_operator.model import Spec
from fauna_operator.model.api.backup import BackupStatus
from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.api.common import stored_status
from fauna_operator.model.objects import CONTAINER, Manifest, Object, termination
from fauna_operator.model.problems import PERSISTENT_REASONS, pod_problem
from fauna_operator.model.restores import backup_in_use
from fauna_operator.model.results.failure import Failure, last_line
from fauna_operator.model.results.jobs import DeletionResult, PruneResult
from fauna_operator.render.customize import template_error
from fauna_operator.render.listing import deletion_pod, listing_pod, pruning_pod
from fauna_plugin.arguments import names_of
from fauna_plugin.kubectl import BACKUP, CLUSTER, RESTORE, Kubectl, NotFound, Refused
from fauna_plugin.report import operator_pods
from fauna_plugin.specs import backup_spec, cluster_spec
from fauna_plugin.stores import StoreOptions, parse_image, store_options
from faunadb.cli.options import Duration, min_idle_option
from faunadb.cli.output import echo, format_option, output_option, show_result

POLL_S = 0.5
MEMBER_IMAGE_FLAG = "--member-image="
BACKUP_FOLDER = re.compile(r"(?:(copy-[0-9a-f]{8})/)?([0-9a-f]{32})/([A-Za-z0-9][\w.-]*)")

_timeout_option = partial(
    click.option,
    "--timeout",
    "timeout_s",
    type=Duration(min=1),
    show_default=True,
    help="Give up after this long.",
)


@click.command("list")
@click.argument("name", metavar="[[NAMESPACE/]NAME]", default="", shell_complete=names_of(CLUSTER))
@store_options
@format_option
@_timeout_option(default="5m")
@click.pass_obj
def list_backups(
    kubectl: Kubectl, /, name: str, output: str, timeout_s: int, **options: str
) -> None:
    """List the backups in a store and the times that can be restored.

    With a name, lists only that cluster. No FaunaCluster or FaunaBackup has to exist. The store is
    read by a temporary pod in the namespace, so you need permission to create pods.
    """
    spec = _pod_spec(kubectl, StoreOptions(**options), name.rpartition("/")[2])
    # JSON log lines can be told apart from the table, with which the pod's log mixes them.
    arguments = ["--log-format=json", f"--output={output}", "--", *filter(None, [name])]
    lines = _run_pod(kubectl, listing_pod(spec, arguments, timeout_s), timeout_s).splitlines()
    if output == "json":
        echo("\n".join(line for line in lines if line.startswith('{"timelines"')))
    else:
        echo("\n".join(line for line in lines if not line.startswith("{")))


@click.command("delete")
@click.argument(
    "backup", metavar="NAME|[SUBFOLDER/]CLUSTER_ID/BACKUP_ID", shell_complete=names_of(BACKUP)
)
@store_options
@click.option("--accept-data-loss", is_flag=True, help="Delete the data. This cannot be undone.")
@click.option(
    "--ignore-keep", is_flag=True, help="Delete a kept backup whose FaunaBackup no longer exists."
)
@_timeout_option(default="15m")
@output_option
@click.pass_obj
def delete_backup(
    kubectl: Kubectl,
    /,
    backup: str,
    timeout_s: int,
    *,
    accept_data_loss: bool,
    ignore_keep: bool,
    **options: str,
) -> None:
    """Delete one backup from its store, and its FaunaBackup if it has one.

    Give the name of a FaunaBackup, or the IDs that `kubectl fauna backup list` lists. A backup that
    is kept, running or being restored is refused, and so is a backup of a cluster with deletion
    protection. Without --accept-data-loss, the command changes nothing.
    """
    spec, cluster_id, backup_id = _locate_backup(kubectl, backup, StoreOptions(**options))
    assert spec.backup.storage is not None, "checked by _parse_spec"
    uri = f"{spec.backup.storage.location}/{cluster_id}/{backup_id}"
    resources = [e for e in kubectl.find(BACKUP) if stored_status(e, BackupStatus).uri == uri]
    for item in (*resources, *_clusters_and_restores(kubectl, "")):
        if obstacle := _deletion_obstacle(item, cluster_id, backup_id, resources):
            name = "{namespace}/{name}".format_map(item["metadata"])
            raise Refused(f"cannot delete {uri}: {item['kind']} {name} {obstacle}")
    if not accept_data_loss:
        advice = f"Nothing was changed. Add --accept-data-loss to delete {uri}."
        show_result({"dry_run": True, "uri": uri}, advice)
        return
    arguments = ["--log-format=json", f"--cluster-id={cluster_id}", f"--backup-id={backup_id}"]
    arguments += ["--ignore-keep"] if ignore_keep else []
    log = _run_pod(kubectl, deletion_pod(spec, arguments, timeout_s), timeout_s)
    [line] = (each for each in log.splitlines() if each.startswith('{"cluster_id"'))
    if not msgspec.json.decode(line, type=DeletionResult).objects_removed and not resources:
        raise Refused(f"{uri} does not exist; kubectl fauna backup list lists the store")
    for item in resources:
        kubectl.text("delete", BACKUP, item["metadata"]["name"], "--wait=false")
    show_result({"dry_run": False, "uri": uri}, f"deleted {uri}")


def _locate_backup(kubectl: Kubectl, backup: str, given: StoreOptions) -> tuple[Spec, str, str]:
    """Return a spec with the backup's store, its cluster ID and its backup ID."""
    if folder := BACKUP_FOLDER.fullmatch(backup):
        spec = _pod_spec(kubectl, given, "")
        assert spec.backup.storage is not None, "checked by _parse_spec"
        settings = replace(spec.backup, storage=spec.backup.storage.below(folder[1] or ""))
        return replace(spec, backup=settings), folder[2], folder[3]
    resource = next((e for e in kubectl.find(BACKUP) if e["metadata"]["name"] == backup), None)
    if resource is None:
        raise Refused(
            f"FaunaBackup {backup} not found; for a backup without one, pass CLUSTER_ID/BACKUP_ID "
            "as kubectl fauna backup list lists them"
        )
    record = stored_status(resource, BackupStatus)
    if record.storage is None or record.is_rejected_claim:
        raise Refused(f"FaunaBackup {backup} has no data; remove it with kubectl delete")
    fields = given.spec(kubectl, backup_spec(resource).cluster_ref.name, for_job=True)
    recorded = {"podTemplates": {"backup": record.pod_template}} if record.pod_template else {}
    fields = {**recorded, **fields, "backup": {"storage": record.storage.as_dict}}
    return _usable_spec(kubectl, fields), record.cluster_id, record.backup_id


def _deletion_obstacle(
    item: Object, cluster_id: str, backup_id: str, resources: Sequence[Object]
) -> str:
    """Return why `item` forbids deleting the backup that `resources` stand for, or ""."""
    if item["kind"] == "FaunaBackup":
        if not stored_status(item, BackupStatus).completed_at:
            return "is still running; wait for it, or stop it with kubectl delete"
        return "is kept; set its spec.keep to false first" if backup_spec(item).keep else ""
    is_protected = item["kind"] == "FaunaCluster" and cluster_spec(item).deletion_protection
    if is_protected and cluster_status(item).get("clusterID") == cluster_id:
        return "is protected; set its spec.deletionProtection to false first"
    used = backup_in_use(item)
    named = item["metadata"]["namespace"], used.backup_name
    is_named = any(named == (e["metadata"]["namespace"], e["metadata"]["name"]) for e in resources)
    if is_named or (used.cluster_id == cluster_id and used.backup_id in (backup_id, "")):
        return "is restoring it; wait until the restore has ended"
    return ""


@click.command("prune")
@click.argument("folder", metavar="[SUBFOLDER/]CLUSTER_ID")
@store_options
@click.option("--accept-data-loss", is_flag=True, help="Delete the data. This cannot be undone.")
@min_idle_option
@_timeout_option(default="1h")
@output_option
@click.pass_obj
def prune_backups(
    kubectl: Kubectl,
    /,
    folder: str,
    min_idle: int,
    timeout_s: int,
    *,
    accept_data_loss: bool,
    **options: str,
) -> None:
    """Delete all backups and the log archive of an earlier cluster from a store.

    `kubectl fauna backup list` lists the cluster IDs. The FaunaBackups of that data in the
    namespace are deleted too, even those with spec.keep. The ID of a FaunaCluster that exists is
    refused. Without --accept-data-loss, the command reports what it would delete and changes
    nothing.
    """
    folder = folder.lower()
    spec = _pod_spec(kubectl, StoreOptions(**options), "")

    def run(*flags: str) -> PruneResult:
        arguments = ["--log-format=json", f"--min-idle={min_idle}", *flags, "--", folder]
        log = _run_pod(kubectl, pruning_pod(spec, arguments, timeout_s), timeout_s)
        [line] = (each for each in log.splitlines() if each.startswith('{"dry_run"'))
        return msgspec.json.decode(line, type=PruneResult)

    found = run()
    _require_unused(kubectl, folder.rpartition("/")[2], found.cluster.rpartition("/")[0])
    assert spec.backup.storage is not None, "checked by _parse_spec"
    location = f"{spec.backup.storage.location}/{folder}/"
    resources = [
        each["metadata"]["name"]
        for each in kubectl.find(BACKUP)
        if stored_status(each, BackupStatus).uri.startswith(location)
    ]
    echo(
        f"{location} holds {found.backups} usable backups of {found.cluster or '<unnamed>'} "
        f"among {found.objects} objects with {found.stored_bytes:,} bytes"
    )
    if resources:
        echo(f"FaunaBackups of this data: {', '.join(resources)}")
    result = {**msgspec.to_builtins(found), "uri": location, "resources": resources}
    if not accept_data_loss:
        advice = "Nothing was changed. This was a dry run; add --accept-data-loss to delete it."
        show_result({**result, "dry_run": True}, advice)
        return
    run("--accept-data-loss")
    if resources:
        kubectl.text("delete", BACKUP, *resources, "--wait=false", "--ignore-not-found")
    show_result({**result, "dry_run": False}, f"deleted {location}")


def _require_unused(kubectl: Kubectl, cluster_id: str, recorded_namespace: str) -> None:
    """Raise `Refused` if a FaunaCluster has this ID, or a restore is reading its data."""
    for item in _clusters_and_restores(kubectl, recorded_namespace):
        metadata = item["metadata"]
        own = cluster_status(item).get("clusterID") if item["kind"] == "FaunaCluster" else None
        if cluster_id in (own, backup_in_use(item).cluster_id):
            raise Refused(
                f"cluster ID {cluster_id} is in use by {item['kind']} {metadata['namespace']}/"
                f"{metadata['name']}; only the data of a cluster that is gone can be pruned"
            )


def _clusters_and_restores(kubectl: Kubectl, recorded_namespace: str) -> list[Object]:
    """Return those of all namespaces or, if that is forbidden, of this and the recorded one."""
    try:
        return [e for kind in (CLUSTER, RESTORE) for e in kubectl.find(kind, everywhere=True)]
    except Refused:  # the user must be allowed to read at least the namespace that wrote the data
        scopes = [kubectl]
        scopes += [kubectl.with_options(namespace=recorded_namespace)] if recorded_namespace else []
        return [e for kind in (CLUSTER, RESTORE) for scope in scopes for e in scope.find(kind)]


def _pod_spec(kubectl: Kubectl, given: StoreOptions, name: str) -> Spec:
    """Return the store and the pod settings with which to reach the backups of cluster `name`."""
    return _usable_spec(kubectl, given.locate(kubectl, name))


def _usable_spec(kubectl: Kubectl, fields: Manifest) -> Spec:
    spec = _parse_spec({**fields, "image": _complete_image(kubectl, fields.get("image", {}))})
    _check_dependencies(kubectl, spec)
    return spec


def _complete_image(kubectl: Kubectl, image: Manifest) -> Manifest:
    """Add the parts that the operator would supply for `spec.image`."""
    if "repository" in image and ("tag" in image or "digest" in image):
        return image
    references = []
    with suppress(Refused):  # the user may not be allowed to read the operator's namespace
        references = [
            argument.removeprefix(MEMBER_IMAGE_FLAG)
            for pod in operator_pods(kubectl, "")
            for container in pod["spec"]["containers"]
            for argument in container.get("args", ())
            if argument.startswith(MEMBER_IMAGE_FLAG)
        ]
    references = references or [
        used for each in kubectl.find(CLUSTER) if (used := cluster_status(each).get("image"))
    ]
    if not references:
        raise Refused(
            "cannot determine the faunadb image, because no operator pod is visible; "
            "pass --image REPOSITORY:TAG"
        )
    return parse_image(references[0]) | image


def _parse_spec(fields: Manifest) -> Spec:
    """Parse a spec, which the API server has not validated if it comes from a file."""
    try:
        spec = msgspec.convert({**fields, "storage": {"size": ""}}, Spec)
    except msgspec.ValidationError as error:
        raise Refused(f"the FaunaCluster spec is invalid: {error}") from None
    if spec.backup.storage is None or len(spec.backup.storage.without_keys.as_dict) != 1:
        raise Refused("the FaunaObjectStore must set exactly one of s3, gcs, azure and pvc")
    if error_text := template_error(spec, "backup"):
        raise Refused(error_text)
    return spec


def _check_dependencies(kubectl: Kubectl, spec: Spec) -> None:
    """Raise `Refused` for a missing Secret or PVC, for which the pod would wait indefinitely."""
    storage = spec.backup.storage
    assert storage is not None, "checked by _parse_spec"
    required = [("Secret", name) for name in storage.without_keys.secret_names]
    required += [("PersistentVolumeClaim", storage.pvc_name)] if storage.pvc_name else []
    for kind, name in required:
        try:
            kubectl.text("get", kind.lower(), name, "-o", "name")
        except NotFound:
            why = f"cannot read {storage.location}: {kind} {name} not found in this namespace"
            raise Refused(f"{why}; create it first") from None
        except Refused:
            continue  # a user who may not read it can still mount it


def _run_pod(kubectl: Kubectl, manifest: Manifest, timeout_s: int) -> str:
    """Create a pod, return the log of its successful run, and delete it. Raises `Refused`."""
    name = kubectl.create(manifest)["metadata"]["name"]
    try:
        exited = _await_exit(kubectl, name, timeout_s)
        if exited["exitCode"]:
            raise Refused(f"pod {name} failed: {_failure(exited)}")
        return kubectl.text("logs", name, f"--container={CONTAINER}")
    finally:
        with suppress(Refused):
            kubectl.text("delete", "pod", name, "--wait=false")


def _await_exit(kubectl: Kubectl, name: str, timeout_s: int) -> Manifest:
    """Return the terminated state of the pod's own container. Sidecars may still be running."""
    deadline_s = time.monotonic() + timeout_s
    reported = ""
    while True:
        pod = kubectl.get("pod", name)
        if exited := termination(pod):
            return dict(exited)
        problem = pod_problem(pod)
        phase = pod.get("status", {}).get("phase", "Pending")
        if problem and (problem.reason in PERSISTENT_REASONS or phase == "Failed"):
            raise Refused(f"cannot reach the store: pod {problem}")
        if time.monotonic() > deadline_s:
            state = problem or f"{name} is still {phase}"
            raise Refused(f"no result after {timeout_s} s: pod {state}; --timeout sets the limit")
        if problem and str(problem) != reported:
            reported = str(problem)
            echo(f"waiting for pod {problem}", err=True)
        time.sleep(POLL_S)


def _failure(exited: Manifest) -> str:
    message = str(exited.get("message", ""))
    detail = Failure.from_message(message).detail or last_line(message)
    return detail or f"{exited.get('reason', 'Error')}, exit code {exited['exitCode']}"
