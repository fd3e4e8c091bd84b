"""The queue of pending index builds and the position that each has reached.

    (ROOT, INTERNAL, database << 32 | index)    {"place": the next document ID to index}

The builds of all databases are stored in the root database, so the leader finds them with one scan.
"""

from faunadb.model.schema import INDEX_MIN, ROOT
from faunadb.store.horizon import INTERNAL
from faunadb.store.indexes.entries import Entry
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.writes.buffer import Buffer

_INDEX_BITS = 32


def next_build(buffer: Buffer) -> tuple[int, int] | None:
    """Return the (database, index) of the first pending build, or None."""
    start = keys.document_prefix(ROOT, INTERNAL, INDEX_MIN)
    end = keys.successor(keys.collection_prefix(ROOT, INTERNAL))
    for found in buffer.live(start, end):
        database, index = divmod(keys.entry_doc_id(found.prefix), 1 << _INDEX_BITS)
        return database, index
    return None


def build_position(buffer: Buffer, index: int) -> int:
    """Return the document ID at which the build of `index` in the buffer's database continues."""
    found = buffer.visible(_build_prefix(buffer.scope, index))
    position = 0 if found is None else mvcc.decode_fields(found.raw, found.ts)["place"]
    assert isinstance(position, int)
    return position


def save_build_position(buffer: Buffer, index: int, doc_id: int) -> None:
    """Queue the build of `index`, or update it, to continue at `doc_id`."""
    raw = mvcc.encode_version({"place": doc_id}, None)
    buffer.write([(_build_prefix(buffer.scope, index), Entry(raw, None))])


def end_build(buffer: Buffer, database: int, index: int) -> None:
    """Remove a finished, failed or obsolete build from the queue."""
    buffer.write([(_build_prefix(database, index), Entry(mvcc.DELETED, None))])


def _build_prefix(database: int, index: int) -> bytes:
    return keys.document_prefix(ROOT, INTERNAL, database << _INDEX_BITS | index)
