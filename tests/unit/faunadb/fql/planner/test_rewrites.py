"""Reads that the planner simplifies have the result, error and log of the written form."""

from itertools import product
from typing import Any
from unittest.mock import patch

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.fql.stdlib import sets
from support.fql.engine_store import EngineStore

SCHEMA = """
collection Member { history_days 1; index byUser { terms [.user] } }
collection Expense {
  history_days 1
  compute failing = (_ => abort(1))
  index byTeam { terms [.team]; aggregates [count] }
}
@role(server) function countBy(key) { Expense.all().order(key).count() }
@role(server) function countIn(teams) { Expense.where(e => teams.includes(e.team)).count() }
role Some {
  privileges Expense { read { predicate (e => e.team != 1) } }
  privileges Member { read { predicate (m => m.team != 2) } }
  privileges countBy { call }
  privileges countIn { call }
}"""
CALLERS = ("server", "@role/Some")


@pytest.fixture(scope="module")
def store() -> EngineStore:
    store = EngineStore(typechecked=False)
    assert 200 == store.schema(SchemaRequest("update", (("main.fsl", SCHEMA),)))["status"]
    for team in range(5):
        store.data(f"""Set.sequence(0, 4).forEach(n => Expense.create({{ team: {team} }}))
          Member.create({{ id: {team}, user: {team % 2}, team: {team} }})""")
    return store


def outcome(store: EngineStore, text: str, who: str) -> tuple[Any, str]:
    """Run a query in which `past` is a time at which only some of the documents existed."""
    response = store.query(f"let past = Member(1)!.ts\n{text}", who, commit=False, hints=False)
    assert "invalid_query" not in str(response["data"]), response
    return response["data"], response["summary"]


def test_count_without_its_order_equals_the_count_of_the_sorted_set(store: EngineStore) -> None:
    sources = ("all()", "byTeam(3)", "where(.team > 1)", "all().map(.none)", "all().take(3)")
    keys = (".team", "desc(.ts), .id", ".none", ".team, .none.x", ".failing", "e => log(1)", "")
    forms = (
        "Expense.{}.order({}).count()",
        "let s = Expense.{}; let sorted = at (past) {{ s.order({}) }}; sorted.count()",
        "let s = Expense.{}.order({}); at (past) {{ s.count() }}",
    )
    texts = [form.format(source, key) for form, source, key in product(forms, sources, keys)]
    for text, who in product([*texts, "countBy(.team)"], CALLERS):
        with patch.object(sets, "without_order", lambda _, source: source):
            expected = outcome(store, text, who)

        assert expected == outcome(store, text, who), (who, text)
