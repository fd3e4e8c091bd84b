"""Planning of the steps that migrate a collection's documents to a new definition.

A collection without documents needs no steps, but its migrations must still be valid. With
documents, a change of fields requires migrations unless every existing value stays valid.

Statements that were already applied may stay in the list. The new statements start after the
longest prefix of the new list that is a suffix of the old list.

Backfill values and the defaults of added fields are evaluated here, once for all documents. They
may call `Time.now()` but may not read, or generate an ID or a UUID.
"""

from collections.abc import Mapping
from functools import partial
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.documents.type_conversion import collection_resolver
from faunadb.fql.migrations.declarations import declare_document
from faunadb.fql.migrations.errors import MigrationError, SharedFillValue
from faunadb.fql.migrations.lineage import trace
from faunadb.fql.migrations.live_checks import check_live_schema
from faunadb.fql.migrations.statement_checks import check_statements
from faunadb.fql.migrations.statements import parse_statements, unapplied
from faunadb.fql.migrations.steps import FillValue, StepSummary, build_steps, build_summaries
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.state import OBSERVATION, Runtime
from faunadb.fql.runtime.storable import to_stored
from faunadb.fql.runtime.values import Lambda
from faunadb.model.field_types import admits
from faunadb.model.migration_steps import Step
from faunadb.model.values import Value

Definition = Mapping[str, Any]


def plan_migration(
    rt: Runtime, after: Definition, before: Definition | None, *, has_documents: bool
) -> tuple[Step, ...]:
    """Return the steps that lead from the definition `before` (None if it is new) to `after`.

    Raises `MigrationError`, `SharedFillValue`, or `invalid_schema` if a backfill or default value
    has the wrong type.
    """
    parts = "fields", "wildcard", "migrations"
    if before is not None and all(after.get(part) == before.get(part) for part in parts):
        return ()
    statements = parse_statements(after)
    resolve_collection = collection_resolver(rt)
    submitted = declare_document(resolve_collection, after)
    if before is None or not has_documents:
        if problems := check_statements(trace(statements, submitted)):
            raise MigrationError(after, problems)
        return ()
    lineage = trace(unapplied(statements, parse_statements(before)), submitted)
    problems = check_statements(lineage) or check_live_schema(
        lineage,
        declare_document(resolve_collection, before),
        explicit_wildcard=after.get("wildcard") is not None,
    )
    if problems:
        raise MigrationError(after, problems)
    return tuple(build_steps(lineage, partial(_evaluate_default, rt)))


def summarize_migration(rt: Runtime, after: Definition, before: Definition) -> list[StepSummary]:
    """Describe the new migration statements for a schema diff, without raising their errors."""
    statements = unapplied(parse_statements(after), parse_statements(before))
    submitted = declare_document(collection_resolver(rt), after)
    return list(build_summaries(trace(statements, submitted)))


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
