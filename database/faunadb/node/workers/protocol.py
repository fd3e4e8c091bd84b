"""The protocol between a member and its worker processes.

A worker sends the byte `READY` when it has started. Everything after that is a frame: a 32-bit
little-endian length followed by a `Job` or `JobResult` in MessagePack. A result has its
`object_bytes` after the length, so that the member can wait for memory before it reads the rest.
Both ends run the same program, but frames are still validated because a worker can be killed in the
middle of one.

During a job, a worker can send a `JobResult` that has only a password `attempt`. It then waits for
a frame with the leader's `Verdict`, and continues the job.
"""

import struct
from collections.abc import Generator
from typing import cast

import msgspec

from faunadb.errors import Malformed
from faunadb.fql.auth.password_state import PasswordAttempt
from faunadb.model.codec import HashResult, QueryResponse
from faunadb.node.requests import Query
from faunadb.node.tenants.budget import DEFERRED_KEY_BYTES, KEY_BYTES
from faunadb.store.indexes.deferred import DeferredKey
from faunadb.store.writes.dead_ranges import DeadRanges
from faunadb.store.writes.effects import Effects, ReadSet

JOB_BYTES_MAX = 64 * 1024 * 1024
PART_ITEMS_MAX = 2000  # of each kind; decoding a part takes a few milliseconds
LENGTH = struct.Struct("<I")
RESULT_HEAD = struct.Struct("<II")  # the length and `object_bytes`
READY = b"\x06"
INTERRUPT = LENGTH.pack(0)  # an empty frame, which asks the worker to abandon its current job
_EMPTY_BINARY = b"\xc4\x00"  # in MessagePack
_BINARY_32 = b"\xc6"  # in MessagePack
_encoder = msgspec.msgpack.Encoder()


class Job(msgspec.Struct, frozen=True, array_like=True):
    """A request to evaluate `query` at `ts`: a read if `term` is 0, else a write for that term.

    `state` is the LMDB directory, which changes when a snapshot is installed. `worker` is the
    member's leased worker number for document IDs, and `share` selects the part of its ID space
    that this process uses (see `store.keyspace.ids`). `is_pinned` makes a write read at exactly
    `ts`, like a read, instead of at the newest state. Its effects can then never be proposed.
    A read skips the ranges in `known_dead`, which must hold at `ts`. A write gets those of the
    tip, and skips them only if they hold for the state that the worker opens.
    A read that `is_speculative` ends at its first password hash, and returns only that result.
    `nonce` identifies the request if the query has no ID, also when its job is repeated.
    """

    query: Query
    ts: int
    term: int
    state: str
    worker: int
    share: int
    is_pinned: bool = False
    known_dead: DeadRanges | None = None
    is_speculative: bool = False
    nonce: bytes = b""


class JobResult(msgspec.Struct, frozen=True, array_like=True):
    """A job's response and, for a write, its effects. Without a response, `refusal` is set.

    `refusal` is encoded by `error_codec`. `is_exhausted` means that the worker reached its memory
    limit and must be replaced. `parts` holds the reads and writes that `split_result` has moved out
    of `effects`. `damage` is the detail of a `Corrupt` that reading the state has raised.
    `dead_ranges` are the key ranges in which a read has found no live version. `object_bytes` is
    the memory that decoding `parts` takes beyond their length.
    """

    response: QueryResponse | None = None
    effects: Effects | None = None
    refusal: bytes = b""
    is_exhausted: bool = False
    parts: tuple[bytes, ...] = ()
    damage: str = ""
    dead_ranges: tuple[tuple[bytes, bytes], ...] = ()
    object_bytes: int = 0
    failures: int = 0  # those that the worker has contained and logged during the job
    keys_read: int = 0
    hashed: HashResult | None = None  # by a speculative job, whose response is empty
    attempt: PasswordAttempt | None = None


class Verdict(msgspec.Struct, frozen=True, array_like=True):
    """The response to an `attempt`. `refusal` is encoded by `error_codec`, or empty to approve."""

    refusal: bytes


class _Part(msgspec.Struct, frozen=True, array_like=True):
    points: tuple[bytes, ...]
    ranges: tuple[tuple[bytes, bytes], ...]
    writes: tuple[tuple[bytes, bytes], ...]
    deferred: tuple[tuple[DeferredKey, bytes], ...]


def split_result(result: JobResult) -> JobResult:
    """Encode large effects in parts, so that the member's event loop can pause between them."""
    effects = result.effects
    if effects is None:
        return result
    points = tuple(effects.reads.points)
    ranges = effects.reads.ranges
    count = max(len(points), len(ranges), len(effects.writes), len(effects.deferred))
    if count <= PART_ITEMS_MAX:
        return result
    slices = [slice(start, start + PART_ITEMS_MAX) for start in range(0, count, PART_ITEMS_MAX)]
    parts = [_Part(points[s], ranges[s], effects.writes[s], effects.deferred[s]) for s in slices]
    rest = msgspec.structs.replace(effects, reads=ReadSet(), writes=(), deferred=())
    object_bytes = KEY_BYTES * (len(points) + len(ranges) + len(effects.writes))
    object_bytes += DEFERRED_KEY_BYTES * len(effects.deferred)
    return msgspec.structs.replace(
        result, effects=rest, parts=tuple(map(_encoder.encode, parts)), object_bytes=object_bytes
    )


def join_result(result: JobResult) -> Generator[None, None, JobResult]:
    """Undo `split_result`, and yield after each part. Raises `Malformed`."""
    if result.effects is None or not result.parts:
        return result
    points: set[bytes] = set()
    ranges: list[tuple[bytes, bytes]] = []
    writes: list[tuple[bytes, bytes]] = []
    deferred: list[tuple[DeferredKey, bytes]] = []
    for raw in result.parts:
        try:
            part = msgspec.msgpack.decode(raw, type=_Part)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise Malformed(f"cannot decode a part of a worker result: {error}") from error
        points.update(part.points)
        ranges += part.ranges
        writes += part.writes
        deferred += part.deferred
        yield
    reads = ReadSet(cast("frozenset[bytes]", points), tuple(ranges))  # A copy would take too long.
    effects = msgspec.structs.replace(
        result.effects, reads=reads, writes=tuple(writes), deferred=tuple(deferred)
    )
    yield
    return msgspec.structs.replace(result, effects=effects, parts=(), object_bytes=0)


def encode_frame(message: Job | JobResult | Verdict) -> bytearray:
    """Encode a message with its length prefix."""
    frame = bytearray(LENGTH.size)
    _encoder.encode_into(message, frame, LENGTH.size)
    LENGTH.pack_into(frame, 0, len(frame) - LENGTH.size)
    return frame


def encode_result(result: JobResult) -> tuple[bytes | bytearray, ...]:
    """Encode a result as the consecutive parts of a frame, without copying its response data."""
    if result.response is None:
        body = _encoder.encode(result)
        return RESULT_HEAD.pack(len(body), 0), body
    data = result.response.data
    response = msgspec.structs.replace(result.response, data=b"")
    frame = encode_frame(msgspec.structs.replace(result, response=response))
    at = frame.index(_EMPTY_BINARY, LENGTH.size)  # only the HTTP status precedes the data
    head = frame[LENGTH.size : at] + _BINARY_32 + len(data).to_bytes(4, "big")
    del frame[: at + len(_EMPTY_BINARY)]
    length = len(head) + len(data) + len(frame)
    return RESULT_HEAD.pack(length, result.object_bytes) + head, data, frame


def decode_job(body: bytes) -> Job:
    """Decode a frame body without its length prefix. Raises `Malformed`."""
    try:
        return msgspec.msgpack.decode(body, type=Job)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise Malformed(f"cannot decode a worker job: {error}") from error


def decode_result(body: bytes) -> JobResult:
    """Decode a frame body without its length prefix. Raises `Malformed`."""
    try:
        return msgspec.msgpack.decode(body, type=JobResult)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise Malformed(f"cannot decode a worker result: {error}") from error
