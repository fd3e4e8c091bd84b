"""Mistakes planted in the manual, the examples and the workloads get an error or a warning.

Each query runs with a server key, and with a token whose role has every privilege. A variant is
silent if it succeeds without a warning, and has another result or other writes than the original.
A variant of a schema is silent if its push succeeds without a warning.

`silent_mistakes.yaml` lists the silent variants under their explanations. REWRITE=1 removes the
obsolete entries, and adds new ones under "Unexplained", from where you must move them.
"""

import json
import os
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import pytest
import yaml

from faunadb.fql.fsl.parser import parse_schema
from faunadb.fql.runtime.budget import Budget, OverBudget
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.model.codec import QueryResponse
from faunadb.node.query.engine import QueryEngine
from faunadb.node.requests import Fql, Query, SchemaCall
from faunadb.store.keyspace.ids import IdSource
from support.fql.engine_store import SECOND_US, EngineStore, caller_of
from support.fql.planted_mistakes import HELPER, query_variants, schema_variants
from support.fql.sample_applications import Application, Step, applications
from support.fql.specification import KEY, STEPS_MAX
from support.store import LEADER_TERM
from support.yaml_text import load_yaml

LIST = Path(__file__).parent / "silent_mistakes.yaml"
UNEXPLAINED = "Unexplained"
APPLICATIONS = applications()
ADDED_ITEMS = f"collection Tester {{}}\n{HELPER}"
GRANT_EVERYTHING = """
let actions = { read: true, history_read: true, create: true, create_with_id: true, write: true,
                delete: true }
let names = Collection.all().map(.name).toArray()
let fields = {
  membership: names.map(name => { resource: name }),
  privileges: names.map(name => { resource: name, actions: actions })
    .concat(Function.all().map(f => { resource: f.name, actions: { call: true } }).toArray())
}
Role.byName("tester")?.update(fields) ?? Role.create(Object.assign(fields, { name: "tester" }))
"""


class Outcome(NamedTuple):
    """What a request returns and writes, and the number of its warnings."""

    status: int
    data: bytes
    writes: Any
    warnings: int

    def is_louder_than(self, original: Outcome) -> bool:
        return self.status != 200 or self.warnings > original.warnings


class Database(EngineStore):
    """A database in which requests can be tried with the same time, IDs and random values."""

    def __init__(self) -> None:
        super().__init__()
        self._random = Random(0)
        self.engine = QueryEngine(KEY, b"1", self._random.randbytes, self.engine.on_internal_error)

    def attempt(self, kind: Fql | SchemaCall, who: str) -> Outcome:
        now_us = self.now_us + SECOND_US // 2
        self._random.seed(now_us)
        with self.world.kv.read() as reader:
            root = self.engine.view(reader, self._schemas(reader), now_us, IdSource(1).generate)
            query = Query(kind, caller=caller_of(who))
            try:
                response, view = self.engine.execute(query, root, Budget(STEPS_MAX, deep=True))
            except OverBudget:
                return Outcome(400, b"", (), 0)
            writes = view.effects(self.world.overlay.last, LEADER_TERM).writes
        return Outcome(response.http_status, response.data, writes, _warnings(kind, response))

    def attempt_query(self, text: str, arguments: Any, who: str, *, typecheck: bool) -> Outcome:
        return self.attempt(fql_of(text, arguments, typecheck=typecheck), who)

    def attempt_push(self, text: str) -> Outcome:
        return self.attempt(SchemaCall(push_of(text)), "admin")


def _warnings(kind: Fql | SchemaCall, response: QueryResponse) -> int:
    if isinstance(kind, SchemaCall):
        return len(json.loads(response.data).get("warnings", ()))
    return sum(line.startswith("warning") for line in response.summary.splitlines())


def fql_of(text: str, arguments: Any, *, typecheck: bool) -> Fql:
    return Fql(json.dumps({"query": text, "arguments": arguments}).encode(), "simple", typecheck)


def push_of(text: str) -> SchemaRequest:
    return SchemaRequest("update", (("main.fsl", text),))


class Experiment:
    """Runs the steps of an application, and tries their variants before each."""

    def __init__(self, application: Application) -> None:
        self._application = application
        self._database = Database()
        self._empty = Database()
        self._items: dict[str, str] = {}
        self.variants = 0
        self._push(ADDED_ITEMS)

    def findings(self) -> Iterator[str]:
        """Yield the labels of the silent variants, and of originals that fail or get a warning."""
        for step in self._application.steps:
            if step.is_schema:
                yield from self._schema(step)
            else:
                yield from self._query(step)

    def _items_with(self, text: str) -> dict[str, str]:
        return self._items | {one.name.text: text[slice(*one.span)] for one in parse_schema(text)}

    def _push(self, text: str) -> None:
        items = self._items_with(text)
        if self._database.schema(push_of("\n".join(items.values())))["status"] == 200:
            self._items = items

    def _schema(self, step: Step) -> Iterator[str]:
        own = {one.name.text for one in parse_schema(step.text)}
        others = "\n".join(text for name, text in self._items.items() if name not in own)
        original = self._empty.attempt_push(f"{others}\n{step.text}")
        for label, text in () if step.is_setup else schema_variants(step.text):
            assert 200 == original.status, original.data
            self.variants += 1
            if not self._empty.attempt_push(f"{others}\n{text}").is_louder_than(original):
                yield f"{label} (schema)"
        self._push(step.text)

    def _secrets(self) -> dict[str, str]:
        """Create a key and a token, because a step may add a collection or delete a secret."""
        identity = f"{self._application.identity} ?? Tester.all().first() ?? Tester.create({{}})"
        secrets: dict[str, str] = self._database.data(
            f"{GRANT_EVERYTHING}\nlet identity = {identity}\n"
            '{ key: Key.create({ role: "server" }).secret,'
            "  token: Token.create({ document: identity }).secret }"
        )
        return secrets

    def _query(self, step: Step) -> Iterator[str]:
        arguments = step.arguments if self._application.has_arguments else {}
        secrets = self._secrets()
        callers: dict[str, list[str]] = {}
        for caller, secret in () if step.is_setup else secrets.items():
            for label in self._silent_variants(step.text, arguments, secret):
                callers.setdefault(label, []).append(caller)
        for label, names in callers.items():
            yield label if len(set(names)) == len(secrets) else f"{label} ({names[0]})"
        for who in (secrets["token"], "admin"):
            query = Query(fql_of(step.text, arguments, typecheck=False), caller=caller_of(who))
            if self._database.respond(query, commit=True).http_status == 200:
                return
        yield f"fails without a mistake: {step.text.strip().splitlines()[-1]}"

    def _silent_variants(self, text: str, arguments: Any, who: str) -> Iterator[str]:
        attempt = self._database.attempt_query
        unchecked = attempt(text, arguments, who, typecheck=False)
        if unchecked.status != 200:
            return
        original = attempt(text, arguments, who, typecheck=True)
        assert unchecked[:3] == original[:3], text
        if original.warnings > unchecked.warnings:
            yield f"correct, with a warning: {text.strip().splitlines()[-1]}"
        for label, variant in query_variants(text, "\n".join(self._items.values())):
            self.variants += 1
            outcome = attempt(variant, arguments, who, typecheck=True)
            if not outcome.is_louder_than(original) and outcome != original:
                yield label


def rewrite(name: str, found: set[str]) -> None:
    listed = load_yaml(LIST.read_text())
    for by_source in listed.values():
        by_source[name] = [label for label in by_source.get(name, ()) if label in found]
        found = found - set(by_source[name])
    listed.setdefault(UNEXPLAINED, {}).setdefault(name, []).extend(sorted(found))
    kept = {
        reason: {source: labels for source, labels in by_source.items() if labels}
        for reason, by_source in listed.items()
        if any(by_source.values())
    }
    LIST.write_text(yaml.safe_dump(kept, allow_unicode=True, sort_keys=False, width=200))


@pytest.mark.parametrize("name", APPLICATIONS)
def test_every_silent_mistake_is_explained(name: str) -> None:
    experiment = Experiment(APPLICATIONS[name])
    found = set(experiment.findings())
    print(f"{name}: {len(found)} findings in {experiment.variants} runs of variants")
    if "REWRITE" in os.environ:
        rewrite(name, found)
    listed = load_yaml(LIST.read_text())
    listed.pop(UNEXPLAINED, None)
    explained = {label for by_source in listed.values() for label in by_source.get(name, ())}

    assert experiment.variants > 20
    assert sorted(explained) == sorted(found)
