"""What is a stored version as a document of today's schema?

Versions stay as they were written. Those from before a migration are reshaped whenever they are
read, from the transaction on that changed the schema, also in the past (`at`) and for indexes.

Trap: a query cannot change a collection and its documents, so what it writes itself is of today.
"""

import msgspec

from faunadb.model.migration_steps import apply_steps
from faunadb.model.schema import CollectionDefinition, Document
from faunadb.model.values import Fields
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.mvcc import Version
from faunadb.store.schema import UNCOMMITTED_US, visible


def decode_document(found: Version, coll: CollectionDefinition | None) -> Document:
    """Return a live version; `coll` is None for a system collection. Raises `Malformed`."""
    _, number, doc_id = keys.parse_document_prefix(found.prefix)
    data = visible(mvcc.decode_fields(found.raw, found.ts))
    if coll is not None and coll.migrations:
        data = _migrate(coll, data, found.ts)
    return Document(number, doc_id, found.ts, data, mvcc.decode_ttl(found.raw))


def as_staged(staged: CollectionDefinition, document: Document) -> Document:
    """Return a document of today as it will be when the staged schema is committed."""
    return msgspec.structs.replace(document, data=_migrate(staged, document.data, None))


def _migrate(coll: CollectionDefinition, data: Fields, ts: int | None) -> Fields:
    written = UNCOMMITTED_US - 1 if ts is None else ts
    for migration in coll.migrations:
        if written < migration.before_us:
            data = apply_steps(data, migration.steps)
    return data
