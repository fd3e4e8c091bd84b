"""Paths and bodies of the client port."""

import httpx
import pytest

from faunadb.errors import Contended, DeadlineExceeded, OutcomeUnknown, QueryError, TooManyPending
from faunadb.model.codec import Answer
from support.http_server import Running, query_body

AUTH = {"authorization": "Bearer secret"}


def test_ping_says_which_scope_is_well(server: Running) -> None:
    """GET and HEAD; a scope that is not well is 503."""
    answer = httpx.get(f"{server.url}/ping")
    assert (200, {"resource": "Scope Write is OK"}) == (answer.status_code, answer.json())
    answer = httpx.get(f"{server.url}/ping?scope=node&timeout=10")
    assert {"resource": "Scope Node is OK"} == answer.json()
    answer = httpx.head(f"{server.url}/ping")
    assert (200, b"") == (answer.status_code, answer.content)
    server.database.scopes = {"node"}
    assert 503 == httpx.get(f"{server.url}/ping?scope=read").status_code
    for options in ("scope=moon", "&".join("abcdefghijk")):
        answer = httpx.get(f"{server.url}/ping?{options}")
        assert {"resource": "Scope Node is OK"} == answer.json()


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
    ],
)
def test_other_paths_say_what_they_are(
    server: Running, method: str, path: str, status: int, code: str
) -> None:
    """Unknown paths, wrong methods and what is not built are told apart."""
    answer = httpx.request(method, server.url + path, headers=AUTH)

    assert (status, code) == (answer.status_code, answer.json()["error"]["code"])


def test_without_a_secret_there_is_only_ping(server: Running) -> None:
    """401 names the scheme, for every path that is not ping."""
    invalid = "Invalid token, unable to authenticate request"
    said = {"/query/1": "Access token required", "/stream/1": invalid, "/feed/1": invalid}
    for path, message in said.items():
        answer = httpx.post(server.url + path, content=query_body("1"))
        assert (401, "Bearer") == (answer.status_code, answer.headers["www-authenticate"])
        assert {"error": {"code": "unauthorized", "message": message}} == answer.json()


def test_editors_are_told_names_and_types(server: Running) -> None:
    """The environment has its schema's version; its errors have no wrapper."""
    url = f"{server.url}/environment/1"
    server.database.outcome = Answer(200, b'{"globals":{},"types":{}}', "", 1, 7)
    told = httpx.get(url, headers=AUTH).json()
    assert {"schema_version": 7, "environment": {"globals": {}, "types": {}}} == told

    server.database.outcome = Answer(403, b'{"message":"Access denied"}', "", 1, 7)
    answer = httpx.get(url, headers=AUTH)
    assert (403, "forbidden") == (answer.status_code, answer.json()["code"])
    answer = httpx.get(url)
    assert (401, "unauthorized") == (answer.status_code, answer.json()["code"])


def test_a_browser_may_ask_first(server: Running) -> None:
    """A preflight names the page, Fauna's headers, and others that were asked for."""
    asked = {
        "access-control-request-headers": "x-format, Authorization, x-mine",
        "origin": "https://app.example",
    }
    answer = httpx.options(f"{server.url}/query/1", headers=asked)

    assert (200, b"") == (answer.status_code, answer.content)
    assert "https://app.example" == answer.headers["access-control-allow-origin"]
    assert "GET, POST, PUT, PATCH, DELETE" == answer.headers["access-control-allow-methods"]
    assert "86400" == answer.headers["access-control-max-age"]
    allowed = answer.headers["access-control-allow-headers"].split(", ")
    assert ["x-typecheck", "x-performance-hints", "x-mine"] == allowed[-3:]
    assert len(set(allowed)) == len(allowed)
    assert "*" == httpx.options(server.url).headers["access-control-allow-origin"]


def test_a_page_may_read_the_answer(server: Running) -> None:
    """A browser gives an answer only to the page that it names, errors included."""
    headers = AUTH | {"origin": "https://app.example"}
    for body in (query_body("1"), b""):
        answer = httpx.post(f"{server.url}/query/1", headers=headers, content=body)
        assert "https://app.example" == answer.headers["access-control-allow-origin"]
        assert "true" == answer.headers["access-control-allow-credentials"]
    assert "access-control-allow-origin" not in httpx.get(f"{server.url}/ping").headers


TRACE = "0af7651916cd43dd8448eb211c80319c"


@pytest.mark.parametrize(
    ("asked", "goes_on"),
    [
        (f"00-{TRACE}-b7ad6b7169203331-01", True),
        (f"00-{TRACE.upper()}-b7ad6b7169203331-00", True),
        (f"00-{TRACE}-b7ad6b7169203331", False),
        (f"00-{TRACE[1:]}g-b7ad6b7169203331-01", False),
        ("", False),
    ],
)
def test_an_answer_belongs_to_the_trace_of_its_request(
    server: Running, asked: str, *, goes_on: bool
) -> None:
    """It has a span of its own; who names no trace is told a new one."""
    found = []
    for http2 in (False, True):
        with httpx.Client(http1=not http2, http2=http2) as client:
            answer = client.post(server.url + "/query/1", headers=AUTH | {"traceparent": asked})
        found.append(answer.headers["traceparent"].split("-"))

    assert [["00", "00"]] * 2 == [[parts[0], parts[3]] for parts in found]
    assert [goes_on] * 2 == [parts[1] == TRACE for parts in found]
    assert 2 == len({parts[2] for parts in found} - {"b7ad6b7169203331"})


def test_an_empty_body_is_told(server: Running) -> None:
    """A query without a body has its own sentence."""
    answer = httpx.post(f"{server.url}/query/1", headers=AUTH)

    assert "No request body provided" == answer.json()["error"]["message"]


@pytest.mark.parametrize(
    ("error", "status", "code"),
    [
        (TooManyPending("later"), 429, "limit_exceeded"),
        (OutcomeUnknown("unknown"), 503, "time_out"),
        (Contended("again"), 409, "contended_transaction"),
    ],
)
def test_refusals_have_their_status(
    server: Running, error: TooManyPending, status: int, code: str
) -> None:
    """The family of an error decides its status, here and only here."""
    server.database.outcome = error
    answer = httpx.post(f"{server.url}/query/1", headers=AUTH, content=query_body("1"))

    assert (status, {"error": {"code": code, "message": str(error)}}) == (
        answer.status_code,
        answer.json(),
    )


def test_a_deadline_below_a_second_is_called_aggressive(server: Running) -> None:
    """The words are Fauna's."""
    server.database.outcome = DeadlineExceeded("late")
    answer = httpx.post(f"{server.url}/query/1", headers=AUTH, content=query_body("1"))

    error = answer.json()["error"]
    assert (440, "time_out") == (answer.status_code, error["code"])
    assert error["message"].startswith(
        "Client set aggressive deadline: query needs 1000, timed out within "
    )


def test_nothing_is_done_in_less_than_ten_milliseconds(server: Running) -> None:
    """As with Fauna, which committed in steps of that length: tests of timeouts rely on it."""
    headers = {**AUTH, "x-query-timeout-ms": "9"}
    answer = httpx.post(f"{server.url}/query/1", headers=headers, content=query_body("1"))

    assert 440 == answer.status_code
    assert [] == server.database.asked


def test_a_failed_query_is_400_with_a_summary(server: Running) -> None:
    """Errors of the language carry code, message, summary and stats."""
    server.database.outcome = QueryError("abort", "Query aborted.", abort=[1])
    headers = AUTH | {"x-format": "tagged", "x-query-tags": "a=b"}
    answer = httpx.post(f"{server.url}/query/1", headers=headers, content=query_body("1"))
    body = answer.json()

    assert 400 == answer.status_code
    assert {"code": "abort", "message": "Query aborted.", "abort": [{"@int": "1"}]} == body["error"]
    assert body["summary"].startswith("error: Query aborted.")
    assert "a=b" == body["query_tags"]


def test_an_answer_says_how_long_it_took(server: Running) -> None:
    """Who evaluates has no clock; nothing takes no time at all."""
    stats = b'{"read_ops":1,"query_time_ms":0}'
    server.database.outcome = Answer(200, b"1", "", 17, 5, stats)
    answer = httpx.post(f"{server.url}/query/1", headers=AUTH, content=query_body("1"))

    assert 1 <= answer.json()["stats"]["query_time_ms"] < 10_000


def test_a_failed_transaction_keeps_its_time(server: Running) -> None:
    """An error that a leader answered is sent as it was rendered there."""
    server.database.outcome = Answer(
        400, b'{"code":"abort","message":"m"}', "s", 17, 5, b'{"read_ops":1}'
    )
    answer = httpx.post(f"{server.url}/query/1", headers=AUTH, content=query_body("1"))

    assert 400 == answer.status_code
    assert {
        "error": {"code": "abort", "message": "m"},
        "summary": "s",
        "txn_ts": 17,
        "stats": {"read_ops": 1},
        "schema_version": 5,
    } == answer.json()
