"""The Raft messages that members exchange, and their wire encoding.

A message is a MessagePack array of its tag, the sender's ID, the sender's term and the remaining
fields. The format version, cluster ID, incarnation and nonce are sent once, in the connection
handshake.

`term` is always the sender's current term. A pre-vote refers to `term + 1` but does not enter it,
so it never advances another member's term.

Note: input from a peer is untrusted. `decode_message` raises only `Malformed`. A decoded message
has consecutive entries with non-decreasing terms, valid configurations, and terms, indexes and
counters in the range 0 to 2**63 - 1.
"""

from enum import IntEnum
from typing import Annotated

import msgspec

from faunadb.errors import Malformed
from faunadb.raft.entries import (
    ENTRY_BYTES_MAX,
    ENTRY_HEADER,
    KINDS,
    Configuration,
    EntryId,
    EntryKind,
    Index,
    MemberId,
    SnapshotMeta,
    Term,
    decode_configuration,
)

APPEND_BYTES_MAX = 1024 * 1024  # Entry bytes per message. A larger entry is sent on its own.
MESSAGE_BYTES_MAX = ENTRY_BYTES_MAX + APPEND_BYTES_MAX

COUNT_MAX = 2**63 - 1
_Sender = Annotated[MemberId, msgspec.Meta(ge=1, le=COUNT_MAX)]
_Term = Annotated[Term, msgspec.Meta(ge=0, le=COUNT_MAX)]
_Index = Annotated[Index, msgspec.Meta(ge=0, le=COUNT_MAX)]
_Count = Annotated[int, msgspec.Meta(ge=0, le=COUNT_MAX)]


class StateStatus(IntEnum):
    """The condition of a member's state, which is the result of applying its log."""

    INTACT = 0
    MISSING = 1  # It is damaged or was discarded, and the member needs a snapshot.
    INSTALLING = 2  # It is missing, but a snapshot has arrived.


class PreVoteRequest(msgspec.Struct, frozen=True, gc=False, array_like=True, tag=1):
    """A request to check whether the receiver would vote for the sender in `term + 1`.

    `last` is the last entry in the sender's log. See dissertation 9.6.
    """

    sender: _Sender
    term: _Term
    last: EntryId


class PreVoteResponse(msgspec.Struct, frozen=True, gc=False, array_like=True, tag=2):
    """The response to the pre-vote that was requested in `request_term`.

    If `term` is higher than the pre-candidate's own, the pre-candidate adopts it. If `granted`,
    `sync_ticks` is the sender's recent sync time, for which its vote will have to wait.
    """

    sender: _Sender
    term: _Term
    request_term: _Term
    granted: bool
    sync_ticks: _Count = 0


class VoteRequest(msgspec.Struct, frozen=True, gc=False, array_like=True, tag=3):
    """A request to vote for the sender in `term` (RequestVote, dissertation 3.4).

    `last` is the last entry in the sender's log. `forced` marks a leadership transfer, in which the
    receiver votes even though it is still in contact with the leader.
    """

    sender: _Sender
    term: _Term
    last: EntryId
    forced: bool


class VoteResponse(msgspec.Struct, frozen=True, gc=False, array_like=True, tag=4):
    """The response to a `VoteRequest`, sent only after the vote is durable."""

    sender: _Sender
    term: _Term
    granted: bool


class AppendEntries(msgspec.Struct, frozen=True, gc=False, array_like=True, tag=5):
    """A request to append entries after `prev` (dissertation 3.5).

    `commit` is the leader's commit index. `block` holds the entries, encoded by `join_entries`, and
    is empty in a pure consistency check.
    """

    sender: _Sender
    term: _Term
    prev: EntryId
    commit: _Index
    block: bytes


class AppendResponse(msgspec.Struct, frozen=True, gc=False, array_like=True, tag=6):
    """The response to `AppendEntries` or to an installed snapshot.

    If accepted, the sender's log is durable and matches the leader's up to `index`. If `rejected`,
    `index` is the `prev.index` that did not match, and `hint` is the sender's last entry at or
    before it that might match.
    """

    sender: _Sender
    term: _Term
    index: _Index
    rejected: bool = False
    hint: EntryId = EntryId(Term(0), Index(0))


class Heartbeat(msgspec.Struct, frozen=True, gc=False, array_like=True, tag=7):
    """A periodic message with which the leader maintains its leadership.

    - `commit` is the index up to which the receiver may commit.
    - `round` is the read round that a response confirms. A heartbeat with round 0 only announces
      the commit index and gets no response.
    - `sync_ticks` is the longest recent sync time among the voters.
    - `round_trip_ticks` is the round-trip time on which the receiver must base its timeouts.
    - `leader_commit` is the leader's own commit index, and `majority_applied` is the index that a
      quorum has applied. The receiver uses them only to measure its lag.
    - `unanswered_ticks` is the time since the leader last received a response from the receiver.
    - `log_needed_after` is the index after which some member may still need the log.
    - `discard_granted` is the receiver's `discard_request` if it is granted, and otherwise 0.
    """

    sender: _Sender
    term: _Term
    commit: _Index
    round: _Count
    sync_ticks: _Count
    round_trip_ticks: _Count = 0
    leader_commit: _Index = Index(0)
    majority_applied: _Index = Index(0)
    unanswered_ticks: _Count = 0
    log_needed_after: _Index = Index(0)
    discard_granted: _Count = 0


class HeartbeatResponse(msgspec.Struct, frozen=True, gc=False, array_like=True, tag=8):
    """A confirmation that the sender was still in `term` when it received `round`.

    `stall_ticks` is the age of the sender's oldest pending fsync, and `sync_ticks` is the time that
    its recent ones took. `applied` is the last index that it has applied. `discard_request` is
    not 0 while it asks for permission to delete its state (see `DiscardRequested`).
    """

    sender: _Sender
    term: _Term
    round: _Count
    stall_ticks: _Count
    sync_ticks: _Count = 0
    applied: _Index = Index(0)
    state_status: StateStatus = StateStatus.INTACT
    discard_request: _Count = 0


class InstallSnapshot(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """A notice that a snapshot has been received and verified.

    The snapshot data travels over a separate connection.
    """

    sender: _Sender
    term: _Term
    meta: SnapshotMeta


# The tags 10 and 11 are retired and must not be reused.


class TimeoutNow(msgspec.Struct, frozen=True, gc=False, array_like=True, tag=12):
    """The leader's instruction to the target of a transfer to campaign now (dissertation 3.10)."""

    sender: _Sender
    term: _Term


Message = (
    PreVoteRequest
    | PreVoteResponse
    | VoteRequest
    | VoteResponse
    | AppendEntries
    | AppendResponse
    | Heartbeat
    | HeartbeatResponse
    | InstallSnapshot
    | TimeoutNow
)

_EMPTY_BINARY, _BINARY_32 = b"\xc4\x00", b"\xc6"  # in MessagePack
_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[Message] = msgspec.msgpack.Decoder(Message)


def encode_message(message: Message) -> bytes:
    """Encode `message`, which must not exceed `MESSAGE_BYTES_MAX`."""
    encoded = _encoder.encode(message)
    assert len(encoded) <= MESSAGE_BYTES_MAX, "the message exceeds MESSAGE_BYTES_MAX"
    return encoded


def encode_append_head(message: AppendEntries) -> bytes:
    """Encode `message` up to its block, which must follow. The block is then not copied."""
    head = _encoder.encode(msgspec.structs.replace(message, block=b""))
    return head.removesuffix(_EMPTY_BINARY) + _BINARY_32 + len(message.block).to_bytes(4, "big")


def decode_message(data: bytes | memoryview) -> Message:
    """Decode and validate a message. Raises `Malformed` if it is invalid."""
    if len(data) > MESSAGE_BYTES_MAX:
        raise Malformed(f"message of {len(data)} bytes exceeds the limit of {MESSAGE_BYTES_MAX}")
    try:
        message = _decoder.decode(data)
    except (msgspec.MsgspecError, AssertionError, RecursionError, UnicodeDecodeError) as error:
        raise Malformed(f"cannot decode Raft message: {error}") from error
    if isinstance(message, AppendEntries):
        _check_block(message)
    elif isinstance(message, InstallSnapshot):
        _check_voters(message.meta.configuration)
    return message


def _check_voters(configuration: Configuration) -> None:
    if not configuration.voters:
        raise Malformed("a configuration has no voters")


def _check_block(message: AppendEntries) -> None:
    """Validate the entry headers and configurations, so that `split_entries` cannot fail later."""
    block = memoryview(message.block)
    term = message.prev.term
    index = message.prev.index
    offset = 0
    size = len(block)
    while offset < size:
        if offset + ENTRY_HEADER.size > size:
            raise Malformed("entry header is truncated")
        length, kind, entry_term, entry_index = ENTRY_HEADER.unpack_from(block, offset)
        offset += ENTRY_HEADER.size + length
        if length > ENTRY_BYTES_MAX or offset > size:
            raise Malformed(f"entry {entry_index} is truncated or too long")
        if kind not in KINDS:
            raise Malformed(f"entry {entry_index} is of unknown kind {kind}")
        if entry_index != index + 1 or not term <= entry_term <= message.term:
            raise Malformed(f"entry {entry_term}/{entry_index} cannot follow {term}/{index}")
        if kind == EntryKind.CONFIGURATION:
            _check_voters(decode_configuration(block[offset - length : offset]))
        term = entry_term
        index = entry_index
