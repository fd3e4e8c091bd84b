"""Tests that repeated separators in a request's head cost little more CPU time than letters."""

import asyncio
import time

import h2.config
import h2.connection
import pytest

from faunadb.api.cors import ALLOWED_HEADERS
from faunadb.api.transport.server import HttpServer
from support.http_server import FakeDatabase
from support.memory_connection import MemoryConnection, memory_server

VALUE_BYTES = 30_000
FILLERS = (",", "a,", ";", "=", ":", ".", "/", "&", "%", "-", "0", " ", '"')
COST_RATIO_MAX = 100  # Quadratic work on such a value costs thousands of times as much.
OTHER_HEADERS = (
    "accept", "access-control-request-headers", "access-control-request-method", "connection",
    "content-encoding", "content-length", "expect", "host", "http2-settings", "if-none-match",
    "origin", "transfer-encoding", "upgrade", "x-fauna-request-attempt", "x-fauna-request-id",
    "x-max-staleness-ms",
)  # fmt: skip
# Each place is a header, and the text before the separators in its value.
PLACES = (
    *((name, "a") for name in (*ALLOWED_HEADERS, *OTHER_HEADERS)),
    *((":path", path) for path in ("/", "/ping?a=", "/query/1?", "/console/", "/schema/1/files/")),
    *(("authorization", scheme) for scheme in ("Bearer ", "Bearer secret:", "Basic ")),
    ("origin", "http://"),
)


def encode(version: int, method: str, name: str, value: str) -> bytes:
    headers = {":path": "/query/1", "host": "x", "authorization": "Bearer secret", name: value}
    path = headers.pop(":path")
    if version == 1:
        lines = [f"{method} {path} HTTP/1.1", *map(": ".join, headers.items()), "", ""]
        return "\r\n".join(lines).encode()
    client = h2.connection.H2Connection(h2.config.H2Configuration(validate_outbound_headers=False))
    client.initiate_connection()
    with_huffman = client.encoder.encode  # Its Huffman coder takes quadratic time.
    client.encoder.encode = lambda fields: with_huffman(fields, huffman=False)
    pseudo = [(":method", method), (":scheme", "http"), (":path", path)]
    client.send_headers(1, [*pseudo, *headers.items()], end_stream=True)
    return client.data_to_send()


async def cpu_s(server: HttpServer, request: bytes) -> float:
    connection, began_s = MemoryConnection(server), time.thread_time()
    await connection.send(request)
    connection.close()
    return time.thread_time() - began_s


@pytest.mark.sampled(1)
@pytest.mark.parametrize("method", ["OPTIONS", "GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"])
@pytest.mark.parametrize("version", [1, 2])
def test_separators_cost_little_more_than_letters(version: int, method: str) -> None:
    async def main() -> None:
        async with memory_server(FakeDatabase()) as server:
            control = encode(version, method, "x-unknown", "a" * VALUE_BYTES)
            limit_s = COST_RATIO_MAX * min([await cpu_s(server, control) for _ in range(3)])
            for name, prefix in PLACES:
                for filler in FILLERS:
                    value = f"{prefix}{filler * (VALUE_BYTES // len(filler))}a"
                    request = encode(version, method, name, value)
                    if await cpu_s(server, request) > limit_s:  # It may be a garbage collection.
                        least_s = min([await cpu_s(server, request) for _ in range(3)])
                        assert least_s < limit_s, (name, prefix, filler)

    asyncio.run(main())
