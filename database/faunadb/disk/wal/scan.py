"""What the segments of the log say, and whether all of it is believed.

The end of the newest segment may be torn: a crash interrupted a write that nobody was told of.
Anything else that does not verify was once synced, and then the log is `Corrupt`: forgetting a
synced entry or vote can cost the cluster committed data.

    bad frame, no valid frame behind it          the tail is torn: the log ends before it
    bad frame, only its own twin behind it       the same, but the twin's term and vote count
    bad frame, any other valid frame behind it   `Corrupt`: that one was written after its fsync
    bad frame in a sealed segment                `Corrupt`

House rules: reads only. Trap: the last frame read may be in the page cache and not on the disk
(SAFETY 14); `LogScan.start` repeats it in a new segment, whose header leaves it out.
"""

import itertools

import msgspec

from faunadb.disk.wal.format import (
    FRAME_HEADER_BYTES,
    HEADER_BYTES,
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
    PREALLOCATED,
    SEQ_FIRST,
    SealedSegment,
    WalLimits,
    WalStart,
    list_segments,
    segment_path,
)
from faunadb.errors import Corrupt, Malformed
from faunadb.ports import File, Files, Identity
from faunadb.raft.entries import Entry, EntryId, EntryKind, HardState, Index

READ_AHEAD_BYTES = 64 * 1024  # fresh memory for a whole segment costs more than reading it


class LogScan(msgspec.Struct, frozen=True):
    """The log as it was read. `entries` end at `last_index`; the oldest may be hollow."""

    hard_state: HardState
    joined: bool
    entries: tuple[Entry, ...]
    last_index: int
    start: WalStart
    newest: tuple[int, int, int] | None  # seq, end and last checksum of the newest segment
    incarnation: int  # of the newest segment; 0 without one


def scan_log(files: Files, identity: Identity, limits: WalLimits) -> LogScan:
    """Read all segments. Raises `Corrupt` when something that was synced is missing or damaged."""
    headers = [_read_header(files, seq, identity) for seq in list_segments(files)]
    for before, after in itertools.pairwise(headers):
        _check_chain(before, after)
    replay = _Replay(headers[0].first_index - 1 if headers else 0, limits.memory_bytes)
    for at, header in enumerate(headers):
        successor = headers[at + 1] if at + 1 < len(headers) else None
        _read_segment(files, replay, header, successor)
    if replay.hard_state.commit > replay.last_index:
        raise Corrupt(
            "tail",
            f"entries up to {replay.hard_state.commit} were committed,"
            f" but the log ends at {replay.last_index}",
        )
    return replay.result(_has_preallocated(files, limits))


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
        raise Corrupt("header", f"{path} says that it is segment {header.seq}")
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
        raise Corrupt("chain", f"segment {after.seq} is of an earlier incarnation")


def _has_preallocated(files: Files, limits: WalLimits) -> bool:
    if PREALLOCATED.rpartition("/")[2] not in files.list(DIRECTORY):
        return False
    file = files.open(PREALLOCATED)
    try:
        return file.size() == limits.segment_bytes
    finally:
        file.close()


class _Replay:
    """Does again to a log in memory what the frames say was done to the log.

    Of committed entries only the newest `memory_bytes` keep their bytes, and configurations.
    """

    def __init__(self, last_index: int, memory_bytes: int) -> None:
        self.last_index = last_index
        self.entries: list[Entry] = []
        self.hard_state = HardState()
        self.joined = False
        self.sealed: list[SealedSegment] = []
        self.newest: tuple[int, int, int] | None = None
        self.incarnation = 0
        self._operations: tuple[Operation, ...] = ()  # of the last DATA frame
        self._first_index = last_index + 1  # before that frame
        self._last_frame_start = (
            HEADER_BYTES,
            0,
        )  # where that frame starts, and the checksum before it
        self._index_max = 0
        self._memory_bytes = memory_bytes
        self._payload_bytes = 0  # of `entries`
        self._hollow_count = 0  # of `entries`, at the beginning

    def begin(self, header: SegmentHeader) -> None:
        if header.first_index != self.last_index + 1:
            raise Corrupt(
                "gap",
                f"segment {header.seq} goes on at {header.first_index},"
                f" but the log before it ends at {self.last_index}",
            )
        self._operations, self._first_index = (), header.first_index
        self._last_frame_start = (HEADER_BYTES, 0)
        self._index_max = 0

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
        """Take over term and vote; `data_frame_torn`: the frame that it repeats is torn."""
        term, vote = decode_mirror(frame.payload)
        if not data_frame_torn and (term, vote) != (self.hard_state.term, self.hard_state.vote):
            raise Malformed("a twin contradicts its frame")
        self.hard_state = HardState(term, vote, self.hard_state.commit)

    def end(self, header: SegmentHeader, end: int, crc: int, size_bytes: int) -> None:
        self.sealed.append(SealedSegment(header.seq, self._index_max, size_bytes))
        self.newest = (header.seq, end, crc)
        self.incarnation = header.incarnation

    def result(self, preallocated: bool) -> LogScan:  # noqa: FBT001 - one caller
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
            preallocated=preallocated,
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
        )

    def _evict_payloads(self) -> None:
        """Let bytes go that are on disk for whoever needs them."""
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
    files: Files, replay: _Replay, header: SegmentHeader, successor: SegmentHeader | None
) -> None:
    """Replay a segment up to where its successor says that it ends, or to its torn tail."""
    replay.begin(header)
    file = files.open(segment_path(header.seq))
    try:
        scanner = _SegmentScanner(replay, header, file)
        if successor is None:
            scanner.scan_newest()
        else:
            scanner.scan_sealed(successor)
    finally:
        file.close()
    replay.end(header, scanner.at, scanner.crc, scanner.size_bytes)


class _SegmentScanner:
    """Goes through the frames of one segment."""

    def __init__(self, replay: _Replay, header: SegmentHeader, file: File) -> None:
        self.at, self.crc = HEADER_BYTES, 0
        self.size_bytes = file.size()
        self._number = 0
        self._mirror_expected = False
        self._replay, self._header, self._file = replay, header, file
        self._ahead = memoryview(b"")  # what was read from `at` on
        self._seed = crc_seed(header.salt)

    def scan_sealed(self, successor: SegmentHeader) -> None:
        """Read a sealed segment; every frame of it was synced."""
        while self.at < successor.previous_end:
            try:
                self._replay_next_frame()
            except Malformed as error:
                raise Corrupt("frame", f"{self._location()}: {error}") from error
        if (self.at, self.crc) != (successor.previous_end, successor.previous_crc):
            raise Corrupt("chain", f"segment {self._header.seq} does not end as its successor says")

    def scan_newest(self) -> None:
        """Read the newest segment up to the last frame that verifies."""
        while self.at < self.size_bytes:
            try:
                self._replay_next_frame()
            except Malformed as error:
                self._check_torn_tail(error)
                break
        if self._header.reopened and self._number == 0:
            raise Corrupt("frame", f"{self._location()}: the first frame was synced and is gone")

    def _replay_next_frame(self) -> None:
        """Replay the frame here. Raises `Malformed` when none verifies, `Corrupt` when it lies."""
        self._read(FRAME_HEADER_BYTES)
        if len(self._ahead) >= FRAME_HEADER_BYTES:
            self._read(claimed_bytes(self._ahead))
        frame = decode_frame(self._ahead, 0, self._seed)
        if frame.number > self._number:
            raise Malformed(f"frame {frame.number} stands in the place of {self._number}")
        if (
            frame.number != self._number
            or (frame.kind is FrameKind.MIRROR) != self._mirror_expected
        ):
            raise Corrupt(
                "frame", f"{self._location()} is whole, but not the one that belongs here"
            )
        try:
            if frame.kind is FrameKind.DATA:
                self._replay.data(frame, self.at, self.crc)
            else:
                self._replay.mirror(frame, data_frame_torn=False)
        except Malformed as error:
            raise Corrupt("frame", f"{self._location()} is whole, but {error}") from error
        self._mirror_expected = FrameFlag.MIRROR_FOLLOWS in frame.flags
        self.at, self.crc, self._number = self.at + frame.end, frame.crc, self._number + 1
        self._ahead = self._ahead[frame.end :]

    def _read(self, wanted_bytes: int) -> None:
        """Have so many bytes ahead, or all that the segment still has."""
        left_bytes = self.size_bytes - self.at
        if len(self._ahead) < min(wanted_bytes, left_bytes):
            length = min(wanted_bytes + READ_AHEAD_BYTES, left_bytes)
            self._ahead = memoryview(self._file.pread(length, self.at))

    def _check_torn_tail(self, error: Malformed) -> None:
        """Decide whether the frame here was never synced. Raises `Corrupt` when it was."""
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
            f"{self._location()}: {error}, but frame {later[-1].number} behind it is whole",
        ) from error

    def _location(self) -> str:
        return f"frame {self._number} at byte {self.at} of segment {self._header.seq}"


def entry_id_at(scan: LogScan, index: Index) -> EntryId | None:
    """Return the id of the entry at `index`, None when the log does not hold it."""
    if not scan.entries or not scan.entries[0].index <= index <= scan.last_index:
        return None
    return scan.entries[index - scan.entries[0].index].id
