"""What the event loop hands to a worker process, and what comes back: frames on a pipe.

    frame    length u32 little endian, then MessagePack of a `Job` or a `JobResult`

Both ends are the same program; still a cut frame is `Malformed`, because a worker may be killed
at any byte.
"""

import struct

import msgspec

from faunadb.errors import Malformed
from faunadb.model.codec import QueryResponse
from faunadb.node.query.request import Query
from faunadb.store.effects import Effects

JOB_BYTES_MAX = 64 * 1024 * 1024
LENGTH = struct.Struct("<I")
_encoder = msgspec.msgpack.Encoder()


class Job(msgspec.Struct, frozen=True, array_like=True):
    """Evaluate `query` at `ts`; `term` 0 is a read, else effects for the leader of `term`.

    `state` is the directory of the LMDB state, which a snapshot may have replaced; `worker` the
    number that document ids carry, and `share` what of it is this process's (`store.ids`).
    """

    query: Query
    ts: int
    term: int
    state: str
    worker: int
    share: int


class JobResult(msgspec.Struct, frozen=True, array_like=True):
    """The answer and, for a write, the effects. `refusal` is why there is none (`faults`).

    A worker that `is_exhausted` reached its limit of memory: the next job is for a fresh one.
    """

    answer: QueryResponse | None = None
    effects: Effects | None = None
    refusal: bytes = b""
    is_exhausted: bool = False


def encode_frame(message: Job | JobResult) -> bytearray:
    frame = bytearray(LENGTH.size)
    _encoder.encode_into(message, frame, LENGTH.size)
    LENGTH.pack_into(frame, 0, len(frame) - LENGTH.size)
    return frame


def decode_job(body: bytes) -> Job:
    """Raises `Malformed`."""
    try:
        return msgspec.msgpack.decode(body, type=Job)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise Malformed(f"cannot decode a worker job: {error}") from error


def decode_result(body: bytes) -> JobResult:
    """Raises `Malformed`."""
    try:
        return msgspec.msgpack.decode(body, type=JobResult)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise Malformed(f"cannot decode a worker result: {error}") from error
