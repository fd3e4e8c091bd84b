"""Computation of the event that a write produces for an event source.

A transaction produces at most one event per document. The document is evaluated before and after
the transaction, each time with a `Runtime` at that timestamp. It is a member of the set if it is in
the base set, the caller may read it, and it passes every `where`.

    member before   member after   event    data
    no              yes            add      the new version
    yes             yes            update   the new version
    yes             no             remove   the previous version

An event source is a base set (`all()`, an index or one document) wrapped in `where` and `map`
layers. Fields that `eventsOn` watches are read from the base document. An update must change at
least one of them, and they have no effect on `add` and `remove`.

Note: losing read access counts as leaving the set. The `remove` event shows the last readable
version once more.
"""

from collections.abc import Callable
from typing import Any, Literal, NamedTuple

from faunadb.fql.executor.materialize import materialize
from faunadb.fql.executor.sets import AllSet, IndexSet, MapSet, SingleSet, WhereSet
from faunadb.fql.runtime.calls import call_set_callback, predicate_result
from faunadb.fql.runtime.comparison import structurally_equal
from faunadb.fql.runtime.documents import document_field as field_of
from faunadb.fql.runtime.documents import document_value, read
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc, EventSource, SetValue
from faunadb.fql.runtime.view import Document
from faunadb.fql.wire.result import Result

EventType = Literal["add", "update", "remove"]
Layer = WhereSet | MapSet
Versions = tuple[Document | None, Document | None]  # in the base set, before and after a change


class SetEvent(NamedTuple):
    """An event's type and the data that the client receives."""

    kind: EventType
    data: Result


class SourceParts(NamedTuple):
    """The components of an event source.

    `filters` holds the layers up to and including the last `where`, and `projections` the `map`
    layers after it. `fields` holds the watched paths, and is empty if every change counts.
    """

    base: SetValue
    coll: int
    filters: tuple[Layer, ...]
    projections: tuple[Layer, ...]
    fields: tuple[tuple[str | int, ...], ...]


def decompose_source(source: EventSource) -> SourceParts:
    """Split an event source that `check_source` has accepted into its components."""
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


def changed_versions(
    coll: int, doc_id: int, before: Runtime, after: Runtime, in_base: Callable[[Document], bool]
) -> Versions:
    """Return the versions of a document that the transaction at the time of `after` wrote.

    `in_base` tests whether a version is in the base set.
    """
    written = after.view.get(coll, doc_id)
    after.charge_bytes_read()
    if written is not None and written.ts != after.view.snapshot_ts:
        return None, None  # An index backfill: the document itself did not change.
    previous = before.view.get(coll, doc_id)
    before.charge_bytes_read()
    return (
        previous if previous is not None and in_base(previous) else None,
        written if written is not None and in_base(written) else None,
    )


def compute_event(
    parts: SourceParts, versions: Versions, before: Runtime, after: Runtime, *, may_update: bool
) -> SetEvent | None:
    """Return the event for a change, or None. Raises `QueryError` or `OverBudget`.

    `may_update` is false if the base set is an index whose entries have not changed.
    """
    old, new = _readable(before, versions[0]), _readable(after, versions[1])
    was_member, old_value = _apply_filters(before, old, parts.filters)
    is_member, new_value = _apply_filters(after, new, parts.filters)
    if is_member:
        if was_member and not (
            may_update and _watched_fields_changed(parts.fields, before, old, after, new)
        ):
            return None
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
    """Return whether a base document passes all filters, and its value after these layers."""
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
    return not fields or any(
        not structurally_equal(after, _value_at(before, old, path), _value_at(after, new, path))
        for path in fields
    )


def _value_at(rt: Runtime, doc: Doc | None, path: tuple[str | int, ...]) -> Any:
    """Return the value at `path`, or None if there is none."""
    if doc is None:
        return None
    value = field_of(rt, doc, str(path[0]))
    for part in path[1:]:
        if isinstance(value, dict):
            value = value.get(part)
        elif type(value) is Doc and isinstance(part, str):
            value = None if read(rt, value) is None else field_of(rt, value, part)
        elif isinstance(value, list) and isinstance(part, int):
            value = value[part] if 0 <= part < len(value) else None
        else:
            return None
    return value
