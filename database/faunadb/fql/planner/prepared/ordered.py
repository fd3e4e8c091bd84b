"""The read of a single lookup whose index has the order of a sort. It needs no race."""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any

from faunadb.fql.executor.scans import INDEX_ROW_STEPS, IndexScan
from faunadb.fql.executor.sets import Elements, charge_lookup
from faunadb.fql.planner.choice import Ordering, direction
from faunadb.fql.planner.merging import SortKeys
from faunadb.fql.planner.prepared.binding import Binding
from faunadb.fql.planner.racing import in_order
from faunadb.fql.planner.reading import ENTRY_STEPS
from faunadb.fql.runtime.budget import ROW_STEPS
from faunadb.fql.runtime.state import Runtime, SetValue
from faunadb.model.schema import IndexDefinition
from faunadb.model.values import Value


def ordered_lookup(rt: Runtime, binding: Binding, order: tuple[Ordering, ...]) -> SetValue | None:
    """Return all documents of `binding` as `BySortKey` does, or None unless one lookup has them."""
    index = binding.plan.index
    if (
        index is None
        or order[0].is_collated
        or (backward := direction(index.values, order)) is None
    ):
        return None
    if (lookups := binding.granted_lookups(rt)) is None or len(lookups) > 1:
        return None
    return _OrderedLookup(binding, order, index, lookups[0], backward)


@dataclass(slots=True)
class _OrderedLookup(SetValue):
    binding: Binding
    order: tuple[Ordering, ...]
    index: IndexDefinition
    terms: tuple[Value, ...]
    is_backward: bool

    def elements(self, rt: Runtime, after: Any) -> Elements:
        assert after is None, "a merge resumes by its sort keys"
        binding = self.binding
        base = binding.base
        rt.report("index", base, self.index)
        scan = IndexScan(rt, binding.reader, base.coll, binding.at, self.index, self.terms)
        entries: Iterator[Any] = filter(None, in_order(partial(self._entries, rt), None))
        for _, values, position in entries:
            rt.charge(INDEX_ROW_STEPS - ENTRY_STEPS)
            yield scan.document(rt, position[1], values, base.at), position

    def _entries(self, rt: Runtime) -> Iterator[tuple[Any, Any]]:
        """Yield the input of `in_order`, with the covered values in place of each document."""
        base = self.binding.base
        count = len(self.order)
        sign = -1 if base.backward else 1
        has_ties_in_order = self.is_backward == base.backward and count == len(self.index.values)
        sort_keys = SortKeys(rt, self.order, is_written=("documents", base.coll) in rt.changed)
        charge_lookup(rt, self.terms)
        charge = partial(rt.charge, ROW_STEPS)
        probe = rt.view.probe(self.index, base.coll, at=self.binding.at, charge=charge)
        rows = probe.rows(self.terms, None, None, reverse=self.is_backward, by_code_unit=True)
        for doc_id, values in rows:
            rt.charge(ENTRY_STEPS)
            rt.charge_bytes_read()
            keys, run = sort_keys.of(values[:count], is_copy=type(values[0]) is str)
            entry = [*sort_keys.directed(keys), sign * doc_id], values, (keys, doc_id)
            yield run or (None if has_ties_in_order else keys), entry
