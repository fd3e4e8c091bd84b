"""The operator's HTTP endpoints `/livez`, `/readyz` and `/metrics`, and the watchdog task.

`/livez` fails when a watch has stalled, so that the kubelet restarts an operator that is running
but no longer receives events.

Note: a standby also reports ready. Otherwise a rollout of the second replica would never finish.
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
    """Serve the endpoints while the context is open, and yield the port. 0 picks a free port."""

    async def live(_: web.Request) -> web.Response:
        stalled = watchdog.stalled(time.monotonic())
        return web.Response(text="; ".join(stalled) or "ok", status=503 if stalled else 200)

    async def ready(_: web.Request) -> web.Response:
        return web.Response(text="leader" if metrics.is_leader else "standby")

    async def scrape(_: web.Request) -> web.Response:
        headers = {"Content-Type": "text/plain; version=0.0.4; charset=utf-8"}
        return web.Response(body=metrics.text(), headers=headers)

    application = web.Application()
    application.add_routes(
        [web.get("/livez", live), web.get("/readyz", ready), web.get("/metrics", scrape)]
    )
    runner = web.AppRunner(application, access_log=None)
    await runner.setup()
    try:
        await web.TCPSite(runner, port=port).start()
        # With port 0, the IPv4 and IPv6 listeners get different ports.
        yield max(runner.addresses, key=_is_ipv4)[1]
    finally:
        await runner.cleanup()


async def run_watchdog(watchdog: Watchdog, check_s: float = CHECK_S) -> None:
    """Poll the watchdog until a watch stalls, then raise `WatchStalled`."""
    # a stall triggers no event
    while not (stalled := watchdog.stalled(time.monotonic())):  # noqa: ASYNC110
        await asyncio.sleep(check_s)
    raise WatchStalled("; ".join(stalled))


def _is_ipv4(address: tuple[object, ...]) -> bool:
    return len(address) == 2
