"""The reconcile loop of a FaunaDatabase: observe, plan, write the status, act."""

import logging
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import cast

import msgspec

from fauna_operator.clients.database_api import Connection, DatabaseClient
from fauna_operator.clients.decoding import Oversized
from fauna_operator.clients.kube import Kubernetes
from fauna_operator.controllers.database.act import Actor
from fauna_operator.controllers.database.model import (
    KIND,
    Action,
    Database,
    DisableAgain,
    IssueKey,
    Observation,
    Plan,
    RecordKeys,
    RetainDatabase,
    RevokeKey,
    SetKeyRole,
    SetMode,
    UpdateSecret,
)
from fauna_operator.controllers.database.move import plan_move, with_sources_closed
from fauna_operator.controllers.database.observe import Observer
from fauna_operator.controllers.database.plan import plan
from fauna_operator.controllers.database.status import (
    EVENT_REASONS,
    STALLED_REASONS,
    describe_admin_keys,
    status,
)
from fauna_operator.errors import OperatorError, Refused, Unreachable
from fauna_operator.model import Blocked, names
from fauna_operator.model.actions import Event
from fauna_operator.model.api.database import DatabaseStatus
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType, EventReason, Reason
from fauna_operator.model.limits import bounded
from fauna_operator.model.objects import Key, Object
from fauna_operator.policy import DEFAULT_POLICY, OperatorPolicy
from fauna_operator.runtime.guard import NamespaceGuard
from fauna_operator.runtime.read_cache import ReadCache
from fauna_operator.runtime.reconciler import Reconciler
from fauna_operator.runtime.tenant_gate import TenantGate
from fauna_operator.runtime.writer import ResourceWriter

log = logging.getLogger(__name__)

# The ConfigMap, the Secrets and the database are not watched, so they are polled.
IDLE_S = 15.0
WAITING_S = 3.0


class DatabaseReconciler(Reconciler):
    """Reconciles one FaunaDatabase. `tombstones` is `ChangeTracker.tombstones`."""

    def __init__(
        self,
        kube: Kubernetes,
        client: DatabaseClient,
        key: Key,
        clock: Callable[[], float] = time.time,
        *,
        gate: TenantGate | None = None,
        tombstones: dict[Key, Object] | None = None,
        cache: ReadCache | None = None,
        policy: OperatorPolicy = DEFAULT_POLICY,
    ) -> None:
        super().__init__(kube, key, clock, policy=policy)
        self._client = client
        gate = gate or TenantGate(kube, policy)
        self._observer = Observer(self._kube, client, gate)
        self._cached_kube = NamespaceGuard(kube, self._namespace, cache)
        self._cached_observer = Observer(self._cached_kube, client, gate, cache) if cache else None
        self._was_idle = False
        self._tombstones = {} if tombstones is None else tombstones
        self._gone: tuple[Object, Database] | None = None

    async def reconcile(self) -> float | None:
        """Move the database towards its spec, and return the seconds until the next reconcile.

        Returns None if the FaunaDatabase is gone, or is being deleted and needs no cleanup.
        """
        if self._was_idle and (idle := await self._idle_plan()):
            return _poll_delay_s(idle)
        self._was_idle = False
        found = await self._read_database()
        if found is None:
            return None
        resource, database = found
        if database.deleting and not database.has_finalizer:
            return None
        observed, connection = await _observe(self._observer, database)
        address = observed.address
        if database.is_moving:
            target, target_connection = await _observe(self._observer, database.in_target)
            planned = plan_move(database, observed, target, self._clock())
            if planned.is_for_target:
                connection = target_connection
                address = target.address
        else:
            planned = plan(database, observed, self._clock())
        planned, sources = await _close_sources(self._observer, database, planned)
        writer = self._writer_for(resource)
        if not database.is_gone:
            await self._update_status(writer, database, observed, planned)
        actor = Actor(writer, self._client, connection, database, address, sources)
        perform = partial(self._perform, actor)
        await self._perform_all(planned.actions, perform, self._clock(), _is_independent)
        self._last_error = None
        if database.is_gone and not planned.blockers:
            return None
        delay_s = self._repeat_backoff_s(planned.actions)
        if planned.actions or planned.cluster != database.cluster_ref.name:
            return delay_s
        self._was_idle = observed.is_managed and not database.deleting
        return _poll_delay_s(planned)

    async def _idle_plan(self) -> Plan | None:
        """Plan from cached objects. Return None if a write may be due, which needs fresh ones."""
        if self._cached_observer is None:
            return None
        listed = await self._cached_kube.find(KIND, self._namespace)
        resource = next((each for each in listed if each["metadata"]["name"] == self._name), None)
        if resource is None or isinstance(resource, Oversized):
            return None
        database = Database.from_resource(resource)
        if database.is_moving:
            return None
        observed, _ = await _observe(self._cached_observer, database)
        now = self._clock()
        planned = plan(database, observed, now)
        planned, _ = await _close_sources(self._cached_observer, database, planned)
        before = resource.get("status") or {}
        after = status(
            database, observed, planned, None, before=cast(DatabaseStatus, before), now=now
        )
        return None if planned.actions or bounded(after) != before else planned

    async def _read_database(self) -> tuple[Object, Database] | None:
        """Return the resource, or its last state if it was just deleted without a finalizer."""
        if (last := self._tombstones.pop(self._key, None)) is not None:
            database = Database.from_resource(last)
            gone = msgspec.structs.replace(database, deleted_at=self._clock(), is_gone=True)
            self._gone = {**last, "kind": KIND}, gone
        resource = await self._kube.get(KIND, self._namespace, self._name)
        if resource is None:
            return self._gone
        self._gone = None  # a successor keeps the database
        return resource, Database.from_resource(resource)

    async def _perform(self, actor: Actor, action: Action) -> None:
        log.info("%s %s/%s: %s", KIND, *self._key, action)
        await actor.perform(action)
        if reason := EVENT_REASONS.get(type(action)):
            warning = isinstance(action, RetainDatabase | DisableAgain)
            await self._emit(actor.writer, Event(reason, str(action), warning=warning))

    async def _update_status(
        self, writer: ResourceWriter, database: Database, observed: Observation, planned: Plan
    ) -> None:
        """Write the status if it has changed, and emit the Events for its changes."""
        before = cast(DatabaseStatus, writer.status)
        after = status(
            database, observed, planned, self._last_error, before=before, now=self._clock()
        )
        await writer.set_status(after)
        if database.database_id not in ("", planned.database_id):
            message = f"continuing with database {planned.database_id} in {planned.cluster}"
            await self._emit(writer, Event(EventReason.DATABASE_ADOPTED, message))
        reported = before.get("unmanagedAdminKeys", ())
        if new := [each for each in after.get("unmanagedAdminKeys", ()) if each not in reported]:
            event = Event(EventReason.UNMANAGED_ADMIN_KEYS, describe_admin_keys(new), warning=True)
            await self._emit(writer, event)
        stalled = find_condition(after, ConditionType.STALLED)
        previous = find_condition(before, ConditionType.STALLED)
        if stalled and stalled["message"] != previous.get("message"):
            await self._emit(
                writer, Event(EventReason(stalled["reason"]), stalled["message"], warning=True)
            )

    async def _emit(self, writer: ResourceWriter, event: Event) -> None:
        await writer.emit(event, {names.DATABASE: self._name}, self._clock())


async def _observe(observer: Observer, database: Database) -> tuple[Observation, Connection | None]:
    try:
        return await observer.observe(database)
    except (Refused, Unreachable) as error:
        return Observation(unavailable=Blocked(Reason.RECONCILE_FAILED, str(error))), None


async def _close_sources(
    observer: Observer, database: Database, planned: Plan
) -> tuple[Plan, dict[str, Connection]]:
    """Return the plan with the steps for the former clusters, and the connections to those."""
    found = {}
    connections = {}
    for source in () if database.deleting else database.moved_from:
        with suppress(OperatorError):  # The cluster may be down for good.
            if observed := await observer.observe_source(database, source):
                found[source], connections[source.cluster] = observed
    return with_sources_closed(planned, database, found), connections


def _poll_delay_s(planned: Plan) -> float:
    is_waiting = planned.blockers and planned.blockers[0].reason not in STALLED_REASONS
    return WAITING_S if is_waiting else IDLE_S


def _is_independent(action: Action, _refused: Action) -> bool:
    """Return whether an action is for a key or a mode, which no refusal may delay."""
    is_for_key = isinstance(action, IssueKey | RecordKeys | SetKeyRole | RevokeKey | UpdateSecret)
    return is_for_key or isinstance(action, SetMode | DisableAgain)
