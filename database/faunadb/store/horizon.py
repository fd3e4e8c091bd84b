"""The history horizon: the earliest time at which a collection can be read.

    horizon = max(snapshot - history_days, floor) - 15 minutes

The floor is raised whenever `history_days` changes, so increasing the setting does not expose
history that may already be gone. Schema definitions keep their history forever. Databases, keys,
tokens and credentials keep only the 15 minutes.
"""

from faunadb.errors import QueryError
from faunadb.model.schema import CollectionDefinition, SystemCollection
from faunadb.model.times import format_micros

HISTORY_MIN_US = 15 * 60 * 1_000_000
DAY_US = 86_400 * 1_000_000
INTERNAL = 0  # The ID of a hidden collection for the store's own records.
_WITHOUT_HISTORY = (
    INTERNAL,
    SystemCollection.DATABASE,
    SystemCollection.KEY,
    SystemCollection.TOKEN,
    SystemCollection.CREDENTIAL,
    SystemCollection.IMPORT_RECEIPT,
    SystemCollection.BULK_RUN,
    SystemCollection.LOAD,
    SystemCollection.AUDIENCE,
)


def history_floor(coll: CollectionDefinition, ts: int) -> int:
    """Return the start of the history that `coll` retains at `ts`, without the 15-minute margin."""
    if coll.history_days is None:
        return coll.history_floor_us
    return max(ts - coll.history_days * DAY_US, coll.history_floor_us)


def collection_horizon(coll: CollectionDefinition, ts: int) -> int:
    """Return the earliest readable time of a user collection at `ts`, in microseconds."""
    return max(history_floor(coll, ts) - HISTORY_MIN_US, 0)


def system_horizon(coll: int, ts: int) -> int:
    """Return the earliest readable time of a system collection at `ts`, in microseconds."""
    return max(ts - HISTORY_MIN_US, 0) if coll in _WITHOUT_HISTORY else 0


def check_readable(at: int, horizon: int) -> None:
    """Raise `invalid_request` if `at` is before the horizon."""
    if at < horizon:
        requested, earliest = (format_micros(ts) for ts in (at, horizon))
        raise QueryError(
            "invalid_request",
            f"Requested timestamp {requested} less than minimum allowed timestamp {earliest}.",
        )
