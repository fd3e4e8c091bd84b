"""Headers and secrets of a request."""

import base64

import pytest

from faunadb.api.auth.header import Authenticator, own_request, parse_secret
from faunadb.api.headers import Options, read_feed_options, read_options
from faunadb.api.ports import Secret
from faunadb.errors import InvalidRequest, Unauthorized
from faunadb.fql.auth.credentials import Claim, claim_of, key_secret, secret_hash, token_secret
from faunadb.fql.wire.tagged import Format
from faunadb.model.codec import RequestId
from faunadb.node.query.request import Caller

KEY = key_secret(7, b"r" * 20)


def test_without_headers_everything_has_its_default() -> None:
    """Simple format, two minutes, five attempts."""
    assert Options(Format.SIMPLE, None, 0, 120_000, 5, "", None) == read_options({})


def test_headers_are_read() -> None:
    """Each header has its field."""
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


@pytest.mark.parametrize(("said", "attempt"), [(None, 2), ("1", 1), ("7", 7)])
def test_who_names_a_request_and_does_not_say_may_be_sending_it_again(
    said: str | None, attempt: int
) -> None:
    """Without a name there is nothing to find again, so it is the first (SAFETY 5)."""
    headers = {"x-fauna-request-id": f"17-{'0f' * 16}"}
    if said:
        headers["x-fauna-request-attempt"] = said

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
        ("x-query-tags", "a=b,a=c", "duplicate key"),
        ("x-query-tags", "a", "invalid tags"),
        ("x-query-tags", "a=", "invalid tags"),
        ("x-query-tags", "a b=c", "invalid tags"),
        ("x-query-tags", f"{'a' * 41}=b", "invalid key"),
        ("x-query-tags", f"a={'b' * 81}", "invalid value"),
        ("x-query-tags", ",".join(f"k{n}=v" for n in range(26)), "too many tags"),
        ("x-query-tags", "a=" + "b" * 3000, "header is too long"),
        ("x-fauna-request-id", "17", "Invalid request id '17'."),
    ],
)
def test_a_bad_header_is_named(header: str, value: str, reason: str) -> None:
    """The refusal names the header and says what it must be."""
    with pytest.raises(InvalidRequest) as refused:
        read_options({header: value})
    assert f"Invalid header '{header}': {reason}" == str(refused.value)


def test_a_page_of_events_knows_fewer_headers() -> None:
    """What is for queries alone is not looked at; refusals have words of their own."""
    headers = {"x-query-timeout-ms": "7", "x-format": "xml", "x-last-txn-ts": "9"}
    assert Options(timeout_ms=7, last_txn_ts=9) == read_feed_options(headers)
    with pytest.raises(InvalidRequest) as refused:
        read_feed_options({"x-query-timeout-ms": "0"})
    said = "Invalid headers: Invalid header 'x-query-timeout-ms': Must be greater than 0."
    assert said == str(refused.value)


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
def test_a_secret_is_taken_apart(header: str | None, secret: Secret | None) -> None:
    """Key, database and role; anything else is no secret."""
    assert secret == parse_secret(header)


def test_the_root_secret_may_act_as_any_role() -> None:
    """The root is admin unless it says less."""
    door = Authenticator("secret")

    assert Caller("admin") == door.caller("Bearer secret")
    assert Caller("@role/Buyer") == door.caller("Bearer secret:@role/Buyer")


@pytest.mark.parametrize(
    "header",
    [None, "Bearer wrong", "Bearer secret:Child", "Bearer secret:a b:admin", "Bearer é",
     "Bearer eyJhbGciOiJSUzI1NiJ9.e30.AAAA"],
)  # fmt: skip
def test_what_no_secret_looks_like_opens_nothing(header: str | None) -> None:
    """Tokens of access providers are for `bearers`: here 401 like any other."""
    with pytest.raises(Unauthorized, match="Access token required"):
        Authenticator("secret").caller(header)


def test_of_a_key_only_its_claim_goes_on() -> None:
    """The secret stays here; without proof a caller has no role at all."""
    door = Authenticator("secret")

    claim = Claim("key", 7, secret_hash(b"r" * 20))
    assert Caller("", claim=claim) == door.caller(f"Bearer {KEY}")
    assert Caller("", claim=claim, asked="@doc/A/1") == door.caller(f"Bearer {KEY}:@doc/A/1")
    token = Claim("token", 7, secret_hash(b"r" * 20), 3)
    assert Caller("", claim=token) == door.caller(f"Bearer {token_secret(7, 3, b'r' * 20)}")
    assert KEY not in repr(door.caller(f"Bearer {KEY}"))


def test_a_path_goes_on_as_names() -> None:
    """Whether there are such databases is known where the query is evaluated."""
    door = Authenticator("secret")
    assert Caller("server", path=("a", "b")) == door.caller("Bearer secret:a/b:server")
    claim = claim_of(KEY)
    found = door.caller(f"Bearer {KEY}:a:admin")
    assert Caller("", path=("a",), claim=claim, asked="admin") == found


def test_a_request_id_is_its_callers() -> None:
    """Whoever learns an id, or draws the same one, does not get the answer that is kept for it."""
    door, drawn = Authenticator("secret"), RequestId(17, b"n" * 16)
    secrets = ["secret", "secret:a:admin", "secret:b:admin", "secret:server", KEY, f"{KEY}:a:admin"]
    callers = [door.caller(f"Bearer {secret}") for secret in secrets]
    found = {own_request(caller, drawn) for caller in callers}
    assert len(callers) == len(found)
    assert own_request(callers[0], drawn) in found
    assert own_request(callers[0], RequestId(17, b"m" * 16)) not in found
    assert own_request(callers[0], None) is None
