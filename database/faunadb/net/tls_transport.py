"""The server side of TLS, with bounded work and buffers. OpenSSL implements the protocol.

The event loop's own TLS transport processes all input on arrival, so clients decide how much work
one iteration has. Limiting only the start of handshakes is not enough: clients can hold back any
later message and send them all at once, and can send key updates without end. That transport also
keeps 0.5 MiB of buffers after one large message.

Here, a connection reads one piece, and no more until its turn in a `TurnQueue`. Only a peer that
has authenticated with a certificate is exempt, so Raft and the operator never wait for a turn.
"""

import asyncio
import contextlib
import ssl
from collections.abc import Callable, Hashable, Iterable
from time import monotonic
from typing import Any, cast

from faunadb.net.turn_queue import ANONYMOUS_SLICE_S, AUTHENTICATED_SLICE_S, TurnQueue

PIECE_BYTES = 4096  # of input and of output, because a `MemoryBIO` never shrinks
EXEMPT_PIECE_BYTES = 256 * 1024
HANDSHAKE_BYTES_MAX = 32 * 1024  # ample for a hello and a chain of certificates
# OpenSSL allocates up to 0.2 MiB for a hello as soon as it has read the length.
UNFINISHED_HELLOS_MAX = 256
CLOSE_S = 30.0  # time for the peer to read the remaining output
_RECORD_BYTES_MAX = 16 * 1024
_RETRY_REQUEST_BYTES_MAX = 160  # Longer output accepts the hello, so no further one can follow.
_STAGES = 4  # An ordinary connection is authenticated within this many turns.


class TlsPort:
    """The state that the connections of one port share. `context` is called for each handshake."""

    def __init__(self, context: Callable[[], ssl.SSLContext], handshake_s: float) -> None:
        self.context = context
        self.handshake_s = handshake_s
        self.anonymous_queue = TurnQueue(ANONYMOUS_SLICE_S)
        # Parsing is slower, so its slice ends first. It must, because tenants share it fairly.
        self.authenticated_queue = TurnQueue(AUTHENTICATED_SLICE_S)
        self.closing_queue = TurnQueue(ANONYMOUS_SLICE_S)  # A proxy closes many at once.
        self.buffer = memoryview(bytearray(EXEMPT_PIECE_BYTES))
        self._hellos: dict[str, dict[TlsTransport, None]] = {}  # by remote host, oldest first

    def begin_hello(self, transport: TlsTransport) -> None:
        """Count an unfinished hello. At the limit, displace the oldest one of the busiest host."""
        if sum(map(len, self._hellos.values())) >= UNFINISHED_HELLOS_MAX:
            of_busiest_host = max(self._hellos.values(), key=len)
            oldest = next(iter(of_busiest_host))
            self.end_hello(oldest)
            oldest.abort()
        self._hellos.setdefault(transport.host, {})[transport] = None

    def end_hello(self, transport: TlsTransport) -> None:
        of_host = self._hellos.get(transport.host, {})
        of_host.pop(transport, None)
        if not of_host:
            self._hellos.pop(transport.host, None)


class TlsTransport(asyncio.BufferedProtocol):
    """The protocol of a TCP connection, and the transport of the application's protocol.

    `protocol` creates the latter after the handshake. It does not get `eof_received`, and it can
    get one more piece of input after `pause_reading`.
    """

    def __init__(self, port: TlsPort, host: str, protocol: Callable[[], asyncio.Protocol]) -> None:
        self._port = port
        self.host = host
        self._create_protocol = protocol
        self._loop = asyncio.get_running_loop()
        self._tcp: asyncio.Transport  # set by `connection_made`
        self._tls: ssl.SSLObject | None = None  # None until the handshake begins
        self._protocol: asyncio.Protocol | None = None  # None until it has ended
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._buffer = port.buffer[:PIECE_BYTES]
        self._certificate: dict[str, Any] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._stage = self._handshake_bytes = 0
        self._enqueued_s = 0.0
        self._queued_s = 0.0  # the waits for its turns while it was anonymous
        self._is_authenticated = self._is_closing = False
        self._is_waiting = self._is_paused = False  # for a turn, and by the application

    def set_authenticated(self) -> None:
        """Record that the peer has presented a valid secret or certificate."""
        self._is_authenticated = True
        if self._certificate:
            self._buffer = self._port.buffer

    # ------------------------------------------------------------ events of the TCP connection

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._tcp = cast("asyncio.Transport", transport)
        self._abort_after(self._port.handshake_s)

    def get_buffer(self, sizehint: int) -> memoryview:  # noqa: ARG002 - asyncio's name
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self._incoming.write(self._buffer[:nbytes])
        if self._is_authenticated and self._certificate:
            self._take_turn()
            return
        if self._is_authenticated:
            self._port.authenticated_queue.offer(self.host, self._take_turn)
        else:
            self._queue_anonymous()
        if self._incoming.pending:
            self._is_waiting = True
            self._update_reading()

    def pause_writing(self) -> None:
        if self._protocol is not None:
            self._protocol.pause_writing()

    def resume_writing(self) -> None:
        if self._protocol is not None:
            self._protocol.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        self._cancel_timer()
        self._port.end_hello(self)
        self._port.anonymous_queue.discard(self._group, self._take_turn)

        def release() -> bool:
            protocol = self._protocol
            self._protocol = None
            self._tls = None
            if protocol is not None:
                protocol.connection_lost(exc)
            return False

        self._port.closing_queue.offer(self.host, release)

    # ------------------------------------------------------------ input

    @property
    def _group(self) -> Hashable:
        """Hosts alternate, and so do stages. A begun handshake continues before the next begins."""
        is_second_flight = self._stage == 1 and self._protocol is None
        return self if is_second_flight else (self.host, self._stage)

    def _queue_anonymous(self) -> None:
        is_new = self._tls is None
        self._enqueued_s = monotonic()
        if is_new:
            self._cancel_timer()  # The wait is not the peer's fault.
        # In a flood, the oldest connection would be displaced before its handshake could end.
        self._port.anonymous_queue.add(self._group, self._take_turn, is_first=is_new)

    def _take_turn(self) -> bool:
        if not self._is_authenticated:
            self._queued_s += monotonic() - self._enqueued_s
        try:
            if self._is_closing or self._tcp.is_closing():
                self._incoming.read()
            else:
                self._process_input()
        except ssl.SSLError:
            self._close_now()
        except Exception as error:  # noqa: BLE001 - must not affect the other connections
            self.abort()
            self._loop.call_exception_handler({"message": "input failed", "exception": error})
        if self._is_waiting:
            self._is_waiting, self._stage = False, min(self._stage + 1, _STAGES)
            self._update_reading()
        return not self._is_authenticated

    def _begin_handshake(self) -> ssl.SSLObject:
        self._port.begin_hello(self)
        self._tls = self._port.context().wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._abort_after(self._port.handshake_s)
        return self._tls

    def _process_input(self) -> None:
        tls = self._tls or self._begin_handshake()
        parts = []
        has_ended = False
        try:
            if self._protocol is None:
                self._continue_handshake(tls)
            while self._incoming.pending and not has_ended:
                parts.append(tls.read(_RECORD_BYTES_MAX))
                has_ended = not parts[-1]
        except ssl.SSLWantReadError:
            pass
        if self._outgoing.pending:
            if self._outgoing.pending > _RETRY_REQUEST_BYTES_MAX:
                self._port.end_hello(self)
            self._flush()
        if self._protocol is not None and (data := b"".join(parts)) and not self._tcp.is_closing():
            self._protocol.data_received(data)
        if has_ended:
            self.close()
            self._tcp.close()

    def _continue_handshake(self, tls: ssl.SSLObject) -> None:
        """Start the application's protocol, or raise `SSLWantReadError` if input is missing."""
        self._handshake_bytes += self._incoming.pending
        if self._handshake_bytes > HANDSHAKE_BYTES_MAX:
            raise ssl.SSLError("the handshake is too long")
        tls.do_handshake()
        self._cancel_timer()
        self._port.end_hello(self)
        self._certificate = tls.getpeercert()
        self._protocol = self._create_protocol()
        self._protocol.connection_made(cast("asyncio.Transport", self))

    def _update_reading(self) -> None:
        if self._tcp.is_closing():
            return
        if self._is_waiting or (self._is_paused and not self._is_closing):
            self._tcp.pause_reading()
        else:
            self._tcp.resume_reading()

    def _flush(self) -> None:
        if not self.is_closing():
            self._tcp.write(self._outgoing.read())

    def _close_now(self) -> None:
        """Send the alert that explains an error, and close without waiting for the peer."""
        self._flush()
        self._tcp.close()
        self._abort_after(CLOSE_S)

    def _abort_after(self, delay_s: float) -> None:
        self._cancel_timer()
        self._timer = self._loop.call_later(delay_s, self.abort)

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    # ------------------------------------------------------------ asyncio.Transport

    def write(self, data: bytes) -> None:
        """Encrypt and send `data`. It is discarded if the connection is closing."""
        if self._tls is None or self._is_closing or self._tcp.is_closing():
            return
        records = []
        piece_bytes = len(self._buffer)
        try:
            for start in range(0, len(data), piece_bytes):
                self._tls.write(data[start : start + piece_bytes])
                records.append(self._outgoing.read())
        except ssl.SSLError:
            self.abort()
        else:
            self._tcp.write(b"".join(records))

    def writelines(self, parts: Iterable[bytes]) -> None:
        self.write(b"".join(parts))

    def close(self) -> None:
        """End the output, and discard input until the peer closes, which avoids a reset."""
        if self._tls is None or self.is_closing():
            return
        self._incoming.read()
        with contextlib.suppress(ssl.SSLError):
            self._tls.unwrap()
        self._flush()
        self._is_closing = True
        self._abort_after(CLOSE_S)
        self._update_reading()

    def abort(self) -> None:
        self._tcp.abort()

    def is_closing(self) -> bool:
        return self._is_closing or self._tcp.is_closing()

    def pause_reading(self) -> None:
        self._is_paused = True
        self._update_reading()

    def resume_reading(self) -> None:
        self._is_paused = False
        self._update_reading()

    def can_write_eof(self) -> bool:
        return False

    def get_write_buffer_size(self) -> int:
        return self._tcp.get_write_buffer_size()

    def set_write_buffer_limits(self, high: int) -> None:
        self._tcp.set_write_buffer_limits(high)

    def get_extra_info(self, name: str, default: object = None) -> Any:
        if name == "ssl_object":
            return self._tls
        if name == "queued_s":
            return self._queued_s
        return self._certificate if name == "peercert" else self._tcp.get_extra_info(name, default)
