"""The `kubectl fauna standby switchover` command.

The command keeps no state. It derives its next step from the two clusters and from their
FaunaRoleChanges. The promotion is requested before the demotion, and only confirmed in the pause.

Invariants:
- The demotion is confirmed only after the standby's operator has offered the promotion.
- A token is passed only to the standby for which its demotion was requested. Without a fencing
  record, nothing else would stop a second standby from using it.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import Self

import click

from fauna_operator.model import names
from fauna_operator.model.api.cluster.status import (
    ClusterStatus,
    RoleStatus,
    cluster_status,
    stored_role,
)
from fauna_operator.model.api.common import stored_status
from fauna_operator.model.api.role_change import RoleChangeStatus, RoleOperation
from fauna_operator.model.api.units import format_duration, seconds
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType, Reason
from fauna_operator.model.objects import Object
from fauna_operator.model.role_changes import TERMINAL_PHASES
from fauna_plugin import output
from fauna_plugin.arguments import cluster_argument
from fauna_plugin.kubectl import CLUSTER, ROLE_CHANGE, Kubectl, NotFound, Refused
from fauna_plugin.lifecycle import get_awake
from fauna_plugin.role_change import (
    RoleChangeRequest,
    accepts_writes,
    await_end,
    await_token,
    is_standby,
    last_change_code,
    timeout_option,
)
from fauna_plugin.specs import cluster_spec
from fauna_plugin.waiting import wait_with_progress
from fauna_plugin.withdrawal import on_interrupt
from faunadb.cli.options import Duration
from faunadb.cli.output import echo, output_option, show_result

SETTLING_S_MAX = 30.0
SUCCESSOR = f"{names.GROUP}/switchover-to"  # on a demotion: the UID of the standby that takes over
WRITE_VERBS = "create", "patch", "delete"  # a missing permission to read shows by itself


@dataclass(frozen=True)
class _Site:
    """A FaunaCluster, its FaunaRoleChanges, and a kubectl for its context and namespace."""

    kubectl: Kubectl
    cluster: Object
    requests: Sequence[Object]

    @classmethod
    def read(cls, kubectl: Kubectl, name: str) -> Self:
        """Read a cluster once its confirmed requests, such as an earlier run's, have ended."""
        get_awake(kubectl, name)
        requests = [
            each for each in kubectl.find(ROLE_CHANGE) if each["spec"]["clusterRef"]["name"] == name
        ]
        for each in requests:
            has_ended = stored_status(each, RoleChangeStatus).phase in TERMINAL_PHASES
            if each["spec"].get("confirm") and not has_ended:
                await_end(kubectl, each["metadata"]["name"])
        return cls(kubectl, get_awake(kubectl, name), requests)

    def refreshed(self) -> Self:
        """Read the cluster again, once it is past routine steps such as a report on a request."""
        fetch = partial(get_awake, self.kubectl, self.name)
        try:
            cluster = wait_with_progress(fetch, _is_settled, timeout_s=SETTLING_S_MAX)
        except TimeoutError:
            cluster = fetch()
        return type(self)(self.kubectl, cluster, self.requests)

    @property
    def name(self) -> str:
        return str(self.cluster["metadata"]["name"])

    @property
    def uid(self) -> str:
        return str(self.cluster["metadata"]["uid"])

    @property
    def status(self) -> ClusterStatus:
        return cluster_status(self.cluster)

    @property
    def role(self) -> RoleStatus:
        return stored_role(self.status)

    def __str__(self) -> str:
        """Return the name for messages. Two Kubernetes clusters may use the same namespace."""
        context = f" in context {self.kubectl.context}" if self.kubectl.context else ""
        return f"{self.cluster['metadata']['namespace']}/{self.name}{context}"

    def command(self, verb: str) -> str:
        """Return a command of the plugin for this cluster."""
        context = f" --context {self.kubectl.context}" if self.kubectl.context else ""
        namespace = self.cluster["metadata"]["namespace"]
        return f"kubectl fauna{context} -n {namespace} {verb} {self.name}"

    def follows(self, source: _Site) -> bool:
        """Return whether this is a standby of the current incarnation of `source`."""
        status = source.status
        folder = f"{status.get('clusterID')}/log/{status.get('incarnation', 0):010d}-"
        return self.role.standby is not None and folder in self.role.standby.archive

    def was_demoted_for(self, successor: _Site) -> bool:
        """Return whether the last change of role was the first half of a switchover."""
        code = last_change_code(self.cluster)
        return is_standby(self.cluster) and any(
            each["spec"].get("confirm") == code
            and each["metadata"].get("annotations", {}).get(SUCCESSOR) == successor.uid
            for each in self.requests
        )


@click.command()
@cluster_argument
@click.option(
    "--to", required=True, metavar="[NAMESPACE/]CLUSTER", help="The standby that takes over."
)
@click.option(
    "--to-context",
    default="",
    metavar="CONTEXT",
    help="The kubeconfig context of the standby. Default: the same as the primary's.",
)
@click.option(
    "--max-lag",
    "lag_s_max",
    type=Duration(min=1),
    default="30s",
    show_default=True,
    help="Change nothing if the standby is further behind. Writes pause until it has caught up.",
)
@timeout_option
@output_option
@click.pass_obj
def switchover(
    kubectl: Kubectl, name: str, *, to: str, to_context: str, lag_s_max: int, timeout_s: int
) -> None:
    """Move the writes from the primary NAME to its standby, without losing any.

    Checks the standby and your permissions, demotes NAME, and promotes the standby with its token.
    Returns as soon as the standby accepts writes. If the command is interrupted, run it again.
    """
    namespace, _, target_name = to.rpartition("/")
    scope = {"namespace": namespace, "context": to_context}
    other = kubectl.with_options(**{key: value for key, value in scope.items() if value})
    source = _Site.read(kubectl, name)
    target = _read_target(other, target_name)
    is_begun = source.was_demoted_for(target) or source.follows(target)
    if is_begun and target.role.role == names.PRIMARY:
        echo(f"{target} is already the primary. Nothing is changed.", err=True)
    else:
        _require_pair(source, target)
        _Switchover(source, target, lag_s_max, timeout_s).run()
    cluster = wait_with_progress(
        lambda: other.get(CLUSTER, target_name),
        lambda each: accepts_writes(each) or is_standby(each),
    )
    if not accepts_writes(cluster):
        raise Refused(
            f"{target} was promoted, but is a standby again; see {target.command('status')}"
        )
    _show(source, target, cluster)


class _Switchover:
    """The two requests of one run of the command."""

    def __init__(self, source: _Site, target: _Site, lag_s_max: int, timeout_s: int) -> None:
        self._source = source
        self._target = target
        self._lag_s_max = lag_s_max
        self._timeout_s = timeout_s
        self._demotion = RoleChangeRequest(source.kubectl, source.name, RoleOperation.DEMOTE)
        self._promotion = RoleChangeRequest(target.kubectl, target.name, RoleOperation.PROMOTE)
        self._unfinished: list[RoleChangeRequest] = []
        self._may_be_demoted = is_standby(source.cluster)

    def run(self) -> None:
        """Take the remaining steps. After an error or an interrupt, no request is left waiting."""
        with on_interrupt(self._abandon):
            try:
                if self._may_be_demoted:
                    self._resume()
                else:
                    self._begin()
                self._promotion.await_result(until=accepts_writes)
            except Refused as refused:
                raise Refused(f"{refused}\n{self._abandon()}") from None

    def _begin(self) -> None:
        source = self._source
        target = self._target if _is_settled(self._target.cluster) else self._target.refreshed()
        _require_healthy(target, self._lag_s_max)
        _require_permissions(source)
        _require_permissions(self._target)
        self._offer(self._demotion, annotations={SUCCESSOR: self._target.uid})
        self._offer(self._promotion)
        # The offer proves that the standby's operator and replayer run, so this status is current.
        target = self._target.refreshed()
        _require_pair(source, target)
        _require_healthy(target, self._lag_s_max)
        echo(f"Stopping the writes to {source}", err=True)
        self._may_be_demoted = True
        self._demotion.confirm()
        self._demotion.await_result(until=is_standby)
        self._unfinished.remove(self._demotion)
        token = await_token(source.kubectl, source.name, self._timeout_s, self._demotion.code)
        echo(f"All writes are archived. Promoting {target}", err=True)
        self._promotion.confirm(token=token)

    def _resume(self) -> None:
        source = self._source
        echo(f"{source} is already demoted. Promoting {self._target}", err=True)
        code = last_change_code(source.cluster)
        token = await_token(source.kubectl, source.name, self._timeout_s, code)
        self._offer(self._promotion, token=token)
        self._promotion.confirm()

    def _offer(
        self, request: RoleChangeRequest, annotations: dict[str, str] | None = None, token: str = ""
    ) -> None:
        self._unfinished.append(request)
        request.create(self._timeout_s, annotations, token=token)
        request.await_offer()

    def _abandon(self) -> str:
        """Withdraw the requests that can still be withdrawn, and describe the state."""
        outcomes = [f"{each.name}: {each.withdraw()}" for each in self._unfinished]
        if not self._may_be_demoted:
            return "\n".join((*outcomes, f"The role of {self._source} is unchanged."))
        advice = (
            f"{self._source} may be refusing writes. To finish the switchover, run this command "
            f"again. To abandon it, check that {self._target} is still a standby, and run "
            f"{self._source.command('standby undo-demotion')}"
        )
        return "\n".join((*outcomes, advice))


def _read_target(kubectl: Kubectl, name: str) -> _Site:
    """Read the cluster that `--to` names. Raises `Refused` if it does not exist."""
    try:
        return _Site.read(kubectl, name)
    except NotFound:
        context = f" in context {kubectl.context}" if kubectl.context else ""
        raise Refused(
            f"FaunaCluster {kubectl.namespace()}/{name} not found{context}. Nothing was changed. "
            "Check --to and --to-context. A standby in another namespace needs --to "
            f"NAMESPACE/CLUSTER. To list the clusters, run {kubectl.command_line('get', CLUSTER)}"
        ) from None


def _require_pair(source: _Site, target: _Site) -> None:
    """Raise `Refused` unless `target` follows `source`, which no other standby has succeeded."""
    if not target.follows(source):
        raise Refused(
            f"{target} is not a standby that follows {source}; check --to and --to-context, or "
            f"wait if it is still starting; see {target.command('status')}"
        )
    if source.role.role != names.PRIMARY and not source.was_demoted_for(target):
        raise Refused(
            f"{source} is not a primary, and was not demoted by a switchover to {target}. If no "
            f"other standby has been promoted, get its token with "
            f"{source.command('standby demote')}, and pass it to "
            f"{target.command('standby promote')} --token TOKEN"
        )


def _is_settled(cluster: Object) -> bool:
    ready = find_condition(cluster_status(cluster), ConditionType.READY)
    return ready.get("reason") != Reason.RECONCILING


def _require_healthy(standby: _Site, lag_s_max: int) -> None:
    """Raise `Refused` unless a standby is replaying, is Ready and is not too far behind."""
    advice = f"see {standby.command('status')}"
    replaying = find_condition(standby.status, ConditionType.REPLAYING)
    if replaying.get("status") != "True":
        raise Refused(f"{standby} is not replaying: {replaying.get('message', '')}; {advice}")
    if not output.is_ready(standby.cluster):
        raise Refused(f"{standby} is not Ready: {output.progress(standby.cluster)}; {advice}")
    assert standby.role.standby is not None, "it follows a source"
    if seconds(lag := standby.role.standby.lag) > lag_s_max:
        raise Refused(
            f"{standby} is {lag} behind, which is more than {format_duration(lag_s_max)}; wait "
            "until it has caught up, remove its spec.standby.delay, or raise --max-lag"
        )


def _require_permissions(site: _Site) -> None:
    if denied := [verb for verb in WRITE_VERBS if not site.kubectl.is_allowed(verb, ROLE_CHANGE)]:
        raise Refused(
            f"you may not {' or '.join(denied)} {ROLE_CHANGE} in the namespace of {site}; ask an "
            "administrator for that permission"
        )


def _show(source: _Site, target: _Site, promoted: Object) -> None:
    promotion = stored_role(cluster_status(promoted)).promotion
    last = promotion.last_transaction_time if promotion is not None else None
    primary = "{namespace}/{name}".format_map(promoted["metadata"])
    lines = [f"{target} is the primary, and accepts writes. Point your clients at it."]
    if cluster_spec(source.cluster).standby_source is None:
        lines.append(f"{source} is read-only. To let it follow, set its spec.standby.source.")
    show_result({"primary": primary, "last_transaction_time": last}, *lines)
