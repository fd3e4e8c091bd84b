"""The forms in which a stored field is kept, the choice among them, and their update."""

from itertools import count
from typing import Any

import msgspec
import numpy as np

from faunadb.model.arrays.packed import Packed, packed
from faunadb.model.arrays.scalars import (
    Array,
    Combine,
    Mask,
    Scalars,
    combined,
    narrowed,
    scalars_of,
)
from faunadb.model.arrays.vectors import HEADER_BYTES, matrix_of
from faunadb.model.field_types import CheckTime
from faunadb.model.value_codec import NULL, decode_value, encode_value
from faunadb.model.values import Value

VALUE_BYTES_MAX = 256  # Values that are larger on average are read from the store when needed.
_SPARE_VALUES = 64
_SEARCHED_BYTES_MAX = 32 * 1024  # A larger pool gets a value again, instead of being searched.
_EXTENSION = 0xC7  # The first byte of a reference or a time.
# By its first byte, whether a value is an object, an array, a string or bytes.
_HAS_LENGTH = np.isin(np.arange(256), [*range(0x80, 0xC0), 0xC4, 0xC5, 0xC6, *range(0xD9, 0xE0)])


class Pooled(msgspec.Struct, frozen=True, eq=False, gc=False):
    """Values of any types. That of each row is in `pool`, at the row's place in `codes`.

    After updates, the pool can have a value twice, or one that no row has. It is built again once
    it exceeds `pool_bytes_max`.
    """

    codes: Array
    pool: Packed
    pool_bytes_max: int

    @property
    def size_bytes(self) -> int:
        return self.codes.nbytes + self.pool.size_bytes


class Omitted(msgspec.Struct, frozen=True, eq=False, gc=False):
    """Large values that are not kept. None is a reference.

    `matrix` is set for embeddings, and has a row of codes for each value that is not null.
    """

    nulls: Mask
    matrix: Array | None

    @property
    def size_bytes(self) -> int:
        return self.nulls.nbytes + (0 if self.matrix is None else self.matrix.nbytes)

    def matrix_rows(self) -> Array:
        """Return the row of `matrix` for each value. That of a null has no meaning."""
        return np.cumsum(~self.nulls) - 1


FieldArray = Scalars | Pooled | Omitted


def field_array(values: Packed, check_time: CheckTime) -> FieldArray:
    """Return the form that suits the values of a field."""
    if (scalars := _scalars(values, check_time)) is not None:
        return scalars
    first_bytes = values.first_bytes()
    matrix = matrix_of(values, check_time)
    is_large = len(values.buffer) > VALUE_BYTES_MAX * len(values)
    if matrix is not None or (is_large and _EXTENSION not in first_bytes):
        return Omitted(first_bytes == NULL[0], matrix)
    return _pooled(values, np.arange(len(values)), check_time)


def _scalars(values: Packed, check_time: CheckTime) -> Scalars | None:
    if _HAS_LENGTH[values.first_bytes()].any():
        return None
    parts = []
    for chunk in values.chunks() if values else [range(0)]:
        check_time()
        decoded: Any = decode_value(values.as_array(chunk))
        if (part := scalars_of(decoded)) is None:
            return None
        parts.append(part)
    return parts[0] if len(parts) == 1 else combined(parts, np.concatenate)


def _pooled(values: Packed, places: Array, check_time: CheckTime) -> Pooled:
    """Return the values at `places` with a pool that has each of them once."""
    known: dict[bytes, int] = {}
    codes = np.empty(len(places), np.int32)
    for start in range(0, len(places), 2048):
        check_time()
        encoded = values.encoded(places[start : start + 2048])
        known.update(
            zip([one for one in dict.fromkeys(encoded) if one not in known], count(len(known)))
        )
        codes[start : start + 2048] = list(map(known.__getitem__, encoded))
    pool = packed(list(known))
    return Pooled(narrowed(codes), pool, 2 * len(pool.buffer) + _SPARE_VALUES * VALUE_BYTES_MAX)


def identical_rows(array: FieldArray, value: Value) -> Mask | None:
    """Return which rows have `value` with the same type, or None if that cannot be told quickly.

    The value is an integer, a Boolean, a string or a reference.
    """
    match array:
        case Scalars(kind=kind) if kind is type(value) and (wanted := scalars_of([value])):
            is_equal: Mask = (array.data == wanted.data.item()) & (array.coll == wanted.coll)
            return is_equal if array.nulls is None else is_equal & ~array.nulls
        case Pooled() if (places := array.pool.places_of(encode_value(value))) is not None:
            return np.isin(array.codes, places)
    return None


def has_values(array: FieldArray, rows: Array, encoded: bytes) -> bool:
    """Return True only if the encodings of the values in `rows` together are `encoded`."""
    match array:
        case Scalars():
            return b"".join(map(encode_value, array.select(rows).values())) == encoded
        case Pooled():
            return b"".join(array.pool.encoded(array.codes[rows])) == encoded
    return False


def updated(
    old: FieldArray, new: Packed, splice: Combine, check_time: CheckTime
) -> FieldArray | None:
    """Return the rows that `splice` takes from `old` and `new`, or None if the form changes."""
    match old:
        case Scalars():
            scalars = _scalars(new, check_time)
            return scalars and combined([old, scalars], splice)
        case Pooled():
            return _updated_pool(old, new, splice, check_time)
    first_bytes = new.first_bytes()
    new_nulls = first_bytes == NULL[0]
    nulls = splice([old.nulls, new_nulls])
    if old.matrix is None:
        return None if _EXTENSION in first_bytes else Omitted(nulls, None)
    dimensions = old.matrix.shape[1] - HEADER_BYTES
    if (added := matrix_of(new, check_time, dimensions)) is None:
        return None
    count = len(old.matrix)
    rows = splice([old.matrix_rows(), count + Omitted(new_nulls, added).matrix_rows()])[~nulls]
    return Omitted(nulls, _spliced_matrix(old.matrix, added, rows))


def _spliced_matrix(old: Array, added: Array, rows: Array) -> Array:
    """Return the `rows` of `old` followed by `added`, which has them in order, with one copy."""
    is_added = rows >= len(old)
    if is_added.all():
        return added
    is_in_place = len(rows) == len(old) and (is_added | (rows == np.arange(len(old)))).all()
    if is_in_place and np.array_equal(old[is_added], added):
        return old
    matrix = old.take(rows, axis=0, mode="clip")
    matrix[is_added] = added
    return matrix


def _updated_pool(old: Pooled, new: Packed, splice: Combine, check_time: CheckTime) -> Pooled:
    encoded = new.encoded(np.arange(len(new)))
    known: dict[bytes, int] = {}
    added: list[bytes] = []
    for value in dict.fromkeys(encoded):
        check_time()
        if len(old.pool.buffer) <= _SEARCHED_BYTES_MAX and (places := old.pool.places_of(value)):
            known[value] = places[0]
        else:
            known[value] = len(old.pool) + len(added)
            added.append(value)
    codes = splice([old.codes, narrowed(np.array(list(map(known.__getitem__, encoded)), np.int64))])
    pool = old.pool.extended(added) if added else old.pool
    if len(pool.buffer) > old.pool_bytes_max:
        return _pooled(pool, codes, check_time)
    return Pooled(codes, pool, old.pool_bytes_max)
