"""Tests of the WAL format: round trips, and rejection of anything that the encoders cannot
produce.
"""

from collections.abc import Callable
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.disk.checkpoint import Checkpoint
from faunadb.disk.marker_files import decode_marker, decode_redundant_marker
from faunadb.disk.wal.format import (
    FRAME_HEADER_BYTES,
    HEADER_BYTES,
    SECTOR_BYTES,
    Append,
    FrameFlag,
    FrameKind,
    Restart,
    SegmentHeader,
    Truncate,
    crc_seed,
    decode_data,
    decode_frame,
    decode_header,
    decode_mirror,
    encode_data,
    encode_frame,
    encode_header,
    encode_mirror,
    find_frames,
    frame_bytes,
)
from faunadb.errors import Malformed
from faunadb.raft.entries import EntryId, HardState, Index, MemberId, Term
from support.disk.member import CLUSTER, SALT, entry
from support.effort import examples, fuzz_inputs

FUZZ = fuzz_inputs(2000)  # number of inputs per decoder
HEADER = SegmentHeader(
    cluster_id=CLUSTER,
    member_id=MemberId(7),
    incarnation=2,
    incarnation_salt=SALT,
    seq=5,
    first_index=100,
    salt=b"12345678",
    previous_end=1536,
    previous_crc=0xDEADBEEF,
    reopened=True,
    size_bytes=1 << 20,
)
SEED = crc_seed(HEADER.salt)
STATE = HardState(Term(3), MemberId(2), Index(9))
OPERATIONS = (Truncate(Index(4)), Append((entry(4), entry(5))), Restart(EntryId(Term(3), Index(9))))


def test_header_round_trip() -> None:
    """A header takes exactly one sector and decodes to the original value."""
    assert HEADER_BYTES == len(encode_header(HEADER)) == SECTOR_BYTES
    assert HEADER == decode_header(encode_header(HEADER))


@pytest.mark.parametrize("at", range(0, 104, 3))
def test_header_with_flipped_bit_is_rejected(at: int) -> None:
    """The bytes after the checksum are padding and are not tested."""
    block = bytearray(encode_header(HEADER))
    block[at] ^= 1

    with pytest.raises(Malformed):
        decode_header(bytes(block))


@pytest.mark.parametrize("length", [0, 1, 511])
def test_truncated_header_is_rejected(length: int) -> None:
    with pytest.raises(Malformed):
        decode_header(encode_header(HEADER)[:length])


def test_data_round_trip() -> None:
    """The hard state and the operations are decoded in their original order."""
    assert (STATE, OPERATIONS) == decode_data(encode_data(STATE, OPERATIONS))
    assert (STATE, ()) == decode_data(encode_data(STATE, ()))


def test_mirror_round_trip() -> None:
    """A mirror frame omits the commit index, because the entries of its data frame may be torn."""
    assert (STATE.term, STATE.vote) == decode_mirror(encode_mirror(STATE))


@settings(max_examples=examples(50), deadline=None)
@given(st.binary(max_size=3000), st.integers(0, 1000))
def test_frame_round_trip(payload: bytes, number: int) -> None:
    """A frame holds any payload and is padded to a multiple of the sector size."""
    block, crc = encode_frame(FrameKind.DATA, FrameFlag.JOINED, number, payload, SEED)
    frame = decode_frame(b"x" * SECTOR_BYTES + block, SECTOR_BYTES, SEED)

    assert (payload, number, crc) == (bytes(frame.payload), frame.number, frame.crc)
    assert frame_bytes(len(payload)) == len(block) == frame.end - SECTOR_BYTES


@pytest.mark.parametrize("at", range(0, FRAME_HEADER_BYTES + 40, 2))
def test_frame_with_flipped_bit_is_rejected(at: int) -> None:
    """The checksum covers both the frame header and the payload."""
    block = bytearray(encode_frame(FrameKind.MIRROR, FrameFlag.NONE, 3, b"p" * 40, SEED)[0])
    block[at] ^= 0x10

    with pytest.raises(Malformed):
        decode_frame(bytes(block), 0, SEED)


def test_frame_with_another_salt_is_rejected() -> None:
    """Stale frames in a recycled segment and frames embedded in a document must not verify."""
    block, _ = encode_frame(FrameKind.DATA, FrameFlag.NONE, 0, b"forged", crc_seed(b"\0" * 8))

    with pytest.raises(Malformed):
        decode_frame(block, 0, SEED)


@pytest.mark.parametrize("offset", [-512, 1, 100, 512, 1 << 40])
def test_unaligned_or_out_of_range_frame_offset_is_rejected(offset: int) -> None:
    block, _ = encode_frame(FrameKind.DATA, FrameFlag.NONE, 0, b"x", SEED)

    with pytest.raises(Malformed):
        decode_frame(block, offset, SEED)


def test_find_frames_searches_only_at_sector_boundaries() -> None:
    """A frame that is embedded in a payload at an unaligned offset is not found."""
    inner, _ = encode_frame(FrameKind.DATA, FrameFlag.NONE, 5, b"inner", SEED)
    outer, _ = encode_frame(FrameKind.DATA, FrameFlag.NONE, 1, inner, SEED)
    later, _ = encode_frame(FrameKind.DATA, FrameFlag.NONE, 2, b"later", SEED)
    segment = bytes(SECTOR_BYTES) + outer + later

    assert [1, 2] == [frame.number for frame in find_frames(segment, 0, SEED, 1)]
    assert [2] == [frame.number for frame in find_frames(segment, 0, SEED, 2)]
    assert [] == list(find_frames(segment, 0, SEED, 6))


@pytest.mark.parametrize(
    "payload",
    [
        b"",
        bytes(23),
        b"\xff" * 24,
        bytes(24) + b"\x01",
        bytes(24) + b"\x01\0\0\0\0",
        bytes(24) + b"\x01\xff\0\0\0",
        bytes(24) + b"\x02\x01\0\0\0\0",
        bytes(24) + b"\x09\0\0\0\0",
        bytes(24) + b"\x02\x08\0\0\0" + b"\xff" * 8,
    ],
)
def test_invalid_data_payload_is_rejected(payload: bytes) -> None:
    """The payload is truncated or empty, or has an unknown operation or a number above 2**63."""
    with pytest.raises(Malformed):
        decode_data(payload)


@pytest.mark.parametrize("payload", [b"", bytes(15), bytes(17), b"\xff" * 16])
def test_invalid_mirror_payload_is_rejected(payload: bytes) -> None:
    """A mirror payload is exactly 16 bytes and holds two numbers within range."""
    with pytest.raises(Malformed):
        decode_mirror(payload)


def test_decoders_raise_only_malformed() -> None:
    """Random, truncated and mutated input either decodes or raises `Malformed`."""
    rng = Random(3)
    valid = [
        encode_header(HEADER),
        encode_frame(FrameKind.DATA, FrameFlag.NONE, 0, encode_data(STATE, OPERATIONS), SEED)[0],
        encode_data(STATE, OPERATIONS),
        encode_mirror(STATE),
    ]
    decoders: list[Callable[[bytes], object]] = [
        decode_header,
        lambda block: decode_frame(block, 0, SEED),
        decode_data,
        decode_mirror,
        lambda block: decode_redundant_marker(b"FaunaCKP", Checkpoint, block),
        lambda block: decode_marker(b"FaunaCKP", Checkpoint, block),
        lambda block: list(find_frames(block, 0, SEED, 0)),
    ]
    for _ in range(FUZZ):
        block = bytearray(rng.choice([*valid, rng.randbytes(rng.randrange(700))]))
        for _ in range(rng.randrange(4)):
            if block:
                block[rng.randrange(len(block))] = rng.randrange(256)
        mutated = bytes(block[: rng.randrange(len(block) + 1)] if rng.random() < 0.3 else block)
        for decode in decoders:
            try:
                decode(mutated)
            except Malformed:
                continue
