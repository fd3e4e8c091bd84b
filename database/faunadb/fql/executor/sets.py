"""Sets: what each consists of, and how its elements are read from a position on.

A set is a small frozen tree (`WhereSet(AllSet(1024), f)`), which a cursor can carry; reading
never changes it. `elements(rt, after)` begins behind a position that an earlier run gave:

    all()              document id                 array, sequence, order, distinct   offset
    index              [values, id]                where, map                         their source's
    flatMap            [outer, inner]              concat                             [side, inner]
    take               [taken, inner]              drop                               inner

`at` is the snapshot that a set was made under (`at(t) C.all()`), None for "when it is read".

Trap: `reverse()` of `all()` and of index sets is not undone by a second one, nor is that of what
`flatMap` gives for an element (as the original).
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from typing import Any

from faunadb.fql.runtime.authorization import may_read, may_read_any
from faunadb.fql.runtime.budget import READ_STEPS, ROW_STEPS
from faunadb.fql.runtime.calls import add_callback_frame, call_set_callback, set_predicate_holds
from faunadb.fql.runtime.comparison import hash_key, sort_key, structurally_equal
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.documents import document_value, read
from faunadb.fql.runtime.errors import invalid_cursor, invalid_effect, too_large, type_mismatch
from faunadb.fql.runtime.state import ELEMENTS_MAX, PAGE_SIZE, READ, Doc, Runtime, SetValue
from faunadb.model.schema import Bound, IndexDefinition

WHERE_BATCH_MIN = 16  # elements, as the original
Elements = Iterator[tuple[Any, Any]]


@dataclass(frozen=True, slots=True)
class AllSet(SetValue):
    """Documents of one collection by id, `lower` to `upper` inclusive."""

    tag = "all"
    coll: int
    lower: int | None
    upper: int | None
    backward: bool
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        if rt.effect_limit < READ:
            raise invalid_effect("Reading a set", READ, rt.effect_scope)
        if self.coll >= 1024 and self.coll not in rt.schema.collections:
            raise invalid_cursor()
        pinned_ts = self.at if self.at is not None else rt.base_at
        at = pinned_ts if pinned_ts is not None else rt.at
        is_admin = rt.context.role == "admin"
        if not is_admin and not may_read_any(rt, self.coll, pinned_ts):
            return
        lower = None if self.lower is None else Bound((), self.lower)
        upper = None if self.upper is None else Bound((), self.upper)
        if after is not None:
            resume_after = Bound((), after, exclusive=True)
            lower, upper = (lower, resume_after) if self.backward else (resume_after, upper)
        view = rt.view.scan(self.coll, lower=lower, upper=upper, reverse=self.backward, at=at)
        for document in view:
            rt.charge(ROW_STEPS)
            rt.charge_bytes_read()
            doc = document_value(rt, document, self.at, at)
            if is_admin or may_read(rt, doc, document):
                yield doc, document.id

    def reverse(self) -> SetValue:
        return replace(self, backward=True)


@dataclass(frozen=True, slots=True)
class IndexSet(SetValue):
    """Documents of one index with equal terms, in the index's order."""

    tag = "index"
    coll: int
    index: str
    terms: tuple[Any, ...]
    lower: Bound | None
    upper: Bound | None
    backward: bool
    at: int | None
    size: int
    origin: Any = field(default=None, compare=False)  # for `hints`: no part of what the set is

    def elements(self, rt: Runtime, after: Any) -> Elements:
        if rt.effect_limit < READ:
            raise invalid_effect("Reading a set", READ, rt.effect_scope)
        definition = self.definition(rt)
        if definition is None:
            raise invalid_cursor()
        pinned_ts = self.at if self.at is not None else rt.base_at
        at = pinned_ts if pinned_ts is not None else rt.at
        lower, upper = self.lower, self.upper
        if after is not None:
            resume_after = Bound(tuple(after[0]), after[1], exclusive=True)
            lower, upper = (lower, resume_after) if self.backward else (resume_after, upper)

        def charge_row() -> None:
            rt.charge(ROW_STEPS)
            rt.charge_bytes_read()

        entries = rt.view.scan_index(
            definition, self.coll, self.terms,
            lower=lower, upper=upper, reverse=self.backward, at=at, charge=charge_row,
        )  # fmt: skip
        for entry in entries:
            rt.charge(READ_STEPS)
            doc = Doc(entry.coll, entry.id, self.at)
            if read(rt, doc) is not None:
                if rt.hints is not None:
                    rt.hints.on_index_result(self, doc)
                yield doc, [list(entry.values), entry.id]

    def definition(self, rt: Runtime) -> IndexDefinition | None:
        coll = rt.schema.collections.get(self.coll)
        return None if coll is None else coll.index(self.index)

    def reverse(self) -> SetValue:
        return replace(self, backward=True)


@dataclass(frozen=True, slots=True)
class ArraySet(SetValue):
    tag = "array"
    items: list[Any]
    size: int = PAGE_SIZE
    at: int | None = None

    def elements(self, rt: Runtime, after: Any) -> Elements:
        for offset in range(after or 0, len(self.items)):
            rt.charge(1)
            yield self.items[offset], offset + 1

    def reverse(self) -> SetValue:
        return replace(self, items=self.items[::-1])


@dataclass(frozen=True, slots=True)
class SingleSet(SetValue):
    """`Set.single(value)`: unlike an array it can be followed."""

    tag = "single"
    value: Any
    size: int = PAGE_SIZE
    at: int | None = None

    def elements(self, rt: Runtime, after: Any) -> Elements:
        if after is None:
            rt.charge(1)
            yield self.value, 1

    def reverse(self) -> SetValue:
        return self


@dataclass(frozen=True, slots=True)
class SequenceSet(SetValue):
    tag = "sequence"
    start: int
    until: int
    backward: bool = False
    size: int = PAGE_SIZE
    at: int | None = None

    def elements(self, rt: Runtime, after: Any) -> Elements:
        for offset in range(after or 0, max(0, self.until - self.start)):
            rt.charge(1)
            value = self.until - 1 - offset if self.backward else self.start + offset
            yield value, offset + 1

    def reverse(self) -> SetValue:
        return replace(self, backward=not self.backward)


@dataclass(frozen=True, slots=True)
class WhereSet(SetValue):
    tag = "where"
    source: SetValue
    function: Any
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        for value, position in self.source.elements(rt, after):
            if set_predicate_holds(rt, self.function, value, self.at):
                yield value, position

    def reverse(self) -> SetValue:
        return replace(self, source=self.source.reverse())


@dataclass(frozen=True, slots=True)
class MapSet(SetValue):
    tag = "map"
    source: SetValue
    function: Any
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        for value, position in self.source.elements(rt, after):
            yield call_set_callback(rt, self.function, (value,), self.at), position

    def reverse(self) -> SetValue:
        return replace(self, source=self.source.reverse())


@dataclass(frozen=True, slots=True)
class FlatMapSet(SetValue):
    tag = "flatMap"
    source: SetValue
    function: Any
    backward: bool
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        outer, inner = (None, None) if after is None else after
        for value, position in self.source.elements(rt, outer):
            for item, inner_position in self.part(rt, value).elements(rt, inner):
                yield item, [outer, inner_position]
            outer, inner = position, None

    def part(self, rt: Runtime, value: Any) -> SetValue:
        """Return the set that an element of the source gives."""
        part = call_set_callback(rt, self.function, (value,), self.at)
        if not isinstance(part, SetValue):
            raise add_callback_frame(type_mismatch("Set<Any>", type_name(part)), self.function)
        return part.reverse() if self.backward else part

    def reverse(self) -> SetValue:
        return replace(self, source=self.source.reverse(), backward=True)


@dataclass(frozen=True, slots=True)
class ConcatSet(SetValue):
    tag = "concat"
    first: SetValue
    second: SetValue
    at: int | None = None
    size: int = PAGE_SIZE

    def elements(self, rt: Runtime, after: Any) -> Elements:
        side, inner = (0, None) if after is None else after
        for number, part in enumerate((self.first, self.second)):
            if number < side:
                continue
            for item, position in part.elements(rt, inner):
                yield item, [number, position]
            inner = None

    def reverse(self) -> SetValue:
        return replace(self, first=self.second.reverse(), second=self.first.reverse())


@dataclass(frozen=True, slots=True)
class TakeSet(SetValue):
    tag = "take"
    source: SetValue
    limit: int
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        taken, inner = (0, None) if after is None else after
        if taken >= self.limit:
            return
        for item, position in self.source.elements(rt, inner):
            taken += 1
            yield item, [taken, position]
            if taken >= self.limit:
                return

    def reverse(self) -> SetValue:
        return ReverseSet(self, self.at, self.size)


@dataclass(frozen=True, slots=True)
class DropSet(SetValue):
    tag = "drop"
    source: SetValue
    amount: int
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        left = self.amount if after is None else 0
        for item, position in self.source.elements(rt, after):
            if left > 0:
                left -= 1
            else:
                yield item, position

    def reverse(self) -> SetValue:
        return ReverseSet(self, self.at, self.size)


@dataclass(frozen=True, slots=True)
class ReverseSet(SetValue):
    """A set that can only be turned by reading all of it (at most 16,000 elements)."""

    tag = "reverse"
    source: SetValue
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        items = read_all(rt, self.source)[::-1]
        for offset in range(after or 0, len(items)):
            yield items[offset], offset + 1

    def reverse(self) -> SetValue:
        return self.source


@dataclass(frozen=True, slots=True)
class DistinctSet(SetValue):
    """Sorted by the total order, duplicates gone; not turned by `reverse`."""

    tag = "distinct"
    source: SetValue
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        items = read_all(rt, self.source)
        rt.charge(len(items) * 8)
        items = distinct(rt, sorted(items, key=lambda item: sort_key(rt, item)))
        for offset in range(after or 0, len(items)):
            yield items[offset], offset + 1

    def reverse(self) -> SetValue:
        return self


@dataclass(frozen=True, slots=True)
class OrderSet(SetValue):
    """Sorted when read; `orderings` are (function or None, descending)."""

    tag = "order"
    source: SetValue
    orderings: tuple[tuple[Any, bool], ...]
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        items = ordered(rt, read_all(rt, self.source), self.orderings, self.at)
        for offset in range(after or 0, len(items)):
            yield items[offset], offset + 1

    def reverse(self) -> SetValue:
        flipped = tuple((function, not descending) for function, descending in self.orderings)
        return replace(self, orderings=flipped)


SETS: dict[str, type[SetValue]] = {
    kind.tag: kind
    for kind in (
        AllSet, IndexSet, ArraySet, SingleSet, SequenceSet, WhereSet, MapSet, FlatMapSet,
        ConcatSet, TakeSet, DropSet, ReverseSet, DistinctSet, OrderSet,
    )
}  # fmt: skip

# ---------------------------------------------------------------- reading


def read_all(rt: Runtime, source: SetValue, limit: int = ELEMENTS_MAX) -> list[Any]:
    """Return all elements; raises `value_too_large` beyond `limit`."""
    items = []
    for item, _ in source.elements(rt, None):
        items.append(item)
        if len(items) > limit:
            raise too_large(f"exceeded maximum number of elements (limit={limit})")
    return items


def iterate(rt: Runtime, source: SetValue) -> Iterator[Any]:
    """Yield all elements, however many."""
    for item, _ in source.elements(rt, None):
        rt.charge(1)
        yield item


Page = tuple[list[Any], Any]


def page(rt: Runtime, source: SetValue, size: int, after: Any) -> Page:
    """Return up to `size` elements and the position behind them, None when none follow.

    What `map` gives is computed for the page alone, not for the element that shows there is more.
    So nobody looks into the next part of a `concat` or `flatMap` when one ends with the page: the
    page behind it may be empty (as the original).
    """
    paginate = _PAGINATORS.get(type(source))
    if paginate is not None:
        return paginate(rt, source, size, after)
    items: list[Any] = []
    next_after = None
    for item, position in source.elements(rt, after):
        if len(items) == size:
            return items, next_after
        items.append(item)
        next_after = position
    return items, None


def _paginate_where(rt: Runtime, source: WhereSet, size: int, after: Any) -> Page:
    """Look at 16 elements, or as many as wanted; then at four times as many, and so on.

    A page that is full at the end of such a step ends there, so that nobody reads a whole
    collection to learn that nothing follows: the page behind it may be empty (as the original).
    """
    items: list[Any] = []
    next_after = None
    left = step = max(size, WHERE_BATCH_MIN)
    for value, position in source.source.elements(rt, after):
        if left == 0:
            if len(items) == size:
                return items, next_after
            left = step = min(step * 4, ELEMENTS_MAX)
        left -= 1
        if set_predicate_holds(rt, source.function, value, source.at):
            if len(items) == size:
                return items, next_after
            items.append(value)
            next_after = position
    return items, None


def _paginate_map(rt: Runtime, source: MapSet, size: int, after: Any) -> Page:
    items, next_after = page(rt, source.source, size, after)
    return [
        call_set_callback(rt, source.function, (item,), source.at) for item in items
    ], next_after


def _paginate_take(rt: Runtime, source: TakeSet, size: int, after: Any) -> Page:
    taken, inner = (0, None) if after is None else after
    items, next_after = page(rt, source.source, min(size, source.limit - taken), inner)
    taken += len(items)
    return items, None if next_after is None or taken >= source.limit else [taken, next_after]


def _paginate_drop(rt: Runtime, source: DropSet, size: int, after: Any) -> Page:
    dropped = max(0, source.amount) if after is None else 0
    items, next_after = page(rt, source.source, dropped + size, after)
    return items[dropped:], next_after


def _paginate_concat(rt: Runtime, source: ConcatSet, size: int, after: Any) -> Page:
    side, inner = (0, None) if after is None else after
    items: list[Any] = []
    if side == 0:
        items, next_after = page(rt, source.first, size, inner)
        if next_after is not None or len(items) == size:
            return items, [1, None] if next_after is None else [0, next_after]
        inner = None
    more, next_after = page(rt, source.second, size - len(items), inner)
    return items + more, None if next_after is None else [1, next_after]


def _paginate_flat_map(rt: Runtime, source: FlatMapSet, size: int, after: Any) -> Page:
    outer, inner = (None, None) if after is None else after
    items: list[Any] = []
    for value, position in source.source.elements(rt, outer):
        if len(items) == size:
            return items, [outer, None]
        more, next_after = page(rt, source.part(rt, value), size - len(items), inner)
        items += more
        if next_after is not None:
            return items, [outer, next_after]
        outer, inner = position, None
    return items, None


_PAGINATORS: dict[type[SetValue], Callable[[Runtime, Any, int, Any], Page]] = {
    WhereSet: _paginate_where,
    MapSet: _paginate_map,
    TakeSet: _paginate_take,
    DropSet: _paginate_drop,
    ConcatSet: _paginate_concat,
    FlatMapSet: _paginate_flat_map,
}


def freeze_order(rt: Runtime, source: SetValue) -> SetValue:
    """Return a set with the same positions, its order read now where only reading tells it.

    Otherwise a page that is read at another time would begin elsewhere.
    """
    if isinstance(source, OrderSet | DistinctSet | ReverseSet):
        items = [item for item, _ in source.elements(rt, None)]
        return ArraySet(items, source.size)
    parts = {
        name: freeze_order(rt, getattr(source, name))
        for name in ("source", "first", "second")
        if hasattr(source, name)
    }
    return replace(source, **parts) if parts else source  # type: ignore[type-var]


def freeze_order_at(rt: Runtime, source: SetValue, at: int) -> SetValue:
    """Return `fixed` of a set as it was at `at`."""
    saved, rt.base_at = rt.base_at, at
    try:
        return freeze_order(rt, source)
    finally:
        rt.base_at = saved


def ordered(
    rt: Runtime, items: list[Any], orderings: tuple[tuple[Any, bool], ...], at: int | None
) -> list[Any]:
    """Sort stably; a bare order() sorts by the value itself."""
    rt.charge(len(items) * 8 * (len(orderings) or 1))
    items = list(items)
    for function, descending in reversed(orderings or ((None, False),)):
        keys = [
            sort_key(rt, item if function is None else call_set_callback(rt, function, (item,), at))
            for item in items
        ]
        order = sorted(range(len(items)), key=keys.__getitem__, reverse=descending)
        items = [items[index] for index in order]
    return items


def distinct(rt: Runtime, items: list[Any]) -> list[Any]:
    """Keep the first of equal values, by hash and structural equality."""
    seen: dict[Any, list[Any]] = {}
    unique = []
    for item in items:
        rt.charge(1)
        bucket = seen.setdefault(hash_key(item), [])
        if not any(structurally_equal(rt, item, other) for other in bucket):
            bucket.append(item)
            unique.append(item)
    return unique
