"""Built-ins that create and transform event sources, the input of event feeds and streams.

A set can be an event source only if the store can report its changes. That is true of `all()` and
index lookups without a range, of a single document, and of `where`, `map` and `pageSize` applied to
those.

Note: a set can be unsupported for several reasons, so the order of the checks determines the error.
The messages are Fauna's, including one that names `changesOn` for a call of `eventsOn`.
"""

from dataclasses import replace
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.executor.index_lookup import authorize_list
from faunadb.fql.executor.search import SearchSet
from faunadb.fql.executor.sets import (
    AllSet,
    ArraySet,
    ConcatSet,
    DistinctSet,
    DropSet,
    FlatMapSet,
    GroupSet,
    IndexSet,
    MapSet,
    OrderSet,
    ReverseSet,
    SequenceSet,
    SingleSet,
    TakeSet,
    WhereSet,
)
from faunadb.fql.runtime.documents import missing_cause, read
from faunadb.fql.runtime.errors import invalid_argument
from faunadb.fql.runtime.page_time import unpinned
from faunadb.fql.runtime.registry import method
from faunadb.fql.runtime.state import READ, Runtime
from faunadb.fql.runtime.values import PAGE_SIZE, Doc, EventSource, Lambda, SetValue
from faunadb.fql.stdlib import sets  # noqa: F401 - registers the owner `Set#`
from faunadb.fql.syntax.nodes import Tuple, field_path
from faunadb.fql.syntax.parser import parse_expression
from faunadb.text import MESSAGE

_UNSUPPORTED_SETS: dict[type[SetValue], str] = {
    DistinctSet: "streaming is not supported on distinct sets.",
    SearchSet: "streaming is not supported on text searches.",
    DropSet: "streaming is not supported on sets returned from `.drop()`.",
    TakeSet: "streaming is not supported on sets returned from `.take()`.",
    OrderSet: "streaming is not supported on sets returned from `.order()`.",
    GroupSet: "streaming is not supported on sets returned from `.groupBy()`.",
    ArraySet: "streaming is not supported on array sets.",
    SequenceSet: "streaming is not supported on sets created from `Set.sequence()`.",
    ConcatSet: "streaming is not supported on concatenated sets.",
    FlatMapSet: "streaming is not supported on `.flatMap()` sets.",
    ReverseSet: "streaming is not supported on sets that have been reversed.",
}


_AT_REASON = "streaming is not supported for sets created within an `at()` expression."


def _invalid_receiver(name: str, reason: str, *hints: str) -> QueryError:
    error = QueryError("invalid_receiver", f"can't call `.{name}()` because {reason}")
    error.hints = hints
    return error


def check_source(rt: Runtime, source: SetValue, name: str) -> None:
    """Raise `invalid_receiver` or `permission_denied` if `source` cannot be an event source.

    `name` is the calling method, for the error message.
    """
    if source.at is not None:
        raise _invalid_receiver(name, _AT_REASON)
    reason = _UNSUPPORTED_SETS.get(type(source))
    if reason is not None:
        raise _invalid_receiver(name, reason)
    match source:
        case WhereSet() | MapSet():
            check_source(rt, source.source, name)
        case AllSet() | IndexSet():
            _check_indexed(rt, source, name)
        case SingleSet(value=Doc() as doc):
            if doc.coll < 1024:
                raise _invalid_receiver(
                    name, "only collections and user defined indexes are streamable."
                )
            if doc.at is not None:
                raise _invalid_receiver(name, _AT_REASON)
            if not _may_subscribe(rt, doc):
                raise QueryError(
                    "permission_denied",
                    "Insufficient privileges to create a stream on the source document.",
                )
        case _:
            raise _invalid_receiver(
                name, "streaming on `Set.single()` is only supported if its element is a document."
            )


def _may_subscribe(rt: Runtime, doc: Doc) -> bool:
    """Return whether the caller may subscribe to a document, which need not exist yet."""
    return read(rt, doc) is not None or missing_cause(rt, doc) == "not found"


def _check_indexed(rt: Runtime, source: AllSet | IndexSet, name: str) -> None:
    if source.backward:
        raise _invalid_receiver(name, "streaming is not supported on sets that have been reversed.")
    if source.lower is not None or source.upper is not None:
        raise _invalid_receiver(
            name, "range queries are not supported yet, use `.where()` method instead."
        )
    if source.coll < 1024:
        raise _invalid_receiver(name, "only collections and user defined indexes are streamable.")
    authorize_list(rt, source.coll)


def _source_on_all_fields(rt: Runtime, source: SetValue, name: str) -> EventSource:
    source = _at_present(source)
    check_source(rt, source, name)
    return EventSource(source)


def _at_present(source: SetValue) -> SetValue:
    """Return a set without the time of the page that it, or its document, has come from."""
    source = unpinned(source)
    if isinstance(source, WhereSet | MapSet):
        return replace(source, source=_at_present(source.source))
    return replace(source, value=unpinned(source.value)) if type(source) is SingleSet else source


def _accessor_path(rt: Runtime, function: Lambda) -> tuple[str | int, ...] | None:
    """Return the field path of an accessor such as `.a.b`, or None for any other function."""
    text = function.code.text()
    rt.compiler.check(text)
    rt.charge(len(text) // 4)  # Many arguments can refer to one long accessor.
    node = parse_expression(text, short=True)
    while isinstance(node, Tuple):
        (node,) = node.elements
    return field_path(node)


def _source_on_fields(
    rt: Runtime, source: SetValue, name: str, fields: tuple[Any, ...]
) -> EventSource:
    paths = []
    for position, field in enumerate(fields):
        path = _accessor_path(rt, field) if type(field) is Lambda else None
        if path is None:
            raise invalid_argument(str(position), "invalid field path given")
        paths.append(path)
    source = _at_present(source)
    check_source(rt, source, name)
    if isinstance(source, WhereSet | MapSet) or source.size != PAGE_SIZE:
        hint = f"Call `.{name}()` first, as in `Task.all().{name}(.a).where(.b)`."
        raise _invalid_receiver("changesOn", "it was not called on the source set.", hint)
    if isinstance(source, IndexSet):
        _check_covered(rt, source, paths)
    return EventSource(source, tuple(paths))


def _check_covered(rt: Runtime, source: IndexSet, paths: list[tuple[str | int, ...]]) -> None:
    index = source.definition(rt)
    assert index is not None
    covered = {path.parts for path in index.terms} | {v.path.parts for v in index.values}
    if ("ts",) in covered:
        return
    uncovered = [path for path in paths if path not in covered and path != ("id",)]
    if uncovered:
        names = MESSAGE.join(", ", ("`." + ".".join(map(str, path)) + "`" for path in uncovered))
        raise invalid_argument("fields", f"{names} not covered by the `{source.index}` index.")


@method("Set#", "eventSource", "() => EventSource<A>", effect=READ)
def event_source(rt: Runtime, this: SetValue) -> EventSource:
    """Return an event source that reports changes to the set, for an event feed or stream.

    let changes = Book.all().eventSource()
    changes isa EventSource
    // => true
    """
    return _source_on_all_fields(rt, this, "eventSource")


@method("Set#", "toStream", "() => EventSource<A>", effect=READ)
def to_stream(rt: Runtime, this: SetValue) -> EventSource:
    """Return an event source for the set; this is the older name of `eventSource()`.

    let changes = Book.all().toStream()
    changes isa EventSource
    // => true
    """
    return _source_on_all_fields(rt, this, "toStream")


@method("Set#", "eventsOn", "(fields: ...(A => Any)) => EventSource<A>", effect=READ)
def events_on(rt: Runtime, this: SetValue, *fields: Any) -> EventSource:
    """Return an event source that reports changes to the given fields of the set's documents.

    let priceChanges = Book.all().eventsOn(.price)
    priceChanges isa EventSource
    // => true
    """
    return _source_on_fields(rt, this, "eventsOn", fields)


@method("Set#", "changesOn", "(fields: ...(A => Any)) => EventSource<A>", effect=READ)
def changes_on(rt: Runtime, this: SetValue, *fields: Any) -> EventSource:
    """Return an event source for the given fields; this is the older name of `eventsOn()`.

    let priceChanges = Book.all().changesOn(.price)
    priceChanges isa EventSource
    // => true
    """
    return _source_on_fields(rt, this, "changesOn", fields)


@method("EventSource#", "where", "(predicate/pred: (A => Boolean | Null)) => EventSource<A>")
def where(rt: Runtime, this: EventSource, predicate: Any) -> EventSource:
    """Return an event source with only the events whose document satisfies the predicate.

    let bargains = Book.all().eventSource().where(.price < 10)
    bargains isa EventSource
    // => true
    """
    source = this.source
    return EventSource(WhereSet(source, predicate, rt.explicit_at, source.size), this.fields)


@method("EventSource#", "map", "(mapper: (A => B)) => EventSource<B>")
def map_(rt: Runtime, this: EventSource, mapper: Any) -> EventSource:
    """Return an event source that applies `mapper` to the document of each event.

    let titles = Book.all().eventSource().map(.title)
    titles isa EventSource
    // => true
    """
    source = this.source
    return EventSource(MapSet(source, mapper, rt.explicit_at, source.size), this.fields)
