"""How is a schema made ready before it counts? It is written as usual, and then put aside.

A staged push does all that a push does, in a query of its own. Then only this stays: beside
the definition of each collection that there is, the one that it would have, so that its new
indexes are built and maintained; and the entries of those that were small enough to be built
at once. Committing is an ordinary push that finds its indexes ready.

Trap: the staged steps have no time yet. They get that of the transaction that commits them.
"""

from faunadb.model.schema import SystemCollection
from faunadb.model.values import Fields, Time, Value
from faunadb.store.buffer import Buffer
from faunadb.store.catalog_writes import stored_collections
from faunadb.store.index_entries import Entry
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.mvcc import Version
from faunadb.store.schema import FLOOR, STAGED, STEPS


def staged_version(base: Version, written: bytes) -> bytes:
    """Return a collection's version as it was, with what was written as its staged definition."""
    before = mvcc.decode_fields(base.raw, base.ts)
    staged = mvcc.decode_fields(written, None)
    staged.pop(FLOOR, None)
    items = staged.get(STEPS)
    if isinstance(items, list):
        staged[STEPS] = [_without_time(item) for item in items]
    return mvcc.encode_version({**before, STAGED: staged}, None)


def _without_time(item: Value) -> Value:
    if isinstance(item, dict) and not isinstance(item["before"], Time):
        return {**item, "before": None}
    return item


def discard_staged(buffer: Buffer) -> bool:
    """Take the staged definitions from all collections; return whether there were any."""
    found: list[tuple[int, Fields]] = [
        (number, data) for number, data in stored_collections(buffer) if STAGED in data
    ]
    for number, data in found:
        rest = {name: value for name, value in data.items() if name != STAGED}
        prefix = keys.document_prefix(buffer.scope, SystemCollection.COLLECTION, number)
        buffer.write([(prefix, Entry(mvcc.encode_version(rest, None), None))])
    return bool(found)
