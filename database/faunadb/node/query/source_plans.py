"""The planning of an event source, for the route of a stream and for the history of a feed."""

from collections.abc import Callable
from itertools import takewhile
from typing import Any, cast

from faunadb.fql.compile import compiler_of
from faunadb.fql.executor.pagination.cursors import decode_event_source
from faunadb.fql.executor.set_events import decompose_source
from faunadb.fql.executor.sets import WhereSet
from faunadb.fql.optimizer.routing import TrackedView, clauses_of
from faunadb.fql.optimizer.selection import IndexPlanner
from faunadb.fql.runtime.budget import Budget, OverBudget
from faunadb.fql.runtime.compile_budget import within_budget
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.state import READ, Runtime
from faunadb.fql.runtime.view import View
from faunadb.node.query.event_history import missing_history
from faunadb.node.query.routes import (
    DEPENDENCIES_MAX,
    Plan,
    Route,
    earliest,
    index_ranges,
    jwt_expiry_us,
    key_clauses,
    next_write_us,
)
from faunadb.store.history.changes import KeyRange
from faunadb.store.keyspace import keys
from faunadb.store.transaction import QueryView
from faunadb.store.writes.effects import ReadSet

PLANS_MAX = 8  # For one page, whose operands may have had several values.
_WORKER_SHARE = 64  # In a worker, one plan can take this fraction of the remaining steps.


class SourcePlanner:
    """The planner of the event source `token`. `view` has been used only to authenticate."""

    def __init__(
        self, token: str, coll: int, view: QueryView, context: Context, budget: Budget
    ) -> None:
        self._token = token
        self._coll = view.schema.collections[coll]
        self._view = view
        self._context = context
        self._budget = budget

    def route(self) -> Route:
        """Return the route for the transactions after the view. Raises `OverBudget`."""
        view = self._view
        context = self._context
        scope = view.schema.scope
        ts = view.snapshot_ts
        if context.has_repeatable_roles and (plan := self._plan(ts, with_filters=True)):
            caller = view.reads()
            points = plan.reads.points | caller.points | {keys.schema_prefix(scope)}
            ranges = (*plan.reads.ranges, *caller.ranges)
            ends = plan.valid_before, view.valid_before, jwt_expiry_us(context)
            if len(points) + len(ranges) <= DEPENDENCIES_MAX:
                clauses = key_clauses(plan.clauses)
                reads = ReadSet(points, ranges)
                return Route(scope, self._coll.id, ts, clauses, reads, earliest(*ends))
        return Route(scope, self._coll.id, ts).open()

    def index_ranges(self, since_us: int, charge: Callable[[int], None]) -> list[KeyRange] | None:
        """Return ranges with an entry for each document that has an event after `since_us`.

        Return None if no index has such ranges. Raises `OverBudget`.
        """
        view = self._view
        scope = self._view.schema.scope
        # Earlier roles can change the operands of a `where`, but not those of a predicate.
        with_filters = self._context.roles_since_us <= since_us
        found: dict[KeyRange, None] = {}
        ts = since_us
        for _ in range(PLANS_MAX):
            plan = self._plan(ts, with_filters=with_filters)
            ranges = index_ranges(scope, self._coll, plan.clauses if plan else (), since_us)
            if plan is None or ranges is None:
                return None
            found |= dict.fromkeys(ranges)
            # Every event is evaluated with the present schema.
            reads = ReadSet(plan.reads.points - {keys.schema_prefix(scope)}, plan.reads.ranges)
            end_us = earliest(plan.valid_before, next_write_us(view.reader, reads, ts, charge))
            if end_us is None or end_us > view.snapshot_ts:
                return list(found)
            ts = end_us
        return None

    def _plan(self, ts: int, *, with_filters: bool) -> Plan | None:
        """Evaluate the operands at `ts`. Return None if they lack history or cost too much."""
        budget = self._budget
        view = self._view.at(ts)
        steps = (budget.steps_max - budget.spent) // (_WORKER_SHARE if budget.deep else 1)
        compiler = within_budget(compiler_of(view.schema), budget)
        rt = Runtime(view, self._context, compiler, steps, IndexPlanner())
        rt.effect_limit = READ
        rt.effect_scope = "set functions"
        try:
            filters = self._filters(rt) if with_filters else []
            rt.view = cast("View", TrackedView(view))
            plan = Plan(clauses_of(rt, self._coll.id, filters), view.reads(), view.valid_before)
            return None if missing_history([view], self._view) else plan
        except OverBudget, RecursionError:
            if not budget.deep:
                raise OverBudget from None
            return None
        finally:
            del rt.planner
            budget.spent += steps - max(0, rt.steps_left)

    def _filters(self, rt: Runtime) -> list[Any]:
        """Decode the leading `where` functions anew, because captured documents cache reads."""
        parts = decompose_source(decode_event_source(rt, self._token)[0])
        # `eventsOn` reads its fields before the filters run, and a computed field can fail.
        if any(path[0] in self._coll.computed_field_names for path in parts.fields):
            return []
        leading = takewhile(lambda layer: type(layer) is WhereSet, parts.filters)
        return [layer.function for layer in leading]
