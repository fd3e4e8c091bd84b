"""Tests for the queue that assigns reads to ReadIndex rounds.

Safety rules are numbered as in docs/internals/safety.md.
"""

from faunadb.raft.reads import START_ROUND_MAX, QueuedRead, ReadQueue


def read(token: int, queued_at: int = 0) -> QueuedRead:
    return QueuedRead(token, queued_at)


def tokens(reads: list[QueuedRead]) -> list[int]:
    return [waiting.token for waiting in reads]


def test_round_serves_only_reads_queued_before_it() -> None:
    """A read that arrives after the round's first message must wait (safety rule 7)."""
    queue = ReadQueue()
    queue.add(read(1))
    first = queue.begin()
    queue.add(read(2))

    assert [1] == tokens(queue.confirm(first))
    assert [2] == tokens(queue.waiting)
    assert not queue.running


def test_late_confirmation_does_not_serve_later_round() -> None:
    """A late response to the first round serves no reads of the second (etcd #20418)."""
    queue = ReadQueue()
    queue.add(read(1))
    first = queue.begin()
    queue.add(read(2))
    second = queue.begin()

    assert first < second
    assert [1] == tokens(queue.confirm(first))
    assert not queue.confirm(first)
    assert [2] == tokens(queue.confirm(second))


def test_unknown_round_serves_nothing() -> None:
    """A response to a previous process has a round number that this process did not use."""
    queue = ReadQueue()
    queue.randomize_round(0.5)
    queue.add(read(1))
    number = queue.begin()

    assert number == START_ROUND_MAX // 2 + 1
    assert not queue.confirm(number + 1)
    assert queue.running


def test_round_can_start_without_covering_reads() -> None:
    """No round serves reads until the first entry of the term has committed."""
    queue = ReadQueue()
    queue.add(read(1))

    queue.begin(cover=False)

    assert not queue.running
    assert [1] == tokens(queue.drop())


def test_reads_expire_by_age() -> None:
    """Expiry applies both to reads in a running round and to reads that wait for one."""
    queue = ReadQueue()
    queue.add(read(1, 10))
    queue.begin()
    queue.add(read(2, 11))
    queue.add(read(3, 20))
    queue.begin()
    queue.add(read(4, 30))

    assert [1, 2] == tokens(queue.expire(20))
    assert [3, 4] == tokens(queue.expire(31))
    assert not queue.running
