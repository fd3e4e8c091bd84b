"""The side effects of writing a definition: ID allocation, index creation and the schema version.

When a collection is written, each new index shape gets an index ID. The index is built in the same
transaction if the collection has at most `SYNC_BUILD_DOCUMENTS_MAX` documents and their entries
fit. Otherwise its status is `building` and the leader fills it later (`index_backfill.py`). An ID
is reused only after all data of its previous owner has been removed. Unique constraints are
searched for duplicates at the same time (`duplicates.py`).

Note: writing any definition other than a database, key, token or credential creates a new schema
version, which conflicts with every transaction that read the old one (safety rule 13 in
`docs/internals/safety.md`).
"""

from collections.abc import Collection, Iterator, Sequence
from itertools import count, islice

from faunadb.errors import QueryError
from faunadb.model.migration_steps import Step
from faunadb.model.schema import (
    INDEX_MIN,
    SYNC_BUILD_DOCUMENTS_MAX,
    USER_COLLECTION_MAX,
    USER_COLLECTION_MIN,
    CollectionDefinition,
    IndexStatus,
    SystemCollection,
)
from faunadb.model.values import Fields, Value, nested_values
from faunadb.store.catalog.databases import allocate_database_number
from faunadb.store.catalog.duplicates import count_duplicates, queue_search, searchable_constraints
from faunadb.store.catalog.index_builds import BuildPosition, is_queued, save_build_position
from faunadb.store.documents import decode_document
from faunadb.store.horizon import history_floor
from faunadb.store.indexes.entries import Compute, Entry, IndexContext, compute_entries, get_path
from faunadb.store.indexes.reuse import (
    Backing,
    ReusableIndexes,
    backing_indexes,
    staged_definition,
    with_steps,
)
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.key_encoding import has_transaction_time
from faunadb.store.meter import meter_of
from faunadb.store.schema import (
    BACKING,
    FLOOR,
    STEPS,
    bumps_schema,
    collection_definition,
    new_backing,
    shapes,
)
from faunadb.store.writes.buffer import Buffer, TransactionTooLarge
from faunadb.store.writes.increments import count_document

# For all migrations of a collection. Every member decodes them on its event loop at once.
MIGRATION_VALUES_MAX = 50_000


def bump_schema_version(buffer: Buffer) -> None:
    """Create a new schema version by writing the marker that is in every query's read set."""
    marker = Entry(mvcc.encode_version(None, None), None)
    buffer.write([(keys.schema_prefix(buffer.scope), marker)])


def prepare_collection(
    buffer: Buffer,
    compute: Compute,
    doc_id: int,
    data: Fields,
    steps: Sequence[Step] = (),
    *,
    builder: int,
    staging: bool = False,
    may_build: bool = True,
) -> Fields:
    """Return a collection's definition with the store's internal fields added.

    New indexes are built immediately if `may_build` is true and the collection is small, and
    queued otherwise. `steps` migrate the existing documents to the new definition. `builder` is as
    in `IndexDefinition`.
    """
    before = stored_collection(buffer, doc_id)
    reusable = ReusableIndexes(before, data, steps)
    all_steps = _all_steps(before, steps)
    may_build &= not _may_compute_with_commit_time(data, all_steps)
    is_small = may_build and _count_documents(buffer, doc_id) <= SYNC_BUILD_DOCUMENTS_MAX
    backing: dict[bytes, Backing] = {}
    new_ids: set[int] = set()
    for shape in shapes(data):
        if shape.key in backing:
            continue
        found = reusable.find(shape)
        if found is not None:
            backing[shape.key] = found
            continue
        number = free_index_id(buffer, new_ids)
        new_ids.add(number)
        status = IndexStatus.COMPLETE if is_small else IndexStatus.BUILDING
        backing[shape.key] = new_backing(shape.key, shape, number, status, builder)
        if not is_small:
            save_build_position(buffer, number, BuildPosition())
    if not staging:
        reusable.check_unique_constraints(shapes(data), backing)
    prepared: Fields = {**data, BACKING: list(backing.values())}
    if all_steps:
        prepared[STEPS] = all_steps
    floor = _new_floor(doc_id, before, prepared, buffer.ts)
    if floor:
        prepared[FLOOR] = floor
    if is_small and new_ids:
        earlier_writes = len(buffer.own)
        try:
            _build(buffer, compute, collection_definition(doc_id, prepared), new_ids)
        except TransactionTooLarge:
            buffer.discard_writes([*buffer.own][earlier_writes:])
            return prepare_collection(
                buffer,
                compute,
                doc_id,
                data,
                steps,
                builder=builder,
                staging=staging,
                may_build=False,
            )
    _search_constraints(
        buffer, compute, doc_id, before, prepared, is_small=is_small, staging=staging
    )
    return prepared


def _may_compute_with_commit_time(data: Fields, all_steps: list[Value]) -> bool:
    """Return whether an indexed computed field may read a backfill of this transaction's time.

    Such an index can be built only after the commit (safety rule 52).
    """
    computed = data.get("computed_fields")
    return (
        isinstance(computed, dict)
        and any(has_transaction_time(get_path(item, ["steps"])) for item in all_steps)
        and any(path.parts[0] in computed for shape in shapes(data) for path in shape.paths)
    )


def _search_constraints(
    buffer: Buffer,
    compute: Compute,
    doc_id: int,
    before: Fields,
    prepared: Fields,
    *,
    is_small: bool,
    staging: bool,
) -> None:
    """Count the duplicates of a small collection in `prepared`, or queue the searches.

    An active constraint without duplicates cannot gain any. A staged one is not enforced, so its
    commit searches it again, and reports the earlier count until then.
    """
    if not before or not prepared.get("constraints"):  # A new collection has no documents.
        return
    backing = {item["id"]: item for item in backing_indexes(prepared)}
    active = collection_definition(doc_id, before)
    enforced = {index.id for index in active.constraints}
    committed = set() if staging else {index.id for index in active.staged_constraints}
    coll = collection_definition(doc_id, prepared)
    context = IndexContext(buffer.scope, coll, compute, buffer.ts, meter_of(buffer.reader))
    for index in searchable_constraints(coll):
        if index.id in enforced and index.duplicates == 0:
            continue
        if is_small:
            backing[index.id]["duplicates"] = count_duplicates(buffer, context, index)
            continue
        if index.id not in enforced and index.id not in committed:
            backing[index.id].pop("duplicates", None)  # A new constraint awaits its own count.
        queue_search(buffer, index)


def _all_steps(before: Fields, steps: Sequence[Step]) -> list[Value]:
    """Return the result of `with_steps`. Raises `value_too_large` if `steps` make it too large."""
    all_steps = with_steps(before, steps)
    if steps and len(nested_values(all_steps)) > MIGRATION_VALUES_MAX:
        raise QueryError(
            "value_too_large",
            f"The migrations of a collection are limited to {MIGRATION_VALUES_MAX} values in "
            "total. Use a smaller backfill value, or copy the documents to a new collection.",
        )
    return all_steps


def free_definition_id(buffer: Buffer, coll: int) -> int:
    """Return the lowest ID that no definition in `coll` has ever used."""
    if coll == SystemCollection.DATABASE:
        return allocate_database_number(buffer)
    if not bumps_schema(coll):
        raise AssertionError("the ids of secrets are generated, not allocated")
    first = USER_COLLECTION_MIN if coll == SystemCollection.COLLECTION else 1
    for number in count(first):
        if number > USER_COLLECTION_MAX:
            raise QueryError(
                "invalid_request",
                f"Cannot create the definition: all IDs up to {USER_COLLECTION_MAX} are used in "
                "this database. Create it in another database.",
            )
        own = keys.document_prefix(buffer.scope, coll, number)
        if not buffer.is_never_written(own, keys.after(own)):
            continue
        documents = keys.collection_prefix(buffer.scope, number)
        if coll != SystemCollection.COLLECTION or buffer.is_never_written(
            documents, keys.successor(documents)
        ):
            return number
    raise AssertionError("unreachable: the counter is infinite")


def free_index_id(buffer: Buffer, taken: Collection[int]) -> int:
    """Return the lowest index ID that is unused, not in `taken` and has no stored entries.

    The ID must also have no queued build, because the leader may be about to record its failure.
    While a schema is being staged, the definitions before the query stay active and keep their IDs.
    """
    definitions = [data for _, data in stored_collections(buffer)]
    if buffer.is_staging:
        start = keys.collection_prefix(buffer.scope, SystemCollection.COLLECTION)
        active = mvcc.scan_newest(buffer.reader, start, keys.successor(start), buffer.ts)
        definitions += [mvcc.decode_fields(one.raw, one.ts) for one in active if not one.deleted]
    used = {
        item["id"]
        for data in definitions
        for item in (*backing_indexes(data), *backing_indexes(staged_definition(data)))
    }
    for number in count(INDEX_MIN):
        if number in used or number in taken or is_queued(buffer, number):
            continue
        entries = keys.index_prefix(buffer.scope, number)
        if buffer.is_never_written(entries, keys.successor(entries)):
            return number
    raise AssertionError("unreachable: the counter is infinite")


def stored_collections(buffer: Buffer) -> Iterator[tuple[int, Fields]]:
    """Yield the ID and the fields, including internal ones, of each collection."""
    start = keys.collection_prefix(buffer.scope, SystemCollection.COLLECTION)
    for found in buffer.live(start, keys.successor(start)):
        yield keys.entry_doc_id(found.prefix), mvcc.decode_fields(found.raw, found.ts)


def _build(buffer: Buffer, compute: Compute, coll: CollectionDefinition, new_ids: set[int]) -> None:
    context = IndexContext(buffer.scope, coll, compute, buffer.ts, meter_of(buffer.reader))
    indexes = {index.id: index for index in coll.backing_indexes if index.id in new_ids}
    start = keys.collection_prefix(buffer.scope, coll.id)
    for found in list(buffer.live(start, keys.successor(start))):
        document = decode_document(found, coll, context.meter)
        for index in indexes.values():
            if index.is_aggregate:
                count_document(buffer, context, index, document)
            else:
                buffer.write(compute_entries(context, index, document).items())


def stored_collection(buffer: Buffer, doc_id: int) -> Fields:
    """Return a collection's fields, including internal ones, or {} if it does not exist."""
    prefix = keys.document_prefix(buffer.scope, SystemCollection.COLLECTION, doc_id)
    found = buffer.visible(prefix)
    return {} if found is None else mvcc.decode_fields(found.raw, found.ts)


def _count_documents(buffer: Buffer, coll: int) -> int:
    start = keys.collection_prefix(buffer.scope, coll)
    some = islice(buffer.live(start, keys.successor(start)), SYNC_BUILD_DOCUMENTS_MAX + 1)
    return sum(1 for _ in some)


def _new_floor(doc_id: int, before: Fields, after: Fields, now_us: int) -> int:
    if not before:
        return 0
    old = collection_definition(doc_id, before)
    new = collection_definition(doc_id, after)
    return (
        old.history_floor_us if old.history_days == new.history_days else history_floor(old, now_us)
    )
