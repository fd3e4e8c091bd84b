"""Helpers that build query responses: statistics, errors and the transaction time."""

import msgspec

from faunadb.errors import Forbidden, QueryError, ReadOnlyDatabase, Unauthorized
from faunadb.fql import evaluate
from faunadb.fql.wire.plans import Access
from faunadb.fql.wire.tagged import CheckText, Format, encode_error, fill_transaction_time
from faunadb.model.codec import QueryResponse

_json = msgspec.json.Encoder().encode


class Stats(msgspec.Struct):
    """The cost of a query, with the field names of Fauna's protocol.

    `query_time_ms` stays 0 here, because evaluation has no clock. It is set when the response is
    sent.
    """

    compute_ops: int
    read_ops: int
    write_ops: int
    query_time_ms: int = 0
    contention_retries: int = 0
    storage_bytes_read: int = 0
    storage_bytes_write: int = 0
    rate_limits_hit: tuple[str, ...] = ()
    plans: tuple[Access, ...] | msgspec.UnsetType = msgspec.UNSET  # Only with `x-explain`.


def response_stats(cost: evaluate.Stats, *, has_failed: bool) -> Stats:
    """Return the statistics of an evaluation. One that has failed wrote nothing."""
    return Stats(
        cost.compute_ops,
        cost.read_ops,
        0 if has_failed else cost.write_ops,
        storage_bytes_read=cost.bytes_read,
        storage_bytes_write=0 if has_failed else cost.bytes_written,
        plans=msgspec.UNSET if cost.accesses is None else cost.accesses,
    )


def error_response(
    error: QueryError,
    summary_text: str,
    form: Format,
    schema_version: int,
    stats: Stats | None = None,
    *,
    check_text: CheckText = None,
) -> QueryResponse:
    """Return the response for an FQL error. `stats` defaults to all zeros."""
    return QueryResponse(
        error.http_status,
        encode_error(error, form, check_text),
        summary_text,
        0,
        schema_version,
        _json(stats or Stats(0, 0, 0)),
    )


def unauthorized_response(error: Unauthorized) -> QueryResponse:
    """Return the response for a failed authentication."""
    body = _json({"code": error.code, "message": str(error)})
    return QueryResponse(error.http_status, body, "", 0, 0)


def forbidden_response(message: str, schema_version: int) -> QueryResponse:
    """Return the response to a caller whose role does not allow its kind of request."""
    data = msgspec.json.encode({"code": Forbidden.code, "message": message})
    return QueryResponse(Forbidden.http_status, data, "", 0, schema_version)


def read_only_response(mode: str, discarded: QueryResponse) -> QueryResponse:
    """Return the refusal that replaces the response of a write."""
    message = (
        f"The write was not applied, because the database or an ancestor has the mode `{mode}`. "
        "Ask an administrator of its parent database to remove the mode."
    )
    return QueryResponse(
        ReadOnlyDatabase.http_status,
        msgspec.json.encode({"code": ReadOnlyDatabase.code, "message": message}),
        "",
        0,
        discarded.schema_version,
        password_checks=discarded.password_checks,
    )


def fill_txn_time(response: QueryResponse, ts: int) -> QueryResponse:
    """Return `response` with `txn_ts` and all transaction time placeholders set to `ts`."""
    return msgspec.structs.replace(
        response, data=fill_transaction_time(response.data, ts), txn_ts=ts
    )
