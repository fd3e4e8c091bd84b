"""Encoded values in one buffer, which take no Python object each."""

from array import array
from collections.abc import Iterator, Sequence
from io import BytesIO

import msgspec
import numpy as np

from faunadb.model.arrays.scalars import Array
from faunadb.model.value_codec import Encoded, array_header, joined_array

CHUNK_BYTES = 32 * 1024  # Decoding this much takes about a millisecond, and at most 3 MiB.
_OCCURRENCES_MAX = 64


class Packed(msgspec.Struct, frozen=True, eq=False, gc=False):
    """The encoding of the value at each place is between two consecutive `offsets` of `buffer`."""

    buffer: bytes
    offsets: Array

    def __len__(self) -> int:
        return len(self.offsets) - 1

    @property
    def size_bytes(self) -> int:
        return len(self.buffer) + self.offsets.nbytes

    def first_bytes(self) -> Array:
        """Return the first byte of each value, which shows its type."""
        return np.frombuffer(self.buffer, np.uint8)[self.offsets[:-1]]

    def encoded(self, places: Array) -> list[bytes]:
        starts, ends = self.offsets[places].tolist(), self.offsets[1:][places].tolist()
        return list(map(self.buffer.__getitem__, map(slice, starts, ends)))

    def chunks(self, size_bytes: int = CHUNK_BYTES) -> Iterator[range]:
        """Divide the places into runs of about `size_bytes`, or of one larger value."""
        start = 0
        while start < len(self):
            limit = self.offsets.dtype.type(self.offsets[start] + size_bytes)
            end = max(start + 1, int(self.offsets.searchsorted(limit, "right")) - 1)
            yield range(start, end := min(end, start + CHUNK_BYTES // 8))
            start = end

    def as_array(self, chunk: range) -> bytes:
        """Return the encoding of an array of consecutive values."""
        content = self.buffer[self.offsets[chunk.start] : self.offsets[chunk.stop]]
        return array_header(len(chunk)) + content

    def array_of(self, places: Array) -> bytes:
        """Return the encoding of an array of the values at `places`."""
        first, count = int(places[0]), len(places)
        if int(places[-1]) - first == count - 1 and (np.diff(places) == 1).all():
            return self.as_array(range(first, first + count))
        return joined_array(self.encoded(places))

    def places_of(self, encoded: bytes) -> list[int] | None:
        """Return the places of a value, or None if its encoding occurs too often to tell."""
        found: list[int] = []
        offset = -1
        for _ in range(_OCCURRENCES_MAX):
            if (offset := self.buffer.find(encoded, offset + 1)) < 0:
                return found
            place = int(self.offsets.searchsorted(self.offsets.dtype.type(offset)))
            if self.offsets[place] == offset:  # Otherwise it is a part of another value.
                found.append(place)
        return None

    def extended(self, values: Sequence[bytes]) -> Packed:
        added = packed(values)
        offsets = np.concatenate([self.offsets, added.offsets[1:] + len(self.buffer)])
        return Packed(self.buffer + added.buffer, offsets)


class Packer:
    """Collects the values of a `Packed`."""

    def __init__(self) -> None:
        self._buffer = BytesIO()  # It returns its content without a copy.
        self._lengths = array("i", [0])

    def add(self, values: Sequence[Encoded]) -> None:
        self._buffer.write(b"".join(values))
        self._lengths.fromlist(list(map(len, values)))

    def joined(self) -> bytes:
        return self._buffer.getvalue()

    def finish(self) -> Packed:
        found = Packed(self.joined(), np.cumsum(self._lengths, dtype=np.int32))
        self._buffer.close()
        return found


def packed(values: Sequence[Encoded]) -> Packed:
    packer = Packer()
    packer.add(values)
    return packer.finish()
