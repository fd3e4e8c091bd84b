"""The refusal of writes to a read-only or disabled database.

The check inspects the write set, so it covers every kind of request. See safety rule 47 in
`docs/internals/safety.md`.
"""

import msgspec

from faunadb.errors import ReadOnlyDatabase
from faunadb.model.codec import QueryResponse
from faunadb.model.modes import DISABLED
from faunadb.model.schema import SystemCollection
from faunadb.node.requests import Caller
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.writes.effects import Effects

# The index of each of these collections has the collection's ID.
_SECRETS = frozenset(
    coll.to_bytes(4, "big") for coll in (SystemCollection.KEY, SystemCollection.TOKEN)
)


def mode_allows(mode: str, caller: Caller, effects: Effects) -> bool:
    """Return whether `caller` may commit `effects` in a database that has `mode`."""
    if caller.ignores_limits and mode == DISABLED:
        return True
    return not effects.deferred and all(
        prefix[keys.OWNER] in _SECRETS and (raw == mvcc.DELETED or caller.ignores_limits)
        for prefix, raw in effects.writes
    )


def read_only_response(mode: str, discarded: QueryResponse) -> QueryResponse:
    """Return the refusal that replaces the response of a write."""
    message = (
        f"The write was not applied, because the database or an ancestor has the mode `{mode}`. "
        "Ask an administrator of its parent database to remove the mode."
    )
    return QueryResponse(
        ReadOnlyDatabase.http_status,
        msgspec.json.encode({"code": ReadOnlyDatabase.code, "message": message}),
        "",
        0,
        discarded.schema_version,
        password_checks=discarded.password_checks,
    )
