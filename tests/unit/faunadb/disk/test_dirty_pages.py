"""The memory of an LMDB write transaction does not grow with the pages that it modifies."""

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.disk.lmdb_pages import DIRTY_PAGES_MAX
from faunadb.disk.scrub.batches import hash_state
from faunadb.syscalls import trim_heap

PAGES = 4 * DIRTY_PAGES_MAX
VALUE = bytes(1900)  # two fill a page
STORED = [b"%08d" % n for n in range(2 * PAGES)]


def anonymous_pages() -> int:
    (kib,) = re.findall(r"RssAnon:\s+(\d+)", Path("/proc/self/status").read_text())
    return int(kib) // 4


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[LmdbEngine]:
    with contextlib.closing(LmdbEngine(tmp_path, "state")) as engine:
        for start in range(0, len(STORED), 1024):
            with engine.write() as writer:
                writer.put_many([(key, VALUE) for key in STORED[start : start + 1024]])
        trim_heap()
        yield engine


def stored_keys(engine: LmdbEngine) -> list[bytes]:
    with engine.read() as reader:
        return [key for key, _ in reader.scan(b"0", None)]


@pytest.mark.slow
@pytest.mark.needs_linux
def test_scattered_writes_keep_few_pages_in_memory_and_stay_atomic(engine: LmdbEngine) -> None:
    added = [key + end for end in (b"a", b"b") for key in STORED[::2]]  # each page twice
    before = anonymous_pages()

    with engine.write() as writer:
        for start in range(0, len(added), 32):
            writer.put_many([(key, b"") for key in added[start : start + 32]])
        grown = anonymous_pages() - before
        assert STORED == stored_keys(engine)

    assert grown < PAGES // 2
    assert sorted(STORED + added) == stored_keys(engine)
    hash_state(engine)
    assert len(STORED + added) == engine.usage().pairs


@pytest.mark.slow
@pytest.mark.needs_linux
def test_scattered_deletions_keep_few_pages_in_memory_and_can_be_aborted(
    engine: LmdbEngine,
) -> None:
    before = anonymous_pages()

    with contextlib.suppress(InterruptedError), engine.write() as writer:
        writer.delete_many(STORED[::2])
        grown = anonymous_pages() - before
        raise InterruptedError

    assert grown < PAGES // 2
    assert STORED == stored_keys(engine)
