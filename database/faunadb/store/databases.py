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
_HOME = 1  # in every other database


def next_number(buffer: Buffer) -> int:
    """Return a number that no database has or has had."""
    prefix = keys.document_prefix(ROOT, INTERNAL, _HIGHEST)
    found = buffer.visible(prefix)
    highest = 0 if found is None else mvcc.fields_of(found.raw, found.ts).get("highest", 0)
    assert isinstance(highest, int)
    assert highest < NUMBER_MAX, "four thousand million databases were made"
    buffer.write([(prefix, _entry({"highest": highest + 1}))])
    return highest + 1


def settle(buffer: Buffer, number: int, above: list[int]) -> None:
    """Let a new database remember the way to itself."""
    buffer.write([(_home(number), _entry({"above": [*above]}))])


def definitions_on_the_way(buffer: Buffer, number: int) -> list[Version] | None:
    """Return the definitions from the top down to that of `number`; None when one is gone."""
    home = buffer.visible(_home(number))
    if home is None:
        return None
    found = [buffer.visible(prefix) for prefix in _way(home, number)]
    known = [version for version in found if version is not None]
    return known if len(known) == len(found) else None


def gone_since(reader: Reader, number: int) -> int | None:
    """Return when a database went, in microseconds (0: long ago), None while it exists."""
    home = mvcc.newest(reader, _home(number), keys.TS_MAX)
    if home is None:
        return 0
    found = [mvcc.newest(reader, prefix, keys.TS_MAX) for prefix in _way(home, number)]
    ends = [0 if one is None else one.ts or 0 for one in found if one is None or one.deleted]
    return min(ends, default=None)


def every_database(reader: Reader, ts: int) -> Iterator[tuple[int, str]]:
    """Yield number and path of the databases in a snapshot: "" for the root, "shop/orders/"."""
    waiting = [(ROOT, "")]
    while waiting:
        number, path = waiting.pop()
        yield number, path
        start = keys.collection_prefix(number, SystemCollection.DATABASE)
        for found in mvcc.scan_newest(reader, start, keys.successor(start), ts):
            if found.live_at(ts):
                name = str(mvcc.fields_of(found.raw, found.ts)["name"])
                waiting.append((keys.entry_doc_id(found.prefix), f"{path}{name}/"))


def _way(home: Version, number: int) -> list[bytes]:
    """Return where the definitions lie that lead to a database."""
    above = mvcc.fields_of(home.raw, home.ts)["above"]
    assert isinstance(above, list)
    scopes = [ROOT, *(one for one in above if isinstance(one, int))]
    return [
        keys.document_prefix(scope, SystemCollection.DATABASE, below)
        for scope, below in zip(scopes, [*scopes[1:], number], strict=True)
    ]


def _home(number: int) -> bytes:
    return keys.document_prefix(number, INTERNAL, _HOME)


def _entry(data: Fields) -> Entry:
    return Entry(mvcc.encode_version(data, None), None)
