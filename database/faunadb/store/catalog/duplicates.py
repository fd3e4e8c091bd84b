"""The search for the values that several documents share in spite of a unique constraint.

A constraint checks only the entries that a write adds, so older duplicates remain. The entries of
one value are adjacent in its index, and a search reads only their keys. It counts each duplicated
value once, however many documents have it.

Equal numbers, such as 1 and 1.0, are not adjacent, and a key does not reveal its terms. If the
constraint can hold a Double, a second phase therefore reads the documents. It looks up the equal
terms of each entry that has a Double, and corrects the count for the values with several keys.

A small collection is searched in the transaction that writes its definition. Otherwise the search
is queued like an index build, and `index_backfill.py` runs its steps. The count is stored in the
index's `$backing` item. It is only reported: no query and no constraint depends on it.

Note: the entries are not in a step's read set, so a search neither delays writes nor starts again
because of them. The count can therefore miss a change that is made during the search.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import chain, groupby, islice

from faunadb.errors import Unindexable
from faunadb.model.schema import CollectionDefinition, IndexDefinition, IndexStatus
from faunadb.model.values import nested_values
from faunadb.store.catalog.entry_source import EntrySource
from faunadb.store.catalog.index_builds import BuildPosition, SearchPosition, save_build_position
from faunadb.store.documents import decode_document
from faunadb.store.indexes.entries import Entry, IndexContext, compute_entries
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import newest_blocks, prefix_of
from faunadb.store.writes.buffer import Buffer
from faunadb.store.writes.constraints import holders_of, terms_to_look_up

STEP_VISITED_MAX = 50_000  # Includes deleted and expired entries.
STEP_DOCUMENTS_MAX = 16_000  # Likewise.
STEP_READ_BYTES_MAX = 4 * 1024 * 1024  # Of documents, uncompressed.
EXAMPLE_ENTRIES_MAX = 1_000_000  # that are read to find examples of duplicates
EXAMPLE_DOCUMENTS_MAX = 20_000  # likewise, for the values with several keys
_HOLDERS_MAX = 2  # that are read for each key of such a value

# The first holders of each key of a value that has several keys.
_Holders = list[list[int]]


def searchable_constraints(coll: CollectionDefinition) -> list[IndexDefinition]:
    """Return the unique constraints that are built. The others are searched by their builds."""
    return [index for index in coll.constraints if index.status is IndexStatus.COMPLETE]


def find_constraint(
    collections: Iterable[CollectionDefinition], number: int
) -> tuple[CollectionDefinition, IndexDefinition] | None:
    """Return the constraint with the index `number` after its active or staged definition."""
    for active in collections:
        for coll in filter(None, (active, active.staged and active.staged.declared)):
            for index in coll.constraints:
                if index.id == number:
                    return coll, index
    return None


def queue_search(buffer: Buffer, index: IndexDefinition) -> None:
    """Queue a search of a built constraint. A search that is running starts again."""
    save_build_position(buffer, index.id, BuildPosition(search=SearchPosition()))


def count_duplicates(buffer: Buffer, context: IndexContext, index: IndexDefinition) -> int:
    """Search a whole index, including the entries that the transaction has written."""
    start, end = keys.terms_range(keys.index_prefix(buffer.scope, index.id))
    holders = Counter(_terms_of(entry.prefix) for entry in buffer.live(start, end))
    del holders[_exempt_terms(buffer, index)]
    corrections = map(_correction, _all_values_with_several_keys(buffer, context, index))
    return sum(count > 1 for count in holders.values()) + sum(corrections)


def duplicate_holders(
    buffer: Buffer, context: IndexContext, index: IndexDefinition
) -> Iterator[list[int]]:
    """Yield the IDs of documents that share a value, within the limits for examples."""
    start, end = keys.terms_range(keys.index_prefix(buffer.scope, index.id))
    entries = (prefix_of(key) for key, _ in buffer.live_pairs(start, end))
    exempt = _exempt_terms(buffer, index)
    for terms, group in groupby(islice(entries, EXAMPLE_ENTRIES_MAX), _terms_of):
        if terms != exempt and len(holders := list(group)) > 1:
            yield list(map(keys.entry_doc_id, holders))
    for value in _all_values_with_several_keys(buffer, context, index, EXAMPLE_DOCUMENTS_MAX):
        if _correction(value) > 0:
            yield sorted(set(chain(*value)))


def continue_search(
    buffer: Buffer,
    context: IndexContext,
    index: IndexDefinition,
    position: SearchPosition,
    is_late: Callable[[], bool],
) -> SearchPosition | int:
    """Run one step. Return the position of the next one, or the count if the search has ended."""
    end = keys.successor(keys.index_prefix(buffer.scope, index.id))
    if position.entry == end:
        return _search_documents(buffer, context, index, position, is_late)
    result = _search_entries(buffer, index, position, is_late)
    if isinstance(result, int) and index.id in context.coll.numeric_constraint_ids:
        return SearchPosition(end, b"", result)
    return result


def _search_entries(
    buffer: Buffer, index: IndexDefinition, position: SearchPosition, is_late: Callable[[], bool]
) -> SearchPosition | int:
    start, end = keys.terms_range(keys.index_prefix(buffer.scope, index.id))
    duplicates = position.duplicates
    holder = position.holder if _is_live(buffer, position.holder) else b""
    exempt = _exempt_terms(buffer, index)
    counted = b""
    blocks = newest_blocks(buffer.reader, position.entry or start, end, buffer.ts)
    for visited, (key, raw) in enumerate(chain.from_iterable(blocks)):
        entry = prefix_of(key)
        terms = _terms_of(entry)
        is_skipped = terms in (counted, exempt)
        if visited and (visited >= STEP_VISITED_MAX or is_late()):
            return SearchPosition(
                keys.successor(terms) if is_skipped else entry, holder, duplicates
            )
        if is_skipped or not mvcc.is_live(raw, buffer.ts):
            continue
        if terms == _terms_of(holder):
            duplicates += 1
            counted = terms
        else:
            holder = entry
    return duplicates


def _search_documents(
    buffer: Buffer,
    context: IndexContext,
    index: IndexDefinition,
    position: SearchPosition,
    is_late: Callable[[], bool],
) -> SearchPosition | int:
    unrecorded = Buffer(buffer.reader, buffer.scope, buffer.ts)
    source = EntrySource(buffer.reader, context, index, keys.entry_doc_id(position.holder))
    duplicates = position.duplicates
    for visited, (row, fields) in enumerate(source.rows()):
        is_full = visited >= STEP_DOCUMENTS_MAX or source.counter.bytes_read > STEP_READ_BYTES_MAX
        if visited and (is_full or is_late()):
            return SearchPosition(position.entry, prefix_of(row[0]), duplicates)
        if mvcc.is_live(row[1], buffer.ts):
            with suppress(Unindexable):
                entries = source.entries(row, fields)
                values = _values_with_several_keys(unrecorded, context.coll, index, entries)
                duplicates += sum(map(_correction, values))
    return max(0, duplicates)  # A value may have gained duplicates after the first phase.


def _all_values_with_several_keys(
    buffer: Buffer, context: IndexContext, index: IndexDefinition, documents_max: int | None = None
) -> Iterator[_Holders]:
    coll = context.coll
    if index.id not in coll.numeric_constraint_ids:
        return
    start = keys.collection_prefix(buffer.scope, coll.id)
    for found in islice(buffer.live(start, keys.successor(start)), documents_max):
        with suppress(Unindexable):
            entries = compute_entries(context, index, decode_document(found, coll, context.meter))
            yield from _values_with_several_keys(buffer, coll, index, entries.items())


def _values_with_several_keys(
    buffer: Buffer,
    coll: CollectionDefinition,
    index: IndexDefinition,
    entries: Iterable[tuple[bytes, Entry]],
) -> Iterator[_Holders]:
    """Yield the values for which one of `entries` is the first entry under the last key.

    Integers come first among equal terms, so that entry has a Double.
    """
    for prefix, entry in entries:
        if float not in map(type, nested_values(entry.terms)):
            continue
        holders = {}
        for terms in terms_to_look_up(buffer, coll, index, entry.terms):
            head = keys.terms_prefix(buffer.scope, index.id, terms)
            if ids := list(islice(holders_of(buffer, head), _HOLDERS_MAX)):
                holders[keys.entry_prefix(head, b"", ids[0])] = ids
        if len(holders) > 1 and prefix == next(reversed(holders)):
            yield [*holders.values()]


def _correction(value: _Holders) -> int:
    """Return what a value adds to the count, in which each of its keys has counted separately."""
    return (len(set(chain(*value))) > 1) - sum(len(ids) > 1 for ids in value)


def _terms_of(entry: bytes) -> bytes:
    return entry[: -keys.ID_BYTES]


def _exempt_terms(buffer: Buffer, index: IndexDefinition) -> bytes:
    """Return the terms of the documents that have only nulls, which no constraint concerns."""
    return keys.terms_prefix(buffer.scope, index.id, [None] * len(index.terms))


def _is_live(buffer: Buffer, entry: bytes) -> bool:
    found = mvcc.newest(buffer.reader, entry, buffer.ts) if entry else None
    return found is not None and found.live_at(buffer.ts)
