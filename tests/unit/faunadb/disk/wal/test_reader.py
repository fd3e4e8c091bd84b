"""Tests of reading committed entries while the WAL is appended to, truncated and compacted."""

from pathlib import Path
from random import Random

import pytest

from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.disk.wal import reader
from faunadb.disk.wal.format import FRAME_HEADER_BYTES, HEADER_BYTES
from faunadb.disk.wal.reader import CURSORS_MAX, LogReader, oldest_index, read_committed
from faunadb.disk.wal.writer import WalLimits, list_segments, segment_path
from faunadb.raft.entries import NO_ENTRY, Entry, EntryId, HardState, Index, MemberId, Term
from faunadb.raft.events import LogRead, ReadLog, Write
from faunadb.raft.messages import APPEND_BYTES_MAX
from faunadb_sim.disk import SimDisk
from support.disk.member import Storage, StoredMember, entry
from support.effort import seeds

BATCH_BYTES = 1000


def read(storage: Storage, start: int) -> list[Entry]:
    watch = storage.opened.log_damage
    batches = list(read_committed(storage.disk, Index(start), BATCH_BYTES, watch=watch))
    assert all(batch.entries for batch in batches), "a batch is empty"
    ids = [batch.prev for batch in batches[1:]]
    assert ids == [batch.entries[-1].id for batch in batches[:-1]], "the batches are not contiguous"
    return [found for batch in batches for found in batch.entries]


def open_storage(seed: int = 1) -> Storage:
    storage = Storage(SimDisk(Random(seed)), Random(seed))
    storage.open()
    return storage


def random_operation(storage: Storage, rng: Random) -> None:
    """Perform one randomly chosen operation on the log."""
    match rng.randrange(9):
        case 0:
            storage.vote()
        case 1 | 2:
            storage.append(rng.randrange(1, 5))
        case 3:
            storage.append(1, large=rng.randrange(100, 5000))
        case 4 if storage.reported.last_index > storage.reported.hard_state.commit:
            storage.replace_tail()
        case 5 | 6:
            storage.commit_and_apply()
        case 7:
            storage.compact_log()
            storage.opened.wal.preallocate_segment()
        case 8:
            storage.directory = None
            storage.disk.crash_process()
            storage.open()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", seeds(4, 40))
def test_reader_returns_exactly_the_committed_entries(seed: int) -> None:
    """After each random operation, reads from several start indexes are compared with a model."""
    rng, storage = Random(seed), open_storage(seed)
    history: dict[int, EntryId] = {}
    for _ in range(60):
        random_operation(storage, rng)
        history |= {id_.index: id_ for id_ in storage.reported.ids}
        commit = storage.reported.hard_state.commit
        oldest = oldest_index(storage.disk)
        assert oldest is not None
        for start in {1, oldest, commit, rng.randrange(1, commit + 3)}:
            found = read(storage, start)
            # After a truncation, a later segment can begin before the oldest one.
            expected = range(start, commit + 1) if start >= oldest or found else range(0)
            assert [history[at] for at in expected] == [each.id for each in found]
        assert not storage.opened.log_damage.segments


@pytest.mark.parametrize("offset", [10, HEADER_BYTES + 1, HEADER_BYTES + FRAME_HEADER_BYTES + 1])
@pytest.mark.parametrize("segment", [1, -1], ids=["sealed", "current"])
def test_damage_that_a_read_meets_is_recorded(segment: int, offset: int) -> None:
    storage = open_storage()
    while len(list_segments(storage.disk)) < 3:
        storage.append(1, large=1000)
    storage.commit_and_apply()
    seq = list_segments(storage.disk)[segment]
    file = storage.disk.open(segment_path(seq))
    file.pwrite(bytes([file.pread(1, offset)[0] ^ 1]), offset)

    storage.opened.log_reader().read(ReadLog(MemberId(2), Index(0)))

    assert {seq} == storage.opened.log_damage.segments


def test_uncommitted_entries_are_not_returned() -> None:
    """They may still be truncated, in which case their replacements are returned."""
    storage = open_storage()
    storage.append(3, commit=1)
    assert [1] == [each.index for each in read(storage, 1)]
    storage.vote()
    storage.replace_tail()
    term = storage.reported.hard_state.term
    state = HardState(Term(term), MemberId(1), Index(3))
    storage.write(Write(storage.token(), state, None, (entry(4, term),)))

    assert [(1, 1), (term, 2), (term, 3)] == [(e.term, e.index) for e in read(storage, 1)]


def test_read_does_not_cross_an_installed_snapshot() -> None:
    """The entries before and after the snapshot can each be read, but not the gap between them."""
    leader, storage = open_storage(5), open_storage(6)
    leader.append(20)
    leader.commit_and_apply()
    leader.compact_log()
    storage.append(4, commit=4)
    storage.install_from(leader)
    at = storage.reported.last_index
    storage.append(2, commit=at + 1)

    assert [1, 2, 3, 4] == [each.index for each in read(storage, 1)]
    assert [at + 1] == [each.index for each in read(storage, at + 1)]
    assert [] == read(storage, at - 2)


def test_read_stops_at_concurrently_recycled_segment() -> None:
    """The entries that were already returned are correct and contiguous."""
    storage = open_storage()
    for _ in range(12):
        storage.append(5)
        storage.commit_and_apply()
    storage.append(1, commit=storage.reported.last_index)
    batches = read_committed(storage.disk, Index(1), BATCH_BYTES)
    indexes = [each.index for each in next(batches).entries]
    storage.disk.remove(segment_path(4))
    indexes += [each.index for batch in batches for each in batch.entries]

    assert indexes == [*range(1, indexes[-1] + 1)]
    assert indexes[-1] < storage.reported.hard_state.commit
    assert (oldest_index(storage.disk) or 0) > 1


def test_segment_with_invalid_header_is_skipped() -> None:
    """All earlier segments are skipped with it."""
    storage = open_storage()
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


def read_to_end(reader: LogReader, to: MemberId, after: int) -> list[LogRead]:
    """Read batches for member `to`, starting after index `after`, until none is left."""
    found = []
    while (read := reader.read(ReadLog(to, Index(after)))).entries:
        found.append(read)
        after = read.entries[-1].index
    return found


def test_lagging_followers_have_independent_cursors() -> None:
    """A repeated read returns the cached batch, and a cursor sees entries that are added later."""
    storage = open_storage()
    for _ in range(10):
        storage.append(1, large=APPEND_BYTES_MAX // 3, commit=storage.reported.last_index)
    reader = LogReader(storage.disk)
    first = reader.read(ReadLog(TWO, Index(0)))
    other = reader.read(ReadLog(THREE, Index(4)))
    assert (NO_ENTRY, [1, 2]) == (first.prev, [entry.index for entry in first.entries])
    assert (4, 5) == (other.prev.index if other.prev else 0, other.entries[0].index)
    assert first is reader.read(ReadLog(TWO, Index(0)))

    found = read_to_end(reader, TWO, 2)
    assert [*range(3, 10)] == [entry.index for read in found for entry in read.entries]
    storage.append(1, commit=storage.reported.last_index)
    assert [10] == [entry.index for entry in reader.read(ReadLog(TWO, Index(9))).entries]


def test_read_reports_the_preceding_entry() -> None:
    """After an installed snapshot it is the snapshot's ID. For a compacted entry it is None."""
    leader, storage = open_storage(5), open_storage(6)
    leader.append(20)
    leader.commit_and_apply()
    leader.compact_log()
    storage.install_from(leader)
    at = storage.reported.last_index
    storage.append(2, commit=at + 1)
    reader = LogReader(storage.disk)

    read = reader.read(ReadLog(TWO, Index(at)))
    assert (at, [at + 1]) == (read.prev.index if read.prev else 0, [e.index for e in read.entries])
    assert LogRead(TWO, Index(at - 3), None, ()) == reader.read(ReadLog(TWO, Index(at - 3)))


def test_least_recently_used_cursor_is_evicted() -> None:
    """A follower whose cursor was evicted can still read."""
    storage = open_storage()
    storage.append(3, commit=3)
    reader = LogReader(storage.disk)
    members = [MemberId(member) for member in range(1, CURSORS_MAX + 3)]
    for member in members:
        assert 3 == len(reader.read(ReadLog(member, Index(0))).entries)

    assert members[2:] == list(reader._cursors)
    assert 3 == len(reader.read(ReadLog(members[0], Index(0))).entries)


def test_frame_larger_than_a_block_is_read() -> None:
    """The small frame after it is read too."""
    storage = open_storage()
    storage.append(1, large=3 * reader.BLOCK_BYTES)
    storage.append(2, commit=3)
    assert [1, 2, 3] == [each.index for each in read(storage, 1)]


def test_compaction_during_read_returns_no_truncated_entries() -> None:
    """The removed part of the segment may hold a truncation, so the read must not skip over it."""
    limits = WalLimits(segment_bytes=4 << 20, start_bytes=4 << 20)
    storage = Storage(SimDisk(Random(1)), Random(1), limits=limits)
    wal = storage.open().wal
    storage.vote()
    storage.append(20)
    storage.commit_and_apply()
    storage.append(2)  # from a deposed leader, never committed
    for _ in range(15):
        storage.append(1, large=100_000)  # more than a block
    storage.vote()
    storage.replace_tail()
    storage.commit_and_apply()
    first = wal.position().seq
    while wal.position().seq == first:  # start the next segment with an entry-less frame
        storage.vote()
    batches = read_committed(storage.disk, Index(1), BATCH_BYTES)
    found = [*next(batches).entries]
    for _ in range(3):
        storage.append(20)
        storage.commit_and_apply()
        storage.compact_log()
    assert segment_path(first).removeprefix("wal/") not in storage.disk.list("wal")

    found += [entry for batch in batches for entry in batch.entries]

    known = {id_.index: id_ for id_ in storage.reported.ids}
    assert [known[entry.index] for entry in found] == [entry.id for entry in found]


@pytest.mark.needs_linux
def test_idle_cursor_keeps_no_file_open(tmp_path: Path) -> None:
    """An open descriptor would keep a deleted segment's disk space in use until the next read."""
    files = DirectoryFiles(tmp_path)
    storage = StoredMember(files, LmdbEngines(tmp_path, map_bytes=1 << 30), Random(1))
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


def test_entries_after_a_snapshot_can_be_read_wherever_the_log_was_compacted() -> None:
    """A member that has installed the snapshot needs them, with the term of its last entry."""
    storage = Storage(SimDisk(Random(1)), Random(1))
    storage.open()
    for index in range(1, 31):
        storage.append(1, commit=index, large=1500)

    for through in map(Index, range(1, 30)):
        storage.opened.wal.compact(through)
        found = LogReader(storage.disk).read(ReadLog(MemberId(2), through))

        assert list(range(through + 1, 31)) == [each.index for each in found.entries]
    assert (oldest_index(storage.disk) or 0) > 20
