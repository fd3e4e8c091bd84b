"""Tests that compiled field checks agree with the search for type errors."""

from itertools import product
from types import SimpleNamespace
from typing import Any

from faunadb.fql.documents.field_checks import compile_check
from faunadb.fql.documents.field_types import parsed_type
from faunadb.fql.documents.type_errors import find_mismatches
from faunadb.model.values import TRANSACTION_TIME, Date, Ref
from support.fql.schemas import EMPTY_SCHEMA

TYPES = (
    *("Any", "Null", "Int", "Number", "String", "Time", "'a'", "1", "true", "Ref<P>", "[Int]"),
    *("{ a: Int }", "Array<Int>", "Array<String?>", "Array<Array<Int | 'a'>>", "(Int | String)"),
)
SCALARS = (None, True, 1, 1.0, 2**40, "a", "b", Date(1), TRANSACTION_TIME, Ref(1024, 1))
VALUES = (*SCALARS, {"a": 1}, [], [1], [1, "a"], ["a", None], [[1, "a"], []], [[True]])


def test_accepted_value_is_valid_and_costs_the_same_steps() -> None:
    unions = [f"{one} | {other}" for one, other in product(TYPES, repeat=2)]
    accepted = 0
    for text in (*TYPES, *[f"{one}?" for one in TYPES], *unions):
        expected = parsed_type(text)
        for value in VALUES:
            if steps := compile_check(expected)(value):
                charges: list[int] = []
                rt: Any = SimpleNamespace(charge=charges.append, schema=EMPTY_SCHEMA)
                mismatches = find_mismatches(rt, expected, value, ())
                assert ([], steps) == (mismatches, sum(charges)), (text, value)
                accepted += 1
    assert accepted > 500
