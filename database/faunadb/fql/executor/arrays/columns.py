"""Wide columns: the values of one expression for all rows of a wide batch.

A wide column creates FQL values only for the few rows that `take` asks for. Columns are immutable.
"""

from collections.abc import Callable, Hashable, Iterator, Sequence
from functools import partial
from itertools import count, repeat, takewhile
from types import NoneType
from typing import Any, NamedTuple, Protocol, cast

import numpy as np

from faunadb.fql.executor.batches import control
from faunadb.fql.runtime.columns import Column, NeedsRows, Places, Repeated, rows_of
from faunadb.fql.runtime.state import Runtime
from faunadb.model.arrays.scalars import Array, Mask, Scalars, combined, scalars_of
from faunadb.model.values import Date, Time

ROWS_PER_STEP = 64  # for one pass over an array
KNOWN_VALUES_MAX = 16_384  # The results that one place in a function keeps for later batches.
_SCALAR_KINDS = frozenset({NoneType, bool, int, float, Time, Date})
_HASHED_KINDS = frozenset({NoneType, str, int, Time, Date})  # Equal values are identical.
_UNKNOWN = sentinel("_UNKNOWN")
Known = dict[Hashable, dict[Hashable, Any]]  # Results by the `identities` of their operand.


class Wide:
    """One FQL value for each of `size` rows."""

    __slots__ = ("size",)
    size: int

    def select(self, index: Array) -> Wide:
        """Return the rows at `index`."""
        raise NotImplementedError

    def take(self, places: Places) -> Column:
        """Return a few rows as an ordinary column, which is not `Repeated`."""
        raise NotImplementedError

    def scalars(self) -> Scalars | None:
        """Return the values in the form for kernels, if they have it. A `Ref` is a document."""
        return None

    def nulls(self) -> Mask | None:
        """Return whether each value is null, or None if that takes more than a look."""
        return None

    def equal_to(self, text: str) -> Mask | None:  # noqa: ARG002
        """Return whether each value is that string, or None if that takes more than a look."""
        return None

    def joined(self, later: Sequence[Wide]) -> Wide | None:
        """Return these rows followed by those of `later`, or None if that takes their values."""
        arrays = [found for part in (self, *later) if (found := part.scalars())]
        array = combined(arrays, np.concatenate) if len(arrays) > len(later) else None
        return Typed(array) if array and array.kind in _SCALAR_KINDS else None

    def keys(self) -> list[Array]:
        """Return arrays of integers that are all equal only for rows with identical values."""
        return [np.arange(self.size)]

    def identities(self, places: Array) -> tuple[Hashable, list[Any]] | None:  # noqa: ARG002
        """Return a kind and a key for each of some rows, which identify a value in any batch."""
        return None


Operand = Wide | Repeated


class Typed(Wide):
    """Values that have no identity beyond their `Scalars`."""

    __slots__ = ("array",)

    def __init__(self, array: Scalars) -> None:
        self.array = array
        self.size = len(array.data)

    def select(self, index: Array) -> Wide:
        return Typed(self.array.select(index))

    def take(self, places: Places) -> Column:
        return Column(self.array.select(as_index(places)).values())

    def scalars(self) -> Scalars | None:
        return self.array

    def nulls(self) -> Mask | None:
        return np.zeros(self.size, bool) if self.array.nulls is None else self.array.nulls

    def keys(self) -> list[Array]:
        masks = [mask for mask in (self.array.nulls, self.array.ints) if mask is not None]
        return [_bits(self.array.data), *masks]

    def identities(self, places: Array) -> tuple[Hashable, list[Any]] | None:
        array = self.array.select(places)
        if array.ints is not None:
            return None
        found = _bits(array.data).tolist()
        for place in () if array.nulls is None else array.nulls.nonzero()[0].tolist():
            found[place] = None
        return (array.kind, array.coll), found


def _bits(data: Array) -> Array:
    return data.view(np.int64) if data.dtype == np.float64 else data


def booleans(mask: Mask) -> Typed:
    return Typed(Scalars(bool, mask))


class Pool(Protocol):
    """The values to which the codes of a `Coded` column refer."""

    def values(self, codes: Array) -> Column: ...

    def scalars(self) -> Scalars | None: ...

    def codes_of(self, text: str) -> list[int] | None: ...

    def identities(self, codes: Array) -> tuple[Hashable, list[Any]] | None: ...


class Results:
    """A pool of values that have been computed."""

    __slots__ = ("_column",)

    def __init__(self, column: Column) -> None:
        self._column = column

    def values(self, codes: Array) -> Column:
        return self._column.take(codes.tolist())

    def scalars(self) -> Scalars | None:
        is_exact = self._column.kinds() <= _SCALAR_KINDS
        return scalars_of(self._column.values()) if is_exact else None

    def codes_of(self, text: str) -> None:  # noqa: ARG002
        return None

    def identities(self, codes: Array) -> tuple[Hashable, list[Any]] | None:
        kinds = self._column.kinds()
        if kinds <= _HASHED_KINDS:
            return "hashed", self.values(codes).values()
        return ("Boolean", self.values(codes).values()) if kinds <= {bool, NoneType} else None


class Coded(Wide):
    """The values of `pool` at `codes`. The pool may have others, which no function may see."""

    __slots__ = ("codes", "pool")

    def __init__(self, pool: Pool, codes: Array) -> None:
        self.pool = pool
        self.codes = codes
        self.size = len(codes)

    def select(self, index: Array) -> Wide:
        return Coded(self.pool, self.codes.take(index))

    def take(self, places: Places) -> Column:
        return self.pool.values(self.codes[as_index(places)])

    def scalars(self) -> Scalars | None:
        return (found := self.pool.scalars()) and found.select(self.codes)

    def equal_to(self, text: str) -> Mask | None:
        if (codes := self.pool.codes_of(text)) is None:
            return None
        mask = np.zeros(self.size, bool)
        for code in codes:
            mask |= self.codes == code
        return mask

    def joined(self, later: Sequence[Wide]) -> Wide | None:
        if (found := super().joined(later)) is not None:
            return found
        values: list[Any] = []
        codes = []
        for part in (self, *later):
            rows, own = distinct(part.keys())
            if len(rows) > control.BATCH_ROWS or type(part) is not Coded:
                return None
            codes.append(own + len(values))
            values += part.take(rows.tolist()).values()
        is_plain = set(map(type, values)) <= _HASHED_KINDS
        return coded(values, np.concatenate(codes)) if is_plain else None

    def keys(self) -> list[Array]:
        return [self.codes]

    def identities(self, places: Array) -> tuple[Hashable, list[Any]] | None:
        return self.pool.identities(self.codes[places])


def coded(values: list[Any], codes: Array) -> Wide:
    """Return the column that has the value `values[code]` for each code."""
    column = Column(values)
    if column.kinds() == {bool}:
        return booleans(np.array(values).take(codes))
    if column.kinds() <= _HASHED_KINDS and len(set(values)) < len(values):
        numbers = dict(zip(dict.fromkeys(values), count()))
        codes = np.array(list(map(numbers.__getitem__, values))).take(codes)
        column = Column(list(numbers), column.kinds())
    return Coded(Results(column), codes)


class Composite(Wide):
    """An array with the elements `parts` for each row, or an object if there are `names`."""

    __slots__ = ("names", "parts")

    def __init__(self, parts: Sequence[Operand], names: Sequence[str] | None) -> None:
        self.parts = list(map(varying, parts))
        self.names = names
        self.size = parts[0].size

    def select(self, index: Array) -> Wide:
        return Composite([part.select(index) for part in self.parts], self.names)

    def take(self, places: Places) -> Column:
        rows = rows_of([part.take(places) for part in self.parts], len(places))
        if self.names is None:
            return Column(list(map(list, rows)), {list})
        return Column(list(map(dict, map(zip, repeat(self.names), rows))), {dict})

    def nulls(self) -> Mask | None:
        return np.zeros(self.size, bool)

    def joined(self, later: Sequence[Wide]) -> Wide | None:
        shape = self.names, len(self.parts)
        alike = [
            one for one in later if type(one) is Composite and (one.names, len(one.parts)) == shape
        ]
        parts = (
            joined_columns([one.parts for one in (self, *alike)])
            if len(alike) == len(later)
            else None
        )
        return Composite(parts, self.names) if parts else None

    def keys(self) -> list[Array]:
        return [key for part in self.parts for key in part.keys()]  # noqa: SIM118 - not a dict

    def identities(self, places: Array) -> tuple[Hashable, list[Any]] | None:
        found = [identified for part in self.parts if (identified := part.identities(places))]
        if len(found) < len(self.parts):
            return None
        kinds, keys = zip(*found, strict=True)
        return (kinds, self.names and tuple(self.names)), list(zip(*keys, strict=True))


def joined_columns(batches: Sequence[Sequence[Wide]]) -> list[Wide] | None:
    """Return each column with its rows from all batches, or None if one cannot be joined."""
    columns = zip(*batches, strict=True)
    found = list(takewhile(bool, (first.joined(later) for first, *later in columns)))
    return cast("list[Wide]", found) if len(found) == len(batches[0]) else None


def as_index(places: Places | Array) -> Array:
    if type(places) is range:
        return np.arange(places.start, places.stop)
    return np.asarray(places, np.intp)


def varying(column: Operand) -> Wide:
    """Return `column` without the promise that later batches have the same value."""
    if isinstance(column, Wide):
        return column
    return Coded(Results(Column([column.value])), np.zeros(column.size, np.int8))


def selected(column: Operand, index: Array) -> Operand:
    """Return the rows at `index`, which is ascending and does not repeat."""
    if len(index) == column.size:
        return column
    return column.select(index) if isinstance(column, Wide) else Repeated(column.value, len(index))


def charge(rt: Runtime, size: int) -> None:
    """Charge for one pass over `size` rows."""
    rt.charge(1 + size // ROWS_PER_STEP)


def slices(rows: Array) -> Iterator[list[int]]:
    """Divide `rows` into the places of ordinary batches."""
    for start in range(0, len(rows), control.BATCH_ROWS):
        yield rows[start : start + control.BATCH_ROWS].tolist()


class Distinct(NamedTuple):
    """The `rows` at which a combination first appears, and the place of each row's among them."""

    rows: Array
    codes: Array


def distinct(keys: Sequence[Array]) -> Distinct:
    """Return the distinct combinations of the `Wide.keys` of some columns.

    >>> [part.tolist() for part in distinct([np.array([7, -2, 7, 7]), np.array([0, 0, 1, 0])])]
    [[0, 1, 2], [0, 1, 2, 0]]
    """
    size = len(keys[0])
    codes, limit = _dense(keys[0])
    for key in keys[1:]:
        other, width = _dense(key)
        codes, limit = _dense(codes * width + other)
    first = np.full(limit, size)
    first[codes[::-1]] = np.arange(size - 1, -1, -1)  # The last assignment to a place remains.
    rows = np.sort(first[first < size])
    first[codes[rows]] = np.arange(len(rows))
    return Distinct(rows, first.take(codes))


def _dense(key: Array) -> tuple[Array, int]:
    """Return numbers from 0 that are equal where `key` is, and a limit that they are below."""
    low, high = int(key.min()), int(key.max())
    if high - low < 4 * len(key):
        numbers = key.astype(np.intp, copy=False)
        return numbers - low if low else numbers, high - low + 1
    order = key.argsort()
    ordered = key.take(order)
    numbers = np.zeros(len(key), np.intp)
    numbers[order[1:]] = (ordered[1:] != ordered[:-1]).cumsum()
    return numbers, int(numbers[order[-1]]) + 1


def once_each(
    rt: Runtime,
    inputs: Sequence[Operand],
    apply: Callable[[list[int]], Column],
    known: Known | None,
) -> Operand:
    """Return the results of `apply`, which gets only one of the rows with the same `inputs`.

    `known` keeps the results for later batches.
    """
    size = inputs[0].size
    wide = [column for column in inputs if isinstance(column, Wide)]
    if not wide:
        found = apply([0])
        value = Repeated(found.values()[0], size)
        return value if type(found) is Repeated else varying(value)
    keys = [key for column in wide for key in column.keys()]  # noqa: SIM118 - not a dict
    charge(rt, size * len(keys))
    rows, codes = distinct(keys)
    return coded(results_of(rt, wide[0], rows, apply, known if len(wide) == 1 else None), codes)


def results_of(
    rt: Runtime,
    column: Wide,
    rows: Array,
    apply: Callable[[list[int]], Column],
    known: Known | None,
) -> list[Any]:
    """Return the result of `apply` for each of `rows`, or the `known` one for its value."""
    if known is None or len(rows) > KNOWN_VALUES_MAX or not (identified := column.identities(rows)):
        return _applied(apply, rows)
    kind, identities = identified
    rt.charge(len(rows) >> 3)
    results = known.setdefault(kind, {})
    values = list(map(results.get, identities, repeat(_UNKNOWN)))
    if missing := [place for place, value in enumerate(values) if value is _UNKNOWN]:
        has_room = len(results) < KNOWN_VALUES_MAX
        for place, value in zip(missing, _applied(apply, rows[missing]), strict=True):
            values[place] = value
            if has_room:
                results[identities[place]] = value
    return values


def by_slices(size: int, apply: Callable[[list[int]], Column]) -> Wide:
    """Return the results of `apply` for all rows."""
    rows = np.arange(size)
    return coded(_applied(apply, rows), rows)


def _applied(apply: Callable[[list[int]], Column], rows: Array) -> list[Any]:
    values: list[Any] = []
    for places in slices(rows):
        values += apply(places).values()
    return values


def merged(rt: Runtime, size: int, parts: Sequence[tuple[Array, Operand]]) -> Wide:
    """Return a column that has each part at its places, and null in all other rows."""
    charge(rt, size)
    if parts and len(parts[0][0]) == size:
        return varying(parts[0][1])
    places = [index for index, _ in parts]
    columns = [varying(part) for _, part in parts]
    if sum(map(len, places)) < size:
        is_null = np.ones(size, bool)
        for index in places:
            is_null[index] = False
        places.append(is_null.nonzero()[0])
        columns.append(varying(Repeated(None, len(places[-1]))))
    scatter = partial(_scattered, size, places)
    arrays = [column.scalars() for column in columns]
    plain = [one for one in arrays if one is not None and one.kind in _SCALAR_KINDS]
    if len(plain) == len(arrays) and (array := combined(plain, scatter)):
        return Typed(array)
    values: list[Any] = []
    codes = []
    for column in columns:
        rows, own = distinct(column.keys())
        codes.append(own + len(values))
        for some in slices(rows):
            rt.charge(len(some))
            values += column.take(some).values()
    return coded(values, scatter(codes))


def _scattered(size: int, places: list[Array], parts: list[Array]) -> Array:
    found = np.empty(size, np.result_type(*parts))
    for index, part in zip(places, parts, strict=True):
        found[index] = part
    return found


def truth(column: Operand, *, allows_null: bool = False) -> Mask:
    """Return whether each value is true. Any type but Boolean is an error."""
    array = varying(column).scalars()
    if array is None or array.kind not in (bool, NoneType):
        raise NeedsRows
    if not allows_null and array.nulls is not None and array.nulls.any():
        raise NeedsRows
    return array.data.astype(bool, copy=False)
