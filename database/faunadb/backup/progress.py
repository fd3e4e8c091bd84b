"""How far is it, and may it be faster? A line at least every five seconds, whatever it waits for.

House rules: the work says what it does (`stage`, `advance`), a thread of its own says it aloud.
Trap: the thread says only what was told; work that hangs shows as a figure that does not move.
"""

import threading
import time
from collections.abc import Callable
from types import TracebackType
from typing import Self

EVERY_S = 5.0
MIB = 1024 * 1024
LogEvent = Callable[..., None]  # (event, **facts), as `cli.logs.Logger.line`


class Progress:
    """A context manager; inside, stages follow one another, none faster than `mib_s`.

    0 is no limit.
    """

    def __init__(self, log: LogEvent, every_s: float = EVERY_S, mib_s: float = 0) -> None:
        self._log, self._every_s, self._bytes_s = log, every_s, mib_s * MIB
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._run, name="progress", daemon=True)
        self._stage, self._done, self._total, self._started_s = "", 0, 0, time.monotonic()

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._ended.set()
        self._thread.join()

    def stage(self, name: str, total_bytes: int = 0, **fields: object) -> None:
        """Begin another piece of work; `total_bytes` 0 is not known."""
        self._stage, self._done, self._total = name, 0, total_bytes
        self._started_s = time.monotonic()
        self._log(name, **fields)

    def advance(self, byte_count: int) -> None:
        """Count what was done, and wait until more may be."""
        self._done += byte_count
        if self._bytes_s:
            due_s = self._started_s + self._done / self._bytes_s
            time.sleep(max(0.0, due_s - time.monotonic()))

    def _run(self) -> None:
        while not self._ended.wait(self._every_s):
            self._log_progress()

    def _log_progress(self) -> None:
        took_s = time.monotonic() - self._started_s
        fields = {"elapsed_s": round(took_s), "done_mib": self._done // MIB}
        if self._total:
            fields |= {"total_mib": self._total // MIB, "percent": 100 * self._done // self._total}
        self._log("progress", stage=self._stage, **fields)
