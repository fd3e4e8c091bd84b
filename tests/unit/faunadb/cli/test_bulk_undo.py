"""Tests of `bulk undo`, with one query engine for the database and another for its copy."""

import json
from collections import Counter
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import httpx
import pytest
from click.testing import CliRunner, Result

from fauna_plugin.__main__ import commands
from fauna_plugin.client_commands import forwarded
from faunadb.cli.bulk import undo
from faunadb.fql.importing import batches
from faunadb.node.query import export
from support import exporting
from support.effort import seeds
from support.exporting import EngineHttp
from support.fql.engine_store import EngineStore
from support.importing import InProcess

SHOP = "shop:admin"
ANY = {"signature": "Any"}
DROP = {"drop": {"field": ".v"}}


class Server:
    """The database `shop` with the collection `A`, and its copy `shop_old`.

    `after` is called with each request to fill documents and its response, which it can replace.
    """

    def __init__(self) -> None:
        self.store, self.copy = EngineStore(), EngineStore()
        self.source, self.who = "shop", SHOP
        self.after: Callable[[Any, Any], httpx.Response | None] = lambda *_: None
        self.store.data("Database.create({ name: 'shop' }).name")
        self.data("Collection.create({ name: 'A' }).name")

    def data(self, text: str, **arguments: Any) -> Any:
        return self.store.data(text, SHOP, **arguments)

    def define(self, fields: dict[str, Any], *steps: Any, **others: Any) -> None:
        given = {"name": "A", "fields": fields, "migrations": steps, **others}
        self.data("A.definition.replace(given).name", given=given)

    def restore_copy(self) -> None:
        self.copy.take_data_of(self.store)
        self.copy_us = self.store.now_us

    def drop(self, *documents: str, **others: Any) -> None:
        """Create documents from the ID 0 on, take the copy, and drop and define `v` again."""
        self.define({"v": ANY, "w": ANY})
        for doc_id, text in enumerate(documents):
            self.data(f"A.create(Object.assign({text}, {{ id: {doc_id} }})).id")
        self.restore_copy()
        self.define({"w": ANY}, DROP)
        self.define({"v": ANY, "w": ANY}, **others)

    def handle(self, request: httpx.Request) -> httpx.Response:
        if request.url.path == "/query/1":  # the origin of a database, which only a restore writes
            origin = {"id": json.loads(request.content)["arguments"]["name"], "source": None}
            if origin["id"] == "shop_old":
                origin |= {"source": self.source, "source_us": self.copy_us}
            return httpx.Response(200, json={"data": origin})
        if request.url.path.startswith("/export/"):
            request.headers["authorization"] = "Bearer root:shop:admin"
            return EngineHttp(self.copy).handle(request)
        answer = self.store.import_request(request.content, self.who)
        if answer["status"] >= 300:
            return httpx.Response(answer["status"], json={"error": answer["data"]})
        header, *lines = map(json.loads, request.content.splitlines())
        replaced = self.after(header, answer["data"]) if lines else None
        return replaced or httpx.Response(answer["status"], json=answer["data"])

    def run(self, *arguments: str, field: str = ".v", status: int | None = 0) -> Result:
        line = ["bulk", "undo", "orders", "A", "--field", field, "--from-database", "shop_old"]
        result = CliRunner().invoke(commands, [*line, *arguments], catch_exceptions=False)
        assert status in (None, result.exit_code), result.output
        return result

    def tagged(self, text: str) -> Any:
        response = self.store.query(text, SHOP, form="tagged")
        assert 200 == response["status"], response
        return response["data"]

    def values(self) -> Any:
        return self.data("A.all().map(.v).toArray()")


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Server:
    found = Server()
    connection = InProcess("http://t", "root", ("shop",), is_forwarded=True, handle=found.handle)
    monkeypatch.setattr(forwarded, "connect", lambda *_: nullcontext(connection))
    return found


# Distinct texts are distinct values.
VALUES = (
    *("null", "''", "'a'", "1", "1.0", "0 * -1.5", "Math.NaN", "9007199254740993", "false"),
    *("Time('2030-01-02T03:04:05.123456789Z')", "Date('2030-01-02')", "Bytes('AP8=')"),
    *("A.byId(0)", "A.byId(99)", "A.definition", "[null, [A.byId(1)], { a: 1.0 }]"),
    *("{}", "{ '@int': '1', id: 2, data: { ts: 'x' } }"),
)


class Kind(NamedTuple):
    """A migration, and the definition to which the user then returns.

    `left` has the model's result for the old values of the field and of `w`.
    """

    before: dict[str, str]
    migrated: dict[str, str]
    steps: tuple[Any, ...]
    left: Callable[[str, str], str]
    repair: tuple[Any, ...] = ()
    values: tuple[str, ...] = VALUES
    field: str = ".v"


KINDS = (
    Kind(
        {"v": "String | Int | Null"},
        {"v": "String"},
        (
            {"split": {"field": ".v", "to": [".v", ".rest"]}},
            {"drop": {"field": ".rest"}},
            {"backfill": {"field": ".v", "value": "''"}},
        ),
        lambda v, _: v if v.startswith("'") else "''",
        values=("null", "''", "'a'", "1", "2"),
    ),
    Kind({"v": "Any"}, {}, (DROP,), lambda *_: "null"),
    Kind(
        {"v": "Any"},
        {},
        (DROP,),
        lambda *_: "1",
        ({"add": {"field": ".v"}}, {"backfill": {"field": ".v", "value": "1"}}),
    ),
    Kind(
        {"v": "Any", "w": "Any"},
        {"v": "Any"},
        (DROP, {"move": {"field": ".w", "to": ".v"}}),
        lambda _, w: w,
    ),
    Kind(
        {"o": "{ v: Any, x: Int }"},
        {"o": "{ x: Int }"},
        ({"drop": {"field": ".o.v"}},),
        lambda *_: "null",
        field=".o.v",
    ),
)


class Model:
    """The documents that the database must have, and a second writer that changes both."""

    def __init__(self, server: Server, kind: Kind, random: Random) -> None:
        self.server, self.kind, self.random = server, kind, random
        self.olds = [random.choice(kind.values) for _ in range(12)]
        others = [random.choice(kind.values) for _ in self.olds]
        self.lefts = list(map(kind.left, self.olds, others))
        self.values = dict(enumerate(self.lefts))
        self.locked = {each for each in self.values if random.random() < 0.2}
        self.filled = set[int]()
        self.outcomes: dict[int, str] = {}
        self.next_id = 100
        self._define(kind.before)
        has_w = "w" in kind.before
        texts = [
            self._text(each, old, f", w: {others[each]}" * has_w)
            for each, old in enumerate(self.olds)
        ]
        server.data(f"[{', '.join(texts)}].forEach(each => A.create(each))")
        server.restore_copy()
        self._define(kind.migrated, *kind.steps)
        check = {"check": {"name": "open", "body": "doc => !doc.locked"}}
        self._define(kind.before, *kind.repair, ttl_days=90_000, constraints=[check])

    def _define(self, types: dict[str, str], *steps: Any, **others: Any) -> None:
        fields = {name: {"signature": each} for name, each in types.items()}
        self.server.define({"locked": {"signature": "Boolean"}, **fields}, *steps, **others)

    def _text(self, doc_id: int, value: str, extra: str = "") -> str:
        field = f"v: {value}" if self.kind.field == ".v" else f"o: {{ v: {value}, x: 1 }}"
        ttl = f"Time('2100-01-01T00:00:00Z').add({doc_id}, 'days')" if doc_id % 2 else "null"
        locked = json.dumps(doc_id in self.locked)
        return f"{{ id: '{doc_id}', ttl: {ttl}, locked: {locked}, {field}{extra} }}"

    def write(self) -> None:
        """Create, delete or rewrite a document, often with the value that the migration left."""
        random = self.random
        doc_id = random.choice(list(self.values))
        if random.random() < 0.15:
            del self.values[doc_id]
            self.values[self.next_id] = value = random.choice(self.kind.values)
            text = self._text(self.next_id, value)
            self.server.data(f"A.byId({doc_id})!.delete(); A.create({text}).id")
            self.next_id += 1
            return
        left = self.lefts[doc_id] if doc_id < len(self.lefts) else "null"
        self.values[doc_id] = value = random.choice([left, random.choice(self.kind.values)])
        self.locked.discard(doc_id)
        text = self._text(doc_id, value).replace(f"id: '{doc_id}', ", "", 1)
        self.server.data(f"A.byId({doc_id})!.replace({text}).id")

    def outcome(self, doc_id: int) -> str:
        old, left, value = self.olds[doc_id], self.lefts[doc_id], self.values.get(doc_id)
        if old in (left, value):
            return "intact"
        if value is None:
            return "deleted"
        if value != left or doc_id in self.filled:
            return "changed"
        return "refused" if doc_id in self.locked else "filled"

    def follow(self, header: Any, result: Any) -> httpx.Response | None:
        """Apply a batch and write. Sometimes lose the response, or end the command."""
        for doc_id, outcome, _ in result["outcomes"]:
            self.outcomes[doc_id] = self.outcome(doc_id)
            assert self.outcomes[doc_id] == outcome, doc_id
            if outcome == "filled" and not header["dry_run"]:
                self.values[doc_id] = self.olds[doc_id]
                self.filled.add(doc_id)
        self.write()
        self.write()
        status = self.random.choices([0, 503, 500], [8, 1, 1])[0]
        return httpx.Response(status) if status else None

    def check(self) -> None:
        expected = ", ".join(self._text(*each) for each in sorted(self.values.items()))
        tagged = self.server.tagged
        found = "Object.assign(doc.data, { id: doc.id.toString(), ttl: doc.ttl })"
        self.server.data("Collection.byName('B')?.delete(); null")
        self.server.data("Collection.create({ name: 'B' }).name")
        self.server.data(f"[{expected}].forEach(each => B.create(each))")
        assert tagged(f"B.all().map(doc => {found}).toArray()") == tagged(
            f"A.all().map(doc => {found}).toArray()"
        )


@pytest.mark.parametrize("seed", seeds(2, 10, 200))
def test_undo_agrees_with_a_model(
    server: Server, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    monkeypatch.setattr(export, "PAGE_DOCUMENTS_MAX", 7)
    kind = KINDS[seed % len(KINDS)]
    model = Model(server, kind, Random(seed))
    for _ in range(4):
        model.write()
    server.after = model.follow

    for batch_size, options in ((7, ["--dry-run"]), (3, []), (4, [])):
        monkeypatch.setattr(undo, "RECORDS_MAX", batch_size)
        while (
            result := server.run("-o", "json", *options, field=kind.field, status=None)
        ).exit_code == 1:
            assert "HTTP 500" in result.stderr
        counts = Counter(model.outcomes.values())
        assert len(model.olds) == counts.total()
        assert counts == Counter(json.loads(result.stdout)["documents"])
        assert (3 if counts["refused"] else 0) == result.exit_code
        for doc_id, outcome in model.outcomes.items():
            is_listed = f"\n{doc_id} {outcome}: " in result.stderr
            assert (outcome not in ("filled", "intact")) == is_listed
        model.check()


def test_every_type_of_value_returns_exactly(server: Server, tmp_path: Path) -> None:
    def exported(store: EngineStore, folder: str) -> list[Any]:
        (tmp_path / folder).mkdir()
        files = exporting.export(EngineHttp(store, SHOP), tmp_path / folder)
        return [each | {"ts": None} for each in exporting.documents(files, "A")]

    server.drop(*(f"{{ v: {each} }}" for each in VALUES))

    assert f"Filled {len(VALUES) - 1} of {len(VALUES)}" in server.run().stdout
    assert exported(server.copy, "copy") == exported(server.store, "original")


def test_duplicate_is_refused_until_it_is_removed(server: Server) -> None:
    server.drop("{ v: 'a' }", "{ v: 'b' }", constraints=[{"unique": ["v"]}])
    server.data("A.create({ id: 2, v: 'a' }).id")

    assert "0 refused: v: Failed unique constraint" in server.run(status=3).stdout
    assert [None, "b", "a"] == server.values()
    server.data("A.byId(2)!.delete(); null")
    server.run()
    assert ["a", "b"] == server.values()


def test_retried_batch_keeps_a_field_that_was_emptied_meanwhile(server: Server) -> None:
    def empty_and_lose_response(*_: Any) -> httpx.Response:
        server.after = lambda *_: None
        server.data("A.byId(0)!.update({ v: null }).id")
        return httpx.Response(503)

    server.drop("{ v: 'a' }", "{ v: 'b' }")
    server.after = empty_and_lose_response
    server.run()

    assert [None, "b"] == server.values()


def test_fields_are_filled_together_unless_one_has_changed(server: Server) -> None:
    server.drop("{ v: 1, w: 2 }", "{ v: 3, w: 4 }")
    server.define({"v": ANY}, {"drop": {"field": ".w"}})
    check = {"check": {"name": "both", "body": "doc => doc.w != null"}}
    server.define({"v": ANY, "w": ANY}, constraints=[check])
    server.data("A.byId(1)!.update({ w: 5 }).id")

    assert "1 filled: kept a later write to .w" in server.run("--field", "w").stdout
    assert [{"v": 1, "w": 2}, {"v": 3, "w": 5}] == server.data("A.all().map(.data).toArray()")


def test_removed_object_is_not_created_again(server: Server) -> None:
    server.define({"o": {"signature": "{ v: Int?, x: Int? }"}})
    server.data("A.create({ id: 0, o: { v: 1 } }).id")
    server.restore_copy()
    server.define({"o": {"signature": "{ x: Int? }"}}, {"drop": {"field": ".o.v"}})
    server.define({"o": {"signature": "{ v: Int?, x: Int? }?"}})
    server.data("A.byId(0)!.update({ o: null }).id")

    assert "0 changed" in server.run(field=".o.v").stdout
    assert {} == server.data("A.byId(0)!.data")


def test_write_between_the_copy_and_the_migration_is_not_undone(server: Server) -> None:
    server.drop()
    server.data("A.create({ id: 0, v: 'outdated' }).id")
    server.restore_copy()
    server.data("A.byId(0)!.update({ v: 'current' }).id")
    server.define({"w": ANY}, DROP)
    server.define({"v": ANY, "w": ANY})

    assert "0 refused: it was written between" in server.run(status=3).stdout
    assert [None] == server.values()


@pytest.mark.parametrize("value", ["B.byId(1)", "B.definition"])
def test_value_that_names_a_renamed_collection_is_refused(server: Server, value: str) -> None:
    server.data("Collection.create({ name: 'B' }).name")
    server.drop(f"{{ v: [{value}] }}", f"{{ v: 1, w: {value} }}")
    server.data("B.definition.update({ name: 'C' }).name")

    assert "0 refused: its value names a collection" in server.run(status=3).stdout
    assert [None, 1] == server.values()


def test_run_continues_after_limits(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """Batches end early, a document is too large, and the copy's snapshot expires once."""

    def remove_history(*_: Any) -> None:
        horizons.append(2**62)
        server.after = lambda *_: None

    horizons: list[int] = []
    monkeypatch.setattr(export, "_horizon", lambda *_: horizons.pop() if horizons else 0)
    monkeypatch.setattr(export, "PAGE_DOCUMENTS_MAX", 2)
    monkeypatch.setattr(batches, "WRITTEN_BYTES_MAX", 1)
    monkeypatch.setattr(undo, "LINE_BYTES_MAX", 1000)
    server.drop("{ v: 0 }", "{ v: 1 }", "{ v: 2 }", "{ v: ''.padEnd(1000) }", "{ v: 4 }")
    server.after = remove_history

    assert "Filled 4 of 5" in server.run(status=3).stdout
    assert [0, 1, 2, None, 4] == server.values()


@pytest.mark.parametrize(
    ("field", "changes", "status", "text"),
    [
        (".w", {}, 1, "No migration has changed the field `.w`"),
        (".v", {"copy_us": 2**54}, 1, "Restore the cluster time 20"),
        (".x", {}, 1, "Define it again first"),
        (".v[0]", {}, 2, "is not a path"),
        ("", {}, 2, "is not a path"),
        (".v", {"source": "another"}, 1, "is not a restored copy"),
        (".v", {"source": None}, 1, "is not a restored copy"),
        (".v", {"who": "shop:server"}, 1, "admin secret"),
    ],
)
def test_mistake_changes_nothing(
    server: Server, field: str, changes: dict[str, Any], status: int, text: str
) -> None:
    server.drop("{ v: 1, w: 2 }")
    vars(server).update(changes)

    assert text in server.run(field=field, status=status).stderr
    assert [None] == server.values()
