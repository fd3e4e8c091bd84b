"""Built-in members of sets and of the `Set` module.

Lazy methods, such as `map` and `where`, return a new set without reading anything, and their
callbacks must not write. Eager methods read the set. The callbacks of `forEach`, `fold`, `reduce`,
`aggregate`, `any` and `every` may write.

Note: a derived set inherits the page size of its source, except for the result of `concat`.
"""

from dataclasses import replace
from functools import partial
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.executor.consumers import contains, count_of, find, read_all
from faunadb.fql.executor.pagination.cursor_authors import without_unreadable
from faunadb.fql.executor.pagination.cursors import decode_cursor
from faunadb.fql.executor.pagination.later_pages import page_object, resume
from faunadb.fql.executor.parts import each_element, each_part
from faunadb.fql.executor.search import SearchSet
from faunadb.fql.executor.sets import (
    SETS,
    ArraySet,
    ConcatSet,
    DistinctSet,
    DropSet,
    FlatMapSet,
    MapSet,
    OrderSet,
    SequenceSet,
    SingleSet,
    TakeSet,
    WhereSet,
    parts_of,
    reversed_set,
)
from faunadb.fql.optimizer.rewrites import (
    filtering_first,
    first_of,
    has_element,
    has_match,
    without_order,
)
from faunadb.fql.runtime.calls import call_value
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.errors import expected_argument, query_error
from faunadb.fql.runtime.reading import Report
from faunadb.fql.runtime.registry import method, register_instance
from faunadb.fql.runtime.state import READ, Runtime
from faunadb.fql.runtime.values import PAGE_SIZE_MAX, Cursor, SetValue
from faunadb.fql.stdlib.arrays import combine_pairwise, parse_orderings

register_instance("Set#", *SETS.values(), SearchSet)
_COUNT = Report("count")


@method("Set", "single", "(element: A) => Set<A>")
def single(rt: Runtime, this: Any, element: Any) -> SetValue:
    """Return a set that contains only `element`.

    Set.single("a") // => { data: ["a"] }
    """
    return SingleSet(element)


@method("Set", "sequence", "(from: Int, until: Int) => Set<Number>")
def sequence(rt: Runtime, this: Any, start: int, until: int) -> SetValue:
    """Return the set of integers from `from` up to but not including `until`.

    Set.sequence(1, 4) // => { data: [1, 2, 3] }
    """
    return SequenceSet(start, until)


@method(
    "Set",
    "paginate",
    "(cursor: String | SetCursor) => { data: Array<Any>, after: String | Null }",
    "(cursor: String | SetCursor, size: Int) => { data: Array<Any>, after: String | Null }",
    effect=READ,
)
def paginate_cursor(rt: Runtime, this: Any, cursor: Any, size: int | None = None) -> Any:
    """Return the page that an `after` cursor points to, optionally with a different page size.

    let page = Book.all().map(.title).paginate(2)
    Set.paginate(page.after!)
    // => { data: ["Ulysses"] }
    """
    requested_size = None if size is None else _checked_page_size(size)
    if type(cursor) is Cursor:
        cursor = cursor.text
    if type(cursor) is not str:
        raise expected_argument("cursor", "String", type_name(cursor))
    decoded = decode_cursor(rt, cursor)
    result = rt.run_as(decoded.context, resume, rt, decoded, requested_size or decoded.size)
    if rt.context.function_role in ("", decoded.context.function_role):
        return result
    return rt.run_as(decoded.context, without_unreadable, rt, result)


def _checked_page_size(size: int) -> int:
    """Return `size`, or raise `invalid_bounds` if it is not a valid page size."""
    if not 1 <= size <= PAGE_SIZE_MAX:
        raise QueryError(
            "invalid_bounds",
            f"expected `size` to be between 1 and {PAGE_SIZE_MAX} (inclusive), received {size}",
            hints=("Use a size in this range, and read the next page with the `after` cursor.",),
        )
    return size


@method(
    "Set#",
    "paginate",
    "() => { data: Array<A>, after: String | Null }",
    "(size: Int) => { data: Array<A>, after: String | Null }",
    effect=READ,
)
def paginate(rt: Runtime, this: SetValue, size: int | None = None) -> dict[str, Any]:
    """Return the first page as an object with `data` and, if more follows, an `after` cursor.

    let page = Book.all().map(.title).paginate(2)
    { titles: page.data, hasMore: page.after != null }
    // => { titles: ["Emma", "Hamlet"], hasMore: true }
    """
    return page_object(rt, this, this.size if size is None else _checked_page_size(size), None)


@method("Set#", "pageSize", "(size: Int) => Set<A>")
def page_size(rt: Runtime, this: SetValue, size: int) -> SetValue:
    """Return the same set with a page size between 1 and 16,000 instead of the default 16.

    Book.all().map(.title).pageSize(2).paginate().data // => ["Emma", "Hamlet"]
    """
    return replace(this, size=_checked_page_size(size))  # type: ignore[type-var]


@method("Set#", "where", "(predicate/pred: (A => Boolean | Null)) => Set<A>")
def where(rt: Runtime, this: SetValue, predicate: Any) -> SetValue:
    """Return the set of elements for which the predicate is true.

    Book.all().where(.price < 10).map(.title) // => { data: ["Emma", "Hamlet"] }
    """
    return WhereSet(this, predicate, rt.explicit_at, this.size)


@method("Set#", "map", "(mapper: (A => B)) => Set<B>")
def map_(rt: Runtime, this: SetValue, mapper: Any) -> SetValue:
    """Return the set of results of applying `mapper`, which must not write, to each element.

    Book.all().map(book => book.price * 2) // => { data: [18, 12, 30] }
    """
    return MapSet(this, mapper, rt.explicit_at, this.size)


@method("Set#", "flatMap", "(mapper: (A => Set<B>)) => Set<B>")
def flat_map(rt: Runtime, this: SetValue, mapper: Any) -> SetValue:
    """Apply `mapper` to each element and concatenate the sets that it returns.

    ["play", "novel"].toSet().flatMap(genre => Book.where(.genre == genre)).map(.title)
    // => { data: ["Hamlet", "Emma", "Ulysses"] }
    """
    return FlatMapSet(this, mapper, backward=False, at=rt.explicit_at, size=this.size)


@method("Set#", "distinct", "() => Set<A>")
def distinct(rt: Runtime, this: SetValue) -> SetValue:
    """Return the set without duplicates, sorted by value unless the set has an `order`.

    In that case, the first of equal elements keeps its place. Only the query's memory limits the
    number of elements.

    Book.all().map(.genre).distinct() // => { data: ["novel", "play"] }
    """
    return DistinctSet(this, rt.explicit_at, this.size)


@method("Set#", "drop", "(amount: Int) => Set<A>")
def drop(rt: Runtime, this: SetValue, amount: int) -> SetValue:
    """Return the set without its first `amount` elements.

    Book.all().drop(1).map(.title) // => { data: ["Hamlet", "Ulysses"] }
    """
    return DropSet(this, amount, rt.explicit_at, this.size)


@method("Set#", "take", "(limit: Int) => Set<A>")
def take(rt: Runtime, this: SetValue, limit: int) -> SetValue:
    """Return the set of the first `limit` elements.

    Book.all().order(.price).take(2).map(.title) // => { data: ["Hamlet", "Emma"] }
    """
    if limit < 0:
        raise query_error(
            "invalid_bounds", f"expected `limit` to be greater than 0, received {limit}"
        )
    return TakeSet(this, limit, rt.explicit_at, this.size) if limit else ArraySet([])


@method("Set#", "order", "(ordering: ...Any) => Set<A>")
def order(rt: Runtime, this: SetValue, *orderings: Any) -> SetValue:
    """Sort the set by the given accessors, or by value without any.

    Wrap an accessor in `desc()` for descending order. The set can have any size. Each page reads
    the whole set again, unless an index has the same order.

    Book.all().order(.genre, desc(.price)).map(.title) // => { data: ["Ulysses", "Emma", "Hamlet"] }
    """
    return OrderSet(this, parse_orderings(rt, orderings), rt.explicit_at, this.size)


@method("Set#", "reverse", "() => Set<A>")
def reverse(rt: Runtime, this: SetValue) -> SetValue:
    """Return the set in reverse order.

    Book.all().reverse().map(.title) // => { data: ["Ulysses", "Hamlet", "Emma"] }
    """
    return reversed_set(rt, this)


@method("Set#", "concat", "(other: Set<B>) => Set<A | B>")
def concat(rt: Runtime, this: SetValue, other: SetValue) -> SetValue:
    """Return the set of the elements of this set followed by those of `other`.

    Book.all().map(.title).concat(Set.single("Faust"))
    // => { data: ["Emma", "Hamlet", "Ulysses", "Faust"] }
    """
    return ConcatSet(this, other)


@method("Set#", "toSet", "() => Set<A>")
def to_set(rt: Runtime, this: SetValue) -> SetValue:
    """Return the set itself.

    Set.sequence(1, 4).toSet() // => { data: [1, 2, 3] }
    """
    return this


@method("Set#", "toArray", "() => Array<A>", effect=READ)
def to_array(rt: Runtime, this: SetValue) -> list[Any]:
    """Read a set of at most 16,000 elements into an array.

    Book.all().map(.title).toArray() // => ["Emma", "Hamlet", "Ulysses"]
    """
    return filtering_first(rt, this, partial(read_all, rt))


@method("Set#", "toString", "() => String")
def to_string(rt: Runtime, this: SetValue) -> str:
    """Return the string "[set]" without reading the set.

    Book.all().toString() // => "[set]"
    """
    return "[set]"


@method("Set#", "first", "() => A | Null", effect=READ)
def first(rt: Runtime, this: SetValue) -> Any:
    """Return the first element, or null if the set is empty.

    Book.all().order(.price).first()?.title // => "Hamlet"
    """
    return first_of(rt, this)


@method("Set#", "last", "() => A | Null", effect=READ)
def last(rt: Runtime, this: SetValue) -> Any:
    """Return the last element, or null if the set is empty.

    Book.all().last()?.title // => "Ulysses"
    """
    return first(rt, reversed_set(rt, this))


@method("Set#", "isEmpty", "() => Boolean", effect=READ)
def is_empty(rt: Runtime, this: SetValue) -> bool:
    """Return whether the set has no elements.

    Book.where(.genre == "poetry").isEmpty() // => true
    """
    return not has_element(rt, this)


@method("Set#", "nonEmpty", "() => Boolean", effect=READ)
def non_empty(rt: Runtime, this: SetValue) -> bool:
    """Return whether the set has at least one element.

    Book.where(.genre == "play").nonEmpty() // => true
    """
    return has_element(rt, this)


@method("Set#", "count", "() => Number", effect=READ)
def count(rt: Runtime, this: SetValue) -> int:
    """Return the number of elements, by reading the entire set unless an index counts it.

    Book.where(.genre == "novel").count() // => 2
    """
    this = without_order(rt, this)
    scan = partial(filtering_first, rt, this, partial(count_of, rt))
    found: int = rt.planner.aggregated(rt, this, _COUNT, scan)
    return found


@method("Set#", "includes", "(element: A) => Boolean", effect=READ)
def includes(rt: Runtime, this: SetValue, element: Any) -> bool:
    """Return whether the set contains `element`.

    Book.all().map(.title).includes("Emma") // => true
    """
    return contains(rt, this, element)


@method("Set#", "firstWhere", "(predicate/pred: (A => Boolean | Null)) => A | Null", effect=READ)
def first_where(rt: Runtime, this: SetValue, predicate: Any) -> Any:
    """Return the first element for which the predicate is true, or null.

    Book.all().firstWhere(.genre == "novel")?.title // => "Emma"
    """
    return first(rt, where(rt, this, predicate))


@method("Set#", "lastWhere", "(predicate/pred: (A => Boolean | Null)) => A | Null", effect=READ)
def last_where(rt: Runtime, this: SetValue, predicate: Any) -> Any:
    """Return the last element that satisfies the predicate, or null.

    Book.all().lastWhere(.price < 10)?.title // => "Hamlet"
    """
    return first_where(rt, reversed_set(rt, this), predicate)


@method("Set#", "any", "(predicate: (A => Boolean | Null)) => Boolean", effect=READ)
def any_(rt: Runtime, this: SetValue, predicate: Any) -> bool:
    """Return whether the predicate is true for at least one element.

    Book.all().any(.price > 10) // => true
    """
    return has_match(rt, this, predicate, partial(_has_outcome, rt, this, predicate, outcome=True))


def _has_outcome(rt: Runtime, source: SetValue, predicate: Any, *, outcome: bool) -> bool:
    """Return whether `predicate` has this `outcome` for an element.

    A part of the set is read before the predicate sees it. That makes no difference if the query
    cannot write, and the set calls no function that could fail.
    """
    if rt.may_read_ahead and not _calls_functions(rt, source):
        return find(rt, source, predicate, outcome=outcome) is not None
    parts = map(ArraySet, each_part(rt, source, 256))
    return any(find(rt, part, predicate, outcome=outcome) for part in parts)


def _calls_functions(rt: Runtime, source: SetValue) -> bool:
    if type(source) is WhereSet:
        return type(rt.planner.filtered(rt, source)) is WhereSet
    return bool(parts_of(source))


@method("Set#", "every", "(predicate: (A => Boolean | Null)) => Boolean", effect=READ)
def every(rt: Runtime, this: SetValue, predicate: Any) -> bool:
    """Return whether the predicate is true for all elements.

    Book.all().every(.price > 10) // => false
    """
    return not _has_outcome(rt, this, predicate, outcome=False)


@method("Set#", "fold", "(seed: B, reducer: (B, A) => B) => B", effect=READ)
def fold(rt: Runtime, this: SetValue, seed: Any, reducer: Any) -> Any:
    """Reduce the elements from first to last to one value, starting from `seed`.

    Book.all().fold("Read:", (text, book) => text + " " + book.title)
    // => "Read: Emma Hamlet Ulysses"
    """
    for item in each_element(rt, this):
        seed = call_value(rt, reducer, (seed, item))
    return seed


@method("Set#", "foldRight", "(seed: B, reducer: (B, A) => B) => B", effect=READ)
def fold_right(rt: Runtime, this: SetValue, seed: Any, reducer: Any) -> Any:
    """Reduce the elements from last to first to one value, starting from `seed`.

    Book.all().foldRight("Read:", (text, book) => text + " " + book.title)
    // => "Read: Ulysses Hamlet Emma"
    """
    return fold(rt, reversed_set(rt, this), seed, reducer)


@method("Set#", "reduce", "(reducer: (A, A) => A) => A | Null", effect=READ)
def reduce(rt: Runtime, this: SetValue, reducer: Any) -> Any:
    """Reduce the elements from first to last to one value, or return null if there are none.

    Book.all().map(.title).reduce((text, title) => text + ", " + title)
    // => "Emma, Hamlet, Ulysses"
    """
    items = each_element(rt, this)
    accumulated = next(items, None)
    for item in items:
        accumulated = call_value(rt, reducer, (accumulated, item))
    return accumulated


@method("Set#", "reduceRight", "(reducer: (A, A) => A) => A | Null", effect=READ)
def reduce_right(rt: Runtime, this: SetValue, reducer: Any) -> Any:
    """Reduce the elements from last to first to one value, or return null if there are none.

    Book.all().map(.title).reduceRight((text, title) => text + ", " + title)
    // => "Ulysses, Hamlet, Emma"
    """
    return reduce(rt, reversed_set(rt, this), reducer)


@method("Set#", "aggregate", "(seed: A, combiner: (A, A) => A) => A", effect=READ)
def aggregate(rt: Runtime, this: SetValue, seed: Any, combiner: Any) -> Any:
    """Combine the elements and `seed` into one value with an associative function.

    The elements are combined pairwise, not from left to right.

    Book.all().map(.price).aggregate(0, (a, b) => a + b) // => 30
    """
    totals = [combine_pairwise(rt, items, combiner) for items in each_part(rt, this)]
    if not totals:
        return seed
    return call_value(rt, combiner, (combine_pairwise(rt, totals, combiner), seed))


@method("Set#", "forEach", "(callback/func: (A => Any)) => Null", effect=READ)
def for_each(rt: Runtime, this: SetValue, callback: Any) -> None:
    """Call `callback` on each element for its side effects and return null.

    Book.all().forEach(book => book.update({ price: book.price + 1 }))
    Book.all().map(.price)
    // => { data: [10, 7, 16] }
    """
    for item in each_element(rt, this):
        call_value(rt, callback, (item,))
