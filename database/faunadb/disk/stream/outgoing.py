"""The transfers of a member's state: their limits, the log that they need, and their backpressure.

A `Transfer` lasts as long as its connection. Only the receiver's position is needed to resume it.
All methods run on the member's event loop.
"""

from collections import deque
from collections.abc import Callable
from enum import Enum

from faunadb.disk.live_state import LiveState
from faunadb.disk.stream.blocks import Position
from faunadb.disk.stream.brake import WriteBrake
from faunadb.disk.stream.progress import CopyProgress
from faunadb.disk.stream.sender import BlockRead, RecentLog, SenderLimits, SourceLog
from faunadb.disk.wal.reader import LogReader
from faunadb.store.replicated.metadata import read_metadata

BACKUPS_MAX = 2
STALLED_S = 30.0  # a backup that has taken no block for this long gives its place to another
RESUMABLE_S = 120.0  # how long the log is kept for a receiver that takes no block or has gone
INTERRUPTED_MAX = 8  # the latest interrupted transfers, for which the log is kept
INDEX_WAIT_S = 60.0  # how long a transfer waits for the state to reach the receiver's index
BRAKING_RESTARTS_MAX = 2  # A receiver that keeps failing must not slow the writes for ever.


class StreamAborted(Exception):
    """A transfer cannot begin or continue on this member."""


class Purpose(Enum):
    """The receiver of a transfer. Writes are never slowed for a backup."""

    MEMBER = "member"
    BACKUP = "backup"
    COMPACTION = "compaction"


class Transfer:
    """The blocks that one connection gets after the position `after`.

    `position` follows the latest block that was read. `end_index` is None until the last block has
    been read, which needs a state at `index_min` or later. For a member, `progress` counts only the
    blocks that it has acknowledged.
    """

    def __init__(
        self,
        state: LiveState,
        log: SourceLog,
        limits: SenderLimits,
        now_s: Callable[[], float],
        *,
        purpose: Purpose,
        after: Position,
        index_min: int,
    ) -> None:
        self._state, self._log, self._limits, self._now_s = state, log, limits, now_s
        self.purpose, self.after, self.position, self._index_min = purpose, after, after, index_min
        self.is_open = True
        self._opened_s = self._active_s = now_s()
        self.end_index: int | None = None
        self.brake = WriteBrake(limits, state.written_bytes, now_s)
        self.progress = CopyProgress(after, now_s)

    @property
    def idle_s(self) -> float:
        """The time since the connection last took a block or was closed."""
        return self._now_s() - self._active_s

    @property
    def may_brake(self) -> bool:
        """Whether writes wait for this transfer if they outrun it."""
        return (
            self.is_open
            and self.purpose is not Purpose.BACKUP
            and (self.end_index is None or self.purpose is Purpose.COMPACTION)
            and self.position.restarts <= BRAKING_RESTARTS_MAX
            and self.brake.permitted_bytes_s is not None
        )

    @property
    def is_resumable(self) -> bool:
        """Whether the connection has ended early, so that its receiver may return."""
        is_partial = self.position.is_started and self.end_index is None
        return is_partial and not self.is_open and self.purpose is not Purpose.COMPACTION

    def begin_block(self) -> BlockRead:
        """Begin the next block. Those after the last have only entries. Raises `StreamAborted`."""
        if not self.is_open:
            raise StreamAborted("the sender has ended the transfer")
        self._active_s = self._now_s()
        with self._state.read() as reader:
            index = read_metadata(reader).applied_index
        if not index:
            raise StreamAborted("the sender has no state")
        needed = max(self._index_min, self.position.applied)
        if index < needed and self._active_s - self._opened_s > INDEX_WAIT_S:
            raise StreamAborted(f"the receiver needs index {needed}, but the state is at {index}")
        index_min = self._index_min if self.end_index is None else index + 1
        return BlockRead(self._state.engine, self._log, self.position, index_min, self._limits)

    def end_block(self, read: BlockRead) -> None:
        """Account for a block that has been read."""
        self.position = read.position
        self.brake.count(read.entries_bytes + read.passed_bytes)
        received = self.progress.position if self.purpose is Purpose.MEMBER else read.position
        self.progress.record(received, read.source_index)
        if read.is_last:
            self.end_index = read.position.applied

    def acknowledge(self, position: Position) -> None:
        """Take note of a block that a member has written."""
        self.progress.record(position, self.progress.source_index)

    def close(self) -> None:
        if self.is_open:
            self.is_open, self._active_s = False, self._now_s()


class OutgoingTransfers:
    """The transfers of `state`, whose log is in `recent` and the WAL. Call `expire` regularly."""

    def __init__(
        self,
        state: LiveState,
        recent: RecentLog,
        log_reader: Callable[[], LogReader],
        limits: SenderLimits,
        now_s: Callable[[], float],
    ) -> None:
        self._state, self._recent, self._log_reader = state, recent, log_reader
        self._limits, self._now_s = limits, now_s
        self._transfers: list[Transfer] = []
        self._interrupted = deque[tuple[int, float]](maxlen=INTERRUPTED_MAX)  # index, expiry

    @property
    def running(self) -> list[Transfer]:
        """The open transfers, oldest first."""
        return [each for each in self._transfers if each.is_open]

    @property
    def are_behind(self) -> bool:
        """Whether writes must wait, because they outrun a member's snapshot or a compaction."""
        return any(each.brake.is_engaged and each.may_brake for each in self._transfers)

    @property
    def installing_index(self) -> int | None:
        """The index of the snapshot that a peer is installing. It needs the log after that."""
        for each in self.running:
            if each.purpose is Purpose.MEMBER:
                return each.end_index
        return None

    def held_index(self, *, is_short: bool) -> int | None:
        """Return the index after which a transfer may need the log, or None if none does.

        A receiver may return to any position since its connection began. If space is short, only
        the unsent entries of the transfers that may slow the writes count.
        """
        if is_short:
            indexes = [each.position.applied for each in self._transfers if each.may_brake]
        else:
            indexes = [each.after.applied for each in self._transfers]
            indexes += [index for index, _ in self._interrupted]
        return min(indexes, default=None)

    def open(self, purpose: Purpose, after: Position, index_min: int = 0) -> Transfer:
        """Continue after the receiver's last block if the log allows it, and otherwise start again.

        The caller must close the result, and open one at a time for peers. Raises `StreamAborted`
        if too many backups are running.
        """
        if purpose is Purpose.BACKUP:
            self._make_room_for_backup()
        transfer = Transfer(
            self._state,
            SourceLog(self._recent, self._log_reader()),
            self._limits,
            self._now_s,
            purpose=purpose,
            after=after,
            index_min=index_min,
        )
        self._transfers.append(transfer)
        return transfer

    def expire(self) -> None:
        """Forget closed transfers, and release the log of receivers that have stalled or gone."""
        now_s = self._now_s()
        for each in list(self._transfers):
            if each.is_resumable:
                self._interrupted.append((each.after.applied, now_s + RESUMABLE_S))
            if not each.is_open or each.idle_s > RESUMABLE_S:
                each.close()
                self._transfers.remove(each)
        while self._interrupted and self._interrupted[0][1] < now_s:
            self._interrupted.popleft()

    def close(self) -> None:
        """End all transfers, because the member is shutting down."""
        for each in self._transfers:
            each.close()

    def _make_room_for_backup(self) -> None:
        backups = [each for each in self.running if each.purpose is Purpose.BACKUP]
        if len(backups) >= BACKUPS_MAX:
            stalled = max(backups, key=lambda each: each.idle_s)
            if stalled.idle_s < STALLED_S:
                raise StreamAborted(f"this member already serves {BACKUPS_MAX} downloads")
            stalled.close()
