"""A TLS listener that counts pending handshakes against the connection limit.

asyncio's own server accepts any number of sockets that have not completed the handshake, which
would let an unauthenticated client exhaust the member's memory.
"""

import asyncio
import socket
import ssl
from collections.abc import Callable

BACKLOG = 1024
HANDSHAKE_S = 10.0
ACCEPT_RETRY_S = 0.1  # delay after a failed accept, such as for too many open files


class TlsListener:
    """Listens on one address and accepts TLS connections while `run` is running.

    `accept` creates the protocol for a connection. `can_accept` receives the number of pending
    handshakes and decides whether to admit a new socket. Raises OSError if the address cannot be
    bound.
    """

    def __init__(
        self,
        address: tuple[str, int],
        tls: ssl.SSLContext,
        accept: Callable[[], asyncio.Protocol],
        can_accept: Callable[[int], bool],
    ) -> None:
        self._tls, self._accept, self._can_accept = tls, accept, can_accept
        self._loop = asyncio.get_running_loop()
        self._handshakes = 0
        family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
        self.socket = socket.create_server(address, family=family, backlog=BACKLOG)
        self.socket.settimeout(0)

    async def run(self) -> None:
        """Accept clients until cancelled or closed."""
        async with asyncio.TaskGroup() as group:
            while self.socket.fileno() >= 0:
                try:
                    accepted, _ = await self._loop.sock_accept(self.socket)
                except OSError:  # closed, or too many open files
                    await asyncio.sleep(ACCEPT_RETRY_S)
                    continue
                if self._can_accept(self._handshakes):
                    group.create_task(self._handshake(accepted))
                else:
                    accepted.close()

    def close(self) -> None:
        """Stop accepting connections."""
        self._loop.remove_reader(self.socket)
        self.socket.close()

    async def _handshake(self, accepted: socket.socket) -> None:
        self._handshakes += 1
        try:
            await self._loop.connect_accepted_socket(
                self._accept, accepted, ssl=self._tls, ssl_handshake_timeout=HANDSHAKE_S
            )
        except OSError:  # failed handshake; includes ssl.SSLError and TimeoutError
            accepted.close()
        finally:
            self._handshakes -= 1
