"""The type checker: the cases in `cases/static.yaml`, and that it accepts valid queries."""

import itertools
from pathlib import Path
from typing import Any

import pytest

from faunadb.fql.syntax.diagnostics import InvalidQuery
from faunadb.fql.typecheck.arguments import argument_shapes, argument_types
from faunadb.fql.typecheck.checker import TypeCheckResult, type_query
from faunadb.fql.wire.request_body import DecodedQuery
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
from support.fql.real_store import RealStore
from support.fql.specification import Case, Topic, evaluate, load
from support.yaml_text import load_yaml

TABLE = load_yaml((Path(__file__).parent / "cases" / "static.yaml").read_text())
NAMES = (FieldPath(("name",)),)
BY_NAME = IndexDefinition(1, "byName", NAMES, (), IndexStatus.COMPLETE, queryable=True, collation=0)
P = CollectionDefinition(
    1024, "P", fields=(FieldDefinition("name", "String"),), wildcard="Any", indexes=(BY_NAME,)
)
F = FunctionDefinition(1, "F", "x => x", signature="(Any) => String")
SCHEMA = Schema(0, 0, {P.id: P}, {F.id: F}, {"P": P, "F": F}, {})
# These cases specify what a mistake evaluates to when type checking is off.
ILL_TYPED = {
    "{ a: 1 }.b",
    "if (true) 1 else nope",
    "[].foo",
    "A.nope",
    "Math.nope",
    '[Key.toString(), Function.toString(), Math.toString, "" + Math]',
    "F.all().map(d => [d.c, d.b]).toArray()",  # reads a field that a migration removed
    "F.all().map(d => [d.a, d.i, d.s]).toArray()",  # likewise
    '[F.byA("x").count(), F.byA(0).map(.s).toArray()]',  # looks up a term of the former type
    # An extension that is not called is a missing member, as it was in Fauna.
    '["a".trim, "a".trim?.(), [1].join, Time.now().format, UUID.random, User.upsert]',
    "[N.all().sum, N.all().groupBy, Set.sum]",
}


def check(request: DecodedQuery, schema: Schema) -> TypeCheckResult:
    types = argument_types(argument_shapes(request.values, request.arguments))
    return type_query(request.text, types, schema)


@pytest.mark.sampled(36)
@pytest.mark.parametrize("case", TABLE, ids=[case["text"] for case in TABLE])
def test_query_has_expected_static_type_or_errors(case: dict[str, Any]) -> None:
    try:
        actual: Any = check(DecodedQuery(case["text"], (), {}), SCHEMA).type
    except InvalidQuery as error:
        actual = [diagnostic.message for diagnostic in error.diagnostics]

    assert case.get("type", case.get("errors")) == actual


def test_placeholders_and_arguments_have_the_type_of_their_value() -> None:
    program = DecodedQuery("[\0" + "0\0, a]", ({"n": 1.5},), {"a": "x"})
    assert "[{ n: Double }, String]" == check(program, SCHEMA).type


def test_returning_a_function_causes_a_warning() -> None:
    """A query that returns a function was probably meant to call it."""
    (warning,) = check(DecodedQuery("x => x", (), {}), SCHEMA).warnings
    assert "Function is not called." == warning.message


def test_exponentially_growing_type_becomes_any() -> None:
    """Without a limit, these 60 lines would produce a type of size 2**60."""
    lines = ["let a = [1]", *["let a = [a, a]"] * 60, "a"]
    assert "Any" == check(DecodedQuery("\n".join(lines), (), {}), SCHEMA).type


def test_size_limit_applies_to_the_result_type_of_calls() -> None:
    lines = ["let a = 1", *["let a = [[a, 1], [a]].first()"] * 60, "a"]
    assert 100_000 > len(check(DecodedQuery("\n".join(lines), (), {}), SCHEMA).type)


SUCCESSFUL_CASES = [
    pytest.param(topic, case, id=name)
    for name, topic, case in load()
    if not case.fails and case.texts[-1] not in ILL_TYPED
]


@pytest.mark.sampled(14)
@pytest.mark.parametrize(("topic", "case"), SUCCESSFUL_CASES)
def test_successful_specification_queries_pass_the_type_check(topic: Topic, case: Case) -> None:
    database, numbers = RealStore(), itertools.count(1)
    for text in (*topic.setup, *case.texts[:-1]):
        evaluate(database, text, "admin", lambda count: next(numbers).to_bytes(count, "big"))
    text = case.texts[-1]
    for number in range(len(case.values)):
        text = text.replace(f"${number}", f"\0{number}\0")

    values = tuple(decode_tagged(value) for value in case.values)
    assert check(DecodedQuery(text, values, {}), database.view().schema).type
