"""Tests of the limits of the admin port and the archiver's port."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

import pytest
import uvloop
from aiohttp import web

from faunadb.net.http_listener import HttpLimits, HttpListener

HANG_S = 10.0
HEAD = b"GET /slow HTTP/1.1\r\nhost: x\r\n"


@contextlib.asynccontextmanager
async def connection(
    limits: HttpLimits, *, trusted: bool
) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    async def slow(_: web.Request) -> web.Response:
        await asyncio.sleep(0.3)
        return web.Response(text="done")

    app = web.Application()
    app.router.add_get("/slow", slow)
    listener = HttpListener(app, limits, lambda _: trusted)
    reader, writer = await asyncio.open_connection(
        "127.0.0.1", await listener.start("127.0.0.1", 0)
    )
    try:
        async with asyncio.timeout(HANG_S):
            yield reader, writer
    finally:
        writer.close()
        await listener.close()


def exchange(sent: bytes, limits: HttpLimits, *, trusted: bool) -> bytes:
    """Send bytes and return what arrives until the server closes the connection."""

    async def run() -> bytes:
        async with connection(limits, trusted=trusted) as (reader, writer):
            writer.write(sent)
            with contextlib.suppress(ConnectionError):
                return await reader.read()
            return b""

    return uvloop.run(run())


@pytest.mark.parametrize("trusted", [False, True])
def test_connection_with_large_headers_is_closed(trusted: bool) -> None:
    lines = b"x: %s\r\n" % (b"a" * 8000) * (40 if trusted else 3)

    assert b"" == exchange(HEAD + lines, HttpLimits(anonymous_s=99), trusted=trusted)


@pytest.mark.parametrize("trusted", [False, True])
@pytest.mark.parametrize("sent", [b"", HEAD])
def test_connection_without_a_complete_request_is_closed(sent: bytes, trusted: bool) -> None:
    assert b"" == exchange(sent, HttpLimits(anonymous_s=0.05, idle_s=0.05), trusted=trusted)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("path", [b"/slow", b"/absent"])
def test_anonymous_connection_serves_one_request(path: bytes) -> None:
    request = HEAD.replace(b"/slow", path) + b"\r\n"

    assert 1 == exchange(2 * request, HttpLimits(anonymous_s=99), trusted=False).count(b"HTTP/1.1")


@pytest.mark.slow
def test_authenticated_connection_is_kept_and_its_responses_may_be_slow() -> None:
    received = exchange(2 * (HEAD + b"\r\n"), HttpLimits(idle_s=0.25), trusted=True)

    assert 2 == received.count(b"done")


def test_malformed_request_is_not_logged(caplog: pytest.LogCaptureFixture) -> None:
    assert b" 400 " in exchange(HEAD + b"no colon\r\n\r\n", HttpLimits(), trusted=False)
    assert [] == caplog.records
