"""Planning of the steps that migrate a collection's documents to a new definition.

A collection without documents needs no steps, but its migrations must still be valid. With
documents, a change of fields requires migrations unless every existing value stays valid.

Statements that were already applied may stay in the list. The new statements start after the
longest prefix of the new list that is a suffix of the old list.

Backfill values and the defaults of added fields are evaluated here, once for all documents. They
may call `Time.now()` but may not read.
"""

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.documents.type_conversion import collection_resolver
from faunadb.fql.migrations.compatibility import explain_incompatibility
from faunadb.fql.migrations.errors import MigrationError
from faunadb.fql.migrations.reverse import (
    DefaultValue,
    PendingStep,
    Rewinder,
    Statement,
    StepSummary,
)
from faunadb.fql.migrations.shapes import build_shape, is_compatible
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.state import OBSERVATION, Lambda, Runtime
from faunadb.fql.runtime.storable import to_stored
from faunadb.fql.syntax.parser import parse_expression, parse_path
from faunadb.fql.syntax.unparse import unparse
from faunadb.model.field_types import admits
from faunadb.model.migration_steps import Add, FieldPath, Split, Step
from faunadb.model.values import Value

Definition = Mapping[str, Any]


def plan_migration(
    rt: Runtime, after: Definition, before: Definition | None, *, has_documents: bool
) -> tuple[Step, ...]:
    """Return the steps that lead from the definition `before` (None if it is new) to `after`.

    Raises `MigrationError`, or `invalid_schema` if a backfill or default value has the wrong type.
    """
    statements = parse_statements(after)
    resolve_collection = collection_resolver(rt)
    rewinder = Rewinder(build_shape(resolve_collection, after))
    if before is None or not has_documents:
        rewinder.rewind(statements)
        if rewinder.problems:
            raise MigrationError(after, rewinder.problems)
        return ()
    if all(after.get(part) == before.get(part) for part in ("fields", "wildcard", "migrations")):
        return ()
    rewinder.rewind(_unapplied(statements, parse_statements(before)))
    live = build_shape(resolve_collection, before)
    problems = rewinder.problems
    if not problems and not is_compatible(rewinder.shape, live):
        problems = explain_incompatibility(rewinder.shape, live)
    if problems:
        raise MigrationError(after, problems)
    return tuple([_evaluate_step(rt, pending) for pending in rewinder.steps])


def summarize_migration(rt: Runtime, after: Definition, before: Definition) -> list[StepSummary]:
    """Describe the new migration statements for a schema diff, without raising their errors."""
    rewinder = Rewinder(build_shape(collection_resolver(rt), after))
    rewinder.rewind(_unapplied(parse_statements(after), parse_statements(before)))
    return rewinder.summaries


def parse_statements(definition: Definition) -> list[Statement]:
    """Return the migration statements of a definition that `check_collection` has accepted."""
    found = []
    for number, migration in enumerate(definition.get("migrations") or ()):
        ((kind, parts),) = migration.items()
        targets = parts.get("to", parts.get("into", []))
        texts = [parts["field"]] if "field" in parts else []
        texts += targets if isinstance(targets, list) else [targets]
        value = parts.get("value")
        text = None if value is None else unparse(parse_expression(value))
        found.append(Statement(kind, tuple(map(parse_field_path, texts)), text, number))
    return found


def parse_field_path(text: str) -> FieldPath:
    """Parse a field path whose leading dot is optional. Raises `InvalidQuery`."""
    return tuple(map(str, parse_path(text if text[:1] in (".", "[") else f".{text}")))


def _unapplied(
    statements: Sequence[Statement], applied: Sequence[Statement]
) -> Sequence[Statement]:
    """Return the statements that have not been applied yet."""
    known = [_unnumbered(statement) for statement in applied]
    for count in range(len(statements), 0, -1):
        if known[-count:] == [_unnumbered(statement) for statement in statements[:count]]:
            return statements[count:]
    return statements


def _unnumbered(statement: Statement) -> Statement:
    return msgspec.structs.replace(statement, number=0)


def _evaluate_step(rt: Runtime, pending: PendingStep) -> Step:
    values = [
        None if default is None else _evaluate_default(rt, default) for default in pending.values
    ]
    match pending.step:
        case Add():
            return msgspec.structs.replace(pending.step, value=values[0])
        case Split():
            return msgspec.structs.replace(pending.step, value=values[0], spilled=values[1])
    return pending.step


def _evaluate_default(rt: Runtime, default: DefaultValue) -> Value:
    limit, place = rt.effect_limit, rt.effect_scope
    rt.effect_limit, rt.effect_scope = min(rt.effect_limit, OBSERVATION), "migrations"
    source = f"*field:{'.'.join(default.path)}*"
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
        rt.effect_limit, rt.effect_scope = limit, place
    if not admits(default.kind, stored):
        reason = f"Value has type {type_name(found)}, which the field does not admit."
        raise _conversion_error(default, "backfill value", reason)
    return stored


def _conversion_error(default: DefaultValue, subject: str, reason: str) -> QueryError:
    return QueryError(
        "invalid_schema",
        f"Failed to convert {subject}.",
        constraint_failures=(((default.path,), reason),),
    )
