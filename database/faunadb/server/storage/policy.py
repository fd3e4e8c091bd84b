"""Storage policy: when a member compacts its log and its state, and how it installs snapshots.

`StoragePolicy` holds the decisions and the state behind them. It is synchronous and uses no
threads, event loop or clock, so the same code can run under the simulator. The driver
(`StorageManager` in the server) decides where and when each step runs:

    compact   `tick` reports that it may start -> the steps of `compact` -> a checkpoint
              -> `remove_old`
    send      `outgoing.open` -> the blocks -> `Transfer.close`
    install   `begin_install` -> `DataDirectory.adopt_incoming` -> `commit_install`
              -> the WAL persists the restart record -> `end_install` -> a checkpoint
              -> `remove_old`
    discard   `DataDirectory.create_state` -> `discard` -> a checkpoint -> `remove_old`

The member can crash after any install step. The order of the steps keeps the data directory
recoverable (safety rule 17 in `docs/internals/safety.md`).

Invariants: `remove_old` blocks on disk I/O and may run on another thread. All other methods run on
the member's event loop.
"""

from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

from faunadb.disk.directory import BuiltState, DataDirectory
from faunadb.disk.ports import CAPACITY_BYTES_MAX
from faunadb.disk.space import (
    Space,
    SpaceDecision,
    admit,
    last_reserve_bytes,
    room_needed,
    state_reserve_bytes,
)
from faunadb.disk.stream.outgoing import OutgoingTransfers
from faunadb.disk.stream.sender import RecentLog, SenderLimits
from faunadb.disk.wal.writer import LOG_MEMORY_BYTES
from faunadb.node.cluster.compaction_scheduler import CompactionStage
from faunadb.ports import Files, Log, LogRestart, SpaceVerdict, WriteCost
from faunadb.raft.entries import EntryId, Index, SnapshotMeta
from faunadb.raft.events import Token
from faunadb.server.storage.compactor import Compactor, Pause, Step
from faunadb.server.storage.log_retention import LogRetention
from faunadb.server.storage.state_replacement import StateReplacement
from faunadb.store.keyspace.ports import KeyValue
from faunadb.store.replicated.metadata import read_metadata

# Log entries kept in memory: enough for a follower of a busy cluster to catch up after ten
# seconds without reading the WAL.
LOG_ENTRIES_KEPT = 50_000
SAMPLE_INTERVAL_BYTES = 1024 * 1024
COMPACTION_RETRY_TICKS = 600  # the pause before a failed automatic compaction is tried again
HELD_SEGMENTS_MIN = 2  # the log that transfers may keep, even if the retention or the space is less
SLOWED_REPORTED_S = 10.0
SENDS_MAX = 2  # at a time, so that the only voter of a new cluster fills the other two together
SENDS_QUEUED_MAX = 64  # the driver fails further send requests immediately


@dataclass(frozen=True)
class TickResult:
    """The outcome of `StoragePolicy.tick`."""

    evict_through: Index  # entries up to this index may leave the in-memory log
    may_compact: bool  # the driver should run `compact` soon, unless it is running


@dataclass
class Install:
    """The installation of a received snapshot. `done` reports its end to Raft."""

    id: EntryId
    done: Callable[[], None]
    keeps_log: bool  # the log contains the entry `id`
    built: BuiltState | None = None


class StoragePolicy:
    """The storage decisions of one member, for one process lifetime.

    `entries_kept` and `memory_bytes` limit the applied entries that stay in memory. They and
    `sender_limits` can be lowered for small test workloads.
    """

    def __init__(
        self,
        directory: DataDirectory,
        files: Files,
        log: Log,
        *,
        recent_log: RecentLog,
        now_s: Callable[[], float],
        entries_kept: int = LOG_ENTRIES_KEPT,
        memory_bytes: int = LOG_MEMORY_BYTES,
        sender_limits: SenderLimits = SenderLimits(),  # noqa: B008 - frozen
    ) -> None:
        self._directory = directory
        self._files = files
        self._log = log
        self._entries_kept = entries_kept
        self._memory_bytes = memory_bytes
        self.admission: SpaceDecision | None = None  # None until the first tick
        self.installing: Install | None = None
        self.retention: LogRetention | None = None  # None keeps no log for others
        self._now_s = now_s
        self._slowed_until_s = now_s()
        self._install_count = 0
        self._has_old_state = False  # a replaced state has not been deleted yet
        self.outgoing = OutgoingTransfers(
            directory.state, recent_log, directory.log_reader, sender_limits, now_s
        )
        self.compactor = Compactor(directory, self.outgoing)
        self.replacement = StateReplacement(directory, now_s)
        self._compaction_pause_ticks = 0
        self._wanted_bytes = 0  # the room that writes have asked for since the last tick
        # Samples of (applied index, `written_bytes` at that index), oldest first.
        self._samples = deque[tuple[Index, int]]([(Index(0), 0)])

    # ------------------------------------------------------------ periodic decisions

    @property
    def stage(self) -> CompactionStage:
        """Whether a compaction is in progress, due, or neither."""
        if self.compactor.is_running:
            return CompactionStage.RUNNING
        return CompactionStage.DUE if self._is_compaction_due() else CompactionStage.IDLE

    def tick(self, applied: Index, *, may_start: bool) -> TickResult:
        """Measure the disk, compact the WAL, and report whether a compaction may start.

        `may_start` is the scheduler's permission. A due compaction starts without it if disk space
        is too short to wait.
        """
        admission = admit(
            self._measure(applied),
            was_refusing=not self.may_write(only_deletes=False),
        )
        self.admission = admission
        self._wanted_bytes = 0
        self._directory.incoming.refused_bytes = 0
        self._compaction_pause_ticks = max(0, self._compaction_pause_ticks - 1)
        self.outgoing.expire()
        self.replacement.tick()
        self._compact_log(applied, admission)
        compactor = self.compactor
        if compactor.is_requested and not (admission.compaction_fits or admission.space.is_busy):
            compactor.fail(
                f"the new state file needs {admission.space.packed} bytes, but only "
                f"{admission.space.free} are free; expand the volume or delete data"
            )
        may_compact = self._is_compaction_due() and (may_start or not admission.may_wait)
        return TickResult(self._evict_through(applied), may_compact)

    def may_write(self, *, only_deletes: bool) -> bool:
        """Return whether the volume has space for deletes or for all writes (safety rule 21)."""
        admission = self.admission
        return admission is None or (admission.deletes if only_deletes else admission.available > 0)

    def check(self, cost: WriteCost, *, only_deletes: bool) -> SpaceVerdict:
        """Decide about writes since the last tick. After `WAIT`, the next tick makes room.

        Writes also wait while they outrun a member's catch-up or a compaction, and
        while their log would take the space for the snapshot that a missing state needs.
        """
        if self.admission is None:
            return SpaceVerdict.FITS
        space = self.admission.space
        spare_bytes = space.free - last_reserve_bytes(space.capacity) - cost.stored
        if not self.replacement.leaves_room(spare_bytes):
            return SpaceVerdict.WAIT
        verdict = self.admission.check(cost, only_deletes=only_deletes)
        if verdict is SpaceVerdict.WAIT:
            self._wanted_bytes = max(self._wanted_bytes, room_needed(cost), self.admission.room + 1)
        if verdict is SpaceVerdict.FITS and self._is_outrun():
            self._slowed_until_s = self._now_s() + SLOWED_REPORTED_S
            return SpaceVerdict.WAIT
        return verdict

    def has_room(self, cost: WriteCost) -> bool:
        """Return whether `check` would accept any writes of this cost."""
        admission = self.admission
        fits = admission is None or admission.check(cost, only_deletes=False) is SpaceVerdict.FITS
        return fits and not self._is_outrun()

    def has_spare_space(self, cost: WriteCost) -> bool:
        """Return whether writes of this cost would leave a tenth of the volume for other writes."""
        admission = self.admission
        return (
            admission is None or admission.available - cost.stored > admission.space.capacity // 10
        )

    @property
    def is_slowing_writes(self) -> bool:
        """Whether a write has waited for a member or a compaction within `SLOWED_REPORTED_S`."""
        return self._now_s() < self._slowed_until_s

    def _is_outrun(self) -> bool:
        return self.outgoing.brakes.are_engaged or self.compactor.is_behind

    def _compact_log(self, applied: Index, admission: SpaceDecision) -> None:
        checkpoints = self._directory.checkpoints
        through = min(applied, checkpoints.durable.description.applied.index)
        unlocked_bytes = admission.space.log_applied - self._directory.wal.removable_bytes(through)
        if admission.is_short and unlocked_bytes > 0:
            checkpoints.request_if_changed()
        if (sent := self.outgoing.installing_index) is not None:
            # The receiver needs the entries after its snapshot. If space is short, writes wait
            # until it has installed the snapshot or the transfer has timed out.
            through = min(through, Index(sent))
        if self.retention is not None:
            through = self.retention.compaction_index(through, is_short=admission.is_short)
        if through := min(through, self._held_index(through, is_short=admission.is_short)):
            self._log.compact(through)

    def _held_index(self, through: Index, *, is_short: bool) -> Index:
        """Return the index after which transfers keep the log, within their limit."""
        if (held := self.outgoing.held_index(is_short=is_short)) is None:
            return through
        wal = self._directory.wal
        bytes_max = HELD_SEGMENTS_MIN * wal.segment_bytes
        if self.retention is not None and not is_short:
            bytes_max = max(bytes_max, self.retention.bytes_max)
        return max(Index(held), wal.index_keeping(bytes_max, through))

    def _is_compaction_due(self) -> bool:
        admission = self.admission
        if admission is None or admission.space.is_busy or not self._directory.has_state:
            return False
        is_requested = self.compactor.is_requested and admission.compaction_fits
        return admission.compaction_due or is_requested

    def _measure(self, applied: Index) -> Space:
        directory = self._directory
        wal = self._directory.wal
        # Read these before `free`, so that a file that is deleted in between is not missed.
        is_busy = any(
            (
                self.compactor.is_running,
                self._has_old_state,
                self.installing,
                directory.incoming.is_receiving,
            )
        )
        log_applied = wal.removable_bytes(applied)
        reserve_bytes = state_reserve_bytes(self._files.total_bytes())
        held_bytes = directory.engine.hold_reserve(reserve_bytes) if directory.has_state else 0
        free = self._files.free_bytes()
        usage = directory.engine.usage()
        own_bytes = usage.file_bytes + held_bytes + wal.total_bytes()
        capacity = min(free + own_bytes, CAPACITY_BYTES_MAX)
        free = capacity - own_bytes
        if self.admission is not None and is_busy:
            # A state that is being written or deleted is missing from the sum.
            capacity = max(self.admission.space.capacity, capacity)
        packed = self.compactor.packed_bytes()
        copied = self.compactor.copied_bytes()
        with directory.engine.read() as reader:
            metadata = read_metadata(reader)
        return Space(
            capacity=capacity,
            free=free,
            state=usage,
            packed=packed,
            segment=wal.segment_bytes,
            key_bytes=metadata.key_bytes,
            request_bytes=metadata.request_bytes,
            uncopied=max(0, packed - copied) if copied else 0,
            log_applied=log_applied,
            wanted=max(self._wanted_bytes, directory.incoming.refused_bytes),
            is_busy=is_busy,
            may_compact=not self._compaction_pause_ticks,
        )

    def _evict_through(self, applied: Index) -> Index:
        """Return the last index that exceeds the in-memory log's limit on entries or on bytes."""
        samples = self._samples
        written = self._directory.state.written_bytes()
        if written - samples[-1][1] >= SAMPLE_INTERVAL_BYTES:
            samples.append((applied, written))
        while len(samples) > 1 and written - samples[1][1] >= self._memory_bytes:
            samples.popleft()
        index, written_at_index = samples[0]
        by_size = index if written - written_at_index >= self._memory_bytes else 0
        return Index(max(0, applied - self._entries_kept, by_size))

    # ------------------------------------------------------------ compacting

    def compact(self) -> Iterator[Step]:
        """Yield the steps of a compaction. After `Pause.SWITCHED`, the driver calls `remove_old`.

        The compaction gives way to an install.
        """
        install_count = self._install_count

        def is_cancelled() -> bool:
            return bool(self.installing) or self._install_count != install_count

        if is_cancelled():
            return
        for step in self.compactor.run(is_cancelled):
            self._has_old_state |= step is Pause.SWITCHED
            yield step
        if self.compactor.error:
            self._compaction_pause_ticks = COMPACTION_RETRY_TICKS

    def remove_old(self) -> None:
        """Delete the state that a compaction or an install has replaced."""
        self._directory.remove_old()
        self._has_old_state = False

    # ------------------------------------------------------------ installing

    def begin_install(
        self, meta: SnapshotMeta, done: Callable[[], None], *, keeps_log: bool
    ) -> None:
        """Begin to install the state that the directory has received and verified."""
        assert self.installing is None, "Raft installs one snapshot at a time"
        self._install_count += 1
        self.installing = Install(meta.id, done, keeps_log)

    def commit_install(self, built: BuiltState, on_log_kept: Callable[[], None]) -> None:
        """Take a checkpoint of the received state, and then submit the WAL's restart record.

        The record's token has a negative sequence number, which distinguishes it from Raft's
        writes. When the WAL reports that token as persisted, call `end_install`. If the log is
        kept, there is no record, and `on_log_kept` must call it.
        """
        install = self.installing
        assert install is not None
        install.built = built
        restart = LogRestart(Token(install.id.term, -self._install_count), install.id)
        done = on_log_kept if install.keeps_log else partial(self._log.submit, restart)
        self._directory.begin_install(built, done, keeps_log=install.keeps_log)

    def end_install(self, on_swapped: Callable[[KeyValue], None]) -> None:
        """Switch to the new state, pass it to `on_swapped`, and call the install's `done`."""
        install = self.installing
        self.installing = None
        assert install is not None
        assert install.built is not None
        on_swapped(self._directory.end_install(install.built))
        self._has_old_state = True
        self.replacement.reset()
        install.done()

    def discard(self, empty: BuiltState, on_swapped: Callable[[KeyValue], None]) -> None:
        """Replace the state with the placeholder `empty`, and pass that to `on_swapped`."""
        self._install_count += 1  # cancels a compaction
        on_swapped(self._directory.drop_state(empty))
        self._has_old_state = True
        self.replacement.reset()
