"""Index lookups that yield their documents in the order of the scan that they replace.

Invariants: the amount that is read depends only on documents that the reader may read, because the
statistics of a query count them.
"""

import heapq
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import chain, groupby, islice, product
from operator import itemgetter
from typing import Any

from faunadb.fql.executor.blocks import BlockScan, Stage, fields_of
from faunadb.fql.executor.columns import Unusual
from faunadb.fql.executor.sets import AllSet, Elements, IndexSet
from faunadb.fql.planner.choice import Plan
from faunadb.fql.runtime.state import ELEMENTS_MAX, Doc, Runtime, SetValue
from faunadb.fql.runtime.view import DocumentLookup, EntryBlock, RowBlock
from faunadb.model.schema import Bound
from faunadb.model.values import Date, Time

FIRST_ENTRIES = 64  # A lookup with fewer entries is sorted by ID without any scan.
ENTRIES_PER_DOCUMENT = 4  # The entries that are read for each document of the competing scan.
SORTED_IDS_MAX = 300_000  # A block scan that finds more entries reads the collection instead.
DISTINCT_SEEKS_MAX = 4_000  # A seek costs as much as scanning tens of documents.
# Two values of these types have the same index key only if they are the same. 1 and 1.0 are not.
_EXACT_KEYS = frozenset({str, bool, Time, Date, type(None)})
_second = itemgetter(1)


def lookups(scan: AllSet, plan: Plan, *, backward: bool) -> list[IndexSet]:
    """Return the index sets of `plan`, with the reader and the time of `scan`."""
    return [
        IndexSet(
            scan.coll, plan.index.name, terms, plan.lower, plan.upper, backward,
            scan.at, scan.size, scan.author, backing=plan.index,
        )
        for terms in product(*plan.terms)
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
        is_unordered = self.is_unordered and after is None
        return entries if is_unordered else self._in_id_order(rt, entries, after)

    def block_scan(self, rt: Runtime, after: Any, stages: Sequence[Stage]) -> BlockScan | None:
        plan, coll = self.plan, self.scan.coll
        fields = fields_of(rt, coll, stages)
        if not fields or (opened := self.scan.open_blocks(rt, after, fields)) is None:
            return None
        resume = [plan.prefix, after] if plan.is_in_id_order and after is not None else None
        streams = []
        for part in lookups(self.scan, plan, backward=False):
            if (entries := part.open_blocks(rt, resume, ())) is None:
                return None
            streams.append(_id_blocks(rt, entries[1]))
        (scan, scanned), documents = opened, rt.view.rows(coll).lookup(fields)
        assert documents is not None, "an index can be read in blocks only if its documents can"
        if plan.is_in_id_order:
            ids = heapq.merge(*map(chain.from_iterable, streams))
            blocks = documents.blocks(doc_id for doc_id, _ in groupby(ids))
        else:
            blocks = _blocks_in_id_order(chain.from_iterable(streams), documents, scanned, after)
        return BlockScan(scan, blocks, stages, doc_at=self.scan.at, after=after)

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


def _id_blocks(rt: Runtime, blocks: Iterator[EntryBlock]) -> Iterator[list[int]]:
    for block in blocks:
        if not block.is_in_order:
            raise Unusual
        block.read(len(block))
        rt.charge(len(block))
        rt.charge_bytes_read()
        yield block.ids(range(len(block)))


def _blocks_in_id_order(
    entries: Iterator[list[int]],
    documents: DocumentLookup,
    scanned: Iterator[RowBlock],
    after: int | None,
) -> Iterator[RowBlock]:
    """Take the turns of `Candidates._in_id_order` with blocks of IDs and of documents."""
    found: list[int] = []
    scanned_count, last = 0, -1 if after is None else after
    for ids in entries:
        found += ids
        if len(found) > SORTED_IDS_MAX:
            found.clear()
            yield from scanned
            return
        while len(found) >= FIRST_ENTRIES + scanned_count * ENTRIES_PER_DOCUMENT:
            if (block := next(scanned, None)) is None:
                return
            yield block
            scanned_count, last = scanned_count + len(block), block.row(len(block) - 1)[0]
    yield from documents.blocks(sorted(set(filter(last.__lt__, found))))


def leading_values(rt: Runtime, parts: Iterable[IndexSet]) -> list[Any] | None:
    """Return the first covered values of `parts`, by seeking past each one that is found.

    Return None if there are many, or if one could share its index key with another value.
    """
    found: list[Any] = []
    for part in parts:
        rest = replace(part, backward=False)
        while (entry := next(rest.elements(rt, None), None)) is not None:
            value = entry[1][0][0]
            if type(value) not in _EXACT_KEYS or len(found) == DISTINCT_SEEKS_MAX:
                return None
            found.append(value)
            rest = replace(rest, lower=Bound((value,), exclusive=True))
    return found


def may_repeat(plan: Plan) -> bool:
    """Return whether several lookups of `plan` can find the same document."""
    return plan.lookup_count > 1 and any(path.mva for path in plan.index.terms)


def _with_ids(elements: Elements) -> Elements:
    return ((doc, doc.id) for doc, _ in elements)


def _without_repeats(elements: Iterable[tuple[Any, Any]]) -> Elements:
    """Drop each element that has the same position as the one before it."""
    return (next(same) for _, same in groupby(elements, _second))
