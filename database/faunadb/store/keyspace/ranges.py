"""Translation of collection and index bounds into key ranges.

Bounds are in index order and are inclusive unless marked otherwise. A bound may give only the first
few values of the index, which leaves the others unconstrained. In an index with one value, an array
as the upper bound includes all arrays that start with its elements.

Keys hold only the first `keys.VALUES_PREFIX_BYTES` of the values. Entries that differ only after
that point are sorted when they are read.
"""

from collections.abc import Callable, Iterable, Iterator
from operator import itemgetter

import msgspec

from faunadb.model.schema import Bound, IndexDefinition
from faunadb.model.values import Time, resolved
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.key_encoding import array_prefix, order_keys
from faunadb.store.keyspace.mvcc import Pair

# The longest part of an entry's key after its `keys.terms_prefix`, unless its values are truncated.
UNTRUNCATED_BYTES_MAX = keys.VALUES_PREFIX_BYTES + keys.ID_BYTES + keys.SUFFIX_BYTES
_LAST = b"\xff"  # Sorts after every position.


def collection_range(
    scope: int, coll: int, lower: Bound | None, upper: Bound | None
) -> tuple[bytes, bytes]:
    """Return the [start, end) key range of the documents between two ID bounds."""
    lower, upper = _clamp_ids(lower, upper)
    head = keys.collection_prefix(scope, coll)
    start = head
    end = keys.successor(head)
    if lower is not None and lower.id is not None:
        first = keys.document_prefix(scope, coll, lower.id)
        start = keys.after(first) if lower.exclusive else first
    if upper is not None and upper.id is not None:
        last = keys.document_prefix(scope, coll, upper.id)
        end = last if upper.exclusive else keys.after(last)
    return start, end


class IndexRange(msgspec.Struct, frozen=True, gc=False):
    """An index range, both as the stored keys [start, end) and as the positions [first, last).

    A position is the untruncated sort key of all values, followed by the document ID.
    """

    start: bytes
    end: bytes
    first: bytes
    last: bytes


def index_range(
    head: bytes, index: IndexDefinition, lower: Bound | None, upper: Bound | None
) -> IndexRange:
    """Return the range between two bounds within `head`, a `keys.terms_prefix`."""
    (start, end), first, last = keys.terms_range(head), b"", _LAST
    if lower is None and upper is None:
        return IndexRange(start, end, first, last)
    lower, upper = _clamp_ids(lower, upper)
    if lower is not None and (lower.values or lower.id is not None):
        key, first = _position(index, lower, upper=False, beyond=lower.exclusive)
        start = head + (key[: keys.VALUES_PREFIX_BYTES] if _is_truncated(key) else first)
    if upper is not None and (upper.values or upper.id is not None):
        key, last = _position(index, upper, upper=True, beyond=not upper.exclusive)
        end = head + last
        if _is_truncated(key):
            end = keys.successor(head + key[: keys.VALUES_PREFIX_BYTES])
    return IndexRange(start, end, first, last)


def resolved_bound(bound: Bound | None, now: Time) -> Bound | None:
    """Replace `TransactionTime` in a bound with the snapshot time, where buffered entries sort."""
    if bound is None:
        return None
    return Bound(tuple([resolved(value, now) for value in bound.values]), bound.id, bound.exclusive)


def in_order(
    entries: Iterable[Pair],
    bounds: IndexRange,
    full_position: Callable[[Pair], bytes],
    head_bytes: int,
    *,
    reverse: bool,
) -> Iterator[Pair]:
    """Yield `entries`, sorting those with truncated keys and dropping those outside `bounds`.

    Entries that are equal up to the truncation point are stored together, in hash order. The whole
    group is read before its first entry is yielded, even for a page that starts inside it.
    """
    truncated_at = head_bytes + keys.VALUES_PREFIX_BYTES
    untruncated_bytes_max = head_bytes + UNTRUNCATED_BYTES_MAX

    def sorted_group(group: list[tuple[bytes, Pair]]) -> list[Pair]:
        group.sort(key=itemgetter(0), reverse=reverse)
        return [pair for position, pair in group if bounds.first <= position < bounds.last]

    group: list[tuple[bytes, Pair]] = []
    shared_prefix = b""
    for pair in entries:
        key = pair[0]
        is_truncated = len(key) > untruncated_bytes_max
        if group and not (is_truncated and key.startswith(shared_prefix)):
            yield from sorted_group(group)
            group = []
        if is_truncated:
            shared_prefix = key[:truncated_at]
            group.append((full_position(pair), pair))
        else:
            yield pair
    yield from sorted_group(group)


def _clamp_ids(lower: Bound | None, upper: Bound | None) -> tuple[Bound | None, Bound | None]:
    """Clamp negative IDs, which a query may use as bounds, to the lowest document ID."""
    if lower is not None and lower.id is not None and lower.id < 0:
        lower = Bound(lower.values, 0)
    if upper is not None and upper.id is not None and upper.id < 0:
        upper = Bound(upper.values, 0, exclusive=True)
    return lower, upper


def _position(
    index: IndexDefinition, bound: Bound, *, upper: bool, beyond: bool
) -> tuple[bytes, bytes]:
    """Return the sort key of a bound's values, and the position at or just `beyond` the bound."""
    assert len(bound.values) <= len(index.values), "the bound has more values than the index"
    descending = [item.descending for item in index.values]
    if bound.id is not None and len(bound.values) == len(index.values):
        key = order_keys(bound.values, descending)
        exact = keys.entry_prefix(b"", key, bound.id)
        return key, keys.after(exact) if beyond else exact
    only = bound.values[0]
    if upper and not bound.exclusive and len(index.values) == 1 and isinstance(only, list):
        key = array_prefix(only, descending=descending[0])
    else:
        key = order_keys(bound.values, descending)
    return key, keys.successor(key) if beyond else key


def _is_truncated(key: bytes) -> bool:
    return len(key) > keys.VALUES_PREFIX_BYTES
