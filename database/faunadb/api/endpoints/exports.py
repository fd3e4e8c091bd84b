"""The endpoints that `faunadb export` uses.

    POST /export/1/start    fixes a snapshot, and returns its schema, collections and children
    POST /export/1/page     returns documents of one collection as JSON Lines

The header `x-export-after` of a page is the `after` of the next request. The last page has none.
Fauna's own `/export/1/{id}`, which writes files on the server, is not supported.
"""

from http import HTTPStatus
from time import monotonic

import msgspec

from faunadb.api.auth.header import is_root_with_built_in_role
from faunadb.api.headers import TIMEOUT_MS_DEFAULT
from faunadb.api.ports import Audit
from faunadb.api.request import Request
from faunadb.api.responses import Response, error_response, protocol_error, query_response
from faunadb.errors import FaunaError, InvalidRequest, Unauthorized
from faunadb.fql.wire.exports import ExportDetails, ExportRequest
from faunadb.fql.wire.tagged import Format
from faunadb.node.requests import Caller, Export, Fql, Outcome, Query
from faunadb.node.tenants.audit_budget import AuditBudget

START_PATH = "/export/1/start"
PAGE_PATH = "/export/1/page"
AFTER_HEADER = "x-export-after"
_BODY_BYTES_MAX = 1024
_LINES_TYPE = ("content-type", "application/x-ndjson")
_UNSUPPORTED = protocol_error(
    400,
    "disabled_feature",
    "This server does not write exports itself. Run `faunadb export DESTINATION`, which writes a "
    "database to a folder or an object store.",
)


def refuse_export(_request: Request, caller: Caller) -> Query | Response:
    """Refuse Fauna's own export API. The query only verifies the secret."""
    if is_root_with_built_in_role(caller):
        return _UNSUPPORTED
    return Query(Fql(b'{"query":"null"}'), caller=caller)


def encode_export_refusal(_request: Request, outcome: Outcome) -> Response:
    is_valid = outcome.http_status == HTTPStatus.OK
    return _UNSUPPORTED if is_valid else query_response(outcome, Format.TAGGED, "")


def parse_export_request(path: str, body: bytes) -> ExportRequest:
    """Parse the body of a request to either endpoint. Raises `InvalidRequest`."""
    try:
        request = msgspec.json.decode(body[:_BODY_BYTES_MAX] or b"{}", type=ExportRequest)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise InvalidRequest(f"Invalid export request: {error}") from None
    if path == START_PATH:
        return ExportRequest(request.snapshot)
    if request.snapshot is None:
        raise InvalidRequest(f"Invalid export request: `snapshot` from {START_PATH} is missing")
    if request.collection is None:
        raise InvalidRequest("Invalid export request: `collection` is missing")
    return request


class ExportEndpoints:
    """Handles the two export endpoints, writes their audit entries and counts their documents.

    A page is withheld if its entry exceeds the audit budget of its database.
    """

    def __init__(self, audit: Audit, timeout_ms_max: int = TIMEOUT_MS_DEFAULT) -> None:
        self._timeout_ms = min(TIMEOUT_MS_DEFAULT, timeout_ms_max)
        self._audit = audit
        self.audit_budget = AuditBudget()
        self.documents_total = 0

    def handle(self, request: Request, caller: Caller) -> Query:
        export = Export(parse_export_request(request.path, request.body))
        return Query(export, caller, self._timeout_ms, source=request.source)

    def encode(self, request: Request, outcome: Outcome) -> Response:
        assert isinstance(request.query.kind, Export)
        return self.response(request.query.kind.request, outcome)

    def response(self, request: ExportRequest, outcome: Outcome) -> Response:
        if isinstance(outcome, FaunaError):
            return error_response(outcome)
        if outcome.http_status == HTTPStatus.UNAUTHORIZED:
            return error_response(Unauthorized("Access token required"))
        if outcome.http_status != HTTPStatus.OK:
            return Response(outcome.http_status, b'{"error":%b}' % outcome.data)
        details = msgspec.json.decode(outcome.stats, type=ExportDetails)
        if charge := details.audit_charge:
            if refusal := self.audit_budget.refusal(charge, monotonic()):
                return error_response(refusal)
            self.audit_budget.spend(charge, monotonic())
        if details.audit_action:
            self._audit(details.audit_action, details.audit_fields)
        if request.collection is None:
            return Response(200, outcome.data)
        self.documents_total += details.documents
        after = () if details.after is None else ((AFTER_HEADER, str(details.after)),)
        return Response(200, outcome.data, (_LINES_TYPE, *after))
