"""Request routing for the client port, independent of the HTTP version.

Each request is handled by one synchronous call. Its response is passed to `respond` exactly once,
either immediately or later. Except for `/ping` and the web console's files, no handler runs before
`Gate` has checked the request's secret. Fauna endpoints that are not implemented return 400
`disabled_feature`.
"""

import asyncio
from collections.abc import Callable
from copy import copy
from functools import partial
from math import ceil
from time import monotonic
from typing import TypeVarTuple
from urllib.parse import parse_qs

import msgspec

from faunadb.api.auth.failures import FailedAuthentications
from faunadb.api.auth.gate import Gate
from faunadb.api.auth.header import Authenticator, scope_request_id, verify_caller
from faunadb.api.auth.jwt import KeyProvider
from faunadb.api.cors import BrowserPolicy, preflight, with_cors_headers
from faunadb.api.endpoints.console import Console, is_console_path
from faunadb.api.endpoints.environment import ENVIRONMENT_REQUEST, environment_response
from faunadb.api.endpoints.exports import (
    PAGE_PATH,
    START_PATH,
    ExportResponses,
    parse_export_request,
)
from faunadb.api.endpoints.feeds import feed_query, feed_response, stream_query
from faunadb.api.endpoints.imports import ImportResponses
from faunadb.api.endpoints.legacy import UNSUPPORTED_RESPONSES, is_probe, probe_response
from faunadb.api.endpoints.schema import PREFIX as SCHEMA_PREFIX
from faunadb.api.endpoints.schema import (
    SchemaRequestError,
    parse_schema_request,
    schema_error_response,
    schema_response,
    wants_colors,
)
from faunadb.api.endpoints.streams import StreamingResponse, Streams
from faunadb.api.headers import TIMEOUT_MS_DEFAULT, Options, read_feed_options, read_options
from faunadb.api.limits import Limits
from faunadb.api.ports import Audit, Database, PingScope, no_audit
from faunadb.api.query_statistics import QueryStatistics, SlowQuery
from faunadb.api.responses import Response, error_response, protocol_error, query_response
from faunadb.errors import DeadlineExceeded, FaunaError, InvalidRequest
from faunadb.fql.auth.database_scope import unauthorized
from faunadb.fql.runtime.state import SERVER_ROLES
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.fql.wire.tagged import Format
from faunadb.model.codec import QueryResponse
from faunadb.node.admin.models import ClusterStatus
from faunadb.node.requests import Caller, Cancel, Outcome, Query
from faunadb.node.tenants.tenant import TenantPath

_METHODS = {
    "/query/1": ("POST",),
    "/ping": ("GET", "HEAD"),
    "/cluster/1": ("GET",),
    "/cluster/1/status": ("GET",),
    "/stream/1": ("POST",),
    "/feed/1": ("POST",),
    "/environment/1": ("GET",),
    START_PATH: ("POST",),
    PAGE_PATH: ("POST",),
    "/import/1": ("POST",),
}
_EXPORT_UNSUPPORTED = (
    "This server does not write exports itself. Run `faunadb export DESTINATION`, which writes a "
    "database to a folder or an object store."
)
_INTERNAL_ERROR = "The request failed because of an internal error. See the member's log."
_NOT_JOINED = protocol_error(503, "time_out", "This member has not joined a cluster yet.")
TIMEOUT_MS_MIN = 10  # a query with a shorter timeout fails without being started
_SCOPES: dict[str, PingScope] = {
    "all": "all", "write": "write", "global": "write", "read": "read", "local": "read",
}  # fmt: skip


class Request(msgspec.Struct):
    """An HTTP request. Header names are lower case, and the last duplicate wins."""

    method: str
    target: str
    headers: dict[str, str]
    body: bytes
    caller: Caller | FaunaError | None = None  # the result of `Gate`; None until it is known
    on_authenticated: Callable[[], None] | None = None  # called if `Routes` accepts the secret
    cancel: Cancel | None = None  # stops the request's query, once it has been submitted
    source: str = ""  # the IP address of the connection's peer


Respond = Callable[[Response | StreamingResponse], None]
_Arguments = TypeVarTuple("_Arguments")


def _contain(
    respond: Respond, step: Callable[[*_Arguments], None], *arguments: *_Arguments
) -> None:
    """Call `step`. If it raises, report the bug and respond with 500.

    The request would otherwise count as in flight forever. A step can also run in a callback of the
    member, where an exception terminates the process.
    """
    try:
        step(*arguments)
    except Exception as error:  # noqa: BLE001 - must not affect other requests
        context = {"message": "cannot handle a client's request", "exception": error}
        asyncio.get_running_loop().call_exception_handler(context)
        respond(protocol_error(500, "internal_error", _INTERNAL_ERROR))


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
    ) -> None:
        self.failures = FailedAuthentications(audit)
        self._timeout_ms_max = round(query_s * 1000)
        self._database = database
        self._browsers = browsers or BrowserPolicy()
        self._console = Console(is_enabled=self._browsers.has_console)
        self.authenticator = authenticator
        authenticator.on_change.append(streams.wake_all)
        self.gate = Gate(database, authenticator, keys)
        self.streams = streams
        self.queries = QueryStatistics()
        self.exports = ExportResponses(audit)
        self.imports = ImportResponses()
        self._handlers = {
            "/query/1": self._query, "/feed/1": self._feed, "/stream/1": self._stream,
            "/environment/1": self._environment, "/cluster/1/status": self._status,
            START_PATH: self._export, PAGE_PATH: self._export,
            "/import/1": self._import,
        }  # fmt: skip

    def handle(self, request: Request, respond: Respond) -> None:
        """Handle `request` and call `respond`, a second time only if the first call raises."""
        path, _, query_string = request.target.partition("?")
        if (refusal := self._browsers.refusal(request.headers)) is not None:
            respond(refusal)
            return
        if request.method == "OPTIONS":
            respond(preflight(request.headers))
            return
        origin = request.headers.get("origin")
        send = respond if origin is None else lambda a: respond(with_cors_headers(a, origin))
        if request.caller is not None or path == "/ping" or is_console_path(path):
            _contain(send, self._route, path, query_string, request, send)
            return

        def on_result(caller: Caller | FaunaError) -> None:
            request.caller = caller
            if isinstance(caller, Caller) and request.on_authenticated is not None:
                request.on_authenticated()
            _contain(send, self._route, path, query_string, request, send)

        _contain(send, self.gate.authenticate, request.headers.get("authorization"), on_result)

    def is_revoked(self, request: Request) -> bool:
        """Return whether `request` was accepted with a root secret that is no longer valid."""
        caller = request.caller
        return isinstance(caller, Caller) and self.authenticator.is_revoked(
            caller, request.headers.get("authorization")
        )

    def tenant(self, caller: Caller) -> TenantPath:
        """Return the tenant that an authenticated caller's resources are charged to."""
        return self._database.tenant(caller) if caller.claim is not None or caller.path else ()

    def _route(self, path: str, query_string: str, request: Request, respond: Respond) -> None:
        if path not in _METHODS:
            self._route_by_prefix(path, query_string, request, respond)
        elif request.method not in _METHODS[path]:
            respond(protocol_error(405, "method_not_allowed", "Method not allowed"))
        elif path == "/ping":
            respond(self._ping(query_string))
        elif path == "/cluster/1":
            self._cluster(request, respond)
        else:
            self._handlers[path](request, respond)

    def _route_by_prefix(
        self, path: str, query_string: str, request: Request, respond: Respond
    ) -> None:
        if path.startswith(SCHEMA_PREFIX) or path == SCHEMA_PREFIX.rstrip("/"):
            self._schema(request, path, query_string, respond)
        elif is_console_path(path):
            respond(self._console.response(request.method, path, request.headers))
        elif path.startswith("/export/1"):
            refusal = protocol_error(400, "disabled_feature", _EXPORT_UNSUPPORTED)
            self._respond_if_authenticated(request, respond, lambda: refusal)
        elif is_probe(request.method, path, request.body):
            self._probe(request, respond)
        elif (request.method, path) in UNSUPPORTED_RESPONSES:
            respond(UNSUPPORTED_RESPONSES[request.method, path])
        else:
            respond(protocol_error(404, "not_found", "Not found"))

    def _caller(self, request: Request) -> Caller:
        """Return the request's caller. Raises `FaunaError` if its credentials are rejected."""
        assert request.caller is not None, "`handle` authenticates before it routes"
        if isinstance(request.caller, FaunaError):
            # Raising the stored error would tie the request and its body into a reference cycle.
            raise copy(request.caller)
        if self.is_revoked(request):  # the body may have arrived long after the headers
            raise unauthorized()
        return request.caller

    def _schema(self, request: Request, path: str, query_string: str, respond: Respond) -> None:
        try:
            caller = self._caller(request)
            schema_request = parse_schema_request(
                request.method, path, query_string, request.headers, request.body
            )
        except (FaunaError, SchemaRequestError) as error:
            respond(schema_error_response(error))
            return
        query = Query(b"", caller=caller, schema=schema_request, source=request.source)
        colors = wants_colors(query_string)

        def reply(outcome: Outcome) -> None:
            respond(schema_response(schema_request, outcome, colors=colors))

        request.cancel = self._database.submit(query, reply)

    def _export(self, request: Request, respond: Respond) -> None:
        try:
            caller = self._caller(request)
            export = parse_export_request(request.target.partition("?")[0], request.body)
        except FaunaError as error:
            respond(error_response(error))
            return
        query = Query(
            b"",
            caller=caller,
            timeout_ms=min(TIMEOUT_MS_DEFAULT, self._timeout_ms_max),
            source=request.source,
            export=export,
        )
        request.cancel = self._database.submit(
            query, lambda outcome: respond(self.exports.response(export, outcome))
        )

    def _probe(self, request: Request, respond: Respond) -> None:
        try:
            query = Query(b'{"query":"null"}', caller=self._caller(request))
        except FaunaError as error:
            respond(probe_response(error))
            return
        request.cancel = self._database.submit(query, lambda each: respond(probe_response(each)))

    def _environment(self, request: Request, respond: Respond) -> None:
        try:
            caller = self._caller(request)
        except FaunaError as error:
            respond(environment_response(error))
            return
        query = Query(b"", caller=caller, schema=ENVIRONMENT_REQUEST)
        self._database.submit(query, lambda outcome: respond(environment_response(outcome)))

    def _import(self, request: Request, respond: Respond) -> None:
        try:
            caller = self._caller(request)
        except FaunaError as error:
            respond(error_response(error))
            return
        timeout_ms = min(TIMEOUT_MS_DEFAULT, self._timeout_ms_max)
        query = Query(
            request.body,
            caller=caller,
            timeout_ms=timeout_ms,
            source=request.source,
            is_import=True,
        )
        request.cancel = self._database.submit(
            query, lambda outcome: respond(self.imports.response(outcome))
        )

    def _feed(self, request: Request, respond: Respond) -> None:
        try:
            caller = self._caller(request)
            query = feed_query(request.body, read_feed_options(request.headers), caller)
        except FaunaError as error:
            respond(feed_response(error))
            return
        source = request.source

        def reply(outcome: Outcome) -> None:
            if isinstance(outcome, QueryResponse) and outcome.password_checks:
                self.failures.throttle(outcome, source, lambda o: respond(feed_response(o)))
            else:
                respond(feed_response(outcome))

        request.cancel = self._database.submit(query, reply)

    def _stream(self, request: Request, respond: Respond) -> None:
        try:
            caller = self._caller(request)
            query = stream_query(request.body, Options(), caller)
        except FaunaError as error:
            respond(self.streams.rejection(error))
            return
        is_revoked = partial(
            self.authenticator.is_revoked, caller, request.headers.get("authorization")
        )
        self.streams.start(query, respond, is_revoked)

    def _query(self, request: Request, respond: Respond) -> None:
        headers, body = request.headers, request.body
        try:
            caller = self._caller(request)
            options = read_options(headers)
            if not request.body:
                raise InvalidRequest("No request body provided")
        except FaunaError as error:
            respond(error_response(error))
            return
        form, tags, began_s, source = options.format, options.tags, monotonic(), request.source

        def reply(outcome: Outcome) -> None:
            took_s = monotonic() - began_s
            took_ms = ceil(took_s * 1000)
            self.queries.durations.add(took_s)
            if outcome.http_status != 200:
                self.queries.failed_total += 1
            if took_s >= self.queries.slow_s:
                trace = headers.get("traceparent", "")
                self.queries.add_slow(SlowQuery(took_s, caller, body, outcome, tags, trace))
            if isinstance(outcome, QueryResponse) and outcome.password_checks:
                self.failures.throttle(
                    outcome, source, lambda o: respond(query_response(o, form, tags, took_ms))
                )
            else:
                respond(query_response(outcome, form, tags, took_ms))

        if options.timeout_ms < TIMEOUT_MS_MIN:
            reply(DeadlineExceeded("The query was not started."))
            return
        query = Query(
            body=request.body,
            format=form,
            caller=caller,
            timeout_ms=min(options.timeout_ms, self._timeout_ms_max),
            last_txn_ts=options.last_txn_ts,
            attempts_max=options.attempts_max,
            typecheck=options.typecheck is True,
            request=scope_request_id(caller, options.request),
            attempt=options.attempt,
            hints=options.hints,
            typecheck_unspecified=options.typecheck is None,
            source=source,
            max_staleness_ms=options.max_staleness_ms,
        )
        request.cancel = self._database.submit(query, reply)

    def _ping(self, query_string: str) -> Response:
        try:
            named = parse_qs(query_string, max_num_fields=8).get("scope", ["write"])[0]
        except ValueError:
            named = ""
        scope = _SCOPES.get(named, "node")
        if not self._database.ping(scope):
            return protocol_error(503, "time_out", f"Scope {scope} is unavailable")
        return Response(200, b'{"resource":"Scope %s is OK"}' % scope.capitalize().encode())

    def _respond_if_authenticated(
        self, request: Request, respond: Respond, make_response: Callable[[], Response]
    ) -> None:
        """Send `make_response()` if the request has any valid secret, and an error otherwise."""
        try:
            caller = self._caller(request)
        except FaunaError as error:
            respond(error_response(error))
            return

        def on_verified(failure: Outcome | None) -> None:
            rejection = None if failure is None else query_response(failure, Format.TAGGED, "")
            respond(rejection or make_response())

        verify_caller(self._database, caller, on_verified)

    def _cluster(self, request: Request, respond: Respond) -> None:
        """List the members that a client can connect to. This endpoint is an extension to Fauna.

        Only the root database's admin and server secrets get the cluster's ID and its members.
        """
        try:
            caller = self._caller(request)
        except FaunaError as error:
            respond(error_response(error))
            return
        if caller.claim is None and not caller.path and caller.role in SERVER_ROLES:
            respond(self._members(listed=True))
            return

        def reply(outcome: Outcome) -> None:
            if isinstance(outcome, QueryResponse) and outcome.http_status in (200, 403):
                respond(self._members(listed=outcome.http_status == 200))
            else:
                respond(query_response(outcome, Format.TAGGED, ""))

        self._database.submit(Query(b"", caller=caller, schema=SchemaRequest("cluster")), reply)

    def _status(self, request: Request, respond: Respond) -> None:
        """Report the figures of all members. This endpoint is an extension to Fauna.

        It must work without a leader, so a key is verified only against this member's own state.
        """
        try:
            caller = self._caller(request)
        except FaunaError as error:
            respond(error_response(error))
            return

        def reply(status: ClusterStatus | None) -> None:
            respond(_NOT_JOINED if status is None else Response(200, msgspec.json.encode(status)))

        is_root_secret = caller.claim is None and not caller.path and caller.role == "admin"
        if is_root_secret or self._database.is_root_admin_key(caller):
            self._database.status(reply)
        else:
            text = "The cluster status requires an admin secret of the root database."
            respond(protocol_error(403, "forbidden", text))

    def _members(self, *, listed: bool) -> Response:
        cluster = self._database.members()
        if cluster is None:
            return _NOT_JOINED
        if not listed:
            cluster = msgspec.structs.replace(cluster, cluster_id="", members=())
        return Response(200, msgspec.json.encode(cluster))
