"""Tests of two threads that use one data directory concurrently.

The simulator does not interleave threads within a step, so these tests do. At each disk operation
of the first thread in turn, the second thread runs until it finishes or blocks on a lock. The
process then crashes or loses power, and everything that was reported durable must be recovered.
"""

import threading
from collections.abc import Callable
from random import Random

import pytest

from faunadb_sim.disk import SimDisk
from support.disk.member import Storage

HANG_S = 60.0
# A thread that is still running after this time is assumed to be blocked on a lock. If it is only
# slow, the test still passes but covers less.
BLOCKED_TIMEOUT_S = 0.05
Work = Callable[[Storage], None]


def write(storage: Storage) -> None:
    """Act as the WAL writer thread: write frames and votes, and roll segments."""
    for _ in range(6):
        storage.append(5)
        storage.vote()


def preallocate(storage: Storage) -> None:
    """Act as the WAL maintenance thread when there is no preallocated segment."""
    storage.opened.wal.preallocate_segment()


def compact(storage: Storage) -> None:
    """Act as the WAL maintenance thread after a checkpoint. It recycles one of the old segments."""
    storage.opened.wal.compact(storage.opened.snapshot_index_min)


def take_checkpoint(storage: Storage) -> None:
    """Act as the checkpoint thread."""
    storage.checkpoint()


def receive_snapshot(storage: Storage) -> None:
    """Act as the transfer thread when the leader sends a snapshot. It is not installed."""
    leader = Storage(SimDisk(Random(3)), Random(4), member_id=2)
    leader.open()
    leader.append(storage.reported.last_index)
    leader.commit_and_apply()
    storage.receive_from(leader)


def storage_with_log() -> Storage:
    """Return a member with a checkpoint and full segments that can be recycled."""
    storage = Storage(SimDisk(Random(1)), Random(2))
    storage.open()
    for _ in range(2):
        for _ in range(9):
            storage.opened.wal.preallocate_segment()
            storage.append(10)
        storage.commit_and_apply()
        storage.checkpoint()
    while not storage.opened.wal.needs_preallocation():
        storage.append(3)
    storage.commit_and_apply()
    return storage


class Interleaver:
    """Runs `work` on another thread at the `at`-th disk operation from now."""

    def __init__(self, storage: Storage, work: Work, at: int) -> None:
        self._storage, self._work = storage, work
        self._remaining = at
        self.errors: list[BaseException] = []
        self.thread = threading.Thread(target=self._run)
        storage.disk.plan = self._plan

    @property
    def has_started(self) -> bool:
        return self.thread.ident is not None

    def _plan(self, _: int, operation: str, path: str) -> None:
        self._remaining -= 1
        if self._remaining == 0:
            self._storage.disk.plan = None
            self.thread.start()
            self.thread.join(BLOCKED_TIMEOUT_S)

    def _run(self) -> None:
        try:
            self._work(self._storage)
        except BaseException as error:  # noqa: BLE001 - reported by the test
            self.errors.append(error)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("first", "second"),
    [
        (write, preallocate),
        (write, compact),
        (preallocate, write),
        (compact, write),
        (write, take_checkpoint),
        (take_checkpoint, write),
        (take_checkpoint, compact),
        (take_checkpoint, receive_snapshot),
    ],
    ids=lambda work: work.__name__,
)
def test_interleaved_threads_keep_the_directory_recoverable(first: Work, second: Work) -> None:
    at = 0
    while True:
        at += 1
        storage = storage_with_log()
        if first is write:
            preallocate(storage)  # so that the writer rolls to a preallocated segment
        interleaver = Interleaver(storage, second, at)
        first(storage)
        storage.disk.plan = None
        if not interleaver.has_started:
            break
        interleaver.thread.join(HANG_S)
        assert [] == interleaver.errors, f"at operation {at}"
        storage.crash()
        if at % 2:
            storage.disk.lose_power()
        storage.open()
        storage.append(1)

    assert at > 3, "too few disk operations to interleave"
