"""The terms that describe the simple parts of a function of one argument."""

import pytest

from faunadb.fql.compile import StoredCodeCompiler
from faunadb.fql.syntax.simple import (
    ArrayOf,
    Captured,
    Constant,
    FieldPath,
    Junction,
    MethodCall,
    Not,
    ObjectOf,
    Opaque,
    Operation,
    Term,
    conjuncts,
)

A, B = FieldPath(("a",)), FieldPath(("b",))


def term_of(text: str) -> Term | None:
    return StoredCodeCompiler(0).closure(text, ("first", "second"), "*query*").term


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("x => x", FieldPath()),
        ("(.a)", A),
        ("x => { (x.a) }", A),
        ("first => first.a", A),
        ('x => x["a b"]?.c.d', FieldPath(("a b", "c", "d"), optional=(1,))),
        ("x => x.a == second", Operation("==", A, Captured(1))),
        ("x => first.id < x.b", Operation("<", Captured(0, ("id",)), B)),
        ("x => x.a * -2", Operation("*", A, Constant(-2))),
        ("x => !x.a || x.b", Junction("||", (Not(A), B))),
        ("x => x.a ?? null", Junction("??", (A, Constant(None)))),
        ('x => x.a?.includes("t")', MethodCall("includes", A, (Constant("t"),), optional=True)),
        ("x => [1].includes(x.a)", MethodCall("includes", ArrayOf((Constant(1),)), (A,))),
        ("x => { k: x.a }", ObjectOf(("k",), (A,))),
        ("(x, y) => x.a", None),
        ("(...x) => x.a", None),
    ],
)
def test_simple_function_is_described(text: str, expected: Term | None) -> None:
    assert term_of(text) == expected


@pytest.mark.parametrize(
    "body",
    [
        "Global",
        "Global.a",
        "x.a[0]",
        'x.a["length"]',
        "x.a!.b",
        "(x.a?.b).c",
        "x.a.f?.()",
        "first(x)",
        "-x.a",
        "y => x",
        "{ let x = first\n x.a }",
        "x" + ".a" * 9,
    ],
)
def test_other_expression_is_opaque(body: str) -> None:
    assert isinstance(term_of(f"x => {body}"), Opaque)


def test_conjuncts_keep_simple_operands_next_to_opaque_ones() -> None:
    term = term_of("x => x.a && (check(x) && x.b)")
    assert term is not None
    first, second, third = conjuncts(term)
    assert (first, type(second), third) == (A, Opaque, B)
