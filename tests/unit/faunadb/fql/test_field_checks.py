"""Tests that compiled field checks agree with the search for type errors."""

from itertools import product
from types import SimpleNamespace
from typing import Any

from faunadb.fql.documents.field_checks import compile_check
from faunadb.fql.documents.type_errors import find_mismatches
from faunadb.fql.documents.write_plan import parsed_type
from faunadb.model.schema import TOKENS, CollectionDefinition, Schema
from faunadb.model.values import TRANSACTION_TIME, Date, Ref

P = CollectionDefinition(1024, "P")
SCHEMA = Schema(0, 0, {P.id: P}, {}, {"P": P})
TYPES = (
    *("Any", "Null", "Int", "Number", "String", "Time", "'a'", "1", "true", "Ref<P>", "[Int]"),
    *("{ a: Int }", "Array<Int>", "Array<String?>", "Array<Array<Int | 'a'>>", "(Int | String)"),
    *("P", "Ref<Unknown>", "Ref<Token>", "EmptyRef<P>", "Array<Ref<P>>", "{}", "{ *: Int }"),
    *("{ a: Int?, b: Ref<P>? }", "{ a: { a: Int }, *: Any }", "Array<{ a: Int }>"),
)
SCALARS = (None, True, 1, 1.0, 2**40, "a", "b", Date(1), TRANSACTION_TIME, Ref(1024, 1))
VALUES = (
    *(*SCALARS, Ref(1025, 1), Ref(TOKENS.id, 1), [Ref(1024, 1)], [Ref(1024, 1), Ref(1025, 1)]),
    *([], [1], [1, "a"], ["a", None], [[1, "a"], []], [[True]], [{"a": 1}], [{"a": 1}, {}], {}),
    *({"a": a} for a in (*SCALARS, {"a": 1}, {"a": "a"})),
    *({"a": a, "b": b} for a in (1, {"a": 1}) for b in (None, 1, Ref(1024, 1), Ref(1025, 1))),
)


def test_accepted_value_is_valid_and_costs_the_same_steps() -> None:
    unions = [f"{one} | {other}" for one, other in product(TYPES, repeat=2)]
    accepted = 0
    for text in (*TYPES, *[f"{one}?" for one in TYPES], *unions):
        expected = parsed_type(text)
        for value in VALUES:
            if steps := compile_check(expected, SCHEMA)(value):
                charges: list[int] = []
                rt: Any = SimpleNamespace(charge=charges.append, schema=SCHEMA)
                mismatches = find_mismatches(rt, expected, value, ())
                assert ([], steps) == (mismatches, sum(charges)), (text, value)
                accepted += 1
    assert accepted > 500


def test_references_and_objects_need_no_search_for_errors() -> None:
    check = compile_check(parsed_type("Array<{ a: Ref<P>, b: Ref<P>? }>"), SCHEMA)

    assert check([{"a": Ref(P.id, 1)}])
