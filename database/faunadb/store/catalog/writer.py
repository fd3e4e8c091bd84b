"""The catalog interface of a transaction: definition writes, schema staging and index builds.

The catalog consists of the system collections, which hold definitions (collections, functions,
roles, databases) and secrets (keys, tokens, credentials). `CatalogWriter` implements the
`Catalog` protocol of `fql/runtime/view.py` on top of the query's buffer.

Most queries never write to the catalog, so `QueryView.catalog` creates a writer only on access.
The writer has no state of its own. The view therefore need not keep it, which avoids a reference
cycle that would keep the buffer alive until the next garbage collection.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import starmap
from typing import Protocol, Self

from faunadb.errors import QueryError
from faunadb.model.audit import Change
from faunadb.model.field_types import ObjectOf
from faunadb.model.migration_steps import Step
from faunadb.model.schema import (
    BUILDER_VERSION,
    CHECKS_FEATURE_LEVEL,
    SYSTEM_INDEXED,
    CollectionDefinition,
    Document,
    IndexDefinition,
    IndexStatus,
    Schema,
    SystemCollection,
)
from faunadb.model.value_codec import encode_value
from faunadb.model.values import Fields, Time, Value, nested_values
from faunadb.store.catalog.audit import AUDITED, catalog_changes
from faunadb.store.catalog.databases import record_ancestors
from faunadb.store.catalog.definitions import (
    free_definition_id,
    prepare_collection,
    stored_collections,
)
from faunadb.store.catalog.duplicates import duplicate_holders, find_constraint, queue_search
from faunadb.store.catalog.index_backfill import StepLimits, backfill_step
from faunadb.store.catalog.index_builds import CHECK, BuildStep, build_position, end_build
from faunadb.store.catalog.index_check import check_step
from faunadb.store.catalog.staging import discard_staged, staged_version
from faunadb.store.catalog.type_checks import add_type_check, suspects
from faunadb.store.indexes.entries import Compute, Entry, IndexContext
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.meter import meter_of
from faunadb.store.schema import (
    SCHEMA_BYTES_MAX,
    bumps_schema,
    collection_definition,
    definition_bytes,
)
from faunadb.store.writes.buffer import Buffer
from faunadb.store.writes.document_writes import WrittenDocument, encode_document

# Secrets and definitions are decoded on the event loop, even for a query that runs in a worker.
METADATA_VALUES_MAX = 10_000
METADATA_BYTES_MAX = 256 * 1024  # For the documents that `SCHEMA_BYTES_MAX` does not limit.
_SCHEMA_TOO_LARGE = (
    f"The schema of a database is limited to {SCHEMA_BYTES_MAX >> 22} MiB, where collections count "
    "twice and roles four times. Delete or shorten definitions, or use several databases."
)


class DocumentView(Protocol):
    """The part of `QueryView` that a `CatalogWriter` uses."""

    schema: Schema
    ancestors: tuple[Document, ...]

    @property
    def catalog(self) -> CatalogWriter[Self]: ...

    def database(self, number: int) -> Self | None: ...

    def feature_level(self) -> int: ...

    def get(self, coll: int, doc_id: int) -> Document | None: ...

    def put(
        self, coll: CollectionDefinition, doc_id: int, data: Fields, ttl: Time | None
    ) -> None: ...

    def delete(self, coll: CollectionDefinition, doc_id: int) -> None: ...


class CatalogWriter[ViewT: DocumentView]:
    """Writes to the system collections of one database as part of the transaction of `view`.

    `buffer` and `written` belong to the view, so the query reads its own catalog writes.
    """

    def __init__(
        self, view: ViewT, buffer: Buffer, written: dict[bytes, WrittenDocument], compute: Compute
    ) -> None:
        self._view = view
        self._buffer = buffer
        self._written = written
        self._compute = compute

    # ------------------------------------------------------------ definitions

    def put_definition(
        self, coll: int, doc_id: int, data: Fields, steps: Sequence[Step] = ()
    ) -> CollectionDefinition | None:
        """Write a definition or secret to the system collection `coll`.

        For a collection, allocate and start building its new indexes, and return its new
        definition. `steps` migrate its existing documents. For anything else, return None.

        Raises `constraint_failure` for a second credential of one document, and `invalid_schema`
        if a unique constraint would become active without a complete index.
        """
        view = self._view
        buffer = self._buffer
        check_metadata_size(coll, data.get("data"))
        buffer.is_audited |= coll in AUDITED
        if coll == SystemCollection.COLLECTION:
            # A new index needs a check too, for as long as an earlier release could write it.
            builder = BUILDER_VERSION if view.feature_level() >= CHECKS_FEATURE_LEVEL else 0
            data = prepare_collection(
                buffer,
                self._compute,
                doc_id,
                data,
                steps,
                builder=builder,
                staging=buffer.is_staging,
            )
        ttl_field = data.get("ttl")
        ttl = ttl_field if isinstance(ttl_field, Time) else None
        if coll == SystemCollection.DATABASE and view.get(coll, doc_id) is None:
            record_ancestors(buffer, doc_id, [definition.id for definition in view.ancestors])
        if coll in SYSTEM_INDEXED:
            view.put(SYSTEM_INDEXED[coll], doc_id, data, ttl)
        else:
            self._write_definition(coll, doc_id, encode_document(data, ttl))
        return collection_definition(doc_id, data) if coll == SystemCollection.COLLECTION else None

    def delete_definition(self, coll: int, doc_id: int) -> None:
        """Delete a definition or secret from the system collection `coll`."""
        self._buffer.is_audited |= coll in AUDITED
        if coll in SYSTEM_INDEXED:
            self._view.delete(SYSTEM_INDEXED[coll], doc_id)
        else:
            self._write_definition(coll, doc_id, None)

    def changes(self) -> tuple[Change, ...]:
        """Return the changes so far that belong in the audit log."""
        return tuple(catalog_changes(self._buffer, self._written, self._view.schema))

    def next_definition_id(self, coll: int) -> int:
        """Return the lowest ID that no definition in `coll` has ever used."""
        return free_definition_id(self._buffer, coll)

    def _write_definition(self, coll: int, doc_id: int, raw: bytes | None) -> None:
        """Buffer the encoded definition `raw`, or a deletion if it is None."""
        buffer = self._buffer
        prefix = keys.document_prefix(buffer.scope, coll, doc_id)
        state = self._written.get(prefix)
        if state is None:
            state = self._written[prefix] = WrittenDocument(buffer.current(prefix))
        state.deleted = raw is None
        before = buffer.own.get(prefix) or state.base
        self._count_growth(coll, before.raw if before else b"", raw or b"")
        never_stored = raw is None and (state.base is None or state.base.deleted)
        state.replace(
            buffer, prefix, None if never_stored else Entry(raw or mvcc.DELETED, None), {}, {}
        )
        buffer.schema_changed |= bumps_schema(coll)

    def _count_growth(self, coll: int, before: bytes, after: bytes) -> None:
        """Raise `value_too_large` if a changed definition makes the schema exceed the limit."""
        growth = definition_bytes(coll, after) - definition_bytes(coll, before)
        self._buffer.schema_growth_bytes += growth
        size_bytes = self._view.schema.size_bytes + self._buffer.schema_growth_bytes
        if growth > 0 and size_bytes > SCHEMA_BYTES_MAX:
            raise QueryError("value_too_large", _SCHEMA_TOO_LARGE)

    # ------------------------------------------------------------ staged schemas

    @contextmanager
    def staging(self) -> Iterator[None]:
        """Stage the definitions that are written inside the `with` block (see `staging.py`).

        On exit, the query's document and definition writes are discarded. Each existing
        collection that was written keeps its active definition and gets a staged one.
        """
        buffer = self._buffer
        buffer.is_staging = True
        yield
        buffer.is_staging = False
        staged = []
        for prefix, state in self._written.items():
            base = state.base
            written = buffer.own.get(prefix)
            is_collection = keys.parse_document_prefix(prefix)[1] == SystemCollection.COLLECTION
            if is_collection and base and not base.deleted and written and not state.deleted:
                staged.append(
                    (
                        prefix,
                        Entry(staged_version(base, mvcc.decode_fields(written.raw, None)), None),
                    )
                )
            buffer.discard_writes(state.own)
        self._written.clear()
        discard_staged(buffer)
        buffer.write(staged)

    def recount_duplicates(self, coll: CollectionDefinition) -> None:
        """Queue the searches for duplicates in the active and staged constraints of `coll`."""
        active = (index for index in coll.constraints if index.duplicates != 0)
        for index in (*active, *coll.staged_constraints):
            if index.status is IndexStatus.COMPLETE:  # Any other is searched by its build.
                queue_search(self._buffer, index)
        self._buffer.schema_changed = True  # Clients read the status again for a new version.

    def add_type_check(self, coll: int, fits: ObjectOf, *, is_complete: bool) -> None:
        """Track the documents of a staged collection that do not have the type `fits`."""
        add_type_check(self._buffer, coll, fits, is_complete=is_complete)

    def suspects(self, coll: CollectionDefinition) -> Iterator[Document]:
        """Yield the documents that may not fit the staged types, as far as they are checked."""
        return suspects(self._buffer, coll)

    def discard_staged(self) -> None:
        """Remove the staged definitions of all collections."""
        self._buffer.schema_changed |= discard_staged(self._buffer)

    # ------------------------------------------------------------ index builds

    def documents_indexed(self, index: int) -> int:
        """Return the number of documents that the running build of an index has read."""
        return build_position(self._buffer, index).documents

    def is_searching(self, index: int) -> bool:
        """Return whether a search for duplicates in a unique constraint is queued or running."""
        return build_position(self._buffer, index).search is not None

    def duplicate_holders(self, index: IndexDefinition) -> Iterator[list[int]]:
        """Yield the IDs of the documents that share a value. A large index is read only in part."""
        buffer = self._buffer
        found = find_constraint(
            starmap(collection_definition, stored_collections(buffer)), index.id
        )
        assert found is not None, "the constraint is stored or buffered"
        context = IndexContext(
            buffer.scope, found[0], self._compute, buffer.ts, meter_of(buffer.reader)
        )
        return duplicate_holders(buffer, context, index)

    def advance_index_build(self, step: BuildStep, limits: StepLimits) -> tuple[ViewT, IndexStatus]:
        """Run a step of an index build in any database. See `backfill_step`.

        Return the view that holds the writes of the step, and the status of the index after it.
        """
        view = self._view.database(step.database)
        if view is None:
            end_build(self._buffer, step.database, step.index)
            return self._view, IndexStatus.COMPLETE
        return view, view.catalog.backfill(step, limits)

    def backfill(self, step: BuildStep, limits: StepLimits) -> IndexStatus:
        """Run a step of the build or the check of an index in this database."""
        if step.is_check:
            number = step.index - CHECK
            return check_step(self._buffer, self._view.schema, self._compute, number, limits)
        return backfill_step(self._buffer, self._view.schema, self._compute, step, limits)


def check_metadata_size(coll: int, metadata: Value, bytes_max: int = METADATA_BYTES_MAX) -> None:
    """Raise `invalid_request` if the `data` field of a system document is too large."""
    if len(nested_values([metadata])) > METADATA_VALUES_MAX:
        limit = f"{METADATA_VALUES_MAX} values"
    elif coll in SYSTEM_INDEXED and len(encode_value(metadata)) > bytes_max:
        limit = f"{bytes_max >> 10} KiB"
    else:
        return
    raise QueryError(
        "invalid_request",
        f"The `data` field of this system document exceeds the limit of {limit}. Store the value "
        "in a document of a collection instead.",
    )
