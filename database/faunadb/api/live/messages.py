"""The request body and the response lines of `/live/1`. See `docs/reference/live-api.md`."""

from collections.abc import Iterable
from typing import Annotated

import msgspec

from faunadb.errors import FaunaError
from faunadb.fql.wire.request_body import bad_body
from faunadb.model.codec import QueryResponse
from faunadb.node.requests import Outcome

REQUEST_BYTES_MAX = 1024 * 1024
SUBSCRIPTIONS_MAX = 100  # in one request
_SPLIT = "Split the subscriptions among several requests."
HEARTBEAT = b'{"type":"heartbeat"}\r\n'
_encode = msgspec.json.Encoder().encode


class _Body(msgspec.Struct):
    subscriptions: Annotated[list[msgspec.Raw], msgspec.Meta(min_length=1)]


class _Subscription(msgspec.Struct):
    id: Annotated[str, msgspec.Meta(min_length=1, max_length=64)]
    query: msgspec.Raw


def parse_subscriptions(body: bytes) -> dict[str, bytes]:
    """Return a body for `/query/1` for each subscription, by its ID. Raises `InvalidRequest`."""
    if len(body) > REQUEST_BYTES_MAX:
        raise bad_body(f"it has {len(body)} bytes, and the limit is {REQUEST_BYTES_MAX}. {_SPLIT}")
    found: dict[str, bytes] = {}
    try:
        subscriptions = msgspec.json.decode(body, type=_Body).subscriptions
        if (count := len(subscriptions)) > SUBSCRIPTIONS_MAX:
            raise bad_body(
                f"it has {count} subscriptions, and the limit is {SUBSCRIPTIONS_MAX}. {_SPLIT}"
            )
        for raw in subscriptions:
            name = msgspec.json.decode(raw, type=_Subscription).id
            if name in found:
                raise bad_body(f"two subscriptions have the ID {name!r}.")
            found[name] = bytes(raw)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise bad_body(
            f'{error}. Send {{"subscriptions": [{{"id": "a", "query": "..."}}]}}.'
        ) from None
    return found


def start_line(heartbeat_s: float) -> bytes:
    return b'{"type":"start","heartbeat_ms":%d}\r\n' % round(heartbeat_s * 1000)


def update_line(ts: int, results: Iterable[bytes]) -> bytes:
    """Return an update with entries from `data_entry` and `error_entry`."""
    return b'{"type":"update","txn_ts":%d,"results":[%b]}\r\n' % (ts, b",".join(results))


def error_line(error: FaunaError) -> bytes:
    return b'{"type":"error","status":%d,"error":%b}\r\n' % (error.http_status, _error(error))


def data_entry(name: str, data: bytes) -> bytes:
    return b'{"id":%b,"data":%b}' % (_encode(name), data)


def error_entry(name: str, outcome: Outcome) -> bytes:
    if isinstance(outcome, QueryResponse):
        error, summary = outcome.data, outcome.summary
    else:
        error, summary = _error(outcome), ""
    fields = _encode(name), outcome.http_status, error, _encode(summary)
    return b'{"id":%b,"status":%d,"error":%b,"summary":%b}' % fields


def _error(error: FaunaError) -> bytes:
    return _encode({"code": error.code, "message": str(error)})
