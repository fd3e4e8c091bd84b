"""The sending side of a streamed snapshot: the pairs that existed at its start, and the log.

    BlockRead(...)             on the thread that commits
    read.run() -> Block        on any thread

A block depends only on the position before it and on the source's state and log. Any member of the
incarnation can therefore continue a snapshot, if it has the entries after that position.

Invariants: a block has pairs only if its entries reach the version from which the pairs were read.
A pair with a timestamp after the start is never sent as a pair, because its entry carries it.
"""

from collections.abc import Sequence
from contextlib import ExitStack
from typing import NamedTuple, Protocol

import msgspec

from faunadb.disk.ports import Engine
from faunadb.disk.stream.blocks import END, Block, Position
from faunadb.disk.wal.reader import LogReader
from faunadb.raft.entries import Entry, EntryId, Index, MemberId
from faunadb.raft.events import ReadLog
from faunadb.raft.records import encode_records
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.keyspace.pairs import take_pairs, with_prefix, without_prefixes
from faunadb.store.keyspace.ports import stored_bytes
from faunadb.store.replicated.idempotency import records_in
from faunadb.store.replicated.metadata import metadata_pair, read_metadata

PAIR_OVERHEAD_BYTES = 100  # the work for a pair of any size, in the limit of a block
BLOCK_ENTRIES_MAX = 4096
_SUFFIX = slice(-keys.SUFFIX_BYTES, None)


class SenderLimits(msgspec.Struct, frozen=True):
    """The limits of a transfer. A part of a block ends with the pair or entry that reaches one."""

    pairs_bytes: int = 1024 * 1024  # the pairs that a block passes, whether it has them or not
    entries_bytes: int = 1024 * 1024  # while more is unsent, a block has only entries
    burst_bytes: int = 8 * 1024 * 1024  # the writes that are admitted beyond their share
    floor_bytes_s: int = 256 * 1024  # writes are never slowed to a lower rate


class RecentLog(Protocol):
    """The committed entries in a member's memory. Implemented by the Raft core."""

    @property
    def base(self) -> EntryId: ...

    def committed_after(
        self, index: Index, through: Index, *, entries_max: int, bytes_max: int
    ) -> tuple[Entry, ...]: ...


class SourceLog(NamedTuple):
    """The log of a source, in memory and in the WAL, with the read position of one transfer."""

    recent: RecentLog
    stored: LogReader


class BlockRead:
    """The read of the block after `after`. It holds a transaction until `run`, which must follow.

    The block is not the last unless the state has applied `index_min`. `source_index` is the index
    that it has applied. `run` sets the other public attributes:

    - `position` is the position after the block, and `is_last` whether it completes the snapshot.
    - `entries_bytes` is the size of its entries, and `passed_bytes` that of the pairs it passed.
    """

    def __init__(
        self, engine: Engine, log: SourceLog, after: Position, index_min: int, limits: SenderLimits
    ) -> None:
        self._log = log
        self._after = after
        self._index_min = index_min
        self._limits = limits
        self.position, self.is_last = after, False
        self.entries_bytes = self.passed_bytes = 0
        with ExitStack() as stack:
            self._reader = stack.enter_context(engine.read_in_bulk())
            self._record = read_metadata(self._reader)
            self._stack = stack.pop_all()
        self.source_index = Index(self._record.applied_index)
        first = after.applied if after.is_started else self.source_index
        self._evicted = min(max(first, log.recent.base.index), self.source_index)
        self._recent = log.recent.committed_after(
            Index(self._evicted),
            self.source_index,
            entries_max=BLOCK_ENTRIES_MAX,
            bytes_max=limits.entries_bytes,
        )

    @property
    def work_bytes(self) -> int:
        """The size of everything that the receiver must handle for this block."""
        return self.entries_bytes + self.passed_bytes

    def reaches_source(self, bytes_max: int) -> bool:
        """Return whether all unsent entries are in memory, and have at most `bytes_max`."""
        lag = self.source_index - self._after.applied
        return len(self._recent) == lag and _size_bytes(self._recent) <= bytes_max

    def run(self) -> Block:
        """Read the block and end the transaction. Raises `Corrupt` or OSError.

        If the log no longer has the entries after the position, this is a new first block.
        """
        with self._stack:
            after = self._after
            entries = self._read_entries() if after.is_started else None
            if entries is None:
                after, entries, self.position = Position(), [], self._start()
            elif entries:
                self.position = msgspec.structs.replace(self.position, applied=entries[-1].index)
            self.entries_bytes = _size_bytes(entries)
            block = Block(self.position, after, self.source_index, encode_records(entries))
            is_current = self.position.applied == self.source_index
            if is_current and self.entries_bytes <= self._limits.entries_bytes:
                return self._with_pairs(block)
            return block

    def _start(self) -> Position:
        record = self._record
        after = self._after
        return Position(
            start_ts=record.last_ts,
            applied=record.applied_index,
            total_bytes=record.stored_bytes,
            restarts=after.restarts + after.is_started,
        )

    def _read_entries(self) -> list[Entry] | None:
        """Return the next entries that the state has applied, or None if they are gone."""
        applied = Index(self._after.applied)
        if applied >= self._evicted:
            return list(self._recent)
        stored = self._log.stored.read(ReadLog(MemberId(0), applied)).entries
        if not stored:
            return None
        entries = [entry for entry in stored if entry.index <= self.source_index]
        recent = [entry for entry in self._recent if entry.index > entries[-1].index]
        fits = _size_bytes(entries) + _size_bytes(recent) <= self._limits.entries_bytes
        return entries + recent if fits and entries[-1].index >= self._evicted else entries

    def _with_pairs(self, block: Block) -> Block:
        pairs, cursor = self._read_pairs()
        position = self.position
        self.is_last = cursor == END and position.applied >= self._index_min
        done_bytes = position.total_bytes if cursor == END else position.done_bytes
        done_bytes = min(position.total_bytes, done_bytes + stored_bytes(pairs))
        self.position = msgspec.structs.replace(position, cursor=cursor, done_bytes=done_bytes)
        block = msgspec.structs.replace(block, position=self.position, pairs=pairs)
        if not self.is_last:
            return block
        _, raw = metadata_pair(self._record)
        counters = list(self._reader.scan(keys.USAGE, keys.USAGE_END))
        return msgspec.structs.replace(
            block, counters=counters, metadata=raw, metadata_digest=keys.digest(raw)
        )

    def _read_pairs(self) -> tuple[list[Pair], bytes]:
        """Pass the next pairs. Return those that existed at the start, and the new cursor."""
        if self.position.cursor == END:
            return [], END
        blocks = self._reader.scan_file(self.position.cursor)
        pairs, work_bytes, next_key = take_pairs(
            (without_prefixes(block, keys.META, keys.USAGE) for block in blocks),
            self._limits.pairs_bytes,
            PAIR_OVERHEAD_BYTES,
        )
        self.passed_bytes = work_bytes - PAIR_OVERHEAD_BYTES * len(pairs)
        cursor = END if next_key is None else pairs[-1][0] + b"\0"
        return _not_written_in(pairs, self.position.start_ts, self._record.last_ts), cursor


def _not_written_in(pairs: list[Pair], start_ts: int, last_ts: int) -> list[Pair]:
    """Return the sorted `pairs` without those that a transaction in (start_ts, last_ts] stored."""
    if start_ts == last_ts:
        return pairs
    newest = keys.suffix(last_ts)
    oldest = keys.suffix(start_ts)
    versions = without_prefixes(pairs, keys.REQUESTS)
    kept = [pair for pair in versions if not newest <= pair[0][_SUFFIX] < oldest]
    requests = with_prefix(pairs, keys.REQUESTS)
    kept += [pair for pair in requests if not start_ts < _request_ts(pair) <= last_ts]
    return sorted(kept) if requests else kept


def _request_ts(pair: Pair) -> int:
    """Return the timestamp of the first transaction in a pair of the idempotency table."""
    return next(record.ts for _, record in records_in(pair))


def _size_bytes(entries: Sequence[Entry]) -> int:
    return sum([len(entry.raw) for entry in entries])
