"""The disk space, memory and timestamps that the leader sets aside for an evaluated write."""

from faunadb.node.leader.proposals import PROPOSALS_PENDING_MAX, Share
from faunadb.node.requests import Evaluated, Query
from faunadb.node.tenants.budget import (
    BACKLOG_BYTES_MAX,
    DEFERRED_KEY_BYTES,
    KEY_BYTES,
    WRITE_BYTES_MAX,
)
from faunadb.ports import WriteCost
from faunadb.store.indexes.commit_time import DOCUMENT_BYTES
from faunadb.store.keyspace.blocks import key_of
from faunadb.store.replicated.idempotency import RESPONSE_BYTES_MAX as STORED_RESPONSE_BYTES_MAX
from faunadb.store.writes.effects import PART_PAIRS_MAX

KEYS_PER_READ = 8  # A member stages at least this many keys in the time that one read takes.
PENDING_BYTES_PER_READ = DOCUMENT_BYTES  # The same for the size of pending documents.


def disk_cost(evaluated: Evaluated) -> WriteCost:
    """Return the size of a transaction and its stored response, for the check of disk space."""
    effects = evaluated.effects
    pairs = effects.writes + effects.loaded
    return WriteCost(
        effects.stored_bytes + min(len(evaluated.response.data), STORED_RESPONSE_BYTES_MAX),
        len(pairs) + len(effects.deferred),
        sum(map(len, map(key_of, pairs))),
    )


def reads_during_staging(evaluated: Evaluated) -> int:
    """Return the number of timestamps to leave for the reads that overtake a transaction."""
    count = len(evaluated.effects.writes) + len(evaluated.effects.deferred)
    pending = evaluated.effects.pending
    if pending is not None:
        return count // KEYS_PER_READ + pending.size_bytes // PENDING_BYTES_PER_READ
    return count // KEYS_PER_READ if count > PART_PAIRS_MAX else 0


def backlog_share(query: Query, evaluated: Evaluated) -> Share:
    """Return the tenant of a write and its part of the backlog, which also limits their number."""
    effects = evaluated.effects
    size_bytes = effects.stored_bytes + len(evaluated.response.data)
    size_bytes += KEY_BYTES * (len(effects.writes) + len(effects.loaded))
    size_bytes += DEFERRED_KEY_BYTES * len(effects.deferred) + effects.deferred_bytes
    if effects.pending is not None:
        size_bytes += effects.pending.size_bytes
    size_bytes = max(size_bytes, BACKLOG_BYTES_MAX // PROPOSALS_PENDING_MAX)
    return query.tenant.path, min(size_bytes, WRITE_BYTES_MAX)
