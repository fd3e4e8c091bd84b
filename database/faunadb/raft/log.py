"""The in-memory part of the Raft log and the indexes that track its progress.

Invariants: base <= commit <= last. The state machine receives only entries that are both committed
and durable on the local disk (safety rule 15 in `docs/internals/safety.md`).

After a restart, the state machine may be behind the oldest entry in memory (`emitted` < `base`). It
then receives entries read from the WAL (`replay`) until it reaches `base`.

Note: writes complete in order but asynchronously, and a conflict may replace their entries in the
meantime. `_writes` records the last index that each pending write still covers. A truncation lowers
these indexes, so a late completion never marks a replacement entry as durable.
"""

from collections import deque
from collections.abc import Iterator, Sequence

import msgspec

from faunadb.raft.entries import Entry, EntryId, Index, Term

READY_ENTRIES_MAX = 1024  # Entries per apply batch, which takes about 25 ms.
READY_BYTES_MAX = 4 * 1024 * 1024


class LogSlice(msgspec.Struct, frozen=True):
    """Consecutive entries that follow `prev`. Construction asserts the index and term order."""

    prev: EntryId
    entries: tuple[Entry, ...]

    def __post_init__(self) -> None:
        term = self.prev.term
        index = self.prev.index
        for entry in self.entries:
            assert entry.index == index + 1, f"{entry.id} does not follow {index}"
            assert entry.term >= term, f"{entry.id} is older than term {term}"
            term = entry.term
            index = entry.index


class RaftLog:
    """The entries after `base`, with the commit, sync and apply positions.

    - `base` is the last entry that is not in memory, because of eviction or a snapshot.
    - `last` is the last entry of the log, or `base` if no entry is in memory.
    - `commit` is the highest index that is known to be committed.
    - `synced` is the highest index that is durable on the local disk.
    - `commit_synced` is the commit index that the WAL has recorded, where reads of the WAL end.
    - `emitted` is the highest index that has been passed to the state machine.
    - `is_paused` is True while the state machine accepts no further entries.
    """

    def __init__(self, base: EntryId, entries: Sequence[Entry], *, commit: Index) -> None:
        LogSlice(base, tuple(entries))
        self.base = base
        self.last = entries[-1].id if entries else base
        assert base.index <= commit <= self.last.index, "commit lies outside the log"
        self.commit = commit
        # Recovery has synced every entry that it read (safety rule 14).
        self.synced = self.last.index
        self.commit_synced = self.emitted = base.index
        self.is_paused = False
        self._entries = list(entries)
        self._replayed: tuple[Entry, ...] = ()  # Read from the WAL and not yet emitted.
        # Pending writes, oldest first, as [sequence, last index covered, commit index].
        self._writes: deque[list[int]] = deque()

    # ------------------------------------------------------------ lookups

    def term_at(self, index: int) -> Term | None:
        """Return the term at `index`, or None if it is before `base` or after `last`."""
        offset = index - self.base.index
        if offset <= 0:
            return self.base.term if offset == 0 else None
        return self._entries[offset - 1].term if offset <= len(self._entries) else None

    def has(self, id_: EntryId) -> bool:
        """Return True if this exact entry is in memory or is the base."""
        return self.term_at(id_.index) == id_.term

    def between(self, after: int, through: int) -> Sequence[Entry]:
        """Return the entries in (after, through]. `after` must not be before the base."""
        assert after >= self.base.index, f"{after} was evicted"
        start = self.base.index
        return self._entries[after - start : through - start]

    def iter_from(self, index: int) -> Iterator[Entry]:
        """Yield the entries from `index` on."""
        assert index > self.base.index, f"{index} was evicted"
        for offset in range(index - self.base.index - 1, len(self._entries)):
            yield self._entries[offset]

    def find_conflict_by_term(self, hint: EntryId) -> EntryId:
        """Return the last entry at or before `hint.index` whose term is at most `hint.term`.

        Entries with a higher term cannot match the other log. Skipping them resolves a whole term
        of conflicting entries in one round trip (dissertation 3.5). The term of the result is 0 if
        its index has been evicted.
        """
        index = min(hint.index, self.last.index)
        while (
            index > self.base.index and self._entries[index - self.base.index - 1].term > hint.term
        ):
            index = Index(index - 1)
        term = self.term_at(index)
        return EntryId(Term(0) if term is None else term, index)

    def batch_end(self, start: int, bytes_max: int) -> int:
        """Return the last index of a batch from `start` within `bytes_max`, at least `start`."""
        size = 0
        for entry in self.iter_from(start):
            size += len(entry.raw)
            if size > bytes_max and entry.index > start:
                return entry.index - 1
        return self.last.index

    # ------------------------------------------------------------ changes

    def append(self, entries: Sequence[Entry]) -> None:
        """Append `entries`, which must directly follow the last entry."""
        LogSlice(self.last, tuple(entries))
        self._entries.extend(entries)
        self.last = self._entries[-1].id if self._entries else self.base

    def truncate(self, from_index: int) -> None:
        """Remove the entries from `from_index` on. They must be uncommitted."""
        assert from_index > self.commit, f"{from_index} is committed"
        del self._entries[from_index - self.base.index - 1 :]
        self.last = self._entries[-1].id if self._entries else self.base
        self._limit_synced(from_index - 1)

    def evict(self, through: int) -> None:
        """Drop the entries up to `through` from memory, except those not yet emitted."""
        self._evict(min(through, self.emitted))

    def evict_for_replay(self, through: int) -> None:
        """Drop the entries up to `through` from memory, as far as the WAL can replay them."""
        self._evict(min(through, self.commit_synced))

    def _evict(self, through: int) -> None:
        if through <= self.base.index:
            return
        term = self.term_at(through)
        assert term is not None
        del self._entries[: through - self.base.index]
        self.base = EntryId(term, Index(through))

    def reset(self, base: EntryId) -> None:
        """Discard all entries and continue after the installed snapshot at `base`."""
        assert base.index > self.commit, "the snapshot must be ahead of the commit index"
        self._entries.clear()
        self._replayed = ()
        self.base = self.last = base
        self._limit_synced(0)
        self.commit = self.synced = self.emitted = base.index

    def resume_after(self, index: Index) -> None:
        """Keep all entries, and emit those after the installed snapshot at `index` next."""
        assert index <= min(self.commit, self.synced), "the log must cover the snapshot"
        self._replayed = ()
        self.emitted = index

    def _limit_synced(self, covered: int) -> None:
        self.synced = min(self.synced, Index(covered))
        for write in self._writes:
            write[1] = min(write[1], covered)

    # ------------------------------------------------------------ durability and apply

    def start_write(self, sequence: int) -> None:
        """Record that the write `sequence` covers the log up to its current end."""
        self._writes.append([sequence, self.last.index, self.commit])

    def finish_write(self, sequence: int) -> None:
        """Advance `synced` now that the write `sequence` and all earlier ones are durable."""
        while self._writes and self._writes[0][0] <= sequence:
            _, covered, commit = self._writes.popleft()
            self.commit_synced = Index(commit)
            if covered > self.synced:
                self.synced = Index(covered)

    @property
    def needs_replay(self) -> bool:
        """True if the state machine needs entries that are only in the WAL."""
        return self.emitted < self.base.index

    @property
    def is_far_behind(self) -> bool:
        """True if the apply backlog is larger than one batch or needs entries from the WAL."""
        behind = min(self.commit, self.synced) - self.emitted
        return self.needs_replay or behind > READY_ENTRIES_MAX

    @property
    def replayed_through(self) -> Index | None:
        """The last index of the replayed batch that waits to be emitted, or None."""
        return self._replayed[-1].index if self._replayed else None

    def replay(self, entries: tuple[Entry, ...]) -> None:
        """Queue committed entries that were read from the WAL for the state machine.

        Note: entries after `base` are ignored, because they may have been read before they were
        synced (safety rule 15).
        """
        assert self.needs_replay
        assert entries[0].index == self.emitted + 1, "replayed entries must be consecutive"
        self._replayed = entries[: self.base.index - self.emitted]

    def take_ready(self) -> Sequence[Entry]:
        """Return the next batch of entries to apply. Each entry is returned only once."""
        if self.emitted == self.commit or self.is_paused:
            return ()
        through = min(self.commit, self.synced)
        if through <= self.emitted:
            return ()
        if self.needs_replay:
            return self._take_replayed()
        ready = self.between(self.emitted, min(through, self.emitted + READY_ENTRIES_MAX))
        size = 0
        for count, entry in enumerate(ready, 1):
            size += len(entry.raw)
            if size >= READY_BYTES_MAX:
                ready = ready[:count]
                break
        self.emitted = ready[-1].index
        return ready

    def _take_replayed(self) -> Sequence[Entry]:
        ready = self._replayed
        self._replayed = ()
        if ready:
            self.emitted = ready[-1].index
        return ready

    def check(self) -> None:
        """Assert the invariants of the log."""
        assert self.base.index <= self.commit <= self.last.index
        assert self.emitted <= self.commit
        assert self.synced <= self.last.index
        assert self.emitted <= self.synced or self.emitted <= self.base.index
        assert self.last.index == self.base.index + len(self._entries)
