"""Each invariant of `faunadb workload` can fail, and the command uses only its own database."""

import asyncio
import json
import re
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from random import Random
from typing import Any

import pytest
from click.testing import CliRunner

from fauna_plugin.client_commands import forwarded as plugin
from faunadb.cli.connection import Connection
from faunadb.cli.workload import teams
from faunadb.cli.workload.client import open_client
from faunadb.cli.workload.run import MIX
from support.process.cluster import SECRET, run_program, wait_until
from support.process.dev_server import DevServer, dev_server

pytestmark = [pytest.mark.process, pytest.mark.extended]
ADMIN = f"{SECRET}:workload:admin"
KINDS = {kind.name: kind for kind in MIX}


def shift(collection: str, field: str) -> str:
    return f"let doc = {collection}.all().first()!; doc.update({{ {field}: doc.{field} + by }})"


# Queries that damage the data if `by` is 1, and repair it if `by` is -1.
DAMAGE = {
    "orders.warehouseReceipts": shift("Warehouse", "received"),
    "orders.districtReceipts": shift("Payment", "amount"),
    "orders.orderNumbers": shift("District", "nextOrder"),
    "orders.newOrders": shift("Customer", "deliveries"),
    "orders.orderLines": shift("OrderLine", "amount"),
    "orders.customerBalances": shift("Customer", "balance"),
    "orders.stockQuantities": shift("Stock", "quantity").replace("first", "last"),
    "teams.issueNumbers": shift("Issue", "number"),
    "teams.voteCounts": shift("Issue", "votes"),
    "teams.textIndex": 'Issue.all().first()!.update({ title: if (by > 0) "sprinter" else "" })',
    "queue.jobCounts": shift("Queue", "size"),
    "queue.jobRuns": shift("Job", "earlierRuns"),
    "queue.rankingIndex": """Player.definition.update({ indexes: { byScore: {
        values: [{ field: ".score", order: if (by > 0) "asc" else "desc" }] } } })""",
}
DASHBOARD = {"team": 0, "votes": 5, "opened": 50, "newest": 49}
# An invariant, the method that examines it, a named query, and a wrong result of that query.
WRONG_RESULTS = [
    ("orders.acknowledgedWrites", "check_run", "totals", {"orders": 0}),
    (
        "orders.wholeOrders",
        "order_status",
        "orderStatus",
        {"order": {"id": 1, "lineCount": 5, "lines": []}},
    ),
    ("teams.acknowledgedWrites", "check_run", "totals", {"votes": 10**9}),
    ("teams.identity", "log_in", "whoAmI", "eve@example.com"),
    ("teams.visibility", "profile", "profile", {"teams": [0, 1, 2]}),
    ("teams.visibility", "my_issues", "myIssues", [{"team": None}]),
    ("teams.visibility", "check_run", "visible", []),
    ("teams.pages", "browse", "browse", {"data": [{"number": 49}]}),
    ("teams.matches", "search", "search", [{"team": 0, "title": ""}]),
    ("teams.reports", "report", "report", [{"count": 49}]),
    ("teams.permissions", "trespass", "trespass", "a new issue"),
    ("teams.liveResults", "check_run", "dashboard", []),
    ("queue.acknowledgedWrites", "check_run", "totals", {"points": 0}),
    ("queue.sessionExpiry", "read_session", "readSession", [2000, 1000]),
    ("queue.scoresOnMembers", "check_run", "readScore", None),
    ("queue.countersRise", "increment", "increment", 0),
    ("queue.rankingOrder", "ranking", "ranking", [{"score": 1}, {"score": 2}]),
]
WRONG_LIVE_RESULTS = {"teams.liveOrder": {"votes": 4}, "teams.liveSnapshots": {"opened": 51}}


def command(server: DevServer, line: str) -> Any:
    connection = f"--endpoint={server.endpoint}", f"--secret={SECRET}"
    return run_program("workload", *line.split(), *connection, check=False)


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DevServer]:
    with dev_server(tmp_path_factory.mktemp("workload")) as running:
        for transaction in ("orders.payment", "teams.vote", "queue.score"):
            result = command(running, f"run --duration=1s --transaction={transaction}")
            assert 0 == result.returncode, result.stderr
        yield running


@pytest.mark.parametrize("invariant", DAMAGE)
def test_damaged_data_fails_the_check(server: DevServer, invariant: str) -> None:
    def apply(by: int) -> None:
        server.query(f"let by = {by}; {DAMAGE[invariant]}", secret=ADMIN)
        status = 'let all: Any = Player.definition.indexes; all.byScore.status == "complete"'
        wait_until(lambda: server.query(status, secret=ADMIN), "the index is built")

    apply(1)
    result = command(server, f"check {invariant.partition('.')[0]}")
    apply(-1)

    assert 1 == result.returncode
    assert f"{invariant} is broken in 1 of" in result.stderr


def violations(server: DevServer, invariant: str, act: Callable[[Any], Any]) -> int:
    """Start the application of `invariant`, and await `act` with it."""
    kind, _, name = invariant.partition(".")

    async def run() -> int:
        async with open_client(Connection(server.endpoint, SECRET), ADMIN) as client:
            application = KINDS[kind](client, 1, Random(1))
            await application.start()
            await act(application)
            return application.checks[name].violations

    return asyncio.run(run())


@pytest.mark.parametrize(("invariant", "method", "query", "result"), WRONG_RESULTS)
def test_wrong_result_is_a_violation(
    server: DevServer,
    monkeypatch: pytest.MonkeyPatch,
    *,
    invariant: str,
    method: str,
    query: str,
    result: Any,
) -> None:
    monkeypatch.setattr(teams, "LIVE_POLLS", 1)

    async def act(application: Any) -> None:
        application.queries[query] = json.dumps(result)
        await getattr(application, method)()

    assert violations(server, invariant, act) > 0


@pytest.mark.parametrize("invariant", WRONG_LIVE_RESULTS)
def test_wrong_live_result_is_a_violation(server: DevServer, invariant: str) -> None:
    async def subscribe(_text: str, _secret: str, on_result: Any) -> None:
        on_result([DASHBOARD])
        on_result([DASHBOARD | WRONG_LIVE_RESULTS[invariant]])

    async def act(application: Any) -> None:
        application.client.subscribe = subscribe
        await application.subscribers[0]()

    assert 1 == violations(server, invariant, act)


def test_every_invariant_has_a_case() -> None:
    declared = {
        f"{kind.name}.{name}"
        for kind in MIX
        for name in (
            "acknowledgedWrites",
            *kind.named_queries("checks.fql"),
            *re.findall(r'self\.expect\(\s*"(\w+)"', kind.source("__init__.py")),
        )
    }

    assert declared == {*DAMAGE, *WRONG_LIVE_RESULTS, *(case[0] for case in WRONG_RESULTS)}


@pytest.mark.parametrize("verb", ["run", "check", "delete"])
def test_database_without_the_mark_is_left_unchanged(server: DevServer, verb: str) -> None:
    server.query(f'Database.create({{ name: "{verb}" }})')
    before = server.query("[Database.all(), Key.all()]")

    result = command(server, f"{verb} --name={verb}")

    assert 1 == result.returncode
    assert "was not created by this command" in result.stderr
    assert before == server.query("[Database.all(), Key.all()]")
    assert 0 == server.query("Collection.all().count()", secret=f"{SECRET}:{verb}:admin")


def test_plugin_has_the_same_commands(server: DevServer, monkeypatch: pytest.MonkeyPatch) -> None:
    forwarded = Connection(server.endpoint, SECRET, is_forwarded=True)
    monkeypatch.setattr(plugin, "connect", lambda *_: nullcontext(forwarded))

    def run(line: str) -> Any:
        return json.loads(CliRunner().invoke(plugin.workload, f"{line} --name=own -o json").stdout)

    assert run("run shop orders --duration=1s --rate=10")["passed"]
    assert run("check shop orders")["passed"]
    assert not run("check shop teams")["passed"]  # It has no data.
    assert [{"deleted": True}, {"deleted": False}] == [run("delete shop"), run("delete shop")]


def test_workload_that_never_ran_is_not_reported_as_broken(server: DevServer) -> None:
    command(server, "run orders --name=partial --duration=1s --clients=1")

    result = command(server, "check --name=partial")

    assert 1 == result.returncode
    assert "has no data" in result.stderr
    assert "broken" not in result.stderr


def test_invalid_name_is_explained(server: DevServer) -> None:
    assert "Choose a --name" in command(server, "run --name=a/b").stderr
