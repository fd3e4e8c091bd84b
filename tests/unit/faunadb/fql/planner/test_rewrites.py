"""Reads that the planner simplifies have the result, error and log of the written form."""

from itertools import product
from typing import Any
from unittest.mock import patch

import pytest

from faunadb.fql.optimizer import operands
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


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.parametrize("elements_max", [1, operands.LISTED_ELEMENTS_MAX])
def test_filter_with_a_listed_set_equals_a_scan(store: EngineStore, elements_max: int) -> None:
    teams = (
        *("Member.byUser(0).map(.team)", "Member.where(.user == 1).map(.team)", "Member.all()"),
        *("Member.byUser(9).map(.team)", "Member.all().map(m => 4 / (4 - m.team))"),
        *("at (past) { Member.all().map(.team) }", "[1.0, 1, null, '2'].toSet()"),
        *("Member.byUser(0).map(m => dbg(m.team))", "Member.all().map(.id)"),
    )
    found = "Expense.where(e => teams.includes(e.team))"
    reads = (
        *(f"{found}.count()", f"{found}.map(.team).toArray()", f"{found}.first()?.team"),
        *(f"at (past) {{ {found}.count() }}", "countIn(teams)"),
        f"let s = {found}; [s.count(), Member(0)!.delete().id, s.count()]",
    )
    for one, read, who in product(teams, reads, CALLERS):
        text = f"let teams = {one}\n{read}"
        with patch.object(operands, "is_listable", lambda *_: False):
            expected = outcome(store, text, who)

        with patch.object(operands, "LISTED_ELEMENTS_MAX", elements_max):
            assert expected == outcome(store, text, who), (who, text)


@pytest.mark.parametrize("members", ["byUser(0)", "where(.user == 0)"])
def test_count_with_a_set_reads_as_much_as_with_an_array(store: EngineStore, members: str) -> None:
    of_set, of_array = (
        store.query(f"countIn(Member.{members}.map(.team){suffix})", hints=False)
        for suffix in ("", ".toArray()")
    )

    assert 12 == of_set["data"]
    assert of_array["stats"]["read_ops"] == of_set["stats"]["read_ops"]


@pytest.mark.parametrize(
    "read",
    [
        "Expense.where(e => e.team == 99 && teams.includes(e.team)).count()",
        "Expense.where(.team == 99).where(e => teams.includes(e.team)).count()",
        "let some = teams.where(t => t >= 0); Expense.where(e => some.includes(e.team)).first()",
    ],
)
def test_set_is_not_listed_where_that_could_read_more(store: EngineStore, read: str) -> None:
    text = f"let teams = Member.all().map(.team)\n{read}"
    with patch.object(operands, "is_listable", lambda *_: False):
        expected = store.query(text, hints=False)["stats"]["read_ops"]

    assert expected == store.query(text, hints=False)["stats"]["read_ops"]
