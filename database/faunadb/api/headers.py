"""Parsing and validation of the request headers that set query options.

The error messages start with Fauna v10's. Unknown headers, including those that identify a
driver, are ignored. `x-linearized` is validated but has no effect, because queries are
linearizable unless they set `x-max-staleness-ms`, which is an extension to Fauna.
"""

import re
from collections.abc import Mapping
from functools import lru_cache

import msgspec

from faunadb.errors import InvalidRequest
from faunadb.fql.wire.tagged import Format
from faunadb.model.codec import RequestId
from faunadb.node.requests import ATTEMPTS_DEFAULT

TIMEOUT_MS_DEFAULT = 120_000
TIMEOUT_MS_MAX = 600_000
STALENESS_MS_MAX = 60_000  # also the longest that a revoked secret can go on reading
CONTENTION_RETRIES_MAX = 7
ATTEMPT_MAX = 1_000_000
_TAGS_BYTES_MAX = 3000
_TAGS_MAX = 25
_TAG_KEY_MAX = 40
_TAG_VALUE_MAX = 80
_INTEGER = re.compile(r"[+-]?\d{1,19}", re.ASCII)
_TAG_TOKEN = re.compile(r"[A-Za-z0-9_]+", re.ASCII)
_REQUEST_ID = re.compile(r"(\d{1,16})-([0-9a-f]{32})", re.ASCII)


_CACHEABLE_HEADERS = (
    "x-linearized",
    "x-performance-hints",
    "x-explain",
    "x-format",
    "x-typecheck",
    "x-query-timeout-ms",
    "x-max-contention-retries",
    "x-query-tags",
    "x-max-staleness-ms",
)


class Options(msgspec.Struct, frozen=True):
    """The options of one query. `tags` is in the form that the response echoes."""

    format: Format = Format.SIMPLE
    typecheck: bool | None = None  # None uses the database's setting
    last_txn_ts: int = 0
    timeout_ms: int = TIMEOUT_MS_DEFAULT
    attempts_max: int = ATTEMPTS_DEFAULT
    tags: str = ""
    request: RequestId | None = None
    attempt: int = 1
    hints: bool = False
    explain: bool = False
    max_staleness_ms: int = 0


def read_options(headers: Mapping[str, str]) -> Options:
    """Parse headers with lower-case names. Raises `InvalidRequest` for the first invalid one."""
    fixed = _parse_cacheable(*map(headers.get, _CACHEABLE_HEADERS))
    last_txn_ts = headers.get("x-last-txn-ts")
    request = headers.get("x-fauna-request-id")
    if last_txn_ts is None and request is None:
        return fixed
    return msgspec.structs.replace(
        fixed,
        last_txn_ts=_last_txn_ts(last_txn_ts),
        request=_request_id(request),
        attempt=_attempt(headers),
    )


def read_feed_options(headers: Mapping[str, str]) -> Options:
    """Parse the headers that apply to `/feed/1`. Raises `InvalidRequest`."""
    try:
        return Options(
            last_txn_ts=_last_txn_ts(headers.get("x-last-txn-ts")),
            timeout_ms=_timeout_ms(headers),
            attempts_max=_attempts_max(headers),
        )
    except InvalidRequest as error:
        raise InvalidRequest(f"Invalid headers: {error}") from None


@lru_cache(1024)
def _parse_cacheable(*values: str | None) -> Options:
    """Parse the headers that a client usually repeats with every query. The result is cached."""
    headers = {
        name: value
        for name, value in zip(_CACHEABLE_HEADERS, values, strict=True)
        if value is not None
    }
    _boolean(headers, "x-linearized")
    return Options(
        format=_format(headers.get("x-format")),
        typecheck=_boolean(headers, "x-typecheck") if "x-typecheck" in headers else None,
        hints=_boolean(headers, "x-performance-hints"),
        explain=_boolean(headers, "x-explain"),
        timeout_ms=_timeout_ms(headers),
        attempts_max=_attempts_max(headers),
        tags=_tags(headers.get("x-query-tags", "")),
        max_staleness_ms=_max_staleness_ms(headers),
    )


def _invalid_header(header: str, reason: str) -> InvalidRequest:
    return InvalidRequest(f"Invalid header '{header}': {reason}")


def _format(value: str | None) -> Format:
    if value is None:
        return Format.SIMPLE
    try:
        return Format(value)
    except ValueError:
        raise _invalid_header("x-format", f"Invalid format {value}") from None


def _boolean(headers: Mapping[str, str], header: str) -> bool:
    value = headers.get(header, "false").lower()
    if value not in {"true", "false"}:
        raise _invalid_header(header, "Must be a boolean value.")
    return value == "true"


def _integer(headers: Mapping[str, str], header: str) -> int | None:
    value = headers.get(header)
    if value is None:
        return None
    if not _INTEGER.fullmatch(value):
        raise _invalid_header(header, f"Invalid number '{value}'.")
    return int(value)


def _last_txn_ts(value: str | None) -> int:
    if value is None:
        return 0
    if not _INTEGER.fullmatch(value) or not -(2**63) <= int(value) < 2**63:
        raise _invalid_header("x-last-txn-ts", f"Invalid timestamp '{value}'.")
    return max(0, int(value))


def _timeout_ms(headers: Mapping[str, str]) -> int:
    value = _integer(headers, "x-query-timeout-ms")
    if value is None:
        return TIMEOUT_MS_DEFAULT
    if value <= 0:
        raise _invalid_header("x-query-timeout-ms", "Must be greater than 0.")
    if value > TIMEOUT_MS_MAX:
        raise _invalid_header(
            "x-query-timeout-ms", f"Must be less than or equal to {TIMEOUT_MS_MAX}."
        )
    return value


def _max_staleness_ms(headers: Mapping[str, str]) -> int:
    value = _integer(headers, "x-max-staleness-ms") or 0
    if not 0 <= value <= STALENESS_MS_MAX:
        raise _invalid_header("x-max-staleness-ms", f"Must be between 0 and {STALENESS_MS_MAX}.")
    return value


def _attempts_max(headers: Mapping[str, str]) -> int:
    value = _integer(headers, "x-max-contention-retries")
    if value is None:
        return ATTEMPTS_DEFAULT
    if not 0 <= value <= CONTENTION_RETRIES_MAX:
        raise _invalid_header(
            "x-max-contention-retries", f"Must be between 0 and {CONTENTION_RETRIES_MAX}."
        )
    return value + 1


def _attempt(headers: Mapping[str, str]) -> int:
    """Parse `x-fauna-request-attempt`, an extension to Fauna. Values above 1 mark a retry.

    A request with an ID but without this header might be a retry and is treated as one. Its
    response is then committed to the Raft log even if it writes nothing, so that the earlier
    attempt can no longer take effect (safety rule 5, docs/internals/safety.md).
    """
    value = headers.get("x-fauna-request-attempt", "2" if "x-fauna-request-id" in headers else "1")
    if not _INTEGER.fullmatch(value) or not 1 <= int(value) <= ATTEMPT_MAX:
        raise _invalid_header("x-fauna-request-attempt", f"Must be between 1 and {ATTEMPT_MAX}.")
    return int(value)


def _tags(value: str) -> str:
    if not value:
        return ""
    reason = _tags_error(value)
    if reason:
        raise _invalid_header("x-query-tags", reason)
    # Remove whitespace: drivers split the echoed tags at "," and "=" without trimming.
    pairs = "".join(value.split()).split(",")
    return ",".join(reversed(pairs))  # Fauna echoes tags in reverse order


def _tags_error(value: str) -> str:
    """Return the reason why the tags are invalid, or "" if they are valid."""
    if len(value) > _TAGS_BYTES_MAX:
        return f"header is too long. Shorten it to {_TAGS_BYTES_MAX} bytes."
    pairs = [pair.partition("=") for pair in value.split(",")]
    if len(pairs) > _TAGS_MAX:
        return f"too many tags. Send at most {_TAGS_MAX}."
    keys = [key.strip() for key, _, _ in pairs]
    if len(set(keys)) < len(keys):
        return "duplicate key"
    return next(filter(None, map(_tag_error, keys, [text.strip() for _, _, text in pairs])), "")


def _tag_error(key: str, text: str) -> str:
    if not _TAG_TOKEN.fullmatch(key) or not _TAG_TOKEN.fullmatch(text):
        return "invalid tags"
    if len(key) > _TAG_KEY_MAX:
        return f"invalid key. Shorten it to {_TAG_KEY_MAX} characters."
    if len(text) > _TAG_VALUE_MAX:
        return f"invalid value. Shorten it to {_TAG_VALUE_MAX} characters."
    return ""


def _request_id(value: str | None) -> RequestId | None:
    """Parse `<creation time in microseconds since the Unix epoch>-<32 random hex digits>`."""
    if value is None:
        return None
    found = _REQUEST_ID.fullmatch(value)
    if found is None:
        raise _invalid_header("x-fauna-request-id", f"Invalid request id '{value}'.")
    return RequestId(int(found[1]), bytes.fromhex(found[2]))
