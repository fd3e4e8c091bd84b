"""The state that a running member reads and writes.

Invariants: writes and `switch_to` run on the member's event loop. A write transaction can stay open
across iterations of the loop. The engine must not be replaced during one.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

from faunadb.disk.ports import Engine
from faunadb.store.keyspace.ports import Reader, Writer


class LiveState:
    """A `KeyValue` that stays valid when its `engine`, the state `number`, is replaced.

    `on_commit` is called after each commit.
    """

    def __init__(self, engine: Engine, number: int) -> None:
        self.engine, self.number = engine, number
        self.on_commit: Callable[[], None] = lambda: None
        self.is_writing = False
        self._written_offset = self._page_offset = 0

    def read(self) -> AbstractContextManager[Reader]:
        return self.engine.read()

    @contextmanager
    def write(self) -> Iterator[Writer]:
        self.is_writing = True
        try:
            with self.engine.write() as writer:
                yield writer
        finally:
            self.is_writing = False
        self.on_commit()

    def force_sync(self) -> None:
        self.engine.force_sync()

    def written_bytes(self) -> int:
        """Return the bytes written by this process, not counting copies."""
        return self.engine.written_bytes() + self._written_offset

    def page_bytes(self) -> int:
        """Return the size of the pages written by this process, not counting copies."""
        return self.engine.page_bytes() + self._page_offset

    def switch_to(self, engine: Engine, number: int) -> None:
        """Use `engine` from now on."""
        self._written_offset = self.written_bytes() - engine.written_bytes()
        self._page_offset = self.page_bytes() - engine.page_bytes()
        self.engine, self.number = engine, number
