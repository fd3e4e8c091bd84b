"""The startup scan of the WAL, which replays the recent segments and detects corruption.

The newest segment may end in a torn write that was never acknowledged. Any other invalid frame was
once synced, and the scan raises `Corrupt`, because forgetting a synced entry or vote can lose
committed data. An invalid frame is classified as follows:

    no valid frame after it               torn tail: the log ends before it
    only its own mirror frame after it    torn tail, but the mirror's term and vote apply
    any other valid frame after it        corrupt: the later frame proves that it was synced
    in a sealed segment                   corrupt
    at the end of a file that has shrunk  corrupt: the lost part may have held synced frames

The member does not need the frames before the checkpoint's `log_start`. If one of them is damaged,
the scan begins again at `log_start`, and the earlier entries are unavailable. It never skips a
later frame, which may have held a vote or a truncation.

The scan only reads. It describes a torn tail and skipped damage in `LogScan`, for the process log.

Note: the last frame may be in the page cache but not on disk (safety rule 14,
docs/internals/safety.md). `LogScan.start` therefore repeats it in a new segment, whose header
excludes the old copy.
"""

import itertools
from contextlib import closing

import msgspec

from faunadb.disk.wal.format import (
    FRAME_HEADER_BYTES,
    HEADER_BYTES,
    SECTOR_BYTES,
    Append,
    Frame,
    FrameFlag,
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
    decode_mirror,
    find_frames,
)
from faunadb.disk.wal.writer import (
    DIRECTORY,
    PAGE_BYTES,
    PREALLOCATED,
    SEQ_FIRST,
    FrameStart,
    SealedSegment,
    WalLimits,
    WalStart,
    list_segments,
    segment_path,
)
from faunadb.errors import Corrupt, Malformed, UnsupportedFormat
from faunadb.ports import File, Files, Identity
from faunadb.raft.entries import Entry, EntryId, EntryKind, HardState, Index

READ_AHEAD_BYTES = 64 * 1024  # allocating a segment-sized buffer costs more than reading


class LogScan(msgspec.Struct, frozen=True):
    """The result of a scan. `entries` end at `last_index`, and older ones may lack payloads."""

    hard_state: HardState
    joined: bool
    entries: tuple[Entry, ...]
    last_index: int
    start: WalStart
    newest: tuple[int, int, int] | None  # seq, end and last checksum of the newest segment
    incarnation: int  # of the newest segment; 0 without one
    torn_tail: str  # describes the data that follows the last valid frame; "" if there is none
    skipped: str = ""  # describes the damage before `log_start`; "" if there is none


def scan_log(
    files: Files,
    identity: Identity,
    limits: WalLimits,
    needed: int = 0,
    log_start: FrameStart | None = None,
) -> LogScan:
    """Read the log from the entry `needed` on. Raises `Corrupt` if needed data is damaged.

    Earlier segments are kept only for others, so they are verified when they are read. `log_start`
    is that of the checkpoint.
    """
    try:
        scan = _scan(files, identity, limits, needed)
    except Corrupt as error:
        if not is_damage(error) or log_start is None or log_start.seq not in list_segments(files):
            raise
        scan = msgspec.structs.replace(
            _scan(files, identity, limits, log_start),
            skipped=f"skipped damage in a part of the WAL that the checkpoint covers"
            f" ({error.detail}). This member may be unable to send the entries up to"
            f" {log_start.previous_index} to other members or the log archive; check the disk",
        )
    if log_start is not None:
        _check_reaches(scan, log_start)
    return scan


def is_damage(error: Corrupt) -> bool:
    """Return False if the log is intact, but belongs to another member or has another format."""
    return error.reason != "identity" and not isinstance(error, UnsupportedFormat)


def _check_reaches(scan: LogScan, log_start: FrameStart) -> None:
    """Raise `Corrupt` if the frame at `log_start` was lost with the end of the log.

    An empty frame is not needed if the frame before it has supplied the term and the vote.
    """
    may_be_lost = log_start.is_empty and not scan.skipped
    end_min = log_start.offset if may_be_lost else log_start.offset + 1
    if scan.newest is not None and scan.newest[:2] < (log_start.seq, end_min):
        raise Corrupt(
            "tail",
            f"frame {log_start.number} at byte {log_start.offset} of segment {log_start.seq} was"
            " synced, but the log ends before it",
        )


def _scan(files: Files, identity: Identity, limits: WalLimits, since: int | FrameStart) -> LogScan:
    """Read the log from the frame `since`, or from a segment that begins by the entry `since`."""
    older = list_segments(files)
    headers: list[SegmentHeader] = []
    while older and not _is_enough(headers, since):
        headers.insert(0, _read_header(files, older.pop(), identity))
    for before, after in itertools.pairwise(headers):
        _check_chain(before, after)
    replay = _Replay(headers[0].first_index - 1 if headers else 0, limits.memory_bytes)
    replay.sealed = _unread_segments(files, identity, older, replay.last_index)
    for at, header in enumerate(headers):
        successor = headers[at + 1] if at + 1 < len(headers) else None
        first = since if at == 0 and isinstance(since, FrameStart) else None
        _read_segment(files, replay, header, successor, first)
    if replay.hard_state.commit > replay.last_index:
        raise Corrupt(
            "tail",
            f"entries up to {replay.hard_state.commit} were committed,"
            f" but the log ends at {replay.last_index}",
        )
    return replay.result(_preallocated_bytes(files, limits))


def _is_enough(headers: list[SegmentHeader], since: int | FrameStart) -> bool:
    """Return whether a scan needs no segment before those of `headers`."""
    if isinstance(since, FrameStart):
        return bool(headers) and headers[0].seq == since.seq
    # The newest segment can be without a frame, and then the previous one has the hard state.
    return len(headers) >= 2 and headers[0].first_index <= since


def _unread_segments(
    files: Files, identity: Identity, seqs: list[int], index_max: int
) -> list[SealedSegment]:
    """Describe the segments that precede the entry after `index_max`, from their headers."""
    found = []
    for seq in reversed(seqs):
        with closing(files.open(segment_path(seq))) as file:
            found.append(SealedSegment(seq, index_max, file.size()))
        try:
            index_max = min(index_max, _read_header(files, seq, identity).first_index - 1)
        except Corrupt as error:
            if error.reason != "header":
                raise
    return found[::-1]


def _read_header(files: Files, seq: int, identity: Identity) -> SegmentHeader:
    path = segment_path(seq)
    file = files.open(path)
    try:
        header = decode_header(file.pread(HEADER_BYTES, 0))
    except Malformed as error:
        raise Corrupt("header", f"{path}: {error}") from error
    finally:
        file.close()
    if header.seq != seq:
        raise Corrupt("header", f"{path} has the header of segment {header.seq}")
    if (header.cluster_id, header.member_id) != (identity.cluster_id, identity.member_id):
        raise Corrupt("identity", f"{path} belongs to another member")
    ours = (identity.incarnation, identity.incarnation_salt)
    theirs = (header.incarnation, header.incarnation_salt)
    if theirs != ours and header.incarnation >= identity.incarnation:
        raise Corrupt("identity", f"{path} belongs to incarnation {header.incarnation}")
    return header


def _check_chain(before: SegmentHeader, after: SegmentHeader) -> None:
    if after.seq != before.seq + 1:
        raise Corrupt("chain", f"segment {before.seq + 1} is missing before {after.seq}")
    if after.incarnation < before.incarnation:
        raise Corrupt(
            "chain", f"segment {after.seq} has an earlier incarnation than its predecessor"
        )


def _preallocated_bytes(files: Files, limits: WalLimits) -> int:
    """Return the size of the preallocated segment, or 0 if it is missing or unusable."""
    if PREALLOCATED.rpartition("/")[2] not in files.list(DIRECTORY):
        return 0
    with closing(files.open(PREALLOCATED)) as file:
        size = file.size()
    # A volume that another program has filled counts as smaller, and so has smaller segments.
    is_usable = size >= min(limits.start_bytes, limits.segment_bytes)
    return size if is_usable and not size % SECTOR_BYTES else 0


class _Replay:
    """Rebuilds the log in memory by applying the operations in each frame.

    To limit memory use, committed entries older than the newest `memory_bytes` lose their payloads.
    Configuration entries keep theirs.
    """

    def __init__(self, last_index: int, memory_bytes: int) -> None:
        self.last_index = last_index
        self.entries: list[Entry] = []
        self.hard_state = HardState()
        self.joined = False
        self.sealed: list[SealedSegment] = []
        self.newest: tuple[int, int, int] | None = None
        self.incarnation = 0
        self.torn_tail = ""
        self._operations: tuple[Operation, ...] = ()  # of the last DATA frame
        self._first_index = last_index + 1  # the log's next index before that frame
        self._last_frame_start = (
            HEADER_BYTES,
            0,
        )  # The offset of that frame and the checksum of the frame before it.
        self._index_max = 0
        self._memory_bytes = memory_bytes
        self._payload_bytes = 0  # size of the entries after those counted by `_hollow_count`
        self._hollow_count = 0  # number of leading entries already considered for eviction

    def begin(self, header: SegmentHeader) -> None:
        if header.first_index != self.last_index + 1:
            raise Corrupt(
                "gap",
                f"segment {header.seq} starts at {header.first_index},"
                f" but the log before it ends at {self.last_index}",
            )
        self._operations = ()
        self._first_index = header.first_index
        self._last_frame_start = (HEADER_BYTES, 0)
        self._index_max = 0

    def skip_to(self, first: FrameStart) -> None:
        """Leave out the frames of the first segment that precede `first`."""
        self.last_index = self._index_max = first.previous_index

    def data(self, frame: Frame, offset: int, crc_before: int) -> None:
        hard_state, operations = decode_data(frame.payload)
        self._operations, self._first_index = operations, self.last_index + 1
        self._last_frame_start = (offset, crc_before)
        self.hard_state = hard_state
        self.joined = self.joined or FrameFlag.JOINED in frame.flags
        for operation in operations:
            self._apply(operation, frame)
        self._evict_payloads()

    def mirror(self, frame: Frame, *, data_frame_torn: bool) -> None:
        """Adopt the term and vote of a mirror frame."""
        term, vote = decode_mirror(frame.payload)
        if not data_frame_torn and (term, vote) != (self.hard_state.term, self.hard_state.vote):
            raise Malformed("the mirror frame does not match its data frame")
        self.hard_state = HardState(term, vote, self.hard_state.commit)

    def end(self, header: SegmentHeader, end: int, crc: int, size_bytes: int) -> None:
        self.sealed.append(SealedSegment(header.seq, self._index_max, size_bytes))
        self.newest = (header.seq, end, crc)
        self.incarnation = header.incarnation

    def result(self, preallocated_bytes: int) -> LogScan:
        seq = self.sealed[-1].seq + 1 if self.sealed else SEQ_FIRST
        start = WalStart(
            hard_state=self.hard_state,
            joined=self.joined,
            operations=self._operations,
            seq=seq,
            first_index=self._first_index,
            previous_end=self._last_frame_start[0] if self.sealed else 0,
            previous_crc=self._last_frame_start[1],
            last_index=self.last_index,
            sealed=tuple(self.sealed),
            preallocated_bytes=preallocated_bytes,
            reopened=bool(self.sealed),
        )
        return LogScan(
            hard_state=self.hard_state,
            joined=self.joined,
            entries=tuple(self.entries),
            last_index=self.last_index,
            start=start,
            newest=self.newest,
            incarnation=self.incarnation,
            torn_tail=self.torn_tail,
        )

    def _evict_payloads(self) -> None:
        """Drop the payloads of the oldest committed entries, which can be reread from disk."""
        while self._payload_bytes > self._memory_bytes and self._hollow_count < len(self.entries):
            entry = self.entries[self._hollow_count]
            if entry.index > self.hard_state.commit:
                return
            if entry.kind is not EntryKind.CONFIGURATION:
                self.entries[self._hollow_count] = entry.as_stub()
            self._payload_bytes -= len(entry.raw)
            self._hollow_count += 1

    def _apply(self, operation: Operation, frame: Frame) -> None:
        match operation:
            case Append(entries):
                if entries[0].index != self.last_index + 1:
                    raise Corrupt(
                        "gap",
                        f"frame {frame.number} appends {entries[0].index}"
                        f" to a log that ends at {self.last_index}",
                    )
                self.entries += entries
                self._payload_bytes += sum(len(entry.raw) for entry in entries)
                self.last_index = entries[-1].index
                self._index_max = max(self._index_max, self.last_index)
            case Truncate(start):
                kept = max(0, len(self.entries) - max(0, self.last_index - start + 1))
                self._payload_bytes -= sum(len(entry.raw) for entry in self.entries[kept:])
                del self.entries[kept:]
                self._hollow_count = min(self._hollow_count, kept)
                self.last_index = min(self.last_index, start - 1)
            case Restart(id_):
                self.entries.clear()
                self._payload_bytes = self._hollow_count = 0
                self.last_index = id_.index
                self._index_max = max(self._index_max, id_.index)


def _read_segment(
    files: Files,
    replay: _Replay,
    header: SegmentHeader,
    successor: SegmentHeader | None,
    first: FrameStart | None,
) -> None:
    """Replay a segment up to the end recorded in `successor`, or up to its torn tail.

    The replay begins at the frame `first`, or at the header if that is None.
    """
    replay.begin(header)
    file = files.open(segment_path(header.seq))
    try:
        scanner = _SegmentScanner(replay, header, file)
        if first is not None:
            scanner.skip_to(first)
        if successor is None:
            scanner.scan_newest()
        else:
            scanner.scan_sealed(successor)
    finally:
        file.close()
    replay.end(header, scanner.at, scanner.crc, scanner.size_bytes)


class _SegmentScanner:
    """Reads the frames of one segment in order and passes them to a `_Replay`."""

    def __init__(self, replay: _Replay, header: SegmentHeader, file: File) -> None:
        self.at = HEADER_BYTES
        self.crc = 0
        self.size_bytes = file.size()
        self._number = 0
        self._mirror_expected = False
        self._replay = replay
        self._header = header
        self._file = file
        self._ahead = memoryview(b"")  # read-ahead buffer that starts at offset `at`
        self._seed = crc_seed(header.salt)

    def skip_to(self, first: FrameStart) -> None:
        self.at = first.offset
        self.crc = first.previous_crc
        self._number = first.number
        self._replay.skip_to(first)

    def scan_sealed(self, successor: SegmentHeader) -> None:
        """Read a sealed segment. All its frames were synced, so all must be valid."""
        while self.at < successor.previous_end:
            try:
                self._replay_next_frame()
            except Malformed as error:
                raise Corrupt("frame", f"{self._location()}: {error}") from error
        if (self.at, self.crc) != (successor.previous_end, successor.previous_crc):
            raise Corrupt(
                "chain", f"segment {self._header.seq} does not end where the next header records"
            )

    def scan_newest(self) -> None:
        """Read the newest segment up to its last valid frame."""
        while self.at < self.size_bytes:
            try:
                self._replay_next_frame()
            except Malformed as error:
                self._check_torn_tail(error)
                self._describe_torn_tail(error)
                break
        self._check_size()
        if self._header.reopened and self._number == 0:
            raise Corrupt("frame", f"{self._location()}: the first frame was synced but is missing")

    def _replay_next_frame(self) -> None:
        """Replay the frame at the current offset.

        Raises `Malformed` if there is no valid frame, and `Corrupt` if it is valid but
        inconsistent.
        """
        self._read(FRAME_HEADER_BYTES)
        if len(self._ahead) >= FRAME_HEADER_BYTES:
            self._read(claimed_bytes(self._ahead))
        frame = decode_frame(self._ahead, 0, self._seed)
        if frame.number > self._number:
            raise Malformed(f"found frame {frame.number}, expected frame {self._number}")
        if (
            frame.number != self._number
            or (frame.kind is FrameKind.MIRROR) != self._mirror_expected
        ):
            raise Corrupt("frame", f"{self._location()} is intact but out of sequence")
        try:
            if frame.kind is FrameKind.DATA:
                self._replay.data(frame, self.at, self.crc)
            else:
                self._replay.mirror(frame, data_frame_torn=False)
        except Malformed as error:
            raise Corrupt("frame", f"{self._location()} is intact, but {error}") from error
        self._mirror_expected = FrameFlag.MIRROR_FOLLOWS in frame.flags
        self.at, self.crc, self._number = self.at + frame.end, frame.crc, self._number + 1
        self._ahead = self._ahead[frame.end :]

    def _read(self, wanted_bytes: int) -> None:
        """Buffer at least `wanted_bytes`, or the rest of the segment if that is less."""
        left_bytes = self.size_bytes - self.at
        if len(self._ahead) < min(wanted_bytes, left_bytes):
            length = min(wanted_bytes + READ_AHEAD_BYTES, left_bytes)
            self._ahead = memoryview(self._file.pread(length, self.at))

    def _check_torn_tail(self, error: Malformed) -> None:
        """Accept the invalid frame as a torn write, or raise `Corrupt` if it had been synced."""
        self._read(self.size_bytes)
        later = list(find_frames(self._ahead, 0, self._seed, self._number + 1))
        if not later:
            return
        mirror = later[0]
        only_mirror = len(later) == 1 and mirror.kind is FrameKind.MIRROR
        if only_mirror and mirror.number == self._number + 1 and not self._mirror_expected:
            self._replay.mirror(mirror, data_frame_torn=True)
            return
        raise Corrupt(
            "frame",
            f"{self._location()}: {error}, but frame {later[-1].number} after it is intact",
        ) from error

    def _check_size(self) -> None:
        """Raise `Corrupt` if the file has shrunk, unless the log ends in its remaining part."""
        rest = self._ahead
        expected_bytes = self._header.size_bytes
        is_cut = len(rest) < FRAME_HEADER_BYTES or len(rest) < claimed_bytes(rest)
        if is_cut and self.size_bytes < expected_bytes:
            raise Corrupt(
                "tail",
                f"segment {self._header.seq} has {self.size_bytes} bytes, expected"
                f" {expected_bytes}, so the frames from byte {self.at} on may be lost",
            )

    def _describe_torn_tail(self, error: Malformed) -> None:
        """Describe the data after the last valid frame, unless it consists only of zeros.

        In a recycled segment, everything beyond the current page may be leftovers.
        """
        recycled = self._header.recycled
        tail = self._ahead[: PAGE_BYTES - self.at % PAGE_BYTES] if recycled else self._ahead
        if size_bytes := _length_without_zeros(tail):
            self._replay.torn_tail = (
                f"truncated the WAL tail: discarded {'at least ' if recycled else ''}{size_bytes}"
                f" bytes at byte {self.at} of {segment_path(self._header.seq)} ({error})."
                f" The log now ends at index {self._replay.last_index}. This is expected if the"
                " member stopped during a write; otherwise, check the disk"
            )

    def _location(self) -> str:
        return f"frame {self._number} at byte {self.at} of segment {self._header.seq}"


def _length_without_zeros(data: memoryview) -> int:
    """Return the length of `data` without its trailing zeros, copying only a block at a time."""
    for start in reversed(range(0, len(data), READ_AHEAD_BYTES)):
        block = bytes(data[start : start + READ_AHEAD_BYTES])
        if block != bytes(len(block)):
            return start + len(block.rstrip(b"\0"))
    return 0


def entry_id_at(scan: LogScan, index: Index) -> EntryId | None:
    """Return the ID of the entry at `index`, or None if the log does not contain it."""
    if not scan.entries or not scan.entries[0].index <= index <= scan.last_index:
        return None
    return scan.entries[index - scan.entries[0].index].id
