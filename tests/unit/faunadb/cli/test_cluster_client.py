"""The errors after which a command does not repeat its request."""

from contextlib import closing

import pytest

from faunadb.cli.cluster_client import ClusterClient, RequestRefused
from faunadb.cli.connection import Connection
from faunadb.errors import TooManyWrongPasswords
from support.http_server import query_body, running_server


def test_refused_password_is_not_retried() -> None:
    with running_server() as server:
        server.database.outcome = TooManyWrongPasswords("Refused.", retry_after_s=60)
        client = ClusterClient(Connection(server.url, "secret"), patience_s=1)

        with closing(client), pytest.raises(RequestRefused, match="Refused"):
            client.post("/query/1", query_body("1"))

        assert 1 == server.http_server.state.requests_total
