"""The result of evaluating a query: its read set and its writes, and conflict detection on them.

Effects change nothing until the leader assigns them a timestamp (`seal`) and appends them to the
log. Effects that are computed at the tip and appended immediately cannot conflict. All others are
validated against the writes since their base, as in optimistic concurrency control (safety rules 2
and 3 in `docs/internals/safety.md`).

Note: conflicts are detected on key prefixes, because the full key of a version contains its
timestamp.
"""

from bisect import bisect_right
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import accumulate, chain, islice

import msgspec

from faunadb.model.audit import AuditCharge
from faunadb.store.indexes.commit_time import PendingDocument
from faunadb.store.indexes.deferred import DeferredKey
from faunadb.store.keyspace.keys import SCHEMA, suffix
from faunadb.store.keyspace.pairs import SortedPairs

# The pairs that the leader seals in one step. An index entry that contains the transaction time
# takes about 10 us, and any other pair much less.
PART_PAIRS_MAX = 1000
REPLACED_MAX = 20_000  # Named by one transaction. They fit beside the largest one in a log entry.

Writes = tuple[tuple[bytes, bytes], ...]  # Versioned keys and their values.


class ReadSet(msgspec.Struct, frozen=True, array_like=True):
    """The key prefixes (`points`) and the [start, end) ranges that a query has read.

    Points include prefixes that were looked up and not found, and `keys.schema_prefix` for the
    schema version. A range ends after the last prefix that its scan consumed.
    """

    points: frozenset[bytes] = frozenset()
    ranges: tuple[tuple[bytes, bytes], ...] = ()


class Pending(msgspec.Struct, frozen=True, array_like=True):
    """The part of a query's effects that its commit must complete (`pending.py`).

    - `collections` are the IDs of the collections of `documents`.
    - `writes` are the other writes to their indexes, each as (prefix, version, `growth_bytes`).
    - `size_bytes` is what `documents` and `writes` count against the size of the transaction.
    - `other_bytes` is what the rest of the effects counts.
    """

    documents: tuple[PendingDocument, ...]
    collections: frozenset[int]
    writes: tuple[tuple[bytes, bytes, int], ...]
    size_bytes: int
    other_bytes: int

    def prefixes(self) -> list[bytes]:
        """Return the prefixes that the commit will write, unless the time changes them."""
        provisional = chain.from_iterable([document.provisional for document in self.documents])
        return [*provisional, *[prefix for prefix, _, _ in self.writes]]


class Effects(msgspec.Struct, frozen=True, array_like=True):
    """One evaluated query. Times are in microseconds.

    - `base` is the (term, index) of the last log entry that the query could see.
    - `leader_term` is the term of the evaluation. In another term it must be repeated.
    - `writes` are (prefix, encoded version) pairs.
    - `deferred` are index entries whose prefix depends on the transaction's timestamp.
    - `valid_before` is the earliest TTL among the versions read. The timestamp must be lower.
    - `dead_ranges` are [start, end) ranges in which the query found no live stored version.
    - `only_deletes` is True if the writes only free space (see `freeing_writes.py`).
    - `stored_bytes` is the approximate space that the writes take in the state file.
    - `quotas` are the (database, bytes) storage quotas that the writes count against.
    - `may_write` is False if the query is a retry and its caller has no privilege to write.
    - `audit` is the encoded `AuditRecord` of a query that changes the catalog.
    - `audit_charge` is the cost of that record. It is None for the root secret.
    - `database` is the number of the database in which the query ran.
    - `replaces` names the versions that `writes` replace, as in `Transaction`.
    - `increments` are the positions of the `writes` that are not versions yet (`increments.py`).
    - `growth_bytes` is the most by which their totals can be larger. `stored_bytes` includes it.
    - `later_parts` are the encoded effects that follow in an index build (`build_parts.py`).
    - `reservable` are the collections and indexes that the caller may reserve. None means all.
    - `may_have_secret` is False if none of the `writes` is a key or a token.
    - `loaded` are complete pairs, as in `Transaction`. `stored_bytes` includes them.
    - `pending` is set if the commit must compute index entries. No other field includes those.
    - `deferred_bytes` is the sum of `size_bytes` over the keys of `deferred`.
    """

    base: tuple[int, int]
    leader_term: int
    snapshot_ts: int
    reads: ReadSet
    writes: tuple[tuple[bytes, bytes], ...] = ()
    deferred: tuple[tuple[DeferredKey, bytes], ...] = ()
    schema_changed: bool = False
    valid_before: int | None = None
    dead_ranges: tuple[tuple[bytes, bytes], ...] = ()
    only_deletes: bool = False
    stored_bytes: int = 0
    quotas: tuple[tuple[int, int], ...] = ()
    may_write: bool = True
    audit: bytes = b""
    database: int = 0
    replaces: tuple[tuple[int, int], ...] = ()
    audit_charge: AuditCharge | None = None
    increments: tuple[int, ...] = ()
    growth_bytes: int = 0
    later_parts: tuple[bytes, ...] = ()
    reservable: frozenset[int] | None = None
    may_have_secret: bool = True
    loaded: tuple[tuple[bytes, bytes], ...] = ()
    pending: Pending | None = None
    deferred_bytes: int = 0

    @property
    def base_index(self) -> int:
        return self.base[1]

    @property
    def read_only(self) -> bool:
        return not self.writes and not self.deferred


def seal(effects: Effects, ts: int) -> Writes:
    """Return the key-value pairs to store for a transaction at `ts`, each key once."""
    if effects.deferred:
        return tuple(chain.from_iterable(seal_in_parts(effects, ts)))
    end = _suffix(effects, ts)
    return tuple([(prefix + end, raw) for prefix, raw in effects.writes])


def _suffix(effects: Effects, ts: int) -> bytes:
    assert effects.valid_before is None or ts < effects.valid_before, "a version read has expired"
    assert not effects.increments, "an increment is not a version"
    assert effects.pending is None, "index entries are missing"
    return suffix(ts)


def seal_in_parts(effects: Effects, ts: int) -> Iterator[Writes]:
    """Yield the result of `seal` in parts of at most `PART_PAIRS_MAX` pairs."""
    end = _suffix(effects, ts)
    resolved: dict[bytes, bytes] = {}  # A deferred entry replaces a write with the same prefix.
    for start in range(0, len(effects.deferred), PART_PAIRS_MAX):
        for deferred, raw in effects.deferred[start : start + PART_PAIRS_MAX]:
            resolved[deferred.prefix_at(ts)] = raw
        yield ()
    for start in range(0, len(effects.writes), PART_PAIRS_MAX):
        part = effects.writes[start : start + PART_PAIRS_MAX]
        yield tuple([(prefix + end, resolved.pop(prefix, raw)) for prefix, raw in part])
    remaining = iter(resolved.items())
    while part := tuple(islice(remaining, PART_PAIRS_MAX)):
        yield tuple([(prefix + end, raw) for prefix, raw in part])


def changes_schema(writes: Collection[tuple[bytes, bytes]]) -> bool:
    """Return True if the result of `seal` creates a new schema version."""
    if type(writes) is SortedPairs:
        writes = writes[-1:]
    return bool(writes) and max(writes)[0] >= SCHEMA  # Schema markers sort after all other keys.


def conflicts(reads: ReadSet, written: Iterable[bytes]) -> bool:
    """Return True if any of the `written` prefixes is in the read set."""
    return conflict_test(reads)(written)


def conflict_test(reads: ReadSet) -> Callable[[Iterable[bytes]], bool]:
    """Return `conflicts` for one read set, which is prepared only once.

    This runs on the event loop and both inputs can be large, so it uses a binary search over the
    ranges.
    """
    if not reads.ranges:
        return lambda written: not reads.points.isdisjoint(written)
    starts, ends = zip(*sorted(reads.ranges), strict=True)
    reach = [b"", *accumulate(ends, max)]  # reach[n] is the highest end of the first n ranges.
    return lambda written: any(
        prefix in reads.points or prefix < reach[bisect_right(starts, prefix)] for prefix in written
    )
