"""The flow of received bytes from client connections to their HTTP parsers.

Parsing is expensive: one read from a socket can hold thousands of HTTP/2 frames. Input is therefore
parsed in small pieces, and the connections take turns within a time slice of each iteration of the
event loop (safety rule 29 in `docs/internals/safety.md`).

A connection is anonymous until one of its requests has had a valid secret. Anonymous connections
have a time slice and a memory budget of their own, so they cannot use up those of the others.
A connection is charged to the tenant of its first valid secret. It stays anonymous while that
tenant has its full share of the connections.
"""

import asyncio
import heapq
import itertools
from collections.abc import Callable
from time import monotonic
from typing import Protocol

from faunadb.api.limits import GROWN_BUFFER_BYTES, Limits
from faunadb.failures import FAILURES, Boundary
from faunadb.node.tenants.budget import MemoryBudget, Refusal
from faunadb.node.tenants.shares import Shares
from faunadb.node.tenants.tenant import TenantPath

TURN_S = 0.001
AUTHENTICATED_SLICE_S = 0.02
ANONYMOUS_SLICE_S = 0.005
REST_S_MAX = 0.05
BACKLOG_BYTES_MAX = 16 * 1024  # with more unparsed input, the socket is not read
_GROWING_READ_BYTES = 32 * 1024  # two TLS records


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


class Lane:
    """A queue of connections that share `slice_s` seconds of each iteration of the event loop.

    After a full slice, the lane rests for as long as it has worked for anonymous connections. They
    therefore get at most half of the time. Those that have used up the fewest turns go first.
    Authenticated connections take turns by top-level database, however many each of them has.
    """

    def __init__(self, slice_s: float) -> None:
        self._slice_s = slice_s
        self._loop = asyncio.get_running_loop()
        self._waiting: list[tuple[int, int, Intake]] = []
        self._sequence = itertools.count()
        self._round = 0  # of the running turn
        self._last_rounds: dict[TenantPath, int] = {}  # of each database's last queued turn
        self._spent_s = self._anonymous_s = 0.0
        self._is_running = self._is_scheduled = False

    def add(self, intake: "Intake") -> None:
        """Queue a turn for `intake`."""
        priority = intake.full_turns
        if intake.is_authenticated:
            database = intake.tenant[:1]
            priority = max(self._round, self._last_rounds.get(database, 0)) + 1
            self._last_rounds[database] = priority
        heapq.heappush(self._waiting, (priority, next(self._sequence), intake))
        self._schedule_end()

    def offer(self, intake: "Intake") -> None:
        """Give `intake` a turn at once if no connection is waiting, and otherwise queue one."""
        if self._waiting or self._is_running or self._spent_s >= self._slice_s:
            self.add(intake)
        else:
            self._run_turn(intake)
            if self._spent_s > TURN_S:  # less is carried over, which saves an iteration
                self._schedule_end()
        if self._waiting:
            self._run()

    def _run(self) -> None:
        """Run the waiting turns that fit into the current slice."""
        while self._waiting and self._spent_s < self._slice_s and not self._is_running:
            self._round, _, intake = heapq.heappop(self._waiting)
            self._run_turn(intake)

    def _run_turn(self, intake: "Intake") -> None:
        self._is_running, began_s = True, monotonic()
        try:
            intake.take_turn(began_s + TURN_S)
        finally:
            self._is_running = False
        took_s = monotonic() - began_s
        self._spent_s += took_s
        if not intake.is_authenticated:
            self._anonymous_s += took_s

    def _schedule_end(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._end_slice)

    def _end_slice(self) -> None:
        if self._anonymous_s and self._spent_s >= self._slice_s:
            self._loop.call_later(min(self._anonymous_s, REST_S_MAX), self._begin_slice)
        else:
            self._begin_slice()

    def _begin_slice(self) -> None:
        self._spent_s = self._anonymous_s = 0.0
        self._is_scheduled = bool(self._waiting)
        if self._waiting:
            self._loop.call_soon(self._end_slice)
            self._run()
        else:
            self._last_rounds.clear()


class InputBudgets:
    """The parsing time of all connections, the memory of anonymous ones, and tenants' shares."""

    def __init__(self, limits: Limits, memory: MemoryBudget) -> None:
        self.connections, self.memory = Shares(limits.connections_max), memory
        self.grown_connections_left = limits.grown_connections_max
        self.unsent_bytes = 0
        self.authenticated_lane = Lane(AUTHENTICATED_SLICE_S)
        self.anonymous_lane = Lane(ANONYMOUS_SLICE_S)
        self.anonymous_bytes = 0
        self.dropped_total = 0
        self._anonymous_bytes_max = limits.anonymous_bytes_max
        self._held: dict[Intake, int] = {}

    def record(self, intake: "Intake", held_bytes: int) -> None:
        """Record a connection's memory. Above the limit, drop those that hold the most."""
        self.anonymous_bytes += held_bytes - self._held.pop(intake, 0)
        if held_bytes:
            self._held[intake] = held_bytes
        while self.anonymous_bytes > self._anonymous_bytes_max:
            self.dropped_total += 1
            max(self._held, key=self._held.__getitem__).abort()


class Intake:
    """The unparsed input of one connection. It alone pauses and resumes reading from the socket.

    `request_bytes` is the memory of the requests that began while the connection was anonymous.
    `must_reconnect` means that the connection holds memory that only closing it can free.
    """

    def __init__(
        self,
        budgets: InputBudgets,
        transport: asyncio.Transport,
        on_authenticated: Callable[[], None],
    ) -> None:
        self._budgets, self._transport = budgets, transport
        self._on_authenticated = on_authenticated
        self._lane = budgets.anonymous_lane
        self.parser: Parser | None = None
        self.source = ""  # the IP address of the peer
        self.is_authenticated = False
        self.tenant: TenantPath = ()
        self._unsent_bytes = 0
        self.full_turns = self.request_bytes = 0
        self._data, self._at = b"", 0
        self._holds: set[object] = set()
        self._after_input: Callable[[], None] | None = None
        self._is_queued = self._is_paused = self._is_closed = False
        self._has_grown = self.must_reconnect = False

    def authenticate(self, tenant: TenantPath = ()) -> None:
        """Record that a request on this connection had a valid secret of `tenant`."""
        if self.is_authenticated or self._is_closed:
            return
        budgets = self._budgets
        budgets.memory.clients.release(self.tenant, self._unsent_bytes)
        budgets.memory.clients.take(tenant, self._unsent_bytes)
        self.tenant = tenant
        if not tenant or budgets.connections.allows(tenant, 1):
            budgets.connections.take(tenant, 1)
            self.is_authenticated, self._lane = True, budgets.authenticated_lane
            self._on_authenticated()
            if self._has_grown:
                self._count_buffers()
            self.measure()

    def buffers_grew(self) -> None:
        """Record that a large message has enlarged the connection's TLS buffers for good."""
        if self._has_grown or self._is_closed or not self._transport.get_extra_info("sslcontext"):
            return
        self._has_grown = True
        if not self.is_authenticated:
            self.measure()
            return
        self._count_buffers()
        if self.must_reconnect and self.must_drop_unsent():
            self.abort()

    def _count_buffers(self) -> None:
        """Use the allowance for grown buffers, or else charge them to the tenant until closing."""
        self.must_reconnect = not self._budgets.grown_connections_left
        if self.must_reconnect:
            self.count_unsent(GROWN_BUFFER_BYTES)
        else:
            self._budgets.grown_connections_left -= 1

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

    def received(self, data: bytes) -> None:
        """Parse `data` now or in later turns."""
        if len(data) > _GROWING_READ_BYTES:
            self.buffers_grew()
        if self._is_closed:
            return
        self._data, self._at = self._data[self._at :] + data, 0
        if not self._is_queued and not self._holds:
            self._is_queued = True
            self._lane.offer(self)
        if self._data:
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

    def take_turn(self, until_s: float) -> None:
        """Parse at least one piece, and more until the monotonic time `until_s`."""
        try:
            self._parse(until_s)
        except Exception as error:  # noqa: BLE001 - must not affect the other connections in the lane
            self.abort()
            FAILURES.contain(Boundary.REQUEST, error)
        self._is_queued = False
        if self._data:
            self._enqueue()
        elif self._after_input is not None:
            callback, self._after_input = self._after_input, None
            callback()
        if self._is_paused:
            self._update_reading()
        if not self.is_authenticated or self.request_bytes:
            self.measure()

    def _parse(self, until_s: float) -> None:
        while self._data and not self._holds:
            assert self.parser is not None
            data, start = self._data, self._at
            end = self.parser.piece_end(data, start)
            self._data, self._at = (data, end) if end < len(data) else (b"", 0)
            self.parser.feed(data[start:end])
            if self._data and monotonic() >= until_s:
                self.full_turns += 1
                return

    def measure(self) -> None:
        """Update this connection's share of the memory budget for anonymous connections."""
        if self._is_closed:
            return
        held_bytes = self.request_bytes
        if not self.is_authenticated and self.parser is not None:
            held_bytes += len(self._data) + self.parser.buffered_bytes
            held_bytes += self._has_grown * GROWN_BUFFER_BYTES
        self._budgets.record(self, held_bytes)

    def abort(self) -> None:
        """Close the connection immediately."""
        self.close()
        self._transport.abort()

    def close(self) -> None:
        """Discard the unparsed input of a closed connection."""
        if self.is_authenticated and not self._is_closed:
            self._budgets.connections.release(self.tenant, 1)
            if self.must_reconnect:
                self.count_unsent(-GROWN_BUFFER_BYTES)
            else:
                self._budgets.grown_connections_left += self._has_grown
        self._is_closed, self._data, self._after_input = True, b"", None
        self.parser = None
        self._holds.clear()
        self._budgets.record(self, 0)

    def _enqueue(self) -> None:
        if self._data and not self._is_queued and not self._holds:
            self._is_queued = True
            self._lane.add(self)

    def _update_reading(self) -> None:
        pause = bool(self._holds) or len(self._data) - self._at > BACKLOG_BYTES_MAX
        if pause == self._is_paused or self._is_closed or self._transport.is_closing():
            return
        self._is_paused = pause
        if pause:
            self._transport.pause_reading()
        else:
            self._transport.resume_reading()
