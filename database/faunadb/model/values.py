"""The values that a document can store, and their Python representations.

    Null Boolean Int Long Double String Bytes   None bool int int/Long float str bytes
    Array Object                                list dict (never modified in place)
    Time Date UUID                              Time Date Uuid
    a reference to a document                   Ref

An `int` is an Int if it fits in 32 bits, and a Long otherwise. The class `Long` marks a small
number that has the type Long, such as the result of `"1".parseLong()`. It is stored as a plain
`int`.

`TransactionTime` is a placeholder for the timestamp of the running transaction, which the leader
assigns when it appends the log entry.

Note: in Python, `True == 1` and `1 == 1.0`. Compare values with FQL's comparison functions.
"""

import math
import re
from collections.abc import Sequence
from typing import Any, Final, Self

INT_MIN, INT_MAX = -(2**31), 2**31 - 1
LONG_MIN, LONG_MAX = -(2**63), 2**63 - 1
_SURROGATES = re.compile("[\ud800-\udfff]")


def utf16_length(text: str) -> int:
    """Return the length of `text` in UTF-16 code units."""
    return len(text) if text.isascii() else len(text.encode("utf-16-le", "surrogatepass")) // 2


def replace_surrogates(text: str) -> str:
    """Replace each unpaired surrogate with `?`, as Fauna does, so that `text` can be encoded."""
    return text if text.isascii() else _SURROGATES.sub("?", text)


class Long(int):
    """An integer that has the FQL type Long even if it fits in 32 bits."""

    __slots__ = ()


class _Scalar:
    """The base of immutable, ordered wrapper types that are equal only within the same type.

    These are not msgspec structs, because msgspec would encode a struct as a map without calling
    the codec's extension hook.
    """

    __slots__ = ("_key",)
    _key: Any

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and bool(self._key == other._key)

    def __hash__(self) -> int:
        return hash((type(self).__name__, self._key))

    def __lt__(self, other: Self) -> bool:
        return bool(self._key < other._key)

    def __le__(self, other: Self) -> bool:
        return bool(self._key <= other._key)

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self._key!r})"


class Time(_Scalar):
    """A point in time, in nanoseconds since 1970 UTC. Only the text format limits its range."""

    __slots__ = ()

    def __init__(self, nanos: int) -> None:
        self._key = nanos

    @classmethod
    def from_micros(cls, micros: int) -> Time:
        return cls(micros * 1000)

    @property
    def nanos(self) -> int:
        return int(self._key)

    @property
    def micros(self) -> int:
        """The time in microseconds, rounded down."""
        return int(self._key // 1000)


class Date(_Scalar):
    """A calendar day: days since 1970-01-01 in the proleptic Gregorian calendar."""

    __slots__ = ()

    def __init__(self, days: int) -> None:
        self._key = days

    @property
    def days(self) -> int:
        return int(self._key)


class Uuid(_Scalar):
    """A 16-byte UUID."""

    __slots__ = ()

    def __init__(self, raw: bytes) -> None:
        assert len(raw) == 16
        self._key = raw

    @property
    def raw(self) -> bytes:
        return bytes(self._key)

    @property
    def text(self) -> str:
        """Return the canonical form: 32 lowercase hexadecimal digits in five groups."""
        digits = self.raw.hex()
        return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"


class Ref(_Scalar):
    """A reference to a document by collection ID and document ID. The document may not exist."""

    __slots__ = ("coll", "id")

    def __init__(self, coll: int, doc_id: int) -> None:
        self.coll: Final = int(coll)
        self.id: Final = int(doc_id)
        self._key = (coll, doc_id)


class TransactionTime(_Scalar):
    """A placeholder for the timestamp of the running transaction."""

    __slots__ = ()

    def __init__(self) -> None:
        self._key = 0


TRANSACTION_TIME = TransactionTime()

Value = (
    bool
    | int
    | float
    | str
    | bytes
    | list["Value"]
    | dict[str, "Value"]
    | Time
    | Date
    | Uuid
    | Ref
    | TransactionTime
    | None
)
Fields = dict[str, Value]


def resolved(value: Value, time: Value) -> Value:
    """Return `value` with every `TransactionTime` replaced by `time`."""
    if isinstance(value, TransactionTime):
        return time
    if isinstance(value, dict):
        return {key: resolved(item, time) for key, item in value.items()}
    if isinstance(value, list):
        return [resolved(item, time) for item in value]
    return value


def equal_numbers(number: float) -> tuple[float, ...]:
    """Return the storable numbers that equal `number`, with the integer first if there is one.

    >>> equal_numbers(1.0), equal_numbers(0), equal_numbers(2**53 + 1), equal_numbers(2.0**63)
    ((1, 1.0), (0, 0.0, -0.0), (9007199254740993,), (9.223372036854776e+18,))
    """
    if not number:
        return 0, 0.0, -0.0
    if math.isnan(number):
        return math.nan, -math.nan
    if not (number.is_integer() and LONG_MIN <= number <= LONG_MAX):
        return (number,)
    return (int(number), float(number)) if float(number) == number else (int(number),)


def flattened(items: list[Value]) -> list[Value]:
    """Return the elements of an array, with each nested array replaced by its own elements."""
    if list not in map(type, items):
        return items
    found: list[Value] = []
    pending = items[::-1]
    while pending:
        item = pending.pop()
        if isinstance(item, list):
            pending += reversed(item)
        else:
            found.append(item)
    return found


def nested_values(values: Sequence[Value]) -> list[Value]:
    """Return `values`, followed by the elements and field values inside them at any depth."""
    found = list(values)
    for value in found:
        if type(value) is list:
            found += value
        elif type(value) is dict:
            found += value.values()
    return found
