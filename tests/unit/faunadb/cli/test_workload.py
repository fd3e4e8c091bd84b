"""The retries, the accounting and the load generator of `faunadb workload`, without a server."""

import asyncio
import math
from contextlib import suppress
from random import Random
from types import SimpleNamespace
from typing import Any

import aiohttp
import pytest
from click.testing import CliRunner

from fauna_client import FaunaError
from fauna_client.endpoints import EndpointDirectory
from fauna_client.retry import Call, execute_query
from fauna_client.steps import Responded, Wait
from faunadb.cli.main import commands
from faunadb.cli.workload.client import Client, QueryFailed, RetryPolicy
from faunadb.cli.workload.connector import HANDSHAKES_MAX, PacedConnector
from faunadb.cli.workload.generator import Generator, Transaction
from faunadb.cli.workload.orders import Orders
from faunadb.cli.workload.run import MIX
from faunadb.cli.workload.tallies import Statistics, Tally
from faunadb.fql.codegen.interface import describe
from support.recoverability.fakes import VirtualLoop


class ScriptedClient(Client):
    """A client whose attempts end with the given statuses, and then return `totals`."""

    def __init__(self, statuses: list[int], totals: Any = None) -> None:
        super().__init__(None, "http://member", "secret")
        self.policy = RetryPolicy(tries=len(statuses))
        self.statuses, self.totals, self.headers = list(statuses), totals, []

    async def _attempt(self, endpoint: str, body: bytes, headers: dict[str, str]) -> Any:
        self.headers.append(dict(headers))
        if self.statuses and (status := self.statuses.pop(0)) != 200:
            raise QueryFailed(status, {})
        return self.totals


def in_virtual_time(work: Any) -> Any:
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(work)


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


@pytest.mark.sampled(7)
@pytest.mark.parametrize("members", [1, 3, 5])
@pytest.mark.parametrize("seed", range(10))
def test_attempts_are_sent_at_the_times_of_the_python_client(members: int, seed: int) -> None:
    endpoints = [f"http://{number}" for number in range(members)]
    script = Random(seed).choices([429, 409, 503, 440, 400, 200], [40, 3, 2, 1, 1, 10], k=300)

    async def times_of(*, is_workload: bool) -> list[float]:
        now_s, times = asyncio.get_running_loop().time, list[float]()
        client, directory = Client(None, endpoints[0], ""), EndpointDirectory(endpoints)

        def respond() -> int:
            times.append(now_s())
            return script[len(times) % len(script)]

        async def attempt(*_: object) -> None:
            if (status := respond()) != 200:
                raise QueryFailed(status, {}, 1.0)

        async def python_query() -> None:
            steps = execute_query(Call("", b"", {}, 100, 1), directory, now_s, lambda: 0.5)
            outcome = None
            with suppress(StopIteration):
                while step := steps.send(outcome):
                    if isinstance(step, Wait):
                        await asyncio.sleep(step.seconds)
                    else:
                        outcome = Responded(respond(), b'{"data":1,"txn_ts":1}', 1.0)

        client.endpoints += endpoints[1:]
        client.policy = RetryPolicy(tries=100)
        client._attempt = attempt
        client._jitter = lambda: 0.5
        while len(times) < len(script):
            with suppress(QueryFailed, FaunaError):
                await (client.query("", {}, None) if is_workload else python_query())
        return times

    expected = in_virtual_time(times_of(is_workload=False))
    assert pytest.approx(expected) == in_virtual_time(times_of(is_workload=True))


@pytest.mark.parametrize(("handshake_cpu_s", "failures"), [(0.1, 0), (60, 200)])
def test_burst_of_requests_fails_only_if_a_few_handshakes_cannot_finish(
    monkeypatch: pytest.MonkeyPatch, handshake_cpu_s: float, failures: int
) -> None:
    running, begun = set(), []

    async def handshake(*_: object) -> None:
        running.add(task := asyncio.current_task())
        begun.append(task)
        async with asyncio.timeout(3):
            await asyncio.sleep(handshake_cpu_s * len(running))  # They share one CPU.
        running.remove(task)

    async def burst() -> list[Any]:
        async with PacedConnector(None) as connector:
            requests = [SimpleNamespace(connection_key="member")] * 200
            return await asyncio.gather(*map(connector.connect, requests), return_exceptions=True)

    monkeypatch.setattr(aiohttp.TCPConnector, "connect", handshake)

    assert failures == sum(isinstance(each, TimeoutError) for each in in_virtual_time(burst()))
    assert (HANDSHAKES_MAX if failures else 200) == len(begun)


def test_each_interval_reports_its_errors_by_reason() -> None:
    def refusal(message: str) -> QueryFailed:
        return QueryFailed(429, {"error": {"code": "limit_exceeded", "message": message}})

    statistics = Statistics()
    statistics.count_reason(refusal("No leader. Retry."), "retried")
    statistics.count_reason(refusal("The wait is 1.5 s. Retry."), "retried")
    statistics.end("payment", 1.0, refusal("The wait is 20 s. Retry."))

    assert [
        "  1 retried and 0 failed after limit_exceeded: No leader",
        "  1 retried and 1 failed after limit_exceeded: The wait is N s",
    ] == statistics.end_interval().splitlines()[1:]
    statistics.end_interval()
    assert [2, 0] == [len(each["reasons"]) for each in statistics.report(1)["intervals"]]


@pytest.mark.parametrize(
    ("weight", "expiry_s", "turns"), [(0.0, math.inf, 0), (0.5, math.inf, 200), (0.0, 0.0, 333)]
)
def test_saturated_leader_loses_turns(weight: float, expiry_s: float, turns: int) -> None:
    client = Client(None, "http://leader", "secret")
    client.endpoints += ["http://a", "http://b"]
    client._jitter = Random(0).random
    client._weights["http://leader"] = weight, expiry_s

    chosen = [client._next_endpoint() for _ in range(1000)]

    assert pytest.approx(turns, rel=0.15) == chosen.count("http://leader")


@pytest.mark.parametrize("status", [429, 503])
def test_refused_password_is_not_temporary(status: int) -> None:
    assert not QueryFailed(status, {"error": {"code": "too_many_wrong_passwords"}}).is_temporary
