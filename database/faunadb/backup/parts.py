"""Encoding and decoding of backup parts, which are compressed runs of sorted key-value pairs.

    part = zstd( { key length u32, value length u32, key, value } … )      little endian

Invariants: this module uses no object store and no clock. At most one part is held in memory, and
the decompressed size of untrusted input is limited.

Note: a part may be decompressed only after its SHA-256 has been verified. `read_part` does both.
"""

import hashlib
import struct
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Any

import zstandard

from faunadb.backup.manifest import PART_BYTES_MAX, Part, part_name
from faunadb.disk.layouts import Layouts
from faunadb.errors import Corrupt
from faunadb.store.keyspace.blocks import key_of
from faunadb.store.keyspace.pairs import is_ascending

Pair = tuple[bytes, bytes]
LEVEL = 2  # Level 3 takes half as long again, for parts of about the same size.
_HEAD = struct.Struct("<II")
_DECOMPRESS_BYTES = 256 * 1024  # so that a batch stays in the processor's cache


class PartWriter:
    """Builds one part. `number` counts from 1, and `run` is eight hex digits."""

    def __init__(self, number: int, run: str) -> None:
        self.name = part_name(number, run)
        self._compressor = zstandard.ZstdCompressor(
            level=LEVEL, write_checksum=True, write_content_size=False
        ).compressobj()
        self._compressed = bytearray()  # joining chunks at the end would double the memory
        self._bytes = self._pairs = 0
        self._first_key = self._last_key = b""

    @property
    def bytes_held(self) -> int:
        """The uncompressed size so far, including the length prefixes."""
        return self._bytes

    @property
    def first_key(self) -> bytes:
        return self._first_key

    @property
    def is_empty(self) -> bool:
        return not self._pairs

    def add(self, pairs: Sequence[Pair]) -> int:
        """Append sorted pairs that follow all earlier ones, and return their encoded size."""
        if not pairs:
            return 0
        assert self._last_key < pairs[0][0], "keys are sorted"
        self._first_key = self._first_key or pairs[0][0]
        self._last_key = pairs[-1][0]
        head = _HEAD.pack
        block = b"".join([head(len(key), len(value)) + key + value for key, value in pairs])
        self._bytes += len(block)
        self._pairs += len(pairs)
        self._compressed += self._compressor.compress(block)
        return len(block)

    def finish(self) -> tuple[Part, bytearray]:
        """Return the part's manifest entry and its compressed contents."""
        self._compressed += self._compressor.flush()
        block = self._compressed
        self._compressed = bytearray()
        part = Part(
            name=self.name,
            pairs=self._pairs,
            bytes=self._bytes,
            stored_bytes=len(block),
            sha256=hashlib.sha256(block).hexdigest(),
            first_key=self._first_key.hex(),
            last_key=self._last_key.hex(),
        )
        return part, block


def check_part(part: Part, block: memoryview, location: str) -> None:
    """Check a part's size and SHA-256 against the manifest. Raises `Corrupt` on a mismatch."""
    found = hashlib.sha256(block).hexdigest()
    if found != part.sha256 or len(block) != part.stored_bytes:
        raise Corrupt(
            "backup",
            f"{location}/{part.name}: expected {part.stored_bytes} bytes"
            f" with SHA-256 {part.sha256}, found {len(block)} bytes with {found}",
        )


def read_part(part: Part, block: memoryview, location: str) -> Iterator[list[Pair]]:
    """Yield a part's key-value pairs in batches. Raises `Corrupt` on any mismatch."""
    check_part(part, block, location)
    yield from unpack_part(part, block, location)


def unpack_part(part: Part, block: memoryview, location: str) -> Iterator[list[Pair]]:
    """Like `read_part`, for a block that has passed `check_part`."""
    rest = b""
    count = 0
    unpacked = 0
    last = b""
    for chunk in _decompress(part, block, location):
        unpacked += len(chunk)
        pairs, rest = _split(rest + chunk)
        if pairs:
            if not is_ascending([last, *map(key_of, pairs)]):
                raise Corrupt("backup", f"{location}/{part.name}: keys are not in order")
            last = pairs[-1][0]
            count += len(pairs)
            yield pairs
    found = (count, unpacked, last.hex(), rest)
    if found != (part.pairs, part.bytes, part.last_key, b""):
        raise Corrupt("backup", f"{location}/{part.name} does not match the manifest")


def _decompress(part: Part, block: memoryview, location: str) -> Iterator[bytes]:
    """Yield decompressed chunks, up to the size declared in the manifest."""
    left = min(part.bytes, PART_BYTES_MAX)
    try:
        with zstandard.ZstdDecompressor().stream_reader(block) as reader:
            while chunk := reader.read(_DECOMPRESS_BYTES):
                left -= len(chunk)
                if left < 0:
                    raise Corrupt(
                        "backup", f"{location}/{part.name} has more than {part.bytes} bytes"
                    )
                yield chunk
    except zstandard.ZstdError as error:
        raise Corrupt("backup", f"{location}/{part.name}: {error}") from error


def _split(data: bytes) -> tuple[list[Pair], bytes]:
    """Return the complete pairs at the start of `data`, and the remaining bytes."""
    pairs: list[Pair] = []
    padded = data + bytes(_HEAD.size)  # Each pair is unpacked together with the next head.
    next_head = padded[: _HEAD.size]
    at = 0
    with suppress(struct.error):  # The data ends within the next pair.
        while True:
            head = next_head
            split, size_bytes = _LAYOUTS[head]
            while next_head == head:
                key, value, next_head = split(padded, at)
                pairs.append((key, value))
                at += size_bytes
    return pairs, data[at:]


def _layout(head: bytes) -> tuple[Callable[[bytes, int], Any], int]:
    """Return the function that unpacks such a pair and the next head, and the size of the pair."""
    key_bytes, value_bytes = _HEAD.unpack(head)
    layout = struct.Struct(f"{_HEAD.size}x{key_bytes}s{value_bytes}s{_HEAD.size}s")
    return layout.unpack_from, layout.size - _HEAD.size


_LAYOUTS = Layouts(_layout)
