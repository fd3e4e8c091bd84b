"""Tests that clients without a valid secret, and floods of frames, cannot crowd out others."""

import contextlib
import gc
import socket
from collections.abc import Iterator

import h2.errors
import h2.events
import hpack
import httpx
import pytest
from hyperframe.frame import ContinuationFrame, HeadersFrame, PingFrame, RstStreamFrame

from faunadb.api.limits import MIB, Limits
from faunadb.api.transport import intake
from faunadb.api.transport.http1 import Http1
from faunadb.api.transport.http2 import Http2
from faunadb.api.transport.http_request import HttpRequest
from faunadb.model.codec import QueryResponse
from faunadb.net import turn_queue
from faunadb.node.tenants.budget import MemoryBudget
from support.http_client import (
    HANG_S,
    H2Client,
    assert_still_serving,
    connected,
    http1_head,
    http1_query,
    until_closed,
    wait_until,
)
from support.http_server import ServerThread, query_body, running_server

KEY = "fn" + "A" * 38
REJECTED = QueryResponse(401, b"{}", "", 0, 0)
CLOSE = b"connection: close\r\n"
PING = [(":method", "GET"), (":path", "/ping"), (":scheme", "http"), (":authority", "x")]


def send(sock: socket.socket, data: bytes) -> None:
    with contextlib.suppress(ConnectionError):
        sock.sendall(data)


@pytest.mark.parametrize("secret", ["", "wrong", KEY])
@pytest.mark.parametrize("extra", [b"", b"expect: 100-continue\r\n"])
def test_invalid_secret_is_rejected_before_the_body_is_sent(
    server: ServerThread, secret: str, extra: bytes
) -> None:
    server.database.knows_keys, server.database.outcome = False, REJECTED
    with connected(server) as sock:
        sock.sendall(http1_head(8 * MIB, secret, extra))
        assert until_closed(sock).startswith(b"HTTP/1.1 401")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("framing", ["content-length", "chunked", "HTTP/2", "HTTP/2 chunked"])
@pytest.mark.parametrize("is_valid", [False, True])
def test_large_body_waits_until_its_secret_is_verified(
    server: ServerThread, framing: str, is_valid: bool
) -> None:
    """The member does not know the key yet, and the client sends everything before it reads."""
    database, state = server.database, server.http_server.state
    database.knows_keys, database.outcome = False, None if is_valid else REJECTED
    held_bytes, submit = [], database.submit

    def submit_later(call: object) -> None:
        def proceed() -> None:
            held_bytes.append(state.bodies_bytes + state.input.anonymous_bytes)
            submit(call)

        server._loop.call_later(0.05, proceed)

    database.submit = submit_later
    body, http2 = query_body("x" * 2 * MIB), "HTTP/2" in framing
    with httpx.Client(http1=not http2, http2=http2, timeout=HANG_S) as client:
        response = client.post(
            f"{server.url}/query/1",
            headers={"authorization": f"Bearer {KEY}"},
            content=iter([body]) if "chunked" in framing else body,
        )

    assert (200 if is_valid else 401) == response.status_code
    assert held_bytes[0] < MIB // 2
    assert [True, False][: 1 + is_valid] == [query.is_probe for query in database.queries]
    wait_until(lambda: (state.bodies_bytes, state.input.anonymous_bytes) == (0, 0))


def test_small_requests_have_room_when_large_uploads_hold_the_budget() -> None:
    with running_server(memory=MemoryBudget(100_000)) as server, connected(server) as large:
        large.sendall(http1_head(100_001) + b"x" * 100_000)
        wait_until(lambda: server.http_server.state.bodies_bytes == 100_000)
        with connected(server) as small:
            small.sendall(http1_query("1", CLOSE))
            assert until_closed(small).startswith(b"HTTP/1.1 200")


def test_slow_authenticated_upload_may_exceed_the_request_and_idle_timeouts() -> None:
    body = query_body("x" * 140_000)
    with running_server(Limits(request_s=10, idle_s=5)) as server:
        state, clock_s = server.http_server.state, [0.0]
        state.now_s = lambda: clock_s[0]
        with connected(server) as sock:
            sock.sendall(http1_head(len(body), extra=CLOSE))
            for end in range(10_000, len(body), 10_000):
                sock.sendall(body[end - 10_000 : end])
                wait_until(lambda end=end: state.bodies_bytes == end)
                clock_s[0] += 2
                server.on_loop(server.http_server._sweep_once)
            sock.sendall(body[end:])
            assert until_closed(sock).startswith(b"HTTP/1.1 200")


def test_anonymous_connections_are_evicted_and_authenticated_ones_are_kept() -> None:
    with running_server(Limits(connections_max=6)) as server, contextlib.ExitStack() as stack:
        pool = [stack.enter_context(connected(server)) for _ in range(3)]
        for sock in pool:
            sock.sendall(http1_query())
            assert sock.recv(65536).startswith(b"HTTP/1.1 200")
        for _ in range(30):
            send(stack.enter_context(connected(server)), http1_head(9, "wrong"))

        for sock in (*pool, stack.enter_context(connected(server))):
            sock.sendall(http1_query("1", CLOSE))
            assert until_closed(sock).startswith(b"HTTP/1.1 200")


@pytest.mark.parametrize(
    "partial",
    [b"GET /ping HTTP/1.1\r\nx: " + b"a" * 30_000, http1_head(16_000, "wrong") + b"x" * 15_999],
    ids=["headers", "body"],
)
def test_anonymous_connections_share_one_memory_limit(partial: bytes) -> None:
    """Those that hold the most are dropped, and an idle one holds nothing."""
    limits = Limits(anonymous_bytes_max=100_000)
    with running_server(limits) as server, contextlib.ExitStack() as stack:
        state, idle = server.http_server.state, stack.enter_context(connected(server))
        for _ in range(20):
            send(stack.enter_context(connected(server)), partial)
        wait_until(lambda: state.input.dropped_total >= 14)

        assert 0 == state.bodies_bytes
        idle.sendall(http1_query("1", CLOSE))
        assert until_closed(idle).startswith(b"HTTP/1.1 200")
        stack.close()
        wait_until(lambda: state.input.anonymous_bytes == 0)


@pytest.mark.slow
def test_buffers_of_a_closed_connection_are_freed_without_the_garbage_collector(
    server: ServerThread,
) -> None:
    """A member collects its oldest generation very rarely."""

    def count() -> int:
        return sum(type(each) in (Http1, Http2, HttpRequest) for each in gc.get_objects())

    gc.collect()
    gc.disable()
    try:
        before = count()
        with connected(server) as http1, connected(server) as http2:
            http1.sendall(http1_head(1, "wrong") + b"x" + http1_head(9, "wrong"))
            http1.recv(65536)
            client = H2Client(http2)
            client.begin()
            client.send_query()
            client.flush()
            client.receive_until(h2.events.StreamEnded)
        wait_until(lambda: count() <= before)
    finally:
        gc.enable()


def header_frames(stream_id: int, block: bytes) -> bytes:
    return HeadersFrame(stream_id, block, flags=["END_HEADERS", "END_STREAM"]).serialize()


def expansion(references: int) -> Iterator[bytes]:
    """Yield header blocks in which each byte of `references` expands to 4,000 bytes."""
    encoder = hpack.Encoder()
    while True:
        yield encoder.encode([*PING, *[("x", "a" * 4000)] * references], huffman=False)


def rapid_resets(count: int, references: int = 0) -> bytes:
    return b"".join(
        header_frames(stream_id, block) + RstStreamFrame(stream_id, 8).serialize()
        for stream_id, block in zip(range(1, 2 * count, 2), expansion(references), strict=False)
    )


FLOODS = {
    "rapid reset": lambda: rapid_resets(200),
    "ping": lambda: PingFrame(0).serialize() * 200,
    "large continuations": lambda: (
        HeadersFrame(1, b"").serialize() + ContinuationFrame(1, bytes(16_000)).serialize() * 3
    ),
    "empty continuations": lambda: (
        HeadersFrame(1, b"").serialize() + ContinuationFrame(1, b"").serialize() * 70
    ),
    "HPACK expansion": lambda: header_frames(1, next(expansion(10_000))),
    "unfinished header block": lambda: HeadersFrame(1, b"\x82").serialize(),
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("flood", FLOODS)
def test_http2_flood_closes_the_connection(flood: str) -> None:
    limits = Limits(anonymous_frames_max=50, request_s=0.1 if "unfinished" in flood else 30)
    with running_server(limits) as server, connected(server) as sock:
        H2Client(sock).begin()
        send(sock, FLOODS[flood]())
        until_closed(sock)
        assert_still_serving(server)
        wait_until(lambda: server.http_server.state.input.anonymous_bytes == 0)


@pytest.mark.parametrize("is_authenticated", [False, True])
def test_http2_flood_is_spread_over_iterations_of_the_event_loop(
    server: ServerThread, is_authenticated: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """All of it arrives in one read. On the parser's clock, each request takes a millisecond."""
    state, batches = server.http_server.state, [0]
    for module in (intake, turn_queue):
        monkeypatch.setattr(module, "monotonic", lambda: state.requests_total / 1000)

    def ping(_scope: str) -> bool:
        if not batches[-1]:
            server._loop.call_soon(batches.append, 0)  # runs in the next iteration
        batches[-1] += 1
        return True

    server.database.ping = ping
    with connected(server) as sock:
        client = H2Client(sock)
        client.begin()
        if is_authenticated:
            client.send_query()
            client.flush()
            client.receive_until(h2.events.StreamEnded)
        frames = b"".join(
            header_frames(stream_id, block)
            for stream_id, block in zip(range(3, 403, 2), expansion(7), strict=False)
        )
        sock.sendall(frames)
        wait_until(lambda: sum(batches) == 200)

    assert max(batches) <= 50


def test_client_cannot_enlarge_the_table_of_response_headers(server: ServerThread) -> None:
    with connected(server) as sock:
        client = H2Client(sock)
        client.begin()
        client.h2.update_settings({1: 2**31})
        client.h2.decoder.max_allowed_table_size = 2**31
        client.send_query()
        client.flush()
        client.receive_until(h2.events.StreamEnded)

        assert 4096 == client.h2.decoder.header_table_size
