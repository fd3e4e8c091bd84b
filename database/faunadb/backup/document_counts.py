"""Per-collection document counts for the backup manifest, computed while streaming the state.

Only documents that are visible at the state's last transaction are counted.

Note: the versions of one document may span two batches, so the last key prefix is kept between
calls.
"""

from collections import Counter
from operator import itemgetter, ne

from faunadb.model.schema import USER_COLLECTION_MIN
from faunadb.store.catalog.databases import all_databases
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.blocks import Block, key_of, live_block, prefix_of
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.keyspace.pairs import value_of, with_prefix
from faunadb.store.keyspace.ports import Reader
from faunadb.store.schema import load_schema, schema_version

NAME_CHARACTERS_MAX = 1024 * 1024  # of all names together
OTHERS = "(other collections)"
_head_of = itemgetter(slice(keys.HEAD_BYTES))


class DocumentCounts:
    """Counts the documents of user collections that exist at `ts` (microseconds)."""

    def __init__(self, reader: Reader, ts: int) -> None:
        self._ts = ts
        self._paths = dict(all_databases(reader, ts))
        self._names = {
            (database, definition.id): definition.name
            for database in self._paths
            for definition in load_schema(
                reader, database, schema_version(reader, database, ts)
            ).collections.values()
        }
        self._counts: Counter[tuple[int, int]] = Counter()
        self._last_prefix = b""

    def add(self, pairs: list[Pair]) -> None:
        """Count a batch of key-value pairs. Batches must arrive in key order."""
        versions = with_prefix(pairs, keys.DOCUMENTS)
        prefixes = [self._last_prefix, *map(prefix_of, map(key_of, versions))]
        self._last_prefix = prefixes[-1]
        block = Block(prefixes[1:], list(map(value_of, versions)))
        newest = block.selected(list(map(ne, block.keys, prefixes)))
        for head, count in Counter(map(_head_of, live_block(newest, self._ts).keys)).items():
            owner = keys.key_owner(head)
            if owner[1] >= USER_COLLECTION_MIN:
                self._counts[owner] += count

    def documents(self) -> dict[str, int]:
        """Return the counts by collection name, or `database/collection` in child databases.

        A deleted collection is listed under its numeric ID. Deleted databases are omitted. If the
        names are too long for a manifest, the smallest collections are summed under `OTHERS`.
        """
        listed: dict[str, int] = {}
        others = characters = 0
        for owner, count in self._counts.most_common():
            if owner[0] in self._paths:
                name = self._paths[owner[0]] + self._names.get(owner, str(owner[1]))
                characters += len(name)
                if characters <= NAME_CHARACTERS_MAX:
                    listed[name] = count
                else:
                    others += count
        return dict(sorted(listed.items())) | ({OTHERS: others} if others else {})
