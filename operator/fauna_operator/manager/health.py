"""The operator's HTTP endpoints `/livez`, `/readyz` and `/metrics`, and the watchdog task.

`/livez` fails when a watch has stalled, so that the kubelet restarts an operator that is running
but no longer receives events.

The port needs no credentials, so each connection serves one request within limits of size and
time. When too many are open, a new one displaces another, so that the probes still get through.

Note: a standby also reports ready. Otherwise a rollout of the second replica would never finish.
"""

import asyncio
import logging
import time
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import cast

from aiohttp import web
from aiohttp.http import HttpProcessingError
from aiohttp.typedefs import Handler

from fauna_operator.manager.watchdog import Watchdog, WatchStalled
from fauna_operator.runtime.metrics import Metrics

CHECK_S = 5.0
CONNECTIONS_MAX = 128
CONNECTION_S = 10.0
REQUEST_BYTES_MAX = 16 * 1024
_LOGGER = logging.getLogger(__name__)
# Any peer can send a malformed request, so it must not fill the log with tracebacks.
_LOGGER.addFilter(lambda it: not (it.exc_info and isinstance(it.exc_info[1], HttpProcessingError)))


@asynccontextmanager
async def serve_health(port: int, watchdog: Watchdog, metrics: Metrics) -> AsyncIterator[int]:
    """Serve the endpoints while the context is open, and yield the port. 0 picks a free port."""

    async def live(_: web.Request) -> web.Response:
        stalled = watchdog.stalled(time.monotonic())
        return web.Response(text="; ".join(stalled) or "ok", status=503 if stalled else 200)

    async def ready(_: web.Request) -> web.Response:
        return web.Response(text="leader" if metrics.is_leader else "standby")

    async def scrape(_: web.Request) -> web.Response:
        headers = {"Content-Type": "text/plain; version=0.0.4; charset=utf-8"}
        return web.Response(body=metrics.text(), headers=headers)

    application = web.Application(middlewares=[_close_after_response])
    application.add_routes(
        [web.get("/livez", live), web.get("/readyz", ready), web.get("/metrics", scrape)]
    )
    runner = web.AppRunner(application, access_log=None, logger=_LOGGER, auto_decompress=False)
    await runner.setup()
    handler, connections = runner.server, dict[_Connection, str]()
    assert handler is not None
    try:
        loop = asyncio.get_running_loop()
        server = await loop.create_server(lambda: _Connection(handler(), connections), port=port)
        try:
            # With port 0, the IPv4 and IPv6 listeners get different ports.
            yield max((each.getsockname() for each in server.sockets), key=_is_ipv4)[1]
        finally:
            server.close()
    finally:
        await runner.cleanup()


@web.middleware
async def _close_after_response(request: web.Request, handler: Handler) -> web.StreamResponse:
    try:
        response = await handler(request)
    except web.HTTPException as error:
        error.force_close()
        raise
    response.force_close()
    return response


class _Connection(asyncio.Protocol):
    """Enforces the limits on a connection, and forwards its events to aiohttp's protocol.

    `connections` maps all open connections to their remote hosts, oldest first.
    """

    def __init__(self, inner: asyncio.Protocol, connections: dict[_Connection, str]) -> None:
        self._inner = inner
        self._connections = connections
        self._bytes_left = REQUEST_BYTES_MAX

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._timer = asyncio.get_running_loop().call_later(CONNECTION_S, self.abort)
        self._inner.connection_made(transport)
        connections = self._connections
        if len(connections) >= CONNECTIONS_MAX:
            ((busiest, _),) = Counter(connections.values()).most_common(1)
            next(each for each, host in connections.items() if host == busiest).abort()
        connections[self] = (transport.get_extra_info("peername") or ("",))[0]

    def data_received(self, data: bytes) -> None:
        self._bytes_left -= len(data)
        if self._bytes_left < 0:
            self.abort()
        else:
            self._inner.data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self._timer.cancel()
        self._connections.pop(self, None)
        self._inner.connection_lost(exc)

    def abort(self) -> None:
        self._connections.pop(self, None)
        self._transport.abort()


async def run_watchdog(watchdog: Watchdog, check_s: float = CHECK_S) -> None:
    """Poll the watchdog until a watch stalls, then raise `WatchStalled`."""
    # a stall triggers no event
    while not (stalled := watchdog.stalled(time.monotonic())):  # noqa: ASYNC110
        await asyncio.sleep(check_s)
    raise WatchStalled("; ".join(stalled))


def _is_ipv4(address: tuple[object, ...]) -> bool:
    return len(address) == 2
