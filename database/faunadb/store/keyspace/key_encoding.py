"""Order-preserving encoding of values for index keys.

    numbers by value < bytes < strings < arrays < objects < references < times < dates
    < UUIDs < false < true < null

Numbers compare by value across Int, Long and Double. -0.0 sorts just before 0, and NaN after all
other numbers. Arrays compare element by element, objects field by field in byte order of the names,
and strings by collation. Descending order inverts every byte of a value's key.

Invariants: no key is a prefix of another, so keys can be concatenated. Every key starts with a byte
above 01, the terminator of arrays and objects.

Note: these keys determine only the order and cannot be decoded. For example, 1 and 1.0 have the
same key. The actual values are stored in the entry's payload, and terms are compared with
`keys.terms_prefix`.
"""

import struct
from collections.abc import Callable, Iterable
from typing import Any

from faunadb.model.collation import StringKey, code_unit_key, escaped, string_key
from faunadb.model.values import Date, Long, Ref, Time, TransactionTime, Uuid, Value

_NUMBER = b"\x10"
_BYTES = b"\x18"
_STRING = b"\x20"
_ARRAY = b"\x28"
_OBJECT = b"\x30"
_REF = b"\x38"
_TIME = b"\x40"
_DATE = b"\x48"
_UUID = b"\x50"
_FALSE = b"\x58"
_TRUE = b"\x59"
NULL = b"\xf0"
_NAN = _NUMBER + b"\xff" * 10
END = b"\x01"
DEPTH_MAX = 250  # Low enough that decoding fits on the stack of a deeply nested query.
_NESTING = (dict, list)

_DOUBLE, _BITS, _NUMBER_KEY = struct.Struct(">d"), struct.Struct(">Q"), struct.Struct(">cQH")
_REF_KEY, _TIME_KEY = struct.Struct(">IQ"), struct.Struct(">QI")
_SIGN, _ALL = 1 << 63, (1 << 64) - 1
_REST_ZERO = 0x8000
_NANOS = 1_000_000_000
_INVERT = bytes(255 - byte for byte in range(256))


def order_key(value: Value, *, descending: bool = False) -> bytes:
    """Return the sort key of `value`, which must not contain a `TransactionTime`."""
    encode = _ENCODERS.get(type(value))
    assert encode is not None, f"{type(value).__name__} has no sort key; resolve it first"
    key = encode(value)
    return key.translate(_INVERT) if descending else key


def order_keys(values: Iterable[Value], descending: Iterable[bool]) -> bytes:
    """Return the concatenated sort keys of `values`, each in its own direction."""
    keys = b""
    for value, down in zip(values, descending):  # noqa: B905 - a keyword makes `zip` slow
        keys += order_key(value, descending=down)
    return keys


def in_code_units(values: Iterable[Value]) -> list[Value]:
    """Return `values` with each string replaced, so that it sorts by code unit."""
    return [code_unit_key(value) if type(value) is str else value for value in values]


def strings_range(*, descending: bool) -> tuple[bytes, bytes]:
    """Return the [start, end) range of the sort keys of all strings."""
    start = _STRING.translate(_INVERT) if descending else _STRING
    return start, bytes((start[0] + 1,))


def array_prefix(value: list[Value], *, descending: bool) -> bytes:
    """Return the common key prefix of all arrays that start with the elements of `value`."""
    key = _array(value)[:-1]
    return key.translate(_INVERT) if descending else key


def has_transaction_time(value: Value) -> bool:
    """Return True if `value` contains a `TransactionTime` at any depth."""
    if isinstance(value, dict):
        return any(map(has_transaction_time, value.values()))
    if isinstance(value, list):
        return any(map(has_transaction_time, value))
    return isinstance(value, TransactionTime)


def nesting_depth(value: Value) -> int:
    """Return the nesting depth of arrays and objects, which is 0 for a scalar."""
    if not isinstance(value, _NESTING):
        return 0
    deepest = 0
    for item in value.values() if isinstance(value, dict) else value:
        if type(item) in _NESTING:
            deepest = max(deepest, nesting_depth(item))
    return 1 + deepest


def _number(near: float, rest: int) -> bytes:
    (bits,) = _BITS.unpack(_DOUBLE.pack(near))
    return _NUMBER_KEY.pack(_NUMBER, _ALL ^ bits if bits >= _SIGN else bits + _SIGN, rest)


def _integer(value: int) -> bytes:
    near = float(value)
    # The nearest double is within 512 of a 64-bit integer, so the difference fits in two bytes.
    return _number(near, _REST_ZERO + value - int(near))


def _float(value: float) -> bytes:
    return _NAN if value != value else _number(value, _REST_ZERO)  # noqa: PLR0124 - true for NaN


def _array(value: list[Value]) -> bytes:
    return _ARRAY + b"".join([order_key(item) for item in value]) + END


def _object(value: dict[str, Value]) -> bytes:
    parts = [_OBJECT]
    for name in sorted(value, key=lambda name: name.encode("utf-8", "surrogatepass")):
        # Prefix each name with 03, so that it cannot be confused with the terminator 01.
        parts.append(b"\x03" + escaped(name.encode("utf-8", "surrogatepass")))
        parts.append(order_key(value[name]))
    parts.append(END)
    return b"".join(parts)


def _time(value: Time) -> bytes:
    seconds, nanos = divmod(value.nanos, _NANOS)
    return _TIME + _TIME_KEY.pack(seconds + _SIGN, nanos)


_ENCODERS: dict[type, Callable[[Any], bytes]] = {
    int: _integer,
    Long: _integer,
    float: _float,
    bytes: lambda value: _BYTES + escaped(value),
    str: lambda value: _STRING + string_key(value),
    StringKey: _STRING.__add__,
    list: _array,
    dict: _object,
    # The mask handles the ID -1, which refers to no document.
    Ref: lambda value: _REF + _REF_KEY.pack(value.coll, value.id & _ALL),
    Time: _time,
    Date: lambda value: _DATE + _BITS.pack(value.days + _SIGN),
    Uuid: lambda value: _UUID + value.raw,
    bool: lambda value: _TRUE if value else _FALSE,
    type(None): lambda _: NULL,
}
