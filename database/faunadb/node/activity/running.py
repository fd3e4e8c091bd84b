"""The queries that this member has received and not yet responded to, and their cancellation.

An administrator's cancellation takes the same path as a client's disconnect. It only asks a query
to stop, and the query's real outcome decides the response. A committed write therefore succeeds.
"""

from collections.abc import Callable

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
from faunadb.node.activity.models import Activity, RunningQuery
from faunadb.node.activity.totals import Call, Scope, ShapeTotals
from faunadb.node.requests import Outcome, Query

_CANCELLED = "An administrator cancelled the query."


class RunningQueries:
    """Tracks each query from `begin` to `end`, and then adds it to `totals`."""

    def __init__(self, totals: ShapeTotals, now_s: Callable[[], float]) -> None:
        self.totals, self._now_s = totals, now_s
        self._calls = totals.calls

    def begin(self, query: Query) -> Call:
        call = self._calls[id(query)] = Call(query, self.totals.find(query), self._now_s())
        return call

    def end(self, call: Call, outcome: Outcome) -> Outcome:
        """Count a call, and return the outcome for its client."""
        self._calls.pop(id(call.query), None)
        shape = call.entry.shape
        shape.calls += 1
        shape.total_s += self._now_s() - call.began_s
        if isinstance(outcome, QueryResponse):
            if outcome.plan:
                shape.plan = outcome.plan[:SAMPLE_CHARACTERS_MAX]
            if outcome.http_status == 200:
                return outcome
        elif call.is_cancelled:
            outcome = _final_error(outcome, call.query)
        shape.errors += 1
        shape.refusals += isinstance(outcome, TooManyPending)
        shape.timeouts += isinstance(outcome, DeadlineExceeded | OutcomeUnknown)
        return outcome

    def oldest(self, scope: Scope, limit: int) -> Activity:
        """List the queries of a database and of its descendants."""
        calls = self._within(scope)
        return Activity(len(calls), queries=[self._describe(call) for call in calls[:limit]])

    def cancel(self, scope: Scope, target: str) -> Activity:
        """Cancel the queries within `scope` whose own ID or shape's ID is `target`."""
        calls = [call for call in self._within(scope) if target in (call.entry.shape.id, call.id)]
        for call in calls:
            call.is_cancelled = True
            if call.cancel is not None:
                call.cancel()
        return Activity(len(calls))

    def _within(self, scope: Scope) -> list[Call]:
        return [call for call in self._calls.values() if call.entry.is_within(scope)]

    def _describe(self, call: Call) -> RunningQuery:
        shape, age_s, source = call.entry.shape, self._now_s() - call.began_s, call.query.source
        return RunningQuery(
            call.id, shape.id, shape.database, shape.query, age_s, source, call.is_cancelled
        )


def _final_error(error: FaunaError, query: Query) -> FaunaError:
    """Replace an error that invites a retry, without claiming more about the write than it does."""
    if not isinstance(error, Unavailable) or isinstance(error, ResponseNotStored):
        return error
    if isinstance(error, OutcomeUnknown) or query.attempt > 1:
        return CancelledInDoubt(
            f"{_CANCELLED} The outcome is unknown: check whether the write was applied."
        )
    return QueryCancelled(f"{_CANCELLED} Nothing was applied. Do not retry it automatically.")
