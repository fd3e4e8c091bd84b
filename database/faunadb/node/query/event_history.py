"""The search for reads of an event that may have missed versions, because their history is gone.

A role's predicate, a filter or a projection can read other documents at the time of an event. If
their collection keeps less history than the event's, the garbage collector may have removed the
versions of that time. It removes the oldest versions of a key first, so a lookup that finds a
version is exact. A lookup that finds none proves nothing, and neither does a scan, because a
deleted document or entry leaves no trace.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from faunadb.errors import QueryError
from faunadb.fql.runtime.authorization import SYSTEM_NAMES
from faunadb.model.schema import Schema
from faunadb.model.times import format_micros
from faunadb.store.horizon import HISTORY_MIN_US, collection_horizon, system_horizon
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.transaction import QueryView


class MissingHistory(QueryError):
    """An event cannot be computed, so its feed cannot continue."""


class ShortHistory(NamedTuple):
    """A collection, and the time at which its history begins."""

    horizon_us: int
    name: str

    def error(self) -> MissingHistory:
        """Return the error for an event that needs the older versions."""
        remedy = (
            f" To prevent this, give `{self.name}` the `history_days` of the source's collection."
        )
        return MissingHistory(
            "invalid_stream_start_time",
            f"An event depends on `{self.name}`, which has no history before "
            f"{format_micros(self.horizon_us)}. Read the set again with a new event source."
            + ("" if self.name in SYSTEM_NAMES.values() else remedy),
        )


def missing_history(views: Iterable[QueryView], present: QueryView) -> ShortHistory | None:
    """Return the shortest history that a read of the `views` may lack, or None."""
    now_us = present.snapshot_ts
    found = []
    for view in views:
        if reads := [*_uncertain_reads(view, now_us)]:
            histories = _histories(present.schema, now_us)
            # The view before an event at the horizon is one microsecond older.
            found += [
                histories[number]
                for number, ts in reads
                if number in histories and ts < histories[number].horizon_us - 1
            ]
    return max(found, default=None)


def _uncertain_reads(view: QueryView, now_us: int) -> Iterator[tuple[int, int]]:
    """Yield the collection or index, and the time, of each read that needs a complete history."""
    yield from view.past_reads.items()
    ts = view.snapshot_ts
    if ts >= now_us - HISTORY_MIN_US:
        return
    reads = view.reads()
    not_found = (key for key in reads.points if mvcc.newest(view.reader, key, ts) is None)
    for key in (*not_found, *(start for start, _ in reads.ranges)):
        if key[:1] in (keys.DOCUMENTS, keys.INDEXES):
            yield keys.key_owner(key)[1], ts


def _histories(schema: Schema, now_us: int) -> dict[int, ShortHistory]:
    """Return the history of each collection, by its own ID and by those of its indexes."""
    found = {
        int(number): ShortHistory(system_horizon(number, now_us), name)
        for number, name in SYSTEM_NAMES.items()
    }
    for coll in schema.collections.values():
        history = ShortHistory(collection_horizon(coll, now_us), coll.name)
        found |= dict.fromkeys([coll.id, *(index.id for index in coll.backing_indexes)], history)
    return found
