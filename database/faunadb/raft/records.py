"""The export format of log entries, used by `GET /log` and by the log archive.

    record = term u64, index u64, kind u8, length u32, payload, crc32c u32

Integers are little endian, and the checksum covers the rest of the record. A stream is a plain
sequence of records without a header or trailer. Invalid input raises only `Malformed`.

Note: a stream can end inside a record if the sender disconnects. The complete records are valid,
and the receiver requests the rest again.
"""

import struct
from collections.abc import Iterable

from crc32c import crc32c

from faunadb.errors import Malformed
from faunadb.raft.entries import ENTRY_BYTES_MAX, Entry, EntryKind, Index, Term

_HEADER = struct.Struct("<QQBI")
_CRC = struct.Struct("<I")
_INTEGER_MAX = (1 << 63) - 1


def encode_records(entries: Iterable[Entry]) -> bytes:
    """Encode `entries` as consecutive records."""
    parts: list[bytes | memoryview] = []
    for entry in entries:
        payload = entry.payload
        header = _HEADER.pack(entry.term, entry.index, entry.kind, len(payload))
        parts += (header, payload, _CRC.pack(crc32c(payload, crc32c(header))))
    return b"".join(parts)


class RecordReader:
    """An incremental decoder for a stream of records with consecutive indexes."""

    def __init__(self) -> None:
        self._pending = b""
        self._last: Entry | None = None

    @property
    def is_between_records(self) -> bool:
        """True if no partial record is buffered."""
        return not self._pending

    def feed(self, data: bytes | memoryview) -> list[Entry]:
        """Return the entries that `data` completes. Raises `Malformed` for an invalid record."""
        buffer = self._pending + data
        entries: list[Entry] = []
        offset = 0
        size = len(buffer)
        while offset + _HEADER.size <= size:
            term, index, kind, length = _HEADER.unpack_from(buffer, offset)
            if length > ENTRY_BYTES_MAX or max(term, index) > _INTEGER_MAX:
                raise Malformed(f"invalid record header: entry {term}/{index}, {length} bytes")
            start = offset + _HEADER.size
            end = start + length
            if end + _CRC.size > size:
                break
            (crc,) = _CRC.unpack_from(buffer, end)
            if kind not in EntryKind._value2member_map_ or crc != crc32c(buffer[offset:end]):
                raise Malformed(f"the record of entry {index} does not match its checksum")
            entries.append(self._next_entry(term, index, kind, buffer[start:end]))
            offset = end + _CRC.size
        self._pending = buffer[offset:]
        return entries

    def _next_entry(self, term: int, index: int, kind: int, payload: bytes) -> Entry:
        entry = Entry.make(Term(term), Index(index), EntryKind(kind), payload)
        last = self._last
        if last is not None and (index != last.index + 1 or term < last.term):
            raise Malformed(f"entry {term}/{index} cannot follow {last.term}/{last.index}")
        self._last = entry
        return entry


def decode_records(data: bytes | memoryview) -> list[Entry]:
    """Decode a complete stream of records. Raises `Malformed` if it is invalid or truncated."""
    reader = RecordReader()
    entries = reader.feed(data)
    if not reader.is_between_records:
        raise Malformed("the last record is truncated")
    return entries
