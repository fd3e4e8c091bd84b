"""Tests for `QueryView`: a snapshot with the query's own writes on top, read in index order.

Safety rules are numbered as in docs/internals/safety.md.
"""

import sys
from collections.abc import Callable
from functools import cmp_to_key
from itertools import pairwise, product
from unittest.mock import Mock

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.errors import DecoderOverflow, QueryError
from faunadb.model.schema import Bound, Document, IndexDefinition
from faunadb.model.values import TRANSACTION_TIME, Date, Fields, Ref, Time, Value
from faunadb.store.horizon import DAY_US, HISTORY_MIN_US
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ids import IdSource
from faunadb.store.keyspace.keys import after, document_prefix
from faunadb.store.transaction import QueryView
from faunadb.store.writes.effects import Effects, conflicts, seal
from support.effort import examples
from support.store import LEADER_TERM, StoreHarness, collection, delete_document, put_document
from support.store.values import compare

THING = collection(
    ("by_kind", ["kind"], ["-size", "name"]),
    ("by_tag", ["*tags"], []),
    ("sorted", [], ["name", "-size"]),
    ("by_two", ["kind", "size"], ["*tags"]),
)
LONG = "x" * 300  # longer than the prefix that an index key stores
fields = st.fixed_dictionaries(
    {},
    optional={
        "kind": st.sampled_from(["a", "b"]),
        "size": st.one_of(st.integers(0, 3), st.sampled_from([1.0, 2.5])),
        "name": st.sampled_from(["x", "X", "é", "y", ["x", "y"], LONG, LONG + "a", LONG + "b"]),
        "tags": st.lists(st.sampled_from(["s", "t", None]), max_size=3),
    },
)
operations = st.lists(
    st.tuples(st.integers(1, 4), st.one_of(st.none(), fields)), min_size=1, max_size=3
)
histories = st.lists(operations, min_size=1, max_size=6)
Entry = tuple[tuple[Value, ...], int]


def put(doc_id: int, data: Fields | None) -> Callable[[QueryView], None]:
    def program(view: QueryView) -> None:
        if data is None:
            view.delete(THING, doc_id)
        else:
            view.put(THING, doc_id, data, None)

    return program


def model_entries(
    documents: dict[int, Fields], index: IndexDefinition
) -> dict[tuple[Value, ...], list[Entry]]:
    """Return the expected index entries by terms, sorted with the reference comparison."""
    found: dict[str, tuple[tuple[Value, ...], list[Entry]]] = {}
    for doc_id, data in documents.items():
        columns = [
            model_column(data, str(path.parts[0]), path.mva)
            for path in (*index.terms, *(value.path for value in index.values))
        ]
        for combination in product(*columns):
            terms, covered_values = combination[: len(index.terms)], combination[len(index.terms) :]
            if terms and all(term is None for term in terms):
                continue
            entries = found.setdefault(repr(terms), (terms, []))[1]
            if (covered_values, doc_id) not in entries:
                entries.append((covered_values, doc_id))
    descending = [value.descending for value in index.values]

    def order(one: Entry, other: Entry) -> int:
        for left, right, is_descending in zip(one[0], other[0], descending, strict=True):
            if found_order := compare(left, right):
                return -found_order if is_descending else found_order
        return one[1] - other[1]

    return {
        terms_key: sorted(entries, key=cmp_to_key(order))
        for terms_key, entries in ((hashable(terms), entries) for terms, entries in found.values())
    }


def hashable(terms: tuple[Value, ...]) -> tuple[Value, ...]:
    return tuple((type(term).__name__, repr(term)) for term in terms)  # type: ignore[misc]


def model_column(data: Fields, name: str, mva: bool) -> list[Value]:
    value = data.get(name)
    if mva and isinstance(value, list):
        return list(dict.fromkeys(value)) or [None]
    return [value]


def scan(
    view: QueryView, index: IndexDefinition, terms: list[Value], **options: bool
) -> list[Entry]:
    rows = view.index_rows(index, 1024, terms, **options)  # type: ignore[arg-type]
    return [(entry.values, entry.id) for entry in rows.entries(1024)]


def check(view: QueryView, documents: dict[int, Fields]) -> None:
    """Assert that all reads through the view match the model."""
    assert documents == {found.id: found.data for found in view.scan(1024)}
    assert sorted(documents, reverse=True) == [found.id for found in view.scan(1024, reverse=True)]
    for doc_id in range(1, 5):
        found = view.get(1024, doc_id)
        assert documents.get(doc_id) == (None if found is None else found.data)
    for index in THING.indexes:
        entries = model_entries(documents, index)
        choices: dict[str, list[Value]] = {"kind": ["a", "b", None], "tags": ["s", "t", None]}
        choices["size"] = [0, 1, 1.0, 2.5, None]
        for terms in product(*(choices[str(path.parts[0])] for path in index.terms)):
            expected = entries.get(hashable(terms), [])
            assert expected == scan(view, index, list(terms))
            assert expected[::-1] == scan(view, index, list(terms), reverse=True)
            check_pages(view, index, list(terms), expected)


def check_pages(
    view: QueryView, index: IndexDefinition, terms: list[Value], expected: list[Entry]
) -> None:
    """Assert that a scan can resume from every entry, in both directions."""
    for position, (values, doc_id) in enumerate(expected):
        bound = Bound(values, doc_id, exclusive=True)
        rest = view.index_rows(index, 1024, terms, lower=bound).entries(1024)
        assert expected[position + 1 :] == [(entry.values, entry.id) for entry in rest]
        before = view.index_rows(index, 1024, terms, upper=bound, reverse=True).entries(1024)
        assert expected[:position][::-1] == [(entry.values, entry.id) for entry in before]
        same = Bound(values, doc_id)
        only = view.index_rows(index, 1024, terms, lower=same, upper=same).entries(1024)
        assert [expected[position]] == [(entry.values, entry.id) for entry in only]


@settings(max_examples=examples(60), deadline=None)
@given(histories, st.integers(0, 5), operations)
def test_view_matches_dictionary_model(
    history: list[list[tuple[int, Fields | None]]],
    applied: int,
    own: list[tuple[int, Fields | None]],
) -> None:
    """Checks point reads, scans, indexes, cursors and history over applied, appended and own
    writes.
    """
    harness, documents = StoreHarness(), dict[int, Fields]()
    past: list[tuple[int, dict[int, Fields]]] = []
    for number, transaction in enumerate(history):

        def program(
            view: QueryView, transaction: list[tuple[int, Fields | None]] = transaction
        ) -> None:
            for doc_id, data in transaction:
                put(doc_id, data)(view)

        harness.run(program, apply=number < applied)
        for doc_id, data in transaction:
            documents.pop(doc_id, None)
            if data is not None:
                documents[doc_id] = data
        past.append((harness.now_us, dict(documents)))
    view = harness.view()
    check(view, documents)
    for at, then in past:
        assert then == {found.id: found.data for found in view.scan(1024, at=at)}
        for index in THING.indexes[2:3]:
            entries = view.scan_index(index, 1024, [], at=at)
            assert model_entries(then, index).get((), []) == [(e.values, e.id) for e in entries]
    for doc_id, data in own:
        put(doc_id, data)(view)
        documents.pop(doc_id, None)
        if data is not None:
            documents[doc_id] = data
        check(view, documents)


@pytest.mark.parametrize("a", ["a", LONG])
def test_index_range_is_inclusive_and_accepts_value_prefix(a: str) -> None:
    """Omitted values are unbounded, and descending values run from large to small."""
    harness, b = StoreHarness(), a + "b"
    coll = collection(("sorted", [], ["-size", "name"]))

    def fill(view: QueryView) -> None:
        for number, (size, name) in enumerate(product((1, 2, 3), (b, a))):
            view.put(coll, number, {"size": size, "name": name}, None)

    harness.run(fill)

    def between(lower: Bound | None, upper: Bound | None) -> list[tuple[Value, ...]]:
        found = (
            harness.view()
            .index_rows(coll.indexes[0], 1024, [], lower=lower, upper=upper)
            .entries(1024)
        )
        return [entry.values for entry in found]

    assert [(2, a), (2, b), (1, a), (1, b)] == between(Bound((2,)), None)
    assert [(2, b), (1, a), (1, b)] == between(Bound((2, b)), None)
    assert [(3, a), (3, b), (2, a)] == between(None, Bound((2, a)))
    assert [(1, a), (1, b)] == between(Bound((2,), exclusive=True), None)
    assert [(3, a), (3, b)] == between(None, Bound((2,), exclusive=True))
    assert [(2, b)] == between(Bound((2, a), exclusive=True), Bound((1, a), exclusive=True))
    assert [] == between(Bound((1,)), Bound((2,)))


def test_array_upper_bound_is_prefix() -> None:
    """`{to: [1]}` includes [1, 2] where the value is an array."""
    harness, coll = StoreHarness(), collection(("sorted", [], ["name"]))
    arrays: list[Value] = [[1], [1, 2], [2]]

    def fill(view: QueryView) -> None:
        for number, array in enumerate(arrays):
            view.put(coll, number, {"name": array}, None)

    harness.run(fill)
    found = harness.view().index_rows(coll.indexes[0], 1024, [], upper=Bound(([1],))).entries(1024)
    assert [([1],), ([1, 2],)] == [entry.values for entry in found]


def test_collection_scan_is_bounded_by_ids() -> None:
    harness = StoreHarness()
    for doc_id in (1, 2, 3):
        harness.run(put(doc_id, {}))
    view = harness.view()
    inclusive = view.scan(1024, lower=Bound(id=2), upper=Bound(id=3))
    exclusive = view.scan(
        1024, lower=Bound(id=1, exclusive=True), upper=Bound(id=3, exclusive=True)
    )
    assert [2, 3] == [found.id for found in inclusive]
    assert [2] == [found.id for found in exclusive]
    assert [] == list(view.scan(1024, lower=Bound(id=3), upper=Bound(id=1)))


def test_scan_does_not_see_writes_made_during_iteration() -> None:
    harness = StoreHarness()
    for doc_id in (1, 2, 3):
        harness.run(put(doc_id, {"name": "a"}))
    view, visited = harness.view(), []
    for found in view.scan_index(THING.indexes[2], 1024, []):
        visited.append(found.id)
        view.put(THING, found.id, {"name": "z"}, None)
        view.put(THING, found.id + 10, {"name": "z"}, None)
    assert [1, 2, 3] == visited
    assert 6 == len(list(view.scan(1024)))


def test_view_counts_bytes_read_and_written() -> None:
    harness = StoreHarness()
    view = harness.view()
    view.put(THING, 1, {"kind": "a", "name": "x" * 100}, None)
    assert 100 < view.bytes_written < 1500  # the name is in an index twice, too
    assert 0 == view.bytes_read
    harness.run(put(1, {"kind": "a", "name": "x" * 100}))
    view = harness.view()
    assert [1] == [entry.id for entry in view.scan_index(THING.indexes[0], 1024, ["a"])]
    entries = view.bytes_read
    view.get(1024, 1)
    assert 0 < entries < view.bytes_read - 100
    assert 0 == view.bytes_written


def test_repeated_writes_to_document_produce_one_version() -> None:
    """The last write wins. Creating and deleting a document in one query writes nothing."""
    harness = StoreHarness()

    def program(view: QueryView) -> None:
        view.put(THING, 1, {"kind": "a"}, None)
        view.put(THING, 1, {"kind": "b"}, None)
        view.put(THING, 2, {"kind": "a"}, None)
        view.delete(THING, 2)
        view.delete(THING, 3)
        assert view.get(1024, 2) is None
        assert view.get(1024, 1) is not None

    effects = harness.run(program)
    assert {document_prefix(0, 1024, 1)} == {
        prefix for prefix, _ in effects.writes if prefix.startswith(b"d")
    }
    assert 1 + len(THING.indexes) == len(effects.writes)
    assert not effects.read_only
    assert harness.run(lambda view: view.get(1024, 1)).read_only


def test_update_of_uncovered_field_writes_no_index_entries() -> None:
    harness, coll = StoreHarness(), collection(("by_kind", ["kind"], ["name"]))
    harness.run(lambda view: view.put(coll, 1, {"kind": "a", "name": "x"}, None))
    effects = harness.run(lambda view: view.put(coll, 1, {"kind": "a", "name": "x", "n": 1}, None))
    assert [document_prefix(0, 1024, 1)] == [prefix for prefix, _ in effects.writes]
    (entry,) = harness.view().scan_index(coll.indexes[0], 1024, ["a"])
    assert entry.ts is not None
    assert entry.ts < harness.overlay.last_ts


# ---------------------------------------------------------------- time


def test_transaction_time_is_resolved_at_commit() -> None:
    """It is resolved in documents, index values and index terms."""
    harness = StoreHarness()
    coll = collection(("by_made", ["made"], ["ts"]), ("sorted", [], ["-ts", "made"]))
    harness.run(lambda view: view.put(coll, 1, {"made": TRANSACTION_TIME}, None))
    ts = harness.overlay.last_ts
    made = Time.from_micros(ts)
    view = harness.view()
    found = view.get(1024, 1)
    assert found is not None
    assert ({"made": made}, ts) == (found.data, found.ts)
    (entry,) = view.scan_index(coll.indexes[0], 1024, [made])
    assert (made,) == entry.values
    (entry,) = view.scan_index(coll.indexes[1], 1024, [])
    assert (made, made) == entry.values
    harness.run(lambda view: view.put(coll, 1, {"made": None}, None))
    assert [] == list(harness.view().scan_index(coll.indexes[0], 1024, [made]))


def test_own_write_has_no_timestamp_before_commit() -> None:
    """Its position in an index ordered by `ts` is provisional."""
    harness, coll = StoreHarness(), collection(("sorted", [], ["ts"]))
    view = harness.view()
    view.put(coll, 1, {"made": TRANSACTION_TIME}, None)
    assert Document(1024, 1, None, {"made": TRANSACTION_TIME}) == view.get(1024, 1)
    (entry,) = view.scan_index(coll.indexes[0], 1024, [])
    assert ((TRANSACTION_TIME,), None) == (entry.values, entry.ts)
    bound = Bound((TRANSACTION_TIME,))
    assert [entry] == list(
        view.index_rows(coll.indexes[0], 1024, [], lower=bound, upper=bound).entries(1024)
    )
    view.delete(coll, 1)
    assert [] == list(view.scan_index(coll.indexes[0], 1024, []))


def test_expiry_hides_documents_and_their_entries() -> None:
    """A document is visible until its TTL, which also limits how late its reader may commit."""
    harness = StoreHarness()
    until = harness.now_us + 1000
    harness.run(lambda view: view.put(THING, 1, {"kind": "a"}, Time.from_micros(until)))
    view = harness.view()
    assert ["a"] == [
        entry.values[1] or "a" for entry in view.scan_index(THING.indexes[0], 1024, ["a"])
    ]
    assert until == view.valid_before
    effects = view.effects((1, 1), LEADER_TERM)
    with pytest.raises(AssertionError, match="expired"):
        seal(effects, until)
    harness.now_us = until
    view = harness.view()
    assert view.get(1024, 1) is None
    assert [] == list(view.scan_index(THING.indexes[0], 1024, ["a"]))
    assert view.valid_before is None
    harness.run(put(1, {"kind": "b"}))
    assert 1 == len(list(harness.view().scan_index(THING.indexes[0], 1024, ["b"])))


@pytest.mark.parametrize("ttl_us", [2**63, 2**64, 2**74])
def test_worker_can_encode_the_effects_of_reading_a_distant_ttl(ttl_us: int) -> None:
    harness = StoreHarness()
    harness.run(lambda view: view.put(THING, 1, {"kind": "a"}, Time.from_micros(ttl_us)))
    view = harness.view()
    assert view.get(1024, 1) is not None

    effects = view.effects((1, 1), LEADER_TERM)

    assert effects == msgspec.msgpack.decode(msgspec.msgpack.encode(effects), type=Effects)


def test_reads_before_history_horizon_are_rejected() -> None:
    """`history_days` moves the horizon further back."""
    harness = StoreHarness()
    harness.define(1024, {"name": "Thing"})
    harness.define(1025, {"name": "Kept", "history_days": 1})
    harness.define(1026, {"name": "Always", "history_days": None})
    now = harness.view().snapshot_ts
    view = harness.view()
    assert view.get(1024, 1, at=now - HISTORY_MIN_US + 10) is None
    assert view.get(1025, 1, at=now - DAY_US) is None
    assert view.get(1026, 1, at=1) is None
    assert view.get(1, 1024, at=1) is None
    assert view.get(1024, 1, at=view.snapshot_ts) is None
    for coll, at in ((1024, now - HISTORY_MIN_US - 1), (1025, now - 2 * DAY_US), (6, 1)):
        with pytest.raises(QueryError, match="less than minimum"):
            view.get(coll, 1, at=at)


# ---------------------------------------------------------------- limits


def test_size_limits_are_enforced() -> None:
    """The limits are 8 MiB per version, 16 MiB per transaction, 64,000 bytes per key, and an entry
    count.
    """
    view = StoreHarness().view()
    with pytest.raises(QueryError, match="Version bytes"):
        view.put(collection(), 1, {"a": "x" * (8 << 20)}, None)
    for doc_id in range(2):
        view.put(collection(), doc_id, {"a": "x" * (7 << 20)}, None)
    with pytest.raises(QueryError, match="Transaction exceeded"):
        view.put(collection(), 3, {"a": "x" * (7 << 20)}, None)
    coll = collection(("by_name", ["name"], []), ("sorted", [], ["name"]))
    for index in coll.indexes:
        with pytest.raises(QueryError, match="Key bytes"):
            StoreHarness().view().put(
                collection((index.name, ["name"], []) if index.terms else ("s", [], ["name"])),
                1,
                {"name": "x" * 64_001},
                None,
            )
    wide = collection(("wide", ["*a"], ["*b"]))
    numbers: list[Value] = list(range(101))
    with pytest.raises(QueryError, match="Index entries"):
        StoreHarness().view().put(wide, 1, {"a": numbers, "b": numbers}, None)


def test_nesting_depth_is_bounded() -> None:
    """Up to 250 levels can be stored and read back. Deeper values are rejected."""
    deep: list[Value] = []
    for _ in range(248):
        deep = [deep]
    harness, coll = StoreHarness(), collection(("sorted", [], ["a"]))
    harness.run(put_document(coll, 1, {"a": deep}))
    assert {"a": deep} == getattr(harness.view().get(1024, 1), "data", None)
    for more in (2, 100_000):
        for _ in range(more):
            deep = [deep]
        with pytest.raises(QueryError, match="nested"):
            harness.view().put(coll, 1, {"a": deep}, None)


def test_reading_deep_document_near_recursion_limit_is_stack_overflow() -> None:
    """The error is a `RecursionError`, which no predicate takes for a denial."""
    deep: list[Value] = []
    for _ in range(240):
        deep = [deep]
    harness = StoreHarness()
    harness.run(put_document(collection(), 1, {"a": deep}))
    overflows: list[type] = []

    def read_below(levels: int) -> None:
        if levels:
            read_below(levels - 1)
        else:
            view.get(1024, 1)

    for levels in range(0, sys.getrecursionlimit(), 7):
        view = harness.view()  # A view decodes the version only once.
        try:
            read_below(levels)
        except RecursionError as error:
            overflows.append(type(error))
    assert 0 < len(overflows) < sys.getrecursionlimit() // 7
    assert DecoderOverflow not in overflows  # The decoder does not count towards the limit.


def test_index_paths_traverse_objects_arrays_and_references() -> None:
    """Paths can also name `id`, `ttl` and `data`. A missing value is null."""
    coll = collection(
        (
            "sorted",
            [],
            ["a.b", "list", "ref.id", "ref.name", "id", "ttl", "data.ttl", "n.x", "id.x"],
        )
    )
    view = StoreHarness().view()
    data: Fields = {"a": {"b": 1}, "list": [1], "ref": Ref(1024, 5), "n": Date(1)}
    view.put(coll, 9, data, Time(10**19))
    (entry,) = view.scan_index(coll.indexes[0], 1024, [])
    assert (1, [1], 5, None, 9, Time(10**19), None, None, None) == entry.values


# ---------------------------------------------------------------- read sets


def test_read_set_covers_exactly_what_was_read() -> None:
    """It includes absent documents, and scanned ranges up to the last item consumed."""
    harness = StoreHarness()
    for doc_id in (10, 20, 30):
        harness.run(put(doc_id, {}))
    view = harness.view()
    view.get(1024, 5)
    scan = view.scan(1024, lower=Bound(id=15))
    assert 20 == next(scan).id
    prefixes = [document_prefix(0, 1024, doc_id) for doc_id in (4, 5, 15, 17, 20, 25)]
    assert [False, True, True, True, True, False] == [
        conflicts(view.reads(), [prefix]) for prefix in prefixes
    ]
    list(scan)
    assert conflicts(view.reads(), prefixes[-1:])
    backwards = harness.view()
    assert 30 == next(backwards.scan(1024, reverse=True)).id
    assert [False, True] == [
        conflicts(backwards.reads(), [document_prefix(0, 1024, doc_id)]) for doc_id in (29, 31)
    ]
    assert after(prefixes[0]) > prefixes[0]


def test_schema_write_conflicts_with_every_query() -> None:
    """Every query reads the schema version. Writing a secret does not change it."""
    harness = StoreHarness()
    other = harness.view().effects((1, 1), LEADER_TERM)
    schema = harness.run(
        lambda view: view.catalog.put_definition(2, 1, {"name": "f", "body": "x => x"})
    )
    secret = harness.run(lambda view: view.catalog.put_definition(6, 1, {"role": "admin"}))
    assert schema.schema_changed
    assert not secret.schema_changed
    assert conflicts(other.reads, [prefix for prefix, _ in schema.writes])
    assert not conflicts(other.reads, [prefix for prefix, _ in secret.writes])


def test_id_in_use_is_generated_again() -> None:
    """A member's processes share a worker number, which can also be reused (safety rule 27)."""
    harness = StoreHarness()
    thing = collection()
    taken: list[int] = []

    def create(view: QueryView) -> None:
        taken.append(view.free_id(thing.id))
        view.put(thing, taken[-1], {}, None)

    for _ in range(3):
        harness.ids = IdSource(7)
        harness.run(create)
    assert 3 == len(set(taken))


def test_generated_ids_skip_stored_and_buffered_documents_and_join_the_read_set() -> None:
    harness, thing = StoreHarness(), collection()
    for doc_id in (3, 4, 8):
        harness.run(put_document(thing, doc_id, {}))
    harness.run(delete_document(thing, 4))
    candidates = iter([1, 2, 3, 4, 5, 6, 7, 8, 9, 3, 10])
    harness.ids = Mock(generate=lambda _: next(candidates))
    view = harness.view()
    view.put(thing, 6, {}, None)

    taken = [view.free_id(thing.id) for _ in range(6)]

    assert [1, 2, 5, 7, 9, 10] == taken
    assert {keys.document_prefix(0, thing.id, doc_id) for doc_id in taken} <= view.reads().points


def test_generated_ids_increase_strictly() -> None:
    view = StoreHarness().view()
    ids = [view.new_id() for _ in range(3000)]
    assert all(one < other for one, other in pairwise(ids))
    assert {7} == {doc_id % 1024 for doc_id in ids}
