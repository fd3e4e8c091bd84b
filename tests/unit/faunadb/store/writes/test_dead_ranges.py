"""Tests for the cache of key ranges without live versions."""

from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.store.keyspace import keys
from faunadb.store.writes.dead_ranges import RANGES_MAX, DeadRanges, StoredDeadRanges
from support.effort import examples

IDS = st.integers(0, 20)


def prefix(doc_id: int) -> bytes:
    return keys.document_prefix(0, 1024, doc_id)


def scanned(ranges: DeadRanges, first: int, last: int) -> list[int]:
    """Return the IDs in [first, last] that a scan of the gaps would visit, in its order."""
    gaps = ranges.gaps(prefix(first), keys.after(prefix(last)))
    ids = range(last + 5)
    return [n for low, high in gaps for n in ids if low <= prefix(n) + keys.suffix(1) < high]


@settings(max_examples=examples(200), deadline=None)
@given(st.lists(st.one_of(IDS, st.tuples(IDS, IDS))), st.tuples(IDS, IDS))
def test_gaps_match_set_of_dead_ids(
    steps: list[int | tuple[int, int]], scan: tuple[int, int]
) -> None:
    """A step adds a range of dead IDs or writes one ID."""
    ranges, dead = DeadRanges(), set[int]()
    for step in steps:
        if isinstance(step, int):
            ranges.written([prefix(step)])
            dead.discard(step)
        else:
            ranges.add(prefix(min(step)), keys.after(prefix(max(step))))
            dead.update(range(min(step), max(step) + 1))

    first, last = sorted(scan)
    assert [n for n in range(first, last + 1) if n not in dead] == scanned(ranges, first, last)


def test_full_cache_stays_bounded_and_hides_no_write() -> None:
    ranges, written = DeadRanges(), range(1, 3 * RANGES_MAX, 2)
    ranges.add(prefix(0), prefix(4 * RANGES_MAX))

    ranges.written(map(prefix, written))

    assert RANGES_MAX == len(ranges)
    assert all(ranges.gaps(prefix(n), keys.after(prefix(n))) for n in written)
    ranges.add(prefix(5 * RANGES_MAX), prefix(6 * RANGES_MAX))
    assert 1 == len(ranges)


def test_ranges_of_a_read_do_not_hold_for_an_earlier_snapshot() -> None:
    stored = StoredDeadRanges(last_ts=5)

    stored.add([(b"a", b"b")], 10)

    assert stored.at(9) is None
    assert stored.at(10)
