"""The `kubectl fauna cluster` commands. Most set a field of the spec and follow the status."""

import time

import click

from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType, Reason
from fauna_operator.model.objects import Object
from fauna_plugin import output
from fauna_plugin.arguments import cluster_argument, no_wait_option
from fauna_plugin.kubectl import CLUSTER, Kubectl, Refused
from fauna_plugin.lifecycle import follow, get_awake, get_unpaused
from fauna_plugin.member_client import confirm_clocks
from fauna_plugin.root_secret import rotate_root_secret
from fauna_plugin.specs import change_spec, cluster_spec
from fauna_plugin.waiting import wait_with_progress
from faunadb.cli.groups import Group, examples
from faunadb.cli.output import echo, output_option, show_result


@click.group(
    "cluster",
    cls=Group,
    epilog=examples("""
        kubectl fauna cluster restart orders
        kubectl fauna cluster hibernate orders
        kubectl fauna cluster resume orders
    """),
)
def commands() -> None:
    """Restart, hibernate and resume a cluster, and rotate its credentials."""


@commands.command()
@cluster_argument
@no_wait_option
@output_option
@click.pass_obj
def restart(kubectl: Kubectl, name: str, *, no_wait: bool) -> None:
    """Restart the members of cluster NAME one at a time. Sets spec.restartRequestedAt.

    This also retries a rolling update that was rolled back, or an image check that has failed. If
    the status reports that the check cannot run, the update goes on without it. A cluster with one
    member is unavailable while it restarts.
    """
    get_awake(kubectl, name)
    request = _now()

    def is_requested(cluster: Object) -> bool:
        recorded = cluster_status(cluster).get("restartRequestedAt", "")
        return (cluster_spec(cluster).restart_requested_at or recorded) >= request

    change_spec(kubectl, name, {"restartRequestedAt": request})
    follow(kubectl, name, is_requested, no_wait=no_wait)


@commands.command()
@cluster_argument
@no_wait_option
@output_option
@click.pass_obj
def hibernate(kubectl: Kubectl, name: str, *, no_wait: bool) -> None:
    """Stop all members of cluster NAME and keep their volumes. Sets spec.hibernated."""
    get_unpaused(kubectl, name)
    change_spec(kubectl, name, {"hibernated": True})
    follow(kubectl, name, _hibernates, output.is_hibernated, no_wait=no_wait)


@commands.command()
@cluster_argument
@no_wait_option
@output_option
@click.pass_obj
def resume(kubectl: Kubectl, name: str, *, no_wait: bool) -> None:
    """Start the members of the hibernated cluster NAME on their volumes."""
    get_unpaused(kubectl, name)
    change_spec(kubectl, name, {"hibernated": False})
    follow(kubectl, name, lambda cluster: not _hibernates(cluster), no_wait=no_wait)


def _hibernates(cluster: Object) -> bool:
    return cluster_spec(cluster).hibernated


@commands.command()
@cluster_argument
@click.argument("state", type=click.Choice(["on", "off"]))
@output_option
@click.pass_obj
def maintenance(kubectl: Kubectl, name: str, state: str) -> None:
    """Let node drains evict any member of cluster NAME (on), or protect its quorum again (off).

    Sets spec.podDisruptionBudget.enabled to false for on, and to true for off. While it is on, a
    drain can make the cluster unavailable.
    """
    get_unpaused(kubectl, name)
    change_spec(kubectl, name, {"podDisruptionBudget": {"enabled": state == "off"}})
    effect = "can make it unavailable" if state == "on" else "cannot take away its quorum"
    text = f"{name}: maintenance is {state}, so a node drain {effect}"
    show_result(kubectl.get(CLUSTER, name), text)


@commands.command("rotate-ca")
@cluster_argument
@click.option(
    "--immediate",
    is_flag=True,
    help="Skip the publish period, as after a leak or the loss of the CA's Secret. Clients fail "
    "until they load the new CA.",
)
@no_wait_option
@output_option
@click.pass_obj
def rotate_ca(kubectl: Kubectl, name: str, *, immediate: bool, no_wait: bool) -> None:
    """Replace the certificate authority of cluster NAME. Sets spec.tls.caRotation.

    The command waits until the rotation is complete, or until only the publish period remains, in
    which clients must load the new CA.
    """
    status = cluster_status(get_awake(kubectl, name))
    credentials = find_condition(status, ConditionType.CREDENTIALS_READY)
    if credentials.get("reason") == Reason.CA_SECRET_MISSING and not immediate:
        raise Refused(f"cannot rotate the CA gradually. {credentials['message']}")
    request = _now()
    change_spec(
        kubectl, name, {"tls": {"caRotation": {"requestedAt": request, "immediate": immediate}}}
    )
    echo(f"{name}: requested a CA rotation")
    if no_wait:
        show_result(kubectl.get(CLUSTER, name))
        return

    def is_done(cluster: Object) -> bool:
        if cluster_spec(cluster).paused or cluster_spec(cluster).hibernated:
            raise Refused(f"{name} is paused or hibernated; the rotation continues when it resumes")
        return rotation_progress(cluster, request)[1]

    def describe(cluster: Object) -> str:
        return rotation_progress(cluster, request)[0]

    done = wait_with_progress(lambda: kubectl.get(CLUSTER, name), is_done, describe)
    show_result(done, f"{name}: {describe(done)}")


def _now() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


def rotation_progress(cluster: Object, request: str) -> tuple[str, bool]:
    """Return a description of the requested CA rotation, and whether to stop waiting."""
    tls = cluster_status(cluster).get("tls", {})
    rotation = tls.get("rotation")
    if cluster_spec(cluster).tls.ca_rotation.requested_at != request:
        raise Refused("spec.tls.caRotation.requestedAt was changed again; see status.tls")
    if tls.get("observedRequest") != request:
        return f"waiting for the operator ({output.progress(cluster)})", False
    if rotation is None:
        return f"the CA is replaced; the new one expires at {tls['caExpiresAt']}", True
    if waiting := rotation.get("waitingFor"):
        return f"{rotation['phase']}: waiting for {', '.join(waiting)}", False
    if (switch := rotation.get("switchAt")) and switch > _now():
        return f"the new CA is published; restart every client before {switch}", True
    return rotation["phase"], False


commands.add_command(rotate_root_secret)


@commands.command("confirm-clock")
@cluster_argument
@output_option
@click.pass_obj
def confirm_clock(kubectl: Kubectl, name: str) -> None:
    """Confirm that the wall clocks of cluster NAME are right.

    Cluster time follows a forward jump of the clocks only after ten minutes. This command makes it
    follow at once. That cannot be undone: documents expire and history is removed by the new time.
    """
    cluster = kubectl.get(CLUSTER, name)
    leader = cluster_status(cluster).get("leader", "")
    if not leader:
        raise Refused(f"{name} has no leader; see kubectl fauna status {name}")
    clock = confirm_clocks(kubectl, cluster, leader)
    now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(clock["time_us"] // 1_000_000))
    lead_s = clock["offset_us"] // 1_000_000
    note = f", {lead_s} s ahead of the clocks; it runs 5% slower until they agree" if lead_s else ""
    show_result(clock, f"cluster time of {name} is {now}{note}")
