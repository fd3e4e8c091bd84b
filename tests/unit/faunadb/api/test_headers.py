"""Tests of request header parsing and of authentication by secret."""

import base64

import pytest

from faunadb.api.auth.header import (
    Authenticator,
    parse_secret,
    root_secret_weakness,
    scope_request_id,
)
from faunadb.api.headers import Options, read_feed_options, read_options
from faunadb.api.ports import Secret
from faunadb.errors import InvalidRequest, Unauthorized
from faunadb.fql.auth.credentials import (
    SecretClaim,
    decode_secret,
    key_secret,
    secret_hash,
    token_secret,
)
from faunadb.fql.wire.tagged import Format
from faunadb.model.codec import RequestId
from faunadb.node.requests import Caller

KEY = key_secret(7, b"r" * 20)


def test_options_have_defaults_without_headers() -> None:
    """The defaults are the simple format, a two-minute timeout and five attempts."""
    assert Options(Format.SIMPLE, None, 0, 120_000, 5, "", None) == read_options({})


def test_each_header_sets_its_option() -> None:
    headers = {
        "x-format": "tagged",
        "x-typecheck": "TRUE",
        "x-linearized": "false",
        "x-performance-hints": "true",
        "x-last-txn-ts": "1700000000000000",
        "x-query-timeout-ms": "600000",
        "x-max-contention-retries": "0",
        "x-query-tags": "a = b, c=d",
        "x-fauna-request-id": f"17-{'0f' * 16}",
    }

    assert Options(
        Format.TAGGED,
        True,
        1_700_000_000_000_000,
        600_000,
        1,
        "c=d,a=b",
        RequestId(17, b"\x0f" * 16),
        attempt=2,
        hints=True,
    ) == read_options(headers)


@pytest.mark.parametrize(("attempt_header", "attempt"), [(None, 2), ("1", 1), ("7", 7)])
def test_request_id_without_attempt_counts_as_a_retry(
    attempt_header: str | None, attempt: int
) -> None:
    """A request without an ID is a first attempt (safety rule 5 in docs/internals/safety.md)."""
    headers = {"x-fauna-request-id": f"17-{'0f' * 16}"}
    if attempt_header:
        headers["x-fauna-request-attempt"] = attempt_header

    assert attempt == read_options(headers).attempt
    assert 1 == read_options({}).attempt


@pytest.mark.parametrize(
    ("header", "value", "reason"),
    [
        ("x-format", "xml", "Invalid format xml"),
        ("x-typecheck", "yes", "Must be a boolean value."),
        ("x-linearized", "1", "Must be a boolean value."),
        ("x-performance-hints", "", "Must be a boolean value."),
        ("x-last-txn-ts", "z", "Invalid timestamp 'z'."),
        ("x-last-txn-ts", "9223372036854775808", "Invalid timestamp '9223372036854775808'."),
        ("x-query-timeout-ms", "soon", "Invalid number 'soon'."),
        ("x-query-timeout-ms", "0", "Must be greater than 0."),
        ("x-query-timeout-ms", "600001", "Must be less than or equal to 600000."),
        ("x-max-contention-retries", "8", "Must be between 0 and 7."),
        ("x-max-contention-retries", "1.5", "Invalid number '1.5'."),
        ("x-max-staleness-ms", "60001", "Must be between 0 and 60000."),
        ("x-max-staleness-ms", "-1", "Must be between 0 and 60000."),
        ("x-query-tags", "a=b,a=c", "duplicate key"),
        ("x-query-tags", "a", "invalid tags"),
        ("x-query-tags", "a=", "invalid tags"),
        ("x-query-tags", "a b=c", "invalid tags"),
        ("x-query-tags", f"{'a' * 41}=b", "invalid key. Shorten it to 40 characters."),
        ("x-query-tags", f"a={'b' * 81}", "invalid value. Shorten it to 80 characters."),
        ("x-query-tags", ",".join(f"k{n}=v" for n in range(26)), "too many tags. Send at most 25."),
        ("x-query-tags", "a=" + "b" * 3000, "header is too long. Shorten it to 3000 bytes."),
        ("x-fauna-request-id", "17", "Invalid request id '17'."),
    ],
)
def test_error_names_the_invalid_header(header: str, value: str, reason: str) -> None:
    with pytest.raises(InvalidRequest) as caught:
        read_options({header: value})
    assert f"Invalid header '{header}': {reason}" == str(caught.value)


def test_feed_request_ignores_query_only_headers() -> None:
    """Its header errors also have a different prefix."""
    headers = {"x-query-timeout-ms": "7", "x-format": "xml", "x-last-txn-ts": "9"}
    assert Options(timeout_ms=7, last_txn_ts=9) == read_feed_options(headers)
    with pytest.raises(InvalidRequest) as caught:
        read_feed_options({"x-query-timeout-ms": "0"})
    message = "Invalid headers: Invalid header 'x-query-timeout-ms': Must be greater than 0."
    assert message == str(caught.value)


def basic(text: str) -> str:
    return f"Basic {base64.b64encode(text.encode()).decode()}"


@pytest.mark.parametrize(
    ("header", "secret"),
    [
        ("Bearer abc", Secret("abc")),
        ("bearer  abc ", Secret("abc")),
        (basic("abc:"), Secret("abc")),
        (basic("abc"), Secret("abc")),
        ("Bearer abc:admin", Secret("abc", (), "admin")),
        ("Bearer abc:server-readonly", Secret("abc", (), "server-readonly")),
        ("Bearer abc:@role/Buyer", Secret("abc", (), "@role/Buyer")),
        ("Bearer abc:a/b:@doc/Person/1", Secret("abc", ("a", "b"), "@doc/Person/1")),
        ("Bearer abc:collections/Person/1", Secret("abc", (), "collections/Person/1")),
        (None, None),
        ("", None),
        ("abc", None),
        ("Bearer", None),
        ("Bearer :admin", None),
        ("Bearer abc:god", None),
        ("Bearer abc:a:b:admin", None),
        ("Bearer abc:@role/", None),
        ("Bearer abc:a b:admin", None),
        ("Basic !", None),
        ("Digest abc", None),
        ("Bearer " + "a" * 20_000, None),
    ],
)
def test_secret_is_parsed_into_key_database_and_role(
    header: str | None, secret: Secret | None
) -> None:
    """An invalid header gives None."""
    assert secret == parse_secret(header)


def test_root_secret_may_act_as_any_role() -> None:
    """The default role is admin."""
    authenticator = Authenticator("secret")

    assert Caller("admin") == authenticator.caller("Bearer secret")
    assert Caller("@role/Buyer") == authenticator.caller("Bearer secret:@role/Buyer")


@pytest.mark.parametrize(
    "header",
    [None, "Bearer wrong", "Bearer secret:Child", "Bearer secret:a b:admin", "Bearer é",
     "Bearer eyJhbGciOiJSUzI1NiJ9.e30.AAAA"],
)  # fmt: skip
def test_invalid_secret_is_unauthorized(header: str | None) -> None:
    """A JWT is rejected here too, because `JwtAuthenticator` handles those."""
    with pytest.raises(Unauthorized, match="Access token required"):
        Authenticator("secret").caller(header)


def test_caller_carries_only_the_hash_of_a_key_secret() -> None:
    """The caller has no role until the claim is verified against the database."""
    authenticator = Authenticator("secret")

    claim = SecretClaim("key", 7, secret_hash(b"r" * 20))
    assert Caller("", claim=claim) == authenticator.caller(f"Bearer {KEY}")
    assert Caller("", claim=claim, requested_role="@doc/A/1") == authenticator.caller(
        f"Bearer {KEY}:@doc/A/1"
    )
    token = SecretClaim("token", 7, secret_hash(b"r" * 20), 3)
    assert Caller("", claim=token) == authenticator.caller(
        f"Bearer {token_secret(7, 3, b'r' * 20)}"
    )
    assert KEY not in repr(authenticator.caller(f"Bearer {KEY}"))


def test_database_path_is_passed_on_unresolved() -> None:
    """The path is resolved where the query is evaluated."""
    authenticator = Authenticator("secret")
    assert Caller("server", path=("a", "b")) == authenticator.caller("Bearer secret:a/b:server")
    claim = decode_secret(KEY)
    caller = authenticator.caller(f"Bearer {KEY}:a:admin")
    assert Caller("", path=("a",), claim=claim, requested_role="admin") == caller


def test_request_id_is_scoped_to_its_caller() -> None:
    """Another caller that uses the same ID must not receive the stored response."""
    authenticator, request_id = Authenticator("secret"), RequestId(17, b"n" * 16)
    secrets = ["secret", "secret:a:admin", "secret:b:admin", "secret:server", KEY, f"{KEY}:a:admin"]
    callers = [authenticator.caller(f"Bearer {secret}") for secret in secrets]
    scoped_ids = {scope_request_id(caller, request_id) for caller in callers}
    assert len(callers) == len(scoped_ids)
    assert scope_request_id(callers[0], request_id) in scoped_ids
    assert scope_request_id(callers[0], RequestId(17, b"m" * 16)) not in scoped_ids
    assert scope_request_id(callers[0], None) is None


@pytest.mark.parametrize("secret", ["secret", "x8Kq2-vN7pL4mZ9", "ab" * 20, "password" * 3 + "p"])
def test_weak_root_secret_is_detected(secret: str) -> None:
    assert "too weak" in root_secret_weakness(secret)
    assert "" == root_secret_weakness(f"{secret}-7Hq2xLm9T")
