"""The retries, the accounting and the load generator of `faunadb workload`, without a server."""

import asyncio
from contextlib import suppress
from random import Random
from typing import Any

import pytest
from click.testing import CliRunner

from faunadb.cli.main import commands
from faunadb.cli.workload import client as client_module
from faunadb.cli.workload.client import Client, QueryFailed, RetryPolicy
from faunadb.cli.workload.generator import Generator, Transaction
from faunadb.cli.workload.orders import Orders
from faunadb.cli.workload.run import MIX
from faunadb.cli.workload.tallies import Tally
from faunadb.fql.codegen.interface import describe


class ScriptedClient(Client):
    """A client whose attempts end with the given statuses, and then return `totals`."""

    def __init__(self, statuses: list[int], totals: Any = None) -> None:
        super().__init__(None, "http://member", "secret")
        self.policy = RetryPolicy(tries=len(statuses))
        self.statuses, self.totals, self.headers = list(statuses), totals, []

    async def _attempt(self, body: bytes, headers: dict[str, str]) -> Any:
        self.headers.append(dict(headers))
        if self.statuses and (status := self.statuses.pop(0)) != 200:
            raise QueryFailed(status, {})
        return self.totals


@pytest.fixture(autouse=True)
def no_backoff(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client_module, "BACKOFF_S", 0)


@pytest.mark.parametrize("kind", MIX)
def test_queries_pass_the_type_checker(kind: Any) -> None:
    queries = {name: kind.source(name) for name in ("queries.fql", "checks.fql")}

    assert describe({"schema.fsl": kind.source("schema.fsl")}, queries).calls


def test_workloads_have_equal_shares_of_the_mix() -> None:
    assert {100} == {sum(kind.weights.values()) for kind in MIX}


def test_retry_keeps_its_request_id_and_reports_an_unknown_outcome() -> None:
    client = ScriptedClient([429, 503, 409, 200])

    asyncio.run(client.query("1", {}, None))

    assert 1 == len({each["x-fauna-request-id"] for each in client.headers})
    assert ["1", "1", "2", "2"] == [each["x-fauna-request-attempt"] for each in client.headers]


@pytest.mark.parametrize(
    ("statuses", "allowed"),
    [
        ([200], {1}),
        ([503, 200], {1}),
        ([400], {0}),
        ([429, 440], {0}),
        ([500], {0, 1}),
        ([503, 429], {0, 1}),
    ],
)
def test_total_may_include_a_write_only_if_it_may_have_been_applied(
    statuses: list[int], allowed: set[int]
) -> None:
    async def accepts(total: int) -> bool:
        orders = Orders(ScriptedClient(statuses, {"paid": total}), 1, Random(1))
        with suppress(QueryFailed), orders.adding(paid=1):
            await orders.call("payment")
        await orders.check_run()
        return not orders.checks["acknowledgedWrites"].violations

    assert allowed == {total for total in range(-1, 3) if asyncio.run(accepts(total))}


def test_tally_separates_aborts_from_errors_and_estimates_quantiles() -> None:
    tally = Tally()
    for latency_ms in range(1, 101):
        tally.add(latency_ms / 1000, "" if latency_ms > 1 else "abort")
    tally.add(10.0, "time_out")

    summary = tally.summary(10.0, 10.0)

    assert (99, 1, {"time_out": 1}) == (summary["succeeded"], summary["aborted"], summary["errors"])
    assert (
        pytest.approx({"p50": 50, "p95": 95, "p99": 99, "max": 100}, 0.02) == summary["latency_ms"]
    )


def test_open_loop_skips_arrivals_while_all_clients_are_busy() -> None:
    async def stall() -> None:
        while not generator._statistics._total.skipped:  # noqa: ASYNC110 - there is no event
            await asyncio.sleep(0)
        generator.stopped.set()

    generator = Generator([Transaction("stall", 1, stall)], seed=1)
    total = asyncio.run(generator.run(5, 10_000, 60, 60))["total"]

    assert 5 == total["offered"] == total["succeeded"]
    assert total["skipped"] > 0


def test_unknown_transaction_is_refused_with_the_choices() -> None:
    result = CliRunner().invoke(commands, "workload run queue --transaction orders.payment")

    assert "queue has no transaction orders.payment. Choose from queue.work," in result.stderr
