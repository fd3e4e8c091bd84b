"""Cursors for event feeds and streams: the Base64 encoding of the CBOR array [time, ordinal].

Note: a cursor is only a position and grants no access, so it is not authenticated. Privileges come
from the secret, and the event source from its token.
"""

import base64
import binascii

from faunadb.errors import Malformed

_UINT64 = 0x1B  # The CBOR header for an unsigned integer in the next eight bytes.
_SMALL_MAX = 23
_WIDTHS = {0x18: 1, 0x19: 2, 0x1A: 4, _UINT64: 8}
_CHARS_MAX = 64


def encode_position(ts: int, ordinal: int) -> str:
    """Return the cursor after event `ordinal` of the transaction at `ts` (microseconds)."""
    return base64.b64encode(b"\x82" + _integer(ts) + _integer(ordinal)).decode()


def decode_position(text: str) -> tuple[int, int]:
    """Return (timestamp in microseconds, ordinal). Raises `Malformed`."""
    if len(text) > _CHARS_MAX:
        raise Malformed(f"the event cursor is longer than {_CHARS_MAX} characters")
    try:
        raw = base64.b64decode(text, validate=True)
    except (binascii.Error, ValueError) as error:
        raise Malformed("the event cursor is not valid Base64") from error
    if raw[:1] != b"\x82":
        raise Malformed("the event cursor is not a CBOR array of two elements")
    ts, rest = _read(raw[1:])
    ordinal, rest = _read(rest)
    if rest or max(ts, ordinal) >= 2**63:
        raise Malformed("the event cursor has trailing bytes or an integer out of range")
    return ts, ordinal


def _integer(value: int) -> bytes:
    if value <= _SMALL_MAX:
        return bytes((value,))
    return bytes((_UINT64,)) + value.to_bytes(8, "big")


def _read(raw: bytes) -> tuple[int, bytes]:
    if not raw:
        raise Malformed("the event cursor is truncated")
    if raw[0] <= _SMALL_MAX:
        return raw[0], raw[1:]
    width = _WIDTHS.get(raw[0], 0)
    if not width or len(raw) <= width:
        raise Malformed("the event cursor does not contain a complete unsigned integer")
    return int.from_bytes(raw[1 : 1 + width], "big"), raw[1 + width :]
