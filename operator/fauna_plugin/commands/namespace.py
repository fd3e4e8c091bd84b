"""The command that takes a cluster's volumes through the deletion of its namespace.

The admission policies keep a deleted namespace in the phase `Terminating` while it has members'
PVCs. The operator cannot help, because its Role may have been deleted with the namespace. The
command therefore uses the user's own permissions, which must include PersistentVolumes.

Invariant: a PVC is deleted only after its PersistentVolume has the reclaim policy `Retain`. The
command can be repeated after an interruption.
"""

from contextlib import suppress

import click

from fauna_operator.model import names
from fauna_operator.model.objects import Object
from fauna_plugin.commands.volume import delete_pvcs
from fauna_plugin.kubectl import BACKUP, CLUSTER, DATABASE, ROLE_CHANGE, Kubectl, NotFound, Refused
from fauna_plugin.specs import change_spec
from faunadb.cli.groups import Group
from faunadb.cli.output import echo, output_option, show_result

KINDS_WITH_FINALIZERS = (BACKUP, DATABASE, ROLE_CHANGE)


@click.group("namespace", cls=Group)
def commands() -> None:
    """Delete a namespace without losing its data."""


@commands.command("finish-deletion")
@output_option
@click.pass_obj
def finish_namespace_deletion(kubectl: Kubectl) -> None:
    """Let the deletion of a Terminating namespace finish, and keep the data.

    Sets the reclaim policy of the members' PersistentVolumes to Retain, and then deletes their PVCs
    and the FaunaClusters, even protected ones. Removes the operator's finalizers, so backups stay
    in their stores. Use `kubectl fauna volume rebind` to start a cluster on the volumes again.
    """
    namespace = kubectl.namespace()
    if "deletionTimestamp" not in kubectl.get("namespace", namespace)["metadata"]:
        raise Refused(f"namespace {namespace} is not being deleted; select another one with -n")
    pvcs = kubectl.find("pvc", names.CLUSTER)
    retained = {}
    for pvc in pvcs:
        if volume := pvc["spec"].get("volumeName"):
            with suppress(NotFound):
                kubectl.set_spec("pv", volume, {"persistentVolumeReclaimPolicy": "Retain"})
                retained[_name(pvc)] = volume
                echo(f"retained PersistentVolume {volume} of PVC {_name(pvc)}")
    for cluster in kubectl.find(CLUSTER):
        with suppress(NotFound):
            change_spec(kubectl, _name(cluster), {"deletionProtection": False})
            kubectl.text("delete", CLUSTER, _name(cluster), "--wait=false")
    if pvcs:
        delete_pvcs(kubectl, [_name(pvc) for pvc in pvcs])
    for kind in KINDS_WITH_FINALIZERS:
        for item in kubectl.find(kind):
            _remove_finalizers(kubectl, kind, item)
    echo(f"namespace {namespace} can now be removed; to use the volumes, create it again")
    labels = (pvc["metadata"]["labels"][names.CLUSTER] for pvc in pvcs)
    for name in sorted(set(labels)):
        echo(f"and run: kubectl fauna -n {namespace} volume rebind {name}")
    show_result({"volumes": retained})


def _remove_finalizers(kubectl: Kubectl, kind: str, item: Object) -> None:
    finalizers = item["metadata"].get("finalizers", [])
    others = [each for each in finalizers if not each.startswith(f"{names.GROUP}/")]
    if others != finalizers:
        with suppress(NotFound):
            kubectl.merge(kind, _name(item), {"metadata": {"finalizers": others}})
            echo(f"removed the finalizer of {item['kind']} {_name(item)}; its data is kept")


def _name(item: Object) -> str:
    return str(item["metadata"]["name"])
