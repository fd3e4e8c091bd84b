"""Tests of the space that a member holds for a volume that another program fills (rule 21)."""

import errno
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from random import Random

import pytest

from faunadb.disk.checkpoint import NAME, Checkpoint, read_checkpoint, write_checkpoint
from faunadb.disk.files import DirectoryFile, DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.disk.ports import StateImage
from faunadb.disk.space import MIB
from faunadb.errors import Corrupt
from faunadb_sim.disk import PowerLoss, SimDisk
from support.disk.member import Storage


def take_all_free_space(disk: SimDisk) -> Callable[..., None]:
    """Return a fault plan in which another program takes every byte as soon as it is freed."""

    def plan(*_: object) -> None:
        disk.capacity_bytes -= disk.free_bytes()

    return plan


@pytest.mark.parametrize("seed", range(4))
def test_log_checkpoints_and_restarts_need_no_free_space(seed: int) -> None:
    rng = Random(seed)
    storage = Storage(disk := SimDisk(rng), rng)
    storage.open().wal.preallocate_segment()
    storage.append()
    for _ in range(3):  # `SimFile` holds only the space that has been written.
        storage.commit_and_apply()
        storage.checkpoint()
    for name in (NAME, f"{NAME}.next"):
        disk.open(name).allocate(8192)
    for _ in range(60):
        disk.plan = take_all_free_space(disk)
        if rng.random() < 0.2:
            storage.vote()
        for _ in range(2):
            storage.append()
        storage.apply(storage.reported.last_index)
        storage.compact_log()
        if rng.random() < 0.2:
            storage.crash()
            disk.lose_power()
            disk.plan = take_all_free_space(disk)
            storage.open()

    assert 0 == disk.free_bytes()


def test_twin_keeps_no_copy_of_an_earlier_checkpoint() -> None:
    disk = SimDisk(Random(0))
    for state in (1, 2):
        write_checkpoint(disk, Checkpoint(state, StateImage(bytes(9000))))
    write_checkpoint(disk, Checkpoint(3))
    for offset in (20, 4096 + 20):
        disk.flip_bit(NAME, offset)

    with pytest.raises(Corrupt, match="both copies"):
        read_checkpoint(disk)


@pytest.mark.parametrize("seed", range(20))
def test_twin_is_not_overwritten_while_it_may_be_the_durable_checkpoint(seed: int) -> None:
    """One process ends before it syncs the exchange, and the next one loses power in its start."""
    storage = Storage(disk := SimDisk(Random(seed)), Random(seed))
    storage.open()
    storage.append()
    storage.commit_and_apply()
    operations = [""]

    def stop_after(previous: tuple[str, ...]) -> Callable[[int, str, str], None]:
        def plan(_: int, operation: str, path: str) -> None:
            if operations[-1] in previous:
                raise PowerLoss
            operations.append(f"{operation} {path}")

        return plan

    disk.plan = stop_after((f"rename {NAME}.next",))
    with suppress(PowerLoss):
        storage.checkpoint()
    disk.plan = stop_after((f"pwrite {NAME}.next",))
    operations.append("")
    with suppress(PowerLoss):
        storage.open()
    disk.lose_power()

    assert f"pwrite {NAME}.next" == operations[-1]
    assert 1 == storage.open().recovered.state_applied.index


@pytest.mark.parametrize("can_exchange", [True, False])
def test_checkpoint_is_replaced_on_any_file_system(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, can_exchange: bool
) -> None:
    if not can_exchange:
        monkeypatch.setattr("faunadb.syscalls._LIBC", object())
    with closing(DirectoryFiles(tmp_path)) as files:
        for state in range(1, 5):
            write_checkpoint(files, Checkpoint(state))
            assert state == read_checkpoint(files).state


@pytest.mark.needs_linux
def test_state_holds_its_reserve_as_it_grows(tmp_path: Path) -> None:
    with closing(LmdbEngines(tmp_path).open("state")) as engine:
        for number in range(4):
            with engine.write() as writer:
                writer.put_many([(b"%d" % number, bytes(MIB))])
            size = (data := tmp_path / "state/data.mdb").stat().st_size

            assert 2 * MIB == engine.hold_reserve(2 * MIB)
            assert size == data.stat().st_size
            assert data.stat().st_blocks * 512 >= size + 2 * MIB


def test_lock_file_without_space_gives_an_error_and_not_a_signal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "state").mkdir()
    monkeypatch.setattr(DirectoryFile, "reserve", lambda *_: False)

    with pytest.raises(OSError, match="lock") as caught:
        LmdbEngines(tmp_path).open("state")

    assert errno.ENOSPC == caught.value.errno
    assert [] == list((tmp_path / "state").iterdir())
