"""Name resolution: free, bound and unbound variables."""

from collections.abc import Callable

import pytest

from faunadb.fql.syntax.diagnostics import Diagnostic, InvalidQuery
from faunadb.fql.syntax.nodes import Expr
from faunadb.fql.syntax.parser import parse_query
from faunadb.fql.syntax.resolve import free_references


def check_names(tree: Expr, is_global: Callable[[str], bool]) -> None:
    """Raise `InvalidQuery` with every name that is neither bound in `tree` nor global."""
    unbound = [
        Diagnostic(f"Unbound variable `{name.name}`", name.span)
        for name in free_references(tree)
        if not is_global(name.name)
    ]
    if unbound:
        raise InvalidQuery(*unbound)


@pytest.mark.parametrize(
    ("text", "free"),
    [
        ("a + b.c(d)", "a b d"),
        ("let a = b; a", "b"),
        ("let a = a; a", "a"),
        ("let f = (n) => f(n); f", "f"),
        ("let a = 1; { let b = a; b }; b", "b"),
        ("x => x + y", "y"),
        ("(x, ...y) => [x, y, z]", "z"),
        ("(x => x)(x)", "x"),
        ("_ => _", ""),
        ('"#{a} b"', "a"),
        ("x { a, b: c, d: .e }", "x c"),
        ("f(.a == b)", "f b"),
        ("{ a: b }", "b"),
        ("if (a) b else c", "a b c"),
        ("at (a) b", "a b"),
        ("let x: T = 1; x", ""),
        ("-a && !b || c ?? d", "a b c d"),
        ("a[b]?.(c)!", "a b c"),
    ],
)
def test_free_variables(text: str, free: str) -> None:
    """A name is bound only after its `let` statement or in the body of its lambda."""
    names = {variable.name for variable in free_references(parse_query(text))}
    assert set(free.split()) - {"_"} == names - {"_"}


def test_all_unbound_names_are_reported() -> None:
    """Every occurrence is reported, in source order. Globals count as bound."""
    with pytest.raises(InvalidQuery) as caught:
        check_names(parse_query("b + User.all() + [a, b]"), {"User"}.__contains__)

    assert (
        Diagnostic("Unbound variable `b`", (0, 1)),
        Diagnostic("Unbound variable `a`", (18, 19)),
        Diagnostic("Unbound variable `b`", (21, 22)),
    ) == caught.value.diagnostics
    assert "invalid_query" == caught.value.code


def test_bound_and_global_names_are_accepted() -> None:
    check_names(parse_query("let a = User; a"), {"User"}.__contains__)
