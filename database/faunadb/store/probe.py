"""The reads of an index that only the query planner makes. A call of the index uses none of them.

`IndexProbe` implements the protocol of the same name in `fql/runtime/view.py`.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial

from msgspec.structs import replace

from faunadb.model.schema import Bound, Document, IndexDefinition, TermKey, TermPattern
from faunadb.model.values import Ref, Time, Value, resolved
from faunadb.store.indexes.entries import IndexContext, combinations, indexed_row
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.key_encoding import in_code_units, order_keys, strings_range
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.keyspace.ranges import in_order, index_range, resolved_bound
from faunadb.store.meter import Meter
from faunadb.store.rows import ChainedRows, IndexRows


class IndexProbe:
    """One index that is complete in the snapshot of `scan`.

    `scan(start, end, reverse=False)` yields the live versions in a key range, and `first` returns
    the first of them or None. `count(start, end, limit)` counts them without recording a read,
    and `record(start, end)` records one without making it.
    `entries` is `ReadView._entries` for that snapshot. `charge` is called for each entry that is
    sorted in memory.
    """

    def __init__(
        self,
        context: IndexContext,
        index: IndexDefinition,
        scan: Callable[..., Iterator[Pair]],
        first: Callable[[bytes, bytes], Pair | None],
        charge: Callable[[], None],
        *,
        count: Callable[[bytes, bytes, int], int],
        record: Callable[[bytes, bytes], None],
        entries: Callable[..., IndexRows],
    ) -> None:
        self._count = count
        self._record = record
        self._entries = entries
        self._first = first
        self._context = context
        self._index = index
        self._scan = scan
        self._charge = charge
        self._position = partial(full_position, index, context.now_us, context.meter, charge)

    def ids(self, terms: Sequence[Value | TermPattern]) -> Iterator[int]:
        head = self._head(terms)
        for key, _ in self._scan(head, keys.successor(head)):
            yield keys.entry_doc_id(key[: -keys.SUFFIX_BYTES])

    def skip(self, terms: Sequence[Value], lower: Bound | None, upper: Bound | None) -> None:
        head = self._head(terms)
        if len(terms) < len(self._index.terms):
            self._record(head, keys.successor(head))
        else:
            bounds = index_range(head, self._index, lower, upper)
            self._record(bounds.start, bounds.end)

    def representatives(self) -> Iterator[int]:
        return (keys.entry_doc_id(key[: -keys.SUFFIX_BYTES]) for key in self._first_keys())

    def first_terms(self) -> Iterator[TermKey]:
        return (TermKey(key[keys.HEAD_BYTES : keys.TERMS_HEAD_BYTES]) for key in self._first_keys())

    def has_entries(self, count: int) -> bool:
        return not count or self._count(*keys.terms_range(self._head(())), count) == count

    def _first_keys(self) -> Iterator[bytes]:
        """Yield the key of the first entry with each first term."""
        start, end = keys.terms_range(self._head(()))
        while (pair := self._first(start, end)) is not None:
            yield pair[0]
            start = keys.successor(pair[0][: keys.TERMS_HEAD_BYTES])

    def references(self, terms: Sequence[Value]) -> Iterator[Ref]:
        head = self._head(terms)
        start = keys.references_prefix(head)
        end = keys.successor(start)
        while (pair := self._first(start, end)) is not None:
            yield keys.reference_after(head, pair[0])
            start = keys.successor(pair[0][: len(head) + keys.TERM_BYTES])

    def rows(
        self,
        terms: Sequence[Value],
        lower: Bound | None,
        upper: Bound | None,
        *,
        reverse: bool,
        by_code_unit: bool,
    ) -> IndexRows:
        head = self._head(terms)
        index = self._index
        if by_code_unit:
            lower = lower and replace(lower, values=tuple(in_code_units(lower.values)))
            upper = upper and replace(upper, values=tuple(in_code_units(upper.values)))
        for bound in filter(None, (lower, upper)):
            self._context.meter.charge_sorting(bound.values)
        bounds = index_range(head, index, lower, upper)
        start = bounds.start
        end = bounds.end
        parts = [(start, end, False)]
        if by_code_unit:
            first, last = map(head.__add__, strings_range(descending=index.descending[0]))
            strings = max(start, first), min(end, last), True
            parts = [(start, min(end, first), False), strings, (max(start, last), end, False)]

        def read(part: tuple[bytes, bytes, bool]) -> IndexRows:
            start, end, is_copy = part
            prefix = keys.copy_prefix if is_copy else bytes
            head_bytes = len(prefix(head))
            position = partial(self._position, is_copy=is_copy)
            ordered = partial(
                in_order,
                bounds=bounds,
                full_position=position,
                head_bytes=head_bytes,
                reverse=reverse,
            )
            return self._entries(prefix(start), prefix(end), head_bytes, ordered, reverse=reverse)

        parts = [part for part in (parts[::-1] if reverse else parts) if part[0] < part[1]]
        return read(parts[0]) if len(parts) == 1 else ChainedRows(map(read, parts))

    def sort_key(self, values: Sequence[Value], document_id: int) -> bytes:
        now = Time.from_micros(self._context.now_us)
        self._context.meter.charge_sorting(values)
        key = order_keys([resolved(item, now) for item in values], self._index.descending)
        return keys.entry_prefix(b"", key, document_id)

    def entries_of(
        self, document: Document, terms: Sequence[Value], lower: Bound | None, upper: Bound | None
    ) -> list[tuple[bytes, list[Value]]]:
        context = self._context
        index = self._index
        now = Time.from_micros(context.now_us)
        row = indexed_row(context, index, document)
        own_terms, values = combinations(context, index, row, document.id)
        head = self._head([resolved(term, now) for term in terms])
        if not any(self._head([resolved(term, now) for term in one]) == head for one in own_terms):
            return []
        bounds = index_range(head, index, resolved_bound(lower, now), resolved_bound(upper, now))
        found: dict[bytes, list[Value]] = {}
        for value in values:
            self._charge()
            if bounds.first <= (position := self.sort_key(value, document.id)) < bounds.last:
                found.setdefault(position, value)
        return list(found.items())

    def _head(self, terms: Sequence[Value | TermPattern]) -> bytes:
        return keys.terms_prefix(self._context.scope, self._index.id, terms)


def full_position(
    index: IndexDefinition,
    now_us: int,
    meter: Meter,
    charge: Callable[[], None] | None,
    pair: Pair,
    *,
    is_copy: bool = False,
) -> bytes:
    """Return the untruncated sort key of an entry, followed by its document ID."""
    if charge is not None:
        charge()
    found = mvcc.as_version(pair)
    values = mvcc.decode_values(found.raw, now_us if found.ts is None else found.ts)
    meter.charge_sorting(values)
    key = order_keys(in_code_units(values) if is_copy else values, index.descending)
    return key + found.prefix[-keys.ID_BYTES :]
