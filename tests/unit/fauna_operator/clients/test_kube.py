"""Tests of how the Kubernetes client handles API server responses, over real HTTP."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from email.utils import formatdate
from pathlib import Path
from time import time
from unittest.mock import Mock

import pytest
from aiohttp import web
from kubernetes.aio.client import ApiClient, Configuration

from fauna_operator.clients import kube
from fauna_operator.clients.kube import CALLS_MAX, Kube, connect
from fauna_operator.errors import (
    OperatorError,
    Refused,
    Stale,
    Unreachable,
    WebhookDown,
    WriteTimedOut,
)
from fauna_operator.model.objects import Object
from support.k8s.apiserver import ApiServer

HOUR_S = 3_600.0
LEASE = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "one"}}


async def get_with_response(status: int, headers: Mapping[str, str], body: Object) -> Object | None:
    """Read one object from a server that sends the given response."""

    async def handle(_: web.Request) -> web.Response:
        return web.json_response(body, status=status, headers=headers)

    application = web.Application()
    application.add_routes([web.get("/{path:.*}", handle)])
    async with serve(application) as host, ApiClient(Configuration(host=host)) as client:
        return await Kube(client).get("Lease", "space", "one")


@asynccontextmanager
async def serve(application: web.Application) -> AsyncIterator[str]:
    """Serve on a free port for the duration of the block, and yield the URL."""
    runner = web.AppRunner(application, access_log=None)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        yield f"http://127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()


def test_concurrency_limit_does_not_block_lease_requests() -> None:
    """Requests beyond `CALLS_MAX` wait, but each `Kube` on a shared client has its own limit."""
    release, started = asyncio.Event(), 0

    async def handle(request: web.Request) -> web.Response:
        nonlocal started
        if request.path.endswith("/pods/one"):
            started += 1
            await release.wait()
        return web.json_response(LEASE)

    async def main() -> None:
        application = web.Application()
        application.add_routes([web.get("/{path:.*}", handle)])
        async with serve(application) as host, ApiClient(Configuration(host=host)) as client:
            busy, lease = Kube(client), Kube(client)
            async with asyncio.TaskGroup() as group:
                for number in range(3 * CALLS_MAX):
                    group.create_task(busy.get("Pod", f"space-{number % 2}", "one"))
                while started < CALLS_MAX:  # noqa: ASYNC110 - no event to wait on
                    await asyncio.sleep(0.001)
                assert LEASE == await lease.get("Lease", "space", "one")
                assert CALLS_MAX == started
                release.set()

    asyncio.run(main())
    assert 3 * CALLS_MAX == started


@pytest.mark.parametrize("skew_s", [-60.0, 0.0, 60.0])
def test_clock_skew_of_one_minute_is_tolerated(skew_s: float) -> None:
    found = asyncio.run(
        get_with_response(200, {"Date": formatdate(time() - skew_s, usegmt=True)}, LEASE)
    )

    assert LEASE == found


@pytest.mark.parametrize(("skew_s", "direction"), [(HOUR_S, "ahead of"), (-HOUR_S, "behind")])
def test_large_clock_skew_fails_every_request(skew_s: float, direction: str) -> None:
    """With a wrong clock, the operator could delete volumes and backups before they expire."""
    with pytest.raises(Unreachable, match=f"60 minutes {direction} that of the API server"):
        asyncio.run(
            get_with_response(200, {"Date": formatdate(time() - skew_s, usegmt=True)}, LEASE)
        )


@pytest.mark.parametrize(
    ("status", "kind"),
    [(403, Refused), (409, Stale), (410, Stale), (429, Unreachable), (500, Unreachable)],
)
def test_http_status_maps_to_error_class(status: int, kind: type[OperatorError]) -> None:
    """A conflict needs a new read, a refusal needs a user's action, and the rest is transient."""
    if kind is Stale:
        assert asyncio.run(get_with_response(status, {}, {"message": "no"})) is None
        return
    with pytest.raises(kind, match="no"):
        asyncio.run(get_with_response(status, {}, {"message": "no"}))


def test_failed_call_of_a_webhook_is_recognized() -> None:
    body = {"message": 'Internal error occurred: failed calling webhook "policy": EOF'}

    with pytest.raises(WebhookDown):
        asyncio.run(get_with_response(500, {}, body))


def test_only_a_write_that_hangs_is_held_like_a_refusal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kube, "TIMEOUT_S", 0)
    hanging = Mock(
        default_headers={}, update_params_for_auth=lambda *_, **__: asyncio.Event().wait()
    )

    with pytest.raises(WriteTimedOut, match="webhooks"):
        asyncio.run(Kube(hanging).delete("Pod", "space", "one", {}))
    with pytest.raises(Unreachable, match="TimeoutError"):
        asyncio.run(Kube(hanging).get("Pod", "space", "one"))


def test_oversized_response_is_not_mistaken_for_a_refusal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kube, "LARGE_BYTES_MAX", 1000)

    with pytest.raises(Unreachable, match="an object has more than"):
        asyncio.run(get_with_response(200, {}, {**LEASE, "padding": "a" * kube.PAGE_BYTES_MAX}))


@pytest.mark.parametrize(("no_proxy", "expected"), [("", "proxy"), ("127.0.0.1", "server")])
def test_proxy_is_taken_from_the_environment_once(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, no_proxy: str, expected: str
) -> None:
    received = []

    def application(name: str) -> web.Application:
        async def handle(request: web.Request) -> web.Response:
            received.append((name, request.headers["Authorization"]))
            return web.json_response(LEASE)

        created = web.Application()
        created.add_routes([web.get("/{path:.*}", handle)])
        return created

    async def main() -> None:
        async with serve(application("server")) as server, serve(application("proxy")) as proxy:
            monkeypatch.setenv("http_proxy", proxy)
            monkeypatch.setenv("no_proxy", no_proxy)
            monkeypatch.delenv("NO_PROXY", raising=False)
            async with await connect(
                str(ApiServer(tmp_path, 0).kubeconfig("program", server))
            ) as client:
                monkeypatch.setenv("http_proxy", "http://127.0.0.1:1")
                monkeypatch.setenv("no_proxy", "")
                await Kube(client).get("Lease", "space", "one")

    asyncio.run(main())
    assert [(expected, "Bearer program-token")] == received
