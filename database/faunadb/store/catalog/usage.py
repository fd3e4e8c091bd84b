"""The storage that each child database uses, and its comparison with storage quotas.

The state machine keeps one counter for each child database that has any data. It covers every
stored version of the documents, index entries and definitions of the database and its descendants.
Deleted data therefore counts until its history has been removed, as it does on the disk.

A counter also names the parent, because the record of a deleted database's ancestors is removed
before the last of its data.
"""

import struct
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby

from faunadb.model.schema import ROOT
from faunadb.store.catalog.databases import child_databases, parent_of
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.ports import Reader, stored_bytes
from faunadb.store.writes.effects import Effects

# A schema change that frees space also rewrites definitions, which could be used to store data.
# It is therefore accepted only up to twice the quota plus this much.
SCHEMA_CHANGE_SLACK_BYTES = 16 * 1024 * 1024
_COUNTER = struct.Struct(">qI")  # bytes, parent
_ROOT_SCOPE = ROOT.to_bytes(4, "big")
_OWNED = keys.DOCUMENTS + keys.INDEXES + keys.SCHEMA
Pair = tuple[bytes, bytes]


def used_bytes(reader: Reader, database: int) -> int:
    """Return the storage of a child database and its descendants."""
    raw = reader.get(keys.usage_key(database))
    return 0 if raw is None else int(_COUNTER.unpack(raw)[0])


def usage_by_path(reader: Reader) -> Iterator[tuple[str, int]]:
    """Yield the path ("shop/orders") and storage of each child database, level by level."""
    parents = deque([(ROOT, "")])
    while parents:
        parent, path = parents.popleft()
        for number, name in child_databases(reader, parent, keys.TS_MAX):
            yield path + name, used_bytes(reader, number)
            parents.append((number, f"{path}{name}/"))


def count_pairs(growth: dict[int, int], pairs: Iterable[Pair], sign: int) -> None:
    """Add the size of `pairs`, multiplied by `sign`, to the entries of their child databases."""
    for head, run in groupby(pairs, lambda pair: pair[0][: keys.SCOPE_HEAD_BYTES]):
        if head[1:] != _ROOT_SCOPE and head[0] in _OWNED:
            database = int.from_bytes(head[1:], "big")
            growth[database] = growth.get(database, 0) + sign * stored_bytes(run)


def updated_counters(reader: Reader, growth: Mapping[int, int]) -> tuple[list[Pair], list[Pair]]:
    """Return the counters to delete and those to write, so that they include `growth`."""
    old: list[Pair] = []
    counters: dict[int, tuple[int, int]] = {}
    for changed, size_bytes in growth.items():
        database = changed
        while database != ROOT:
            if database not in counters:
                key = keys.usage_key(database)
                if (raw := reader.get(key)) is None:
                    counters[database] = 0, parent_of(reader, database)
                else:
                    counters[database] = _COUNTER.unpack(raw)
                    old.append((key, raw))
            total, parent = counters[database]
            counters[database] = total + size_bytes, parent
            database = parent
    return old, [
        (keys.usage_key(database), _COUNTER.pack(total, parent))
        for database, (total, parent) in counters.items()
        if total
    ]


def exceeded_quota(
    reader: Reader, effects: Effects, unapplied: Mapping[int, int]
) -> tuple[int, int] | None:
    """Return (quota, bytes in use) for a quota that forbids `effects`, or None if there is none.

    `unapplied` holds, by database, the size of the writes that `reader` does not contain yet.
    """
    exempt = keys.SCHEMA, keys.INDEXES  # The only index keys that a deletion stores are totals.
    if effects.only_deletes and all(
        raw == mvcc.DELETED or prefix.startswith(exempt) for prefix, raw in effects.writes
    ):
        return None
    size_bytes = effects.stored_bytes
    for database, quota in effects.quotas:
        used = used_bytes(reader, database) + unapplied.get(database, 0)
        allowed = 2 * quota + SCHEMA_CHANGE_SLACK_BYTES if effects.only_deletes else quota
        if used + size_bytes > allowed:
            return quota, used
    return None
