"""Comparisons, arithmetic and the parts of times, on whole arrays.

Each function returns None where NumPy's result could differ from that of FQL.
"""

from bisect import bisect_left
from collections.abc import Callable, Hashable
from datetime import tzinfo
from types import NoneType
from typing import Any

import numpy as np

from faunadb.fql.executor.arrays.columns import Operand, Typed, Wide, distinct
from faunadb.fql.runtime.columns import Column, Places, Repeated
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc
from faunadb.fql.runtime.zones import parse_zone
from faunadb.model.arrays.scalars import EXACT_MAX, Array, Mask, Scalars, magnitude, scalars_of
from faunadb.model.schema import USER_COLLECTION_MIN
from faunadb.model.values import LONG_MAX, Long, Ref, Time
from faunadb.model.zones import utc_offset_s

COMPARISONS: dict[str, Callable[[Any, Any], Array]] = {
    "==": np.equal, "!=": np.not_equal,
    "<": np.less, "<=": np.less_equal, ">": np.greater, ">=": np.greater_equal,
}  # fmt: skip
ARITHMETIC: dict[str, Callable[..., Array]] = {
    "+": np.add, "-": np.subtract, "*": np.multiply, "/": np.divide, "%": np.fmod,
}  # fmt: skip
ROUNDINGS = {"floor": np.floor, "ceil": np.ceil}  # the functions of `Math`
ZONE_DAYS_MAX = 2048  # The days in one batch for which the offset of a zone is looked up.
_NUMBERS = frozenset({int, float})
_SECOND_NS, _DAY_S = 10**9, 86_400
# The seconds of the unit that decides a part of a time, and how many of them repeat, or 0.
_TIME_PARTS = {
    **dict.fromkeys(("year", "month", "dayOfMonth", "dayOfWeek", "dayOfYear"), (_DAY_S, 0)),
    "hour": (3600, 24), "minute": (60, 60), "second": (1, 60),
}  # fmt: skip
Offsets = tuple[int, int, int]  # In one day: the first offset, a second, and the offset from then.
_ZONE_ARGUMENT = {"toDate": 0, "startOf": 1}  # These methods depend only on the local day or hour.


def operand(column: Operand) -> Scalars | None:
    """Return the operand of a kernel. A constant has a single row."""
    if isinstance(column, Wide):
        return column.scalars()
    value = column.value
    if type(value) is Doc:
        return scalars_of([Ref(value.coll, value.id)]) if value.name is None else None
    return scalars_of([int(value) if type(value) is Long else value])


def compared(name: str, left: Scalars, right: Scalars) -> Mask | None:
    """Return the results of a comparison. Those of the rows with a null are undefined."""
    if left.kind in _NUMBERS and right.kind in _NUMBERS:
        is_exact = float not in (left.kind, right.kind) or all(map(_is_exact_double, (left, right)))
    elif left.kind is Ref:
        is_exact = left.coll == right.coll >= USER_COLLECTION_MIN and name in ("==", "!=")
    else:
        is_exact = left.kind is right.kind is not NoneType
    if not is_exact:
        return None
    # NumPy compares an array fastest with a Python number, and does so exactly.
    first, second = (one.data if len(one.data) > 1 else one.data.item() for one in (left, right))
    return np.atleast_1d(COMPARISONS[name](first, second))


def _is_exact_double(array: Scalars) -> bool:
    """Return whether NumPy compares the numbers with Doubles as FQL does, which orders NaN."""
    if array.kind is int:
        return magnitude(array.data) < EXACT_MAX
    return not np.isnan(array.data).any()


def calculated(name: str, left: Scalars, right: Scalars) -> Scalars | None:
    """Return the results of an arithmetic operator."""
    if not all(map(is_number, (left, right))):
        return None
    if left.kind is int and right.kind is int:
        data = _integer_results(name, left.data, right.data)
        return None if data is None else Scalars(int, data)
    with np.errstate(all="ignore"):
        data = ARITHMETIC[name](left.data, right.data, dtype=np.float64)
    if np.isnan(data).any():  # Its sign depends on the processor.
        return None
    masks = [one.ints if one.kind is float else np.ones(1, bool) for one in (left, right)]
    if masks[0] is None or masks[1] is None:
        return Scalars(float, data)
    ints = masks[0] & masks[1]
    places = ints.nonzero()[0]
    operands = [one.data[places] if len(one.data) > 1 else one.data for one in (left, right)]
    exact = _integer_results(name, *operands) if len(places) else places
    if exact is None or magnitude(exact) >= EXACT_MAX:
        return None
    data[places] = exact
    return Scalars(float, data, None, ints)


def is_number(array: Scalars) -> bool:
    """Return whether every value is a number."""
    return array.kind in _NUMBERS and (array.nulls is None or not array.nulls.any())


def _integer_results(name: str, left: Array, right: Array) -> Array | None:
    left, right = left.astype(np.int64, copy=False), right.astype(np.int64, copy=False)
    first, second = magnitude(left), magnitude(right)
    if (first * second if name == "*" else first + second) > LONG_MAX:
        return None
    if name not in ("/", "%"):
        return ARITHMETIC[name](left, right)
    if not right.all():
        return None
    quotient = np.abs(left) // (np.abs(right) if len(right) > 1 else abs(right.item()))
    quotient = np.where((left < 0) == (right < 0), quotient, -quotient)
    return quotient if name == "/" else left - quotient * right


def rounded(name: str, array: Scalars) -> Wide | None:
    """Return the results of one of `ROUNDINGS` for Doubles."""
    if array.kind is not float or not is_number(array) or np.isnan(array.data).any():
        return None
    return Typed(Scalars(float, ROUNDINGS[name](array.data), None, array.ints))


class _Alike(Wide):
    """The values of `column`. Those with the same `key` give one member the same result."""

    __slots__ = ("_column", "_key")

    def __init__(self, column: Wide, key: Array) -> None:
        self._column = column
        self._key = key
        self.size = column.size

    def take(self, places: Places) -> Column:
        return self._column.take(places)

    def keys(self) -> list[Array]:
        return [self._key]

    def identities(self, places: Array) -> tuple[Hashable, list[Any]] | None:
        return "alike", self._key[places].tolist()


def for_part(column: Operand, name: str) -> Operand:
    """Return `column` with the times as identical that have the same field `name`."""
    if name not in _TIME_PARTS or (nanos := _times(column)) is None:
        return column
    unit_s, period = _TIME_PARTS[name]
    key = nanos // (unit_s * _SECOND_NS)
    assert isinstance(column, Wide)
    return _Alike(column, key - key // period * period if period else key)


def for_method(
    rt: Runtime, column: Operand, name: str, arguments: list[Operand], known: dict[int, Offsets]
) -> Operand:
    """Return `column` with the times as identical for which the method has the same result.

    `known` keeps the offsets of its zone for later batches, by day.
    """
    fixed = [one.value for one in arguments if type(one) is Repeated]
    if name not in _ZONE_ARGUMENT or len(fixed) < len(arguments):
        return column
    zone, *_ = fixed[_ZONE_ARGUMENT[name] :] or ["UTC"]
    if type(zone) is not str or (nanos := _times(column)) is None:
        return column
    local_s = seconds = nanos // _SECOND_NS
    if zone != "UTC":
        if (offsets := _offsets_s(rt, zone, seconds, known)) is None:
            return column
        local_s = seconds + offsets
    assert isinstance(column, Wide)
    is_hourly = name == "startOf" and fixed[:1] == ["hour"]
    return _Alike(column, seconds - local_s % 3600 if is_hourly else local_s // _DAY_S)


def _times(column: Operand) -> Array | None:
    array = column.array if type(column) is Typed else None
    if array is None or array.kind is not Time or (array.nulls is not None and array.nulls.any()):
        return None
    return array.data.astype(np.int64, copy=False)


def _offsets_s(rt: Runtime, name: str, seconds: Array, known: dict[int, Offsets]) -> Array | None:
    """Return the offset of a zone at each time."""
    zone = parse_zone(rt, name)
    days = seconds // _DAY_S
    rows, codes = distinct([days])
    if len(rows) > ZONE_DAYS_MAX:
        return None
    for day in (present := days[rows].tolist()):
        if day not in known:
            rt.charge(2)
            known[day] = _offsets_of_day(zone, day)
    table = np.array(list(map(known.__getitem__, present)), np.int64)
    before, change, after = table[:, 0], table[:, 1], table[:, 2]
    if (before == after).all():
        return before.take(codes)
    return np.where(seconds < change.take(codes), before.take(codes), after.take(codes))


def _offsets_of_day(zone: tzinfo, day: int) -> Offsets:
    """Return the offsets in a day of UTC. No zone changes its offset twice within a day."""
    day_s = range(day * _DAY_S, (day + 1) * _DAY_S)
    before, after = utc_offset_s(zone, day_s[0]), utc_offset_s(zone, day_s[-1])
    if before == after:
        return before, 0, after
    changed = bisect_left(day_s, 1, key=lambda second: utc_offset_s(zone, second) != before)
    return before, day_s[changed], after
