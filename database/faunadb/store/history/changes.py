"""Change detection for event feeds and streams, based on the timestamps in versioned keys.

An event source watches a key range: a collection, one document, or the index entries with given
terms. The changes in that range can be computed from a scan of the history or from the keys of a
single transaction, with the same result. They are ordered by timestamp and then by key, and contain
each document once per transaction.

A position is (timestamp, ordinal). The ordinal counts, from 0, the keys that the transaction wrote
in the range. A document with several keys gets the ordinal of its first one.

Note: a key shows only that something was written. An index build writes entries for unchanged
documents, so the caller must compare the versions before and after to decide on an event.
"""

import struct
from collections.abc import Callable, Iterable, Iterator
from heapq import nsmallest
from itertools import islice, repeat, starmap
from typing import NamedTuple

import msgspec

from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ports import Reader

SCAN_BATCH_MAX = 20_000  # The number of keys that one history scan keeps in memory.


class EventPosition(NamedTuple):
    """A position in an event source: a timestamp in microseconds and an ordinal within it."""

    ts: int
    ordinal: int


ORDINAL_MAX = 2**63 - 1
BEGINNING = EventPosition(0, 0)


class Change(NamedTuple):
    """A write to one document by the transaction at `ts`."""

    ts: int
    ordinal: int
    doc_id: int

    @property
    def position(self) -> EventPosition:
        return EventPosition(self.ts, self.ordinal)


PACKED_CHANGE = struct.Struct("<3Q")


def packed(changes: Iterable[Change]) -> bytes:
    """Encode each change with `PACKED_CHANGE`, which takes far less memory than a tuple."""
    return b"".join(starmap(PACKED_CHANGE.pack, changes))


class KeyRange(msgspec.Struct, frozen=True):
    """The watched keys in [start, end), all within one collection or index."""

    start: bytes
    end: bytes

    @property
    def head(self) -> bytes:
        """The key prefix that identifies the collection or index."""
        return self.start[: keys.HEAD_BYTES]


def collection_key_range(scope: int, coll: int) -> KeyRange:
    start = keys.collection_prefix(scope, coll)
    return KeyRange(start, keys.successor(start))


def document_key_range(scope: int, coll: int, doc_id: int) -> KeyRange:
    start = keys.document_prefix(scope, coll, doc_id)
    return KeyRange(start, keys.after(start))


def terms_key_range(head: bytes) -> KeyRange:
    """Return the range of the index entries that start with `head`, a `keys.terms_prefix`."""
    return KeyRange(*keys.terms_range(head))


def changes_since(
    reader: Reader,
    key_range: KeyRange,
    after: EventPosition,
    through_ts: int,
    charge: Callable[[int], None],
) -> tuple[list[Change], bool]:
    """Return a batch of changes in (after, through_ts], and whether it is the last batch.

    This scans every version in the range and calls `charge(1)` for each.
    """
    is_transaction_done = after.ordinal == ORDINAL_MAX
    first, last = (
        keys.suffix(through_ts),
        keys.suffix(after.ts + 1 if is_transaction_done else after.ts),
    )

    def written() -> Iterable[tuple[int, bytes]]:
        for key, _ in reader.scan(key_range.start, key_range.end):
            charge(1)
            if first <= key[-keys.SUFFIX_BYTES :] <= last:
                yield keys.key_ts(key), key

    found = nsmallest(SCAN_BATCH_MAX + 1, written())
    if len(found) <= SCAN_BATCH_MAX:
        return assign_ordinals(found, after), True
    ts = found[-1][0]  # Never split a transaction, because its ordinals must be assigned together.
    changes = assign_ordinals([pair for pair in found if pair[0] < ts], after)
    changes = changes or assign_ordinals(sorted(pair for pair in written() if pair[0] == ts), after)
    if changes:
        return changes, False
    return changes_since(reader, key_range, EventPosition(ts, ORDINAL_MAX), through_ts, charge)


def changes_of_indexed(
    reader: Reader,
    index_ranges: Iterable[KeyRange],
    collection: KeyRange,
    times: tuple[int, int],
    is_affordable: Callable[[], bool],
) -> list[Change] | None:
    """Return the changes of the documents that have ever had an entry in `index_ranges`.

    `times` are the first and the last timestamp. The result is `ordered_by_id`. It is None as soon
    as `is_affordable`, which is called for each seek and each key, returns False.
    """
    ids: set[int] = set()
    for key_range in index_ranges:
        if not is_affordable():
            return None
        for key, _ in reader.scan(key_range.start, key_range.end):
            if not is_affordable():
                return None
            ids.add(keys.entry_doc_id(key[: -keys.SUFFIX_BYTES]))
    (scope, coll), found = keys.key_owner(collection.start), []
    newest = keys.suffix(times[1])
    too_old = keys.suffix(times[0] - 1)
    for doc_id in ids:
        prefix = keys.document_prefix(scope, coll, doc_id)
        if not is_affordable():
            return None
        for key, _ in reader.scan(prefix + newest, prefix + too_old):
            if not is_affordable():
                return None
            found.append(Change(keys.key_ts(key), 0, doc_id))
    return ordered_by_id(found)


def changes_in(
    ts: int,
    written: Iterable[bytes],
    after: EventPosition = BEGINNING,
    count_max: int | None = None,
) -> list[Change]:
    """Return the changes of the transaction at `ts`, from its `written` keys in one key range.

    The keys must be sorted. Only the first `count_max` changes are computed, unless it is None.
    """
    return list(islice(_changes(zip(repeat(ts), written), after), count_max))


def ordered_by_id(changes: Iterable[Change]) -> list[Change]:
    """Order each transaction's changes by document ID, and use that ID plus 1 as the ordinal.

    These positions are for a caller that cannot read every document. An ordinary ordinal would
    reveal how many hidden documents the transaction wrote, and where they sort in an index.
    """
    return sorted(Change(ts, min(doc_id + 1, ORDINAL_MAX), doc_id) for ts, _, doc_id in changes)


def assign_ordinals(found: Iterable[tuple[int, bytes]], after: EventPosition) -> list[Change]:
    """Turn sorted (timestamp, key) pairs into changes, keeping those after the position `after`."""
    return list(_changes(found, after))


def _changes(found: Iterable[tuple[int, bytes]], after: EventPosition) -> Iterator[Change]:
    current_ts = -1
    ordinal = 0
    seen: set[int] = set()
    for ts, key in found:
        if ts != current_ts:
            current_ts = ts
            ordinal = 0
            seen = set()
        doc_id = keys.entry_doc_id(key[: -keys.SUFFIX_BYTES])
        if doc_id not in seen:
            seen.add(doc_id)
            if (ts, ordinal) > after:
                yield Change(ts, ordinal, doc_id)
        ordinal += 1
