"""Messages between members other than Raft's: forwarded queries, read points and status reports.

Each message is a tagged MessagePack array in a peer frame of kind `NODE_MESSAGE_KIND`. The tags and
the field order are part of the wire format. A connection loses messages only when it breaks, and
both sides are then notified. Forwarded queries and their responses are bulk data, which the other
messages may overtake. `CancelForward` is repeated, so it may arrive before its query.

The safety rules cited here are listed in `docs/internals/safety.md`.
"""

from collections.abc import Iterator, Sequence
from typing import Annotated

import msgspec

from faunadb.errors import Malformed
from faunadb.fql.auth.password_state import PasswordAttempt
from faunadb.model.codec import HashResult, QueryResponse
from faunadb.node.cluster.steady_time import SteadyTime
from faunadb.node.requests import Evaluated, Query
from faunadb.node.tenants.rates import Usage
from faunadb.ports import LogHold
from faunadb.raft.entries import Index, MemberId


class Forward(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """A query for the leader to evaluate. `call` matches the response to the request.

    `hashed` saves the leader the hashing of the query's password (safety rule 44). `offloaded`
    saves it the evaluation, if it has the sender's `version` (safety rule 54).
    """

    call: int
    query: Query
    hashed: HashResult | None = None
    offloaded: bytes = b""  # the result of `encode_offloaded`, which only that version can decode
    version: str = ""


class Forwarded(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """The leader's response to `Forward`. Exactly one of the three outcome fields is set."""

    call: int
    response: QueryResponse | None = None
    error: bytes = b""  # a refusal, encoded by `error_codec`
    not_leader: bool = False  # the receiver is not the leader, or no longer is; resend the query
    is_hash_accepted: bool = False  # the leader has not discarded `Forward.hashed`
    is_result_accepted: bool | None = None  # its decision on `Forward.offloaded`, if it made one
    invitation: str = ""  # its version, if it has concurrent writes and so wants such results


class ReadPointRequest(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """A request for `count` read timestamps (safety rule 8), which may be none.

    The request is refused if `last_txn_ts` is too far in the future (safety rule 10).
    """

    call: int
    count: int
    last_txn_ts: int


class ReadPoint(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """Consecutive read timestamps starting at `ts`, usable once `index` is applied.

    A `ts` of 0 means that none were issued. The request is then retried, unless `error` holds an
    encoded refusal. A standby cannot issue timestamps, so its reads all use `ts` (`is_shared`).
    """

    call: int
    ts: int
    index: int
    error: bytes = b""
    is_shared: bool = False


class MemberStatus(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """A member's status, sent to the leader of `term` once a second.

    It carries the member's wall clock and its estimate of cluster time (safety rule 11), the
    highest feature level that it supports, and the writes that its disk has space for (safety rule
    21).
    """

    term: int
    wall_us: int
    feature_level: int
    admission: int  # a `WriteAdmission`, but an int so that unknown values still decode
    time: SteadyTime | None


class HashReport(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """The sender's state hash immediately after it applied the `HashPoint` at `index`.

    `is_confirmed` is explained in `node/cluster/hash_comparison.py`.
    """

    index: int
    state_hash: bytes
    is_confirmed: bool


class CheckRequest(msgspec.Struct, frozen=True, array_like=True, tag=15):
    """A request to scrub the keys with these `prefixes`, and to the leader for a `HashPoint`."""

    prefixes: tuple[bytes, ...] = ()


class ClusterTime(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """The leader's response to `MemberStatus`: the current cluster time (safety rule 11).

    Note: never reuse the position after `time`. Released versions send a Boolean there.
    """

    term: int
    time: SteadyTime


class CompactionTicket(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """The sender's position in the compaction queue. See `node/cluster/compaction_scheduler.py`."""

    ticket: Annotated[int, msgspec.Meta(ge=0, le=2**62)]


class CancelForward(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """A request to stop the `Forward` with this `call`, because its client has disconnected."""

    call: int


class RateUsage(msgspec.Struct, frozen=True, array_like=True, tag=10):
    """The request rates that the sender has used since its last report. See `tenants/rates.py`."""

    usage: Usage


class ForwardBatch(msgspec.Struct, frozen=True, array_like=True, tag=11):
    """Several `Forward` messages."""

    messages: list[Forward]


class ForwardedBatch(msgspec.Struct, frozen=True, array_like=True, tag=12):
    """Several `Forwarded` messages."""

    messages: list[Forwarded]


class FencingStatus(msgspec.Struct, frozen=True, array_like=True, tag=14):
    """What a member with the role `role_id` has read in the fencing record (safety rule 38)."""

    role_id: str
    is_superseded: bool
    lease_us: int  # the rest of its lease


class SnapshotOrder(msgspec.Struct, frozen=True, array_like=True, tag=16):
    """The leader's request to send the member `to` a snapshot at `index_min` or later."""

    to: MemberId
    index_min: Index


class CopyStatus(msgspec.Struct, frozen=True, array_like=True, tag=17):
    """The snapshots and backups that the sender is sending. See `node/copies.py`.

    - `work_bytes` names each member to which it is sending a snapshot, with the bytes that this
      member has handled since the previous status.
    - `hold` is the log that another member would need to continue any of the copies.
    - `results` names each member whose transfer has ended, with whether it stored the snapshot.
    """

    work_bytes: dict[MemberId, Annotated[int, msgspec.Meta(ge=0)]]
    hold: LogHold
    results: dict[MemberId, bool]


class PasswordQuestion(msgspec.Struct, frozen=True, array_like=True, tag=18):
    """A request for the leader's approval of a password check (safety rule 45)."""

    nonce: bytes
    attempt: PasswordAttempt


class PasswordVerdict(msgspec.Struct, frozen=True, array_like=True, tag=19):
    """The leader's response to the `PasswordQuestion` with this `nonce`."""

    nonce: bytes
    error: bytes = b""  # a refusal, encoded by `error_codec`; empty for an approval


class LeaseRequest(msgspec.Struct, frozen=True, array_like=True, tag=20):
    """A request to the leader for a worker number for the sender's `process` (safety rule 27)."""

    process: bytes


NodeMessage = (
    Forward
    | Forwarded
    | ForwardBatch
    | ForwardedBatch
    | ReadPointRequest
    | ReadPoint
    | MemberStatus
    | HashReport
    | CheckRequest
    | ClusterTime
    | CompactionTicket
    | CancelForward
    | RateUsage
    | FencingStatus
    | SnapshotOrder
    | CopyStatus
    | PasswordQuestion
    | PasswordVerdict
    | LeaseRequest
)
Batchable = Sequence[Forward] | Sequence[Forwarded]
NODE_MESSAGE_KIND = 1
BATCH_BYTES_MAX = 64 * 1024  # a larger message is sent alone
_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[NodeMessage] = msgspec.msgpack.Decoder(NodeMessage)
decode_offloaded = msgspec.msgpack.Decoder(Evaluated).decode


def encode_offloaded(evaluated: Evaluated) -> bytes:
    """Encode a result for `Forward`. Its dead ranges hold only for this member's store."""
    effects = msgspec.structs.replace(evaluated.effects, dead_ranges=())
    return _encoder.encode(Evaluated(evaluated.response, effects))


def encode_node_message(message: NodeMessage) -> bytes:
    return _encoder.encode(message)


def encode_in_batches(messages: Batchable) -> Iterator[tuple[int, bytes]]:
    """Yield (number of messages, body) for the fewest bodies of up to `BATCH_BYTES_MAX`."""
    encode = _encoder.encode
    parts: list[bytes] = []
    size = 0
    for message in messages:
        raw = encode(message)
        if parts and size + len(raw) > BATCH_BYTES_MAX:
            yield len(parts), _join(message, parts)
            parts = []
            size = 0
        parts.append(raw)
        size += len(raw)
    if parts:
        yield len(parts), _join(messages[0], parts)


def _join(example: Forward | Forwarded, parts: list[bytes]) -> bytes:
    if len(parts) == 1:
        return parts[0]
    batch_type = ForwardBatch if isinstance(example, Forward) else ForwardedBatch
    return _encoder.encode((batch_type.__struct_config__.tag, list(map(msgspec.Raw, parts))))


def decode_node_message(body: bytes | memoryview) -> NodeMessage:
    """Decode the output of `encode_node_message`. Raises `Malformed` for any other input."""
    try:
        return _decoder.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise Malformed(f"cannot decode a node message: {error}") from error
