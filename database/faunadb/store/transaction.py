"""One query's transaction: the store's implementation of the FQL `View`.

`QueryView` extends the reads of `ReadView` with access to other databases and with writes. It
passes documents to a `DocumentWriter`, and definitions to a `CatalogWriter`. Writes stay in a
`Buffer` and have no effect until the caller collects them with `effects`.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from typing import Self

from faunadb.errors import Unindexable
from faunadb.model.limits import STORAGE_BYTES, limits_on_path
from faunadb.model.schema import DATABASES, CollectionDefinition, Document, IndexDefinition, Schema
from faunadb.model.values import Fields, Time
from faunadb.store.catalog.backing import StagedIndexFailure, fail_indexes
from faunadb.store.catalog.databases import (
    NUMBER_MAX,
    descendant_numbers,
    path_definitions,
    recorded_ancestors,
)
from faunadb.store.catalog.definitions import bump_schema_version
from faunadb.store.catalog.duplicates import queue_search, searchable_constraints
from faunadb.store.catalog.loads import LoadWriter
from faunadb.store.catalog.usage import used_bytes
from faunadb.store.catalog.writer import CatalogWriter
from faunadb.store.document_writer import DocumentWriter
from faunadb.store.documents import decode_without_data
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.mvcc import COMPRESSED_FROM_BYTES
from faunadb.store.keyspace.ports import Reader, stored_bytes
from faunadb.store.read_view import ComputeFactory, ReadView
from faunadb.store.replicated.metadata import read_metadata
from faunadb.store.schema import load_schema, schema_version
from faunadb.store.writes.buffer import Buffer, SavedWrites
from faunadb.store.writes.document_writes import as_stored, name_replaced
from faunadb.store.writes.effects import PART_PAIRS_MAX, Effects
from faunadb.store.writes.freeing_writes import only_frees_space
from faunadb.store.writes.saved_view import SavedView, look_up

SchemaOf = Callable[[int], Schema]  # Maps a database number to its schema in one snapshot.


class QueryView(ReadView):
    """One query's view of one database at `snapshot_ts`. All times are in microseconds.

    - `generate_id` returns a new document ID for a timestamp.
    - `schema_of` is required to access other databases.
    - `computer` and `complete_through_us` are as in `ReadView`. None stands for every earlier time.
    - `ancestors` are the `Database` documents on the path to this database, from the top down.
    - `buffer` carries over the reads that were made while resolving that path.
    """

    def __init__(
        self,
        reader: Reader,
        schema: Schema,
        *,
        snapshot_ts: int,
        generate_id: Callable[[int], int],
        computer: ComputeFactory,
        schema_of: SchemaOf | None = None,
        complete_through_us: int | None = None,
        ancestors: tuple[Document, ...] = (),
        buffer: Buffer | None = None,
    ) -> None:
        if buffer is None:
            buffer = Buffer(reader, schema.scope, snapshot_ts)
        if complete_through_us is None:
            complete_through_us = snapshot_ts - 1
        ReadView.__init__(self, buffer, schema, computer, complete_through_us)
        self.ancestors, self._schema_of, self._generate_id = ancestors, schema_of, generate_id
        self._writer = DocumentWriter(buffer, self._decoded, schema, computer)

    # ------------------------------------------------------------ other databases

    def secret(self, database: int, coll: int, doc_id: int) -> Document | None:
        """Return a key or token of any database, even of a deleted one. None if it is missing.

        Like the definitions in `ancestors`, it lacks the field `data`.
        """
        if database > NUMBER_MAX:
            return None
        found = self._buffer.visible(keys.document_prefix(database, coll, doc_id))
        return None if found is None else decode_without_data(found)

    def database(self, number: int) -> QueryView | None:
        """Return a view of another database, or None if it or an ancestor has been deleted."""
        if number == self.schema.scope:
            return self
        definitions = path_definitions(self._buffer, number)
        if definitions is None:
            return None
        return self._enter(number, tuple(map(decode_without_data, definitions)))

    def child(self, name: str) -> QueryView | None:
        """Return a view of the direct child database `name`, or None if there is none."""
        (index,) = DATABASES.indexes
        for entry in self.scan_index(index, DATABASES.id, [name]):
            if not self._has_child(entry.id):
                continue
            found = self._buffer.visible(
                keys.document_prefix(self.schema.scope, DATABASES.id, entry.id)
            )
            assert found is not None, "the name index refers to a missing database"
            return self._enter(entry.id, (*self.ancestors, decode_without_data(found)))
        return None

    def inspect(self, child: Document) -> QueryView:
        """Return a view for reading a child database while the query stays in this one."""
        assert self._has_child(child.id), "the definition is that of another database"
        buffer = self._buffer.sharing_reads(child.id)
        return self._enter(child.id, (*self.ancestors, child), buffer)

    def descendants(self, number: int) -> Iterator[int]:
        """Yield the numbers of all databases below any database, including this query's writes."""
        return descendant_numbers(self._buffer, number)

    def at(self, ts: int) -> QueryView:
        """Return a view of this database at `ts` microseconds that uses the current schema."""
        return QueryView(
            self._buffer.reader,
            self.schema,
            snapshot_ts=ts,
            generate_id=self._generate_id,
            computer=self._computer,
            ancestors=self.ancestors,
        )

    def with_schema_at(self, ts: int, known: Schema | None = None) -> QueryView:
        """Return a view like `at` that uses the schema of that time. The horizon is not checked.

        `known` is an earlier result's schema, which is used if it has the right version.
        """
        view = self.at(ts)
        reader = self._buffer.reader
        scope = self.schema.scope
        if ts < self.schema.version:
            version = schema_version(reader, scope, ts)
            is_known = known is not None and known.version == version
            view.schema = known if known and is_known else load_schema(reader, scope, version)
        return view

    def save(self, lookups_max: int) -> SavedView | None:
        """Return the state of a view without writes, or None if it should not be cached.

        That is so if it has made too many lookups, or if one of them has a later version.
        """
        buffer = self._buffer
        scope = self.schema.scope
        reads = self.reads()
        points = reads.points - {keys.schema_prefix(scope)}
        lookups = look_up(buffer.reader, points, buffer.ts) if len(points) <= lookups_max else None
        if lookups is None:
            return None
        return SavedView(
            database=scope,
            schema_version=self.schema.version,
            ancestors=self.ancestors,
            ts=buffer.ts,
            valid_before=buffer.valid_before,
            bytes_read=self.bytes_read,
            points=points,
            ranges=reads.ranges,
            lookups=lookups,
        )

    def restore(self, saved: SavedView) -> QueryView | None:
        """Return the saved view in this snapshot, or None if its schema differs.

        The caller must have checked its lookups. Its ranges join the read set unchecked.
        """
        if saved.database == self.schema.scope:
            if self.schema.version != saved.schema_version:
                return None
            view = self
        else:
            assert self._schema_of is not None, "entering another database requires schema_of"
            if self._schema_of(saved.database).version != saved.schema_version:
                return None
            view = self._enter(saved.database, saved.ancestors)
        view._buffer.take_over_reads(saved)  # noqa: SLF001 - another instance of this class
        view.bytes_read += saved.bytes_read
        return view

    def _has_child(self, number: int) -> bool:
        """Return whether a database's own record names this one as its parent (safety rule 50)."""
        return recorded_ancestors(self._buffer, number) == [each.id for each in self.ancestors]

    def _enter(
        self, number: int, ancestors: tuple[Document, ...], buffer: Buffer | None = None
    ) -> QueryView:
        assert self._schema_of is not None, "entering another database requires schema_of"
        view = QueryView(
            self._buffer.reader,
            self._schema_of(number),
            snapshot_ts=self._buffer.ts,
            generate_id=self._generate_id,
            computer=self._computer,
            schema_of=self._schema_of,
            complete_through_us=self._complete_through_us,
            ancestors=ancestors,
            buffer=buffer or self._buffer.for_database(number),
        )
        view.cache = self.cache
        return view

    # ------------------------------------------------------------ writing documents

    def put(self, coll: CollectionDefinition, doc_id: int, data: Fields, ttl: Time | None) -> None:
        """Write a new version of a document and update its index entries.

        Raises `constraint_failure` if a unique constraint is violated, and `invalid_request` if the
        document exceeds 8 MiB or cannot be indexed. An index that cannot hold the stored version
        lacks its entry, so that index fails instead of the write. So does a staged index.
        """
        document = Document(coll.id, doc_id, None, data, ttl)
        try:
            self._writer.put(self._index_context(coll), document, enforce_unique=True)
        except (Unindexable, StagedIndexFailure) as error:
            if isinstance(error, Unindexable) and not error.is_stored:
                raise
            self.put(fail_indexes(self._buffer, coll, error), doc_id, data, ttl)

    def put_imported(
        self, coll: CollectionDefinition, document: Document, *, enforce_unique: bool
    ) -> None:
        """Write a document like `put`, with its `original_ts`.

        Only a known duplicate is written without `enforce_unique`. It queues a new count. An index
        that cannot hold the document fails, because an export must be imported whole.
        """
        try:
            self._writer.put(self._index_context(coll), document, enforce_unique=enforce_unique)
        except (Unindexable, StagedIndexFailure) as error:
            coll = fail_indexes(self._buffer, coll, error)
            self.put_imported(coll, document, enforce_unique=enforce_unique)
            return
        if not enforce_unique:
            for index in searchable_constraints(coll):
                queue_search(self._buffer, index)

    def duplicates_of(
        self, coll: CollectionDefinition, document: Document
    ) -> Iterator[tuple[IndexDefinition, int]]:
        """Yield each unique constraint in which `document` has a duplicate, and one such ID."""
        return self._writer.duplicates_of(self._index_context(coll), document)

    def discard_write(self, coll: int, doc_id: int) -> None:
        """Undo this query's writes of a document, if there are any."""
        self._writer.discard(coll, doc_id)

    def delete(self, coll: CollectionDefinition, doc_id: int) -> None:
        """Delete an existing document and its index entries."""
        try:
            self._writer.delete(self._index_context(coll), doc_id)
        except (Unindexable, StagedIndexFailure) as error:
            self.delete(fail_indexes(self._buffer, coll, error), doc_id)

    def saved_writes(self) -> SavedWrites:
        """Return a copy of the writes so far, for `rewound`."""
        return SavedWrites(self._buffer.own.copy(), self._buffer.growth_bytes)

    def rewound(self, saved: SavedWrites) -> AbstractContextManager[None]:
        """Let the reads inside the `with` block see only the `saved` writes. It must not write."""
        return self._buffer.rewound(saved)

    def discard_writes(self) -> None:
        """Undo all writes. The read set stays."""
        self._writer.written.clear()
        self._buffer.clear_writes()

    def new_id(self) -> int:
        """Generate a time-ordered ID that no other process generates."""
        return self._generate_id(self.snapshot_ts)

    def free_id(self, coll: int) -> int:
        """Generate an ID that no stored version in the collection uses.

        See safety rule 27 in `docs/internals/safety.md`.
        """
        while True:
            doc_id = self._generate_id(self.snapshot_ts)
            if self._writer.is_unused(coll, doc_id):
                return doc_id

    def is_unused(self, coll: int, doc_id: int) -> bool:
        """Return True if no version of any age has this ID. Ascending IDs share one lookup."""
        return self._writer.is_unused(coll, doc_id)

    # ------------------------------------------------------------ writing definitions

    def feature_level(self) -> int:
        """Return the stored feature level. It never falls, so it is not part of the read set."""
        return read_metadata(self._buffer.reader).feature_level

    def audience_bits(self) -> int:
        """Return the bits of the root's audience. They are stored before the first transaction."""
        return read_metadata(self._buffer.reader).audience_bits

    @property
    def catalog(self) -> CatalogWriter[Self]:
        """A writer for the definitions of this database, created on each access."""
        return CatalogWriter(self, self._buffer, self._writer.written, self._compute)

    @property
    def loads(self) -> LoadWriter:
        """A writer for the records and definitions of loads, created on each access."""
        return LoadWriter(self._buffer, self._compute)

    def used_bytes(self, database: int) -> int:
        """Return the stored usage of a child database, which is not part of the read set."""
        return used_bytes(self._buffer.reader, database)

    # ------------------------------------------------------------ results

    @property
    def bytes_written(self) -> int:
        return self._buffer.bytes_written

    @property
    def transaction_bytes(self) -> int:
        """`bytes_written` and what the work at the commit counts against the same limit."""
        buffer = self._buffer
        return buffer.bytes_written + buffer.reserved_bytes + buffer.deferred_bytes

    @property
    def is_audited(self) -> bool:
        """Whether the query has written a definition or a secret."""
        return self._buffer.is_audited

    def effects(self, base: tuple[int, int], leader_term: int) -> Effects:
        """Return the query's read set and writes. `base` is the (term, index) that it read at.

        If the result has `pending` documents, this takes their indexes out of the view for good.
        """
        if self._buffer.schema_changed:
            bump_schema_version(self._buffer)
        pending = self._writer.withhold_pending() if self._buffer.reserved_bytes else None
        own = self._buffer.own
        writes = []
        deferred = []
        stored = self._buffer.growth_bytes
        # The leader and the members handle many keys much faster if they are in order.
        # A sorted list of the items would take 17 MiB of a worker's memory for 275,000 keys.
        for entry_prefix in sorted(own) if len(own) > PART_PAIRS_MAX else own:
            entry = own[entry_prefix]
            if entry.deferred is None:
                # Compression comes last, so every limit has counted the uncompressed size.
                is_small = len(entry.raw) < COMPRESSED_FROM_BYTES
                raw = entry.raw if is_small else as_stored(entry_prefix, entry.raw)
                writes.append((entry_prefix, raw))
            else:
                deferred.append((entry.deferred, entry.raw))
                stored += stored_bytes([(b"", entry.raw)])
        return Effects(
            base,
            leader_term,
            self._buffer.ts,
            self._buffer.reads(),
            tuple(writes),
            tuple(deferred),
            keys.schema_prefix(self.schema.scope) in own,
            self._buffer.valid_before,
            tuple(self.found_dead),
            only_frees_space(self._buffer),
            stored + stored_bytes(writes),
            limits_on_path(self.ancestors, STORAGE_BYTES) if self.ancestors else (),
            database=self.schema.scope,
            replaces=name_replaced(writes, self._writer.written, self._buffer.ts),
            increments=(
                tuple([at for at, (prefix, _) in enumerate(writes) if own[prefix].growth_bytes])
                if self._buffer.growth_bytes
                else ()
            ),
            growth_bytes=self._buffer.growth_bytes,
            may_have_secret=self._buffer.is_audited,
            pending=pending,
            deferred_bytes=self._buffer.deferred_bytes,
        )
