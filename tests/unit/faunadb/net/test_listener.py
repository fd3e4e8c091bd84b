"""Tests of the connection limit that all ports share. TLS is tested with each port."""

import asyncio
import contextlib
import errno
import socket
from collections.abc import AsyncIterator

import pytest
import uvloop

from faunadb.net.listener import ACCEPT_RETRY_S, Listener, OnAuthenticated

HANG_S = 10.0
Stream = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Clients:
    """Connections to a listener that greets each with one byte."""

    def __init__(self, *, anonymous: bool) -> None:
        self.anonymous = anonymous
        self.port = 0
        self.transports: list[asyncio.BaseTransport | asyncio.StreamWriter] = []

    def protocol(self, on_authenticated: OnAuthenticated) -> asyncio.Protocol:
        transports, anonymous = self.transports, self.anonymous

        class Greeter(asyncio.Protocol):
            def connection_made(self, transport: asyncio.BaseTransport) -> None:
                transports.append(transport)
                if anonymous:  # such a connection does not notice that its socket was shut down
                    asyncio.get_running_loop().call_soon(transport.pause_reading)  # type: ignore[attr-defined]
                else:
                    on_authenticated()
                transport.write(b"!")  # type: ignore[attr-defined]

        return Greeter()

    async def connect(self, source: str = "127.0.0.1") -> tuple[bytes, Stream]:
        """Return the greeting, which is empty if the connection was refused, and the stream."""
        stream = await asyncio.open_connection("127.0.0.1", self.port, local_addr=(source, 0))
        self.transports.append(stream[1])
        return await stream[0].read(1), stream


@contextlib.asynccontextmanager
async def listening(connections_max: int, *, anonymous: bool) -> AsyncIterator[Clients]:
    clients = Clients(anonymous=anonymous)
    listener = Listener(clients.protocol, None, connections_max)
    clients.port = await listener.start("127.0.0.1", 0)
    try:
        async with asyncio.timeout(HANG_S):
            yield clients
    finally:
        listener.close()
        await listener.wait_closed()
        for transport in clients.transports:
            transport.close()


def test_burst_of_connections_is_accepted_in_a_few_iterations() -> None:
    """An iteration of a busy member can take 25 ms, and a client allows 0.5 s for such delays."""

    async def run() -> None:
        async with listening(1000, anonymous=False) as clients:
            with contextlib.ExitStack() as stack:
                for _ in range(120):
                    stack.enter_context(socket.create_connection(("127.0.0.1", clients.port)))
                for _ in range(8):
                    await asyncio.sleep(0)

                assert 120 == len(clients.transports)

    uvloop.run(run())


def test_connection_over_the_limit_is_refused_until_another_closes() -> None:
    async def run() -> None:
        async with listening(2, anonymous=False) as clients:
            connected = [await clients.connect() for _ in range(3)]
            assert [b"!", b"!", b""] == [greeting for greeting, _ in connected]
            reader, writer = connected[0][1]
            writer.write_eof()
            await reader.read()
            assert b"!" == (await clients.connect())[0]

    uvloop.run(run())


@pytest.mark.needs_linux
def test_oldest_anonymous_connection_of_the_busiest_host_is_evicted() -> None:
    async def run() -> None:
        async with listening(3, anonymous=True) as clients:
            _, probe = await clients.connect("127.0.0.2")
            flood = [await clients.connect() for _ in range(2)]
            for oldest in range(20):
                flood.append(await clients.connect())
                assert b"!" == flood[-1][0]
                assert b"" == await flood[oldest][1][0].read()
            assert not probe[0].at_eof()

    uvloop.run(run())


def test_accept_is_retried_after_a_pause_when_descriptors_run_out(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    attempts_s: list[float] = []
    accept = socket.socket.accept

    def failing_accept(listening: socket.socket) -> object:
        attempts_s.append(asyncio.get_running_loop().time())
        if len(attempts_s) < 3:
            raise OSError(errno.EMFILE, "Too many open files")
        return accept(listening)

    async def run() -> None:
        async with listening(2, anonymous=False) as clients:
            assert b"!" == (await clients.connect())[0]

    monkeypatch.setattr(socket.socket, "accept", failing_accept)
    uvloop.run(run())

    assert attempts_s[2] - attempts_s[0] > ACCEPT_RETRY_S
