"""What did a transaction do to a set that is followed? One event a document, or none.

The document is looked at before and after the transaction, each with a `Runtime` at that time:
is it in the set, may the caller read it, does it pass every `where`?

    before  after
    no      yes     add       with what it is now
    yes     yes     update    with what it is now
    yes     no      remove    with what it was just before

A source is a base (all, an index, a document) under layers of `where` and `map`. Fields that are
watched (`eventsOn`) are asked of the base: one is there (add), all were (remove), one differs.

Trap: losing the right to read is leaving the set; what was readable before is shown once more.
"""

from collections.abc import Callable
from typing import Any, Literal, NamedTuple

from faunadb.fql.executor.materialize import materialize
from faunadb.fql.executor.sets import AllSet, IndexSet, MapSet, SingleSet, WhereSet
from faunadb.fql.runtime.calls import call_set_callback, predicate_result
from faunadb.fql.runtime.comparison import structurally_equal
from faunadb.fql.runtime.documents import document_field as field_of
from faunadb.fql.runtime.documents import document_value, read
from faunadb.fql.runtime.state import Doc, EventSource, Runtime, SetValue
from faunadb.fql.runtime.view import Document
from faunadb.fql.wire.result import Result

EventType = Literal["add", "update", "remove"]
Layer = WhereSet | MapSet


class SetEvent(NamedTuple):
    """An event: what it did to the set, and what the client is shown."""

    kind: EventType
    data: Result


class SourceParts(NamedTuple):
    """A source taken apart. `filters` are the layers up to the last `where`, `projections` those above."""

    base: SetValue
    coll: int
    filters: tuple[Layer, ...]
    projections: tuple[Layer, ...]
    fields: tuple[tuple[str | int, ...], ...]


def decompose_source(source: EventSource) -> SourceParts:
    """Take apart a source that `check_source` let through."""
    layers: list[Layer] = []
    base = source.source
    while isinstance(base, WhereSet | MapSet):
        layers.insert(0, base)
        base = base.source
    filter_count = 1 + max(
        [n for n, layer in enumerate(layers) if type(layer) is WhereSet], default=-1
    )
    return SourceParts(
        base,
        _base_collection(base),
        tuple(layers[:filter_count]),
        tuple(layers[filter_count:]),
        source.fields,
    )


def _base_collection(base: SetValue) -> int:
    match base:
        case AllSet() | IndexSet():
            return base.coll
        case SingleSet(value=Doc() as doc):
            return doc.coll
    raise AssertionError(f"{base.tag} cannot be an event source")


def compute_event(
    parts: SourceParts,
    doc_id: int,
    before: Runtime,
    after: Runtime,
    in_base: Callable[[Document], bool],
) -> SetEvent | None:
    """Return what the transaction at `after`'s time did to the set by writing this document.

    `in_base` says whether a version is in the base. Raises `QueryError`, `OverBudget`.
    """
    written = after.view.get(parts.coll, doc_id)
    after.charge_bytes_read()
    if written is not None and written.ts != after.view.snapshot_ts:
        return None  # only an index was filled
    previous = before.view.get(parts.coll, doc_id)
    before.charge_bytes_read()
    old = _readable(before, previous if previous is not None and in_base(previous) else None)
    new = _readable(after, written if written is not None and in_base(written) else None)
    if not _watched_fields_changed(parts.fields, before, old, after, new):
        return None
    was_member, old_value = _apply_filters(before, old, parts.filters)
    is_member, new_value = _apply_filters(after, new, parts.filters)
    if is_member:
        kind: EventType = "update" if was_member else "add"
        return SetEvent(kind, _event_data(after, new_value, parts.projections))
    if was_member:
        return SetEvent("remove", _event_data(before, old_value, parts.projections))
    return None


def _readable(rt: Runtime, document: Document | None) -> Doc | None:
    if document is None:
        return None
    doc = document_value(rt, document, None)
    return doc if read(rt, doc) is not None else None


def _apply_filters(rt: Runtime, value: Any, filters: tuple[Layer, ...]) -> tuple[bool, Any]:
    """Return whether a document of the base is in the set, and its value so far."""
    if value is None:
        return False, None
    for layer in filters:
        result = call_set_callback(rt, layer.function, (value,), None)
        if type(layer) is MapSet:
            value = result
        elif not predicate_result(result):
            return False, None
    return True, value


def _event_data(rt: Runtime, value: Any, projections: tuple[Layer, ...]) -> Result:
    for layer in projections:
        value = call_set_callback(rt, layer.function, (value,), None)
    return materialize(rt, value)


def _watched_fields_changed(
    fields: tuple[tuple[str | int, ...], ...],
    before: Runtime,
    old: Doc | None,
    after: Runtime,
    new: Doc | None,
) -> bool:
    if not fields:
        return True
    old_values = [_value_at(before, old, path) for path in fields]
    new_values = [_value_at(after, new, path) for path in fields]
    if old is None:
        return any(value is not None for value in new_values)
    if new is None:
        return all(value is not None for value in old_values)
    return any(
        not structurally_equal(after, one, other)
        for one, other in zip(old_values, new_values, strict=True)
    )


def _value_at(rt: Runtime, doc: Doc | None, path: tuple[str | int, ...]) -> Any:
    """Return the value at a path, None when there is none."""
    if doc is None:
        return None
    value = field_of(rt, doc, str(path[0]))
    for part in path[1:]:
        if isinstance(value, dict):
            value = value.get(part)
        elif isinstance(value, list) and isinstance(part, int):
            value = value[part] if 0 <= part < len(value) else None
        else:
            return None
    return value
