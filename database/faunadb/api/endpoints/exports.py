"""Request parsing and responses for the endpoints that `faunadb export` uses.

    POST /export/1/start    fixes a snapshot, and returns its schema and its collections
    POST /export/1/page     returns documents of one collection as JSON Lines

The header `x-export-after` of a page is the `after` of the next request. The last page has none.
Fauna's own `/export/1/{id}`, which writes files on the server, is not supported.
"""

from http import HTTPStatus

import msgspec

from faunadb.api.ports import Audit
from faunadb.api.responses import Response, error_response
from faunadb.errors import FaunaError, InvalidRequest, Unauthorized
from faunadb.fql.wire.exports import ExportDetails, ExportRequest
from faunadb.node.requests import Outcome

START_PATH, PAGE_PATH = "/export/1/start", "/export/1/page"
AFTER_HEADER = "x-export-after"
_BODY_BYTES_MAX = 1024
_LINES_TYPE = ("content-type", "application/x-ndjson")


def parse_export_request(path: str, body: bytes) -> ExportRequest:
    """Parse the body of a request to either endpoint. Raises `InvalidRequest`."""
    if path == START_PATH:
        return ExportRequest()
    try:
        request = msgspec.json.decode(body[:_BODY_BYTES_MAX], type=ExportRequest)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise InvalidRequest(f"Invalid export request: {error}") from None
    if request.snapshot is None:
        raise InvalidRequest(f"Invalid export request: `snapshot` from {START_PATH} is missing")
    return request


class ExportResponses:
    """Converts outcomes to responses, writes their audit entries and counts their documents."""

    def __init__(self, audit: Audit) -> None:
        self._audit = audit
        self.documents_total = 0

    def response(self, request: ExportRequest, outcome: Outcome) -> Response:
        if isinstance(outcome, FaunaError):
            return error_response(outcome)
        if outcome.http_status == HTTPStatus.UNAUTHORIZED:
            return error_response(Unauthorized("Access token required"))
        if outcome.http_status != HTTPStatus.OK:
            return Response(outcome.http_status, b'{"error":%b}' % outcome.data)
        details = msgspec.json.decode(outcome.stats, type=ExportDetails)
        if details.audit_action:
            self._audit(details.audit_action, details.audit_fields)
        if request.snapshot is None:
            return Response(200, outcome.data)
        self.documents_total += details.documents
        after = () if details.after is None else ((AFTER_HEADER, str(details.after)),)
        return Response(200, outcome.data, (_LINES_TYPE, *after))
