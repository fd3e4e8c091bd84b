"""Reading of committed entries from the WAL while it is being written.

This serves entries that are no longer in memory to lagging followers and to the local state machine
after a restart (both through `LogReader`), and to the log archiver
(`server/storage/wal_stream.py`).

A read starts at the last segment that begins before the requested entry and replays frames from
there. An entry is returned only after a frame marks it as committed, so an entry that was later
truncated is never returned. The read ends at the first invalid frame. The remaining entries are
still in memory or being written, or the frame is damaged. A `Shortcut` leads past the damaged
frames that the startup scan has skipped. A `DamageWatch` records the damage.

Invariants: this module only reads. Its calls block, so they must not run on the event loop.

Note: a segment may be removed or recycled during a read. A recycled segment has a new salt, so its
frames do not verify. The read then ends early but never returns wrong data.
"""

import sys
from collections import deque
from collections.abc import Callable, Generator, Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from faunadb.disk.wal.format import (
    FRAME_HEADER_BYTES,
    HEADER_BYTES,
    Append,
    Frame,
    FrameKind,
    Operation,
    Restart,
    SegmentHeader,
    Truncate,
    claimed_bytes,
    crc_seed,
    decode_data,
    decode_frame,
    decode_header,
)
from faunadb.disk.wal.writer import FrameStart, list_segments, segment_path
from faunadb.errors import Malformed
from faunadb.ports import Files
from faunadb.raft.entries import NO_ENTRY, Entry, EntryId, Index, MemberId
from faunadb.raft.events import LogRead, ReadLog
from faunadb.raft.log import READY_ENTRIES_MAX
from faunadb.raft.messages import APPEND_BYTES_MAX

BLOCK_BYTES = 1024 * 1024  # read size; a longer frame is read in one piece
CURSORS_MAX = 8  # read positions cached by `LogReader`, one per member


def oldest_index(files: Files) -> Index | None:
    """Return the first index that the segments may contain, or None if there are none."""
    headers = _headers(files)
    return Index(headers[0].first_index) if headers else None


class EntryBatch(NamedTuple):
    """Consecutive committed entries. `prev` identifies the entry before them, if it is known."""

    prev: EntryId | None
    entries: tuple[Entry, ...]


class Shortcut(NamedTuple):
    """A frame at which a read of the entries after the committed entry `after` can begin."""

    frame: FrameStart
    after: EntryId


class DamageWatch(NamedTuple):
    """The segments in which a read has met a synced header or frame that is invalid."""

    frame_after: Callable[[Index], FrameStart | None]  # that of the `Wal`
    segments: set[int]


def read_committed(
    files: Files,
    start: Index,
    bytes_max: int,
    shortcut: Shortcut | None = None,
    watch: DamageWatch | None = None,
) -> Iterator[EntryBatch]:
    """Yield committed entries from `start` on, in batches of up to `bytes_max`.

    A larger entry forms a batch by itself. Iteration ends early, possibly without any batch, if the
    segments have a gap. Raises OSError.
    """
    headers = _headers(files, watch)
    if not headers:
        return
    earlier = [at for at, header in enumerate(headers) if header.first_index < start]
    headers = headers[earlier[-1] if earlier else 0 :]
    replay = _Replay(start, bytes_max)
    first = None
    if shortcut and shortcut.after.index < start and headers[0].seq <= shortcut.frame.seq:
        first = shortcut.frame
        headers = [header for header in headers if header.seq >= first.seq]
        replay.record_prev(shortcut.after)
    elif headers[0].first_index > start:
        return
    for frame in _all_frames(files, headers, first, watch):
        if not replay.data(frame):
            break
        while replay.ready_bytes >= bytes_max:
            yield replay.take()
    while replay.ready_bytes:
        yield replay.take()


class LogReader:
    """Reads entries for lagging members and keeps a read position for each.

    The last result for each member is cached, because a leader requests the same entries again
    after probing where the logs match.
    """

    def __init__(
        self, files: Files, shortcut: Shortcut | None = None, watch: DamageWatch | None = None
    ) -> None:
        self._files, self._shortcut, self._watch = files, shortcut, watch
        self._cursors: dict[MemberId, tuple[LogRead, Iterator[EntryBatch]]] = {}

    def read(self, request: ReadLog) -> LogRead:
        """Return the entries after `request.after`, or none if unavailable. Raises OSError."""
        read, batches = self._cursors.pop(request.to, (None, iter(())))
        if read is None or read.after != request.after:
            continues = read is not None and read.entries[-1].index == request.after
            batch = next(batches, None) if continues else None
            if batch is None:
                start = Index(request.after + 1)
                batches = read_committed(
                    self._files, start, APPEND_BYTES_MAX, self._shortcut, self._watch
                )
                batch = next(batches, None)
            if batch is None or batch.prev is None:
                return LogRead(request.to, request.after, None, ())
            read = LogRead(request.to, request.after, batch.prev, batch.entries)
        self._cursors[request.to] = read, batches
        while len(self._cursors) > CURSORS_MAX:
            del self._cursors[next(iter(self._cursors))]
        return read


def _headers(files: Files, watch: DamageWatch | None = None) -> list[SegmentHeader]:
    """Return the headers of the newest unbroken sequence of segments."""
    found: list[SegmentHeader] = []
    for seq in list_segments(files):
        try:
            header = decode_header(_read_header(files, seq))
        except Malformed:
            if watch and seq in list_segments(files):
                watch.segments.add(seq)
            found = []
            continue
        if header.seq != seq or (found and seq != found[-1].seq + 1):
            found = []
        if header.seq == seq:
            found.append(header)
    return found


def _read_header(files: Files, seq: int) -> bytes:
    """Return the raw header of a segment, or empty bytes if the segment has been removed."""
    try:
        file = files.open(segment_path(seq))
    except FileNotFoundError:
        return b""
    try:
        return file.pread(HEADER_BYTES, 0)
    finally:
        file.close()


def _all_frames(
    files: Files,
    headers: Sequence[SegmentHeader],
    first: FrameStart | None,
    watch: DamageWatch | None,
) -> Iterator[Frame]:
    """Yield the DATA frames of the segments, beginning with `first` unless that is None."""
    chain: list[SegmentHeader | None] = [*headers, None]
    for header, successor in pairwise(chain):
        assert header is not None, "only the last element of the chain is None"
        if not (yield from _frames(files, header, successor, first, watch)):
            return  # the missing frames may have truncated the entries read so far


def _frames(
    files: Files,
    header: SegmentHeader,
    successor: SegmentHeader | None,
    first: FrameStart | None,
    watch: DamageWatch | None,
) -> Generator[Frame, None, bool]:
    """Yield the DATA frames of a segment, except one that its successor repeats.

    Returns whether the end was reached, which fails if the segment is compacted during the read.
    """
    window = _Window(files, header)
    at = HEADER_BYTES
    number = 0
    if first is not None and first.seq == header.seq:
        at = first.offset
        number = first.number
    synced = watch and watch.frame_after(Index(sys.maxsize))  # the last synced frame
    while successor is None or at < successor.previous_end:
        frame = window.frame(at)
        if frame is None or frame.number != number:
            is_synced = successor or (synced and synced.seq == header.seq and at <= synced.offset)
            if watch and is_synced and header.seq in list_segments(files):
                watch.segments.add(header.seq)
            return False
        if frame.kind is FrameKind.DATA:
            yield frame
        at = at + frame.end - frame.offset
        number = number + 1
    return True


class _Window:
    """A buffered window into one segment.

    The file is open only during a read. A lagging member may not read again for hours, and an open
    file occupies disk space even after it is removed.
    """

    def __init__(self, files: Files, header: SegmentHeader) -> None:
        self._files, self._path, self._seed = files, segment_path(header.seq), crc_seed(header.salt)
        self._start = 0
        self._block = b""

    def frame(self, at: int) -> Frame | None:
        """Return the valid frame at offset `at`, or None. Its offsets are window-relative."""
        found = self._decode(at)
        if found is not None:
            return found
        self._start, self._block = at, self._read(at)
        return self._decode(at)

    def _read(self, at: int) -> bytes:
        """Read a block, or one entire frame if it is longer. Empty if the segment is gone."""
        try:
            file = self._files.open(self._path)
        except FileNotFoundError:
            return b""
        try:
            block = file.pread(BLOCK_BYTES, at)
            if len(block) < FRAME_HEADER_BYTES:
                return b""
            length = claimed_bytes(block)
            return file.pread(length, at) if BLOCK_BYTES < length <= file.size() - at else block
        finally:
            file.close()

    def _decode(self, at: int) -> Frame | None:
        try:
            return decode_frame(self._block, at - self._start, self._seed)
        except Malformed:
            return None


class _Replay:
    """Replays log operations and collects the committed entries from `start` on."""

    def __init__(self, start: Index, bytes_max: int) -> None:
        self._expected: int = start  # index of the next entry to become ready
        self._bytes_max = bytes_max
        self._prev: EntryId | None = NO_ENTRY if start == 1 else None  # precedes the next batch
        self._pending: list[Entry] = []  # entries from `_expected` on, not yet committed
        self._ready: deque[Entry] = deque()
        self.ready_bytes = 0

    def data(self, frame: Frame) -> bool:
        """Apply a DATA frame. Return False if it does not continue the log read so far."""
        try:
            hard_state, operations = decode_data(frame.payload)
        except Malformed:
            return False
        if not all(self._apply(operation) for operation in operations):
            return False
        self._commit(hard_state.commit)
        return True

    def take(self) -> EntryBatch:
        """Return the next batch: at least one entry, and at most what fits in one message."""
        taken = [self._ready.popleft()]
        size = len(taken[0].raw)
        while self._ready and len(taken) < READY_ENTRIES_MAX:
            size += len(self._ready[0].raw)
            if size > self._bytes_max:
                break
            taken.append(self._ready.popleft())
        self.ready_bytes -= sum(len(entry.raw) for entry in taken)
        prev = self._prev
        self._prev = taken[-1].id
        return EntryBatch(prev, tuple(taken))

    def _apply(self, operation: Operation) -> bool:
        match operation:
            case Append(entries):
                return self._append(entries)
            case Truncate(start):
                del self._pending[max(0, start - self._expected) :]
                return True
            case Restart(id_):
                self._pending.clear()
                self.record_prev(id_)
                return id_.index < self._expected
        raise AssertionError(operation)

    def _append(self, entries: Sequence[Entry]) -> bool:
        known = max(0, self._expected - entries[0].index)
        if known:
            self.record_prev(entries[min(known, len(entries)) - 1].id)
        wanted = entries[known:]
        if wanted and wanted[0].index != self._expected + len(self._pending):
            return False
        self._pending += wanted
        return True

    def record_prev(self, id_: EntryId) -> None:
        """Record the entry that precedes the first batch, replacing any earlier record."""
        if id_.index == self._expected - 1 and not self._ready:
            self._prev = id_

    def _commit(self, commit: Index) -> None:
        count = max(0, commit - self._expected + 1)
        committed = self._pending[:count]
        del self._pending[:count]
        self._ready += committed
        self._expected += len(committed)
        self.ready_bytes += sum(len(entry.raw) for entry in committed)
