"""The protocol between a member and its worker processes.

A worker sends the byte `READY` when it has started. Everything after that is a frame: a 32-bit
little-endian length followed by a `Job` or `JobResult` in MessagePack. Both ends run the same
program, but frames are still validated because a worker can be killed in the middle of one.
"""

import struct

import msgspec

from faunadb.errors import Malformed
from faunadb.model.codec import QueryResponse
from faunadb.node.query.request import Query
from faunadb.store.effects import Effects

JOB_BYTES_MAX = 64 * 1024 * 1024
LENGTH = struct.Struct("<I")
READY = b"\x06"
_encoder = msgspec.msgpack.Encoder()


class Job(msgspec.Struct, frozen=True, array_like=True):
    """A request to evaluate `query` at `ts`: a read if `term` is 0, else a write for that term.

    `state` is the LMDB directory, which changes when a snapshot is installed. `worker` is the
    member's leased worker number for document IDs, and `share` selects the part of its ID space
    that this process uses (see `store.keyspace.ids`).
    """

    query: Query
    ts: int
    term: int
    state: str
    worker: int
    share: int


class JobResult(msgspec.Struct, frozen=True, array_like=True):
    """A job's response and, for a write, its effects. Without a response, `refusal` is set.

    `refusal` is encoded by `error_codec`. `is_exhausted` means that the worker reached its memory
    limit and must be replaced.
    """

    response: QueryResponse | None = None
    effects: Effects | None = None
    refusal: bytes = b""
    is_exhausted: bool = False


def encode_frame(message: Job | JobResult) -> bytearray:
    """Encode a message with its length prefix."""
    frame = bytearray(LENGTH.size)
    _encoder.encode_into(message, frame, LENGTH.size)
    LENGTH.pack_into(frame, 0, len(frame) - LENGTH.size)
    return frame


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
