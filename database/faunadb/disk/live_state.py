"""The state that a running member reads and writes, and its online compaction.

LMDB reuses free pages but never returns them to the file system. A compaction therefore copies the
key-value pairs into a new, tightly packed file, in key order and a slice at a time. A write to a
key that has already been copied goes to both files. When the copy reaches the end, the two files
hold the same pairs and the member switches to the new one. No read transaction stays open, no log
is replayed, and readers of the old file are not disturbed (safety rule 30 in
docs/internals/safety.md).

Invariants: `StateCopy.step`, writes and the switch all run on the member's event loop. A write
transaction can stay open across iterations of the loop. A copy must neither begin nor replace the
state during one.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager

from faunadb.disk.ports import Engine
from faunadb.errors import Corrupt
from faunadb.store.keyspace.ports import Reader, Writer

STEP_PAIRS_MAX = 1000
STEP_BYTES_MAX = 1024 * 1024

_Changes = dict[bytes, bytes | None]  # None is a deletion


class StateCopy:
    """A copy of `source` in the empty engine `target`, which is the state `number`.

    `error` is set if writing to the copy failed. The source is not affected by that.
    """

    def __init__(self, source: Engine, target: Engine, number: int) -> None:
        self._source, self.target, self.number = source, target, number
        self._next_key: bytes | None = b""  # all lower keys are copied; None when complete
        self.error: OSError | None = None

    @property
    def is_complete(self) -> bool:
        return self._next_key is None

    def step(self, is_late: Callable[[], bool], pairs_max: int = STEP_PAIRS_MAX) -> None:
        """Copy the next slice, which ends early once `is_late` returns True. Raises `Corrupt`."""
        assert self._next_key is not None, "the copy is complete"
        pairs: _Changes = {}
        size, next_key = 0, None
        with self._source.read() as reader:
            for key, value in reader.scan(self._next_key, None):
                pairs[key] = value
                size += len(value)
                if len(pairs) >= pairs_max or size >= STEP_BYTES_MAX or is_late():
                    next_key = key + b"\0"
                    break
        self._next_key = next_key
        self._write(pairs)

    def mirror(self, changes: _Changes) -> None:
        """Repeat the part of a committed transaction that later slices will not pick up."""
        end = self._next_key
        self._write({key: value for key, value in changes.items() if end is None or key < end})

    def verify(self) -> None:
        """Raise `Corrupt` unless the complete copy has as many pairs as the source counts."""
        expected, found = self._source.usage().pairs, self.target.usage().pairs
        if found != expected:
            raise Corrupt("state", f"a compaction could read {found} of {expected} keys")

    def _write(self, changes: _Changes) -> None:
        if not changes or self.error is not None:
            return
        try:
            with self.target.write() as writer:
                writer.delete_many([key for key, value in changes.items() if value is None])
                writer.put_many([(key, raw) for key, raw in changes.items() if raw is not None])
        except OSError as error:
            self.error = error


class LiveState:
    """A `KeyValue` that stays valid when its `engine`, the state `number`, is replaced.

    Writes also go to `copy`. `on_commit` is called after each of them.
    """

    def __init__(self, engine: Engine, number: int) -> None:
        self.engine, self.number = engine, number
        self.copy: StateCopy | None = None
        self.on_commit: Callable[[], None] = lambda: None
        self.is_writing = False
        self._written_offset = self._page_offset = 0

    def read(self) -> AbstractContextManager[Reader]:
        return self.engine.read()

    @contextmanager
    def write(self) -> Iterator[Writer]:
        copy, self.is_writing = self.copy, True
        try:
            with self.engine.write() as writer:
                recorder = _RecordingWriter(writer)
                yield writer if copy is None else recorder
        finally:
            self.is_writing = False
        if copy is not None and copy is self.copy:
            copy.mirror(recorder.changes)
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
        """Use `engine` from now on, and stop writing to a copy."""
        self._written_offset = self.written_bytes() - engine.written_bytes()
        self._page_offset = self.page_bytes() - engine.page_bytes()
        self.engine, self.number, self.copy = engine, number, None


class _RecordingWriter:
    """A `Writer` that collects the changes that pass through it."""

    def __init__(self, writer: Writer) -> None:
        self._writer = writer
        self.changes: _Changes = {}

    def get(self, key: bytes) -> bytes | None:
        return self._writer.get(key)

    def first(self, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        return self._writer.first(start, end)

    def scan(
        self, start: bytes, end: bytes | None, *, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        return self._writer.scan(start, end, reverse=reverse)

    def put_many(self, pairs: Iterable[tuple[bytes, bytes]]) -> None:
        pairs = list(pairs)
        self._writer.put_many(pairs)
        self.changes.update(pairs)

    def delete_many(self, keys: Iterable[bytes]) -> None:
        keys = list(keys)
        self._writer.delete_many(keys)
        self.changes.update(dict.fromkeys(keys))
