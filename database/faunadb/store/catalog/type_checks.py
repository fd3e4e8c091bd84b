"""The check of a staged collection's narrower types, as a hidden index of that definition.

The index has an entry for each document that does not fit (`IndexDefinition.fits`). It is built and
maintained like any other, so a complete index without entries proves that every document fits. A
commit reads it, and thus conflicts with a write that adds an entry (safety rule 13).

Version 0.6.0 knows nothing of this, and may still lead. It takes the index for an ordinary one on
`ts`, so each of its writes adds an entry. An entry therefore only makes its document a suspect.
A second hidden index has always failed, so that version cannot commit. Later ones ignore it.
"""

from collections.abc import Iterator

from faunadb.model.field_types import ObjectOf
from faunadb.model.migration_steps import to_value
from faunadb.model.schema import (
    BUILDER_VERSION,
    COMMIT_BLOCKER,
    TYPE_CHECK,
    CollectionDefinition,
    Document,
    IndexStatus,
    SystemCollection,
)
from faunadb.model.values import Fields
from faunadb.store.catalog.definitions import free_index_id, stored_collection
from faunadb.store.catalog.index_builds import BuildPosition, save_build_position
from faunadb.store.documents import decode_document
from faunadb.store.indexes.entries import Entry
from faunadb.store.indexes.reuse import backing_indexes, staged_definition
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.meter import meter_of
from faunadb.store.schema import BACKING, STAGED, new_backing, shapes
from faunadb.store.writes.buffer import Buffer

HIDDEN_INDEXES: Fields = {  # The second value gives each a shape of its own.
    name: {"values": [{"field": ".ts"}, {"field": f'["{name}"]'}]}
    for name in (TYPE_CHECK, COMMIT_BLOCKER)
}
_NEEDS_UPGRADE = "This schema narrows a type. Finish the upgrade of all members, and push it again."


def add_type_check(buffer: Buffer, coll: int, fits: ObjectOf, *, is_complete: bool) -> None:
    """Add the hidden indexes to a collection's staged definition, and queue the build.

    `is_complete` means that this transaction has found all documents to fit.
    """
    status = IndexStatus.COMPLETE if is_complete else IndexStatus.BUILDING
    number = _add_index(buffer, coll, TYPE_CHECK, status, {"fits": to_value(fits)})
    _add_index(buffer, coll, COMMIT_BLOCKER, IndexStatus.FAILED, {"reason": _NEEDS_UPGRADE})
    if not is_complete:
        save_build_position(buffer, number, BuildPosition())


def _add_index(buffer: Buffer, coll: int, name: str, status: IndexStatus, extra: Fields) -> int:
    data = stored_collection(buffer, coll)
    staged = staged_definition(data)
    index = {name: HIDDEN_INDEXES[name]}
    (shape,) = shapes({"indexes": index})
    number = free_index_id(buffer, ())
    item = new_backing(shape.key, shape, number, status, BUILDER_VERSION) | extra
    others = staged.get("indexes")
    data[STAGED] = staged | {
        "indexes": (others if isinstance(others, dict) else {}) | index,
        BACKING: [*backing_indexes(staged), item],
    }
    prefix = keys.document_prefix(buffer.scope, SystemCollection.COLLECTION, coll)
    buffer.write([(prefix, Entry(mvcc.encode_version(data, None), None))])
    return number


def suspects(buffer: Buffer, coll: CollectionDefinition) -> Iterator[Document]:
    """Yield the documents in the index of a staged check, as they will be read after the commit."""
    assert coll.staged is not None
    assert coll.staged.type_check is not None
    start = keys.index_prefix(buffer.scope, coll.staged.type_check.id)
    meter = meter_of(buffer.reader)
    for entry in buffer.live(start, keys.successor(start)):
        prefix = keys.document_prefix(buffer.scope, coll.id, keys.entry_doc_id(entry.prefix))
        if (found := buffer.visible(prefix)) is not None:
            yield decode_document(found, coll.staged, meter)
