"""The requests of an import to a cluster, with retries through failovers.

Every request is safe to repeat: a schema import only adds what is missing, and the server
recognizes a batch that it has already applied.
"""

from array import array
from collections.abc import Collection, Sequence
from contextlib import suppress
from heapq import merge

import msgspec

from faunadb.cli.cluster_client import ClusterClient, RequestRefused
from faunadb.cli.importer.report import typechecked_advice
from faunadb.fql.importing.messages import (
    CONSTRAINT_BUILDING,
    CREDENTIALS,
    PATH,
    AcceptedIds,
    AcceptedPage,
    BatchImport,
    BatchResult,
    Collisions,
    ComparedImport,
    SchemaImport,
    SchemaResult,
)
from faunadb.fql.wire.exports import DatabaseDefinition

COUNTED_PER_QUERY = 100_000
SAMPLED_PER_END = 100  # the documents with the lowest IDs, and as many with the highest
# `toArray` reads in batches, which is faster than `first`.
_COUNT = """let rest = (if (name == null) Credential else Collection(name)).all({ from: ID(from) })
let next = rest.drop(size).take(1).toArray().first()
if (next == null) [rest.count(), null] else [size, next?.id]"""
_SET_IF_UNSET = """let database = Database.byName(name)!
let setting = database.typechecked ?? database.update({ typechecked: wanted }).typechecked
setting == wanted"""

_CREATE_CHILD = "if (!Database.byName(fields.name).exists()) Database.create(fields).name"
_COUNT_MISSING = """let coll: Any = if (Collection.byName(name).exists()) Collection(name) else null
ids.where(id => coll == null || !coll.byId(id).exists()).length"""
_STORED_TYPES = """let coll: Any = if (Collection.byName(name).exists()) Collection(name) else null
let ends: Any = if (coll == null) [] else [coll.all(), coll.all().reverse()]
let types = row => fields.map(field => {
  let value: Any = row[field]
  if (value isa String) "String"
  else if (value isa Number) "Number"
  else if (value isa Boolean) "Boolean"
  else if (value isa Time) "Time"
  else if (value isa Date) "Date"
  else if (value isa Doc) "Ref<#{value.coll}>"
  else ""
})
ends.flatMap(set => set.take(size).map(doc => types(doc.data)).toArray()).distinct()"""


class Target(ClusterClient):
    """The database that is imported into."""

    advice = "Run the same command again to resume."
    retried_codes = frozenset({CONSTRAINT_BUILDING})

    @property
    def path(self) -> tuple[str, ...]:
        """The path from the secret's own database, which is empty for that database itself."""
        return self._connection.database

    def import_schema(self, request: SchemaImport) -> SchemaResult:
        return self.post_json(PATH, msgspec.json.encode(request), SchemaResult)

    def accepted_ids(self, collection: str, series: str) -> Sequence[int]:
        """Return the IDs that earlier batches of a series have accepted, in ascending order."""
        pages = []
        start: int | None = 0
        while start is not None:
            request = msgspec.json.encode(AcceptedIds(collection, series, start))
            page = self.post_json(PATH, request, AcceptedPage)
            pages.append(array("q", sorted(page.ids)))
            start = page.next_start
        return array("q", merge(*pages))

    def import_batch(self, batch: BatchImport, lines: Sequence[bytes]) -> BatchResult:
        body = b"\n".join([msgspec.json.encode(batch), *lines])
        return self.post_json(PATH, body, BatchResult)

    def collisions(self, batch: BatchImport, lines: Sequence[bytes]) -> Collisions:
        header = ComparedImport(**msgspec.structs.asdict(batch))
        return self.post_json(PATH, b"\n".join([msgspec.json.encode(header), *lines]), Collisions)

    def is_empty(self, collection: str) -> bool:
        return bool(self.query("Collection(name).all().isEmpty()", {"name": collection})["data"])

    def has_child(self, name: str) -> bool:
        return bool(self.query("Database.byName(name).exists()", {"name": name})["data"])

    def create_child(self, definition: DatabaseDefinition) -> None:
        """Create a child database, unless one has its name."""
        self.query(_CREATE_CHILD, {"fields": definition})

    def audience(self) -> str:
        """Return the audience that all access providers have, or "" if there are none."""
        return str(self.query("AccessProvider.all().first()?.audience ?? ''", {})["data"])

    def count_missing(self, collection: str, ids: set[int]) -> int:
        """Return how many of `ids` have no document. The collection need not exist."""
        arguments = {"name": collection, "ids": [*map(str, ids)]}
        return int(self.query(_COUNT_MISSING, arguments)["data"])

    def stored_types(self, collection: str, fields: Collection[str]) -> dict[str, set[str]]:
        """Return the types that each field has in a sample, if `--type` can name them."""
        arguments = {"name": collection, "fields": [*fields], "size": SAMPLED_PER_END}
        rows = self.query(_STORED_TYPES, arguments)["data"] if fields else []
        unnamed = {"", "Ref<Collection.Deleted>"}
        return {name: {row[at] for row in rows} - unnamed for at, name in enumerate(fields)}

    def count(self, collection: str) -> tuple[int, int]:
        """Return the number of documents, and the time of the last read in microseconds."""
        name = None if collection == CREDENTIALS else collection
        total = 0
        start = "0"
        read_us = 0
        while start is not None:
            arguments = {"name": name, "from": start, "size": COUNTED_PER_QUERY}
            response = self.query(_COUNT, arguments)
            (count, start), read_us = response["data"], response["txn_ts"]
            total += count
        return total, read_us

    def keep_typechecked(self, *, wanted: bool, is_dry_run: bool) -> list[str]:
        """Give the database the setting of the source, and return the warnings for the summary.

        A setting in the database's own definition was chosen for it, and is left as it is.
        """
        if self.query("Query.isEnvTypechecked()", {})["data"] == wanted:
            return []
        text = f"Type checking was {'on' if wanted else 'off'} in the exported database, "
        path = self.path
        if path and not is_dry_run:
            parent = self.in_database(path[:-1])
            with suppress(RequestRefused):
                if parent.query(_SET_IF_UNSET, {"name": path[-1], "wanted": wanted})["data"]:
                    return [f"{text}and now is in this one too."]
        return [f"{text}but is not in this one. {typechecked_advice(wanted=wanted)}"]
