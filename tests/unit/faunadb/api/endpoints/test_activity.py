"""The audit record of `/activity/1`, and its availability on a member that is full."""

import contextlib
from unittest import mock

import pytest

from faunadb.api.endpoints.activity import ActivityEndpoint
from faunadb.api.limits import Limits
from faunadb.node.activity.models import Activity
from faunadb.node.requests import Caller
from faunadb.node.tenants.budget import MemoryBudget
from support.http_client import connected, http1_head, http1_query
from support.http_server import FakeRequest, ServerThread, running_server

LIST, CANCEL = b'{"action":"list"}', b'{"action":"cancel","id":"s0123456789ab"}'
LIST_REQUEST = http1_head(len(LIST), "secret").replace(b"/query/", b"/activity/") + LIST


def status(server: ServerThread, request: bytes) -> int:
    with connected(server) as sock:
        sock.sendall(request)
        return int(sock.recv(12)[-3:])


@pytest.mark.parametrize(
    ("body", "count", "records"), [(CANCEL, 2, 1), (CANCEL, 0, 0), (LIST, 2, 0)]
)
def test_cancellation_that_finds_a_query_is_audited(body: bytes, count: int, records: int) -> None:
    database, audit = mock.Mock(activity=lambda _, __, done: done(Activity(count))), mock.Mock()
    request = FakeRequest(body=body, source="10.0.0.1")

    ActivityEndpoint(database, audit).handle(request, Caller())

    origin = {"actor": {"type": "root"}, "source": "10.0.0.1"}
    record = mock.call("query.cancel", {**origin, "name": "s0123456789ab", "count": 2})
    assert [record] * records == audit.mock_calls


@pytest.mark.parametrize(("requests_max", "memory_bytes"), [(0, 1 << 20), (8, 0)])
def test_administrator_and_probe_pass_when_queries_are_refused(
    requests_max: int, memory_bytes: int
) -> None:
    limits = Limits(requests_in_flight_max=requests_max)
    with running_server(limits, memory=MemoryBudget(memory_bytes)) as server:
        assert 429 == status(server, http1_query())
        assert 200 == status(server, LIST_REQUEST)
        assert 200 == status(server, b"GET /ping HTTP/1.1\r\nhost: localhost\r\n\r\n")


def test_administrator_passes_when_the_root_secret_has_every_connection() -> None:
    with running_server(Limits(connections_max=64)) as server, contextlib.ExitStack() as stack:
        for _ in range(64):
            sock = stack.enter_context(connected(server))
            sock.sendall(http1_query())
            assert sock.recv(12).endswith(b"200")

        assert 200 == status(server, LIST_REQUEST)
