"""Tests of damage before and after a checkpoint's `log_start` (safety rule 20)."""

from collections.abc import Iterator
from random import Random

import pytest

from faunadb.disk.checkpoint import read_checkpoint
from faunadb.disk.crash_marker import record_damage
from faunadb.disk.wal.format import SECTOR_BYTES
from faunadb.disk.wal.writer import FrameStart, list_segments, segment_path
from faunadb.errors import Corrupt
from faunadb.raft.entries import Index, MemberId
from faunadb.raft.events import ReadLog, Write
from faunadb_sim.disk import SimDisk
from support.disk.member import Storage, entry
from support.effort import seeds

Sector = tuple[int, int]  # a segment and an offset in it
# With this seed, the segment of `log_start` truncates the log to before its own first index.
TRUNCATING_SEED = 91234576


def new_storage(seed: int = 0) -> Storage:
    storage = Storage(SimDisk(Random(seed)), Random(seed))
    storage.open()
    return storage


def killed_member(seed: int) -> Storage:
    """Return a member whose log has votes, truncations and restarts around its checkpoint."""
    storage = new_storage(seed)
    for is_before_checkpoint in (True, False):
        storage.append(2)
        for _ in range(storage.rng.randrange(4) * 2):
            match storage.rng.randrange(5):
                case 0:
                    storage.vote()
                    storage.replace_tail()
                case 1 if not is_before_checkpoint:
                    storage.crash()
                    storage.open()
                case _:
                    storage.append(large=storage.rng.choice((0, 900)))
        if is_before_checkpoint:
            storage.commit_and_apply()
            storage.checkpoint()
    storage.append(commit=storage.reported.last_index)
    storage.write()
    storage.crash()
    return storage


def log_start(storage: Storage) -> FrameStart:
    found = read_checkpoint(storage.disk).log_start
    assert found is not None
    return found


def used_sectors(storage: Storage) -> Iterator[Sector]:
    for seq in list_segments(storage.disk):
        file = storage.disk.open(segment_path(seq))
        offsets = range(0, file.size(), SECTOR_BYTES)
        yield from [(seq, at) for at in offsets if any(file.pread(SECTOR_BYTES, at))]


def zero_from(storage: Storage, seq: int, offset: int) -> None:
    """Lose the end of the log: the rest of the segment `seq`, and all later segments."""
    file = storage.disk.open(segment_path(seq))
    file.pwrite(bytes(file.size() - offset), offset)
    for later in range(seq + 1, list_segments(storage.disk)[-1] + 1):
        storage.disk.remove(segment_path(later))


def replayed_indexes(storage: Storage) -> list[int]:
    """Return the indexes of the entries after the checkpoint that the WAL returns."""
    reader, found = storage.opened.log_reader(), [storage.applied]
    while (read := reader.read(ReadLog(MemberId(1), Index(found[-1])))).entries:
        assert read.prev in storage.reported.ids
        assert all(entry.id in storage.reported.ids for entry in read.entries)
        found += [entry.index for entry in read.entries]
    return found[1:]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", [TRUNCATING_SEED, *seeds(3, 12, 100)])
def test_damage_is_fatal_only_from_log_start_on(seed: int) -> None:
    """`Storage.open` compares the term, the vote and the entries with those that were synced."""
    *sectors, _confirming_frame = used_sectors(killed_member(seed))
    for seq, offset in sectors:
        storage = killed_member(seed)
        start = log_start(storage)
        storage.disk.flip_bit(segment_path(seq), offset + 9)
        if (seq, offset) >= (start.seq, start.offset) or (seq, offset) == (start.seq, 0):
            with pytest.raises(Corrupt, match="Replace the member, or restore a backup"):
                storage.open()
            continue
        for _ in range(2):
            storage.open()
            committed = range(storage.applied + 1, storage.reported.hard_state.commit + 1)
            assert list(committed) == replayed_indexes(storage)
            storage.crash()


@pytest.mark.parametrize("has_earlier_damage", [False, True])
def test_lost_tail_that_includes_log_start_is_refused(*, has_earlier_damage: bool) -> None:
    for lost_frames in range(4):
        storage = new_storage()
        storage.append()
        storage.commit_and_apply()
        storage.apply(storage.reported.last_index)
        storage.write()
        storage.append()  # the frame at `log_start`
        storage.checkpoint()
        storage.vote()
        storage.crash()
        start = log_start(storage)
        zero_from(storage, start.seq, start.offset - lost_frames * SECTOR_BYTES)
        if has_earlier_damage:
            storage.disk.flip_bit(segment_path(start.seq), SECTOR_BYTES + 20)

        with pytest.raises(Corrupt):
            storage.open()


def idle_member() -> Storage:
    """Return a stopped member that has voted, and whose `log_start` is the confirming frame."""
    storage = new_storage()
    storage.vote()
    storage.append(3)
    storage.apply(3)
    storage.write()
    storage.checkpoint()
    storage.crash()
    assert log_start(storage).is_empty
    return storage


def test_idle_member_needs_only_its_confirming_frame() -> None:
    storage = idle_member()
    start = log_start(storage)
    storage.disk.open(segment_path(start.seq)).pwrite(bytes(start.offset - 512), 512)

    (note,) = storage.open().notes

    assert "entries up to 3 " in note


def test_confirming_frame_is_needed_only_after_damage() -> None:
    intact, damaged = idle_member(), idle_member()
    start = log_start(intact)
    for storage in (intact, damaged):
        zero_from(storage, start.seq, start.offset)
    damaged.disk.flip_bit(segment_path(start.seq), SECTOR_BYTES + 20)

    intact.open()
    with pytest.raises(Corrupt, match="was synced, but the log ends before it"):
        damaged.open()


@pytest.mark.parametrize("applied", [3, 4])
def test_entries_before_log_start_may_be_replaced_after_it(applied: int) -> None:
    """The frame at `log_start`, or the one after it, truncates entries in a damaged frame."""
    storage = new_storage()
    storage.append(3, commit=1)
    storage.vote()
    if applied == 3:
        storage.append(2)
    term = storage.reported.hard_state.term
    replaced = tuple(entry(index, term) for index in range(2, 7))
    storage.write(Write(storage.token(), None, Index(2), replaced))
    storage.append(commit=6)
    storage.apply(applied)
    storage.checkpoint()
    storage.crash()
    assert 3 == log_start(storage).previous_index
    storage.disk.flip_bit(segment_path(1), 3 * SECTOR_BYTES + 20)

    assert "skipped damage" in storage.open().notes[0]
    assert list(range(applied + 1, 7)) == replayed_indexes(storage)


def test_log_start_is_a_synced_frame() -> None:
    storage = new_storage()
    storage.append()
    storage.apply(1)
    unsynced = storage.opened.wal.position()
    storage.opened.wal.write([])
    storage.checkpoint()

    assert log_start(storage).offset < unsynced.end


def test_log_start_precedes_the_entries_after_the_checkpoint() -> None:
    storage = new_storage()
    for _ in range(5):
        storage.append()
    for applied in range(1, 5):
        storage.apply(applied)
        storage.checkpoint()
        assert applied == log_start(storage).previous_index


def test_installation_keeps_log_start_while_the_log_may_conflict() -> None:
    leader, storage = new_storage(1), new_storage(2)
    leader.vote()
    leader.vote()
    leader.append(2)
    leader.apply(2)
    for _ in range(4):
        storage.append()
    storage.checkpoint()
    before = log_start(storage)
    storage.receive_from(leader)

    storage.opened.begin_install(storage.opened.adopt_incoming(), lambda: None, keeps_log=False)

    assert before == log_start(storage)


def test_rebuilt_state_needs_the_whole_log() -> None:
    storage = idle_member()
    storage.disk.states["state-1"].is_damaged = True
    record_damage(storage.disk)
    storage.open()
    storage.crash()
    storage.disk.flip_bit(segment_path(1), SECTOR_BYTES + 20)

    assert read_checkpoint(storage.disk).log_start is None
    with pytest.raises(Corrupt):
        storage.open()
