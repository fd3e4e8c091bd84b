"""Decoding of responses into results, events and exceptions."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from fauna_client.endpoints import Cluster, Member
from fauna_client.errors import (
    Contended,
    DeadlineExceeded,
    FaunaError,
    QueryError,
    ServerError,
    Unauthorized,
)
from fauna_client.retry_policy import FINAL_CODES
from fauna_client.tagged import decode
from fauna_client.values import Event, FeedPage, Result

_STRUCTURE_ERRORS = (KeyError, TypeError, AttributeError, RecursionError)


def read_result(body: bytes) -> Result:
    """Decode the body of a 200 response. Raises `ValueError` if it is malformed."""
    content = json_object(body)
    try:
        return Result(
            value=decode(content["data"]),
            txn_ts=content["txn_ts"],
            summary=content.get("summary", ""),
            schema_version=content.get("schema_version", 0),
            stats=content.get("stats", {}),
        )
    except _STRUCTURE_ERRORS as error:
        raise ValueError(f"the response has an unexpected structure: {error!r}") from error


def read_feed_page(body: bytes) -> FeedPage:
    """Decode the body of a 200 response of `/feed/1`."""
    content = json_object(body)
    messages = content["events"]
    errors = [error_of(400, message) for message in messages if message["type"] == "error"]
    return FeedPage(
        events=[read_event(message) for message in messages if is_event(message)],
        cursor=content["cursor"],
        has_next=content["has_next"],
        error=errors[0] if errors else None,
    )


def is_event(message: dict[str, Any]) -> bool:
    """Return whether a message of a feed or stream reports a change to its set."""
    return message.get("type") in ("add", "update", "remove")


def read_event(message: dict[str, Any]) -> Event:
    """Decode a message for which `is_event` is true."""
    return Event(message["type"], decode(message["data"]), message["txn_ts"], message["cursor"])


@contextmanager
def expected_structure() -> Iterator[None]:
    """Convert the exceptions from decoding a malformed message to a `FaunaError`."""
    try:
        yield
    except (ValueError, *_STRUCTURE_ERRORS) as error:
        raise FaunaError(f"the response has an unexpected structure: {error!r}") from error


def read_cluster(body: bytes) -> Cluster:
    """Decode the response to `GET /cluster/1`. Raises `ValueError` if it is malformed."""
    content = {"time_us": 0, **json_object(body)}
    return Cluster(
        cluster_id=_field(content, "cluster_id", str),
        voters=_field(content, "voters", int),
        learners=_field(content, "learners", int),
        members=tuple(map(_read_member, _field(content, "members", list))),
        time_us=_field(content, "time_us", int),
    )


def read_error(status: int, body: bytes, retry_after_s: float = 0.0) -> QueryError | Unauthorized:
    """Return the exception for an error response, even if its body is not valid JSON."""
    try:
        content = json_object(body)
    except ValueError:
        content = {}
    error = error_of(status, content)
    if isinstance(error, QueryError):
        error.retry_after = retry_after_s
    return error


def is_final(error: FaunaError) -> bool:
    """Return whether the code of `error` rules out a retry, whatever its status."""
    return isinstance(error, QueryError) and error.code in FINAL_CODES


def error_of(status: int, content: dict[str, Any]) -> QueryError | Unauthorized:
    """Return the exception for a response or message with an `error` field."""
    reported = content.get("error")
    details: dict[str, Any] = (
        reported if isinstance(reported, dict) else {"message": str(reported or status)}
    )
    message = str(details.get("message", ""))
    if status == 401:
        return Unauthorized(message)
    return _error_class(status)(
        str(details.get("code", "")),
        message,
        status=status,
        summary=content.get("summary", ""),
        constraint_failures=tuple(details.get("constraint_failures", ())),
        abort=_abort_value(details),
        txn_ts=content.get("txn_ts", 0),
    )


def _read_member(content: Any) -> Member:
    return Member(
        id=_field(content, "id", int),
        name=_field(content, "name", str),
        endpoint=_field(content, "endpoint", str),
        role=_field(content, "role", str),
        leader=_field(content, "leader", bool),
    )


def _field[T](content: Any, name: str, kind: type[T]) -> T:
    """Return a field of a JSON object. Raises `ValueError` unless it has the type `kind`."""
    if isinstance(content, dict) and isinstance(value := content.get(name), kind):
        return value
    raise ValueError(f"the response has no field {name!r} of the type {kind.__name__}")


def _error_class(status: int) -> type[QueryError]:
    if status >= 500:
        return ServerError
    return {409: Contended, 440: DeadlineExceeded}.get(status, QueryError)


def _abort_value(details: dict[str, Any]) -> Any:
    try:
        return decode(details.get("abort"))
    except (ValueError, *_STRUCTURE_ERRORS):
        return details["abort"]


def json_object(body: bytes) -> dict[str, Any]:
    """Parse a JSON object. Raises `ValueError` for anything else."""
    try:
        content = json.loads(body.decode())
    except (ValueError, RecursionError) as error:
        raise ValueError(f"the response is not a JSON object: {error}") from error
    if isinstance(content, dict):
        return content
    raise ValueError(f"the response is not a JSON object, but a {type(content).__name__}")
