"""The responses of `/import/1`. Its requests are evaluated by `fql/importing/`."""

import msgspec

from faunadb.api.responses import Response, query_response
from faunadb.fql.wire.tagged import Format
from faunadb.model.codec import QueryResponse
from faunadb.node.requests import Outcome


class _Counts(msgspec.Struct):
    """The part of a `BatchResult` that is counted. The result of a schema import has none of it."""

    imported: int = 0
    repeated: int = 0
    existing: int = 0
    expired: int = 0
    rejects: dict[int, msgspec.Raw] = {}


class ImportResponses:
    """Builds the responses, and counts the records that they report in `totals`, by outcome."""

    def __init__(self) -> None:
        self.totals = dict.fromkeys(("imported", "skipped", "expired", "rejected"), 0)

    def response(self, outcome: Outcome) -> Response:
        """Return the result as the whole body, or an error in the format of `/query/1`."""
        if not isinstance(outcome, QueryResponse) or outcome.http_status >= 300:
            return query_response(outcome, Format.SIMPLE, "")
        counts = msgspec.json.decode(outcome.data, type=_Counts)
        self.totals["imported"] += counts.imported - counts.repeated
        self.totals["skipped"] += counts.existing + counts.repeated
        self.totals["expired"] += counts.expired
        self.totals["rejected"] += len(counts.rejects)
        return Response(outcome.http_status, outcome.data)
