"""The reports of duplicates under unique constraints. They have counts, and never values."""

from collections.abc import Iterator

import msgspec

from faunadb.fql.fsl.index_text import index_text
from faunadb.fql.runtime.state import Runtime
from faunadb.model.schema import CollectionDefinition, IndexDefinition


class Duplicates(msgspec.Struct, frozen=True):
    """The `count` of the values that several documents shared at the last search of a constraint.

    `staged` is true if only the staged schema has the constraint, and `searching` if the count is
    about to be replaced.
    """

    collection: str
    constraint: str
    count: int
    staged: bool
    searching: bool


def list_duplicates(rt: Runtime) -> list[Duplicates]:
    """Return the active and the staged constraints whose last search found duplicates."""
    is_searching = rt.view.catalog.is_searching
    return [
        Duplicates(coll.name, index_text(index), index.duplicates, staged, is_searching(index.id))
        for coll in rt.schema.collections.values()
        for staged, constraints in ((False, coll.constraints), (True, coll.staged_constraints))
        for index in constraints
        if index.duplicates
    ]


def added_constraints(rt: Runtime) -> Iterator[tuple[CollectionDefinition, IndexDefinition]]:
    """Yield the unique constraints that the transaction adds to existing collections."""
    for coll in rt.redefined.values():
        if coll is not None and (active := rt.schema.collections.get(coll.id)) is not None:
            for index in coll.staged_constraints or coll.constraints_added_to(active):
                yield coll, index


def duplicate_warnings(rt: Runtime) -> Iterator[str]:
    """Describe the duplicates under the added constraints, as far as they have been counted."""
    for coll, index in added_constraints(rt):
        if count := index.duplicates:
            yield (
                f"Check `{index_text(index)}` of collection `{coll.name}`: Existing documents have "
                f"{count:,} duplicate {'value' if count == 1 else 'values'}. The constraint only "
                "prevents new duplicates. Change or delete the documents that share a value. "
                "See docs/how-to/schema.md#find-and-remove-duplicates."
            )
