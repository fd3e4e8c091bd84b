"""Type checking: the table cases/static.yaml, and that it never stands in the way."""

import itertools
from pathlib import Path
from typing import Any

import pytest
import yaml

from faunadb.fql.syntax.diagnostics import InvalidQuery
from faunadb.fql.typecheck.checker import type_query
from faunadb.fql.wire.request_body import Program
from faunadb.fql.wire.tagged import decode_tagged
from faunadb.model.schema import (
    CollectionDefinition,
    FieldDefinition,
    FunctionDefinition,
    IndexDefinition,
    IndexStatus,
    Schema,
)
from faunadb.model.schema import Path as FieldPath
from support.fql.memory_view import MemoryDatabase
from support.fql.specification import Case, Topic, evaluate, load

TABLE = yaml.safe_load((Path(__file__).parent / "cases" / "static.yaml").read_text())
NAMES = (FieldPath(("name",)),)
BY_NAME = IndexDefinition(1, "byName", NAMES, (), IndexStatus.COMPLETE, queryable=True, collation=0)
P = CollectionDefinition(
    1024, "P", fields=(FieldDefinition("name", "String"),), wildcard="Any", indexes=(BY_NAME,)
)
F = FunctionDefinition(1, "F", "x => x", signature="(Any) => String")
SCHEMA = Schema(0, 0, {P.id: P}, {F.id: F}, {"P": P, "F": F}, {})
REFUSED = {"{ a: 1 }.b", "if (true) 1 else nope"}  # by the original, too


@pytest.mark.parametrize("case", TABLE, ids=[case["text"] for case in TABLE])
def test_static_type(case: dict[str, Any]) -> None:
    """The table says what each text is, or why it is refused."""
    try:
        found: Any = type_query(Program(case["text"], (), {}), SCHEMA).type
    except InvalidQuery as error:
        found = [problem.message for problem in error.diagnostics]

    assert case.get("type", case.get("errors")) == found


def test_values_of_the_request_have_types() -> None:
    """A placeholder has the type of its value, an argument too."""
    program = Program("[\0" + "0\0, a]", ({"n": 1.5},), {"a": "x"})
    assert '[{ n: 1.5 }, "x"]' == type_query(program, SCHEMA).type


def test_a_function_as_a_result_is_pointed_out() -> None:
    """Who returns a function has most likely forgotten to call it."""
    (warning,) = type_query(Program("x => x", (), {}), SCHEMA).warnings
    assert "Function is not called." == warning.message


def test_a_type_that_doubles_with_every_line_is_any() -> None:
    """Sixty lines could have a type as long as the age of the universe in seconds."""
    lines = ["let a = [1]", *["let a = [a, a]"] * 60, "a"]
    assert "Any" == type_query(Program("\n".join(lines), (), {}), SCHEMA).type


def test_a_type_that_doubles_in_a_call_is_soon_told() -> None:
    """What a call gives is counted like what is written down."""
    lines = ["let a = 1", *["let a = [[a, 1], [a]].first()"] * 60, "a"]
    assert 100_000 > len(type_query(Program("\n".join(lines), (), {}), SCHEMA).type)


class _Committing(MemoryDatabase):
    def commit(self, view: Any) -> None:
        view.commit()


RUNS = [
    pytest.param(topic, case, id=name)
    for name, topic, case in load()
    if not case.fails and not case.real_only and case.texts[-1] not in REFUSED
]


@pytest.mark.parametrize(("topic", "case"), RUNS)
def test_a_query_that_runs_is_not_refused(topic: Topic, case: Case) -> None:
    """Whatever the specification runs passes the type check."""
    database, numbers = _Committing(), itertools.count(1)
    for text in (*topic.setup, *case.texts[:-1]):
        evaluate(database, text, "admin", lambda count: next(numbers).to_bytes(count, "big"))
    text = case.texts[-1]
    for number in range(len(case.values)):
        text = text.replace(f"${number}", f"\0{number}\0")

    values = tuple(decode_tagged(value) for value in case.values)
    assert type_query(Program(text, values, {}), database.view().schema).type
