"""The startup check for indexes whose entries were sorted with another collation version.

The member still starts, because the remedy is a query. Until then, such an index is neither read
nor written (`store.index_entries.check_collation`).
"""

from faunadb.errors import QueryError
from faunadb.server.log import Logger
from faunadb.store.databases import all_databases
from faunadb.store.index_entries import check_collation
from faunadb.store.keyspace.ports import Reader
from faunadb.store.metadata import read_metadata
from faunadb.store.schema import SchemaCache


def log_collation_mismatches(logger: Logger, reader: Reader) -> None:
    """Log one error for each index, in any database, that must be rebuilt."""
    ts = read_metadata(reader).last_ts
    for scope, path in all_databases(reader, ts):
        for coll in SchemaCache().at(reader, scope, ts).collections.values():
            for index in (*coll.indexes, *(coll.staged.indexes if coll.staged else ())):
                try:
                    check_collation(index)
                except QueryError as error:
                    logger.event(
                        "collation_mismatch",
                        level="error",
                        database=f"/{path}",
                        collection=coll.name,
                        message=str(error),
                    )
