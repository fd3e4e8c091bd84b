"""The commands that promote, demote and reseed a cluster.

Each sets a request in `spec.standby`, bound to the cluster's current `status.confirmationCode`, and
then follows the status. Interrupting a command does not withdraw its request.
"""

from collections.abc import Callable

import click

from fauna_operator.model.api.cluster_status import ClusterStatus, cluster_status, stored_role
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType, Reason
from fauna_operator.model.names import PRIMARY, STANDBY
from fauna_operator.model.objects import Object
from fauna_plugin import output
from fauna_plugin.kubectl import Kubectl, Refused
from fauna_plugin.lifecycle import CLUSTER, get_unpaused, no_wait_option, require_awake, set_spec
from fauna_plugin.waiting import is_observed, wait_with_progress

FAILURE_REASONS = (
    Reason.DEMOTION_REFUSED,
    Reason.PROMOTION_REFUSED,
    Reason.RESEED_FAILED,
    Reason.RESEED_REFUSED,
)

StatusCheck = Callable[[ClusterStatus], bool]


@click.command()
@click.argument("name")
@click.option("--token", default="", help="The token of the demoted source. No write is lost.")
@click.option(
    "--accept-data-loss",
    is_flag=True,
    help="Promote without a token. Writes that the source has not archived are lost.",
)
@click.option(
    "--target-time",
    default="",
    metavar="TIME",
    help="Apply no transaction after this time, such as 2026-11-22T10:00:00Z.",
)
@click.option(
    "--force",
    is_flag=True,
    help="Promote with the data that the standby has, even if it cannot replay the store.",
)
@no_wait_option
@click.pass_obj
def promote(
    kubectl: Kubectl,
    name: str,
    token: str,
    target_time: str,
    *,
    accept_data_loss: bool,
    force: bool,
    no_wait: bool,
) -> None:
    """Make the standby NAME writable, and print the time of its last transaction.

    Sets spec.standby.promote. The standby first applies everything in its source's store. With
    --accept-data-loss, this also undoes a demotion.
    """
    if token and (accept_data_loss or target_time):
        raise click.UsageError(
            "--token cannot be combined with --accept-data-loss or --target-time"
        )
    status = cluster_status(_get(kubectl, name))
    if status["role"] == STANDBY:
        if not token and not accept_data_loss:
            raise Refused(
                f"Nothing was changed. If the source of {name} is reachable, run kubectl fauna "
                "demote on it and pass its token with --token. Otherwise add --accept-data-loss: "
                "writes that it has not archived are lost, and it may go on accepting writes."
            )
        request = {
            "token": token or None,
            "acceptDataLoss": accept_data_loss,
            "targetTime": target_time or None,
            "force": force,
        }
        _request(kubectl, name, status, "promote", request, demote=None)
        if no_wait:
            return
        status = _await(kubectl, name, "promote", _is_primary, _is_primary)
    promotion = stored_role(status).promotion
    last = promotion.last_transaction_time if promotion is not None else ""
    before = f"; the last transaction before its promotion was at {last}" if last else ""
    click.echo(f"{name} is a primary{before}")


@click.command()
@click.argument("name")
@no_wait_option
@click.pass_obj
def demote(kubectl: Kubectl, name: str, *, no_wait: bool) -> None:
    """Stop the writes of cluster NAME, and print its demotion token once they are all archived.

    Sets spec.standby.demote. The cluster keeps serving reads. Pass the token to kubectl fauna
    promote on the standby that takes over.
    """
    cluster = _get(kubectl, name)
    status = cluster_status(cluster)
    if stored_role(status).follows_source:
        raise Refused(f"{name} is a standby that follows another cluster, so it has no token")
    if not cluster["spec"].get("backup", {}).get("archive", {}).get("enabled"):
        raise Refused(f"no standby can receive the writes of {name}; enable spec.backup.archive")
    if status["role"] == PRIMARY:
        _request(kubectl, name, status, "demote", {}, promote=None)
    if no_wait:
        return

    def is_done(now: ClusterStatus) -> bool:
        role = stored_role(now)
        return role.standby is not None and not role.awaits_token

    status = _await(kubectl, name, "demote", lambda now: not _is_primary(now), is_done)
    standby = stored_role(status).standby
    if standby is None or not standby.demotion_token:
        raise Refused(f"{name} is demoted, and already follows a cluster that has taken over")
    click.echo(f"{name} is demoted, and all of its writes are archived. Its token is:", err=True)
    click.echo(standby.demotion_token)


@click.command()
@click.argument("name")
@click.option(
    "--accept-data-loss",
    is_flag=True,
    help="Reseed a demoted cluster, whose own writes may exist nowhere else.",
)
@no_wait_option
@click.pass_obj
def reseed(kubectl: Kubectl, name: str, *, accept_data_loss: bool, no_wait: bool) -> None:
    """Replace the data of the standby NAME with a new copy from its source.

    Sets spec.standby.reseed. The standby serves no queries meanwhile, and its old volumes are
    quarantined.
    """
    cluster = _get(kubectl, name)
    status = cluster_status(cluster)
    if status["role"] != STANDBY or "source" not in cluster["spec"].get("standby", {}):
        raise Refused(f"cannot reseed {name}: it must be a standby with spec.standby.source")
    if not stored_role(status).follows_source and not accept_data_loss:
        raise Refused(
            f"Nothing was changed. {name} has writes of its own that may exist nowhere else. Add "
            "--accept-data-loss to discard them."
        )
    _request(kubectl, name, status, "reseed", {"discardWrites": accept_data_loss}, promote=None)
    if no_wait:
        return

    def has_begun(now: ClusterStatus) -> bool:
        return now["incarnation"] > status["incarnation"]

    def is_done(now: ClusterStatus) -> bool:
        is_available = bool(find_condition(now, ConditionType.AVAILABLE, "True"))
        return has_begun(now) and is_available and now.get("recovery") is None

    _await(kubectl, name, "reseed", has_begun, is_done)
    click.echo(f"{name} is reseeded; its old volumes are quarantined until you delete them")


def _is_primary(status: ClusterStatus) -> bool:
    return status["role"] == PRIMARY


def _get(kubectl: Kubectl, name: str) -> Object:
    cluster = get_unpaused(kubectl, name)
    require_awake(cluster)
    if not cluster_status(cluster).get("confirmationCode"):
        raise Refused(f"the role of {name} is not known yet; see kubectl fauna status {name}")
    return cluster


def _request(
    kubectl: Kubectl, name: str, status: ClusterStatus, field: str, request: Object, **removed: None
) -> None:
    """Set a request in `spec.standby`, and remove the requests in `removed`."""
    confirmed = {**request, "confirm": status["confirmationCode"]}
    set_spec(kubectl, name, {"standby": {field: confirmed, **removed}})
    click.echo(f"{name}: set spec.standby.{field}", err=True)


def _await(
    kubectl: Kubectl, name: str, field: str, has_begun: StatusCheck, is_done: StatusCheck
) -> ClusterStatus:
    """Return the first status that `is_done`.

    Raises `Refused` if the request fails, or is withdrawn before its effect `has_begun`.
    """

    def has_ended(cluster: Object) -> bool:
        status = cluster_status(cluster)
        if not status.get("confirmationCode") or not is_observed(cluster):
            return False
        if is_done(status):
            return True
        request = cluster["spec"].get("standby", {}).get(field, {})
        if not has_begun(status) and request.get("confirm") != status["confirmationCode"]:
            raise Refused(
                f"spec.standby.{field} of {name} was removed or no longer applies; if a GitOps "
                "tool manages the cluster, make the change in Git"
            )
        if find_condition(status, ConditionType.READY).get("reason") in FAILURE_REASONS:
            raise Refused(f"{name}: {output.progress(cluster)}")
        return False

    return cluster_status(wait_with_progress(lambda: kubectl.get(CLUSTER, name), has_ended))


COMMANDS = (promote, demote, reseed)
