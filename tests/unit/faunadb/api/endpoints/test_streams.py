"""Tests of event streams over HTTP/1.1 and HTTP/2: delivery, flow control and termination."""

import contextlib
import json
import socket
from collections.abc import Callable, Iterator
from random import Random
from typing import Any
from unittest.mock import Mock, patch

import h2.config
import h2.connection
import h2.errors
import h2.events
import httpx
import pytest

from faunadb.api.limits import Limits
from faunadb.errors import InvalidRequest, TooManyPending, TooManyWrongPasswords
from faunadb.fql.wire.event_cursors import encode_position
from faunadb.fql.wire.tagged import TOO_DEEP
from faunadb.model.codec import QueryResponse
from faunadb.node.query.internal_error import INTERNAL_ERROR_RESPONSE
from faunadb.store.history.changes import ORDINAL_MAX
from support.http_client import wait_until
from support.http_server import ServerThread, running_server

HANG_S = 20.0
AUTH = {"authorization": "Bearer secret"}
BODY = b'{"token": "t"}'
REQUEST = (
    b"POST /stream/1 HTTP/1.1\r\nauthorization: Bearer secret\r\ncontent-length: %d\r\n\r\n%s"
    % (
        len(BODY),
        BODY,
    )
)


class Http1Stream:
    """An HTTP/1.1 stream client that reads from the socket only when `next` is called."""

    def __init__(self, server: ServerThread, buffer_bytes: int | None = None) -> None:
        self._sock = socket.socket()
        if buffer_bytes is not None:
            self._sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, buffer_bytes)
        self._sock.settimeout(HANG_S)
        self._sock.connect(("127.0.0.1", server.port))
        self._sock.sendall(REQUEST)
        self._file = self._sock.makefile("rb")
        self.head = b"".join(iter(self._file.readline, b"\r\n")).decode()
        self._buffer = b""

    def next(self) -> Any:
        """Return the next event, or None at a clean end. Raise `EOFError` if the stream aborts."""
        while b"\r\n" not in self._buffer:
            size = self._file.readline()
            if not size:
                raise EOFError
            chunk = self._file.read(int(size, 16) + 2)[:-2]
            if not chunk:
                return None
            self._buffer += chunk
        line, _, self._buffer = self._buffer.partition(b"\r\n")
        return json.loads(line)

    def close(self) -> None:
        self._file.close()
        self._sock.close()


@contextlib.contextmanager
def open_stream(server: ServerThread, buffer_bytes: int | None = None) -> Iterator[Http1Stream]:
    reader = Http1Stream(server, buffer_bytes)
    try:
        assert "status" == reader.next()["type"]
        yield reader
    finally:
        reader.close()


def write_documents(server: ServerThread, ts: int, *doc_ids: int) -> None:
    server.on_loop(lambda: server.database.apply_write(ts, *doc_ids))


def assert_only_initial_queries(server: ServerThread) -> None:
    """Assert that the stream sent exactly two queries: one to open and one for its history."""
    wait_until(lambda: len(server.database.queries) >= 2)
    assert 2 == len(server.database.queries)


def test_stream_sends_status_then_history_then_live_events(server: ServerThread) -> None:
    """The response is chunked and has a stream ID."""
    server.database.history = [(1001, 0, 5)]
    server.database.applied = 1001
    reader = Http1Stream(server)
    first = reader.next()

    assert "transfer-encoding: chunked" in reader.head
    assert "x-fauna-stream-id: " in reader.head
    assert "x-accel-buffering: no" in reader.head
    assert "traceparent: 00-" in reader.head
    assert ("status", 1000, encode_position(1000, ORDINAL_MAX)) == (
        first["type"],
        first["txn_ts"],
        first["cursor"],
    )
    assert {"type": "add", "data": "5", "txn_ts": 1001} == reader.next()
    write_documents(server, 1002, 7, 6)
    write_documents(server, 1003, 8)
    assert ["6", "7", "8"] == [reader.next()["data"] for _ in range(3)]
    reader.close()


def test_write_during_a_pending_read_is_delivered_once(server: ServerThread) -> None:
    """The second transaction is applied while the events of the first are still being read."""
    with open_stream(server) as reader:
        held: list[Any] = []

        def hold() -> None:
            server.database.held = held
            server.database.apply_write(1001, 1)

        server.on_loop(hold)
        wait_until(lambda: len(held) == 1)
        write_documents(server, 1002, 2)
        server.release_held()
        assert ["1", "2"] == [reader.next()["data"], reader.next()["data"]]


def test_write_to_another_collection_causes_no_query(server: ServerThread) -> None:
    with open_stream(server) as reader:
        assert_only_initial_queries(server)
        key = b"d" + bytes(4) + (1025).to_bytes(4, "big") + bytes(16)
        server.on_loop(lambda: server.database.subscriptions.applied(1001, [(key, b"")]))
        assert_only_initial_queries(server)
        write_documents(server, 1002, 3)
        assert "3" == reader.next()["data"]


def test_disconnect_removes_the_stream_and_its_subscription(server: ServerThread) -> None:
    with open_stream(server):
        assert 1 == server.http_server.state.streams.count
        assert_only_initial_queries(server)
    wait_until(lambda: server.http_server.state.streams.count == 0)
    write_documents(server, 1001, 1)
    assert_only_initial_queries(server)


@pytest.mark.slow
def test_slow_client_overflows_without_delaying_others() -> None:
    """Its changes queue up to the limit, and its stream then ends with `stream_overflow`."""
    with running_server(Limits(stream_changes_max=10)) as server:
        server.database.padding = 200_000
        with open_stream(server, 4096) as slow, open_stream(server) as fast:
            for number in range(60):
                write_documents(server, 1001 + number, number)
                assert str(number) == fast.next()["data"].strip()
            wait_until(lambda: server.http_server.state.streams.count == 1)
            events = list(iter(slow.next, None))
            assert "stream_overflow" == events[-1]["error"]["code"]
            numbers = [int(event["data"]) for event in events[:-1]]
            assert numbers == list(range(len(numbers)))
            assert len(numbers) < 60


@pytest.mark.sampled(2)
@pytest.mark.parametrize("seed", range(5))
def test_reading_client_receives_every_change_of_large_transactions(seed: int) -> None:
    """Transactions of any size arrive at any time, also while the history is being listed."""
    random, count = Random(seed), 0
    limits = Limits(stream_changes_max=10, streams_changes_max=240)
    with running_server(limits) as server, open_stream(server) as reader:
        assert_only_initial_queries(server)
        for ts in range(1001, 1041):
            if random.random() < 0.3 and server.database.held is None:
                server.on_loop(lambda: setattr(server.database, "held", []))
            size = random.choice([1, 1, 3, 11, 70])
            write_documents(server, ts, *range(count, count + size))
            count += size
            if server.database.held is not None and (random.random() < 0.5 or ts == 1040):
                server.release_held()

        assert list(range(count)) == [int(reader.next()["data"]) for _ in range(count)]
        wait_until(lambda: server.http_server.state.streams.backlogs.used == 0)


def test_loss_of_privileges_ends_the_stream(server: ServerThread) -> None:
    """Privileges are checked for every event."""
    with open_stream(server) as reader:
        server.database.outcome = QueryResponse(401, b"{}", "", 0, 0)
        write_documents(server, 1001, 1)
        event = reader.next()
        assert ("error", "permission_loss") == (event["type"], event["error"]["code"])
        assert reader.next() is None


def test_invalid_stream_query_ends_the_stream(server: ServerThread) -> None:
    """This happens when its collection is deleted, for example."""
    with open_stream(server) as reader:
        server.database.outcome = InvalidRequest("gone")
        write_documents(server, 1001, 1)
        assert "gone" == reader.next()["error"]["message"]
        assert reader.next() is None


def test_overloaded_member_aborts_the_stream(server: ServerThread) -> None:
    """Drivers reconnect after an abort, but would raise an error event to the application."""
    with open_stream(server) as reader:
        server.database.outcome = TooManyPending("later")
        write_documents(server, 1001, 1)
        with pytest.raises(EOFError):
            reader.next()


def test_refused_password_is_reported_instead_of_aborting_a_stream(server: ServerThread) -> None:
    with open_stream(server) as reader:
        server.database.outcome = TooManyWrongPasswords("Refused.", retry_after_s=60)
        write_documents(server, 1001, 1)
        assert TooManyWrongPasswords.code == reader.next()["error"]["code"]
        assert reader.next() is None
    with contextlib.closing(Http1Stream(server)) as reader:
        assert reader.head.startswith("HTTP/1.1 429")


def test_member_without_leader_aborts_a_new_stream(server: ServerThread) -> None:
    """Drivers retry an aborted stream, but not one that is rejected with 429."""
    server.database.outcome = TooManyPending("no leader")
    reader = Http1Stream(server)
    with pytest.raises(EOFError):
        reader.next()
    reader.close()
    with h2_client(server) as client:
        stream = client.start_stream()
        while stream not in client.ended:
            client.receive()
        assert h2.errors.ErrorCodes.INTERNAL_ERROR == client.ended[stream]


def test_state_replacement_aborts_streams(server: ServerThread) -> None:
    """The client reconnects with its cursor and receives the events that it missed."""
    with open_stream(server) as reader:
        server.on_loop(server.database.subscriptions.state_replaced)
        with pytest.raises(EOFError):
            reader.next()
    assert 0 == server.http_server.state.streams.count


def test_shutdown_aborts_streams() -> None:
    with running_server() as server, open_stream(server) as reader:
        server.drain()
        with pytest.raises(EOFError):
            reader.next()


@pytest.mark.slow
def test_idle_stream_sends_status_events() -> None:
    """They advance the client's cursor so that it does not expire."""
    with running_server(Limits(stream_status_s=0.1)) as server, open_stream(server) as reader:
        server.database.applied = 5000
        wait_until(lambda: reader.next()["cursor"] == encode_position(5000, ORDINAL_MAX))


def test_streams_over_the_limit_are_rejected() -> None:
    """A slot becomes free when a stream ends."""
    with running_server(Limits(streams_max=1)) as server:
        with open_stream(server):
            response = httpx.post(server.url + "/stream/1", content=BODY, headers=AUTH)
            assert (429, "limit_exceeded") == (
                response.status_code,
                response.json()["error"]["code"],
            )
        wait_until(lambda: server.http_server.state.streams.count == 0)
        with open_stream(server):
            pass


INVALID_REQUESTS = [
    (b"", "No request body provided", "No request body provided"),
    (b"{}", "Invalid request body: Object missing required field `token`", None),
    (
        b'{"token": "t", "x": ' + b"[" * 100_000 + b"}",
        f"Invalid request body: {TOO_DEEP}",
        None,
    ),
    (b'{"token": 1}', "Invalid request body: Expected `str`, got `int` - at `$.token`", None),
    (
        b'{"token": "t", "start_ts": 1, "cursor": "x"}',
        "Invalid request body: can not provide both `start_ts` and `cursor`.",
        "Invalid request body: can not provide both `start_ts` and `cursor`",
    ),
    (
        b'{"token": "t", "cursor": "x"}',
        "Invalid request body: invalid event cursor provided.",
        "Invalid request body: invalid event cursor provided",
    ),
    (
        b'{"token": "t", "page_size": 0}',
        "Invalid request body: page size must be greater than zero.",
        "",
    ),
    (
        b'{"token": "t", "page_size": 16001}',
        "Invalid request body: page size can not be greater than 16000.",
        "",
    ),
]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("body", "feed", "stream"), INVALID_REQUESTS)
def test_invalid_feed_or_stream_request_is_rejected(
    server: ServerThread, body: bytes, feed: str, stream: str | None
) -> None:
    """The messages match those of Fauna v10. A stream request has no page size."""
    for path, text in (("/feed/1", feed), ("/stream/1", feed if stream is None else stream)):
        if text:
            response = httpx.post(server.url + path, content=body, headers=AUTH)
            expected = {"error": {"code": "invalid_request", "message": text}}
            assert (400, expected) == (response.status_code, response.json())


# ---------------------------------------------------------------- HTTP/2


class H2StreamClient:
    """An HTTP/2 stream client with manual control of its flow-control windows."""

    def __init__(self, sock: socket.socket, window: int = 65535, *, upgrade: bool = False) -> None:
        self.sock = sock
        self.h2 = h2.connection.H2Connection(h2.config.H2Configuration(client_side=True))
        code = h2.settings.SettingCodes.INITIAL_WINDOW_SIZE
        self.h2.local_settings = h2.settings.Settings(client=True, initial_values={code: window})
        self.data: dict[int, bytes] = {}
        self.frames: list[bytes] = []
        self.ended: dict[int, Any] = {}
        if upgrade:
            self._upgrade(self.h2.initiate_upgrade_connection() or b"")
        else:
            self.h2.initiate_connection()

    def _upgrade(self, settings: bytes) -> None:
        """Send an HTTP/1.1 upgrade request, and switch to HTTP/2 after the 101 response."""
        self.sock.sendall(upgrade_request(settings))
        head = b""
        while not head.endswith(b"\r\n\r\n"):
            head += self.sock.recv(1)
        assert head.startswith(b"HTTP/1.1 101 ")
        self.data[1] = b""
        self.flush()

    def start_stream(self) -> int:
        stream = int(self.h2.get_next_available_stream_id())
        names = (":method", ":path", ":scheme", ":authority", "authorization")
        values = ("POST", "/stream/1", "http", "x", "Bearer secret")
        self.h2.send_headers(stream, list(zip(names, values, strict=True)))
        self.h2.send_data(stream, BODY, end_stream=True)
        self.data[stream] = b""
        self.flush()
        return stream

    def flush(self) -> None:
        self.sock.sendall(self.h2.data_to_send())

    def receive(self, *, acknowledge: bool = True) -> None:
        for event in self.h2.receive_data(self.sock.recv(65536)):
            match event:
                case h2.events.DataReceived(data=data, stream_id=stream):
                    self.data[stream] += data or b""
                    self.frames.append(data or b"")
                    if acknowledge:
                        count = event.flow_controlled_length or 0
                        self.h2.acknowledge_received_data(count, stream)
                case h2.events.StreamEnded(stream_id=stream):
                    self.ended[stream] = "ended"
                case h2.events.StreamReset(stream_id=stream, error_code=code):
                    self.ended[stream] = code
        self.flush()

    def events(self, stream: int, count: int) -> list[Any]:
        """Wait for the first `count` events of a stream and return them."""
        while self.data[stream].count(b"\r\n") < count:
            self.receive()
        return [json.loads(line) for line in self.data[stream].split(b"\r\n")[:count]]


@contextlib.contextmanager
def h2_client(
    server: ServerThread, window: int = 65535, *, upgrade: bool = False
) -> Iterator[H2StreamClient]:
    with socket.create_connection(("127.0.0.1", server.port), timeout=HANG_S) as sock:
        yield H2StreamClient(sock, window, upgrade=upgrade)


def upgrade_request(settings: bytes) -> bytes:
    """Return an HTTP/1.1 stream request that offers an upgrade to HTTP/2."""
    headers = b"connection: upgrade, http2-settings\r\nupgrade: h2c\r\nhttp2-settings: %s\r\n"
    return REQUEST.replace(b"\r\n", b"\r\n" + headers % settings, 1)


def test_http2_upgrade_is_accepted_for_a_stream(server: ServerThread) -> None:
    """Each event has its own frame, because Fauna's JVM driver reads only one event per frame."""
    with h2_client(server, upgrade=True) as client:
        assert "status" == client.events(1, 1)[0]["type"]
        write_documents(server, 1001, 1, 2, 3)
        assert ["1", "2", "3"] == [event["data"] for event in client.events(1, 4)[1:]]
        assert 4 == len(client.frames)
        assert "status" == client.events(client.start_stream(), 1)[0]["type"]
        assert 2 == server.http_server.state.streams.count
    wait_until(lambda: server.http_server.state.streams.count == 0)


def test_upgraded_connection_serves_only_the_paths_of_drivers(server: ServerThread) -> None:
    """A proxy that has forwarded the upgrade no longer applies its rules for paths."""
    expected = dict.fromkeys(("/schema/1/files", "/export/1/start", "/import/1", "/console/"), 421)
    expected |= {"/cluster/1": 421, "/query/1/../../import/1": 421, "/query/1": 200}
    with h2_client(server, upgrade=True) as client:
        client.events(1, 1)
        statuses = {}
        for path in expected:
            stream_id = client.h2.get_next_available_stream_id()
            head = {":method": "POST", ":path": path, ":scheme": "http", ":authority": "x"}
            client.h2.send_headers(stream_id, [*head.items(), ("authorization", "Bearer secret")])
            client.h2.send_data(stream_id, b'{"query": "1"}', end_stream=True)
            client.flush()
            while path not in statuses:
                for event in client.h2.receive_data(client.sock.recv(65536)):
                    if isinstance(event, h2.events.ResponseReceived):
                        statuses[path] = int(event.headers[0][1])

    assert expected == statuses


@pytest.mark.parametrize("settings", [b"A", b"AAAA", b"AAIAAAAJ"])
def test_upgrade_with_invalid_settings_is_declined(server: ServerThread, settings: bytes) -> None:
    """The stream is served over HTTP/1.1 instead."""
    with socket.create_connection(("127.0.0.1", server.port), timeout=HANG_S) as sock:
        sock.sendall(upgrade_request(settings))
        assert sock.recv(65536).startswith(b"HTTP/1.1 200 ")


def test_http2_library_is_unused_if_http2_is_off(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr("ngh2.Connection")
    statuses = []
    with running_server(Limits(allows_http2=False)) as server:
        for data in (upgrade_request(b"AAMAAABk"), b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"):
            with socket.create_connection(("127.0.0.1", server.port), timeout=HANG_S) as sock:
                sock.sendall(data)
                statuses.append(sock.recv(65536)[:12])

    assert [b"HTTP/1.1 200", b"HTTP/1.1 400"] == statuses


def test_upgrade_offer_does_not_apply_to_the_next_request(server: ServerThread) -> None:
    request = upgrade_request(b"AAMAAABk").replace(b"/stream/1", b"/query/1")
    with socket.create_connection(("127.0.0.1", server.port), timeout=HANG_S) as sock:
        sock.sendall(request)
        assert sock.recv(65536).startswith(b"HTTP/1.1 ")
        sock.sendall(REQUEST)
        assert sock.recv(65536).startswith(b"HTTP/1.1 200 ")


def test_streams_share_a_connection(server: ServerThread) -> None:
    """Both streams receive every event, and cancelling one does not affect the other."""
    with h2_client(server) as client:
        first, second = client.start_stream(), client.start_stream()
        client.events(first, 1)
        client.events(second, 1)
        wait_until(lambda: len(server.database.queries) == 4)  # Both have read their history.
        write_documents(server, 1001, 1)
        assert ["1", "1"] == [client.events(each, 2)[1]["data"] for each in (first, second)]
        client.h2.reset_stream(first)
        client.flush()
        wait_until(lambda: server.http_server.state.streams.count == 1)
        write_documents(server, 1002, 2)
        assert "2" == client.events(second, 3)[2]["data"]


def test_stream_with_exhausted_window_overflows() -> None:
    """The client receives the overflow error once it opens the window again."""
    with running_server(Limits(stream_changes_max=5)) as server, h2_client(server, 300) as client:
        server.database.padding = 200
        blocked = client.start_stream()
        while not client.data[blocked].endswith(b"\r\n"):
            client.receive(acknowledge=False)
        for number in range(10):
            write_documents(server, 1001 + number, number)
        wait_until(lambda: server.http_server.state.streams.count == 0)
        client.h2.increment_flow_control_window(100_000, blocked)
        client.flush()
        while blocked not in client.ended:
            client.receive()
        assert b"stream_overflow" in client.data[blocked]
        assert "ended" == client.ended[blocked]


def test_aborted_http2_stream_is_reset(server: ServerThread) -> None:
    """Drivers reconnect after INTERNAL_ERROR, but not after a clean end."""
    with h2_client(server) as client:
        stream = client.start_stream()
        client.events(stream, 1)
        server.on_loop(server.database.subscriptions.state_replaced)
        while stream not in client.ended:
            client.receive()
        assert h2.errors.ErrorCodes.INTERNAL_ERROR == client.ended[stream]


def test_error_event_is_followed_by_a_clean_end(server: ServerThread) -> None:
    """Drivers must be able to read the error before the stream ends."""
    with h2_client(server) as client:
        stream = client.start_stream()
        client.events(stream, 1)
        server.database.outcome = InvalidRequest("gone")
        write_documents(server, 1001, 1)
        assert "gone" == client.events(stream, 2)[1]["error"]["message"]
        while stream not in client.ended:
            client.receive()
        assert "ended" == client.ended[stream]


@pytest.mark.injects("subscription")
@pytest.mark.parametrize("step", ["on_changes", "_read", "_on_page"])
def test_failed_stream_is_aborted_alone(server: ServerThread, step: str) -> None:
    with open_stream(server) as failing, open_stream(server) as other:
        write_documents(server, 2000, 1)
        assert failing.next() == other.next()
        (groups,) = server.database.subscriptions._by_prefix.values()
        (group,) = groups.values()
        setattr(next(iter(group.subscribers)), step, Mock(side_effect=KeyError))
        write_documents(server, 2001, 2)

        assert 2001 == other.next()["txn_ts"]
        with pytest.raises((EOFError, ConnectionError)):
            failing.next()


def test_failed_read_of_a_stream_is_an_internal_error(server: ServerThread) -> None:
    def fail(_: object, reply: Callable[[QueryResponse], None]) -> None:
        reply(INTERNAL_ERROR_RESPONSE)

    with patch.object(server.database, "read_here", fail), open_stream(server) as reader:
        assert "internal_error" == reader.next()["error"]["code"]
