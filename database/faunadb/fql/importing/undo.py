"""The server side of `faunadb bulk undo`, which brings back the values that a migration discarded.

Each record is a document from a copy that precedes the migration. The collection's stored steps
since that copy turn the record into what the migrations left. A field gets its old value only if
it still holds exactly that, so a later write is kept, even one that removed a value which the
migration had spared. No query can make this comparison, because none can read the stored steps.

The IDs of the filled documents are stored with the batch, as a series of `accepted_ids.py` for each
field. A repeated run therefore never fills a field again that an application has emptied since.
"""

from collections.abc import Sequence
from typing import NamedTuple

from faunadb.errors import InvalidRequest, QueryError
from faunadb.fql.documents import writes
from faunadb.fql.importing import batches
from faunadb.fql.importing.accepted_ids import accepted_in_batch, add_accepted
from faunadb.fql.importing.messages import (
    BatchImport,
    InvalidRecord,
    NoteKind,
    UndoBatch,
    UndoOutcome,
    UndoResult,
)
from faunadb.fql.importing.migrated import steps_after
from faunadb.fql.importing.receipts import receipt_id
from faunadb.fql.importing.records import Record, references_in
from faunadb.fql.importing.schema import collection_shapes
from faunadb.fql.importing.values import DELETED_COLLECTION_ID, ValueDecoder
from faunadb.fql.migrations.errors import format_path
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc
from faunadb.model.field_types import ANY
from faunadb.model.migration_steps import (
    Add,
    Drop,
    FieldPath,
    MoveConflicts,
    apply_steps,
    source_path,
    value_at,
)
from faunadb.model.schema import CollectionDefinition
from faunadb.model.times import format_micros
from faunadb.model.value_codec import encode_value
from faunadb.model.values import Value


class _Field(NamedTuple):
    """A field to fill. `filled` has the IDs of earlier requests, and `added` those of this one."""

    path: FieldPath
    migrated_us: int
    series: str
    filled: set[int]
    added: list[int]


def undo_batch(
    rt: Runtime, view: batches.ImportView, batch: UndoBatch, lines: Sequence[bytes], budget: Budget
) -> UndoResult:
    """Fill the fields in `view`, the view of `rt`. Raises `QueryError` or `InvalidRequest`."""
    coll = batches.target_collection(rt, batch.collection)
    batches.require_built_constraints(coll)
    batch_id = receipt_id(coll, [], lines[:1])
    fields = []
    for path, filled in batch.fields:
        migrated_us = _migration_time(coll, path, batch.copy_us)
        series = f"undo {migrated_us} {path}"
        own = accepted_in_batch(view, coll, series, batch_id)  # if a response was lost
        fields.append(_Field(path, migrated_us, series, own | filled, []))
    shapes = collection_shapes(rt.schema.collections.values())
    decoder = batches.record_decoder(rt, BatchImport(batch.collection, ""), shapes)
    steps = steps_after(coll, batch.copy_us)
    outcomes = []
    for line in lines:
        decoder.values.missing_collections.clear()
        try:
            record = decoder.decode(line)
        except InvalidRecord as error:
            raise InvalidRequest(f"A document of the copy cannot be read: {error}") from None
        assert record.id is not None
        left = apply_steps(record.fields, steps, rt.compiler.check_time)
        outcome, text = _undo(rt, view, coll, fields, record, left, decoder.values)
        outcomes.append((record.id, outcome, text[: batches.REASON_CHARACTERS_MAX]))
        if view.transaction_bytes > batches.WRITTEN_BYTES_MAX or budget.is_late():
            break
    for field in fields:
        if field.added:
            add_accepted(view, coll, field.series, batch_id, dict.fromkeys(field.added))
    return UndoResult([(field.migrated_us, field.series) for field in fields], outcomes)


def _migration_time(coll: CollectionDefinition, path: FieldPath, copy_us: int) -> int:
    """Return the time of the first migration after `copy_us` that could take a field's value."""
    subject = f"the field `{format_path(path)}` of `{coll.name}`"
    is_allowed = coll.wildcard or not coll.fields or path[0] in {each.name for each in coll.fields}
    if not is_allowed or path[0] in coll.computed_field_names:
        raise InvalidRequest(f"The schema does not store {subject}. Define it again first.")
    remedy = "Check the name."
    for migration in coll.migrations:
        has_conflicts = any(isinstance(step, MoveConflicts) for step in migration.steps)
        steps = [step for step in migration.steps if has_conflicts or not isinstance(step, Add)]
        if source_path(path, steps) != path:
            if migration.before_us > copy_us:
                return migration.before_us
            remedy = f"Restore the cluster time {format_micros(migration.before_us - 1)} instead."
    raise InvalidRequest(
        f"No migration has changed {subject} since {format_micros(copy_us)}, the time of the copy. "
        f"{remedy}"
    )


def _undo(
    rt: Runtime,
    view: batches.ImportView,
    coll: CollectionDefinition,
    fields: list[_Field],
    record: Record,
    left: Value,
    values: ValueDecoder,
) -> tuple[UndoOutcome, str]:
    """Fill one document. If only some of its fields have changed, it is filled and reported."""
    assert record.id is not None
    olds = [(each, value_at(record.fields, each.path)) for each in fields]
    lost = [(each, old) for each, old in olds if not _is_same(old, value_at(left, each.path))]
    if (document := view.get(coll.id, record.id)) is None:
        return ("deleted", "the document no longer exists") if lost else ("intact", "")
    migrated_us = max(each.migrated_us for each in fields)
    if document.shown_ts != record.ts_us and (document.ts or migrated_us) < migrated_us:
        return "refused", "it was written between the copy and the migration; restore a later time"
    data = document.data
    filled, changed = [], []
    for field, old in lost:
        if _is_same(old, value_at(data, field.path)):
            continue
        if record.id in field.filled or not _holds(field.path, data, left):
            changed.append(format_path(field.path))
        elif _has_unknown_name(field.path, old, values):
            return "refused", "its value names a collection or a function that no longer exists"
        else:
            put = [] if old is None else [Add(field.path, ANY, old)]
            data = apply_steps(data, [Drop(field.path), *put])
            filled.append(field)
    text = f"kept a later write to {', '.join(changed)}" if changed else ""
    if not filled:
        return "changed" if changed else "intact", text
    try:
        writes.put(rt, coll, Doc(coll.id, record.id), data, document.ttl, ("update", "it"))
    except QueryError as error:
        view.discard_write(coll.id, record.id)
        rt.epoch += 1
        return "refused", batches.failure_reason(error)
    for field in filled:
        field.added.append(record.id)
    return "filled", text


def _has_unknown_name(path: FieldPath, old: Value, values: ValueDecoder) -> bool:
    """Return whether the decoder has replaced a name in `old` that this database lacks."""
    prefix = f".{path[0]}"
    return any(
        kind is NoteKind.MISSING_DEFINITION and place.startswith(prefix)
        for kind, place in values.notes
    ) or (
        bool(values.missing_collections)
        and any(ref.coll == DELETED_COLLECTION_ID for ref in references_in(old))
    )


def _holds(path: FieldPath, data: Value, left: Value) -> bool:
    """Return whether `data` equals `left` at `path`, and has the same enclosing objects."""
    if path and isinstance(data, dict) and isinstance(left, dict):
        return _holds(path[1:], data.get(path[0]), left.get(path[0]))
    return _is_same(data, left)


def _is_same(one: Value, other: Value) -> bool:
    """Compare exactly, so that 1 differs from 1.0 and NaN equals itself, in any order of fields."""
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(_is_same(one[key], other[key]) for key in one)
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(_is_same, one, other))
    return encode_value(one) == encode_value(other)
