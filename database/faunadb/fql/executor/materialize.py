"""Conversion of a runtime value to the result tree that is encoded (`wire/result.py`).

Documents are expanded one level deep: a document inside a document stays a reference. A set becomes
its first page. Inside a document, or nested in `SET_DEPTH_MAX` other sets, it becomes a cursor
instead.

Note: materializing reads pages, documents and computed fields. It is therefore part of the
evaluation: it uses the query's budget, and its errors are the query's errors.
"""

from collections.abc import Iterable
from itertools import chain
from typing import Any

from faunadb.fql.executor import subqueries
from faunadb.fql.executor.batches import control
from faunadb.fql.executor.batches.documents import documents_of
from faunadb.fql.executor.pagination.cursors import encode_cursor, encode_event_source
from faunadb.fql.executor.pagination.pages import page
from faunadb.fql.executor.sets import ArraySet
from faunadb.fql.runtime.columns import Column
from faunadb.fql.runtime.display import debug
from faunadb.fql.runtime.documents import (
    all_fields,
    collection_name,
    from_stored,
    missing_cause,
    read,
)
from faunadb.fql.runtime.page_time import PinnedSet, pinned, unpinned
from faunadb.fql.runtime.sizes import charge_value
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Collection, Cursor, Doc, EventSource, Id, Module, SetValue
from faunadb.fql.wire.result import (
    DocumentResult,
    EventSourceResult,
    IdResult,
    ModuleResult,
    OpaqueResult,
    PageResult,
    ReferenceResult,
    Result,
    SetTokenResult,
    TokenResult,
)
from faunadb.model.schema import SPECIAL_FIELDS
from faunadb.model.values import Date, Long, Ref, Time, TransactionTime, Uuid

SET_DEPTH_MAX = 10
_PLAIN = frozenset(
    {type(None), bool, int, Long, float, str, bytes, Time, Date, Uuid, TransactionTime}
)
_PLAIN_STORED = _PLAIN - {TransactionTime}


def materialize(
    rt: Runtime, value: Any, set_depth: int = 0, *, in_document: bool = False
) -> Result:
    """Return the result tree for `value`. `set_depth` counts the sets that enclose it."""
    if type(value) is not Doc and charge_value(rt, value) <= _PLAIN:
        return value
    return _result(rt, value, set_depth, in_document=in_document)


def _result(rt: Runtime, value: Any, set_depth: int, *, in_document: bool) -> Result:
    """Return the result tree for a value that has been charged for."""
    kind = type(value)
    if kind is Doc and not in_document:
        return _document(rt, value, set_depth)
    if kind in _PLAIN:
        return value
    if kind is dict:
        return _container(rt, value.copy(), value.items(), set_depth, in_document=in_document)
    if kind is list:
        if len(value) >= control.BATCH_ROWS_MIN and not in_document:
            value = control.batched(rt, _read_together, rt, value, set_depth)
        return _container(rt, value.copy(), enumerate(value), set_depth, in_document=in_document)
    if kind is Id:
        return IdResult(value.value)
    if kind is Doc:
        return _reference(rt, value)
    if isinstance(value, SetValue):
        return _set(rt, value, set_depth, in_document=in_document)
    match value:
        case Module() | Collection():
            return ModuleResult(value.name)
        case Cursor():
            return _token(value)
        case EventSource():
            token = TokenResult(encode_event_source(rt, value), begins_now=bool(rt.writes))
            return EventSourceResult(token)
    return OpaqueResult(debug(rt, value))


def _read_together(rt: Runtime, items: list[Any], set_depth: int) -> list[Any]:
    """Read the documents and the short sets among `items`, and those in the same field of objects.

    Return `items` with the elements in place of each set that has been read.
    """
    first = items[0]
    if not rt.is_batched:
        return items
    if type(first) is Doc and (documents := documents_of(rt, Column(items))) is not None:
        documents.versions(rt)
    elif type(first) is PinnedSet:
        time = first.time
        if all(type(one) is PinnedSet and one.time is time for one in items):
            found = time.run(rt, _read_together, rt, [*map(unpinned, items)], set_depth)
            return [pinned(rt, one, time) for one in found]
    elif isinstance(first, SetValue) and set_depth < SET_DEPTH_MAX:
        found = [*chain.from_iterable(_with_pages(rt, one) for one in subqueries.parts_of(items))]
        unread = [one for one in found if isinstance(one, SetValue) and type(one) is not ArraySet]
        if len(unread) >= control.BATCH_ROWS_MIN:
            rt.report_rows("the result reads the set of each row by itself")
        return found
    elif type(first) is dict:
        names = [name for name, one in first.items() if isinstance(one, Doc | SetValue)]
        if names and all(type(item) is dict for item in items):
            return _with_fields_read(rt, items, names, set_depth)
    return items


def _with_fields_read(rt: Runtime, items: list[Any], names: list[str], set_depth: int) -> list[Any]:
    found = [item.copy() for item in items]
    for name in names:
        rt.charge(len(items) >> 3)
        if all(name in item for item in items):
            values = _read_together(rt, [item[name] for item in items], set_depth)
            for item, value in zip(found, values, strict=True):
                item[name] = value
    return found


def _with_pages(rt: Runtime, sets: list[Any]) -> list[Any]:
    size = getattr(sets[0], "size", None)
    if not all(isinstance(one, SetValue) and one.size == size for one in sets):
        return sets
    if (groups := subqueries.read_pages(rt, sets, sets[0].size)) is None:
        return sets
    pairs = zip(sets, groups.lists(), strict=True)
    return [one if items is None else ArraySet(items, one.size) for one, items in pairs]


def _container(
    rt: Runtime,
    result: Any,
    items: Iterable[tuple[Any, Any]],
    set_depth: int,
    *,
    in_document: bool,
) -> Any:
    """Replace the `items` of the object or array `result` that are not plain, and return it."""
    for key, item in items:
        if type(item) not in _PLAIN:
            result[key] = _result(rt, item, set_depth, in_document=in_document)
    return result


def _document(rt: Runtime, doc: Doc, set_depth: int) -> Result:
    document = read(rt, doc)
    definition = rt.schema.collections.get(doc.coll)
    if (
        document is not None
        and definition is not None
        and not definition.computed_fields
        and rt.hints is None
        and SPECIAL_FIELDS.isdisjoint(document.data)
    ):
        charge_value(rt, document.data)
        fields: Any = _stored(rt, document.data, document.ts)
        return DocumentResult(
            definition.name, doc.id, None, document.shown_ts, document.ttl, fields
        )
    coll = collection_name(rt, doc.coll)
    if document is None:
        rt.charge(1)
        return _reference_result(doc, coll, missing_cause(rt, doc))
    fields = materialize(rt, all_fields(rt, doc, document), set_depth, in_document=True)
    name = None
    if doc.name is not None:
        name = str(document.data.get("name", doc.name))
    return DocumentResult(
        coll, None if name is not None else doc.id, name, document.shown_ts, document.ttl, fields
    )


def _stored(rt: Runtime, value: Any, ts: int | None) -> Any:
    """Return the result for a stored object or array of the version written at `ts`.

    This skips the run-time values that `all_fields` would build, and charges the same steps for
    converting a nested container.
    """
    result = value
    is_object = type(value) is dict
    if _PLAIN_STORED.issuperset(map(type, value.values() if is_object else value)):
        return result
    for key, item in value.items() if is_object else enumerate(value):
        kind = type(item)
        if kind not in _PLAIN_STORED:
            if kind is Ref:
                found: Any = _reference(rt, from_stored(item, rt, None))
            elif kind is TransactionTime:
                found = item if ts is None else Time.from_micros(ts)
            else:
                rt.charge(1 + (len(item) >> 2))
                found = _stored(rt, item, ts)
            if found is not item:
                result = value.copy() if result is value else result
                result[key] = found
    return result


def _reference(rt: Runtime, doc: Doc) -> Result:
    return _reference_result(doc, collection_name(rt, doc.coll), "")


def _reference_result(doc: Doc, coll: str, cause: str) -> ReferenceResult:
    return ReferenceResult(coll, None if doc.name is not None else doc.id, doc.name, cause)


def _set(rt: Runtime, source: SetValue, set_depth: int, *, in_document: bool) -> Result:
    if in_document or set_depth >= SET_DEPTH_MAX:
        return SetTokenResult(_token(encode_cursor(rt, source, None, source.size)))
    items, position = page(rt, source, source.size, None)
    after = None if position is None else _token(encode_cursor(rt, source, position, source.size))
    data: Any = materialize(rt, items, set_depth + 1)
    return PageResult(data, after)


def _token(cursor: Cursor) -> TokenResult:
    return TokenResult(cursor.text, cursor.begins_now, cursor.time_key)
