"""TLS clients of a `TlsTransport` without sockets, so that a test decides when input arrives."""

import asyncio
import contextlib
import datetime as dt
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Any

from faunadb.cli.dev_ca import write_dev_ca
from faunadb.net.tls import Credentials
from faunadb.net.tls_transport import TlsPort, TlsTransport


def new_credentials(folder: Path) -> Credentials:
    write_dev_ca(folder, "ab" * 16, {"m": ["localhost"]}, now=dt.datetime.now(dt.UTC))
    return Credentials(folder / "m", folder / "m")


class TlsPeer:
    """A client, which is also the TCP transport of its `server`."""

    def __init__(
        self,
        port: TlsPort,
        context: ssl.SSLContext,
        host: str = "a",
        protocol: Callable[[], asyncio.Protocol] = asyncio.Protocol,
    ) -> None:
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname="localhost")
        self.write, self._unread = self._incoming.write, b""
        self.is_paused = self.is_closed = False
        self.server: Any = TlsTransport(port, host, protocol)
        transport: Any = self
        self.server.connection_made(transport)

    def flight(self, data: bytes = b"") -> bytes:
        """Return the client's next handshake messages, and then `data` if those are the last."""
        with contextlib.suppress(ssl.SSLWantReadError):
            self.tls.do_handshake()
            self.tls.write(data)
        return self._outgoing.read()

    def send(self, data: bytes = b"") -> None:
        """Deliver `data` as fast as the server reads."""
        self._unread += data
        while self._unread and not (self.is_paused or self.is_closed):
            buffer = self.server.get_buffer(-1)
            piece, self._unread = self._unread[: len(buffer)], self._unread[len(buffer) :]
            buffer[: len(piece)] = piece
            self.server.buffer_updated(len(piece))

    @property
    def is_waiting(self) -> bool:
        return (self.is_paused or bool(self._unread)) and not self.is_closed

    async def exchange(self, data: bytes) -> None:
        """Deliver `data`, and wait until the server has processed it."""
        self.send(data)
        while self.is_waiting:  # noqa: ASYNC110 - there is no event for this
            await asyncio.sleep(0)

    def pause_reading(self) -> None:
        self.is_paused = True

    def resume_reading(self) -> None:
        self.is_paused = False
        asyncio.get_running_loop().call_soon(self.send)

    def close(self) -> None:
        if not self.is_closed:
            self.is_closed = True
            asyncio.get_running_loop().call_soon(self.server.connection_lost, None)

    abort = close

    def is_closing(self) -> bool:
        return self.is_closed

    def get_extra_info(self, _name: str, default: object = None) -> object:
        return default

    def get_write_buffer_size(self) -> int:
        return 0

    def set_write_buffer_limits(self, high: int) -> None:
        pass
