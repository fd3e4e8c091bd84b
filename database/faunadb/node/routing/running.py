"""The queries that this member has received and not yet responded to, and their cancellation.

An administrator's cancellation takes the same path as a client's disconnect. It only asks a query
to stop, and the query's real outcome decides the response. A committed write therefore succeeds.
"""

from collections.abc import Callable, Iterable

from faunadb.errors import (
    CancelledInDoubt,
    DeadlineExceeded,
    FaunaError,
    OutcomeUnknown,
    QueryCancelled,
    ResponseNotStored,
    TooManyPending,
    Unavailable,
)
from faunadb.fql.wire.plans import SAMPLE_CHARACTERS_MAX
from faunadb.model.codec import QueryResponse
from faunadb.node.activity.models import Activity, RunningQuery, Shape
from faunadb.node.activity.totals import Scope, ShapeTotals
from faunadb.node.call import Call
from faunadb.node.requests import Outcome, Query

_CANCELLED = "An administrator cancelled the query."


class RunningQueries:
    """Lists and cancels the admitted queries, which `calls` returns oldest first."""

    def __init__(
        self, totals: ShapeTotals, calls: Callable[[], Iterable[Call]], now_s: Callable[[], float]
    ) -> None:
        self.totals = totals
        self._calls = calls
        self._now_s = now_s

    def oldest(self, scope: Scope, limit: int) -> Activity:
        """List the queries of a database and of its descendants."""
        found = self._within(scope)
        return Activity(len(found), queries=[self._describe(*each) for each in found[:limit]])

    def cancel(self, scope: Scope, target: str) -> Activity:
        """Cancel the queries within `scope` whose own ID or shape's ID is `target`."""
        calls = [call for call, shape in self._within(scope) if target in (shape.id, _id(call))]
        for call in calls:
            call.is_cancelled = True
            call.is_cancelled_by_admin = True
        return Activity(len(calls))

    def _within(self, scope: Scope) -> list[tuple[Call, Shape]]:
        return [(c, c.shape.shape) for c in self._calls() if c.shape and c.shape.is_within(scope)]

    def _describe(self, call: Call, shape: Shape) -> RunningQuery:
        age_s = self._now_s() - call.began_s
        is_cancelled = call.is_cancelled_by_admin
        return RunningQuery(
            _id(call),
            shape.id,
            shape.database,
            shape.query,
            age_s,
            call.query.source,
            is_cancelled,
            name=shape.name,
        )


def count_outcome(call: Call, shape: Shape, outcome: Outcome, now_s: float) -> Outcome:
    """Add a call to the totals of its shape, and return the outcome for its client."""
    shape.calls += 1
    shape.total_s += now_s - call.began_s
    if isinstance(outcome, QueryResponse):
        if outcome.plan:
            shape.plan = outcome.plan[:SAMPLE_CHARACTERS_MAX]
        if outcome.http_status == 200:
            return outcome
    elif call.is_cancelled_by_admin:
        outcome = _final_error(outcome, call.query)
    shape.errors += 1
    shape.refusals += isinstance(outcome, TooManyPending)
    shape.timeouts += isinstance(outcome, DeadlineExceeded | OutcomeUnknown)
    return outcome


def _id(call: Call) -> str:
    return f"q{hash((call.id, call.began_s)) % (1 << 48):012x}"


def _final_error(error: FaunaError, query: Query) -> FaunaError:
    """Replace an error that invites a retry, without claiming more about the write than it does."""
    if not isinstance(error, Unavailable) or isinstance(error, ResponseNotStored):
        return error
    if isinstance(error, OutcomeUnknown) or query.attempt > 1:
        return CancelledInDoubt(
            f"{_CANCELLED} The outcome is unknown: check whether the write was applied."
        )
    return QueryCancelled(f"{_CANCELLED} Nothing was applied. Do not retry it automatically.")
