"""The n-th operation fails, for every n; then the member always finds what it promised.

SQLite's two loops: fail each I/O in turn, then crash with a random part of what was not synced.
"""

import errno
import os
from random import Random

import pytest

from faunadb.disk.space import LAST_RESERVE_BYTES
from faunadb.disk.wal.writer import SPARE_TMP
from faunadb.errors import Corrupt
from faunadb_sim.disk import PowerLoss, SimDisk
from support.disk.lifetime import far_ahead, life
from support.disk.member import LIMITS, Storage

STRIDE = int(os.environ.get("FAULT_STRIDE", "4"))  # 1 fails every operation in every way


LEADER = far_ahead(Storage(SimDisk(Random(99)), Random(99), member_id=2))


def count_operations() -> int:
    storage = Storage(SimDisk(Random(1)), Random(1))
    life(storage, LEADER)
    return storage.disk.operations


OPERATIONS = count_operations()


def run_with(kind: str, number: int, chance: Random) -> Storage:
    """Live until operation `number` fails in this way."""

    def plan(count: int, operation: str, path: str) -> None:
        if count != number:
            return
        if kind == "power":
            raise PowerLoss
        code = errno.EIO if kind == "eio" else errno.ENOSPC
        raise OSError(code, f"{operation} of {path}")

    storage = Storage(SimDisk(chance, plan=plan), Random(1))
    try:
        life(storage, LEADER)
    except (PowerLoss, OSError):
        storage.directory = None
    except Corrupt as problem:  # a snapshot that cannot be read
        if not isinstance(problem.__cause__, OSError):
            raise
        storage.directory = None
    return storage


def go_on(storage: Storage, chance: Random) -> None:
    """Start, work, lose power at once, start again: twice over."""
    for _ in range(2):
        storage.open()
        storage.vote()
        storage.append(2)
        storage.commit_and_apply()
        storage.directory = None
        storage.disk.lose_power()
        if chance.random() < 0.5:
            storage.open()
            storage.directory = None
            storage.disk.crash_process()


@pytest.mark.parametrize("kind", ["power", "eio", "enospc"])
@pytest.mark.parametrize("restart", ["process", "power", "both"])
def test_fail_every_operation(kind: str, restart: str) -> None:
    """Whatever operation fails, and however it ends, nothing that was promised is missing.

    "both": the process is started again on its page cache, reads what the disk never got, and
    then power is lost (SAFETY 14).
    """
    for number in range(1 + len(kind + restart) % STRIDE, OPERATIONS + 1, STRIDE):
        chance = Random(f"{kind}-{restart}-{number}")
        storage = run_with(kind, number, chance)
        if kind == "power" or restart == "power":
            storage.disk.lose_power()
        else:
            storage.disk.crash_process()
        if restart == "both":
            storage.open()
            storage.directory = None
            storage.disk.lose_power()
        go_on(storage, chance)


def test_the_life_covers_what_it_should() -> None:
    """The story above rolls, recycles, cuts and installs; else it would prove little."""
    seen: set[str] = set()
    disk = SimDisk(Random(1), plan=lambda _n, operation, path: seen.add(f"{operation} {path}"))
    life(Storage(disk, Random(1)), LEADER)

    assert "rename wal/spare.wal" in seen
    assert any(step.startswith("remove wal/") for step in seen)
    assert any(step.startswith("rename snap.receiving") for step in seen)
    assert any(step.startswith("remove state-1") for step in seen)
    assert any(step.startswith("remove snap-") for step in seen)


def test_a_spare_leaves_the_last_reserve_alone() -> None:
    """Deletes may use it on a nearly full disk; the log goes on in small segments (SAFETY 21)."""
    disk = SimDisk(Random(1))
    storage = Storage(disk, Random(1))
    wal = storage.open().wal
    used = disk.capacity_bytes - disk.free_bytes()
    room = LIMITS.segment_bytes + LAST_RESERVE_BYTES

    disk.capacity_bytes = used + room - 1
    wal.prepare_spare()
    assert wal.needs_spare()

    def full(_: int, operation: str, path: str) -> None:
        if (operation, path) == ("pwrite", SPARE_TMP):
            raise OSError(errno.ENOSPC, "full")

    disk.capacity_bytes = used + room
    disk.plan = full  # somebody else was faster
    wal.prepare_spare()
    assert wal.needs_spare()
    assert "spare.tmp" not in disk.list("wal")
    storage.append(50)
    disk.plan = None
    disk.capacity_bytes = used + 2 * room
    wal.prepare_spare()
    assert not wal.needs_spare()
