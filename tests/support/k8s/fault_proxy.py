"""A fault-injecting HTTP proxy between an operator process and a real API server.

Requests randomly fail with 409, 429 or 500, receive a stale response, or receive none. A write may
take effect although the response is 500. Watches lose events. The faults are chosen by a seeded
random generator. Lease requests are exempt, because losing the Lease only makes the operator exit.

Note: a stale response replays an earlier response to the same request, so the first request for a
path is never stale.
"""

import asyncio
import json
import random
import ssl
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import aiohttp
from aiohttp import web

from support.k8s.apiserver import ApiServer

HANG_S = 11.0  # longer than the operator's request timeout
RESPONSES_KEPT = 4
# A reconcile makes about a dozen reads, and about half of all reconciles should succeed.
FAULTS_PER_THOUSAND = {
    "409": 50,
    "429": 10,
    "500": 10,
    "500 after write": 40,
    "stale": 20,
    "disconnect": 10,
    "hang": 2,
}
LOST_EVENTS_PERCENT = 25
WRITES = frozenset({"POST", "PUT", "PATCH", "DELETE"})
# Tests assert that each of these faults occurred. Any that has not occurred after
# `FORCED_AFTER_WRITES` writes is injected into the next request to which it can apply.
GUARANTEED = ("409", "500 after write", "stale", "429", "500", "disconnect")
FORCED_AFTER_WRITES = 20
FORWARDED_HEADERS = ("Accept", "Content-Type")


@dataclass
class FaultProxy:
    """The proxy's request handler. `injected` counts the faults by name."""

    api_server: ApiServer
    rng: random.Random
    session: aiohttp.ClientSession
    injected: Counter[str] = field(default_factory=Counter)
    enabled: bool = True  # False forwards everything unchanged
    writes: int = 0
    past_responses: dict[str, list[bytes]] = field(default_factory=dict)

    async def serve(self, request: web.Request) -> web.StreamResponse:
        """Forward a request or inject a fault into it."""
        if "watch" in request.query:
            return await self._watch(request)
        fault = self._choose_fault(request)
        self.injected[fault or "none"] += 1
        match fault:
            case "409" | "429" | "500":
                return _failure(int(fault))
            case "stale":
                stale_body = self.rng.choice(self.past_responses[_cache_key(request)])
                return web.Response(body=stale_body, content_type="application/json")
            case "hang":
                await asyncio.sleep(HANG_S)
        if fault in ("disconnect", "hang"):
            assert request.transport is not None
            request.transport.abort()
            return web.Response()
        async with self._forward(request) as upstream:
            body = await upstream.read()
        if fault == "500 after write":
            return _failure(500)
        if request.method == "GET" and upstream.status == 200:
            kept = self.past_responses.setdefault(_cache_key(request), [])
            kept.append(body)
            del kept[:-RESPONSES_KEPT]
        kind = upstream.headers.get("Content-Type", "application/json")
        return web.Response(status=upstream.status, body=body, headers={"Content-Type": kind})

    def _choose_fault(self, request: web.Request) -> str:
        """Return the name of the fault to inject into a request, or "" for none."""
        ours = "/apis/fauna.dev/" in request.path or "/namespaces/" in request.path
        if not self.enabled or not ours or "/leases" in request.path:
            return ""
        fault, roll = "", self.rng.randrange(1000)
        for name, share in FAULTS_PER_THOUSAND.items():
            if 0 <= roll < share:
                fault = name
            roll -= share
        writes = request.method in WRITES
        self.writes += writes
        possible = {
            "409": writes,
            "500 after write": writes,
            "stale": not writes and _cache_key(request) in self.past_responses,
        }
        overdue = [
            name for name in GUARANTEED if not self.injected[name] and possible.get(name, True)
        ]
        if overdue and self.writes >= FORCED_AFTER_WRITES:
            return overdue[0]
        return fault if possible.get(fault, True) else ""

    async def _watch(self, request: web.Request) -> web.StreamResponse:
        """Forward a watch stream, dropping some of its events."""
        async with self._forward(request) as upstream:
            response = web.StreamResponse(status=upstream.status)
            await response.prepare(request)
            while line := await upstream.content.readline():
                event_type = json.loads(line).get("type")
                event = event_type in ("ADDED", "MODIFIED", "DELETED")
                if self.enabled and event and self.rng.randrange(100) < LOST_EVENTS_PERCENT:
                    self.injected["event lost"] += 1
                    continue
                await response.write(line)
        return response

    @asynccontextmanager
    async def _forward(self, request: web.Request) -> AsyncIterator[aiohttp.ClientResponse]:
        kept = {
            name: request.headers[name] for name in FORWARDED_HEADERS if name in request.headers
        }
        async with self.session.request(
            request.method,
            f"{self.api_server.address}{request.path_qs}",
            data=await request.read() or None,
            headers={**kept, "Authorization": "Bearer program-token"},
        ) as upstream:
            yield upstream


@asynccontextmanager
async def fault_proxy(api_server: ApiServer, seed: int) -> AsyncIterator[tuple[FaultProxy, str]]:
    """Run a proxy for the duration of the block. Yields the proxy and its URL."""
    certificate = api_server.folder / "certificates" / "apiserver.crt"
    connector = aiohttp.TCPConnector(limit=0, ssl=ssl.create_default_context(cafile=certificate))
    async with aiohttp.ClientSession(connector=connector, read_bufsize=2**22) as session:
        proxy = FaultProxy(api_server, random.Random(seed), session)
        application = web.Application()
        application.add_routes([web.route("*", "/{path:.*}", proxy.serve)])
        runner = web.AppRunner(application, access_log=None, shutdown_timeout=0.1)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        try:
            yield proxy, f"http://127.0.0.1:{runner.addresses[0][1]}"
        finally:
            await runner.cleanup()


def _cache_key(request: web.Request) -> str:
    return f"{request.path_qs} {request.headers.get('Accept')}"


def _failure(status: int) -> web.Response:
    headers = {"Retry-After": "1"} if status == 429 else {}
    body = {"kind": "Status", "message": "injected fault", "code": status}
    return web.json_response(body, status=status, headers=headers)
