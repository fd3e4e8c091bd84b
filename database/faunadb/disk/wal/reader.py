"""Committed entries that have left memory, from the segments of a log that is being written.

    start      the last segment that began before the wanted entry
    replay     its frames and those after it; an entry is handed out when a later or the same
               frame says that it is committed, so nothing that was truncated ever is
    end        the first frame that does not verify: the rest is in memory, or being written

Three read it: members that are behind, our own machine after a start (both by `LogReader`), and
archives (server/log_stream.py).

House rules: reads only; a thread of the program calls it. Trap: segments are removed and recycled
meanwhile. What is read from one that was is of another salt and does not verify, so the reading
ends early; it is never wrong.
"""

from collections import deque
from collections.abc import Generator, Iterator, Sequence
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
from faunadb.disk.wal.writer import list_segments, segment_path
from faunadb.errors import Malformed
from faunadb.ports import Files
from faunadb.raft.entries import NO_ENTRY, Entry, EntryId, Index, MemberId
from faunadb.raft.events import LogRead, ReadLog
from faunadb.raft.log import READY_ENTRIES_MAX
from faunadb.raft.messages import APPEND_BYTES_MAX

BLOCK_BYTES = 1024 * 1024  # of a segment that are read at once; a longer frame is read whole
CURSORS_MAX = 8  # readers that go on where they were; a ninth begins anew


def oldest_index(files: Files) -> Index | None:
    """Return the first entry that the segments may hold, None when there are none."""
    headers = _headers(files)
    return Index(headers[0].first_index) if headers else None


class EntryBatch(NamedTuple):
    """Consecutive committed entries, and the one before them if the log says which it is."""

    prev: EntryId | None
    entries: tuple[Entry, ...]


def read_committed(files: Files, start: Index, bytes_max: int) -> Iterator[EntryBatch]:
    """Yield committed entries from `start` on: `bytes_max` at once, or a single larger one.

    Ends early, or at once, where the segments do not lead on. Raises OSError.
    """
    headers = _headers(files)
    earlier = [at for at, header in enumerate(headers) if header.first_index < start]
    if not earlier and not (headers and headers[0].first_index == start):
        return
    replay = _Replay(start, bytes_max)
    for frame in _all_frames(files, headers[earlier[-1] if earlier else 0 :]):
        if not replay.data(frame):
            break
        while replay.ready_bytes >= bytes_max:
            yield replay.take()
    while replay.ready_bytes:
        yield replay.take()


class LogReader:
    """Reads for members that are behind, each from where it was.

    What was read last is kept, so that asking for it again costs nothing: a leader first asks a
    member whether the logs agree there.
    """

    def __init__(self, files: Files) -> None:
        self._files = files
        self._cursors: dict[MemberId, tuple[LogRead, Iterator[EntryBatch]]] = {}

    def read(self, request: ReadLog) -> LogRead:
        """Return what follows `request.after`. Raises OSError."""
        read, batches = self._cursors.pop(request.to, (None, iter(())))
        if read is None or read.after != request.after:
            continues = read is not None and read.entries[-1].index == request.after
            batch = next(batches, None) if continues else None
            if batch is None:
                batches = read_committed(self._files, Index(request.after + 1), APPEND_BYTES_MAX)
                batch = next(batches, None)
            if batch is None or batch.prev is None:
                return LogRead(request.to, request.after, None, ())
            read = LogRead(request.to, request.after, batch.prev, batch.entries)
        self._cursors[request.to] = read, batches
        while len(self._cursors) > CURSORS_MAX:
            del self._cursors[next(iter(self._cursors))]
        return read


def _headers(files: Files) -> list[SegmentHeader]:
    """Return the headers of the newest segments that follow one another without a hole."""
    found: list[SegmentHeader] = []
    for seq in list_segments(files):
        try:
            header = decode_header(_read_header(files, seq))
        except Malformed:
            found = []
            continue
        if header.seq != seq or (found and seq != found[-1].seq + 1):
            found = []
        if header.seq == seq:
            found.append(header)
    return found


def _read_header(files: Files, seq: int) -> bytes:
    """Return the beginning of a segment; nothing when it is gone."""
    try:
        file = files.open(segment_path(seq))
    except FileNotFoundError:
        return b""
    try:
        return file.pread(HEADER_BYTES, 0)
    finally:
        file.close()


def _all_frames(files: Files, headers: Sequence[SegmentHeader]) -> Iterator[Frame]:
    chain: list[SegmentHeader | None] = [*headers, None]
    for header, successor in pairwise(chain):
        assert header is not None, "only the last one is"
        if not (yield from _frames(files, header, successor)):
            return  # what is missing may have taken back what was read


def _frames(
    files: Files, header: SegmentHeader, successor: SegmentHeader | None
) -> Generator[Frame, None, bool]:
    """Yield the DATA frames of a segment, without one that its successor repeats.

    Returns whether they lead on to the successor: a segment may be cut while it is read.
    """
    window, at, number = _Window(files, header), HEADER_BYTES, 0
    while successor is None or at < successor.previous_end:
        frame = window.frame(at)
        if frame is None or frame.number != number:
            return False
        if frame.kind is FrameKind.DATA:
            yield frame
        at, number = at + frame.end - frame.offset, number + 1
    return True


class _Window:
    """The part of a segment that is in memory.

    The file is open only while it is read: who is behind may not ask again for hours, and an open
    file keeps its room on the disk after it was removed.
    """

    def __init__(self, files: Files, header: SegmentHeader) -> None:
        self._files, self._path, self._seed = files, segment_path(header.seq), crc_seed(header.salt)
        self._start, self._block = 0, b""

    def frame(self, at: int) -> Frame | None:
        """Return the frame at `at`, whose own offsets count from the window; None without one."""
        found = self._decode(at)
        if found is not None:
            return found
        self._start, self._block = at, self._read(at)
        return self._decode(at)

    def _read(self, at: int) -> bytes:
        """Return a block, or a whole frame that is longer; nothing when the segment is gone."""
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
    """Does again what happened to the log, from entry `expected` on."""

    def __init__(self, start: Index, bytes_max: int) -> None:
        self._expected: int = start  # the next entry that is handed out
        self._bytes_max = bytes_max
        self._prev: EntryId | None = NO_ENTRY if start == 1 else None  # before what is handed out
        self._pending: list[Entry] = []  # from `expected` on, not known to be committed yet
        self._ready: deque[Entry] = deque()
        self.ready_bytes = 0

    def data(self, frame: Frame) -> bool:
        """Take in a frame; False when the log does not go on from what was read."""
        try:
            hard_state, operations = decode_data(frame.payload)
        except Malformed:
            return False
        if not all(self._apply(operation) for operation in operations):
            return False
        self._commit(hard_state.commit)
        return True

    def take(self) -> EntryBatch:
        """Return the next entries: at least one, and as many as one message may carry."""
        taken = [self._ready.popleft()]
        size = len(taken[0].raw)
        while self._ready and len(taken) < READY_ENTRIES_MAX:
            size += len(self._ready[0].raw)
            if size > self._bytes_max:
                break
            taken.append(self._ready.popleft())
        self.ready_bytes -= sum(len(entry.raw) for entry in taken)
        prev, self._prev = self._prev, taken[-1].id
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
                self._record_prev(id_)
                return id_.index < self._expected
        raise AssertionError(operation)

    def _append(self, entries: Sequence[Entry]) -> bool:
        known = max(0, self._expected - entries[0].index)
        if known:
            self._record_prev(entries[min(known, len(entries)) - 1].id)
        wanted = entries[known:]
        if wanted and wanted[0].index != self._expected + len(self._pending):
            return False
        self._pending += wanted
        return True

    def _record_prev(self, id_: EntryId) -> None:
        """Remember what stands before the first entry that is handed out; the newest counts."""
        if id_.index == self._expected - 1 and not self._ready:
            self._prev = id_

    def _commit(self, commit: Index) -> None:
        count = max(0, commit - self._expected + 1)
        committed = self._pending[:count]
        del self._pending[:count]
        self._ready += committed
        self._expected += len(committed)
        self.ready_bytes += sum(len(entry.raw) for entry in committed)
