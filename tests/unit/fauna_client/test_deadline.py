"""Tests that the timeout of a query also applies to a response that keeps arriving."""

import asyncio
import socket
import threading
from collections.abc import Iterator
from contextlib import suppress

import pytest

from fauna_client import AsyncClient, Client, OutcomeUnknown
from support.fake_member import members


@pytest.fixture
def url(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """Yield the URL of a member that sends each result at ten bytes per second."""
    sendall, finished = socket.socket.sendall, threading.Event()

    def trickle(connection: socket.socket, data: bytes) -> int:
        if b"slow" not in bytes(data):
            sendall(connection, data)
            return len(data)
        with suppress(OSError):
            for byte in data:
                sendall(connection, bytes([byte]))
                finished.wait(0.1)
        return len(data)

    monkeypatch.setattr(socket.socket, "send", trickle)
    with members(1) as (member,):
        member.data = "slow"
        yield member.url
        finished.set()


@pytest.mark.slow
def test_client_abandons_a_slow_response(url: str) -> None:
    with Client(url, query_timeout=1) as client, pytest.raises(OutcomeUnknown):
        client.query("1")


@pytest.mark.slow
def test_async_client_abandons_a_slow_response(url: str) -> None:
    async def main() -> None:
        async with AsyncClient(url, query_timeout=1) as client:
            await client.query("1")

    with pytest.raises(OutcomeUnknown):
        asyncio.run(main())
