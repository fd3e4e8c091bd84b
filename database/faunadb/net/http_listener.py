"""An aiohttp server behind a `Listener`, for the admin API and the archiver's status endpoints.

aiohttp limits neither the time nor, usefully, the size of a request's headers. A connection is
therefore closed if it sends too many bytes for one request, or sends no complete request in time.
An anonymous connection serves one request.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, cast

from aiohttp import web
from aiohttp.http import HttpProcessingError

from faunadb.net.listener import INTERNAL_CONNECTIONS_MAX, Listener, OnAuthenticated, ServerTls

Certificate = dict[str, Any] | None
_LOGGER = logging.getLogger(__name__)
# Any peer can send a malformed request, so it must not fill the log with tracebacks.
_LOGGER.addFilter(lambda it: not (it.exc_info and isinstance(it.exc_info[1], HttpProcessingError)))


@dataclass(frozen=True)
class HttpLimits:
    """The limits of one port. Sizes cover the headers and the body of one request."""

    connections_max: int = INTERNAL_CONNECTIONS_MAX
    anonymous_bytes_max: int = 16 * 1024
    anonymous_s: float = 10.0  # the lifetime of an anonymous connection
    authenticated_bytes_max: int = 256 * 1024
    idle_s: float = 75.0  # from one response to the end of the next request's headers


class HttpListener:
    """Serves `app`. `is_trusted` decides whether a client certificate authenticates its peer."""

    def __init__(
        self,
        app: web.Application,
        limits: HttpLimits,
        is_trusted: Callable[[Certificate], bool] = lambda _: False,
    ) -> None:
        self.limits = limits
        self.is_trusted = is_trusted
        self.connections: dict[asyncio.Protocol, _Connection] = {}  # by aiohttp's protocol
        app.middlewares.insert(0, self._track)
        self._runner = web.AppRunner(
            app, access_log=None, logger=_LOGGER, shutdown_timeout=1.0, auto_decompress=False
        )
        self._listener: Listener | None = None

    async def start(self, host: str, port: int, tls: ServerTls | None = None) -> int:
        """Start listening and return the bound port. Raises OSError."""
        await self._runner.setup()
        listener = Listener(self._accept, tls, self.limits.connections_max)
        bound = await listener.start(host, port)
        self._listener = listener
        return bound

    async def close(self) -> None:
        listener = self._listener
        self._listener = None
        if listener is not None:
            listener.close()
            await listener.wait_closed()
        await self._runner.cleanup()

    def _accept(self, on_authenticated: OnAuthenticated) -> _Connection:
        assert self._runner.server is not None
        return _Connection(self, self._runner.server(), on_authenticated)

    @web.middleware
    async def _track(
        self, request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
    ) -> web.StreamResponse:
        connection = self.connections.get(request.protocol)
        if connection is None or not connection.is_authenticated:
            try:
                response = await handler(request)
            except web.HTTPException as error:
                error.force_close()
                raise
            response.force_close()
            return response
        connection.begin_request()
        try:
            return await handler(request)
        finally:
            connection.await_request()


class _Connection(asyncio.Protocol):
    """Enforces the limits on a connection, and forwards its events to aiohttp's protocol."""

    def __init__(
        self, owner: HttpListener, inner: asyncio.Protocol, on_authenticated: OnAuthenticated
    ) -> None:
        self._owner = owner
        self._inner = inner
        self._on_authenticated = on_authenticated
        self.is_authenticated = False
        self._transport: asyncio.Transport | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._bytes_left = 0

    def await_request(self) -> None:
        """Renew the allowances of time and bytes for the next request."""
        limits = self._owner.limits
        wait_s = limits.anonymous_s
        self._bytes_left = limits.anonymous_bytes_max
        if self.is_authenticated:
            wait_s = limits.idle_s
            self._bytes_left = limits.authenticated_bytes_max
        if self._transport is not None:
            self._timer = asyncio.get_running_loop().call_later(wait_s, self._transport.abort)

    def begin_request(self) -> None:
        """Stop the timer. A response such as a snapshot may take any time."""
        if self._timer is not None:
            self._timer.cancel()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self.is_authenticated = self._owner.is_trusted(transport.get_extra_info("peercert"))
        if self.is_authenticated:
            self._on_authenticated()
        self._owner.connections[self._inner] = self
        self.await_request()
        self._inner.connection_made(transport)

    def data_received(self, data: bytes) -> None:
        self._bytes_left -= len(data)
        if self._bytes_left >= 0:
            self._inner.data_received(data)
        elif self._transport is not None:
            self._transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self.begin_request()
        self._owner.connections.pop(self._inner, None)
        self._inner.connection_lost(exc)

    def pause_writing(self) -> None:
        self._inner.pause_writing()

    def resume_writing(self) -> None:
        self._inner.resume_writing()
