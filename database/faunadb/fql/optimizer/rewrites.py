"""Equivalent forms of a read that an index can serve, for the methods that return no cursor.

A rewritten read may call a function for a document that the written one would not reach. If it
fails, the read is therefore repeated as it was written, which decides the result or the error.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.executor.scans import is_stored_field
from faunadb.fql.executor.sets import (
    AllSet,
    ArraySet,
    DropSet,
    FlatMapSet,
    IndexSet,
    MapSet,
    OrderSet,
    TakeSet,
    WhereSet,
    head,
    read_time,
)
from faunadb.fql.planner.conditions import AllOf, AnyOf, Condition, condition_of
from faunadb.fql.runtime.reading import Report
from faunadb.fql.runtime.state import WRITE, Runtime
from faunadb.fql.runtime.values import Lambda, SetValue
from faunadb.fql.syntax.simple import FieldPath, is_cheap
from faunadb.model.schema import CollectionDefinition

METHODS_MAX = 8  # The last methods of a set that are examined.


def filtering_first[T](rt: Runtime, source: SetValue, read: Callable[[SetValue], T]) -> T:
    """Return `read(source)`, with each `where` that an index serves moved before `order`."""
    moved = _filters_first(rt, source, METHODS_MAX)
    if moved is source:
        return read(source)
    return _attempt(rt, lambda: read(moved), lambda: read(source))


def without_order(rt: Runtime, source: SetValue) -> SetValue:
    """Return `source` without a final `order` whose keys cannot fail, for counting its elements."""
    if type(source) is not OrderSet:
        return source
    base = source.source
    for _ in range(METHODS_MAX):
        base = base.source if type(base) is WhereSet else base
    if not isinstance(base, AllSet | IndexSet) or base.coll not in rt.schema.collections:
        return source
    if read_time(rt, base.at) != (rt.base_at if source.at is None else source.at):
        return source  # A document may not exist at the time of the keys.
    rt.charge(len(source.orderings))
    if not all(_reads_own_field(rt, base, function) for function, _ in source.orderings):
        return source
    if rt.hints is not None:
        rt.hints.on_order_omitted(rt, source)
    return source.source


def _reads_own_field(rt: Runtime, base: AllSet | IndexSet, function: Any) -> bool:
    """Return whether `function` returns a top-level field, with the privileges that read `base`."""
    match function.code.term if type(function) is Lambda else None:
        case FieldPath((name,)) if name in ("id", "ts") or is_stored_field(rt, base.coll, name):
            return rt.context_for(function.author) == rt.context_for(base.author)
    return False


def with_selector(source: SetValue, report: Report) -> tuple[SetValue, Report]:
    """Return a report such as `map(.a).sum()` as `sum(.a)`, and any other unchanged.

    A report that groups the results of `flatMap` by themselves gets that function as its key.
    """
    if type(source) is FlatMapSet and type(report.key) is Lambda and not report.aggregates:
        if report.key.code.term != FieldPath():
            return source, report
        return source.source, report._replace(key=source.function, at=source.at, is_flattened=True)
    if report.functions != [None] or type(source) is not MapSet:
        return source, report
    aggregates = [(report.method, report.method, source.function)]
    return source.source, report._replace(aggregates=aggregates, at=source.at)


def is_listable(rt: Runtime, source: SetValue) -> bool:
    """Return whether reading `source` once can replace a search in it for each document.

    Its functions must have no effects, and its filters must not scan a collection.
    """
    for _ in range(METHODS_MAX):
        if not isinstance(source, WhereSet | MapSet):
            break
        if not _only_compares(rt, source.function):
            return False
        may_scan = type(source) is WhereSet and type(source.source) is not IndexSet
        if may_scan and rt.planner.filtered(rt, source) is source:
            return False
        source = source.source
    return isinstance(source, AllSet | IndexSet | ArraySet)


def first_of(rt: Runtime, source: SetValue) -> Any:
    """Return the result of `first`."""
    element = filtering_first(rt, source, lambda moved: head(moved, 1).first_element(rt))
    return None if element is None else element[0]


def has_element(rt: Runtime, source: SetValue) -> bool:
    """Return the result of `nonEmpty`."""
    base = source.source if type(source) is WhereSet else source
    if type(base) is AllSet or type(base) is IndexSet:  # It has no `order` to move or to limit.
        return rt.planner.has_element(rt, source)
    return filtering_first(rt, source, lambda moved: rt.planner.has_element(rt, head(moved, 1)))


def has_match(rt: Runtime, source: SetValue, predicate: Any, scan: Callable[[], bool]) -> bool:
    """Return the result of `any`. `scan` computes it without an index."""
    if (matches := _indexed_filter(rt, source, predicate)) is None:
        return scan()
    if rt.effect_limit == WRITE and not _only_compares(rt, predicate):
        if rt.hints is not None:
            cause = "`any` uses no index if its function could write, unlike `where`."
            rt.hints.on_any_scan(cause, predicate.code.site or rt.hints.site)
        return scan()
    return _attempt(rt, lambda: has_element(rt, matches), scan)


def _indexed_filter(rt: Runtime, source: SetValue, predicate: Any) -> WhereSet | None:
    """Return `source.where(predicate)` if it has a plan and is not a search."""
    if type(predicate) is not Lambda or predicate.code.term is None:
        return None
    base: SetValue
    base = matches = WhereSet(source, predicate, rt.explicit_at, source.size)
    if rt.planner.filtered(rt, matches) is matches:
        return None
    while type(base) is WhereSet:
        base = base.source
    return matches if isinstance(base, AllSet | IndexSet) else None


def _filters_first(rt: Runtime, source: Any, depth: int) -> Any:
    if not depth or type(source) not in (WhereSet, MapSet, TakeSet, DropSet):
        return source
    inner = _filters_first(rt, source.source, depth - 1)
    if type(source) is WhereSet and type(inner) is OrderSet and _only_compares(rt, source.function):
        moved = replace(source, source=inner.source)
        if rt.planner.filtered(rt, moved) is not moved:
            return replace(inner, source=moved)
    return source if inner is source.source else replace(source, source=inner)


def _only_compares(rt: Runtime, function: Any) -> bool:
    """Return whether a predicate is cheap and has no effects, so that its calls do not matter."""
    if type(function) is not Lambda or (term := function.code.term) is None:
        return False
    rt.charge(function.code.steps)
    return is_cheap(term) or _is_known(rt, condition_of(function.code, is_role=False))


def _is_known(rt: Runtime, condition: Condition) -> bool:
    if isinstance(condition, AllOf | AnyOf):
        return all(_is_known(rt, part) for part in condition.parts)
    return condition is not None and all(
        not method and isinstance(rt.schema.names.get(name), CollectionDefinition)
        for name, method in condition.operand.calls
    )


def _attempt[T](rt: Runtime, rewritten: Callable[[], T], written: Callable[[], T]) -> T:
    logged = len(rt.log)
    try:
        return rewritten()
    except QueryError:
        del rt.log[logged:]
    return written()
