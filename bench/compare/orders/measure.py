"""Measurements of the order entry, in a closed loop with one client for each warehouse."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from copy import copy
from itertools import cycle
from random import Random
from typing import Any

import uvloop
from bench.compare.measure import WARM_UP_S, Meter, Row
from bench.compare.mongodb import MongoDB
from bench.compare.orders import mongodb, postgresql
from bench.compare.orders.terminals import WAREHOUSES, Terminal
from bench.compare.systems import Fauna, Postgres

from faunadb.cli.connection import Connection
from faunadb.cli.workload.client import QueryFailed, open_client
from faunadb.cli.workload.database import prepare_database
from faunadb.cli.workload.tallies import Tally
from support.process.cluster import SECRET

CONTENTION = {"orders-low": WAREHOUSES, "orders-high": 1}  # the number of home warehouses
FIRST_WARM_UP_S = 2.0  # fills the caches, and starts the worker processes


@asynccontextmanager
async def _connect(system: Fauna) -> AsyncIterator[Terminal]:
    root = Connection(system.leader.address.endpoint, SECRET)
    secret = prepare_database(root, "orders", {"orders.fsl": Terminal.source("schema.fsl")})
    async with open_client(root, secret) as client:
        client.endpoints.extend(member.address.endpoint for member in system.targets[1:])
        yield Terminal(client, WAREHOUSES, Random(0))


CONNECT: dict[type, Any] = {Fauna: _connect, MongoDB: mongodb.connect, Postgres: postgresql.connect}


@contextmanager
def order_entry(meter: Meter) -> Iterator[Callable[[str], Row]]:
    """Load the data, and yield a function that measures a workload of `CONTENTION`.

    Raises an exception if a transaction fails, or if an invariant does not hold after the block.
    """
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        stack, seeds = AsyncExitStack(), Random(0)
        orders = runner.run(stack.enter_async_context(CONNECT[type(meter.system)](meter.system)))

        def measure(workload: str) -> Row:
            row: Row = {"workload": workload, "clients": WAREHOUSES, "errors": 0}
            runner.run(_run(orders, CONTENTION[workload], WARM_UP_S, seeds))
            with meter.cpu_per_operation(row):
                row |= runner.run(_run(orders, CONTENTION[workload], meter.seconds, seeds))
            return row

        try:
            runner.run(orders.start())
            runner.run(_run(orders, WAREHOUSES, FIRST_WARM_UP_S, seeds))
            meter.settle()
            yield measure
            runner.run(orders.check_run())
            runner.run(orders.check_data())
        finally:
            runner.run(stack.aclose())
    broken = {name: check.example for name, check in orders.checks.items() if check.violations}
    assert not broken, f"invariants do not hold: {broken}"
    assert orders.checks.keys() >= orders.named_queries("checks.fql").keys()


async def _run(orders: Terminal, homes: int, seconds: float, seeds: Random) -> Row:
    """Deal the transactions from a shuffled deck, which keeps their shares in a short run."""
    deck = [name for name, weight in orders.weights.items() for _ in range(weight)]
    names, tally = cycle(seeds.sample(deck, len(deck))), Tally()
    start_s, start_cpu_s = time.monotonic(), time.process_time()

    async def client(number: int) -> None:
        terminal = copy(orders)
        terminal.home, terminal.random = number % homes, Random(seeds.random())
        while (sent_s := time.monotonic()) < start_s + seconds:
            try:
                await getattr(terminal, next(names))()
            except QueryFailed as error:
                if error.code != "abort":
                    raise
            tally.add(time.monotonic() - sent_s, "")

    await asyncio.gather(*map(client, range(WAREHOUSES)))
    summary = tally.summary(time.monotonic() - start_s, seconds)
    return {
        "operations": summary["succeeded"],
        "seconds": summary["duration_s"],
        "p99_ms": summary["latency_ms"]["p99"],
        "client_cpu_us": round((time.process_time() - start_cpu_s) * 1e6 / summary["succeeded"]),
    }
