"""The endpoints that `faunadb export` uses.

    POST /export/1/start    fixes a snapshot, and returns its schema and its collections
    POST /export/1/page     returns documents of one collection as JSON Lines

The header `x-export-after` of a page is the `after` of the next request. The last page has none.
Fauna's own `/export/1/{id}`, which writes files on the server, is not supported.
"""

from http import HTTPStatus
from time import monotonic

import msgspec

from faunadb.api.auth.failures import FailedAuthentications
from faunadb.api.auth.header import verify_caller
from faunadb.api.headers import TIMEOUT_MS_DEFAULT
from faunadb.api.ports import Audit, Database
from faunadb.api.request import Request
from faunadb.api.responses import (
    Respond,
    Response,
    contained,
    error_response,
    protocol_error,
    query_response,
)
from faunadb.errors import FaunaError, InvalidRequest, Unauthorized
from faunadb.fql.wire.exports import ExportDetails, ExportRequest
from faunadb.fql.wire.tagged import Format
from faunadb.node.requests import Caller, Export, Outcome, Query
from faunadb.node.tenants.audit_budget import AuditBudget

START_PATH, PAGE_PATH = "/export/1/start", "/export/1/page"
AFTER_HEADER = "x-export-after"
_BODY_BYTES_MAX = 1024
_LINES_TYPE = ("content-type", "application/x-ndjson")
_UNSUPPORTED = protocol_error(
    400,
    "disabled_feature",
    "This server does not write exports itself. Run `faunadb export DESTINATION`, which writes a "
    "database to a folder or an object store.",
)


class ExportEndpoints:
    """Handles the two export endpoints, and refuses Fauna's own."""

    def __init__(
        self,
        database: Database,
        responses: "ExportResponses",
        failures: FailedAuthentications,
        timeout_ms_max: int,
    ) -> None:
        self._database, self._responses, self._failures = database, responses, failures
        self._timeout_ms = min(TIMEOUT_MS_DEFAULT, timeout_ms_max)

    def handle(self, request: Request, caller: Caller, respond: Respond) -> None:
        export = parse_export_request(request.path, request.body)
        query = Query(
            Export(export), caller=caller, timeout_ms=self._timeout_ms, source=request.source
        )

        def reply(outcome: Outcome) -> None:
            self._failures.count_denial(outcome, query.source)
            respond(self._responses.response(export, outcome))

        request.cancel = self._database.submit(query, contained(respond, reply))

    def refuse(self, _request: Request, caller: Caller, respond: Respond) -> None:
        """Respond with `disabled_feature` if the secret is valid, and with its error otherwise."""

        def on_verified(failure: Outcome | None) -> None:
            respond(_UNSUPPORTED if failure is None else query_response(failure, Format.TAGGED, ""))

        verify_caller(self._database, caller, on_verified)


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
    """Converts outcomes to responses, writes their audit entries and counts their documents.

    A page is withheld if its entry exceeds the audit budget of its database.
    """

    def __init__(self, audit: Audit) -> None:
        self._audit, self.audit_budget = audit, AuditBudget()
        self.documents_total = 0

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
        if request.snapshot is None:
            return Response(200, outcome.data)
        self.documents_total += details.documents
        after = () if details.after is None else ((AFTER_HEADER, str(details.after)),)
        return Response(200, outcome.data, (_LINES_TYPE, *after))
