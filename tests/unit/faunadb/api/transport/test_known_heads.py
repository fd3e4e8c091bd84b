"""Tests that the cache of HTTP/1.1 heads gives the same requests as the full parser."""

import asyncio
import random
import re

import pytest

from faunadb.api.request import Request
from faunadb.api.responses import Response
from faunadb.api.transport import http1, known_heads
from faunadb.api.transport.http1 import Http1
from faunadb.api.transport.server import HttpServer
from support.effort import fuzz_inputs
from support.http_client import http1_query
from support.http_server import FakeDatabase
from support.memory_connection import MemoryConnection, memory_server

FUZZ = fuzz_inputs(150)
STARTS = [
    *8 * [b"POST /query/1 HTTP/1.1"],
    b"GET /ping?scope=node HTTP/1.1",
    b"HEAD http://x/ping HTTP/1.1",
    b"POST /query/1 HTTP/1.0",
    b"\r\nPOST /query/1 HTTP/1.1",
    b"CONNECT x:1 HTTP/1.1",
]
LINES = [
    *4 * [b"Host: x", b"x-format: tagged", b"X-Last-Txn-Ts: %v", b"traceparent: %v"],
    b"x-fauna-request-id: %v",
    b"x-last-txn-ts:%v",
    b"x-last-txn-ts:1",
    b"x-other: %v",
    b"x-other: a\rauthorization: %v",
    b"x-other: a\nx-last-txn-ts: %v",
    b" folded",
    b"authorization: %v",
    b"content-length: %v",
    b"connection: keep-alive",
    b"connection: close",
    b"expect: 100-continue",
    b"transfer-encoding: chunked",
    b"connection: upgrade\r\nupgrade: h2c",
]
LENGTHS = [*6 * [b"Content-Length: %d"], b"content-length: 0%d", b"content-length:  %d ", b"x: %d"]
ODD_VALUES = [
    b"",
    b" 1",
    b"1 ",
    b"a b",
    b"a  b c",
    b"\t1",
    b"\xe9",
    b"\0",
    b"1\r",
    b"-1",
    b"9" * 30,
]
SECRETS = [*8 * [b"Bearer secret"], b"Bearer secret:server", b"Bearer wrong", b"Bearer secret "]


def random_requests(rng: random.Random) -> bytes:
    """Return requests of one form, whose values differ and of which some are damaged."""
    lines = [*dict.fromkeys(rng.sample(LINES, rng.randrange(4))), b"authorization: %a"]
    lines.append(rng.choice(LENGTHS))
    rng.shuffle(lines)
    form = b"\r\n".join([rng.choice(STARTS), *lines, b"", b""])

    def value(_: object) -> bytes:
        return rng.choice(ODD_VALUES) if rng.random() < 0.15 else b"%d" % rng.randrange(3)

    requests = bytearray()
    for _ in range(6):
        body = rng.choice([b"", b"{}", b"0\r\n\r\n", http1_query(), b"x" * 5000])
        head = bytearray(re.sub(b"%v", value, form))
        head = head.replace(b"%a", rng.choice(SECRETS)).replace(b"%d", b"%d" % len(body))
        if rng.random() < 0.1:
            head[rng.randrange(len(head))] = rng.choice(b"\r\n :\t\0aA9\xff")
        requests += head + body + b"|"
    return bytes(requests)


async def outcome(server: HttpServer, reads: list[bytes]) -> tuple[list[object], bytes, bool]:
    """Return the requests that reach the routes, the output, and whether the server closed."""
    seen: list[object] = []

    def handle(request: Request) -> None:
        seen.append((request.method, request.target, [*request.headers.items()], request.body))
        request.respond(Response(200, b"{}"))

    server.state.routes.handle = handle
    connection = MemoryConnection(server)
    for data in reads:
        await connection.send(data)
    result = seen, connection.take(), connection.is_closed
    connection.close()
    return result


def test_known_heads_agree_with_the_parser(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http1, "response_traceparent", lambda trace: repr(trace).encode())
    monkeypatch.setattr(http1, "_THROTTLE_S", 0)
    rng, hits = random.Random(1), []

    async def main() -> None:
        async with memory_server(FakeDatabase()) as cached, memory_server(FakeDatabase()) as plain:
            plain.state.known_heads.match = lambda _: (None, 0)
            match = cached.state.known_heads.match

            def counting_match(data: bytes) -> tuple[object, int]:
                found = match(data)
                hits.append(isinstance(found[0], known_heads.Head))
                return found

            cached.state.known_heads.match = counting_match
            for _ in range(2 * FUZZ):
                reads = []
                for request in random_requests(rng).split(b"|"):
                    cut = rng.randrange(2 * len(request) + 1)
                    reads += [request[:cut], request[cut:]]
                if rng.random() < 0.3:
                    reads = [b"".join(reads)]
                expected, actual = await outcome(plain, reads), await outcome(cached, reads)
                assert expected == actual, reads

    asyncio.run(main())
    assert sum(hits) > FUZZ


def test_only_the_first_head_of_a_shape_is_parsed(monkeypatch: pytest.MonkeyPatch) -> None:
    """The secret, the length and the timestamp vary, and the body comes in a read of its own."""
    parsed, on_url = [], Http1.on_url
    monkeypatch.setattr(Http1, "on_url", lambda self, url: (parsed.append(url), on_url(self, url)))
    database = FakeDatabase()

    async def main() -> None:
        async with memory_server(database) as server:
            for ts, role in (5, b"admin"), (60, b"server"), (700, b"client"):
                request = http1_query("1" * ts, b"X-Last-Txn-Ts: %d\r\n" % ts)
                head, end, body = request.replace(b"secret", b"secret:" + role).partition(
                    b"\r\n\r\n"
                )
                connection = MemoryConnection(server)
                await connection.send(head + end)
                await connection.send(body)

    asyncio.run(main())
    assert 1 == len(parsed)
    assert [(5, "admin"), (60, "server"), (700, "client")] == [
        (query.last_txn_ts, query.caller.role) for query in database.queries
    ]


def test_cache_is_bounded_and_holds_no_secret_or_anonymous_head() -> None:
    async def main() -> None:
        async with memory_server(FakeDatabase()) as server:
            heads, connection = server.state.known_heads._heads, MemoryConnection(server)
            await connection.send(b"GET /ping HTTP/1.1\r\nauthorization: Bearer wrong\r\n\r\n")
            assert not heads

            for number in range(known_heads.SHAPES_MAX + 5):
                await connection.send(http1_query("1", b"x-other: %d\r\n" % number))
            assert known_heads.SHAPES_MAX == len(heads)
            assert "secret" not in repr(heads)

    asyncio.run(main())
