"""What does a query leave behind when it is done? A value: what it read, what it would write.

Effects do nothing until the leader seals them with a timestamp and appends them. Computed at
the tip in the turn of the append they conflict with nothing; computed elsewhere they are
validated against what was written since their base (SAFETY 2, 3).

Trap: prefixes, not keys, conflict: the key of a version contains its time.
"""

from bisect import bisect_right
from collections.abc import Iterable
from itertools import accumulate

import msgspec

from faunadb.store.index_entries import DeferredKey
from faunadb.store.keyspace.keys import SCHEMA, suffix
from faunadb.store.keyspace.mvcc import DELETED


class ReadSet(msgspec.Struct, frozen=True, array_like=True):
    """Everything that was looked at: prefixes (absent ones too), and ranges [start, end).

    The schema version is the point `keys.schema_prefix`. Ranges end behind the last prefix
    that was consumed.
    """

    points: frozenset[bytes] = frozenset()
    ranges: tuple[tuple[bytes, bytes], ...] = ()


class Effects(msgspec.Struct, frozen=True, array_like=True):
    """One evaluated query. Times in microseconds.

    `base` is (term, index) of the last entry in the view, `leader_term` the term in which it
    was evaluated: another term means evaluate again. `writes` are (prefix, version);
    `deferred` ones get their prefix from the timestamp, which must lie below `valid_before`.
    """

    base: tuple[int, int]
    leader_term: int
    snapshot_ts: int
    reads: ReadSet
    writes: tuple[tuple[bytes, bytes], ...] = ()
    deferred: tuple[tuple[DeferredKey, bytes], ...] = ()
    schema_changed: bool = False
    valid_before: int | None = None

    @property
    def read_only(self) -> bool:
        return not self.writes and not self.deferred

    @property
    def only_deletes(self) -> bool:
        """Return whether nothing but the history grows by it (SAFETY 21)."""
        return all(raw == DELETED for _, raw in (*self.writes, *self.deferred))


def seal(effects: Effects, ts: int) -> tuple[tuple[bytes, bytes | None], ...]:
    """Return the physical pairs of a transaction at `ts`; each key once."""
    assert effects.valid_before is None or ts < effects.valid_before, "something seen has expired"
    end = suffix(ts)
    if not effects.deferred:
        return tuple([(prefix + end, raw) for prefix, raw in effects.writes])
    pairs = {prefix + end: raw for prefix, raw in effects.writes}
    for deferred, raw in effects.deferred:
        pairs[deferred.prefix_at(ts) + end] = raw
    return tuple(pairs.items())


def changes_schema(writes: Iterable[tuple[bytes, bytes | None]]) -> bool:
    """Return whether sealed writes hold a new version of a schema."""
    for key, _ in writes:  # noqa: SIM110 - a generator costs more than the two keys of most
        if key >= SCHEMA:  # the last of all spaces
            return True
    return False


def conflicts(reads: ReadSet, written: Iterable[bytes]) -> bool:
    """Return whether any written prefix was read.

    It runs on the event loop, and both may be many: a prefix is looked up, not held to each range.
    """
    if not reads.ranges:
        return not reads.points.isdisjoint(written)
    starts, ends = zip(*sorted(reads.ranges), strict=True)
    reach = [b"", *accumulate(ends, max)]  # reach[n]: where the farthest of the first n ends
    return any(
        prefix in reads.points or prefix < reach[bisect_right(starts, prefix)] for prefix in written
    )
