"""From a runtime value to the tree that an encoder writes (`result.py`).

Documents are expanded once: inside of a document they stay references. Sets become their first
page; inside documents, or more than `SETS_DEEP_MAX` deep, a token (FQL.md §2).

Trap: this reads (pages, computed fields, documents), so it belongs to the evaluation and its
budget, and its errors are the query's.
"""

from typing import Any

from faunadb.fql.executor.cursors import encode_cursor, encode_event_source
from faunadb.fql.executor.sets import page
from faunadb.fql.runtime.display import debug
from faunadb.fql.runtime.documents import all_fields, collection_name, missing_cause, read
from faunadb.fql.runtime.state import (
    Collection,
    Cursor,
    Doc,
    EventSource,
    Id,
    Module,
    Runtime,
    SetValue,
)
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
from faunadb.model.values import Date, Long, Time, TransactionTime, Uuid

SETS_DEEP_MAX = 10
_PLAIN = frozenset(
    {type(None), bool, int, Long, float, str, bytes, Time, Date, Uuid, TransactionTime}
)


def materialize(rt: Runtime, value: Any, sets: int = 0, *, inside: bool = False) -> Result:
    """Return the result tree; `inside` is true within a document."""
    kind = type(value)
    if kind is str and len(value) > 64:
        rt.tick(len(value) >> 6)
    if kind in _PLAIN:
        return value
    if kind is dict or kind is list:
        rt.tick(1 + (len(value) >> 2))
    else:
        rt.tick(1)
    if kind is dict:
        return {key: materialize(rt, item, sets, inside=inside) for key, item in value.items()}
    if kind is list:
        return [materialize(rt, item, sets, inside=inside) for item in value]
    if kind is Id:
        return IdResult(value.value)
    if kind is Doc:
        return _reference(rt, value) if inside else _document(rt, value, sets)
    if isinstance(value, SetValue):
        return _set(rt, value, sets, inside=inside)
    match value:
        case Module() | Collection():
            return ModuleResult(value.name)
        case Cursor():
            return _token(value)
        case EventSource():
            token = TokenResult(encode_event_source(rt, value), begins_now=bool(rt.writes))
            return EventSourceResult(token)
    return OpaqueResult(debug(rt, value))


def _document(rt: Runtime, doc: Doc, sets: int) -> Result:
    document = read(rt, doc)
    coll = collection_name(rt, doc.coll)
    if document is None:
        return _named(doc, coll, missing_cause(rt, doc))
    known = all_fields(rt, doc, document)
    rt.tick(len(known) >> 2)
    fields = {key: materialize(rt, value, sets, inside=True) for key, value in known.items()}
    name = None
    if doc.name is not None:
        name = str(document.data.get("name", doc.name))
    return DocumentResult(
        coll, None if name is not None else doc.id, name, document.ts, document.ttl, fields
    )


def _reference(rt: Runtime, doc: Doc) -> Result:
    return _named(doc, collection_name(rt, doc.coll), "")


def _named(doc: Doc, coll: str, cause: str) -> ReferenceResult:
    return ReferenceResult(coll, None if doc.name is not None else doc.id, doc.name, cause)


def _set(rt: Runtime, source: SetValue, sets: int, *, inside: bool) -> Result:
    if inside or sets >= SETS_DEEP_MAX:
        return SetTokenResult(_token(encode_cursor(rt, source, None, source.size)))
    items, place = page(rt, source, source.size, None)
    after = None if place is None else _token(encode_cursor(rt, source, place, source.size))
    return PageResult([materialize(rt, item, sets + 1) for item in items], after)


def _token(cursor: Cursor) -> TokenResult:
    return TokenResult(cursor.text, begins_now=cursor.begins_now)
