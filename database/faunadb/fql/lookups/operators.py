"""The operators that read the documents of a plan in batches. `reading.py` reads them by row.

The lookups of a single plan are read in blocks. The plans of a race take turns by row, and only
their documents are then read and authorized together.

Invariants: a reader that may not read every document gets the same documents as from a `Reading`,
and no condition of its query is tested on a document outside its confinement.
"""

from array import array
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import compress, count, filterfalse, groupby, islice, repeat
from operator import itemgetter, not_
from typing import Any

from faunadb.fql.executor.batches.filters import Authorize
from faunadb.fql.executor.batches.operators import (
    AtIds,
    Blocks,
    Chain,
    Fallback,
    LookupScan,
    Rows,
    Unusual,
    index_scan,
    open_set,
    reported,
)
from faunadb.fql.executor.scans import CollectionScan, IndexScan, uncovered_scan
from faunadb.fql.executor.sets import AllSet, Elements, IndexSet
from faunadb.fql.lookups import reading as by_row
from faunadb.fql.lookups.fields import Fields
from faunadb.fql.lookups.reading import ENTRY_STEPS, ById, ByIndex, BySortKey, Reading
from faunadb.fql.lookups.stages import (
    FIRST_TURN_ROWS,
    Admit,
    Found,
    InOrder,
    Overtaken,
    Paced,
    is_on_column,
)
from faunadb.fql.planner.choice import BY_ID, MERGED_LOOKUPS_MAX, Lookup, Plan, Race, is_in_id_order
from faunadb.fql.planner.constraints import Formula
from faunadb.fql.runtime.reading import Demand, Operator
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.view import DocumentLookup, IndexRows, RowBlock
lazy from faunadb.fql.lookups.cached import Matches

PROVEN_LOOKUPS_MAX = 16  # For more, proving each could cost more than testing their documents.
CACHED_FROM_ENTRIES = 200  # The column cache joins the race after this many entries of each plan.


def is_plain(plan: Plan) -> bool:
    """Return whether each lookup of `plan` is one range of an index."""
    return plan.index is not BY_ID and plan.is_mergeable and not plan.has_patterns


class PlanOperators:
    """The operators for one read of `choice`. `start(after)` returns the same read by row."""

    def __init__(
        self, rt: Runtime, start: Callable[[Any], Reading], after: Any, choice: Race, demand: Demand
    ) -> None:
        self._rt = rt
        self._start = start
        self._after = after
        self._reading = start(after)
        self._choice = choice
        self._demand = demand
        self._source = self._reading.source
        self._fields = self._source.fields
        plan = choice.only_plan
        self._plan = plan if plan is not None and is_plain(plan) else None
        self._lookups = list(self._plan.lookups()) if self._plan else []
        self._is_readable = self._fields.is_free or self._is_granted()

    def _is_granted(self) -> bool:
        """Return whether the terms of each lookup prove a read predicate."""
        rt = self._rt
        if self._plan is None or len(self._lookups) > PROVEN_LOOKUPS_MAX or rt.predicates is None:
            return False
        proves = partial(rt.predicates.proves, rt, self._source.base, self._plan.index)
        return all(proves(lookup.terms) for lookup in self._lookups)

    # ------------------------------------------------------------ orders

    def by_id(self, *, with_scan: bool, is_unordered: bool) -> Operator:
        """Return the documents in the order of the scan, or in any order if `is_unordered`."""
        reading = self._reading
        base = self._source.base
        plan = self._plan
        assert isinstance(reading, ById)
        assert isinstance(base, AllSet)
        plans = [one for one in self._choice.options if isinstance(one, Plan)]
        if base.lower is not None or base.upper is not None:
            return self._race(with_base=with_scan)
        if plan is not None and is_unordered and not any(one.path.mva for one in plan.index.values):
            self._demand = self._demand if self._fields.is_free else self._demand.with_values
            entries = Chain(map(self._entries, self._lookups))
            return self._accepted(in_any_order(self._rt, entries, lambda: (reading, plan)))
        if plan is not None and is_in_id_order(plan) and len(lookups := self._occupied()) == 1:
            lower, upper = reading.bounds(lookups[0].prefix)
            lookup = lookups[0]._replace(lower=lower, upper=upper)
            found = self._entries(lookup, is_backward=base.backward)
            return self._accepted(AtIds(found))
        has_stream = any(map(is_in_id_order, plans))  # It would outrun the scan.
        can_end_early = has_stream and self._demand is Demand.SOME
        is_union = len(plans) < len(self._choice.options)
        if base.backward or can_end_early or is_union or any(one.index is BY_ID for one in plans):
            return self._race(with_base=with_scan)
        found = self._sorted_by_id(reading, plans, with_scan=with_scan and not has_stream)
        return self._resumed_by_row(found, with_base=with_scan)

    def in_its_order(self, *, with_base: bool) -> Operator:
        """Return the documents in the order of a sort, of a call or of a search."""
        reading = self._reading
        if isinstance(reading, ByIndex):
            return self._call(reading)
        if not isinstance(reading, BySortKey):
            return Rows(reading.elements(self._choice, with_base=with_base))
        plan = self._plan
        if plan is None or reading.floor or reading.is_collated or self._fields.is_written:
            return self._race(with_base=False)
        if len(lookups := self._occupied()) != 1:
            return self._race(with_base=False)
        traversal = reading.traversal(plan)
        base = self._source.base
        assert isinstance(base, AllSet)
        entries = self._entries(
            lookups[0], is_backward=traversal.is_backward, by_code_unit=traversal.by_code_unit
        )
        found = InOrder(entries, reading.keys, traversal, is_backward=base.backward)
        return self._repeated_by_row(self._accepted(found))

    def _call(self, reading: ByIndex) -> Operator:
        """Read the called index in batches, until another plan of the race proves to be better.

        A reader of all documents races in blocks. Any other reads the call alone for as long as it
        gets every document, so the work does not depend on how many hidden entries there are.
        """
        rt = self._rt
        call = self._source.base
        assert isinstance(call, IndexSet)
        choice = self._choice
        called, *rivals = choice.options
        plans = [one for one in rivals if isinstance(one, Plan) and one.index is not BY_ID]
        if not (rivals and isinstance(called, Plan) and called.index is call.definition(rt)):
            found = None
        elif self._fields.is_free:
            is_long = self._demand is not Demand.SOME and plans == rivals
            reads = [_id_blocks(rt, reading, plan) for plan in plans]
            entries = open_set(rt, call, self._after, self._demand) if is_long else None
            found = entries and Paced(entries, reads)
        elif call.lower or call.upper:
            found = None
        else:
            self._plan = called
            self._lookups = [Lookup(call.terms, (), *call.bounds_after(self._after))]
            self._is_readable = self._is_granted()
            entries = self._entries(self._lookups[0], is_backward=call.backward)
            found = self._accepted(Paced(entries, ()), _give_way)
        if found is None:
            return Rows(reading.elements(choice, with_base=False))
        return self._resumed_by_row(found, with_base=False)

    def _race(self, *, with_base: bool) -> Operator:
        """Return the documents that the lookups find by row."""
        rt = self._rt
        reading = self._reading
        fields = self._fields
        if fields.is_free or any(plan.index is BY_ID for plan in self._choice.plans()):
            return Rows(reading.elements(self._choice, with_base=with_base))
        if with_base:
            self._plan = None
            self._is_readable = False
        entries = reading.entries(self._choice, with_base=with_base)
        rows = Rows((doc, position) for _, doc, position in entries)
        scan = uncovered_scan(rt, fields.reader, fields.coll.id, fields.at)
        return self._accepted(Found(rows, scan))

    def _sorted_by_id(self, reading: ById, plans: Sequence[Plan], *, with_scan: bool) -> Operator:
        rt = self._rt
        fields = self._fields
        scan = _collection_scan(rt, fields)
        arguments = rt, reading, scan.documents(rt), plans, self._after
        blocks = partial(_blocks_in_id_order, *arguments, with_scan=with_scan)
        if with_scan:
            self._plan = None
            self._is_readable = fields.is_free
        base = self._source.base
        return self._accepted(LookupScan(rt, scan, blocks, base.at, Demand.WHOLE))

    # ------------------------------------------------------------ parts

    def _occupied(self) -> list[Lookup]:
        """Return the lookups, without an empty one of the two that a number has."""
        assert self._plan is not None
        if len(self._lookups) != 2:
            return self._lookups
        index = self._plan.index
        by_code_unit = self._plan.has_string_range
        rows = partial(_rows_of, self._reading, self._plan, by_code_unit=by_code_unit)
        found = [one for one in self._lookups if rows(one).first_entry() is not None]
        if len(found) == 1:
            self._rt.report(*self._reading.operation(index))
        return found

    def _entries(
        self, lookup: Lookup, *, is_backward: bool = False, by_code_unit: bool = False
    ) -> Operator:
        """Return the entries of one lookup of the only plan. They are not authorized."""
        rt = self._rt
        fields = self._fields
        plan = self._plan
        assert plan is not None
        by_code_unit |= plan.has_string_range
        rows = _rows_of(
            self._reading, plan, lookup, is_backward=is_backward, by_code_unit=by_code_unit
        )
        terms = lookup.terms
        scan = IndexScan(rt, fields.reader, fields.coll.id, fields.at, plan.index, terms)
        at = self._source.base.at
        is_bounded = lookup.upper is not None
        found = index_scan(rt, scan, plan.index, rows, at, self._demand, is_bounded=is_bounded)
        return reported(rt, found, *self._reading.operation(plan.index))

    def _accepted(
        self, found: Operator, on_hidden: Callable[[int], None] | None = None
    ) -> Operator:
        """Return the documents of `found` that `Reading._accepts` would."""
        rt = self._rt
        fields = self._fields
        if fields.is_free:
            return found
        confinement = None if self._is_readable else self._source.confinement
        for formula in (confinement, self._source.formula):
            if formula is not None and not (rest := self._beyond_plan(formula)).is_open:
                found = Admit(found, fields.coll, rest, on_hidden)
        if not self._is_readable:
            scan = uncovered_scan(rt, fields.reader, fields.coll.id, fields.at)
            found = Authorize(found, scan, on_hidden)
        return found

    def _beyond_plan(self, formula: Formula) -> Formula:
        """Return `formula` without the constraints that the lookups of the only plan ensure."""
        plan = self._plan
        if plan is None or len(self._choice.options) > 1:
            return formula
        pairs = zip(plan.terms, plan.index.terms, strict=True)
        ensured = [plan.range, *(one for one, path in pairs if one.path == path)]
        rest = [one for one in formula.constraints if one not in ensured]
        return Formula(tuple(rest), formula.choices)

    def _resumed_by_row(self, found: Operator, *, with_base: bool) -> Operator:
        """Return `found`. If it gives up, the race continues after its last position."""
        start = self._start
        choice = self._choice
        after = self._after

        def rest(_: int, last: Any) -> Elements:
            return start(after if last is None else last).elements(choice, with_base=with_base)

        return Fallback(found, rest)

    def _repeated_by_row(self, found: Operator) -> Operator:
        """Return `found`, the only lookup of a sort. If it gives up, that is read again by row."""
        start = self._start
        choice = self._choice

        def rest(done: int, _: Any) -> Elements:
            return islice(start(None).elements(choice, with_base=False), done, None)

        return Fallback(found, rest)


def _rows_of(
    reading: Reading, plan: Plan, lookup: Lookup, *, is_backward: bool = False, by_code_unit: bool
) -> IndexRows:
    probe = reading.probe(plan.index, (*lookup.terms, *lookup.prefix))
    return probe.rows(
        lookup.terms, lookup.lower, lookup.upper, reverse=is_backward, by_code_unit=by_code_unit
    )


def _collection_scan(rt: Runtime, fields: Fields) -> CollectionScan:
    coll = fields.coll.id
    return CollectionScan(rt, fields.reader, coll, fields.at, rt.view.rows(coll))


def in_any_order(
    rt: Runtime, entries: Operator, describe: Callable[[], tuple[ById, Plan]]
) -> Operator:
    """Return the `entries` of the plan from `describe`. Many continue in the cache's order."""
    started: list[tuple[ById, Plan, CollectionScan, _CacheRival]] = []

    def rest(done: array[int], is_covered: bool) -> Operator | None:
        if not started:
            reading, plan = describe()
            scan = _collection_scan(rt, reading.source.fields)
            started.append(
                (reading, plan, scan, _CacheRival(rt, reading, scan.documents(rt), [plan]))
            )
        ((reading, plan, scan, rival),) = started
        lookup = scan.documents(rt)
        if not is_covered:
            blocks: Blocks = partial(
                _blocks_in_id_order, rt, reading, lookup, [plan], None, done=done
            )
        elif rival.has_won(len(done)):
            blocks = partial(lookup.blocks, rival.ids(without=done))
        else:
            return None
        return LookupScan(rt, scan, blocks, reading.source.base.at, Demand.WHOLE)

    return Overtaken(entries, CACHED_FROM_ENTRIES // 4, rest) if rt.view.has_cache else entries


class _CacheRival:
    """The column cache as a further way to find the documents of `plans`, if it can test them."""

    def __init__(
        self, rt: Runtime, reading: ById, lookup: DocumentLookup, plans: Sequence[Plan]
    ) -> None:
        self._rt = rt
        self._reading = reading
        fields = reading.source.fields
        is_possible = rt.view.has_cache and fields.at is None
        for plan in plans:
            is_possible &= plan.lookup_count <= MERGED_LOOKUPS_MAX and not plan.has_string_range
            is_possible &= not any(path.mva for path in plan.index.paths)
            is_possible &= all(is_on_column(fields.coll, one) for one in plan.used)
        self._matches = Matches(rt, lookup, plans) if is_possible else None

    def has_won(self, entries: int) -> bool:
        """Let it catch up with that many entries of each plan."""
        return (
            self._matches is not None
            and entries >= CACHED_FROM_ENTRIES
            and self._matches.overtake(entries)
        )

    def count(self) -> int:
        assert self._matches is not None
        return self._matches.best()[1]

    def ids(self, *, after: int = -1, leading: int = 0, without: Sequence[int] = ()) -> array[int]:
        """Return `Matches.ids` for the best plan, whose entries then count as read."""
        assert self._matches is not None
        plan, _ = self._matches.best()
        probe = self._reading.probe(plan.index, ())
        for one in plan.lookups():
            probe.skip(one.terms, one.lower, one.upper)
        return self._matches.ids(plan, after=after, leading=leading, without=without)


def _blocks_in_id_order(
    rt: Runtime,
    reading: ById,
    lookup: DocumentLookup,
    plans: Sequence[Plan],
    after: int | None,
    wanted: Callable[[], int],
    *,
    with_scan: bool = False,
    done: Sequence[int] = (),
) -> Iterator[RowBlock]:
    """Yield the documents of the plan that has the fewest entries, once its IDs are sorted.

    The plans take turns, as in `ById`, and the scan yields its documents meanwhile. Their number
    follows from the entries of the shortest plan, because old versions shift the ends of blocks.
    If the column cache finds the IDs sooner, the documents are still the same. Those with the
    IDs `done` are left out.
    """

    def quota_for(entries: int) -> int:
        if not rt.may_read_ahead:  # A document that is not scanned by row must cause no conflict.
            return 1 + (entries - by_row.FIRST_ENTRIES) // by_row.ENTRIES_PER_TURN
        turns = (len(plans) * entries - by_row.FIRST_ENTRIES) // by_row.ENTRIES_PER_TURN
        return FIRST_TURN_ROWS + turns if turns >= 0 else 0  # It begins with a whole block.

    rival: _CacheRival | None = None
    reads = [(_id_blocks(rt, reading, plan), list[int]()) for plan in plans]
    scanned = _scanned_blocks(rt, reading, wanted)
    documents: RowBlock | None = None  # The next block of the scan.
    scanned_count = 0
    last = -1 if after is None else after
    rt.has_read_ahead |= with_scan and rt.may_read_ahead  # The plans read on while the scan waits.
    while True:
        blocks, found = min(reads, key=lambda read: len(read[1]))
        if len(found) >= CACHED_FROM_ENTRIES:
            rival = rival or _CacheRival(rt, reading, lookup, plans)
            if rival.has_won(len(found)):
                leading = quota_for(rival.count()) - scanned_count if with_scan else 0
                yield from lookup.blocks(
                    rival.ids(after=last, leading=leading, without=done), wanted
                )
                return
        quota = quota_for(len(found))
        while with_scan and scanned_count < quota:
            if (documents := documents or next(scanned, None)) is None:
                return
            if scanned_count + len(documents) > quota:
                break
            yield documents
            scanned_count += len(documents)
            (last,) = documents.ids([len(documents) - 1])
            documents = None
        if (ids := next(blocks, None)) is None:
            break
        found += ids
        if len(found) > by_row.SORTED_IDS_MAX and not done:
            raise Unusual  # `ById` sorts them in several passes.
    if documents is not None:  # The rest of the quota is read by ID.
        found += documents.ids(range(quota - scanned_count))
    found.sort()
    unique = map(itemgetter(0), groupby(filter(last.__lt__, found)))
    rest = array("q", filterfalse(set(done).__contains__, unique))
    del reads, found
    yield from lookup.blocks(rest, wanted)


def _id_blocks(rt: Runtime, reading: Reading, plan: Plan) -> Iterator[list[int]]:
    """Yield the document IDs of the entries of `plan`, a few at first."""
    if not is_plain(plan):
        ids = reading.ids(plan, plan.lookups)
        while some := list(islice(ids, FIRST_TURN_ROWS)):
            yield [one for one in some if one is not None] or [-1]  # An empty lookup takes a turn.
        return
    for lookup in plan.lookups():
        counter = rt.report(*reading.operation(plan.index), repeat(0))
        rows = _rows_of(reading, plan, lookup, by_code_unit=plan.has_string_range)
        is_empty = True
        for block in rows.blocks(lambda: FIRST_TURN_ROWS):
            is_empty &= not block
            block.read(len(block))
            rt.charge(len(block) * ENTRY_STEPS)
            rt.charge_bytes_read()
            yield list(compress(block.ids(range(len(block))), map(not_, counter)))
        if is_empty:
            yield [-1]


def _scanned_blocks(rt: Runtime, reading: ById, wanted: Callable[[], int]) -> Iterator[RowBlock]:
    fields = reading.source.fields
    counter = rt.report(*reading.operation(None), repeat(0))
    rows = rt.view.rows(fields.coll.id, lower=reading.bounds(())[0], at=fields.at)
    sizes = (FIRST_TURN_ROWS << min(number, 6) for number in count())
    for block in rows.blocks(lambda: min(wanted(), next(sizes))):
        for _ in range(len(block) if rt.hints is not None else 0):
            next(counter)
        yield block


def _give_way(rejected: int) -> None:
    if rejected:
        raise Unusual
