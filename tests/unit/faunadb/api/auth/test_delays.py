"""The responses that a member delays, and their agreement with the lanes of the clients."""

from itertools import product

import httpx
import pytest

from fauna_client.connections import lanes
from fauna_client.steps import Send
from faunadb.api.auth.header import GENERATED_SECRET, Authenticator
from faunadb.api.transport import http_request
from faunadb.model.codec import PasswordCheck, QueryResponse
from support.http_server import query_body, running_server
from support.process.cluster import ROOT, TIMEOUT_S

KEY, TOKEN, JWT = "fnA" + "a" * 37, "fnE" + "-" * 48, "eyJhbGciOiJSUzI1NiJ9.e30.c2ln"
KEYS = (KEY, TOKEN, JWT, "secret", "x", "fn", "ey..", f"{KEY}!", f"{KEY} ", KEY * 500, "")
SCOPES = ("", ":", ":admin", ":a/b:server", ":nonsense", "::::", ":@unlimited", ":" + "a" * 20_000)
SHARED = {"x-fauna-shared-client": "true"}
FOREVER_S = 3600.0


def post(server, secret="secret", body=query_body("1"), **headers):  # noqa: B008 - immutable
    headers["authorization"] = f"Bearer {secret}"
    url = f"{server.url}/query/1"
    return httpx.stream(
        "POST", url, content=body, headers=headers, timeout=TIMEOUT_S, trust_env=False
    )


def test_client_sets_aside_exactly_the_secrets_that_a_member_delays():
    for key, scope in product(KEYS, SCOPES):
        header = f"Bearer {(key + scope).strip()}"
        lane = lanes.first_lane(Send("", "", "", 1, 1, 1, {"authorization": header}), "secret")

        assert Authenticator("secret").is_guess(header) == (lane is lanes.Lane.GUESS), header


def test_clients_have_the_pattern_of_the_members():
    assert GENERATED_SECRET == lanes.GENERATED_SECRET
    assert GENERATED_SECRET.pattern in (ROOT / "clients/typescript/src/lanes.ts").read_text()


@pytest.mark.parametrize("root", ["secret", KEY, TOKEN, JWT])
def test_near_miss_of_any_root_secret_is_a_guess(root):
    for scope in SCOPES:
        assert Authenticator("other", root).is_guess(f"Bearer {root[:-1]}Z{scope}")


@pytest.mark.parametrize("secret", [KEY, TOKEN, JWT, "secret:nonsense"])
def test_secret_that_is_no_guess_is_rejected_without_a_delay(secret):
    with running_server() as server:
        server.database.knows_keys = False
        server.database.outcome = QueryResponse(401, b"{}", "", 0, 0)
        server.http_server.state.failures.secret_delay_s = lambda _: FOREVER_S
        with post(server, secret) as response:
            assert 401 == response.status_code


def test_invalid_request_of_a_shared_client_is_not_delayed(monkeypatch):
    monkeypatch.setattr(http_request, "THROTTLE_S", FOREVER_S)
    with running_server() as server, post(server, body=b"", **SHARED) as response:
        assert 400 == response.status_code


def delay_password(server, status, delay_s):
    checks = (PasswordCheck("/", 1, status == 200),)
    server.database.outcome = QueryResponse(status, b"{}", "", 0, 0, password_checks=checks)
    server.http_server.state.failures.password_delay_s = lambda *_: delay_s


def test_announcement_is_the_same_for_a_right_and_a_wrong_password():
    heads = []
    with running_server() as server:
        for status in (200, 400):
            delay_password(server, status, FOREVER_S)
            with post(server, **SHARED) as response:
                heads.append((response.status_code, {**response.headers, "traceparent": ""}))
        assert 2 == len(server.http_server.state.in_flight)

    assert 202 == heads[0][0]
    assert heads[0] == heads[1]


@pytest.mark.parametrize(
    ("headers", "status", "start"), [({}, 400, b"{"), (SHARED, 202, b"400\n{")]
)
def test_delay_is_announced_only_on_request(headers, status, start):
    with running_server() as server:
        delay_password(server, 400, 0.01)
        with post(server, **headers) as response:
            assert status == response.status_code
            assert response.read().startswith(start)
        assert 0 == server.http_server.state.bodies_bytes
