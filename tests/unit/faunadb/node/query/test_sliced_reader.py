"""Tests that a long scan never holds one read transaction for long and misses no rows."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from unittest.mock import Mock

import lmdb
import pytest

from faunadb.disk.lmdb_engine import LmdbEngine, LmdbReader
from faunadb.errors import Corrupt
from faunadb.node.query.sliced_reader import SLICE_S, SlicedReader
from support.store import MemoryKeyValue
from support.store.memory import MemoryTransaction

PAIRS = [(b"%03d" % n, b"v%d" % n) for n in range(200)]


class Store(MemoryKeyValue):
    """A store and clock that counts read transactions and advances `row_s` for each scanned row."""

    def __init__(self) -> None:
        super().__init__()
        self.opened = self.open = 0
        self.now_s = 0.0
        self.row_s = 0.0
        self.pairs.update(PAIRS)

    @contextmanager
    def read(self) -> Iterator[MemoryTransaction]:
        self.opened += 1
        self.open += 1
        store = self

        class Timed(MemoryTransaction):
            def scan(
                self, start: bytes, end: bytes | None, *, reverse: bool = False
            ) -> Iterator[tuple[bytes, bytes]]:
                for pair in super().scan(start, end, reverse=reverse):
                    store.now_s += store.row_s
                    yield pair

        yield Timed(self.pairs)
        self.open -= 1

    def monotonic_s(self) -> float:
        return self.now_s

    def wall_us(self) -> int:
        return 0


@pytest.mark.parametrize("row_s", [0.0, 0.01, SLICE_S, 2.0])
@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize("bounds", [(b"", None), (b"010", b"150"), (b"0105", b"011"), (b"9", None)])
def test_sliced_scan_equals_plain_scan(
    row_s: float, bounds: tuple[bytes, bytes | None], *, reverse: bool
) -> None:
    """At any scan speed, at most one read transaction is open at a time."""
    store = Store()
    store.row_s = row_s
    reader = SlicedReader(store, store)
    start, end = bounds
    expected = [p for p in PAIRS if start <= p[0] and (end is None or p[0] < end)]
    if reverse:
        expected.reverse()

    assert expected == list(reader.scan(start, end, reverse=reverse))
    assert store.open <= 1
    assert store.opened <= 2 + len(PAIRS) * row_s / SLICE_S
    reader.close()
    assert 0 == store.open


def test_nested_scans_share_one_transaction() -> None:
    """The inner scan replaces the transaction, and the outer scan resumes after its last row."""
    store = Store()
    store.row_s = 0.03
    reader = SlicedReader(store, store)
    found = [(a, len(list(reader.scan(b"100", b"110")))) for a, _ in reader.scan(b"", b"005")]

    assert [(b"%03d" % n, 10) for n in range(5)] == found
    assert 1 == store.open


def test_idle_reader_releases_expired_transaction() -> None:
    """Another thread releases the transaction, and the next read opens a new one."""
    store = Store()
    reader = SlicedReader(store, store)
    rows = reader.scan(b"", None)
    assert PAIRS[:2] == [next(rows), next(rows)]
    reader.release_if_expired()
    assert 1 == store.open
    store.now_s += SLICE_S
    reader.release_if_expired()
    assert 0 == store.open

    assert PAIRS[2:] == list(rows)
    assert b"v7" == reader.get(b"007")


def test_lmdb_scan_resumes_after_transaction_is_released(tmp_path: Path) -> None:
    """The cursor of the ended transaction must not be used again."""
    engine, store = LmdbEngine(tmp_path, "state"), Store()
    with engine.write() as writer:
        writer.put_many(PAIRS)
    reader = SlicedReader(engine, store)
    rows, back = reader.scan(b"", None), reader.scan(b"", None, reverse=True)
    assert (PAIRS[0], PAIRS[-1]) == (next(rows), next(back))
    store.now_s += SLICE_S
    reader.release_if_expired()
    with engine.write() as writer:
        writer.delete_many([PAIRS[0][0]])

    assert PAIRS[1:] == list(rows)
    assert PAIRS[-2:0:-1] == list(back)
    reader.close()
    engine.close()


def test_closing_does_not_hide_the_failure_to_begin_a_transaction() -> None:
    damaged = Mock(begin=Mock(side_effect=lmdb.CorruptedError))
    reader = SlicedReader(Mock(read=lambda: LmdbReader(damaged)), Mock(monotonic_s=lambda: 0.0))

    with pytest.raises(Corrupt), closing(reader):
        reader.get(b"key")
