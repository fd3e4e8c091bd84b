"""Closed-loop load generator that runs many clients in one process.

Each client sends raw HTTP/1.1 over a persistent connection, with one query in flight.
"""

import asyncio
import itertools
import json
import random
import re
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import cast

import uvloop

SECRET = "test-root-secret-4kP9zQ7m"
TEXT = "x" * 100  # the payload of each document
CREATE_COLLECTION = 'Collection.create({name: "Bench", indexes: {byN: {terms: [{field: "n"}]}}})'
WARMUP_S = 1.0
LENGTH = re.compile(rb"\r\ncontent-length: (\d+)", re.IGNORECASE)
HEAD_END = b"\r\n\r\n"


@dataclass(frozen=True)
class LoadResult:
    """Successful requests per second, latency percentiles and the number of failed requests."""

    per_second: float
    p50_ms: float
    p99_ms: float
    failed: int


def request(template: list[object]) -> bytes:
    """Return the HTTP request for a query template."""
    body = json.dumps({"query": {"fql": template}}, separators=(",", ":")).encode()
    head = (
        f"POST /query/1 HTTP/1.1\r\nhost: bench\r\nauthorization: Bearer {SECRET}\r\n"
        f"x-format: tagged\r\ncontent-length: {len(body)}\r\n\r\n"
    )
    return head.encode() + body


def writes() -> Iterator[bytes]:
    """Yield requests that create small documents. They share one query text, compiled once."""
    while True:
        value = {"value": {"@int": str(random.randrange(10**9))}}
        yield request(["Bench.create({n: ", value, f', text: "{TEXT}"}}).id'])


class Client(asyncio.Protocol):
    """Sends the next query as soon as the previous response arrives."""

    def __init__(self, requests: Iterator[bytes]) -> None:
        self._requests, self._buffer = requests, b""
        self._start_s = 0.0
        self.times: list[float] = []
        self.failed = 0
        self.stopped = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self._send_request()

    def data_received(self, data: bytes) -> None:
        self._buffer += data
        head = self._buffer.find(HEAD_END)
        if head < 0:
            return
        length = LENGTH.search(self._buffer, 0, head + 2)
        if length is None or len(self._buffer) < head + 4 + int(length[1]):
            return
        self.times.append(time.perf_counter() - self._start_s)
        self.failed += not self._buffer.startswith(b"HTTP/1.1 200")
        self._buffer = b""
        if not self.stopped:
            self._send_request()

    def _send_request(self) -> None:
        self._start_s = time.perf_counter()
        self.transport.write(next(self._requests))


def run(
    addresses: Sequence[tuple[str, int]],
    clients_count: int,
    requests: Callable[[], Iterator[bytes]],
    seconds: float,
) -> LoadResult:
    """Run `clients_count` clients, spread over the (host, port) `addresses`, after a warm-up."""
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        return runner.run(_run(addresses, clients_count, requests, seconds))


async def _run(
    addresses: Sequence[tuple[str, int]],
    clients_count: int,
    requests: Callable[[], Iterator[bytes]],
    seconds: float,
) -> LoadResult:
    loop = asyncio.get_running_loop()
    clients = []
    for _, (host, port) in zip(range(clients_count), itertools.cycle(addresses), strict=False):
        _, client = await loop.create_connection(lambda: Client(requests()), host, port)
        clients.append(client)
    await asyncio.sleep(WARMUP_S)
    for client in clients:
        client.times.clear()
        client.failed = 0
    start_s = time.perf_counter()
    await asyncio.sleep(seconds)
    elapsed_s = time.perf_counter() - start_s
    times = sorted(itertools.chain.from_iterable(client.times for client in clients))
    failed = sum(client.failed for client in clients)
    for client in clients:
        client.stopped = True
    await asyncio.sleep(0.5)  # let requests in flight finish
    for client in clients:
        client.transport.close()
    return LoadResult(
        round((len(times) - failed) / elapsed_s, 1),
        round(times[len(times) // 2] * 1e3, 2),
        round(times[int(len(times) * 0.99)] * 1e3, 2),
        failed,
    )
