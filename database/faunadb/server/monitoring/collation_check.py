"""The startup check for indexes that were built with another collation or text analysis.

The member still starts, because the remedy is a query. Until then, such an index is neither read
nor written (`store.indexes.entries.check_collation`).
"""

from faunadb.errors import QueryError
from faunadb.server.process.log import Logger
from faunadb.store.catalog.databases import all_databases
from faunadb.store.indexes.entries import check_analyzer, check_collation
from faunadb.store.keyspace.ports import Reader
from faunadb.store.replicated.metadata import read_metadata
from faunadb.store.schema import load_schema, schema_version


class CollationCheck:
    """Finds the indexes that must be rebuilt. `mismatches` holds (database, index ID) pairs."""

    def __init__(self, logger: Logger) -> None:
        self._logger = logger
        self.mismatches: set[tuple[int, int]] = set()

    def run(self, reader: Reader) -> None:
        """Check every database, and log one error for each index that is not known yet."""
        ts = read_metadata(reader).last_ts
        found = set()
        for scope, path in all_databases(reader, ts):
            schema = load_schema(reader, scope, schema_version(reader, scope, ts))
            for coll in schema.collections.values():
                for index in (*coll.indexes, *(coll.staged.indexes if coll.staged else ())):
                    try:
                        check_collation(index)
                        check_analyzer(index)
                    except QueryError as error:
                        found.add((scope, index.id))
                        if (scope, index.id) not in self.mismatches:
                            self._log(path, coll.name, error)
        self.mismatches = found

    def _log(self, path: str, collection: str, error: QueryError) -> None:
        self._logger.event(
            "collation_mismatch",
            level="error",
            database=f"/{path}",
            collection=collection,
            message=str(error),
        )
