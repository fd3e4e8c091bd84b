"""Incremental index builds for large collections, in steps of ordinary transactions.

A worker runs `backfill_step` until the build has ended (`index_builds.py`). A step reads the next
documents in ID order and writes their entries. Each step stores the position of the next one in the
replicated state, so a new leader can resume the build (safety rule 13 in
`docs/internals/safety.md`). Concurrent writes maintain the index as if it were complete, and the
last step marks it as complete. A step may therefore repeat an entry. That only adds a version, and
is cheaper than a lookup. The entries of a step are committed in parts (`build_parts.py`).

Note: the documents are not in a step's read set, so writes cannot make a build start again. A write
that changes or removes an entry writes the key of that entry. The leader must therefore drop every
key from a step that has been written since the step's base. The remaining entries are still right.

Totals cannot be repeated or dropped. Writes add their increments from the moment at which the
aggregates are declared, so the steps add each document as it was at that moment, exactly once.

The build of a unique constraint ends with steps that search it for duplicates (`duplicates.py`).
Neither their result nor their failure can fail the build.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import repeat
from typing import NamedTuple

import msgspec

from faunadb.errors import Malformed, QueryError
from faunadb.model.codec import block_decoder, encode_value
from faunadb.model.schema import (
    CollectionDefinition,
    IndexDefinition,
    IndexStatus,
    Schema,
    SystemCollection,
)
from faunadb.model.values import TRANSACTION_TIME, Fields, Value
from faunadb.store.catalog.build_parts import PART_ENTRIES_MAX
from faunadb.store.catalog.definitions import bump_schema_version, stored_collection
from faunadb.store.catalog.duplicates import continue_search
from faunadb.store.catalog.index_builds import (
    BuildPosition,
    BuildStep,
    SearchPosition,
    build_position,
    end_build,
    save_build_position,
)
from faunadb.store.documents import decode_document
from faunadb.store.indexes.entries import (
    Compute,
    Entry,
    IndexContext,
    analyzer_mismatch,
    compute_entries,
    entries_for,
)
from faunadb.store.indexes.reuse import backing_indexes, staged_definition
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import Block, TaggedBlock, newest_blocks, prefix_of, tag_of
from faunadb.store.row_blocks import ID_OFFSET, ByteCounter, block_payloads, uncompressed_sizes
from faunadb.store.rows import DocumentRows
from faunadb.store.schema import BACKING, STAGED
from faunadb.store.writes.buffer import Buffer
from faunadb.store.writes.increments import count_document

REASON_CHARACTERS_MAX = 1000
# A single document may exceed each limit of a step.
STEP_ENTRIES_MAX = 9 * PART_ENTRIES_MAX
STEP_VISITED_MAX = 16_000  # Includes deleted and expired documents.
STEP_BYTES_MAX = 512 * 1024  # Written.
STEP_READ_BYTES_MAX = 4 * 1024 * 1024  # Uncompressed.
_KNOWN_FIELDS_BYTES_MAX = 256  # Longer fields rarely repeat, and would take too much memory.
_EMPTY_DOCUMENT = mvcc.encode_version({}, None)  # Is decoded in place of a deletion.


class StepLimits(NamedTuple):
    """A step ends once `is_late` returns True. One that `is_short` fits in one transaction."""

    is_late: Callable[[], bool]
    is_short: bool = False


def backfill_step(
    buffer: Buffer, schema: Schema, compute: Compute, step: BuildStep, limits: StepLimits
) -> IndexStatus:
    """Run a step in the buffer's database, and return the status of the index after it.

    The step always passes at least one document. The build of an index that has been dropped
    counts as complete.
    """
    position = build_position(buffer, step.index)
    if position.search is not None:
        return _search_step(buffer, schema, step, position, limits)
    if (found := _building(schema, step.index)) is None:
        end_build(buffer, schema.scope, step.index)
        return IndexStatus.COMPLETE
    if step.failure:
        return _finish(buffer, found[0].id, step.index, step.failure)
    if found[1].has_other_analyzer:
        return retire_text_index(buffer, found[0].id, found[1])
    is_unique = _constraint(schema, step.index) is not None
    return _index_batch(buffer, compute, *found, limits, is_unique=is_unique)


def retire_text_index(buffer: Buffer, coll: int, index: IndexDefinition) -> IndexStatus:
    """Mark a text index as failed, because this process cannot keep its entries up to date.

    It loses its analyzer version, so that no member reads or reuses it, even after a rollback.
    """
    return _finish(buffer, coll, index.id, analyzer_mismatch(index), analyzer="")


def _building(schema: Schema, number: int) -> tuple[CollectionDefinition, IndexDefinition] | None:
    """Return an index that is being built and its collection, or None if it has been dropped."""
    for coll in schema.collections.values():
        for definition in (coll, coll.staged) if coll.staged else (coll,):
            for index in definition.backing_indexes:
                if index.id == number and index.status is IndexStatus.BUILDING:
                    return definition, index
    return None


def _constraint(schema: Schema, number: int) -> tuple[CollectionDefinition, IndexDefinition] | None:
    """Return an active or staged unique constraint and its collection, or None if there is none."""
    for coll in schema.collections.values():
        for index in (*coll.constraints, *coll.staged_constraints):
            if index.id == number:
                return coll, index
    return None


def _search_step(
    buffer: Buffer, schema: Schema, step: BuildStep, position: BuildPosition, limits: StepLimits
) -> IndexStatus:
    """Continue a search. One that has failed, or whose constraint is gone, ends without a count."""
    assert position.search is not None
    if not step.failure and (constraint := _constraint(schema, step.index)):
        coll, index = constraint
        result = continue_search(buffer, index, position.search, limits.is_late)
        if isinstance(result, SearchPosition):
            save_build_position(buffer, index.id, msgspec.structs.replace(position, search=result))
            return IndexStatus.BUILDING
        _update_backing(buffer, coll.id, index.id, {"duplicates": result})
    if building := _building(schema, step.index):
        return _finish(buffer, building[0].id, step.index)
    end_build(buffer, schema.scope, step.index)
    return IndexStatus.COMPLETE


def _index_batch(
    buffer: Buffer,
    compute: Compute,
    coll: CollectionDefinition,
    index: IndexDefinition,
    limits: StepLimits,
    *,
    is_unique: bool,
) -> IndexStatus:
    position = build_position(buffer, index.id)
    documents = position.documents
    first = keys.document_prefix(buffer.scope, coll.id, position.place)
    end = keys.successor(keys.collection_prefix(buffer.scope, coll.id))
    context = IndexContext(buffer.scope, coll, compute, buffer.ts)
    source = _EntrySource(context, index, newest_blocks(buffer.reader, first, end, buffer.ts))
    is_late, is_short = limits
    entries_max = PART_ENTRIES_MAX if is_short or index.is_aggregate else STEP_ENTRIES_MAX
    for visited, (row, fields) in enumerate(source.rows()):
        if visited and (
            len(buffer.own) >= entries_max
            or visited >= STEP_VISITED_MAX
            or source.counter.bytes_read > STEP_READ_BYTES_MAX
            or buffer.bytes_written >= STEP_BYTES_MAX
            or is_late()
        ):
            save_build_position(buffer, index.id, BuildPosition(_id_of(row), documents))
            return IndexStatus.BUILDING
        try:
            if index.is_aggregate:
                documents += _add_to_totals(buffer, context, index, row, source.counter)
            elif row[1][0] == mvcc.LIVE or mvcc.is_live(row[1], buffer.ts):
                documents += 1
                buffer.write(source.entries(row, fields))
        except (QueryError, RecursionError) as error:
            # The buffer may be too full to take the status update.
            buffer.discard_writes(tuple(buffer.own))
            reason = f"The document with id {_id_of(row)} cannot be indexed. {error}"
            return _finish(buffer, coll.id, index.id, reason)
    if is_unique:
        searching = BuildPosition(position.place, documents, SearchPosition())
        save_build_position(buffer, index.id, searching)
        return IndexStatus.BUILDING
    return _finish(buffer, coll.id, index.id)


def _id_of(row: mvcc.Pair) -> int:
    return keys.entry_doc_id(prefix_of(row[0]))


class _BytesRead(msgspec.Struct):
    bytes_read: int = 0


class _EntrySource:
    """The documents in `blocks` and their entries. It decodes as little of them as it can.

    Documents with the same indexed fields and TTL have the same entries, apart from the ID at the
    end of each prefix. These entries are computed only once.
    """

    def __init__(
        self, context: IndexContext, index: IndexDefinition, blocks: Iterator[Block]
    ) -> None:
        self._context = context
        self._index = index
        self._blocks = blocks
        self.counter = _BytesRead()  # With `self` in its place, a cycle would keep the last block.
        self._documents = DocumentRows(iter(()), context.coll, self.counter)
        names = index.field_names or ()
        decodable = {name for name in names if name.isidentifier()}
        needs_document = index.has_marks or index.id in context.coll.computed_index_ids
        # The fields that determine the entries. It is empty if that takes the whole document.
        self._names = () if needs_document or len(decodable) < len(names) else names
        self._decode = self._documents.decoder(self._names)
        self._known: dict[bytes, list[tuple[bytes, Entry]]] = {}  # without the ID

    def rows(self) -> Iterator[tuple[mvcc.Pair, Sequence[Value] | None]]:
        """Yield every document, even a dead one, with its indexed fields if they are decoded."""
        can_decode = self._names and not self._index.is_aggregate
        decode = block_decoder(self._names) if can_decode else None
        for block in self._blocks:
            raws = block.raws
            if mvcc.DELETED in raws:
                raws = [_EMPTY_DOCUMENT if raw == mvcc.DELETED else raw for raw in raws]
            tagged = TaggedBlock(block.keys, raws, set(map(tag_of, raws)))
            self.counter.bytes_read += sum(uncompressed_sizes(tagged))
            fields: Iterable[Sequence[Value] | None] = repeat(None)
            if decode and max(tagged.tags) < mvcc.COMPRESSED and not self._context.coll.migrations:
                with suppress(Malformed):  # `entries` resolves a placeholder or reports the error.
                    fields = zip(*decode(block_payloads(tagged)), strict=True)
            yield from zip(block, fields, strict=False)

    def entries(
        self, row: mvcc.Pair, fields: Sequence[Value] | None
    ) -> Iterable[tuple[bytes, Entry]]:
        """Return the entries by prefix for a result of `rows` that is live."""
        if not self._names:
            document = self._documents.document(row)
            return compute_entries(self._context, self._index, document).items()
        key, raw = row
        fields = fields or self._decode(row)
        ttl = None if raw[0] == mvcc.LIVE else mvcc.decode_ttl(raw)
        if (known := self._known.get(encoded := encode_value([*fields, ttl]))) is not None:
            doc_id = key[ID_OFFSET : -keys.SUFFIX_BYTES]
            return [(head + doc_id, entry) for head, entry in known]
        found = entries_for(self._context, self._index, [*fields], _id_of(row), ttl).items()
        if len(encoded) <= _KNOWN_FIELDS_BYTES_MAX:
            self._known[encoded] = [(prefix[: -keys.ID_BYTES], entry) for prefix, entry in found]
        return found


def _add_to_totals(
    buffer: Buffer,
    context: IndexContext,
    index: IndexDefinition,
    row: mvcc.Pair,
    counter: ByteCounter,
) -> bool:
    """Add the version of `row` from when the aggregates were declared. False if there is none."""
    found: mvcc.Version | None = mvcc.as_version(row)
    if keys.key_ts(row[0]) > index.since_us:
        found = mvcc.newest(buffer.reader, row[0][: -keys.SUFFIX_BYTES], index.since_us)
        counter.bytes_read += 0 if found is None else mvcc.uncompressed_bytes(found.raw)
    if found is None or not found.live_at(buffer.ts):
        return False
    count_document(buffer, context, index, decode_document(found, context.coll))
    return True


def _finish(
    buffer: Buffer, coll: int, index: int, failure: str = "", **changes: str
) -> IndexStatus:
    """End a build, which is complete unless there is a `failure`. `changes` go into `$backing`."""
    status = IndexStatus.FAILED if failure else IndexStatus.COMPLETE
    result: Fields = {"status": status.value, "since": TRANSACTION_TIME, **changes}
    if failure:
        result["reason"] = failure[:REASON_CHARACTERS_MAX]
    _update_backing(buffer, coll, index, result)
    end_build(buffer, buffer.scope, index)
    return status


def _update_backing(buffer: Buffer, coll: int, index: int, result: Fields) -> None:
    """Add `result` to an index's `$backing` item. Only a difference creates a schema version."""
    before = stored_collection(buffer, coll)
    data = _with_result(before, index, result)
    if staged := staged_definition(data):
        data[STAGED] = _with_result(staged, index, result)
    raw = mvcc.encode_version(data, None)
    if raw != mvcc.encode_version(before, None):
        definition = keys.document_prefix(buffer.scope, SystemCollection.COLLECTION, coll)
        buffer.write([(definition, Entry(raw, None))])
        bump_schema_version(buffer)


def _with_result(data: Fields, index: int, result: Fields) -> Fields:
    """Update an index in one definition. Active and staged ones may share the index."""
    items: list[Value] = [
        {**item, **result} if item["id"] == index else item for item in backing_indexes(data)
    ]
    return {**data, BACKING: items}
