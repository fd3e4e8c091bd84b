"""Tests of the routes and response bodies of the client API."""

import httpx
import pytest

from faunadb.errors import (
    Contended,
    DeadlineExceeded,
    OutcomeUnknown,
    QueryError,
    ResponseNotStored,
    TooManyPending,
)
from faunadb.model.codec import QueryResponse
from support.http_server import ServerThread, query_body

AUTH = {"authorization": "Bearer secret"}


def test_ping_reports_the_health_of_the_requested_scope(server: ServerThread) -> None:
    """GET and HEAD are supported. An unhealthy scope returns 503."""
    response = httpx.get(f"{server.url}/ping")
    assert (200, {"resource": "Scope Write is OK"}) == (response.status_code, response.json())
    response = httpx.get(f"{server.url}/ping?scope=node&timeout=10")
    assert {"resource": "Scope Node is OK"} == response.json()
    response = httpx.head(f"{server.url}/ping")
    assert (200, b"") == (response.status_code, response.content)
    server.database.scopes = {"node"}
    assert 503 == httpx.get(f"{server.url}/ping?scope=read").status_code
    for options in ("scope=moon", "&".join("abcdefghijk")):
        response = httpx.get(f"{server.url}/ping?{options}")
        assert {"resource": "Scope Node is OK"} == response.json()


@pytest.mark.sampled(3)
@pytest.mark.parametrize(
    ("method", "path", "status", "code"),
    [
        ("GET", "/query/1", 405, "method_not_allowed"),
        ("POST", "/ping", 405, "method_not_allowed"),
        ("GET", "/", 404, "not_found"),
        ("POST", "/query/2", 404, "not_found"),
        ("POST", "/stream/1", 400, "invalid_request"),
        ("POST", "/feed/1", 400, "invalid_request"),
        ("GET", "/export/1", 400, "disabled_feature"),
        ("POST", "/export/1/page", 400, "invalid_request"),
    ],
)
def test_invalid_routes_have_distinct_error_codes(
    server: ServerThread, method: str, path: str, status: int, code: str
) -> None:
    """Covers unknown paths, wrong methods, missing bodies and unsupported features."""
    response = httpx.request(method, server.url + path, headers=AUTH)

    assert (status, code) == (response.status_code, response.json()["error"]["code"])


def test_faunas_export_endpoint_names_the_command(server: ServerThread) -> None:
    body = {"doc_format": "tagged", "datafile_format": "jsonl"}
    response = httpx.put(f"{server.url}/export/1/first", json=body, headers=AUTH)

    assert 400 == response.status_code
    assert "faunadb export DESTINATION" in response.json()["error"]["message"]


def test_requests_without_a_secret_get_401(server: ServerThread) -> None:
    """The response names the Bearer scheme."""
    invalid = "Invalid token, unable to authenticate request"
    messages = {"/query/1": "Access token required", "/stream/1": invalid, "/feed/1": invalid}
    for path, message in messages.items():
        response = httpx.post(server.url + path, content=query_body("1"))
        assert (401, "Bearer") == (response.status_code, response.headers["www-authenticate"])
        assert {"error": {"code": "unauthorized", "message": message}} == response.json()


def test_environment_route_returns_names_and_types(server: ServerThread) -> None:
    """The response includes the schema version. Its errors are not wrapped in an `error` object."""
    url = f"{server.url}/environment/1"
    server.database.outcome = QueryResponse(200, b'{"globals":{},"types":{}}', "", 1, 7)
    body = httpx.get(url, headers=AUTH).json()
    assert {"schema_version": 7, "environment": {"globals": {}, "types": {}}} == body

    server.database.outcome = QueryResponse(403, b'{"message":"Access denied"}', "", 1, 7)
    response = httpx.get(url, headers=AUTH)
    assert (403, "forbidden") == (response.status_code, response.json()["code"])
    response = httpx.get(url)
    assert (401, "unauthorized") == (response.status_code, response.json()["code"])


TRACE = "0af7651916cd43dd8448eb211c80319c"


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("traceparent", "continues_trace"),
    [
        (f"00-{TRACE}-b7ad6b7169203331-01", True),
        (f"00-{TRACE.upper()}-b7ad6b7169203331-00", True),
        (f"00-{TRACE}-b7ad6b7169203331", False),
        (f"00-{TRACE[1:]}g-b7ad6b7169203331-01", False),
        ("", False),
    ],
)
def test_response_continues_the_trace_of_its_request(
    server: ServerThread, traceparent: str, *, continues_trace: bool
) -> None:
    """Each response has a new span ID. Without a valid traceparent, it starts a new trace."""
    traceparents = []
    for http2 in (False, True):
        with httpx.Client(http1=not http2, http2=http2) as client:
            response = client.post(
                server.url + "/query/1", headers=AUTH | {"traceparent": traceparent}
            )
        traceparents.append(response.headers["traceparent"].split("-"))

    assert [["00", "00"]] * 2 == [[parts[0], parts[3]] for parts in traceparents]
    assert [continues_trace] * 2 == [parts[1] == TRACE for parts in traceparents]
    assert 2 == len({parts[2] for parts in traceparents} - {"b7ad6b7169203331"})


def test_empty_query_body_has_a_specific_error(server: ServerThread) -> None:
    response = httpx.post(f"{server.url}/query/1", headers=AUTH)

    assert "No request body provided" == response.json()["error"]["message"]


@pytest.mark.parametrize(
    ("error", "status", "code"),
    [
        (TooManyPending("later"), 429, "limit_exceeded"),
        (OutcomeUnknown("unknown"), 503, "time_out"),
        (ResponseNotStored("applied"), 503, "response_not_stored"),
        (Contended("again"), 409, "contended_transaction"),
    ],
)
def test_error_type_determines_the_http_status(
    server: ServerThread, error: TooManyPending, status: int, code: str
) -> None:
    server.database.outcome = error
    response = httpx.post(f"{server.url}/query/1", headers=AUTH, content=query_body("1"))

    assert (status, {"error": {"code": code, "message": str(error)}}) == (
        response.status_code,
        response.json(),
    )


def test_deadline_below_a_second_is_reported_as_aggressive(server: ServerThread) -> None:
    """The message matches Fauna's."""
    server.database.outcome = DeadlineExceeded("late")
    response = httpx.post(f"{server.url}/query/1", headers=AUTH, content=query_body("1"))

    error = response.json()["error"]
    assert (440, "time_out") == (response.status_code, error["code"])
    assert error["message"].startswith(
        "Client set aggressive deadline: query needs 1000, timed out within "
    )


def test_timeout_below_ten_milliseconds_always_expires(server: ServerThread) -> None:
    """Fauna committed in 10 ms steps, and tests of timeouts rely on this behaviour."""
    headers = {**AUTH, "x-query-timeout-ms": "9"}
    response = httpx.post(f"{server.url}/query/1", headers=headers, content=query_body("1"))

    assert 440 == response.status_code
    assert [] == server.database.queries


def test_a_failed_query_is_400_with_a_summary(server: ServerThread) -> None:
    """An FQL error includes its code, message and summary, and the query tags."""
    server.database.outcome = QueryError("abort", "Query aborted.", abort=[1])
    headers = AUTH | {"x-format": "tagged", "x-query-tags": "a=b"}
    response = httpx.post(f"{server.url}/query/1", headers=headers, content=query_body("1"))
    body = response.json()

    assert 400 == response.status_code
    assert {"code": "abort", "message": "Query aborted.", "abort": [{"@int": "1"}]} == body["error"]
    assert body["summary"].startswith("error: Query aborted.")
    assert "a=b" == body["query_tags"]


def test_response_reports_the_query_time(server: ServerThread) -> None:
    """The evaluator has no clock, so the HTTP layer fills in the time, which is at least 1 ms."""
    stats = b'{"read_ops":1,"query_time_ms":0}'
    server.database.outcome = QueryResponse(200, b"1", "", 17, 5, stats)
    response = httpx.post(f"{server.url}/query/1", headers=AUTH, content=query_body("1"))

    assert 1 <= response.json()["stats"]["query_time_ms"] < 10_000


def test_failed_transaction_keeps_its_timestamp_and_stats(server: ServerThread) -> None:
    """An error that the leader rendered is passed on unchanged."""
    server.database.outcome = QueryResponse(
        400, b'{"code":"abort","message":"m"}', "s", 17, 5, b'{"read_ops":1}'
    )
    response = httpx.post(f"{server.url}/query/1", headers=AUTH, content=query_body("1"))

    assert 400 == response.status_code
    assert {
        "error": {"code": "abort", "message": "m"},
        "summary": "s",
        "txn_ts": 17,
        "stats": {"read_ops": 1},
        "schema_version": 5,
    } == response.json()
