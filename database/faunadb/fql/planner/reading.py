"""Index lookups that yield their documents in the order of the scan that they replace.

Invariants: the amount that is read depends only on documents that the reader may read, because the
statistics of a query count them.
"""

import heapq
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import chain, groupby, islice
from operator import itemgetter
from typing import Any

from faunadb.fql.executor.sets import AllSet, Elements, IndexSet
from faunadb.fql.planner.choice import Plan
from faunadb.fql.runtime.state import ELEMENTS_MAX, Doc, Runtime, SetValue

FIRST_ENTRIES = 64  # A lookup with fewer entries is sorted by ID without any scan.
ENTRIES_PER_DOCUMENT = 4  # The entries that are read for each document of the competing scan.
_second = itemgetter(1)


def lookups(scan: AllSet, plan: Plan, *, backward: bool) -> list[IndexSet]:
    """Return the index sets of `plan`, with the reader and the time of `scan`."""
    return [
        IndexSet(
            scan.coll, plan.index.name, terms, plan.lower, plan.upper, backward,
            scan.at, scan.size, scan.author, backing=plan.index,
        )
        for terms in plan.terms
    ]  # fmt: skip


@dataclass(slots=True)
class Candidates(SetValue):
    """The documents of `scan` that `plan` finds, with the order and the positions of `scan`.

    Unless the index is in ID order or `is_unordered` is set, other documents may be included.
    """

    scan: AllSet
    plan: Plan
    is_unordered: bool

    def elements(self, rt: Runtime, after: Any) -> Elements:
        plan, backward = self.plan, self.scan.backward
        parts = lookups(self.scan, plan, backward=backward)
        if plan.is_in_id_order:
            resume = None if after is None else [plan.prefix, after]
            streams = [_with_ids(part.elements(rt, resume)) for part in parts]
            if len(streams) == 1:
                return streams[0]
            merged = iter(heapq.merge(*streams, key=_second, reverse=backward))
            return _without_repeats(merged) if may_repeat(plan) else merged
        entries = _with_ids(chain.from_iterable(part.elements(rt, None) for part in parts))
        return entries if self.is_unordered else self._in_id_order(rt, entries, after)

    def count(self, rt: Runtime) -> int:
        if may_repeat(self.plan):
            return SetValue.count(self, rt)
        return sum(part.count(rt) for part in lookups(self.scan, self.plan, backward=False))

    def _in_id_order(self, rt: Runtime, entries: Elements, after: Any) -> Elements:
        """Read the index and the collection in turns, until one of them ends.

        All entries must be read to find the lowest ID. If there are many, a scan finds the first
        matches sooner. Taking turns costs a small multiple of the better choice.
        """
        found: dict[int, Doc] = {}
        scanned: Elements | None = None
        quota = FIRST_ENTRIES
        while len(batch := list(islice(entries, quota))) == quota:
            found.update((doc_id, doc) for doc, doc_id in batch)
            scanned = scanned or self.scan.elements(rt, after)
            if len(found) > ELEMENTS_MAX:
                found.clear()
                batch.clear()
                yield from scanned
                return
            for _ in range(quota // ENTRIES_PER_DOCUMENT):
                if (element := next(scanned, None)) is None:
                    return
                after = element[1]
                yield element
            quota = min(2 * quota, ELEMENTS_MAX // 4)
        found.update((doc_id, doc) for doc, doc_id in batch)
        rt.charge(len(found))
        backward = self.scan.backward
        for doc_id in sorted(found, reverse=backward):
            if after is None or (doc_id < after if backward else doc_id > after):
                yield found[doc_id], doc_id


def may_repeat(plan: Plan) -> bool:
    """Return whether several lookups of `plan` can find the same document."""
    return len(plan.terms) > 1 and any(path.mva for path in plan.index.terms)


def _with_ids(elements: Elements) -> Elements:
    return ((doc, doc.id) for doc, _ in elements)


def _without_repeats(elements: Iterable[tuple[Any, Any]]) -> Elements:
    """Drop each element that has the same position as the one before it."""
    return (next(same) for _, same in groupby(elements, _second))
