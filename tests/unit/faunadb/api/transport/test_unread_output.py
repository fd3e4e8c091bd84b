"""Tests of the memory and the time limit for output that a client has not read."""

import asyncio

import h2.connection
import h2.settings
import pytest

from faunadb.api.limits import MIB
from faunadb.api.transport.paced_transport import STEP_BYTES
from faunadb.api.transport.server import HttpServer
from faunadb.model.codec import QueryResponse
from faunadb.node.tenants.budget import MemoryBudget
from support.http_client import http1_query
from support.http_server import FakeDatabase, query_body
from support.memory_connection import MemoryConnection, memory_server

STREAM = (
    b"POST /stream/1 HTTP/1.1\r\nauthorization: Bearer secret\r\n%bcontent-length: 13\r\n\r\n"
    b'{"token":"t"}'
)
UPGRADE = b"connection: upgrade, http2-settings\r\nupgrade: h2c\r\nhttp2-settings: \r\n"
BUFFER_BYTES = 256 * 1024


class SlowConnection(MemoryConnection):
    """A connection whose output stays in the transport's buffer until `read` is called."""

    _is_full = False

    def get_write_buffer_size(self) -> int:
        return sum(map(len, self.writes))

    def write(self, data: bytes) -> None:
        super().write(data)
        if not self._is_full and self.get_write_buffer_size() > BUFFER_BYTES:
            self._is_full = True
            self._protocol.pause_writing()

    def read(self) -> None:
        self.take()
        self._is_full = False
        self._protocol.resume_writing()


def http2_query(window_bytes: int = 64 * MIB) -> bytes:
    """Return a request over HTTP/2 whose client accepts `window_bytes` of the response."""
    client = h2.connection.H2Connection()
    client.initiate_connection()
    client.update_settings({h2.settings.SettingCodes.INITIAL_WINDOW_SIZE: window_bytes})
    client.increment_flow_control_window(window_bytes)
    headers = {":method": "POST", ":path": "/query/1", ":scheme": "http", ":authority": "db"}
    client.send_headers(1, [*headers.items(), ("authorization", "Bearer secret")])
    client.send_data(1, query_body("1"), end_stream=True)
    return client.data_to_send()


def pass_time(server: HttpServer, seconds: float) -> None:
    now_s = server.state.now_s() + seconds
    server.state.now_s = lambda: now_s
    server._sweep_once()


def test_events_are_counted_as_soon_as_they_are_written() -> None:
    """One transaction reaches many streams long before the next sweep."""

    async def main() -> None:
        database, memory = FakeDatabase(), MemoryBudget(MIB // 2)
        database.padding = MIB // 8
        async with memory_server(database, memory=memory) as server:
            connections = [SlowConnection(server) for _ in range(20)]
            for connection in connections:
                await connection.send(STREAM % b"")
            database.apply_write(1001, 1)
            while server.state.streams._ready:  # noqa: ASYNC110 - there is no event for this
                await asyncio.sleep(0)

            assert 4 == sum(not connection.is_closed for connection in connections)

    asyncio.run(main())


def test_upgrade_to_http2_returns_the_memory_of_earlier_responses() -> None:
    async def main() -> None:
        async with memory_server(FakeDatabase()) as server:
            connection = SlowConnection(server)
            await connection.send(http1_query("x" * 10_000))
            await connection.send(STREAM % UPGRADE)
            assert b"101 Switching Protocols" in connection.take()
            connection.close()
            await asyncio.sleep(0)

            assert 0 == server.state.memory.client_bytes

    asyncio.run(main())


@pytest.mark.parametrize("sent", [http1_query(), http2_query()], ids=["http1", "http2"])
def test_slow_client_is_dropped_only_when_it_stops_reading(sent: bytes) -> None:
    async def main() -> None:
        database = FakeDatabase()
        database.outcome = QueryResponse(200, b"1" * 4 * MIB, "", 1, 1)
        async with memory_server(database) as server:
            connection, write_s = SlowConnection(server), server.state.limits.write_s
            await connection.send(sent)
            for _ in range(8):
                pass_time(server, write_s * 0.9)
                connection.read()
            assert not connection.is_closed

            pass_time(server, write_s + 1)
            pass_time(server, write_s + 1)
            assert connection.is_closed

    asyncio.run(main())


@pytest.mark.parametrize("window_mib", [1, 5])
def test_http2_response_is_counted_once_with_any_window(window_mib: int) -> None:
    async def main() -> None:
        database, memory = FakeDatabase(), MemoryBudget(8 * MIB)
        database.outcome = QueryResponse(200, b"1" * 6 * MIB, "", 1, 1)
        async with memory_server(database, memory=memory) as server:
            connection = SlowConnection(server)
            await connection.send(http2_query(window_mib * MIB))

            assert 6 * MIB <= memory.client_bytes <= 8 * MIB
            assert not connection.is_closed

    asyncio.run(main())


def test_fast_client_gets_large_responses_in_steps_and_in_order() -> None:
    async def main() -> None:
        database, data = FakeDatabase(), bytes(range(251)) * 20_000
        database.outcome = QueryResponse(200, data, "", 1, 1)
        async with memory_server(database) as server:
            connection = MemoryConnection(server)
            connection._protocol.data_received(http1_query() * 2)
            steps = []
            for _ in range(20):
                steps.append(connection.take())
                await asyncio.sleep(0)

            assert 2 == b"".join(steps).count(data)
            assert max(map(len, steps)) < 3 * STEP_BYTES  # One response ends and the next begins.
            assert 0 == server.state.input.unsent_bytes

    asyncio.run(main())


def test_partly_read_response_counts_in_full() -> None:
    async def main() -> None:
        database = FakeDatabase()
        database.outcome = QueryResponse(200, b"1" * 4 * MIB, "", 1, 1)
        async with memory_server(database) as server:
            connection = SlowConnection(server)
            await connection.send(http1_query())
            for _ in range(8):
                connection.read()
            pass_time(server, 1)

            assert server.state.input.unsent_bytes > 4 * MIB

    asyncio.run(main())
