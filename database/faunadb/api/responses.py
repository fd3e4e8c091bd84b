"""The bodies of answers: from outcomes to JSON, and from errors to status, here and only here.

Shapes: FQL.md §2. A query's answer carries `txn_ts`, `stats`, `summary`; a protocol error (the
request never reached the language) has only `error`.
"""

import msgspec

from faunadb.errors import (
    DeadlineExceeded,
    FaunaError,
    InvalidRequest,
    QueryError,
    Unauthorized,
    Unavailable,
)
from faunadb.fql.syntax.diagnostics import InvalidQuery
from faunadb.fql.syntax.error_summary import Source, summary
from faunadb.fql.wire.request_body import ValueInQueryRefused
from faunadb.fql.wire.tagged import Format, encode_error
from faunadb.model.codec import QueryResponse
from faunadb.node.query.request import Outcome

Headers = tuple[tuple[str, str], ...]
JSON_TYPE = ("content-type", "application/json;charset=utf-8")
JSON: Headers = (JSON_TYPE,)
_encode = msgspec.json.Encoder().encode
AGGRESSIVE_MS = 1000  # a query that had less did not have enough, says Fauna
_UNTIMED = b'"query_time_ms":0'
_EMPTY_STATS = (
    b'{"compute_ops":0,"read_ops":0,"write_ops":0,"query_time_ms":0,"contention_retries":0,'
    b'"storage_bytes_read":0,"storage_bytes_write":0,"rate_limits_hit":[]}'
)


class Response(msgspec.Struct, frozen=True):
    """One HTTP answer; the connection adds length and framing."""

    status: int
    body: bytes
    headers: Headers = JSON
    close: bool = False  # the connection cannot go on after this
    throttled: bool = False  # no request, or nobody's: its sender waits, and not who is beside him


def query_response(outcome: Outcome, form: Format, tags: str, took_ms: int = 0) -> Response:
    """Return the answer of `/query/1`, which says how long it took."""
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
    """Return what Fauna says to who gives a query less than a second, and why it was late here."""
    return DeadlineExceeded(
        f"Client set aggressive deadline: query needs {AGGRESSIVE_MS}, timed out within {took_ms}."
        f" {error}"
    )


def error_response(error: FaunaError, tags: str = "") -> Response:
    """Return the answer for a request that the language never saw."""
    headers = JSON
    if isinstance(error, Unauthorized):
        headers = (JSON_TYPE, ("www-authenticate", "Bearer"))
    elif isinstance(error, Unavailable) and error.retry_after_s is not None:
        headers = (JSON_TYPE, ("retry-after", str(max(1, round(error.retry_after_s)))))
    body: dict[str, object] = {"error": {"code": error.code, "message": str(error)}}
    if tags:
        body["query_tags"] = tags
    throttled = isinstance(error, InvalidRequest | Unauthorized)
    return Response(error.http_status, _encode(body), headers, throttled=throttled)


def protocol_error(status: int, code: str, message: str) -> Response:
    return Response(status, _encode({"error": {"code": code, "message": message}}))


def channel_error(status: int, text: str) -> Response:
    """Return the answer to broken HTTP; the connection ends with it."""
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
    """A query that failed before a transaction: it has no time of its own."""
    text = error.text if isinstance(error, ValueInQueryRefused) else None
    if text is None and isinstance(error, InvalidQuery):
        rendered = "\n".join(f"error: {diagnostic.message}" for diagnostic in error.diagnostics)
    else:
        rendered = summary(error, Source(text))
    body: dict[str, object] = {
        "error": msgspec.Raw(encode_error(error, form)),
        "summary": rendered,
        "stats": msgspec.Raw(_EMPTY_STATS),
    }
    if tags:
        body["query_tags"] = tags
    return Response(error.http_status, _encode(body))
