"""Standard error for a process that must not wait for the reader of its log.

A line is written at once if the descriptor has room, so it normally survives a crash. Otherwise it
joins a backlog, which a thread writes. A full backlog drops its oldest lines, so the last lines
before an exit are kept. Audit entries have a separate limit, and other lines never displace them.

Invariants: lines keep their order. Every dropped line is counted, and reported in the log itself.
"""

import contextlib
import io
import itertools
import os
import select
import stat
import sys
import threading
from collections import Counter, deque
from collections.abc import Callable, Mapping
from typing import Literal

Kind = Literal["ordinary", "audit"]
# One transaction can have 8 MiB of audit entries.
BACKLOG_BYTES_MAX: dict[Kind, int] = {"ordinary": 512 * 1024, "audit": 12 * 1024 * 1024}
EXIT_STALL_S = 2.0  # An exiting process gives up once the reader has made no room for this long.
_STEP_WRITES_MAX = 16
_STACK_BYTES = 256 * 1024  # The stack counts toward the memory limit of a worker.


class LogOutput(io.TextIOBase):
    """A replacement for `sys.stderr`. `describe_gap` returns the line for dropped lines' counts."""

    encoding = "utf-8"
    errors = "backslashreplace"

    def __init__(self, descriptor: int, describe_gap: Callable[[Mapping[Kind, int]], str]) -> None:
        self._descriptor, self._write_bytes_max = _without_blocking(descriptor)
        self._describe_gap = describe_gap
        self.backlog_bytes = Counter[Kind]()
        self.dropped = Counter[Kind]()
        self._unreported = Counter[Kind]()
        self._backlogs = {kind: deque[tuple[int, bytes]]() for kind in BACKLOG_BYTES_MAX}
        self._sequence = itertools.count()
        self._rest = b""  # of the line that is being written
        self._lock = threading.RLock()
        self._is_behind = threading.Event()
        previous_bytes = threading.stack_size(_STACK_BYTES)
        threading.Thread(target=self._catch_up, name="log", daemon=True).start()
        threading.stack_size(previous_bytes)

    def write(self, text: str, kind: Kind = "ordinary") -> int:
        """Write or queue `text` without waiting."""
        data = str.encode(text, self.encoding, self.errors)
        backlog = self._backlogs[kind]
        with self._lock:
            backlog.append((next(self._sequence), data))
            self.backlog_bytes[kind] += len(data)
            self._write_available()
            while self.backlog_bytes[kind] > BACKLOG_BYTES_MAX[kind]:
                self.backlog_bytes[kind] -= len(backlog.popleft()[1])
                self.dropped[kind] += 1
                self._unreported[kind] += 1
        return len(text)

    def drain(self, stall_s: float | None = EXIT_STALL_S) -> None:
        """Wait until the backlog is written, or until there has been no room for `stall_s`."""
        while self._is_behind.is_set() and self._has_room(stall_s):
            with self._lock:
                self._write_available()

    def _catch_up(self) -> None:
        while self._is_behind.wait():
            self.drain(None)

    def _write_available(self) -> None:
        """Write a few lines, as far as there is room. The thread writes the others."""
        try:
            for _ in range(_STEP_WRITES_MAX):
                if not (self._rest or self.backlog_bytes.total()):
                    self._is_behind.clear()
                    return
                if not self._has_room(0):
                    break
                data = self._rest or self._next_line()
                self._rest = data
                self._rest = data[os.write(self._descriptor, data[: self._write_bytes_max]) :]
        except BlockingIOError:
            pass
        except OSError:  # The reader has gone or the disk is full. The next line tries again.
            self._is_behind.clear()
            return
        self._is_behind.set()

    def _next_line(self) -> bytes:
        _, kind = min((lines[0][0], kind) for kind, lines in self._backlogs.items() if lines)
        _, line = self._backlogs[kind].popleft()
        self.backlog_bytes[kind] -= len(line)
        if self._unreported:
            line = self._describe_gap(self._unreported).encode() + line
            self._unreported.clear()
        return line

    def _has_room(self, timeout_s: float | None) -> bool:
        poll = select.poll()
        poll.register(self._descriptor, select.POLLOUT)
        return bool(poll.poll(None if timeout_s is None else 1000 * timeout_s))


def _without_blocking(descriptor: int) -> tuple[int, int | None]:
    """Return a descriptor for the same output, and how much it accepts whenever it has room.

    Setting `O_NONBLOCK` on the original would affect every process that shares it.
    """
    if stat.S_ISREG(os.fstat(descriptor).st_mode):
        return descriptor, None
    with contextlib.suppress(OSError):  # a socket, or another user's pipe
        flags = os.O_WRONLY | os.O_NONBLOCK | os.O_NOCTTY
        return os.open(f"/proc/self/fd/{descriptor}", flags), None
    return descriptor, select.PIPE_BUF


def current_output() -> LogOutput | None:
    """Return standard error if it is a `LogOutput`."""
    stream: object = sys.stderr
    return stream if isinstance(stream, LogOutput) else None
