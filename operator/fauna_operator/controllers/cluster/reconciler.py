"""The reconcile loop of one FaunaCluster: observe, plan, write the status, then act.

A reconcile that performed an action is followed by another immediately. One that waits for a member
is requeued after `WAITING_S`, and one that is idle or waits for the scheduler after `IDLE_S`. An
error is reported in the conditions by the next reconcile. A refused write is retried after the work
that is independent of it; see `plan/independence.py`.

To spare the API server, a reconcile without actions caches its observation. While the
`ChangeTracker` reports no change, later reconciles query only the members. This also applies while
the cluster is blocked, which can last for days. Between two idle reconciles, the leader alone is
queried every `LEADER_POLL_S`, so that a member that is cut off soon leaves the client Services.

Note: a cached observation is used only to confirm that there is nothing to do. Before any action or
status write, the reconciler reads everything from Kubernetes again. Only the list of all Nodes is
shared, and it is refreshed before an action that depends on it.
"""

import logging
import random
import time
from collections.abc import Callable
from contextlib import nullcontext, suppress
from dataclasses import dataclass, replace
from functools import partial

import msgspec

from fauna_operator.clients.admin_api import AdminApi
from fauna_operator.clients.archiver_api import ReadReport
from fauna_operator.clients.diagnosis import provisioner_events
from fauna_operator.clients.kube import Kubernetes
from fauna_operator.clients.lookups import read_referents
from fauna_operator.controllers.cluster.act import Actor, AdminAction
from fauna_operator.controllers.cluster.ca_rotation import waiting_for
from fauna_operator.controllers.cluster.claim import Claim
from fauna_operator.controllers.cluster.event_recorder import EventRecorder
from fauna_operator.controllers.cluster.fleet import Fleet
from fauna_operator.controllers.cluster.moved_sources import Scan
from fauna_operator.controllers.cluster.observe.nodes import agrees_with
from fauna_operator.controllers.cluster.observe.observe import (
    is_leader_unchanged,
    observe,
    requery_members,
)
from fauna_operator.controllers.cluster.observe.standby import (
    awaits_archiver,
    read_archived_index,
    read_replayer_problem,
)
from fauna_operator.controllers.cluster.observe.template_check import TemplateCheck
from fauna_operator.controllers.cluster.observe.timers import Timers
from fauna_operator.controllers.cluster.plan import plan
from fauna_operator.controllers.cluster.plan.independence import has_independent_actions
from fauna_operator.controllers.cluster.plan.zones import TERMINATION_S_MAX
from fauna_operator.controllers.cluster.status.effects import needs_intervention
from fauna_operator.controllers.cluster.status.root_secret import unconfirmed_members
from fauna_operator.controllers.cluster.status.status import status, unobserved_status
from fauna_operator.errors import (
    OperatorError,
    Refused,
    Stale,
    Unreachable,
    WebhookDown,
    WriteTimedOut,
)
from fauna_operator.model import (
    Action,
    Blocked,
    CallLeader,
    Create,
    Desired,
    InitializeCluster,
    Observed,
    Plan,
)
from fauna_operator.model.actions import IMAGE_RULE
from fauna_operator.model.api.cluster.status import (
    ClusterStatus,
    cluster_status,
    merged,
    stored_fields,
    stored_internal_fields,
)
from fauna_operator.model.enums import ClusterPhase, Reason
from fauna_operator.model.objects import Key, Object
from fauna_operator.model.observed import CallResponse
from fauna_operator.model.problems import QUOTA_EXCEEDED
from fauna_operator.policy import DEFAULT_POLICY, OperatorPolicy
from fauna_operator.render.inheritance import INHERITED, inherited
from fauna_operator.runtime.change_tracker import CACHE_TTL_S, ChangeTracker
from fauna_operator.runtime.inheritance import outdated_patches
from fauna_operator.runtime.metrics import Metrics
from fauna_operator.runtime.node_cache import NodeCache
from fauna_operator.runtime.reconciler import Reconciler
from fauna_operator.runtime.refusals import RefusalLog
from fauna_operator.runtime.writer import ResourceWriter

log = logging.getLogger(__name__)

IDLE_S = 15.0  # requeue delay when there is nothing to do
LEADER_POLL_S = 3.0  # requeue delay for the leader polls between two idle reconciles
WAITING_S = 0.5  # requeue delay while a pod is starting or a learner is catching up
STANDBY_S = 1.0  # requeue delay while a standby waits; an idle one uses `LEADER_POLL_S`
ROTATING_S = 2.0  # requeue delay while a CA rotation waits for a member
DIAGNOSIS_S_MAX = 600.0  # between two searches for the Events of an unbound PVC
# A ResourceQuota counts a deleted pod until its controller has caught up. A pod that exceeds the
# quota is therefore retried this often, for about 9 s, before it counts as rejected.
QUOTA_RETRIES_MAX = 5
FAILED_OBSERVATIONS_MAX = 6  # about 9 s of retries, after which the status becomes Unknown


@dataclass(frozen=True)
class CachedObservation:
    """An observation that required no action.

    It is valid until `expires_at_s`, as long as the change tracker's count still equals `count`.
    """

    count: int
    read_at_s: float
    expires_at_s: float
    resource: Object
    desired: Desired
    observed: Observed  # without the durations, which `Timers` fills in on each use
    diagnosis_age_s: float = IDLE_S  # its age at the next search for Events


class ClusterReconciler(Reconciler):
    """Reconciles one FaunaCluster, and holds its timers and cached observation."""

    def __init__(
        self,
        kube: Kubernetes,
        members: AdminApi,
        key: Key,
        metrics: Metrics | None = None,
        *,
        clock: Callable[[], float] = time.monotonic,
        wall_clock: Callable[[], float] | None = None,
        changes: ChangeTracker | None = None,
        fleet: Fleet | None = None,
        nodes: NodeCache | None = None,
        read_report: ReadReport | None = None,
        scan_databases: Scan | None = None,
        policy: OperatorPolicy = DEFAULT_POLICY,
    ) -> None:
        super().__init__(kube, key, clock, policy=policy)
        self._changes = changes
        self._fleet = fleet or Fleet(self._kube, (self._namespace,), policy)
        self._nodes = nodes or NodeCache(self._kube)
        self._cached: CachedObservation | None = None
        self._due_at_s = 0.0  # until then, a poll of the leader can stand in for a reconcile
        self._wall_clock = wall_clock
        self._members = members
        self._read_report = read_report  # without it, no demotion token is published
        self._scan_databases = scan_databases or partial(self._kube.scan, "FaunaDatabase", key[0])
        self._metrics = metrics or Metrics()
        self._claim = Claim(policy.release, clock)
        self._timers = Timers()
        self._templates = TemplateCheck(self._kube)
        self._dry_runs: dict[str, float] = {}  # see `Actor.admitted_at_s`
        self._events = EventRecorder()
        self._uid = ""
        self._hibernated = False
        # The work queue's own counter is no substitute for these two, because it counts failures of
        # every kind and any successful reconcile resets it.
        self._quota_retries = 0  # since a pod was last created
        self._failed_observations = 0  # in a row

    def record_duration(self, seconds: float, error: str) -> None:
        """Record the duration and outcome of a reconcile in the metrics."""
        self._metrics.record_duration(self._key, seconds, error)

    async def close(self) -> None:
        """Remove this cluster's metrics, and its upgrade from the fleet."""
        self._fleet.forget(self._key)
        self._metrics.forget(self._key)

    async def reconcile(self) -> float | None:
        """Reconcile once. Returns the requeue delay in seconds, or None if the cluster is gone."""
        count = self._changes.count(self._key) if self._changes else None
        cached = self._cached = self._with_latest_nodes(self._cached)
        remaining_s = self._due_at_s - self._clock()
        if cached is not None and cached.count == count and remaining_s > 0:
            if await is_leader_unchanged(self._members, cached.desired, cached.observed):
                return min(remaining_s, LEADER_POLL_S)
            self._cached = None
        delay_s = await self._reconcile_from_cache(count)
        if delay_s is None:
            delay_s = await self._reconcile_from_api(count)
        observed = self._cached.observed if self._cached is not None else None
        has_followers = observed and observed.leader and len(observed.inventory.pods) > 1
        if delay_s is None or delay_s <= LEADER_POLL_S or not has_followers:
            self._due_at_s = 0.0
            return delay_s
        self._due_at_s = self._clock() + delay_s
        return LEADER_POLL_S

    def _with_latest_nodes(self, cached: CachedObservation | None) -> CachedObservation | None:
        """Return `cached` with the last list of Nodes, or None if one of its own has changed."""
        latest = self._nodes.latest
        if cached is None or cached.observed.inventory.node_list is latest:
            return cached
        if not agrees_with(cached.observed.inventory, latest):
            return None
        inventory = msgspec.structs.replace(cached.observed.inventory, node_list=latest)
        observed = msgspec.structs.replace(cached.observed, inventory=inventory)
        return replace(cached, observed=observed)

    async def _reconcile_from_api(
        self, count: int | None, *, has_listed_nodes: bool = False
    ) -> float | None:
        """Read everything from Kubernetes, write the status and act. Returns as `reconcile`."""
        self._cached = None
        resource = await self._read("FaunaCluster")
        if resource is None:
            return None
        if wait_s := await self._claim.wait_s(self._writer_for(resource), self._now()):
            await self.close()
            return wait_s
        try:
            referents = await read_referents(self._kube, resource)
            desired = Desired.from_resource(resource, self._policy.member_image, referents)
        except OperatorError:
            await self._record_failed_observation(resource)
            raise
        if self._uid != desired.uid:  # the resource was recreated, so discard the old state
            self._uid, self._timers, self._last_error = desired.uid, Timers(), None
            self._refusals = RefusalLog()
        if self._hibernated != desired.spec.hibernated:  # time in hibernation is not an outage
            self._hibernated, self._timers = desired.spec.hibernated, Timers()
        now = self._now()
        raw = await self._observe(resource, desired, now)
        observed = self._with_history(raw)
        decision = await self._plan(desired, observed, now)
        if decision.uses_node_list and not has_listed_nodes:
            await self._nodes.refresh()  # This can outlast the leader's status, so observe again.
            return await self._reconcile_from_api(count, has_listed_nodes=True)
        blocked = [*decision.blocked, *([self._last_error] if self._last_error else [])]
        self._metrics.record_plan(self._key, decision.rule, _obstacles(decision, blocked))
        writer = self._writer_for(resource)
        await self._update_status(writer, desired, observed, decision, now)
        original = resource
        resource = writer.resource
        self._metrics.record_resource(resource)
        self._last_error = None
        actor = Actor(
            self._kube,
            writer,
            self._members,
            desired,
            observed,
            now,
            self._scan_databases,
            self._dry_runs,
        )
        # Slow retries would outlast the leader's status, which the other actions may require.
        if not decision.actions and await self._retry(actor, decision):
            return 0.0
        # A refused check is no failure of the cluster, and its rule reports it.
        with suppress(Refused) if decision.rule == IMAGE_RULE else nullcontext():
            await self._act(actor, decision.actions, decision.rule)
        requeue_after_s = self._requeue_after_s(desired, observed, decision)
        if requeue_after_s > WAITING_S and not (decision.actions or desired.spec.paused):
            await self._propagate_metadata(writer, observed)
        cacheable = _same_except_watermarks(original, resource) and not (
            observed.restore_requests or decision.actions or awaits_archiver(desired, resource)
        )
        if count is not None and cacheable:
            version = resource["metadata"]["resourceVersion"]
            current_status = cluster_status(resource)
            raw = msgspec.structs.replace(raw, resource_version=version, status=current_status)
            ttl_s = _cache_ttl_s(observed, blocked, requeue_after_s)
            now_s = self._clock()
            self._cached = CachedObservation(count, now_s, now_s + ttl_s, resource, desired, raw)
        return requeue_after_s

    def _with_history(self, raw: Observed) -> Observed:
        """Add the durations and the refusals to an observation."""
        now_s = self._clock()
        observed = self._timers.update(raw, now_s)
        return msgspec.structs.replace(observed, refusals=self._refusals.current(now_s))

    async def _plan(self, desired: Desired, observed: Observed, now: float) -> Plan:
        """Plan with the upgrades of the other clusters in view, and record this cluster's."""

        def decide() -> Plan:
            others = self._fleet.others(self._key, now)
            complete = msgspec.structs.replace(observed, other_upgrades=others)
            return plan(desired, complete, now, self._policy)

        decision = decide()
        if decision.staging.reason == Reason.WAITING_FOR_OTHER_CLUSTERS:
            await self._fleet.refresh(now)
            decision = decide()
        self._fleet.record(self._key, decision.staging.upgrade, now)
        return decision

    async def _propagate_metadata(self, writer: ResourceWriter, observed: Observed) -> None:
        """Update the inherited labels and annotations, if the cluster has or had any."""
        objects = observed.inventory.objects.values()
        had_any = any(INHERITED in each["metadata"].get("annotations", {}) for each in objects)
        if had_any or any(inherited(writer.resource).values()):
            for patch in await outdated_patches(self._kube, writer.resource):
                await writer.patch(patch)

    async def _observe(self, resource: Object, desired: Desired, now: float) -> Observed:
        """Read the cluster's state. If that keeps failing, withdraw what the status claims."""
        try:
            rejections = await self._templates.rejections(desired, resource, self._clock())
            problem = await read_replayer_problem(self._kube, desired, resource)
            archived_index = await read_archived_index(
                self._kube, self._read_report, desired, resource, self._policy.member_image
            )
            raw = await observe(
                self._kube, self._members, resource, desired, now=now, nodes=self._nodes
            )
        except Exception:
            await self._record_failed_observation(resource)
            raise
        self._failed_observations = 0
        return msgspec.structs.replace(
            raw,
            template_rejections=rejections,
            replayer_problem=problem,
            archived_index=archived_index,
        )

    async def _record_failed_observation(self, resource: Object) -> None:
        self._failed_observations += 1
        stored = cluster_status(resource)
        # Written only once, because the message may differ each time and a write wakes us.
        is_due = self._failed_observations >= FAILED_OBSERVATIONS_MAX
        if is_due and self._last_error and stored.get("phase") != ClusterPhase.UNKNOWN:
            generation = resource["metadata"].get("generation", 1)
            unknown = unobserved_status(stored, generation, self._last_error, self._now())
            writer = self._writer_for(resource)
            with suppress(OperatorError):
                await writer.replace_status(unknown)
                self._metrics.record_resource(writer.resource)

    def _due_retries(self, decision: Plan) -> list[tuple[Action, ...]]:
        return [
            steps
            for steps in decision.retries
            if all(self._refusals.is_due(action, self._clock()) for action in steps)
        ]

    async def _retry(self, actor: Actor, decision: Plan) -> bool:
        """Retry refused work. Returns whether any may have succeeded, which outdates the plan."""
        for steps in self._due_retries(decision):
            with suppress(Refused, WebhookDown):  # the status reports it
                with suppress(WriteTimedOut):
                    await self._act(actor, steps, "retry")
                return True
        return False

    async def _act(self, actor: Actor, actions: tuple[Action, ...], rule: str) -> None:
        perform = partial(self._perform, actor, rule)
        if all(isinstance(action, AdminAction | InitializeCluster) for action in actions):
            for action in actions:  # a member refuses only briefly, so its refusal is not recorded
                await perform(action)
        else:
            is_independent = has_independent_actions(rule)
            await self._perform_all(actions, perform, self._clock(), lambda *_: is_independent)

    async def _perform(self, actor: Actor, rule: str, action: Action) -> None:
        log.info("%s/%s: %s: %s", *self._key, rule, action)
        if isinstance(action, CallLeader):
            await self._call_leader(actor, action)
        elif isinstance(action, Create) and action.manifest["kind"] == "Pod" and rule != IMAGE_RULE:
            await self._create_pod(actor, action)
        else:
            await actor.perform(action)
        await self._events.record_action(actor.writer, actor.desired, action)

    async def _create_pod(self, actor: Actor, action: Create) -> None:
        try:
            await actor.perform(action)
        except Refused as refused:
            may_lag = QUOTA_EXCEEDED in str(refused) and action not in self._refusals
            if may_lag and self._quota_retries < QUOTA_RETRIES_MAX:
                self._quota_retries += 1
                raise Stale(str(refused)) from refused
            raise
        self._quota_retries = 0

    async def _call_leader(self, actor: Actor, action: CallLeader) -> None:
        """Make the call, and keep its outcome for the next plan, which reports any error."""
        response = CallResponse(action.id)
        try:
            await actor.perform(action)
        except (Refused, Unreachable) as error:
            code = error.code if isinstance(error, Refused) else ""
            response = CallResponse(action.id, code or "unknown", str(error))
        self._timers.record_call(response, self._clock())

    def _now(self) -> float:
        return (self._wall_clock or time.time)()

    async def _reconcile_from_cache(self, count: int | None) -> float | None:
        """Return the requeue delay if nothing needs doing, or None if a full read is needed."""
        cached = self._cached
        if cached is None or cached.count != count or self._clock() >= cached.expires_at_s:
            return None
        if await self._has_volume_events(cached):
            return None
        now = self._now()
        raw = await requery_members(self._members, cached.desired, cached.observed, now)
        observed = self._with_history(raw)
        decision = await self._plan(cached.desired, observed, now)
        old_status = cluster_status(cached.resource)
        if (
            decision.actions
            or self._due_retries(decision)
            or self._build_status(cached.desired, observed, decision, old_status, now) != old_status
        ):
            return None
        return self._requeue_after_s(cached.desired, observed, decision)

    async def _has_volume_events(self, cached: CachedObservation) -> bool:
        """Return whether an Event, which no watch reports, may explain an unschedulable pod.

        The searches become rarer as the observation gets older.
        """
        age_s = self._clock() - cached.read_at_s
        if age_s < cached.diagnosis_age_s:
            return False
        self._cached = replace(cached, diagnosis_age_s=age_s + min(3 * age_s, DIAGNOSIS_S_MAX))
        inventory = cached.observed.inventory
        waiting = {pod.member_id for pod in inventory.pods if pod.unschedulable}
        unbound = (c.uid for c in inventory.pvcs if c.member_id in waiting and c.phase == "Pending")
        return any([await provisioner_events(self._kube, self._namespace, uid) for uid in unbound])

    async def _update_status(
        self,
        writer: ResourceWriter,
        desired: Desired,
        observed: Observed,
        decision: Plan,
        now: float,
    ) -> None:
        """Write the status if it changed.

        The write is conditional on the resourceVersion, so a stale reconcile fails before it acts.
        """
        original, old_status = writer.resource, cluster_status(writer.resource)
        new_status = self._build_status(desired, observed, decision, old_status, now)
        if not await writer.set_status(new_status):
            return
        if self._changes and _same_except_watermarks(original, writer.resource):
            versions = (each["metadata"]["resourceVersion"] for each in (original, writer.resource))
            self._changes.record_own_write(("FaunaCluster", *self._key), *versions)
        await self._events.record_transition(writer, desired, old_status, new_status)

    def _build_status(
        self,
        desired: Desired,
        observed: Observed,
        decision: Plan,
        old_status: ClusterStatus,
        now: float,
    ) -> ClusterStatus:
        computed = status(
            desired, observed, decision, now=now, last_error=self._last_error, policy=self._policy
        )
        kept = stored_internal_fields(old_status, "initAttempts", "store")
        return merged(stored_fields(old_status, "backup", "tenants"), {"internal": kept}, computed)

    def _requeue_after_s(self, desired: Desired, observed: Observed, decision: Plan) -> float:
        delay_s = self._repeat_backoff_s(decision)
        if decision.actions:
            return delay_s
        # Unschedulable pods need no polling: a watch event arrives when one is scheduled.
        unready = any(not pod.ready and not pod.unschedulable for pod in observed.inventory.pods)
        is_waiting = (decision.waiting or unready) and not decision.awaits_scheduler
        # Some of them soon give up a preferred zone, or return to the last good template.
        good = observed.inventory.templates.good
        is_waiting |= not desired.spec.paused and any(
            pod.avoided_zones or good not in ("", pod.template_hash)
            for pod in observed.inventory.pods
            if pod.unschedulable and observed.unready_s.get(pod.uid, 0.0) <= TERMINATION_S_MAX
        )
        if is_waiting or observed.is_changing_role or unconfirmed_members(observed):
            return WAITING_S
        delay_s = ROTATING_S if waiting_for(desired, observed, self._now()) else IDLE_S
        if observed.leader is not None and observed.leader.standby is not None:
            return min(delay_s, STANDBY_S if decision.blocked else LEADER_POLL_S)
        return delay_s


def _obstacles(decision: Plan, blocked: list[Blocked]) -> list[str]:
    """Return the reasons for the alert. That of a pending update leaves the cluster Ready."""
    pending = decision.staging.reason
    stuck = [pending] if pending and needs_intervention(pending) else []
    return [*(blocker.reason for blocker in blocked), *stuck]


def _cache_ttl_s(observed: Observed, blocked: list[Blocked], requeue_after_s: float) -> float:
    """Return for how long an observation can be reused, unless a change is reported."""
    is_starting = any(p.phase == "Pending" and not p.unschedulable for p in observed.inventory.pods)
    if requeue_after_s < IDLE_S or is_starting or not all(b.awaits_scheduler for b in blocked):
        return IDLE_S - requeue_after_s  # The cause may be a user's Secret, which is not watched.
    return random.uniform(0.5, 1.0) * CACHE_TTL_S  # noqa: S311 - jitter


def _same_except_watermarks(first: Object, second: Object) -> bool:
    """Return whether two resources have the same status apart from `memberWatermarks`.

    That field changes every minute on a busy cluster, which must not invalidate the cache.
    """
    statuses = [
        merged(cluster_status(resource), {"internal": {"memberWatermarks": []}})
        for resource in (first, second)
    ]
    return statuses[0] == statuses[1]
