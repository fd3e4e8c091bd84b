"""A model of what one member has written and made durable, for comparison with its real log.

    written          the entries that the Raft core has submitted to the log
    durable          the entries that a sync has covered; only these may be acknowledged
    synced_by_term   the last durable index in each term, even if it was truncated later

After a crash, recovery must return everything that was durable. The frame that was being written
may also have survived, either completely or not at all. If that frame changes the term or vote, its
mirror frame may have survived alone.
"""

from collections.abc import Callable, Sequence

import msgspec

from faunadb.ports import LogRestart, Recovered
from faunadb.raft.entries import HardState, Index, MemberId, Term
from faunadb.raft.events import Write
from faunadb_sim.scheduler import Violation


class Terms:
    """The terms of a log's entries by index. Entries up to `base` are in a snapshot."""

    def __init__(self) -> None:
        self.base = 0
        self.by_index: dict[int, int] = {}
        self.last = 0

    def apply(self, write: Write | LogRestart) -> None:
        """Apply a write or a restart record."""
        if isinstance(write, LogRestart):
            self.by_index.clear()
            self.base = self.last = write.id.index
            return
        if write.truncate_from is not None:
            self._truncate(write.truncate_from)
        for entry in write.entries:
            self.by_index[entry.index] = entry.term
        if write.entries:
            self.last = write.entries[-1].index

    def holds(self, index: int, term: int) -> bool:
        """Return whether the entry is in the log or covered by the snapshot."""
        return index <= self.base or self.by_index.get(index) == term

    def _truncate(self, start: int) -> None:
        for index in range(start, self.last + 1):
            self.by_index.pop(index, None)
        self.last = min(self.last, start - 1)


class DurabilityModel:
    """The `LogObserver` of one data directory, across all process lifetimes.

    `truncating(start, terms)` and `appending(write, previous_term)` check each submitted write.
    `is_on_disk` returns whether the current WAL segment would survive a power loss.
    """

    def __init__(
        self,
        member: MemberId,
        truncating: Callable[[int, dict[int, int]], None],
        appending: Callable[[Write, int], None],
        is_on_disk: Callable[[], bool],
    ) -> None:
        self.member = member
        self.written, self.durable = Terms(), Terms()
        self.synced_by_term = dict[int, int]()
        self.hard_state = HardState()
        self._truncating, self._appending, self._is_on_disk = truncating, appending, is_on_disk
        self._frame: tuple[Write | LogRestart, ...] = ()

    def submitted(self, write: Write | LogRestart) -> None:
        if isinstance(write, Write):
            if write.truncate_from is not None:
                self._truncating(write.truncate_from, self.written.by_index)
            if write.entries:
                self._appending(write, self._term_before(write))
        self.written.apply(write)

    def framed(self, batch: Sequence[Write | LogRestart]) -> None:
        self._frame = tuple(batch)

    def synced(self, batch: Sequence[Write | LogRestart]) -> None:
        if not self._is_on_disk():
            raise Violation(f"member {self.member} reported a sync that did not reach its disk")
        for write in batch:
            self.durable.apply(write)
            self.synced_by_term[write.token.term] = self.durable.last
            if isinstance(write, Write) and write.hard_state is not None:
                self.hard_state = write.hard_state
        self._frame = ()

    def recovered(self, recovered: Recovered) -> None:
        """Check the result of a recovery against the model, then reset the model to it."""
        self._check_hard_state(recovered.hard_state)
        self._check_entries(recovered)
        self.hard_state = recovered.hard_state
        self._frame = ()
        for terms in (self.written, self.durable):
            terms.by_index = {entry.index: entry.term for entry in recovered.entries}
            terms.base = recovered.snapshot.id.index if recovered.snapshot else 0
            terms.last = max([terms.base, *terms.by_index])

    def recover_as_survivor(self) -> None:
        """Expect a new incarnation's hard state: the next term, with a vote for this member."""
        self.hard_state = self._after_recovery(self.hard_state)
        self._frame = tuple(
            msgspec.structs.replace(write, hard_state=self._after_recovery(write.hard_state))
            if isinstance(write, Write) and write.hard_state is not None
            else write
            for write in self._frame
        )

    def _after_recovery(self, state: HardState) -> HardState:
        return HardState(Term(state.term + 1), self.member, state.commit)

    def _term_before(self, write: Write) -> int:
        return self.written.by_index.get(write.entries[0].index - 1, 0)

    def _check_hard_state(self, recovered: HardState) -> None:
        writes = [write for write in self._frame if isinstance(write, Write)]
        newer = [write.hard_state for write in writes if write.hard_state is not None]
        possible = [self.hard_state, *newer]
        if (recovered.term, recovered.vote) not in {(state.term, state.vote) for state in possible}:
            raise Violation(
                f"member {self.member} restarted with term {recovered.term}"
                f" and vote {recovered.vote}, expected one of {possible}"
            )

    def _check_entries(self, recovered: Recovered) -> None:
        terms: dict[int, int] = {entry.index: entry.term for entry in recovered.entries}
        start, base = (
            self._truncated_from(recovered),
            recovered.snapshot.id.index if recovered.snapshot else 0,
        )
        last = max([base, *terms])
        for index, term in self.durable.by_index.items():
            if base < index < start and terms.get(index) != term:
                raise Violation(f"member {self.member} lost its durable entry {term}/{index}")
        if self.durable.base > last:
            raise Violation(f"member {self.member} lost a snapshot at {self.durable.base}")

    def _truncated_from(self, recovered: Recovered) -> float:
        """Return the first index that an unsynced frame or a snapshot may have invalidated."""
        start = float("inf")
        for write in self._frame:
            if isinstance(write, Write) and write.truncate_from is not None:
                start = min(start, write.truncate_from)
            elif isinstance(write, LogRestart):
                start = 0
        if recovered.snapshot is not None:
            durable_term = self.durable.by_index.get(recovered.snapshot.id.index)
            if durable_term is not None and durable_term != recovered.snapshot.id.term:
                start = Index(0)
        return start
