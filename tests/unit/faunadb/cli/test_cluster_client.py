"""The failover of a command's requests, and the errors after which it does not repeat them."""

from contextlib import closing
from unittest.mock import patch

import httpx
import pytest

from faunadb.cli.cluster_client import ClusterClient, RequestFailed, RequestRefused, discover
from faunadb.cli.connection import Connection
from faunadb.errors import TooManyWrongPasswords
from support.http_server import query_body, running_server


def cluster_of(*endpoints: str, cluster_id: str = "ours") -> httpx.Response:
    members = [{"endpoint": each} for each in endpoints]
    return httpx.Response(200, json={"cluster_id": cluster_id, "time_us": 1, "members": members})


def scripted_client(statuses: list[int], patience_s: float = 60) -> tuple[ClusterClient, list[str]]:
    """Return a client of the members a, b and c, and the list of the hosts of its attempts."""
    hosts: list[str] = []

    def respond(request: httpx.Request) -> httpx.Response:
        hosts.append(request.url.host)
        return httpx.Response(statuses.pop(0), headers={"retry-after": "60"})

    client = ClusterClient(Connection("http://a", "secret"), patience_s)
    client._http = httpx.Client(transport=httpx.MockTransport(respond))
    client._endpoints += ["http://b", "http://c"]
    return client, hosts


def test_discovery_keeps_only_the_members_of_the_same_cluster_that_respond() -> None:
    def respond(request: httpx.Request) -> httpx.Response:
        if request.url.host == "down":
            raise httpx.ConnectError("refused")
        if request.url.host == "foreign":
            return cluster_of(cluster_id="theirs")
        return cluster_of("http://plain", *map("https://{}".format, ("b", "a", "down", "foreign")))

    with patch.object(httpx.HTTPTransport, "handle_request", side_effect=respond):
        endpoints, _ = discover(Connection("https://a", "secret"), members=True)

    assert ["https://a", "https://b"] == endpoints


def test_address_that_a_lone_member_lists_gets_no_secret() -> None:
    lone = cluster_of("http://127.0.0.1:8443")

    with patch.object(httpx.HTTPTransport, "handle_request", return_value=lone) as send:
        discover(Connection("http://container", "secret"), members=True)

    assert ["container"] == [call.args[0].url.host for call in send.call_args_list]


@pytest.mark.parametrize(
    ("status", "expected"), [(409, "aaa"), (440, "aaa"), (429, "abb"), (502, "abb"), (503, "abb")]
)
def test_later_requests_avoid_a_member_only_if_it_was_at_fault(status: int, expected: str) -> None:
    client, hosts = scripted_client([status, 200, 200])

    client.post("/query/1", b"")
    client.child("shop").post("/query/1", b"")

    assert expected == "".join(hosts)


@pytest.mark.slow
def test_wait_for_retry_after_ends_with_the_patience() -> None:
    client, hosts = scripted_client([429] * 3, patience_s=1)

    with pytest.raises(RequestFailed, match=r"HTTP 429\. Run the same command again"):
        client.post("/query/1", b"")

    assert ["a", "b", "c"] == hosts


def test_stopped_client_tries_no_other_member() -> None:
    client, hosts = scripted_client([429])
    client.stop()

    with pytest.raises(RequestFailed):
        client.post("/query/1", b"")

    assert ["a"] == hosts


def test_refused_password_is_not_retried() -> None:
    with running_server() as server:
        server.database.outcome = TooManyWrongPasswords("Refused.", retry_after_s=60)
        client = ClusterClient(Connection(server.url, "secret"), patience_s=1)

        with closing(client), pytest.raises(RequestRefused, match="Refused"):
            client.post("/query/1", query_body("1"))

        assert 1 == server.http_server.state.requests_total
