"""The binary format of WAL segments: the header, frames and log operations.

    segment = header (512 bytes) frame*            every frame starts at a multiple of 512
    frame   = length u32, kind u8, flags u8, reserved u16, crc32c u32, number u32, payload, zeros
    payload = term u64, vote u64, commit u64, operation*                  (a DATA frame)
    payload = term u64, vote u64                                          (a MIRROR frame)

A mirror frame follows a data frame that changes the term or the vote. It stores both a second time,
so that damage to the last data frame cannot make the member forget a vote.

Every frame checksum is seeded with the segment's random salt. Stale frames in a recycled segment
and forged frames inside a document therefore never verify (safety rule 20,
docs/internals/safety.md).

Invariants: this module does no I/O. For any input, a decoder returns a value or raises `Malformed`.

Note: a frame's `number` counts frames within its segment from 0. It is not a log index.
"""

import struct
from collections.abc import Iterable, Iterator
from enum import IntEnum, IntFlag

import msgspec
from crc32c import crc32c

from faunadb.errors import Malformed, check_format
from faunadb.raft.entries import (
    Entry,
    EntryId,
    HardState,
    Index,
    MemberId,
    Term,
    join_entries,
    split_entries,
)

SECTOR_BYTES = 512
HEADER_BYTES = SECTOR_BYTES
MAGIC = b"FaunaWAL"
FORMAT_VERSION = 1
FRAME_PAYLOAD_BYTES_MAX = 1 << 30  # far above a batch (writer.FRAME_BYTES_MAX) or an entry
FRAMES_AHEAD_MAX = 1 << 20  # far more frames than fit in a segment

_HEADER = struct.Struct("<8sHHI16sQII16sQQ8sQI")
_HEADER_CRC = struct.Struct("<I")
_FRAME_HEAD = struct.Struct("<IBBH")
_FRAME_CRC = struct.Struct("<I")
_FRAME_NUMBER = struct.Struct("<I")
FRAME_HEADER_BYTES = _FRAME_HEAD.size + _FRAME_CRC.size + _FRAME_NUMBER.size
_HARD_STATE = struct.Struct("<QQQ")
_MIRROR = struct.Struct("<QQ")
MIRROR_BYTES = _MIRROR.size
_OPERATION = struct.Struct("<BI")
_TRUNCATE = struct.Struct("<Q")
_RESTART = struct.Struct("<QQ")
_INTEGER_MAX = (1 << 63) - 1


class SegmentHeader(msgspec.Struct, frozen=True):
    """The header of a segment, which also links it to its predecessor.

    `first_index` is the log's next index at the time the segment was started.

    `previous_end` is the offset at which the valid part of segment `seq - 1` ends, and
    `previous_crc` is the checksum of its last valid frame. They are (512, 0) if it has no valid
    part.

    `reopened` marks a segment created at startup. Its first frame repeats the predecessor's last
    data frame, which may not have been durable (safety rule 14). `previous_end` and `previous_crc`
    then exclude the repeated frame.

    `recycled` marks a file that held another segment before, whose leftovers follow the frames.

    `size_bytes` is the size of the file. Only the start of its successor can reduce that.
    """

    cluster_id: bytes  # 16
    member_id: MemberId
    incarnation: int
    incarnation_salt: bytes  # 16
    seq: int  # segment sequence number, never reused
    first_index: int
    salt: bytes  # 8
    previous_end: int
    previous_crc: int
    reopened: bool
    recycled: bool = False
    size_bytes: int = 0


class FrameKind(IntEnum):
    DATA = 1
    MIRROR = 2


class FrameFlag(IntFlag):
    """The flags of a frame.

    MIRROR_FOLLOWS: a mirror frame is written with the same fsync.

    JOINED: the member has accepted entries or a snapshot. It is never cleared (safety rule 23).
    """

    NONE = 0
    MIRROR_FOLLOWS = 1
    JOINED = 2


class Frame(msgspec.Struct, frozen=True):
    """A frame with a valid checksum. `end` is the offset after its padding."""

    kind: FrameKind
    flags: FrameFlag
    number: int
    crc: int
    payload: memoryview
    offset: int
    end: int


class Append(msgspec.Struct, frozen=True):
    """A log operation that appends entries after the last one."""

    entries: tuple[Entry, ...]


class Truncate(msgspec.Struct, frozen=True):
    """A log operation that removes entries from `start` on, which conflict with the leader's."""

    start: Index


class Restart(msgspec.Struct, frozen=True):
    """A log operation that empties the log after a snapshot up to entry `id` was installed."""

    id: EntryId


Operation = Append | Truncate | Restart


_KINDS = {int(kind): kind for kind in FrameKind}
_FLAGS = tuple(FrameFlag(bits) for bits in range(1 << len(FrameFlag)))


class _OperationKind(IntEnum):
    APPEND = 1
    TRUNCATE = 2
    RESTART = 3


# ---------------------------------------------------------------- segment headers


def encode_header(header: SegmentHeader) -> bytes:
    """Return the first 512 bytes of a segment."""
    packed = _HEADER.pack(
        MAGIC,
        FORMAT_VERSION,
        int(header.reopened),
        int(header.recycled),
        header.cluster_id,
        header.member_id,
        header.incarnation,
        header.size_bytes,
        header.incarnation_salt,
        header.seq,
        header.first_index,
        header.salt,
        header.previous_end,
        header.previous_crc,
    )
    return (packed + _HEADER_CRC.pack(crc32c(packed))).ljust(HEADER_BYTES, b"\0")


def decode_header(block: bytes) -> SegmentHeader:
    """Decode a segment header. Raises `Malformed` if it is invalid, or `UnsupportedFormat`."""
    if len(block) < HEADER_BYTES:
        raise Malformed("segment header is truncated")
    (
        magic,
        version,
        reopened,
        recycled,
        cluster_id,
        member_id,
        incarnation,
        size_bytes,
        incarnation_salt,
        seq,
        first_index,
        salt,
        previous_end,
        previous_crc,
    ) = _HEADER.unpack_from(block)
    if magic != MAGIC:
        raise Malformed("not a log segment")
    (crc,) = _HEADER_CRC.unpack_from(block, _HEADER.size)
    if crc != crc32c(block[: _HEADER.size]):
        raise Malformed("segment header does not match its checksum")
    check_format("the write-ahead log", version, FORMAT_VERSION)
    if max(recycled, reopened) > 1 or max(member_id, seq, first_index, previous_end) > _INTEGER_MAX:
        raise Malformed("segment header has out-of-range values")
    return SegmentHeader(
        cluster_id=cluster_id,
        member_id=MemberId(member_id),
        incarnation=incarnation,
        incarnation_salt=incarnation_salt,
        seq=seq,
        first_index=first_index,
        salt=salt,
        previous_end=previous_end,
        previous_crc=previous_crc,
        reopened=bool(reopened),
        recycled=bool(recycled),
        size_bytes=size_bytes,
    )


# ---------------------------------------------------------------- frames


def crc_seed(salt: bytes) -> int:
    """Return the initial value of the frame checksums in a segment with this salt."""
    return crc32c(salt)


def frame_bytes(payload_bytes: int) -> int:
    """Return the size of a frame on disk, including its header and padding."""
    return padded(FRAME_HEADER_BYTES + payload_bytes)


def claimed_bytes(head: bytes | memoryview) -> int:
    """Return the frame size according to the unverified frame header `head`."""
    return frame_bytes(_FRAME_HEAD.unpack_from(head)[0])


def padded(length: int) -> int:
    """Round up to a multiple of 512."""
    return -(-length // SECTOR_BYTES) * SECTOR_BYTES


def encode_frame(
    kind: FrameKind, flags: FrameFlag, number: int, payload: bytes, seed: int
) -> tuple[bytes, int]:
    """Return the frame, padded to a multiple of 512, and its checksum."""
    assert len(payload) <= FRAME_PAYLOAD_BYTES_MAX
    head = _FRAME_HEAD.pack(len(payload), kind, flags, 0)
    tail = _FRAME_NUMBER.pack(number)
    crc = crc32c(payload, crc32c(head + tail, seed))
    length = FRAME_HEADER_BYTES + len(payload)
    padding = bytes(padded(length) - length)
    return b"".join((head, _FRAME_CRC.pack(crc), tail, payload, padding)), crc


def decode_frame(segment: bytes | memoryview, offset: int, seed: int) -> Frame:
    """Decode the frame at `offset`. Raises `Malformed` if there is no valid frame there."""
    size = len(segment)
    start = offset + FRAME_HEADER_BYTES
    if offset < 0 or offset % SECTOR_BYTES or start > size:
        raise Malformed("invalid frame offset")
    length, kind, flags, reserved = _FRAME_HEAD.unpack_from(segment, offset)
    if reserved or kind not in _KINDS or flags >= len(_FLAGS):
        raise Malformed("not a frame header")
    if length > size - start:
        raise Malformed("frame is longer than its segment")
    (crc,) = _FRAME_CRC.unpack_from(segment, offset + _FRAME_HEAD.size)
    (number,) = _FRAME_NUMBER.unpack_from(segment, offset + _FRAME_HEAD.size + 4)
    payload = memoryview(segment)[start : start + length]
    head = _FRAME_HEAD.pack(length, kind, flags, 0) + _FRAME_NUMBER.pack(number)
    if crc != crc32c(payload, crc32c(head, seed)):
        raise Malformed("frame does not match its checksum")
    return Frame(_KINDS[kind], _FLAGS[flags], number, crc, payload, offset, padded(start + length))


def find_frames(
    segment: bytes | memoryview, offset: int, seed: int, number_min: int
) -> Iterator[Frame]:
    """Yield every valid frame from `offset` on whose number is at least `number_min`.

    Each multiple of 512 is tried. Most are rejected by kind and number, without computing a
    checksum.
    """
    number_at = _FRAME_HEAD.size + _FRAME_CRC.size
    last = number_min + FRAMES_AHEAD_MAX
    for at in range(padded(offset), len(segment) - FRAME_HEADER_BYTES + 1, SECTOR_BYTES):
        if segment[at + 4] not in _KINDS:
            continue
        (number,) = _FRAME_NUMBER.unpack_from(segment, at + number_at)
        if not number_min <= number <= last:
            continue
        try:
            yield decode_frame(segment, at, seed)
        except Malformed:
            continue


# ---------------------------------------------------------------- payloads


def encode_data(hard_state: HardState, operations: Iterable[Operation]) -> bytes:
    """Return the payload of a DATA frame: the hard state followed by the log operations."""
    parts = [_HARD_STATE.pack(hard_state.term, hard_state.vote, hard_state.commit)]
    for operation in operations:
        match operation:
            case Append(entries):
                block = join_entries(entries)
                parts += (_OPERATION.pack(_OperationKind.APPEND, len(block)), block)
            case Truncate(start):
                parts += (
                    _OPERATION.pack(_OperationKind.TRUNCATE, _TRUNCATE.size),
                    _TRUNCATE.pack(start),
                )
            case Restart(id_):
                parts += (
                    _OPERATION.pack(_OperationKind.RESTART, _RESTART.size),
                    _RESTART.pack(id_.term, id_.index),
                )
    return b"".join(parts)


def decode_data(payload: bytes | memoryview) -> tuple[HardState, tuple[Operation, ...]]:
    """Decode the payload of a DATA frame. Raises `Malformed` if it is invalid."""
    if len(payload) < _HARD_STATE.size:
        raise Malformed("hard state is truncated")
    term, vote, commit = _HARD_STATE.unpack_from(payload)
    _bounded(term, vote, commit)
    view = memoryview(payload)
    operations: list[Operation] = []
    at = _HARD_STATE.size
    while at < len(view):
        if at + _OPERATION.size > len(view):
            raise Malformed("operation is truncated")
        kind, length = _OPERATION.unpack_from(view, at)
        at += _OPERATION.size
        if length > len(view) - at:
            raise Malformed("operation is longer than its frame")
        operations.append(_decode_operation(kind, view[at : at + length]))
        at += length
    return HardState(Term(term), MemberId(vote), Index(commit)), tuple(operations)


def _decode_operation(kind: int, body: memoryview) -> Operation:
    if kind == _OperationKind.APPEND:
        entries = split_entries(body)
        if not entries:
            raise Malformed("append operation has no entries")
        _bounded(entries[-1].index, *[entry.term for entry in entries])  # indexes are consecutive
        return Append(entries)
    if kind == _OperationKind.TRUNCATE and len(body) == _TRUNCATE.size:
        (start,) = _TRUNCATE.unpack(body)
        _bounded(start)
        return Truncate(Index(start))
    if kind == _OperationKind.RESTART and len(body) == _RESTART.size:
        term, index = _RESTART.unpack(body)
        _bounded(term, index)
        return Restart(EntryId(Term(term), Index(index)))
    raise Malformed(f"operation of unknown kind {kind} or wrong length")


def encode_mirror(hard_state: HardState) -> bytes:
    """Return the payload of a MIRROR frame, which holds only the term and the vote."""
    return _MIRROR.pack(hard_state.term, hard_state.vote)


def decode_mirror(payload: bytes | memoryview) -> tuple[Term, MemberId]:
    """Decode the payload of a MIRROR frame. Raises `Malformed` if it is invalid."""
    if len(payload) != _MIRROR.size:
        raise Malformed("mirror frame has the wrong length")
    term, vote = _MIRROR.unpack(payload)
    _bounded(term, vote)
    return Term(term), MemberId(vote)


def _bounded(*values: int) -> None:
    if max(values) > _INTEGER_MAX:
        raise Malformed("integer exceeds 2**63 - 1")
