"""Type checking of queries against a schema: verdicts, confidentiality, caching and limits."""

import sys
import tracemalloc
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from faunadb.fql.runtime.budget import Budget, OverBudget
from faunadb.fql.syntax.diagnostics import InvalidQuery
from faunadb.fql.typecheck import work
from faunadb.fql.typecheck.arguments import ArgumentTypes, argument_shapes, argument_types
from faunadb.fql.typecheck.checker import type_query
from faunadb.fql.typecheck.compatibility import Use, find_mismatch
from faunadb.fql.typecheck.schema_types import SchemaTypes
from faunadb.fql.typecheck.static_types import NULL, NUMBER, Type, constant, union
from faunadb.fql.wire.request_body import DecodedQuery
from faunadb.fql.wire.tagged import DocumentArgument, ModuleArgument
from support.fql.engine_store import EngineStore
from support.fql.schemas import EMPTY_SCHEMA
from support.fql.typed_library import ADMIN, library
from support.yaml_text import load_yaml

TABLE = load_yaml((Path(__file__).parent / "queries.yaml").read_text())
VALID = [(entry, {}) if isinstance(entry, str) else entry for entry in TABLE["valid"]]
MISTAKES = [[*entry, {}][:3] for entry in TABLE["mistakes"]]
WARNINGS = [[*entry, {}][:3] for entry in TABLE["warnings"]]
MEMBER = "library:@role/member"


@pytest.fixture(scope="module")
def store() -> EngineStore:
    return library()


def checked(store: EngineStore, text: str, who: str = ADMIN, **arguments: Any) -> dict[str, Any]:
    return store.query(text, who, commit=False, typecheck=True, **arguments)


@pytest.mark.sampled(25)
@pytest.mark.parametrize(("text", "arguments"), VALID, ids=[entry[0] for entry in VALID])
def test_valid_query_runs(store: EngineStore, text: str, arguments: dict[str, Any]) -> None:
    response = checked(store, text, **arguments)
    assert 200 == response["status"], response["summary"]
    assert "warning" not in response["summary"]


@pytest.mark.parametrize(
    ("text", "message", "arguments"), WARNINGS, ids=[entry[0] for entry in WARNINGS]
)
def test_likely_mistake_runs_with_one_warning(
    store: EngineStore, text: str, message: str, arguments: dict[str, Any]
) -> None:
    response = checked(store, text, **arguments)

    assert 200 == response["status"], response["summary"]
    assert 1 == response["summary"].count("warning: "), response["summary"]
    assert message in response["summary"]


@pytest.mark.sampled(27)
@pytest.mark.parametrize(
    ("text", "message", "arguments"), MISTAKES, ids=[entry[0] for entry in MISTAKES]
)
def test_mistake_is_rejected_before_it_runs(
    store: EngineStore, text: str, message: str, arguments: dict[str, Any]
) -> None:
    response = checked(store, text, **arguments)

    assert message in response["summary"]
    assert "invalid_query" == response["data"]["code"]
    assert "The query failed 1 validation check" == response["data"]["message"]


@pytest.mark.parametrize("test", ["n == null", "!(n isa Number)"])
def test_function_that_validates_its_argument_gets_to_reject_it(
    store: EngineStore, test: str
) -> None:
    text = f"let twice = n => {{ if ({test}) abort('no'); n * 2 }}; twice(null)"
    assert "abort" == checked(store, text)["data"]["code"]


def test_time_limit_interrupts_the_typing_of_many_different_arguments() -> None:
    checks: list[None] = []
    shapes = argument_shapes([[{f"key{n}": n} for n in range(500)]], {})

    argument_types(shapes, lambda: checks.append(None))

    assert len(checks) > 500


def test_storing_an_id_suggests_a_reference_or_a_string(store: EngineStore) -> None:
    summary = checked(store, "Note.create({ text: newId() })")["summary"]
    assert "hint: Store the document itself to get a reference, or call `toString()`" in summary


def test_error_points_at_the_field_of_a_write(store: EngineStore) -> None:
    summary = checked(store, 'Book.create({\n  title: "T",\n  pages: "many"\n})')["summary"]
    assert "at *query*:3:10" in summary


@pytest.mark.parametrize(
    "text",
    [
        "Book.byId(1)!.titel",
        "Book.create({ title: 1 })",
        "Reader.byTier(1)",
        "Book.where(.title == 1)",
        "Loan.byId(1)!.book.titel",
        "thickest(1)",
        "motto().nothing",
        "let x: Int = motto()\nx",
    ],
)
def test_caller_without_a_privilege_learns_only_what_running_reveals(
    store: EngineStore, text: str
) -> None:
    assert "invalid_query" == checked(store, text)["data"]["code"]  # It is now cached for an admin.
    assert store.query(text, MEMBER, commit=False) == checked(store, text, MEMBER)


@pytest.mark.parametrize("text", ["Reader.byEmial('a')", "Raeder.all()", "let x: Raeder = 1\nx"])
def test_names_from_the_schema_are_suggested_only_to_its_readers(
    store: EngineStore, text: str
) -> None:
    assert "Did you mean" in checked(store, text)["summary"]
    response = checked(store, text, MEMBER)
    assert "invalid_query" == response["data"]["code"]
    assert "Did you mean" not in response["summary"]


def test_inferred_result_does_not_contain_values_from_the_function(store: EngineStore) -> None:
    assert "secret" not in checked(store, "let x: Int = motto()\nx")["summary"]


def test_verdict_follows_the_database_the_schema_version_and_the_argument_types() -> None:
    store = EngineStore()
    for name, signature in (("one", "Int"), ("two", "String")):
        store.data("Database.create({ name: name })", name=name)
        create = "Collection.create({ name: 'Seat', fields: { row: { signature: signature } } })"
        store.data(create, f"{name}:admin", signature=signature)

    def is_rejected(database: str, row: Any) -> bool:
        response = checked(store, "Seat.create({ row: row }).row", f"{database}:admin", row=row)
        assert response["status"] == 200 or response["data"]["code"] == "invalid_query"
        return bool(response["status"] != 200)

    assert [False, True] == [is_rejected("one", 1), is_rejected("one", "a")]
    assert [True, False] == [is_rejected("two", 1), is_rejected("two", "a")]
    store.data("Seat.definition.update({ fields: { row: { signature: 'String' } } })", "one:admin")
    assert [True, False] == [is_rejected("one", 1), is_rejected("one", "a")]


def test_requests_that_differ_only_in_values_have_equal_argument_types() -> None:
    one = DecodedQuery("", (1, "a"), {"rows": [{"n": 1.5}]})
    other = DecodedQuery("", (2, "b"), {"rows": [{"n": 2.5}, {"n": 0.1}]})
    shapes = {argument_shapes(each.values, each.arguments) for each in (one, other)}
    assert 1 == len(shapes)


def _nested_reducers(depth: int) -> str:
    """Return reducers whose accumulators never stabilize, so that each is checked three times."""
    return "[1].fold(0, (a, x) => [a, " * depth + "1" + "])" * depth


HOSTILE = {
    "nested reducers": _nested_reducers(18),
    "wide unions": "let a = ["
    + ",".join(f"{{ k{n}: 1 }}" for n in range(300))
    + "].first()\n"
    + "let b: "
    + "|".join(f"{{ z{n}: Int }}" for n in range(300))
    + " = a\nb",
    "deep types": "let a = 1\n" + "let a = { a: [a] }\n" * 2000 + "a",
    "deep expressions": "1" + " + 1" * 300,
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("text", HOSTILE.values(), ids=HOSTILE.keys())
def test_hostile_query_is_accepted_after_bounded_work(
    text: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(work, "WORK_MAX", 20_000)
    time_checks: list[None] = []
    budget = Budget(check_time=lambda: time_checks.append(None))

    assert type_query(text, ArgumentTypes(), EMPTY_SCHEMA, budget).type
    assert 0 < len(time_checks) <= 20_000 // 32 + 1


WIDE_TYPES = {
    "union": f"{list(range(130))}.first()",
    "tuple": str(list(range(130))),
}
# The start of a query, a part that it repeats, and its end. The variable `a` has a wide type.
REPETITIONS = [
    ("", "a ?? ", "a"),
    ("a", " ?? 1", ""),
    ("[", "a, ", "]; 1"),
    ("a", "!", ""),
    ("a", "?.x", ""),
    ("log(", "a, ", ")"),
    ("let f = (...x) => 1; f(", "a, ", ")"),
    ("let f: Any = 1; f(", ".x, ", ")"),
    ("[a].order(", "x => 1, ", ")"),
]


def _most_calls_between_time_checks(text: str) -> int:
    """Return the Python calls in the longest part of a type check that cannot be interrupted."""
    calls = [0]

    def count(_frame: object, event: str, _argument: object) -> None:
        calls[-1] += event == "call"

    with suppress(InvalidQuery):
        type_query(text, ArgumentTypes(), EMPTY_SCHEMA)  # The parser has a limit of its own.
    budget = Budget(check_time=lambda: calls.append(0))
    previous = sys.getprofile()
    sys.setprofile(count)
    try:
        with suppress(InvalidQuery):
            type_query(text, ArgumentTypes(), EMPTY_SCHEMA, budget)
    finally:
        sys.setprofile(previous)
    return max(calls)


@pytest.mark.sampled(3)
@pytest.mark.parametrize("wide", WIDE_TYPES.values(), ids=WIDE_TYPES.keys())
@pytest.mark.parametrize(("start", "part", "end"), REPETITIONS)
def test_repeated_use_of_a_wide_type_does_not_postpone_the_time_limit(
    wide: str, start: str, part: str, end: str
) -> None:
    few = _most_calls_between_time_checks(f"let a = {wide}; {start}{part * 2}{end}")
    many = _most_calls_between_time_checks(f"let a = {wide}; {start}{part * 10}{end}")

    assert many < 2 * few


WIDE_PARAMETERS = {
    "union": f"({' | '.join(map(str, range(130)))})",
    "object": f"{{ {', '.join(f'k{n}: Int' for n in range(130))} }}",
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("wide", WIDE_PARAMETERS.values(), ids=WIDE_PARAMETERS.keys())
@pytest.mark.parametrize("signature", ["(...$) => 1", "((...$) => 1) & ((...Any) => 2)"])
def test_many_arguments_for_a_wide_parameter_do_not_postpone_the_time_limit(
    wide: str, signature: str
) -> None:
    start = f"let x: Any = 1; let f: {signature.replace('$', wide)} = x; f("
    few = _most_calls_between_time_checks(f"{start}{'x, ' * 2})")
    many = _most_calls_between_time_checks(f"{start}{'x, ' * 30})")

    assert many < 2 * few


@pytest.mark.sampled(2)
@pytest.mark.parametrize("wide", WIDE_PARAMETERS.values(), ids=WIDE_PARAMETERS.keys())
@pytest.mark.parametrize("wrapper", ["($)?", "($ | true)", "[$]?", "Array<$>?", "{ a: $ }?"])
def test_nesting_of_a_wide_written_type_does_not_postpone_the_time_limit(
    wide: str, wrapper: str
) -> None:
    def calls(depth: int, copies: int) -> int:
        written = wide
        for _ in range(depth):
            written = wrapper.replace("$", written)
        parts = ", ".join([written] * copies)
        return _most_calls_between_time_checks(f"let x: Any = 1; let y: [{parts}] = x; 1")

    assert calls(depth=8, copies=4) < 2 * calls(depth=1, copies=1)


@pytest.mark.parametrize("expected", [NULL, NUMBER], ids=["null", "first member"])
def test_comparison_charges_for_a_wide_union_that_it_accepts_early(expected: Type) -> None:
    given = union([*map(constant, range(400)), NULL])
    types = SchemaTypes(EMPTY_SCHEMA, work.Work(lambda _: None, lambda _: None))

    assert find_mismatch(types, given, expected, Use.PASSED) is None
    assert types.work.used >= given.size // 4


def test_lambdas_in_a_large_scope_keep_bounded_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    """At the real limit of work, the bound of 200 bytes for each unit amounts to 40 MB."""
    monkeypatch.setattr(work, "WORK_MAX", 10_000)
    arguments = argument_types(argument_shapes([], {f"v{n}": 1 for n in range(1400)}))
    text = f"[{'x => 1, ' * 300}]"
    type_query(text, ArgumentTypes(), EMPTY_SCHEMA)  # The parsed query is cached.

    tracemalloc.start()
    try:
        type_query(text, arguments, EMPTY_SCHEMA)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert peak_bytes < 200 * work.WORK_MAX


LONG_NAME = "A" * 50_000


@pytest.mark.parametrize(
    "value",
    [
        ModuleArgument(LONG_NAME),
        DocumentArgument(LONG_NAME, 1, None, "@ref"),
        {LONG_NAME: 1},
        [ModuleArgument(LONG_NAME)],
    ],
    ids=["module", "reference", "key", "element"],
)
@pytest.mark.parametrize("use", ["x", "x!"])
def test_static_type_does_not_multiply_a_long_name_in_an_argument(value: Any, use: str) -> None:
    arguments = argument_types(argument_shapes([], {"x": value}))

    found = type_query(f"[{', '.join([use] * 100)}]", arguments, EMPTY_SCHEMA)

    assert len(found.type) < 3 * len(LONG_NAME)


def test_check_leaves_the_event_loop_when_its_time_runs_out() -> None:
    def out_of_time() -> None:
        raise OverBudget("time")

    with pytest.raises(OverBudget):
        type_query(
            HOSTILE["nested reducers"],
            ArgumentTypes(),
            EMPTY_SCHEMA,
            Budget(check_time=out_of_time),
        )
