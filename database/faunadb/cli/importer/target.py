"""The requests of an import to a cluster, with retries through failovers.

Every request is safe to repeat: a schema import only adds what is missing, and the server
recognizes a batch that it has already applied.
"""

from collections.abc import Sequence
from typing import Any

import msgspec

from faunadb.cli.cluster_client import ClusterClient
from faunadb.fql.importing.messages import (
    CREDENTIALS,
    PATH,
    BatchImport,
    BatchResult,
    SchemaImport,
    SchemaResult,
)

COUNTED_PER_QUERY = 100_000
_COUNT = """let rest = (if (name == null) Credential else Collection(name)).all({ from: ID(from) })
let next = rest.drop(size).first()
if (next == null) [rest.count(), null] else [size, next?.id]"""


class Target(ClusterClient):
    """The database that is imported into."""

    advice = "Run the same command again to resume."

    def import_schema(self, request: SchemaImport) -> SchemaResult:
        return self.post_json(PATH, msgspec.json.encode(request), SchemaResult)

    def import_batch(self, batch: BatchImport, lines: Sequence[bytes]) -> BatchResult:
        return self.post_json(PATH, b"\n".join([msgspec.json.encode(batch), *lines]), BatchResult)

    def count(self, collection: str) -> tuple[int, int]:
        """Return the number of documents, and the time of the last read in microseconds."""
        name = None if collection == CREDENTIALS else collection
        total, start, read_us = 0, "0", 0
        while start is not None:
            arguments = {"name": name, "from": start, "size": COUNTED_PER_QUERY}
            body = msgspec.json.encode({"query": _COUNT, "arguments": arguments})
            response = self.post_json("/query/1", body, dict[str, Any])
            (count, start), read_us = response["data"], response["txn_ts"]
            total += count
        return total, read_us
