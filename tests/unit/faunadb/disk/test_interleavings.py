"""Two threads use a data directory: at every disk operation of the one the other does all it can.

The simulator does not see what lies between the operations of one step; here each of them is a
moment at which another thread goes on until it has ended or waits for a lock. Then the process is
killed, or power is lost, and everything that was reported durable must be there.
"""

import threading
from collections.abc import Callable
from random import Random

import pytest

from faunadb.disk.snapshot_transfer import Receiver, Source
from faunadb_sim.disk import SimDisk, SimEngines
from support.disk.member import Storage, describe

HANG_S = 60.0
WAITS_S = 0.05  # who does not end meanwhile waits for a lock, or is slow, which proves less
Work = Callable[[Storage], None]


def write(storage: Storage) -> None:
    """What the writer thread does: frames, votes, new segments."""
    for _ in range(6):
        storage.append(5)
        storage.vote()


def fill(storage: Storage) -> None:
    """What the keeper of the log does when there is no spare segment."""
    storage.opened.wal.prepare_spare()


def cut(storage: Storage) -> None:
    """What it does when a snapshot stands for old segments: one of them is the next spare."""
    storage.opened.wal.cut(storage.opened.snapshots.cut_index())


def take(storage: Storage) -> None:
    """What the thread of snapshots does."""
    snapshots = storage.opened.snapshots
    snapshots.take(storage.opened.engine)
    snapshots.verify_all()
    snapshots.prune()


def send(storage: Storage) -> None:
    """What the thread of transfers does with a snapshot that turns out to be broken."""
    for snapshot in storage.opened.snapshots.all()[:1]:
        storage.opened.snapshots.give_up(snapshot)


def receive(storage: Storage) -> None:
    """What the thread of transfers does when a leader sends; nothing is installed of it."""
    leader = Storage(SimDisk(Random(3)), Random(4), member_id=2)
    leader.open()
    leader.append(storage.reported.last_index)
    leader.commit_and_apply()
    leader.snapshot()
    newest = leader.opened.snapshots.newest()
    assert newest is not None
    source, directory = Source(leader.disk, newest), storage.opened
    engines = SimEngines(storage.disk)
    receiver = Receiver(storage.disk, engines, directory.identity, directory.snapshots, describe)
    at = receiver.begin(source.manifest_block, source.digest)
    while at < source.data_bytes:
        at = receiver.add(at, source.chunk(at))
    receiver.finish()


def lived() -> Storage:
    """Return a member with two snapshots and whole segments that may be recycled."""
    storage = Storage(SimDisk(Random(1)), Random(2))
    storage.open()
    for _ in range(2):
        for _ in range(9):
            storage.opened.wal.prepare_spare()
            storage.append(10)
        storage.commit_and_apply()
        storage.opened.snapshots.take(storage.opened.engine)
    while not storage.opened.wal.needs_spare():
        storage.append(3)
    storage.commit_and_apply()
    return storage


class Meanwhile:
    """Does `work` on a thread of its own at the n-th disk operation from now."""

    def __init__(self, storage: Storage, work: Work, at: int) -> None:
        self._storage, self._work = storage, work
        self._left = at
        self.problems: list[BaseException] = []
        self.thread = threading.Thread(target=self._run)
        storage.disk.plan = self._plan

    @property
    def has_begun(self) -> bool:
        return self.thread.ident is not None

    def _plan(self, _: int, operation: str, path: str) -> None:
        self._left -= 1
        if self._left == 0:
            self._storage.disk.plan = None
            self.thread.start()
            self.thread.join(WAITS_S)

    def _run(self) -> None:
        try:
            self._work(self._storage)
        except BaseException as problem:  # noqa: BLE001 - shown by the test
            self.problems.append(problem)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        (write, fill),
        (write, cut),
        (fill, write),
        (cut, write),
        (write, take),
        (take, write),
        (take, cut),
        (take, send),
        (take, receive),
    ],
    ids=lambda work: work.__name__,
)
def test_two_threads(one: Work, other: Work) -> None:
    """Whatever the one is at, the other harms nothing, and both can go on."""
    at = 0
    while True:
        at += 1
        storage = lived()
        if one is write:
            fill(storage)  # it will take the spare
        meanwhile = Meanwhile(storage, other, at)
        one(storage)
        storage.disk.plan = None
        if not meanwhile.has_begun:
            break
        meanwhile.thread.join(HANG_S)
        assert [] == meanwhile.problems, f"at operation {at}"
        storage.crash()
        if at % 2:
            storage.disk.lose_power()
        storage.open()
        storage.append(1)

    assert at > 3, "the work was next to nothing"
