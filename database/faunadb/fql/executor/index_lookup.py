"""Construction of the sets for `Coll.byName(terms..., {from, to})` and `Coll.all({from, to})`.

The arguments are validated and converted to stored terms and range bounds. Nothing is read yet.

Note: if an index has exactly one value, an array bound is a single value that is an array. If it
has several values, an array bound is a prefix of them.
"""

from collections.abc import Sequence
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.executor.search import SearchSet, search_call
from faunadb.fql.executor.sets import AllSet, IndexSet
from faunadb.fql.runtime.authorization import may_list
from faunadb.fql.runtime.declared_numbers import as_indexed
from faunadb.fql.runtime.documents import collection_name, read
from faunadb.fql.runtime.errors import (
    NotIndexable,
    invalid_argument,
    permission_denied,
    query_error,
    wrong_arity,
)
from faunadb.fql.runtime.registry import MISMATCH, coerce_id
from faunadb.fql.runtime.state import READ, Runtime
from faunadb.fql.runtime.storable import to_stored
from faunadb.fql.runtime.values import PAGE_SIZE, Doc
from faunadb.model.schema import Bound, CollectionDefinition, IndexDefinition, IndexStatus
from faunadb.model.values import LONG_MAX, LONG_MIN


def index_call(
    rt: Runtime, coll: CollectionDefinition, index: IndexDefinition, args: Sequence[Any]
) -> IndexSet | SearchSet:
    """Return the lazy set for an index call. `args` holds the terms and an optional range."""
    if len(args) not in index.argument_counts:
        raise wrong_arity(index.argument_counts, len(args))
    rt.require_effect(READ, f"`{index.name}`")
    authorize_list(rt, coll.id)
    if not index.queryable or index.status is not IndexStatus.COMPLETE:
        message = f"The index `{coll.name}.{index.name}` is not queryable."
        if index.status is IndexStatus.FAILED:  # The reason names a document and a field.
            hidden = "It has failed. `faunadb schema status` shows an admin the reason."
            message += f" {index.failure if rt.caller.sees_schema else hidden}"
        raise query_error("invalid_index_invocation", message)
    term_count = len(index.terms)
    if index.text is not None:
        # With two arguments, a search has either one term and the text, or the text and options.
        has_terms = len(args) > 2 or (len(args) == 2 and term_count == 1 and type(args[1]) is str)
        if term_count and not has_terms:
            return search_call(rt, coll, index, None, args)
        return search_call(rt, coll, index, _terms(rt, coll, index, args), args[term_count:])
    terms = _terms(rt, coll, index, args)
    lower = upper = None
    if len(args) > term_count:
        start, end = parse_range(args[term_count])
        lower = None if start is _OPEN else _index_bound(rt, coll, index, "from", start)
        upper = None if end is _OPEN else _index_bound(rt, coll, index, "to", end)
    return IndexSet(
        coll.id,
        index.name,
        terms,
        lower,
        upper,
        backward=False,
        at=rt.explicit_at,
        size=PAGE_SIZE,
        author=rt.context,
    )


def _terms(
    rt: Runtime, coll: CollectionDefinition, index: IndexDefinition, args: Sequence[Any]
) -> tuple[Any, ...]:
    terms = []
    for number, (path, value) in enumerate(zip(index.terms, args, strict=False), 1):
        try:
            terms.append(as_indexed(rt, coll, path, to_stored(rt, value)))
        except QueryError as error:
            if error.code != "invalid_type":
                raise
            raise invalid_argument(
                f"term{number}", "Argument cannot be used as lookup term"
            ) from None
    return tuple(terms)


class IndexMethod:
    """An index as a callable value: `Coll.byName` without the call."""

    __slots__ = ("coll", "index")

    def __init__(self, coll: CollectionDefinition, index: IndexDefinition) -> None:
        self.coll = coll
        self.index = index

    @property
    def name(self) -> str:
        return self.index.name

    def arity(self) -> tuple[tuple[int, ...], bool]:
        return self.index.argument_counts, False

    def __call__(self, rt: Runtime, _: Any, args: Sequence[Any]) -> IndexSet | SearchSet:
        rt.charge(1)
        return index_call(rt, self.coll, self.index, args)


def index_method(rt: Runtime, coll_id: int, name: str) -> IndexMethod | None:
    """Return a collection's index as a callable, or None if it has no index of that name.

    Raises `NotIndexable` if it has one and an index entry is being computed.
    """
    method: IndexMethod | None = rt.schema.bindings.get((coll_id, name))
    if method is None:
        coll = rt.schema.collections.get(coll_id)
        if coll is None or (index := coll.index(name)) is None:
            return None
        method = rt.schema.bindings[coll_id, name] = IndexMethod(coll, index)
    if rt.computing:
        raise NotIndexable(f"depends on whether the index `{name}` exists. Do not use that index.")
    return method


_OPEN = sentinel("_OPEN")


def authorize_list(rt: Runtime, coll: int) -> None:
    """Raise `permission_denied` unless the caller may read some documents of the collection."""
    if not may_list(rt, coll):
        raise permission_denied(collection_name(rt, coll))


def parse_range(value: Any) -> tuple[Any, Any]:
    """Return the two ends of `{from, to}`. A missing end is `_OPEN`."""
    if type(value) is not dict or not value.keys() & {"from", "to"}:
        raise invalid_argument(
            "range",
            "should be an object contining `{ from }`, `{ to }`, or `{ from, to }` fields",
        )
    return value.get("from", _OPEN), value.get("to", _OPEN)


def _index_bound(
    rt: Runtime, coll: CollectionDefinition, index: IndexDefinition, end: str, value: Any
) -> Bound | None:
    """Convert the "from" or "to" end of an index range. Raises `invalid_argument`."""
    if not index.values:
        doc_id = document_bound(rt, end, value)
        return None if doc_id is None else Bound((), doc_id)
    is_prefix = type(value) is list and len(index.values) == 1
    items = value if type(value) is list and not is_prefix else [value]
    if len(items) > len(index.values):
        raise invalid_argument(
            "range", f"The field `{end}` can have at most {len(index.values)} values"
        )
    converted: list[Any] = []
    for item, covered in zip(items, index.values, strict=False):
        if covered.path.parts == ("id",):
            converted.append(_covered_id(item))
            continue
        try:
            converted.append(as_indexed(rt, coll, covered.path, to_stored(rt, item)))
        except QueryError as error:
            if error.code != "invalid_type":
                raise
            raise invalid_argument(
                "range",
                f"The `{end}` field should be either an indexable value or an array of values",
            ) from None
    if is_prefix and end == "to" and not index.values[0].descending and type(converted[0]) is list:
        # Null sorts last, so appending it includes every array that starts with this prefix.
        # In descending order, those arrays precede the prefix itself.
        return Bound(([*converted[0], None],))
    return Bound(tuple(converted))


def _covered_id(value: Any) -> int:
    """Convert a bound on `.id`. Null sorts before all IDs, and any other non-ID after them."""
    if value is None:
        return LONG_MIN
    found = value.id if type(value) is Doc else coerce_id(value)
    return LONG_MAX if found is MISMATCH else int(found)


def document_bound(rt: Runtime, end: str, value: Any) -> int | None:
    """Convert a document or an ID to a bound on document IDs. Raises `invalid_argument`."""
    if type(value) is Doc:
        if value.name is not None and not value.id:
            read(rt, value)  # Resolves the definition's name to its ID.
        return value.id
    doc_id = coerce_id(value)
    if doc_id is MISMATCH:
        raise invalid_argument("range", f"The `{end}` field must be a document id.")
    assert isinstance(doc_id, int)
    return doc_id


def all_documents(rt: Runtime, coll: int, bounds: Any = _OPEN) -> AllSet:
    """Return the set for `Coll.all()` or `Coll.all({from, to})`."""
    lower = upper = None
    if bounds is not _OPEN:
        start, end = parse_range(bounds)
        lower = None if start is _OPEN else document_bound(rt, "from", start)
        upper = None if end is _OPEN else document_bound(rt, "to", end)
    return AllSet(
        coll, lower, upper, backward=False, at=rt.explicit_at, size=PAGE_SIZE, author=rt.context
    )
