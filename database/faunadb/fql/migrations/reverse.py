"""Validation of migration statements by undoing them, from the last to the first.

Undoing the statements on the submitted schema yields the shape that the live schema must have, and
the steps that transform its documents. All invalid statements are reported together.

    add        The field did not exist before, except under a wildcard.
    backfill   Supplies the value for an earlier `add` or `split`.
    drop       The field existed before, with any type.
    move       The target field was at the source path before.
    split      The target fields were one field at the source path before.

Provenance: this algorithm was modelled on Fauna's implementation, and the messages are Fauna's.

Note: steps are discovered in reverse order, but `steps` and `summaries` are in execution order.
"""

from collections.abc import Callable, Sequence
from itertools import pairwise

import msgspec

from faunadb.fql.migrations.errors import Problem, Suggestion, format_path
from faunadb.fql.migrations.shapes import Field, FieldOrigin, Shape, Wildcard
from faunadb.model.field_types import ANY, NULL, FieldType, ObjectOf, OneOf, contains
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

_ANY_OBJECT = ObjectOf({}, ANY)
_CATCH_ALL_TYPES = (OneOf((_ANY_OBJECT, NULL)), OneOf((NULL, _ANY_OBJECT)))


class Statement(msgspec.Struct, frozen=True):
    """One migration statement. `value` is a backfill's source text, `number` its list index."""

    kind: str
    paths: tuple[FieldPath, ...]
    value: str | None
    number: int


class DefaultValue(msgspec.Struct, frozen=True):
    """The unevaluated default or backfill expression for a field, with the field's type."""

    text: str
    path: FieldPath
    kind: FieldType


class PendingStep(msgspec.Struct, frozen=True):
    """A step whose values are not evaluated yet. `values` follows the order of the step's
    fields.
    """

    step: Step
    values: tuple[DefaultValue | None, ...] = ()


class StepSummary(msgspec.Struct, frozen=True):
    """The description of a statement for a schema diff.

    `values` holds the backfill expression of each target. `names` holds the target types of a
    `split`, or the fields that a `move_wildcard` keeps.
    """

    kind: str
    paths: tuple[FieldPath, ...] = ()
    values: tuple[str | None, ...] = ()
    names: tuple[str, ...] = ()


class Rewinder:
    """Undoes statements on `shape` in place, and collects `steps`, `summaries` and `problems`.

    Each kind of statement is undone by the method with its name.
    """

    def __init__(self, shape: Shape) -> None:
        self.shape = shape
        self.steps: list[PendingStep] = []
        self.summaries: list[StepSummary] = []
        self.problems: list[Problem] = []
        self._moves_conflicts = False

    def rewind(self, statements: Sequence[Statement]) -> None:
        """Undo all statements, then report the backfills that no `add` or `split` consumed."""
        for statement in reversed(statements):
            _UNDO[statement.kind](self, statement)
        for statement in statements:
            if statement.kind == "backfill":
                field = self.shape.get(statement.paths[0])
                if isinstance(field, Field) and field.origin is FieldOrigin.BACKFILL:
                    self._report(
                        statement,
                        f"Field `{format_path(statement.paths[0])}` is backfilled without being "
                        "declared by an `add` or `split` migration",
                        entire_statement=True,
                    )

    def _report(
        self,
        statement: Statement,
        message: str,
        *suggestions: Suggestion,
        entire_statement: bool = False,
    ) -> None:
        """Record a problem at the statement's first path, or at the entire statement."""
        at = ("migrations" if entire_statement else "paths", statement.number)
        self.problems.append(Problem(message, at, suggestions))

    def _emit(self, step: Step, *values: DefaultValue | None) -> None:
        self.steps.insert(0, PendingStep(step, values))

    def _summarize(
        self,
        kind: str,
        *paths: FieldPath,
        values: Sequence[DefaultValue | None] = (),
        names: Sequence[str] = (),
    ) -> None:
        texts = tuple([None if value is None else value.text for value in values])
        self.summaries.insert(0, StepSummary(kind, paths, texts, tuple(names)))

    def backfill(self, statement: Statement) -> None:
        (path,) = statement.paths
        field, name = self.shape.get(path), format_path(path)
        message = ""
        if field == "wildcard":
            message = (
                f"Cannot backfill field, as there is a wildcard in the same struct as `{name}`"
            )
        elif field == "missing" or not isinstance(field, Field):
            message = f"Cannot backfill field `{name}`, as it is not in the submitted schema"
        elif field.origin is FieldOrigin.BACKFILL:
            message = f"Cannot backfill field `{name}` multiple times"
        elif field.origin is FieldOrigin.SPLIT_INTO:
            message = (
                f"Cannot split field `{name}`: cannot split into a field after it's backfilled"
            )
        elif field.origin is FieldOrigin.ADD:
            message = f"Cannot add field `{name}` after it's backfilled"
        elif not field.is_present:
            message = f"Cannot backfill field `{name}`, as it is not in the submitted schema"
        else:
            new = with_origin(field, FieldOrigin.BACKFILL, statement)
            new.default = statement.value
            self.shape.put(path, new)
            return
        self._report(statement, message)

    def drop(self, statement: Statement) -> None:
        (path,) = statement.paths
        name = format_path(path)
        self._emit(Drop(path))
        self._summarize("drop", path)
        field = self.shape.get(path)
        if isinstance(field, Field) and field.is_present:
            hint = Suggestion("Field defined here", ("fields", *path))
            message = f"Cannot drop field `{name}`. Dropped fields must be removed from schema"
            self._report(statement, message, hint)
            return
        if path[:-1]:
            parent = self.shape.get(path[:-1])
            if not isinstance(parent, Field):
                message = f"Cannot drop field `{name}`, as the parent object was removed"
                self._report(statement, message)
                return
            if parent.inner is None:
                self._report(
                    statement, f"Cannot drop field `{name}`, as the parent is not an object"
                )
                return
        self.shape.put(path, Field(FieldOrigin.DROP, step=statement.number))

    def move(self, statement: Statement) -> None:
        source, target = statement.paths
        target_field = self.shape.get(target)
        if target_field == "missing":
            message = f"Cannot move field `{format_path(source)}`, as it is not in the live schema"
            self._report(statement, message)
        elif not isinstance(target_field, Field):
            name = format_path(target)
            self._report(
                statement, f"Cannot move field `{name}` into a struct with a wildcard definition"
            )
        elif source == target:
            remove = Suggestion("Remove the futile `move`", ("migrations", statement.number), "")
            self._report(statement, "Cannot move a field to itself", remove)
        else:
            self._check_source(statement, source)
            if self._has_parent(statement, source):
                self._emit(Move(source, target))
                self._summarize("move", source, target)
                self.shape.put(source, msgspec.structs.replace(target_field))
            self.shape.put(target, with_origin(target_field, FieldOrigin.MOVED_INTO, statement))

    def _check_source(self, statement: Statement, source: FieldPath) -> None:
        """Check the source of a `move`. It may stay in the schema if it is nullable or has a
        default.
        """
        source_field, name = self.shape.get(source), format_path(source)
        if source_field == "wildcard":
            self._report(
                statement, f"Cannot move field `{name}` out of a struct with a wildcard definition"
            )
        elif isinstance(source_field, Field) and source_field.is_present:
            if source_field.is_required:
                self._report(
                    statement,
                    f"Cannot move field `{name}`, as it is in the submitted schema",
                    Suggestion("Field defined here", ("fields", *source)),
                    Suggestion(
                        f"To move `{name}` to `{format_path(statement.paths[1])}` and add a new "
                        f"field named `{source[-1]}`, add an `add` migration",
                        ("migrations", statement.number),
                        f"\n    add {name}",
                    ),
                )
            elif source_field.origin is FieldOrigin.SCHEMA and source_field.default is not None:
                default = DefaultValue(source_field.default, source, source_field.kind)
                self._emit(Add(source, source_field.kind), default)
                self._summarize("add", source, values=[default])

    def _has_parent(self, statement: Statement, path: FieldPath) -> bool:
        if not path[:-1]:
            return True
        parent = self.shape.get(path[:-1])
        reason = ""
        if not isinstance(parent, Field):
            reason = "as the parent object was removed."
        elif parent.inner is None and parent.origin is not FieldOrigin.DROP:
            reason = "as the parent value is not an object."
        if reason:
            self._report(statement, f"Cannot move field `{format_path(path)}`, {reason}")
        return not reason

    def split(self, statement: Statement) -> None:
        source, *targets = statement.paths
        self._check_split(statement, source, targets)
        parts: list[tuple[FieldPath, FieldType, DefaultValue | None]] = []
        kinds: list[FieldType] = []
        texts: list[str] = []
        for path in targets:
            field = self.shape.get(path)
            if not isinstance(field, Field):
                kinds.append(ANY)
                self._report(
                    statement,
                    f"Cannot split field, as `{format_path(path)}` is not in the submitted schema"
                    if field == "missing"
                    else f"Cannot split into field `{format_path(path)}`, which is in a struct "
                    "with a wildcard definition",
                )
                continue
            if error := _SPLIT_TARGET_ERRORS.get(field.origin):
                self._report(statement, error)
            parts.append((path, field.kind, self._default_value(statement, field, path)))
            kinds.append(field.kind)
            texts.append(field.text)
            self.shape.put(path, with_origin(field, FieldOrigin.SPLIT_INTO, statement))
        for (path, kind, value), (spill, _, spilled) in reversed(list(pairwise(parts))):
            self._emit(Split(path, spill, kind), value, spilled)
        if source != targets[0]:
            self._emit(Move(source, targets[0]))
        if len(parts) == len(targets):
            self._summarize(
                "split", source, *targets, values=[part[2] for part in parts], names=texts
            )
        text = " | ".join([*texts, "Null"])
        combined = Field(FieldOrigin.SPLIT, text, OneOf((*kinds, NULL)), step=statement.number)
        self.shape.put(source, combined)

    def _check_split(
        self, statement: Statement, source: FieldPath, targets: list[FieldPath]
    ) -> None:
        field = self.shape.get(source)
        if field == "wildcard":
            self._report(
                statement,
                f"Cannot split field `{format_path(source)}`, which is in a struct with a wildcard "
                "definition",
            )
        elif isinstance(field, Field) and field.is_present and source not in targets:
            self._report(statement, _SPLIT_SOURCE_ERRORS[field.origin])

    def add(self, statement: Statement) -> None:
        (path,) = statement.paths
        field, name = self.shape.get(path), format_path(path)
        if not isinstance(field, Field):
            self._report(
                statement,
                f"Cannot add field, as `{name}` is not in the submitted schema"
                if field == "missing"
                else f"Cannot add field, as there is a wildcard in the same struct as `{name}`",
            )
            return
        if not field.is_present:
            self._report(statement, _ADD_ERRORS[field.origin].format(name))
            return
        value = self._default_value(statement, field, path)
        under_wildcard = self.shape.wildcard is not None and len(path) == 1
        if under_wildcard and not self._moves_conflicts and not contains(field.kind, ANY):
            self._report(
                statement,
                f"Cannot add field, as `{name}` conflicts with the wildcard",
                Suggestion(
                    "Add a `move_conflicts` migration",
                    ("migrations", statement.number),
                    "\n    move_conflicts .conflicts",
                ),
            )
        self._emit(Add(path, field.kind), value)
        self._summarize("add", path, values=[value])
        self.shape.put(path, with_origin(field, FieldOrigin.ADD, statement))

    def _default_value(
        self, statement: Statement, field: Field, path: FieldPath
    ) -> DefaultValue | None:
        """Return the value that existing documents get for a field that this statement creates."""
        if field.origin not in (FieldOrigin.SCHEMA, FieldOrigin.BACKFILL):
            return None
        if field.default is not None:
            return DefaultValue(field.default, path, field.kind)
        if not contains(field.kind, NULL):
            self._report(
                statement,
                f"Cannot declare non-nullable field `{format_path(path)}`: it has no default and "
                "no backfill value",
                Suggestion("Make the field nullable", ("types", *path), "?"),
                Suggestion("Add a default value to this field", ("types", *path), " = <expr>"),
                Suggestion(
                    "Add a `backfill` migration", steps=(f"backfill {format_path(path)} = <expr>",)
                ),
            )
        return None

    def move_conflicts(self, statement: Statement) -> None:
        (into,) = statement.paths
        if self.shape.wildcard in (None, Wildcard.ADDED):
            self._report(
                statement,
                "Cannot move wildcard conflicts, as there is no wildcard in the submitted schema",
                Suggestion(
                    "Move the extra fields into a conflicts field with `move_wildcard`",
                    steps=(f"move_wildcard {format_path(into)}",),
                ),
            )
            return
        self._check_catch_all(statement, into)
        self._moves_conflicts = True
        self._emit(MoveConflicts(into))
        self._summarize("move_conflicts", into)

    def move_wildcard(self, statement: Statement) -> None:
        (into,) = statement.paths
        if self.shape.wildcard not in (None, Wildcard.ADDED):
            message = "Cannot move wildcard, as there is still a wildcard in the submitted schema"
            self._report(statement, message)
            return
        self._check_catch_all(statement, into)
        keep = tuple([name for name, field in self.shape.fields.items() if field.is_present])
        self._emit(MoveWildcard(into, keep))
        self._summarize("move_wildcard", into, names=keep)
        self.shape.wildcard = Wildcard.MOVED

    def _check_catch_all(self, statement: Statement, into: FieldPath) -> None:
        """Check that a catch-all field has the type `{ *: Any }?` or is dropped afterwards."""
        field, name = self.shape.get(into), format_path(into)
        if field == "wildcard":
            message = (
                "Cannot move wildcard conflicts to field, as there is a wildcard in the same "
                f"struct as `{name}`"
            )
        elif not isinstance(field, Field) or not field.is_present:
            message = (
                f"Cannot move wildcard conflicts to field `{name}`, as it is not in the submitted "
                "schema"
            )
        elif field.origin is FieldOrigin.DROP:
            self.shape.put(into, msgspec.structs.replace(field, is_implicit=True))
            return
        elif field.kind in _CATCH_ALL_TYPES:
            return
        else:
            message = "Wildcard conflicts field must have the type `{ *: Any } | Null`"
        self._report(statement, message)

    def add_wildcard(self, statement: Statement) -> None:
        if self.shape.wildcard is None:
            self._report(statement, "Cannot add wildcard, as the submitted schema lacks a wildcard")
        elif self.shape.wildcard is Wildcard.ADDED:
            hint = Suggestion(
                "Remove the duplicate `add_wildcard` migration",
                ("migrations", statement.number),
                "",
            )
            self._report(statement, "Cannot add a wildcard twice", hint)
        else:
            self.shape.wildcard = Wildcard.ADDED
            self._summarize("add_wildcard")


def with_origin(field: Field, origin: FieldOrigin, statement: Statement) -> Field:
    """Return a copy of the field whose state is attributed to the given statement."""
    return msgspec.structs.replace(field, origin=origin, step=statement.number)


_UNDO: dict[str, Callable[[Rewinder, Statement], None]] = {
    "add": Rewinder.add,
    "backfill": Rewinder.backfill,
    "drop": Rewinder.drop,
    "move": Rewinder.move,
    "split": Rewinder.split,
    "move_conflicts": Rewinder.move_conflicts,
    "move_wildcard": Rewinder.move_wildcard,
    "add_wildcard": Rewinder.add_wildcard,
}
_SPLIT_TARGET_ERRORS = {
    FieldOrigin.ADD: "Cannot add a field that is also created by a split",
    FieldOrigin.SPLIT_INTO: "Cannot split into a field that is already split into",
    FieldOrigin.MOVED_INTO: "Cannot move into a field that is also a split target",
}
_SPLIT_SOURCE_ERRORS = {
    FieldOrigin.SCHEMA: "Cannot split field: field is still present in submitted schema",
    FieldOrigin.BACKFILL: "Cannot split field: field is still present in submitted schema",
    FieldOrigin.SPLIT: "Cannot split field twice",
    FieldOrigin.DROP: "Cannot drop field that was split",
}
_ADD_ERRORS = {
    FieldOrigin.SPLIT_INTO: (
        "Cannot split field: field `{}` cannot both be added and be a split output"
    ),
    FieldOrigin.ADD: "Cannot add field `{}` twice",
    FieldOrigin.MOVED_INTO: "Cannot move into field `{}` as it was also added",
}
