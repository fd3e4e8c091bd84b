"""Which indexes are being built, and how far is each? One list for all databases.

    (ROOT, INTERNAL, database << 32 | index)    {"place": id that the next step begins with}

It lies in the root, so that a leader finds what is to be done without a look into every database.
"""

from faunadb.model.schema import INDEX_MIN, ROOT
from faunadb.store.buffer import Buffer
from faunadb.store.horizon import INTERNAL
from faunadb.store.index_entries import Entry
from faunadb.store.keyspace import keys, mvcc

_INDEX_BITS = 32


def next_build(buffer: Buffer) -> tuple[int, int] | None:
    """Return database and index of the first build that is not done."""
    start = keys.document_prefix(ROOT, INTERNAL, INDEX_MIN)
    end = keys.successor(keys.collection_prefix(ROOT, INTERNAL))
    for found in buffer.live(start, end):
        database, index = divmod(keys.entry_doc_id(found.prefix), 1 << _INDEX_BITS)
        return database, index
    return None


def build_position(buffer: Buffer, index: int) -> int:
    """Return with which document the next step begins; `index` is of the buffer's database."""
    found = buffer.visible(_build_prefix(buffer.scope, index))
    position = 0 if found is None else mvcc.decode_fields(found.raw, found.ts)["place"]
    assert isinstance(position, int)
    return position


def save_build_position(buffer: Buffer, index: int, doc_id: int) -> None:
    """Note with which document the next step begins."""
    raw = mvcc.encode_version({"place": doc_id}, None)
    buffer.write([(_build_prefix(buffer.scope, index), Entry(raw, None))])


def end_build(buffer: Buffer, database: int, index: int) -> None:
    """Take a build from the list: it is done, or nobody wants it any more."""
    buffer.write([(_build_prefix(database, index), Entry(mvcc.DELETED, None))])


def _build_prefix(database: int, index: int) -> bytes:
    return keys.document_prefix(ROOT, INTERNAL, database << _INDEX_BITS | index)
