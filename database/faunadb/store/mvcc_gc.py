"""Which old versions may go? Those that no snapshot at or after the horizon can see.

Of each prefix the newest version at or before the horizon stays, unless it is a deletion or
had expired by then; everything before it goes. A deletion goes only in the command that takes
all that it hides, else a slice that ends there would bring the hidden back. Removal is a logged
command with explicit keys and time, so that every replica removes the same (SAFETY 12).

Trap: an index entry carries the ttl of its document, so both expire by the same rule.
"""

from collections.abc import Callable, Iterable
from itertools import islice
from typing import NamedTuple

from faunadb.model.codec import RemoveVersions
from faunadb.model.schema import ROOT, USER_COLLECTION_MIN, CollectionDefinition, Schema
from faunadb.store.databases import deleted_at
from faunadb.store.horizon import HISTORY_MIN_US, collection_horizon, system_horizon
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.ports import Reader

VISITED_KEYS_MAX = 1000  # keys that one command may look at: under 5 ms of apply
VISITED_BYTES_MAX = 1024 * 1024  # or so much of large documents; it may all come from the disk
QUERY_US_MAX = 600_000_000  # what was readable when a query began stays until it ends
SWEEP_PAUSE_US = 60_000_000  # after each round: whoever has little memory needs it for queries

SchemaAt = Callable[[Reader, int, int], Schema]  # of a database, at a time in microseconds


def removed_pairs(reader: Reader, command: RemoveVersions) -> list[tuple[bytes, bytes]]:
    """Return the pairs that the command removes; it looks at `keys_max` keys at most."""
    return _scan_slice(reader, command).removable


class _SliceResult(NamedTuple):
    removable: list[tuple[bytes, bytes]]
    visited: int
    last_key: bytes


def _scan_slice(reader: Reader, command: RemoveVersions) -> _SliceResult:
    """Look at a slice. A deletion goes only together with everything that it hides."""
    removable: list[tuple[bytes, bytes]] = []
    tombstone: tuple[bytes, bytes] | None = None
    visited, current_prefix, last_key = 0, b"", command.start
    for key, raw in islice(reader.scan(command.start, command.end), command.keys_max):
        visited, last_key = visited + 1, key
        prefix = key[: -keys.SUFFIX_BYTES]
        if tombstone is not None and prefix != current_prefix:
            removable.append(tombstone)
            tombstone = None
        if keys.key_ts(key) > command.horizon_us:
            continue
        if command.everything or prefix == current_prefix:
            removable.append((key, raw))
            continue
        current_prefix = prefix
        if not mvcc.is_live(raw, command.horizon_us):
            tombstone = (key, raw)
    if (
        tombstone is not None
        and visited < command.keys_max
        and not command.end.startswith(current_prefix)
    ):
        removable.append(tombstone)
    return _SliceResult(removable, visited, last_key)


def _keys_max(reader: Reader, start: bytes, end: bytes, is_late: Callable[[], bool]) -> int:
    """Return how many keys to look at: fewer where documents are large or the disk is slow.

    At least two, so that the walk goes on behind the first.
    """
    size = 0
    for count, (_, raw) in enumerate(islice(reader.scan(start, end), VISITED_KEYS_MAX), 1):
        size += len(raw)
        if count > 1 and (size >= VISITED_BYTES_MAX or is_late()):
            return count
    return VISITED_KEYS_MAX


class _GcRange(NamedTuple):
    """Keys of one collection or index, or of a database that is gone, and what may go of them."""

    start: bytes
    end: bytes
    horizon_us: int
    everything: bool


class RemovalPlanner:
    """Walks the state round and round, a slice a call, and says what to remove (leader only).

    The place is kept in memory: a new leader begins at the beginning, which costs time only. It
    rests between two rounds.
    """

    def __init__(self, schema_at: SchemaAt) -> None:
        self._schema_at = schema_at
        self._position = keys.DOCUMENTS
        self._paused_until_us = 0

    def next(
        self, reader: Reader, now_us: int, is_late: Callable[[], bool] = lambda: False
    ) -> RemoveVersions | None:
        """Return a command for the next slice, `None` when nothing in it may go.

        The slice ends where `is_late` says so; the command names that end, for all replicas.
        """
        if now_us < self._paused_until_us:
            return None
        in_schemas = self._position >= keys.SCHEMA
        end = keys.successor(keys.SCHEMA if in_schemas else keys.INDEXES)
        first = reader.first(self._position, end)
        if first is None:
            self._position = keys.DOCUMENTS if in_schemas else keys.SCHEMA
            self._paused_until_us = now_us + SWEEP_PAUSE_US if in_schemas else 0
            return None
        gc_range = self._gc_range(reader, first[0], now_us)
        if not gc_range.horizon_us:
            self._position = gc_range.end
            return None
        start = max(self._position, gc_range.start)
        command = RemoveVersions(
            start,
            gc_range.end,
            gc_range.horizon_us,
            _keys_max(reader, start, gc_range.end, is_late),
            everything=gc_range.everything,
        )
        result = _scan_slice(reader, command)
        if result.visited < command.keys_max:
            self._position = gc_range.end
        else:
            # begin again at the thing whose versions were cut apart, if that is progress
            prefix = result.last_key[: -keys.SUFFIX_BYTES]
            self._position = prefix if prefix > command.start else result.last_key
        return command if result.removable else None

    def _gc_range(self, reader: Reader, key: bytes, now_us: int) -> _GcRange:
        scope, number = keys.key_owner(key)
        oldest_query_us = max(now_us - QUERY_US_MAX, 0)  # the longest query that may still read
        oldest_readable_us = max(oldest_query_us - HISTORY_MIN_US, 0)
        deleted_us = None if scope == ROOT else deleted_at(reader, scope)
        if deleted_us is not None or key.startswith(keys.SCHEMA):
            # all of it at once, and only when no query can be left that began before the end
            start = key[: keys.SCOPE_HEAD_BYTES]
            horizon = (
                oldest_readable_us
                if deleted_us is not None and deleted_us <= oldest_readable_us
                else 0
            )
            return _GcRange(start, keys.successor(start), horizon, everything=True)
        # what was dropped lately is still read by queries that began before
        owner = self._owner(reader, key, now_us) or self._owner(reader, key, oldest_readable_us)
        if owner is not None:
            horizon, everything = collection_horizon(owner, oldest_query_us), False
        elif number < USER_COLLECTION_MIN:  # the index of a system collection has its number
            horizon, everything = system_horizon(number, oldest_query_us), False
        else:
            horizon, everything = oldest_readable_us, True
        start = key[: keys.HEAD_BYTES]
        return _GcRange(start, keys.successor(start), horizon, everything)

    def _owner(self, reader: Reader, key: bytes, ts: int) -> CollectionDefinition | None:
        scope, number = keys.key_owner(key)
        collections = self._schema_at(reader, scope, ts).collections
        if key.startswith(keys.INDEXES):
            return _collection_with(collections.values(), number)
        return collections.get(number)


def _collection_with(
    collections: Iterable[CollectionDefinition], index: int
) -> CollectionDefinition | None:
    for coll in collections:
        staged = () if coll.staged is None else coll.staged.indexes
        if any(known.id == index for known in (*coll.indexes, *staged)):
            return coll
    return None
