"""Garbage collection of versions that no snapshot at or after the horizon can see.

For each key prefix, the newest version at or before the horizon is kept, unless it is a deletion or
had expired by then. All older versions are removed.

The leader plans each slice of work and replicates it as a `RemoveVersions` command. Whether that
removes a pair depends only on the pair's key (safety rule 12 in `docs/internals/safety.md`).

Invariant: a version is removed together with all older versions of its prefix, including those that
the leader lacks because a page of its state is stale. A deleted document could otherwise reappear.

Note: an index entry carries the TTL of its document, so both expire by the same rule. The
build of aggregates and the check of an index read a fixed time, whose versions are kept for them.
Neither keeps any while it waits for disk space, nor does a check that is idle for another reason.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import pairwise
from typing import NamedTuple

from faunadb.model.codec import RemoveVersions
from faunadb.model.schema import (
    ROOT,
    USER_COLLECTION_MIN,
    CollectionDefinition,
    IndexStatus,
    Schema,
    SystemCollection,
)
from faunadb.store.catalog.databases import deleted_at, path_prefixes
from faunadb.store.catalog.index_builds import is_check_idle
from faunadb.store.catalog.loads import is_loading, load_prefixes
from faunadb.store.horizon import HISTORY_MIN_US, collection_horizon, system_horizon
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import key_of, prefix_of
from faunadb.store.keyspace.ports import Reader

VISITED_KEYS_MAX = 1000  # Keys per command.
VISITED_BYTES_MAX = 1024 * 1024  # Bytes per command, since all of them may be read from disk.
SPAN_BYTES_MAX = 64 * 1024  # Keys in a command. A full volume pays for them from its reserve.
# The longest query duration. Data that was readable when a query began is kept until it ends.
QUERY_US_MAX = 600_000_000
# The pause between sweeps, which leaves the page cache of a small member to queries.
SWEEP_PAUSE_US = 60_000_000
# The sweep is behind if at least this fraction of the keys in a slice is removable.
BEHIND_FRACTION = 0.25
# The steps in which a sweep tries to load a schema. The next sweep continues an unfinished load.
SCHEMA_STEPS_MAX = 200

SchemaAt = Callable[[Reader, int, int], Schema]  # (reader, database, time in microseconds)
# Scrubs the keys with the given prefixes, and then calls the function unless they are damaged.
Verify = Callable[[Iterable[bytes], Callable[[], None]], None]


def removed_spans(command: RemoveVersions) -> list[tuple[bytes, bytes]]:
    """Return the [start, end) ranges in which `command` removes every version up to its horizon."""
    spans = [(key, keys.after(key[: -keys.SUFFIX_BYTES])) for key in command.versions]
    return spans if command.dropped is None else [*spans, command.dropped]


class _Slice(NamedTuple):
    """The pairs that one step has read. `next_key` follows them, or is None at the end."""

    pairs: list[mvcc.Pair]
    next_key: bytes | None


def _read_slice(scan: Iterator[mvcc.Pair], is_late: Callable[[], bool]) -> _Slice:
    """Read the next slice, which is shorter for large documents or a slow disk.

    A slice that does not end the scan has at least two pairs, so that the sweep always advances.
    """
    pairs: list[mvcc.Pair] = []
    size_bytes = key_bytes = 0
    for key, raw in scan:
        key_bytes += len(key)
        is_full = len(pairs) >= VISITED_KEYS_MAX or size_bytes >= VISITED_BYTES_MAX
        if len(pairs) > 1 and (is_full or key_bytes > SPAN_BYTES_MAX or is_late()):
            return _Slice(pairs, key)
        pairs.append((key, raw))
        size_bytes += len(raw)
    return _Slice(pairs, None)


def _removable_versions(pairs: Iterable[mvcc.Pair], horizon_us: int) -> dict[bytes, list[bytes]]:
    """Return the keys, by prefix and newest first, that no snapshot from the horizon on sees."""
    removable: dict[bytes, list[bytes]] = {}
    last_prefix = b""
    for key, raw in pairs:
        if keys.key_ts(key) <= horizon_us:
            prefix = key[: -keys.SUFFIX_BYTES]
            if prefix == last_prefix or not mvcc.is_live(raw, horizon_us):
                removable.setdefault(prefix, []).append(key)
            last_prefix = prefix
    return removable


class _Step(NamedTuple):
    """The command for a slice, the number of pairs that it removes, and the next start."""

    command: RemoveVersions
    removed_count: int
    next_start: bytes | None


def _plan_dropped(visited: _Slice, horizon_us: int) -> _Step:
    """Plan the removal of a slice of a dropped collection, index or database."""
    removable = [key for key, _ in visited.pairs if keys.key_ts(key) <= horizon_us]
    dropped = (removable[0], removable[-1] + b"\0") if removable else None
    return _Step(RemoveVersions(horizon_us, dropped=dropped), len(removable), visited.next_key)


def _has_nested_prefixes(ordered: Sequence[bytes]) -> bool:
    """Return whether one of these keys begins with the prefix of another document or entry.

    Only a forged backup has such keys. The versions of a prefix are then not adjacent, so a span
    could reach beyond the slice, and the sweep could stop advancing (safety rule 50).
    """
    return len(set(map(len, ordered))) > 1 and any(
        len(one) != len(other)
        and (one.startswith(prefix_of(other)) or other.startswith(prefix_of(one)))
        for one, other in pairwise(ordered)
    )


def _plan_history(
    reader: Reader, visited: _Slice, horizon_us: int, is_late: Callable[[], bool]
) -> _Step:
    """Plan the removal of the history in a slice. No span may reach beyond the keys that were read.

    A prefix that continues after the slice is left to the next one. If it fills the whole slice,
    its history is removed from the oldest end. A slice with nested prefixes is skipped.
    """
    next_start = visited.next_key
    skipped = _Step(RemoveVersions(horizon_us), 0, next_start)
    first_key = visited.pairs[0][0]
    last_key = visited.pairs[-1][0]
    if _has_nested_prefixes([*map(key_of, visited.pairs), next_start or last_key]):
        return skipped
    removable = _removable_versions(visited.pairs, horizon_us)
    prefix = last_key[: -keys.SUFFIX_BYTES]
    if next_start is not None and next_start.startswith(prefix):
        unfinished = removable.pop(prefix, None)
        next_start = prefix + keys.suffix(horizon_us)
        if unfinished and first_key.startswith(prefix):
            oldest = _read_slice(
                reader.scan(unfinished[0], keys.after(prefix), reverse=True), is_late
            )
            removable[prefix] = [key for key, _ in reversed(oldest.pairs)]
            if _has_nested_prefixes([first_key, *removable[prefix]]):
                return skipped
    command = RemoveVersions(horizon_us, tuple([found[0] for found in removable.values()]))
    return _Step(command, sum(map(len, removable.values())), next_start)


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

    `schema_at` may raise an exception to continue its work in the next step. A database whose
    schema takes too many steps is left to the next sweep, so that it cannot hold up the others.

    A stale definition can make live data look dropped. Before a sweep removes dropped data of a
    database, it waits until `verify` has checked the definitions, and then reads them again.
    """

    def __init__(self, schema_at: SchemaAt, verify: Verify = lambda _, done: done()) -> None:
        self._schema_at = schema_at
        self._verify = verify
        self._verified: set[int] = set()  # the databases that this sweep has verified
        self._is_verifying = False
        self._position = keys.DOCUMENTS
        self._paused_until_us = 0
        self._last_key = b""  # of the range being swept, when the sweep entered it
        self._schema_steps = 0  # the consecutive steps that `schema_at` has interrupted
        self.is_behind = False

    def next(
        self, reader: Reader, now_us: int, is_late: Callable[[], bool] = lambda: False
    ) -> RemoveVersions | None:
        """Advance by one slice and return its command, or None if there is nothing to remove.

        The slice ends early once `is_late` returns True.
        """
        self.is_behind = False
        if now_us < self._paused_until_us or self._is_verifying:
            return None
        in_schemas = self._position >= keys.SCHEMA
        end = keys.successor(keys.SCHEMA if in_schemas else keys.INDEXES)
        first = reader.first(self._position, end)
        if first is None:
            self._position = keys.DOCUMENTS if in_schemas else keys.SCHEMA
            self._paused_until_us = now_us + SWEEP_PAUSE_US if in_schemas else 0
            if in_schemas:
                self._verified.clear()
            return None
        if self._schema_steps == SCHEMA_STEPS_MAX:
            self._schema_steps = 0
            self._position = keys.successor(first[0][: keys.SCOPE_HEAD_BYTES])
            return None
        self._schema_steps += 1
        gc_range = self._gc_range(reader, first[0], now_us)
        self._schema_steps = 0
        if not gc_range.horizon_us:
            self._position = gc_range.end
            return None
        if gc_range.everything and (scope := keys.key_owner(first[0])[0]) not in self._verified:
            self._verify_definitions(reader, scope)
            return None
        start = max(self._position, gc_range.start)
        if start == gc_range.start:
            self._last_key, _ = next(reader.scan(start, gc_range.end, reverse=True))
        visited = _read_slice(reader.scan(start, gc_range.end), is_late)
        command, removed_count, next_start = (
            _plan_dropped(visited, gc_range.horizon_us)
            if gc_range.everything
            else _plan_history(reader, visited, gc_range.horizon_us, is_late)
        )
        self.is_behind = removed_count >= BEHIND_FRACTION * len(visited.pairs)
        if next_start is None or next_start[: -keys.SUFFIX_BYTES] > self._last_key:
            next_start = gc_range.end
        self._position = next_start
        return command if removed_count else None

    def _verify_definitions(self, reader: Reader, scope: int) -> None:
        def done() -> None:
            self._verified.add(scope)
            self._is_verifying = False

        self._is_verifying = True
        collections = keys.collection_prefix(scope, SystemCollection.COLLECTION)
        path = [*path_prefixes(reader, scope), *load_prefixes(reader, scope)]
        self._verify([keys.schema_prefix(scope), collections, *path], done)

    def _gc_range(self, reader: Reader, key: bytes, now_us: int) -> _GcRange:
        scope, number = keys.key_owner(key)
        # The start of the oldest query that may still be running.
        oldest_query_us = max(now_us - QUERY_US_MAX, 0)
        oldest_readable_us = max(oldest_query_us - HISTORY_MIN_US, 0)
        deleted_us = None if scope == ROOT else deleted_at(reader, scope)
        if deleted_us is not None and is_loading(reader, scope, oldest_query_us):
            start = key[: keys.SCOPE_HEAD_BYTES]  # It has no definition yet (safety rule 49).
            return _GcRange(start, keys.successor(start), 0, everything=False)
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
            horizon = collection_horizon(owner, oldest_query_us)
            everything = False
            is_idle = partial(is_check_idle, reader, scope, ts=oldest_query_us)
            held = _held_times(owner, is_idle, is_index=key.startswith(keys.INDEXES))
            horizon = min([horizon, *held])
        elif number < USER_COLLECTION_MIN:  # A system collection and its index share one ID.
            horizon = system_horizon(number, oldest_query_us)
            everything = False
        else:
            horizon = oldest_readable_us
            everything = True
        start = key[: keys.HEAD_BYTES]
        return _GcRange(start, keys.successor(start), horizon, everything)

    def _owner(self, reader: Reader, key: bytes, ts: int) -> CollectionDefinition | None:
        scope, number = keys.key_owner(key)
        collections = self._schema_at(reader, scope, ts).collections
        if key.startswith(keys.INDEXES):
            return _collection_with(collections.values(), number)
        return collections.get(number)


def _held_times(
    coll: CollectionDefinition, is_idle: Callable[[int], bool], *, is_index: bool
) -> Iterator[int]:
    """Yield the times at which running builds and checks read the documents, or the entries."""
    for index in coll.all_backing_indexes:
        if index.checked_at_us and index.needs_check and not is_idle(index.id):
            yield index.checked_at_us
        is_advancing = index.status is IndexStatus.BUILDING and not index.failure
        if index.is_aggregate and is_advancing and not is_index:
            yield index.since_us


def _collection_with(
    collections: Iterable[CollectionDefinition], index: int
) -> CollectionDefinition | None:
    for coll in collections:
        if any(known.id == index for known in coll.all_backing_indexes):
            return coll
    return None
