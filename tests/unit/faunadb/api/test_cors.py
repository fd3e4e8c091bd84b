"""Tests of the rules for requests from web pages."""

from collections.abc import Iterator

import httpx
import pytest

from faunadb.api.cors import BrowserPolicy, parse_origin
from faunadb.api.limits import Limits
from faunadb.api.responses import Response
from support.http_server import ServerThread, query_body, running_server

AUTH = {"authorization": "Bearer secret"}
DEVELOPMENT = BrowserPolicy(is_development=True, hosts=frozenset({"db.example"}))


@pytest.fixture
def server() -> Iterator[ServerThread]:
    with running_server(browsers=BrowserPolicy(frozenset({"https://app.example"}))) as started:
        yield started


def test_cors_preflight_is_answered(server: ServerThread) -> None:
    """It allows the origin, Fauna's headers and any other requested headers."""
    headers = {
        "access-control-request-headers": "x-format, Authorization, x-mine",
        "origin": "https://app.example",
    }
    response = httpx.options(f"{server.url}/query/1", headers=headers)

    assert (200, b"") == (response.status_code, response.content)
    assert "https://app.example" == response.headers["access-control-allow-origin"]
    assert "GET, POST, PUT, PATCH, DELETE" == response.headers["access-control-allow-methods"]
    assert "86400" == response.headers["access-control-max-age"]
    allowed = response.headers["access-control-allow-headers"].split(", ")
    assert ["x-typecheck", "x-performance-hints", "x-mine"] == allowed[-3:]
    assert len(set(allowed)) == len(allowed)
    assert "*" == httpx.options(server.url).headers["access-control-allow-origin"]


def test_responses_allow_the_requesting_origin(server: ServerThread) -> None:
    """Error responses need the CORS headers too, or the browser hides them from the page."""
    headers = AUTH | {"origin": "https://app.example"}
    for body in (query_body("1"), b""):
        response = httpx.post(f"{server.url}/query/1", headers=headers, content=body)
        assert "https://app.example" == response.headers["access-control-allow-origin"]
        assert "true" == response.headers["access-control-allow-credentials"]
    assert "access-control-allow-origin" not in httpx.get(f"{server.url}/ping").headers


@pytest.mark.parametrize(
    ("policy", "origin", "expected"),
    [
        (BrowserPolicy(frozenset({"*", "https://app.example"})), "https://app.example", "true"),
        (BrowserPolicy(frozenset({"*", "https://app.example"})), "https://any.example", None),
        (BrowserPolicy(frozenset({"*"})), "http://localhost:3000", None),
        (BrowserPolicy(frozenset({"*"})), "null", None),
        (BrowserPolicy(frozenset({"*"})), "*", None),
        (BrowserPolicy(frozenset({"*"}), is_development=True), "https://any.example", None),
        (DEVELOPMENT, "http://localhost:3000", "true"),
        (DEVELOPMENT, "http://[::1]:3000", "true"),
    ],
)
def test_only_named_origins_may_send_credentials(
    policy: BrowserPolicy, origin: str, expected: str | None
) -> None:
    request = {"origin": origin}
    for response in (policy.preflight(request), policy.with_headers(Response(200, b""), request)):
        assert origin == dict(response.headers)["access-control-allow-origin"]
        assert expected == dict(response.headers).get("access-control-allow-credentials")


@pytest.mark.sampled(4)
@pytest.mark.parametrize("is_http2", [False, True])
@pytest.mark.parametrize("origin", ["https://app.example", "https://evil.example"])
@pytest.mark.parametrize(
    ("limits", "status"),
    [(Limits(request_bytes_max=4), 413), (Limits(requests_in_flight_max=0), 429)],
)
def test_allowed_page_can_read_a_rejection_that_precedes_routing(
    limits: Limits, status: int, origin: str, *, is_http2: bool
) -> None:
    policy = BrowserPolicy(frozenset({"https://app.example"}))
    with (
        running_server(limits=limits, browsers=policy) as server,
        httpx.Client(http1=not is_http2, http2=is_http2) as client,
    ):
        headers = AUTH | {"origin": origin}
        response = client.post(f"{server.url}/query/1", headers=headers, content=query_body("1"))

    assert status == response.status_code
    assert (origin in policy.origins) == ("access-control-allow-credentials" in response.headers)


def test_page_can_read_retry_after() -> None:
    refusal = Response(429, b"", (("retry-after", "1"),))
    policy = BrowserPolicy(origins=frozenset({"*"}))

    response = policy.with_headers(refusal, {"origin": "https://app.example"})

    assert "retry-after" == dict(response.headers)["access-control-expose-headers"]


def test_request_from_another_origin_is_not_executed(server: ServerThread) -> None:
    """A browser sends a simple POST without a preflight request."""
    headers = AUTH | {"origin": "https://app.example.evil.example"}
    for method in ("OPTIONS", "POST"):
        response = httpx.request(
            method, f"{server.url}/query/1", headers=headers, content=query_body("1")
        )
        assert (403, "forbidden") == (response.status_code, response.json()["error"]["code"])
        assert "access-control-allow-origin" not in response.headers
    assert [] == server.database.queries


@pytest.mark.parametrize(
    ("policy", "headers", "is_allowed"),
    [
        (BrowserPolicy(), {"host": "db.example"}, True),
        (BrowserPolicy(), {"origin": "http://localhost:3000"}, False),
        (BrowserPolicy(frozenset({"*"})), {"origin": "https://any.example"}, True),
        (DEVELOPMENT, {"origin": "http://localhost:3000", "host": "127.0.0.1:8443"}, True),
        (DEVELOPMENT, {"origin": "http://localhost.evil.example"}, False),
        (DEVELOPMENT, {"origin": "null"}, False),
        (DEVELOPMENT, {"host": "evil.example:8443"}, False),
        (DEVELOPMENT, {"host": "127.0.0.1.evil.example"}, False),
        (DEVELOPMENT, {":authority": "evil.example:8443"}, False),
        (DEVELOPMENT, {"host": "DB.example:8443"}, True),
        (DEVELOPMENT, {"host": "[::1]:8443"}, True),
        (DEVELOPMENT, {"host": "faunadb:8443"}, True),
        (DEVELOPMENT, {"host": "host.docker.internal:8443"}, True),
    ],
)
def test_policy_checks_origin_and_host(
    policy: BrowserPolicy, headers: dict[str, str], is_allowed: bool
) -> None:
    assert is_allowed == (policy.refusal(headers) is None)


@pytest.mark.parametrize("text", ["app.example", "https://app.example/", "https://*.example", ""])
def test_invalid_origin_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="expected SCHEME://HOST"):
        parse_origin(text)
