"""Every call to a member against every kind of hostile response, over real TLS."""

import asyncio
import gzip
import ssl
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest
from aiohttp import web

from fauna_operator import pki
from fauna_operator.clients.admin_api import Address, AdminClient, AdminSession
from fauna_operator.clients.database_api import Connection, DatabaseClient
from fauna_operator.errors import OperatorError
from fauna_operator.model.limits import TEXT_BYTES_MAX

CLUSTER_ID = "ab" * 16
STATUS = {"state": "member", "cluster_id": CLUSTER_ID, "incarnation": 1, "member_id": 1}
CALLS = ("get_status", "post", "query", "get_schema", "post_schema")
LONG = "a" * 100_000
encode = msgspec.json.encode
# The status, headers and body of a response, and the calls that must fail with it.
RESPONSES: dict[str, tuple[int, dict[str, str], bytes, tuple[str, ...]]] = {
    "valid": (200, {}, encode({**STATUS, "padding": LONG}), ()),
    **{str(code): (code, {"Location": "/private"}, b"", CALLS) for code in (301, 303, 307, 308)},
    "too large": (200, {}, encode({**STATUS, "padding": LONG * 30}), CALLS),
    "compressed": (200, {"Content-Encoding": "gzip"}, gzip.compress(encode(STATUS)), ("query",)),
    "not an object": (200, {}, b"[1]", ("get_status", "query")),
    "not UTF-8": (200, {}, b'{"state": "\xff"}', ("get_status", "query")),
    "deep": (200, {}, b'{"a":' + b"[" * 100_000, ("get_status", "query")),
    "long field": (200, {}, encode({**STATUS, "version": LONG}), ("get_status",)),
    "many members": (200, {}, encode({**STATUS, "members": [{"id": 1}] * 999}), ("get_status",)),
    "long error": (400, {}, encode({"error": {"message": LONG}}), CALLS),
    "odd error": (400, {}, encode({"error": {"constraint_failures": [1]}}), CALLS),
    "text error": (403, {}, b"private text", CALLS),
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("name", RESPONSES)
def test_response_leads_nowhere_and_causes_only_a_short_error(name: str, tmp_path: Path) -> None:
    status, headers, body, must_fail = RESPONSES[name]
    ca, paths = pki.create_ca("orders", time.time()), []
    pair = pki.issue(ca, cluster_id=CLUSTER_ID, names=("member",), now=time.time())
    (tmp_path / "leaf.pem").write_bytes(pair.certificate + pair.key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "leaf.pem")
    errors: dict[str, str] = {}

    async def handle(request: web.BaseRequest) -> web.Response:
        paths.append(request.path)
        return web.Response(status=status, headers=headers, body=body)

    async def call_all(session: AdminSession, port: int) -> None:
        admin, database = AdminClient(session), DatabaseClient(session)
        admin.trust(ca, CLUSTER_ID, time.time())
        address = Address(1, "127.0.0.1", "member", port)
        connection = Connection("127.0.0.1", "secret", ca.certificate.decode(), "member", port)
        calls: tuple[Callable[[], Awaitable[Any]], ...] = (
            lambda: admin.get_status(address),
            lambda: admin.post(address, "/cluster/drain", {}),
            lambda: database.query(connection, "", "1"),
            lambda: database.get_schema(connection, "", "files"),
            lambda: database.post_schema(connection, "", "diff", {}),
        )
        for method, call in zip(CALLS, calls, strict=True):
            try:
                await call()
            except OperatorError as error:
                errors[method] = str(error)

    async def main() -> None:
        runner = web.ServerRunner(web.Server(handle, access_log=None))
        await runner.setup()
        try:
            await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()
            async with AdminSession() as session:
                await call_all(session, runner.addresses[0][1])
        finally:
            await runner.cleanup()

    asyncio.run(main())

    assert len(CALLS) == len(paths)
    assert set(must_fail) <= set(errors)
    assert bool(must_fail) == bool(errors)
    assert [] == [each for each in errors.values() if len(each) > TEXT_BYTES_MAX]
    assert "private" not in str(errors)
