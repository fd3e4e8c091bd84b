"""The log on disk for who is behind: one thread reads, the event loop is told.

Trap: it has a thread of its own, because snapshots keep theirs busy for as long as a copy takes,
and a member that waits for entries would fall further behind.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from faunadb.disk.wal.reader import LogReader
from faunadb.ports import Files
from faunadb.raft.events import LogRead, ReadLog


class LogReaderThread:
    """Implements `node.ports.StoredLog`.

    `call_soon_threadsafe` is the loop's, `act` lets something happen to the member there.
    `on_fatal` is called on the thread that met the error and must end the process.
    """

    def __init__(
        self,
        files: Files,
        call_soon_threadsafe: Callable[[Callable[[], None]], object],
        act: Callable[[Callable[[], None]], None],
        on_fatal: Callable[[BaseException], None],
    ) -> None:
        self._reader = LogReader(files)
        self._call_soon_threadsafe, self._act, self._on_fatal = call_soon_threadsafe, act, on_fatal
        self._thread = ThreadPoolExecutor(1, "log-reader")

    def read(self, request: ReadLog, done: Callable[[LogRead], None]) -> None:
        self._thread.submit(self._read, request, done)

    def close(self) -> None:
        """End the thread; what was asked and not begun is not answered."""
        self._thread.shutdown(cancel_futures=True)

    def _read(self, request: ReadLog, done: Callable[[LogRead], None]) -> None:
        try:
            read = self._reader.read(request)
            self._call_soon_threadsafe(partial(self._act, partial(done, read)))
        except BaseException as error:  # noqa: BLE001 - nothing may end this thread silently
            self._on_fatal(error)
