"""Tests of the kopf watch streams and their monitoring, against a minimal fake API server."""

import asyncio
import json
import ssl
import threading
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

from fauna_operator.clients.kube import PATHS, Kube, connect
from fauna_operator.manager import watch
from fauna_operator.manager.event_handler import WATCHED_CHILD_KINDS, WATCHED_KINDS, EventHandler
from fauna_operator.manager.watch import WatchMonitor
from fauna_operator.manager.watchdog import WATCH_TIMEOUT_S, Watchdog
from fauna_operator.runtime.change_tracker import ChangeTracker
from fauna_operator.runtime.metrics import Metrics
from fauna_operator.runtime.workqueue import WorkQueue
from fauna_operator.settings import Settings
from support.plain_certificates import context_without_key_identifiers

HANG_S = 60.0
NAMESPACE = "shop"
STREAMS = {
    f"{base}/namespaces/{NAMESPACE}/{plural}"
    for base, plural in (PATHS[kind] for kind in WATCHED_KINDS)
}


class Server:
    """Serves API discovery, empty lists, and watches that send `items` and await `disconnect`."""

    def __init__(self) -> None:
        self.opened: list[str] = []
        self.items = dict[str, list[dict[str, Any]]]()
        self.selectors = dict[str, set[str]]()
        self.accepted = dict[str, str]()  # the last media type of each watch
        self.responsive = True
        self.hanging = set[str]()
        self._disconnect = asyncio.Event()

    def disconnect(self) -> None:
        """Close every open watch."""
        self._disconnect.set()
        self._disconnect = asyncio.Event()

    async def discover(self, request: web.Request) -> web.Response:
        path = request.path
        groups = {base for base, _ in PATHS.values() if base.startswith("/apis/")}
        if path == "/api":
            return web.json_response({"versions": ["v1"]})
        if path == "/apis":
            found = [base.split("/")[2:] for base in sorted(groups)]
            versions = [(name, {"version": version}) for name, version in found]
            api_groups = [{"name": n, "versions": [v], "preferredVersion": v} for n, v in versions]
            return web.json_response({"groups": api_groups})
        if path in groups | {"/api/v1"}:
            return web.json_response({"resources": [*self._resources(path)]})
        return web.json_response({"message": "no such path"}, status=404)

    def _resources(self, path: str) -> list[dict[str, Any]]:
        verbs = ["get", "list", "watch"]
        return [
            {"name": plural, "kind": kind, "namespaced": True, "verbs": verbs, "singularName": ""}
            for kind, (base, plural) in PATHS.items()
            if base == path
        ]

    async def serve(self, request: web.Request) -> web.StreamResponse:
        if request.path not in STREAMS:
            return await self.discover(request)
        selector = request.query.get("labelSelector", "")
        self.selectors.setdefault(request.path, set()).add(selector)
        if "watch" not in request.query:
            assert "metadata.name=-" == request.query["fieldSelector"]
            return web.json_response({"metadata": {"resourceVersion": "7"}, "items": []})
        assert "7" == request.query["resourceVersion"]
        self.accepted[request.path] = request.headers["Accept"]
        disconnect = self._disconnect
        if not self.responsive:
            self.hanging.add(request.path)
            await disconnect.wait()
        self.opened.append(request.path)
        response = web.StreamResponse()
        await response.prepare(request)
        for item in self.items.get(request.path, []):
            await response.write(json.dumps({"type": "ADDED", "object": item}).encode() + b"\n")
        await disconnect.wait()
        return response


@asynccontextmanager
async def watching(
    folder: Path, handler: EventHandler | None = None, tls: ssl.SSLContext | None = None
) -> AsyncIterator[tuple[Server, Watchdog, Metrics]]:
    """Run the operator's watches against a new fake server. With `tls`, they trust `ca.crt`."""
    server, watchdog, metrics = Server(), Watchdog(), Metrics()
    application = web.Application()
    application.add_routes([web.get("/{path:.*}", server.serve)])
    runner = web.AppRunner(application, shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
    settings = Settings(namespaces=(NAMESPACE,), kubeconfig=str(folder / "kubeconfig"))
    config = kubeconfig(f"{'https' if tls else 'http'}://127.0.0.1:{runner.addresses[0][1]}")
    if tls:
        config["clusters"][0]["cluster"]["certificate-authority"] = str(folder / "ca.crt")
    (folder / "kubeconfig").write_text(json.dumps(config))
    monitor = WatchMonitor(watchdog, metrics, settings.namespaces)
    handler = handler or EventHandler(WorkQueue({}), ChangeTracker())
    try:
        async with asyncio.TaskGroup() as group:
            task = group.create_task(watch.run_watches(handler, settings, monitor))
            try:
                yield server, watchdog, metrics
            finally:
                server.disconnect()
                task.cancel()
    finally:
        await runner.cleanup()


def kubeconfig(address: str) -> dict[str, Any]:
    named = {"name": "it"}
    return {
        "current-context": "it",
        "contexts": [{**named, "context": {"cluster": "it", "user": "it"}}],
        "clusters": [{**named, "cluster": {"server": address}}],
        "users": [{**named, "user": {"token": "t"}}],
    }


async def wait_until(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(HANG_S):
        while not condition():  # noqa: ASYNC110 - kopf offers no event to wait on
            await asyncio.sleep(0.05)


def test_watches_record_activity_on_reconnect_and_stall_without_response(tmp_path: Path) -> None:

    async def main() -> None:
        async with watching(tmp_path) as (server, watchdog, metrics):
            opened_at = metrics.stream_times
            await wait_until(lambda: len(opened_at) == len(STREAMS))
            assert STREAMS == set(server.opened)

            first = dict(opened_at)
            server.disconnect()
            await wait_until(lambda: all(opened_at[key] > first[key] for key in first))

            server.responsive, last = False, dict(opened_at)
            server.disconnect()
            await wait_until(lambda: server.hanging == STREAMS)
            assert last == opened_at
            stalled = {
                line.split()[0] for line in watchdog.stalled(time.monotonic() + WATCH_TIMEOUT_S)
            }
            assert STREAMS == stalled

    asyncio.run(main())


def test_child_resources_are_watched_with_label_selector(tmp_path: Path) -> None:
    """Unrelated pods are neither listed nor watched. The Fauna kinds need no selector."""

    async def main() -> dict[str, set[str]]:
        async with watching(tmp_path) as (server, _, metrics):
            await wait_until(lambda: len(metrics.stream_times) == len(STREAMS))
            return server.selectors

    selectors = asyncio.run(main())
    children = {"pods", "persistentvolumeclaims", "jobs", "secrets"}
    expected = {
        path: {"fauna.dev/cluster" if path.rpartition("/")[2] in children else ""}
        for path in STREAMS
    }
    assert expected == selectors


def test_events_are_handled_on_the_event_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The work queue and the change tracker are not thread-safe."""
    threads: list[threading.Thread] = []
    monkeypatch.setattr(
        EventHandler, "enqueue", lambda *_, **__: threads.append(threading.current_thread())
    )
    base, plural = PATHS["FaunaCluster"]
    metadata = {"namespace": NAMESPACE, "name": "orders", "uid": "u-1", "resourceVersion": "7"}

    async def main() -> None:
        async with watching(tmp_path) as (server, _, __):
            server.items[f"{base}/namespaces/{NAMESPACE}/{plural}"] = [{"metadata": metadata}]
            await wait_until(lambda: bool(threads))

    asyncio.run(main())

    assert {threading.current_thread()} == set(threads)


def test_each_handler_reports_the_kind_that_it_watches(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each object is named after its kind. A child without an owner label is ignored."""
    reported: list[tuple[str, str]] = []
    monkeypatch.setattr(
        EventHandler,
        "enqueue",
        lambda _, kind, item, **__: reported.append((kind, item["metadata"]["name"])),
    )

    def item(name: str, labels: dict[str, str]) -> dict[str, Any]:
        identity = {"namespace": NAMESPACE, "name": name, "uid": name, "resourceVersion": "7"}
        return {"metadata": {**identity, "labels": labels}}

    async def main() -> None:
        async with watching(tmp_path) as (server, _, metrics):
            for kind in WATCHED_KINDS:
                base, plural = PATHS[kind]
                items = [item(kind, {})]
                if kind in WATCHED_CHILD_KINDS:
                    items = [item(f"other-{kind}", {}), item(kind, {"fauna.dev/cluster": "orders"})]
                server.items[f"{base}/namespaces/{NAMESPACE}/{plural}"] = items
            await wait_until(lambda: len(metrics.stream_times) == len(STREAMS))
            await wait_until(lambda: len(reported) >= len(WATCHED_KINDS))

    asyncio.run(main())

    assert sorted((kind, kind) for kind in WATCHED_KINDS) == sorted(reported)


def test_kopf_receives_only_outlines_and_a_new_watch_asks_for_a_list(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    received: list[Any] = []
    monkeypatch.setattr(EventHandler, "enqueue", lambda _, __, item, **___: received.append(item))
    handler = EventHandler(WorkQueue({}), ChangeTracker())
    base, plural = PATHS["FaunaBackup"]
    metadata = {"namespace": NAMESPACE, "name": "b", "uid": "u-1", "resourceVersion": "7"}
    spec = {"clusterRef": {"name": "orders"}}
    large = {
        "metadata": {**metadata, "annotations": {"a": "a" * 200_000}},
        "spec": {**spec, "podTemplate": [{}] * 100_000},
    }

    async def main() -> dict[str, str]:
        async with watching(tmp_path, handler) as (server, _, metrics):
            server.items[f"{base}/namespaces/{NAMESPACE}/{plural}"] = [large]
            await wait_until(lambda: bool(received) and len(metrics.stream_times) == len(STREAMS))
            return server.accepted

    accepted = asyncio.run(main())

    assert [{"metadata": metadata, "spec": spec}] == received
    assert handler.needs_list.is_set()
    assert {PATHS[kind][1] for kind in WATCHED_CHILD_KINDS} == {
        path.rpartition("/")[2] for path, each in accepted.items() if "PartialObject" in each
    }


def test_api_server_certificate_needs_no_key_identifiers(tmp_path: Path) -> None:
    """kubectl accepts such a certificate, but the default context of Python rejects it."""
    tls = context_without_key_identifiers(tmp_path)

    async def main() -> None:
        async with watching(tmp_path, tls=tls) as (server, _, _):
            async with await connect(str(tmp_path / "kubeconfig")) as client:
                assert await Kube(client).get("Lease", NAMESPACE, "absent") is None
            await wait_until(lambda: set(server.opened) == STREAMS)

    asyncio.run(main())
