"""The checks before a change to the spec of a cluster, and the wait for its effect.

Interrupting the wait does not cancel the operation.
"""

from collections.abc import Callable

from fauna_operator.model.objects import Object
from fauna_plugin import output
from fauna_plugin.kubectl import CLUSTER, Kubectl, Refused
from fauna_plugin.specs import cluster_spec
from fauna_plugin.waiting import wait_with_progress
from faunadb.cli.output import show_result


def require_awake(cluster: Object) -> None:
    """Raise `Refused` if the cluster's spec says that it is hibernated."""
    if cluster_spec(cluster).hibernated:
        name = cluster["metadata"]["name"]
        raise Refused(f"{name} is hibernated; first run kubectl fauna cluster resume {name}")


def get_unpaused(kubectl: Kubectl, name: str) -> Object:
    """Return the cluster. Raises `Refused` if the operator would ignore a change to it."""
    cluster = kubectl.get(CLUSTER, name)
    if cluster_spec(cluster).paused:
        raise Refused(f"the operator makes no changes to {name}; first set spec.paused to false")
    return cluster


def get_awake(kubectl: Kubectl, name: str) -> Object:
    """Return the cluster. Raises `Refused` if it is paused or hibernated."""
    cluster = get_unpaused(kubectl, name)
    require_awake(cluster)
    return cluster


def member_id(name: str, member: str) -> int:
    """Return the ID of a member of cluster `name`, which is given by its name or its ID."""
    text = member.removeprefix(f"{name}-")
    if not text.isdecimal():
        raise Refused(f"{member} is not a member of {name}; use a name such as {name}-1, or an ID")
    return int(text)


def follow(
    kubectl: Kubectl,
    name: str,
    is_requested: Callable[[Object], bool],
    is_done: Callable[[Object], bool] = output.is_ready,
    *,
    no_wait: bool,
) -> None:
    """Wait until `is_done`, and show the cluster as the result of the command.

    Raises `Refused` if the operator has stopped working towards that, or if the cluster no longer
    satisfies `is_requested` because the change was undone.
    """
    if no_wait:
        advice = f"{name}: requested; follow it with kubectl fauna status {name} --wait"
        show_result(kubectl.get(CLUSTER, name), advice)
        return
    cluster = wait_with_progress(
        lambda: kubectl.get(CLUSTER, name),
        lambda each: not is_requested(each) or is_done(each) or output.has_stopped(each),
    )
    if not is_requested(cluster):
        raise Refused(
            f"the change to the spec of {name} was undone before the operation finished; if a "
            "GitOps tool manages the cluster, make the change in Git"
        )
    summary = f"{name}: {output.progress(cluster)}"
    if not is_done(cluster):
        raise Refused(summary)
    show_result(cluster, summary)
