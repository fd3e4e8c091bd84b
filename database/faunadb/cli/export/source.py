"""The requests of an export. Each is a read that any member can answer."""

from collections.abc import Iterator
from http import HTTPStatus

import httpx
import msgspec

from faunadb.api.endpoints.exports import AFTER_HEADER, PAGE_PATH, START_PATH
from faunadb.cli.cluster_client import ClusterClient, RequestRefused
from faunadb.fql.wire.exports import (
    LAST_ID,
    ExportedChild,
    ExportRequest,
    ExportSnapshot,
    ExportStart,
)
from faunadb.model.limits import DISABLED

_MODE = "Database.byName(name)?.mode"


class ExportSource(ClusterClient):
    """The database that is exported. Methods raise `RequestFailed`."""

    def start(self, snapshot: ExportSnapshot | None) -> ExportStart:
        """Return the schema and the collections at `snapshot`, or fix a new point in time."""
        request = msgspec.json.encode({"snapshot": snapshot})
        return self.post_json(START_PATH, request, ExportStart)

    def start_child(self, child: ExportedChild) -> ExportStart | None:
        """Return the start of a child, or None if it is disabled and the secret is a key."""
        name = child.definition.name
        try:
            return self.child(name).start(child.snapshot)
        except RequestRefused as error:
            is_rejected = error.status == HTTPStatus.UNAUTHORIZED
            if is_rejected and self.query(_MODE, {"name": name})["data"] == DISABLED:
                return None
            raise

    def pages(
        self, snapshot: ExportSnapshot, collection: int, after: int | None = None
    ) -> Iterator[bytes]:
        """Yield the documents with IDs above `after` as blocks of complete lines, in ID order."""

        def page(after: int | None) -> httpx.Response:
            request = ExportRequest(snapshot, collection, after)
            return self.post(PAGE_PATH, msgspec.json.encode(request))

        response = page(after)
        yield response.content
        while AFTER_HEADER in response.headers:
            response = page(int(response.headers[AFTER_HEADER]))
            yield response.content
        page(LAST_ID)  # fails if history was removed while the last page was being read
