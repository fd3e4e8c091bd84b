"""The WAL writer and reader threads in virtual time, on top of the real `Wal`.

Writing a frame and syncing it are separate events, so a crash can occur between them. Writes queued
in the meantime form the next frame. Compaction and segment preallocation are separate events too,
because the product runs them on a separate thread. An idle log writes a confirming frame, which
is an empty batch.

Note: the real `Wal` decides when a write is persisted. The `LogObserver` verifies that against the
simulated disk before the member is notified.
"""

from collections import deque
from collections.abc import Callable, Sequence
from typing import Protocol

from faunadb.disk.wal.reader import LogReader
from faunadb.disk.wal.writer import CONFIRM_AFTER_S, FRAME_BYTES_MAX, Wal
from faunadb.ports import LogRestart
from faunadb.raft.entries import Index
from faunadb.raft.events import LogRead, ReadLog, Token, Write
from faunadb_sim.scheduler import US_PER_MS, US_PER_S, Scheduler

QUEUE_WRITES_MAX = 20_000


class Later(Protocol):
    """Schedules an event for a process. The event is dropped if the process ends first."""

    def __call__(self, delay_us: int, label: str, event: Callable[[], None]) -> None: ...


class LogObserver(Protocol):
    """Tracks which writes were submitted to a log and which of them are durable."""

    def submitted(self, write: Write | LogRestart) -> None: ...

    def framed(self, batch: Sequence[Write | LogRestart]) -> None: ...

    def synced(self, batch: Sequence[Write | LogRestart]) -> None: ...


class SimLog:
    """A `Log` that persists and reports writes in order. `sync_us` returns each sync's latency."""

    def __init__(
        self,
        scheduler: Scheduler,
        wal: Wal,
        later: Later,
        observer: LogObserver,
        *,
        sync_us: Callable[[], int],
        persisted: Callable[[Sequence[Token]], None],
    ) -> None:
        self._scheduler, self._wal, self._later, self._observer = scheduler, wal, later, observer
        self._sync_us, self._persisted = sync_us, persisted
        self._queue: deque[Write | LogRestart] = deque()
        self._batch: list[Write | LogRestart] = []
        self._is_busy = self._is_unsynced = self._is_idle_check_scheduled = False
        self._confirm_at_us = 0
        self._sync_started_us = 0
        self._later(
            self._scheduler.uniform_us(0, 50 * US_PER_MS), "log preallocate", self._maintain
        )
        self._compact_through = Index(0)

    def submit(self, write: Write | LogRestart) -> None:
        assert len(self._queue) < QUEUE_WRITES_MAX
        self._observer.submitted(write)
        self._queue.append(write)
        if not self._is_busy:
            self._is_busy = True
            self._later(self._scheduler.uniform_us(0, 200), "log write", self._write)

    def compact(self, through: Index) -> None:
        if through > self._compact_through or self._wal.removable_bytes(through):
            self._compact_through = max(self._compact_through, through)
            self._later(
                self._scheduler.uniform_us(0, 50 * US_PER_MS), "log compact", self._maintain
            )

    @property
    def segment(self) -> int:
        """The number of the segment that holds the newest synced frame."""
        return self._wal.position().seq

    @property
    def confirmed_end(self) -> int | None:
        """The end offset in `segment`, or None if damage before it could pass for a torn write."""
        is_confirmed = not self._is_unsynced and not self._wal.needs_confirmation()
        return self._wal.position().end if is_confirmed else None

    def oldest_sync_age_s(self) -> float:
        started_us = self._sync_started_us
        return (self._scheduler.now_us - started_us) / US_PER_S if started_us else 0.0

    def close(self) -> None:
        """Write and sync everything that is queued, as a clean shutdown does."""
        if self._is_unsynced:
            self._sync_batch()
        while self._queue:
            self._write_batch()
            self._sync_batch()

    def _write(self) -> None:
        self._sync_started_us = self._scheduler.now_us
        self._write_batch()
        self._later(self._sync_us(), "log sync", self._sync)

    def _sync(self) -> None:
        tokens = self._sync_batch()
        self._sync_started_us = 0
        self._later(
            self._scheduler.uniform_us(0, 100), "log persisted", lambda: self._persisted(tokens)
        )
        if self._wal.needs_preallocation():
            self._later(
                self._scheduler.uniform_us(0, 5 * US_PER_MS), "log preallocate", self._maintain
            )
        self._is_busy = bool(self._queue)
        self._confirm_at_us = self._scheduler.now_us + int(CONFIRM_AFTER_S * US_PER_S)
        if self._queue:
            self._write()
        elif not self._is_idle_check_scheduled:
            self._confirm_if_idle()

    def _confirm_if_idle(self) -> None:
        """Write the confirming frame if it is due, or check again when it will be."""
        self._is_idle_check_scheduled = False
        if self._is_busy or not self._wal.needs_confirmation():
            return
        remaining_us = self._confirm_at_us - self._scheduler.now_us
        if remaining_us > 0:
            self._is_idle_check_scheduled = True
            self._later(remaining_us, "log idle", self._confirm_if_idle)
        else:
            self._scheduler.coverage["confirming frame"] += 1
            self._is_busy = True
            self._write()

    def _write_batch(self) -> None:
        size = 0
        while self._queue and size < FRAME_BYTES_MAX:
            write = self._queue.popleft()
            self._batch.append(write)
            if isinstance(write, Write):
                size += sum(len(entry.raw) for entry in write.entries)
        self._observer.framed(self._batch)
        self._is_unsynced = True
        self._wal.write(self._batch)

    def _sync_batch(self) -> tuple[Token, ...]:
        self._wal.sync()
        self._is_unsynced = False
        batch, self._batch = self._batch, []
        self._observer.synced(batch)
        return tuple(write.token for write in batch)

    def _maintain(self) -> None:
        self._wal.compact(self._compact_through)
        self._wal.preallocate_segment()


class SimStoredLog:
    """A `StoredLog` that reads entries from disk for a lagging member, after a random delay."""

    def __init__(
        self,
        scheduler: Scheduler,
        reader: LogReader,
        later: Later,
        act: Callable[[Callable[[], None]], None],
    ) -> None:
        self._scheduler, self._later, self._act = scheduler, later, act
        self._reader = reader

    def read(self, request: ReadLog, done: Callable[[LogRead], None]) -> None:
        def respond() -> None:
            read = self._reader.read(request)
            self._act(lambda: done(read))

        self._later(self._scheduler.uniform_us(0, 20 * US_PER_MS), "log read", respond)
