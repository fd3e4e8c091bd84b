"""The `/activity/1` endpoint, an extension that reports and cancels the queries of all members."""

import msgspec

from faunadb.api.ports import Audit, Database
from faunadb.api.request import Request
from faunadb.api.responses import Response
from faunadb.errors import InvalidRequest
from faunadb.model.audit import Actor
from faunadb.node.activity.models import Activity, ActivityRequest, CancelRequest
from faunadb.node.requests import Caller

BODY_BYTES_MAX = 512
_decoder: msgspec.json.Decoder[ActivityRequest] = msgspec.json.Decoder(ActivityRequest)


def parse_activity_request(body: bytes) -> ActivityRequest:
    """Decode a request's body. Raises `InvalidRequest`."""
    try:
        return _decoder.decode(body[:BODY_BYTES_MAX])
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise InvalidRequest(f"Invalid request body: {error}") from None


def _administrator(caller: Caller) -> Actor:
    """Describe a caller that was allowed to cancel, and so has the root secret or an admin key."""
    key = caller.claim
    return Actor("key", str(key.id), "admin", caller.requested_role) if key else Actor("root")


class ActivityEndpoint:
    """Decodes a request, and writes a cancellation that found a query to the audit log."""

    def __init__(self, database: Database, audit: Audit) -> None:
        self._database = database
        self._audit = audit

    def handle(self, request: Request, caller: Caller) -> None:
        action = parse_activity_request(request.body)
        source = request.source

        def reply(_: Request, activity: Activity) -> Response:
            if isinstance(action, CancelRequest) and (count := activity.count):
                origin = {"actor": msgspec.to_builtins(_administrator(caller)), "source": source}
                self._audit("query.cancel", {**origin, "name": action.id, "count": count})
            return Response(200, msgspec.json.encode(activity))

        self._database.activity(caller, action, request.then(reply))
