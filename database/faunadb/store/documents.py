"""What is a stored version as a document of today's schema?

Versions stay as they were written. Those from before a migration are reshaped whenever they are
read, from the transaction on that changed the schema, also in the past (`at`) and for indexes.

Trap: a query cannot change a collection and its documents, so what it writes itself is of today.
"""

import msgspec

from faunadb.model.migration_steps import reshaped
from faunadb.model.schema import CollectionDefinition, Document
from faunadb.model.values import Fields
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.mvcc import Version
from faunadb.store.schema import STILL_TO_COME, visible


def document_of(found: Version, coll: CollectionDefinition | None) -> Document:
    """Return a live version; `coll` is None for a system collection. Raises `Malformed`."""
    _, number, doc_id = keys.document_of(found.prefix)
    data = visible(mvcc.fields_of(found.raw, found.ts))
    if coll is not None and coll.reshapings:
        data = _of_today(coll, data, found.ts)
    return Document(number, doc_id, found.ts, data, mvcc.ttl_of(found.raw))


def as_staged(staged: CollectionDefinition, document: Document) -> Document:
    """Return a document of today as it will be when the staged schema is committed."""
    return msgspec.structs.replace(document, data=_of_today(staged, document.data, None))


def _of_today(coll: CollectionDefinition, data: Fields, ts: int | None) -> Fields:
    written = STILL_TO_COME - 1 if ts is None else ts
    for reshaping in coll.reshapings:
        if written < reshaping.before_us:
            data = reshaped(data, reshaping.steps)
    return data
