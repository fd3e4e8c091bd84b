"""Tests of the operator's client for a member's client API."""

import asyncio
import socket

import pytest

from fauna_operator.clients.admin_api import AdminSession
from fauna_operator.clients.database_api import RESPONSE_BYTES_MAX, Connection, DatabaseClient
from fauna_operator.errors import Refused, Unreachable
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


@pytest.mark.parametrize("is_dropped", [True, False], ids=["dropped", "rejected"])
def test_missing_response_names_the_port_and_suggests_a_policy(is_dropped: bool) -> None:
    async def request() -> None:
        async with AdminSession() as session:
            timeout_s = 0.01 if is_dropped else 60
            await session.request(
                f"http://127.0.0.1:{port}/",
                None,
                {},
                tls=False,
                host="",
                timeout_s=timeout_s,
                bytes_max=1,
            )

    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        port = silent.getsockname()[1]
        if is_dropped:
            silent.listen()
        with pytest.raises(
            Unreachable, match=f"NetworkPolicies allow the operator to reach port {port}"
        ):
            asyncio.run(request())


def test_unresponsive_members_of_one_namespace_do_not_delay_another(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def request(url: str, *_: object, **__: object) -> tuple[int, bytes]:
        if "10.0.0.1" in url:
            await asyncio.Event().wait()
        return 200, b"{}"

    async def main() -> list[bool]:
        session = AdminSession()
        monkeypatch.setattr(session, "request", request)
        calls = [
            asyncio.create_task(DatabaseClient(session, name).query(Connection(ip, ""), "", "1"))
            for name, ip in [*[("guest", "10.0.0.1")] * 100, ("shop", "10.0.0.2")]
        ]
        await asyncio.sleep(0)
        return [each.done() for each in calls]

    assert [*[False] * 100, True] == asyncio.run(main())
