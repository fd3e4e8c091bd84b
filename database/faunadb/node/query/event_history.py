"""The search for collections whose history is too short for an event that depends on them.

A role's predicate, a filter or a projection can read other documents at the time of an event. If
their collection keeps less history than the event's, that read may miss versions. Such an event is
therefore computed again with the oldest retained versions of such collections, and is accepted if
both agree. Both computations have the caller's privileges, so a difference reveals no hidden
document.

Note: both can be wrong alike, if a document has been deleted or no longer matches a condition.
"""

from collections.abc import Iterable
from typing import Any, NamedTuple

from faunadb.errors import QueryError
from faunadb.model.schema import Schema
from faunadb.model.times import format_micros
from faunadb.store.horizon import collection_horizon
from faunadb.store.keyspace import keys
from faunadb.store.transaction import QueryView

# The reading methods of a view, and the position of the collection among their arguments.
_COLLECTION_ARGUMENT = {
    **dict.fromkeys(("get", "documents", "scan", "rows"), 0),
    **dict.fromkeys(("scan_index", "index_rows", "lookups", "totals", "probe", "search"), 1),
}


class RetainedView:
    """A `View` of the time `ts` that reads a collection at its horizon if that is later."""

    def __init__(self, view: QueryView, ts: int, now_us: int) -> None:
        self._base = view.at(ts)
        self._views = {ts: self._base}
        self._now_us = now_us

    @property
    def bytes_read(self) -> int:
        return sum(view.bytes_read for view in self._views.values())

    def __getattr__(self, name: str) -> Any:
        if (position := _COLLECTION_ARGUMENT.get(name)) is None:
            return getattr(self._base, name)

        def read(*args: Any, **options: Any) -> Any:
            return getattr(self._view_of(args[position]), name)(*args, **options)

        return read

    def _view_of(self, number: int) -> QueryView:
        coll = self._base.schema.collections.get(number)
        ts = max(self._base.snapshot_ts, collection_horizon(coll, self._now_us) if coll else 0)
        if ts not in self._views:
            self._views[ts] = self._base.at(ts)
        return self._views[ts]


class ShortHistory(NamedTuple):
    """A collection, and the time at which its history begins."""

    horizon_us: int
    name: str

    def error(self) -> QueryError:
        """Return the error for an event that differs without the older versions."""
        return QueryError(
            "invalid_stream_start_time",
            f"An event depends on `{self.name}`, which has no history before "
            f"{format_micros(self.horizon_us)}. Read the set again with a new event source. To "
            f"prevent this, give `{self.name}` the `history_days` of the source's collection.",
        )


def shortest_history(
    views: Iterable[QueryView], schema: Schema, ts: int, now_us: int
) -> ShortHistory | None:
    """Of the collections that `views` have read, return the one that lacks most history at `ts`."""
    read = set[bytes]()
    for reads in (view.reads() for view in views):
        read.update(reads.points, (start for start, _ in reads.ranges))
    numbers = {keys.key_owner(key)[1] for key in read if key[:1] in (keys.DOCUMENTS, keys.INDEXES)}
    found = (
        ShortHistory(collection_horizon(coll, now_us), coll.name)
        for coll in schema.collections.values()
        if coll.id in numbers or any(index.id in numbers for index in coll.backing_indexes)
    )
    return max((one for one in found if one.horizon_us > ts), default=None)
