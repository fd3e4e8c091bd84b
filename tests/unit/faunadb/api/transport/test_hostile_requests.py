"""Tests that a hostile request holds no memory or slot outside the limits of the client port."""

import asyncio
import base64
import gc
import tracemalloc
from unittest.mock import patch

import h2.connection
import pytest
from hyperframe.frame import SettingsFrame

from faunadb.api.limits import MIB
from faunadb.api.transport.http_request import THROTTLE_S
from faunadb.api.transport.server import HttpServer
from faunadb.node.tenants.budget import MemoryBudget
from support.http_client import (
    H2Client,
    connected,
    http1_head,
    http1_query,
    until_closed,
    wait_until,
)
from support.http_server import FakeDatabase, query_body, running_server
from support.memory_connection import MemoryConnection, memory_server

PSEUDO = [(":method", "POST"), (":scheme", "http"), (":authority", "x")]
WINDOW_MAX = 2**31 - 1


def jwt_request(payload: bytes) -> bytes:
    parts = [b'{"alg":"RS256"}', payload, b"signature"]
    return http1_head(0, ".".join(base64.urlsafe_b64encode(p).decode().rstrip("=") for p in parts))


async def status_of(server: HttpServer, request: bytes) -> int:
    connection = MemoryConnection(server)
    await connection.send(request)
    await asyncio.sleep(2 * THROTTLE_S)  # timers run in order, so a throttled response comes first
    return int(connection.take()[9:12] or 0)


def test_jwt_that_is_not_utf8_is_unauthorized() -> None:
    async def main() -> None:
        async with memory_server(FakeDatabase()) as server:
            assert 401 == await status_of(server, jwt_request(b'{"iss":"\xff","aud":"a","exp":1}'))
            assert 0 == server.state.gate.pending

    asyncio.run(main())


@pytest.mark.parametrize("digits", [30, 5000])
def test_attempt_that_cannot_be_forwarded_is_rejected(digits: int) -> None:
    """A number above 64 bits cannot be encoded, which would terminate the forwarding member."""
    headers = b"x-fauna-request-id: 17-%b\r\nx-fauna-request-attempt: 000000001%b\r\n"

    async def main() -> None:
        async with memory_server(FakeDatabase()) as server:
            request = http1_query(extra=headers % (b"0f" * 16, b"9" * digits))
            assert 400 == await status_of(server, request)

    asyncio.run(main())


@pytest.mark.parametrize(
    ("broken", "request_bytes"),
    [
        ("faunadb.api.auth.jwt.parse_token", jwt_request(b"{}")),
        ("faunadb.api.endpoints.query.read_options", http1_query()),
        ("faunadb.api.endpoints.query.read_options", http1_head(0, "fn" + "A" * 38)),
    ],
    ids=["authentication", "route", "route after a probe"],
)
@pytest.mark.injects("request")
def test_bug_in_a_route_is_500_and_releases_the_request(
    monkeypatch: pytest.MonkeyPatch,
    contained_failures: list[object],
    broken: str,
    request_bytes: bytes,
) -> None:
    """After a probe the route runs in a callback of the member."""
    monkeypatch.setattr(broken, lambda _: 1 // 0)
    database = FakeDatabase()
    database.knows_keys, database.held = False, []

    async def main() -> None:
        async with memory_server(database) as server:
            connection = MemoryConnection(server)
            await connection.send(request_bytes)
            for query, reply in zip(database.queries, database.held or [], strict=True):
                reply(database.evaluate(query))

            assert connection.take().startswith(b"HTTP/1.1 500")
            assert (0, 1) == (server.state.gate.pending, len(contained_failures))

    asyncio.run(main())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "secret", "body"),
    [
        ("/query/1", "wrong", b""),
        ("/query/1", "secret", query_body("1")),
        ("/stream/1", "secret", b'{"token":"t"}'),
    ],
    ids=["anonymous", "query", "stream"],
)
def test_unread_http2_response_does_not_keep_its_request(
    path: str, secret: str, body: bytes
) -> None:
    """The request's memory is no longer counted once it has a response."""
    database, client, count = FakeDatabase(), h2.connection.H2Connection(), 15
    headers = [*PSEUDO, (":path", path), ("authorization", f"Bearer {secret}"), ("x", "y" * 16_000)]
    client.initiate_connection()
    client.update_settings({SettingsFrame.INITIAL_WINDOW_SIZE: 0})
    for stream_id in range(1, 2 * count, 2):
        client.send_headers(stream_id, headers)
        client.send_data(stream_id, body, end_stream=True)
    data = client.data_to_send()

    async def main() -> None:
        async with memory_server(database) as server:
            connection = MemoryConnection(server)
            tracemalloc.start()
            try:
                await connection.send(data)
                await asyncio.sleep(2 * THROTTLE_S)
                gc.collect()
                sizes = [trace.size for trace in tracemalloc.take_snapshot().traces]
            finally:
                tracemalloc.stop()
            assert (count, False) == (server.state.requests_total, connection.is_closed)
            assert sum(16_000 <= size < 16_100 for size in sizes) <= 1

    asyncio.run(main())


def test_http2_responses_in_the_write_buffer_count_as_unread() -> None:
    """With a large window, the responses do not wait in the HTTP/2 library."""
    with running_server(memory=MemoryBudget(MIB)) as server, connected(server, 4096) as sock:
        server.database.held, server.database.padding = [], 8 * MIB
        server.database.history = [(1001, 0, 1)]
        client = H2Client(sock)
        client.begin(WINDOW_MAX)
        client.h2.increment_flow_control_window(WINDOW_MAX - 65_535)
        for stream_id in (1, 3, 5):
            headers = [*PSEUDO, (":path", "/feed/1"), ("authorization", "Bearer secret")]
            client.h2.send_headers(stream_id, headers)
            client.h2.send_data(stream_id, b'{"token":"t"}', end_stream=True)
        client.flush()
        wait_until(lambda: len(server.database.queries) == 3)

        server.release_held()

        wait_until(lambda: server.http_server.state.connections == 0)
        assert 0 == server.http_server.state.input.unsent_bytes


def test_blank_lines_are_not_remembered_as_the_head_that_follows_them() -> None:
    """Another client could otherwise repeat that request, with its secret, by sending them."""
    blank = b"\r\n\r\r\n\r\n"
    request = b"GET /cluster/1 HTTP/1.1\r\nauthorization: Bearer secret\r\n\r\n"

    async def main() -> None:
        async with memory_server(FakeDatabase()) as server:
            assert 200 == await status_of(server, blank + request)
            assert 200 != await status_of(server, blank)

    asyncio.run(main())


def test_http2_response_counts_in_full_until_its_last_byte_is_sent() -> None:
    """The library frees a body only then, and the client's window can hold back one byte."""
    client = h2.connection.H2Connection()
    client.initiate_connection()
    client.update_settings({SettingsFrame.INITIAL_WINDOW_SIZE: 10_000})
    client.send_headers(1, [*PSEUDO, (":path", "/query/1"), ("authorization", "Bearer secret")])
    client.send_data(1, query_body("x" * 10_000), end_stream=True)

    async def main() -> None:
        async with memory_server(FakeDatabase()) as server:
            connection = MemoryConnection(server)
            await connection.send(client.data_to_send())
            assert server.state.input.unsent_bytes > 10_000

            client.increment_flow_control_window(10_000, 1)
            await connection.send(client.data_to_send())
            assert 0 == server.state.input.unsent_bytes

    asyncio.run(main())


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("header", "following"), [(b"connection: close\r\n", b""), (b"", b"malformed\r\n\r\n")]
)
def test_connection_closes_only_after_all_pieces_of_a_large_response(
    header: bytes, following: bytes
) -> None:
    text = "x" * 7_000_000
    with running_server() as server, connected(server) as sock:
        sock.sendall(http1_query(text, header) + following)
        wait_until(lambda: bool(server.database.queries))

        assert text.encode() in until_closed(sock)


def test_failed_sweep_does_not_end_the_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("faunadb.api.transport.server._SWEEP_S", 0)

    async def main() -> None:
        async with memory_server(FakeDatabase()) as server:
            asyncio.get_running_loop().set_exception_handler(lambda *_: None)
            with patch.object(server.state.live, "sweep", side_effect=KeyError) as sweep:
                with pytest.raises(KeyError):
                    server._sweep()
                for _ in range(10):
                    await asyncio.sleep(0)

            assert sweep.call_count > 2

    asyncio.run(main())
