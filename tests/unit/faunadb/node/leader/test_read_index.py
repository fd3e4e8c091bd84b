"""Tests that `ReadIndexBatcher` releases each waiter once, after a later leadership confirmation.

Safety rules are numbered as in docs/internals/safety.md.
"""

from faunadb.node.leader.read_index import ReadIndexBatcher
from faunadb.raft.entries import Index

LAST = Index(7)


def read_index(begun: int = 1) -> tuple[ReadIndexBatcher, list[bool]]:
    """Return a batcher with one waiter, and its results. Start round `begun` unless it is 0."""
    batcher, released = ReadIndexBatcher(), list[bool]()
    batcher.join(released.append)
    if begun:
        batcher.begin(begun, LAST)
    return batcher, released


def test_release_needs_confirmation_and_applied_state() -> None:
    """The two may arrive in either order (safety rule 4)."""
    batcher, released = read_index()
    batcher.confirmed(1, Index(6))
    assert [] == released
    batcher.applied(LAST)
    assert [True] == released

    batcher, released = read_index()
    batcher.applied(LAST)
    assert [] == released
    batcher.confirmed(1, LAST)
    assert [True] == released


def test_round_releases_only_earlier_waiters() -> None:
    """A later read waits for a later round (safety rule 7)."""
    batcher, first = read_index()
    second: list[bool] = []
    batcher.join(second.append)
    batcher.confirmed(1, LAST)
    assert [[True], []] == [first, second]
    batcher.begin(2, LAST)
    batcher.confirmed(2, LAST)

    assert [[True], [True]] == [first, second]


def test_resigning_fails_every_waiter_once() -> None:
    batcher, gathered = read_index(begun=0)
    begun: list[bool] = []
    batcher.begin(1, LAST)
    batcher.join(begun.append)
    batcher.resign()
    batcher.confirmed(1, LAST)
    batcher.failed(1)
    batcher.applied(LAST)
    batcher.resign()

    assert [[False], [False]] == [gathered, begun]
    assert not batcher.has_waiters()


def test_failed_round_fails_only_its_waiters() -> None:
    batcher, released = read_index()
    batcher.failed(2)
    assert [] == released
    batcher.failed(1)
    batcher.failed(1)

    assert [False] == released


def test_released_waiter_can_join_again() -> None:
    """A client may submit its next query from within the response callback."""
    batcher, released = ReadIndexBatcher(), list[bool]()
    batcher.join(lambda _: batcher.join(released.append))
    batcher.begin(1, LAST)
    batcher.confirmed(1, LAST)

    assert batcher.has_waiters()
    assert [] == released
