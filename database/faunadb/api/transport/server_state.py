"""State shared by all connections of the client port: limits, counters, routes and the clock.

Invariants: there is no task per request and no timer per connection. One sweep per second enforces
all timeouts.
"""

import asyncio
from collections.abc import Callable

from faunadb.api.endpoints.streams import Streams
from faunadb.api.limits import RESERVED_PATHS, Limits
from faunadb.api.request import Request
from faunadb.api.responses import Respond, Response, StreamingResponse, refusal_for
from faunadb.api.routes import Routes
from faunadb.api.transport.intake import InputBudgets
from faunadb.api.transport.known_heads import KnownHeads
from faunadb.api.transport.limit_responses import LimitResponses
from faunadb.cache import LookupTable
from faunadb.histogram import Histogram
from faunadb.node.requests import caller_bytes
from faunadb.node.tenants.budget import MemoryBudget

THROTTLE_S = 0.01  # delay of a throttled response, which slows down tight retry loops
TENANTS_CACHED_BYTES_MAX = 4 * 1024 * 1024


class ServerState:
    """Tracks in-flight requests and buffered bytes. `now_s` is the loop's monotonic clock."""

    def __init__(
        self, routes: Routes, limits: Limits, memory: MemoryBudget, now_s: Callable[[], float]
    ) -> None:
        self.limits, self.memory, self.now_s = limits, memory, now_s
        self._routes, self.gate, self.failures = routes, routes.gate, routes.failures
        self.browsers, self.exports = routes.browsers, routes.exports
        self.imported_records, self.live = routes.imports.totals, routes.live
        self.input = InputBudgets(limits, memory)
        self.known_heads = KnownHeads(limits.header_bytes_max)
        self.connections = 0
        self.connections_refused_total = 0
        self._in_flight: dict[int, Request] = {}  # by `id`
        routes.authenticator.on_change.append(self._cancel_revoked)
        self.requests_in_flight = 0
        self.bodies_bytes = 0  # reserved by `Upload`
        # Every sweep clears it.
        self.tenants = LookupTable(routes.tenant, caller_bytes, TENANTS_CACHED_BYTES_MAX)
        self.requests_total = 0
        self.internal_errors_total = 0  # responses with status 500
        self.durations = Histogram()
        self.queries = routes.queries
        self.closing = False  # keep serving, but ask each client to use a new connection
        self.unable_since_s: float | None = None  # None while the member can serve queries
        self.draining = False  # finish the requests in flight, then close connections
        self.limit_responses = LimitResponses(limits)

    def dispatch(self, request: Request, respond: Respond) -> None:
        """Route a request, or reject it if too many are in flight.

        Requests whose secret is still being verified have a limit of their own, in `Gate`.
        """
        self.requests_total += 1
        is_full = self.requests_in_flight - self.gate.pending >= self.limits.requests_in_flight_max
        if is_full and request.path not in RESERVED_PATHS:
            refusal = refusal_for(request.headers, self.limit_responses.too_many)
            respond(self.browsers.with_headers(refusal, request.headers))
            return
        self.requests_in_flight += 1
        began_s, source, key, is_done = self.now_s(), request.source, id(request), False
        self._in_flight[key], headers = request, request.headers

        def done(response: Response | StreamingResponse) -> None:
            nonlocal is_done
            if is_done:
                return
            is_done = True
            self.requests_in_flight -= 1
            self._in_flight.pop(key, None)
            self.internal_errors_total += response.status == 500
            self.durations.add(self.now_s() - began_s)
            if response.status == 429 and isinstance(response, Response):
                response = refusal_for(headers, response)
            delay_s = self.failures.secret_delay_s(source) if response.status == 401 else 0.0
            if delay_s or (isinstance(response, Response) and response.throttled):
                asyncio.get_running_loop().call_later(THROTTLE_S + delay_s, respond, response)
            else:
                respond(response)

        self._routes.handle(request, done)

    def _cancel_revoked(self) -> None:
        """Stop the running queries of a root secret that is no longer accepted."""
        for request in list(self._in_flight.values()):
            if request.cancel is not None and self._routes.is_revoked(request):
                request.cancel()

    def wants_reconnect(self, connected_s: float) -> bool:
        """Return whether a client that connected at `connected_s` should use a new connection."""
        age_s = self.limits.connection_age_s
        is_old = age_s is not None and self.now_s() - connected_s > age_s
        return self.closing or is_old or self.unable_since_s is not None

    def set_serving(self, *, can_serve: bool) -> None:
        """Record whether the member can serve. While it cannot, its clients are moved away."""
        if can_serve:
            self.unable_since_s = None
        elif self.unable_since_s is None:
            self.unable_since_s = self.now_s()

    @property
    def unsent_bytes(self) -> int:
        """The response bytes that clients have not read yet."""
        return self.input.unsent_bytes

    @property
    def streams(self) -> Streams:
        return self._routes.streams
