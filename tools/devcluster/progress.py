"""Progress output for long-running steps, on standard error.

On a terminal, each running step has one line that is updated in place. In a log, the running steps
share one short line after every 30 s without other output. In both cases a step leaves one
permanent line when it ends.

Note: this module runs before the virtual environment exists, so it uses only the standard library.
"""

import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from typing import TextIO

LOG_INTERVAL_S = 30.0
REFRESH_INTERVAL_S = 0.5
LOG_COLUMNS = 120
DEFAULT_SIZE = os.terminal_size((80, 24))
ERASE_BELOW = "\r\x1b[J"


@dataclass(eq=False)
class Step:
    """A running step. Assign to `detail` to show its current state next to its title."""

    title: str
    started_s: float
    thread: int
    depth: int  # The number of enclosing steps in the same thread.
    detail: str = ""

    @property
    def text(self) -> str:
        """The title and the detail, on one line."""
        return " ".join((f"{self.title}: {self.detail}" if self.detail else self.title).split())


class Reporter:
    """A thread-safe progress display. Without a `stream` it writes to the current `sys.stderr`."""

    def __init__(
        self, stream: TextIO | None = None, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._fixed_stream = stream
        self._clock = clock
        self._lock = threading.Lock()
        self._steps: list[Step] = []
        self._quiet_since_s = clock()
        self._drawn = ""  # The lines of the running steps that are on the terminal now.

    def say(self, text: str) -> None:
        """Print a permanent line above the running steps."""
        with self._lock:
            self._write(f"       {text}\n")

    @contextmanager
    def stage(self, title: str) -> Iterator[Step]:
        """Show a step while the block runs, then print its result and its duration."""
        step = self._start(title)
        ended = threading.Event()

        def refresh_until_ended() -> None:
            while not ended.wait(REFRESH_INTERVAL_S):
                self.refresh()

        refresher = threading.Thread(target=refresh_until_ended, name="progress", daemon=True)
        refresher.start()
        result = "FAILED"
        try:
            yield step
            result = "ok"
        finally:
            ended.set()
            with self._lock:
                self._steps.remove(step)
                self._write(f"{result:<6} {step.text} ({self._elapsed(step)})\n")
            refresher.join()

    def refresh(self) -> None:
        """Redraw the running steps on a terminal, or log them if a line is due."""
        with self._lock:
            if self._terminal_size() is not None:
                self._write("")
            elif self._steps and self._clock() - self._quiet_since_s >= LOG_INTERVAL_S:
                innermost = list({step.thread: step for step in self._steps}.values())
                self._write(self._log_line(innermost))

    def _start(self, title: str) -> Step:
        thread = threading.get_ident()
        with self._lock:
            if not self._steps:
                self._quiet_since_s = self._clock()
            depth = sum(step.thread == thread for step in self._steps)
            step = Step(title, self._clock(), thread, depth)
            # A nested step is listed directly below its parent.
            parents = [at for at, each in enumerate(self._steps) if each.thread == thread]
            self._steps.insert(parents[-1] + 1 if parents else len(self._steps), step)
            self._write("")
        return step

    def _write(self, permanent: str) -> None:
        """Write permanent text, which may be empty, and the running steps below it."""
        size = self._terminal_size()
        live = "" if size is None else self._live_lines(size)
        if not permanent and live == self._drawn:
            return
        if permanent:
            self._quiet_since_s = self._clock()
        erase = ERASE_BELOW if self._drawn and size is not None else ""
        self._drawn = live
        self._stream.write(erase + permanent + live)
        self._stream.flush()

    def _live_lines(self, size: os.terminal_size) -> str:
        # The lines must neither wrap nor scroll off the screen, or they could not be erased.
        lines = [
            _fit(f"...    {'  ' * step.depth}{step.text}", self._suffix(step), size.columns - 1)
            for step in self._steps[-max(1, size.lines - 1) :]
        ]
        if not lines:
            return ""
        # The cursor returns to the first of these lines. Output from other code then moves the
        # cursor down, and the next redraw cannot erase that output.
        return "\n".join(lines) + "\r" + "\x1b[A" * (len(lines) - 1)

    def _log_line(self, steps: list[Step]) -> str:
        more = f" and {len(steps) - 1} more" if len(steps) > 1 else ""
        return _fit(f"...    {steps[-1].text}", self._suffix(steps[-1]) + more, LOG_COLUMNS) + "\n"

    def _suffix(self, step: Step) -> str:
        return f" ({self._elapsed(step)})"

    def _elapsed(self, step: Step) -> str:
        minutes, seconds = divmod(int(self._clock() - step.started_s), 60)
        return f"{minutes} min {seconds} s" if minutes else f"{seconds} s"

    @property
    def _stream(self) -> TextIO:
        return self._fixed_stream or sys.stderr  # pytest replaces sys.stderr for each test

    def _terminal_size(self) -> os.terminal_size | None:
        """Return None unless the stream is a terminal that supports cursor movement."""
        if not self._stream.isatty() or os.environ.get("TERM") == "dumb":
            return None
        try:
            size = os.get_terminal_size(self._stream.fileno())
        except OSError:
            return None
        return size if size.columns and size.lines else DEFAULT_SIZE


def _fit(text: str, suffix: str, columns: int) -> str:
    """Join text and suffix, and shorten the text first if they exceed `columns`."""
    if len(text) + len(suffix) > columns:
        text = text[: max(0, columns - len(suffix) - 3)] + "..."
    return (text + suffix)[:columns]


_REPORTER = Reporter()


def say(text: str) -> None:
    """Print a permanent line of progress on standard error."""
    _REPORTER.say(text)


def stage(text: str) -> AbstractContextManager[Step]:
    """Show a step on standard error while the `with` block runs."""
    return _REPORTER.stage(text)
