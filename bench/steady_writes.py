"""A write load that continues through failures, and remembers every acknowledged write."""

import asyncio
import json
import random
import re
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass
from itertools import count, pairwise
from typing import Any, Self

import uvloop

from support.process.cluster import SECRET, Cluster

CLIENTS = 16
RESPONSE_S_MAX = 20.0
RETRY_S = 0.02
WARMUP_S = 1.0
LENGTH = re.compile(rb"\r\ncontent-length: (\d+)", re.IGNORECASE)
Template = Callable[[int], list[object]]  # the query for a number that no other write has


@dataclass(frozen=True, slots=True)
class Write:
    number: int
    start_s: float
    end_s: float
    is_acknowledged: bool


class SteadyWrites:
    """Clients that send `rate` writes per second to the leader, or as many as possible if it is 0.

    A failed write is not repeated. A client whose connection fails goes to another running member.
    At a fixed rate, the latency counts from the time at which a write was due.
    """

    def __init__(self, members: Cluster, template: Template, rate: float) -> None:
        self._members, self._template, self._rate = members, template, rate
        self._numbers = count(time.time_ns() // 1000)
        self._leader = members.leader()
        self._is_running = True
        self._thread = threading.Thread(target=lambda: uvloop.run(self._run()))
        self.writes: list[Write] = []  # in the order in which they ended

    def __enter__(self) -> Self:
        self._thread.start()
        time.sleep(WARMUP_S)
        return self

    def __exit__(self, *_: object) -> None:
        self._is_running = False
        self._thread.join()

    def acknowledged(self) -> list[int]:
        return [write.number for write in self.writes[:] if write.is_acknowledged]

    def figures(self, since_s: float, until_s: float | None = None) -> dict[str, Any]:
        """Describe the writes that ended between two times of the monotonic clock, or until now."""
        now_s = until_s or time.monotonic()
        writes = [write for write in self.writes[:] if since_s <= write.end_s <= now_s]
        done = [write for write in writes if write.is_acknowledged]
        times_ms = sorted((write.end_s - write.start_s) * 1e3 for write in done)
        ends_s = [since_s, *(write.end_s for write in done), now_s]
        return {
            "acknowledged": len(done),
            "failed": len(writes) - len(done),
            "per_second": round(len(done) / (now_s - since_s)),
            "p50_ms": round(times_ms[len(done) // 2], 1) if done else None,
            "p99_ms": round(times_ms[len(done) * 99 // 100], 1) if done else None,
            "longest_pause_s": round(max(after - before for before, after in pairwise(ends_s)), 2),
        }

    async def _run(self) -> None:
        await asyncio.gather(*(self._client(number) for number in range(CLIENTS)))

    async def _client(self, number: int) -> None:
        member, due_s = self._leader, time.monotonic() + number / (self._rate or float("inf"))
        while self._is_running:
            with suppress(OSError, asyncio.IncompleteReadError):
                address = member.address
                reader, writer = await asyncio.open_connection(address.host, address.client_port)
                with closing(writer):
                    while self._is_running:
                        if self._rate:
                            await asyncio.sleep(due_s - time.monotonic())
                            start_s, due_s = due_s, due_s + CLIENTS / self._rate
                        else:
                            start_s = time.monotonic()
                        if not await self._write(reader, writer, start_s):
                            break
            await asyncio.sleep(RETRY_S)
            member = random.choice(self._members.alive or [member])

    async def _write(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, start_s: float
    ) -> bool:
        """Send one write. Return False if the member closes the connection to balance its load."""
        number, is_acknowledged = next(self._numbers), False
        try:
            writer.write(_request(self._template(number)))
            async with asyncio.timeout(RESPONSE_S_MAX):
                head = await reader.readuntil(b"\r\n\r\n")
                length = LENGTH.search(head)
                assert length is not None, head
                await reader.readexactly(int(length[1]))
            is_acknowledged = head.startswith(b"HTTP/1.1 200")
        finally:
            self.writes.append(Write(number, start_s, time.monotonic(), is_acknowledged))
        return b"connection: close" not in head.lower()


def _request(template: list[object]) -> bytes:
    """Return the HTTP request for a query template."""
    body = json.dumps({"query": {"fql": template}}, separators=(",", ":")).encode()
    head = (
        f"POST /query/1 HTTP/1.1\r\nhost: bench\r\nauthorization: Bearer {SECRET}\r\n"
        f"x-format: tagged\r\ncontent-length: {len(body)}\r\n\r\n"
    )
    return head.encode() + body
