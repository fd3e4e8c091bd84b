"""Reservations, which let a long write commit while short ones keep changing what it reads.

A long write pauses or runs in a worker, and is validated afterwards, so a short write always wins.
After a conflict, the long write therefore reserves its read set for the next attempt. A write into
that read set waits until the reservation ends, and is then evaluated again.

Long writes take turns if one writes what the other reads, and otherwise hold their reservations at
the same time. A write that waits holds nothing, and a holder gives way only to an older one, so
there can be no deadlock. A reservation that has kept writes waiting is followed by a pause of the
same length for their keys, so reservations cannot block a key for more than half of the time.

Turns go by arrival. A write whose turn would come too late is refused at once. Otherwise, a backlog
would give each turn to a write that times out, and the clients' retries would keep it alive. A
write of ordinary length is not refused, and waits only briefly: it can do without a reservation.

For an attempt in a worker, a user or a public key reserves only `Effects.reservable`, so that it
cannot hold up the writes to documents that it may not change itself. On the event loop, a caller
without a built-in role reserves all that it read, but only briefly. The turns of both come last.

Invariants: no clock and no I/O. Times are monotonic seconds. Reservations affect only progress:
every long write is still validated (safety rule 1 in `docs/internals/safety.md`).
"""

from bisect import insort
from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from itertools import chain, count, islice, takewhile, zip_longest
from operator import itemgetter

import msgspec

from faunadb.errors import Contended, DeadlineExceeded, FaunaError, Overloaded, TooManyPending
from faunadb.model.schema import USER_COLLECTION_MIN, SystemCollection
from faunadb.node.call import Call, Repetition
from faunadb.node.overload.costs import ORDINARY_WRITE_S
from faunadb.node.requests import CANCELLED, Evaluated, Query
from faunadb.node.tenants.shares import Shares
from faunadb.store.keyspace import keys
from faunadb.store.writes.effects import PART_PAIRS_MAX, Effects, ReadSet, conflict_test

# An attempt may hold a reservation for `RESERVATION_S_MIN` plus `SLOWDOWN_MAX` times the duration
# of the attempt before it. All attempts of one turn together get at most `RESERVATION_S_MAX`.
RESERVATION_S_MIN = 2.0
RESERVATION_S_MAX = 30.0
SLOWDOWN_MAX = 4
BRIEF_RESERVATION_S = 0.5
ORDINARY_WAIT_S = 1.0  # for a turn
# These limit the comparisons between the long writes of one database.
HOLDERS_MAX = 8
QUEUED_MAX = 128
SAMPLE_KEYS_MAX = 128  # of the keys that a write changes; a missed conflict costs one evaluation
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
_NO_TURN = (
    "Other long transactions have reserved data in this database, so this one would not get its "
    "turn before its timeout. Nothing was applied. Retry later, or use shorter transactions."
)
_TOO_MANY_WAITING = (
    "Too many writes are waiting for a long transaction. All clients share "
    f"{WAITING_BYTES_MAX >> 20} MiB for such writes, so retry later."
)


class Attempt(msgspec.Struct, frozen=True):
    """One evaluation of a long write. `attempts_left` includes this one.

    A pinned attempt reads at a fixed timestamp. It cannot conflict unless it turns out to write.
    An attempt that `is_on_loop` pauses on the event loop, and any other runs in a worker.
    """

    write: Call
    attempts_left: int
    started_s: float
    is_pinned: bool = False
    is_on_loop: bool = False


class Conflict(msgspec.Struct, frozen=True):
    """The result of an attempt that could not be proposed, and the time that it took."""

    evaluated: Evaluated
    duration_s: float
    ts: int  # at which it would have been proposed


@dataclass(slots=True)
class ReservationCounts:
    """The totals of one process, for its metrics."""

    granted: int = 0
    writes_delayed: int = 0
    writes_refused: int = 0


@dataclass(slots=True)
class Decisions:
    """The writes to evaluate again, the attempts to start, and the writes to fail."""

    resumed: list[Call] = field(default_factory=list)
    started: list[Attempt] = field(default_factory=list)
    refused: list[tuple[Call, FaunaError]] = field(default_factory=list)


@dataclass(slots=True, eq=False)
class _Reservation:
    """A long write's claim on its read set. It is first queued, and then held."""

    number: int
    write: Call
    attempts_left: int
    is_on_loop: bool
    requested_s: float
    duration_s: float  # that its attempt should take at most
    size_bytes: int
    reservable: frozenset[int] | None
    reads_any: Callable[[Iterable[bytes]], bool]
    written: list[bytes]  # a sample of the keys that its previous attempt wrote
    conflicts: dict[int, bool] = field(default_factory=dict)  # by the other's number
    is_overtaken: bool = False  # It has had to wait for a later write.
    granted_s: float = 0.0
    until_s: float = 0.0
    delayed: set[bytes] = field(default_factory=set)  # a sample of the keys whose writes waited
    first_delay_s: float | None = None

    @property
    def is_ordinary(self) -> bool:
        return self.is_on_loop and self.write.cpu_s <= ORDINARY_WRITE_S

    @property
    def is_brief(self) -> bool:
        return self.is_on_loop and not self.write.query.tenant.is_trusted

    @property
    def is_restricted(self) -> bool:
        return self.is_brief or self.reservable is not None

    def covers_any(self, prefixes: Iterable[bytes]) -> bool:
        if (owners := self.reservable) is not None:
            prefixes = [each for each in prefixes if int.from_bytes(each[keys.OWNER]) in owners]
        return self.reads_any(prefixes)

    def conflicts_with(self, other: _Reservation) -> bool:
        """Return whether one of the two writes changes what the other one reserves."""
        if other.number not in self.conflicts:
            found = self.covers_any(other.written) or other.covers_any(self.written)
            self.conflicts[other.number] = found
        return self.conflicts[other.number]

    def record_delay(self, prefixes: list[bytes], now_s: float) -> None:
        if self.first_delay_s is None:
            self.first_delay_s = now_s
        if len(self.delayed) < SAMPLE_KEYS_MAX:
            self.delayed.add(next(each for each in prefixes if self.covers_any([each])))

    def hold_from(self, granted_s: float, now_s: float) -> None:
        """Set the time limit for an attempt that starts now."""
        self.granted_s = granted_s
        attempt_s = BRIEF_RESERVATION_S if self.is_brief else RESERVATION_S_MIN + self.duration_s
        self.until_s = min(now_s + attempt_s, granted_s + RESERVATION_S_MAX, self.write.deadline_s)


class _Pause(msgspec.Struct, frozen=True, eq=False):
    """The time for which no new reservation may cover the keys in `delayed`."""

    number: int  # of the reservation that it follows
    delayed: set[bytes]
    until_s: float


@dataclass(slots=True)
class _Database:
    """The reservations of one database, each list in the order of its turns."""

    holders: list[_Reservation] = field(default_factory=list)
    queued: list[_Reservation] = field(default_factory=list)
    pauses: list[_Pause] = field(default_factory=list)
    # The short writes that wait, each with the holders that it waits for.
    held: dict[Call, list[Call]] = field(default_factory=dict)
    turn_s: float = 0.0  # the moving average of a turn and its pause
    has_changed: bool = False  # since the queue was last examined

    def blockers(self, write: Call, prefixes: list[bytes]) -> list[_Reservation]:
        """Return the reservations that `write` would break, except those younger than its own."""
        older = takewhile(lambda holder: holder.write is not write, self.holders)
        return [holder for holder in older if holder.covers_any(prefixes)]

    def obstacle(
        self, wanted: _Reservation, first: _Reservation | None
    ) -> _Reservation | _Pause | None:
        """Return what `wanted` has to wait for, or None.

        It may not overtake `first`, the head of the queue, if the two conflict or if `first` is
        waiting for a write that has overtaken it. Otherwise `first` could wait forever.
        """
        for holder in self.holders:
            if wanted.conflicts_with(holder) or wanted.covers_any(holder.delayed):
                return holder
        for pause in self.pauses:
            if wanted.covers_any(pause.delayed):
                return pause
        if first is not None and (first.is_overtaken or wanted.conflicts_with(first)):
            return first
        # The last place is kept for a caller without restrictions.
        places = HOLDERS_MAX - 1 if wanted.is_restricted else HOLDERS_MAX
        return self.holders[0] if len(self.holders) >= places else None


class Reservations:
    """The reservations of one term, and the writes that wait for them.

    While `is_active` is false, no write needs to be passed to `hold`.
    """

    def __init__(self, counts: ReservationCounts) -> None:
        self.is_active = False
        self._counts = counts
        self._databases: dict[int, _Database] = {}
        self._numbers = count()
        self._shares = Shares(WAITING_BYTES_MAX)
        self._decided = Decisions()
        self._cancelled: dict[int, Query] = {}  # by `id`, until the next `expire`

    def blocks(self, write: Call, evaluated: Evaluated, ts: int) -> bool:
        """Return whether proposing `evaluated` at `ts` would break another write's reservation."""
        return bool(self._blockers(write, evaluated, ts))

    def hold(self, write: Call, evaluated: Evaluated, ts: int, now_s: float) -> bool:
        """Take over a write that was evaluated at the tip, or return False if it may be proposed.

        A write waits only once, for the reservations that exist at that time.
        """
        blockers = [] if write.has_waited else self._blockers(write, evaluated, ts)
        if blockers and self._admit(write, WRITE_BYTES):
            write.has_waited = True
            self._counts.writes_delayed += 1
            database = self._databases[evaluated.effects.database]
            if self._keeps_waiting(write, WRITE_BYTES, now_s, _waited_too_long):
                database.held[write] = [holder.write for holder in blockers]
            for holder in blockers:
                holder.record_delay(_written(evaluated.effects, ts), now_s)
        return bool(blockers)

    def request(self, attempt: Attempt, conflict: Conflict) -> None:
        """Take over the attempt that follows `conflict`. `advance` decides when it starts."""
        write = attempt.write
        effects = conflict.evaluated.effects
        self.is_active = True
        if not conflict.evaluated.writes:
            # A resent query needs a log entry even if it writes nothing (safety rule 5).
            is_pinned = write.query.attempt == 1
            self._decided.started.append(msgspec.structs.replace(attempt, is_pinned=is_pinned))
            return
        if effects.reservable is not None and not effects.reservable:
            self._decided.started.append(attempt)
            return
        database = self._databases.setdefault(effects.database, _Database())
        database.has_changed = True
        wanted = _reservation(next(self._numbers), attempt, conflict)
        blockers = self._blockers(write, conflict.evaluated, conflict.ts)
        wanted.conflicts = {holder.number: True for holder in blockers}  # A sample may miss them.
        own = next((holder for holder in database.holders if holder.write is write), None)
        if own is not None and not blockers:
            self._renew(database, own, wanted, attempt)
        elif _changes_catalog(effects) and (database.queued or database.obstacle(wanted, None)):
            self._decided.started.append(attempt)  # It never waits for a turn.
        elif self._admit(write, wanted.size_bytes):
            insort(database.queued, wanted, key=lambda each: each.is_restricted)

    def release(self, write: Call) -> None:
        """Let the next `advance` end the reservation of `write`, unless `request` renews it."""
        for database in self._databases.values():
            for holder in database.holders:
                if holder.write is write:
                    holder.until_s = 0.0

    def cancel(self, query: Query) -> None:
        """Let the next `expire` drop this very `query` object, whether it waits or reserves."""
        if self.is_active:
            self._cancelled[id(query)] = query

    def expire(self, now_s: float) -> None:
        """Let the next `advance` fail the waiting writes that are cancelled or out of time."""
        for database in self._databases.values():
            for each in list(database.queued):
                if each.is_ordinary and now_s >= each.requested_s + ORDINARY_WAIT_S:
                    self._deny_turn(each)
                elif self._keeps_waiting(each.write, each.size_bytes, now_s, _no_turn):
                    continue
                database.queued.remove(each)
                database.has_changed = True
            for write in list(database.held):
                if not self._keeps_waiting(write, WRITE_BYTES, now_s, _waited_too_long):
                    del database.held[write]
            for holder in database.holders:
                if id(holder.write.query) in self._cancelled:
                    holder.until_s = 0.0
        self._cancelled.clear()

    def advance(self, now_s: float) -> Decisions:
        """End and grant the reservations that are due, and return all decisions made so far."""
        for number, database in list(self._databases.items()):
            for holder in [each for each in database.holders if now_s >= each.until_s]:
                self._end(database, holder, now_s)
            for pause in [each for each in database.pauses if now_s >= each.until_s]:
                database.pauses.remove(pause)
                database.has_changed = True
            if database.has_changed:
                self._examine_queue(database, now_s)
            if not (database.holders or database.pauses):
                del self._databases[number]
        if not self._databases:
            self.is_active = False
            self._cancelled.clear()
        decided = self._decided
        self._decided = Decisions()
        return decided

    def close(self) -> list[Call]:
        """End all reservations, and return the writes that are waiting."""
        databases = self._databases
        self._databases = {}
        decided = self.advance(0.0)
        writes = decided.resumed + [attempt.write for attempt in decided.started]
        writes += [write for write, _ in decided.refused]
        for database in databases.values():
            writes += database.held
            writes += [each.write for each in database.queued]
        return writes

    def _blockers(self, write: Call, evaluated: Evaluated, ts: int) -> list[_Reservation]:
        effects = evaluated.effects
        database = self._databases.get(effects.database)
        if database is None or not database.holders or not evaluated.writes:
            return []
        blockers = database.blockers(write, _written(effects, ts))
        if blockers and _changes_catalog(effects):
            # Otherwise sign-ups could starve any write that pauses. Its reservation is short.
            is_trusted = write.query.tenant.is_trusted
            return [] if is_trusted else [holder for holder in blockers if holder.is_on_loop]
        return blockers

    def _examine_queue(self, database: _Database, now_s: float) -> None:
        """Grant the reservations that have no obstacle, and refuse those that would be late."""
        database.has_changed = False
        queued = database.queued
        database.queued = []
        waits_s = defaultdict[_Reservation | _Pause | None, float](float)  # behind each obstacle
        for wanted in queued:
            obstacle = database.obstacle(wanted, next(iter(database.queued), None))
            turn_s = min(wanted.duration_s, database.turn_s)
            is_late = now_s + waits_s[obstacle] + turn_s > wanted.write.deadline_s
            is_alone = wanted is queued[-1] and not waits_s[obstacle]  # It may as well try.
            is_full = obstacle is not None and len(database.queued) >= QUEUED_MAX
            if is_full or (is_late and not is_alone):
                self._deny_turn(wanted)
            elif obstacle is None:
                self._grant(database, wanted, now_s)
                waits_s[wanted] = turn_s
            else:
                wanted.is_overtaken |= not database.queued and obstacle.number > wanted.number
                database.queued.append(wanted)
                waits_s[obstacle] += turn_s

    def _deny_turn(self, wanted: _Reservation) -> None:
        self._shares.release(wanted.write.query.tenant.path, wanted.size_bytes)
        if wanted.is_ordinary:
            wanted.write.repetition = Repetition.UNPAUSED
            self._decided.resumed.append(wanted.write)
        else:
            self._refuse(wanted.write, _no_turn())

    def _grant(self, database: _Database, wanted: _Reservation, now_s: float) -> None:
        self._counts.granted += 1
        wanted.hold_from(now_s, now_s)
        database.holders.append(wanted)
        attempt = Attempt(wanted.write, wanted.attempts_left, now_s, is_on_loop=wanted.is_on_loop)
        self._decided.started.append(attempt)

    def _renew(
        self, database: _Database, own: _Reservation, wanted: _Reservation, attempt: Attempt
    ) -> None:
        """Continue a turn whose attempt read more than it had reserved, or was overtaken."""
        self._shares.take(own.write.query.tenant.path, wanted.size_bytes - own.size_bytes)
        wanted.hold_from(own.granted_s, attempt.started_s)
        wanted.delayed = own.delayed
        wanted.first_delay_s = own.first_delay_s
        database.holders[database.holders.index(own)] = wanted
        self._decided.started.append(attempt)

    def _end(self, database: _Database, holder: _Reservation, now_s: float) -> None:
        database.holders.remove(holder)
        database.has_changed = True
        self._shares.release(holder.write.query.tenant.path, holder.size_bytes)
        turn_s = now_s - holder.granted_s
        if now_s + DEADLINE_MARGIN_S >= holder.write.deadline_s:
            turn_s *= 2  # The deadline may have cut the turn short.
        if holder.first_delay_s is not None:
            pause_s = now_s - holder.first_delay_s
            database.pauses.append(_Pause(holder.number, holder.delayed, now_s + pause_s))
            turn_s += pause_s
        database.turn_s = (turn_s + (database.turn_s or turn_s)) / 2
        for write, awaited in list(database.held.items()):
            if holder.write in awaited:
                awaited.remove(holder.write)
            if not awaited:
                del database.held[write]
                self._shares.release(write.query.tenant.path, WRITE_BYTES)
                self._decided.resumed.append(write)

    def _admit(self, write: Call, size_bytes: int) -> bool:
        """Charge a write that has to wait to its tenant, or refuse it and return False."""
        if not self._shares.allows(write.query.tenant.path, size_bytes):
            self._refuse(write, TooManyPending(_TOO_MANY_WAITING, retry_after_s=1))
            return False
        self._shares.take(write.query.tenant.path, size_bytes)
        return True

    def _keeps_waiting(
        self, write: Call, size_bytes: int, now_s: float, late_error: Callable[[], FaunaError]
    ) -> bool:
        """Return whether a write may go on waiting, and refuse it otherwise."""
        if id(write.query) in self._cancelled:
            self._decided.refused.append((write, DeadlineExceeded(CANCELLED)))
        elif now_s + DEADLINE_MARGIN_S >= write.deadline_s:
            self._refuse(write, late_error())
        else:
            return True
        self._shares.release(write.query.tenant.path, size_bytes)
        return False

    def _refuse(self, write: Call, error: FaunaError) -> None:
        self._counts.writes_refused += 1
        self._decided.refused.append((write, error))


def _waited_too_long() -> FaunaError:
    return Contended(_WAITED_TOO_LONG)


def _no_turn() -> FaunaError:
    return Overloaded(_NO_TURN, retry_after_s=1)


def _reservation(number: int, attempt: Attempt, conflict: Conflict) -> _Reservation:
    effects = conflict.evaluated.effects
    reads = effects.reads
    if _waiting_bytes(reads) > WAITING_BYTES_MAX // 2:
        reads = _widened(reads)
    written = _sample(_written(effects, conflict.ts))
    return _Reservation(
        number,
        attempt.write,
        attempt.attempts_left,
        attempt.is_on_loop,
        requested_s=attempt.started_s + conflict.duration_s,
        duration_s=SLOWDOWN_MAX * conflict.duration_s,
        size_bytes=_waiting_bytes(reads) + sum(map(len, written)),
        reservable=effects.reservable,
        reads_any=conflict_test(reads),
        written=written,
    )


def _written(effects: Effects, ts: int) -> list[bytes]:
    # Resolving a deferred key is slow. A conflict that is missed here only costs an attempt.
    prefixes = [key.prefix_at(ts) for key, _ in effects.deferred[:PART_PAIRS_MAX]]
    if effects.pending is not None:
        prefixes += effects.pending.prefixes()
    return [*prefixes, *map(itemgetter(0), effects.writes)]


def _sample(prefixes: list[bytes]) -> list[bytes]:
    """Return up to `SAMPLE_KEYS_MAX` keys, taken in turn from each collection and index."""
    by_owner = defaultdict[bytes, list[bytes]](list)
    for prefix in prefixes:
        by_owner[prefix[: keys.HEAD_BYTES]].append(prefix)
    in_turn = filter(None, chain.from_iterable(zip_longest(*by_owner.values())))
    return list(islice(in_turn, SAMPLE_KEYS_MAX))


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
