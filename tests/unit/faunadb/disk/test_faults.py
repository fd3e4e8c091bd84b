"""Fault injection at each disk operation of a workload. Acknowledged writes must survive.

The method follows SQLite's tests: fail each I/O operation in turn, then crash and keep a random
part of the unsynced data. "Safety rule" refers to docs/internals/safety.md.
"""

import errno
from random import Random

import pytest

from faunadb.disk.space import last_reserve_bytes
from faunadb.disk.wal.writer import PREALLOCATED_TMP
from faunadb.errors import Corrupt
from faunadb_sim.disk import PowerLoss, SimDisk
from support.disk.lifetime import prepare_leader, run_workload
from support.disk.member import LIMITS, Storage
from support.effort import by_effort

STRIDE = by_effort(23, 4, 1)  # 1 injects each fault at every operation


LEADER = prepare_leader(Storage(SimDisk(Random(99)), Random(99), member_id=2))


def count_operations() -> int:
    storage = Storage(SimDisk(Random(1)), Random(1))
    run_workload(storage, LEADER)
    return storage.disk.operations


OPERATIONS = count_operations()


def run_until_fault(kind: str, number: int, rng: Random) -> Storage:
    """Run the workload with a fault of type `kind` injected at operation `number`."""

    def plan(count: int, operation: str, path: str) -> None:
        if count != number:
            return
        if kind == "power":
            raise PowerLoss
        code = errno.EIO if kind == "eio" else errno.ENOSPC
        raise OSError(code, f"{operation} of {path}")

    storage = Storage(SimDisk(rng, plan=plan), Random(1))
    try:
        run_workload(storage, LEADER)
    except PowerLoss, OSError:
        storage.directory = None
    except Corrupt as error:  # an I/O error while reading a snapshot
        if not isinstance(error.__cause__, OSError):
            raise
        storage.directory = None
    return storage


def restart_and_write(storage: Storage, rng: Random) -> None:
    """Restart, write and lose power, twice. Each restart checks the log against the model."""
    for _ in range(2):
        storage.open()
        storage.vote()
        storage.append(2)
        storage.commit_and_apply()
        storage.directory = None
        storage.disk.lose_power()
        if rng.random() < 0.5:
            storage.open()
            storage.directory = None
            storage.disk.crash_process()


@pytest.mark.sampled(1)
@pytest.mark.generated
@pytest.mark.parametrize("kind", ["power", "eio", "enospc"])
@pytest.mark.parametrize("restart", ["process", "power", "both"])
def test_fail_every_operation(kind: str, restart: str) -> None:
    """No acknowledged write is lost, for any failed operation and any kind of restart.

    With "both", the process restarts with its page cache intact and reads data that never reached
    the disk. Power is lost after that (safety rule 14).
    """
    for number in range(1 + len(kind + restart) % STRIDE, OPERATIONS + 1, STRIDE):
        rng = Random(f"{kind}-{restart}-{number}")
        storage = run_until_fault(kind, number, rng)
        if kind == "power" or restart == "power":
            storage.disk.lose_power()
        else:
            storage.disk.crash_process()
        if restart == "both":
            storage.open()
            storage.directory = None
            storage.disk.lose_power()
        restart_and_write(storage, rng)


def test_workload_rolls_compacts_and_installs() -> None:
    """Without these operations, the fault-injection test would prove little."""
    operations: set[str] = set()
    disk = SimDisk(
        Random(1), plan=lambda _n, operation, path: operations.add(f"{operation} {path}")
    )
    run_workload(Storage(disk, Random(1)), LEADER)

    assert "rename wal/spare.wal" in operations
    assert any(step.startswith("remove wal/") for step in operations)
    assert any(step.startswith("rename incoming") for step in operations)
    assert any(step.startswith("remove state-1") for step in operations)


def test_preallocation_does_not_use_the_last_reserve() -> None:
    """The reserve is kept for deletes, and the log continues in small segments (safety rule 21)."""
    disk = SimDisk(Random(1))
    storage = Storage(disk, Random(1))
    wal = storage.open().wal
    used = disk.capacity_bytes - disk.free_bytes()
    required_bytes = LIMITS.start_bytes + last_reserve_bytes(0)

    disk.capacity_bytes = used + required_bytes - 1
    wal.preallocate_segment()
    assert wal.needs_preallocation()

    def full(_: int, operation: str, path: str) -> None:
        if (operation, path) == ("pwrite", PREALLOCATED_TMP):
            raise OSError(errno.ENOSPC, "full")

    disk.capacity_bytes = used + required_bytes
    disk.plan = full  # another writer took the space after the check
    wal.preallocate_segment()
    assert wal.needs_preallocation()
    assert "spare.tmp" not in disk.list("wal")
    storage.append(50)
    disk.plan = None
    disk.capacity_bytes = used + 2 * required_bytes
    wal.preallocate_segment()
    assert not wal.needs_preallocation()
