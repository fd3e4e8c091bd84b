"""A TCP relay that adds network latency, for kernels without netem.

Usage: `python -m kind_test_helpers.relay LISTEN:PORT SECONDS [HOST:PORT]`. Every chunk is delayed
by the same time in both directions, so throughput is unaffected. Without a target, the relay
connects to the destination that the connection had before iptables redirected it.

Note: the relay's own connections must not be redirected, which holds for a rule in PREROUTING.
"""

import asyncio
import contextlib
import socket
import struct
import sys
from dataclasses import dataclass

PIECE_BYTES_MAX = 64 * 1024
PIECES_MAX = 4096  # up to 256 MiB in flight in each direction
SO_ORIGINAL_DST = 80  # linux/netfilter_ipv4.h
CONNECT_SECONDS_MAX = 10.0


@dataclass(frozen=True, slots=True)
class Relay:
    """A relay with a fixed delay. Without a `target`, it uses each connection's original
    destination.
    """

    delay: float  # seconds, one way
    target: tuple[str, int] | None = None

    async def serve(self, host: str, port: int) -> None:
        """Accept connections until cancelled."""
        server = await asyncio.start_server(self.forward, host, port)
        async with server:
            await server.serve_forever()

    async def forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Forward one connection until either side closes it."""
        host, port = self.target or original_target(writer.get_extra_info("socket"))
        try:
            async with asyncio.timeout(CONNECT_SECONDS_MAX):
                upstream_reader, upstream_writer = await asyncio.open_connection(host, port)
        except OSError:
            writer.transport.abort()
            return
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._one_way(reader, upstream_writer))
                group.create_task(self._one_way(upstream_reader, writer))
        except* OSError:
            pass
        finally:
            for each in (writer, upstream_writer):
                each.transport.abort()

    async def _one_way(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        pieces: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(PIECES_MAX)
        now = asyncio.get_running_loop().time

        async def receive() -> None:
            piece = b"-"
            while piece:
                piece = await reader.read(PIECE_BYTES_MAX)
                await pieces.put((now() + self.delay, piece))

        async def send() -> None:
            while True:
                due, piece = await pieces.get()
                await asyncio.sleep(due - now())
                if not piece:
                    with contextlib.suppress(OSError):
                        writer.write_eof()
                    return
                writer.write(piece)
                await writer.drain()

        async with asyncio.TaskGroup() as group:
            group.create_task(receive())
            group.create_task(send())


def original_target(connection: socket.socket) -> tuple[str, int]:
    """Return the original destination of a redirected connection."""
    packed = connection.getsockopt(socket.SOL_IP, SO_ORIGINAL_DST, 16)
    port, address = struct.unpack("!2xH4s8x", packed)
    return socket.inet_ntoa(address), port


def address_of(text: str) -> tuple[str, int]:
    """Split `host:port`.

    >>> address_of("127.0.0.1:80")
    ('127.0.0.1', 80)
    """
    host, _, port = text.rpartition(":")
    return host, int(port)


def main(listen: str, seconds: str, target: str | None = None) -> None:
    """Relay until killed."""
    host, port = address_of(listen)
    relay = Relay(float(seconds), address_of(target) if target else None)
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(relay.serve(host, port))


if __name__ == "__main__":
    main(*sys.argv[1:])
