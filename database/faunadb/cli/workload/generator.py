"""The load generator, which starts transactions in a closed or an open loop.

In the closed loop, each client starts a transaction when its previous one ends. In the open loop,
transactions arrive as a Poisson process. Their latency counts from the scheduled time, so a stall
of the cluster or of this process cannot hide itself by delaying the requests.
"""

import asyncio
import time
from collections.abc import Sequence
from contextlib import suppress
from random import Random
from typing import NamedTuple

from faunadb.cli.output import echo
from faunadb.cli.workload.application import Action
from faunadb.cli.workload.client import QueryFailed
from faunadb.cli.workload.tallies import Statistics, Summary, table_heading

RECONNECT_S = 0.5


class Transaction(NamedTuple):
    name: str
    weight: int
    run: Action


class Generator:
    """One period of load. Setting `stopped` ends it early."""

    def __init__(self, transactions: Sequence[Transaction], seed: int) -> None:
        self.stopped = asyncio.Event()
        self._deck = [each for each in transactions for _ in range(each.weight)]
        self._choices = Random(f"choices {seed}")
        self._arrivals = Random(f"arrivals {seed}")
        self._statistics = Statistics()

    async def run(
        self, clients: int, rate: int | None, duration_s: float, interval_s: float
    ) -> Summary:
        """Show the progress, and return the statistics once every transaction has ended."""
        echo(table_heading("TIME"))
        statistics = self._statistics
        async with asyncio.TaskGroup() as group:
            timers = [group.create_task(self._show_progress(duration_s, interval_s))]
            if rate is None:
                for _ in range(clients):
                    group.create_task(self._closed_loop())
            else:
                timers.append(group.create_task(self._open_loop(group, clients, rate)))
            with suppress(TimeoutError):
                await asyncio.wait_for(self.stopped.wait(), duration_s)
            self.stopped.set()
            offered_s = statistics.elapsed_s
            for timer in timers:
                timer.cancel()
        echo(statistics.end_interval())
        return statistics.report(offered_s)

    def count_retry(self, error: QueryFailed) -> None:
        self._statistics.count_reason(error, "retried")

    async def keep_subscribed(self, name: str, subscriber: Action) -> None:
        """Reconnect a live query until cancelled. An error counts as a failed transaction."""
        while True:
            try:
                await subscriber()
            except QueryFailed as error:
                if not error.is_temporary:
                    self._statistics.begin(name)
                    self._statistics.end(name, 0.0, error)
                await asyncio.sleep(error.retry_after_s)
            await asyncio.sleep(RECONNECT_S)

    async def _show_progress(self, duration_s: float, interval_s: float) -> None:
        due_s = 0.0
        while (due_s := due_s + interval_s) < duration_s:
            await asyncio.sleep(due_s - self._statistics.elapsed_s)
            echo(self._statistics.end_interval())

    async def _closed_loop(self) -> None:
        while not self.stopped.is_set():
            await self._transact(time.monotonic())

    async def _open_loop(self, group: asyncio.TaskGroup, clients: int, rate: int) -> None:
        running: set[asyncio.Task[None]] = set()
        due_s = time.monotonic()
        while not self.stopped.is_set():
            now_s = time.monotonic()
            while due_s <= now_s:
                if len(running) < clients:
                    task = group.create_task(self._transact(due_s))
                    running.add(task)
                    task.add_done_callback(running.remove)
                else:
                    self._statistics.skip()
                due_s += self._arrivals.expovariate(rate)
            await asyncio.sleep(max(due_s - now_s, 0.001))  # uvloop rounds less down to 0.

    async def _transact(self, scheduled_s: float) -> None:
        name, _, run = self._choices.choice(self._deck)
        self._statistics.begin(name)
        try:
            await run()
        except QueryFailed as error:
            self._statistics.end(name, time.monotonic() - scheduled_s, error)
        else:
            self._statistics.end(name, time.monotonic() - scheduled_s)
