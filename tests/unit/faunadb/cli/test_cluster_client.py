"""The failover of a command's requests, and the errors after which it does not repeat them."""

from contextlib import closing

import httpx
import pytest

from faunadb.cli.cluster_client import ClusterClient, RequestFailed, RequestRefused
from faunadb.cli.connection import Connection
from faunadb.errors import TooManyWrongPasswords
from support.http_server import query_body, running_server


def scripted_client(statuses: list[int], patience_s: float = 60) -> tuple[ClusterClient, list[str]]:
    """Return a client of the members a, b and c, and the list of the hosts of its attempts."""
    hosts: list[str] = []

    def respond(request: httpx.Request) -> httpx.Response:
        if request.url.path == "/cluster/1":
            members = [{"endpoint": f"http://{name}"} for name in "abc"]
            return httpx.Response(200, json={"members": members})
        hosts.append(request.url.host)
        return httpx.Response(statuses.pop(0), headers={"retry-after": "60"})

    client = ClusterClient(Connection("http://a", "secret"), patience_s)
    client._http = httpx.Client(base_url="http://a", transport=httpx.MockTransport(respond))
    client.discover_members()
    return client, hosts


@pytest.mark.parametrize(
    ("status", "expected"), [(409, "aaa"), (440, "aaa"), (429, "abb"), (502, "abb"), (503, "abb")]
)
def test_later_requests_avoid_a_member_only_if_it_was_at_fault(status: int, expected: str) -> None:
    client, hosts = scripted_client([status, 200, 200])

    client.post("/query/1", b"")
    client.child("shop").post("/query/1", b"")

    assert expected == "".join(hosts)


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
