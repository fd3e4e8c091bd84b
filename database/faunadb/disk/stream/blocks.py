"""The blocks of a streamed snapshot, and their encoding."""

import struct
from typing import Annotated

import msgspec

from faunadb.errors import Malformed
from faunadb.store.keyspace.ports import KEY_BYTES_MAX

FORMAT = 2
END = b"\xff"  # the cursor that has passed all keys
LENGTH = struct.Struct(">I")  # precedes each block in a download
BLOCK_BYTES_MAX = 32 * 1024 * 1024  # a block ends with the pair that reaches its limit
_Count = Annotated[int, msgspec.Meta(ge=0, le=2**62)]
_Key = Annotated[bytes, msgspec.Meta(min_length=1, max_length=KEY_BYTES_MAX)]


class Position(msgspec.Struct, frozen=True, array_like=True):
    """The progress of a snapshot after a block. The default is the position before the first.

    - `start_ts` is the timestamp of the last transaction in the state at the start.
    - `applied` is the index of the last entry that the receiver has applied.
    - `cursor` is the first key that no block has passed, or `END`.
    - `total_bytes` is the `stored_bytes` of the state at the start. `done_bytes` is the part that
      has been sent. It jumps at the end if pairs were removed before the cursor reached them.
    - `restarts` counts the partial states that this snapshot has discarded.
    """

    start_ts: _Count = 0
    applied: _Count = 0
    cursor: Annotated[bytes, msgspec.Meta(max_length=KEY_BYTES_MAX + 1)] = b""
    total_bytes: _Count = 0
    done_bytes: _Count = 0
    restarts: _Count = 0

    @property
    def is_started(self) -> bool:
        return bool(self.cursor)


class Block(msgspec.Struct, frozen=True, array_like=True):
    """One part of a snapshot, which takes the receiver from `after` to `position`.

    - `source_index` is the index that the sender's state has applied.
    - `entries` are the next entries of the log, as records (`raft/records.py`).
    - `pairs` are the pairs between the two cursors that existed at the start, in key order.
    - `counters` are the usage counters, and `metadata` is the stored metadata record. Only the last
      block has them.
    - `metadata_digest` protects that record, which the state hash does not cover.
    """

    position: Position
    after: Position
    source_index: _Count = 0
    entries: bytes = b""
    pairs: list[tuple[_Key, bytes]] = []
    counters: list[tuple[_Key, bytes]] = []
    metadata: bytes = b""
    metadata_digest: bytes = b""


class Offer(msgspec.Struct, frozen=True, array_like=True):
    """The first message to a peer. `origin` is the cluster ID, the incarnation and its salt."""

    origin: tuple[bytes, int, bytes]
    size_bytes: _Count  # an estimate of the peer's new state file


class Acceptance(msgspec.Struct, frozen=True, array_like=True):
    """The response to an `Offer`: the peer's last block, and the lowest index that it accepts."""

    after: Position
    index_min: _Count


def encode(message: object) -> bytes:
    """Encode a block or another message of a transfer, after a byte with the format version."""
    return bytes((FORMAT,)) + msgspec.msgpack.encode(message)


def decode[Message](data: bytes | memoryview, kind: type[Message]) -> Message:
    """Decode the result of `encode`. Raises `Malformed`, also for another format version."""
    if data[:1] != bytes((FORMAT,)):
        raise Malformed(
            f"the snapshot stream has format {int.from_bytes(data[:1])}, but this version supports"
            f" only {FORMAT}; run the same version on both sides"
        )
    try:
        return msgspec.msgpack.decode(memoryview(data)[1:], type=kind)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise Malformed(f"invalid {kind.__name__} in a snapshot stream: {error}") from error
