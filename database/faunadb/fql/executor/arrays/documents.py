"""The documents of a cached block as a wide column, and their fields."""

from collections.abc import Hashable, Sequence
from typing import Any

import numpy as np

from faunadb.fql.executor.arrays.columns import Coded, Typed, Wide, as_index
from faunadb.fql.executor.batches.documents import Scanned, converted
from faunadb.fql.executor.scans import Scan
from faunadb.fql.runtime.budget import READ_STEPS, STEP_BYTES
from faunadb.fql.runtime.columns import Column, NeedsRows, Places
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Id
from faunadb.fql.runtime.view import CachedBlock
from faunadb.model.arrays.fields import VALUE_BYTES_MAX, Omitted, Pooled
from faunadb.model.arrays.packed import Packed
from faunadb.model.arrays.scalars import Array, Index, Mask, Scalars, combined
from faunadb.model.value_codec import encode_value
from faunadb.model.values import Ref, Value


class Rows(Wide):
    """The documents at `index` of the arrays of `block`. The other fields are as in `Scanned`."""

    __slots__ = ("at", "author", "block", "index", "scan")

    def __init__(
        self, scan: Scan, block: CachedBlock, index: Index, at: int | None, author: Context | None
    ) -> None:
        self.scan = scan
        self.block = block
        self.index = index
        self.at = at
        self.author = author
        self.size = index.stop - index.start if isinstance(index, slice) else len(index)

    def rows_at(self, places: Places | Array) -> Array:
        """Return the rows of the block's arrays at some places of this column."""
        if isinstance(self.index, slice):
            return as_index(places) + self.index.start if self.index.start else as_index(places)
        return self.index.take(as_index(places))

    def ids_at(self, places: Places) -> list[int]:
        found: list[int] = self.block.id_array()[self.rows_at(places)].tolist()
        return found

    def select(self, index: Array) -> Rows:
        return Rows(self.scan, self.block, self.rows_at(index), self.at, self.author)

    def take(self, places: Places) -> Scanned:
        own = (self.rows_at(places) - self.block.start).tolist()
        return Scanned(self.scan, self.block, own, self.at, self.author)

    def for_predicate(self) -> Rows:
        return Rows(self.scan, self.block, self.index, None, None)

    def field(self, rt: Runtime, name: str) -> Wide:
        """Return the stored field `name`, which the current context must be able to read."""
        array = self.block.array(name)
        origin = Origin(rt, self.at)
        if isinstance(array, Pooled):
            return Coded(_StoredPool(origin, self.block, array.pool), array.codes[self.index])
        if isinstance(array, Omitted):
            return Unread(origin, self, name, array)
        scalars = array.select(self.index)
        return _References(origin, scalars) if array.kind is Ref else Typed(scalars)


class Origin:
    """Converts stored values later, as it would have been done when their field was read."""

    __slots__ = ("_at", "context", "rt")

    def __init__(self, rt: Runtime, at: int | None) -> None:
        self.rt = rt
        self.context = rt.context
        self._at = at

    def is_like(self, other: Origin) -> bool:
        return self.context is other.context and self._at is other._at

    def converted(self, stored: list[Value]) -> Column:
        return self.rt.run_as(self.context, converted, self.rt, stored, self._at)


class Ids(Wide):
    """The IDs of documents."""

    __slots__ = ("array",)

    def __init__(self, array: Array) -> None:
        self.array = array
        self.size = len(array)

    def ids_at(self, places: Places) -> list[int]:
        found: list[int] = self.array[as_index(places)].tolist()
        return found

    def select(self, index: Array) -> Ids:
        return Ids(self.array[index])

    def take(self, places: Places) -> Column:
        return Column(list(map(Id, self.ids_at(places))), {Id})

    def nulls(self) -> Mask | None:
        return np.zeros(self.size, bool)


class _References(Typed):
    __slots__ = ("_origin",)

    def __init__(self, origin: Origin, array: Scalars) -> None:
        super().__init__(array)
        self._origin = origin

    def select(self, index: Array) -> Wide:
        return _References(self._origin, self.array.select(index))

    def take(self, places: Places) -> Column:
        return self._origin.converted(super().take(places).values())

    def joined(self, later: Sequence[Wide]) -> Wide | None:
        origin = self._origin
        arrays = [
            one.array
            for one in later
            if type(one) is _References and one._origin.is_like(origin)  # noqa: SLF001
        ]
        array = (
            combined([self.array, *arrays], np.concatenate) if len(arrays) == len(later) else None
        )
        return None if array is None else _References(origin, array)

    def nulls(self) -> Mask | None:
        return None  # A document that is missing counts as null.


class _StoredPool:
    __slots__ = ("_block", "_origin", "_packed")

    def __init__(self, origin: Origin, block: CachedBlock, packed: Packed) -> None:
        self._origin = origin
        self._block = block
        self._packed = packed

    def values(self, codes: Array) -> Column:
        encoded = self._packed.array_of(codes)
        self._origin.rt.charge(len(encoded) // STEP_BYTES)
        return self._origin.converted(self._block.decoded(encoded))

    def scalars(self) -> None:
        return None

    def codes_of(self, text: str) -> list[int] | None:
        if len(text) > VALUE_BYTES_MAX:
            return None
        self._origin.rt.charge(len(self._packed.buffer) >> 12)
        return self._packed.places_of(encode_value(text))

    def identities(self, codes: Array) -> tuple[Hashable, list[Any]]:
        return "stored", self._packed.encoded(codes)


class Unread(Wide):
    """The field `name` of `rows`, whose values are read from the store when they are taken."""

    __slots__ = ("array", "name", "origin", "rows")

    def __init__(self, origin: Origin, rows: Rows, name: str, array: Omitted) -> None:
        self.origin = origin
        self.rows = rows
        self.name = name
        self.array = array
        self.size = rows.size

    def select(self, index: Array) -> Unread:
        return Unread(self.origin, self.rows.select(index), self.name, self.array)

    def take(self, places: Places) -> Column:
        rt = self.origin.rt
        rt.charge(READ_STEPS * len(places))
        if (stored := self.rows.take(places).stored(rt, self.name)) is None:
            raise NeedsRows
        return self.origin.converted(stored)

    def nulls(self) -> Mask | None:
        return self.array.nulls[self.rows.index]
