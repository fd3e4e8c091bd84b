"""The scrub, which compares the pairs on the disk with their checksums and their range hashes.

It finds damage in data that is rarely read, and pairs that are missing, stale or extra although
every checksum is valid (safety rule 18 in `docs/internals/safety.md`). `Scrub` chooses each batch
and records its result. It has no threads, and its driver sets the pace.

The batches take turns between three queues. In each, the range that was read longest ago is first.

- Urgent ranges, for which there is a sign of damage. They get every second batch.
- Due ranges: all of them after a start or in a new file, and each one an hour after it was read.
  A large state that was shut down cleanly only continues its pass (`disk/recovery.py`).
- Written ranges, a minute after they were read.

Invariants: one batch is open at a time. Only `Batch.read` may run off the thread that commits.
"""

from bisect import bisect_left
from collections.abc import Callable, Container, Iterable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from itertools import zip_longest
from typing import NamedTuple, Protocol

from faunadb.disk.live_state import LiveState
from faunadb.disk.ports import BulkReader, Engine
from faunadb.disk.scrub.range_hashes import RANGES_MAX, HashRange, RangeHashes, Urgency
from faunadb.errors import Corrupt
from faunadb.state_machine import HashChange, StateHash, add_to_hash
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.keyspace.pairs import blocks_before, take_pairs, without_prefixes
from faunadb.store.keyspace.ports import AFTER_ALL_KEYS
from faunadb.store.replicated.metadata import read_metadata

BATCH_BYTES = 256 * 1024  # a batch holds a read transaction, and competes for the GIL
RANGE_BYTES_MIN = 4 * 1024 * 1024
LARGE_STATE_BYTES = 256 * 1024 * 1024  # a pass over a smaller state takes only seconds
INTERVAL_S = 3600.0
WRITTEN_INTERVAL_S = 60.0
ROUTINE_AGE_S_MAX = 12 * 3600.0  # an older range is overdue, for example after a long stop
_PAIR_OVERHEAD_BYTES = 15

_Callback = Callable[[], None]
_Span = tuple[bytes, bytes | None]  # the first key, and the key after the last one or None


class Checkpoints(Protocol):
    """The store of the scrub's progress. Implemented by `Checkpointer`."""

    ranges: RangeHashes

    def clear_suspicion(self) -> None: ...


class Queue(Enum):
    """The reasons to read a range."""

    URGENT = auto()
    DUE = auto()
    WRITTEN = auto()


class _Found(NamedTuple):
    """The result of a read. `rest_start` is None if it reached the end of its span."""

    hash: bytes
    size_bytes: int
    rest_start: bytes | None


@dataclass
class Batch:
    """A read of the first pairs of a range. `read` must be called, because it ends the reader."""

    number: int  # of the range
    span: _Span
    began_s: float
    waiting: frozenset[Queue]  # the queues that were not empty
    is_routine: bool  # all waiting ranges are due only because of their age, and none is overdue
    state_bytes: int
    _read: Callable[[], _Found]
    _transaction: ExitStack
    found: _Found = field(init=False)

    def read(self) -> None:
        """Read and hash the pairs. This blocks, and may run on any thread. Raises `Corrupt`."""
        with self._transaction:
            self.found = self._read()


class Scrub:
    """The progress of the scrub of `state`. `now_s` returns the Unix time.

    The commits to `state` must be reported to `checkpoints.ranges`.
    """

    def __init__(
        self, state: LiveState, checkpoints: Checkpoints, now_s: Callable[[], float]
    ) -> None:
        self._state = state
        self._checkpoints = checkpoints
        self._now_s = now_s
        self._table = checkpoints.ranges
        self._turns = list(Queue)
        self._state_number = 0  # of the state that the last batch read
        self._marks: list[tuple[_Span, Urgency]] = []  # set since the last batch began
        self._waiters: list[tuple[list[_Span], _Callback]] = []

    @property
    def age_s(self) -> float:
        """The time since the least recently verified range was read."""
        return max(0.0, self._now_s() - min(each.read_s for each in self._table.ranges()))

    def verify_all(self) -> None:
        """Verify the whole state soon, because there is a sign of damage."""
        self._mark((b"", None), Urgency.SUSPECT)

    def verify_first(self, prefixes: Iterable[bytes], done: _Callback | None = None) -> None:
        """Verify the keys with these prefixes before all others, and then call `done`."""
        spans = [(each, keys.successor(each) if each.strip(b"\xff") else None) for each in prefixes]
        for span in spans:
            self._mark(span, Urgency.NAMED)
        if done is not None:
            self._waiters.append((spans, done))
            self._call_waiters()

    def begin_batch(self) -> Batch | None:
        """Open the next batch, or return None if no range needs to be read. Raises `Corrupt`."""
        table = self._table
        now_s = self._now_s()
        with ExitStack() as stack:
            reader = stack.enter_context(self._state.engine.read_for_scrub())
            record = read_metadata(reader)
            self._match_table(record.state_hash)
            ranges = table.ranges()
            heads = _queue_heads(ranges, now_s)
            self._marks = []
            if not heads:
                return None
            number = table.unread_part(heads[self._take_turn(heads)])
            end = ranges[number + 1].start if number + 1 < len(ranges) else None
            span, is_urgent = (ranges[number].start, end), ranges[number].urgency > Urgency.DUE
            read = partial(_read, reader, span, is_cache_verified=is_urgent)
            table.recent = []
            waiting = frozenset(heads)
            is_pressing = self.age_s > ROUTINE_AGE_S_MAX or any(each.urgency for each in ranges)
            is_routine = waiting == {Queue.DUE} and not is_pressing
            return Batch(
                number, span, now_s, waiting, is_routine, record.stored_bytes, read, stack.pop_all()
            )

    def end_batch(self, batch: Batch) -> None:
        """Record a batch that has been read. Raises `Corrupt` if its range has another hash."""
        table = self._table
        found = batch.found
        (start, end) = batch.span
        recent = table.recent or []
        table.recent = None
        read_end = found.rest_start or end
        added = sum([_added_to((start, read_end), change) for change in recent])
        part = HashRange(
            start, add_to_hash(found.hash, added), found.size_bytes, batch.began_s, bool(added)
        )
        ranges = table.ranges()
        if found.rest_start is None and part.hash != ranges[batch.number].hash:
            raise _hash_mismatch(ranges, batch.number)
        range_bytes = max(RANGE_BYTES_MIN, 2 * batch.state_bytes // RANGES_MAX)
        table.record_read(batch.number, part, found.rest_start, range_bytes)
        for span, urgency in self._marks:  # the batch may be older than the reason for them
            table.mark(*span, urgency)
        if all(each.urgency <= Urgency.DUE for each in table.ranges()):
            self._checkpoints.clear_suspicion()
        self._call_waiters()

    def _match_table(self, state_hash: bytes) -> None:
        """Compare the table's sum with the stored hash, which differs if the root page is stale."""
        if self._table.total() != state_hash:
            if self._state.number == self._state_number:
                raise Corrupt("state", "the recorded state hash is not that of the last commit")
            self._table.start_again(state_hash)
        elif self._state_number not in {0, self._state.number}:  # A compaction wrote every page.
            self._table.mark(b"", None, Urgency.DUE)
        self._state_number = self._state.number

    def _take_turn(self, waiting: Container[Queue]) -> Queue:
        """Return the first waiting queue in line, and move it to the end of the line."""
        chosen = next(queue for queue in self._turns if queue in waiting)
        self._turns.sort(key=lambda queue: (queue is chosen, queue is not Queue.URGENT))
        return chosen

    def _mark(self, span: _Span, urgency: Urgency) -> None:
        self._table.mark(*span, urgency)
        self._marks.append((span, urgency))

    def _call_waiters(self) -> None:
        waiters = self._waiters
        self._waiters = []
        for spans, done in waiters:
            numbers = [number for span in spans for number in self._table.covering(*span)]
            ranges = self._table.ranges()
            if any(ranges[number].urgency is Urgency.NAMED for number in numbers):
                self._waiters.append((spans, done))
            else:
                done()


def hash_state(engine: Engine, on_percent: Callable[[int], None] = lambda _: None) -> bytes:
    """Read every page of a state from the disk once, and return its hash. Raises `Corrupt`.

    Damage cannot crash this pass, because it parses the pages without LMDB. Call it before any
    other read. `on_percent` is called with the share of the pairs that is read, in steps of ten.
    """
    engine.drop_cache()  # A cached page can be damaged although the disk is intact.
    found = StateHash()
    count = 0
    expected = engine.usage().pairs
    percent = 10
    with engine.read_for_scrub() as reader:
        for pairs in reader.scan_file(b""):
            found.add(without_prefixes(pairs, keys.META))
            count += len(pairs)
            while percent < 100 and 100 * count >= percent * expected:
                on_percent(percent)
                percent += 10
    if count != expected:  # The hash does not cover the metadata.
        raise Corrupt("state", f"the state has {count} readable keys, expected {expected}")
    return found.digest()


def verify_state(engine: Engine, on_percent: Callable[[int], None] = lambda _: None) -> None:
    """Run `hash_state`, and raise `Corrupt` unless the state has its recorded hash."""
    found = hash_state(engine, on_percent)
    with engine.read() as reader:
        record = read_metadata(reader)
    if record.applied_index and found != record.state_hash:
        raise Corrupt(
            "state",
            f"the state at index {record.applied_index} hashes to {found.hex()}, but its"
            f" recorded state hash is {record.state_hash.hex()}",
        )


def _queue_heads(ranges: Sequence[HashRange], now_s: float) -> dict[Queue, int]:
    """Return the number of the first range of each queue that is not empty."""
    heads: dict[Queue, int] = {}
    urgency_max = max(Urgency.SUSPECT, *(each.urgency for each in ranges))
    for number, each in sorted(enumerate(ranges), key=lambda pair: pair[1].read_s):
        age_s = abs(now_s - each.read_s)  # the clock may have been set back
        if each.urgency == urgency_max:
            heads.setdefault(Queue.URGENT, number)
        if each.urgency or age_s >= INTERVAL_S:
            heads.setdefault(Queue.DUE, number)
        if each.is_written and age_s >= WRITTEN_INTERVAL_S:
            heads.setdefault(Queue.WRITTEN, number)
    return heads


def _read(reader: BulkReader, span: _Span, *, is_cache_verified: bool) -> _Found:
    """Hash the first `BATCH_BYTES` of a span, as the disk has them."""
    start, end = span
    blocks = blocks_before(reader.scan_file(start), end or AFTER_ALL_KEYS)
    pairs, size_bytes, next_key = take_pairs(blocks, BATCH_BYTES, _PAIR_OVERHEAD_BYTES)
    rest_start = None if next_key is None else _separator(pairs[-1][0], next_key)
    if is_cache_verified:
        _verify_cache(reader, (start, rest_start or end), pairs)
    found = StateHash()
    found.add(without_prefixes(pairs, keys.META))
    return _Found(found.digest(), size_bytes, rest_start)


def _separator(below: bytes, key: bytes) -> bytes:
    """Return the shortest beginning of `key` that is greater than `below`."""
    return next(key[:size] for size in range(1, len(key) + 1) if key[:size] > below)


def _verify_cache(reader: BulkReader, span: _Span, on_disk: Sequence[Pair]) -> None:
    """Raise `Corrupt` unless queries, which read the page cache, find the pairs of the disk."""
    for cached, pair in zip_longest(reader.scan(*span), on_disk):
        if cached != pair or reader.get(pair[0]) is None:
            key = (pair or cached)[0]
            raise Corrupt("state", f"the page cache differs from the disk at key {key.hex()}")


def _added_to(span: _Span, change: HashChange) -> int:
    """Return the amount that a change adds to the hash of the keys in `span`."""
    start, end = span
    first = bisect_left(change.keys, start)
    last = len(change.keys) if end is None else bisect_left(change.keys, end)
    return change.total if last - first == len(change.keys) else sum(change.amounts[first:last])


def _hash_mismatch(ranges: Sequence[HashRange], last: int) -> Corrupt:
    first = last
    while first and ranges[first - 1].is_provisional:
        first -= 1
    start = f"key {ranges[first].start.hex()}" if first else "the first key"
    end = f"key {ranges[last + 1].start.hex()}" if last + 1 < len(ranges) else "the last key"
    return Corrupt(
        "state", f"the pairs from {start} to {end} differ from their recorded state hash"
    )
