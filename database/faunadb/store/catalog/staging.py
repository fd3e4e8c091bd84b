"""Staged schemas, whose indexes are built before the schema becomes active.

A staged push runs like an ordinary push in a query of its own, and most of its writes are then
discarded. Two things remain. Each existing collection stores its future definition next to the
active one, so that the new indexes are built and maintained. Indexes that were small enough to be
built immediately keep their entries. A commit writes the definitions, which find their indexes
ready.

Note: staged migration steps have no timestamp. They get that of the committing transaction.
"""

from faunadb.model.schema import SystemCollection
from faunadb.model.values import Fields, Time, Value
from faunadb.store.catalog.definitions import stored_collections
from faunadb.store.indexes.entries import Entry
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.mvcc import Version
from faunadb.store.schema import FLOOR, STAGED, STEPS
from faunadb.store.writes.buffer import Buffer


def staged_version(base: Version, written: Fields) -> bytes:
    """Return the collection definition `base` with `written` as its staged definition."""
    before = mvcc.decode_fields(base.raw, base.ts)
    staged = {name: value for name, value in written.items() if name != FLOOR}
    items = staged.get(STEPS)
    if isinstance(items, list):
        staged[STEPS] = [_without_time(item) for item in items]
    return mvcc.encode_version({**before, STAGED: staged}, None)


def _without_time(item: Value) -> Value:
    if isinstance(item, dict) and not isinstance(item["before"], Time):
        return {**item, "before": None}
    return item


def discard_staged(buffer: Buffer) -> bool:
    """Remove the staged definitions of all collections. Return True if there were any."""
    found: list[tuple[int, Fields]] = [
        (number, data) for number, data in stored_collections(buffer) if STAGED in data
    ]
    for number, data in found:
        rest = {name: value for name, value in data.items() if name != STAGED}
        prefix = keys.document_prefix(buffer.scope, SystemCollection.COLLECTION, number)
        buffer.write([(prefix, Entry(mvcc.encode_version(rest, None), None))])
    return bool(found)
