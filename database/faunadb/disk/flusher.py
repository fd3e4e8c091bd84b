"""A background thread that syncs the LMDB state periodically.

The syncs surface I/O errors and limit the number of dirty pages. Durability does not depend on
them, because the WAL holds every write (safety rule 18, docs/internals/safety.md).

Note: after a failed sync, the state's marker files are removed before the process exits. The kernel
no longer tracks which pages failed to reach the disk, so the page cache cannot be trusted either.
"""

import threading
from collections.abc import Callable

from faunadb.disk.ports import Engine

INTERVAL_S = 10.0
DIRTY_BYTES_MAX = 64 * 1024 * 1024
POLL_INTERVAL_S = 0.5
STOP_TIMEOUT_S = 60.0


class Flusher:
    """Syncs `engine()` after `interval_s` if it has changed, or sooner after `dirty_bytes_max`.

    If a sync fails, the flusher thread calls `invalidate` to remove the state's marker files, and
    then `on_fatal`, which must end the process.
    """

    def __init__(
        self,
        engine: Callable[[], Engine],
        invalidate: Callable[[], None],
        on_fatal: Callable[[BaseException], None],
        *,
        interval_s: float = INTERVAL_S,
        dirty_bytes_max: int = DIRTY_BYTES_MAX,
    ) -> None:
        self._engine, self._invalidate, self._on_fatal = engine, invalidate, on_fatal
        self._interval_s, self._dirty_bytes_max = interval_s, dirty_bytes_max
        self._poll_interval_s = min(POLL_INTERVAL_S, interval_s)
        self._stop = threading.Event()
        self._pause = threading.Lock()
        self._syncs = 0
        self._thread = threading.Thread(target=self._run, name="state-flusher", daemon=True)
        self._thread.start()

    @property
    def syncs(self) -> int:
        """The number of completed syncs."""
        return self._syncs

    def paused(self) -> threading.Lock:
        """Return a lock that suspends syncing. Hold it while replacing the engine."""
        return self._pause

    def stop(self) -> None:
        """Stop the thread, waiting for a sync in progress."""
        self._stop.set()
        self._thread.join(STOP_TIMEOUT_S)

    def _run(self) -> None:
        synced_bytes = 0
        waited_s = 0.0
        synced: Engine | None = None
        while not self._stop.wait(self._poll_interval_s):
            waited_s += self._poll_interval_s
            with self._pause:
                engine = self._engine()
                written = engine.written_bytes()
                if engine is not synced:
                    synced, synced_bytes = engine, 0
                dirty = written - synced_bytes
                if dirty == 0 or (waited_s < self._interval_s and dirty < self._dirty_bytes_max):
                    continue
                if not self._sync(engine):
                    return
            synced_bytes, waited_s = written, 0.0
            self._syncs += 1

    def _sync(self, engine: Engine) -> bool:
        try:
            engine.force_sync()
        except BaseException as error:  # noqa: BLE001 - every failure must reach on_fatal
            self._invalidate()
            self._on_fatal(error)
            return False
        return True
