"""Segments: some fields of all documents in a range of IDs, as they are at one time."""

from array import array
from collections.abc import Callable, Iterable, Sequence

import msgspec
import numpy as np

from faunadb.model.arrays.fields import FieldArray, field_array, has_values, updated
from faunadb.model.arrays.packed import Packer
from faunadb.model.arrays.scalars import Array, narrowed
from faunadb.model.field_types import CheckTime
from faunadb.model.values import LONG_MAX
from faunadb.store.cache_ports import weight_of
from faunadb.store.field_decoder import FieldDecoder, document_ids, uncompressed_sizes
from faunadb.store.keyspace import mvcc
from faunadb.store.keyspace.blocks import LiveBlock

ROWS_MAX = 32_768  # A kernel handles this many in well under a millisecond.
BYTES_MAX = 4 * 1024 * 1024  # Of the stored documents. It bounds the memory for building arrays.
NEVER = LONG_MAX  # The expiry of a document without a TTL.
_COMPARED_ROWS_MAX = 64  # Most writes leave most fields as they are, which is quicker to check.
_OVERHEAD_BYTES = 512  # Of the objects for one array.


class Segment(msgspec.Struct, frozen=True, eq=False, gc=False):
    """Documents in the order of their `ids`, with their stored `sizes` and some of their `fields`.

    `expiries` is None if none has a TTL, and `valid_before` is the earliest. A document that has
    been left out because it had expired may have been visible before `valid_from`.
    """

    ids: Array
    sizes: Array
    expiries: Array | None
    fields: dict[str, FieldArray]
    valid_from: int
    valid_before: int
    stored_bytes: int
    size_bytes: int

    @property
    def weight(self) -> int:
        return weight_of(len(self.ids), self.stored_bytes)

    def exceeds(self, factor: int) -> bool:
        """Return whether it has reached that multiple of the size of a full segment."""
        return len(self.ids) >= factor * ROWS_MAX or self.stored_bytes >= factor * BYTES_MAX

    def with_fields(self, fields: dict[str, FieldArray]) -> Segment:
        size_bytes = _size_bytes([self.ids, self.sizes, self.expiries], fields)
        return msgspec.structs.replace(self, fields=fields, size_bytes=size_bytes)


class Rows:
    """Documents from the store with ascending IDs, and the fields of `decoder`.

    The encoded fields may take `BYTES_MAX` and twice the size of the documents. They can need more
    for the values that migrations add. `reserve` then gets their bytes before each allocation, and
    raises an exception if there is no room.
    """

    def __init__(self, decoder: FieldDecoder, reserve: Callable[[int], None]) -> None:
        self._decoder = decoder
        self._reserve = reserve
        self._packed_bytes = 0
        self._packers = {name: Packer() for name in decoder.names}
        self.ids = array("q")
        self._sizes = array("q")
        self._expiries = array("q")  # It ends with the last block that has a TTL.
        self.stored_bytes = 0

    @property
    def is_full(self) -> bool:
        return len(self.ids) >= ROWS_MAX or max(self.stored_bytes, self._packed_bytes) >= BYTES_MAX

    def add(self, block: LiveBlock) -> None:
        self._sizes.fromlist(sizes := uncompressed_sizes(block))
        self.stored_bytes += sum(sizes)
        if self._packers:
            columns = self._decoder.encoded_columns(block)
            self._packed_bytes += sum([sum(map(len, column)) for column in columns])
            if self._packed_bytes > BYTES_MAX + 2 * self.stored_bytes:
                self._reserve(self._packed_bytes)
            for packer, column in zip(self._packers.values(), columns, strict=True):
                packer.add(column)
        if block.has_ttl:
            self._expiries.fromlist([NEVER] * (len(self.ids) - len(self._expiries)))
            expiries = map(mvcc.expiry_us, block.raws)
            self._expiries.fromlist([min(one or NEVER, NEVER) for one in expiries])
        self.ids.fromlist(document_ids(block.keys))

    def fields(self, check_time: CheckTime) -> dict[str, FieldArray]:
        return {
            name: field_array(packer.finish(), check_time) for name, packer in self._packers.items()
        }

    def segment(self, valid_from: int, check_time: CheckTime) -> Segment:
        expiries = self._all_expiries() if self._expiries else None
        sizes = narrowed(np.array(self._sizes))
        return _segment(np.array(self.ids), sizes, expiries, self.fields(check_time), valid_from)

    def patched(
        self, old: Segment, changed: Array, valid_from: int, check_time: CheckTime
    ) -> Segment:
        """Return `old` without the documents with the sorted IDs `changed`, and with these rows.

        These rows have the fields of `old`. One whose values now need another form is left out.
        """
        ids = np.array(self.ids)
        splice = _Splice(old.ids, changed, ids)
        fields = {}
        for name, packer in self._packers.items():
            check_time()
            field: FieldArray | None = old.fields[name]
            is_few = splice.is_in_place and len(ids) <= _COMPARED_ROWS_MAX
            if not (is_few and has_values(old.fields[name], splice.places, packer.joined())):
                field = updated(old.fields[name], packer.finish(), splice, check_time)
            if field:
                fields[name] = field
        expiries = None
        if self._expiries or old.expiries is not None:
            before = np.full(len(old.ids), NEVER) if old.expiries is None else old.expiries
            expiries = splice([before, self._all_expiries()])
        sizes = splice([old.sizes, narrowed(np.array(self._sizes))])
        valid_from = max(valid_from, old.valid_from)
        return _segment(
            old.ids if splice.is_in_place else splice([old.ids, ids]),
            sizes,
            expiries,
            fields,
            valid_from,
        )

    def _all_expiries(self) -> Array:
        expiries = np.full(len(self.ids), NEVER)
        expiries[: len(self._expiries)] = self._expiries
        return expiries


def _segment(
    ids: Array, sizes: Array, expiries: Array | None, fields: dict[str, FieldArray], valid_from: int
) -> Segment:
    valid_before = NEVER if expiries is None else int(expiries.min(initial=NEVER))
    size_bytes = _size_bytes([ids, sizes, expiries], fields)
    return Segment(
        ids, sizes, expiries, fields, valid_from, valid_before, int(sizes.sum()), size_bytes
    )


def _size_bytes(arrays: list[Array | None], fields: dict[str, FieldArray]) -> int:
    sizes = [one.nbytes for one in arrays if one is not None]
    sizes += [field.size_bytes for field in fields.values()]
    return sum(sizes) + _OVERHEAD_BYTES * len(sizes)


class _Splice:
    """Replaces the rows of the IDs `changed` with the rows of those among them that are `new`."""

    def __init__(self, old: Array, changed: Array, new: Array) -> None:
        starts, ends = old.searchsorted(changed), old.searchsorted(changed, "right")
        self.is_in_place = len(new) == len(changed) and bool((starts < ends).all())
        self.places = starts
        if not self.is_in_place:
            kept = _slices([0, *ends.tolist()], [*starts.tolist(), len(old)])
            added = _slices(
                *(new.searchsorted(changed, side).tolist() for side in ("left", "right"))
            )
            runs = [(0, kept[0])]
            for inserted, following in zip(added, kept[1:], strict=True):
                runs += (1, inserted), (0, following)
            self._runs = [(part, run) for part, run in runs if run.start < run.stop]

    def __call__(self, parts: list[Array]) -> Array:
        old, new = parts
        if not self.is_in_place:
            return np.concatenate([old[:0], *[parts[part][run] for part, run in self._runs]])
        dtype = np.result_type(old, new)
        if dtype == old.dtype and old[self.places].tobytes() == new.astype(dtype).tobytes():
            return old
        found = old.astype(dtype)
        found[self.places] = new
        return found


def _slices(starts: Iterable[int], ends: Sequence[int]) -> list[slice]:
    return list(map(slice, starts, ends))
