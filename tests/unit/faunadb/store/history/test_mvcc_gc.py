"""Tests that garbage collection removes only versions that no retained snapshot can see."""

from hypothesis import example, given, settings
from hypothesis import strategies as st

from faunadb.model.codec import RemoveVersions
from faunadb.model.values import Time
from faunadb.state_machine import describe
from faunadb.store.history.mvcc_gc import (
    QUERY_US_MAX,
    SWEEP_PAUSE_US,
    VISITED_BYTES_MAX,
    VISITED_KEYS_MAX,
    RemovalPlanner,
)
from faunadb.store.horizon import DAY_US, HISTORY_MIN_US
from faunadb.store.keyspace import keys, mvcc
from support.store import (
    StoreHarness,
    collection,
    compute_state_hash,
    delete_document,
    next_index_id,
    put_document,
)

COLL = collection(("by_n", ["n"], ["n"]))
MINUTE_US = 60_000_000
# the history period plus the longest query that may read it
RETENTION_US = HISTORY_MIN_US + QUERY_US_MAX


def live_versions(harness: StoreHarness, at: int) -> list[tuple[bytes, bytes]]:
    with harness.kv.read() as reader:
        found = mvcc.scan_newest(reader, keys.DOCUMENTS, keys.successor(keys.INDEXES), at)
        return [(version.prefix, version.raw) for version in found if version.live_at(at)]


@settings(max_examples=150, deadline=None)
@given(
    st.lists(
        st.tuples(
            st.integers(1, 3),
            st.one_of(st.none(), st.integers(0, 2)),
            st.one_of(st.none(), st.integers(1, 30)),
        ),
        max_size=12,
    ),
    st.integers(0, 30),
    st.integers(1, 40),
)
@example([(1, 0, None), (1, None, None)], 4, 1)
def test_removal_preserves_snapshots_from_horizon_on(
    operations: list[tuple[int, int | None, int | None]], horizon: int, keys_max: int
) -> None:
    harness = StoreHarness()
    times = []
    for doc_id, number, ttl in operations:
        until = None if ttl is None else Time.from_micros(harness.now_us + ttl)
        if number is None:
            harness.run(delete_document(COLL, doc_id))
        else:
            harness.run(put_document(COLL, doc_id, {"n": number}, until))
        times.append(harness.now_us)
    at = 2_000_000_000_000_000 + horizon
    later = [at, *(time for time in times if time >= at), at + 10_000]
    before = [live_versions(harness, time) for time in later]
    for _ in range(60):
        harness.append(RemoveVersions(keys.DOCUMENTS, b"j", at, keys_max))
        harness.apply()
    assert before == [live_versions(harness, time) for time in later]
    with harness.kv.read() as reader:
        assert compute_state_hash(reader) == describe(reader).state_hash
        if keys_max == 40:
            for key, raw in reader.scan(keys.DOCUMENTS, b"j"):
                assert keys.key_ts(key) > at or mvcc.is_live(raw, at)


def run_planner(harness: StoreHarness, planner: RemovalPlanner, rounds: int) -> int:
    """Run the planner for `rounds` rounds and return the number of removals that it issued."""
    commands = 0
    for _ in range(rounds):
        with harness.kv.read() as reader:
            command = planner.next(reader, harness.now_us)
        if command is not None:
            assert command.keys_max == VISITED_KEYS_MAX, "the documents are small"
            harness.append(command)
            harness.apply()
            commands += 1
    return commands


def make_planner(harness: StoreHarness) -> RemovalPlanner:
    return RemovalPlanner(harness.schemas.at)


def versions(harness: StoreHarness, coll: int) -> int:
    head = keys.collection_prefix(0, coll)
    return sum(key.startswith(head) for key in harness.kv.pairs)


def test_history_is_removed_only_after_retention_period() -> None:
    """The period is 15 minutes plus the collection's `history_days`. The current version stays."""
    harness = StoreHarness()
    short = harness.define(1024, {"name": "Short", "indexes": {"by_n": {"terms": ["n"]}}})
    long = harness.define(1025, {"name": "Long", "history_days": 1})
    for number in range(4):
        harness.run(put_document(short, 1, {"n": number}))
        harness.run(put_document(long, 1, {"n": number}))
    planner = make_planner(harness)
    harness.now_us += RETENTION_US - MINUTE_US
    assert 0 == run_planner(harness, planner, 10)
    harness.now_us += 2 * MINUTE_US
    assert 0 < run_planner(harness, planner, 10)
    assert (1, 4) == (versions(harness, 1024), versions(harness, 1025))
    assert 1 == sum(key.startswith(keys.INDEXES) for key in harness.kv.pairs)
    harness.now_us += DAY_US
    assert 0 < run_planner(harness, planner, 10)
    assert (1, 1) == (versions(harness, 1024), versions(harness, 1025))
    assert 0 == run_planner(harness, planner, 20)
    assert {"n": 3} == getattr(harness.view().get(1025, 1), "data", None)


def test_sweep_does_not_follow_new_documents_forever() -> None:
    harness = StoreHarness()
    growing, later = harness.define(1024, {"name": "A"}), harness.define(1025, {"name": "B"})
    for number in range(2):
        harness.run(put_document(later, 1, {"n": number}))
    harness.now_us += RETENTION_US + MINUTE_US
    planner, removals = make_planner(harness), []

    for doc_id in range(1, 100):  # Three new documents for each slice of two keys.
        harness.run(put_document(growing, doc_id, {}))
        if doc_id % 3 == 0:
            with harness.kv.read() as reader:
                removals.append(planner.next(reader, harness.now_us, is_late=lambda: True))

    assert [keys.collection_prefix(0, 1025)] == [each.start for each in removals if each][:1]


def test_slow_disk_shortens_slices_but_collection_finishes() -> None:
    """Reading 1,000 keys from a slow disk could block the leader until it loses leadership."""
    harness = StoreHarness()
    coll = harness.define(1024, {"name": "Thing"})
    for number in range(12):
        harness.run(put_document(coll, 1 + number % 3, {"n": number}))
    harness.run(delete_document(coll, 2))
    harness.now_us += RETENTION_US
    planner, before = make_planner(harness), live_versions(harness, harness.now_us)
    for _ in range(200):
        harness.now_us += SWEEP_PAUSE_US
        with harness.kv.read() as reader:
            command = planner.next(reader, harness.now_us, is_late=lambda: True)
        if command is not None:
            assert 2 == command.keys_max
            harness.append(command)
            harness.apply()

    assert before == live_versions(harness, harness.now_us)
    assert 2 == versions(harness, 1024)


def test_dropped_collection_is_removed_completely() -> None:
    """Its documents and index entries are removed after 15 minutes, which frees their IDs."""
    harness = StoreHarness()
    coll = harness.define(1024, {"name": "Thing", "indexes": {"by_n": {"terms": ["n"]}}})
    harness.run(lambda view: view.put(coll, 1, {"n": 1}, None))
    harness.run(lambda view: view.catalog.delete_definition(1, 1024))
    planner = make_planner(harness)
    assert 0 == run_planner(harness, planner, 10)
    harness.now_us += RETENTION_US + MINUTE_US
    run_planner(harness, planner, 10)
    assert not [key for key in harness.kv.pairs if key[:1] in b"di" and b"\x04\x00" == key[7:9]]
    assert 0 == versions(harness, 1024)
    assert 32768 == next_index_id(harness.view())


def test_query_started_before_drop_can_read_collection_and_index() -> None:
    harness = StoreHarness()
    indexes = {"by_n": {"terms": ["n"]}}
    coll = harness.define(1024, {"name": "Thing", "indexes": indexes})
    other = harness.define(1025, {"name": "Other", "indexes": indexes})
    for each in (coll, other):
        harness.run(put_document(each, 1, {"n": 1}))
    harness.now_us += DAY_US
    start_us = harness.now_us
    before = live_versions(harness, start_us)
    harness.run(lambda view: view.catalog.delete_definition(1, 1024))
    harness.define(1025, {"name": "Other"})
    planner = make_planner(harness)
    harness.now_us += RETENTION_US - MINUTE_US
    run_planner(harness, planner, 20)
    assert before == live_versions(harness, start_us)
    harness.now_us += 2 * MINUTE_US
    run_planner(harness, planner, 20)
    assert 0 == versions(harness, 1024)
    assert 0 == sum(key.startswith(keys.INDEXES) for key in harness.kv.pairs)


def test_many_versions_of_one_document_are_removed_in_slices() -> None:
    harness = StoreHarness()
    coll = harness.define(1024, {"name": "Thing"})
    for number in range(2500):
        harness.run(put_document(coll, 1, {"n": number}), apply=False)
    harness.run(put_document(coll, 2, {"n": 0}), apply=False)
    harness.run(put_document(coll, 2, {"n": 1}), apply=False)
    harness.apply()
    harness.now_us += RETENTION_US + MINUTE_US
    planner = make_planner(harness)
    run_planner(harness, planner, 20)
    assert 0 == run_planner(harness, planner, 5), "the planner pauses after a sweep"
    harness.now_us += SWEEP_PAUSE_US
    run_planner(harness, planner, 20)
    assert 2 == versions(harness, 1024)


def test_slices_of_large_documents_are_bounded_by_bytes() -> None:
    """Reading 1,000 large documents at once takes seconds and would cost the leadership."""
    harness, slice_sizes = StoreHarness(), []
    coll = harness.define(1024, {"name": "Thing"})
    for number in range(30):
        for text in ("old", "new"):
            large = {"text": text * (VISITED_BYTES_MAX // 9)}
            harness.run(put_document(coll, number, large), apply=False)
    harness.apply()
    harness.now_us += RETENTION_US + MINUTE_US
    planner = make_planner(harness)
    for _ in range(40):
        with harness.kv.read() as reader:
            command = planner.next(reader, harness.now_us)
        if command is not None and command.start < keys.INDEXES:
            slice_sizes.append(command.keys_max)
            harness.append(command)
            harness.apply()

    assert 30 == versions(harness, 1024)
    assert set(slice_sizes) <= {2, 3, 4, VISITED_KEYS_MAX}
    assert VISITED_KEYS_MAX not in slice_sizes[:-1]


def test_tombstone_outlives_versions_it_hides() -> None:
    """A slice that ends among the hidden versions must not make them visible again."""
    harness = StoreHarness()
    coll = harness.define(1024, {"name": "Thing"})
    for number in range(VISITED_KEYS_MAX + 500):
        harness.run(put_document(coll, 1, {"n": number}), apply=False)
    harness.run(delete_document(coll, 1), apply=False)
    harness.apply()
    harness.now_us += RETENTION_US + MINUTE_US
    planner, before = make_planner(harness), live_versions(harness, harness.now_us)
    for _ in range(10):
        run_planner(harness, planner, 1)
        assert before == live_versions(harness, harness.now_us)
    assert 0 == versions(harness, 1024)


def test_empty_state_needs_no_removal() -> None:
    harness = StoreHarness()
    assert 0 == run_planner(harness, make_planner(harness), 3)
