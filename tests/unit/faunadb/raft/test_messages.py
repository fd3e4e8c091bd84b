"""Tests for Raft message encoding: valid messages round-trip, and others raise `Malformed`."""

import contextlib
import random

import msgspec
import pytest

from faunadb.errors import Malformed
from faunadb.raft.entries import (
    ENTRY_HEADER,
    NO_ENTRY,
    Configuration,
    Entry,
    EntryId,
    EntryKind,
    Index,
    MemberId,
    Peer,
    SnapshotMeta,
    Term,
    decode_configuration,
    encode_configuration,
    join_entries,
    split_entries,
)
from faunadb.raft.messages import (
    MESSAGE_BYTES_MAX,
    AppendEntries,
    AppendResponse,
    Heartbeat,
    HeartbeatResponse,
    InstallSnapshot,
    Message,
    PreVoteRequest,
    PreVoteResponse,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
    decode_message,
    encode_message,
)
from support.effort import fuzz_inputs

FUZZ = fuzz_inputs(20000)
ONE, FIVE = MemberId(1), Term(5)


def id_(term: int, index: int) -> EntryId:
    return EntryId(Term(term), Index(index))


def entry(term: int, index: int, payload: bytes = b"x") -> Entry:
    return Entry.make(Term(term), Index(index), EntryKind.DATA, payload)


CONFIGURATION = Configuration(
    voters=(Peer(ONE, "m1", b"n" * 16),),
    learners=(Peer(MemberId(2), "m2", b""),),
    highest_member_id=MemberId(2),
)
META = SnapshotMeta(id_(4, 9), CONFIGURATION, id_(1, 1))
BLOCK = join_entries([entry(4, 10), entry(5, 11, b"")])
MESSAGES: list[Message] = [
    PreVoteRequest(ONE, FIVE, id_(4, 9)),
    PreVoteResponse(ONE, FIVE, Term(4), granted=True),
    VoteRequest(ONE, FIVE, id_(4, 9), forced=True),
    VoteResponse(ONE, FIVE, granted=False),
    AppendEntries(ONE, FIVE, id_(4, 9), Index(8), BLOCK),
    AppendResponse(ONE, FIVE, Index(9)),
    AppendResponse(ONE, FIVE, Index(9), rejected=True, hint=id_(3, 7)),
    Heartbeat(ONE, FIVE, Index(8), 2**52, 0),
    HeartbeatResponse(ONE, FIVE, 7, 3),
    InstallSnapshot(ONE, FIVE, META),
    TimeoutNow(ONE, FIVE),
]


@pytest.mark.parametrize("message", MESSAGES, ids=lambda m: type(m).__name__)
def test_message_round_trips(message: Message) -> None:
    encoded = encode_message(message)

    assert message == decode_message(encoded)
    assert message == decode_message(memoryview(encoded))


def test_every_message_type_has_a_sample() -> None:
    """The fuzz tests need a sample of each message type."""
    assert set(Message.__args__) == {type(message) for message in MESSAGES}


def test_retired_tags_are_not_reused() -> None:
    assert not {10, 11} & {kind.__struct_config__.tag for kind in Message.__args__}


def test_random_bytes_decode_or_raise_malformed() -> None:
    rng = random.Random(1)
    for _ in range(FUZZ):
        with contextlib.suppress(Malformed):
            decode_message(rng.randbytes(rng.randrange(64)))


def test_damaged_messages_decode_or_raise_malformed() -> None:
    """A truncated or altered message never passes the decoder with an invalid entry block."""
    rng = random.Random(2)
    samples = [encode_message(message) for message in MESSAGES]
    for _ in range(FUZZ):
        data = bytearray(rng.choice(samples))
        for _ in range(rng.randrange(4)):
            data[rng.randrange(len(data))] = rng.randrange(256)
        del data[rng.randrange(len(data) + 1) :]
        with contextlib.suppress(Malformed):
            message = decode_message(bytes(data))
            if isinstance(message, AppendEntries):
                split_entries(message.block)


@pytest.mark.parametrize(
    "block",
    [
        b"\0" * 5,  # half a header
        ENTRY_HEADER.pack(9, 1, 5, 10),  # missing payload
        ENTRY_HEADER.pack(2**32 - 1, 1, 5, 10),
        ENTRY_HEADER.pack(0, 77, 5, 10),  # unknown entry kind
        entry(5, 11).raw,  # skips an index
        entry(5, 10).raw + entry(5, 10).raw,
        entry(3, 10).raw,  # older than the entry before it
        entry(6, 10).raw,  # of a term that the sender has not reached
    ],
)
def test_invalid_entry_block_is_malformed(block: bytes) -> None:
    """Entries must follow `prev` consecutively, with terms between its term and the sender's."""
    message = AppendEntries(ONE, FIVE, id_(4, 9), Index(8), block)

    with pytest.raises(Malformed):
        decode_message(msgspec.msgpack.encode(message))


def test_block_with_invalid_configuration_is_malformed() -> None:
    """The core relies on the decoder to validate configuration entries."""
    broken = Entry.make(FIVE, Index(10), EntryKind.CONFIGURATION, b"\x90")
    message = AppendEntries(ONE, FIVE, id_(4, 9), Index(8), broken.raw)

    with pytest.raises(Malformed):
        decode_message(encode_message(message))


@pytest.mark.parametrize(
    "fields",
    [
        [12, 0, 5],  # no sender
        [12, 1, -1],
        [12, 1, 2**63],
        [7, 1, 5, -1, 0, 0],
        [3, 1, 5, [-1, 2], False],
        [99, 1, 5],
        {"sender": 1},
    ],
)
def test_numbers_out_of_range_are_malformed(fields: object) -> None:
    """Terms, indexes and counts are non-negative and fit in 63 bits. Member IDs start at 1."""
    with pytest.raises(Malformed):
        decode_message(msgspec.msgpack.encode(fields))


def test_oversized_message_is_malformed() -> None:
    with pytest.raises(Malformed):
        decode_message(bytes(MESSAGE_BYTES_MAX + 1))


def test_configurations_round_trip() -> None:
    assert CONFIGURATION == decode_configuration(encode_configuration(CONFIGURATION))


def test_damaged_configurations_are_malformed() -> None:
    """Decoding raises only `Malformed`. Listing a member twice is malformed too."""
    twice = msgspec.msgpack.encode([[[1, "m1", b""], [1, "m1", b""]]])
    with pytest.raises(Malformed):
        decode_configuration(twice)
    rng = random.Random(3)
    sample = encode_configuration(CONFIGURATION)
    for _ in range(FUZZ // 4):
        data = bytearray(sample)
        data[rng.randrange(len(data))] = rng.randrange(256)
        with contextlib.suppress(Malformed):
            decode_configuration(bytes(data[: rng.randrange(len(data) + 1)]))


@pytest.mark.parametrize(
    "block", [b"\0" * 5, ENTRY_HEADER.pack(9, 1, 5, 10), ENTRY_HEADER.pack(0, 9, 5, 10)]
)
def test_split_entries_rejects_truncated_and_unknown_entries(block: bytes) -> None:
    with pytest.raises(Malformed):
        split_entries(block)


def test_split_entries_inverts_join_entries() -> None:
    """IDs and payloads are preserved, and a gap between entries is rejected."""
    entries = (entry(4, 10, b"a"), entry(5, 11, b"bc"))

    assert entries == split_entries(join_entries(entries))
    assert [b"a", b"bc"] == [bytes(e.payload) for e in entries]
    with pytest.raises(Malformed):
        split_entries(entry(4, 10).raw + entry(4, 12).raw)


def test_ids_are_ordered_by_term_first() -> None:
    """A higher term is newer than any index (Raft 5.4.1)."""
    assert NO_ENTRY < id_(1, 9) < id_(2, 1) < id_(2, 2)


def test_joint_configuration_lists_each_member_once() -> None:
    """Members are sorted by ID, and a member of either voter group is a voter."""
    one, two, three = (Peer(MemberId(n), f"m{n}", b"n" * 16) for n in (1, 2, 3))
    joint = Configuration(voters=(two, three), voters_outgoing=(one, two))

    assert (one, two, three) == joint.all_peers()
    assert one == joint.peer(MemberId(1))
    assert joint.peer(MemberId(9)) is None
    assert joint.is_voter(MemberId(1))
    assert not CONFIGURATION.is_voter(MemberId(2))
