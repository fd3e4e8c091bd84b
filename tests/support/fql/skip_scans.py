"""A count of the skip scans that queries plan, with which a test shows that it reaches them."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from unittest.mock import patch

from faunadb.fql.lookups import skipping
from faunadb.fql.optimizer import groups
from faunadb.fql.planner.choice import Chooser
from faunadb.model.schema import TermKey


@contextmanager
def counted_skip_scans() -> Iterator[Counter[str]]:
    """Count the "listings" of first terms, the "skip scans", and the "skipping batches"."""
    counts = Counter[str]()
    listing, listed, given_terms = skipping._listing, Chooser._listed, groups._given_terms

    def count_listing(*args: Any) -> Any:
        counts["listings"] += 1
        return listing(*args)

    def count_plan(chooser: Chooser, plan: Any) -> Any:
        found = listed(chooser, plan)
        counts["skip scans"] += found not in (None, plan)
        return found

    def count_batch(*args: Any) -> Any:
        found = given_terms(*args)
        counts["skipping batches"] += any(type(terms[0]) is TermKey for terms in found.values())
        return found

    with (
        patch.object(skipping, "_listing", count_listing),
        patch.object(Chooser, "_listed", count_plan),
        patch.object(groups, "_given_terms", count_batch),
    ):
        yield counts
