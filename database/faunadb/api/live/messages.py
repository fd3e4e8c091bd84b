"""The request bodies and the response lines of `/live/1`. See `docs/reference/http-api.md`."""

import re
from collections.abc import Collection, Iterable
from typing import Annotated

import msgspec

from faunadb.errors import FaunaError
from faunadb.fql.wire.request_body import bad_body
from faunadb.node.requests import LiveResult, Outcome

REQUEST_BYTES_MAX = 1024 * 1024
SUBSCRIPTIONS_MAX = 1000  # in one request
_SPLIT = "Split the subscriptions among several requests."
HEARTBEAT = b'{"type":"heartbeat"}\r\n'
_EMPTY_ARRAY = re.compile(rb"\[\s*+\]")
_encode = msgspec.json.Encoder().encode
# The decoder skips the elements beyond the fields of this type, so a long array is cheap to refuse.
_FirstElements = msgspec.defstruct(
    "_FirstElements",
    [(f"element_{n}", msgspec.Raw, msgspec.Raw()) for n in range(SUBSCRIPTIONS_MAX + 1)],
    array_like=True,
)


class Opening(msgspec.Struct):
    """The body of `/live/1`."""

    subscriptions: msgspec.Raw
    recover: bool = False

    def __post_init__(self) -> None:
        if _EMPTY_ARRAY.match(memoryview(self.subscriptions)):
            raise ValueError("`subscriptions` must have a length >= 1")


class Change(msgspec.Struct):
    """The body of `/live/1/change`."""

    session: str
    revision: int
    add: msgspec.Raw = msgspec.Raw(b"[]")
    remove: msgspec.Raw = msgspec.Raw(b"[]")


class _Subscription(msgspec.Struct):
    id: Annotated[str, msgspec.Meta(min_length=1, max_length=64)]
    query: msgspec.Raw


def parse[T](body: bytes | msgspec.Raw, kind: type[T]) -> T:
    """Decode a body, or a part of one. Raises `InvalidRequest`."""
    check_limits([body])
    try:
        return msgspec.json.decode(body, type=kind)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        example = '{"subscriptions": [{"id": "a", "query": "..."}]}'
        advice = "" if kind in (Change, str) else f" Send {example}."
        raise bad_body(f"{error}.{advice}") from None


def _elements(array: msgspec.Raw) -> list[msgspec.Raw]:
    elements = list(filter(None, msgspec.structs.astuple(parse(array, _FirstElements))))
    check_limits(elements)
    return elements


def parse_ids(ids: msgspec.Raw) -> frozenset[str]:
    """Decode an array of subscription IDs. Raises `InvalidRequest`."""
    return frozenset(parse(raw, str) for raw in _elements(ids))


def parse_subscriptions(subscriptions: msgspec.Raw) -> dict[str, bytes]:
    """Return a body for `/query/1` for each subscription, by its ID. Raises `InvalidRequest`."""
    found: dict[str, bytes] = {}
    for raw in _elements(subscriptions):
        name = parse(raw, _Subscription).id
        if name in found:
            raise bad_body(f"two subscriptions have the ID {name!r}.")
        found[name] = bytes(raw)
    return found


def check_limits(bodies: Collection[bytes | msgspec.Raw]) -> None:
    """Raise `InvalidRequest` unless these subscriptions fit in one request."""
    if len(bodies) > SUBSCRIPTIONS_MAX:
        raise bad_body(
            f"it has at least {len(bodies)} subscriptions, "
            f"and the limit is {SUBSCRIPTIONS_MAX}. {_SPLIT}"
        )
    if (size := sum(map(len, bodies))) > REQUEST_BYTES_MAX:
        raise bad_body(f"it has {size} bytes, and the limit is {REQUEST_BYTES_MAX}. {_SPLIT}")


def start_line(heartbeat_s: float, session: str) -> bytes:
    """Return the first message. It omits an empty `session`."""
    more = b',"session":%b' % _encode(session) if session else b""
    return b'{"type":"start","heartbeat_ms":%d%b}\r\n' % (round(heartbeat_s * 1000), more)


def update_line(ts: int, results: Iterable[bytes], revision: int) -> bytes:
    """Return an update with entries from `entry`. It omits a `revision` of 0."""
    more = b',"revision":%d' % revision if revision else b""
    return b'{"type":"update","txn_ts":%d,"results":[%b]%b}\r\n' % (ts, b",".join(results), more)


def error_line(error: FaunaError) -> bytes:
    return b'{"type":"error","status":%d,"error":%b}\r\n' % (error.http_status, _error(error))


def entry(name: str, result: LiveResult | Outcome, *, recovers: bool) -> bytes:
    """Return the part of an update for one subscription, which has its data or its error."""
    if isinstance(result, FaunaError):
        error = _error(result)
        summary = ""
    elif result.http_status == 200:
        return b'{"id":%b,"data":%b}' % (_encode(name), result.data)
    else:
        error = result.data
        summary = result.summary
    more = b',"recovers":true' if recovers else b""
    fields = _encode(name), result.http_status, error, _encode(summary), more
    return b'{"id":%b,"status":%d,"error":%b,"summary":%b%b}' % fields


def _error(error: FaunaError) -> bytes:
    return _encode({"code": error.code, "message": str(error)})
