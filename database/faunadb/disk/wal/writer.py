"""The WAL writer: appends frames, rolls segments, preallocates segments and compacts the log.

`Wal` has no thread and no clock. `write` puts a batch of writes into one frame, and `sync` makes it
durable. The writer thread calls them back to back, while the simulator injects events in between.

Invariants:
- A write starts only after the previous write's fsync has returned. A valid data frame after an
  invalid one therefore proves corruption (see `scan.py`).
- The write position never moves backwards, and the rest of its page holds only zeros.
- A file is named `{seq}.wal` only after its header is synced.

Note: `compact` and `preallocate_segment` may run concurrently with `write` and `sync` on another
thread. No other method that changes the log may.
"""

import errno
import re
import threading
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import closing
from itertools import takewhile

import msgspec

from faunadb.disk.space import SEGMENT_BYTES_MAX, last_reserve_bytes
from faunadb.disk.wal.format import (
    HEADER_BYTES,
    MIRROR_BYTES,
    Append,
    FrameFlag,
    FrameKind,
    Operation,
    Restart,
    SegmentHeader,
    Truncate,
    crc_seed,
    encode_data,
    encode_frame,
    encode_header,
    encode_mirror,
    frame_bytes,
)
from faunadb.errors import Corrupt
from faunadb.ports import File, Files, Identity, LogRestart
from faunadb.raft.entries import HardState, Index
from faunadb.raft.events import Write

DIRECTORY = "wal"
PREALLOCATED = f"{DIRECTORY}/spare.wal"
PREALLOCATED_TMP = f"{DIRECTORY}/spare.tmp"
NEW_TMP = f"{DIRECTORY}/new.tmp"
LOG_MEMORY_BYTES = 32 * 1024 * 1024  # newest entries kept in memory; older ones are reread
START_BYTES = 1024 * 1024  # size of a segment created on demand, small to avoid a delay
FRAME_BYTES_MAX = 8 * 1024 * 1024  # batch size limit; a single write may exceed it
PREALLOCATE_STEP_BYTES = 4 * 1024 * 1024  # preallocation is written and synced in steps
# Synced data is evicted from the page cache in steps of this size. It is rarely read again.
CACHE_DROP_BYTES = 1024 * 1024
PAGE_BYTES = 4096
CONFIRM_AFTER_S = 0.2  # idle time before the confirming frame; see `Wal.needs_confirmation`
FRAME_STARTS_MAX = 4096  # the newest frames among which a checkpoint finds its `log_start`
SALT_BYTES = 8
SEQ_FIRST = 1
_SEGMENT_NAME = re.compile(r"([0-9a-f]{16})\.wal")


class WalLimits(msgspec.Struct, frozen=True):
    """Size limits of the WAL. Segments are smaller on a small volume."""

    segment_bytes: int = SEGMENT_BYTES_MAX
    start_bytes: int = START_BYTES
    memory_bytes: int = LOG_MEMORY_BYTES


class SealedSegment(msgspec.Struct, frozen=True):
    """A segment that is no longer written. It has no entry after `index_max`."""

    seq: int
    index_max: int
    size_bytes: int


class WalPosition(msgspec.Struct, frozen=True):
    """The end of the log: offset `end` in segment `seq`. `crc` is the last frame's checksum."""

    seq: int
    end: int
    crc: int
    last_index: int


class FrameStart(msgspec.Struct, frozen=True):
    """The start of a synced data frame, from which the log can be read without earlier frames."""

    seq: int
    offset: int
    number: int
    previous_crc: int  # the checksum of the frame before it, or 0
    previous_index: int  # the log's last index before the frame
    is_empty: bool = False  # the frame changes neither the entries nor the term nor the vote


class WalStart(msgspec.Struct, frozen=True):
    """The state from which the writer resumes at startup, produced by the scan and recovery."""

    hard_state: HardState
    joined: bool
    operations: tuple[Operation, ...]  # from the last valid frame; they are written again
    seq: int
    first_index: int  # before `operations`
    previous_end: int
    previous_crc: int
    last_index: int  # after `operations`
    sealed: tuple[SealedSegment, ...]
    preallocated_bytes: int  # the size of the preallocated segment, or 0 if there is none
    reopened: bool


def segment_path(seq: int) -> str:
    """Return the path of a segment, relative to the data directory."""
    return f"{DIRECTORY}/{seq:016x}.wal"


def list_segments(files: Files) -> list[int]:
    """Return the sequence numbers of all segment files in ascending order."""
    names = files.list(DIRECTORY)
    return sorted(int(match[1], 16) for name in names if (match := _SEGMENT_NAME.fullmatch(name)))


class Wal:
    """An open WAL. Any OSError is fatal to the member, because the disk contents are unknown."""

    def __init__(
        self,
        files: Files,
        identity: Identity,
        start: WalStart,
        random_bytes: Callable[[int], bytes],
        limits: WalLimits,
    ) -> None:
        """Open a new segment that repeats `start.operations`; durable on return."""
        self._files, self._identity, self._random_bytes, self._limits = (
            files,
            identity,
            random_bytes,
            limits,
        )
        self._lock = threading.Lock()
        # Prevents another file from being renamed to PREALLOCATED while that becomes a segment.
        self._preallocated_name_lock = threading.Lock()
        self._sealed = list(start.sealed)
        self._preallocated_bytes = start.preallocated_bytes
        self._hard_state = start.hard_state
        self._joined = start.joined
        self._last_index = start.last_index
        self._seq = start.seq
        self._index_max = 0
        self._unsynced = self._unconfirmed = False
        self._cache_dropped_to = 0  # offset up to which the segment's pages were evicted
        self._frame_start = FrameStart(start.seq, HEADER_BYTES, 0, 0, start.first_index - 1)
        self._file = self._open_with_first_frame(start)
        self._synced_frames = deque([self._frame_start], FRAME_STARTS_MAX)
        self._synced_seq = self._seq
        if self._sealed and not self._is_last_sealed_needed():
            self._trim_last_sealed(start.previous_end)

    def _is_last_sealed_needed(self) -> bool:
        """Return whether only the previous segment can become the next preallocated one."""
        return not self._preallocated_bytes and not _fits(self._files, self._limits.start_bytes)

    def _trim_last_sealed(self, end: int) -> None:
        """Free the unused rest of the previous process's segment, so that restarts cost no space.

        The new segment's durable header excludes everything after `end`.
        """
        last = self._sealed[-1]
        file = self._files.open(segment_path(last.seq))
        try:
            file.truncate(end)
        finally:
            file.close()
        self._sealed[-1] = msgspec.structs.replace(last, size_bytes=end)

    def _open_with_first_frame(self, start: WalStart) -> File:
        """Sync the header and the first frame together, then rename the segment into place.

        The frame replaces one that may not be on disk, so the segment must never exist without it.
        """
        payload = encode_data(start.hard_state, start.operations)
        length = _encoded_length(payload, mirror=True)
        is_full = not _fits(self._files, max(self._limits.start_bytes, length))
        path, file, size = self._take_file(length, may_use_preallocated=is_full)
        previous = start.previous_end, start.previous_crc
        header = self._start_segment(
            file, start.first_index, previous=previous, size=size, reopened=start.reopened
        )
        block = self._encode(payload, mirror=True)
        end = HEADER_BYTES + length
        file.pwrite(encode_header(header) + block + bytes(min(-end % PAGE_BYTES, size - end)), 0)
        file.fdatasync()
        self._files.rename(path, segment_path(self._seq))
        self._files.fsync_directory(DIRECTORY)
        self._offset += len(block)
        self._index_max = max(_highest_indexes(start.operations))
        return file

    # ------------------------------------------------------------ writing

    def write(self, writes: Sequence[Write | LogRestart]) -> None:
        """Write all of `writes` in order as one frame. It is not durable until `sync` returns."""
        assert not self._unsynced, "one frame for each fsync"
        old_term_and_vote = (self._hard_state.term, self._hard_state.vote)
        first_index = self._last_index + 1
        operations = self._apply_writes(writes)
        payload = encode_data(self._hard_state, operations)
        mirror = old_term_and_vote != (self._hard_state.term, self._hard_state.vote)
        length = _encoded_length(payload, mirror=mirror)
        if self._offset + length > self._size:
            self._roll(first_index, length)
        self._unsynced, self._unconfirmed = True, bool(operations)
        self._index_max = max(self._index_max, *_highest_indexes(operations))
        is_empty = not (operations or mirror)
        self._frame_start = FrameStart(
            self._seq, self._offset, self._number, self._crc, first_index - 1, is_empty
        )
        block = self._encode(payload, mirror=mirror)
        del payload  # the padding makes another copy of a large entry
        self._file.pwrite(block + self._padding(length), self._offset)
        self._offset += length

    def needs_confirmation(self) -> bool:
        """Return whether recovery could mistake damage to the last frame for a torn write.

        Any later frame proves that it was synced, so an idle writer calls `write` with no writes.
        """
        return self._unconfirmed

    def _padding(self, length: int) -> bytes:
        """Return zeros for the rest of the page after the next frame, unless it has them already.

        The kernel reads a page from disk before a partial write, and the pages of a recycled
        segment are not cached. Without padding, the commit would wait for the disk twice. Later
        frames overwrite the zeros. They also let the scan tell a torn write from leftovers.
        """
        end = self._offset + length
        if end % PAGE_BYTES > length:
            return b""
        return bytes(min(PAGE_BYTES - end % PAGE_BYTES, self._size - end))

    def sync(self) -> None:
        """Make the last frame durable. On OSError the caller must exit and never retry."""
        self._file.fdatasync()
        self._unsynced = False
        self._synced_seq = self._seq
        with self._lock:
            self._synced_frames.append(self._frame_start)
        cached_bytes = self._offset - self._cache_dropped_to
        if cached_bytes >= CACHE_DROP_BYTES:
            self._file.drop_cache(
                cached_bytes, self._cache_dropped_to
            )  # a partial page stays cached
            self._cache_dropped_to = self._offset

    def position(self) -> WalPosition:
        """Return the end of the log, which must be fully synced."""
        assert not self._unsynced
        return WalPosition(self._seq, self._offset, self._crc, self._last_index)

    def frame_after(self, applied: Index) -> FrameStart | None:
        """Return the latest synced frame before which the log had no entry after `applied`.

        Returns None if that frame is no longer known. Any thread may call this.
        """
        with self._lock:
            frames = reversed(self._synced_frames)
            return next((each for each in frames if each.previous_index <= applied), None)

    def close(self) -> None:
        """Close the current segment without syncing it."""
        self._file.close()

    def _apply_writes(self, writes: Sequence[Write | LogRestart]) -> tuple[Operation, ...]:
        """Convert writes to log operations, and update the last index and the hard state."""
        operations: list[Operation] = []
        for write in writes:
            if isinstance(write, LogRestart):
                operations.append(Restart(write.id))
                self._last_index = write.id.index
                self._joined = True
                continue
            if write.truncate_from is not None:
                operations.append(Truncate(write.truncate_from))
                self._last_index = min(self._last_index, write.truncate_from - 1)
            if write.entries:
                first = write.entries[0].index
                assert first == self._last_index + 1, f"{first} follows {self._last_index}"
                operations.append(Append(write.entries))
                self._last_index = write.entries[-1].index
                self._joined = True
            if write.hard_state is not None:
                self._hard_state = write.hard_state
        return tuple(operations)

    def _encode(self, payload: bytes, *, mirror: bool) -> bytes:
        """Encode the next DATA frame, followed by a MIRROR frame if `mirror` is set."""
        flags = FrameFlag.JOINED if self._joined else FrameFlag.NONE
        if not mirror:
            block, self._crc = encode_frame(
                FrameKind.DATA, flags, self._number, payload, self._seed
            )
            self._number += 1
            return block
        data, _ = encode_frame(
            FrameKind.DATA, flags | FrameFlag.MIRROR_FOLLOWS, self._number, payload, self._seed
        )
        mirror_frame, self._crc = encode_frame(
            FrameKind.MIRROR, flags, self._number + 1, encode_mirror(self._hard_state), self._seed
        )
        self._number += 2
        return data + mirror_frame

    # ------------------------------------------------------------ segments

    def _roll(self, first_index: int, length: int) -> None:
        """Switch to the preallocated segment, or a small new one if it is missing or too small."""
        sealed = SealedSegment(self._seq, self._index_max, self._size)
        with self._preallocated_name_lock:
            file = self._open_next(first_index, length)
        self._files.fsync_directory(DIRECTORY)
        self._file.close()
        self._file = file
        with self._lock:
            self._sealed.append(sealed)
            self._index_max = 0

    def _open_next(self, first_index: int, length: int) -> File:
        """Write the next segment's header and rename it. The caller syncs the directory."""
        end = self._offset
        crc = self._crc
        path, file, size = self._take_file(length, may_use_preallocated=True)
        self._seq += 1
        header = self._start_segment(
            file, first_index, previous=(end, crc), size=size, reopened=False
        )
        file.pwrite(encode_header(header).ljust(min(PAGE_BYTES, size), b"\0"), 0)
        file.fdatasync()
        self._files.rename(path, segment_path(self._seq))
        return file

    def _take_file(self, length: int, *, may_use_preallocated: bool) -> tuple[str, File, int]:
        """Return the path, the file and the size of a segment that can hold `length` of frames."""
        with self._lock:
            size = self._preallocated_bytes
            use_preallocated = may_use_preallocated and HEADER_BYTES + length <= size
            self._preallocated_bytes = 0 if use_preallocated else size
        if use_preallocated:
            return PREALLOCATED, self._files.open(PREALLOCATED), size
        size = max(self._limits.start_bytes, HEADER_BYTES + length)
        return NEW_TMP, _create(self._files, NEW_TMP, size), size

    def _start_segment(
        self, file: File, first_index: int, *, previous: tuple[int, int], size: int, reopened: bool
    ) -> SegmentHeader:
        """Reset the write position and the salt for segment `_seq`, and return its header."""
        salt = self._random_bytes(SALT_BYTES)
        self._seed = crc_seed(salt)
        self._number = 0
        self._crc = 0
        self._offset = HEADER_BYTES
        self._size = size
        self._cache_dropped_to = 0
        return SegmentHeader(
            cluster_id=self._identity.cluster_id,
            member_id=self._identity.member_id,
            incarnation=self._identity.incarnation,
            incarnation_salt=self._identity.incarnation_salt,
            seq=self._seq,
            first_index=first_index,
            salt=salt,
            previous_end=previous[0],
            previous_crc=previous[1],
            reopened=reopened,
            recycled=any(file.pread(PAGE_BYTES, 0)),
            size_bytes=size,
        )

    # ------------------------------------------------------------ maintenance (any thread)

    def check_not_deleted(self) -> None:
        """Raise `Corrupt` if the newest segment was deleted, because writes to it still succeed."""
        seq = self._synced_seq  # It is read first, because the log may roll during the listing.
        if max(list_segments(self._files), default=0) < seq:
            raise Corrupt("log", f"{segment_path(seq)} was deleted while the member was running")

    def needs_preallocation(self) -> bool:
        """Return whether there is no preallocated segment."""
        return not self._preallocated_bytes

    def preallocate_segment(self) -> None:
        """Zero-fill a file so that the next segment needs no free space. This is slow.

        If disk space is low, the file is small or is not created, which leaves the last reserve for
        deletes.
        """
        if self._preallocated_bytes:
            return
        sizes = self._limits.segment_bytes, self._limits.start_bytes
        size = next((each for each in sizes if _fits(self._files, each)), 0)
        if not size:
            return
        try:
            _fill_preallocated(self._files, size)
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            self._files.remove(PREALLOCATED_TMP)
            return
        with self._preallocated_name_lock:
            self._files.rename(PREALLOCATED_TMP, PREALLOCATED)
        self._files.fsync_directory(DIRECTORY)
        with self._lock:
            self._preallocated_bytes = size

    def compact(self, through: Index) -> None:
        """Remove or recycle the oldest segments whose entries all precede `through`.

        The entry at `through` is kept, because reading the next one needs its term.
        Each removal is durable before the next, so that a crash never leaves a gap in the sequence.
        The segment with the newest synced frame is kept, because it holds the hard state.
        """
        while True:
            with self._lock:
                if not self._sealed or not self._is_removable(self._sealed[0], through):
                    return
                oldest = self._sealed.pop(0)
            if not self._preallocated_bytes and self._is_worth_recycling(oldest.size_bytes):
                self._recycle(oldest)
            else:
                self._files.remove(segment_path(oldest.seq))
                self._files.fsync_directory(DIRECTORY)

    def _is_worth_recycling(self, size_bytes: int) -> bool:
        """Return True for a full-size segment, and for another one if no new one would fit."""
        limits = self._limits
        is_short = not _fits(self._files, limits.segment_bytes)
        is_usable = size_bytes >= limits.start_bytes and is_short
        return size_bytes == limits.segment_bytes or is_usable

    def _recycle(self, segment: SealedSegment) -> None:
        with self._preallocated_name_lock:
            self._files.rename(segment_path(segment.seq), PREALLOCATED)
        self._files.fsync_directory(DIRECTORY)
        size = min(segment.size_bytes, self._limits.segment_bytes)
        if size < segment.size_bytes:
            with closing(self._files.open(PREALLOCATED)) as file:
                file.truncate(size)
        with self._lock:
            self._preallocated_bytes = size

    def _is_removable(self, segment: SealedSegment, through: Index) -> bool:
        return segment.index_max < through and segment.seq < self._synced_seq

    def removable_bytes(self, through: Index) -> int:
        """Return the total size of the segments that `compact(through)` would remove."""
        with self._lock:
            removable = takewhile(lambda each: self._is_removable(each, through), self._sealed)
            return sum(each.size_bytes for each in removable)

    def index_keeping(self, bytes_max: int, through: Index) -> Index:
        """Return an index whose compaction leaves at most `bytes_max` of `removable_bytes`."""
        with self._lock:
            removable = [*takewhile(lambda each: self._is_removable(each, through), self._sealed)]
        while removable and bytes_max >= removable[-1].size_bytes:
            bytes_max -= removable.pop().size_bytes
        return Index(max((each.index_max + 1 for each in removable), default=0))

    @property
    def segment_bytes(self) -> int:
        return self._limits.segment_bytes

    def total_bytes(self) -> int:
        """Return the total size of all segments, including the preallocated one."""
        with self._lock:
            sealed_bytes = sum(sealed.size_bytes for sealed in self._sealed)
            return sealed_bytes + self._size + self._preallocated_bytes


def _fits(files: Files, size_bytes: int) -> bool:
    """Return whether a new file would leave the last reserve free."""
    return files.free_bytes() >= size_bytes + last_reserve_bytes(files.total_bytes())


def _create(files: Files, path: str, size: int) -> File:
    file = files.open(path, create=True)
    file.truncate(0)
    file.allocate(size)
    return file


def _fill_preallocated(files: Files, size: int) -> None:
    file = files.open(PREALLOCATED_TMP, create=True)
    try:
        file.truncate(0)
        for length in range(0, size, PREALLOCATE_STEP_BYTES):
            file.allocate(min(length + PREALLOCATE_STEP_BYTES, size))
            file.fdatasync()
    finally:
        file.close()


def _encoded_length(payload: bytes, *, mirror: bool) -> int:
    return frame_bytes(len(payload)) + (frame_bytes(MIRROR_BYTES) if mirror else 0)


def _highest_indexes(operations: Sequence[Operation]) -> tuple[int, ...]:
    """Return 0 followed by the highest index of each append and restart operation."""
    found = [0]
    for operation in operations:
        match operation:
            case Append(entries):
                found.append(entries[-1].index)
            case Restart(id_):
                found.append(id_.index)
            case Truncate():
                pass
    return tuple(found)
