"""Tests of the responses to FQL v4 and GraphQL clients."""

import httpx
import pytest

from faunadb.errors import TooManyPending
from faunadb.model.codec import QueryResponse
from support.http_server import ServerThread

PROBE = b'{"now":null}'


def post(server: ServerThread, path: str, body: bytes, secret: str = "secret") -> httpx.Response:
    return httpx.post(
        server.url + path, content=body, headers={"authorization": f"Bearer {secret}"}
    )


@pytest.mark.parametrize("body", [PROBE, b'{ "now": null }\n'])
def test_probe_returns_the_transaction_time(server: ServerThread, body: bytes) -> None:
    response = post(server, "/", body)

    assert 200 == response.status_code
    assert {"resource": {"@ts": "2023-11-14T22:13:20.000001Z"}} == response.json()


@pytest.mark.parametrize(
    ("secret", "outcome", "status", "code"),
    [
        ("wrong", None, 401, "unauthorized"),
        ("secret:gone:admin", QueryResponse(401, b"{}", "", 0, 0), 401, "unauthorized"),
        ("secret", TooManyPending("Busy."), TooManyPending.http_status, TooManyPending.code),
    ],
)
def test_failed_probe_has_the_v4_format(
    server: ServerThread, secret: str, outcome: QueryResponse | None, status: int, code: str
) -> None:
    server.database.outcome = outcome

    response = post(server, "/", PROBE, secret)

    [error] = response.json()["errors"]
    assert (status, code) == (response.status_code, error["code"])
    assert error["description"]


@pytest.mark.sampled(3)
@pytest.mark.parametrize("secret", ["secret", "from-the-hosted-service"])
@pytest.mark.parametrize("path", ["/", "/stream?fields=document"])
@pytest.mark.parametrize("body", [b'{"add":[1,2]}', b"[" * 1000], ids=["query", "malformed"])
def test_v4_query_is_explained_without_running_anything(
    server: ServerThread, secret: str, path: str, body: bytes
) -> None:
    response = post(server, path, body, secret)

    [error] = response.json()["errors"]
    assert (400, [], "invalid expression") == (
        response.status_code,
        error["position"],
        error["code"],
    )
    assert "only FQL v10" in error["description"]
    assert "Migrate from Fauna" in error["description"]
    assert [] == server.database.queries


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [("POST", "/graphql", 200), ("GET", "/graphql?query={a}", 200), ("POST", "/import", 400)],
)
def test_graphql_request_is_explained(
    server: ServerThread, method: str, path: str, status: int
) -> None:
    response = httpx.request(method, server.url + path)

    assert (status, ["errors"]) == (response.status_code, list(response.json()))
    assert "no GraphQL API" in response.json()["errors"][0]["message"]
    assert [] == server.database.queries
