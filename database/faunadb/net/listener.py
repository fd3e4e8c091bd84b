"""The TCP listener of every port, which decides which connections are admitted.

A socket counts from the moment it is accepted, including its TLS handshake. asyncio's own server
accepts any number of sockets, so unauthenticated clients could take the descriptors that the WAL
needs (safety rule 28 in `docs/internals/safety.md`).

A connection is anonymous until its protocol reports a valid secret or certificate. At the limit, a
new connection displaces an anonymous one, so that idle connections cannot lock out clients, probes,
the operator or other members. It is refused only if all connections are authenticated.
"""

import asyncio
import contextlib
import errno
import socket
import ssl
from collections.abc import Callable
from functools import partial
from typing import Any

from faunadb.net.tls_transport import TlsPort, TlsTransport

BACKLOG = 1024
HANDSHAKE_S = 10.0
# Per iteration of the event loop. The time before `accept` counts against no query's timeout.
ACCEPT_BATCH = 64
ACCEPT_RETRY_S = 0.1  # pause after a failed accept, such as for too many open files
CLOSING_MAX = 8  # evicted sockets that may exceed the limit until the event loop closes them
INTERNAL_CONNECTIONS_MAX = 128  # the default limit of the admin port and of the peer port

OnAuthenticated = Callable[[], None]
# A function is called for each connection, so that its owner can replace the context.
ServerTls = ssl.SSLContext | Callable[[], ssl.SSLContext]


class _Socket(socket.socket):
    """An accepted socket that reports when its transport has released it."""

    def __init__(self, fileno: int, host: str, on_closed: Callable[[_Socket], None]) -> None:
        super().__init__(fileno=fileno)
        self.host = host
        self._on_closed = on_closed
        self.transport: asyncio.Transport | None = None
        self.tls: TlsTransport | None = None
        self.is_disconnected = False

    def close(self) -> None:  # called by asyncio
        self._release()
        super().close()

    def detach(self) -> int:  # called by uvloop, which closes the descriptor itself
        self._release()
        return super().detach()

    def _release(self) -> None:
        self.transport = self.tls = None
        self._on_closed(self)

    def disconnect(self) -> None:
        """End the connection. Its transport owns the descriptor and closes it."""
        self.is_disconnected = True
        if self.transport is not None:
            self.transport.abort()  # it would not notice a shutdown while reading is paused
        else:
            with contextlib.suppress(OSError):  # already closed or reset
                self.shutdown(socket.SHUT_RDWR)


class Listener:
    """Accepts connections from `start` until `close`, after which `wait_closed` must be awaited.

    `protocol` creates the protocol of each connection. It receives a function that it must call
    once the peer is authenticated. The owner closes established connections. `on_refused` is called
    for each connection that is closed because of the limit.
    """

    def __init__(
        self,
        protocol: Callable[[OnAuthenticated], asyncio.Protocol],
        tls: ServerTls | None,
        connections_max: int,
        *,
        handshake_s: float = HANDSHAKE_S,
        on_refused: Callable[[], None] = lambda: None,
    ) -> None:
        self._protocol = protocol
        self._connections_max = connections_max
        self._on_refused = on_refused
        self._tls: TlsPort | None = None
        if tls is not None:
            self._tls = TlsPort(tls if callable(tls) else lambda: tls, handshake_s)
        self._loop = asyncio.get_running_loop()
        self._group = asyncio.TaskGroup()
        self._listening: list[socket.socket] = []
        self._accepted: set[_Socket] = set()
        self._connecting: set[_Socket] = set()  # those without a protocol, which have no owner yet
        self._anonymous: dict[str, dict[_Socket, None]] = {}  # by remote host, oldest first

    async def start(self, host: str, port: int) -> int:
        """Listen on every address of `host` and return the bound port. Raises OSError.

        An empty `host` means all IPv4 and IPv6 addresses.
        """
        found = await self._loop.getaddrinfo(
            host or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )
        addresses: dict[tuple[socket.AddressFamily, Any], None] = dict.fromkeys(
            (family, address) for family, _, _, _, address in found
        )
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
        for accepted in list(self._connecting):
            accepted.disconnect()

    async def wait_closed(self) -> None:
        """Wait for the handshakes that `close` has ended."""
        await self._group.__aexit__(None, None, None)
        await asyncio.sleep(0)  # aborted transports close their sockets in the next iteration

    def _resume(self, listening: socket.socket) -> None:
        if listening in self._listening:
            self._loop.add_reader(listening.fileno(), self._accept, listening)

    def _accept(self, listening: socket.socket) -> None:
        for _ in range(ACCEPT_BATCH):
            try:
                accepted, address = listening.accept()
            except BlockingIOError, ConnectionAbortedError:
                return
            except OSError:  # the connection stays in the backlog, so polling would spin
                self._loop.remove_reader(listening.fileno())
                self._loop.call_later(ACCEPT_RETRY_S, self._resume, listening)
                return
            is_full = len(self._accepted) >= self._connections_max
            if is_full:
                self._on_refused()
            if is_full and not self._evict():
                accepted.close()
            else:
                self._admit(accepted.detach(), address[0])
            if is_full:
                return  # let the event loop close sockets and advance handshakes

    def _evict(self) -> bool:
        """Disconnect the oldest anonymous connection of the host that has the most of them."""
        if not self._anonymous or len(self._accepted) >= self._connections_max + CLOSING_MAX:
            return False
        of_busiest_host = max(self._anonymous.values(), key=len)
        oldest = next(iter(of_busiest_host))
        self._exempt_from_eviction(oldest)
        oldest.disconnect()
        return True

    def _exempt_from_eviction(self, accepted: _Socket) -> None:
        of_host = self._anonymous.get(accepted.host, {})
        of_host.pop(accepted, None)
        if not of_host:
            self._anonymous.pop(accepted.host, None)

    def _on_closed(self, accepted: _Socket) -> None:
        self._accepted.discard(accepted)
        self._connecting.discard(accepted)
        self._exempt_from_eviction(accepted)

    def _admit(self, fileno: int, host: str) -> None:
        accepted = _Socket(fileno, host, self._on_closed)
        self._accepted.add(accepted)
        self._connecting.add(accepted)
        self._anonymous.setdefault(host, {})[accepted] = None
        self._group.create_task(self._connect(accepted))

    async def _connect(self, accepted: _Socket) -> None:
        protocol = partial(self._create_protocol, accepted)
        if self._tls is not None:
            accepted.tls = TlsTransport(self._tls, accepted.host, protocol)
        try:
            accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            accepted.transport, _ = await self._loop.connect_accepted_socket(
                lambda: accepted.tls or protocol(), accepted
            )
            if accepted.is_disconnected:
                accepted.disconnect()
        except OSError:
            accepted.close()

    def _create_protocol(self, accepted: _Socket) -> asyncio.Protocol:
        self._connecting.discard(accepted)
        return self._protocol(partial(self._on_authenticated, accepted))

    def _on_authenticated(self, accepted: _Socket) -> None:
        self._exempt_from_eviction(accepted)
        if accepted.tls is not None:
            accepted.tls.set_authenticated()
