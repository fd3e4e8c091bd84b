"""The recent costs of query shapes, which select a request's lane and where it is evaluated.

A shape is a query without its values and literals, in one database. Admission finds it in the
undecoded request (`activity/totals.py`), so that a refusal needs no compilation. A cost is only a
prediction: it never changes the result of a query.
"""

from collections.abc import Callable
from typing import TypeVar, TypeVarTuple

import msgspec

from faunadb.fql.runtime.budget import OverBudget
from faunadb.node.activity.totals import OTHER, ShapeEntry, ShapeTotals
from faunadb.node.call import Call
from faunadb.node.overload.backlog import Lane
from faunadb.node.overload.loop_guard import CoolingDown
from faunadb.node.requests import FeedRequest, Fql, LiveQuery, Query
from faunadb.node.tenants.tenant import LIMITED, UNVERIFIED, TenantPath, group_of
from faunadb.store.schema import SchemaCache

MODERATE_ON_LOOP_S = 0.0004
COSTLY_IN_WORKER_S = 0.005
OFFLOADED_S_MIN = 0.01  # A shorter read is not worth the transfer to a worker.
COSTLY_CALLS = 3  # the calls of a tenant that are expected to be costly after one that was
SAME_OVERRUNS = 3  # An earlier one may have been caused by cold caches.
VARIED_OVERRUNS = 8  # requests with different values, from which all values are assumed to overrun
SKIPS_MAX = 32  # A shape is then tried on the event loop again.
REMEMBER_S = 60.0
SHAPES_MAX = 256
TENANTS_PER_SHAPE_MAX = 16
JOBS_MAX = 4096
COSTLY_TENANTS_MAX = 64  # for each shape
JobKey = tuple[TenantPath, str]  # with the ID of a shape
K = TypeVar("K")
V = TypeVar("V")
Arguments = TypeVarTuple("Arguments")


def lane_of_kind(query: Query) -> Lane:
    """Return the lane of a request whose cost is unknown. The text of a query has no influence."""
    if (query.is_probe and query.tenant is UNVERIFIED) or query.caller.ignores_limits:
        return Lane.RESERVED
    if isinstance(query.kind, Fql):
        return Lane.CHEAP
    if isinstance(query.kind, LiveQuery | FeedRequest):
        return Lane.SUBSCRIPTION
    return Lane.COSTLY if group_of(query.tenant.path) in LIMITED else Lane.RESERVED


class _Shape(msgspec.Struct):
    """A shape that was slow on the event loop, or has overrun its budget there."""

    expires_s: float = 0.0
    times_s: tuple[float, ...] = (0.0, 0.0, 0.0)  # of the last evaluations on the event loop
    streak: int = 0  # consecutive overruns of all tenants
    skips: int = 0  # since the last evaluation on the event loop
    mixed_until_s: float = 0.0  # Some values have fitted the budget, so others may too.
    # The consecutive overruns of each tenant, by the hash of the request's body.
    overruns: dict[TenantPath, dict[int, int]] = {}
    # Each tenant has its own count, so that a visitor cannot make others wait for cooldowns.
    costly_calls: dict[TenantPath, int] = {}
    short_until_s: float = 0.0  # Some calls were not costly, so one tenant predicts no other.

    @property
    def lane(self) -> Lane:
        median_s = sorted(self.times_s)[1]  # One time can include a pause of the process.
        return Lane.CHEAP if median_s < MODERATE_ON_LOOP_S else Lane.MODERATE

    def has_overrun(self, query: Query, now_s: float) -> bool:
        """Return whether the tenant's own requests predict that `query` overruns."""
        if not self.overruns:
            return False
        counts = self.overruns.get(query.tenant.path, {})
        if len(counts) >= VARIED_OVERRUNS and now_s >= self.mixed_until_s:
            return True
        return counts.get(hash(query.kind.body), 0) >= SAME_OVERRUNS

    def record(self, call: Call, now_s: float, took_s: float, *, is_overrun: bool) -> None:
        query = call.query
        tenant = query.tenant.path
        if call.is_costly:
            _put(self.costly_calls, tenant, COSTLY_CALLS, COSTLY_TENANTS_MAX)
        else:
            self.short_until_s = now_s + REMEMBER_S
            if calls_left := self.costly_calls.pop(tenant, 1) - 1:
                self.costly_calls[tenant] = calls_left
        self.times_s = (*self.times_s[1:], took_s)
        if took_s >= MODERATE_ON_LOOP_S or is_overrun:
            self.expires_s = now_s + REMEMBER_S
        if is_overrun:
            body = hash(query.kind.body)
            counts = self.overruns.get(tenant, {})
            self.streak = self.streak + 1
            self.skips = 0
            _put(counts, body, counts.get(body, 0) + 1, VARIED_OVERRUNS)
            _put(self.overruns, tenant, counts, TENANTS_PER_SHAPE_MAX)
        else:
            self.streak = 0
            self.mixed_until_s = now_s + REMEMBER_S
            if self.overruns:
                self.overruns.get(tenant, {}).pop(hash(query.kind.body), None)


class LoopCosts:
    """The shapes that are costly on the event loop. `now_s` is a monotonic clock."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._shapes: dict[ShapeEntry | None, _Shape] = {}
        self.suits_worker: Callable[[Query], bool] = lambda _: False  # see `Workers.suits`
        self.skips_total = 0

    def place(self, call: Call) -> tuple[Lane, TenantPath]:
        """Return the lane and the branch in which `call` waits for its evaluation.

        A shape that is not cheap has a branch below its tenant, and does not delay the others.
        """
        lane = lane_of_kind(call.query)
        tenant = call.query.tenant.path
        if self.is_costly(call):
            return Lane.COSTLY, (*tenant, Lane.COSTLY, id(call.shape))
        if lane is Lane.CHEAP and self._shapes:
            shape = self._shapes.get(call.shape)
            if shape is not None and (lane := shape.lane) is not Lane.CHEAP:
                return lane, (*tenant, lane, id(call.shape))
        return lane, tenant

    def is_costly(self, call: Call) -> bool:
        """Return whether this call has been costly, or the recent calls of its shape predict it."""
        if call.is_costly:
            return True
        shape = self._shapes.get(call.shape)
        if shape is None or self._is_offloaded(call, shape):
            return False
        is_uniform = len(shape.costly_calls) > 1 and self._now_s() >= shape.short_until_s
        return is_uniform or call.query.tenant.path in shape.costly_calls

    def expects_worker(self, call: Call) -> bool:
        """Return whether the query has needed a worker, or every recent call of its shape has."""
        shape = self._shapes.get(call.shape)
        now_s = self._now_s()
        if shape is None or call.hashed is not None:
            return False
        is_uniform = shape.streak >= VARIED_OVERRUNS and now_s >= shape.mixed_until_s
        return is_uniform or shape.has_overrun(call.query, now_s) or self._is_offloaded(call, shape)

    def attempt(
        self,
        call: Call,
        schemas: SchemaCache,
        evaluate: Callable[[*Arguments], V],
        *arguments: *Arguments,
    ) -> V:
        """Call `evaluate` and record its cost. Raises `OverBudget`, at once if it is expected.

        An overrun during a load of `schemas` does not count, because the next attempt continues it.
        """
        began_s = self._now_s()
        is_overrun = False
        loads = schemas.interrupted_loads
        shape = self._shapes.get(call.shape)
        if shape is not None and shape.skips < SKIPS_MAX and shape.has_overrun(call.query, began_s):
            shape.skips += 1
            self.skips_total += 1
            raise OverBudget
        if shape is not None and self._is_offloaded(call, shape):
            shape.expires_s = began_s + REMEMBER_S
            self.skips_total += 1
            raise OverBudget
        try:
            return evaluate(*arguments)
        except CoolingDown:
            raise
        except OverBudget:
            is_overrun = loads == schemas.interrupted_loads
            raise
        finally:
            took_s = self._now_s() - began_s
            is_notable = took_s >= MODERATE_ON_LOOP_S or is_overrun
            if is_notable and shape is None and _has_own_shape(call):
                _put(self._shapes, call.shape, shape := _Shape(), SHAPES_MAX)
            if shape is not None:
                shape.record(call, began_s, took_s, is_overrun=is_overrun)

    def forget_old(self) -> None:
        """Drop the shapes that are no longer costly."""
        now_s = self._now_s()
        for key, shape in list(self._shapes.items()):
            is_cheap = max(shape.times_s) < MODERATE_ON_LOOP_S and not shape.overruns
            if (is_cheap and not shape.costly_calls) or now_s >= shape.expires_s:
                del self._shapes[key]

    def _is_offloaded(self, call: Call, shape: _Shape) -> bool:
        """Return whether a costly read goes straight to a worker, where it cannot conflict.

        A small read passes the event loops of two or three members. It would wait several times if
        each of them were evaluating costly reads. A limited caller may have to wait for a worker.
        """
        tenant = call.query.tenant.path
        return (
            tenant in shape.costly_calls
            and call.is_read_only
            and min(shape.times_s) >= OFFLOADED_S_MIN
            and group_of(tenant) not in LIMITED
            and self.suits_worker(call.query)
        )


class JobCosts:
    """The time for which each tenant's shapes have held a worker."""

    def __init__(self, totals: ShapeTotals) -> None:
        self._totals = totals
        self._runs_s: dict[JobKey, tuple[float, float]] = {}

    def key(self, query: Query) -> JobKey:
        return query.tenant.path, self._totals.find(query).shape.id

    def expected_s(self, key: JobKey) -> float:
        """Return the shorter of the last two times, or 0 if the shape has not run."""
        return min(self._runs_s.get(key, (0.0,)))

    def lane(self, query: Query) -> Lane:
        """Return the lane in which `query` waits for a worker."""
        lane = lane_of_kind(query)
        if lane is Lane.CHEAP and not 0 < self.expected_s(self.key(query)) < COSTLY_IN_WORKER_S:
            return Lane.COSTLY
        return lane

    def record(self, key: JobKey, run_s: float) -> None:
        _put(self._runs_s, key, (self._runs_s.get(key, (run_s,))[-1], run_s), JOBS_MAX)


def _has_own_shape(call: Call) -> bool:
    """Return whether the cost of a call predicts that of the others with its shape."""
    return bool(call.query.kind.body and call.shape and call.shape.shape.query != OTHER)


def _put(entries: dict[K, V], key: K, value: V, entries_max: int) -> None:
    """Store a value as the newest entry, and drop the oldest if there are too many."""
    entries.pop(key, None)
    entries[key] = value
    if len(entries) > entries_max:
        del entries[next(iter(entries))]
