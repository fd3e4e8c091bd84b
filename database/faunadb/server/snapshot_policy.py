"""Snapshot policy: when a member takes, drops and installs snapshots, and compacts its log.

`SnapshotPolicy` holds the decisions and the state behind them. It is synchronous and uses no
threads, event loop or clock, so the same code can run under the simulator. The driver
(`SnapshotManager` in the server) decides where and when each step runs:

    take      `tick` reports pending work -> `plan_work` -> `drop_older` -> `take`
    send      `find` (after `take`, if it finds nothing) -> `begin_send` -> `end_send`
    install   `begin_install` -> the WAL persists the restart record -> `build_state`
              -> `swap_state` -> `end_install`

The member can crash after any install step. The order of the steps keeps the data directory
recoverable (safety rule 17 in `docs/internals/safety.md`).

Invariants: `drop_older`, `take`, `finish_take` and `build_state` block on disk I/O. They may run on
another thread, but only one at a time. All other methods run on the member's event loop.
"""

import errno
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from faunadb.disk.directory import BuiltState, DataDirectory
from faunadb.disk.ports import CopyAborted
from faunadb.disk.snapshots import Snapshot
from faunadb.disk.space import SNAPSHOT_LOG_BYTES_MIN, Admission, Space, admit
from faunadb.disk.wal.writer import LOG_MEMORY_BYTES, SEGMENT_BYTES
from faunadb.node.cluster.snapshot_scheduler import SnapshotStage
from faunadb.ports import Files, Log, LogRestart
from faunadb.raft.entries import Index, MemberId, SnapshotMeta
from faunadb.raft.events import SendSnapshot, Token
from faunadb.store.keyspace.ports import KeyValue

# Log entries kept in memory: enough for a follower of a busy cluster to catch up after ten
# seconds without reading the WAL.
LOG_ENTRIES_KEPT = 50_000
SAMPLE_INTERVAL_BYTES = 1024 * 1024
SENDS_QUEUED_MAX = 64  # the driver fails further send requests immediately


@dataclass(frozen=True)
class TickResult:
    """The outcome of `SnapshotPolicy.tick`."""

    evict_through: Index  # entries up to this index may leave the in-memory log
    has_work: bool  # the driver should call `plan_work` soon


@dataclass(frozen=True)
class WorkPlan:
    """The blocking steps to run next, in the order of the fields."""

    drop_older: bool = False
    take: bool = False


@dataclass(frozen=True)
class TakeResult:
    """The outcome of a successful `SnapshotPolicy.take`."""

    snapshot: Snapshot | None  # None if the newest snapshot was already up to date
    corrupt: tuple[str, ...]  # one message for each retained snapshot that failed verification


class SnapshotPolicy:
    """The snapshot decisions of one member, for one process lifetime.

    `entries_kept` is the number of applied entries that stay in memory. `log_bytes_min` is the
    least amount of log that makes a snapshot due. Both can be lowered for small test workloads.
    """

    def __init__(
        self,
        directory: DataDirectory,
        files: Files,
        log: Log,
        *,
        entries_kept: int = LOG_ENTRIES_KEPT,
        log_bytes_min: int = SNAPSHOT_LOG_BYTES_MIN,
    ) -> None:
        self._directory, self._files, self._log = directory, files, log
        self._entries_kept, self._log_bytes_min = entries_kept, log_bytes_min
        self.admission: Admission | None = None  # None until the first tick
        self.sending_to = MemberId(0)  # 0 when no transfer is in progress
        self._sending_index: Index | None = None
        self._installs: dict[int, tuple[SnapshotMeta, Callable[[], None]]] = {}
        self._install_count = 0
        self._is_taking = False
        # The engine's `written_bytes` when the newest snapshot was taken.
        self._snapshot_written_bytes = -self._inherited_log_bytes()
        # Samples of (applied index, `written_bytes` at that index), oldest first.
        self._samples = deque[tuple[Index, int]]([(Index(0), 0)])

    def _inherited_log_bytes(self) -> int:
        """Return the size of the log that earlier processes wrote after the newest snapshot.

        Without it, a member that restarts often would never take a snapshot or compact its log.
        """
        newest = self._directory.snapshots.newest()
        return self._directory.wal.bytes_after(newest.id.index if newest else Index(0))

    # ------------------------------------------------------------ periodic decisions

    @property
    def stage(self) -> SnapshotStage:
        """Whether a snapshot is in progress, due, or neither."""
        if self._is_taking:
            return SnapshotStage.TAKING
        is_due = self.admission is not None and self.admission.snapshot_due
        return SnapshotStage.DUE if is_due else SnapshotStage.IDLE

    def tick(self, applied: Index, *, may_start: bool) -> TickResult:
        """Re-evaluate disk space, compact the WAL, and report whether snapshot work is pending.

        `may_start` is the snapshot scheduler's permission. A due snapshot starts without it if
        the log is too long or disk space is too low to wait.
        """
        admission = self.admission = admit(self._space(), log_bytes_min=self._log_bytes_min)
        starts = admission.snapshot_due and (may_start or not admission.snapshot_may_wait)
        through = self._directory.snapshots.compaction_index()
        if self._sending_index is not None and admission.ordinary_writes:
            # Keep the entries that the receiver needs after its snapshot. When space is low,
            # client writes take priority and the receiver gets another snapshot.
            through = min(through, self._sending_index)
        if through:
            self._log.compact(through)
        return TickResult(self._evict_through(applied), starts or admission.drop_older_snapshot)

    def may_write(self, *, only_deletes: bool) -> bool:
        """Return whether the disk has space. Deletes may use the last reserve (safety rule 21)."""
        admission = self.admission
        if admission is None:
            return True
        return admission.reserved_writes if only_deletes else admission.ordinary_writes

    def _space(self) -> Space:
        engine, snapshots = self._directory.engine, self._directory.snapshots
        return Space(
            # Read before `free`, so that a snapshot removed in between is counted as free.
            older_snapshot=snapshots.older_bytes(),
            free=self._files.free_bytes(),
            state=engine.data_bytes(),
            log_since_snapshot=engine.written_bytes() - self._snapshot_written_bytes,
            segment=SEGMENT_BYTES,
            has_preallocated=not self._directory.wal.needs_preallocation(),
            copied=snapshots.copied_bytes() if self._is_taking else 0,
        )

    def _evict_through(self, applied: Index) -> Index:
        """Return the last index that exceeds the in-memory log's limit on entries or on bytes."""
        samples, written = self._samples, self._directory.engine.written_bytes()
        if written < samples[-1][1]:  # an installed snapshot has replaced the state
            samples.clear()
        if not samples or written - samples[-1][1] >= SAMPLE_INTERVAL_BYTES:
            samples.append((applied, written))
        while len(samples) > 1 and written - samples[1][1] >= LOG_MEMORY_BYTES:
            samples.popleft()
        index, written_at_index = samples[0]
        by_size = index if written - written_at_index >= LOG_MEMORY_BYTES else 0
        return Index(max(0, applied - self._entries_kept, by_size))

    # ------------------------------------------------------------ taking

    def plan_work(self, *, requested: bool = False) -> WorkPlan:
        """Return the steps that the last tick calls for.

        `requested` adds a snapshot that is not due, provided that the disk has space for it.
        """
        admission = self.admission
        if admission is None:
            return WorkPlan()
        take = admission.snapshot_due or (requested and admission.ordinary_writes)
        return WorkPlan(admission.drop_older_snapshot, take)

    def drop_older(self) -> None:
        """Remove the older of the two retained snapshots to free disk space."""
        self._directory.snapshots.drop_older()

    def take(self) -> TakeResult | None:
        """Run `begin_take` and `finish_take`. Return None if either of them gives up."""
        return self.finish_take() if self.begin_take() else None

    def begin_take(self) -> bool:
        """Enter the `TAKING` stage. Return False if an install is about to replace the state."""
        if self._installs:
            return False
        self._is_taking = True
        return True

    def finish_take(self) -> TakeResult | None:
        """Copy the state, verify and prune the retained snapshots, and leave the `TAKING` stage.

        Return None if the copy was aborted or the disk filled up. The snapshot then remains due.
        Raises `Corrupt` if the copy fails verification, and OSError for other I/O errors.
        """
        try:
            return self._copy_and_verify()
        finally:
            self._is_taking = False

    def _copy_and_verify(self) -> TakeResult | None:
        snapshots, engine = self._directory.snapshots, self._directory.engine
        written = engine.written_bytes()
        try:
            snapshot = snapshots.take(engine)
        except CopyAborted:
            if not snapshots.is_stopping:  # during shutdown, leave the cleanup to the next start
                snapshots.discard_partial()
            return None
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            snapshots.discard_partial()
            return None
        self._snapshot_written_bytes = written
        corrupt = snapshots.verify_all()
        snapshots.prune()
        return TakeResult(snapshot, tuple(corrupt))

    # ------------------------------------------------------------ sending

    def find(self, request: SendSnapshot) -> Snapshot | None:
        """Return a retained snapshot that satisfies `request`, or None if one must be taken."""
        return self._directory.snapshots.find(request.index_min)

    def begin_send(self, to: MemberId, snapshot: Snapshot) -> None:
        """Record a transfer, so that compaction keeps the entries that follow `snapshot`."""
        self.sending_to, self._sending_index = to, snapshot.id.index

    def end_send(self) -> None:
        """Record that the transfer has ended, successfully or not."""
        self.sending_to, self._sending_index = MemberId(0), None

    # ------------------------------------------------------------ installing

    def begin_install(self, meta: SnapshotMeta, done: Callable[[], None]) -> None:
        """Submit the WAL restart record for a received snapshot that is already durable.

        The record's token has a negative sequence number, which distinguishes it from Raft's
        writes. When the WAL reports that token as persisted, pass it to `build_state`.
        """
        self._install_count += 1
        token = Token(meta.id.term, -self._install_count)
        self._installs[token.sequence] = (meta, done)
        self._log.submit(LogRestart(token, meta.id))

    def build_state(self, token: Token) -> BuiltState:
        """Build a new state directory from the snapshot that is being installed."""
        meta, _ = self._installs[token.sequence]
        return self._directory.build_state(meta.id)

    def swap_state(
        self, token: Token, built: BuiltState, on_swapped: Callable[[KeyValue], None]
    ) -> None:
        """Switch to the new state, pass it to `on_swapped`, and call the install's `done`."""
        _, done = self._installs[token.sequence]
        on_swapped(self._directory.swap_state(built))
        self._snapshot_written_bytes = 0
        done()

    def end_install(self, token: Token) -> None:
        """Allow snapshots again. The driver then calls `DataDirectory.remove_old`."""
        del self._installs[token.sequence]
