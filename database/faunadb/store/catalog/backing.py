"""Changes to the `$backing` item of an index that the store makes by itself (`store/schema.py`).

The active and the staged definition of a collection can share an index, so both are changed.
"""

from collections.abc import Callable, Iterator

from faunadb.errors import QueryError, Unindexable
from faunadb.model.schema import (
    CollectionDefinition,
    IndexDefinition,
    IndexStatus,
    Schema,
    SystemCollection,
)
from faunadb.model.values import TRANSACTION_TIME, Fields, Value
from faunadb.store.catalog.definitions import bump_schema_version, free_index_id, stored_collection
from faunadb.store.catalog.index_builds import BuildPosition, end_build, save_build_position
from faunadb.store.indexes.entries import OUTDATED, Entry
from faunadb.store.indexes.reuse import Backing, backing_indexes, staged_definition
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.schema import BACKING, STAGED, collection_definition, new_backing
from faunadb.store.writes.buffer import Buffer

REASON_CHARACTERS_MAX = 1000


class StagedIndexFailure(Exception):
    """The staged index with the ID `index` cannot hold a document. Nothing has been written."""

    def __init__(self, index: int, error: QueryError) -> None:
        super().__init__(f"{error} {' '.join(error.hints)}".rstrip())
        self.index = index


def owners_of(
    schema: Schema, number: int
) -> Iterator[tuple[CollectionDefinition, IndexDefinition]]:
    """Yield each active and staged definition of the backing index `number`, and its collection."""
    for coll in schema.collections.values():
        for definition in (coll, coll.staged) if coll.staged else (coll,):
            for index in definition.backing_indexes:
                if index.id == number:
                    yield definition, index


def finish_build(
    buffer: Buffer, coll: int, index: int, failure: str = "", **changes: Value
) -> IndexStatus:
    """End a build, which is complete unless there is a `failure`. `changes` go into `$backing`."""
    status = IndexStatus.FAILED if failure else IndexStatus.COMPLETE
    result: Fields = {"status": status.value, "since": TRANSACTION_TIME, **changes}
    result["reason"] = failure[:REASON_CHARACTERS_MAX] or None
    update_backing(buffer, coll, index, result)
    end_build(buffer, buffer.scope, index)
    return status


def rebuild(buffer: Buffer, coll: int, index: IndexDefinition, builder: int) -> None:
    """Replace the backing index with a new one, and queue its build."""
    number = free_index_id(buffer, ())

    def renewed(item: Backing) -> Backing:
        return new_backing(item["shape"], index, number, IndexStatus.BUILDING, builder)

    replace_backing(buffer, coll, index.id, renewed)
    save_build_position(buffer, number, BuildPosition())


def retire(buffer: Buffer, coll: int, index: IndexDefinition) -> IndexStatus:
    """Mark an outdated index as failed, because this process cannot keep its entries up to date.

    It loses its versions, so that no member reads or reuses it, even after a rollback.
    """
    versions: Fields = {"analyzer": ""} if index.text else {"collation": 0}
    return finish_build(buffer, coll, index.id, OUTDATED, **versions)


def fail_indexes(
    buffer: Buffer, coll: CollectionDefinition, error: Unindexable | StagedIndexFailure
) -> CollectionDefinition:
    """Mark the indexes that cannot hold a document as failed. Return the new definition."""
    if isinstance(error, StagedIndexFailure):
        finish_build(buffer, coll.id, error.index, str(error))
    else:
        for definition in (coll, coll.staged) if coll.staged else (coll,):
            for index in definition.maintained_by_id.values():
                if any(path.parts[0] == error.field for path in index.paths):
                    finish_build(buffer, coll.id, index.id, unindexable_reason(error))
    return collection_definition(coll.id, stored_collection(buffer, coll.id))


def unindexable_reason(error: Unindexable) -> str:
    return f"{error} Change the field, or correct the documents and remove and add the index."


def update_backing(buffer: Buffer, coll: int, index: int, changes: Fields) -> None:
    """Merge `changes` into an index's item, where None removes a field."""

    def merged(item: Backing) -> Backing:
        return {name: value for name, value in (item | changes).items() if value is not None}

    replace_backing(buffer, coll, index, merged)


def replace_backing(
    buffer: Buffer, coll: int, index: int, replaced: Callable[[Backing], Backing]
) -> None:
    """Replace an index's item. Only a difference creates a schema version."""

    def changed(data: Fields) -> Fields:
        items: list[Value] = [
            replaced(item) if item["id"] == index else item for item in backing_indexes(data)
        ]
        return {**data, BACKING: items}

    before = stored_collection(buffer, coll)
    data = changed(before)
    if staged := staged_definition(data):
        data[STAGED] = changed(staged)
    raw = mvcc.encode_version(data, None)
    if raw != mvcc.encode_version(before, None):
        definition = keys.document_prefix(buffer.scope, SystemCollection.COLLECTION, coll)
        buffer.write([(definition, Entry(raw, None))])
        bump_schema_version(buffer)
