"""The flow of received bytes from client connections to their HTTP parsers.

Parsing is expensive: one read from a socket can hold thousands of HTTP/2 frames. Input is therefore
parsed in small pieces, and the connections take turns within a time slice of each iteration of the
event loop (safety rule 29 in `docs/internals/safety.md`).

A connection is anonymous until one of its requests has had a valid secret. Anonymous connections
have a time slice and a memory budget of their own, so they cannot use up those of the others.
A connection is charged to the tenant of its first valid secret. It stays anonymous while that
tenant has its full share of the connections. It can then be displaced, so it may not subscribe.
"""

import asyncio
from collections.abc import Callable, Hashable
from time import monotonic
from typing import Protocol

from faunadb.api.limits import Limits
from faunadb.failures import FAILURES, Boundary
from faunadb.net.turn_queue import ANONYMOUS_SLICE_S, AUTHENTICATED_SLICE_S, TURN_S, TurnQueue
from faunadb.node.pipeline import Pipeline
from faunadb.node.tenants.budget import MemoryBudget, Refusal
from faunadb.node.tenants.shares import Shares
from faunadb.node.tenants.tenant import TenantPath

BACKLOG_BYTES_MAX = 16 * 1024  # with more unparsed input, the socket is not read


class Parser(Protocol):
    """The protocol that consumes a connection's input."""

    def piece_end(self, data: bytes, start: int) -> int:
        """Return the end of the next piece of `data`, which `feed` can process in a short time."""
        ...

    def feed(self, data: bytes) -> None: ...

    @property
    def buffered_bytes(self) -> int:
        """The memory held for incomplete headers and unsent responses."""
        ...


class InputBudgets:
    """The parsing time of all connections, the memory of anonymous ones, and tenants' shares."""

    def __init__(self, limits: Limits, memory: MemoryBudget, pipeline: Pipeline) -> None:
        self.connections = Shares(limits.connections_max)
        self.memory = memory
        self.authenticated_max = limits.authenticated_max
        self.subscribers = Shares(limits.subscribers_max)
        self.subscriptions_refused_total = 0
        self.unsent_bytes = 0
        self.authenticated_queue = TurnQueue(AUTHENTICATED_SLICE_S, pipeline.receive)
        self.anonymous_queue = TurnQueue(ANONYMOUS_SLICE_S)
        self.anonymous_bytes = 0
        self.dropped_total = 0
        self._anonymous_bytes_max = limits.anonymous_bytes_max
        self._held: dict[Intake, int] = {}

    def record(self, intake: Intake, held_bytes: int) -> None:
        """Record a connection's memory. Above the limit, drop those that hold the most."""
        self.anonymous_bytes += held_bytes - self._held.pop(intake, 0)
        if held_bytes:
            self._held[intake] = held_bytes
        if self.anonymous_bytes > self._anonymous_bytes_max and held_bytes:
            # Free more than is needed, or a flood would cause a search for each of its reads.
            holders = sorted(self._held, key=self._held.__getitem__)
            while self.anonymous_bytes > self._anonymous_bytes_max * 7 // 8:
                self.dropped_total += 1
                holders.pop().abort()


class Intake:
    """The unparsed input of one connection. It alone pauses and resumes reading from the socket.

    `request_bytes` is the memory of the requests that began while the connection was anonymous.
    `must_reconnect` means that the connection should close, to leave its place to another.
    `should_move` means that its client should reconnect, so that it may reach an idler member.
    `queued_s` is the time for which the input of its current turn has waited in this member.
    """

    def __init__(
        self,
        budgets: InputBudgets,
        transport: asyncio.Transport,
        on_authenticated: Callable[[], None],
    ) -> None:
        self._budgets = budgets
        self._transport = transport
        self._on_authenticated = on_authenticated
        self._queue = budgets.anonymous_queue
        # Anonymous connections are grouped by whether they have needed a whole turn, and the others
        # by top-level database.
        self._group: Hashable = False
        self.parser: Parser | None = None
        self.source = ""  # the IP address of the peer
        self.is_authenticated = False
        self.tenant: TenantPath = ()
        self._unsent_bytes = 0
        self.request_bytes = 0
        self._data = b""
        self._at = 0
        self._holds: set[object] = set()
        self._after_input: Callable[[], None] | None = None
        self._is_queued = False
        self._enqueued_s = 0.0
        self.queued_s = 0.0
        self._is_paused = False
        self._is_closed = False
        self._is_subscriber = False
        self.must_reconnect = False
        self.local_address = ("", 0)
        self.authority = ""  # the Host header of the first request
        self.recent_requests = 0.0  # a count that decays
        self.can_move = True  # False while a move could fail a request
        self.should_move = False

    def authenticate(self, tenant: TenantPath = ()) -> None:
        """Record that a request on this connection had a valid secret of `tenant`."""
        if self.is_authenticated or self._is_closed:
            return
        budgets = self._budgets
        budgets.memory.clients.release(self.tenant, self._unsent_bytes)
        budgets.memory.clients.take(tenant, self._unsent_bytes)
        self.tenant = tenant
        has_room = budgets.connections.used < budgets.authenticated_max
        if has_room and budgets.connections.allows(tenant, 1):
            budgets.connections.take(tenant, 1)
            self.is_authenticated = True
            self._queue = budgets.authenticated_queue
            self._on_authenticated()
            self._group = tenant[:1]
            self.measure()

    def subscribe(self) -> bool:
        """Count the connection as a subscriber until it closes. Return False beyond the share."""
        budgets = self._budgets
        if self._is_subscriber or self._is_closed:
            return True
        if self.is_authenticated and budgets.subscribers.allows(self.tenant, 1):
            budgets.subscribers.take(self.tenant, 1)
            self._is_subscriber = True
        else:
            budgets.subscriptions_refused_total += 1
            self.must_reconnect = True
        return self._is_subscriber

    def count_unsent(self, more_bytes: int) -> None:
        """Record a change in the response bytes that the client has not read."""
        self._unsent_bytes += more_bytes
        self._budgets.unsent_bytes += more_bytes
        self._budgets.memory.clients.take(self.tenant, more_bytes)

    def must_drop_unsent(self) -> bool:
        """Return whether the tenant's unread responses exceed its share, and count the refusal."""
        memory = self._budgets.memory
        is_over = not memory.fits_unread(self.tenant)
        memory.refusals[Refusal.UNREAD_RESPONSE] += is_over
        return is_over

    def received(self, data: bytes, queued_s: float = 0.0) -> None:
        """Queue `data` for the receive stage. It may already have waited for `queued_s`.

        An anonymous connection may get its turn at once, so that a valid secret exempts it from the
        memory budget before its input is measured. So may an upload, which would otherwise pause.
        """
        if self._is_closed:
            return
        self._data = self._data[self._at :] + data
        self._at = 0
        self._enqueue(queued_s)
        if not self.is_authenticated or len(self._data) > BACKLOG_BYTES_MAX:
            self._queue.run()
            self._update_reading()
            self.measure()

    def after_input(self, callback: Callable[[], None]) -> None:
        """Call `callback` once everything received so far has been parsed."""
        if self._data:
            self._after_input = callback
        else:
            callback()

    def hold(self, reason: object) -> None:
        """Stop parsing and reading until `release` is called with the same `reason`."""
        self._holds.add(reason)
        self._update_reading()

    def release(self, reason: object) -> None:
        self._holds.discard(reason)
        self._enqueue()
        self._update_reading()

    def _take_turn(self) -> bool:
        """Parse at least one piece, and more for up to `TURN_S`."""
        now_s = monotonic()
        self.queued_s = now_s - self._enqueued_s
        try:
            self._parse(now_s + TURN_S)
        except Exception as error:  # noqa: BLE001 - must not affect the other connections
            self.abort()
            FAILURES.contain(Boundary.REQUEST, error)
        self._is_queued = False
        if self._data:
            self._enqueue()
        elif self._after_input is not None:
            callback = self._after_input
            self._after_input = None
            callback()
        if self._is_paused:
            self._update_reading()
        if not self.is_authenticated or self.request_bytes:
            self.measure()
        return not self.is_authenticated

    def _parse(self, until_s: float) -> None:
        while self._data and not self._holds:
            assert self.parser is not None
            data = self._data
            start = self._at
            end = self.parser.piece_end(data, start)
            self._data, self._at = (data, end) if end < len(data) else (b"", 0)
            self.parser.feed(data[start:end])
            if self._data and monotonic() >= until_s:
                if not self.is_authenticated:
                    self._group = True
                return

    def measure(self) -> None:
        """Update this connection's share of the memory budget for anonymous connections."""
        if self._is_closed:
            return
        held_bytes = self.request_bytes
        if not self.is_authenticated and self.parser is not None:
            held_bytes += len(self._data) + self.parser.buffered_bytes
        self._budgets.record(self, held_bytes)

    def abort(self) -> None:
        """Close the connection immediately."""
        self.close()
        self._transport.abort()

    def close(self) -> None:
        """Discard the unparsed input of a closed connection."""
        if self.is_authenticated and not self._is_closed:
            self._budgets.connections.release(self.tenant, 1)
            self._budgets.subscribers.release(self.tenant, self._is_subscriber)
        self._is_closed = True
        self._data = b""
        self._after_input = None
        self.parser = None
        self._holds.clear()
        self._budgets.record(self, 0)

    def _enqueue(self, queued_s: float = 0.0) -> None:
        if self._data and not self._is_queued and not self._holds:
            self._is_queued = True
            self._enqueued_s = monotonic() - queued_s
            self._queue.add(self._group, self._take_turn)

    def _update_reading(self) -> None:
        pause = bool(self._holds) or len(self._data) - self._at > BACKLOG_BYTES_MAX
        if pause == self._is_paused or self._is_closed or self._transport.is_closing():
            return
        self._is_paused = pause
        if pause:
            self._transport.pause_reading()
        else:
            self._transport.resume_reading()
