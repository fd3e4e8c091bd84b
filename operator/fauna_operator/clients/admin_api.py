"""The client for the members' admin API (docs/internals/admin-api.md), over mutual TLS.

A member is addressed by its pod IP and verified against its DNS name. Each call has its own
timeout, so members can be queried in parallel.

Invariants:
- Concurrent calls and response sizes are limited across all clusters. Otherwise the operator's
  memory use would grow with the number of clusters.
- The author of a FaunaCluster controls what responds on its ports. Every request to a member goes
  through `AdminSession.request`, which follows no redirect and decompresses nothing.

Note: a missing response means that the member's state is unknown. It never means that the member or
its data is gone.
"""

import asyncio
import errno
import os
import ssl
from collections.abc import Callable, Mapping
from http import HTTPStatus
from typing import Any, Protocol, Self
from urllib.parse import quote, urlsplit

import aiohttp
import msgspec

from fauna_operator.clients.responses import read_body
from fauna_operator.clients.slots import CallSlots
from fauna_operator.errors import OperatorError, Refused, Stale, Unreachable, error_message
from fauna_operator.model import MemberResponse
from fauna_operator.model.limits import bounded, truncated
from fauna_operator.model.names import ADMIN_PORT
from fauna_operator.model.problems import policy_hint
from fauna_operator.pki import KeyPair, client_context, issue

STATUS_TIMEOUT_S = 2.0
CHANGE_TIMEOUT_S = 10.0  # the response to a change is sent only after it has committed
CERTIFICATE_AGE_S_MAX = 30 * 86_400.0  # the client certificate is valid for 90 days
RESPONSE_BYTES_MAX = 256 * 1024  # the status of a 31-member cluster is about 20 KiB
# The limit on concurrent calls across all clusters. An open TLS connection takes about 200 KiB,
# so this allows about 10 MiB. With one unresponsive member in each of 200 clusters, querying all
# members then takes 8 s.
CALLS_MAX = 48
# Client API calls can take much longer. They have their own limit, so that they never delay the
# status calls on which healing depends.
DATABASE_CALLS_MAX = 8
DATABASE_CALLS_PER_NAMESPACE_MAX = 6
_REJECTIONS = (errno.ECONNREFUSED, errno.EHOSTUNREACH, errno.ENETUNREACH)


class Address(msgspec.Struct, frozen=True):
    """A member's admin endpoint. `host` is the DNS name that its certificate must carry.

    A request for the status passes on `pod_ips`, by member ID, because DNS may have cached others.
    """

    member_id: int
    ip: str
    host: str
    port: int = ADMIN_PORT
    pod_ips: Mapping[int, str] | None = None
    status_timeout_s: float = STATUS_TIMEOUT_S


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
        self.slots = CallSlots(calls_max, calls_max)
        self.database_slots = CallSlots(DATABASE_CALLS_MAX, DATABASE_CALLS_PER_NAMESPACE_MAX)

    async def __aenter__(self) -> Self:
        # Connections are not reused, because a pod's IP may be reassigned to another pod.
        connector = aiohttp.TCPConnector(force_close=True, limit=0)
        self._http = aiohttp.ClientSession(
            connector=connector,
            cookie_jar=aiohttp.DummyCookieJar(),
            trust_env=False,
            auto_decompress=False,
            skip_auto_headers=("Accept-Encoding",),
            middlewares=[self._fenced],
        )
        return self

    async def request(
        self,
        url: str,
        body: bytes | None,
        headers: Mapping[str, str],
        *,
        tls: ssl.SSLContext | bool,
        host: str,
        timeout_s: float,
        bytes_max: int,
    ) -> tuple[int, bytearray]:
        """Send a POST, or a GET if `body` is None, and return the response's status and body.

        `host` is the name that the certificate must carry, or "". Raises `Unreachable` without a
        response, and `Refused` for a redirect or a body of more than `bytes_max`.
        """
        try:
            async with (
                asyncio.timeout(timeout_s),
                self._http.request(
                    "GET" if body is None else "POST",
                    url,
                    data=body,
                    headers=headers,
                    ssl=tls,
                    server_hostname=host or None,
                    allow_redirects=False,
                ) as response,
            ):
                status, text = response.status, await read_body(response, bytes_max)
        except (TimeoutError, aiohttp.ClientError, OSError) as error:
            raise Unreachable(_describe_failure(error, url, timeout_s)) from error
        if HTTPStatus.MULTIPLE_CHOICES <= status < HTTPStatus.BAD_REQUEST:
            raise Refused(f"the member responded with a redirect ({status}); check its image")
        if text is None:
            raise Refused(f"the member's response is larger than {bytes_max >> 10} KiB")
        return status, text

    async def _fenced(
        self, request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
    ) -> aiohttp.ClientResponse:
        if request.method != "GET":
            self._fence()
        return await send(request)

    async def __aexit__(self, *_: object) -> None:
        await self._http.close()


class AdminClient:
    """The network implementation of `AdminApi` for one cluster."""

    def __init__(self, session: AdminSession, namespace: str = "") -> None:
        self._session = session
        self._namespace = namespace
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
            self._trusted = trusted
            self._trusted_at = now

    async def get_status(self, address: Address) -> MemberResponse:
        """Return a member's response to `GET /cluster`. Raises `Unreachable` or `Refused`."""
        ips = address.pod_ips
        query = f"?addresses={quote(msgspec.json.encode(ips))}" if ips else ""
        text = await self._call(address, f"/cluster{query}", None, address.status_timeout_s)
        response = decode(text, MemberResponse)
        if response is None or (fields := msgspec.to_builtins(response)) != bounded(fields):
            raise Refused("the member's response is not a valid admin API status; check its image")
        return response

    async def post(self, address: Address, path: str, body: Mapping[str, Any]) -> None:
        """Send a change to a member. See `AdminApi.post` for the errors."""
        await self._call(address, path, body, CHANGE_TIMEOUT_S)

    async def _call(
        self, address: Address, path: str, body: Mapping[str, Any] | None, timeout_s: float
    ) -> bytearray:
        if self._context is None:
            raise Unreachable("cannot connect to members before the cluster's CA exists")
        # The timeout starts only after a slot is free.
        async with self._session.slots.hold(self._namespace):
            status, text = await self._session.request(
                f"https://{bracketed(address.ip)}:{address.port}{path}",
                msgspec.json.encode(body) if body is not None else None,
                {"Content-Type": "application/json"},
                tls=self._context,
                host=address.host,
                timeout_s=timeout_s,
                bytes_max=RESPONSE_BYTES_MAX,
            )
        if status != HTTPStatus.OK:
            raise _to_operator_error(status, text)
        return text


def _describe_failure(error: Exception, url: str, timeout_s: float) -> str:
    """Return why a request has no response. A network plugin may drop packets or reject them."""
    if isinstance(error, TimeoutError):
        what = f"no response within {timeout_s:g} s"
    elif isinstance(error, aiohttp.ClientConnectorError) and error.errno in _REJECTIONS:
        what = f"cannot connect ({os.strerror(error.errno)})"
    else:
        return truncated(error_message(error)) or type(error).__name__
    return f"{what}; {policy_hint('the operator', urlsplit(url).port or 0)}"


def decode[T](text: bytearray, shape: type[T]) -> T | None:
    """Return a member's response as `shape`, or None if it is anything else."""
    try:
        return msgspec.json.decode(text, type=shape)
    except msgspec.DecodeError, RecursionError, UnicodeError:
        return None


class _ErrorDetail(msgspec.Struct):
    code: str = ""
    message: str = ""


class _ErrorResponse(msgspec.Struct):
    error: _ErrorDetail = msgspec.field(default_factory=_ErrorDetail)


def _to_operator_error(status: int, text: bytearray) -> OperatorError:
    detail = (decode(text, _ErrorResponse) or _ErrorResponse(_ErrorDetail(str(status)))).error
    message = truncated(detail.message) or f"HTTP status {status}"
    if detail.code in ("configuration_changed", "not_leader"):
        return Stale(message)
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        return Unreachable(message)
    return Refused(message, code=detail.code)


def bracketed(ip: str) -> str:
    """Return an IP address as the host part of a URL."""
    return f"[{ip}]" if ":" in ip else ip
