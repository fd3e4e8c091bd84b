"""Compilation of query text into a program: parse, then lower to Python closures.

Global names are resolved at run time, so the compiled code works with any schema. Only
`Program.read_only` depends on the schema, so callers cache programs by schema version.

Note: the compiler generates no Python source, and user text never reaches `eval`.
"""

from functools import partial

from faunadb.cache import code_bytes, memoized, text_bytes
from faunadb.errors import QueryError
from faunadb.fql.compiler.lower import lambda_code, lower
from faunadb.fql.compiler.scope import DEEP_NODES_MAX, FREE_NESTING_LEVELS, Scope
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.runtime.compile_budget import check_compilable
from faunadb.fql.runtime.program import Program, Uses, reachable_uses, uses_of, walk_nodes
from faunadb.fql.runtime.state import Compiler
from faunadb.fql.runtime.values import LambdaCode
from faunadb.fql.stdlib import STANDARD_LIBRARY
from faunadb.fql.syntax.nodes import Block, Lambda, Parameter, Placeholder, ShortLambda
from faunadb.fql.syntax.parser import parse_closure, parse_expression, parse_lambda, parse_query
from faunadb.fql.syntax.simple import THIS, placeholder_name
from faunadb.model.schema import Schema

assert STANDARD_LIBRARY


def compile_query(
    text: str, schema: Schema, arguments: tuple[str, ...] = (), budget: Budget | None = None
) -> Program:
    """Compile a query whose request binds the variables `arguments`, in that order.

    Raises `InvalidQuery` for a syntax error and `QueryError` if the query is nested too deeply.
    Raises `OverBudget` if `budget` does not allow parsing the functions that the query may call.
    """

    def uses_of_function(body: str) -> Uses:
        if budget is not None:
            check_compilable(body, budget)
        return _stored_uses(schema.scope, body)

    placeholders = text.count("\0") // 2
    try:
        tree = parse_query(text, placeholders=placeholders)
        names = [placeholder_name(number) for number in range(placeholders)]
        scope = Scope([*names, *arguments], "*query*")
        body = lower(tree, scope)
        uses = reachable_uses(tree, scope.global_names, schema, uses_of_function)
    except RecursionError:
        raise _nesting_error() from None
    return Program(
        body,
        scope.slots - placeholders - len(arguments),
        tree.span,
        _placeholder_spans(tree, placeholders),
        arguments,
        not (uses.names_a_write or uses.has_computed_keys),
        uses.names_a_write,
        compiler_of(schema),
    )


def _placeholder_spans(tree: Block, count: int) -> tuple[tuple[int, int], ...]:
    """Return the span of each placeholder, ordered by placeholder index."""
    spans = [(0, 0)] * count
    if count:
        for node in walk_nodes(tree):
            if isinstance(node, Placeholder):
                spans[node.index] = node.span
    return tuple(spans)


def _nesting_error() -> QueryError:
    return QueryError(
        "stack_overflow",
        f"The query is nested too deeply to compile: code inside more than {FREE_NESTING_LEVELS} "
        f"levels of functions or `?.` links is limited to {DEEP_NODES_MAX} syntax nodes. Move "
        "subexpressions into `let` bindings.",
    )


def _stored_bytes(database: int, text: str, source: str = "") -> int:
    return code_bytes(text) + text_bytes(source)


@memoized(_stored_bytes)
def _stored_uses(database: int, text: str) -> Uses:
    return uses_of(parse_lambda(text))


def _function(node: Lambda | ShortLambda, captures: tuple[str, ...], text: str,
              source: str) -> LambdaCode:  # fmt: skip
    scope = Scope(captures, source)
    if isinstance(node, ShortLambda):
        this = (Parameter(THIS, node.span),)
        return lambda_code(this, None, node.body, lambda: text, scope)
    return lambda_code(node.parameters, node.variadic, node.body, lambda: text, scope)


@memoized(_stored_bytes)
def _stored_function(database: int, text: str, source: str) -> LambdaCode:
    return _function(parse_lambda(text), (), text, source)


@memoized(_stored_bytes)
def _stored_expression(database: int, text: str, source: str) -> LambdaCode:
    return lambda_code((), None, parse_expression(text), lambda: text, Scope((), source))


@memoized(lambda _, text, captures, source: code_bytes(text) + text_bytes(source, *captures))
def _stored_closure(database: int, text: str, captures: tuple[str, ...], source: str) -> LambdaCode:
    node = parse_closure(text)
    return _function(node, captures, text, source)


class StoredCodeCompiler:
    """A caching compiler for the FQL text stored in one database's schema and cursors.

    Cache entries are not shared between databases. Otherwise the compile time would reveal whether
    another database contains the same text.
    """

    __slots__ = ("closure", "expression", "function")

    def __init__(self, database: int) -> None:
        self.function = partial(_stored_function, database)
        self.expression = partial(_stored_expression, database)
        self.closure = partial(_stored_closure, database)

    def check(self, text: str) -> None:
        """Allow any text. `within_budget` adds the limits of the event loop."""

    def check_time(self) -> None:
        """Allow any duration."""


def compiler_of(schema: Schema) -> Compiler:
    """Return the compiler for the stored FQL text of the database that `schema` describes."""
    return _compiler_for_database(schema.scope)


@memoized(lambda _: 1024)
def _compiler_for_database(database: int) -> Compiler:
    return StoredCodeCompiler(database)
