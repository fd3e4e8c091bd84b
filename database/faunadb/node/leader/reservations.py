"""Reservations, which let a long write commit while short ones keep changing what it reads.

A long write runs in a worker and is validated afterwards, so a short write always wins against it.
After a conflict, the long write therefore reserves its read set for the next attempt. A write into
that read set waits until the reservation ends, and is then evaluated again.

Each database has at most one reservation, and its long writes take turns. The holder never waits
for another write, and a write that waits holds nothing, so there can be no deadlock. A reservation
that has kept writes waiting is followed by a pause of the same length, so reservations cannot block
a key for more than half of the time.

Turns go by arrival, except that a write with too little time left comes last. Otherwise, a backlog
would give each turn to a write that times out, and the clients' retries would keep it alive.

A user or a public key reserves only `Effects.reservable`, so that it cannot hold up the writes to
documents that it may not change itself. Its turn comes after those of the other callers.

Invariants: no clock and no I/O. Times are monotonic seconds. Reservations affect only progress:
every result from a worker is still validated (safety rule 1 in `docs/internals/safety.md`).
"""

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from itertools import chain
from operator import itemgetter

import msgspec

from faunadb.errors import Contended, DeadlineExceeded, FaunaError, TooManyPending
from faunadb.model.schema import USER_COLLECTION_MIN, SystemCollection
from faunadb.node.call import Call
from faunadb.node.requests import CANCELLED, Evaluated, Query
from faunadb.node.tenants.shares import Shares
from faunadb.store.keyspace import keys
from faunadb.store.writes.effects import PART_PAIRS_MAX, Effects, ReadSet, conflict_test

# An attempt may hold a reservation for `RESERVATION_S_MIN` plus `SLOWDOWN_MAX` times the duration
# of the attempt before it. All attempts of one turn together get at most `RESERVATION_S_MAX`.
RESERVATION_S_MIN = 2.0
RESERVATION_S_MAX = 30.0
SLOWDOWN_MAX = 4
ESTIMATE_DECAY = 0.9  # for each turn that takes less than `_Database.needed_s`
DEADLINE_MARGIN_S = 0.15  # longer than the interval between two calls of `expire`
# The memory of the waiting writes and of their read sets, which the tenants share.
WAITING_BYTES_MAX = 64 * 1024 * 1024
WRITE_BYTES = 16 * 1024
KEY_BYTES = 128
READ_SET_WEIGHT = 4  # Read sets therefore hold at most 16 MiB.
_WAITED_TOO_LONG = (
    "The write was not applied, because a long transaction had reserved data in this database "
    "until the write's timeout. Retry, or raise the timeout."
)
_TOO_MANY_WAITING = (
    "Too many writes are waiting for a long transaction. All clients share "
    f"{WAITING_BYTES_MAX >> 20} MiB for such writes, so retry later."
)


class Attempt(msgspec.Struct, frozen=True):
    """One evaluation of a write in a worker. `attempts_left` includes this one.

    A pinned attempt reads at a fixed timestamp. It cannot conflict unless it turns out to write.
    """

    write: Call
    attempts_left: int
    started_s: float
    is_pinned: bool = False


class Conflict(msgspec.Struct, frozen=True):
    """The result of an attempt that could not be proposed, and the time that it took."""

    evaluated: Evaluated
    duration_s: float


@dataclass(slots=True)
class ReservationCounts:
    """The totals of one process, for its metrics."""

    granted: int = 0
    writes_delayed: int = 0
    writes_refused: int = 0


@dataclass(slots=True)
class Decisions:
    """The writes to evaluate again, the attempts to start in a worker, and the writes to fail."""

    resumed: list[Call] = field(default_factory=list)
    started: list[Attempt] = field(default_factory=list)
    refused: list[tuple[Call, FaunaError]] = field(default_factory=list)


class _Request(msgspec.Struct, frozen=True, eq=False):
    """A long write's request to reserve `reads`. Its attempt should take at most `duration_s`."""

    write: Call
    attempts_left: int
    reads: ReadSet
    duration_s: float
    size_bytes: int
    reservable: frozenset[int] | None


@dataclass(slots=True)
class _Reservation:
    request: _Request
    covers_any: Callable[[Iterable[bytes]], bool]
    granted_s: float
    until_s: float
    held: list[Call] = field(default_factory=list)
    first_held_s: float | None = None


@dataclass(slots=True)
class _Database:
    reservation: _Reservation | None = None
    requests: deque[_Request] = field(default_factory=deque)
    pause_until_s: float = 0.0
    needed_s: float = 0.0  # the time that a turn needs, to judge by the recent ones


class Reservations:
    """The reservations of one term, and the writes that wait for them.

    While `is_active` is false, no write needs to be passed to `hold`.
    """

    def __init__(self, counts: ReservationCounts) -> None:
        self.is_active = False
        self._counts = counts
        self._databases: dict[int, _Database] = {}
        self._shares = Shares(WAITING_BYTES_MAX)
        self._decided = Decisions()
        self._cancelled: dict[int, Query] = {}  # by `id`, until the next `expire`

    def blocks(self, write: Call, evaluated: Evaluated, ts: int) -> bool:
        """Return whether proposing `evaluated` at `ts` would break another write's reservation."""
        effects = evaluated.effects
        database = self._databases.get(effects.database)
        reservation = None if database is None else database.reservation
        if reservation is None or reservation.request.write is write or not evaluated.writes:
            return False
        # Resolving a deferred key is slow. A conflict that is missed here only costs an attempt.
        prefixes = [key.prefix_at(ts) for key, _ in effects.deferred[:PART_PAIRS_MAX]]
        prefixes += [prefix for prefix, _ in effects.writes]
        if (owners := reservation.request.reservable) is not None:
            prefixes = [each for each in prefixes if int.from_bytes(each[keys.OWNER]) in owners]
        return reservation.covers_any(prefixes) and not _changes_catalog(effects)

    def hold(self, write: Call, evaluated: Evaluated, ts: int, now_s: float) -> bool:
        """Take over a write that was evaluated at the tip, or return False if it may be proposed.

        A write waits for at most one reservation.
        """
        if write.has_waited or not self.blocks(write, evaluated, ts):
            return False
        reservation = self._databases[evaluated.effects.database].reservation
        assert reservation is not None
        if self._admit(write, WRITE_BYTES, now_s):
            write.has_waited = True
            reservation.held.append(write)
            if reservation.first_held_s is None:
                reservation.first_held_s = now_s
            self._counts.writes_delayed += 1
        return True

    def request(self, attempt: Attempt, conflict: Conflict) -> None:
        """Take over the attempt that follows `conflict`. `advance` decides when it starts."""
        write, effects, now_s = attempt.write, conflict.evaluated.effects, attempt.started_s
        self.is_active = True
        if not conflict.evaluated.writes:
            # A resent query needs a log entry even if it writes nothing (safety rule 5).
            is_pinned = write.query.attempt == 1
            self._decided.started.append(msgspec.structs.replace(attempt, is_pinned=is_pinned))
            return
        if effects.reservable is not None and not effects.reservable:
            self._decided.started.append(attempt)
            return
        reads = effects.reads
        if _waiting_bytes(reads) > WAITING_BYTES_MAX // 2:
            reads = _widened(reads)
        size_bytes = _waiting_bytes(reads)
        duration_s = SLOWDOWN_MAX * conflict.duration_s
        request = _Request(
            write, attempt.attempts_left, reads, duration_s, size_bytes, effects.reservable
        )
        database = self._databases.setdefault(effects.database, _Database())
        current = database.reservation
        if current is not None and current.request.write is write:
            # The attempt read more than it had reserved, or a change to the catalog overtook it.
            self._shares.take(write.query.tenant.path, size_bytes - current.request.size_bytes)
            current.request, current.covers_any = request, conflict_test(reads)
            current.until_s = _end_s(request, current.granted_s, now_s)
            self._decided.started.append(attempt)
        elif _is_busy(database, now_s) and _changes_catalog(effects):
            self._decided.started.append(attempt)  # It never waits for a turn.
        elif self._admit(write, size_bytes, now_s):
            database.requests.append(request)

    def release(self, write: Call) -> None:
        """Let the next `advance` end the reservation of `write`, unless `request` renews it."""
        for database in self._databases.values():
            if database.reservation is not None and database.reservation.request.write is write:
                database.reservation.until_s = 0.0

    def cancel(self, query: Query) -> None:
        """Let the next `expire` drop this very `query` object, whether it waits or reserves."""
        if self.is_active:
            self._cancelled[id(query)] = query

    def expire(self, now_s: float) -> None:
        """Let the next `advance` fail the waiting writes that are cancelled or out of time."""
        for database in self._databases.values():
            database.requests = deque(
                each
                for each in database.requests
                if self._keeps_waiting(each.write, each.size_bytes, now_s)
            )
            if (current := database.reservation) is not None:
                current.held = [
                    each for each in current.held if self._keeps_waiting(each, WRITE_BYTES, now_s)
                ]
                if id(current.request.write.query) in self._cancelled:
                    current.until_s = 0.0
        self._cancelled.clear()

    def advance(self, now_s: float) -> Decisions:
        """End and grant the reservations that are due, and return all decisions made so far."""
        for number, database in list(self._databases.items()):
            if database.reservation is not None and now_s >= database.reservation.until_s:
                self._end(database, database.reservation, now_s)
            if database.reservation is None and now_s >= database.pause_until_s:
                if database.requests:
                    first = _next_request(database, now_s)
                    database.requests.remove(first)
                    database.reservation = self._grant(first, now_s)
                else:
                    del self._databases[number]
        if not self._databases:
            self.is_active = False
            self._cancelled.clear()
        decided, self._decided = self._decided, Decisions()
        return decided

    def close(self) -> list[Call]:
        """End all reservations, and return the writes that are waiting."""
        databases, self._databases = self._databases, {}
        decided = self.advance(0.0)
        writes = decided.resumed + [attempt.write for attempt in decided.started]
        writes += [write for write, _ in decided.refused]
        for database in databases.values():
            writes += database.reservation.held if database.reservation else []
            writes += [request.write for request in database.requests]
        return writes

    def _grant(self, request: _Request, now_s: float) -> _Reservation:
        self._counts.granted += 1
        self._decided.started.append(Attempt(request.write, request.attempts_left, now_s))
        covers_any = conflict_test(request.reads)
        return _Reservation(request, covers_any, now_s, _end_s(request, now_s, now_s))

    def _end(self, database: _Database, reservation: _Reservation, now_s: float) -> None:
        database.reservation = None
        needed_s = now_s - reservation.granted_s
        if now_s + DEADLINE_MARGIN_S >= reservation.request.write.deadline_s:
            needed_s *= 2  # The deadline may have cut the turn short.
        database.needed_s = max(needed_s, ESTIMATE_DECAY * database.needed_s)
        if reservation.first_held_s is not None:
            database.pause_until_s = now_s + (now_s - reservation.first_held_s)
        self._shares.release(
            reservation.request.write.query.tenant.path, reservation.request.size_bytes
        )
        for write in reservation.held:
            self._shares.release(write.query.tenant.path, WRITE_BYTES)
        self._decided.resumed += reservation.held

    def _admit(self, write: Call, size_bytes: int, now_s: float) -> bool:
        """Charge a write that has to wait to its tenant, or refuse it and return False."""
        if not self._shares.allows(write.query.tenant.path, size_bytes):
            self._refuse(write, TooManyPending(_TOO_MANY_WAITING, retry_after_s=1))
            return False
        self._shares.take(write.query.tenant.path, size_bytes)
        return self._keeps_waiting(write, size_bytes, now_s)

    def _keeps_waiting(self, write: Call, size_bytes: int, now_s: float) -> bool:
        """Return whether a write may go on waiting, and refuse it otherwise."""
        if id(write.query) in self._cancelled:
            self._decided.refused.append((write, DeadlineExceeded(CANCELLED)))
        elif now_s + DEADLINE_MARGIN_S >= write.deadline_s:
            self._refuse(write, Contended(_WAITED_TOO_LONG))
        else:
            return True
        self._shares.release(write.query.tenant.path, size_bytes)
        return False

    def _refuse(self, write: Call, error: FaunaError) -> None:
        self._counts.writes_refused += 1
        self._decided.refused.append((write, error))


def _waiting_bytes(reads: ReadSet) -> int:
    """Return what a request to reserve `reads` counts against `WAITING_BYTES_MAX`."""
    size_bytes = KEY_BYTES * (len(reads.points) + 2 * len(reads.ranges))
    size_bytes += sum(map(len, chain(reads.points, chain.from_iterable(reads.ranges))))
    return WRITE_BYTES + READ_SET_WEIGHT * size_bytes


def _widened(reads: ReadSet) -> ReadSet:
    """Return the whole collections and indexes of which `reads` has a part."""
    starts = chain(reads.points, map(itemgetter(0), reads.ranges))
    heads = set(map(itemgetter(slice(keys.HEAD_BYTES)), starts))
    return ReadSet(ranges=tuple([(head, keys.successor(head)) for head in sorted(heads)]))


def _next_request(database: _Database, now_s: float) -> _Request:
    """Return the request whose turn it is: the first one that is not late, or the least late.

    A request is late only if both its own attempt and the recent turns suggest that, so that
    neither a slow write among quick ones nor a quick write among slow ones loses its place.
    """

    def rank(request: _Request) -> tuple[bool, float]:
        end_s = now_s + min(request.duration_s, database.needed_s)
        return request.reservable is not None, max(0.0, end_s - request.write.deadline_s)

    return min(database.requests, key=rank)


def _end_s(request: _Request, granted_s: float, now_s: float) -> float:
    attempt_end_s = now_s + RESERVATION_S_MIN + request.duration_s
    return min(attempt_end_s, granted_s + RESERVATION_S_MAX, request.write.deadline_s)


def _is_busy(database: _Database, now_s: float) -> bool:
    return bool(database.reservation or database.requests) or now_s < database.pause_until_s


def _changes_catalog(effects: Effects) -> bool:
    """Return whether a transaction changes the schema, a role, a database or any secret."""
    if effects.schema_changed:
        return True
    start = keys.collection_prefix(effects.database, 0)
    end = keys.collection_prefix(effects.database, USER_COLLECTION_MIN)
    receipts = tuple(
        keys.collection_prefix(effects.database, coll)
        for coll in (SystemCollection.IMPORT_RECEIPT, SystemCollection.BULK_RUN)
    )
    return any(
        start <= prefix < end and not prefix.startswith(receipts) for prefix, _ in effects.writes
    )
