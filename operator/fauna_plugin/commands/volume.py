"""The `kubectl fauna volume` commands. All but `set-class` use the user's own rights to PVCs."""

import re
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress

import click

from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.objects import Manifest, Object
from fauna_plugin import output
from fauna_plugin.arguments import cluster_argument, member_names, names_of, no_wait_option
from fauna_plugin.kubectl import CLUSTER, Kubectl, NotFound, Refused
from fauna_plugin.lifecycle import follow, get_awake, member_id
from fauna_plugin.specs import change_spec, cluster_spec
from faunadb.cli.groups import Group
from faunadb.cli.output import echo, output_option, show_result

QUARANTINED = "fauna.dev/quarantined"


@click.group("volume", cls=Group)
def commands() -> None:
    """Move, keep, delete and rebind the volumes of members."""


@commands.command("set-class")
@cluster_argument
@click.argument("storage_class", metavar="CLASS", shell_complete=names_of("storageclass"))
@no_wait_option
@output_option
@click.pass_obj
def set_storage_class(kubectl: Kubectl, name: str, storage_class: str, *, no_wait: bool) -> None:
    """Move cluster NAME to the StorageClass CLASS by replacing its members one at a time.

    Sets spec.storage.storageClassName. The old volumes are quarantined.
    """
    get_awake(kubectl, name)
    try:
        kubectl.get("storageclass", storage_class)
    except NotFound:
        message = f"StorageClass {storage_class} does not exist; see kubectl get storageclass"
        raise Refused(message) from None
    except Refused as refused:  # the user may not be allowed to read StorageClasses
        echo(f"cannot check that the StorageClass exists: {refused}", err=True)
    change_spec(kubectl, name, {"storage": {"storageClassName": storage_class}})

    def is_requested(cluster: Object) -> bool:
        return cluster_spec(cluster).storage.storage_class_name == storage_class

    follow(kubectl, name, is_requested, no_wait=no_wait)


@commands.command("keep")
@click.argument("pvc", shell_complete=names_of("pvc", "-l", f"{QUARANTINED}=true"))
@output_option
@click.pass_obj
def keep_volume(kubectl: Kubectl, pvc: str) -> None:
    """Keep the quarantined PVC until you delete it, instead of letting its quarantine expire."""
    if kubectl.get("pvc", pvc)["metadata"].get("labels", {}).get(QUARANTINED) != "true":
        raise Refused(f"{pvc} is not quarantined; kubectl fauna status lists the PVCs that are")
    kubectl.text("annotate", "pvc", pvc, "fauna.dev/delete-after-")
    show_result({"kept": pvc}, f"{pvc} is kept until you delete it")


@commands.command("delete")
@cluster_argument
@click.argument("member", default="", shell_complete=member_names)
@click.option("--accept-data-loss", is_flag=True, help="Delete the volumes. This cannot be undone.")
@output_option
@click.pass_obj
def delete_volumes(kubectl: Kubectl, name: str, member: str, *, accept_data_loss: bool) -> None:
    """Delete the volume and the pod of MEMBER, or all volumes of the deleted cluster NAME.

    This lifts the deletion protection of the PVCs. A current member is deleted only if a majority
    of the voters is Ready without it. Without --accept-data-loss, the command lists the PVCs and
    changes nothing.
    """
    members = selector = f"fauna.dev/cluster={name},fauna.dev/component=member"
    if member:
        selector += f",fauna.dev/member-id={member_id(name, member)}"
    pvcs = kubectl.find("pvc", selector)
    if not pvcs:
        raise Refused(f"found no PVC of {member or name}; see kubectl get pvc -l {members}")
    with suppress(NotFound):
        cluster = kubectl.get(CLUSTER, name)
        if not member:
            raise Refused(f"FaunaCluster {name} still exists; delete it first, or name a member")
        if pvcs[0]["metadata"]["labels"].get(QUARANTINED) != "true":
            victim = f"{name}-{member_id(name, member)}"
            _require_quorum_without(cluster, kubectl.find("pods", members), victim)
    names = [pvc["metadata"]["name"] for pvc in pvcs]
    if not accept_data_loss:
        advice = f"Nothing was changed. Add --accept-data-loss to delete {', '.join(names)}."
        show_result({"dry_run": True, "pvcs": names}, advice)
        return
    delete_pvcs(kubectl, names)
    kubectl.text("delete", "pods", "-l", selector, "--wait=false", "--ignore-not-found")
    held = _pods_by_pvc(kubectl.find("pods"), names)
    deleted = [each for each in names if each not in held]
    lines = [f"deleted {', '.join(deleted)}"] if deleted else []
    lines += [
        f"{pvc} stays Terminating while a pod refers to it, even a finished one; "
        f"to release it, run: {kubectl.command_line('delete', 'pod', *pods)}"
        for pvc, pods in held.items()
    ]
    show_result({"dry_run": False, "pvcs": names, "held_by": held}, *lines)


def _pods_by_pvc(pods: Sequence[Object], pvcs: Sequence[str]) -> dict[str, list[str]]:
    """Return the names of the pods, other than members, that refer to each of `pvcs`, if any."""
    found: dict[str, list[str]] = {}
    for pod in pods:
        if pod["metadata"].get("labels", {}).get("fauna.dev/component") == "member":
            continue
        for volume in pod.get("spec", {}).get("volumes", ()):
            if (claim := volume.get("persistentVolumeClaim", {}).get("claimName")) in pvcs:
                found.setdefault(claim, []).append(_name(pod))
    return found


def _require_quorum_without(cluster: Object, pods: Sequence[Object], member: str) -> None:
    status = cluster_status(cluster)
    name = cluster["metadata"]["name"]
    voters = {m["name"] for m in status.get("members", ()) if m.get("role") in ("Leader", "Voter")}
    ready = {pod["metadata"]["name"] for pod in pods if output.is_serving(pod)}
    remaining = len(voters & ready - {member})
    if 2 * remaining <= len(voters):
        raise Refused(
            f"cannot delete the volume of {member}: only {remaining} other voters are Ready, which "
            f"is not a majority, so data could be lost. Use kubectl fauna member replace {name} "
            f"{member}, which copies the data first"
        )


def delete_pvcs(kubectl: Kubectl, names: Sequence[str]) -> None:
    """Lift the protection of PVCs and delete them. A Terminating namespace may do that first."""
    with suppress(NotFound):
        kubectl.text("label", "pvc", *names, f"{QUARANTINED}=true", "--overwrite")
    kubectl.text("delete", "pvc", *names, "--wait=false", "--ignore-not-found")


@commands.command("rebind")
@cluster_argument
@output_option
@click.pass_obj
def rebind_volumes(kubectl: Kubectl, name: str) -> None:
    """Create PVCs for the retained PersistentVolumes of the earlier cluster NAME.

    The namespace must have its former name. A FaunaCluster NAME then starts from the most complete
    volume. It may already exist, if it has not started.
    """
    volumes = _retained_volumes(kubectl, name)
    bound = {_name(pvc): pvc["spec"].get("volumeName") for pvc in kubectl.find("pvc")}
    if taken := [
        claim for claim, each in volumes.items() if bound.get(claim, _name(each)) != _name(each)
    ]:
        raise Refused(
            f"the PVCs {', '.join(taken)} exist and use other volumes; if their data can go, "
            f"delete FaunaCluster {name}, run kubectl fauna volume delete {name}, and try again"
        )
    cluster = next((each for each in kubectl.find(CLUSTER) if _name(each) == name), None)
    if cluster is not None and cluster_status(cluster).get("clusterID"):
        raise Refused(f"FaunaCluster {name} has already started, so no volume was bound")
    # The operator would otherwise choose among the first PVCs, before the others exist.
    pauses = cluster is not None and not cluster_spec(cluster).paused
    if pauses:
        change_spec(kubectl, name, {"paused": True})
    for claim, volume in volumes.items():
        if claim not in bound:
            unbound = {"claimRef": {"uid": None, "resourceVersion": None}}
            kubectl.set_spec("pv", _name(volume), unbound)
            kubectl.create(_pvc_for(volume))
        echo(f"PVC {claim} uses PersistentVolume {_name(volume)}")
    if pauses:
        change_spec(kubectl, name, {"paused": False})
    elif cluster is None:
        echo(f"Now apply the manifest of FaunaCluster {name}.")
    else:
        echo(f"Now set spec.paused of FaunaCluster {name} to false.")
    show_result({"volumes": {claim: _name(volume) for claim, volume in volumes.items()}})


def _retained_volumes(kubectl: Kubectl, name: str) -> dict[str, Object]:
    """Return the retained PersistentVolumes of cluster `name`, by the name of their former PVC."""
    namespace = kubectl.namespace()
    volumes = [
        (claim["name"], each)
        for each in kubectl.find("pv")
        if each["spec"].get("persistentVolumeReclaimPolicy") == "Retain"
        and (claim := each["spec"].get("claimRef") or {}).get("namespace") == namespace
        and re.fullmatch(rf"data-{re.escape(name)}-[0-9]+", claim["name"])
    ]
    if not volumes:
        raise Refused(
            f"found no retained PersistentVolume of {namespace}/{name}; see kubectl get pv"
        )
    counts = Counter(claim for claim, _ in volumes)
    if rivals := [f"{_name(each)} ({claim})" for claim, each in volumes if counts[claim] > 1]:
        raise Refused(
            f"several PersistentVolumes had the same PVC name: {', '.join(rivals)}; change "
            "spec.claimRef.name of those that must not be used, and try again"
        )
    return dict(volumes)


def _pvc_for(volume: Object) -> Manifest:
    """Return a PVC without the operator's annotations, so that the volume is inspected first."""
    spec = volume["spec"]
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": spec["claimRef"]["name"]},
        "spec": {
            "volumeName": _name(volume),
            "storageClassName": spec.get("storageClassName", ""),
            "resources": {"requests": {"storage": spec["capacity"]["storage"]}},
            **{
                key: spec[key]
                for key in ("accessModes", "volumeAttributesClassName")
                if key in spec
            },
        },
    }


def _name(item: Object) -> str:
    return str(item["metadata"]["name"])
