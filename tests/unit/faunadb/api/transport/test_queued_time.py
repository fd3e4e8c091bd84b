"""The time for which a request waits in a member before it is parsed."""

import asyncio
from pathlib import Path

import pytest

from faunadb.api.transport import intake
from faunadb.net import tls_transport
from faunadb.net.tls_transport import TlsPort
from faunadb.node.call import Call
from support.http_server import FakeDatabase
from support.memory_connection import MemoryConnection, memory_server
from support.tls_peer import TlsPeer, new_credentials

REQUEST = (
    b"POST /query/1 HTTP/1.1\r\nhost: x\r\nauthorization: Bearer secret\r\n"
    b'content-length: 13\r\n\r\n{"query":"1"}'
)


class Database(FakeDatabase):
    """A database with a clock for the connections. It records the wait of each request."""

    def __init__(self) -> None:
        super().__init__()
        self.now_s = 0.0
        self.queued_s: list[float] = []

    def submit(self, call: Call) -> None:
        self.queued_s.append(call.queued_s)
        super().submit(call)


@pytest.fixture
def database(monkeypatch: pytest.MonkeyPatch) -> Database:
    database = Database()
    monkeypatch.setattr(intake, "monotonic", lambda: database.now_s)
    monkeypatch.setattr(tls_transport, "monotonic", lambda: database.now_s)
    return database


def test_wait_for_a_turn_counts_but_the_time_of_an_upload_does_not(database: Database) -> None:
    async def run() -> None:
        async with memory_server(database) as server:
            connection = MemoryConnection(server)
            await connection.send(REQUEST[:-1])
            database.now_s += 10
            connection._protocol.data_received(REQUEST[-1:])
            database.now_s += 1
            await connection.send(b"")
            await connection.send(REQUEST)
            connection.close()

    asyncio.run(run())

    assert [1, 0] == database.queued_s


def test_waits_of_the_tls_handshake_count_for_the_first_request(
    database: Database, tmp_path: Path
) -> None:
    credentials = new_credentials(tmp_path)

    async def run() -> None:
        async with memory_server(database) as server:
            port = TlsPort(lambda: credentials.admin_server, 10)
            peer = TlsPeer(port, credentials.client, protocol=lambda: server._accept(bool))
            for data in (REQUEST, REQUEST, REQUEST):
                database.now_s += 10  # The client is idle.
                peer.send(peer.flight(data))
                database.now_s += 1
                await peer.exchange(b"")
                await asyncio.sleep(0)
                await asyncio.sleep(0)
            peer.close()

    asyncio.run(run())

    assert [2, 0] == database.queued_s
