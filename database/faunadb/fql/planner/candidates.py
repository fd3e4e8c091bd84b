"""The sets that replace a scan, a call of an index or a search when they have a plan.

`Candidates` also has faster ways to read a single index for a reader who may read everything: as
ordinary index sets, and in blocks.
"""

import heapq
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain, groupby, product
from operator import itemgetter
from typing import Any

from faunadb.fql.executor.blocks import BlockScan, Stage, fields_of
from faunadb.fql.executor.columns import Unusual
from faunadb.fql.executor.scans import is_unrestricted
from faunadb.fql.executor.sets import LOOKUP_STEPS, AllSet, Elements, IndexSet, WhereSet
from faunadb.fql.planner import reading
from faunadb.fql.planner.choice import BY_ID, Plan, Race, begins_with_string
from faunadb.fql.planner.conditions import AllOf, Comparison, condition_of
from faunadb.fql.planner.constraints import Between, OneOf
from faunadb.fql.planner.fields import Fields
from faunadb.fql.planner.operands import plain_matches
from faunadb.fql.planner.reading import ById, Reading, Source
from faunadb.fql.runtime.authorization import counts_reads
from faunadb.fql.runtime.budget import READ_STEPS, ROW_STEPS
from faunadb.fql.runtime.documents import SPECIAL_FIELDS, from_stored
from faunadb.fql.runtime.state import READ, Lambda, Runtime, SetValue
from faunadb.fql.runtime.view import DocumentLookup, EntryBlock, RowBlock
from faunadb.model.collation import after_prefix, code_unit_key
from faunadb.model.schema import Bound, IndexDefinition, Path
from faunadb.model.values import Date, Ref, Time

SPELLED_OUT_TERMS_MAX = 4  # Each number among the terms doubles the lookups.
DISTINCT_SEEKS_MAX = 4_000  # A seek costs as much as scanning tens of documents.
# Two values of these types have the same index key only if they are the same. 1 and 1.0 are not.
_EXACT_KEYS = frozenset({str, bool, Time, Date, type(None)})
_EXACT_TERMS = _EXACT_KEYS | {int, Ref}  # Unlike a sort key, the hash of a term has its type.
_second = itemgetter(1)


def index_sets(scan: AllSet, plan: Plan | None) -> list[IndexSet] | None:
    """Return the lookups of `plan` as sets like `scan`, or None if a call could not make them."""
    if plan is None or plan.index is BY_ID or scan.lower is not None or scan.upper is not None:
        return None
    if plan.has_patterns or plan.has_string_range or not plan.is_mergeable:
        return None
    if any(None in one.members.values() for one in plan.terms):
        return None
    return [
        IndexSet(
            scan.coll, plan.index.name, lookup.terms, lookup.lower, lookup.upper, scan.backward,
            scan.at, scan.size, scan.author, backing=plan.index,
        )
        for lookup in plan.lookups()
    ]  # fmt: skip


def spelled_out_call(rt: Runtime, source: WhereSet) -> list[IndexSet] | None:
    """Return the lookups for a filter such as `.a == x && .b == y` with the terms of an index.

    No plan could be better, so none is chosen. Returns None for any other filter, and if roles,
    another time or hints are involved.
    """
    scan, function = source.source, source.function
    if type(scan) is not AllSet or type(function) is not Lambda:
        return None
    unusual = rt.hints, rt.at, rt.base_at, source.at, scan.at, scan.lower, scan.upper
    if unusual.count(None) < len(unusual) or rt.redefined or rt.effect_limit < READ:
        return None
    if not rt.context_for(scan.author) is rt.context_for(function.author) is rt.context:
        return None
    condition = condition_of(function.code, is_role=False)
    parts = condition.parts if type(condition) is AllOf else (condition,)
    terms = {
        one.path: one.operand.term
        for one in parts
        if type(one) is Comparison and one.relation == "equals"
    }
    index = _by_terms(rt, scan.coll).get(frozenset(terms)) if len(terms) == len(parts) else None
    if index is None or not index.is_complete_at(rt.view.snapshot_ts):
        return None
    if not is_unrestricted(rt, rt.context, scan.coll, None):
        return None
    return [
        IndexSet(
            scan.coll, index.name, values, None, None, scan.backward, None, scan.size, scan.author,
            backing=index,
        )
        for values in product(*[plain_matches(rt, function, terms[path]) for path in index.terms])
    ] or None  # fmt: skip


def _by_terms(rt: Runtime, coll_id: int) -> dict[frozenset[Path], IndexDefinition]:
    """Return the indexes in ID order on a few stored top-level fields, by those fields.

    Among equal indexes, it selects the same one as `Chooser`: a unique one, or else the first.
    """
    found: dict[frozenset[Path], IndexDefinition] | None = rt.schema.bindings.get((coll_id, Path))
    if found is None and (coll := rt.schema.collections.get(coll_id)) is not None:
        derived = {*SPECIAL_FIELDS, *coll.computed_field_names}
        found = rt.schema.bindings[coll_id, Path] = {
            frozenset(index.terms): index
            for index in sorted(coll.indexes, key=lambda index: not index.unique)[::-1]
            if (index.queryable or index.unique) and not (index.text or index.values)
            if 0 < len(index.terms) <= SPELLED_OUT_TERMS_MAX
            if not any(path.can_be_irregular or path.parts[0] in derived for path in index.terms)
        }
    return found or {}


def merged_by_id(rt: Runtime, sets: Sequence[IndexSet], after: int | None) -> Elements:
    """Return the documents of lookups that are in ID order, with the positions of a scan."""
    streams = [_with_ids(part.elements(rt, _resume(part, after))) for part in sets]
    if len(streams) == 1:
        return streams[0]
    return iter(heapq.merge(*streams, key=_second, reverse=sets[0].backward))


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
class Candidates(SetValue):
    """The documents of `scan` that `choice` finds, with the order and the positions of `scan`.

    If `with_scan`, the scan takes part in the race, and other documents may be included. `sets`
    are the `index_sets` of the only plan, or None. `is_unordered` is set for a count.
    """

    source: Source
    scan: AllSet
    choice: Race
    with_scan: bool
    sets: list[IndexSet] | None
    is_in_id_order: bool
    is_unordered: bool

    @property
    def may_repeat(self) -> bool:
        """Whether several of `sets` can find the same document."""
        plan = self.choice.only_plan
        assert plan is not None
        return plan.lookup_count > 1 and any(path.mva for path in plan.index.terms)

    def elements(self, rt: Runtime, after: Any) -> Elements:
        if self.sets is not None and self.is_in_id_order:
            merged = merged_by_id(rt, self.sets, after)
            return _without_repeats(merged) if self.may_repeat else merged
        if self.sets is not None and self.is_unordered and after is None:
            return _with_ids(chain.from_iterable(part.elements(rt, None) for part in self.sets))
        if rt.in_predicate and rt.predicates and (key := _plan_key(self.choice.only_plan)):
            return iter(rt.predicates.elements(rt, self.scan, self._race, after, key))
        return self._race(rt, after)

    def _race(self, rt: Runtime, after: Any) -> Elements:
        return ById(rt, self.source, after).elements(self.choice, with_base=self.with_scan)

    def leading(self, rt: Runtime, after: Any, count: int) -> list[tuple[Any, Any]]:
        if self.sets is None or len(self.sets) != 1 or not self.is_in_id_order:
            return SetValue.leading(self, rt, after, count)
        (part,) = self.sets
        return [(doc, doc.id) for doc, _ in part.leading(rt, _resume(part, after), count)]

    def block_scan(self, rt: Runtime, after: Any, stages: Sequence[Stage]) -> BlockScan | None:
        coll = self.scan.coll
        fields = fields_of(rt, coll, stages)
        if (
            not fields
            or rt.in_predicate
            or any(plan.index is BY_ID for plan in self.choice.plans())
        ):
            return None
        if self.source.fields.at is not None:
            return None  # A lookup by ID reads the snapshot of the query.
        if (opened := self.scan.open_blocks(rt, after, fields)) is None:
            return None
        if (documents := rt.view.rows(coll).lookup(fields)) is None:
            return None
        if self.sets is None:
            entries = ById(rt, self.source, after).entries(self.choice, with_base=self.with_scan)
            blocks = documents.blocks(doc_id for _, _, doc_id in entries)
            return BlockScan(opened[0], blocks, stages, doc_at=self.scan.at, after=after)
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
            blocks = _blocks_in_id_order(chain.from_iterable(streams), documents, opened[1], after)
        return BlockScan(opened[0], blocks, stages, doc_at=self.scan.at, after=after)

    def count(self, rt: Runtime) -> int:
        if self.sets is None or self.may_repeat:
            return SetValue.count(self, rt)
        return sum(replace(part, backward=False).count(rt) for part in self.sets)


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
    scanned_count, last = 0, -1 if after is None else after
    for ids in entries:
        found += ids
        if len(found) > reading.SORTED_IDS_MAX:
            raise Unusual  # `ById` sorts them in several passes.
        while len(found) >= reading.FIRST_ENTRIES + scanned_count * reading.ENTRIES_PER_TURN:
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


def term_values(
    rt: Runtime, scan: AllSet, fields: Fields, index: IndexDefinition
) -> list[Any] | None:
    """Return the values of the first term of `index`, which is a stored field of the top level.

    A key has only the hash of a term, so one document is read for each. Return None if there are
    many terms, or if one could equal another term.
    """
    coll, (name,) = fields.coll.id, index.terms[0].parts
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


def _with_ids(elements: Elements) -> Elements:
    return ((doc, doc.id) for doc, _ in elements)


def _without_repeats(elements: Iterable[tuple[Any, Any]]) -> Elements:
    """Drop each element that has the same position as the one before it."""
    return (next(same) for _, same in groupby(elements, _second))
