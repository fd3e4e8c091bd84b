"""Accounting for the memory that decoding and indexing documents takes.

A stored byte can become 90 bytes of Python objects, and one document can have thousands of index
entries. The store reports such work to a `Meter` before it does it. On the event loop, the reader
is a meter that raises an exception to move the query to a worker.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext

from faunadb.model.collation import COLLATED_CHARS_MAX
from faunadb.model.values import Value, nested_values
from faunadb.store.keyspace.mvcc import PAYLOAD_OFFSETS
from faunadb.store.keyspace.ports import Reader

EXPANSION_MAX = 96  # The most that `decoded_bytes` estimates for one byte.
TEXT_EXPANSION = 8  # The same for one byte of a string, in any language.
_ASCII = bytes(range(0x80))
# The first bytes of MessagePack's short maps and arrays and of its extension types.
_OBJECT_MARKERS = bytes([*range(0x80, 0xA0), 0xC7, *range(0xD4, 0xD9)])
_SORTED_PART_BYTES = 512
# The search for strings ends after this many values, or sooner if they are small on average.
_VISITED_VALUES_MAX = 8192
_VISITED_VALUE_BYTES_MIN = 32
# By the first byte of a MessagePack value: the size of the length or count that follows it, and
# that of the rest of a value with a fixed size.
_STRING_LENGTHS = {0xC4: 1, 0xC5: 2, 0xC6: 4, 0xD9: 1, 0xDA: 2, 0xDB: 4}
_COUNTS = {0xDC: 2, 0xDD: 4, 0xDE: 2, 0xDF: 4}
_LONG_EXTENSIONS = (0xC8, 0xC9)  # They are rare, so the search ends there.
_FIXED_SIZES = dict(enumerate((4, 8, 1, 2, 4, 8, 1, 2, 4, 8, 2, 3, 5, 9, 17), start=0xCA))


class Meter:
    """A receiver of memory estimates. This base class has no limit."""

    __slots__ = ()

    def check_time(self) -> None:
        """Allow long work to be interrupted here."""

    def note_write(self) -> None:
        """Note that the evaluation writes a document."""

    def caching(self) -> AbstractContextManager[None]:
        """Leave the work in a block, which is for the column cache, out of the query's limits.

        Each part of it between two calls of `release` must be within those limits by itself.
        """
        return nullcontext()

    def release(self) -> None:
        """Note that the memory of the work for the cache so far has been freed."""

    def wait_until(self, is_ready: Callable[[], bool]) -> None:
        """Pause until another query, which does not wait itself, has made `is_ready` true."""
        raise NotImplementedError

    def credit(self, rows: int) -> None:
        """Allow further work for `rows` documents that the cache has supplied."""

    def charge_memory(self, size_bytes: int) -> None:
        """Count work that is about to allocate `size_bytes`."""

    def charge_decoding(self, raw: bytes) -> None:
        """Count the decoding or processing of the encoded value `raw`."""

    def charge_sorting(self, values: Sequence[Value]) -> None:
        """Count the computation of the sort key of `values`."""


UNMETERED = Meter()


def meter_of(reader: Reader) -> Meter:
    """Return the meter for the work that is done with the data of `reader`."""
    return reader if isinstance(reader, Meter) else UNMETERED


def decoded_bytes(raw: bytes) -> int:
    r"""Estimate from above the memory that decoding `raw` takes, without parsing it.

    Every value other than a small integer starts with a byte that is not ASCII. The estimate is far
    too high for `Bytes` and for text that is not ASCII, which `overestimated_bytes` corrects.

    >>> decoded_bytes(b"\xa5hello"), decoded_bytes(b"\x93\x80\x80\x80")
    (80, 384)
    """
    markers = raw.translate(None, _ASCII)
    objects = len(markers) - len(markers.translate(None, _OBJECT_MARKERS))
    return TEXT_EXPANSION * len(raw) + 32 * len(markers) + 56 * objects


def overestimated_bytes(raw: bytes) -> int:
    r"""Return the part of `decoded_bytes` that mistakes the content of strings for values.

    `raw` consists of versions and of encoded values. This takes much longer than that estimate.

    >>> raw = b"\xd9\x40" + "\u00e9".encode() * 32
    >>> decoded_bytes(raw), overestimated_bytes(raw)
    (2608, 2048)
    >>> overestimated_bytes(b"\xc8\x01\x00\x01" + raw * 4)  # not a string, but an extension
    0
    """
    text = b"".join(_strings(raw))
    return decoded_bytes(text) - TEXT_EXPANSION * len(text)


def _strings(raw: bytes) -> Iterator[bytes]:
    """Yield the content of the strings and of the `Bytes` among the first values in `raw`."""
    position = 0
    pending = 0  # the values that the current version or outermost value still needs
    for _ in range(min(_VISITED_VALUES_MAX, len(raw) // _VISITED_VALUE_BYTES_MIN)):
        if position >= len(raw):
            return
        first = raw[position]
        if not pending and first < 0x80:  # the tag of a version
            position += PAYLOAD_OFFSETS.get(first, len(raw))
            pending = 1
            continue
        start = position + 1 + (_STRING_LENGTHS.get(first) or _COUNTS.get(first, 0))
        number = int.from_bytes(raw[position + 1 : start])
        position = start + _FIXED_SIZES.get(first, 0)
        pending = max(0, pending - 1)
        if first in _STRING_LENGTHS or 0xA0 <= first < 0xC0:
            position += number if first in _STRING_LENGTHS else first & 0x1F
            yield raw[start:position]
        elif first in _COUNTS:
            pending += number if first < 0xDE else 2 * number
        elif 0x80 <= first < 0xA0:
            pending += first & 0x0F if first >= 0x90 else 2 * (first & 0x0F)
        elif first == 0xC7:  # an extension, with its length and its type
            position += 2 + int.from_bytes(raw[start : start + 1])
        elif first in _LONG_EXTENSIONS:
            return


def sorting_bytes(values: Sequence[Value]) -> int:
    """Estimate the memory that passes through the computation of the sort key of `values`."""
    parts = nested_values(values)
    return _SORTED_PART_BYTES * (len(parts) + _collated_characters(parts))


def collation_bytes(values: Sequence[Value]) -> int:
    """Return the part of `sorting_bytes` for the strings that are not ASCII."""
    return _SORTED_PART_BYTES * _collated_characters(nested_values(values))


def _collated_characters(parts: Sequence[Value]) -> int:
    """The collator treats each character of a string that is not ASCII as a separate part."""
    count = 0
    for part in parts:
        if type(part) is str and not part.isascii():
            count += min(len(part), COLLATED_CHARS_MAX)
    return count
