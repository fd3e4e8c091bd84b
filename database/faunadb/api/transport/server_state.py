"""State shared by all connections of the client port: limits, counters, routes and the clock.

Invariants: there is no task per request and no timer per connection. One sweep per second enforces
all timeouts.
"""

from collections.abc import Callable

from faunadb.api.limits import Limits
from faunadb.api.request import Request
from faunadb.api.routes import Routes
from faunadb.api.transport.intake import InputBudgets
from faunadb.api.transport.known_heads import KnownHeads
from faunadb.api.transport.limit_responses import LimitResponses
from faunadb.cache import LookupTable
from faunadb.histogram import Histogram
from faunadb.node.requests import caller_bytes
from faunadb.node.tenants.budget import MemoryBudget

TENANTS_CACHED_BYTES_MAX = 4 * 1024 * 1024


class ServerState:
    """Tracks in-flight requests and buffered bytes. `now_s` is the loop's monotonic clock."""

    def __init__(
        self, routes: Routes, limits: Limits, memory: MemoryBudget, now_s: Callable[[], float]
    ) -> None:
        self.limits = limits
        self.memory = memory
        self.now_s = now_s
        self.routes = routes
        self.gate = routes.gate
        self.failures = routes.failures
        self.browsers = routes.browsers
        self.streams = routes.streams
        self.live = routes.live
        self.input = InputBudgets(limits, memory, routes.pipeline)
        self.known_heads = KnownHeads(limits.header_bytes_max)
        self.connections = 0
        self.connections_refused_total = 0
        # `server/load_sharing.py` sets the next four.
        self.connections_moved_total = 0
        self.loop_busy_s_total = 0.0
        self.leader_weight = 1.0
        self.weight_header: tuple[str, str] | None = None  # None while the weight is 1
        self.in_flight: set[Request] = set()  # from `HttpRequest.dispatch` to the response
        routes.authenticator.on_change.append(self._cancel_revoked)
        self.bodies_bytes = 0  # reserved by `HttpRequest`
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

    def _cancel_revoked(self) -> None:
        """Stop the running queries of a root secret that is no longer accepted."""
        for request in list(self.in_flight):
            if self.routes.is_revoked(request):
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
