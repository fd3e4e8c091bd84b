"""How far back can one read? To the horizon of the collection (schema.md, section 10).

    max(snapshot - history_days, floor) - 15 minutes

The floor rises when `history_days` changes, so that raising it brings nothing back. Schema is
kept for ever; databases, keys, tokens and credentials have no days.
"""

from faunadb.errors import QueryError
from faunadb.model.schema import CollectionDefinition, SystemCollection
from faunadb.model.times import format_time
from faunadb.model.values import Time

HISTORY_MIN_US = 15 * 60 * 1_000_000
DAY_US = 86_400 * 1_000_000
INTERNAL = 0  # a collection that no schema names: what the store remembers for itself
_WITHOUT_HISTORY = (
    INTERNAL,
    SystemCollection.DATABASE,
    SystemCollection.KEY,
    SystemCollection.TOKEN,
    SystemCollection.CREDENTIAL,
)


def history_floor(coll: CollectionDefinition, ts: int) -> int:
    """Return the time before which `history_days` has let history go, seen from `ts`."""
    if coll.history_days is None:
        return coll.history_floor_us
    return max(ts - coll.history_days * DAY_US, coll.history_floor_us)


def collection_horizon(coll: CollectionDefinition, ts: int) -> int:
    """Return the earliest readable time of a user's collection, in microseconds."""
    return max(history_floor(coll, ts) - HISTORY_MIN_US, 0)


def system_horizon(coll: int, ts: int) -> int:
    """Return the same for a system collection."""
    return max(ts - HISTORY_MIN_US, 0) if coll in _WITHOUT_HISTORY else 0


def check_readable(at: int, horizon: int) -> None:
    """Refuse, as `invalid_request`, a time whose versions may be gone."""
    if at < horizon:
        requested, earliest = (format_time(Time.from_micros(ts)) for ts in (at, horizon))
        raise QueryError(
            "invalid_request",
            f"Requested timestamp {requested} less than minimum allowed timestamp {earliest}.",
        )
