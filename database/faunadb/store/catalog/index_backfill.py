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
A build that waits for disk space keeps no history, so it may then have to begin again.

The build of a unique constraint ends with steps that search it for duplicates (`duplicates.py`).
Neither their result nor their failure can fail the build.
"""

from collections.abc import Callable
from typing import NamedTuple

import msgspec

from faunadb.errors import QueryError, Unindexable
from faunadb.model.schema import CollectionDefinition, IndexDefinition, IndexStatus, Schema
from faunadb.model.values import Fields
from faunadb.store.catalog.backing import (
    finish_build,
    owners_of,
    rebuild,
    retire,
    unindexable_reason,
    update_backing,
)
from faunadb.store.catalog.build_parts import PART_ENTRIES_MAX
from faunadb.store.catalog.duplicates import continue_search, find_constraint
from faunadb.store.catalog.entry_source import EntrySource, id_of
from faunadb.store.catalog.index_builds import (
    BuildPosition,
    BuildStep,
    SearchPosition,
    build_position,
    end_build,
    save_build_position,
)
from faunadb.store.documents import decode_document
from faunadb.store.horizon import HISTORY_MIN_US
from faunadb.store.indexes.entries import Compute, IndexContext
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.row_blocks import ByteCounter
from faunadb.store.writes.buffer import Buffer
from faunadb.store.writes.increments import count_document

# A single document may exceed each limit of a step.
STEP_ENTRIES_MAX = 9 * PART_ENTRIES_MAX
STEP_VISITED_MAX = 16_000  # Includes deleted and expired documents.
STEP_BYTES_MAX = 512 * 1024  # Written.
STEP_READ_BYTES_MAX = 4 * 1024 * 1024  # Uncompressed.
WAITS_FOR_SPACE = (
    "The build waits for disk space, so that writes keep a tenth of the volume. Expand the "
    "volumes, delete data, or remove the index."
)


class StepLimits(NamedTuple):
    """A step ends once `is_late` returns True. One that `is_short` fits in one transaction."""

    is_late: Callable[[], bool]
    is_short: bool = False


class DocumentFails(Exception):
    """The entries of a document cannot be computed. The text is the failure of the index."""

    def __init__(self, doc_id: int, error: Exception) -> None:
        reason = f"The document with id {doc_id} cannot be indexed. {error}"
        super().__init__(unindexable_reason(error) if isinstance(error, Unindexable) else reason)


def backfill_step(
    buffer: Buffer, schema: Schema, compute: Compute, step: BuildStep, limits: StepLimits
) -> IndexStatus:
    """Run a step in the buffer's database, and return the status of the index after it.

    The step always passes at least one document. The build of an index that has been dropped
    counts as complete.
    """
    if build_position(buffer, step.index).search is not None:
        return _search_step(buffer, schema, compute, step, limits)
    if (found := _building(schema, step.index)) is None:
        end_build(buffer, schema.scope, step.index)
        return IndexStatus.COMPLETE
    if step.failure:
        return finish_build(buffer, found[0].id, step.index, step.failure)
    if found[1].is_outdated:
        return retire(buffer, found[0].id, found[1])
    if step.lacks_space or found[1].failure:
        if step.lacks_space:
            _wait_for_space(buffer, schema, step.index)
        else:
            _resume(buffer, found[0].id, found[1])
        return IndexStatus.BUILDING
    is_unique = find_constraint(schema.collections.values(), step.index) is not None
    return _index_batch(buffer, compute, *found, limits, is_unique=is_unique)


def _wait_for_space(buffer: Buffer, schema: Schema, number: int) -> None:
    """Record that a build waits, and so do the builds of totals that are queued behind it.

    Totals lose their `builder` and are therefore checked, because 0.6.0 would continue their build.
    """
    for coll in schema.collections.values():
        for index in coll.all_backing_indexes:
            if index.status is IndexStatus.BUILDING and (index.id == number or index.is_aggregate):
                builder = None if index.is_aggregate else index.builder or None
                changes: Fields = {"reason": WAITS_FOR_SPACE, "builder": builder}
                update_backing(buffer, coll.id, index.id, changes)


def _resume(buffer: Buffer, coll: int, index: IndexDefinition) -> None:
    if index.is_aggregate and index.since_us < buffer.ts - HISTORY_MIN_US:
        rebuild(buffer, coll, index, index.builder)
    else:
        update_backing(buffer, coll, index.id, {"reason": None})


def _building(schema: Schema, number: int) -> tuple[CollectionDefinition, IndexDefinition] | None:
    """Return an index that is being built and its collection, or None if it has been dropped."""
    owners = owners_of(schema, number)
    return next((owner for owner in owners if owner[1].status is IndexStatus.BUILDING), None)


def _search_step(
    buffer: Buffer, schema: Schema, compute: Compute, step: BuildStep, limits: StepLimits
) -> IndexStatus:
    """Continue a search. One that has failed, or whose constraint is gone, ends without a count."""
    position = build_position(buffer, step.index)
    assert position.search is not None
    if not step.failure and (
        constraint := find_constraint(schema.collections.values(), step.index)
    ):
        coll, index = constraint
        context = IndexContext(buffer.scope, coll, compute, buffer.ts)
        result = continue_search(buffer, context, index, position.search, limits.is_late)
        if isinstance(result, SearchPosition):
            save_build_position(buffer, index.id, msgspec.structs.replace(position, search=result))
            return IndexStatus.BUILDING
        update_backing(buffer, coll.id, index.id, {"duplicates": result})
    if building := _building(schema, step.index):
        return finish_build(buffer, building[0].id, step.index)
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
    context = IndexContext(buffer.scope, coll, compute, buffer.ts)
    try:
        place, count = _write_entries(buffer, context, index, position.place, limits)
    except DocumentFails as error:
        return finish_build(buffer, coll.id, index.id, str(error))
    if place is None and not is_unique:
        return finish_build(buffer, coll.id, index.id)
    documents = position.documents + count
    if place is None:
        position = BuildPosition(position.place, documents, SearchPosition())
    else:
        position = BuildPosition(place, documents)
    save_build_position(buffer, index.id, position)
    return IndexStatus.BUILDING


def _write_entries(
    buffer: Buffer, context: IndexContext, index: IndexDefinition, first: int, limits: StepLimits
) -> tuple[int | None, int]:
    """Write the entries or totals of the documents of one step, from the ID `first` on.

    Return the next ID or None at the end, and the number of documents. Raises `DocumentFails`.
    """
    source = EntrySource(buffer.reader, context, index, first)
    documents = 0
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
            return id_of(row), documents
        try:
            if index.is_aggregate:
                documents += _add_to_totals(buffer, context, index, row, source.counter)
            elif row[1][0] == mvcc.LIVE or mvcc.is_live(row[1], buffer.ts):
                documents += 1
                buffer.write(source.entries(row, fields))
        except (QueryError, RecursionError) as error:
            # The buffer may be too full to take the status update.
            buffer.discard_writes(tuple(buffer.own))
            raise DocumentFails(id_of(row), error) from None
    return None, documents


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
