"""The `/query/1` endpoint, which runs one FQL query."""

from math import ceil
from time import monotonic

from faunadb.api.auth.failures import FailedAuthentications
from faunadb.api.auth.header import scope_request_id
from faunadb.api.headers import read_options
from faunadb.api.ports import Database
from faunadb.api.query_statistics import QueryStatistics, SlowQuery
from faunadb.api.request import Request
from faunadb.api.responses import Respond, contained, query_response
from faunadb.errors import DeadlineExceeded, InvalidRequest
from faunadb.model.codec import QueryResponse
from faunadb.node.requests import Caller, Fql, Outcome, Query

TIMEOUT_MS_MIN = 10  # a query with a shorter timeout fails without being started


class QueryEndpoint:
    """Builds a `Query` from a request, submits it and records its duration in `statistics`."""

    def __init__(
        self,
        database: Database,
        statistics: QueryStatistics,
        failures: FailedAuthentications,
        timeout_ms_max: int,
    ) -> None:
        self._database, self._statistics, self._failures = database, statistics, failures
        self._timeout_ms_max = timeout_ms_max

    def handle(self, request: Request, caller: Caller, respond: Respond) -> None:
        headers, body = request.headers, request.body
        options = read_options(headers)
        if not body:
            raise InvalidRequest("No request body provided")
        form, tags, began_s, source = options.format, options.tags, monotonic(), request.source

        def reply(outcome: Outcome) -> None:
            took_s = monotonic() - began_s
            took_ms = ceil(took_s * 1000)
            self._statistics.durations.add(took_s)
            if outcome.http_status != 200:
                self._statistics.failures[outcome.http_status] += 1
                self._failures.count_denial(outcome, source)
            if took_s >= self._statistics.slow_s:
                trace = headers.get("traceparent", "")
                self._statistics.add_slow(SlowQuery(took_s, caller, body, outcome, tags, trace))
            if isinstance(outcome, QueryResponse) and outcome.password_checks:
                self._failures.throttle(
                    outcome, source, lambda o: respond(query_response(o, form, tags, took_ms))
                )
            else:
                respond(query_response(outcome, form, tags, took_ms))

        if options.timeout_ms < TIMEOUT_MS_MIN:
            reply(DeadlineExceeded("The query was not started."))
            return
        query = Query(
            Fql(body, form, options.typecheck, options.hints, options.explain),
            caller=caller,
            timeout_ms=min(options.timeout_ms, self._timeout_ms_max),
            last_txn_ts=options.last_txn_ts,
            attempts_max=options.attempts_max,
            request=scope_request_id(caller, options.request),
            attempt=options.attempt,
            source=source,
            max_staleness_ms=options.max_staleness_ms,
        )
        request.cancel = self._database.submit(query, contained(respond, reply))
