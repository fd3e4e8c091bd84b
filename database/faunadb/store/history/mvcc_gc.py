"""Garbage collection of versions that no snapshot at or after the horizon can see.

For each key prefix, the newest version at or before the horizon is kept, unless it is a deletion or
had expired by then. All older versions are removed. A deletion is removed only by the command that
also removes all the versions it hides, which would otherwise reappear.

The leader plans each slice of work and replicates it as a `RemoveVersions` command with an explicit
key range and horizon. Every replica therefore removes the same keys (safety rule 12 in
`docs/internals/safety.md`).

Note: an index entry carries the TTL of its document, so both expire by the same rule.
"""

from collections.abc import Callable, Iterable
from itertools import islice
from typing import NamedTuple

from faunadb.model.codec import RemoveVersions
from faunadb.model.schema import ROOT, USER_COLLECTION_MIN, CollectionDefinition, Schema
from faunadb.store.catalog.databases import deleted_at
from faunadb.store.horizon import HISTORY_MIN_US, collection_horizon, system_horizon
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.ports import Reader

VISITED_KEYS_MAX = 1000  # Keys per command, which takes under 5 ms to apply.
VISITED_BYTES_MAX = 1024 * 1024  # Bytes per command, since all of them may be read from disk.
# The longest query duration. Data that was readable when a query began is kept until it ends.
QUERY_US_MAX = 600_000_000
# The pause between sweeps, which leaves the page cache of a small member to queries.
SWEEP_PAUSE_US = 60_000_000
# The sweep is behind if at least this fraction of the keys in a slice is removable.
BEHIND_FRACTION = 0.25

SchemaAt = Callable[[Reader, int, int], Schema]  # (reader, database, time in microseconds)


def removed_pairs(reader: Reader, command: RemoveVersions) -> list[tuple[bytes, bytes]]:
    """Return the key-value pairs that `command` removes, visiting at most `command.keys_max`."""
    return _scan_slice(reader, command).removable


class _SliceResult(NamedTuple):
    removable: list[tuple[bytes, bytes]]
    visited: int
    last_key: bytes


def _scan_slice(reader: Reader, command: RemoveVersions) -> _SliceResult:
    """Find the removable pairs in a slice. A tombstone is removable only with all that it hides."""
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
    saw_all_versions = visited < command.keys_max and not command.end.startswith(current_prefix)
    if tombstone is not None and saw_all_versions:
        removable.append(tombstone)
    return _SliceResult(removable, visited, last_key)


def _keys_max(reader: Reader, start: bytes, end: bytes, is_late: Callable[[], bool]) -> int:
    """Return the number of keys for the next slice, fewer for large documents or a slow disk.

    The result is at least 2, so that the sweep always advances.
    """
    size = 0
    for count, (_, raw) in enumerate(islice(reader.scan(start, end), VISITED_KEYS_MAX), 1):
        size += len(raw)
        if count > 1 and (size >= VISITED_BYTES_MAX or is_late()):
            return count
    return VISITED_KEYS_MAX


class _GcRange(NamedTuple):
    """The keys of one collection, index or deleted database, and the horizon that applies to them.

    A `horizon_us` of 0 means that nothing may be removed.
    """

    start: bytes
    end: bytes
    horizon_us: int
    everything: bool


class RemovalPlanner:
    """Sweeps the state one slice at a time and plans `RemoveVersions` commands on the leader.

    The position is kept only in memory. A new leader restarts the sweep, which costs only time. The
    planner pauses between sweeps. `is_behind` is True if the last slice was worth removing without
    a pause before the next one.

    A sweep leaves a collection or index at the key that was last when it entered. Otherwise it
    could follow new documents forever and never reach the other collections.
    """

    def __init__(self, schema_at: SchemaAt) -> None:
        self._schema_at = schema_at
        self._position = keys.DOCUMENTS
        self._paused_until_us = 0
        self._last_key = b""  # of the range being swept, when the sweep entered it
        self.is_behind = False

    def next(
        self, reader: Reader, now_us: int, is_late: Callable[[], bool] = lambda: False
    ) -> RemoveVersions | None:
        """Advance by one slice and return its command, or None if there is nothing to remove.

        The slice ends early once `is_late` returns True. The command records the resulting key
        count, so all replicas process the same slice.
        """
        self.is_behind = False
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
        if start == gc_range.start:
            self._last_key, _ = next(reader.scan(start, gc_range.end, reverse=True))
        command = RemoveVersions(
            start,
            gc_range.end,
            gc_range.horizon_us,
            _keys_max(reader, start, gc_range.end, is_late),
            everything=gc_range.everything,
        )
        result = _scan_slice(reader, command)
        self.is_behind = len(result.removable) >= BEHIND_FRACTION * result.visited
        if (
            result.visited < command.keys_max
            or result.last_key[: -keys.SUFFIX_BYTES] > self._last_key
        ):
            self._position = gc_range.end
        else:
            # Revisit the prefix whose versions were split by the slice, unless that makes no
            # progress.
            prefix = result.last_key[: -keys.SUFFIX_BYTES]
            self._position = prefix if prefix > command.start else result.last_key
        return command if result.removable else None

    def _gc_range(self, reader: Reader, key: bytes, now_us: int) -> _GcRange:
        scope, number = keys.key_owner(key)
        # The start of the oldest query that may still be running.
        oldest_query_us = max(now_us - QUERY_US_MAX, 0)
        oldest_readable_us = max(oldest_query_us - HISTORY_MIN_US, 0)
        deleted_us = None if scope == ROOT else deleted_at(reader, scope)
        if deleted_us is not None or key.startswith(keys.SCHEMA):
            # Remove a deleted database entirely, but only after all queries that could read it have
            # ended.
            start = key[: keys.SCOPE_HEAD_BYTES]
            horizon = (
                oldest_readable_us
                if deleted_us is not None and deleted_us <= oldest_readable_us
                else 0
            )
            return _GcRange(start, keys.successor(start), horizon, everything=True)
        # A recently dropped collection or index may still be read by older queries.
        owner = self._owner(reader, key, now_us) or self._owner(reader, key, oldest_readable_us)
        if owner is not None:
            horizon, everything = collection_horizon(owner, oldest_query_us), False
        elif number < USER_COLLECTION_MIN:  # A system collection and its index share one ID.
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
