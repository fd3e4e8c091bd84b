"""Tests for the overlay that forms the tip: the applied state plus all later log entries."""

from unittest import mock

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.model.codec import (
    DisableWrites,
    EnableWrites,
    HashPoint,
    Payload,
    RaiseCeiling,
    RemoveVersions,
    RequestId,
    Transaction,
)
from faunadb.store.replicated.idempotency import RequestTable
from faunadb.store.replicated.overlay import RECENT_KEYS_MAX, ConflictWindow, Overlay
from faunadb.store.writes.effects import Effects, ReadSet, conflicts
from support.effort import examples
from support.store import StoreHarness, collection, delete_document, put_document

COLL = collection(("by_n", [], ["n"]))
REQUEST = RequestId(2_000_000_000_000_000, b"n" * 16)
small_keys = st.sampled_from([bytes((97 + number,)) + b"12345678" for number in range(6)])


@settings(max_examples=examples(60), deadline=None)
@given(
    st.lists(st.tuples(st.integers(1, 4), st.one_of(st.none(), st.integers(0, 3))), max_size=8),
    st.lists(st.integers(1, 3), max_size=4),
    st.sampled_from([0, 3, 7, RECENT_KEYS_MAX]),
)
def test_tip_is_independent_of_apply_progress(
    operations: list[tuple[int, int | None]], batches: list[int], recent_keys_max: int
) -> None:
    harness = StoreHarness()
    with mock.patch("faunadb.store.replicated.overlay.RECENT_KEYS_MAX", recent_keys_max):
        for doc_id, number in operations:
            if number is None:
                harness.run(delete_document(COLL, doc_id), apply=False)
            else:
                harness.run(put_document(COLL, doc_id, {"n": number}), apply=False)
    snapshots = []
    for batch in [*batches, None]:
        with harness.kv.read() as reader:
            tip = harness.overlay.over(reader)
            for reverse in (False, True):
                pairs = list(tip.scan(b"d", b"j", reverse=reverse))
                snapshots.append(sorted(pairs))
                assert sorted(pairs, reverse=reverse) == pairs
            assert all(value == tip.get(key) for key, value in pairs)
            assert all(pair == tip.first(pair[0], b"j") for pair in pairs)
            assert tip.get(b"dx") is None
            assert pairs[:1] == list(tip.scan(pairs[0][0], None))[:1] if pairs else True
        harness.apply(batch)
    with harness.kv.read() as reader:
        assert [sorted(reader.scan(b"d", b"j"))] * len(snapshots) == snapshots
    assert 0 == len(harness.overlay)


@pytest.mark.parametrize("is_staged", [False, True])
@pytest.mark.parametrize("later_count", [0, 3, RECENT_KEYS_MAX + 1, 9 * RECENT_KEYS_MAX])
def test_pruning_a_large_transaction_keeps_the_later_writes(
    later_count: int, *, is_staged: bool
) -> None:
    harness = StoreHarness()
    overlay = Overlay(harness.machine.record)
    first, ts = overlay.last_index + 1, overlay.last_ts + 1
    large = tuple((b"x%05d-first..." % n, b"1") for n in range(5 * RECENT_KEYS_MAX))
    later = tuple((b"x%05d-second.." % n, b"2") for n in range(later_count))
    overlay.append((9, first), Transaction(ts, ts, large))
    if is_staged:
        overlay.stage(later)
        overlay.prune(first)
    overlay.append((9, first + 1), Transaction(ts + 1, ts + 1, later))

    with harness.kv.read() as reader:
        tip = overlay.over(reader)
        overlay.prune(first)
        assert later == tuple(tip.scan(b"x", b"y"))
        assert tip.get(large[0][0]) is None


def test_disable_writes_takes_effect_at_tip() -> None:
    """A recovered incarnation accepts no client writes until they are enabled again."""
    harness = StoreHarness()
    overlay = Overlay(harness.machine.record)
    overlay.load([((3, 1), EnableWrites()), ((3, 2), DisableWrites())])

    assert not overlay.open_for_clients


def test_new_leader_loads_inherited_entries() -> None:
    """Their writes, request IDs, timestamps, ceilings and `EnableWrites` all take effect."""
    old = StoreHarness()
    old.apply()
    new = Overlay(old.machine.record)
    write = Transaction(50, 900, ((b"d12345678", b"x"),), REQUEST)
    payloads: list[Payload | None] = [None, write, RaiseCeiling(950), HashPoint()]
    payloads += [EnableWrites(), RemoveVersions(1)]
    new.load(((3, number + 1), payload) for number, payload in enumerate(payloads))
    with old.kv.read() as reader:
        assert ((3, 6), 50, 950, True) == (
            new.last,
            new.last_ts,
            new.ceiling,
            new.open_for_clients,
        )
        found = new.find_request(RequestTable(reader), REQUEST)
        assert found is not None
        assert 50 == found.ts
        assert b"x" == new.over(reader).get(b"d12345678")
        assert not new.window.covers(5)
        assert new.window.covers(6)
        new.prune(2)
        assert new.find_request(RequestTable(reader), REQUEST) is None
        assert new.over(reader).get(b"d12345678") is None


def test_out_of_order_append_fails_assertion() -> None:
    """Covers an index gap, a lower term and a repeated timestamp."""
    for invalid_id in ((1, 3), (0, 2)):
        overlay = Overlay(StoreHarness().machine.record)
        overlay.append((1, 1), None)
        with pytest.raises(AssertionError, match=r"consecutive|must not decrease"):
            overlay.append(invalid_id, None)
    overlay = Overlay(StoreHarness().machine.record)
    overlay.append((1, 1), Transaction(5, 5, (), REQUEST))
    with pytest.raises(AssertionError, match="timestamps"):
        overlay.append((1, 2), Transaction(5, 5, ()))


def test_duplicate_request_from_a_stale_leader_does_not_stop_the_next_leader() -> None:
    overlay = Overlay(StoreHarness().machine.record)
    overlay.load([((1, index), Transaction(index, index, (), REQUEST)) for index in (1, 2)])

    overlay.prune(2)

    assert 0 == len(overlay)


@settings(max_examples=examples(200), deadline=None)
@given(
    st.lists(st.lists(small_keys, max_size=3), max_size=8),
    st.integers(0, 8),
    st.frozensets(small_keys, max_size=2),
    st.lists(st.tuples(small_keys, small_keys), max_size=4),
)
def test_conflict_window_matches_brute_force_comparison(
    entries: list[list[bytes]],
    base: int,
    points: frozenset[bytes],
    ranges: list[tuple[bytes, bytes]],
) -> None:
    window, reads = ConflictWindow(0), ReadSet(points, tuple(ranges))
    for number, written in enumerate(entries):
        window.record(number + 1, written)
    later = [prefix for written in entries[base:] for prefix in written]
    overlapping = [
        p for p in later if p in points or any(start <= p < end for start, end in ranges)
    ]
    assert bool(overlapping) == conflicts(reads, later) == window.conflicts(reads, base)


def test_conflict_check_is_not_quadratic() -> None:
    """A bulk load with a unique constraint reads one range per document and must not delay
    heartbeats.
    """
    compared = 0

    class Counted(bytes):
        def __lt__(self, other: bytes) -> bool:
            nonlocal compared
            compared += 1
            return super().__lt__(other)

    window, count = ConflictWindow(0), 1024
    for number in range(count):
        window.record(number + 1, [Counted(b"%04dc" % number)])
    ranges = tuple((b"%04da" % number, b"%04db" % number) for number in range(count))

    assert not window.conflicts(ReadSet(frozenset(), ranges), 0)
    assert count <= compared <= count * (count.bit_length() + 1)


@pytest.mark.parametrize("pruned", [1, 9])
def test_overlay_stays_sorted_after_pruning(pruned: int) -> None:
    harness = StoreHarness()
    overlay = Overlay(harness.machine.record)
    pairs = [(b"d%012d" % (7 * number % 10), b"x") for number in range(10)]
    for index, pair in enumerate(pairs, 1):
        overlay.append((1, index), Transaction(index, index, (pair,)))
    remaining = sorted(pairs[pruned:])
    with harness.kv.read() as reader:
        tip = overlay.over(reader)
        overlay.prune(pruned)
        assert remaining == list(tip.scan(b"d", b"e"))
        assert remaining[::-1] == list(tip.scan(b"d", b"e", reverse=True))
        assert remaining[0] == tip.first(b"d", b"e")
        assert tip.first(b"d", remaining[0][0]) is None


def test_conflict_window_evicts_oldest_entries_at_byte_limit() -> None:
    window = ConflictWindow(0, bytes_max=1000)
    for index in range(1, 20):
        window.record(index, [b"same", bytes((index,)) * 20])
    assert 0 < window.start < 19
    assert not window.covers(window.start - 1)
    assert window.conflicts(ReadSet(frozenset({b"same"})), 18)
    assert not window.conflicts(ReadSet(frozenset({b"same"})), 19)
    assert sum(len(prefixes) for _, prefixes, _ in window._entries) < 10
    with pytest.raises(AssertionError):
        window.conflicts(ReadSet(), 0)


def test_effects_round_trip_through_msgpack() -> None:
    """A worker process sends them as bytes, including transaction time placeholders."""
    view = StoreHarness().view()
    view.put(collection(("by_ts", ["ts"], [])), 1, {"n": 1}, None)
    effects = view.effects((1, 5), 1)
    assert effects.deferred
    encoded = msgspec.msgpack.encode(effects)
    assert effects == msgspec.msgpack.decode(encoded, type=Effects)
