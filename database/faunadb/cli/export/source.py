"""The requests of an export. Each is a read that any member can answer."""

from collections.abc import Iterator

import httpx
import msgspec

from faunadb.api.endpoints.exports import AFTER_HEADER, PAGE_PATH, START_PATH
from faunadb.cli.cluster_client import ClusterClient
from faunadb.fql.wire.exports import LAST_ID, ExportRequest, ExportSnapshot, ExportStart


class ExportSource(ClusterClient):
    """The database that is exported. Methods raise `RequestFailed`."""

    def start(self) -> ExportStart:
        """Fix the point in time, and return the schema and the collections at that time."""
        return self.post_json(START_PATH, b"", ExportStart)

    def pages(self, snapshot: ExportSnapshot, collection: int) -> Iterator[bytes]:
        """Yield the documents of a collection as blocks of complete lines, in ID order."""

        def page(after: int | None) -> httpx.Response:
            request = ExportRequest(snapshot, collection, after)
            return self.post(PAGE_PATH, msgspec.json.encode(request))

        response = page(None)
        yield response.content
        while AFTER_HEADER in response.headers:
            response = page(int(response.headers[AFTER_HEADER]))
            yield response.content
        page(LAST_ID)  # fails if history was removed while the last page was being read
