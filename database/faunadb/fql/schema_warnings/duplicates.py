"""The reports of duplicates under unique constraints.

They name documents by ID and never quote a value, because they reach logs and Kubernetes objects.
"""

from collections.abc import Iterator
from itertools import islice

import msgspec

from faunadb.fql.fsl.index_text import index_text
from faunadb.fql.runtime.state import Runtime
from faunadb.model.schema import CollectionDefinition, IndexDefinition

EXAMPLES_MAX = 5  # of duplicated values, and of the documents that have each of them


class Duplicates(msgspec.Struct, frozen=True, omit_defaults=True):
    """The `count` of the values that several documents shared at the last search of a constraint.

    `staged` is true if only the staged schema has the constraint, and `searching` if the count is
    about to be replaced. `examples` names some documents that share a value now, or is "".
    """

    collection: str
    constraint: str
    count: int
    staged: bool
    searching: bool
    examples: str = ""

    def __str__(self) -> str:
        text = (
            f"`{self.constraint}` of collection `{self.collection}` over {_count_text(self.count)}"
        )
        return f"{text} ({self.examples})" if self.examples else text


def list_duplicates(rt: Runtime, *, with_examples: bool) -> list[Duplicates]:
    """Return the active and the staged constraints whose last search found duplicates.

    Only active ones get examples, which take a scan of the index.
    """
    return [
        Duplicates(
            coll.name,
            index_text(index),
            index.duplicates,
            staged,
            rt.view.catalog.is_searching(index.id),
            _examples(rt, index) if with_examples and not staged else "",
        )
        for coll in rt.schema.collections.values()
        for staged, constraints in ((False, coll.constraints), (True, coll.staged_constraints))
        for index in constraints
        if index.duplicates
    ]


def _examples(rt: Runtime, index: IndexDefinition) -> str:
    """Return a text such as "documents 1, 7; documents 2, 3", with one list for each value."""
    lists = []
    wanted = min(index.duplicates or 0, EXAMPLES_MAX)
    for ids in islice(rt.view.catalog.duplicate_holders(index), wanted):
        more = f" and {len(ids) - EXAMPLES_MAX:,} more" if len(ids) > EXAMPLES_MAX else ""
        lists.append(f"documents {', '.join(map(str, ids[:EXAMPLES_MAX]))}{more}")
    return "; ".join(lists)


def _count_text(count: int) -> str:
    return f"{count:,} duplicate {'value' if count == 1 else 'values'}"


def added_constraints(rt: Runtime) -> Iterator[tuple[CollectionDefinition, IndexDefinition]]:
    """Yield the unique constraints that the transaction adds to existing collections."""
    for coll in rt.redefined.values():
        if coll is not None and (active := rt.schema.collections.get(coll.id)) is not None:
            for index in coll.constraints_added_to(active):
                yield coll, index


def added_duplicates(rt: Runtime) -> list[Duplicates]:
    """Return the constraints that a trial push or commit adds, and that documents violate."""
    return [
        Duplicates(
            coll.name,
            index_text(index),
            index.duplicates,
            staged=True,
            searching=False,
            examples=_examples(rt, index),
        )
        for coll, index in added_constraints(rt)
        if index.duplicates
    ]


def duplicate_warnings(rt: Runtime) -> Iterator[str]:
    """Describe the duplicates under the added constraints, as far as they have been counted."""
    for coll, index in added_constraints(rt):
        if count := index.duplicates:
            yield (
                f"Check `{index_text(index)}` of collection `{coll.name}`: Existing documents have "
                f"{_count_text(count)}. The constraint only prevents new duplicates. Change or "
                "delete the documents that share a value. "
                "See docs/how-to/schema.md#find-and-remove-duplicates."
            )
