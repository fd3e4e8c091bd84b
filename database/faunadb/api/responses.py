"""The HTTP response types, and the conversion of outcomes and errors to Fauna's JSON format.

The response to an evaluated query includes `txn_ts`, `stats` and `summary`. A protocol error, where
the request never reached the query engine, includes only `error` and any query tags.
"""

from collections.abc import Mapping
from math import ceil
from typing import Protocol

import msgspec

from faunadb.errors import (
    DeadlineExceeded,
    FaunaError,
    InvalidRequest,
    OutcomeUnknown,
    QueryError,
    RateLimited,
    TooManyWrongPasswords,
    Unauthorized,
    Unavailable,
)
from faunadb.fql.syntax.diagnostics import InvalidQuery
from faunadb.fql.syntax.error_summary import SourceText, summary
from faunadb.fql.wire.request_body import InvalidTemplateValue
from faunadb.fql.wire.tagged import Format, encode_error
from faunadb.model.codec import QueryResponse
from faunadb.node.requests import Outcome
from faunadb.text import MESSAGE

Headers = tuple[tuple[str, str], ...]
JSON_TYPE = ("content-type", "application/json;charset=utf-8")
_UNBUFFERED = ("x-accel-buffering", "no")  # Otherwise nginx holds back the events of a stream.
JSON: Headers = (JSON_TYPE,)
LEADER_WEIGHT_HEADER = "x-fauna-leader-weight"  # see `node/overload/balancing.py`
_encode = msgspec.json.Encoder().encode
AGGRESSIVE_MS = 1000  # Fauna calls a shorter timeout an "aggressive deadline"
_UNTIMED = b'"query_time_ms":0'
_EMPTY_STATS = (
    b'{"compute_ops":0,"read_ops":0,"write_ops":0,"query_time_ms":0,"contention_retries":0,'
    b'"storage_bytes_read":0,"storage_bytes_write":0,"rate_limits_hit":[]}'
)
INTERNAL_ERROR = (
    "internal_error",
    "The request failed because of an internal error. See the member's log.",
)


class Response(msgspec.Struct, frozen=True):
    """A complete HTTP response. The connection adds the length and the framing."""

    status: int
    body: bytes
    headers: Headers = JSON
    close: bool = False  # close the connection after sending
    # Delay sending, so that a client looping on invalid requests cannot starve the others.
    throttled: bool = False


class Sink(Protocol):
    """The output of one stream, independent of the HTTP version."""

    @property
    def full(self) -> bool:
        """Whether the client is behind. `StreamProducer.drained` is called when it catches up."""
        ...

    def write(self, data: bytes) -> None: ...

    def end(self) -> None:
        """End the response normally."""
        ...

    def abort(self) -> None:
        """Abort the response, so that the client sees an interruption."""
        ...


class StreamProducer(Protocol):
    """The callbacks from a connection to the stream whose response it carries."""

    @property
    def id(self) -> str: ...

    def begin(self, sink: Sink) -> None:
        """Start writing to `sink`. The response headers have been sent."""
        ...

    def drained(self) -> None:
        """Resume writing, because the client has read the pending output."""
        ...

    def lost(self) -> None:
        """Release the stream, because the client has disconnected."""
        ...


class StreamingResponse(msgspec.Struct, frozen=True):
    """An open-ended response. The connection sends the headers and then calls `stream.begin`."""

    stream: StreamProducer
    more_headers: Headers = ()

    @property
    def headers(self) -> Headers:
        return (JSON_TYPE, _UNBUFFERED, ("x-fauna-stream-id", self.stream.id), *self.more_headers)


AnyResponse = Response | StreamingResponse


def query_response(outcome: Outcome, form: Format, tags: str, took_ms: int = 0) -> Response:
    """Return the `/query/1` response. `took_ms` is reported as `query_time_ms`."""
    if isinstance(outcome, QueryResponse):
        if outcome.http_status == Unauthorized.http_status:
            return error_response(Unauthorized("Access token required"), tags)
        return _answer_response(outcome, tags, took_ms)
    match outcome:
        case QueryError():
            return _query_error_response(outcome, form, tags)
        case DeadlineExceeded() if 0 < took_ms < AGGRESSIVE_MS:
            return error_response(_aggressive_deadline_error(outcome, took_ms), tags)
        case FaunaError():
            return error_response(outcome, tags)


def _aggressive_deadline_error(error: DeadlineExceeded, took_ms: int) -> DeadlineExceeded:
    """Prefix a timeout error with Fauna's message for timeouts under one second."""
    return DeadlineExceeded(
        f"Client set aggressive deadline: query needs {AGGRESSIVE_MS}, timed out within {took_ms}."
        f" {error}"
    )


def error_response(error: FaunaError, tags: str = "") -> Response:
    """Return the response for an error that is not the result of evaluating a query."""
    headers = error_headers(error)
    body: dict[str, object] = {"error": {"code": error.code, "message": str(error)}}
    if tags:
        body["query_tags"] = tags
    throttled = isinstance(error, InvalidRequest | RateLimited)
    return Response(error.http_status, _encode(body), headers, throttled=throttled)


def refusal_for(headers: Mapping[str, str], refusal: Response) -> Response:
    """Return a 429 response, or 503 in its place if the request's `headers` mark a retry.

    Status 429 means that nothing was applied, but an earlier attempt may have been (safety rule 43
    in `docs/internals/safety.md`). `TooManyWrongPasswords` keeps its code, so that the client stops
    retrying.
    """
    if "x-fauna-request-id" not in headers or headers.get("x-fauna-request-attempt") == "1":
        return refusal
    body = msgspec.json.decode(refusal.body)
    error = body.get("error", {})  # The legacy API has another format.
    reason = error.get("message", "")
    is_final = error.get("code") == TooManyWrongPasswords.code
    advice = "Check that before you retry." if is_final else "Retry with the same request ID."
    body["error"] = {
        "code": TooManyWrongPasswords.code if is_final else OutcomeUnknown.code,
        "message": "The outcome is unknown, because an earlier attempt may have been applied. "
        f'{advice} This attempt was refused with: "{reason}"',
    }
    return msgspec.structs.replace(refusal, status=OutcomeUnknown.http_status, body=_encode(body))


def error_headers(error: Exception) -> Headers:
    if isinstance(error, Unauthorized):
        return JSON_TYPE, ("www-authenticate", "Bearer")
    if isinstance(error, Unavailable) and error.retry_after_s is not None:
        return JSON_TYPE, ("retry-after", str(max(1, ceil(error.retry_after_s))))
    return JSON


def protocol_error(status: int, code: str, message: str) -> Response:
    return Response(status, _encode({"error": {"code": code, "message": message}}))


def channel_error(status: int, text: str) -> Response:
    """Return the response to an HTTP-level error. The connection is closed after it."""
    return Response(status, _encode({"error": text}), close=True)


def _answer_response(answer: QueryResponse, tags: str, took_ms: int) -> Response:
    name = b"data" if answer.http_status == 200 else b"error"
    stats = _EMPTY_STATS if answer.stats == b"{}" else answer.stats
    extra_fields = b',"static_type":' + _encode(answer.static_type) if answer.static_type else b""
    if tags:
        extra_fields += b',"query_tags":' + _encode(tags)
    body = b'{"%b":%b,"summary":%b,"txn_ts":%d,"stats":%b,"schema_version":%d%b}' % (
        name,
        answer.data,
        _encode(answer.summary),
        answer.txn_ts,
        stats.replace(_UNTIMED, b'"query_time_ms":%d' % took_ms),
        answer.schema_version,
        extra_fields,
    )
    return Response(answer.http_status, body)


def _query_error_response(error: QueryError, form: Format, tags: str) -> Response:
    """Return the response for a query that failed before its transaction, without `txn_ts`."""
    text = error.text if isinstance(error, InvalidTemplateValue) else None
    if text is None and isinstance(error, InvalidQuery):
        rendered = MESSAGE.join("\n", (f"error: {each.message}" for each in error.diagnostics))
    else:
        rendered = summary(error, SourceText(text))
    body: dict[str, object] = {
        "error": msgspec.Raw(encode_error(error, form)),
        "summary": rendered,
        "stats": msgspec.Raw(_EMPTY_STATS),
    }
    if tags:
        body["query_tags"] = tags
    return Response(error.http_status, _encode(body))
