"""The blocks of a streamed snapshot, and their encoding."""

import struct
from typing import Annotated, TypeVar

import msgspec

from faunadb.errors import Malformed
from faunadb.store.keyspace.ports import KEY_BYTES_MAX

FORMAT = 1
LENGTH = struct.Struct(">I")  # precedes each block in a download
BLOCK_BYTES_MAX = 32 * 1024 * 1024  # a block ends with the pair that reaches its limit
_Count = Annotated[int, msgspec.Meta(ge=0, le=2**62)]
_Key = Annotated[bytes, msgspec.Meta(min_length=1, max_length=KEY_BYTES_MAX)]
_Message = TypeVar("_Message")


class Position(msgspec.Struct, frozen=True, array_like=True):
    """The identity of a block. The default is the position before the first block.

    A block that is repeated after a resumption has other contents, so `number` alone is ambiguous.
    """

    transfer: Annotated[bytes, msgspec.Meta(max_length=32)] = b""
    resumption: _Count = 0
    number: _Count = 0


class Block(msgspec.Struct, frozen=True, array_like=True):
    """One part of a snapshot, read in one transaction.

    - `after` is the block that the receiver must have written last.
    - `changes` has the current values of keys that earlier blocks have passed. None is a deletion.
    - `pairs` are the next pairs in key order.
    - `metadata` is the stored metadata record in the last block, and empty in all others.
    - `metadata_digest` protects that record, which the state hash does not cover.
    """

    position: Position
    after: Position
    changes: dict[_Key, bytes | None] = {}
    pairs: list[tuple[_Key, bytes]] = []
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


def decode(data: bytes | memoryview, kind: type[_Message]) -> _Message:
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
