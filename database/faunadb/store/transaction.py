"""What may a query do to the database? The language's `View`, over any reader and a buffer.

Reads see the snapshot and, unless they are of the past (`at`), this query's own writes on top
of it. Nothing leaves before `effects`.

House rules: a document that is written several times makes one version; its index entries are
computed anew from the version before the query each time.

Trap: the TransactionTime of an own version stays a placeholder until the entry is sealed.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Self

from faunadb.errors import QueryError
from faunadb.model.schema import (
    DATABASES,
    Bound,
    CollectionDefinition,
    Document,
    IndexDefinition,
    IndexEntry,
    IndexStatus,
    Schema,
)
from faunadb.model.values import Fields, Time, Value, resolved
from faunadb.store.buffer import Buffer
from faunadb.store.catalog import CatalogWriter
from faunadb.store.catalog_writes import (
    bump_schema_version,
)
from faunadb.store.constraints import check_unique
from faunadb.store.databases import NUMBER_MAX, path_definitions
from faunadb.store.document_writes import WrittenDocument, encode_document
from faunadb.store.documents import as_staged, decode_document
from faunadb.store.effects import Effects, ReadSet
from faunadb.store.horizon import check_readable, collection_horizon, system_horizon
from faunadb.store.index_entries import Compute, Entry, IndexContext, compute_entries
from faunadb.store.index_history import historical_entries
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.key_encoding import order_keys
from faunadb.store.keyspace.mvcc import Version
from faunadb.store.keyspace.ports import Reader
from faunadb.store.keyspace.ranges import collection_range, in_order, index_range

TIME_PROBE_OFFSET_US = 34_587_197_123_457  # 400 days later, at another hour, minute and second


SchemaOf = Callable[[int], Schema]  # of a database by number, in one snapshot
ComputeFactory = Callable[[Schema], Compute]


class QueryView:
    """One query on one snapshot; implements the language's `View`.

    `snapshot_ts` is in microseconds; `generate_id` takes it and gives a document id; `computer` gives
    what evaluates the computed fields of a schema for indexes. `schema_of` is needed to leave the
    database; `ancestors` are the definitions that lead to it, from the top down, and `buffer` goes on
    from what was read on the way. `complete_through_us` says up to when the reader knows every
    transaction, if not up to the snapshot: what is read of a later time can still change.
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
        self._buffer = Buffer(reader, schema.scope, snapshot_ts) if buffer is None else buffer
        self._schema_of = schema_of
        self._complete_through_us = (
            snapshot_ts if complete_through_us is None else complete_through_us
        )
        self.ancestors = ancestors
        self.schema = schema
        self._generate_id = generate_id
        self._computer = computer
        self._written: dict[bytes, WrittenDocument] = {}
        self.bytes_read = 0  # of the documents and entries that the query was given

    @property
    def snapshot_ts(self) -> int:
        return self._buffer.ts

    def _compute(
        self, coll: CollectionDefinition, name: str, document: Document, now_us: int
    ) -> Value:
        return self._computer(self.schema)(coll, name, document, now_us)

    # ------------------------------------------------------------ other databases

    def secret(self, database: int, coll: int, doc_id: int) -> Document | None:
        """Return a key or token of any database, whether that exists or not."""
        if database > NUMBER_MAX:
            return None
        found = self._buffer.visible(keys.document_prefix(database, coll, doc_id))
        return None if found is None else decode_document(found, None)

    def database(self, number: int) -> "QueryView | None":
        """Return the same snapshot of a database, None when it or one above it is gone."""
        if number == self.schema.scope:
            return self
        definitions = path_definitions(self._buffer, number)
        if definitions is None:
            return None
        return self._enter(number, tuple([decode_document(found, None) for found in definitions]))

    def child(self, name: str) -> "QueryView | None":
        """Return the same snapshot of the database `name` right below this one."""
        (index,) = DATABASES.indexes
        for entry in self.scan_index(index, DATABASES.id, [name]):
            definition = self.get(DATABASES.id, entry.id)
            assert definition is not None, "the index follows the definitions"
            return self._enter(entry.id, (*self.ancestors, definition))
        return None

    def at(self, ts: int) -> "QueryView":
        """Return this database as it was at `ts` microseconds, with the schema of now."""
        return QueryView(
            self._buffer.reader,
            self.schema,
            snapshot_ts=ts,
            generate_id=self._generate_id,
            computer=self._computer,
        )

    def _enter(self, number: int, ancestors: tuple[Document, ...]) -> "QueryView":
        assert self._schema_of is not None, "this view stays in its database"
        return QueryView(
            self._buffer.reader,
            self._schema_of(number),
            snapshot_ts=self._buffer.ts,
            generate_id=self._generate_id,
            computer=self._computer,
            schema_of=self._schema_of,
            complete_through_us=self._complete_through_us,
            ancestors=ancestors,
            buffer=self._buffer.for_database(number),
        )

    # ------------------------------------------------------------ reading

    def get(self, coll: int, doc_id: int, *, at: int | None = None) -> Document | None:
        """Return the version in force, `None` when missing, deleted, or expired by ttl."""
        prefix = keys.document_prefix(self.schema.scope, coll, doc_id)
        past = self._historical_ts(at, coll)
        if past is None:
            found = self._buffer.visible(prefix)
            return None if found is None else self._document(found, coll)
        self._record_historical_read(past, prefix, keys.after(prefix))
        found = mvcc.newest(self._buffer.reader, prefix, past)
        return None if found is None or not found.live_at(past) else self._document(found, coll)

    @property
    def bytes_written(self) -> int:
        return self._buffer.bytes_written

    def _document(self, found: Version, coll: int) -> Document:
        self.bytes_read += len(found.raw)
        return decode_document(found, self.schema.collections.get(coll))

    def is_empty(self, coll: int) -> bool:
        """Return whether a collection has no version of a document, however old or deleted."""
        start = keys.collection_prefix(self.schema.scope, coll)
        return self._buffer.is_never_written(start, keys.successor(start))

    def was_deleted(self, coll: int, doc_id: int) -> bool:
        """Return whether this very query deleted it."""
        state = self._written.get(keys.document_prefix(self.schema.scope, coll, doc_id))
        return state is not None and state.deleted

    def scan(
        self,
        coll: int,
        *,
        lower: Bound | None = None,
        upper: Bound | None = None,
        reverse: bool = False,
        at: int | None = None,
    ) -> Iterator[Document]:
        """Yield a collection's documents in order of id. Bounds use `id` only."""
        start, end = collection_range(self.schema.scope, coll, lower, upper)
        for found in self._live(start, end, reverse=reverse, past=self._historical_ts(at, coll)):
            yield self._document(found, coll)

    def scan_index(
        self,
        index: IndexDefinition,
        coll: int,
        terms: Sequence[Value],
        *,
        lower: Bound | None = None,
        upper: Bound | None = None,
        reverse: bool = False,
        at: int | None = None,
        charge: Callable[[], None] | None = None,
    ) -> Iterator[IndexEntry]:
        """Yield entries with exactly these terms in index order; `reverse` runs backwards.

        `charge` is called for each entry that has to wait until others are read.
        """
        assert len(terms) == len(index.terms)
        if terms and all(term is None for term in terms):
            return
        now = Time.from_micros(self._buffer.ts)
        resolved_terms = [resolved(term, now) for term in terms]
        head = keys.terms_prefix(self.schema.scope, index.id, resolved_terms)
        bounds = index_range(head, index, _resolve_bound(lower, now), _resolve_bound(upper, now))
        past = self._historical_ts(at, coll)
        entries = self._live(bounds.start, bounds.end, reverse=reverse, past=past)
        if past is not None and past < index.since_us:
            context = IndexContext(
                self.schema.scope, self.schema.collections[coll], self._compute, past
            )
            computed = historical_entries(
                self._buffer.reader, context, index, bounds.start, bounds.end
            )
            entries = reversed(computed) if reverse else iter(computed)
        descending = [item.descending for item in index.values]

        def full_position(found: Version) -> bytes:
            if charge is not None:
                charge()
            values = mvcc.decode_values(
                found.raw, self._buffer.ts if found.ts is None else found.ts
            )
            return order_keys(values, descending) + found.prefix[-keys.ID_BYTES :]

        counted = self._count_bytes_read(entries)
        for found in in_order(counted, bounds, full_position, len(head), reverse=reverse):
            values = mvcc.decode_values(found.raw, found.ts)
            yield IndexEntry(values, coll, keys.entry_doc_id(found.prefix), found.ts)

    def _count_bytes_read(self, entries: Iterator[Version]) -> Iterator[Version]:
        for found in entries:
            self.bytes_read += len(found.prefix) + len(found.raw)
            yield found

    def _live(
        self, start: bytes, end: bytes, *, reverse: bool, past: int | None
    ) -> Iterator[Version]:
        if past is None:
            return self._buffer.live(start, end, reverse=reverse)
        self._record_historical_read(past, start, end)
        found = mvcc.scan_newest(self._buffer.reader, start, end, past, reverse=reverse)
        return (version for version in found if version.live_at(past))

    def _record_historical_read(self, past: int, start: bytes, end: bytes) -> None:
        if past > self._complete_through_us:  # a transaction of before may still be on its way
            self._buffer.record_range_read(start, end)

    def _historical_ts(self, at: int | None, coll: int) -> int | None:
        now = self._buffer.ts
        if at is None or at == now:
            return None
        assert at < now, "the language refuses the future"
        definition = self.schema.collections.get(coll)
        check_readable(
            at,
            system_horizon(coll, now)
            if definition is None
            else collection_horizon(definition, now),
        )
        return at

    # ------------------------------------------------------------ writing documents

    def put(self, coll: CollectionDefinition, doc_id: int, data: Fields, ttl: Time | None) -> None:
        """Write a new version with its index entries.

        Raises `constraint_failure` for a unique constraint, `invalid_request` beyond 8 MiB.
        """
        raw = encode_document(data, ttl)
        prefix = keys.document_prefix(self.schema.scope, coll.id, doc_id)
        state = self._begin_write(coll, prefix)
        state.deleted = False
        entries: dict[bytes, Entry] = {}
        document = Document(coll.id, doc_id, None, data, ttl)
        by_index = []
        for index in _maintained_indexes(coll):
            index_entries = self._entries(coll, index, document)
            entries.update(index_entries)
            if index.unique:
                by_index.append((index, index_entries))
        if by_index:
            check_unique(doc_id, by_index, self._buffer.live)
        if coll.staged is not None:
            entries.update(self._staged_entries(coll.staged, document))
        state.replace(self._buffer, prefix, Entry(raw, None), entries)

    def delete(self, coll: CollectionDefinition, doc_id: int) -> None:
        """Delete a document that is there."""
        prefix = keys.document_prefix(self.schema.scope, coll.id, doc_id)
        state = self._begin_write(coll, prefix)
        state.deleted = True
        never_stored = state.base is None or state.base.deleted
        state.replace(self._buffer, prefix, None if never_stored else Entry(mvcc.DELETED, None), {})

    def new_id(self) -> int:
        """Draw a document id that grows with time and that no other worker draws."""
        return self._generate_id(self._buffer.ts)

    def free_id(self, coll: int) -> int:
        """Draw an id that no document of the collection has had (SAFETY 27)."""
        while True:
            doc_id = self.new_id()
            prefix = keys.document_prefix(self.schema.scope, coll, doc_id)
            if self._buffer.current(prefix) is None:
                # Record the absence, so that the write that follows skips a second lookup.
                self._written[prefix] = WrittenDocument(None, {}, [])
                return doc_id

    def _begin_write(self, coll: CollectionDefinition, prefix: bytes) -> WrittenDocument:
        state = self._written.get(prefix)
        if state is None:
            base = self._buffer.current(prefix)
            state = self._written[prefix] = WrittenDocument(base, {}, [])
            if base is not None and not base.deleted and (coll.indexes or coll.staged):
                document = decode_document(base, coll)
                for index in _maintained_indexes(coll):
                    state.base_entries.update(self._entries(coll, index, document))
                if coll.staged is not None:
                    state.base_entries.update(self._staged_entries(coll.staged, document))
        return state

    def _entries(
        self, coll: CollectionDefinition, index: IndexDefinition, document: Document
    ) -> dict[bytes, Entry]:
        now_us = self._buffer.ts
        found = compute_entries(
            IndexContext(self.schema.scope, coll, self._compute, now_us), index, document
        )
        # With a complete reader, the query commits at exactly `now_us` or not at all. Otherwise
        # its timestamp may be later, so the entries must not depend on the timestamp.
        is_exact = self._complete_through_us == now_us
        if is_exact or document.ts is not None or not coll.computed_fields:
            return found
        probe = IndexContext(self.schema.scope, coll, self._compute, now_us + TIME_PROBE_OFFSET_US)
        if _fixed_entries(found) != _fixed_entries(compute_entries(probe, index, document)):
            raise QueryError(
                "invalid_request",
                f"Index {index.name} holds a computed field of the transaction's time, which is not"
                " known yet in a query that takes this long: write fewer documents at once.",
            )
        return found

    def _staged_entries(
        self, staged: CollectionDefinition, document: Document
    ) -> dict[bytes, Entry]:
        """Return the entries in indexes that wait for a staged schema.

        What cannot be in one refuses the write until the build meets it, too, and gives it up.
        """
        if not staged.indexes:
            return {}
        document = as_staged(staged, document)
        found: dict[bytes, Entry] = {}
        for index in _maintained_indexes(staged):
            found.update(self._entries(staged, index, document))
        return found

    # ------------------------------------------------------------ writing definitions

    @property
    def catalog(self) -> CatalogWriter[Self]:
        """A writer for the definitions of this database, created on each access."""
        return CatalogWriter(self, self._buffer, self._written, self._compute)

    # ------------------------------------------------------------ the end

    def reads(self) -> ReadSet:
        """Return what was read so far, also by scans that are not finished."""
        return self._buffer.reads()

    @property
    def valid_before(self) -> int | None:
        """Return the first expiry among what was seen, in microseconds."""
        return self._buffer.valid_before

    def effects(self, base: tuple[int, int], leader_term: int) -> Effects:
        """Return what the query read and would write, from a view that ended at `base`."""
        if self._buffer.schema_changed:
            bump_schema_version(self._buffer)
        own, writes, deferred = self._buffer.own, [], []
        for entry_prefix, entry in own.items():
            if entry.deferred is None:
                writes.append((entry_prefix, entry.raw))
            else:
                deferred.append((entry.deferred, entry.raw))
        return Effects(
            base,
            leader_term,
            self._buffer.ts,
            self._buffer.reads(),
            tuple(writes),
            tuple(deferred),
            keys.schema_prefix(self.schema.scope) in own,
            self._buffer.valid_before,
        )


def _maintained_indexes(coll: CollectionDefinition) -> list[IndexDefinition]:
    """Return the indexes that writes keep up to date: one that failed is never read."""
    return [index for index in coll.indexes if index.status is not IndexStatus.FAILED]


def _fixed_entries(entries: dict[bytes, Entry]) -> dict[bytes, bytes]:
    """Return the entries whose place waits for no time."""
    return {prefix: entry.raw for prefix, entry in entries.items() if not entry.deferred}


def _resolve_bound(bound: Bound | None, now: Time) -> Bound | None:
    """Put own versions where they stand in this query: at the time of its snapshot."""
    if bound is None:
        return None
    return Bound(tuple([resolved(value, now) for value in bound.values]), bound.id, bound.exclusive)
