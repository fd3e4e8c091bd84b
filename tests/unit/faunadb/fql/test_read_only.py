"""Static classification of queries as read-only.

Any member may run a read-only query, so a query that can write must never be classified as one.
"""

from typing import Any

import msgspec
import pytest

from faunadb.errors import QueryError
from faunadb.fql.compile import compile_query
from faunadb.fql.evaluate import run
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.state import WriteAttempted
from support.fql.real_store import RealStore

SETUP = (
    'Collection.create({ name: "C" })',
    'Function.create({ name: "Pure", body: "x => x + 1" })',
    'Function.create({ name: "Write", body: "x => C.create({ n: x })" })',
    'Function.create({ name: "Through", body: "x => Write(x)" })',
    'Function.create({ name: "Pick", body: "(x, key) => x[key]" })',
    'Function.create({ name: "Loop", body: "x => if (x == 0) 0 else Loop(x - 1)" })',
)


@pytest.fixture(name="schema", scope="module")
def _schema() -> Any:
    database = RealStore()
    for text in SETUP:
        view = database.view()
        run(compile_query(text, view.schema), [], view, Context(), Budget(100_000))
        database.commit(view)
    return database.view().schema


@pytest.mark.parametrize(
    "text",
    ["1", "C.all()", "C(1)", "C.byId(1)?.n", "Pure(1)", "Loop(3)", "[1].map(Pure)", 'C(1)["n"]',
     "[1][0]", "C.where(.n > 1) { n }", "Function.all()", 'Function.byName("Pure")', "Nope(1)"],
)  # fmt: skip
def test_reads_are_classified_as_read_only(schema: Any, text: str) -> None:
    assert compile_query(text, schema).read_only


@pytest.mark.parametrize(
    "text",
    ["C.create({})", "C(1)!.update({})", "let f = C(1)!.delete\nf()", 'C(1)!["delete"]()',
     'let k = "delete"\nC(1)![k]()', 'C(1)!["del" + "ete"]()', "Write(1)", "Through(1)",
     "[1].map(Write)", "let w = Through\nw(1)", 'Function("Write")(1)',
     'let F = Function\nF("Write")(1)', 'FQL.Function("Write")(1)', "{ f: Write }.f(1)",
     "(C { create }).create({})", "x => Write(x)", "newId()", '"#{Write(1)}"'],
)  # fmt: skip
def test_possible_writes_are_never_classified_as_read_only(schema: Any, text: str) -> None:
    """This includes writes through aliases, computed member names and stored functions."""
    assert not compile_query(text, schema).read_only


@pytest.mark.parametrize(
    ("text", "names_a_write"),
    [("[1][0 + 0]", False), ('Pick(C(1), "n")', False), ('C(1)!["delete"]', True),
     ("Write([1][0 + 0])", True), ('Pick(Write, "n")', True)],
)  # fmt: skip
def test_computed_key_is_neither_a_write_nor_a_proof(
    schema: Any, text: str, names_a_write: bool
) -> None:
    program = compile_query(text, schema)

    assert (False, names_a_write) == (program.read_only, program.names_a_write)


@pytest.mark.parametrize(
    "call", ["d[k]()", "[d].map(x => x[k]())", "C.all().map(x => x[k]()).toArray()",
             "C.where(x => x[k]() != null).count()", "C.all().map(x => x[k]())"],
)  # fmt: skip
def test_presumed_read_ends_before_a_write(call: str) -> None:
    database = RealStore()
    for text in (SETUP[0], "Set.sequence(0, 40).forEach(n => C.create({ id: n }))"):
        view = database.view()
        run(compile_query(text, view.schema), [], view, Context(), Budget(100_000))
        database.commit(view)
    view = database.view()
    program = compile_query(f'let d = C(1)!\nlet k = "del" + "ete"\n{call}', view.schema)

    with pytest.raises(WriteAttempted):
        run(program, [], view, Context(), Budget(100_000), as_read=True)

    assert 0 == view.bytes_written


def test_misclassified_query_fails_instead_of_writing(schema: Any) -> None:
    database = RealStore()
    view = database.view()
    program = compile_query('Collection.create({ name: "C" })', view.schema)
    misclassified = msgspec.structs.replace(program, read_only=True)
    with pytest.raises(QueryError) as caught:
        run(misclassified, [], view, Context(), Budget())
    assert "invalid_effect" == caught.value.code
