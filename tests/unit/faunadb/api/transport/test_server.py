"""Tests of the HTTP server over real sockets: HTTP/1.1, HTTP/2, limits and misbehaving clients."""

import contextlib
import json
import random
import re
import socket
import time
from collections.abc import Iterator

import h2.config
import h2.connection
import h2.events
import h2.settings
import httpx
import pytest
from fauna import fql
from fauna.client import Client
from fauna.errors import AuthenticationError, QueryCheckError

from faunadb.api.limits import Limits
from faunadb.errors import Overloaded
from faunadb.model.codec import QueryResponse
from faunadb.node.tenants.budget import MemoryBudget
from support.effort import fuzz_inputs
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

FUZZ = fuzz_inputs(150)
UPGRADE = b"connection: upgrade\r\nupgrade: h2c\r\n"
AUTH = {"authorization": "Bearer secret"}


@pytest.mark.parametrize("http2", [False, True])
def test_query_works_over_both_protocols(server: ServerThread, http2: bool) -> None:
    with httpx.Client(http1=not http2, http2=http2, timeout=HANG_S) as client:
        response = client.post(f"{server.url}/query/1", headers=AUTH, content=query_body("1 + 1"))

    assert 200 == response.status_code
    assert ("HTTP/2" if http2 else "HTTP/1.1") == response.http_version
    body = response.json()
    assert ["1 + 1"] == body["data"]
    assert 1_700_000_000_000_001 == body["txn_ts"]
    assert 1_600_000_000_000_000 == body["schema_version"]
    assert 0 == body["stats"]["read_ops"]


@pytest.mark.parametrize("http2", [False, True])
def test_official_driver_works_over_both_protocols(server: ServerThread, http2: bool) -> None:
    """The Python driver sends a composed query and decodes the response."""
    from fauna.http.httpx_client import HTTPXClient  # noqa: PLC0415 - used only in this test

    with httpx.Client(http1=not http2, http2=http2, timeout=HANG_S) as transport:
        client = Client(
            endpoint=server.url,
            secret="secret",
            http_client=HTTPXClient(transport),
            query_tags={"app": "test"},
        )
        result = client.query(fql("Person.byId(${id})", id="7"))
        assert ["Person.byId(\0" + "0\0)", "7"] == result.data
        assert {"app": "test"} == result.query_tags
        assert 1_700_000_000_000_001 == client.get_last_txn_ts()
        client.query(fql("1"))

    assert [0, 1_700_000_000_000_001] == [query.last_txn_ts for query in server.database.queries]
    assert {"tagged"} == {query.kind.format for query in server.database.queries}


def test_wrong_secret_and_untagged_value_are_rejected(server: ServerThread) -> None:
    """The official driver raises its own error type for the wrong secret."""
    client = Client(endpoint=server.url, secret="wrong")
    with contextlib.closing(client), pytest.raises(AuthenticationError):
        client.query(fql("1"))
    body = json.dumps({"query": {"fql": [{"value": 1}]}})
    response = httpx.post(f"{server.url}/query/1", headers=AUTH, content=body)
    assert 400 == response.status_code
    assert "invalid_query" == response.json()["error"]["code"]
    assert "numbers must be tagged" in response.json()["summary"]
    assert issubclass(QueryCheckError, Exception)


def test_chunked_request_body_is_accepted(server: ServerThread) -> None:

    def chunks() -> Iterator[bytes]:
        for byte in query_body("1 + 1"):
            yield bytes([byte])

    response = httpx.post(f"{server.url}/query/1", headers=AUTH, content=chunks())

    assert ["1 + 1"] == response.json()["data"]


@pytest.mark.slow
def test_pipelined_requests_are_answered_in_order(server: ServerThread) -> None:
    """A thousand requests are sent in a single write."""
    with connected(server) as sock:
        last = http1_query("999", b"connection: close\r\n")
        sock.sendall(b"".join(http1_query(str(n)) for n in range(999)) + last)
        received = until_closed(sock)

    results = [part.split(b'"],', 1)[0] for part in received.split(b'{"data":["')[1:]]
    assert [str(n).encode() for n in range(1000)] == results


def test_pipelined_request_waits_for_a_delayed_response(server: ServerThread) -> None:
    """The 400 response is delayed, and the next response must not overtake it."""
    invalid = http1_query("0", b"x-format: nonsense\r\n")
    with connected(server) as sock:
        sock.sendall(invalid + http1_query("1", b"connection: close\r\n"))
        received = until_closed(sock)

    assert [b"400", b"200"] == re.findall(rb"HTTP/1.1 (\d+)", received)


def test_client_may_half_close_after_its_request(server: ServerThread) -> None:
    with connected(server) as sock:
        sock.sendall(http1_query())
        sock.shutdown(socket.SHUT_WR)
        assert until_closed(sock).startswith(b"HTTP/1.1 200 OK\r\n")


def test_h2c_upgrade_of_a_query_is_declined(server: ServerThread) -> None:
    """Java's HTTP client offers this upgrade. It gets an HTTP/1.1 response."""
    upgrade = b"connection: upgrade, http2-settings\r\nupgrade: h2c\r\nhttp2-settings: AAM\r\n"
    with connected(server) as sock:
        sock.sendall(http1_query("1", upgrade) + http1_query("2", b"connection: close\r\n"))
        assert 2 == until_closed(sock).count(b"HTTP/1.1 200 OK")


@pytest.mark.parametrize("upgrade", [b"", b"connection: upgrade\r\nupgrade: h2c\r\n"])
def test_chunked_http_1_0_request_ends_its_connection(server: ServerThread, upgrade: bytes) -> None:
    head = b"POST /query/1 HTTP/1.0\r\nauthorization: Bearer secret\r\n" + upgrade
    head += b"connection: keep-alive\r\ntransfer-encoding: chunked\r\n\r\n"
    with socket.create_connection(("127.0.0.1", server.port), timeout=HANG_S) as sock:
        sock.sendall(head + b'd\r\n{"query":"1"}\r\n0\r\n\r\n' + http1_query("2"))
        received = sock.makefile("rb").read()

    assert received.startswith(b"HTTP/1.1 200 ")
    assert 1 == received.count(b"HTTP/1.1 ")


def test_upgrade_request_may_also_close_the_connection(server: ServerThread) -> None:
    with connected(server) as sock:
        sock.sendall(http1_query("1", b"connection: upgrade, close\r\nupgrade: websocket\r\n"))
        assert until_closed(sock).startswith(b"HTTP/1.1 200 OK\r\n")


def test_rejected_upgrade_does_not_affect_earlier_requests(server: ServerThread) -> None:
    """The earlier requests get their responses, and the rejected body is released."""
    upgrade = b"connection: upgrade\r\nupgrade: h2c\r\n" + b"x: %s\r\n" % (b"a" * 33_000)
    server.database.held = []
    with connected(server) as sock:
        sock.sendall(http1_query("1") + http1_query("2") + http1_query("3", upgrade))
        while not server.database.held:
            time.sleep(0.01)
        server.release_held()
        statuses = [part[:3] for part in until_closed(sock).split(b"HTTP/1.1 ")[1:]]
    assert [b"200", b"200", b"400"] == statuses
    assert 0 == server.http_server.state.bodies_bytes


def chunked_query(trailers: bytes) -> bytes:
    body = query_body("1")
    return (
        b"POST /query/1 HTTP/1.1\r\nauthorization: Bearer secret\r\nconnection: close\r\n"
        b"transfer-encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n%s\r\n"
    ) % (len(body), body, trailers)


def test_trailers_are_ignored(server: ServerThread) -> None:
    """A trailer cannot override the authorization or the format."""
    with connected(server) as sock:
        sock.sendall(chunked_query(b"authorization: Bearer wrong\r\nx-format: bogus\r\n"))
        assert until_closed(sock).startswith(b"HTTP/1.1 200 OK\r\n")


@pytest.mark.parametrize("line", [b"x: " + b"a" * 10**7, b"x: a\r\n" * 10**6], ids=["long", "many"])
def test_oversized_trailers_are_rejected(server: ServerThread, line: bytes) -> None:
    """One long trailer or many short ones close the connection, as oversized headers do."""
    with connected(server) as sock:
        with contextlib.suppress(ConnectionError):
            sock.sendall(chunked_query(line + b"\r\n"))
        assert until_closed(sock).startswith(b"HTTP/1.1 400 Bad Request\r\n")


def test_absolute_form_request_target_is_accepted(server: ServerThread) -> None:
    """RFC 9112, section 3.2.2, requires this of every server."""
    with connected(server) as sock:
        request = http1_query("1", b"connection: close\r\n")
        sock.sendall(request.replace(b" /query/1", b" http://x:8443/query/1"))
        assert until_closed(sock).startswith(b"HTTP/1.1 200 OK\r\n")


def test_expect_header_gets_100_continue(server: ServerThread) -> None:
    body = query_body("1")
    with connected(server) as sock:
        sock.sendall(
            b"POST /query/1 HTTP/1.1\r\nhost: x\r\nauthorization: Bearer secret\r\n"
            b"expect: 100-continue\r\nconnection: close\r\ncontent-length: %d\r\n\r\n" % len(body)
        )
        assert sock.recv(1000).startswith(b"HTTP/1.1 100")
        sock.sendall(body)
        assert until_closed(sock).startswith(b"HTTP/1.1 200")


@pytest.mark.parametrize("http2", [False, True])
def test_a_body_over_the_limit_is_413(http2: bool) -> None:
    """The body is released, and the server continues to serve other clients."""
    with (
        running_server(Limits(request_bytes_max=100_000)) as server,
        httpx.Client(http1=not http2, http2=http2, timeout=HANG_S) as client,
    ):
        response = client.post(f"{server.url}/query/1", headers=AUTH, content=b"x" * 100_001)
        assert 413 == response.status_code
        assert {
            "error": {
                "code": "request_size_exceeded",
                "message": "Request entity is too large. The limit is 100000 bytes, so split the "
                "data among several requests.",
            }
        } == response.json()
        assert_still_serving(server)
        assert 0 == server.http_server.state.bodies_bytes
        assert [] == server.database.queries


def test_a_chunked_body_over_the_limit_is_413() -> None:
    """The limit also applies to a body without a Content-Length."""
    with running_server(Limits(request_bytes_max=100_000)) as server, connected(server) as sock:
        sock.sendall(
            b"POST /query/1 HTTP/1.1\r\nauthorization: Bearer secret\r\n"
            b"transfer-encoding: chunked\r\n\r\n"
            b"ffff\r\n" + b"x" * 0xFFFF + b"\r\nffff\r\n" + b"x" * 0xFFFF + b"\r\n"
        )
        assert until_closed(sock).startswith(b"HTTP/1.1 413")
        assert 0 == server.http_server.state.bodies_bytes


def test_partial_bodies_share_one_memory_limit() -> None:
    """Clients that never finish their requests cannot exhaust memory. The next one gets 429."""
    with (
        running_server(memory=MemoryBudget(100_000)) as server,
        contextlib.ExitStack() as stack,
    ):
        head = http1_head(60_000)
        first, second = (stack.enter_context(connected(server)) for _ in range(2))
        first.sendall(head + b"x" * 50_001)
        wait_until(lambda: server.http_server.state.bodies_bytes == 50_001)
        second.sendall(head + b"x" * 50_000)
        assert until_closed(second).startswith(b"HTTP/1.1 429")
        first.close()
        wait_until(lambda: server.http_server.state.bodies_bytes == 0)


@pytest.mark.parametrize("after", [http1_query(), http1_query("1", UPGRADE), b"nonsense\r\n\r\n"])
def test_upload_without_memory_is_429_whatever_follows_it(after: bytes) -> None:
    """A pipelined request must not receive the response to the one before it."""
    with running_server(memory=MemoryBudget(500)) as server, connected(server) as sock:
        sock.sendall(http1_query("x" * 1000) + after)

        assert [b"429"] == re.findall(rb"HTTP/1.1 (\d+)", until_closed(sock))
        assert 0 == server.http_server.state.bodies_bytes


@pytest.mark.sampled(4)
@pytest.mark.parametrize(
    "sent",
    [
        b"GET /ping HTTP/1.1\r\nx: " + b"a" * 40_000 + b"\r\n\r\n",
        b"GET /ping HTTP/1.1\r\nx: " + b"a" * 400_000,
        b"GET /" + b"a" * 400_000,
        b"GET /ping HTTP/1.1\r\n" + b"a: b\r\n" * 10_000,
        b"nonsense\r\n\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + bytes(500),
        b"POST /query/1 HTTP/1.1\r\ncontent-length: 5\r\ncontent-length: 6\r\n\r\nhello",
        b"POST /query/1 HTTP/1.1\r\ncontent-length: -1\r\n\r\n",
        b"POST /query/1 HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\nzz\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"garbage" * 100,
        b"PRI * HTTP/1.1\r\n\r\n",
    ],
)
def test_malformed_http_closes_the_connection(server: ServerThread, sent: bytes) -> None:
    """The client gets 400, GOAWAY or nothing, and other clients are still served."""
    with connected(server) as sock:
        with contextlib.suppress(ConnectionError):
            sock.sendall(sent)
        received = until_closed(sock)

    assert not received or received.startswith((b"HTTP/1.1 400", b"\x00\x00"))
    assert_still_serving(server)


def test_random_bytes_do_not_affect_the_server(server: ServerThread) -> None:
    """Other clients are still served, and no connection or memory is leaked."""
    rng = random.Random(1)
    starts = [
        b"",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes.fromhex("000000040000000000"),
        b"POST /query/1 HTTP/1.1\r\n",
        http1_query(),
    ]
    for nth in range(FUZZ):
        with connected(server) as sock:
            start = starts[nth % len(starts)]
            sock.sendall(mutated(start, rng) + rng.randbytes(rng.randrange(200)))
    assert_still_serving(server)
    wait_until(lambda: server.http_server.state.connections == 0)
    assert (0, 0) == (
        server.http_server.state.bodies_bytes,
        len(server.http_server.state.in_flight),
    )


def mutated(data: bytes, rng: random.Random) -> bytes:
    changed = bytearray(data)
    if changed and rng.randrange(2):
        changed[rng.randrange(len(changed))] = rng.randrange(256)
    return bytes(changed)


@pytest.mark.slow
@pytest.mark.parametrize(
    "partial",
    [b"", b"P", b"PRI * HTTP/2.0\r\n", b"POST /query/1 HTTP/1.1\r\nx: y\r\n"],
)
def test_slowloris_client_is_dropped(partial: bytes) -> None:
    """An incomplete request times out with 408 or a closed connection."""
    with running_server(Limits(request_s=0.2, idle_s=0.2)) as server, connected(server) as sock:
        sock.sendall(partial)
        received = until_closed(sock)
        assert not received or received.startswith(b"HTTP/1.1 408")


@pytest.mark.slow
def test_idle_connection_is_closed() -> None:
    """The idle timeout applies to both protocols."""
    with running_server(Limits(idle_s=0.2)) as server:
        with connected(server) as sock:
            sock.sendall(b"GET /ping HTTP/1.1\r\nhost: x\r\n\r\n")
            assert until_closed(sock).startswith(b"HTTP/1.1 200")
        with connected(server) as sock:
            sock.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes.fromhex("000000040000000000"))
            until_closed(sock)


@pytest.mark.slow
def test_client_that_does_not_read_is_dropped() -> None:
    """Unsent responses must not accumulate without limit."""
    with running_server(Limits(write_s=0.3)) as server, connected(server, 4096) as sock:
        big = http1_query("x" * 1_000_000)
        with contextlib.suppress(ConnectionError, TimeoutError):
            for _ in range(100):
                sock.sendall(big)
        wait_until(lambda: server.http_server.state.connections == 0)
        assert len(server.database.queries) < 100
        assert 0 == server.http_server.state.bodies_bytes


@pytest.mark.slow
def test_closing_connection_with_little_unread_output_is_dropped() -> None:
    """The response fills the socket's buffers, but is too small to pause the connection."""
    with running_server(Limits(write_s=0.1)) as server, connected(server, 4096) as sock:
        wait_until(lambda: server.http_server.state.connections == 1)
        (connection,) = server.http_server._connections
        accepted = connection._paced.get_extra_info("socket")
        accepted.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        sock.sendall(http1_query("x" * 100_000, b"connection: close\r\n"))

        wait_until(lambda: server.http_server.state.connections == 0)

        wait_until(lambda: server.http_server.state.input.unsent_bytes == 0)
        assert 1 == len(server.database.queries)


def test_clients_that_do_not_read_share_one_limit() -> None:
    """Clients that are each within their own limit could still exhaust memory together."""
    with (
        running_server(memory=MemoryBudget(8_000_000)) as server,
        contextlib.ExitStack() as stack,
    ):
        server.database.outcome = QueryResponse(200, b"1" * 7_000_000, "", 1, 1)
        socks = [stack.enter_context(connected(server, 4096)) for _ in range(8)]
        for sock in socks:
            sock.sendall(http1_query())
        wait_until(lambda: server.http_server.state.connections < len(socks))
        wait_until(lambda: server.http_server.state.input.unsent_bytes <= 10_000_000)


def test_connection_over_the_limit_is_closed() -> None:
    """The existing connections are not affected, because they are authenticated."""
    with running_server(Limits(connections_max=2)) as server, contextlib.ExitStack() as stack:
        accepted = [stack.enter_context(connected(server)) for _ in range(2)]
        for sock in accepted:
            sock.sendall(http1_query())
            assert sock.recv(65536).startswith(b"HTTP/1.1 200")
        assert b"" == until_closed(stack.enter_context(connected(server)))
        for sock in accepted:
            sock.sendall(http1_query("1", b"connection: close\r\n"))
            assert until_closed(sock).startswith(b"HTTP/1.1 200")


def test_too_many_requests_in_flight_are_429() -> None:
    """The limit applies across connections, and the requests within it still complete."""
    with (
        running_server(Limits(requests_in_flight_max=1)) as server,
        contextlib.ExitStack() as stack,
    ):
        server.database.held = []
        first, second = (stack.enter_context(connected(server)) for _ in range(2))
        first.sendall(http1_query("1", b"connection: close\r\n"))
        wait_until(lambda: len(server.http_server.state.in_flight) == 1)
        second.sendall(http1_query("2", b"connection: close\r\n"))
        rejected = until_closed(second)
        assert rejected.startswith(b"HTTP/1.1 429")
        assert b"retry-after: 1\r\n" in rejected
        server.release_held()
        assert until_closed(first).startswith(b"HTTP/1.1 200")


@pytest.mark.parametrize("requests_max", [0, 1], ids=["transport", "member"])
def test_refused_retry_has_an_unknown_outcome(requests_max: int) -> None:
    head = b"connection: close\r\nx-fauna-request-id: 1-" + b"0" * 32 + b"\r\n"
    attempt = b"x-fauna-request-attempt: %d\r\n"
    with running_server(Limits(requests_in_flight_max=requests_max)) as server:
        server.database.outcome = Overloaded("Overloaded.", retry_after_s=1)
        for header, status in ((attempt % 1, 429), (attempt % 2, 503), (b"", 503)):
            with connected(server) as sock:
                sock.sendall(http1_query("1", head + header))
                response = until_closed(sock)
            assert response.startswith(b"HTTP/1.1 %d" % status)
            assert b"retry-after: 1\r\n" in response


def test_response_to_a_disconnected_client_is_discarded(server: ServerThread) -> None:
    server.database.held = []
    with connected(server) as sock:
        sock.sendall(http1_query() * 3)
        wait_until(lambda: len(server.http_server.state.in_flight) == 1)
    server.release_held()
    wait_until(lambda: len(server.http_server.state.in_flight) == 0)
    wait_until(lambda: server.http_server.state.connections == 0)
    assert 0 == server.http_server.state.bodies_bytes
    assert_still_serving(server)


def test_closing_server_accepts_connections_and_closes_each_after_a_response() -> None:
    with running_server() as server:
        server.http_server.state.closing = True
        with connected(server) as client:
            client.sendall(http1_query())
            response = until_closed(client)
        assert response.startswith(b"HTTP/1.1 200")
        assert b"connection: close" in response


def test_old_connection_is_closed_after_a_response() -> None:
    with running_server(Limits(connection_age_s=60)) as server, connected(server) as client:
        client.sendall(http1_query())
        assert b"connection: close" not in client.recv(65536)

        state = server.http_server.state
        now_s = state.now_s
        state.now_s = lambda: now_s() + 61
        client.sendall(http1_query())
        assert b"connection: close" in until_closed(client)


def test_drain_completes_pending_requests_and_closes() -> None:
    """Idle connections are closed immediately."""
    with running_server() as server, contextlib.ExitStack() as stack:
        server.database.held = []
        busy, idle = (stack.enter_context(connected(server)) for _ in range(2))
        busy.sendall(http1_query())
        wait_until(lambda: len(server.http_server.state.in_flight) == 1)
        wait_until(lambda: server.http_server.state.connections == 2)
        server.drain()
        assert b"" == until_closed(idle)
        server.release_held()
        response = until_closed(busy)
        assert response.startswith(b"HTTP/1.1 200")
        assert b"connection: close" in response


# ---------------------------------------------------------------- HTTP/2


@pytest.mark.slow
def test_http2_streams_run_concurrently(server: ServerThread) -> None:
    """A hundred requests on one connection are in flight at once."""
    server.database.held = []
    with connected(server) as sock:
        client = H2Client(sock)
        client.begin()
        for n in range(100):
            client.send_query(str(n))
        client.flush()
        wait_until(lambda: len(server.http_server.state.in_flight) == 100)
        server.release_held()
        client.receive_until(h2.events.StreamEnded, 100)


def test_pending_requests_complete_after_client_goaway() -> None:
    """The JavaScript driver sends GOAWAY after waiting five seconds (RFC 9113, section 6.8)."""
    goaway = b"\0\0\x08\x07\0" + bytes(4 + 8)
    with running_server() as server, connected(server) as sock:
        server.database.held = []
        client = H2Client(sock)
        client.begin()
        client.send_query("1")
        client.flush()
        client.receive_until(h2.events.SettingsAcknowledged)  # a late reply would get a reset
        wait_until(lambda: len(server.http_server.state.in_flight) == 1)
        sock.sendall(goaway)
        time.sleep(0.1)  # let the frame arrive
        server.release_held()
        client.receive_until(h2.events.StreamEnded)
        wait_until(lambda: server.http_server.state.connections == 0)


def test_request_body_may_follow_client_goaway(server: ServerThread) -> None:
    """A client that answers the server's GOAWAY can still be in the middle of a request."""
    goaway = b"\0\0\x08\x07\0" + bytes(4 + 8)
    with connected(server) as sock:
        client = H2Client(sock)
        client.begin()
        client.flush()
        client.send_query("1")
        frames = client.h2.data_to_send()
        headers_end = 9 + int.from_bytes(frames[:3], "big")

        sock.sendall(frames[:headers_end] + goaway + frames[headers_end:])

        client.receive_until(h2.events.StreamEnded)


def test_goaway_keeps_a_response_that_is_not_flushed_yet(server: ServerThread) -> None:
    with connected(server) as sock:
        client = H2Client(sock)
        client.begin()
        client.send_query("1")

        sock.sendall(client.h2.data_to_send() + b"\0\0\x08\x07\0" + bytes(4 + 8))

        events = client.h2.receive_data(until_closed(sock))
        assert any(isinstance(event, h2.events.StreamEnded) for event in events)


def test_response_respects_a_small_flow_control_window(server: ServerThread) -> None:
    with connected(server) as sock:
        client = H2Client(sock)
        client.begin(window=10)
        stream = client.send_query("x" * 100)
        client.flush()
        data = b""
        while not any(isinstance(event, h2.events.StreamEnded) for event in client.events):
            for event in client.receive():
                if isinstance(event, h2.events.DataReceived):
                    data += event.data or b""
                    if event.stream_ended is None:
                        client.h2.acknowledge_received_data(
                            event.flow_controlled_length or 0, stream
                        )
            client.flush()
    assert ["x" * 100] == json.loads(data)["data"]


@pytest.mark.slow
def test_client_whose_window_never_opens_is_dropped() -> None:
    with running_server(Limits(write_s=0.2)) as server, connected(server) as sock:
        client = H2Client(sock)
        client.begin(window=0)
        client.send_query("x" * 100)
        client.flush()
        until_closed(sock)
        wait_until(lambda: server.http_server.state.connections == 0)


@pytest.mark.slow
def test_unfinished_http2_request_is_reset() -> None:
    with running_server(Limits(request_s=0.2)) as server, connected(server) as sock:
        client = H2Client(sock)
        client.begin()
        stream = client.h2.get_next_available_stream_id()
        client.h2.send_headers(
            stream,
            [(":method", "POST"), (":path", "/query/1"), (":scheme", "http"), (":authority", "x")],
        )
        client.h2.send_data(stream, b"{")
        client.flush()
        client.receive_until(h2.events.StreamReset)
        wait_until(lambda: server.http_server.state.bodies_bytes == 0)


def test_rapid_resets_close_the_connection() -> None:
    """A client that keeps opening and cancelling streams causes only a limited amount of work."""
    with running_server(Limits(resets_max=20, requests_per_connection_max=10)) as server:
        server.database.held = []
        with connected(server) as sock:
            client = H2Client(sock)
            client.begin()
            with contextlib.suppress(ConnectionError):
                for _ in range(50):
                    stream = client.send_query()
                    client.h2.reset_stream(stream)
                    client.flush()
            until_closed(sock)
        assert len(server.database.queries) <= 10
        server.release_held()
        wait_until(lambda: len(server.http_server.state.in_flight) == 0)
        assert_still_serving(server)
