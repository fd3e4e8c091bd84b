"""Static type checking of a query.

The checker is gradual and rejects only definite mistakes. `docs/reference/type-checking.md` lists
what it checks, and `expressions` has the rules.

Note: the types of the arguments describe only one request, but a query is written for all of them.
For example, it may test an argument before it uses it. An error in code that a condition may skip
is therefore reported only if it occurs for arguments of any type. So is a warning about an argument
that the query tests (`argument_uses`).
"""

from contextlib import nullcontext

import msgspec

from faunadb.cache import code_bytes, memoized
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.runtime.compile_budget import check_compilable
from faunadb.fql.syntax.diagnostics import Diagnostic, InvalidQuery
from faunadb.fql.syntax.nodes import Block
from faunadb.fql.syntax.parser import parse_query
from faunadb.fql.typecheck.argument_uses import ArgumentUses
from faunadb.fql.typecheck.arguments import ArgumentTypes
from faunadb.fql.typecheck.expressions import Inference
from faunadb.fql.typecheck.proven_mistakes import as_error, calls_write, miscompared_fields
from faunadb.fql.typecheck.reporter import Reporter, not_called
from faunadb.fql.typecheck.schema_types import SchemaTypes
from faunadb.fql.typecheck.static_types import ANY, Function, Type, type_text
from faunadb.fql.typecheck.work import Work, WorkExceeded
from faunadb.model.schema import Schema


class TypeCheckResult(msgspec.Struct, frozen=True):
    """The static type of a query as text, and the warnings for its summary.

    `mistakes` are the proven ones among the warnings. The query fails with them if it writes, which
    it can still do through a computed name.
    """

    type: str
    warnings: tuple[Diagnostic, ...]
    mistakes: tuple[Diagnostic, ...] = ()


def type_query(
    text: str,
    arguments: ArgumentTypes,
    schema: Schema,
    budget: Budget | None = None,
    *,
    roles: tuple[str, ...] | None = None,
) -> TypeCheckResult:
    """Infer the type of a query, or raise `InvalidQuery` with all type errors found.

    The outcome depends only on `text`, `arguments`, `roles` and the schema's database and version,
    so a cache must have exactly these in its key. `roles` is as in `SchemaTypes`. Raises
    `OverBudget` and `LoginOverBudget`, which must not be cached.
    """
    if budget is not None and budget.check_time is not None:
        budget.check_time()  # Compiling the query may have used up the time on the event loop.
    tree = _parsed_query(schema.scope, text, len(arguments.placeholders))
    types = SchemaTypes(schema, _work(budget or Budget()), roles)
    found, reporter, uses = _infer(tree, arguments, types)
    errors, warnings = reporter.errors, reporter.final_warnings()
    mistakes = [one for one in warnings if one in reporter.proven]
    has_conditional_error = any(error.is_conditional for error in errors)
    if uses.has_arguments and (has_conditional_error or warnings):
        unknown = ArgumentTypes(
            (ANY,) * len(arguments.placeholders),
            tuple((name, ANY) for name, _ in arguments.variables),
        )
        general_type, general, general_uses = _infer(tree, unknown, types)
        uses.tested -= general_uses.tested  # Only the tests of arguments remain.
        spans = {error.diagnostic.span for error in general.errors}
        errors = [one for one in errors if not one.is_conditional or one.diagnostic.span in spans]
        found = general_type if has_conditional_error else found
        spans = {warning.span for warning in general.final_warnings()}
        judged = [one if one.span in spans else uses.for_this_request(one) for one in warnings]
        skippable = reporter.skippable - spans
        skippable -= uses.only_uses(skippable, tree, arguments)
        kept = {one.span for one in judged if one is not None} - skippable
        proven = (new for old, new in zip(warnings, judged, strict=True) if old in reporter.proven)
        mistakes = [one for one in proven if one is not None and one.span in kept]
        warnings = [one for one in judged if one is not None]
    if errors:
        raise InvalidQuery(*dict.fromkeys(error.diagnostic for error in errors))
    refused = mistakes = [as_error(one) for one in mistakes]
    if mistakes and not calls_write(types, tree):
        miscompared = miscompared_fields(types, reporter, lambda t: _infer(tree, arguments, t)[1])
        spans = {one.span for one in miscompared}
        refused = [one for one in mistakes if one.span in spans]
    if refused:
        raise InvalidQuery(*refused)
    if isinstance(found, Function):
        warnings.append(not_called(tree.statements[-1].span))
    return TypeCheckResult(type_text(found), tuple(dict.fromkeys(warnings)), tuple(mistakes))


def _infer(
    tree: Block, arguments: ArgumentTypes, types: SchemaTypes
) -> tuple[Type, Reporter, ArgumentUses]:
    inference = Inference(types, arguments.placeholders)
    uses = inference.uses
    uses.has_arguments = arguments != ArgumentTypes()
    try:
        found = inference.infer(tree, dict(arguments.variables))
        uses.report_absent_keys()
    except WorkExceeded, RecursionError:
        # The errors so far may belong to an attempt for a reducer.
        return ANY, Reporter(types), uses
    else:
        return found, inference.reporter, uses
    finally:
        inference.close()


def _work(budget: Budget) -> Work:
    login = budget.login

    def on_work(units: int) -> None:
        if login is not None:
            login.charge_types(units)
        if budget.check_time is not None:
            budget.check_time()

    def on_parse(text: str) -> None:
        check_compilable(text, budget)

    return Work(on_work, on_parse, nullcontext if login is None else login.suspended)


@memoized(lambda _, text, __: code_bytes(text))
def _parsed_query(database: int, text: str, placeholders: int) -> Block:
    """Parse a query, with caching, because it may be checked with many types of arguments."""
    return parse_query(text, placeholders=placeholders)
