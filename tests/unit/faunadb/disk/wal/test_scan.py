"""Tests of the startup scan of the WAL, which drops a torn tail and reports all other damage.

"Safety rule" refers to docs/internals/safety.md.
"""

from collections.abc import Callable
from random import Random

import msgspec
import pytest

from faunadb.disk.wal.format import (
    HEADER_BYTES,
    Append,
    FrameFlag,
    FrameKind,
    crc_seed,
    decode_header,
    encode_data,
    encode_frame,
    encode_header,
    encode_mirror,
)
from faunadb.disk.wal.scan import READ_AHEAD_BYTES, scan_log
from faunadb.disk.wal.writer import WalLimits, segment_path
from faunadb.errors import Corrupt
from faunadb.raft.entries import (
    Entry,
    EntryId,
    EntryKind,
    HardState,
    Index,
    MemberId,
    Term,
    encode_configuration,
)
from faunadb.raft.events import Token, Write
from faunadb_sim.disk import SimDisk
from support.disk.member import CONFIGURATION, Storage, entry


@pytest.fixture
def storage() -> Storage:
    """Provide a member whose segment has five one-sector frames. Frame 1 mirrors frame 0."""
    storage = Storage(SimDisk(Random(5)), Random(5))
    storage.open()
    for _ in range(3):
        storage.append(1)
    return storage


def sector(storage: Storage, number: int) -> int:
    """Return the byte offset of frame `number`, assuming one sector per frame."""
    return HEADER_BYTES + 512 * number


def newest(storage: Storage) -> str:
    return segment_path(storage.opened.wal.position().seq)


def reopen(storage: Storage) -> None:
    storage.directory = None
    storage.disk.crash_process()
    storage.open()


def test_invalid_last_frame_is_dropped_as_torn(storage: Storage) -> None:
    storage.disk.flip_bit(newest(storage), sector(storage, 4) + 20)
    storage.pending = (storage.reported,)
    storage.reported = type(storage.reported)(
        ids=storage.reported.ids[:-1], hard_state=storage.reported.hard_state
    )

    reopen(storage)

    assert 2 == storage.opened.recovered.entries[-1].index


@pytest.mark.parametrize("at", [0, 4, 8, 12, 40])
def test_truncated_tail_is_reported_once_with_its_size_and_place(storage: Storage, at: int) -> None:
    path, start = newest(storage), sector(storage, 4)
    size = len(storage.disk.open(path).pread(512, start).rstrip(b"\0"))
    storage.disk.flip_bit(path, start + at)
    storage.pending = (type(storage.reported)(ids=storage.reported.ids[:-1]),)

    reopen(storage)
    (note,) = storage.opened.notes
    reopen(storage)

    assert f"discarded {size} bytes at byte {start} of {path}" in note
    assert "ends at index 2" in note
    assert () == storage.opened.notes


def test_shortened_segment_is_refused_unless_the_log_ends_in_it() -> None:
    """A write never changes the size of a segment, so a cut is not a torn write."""
    storage = with_large_segments()
    for large in (100, 2000, 100, 100):
        storage.append(1, large=large)
    file, end = storage.disk.open(newest(storage)), storage.opened.wal.position().end

    for size_bytes in (end + 4096, end + 512):
        file.truncate(size_bytes)
        assert 4 == scan_log(storage.disk, storage.identity(), WalLimits()).last_index
    for size_bytes in reversed(range(HEADER_BYTES, end + 512, 8)):
        file.truncate(size_bytes)
        with pytest.raises(Corrupt, match=f"has {size_bytes} bytes"):
            scan_log(storage.disk, storage.identity(), WalLimits())


def test_torn_write_whose_first_pages_were_lost_is_reported() -> None:
    storage = with_large_segments()
    storage.append(1)
    at = storage.opened.wal.position().end
    storage.append(1, large=2 * READ_AHEAD_BYTES)
    storage.disk.open(newest(storage)).pwrite(bytes(READ_AHEAD_BYTES), at)

    assert f"at byte {at} " in scan_log(storage.disk, storage.identity(), WalLimits()).torn_tail


def test_leftovers_in_recycled_segment_are_not_reported_but_a_torn_write_is() -> None:
    storage = Storage(SimDisk(Random(5)), Random(5))
    wal, recycled = storage.open().wal, 0
    for _ in range(150):
        storage.append(1, large=storage.rng.choice([100, 100, 1000]))
        wal.compact(Index(storage.reported.last_index))
        wal.preallocate_segment()
        path, end = newest(storage), wal.position().end
        recycled += decode_header(storage.disk.open(path).pread(HEADER_BYTES, 0)).recycled
        assert "" == scan_log(storage.disk, storage.identity(), WalLimits()).torn_tail
        storage.disk.flip_bit(path, end - 500)
        assert scan_log(storage.disk, storage.identity(), WalLimits()).torn_tail
        storage.disk.flip_bit(path, end - 500)

    assert recycled > 10


def test_damage_to_confirmed_last_write_is_corruption(storage: Storage) -> None:
    assert storage.opened.wal.needs_confirmation()
    storage.write()
    assert not storage.opened.wal.needs_confirmation()
    storage.disk.flip_bit(newest(storage), sector(storage, 4) + 60)

    with pytest.raises(Corrupt, match="frame 5 after it is intact"):
        reopen(storage)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_killed_first", [False, True])
def test_power_loss_during_confirming_frame_loses_nothing(is_killed_first: bool) -> None:
    """The frame lands at every position in a segment, and also starts new segments."""
    for seed in range(60):
        storage = Storage(SimDisk(Random(seed)), Random(seed))
        storage.open()
        for _ in range(1 + seed % 15):
            storage.append(1)
        storage.opened.wal.write([])
        if is_killed_first:
            reopen(storage)
        storage.disk.lose_power()

        assert 1 + seed % 15 == storage.open().recovered.entries[-1].index


@pytest.mark.parametrize("number", [0, 1, 2, 3])
def test_invalid_frame_before_the_last_is_corruption(storage: Storage, number: int) -> None:
    """A valid later frame proves that the invalid one had been synced."""
    storage.disk.flip_bit(newest(storage), sector(storage, number) + 20)

    with pytest.raises(Corrupt) as caught:
        reopen(storage)

    assert "frame" == caught.value.reason
    assert f"frame {number} at byte" in caught.value.detail


@pytest.mark.parametrize("at", [0, 4, 5, 8, 12, 16, 40])
def test_damage_to_any_frame_field_is_corruption(storage: Storage, at: int) -> None:
    """The offsets cover the length, kind, flags, checksum, number and payload."""
    storage.disk.flip_bit(newest(storage), sector(storage, 2) + at)

    with pytest.raises(Corrupt) as caught:
        reopen(storage)

    assert "frame" == caught.value.reason


def test_invalid_frame_in_sealed_segment_is_corruption(storage: Storage) -> None:
    """Only the newest segment can have a torn tail."""
    path = newest(storage)
    reopen(storage)
    storage.disk.flip_bit(path, sector(storage, 3) + 20)

    with pytest.raises(Corrupt) as caught:
        reopen(storage)

    assert "frame" == caught.value.reason


def test_torn_frame_is_not_corruption_on_later_restarts(storage: Storage) -> None:
    """Recovery seals the segment before the torn frame and continues in a new one."""
    path = newest(storage)
    storage.disk.flip_bit(path, sector(storage, 4) + 20)
    storage.pending = (type(storage.reported)(ids=storage.reported.ids[:-1]),)

    for _ in range(3):
        reopen(storage)
        storage.append(1)

    assert [1, 2, 3, 4, 5] == [e.index for e in storage.opened.recovered.entries] + [5]


@pytest.mark.parametrize("tear_mirror", [False, True])
def test_vote_survives_the_loss_of_either_copy(storage: Storage, tear_mirror: bool) -> None:
    """A frame that changes the vote shares its fsync with a mirror frame (safety rule 20)."""
    state = HardState(Term(7), MemberId(3), Index(0))
    storage.write(Write(Token(Term(7), 1), state, None, (entry(4, 7),)))
    storage.disk.flip_bit(newest(storage), sector(storage, 6 if tear_mirror else 5) + 20)
    without = type(storage.reported)(ids=storage.reported.ids[:-1], hard_state=state)
    storage.reported, storage.pending = without, (storage.reported,)

    reopen(storage)

    assert state == storage.opened.recovered.hard_state
    assert (4 if tear_mirror else 3) == storage.opened.recovered.entries[-1].index


def test_invalid_mirrored_frame_before_later_frames_is_corruption(storage: Storage) -> None:
    """A frame after the mirror proves that both copies had been synced."""
    reopen(storage)
    storage.vote()
    storage.append(1)
    storage.disk.flip_bit(newest(storage), sector(storage, 2) + 20)

    with pytest.raises(Corrupt) as caught:
        reopen(storage)

    assert "but frame 4 after it is intact" in caught.value.detail


def test_forged_frames_in_documents_are_ignored(storage: Storage) -> None:
    """The documents hold frames with guessed salts at various offsets within a sector."""
    forged = b"".join(
        encode_frame(FrameKind.DATA, FrameFlag.NONE, number, bytes(24), seed)[0]
        for seed in (0, 1)
        for number in range(12)
    )
    for shift in range(0, 512, 64):
        payload = bytes(shift) + forged[:3000]
        first = storage.reported.last_index + 1
        storage.write(Write(storage.token(), None, None, (entry(first, 1, payload),)))
    storage.disk.flip_bit(newest(storage), storage.opened.wal.position().end - 600)
    storage.pending = (type(storage.reported)(ids=storage.reported.ids[:-1]),)

    reopen(storage)

    assert storage.reported.last_index == first - 1


def test_missing_segment_is_corruption(storage: Storage) -> None:
    reopen(storage)
    reopen(storage)
    storage.disk.remove(segment_path(2))

    with pytest.raises(Corrupt) as caught:
        reopen(storage)

    assert "chain" == caught.value.reason


@pytest.mark.parametrize(
    ("damage", "reason"),
    [
        (lambda disk: disk.flip_bit(segment_path(2), 30), "header"),
        (lambda disk: disk.flip_bit(segment_path(2), 0), "header"),
        (lambda disk: disk.rename(segment_path(2), segment_path(3)), "header"),
        (lambda disk: disk.remove(segment_path(2)), "log"),
    ],
)
def test_damaged_segment_header_or_name_is_corruption(
    storage: Storage, damage: Callable[[SimDisk], None], reason: str
) -> None:
    """A header is synced before its segment is renamed into place, so it cannot be torn."""
    reopen(storage)
    storage.disk.remove(segment_path(1))
    damage(storage.disk)

    with pytest.raises(Corrupt) as caught:
        reopen(storage)

    assert reason == caught.value.reason


def test_loss_of_the_frame_rewritten_by_recovery_is_corruption(storage: Storage) -> None:
    """It replaces the last frame of the previous segment, which is no longer read."""
    reopen(storage)
    path = newest(storage)
    for number in (0, 1):
        storage.disk.flip_bit(path, sector(storage, number) + 20)

    with pytest.raises(Corrupt) as caught:
        reopen(storage)

    assert "frame" == caught.value.reason


def test_unsynced_frame_read_by_recovery_survives_power_loss() -> None:
    """Recovery rewrites the last frame, which may exist only in the page cache (safety rule 14).

    The process is killed between write and fdatasync. After the restart the member may acknowledge
    that frame, so it must survive a later power loss.
    """
    for seed in range(40):
        storage = Storage(SimDisk(Random(seed)), Random(seed))
        storage.open()
        storage.append(2)
        directory, after = storage.opened, storage.reported
        write = Write(storage.token(), None, None, (entry(3),))
        storage.pending = (after.after(write),)
        directory.wal.write([write])
        reopen(storage)
        assert 3 == storage.reported.last_index

        storage.disk.lose_power()
        storage.open()

        assert 3 == storage.reported.last_index


def test_hard_state_survives_compaction_between_roll_and_sync() -> None:
    """Compaction never removes the segment that holds the newest synced frame."""
    for seed in range(20):
        storage = Storage(SimDisk(Random(seed)), Random(seed))
        storage.open()
        storage.vote()
        write = Write(storage.token(), None, None, (entry(1, 1, bytes(9000)),))
        storage.pending = (storage.reported.after(write),)
        storage.opened.wal.write([write])
        storage.opened.wal.compact(Index(10))
        storage.disk.lose_power()

        storage.open()

        assert Term(1) == storage.opened.recovered.hard_state.term


def test_truncation_is_appended_as_a_record() -> None:
    """It invalidates entries in earlier segments, and the write position never moves back."""
    storage = Storage(SimDisk(Random(1)), Random(1))
    storage.open()
    for _ in range(20):
        storage.append(2)
    before = storage.opened.wal.position()
    storage.write(Write(storage.token(), None, Index(5), (entry(5, 2), entry(6, 2))))
    after = storage.opened.wal.position()
    assert (before.seq, before.end) < (after.seq, after.end)

    reopen(storage)

    ids = [e.id for e in storage.opened.recovered.entries]
    assert [EntryId(Term(1), Index(i)) for i in range(1, 5)] == ids[:4]
    assert [EntryId(Term(2), Index(i)) for i in (5, 6)] == ids[4:]


def write_valid_frame(storage: Storage, number: int, payload: bytes, kind: FrameKind) -> None:
    """Write a frame with a correct checksum at the end of the log."""
    path = newest(storage)
    file = storage.disk.open(path)
    seed = crc_seed(decode_header(file.pread(HEADER_BYTES, 0)).salt)
    block, _ = encode_frame(kind, FrameFlag.NONE, number, payload, seed)
    file.pwrite(block, storage.opened.wal.position().end)


STATE = HardState(Term(1), MemberId(0), Index(0))


@pytest.mark.parametrize(
    ("number", "payload", "kind", "reason"),
    [
        (5, b"nonsense", FrameKind.DATA, "frame"),
        (5, encode_mirror(STATE), FrameKind.MIRROR, "frame"),
        (4, encode_data(STATE, ()), FrameKind.DATA, "frame"),
        (6, encode_data(STATE, ()), FrameKind.DATA, "frame"),
        (5, encode_data(STATE, (Append((entry(9),)),)), FrameKind.DATA, "gap"),
    ],
)
def test_inconsistent_frame_with_valid_checksum_is_corruption(
    storage: Storage, number: int, payload: bytes, kind: FrameKind, reason: str
) -> None:
    """The frame has a bad payload, a wrong number or an index gap, or is an unexpected mirror."""
    write_valid_frame(storage, number, payload, kind)

    with pytest.raises(Corrupt) as caught:
        reopen(storage)

    assert reason == caught.value.reason


def test_mirror_that_contradicts_its_data_frame_is_corruption(storage: Storage) -> None:
    position = storage.opened.wal.position()
    file = storage.disk.open(newest(storage))
    seed = crc_seed(decode_header(file.pread(HEADER_BYTES, 0)).salt)
    data, _ = encode_frame(
        FrameKind.DATA, FrameFlag.MIRROR_FOLLOWS, 5, encode_data(STATE, ()), seed
    )
    other = HardState(Term(2), MemberId(0), Index(0))
    mirror, _ = encode_frame(FrameKind.MIRROR, FrameFlag.NONE, 6, encode_mirror(other), seed)
    file.truncate(position.end + 1024)
    file.pwrite(data + mirror, position.end)

    with pytest.raises(Corrupt) as caught:
        reopen(storage)

    assert "frame" == caught.value.reason


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"first_index": 2}, "gap"),
        ({"previous_crc": 1}, "chain"),
        ({"previous_end": 1024}, "chain"),
        ({"incarnation": 0}, "chain"),
        ({"incarnation": 2}, "identity"),
        ({"cluster_id": b"x" * 16}, "identity"),
        ({"seq": 9}, "header"),
    ],
)
def test_header_that_contradicts_the_chain_is_corruption(
    storage: Storage, change: dict[str, object], reason: str
) -> None:
    """A header is checked against the previous segment and against IDENTITY."""
    reopen(storage)
    file = storage.disk.open(newest(storage))
    header = decode_header(file.pread(HEADER_BYTES, 0))
    file.pwrite(encode_header(msgspec.structs.replace(header, **change)), 0)

    with pytest.raises(Corrupt) as caught:
        reopen(storage)

    assert reason == caught.value.reason


def test_scan_keeps_old_committed_entries_as_stubs(storage: Storage) -> None:
    """Configuration entries and uncommitted entries keep their payloads regardless of the limit."""
    configuration = Entry.make(
        Term(1), Index(4), EntryKind.CONFIGURATION, encode_configuration(CONFIGURATION)
    )
    storage.write(Write(storage.token(), None, None, (configuration,)))
    storage.append(6, commit=8)
    storage.vote()

    scan = scan_log(storage.disk, storage.identity(), WalLimits(memory_bytes=1))
    assert [1, 2, 3, 5, 6, 7, 8] == [entry.index for entry in scan.entries if entry.is_stub]
    assert [*range(1, 11)] == [entry.index for entry in scan.entries]
    five_entries = WalLimits(memory_bytes=5 * len(scan.entries[-1].raw))
    scan = scan_log(storage.disk, storage.identity(), five_entries)
    assert not any(entry.is_stub for entry in scan.entries[-5:])
    assert scan.entries[2].is_stub


def test_truncated_entries_do_not_count_toward_memory_limit(storage: Storage) -> None:
    for _ in range(20):
        storage.append(2)
        storage.vote()
        storage.replace_tail()
    storage.append(1, commit=storage.reported.last_index)
    storage.vote()
    full_scan = scan_log(storage.disk, storage.identity(), WalLimits())
    total_bytes = sum(len(entry.raw) for entry in full_scan.entries)

    scan = scan_log(storage.disk, storage.identity(), WalLimits(memory_bytes=total_bytes))
    assert not any(entry.is_stub for entry in scan.entries)


def with_large_segments() -> Storage:
    limits = WalLimits(segment_bytes=8 * READ_AHEAD_BYTES, start_bytes=8 * READ_AHEAD_BYTES)
    storage = Storage(SimDisk(Random(5)), Random(5), limits=limits)
    storage.open()
    return storage


def test_frames_can_span_the_read_ahead_buffer() -> None:
    storage, rng = with_large_segments(), Random(1)
    for _ in range(200):
        storage.append(1, large=rng.randint(1, rng.choice([1000, 2 * READ_AHEAD_BYTES])))

    scan = scan_log(storage.disk, storage.identity(), WalLimits())

    assert [*range(1, 201)] == [entry.index for entry in scan.entries]


def test_search_for_valid_frame_extends_beyond_read_ahead() -> None:
    """The length of a large frame is damaged, so that it looks like a small torn frame."""
    storage = with_large_segments()
    storage.append(1)
    at = storage.opened.wal.position().end
    storage.append(1, large=3 * READ_AHEAD_BYTES)
    storage.append(1)
    storage.disk.open(newest(storage)).pwrite(bytes(4), at)

    with pytest.raises(Corrupt, match="after it is intact"):
        scan_log(storage.disk, storage.identity(), WalLimits())


def test_frames_missing_from_mid_segment_are_corruption() -> None:
    storage = with_large_segments()
    for _ in range(20):
        storage.append(1)
    file, end = storage.disk.open(newest(storage)), storage.opened.wal.position().end
    file.pwrite(file.pread(512, end - 512), sector(storage, 3))
    file.truncate(sector(storage, 4))

    with pytest.raises(Corrupt, match="after it is intact"):
        scan_log(storage.disk, storage.identity(), WalLimits())
