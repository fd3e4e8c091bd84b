"""Tests for the in-memory Raft log and its tracking of synced entries.

Safety rules are numbered as in docs/internals/safety.md.
"""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.raft.entries import NO_ENTRY, Entry, EntryId, EntryKind, Index, Term
from faunadb.raft.log import READY_ENTRIES_MAX, LogSlice, RaftLog
from support.effort import examples


def entry(term: int, index: int, payload: bytes = b"x") -> Entry:
    return Entry.make(Term(term), Index(index), EntryKind.DATA, payload)


def log(*terms: int, base: EntryId = NO_ENTRY, commit: int = 0) -> RaftLog:
    """Make a log whose entries after `base` have these terms."""
    entries = [entry(term, base.index + n) for n, term in enumerate(terms, 1)]
    return RaftLog(base, entries, commit=Index(max(commit, base.index)))


def id_(term: int, index: int) -> EntryId:
    return EntryId(Term(term), Index(index))


def test_term_is_known_from_base_to_last_entry() -> None:
    raft_log = log(4, 5, base=id_(3, 7))

    assert [None, 3, 4, 5, None] == [raft_log.term_at(index) for index in range(6, 11)]
    assert raft_log.has(id_(3, 7))
    assert not raft_log.has(id_(3, 8))


@pytest.mark.parametrize(
    ("prev", "expected"),
    [
        ((9, 3), (2, 3)),  # the logs may match up to that index
        ((2, 9), (2, 4)),  # the log is shorter, and its entry of term 5 cannot match
        ((1, 4), (1, 2)),  # a whole term is skipped
        ((9, 9), (5, 5)),
        ((0, 0), (0, 0)),
    ],
)
def test_find_conflict_by_term(prev: tuple[int, int], expected: tuple[int, int]) -> None:
    """One message skips all entries of a term that cannot match (Raft 5.3)."""
    assert id_(*expected) == log(1, 1, 2, 2, 5).find_conflict_by_term(id_(*prev))


def test_batch_respects_byte_limit_but_has_at_least_one_entry() -> None:
    raft_log = RaftLog(NO_ENTRY, [entry(1, n, b"x" * 10) for n in range(1, 6)], commit=Index(0))
    raw_bytes = len(entry(1, 1, b"x" * 10).raw)

    assert raft_log.batch_end(1, raw_bytes * 2) == 2
    assert raft_log.batch_end(1, 1) == 1
    assert raft_log.batch_end(3, 10**6) == 5


def test_late_completion_does_not_count_for_replaced_entry() -> None:
    """Syncing a truncated entry does not make its replacement durable (the ABA problem)."""
    raft_log = log(1, 1)
    raft_log.append([entry(1, 3), entry(1, 4)])
    raft_log.start_write(1)
    raft_log.truncate(3)
    raft_log.append([entry(2, 3)])
    raft_log.start_write(2)

    raft_log.finish_write(1)
    assert raft_log.synced == 2

    raft_log.finish_write(2)
    assert raft_log.synced == 3
    raft_log.check()


def test_truncation_lowers_synced_index() -> None:
    raft_log = log(1, 1, 1)
    assert raft_log.synced == 3

    raft_log.truncate(2)

    assert raft_log.synced == 1


def test_take_ready_returns_committed_and_synced_entries_once() -> None:
    """Entries are returned in order, up to min(commit, synced) (safety rule 15)."""
    raft_log = log(1, 1)
    raft_log.append([entry(1, 3)])
    raft_log.start_write(1)
    raft_log.commit = Index(3)

    assert [1, 2] == [e.index for e in raft_log.take_ready()]
    assert not raft_log.take_ready()

    raft_log.finish_write(1)
    assert [3] == [e.index for e in raft_log.take_ready()]


def test_take_ready_returns_bounded_batches() -> None:
    """A member that is far behind applies at most 1024 entries or 4 MiB at a time."""
    raft_log = log(*[1] * (READY_ENTRIES_MAX + 1), commit=READY_ENTRIES_MAX + 1)
    large = log(commit=0)
    mib = bytes(1024 * 1024)
    large.append([Entry.make(Term(1), Index(n + 1), EntryKind.DATA, mib) for n in range(6)])
    large.start_write(1)
    large.finish_write(1)
    large.commit = Index(6)

    assert [READY_ENTRIES_MAX, 1, 0] == [len(raft_log.take_ready()) for _ in range(3)]
    assert [4, 2, 0] == [len(large.take_ready()) for _ in range(3)]


def test_compaction_keeps_unapplied_entries() -> None:
    raft_log = log(1, 2, 3, commit=2)
    raft_log.take_ready()

    raft_log.evict(99)

    assert raft_log.base == id_(2, 2)
    assert [3] == [e.index for e in raft_log.iter_from(3)]
    raft_log.evict(1)  # already evicted
    raft_log.check()


def test_reset_to_snapshot_ignores_earlier_writes() -> None:
    raft_log = log(1, 1)
    raft_log.append([entry(1, 3)])
    raft_log.start_write(1)

    raft_log.reset(id_(4, 10))
    raft_log.finish_write(1)

    assert (10, 10, 10) == (raft_log.commit, raft_log.synced, raft_log.emitted)
    assert raft_log.last == id_(4, 10)
    raft_log.check()


def test_discarding_committed_entries_fails_assertion() -> None:
    raft_log = log(1, 1, commit=2)

    with pytest.raises(AssertionError):
        raft_log.truncate(2)
    with pytest.raises(AssertionError):
        raft_log.reset(id_(1, 2))


@pytest.mark.parametrize("entries", [[(1, 3)], [(1, 2), (1, 2)], [(0, 2)]])
def test_log_slice_requires_consecutive_entries(entries: list[tuple[int, int]]) -> None:
    """A gap, a duplicate or a decreasing term is a programming error."""
    with pytest.raises(AssertionError):
        LogSlice(id_(1, 1), tuple(entry(*e) for e in entries))


@settings(max_examples=examples(200))
@given(st.lists(st.sampled_from(["append", "sync", "truncate"]), max_size=30), st.randoms())
def test_synced_index_never_exceeds_disk_contents(actions: list[str], rng: object) -> None:
    """The model is a disk that completes whole writes in order."""
    raft_log, term, sequence = log(), 1, 0
    disk: list[int] = []  # terms by index
    running: list[tuple[int, int, list[int]]] = []  # sequence, first index, terms
    for action in actions:
        last = raft_log.last.index
        if action == "sync":
            if running:
                done, start, terms = running.pop(0)
                disk[start - 1 :] = terms
                raft_log.finish_write(done)
        else:
            start = last + 1
            if action == "truncate" and last:
                start = rng.randrange(1, last + 1)  # type: ignore[attr-defined]
                raft_log.truncate(start)
                term += 1
            raft_log.append([entry(term, start)])
            sequence += 1
            raft_log.start_write(sequence)
            running.append((sequence, start, [term]))
        durable_count = 0
        while durable_count < min(len(disk), raft_log.last.index) and disk[
            durable_count
        ] == raft_log.term_at(durable_count + 1):
            durable_count += 1
        assert raft_log.synced <= durable_count
        raft_log.check()
    for done, *_ in running:
        raft_log.finish_write(done)
    assert raft_log.synced == raft_log.last.index
