"""Tests for listing changes in order from stored history, applied writes and the change cache."""

import random
from collections.abc import Iterable

import pytest

from faunadb.store.history import changes as subject
from faunadb.store.history.change_cache import (
    BATCH_KEYS_MAX,
    IDLE_TRANSACTIONS_MAX,
    KEYS_MAX,
    ChangeCache,
)
from faunadb.store.history.changes import (
    BEGINNING,
    ORDINAL_MAX,
    Change,
    EventPosition,
    KeyRange,
    changes_in,
    changes_since,
    collection_key_range,
    document_key_range,
)
from faunadb.store.keyspace.keys import document_prefix, suffix
from support.store.memory import MemoryKeyValue

KEY_RANGE = collection_key_range(0, 1024)
LAST = 100


def key(ts: int, doc_id: int, coll: int = 1024) -> bytes:
    return document_prefix(0, coll, doc_id) + suffix(ts)


def history(seed: int) -> dict[int, list[bytes]]:
    """Return the keys written at each timestamp by random transactions on two collections."""
    rng = random.Random(seed)
    return {
        ts: [
            key(ts, doc_id, coll)
            for coll in (1024, 1025)
            for doc_id in rng.sample(range(9), rng.randrange(6))
        ]
        for ts in range(1, LAST + 1)
    }


def from_history(
    written: dict[int, list[bytes]], after: EventPosition, through: int
) -> list[Change]:
    kv = MemoryKeyValue()
    with kv.write() as writer:
        writer.put_many((each, b"\0") for keys in written.values() for each in keys)
    found: list[Change] = []
    with kv.read() as reader:
        while True:
            batch, complete = changes_since(reader, KEY_RANGE, after, through, lambda _: None)
            found += batch
            if complete:
                return found
            after = batch[-1].position


def from_cache(cache: ChangeCache, after: EventPosition, through: int) -> list[Change]:
    found: list[Change] = []
    complete = False
    while not complete:
        page = cache.changes(KEY_RANGE, after, LAST, through, lambda _: None)
        assert page is not None
        batch, complete = page
        found += batch
        after = batch[-1].position if batch else after
    return found


def test_history_live_changes_and_cache_agree() -> None:
    """All three return the same changes and positions from any starting position."""
    written = history(1)
    cache = ChangeCache()
    assert cache.changes(KEY_RANGE, BEGINNING, 0, LAST, lambda _: None) is None
    for ts, keys in written.items():
        cache.applied(ts, [(each, b"\0") for each in keys])
    for after in (
        EventPosition(0, ORDINAL_MAX),
        EventPosition(7, 1),
        EventPosition(50, 0),
        EventPosition(99, ORDINAL_MAX),
    ):
        live = [
            change
            for ts, keys in written.items()
            if after.ts <= ts <= 90
            for change in changes_in(ts, sorted_within(KEY_RANGE, keys), after)
        ]
        assert live == from_history(written, after, 90)
        assert live == from_cache(cache, after, 90)


def test_document_has_ordinal_of_its_first_key() -> None:
    """Every key takes an ordinal, but each document is reported once."""
    one = [(5, b"i" + bytes(8) + position + (doc_id).to_bytes(8, "big") + suffix(5))
           for position, doc_id in ((b"a", 1), (b"b", 2), (b"c", 1), (b"d", 3))]  # fmt: skip

    assert [Change(5, 0, 1), Change(5, 1, 2), Change(5, 3, 3)] == (
        subject.assign_ordinals(one, BEGINNING)
    )


@pytest.mark.slow
def test_long_history_is_scanned_in_batches_without_gaps() -> None:
    """A transaction is never split, even if it is larger than a batch."""
    count = subject.SCAN_BATCH_MAX
    written = {
        1: [key(1, 7)],
        2: [key(2, doc_id) for doc_id in range(count + 5)],
        3: [key(3, doc_id) for doc_id in range(10)],
    }
    found = from_history(written, BEGINNING, 3)

    assert 1 + count + 5 + 10 == len(found)
    assert found == sorted(set(found))


def sorted_within(key_range: KeyRange, written: Iterable[bytes]) -> list[bytes]:
    return sorted(each for each in written if key_range.start <= each < key_range.end)


def test_document_key_range_excludes_neighbours() -> None:
    written = [key(9, doc_id) for doc_id in (6, 7, 8)]

    assert [key(9, 7)] == sorted_within(document_key_range(0, 1024, 7), written)


@pytest.mark.slow
def test_change_cache_is_bounded() -> None:
    cache = ChangeCache()
    cache.changes(KEY_RANGE, BEGINNING, 0, 0, lambda _: None)
    many = [(key(1, doc_id), b"\0") for doc_id in range(KEYS_MAX)]
    cache.applied(1, many)
    assert cache.changes(KEY_RANGE, EventPosition(0, ORDINAL_MAX), 1, 1, lambda _: None) is not None
    cache.applied(2, [(key(2, 5), b"\0")])

    assert cache.changes(KEY_RANGE, EventPosition(0, ORDINAL_MAX), 2, 2, lambda _: None) is None
    assert [Change(2, 0, 5)] == from_cache(cache, EventPosition(1, ORDINAL_MAX), 2)


def test_cost_of_cached_page_is_proportional_to_its_size() -> None:
    """The backlog does not matter, and a page can start inside a large transaction."""
    cache, costs = ChangeCache(), list[int]()
    cache.changes(KEY_RANGE, BEGINNING, 0, 0, lambda _: None)
    cache.applied(1, [(key(1, doc_id), b"\0") for doc_id in range(3 * BATCH_KEYS_MAX)])
    for ts in range(2, 5000):
        cache.applied(ts, [(key(ts, 7), b"\0"), (b"elsewhere", b"\0")])

    page = cache.changes(KEY_RANGE, EventPosition(2000, ORDINAL_MAX), LAST, 5000, costs.append)
    assert page is not None
    assert (BATCH_KEYS_MAX, False) == (len(page[0]), page[1])
    assert sum(costs) < 4 * BATCH_KEYS_MAX
    assert 4998 + 3 * BATCH_KEYS_MAX - 251 == len(from_cache(cache, EventPosition(1, 250), 5000))


@pytest.mark.slow
def test_change_cache_is_inactive_without_readers() -> None:
    """It keeps nothing before the first request, or long after the last."""
    cache = ChangeCache()
    cache.applied(1, [(key(1, 1), b"\0")])
    assert cache.changes(KEY_RANGE, EventPosition(0, ORDINAL_MAX), 1, 1, lambda _: None) is None
    for ts in range(2, IDLE_TRANSACTIONS_MAX + 3):
        cache.applied(ts, [])
    assert cache.changes(KEY_RANGE, EventPosition(1, ORDINAL_MAX), ts, ts, lambda _: None) is None
