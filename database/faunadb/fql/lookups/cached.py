"""The constraints of a plan, tested on the arrays of the column cache.

A segment shows which of its documents have an entry in a lookup far sooner than the index does, but
the segments also have everyone else's documents. They therefore race the index: a read looks at one
more segment for each `ENTRIES_PER_SEGMENT` entries of its own. A small lookup ends first.

Invariant: the terms of a plan are compared by kernels whose time does not depend on the values. No
value of a document with other terms is decoded, and no function of the query sees that document.

Note: a worker must not import this module, as it must not import `executor/arrays/`.
"""

import math
from array import array
from collections.abc import Sequence
from typing import Any

import numpy as np
from msgspec.structs import replace

from faunadb.fql.executor.arrays.columns import Typed, charge, distinct, slices
from faunadb.fql.planner.choice import Plan
from faunadb.fql.planner.constraints import Between, Constraint, OneOf
from faunadb.fql.runtime.columns import NeedsRows
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.view import CachedBlock, DocumentLookup
from faunadb.model.arrays.fields import FieldArray, Pooled, identical_rows
from faunadb.model.arrays.scalars import Array, Index, Mask, Scalars
from faunadb.model.values import LONG_MAX, Date, Time

ENTRIES_PER_SEGMENT = 64  # Reading these takes as long as testing the terms in a segment.
MEMBERS_MAX = 64  # The values of a constraint that are compared one after the other.


class Matches:
    """The documents that each of `plans` finds, which are collected segment by segment.

    Their constraints must be on stored fields of the top level, and have no patterns.
    """

    def __init__(self, rt: Runtime, documents: DocumentLookup, plans: Sequence[Plan]) -> None:
        self._rt = rt
        self._documents = documents
        self._names = [_name(one) for plan in plans for one in plan.used]
        self._blocks: list[CachedBlock] = []
        self._rows: dict[Plan, list[Array]] = {plan: [] for plan in plans}
        self._next_id: int | None = 0  # None once the cache has failed.

    def overtake(self, entries: int) -> bool:
        """Test the segments that this many entries pay for, and return whether that was all."""
        if self._next_id is None or self._documents.is_small_part(entries):
            return False
        while self._next_id is not None and len(self._blocks) * ENTRIES_PER_SEGMENT <= entries:
            block = self._documents.segment(self._next_id, self._names)
            self._next_id = block.last_id + 1 if block is not None and self._add(block) else None
            if self._next_id == LONG_MAX + 1:
                return True
        return False

    def _add(self, block: CachedBlock) -> bool:
        self._blocks.append(block)
        for plan, found in self._rows.items():
            mask = np.ones(len(block), bool)
            for one in plan.used:
                charge(self._rt, len(block))
                if type(one) is OneOf:
                    if (is_member := _among(block.array(_name(one)), slice(None), one)) is None:
                        return False
                    mask &= is_member
            rows = mask.nonzero()[0]
            if plan.range is not None:
                rows = rows[admitted(self._rt, block, rows, [plan.range])]
            found.append(rows)
        return True

    def best(self) -> tuple[Plan, int]:
        """Return the plan with the fewest documents, and their number."""
        counts = {plan: sum(map(len, rows)) for plan, rows in self._rows.items()}
        return min(counts.items(), key=lambda item: item[1])

    def ids(self, plan: Plan, *, after: int, leading: int, without: Sequence[int]) -> array[int]:
        """Return the ascending IDs above `after` that `plan` finds, and record their expiries.

        The first `leading` documents above `after` are included even if it does not find them.
        """
        found = array("q")
        excluded = np.array(without, np.int64)
        for block, rows in zip(self._blocks, self._rows[plan], strict=True):
            ids = block.id_array()
            start = int(ids.searchsorted(after, "right"))
            end = min(len(ids), start + max(0, leading))
            leading -= end - start
            own = np.concatenate([np.arange(start, end), rows[rows.searchsorted(end) :]])
            block.record_expiry(own)
            some = ids[own].astype(np.int64)
            found.frombytes((some[~np.isin(some, excluded)] if without else some).tobytes())
        return found


def admitted(
    rt: Runtime, block: CachedBlock, rows: Array, constraints: Sequence[Constraint]
) -> Array:
    """Return the places in `rows` of a block's arrays at which all constraints admit the values."""
    places = np.arange(len(rows))
    for one in constraints:
        charge(rt, len(places))
        own = rows.take(places)
        field = block.array(_name(one))
        if type(one) is OneOf and (is_member := _among(field, own, one)) is not None:
            places = places[is_member]
            continue
        mask, undecided = _within(field, own, one)
        if len(rest := own[undecided]):
            mask[undecided] = _by_value(rt, block, rest, one)
        places = places[mask]
    return places


def _name(constraint: Constraint) -> str:
    return str(constraint.path.parts[0])


def _among(field: FieldArray, rows: Index, constraint: OneOf) -> Mask | None:
    """Return which rows have one of the members, or None if there is no kernel for that."""
    values = list(constraint.members.values())
    if len(values) > MEMBERS_MAX or None in values:
        return None
    if type(field) is Scalars and field.kind is not float:
        values = [value for value in values if type(value) is field.kind]
        field = field.select(rows)
        mask = np.zeros(len(field.data), bool)
    elif type(field) is Pooled:
        field = replace(field, codes=field.codes[rows])
        mask = np.zeros(len(field.codes), bool)
    else:
        return None
    for value in values:
        if (is_equal := identical_rows(field, value)) is None:
            return None
        mask |= is_equal
    return mask


def _within(field: FieldArray, rows: Array, constraint: Constraint) -> tuple[Mask, Mask]:
    """Return which rows are strictly within a range, and which may be at one of its ends."""
    if type(field) is Scalars and type(constraint) is Between:
        low, high = _number(field, constraint.low), _number(field, constraint.high)
        if low is not None and high is not None:
            data = field.data.take(rows)
            inside = (data > low) & (data < high)
            undecided = ~(inside | (data < low) | (data > high))
            if field.nulls is None:
                return inside, undecided
            is_present = ~field.nulls.take(rows)
            return inside & is_present, undecided & is_present
    return np.zeros(len(rows), bool), np.ones(len(rows), bool)


def _number(field: Scalars, bound: Any) -> float | None:
    """Return a bound in the unit of `field.data`, or None if it has another kind of type."""
    if field.kind in (int, float) and type(bound) in (int, float):
        return math.inf if math.isnan(bound) else bound
    is_alike = field.kind in (Time, Date) and type(bound) is field.kind
    return bound._key if is_alike else None  # noqa: SLF001


def _by_value(rt: Runtime, block: CachedBlock, rows: Array, constraint: Constraint) -> Mask:
    """Test each distinct value in `rows` once."""
    field = block.array(name := _name(constraint))
    if isinstance(field, Scalars):
        keys = Typed(field.select(rows)).keys()
    else:
        keys = [field.codes.take(rows) if isinstance(field, Pooled) else rows]
    first, codes = distinct(keys)
    results: list[bool] = []
    for places in slices(rows.take(first) - block.start):
        rt.charge(len(places))
        if (values := block.field(name, places)) is None:
            raise NeedsRows
        results += map(constraint.admits, values)
    return np.array(results).take(codes)
