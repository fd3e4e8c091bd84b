"""Tests of `GET /cluster/1`, through which a client discovers the other members."""

import json

import httpx

from faunadb.model.codec import QueryResponse
from support.http_server import ServerThread

AUTH = {"authorization": "Bearer secret"}


def test_cluster_route_lists_members_with_endpoint_and_role(server: ServerThread) -> None:
    response = httpx.get(f"{server.url}/cluster/1", headers=AUTH)

    assert 200 == response.status_code
    assert {
        "cluster_id": "ab" * 16,
        "voters": 1,
        "learners": 0,
        "members": [
            {
                "id": 1,
                "name": "dev",
                "endpoint": "http://dev:8443",
                "role": "voter",
                "leader": True,
            }
        ],
        "time_us": 7,
    } == json.loads(response.content)


def test_cluster_route_requires_a_secret(server: ServerThread) -> None:
    assert 401 == httpx.get(f"{server.url}/cluster/1").status_code


def test_member_that_has_not_joined_returns_503(server: ServerThread) -> None:
    """The client then tries another member."""
    server.database.cluster = None

    assert 503 == httpx.get(f"{server.url}/cluster/1", headers=AUTH).status_code


def test_only_get_is_served(server: ServerThread) -> None:
    """The membership cannot be changed through the client port."""
    assert 405 == httpx.post(f"{server.url}/cluster/1", headers=AUTH).status_code


def test_caller_that_may_not_list_members_gets_only_counts_and_time(server: ServerThread) -> None:
    server.database.outcome = QueryResponse(200, b'{"listed":false}', "", 0, 0)
    response = httpx.get(
        f"{server.url}/cluster/1", headers={"authorization": "Bearer secret:client"}
    )

    assert {
        "cluster_id": "",
        "voters": 1,
        "learners": 0,
        "members": [],
        "time_us": 7,
    } == json.loads(response.content)
