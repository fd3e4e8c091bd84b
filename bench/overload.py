"""Benchmark of a three-member cluster that is offered more than it can serve.

    make bench NAME=overload ARGS="[--output bench/results/overload.json]"

It uses the generator of `faunadb workload`, with a report and a read by ID. The read has a lighter
client, because the workload's cannot exceed the cluster's capacity for it. For each query and CPU
limit, it measures the capacity in a closed loop, and then offers multiples of it without a pause.
Another process sends small reads with the same secret beside that load. A burst of reports, with
three tries for each call, shows the time to recover. The run takes about five minutes, and the CPU
limit needs root.

Note: the generator is one process that shares the CPUs with the members. It cannot offer every
rate, so the results state the rate that was sent.
"""

import argparse
import asyncio
import contextlib
import io
import itertools
import json
import multiprocessing
import re
import resource
import statistics
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple, cast
from urllib.parse import urlsplit

import uvloop
from bench.compare import results
from bench.tables.overload import tables

from faunadb.cli.connection import Connection
from faunadb.cli.workload.client import Client, QueryFailed, RetryPolicy, open_client
from faunadb.cli.workload.generator import Generator, Transaction
from support.process.cluster import SECRET, Cluster, cluster
from support.process.memory_limit import cpu_limit

SETUP = (
    'Collection.create({ name: "Item" }).name',
    "Set.sequence(1, 6001).forEach(i => Item.create({ id: i.toString(), n: i % 50 }))",
)
REPORT, READ = "Item.all().fold(0, (sum, item) => sum + item.n)", 'Item.byId("7")!.n'
# The clients that measure a query's capacity, and the multiples of that which are offered.
QUERIES = {"Report": (12, (0.7, 1, 2, 5, 10)), "Read by ID": (96, (0.7, 2))}
TIMEOUT_S, BURST_S, BYSTANDER_RATE = 5, 5, 20
IN_FLIGHT_MAX, PIPELINES = 30_000, 192
Series = dict[str, Any]
Send = Callable[[], Awaitable[str]]  # returns an error code, or "" for a success
Bystander = Callable[[float], Awaitable[list["Call"]]]  # sends small reads for that many seconds


class Call(NamedTuple):
    sent_s: float
    took_s: float
    error: str


class Pipeline(asyncio.Protocol):
    """An HTTP/1.1 connection that sends `READ` without waiting for earlier responses."""

    _BODY = json.dumps({"query": READ})
    _REQUEST = (
        f"POST /query/1 HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {SECRET}\r\n"
        f"x-query-timeout-ms: {TIMEOUT_S * 1000}\r\ncontent-length: {len(_BODY)}\r\n\r\n{_BODY}"
    ).encode()
    _STATUS = re.compile(rb"HTTP/1\.1 (\d{3})")

    def __init__(self, endpoint: str) -> None:
        self._url = urlsplit(endpoint)
        self._transport: asyncio.Transport | None = None
        self._rest = b""
        self._awaited = deque[asyncio.Future[str]]()
        self._lost = asyncio.Event()

    async def stay_connected(self) -> None:
        """Reconnect until cancelled. A busy member closes connections to move their clients."""
        connect = asyncio.get_running_loop().create_connection
        while True:
            self._lost.clear()
            transport, _ = await connect(
                lambda: self, self._url.hostname or "", self._url.port or 0
            )
            with contextlib.closing(transport):
                await self._lost.wait()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send the reads that the previous connection has left unanswered."""
        self._transport, self._rest = cast("asyncio.Transport", transport), b""
        self._transport.write(self._REQUEST * len(self._awaited))

    def send(self) -> Awaitable[str]:
        if self._transport and not self._transport.is_closing():
            self._transport.write(self._REQUEST)
        self._awaited.append(asyncio.Future())
        return self._awaited[-1]

    def data_received(self, data: bytes) -> None:
        *parts, self._rest = self._STATUS.split(self._rest + data)
        for status in parts[1::2]:
            error = {b"200": "", b"429": "limit_exceeded"}.get(status, "failed")
            self._awaited.popleft().set_result(error)

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002
        self._lost.set()


@contextlib.asynccontextmanager
async def pipelined_reads(endpoints: Sequence[str]) -> AsyncIterator[Send]:
    """Yield a function that sends `READ` on each of `PIPELINES` connections in turn."""
    pipelines = list(map(Pipeline, itertools.islice(itertools.cycle(endpoints), PIPELINES)))
    turns = itertools.cycle(pipelines)
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(pipeline.stay_connected()) for pipeline in pipelines]
        yield lambda: next(turns).send()
        for task in tasks:
            task.cancel()


@contextlib.asynccontextmanager
async def client_without_retries(endpoints: Sequence[str]) -> AsyncIterator[Client]:
    async with open_client(Connection(endpoints[0], SECRET), SECRET) as client:
        client.endpoints += endpoints[1:]
        client.policy = RetryPolicy(1, TIMEOUT_S)
        yield client


async def error_of(client: Client, text: str) -> str:
    try:
        await client.query(text, {}, None)
    except QueryFailed as failure:
        return failure.code
    return ""


async def with_three_tries(send: Send) -> str:
    """Retry as an impatient application does, without `Retry-After` and without a budget."""
    for pause_s in (0.02, 0.04):
        if not await send():
            return ""
        await asyncio.sleep(pause_s)
    return await send()


async def offer(
    send: Send, rate: float | None, seconds: float, clients: int = IN_FLIGHT_MAX
) -> list[Call]:
    """Send a query at a rate, or else in a closed loop. The calls have monotonic times."""
    calls = []

    async def call() -> None:
        sent_s, error = time.monotonic(), await send()
        calls.append(Call(sent_s, time.monotonic() - sent_s, error))

    generator = Generator([Transaction("query", 1, call)], seed=round(rate or 0))
    await generator.run(clients, max(1, round(rate)) if rate else None, seconds, seconds)
    return calls


def small_reads(endpoints: Sequence[str], seconds: float) -> list[Call]:
    """Send `READ` at `BYSTANDER_RATE`. This function needs a process of its own.

    In the event loop of a saturated generator, the reads would measure the delay of that loop.
    """

    async def send() -> list[Call]:
        async with client_without_retries(endpoints) as client:
            return await offer(partial(error_of, client, READ), BYSTANDER_RATE, seconds)

    with contextlib.redirect_stdout(io.StringIO()):  # the generator's progress
        return uvloop.run(send())


def successes_per_s(calls: Sequence[Call], start_s: float, seconds: float) -> float:
    return (
        sum(not c.error and 0 <= c.sent_s + c.took_s - start_s < seconds for c in calls) / seconds
    )


async def curve(send: Send, bystander: Bystander, query: str, seconds: float) -> Series:
    """Measure a query's capacity, and the second half of each step of the offered load."""
    (clients, factors), half_s = QUERIES[query], seconds / 2
    # This starts the members' workers, and the processes for the small reads of two steps.
    await asyncio.gather(offer(send, None, seconds, clients), bystander(1), bystander(1))
    began_s = time.monotonic()
    calls, _ = await asyncio.gather(offer(send, None, half_s, clients), bystander(half_s))
    capacity, steps = successes_per_s(calls, began_s, half_s), []
    for factor in factors:
        middle_s = time.monotonic() + half_s
        load = asyncio.create_task(offer(send, factor * capacity, seconds))
        small = asyncio.ensure_future(bystander(seconds))
        steps.append((factor, middle_s, load, small))
        await asyncio.sleep(seconds)
    calls = [call for _, _, load, _ in steps for call in await load]
    points = [
        {
            "factor": factor,
            "offered": sum(0 <= c.sent_s - middle_s < half_s for c in calls) / half_s,
            "succeeded": successes_per_s(calls, middle_s, half_s),
            "refused": sum(c.error == "limit_exceeded" for c in await load),
            "failed": sum(c.error not in ("", "limit_exceeded") for c in await load),
            "small_p99_s": percentiles([c.took_s for c in await small])[98],
            "small_failed": sum(bool(c.error) for c in await small),
        }
        for factor, middle_s, load, small in steps
    ]
    return {"capacity": capacity, "points": points}


percentiles = partial(statistics.quantiles, n=100, method="inclusive")


async def recovery_s(send: Send, capacity: float, seconds: float) -> int | None:
    """Return the time from a burst's end until latency is normal, or None if it never is.

    A second is normal if no call fails, and the median is below the 95th percentile from before.
    """
    before = await offer(send, 0.6 * capacity, seconds / 2)
    normal_s, end_s = percentiles([c.took_s for c in before])[94], time.monotonic() + BURST_S
    calls, _ = await asyncio.gather(
        offer(send, 0.6 * capacity, BURST_S + seconds),
        offer(send, 9.4 * capacity, BURST_S),
    )
    for second in range(int(seconds)):
        sent = [c for c in calls if 0 <= c.sent_s - end_s - second < 1]
        is_quick = sent and statistics.median(c.took_s for c in sent) <= normal_s
        if is_quick and not any(c.error for c in sent):
            return second
    return None


async def measure(members: Cluster, query: str, seconds: float) -> Series:
    endpoints = [member.address.endpoint for member in members.alive]
    term = members.leader().status()["term"]
    # The last small reads of one step may still be waiting when the next step begins.
    with ProcessPoolExecutor(2, multiprocessing.get_context("spawn")) as pool:

        def bystander(duration_s: float) -> Awaitable[list[Call]]:
            return asyncio.wrap_future(pool.submit(small_reads, endpoints, duration_s))

        if query == "Report":
            async with client_without_retries(endpoints) as client:
                report = partial(error_of, client, REPORT)
                series = await curve(report, bystander, query, seconds)
                impatient = partial(with_three_tries, report)
                series["recovery_s"] = await recovery_s(impatient, series["capacity"], seconds)
        else:
            async with pipelined_reads(endpoints) as send:
                series = await curve(send, bystander, query, seconds)
    return series | {"elections": members.leader().status()["term"] - term}


@contextlib.contextmanager
def loaded_cluster(millicores: int) -> Iterator[Cluster]:
    with contextlib.ExitStack() as stack:
        programs = {
            number: stack.enter_context(cpu_limit(millicores / 1000)).program_with_cpu_weight(8)
            for number in (1, 2, 3)
            if millicores
        }
        members = stack.enter_context(cluster(3, programs=programs))
        for text in SETUP:
            response = members.leader().query(text)
            assert response.status == 200, response
        yield members


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--millicores", type=int, nargs="+", default=[250, 0], help="0 is no limit")
    parser.add_argument("--seconds", type=float, default=12, help="the length of each step")
    parser.add_argument("--output", type=Path, help="a file for the results")
    options, loads = parser.parse_args(), {}
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    for millicores in options.millicores:
        with loaded_cluster(millicores) as members:
            for query in QUERIES:
                name = f"{query}, {millicores}m CPU" if millicores else f"{query}, no limit"
                print(f"Measuring: {name}", flush=True)
                with contextlib.redirect_stdout(io.StringIO()):  # the generator's progress
                    series = uvloop.run(measure(members, query, options.seconds))
                loads[name] = results.origin() | series
                if options.output:
                    results.save(options.output, name, loads[name])
    print(tables(loads))


if __name__ == "__main__":
    main()
