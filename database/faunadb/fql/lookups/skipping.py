"""The first terms of an index, which a skip scan looks up when the query does not give one.

The listing reads the gaps between the terms, so a write that adds a term conflicts with it.

Invariants: only a reader of the whole collection gets the terms, because they belong to any tenant.
"""

from itertools import islice
from typing import Any, NamedTuple

from faunadb.fql.executor.sets import LOOKUP_STEPS
from faunadb.fql.fsl.index_text import path_text
from faunadb.fql.planner.constraints import AnyTerm, members_of
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.wire.plans import index_name
from faunadb.model.schema import IndexDefinition

TERMS_MAX = 64  # Each costs a lookup for every set, even if a scan would end at its first document.
ENTRIES_PER_TERM_MIN = 16  # A lookup costs about as much as scanning this many documents.
FREE_TERMS = 4  # So few are looked up in a collection of any size.
LISTINGS_MAX = 64  # That one query keeps.


class _Listing(NamedTuple):
    """The `terms` in a write `epoch`. They are None if the rest of the query should scan."""

    terms: AnyTerm | None
    epoch: int
    has_too_many: bool


class FirstTerms:
    """The first terms that one query has listed."""

    __slots__ = ("_known",)

    def __init__(self) -> None:
        self._known: dict[tuple[Any, ...], _Listing] = {}

    def of(self, rt: Runtime, coll: int, at: int | None, index: IndexDefinition) -> AnyTerm | None:
        """Return the first terms of `index` at the time `at`, or None if a scan is better."""
        key = rt.view, index.id, at
        known = self._known.get(key)
        if known is None or (known.terms is not None and known.epoch != rt.epoch):
            if not index.is_complete_at(rt.view.snapshot_ts if at is None else at):
                return None
            if len(self._known) == LISTINGS_MAX:
                self._known.clear()
            known = self._known[key] = _listing(rt, coll, at, index)
        if known.has_too_many and rt.hints is not None:
            field = path_text(index.terms[0])
            cause = (
                f"The index {index_name(index)} begins with `{field}`, which has more than "
                f"{TERMS_MAX} values. Add a condition such as `{field} == other{field}` to use it. "
                "Otherwise the index is ignored."
            )
            rt.hints.on_any_scan(cause, rt.hints.site)
        return known.terms


def _listing(rt: Runtime, coll: int, at: int | None, index: IndexDefinition) -> _Listing:
    probe = rt.view.probe(index, coll, at=at, charge=lambda: None)
    terms = list(islice(probe.first_terms(), TERMS_MAX + 1))
    rt.charge(LOOKUP_STEPS * len(terms))
    needed = ENTRIES_PER_TERM_MIN * len(terms) if len(terms) > FREE_TERMS else 0
    is_worthwhile = 0 < len(terms) <= TERMS_MAX and probe.has_entries(needed)
    found = AnyTerm(index.terms[0], members_of(terms)) if is_worthwhile else None
    return _Listing(found, rt.epoch, len(terms) > TERMS_MAX)
