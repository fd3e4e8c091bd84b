"""Conversion of a traced migration to document steps, and to summaries for a schema diff."""

from collections.abc import Callable, Iterator
from itertools import pairwise

import msgspec

from faunadb.fql.migrations.lineage import Field, Lineage, Operation, Wildcard
from faunadb.model.field_types import FieldType, admits
from faunadb.model.migration_steps import (
    Add,
    Drop,
    FieldPath,
    Move,
    MoveConflicts,
    MoveWildcard,
    Split,
    Step,
)
from faunadb.model.values import Value


class FillValue(msgspec.Struct, frozen=True):
    """A backfill or default expression for the field at `path`. It must yield a `field_type`."""

    path: FieldPath
    text: str
    field_type: FieldType


class StepSummary(msgspec.Struct, frozen=True):
    """A migration statement as a schema diff shows it.

    `values` holds the fill expression of each field that an `add` or `split` creates, or None.
    `names` holds the target types of a `split`, or the fields that a `move_wildcard` keeps.
    `displaced` are the targets of a `move` or `split` at which a wildcard may have allowed a value.
    """

    kind: str
    paths: tuple[FieldPath, ...] = ()
    values: tuple[str | None, ...] = ()
    names: tuple[str, ...] = ()
    displaced: tuple[str, ...] = ()


def build_steps(lineage: Lineage, evaluate: Callable[[FillValue], Value]) -> Iterator[Step]:
    """Yield the steps of a valid migration. Exceptions from `evaluate` propagate."""

    def fill(path: FieldPath, field: Field) -> Value:
        text = field.fill_value
        return None if text is None else evaluate(FillValue(path, text, field.initial_type))

    for operation in lineage.operations:
        paths = operation.statement.paths
        operands = operation.operands
        match operation.statement.kind:
            case "add":
                field = operands[0].field
                yield Add(paths[0], field.initial_type, fill(paths[0], field))
            case "drop":
                yield Drop(paths[0])
            case "move":
                yield Move(paths[0], paths[1])
                field = operands[1].field
                if admits(field.initial_type, None) and not field.initial_members:
                    yield from _set_aside_wildcard_value(lineage, operation, None)
                if (refilled := _refilled_source(operation)) is not None:
                    yield Add(paths[0], refilled.initial_type, fill(paths[0], refilled))
            case "split":
                # The value enters the first target. Each target passes on what it does not admit.
                if paths[0] != paths[1]:
                    yield Move(paths[0], paths[1])
                for target, spill in pairwise(operands[1:]):
                    values = fill(target.path, target.field), fill(spill.path, spill.field)
                    yield Split(target.path, spill.path, target.field.initial_type, *values)
                yield from _set_aside_wildcard_value(lineage, operation, values[1])
            case "move_conflicts":
                yield MoveConflicts(paths[0])
            case "move_wildcard":
                yield MoveWildcard(paths[0], _defined_names(operation))


def _set_aside_wildcard_value(
    lineage: Lineage, operation: Operation, default: Value
) -> Iterator[Step]:
    """Yield the step that replaces a value of the wrong type at the last target with `default`.

    A document without the source can have such a value if a wildcard allowed it. The value is kept
    under a name with the prefix `_`. The step also prevents the reuse of the source's indexes,
    which lack the values that stay.
    """
    target = operation.operands[-1]
    if operation.wildcard is not Wildcard.ABSENT and not target.ancestors:
        spill = f"_{target.path[0]}"
        while spill in lineage.document.members:
            spill = f"_{spill}"
        yield Split(target.path, (spill,), target.field.initial_type, default)


def build_summaries(lineage: Lineage) -> Iterator[StepSummary]:
    """Yield a summary of each statement. A `backfill` is part of its `add` or `split`."""
    for operation in lineage.operations:
        kind = operation.statement.kind
        paths = operation.statement.paths
        fields = [operand.field for operand in operation.operands]
        if kind == "add":
            yield StepSummary(kind, paths, (fields[0].fill_value,))
        elif kind == "split":
            values = tuple([field.fill_value for field in fields[1:]])
            types = tuple([field.type_text for field in fields[1:]])
            yield StepSummary(kind, paths, values, types, _displaced(operation))
        elif kind == "move_wildcard":
            yield StepSummary(kind, paths, names=_defined_names(operation))
        elif kind != "backfill":
            yield StepSummary(kind, paths, displaced=_displaced(operation))
        if kind == "move" and (refilled := _refilled_source(operation)) is not None:
            yield StepSummary("add", paths[:1], (refilled.fill_value,))


def _displaced(operation: Operation) -> tuple[str, ...]:
    if operation.wildcard is not Wildcard.PRESENT:
        return ()
    paths = operation.statement.paths
    return tuple([path[0] for path in paths[1:] if len(path) == 1 and path != paths[0]])


def _refilled_source(move: Operation) -> Field | None:
    """Return the field at the source of a `move` if it is still declared and has a default."""
    vacancy = move.vacancy
    if vacancy is None or vacancy.backfills or vacancy.fill_value is None:
        return None
    if move.operands[0].is_inside_discarded(move.statement):
        return None
    return vacancy


def _defined_names(operation: Operation) -> tuple[str, ...]:
    """Return the top-level fields that exist at a `move_wildcard` statement."""
    fields = operation.top_level
    return tuple([name for name, field in fields.items() if field.declaration is not None])
