"""Request routing for the client port, independent of the HTTP version.

`Routes.__init__` has the table of endpoints. A new endpoint needs a row there and a handler in
`endpoints/`. `docs/internals/recipes.md` lists all steps.

Each request is handled by one synchronous call. Its response is passed to `respond` exactly once,
either immediately or later. Except for `/ping` and the web console's files, no handler runs before
`Gate` has checked the request's secret. Fauna endpoints that are not implemented return 400
`disabled_feature`.
"""

import asyncio
from collections.abc import Callable
from copy import copy
from dataclasses import dataclass
from functools import partial

from faunadb.api.auth.failures import FailedAuthentications
from faunadb.api.auth.gate import Gate
from faunadb.api.auth.header import Authenticator
from faunadb.api.auth.jwt import KeyProvider, TokenRefused
from faunadb.api.cors import BrowserPolicy
from faunadb.api.endpoints.activity import ActivityEndpoint
from faunadb.api.endpoints.cluster import ClusterEndpoints
from faunadb.api.endpoints.console import Console
from faunadb.api.endpoints.environment import EnvironmentEndpoint, environment_response
from faunadb.api.endpoints.exports import PAGE_PATH, START_PATH, ExportEndpoints, ExportResponses
from faunadb.api.endpoints.feeds import FeedEndpoint, feed_response
from faunadb.api.endpoints.imports import ImportEndpoint
from faunadb.api.endpoints.legacy import (
    UNSUPPORTED_RESPONSES,
    ProbeEndpoint,
    is_probe,
    probe_response,
)
from faunadb.api.endpoints.live import LiveEndpoint
from faunadb.api.endpoints.query import QueryEndpoint
from faunadb.api.endpoints.schema import SchemaEndpoints, schema_error_response
from faunadb.api.endpoints.streams import StreamEndpoint, Streams
from faunadb.api.limits import Limits
from faunadb.api.live.scheduler import LiveQueries
from faunadb.api.ports import Audit, Database, no_audit
from faunadb.api.query_statistics import QueryStatistics
from faunadb.api.request import Request
from faunadb.api.responses import (
    Respond,
    Response,
    StreamingResponse,
    contain,
    error_response,
    protocol_error,
)
from faunadb.errors import FaunaError
from faunadb.fql.auth.database_scope import unauthorized
from faunadb.node.requests import Bulk, Caller, Import
from faunadb.node.tenants.budget import MemoryBudget
from faunadb.node.tenants.tenant import TenantPath

_NOT_FOUND = protocol_error(404, "not_found", "Not found")
_NOT_ALLOWED = protocol_error(405, "method_not_allowed", "Method not allowed")
# Percent-decoding is slow. This fits the longest name, even if each character takes four bytes.
TARGET_BYTES_MAX = 4096
_TARGET_TOO_LONG = protocol_error(
    400, "invalid_request", f"The URL is longer than {TARGET_BYTES_MAX} bytes. Shorten it."
)
_GET, _POST = ("GET",), ("POST",)
_ANY_METHOD = ()  # the handler checks the method, if it matters


@dataclass(frozen=True, slots=True)
class Endpoint:
    """An endpoint that requires a secret.

    `handle` may raise `FaunaError` before it responds or submits a query. `on_error` returns the
    response to that error, and to a rejected secret.
    """

    methods: tuple[str, ...]
    handle: Callable[[Request, Caller, Respond], None]
    on_error: Callable[[FaunaError], Response | StreamingResponse] = error_response


@dataclass(frozen=True, slots=True)
class PublicEndpoint:
    """An endpoint that ignores the secret and responds immediately."""

    methods: tuple[str, ...]
    handle: Callable[[Request], Response]


class Routes:
    """Authenticates client requests and dispatches them to the endpoint handlers."""

    def __init__(
        self,
        database: Database,
        authenticator: Authenticator,
        streams: Streams,
        keys: KeyProvider,
        query_s: float = Limits.query_s,
        *,
        browsers: BrowserPolicy | None = None,
        audit: Audit = no_audit,
        memory: MemoryBudget | None = None,
    ) -> None:
        self.failures = FailedAuthentications(audit)
        self._database = database
        self.browsers = browsers or BrowserPolicy()
        self.authenticator = authenticator
        authenticator.on_change.append(streams.wake_all)
        self.gate = Gate(database, authenticator, keys)
        self.streams = streams
        self.live = LiveQueries(database, memory or MemoryBudget(), asyncio.get_running_loop())
        authenticator.on_change.append(self.live.wake_all)
        self.queries = QueryStatistics()
        self.exports = ExportResponses(audit)
        timeout_ms_max = round(query_s * 1000)
        self.imports = ImportEndpoint(database, self.failures, timeout_ms_max)

        query = QueryEndpoint(database, self.queries, self.failures, timeout_ms_max)
        feed = FeedEndpoint(database, self.failures)
        stream = StreamEndpoint(streams, authenticator)
        live = LiveEndpoint(self.live, authenticator, self.failures, timeout_ms_max)
        schema = SchemaEndpoints(database, self.failures)
        environment = EnvironmentEndpoint(database)
        export = ExportEndpoints(database, self.exports, self.failures, timeout_ms_max)
        cluster = ClusterEndpoints(database)
        console = Console(is_enabled=self.browsers.has_console)
        # A path that ends with "*" is a prefix. It applies if no other path is an exact match.
        self._endpoints: dict[str, Endpoint | PublicEndpoint] = {
            "/query/1": Endpoint(_POST, query.handle),
            "/feed/1": Endpoint(_POST, feed.handle, feed_response),
            "/stream/1": Endpoint(_POST, stream.handle, streams.rejection),
            "/live/1": Endpoint(_POST, live.handle),
            "/live/1/change": Endpoint(_POST, live.change),
            "/schema/1": Endpoint(_ANY_METHOD, schema.handle, schema_error_response),
            "/schema/1/*": Endpoint(_ANY_METHOD, schema.handle, schema_error_response),
            "/environment/1": Endpoint(_GET, environment.handle, environment_response),
            START_PATH: Endpoint(_POST, export.handle),
            PAGE_PATH: Endpoint(_POST, export.handle),
            "/export/1*": Endpoint(_ANY_METHOD, export.refuse),
            "/import/1": Endpoint(_POST, partial(self.imports.handle, Import)),
            "/bulk/1": Endpoint(_POST, partial(self.imports.handle, Bulk)),
            "/cluster/1": Endpoint(_GET, cluster.members),
            "/cluster/1/status": Endpoint(_GET, cluster.status),
            "/activity/1": Endpoint(_POST, ActivityEndpoint(database, audit).handle),
            "/ping": PublicEndpoint(("GET", "HEAD"), cluster.ping),
            "/console": PublicEndpoint(_ANY_METHOD, console.handle),
            "/console/*": PublicEndpoint(_ANY_METHOD, console.handle),
        }
        self._probe = Endpoint(_POST, ProbeEndpoint(database).handle, probe_response)

    def handle(self, request: Request, respond: Respond) -> None:
        """Handle `request` and call `respond`, a second time only if the first call raises."""
        if (refusal := self.browsers.refusal(request.headers)) is not None:
            respond(refusal)
            return
        if request.method == "OPTIONS":
            respond(self.browsers.preflight(request.headers))
            return
        headers, allow = request.headers, self.browsers.with_headers
        send = (lambda a: respond(allow(a, headers))) if "origin" in headers else respond
        path = request.target.partition("?")[0]
        endpoint = self._endpoints.get(path) or self._match(path, request)
        if request.caller is not None or isinstance(endpoint, PublicEndpoint):
            contain(send, self._route, endpoint, request, send)
            return

        def on_result(caller: Caller | FaunaError) -> None:
            request.caller = caller
            if isinstance(caller, Caller) and request.on_authenticated is not None:
                request.on_authenticated(self.tenant(caller))
            contain(send, self._route, endpoint, request, send)

        contain(send, self.gate.authenticate, request.headers.get("authorization"), on_result)

    def is_revoked(self, request: Request) -> bool:
        """Return whether `request` was accepted with a root secret that is no longer valid."""
        caller = request.caller
        return isinstance(caller, Caller) and self.authenticator.is_revoked(
            caller, request.headers.get("authorization")
        )

    def tenant(self, caller: Caller) -> TenantPath:
        """Return the tenant that an authenticated caller's resources are charged to."""
        return self._database.tenant(caller) if caller.claim is not None or caller.path else ()

    def _match(self, path: str, request: Request) -> Endpoint | PublicEndpoint | None:
        """Return the endpoint for a path that is not in the table, or None if there is none."""
        for pattern, endpoint in self._endpoints.items():
            if pattern.endswith("*") and path.startswith(pattern[:-1]):
                return endpoint
        return self._probe if is_probe(request.method, path, request.body) else None

    def _route(
        self, endpoint: Endpoint | PublicEndpoint | None, request: Request, respond: Respond
    ) -> None:
        if endpoint is None:
            respond(UNSUPPORTED_RESPONSES.get((request.method, request.path), _NOT_FOUND))
        elif endpoint.methods and request.method not in endpoint.methods:
            respond(_NOT_ALLOWED)
        elif len(request.target) > TARGET_BYTES_MAX:
            respond(_TARGET_TOO_LONG)
        elif isinstance(endpoint, Endpoint):
            try:
                endpoint.handle(request, self._caller(request), respond)
            except FaunaError as error:
                respond(endpoint.on_error(error))
        else:
            respond(endpoint.handle(request))

    def _caller(self, request: Request) -> Caller:
        """Return the request's caller. Raises `FaunaError` if its credentials are rejected."""
        assert request.caller is not None, "`handle` authenticates before it routes"
        if isinstance(request.caller, TokenRefused):
            self.failures.count_refused_jwt(request.caller.reason, request.source)
        if isinstance(request.caller, FaunaError):
            # Raising the stored error would tie the request and its body into a reference cycle.
            raise copy(request.caller)
        if self.is_revoked(request):  # the body may have arrived long after the headers
            raise unauthorized()
        return request.caller
