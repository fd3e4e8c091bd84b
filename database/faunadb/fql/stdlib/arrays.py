"""Arrays: eager, in order; callbacks may write, except those of `order` (functions.yaml).

Trap: elements are compared by structural equality (`order.same`), not by `==`.
"""

from collections.abc import Iterable
from typing import Any

from faunadb.fql.executor.sets import ArraySet, distinct, ordered
from faunadb.fql.runtime.calls import call_value, predicate_result
from faunadb.fql.runtime.comparison import structurally_equal
from faunadb.fql.runtime.display import debug, type_name
from faunadb.fql.runtime.errors import expected_argument, out_of_bounds, too_large, type_mismatch
from faunadb.fql.runtime.registry import FUNCTION_TYPES, check_callback_arity, getter, method
from faunadb.fql.runtime.state import ELEMENTS_MAX, Runtime

A = "Array#"
Items = list[Any]


@getter(A, "length")
def length(rt: Runtime, this: Items) -> int:
    return len(this)


@method("Array", "sequence", "(from: Int, until: Int)")
def sequence(rt: Runtime, this: Any, start: int, until: int) -> Items:
    if until - start > ELEMENTS_MAX:
        raise too_large(f"range size {until - start} exceeds limit {ELEMENTS_MAX}")
    rt.charge(max(0, until - start) >> 4)
    return list(range(start, until))


@method(A, "at", "(index: Int)")
def at(rt: Runtime, this: Items, index: int) -> Any:
    if not 0 <= index < len(this):
        raise out_of_bounds(index, len(this))
    return this[index]


@method(A, "aggregate", "(seed: Any, combiner: F2)")
def aggregate(rt: Runtime, this: Items, seed: Any, combiner: Any) -> Any:
    return (
        seed if not this else call_value(rt, combiner, (combine_pairwise(rt, this, combiner), seed))
    )


def combine_pairwise(rt: Runtime, items: Items, combiner: Any) -> Any:
    """Combine neighbours in rounds until one value is left."""
    while len(items) > 1:
        items = [
            call_value(rt, combiner, items[i : i + 2]) if i + 1 < len(items) else items[i]
            for i in range(0, len(items), 2)
        ]
    return items[0]


@method(A, "any", "(predicate: F1)")
def any_(rt: Runtime, this: Items, predicate: Any) -> bool:
    return any(predicate_result(call_value(rt, predicate, (item,))) for item in this)


@method(A, "every", "(predicate: F1)")
def every(rt: Runtime, this: Items, predicate: Any) -> bool:
    return all(predicate_result(call_value(rt, predicate, (item,))) for item in this)


def _charge_array(rt: Runtime, items: Items) -> Items:
    """Pay for an array that was made."""
    rt.charge(len(items) >> 4)
    return items


@method(A, "append", "(element: Any)")
def append(rt: Runtime, this: Items, element: Any) -> Items:
    return _charge_array(rt, [*this, element])


@method(A, "prepend", "(element: Any)")
def prepend(rt: Runtime, this: Items, element: Any) -> Items:
    return _charge_array(rt, [element, *this])


@method(A, "concat", "(other: Array)")
def concat(rt: Runtime, this: Items, other: Items) -> Items:
    return _charge_array(rt, [*this, *other])


@method(A, "distinct")
def distinct_(rt: Runtime, this: Items) -> Items:
    return distinct(rt, this)


@method(A, "drop", "(amount: Int)")
def drop(rt: Runtime, this: Items, amount: int) -> Items:
    return _charge_array(rt, this[max(0, amount) :])


@method(A, "take", "(limit: Int)")
def take(rt: Runtime, this: Items, limit: int) -> Items:
    return _charge_array(rt, this[: max(0, limit)])


@method(A, "entries")
def entries(rt: Runtime, this: Items) -> Items:
    rt.charge(len(this))
    return [[index, item] for index, item in enumerate(this)]


@method(A, "filter", "(predicate: F1)")
def filter_(rt: Runtime, this: Items, predicate: Any) -> Items:
    kept = []
    for item in this:
        chosen = call_value(rt, predicate, (item,))
        if chosen is True:
            kept.append(item)
        elif chosen is not False and chosen is not None:
            raise type_mismatch("Boolean", type_name(item))
    return kept


@method(A, "where", "(predicate/pred: F1)")
def where(rt: Runtime, this: Items, predicate: Any) -> Items:
    return [item for item in this if predicate_result(call_value(rt, predicate, (item,)))]


@method(A, "first")
def first(rt: Runtime, this: Items) -> Any:
    return this[0] if this else None


@method(A, "last")
def last(rt: Runtime, this: Items) -> Any:
    return this[-1] if this else None


@method(A, "firstWhere", "(predicate/pred: F1)")
def first_where(rt: Runtime, this: Items, predicate: Any) -> Any:
    return first(rt, where(rt, this, predicate))


@method(A, "lastWhere", "(predicate/pred: F1)")
def last_where(rt: Runtime, this: Items, predicate: Any) -> Any:
    return last(rt, where(rt, this, predicate))


@method(A, "flatten")
def flatten(rt: Runtime, this: Items) -> Items:
    return _flatten(rt, this)


def _flatten(rt: Runtime, arrays: Iterable[Any]) -> Items:
    """Put arrays together; the first that is none ends it, before the next is made."""
    flat: Items = []
    for item in arrays:
        if type(item) is not list:
            raise type_mismatch("Array<Any>", type_name(item))
        rt.charge(1 + (len(item) >> 4))
        flat.extend(item)
    return flat


@method(A, "flatMap", "(mapper: F1)")
def flat_map(rt: Runtime, this: Items, mapper: Any) -> Items:
    return _flatten(rt, (call_value(rt, mapper, (item,)) for item in this))


@method(A, "fold", "(seed: Any, reducer: F2)")
def fold(rt: Runtime, this: Items, seed: Any, reducer: Any) -> Any:
    for item in this:
        seed = call_value(rt, reducer, (seed, item))
    return seed


@method(A, "foldRight", "(seed: Any, reducer: F2)")
def fold_right(rt: Runtime, this: Items, seed: Any, reducer: Any) -> Any:
    return fold(rt, this[::-1], seed, reducer)


@method(A, "forEach", "(callback/fn: F1)")
def for_each(rt: Runtime, this: Items, callback: Any) -> None:
    for item in this:
        call_value(rt, callback, (item,))


def _check_index(index: int | None, items: Items) -> None:
    if index is not None and not 0 <= index < len(items):
        raise out_of_bounds(index, len(items))


@method(A, "indexOf", "(element: Any)", "(element: Any, start: Int)")
def index_of(rt: Runtime, this: Items, element: Any, start: int | None = None) -> int | None:
    _check_index(start, this)
    for index in range(start or 0, len(this)):
        rt.charge(1)
        if structurally_equal(rt, this[index], element):
            return index
    return None


@method(A, "lastIndexOf", "(element: Any)", "(element: Any, end: Int)")
def last_index_of(rt: Runtime, this: Items, element: Any, end: int | None = None) -> int | None:
    _check_index(end, this)
    for index in range(len(this) - 1 if end is None else end, -1, -1):
        rt.charge(1)
        if structurally_equal(rt, this[index], element):
            return index
    return None


@method(A, "indexWhere", "(predicate: F1)", "(predicate: F1, start: Int)")
def index_where(rt: Runtime, this: Items, predicate: Any, start: int | None = None) -> int | None:
    _check_index(start, this)
    for index in range(start or 0, len(this)):
        if predicate_result(call_value(rt, predicate, (this[index],))):
            return index
    return None


@method(A, "lastIndexWhere", "(predicate: F1)", "(predicate: F1, end: Int)")
def last_index_where(
    rt: Runtime, this: Items, predicate: Any, end: int | None = None
) -> int | None:
    _check_index(end, this)
    for index in range(len(this) - 1 if end is None else end, -1, -1):
        if predicate_result(call_value(rt, predicate, (this[index],))):
            return index
    return None


@method(A, "includes", "(element: Any)")
def includes(rt: Runtime, this: Items, element: Any) -> bool:
    return index_of(rt, this, element) is not None


@method(A, "isEmpty")
def is_empty(rt: Runtime, this: Items) -> bool:
    return not this


@method(A, "nonEmpty")
def non_empty(rt: Runtime, this: Items) -> bool:
    return bool(this)


@method(A, "map", "(mapper: F1)")
def map_(rt: Runtime, this: Items, mapper: Any) -> Items:
    return [call_value(rt, mapper, (item,)) for item in this]


def parse_orderings(rt: Runtime, orderings: tuple[Any, ...]) -> tuple[tuple[Any, bool], ...]:
    """Read functions and `{ asc: f }`, `{ desc: f }` objects; raises `invalid_argument`."""
    parsed = []
    for number, ordering in enumerate(orderings):
        name = f"ordering{number}"
        function, descending = ordering, False
        if type(ordering) is dict and len(ordering) == 1:
            ((key, function),) = ordering.items()
            if key not in ("asc", "desc"):
                function = None
            descending = key == "desc"
        if type(function) not in FUNCTION_TYPES:
            raise expected_argument(name, "Function", type_name(ordering))
        check_callback_arity(rt, function, name, 1)
        parsed.append((function, descending))
    return tuple(parsed)


@method(A, "order", "(ordering...: Any)")
def order(rt: Runtime, this: Items, *orderings: Any) -> Items:
    return ordered(rt, this, parse_orderings(rt, orderings), rt.explicit_at)


@method(A, "reduce", "(reducer: F2)")
def reduce(rt: Runtime, this: Items, reducer: Any) -> Any:
    return fold(rt, this[1:], this[0], reducer) if this else None


@method(A, "reduceRight", "(reducer: F2)")
def reduce_right(rt: Runtime, this: Items, reducer: Any) -> Any:
    return reduce(rt, this[::-1], reducer)


@method(A, "reverse")
def reverse(rt: Runtime, this: Items) -> Items:
    return _charge_array(rt, this[::-1])


@method(A, "slice", "(from: Int)", "(from: Int, until: Int)")
def slice_(rt: Runtime, this: Items, start: int, until: int | None = None) -> Items:
    start = max(0, start)
    return _charge_array(rt, this[start:] if until is None else this[start : max(start, until)])


@method(A, "toSet")
def to_set(rt: Runtime, this: Items) -> ArraySet:
    return ArraySet(this)


@method(A, "toString")
def to_string(rt: Runtime, this: Items) -> str:
    return debug(rt, this)
