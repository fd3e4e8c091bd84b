"""The client for the members' admin API (docs/reference/admin-api.md), over mutual TLS.

A member is addressed by its pod IP and verified against its DNS name. Each call has its own
timeout, so members can be queried in parallel.

Invariants: concurrent calls and response sizes are limited across all clusters. Otherwise the
operator's memory use would grow with the number of clusters.

Note: a missing response means that the member's state is unknown. It never means that the member or
its data is gone.
"""

import asyncio
from collections.abc import Callable, Mapping
from typing import Any, Protocol, Self

import aiohttp
import msgspec

from fauna_operator.errors import OperatorError, Refused, Stale, Unreachable, error_message
from fauna_operator.model import MemberResponse
from fauna_operator.model.names import ADMIN_PORT
from fauna_operator.pki import KeyPair, client_context, issue

STATUS_TIMEOUT_S = 2.0
CHANGE_TIMEOUT_S = 10.0  # the response to a change is sent only after it has committed
CERTIFICATE_AGE_S_MAX = 30 * 86_400.0  # the client certificate is valid for 90 days
RESPONSE_BYTES_MAX = 4 * 1024 * 1024  # the status of a 31-member cluster is about 20 KiB
# The limit on concurrent calls across all clusters. An open TLS connection was measured at 200 KiB,
# so this allows about 10 MiB. With one unresponsive member in each of 200 clusters, querying all
# members then takes 8 s.
CALLS_MAX = 48
# Client API calls can take much longer. They have their own limit, so that they never delay the
# status calls on which healing depends.
DATABASE_CALLS_MAX = 8


class Address(msgspec.Struct, frozen=True):
    """A member's admin endpoint. `host` is the DNS name that its certificate must carry."""

    member_id: int
    ip: str
    host: str
    port: int = ADMIN_PORT


class AdminApi(Protocol):
    """The admin API of one cluster's members. The tests provide a fake implementation."""

    async def get_status(self, address: Address) -> MemberResponse:
        """Return a member's response to `GET /cluster`. Raises `Unreachable` or `Refused`."""
        ...

    async def post(self, address: Address, path: str, body: Mapping[str, Any]) -> None:
        """Send a change to a member.

        Raises `Stale`, `Refused` or `Unreachable`. After `Unreachable`, the change may have been
        applied.
        """
        ...

    def trust(self, ca: KeyPair, cluster_id: str, now: float, bundle: bytes = b"") -> None:
        """Authenticate with a certificate from `ca`. Verify members against `bundle`, or `ca`."""
        ...


class AdminSession:
    """The HTTP session and the concurrency limits that all clients of members share."""

    def __init__(
        self, calls_max: int = CALLS_MAX, fence: Callable[[], None] = lambda: None
    ) -> None:
        self._fence = fence  # called just before each change; it may raise to prevent it
        self.slots = asyncio.Semaphore(calls_max)
        self.database_slots = asyncio.Semaphore(DATABASE_CALLS_MAX)

    async def __aenter__(self) -> Self:
        # Connections are not reused, because a pod's IP may be reassigned to another pod.
        connector = aiohttp.TCPConnector(force_close=True, limit=0)
        self.http = aiohttp.ClientSession(
            connector=connector,
            cookie_jar=aiohttp.DummyCookieJar(),
            trust_env=False,
            middlewares=[self._fenced],
        )
        return self

    async def _fenced(
        self, request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
    ) -> aiohttp.ClientResponse:
        if request.method != "GET":
            self._fence()
        return await send(request)

    async def __aexit__(self, *_: object) -> None:
        await self.http.close()


class AdminClient:
    """The network implementation of `AdminApi` for one cluster."""

    def __init__(self, session: AdminSession) -> None:
        self._session = session
        self._trusted: tuple[bytes, bytes, str] | None = None
        self._trusted_at = 0.0
        self._context: Any = None

    def trust(self, ca: KeyPair, cluster_id: str, now: float, bundle: bytes = b"") -> None:
        """Issue a new client certificate if a CA or the ID has changed, or if it is old."""
        trusted = (ca.certificate, bundle, cluster_id)
        # A negative age means that the clock has jumped back, so the certificate may not be valid
        # yet.
        age_s = now - self._trusted_at
        if trusted != self._trusted or not 0 <= age_s <= CERTIFICATE_AGE_S_MAX:
            certificate = issue(ca, cluster_id=cluster_id, names=(), now=now)
            self._context = client_context(bundle or ca.certificate, certificate)
            self._trusted, self._trusted_at = trusted, now

    async def get_status(self, address: Address) -> MemberResponse:
        """Return a member's response to `GET /cluster`. Raises `Unreachable` or `Refused`."""
        text = await self._call("GET", address, "/cluster", None, STATUS_TIMEOUT_S)
        try:
            return msgspec.json.decode(text, type=MemberResponse)
        except msgspec.DecodeError as error:
            raise Refused(
                f"the member's response is not a valid admin API status: {error}"
            ) from error

    async def post(self, address: Address, path: str, body: Mapping[str, Any]) -> None:
        """Send a change to a member. See `AdminApi.post` for the errors."""
        await self._call("POST", address, path, body, CHANGE_TIMEOUT_S)

    async def _call(
        self,
        method: str,
        address: Address,
        path: str,
        body: Mapping[str, Any] | None,
        timeout_s: float,
    ) -> bytes:
        if self._context is None:
            raise Unreachable("cannot connect to members before the cluster's CA exists")
        try:
            async with (
                self._session.slots,
                asyncio.timeout(timeout_s),  # starts only after a slot is free
                self._session.http.request(
                    method,
                    f"https://{bracketed(address.ip)}:{address.port}{path}",
                    data=msgspec.json.encode(body) if body is not None else None,
                    headers={"Content-Type": "application/json"},
                    ssl=self._context,
                    server_hostname=address.host,
                ) as response,
            ):
                text = await response.content.read(RESPONSE_BYTES_MAX)
                if response.status == 200:
                    return text
        except (TimeoutError, aiohttp.ClientError, OSError) as error:
            raise Unreachable(
                error_message(error) or f"no response within {timeout_s:g} s"
            ) from error
        raise _to_operator_error(response.status, text)


class _ErrorDetail(msgspec.Struct):
    code: str = ""
    message: str = ""


class _ErrorResponse(msgspec.Struct):
    error: _ErrorDetail = msgspec.field(default_factory=_ErrorDetail)


def _to_operator_error(status: int, text: bytes) -> OperatorError:
    try:
        detail = msgspec.json.decode(text, type=_ErrorResponse).error
    except msgspec.DecodeError:
        detail = _ErrorDetail(str(status), text[:200].decode(errors="replace"))
    if detail.code in ("configuration_changed", "not_leader"):
        return Stale(detail.message)
    if status >= 500:
        return Unreachable(detail.message)
    return Refused(detail.message, code=detail.code)


def bracketed(ip: str) -> str:
    """Return an IP address as the host part of a URL."""
    return f"[{ip}]" if ":" in ip else ip
