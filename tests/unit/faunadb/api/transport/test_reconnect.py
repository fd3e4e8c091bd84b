"""Tests of how the server asks an HTTP/2 client to use a new connection."""

import asyncio
from typing import Any
from unittest.mock import Mock

import h2.connection
import hyperframe.frame
import pytest

from faunadb.api.limits import Limits
from faunadb.api.request import Request
from faunadb.api.responses import Response
from faunadb.api.transport import http2
from faunadb.api.transport.server_state import ServerState
from faunadb.node.pipeline import Pipeline
from faunadb.node.requests import Caller
from faunadb.node.tenants.budget import MemoryBudget

PING = [(":method", "GET"), (":path", "/ping"), (":scheme", "http"), (":authority", "x")]
LIMITS = Limits(requests_per_connection_max=2)


class Connection:
    """A server connection with its client. The object is also its transport."""

    def __init__(self, limits: Limits = LIMITS) -> None:
        fake: Any = self
        gate = Mock(pending=0, recognize=lambda _: Caller())
        routes = Mock(handle=self.handle, gate=gate, tenant=lambda *_: (), pipeline=Pipeline())
        self.now_s, self.output, self.closed = 0.0, b"", False
        self.writes: list[bytes] = []
        self.state = ServerState(routes, limits, MemoryBudget(), lambda: self.now_s)
        self.has_tls = False
        self.intake = Mock(
            request_bytes=0, recent_requests=0, must_reconnect=False, should_move=False
        )
        self.server = http2.Http2(self.state, fake, self.intake)
        self.client = h2.connection.H2Connection()
        self.client.initiate_connection()

    def handle(self, request: Request) -> None:
        request.respond(Response(200, b""))

    def write(self, data: bytes) -> None:
        self.output += data
        self.writes.append(data)

    def close(self) -> None:
        self.closed = True

    def get_write_buffer_size(self) -> int:
        return 0

    def get_extra_info(self, name: str) -> object:
        return self if self.has_tls and name == "ssl_object" else None

    def is_closing(self) -> bool:
        return self.closed

    def request(self, *headers: tuple[str, str]) -> None:
        stream_id = self.client.get_next_available_stream_id()
        self.client.send_headers(stream_id, [*PING, *headers], end_stream=True)
        self.server.feed(self.client.data_to_send())

    def frames(self) -> list[str]:
        """Return the kinds of the responses and GOAWAY frames that the server has written."""
        rest, kinds = memoryview(self.output), []
        while rest:
            frame, length = hyperframe.frame.Frame.parse_frame_header(rest[:9])
            kinds.append(type(frame).__name__.removesuffix("Frame"))
            rest = rest[9 + length :]
        assert "Settings" == kinds[0]
        return [kind for kind in kinds if kind in ("Headers", "GoAway")]


@pytest.fixture(autouse=True)
def short_hold(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http2, "_HOLD_S", 0.0)


async def holds(count: int) -> None:
    """Wait until `count` holds have ended. Each lasts one iteration of the event loop."""
    for _ in range(count):
        await asyncio.sleep(0)


def test_hold_lasts_until_the_client_has_seen_the_raised_limit() -> None:
    """Until then, a busy client still has requests in its queue, which GOAWAY would fail."""

    async def main() -> None:
        connection = Connection()
        connection.state.closing = True
        connection.request()
        await holds(4)
        assert [] == connection.frames()

        connection.client.receive_data(connection.output)
        connection.server.feed(connection.client.data_to_send())
        await holds(2)
        assert ["GoAway", "Headers"] == connection.frames()

    asyncio.run(main())


def test_responses_are_held_back_until_goaway_has_been_sent() -> None:
    """Meanwhile the client may exceed the usual limit, so that it does not queue requests."""

    async def main() -> None:
        connection = Connection()
        connection.state.closing = True
        connection.request()
        connection.client.receive_data(connection.output)
        for _ in range(30):
            connection.request()
        assert [] == connection.frames()

        await holds(3)
        connection.request()
        await asyncio.sleep(0)
        assert ["GoAway", *32 * ["Headers"]] == connection.frames()

    asyncio.run(main())


@pytest.mark.parametrize("ending", ["drain", "client"])
def test_held_responses_are_sent_before_the_connection_closes(ending: str) -> None:
    async def main() -> None:
        connection = Connection()
        connection.state.closing = True
        connection.request()

        if ending == "drain":
            connection.state.draining = True
            connection.server.expire(connection.now_s)
        else:
            connection.server.feed(hyperframe.frame.GoAwayFrame().serialize())

        assert connection.closed
        assert "Headers" in connection.frames()

    asyncio.run(main())


def test_old_connection_receives_goaway() -> None:
    async def main() -> None:
        connection = Connection(Limits(connection_age_s=60))
        for connection.now_s in (59, 61):
            connection.request()
            await holds(20)

        assert ["Headers", "GoAway", "Headers"] == connection.frames()

    asyncio.run(main())


def test_goaway_is_split_between_two_writes() -> None:
    """Each write is a TLS record, and Node.js sends its queued requests between two records."""

    async def main() -> None:
        connection = Connection()
        connection.request()
        await holds(2)
        connection.state.closing = True
        connection.server.expire(connection.now_s)
        await holds(20)

        first, rest = connection.writes[-2:]
        assert hyperframe.frame.GoAwayFrame(last_stream_id=2**31 - 1).serialize() == first + rest

    asyncio.run(main())


@pytest.mark.parametrize("is_required", [False, True])
@pytest.mark.parametrize("acknowledges", [False, True])
@pytest.mark.parametrize("keeps_sending", [False, True])
@pytest.mark.parametrize("has_tls", [False, True])
def test_move_is_abandoned_if_goaway_could_fail_a_request(
    *, has_tls: bool, keeps_sending: bool, acknowledges: bool, is_required: bool
) -> None:
    async def main() -> None:
        connection = Connection()
        connection.has_tls = has_tls
        connection.intake.should_move = True
        connection.request()
        connection.state.closing = is_required
        if acknowledges:
            connection.client.receive_data(connection.output)
            connection.server.feed(connection.client.data_to_send())
        for _ in range(10):
            if keeps_sending:
                connection.request()
            await holds(1)
        await holds(20)
        connection.server.expire(60)

        is_safe = acknowledges and (has_tls or not keeps_sending)
        frames = connection.frames()
        assert (is_safe or is_required) == ("GoAway" in frames)
        assert (is_safe or is_required) == bool(connection.intake.can_move)
        assert (11 if keeps_sending else 1) == frames.count("Headers")

    asyncio.run(main())


@pytest.mark.parametrize(
    ("agent", "is_moved"),
    [
        ("Java-http-client/17.0.15", False),
        ("python-httpx/0.28.1", False),
        ("Go-http-client/2.0", True),
    ],
)
def test_client_that_fails_its_requests_on_goaway_is_not_moved(agent: str, is_moved: bool) -> None:
    async def main() -> None:
        connection = Connection()
        connection.has_tls = True
        connection.intake.should_move = True
        connection.request(("user-agent", agent))
        connection.client.receive_data(connection.output)
        connection.server.feed(connection.client.data_to_send())
        await holds(20)

        assert (["GoAway", "Headers"] if is_moved else ["Headers"]) == connection.frames()
        assert is_moved == bool(connection.intake.can_move)

    asyncio.run(main())


def test_client_is_not_moved_while_it_may_have_a_queue() -> None:
    """Raising its limit would release the whole queue, and GOAWAY would fail what does not fit."""

    async def main() -> None:
        connection = Connection()
        connection.has_tls = True
        connection.request()
        connection.intake.should_move = True
        connection.request()
        await holds(2)
        connection.client.receive_data(connection.output)
        connection.server.feed(connection.client.data_to_send())
        await holds(20)

        assert ["Headers", "Headers"] == connection.frames()
        assert 2 == connection.client.remote_settings.max_concurrent_streams
        assert not connection.intake.should_move

        connection.server.expire(1)
        assert not connection.intake.can_move
        connection.server.expire(60)
        assert connection.intake.can_move

    asyncio.run(main())
