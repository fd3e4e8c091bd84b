"""The FaunaRoleChange with which a command changes the role or the fencing of a cluster.

The command creates it, shows its consent, confirms it, and follows it to its result. Interrupting
the command withdraws the request, unless that has passed its point of no return.
"""

import secrets
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

import click

from fauna_operator.model import names
from fauna_operator.model.api.cluster.status import cluster_status, recorded_role, stored_role
from fauna_operator.model.api.common import stored_status
from fauna_operator.model.api.role_change import RoleChangeStatus, RoleOperation
from fauna_operator.model.api.units import format_duration
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType, Reason, RoleChangePhase
from fauna_operator.model.objects import Object
from fauna_operator.model.role_changes import KIND, TERMINAL_PHASES
from fauna_plugin import output
from fauna_plugin.arguments import no_wait_option
from fauna_plugin.kubectl import CLUSTER, ROLE_CHANGE, Kubectl, NotFound, Refused
from fauna_plugin.waiting import wait_with_progress
from fauna_plugin.withdrawal import on_interrupt, withdraw
from faunadb.cli.options import Duration, option_group
from faunadb.cli.output import echo, show_result

timeout_option = click.option(
    "--timeout",
    "timeout_s",
    type=Duration(min=1),
    default="10m",
    show_default=True,
    help="The time after which the request fails, and the longest wait for a demotion token. "
    "Ctrl-C withdraws the request earlier.",
)
request_options = option_group(timeout_option, no_wait_option)
ClusterCheck = Callable[[Object], bool]


def accepts_writes(cluster: Object) -> bool:
    """Return whether a cluster is a primary that accepts writes."""
    return cluster_status(cluster).get("role") == names.PRIMARY and output.is_available(cluster)


def is_standby(cluster: Object) -> bool:
    """Return whether a cluster is a standby, which a demoted one is too."""
    return cluster_status(cluster).get("role") == names.STANDBY


def await_end(kubectl: Kubectl, request: str) -> None:
    """Wait until the FaunaRoleChange `request` has completed, has failed or is gone."""
    with suppress(NotFound):
        wait_with_progress(
            lambda: kubectl.get(ROLE_CHANGE, request),
            lambda each: stored_status(each, RoleChangeStatus).phase in TERMINAL_PHASES,
            lambda each: f"waiting for {KIND} {request}: {_progress(each)}",
        )


def last_change_code(cluster: Object) -> str:
    """Return the code of the request that last changed a cluster's role, or ""."""
    history = recorded_role(cluster_status(cluster)).history
    return history[-1].code if history else ""


def await_token(kubectl: Kubectl, name: str, timeout_s: int, code: str = "") -> str:
    """Return the token of a demoted cluster once it is published.

    With `code`, the token must be that of the demotion which was confirmed with this code.
    Raises `Refused` if there will be no such token, or if there is none after `timeout_s`.
    """

    def has_ended(cluster: Object) -> bool:
        status = cluster_status(cluster)
        ready, replaying = (
            find_condition(status, kind, "False").get("reason")
            for kind in (ConditionType.READY, ConditionType.REPLAYING)
        )
        # Ready has one of these reasons only if the operator does not expect a token.
        expects_none = ready is not None and ready in (Reason.SPEC_CONTRADICTS_ROLE, replaying)
        return expects_none or not stored_role(status).awaits_token

    try:
        cluster = wait_with_progress(
            lambda: kubectl.get(CLUSTER, name), has_ended, timeout_s=timeout_s
        )
    except TimeoutError as progress:
        raise Refused(
            f"{name} is demoted and refuses writes, but has published no token within "
            f"{format_duration(timeout_s)} ({progress}). Check its archiver with kubectl fauna "
            f"status {name}, and run this command again."
        ) from None
    if code and code != last_change_code(cluster):
        raise Refused(
            f"{name} was demoted, but has changed its role again; see kubectl fauna status {name}"
        )
    standby = stored_role(cluster_status(cluster)).standby
    if standby is None or not standby.demotion_token:
        raise Refused(
            f"{name} was demoted, but has no token: it does not archive its log, or its data or "
            f"role has changed since; see kubectl fauna status {name}"
        )
    return standby.demotion_token


class RoleChangeRequest:
    """The FaunaRoleChange of one command. It is named first, so that it can always be withdrawn.

    Every method but `withdraw` raises `Refused` if the request fails.
    """

    def __init__(self, kubectl: Kubectl, cluster: str, operation: RoleOperation) -> None:
        self._kubectl = kubectl
        self._cluster = cluster
        self._operation = operation
        self.code = ""  # of the consent that was offered
        self.name = f"{cluster}-{operation.lower()}-{secrets.token_hex(3)}"

    def run(
        self,
        timeout_s: int,
        *,
        accept_data_loss: bool = False,
        no_wait: bool,
        until: ClusterCheck | None = None,
        **fields: object,
    ) -> str:
        """Make the request with the set `fields` in its spec, and return its name."""
        with on_interrupt(self.withdraw):
            self.create(timeout_s, {}, **fields)
            self.await_offer(accept_data_loss=accept_data_loss)
            self.confirm()
            if not no_wait:
                self.await_result(until)
        return self.name

    def run_and_show(self, outcome: str, *, no_wait: bool, **options: Any) -> None:
        """Call `run` as the last step of a command, and show `outcome` if it has waited."""
        name = self.run(no_wait=no_wait, **options)
        show_result({"request": name}, *(() if no_wait else (outcome,)))

    def create(
        self, timeout_s: int, annotations: Mapping[str, str] | None = None, **fields: object
    ) -> None:
        """Create the request with the set `fields` in its spec. It has no effect yet."""
        spec = {"clusterRef": {"name": self._cluster}, "operation": self._operation}
        fields["timeout"] = f"{timeout_s}s"
        self._kubectl.create(
            {
                "apiVersion": names.API_VERSION,
                "kind": KIND,
                "metadata": {"name": self.name, "annotations": dict(annotations or {})},
                "spec": {**spec, **{key: value for key, value in fields.items() if value}},
            }
        )
        echo(f"{KIND} {self.name}", err=True)

    def await_offer(self, *, accept_data_loss: bool = False) -> None:
        """Wait for the consent, and show it. A loss that is not accepted withdraws the request."""
        consent = self._await(lambda status: status.consent is not None).consent
        assert consent is not None
        if not consent.loss.is_empty and not accept_data_loss:
            self.withdraw()
            raise Refused(
                f"{consent.message}\nNothing was changed. To proceed, add --accept-data-loss."
            )
        echo(consent.message, err=True)
        self.code = consent.code

    def confirm(self, **fields: object) -> None:
        """Confirm the consent that was offered, and add `fields` to the spec in the same write."""
        try:
            self._kubectl.set_spec(ROLE_CHANGE, self.name, {**fields, "confirm": self.code})
        except Refused as refused:  # the confirmation may have been stored nevertheless
            raise Refused(f"{refused}\n{self.withdraw()}") from None

    def await_result(self, until: ClusterCheck | None = None) -> None:
        """Wait until the request is Completed.

        With `until`, it is enough that the cluster's identity has the change and that the cluster
        passes this check. The operator completes the request some reconciles later.
        """

        def is_reached(status: RoleChangeStatus) -> bool:
            if until is None or status.phase != RoleChangePhase.COMMITTING:
                return status.phase == RoleChangePhase.COMPLETED
            with suppress(Refused):  # the next poll of the request reports a lasting error
                cluster = self._kubectl.get(CLUSTER, self._cluster)
                change = recorded_role(cluster_status(cluster)).change(self.code)
                return change is not None and until(cluster)
            return False

        self._await(is_reached)

    def _await(self, is_reached: Callable[[RoleChangeStatus], bool]) -> RoleChangeStatus:
        def has_ended(resource: Object) -> bool:
            status = stored_status(resource, RoleChangeStatus)
            if status.phase == RoleChangePhase.FAILED:
                raise Refused(f"{KIND} {self.name} failed: {status.message}")
            return is_reached(status)

        try:
            resource = wait_with_progress(self._fetch, has_ended, _progress)
        except NotFound:
            advice = f"for the cluster's role, run kubectl fauna status {self._cluster}"
            raise Refused(f"{KIND} {self.name} was deleted; {advice}") from None
        return stored_status(resource, RoleChangeStatus)

    def _fetch(self) -> Object:
        return self._kubectl.get(ROLE_CHANGE, self.name)

    def withdraw(self) -> str:
        """Delete the request unless it is too late, and return a description of the outcome."""
        return withdraw(self._kubectl, ROLE_CHANGE, self.name, self._cluster, self._obstacle)

    def _obstacle(self, resource: Object) -> str:
        phase = stored_status(resource, RoleChangeStatus).phase
        if phase in TERMINAL_PHASES:
            return f"{KIND} {self.name} has already ended. {_progress(resource)}"
        if phase == RoleChangePhase.COMMITTING:
            command = self._kubectl.command_line("get", ROLE_CHANGE, self.name)
            return f"It is too late to cancel, and the request continues. For its result: {command}"
        return ""


def _progress(resource: Object) -> str:
    status = stored_status(resource, RoleChangeStatus)
    if status.phase == RoleChangePhase.AWAITING_CONSENT:  # its message has just been printed
        return "waiting for the operator to see the confirmation"
    return ": ".join(filter(None, (status.phase, status.message)))
