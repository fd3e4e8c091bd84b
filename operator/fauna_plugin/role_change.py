"""The FaunaRoleChange with which a command changes the role or the fencing of a cluster.

The command creates it, shows its consent, confirms it, and follows it to its result. Interrupting
the command withdraws the request, unless that has passed its point of no return.
"""

import secrets
from collections.abc import Callable
from typing import Any

import click

from fauna_operator.model import names
from fauna_operator.model.api.common import stored_status
from fauna_operator.model.api.role_change import RoleChangeStatus, RoleOperation
from fauna_operator.model.enums import RoleChangePhase
from fauna_operator.model.objects import Object
from fauna_operator.model.role_changes import KIND, TERMINAL_PHASES
from fauna_plugin.arguments import no_wait_option
from fauna_plugin.kubectl import ROLE_CHANGE, Kubectl, NotFound, Refused
from fauna_plugin.waiting import wait_with_progress
from fauna_plugin.withdrawal import on_interrupt, withdraw
from faunadb.cli.options import Duration, option_group
from faunadb.cli.output import show_result

request_options = option_group(
    click.option(
        "--timeout",
        "timeout_s",
        type=Duration(min=1),
        default="10m",
        show_default=True,
        help="The time after which the request fails. Ctrl-C withdraws it earlier.",
    ),
    no_wait_option,
)


class RoleChangeRequest:
    """The FaunaRoleChange of one command. It is named first, so that it can always be withdrawn."""

    def __init__(self, kubectl: Kubectl, cluster: str, operation: RoleOperation) -> None:
        self._kubectl = kubectl
        self._cluster = cluster
        self._operation = operation
        self._name = f"{cluster}-{operation.lower()}-{secrets.token_hex(3)}"

    def run(
        self, timeout_s: int, *, accept_data_loss: bool = False, no_wait: bool, **fields: object
    ) -> str:
        """Make the request with the set `fields` in its spec, and return its name.

        Raises `Refused` if it fails.
        """
        with on_interrupt(self._withdraw):
            self._create({**fields, "timeout": f"{timeout_s}s"})
            self._confirm(accept_data_loss=accept_data_loss)
            if not no_wait:
                self._await(lambda status: status.phase == RoleChangePhase.COMPLETED)
        return self._name

    def run_and_show(self, outcome: str, *, no_wait: bool, **options: Any) -> None:
        """Call `run` as the last step of a command, and show `outcome` if it has waited."""
        name = self.run(no_wait=no_wait, **options)
        show_result({"request": name}, *(() if no_wait else (outcome,)))

    def _create(self, fields: Object) -> None:
        spec = {"clusterRef": {"name": self._cluster}, "operation": self._operation}
        self._kubectl.create(
            {
                "apiVersion": names.API_VERSION,
                "kind": KIND,
                "metadata": {"name": self._name},
                "spec": {**spec, **{key: value for key, value in fields.items() if value}},
            }
        )
        click.echo(f"{KIND} {self._name}", err=True)

    def _confirm(self, *, accept_data_loss: bool) -> None:
        consent = self._await(lambda status: status.consent is not None).consent
        assert consent is not None
        if not consent.loss.is_empty and not accept_data_loss:
            self._withdraw()
            raise Refused(
                f"{consent.message}\nNothing was changed. To proceed, add --accept-data-loss."
            )
        click.echo(consent.message, err=True)
        try:
            self._kubectl.set_spec(ROLE_CHANGE, self._name, {"confirm": consent.code})
        except Refused as refused:  # the confirmation may have been stored nevertheless
            raise Refused(f"{refused}\n{self._withdraw()}") from None

    def _await(self, is_reached: Callable[[RoleChangeStatus], bool]) -> RoleChangeStatus:
        def has_ended(resource: Object) -> bool:
            status = stored_status(resource, RoleChangeStatus)
            if status.phase == RoleChangePhase.FAILED:
                raise Refused(f"{KIND} {self._name} failed: {status.message}")
            return is_reached(status)

        try:
            resource = wait_with_progress(self._fetch, has_ended, _progress)
        except NotFound:
            advice = f"for the cluster's role, run kubectl fauna status {self._cluster}"
            raise Refused(f"{KIND} {self._name} was deleted; {advice}") from None
        return stored_status(resource, RoleChangeStatus)

    def _fetch(self) -> Object:
        return self._kubectl.get(ROLE_CHANGE, self._name)

    def _withdraw(self) -> str:
        """Delete the request unless it is too late, and return a description of the outcome."""
        return withdraw(self._kubectl, ROLE_CHANGE, self._name, self._cluster, self._obstacle)

    def _obstacle(self, resource: Object) -> str:
        phase = stored_status(resource, RoleChangeStatus).phase
        if phase in TERMINAL_PHASES:
            return f"{KIND} {self._name} has already ended. {_progress(resource)}"
        if phase == RoleChangePhase.COMMITTING:
            command = self._kubectl.command_line("get", ROLE_CHANGE, self._name)
            return f"It is too late to cancel, and the request continues. For its result: {command}"
        return ""


def _progress(resource: Object) -> str:
    status = stored_status(resource, RoleChangeStatus)
    if status.phase == RoleChangePhase.AWAITING_CONSENT:  # its message has just been printed
        return "waiting for the operator to see the confirmation"
    return ": ".join(filter(None, (status.phase, status.message)))
