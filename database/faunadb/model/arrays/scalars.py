"""Values of one type that fit in a machine word each, and may be null."""

from collections.abc import Callable, Sequence
from itertools import repeat
from operator import attrgetter, is_
from types import NoneType
from typing import Any

import msgspec
import numpy as np
from numpy.typing import NDArray

from faunadb.model.values import Date, Ref, Time, Value

EXACT_MAX = 2**53  # A Double is exact for each integer below this.
Array = NDArray[Any]
Mask = NDArray[np.bool_]
Index = slice | NDArray[np.intp]
Combine = Callable[[list[Array]], Array]  # It arranges the rows of several arrays in one.
_NUMBER_OF = {Time: attrgetter("_key"), Date: attrgetter("_key"), Ref: attrgetter("id")}
_INTEGER_TYPES = (np.int8, np.int16, np.int32)


class Scalars(msgspec.Struct, frozen=True, eq=False, gc=False):
    """Values of the type `kind`, which is `NoneType` only if all are null.

    `data` has each number or Boolean, the nanoseconds of a time, the days of a date, or the ID of a
    reference into `coll`. It has 0 where `nulls` is set. Doubles can be mixed with integers below
    `EXACT_MAX`, which `ints` then marks.
    """

    kind: type
    data: Array
    nulls: Mask | None = None
    ints: Mask | None = None
    coll: int = 0

    @property
    def size_bytes(self) -> int:
        return sum(one.nbytes for one in (self.data, self.nulls, self.ints) if one is not None)

    def select(self, index: Index) -> Scalars:
        nulls = None if self.nulls is None else self.nulls[index]
        ints = None if self.ints is None else self.ints[index]
        return Scalars(self.kind, self.data[index], nulls, ints, self.coll)

    def values(self) -> list[Any]:
        found: list[Any] = self.data.tolist()
        if self.kind is Ref:
            found = list(map(Ref, repeat(self.coll), found))
        elif self.kind in _NUMBER_OF:
            found = list(map(self.kind, found))
        for place in () if self.ints is None else self.ints.nonzero()[0].tolist():
            found[place] = int(found[place])
        for place in () if self.nulls is None else self.nulls.nonzero()[0].tolist():
            found[place] = None
        return found


def scalars_of(values: list[Value]) -> Scalars | None:
    """Return `values` in this form, or None if it cannot hold them exactly.

    >>> scalars_of([1, None, 2.5]).values(), scalars_of([1, True]), scalars_of([0.5, 2**53 + 1])
    ([1, None, 2.5], None, None)
    """
    kinds = set(map(type, values))
    nulls = None
    if NoneType in kinds:
        kinds.remove(NoneType)
        nulls = np.fromiter(map(is_, values, repeat(None)), bool, len(values))
        values = [value for value in values if value is not None]
    if (found := _present(values, kinds)) is None or nulls is None:
        return found
    data = np.zeros(len(nulls), found.data.dtype)
    data[~nulls] = found.data
    ints = None
    if found.ints is not None:
        ints = np.zeros(len(nulls), bool)
        ints[~nulls] = found.ints
    return Scalars(found.kind, data, nulls, ints, found.coll)


def _present(values: list[Any], kinds: set[type]) -> Scalars | None:
    if kinds == {int, float}:
        ints = np.fromiter(map(is_, map(type, values), repeat(int)), bool, len(values))
        data = np.array(values, np.float64)
        return Scalars(float, data, None, ints) if magnitude(data[ints]) < EXACT_MAX else None
    kind, *others = kinds or [NoneType]
    colls = set(map(attrgetter("coll"), values)) if kinds == {Ref} else {0}
    if others or len(colls) > 1 or kind not in (NoneType, bool, int, float, *_NUMBER_OF):
        return None
    if kind is bool or kind is float:
        return Scalars(kind, np.array(values, kind))
    try:
        data = np.array(
            list(map(_NUMBER_OF[kind], values)) if kind in _NUMBER_OF else values, np.int64
        )
    except OverflowError:  # a time before 1678 or after 2261
        return None
    return Scalars(kind, narrowed(data), coll=colls.pop())


def magnitude(data: Array) -> float:
    """Return the greatest absolute value of numbers, exactly."""
    return max(data.max(initial=0).item(), -data.min(initial=0).item())  # type: ignore[no-any-return]


def narrowed(data: Array) -> Array:
    """Return integers in the smallest signed type that holds them."""
    largest = magnitude(data)
    fitting = (kind for kind in _INTEGER_TYPES if largest < 1 << 8 * kind().itemsize - 1)
    return data.astype(next(fitting, np.int64), copy=False)


def combined(parts: Sequence[Scalars], combine: Combine) -> Scalars | None:
    """Return the rows of `parts` in one array, or None if their types differ too much."""
    typed = [part for part in parts if part.kind is not NoneType] or parts[:1]
    kinds = {part.kind for part in typed}
    has_ints = kinds == {int, float} or any(part.ints is not None for part in typed)
    if has_ints:
        integers = (part.data for part in typed if part.kind is int)
        if not kinds <= {int, float} or max(map(magnitude, integers), default=0) >= EXACT_MAX:
            return None
    elif len({(part.kind, part.coll) for part in typed}) > 1:
        return None
    dtype = np.result_type(*[part.data for part in typed])
    data = combine([part.data.astype(dtype, copy=False) for part in parts])
    nulls = ints = None
    if any(part.nulls is not None for part in parts):
        nulls = combine([_mask(part, part.nulls, is_set=False) for part in parts])
    if has_ints:
        ints = combine([_mask(part, part.ints, is_set=part.kind is int) for part in parts])
    return Scalars(float if has_ints else typed[0].kind, data, nulls, ints, typed[0].coll)


def _mask(part: Scalars, known: Mask | None, *, is_set: bool) -> Mask:
    if known is not None:
        return known
    if is_set and part.nulls is not None:
        return ~part.nulls
    return np.full(len(part.data), is_set)
