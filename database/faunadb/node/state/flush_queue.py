"""The applied entries that wait for the store, and the flushes that write them in time slices.

A flush that needs more than one time slice, because an entry is large or its pages are not in
memory, continues in later batches (safety rule 29 in `docs/internals/safety.md`). It also pauses
between two transactions while the checkpoints are behind. A transaction with many keys is also
decoded in steps.
"""

import math
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence

from faunadb.failures import mark_fatal
from faunadb.model.codec import Transaction, is_transaction, written_pairs_count
from faunadb.node.overload.pauses import SLICE_S
from faunadb.node.state.large_entry import LargeEntry
from faunadb.node.tenants.budget import KEY_BYTES, WRITE_BYTES_MAX
from faunadb.raft.entries import Entry, EntryKind
from faunadb.state_machine import Outcome
from faunadb.store.writes.effects import PART_PAIRS_MAX

# Deferring more would save few pages, and the flush or the overlay would take several time slices.
DEFERRED_BYTES_MAX = 64 * 1024
# The limits of one store transaction. A larger entry gets a transaction of its own.
FLUSH_ENTRIES_MAX = 256
FLUSH_BYTES_MAX = 1024 * 1024
# With this much waiting behind the open store transaction, no further entries are applied.
BACKLOG_ENTRIES_MAX = 1024
BACKLOG_BYTES_MAX = 1024 * 1024
COUNTED_ENTRY_BYTES_MIN = 1024  # A smaller entry has too few keys to be worth counting.

Decoded = Mapping[int, Transaction | None]  # by log index
StoreSteps = Generator[None, None, Sequence[Outcome]]
Store = Callable[[Sequence[Entry], Decoded], StoreSteps]


class FlushQueue:
    """The unstored `entries`, oldest first, which have `size_bytes` in the log.

    `large` has those that consist of a transaction with many keys, by their index.
    `held_bytes` is their memory with the objects of their keys, as `MemoryBudget` counts it.
    `store` writes entries in one transaction, and yields wherever it can pause. `on_stored` gets
    their outcomes once they have left the queue. No transaction begins while `is_disk_behind`
    returns True, except in `flush_all`.
    """

    def __init__(
        self,
        store: Store,
        on_stored: Callable[[Sequence[Outcome]], None],
        now_s: Callable[[], float],
        is_disk_behind: Callable[[], bool],
    ) -> None:
        self._store = store
        self._on_stored = on_stored
        self._now_s = now_s
        self.is_disk_behind = is_disk_behind
        self.entries: list[Entry] = []
        self.large: dict[int, LargeEntry] = {}
        self._held_sizes: list[int] = []  # the part of `held_bytes` for each entry
        self.size_bytes = 0
        self.held_bytes = 0
        self._waiting_bytes = 0  # the size of the entries outside the open transaction
        self._flush_steps: Iterator[bool | None] | None = None  # a flush that has paused
        self._failure: Exception | None = None

    @property
    def is_due(self) -> bool:
        """Whether too much waits for the store to defer it any longer."""
        return self.size_bytes >= DEFERRED_BYTES_MAX

    @property
    def is_full(self) -> bool:
        """Whether the waiting entries fill a transaction."""
        return len(self.entries) >= FLUSH_ENTRIES_MAX or self._waiting_bytes >= FLUSH_BYTES_MAX

    @property
    def is_flushing(self) -> bool:
        """Whether a flush has paused, so that `continue_flush` must be called."""
        return self._flush_steps is not None

    @property
    def can_continue_flush(self) -> bool:
        """Whether `is_flushing`, and the flush does not wait for a checkpoint."""
        return self.is_flushing and not self.is_disk_behind()

    @property
    def is_backlogged(self) -> bool:
        """Whether so many entries wait for the store that no more should be applied."""
        return self.is_flushing and (
            len(self.entries) >= BACKLOG_ENTRIES_MAX or self._waiting_bytes >= BACKLOG_BYTES_MAX
        )

    def add(self, entries: Sequence[Entry]) -> None:
        self.entries.extend(entries)
        size_bytes = sum(len(entry.raw) for entry in entries)
        self.size_bytes += size_bytes
        held_sizes = [*map(self._examine, entries)]
        self._held_sizes += held_sizes
        self.held_bytes += sum(held_sizes)
        self._waiting_bytes += size_bytes

    def _examine(self, entry: Entry) -> int:
        """Add an entry to `large` if it has many keys, and return its part of `held_bytes`."""
        size_bytes = len(entry.raw)
        if size_bytes < COUNTED_ENTRY_BYTES_MIN or entry.kind is not EntryKind.DATA:
            return size_bytes
        count = written_pairs_count(entry.payload)
        if count > PART_PAIRS_MAX and is_transaction(entry.payload):
            self.large[entry.index] = LargeEntry(entry.payload)
        return min(size_bytes + KEY_BYTES * count, WRITE_BYTES_MAX)

    def flush_all(self) -> None:
        """Write all entries to the store, however long that takes."""
        self._flush_for(math.inf)

    def start_flush(self) -> None:
        """Write entries to the store for one time slice, unless `is_flushing`."""
        if self.entries and not self.is_flushing:
            self._flush_for(SLICE_S)

    def continue_flush(self) -> None:
        """Write entries to the store for one time slice if `can_continue_flush`."""
        if self.can_continue_flush:
            self._flush_for(SLICE_S)

    def _flush_for(self, seconds: float) -> None:
        """Flush for about `seconds`. A failure leaves the entries in the queue.

        Every later flush repeats the failure, so that the member stops even if the first caller was
        a request. A retry would add the entries to the range hashes twice.
        """
        if self._failure is not None:
            raise self._failure
        now_s = self._now_s
        until_s = now_s() + seconds
        steps = self._flush_steps or self._store_entries()
        self._flush_steps = None
        try:
            for is_waiting in steps:
                if now_s() >= until_s or (is_waiting and seconds < math.inf):
                    self._flush_steps = steps
                    return
        except Exception as error:
            self._failure = error
            mark_fatal(error)
            raise

    def _store_entries(self) -> Iterator[bool | None]:
        """Write the entries to the store, and yield wherever the flush can pause.

        Yields True where it should wait for a checkpoint.
        """
        while self.entries:
            if self.is_disk_behind():
                yield True
            count = 0
            size = 0
            for entry in self.entries[:FLUSH_ENTRIES_MAX]:
                if count and size + len(entry.raw) > FLUSH_BYTES_MAX:
                    break
                count = count + 1
                size = size + len(entry.raw)
            self._waiting_bytes -= size
            decoded = (yield from self._decode_large(count)) if self.large else {}
            outcomes = yield from self._store(self.entries[:count], decoded)
            for index in decoded:
                del self.large[index]
            self.held_bytes -= sum(self._held_sizes[:count])
            del self.entries[:count], self._held_sizes[:count]
            self.size_bytes -= size
            self._on_stored(outcomes)
            del outcomes, decoded  # They hold the decoded entries. The next ones need that memory.

    def _decode_large(self, count: int) -> Generator[None, None, Decoded]:
        """Return the transactions of the large ones among the first `count` entries."""
        decoded: dict[int, Transaction | None] = {}
        for entry in self.entries[:count]:
            if (large := self.large.get(entry.index)) is not None:
                yield from large.decode()
                decoded[entry.index] = large.transaction
        return decoded
