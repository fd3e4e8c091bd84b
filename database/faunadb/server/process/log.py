"""Structured logging for members, query workers and the backup commands.

Each event is one line on standard error, with a level, a name and fields. The format is JSON with
`--log-format json` (the default in the container image), and plain text otherwise.

Invariants: an event is exactly one line of at most `LINE_BYTES_MAX`, whatever its fields contain.
"""

import atexit
import json
import re
import sys
import time
import traceback
from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Literal, get_args
lazy import asyncio

from faunadb.failures import FAILURES, Boundary
from faunadb.server.process.log_output import Kind, LogOutput, current_output
from faunadb.text import shortened

LINE_BYTES_MAX = 16_000  # Container runtimes split longer lines.
STACK_FRAMES_MAX = 12
_VALUE_CHARACTERS_MAX = 4096, 1024, 256, 32  # in a line that is too long, until it fits
_UNPRINTABLE = re.compile(r"[^ -~]+")

Level = Literal["info", "warning", "error"]
LEVELS: tuple[Level, ...] = get_args(Level)


class Logger:
    """Writes log events. `name` is the `logger` field of the JSON format.

    Events that are less severe than `level_min` are dropped.
    """

    def __init__(self, log_format: str, name: str, level_min: Level = "info") -> None:
        self._levels = LEVELS[LEVELS.index(level_min) :]
        self._json = log_format == "json"
        self._name = name

    def stop_blocking(self) -> None:
        """Replace this process's standard error with a `LogOutput`, which is drained at exit."""
        if sys.stderr is sys.__stderr__ and sys.stderr is not None:
            output = LogOutput(sys.stderr.fileno(), self._describe_gap)
            sys.stderr = output
            atexit.register(output.drain)

    def _describe_gap(self, counts: Mapping[Kind, int]) -> str:
        message = "standard error was not read in time; check the log collector"
        fields = {"ordinary": counts["ordinary"], "audit": counts["audit"], "message": message}
        return self._line("log_lines_dropped", "error", fields) + "\n"

    def event(self, event: str, *, level: Level = "info", **fields: object) -> None:
        """Write one line for `event`, a stable snake_case name that operators can search for."""
        if level in self._levels:
            self._write(event, level, fields)

    def audit(self, action: str, fields: dict[str, object]) -> None:
        """Write an entry of the audit log (`docs/how-to/secrets.md`), whatever `level_min` is."""
        self._write("audit", "notice", {"action": action, **self._quoted(fields)})

    def slow_query(self, fields: dict[str, object]) -> None:
        """Write an entry of the slow-query log (`docs/how-to/monitor.md`)."""
        self.query_warning("slow_query", fields)

    def query_warning(self, event: str, fields: dict[str, object]) -> None:
        """Write a warning whose fields a client can choose."""
        if "warning" in self._levels:
            self._write(event, "warning", self._quoted(fields))

    def _quoted(self, fields: dict[str, object]) -> dict[str, object]:
        """Quote values that clients choose, so that they cannot forge a line of the text format."""
        return fields if self._json else {key: json.dumps(value) for key, value in fields.items()}

    def _write(self, event: str, level: str, fields: dict[str, object]) -> None:
        line = self._line(event, level, fields)
        for characters_max in _VALUE_CHARACTERS_MAX:
            if len(line) < LINE_BYTES_MAX:
                break
            short = {key: _shortened(value, characters_max) for key, value in fields.items()}
            line = self._line(event, level, short)
        line = line[: LINE_BYTES_MAX - 1] + "\n"
        if event == "audit" and (output := current_output()):
            output.write(line, "audit")
        else:
            sys.stderr.write(line)

    def _line(self, event: str, level: str, fields: dict[str, object]) -> str:
        """Return an event in printable ASCII, without the newline."""
        now = time.time()
        if self._json:
            record = {"time": round(now, 3), "level": level, "logger": self._name, "event": event}
            return json.dumps(record | fields, default=str)
        clock = time.strftime("%H:%M:%S", time.localtime(now))
        text = " ".join(f"{key}={value}" for key, value in fields.items())
        text = _UNPRINTABLE.sub(lambda found: ascii(found[0])[1:-1], text)
        return f"{clock} {level.upper():7} {event} {text}"


def _shortened(value: object, characters_max: int) -> object:
    """Return `value`, or the beginning of its text if that is too long."""
    text = value if isinstance(value, str) else json.dumps(value, default=str)
    return value if len(text) <= characters_max else shortened(text, characters_max)


class InternalErrorLog:
    """Logs contained failures: the 1st, 10th, 100th, ... for each boundary and source location."""

    def __init__(self, logger: Logger) -> None:
        self._logger = logger
        self._counts: Counter[tuple[object, ...]] = Counter()  # bounded by the source lines

    def __call__(self, boundary: Boundary, error: Exception) -> None:
        """Count `error` and, if it is due, log it with its innermost stack frames."""
        frames = traceback.extract_tb(error.__traceback__)
        location = boundary, *((frame.filename, frame.lineno) for frame in frames[-1:])
        self._counts[location] += 1
        count = self._counts[location]
        if str(count).strip("0") == "1":
            stack = " < ".join(
                f"{Path(c.filename).name}:{c.lineno}" for c in frames[:-STACK_FRAMES_MAX:-1]
            )
            self._logger.event(
                "internal_error",
                level="error",
                boundary=boundary,
                error=repr(error)[:200],
                stack=stack,
                count=count,
            )


def log_failures(logger: Logger) -> None:
    """Log contained failures from now on, including those that reach the running event loop."""
    FAILURES.report = InternalErrorLog(logger)
    asyncio.get_running_loop().set_exception_handler(_on_loop_exception)
    sys.unraisablehook = partial(_on_unraisable, sys.unraisablehook)


def _on_unraisable(report: Callable[[Any], object], unraisable: sys.UnraisableHookArgs) -> None:
    # The ssl module reports a server name that is not ASCII here, and any peer can send one.
    is_from_ssl = "servername" in (unraisable.err_msg or "")
    if not (is_from_ssl and isinstance(unraisable.exc_value, UnicodeDecodeError)):
        report(unraisable)


def _on_loop_exception(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    error = context.get("exception")
    if isinstance(error, Exception) and not isinstance(error, OSError):  # not a lost connection
        FAILURES.contain(Boundary.CALLBACK, error)
    else:
        loop.default_exception_handler(context)
