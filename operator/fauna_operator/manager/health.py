"""What does the operator answer on its health port? `/livez`, `/readyz`, and `/metrics`.

House rule: `/livez` says what is true, so that a kubelet restarts an operator that only looks
alive. The trap: a standby is ready too, or the second replica would never be rolled out.
"""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from aiohttp import web

from fauna_operator.manager.watchdog import Watchdog, WatchStalled
from fauna_operator.runtime.metrics import Metrics

CHECK_S = 5.0


@asynccontextmanager
async def serve_health(port: int, watchdog: Watchdog, metrics: Metrics) -> AsyncIterator[int]:
    """Answer on a port, 0 for any free one, until the context ends; gives the port."""

    async def live(_: web.Request) -> web.Response:
        stalled = watchdog.stalled(time.monotonic())
        return web.Response(text="; ".join(stalled) or "ok", status=503 if stalled else 200)

    async def ready(_: web.Request) -> web.Response:
        return web.Response(text="leader" if metrics.is_leader else "standby")

    async def scrape(_: web.Request) -> web.Response:
        kind = {"Content-Type": "text/plain; version=0.0.4; charset=utf-8"}
        return web.Response(body=metrics.text(), headers=kind)

    application = web.Application()
    application.add_routes(
        [web.get("/livez", live), web.get("/readyz", ready), web.get("/metrics", scrape)]
    )
    runner = web.AppRunner(application, access_log=None)
    await runner.setup()
    try:
        await web.TCPSite(runner, port=port).start()
        yield max(runner.addresses, key=_is_ipv4)[1]  # any free port is another one for IPv6
    finally:
        await runner.cleanup()


async def run_watchdog(watchdog: Watchdog, check_s: float = CHECK_S) -> None:
    """Return never. Raises `WatchStalled` when a stream was not heard in time."""
    while not (stalled := watchdog.stalled(time.monotonic())):  # noqa: ASYNC110 silence tells nobody
        await asyncio.sleep(check_s)
    raise WatchStalled("; ".join(stalled))


def _is_ipv4(address: tuple[object, ...]) -> bool:
    return len(address) == 2
