"""Benchmark of the HTTP server alone, over loopback, with a stub database.

    make bench NAME=http_server ARGS="[--connections 64] [--seconds 3] [--pipeline 1]"

The load is generated in a separate process over raw sockets, so that on two cores the server is the
bottleneck. The output is one line of JSON per protocol.
"""

import argparse
import asyncio
import json
import multiprocessing
import sys
import time
from typing import Any, cast

import h2.config
import h2.connection
import h2.events
import uvloop

from faunadb.api.auth.header import Authenticator
from faunadb.api.ports import PingScope
from faunadb.api.transport.server import HttpServer
from faunadb.model.codec import QueryResponse
from faunadb.node.requests import Query, Reply
from faunadb.server.process.system import cpu_time_s

BODY = b'{"query":{"fql":["Person.byId(",{"value":"101"},")"]},"arguments":{}}'
RESPONSE = QueryResponse(200, b'{"@int":"42"}', "", 1_700_000_000_000_000, 1)
HEAD = (
    b"POST /query/1 HTTP/1.1\r\nhost: localhost:8443\r\nauthorization: Bearer secret\r\n"
    b"accept-encoding: gzip\r\ncontent-type: application/json;charset=utf-8\r\n"
    b"x-format: tagged\r\nx-last-txn-ts: 1700000000000000\r\nx-driver: python\r\n"
    b"content-length: %d\r\n\r\n"
)


class StubDatabase:
    def submit(self, query: Query, reply: Reply) -> None:  # noqa: ARG002 - required by the interface
        reply(RESPONSE)

    def ping(self, scope: PingScope) -> bool:
        return scope != "all"


async def serve(port: "multiprocessing.Queue[int]") -> None:
    database: Any = StubDatabase()  # implements only the methods that the benchmark reaches
    server = HttpServer(database, Authenticator("secret"))
    port.put(await server.start("127.0.0.1", 0))
    await asyncio.Event().wait()


def run_server(port: "multiprocessing.Queue[int]") -> None:
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(serve(port))


class Http1Load(asyncio.Protocol):
    """Keeps `pipeline` requests in flight on one HTTP/1.1 connection."""

    responses = 0

    def __init__(self, pipeline: int) -> None:
        self._request = HEAD % len(BODY) + BODY
        self._pipeline = pipeline

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport = cast(asyncio.Transport, transport)  # uvloop's is not a subclass
        self._transport = transport
        transport.write(self._request * self._pipeline)

    def data_received(self, data: bytes) -> None:
        count = data.count(b"HTTP/1.1 200")
        self.responses += count
        self._transport.write(self._request * count)


class Http2Load(asyncio.Protocol):
    """Keeps `pipeline` streams in flight on one HTTP/2 connection."""

    responses = 0

    def __init__(self, pipeline: int) -> None:
        self._h2 = h2.connection.H2Connection(h2.config.H2Configuration(client_side=True))
        self._pipeline = pipeline

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport = cast(asyncio.Transport, transport)  # uvloop's is not a subclass
        self._transport = transport
        self._h2.initiate_connection()
        for _ in range(self._pipeline):
            self._send_request()
        transport.write(self._h2.data_to_send())

    def _send_request(self) -> None:
        stream = self._h2.get_next_available_stream_id()
        headers = [
            (":method", "POST"),
            (":path", "/query/1"),
            (":scheme", "http"),
            (":authority", "localhost"),
            ("authorization", "Bearer secret"),
            ("x-format", "tagged"),
        ]
        self._h2.send_headers(stream, headers)
        self._h2.send_data(stream, BODY, end_stream=True)

    def data_received(self, data: bytes) -> None:
        for event in self._h2.receive_data(data):
            if isinstance(event, h2.events.DataReceived):
                self._h2.acknowledge_received_data(
                    event.flow_controlled_length or 0, event.stream_id or 0
                )
            elif isinstance(event, h2.events.StreamEnded):
                self.responses += 1
                self._send_request()
        self._transport.write(self._h2.data_to_send())


async def load(
    kind: type[Http1Load | Http2Load], port: int, pid: int, options: argparse.Namespace
) -> tuple[float, float]:
    """Return the requests per second and the server's CPU time per request in µs."""
    loop = asyncio.get_running_loop()
    clients = []
    for _ in range(options.connections):
        _, client = await loop.create_connection(lambda: kind(options.pipeline), "127.0.0.1", port)
        clients.append(client)
    await asyncio.sleep(0.5)
    before, start_s, cpu_before_s = (
        sum(c.responses for c in clients),
        time.monotonic(),
        cpu_time_s(pid),
    )
    await asyncio.sleep(options.seconds)
    responses = sum(c.responses for c in clients) - before
    cpu_us = (cpu_time_s(pid) - cpu_before_s) * 1e6 / max(1, responses)
    return responses / (time.monotonic() - start_s), cpu_us


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--connections", type=int, default=64)
    parser.add_argument("--seconds", type=float, default=3.0, help="duration per protocol")
    parser.add_argument("--pipeline", type=int, default=1, help="requests in flight per connection")
    options = parser.parse_args()
    spawn = multiprocessing.get_context("spawn")
    ports: multiprocessing.Queue[int] = spawn.Queue()
    server = spawn.Process(target=run_server, args=(ports,), daemon=True)
    server.start()
    port = ports.get(timeout=20)
    try:
        for name, kind in (("http1", Http1Load), ("h2c", Http2Load)):
            with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
                assert server.pid is not None
                per_second, cpu_us = runner.run(load(kind, port, server.pid, options))
            line = {
                "bench": "http_server",
                "protocol": name,
                "connections": options.connections,
                "pipeline": options.pipeline,
                "requests_per_s": round(per_second),
                "server_cpu_us_per_request": round(cpu_us, 1),
            }
            sys.stdout.write(json.dumps(line) + "\n")
    finally:
        server.kill()


if __name__ == "__main__":
    main()
