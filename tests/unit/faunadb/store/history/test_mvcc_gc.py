"""Tests that garbage collection removes only versions that no retained snapshot can see."""

from random import Random
from unittest import mock

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from faunadb.model.codec import RemoveVersions
from faunadb.model.values import Fields, Time
from faunadb.state_machine import describe
from faunadb.store.history import mvcc_gc
from faunadb.store.history.mvcc_gc import (
    QUERY_US_MAX,
    SPAN_BYTES_MAX,
    SWEEP_PAUSE_US,
    VISITED_BYTES_MAX,
    VISITED_KEYS_MAX,
    RemovalPlanner,
)
from faunadb.store.horizon import DAY_US, HISTORY_MIN_US
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.schema import SchemaCache
from support.effort import examples
from support.store import (
    StoreHarness,
    compute_state_hash,
    delete_document,
    next_index_id,
    put_document,
)

MINUTE_US = 60_000_000
# the history period plus the longest query that may read it
RETENTION_US = HISTORY_MIN_US + QUERY_US_MAX


def live_versions(harness: StoreHarness, at: int) -> list[tuple[bytes, bytes]]:
    with harness.kv.read() as reader:
        found = mvcc.scan_newest(reader, keys.DOCUMENTS, keys.successor(keys.INDEXES), at)
        return [(version.prefix, version.raw) for version in found if version.live_at(at)]


Operation = tuple[int, int | None, int | None]  # A document, its number or a deletion, and a TTL.
operations = st.lists(
    st.tuples(
        st.integers(1, 3),
        st.one_of(st.none(), st.integers(0, 2)),
        st.one_of(st.none(), st.integers(1, 30)),
    ),
    max_size=12,
)


def write_history(history: list[Operation], horizon: int) -> tuple[StoreHarness, list[int]]:
    """Return a state, and the times to read it at. The first is `horizon` after its creation."""
    harness = StoreHarness()
    coll = harness.define(1024, {"name": "Thing", "indexes": {"by_n": {"terms": ["n"]}}})
    times = [harness.now_us + horizon]
    for doc_id, number, ttl in history:
        until = None if ttl is None else Time.from_micros(harness.now_us + ttl)
        if number is None:
            harness.run(delete_document(coll, doc_id))
        else:
            harness.run(put_document(coll, doc_id, {"n": number}, until))
        times.append(max(harness.now_us, times[0]))
    return harness, [*times, times[0] + 10_000]


def sweep(planned_on: StoreHarness, horizon_us: int, keys_max: int) -> list[RemoveVersions]:
    """Plan and apply one sweep with slices of `keys_max` keys, and return its commands."""
    planner, commands = make_planner(planned_on), []
    with mock.patch.object(mvcc_gc, "VISITED_KEYS_MAX", keys_max):
        for _ in range(100):
            with planned_on.kv.read() as reader:
                command = planner.next(reader, horizon_us + RETENTION_US)
            if command is not None:
                commands.append(command)
                planned_on.append(command)
                planned_on.apply()
    return commands


@settings(max_examples=examples(100), deadline=None)
@given(operations, st.integers(0, 30), st.integers(1, 40))
@example([(1, 0, None), (1, None, None), (2, 0, None)], 9, 1)
def test_removal_preserves_snapshots_from_horizon_on(
    history: list[Operation], horizon: int, keys_max: int
) -> None:
    """One sweep also removes everything else."""
    harness, times = write_history(history, horizon)
    before = [live_versions(harness, time) for time in times]

    sweep(harness, times[0], keys_max)

    assert before == [live_versions(harness, time) for time in times]
    old = [key for key in harness.kv.pairs if key[:1] in b"di" and keys.key_ts(key) <= times[0]]
    assert len(before[0]) == len(old)
    with harness.kv.read() as reader:
        assert compute_state_hash(reader) == describe(reader).state_hash


@settings(max_examples=examples(100), deadline=None)
@given(operations, st.integers(0, 30), st.integers(1, 40), st.sets(st.integers(0, 30)))
@example([(1, 0, None), (1, None, None)], 30, 40, {1})
def test_stale_planner_changes_no_read_of_a_healthy_state(
    history: list[Operation], horizon: int, keys_max: int, lost: set[int]
) -> None:
    """The leader lacks any of the versions of the collection and its index."""
    healthy, times = write_history(history, horizon)
    stale, _ = write_history(history, horizon)
    data = [key for key in stale.kv.pairs if key[:1] in b"di" and keys.key_owner(key)[1] >= 1024]
    for key in [key for number, key in enumerate(data) if number in lost]:
        del stale.kv.pairs[key]
    before = [live_versions(healthy, time) for time in times]

    for command in sweep(stale, times[0], keys_max):
        healthy.append(command)
        healthy.apply()
        assert before == [live_versions(healthy, time) for time in times]


def run_planner(harness: StoreHarness, planner: RemovalPlanner, rounds: int) -> int:
    """Run the planner for `rounds` rounds and return the number of removals that it issued."""
    commands = 0
    for _ in range(rounds):
        with harness.kv.read() as reader:
            command = planner.next(reader, harness.now_us)
        if command is not None:
            assert sum(map(len, command.versions)) <= SPAN_BYTES_MAX
            assert removed_count(harness, command) <= VISITED_KEYS_MAX
            commands += 1
    return commands


def removed_count(harness: StoreHarness, command: RemoveVersions) -> int:
    """Apply a command and return the number of pairs that it has removed."""
    before = len(harness.kv.pairs)
    harness.append(command)
    harness.apply()
    return before - len(harness.kv.pairs)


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

    assert {(0, 1025)} == {keys.key_owner(each.versions[0]) for each in removals if each}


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
            assert removed_count(harness, command) <= 2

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


def test_dropped_data_is_removed_only_after_its_definitions_are_verified() -> None:
    """The collection looks dropped until the page with its definition has been read again."""
    harness, requests = StoreHarness(), []
    harness.run(put_document(harness.define(1024, {"name": "Thing"}), 1, {}))
    intact = harness.kv.pairs.copy()
    lost = [key for key in intact if not key.startswith((b"m", keys.collection_prefix(0, 1024)))]
    for key in lost:
        del harness.kv.pairs[key]
    harness.now_us += DAY_US
    planner = RemovalPlanner(SchemaCache().at, lambda *request: requests.append(request))

    assert 0 == run_planner(harness, planner, 10)
    ((prefixes, done),) = requests
    assert all(key.startswith(tuple(prefixes)) for key in lost)
    harness.kv.pairs = intact
    done()
    assert 0 == run_planner(harness, planner, 10)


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


@pytest.mark.slow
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


@pytest.mark.slow
def test_slices_of_large_documents_are_bounded_by_bytes() -> None:
    """Reading 1,000 large documents at once takes seconds and would cost the leadership."""
    harness, slice_sizes = StoreHarness(), []
    large: Fields = {"data": Random(1).randbytes(VISITED_BYTES_MAX // 3)}
    coll = harness.define(1024, {"name": "Thing"})
    for number in range(30):
        for _ in range(2):
            harness.run(put_document(coll, number, large), apply=False)
    harness.apply()
    harness.now_us += RETENTION_US + MINUTE_US
    planner = make_planner(harness)
    for _ in range(40):
        with harness.kv.read() as reader:
            command = planner.next(reader, harness.now_us)
        if command is not None:
            slice_sizes.append(removed_count(harness, command))

    assert 30 == versions(harness, 1024)
    assert max(slice_sizes) <= 2


def test_commands_for_long_keys_are_bounded_by_bytes() -> None:
    harness = StoreHarness()
    indexes = {"by_text": {"values": [{"field": "text"}]}}
    coll = harness.define(1024, {"name": "Thing", "indexes": indexes})
    for number in range(200):
        harness.run(put_document(coll, number, {"text": "x" * 600}), apply=False)
        harness.run(delete_document(coll, number), apply=False)
    harness.apply()
    harness.now_us += RETENTION_US + MINUTE_US

    assert 3 < run_planner(harness, make_planner(harness), 20)
    assert not any(key.startswith(keys.INDEXES) for key in harness.kv.pairs)


@pytest.mark.slow
def test_long_history_is_removed_from_its_oldest_end() -> None:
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
