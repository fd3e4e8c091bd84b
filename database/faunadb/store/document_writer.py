"""The document writes of one query, with their index entries, totals and unique constraints.

Invariants: a document that is written several times gets one version. Each write recomputes its
index changes against the version from before the query.

Note: a `TransactionTime` in a buffered version stays a placeholder until the leader assigns the
transaction's timestamp.
"""

from collections.abc import Callable, Container, Iterator, Sequence
from contextlib import suppress

import msgspec

from faunadb.errors import QueryError, Unindexable
from faunadb.model.schema import Document, IndexDefinition, Schema
from faunadb.store.catalog.backing import StagedIndexFailure, retire
from faunadb.store.documents import DecodedVersions, as_staged
from faunadb.store.indexes.commit_time import FieldEvaluator, Provisional, find_pending
from faunadb.store.indexes.entries import (
    Entry,
    IndexContext,
    affected_indexes,
    compute_entries,
    unchanged_indexes,
)
from faunadb.store.indexes.totals import increments_between
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.writes.buffer import PAIR_BYTES, Buffer, TransactionTooLarge
from faunadb.store.writes.constraints import check_unique, other_holder
from faunadb.store.writes.document_writes import WrittenDocument, encode_document
from faunadb.store.writes.effects import Pending
from faunadb.store.writes.increments import buffer_increments


class DocumentWriter(msgspec.Struct, frozen=True, eq=False):
    """Writes documents to `buffer`. `written` has the state of each one by its prefix."""

    buffer: Buffer
    decoded: DecodedVersions
    schema: Schema
    computer: Callable[[Schema], FieldEvaluator]
    written: dict[bytes, WrittenDocument] = {}

    def put(self, context: IndexContext, new: Document, *, enforce_unique: bool) -> None:
        """Write a version of a document in the collection of `context`. See `View.put`."""
        buffer = self.buffer
        coll = context.coll
        raw = encode_document(new.data, new.ttl, new.original_ts)
        context.meter.charge_decoding(raw)
        prefix = keys.document_prefix(buffer.scope, coll.id, new.id)
        state = self._begin(context, prefix)
        state.deleted = False
        old = state.indexed
        indexes: Sequence[IndexDefinition] = coll.maintained_indexes
        unchanged: Container[int] = ()
        before: dict[bytes, Entry] = {}
        if old is not None:
            unchanged = unchanged_indexes(coll, old, new)
            indexes = affected_indexes(
                coll, unchanged, holds_entries=state.holds_entries(buffer.ts)
            )
            before = self._entries(context, indexes, old)
        entries = self._entries(context, indexes, new, before if enforce_unique else None)
        if state.pending or raw.find(mvcc.PLACEHOLDER) >= 0:
            state.replace_pending(buffer, self._pending(context, new, before, entries))
        if coll.has_aggregates:
            state.replace_increments(buffer, increments_between(context, old, new, unchanged))
        state.replace(buffer, prefix, Entry(raw, None), before, entries)

    def delete(self, context: IndexContext, doc_id: int) -> None:
        """Delete an existing document in the collection of `context`."""
        buffer = self.buffer
        coll = context.coll
        prefix = keys.document_prefix(buffer.scope, coll.id, doc_id)
        state = self._begin(context, prefix)
        state.deleted = True
        if state.pending:
            state.replace_pending(buffer, ())
        never_stored = state.base is None or state.base.deleted
        old = state.indexed
        version = None if never_stored else Entry(mvcc.DELETED, None)
        before = {} if old is None else self._entries(context, coll.maintained_indexes, old)
        if coll.has_aggregates:
            state.replace_increments(buffer, increments_between(context, old, None))
        state.replace(buffer, prefix, version, before, {})

    def discard(self, coll: int, doc_id: int) -> None:
        """Undo the writes of a document, if there are any."""
        state = self.written.pop(keys.document_prefix(self.buffer.scope, coll, doc_id), None)
        if state is not None:
            self.buffer.discard_writes(state.own)
            state.replace_pending(self.buffer, ())
            state.replace_increments(self.buffer, {})

    def withhold_pending(self) -> Pending:
        """Remove the provisional writes of the pending documents, and all others to their indexes.

        Deferred entries of other documents stay in the buffer. The query must have ended.
        """
        buffer = self.buffer
        pending = [each for state in self.written.values() for each in state.pending]
        for each in pending:
            # Only the size at the commit matters, and that is checked there.
            with suppress(TransactionTooLarge):
                self._withdraw(each)
        heads = {keys.index_prefix(buffer.scope, each.document.index) for each in pending}
        writes = [
            (prefix, entry.raw, entry.growth_bytes)
            for prefix, entry in buffer.own.items()
            if entry.deferred is None and prefix[: keys.HEAD_BYTES] in heads
        ]
        size_bytes = buffer.reserved_bytes + buffer.bytes_written
        buffer.discard_writes([prefix for prefix, _, _ in writes])
        other_bytes = buffer.bytes_written + buffer.growth_bytes + buffer.deferred_bytes
        return Pending(
            tuple([each.document for each in pending]),
            frozenset([each.document.coll for each in pending]),
            tuple(sorted(writes)),
            size_bytes - buffer.bytes_written,
            other_bytes + PAIR_BYTES * len(buffer.own),
        )

    def _withdraw(self, pending: Provisional) -> None:
        """Leave the writes to an index as if the document had been deleted."""
        buffer = self.buffer
        if pending.increments:
            buffer_increments(buffer, pending.increments, undo=True)
        else:
            buffer.discard_writes(buffer.own.keys() & pending.document.provisional)
            buffer.write([(prefix, Entry(mvcc.DELETED, None)) for prefix in pending.stored])

    def is_unused(self, coll: int, doc_id: int) -> bool:
        """Return True if no version of any age has this ID."""
        buffer = self.buffer
        prefix = keys.document_prefix(buffer.scope, coll, doc_id)
        if not buffer.is_unused(prefix, keys.collection_prefix(buffer.scope, coll + 1)):
            return False
        # Record the absence, so that the write that follows skips a second lookup.
        self.written[prefix] = WrittenDocument(None)
        return True

    def duplicates_of(
        self, context: IndexContext, document: Document
    ) -> Iterator[tuple[IndexDefinition, int]]:
        """Yield each unique constraint in which `document` has a duplicate, and one such ID."""
        coll = context.coll
        for index in coll.constraints:
            entries = {}
            with suppress(Unindexable):  # The import has failed that constraint.
                entries = compute_entries(context, index, document)
            for prefix, entry in entries.items():
                if (other := other_holder(self.buffer, coll, index, prefix, entry)) is not None:
                    yield index, other
                    break
        if (staged := coll.staged) is not None and staged.constraints:
            migrated = as_staged(staged, document, context.meter)
            yield from self.duplicates_of(msgspec.structs.replace(context, coll=staged), migrated)

    def _begin(self, context: IndexContext, prefix: bytes) -> WrittenDocument:
        coll = context.coll
        context.meter.note_write()
        for index in coll.outdated_indexes:
            retire(self.buffer, coll.id, index)
        state = self.written.get(prefix)
        if state is None:
            base = self.buffer.current(prefix)
            state = self.written[prefix] = WrittenDocument(base)
            if base is not None and not base.deleted and (coll.indexes or coll.staged):
                state.indexed = self.decoded.document(base, coll)
        return state

    def _pending(
        self,
        context: IndexContext,
        document: Document,
        before: dict[bytes, Entry],
        entries: dict[bytes, Entry],
    ) -> list[Provisional]:
        """Return the result of `find_pending` for the active and the staged schema."""
        evaluator = self.computer(self.schema)
        found = [*find_pending(context, evaluator, document, before, entries)]
        if (staged := context.coll.staged) is not None and staged.backing_indexes:
            migrated = as_staged(staged, document, context.meter)
            context = msgspec.structs.replace(context, coll=staged)
            found += find_pending(context, evaluator, migrated, before, entries)
        return found

    def _entries(
        self,
        context: IndexContext,
        indexes: Sequence[IndexDefinition],
        document: Document,
        stored: dict[bytes, Entry] | None = None,
    ) -> dict[bytes, Entry]:
        """Return the entries of a version in `indexes`.

        Unless `stored` is None, check the unique constraints. It holds the document's entries from
        before the query.

        This includes the indexes that exist only in the staged schema. Raises `StagedIndexFailure`
        if one of those cannot hold the document.
        """
        entries: dict[bytes, Entry] = {}
        coll = context.coll
        by_index = []
        for index in indexes:
            found = compute_entries(context, index, document)
            if index.unique and stored is not None:
                by_index.append((index, found))
            entries |= found
        if by_index:
            check_unique(coll, by_index, stored or {}, self.buffer)
        if (staged := coll.staged) is not None and staged.indexes:
            migrated = as_staged(staged, document, context.meter)
            context = msgspec.structs.replace(context, coll=staged)
            for index in staged.maintained_indexes:
                try:
                    entries |= compute_entries(context, index, migrated)
                except QueryError as error:
                    raise StagedIndexFailure(index.id, error) from None
        return entries
