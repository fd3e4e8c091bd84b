"""Multi-version reads and the encoding of stored versions.

A snapshot sees the newest version at or before its timestamp, unless that version is a deletion or
has expired. A version is a tag byte followed by MessagePack (`codec.encode_value`):

    00                      deleted
    01 payload              live
    02 ttl payload          live until ttl: i64 seconds, u32 nanoseconds
    03 original payload     like 01, for an imported document: its original ts, i64 microseconds
    04 ttl original payload like 02, for an imported document
    09 to 0c                like 01 to 04, with the payload as a zstd frame (`compressed`)

The payload is the fields of a document or the covered values of an index entry. A `TransactionTime`
in it is decoded as the timestamp of the version.

Note: lookups and scans also return deleted and expired versions. Use `Version.live_at` to decide
whether a version is visible.
"""

import struct
from collections.abc import Iterator

import msgspec
import zstandard

from faunadb.errors import Malformed
from faunadb.model.value_codec import decode_value, encode_value
from faunadb.model.values import Fields, Time, Value, resolved
from faunadb.store.keyspace.keys import AFTER, SUFFIX_BYTES, TS_MAX, after, suffix
from faunadb.store.keyspace.ports import Reader

DELETED = b"\x00"
LIVE = 1
_LIVE_UNTIL = 2
_IMPORTED = 3
_IMPORTED_UNTIL = 4
NO_TTL = 1  # The bit that is set in the tag of a live version without a TTL.
COMPRESSED = 8  # The bit that is set in the tag of a compressed version. It is the highest one.
TTL_TAGS = frozenset(tag | bit for tag in (_LIVE_UNTIL, _IMPORTED_UNTIL) for bit in (0, COMPRESSED))
VERSION_BYTES_MAX = 8 * 1024 * 1024  # Uncompressed.
COMPRESSED_FROM_BYTES = 1024  # A smaller version would save little and be slower to read.
_COMPRESSED_SHARE_MAX = 0.7  # A smaller saving, such as that of Base64, is not worth the time.
_FRAME_HEADER_BYTES_MAX = 18
_ORIGINAL_TS = struct.Struct("<q")
_TTL = struct.Struct("<qI")
_NANOS = 1_000_000_000
PAYLOAD_OFFSETS = {
    LIVE: 1,
    _LIVE_UNTIL: 1 + _TTL.size,
    _IMPORTED: 1 + _ORIGINAL_TS.size,
    _IMPORTED_UNTIL: 1 + _TTL.size + _ORIGINAL_TS.size,
}
SKIPS_BEFORE_SEEK = 8  # A scan steps over this many versions of one prefix, and seeks past more.
NO_VALUES = b"\x01\x90"  # An entry without a TTL in an index without values.
PLACEHOLDER = b"\xc7\x00\x05"  # An encoded `TransactionTime`: extension 5, without data.
_EXTENSION = PLACEHOLDER[0]
BUFFERED = suffix(TS_MAX)  # The key suffix of a query's own write, which has no timestamp yet.
_PREFIX, _SUFFIX = slice(-SUFFIX_BYTES), slice(-SUFFIX_BYTES, None)  # The two parts of a key.
_pack_suffix, _unpack_suffix = struct.Struct(">Q").pack, struct.Struct(">Q").unpack_from

Pair = tuple[bytes, bytes]  # The key of a version, including its suffix, and the encoded version.


class Version(msgspec.Struct, frozen=True, order=True, gc=False):
    """One encoded version. `ts` is in microseconds, or None for a buffered write."""

    prefix: bytes
    ts: int | None
    raw: bytes

    @property
    def deleted(self) -> bool:
        return self.raw == DELETED

    @property
    def ttl(self) -> Time | None:
        return decode_ttl(self.raw)

    def live_at(self, ts: int) -> bool:
        """Return True if the version is not a deletion and has not expired at `ts` microseconds."""
        return is_live(self.raw, ts)


def version_ts(key: bytes) -> int | None:
    """Return the timestamp in a version's key, or None for a buffered write."""
    complement: int = _unpack_suffix(key, -SUFFIX_BYTES)[0]
    return TS_MAX - complement if complement else None


def as_version(pair: Pair) -> Version:
    key, raw = pair
    return Version(key[:-SUFFIX_BYTES], version_ts(key), raw)


def expiry_us(raw: bytes) -> int | None:
    """Return the first microsecond at which a version has expired, or None if it has no TTL."""
    if not raw or raw[0] not in TTL_TAGS:
        return None
    try:
        seconds, nanos = _TTL.unpack_from(raw, 1)
    except struct.error as error:
        raise Malformed("the TTL of a version is truncated") from error
    return int(seconds * 1_000_000 - (-nanos // 1000))


def decode_ttl(raw: bytes) -> Time | None:
    """Return the expiry time of a version, or None. Raises `Malformed` if it is truncated."""
    if not raw or raw[0] not in TTL_TAGS:
        return None
    try:
        seconds, nanos = _TTL.unpack_from(raw, 1)
    except struct.error as error:
        raise Malformed("the TTL of a version is truncated") from error
    return Time(seconds * _NANOS + nanos)


def is_live(raw: bytes, ts: int) -> bool:
    """Return True if the version is not a deletion and has not expired at `ts` microseconds."""
    until = expiry_us(raw)
    return raw != DELETED if until is None else until > ts


def encode_version(payload: Value, ttl: Time | None) -> bytes:
    """Encode a live version that expires at `ttl`, or never if that is None."""
    if ttl is None:
        return b"\x01" + encode_value(payload)
    return b"\x02" + _TTL.pack(*divmod(ttl.nanos, _NANOS)) + encode_value(payload)


def with_original_ts(raw: bytes, original_ts: int) -> bytes:
    """Mark a result of `encode_version` as imported, with a time in microseconds."""
    offset = PAYLOAD_OFFSETS[raw[0]]
    tag = _IMPORTED if raw[0] == LIVE else _IMPORTED_UNTIL
    return bytes((tag,)) + raw[1:offset] + _ORIGINAL_TS.pack(original_ts) + raw[offset:]


def compressed(raw: bytes) -> bytes:
    """Return a live version with its payload compressed, or unchanged if that saves too little.

    Note: the result depends on the version of zstd. Only the evaluation of a write may call this,
    so that all members store the bytes that the log carries.
    """
    offset = PAYLOAD_OFFSETS[raw[0]]
    frame = zstandard.compress(memoryview(raw)[offset:], level=1)
    if offset + len(frame) > _COMPRESSED_SHARE_MAX * len(raw):
        return raw
    return bytes((raw[0] | COMPRESSED,)) + raw[1:offset] + frame


def uncompressed_bytes(raw: bytes) -> int:
    """Return the size of a version before compression. Raises `Malformed` if it is invalid."""
    if raw[0] < COMPRESSED:
        return len(raw)
    try:
        offset = PAYLOAD_OFFSETS[raw[0] - COMPRESSED]
        size_bytes = zstandard.frame_content_size(raw[offset : offset + _FRAME_HEADER_BYTES_MAX])
    except (KeyError, zstandard.ZstdError) as error:
        raise Malformed("a compressed version has an invalid header") from error
    if not 0 < size_bytes <= VERSION_BYTES_MAX - offset:
        raise Malformed(f"a compressed version declares an invalid size of {size_bytes} bytes")
    return offset + size_bytes


def uncompressed(raw: bytes) -> bytes:
    """Undo `compressed`. Raises `Malformed` unless the result has the size that is declared."""
    if raw[0] < COMPRESSED:
        return raw
    uncompressed_bytes(raw)  # zstd allocates the declared size, and writes no more than that.
    tag = raw[0] - COMPRESSED
    offset = PAYLOAD_OFFSETS[tag]
    try:
        payload = zstandard.ZstdDecompressor().decompress(raw[offset:], allow_extra_data=False)
    except zstandard.ZstdError as error:
        raise Malformed(f"cannot decompress a version: {error}") from error
    return bytes((tag,)) + raw[1:offset] + payload


def decode_original_ts(raw: bytes) -> int | None:
    """Return the original time of a valid, uncompressed version, or None unless imported."""
    if raw[0] < _IMPORTED:
        return None
    return int(_ORIGINAL_TS.unpack_from(raw, PAYLOAD_OFFSETS[raw[0]] - _ORIGINAL_TS.size)[0])


def decode_payload[Payload: (Fields, list[Value])](
    raw: bytes, ts: int | None, kind: type[Payload]
) -> Payload:
    """Decode an uncompressed live version, with `ts` for `TransactionTime` unless that is None.

    `kind` is `dict` for a document and `list` for an index entry. Raises `Malformed` if the version
    is corrupt, and `DecoderOverflow` if decoding exhausts the stack.
    """
    offset = PAYLOAD_OFFSETS.get(raw[0]) if raw else None
    if offset is None:
        raise Malformed("not a live version")
    value = decode_value(raw[offset:])
    # A search for one byte is several times faster, and `find` is faster than `in` for three.
    if ts is not None and _EXTENSION in raw and raw.find(PLACEHOLDER) >= 0:
        value = resolved(value, Time.from_micros(ts))
    if type(value) is not kind:
        raise Malformed(f"a stored version holds a {type(value).__name__}, not a {kind.__name__}")
    return value


def decode_fields(raw: bytes, ts: int | None) -> Fields:
    """Decode the fields of a document. Raises `Malformed` if the version is corrupt."""
    return decode_payload(raw, ts, dict)


def decode_values(raw: bytes, ts: int | None) -> list[Value]:
    """Decode the covered values of an index entry. Raises `Malformed` if the version is corrupt."""
    return decode_payload(raw, ts, list)


def newest(reader: Reader, prefix: bytes, ts: int) -> Version | None:
    """Return the newest version of `prefix` at or before `ts`, even if it is deleted or expired."""
    found = reader.first(prefix + _pack_suffix(TS_MAX - ts), prefix + AFTER)
    if found is None:
        return None
    return Version(prefix, TS_MAX - _unpack_suffix(found[0], -SUFFIX_BYTES)[0], found[1])


def scan_newest(
    reader: Reader, start: bytes, end: bytes, ts: int, *, reverse: bool = False
) -> Iterator[Version]:
    """Yield the result of `newest` for each prefix in [start, end) that has one."""
    return map(as_version, newest_pairs(reader, start, end, ts, reverse=reverse))


def newest_pairs(
    reader: Reader, start: bytes, end: bytes, ts: int, *, reverse: bool = False
) -> Iterator[Pair]:
    """Yield the versions that `scan_newest` finds as they are stored."""
    return _backward(reader, start, end, ts) if reverse else _forward(reader, start, end, ts)


def _forward(reader: Reader, start: bytes, end: bytes, ts: int) -> Iterator[Pair]:
    first = suffix(ts)
    done = b""
    while start < end:
        skipped = 0
        for pair in reader.scan(start, end):
            prefix = pair[0][_PREFIX]
            tail = pair[0][_SUFFIX]
            if tail >= first and prefix != done:
                done = prefix
                skipped = 0
                yield pair
            elif (skipped := skipped + 1) > SKIPS_BEFORE_SEEK:
                start = after(prefix) if prefix == done else prefix + first
                break
        else:
            return


def _backward(reader: Reader, start: bytes, end: bytes, ts: int) -> Iterator[Pair]:
    """Yield the newest version of each key at `ts`, in descending order.

    A backward scan meets the oldest version first. After the reader has moved, that version may
    have been removed together with the deletion that hid it (safety rule 12), so the scan must look
    it up again.
    """
    first = suffix(ts)
    found: Pair | None = None
    while start < end:
        current = b""
        seen = 0
        moves = reader.moves
        for pair in reader.scan(start, end, reverse=True):
            prefix = pair[0][_PREFIX]
            tail = pair[0][_SUFFIX]
            if prefix != current:
                if current and moves != reader.moves:
                    found = reader.first(current + first, after(current))
                    end = current
                    break
                if found is not None:
                    yield found
                found = None
                current = prefix
                seen = 0
            if (seen := seen + 1) > SKIPS_BEFORE_SEEK:
                found = reader.first(prefix + first, after(prefix))
                end = prefix
                break
            if tail >= first:
                found = pair
        else:
            if current and moves != reader.moves:
                found = reader.first(current + first, after(current))
            break
    if found is not None:
        yield found
