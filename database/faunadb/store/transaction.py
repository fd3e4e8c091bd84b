"""What may a query do to the database? The language's `View`, over any reader and a buffer.

Reads see the snapshot and, unless they are of the past (`at`), this query's own writes on top
of it. Nothing leaves before `effects`.

House rules: a document that is written several times makes one version; its index entries are
computed anew from the version before the query each time.

Trap: the TransactionTime of an own version stays a placeholder until the entry is sealed.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

import msgspec

from faunadb.errors import QueryError
from faunadb.model.migration_steps import Step
from faunadb.model.schema import (
    DATABASES,
    SYSTEM_INDEXED,
    Bound,
    CollectionDefinition,
    Document,
    IndexDefinition,
    IndexEntry,
    IndexStatus,
    Schema,
    SystemCollection,
)
from faunadb.model.values import Fields, Time, Value, resolved
from faunadb.store.buffer import Buffer
from faunadb.store.catalog_writes import (
    free_definition_id,
    free_index_id,
    mark_schema,
    prepared_collection,
)
from faunadb.store.constraints import check_unique
from faunadb.store.databases import NUMBER_MAX, definitions_on_the_way, settle
from faunadb.store.documents import as_staged, document_of
from faunadb.store.effects import Effects, ReadSet
from faunadb.store.horizon import check_readable, horizon_of, system_horizon
from faunadb.store.index_backfill import fill
from faunadb.store.index_builds import end_build, next_build
from faunadb.store.index_entries import Compute, Entry, Site, entries_of
from faunadb.store.index_history import entries_before
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.key_encoding import depth_of, order_keys
from faunadb.store.keyspace.mvcc import Version
from faunadb.store.keyspace.ports import Reader
from faunadb.store.keyspace.ranges import collection_range, in_order, index_range
from faunadb.store.schema import bumps_schema, collection_definition
from faunadb.store.staging import forget_staged, staged_version

ANOTHER_TIME_US = 34_587_197_123_457  # 400 days later, at another hour, minute and second
VERSION_BYTES_MAX = 8 * 1024 * 1024
DEPTH_MAX = 250  # what is stored must be readable from any depth of a program


SchemaOf = Callable[[int], Schema]  # of a database by number, in one snapshot
Computer = Callable[[Schema], Compute]


class _Touched(msgspec.Struct):
    """A document that this query wrote: its version before, and what stands for it now."""

    base: Version | None
    base_entries: dict[bytes, Entry]
    own: list[bytes]  # prefixes in the buffer that belong to it
    deleted: bool = False


class QueryView:
    """One query on one snapshot; implements the language's `View`.

    `snapshot_ts` is in microseconds; `draw_id` takes it and gives a document id; `computer` gives
    what evaluates the computed fields of a schema for indexes. `schema_of` is needed to leave the
    database; `above` are the definitions that lead to it, from the top down, and `buffer` goes on
    from what was read on the way. `settled_us` says up to when the reader knows every
    transaction, if not up to the snapshot: what is read of a later time can still change.
    """

    def __init__(
        self,
        reader: Reader,
        schema: Schema,
        *,
        snapshot_ts: int,
        draw_id: Callable[[int], int],
        computer: Computer,
        schema_of: SchemaOf | None = None,
        settled_us: int | None = None,
        above: tuple[Document, ...] = (),
        buffer: Buffer | None = None,
    ) -> None:
        self._buffer = Buffer(reader, schema.scope, snapshot_ts) if buffer is None else buffer
        self._schema_of = schema_of
        self._settled_us = snapshot_ts if settled_us is None else settled_us
        self.above = above
        self.schema = schema
        self._draw_id = draw_id
        self._computer = computer
        self._touched: dict[bytes, _Touched] = {}
        self._schema_changed = False
        self._is_staging = False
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
        return None if found is None else document_of(found, None)

    def database(self, number: int) -> "QueryView | None":
        """Return the same snapshot of a database, None when it or one above it is gone."""
        if number == self.schema.scope:
            return self
        way = definitions_on_the_way(self._buffer, number)
        if way is None:
            return None
        return self._enter(number, tuple([document_of(found, None) for found in way]))

    def child(self, name: str) -> "QueryView | None":
        """Return the same snapshot of the database `name` right below this one."""
        (index,) = DATABASES.indexes
        for entry in self.scan_index(index, DATABASES.id, [name]):
            definition = self.get(DATABASES.id, entry.id)
            assert definition is not None, "the index follows the definitions"
            return self._enter(entry.id, (*self.above, definition))
        return None

    def at(self, ts: int) -> "QueryView":
        """Return this database as it was at `ts` microseconds, with the schema of now."""
        return QueryView(
            self._buffer.reader,
            self.schema,
            snapshot_ts=ts,
            draw_id=self._draw_id,
            computer=self._computer,
        )

    def _enter(self, number: int, above: tuple[Document, ...]) -> "QueryView":
        assert self._schema_of is not None, "this view stays in its database"
        return QueryView(
            self._buffer.reader,
            self._schema_of(number),
            snapshot_ts=self._buffer.ts,
            draw_id=self._draw_id,
            computer=self._computer,
            schema_of=self._schema_of,
            settled_us=self._settled_us,
            above=above,
            buffer=self._buffer.elsewhere(number),
        )

    # ------------------------------------------------------------ reading

    def get(self, coll: int, doc_id: int, *, at: int | None = None) -> Document | None:
        """Return the version in force, `None` when missing, deleted, or expired by ttl."""
        prefix = keys.document_prefix(self.schema.scope, coll, doc_id)
        past = self._past(at, coll)
        if past is None:
            found = self._buffer.visible(prefix)
            return None if found is None else self._document(found, coll)
        self._depend(past, prefix, keys.after(prefix))
        found = mvcc.newest(self._buffer.reader, prefix, past)
        return None if found is None or not found.live_at(past) else self._document(found, coll)

    @property
    def bytes_written(self) -> int:
        return self._buffer.bytes_written

    def _document(self, found: Version, coll: int) -> Document:
        self.bytes_read += len(found.raw)
        return document_of(found, self.schema.collections.get(coll))

    def is_empty(self, coll: int) -> bool:
        """Return whether a collection has no version of a document, however old or deleted."""
        start = keys.collection_prefix(self.schema.scope, coll)
        return self._buffer.is_untouched(start, keys.successor(start))

    def was_deleted(self, coll: int, doc_id: int) -> bool:
        """Return whether this very query deleted it."""
        touched = self._touched.get(keys.document_prefix(self.schema.scope, coll, doc_id))
        return touched is not None and touched.deleted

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
        for found in self._live(start, end, reverse=reverse, past=self._past(at, coll)):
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
        pay: Callable[[], None] | None = None,
    ) -> Iterator[IndexEntry]:
        """Yield entries with exactly these terms in index order; `reverse` runs backwards.

        `pay` is called for each entry that has to wait until others are read.
        """
        assert len(terms) == len(index.terms)
        if terms and all(term is None for term in terms):
            return
        now = Time.from_micros(self._buffer.ts)
        known = [resolved(term, now) for term in terms]
        head = keys.terms_prefix(self.schema.scope, index.id, known)
        stretch = index_range(head, index, _known(lower, now), _known(upper, now))
        past = self._past(at, coll)
        entries = self._live(stretch.start, stretch.end, reverse=reverse, past=past)
        if past is not None and past < index.since_us:
            site = Site(self.schema.scope, self.schema.collections[coll], self._compute, past)
            then = entries_before(self._buffer.reader, site, index, stretch.start, stretch.end)
            entries = reversed(then) if reverse else iter(then)
        descending = [item.descending for item in index.values]

        def position_of(found: Version) -> bytes:
            if pay is not None:
                pay()
            values = mvcc.values_of(found.raw, self._buffer.ts if found.ts is None else found.ts)
            return order_keys(values, descending) + found.prefix[-keys.ID_BYTES :]

        given = self._weighed(entries)
        for found in in_order(given, stretch, position_of, len(head), reverse=reverse):
            values = mvcc.values_of(found.raw, found.ts)
            yield IndexEntry(values, coll, keys.entry_doc_id(found.prefix), found.ts)

    def _weighed(self, entries: Iterator[Version]) -> Iterator[Version]:
        for found in entries:
            self.bytes_read += len(found.prefix) + len(found.raw)
            yield found

    def _live(
        self, start: bytes, end: bytes, *, reverse: bool, past: int | None
    ) -> Iterator[Version]:
        if past is None:
            return self._buffer.live(start, end, reverse=reverse)
        self._depend(past, start, end)
        found = mvcc.scan_newest(self._buffer.reader, start, end, past, reverse=reverse)
        return (version for version in found if version.live_at(past))

    def _depend(self, past: int, start: bytes, end: bytes) -> None:
        if past > self._settled_us:  # a transaction of before may still be on its way
            self._buffer.depend(start, end)

    def _past(self, at: int | None, coll: int) -> int | None:
        now = self._buffer.ts
        if at is None or at == now:
            return None
        assert at < now, "the language refuses the future"
        known = self.schema.collections.get(coll)
        check_readable(at, system_horizon(coll, now) if known is None else horizon_of(known, now))
        return at

    # ------------------------------------------------------------ writing documents

    def put(self, coll: CollectionDefinition, doc_id: int, data: Fields, ttl: Time | None) -> None:
        """Write a new version with its index entries.

        Raises `constraint_failure` for a unique constraint, `invalid_request` beyond 8 MiB.
        """
        raw = _encoded(data, ttl)
        prefix = keys.document_prefix(self.schema.scope, coll.id, doc_id)
        touched = self._touch(coll, prefix)
        touched.deleted = False
        entries: dict[bytes, Entry] = {}
        document = Document(coll.id, doc_id, None, data, ttl)
        by_index = []
        for index in _kept(coll):
            some = self._entries(coll, index, document)
            entries.update(some)
            if index.unique:
                by_index.append((index, some))
        if by_index:
            check_unique(doc_id, by_index, self._buffer.live)
        if coll.staged is not None:
            entries.update(self._staged_entries(coll.staged, document))
        self._replace(touched, prefix, Entry(raw, None), entries)

    def delete(self, coll: CollectionDefinition, doc_id: int) -> None:
        """Delete a document that is there."""
        prefix = keys.document_prefix(self.schema.scope, coll.id, doc_id)
        touched = self._touch(coll, prefix)
        touched.deleted = True
        gone = touched.base is None or touched.base.deleted
        self._replace(touched, prefix, None if gone else Entry(mvcc.DELETED, None), {})

    def new_id(self) -> int:
        """Draw a document id that grows with time and that no other worker draws."""
        return self._draw_id(self._buffer.ts)

    def free_id(self, coll: int) -> int:
        """Draw an id that no document of the collection has had (SAFETY 27)."""
        while True:
            drawn = self.new_id()
            prefix = keys.document_prefix(self.schema.scope, coll, drawn)
            if self._buffer.current(prefix) is None:
                self._touched[prefix] = _Touched(None, {}, [])  # else the write would look again
                return drawn

    def _touch(self, coll: CollectionDefinition, prefix: bytes) -> _Touched:
        touched = self._touched.get(prefix)
        if touched is None:
            base = self._buffer.current(prefix)
            touched = self._touched[prefix] = _Touched(base, {}, [])
            if base is not None and not base.deleted and (coll.indexes or coll.staged):
                document = document_of(base, coll)
                for index in _kept(coll):
                    touched.base_entries.update(self._entries(coll, index, document))
                if coll.staged is not None:
                    touched.base_entries.update(self._staged_entries(coll.staged, document))
        return touched

    def _entries(
        self, coll: CollectionDefinition, index: IndexDefinition, document: Document
    ) -> dict[bytes, Entry]:
        now_us = self._buffer.ts
        found = entries_of(Site(self.schema.scope, coll, self._compute, now_us), index, document)
        is_exact = self._settled_us == now_us  # it commits at this very time, or not at all
        if is_exact or document.ts is not None or not coll.computed_fields:
            return found
        then = Site(self.schema.scope, coll, self._compute, now_us + ANOTHER_TIME_US)
        if _settled(found) != _settled(entries_of(then, index, document)):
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
        for index in _kept(staged):
            found.update(self._entries(staged, index, document))
        return found

    def _replace(
        self,
        touched: _Touched,
        prefix: bytes,
        version: Entry | None,
        entries: dict[bytes, Entry],
    ) -> None:
        """Write how a document and its `entries`, which are used up, differ from its base."""
        self._buffer.take_back(touched.own)
        for place, before in touched.base_entries.items():
            if place not in entries:
                entries[place] = Entry(mvcc.DELETED, None)
            elif entries[place].raw == before.raw:
                del entries[place]
        if version is not None:
            entries[prefix] = version
        touched.own = list(entries)
        self._buffer.write(entries.items())

    # ------------------------------------------------------------ writing definitions

    def put_definition(
        self, coll: int, doc_id: int, data: Fields, steps: Sequence[Step] = ()
    ) -> CollectionDefinition | None:
        """Write a definition or secret; a collection's new indexes get numbers and are built.

        `steps` are how the documents of a collection become what it defines now. Raises
        `constraint_failure` for a second credential of a document, `invalid_schema` for a unique
        constraint that would be without its index.
        """
        if coll == SystemCollection.COLLECTION:
            data = prepared_collection(
                self._buffer, self._compute, doc_id, data, steps, staging=self._is_staging
            )
        found = data.get("ttl")
        ttl = found if isinstance(found, Time) else None
        if coll == SystemCollection.DATABASE and self.get(coll, doc_id) is None:
            settle(self._buffer, doc_id, [definition.id for definition in self.above])
        if coll in SYSTEM_INDEXED:
            self.put(SYSTEM_INDEXED[coll], doc_id, data, ttl)
        else:
            self._write_definition(coll, doc_id, _encoded(data, ttl))
        return collection_definition(doc_id, data) if coll == SystemCollection.COLLECTION else None

    def delete_definition(self, coll: int, doc_id: int) -> None:
        """Delete a definition or secret."""
        if coll in SYSTEM_INDEXED:
            self.delete(SYSTEM_INDEXED[coll], doc_id)
        else:
            self._write_definition(coll, doc_id, None)

    def next_definition_id(self, coll: int) -> int:
        """Return the lowest number that no definition of that kind has or has had."""
        return free_definition_id(self._buffer, coll)

    def next_index_id(self) -> int:
        """Return the lowest number that no index has and of whose entries nothing is left."""
        return free_index_id(self._buffer, ())

    def _write_definition(self, coll: int, doc_id: int, raw: bytes | None) -> None:
        prefix = keys.document_prefix(self.schema.scope, coll, doc_id)
        touched = self._touched.get(prefix)
        if touched is None:
            touched = self._touched[prefix] = _Touched(self._buffer.current(prefix), {}, [])
        touched.deleted = raw is None
        gone = raw is None and (touched.base is None or touched.base.deleted)
        self._replace(touched, prefix, None if gone else Entry(raw or mvcc.DELETED, None), {})
        self._schema_changed |= bumps_schema(coll)

    @contextmanager
    def staging(self) -> Iterator[None]:
        """Put aside what is written to definitions meanwhile, for a commit to come."""
        self._is_staging = True
        yield
        self._is_staging = False
        own = self._buffer.own
        staged = []
        for prefix, touched in self._touched.items():
            base, written = touched.base, own.get(prefix)
            is_collection = keys.document_of(prefix)[1] == SystemCollection.COLLECTION
            if is_collection and base and not base.deleted and written and not touched.deleted:
                staged.append((prefix, Entry(staged_version(base, written.raw), None)))
            self._buffer.take_back(touched.own)
        self._touched.clear()
        forget_staged(self._buffer)
        self._buffer.write(staged)

    def forget_staged(self) -> None:
        """Let go of what `staging` put aside."""
        self._schema_changed |= forget_staged(self._buffer)

    def fill_index(self) -> "QueryView | None":
        """Do one step of building an index of any database (leader only).

        Return the view that has its writes, None when no index is building.
        """
        build = next_build(self._buffer)
        if build is None:
            return None
        number, index = build
        view = self.database(number)
        if view is None:
            end_build(self._buffer, number, index)
            return self
        view.fill(index)
        return view

    def fill(self, index: int) -> None:
        """Do one step of building this index of the database."""
        fill(self._buffer, self.schema, self._compute, index)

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
        if self._schema_changed:
            mark_schema(self._buffer)
        own, writes, late = self._buffer.own, [], []
        for place, entry in own.items():
            if entry.late is None:
                writes.append((place, entry.raw))
            else:
                late.append((entry.late, entry.raw))
        return Effects(
            base,
            leader_term,
            self._buffer.ts,
            self._buffer.reads(),
            tuple(writes),
            tuple(late),
            keys.schema_prefix(self.schema.scope) in own,
            self._buffer.valid_before,
        )


def _kept(coll: CollectionDefinition) -> list[IndexDefinition]:
    """Return the indexes that writes keep up to date: one that failed is never read."""
    return [index for index in coll.indexes if index.status is not IndexStatus.FAILED]


def _settled(entries: dict[bytes, Entry]) -> dict[bytes, bytes]:
    """Return the entries whose place waits for no time."""
    return {prefix: entry.raw for prefix, entry in entries.items() if not entry.late}


def _encoded(data: Fields, ttl: Time | None) -> bytes:
    try:
        deep = depth_of(data) > DEPTH_MAX
    except RecursionError:
        deep = True
    if deep:
        raise QueryError("invalid_request", f"A document is nested {DEPTH_MAX} deep at most.")
    raw = mvcc.encode_version(data, ttl)
    if len(raw) > VERSION_BYTES_MAX:
        raise QueryError(
            "invalid_request",
            f"Version bytes ({len(raw)}) exceeds threshold ({VERSION_BYTES_MAX})",
        )
    return raw


def _known(bound: Bound | None, now: Time) -> Bound | None:
    """Put own versions where they stand in this query: at the time of its snapshot."""
    if bound is None:
        return None
    return Bound(tuple([resolved(value, now) for value in bound.values]), bound.id, bound.exclusive)
