"""Tests that the client port cancels abandoned queries and shares its budgets between tenants.

The fake database numbers a tenant by the length of its name.
"""

import asyncio
import contextlib
import socket
from unittest import mock

import h2.connection
import httpx
import pytest

from faunadb.api.limits import MIB, Limits
from faunadb.api.transport import http2
from faunadb.errors import RateLimited
from faunadb.node.tenants.budget import MemoryBudget
from support.http_client import (
    H2Client,
    connected,
    http1_head,
    http1_query,
    until_closed,
    wait_until,
)
from support.http_server import FakeDatabase, ServerThread, query_body, running_server
from support.memory_connection import MemoryConnection, memory_server

HOSTILE, OTHER = "secret:a:admin", "secret:bb:admin"


def post(server: ServerThread, secret: str, body: bytes, path: str = "/query/1") -> httpx.Response:
    headers = {"authorization": f"Bearer {secret}"}
    return httpx.post(server.url + path, content=body, headers=headers, timeout=30, trust_env=False)


def test_closing_an_http1_connection_cancels_its_query() -> None:
    with running_server() as server:
        server.database.held = []
        with connected(server) as sock:
            sock.sendall(http1_query())
        wait_until(lambda: bool(server.database.cancelled))


def test_half_closed_connection_gets_an_intact_response() -> None:
    with running_server() as server, connected(server) as sock:
        server.database.held = []
        sock.sendall(http1_query())
        sock.shutdown(socket.SHUT_WR)
        probed = sock.recv(1) + sock.recv(1)

        server.release_held()

        assert (probed + until_closed(sock)).startswith(b"HTTP/1.1 200 OK\r\n")
        assert not server.database.cancelled


def test_resetting_an_http2_stream_cancels_only_its_query() -> None:
    with running_server() as server, connected(server) as sock:
        server.database.held = []
        client = H2Client(sock)
        client.begin()
        client.send_query("1")
        client.h2.reset_stream(client.send_query("2"))
        client.flush()

        wait_until(lambda: bool(server.database.cancelled))
        assert server.database.queries[1:] == server.database.cancelled


@pytest.mark.parametrize("path", ["/query/1", "/feed/1", "/stream/1", "/schema/1/update"])
def test_exceeded_rate_is_429_with_retry_after(path: str) -> None:
    with running_server() as server:
        server.database.outcome = RateLimited("too fast", retry_after_s=1.2)
        if "schema" in path:
            headers = {"authorization": "Bearer secret"}
            response = httpx.get(f"{server.url}/schema/1/files", headers=headers, trust_env=False)
        else:
            response = post(server, "secret", b'{"token":"t"}', path)

        assert (429, "2") == (response.status_code, response.headers["retry-after"])


def test_unfinished_uploads_leave_room_for_another_tenant() -> None:
    with (
        running_server(memory=MemoryBudget(4 * MIB)) as server,
        contextlib.ExitStack() as stack,
    ):
        for count in range(1, 5):
            sock = stack.enter_context(connected(server))
            sock.sendall(http1_head(MIB + 1, HOSTILE) + b" " * MIB)
            held_bytes = min(count, 2) * MIB
            wait_until(lambda: server.http_server.state.bodies_bytes >= held_bytes)  # noqa: B023
            if count > 2:
                assert sock.recv(12).endswith(b"429")

        assert 200 == post(server, OTHER, query_body("1") + b" " * MIB).status_code


def test_tenant_with_every_connection_cannot_lock_out_another() -> None:
    body = query_body("1")
    with running_server(Limits(connections_max=12)) as server, contextlib.ExitStack() as stack:
        for _ in range(12):
            sock = stack.enter_context(connected(server))
            sock.sendall(http1_head(len(body), HOSTILE) + body)
            assert sock.recv(12).endswith(b"200")

        assert 200 == post(server, OTHER, body).status_code


def test_backlogs_of_a_tenants_streams_leave_room_for_another_tenant() -> None:
    """Each backlog is within its own limit. Together they could exhaust the member's memory."""
    body, database = b'{"token":"t"}', FakeDatabase()

    async def main() -> None:
        async with memory_server(database, Limits(streams_changes_max=400)) as server:
            connections = [MemoryConnection(server) for _ in range(11)]
            for connection, secret in zip(connections, [HOSTILE] * 10 + [OTHER], strict=True):
                head = http1_head(len(body), secret).replace(b"/query/", b"/stream/")
                await connection.send(head + body)
            streams = server.state.streams

            database.apply_write(1001, *range(100))
            assert 300 == streams.backlogs.used
            counts = [0] * 11
            while counts != [100] * 11:  # the other streams catch up as memory becomes free
                streams.sweep(streams.now_s())
                await asyncio.sleep(0)
                assert streams.backlogs.used <= 400
                for number, connection in enumerate(connections):
                    output = connection.take()
                    assert b'"error"' not in output
                    counts[number] += output.count(b'"add"')

            assert 0 == streams.backlogs.used

    asyncio.run(main())


def stream_request(version: int, secret: str) -> bytes:
    body = b'{"token":"t"}'
    if version == 1:
        return http1_head(len(body), secret).replace(b"/query/", b"/stream/") + body
    client = h2.connection.H2Connection()
    client.initiate_connection()
    pseudo = {":method": "POST", ":scheme": "http", ":authority": "x", ":path": "/stream/1"}
    client.send_headers(1, [*pseudo.items(), ("authorization", f"Bearer {secret}")])
    client.send_data(1, body, end_stream=True)
    return client.data_to_send()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize(("secret", "share"), [("secret", 30), (HOSTILE, 20)])
def test_subscription_beyond_the_share_is_refused_and_leaves_room_for_queries(
    version: int, secret: str, share: int
) -> None:
    async def main() -> None:
        async with memory_server(FakeDatabase(), Limits(connections_max=32)) as server:
            budgets = server.state.input
            for _ in range(share + 1):
                last = MemoryConnection(server)
                await last.send(stream_request(version, secret))
            async with asyncio.timeout(10):
                while b"used up its share of the 30 connections" not in last.take():  # noqa: ASYNC110
                    await asyncio.sleep(0)
            backend = MemoryConnection(server)
            await backend.send(http1_head(len(query_body("1")), secret) + query_body("1"))

            assert share == server.state.streams.count
            assert 1 == budgets.subscriptions_refused_total
            assert backend._protocol._intake.is_authenticated
        assert 0 == budgets.subscribers.used

    with mock.patch.object(http2, "_HOLD_S", 0):
        asyncio.run(main())
