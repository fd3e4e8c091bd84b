"""Tests of the operator's watchdog and health endpoints."""

import asyncio
import contextlib
import time

import aiohttp
import kopf
import pytest
from aiohttp import web

from fauna_operator.manager import health
from fauna_operator.manager.health import run_watchdog, serve_health
from fauna_operator.manager.watch import WatchMonitor
from fauna_operator.manager.watchdog import (
    RELIST,
    RELIST_TIMEOUT_S,
    WATCH_TIMEOUT_S,
    Watchdog,
    WatchStalled,
)
from fauna_operator.runtime.metrics import Metrics

PODS = "/api/v1/namespaces/shop/pods"
HANG_S = 20.0


def test_watch_is_stalled_after_timeout_without_activity() -> None:
    """Activity restarts the timeout."""
    watchdog = Watchdog()
    watchdog.expect([PODS], 100.0)
    assert [] == watchdog.stalled(100.0 + WATCH_TIMEOUT_S)

    assert [f"{PODS} has had no response for 181 s"] == watchdog.stalled(
        100.0 + WATCH_TIMEOUT_S + 1
    )

    watchdog.record_activity(PODS, 280.0)
    assert [] == watchdog.stalled(280.0 + WATCH_TIMEOUT_S)


def test_relist_has_its_own_timeout() -> None:
    """Lists may fail for 15 minutes while the watches are active."""
    watchdog = Watchdog()
    watchdog.expect([PODS], 0.0)
    watchdog.record_activity(PODS, RELIST_TIMEOUT_S)
    assert [] == watchdog.stalled(RELIST_TIMEOUT_S)

    assert [f"{RELIST} has had no response for 901 s"] == watchdog.stalled(RELIST_TIMEOUT_S + 1)


def test_standby_operator_never_stalls() -> None:
    watchdog = Watchdog()
    watchdog.record_activity(PODS, 5.0)

    assert ([], {}) == (watchdog.stalled(1e9), watchdog.ages(1e9))


def test_health_endpoints_report_stalled_watch_and_leadership() -> None:
    watchdog, metrics = Watchdog(), Metrics()

    async def probe() -> list[tuple[int, str]]:
        async with serve_health(0, watchdog, metrics) as port, aiohttp.ClientSession() as session:

            async def get(path: str) -> tuple[int, str]:
                async with session.get(f"http://127.0.0.1:{port}{path}") as response:
                    return response.status, await response.text()

            standby = [await get("/livez"), await get("/readyz")]
            metrics.is_leader = True
            watchdog.expect([PODS], time.monotonic() - WATCH_TIMEOUT_S - 60)
            return [*standby, await get("/livez"), await get("/readyz")]

    assert [
        (200, "ok"),
        (200, "standby"),
        (503, f"{PODS} has had no response for 240 s"),
        (200, "leader"),
    ] == asyncio.run(probe())


@pytest.mark.slow
@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("limit", "value"), [("CONNECTIONS_MAX", 1), ("CONNECTION_S", 0.5), ("REQUEST_BYTES_MAX", 100)]
)
def test_unfinished_request_is_dropped_and_probe_succeeds(
    monkeypatch: pytest.MonkeyPatch, limit: str, value: float
) -> None:
    """Each of the three limits ends the connection on its own."""
    monkeypatch.setattr(health, "CONNECTION_S", 10 * HANG_S)
    monkeypatch.setattr(health, limit, value)
    head = b"GET /livez HTTP/1.1\r\nhost: x\r\n"

    async def run() -> None:
        async with asyncio.timeout(HANG_S), serve_health(0, Watchdog(), Metrics()) as port:
            unfinished, first = await asyncio.open_connection("127.0.0.1", port)
            first.write(head + b"x: " + b"a" * 100)
            probe, second = await asyncio.open_connection("127.0.0.1", port)
            second.write(head + b"\r\n")
            assert (await probe.read()).startswith(b"HTTP/1.1 200")
            with contextlib.suppress(ConnectionError):
                assert b"" == await unfinished.read()
            first.close()
            second.close()

    asyncio.run(run())


def test_stalled_watch_makes_watchdog_raise() -> None:
    """The exception terminates the operator process."""
    watchdog = Watchdog()
    watchdog.expect([PODS], time.monotonic() - WATCH_TIMEOUT_S - 60)

    with pytest.raises(WatchStalled, match="pods has had no response for 240 s"):
        asyncio.run(run_watchdog(watchdog))


@pytest.mark.parametrize(
    ("path", "status", "active", "opened"),
    [
        (f"/k8s{PODS}?watch=true", 200, True, True),
        (f"/k8s{PODS}?watch=true", 403, True, False),
        (f"/k8s{PODS}", 200, False, False),
        (f"/k8s{PODS}?watch=true", 429, False, False),
        ("/k8s/api/v1/namespaces/other/pods?watch=true", 200, False, False),
    ],
)
def test_only_watch_responses_count_as_activity(
    path: str, status: int, *, active: bool, opened: bool
) -> None:
    """Lists, 429 responses and watches of other namespaces do not count.

    A 403 does count. Deleting a namespace also deletes the operator's Role in it, which must not
    stop an operator that watches other namespaces too.
    """
    watchdog, metrics = Watchdog(), Metrics()

    async def main() -> None:
        async def handle(_: web.Request) -> web.Response:
            return web.Response(status=status)

        application = web.Application()
        application.add_routes([web.get("/{path:.*}", handle)])
        runner = web.AppRunner(application)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        server = f"http://127.0.0.1:{runner.addresses[0][1]}/k8s"
        monitor = WatchMonitor(watchdog, metrics, ("shop",))
        watchdog.expect([PODS], time.monotonic() - WATCH_TIMEOUT_S - 60)
        session = monitor.session(kopf.ConnectionInfo(server=server), lambda: None).aiohttp_session
        url = server.removesuffix("/k8s") + path
        async with asyncio.timeout(HANG_S), session, session.get(url) as response:
            await response.content.readany()
        await runner.cleanup()

    asyncio.run(main())
    assert active == (not watchdog.stalled(time.monotonic()))
    assert opened == (("shop", "pods") in metrics.stream_times)
