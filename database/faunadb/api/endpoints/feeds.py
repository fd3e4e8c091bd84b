"""The `/feed/1` endpoint, and the request parsing that it shares with `/stream/1`.

The error messages match those of Fauna v10, where they end with a period for feeds but not for
streams.
"""

from http import HTTPStatus

import msgspec

from faunadb.api.headers import Options, read_feed_options
from faunadb.api.request import Request
from faunadb.api.responses import Response, error_response
from faunadb.errors import FaunaError, InvalidRequest, Malformed, Unauthorized
from faunadb.fql.wire.event_cursors import decode_position
from faunadb.fql.wire.request_body import check_nesting
from faunadb.model.codec import QueryResponse
from faunadb.node.requests import Caller, FeedRequest, Outcome, Query
from faunadb.store.history.changes import ORDINAL_MAX

PAGE_SIZE = 16
PAGE_SIZE_MAX = 16_000
_TIME_MAX = 2**63 - 1


class _Body(msgspec.Struct):
    token: str
    page_size: int = PAGE_SIZE
    start_ts: int | None = None
    cursor: str | None = None


def page_query(request: Request, caller: Caller) -> Query:
    """Return the query for one page of the events of an event source."""
    return feed_query(request.body, read_feed_options(request.headers), caller)


def feed_query(body: bytes, options: Options, caller: Caller) -> Query:
    """Parse a `/feed/1` body into a query for one page of events. Raises `InvalidRequest`."""
    request = _decode(body)
    if request.page_size <= 0:
        raise _invalid_body("page size must be greater than zero.")
    if request.page_size > PAGE_SIZE_MAX:
        raise _invalid_body(f"page size can not be greater than {PAGE_SIZE_MAX}.")
    start = _start(request, ".", 0)
    return _query(FeedRequest(request.token, request.page_size, start), options, caller)


def stream_query(body: bytes, options: Options, caller: Caller) -> Query:
    """Parse a `/stream/1` body into a query that opens the stream. Raises `InvalidRequest`."""
    request = _decode(body)
    start = _start(request, "", ORDINAL_MAX)
    return _query(FeedRequest(request.token, 0, start, stream=True), options, caller)


def feed_response(outcome: Outcome) -> Response:
    """Convert an outcome to a `/feed/1` response, or to the error response of `/stream/1`."""
    match outcome:
        case QueryResponse(http_status=HTTPStatus.OK):
            return Response(200, outcome.data)
        case FaunaError() if not isinstance(outcome, Unauthorized):
            return error_response(outcome)
    return error_response(Unauthorized("Invalid token, unable to authenticate request"))


def _query(request: FeedRequest, options: Options, caller: Caller) -> Query:
    return Query(
        request, caller=caller, timeout_ms=options.timeout_ms, last_txn_ts=options.last_txn_ts
    )


def _decode(body: bytes) -> _Body:
    if not body:
        raise InvalidRequest("No request body provided")
    check_nesting(body)
    try:
        request = msgspec.json.decode(body, type=_Body)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise _invalid_body(str(error)) from None
    if request.start_ts is not None and not 0 <= request.start_ts <= _TIME_MAX:
        raise _invalid_body("`start_ts` is not a time")
    return request


def _start(request: _Body, dot: str, ordinal: int) -> tuple[int, int] | None:
    """Return the requested start as (timestamp, ordinal), or None if there is none.

    `ordinal` is combined with `start_ts`. `dot` is appended to error messages.
    """
    if request.start_ts is not None and request.cursor is not None:
        raise _invalid_body(f"can not provide both `start_ts` and `cursor`{dot}")
    if request.start_ts is not None:
        return request.start_ts, ordinal
    if request.cursor is None:
        return None
    try:
        return decode_position(request.cursor)
    except Malformed:
        raise _invalid_body(f"invalid event cursor provided{dot}") from None


def _invalid_body(reason: str) -> InvalidRequest:
    return InvalidRequest(f"Invalid request body: {reason}")
