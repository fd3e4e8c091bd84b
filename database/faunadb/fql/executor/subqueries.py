"""Subqueries: the read of one set for each row of a batch, as a single operation.

The sets of one place in the code have the same shape. Their elements are read as one column, in
which each set has a group of consecutive rows, and their functions are applied to that column. The
planner reads the lookups (`optimizer/groups.py`). A set that it leaves out is read by itself. The
predicates of the arrays of a batch are applied in the same way.

A subquery is read for all rows together if both of these hold:

- It is a set in the result, or ends with `toArray`, `first`, `last`, `firstWhere`, `count`,
  `isEmpty`, `nonEmpty`, `sum` or `average`. In a query that cannot write, it may also end with
  `any`, `every`, `includes`, `lastWhere`, `min` or `max`. Before that, it may use `where`, `take`,
  `map`, `groupBy`, and an `order` that its index has. After a call of the index, that order must
  name all its values.
- It calls an index without a range, or its equalities and the caller's role or a skip scan give
  all terms of an index. Of several such indexes, a batch uses only the preferred one.
"""

from collections.abc import Callable, Sequence
from functools import partial
from itertools import chain, compress
from operator import attrgetter, not_
from typing import Any, NamedTuple

from faunadb.fql.executor.aggregates import aggregate_all, aggregate_groups
from faunadb.fql.executor.batches import control
from faunadb.fql.executor.batches.calls import accepted, mapped
from faunadb.fql.executor.batches.filters import read_ahead
from faunadb.fql.executor.batches.operators import ALL
from faunadb.fql.executor.sets import (
    AllSet,
    GroupSet,
    IndexSet,
    MapSet,
    OrderSet,
    TakeSet,
    WhereSet,
    reversed_set,
)
from faunadb.fql.runtime.budget import NODES_PER_STEP
from faunadb.fql.runtime.columns import (
    Column,
    Repeated,
    places_of,
    rows_of,
)
from faunadb.fql.runtime.reading import Demand, Groups, Report
from faunadb.fql.runtime.registry import METHODS, Method
from faunadb.fql.runtime.state import READ, Runtime
from faunadb.fql.runtime.values import Collection, Lambda, SetValue

SETS_MAX = 64  # The sets that are read together.
GROWTH = 8  # Of the part of a set that is read, each time that it proves too short.
_source_of, _function_of = attrgetter("source"), attrgetter("function")
# The fields in which the sets of one subquery must be identical. Integers need only be equal.
_SHAPES: dict[type, Callable[[Any], Any]] = {
    AllSet: lambda one: (one.coll, one.lower, one.upper, one.backward, id(one.author)),
    IndexSet: lambda one: (
        one.coll, one.index, id(one.lower), id(one.upper), one.backward, id(one.author),
    ),
    WhereSet: lambda one: _shape_of_function(one.function),
    MapSet: lambda _: None,
    TakeSet: attrgetter("limit"),
    GroupSet: lambda one: (one.backward, *[(name, kind) for name, kind, _ in one.aggregates]),
    OrderSet: lambda one: tuple([(_shape_of_function(f), desc) for f, desc in one.orderings]),
}  # fmt: skip


def _applied(rt: Runtime, groups: Groups, functions: Sequence[Any], at: int | None) -> list[Any]:
    """Apply the function of each set to its elements."""
    if not groups.column.size:
        return []
    return mapped(rt, groups.callbacks(functions), groups.column, at, {}).values()


def parts_of(items: list[Any]) -> list[list[Any]]:
    """Divide the sets of a column into those that are read together."""
    return [items[start : start + SETS_MAX] for start in range(0, len(items), SETS_MAX)]


def _shape_of_function(function: Any) -> Any:
    return (function.code, id(function.author)) if type(function) is Lambda else id(function)


def are_alike(sets: Sequence[Any]) -> bool:
    """Return whether the outermost parts of `sets` differ only in terms and captured values."""
    kind = type(sets[0])
    if kind not in _SHAPES or len(set(map(type, sets))) > 1:
        return False
    return len({id(one.at) for one in sets}) == 1 == len(set(map(_SHAPES[kind], sets)))


class Test(NamedTuple):
    """The predicate of each group, its read time, and the `outcome` that lets an element pass."""

    predicates: Sequence[Any]
    at: int | None
    outcome: bool = True


# It returns the elements from `start` up to `end` of each group that is open.
Window = Callable[[int, int, Sequence[bool]], Groups]


def passing(rt: Runtime, window: Window, size: int, tests: Sequence[Test], count: int) -> Groups:
    """Return the first `count` elements that pass all `tests`, for each of `size` groups.

    The groups that have too few continue together, in growing windows. Those have a surplus, so a
    query that may write leaves such groups unread.
    """
    first_reads = rt.reads
    start, end = 0, count
    is_open = [True] * size
    found: list[Any] = [[]] * size
    while any(is_open):
        if start and not rt.may_read_ahead:
            tested = passed = _groups_of([None] * size)
        else:
            tested = window(start, end, is_open)
            read = partial(_passed, rt, tested, tests)
            rows = tested.column.size + rt.reads - first_reads
            passed = read_ahead(rt, rows, read) if start else read()
        if not start and (end not in tested.sizes or passed.sizes == tested.sizes):
            return passed
        for number, more in compress(enumerate(passed.lists()), is_open):
            found[number] = None if more is None else (found[number] + more)[:count]
            is_open[number] = tested.sizes[number] == end - start and len(found[number]) < count
        start, end = end, GROWTH * end
    return _groups_of(found)


def _passed(rt: Runtime, groups: Groups, tests: Sequence[Test]) -> Groups:
    for predicates, at, outcome in tests:
        if groups.column.size:
            results = accepted(rt, groups.callbacks(predicates), groups.column, at, {})
            keep = list(map(bool if outcome else not_, results))
            sizes = [None if part is None else sum(part) for part in groups.lists(keep)]
            places = places_of(keep, len(keep))
            groups = Groups(groups.column.take(places) if places else Column([]), sizes)
    return groups


def _groups_of(lists: Sequence[list[Any] | None]) -> Groups:
    """Return the elements of each list as a group. None is a set that has not been read."""
    sizes = [None if one is None else len(one) for one in lists]
    return Groups(Column(list(chain.from_iterable(filter(None, lists)))), sizes)


def _window_of_lists(
    rt: Runtime, lists: Sequence[Any], start: int, end: int, is_open: Sequence[bool]
) -> Groups:
    lists = [one if is_wanted else None for one, is_wanted in zip(lists, is_open, strict=True)]
    rt.charge(len(lists) + sum([min(len(one), end) for one in lists if one]) // NODES_PER_STEP)
    return _groups_of([one and one[start:end] for one in lists])


def read_groups(rt: Runtime, sets: Sequence[Any], count: int, demand: Demand) -> Groups | None:
    """Return the first `count` elements of each set, or None if they cannot be read together."""
    first = sets[0]
    kind = type(first)
    if kind not in (MapSet, TakeSet, GroupSet):
        found: Groups | None = rt.planner.groups(rt, sets, count, demand)
        return found
    if not are_alike(sets):
        return None
    sources = list(map(_source_of, sets))
    if kind is TakeSet:
        return read_groups(rt, sources, min(count, first.limit), Demand.SOME)
    if kind is GroupSet:
        return _grouped(rt, sets, sources, count)
    return _mapped(rt, sets, read_groups(rt, sources, count, demand.with_values))


def read_pages(rt: Runtime, sets: Sequence[Any], size: int) -> Groups | None:
    """Return the elements of each set that ends with its first page, which has `size` at most."""
    first = sets[0]
    kind = type(first)
    if kind in (MapSet, TakeSet) and not are_alike(sets):
        return None
    if kind is MapSet:
        return _mapped(rt, sets, read_pages(rt, list(map(_source_of, sets)), size))
    is_limited = kind is TakeSet and first.limit <= size
    if is_limited:
        sets = list(map(_source_of, sets))
    if type(sets[0]) in (MapSet, TakeSet):
        return None  # A page does not call the function of a `map` for the element that follows it.
    groups = read_groups(rt, sets, first.limit if is_limited else size + 1, Demand.SOME)
    if groups is None or is_limited:
        return groups
    return _groups_of([None if len(one or ()) >= size else one for one in groups.lists()])


def _mapped(rt: Runtime, sets: Sequence[MapSet], sources: Groups | None) -> Groups | None:
    if sources is None:
        return None
    found = _applied(rt, sources, list(map(_function_of, sets)), sets[0].at)
    return Groups(Column(found), sources.sizes)


def _grouped(
    rt: Runtime, sets: Sequence[GroupSet], sources: Sequence[SetValue], count: int
) -> Groups | None:
    if (groups := _read_for_report(rt, sources, Demand.WHOLE)) is None:
        return None
    functions = [Report(one.tag, one.key, one.aggregates).functions for one in sets]
    columns = [
        groups.lists(_applied(rt, groups, same, sets[0].at))
        for same in zip(*functions, strict=True)
    ]
    results = []
    for one, parts in zip(sets, zip(*columns, strict=True), strict=True):
        found = aggregate_groups(rt, one.key, one.aggregates, [parts]).objects() if parts[0] else []
        results.append(parts[0] and (found[::-1] if one.backward else found)[:count])
    return _groups_of(results)


def _read_for_report(rt: Runtime, sets: Sequence[Any], demand: Demand) -> Groups | None:
    """Read whole sets, unless the totals of an index may answer a report on them."""
    base = sets[0]
    while type(base) in (WhereSet, MapSet):
        rt.charge(1)
        base = base.source
    coll = rt.schema.collections.get(getattr(base, "coll", 0))
    return None if coll and coll.aggregates else read_groups(rt, sets, ALL, demand)


# ---------------------------------------------------------------- methods

_UNREAD = sentinel("_UNREAD")  # The result for a set that must be read by itself.
# For each method with a predicate: the outcome that it seeks, how often, and its result for those.
_SEARCHES: dict[str, tuple[bool, int, Callable[[list[Any]], Any]]] = {
    "any": (True, 1, bool),
    "every": (False, 1, not_),
    "filter": (True, ALL, list),
    "where": (True, ALL, list),
    "firstWhere": (True, ALL, lambda items: items[0] if items else None),
    "lastWhere": (True, ALL, lambda items: items[-1] if items else None),
}


def _search(rt: Runtime, name: str, lists: Sequence[Any], predicates: Sequence[Any]) -> list[Any]:
    outcome, count, result = _SEARCHES[name]
    window = partial(_window_of_lists, rt, lists)
    groups = passing(rt, window, len(lists), [Test(predicates, rt.at, outcome)], count)
    return _each_group(groups, result) or []


def _each_group(groups: Groups | None, result: Callable[[list[Any]], Any]) -> list[Any] | None:
    return groups and [_UNREAD if items is None else result(items) for items in groups.lists()]


def _each_size(groups: Groups | None, result: Callable[[int], Any]) -> list[Any] | None:
    return groups and [_UNREAD if size is None else result(size) for size in groups.sizes]


def _of_whole(
    rt: Runtime, name: str, sets: Sequence[Any], arguments: Sequence[Any] = ()
) -> list[Any] | None:
    """Return the results of a search or of an aggregate, for which all of each set is read."""
    if name in _SEARCHES or name == "includes":
        if (groups := read_groups(rt, sets, ALL, Demand.WHOLE)) is None:
            return None
        if name in _SEARCHES:
            return _search(rt, name, groups.lists(), arguments)
        includes = METHODS[list][name]
        pairs = zip(groups.lists(), zip(arguments), strict=True)
        return [_UNREAD if items is None else includes(rt, items, args) for items, args in pairs]
    if (groups := _read_for_report(rt, sets, Demand.WHOLE)) is None:
        return None
    if arguments:
        groups = Groups(Column(_applied(rt, groups, arguments, rt.explicit_at)), groups.sizes)
    return _each_group(groups, lambda values: aggregate_all(rt, name, None, [[values]]))


def _results(rt: Runtime, name: str, sets: Sequence[Any], *args: Sequence[Any]) -> list[Any] | None:
    """Return the result of the method `name` for each set, or None if none has been read."""
    match name, len(args):
        case "toArray", 0:
            return _each_group(read_groups(rt, sets, ALL, Demand.WHOLE), list)
        case "first", 0:
            groups = read_groups(rt, sets, 1, Demand.SOME)
            return _each_group(groups, _SEARCHES["firstWhere"][2])
        case "last", 0:
            return _results(rt, "first", [reversed_set(rt, one) for one in sets])
        case "nonEmpty" | "isEmpty", 0:
            groups = read_groups(rt, sets, 1, Demand.COUNT)
            return _each_size(groups, lambda size: bool(size) == (name == "nonEmpty"))
        case "count", 0:
            return _each_size(_read_for_report(rt, sets, Demand.COUNT), int)
        case "sum" | "average", 0 | 1:
            return _of_whole(rt, name, sets, *args)
        # By itself, each of these methods may end before the set does.
        case ("min" | "max", 0 | 1) | ("any" | "every" | "includes" | "lastWhere", 1) if (
            rt.may_read_ahead
        ):
            return read_ahead(rt, SETS_MAX * len(sets), partial(_of_whole, rt, name, sets, *args))
    return None


def take_one(functions: Column) -> bool:
    """Return whether all `functions` are lambdas with one parameter."""
    is_lambda = functions.kinds() == {Lambda}
    return is_lambda and all(function.code.parameters == 1 for function in functions.values())


def call_method(
    rt: Runtime, method: Any, this: Column, arguments: Sequence[Column]
) -> Column | None:
    """Return the results of a built-in that reads a set or searches an array, or else None."""
    if type(method) is not Method or rt.effect_limit < READ:
        return None
    name = method.name
    if name in _SEARCHES and this.kinds() == {list} and list(map(take_one, arguments)) == [True]:
        is_allowed = rt.may_read_ahead or _SEARCHES[name][1] == ALL
        return (
            Column(_search(rt, name, this.values(), arguments[0].values())) if is_allowed else None
        )
    if method.effect != READ or not this.kinds() <= {Collection, *_SHAPES}:
        return None
    if name == "firstWhere" and len(arguments) == 1:
        where = METHODS[next(iter(this.kinds()))]["where"]
        sets = [where(rt, row[0], row[1:]) for row in rows_of([this, *arguments], this.size)]
        return call_method(rt, METHODS[WhereSet]["first"], Column(sets), ())
    if Collection in this.kinds() or type(this) is Repeated:
        return None
    sets = this.values()
    columns = [column.values() for column in arguments]
    results: list[Any] = []
    is_valid = name == "includes" or all(map(take_one, arguments))
    for part, *args in zip(*map(parts_of, [sets, *columns]), strict=True):
        is_long = is_valid and len(part) >= control.SUBQUERY_ROWS_MIN
        results += (is_long and _results(rt, name, part, *args)) or [_UNREAD] * len(part)
    unread = [place for place, result in enumerate(results) if result is _UNREAD]
    if len(unread) >= control.SUBQUERY_ROWS_MIN:
        rt.report_rows(f"`{name}` reads the set of each row by itself")
    for place in unread:
        results[place] = method(rt, sets[place], [column[place] for column in columns])
    return Column(results)
