"""How does an index over many documents come to be? In steps, each an ordinary transaction.

The leader calls `backfill_step` with a view of the tip until no build is listed (`builds`). A step reads
`STEP_DOCUMENTS_MAX` documents in order of id, writes the entries that are missing, up to some size,
because the leader does nothing else meanwhile, and remembers
in the state where the next one begins, so that another leader continues (SAFETY 13). Queries
that write meanwhile maintain the index as if it were complete; the last step says that it is.

Trap: the step reads a range. Computed away from the tip it is validated like any query.
"""

from collections.abc import Iterable

from faunadb.errors import QueryError
from faunadb.model.schema import (
    CollectionDefinition,
    IndexDefinition,
    IndexStatus,
    Schema,
    SystemCollection,
)
from faunadb.model.values import TRANSACTION_TIME, Fields, Value
from faunadb.store.buffer import Buffer
from faunadb.store.catalog_writes import build_entries, bump_schema_version, stored_collection
from faunadb.store.documents import decode_document
from faunadb.store.index_builds import build_position, end_build, save_build_position
from faunadb.store.index_entries import Compute, Entry
from faunadb.store.index_reuse import backing_indexes, staged_definition
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.schema import BACKING, STAGED

STEP_DOCUMENTS_MAX = 100
STEP_BYTES_MAX = 256 * 1024  # read, or written, or one larger document


def backfill_step(buffer: Buffer, schema: Schema, compute: Compute, number: int) -> None:
    """Do one step for the index with this number of the buffer's database."""
    for coll in schema.collections.values():
        for definition in (coll, coll.staged) if coll.staged else (coll,):
            for index in definition.indexes:
                if index.id == number and index.status is IndexStatus.BUILDING:
                    _index_batch(buffer, compute, definition, index)
                    return
    end_build(buffer, schema.scope, number)  # its definition went meanwhile


def _index_batch(
    buffer: Buffer, compute: Compute, coll: CollectionDefinition, index: IndexDefinition
) -> None:
    first = keys.document_prefix(buffer.scope, coll.id, build_position(buffer, index.id))
    end = keys.successor(keys.collection_prefix(buffer.scope, coll.id))
    found, is_complete = _next_documents(buffer.live(first, end))
    last: mvcc.Version | None = None
    try:
        for version in found:
            if last is not None and buffer.bytes_written >= STEP_BYTES_MAX:
                is_complete = False
                break
            build_entries(buffer, compute, coll, index, decode_document(version, coll))
            last = version
    except (QueryError, RecursionError):  # of a document that cannot be in it
        buffer.discard_writes(tuple(buffer.own))  # there may be too much to add a word
        _finish(buffer, coll.id, index.id, IndexStatus.FAILED)
        return
    if is_complete or last is None:
        _finish(buffer, coll.id, index.id, IndexStatus.COMPLETE)
    else:
        save_build_position(buffer, index.id, keys.entry_doc_id(last.prefix) + 1)


def _next_documents(documents: Iterable[mvcc.Version]) -> tuple[list[mvcc.Version], bool]:
    """Return the documents of one step, and whether they are all that are left."""
    found: list[mvcc.Version] = []
    size = 0
    for version in documents:
        found.append(version)
        size += len(version.raw)
        if len(found) == STEP_DOCUMENTS_MAX or size >= STEP_BYTES_MAX:
            return found, False
    return found, True


def _finish(buffer: Buffer, coll: int, index: int, status: IndexStatus) -> None:
    data = _with_status(stored_collection(buffer, coll), index, status)
    if staged := staged_definition(data):
        data[STAGED] = _with_status(staged, index, status)
    definition = keys.document_prefix(buffer.scope, SystemCollection.COLLECTION, coll)
    buffer.write([(definition, Entry(mvcc.encode_version(data, None), None))])
    end_build(buffer, buffer.scope, index)
    bump_schema_version(buffer)


def _with_status(data: Fields, index: int, status: IndexStatus) -> Fields:
    """Say it of an index wherever it stands: active and staged definitions share some."""
    items: list[Value] = [
        {**item, "status": status.value, "since": TRANSACTION_TIME} if item["id"] == index else item
        for item in backing_indexes(data)
    ]
    return {**data, BACKING: items}
