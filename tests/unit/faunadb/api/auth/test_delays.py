"""The responses that a member delays, and those that it must not delay."""

import httpx
import pytest

from faunadb.api.transport import http_request
from faunadb.errors import TooManyWrongPasswords
from faunadb.model.codec import PasswordCheck, QueryResponse
from support.http_server import query_body, running_server
from support.process.cluster import SECRET, TIMEOUT_S

KEY = "fnA" + "a" * 37
SHARED = [{"x-fauna-shared-client": value} for value in ("1", "true")]
FOREVER_S = 3600.0


def post(server, headers, body=query_body("1"), path="/query/1"):  # noqa: B008 - immutable
    headers = {"authorization": "Bearer secret", **headers}
    url = server.url + path
    return httpx.post(url, content=body, headers=headers, timeout=TIMEOUT_S, trust_env=False)


@pytest.mark.parametrize("secret", [KEY, "x", f"{SECRET}:nonsense"])
def test_invalid_secret_of_a_shared_client_is_counted_and_not_delayed(monkeypatch, secret):
    monkeypatch.setattr(http_request, "THROTTLE_S", FOREVER_S)
    headers = {"authorization": f"Bearer {secret}", **SHARED[0]}
    with running_server() as server:
        server.database.knows_keys = False
        server.database.outcome = QueryResponse(401, b"{}", "", 0, 0)

        assert 401 == post(server, headers).status_code
        assert 1 == server.http_server.state.failures.totals["secret"]


@pytest.mark.parametrize("headers", SHARED)
def test_invalid_request_of_a_shared_client_is_not_delayed(monkeypatch, headers):
    monkeypatch.setattr(http_request, "THROTTLE_S", FOREVER_S)
    with running_server() as server:
        assert 400 == post(server, headers, body=b"").status_code


@pytest.mark.parametrize("headers", [{}, *SHARED])
def test_wrong_passwords_are_counted_and_get_an_ordinary_response(headers):
    checks = (PasswordCheck("/", 1, False),) * 30 + (PasswordCheck("/", 2, True),)
    with running_server() as server:
        server.database.outcome = QueryResponse(400, b"{}", "", 0, 0, password_checks=checks)

        assert 400 == post(server, headers).status_code
        assert 30 == server.http_server.state.failures.totals["password"]


@pytest.mark.parametrize(("attempt", "status"), [("1", 429), ("2", 503)])
@pytest.mark.parametrize(
    ("path", "body"), [("/query/1", query_body("1")), ("/feed/1", b'{"token": "t"}')]
)
def test_refused_password_has_its_code_and_delay_in_every_attempt(attempt, status, path, body):
    headers = {"x-fauna-request-id": "1-" + "0" * 32, "x-fauna-request-attempt": attempt}
    with running_server() as server:
        server.database.outcome = TooManyWrongPasswords("Refused.", retry_after_s=60)
        response = post(server, headers, body, path)

    assert status == response.status_code
    assert TooManyWrongPasswords.code == response.json()["error"]["code"]
    assert "60" == response.headers["retry-after"]
