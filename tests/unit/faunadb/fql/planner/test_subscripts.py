"""A field name that a function captures, as in `t => t[column]`, is planned like a written one."""

from typing import Any
from unittest.mock import patch

import pytest

from faunadb.fql.compiler import lower
from faunadb.fql.runtime import subscripts
from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.fql.engine_store import SECOND_US, EngineStore
from support.fql.work import measure

SCHEMA = """
collection T {
  compute twice = (t => t.n * 2)
  index byKind { terms [.kind]; aggregates [count, sum(.n)] }
  index byN { values [.n] }
  index byX { terms [.o.x] }
}
function sorted(column) { T.all().order(desc(t => t[column])) }
"""
# `KIND` and `NUMBER` select a field.
READS = [
    "T.where(t => tKIND == 1).map(.id).toArray()",
    "T.firstWhere(t => t?.[kind] == 1 && tNUMBER > 3)?.id",
    "T.where(t => tKIND! == 1).count()",
    "T.where(t => if (kind == '') true else tKIND == 1).count()",
    "T.where(t => { let one = 1; tKIND == one }).count()",
    "T.all().any(t => tNUMBER == 39)",
    "T.all().order(desc(t => tNUMBER)).take(3).map(.id).toArray()",
    "T.all().min(t => tNUMBER)",
    "T.all().max(t => tNUMBER)",
    "T.all().groupBy(t => tKIND, { total: Set.sum(t => tNUMBER) }).toArray()",
    "T.where(t => tKIND == 1).sum(t => tNUMBER)",
    "T.all().map(t => tKIND).distinct().toArray()",
]
NAMES = "let kind = 'kind'; let by = { number: 'n' };\n"


@pytest.fixture(name="store", scope="module")
def _store() -> EngineStore:
    store = EngineStore(typechecked=False)
    assert 200 == store.schema(SchemaRequest("update", (("main.fsl", SCHEMA),)))["status"]
    store.data(
        "Set.sequence(0, 40).forEach(n => T.create({ id: n, n: n, kind: n % 4, o: { x: n } }))"
    )
    return store


def operations(store: EngineStore, text: str, **arguments: Any) -> list[str]:
    plans = store.query(text, explain=True, **arguments)["stats"]["plans"]
    return [plan.get("index", plan["operation"]) for plan in plans]


@pytest.mark.parametrize("read", READS)
def test_captured_name_has_the_result_and_the_plan_of_a_written_one(
    store: EngineStore, read: str
) -> None:
    written = NAMES + read.replace("KIND", ".kind").replace("NUMBER", ".n")
    captured = NAMES + read.replace("KIND", "[kind]").replace("NUMBER", "[by.number]")

    expected, found = (store.query(text, explain=True) for text in (written, captured))

    assert 200 == found["status"]
    assert expected["data"] == found["data"]
    assert expected["stats"]["plans"] == found["stats"]["plans"]
    assert "scan" not in operations(store, captured)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("sorted(column).first()", ["byN"]),
        ("T.all().order(.[column]).first()", ["byN"]),
        ("let x = 'x'; T.firstWhere(t => t.o[x] == 1)", ["byX"]),
        ("['n', 'kind'].map(c => T.firstWhere(t => t[c] == 1))", ["byN", "byKind"]),
        ("T.firstWhere(t => { let column = 'kind'; t[column] == 1 })", ["scan"]),
    ],
)
def test_each_closure_is_planned_for_its_own_name(
    store: EngineStore, text: str, expected: list[str]
) -> None:
    assert expected == operations(store, text, column="n")


@pytest.mark.sampled(13)
@pytest.mark.parametrize(
    "column",
    ["'n'", "'kind'", "'id'", "'twice'", "'length'", "'update'", "'absent'", "''", "0", "null"],
)
@pytest.mark.parametrize(
    "read",
    [
        "T.all().order(desc(t => t[c])).map(.id).paginate(3)",
        "T.where(t => t[c] == 2).map(.id).paginate(3)",
        "T.where(t => t.o.absent[c] == 2).count()",
        "T.all().sum(t => t[c])",
        "[[1], 'text'].toSet().map(t => t[c]).toArray()",
    ],
)
def test_results_errors_and_cursors_are_those_of_the_original_code(
    store: EngineStore, read: str, column: str
) -> None:
    def outcome() -> Any:
        response = store.query(f"let c = {column};\n{read}", commit=False, hints=False)
        store.now_us -= SECOND_US
        return response["status"], response["data"], response["summary"]

    found = outcome()

    with patch.object(lower, "specialized", lambda _rt, code, _captured: code):
        assert outcome() == found


def test_later_pages_use_the_index_of_a_captured_name(store: EngineStore) -> None:
    after = store.data("sorted('n').map(.id).paginate(3).after")
    assert ["byN"] == operations(store, "Set.paginate(after)", after=after)


def test_query_specializes_a_function_once_for_each_name(store: EngineStore) -> None:
    text = "['n', 'kind', 'n', 'n'].map(c => T.where(t => t[c] == 1).count())"
    first = measure(store, text, hints=False)

    with patch.object(subscripts, "describe", wraps=vars(subscripts)["describe"]) as describe:
        assert first == measure(store, text, hints=False)
    assert 2 == describe.call_count


def test_query_with_more_names_than_it_remembers_has_the_same_result(store: EngineStore) -> None:
    with patch.object(subscripts, "SPECIALIZED_MAX", 1):
        assert [1, 10] == store.data("['n', 'kind'].map(c => T.where(t => t[c] == 1).count())")


def test_subscript_of_another_value_is_not_specialized(store: EngineStore) -> None:
    with patch.object(lower, "specialized", side_effect=AssertionError):
        assert 1 == store.data("let o = { a: 1 }; let k = 'a'; T.where(.n == o[k]).count()")
