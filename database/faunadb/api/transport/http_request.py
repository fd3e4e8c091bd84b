"""A request from its headers to its response: the check of its secret, and the memory of its body.

The secret is checked when the headers are complete. If this member does not recognize it, at most
`Limits.small_request_bytes` of the body are buffered. The connection is then held until the secret
is verified, and a request with an invalid secret is answered without the rest of its body.
"""

import asyncio
from collections.abc import Callable

import msgspec

from faunadb.api.cors import authority_of
from faunadb.api.endpoints import activity
from faunadb.api.limits import RESERVED_PATHS
from faunadb.api.request import Request
from faunadb.api.responses import (
    AnyResponse,
    Response,
    StreamingResponse,
    error_response,
    refusal_for,
)
from faunadb.api.transport.intake import Intake
from faunadb.api.transport.server_state import ServerState
from faunadb.errors import FaunaError
from faunadb.failures import FAILURES, Boundary
from faunadb.node.requests import Caller
from faunadb.node.tenants.budget import Refusal
from faunadb.node.tenants.logins import LOGIN_BYTES_MAX
from faunadb.node.tenants.tenant import ROLE_KEYS, UNVERIFIED, TenantPath, databases_of, group_of

HEADER_OVERHEAD_BYTES = 128  # the memory of a parsed header, apart from its text
THROTTLE_S = 0.01  # delay of a throttled response, which slows down tight retry loops
Send = Callable[["HttpRequest", AnyResponse], None]


class HttpRequest(Request, kw_only=True):
    """A request on a connection of either HTTP version. It must get `dispatch` or `release`.

    The request times out `Limits.request_s` after `opened_s`, which advances while an authenticated
    body arrives. `declared_bytes` is its Content-Length, or 0 if it has none.
    """

    state: ServerState
    intake: Intake
    opened_s: float
    stream_id: int = 0  # of HTTP/2
    keep_alive: bool = False  # of HTTP/1.1
    declared_bytes: int = 0
    is_trusted: bool = False
    _tenant: TenantPath = ()
    _body: bytes | bytearray = b""
    _reserved_bytes: int = 0
    _anonymous_bytes: int = 0
    _is_open: bool = True
    _is_verifying: bool = False
    _dispatched_s: float = 0.0
    _send: Send | None = None  # from `dispatch` to the response

    def __post_init__(self) -> None:
        state = self.state
        intake = self.intake
        self.source = self.intake.source
        length = self.headers.get("content-length", "")
        self.declared_bytes = int(length[:20]) if length.isdecimal() else 0
        authorization = self.headers.get("authorization")
        caller = state.gate.recognize(authorization)
        self.caller = caller
        self.is_trusted = caller is not None or state.gate.is_familiar(authorization)
        self._tenant = UNVERIFIED.path if caller is None else state.tenants[caller]
        if self.is_trusted and not intake.is_authenticated:
            intake.authenticate(self._tenant)

    def authenticated(self, caller: Caller | FaunaError) -> None:
        self.caller = caller
        if isinstance(caller, Caller) and not self.intake.is_authenticated:
            self.intake.authenticate(self.state.routes.tenant(caller))

    @property
    def must_verify(self) -> bool:
        """Whether the secret must be verified before more of the body is read."""
        if self.is_trusted or not self._is_open:
            return False
        return max(self.declared_bytes, len(self._body)) > self.state.limits.small_request_bytes

    def verify(self, done: Callable[[bool], None]) -> None:
        """Hold the connection and verify the secret. Unless the request ends first, call `done`.

        Its argument is False if the secret was rejected. The caller must then dispatch the request
        without its body, so that the route responds in its own error format.
        """
        if self._is_verifying:
            return
        self._is_verifying = True

        def on_result(result: Caller | FaunaError) -> None:
            self.intake.release(self)
            if not self._is_open:
                return
            self.authenticated(result)
            self.is_trusted = isinstance(result, Caller)
            if not self.is_trusted:
                self.release()
            done(self.is_trusted)

        self.intake.hold(self)
        self.state.gate.authenticate(self.headers.get("authorization"), on_result)

    def reserve_headers(self) -> Response | None:
        """Count the headers against a memory budget. Return the rejection if they do not fit."""
        headers = self.headers
        text_bytes = len(self.target) + len("".join(headers)) + len("".join(headers.values()))
        return self._reserve(text_bytes + HEADER_OVERHEAD_BYTES * len(headers))

    def add(self, data: bytes) -> Response | None:
        """Append to the body. Return the rejection if it does not fit."""
        limits = self.state.limits
        if len(self._body) + len(data) > limits.request_bytes_max:
            return self.state.limit_responses.too_large
        if (rejection := self._reserve(len(data))) is not None:
            return rejection
        if not self._body:
            self._body = data  # most bodies arrive in one chunk
            return None
        if isinstance(self._body, bytes):
            self._body = bytearray(self._body)
        self._body += data  # a list of tiny chunks would use far more memory
        if self.is_trusted:
            earned_s = len(data) / limits.upload_bytes_per_s_min
            self.opened_s = min(self.state.now_s(), self.opened_s + earned_s)
        return None

    def complete(self) -> None:
        """Move the complete body into `body`. Its memory stays reserved."""
        self.body = bytes(self._body)
        self._body = b""
        self._is_open = False

    def dispatch(self, send: Send) -> None:
        """Route the request, or reject it if too many are in flight. Call `send` once.

        Requests whose secret is still being verified have a limit of their own, in `Gate`.
        """
        state = self.state
        state.requests_total += 1
        intake = self.intake
        self.queued_s = intake.queued_s
        intake.recent_requests += 1
        intake.authority = intake.authority or authority_of(self.headers)
        is_full = len(state.in_flight) - state.gate.pending >= state.limits.requests_in_flight_max
        state.in_flight.add(self)
        self._send = send
        self._dispatched_s = state.now_s()
        if is_full and self.path not in RESERVED_PATHS:
            self.respond(state.limit_responses.too_many)
        else:
            state.routes.handle(self)

    def respond(self, response: AnyResponse) -> None:
        state = self.state
        send = self._send
        self._send = None
        if send is None:
            return
        state.in_flight.remove(self)
        state.durations.add(state.now_s() - self._dispatched_s)
        is_throttled = isinstance(response, Response) and response.throttled
        if isinstance(response, Response) and response.status == 401:
            state.failures.count_secret(self.source)
        if is_throttled and not self._is_client_shared:
            asyncio.get_running_loop().call_later(THROTTLE_S, self._end, send, response)
        else:
            self._end(send, response)

    @property
    def _is_client_shared(self) -> bool:
        """Whether other users may be waiting for this connection. A web page has only one user."""
        is_declared = self.headers.get("x-fauna-shared-client") in ("1", "true")
        return is_declared and "origin" not in self.headers

    def _end(self, send: Send, response: AnyResponse) -> None:
        try:
            self.release()
            if isinstance(response, StreamingResponse):
                response = self._admit(response)
            elif response.status == 500:
                self.state.internal_errors_total += 1
            elif response.status == 429:
                response = refusal_for(self.headers, response)
            elif self.state.weight_header is not None and isinstance(self.caller, Caller):
                headers = (*response.headers, self.state.weight_header)
                response = msgspec.structs.replace(response, headers=headers)
            if "origin" in self.headers and self.method != "OPTIONS":
                response = self.state.browsers.with_headers(response, self.headers)
            send(self, response)
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.REQUEST, error)
            self.intake.abort()  # A part of the response may have been sent.

    def _admit(self, streaming: StreamingResponse) -> AnyResponse:
        """Return `streaming` if the connection may stay open for it, or else end it with 429."""
        if not isinstance(self.caller, Caller) or self.intake.subscribe():
            return streaming
        streaming.stream.lost()
        return self.state.limit_responses.too_many_subscribers

    def release(self) -> None:
        """Release the request's memory. Further calls do nothing."""
        state = self.state
        state.bodies_bytes -= self._reserved_bytes
        state.memory.clients.release(self._tenant, self._reserved_bytes)
        self._reserved_bytes = 0
        self._body = b""
        self._is_open = False
        if self._anonymous_bytes:
            self.intake.request_bytes -= self._anonymous_bytes
            self._anonymous_bytes = 0
            self.intake.measure()

    def _reserve(self, size_bytes: int) -> Response | None:
        is_authenticated = self.intake.is_authenticated
        is_over = is_authenticated and not self._fits(size_bytes)
        if not is_authenticated or (is_over and self._is_reserved):
            self._anonymous_bytes += size_bytes
            self.intake.request_bytes += size_bytes
            return None
        state = self.state
        if is_over:
            refusal = error_response(state.memory.refuse(Refusal.REQUEST))
            return refusal_for(self.headers, refusal)
        state.bodies_bytes += size_bytes
        state.memory.clients.take(self._tenant, size_bytes)
        self._reserved_bytes += size_bytes
        return None

    @property
    def _is_reserved(self) -> bool:
        """Whether the request may fall back on the memory of anonymous connections."""
        is_visitor = self._tenant == UNVERIFIED.path or group_of(self._tenant)
        is_small = 0 < self.declared_bytes <= activity.BODY_BYTES_MAX
        return self.path in RESERVED_PATHS and is_small and not is_visitor

    def _fits(self, size_bytes: int) -> bool:
        state = self.state
        tenant = self._tenant
        body_bytes = max(self.declared_bytes, len(self._body) + size_bytes)
        is_small = body_bytes <= state.limits.small_request_bytes
        if not self.is_trusted:  # a proxy sends anonymous requests on authenticated connections
            if state.bodies_bytes + size_bytes > state.memory.large_bytes // 2:
                return False
        elif is_small and tenant == UNVERIFIED.path:
            tenant = ()  # unverified JWTs have one share, which must not limit small requests
        elif group_of(tenant) == ROLE_KEYS and 0 < self.declared_bytes <= LOGIN_BYTES_MAX:
            tenant = databases_of(tenant)  # It may be a login, which has a share of its own.
        return state.memory.fits(tenant, size_bytes, is_small=is_small)
