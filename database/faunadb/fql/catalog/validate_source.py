"""Does a text that is kept in a definition parse, and is it what is wanted there?

Every check returns the failure that a client sees under `constraint_failures`, or None.
"""

from collections.abc import Callable, Iterator
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.runtime.errors import ConstraintFailure, arity_text
from faunadb.fql.syntax.error_summary import SourceText, summary
from faunadb.fql.syntax.nodes import Lambda
from faunadb.fql.syntax.parser import parse_lambda


def parse_failure(
    parse: Callable[[str], Any], text: str, path: tuple[str | int, ...], source: str,
    prefix: str = "Unable to parse FQL source code.",
) -> ConstraintFailure | None:  # fmt: skip
    """Return the failure of a text that does not parse."""
    try:
        parse(text)
    except QueryError as error:
        return ((path,), f"{prefix}\n{summary(error, SourceText(text, source))}")
    return None


def arity_failure(
    text: str, arities: tuple[int, ...], path: tuple[str | int, ...]
) -> ConstraintFailure | None:
    """Return the failure of a lambda with another number of parameters."""
    node = parse_lambda(text)
    count = len(node.parameters) if isinstance(node, Lambda) else 1
    if count in arities or (isinstance(node, Lambda) and node.variadic is not None):
        return None
    expected = arity_text(arities, "argument", variadic=False)
    text = f"Invalid function arity. Expected {expected}, but the function was defined with"
    return ((path,), f"{text} {count} arguments")


def lambda_failure(
    text: str, arities: tuple[int, ...], path: tuple[str | int, ...], source: str
) -> ConstraintFailure | None:
    return parse_failure(parse_lambda, text, path, source) or arity_failure(text, arities, path)


def non_null(*failures: ConstraintFailure | None) -> Iterator[ConstraintFailure]:
    return (failure for failure in failures if failure is not None)


def signature_failure(
    parse: Callable[[str], Any], text: str, path: tuple[str | int, ...], source: str = "*signature*"
) -> ConstraintFailure | None:
    return parse_failure(parse, text, path, source, "Failed parsing user-provided signature.")
