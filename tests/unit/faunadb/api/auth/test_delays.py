"""The responses that a member delays, and those that it must not delay."""

import httpx
import pytest

from faunadb.api.transport import http_request
from faunadb.model.codec import PasswordCheck, QueryResponse
from support.http_server import query_body, running_server
from support.process.cluster import SECRET, TIMEOUT_S

KEY = "fnA" + "a" * 37
SHARED = [{"x-fauna-shared-client": value} for value in ("1", "true")]
FOREVER_S = 3600.0


def post(server, headers, body=query_body("1"), timeout_s=TIMEOUT_S):  # noqa: B008 - immutable
    headers = {"authorization": "Bearer secret", **headers}
    url = f"{server.url}/query/1"
    return httpx.post(url, content=body, headers=headers, timeout=timeout_s, trust_env=False)


@pytest.mark.parametrize("secret", [KEY, "x", f"{SECRET}:nonsense"])
def test_invalid_secret_is_delayed_only_while_a_root_secret_is_weak(secret):
    headers = {"authorization": f"Bearer {secret}"}
    with running_server() as server:
        server.database.knows_keys = False
        server.database.outcome = QueryResponse(401, b"{}", "", 0, 0)
        state = server.http_server.state
        state.failures.secret_delay_s = lambda _: FOREVER_S

        state.routes.authenticator.set_root_secrets([SECRET])
        assert 401 == post(server, headers).status_code

        state.routes.authenticator.set_root_secrets([SECRET, "secret"])
        with pytest.raises(httpx.TimeoutException):
            post(server, headers, timeout_s=0.2)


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
