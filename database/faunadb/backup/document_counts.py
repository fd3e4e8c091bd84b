"""How many documents are in which collection? Counted while pairs go by in order.

House rule: what a snapshot at the state's last transaction sees is counted, nothing else.
Trap: versions of one document may be in two slices; the last prefix is kept between them.
"""

from collections import Counter
from collections.abc import Iterable

from faunadb.model.schema import USER_COLLECTION_MIN
from faunadb.store.databases import all_databases
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.ports import Reader
from faunadb.store.schema import load_schema, schema_version


class DocumentCounts:
    """Counts live documents of users' collections at `ts` (microseconds)."""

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

    def add(self, pairs: Iterable[tuple[bytes, bytes]]) -> None:
        """Count pairs that follow all earlier ones."""
        for key, raw in pairs:
            if key[:1] != keys.DOCUMENTS:
                continue
            prefix = key[: -keys.SUFFIX_BYTES]
            if prefix == self._last_prefix:
                continue
            self._last_prefix = prefix
            owner = keys.key_owner(key)
            if owner[1] >= USER_COLLECTION_MIN and mvcc.is_live(raw, self._ts):
                self._counts[owner] += 1

    def documents(self) -> dict[str, int]:
        """Return the counts by name, in child databases `database/collection`.

        What has no name has its number: a collection that was deleted. Databases that were are
        not counted.
        """
        return {
            self._paths[owner[0]] + self._names.get(owner, str(owner[1])): count
            for owner, count in sorted(self._counts.items())
            if owner[0] in self._paths
        }
