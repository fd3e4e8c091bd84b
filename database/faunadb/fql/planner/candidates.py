"""The sets that replace a scan, a call of an index or a search when they have a plan.

`Lookups` reads a single index as ordinary index sets, which is faster than a race.
"""

import heapq
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain, groupby
from operator import itemgetter
from typing import Any

from faunadb.fql.executor.blocks import BlockScan, Stage, fields_of
from faunadb.fql.executor.columns import Unusual
from faunadb.fql.executor.scans import INDEX_ROW_STEPS, CollectionScan, IndexScan
from faunadb.fql.executor.sets import (
    LOOKUP_STEPS,
    AllSet,
    Elements,
    IndexSet,
    WhereSet,
    charge_lookup,
    read_time,
)
from faunadb.fql.planner import reading
from faunadb.fql.planner.choice import BY_ID, Plan, Race, begins_with_string, is_in_id_order
from faunadb.fql.planner.constraints import Between, OneOf
from faunadb.fql.planner.fields import Fields
from faunadb.fql.planner.reading import ById, Reading, Source
from faunadb.fql.runtime.authorization import counts_reads
from faunadb.fql.runtime.budget import READ_STEPS, ROW_STEPS
from faunadb.fql.runtime.documents import from_stored
from faunadb.fql.runtime.state import Runtime, SetValue
from faunadb.fql.runtime.view import DocumentLookup, EntryBlock, RowBlock
from faunadb.model.collation import after_prefix, code_unit_key
from faunadb.model.schema import Bound, IndexDefinition
from faunadb.model.values import Date, Ref, Time

DISTINCT_SEEKS_MAX = 4_000  # A seek costs as much as scanning tens of documents.
# Two values of these types have the same index key only if they are the same. 1 and 1.0 are not.
_EXACT_KEYS = frozenset({str, bool, Time, Date, type(None)})
_EXACT_TERMS = _EXACT_KEYS | {int, Ref}  # Unlike a sort key, the hash of a term has its type.
_second = itemgetter(1)


def with_filters(source: SetValue, filters: Sequence[WhereSet]) -> SetValue:
    """Return `source` with the functions of `filters`, which are listed from the inside out."""
    for one in filters:
        source = WhereSet(source, one.function, one.at, one.size)
    return source


def lookups_of(scan: AllSet, plan: Plan | None) -> "Lookups | None":
    """Return the lookups of `plan` in place of `scan`, or None if a call could not make them."""
    if plan is None or plan.index is BY_ID or scan.lower is not None or scan.upper is not None:
        return None
    if plan.has_patterns or plan.has_string_range or not plan.is_mergeable:
        return None
    if any(None in one.members.values() for one in plan.terms):
        return None
    ranges = [(one.terms, one.lower, one.upper) for one in plan.lookups()]
    may_repeat = plan.lookup_count > 1 and any(path.mva for path in plan.index.terms)
    return Lookups(scan, plan.index, ranges, is_in_id_order(plan), may_repeat)


def _index_set(
    scan: AllSet,
    index: IndexDefinition,
    terms: tuple[Any, ...],
    lower: Bound | None = None,
    upper: Bound | None = None,
) -> IndexSet:
    """Return one lookup as a set with the direction, the time and the privileges of `scan`."""
    return IndexSet(
        scan.coll, index.name, terms, lower, upper, scan.backward, scan.at, scan.size, scan.author,
        None, index,
    )  # fmt: skip


def _plan_key(plan: Plan | None) -> tuple[Any, ...] | None:
    """Return the paths and values that a plan looks up, or None unless it uses only equalities."""
    used = () if plan is None else plan.used
    key = [(one.path, *one.members) for one in used if type(one) is OneOf and not one.patterns]
    return tuple(key) if len(key) == len(used) else None


def has_strings(rt: Runtime, fields: Fields, plan: Plan) -> bool:
    """Return whether the first lookup of `plan` may find a string as its first free value."""
    strings = Between(plan.index.values[len(plan.prefix)].path, code_unit_key(""), after_prefix(""))
    terms, _, lower, upper, _ = next(Plan(plan.index, plan.terms, plan.prefix, strings).lookups())
    rt.charge(LOOKUP_STEPS)
    probe = rt.view.probe(
        plan.index, fields.coll.id, at=fields.at, charge=partial(rt.charge, ROW_STEPS)
    )
    by_code_unit = begins_with_string(plan.prefix)
    rows = probe.rows(terms, lower, upper, reverse=False, by_code_unit=by_code_unit)
    return next(iter(rows), None) is not None


@dataclass(slots=True)
class Planned(SetValue):
    """The documents that `choice` finds. `start` returns their reading after a position.

    `in_blocks` has these documents and others, with the same positions. A long query filters its
    blocks instead, which is faster than a long race.
    """

    start: Callable[[Any], Reading]
    choice: Race
    with_base: bool
    in_blocks: SetValue | None = None

    def elements(self, rt: Runtime, after: Any) -> Elements:  # noqa: ARG002 - `start` has it
        return self.start(after).elements(self.choice, with_base=self.with_base)

    def block_scan(self, rt: Runtime, after: Any, stages: Sequence[Stage]) -> Any:
        return None if self.in_blocks is None else self.in_blocks.block_scan(rt, after, stages)


@dataclass(slots=True)
class Lookups(SetValue):
    """The documents of `scan` that lookups in `index` find. Its reader may read all of them.

    `ranges` has the terms of each lookup, and optionally its lower and its upper bound. Unless
    `is_in_id_order`, `elements` has no useful order and cannot resume. `may_repeat` means that
    several lookups can find the same document.
    """

    scan: AllSet
    index: IndexDefinition
    ranges: Sequence[tuple[Any, ...]]
    is_in_id_order: bool
    may_repeat: bool = False

    @property
    def sets(self) -> list[IndexSet]:
        return [_index_set(self.scan, self.index, *one) for one in self.ranges]

    def first_element(self, rt: Runtime) -> tuple[Any, Any] | None:
        scan = self.scan
        index = self.index
        has_bounds = index.values and len(self.ranges[0]) > 1
        if has_bounds or scan.backward or rt.in_predicate or rt.hints is not None:
            return SetValue.first_element(self, rt)
        rt.report("index", scan, index)
        at = read_time(rt, scan.at)
        charge = partial(rt.charge, ROW_STEPS) if index.values else None
        first = None
        for one in self.ranges:
            terms = one[0]
            charge_lookup(rt, terms)
            entry = rt.view.index_rows(index, scan.coll, terms, at=at, charge=charge).first_entry()
            if entry is not None and (first is None or entry[0] < first[0][0]):
                first = entry, terms
        if first is None:
            return None
        entry, terms = first
        found = IndexScan(rt, rt.context_for(scan.author), scan.coll, at, index, terms)
        rt.charge(INDEX_ROW_STEPS)
        rt.charge_bytes_read()
        return found.document(rt, *entry, scan.at), entry[0]

    def elements(self, rt: Runtime, after: Any) -> Elements:
        streams = [map(_with_id, part.elements(rt, _resume(part, after))) for part in self.sets]
        if len(streams) == 1:
            return streams[0]
        if not self.is_in_id_order:
            return chain(*streams)
        merged = heapq.merge(*streams, key=_second, reverse=self.scan.backward)
        return _without_repeats(merged) if self.may_repeat else iter(merged)

    def leading(self, rt: Runtime, after: Any, count: int) -> list[tuple[Any, Any]]:
        if len(self.ranges) != 1:
            return SetValue.leading(self, rt, after, count)
        (part,) = self.sets
        return [(doc, doc.id) for doc, _ in part.leading(rt, _resume(part, after), count)]

    def block_scan(self, rt: Runtime, after: Any, stages: Sequence[Stage]) -> BlockScan | None:
        if (opened := _open_blocks(rt, self.scan, after, stages)) is None:
            return None
        scan, scanned, documents = opened
        streams = []
        for part in self.sets:
            found = part.open_blocks(rt, _resume(part, after) if self.is_in_id_order else None, ())
            if found is None:
                return None
            streams.append(_id_blocks(rt, found[1]))
        if self.is_in_id_order:
            ids = heapq.merge(*map(chain.from_iterable, streams))
            blocks = documents.blocks(doc_id for doc_id, _ in groupby(ids))
        else:
            blocks = _blocks_in_id_order(chain.from_iterable(streams), documents, scanned, after)
        return BlockScan(scan, blocks, stages, doc_at=self.scan.at, after=after)

    def count(self, rt: Runtime) -> int:
        if self.may_repeat:
            return SetValue.count(self, rt)
        sets = [replace(one, backward=False) if one.backward else one for one in self.sets]
        return sum([one.count(rt) for one in sets])


@dataclass(slots=True)
class Candidates(SetValue):
    """The documents of `scan` that `choice` finds, with the order and the positions of `scan`.

    If `with_scan`, the scan takes part in the race, and other documents may be included. `lookups`
    are those of the only plan, or None. `is_unordered` means that they may be read in their own
    order, as for a count.
    """

    source: Source
    scan: AllSet
    choice: Race
    with_scan: bool
    lookups: Lookups | None = None
    is_unordered: bool = False

    def elements(self, rt: Runtime, after: Any) -> Elements:
        if self.lookups is not None and self.is_unordered and after is None:
            return self.lookups.elements(rt, None)
        if rt.in_predicate and rt.predicates and (key := _plan_key(self.choice.only_plan)):
            return iter(rt.predicates.elements(rt, self.scan, self._race, after, key))
        return self._race(rt, after)

    def _race(self, rt: Runtime, after: Any) -> Elements:
        return ById(rt, self.source, after).elements(self.choice, with_base=self.with_scan)

    def block_scan(self, rt: Runtime, after: Any, stages: Sequence[Stage]) -> BlockScan | None:
        if self.lookups is not None:
            return self.lookups.block_scan(rt, after, stages)
        if not self.source.fields.is_free or any(one.index is BY_ID for one in self.choice.plans()):
            return None
        if (opened := _open_blocks(rt, self.scan, after, stages)) is None:
            return None
        scan, _, documents = opened
        entries = ById(rt, self.source, after).entries(self.choice, with_base=self.with_scan)
        blocks = documents.blocks(doc_id for _, _, doc_id in entries)
        return BlockScan(scan, blocks, stages, doc_at=self.scan.at, after=after)


def _open_blocks(
    rt: Runtime, scan: AllSet, after: Any, stages: Sequence[Stage]
) -> tuple[CollectionScan, Iterator[RowBlock], DocumentLookup] | None:
    """Return `scan.open_blocks` and a reader of documents by ID, or None if either is missing."""
    if rt.in_predicate or read_time(rt, scan.at) is not None:
        return None  # A lookup by ID reads the snapshot of the query.
    fields = fields_of(rt, scan.coll, stages)
    if not fields or (opened := scan.open_blocks(rt, after, fields)) is None:
        return None
    documents = rt.view.rows(scan.coll).lookup(fields)
    return None if documents is None else (*opened, documents)


def _resume(part: IndexSet, after: int | None) -> Any:
    """Return the position of a document in a lookup that is in ID order."""
    return None if after is None else [part.lower.values if part.lower else (), after]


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
    """Let a plan that is not in ID order race with the scan, as `ById` does, but in blocks."""
    found: list[int] = []
    scanned_count = 0
    last = -1 if after is None else after
    for ids in entries:
        found += ids
        if len(found) > reading.SORTED_IDS_MAX:
            raise Unusual  # `ById` sorts them in several passes.
        while len(found) >= reading.FIRST_ENTRIES + scanned_count * reading.ENTRIES_PER_TURN:
            if (block := next(scanned, None)) is None:
                return
            yield block
            scanned_count = scanned_count + len(block)
            last = block.row(len(block) - 1)[0]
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


def term_values(
    rt: Runtime, scan: AllSet, fields: Fields, index: IndexDefinition
) -> list[Any] | None:
    """Return the values of the first term of `index`, which is a stored field of the top level.

    A key has only the hash of a term, so one document is read for each. Return None if there are
    many terms, or if one could equal another term.
    """
    coll = fields.coll.id
    (name,) = index.terms[0].parts
    probe = rt.view.probe(index, coll, at=None, charge=partial(rt.charge, ROW_STEPS))
    ids = []
    for doc_id in rt.report("index", scan, index, probe.representatives()):
        rt.charge(LOOKUP_STEPS + READ_STEPS)  # The entry is not decoded.
        ids.append(doc_id)
        if len(ids) > DISTINCT_SEEKS_MAX:
            return None
    rt.reads += len(ids)
    rt.own_reads += len(ids) * counts_reads(rt, fields.reader)
    found = []
    for documents in rt.view.rows(coll).fetch(sorted(ids)):  # A nearby key is faster to find.
        rt.charge_bytes_read()
        found += [document.data.get(str(name)) for document in documents]
    if len(found) < len(ids) or not _EXACT_TERMS.issuperset(map(type, found)):
        return None
    return [from_stored(one, rt, scan.at) if type(one) is Ref else one for one in found]


def _with_id(element: tuple[Any, Any]) -> tuple[Any, int]:
    return element[0], element[0].id


def _without_repeats(elements: Iterable[tuple[Any, Any]]) -> Elements:
    """Drop each element that has the same position as the one before it."""
    return (next(same) for _, same in groupby(elements, _second))
