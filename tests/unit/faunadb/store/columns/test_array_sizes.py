"""The memory of the cache's arrays, compared with the values that exist, and with its limit."""

import math
import random
import struct
import tracemalloc
from base64 import b64encode

import pytest

from faunadb.store.columns import reading, segments
from support.effort import seeds
from support.fql.engine_store import EngineStore
from support.node import Cluster
from support.node.cluster import query
from support.node.helpers import value
from support.node.sites import served

DOCUMENTS = 200
DOCUMENT_BYTES_MAX = 64  # for its ID, its size and its nulls, with a part of the fixed overhead
SEARCH = """T.where(.v != null).map(d => { id: d.id, score: Math.similarity(d.v, q) })
  .order(desc(.score)).take(3).map(.id).toArray()"""


@pytest.fixture(autouse=True)
def _small_collections(monkeypatch):
    monkeypatch.setattr(EngineStore, "cache_mode", "warm")
    monkeypatch.setattr(reading, "FIRST_BLOCK_ROWS", 1)
    monkeypatch.setattr(reading, "LARGE_ROWS", 1)


def cosine(one, other):
    return math.sumprod(one, other) / math.hypot(*one) / math.hypot(*other)


@pytest.mark.parametrize("seed", seeds(2, 12, 100))
def test_memory_follows_the_vectors_that_exist_through_any_writes(seed):
    rng = random.Random(seed)
    dimensions = rng.choice([64, 256])
    store = EngineStore()
    store.data("Collection.create({ name: 'T' }).name")
    store.data(f"Set.sequence(0, {DOCUMENTS}).forEach(id => T.create({{ id: id }}))")
    cache = store.world.columns
    vectors = {}

    def vector():
        return [float(rng.randrange(-999, 999)) for _ in range(dimensions)]

    def write(number):
        action = rng.choice(["set", "set", "set", "clear", "delete", "touch"])
        document = f"(T({number}) ?? T.create({{ id: {number} }}))"
        if action == "set":
            vectors[number] = numbers = vector()
            packed = b64encode(struct.pack(f"<{dimensions}f", *numbers)).decode()
            stored = rng.choice([f"Bytes('{packed}')", str(numbers)])
            store.data(f"{document}.update({{ v: {stored} }}).id")
        elif action == "touch":
            store.data(f"{document}.update({{ other: {rng.random()} }}).id")
        else:
            vectors.pop(number, None)
            store.data(f"{document}.{'delete()' if action == 'delete' else 'update({ v: null })'}")

    for _ in range(12):
        for _ in range(rng.randrange(1, 4)):
            write(rng.choice([0, 1, 2, 50, 51, 120, DOCUMENTS - 1, DOCUMENTS + 5]))
        question = vector()
        best = sorted(vectors, key=lambda number: -cosine(vectors[number], question))[:3]

        assert [*map(str, best)] == store.data(SEARCH, q=question)

        (table,) = cache.tables.values()
        size_bytes = sum(slot.segment.size_bytes for slot in table.slots)
        vector_bytes = dimensions * len(vectors)
        assert vector_bytes <= size_bytes <= vector_bytes + DOCUMENT_BYTES_MAX * DOCUMENTS


BACKFILL = """T.definition.update({ fields: { v: { signature: "String" } }, migrations: [
  { add: { field: ".v" } }, { backfill: { field: ".v", value: "'%s'" } }] }).name"""
SHAPES = {
    "sparse vectors": (1000, "T(7)!.update({ v: Array.sequence(0, 2048).map(n => n + 0.5) }).id"),
    "backfilled text": (1000, BACKFILL % ("x" * 9000)),
}


@pytest.mark.parametrize("is_further_field", [False, True])
@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.slow
def test_array_that_exceeds_the_limit_is_never_allocated(monkeypatch, shape, is_further_field):
    monkeypatch.setattr(segments, "BYTES_MAX", 640 * 1024)
    monkeypatch.setattr("faunadb.node.query.metered_reader.MEMORY_ON_LOOP_BYTES", 640 * 1024)
    count, change = SHAPES[shape]
    leader = Cluster().elect()
    leader.state.run_queue.evaluations.memory_bytes = lambda: 0
    leader.state.columns.bytes_max = lambda: 256 * 1024
    fields = "fields: { n: { signature: 'Int?' } }" if shape == "backfilled text" else ""
    leader.data(f"Collection.create({{ name: 'T', {fields} }}).name")
    for text in (f"Set.sequence(0, {count}).forEach(id => T.create({{ id: id }}))", change):
        assert 200 == served(leader, query(text)).http_status
    if is_further_field:
        served(leader, query("T.where(.n != null).count()"))
    report = query("T.where(.v != null).count()")

    tracemalloc.start()
    try:
        outcomes = leader.submit(report)
        leader.cluster.pump()
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert peak_bytes < 2 * 1024 * 1024
    while not outcomes:
        leader.workers.evaluate()()
        leader.cluster.pump()
    assert (1 if shape == "sparse vectors" else count) == value(*outcomes)
