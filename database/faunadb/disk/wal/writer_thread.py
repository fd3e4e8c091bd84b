"""The writer thread of the log: `node.ports.Log` over `Wal`.

One thread writes and syncs, so that the event loop never waits for a disk; what is queued while
an fsync runs becomes the next frame, so a busy disk makes larger batches and one client pays no
delay. Each batch costs one `call_soon_threadsafe`.

A second thread does what may take long: filling the spare segment, cutting.

Trap: an OSError is reported and nothing is tried again: after a failed fsync the kernel says
that the pages are clean (SAFETY 14). The process must end at once.
"""

import threading
import time
from collections.abc import Callable, Sequence
from functools import partial
from queue import SimpleQueue

from faunadb.disk.wal.writer import FRAME_BYTES_MAX, Wal
from faunadb.histogram import Histogram
from faunadb.ports import LogRestart
from faunadb.raft.entries import Index
from faunadb.raft.events import Token, Write

QUEUE_WRITES_MAX = 1_000_000  # the core bounds uncommitted bytes long before
STOP_TIMEOUT_S = 60.0


class WalThread:
    """Writes in order and reports in order.

    `call_soon_threadsafe` is the loop's, `persisted` is called there with the tokens of a batch.
    `on_fatal` is called on the thread that met the error and must end the process.
    """

    def __init__(
        self,
        wal: Wal,
        call_soon_threadsafe: Callable[[Callable[[], None]], object],
        persisted: Callable[[Sequence[Token]], None],
        on_fatal: Callable[[BaseException], None],
    ) -> None:
        self._wal = wal
        self._call_soon_threadsafe = call_soon_threadsafe
        self._persisted, self._on_fatal = persisted, on_fatal
        # None is the last. It is a queue in C, because waiting at a Condition takes three locks.
        self._queue: SimpleQueue[Write | LogRestart | None] = SimpleQueue()
        self._stopping = False
        self._sync_started_s = 0.0
        self.syncs = Histogram()  # each with the write before it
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
        assert self._queue.qsize() < QUEUE_WRITES_MAX
        self._queue.put(write)

    def compact(self, through: Index) -> None:
        self._compact_through = max(self._compact_through, through)
        self._maintenance_due.set()

    def oldest_sync_age_s(self) -> float:
        started_s = self._sync_started_s
        return time.monotonic() - started_s if started_s else 0.0

    def close(self) -> None:
        """Write what is queued and end both threads; the `Wal` stays open, to say where it ends."""
        self._stopping = True
        self._queue.put(None)
        self._writer.join(STOP_TIMEOUT_S)
        self._maintenance_due.set()
        self._maintainer.join(STOP_TIMEOUT_S)

    def _write_all(self) -> None:
        try:
            while batch := self._take_batch():
                self._sync_started_s = time.monotonic()
                self._wal.write(batch)
                self._wal.sync()
                self.syncs.add(self.oldest_sync_age_s())
                self._sync_started_s = 0.0
                tokens = tuple(write.token for write in batch)
                self._call_soon_threadsafe(partial(self._persisted, tokens))
                if self._wal.needs_preallocation():
                    self._maintenance_due.set()
        except BaseException as error:  # noqa: BLE001 - nothing may end this thread silently
            self._on_fatal(error)

    def _take_batch(self) -> list[Write | LogRestart]:
        """Wait for writes; return what fits one frame, nothing when all is done and closed."""
        batch: list[Write | LogRestart] = []
        size = 0
        while not batch or (size < FRAME_BYTES_MAX and not self._queue.empty()):
            write = self._queue.get()
            if write is None:
                self._queue.put(None)  # for the next call, if this one has found something
                break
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
        except BaseException as error:  # noqa: BLE001 - nothing may end this thread silently
            self._on_fatal(error)
