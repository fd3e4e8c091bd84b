"""Progress logging, bandwidth limiting and measurements for backup and restore commands.

The command reports its work with `stage` and `advance`. A background thread logs a progress line
every five seconds, even while the command is blocked.

Note: the thread logs only the reported byte count, so a hang appears as a count that does not
change.
"""

import threading
import time
from collections.abc import Callable
from typing import Self

from msgspec.structs import asdict

from faunadb.backup.work import Measurement, Step, Work

EVERY_S = 5.0
MIB = 1024 * 1024
LogEvent = Callable[..., None]  # (event, **fields), like `server.process.log.Logger.event`


class Progress:
    """A context manager that logs the progress of consecutive stages.

    Each stage is limited to `mib_s` MiB per second. 0 means no limit.
    """

    def __init__(self, log: LogEvent, every_s: float = EVERY_S, mib_s: float = 0) -> None:
        self._log = log
        self._every_s = every_s
        self._bytes_s = mib_s * MIB
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._run, name="progress", daemon=True)
        self._stage = "start"
        self._done = 0
        self._total = 0
        self._started_s = time.monotonic()
        self._throttled_s = 0.0
        self._measured: dict[Step, tuple[Work, float]] = {}  # with the seconds

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        self._thread.join()

    def stage(self, name: str, total_bytes: int = 0, **fields: object) -> None:
        """Start and log a new stage. `total_bytes` is 0 if the size is unknown."""
        self._stage = name
        self._done = 0
        self._total = total_bytes
        self._started_s = time.monotonic()
        self._log(name, **fields)

    def note(self, event: str, **fields: object) -> None:
        """Log an event within the current stage."""
        self._log(event, **fields)

    def advance(self, byte_count: int) -> None:
        """Count processed bytes, and sleep if necessary to stay within the bandwidth limit."""
        self._done += byte_count
        if self._bytes_s:
            due_s = self._started_s + self._done / self._bytes_s
            wait_s = max(0.0, due_s - time.monotonic())
            self._throttled_s += wait_s
            time.sleep(wait_s)

    def busy_s(self) -> float:
        """Read a clock that stands still while the command waits for its bandwidth limit."""
        return time.monotonic() - self._throttled_s

    def measure(self, step: Step, work: Work, since_s: float) -> None:
        """Add `work` to the total of a step. `since_s` is the `busy_s` at which the work began."""
        total, seconds = self._measured.get(step, (Work(), 0.0))
        self._measured[step] = total.plus(work), seconds + self.busy_s() - since_s

    def measurements(self) -> dict[Step, Measurement]:
        """Return the totals of the steps that were measured."""
        return {
            step: Measurement(**asdict(work), milliseconds=round(seconds * 1000))
            for step, (work, seconds) in self._measured.items()
        }

    def _run(self) -> None:
        while not self._ended.wait(self._every_s):
            self._log_progress()

    def _log_progress(self) -> None:
        took_s = time.monotonic() - self._started_s
        fields = {"elapsed_s": round(took_s), "done_mib": self._done // MIB}
        if self._total:
            fields |= {"total_mib": self._total // MIB, "percent": 100 * self._done // self._total}
        if self._total and self._done:
            fields["remaining_s"] = max(0, round(took_s * (self._total / self._done - 1)))
        self._log("progress", stage=self._stage, **fields)
