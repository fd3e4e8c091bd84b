"""The `kubectl fauna fencing` commands, each of which makes a `RoleChangeRequest`."""

from typing import Any

import click

from fauna_operator.model.api.role_change import RoleOperation
from fauna_plugin.arguments import cluster_argument
from fauna_plugin.kubectl import Kubectl
from fauna_plugin.lifecycle import get_awake
from fauna_plugin.role_change import RoleChangeRequest, request_options
from faunadb.cli.groups import Group
from faunadb.cli.output import output_option


@click.group("fencing", cls=Group)
def commands() -> None:
    """Change how a primary is stopped when its standby takes over."""


@commands.command("set")
@cluster_argument
@click.option("--force", is_flag=True, help="Proceed although the record is lost or unreachable.")
@click.option(
    "--accept-data-loss",
    is_flag=True,
    help="With --force: confirm that no other cluster is the primary, or that writes may be lost.",
)
@request_options
@output_option
@click.pass_obj
def set_fencing(kubectl: Kubectl, /, name: str, **options: Any) -> None:
    """Apply a changed or removed spec.fencing to the primary NAME.

    Creates a FaunaRoleChange. With --force, the cluster also claims a lost record again.
    """
    get_awake(kubectl, name)
    request = RoleChangeRequest(kubectl, name, RoleOperation.SET_FENCING)
    request.run_and_show(f"the fencing of {name} is changed", **options)


@commands.command("override-lease")
@cluster_argument
@click.option(
    "--accept-data-loss",
    is_flag=True,
    help="Confirm that no other cluster is or is becoming the primary, or that writes may be lost.",
)
@request_options
@output_option
@click.pass_obj
def override_lease(kubectl: Kubectl, /, name: str, **options: Any) -> None:
    """Let the primary NAME accept writes until it can read its fencing record again.

    Creates a FaunaRoleChange. Without --accept-data-loss, this only shows what may be lost.
    """
    get_awake(kubectl, name)
    request = RoleChangeRequest(kubectl, name, RoleOperation.OVERRIDE_LEASE)
    request.run_and_show(f"{name} accepts writes without a lease", **options)
