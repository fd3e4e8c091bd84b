"""The `/live/1` endpoint, which opens a session of live queries (see `api/live/`)."""

from functools import partial

from faunadb.api.auth.failures import FailedAuthentications
from faunadb.api.auth.header import Authenticator
from faunadb.api.headers import TIMEOUT_MS_DEFAULT, read_options
from faunadb.api.live.messages import parse_subscriptions
from faunadb.api.live.scheduler import NULL_QUERY, LiveQueries
from faunadb.api.live.session import LiveRequest, Session
from faunadb.api.request import Request
from faunadb.api.responses import Respond, StreamingResponse, contained, query_response
from faunadb.node.requests import Caller, Fql, Outcome, Query


class LiveEndpoint:
    """Builds a `LiveRequest` from a request, and responds with its session or with an error."""

    def __init__(
        self,
        live: LiveQueries,
        authenticator: Authenticator,
        failures: FailedAuthentications,
        timeout_ms_max: int,
    ) -> None:
        self._live, self._authenticator, self._failures = live, authenticator, failures
        self._timeout_ms_max = min(timeout_ms_max, TIMEOUT_MS_DEFAULT)  # see `ROUND_S_MAX`

    def handle(self, request: Request, caller: Caller, respond: Respond) -> None:
        options, source, failures = read_options(request.headers), request.source, self._failures
        subscriptions = {
            name: Fql(body, options.format, options.typecheck)
            for name, body in parse_subscriptions(request.body).items()
        }
        timeout_ms = min(options.timeout_ms, self._timeout_ms_max)
        live_request = LiveRequest(
            Query(NULL_QUERY, caller, timeout_ms, options.last_txn_ts, source=source),
            subscriptions,
            partial(self._authenticator.is_revoked, caller, request.headers.get("authorization")),
            lambda response, reply: failures.throttle(response, source, reply),
        )

        def on_opened(opened: Session | Outcome) -> None:
            if isinstance(opened, Session):
                respond(StreamingResponse(opened))
            else:
                respond(query_response(opened, options.format, options.tags))

        request.cancel = self._live.start(live_request, contained(respond, on_opened))
