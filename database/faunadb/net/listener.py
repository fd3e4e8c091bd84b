"""The TCP listener of every port, which limits the file descriptors that connections can use.

A socket counts from the moment it is accepted, including its TLS handshake. asyncio's own server
accepts any number of sockets, so unauthenticated clients could take the descriptors that the WAL
needs (see `docs/internals/safety.md`).

At the limit, the client port closes new connections. The admin and peer ports instead evict a
connection that has not presented a certificate, so that idle connections cannot lock out probes,
the operator or other members.
"""

import asyncio
import contextlib
import errno
import socket
import ssl
from collections import Counter
from collections.abc import Callable

BACKLOG = 1024
HANDSHAKE_S = 10.0
ACCEPT_BATCH = 32  # connections per iteration of the event loop
ACCEPT_RETRY_S = 0.1  # pause after a failed accept, such as for too many open files
CLOSING_MAX = 8  # evicted sockets that may exceed the limit until the event loop closes them
INTERNAL_CONNECTIONS_MAX = 128  # the default limit of the admin port and of the peer port


class Listener:
    """Accepts connections from `start` until `close`, after which `wait_closed` must be awaited.

    `protocol` creates the protocol of each connection. The owner closes established connections.
    `on_refused` is called for each connection that is closed because of the limit.
    """

    def __init__(
        self,
        protocol: Callable[[], asyncio.BaseProtocol],
        tls: ssl.SSLContext | None,
        connections_max: int,
        *,
        evicts: bool = False,
        handshake_s: float = HANDSHAKE_S,
        on_refused: Callable[[], None] = lambda: None,
    ) -> None:
        self._protocol, self._tls, self._connections_max = protocol, tls, connections_max
        self._evicts, self._on_refused = evicts, on_refused
        self._handshake_s = handshake_s if tls is not None else None
        self._loop = asyncio.get_running_loop()
        self._group = asyncio.TaskGroup()
        self._listening: list[socket.socket] = []
        self._accepted: set[socket.socket] = set()  # closed sockets are removed at the limit
        self._connecting: set[socket.socket] = set()
        self._evictable: dict[socket.socket, str] = {}  # the remote hosts, oldest first

    async def start(self, host: str, port: int) -> int:
        """Listen on every address of `host` and return the bound port. Raises OSError.

        An empty `host` means all IPv4 and IPv6 addresses.
        """
        found = await self._loop.getaddrinfo(
            host or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )
        addresses = dict.fromkeys((family, address) for family, _, _, _, address in found)
        for left, (family, address) in zip(range(len(addresses), 0, -1), addresses, strict=True):
            if self._listening:  # port 0 must select the same port for every address
                address = (address[0], self._listening[0].getsockname()[1], *address[2:])  # noqa: PLW2901
            try:
                self._listening.append(
                    socket.create_server(address, family=family, backlog=BACKLOG)
                )
            except OSError as error:
                # "localhost" may name an IPv6 address on a machine without IPv6.
                is_unsupported = error.errno in {errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT}
                if not is_unsupported or (left == 1 and not self._listening):
                    self.close()
                    raise
        await self._group.__aenter__()
        for listening in self._listening:
            listening.settimeout(0)
            self._resume(listening)
        return int(self._listening[0].getsockname()[1])

    def close(self) -> None:
        """Stop accepting connections, and end the handshakes in progress."""
        while self._listening:
            self._loop.remove_reader(self._listening[-1].fileno())
            self._listening.pop().close()
        for accepted in self._connecting:
            _disconnect(accepted)

    async def wait_closed(self) -> None:
        """Wait for the handshakes that `close` has ended."""
        await self._group.__aexit__(None, None, None)

    def _resume(self, listening: socket.socket) -> None:
        if listening in self._listening:
            self._loop.add_reader(listening.fileno(), self._accept, listening)

    def _accept(self, listening: socket.socket) -> None:
        for _ in range(ACCEPT_BATCH):
            try:
                accepted, address = listening.accept()
            except (BlockingIOError, ConnectionAbortedError):
                return
            except OSError:  # the connection stays in the backlog, so polling would spin
                self._loop.remove_reader(listening.fileno())
                self._loop.call_later(ACCEPT_RETRY_S, self._resume, listening)
                return
            is_full = self._is_full()
            if is_full:
                self._on_refused()
            if is_full and not self._evict():
                accepted.close()
            else:
                self._admit(accepted, address[0])
            if is_full:
                return  # let the event loop close sockets and advance handshakes

    def _is_full(self) -> bool:
        if len(self._accepted) >= self._connections_max:
            self._accepted = {each for each in self._accepted if each.fileno() >= 0}
            self._evictable = {s: host for s, host in self._evictable.items() if s.fileno() >= 0}
        return len(self._accepted) >= self._connections_max

    def _evict(self) -> bool:
        """Disconnect the oldest anonymous connection of the host that has the most of them."""
        if not self._evictable or len(self._accepted) >= self._connections_max + CLOSING_MAX:
            return False
        ((busiest, _),) = Counter(self._evictable.values()).most_common(1)
        oldest = next(each for each, host in self._evictable.items() if host == busiest)
        del self._evictable[oldest]
        _disconnect(oldest)
        return True

    def _admit(self, accepted: socket.socket, host: str) -> None:
        self._accepted.add(accepted)
        self._connecting.add(accepted)
        if self._evicts:
            self._evictable[accepted] = host
        self._group.create_task(self._connect(accepted))

    async def _connect(self, accepted: socket.socket) -> None:
        try:
            accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            transport, _ = await self._loop.connect_accepted_socket(
                self._protocol, accepted, ssl=self._tls, ssl_handshake_timeout=self._handshake_s
            )
            if self._evicts and not transport.is_closing() and transport.get_extra_info("peercert"):
                self._evictable.pop(accepted, None)
        except OSError:  # failed handshake; includes ssl.SSLError and TimeoutError
            accepted.close()
        finally:
            self._connecting.discard(accepted)


def _disconnect(accepted: socket.socket) -> None:
    """End a connection. Its transport owns the descriptor, and closes it when it reads EOF."""
    with contextlib.suppress(OSError):  # already closed or reset
        accepted.shutdown(socket.SHUT_RDWR)
