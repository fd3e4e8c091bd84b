"""The `/query/1` endpoint, which runs one FQL query."""

from math import ceil
from time import monotonic

from faunadb.api.auth.header import scope_request_id
from faunadb.api.headers import read_options
from faunadb.api.query_statistics import QueryStatistics, SlowQuery
from faunadb.api.request import Request
from faunadb.api.responses import Response, query_response
from faunadb.errors import DeadlineExceeded, InvalidRequest
from faunadb.node.requests import Caller, Fql, Outcome, Query

TIMEOUT_MS_MIN = 10  # a query with a shorter timeout fails without being started


class QueryEndpoint:
    """Builds a `Query` from a request, and records its outcome in `statistics`."""

    def __init__(self, statistics: QueryStatistics, timeout_ms_max: int) -> None:
        self._statistics = statistics
        self._timeout_ms_max = timeout_ms_max

    def handle(self, request: Request, caller: Caller) -> Query | Response:
        options = read_options(request.headers)
        request.options = options
        if not request.body:
            raise InvalidRequest("No request body provided")
        request.submitted_s = monotonic()
        if options.timeout_ms < TIMEOUT_MS_MIN:
            self.count(request, error := DeadlineExceeded("The query was not started."))
            return self.encode(request, error)
        return Query(
            Fql(request.body, options.format, options.typecheck, options.hints, options.explain),
            caller=caller,
            timeout_ms=min(options.timeout_ms, self._timeout_ms_max),
            last_txn_ts=options.last_txn_ts,
            attempts_max=options.attempts_max,
            request=options.request and scope_request_id(caller, options.request),
            attempt=options.attempt,
            source=request.source,
            max_staleness_ms=options.max_staleness_ms,
        )

    def count(self, request: Request, outcome: Outcome) -> None:
        statistics = self._statistics
        took_s = monotonic() - request.submitted_s
        request.took_ms = ceil(took_s * 1000)
        statistics.durations.add(took_s)
        if outcome.http_status != 200:
            statistics.failures[outcome.http_status] += 1
        if took_s >= statistics.slow_s and isinstance(caller := request.caller, Caller):
            tags = request.options.tags
            trace = request.headers.get("traceparent", "")
            statistics.add_slow(SlowQuery(took_s, caller, request.body, outcome, tags, trace))

    def encode(self, request: Request, outcome: Outcome) -> Response:
        options = request.options
        return query_response(outcome, options.format, options.tags, request.took_ms)
