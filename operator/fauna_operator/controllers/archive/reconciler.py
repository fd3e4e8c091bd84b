"""The reconcile loop for a cluster's client certificates, archiver, replayer and base backups."""

import logging
import time
from collections.abc import Callable
from functools import partial

import msgspec

from fauna_operator.clients.archiver_api import ReadReport
from fauna_operator.clients.kube import Kubernetes
from fauna_operator.clients.lookups import read_referents
from fauna_operator.controllers.archive import base_backups, recovery_time
from fauna_operator.controllers.archive.expiry import BackupExpiry
from fauna_operator.controllers.archive.model import Observation
from fauna_operator.controllers.archive.observe import observe
from fauna_operator.controllers.archive.plan import Action, plan
from fauna_operator.controllers.archive.status import (
    events_for_transition,
    is_routine,
    updated_status,
)
from fauna_operator.errors import Refused, TooLarge, Unreachable
from fauna_operator.model import Apply, Create, Delete, Desired, names
from fauna_operator.model.actions import Event, Expire, IssueClientCertificate, action_key
from fauna_operator.model.api.cluster.status import ClusterStatus, cluster_status
from fauna_operator.model.api.units import epoch
from fauna_operator.model.backups import ArchiverReport, SourceCluster
from fauna_operator.model.certificates import CLIENT_ROLES, REPLAY
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionStatus, ConditionType, EventReason
from fauna_operator.model.objects import Key, Object
from fauna_operator.model.problems import Problem, Refusals
from fauna_operator.policy import DEFAULT_POLICY, OperatorPolicy
from fauna_operator.render.backups import parse_cluster, tls_secret
from fauna_operator.render.images import with_proven_images
from fauna_operator.runtime.change_tracker import CACHE_TTL_S, ChangeTracker
from fauna_operator.runtime.client_certificates import issue_certificate
from fauna_operator.runtime.metrics import Metrics
from fauna_operator.runtime.node_cache import NodeCache
from fauna_operator.runtime.reconciler import Reconciler
from fauna_operator.runtime.writer import ResourceWriter

log = logging.getLogger(__name__)

IDLE_S = 300.0  # changes to the cluster or its backups wake the loop sooner
POLL_S = 15.0  # neither the archiver's Deployment nor its report is watched
SETTLING_S = 120.0  # after Recoverable has changed, someone is likely to watch the status
SETTLING_POLL_S = 2.0  # during that time, if the condition is not true
# Each step of a restore wakes this controller, whose requests would compete with the next step.
RESTORING_PACE_S = 3.0
REPORT_AGE_S_MAX = 2.5 * POLL_S  # a report stands in for two that the archiver does not send
ROUTINE_WRITE_S = 60.0  # the last recoverable time advances with every report
NOT_TRUE: tuple[ConditionStatus, ...] = ("False", "Unknown")
REFUSED_EVENTS = {
    names.BASE_BACKUP: EventReason.BASE_BACKUP_REFUSED,
    names.AUTOMATIC_BACKUP: EventReason.AUTOMATIC_BACKUP_REFUSED,
}


class Idle(msgspec.Struct, frozen=True):
    """A reconcile that had nothing to do. It is never the basis of a write."""

    count: int  # of the changes to all the cluster's objects
    versions: object  # the result of `_versions` before the objects were read
    expires_at: float  # Unix time
    without_backups: Observation | None  # None if the cluster has a store or any backup


class ArchiveReconciler(Reconciler):
    """Reconciles the backup-related objects of one FaunaCluster.

    A rejected archiver is reported in the condition Recoverable, and a rejected certificate also
    in BackupHealthy. A rejected replayer is reported in an Event. Other errors are only logged.
    """

    def __init__(
        self,
        kube: Kubernetes,
        key: Key,
        clock: Callable[[], float] = time.time,
        changes: ChangeTracker | None = None,
        *,
        read_report: ReadReport,
        metrics: Metrics | None = None,
        nodes: NodeCache | None = None,
        policy: OperatorPolicy = DEFAULT_POLICY,
    ) -> None:
        super().__init__(kube, key, clock, policy=policy)
        self._changes = changes
        self._read_report = read_report
        # The archiver's address and settings, the Unix time of its last report, and that report.
        self._last_report: tuple[object, float, ArchiverReport] | None = None
        self._metrics = metrics
        self._nodes = nodes or NodeCache(self._kube)
        self._expiry = BackupExpiry(self._kube)
        self._written_at = 0.0  # Unix time of the last status write
        self._paced_until = 0.0  # Unix time
        self._idle: Idle | None = None

    async def reconcile(self) -> float | None:
        """Observe, act and write the status, and return the seconds until the next reconcile.

        Returns None if the cluster is gone. An idle cluster that has not changed is not read. If
        it has no backups and only the FaunaCluster has changed, nothing else is read.
        """
        if self._changes and 0 < (wait_s := self._paced_until - self._clock()) <= RESTORING_PACE_S:
            return wait_s
        count = self._changes.count(self._key) if self._changes else None
        versions = self._versions()
        idle = self._idle if self._idle and self._clock() < self._idle.expires_at else None
        if idle and count == idle.count:
            return IDLE_S
        self._idle = None
        resource = await self._read_cluster()
        if resource is None:
            return None
        if cluster_status(resource).get("recovery") is not None:
            self._paced_until = self._clock() + RESTORING_PACE_S
        referents = await read_referents(self._kube, resource)
        desired = Desired.from_resource(resource, self._policy.member_image, referents)
        desired = with_proven_images(desired, cluster_status(resource))
        source = parse_cluster(resource, self._policy.member_image, referents)
        if source is None:  # it is being deleted
            return IDLE_S
        if (
            idle
            and count is not None
            and versions == idle.versions
            and _stays_idle(idle, desired, source, cluster_status(resource), self._clock())
        ):
            self._idle = msgspec.structs.replace(idle, count=count)
            return IDLE_S
        observed = await self._observe(desired, resource, source)
        delay_s, is_idle = await self._act(self._writer_for(resource), observed)
        if count is not None and is_idle:
            kept = None if observed.uses_backups else observed
            self._idle = Idle(count, versions, self._clock() + CACHE_TTL_S, kept)
        return delay_s

    async def _observe(
        self, desired: Desired, resource: Object, source: SourceCluster
    ) -> Observation:
        """Observe the cluster, with a fresh list of Nodes if a pod is about to move."""
        report = partial(self._recent_report, source)
        read = partial(observe, self._kube, report, desired, resource, source, nodes=self._nodes)
        observed = await read()
        actions = plan(observed, self._clock()) if observed.uses_node_list else ()
        if not any(isinstance(action, Apply) for action in actions):
            return observed
        await self._nodes.refresh()
        return await read()

    async def _act(self, writer: ResourceWriter, observed: Observation) -> tuple[float, bool]:
        """Act and write the status. Return the requeue delay, and whether the cluster is idle."""
        now = self._clock()
        actions = plan(observed, now)
        expiry_error = await self._expiry.reconcile(writer, observed, now)
        observed = msgspec.structs.replace(observed, expiry_error=expiry_error)
        perform = partial(self._perform, writer, observed, now)
        try:  # `plan` returns only actions that are independent of each other
            await self._perform_all(actions, perform, now, lambda *_: True)
        except Refused as refused:
            if any(
                isinstance(a, Create | Delete | Expire) and a in self._refusals for a in actions
            ):
                raise
            log.warning("%s/%s: %s", *self._key, refused)
        finally:  # a failed action must not leave a true condition behind
            observed = _with_refusals(observed, actions, self._refusals.current(now))
            attempted = {_component(action) for action in actions if isinstance(action, Create)}
            status = updated_status(observed, now, attempted=attempted)
            await self._write_status(writer, observed.desired, status, now)
        if observed.needs_archiver and not observed.members_stopped:
            is_awaited = any(_is_settling(writer.status, each, now) for each in NOT_TRUE)
            return SETTLING_POLL_S if is_awaited else POLL_S, False
        if observed.needs_replayer:
            return POLL_S, False
        expires_backups = observed.source.storage is not None and not observed.members_stopped
        is_idle = not actions and writer.status == status and not expires_backups
        return POLL_S if observed.certificate_problem else IDLE_S, is_idle

    def _versions(self) -> object:
        """Return a value that changes with the objects that `observe` reads.

        The cluster's pods stand in for its Deployments, which are not watched.
        """
        if (changes := self._changes) is None:
            return None
        certificates = (names.client_secret(self._name, role) for role in CLIENT_ROLES)
        secrets = (("Secret", self._namespace, n) for n in (names.ca(self._name), *certificates))
        return changes.count(self._key, ("FaunaBackup", "Pod")), *map(changes.version, secrets)

    async def _recent_report(self, source: SourceCluster, ip: str) -> ArchiverReport:
        """Query an archiver whose pod is running. If it is silent, its recent report counts."""
        archiver = ip, source.storage, source.archives
        try:
            report = await self._read_report(ip)
        except Unreachable:
            if self._last_report is None:
                raise
            sender, sent_at, report = self._last_report
            if sender != archiver or not 0 <= self._clock() - sent_at < REPORT_AGE_S_MAX:
                raise
        else:
            self._last_report = archiver, self._clock(), report
        return report

    async def _read_cluster(self) -> Object | None:
        """Return the cluster, or None if it is gone or oversized, which its reconciler reports."""
        try:
            return await self._kube.get("FaunaCluster", self._namespace, self._name)
        except TooLarge as error:
            if error.outline is None:
                raise
            return None

    async def _perform(
        self, writer: ResourceWriter, observed: Observation, now: float, action: Action
    ) -> None:
        """Perform an action. A refusal that no condition reports gets one Event."""
        desired = observed.desired
        emit = partial(writer.emit, labels=names.labels(desired), now=now)
        log.info("%s/%s: %s", *self._key, action)
        try:
            if isinstance(action, IssueClientCertificate):
                await issue_certificate(self._kube, writer, desired, action, now)
            else:
                await writer.perform(action)
        except Refused as refused:
            replayer = names.replayer(desired.name), names.client_secret(desired.name, REPLAY)
            if isinstance(action, Create):
                await emit(Event(REFUSED_EVENTS[_component(action)], str(refused), warning=True))
            elif _target(action) in replayer and action not in self._refusals:
                await emit(Event(EventReason.REPLAYER_REFUSED, str(refused), warning=True))
            raise
        if isinstance(action, Create):
            await emit(
                base_backups.started_event(action, observed, now)
                if _component(action) == names.BASE_BACKUP
                else recovery_time.started_event(action, observed)
            )

    async def _write_status(
        self, writer: ResourceWriter, desired: Desired, status: ClusterStatus, now: float
    ) -> None:
        """Write a changed status. No controller acts on these fields, so none is woken."""
        original, before = writer.resource, cluster_status(writer.resource)
        # An archiver that has just regained its store is still uploading the writes of the outage.
        can_wait = is_routine(before, status) and not _is_settling(status, "True", now)
        if can_wait and 0 <= now - self._written_at < ROUTINE_WRITE_S:
            return
        if not await writer.set_status(status):
            return
        self._written_at = now
        if self._changes:
            versions = (each["metadata"]["resourceVersion"] for each in (original, writer.resource))
            self._changes.record_own_write((names.KIND, *self._key), *versions)
        if self._metrics:
            self._metrics.record_resource(writer.resource)
        for event in events_for_transition(before, status):
            await writer.emit(event, names.labels(desired), now)


def _stays_idle(
    idle: Idle, desired: Desired, source: SourceCluster, status: ClusterStatus, now: float
) -> bool:
    """Return whether a changed FaunaCluster needs no write, given the objects observed earlier."""
    earlier = idle.without_backups
    if earlier is None or earlier.desired.uid != desired.uid:
        return False
    observed = msgspec.structs.replace(earlier, desired=desired, source=source, status=status)
    if observed.uses_backups or observed.needs_replayer:
        return False
    return not plan(observed, now) and updated_status(observed, now) == status


def _component(action: Create) -> str:
    return str(action.manifest["metadata"]["labels"][names.COMPONENT])


def _target(action: Action) -> str:
    return (
        action.manifest["metadata"]["name"] if isinstance(action, Apply | Create) else action.name
    )


def _with_refusals(
    observed: Observation, actions: tuple[Action, ...], refusals: Refusals
) -> Observation:
    """Return `observed` with the problem of an archiver or a certificate that was refused."""
    problems = {
        _target(action): Problem(_target(action), refusal.reason, f"({refusal.message})")
        for action in actions
        if (refusal := refusals.get(action_key(action)))
    }
    certificate = problems.get(tls_secret(observed.desired.name))
    archiver = problems.get(f"{observed.desired.name}-archive", observed.archiver_problem)
    return msgspec.structs.replace(
        observed, archiver_problem=certificate or archiver, certificate_problem=certificate
    )


def _is_settling(status: Object, value: ConditionStatus, now: float) -> bool:
    """Return whether the condition Recoverable has recently become `value`."""
    since = find_condition(status, ConditionType.RECOVERABLE, value).get("lastTransitionTime", "")
    return bool(since) and 0 <= now - epoch(since) < SETTLING_S
