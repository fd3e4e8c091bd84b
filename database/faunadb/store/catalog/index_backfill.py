"""Incremental index builds for large collections, in steps that are ordinary transactions.

The leader runs `backfill_step` at the tip until no build is pending (`index_builds.py`). A step
reads the next documents in ID order and writes their entries. Steps are small, because the
leader does nothing else during one. Each step stores the position of the next one in the replicated
state, so a new leader can resume the build (safety rule 13 in `docs/internals/safety.md`).
Concurrent writes maintain the index as if it were complete, and the last step marks it as complete.
A step may therefore repeat an entry. That only adds a version, and is cheaper than a lookup.

Note: a step reads a key range. If it is computed away from the tip, it must be validated like any
other query.
"""

from collections.abc import Callable

import msgspec

from faunadb.errors import QueryError
from faunadb.model.schema import (
    CollectionDefinition,
    IndexDefinition,
    IndexStatus,
    Schema,
    SystemCollection,
)
from faunadb.model.values import TRANSACTION_TIME, Fields, Value
from faunadb.store.catalog.definitions import bump_schema_version, stored_collection
from faunadb.store.catalog.index_builds import build_position, end_build, save_build_position
from faunadb.store.indexes.entries import Compute, Entry, IndexContext, compute_entries, entries_for
from faunadb.store.indexes.reuse import backing_indexes, staged_definition
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.rows import DocumentRows
from faunadb.store.schema import BACKING, STAGED
from faunadb.store.writes.buffer import Buffer

STEP_ENTRIES_MAX = 500  # A single document may exceed it.
STEP_VISITED_MAX = 2000  # Includes deleted and expired documents.
STEP_BYTES_MAX = 256 * 1024  # Limits reads and writes separately. A single document may exceed it.


def backfill_step(
    buffer: Buffer, schema: Schema, compute: Compute, number: int, is_late: Callable[[], bool]
) -> None:
    """Run one build step for the index with the ID `number` in the buffer's database.

    The step ends early once `is_late` returns True, but always passes at least one document.
    """
    if (found := _building(schema, number)) is None:
        end_build(buffer, schema.scope, number)
    else:
        _index_batch(buffer, compute, *found, is_late)


def fail_build(buffer: Buffer, schema: Schema, number: int) -> None:
    """End the build of the index with the ID `number`, and mark the index as failed."""
    if (found := _building(schema, number)) is None:
        end_build(buffer, schema.scope, number)
    else:
        _finish(buffer, found[0].id, number, IndexStatus.FAILED)


def _building(schema: Schema, number: int) -> tuple[CollectionDefinition, IndexDefinition] | None:
    """Return an index that is being built and its collection, or None if it has been dropped."""
    for coll in schema.collections.values():
        for definition in (coll, coll.staged) if coll.staged else (coll,):
            for index in definition.indexes:
                if index.id == number and index.status is IndexStatus.BUILDING:
                    return definition, index
    return None


def _index_batch(
    buffer: Buffer,
    compute: Compute,
    coll: CollectionDefinition,
    index: IndexDefinition,
    is_late: Callable[[], bool],
) -> None:
    first = keys.document_prefix(buffer.scope, coll.id, build_position(buffer, index.id))
    end = keys.successor(keys.collection_prefix(buffer.scope, coll.id))
    counter = _BytesRead()
    rows = DocumentRows(mvcc.newest_pairs(buffer.reader, first, end, buffer.ts), coll, counter)
    entries_of = _entry_source(IndexContext(buffer.scope, coll, compute, buffer.ts), index, rows)
    for visited, (doc_id, row) in enumerate(rows):
        if visited and (
            len(buffer.own) >= STEP_ENTRIES_MAX
            or visited >= STEP_VISITED_MAX
            or counter.bytes_read > STEP_BYTES_MAX
            or buffer.bytes_written >= STEP_BYTES_MAX
            or is_late()
        ):
            buffer.record_range_read(first, keys.document_prefix(buffer.scope, coll.id, doc_id))
            save_build_position(buffer, index.id, doc_id)
            return
        if row[1][0] != mvcc.LIVE and not mvcc.is_live(row[1], buffer.ts):
            continue
        try:
            buffer.write(entries_of(doc_id, row).items())
        except (QueryError, RecursionError):  # The document cannot be indexed.
            # The buffer may be too full to take the status update.
            buffer.discard_writes(tuple(buffer.own))
            _finish(buffer, coll.id, index.id, IndexStatus.FAILED)
            return
    buffer.record_range_read(first, end)
    _finish(buffer, coll.id, index.id, IndexStatus.COMPLETE)


class _BytesRead(msgspec.Struct):
    bytes_read: int = 0


def _entry_source(
    context: IndexContext, index: IndexDefinition, rows: DocumentRows
) -> Callable[[int, mvcc.Pair], dict[bytes, Entry]]:
    """Return a function that computes the entries of a row, decoding as little of it as it can."""
    names = index.field_names or ()
    decodable = {name for name in names if name.isidentifier()}
    if not names or len(decodable) < len(names) or context.coll.computed_fields:
        return lambda _, row: compute_entries(context, index, rows.document(row))
    decode = rows.decoder(names)
    return lambda doc_id, row: entries_for(
        context, index, [*decode(row)], doc_id, mvcc.decode_ttl(row[1])
    )


def _finish(buffer: Buffer, coll: int, index: int, status: IndexStatus) -> None:
    data = _with_status(stored_collection(buffer, coll), index, status)
    if staged := staged_definition(data):
        data[STAGED] = _with_status(staged, index, status)
    definition = keys.document_prefix(buffer.scope, SystemCollection.COLLECTION, coll)
    buffer.write([(definition, Entry(mvcc.encode_version(data, None), None))])
    end_build(buffer, buffer.scope, index)
    bump_schema_version(buffer)


def _with_status(data: Fields, index: int, status: IndexStatus) -> Fields:
    """Set the status of an index in one definition. Active and staged ones may share the index."""
    items: list[Value] = [
        {**item, "status": status.value, "since": TRANSACTION_TIME} if item["id"] == index else item
        for item in backing_indexes(data)
    ]
    return {**data, BACKING: items}
