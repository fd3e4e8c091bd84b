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
from faunadb.model.codec import Answer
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
    waits: bool = False  # no request, or nobody's: its sender waits, and not who is beside him


def query_response(outcome: Outcome, form: Format, tags: str, took_ms: int = 0) -> Response:
    """Return the answer of `/query/1`, which says how long it took."""
    if isinstance(outcome, Answer):
        if outcome.http_status == Unauthorized.http_status:
            return refusal(Unauthorized("Access token required"), tags)
        return _answered(outcome, tags, took_ms)
    match outcome:
        case QueryError():
            return _failed(outcome, form, tags)
        case DeadlineExceeded() if 0 < took_ms < AGGRESSIVE_MS:
            return refusal(_aggressive(outcome, took_ms), tags)
        case FaunaError():
            return refusal(outcome, tags)


def _aggressive(late: DeadlineExceeded, took_ms: int) -> DeadlineExceeded:
    """Return what Fauna says to who gives a query less than a second, and why it was late here."""
    return DeadlineExceeded(
        f"Client set aggressive deadline: query needs {AGGRESSIVE_MS}, timed out within {took_ms}."
        f" {late}"
    )


def refusal(error: FaunaError, tags: str = "") -> Response:
    """Return the answer for a request that the language never saw."""
    headers = JSON
    if isinstance(error, Unauthorized):
        headers = (JSON_TYPE, ("www-authenticate", "Bearer"))
    elif isinstance(error, Unavailable) and error.retry_after_s is not None:
        headers = (JSON_TYPE, ("retry-after", str(max(1, round(error.retry_after_s)))))
    body: dict[str, object] = {"error": {"code": error.code, "message": str(error)}}
    if tags:
        body["query_tags"] = tags
    waits = isinstance(error, InvalidRequest | Unauthorized)
    return Response(error.http_status, _encode(body), headers, waits=waits)


def protocol_error(status: int, code: str, message: str) -> Response:
    return Response(status, _encode({"error": {"code": code, "message": message}}))


def channel_error(status: int, text: str) -> Response:
    """Return the answer to broken HTTP; the connection ends with it."""
    return Response(status, _encode({"error": text}), close=True)


def _answered(answer: Answer, tags: str, took_ms: int) -> Response:
    name = b"data" if answer.http_status == 200 else b"error"
    stats = _EMPTY_STATS if answer.stats == b"{}" else answer.stats
    more = b',"static_type":' + _encode(answer.static_type) if answer.static_type else b""
    if tags:
        more += b',"query_tags":' + _encode(tags)
    body = b'{"%b":%b,"summary":%b,"txn_ts":%d,"stats":%b,"schema_version":%d%b}' % (
        name,
        answer.data,
        _encode(answer.summary),
        answer.txn_ts,
        stats.replace(_UNTIMED, b'"query_time_ms":%d' % took_ms),
        answer.schema_version,
        more,
    )
    return Response(answer.http_status, body)


def _failed(error: QueryError, form: Format, tags: str) -> Response:
    """A query that failed before a transaction: it has no time of its own."""
    text = error.text if isinstance(error, ValueInQueryRefused) else None
    if text is None and isinstance(error, InvalidQuery):
        drawn = "\n".join(f"error: {problem.message}" for problem in error.diagnostics)
    else:
        drawn = summary(error, Source(text))
    body: dict[str, object] = {
        "error": msgspec.Raw(encode_error(error, form)),
        "summary": drawn,
        "stats": msgspec.Raw(_EMPTY_STATS),
    }
    if tags:
        body["query_tags"] = tags
    return Response(error.http_status, _encode(body))
