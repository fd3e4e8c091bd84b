"""Tests of the operator's client for a member's client API."""

import asyncio

import pytest

from fauna_operator.clients.admin_api import AdminSession
from fauna_operator.clients.database_api import RESPONSE_BYTES_MAX, Connection, DatabaseClient
from fauna_operator.errors import Refused
from faunadb.model.codec import QueryResponse
from support.http_server import running_server


def test_oversized_response_is_refused() -> None:
    """A tenant decides the size of its keys, and must not exhaust the operator's memory."""

    async def fetch(length: int) -> int:
        server.database.outcome = QueryResponse(200, b'"%b"' % (b"x" * length), "", 1, 1)
        async with AdminSession() as session:
            connection = Connection("127.0.0.1", "secret", port=server.port)
            response = await DatabaseClient(session).query(connection, "", "1")
        return len(response["data"])

    with running_server() as server:
        fitting = RESPONSE_BYTES_MAX - 1000
        assert fitting == asyncio.run(fetch(fitting))
        with pytest.raises(Refused, match="larger than 2048 KiB"):
            asyncio.run(fetch(RESPONSE_BYTES_MAX))
