"""The HTTP server of the client port: HTTP/1.1 and HTTP/2, in cleartext or over TLS.

The first bytes of a connection select the protocol. The HTTP/2 preface selects `Http2`, and
anything else selects `Http1`. If HTTP/2 is turned off, `Http1` refuses the preface.

Note: `connection_lost` is the only place where a connection is cleaned up. Responses to its
requests may still arrive afterwards and must be discarded.
"""

import asyncio
import ssl
from collections.abc import Callable
from typing import cast

from faunadb.api.auth.header import Authenticator
from faunadb.api.auth.jwks import KeySets
from faunadb.api.cors import BrowserPolicy
from faunadb.api.endpoints.streams import Streams
from faunadb.api.limits import Limits
from faunadb.api.ports import Audit, Database, no_audit
from faunadb.api.routes import Routes
from faunadb.api.transport.frame_scanner import PREFACE
from faunadb.api.transport.http1 import Http1
from faunadb.api.transport.http2 import Http2
from faunadb.api.transport.intake import Intake
from faunadb.api.transport.paced_transport import PacedTransport
from faunadb.api.transport.server_state import ServerState
from faunadb.net.listener import Listener, OnAuthenticated
from faunadb.node.tenants.budget import MemoryBudget

_SWEEP_S = 1.0
# A member that cannot serve keeps its streams until load balancers have had time to remove it,
# because drivers make only a few attempts to reconnect.
_ABORT_STREAMS_AFTER_S = 3.0
_WRITE_BUFFER_BYTES = 256 * 1024  # above this, backpressure pauses the connection


class HttpServer:
    """The client API server of a member.

    Call `start`, then run `run` as a task. To shut down, call `drain` and then `close`.
    """

    def __init__(
        self,
        database: Database,
        authenticator: Authenticator,
        limits: Limits | None = None,
        browsers: BrowserPolicy | None = None,
        audit: Audit = no_audit,
        *,
        memory: MemoryBudget | None = None,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        limits = limits or Limits()
        memory = memory or MemoryBudget()
        self._keys = KeySets(self._loop.time, allowed=limits.jwks_allowed)
        routes = Routes(
            database,
            authenticator,
            Streams(database, limits),
            self._keys,
            limits.query_s,
            browsers=browsers,
            audit=audit,
            memory=memory,
        )
        self.pipeline = routes.pipeline  # The member shares it.
        self.state = ServerState(routes, limits, memory, self._loop.time)
        self._connections: set[_Connection] = set()
        self._server: Listener | None = None
        self._sweeper: asyncio.TimerHandle | None = None

    async def start(self, host: str, port: int, tls: ssl.SSLContext | None = None) -> int:
        """Start listening and return the bound port, which is useful if `port` is 0.

        With `tls`, only TLS connections are accepted. Raises OSError.
        """
        connections_max = self.state.limits.connections_max
        listener = Listener(self._accept, tls, connections_max, on_refused=self._count_refused)
        bound = await listener.start(host, port)
        self._server = listener
        self._sweep()
        return bound

    async def run(self) -> None:
        """Fetch JWKS in the background until cancelled."""
        await self._keys.run()

    def intakes(self) -> list[Intake]:
        """Return the `Intake` of each open connection."""
        return [connection.intake for connection in self._connections]

    def _accept(self, on_authenticated: OnAuthenticated) -> _Connection:
        return _Connection(self.state, self._connections, on_authenticated)

    def _count_refused(self) -> None:
        self.state.connections_refused_total += 1

    async def drain(self, timeout_s: float) -> bool:
        """Stop accepting connections, abort streams and wait for the requests in flight.

        Returns whether all of them finished within `timeout_s`.
        """
        assert self._server is not None
        self._server.close()
        self.state.closing = True
        self.state.draining = True
        self.state.streams.abort_all()
        self.state.live.close_all()
        self._sweep_once()
        deadline_s = self._loop.time() + timeout_s
        while self.state.in_flight and self._loop.time() < deadline_s:  # noqa: ASYNC110
            await asyncio.sleep(0.005)
        return not self.state.in_flight

    async def close(self) -> None:
        """Send the responses that are ready, and abort all connections."""
        self.pipeline.send_output()
        self.state.failures.report()
        if self._sweeper is not None:
            self._sweeper.cancel()
        if self._server is not None:
            self._server.close()
            await self._server.wait_closed()
        for connection in list(self._connections):
            connection.abort()
        while self._connections:  # noqa: ASYNC110 - only at shutdown
            await asyncio.sleep(0)

    def _sweep(self) -> None:
        try:
            self._sweep_once()
        finally:
            self._sweeper = self._loop.call_later(_SWEEP_S, self._sweep)

    def _sweep_once(self) -> None:
        self.state.input.authenticated_queue.run()  # A connection with unparsed input looks idle.
        now_s = self.state.now_s()
        self.state.tenants.clear()
        unable_since_s = self.state.unable_since_s
        if unable_since_s is not None and now_s - unable_since_s >= _ABORT_STREAMS_AFTER_S:
            self.state.streams.abort_open()
            self.state.live.close_open()
        self.state.streams.sweep(now_s)
        self.state.live.sweep()
        self.state.failures.report_if_due()
        for connection in list(self._connections):
            connection.expire(now_s)


class _Undecided:
    """The first parser of a connection. It defers the cost of creating the real one to a turn."""

    buffered_bytes = 0

    def __init__(self, select: Callable[[bytes], Http1 | Http2]) -> None:
        self._select = select

    def piece_end(self, data: bytes, start: int) -> int:
        return self._select(data).piece_end(data, start)

    def feed(self, data: bytes) -> None:
        """Do nothing, because `piece_end` has replaced this parser."""


class _Connection(asyncio.Protocol):
    """Detects the HTTP version of a connection and forwards transport events to its handler."""

    def __init__(
        self, state: ServerState, connections: set[_Connection], on_authenticated: OnAuthenticated
    ) -> None:
        self._on_authenticated = on_authenticated
        self._intake: Intake  # set by `connection_made`
        self._transport: asyncio.Transport  # likewise
        self._paced: PacedTransport  # likewise
        self._state = state
        self._connections = connections
        self._protocol: Http1 | Http2 | None = None
        self._first_bytes = b""
        self._began_s = state.now_s()
        self._closing_since_s: float | None = None  # reset whenever the client reads its backlog

    @property
    def intake(self) -> Intake:
        return self._intake

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop transports implement the interface of asyncio.Transport without subclassing it.
        transport = cast("asyncio.Transport", transport)
        transport.set_write_buffer_limits(high=_WRITE_BUFFER_BYTES)
        self._transport = transport
        self._paced = PacedTransport(transport, self._on_room)
        transport = cast("asyncio.Transport", self._paced)
        self._intake = Intake(self._state.input, transport, self._on_authenticated)
        self._intake.source = (transport.get_extra_info("peername") or ("",))[0]
        self._intake.local_address = (transport.get_extra_info("sockname") or ("", 0))[:2]
        if self._state.draining:
            transport.abort()
            return
        self._connections.add(self)
        self._state.connections = len(self._connections)

    def data_received(self, data: bytes) -> None:
        if self._intake.parser is not None:
            self._intake.received(data)
            return
        data = self._first_bytes + data
        self._first_bytes = data
        if len(data) < len(PREFACE) and PREFACE.startswith(data):
            return
        self._first_bytes = b""
        self._intake.parser = _Undecided(self._select_protocol)
        # The first request has also waited for the turns of the TLS handshake.
        self._intake.received(data, self._transport.get_extra_info("queued_s") or 0.0)

    def _select_protocol(self, first_bytes: bytes) -> Http1 | Http2:
        transport = cast("asyncio.Transport", self._paced)
        if first_bytes.startswith(PREFACE) and self._state.limits.allows_http2:
            http2 = Http2(self._state, transport, self._intake)
            self._switch(http2)
            return http2
        http1 = Http1(self._state, transport, self._intake, self._switch)
        self._switch(http1)
        if first_bytes.startswith(b"PRI "):
            http1.refuse()
        return http1

    def _switch(self, protocol: Http1 | Http2) -> None:
        self._protocol = protocol
        self._intake.parser = protocol

    def eof_received(self) -> bool:
        self._intake.after_input(self._on_eof)
        return not isinstance(self._protocol, Http2)

    def _on_eof(self) -> None:
        """Keep a half-closed HTTP/1.1 connection open for its responses, and close any other."""
        if isinstance(self._protocol, Http1):
            self._protocol.eof()
        else:
            self._paced.close()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - asyncio's name
        self._intake.close()
        self._paced.discard()
        # All connections of a proxy end at the same time.
        self._state.input.authenticated_queue.offer(None, self._release)

    def _release(self) -> bool:
        self._connections.discard(self)
        self._state.connections = len(self._connections)
        if self._protocol is not None:
            self._protocol.lost()
        self._protocol = None  # free its buffers without waiting for the garbage collector
        return False

    def pause_writing(self) -> None:
        self._paced.pause()

    def resume_writing(self) -> None:
        self._closing_since_s = None
        self._paced.resume()

    def _on_room(self, has_room: bool) -> None:  # noqa: FBT001 - a callback
        if self._protocol is None:
            return
        if has_room:
            self._protocol.resume()
        else:
            self._protocol.pause()  # restarts the write timeout if the client is reading

    def expire(self, now_s: float) -> None:
        # Closing waits for the unsent output, even if that is too little to pause the connection.
        if self._closing_since_s is None and self._paced.is_closing():
            self._closing_since_s = now_s
        since_s = self._closing_since_s
        if since_s is not None and now_s - since_s > self._state.limits.write_s:
            self.abort()
        elif self._protocol is not None:
            self._protocol.expire(now_s)
            self._intake.measure()
        elif now_s - self._began_s > self._state.limits.request_s or self._state.draining:
            self.abort()

    def abort(self) -> None:
        self._paced.abort()
