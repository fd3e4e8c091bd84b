"""The `/import/1` and `/bulk/1` endpoints, which `fql/importing/` and `fql/bulk.py` evaluate."""

import msgspec

from faunadb.api.headers import TIMEOUT_MS_DEFAULT
from faunadb.api.request import Request
from faunadb.api.responses import Response, query_response
from faunadb.fql.wire.bulk import SHARE_HEADER
from faunadb.fql.wire.tagged import Format
from faunadb.model.codec import QueryResponse
from faunadb.node.overload.pacer import Pacer
from faunadb.node.requests import Bulk, Caller, Import, Outcome, Query


class _Counts(msgspec.Struct):
    """The part of a `BatchResult` that is counted. Other results have none of it."""

    imported: int = 0
    repeated: int = 0
    existing: int = 0
    expired: int = 0
    rejects: dict[int, msgspec.Raw] = {}


class BatchEndpoint:
    """Handles each batch, and counts the imported records in `totals`, by outcome."""

    def __init__(self, timeout_ms_max: int, pacer: Pacer) -> None:
        self._pacer = pacer
        self._timeout_ms = min(TIMEOUT_MS_DEFAULT, timeout_ms_max)
        self.totals = dict.fromkeys(("imported", "skipped", "expired", "rejected"), 0)

    def handle(self, kind: type[Import | Bulk], request: Request, caller: Caller) -> Query:
        return Query(kind(request.body), caller, self._timeout_ms, source=request.source)

    def encode(self, _request: Request, outcome: Outcome) -> Response:
        """Return the result as the whole body, or an error in the format of `/query/1`."""
        if not isinstance(outcome, QueryResponse) or outcome.http_status >= 300:
            return query_response(outcome, Format.SIMPLE, "")
        counts = msgspec.json.decode(outcome.data, type=_Counts)
        self.totals["imported"] += counts.imported - counts.repeated
        self.totals["skipped"] += counts.existing + counts.repeated
        self.totals["expired"] += counts.expired
        self.totals["rejected"] += len(counts.rejects)
        return Response(outcome.http_status, outcome.data)

    def encode_bulk(self, request: Request, outcome: Outcome) -> Response:
        """Return the response of `encode`, with the share of the time that the run should use."""
        response = self.encode(request, outcome)
        share = SHARE_HEADER, f"{self._pacer.write_share:.2f}"
        return msgspec.structs.replace(response, headers=(*response.headers, share))
