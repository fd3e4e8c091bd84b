"""Tests of `faunadb bulk` and `kubectl fauna bulk`, with a query engine as the server."""

import json
from collections.abc import Callable
from contextlib import nullcontext
from functools import partial
from itertools import count
from types import SimpleNamespace

import httpx
import pytest
from click.testing import CliRunner

from fauna_plugin.__main__ import commands
from fauna_plugin.client_commands import forwarded
from faunadb.cli.bulk import run
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.wire.bulk import SHARE_HEADER
from faunadb.node.requests import Bulk, Fql, Query
from faunadb.store.writes import buffer
from support.fql import engine_store
from support.fql.engine_store import EngineStore, caller_of
from support.importing import InProcess

INCREMENT = "update", "A", "--where", ".n % 2 == 0", "--set", "{ count: doc.count + 1 }"
ONCE = [1, 0] * 5
REQUESTS = 6  # the beginning, four batches of three documents, and the end


class Server:
    """Ten documents. `after` is called with the number of each evaluated bulk request.

    If `refusal` is set, it is the response to a batch of more than one document.
    """

    def __init__(self) -> None:
        self.store, self.who, self.requests = EngineStore(), "admin", 0
        self.refusal: httpx.Response | None = None
        self.headers: dict[str, str] = {}
        self.after: Callable[[int], httpx.Response | None] = lambda _: None
        fields = "{ n: { signature: 'Int' }, count: { signature: 'Int' } }"
        self.store.data(f"Collection.create({{ name: 'A', fields: {fields} }})")
        self.store.data("Set.sequence(0, 10).forEach(n => A.create({ id: n, n: n, count: 0 }))")

    def handle(self, request: httpx.Request) -> httpx.Response:
        is_bulk = request.url.path == "/bulk/1"
        body = json.loads(request.content)
        if self.refusal and body.get("step") == "batch" and body["batch_size"] > 1:
            return self.refusal
        typecheck = request.headers["x-typecheck"] == "true"
        caller = caller_of(self.who)
        kind = Bulk(request.content) if is_bulk else Fql(request.content, "simple", typecheck)
        query = Query(kind, caller=caller)
        answer = self.store.respond(query, commit=True)
        data = json.loads(answer.data)
        content = data if answer.http_status < 300 else {"error": data, "summary": answer.summary}
        self.requests += is_bulk
        replaced = self.after(self.requests) if is_bulk else None
        return replaced or httpx.Response(answer.http_status, json=content, headers=self.headers)

    def run(self, verb: str, *arguments: str, status: int = 0) -> str:
        line = ["bulk", verb, "orders", *arguments, "--batch-size", "3"]
        result = CliRunner().invoke(commands, line, catch_exceptions=False)
        assert status == result.exit_code, result.output
        return result.output

    def lose_response(self, number: int, status: int) -> None:
        self.after = lambda each: httpx.Response(status) if each == number else None

    def counts(self) -> list[int]:
        return list(self.store.data("A.all().map(.count).toArray()"))


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Server:
    found = Server()
    connection = InProcess("http://tunnel", "root", is_forwarded=True, handle=found.handle)
    monkeypatch.setattr(forwarded, "connect", lambda *_: nullcontext(connection))
    return found


def test_interrupted_command_says_how_to_resume(server: Server) -> None:
    def interrupt(number: int) -> None:
        if number == 3:
            raise KeyboardInterrupt

    server.after = interrupt
    assert "Run the same command again to resume." in server.run(*INCREMENT, status=1)
    server.run(*INCREMENT)

    assert ONCE == server.counts()


@pytest.mark.parametrize(
    ("arguments", "headers", "pause_s"),
    [
        (INCREMENT, {SHARE_HEADER: "0.25"}, 3.0),
        (INCREMENT, {SHARE_HEADER: "1.00"}, 0.0),
        (INCREMENT, {}, 0.0),
        (("delete", "A", "--all"), {SHARE_HEADER: "0.25"}, 0.0),
    ],
)
def test_only_an_update_pauses_between_its_batches_on_a_busy_cluster(
    server: Server,
    monkeypatch: pytest.MonkeyPatch,
    arguments: tuple[str, ...],
    headers: dict[str, str],
    pause_s: float,
) -> None:
    pauses_s: list[float] = []
    clock = SimpleNamespace(monotonic=count().__next__, sleep=pauses_s.append)  # 1 s for a batch
    monkeypatch.setattr(run, "time", clock)
    server.headers = headers

    server.run(*arguments)

    assert [0.0, pause_s, pause_s, pause_s] == pauses_s


def test_json_output_has_the_counts(server: Server) -> None:
    output = server.run(*INCREMENT, "-o", "json")

    assert {"dry_run": False, "examined": 10, "changed": 5} == json.loads(output)


def test_finished_command_applies_again(server: Server) -> None:
    assert "Updated 5 of 10 documents in A.\n" == server.run(*INCREMENT)
    assert REQUESTS == server.requests
    server.run(*INCREMENT)

    assert [2, 0] * 5 == server.counts()


@pytest.mark.sampled(2)
@pytest.mark.parametrize("number", range(1, REQUESTS + 1))
def test_retried_request_changes_no_document_twice(server: Server, number: int) -> None:
    server.lose_response(number, 503)

    assert "Updated 5 of 10" in server.run(*INCREMENT)
    assert ONCE == server.counts()


@pytest.mark.parametrize("number", range(1, REQUESTS))
def test_interrupted_command_resumes(server: Server, number: int) -> None:
    server.lose_response(number, 500)
    server.run(*INCREMENT, status=1)

    assert "Would update 5 of 10" in server.run(*INCREMENT, "--dry-run")
    assert "Updated 5 of 10" in server.run(*INCREMENT)
    assert ONCE == server.counts()


def test_restart_discards_the_position(server: Server) -> None:
    server.lose_response(2, 500)
    server.run(*INCREMENT, status=1)
    server.run(*INCREMENT, "--restart")

    assert [2, 0, 2, *ONCE[3:]] == server.counts()


@pytest.mark.parametrize("restart", [(), ("--restart",)])
@pytest.mark.parametrize("number", range(3, REQUESTS + 1))
def test_advice_after_a_failure_changes_no_document_twice(
    server: Server, number: int, restart: tuple[str, ...]
) -> None:
    server.lose_response(number + len(restart), 503)
    output = server.run(*INCREMENT, *restart, "--retry-for", "0", status=1)
    if "without --restart to resume" in output:
        server.run(*INCREMENT)
    elif "again to resume" in output:
        server.run(*INCREMENT, *restart)

    assert ONCE == server.counts()


def test_command_stops_if_another_one_has_finished_its_run(server: Server) -> None:
    def run_another(number: int) -> None:
        if number == 2:
            server.run(*INCREMENT)

    server.after = run_another

    output = server.run(*INCREMENT, status=1)
    assert "Another command has finished" in output
    assert "to resume" not in output
    assert ONCE == server.counts()


def test_failed_document_is_named_and_its_batch_is_discarded(server: Server) -> None:
    update = "update", "A", "--all", "--set", "{ count: doc.count + 1 + 0 / (doc.n - 4) }"

    assert "ID 4 failed" in server.run(*update, "--dry-run", status=1)
    assert [0] * 10 == server.counts()
    assert "ID 4 failed" in server.run(*update, status=1)
    assert [1] * 3 + [0] * 7 == server.counts()
    server.store.data("A.byId(4)!.update({ n: 5 })")
    server.run(*update)
    assert [1] * 10 == server.counts()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("status", "code"),
    [(400, "invalid_request"), (409, "contended"), (429, "limit_exceeded"), (440, "time_out")],
)
def test_batch_that_exceeds_a_limit_is_repeated_with_fewer_documents(
    server: Server, status: int, code: str
) -> None:
    server.refusal = httpx.Response(status, json={"error": {"code": code, "message": "Too much."}})

    assert "Updated 5 of 10" in server.run(*INCREMENT, "--retry-for", "1")
    assert ONCE == server.counts()


def test_document_that_exceeds_the_transaction_limit_by_itself_is_named(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(buffer, "TRANSACTION_BYTES_MAX", 1500)
    server.store.data("Collection.create({ name: 'B' })")
    server.store.data("[900, 900, 1600].forEach(n => B.create({ id: n + B.all().count(), n: n }))")
    output = server.run("update", "B", "--all", "--set", "{ s: ''.padEnd(doc.n) }", status=1)

    assert "ID 1602 failed" in output
    assert "Updated 2 of 2" in output


def test_slow_batch_ends_early(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(engine_store, "Budget", partial(Budget, is_late=lambda: True))

    assert "Updated 5 of 10" in server.run(*INCREMENT)
    assert 12 == server.requests
    assert ONCE == server.counts()


def test_run_ends_although_documents_are_created(server: Server) -> None:
    def create(_: int) -> None:
        server.store.data("Set.sequence(0, 5).forEach(n => A.create({ n: n, count: 7 }))")

    server.after = create

    assert "Deleted 10 of 10" in server.run("delete", "A", "--all")
    assert {7} == set(server.counts())


@pytest.mark.parametrize(
    ("arguments", "status", "text"),
    [
        (("A", "--where", ".cuont != 1"), 1, "does not have field `cuont`"),
        (("A", "--where", ".n =="), 1, "nothing was changed"),
        (("A", "--where", "doc.n == 1"), 1, "Write --where like '.total > 10'"),
        (("A", "--where", "true"), 1, "nothing was changed"),
        (("A", "--where", "d => d.delete() == null"), 1, "ID 0 failed"),
        (("Key", "--all"), 1, "does not exist"),
        (("B", "--all"), 1, "Unbound variable `B`"),
        (("A", "--where", ".n == '\udcff'"), 2, "valid UTF-8"),
        (("A",), 2, "either --where or --all"),
        (("A", "--where", " "), 2, "either --where or --all"),
        (("A", "--all", "--where", ".n == 1"), 2, "either --where or --all"),
    ],
)
def test_mistake_deletes_nothing(
    server: Server, arguments: tuple[str, ...], status: int, text: str
) -> None:
    assert text in server.run("delete", *arguments, status=status)
    assert [0] * 10 == server.counts()


@pytest.mark.parametrize("who", ["server", "server-readonly"])
def test_only_an_admin_may_run_it(server: Server, who: str) -> None:
    server.who = who

    assert "requires an admin secret" in server.run("delete", "A", "--all", status=1)


def test_only_a_delete_is_admitted_by_a_full_cluster(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    admitted, commit = [], server.store.world.commit
    monkeypatch.setattr(
        server.store.world,
        "commit",
        lambda each: admitted.append(each.only_deletes) or commit(each),
    )

    server.run(*INCREMENT)
    assert [True, False, False, False, True, True] == admitted
    admitted.clear()
    server.run("delete", "A", "--where", ".n > 4")
    assert [True] * REQUESTS == admitted


@pytest.mark.parametrize(("value", "may_depend"), [("doc.n - 1", True), ("doc.n + 1", False)])
def test_failed_dry_run_tells_whether_earlier_batches_matter(
    server: Server, *, value: str, may_depend: bool
) -> None:
    server.store.data("A.definition.update({ constraints: [{ unique: ['n'] }] })")
    update = "update", "A", "--all", "--set", f"{{ n: {value} }}"

    output = server.run(*update, "--dry-run", status=1)

    assert may_depend == ("may not occur in a real run" in output)
    assert "Nothing was changed" in output
    assert "resume" not in output
    server.run(*update, status=0 if may_depend else 1)
