"""Tests that a build stores exactly the entries that a write of each document would compute."""

import gc
import weakref
from collections.abc import Iterator
from enum import Enum, auto
from typing import Any
from unittest.mock import patch

import msgspec
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from faunadb.model.migration_steps import Move, encode_steps
from faunadb.model.schema import CollectionDefinition, Document, IndexStatus
from faunadb.model.values import TRANSACTION_TIME, Fields, Long, Time, Value
from faunadb.store.catalog import build_parts, definitions, entry_source, index_backfill
from faunadb.store.catalog.build_parts import first_part, next_part
from faunadb.store.horizon import DAY_US
from faunadb.store.indexes.entries import IndexContext, compute_entries
from faunadb.store.indexes.reuse import ReusableIndexes
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import Block, newest_blocks
from faunadb.store.keyspace.ports import stored_bytes
from faunadb.store.transaction import QueryView
from faunadb.store.writes.effects import Effects
from support.effort import examples
from support.store import LEADER_TERM, StoreHarness, next_build_step
from support.store.values import values

COLL, DOCUMENTS = 1024, 40
A, B = {"field": ".a"}, {"field": ".b"}
DEFINITIONS: dict[str, Fields] = {
    "term": {"indexes": {"i": {"terms": [A]}}},
    "terms": {"indexes": {"i": {"terms": [A, B]}}},
    "values": {"indexes": {"i": {"values": [{**A, "mva": False}, {**B, "order": "desc"}]}}},
    "term and value": {"indexes": {"i": {"terms": [A], "values": [B]}}},
    "repeated field": {"indexes": {"i": {"terms": [A], "values": [A]}}},
    "mva": {"indexes": {"i": {"terms": [{**A, "mva": True}], "values": [{**B, "mva": True}]}}},
    "nested": {"indexes": {"i": {"terms": [{"field": ".a.a"}]}}},
    "metadata": {"indexes": {"i": {"values": [{"field": ".id"}, {"field": ".ttl"}]}}},
    "text": {"indexes": {"i": {"text": [B]}}},
    "unique": {"constraints": [{"unique": [A]}]},
    "computed": {
        "computed_fields": {"c": {"body": "d => d.b"}},
        "indexes": {"i": {"terms": [{"field": ".c"}]}},
    },
}
# Python considers several of these equal, but an index does not.
SIMILAR: list[Value] = [1, 1.0, True, Long(1), "1", 0.0, -0.0, [1], [True], "a b", "x" * 300, None]


class Kind(Enum):
    PLAIN = auto()
    WITHOUT_FIELDS = auto()
    EXPIRING = auto()
    EXPIRED = auto()
    DELETED = auto()
    UPDATED = auto()
    IMPORTED = auto()
    COMPRESSED = auto()
    WITH_TRANSACTION_TIME = auto()


def field_b(coll: CollectionDefinition, name: str, document: Document, now_us: int) -> Value:
    return document.data.get("b")


def write(view: QueryView, doc_id: int, kind: Kind, data: Fields) -> None:
    coll, now_us = view.schema.collections[COLL], view.snapshot_ts
    ttl_us = {Kind.EXPIRING: now_us + DAY_US + doc_id % 2, Kind.EXPIRED: now_us + 2}.get(kind)
    data = {
        Kind.WITHOUT_FIELDS: {},
        Kind.COMPRESSED: {**data, "padding": "x" * 2000},
        Kind.WITH_TRANSACTION_TIME: {**data, "a": TRANSACTION_TIME},
    }.get(kind, data)
    if kind is Kind.IMPORTED:
        view.put_imported(coll, Document(COLL, doc_id, None, data, None, 5), enforce_unique=False)
    else:
        view.put(coll, doc_id, data, None if ttl_us is None else Time.from_micros(ttl_us))


def fill(harness: StoreHarness, pool: list[Value], kinds: list[Kind]) -> None:
    """Write documents whose fields repeat, and then update or delete some of them."""
    coll, view = harness.define(COLL, {"name": "Thing"}), harness.view()
    for doc_id in range(DOCUMENTS):
        data = {"a": pool[doc_id % len(pool)], "b": pool[doc_id // 20 % len(pool)]}
        write(view, doc_id, kinds[doc_id % len(kinds)], data)
    harness.commit(view.effects(harness.overlay.last, LEADER_TERM))
    view = harness.view()
    for doc_id in range(DOCUMENTS):
        if kinds[doc_id % len(kinds)] is Kind.DELETED:
            view.delete(coll, doc_id)
        elif kinds[doc_id % len(kinds)] is Kind.UPDATED:
            view.put(coll, doc_id, {"a": pool[0], "b": pool[-1]}, None)
    harness.commit(view.effects(harness.overlay.last, LEADER_TERM))


def parts_of(step: Effects) -> list[Effects]:
    parts = [first_part(step)]
    while parts[-1].later_parts:
        parts.append(next_part(parts[-1].later_parts))
    return parts


@pytest.mark.sampled(1)
@pytest.mark.parametrize("name", DEFINITIONS)
@settings(max_examples=examples(10))
@given(
    pool=st.lists(values | st.sampled_from(SIMILAR), min_size=1, max_size=6),
    kinds=st.lists(st.sampled_from(Kind), min_size=1, max_size=7),
    step_entries=st.sampled_from([7, 1000]),
    is_migrated=st.booleans(),
)
@example(pool=SIMILAR, kinds=[Kind.PLAIN], step_entries=1000, is_migrated=False)
@example(pool=SIMILAR, kinds=[Kind.PLAIN], step_entries=1000, is_migrated=True)
@example(pool=["a b"], kinds=[*Kind][:7], step_entries=1000, is_migrated=False)
@example(pool=["a b"], kinds=[*Kind], step_entries=7, is_migrated=False)
def test_built_entries_equal_those_of_each_whole_document(
    name: str, pool: list[Value], kinds: list[Kind], step_entries: int, *, is_migrated: bool
) -> None:
    harness = StoreHarness(compute=field_b)
    fill(harness, pool, kinds)
    definition: Fields = {"name": "Thing", **DEFINITIONS[name]}
    if is_migrated:
        steps = encode_steps([Move(("b",), ("a",))])
        definition["$steps"] = [{"before": TRANSACTION_TIME, "steps": steps}]

    with (
        patch.object(definitions, "SYNC_BUILD_DOCUMENTS_MAX", -1),
        patch.object(index_backfill, "STEP_ENTRIES_MAX", step_entries),
        patch.object(build_parts, "PART_ENTRIES_MAX", 5),
        patch.object(ReusableIndexes, "check_unique_constraints"),  # as if it were staged
    ):
        harness.define(COLL, definition)
        while step := next_build_step(harness.view()):
            for part in parts_of(step.effects(harness.overlay.last, LEADER_TERM)):
                harness.commit(part)

    view = harness.view()
    coll = view.schema.collections[COLL]
    (index,) = coll.indexes
    assert IndexStatus.COMPLETE == index.status
    assert is_migrated == bool(coll.migrations)
    context = IndexContext(0, coll, field_b, view.snapshot_ts)
    expected = {
        prefix: entry.raw
        for document in view.scan(COLL)
        for prefix, entry in compute_entries(context, index, document).items()
    }
    with harness.kv.read() as reader:
        built = mvcc.scan_newest(reader, keys.INDEXES, b"j", view.snapshot_ts)
        assert expected == {entry.prefix: entry.raw for entry in built}


@pytest.mark.parametrize("name", ["term", "nested"])
def test_step_leaves_no_reference_cycle_with_its_documents(name: str) -> None:
    """A worker rarely collects cycles, so large documents would add up to its memory limit."""
    harness = StoreHarness()
    fill(harness, ["a"], [Kind.PLAIN])
    with patch.object(definitions, "SYNC_BUILD_DOCUMENTS_MAX", -1):
        harness.define(COLL, {"name": "Thing", **DEFINITIONS[name]})
    scans = []

    def recorded_scan(*arguments: Any) -> Iterator[Block]:
        scans.append(weakref.ref(scan := newest_blocks(*arguments)))
        return scan

    gc.disable()
    try:
        with patch.object(entry_source, "newest_blocks", recorded_scan):
            next_build_step(harness.view())
        assert [None] == [scan() for scan in scans]
    finally:
        gc.enable()


@pytest.mark.parametrize("count", [0, 1, 5, 6, 10, 11])
def test_only_the_last_part_of_a_step_writes_anything_but_entries(count: int) -> None:
    entries = [(keys.index_prefix(0, 1) + bytes([number]), b"1") for number in range(count)]
    others = [(keys.document_prefix(0, 1, 1), b"1"), (keys.schema_prefix(0), b"1")]
    writes = (*reversed(entries), *others)
    step = msgspec.structs.replace(
        StoreHarness().view().effects((1, 2), LEADER_TERM),
        writes=writes,
        stored_bytes=stored_bytes(writes),
    )

    with patch.object(build_parts, "PART_ENTRIES_MAX", 5):
        *earlier, last = parts = parts_of(step)

    assert sorted(writes) == sorted(pair for part in parts for pair in part.writes)
    assert [5] * ((count - 1) // 5) == [len(part.writes) for part in earlier]
    assert set(others) <= set(last.writes)
    for part in parts:
        assert stored_bytes(part.writes) == part.stored_bytes
        assert (step.base, step.reads) == (part.base, part.reads)
