"""The time limit and the repetition of requests to a bucket, for every program that uses one.

A request that transfers nothing for `STALL_S` is abandoned. Like one that ends with a broken
connection or a server error, it is logged, counted and repeated. The client library repeats nothing
itself, because it would do so without a trace.

The library's read timeout ends a request whose response does not begin or does not continue. It
also runs while the request is being sent, so it would end every slow upload. A large upload
therefore has no read timeout, and `Request.watch_upload` observes the kernel's send queues instead.

Note: an attempt that failed may have taken effect.
"""

import asyncio
import fcntl
import os
import random
import struct
import termios
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from threading import Lock
from typing import Any, NamedTuple

from faunadb.backoff import next_pause_s
from faunadb.backup.stores.store_errors import is_stall, is_throttled, is_transient, summarize

STALL_S = 20.0
SILENT_S = 5.0  # without progress, after which a request is reported as a problem
RETRY_S_MAX = 60.0  # from the first failure; for longer outages, the Job is retried
RETRIES_MAX = 40
PAUSE_S_MIN, PAUSE_S_MAX = 0.1, 5.0
# Google Cloud Storage and R2 accept one write a second to the name of an object.
THROTTLED_PAUSE_S = 1.0
THROTTLED_RETRIES_MAX = 2
LARGE_UPLOAD_BYTES = 64 * 1024
UPLOAD_BYTES_S_MIN = 100 * 1024  # at which an upload completes even if no progress can be observed
_SAMPLES_PER_STALL = 20
_BACKLOG_BYTES_MIN = 8 * 1024  # more than the headers of another request


class StoreHealth(NamedTuple):
    """The number of repeated requests, and why a current request is not progressing, or ""."""

    retries: int = 0
    problem: str = ""


@dataclass(eq=False)
class Request:
    """A request in progress. `name` has its operation and its object, for messages."""

    name: str
    upload_bytes: int = 0
    stalls: int = 0
    error: str = ""  # of the last attempt, until another one makes progress
    progress_s: float = field(default_factory=time.monotonic)

    def note_progress(self) -> None:
        self.error, self.progress_s = "", time.monotonic()

    @property
    def problem(self) -> str:
        if self.error:
            return f"{self.name} is being repeated: {self.error}"
        if time.monotonic() - self.progress_s > SILENT_S:
            return f"{self.name} has made no progress for over {SILENT_S:g} s"
        return ""

    def stall_limit_s(self, stalls: int) -> float:
        """Return how long an attempt may show no progress, after `stalls` abandoned attempts.

        The limit doubles, up to the time that the upload takes on the slowest link. Its progress
        may be invisible, either behind a proxy that buffers it or on another system than Linux.
        """
        return min(STALL_S * 2.0**stalls, STALL_S + self.upload_bytes / UPLOAD_BYTES_S_MIN)

    def watch_upload(self, start: Callable[[], Any]) -> None:
        """Run an upload. If it stalls, close its connection and raise TimeoutError.

        `start` returns the library's future, for which it needs a running event loop.
        """
        asyncio.run(self._watch(start))

    async def _watch(self, start: Callable[[], asyncio.Future[object]]) -> None:
        upload = start()
        limit_s = self.stall_limit_s(self.stalls)
        deadline_s = time.monotonic() + limit_s
        earlier: dict[int, int] = {}
        try:
            while not (await asyncio.wait([upload], timeout=STALL_S / _SAMPLES_PER_STALL))[0]:
                backlogs = _backlogs()
                if any(backlogs.get(fd) != size_bytes for fd, size_bytes in earlier.items()):
                    self.note_progress()
                    deadline_s = self.progress_s + limit_s
                elif time.monotonic() > deadline_s:
                    raise TimeoutError
                earlier = backlogs
            upload.result()
        finally:
            upload.cancel()


class Retrier:
    """Repeats the requests to one store, from any thread. `log` gets an event for each repetition.

    Unless it `repeats`, a request is repeated only after status 429, which has had no effect.
    """

    def __init__(self, log: Callable[..., None] | None, *, repeats: bool) -> None:
        self._log = log
        self._repeats = repeats
        self._lock = Lock()
        self._requests: list[Request] = []
        self._retries = 0

    @property
    def health(self) -> StoreHealth:
        with self._lock:
            problems = (each.problem for each in self._requests)
            return StoreHealth(self._retries, next(filter(None, problems), ""))

    def run[T](
        self, request: Request, attempt: Callable[[], T], reconnect: Callable[[], None]
    ) -> T:
        """Return the result of the first successful attempt, or raise the error of the last.

        `reconnect` is called after a stall, because the idle connections may be dead as well.
        """
        with self._lock:
            self._requests.append(request)
        try:
            if not self._repeats:
                return _repeat_throttled(attempt)
            return self._repeat(request, attempt, reconnect)
        finally:
            with self._lock:
                self._requests.remove(request)

    def _repeat[T](
        self, request: Request, attempt: Callable[[], T], reconnect: Callable[[], None]
    ) -> T:
        failures = 0
        deadline_s = 0.0
        pause_s = 0.0
        while True:
            try:
                return attempt()
            except Exception as error:
                if failures >= RETRIES_MAX or not is_transient(error):
                    raise
                limit_s = request.stall_limit_s(request.stalls)
                if is_stall(error):
                    request.stalls += 1
                    reconnect()
                deadline_s = deadline_s or time.monotonic() + RETRY_S_MAX
                has_longer_limit = request.stall_limit_s(request.stalls) > limit_s
                if time.monotonic() > deadline_s and not has_longer_limit:
                    raise
                request.error = summarize(error)
            self._count(request)
            pause_s = next_pause_s(pause_s, PAUSE_S_MIN, PAUSE_S_MAX)
            time.sleep(random.uniform(pause_s / 2, pause_s))  # noqa: S311 - it is only jitter
            failures += 1

    def _count(self, request: Request) -> None:
        with self._lock:
            self._retries += 1
        if self._log:
            fields = {"request": request.name, "error": request.error, "retries": self._retries}
            self._log("store_request_repeated", level="warning", **fields)


def _repeat_throttled[T](attempt: Callable[[], T]) -> T:
    for _ in range(THROTTLED_RETRIES_MAX):
        try:
            return attempt()
        except Exception as error:
            if not is_throttled(error):
                raise
        time.sleep(THROTTLED_PAUSE_S)
    return attempt()


def _backlogs() -> dict[int, int]:
    """Return the unacknowledged bytes of each socket of this process that has many, by descriptor.

    The library does not reveal its socket. Another large transfer of this process therefore also
    counts as progress, until it ends.
    """
    found = {}
    with suppress(OSError):
        for fd in map(int, os.listdir("/dev/fd")):  # noqa: PTH208 - the names are numbers
            with suppress(OSError):
                (found[fd],) = struct.unpack("i", fcntl.ioctl(fd, termios.TIOCOUTQ, bytes(4)))
    return {fd: size_bytes for fd, size_bytes in found.items() if size_bytes >= _BACKLOG_BYTES_MIN}
