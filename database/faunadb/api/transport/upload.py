"""A request from its headers to its response: the check of its secret, and the memory of its body.

The secret is checked when the headers are complete. If this member does not recognize it, at most
`Limits.small_request_bytes` of the body are buffered. The connection is then held until the secret
is verified, and a request with an invalid secret is answered without the rest of its body.
"""

from collections.abc import Callable

from faunadb.api.endpoints import activity
from faunadb.api.limits import RESERVED_PATHS
from faunadb.api.request import Request
from faunadb.api.responses import Response, StreamingResponse, error_response, refusal_for
from faunadb.api.transport.intake import Intake
from faunadb.api.transport.server_state import ServerState
from faunadb.errors import FaunaError
from faunadb.node.requests import Caller
from faunadb.node.tenants.budget import Refusal
from faunadb.node.tenants.logins import LOGIN_BYTES_MAX
from faunadb.node.tenants.tenant import ROLE_KEYS, UNVERIFIED, databases_of, group_of

HEADER_OVERHEAD_BYTES = 128  # the memory of a parsed header, apart from its text


class Upload:
    """One request, independent of the HTTP version. `release` must be called when it ends.

    The request times out `Limits.request_s` after `began_s`, which advances while an authenticated
    body arrives. `declared_bytes` is its Content-Length, or 0 if it has none.
    """

    __slots__ = (
        "_anonymous_bytes",
        "_body",
        "_intake",
        "_is_open",
        "_is_verifying",
        "_reserved_bytes",
        "_state",
        "_tenant",
        "began_s",
        "declared_bytes",
        "is_trusted",
        "request",
    )

    def __init__(
        self, state: ServerState, intake: Intake, request: Request, began_s: float
    ) -> None:
        self._state, self._intake, self.request, self.began_s = state, intake, request, began_s
        self._body: bytes | bytearray = b""
        self._reserved_bytes = self._anonymous_bytes = 0
        self._is_open, self._is_verifying = True, False
        length = request.headers.get("content-length", "")
        self.declared_bytes = int(length[:20]) if length.isdecimal() else 0
        authorization = request.headers.get("authorization")
        caller = request.caller = state.gate.recognize(authorization)
        request.source = intake.source
        self.is_trusted = caller is not None or state.gate.is_familiar(authorization)
        self._tenant = UNVERIFIED.path if caller is None else state.tenants[caller]
        if not self.is_trusted:
            request.on_authenticated = intake.authenticate
        elif not intake.is_authenticated:
            intake.authenticate(self._tenant)

    @property
    def must_verify(self) -> bool:
        """Whether the secret must be verified before more of the body is read."""
        if self.is_trusted or not self._is_open:
            return False
        return max(self.declared_bytes, len(self._body)) > self._state.limits.small_request_bytes

    def verify(self, done: Callable[[bool], None]) -> None:
        """Hold the connection and verify the secret. Unless the request ends first, call `done`.

        Its argument is False if the secret was rejected. The caller must then dispatch the request
        without its body, so that the route responds in its own error format.
        """
        if self._is_verifying:
            return
        self._is_verifying = True

        def on_result(result: Caller | FaunaError) -> None:
            self._intake.release(self)
            if not self._is_open:
                return
            self.request.caller, self.is_trusted = result, isinstance(result, Caller)
            if isinstance(result, Caller):
                self._intake.authenticate(self._state.tenants[result])
            else:
                self.release()
            done(self.is_trusted)

        self._intake.hold(self)
        self._state.gate.authenticate(self.request.headers.get("authorization"), on_result)

    def reserve_headers(self) -> Response | None:
        """Count the headers against a memory budget. Return the rejection if they do not fit."""
        headers = self.request.headers
        text_bytes = (
            len(self.request.target) + len("".join(headers)) + len("".join(headers.values()))
        )
        return self._reserve(text_bytes + HEADER_OVERHEAD_BYTES * len(headers))

    def add(self, data: bytes) -> Response | None:
        """Append to the body. Return the rejection if it does not fit."""
        limits = self._state.limits
        if len(self._body) + len(data) > limits.request_bytes_max:
            return self._state.limit_responses.too_large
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
            self.began_s = min(self._state.now_s(), self.began_s + earned_s)
        return None

    def finish(self) -> None:
        """Move the complete body into `request`. Its memory stays reserved."""
        self.request.body, self._body, self._is_open = bytes(self._body), b"", False

    def admit(self, streaming: StreamingResponse) -> Response | StreamingResponse:
        """Return `streaming` if the connection may stay open for it, or else end it with 429."""
        if not isinstance(self.request.caller, Caller) or self._intake.subscribe():
            return streaming
        streaming.stream.lost()
        refusal = self._state.limit_responses.too_many_subscribers
        return self._state.browsers.with_headers(refusal, self.request.headers)

    def release(self) -> None:
        """Release the request's memory. Further calls do nothing."""
        state = self._state
        state.bodies_bytes -= self._reserved_bytes
        state.memory.clients.release(self._tenant, self._reserved_bytes)
        self._reserved_bytes, self._body, self._is_open = 0, b"", False
        if self._anonymous_bytes:
            self._intake.request_bytes -= self._anonymous_bytes
            self._anonymous_bytes = 0
            self._intake.measure()

    def _reserve(self, size_bytes: int) -> Response | None:
        is_authenticated = self._intake.is_authenticated
        is_over = is_authenticated and not self._fits(size_bytes)
        if not is_authenticated or (is_over and self._is_reserved):
            self._anonymous_bytes += size_bytes
            self._intake.request_bytes += size_bytes
            return None
        state = self._state
        if is_over:
            refusal = error_response(state.memory.refuse(Refusal.REQUEST))
            return refusal_for(self.request.headers, refusal)
        state.bodies_bytes += size_bytes
        state.memory.clients.take(self._tenant, size_bytes)
        self._reserved_bytes += size_bytes
        return None

    @property
    def _is_reserved(self) -> bool:
        """Whether the request may fall back on the memory of anonymous connections."""
        is_visitor = self._tenant == UNVERIFIED.path or group_of(self._tenant)
        is_small = 0 < self.declared_bytes <= activity.BODY_BYTES_MAX
        return self.request.path in RESERVED_PATHS and is_small and not is_visitor

    def _fits(self, size_bytes: int) -> bool:
        state, tenant = self._state, self._tenant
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
