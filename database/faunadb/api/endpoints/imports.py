"""The `/import/1` and `/bulk/1` endpoints, which `fql/importing/` and `fql/bulk.py` evaluate."""

import msgspec

from faunadb.api.auth.failures import FailedAuthentications
from faunadb.api.headers import TIMEOUT_MS_DEFAULT
from faunadb.api.ports import Database
from faunadb.api.request import Request
from faunadb.api.responses import Respond, Response, contained, query_response
from faunadb.fql.wire.tagged import Format
from faunadb.model.codec import QueryResponse
from faunadb.node.requests import Bulk, Caller, Import, Outcome, Query


class _Counts(msgspec.Struct):
    """The part of a `BatchResult` that is counted. Other results have none of it."""

    imported: int = 0
    repeated: int = 0
    existing: int = 0
    expired: int = 0
    rejects: dict[int, msgspec.Raw] = {}


class ImportEndpoint:
    """Submits each batch, and counts the imported records in `totals`, by outcome."""

    def __init__(
        self, database: Database, failures: FailedAuthentications, timeout_ms_max: int
    ) -> None:
        self._failures = failures
        self._database, self._timeout_ms = database, min(TIMEOUT_MS_DEFAULT, timeout_ms_max)
        self.totals = dict.fromkeys(("imported", "skipped", "expired", "rejected"), 0)

    def handle(
        self, kind: type[Import | Bulk], request: Request, caller: Caller, respond: Respond
    ) -> None:
        query = Query(
            kind(request.body), caller=caller, timeout_ms=self._timeout_ms, source=request.source
        )

        def reply(outcome: Outcome) -> None:
            self._failures.count_denial(outcome, query.source)
            respond(self._response(outcome))

        request.cancel = self._database.submit(query, contained(respond, reply))

    def _response(self, outcome: Outcome) -> Response:
        """Return the result as the whole body, or an error in the format of `/query/1`."""
        if not isinstance(outcome, QueryResponse) or outcome.http_status >= 300:
            return query_response(outcome, Format.SIMPLE, "")
        counts = msgspec.json.decode(outcome.data, type=_Counts)
        self.totals["imported"] += counts.imported - counts.repeated
        self.totals["skipped"] += counts.existing + counts.repeated
        self.totals["expired"] += counts.expired
        self.totals["rejected"] += len(counts.rejects)
        return Response(outcome.http_status, outcome.data)
