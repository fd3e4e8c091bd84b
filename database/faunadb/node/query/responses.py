"""x"""

import msgspec

from faunadb.errors import QueryError, Unauthorized
from faunadb.fql.wire.tagged import Format, encode_error, fill_transaction_time
from faunadb.model.codec import QueryResponse

_json = msgspec.json.Encoder().encode


class Stats(msgspec.Struct):
    """What an answer tells about its cost; field names are Fauna's.

    How long it took is known when it is sent, to whoever has a clock.
    """

    compute_ops: int
    read_ops: int
    write_ops: int
    query_time_ms: int = 0
    contention_retries: int = 0
    storage_bytes_read: int = 0
    storage_bytes_write: int = 0
    rate_limits_hit: tuple[str, ...] = ()


def error_response(
    error: QueryError,
    summary_text: str,
    form: Format,
    schema_version: int,
    stats: Stats | None = None,
) -> QueryResponse:
    """Return the answer that an error of a query is; `summary_text` is its summary."""
    return QueryResponse(
        error.http_status,
        encode_error(error, form),
        summary_text,
        0,
        schema_version,
        _json(stats or Stats(0, 0, 0)),
    )


def unauthorized_response(error: Unauthorized) -> QueryResponse:
    body = _json({"code": error.code, "message": str(error)})
    return QueryResponse(error.http_status, body, "", 0, 0)


def fill_txn_time(answer: QueryResponse, ts: int) -> QueryResponse:
    """Put the time of the transaction into an answer."""
    return msgspec.structs.replace(answer, data=fill_transaction_time(answer.data, ts), txn_ts=ts)
