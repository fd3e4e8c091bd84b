"""The watch that decides when an idle event stream checks its caller's access again.

Every page of events authenticates its caller, so the watch protects no data. It ends a stream that
can no longer deliver events, whose client would otherwise wait without a notice.
"""

import math
from collections.abc import Callable

from faunadb.api.ports import Database
from faunadb.node.requests import OpenedStream

RECHECK_US = 30_000_000  # if access can end without a watched write, or a check was refused


class AccessWatch:
    """Follows what a stream's access depends on. Implements `Watcher` and `WatchClient`.

    `is_written` means that a transaction has changed some of that since the last check. `abort` is
    called if the watch may have missed one.
    """

    def __init__(self, database: Database, opened: OpenedStream, abort: Callable[[], None]) -> None:
        watches = database.read_watches()
        assert watches is not None, "a stream is opened by a query"
        self._database = database
        self._watches = watches
        self.is_written = False
        self._expires_us = math.inf
        self._abort = abort
        watches.clients[self] = None
        self.update(opened)

    @property
    def is_expired(self) -> bool:
        """Whether access may have ended through the passing of time."""
        return self._expires_us < math.inf and self._expires_us <= self._database.now_us()

    def begin_check(self) -> None:
        """Note that a check begins. Unless it leads to `update`, the next one is due later."""
        self.is_written = False
        self._expires_us = self._database.now_us() + RECHECK_US

    def update(self, checked: OpenedStream) -> None:
        """Watch the dependencies that a successful check has reported."""
        self._expires_us = checked.access_before or math.inf
        if not checked.is_access_exact:
            self._expires_us = min(self._expires_us, self._database.now_us() + RECHECK_US)
        self._watches.watch(self, checked.access_reads, checked.opened_us)

    def close(self) -> None:
        self._watches.unwatch(self)
        del self._watches.clients[self]
        self._abort = lambda: None  # A cycle would keep the stream and its connection in memory.

    def on_written(self, ts: int) -> None:  # noqa: ARG002 - any write makes a check due
        self.is_written = True

    def on_failed(self) -> None:
        self._abort()

    def on_state_replaced(self) -> None:
        self._abort()
