"""Committed entries are read from segments as they are written, truncated, cut and recycled."""

from pathlib import Path
from random import Random

import pytest

from faunadb.disk.boot_id import Boot
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.disk.wal import reader
from faunadb.disk.wal.reader import PLACES_MAX, LogReader, oldest_index, read_committed
from faunadb.disk.wal.writer import WalLimits, segment_path
from faunadb.raft.entries import NOTHING, Entry, EntryId, HardState, Index, MemberId, Term
from faunadb.raft.events import LogRead, ReadLog, Write
from faunadb.raft.messages import APPEND_BYTES_MAX
from faunadb_sim.disk import SimDisk
from support.disk.member import Storage, StoredMember, entry

PIECE_BYTES = 1000


def read(storage: Storage, start: int) -> list[Entry]:
    pieces = list(read_committed(storage.disk, Index(start), PIECE_BYTES))
    assert all(piece.entries for piece in pieces), "an empty piece says nothing"
    ids = [piece.prev for piece in pieces[1:]]
    assert ids == [piece.entries[-1].id for piece in pieces[:-1]], "one follows the other"
    return [found for piece in pieces for found in piece.entries]


def opened(seed: int = 1) -> Storage:
    storage = Storage(SimDisk(Random(seed)), Random(seed))
    storage.open()
    return storage


def live(storage: Storage, chance: Random) -> None:
    """Do one thing that happens to a log."""
    match chance.randrange(9):
        case 0:
            storage.vote()
        case 1 | 2:
            storage.append(chance.randrange(1, 5))
        case 3:
            storage.append(1, large=chance.randrange(100, 5000))
        case 4 if storage.reported.last_index > storage.reported.hard_state.commit:
            storage.replace_tail()
        case 5 | 6:
            storage.commit_and_apply()
        case 7:
            storage.snapshot()
            storage.opened.wal.prepare_spare()
        case 8:
            storage.directory = None
            storage.disk.crash_process()
            storage.open()


@pytest.mark.parametrize("seed", range(40))
def test_what_is_read_is_what_was_committed(seed: int) -> None:
    """From any entry that is left, in order, every one that the log says is committed."""
    chance, storage = Random(seed), opened(seed)
    history: dict[int, EntryId] = {}
    for _ in range(60):
        live(storage, chance)
        history |= {id_.index: id_ for id_ in storage.reported.ids}
        commit = storage.reported.hard_state.commit
        oldest = oldest_index(storage.disk)
        assert oldest is not None
        for start in {1, oldest, commit, chance.randrange(1, commit + 3)}:
            found = read(storage, start)
            expected = range(start, commit + 1) if start >= oldest else range(0)
            assert [history[at] for at in expected] == [each.id for each in found]


def test_what_is_not_committed_is_not_read() -> None:
    """It may be truncated yet; after that, what stands in its place is read."""
    storage = opened()
    storage.append(3, commit=1)
    assert [1] == [each.index for each in read(storage, 1)]
    storage.vote()
    storage.replace_tail()
    term = storage.reported.hard_state.term
    state = HardState(Term(term), MemberId(1), Index(3))
    storage.write(Write(storage.token(), state, None, (entry(4, term),)))

    assert [(1, 1), (term, 2), (term, 3)] == [(e.term, e.index) for e in read(storage, 1)]


def test_a_log_that_begins_at_a_snapshot_is_read_from_there() -> None:
    """Entries before an installation lead nowhere; those behind it are read."""
    leader, storage = opened(5), opened(6)
    leader.append(20)
    leader.commit_and_apply()
    leader.snapshot()
    storage.append(4, commit=4)
    storage.install_from(leader)
    at = storage.reported.last_index
    storage.append(2, commit=at + 1)

    assert [1, 2, 3, 4] == [each.index for each in read(storage, 1)]
    assert [at + 1] == [each.index for each in read(storage, at + 1)]
    assert [] == read(storage, at - 2)


def test_a_segment_that_is_recycled_meanwhile_ends_the_reading() -> None:
    """What was read before is right, and nothing of the new content is taken for the old."""
    storage = opened()
    for _ in range(12):
        storage.append(5)
        storage.commit_and_apply()
    storage.append(1, commit=storage.reported.last_index)
    pieces = read_committed(storage.disk, Index(1), PIECE_BYTES)
    seen = [each.index for each in next(pieces).entries]
    storage.disk.remove(segment_path(4))
    seen += [each.index for piece in pieces for each in piece.entries]

    assert seen == [*range(1, seen[-1] + 1)]
    assert seen[-1] < storage.reported.hard_state.commit
    assert (oldest_index(storage.disk) or 0) > 1


def test_foreign_bytes_under_a_segments_name_are_none() -> None:
    """A header that does not verify, or is of another segment, is left out with all before it."""
    storage = opened()
    for _ in range(12):
        storage.append(5)
        storage.commit_and_apply()
    storage.disk.open(segment_path(2)).pwrite(b"nonsense", 0)
    oldest = oldest_index(storage.disk)

    assert [] == read(storage, 1)
    assert oldest is not None
    assert [*range(oldest, storage.reported.hard_state.commit + 1)] == [
        each.index for each in read(storage, oldest)
    ]
    assert oldest_index(SimDisk(Random(1))) is None


TWO, THREE = MemberId(2), MemberId(3)


def follow(reader: LogReader, to: MemberId, after: int) -> list[LogRead]:
    """Read on from `after` until the disk has no more."""
    found = []
    while (read := reader.read(ReadLog(to, Index(after)))).entries:
        found.append(read)
        after = read.entries[-1].index
    return found


def test_members_that_are_behind_read_side_by_side() -> None:
    """Each from where it is; what was read last is there again, also when the log has grown."""
    storage = opened()
    for _ in range(10):
        storage.append(1, large=APPEND_BYTES_MAX // 3, commit=storage.reported.last_index)
    reader = LogReader(storage.disk)
    first = reader.read(ReadLog(TWO, Index(0)))
    other = reader.read(ReadLog(THREE, Index(4)))
    assert (NOTHING, [1, 2]) == (first.prev, [entry.index for entry in first.entries])
    assert (4, 5) == (other.prev.index if other.prev else 0, other.entries[0].index)
    assert first is reader.read(ReadLog(TWO, Index(0)))

    found = follow(reader, TWO, 2)
    assert [*range(3, 10)] == [entry.index for read in found for entry in read.entries]
    storage.append(1, commit=storage.reported.last_index)
    assert [10] == [entry.index for entry in reader.read(ReadLog(TWO, Index(9))).entries]


def test_a_reader_knows_what_stands_before_the_log() -> None:
    """Behind an installed snapshot it is the snapshot; where that was cut, nobody knows."""
    leader, storage = opened(5), opened(6)
    leader.append(20)
    leader.commit_and_apply()
    leader.snapshot()
    storage.install_from(leader)
    at = storage.reported.last_index
    storage.append(2, commit=at + 1)
    reader = LogReader(storage.disk)

    read = reader.read(ReadLog(TWO, Index(at)))
    assert (at, [at + 1]) == (read.prev.index if read.prev else 0, [e.index for e in read.entries])
    assert LogRead(TWO, Index(at - 3), None, ()) == reader.read(ReadLog(TWO, Index(at - 3)))


def test_so_many_readers_are_remembered() -> None:
    """One more costs the one that read longest ago its place, and nothing else."""
    storage = opened()
    storage.append(3, commit=3)
    reader = LogReader(storage.disk)
    everyone = [MemberId(member) for member in range(1, PLACES_MAX + 3)]
    for member in everyone:
        assert 3 == len(reader.read(ReadLog(member, Index(0))).entries)

    assert everyone[2:] == list(reader._places)
    assert 3 == len(reader.read(ReadLog(everyone[0], Index(0))).entries)


def test_a_frame_that_is_longer_than_a_block_is_read_whole() -> None:
    """So is the small one behind it."""
    storage = opened()
    storage.append(1, large=3 * reader.BLOCK_BYTES)
    storage.append(2, commit=3)
    assert [1, 2, 3] == [each.index for each in read(storage, 1)]


def test_a_segment_is_cut_while_it_is_read() -> None:
    """The part that is gone may have taken back a tail: nothing behind it is believed."""
    limits = WalLimits(segment_bytes=4 << 20, start_bytes=4 << 20)
    storage = Storage(SimDisk(Random(1)), Random(1), limits=limits)
    wal = storage.open().wal
    storage.vote()
    storage.append(20)
    storage.commit_and_apply()
    storage.append(2)  # of a leader that was deposed: it never commits
    for _ in range(15):
        storage.append(1, large=100_000)  # more than a block
    storage.vote()
    storage.replace_tail()
    storage.commit_and_apply()
    storage.snapshot()
    first = wal.position().seq
    while wal.position().seq == first:  # a frame without entries begins the next segment
        storage.vote()
    pieces = read_committed(storage.disk, Index(1), PIECE_BYTES)
    found = [*next(pieces).entries]
    for _ in range(3):
        storage.append(20)
        storage.commit_and_apply()
        storage.snapshot()
    assert segment_path(first).removeprefix("wal/") not in storage.disk.list("wal")

    found += [entry for piece in pieces for entry in piece.entries]

    known = {id_.index: id_ for id_ in storage.reported.ids}
    assert [known[entry.index] for entry in found] == [entry.id for entry in found]


def test_who_is_behind_keeps_no_file_open(tmp_path: Path) -> None:
    """A segment that was removed would keep its room on the disk as long as nobody asks again."""
    files = DirectoryFiles(tmp_path)
    storage = StoredMember(
        files, LmdbEngines(tmp_path, map_bytes=1 << 30), lambda: Boot("a", "b"), Random(1)
    )
    storage.open()
    for _ in range(3):
        storage.append(1, large=APPEND_BYTES_MAX * 2 // 3)
    storage.commit_and_apply()
    before = open_files()

    read = LogReader(files).read(ReadLog(MemberId(2), Index(0)))

    assert 1 == len(read.entries)
    assert before == open_files()
    storage.stop()
    files.close()


def open_files() -> list[str]:
    """Return the segments that this process has open."""
    links = [link for link in Path("/proc/self/fd").iterdir() if link.is_symlink()]
    return sorted(str(link.readlink()) for link in links if "/wal/" in str(link.readlink()))
