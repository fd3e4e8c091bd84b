"""Historical reads of an index at a time before it was built.

`at` expressions, cursors and events read the past, but an index is complete only from the
transaction that finished its build, and a migration can replace it. For earlier times, the entries
are computed from the documents as they were then. This is possible only for small collections. For
larger ones the read fails, so it never returns a partial result.
"""

from collections.abc import Iterator
from itertools import islice

from faunadb.errors import QueryError
from faunadb.model.schema import CollectionDefinition, IndexDefinition
from faunadb.store.documents import decode_document
from faunadb.store.indexes.entries import IndexContext, compute_entries
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.mvcc import Pair, Version
from faunadb.store.keyspace.ports import Reader

VERSIONS_MAX = 1000  # The scan cannot be interrupted. This many versions take under 20 ms.


def historical_entries(
    reader: Reader, context: IndexContext, index: IndexDefinition, start: bytes, end: bytes
) -> list[Pair]:
    """Compute the entries in [start, end) as of `context.now_us`, in index order.

    Raises `invalid_request` if the collection has more than `VERSIONS_MAX` versions.
    """
    if has_too_many_versions(reader, context.scope, context.coll.id):
        raise history_unavailable(context.coll, index)
    first = keys.collection_prefix(context.scope, context.coll.id)
    versions = mvcc.scan_newest(reader, first, keys.successor(first), context.now_us)
    return sorted(one for one in _entries(context, index, versions) if start <= one[0] < end)


def has_too_many_versions(reader: Reader, scope: int, coll: int) -> bool:
    """Return whether a collection is too large for `historical_entries`."""
    first = keys.collection_prefix(scope, coll)
    versions = islice(reader.scan(first, keys.successor(first)), VERSIONS_MAX + 1)
    return sum(1 for _ in versions) > VERSIONS_MAX


def _entries(
    context: IndexContext, index: IndexDefinition, versions: Iterator[Version]
) -> Iterator[Pair]:
    for version in versions:
        assert version.ts is not None
        if version.live_at(context.now_us):
            document = decode_document(version, context.coll, context.meter)
            for prefix, entry in compute_entries(context, index, document).items():
                yield prefix + keys.suffix(version.ts), entry.raw


def history_unavailable(coll: CollectionDefinition, index: IndexDefinition) -> QueryError:
    return QueryError(
        "invalid_request",
        f"The index `{index.name}` of `{coll.name}` has no entries before {index.since_us} "
        "(microseconds since 1970), when it was built. Use `where` for an earlier time.",
    )
