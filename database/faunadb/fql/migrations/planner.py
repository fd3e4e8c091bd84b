"""Planning of the steps that migrate a collection's documents to a new definition.

A collection without documents needs no steps, but its migrations must still be valid. With
documents, a change of fields requires migrations unless every existing value stays valid. The types
alone may prove that. Otherwise the plan names the types that the documents must have already.

Statements that were already applied may stay in the list. The new statements start after the
longest prefix of the new list that is a suffix of the old list.

Backfill values and the defaults of added fields are evaluated here, once for all documents. They
may call `Time.now()` but may not read, or generate an ID or a UUID.
"""

from collections.abc import Container, Mapping
from functools import partial
from typing import Any, NamedTuple

from faunadb.errors import QueryError
from faunadb.fql.migrations.additions import with_additions
from faunadb.fql.migrations.declarations import Declaration, declare_document
from faunadb.fql.migrations.errors import MigrationError, Problem, SharedFillValue
from faunadb.fql.migrations.lineage import Lineage, trace
from faunadb.fql.migrations.live_checks import check_live_schema
from faunadb.fql.migrations.statement_checks import check_statements
from faunadb.fql.migrations.statements import parse_statements, unapplied
from faunadb.fql.migrations.steps import FillValue, StepSummary, build_steps, build_summaries
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.state import OBSERVATION, Runtime
from faunadb.fql.runtime.storable import to_stored
from faunadb.fql.runtime.type_conversion import collection_resolver
from faunadb.fql.runtime.values import Lambda
from faunadb.model.exact_numbers import with_exact_numbers
from faunadb.model.field_types import ANY, ObjectOf, admits
from faunadb.model.migration_steps import Add, Step
from faunadb.model.values import Value

Definition = Mapping[str, Any]


class Migration(NamedTuple):
    """The steps for existing documents, and the type that they must have afterwards, if any.

    `narrowings` are the problems to report if they do not have it.
    """

    steps: tuple[Step, ...] = ()
    fits: ObjectOf | None = None
    narrowings: tuple[Problem, ...] = ()


def plan_migration(
    rt: Runtime, after: Definition, before: Definition | None, *, has_documents: bool
) -> Migration:
    """Return the migration from the definition `before` (None if it is new) to `after`.

    Raises `MigrationError`, `SharedFillValue`, or `invalid_schema` if a backfill or default value
    has the wrong type.
    """
    parts = "fields", "wildcard", "migrations"
    if before is not None and all(after.get(part) == before.get(part) for part in parts):
        return Migration()
    statements = parse_statements(after)
    resolve_collection = collection_resolver(rt)
    submitted = declare_document(resolve_collection, after)
    if before is None or not has_documents:
        if problems := check_statements(trace(statements, submitted)):
            raise MigrationError(after, problems)
        return Migration()
    lineage = trace(unapplied(statements, parse_statements(before)), submitted)
    live = declare_document(resolve_collection, before)
    problems = check_statements(lineage) or check_live_schema(
        lineage, live, explicit_wildcard=after.get("wildcard") is not None
    )
    if any(problem.narrows is None for problem in problems):
        raise MigrationError(after, [problem for problem in problems if problem.narrows is None])
    _, filled = with_additions(live, submitted, lineage.named)
    evaluate = partial(_evaluate_default, rt)
    # With the type `Any`, a step keeps what a past version may have under that name.
    steps = [
        Add(one.path, ANY, evaluate(FillValue(one.path, str(one.default), one.type)))
        for one in filled
    ]
    fits = (
        _narrowed_type(submitted, {problem.narrows for problem in problems}) if problems else None
    )
    return Migration((*steps, *build_steps(lineage, evaluate)), fits, tuple(problems))


def _narrowed_type(submitted: Declaration, names: Container[str | None]) -> ObjectOf:
    """Return the type that restricts only the fields `names`, and undefined ones for "*"."""
    fields = {name: one.type for name, one in submitted.members.items() if name in names}
    if "*" not in names:
        return ObjectOf(fields, ANY)
    return ObjectOf(dict.fromkeys(submitted.members, ANY) | fields)


def trace_migration(rt: Runtime, after: Definition, before: Definition) -> Lineage:
    """Trace the new migration statements, without raising their errors."""
    statements = unapplied(parse_statements(after), parse_statements(before))
    return trace(statements, declare_document(collection_resolver(rt), after))


def summarize_migration(rt: Runtime, after: Definition, before: Definition) -> list[StepSummary]:
    """Describe the new steps for a schema diff, without raising their errors."""
    lineage = trace_migration(rt, after, before)
    live = declare_document(collection_resolver(rt), before)
    _, filled = with_additions(live, lineage.submitted, lineage.named)
    added = [StepSummary("add", (one.path,), (one.default,)) for one in filled]
    return [*added, *build_summaries(lineage)]


def _evaluate_default(rt: Runtime, default: FillValue) -> Value:
    limit = rt.effect_limit
    place = rt.effect_scope
    rt.effect_limit = min(rt.effect_limit, OBSERVATION)
    rt.effect_scope = "migrations"
    source = f"*field:{'.'.join(default.path)}*"
    unique_values = rt.unique_values
    found: Any = None
    try:
        found = rt.call(Lambda(rt.compiler.expression(default.text, source), []), [])
        stored: Value = to_stored(rt, found, default.path)
    except QueryError as error:
        if error.code == "invalid_type":
            reason = f"Value has type {type_name(found)}, which cannot be persisted."
            raise _conversion_error(default, "migration", reason) from None
        error.span = (0, 0)
        raise
    finally:
        rt.effect_limit = limit
        rt.effect_scope = place
    if rt.unique_values != unique_values:
        raise SharedFillValue(default.path)
    stored = with_exact_numbers(default.field_type, stored)
    if not admits(default.field_type, stored):
        reason = f"Value has type {type_name(found)}, which the field does not admit."
        raise _conversion_error(default, "backfill value", reason)
    return stored


def _conversion_error(default: FillValue, subject: str, reason: str) -> QueryError:
    return QueryError(
        "invalid_schema",
        f"Failed to convert {subject}.",
        constraint_failures=(((default.path,), reason),),
    )
