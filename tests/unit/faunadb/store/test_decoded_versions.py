"""A query decodes each version that it looks up once, and keeps a bounded number of them."""

import tracemalloc
from unittest.mock import patch

import pytest

from faunadb.store import documents
from faunadb.store.documents import DECODED_BYTES_MAX, DecodedVersions
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.meter import EXPANSION_MAX, UNMETERED
from support.fql.engine_store import EngineStore


@pytest.fixture
def store() -> EngineStore:
    store = EngineStore()
    store.data(
        "Collection.create({ name: 'C', history_days: 1, constraints: [{ unique: ['n'] }] })"
    )
    store.data("[1, 2, 3].forEach(n => C.create({ id: n, n: n }))")
    return store


def test_version_is_decoded_once_for_all_reads_and_writes(store: EngineStore) -> None:
    text = "[4, 5, 6].forEach(n => C.create({ n: C(1)!.n + C(2)!.n + n })); C(1)!.update({}).n"

    with patch.object(documents, "decode_version", wraps=documents.decode_version) as decode:
        store.data(text)

    assert 2 == decode.call_count


def test_each_read_gets_its_own_version(store: EngineStore) -> None:
    past = f"at (Time.epoch({store.now_us}, 'microseconds')) {{ C(1)!.n }}"
    store.data("C(1)!.update({ n: 4 })")
    written = "[5, 6].map(n => { C(1)!.update({ n: n }); C(1)!.n })"

    assert [4, 1, 4, [5, 6], 1] == store.data(f"[C(1)!.n, {past}, C(1)!.n, {written}, {past}]")


def test_read_predicate_judges_a_decoded_version_again_after_a_write(store: EngineStore) -> None:
    store.data("""Role.create({ name: 'R', privileges: [{ resource: 'C',
      actions: { delete: true, read: '_ => C(2).exists()' } }] })""")
    text = "let one = C(1); let before = one.exists(); C(2)!.delete(); [before, one.exists()]"

    assert [True, False] == store.data(text, "@role/R")


@pytest.mark.slow
@pytest.mark.parametrize("objects", [0, 10, 5000])
def test_decoded_versions_are_bounded_in_memory(objects: int) -> None:
    raw = mvcc.compressed(mvcc.encode_version({"a": [{}] * objects}, None))
    decoded = DecodedVersions(UNMETERED)
    tracemalloc.start()
    try:
        for doc_id in range(200_000 // (10 + objects)):
            decoded.document(mvcc.Version(keys.document_prefix(0, 1024, doc_id), 1, raw), None)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert peak_bytes < DECODED_BYTES_MAX * EXPANSION_MAX
