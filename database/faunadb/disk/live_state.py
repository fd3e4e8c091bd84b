"""The state that a running member reads and writes, and the transfers that follow its changes.

Invariants: writes, `switch_to` and the methods that add or remove a sender all run on the member's
event loop. A write transaction can stay open across iterations of the loop. The engine must not be
replaced during one.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Protocol

from faunadb.disk.ports import Engine
from faunadb.store.keyspace.ports import Reader, Writer


class Listener(Protocol):
    """A copy in progress that needs the changes of a state. Implemented by `Sender`."""

    memory_bytes: int

    def record(self, changes: Iterable[tuple[bytes, bytes | None]]) -> None: ...

    def abort(self, reason: str) -> None: ...


class LiveState:
    """A `KeyValue` that stays valid when its `engine`, the state `number`, is replaced.

    Each commit is reported to `senders`, even if its transaction began before the sender was added.
    `on_commit` is called after that.
    """

    def __init__(self, engine: Engine, number: int) -> None:
        self.engine, self.number = engine, number
        self.senders: list[Listener] = []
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
                recorder = _RecordingWriter(writer)
                yield recorder
        finally:
            self.is_writing = False
        for sender in self.senders:
            sender.record(recorder.changes)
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
        """Use `engine` from now on. Unless it has the same pairs, call `abort_senders` too."""
        self._written_offset = self.written_bytes() - engine.written_bytes()
        self._page_offset = self.page_bytes() - engine.page_bytes()
        self.engine, self.number = engine, number

    def abort_senders(self, reason: str) -> None:
        """End all transfers, because the state is about to be replaced or closed."""
        for sender in self.senders:
            sender.abort(reason)


class _RecordingWriter:
    """A `Writer` that collects the changes that pass through it. None is a deletion."""

    def __init__(self, writer: Writer) -> None:
        self._writer = writer
        self.changes: list[tuple[bytes, bytes | None]] = []

    def get(self, key: bytes) -> bytes | None:
        return self._writer.get(key)

    def first(self, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        return self._writer.first(start, end)

    def scan(
        self, start: bytes, end: bytes | None, *, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        return self._writer.scan(start, end, reverse=reverse)

    def put_many(self, pairs: Iterable[tuple[bytes, bytes]]) -> dict[bytes, bytes]:
        pairs = list(pairs)
        self.changes += pairs
        return self._writer.put_many(pairs)

    def delete_many(self, keys: Iterable[bytes]) -> None:
        keys = list(keys)
        self._writer.delete_many(keys)
        self.changes += [(key, None) for key in keys]
