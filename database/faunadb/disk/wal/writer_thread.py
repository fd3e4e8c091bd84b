"""The WAL writer thread, which implements `faunadb.ports.Log` on top of `Wal`.

One thread writes and syncs, so the event loop never waits for the disk. Writes that are queued
during an fsync form the next frame (group commit). A busy disk thus gets larger batches, and a
single client sees no added latency. Each batch costs one `call_soon_threadsafe`. A second thread
does the slow maintenance: compaction and segment preallocation.

When no write follows a frame for `CONFIRM_AFTER_S`, the thread writes one empty frame, which proves
to recovery that the frame before it was synced (safety rule 20).

Note: an OSError is never retried, and the process must exit immediately. After a failed fsync the
kernel marks the pages as clean, so a retry would falsely succeed (safety rule 14,
docs/internals/safety.md).
"""

import threading
import time
from collections.abc import Callable, Sequence
from functools import partial
from operator import call
from queue import Empty, SimpleQueue

from faunadb.disk.wal.writer import CONFIRM_AFTER_S, FRAME_BYTES_MAX, Wal
from faunadb.histogram import Histogram
from faunadb.ports import Defer, Log, LogRestart
from faunadb.raft.entries import Index
from faunadb.raft.events import Token, Write

QUEUE_WRITES_MAX = 1_000_000  # Raft's limit on uncommitted bytes is reached much earlier
STOP_TIMEOUT_S = 60.0


class WalThread(Log):
    """Persists writes in order and reports their completion in order.

    `persisted` is called on the event loop, through `call_soon_threadsafe`, with the tokens of each
    batch. `on_fatal` is called on the thread that failed and must end the process. `defer`
    schedules the hand-over of submitted writes to the thread.
    """

    def __init__(
        self,
        wal: Wal,
        call_soon_threadsafe: Callable[[Callable[[], None]], object],
        persisted: Callable[[Sequence[Token]], None],
        on_fatal: Callable[[BaseException], None],
        defer: Defer = call,
    ) -> None:
        self._wal = wal
        self._defer = defer
        self._submitted: list[Write | LogRestart] = []  # and not handed over yet
        self._call_soon_threadsafe = call_soon_threadsafe
        self._persisted = persisted
        self._on_fatal = on_fatal
        # None stops the thread. SimpleQueue is implemented in C and avoids the three locks that
        # waiting on a Condition takes.
        self._queue: SimpleQueue[Write | LogRestart | None] = SimpleQueue()
        self._stopping = False
        self._sync_started_s = 0.0
        self.syncs = Histogram()  # duration of each write plus its fsync
        self._compact_through = Index(0)
        self._maintenance_due = threading.Event()
        self._writer = threading.Thread(target=self._write_all, name="wal-writer", daemon=True)
        self._maintainer = threading.Thread(
            target=self._maintain, name="wal-maintainer", daemon=True
        )
        self._writer.start()
        self._maintainer.start()
        self._maintenance_due.set()

    def submit(self, write: Write | LogRestart) -> None:
        assert not self._stopping, "the log is closed"
        if self._queue.qsize() >= QUEUE_WRITES_MAX:
            raise OSError(f"the disk has not completed any of {QUEUE_WRITES_MAX} writes to the log")
        self._submitted.append(write)
        if len(self._submitted) == 1:
            self._defer(self._hand_over)

    def _hand_over(self) -> None:
        writes = self._submitted
        self._submitted = []
        for write in writes:
            self._queue.put(write)

    def compact(self, through: Index) -> None:
        self._compact_through = max(self._compact_through, through)
        self._maintenance_due.set()

    def oldest_sync_age_s(self) -> float:
        started_s = self._sync_started_s
        return time.monotonic() - started_s if started_s else 0.0

    def close(self) -> None:
        """Write the queued writes and stop both threads. The `Wal` stays open for `position`."""
        self._stopping = True
        self._hand_over()
        self._queue.put(None)
        self._writer.join(STOP_TIMEOUT_S)
        self._maintenance_due.set()
        self._maintainer.join(STOP_TIMEOUT_S)

    def _write_all(self) -> None:
        try:
            while (batch := self._take_batch()) is not None:
                self._sync_started_s = time.monotonic()
                self._wal.write(batch)
                self._wal.sync()
                self.syncs.add(self.oldest_sync_age_s())
                self._sync_started_s = 0.0
                if self._wal.needs_preallocation():
                    self._maintenance_due.set()
                tokens = [write.token for write in batch]
                self._call_soon_threadsafe(partial(self._persisted, tokens))
        except BaseException as error:  # noqa: BLE001 - every failure must reach on_fatal
            self._on_fatal(error)

    def _take_batch(self) -> list[Write | LogRestart] | None:
        """Wait for one frame's worth of writes: none for a confirming frame, None once closed."""
        batch: list[Write | LogRestart] = []
        size = 0
        timeout_s = CONFIRM_AFTER_S if self._wal.needs_confirmation() else None
        while not batch or (size < FRAME_BYTES_MAX and not self._queue.empty()):
            try:
                write = self._queue.get(timeout=timeout_s)
            except Empty:
                break
            if write is None:
                self._queue.put(None)  # keep the stop signal for the next call
                return batch or None
            batch.append(write)
            if isinstance(write, Write):
                size += sum([len(entry.raw) for entry in write.entries])
        return batch

    def _maintain(self) -> None:
        try:
            while not self._stopping:
                self._maintenance_due.wait()
                self._maintenance_due.clear()
                if self._stopping:
                    return
                self._wal.compact(self._compact_through)
                self._wal.preallocate_segment()
        except BaseException as error:  # noqa: BLE001 - every failure must reach on_fatal
            self._on_fatal(error)
