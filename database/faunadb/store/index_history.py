"""What would an index have said before it was there?

`at` and cursors read the past, and a migration makes indexes new. An entry is known from the
transaction on that completed its index; for a time before, entries are computed from the
documents of that time. That is for small collections: others are refused, never half told.
"""

from collections.abc import Iterator
from itertools import islice

from faunadb.errors import QueryError
from faunadb.model.schema import CollectionDefinition, IndexDefinition
from faunadb.store.documents import decode_document
from faunadb.store.index_entries import IndexContext, compute_entries
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.mvcc import Version
from faunadb.store.keyspace.ports import Reader

VERSIONS_MAX = 1000  # looked at between two steps of a query: under 20 ms


def historical_entries(
    reader: Reader, context: IndexContext, index: IndexDefinition, start: bytes, end: bytes
) -> list[Version]:
    """Return the entries in [start, end) at `context.now_us`, in order of the index.

    Raises `invalid_request` when the collection has too many versions.
    """
    first = keys.collection_prefix(context.scope, context.coll.id)
    last = keys.successor(first)
    if sum(1 for _ in islice(reader.scan(first, last), VERSIONS_MAX + 1)) > VERSIONS_MAX:
        raise _history_unavailable(context.coll, index)
    versions = mvcc.scan_newest(reader, first, last, context.now_us)
    return sorted(one for one in _entries(context, index, versions) if start <= one.prefix < end)


def _entries(
    context: IndexContext, index: IndexDefinition, versions: Iterator[Version]
) -> Iterator[Version]:
    for version in versions:
        if version.live_at(context.now_us):
            entries = compute_entries(context, index, decode_document(version, context.coll))
            for prefix, entry in entries.items():
                yield Version(prefix, version.ts, entry.raw)


def _history_unavailable(coll: CollectionDefinition, index: IndexDefinition) -> QueryError:
    return QueryError(
        "invalid_request",
        f"The index `{index.name}` of `{coll.name}` knows nothing before {index.since_us} "
        "(microseconds since 1970), when it was built. Use `where` for an earlier time.",
    )
