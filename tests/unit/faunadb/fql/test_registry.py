"""Tests of the declarations of built-ins: signatures, static types and descriptions."""

import pytest

from faunadb.fql import stdlib  # noqa: F401 - registers the built-ins
from faunadb.fql.runtime.registry import DECLARATIONS, parse_signature


@pytest.mark.parametrize(
    ("signature", "checks"),
    [
        ("() => String", []),
        ("(start: Int, path: Array<[String, A]>) => { a: A, b: B }", ["Int", "Array"]),
        ("(seed: B, reducer: (B, A) => B) => B", ["Any", "F2"]),
        ("(predicate/pred: (A => Boolean | Null)) => A", ["F1"]),
        ("(predicate: A => Boolean | Null, start: Int) => A", ["F1", "Int"]),
        ("(cursor: String | SetCursor, range: { *: Any }) => Any", ["Any", "Any"]),
        ("(fields: ...(A => Any)) => Any", ["Function"]),
    ],
)
def test_signature_determines_runtime_checks(signature: str, checks: list[str]) -> None:
    assert checks == [parameter.type for parameter in parse_signature(signature).parameters]


def test_static_types_omit_runtime_details() -> None:
    assert ("(index: Number) => String",) == DECLARATIONS["String#"]["at"].types
    where = "(predicate: (A => Boolean | Null)) => Set<A>"
    assert (where,) == DECLARATIONS["Set#"]["where"].types


def test_every_built_in_has_a_type_and_a_description() -> None:
    incomplete = [
        (owner, name)
        for owner, members in DECLARATIONS.items()
        for name, declaration in members.items()
        if not declaration.types or not declaration.doc
    ]
    assert [] == incomplete
