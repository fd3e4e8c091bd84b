"""The collections from which the records in a cursor may have been copied.

A cursor stores the elements of an array, and those of a sorted set if its query has written
(`freeze_order`). A later page reads nothing for them, so `PageDocuments` needs their origin.
"""

from collections.abc import Iterator

from faunadb.fql.executor.sets import ArraySet, parts_of
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import SetValue


def copied_collections(rt: Runtime, stored: SetValue) -> list[int]:
    """Return the IDs of the origins for a cursor with the set `stored`.

    A collection does not count if the query has written it, and has read only one document of it
    by ID. A job would otherwise fail when it updates the document that records its progress.
    """
    arrays = (part.items for part in _leaves(rt, stored) if type(part) is ArraySet)
    if all({dict, list}.isdisjoint(map(type, items)) for items in arrays):
        return []
    return sorted(
        coll
        for coll, is_one_document in rt.view.collections_read().items()
        if not (is_one_document and ("documents", coll) in rt.changed)
    )


def _leaves(rt: Runtime, source: SetValue) -> Iterator[SetValue]:
    pending = [source]
    while pending:
        part = pending.pop()
        rt.charge(1 + (len(part.items) >> 3 if type(part) is ArraySet else 0))
        if inner := parts_of(part):
            pending += inner.values()
        else:
            yield part
