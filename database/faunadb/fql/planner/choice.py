"""The choice of an index for the constraints and the order of a set. This module is pure.

An index is suitable if the constraints fix all of its terms. Its leading values may be fixed too.
The next value may have a range, and the values from there on may give the order.

There are no statistics about the data. They would reveal documents that the caller cannot read.
"""

from collections.abc import Iterable, Sequence
from math import prod

import msgspec

from faunadb.model.schema import Bound, IndexDefinition, IndexValue, Path
from faunadb.model.values import Value

LOOKUPS_MAX = 256  # The index lookups that one set merges.


class OneOf(msgspec.Struct, frozen=True, gc=False):
    """A field that holds one of the stored `values`, or an array with one of them if `path.mva`."""

    path: Path
    values: tuple[Value, ...]


class Between(msgspec.Struct, frozen=True, gc=False):
    """A field whose value is from `low` to `high` inclusive, which have the same kind of type."""

    path: Path
    low: Value
    high: Value


Constraint = OneOf | Between


class Plan(msgspec.Struct, frozen=True, gc=False):
    """Lookups in `index`, each between two bounds that start with `prefix`.

    - `terms`: the alternatives for each term. Every combination of them is one lookup.
    - `is_exact`: every entry satisfies all constraints.
    - `backward`: the direction that gives the requested order, or None if neither does.
    """

    index: IndexDefinition
    terms: tuple[tuple[Value, ...], ...]
    prefix: tuple[Value, ...]
    lower: Bound | None
    upper: Bound | None
    is_exact: bool
    backward: bool | None

    @property
    def lookup_count(self) -> int:
        return prod(map(len, self.terms))

    @property
    def is_in_id_order(self) -> bool:
        return len(self.prefix) == len(self.index.values)


def choose(
    indexes: Iterable[IndexDefinition],
    constraints: Sequence[Constraint],
    order: Sequence[IndexValue] = (),
) -> Plan | None:
    """Return the best plan, or None if no index narrows the set or gives its order.

    A unique constraint is best, then the index with the most fixed fields, then one with a range,
    and then one that needs no sorting. Of equally good indexes, the first one wins.
    """
    best, best_rank = None, (False, 0, False, False, True)
    for index in indexes:
        plan = _plan(index, constraints, order)
        if plan is not None:
            fixed = len(index.terms) + len(plan.prefix)
            has_range = plan.lower is not None and len(plan.lower.values) > len(plan.prefix)
            rank = index.unique, fixed, has_range, plan.backward is not None, plan.is_in_id_order
            if rank > best_rank:
                best, best_rank = plan, rank
    return best


def _plan(
    index: IndexDefinition, constraints: Sequence[Constraint], order: Sequence[IndexValue]
) -> Plan | None:
    used = []
    for path in index.terms:
        found = _fixing(path, constraints)
        if found is None:
            return None
        used.append(found)
    if prod([len(one.values) for one in used]) > LOOKUPS_MAX:
        return None
    if any(value.path.mva for value in index.values):
        return None  # A document would have several entries.
    terms = tuple([one.values for one in used])
    prefix, lower, upper = bounds(index, constraints)
    is_exact = len(set(map(id, used))) == len(constraints)
    is_exact &= all(one.path == path for one, path in zip(used, index.terms, strict=True))
    backward = direction(index.values[len(prefix) :], order)
    return Plan(index, terms, prefix, lower, upper, is_exact, backward)


def _fixing(path: Path, constraints: Sequence[Constraint]) -> OneOf | None:
    """Return a constraint that fixes `path`. An `mva` path also has an entry for a scalar."""
    for one in constraints:
        if type(one) is OneOf and one.path.parts == path.parts and one.path.mva <= path.mva:
            return one
    return None


def bounds(
    index: IndexDefinition, constraints: Sequence[Constraint]
) -> tuple[tuple[Value, ...], Bound | None, Bound | None]:
    """Return the leading values of `index` that are fixed, and the bounds in index order."""
    prefix: tuple[Value, ...] = ()
    for value in index.values:
        if value.path.mva:
            break
        fixed = _fixing(value.path, constraints)
        if fixed is not None and _share_a_sort_key(fixed.values):
            prefix += fixed.values[:1]
            continue
        for one in constraints:
            if type(one) is Between and one.path == value.path:
                first, last = (one.high, one.low) if value.descending else (one.low, one.high)
                return prefix, Bound((*prefix, first)), Bound((*prefix, last))
        break
    return (prefix, Bound(prefix), Bound(prefix)) if prefix else ((), None, None)


def _share_a_sort_key(values: tuple[Value, ...]) -> bool:
    """Return whether `values` is one value, or the same number as an integer and as a Double."""
    kinds = tuple(map(type, values))
    return len(values) == 1 or (kinds == (int, float) and values[0] == values[1])


def direction(values: Sequence[IndexValue], order: Sequence[IndexValue]) -> bool | None:
    """Return whether to read `values` backward to get `order`, or None if that does not give it."""
    if not order or [one.path for one in values[: len(order)]] != [one.path for one in order]:
        return None
    flips = {one.descending != other.descending for one, other in zip(values, order, strict=False)}
    return flips.pop() if len(flips) == 1 else None
