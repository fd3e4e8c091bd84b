"""The memory that the writes of an offline replay need."""

import tracemalloc
from contextlib import closing
from pathlib import Path

from faunadb.disk.lmdb_engine import LmdbEngine

VALUE_BYTES = 100_000


def test_values_are_not_all_copied_at_once(tmp_path: Path) -> None:
    pairs = [(b"d%03d" % number, bytes(VALUE_BYTES)) for number in range(50)]
    with closing(LmdbEngine(tmp_path, ".")) as engine, engine.write() as writer:
        tracemalloc.start()
        try:
            writer.put_unverified(pairs)
            _, peak_bytes = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()

    assert peak_bytes < 10 * VALUE_BYTES
