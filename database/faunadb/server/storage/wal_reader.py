"""A thread that reads entries from the WAL for followers that lag behind the in-memory log.

Note: it does not share the snapshot thread. That thread is busy for the duration of a copy, during
which a waiting follower would fall further behind.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from faunadb.disk.wal.reader import LogReader
from faunadb.raft.events import LogRead, ReadLog


class WalReaderThread:
    """The server's implementation of `ports.StoredLog`.

    `call_soon_threadsafe` is the event loop's method, and `act` runs a callback in the member's
    context. `on_fatal` is called on the reader thread and must end the process.
    """

    def __init__(
        self,
        reader: LogReader,
        call_soon_threadsafe: Callable[[Callable[[], None]], object],
        act: Callable[[Callable[[], None]], None],
        on_fatal: Callable[[BaseException], None],
    ) -> None:
        self._reader = reader
        self._call_soon_threadsafe = call_soon_threadsafe
        self._act = act
        self._on_fatal = on_fatal
        self._thread = ThreadPoolExecutor(1, "log-reader")

    def read(self, request: ReadLog, done: Callable[[LogRead], None]) -> None:
        self._thread.submit(self._read, request, done)

    def close(self) -> None:
        """Stop the thread. Reads that have not started are cancelled without a callback."""
        self._thread.shutdown(cancel_futures=True)

    def _read(self, request: ReadLog, done: Callable[[LogRead], None]) -> None:
        try:
            read = self._reader.read(request)
            self._call_soon_threadsafe(partial(self._act, partial(done, read)))
        except BaseException as error:  # noqa: BLE001 - every failure must reach `on_fatal`
            self._on_fatal(error)
