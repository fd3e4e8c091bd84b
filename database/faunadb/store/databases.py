"""Which databases are there, and which lies in which?

A database is a number that all its keys begin with (`keys`). Its definition is a document of
`Database` in the one above it, with that number as id. To be found from the number alone (a
secret holds no more) it also remembers the way to itself:

    (number, INTERNAL, HOME)    {"above": [numbers from the top down, without the root]}

Only definitions say what exists. When one is deleted, everything below is out of reach with the
same entry of the log; `history` takes the pairs away later, step by step.

Trap: a number is never used again, so what a deleted database left behind is nobody's.
"""

from collections.abc import Iterator

from faunadb.model.schema import ROOT, SystemCollection
from faunadb.model.values import Fields
from faunadb.store.buffer import Buffer
from faunadb.store.horizon import INTERNAL
from faunadb.store.index_entries import Entry
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.mvcc import Version
from faunadb.store.keyspace.ports import Reader

NUMBER_MAX = 2**32 - 1  # what a key has room for
_HIGHEST = 0  # in the root: {"highest": the last number that was given}
_ANCESTORS = 1  # in every other database


def allocate_database_number(buffer: Buffer) -> int:
    """Return a number that no database has or has had."""
    prefix = keys.document_prefix(ROOT, INTERNAL, _HIGHEST)
    found = buffer.visible(prefix)
    highest = 0 if found is None else mvcc.decode_fields(found.raw, found.ts).get("highest", 0)
    assert isinstance(highest, int)
    assert highest < NUMBER_MAX, "four thousand million databases were made"
    buffer.write([(prefix, _entry({"highest": highest + 1}))])
    return highest + 1


def record_ancestors(buffer: Buffer, number: int, ancestors: list[int]) -> None:
    """Let a new database remember the way to itself."""
    buffer.write([(_ancestors_prefix(number), _entry({"above": [*ancestors]}))])


def path_definitions(buffer: Buffer, number: int) -> list[Version] | None:
    """Return the definitions from the top down to that of `number`; None when one is gone."""
    record = buffer.visible(_ancestors_prefix(number))
    if record is None:
        return None
    found = [buffer.visible(prefix) for prefix in _definition_prefixes(record, number)]
    known = [version for version in found if version is not None]
    return known if len(known) == len(found) else None


def deleted_at(reader: Reader, number: int) -> int | None:
    """Return when a database went, in microseconds (0: long ago), None while it exists."""
    record = mvcc.newest(reader, _ancestors_prefix(number), keys.TS_MAX)
    if record is None:
        return 0
    found = [
        mvcc.newest(reader, prefix, keys.TS_MAX) for prefix in _definition_prefixes(record, number)
    ]
    deletion_times = [
        0 if version is None else version.ts or 0
        for version in found
        if version is None or version.deleted
    ]
    return min(deletion_times, default=None)


def all_databases(reader: Reader, ts: int) -> Iterator[tuple[int, str]]:
    """Yield number and path of the databases in a snapshot: "" for the root, "shop/orders/"."""
    pending = [(ROOT, "")]
    while pending:
        number, path = pending.pop()
        yield number, path
        start = keys.collection_prefix(number, SystemCollection.DATABASE)
        for found in mvcc.scan_newest(reader, start, keys.successor(start), ts):
            if found.live_at(ts):
                name = str(mvcc.decode_fields(found.raw, found.ts)["name"])
                pending.append((keys.entry_doc_id(found.prefix), f"{path}{name}/"))


def _definition_prefixes(record: Version, number: int) -> list[bytes]:
    """Return where the definitions lie that lead to a database."""
    ancestors = mvcc.decode_fields(record.raw, record.ts)["above"]
    assert isinstance(ancestors, list)
    scopes = [ROOT, *(item for item in ancestors if isinstance(item, int))]
    return [
        keys.document_prefix(scope, SystemCollection.DATABASE, child)
        for scope, child in zip(scopes, [*scopes[1:], number], strict=True)
    ]


def _ancestors_prefix(number: int) -> bytes:
    return keys.document_prefix(number, INTERNAL, _ANCESTORS)


def _entry(data: Fields) -> Entry:
    return Entry(mvcc.encode_version(data, None), None)
