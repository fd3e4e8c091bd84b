"""The transfers of a member's state: their limits, the log that they need, and their backpressure.

A `Transfer` lasts as long as its connection. Only the receiver's position is needed to resume it.
All methods run on the member's event loop.
"""

from collections import deque
from collections.abc import Callable, Iterable
from enum import Enum

from faunadb.disk.live_state import LiveState
from faunadb.disk.stream.blocks import Position
from faunadb.disk.stream.brake import RESPONSIVE_S, WriteBrakes
from faunadb.disk.stream.progress import CopyProgress
from faunadb.disk.stream.sender import BlockRead, RecentLog, SenderLimits, SourceLog
from faunadb.disk.wal.reader import LogReader
from faunadb.ports import NO_HOLD, LogHold
from faunadb.raft.entries import MemberId
from faunadb.raft.state import NO_MEMBER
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
    been read, which needs a state at `index_min` or later. For the member `to`, `progress` and
    `take_work` count only the blocks that it has acknowledged.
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
        to: MemberId,
    ) -> None:
        self._state = state
        self._log = log
        self._limits = limits
        self._now_s = now_s
        self.purpose, self.after, self.position, self._index_min = purpose, after, after, index_min
        self.to = to
        self.is_open = True
        self._opened_s = self._active_s = now_s()
        self.end_index: int | None = None
        self._unacknowledged = deque[int]()  # the work in each block that is in flight
        self._work_bytes = 0
        self.progress = CopyProgress(after, now_s)

    @property
    def idle_s(self) -> float:
        """The time since the connection last took a block or was closed."""
        return self._now_s() - self._active_s

    @property
    def is_advancing(self) -> bool:
        """Whether this is a snapshot or a compaction that is worth some log on a short volume."""
        return (
            self.is_open
            and self.purpose is not Purpose.BACKUP
            and self.position.restarts <= BRAKING_RESTARTS_MAX
            and self.idle_s < RESPONSIVE_S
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
        if self.purpose is Purpose.MEMBER:
            self._unacknowledged.append(read.work_bytes)
            self.progress.record(self.progress.position, read.source_index)
        else:
            self.progress.record(read.position, read.source_index)
        if read.is_last:
            self.end_index = read.position.applied

    def acknowledge(self, position: Position) -> None:
        """Take note that a member has written the oldest block in flight."""
        self._work_bytes += self._unacknowledged.popleft()
        self.progress.record(position, self.progress.source_index)

    def take_work(self) -> int:
        """Return the bytes of entries and pairs that the member has handled since the last call."""
        work_bytes = self._work_bytes
        self._work_bytes = 0
        return work_bytes if self.position.restarts <= BRAKING_RESTARTS_MAX else 0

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
        self._state = state
        self._recent = recent
        self._log_reader = log_reader
        self._limits = limits
        self._now_s = now_s
        self._transfers: list[Transfer] = []
        self._interrupted = deque[tuple[int, float]](maxlen=INTERRUPTED_MAX)  # index, expiry
        self._reported: dict[MemberId, tuple[LogHold, float]] = {}  # with the time of the report
        self.brakes = WriteBrakes(limits, state.written_bytes, now_s)

    @property
    def running(self) -> list[Transfer]:
        """The open transfers, oldest first."""
        return [each for each in self._transfers if each.is_open]

    @property
    def installing_index(self) -> int | None:
        """The index of a snapshot that a peer is installing. It needs the log after that."""
        holds = [self.log_hold(), *self._recently_reported()]
        return _lowest(hold.installing for hold in holds)

    def held_index(self, *, is_short: bool) -> int | None:
        """Return the index after which any member's transfer may need the log, or None.

        A receiver may return to any position since its connection began. If space is short, only
        the unsent entries of the advancing snapshots and compactions count.
        """
        own = self._hold_for(self._transfers)
        if is_short:
            return _lowest(hold.unsent for hold in (own, *self._recently_reported()))
        return _lowest([own.resumable, *(hold.resumable for hold, _ in self._reported.values())])

    def log_hold(self) -> LogHold:
        """Return the log that the other members should keep, so that they can take over."""
        if not (self._transfers or self._interrupted):
            return NO_HOLD
        return self._hold_for([t for t in self._transfers if t.purpose is not Purpose.COMPACTION])

    def hold_log(self, source: MemberId, hold: LogHold) -> None:
        """Keep the log for another member's transfers, until it reports again or for a while."""
        self._reported[source] = hold, self._now_s()

    def take_work(self) -> dict[MemberId, int]:
        """Return the bytes that each member has handled of its snapshot since the last call."""
        return {each.to: each.take_work() for each in self.running if each.to}

    def open(
        self, purpose: Purpose, after: Position, index_min: int = 0, to: MemberId = NO_MEMBER
    ) -> Transfer:
        """Continue after the receiver's last block if the log allows it, and otherwise start again.

        The caller must close the result, and limit those for peers. Raises `StreamAborted`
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
            to=to,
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
        for source, (_, reported_s) in list(self._reported.items()):
            if now_s - reported_s > RESUMABLE_S:
                del self._reported[source]

    def close(self) -> None:
        """End all transfers, because the member is shutting down."""
        for each in self._transfers:
            each.close()

    def _hold_for(self, transfers: list[Transfer]) -> LogHold:
        starts = [each.after.applied for each in transfers]
        return LogHold(
            resumable=_lowest([*starts, *(index for index, _ in self._interrupted)]),
            unsent=_lowest(each.position.applied for each in transfers if each.is_advancing),
            installing=_lowest(
                each.end_index
                for each in transfers
                if each.is_open and each.purpose is Purpose.MEMBER
            ),
        )

    def _recently_reported(self) -> list[LogHold]:
        since_s = self._now_s() - RESPONSIVE_S
        return [hold for hold, reported_s in self._reported.values() if reported_s > since_s]

    def _make_room_for_backup(self) -> None:
        backups = [each for each in self.running if each.purpose is Purpose.BACKUP]
        if len(backups) >= BACKUPS_MAX:
            stalled = max(backups, key=lambda each: each.idle_s)
            if stalled.idle_s < STALLED_S:
                raise StreamAborted(f"this member already serves {BACKUPS_MAX} downloads")
            stalled.close()


def _lowest(indexes: Iterable[int | None]) -> int | None:
    return min((index for index in indexes if index is not None), default=None)
