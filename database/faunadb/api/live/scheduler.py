"""The scheduler of a member's live queries, which shares time, memory and read points among them.

Sessions advance in short time slices, in which tenants take turns. All sessions that need a read
point at the same time share one, which is the timestamp of a trivial query. When that query
returns, the member has notified the watches of every transaction up to its timestamp.
"""

from collections.abc import Callable
from functools import partial
from typing import Protocol

from faunadb.api.live.session import HEARTBEAT_S, LiveRequest, LiveStatistics, Session
from faunadb.api.ports import Database
from faunadb.errors import TooManyPending
from faunadb.node.call import Call
from faunadb.node.requests import Caller, Fql, LiveQuery, Outcome, Query, Reply
from faunadb.node.tenants.budget import SMALL_BYTES, MemoryBudget, Refusal
from faunadb.node.tenants.fair_queue import FairQueue
from faunadb.node.tenants.shares import Shares
from faunadb.node.tenants.tenant import TenantPath

SLICE_S = 0.002
STEPS_PER_SLICE_MAX = 32  # each can start an evaluation, which runs after the slice
# An `Fql` request can be forwarded to the leader, whose timestamp this member may not have reached.
NULL_QUERY = LiveQuery(Fql(b'{"query":"null"}'), read_ts=0)
_UNAVAILABLE = "This member cannot serve live queries now. Reconnect to another member."


class Loop(Protocol):
    """The part of an asyncio event loop that the scheduler uses."""

    def time(self) -> float: ...

    def call_soon(self, callback: Callable[[], None], /) -> object: ...

    def call_later(self, delay: float, callback: Callable[[], None], /) -> object: ...


class _ReadPoints:
    """Requests for a read point, of which one is in flight. A probe gets no usable timestamp."""

    def __init__(self, database: Database, loop: Loop, *, is_probe: bool) -> None:
        self._database = database
        self._loop = loop
        self._query = Query(NULL_QUERY, timeout_ms=round(HEARTBEAT_S * 1000), is_probe=is_probe)
        self._waiting: list[Reply] = []
        self._is_busy = False

    def request(self, done: Reply) -> None:
        """Call `done` with the outcome of a query that begins after this call."""
        self._waiting.append(done)
        self._schedule()

    def _schedule(self) -> None:
        if self._waiting and not self._is_busy:
            self._is_busy = True
            self._loop.call_soon(self._submit)

    def _submit(self) -> None:
        waiting = self._waiting
        self._waiting = []
        self._database.submit(Call(self._query, partial(self._on_outcome, waiting)))

    def _on_outcome(self, waiting: list[Reply], outcome: Outcome) -> None:
        self._is_busy = False
        for done in waiting:
            done(outcome)
        self._schedule()


class LiveQueries:
    """All sessions of a member. Together they can hold half of the memory for large requests."""

    def __init__(self, database: Database, memory: MemoryBudget, loop: Loop) -> None:
        self.database = database
        self._memory = memory
        self._loop = loop
        self.now_s = loop.time
        self.call_later = loop.call_later
        self.statistics = LiveStatistics()
        self._shares = Shares(memory.large_bytes // 2)
        self._read_points = _ReadPoints(database, loop, is_probe=False)
        self._probes = _ReadPoints(database, loop, is_probe=True)
        self._sessions: dict[Session, bool] = {}  # with whether each is in `_turns`
        self._by_id: dict[str, Session] = {}
        self._turns = FairQueue[Session]()
        self._is_scheduled = False
        self._is_stopping = False

    def start(self, request: LiveRequest, done: Callable[[Session | Outcome], None]) -> Call | None:
        """Call `done` once with a session that needs a sink, or with the reason for a refusal."""
        watches = self.database.read_watches()
        if watches is None or self._is_stopping:
            done(TooManyPending(_UNAVAILABLE, retry_after_s=1))
            return None
        session = Session(self, watches, request)
        self._sessions[session] = False
        self._by_id[session.id] = session
        self.statistics.sessions += 1
        return session.open(lambda failure: done(session if failure is None else failure))

    def find(self, session_id: str, caller: Caller) -> Session | None:
        """Return an open session, if `caller` has opened it."""
        session = self._by_id.get(session_id)
        return session if session is not None and session.caller == caller else None

    def sweep(self) -> None:
        """Start the heartbeats and handle the expiries that are due. Called once a second."""
        if self._sessions:
            now_s = self.now_s()
            now_us = self.database.now_us()
            for session in list(self._sessions):
                session.contain(session.tick, now_s, now_us)

    def wake_all(self) -> None:
        """Schedule every session, so that those with a revoked root secret end."""
        for session in self._sessions:
            self.ready(session)

    def close_open(self) -> None:
        """End the open sessions. Their clients reconnect to another member."""
        for session in self._sessions:
            session.close(TooManyPending(_UNAVAILABLE))

    def close_all(self) -> None:
        """End the open sessions at shutdown, and refuse new ones."""
        self._is_stopping = True
        self.close_open()

    # ------------------------------------------------------------ calls from sessions

    def read_point(self, done: Reply, *, is_probe: bool) -> None:
        """Call `done` once this member has every write that was acknowledged before this call."""
        (self._probes if is_probe else self._read_points).request(done)

    def hold(self, tenant: TenantPath, size_bytes: int) -> TooManyPending | None:
        """Charge memory to a tenant, or return the error. A negative size releases it."""
        if size_bytes > 0 and not (
            self._shares.allows(tenant, size_bytes)
            and self._memory.fits(tenant, size_bytes, is_small=size_bytes <= SMALL_BYTES)
        ):
            return self._memory.refuse(Refusal.SUBSCRIPTION)
        self._shares.take(tenant, size_bytes)
        self._memory.clients.take(tenant, size_bytes)
        self.statistics.held_bytes += size_bytes
        return None

    def remove(self, session: Session) -> None:
        del self._sessions[session], self._by_id[session.id]
        self.statistics.sessions -= 1

    def ready(self, session: Session) -> None:
        """Schedule `session` to advance in an upcoming time slice."""
        if self._sessions.get(session) is False:
            self._sessions[session] = True
            self._turns.push(session.tenant, session)
            self._schedule()

    def _schedule(self) -> None:
        if self._turns and not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._run)

    def _run(self) -> None:
        """Advance ready sessions for one time slice, then yield to the event loop."""
        until_s = self.now_s() + SLICE_S
        try:
            for _ in range(STEPS_PER_SLICE_MAX):
                if not self._turns or (began_s := self.now_s()) >= until_s:
                    break
                tenant, session = self._turns.pop()
                if session in self._sessions:
                    self._sessions[session] = False
                    session.contain(session.advance)
                self._turns.charge(tenant, self.now_s() - began_s)
        finally:
            self._is_scheduled = False
            self._schedule()
