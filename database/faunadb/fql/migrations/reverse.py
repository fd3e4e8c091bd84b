"""Which steps lead to a definition? Its migrations, undone one by one from the last to the first.

Undoing leaves the shape that the live collection must have, and the steps that make its
documents those of the new definition. What makes no sense is reported, all of it together.

    add       a field that is there now was not there, or only below a wildcard
    backfill  a value for an add or split that stands before it
    drop      a field that is not there now was there
    move      what is at the target was at the source
    split     what is at several targets was at one source

Trap: steps are found in reverse, and so are the texts of their values; `steps` is in order.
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
    """One migration as written: `number` is its place in the list, `value` the text of one."""

    kind: str
    paths: tuple[FieldPath, ...]
    value: str | None
    number: int


class DefaultValue(msgspec.Struct, frozen=True):
    """The text of a value for a field: its default or a backfill."""

    text: str
    path: FieldPath
    kind: FieldType


class PendingStep(msgspec.Struct, frozen=True):
    """A step whose values are still texts, in the order of its fields for values."""

    step: Step
    values: tuple[DefaultValue | None, ...] = ()


class StepSummary(msgspec.Struct, frozen=True):
    """A step for people: what documents get at its paths, and the types or names it goes by."""

    kind: str
    paths: tuple[FieldPath, ...] = ()
    values: tuple[str | None, ...] = ()
    names: tuple[str, ...] = ()


class Rewinder:
    """Undoes migrations on `shape`; `steps`, `summaries` and `problems` are what comes of it."""

    def __init__(self, shape: Shape) -> None:
        self.shape = shape
        self.steps: list[PendingStep] = []
        self.summaries: list[StepSummary] = []
        self.problems: list[Problem] = []
        self._moves_conflicts = False

    def rewind(self, statements: Sequence[Statement]) -> None:
        for item in reversed(statements):
            _UNDO[item.kind](self, item)
        for item in statements:
            if item.kind == "backfill":
                field = self.shape.get(item.paths[0])
                if isinstance(field, Field) and field.origin is FieldOrigin.BACKFILL:
                    self._report(
                        item,
                        f"Field `{format_path(item.paths[0])}` is backfilled without being declared by "
                        "an `add` or `split` migration",
                        entire_statement=True,
                    )

    def _report(
        self,
        item: Statement,
        message: str,
        *suggestions: Suggestion,
        entire_statement: bool = False,
    ) -> None:
        """Blame the field that a step names, or the `entire_statement` step."""
        at = ("migrations" if entire_statement else "paths", item.number)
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

    def backfill(self, item: Statement) -> None:
        (path,) = item.paths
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
            new = with_origin(field, FieldOrigin.BACKFILL, item)
            new.default = item.value
            self.shape.put(path, new)
            return
        self._report(item, message)

    def drop(self, item: Statement) -> None:
        (path,) = item.paths
        name = format_path(path)
        self._emit(Drop(path))
        self._summarize("drop", path)
        field = self.shape.get(path)
        if isinstance(field, Field) and field.is_present:
            hint = Suggestion("Field defined here", ("fields", *path))
            message = f"Cannot drop field `{name}`. Dropped fields must be removed from schema"
            self._report(item, message, hint)
            return
        if path[:-1]:
            parent = self.shape.get(path[:-1])
            if not isinstance(parent, Field):
                message = f"Cannot drop field `{name}`, as the parent object was removed"
                self._report(item, message)
                return
            if parent.inner is None:
                self._report(item, f"Cannot drop field `{name}`, as the parent is not an object")
                return
        self.shape.put(path, Field(FieldOrigin.DROP, step=item.number))

    def move(self, item: Statement) -> None:
        source, target = item.paths
        target_field = self.shape.get(target)
        if target_field == "missing":
            message = f"Cannot move field `{format_path(source)}`, as it is not in the live schema"
            self._report(item, message)
        elif not isinstance(target_field, Field):
            name = format_path(target)
            self._report(
                item, f"Cannot move field `{name}` into a struct with a wildcard definition"
            )
        elif source == target:
            remove = Suggestion("Remove the futile `move`", ("migrations", item.number), "")
            self._report(item, "Cannot move a field to itself", remove)
        else:
            self._check_source(item, source)
            if self._has_parent(item, source):
                self._emit(Move(source, target))
                self._summarize("move", source, target)
                self.shape.put(source, msgspec.structs.replace(target_field))
            self.shape.put(target, with_origin(target_field, FieldOrigin.MOVED_INTO, item))

    def _check_source(self, item: Statement, source: FieldPath) -> None:
        """What is moved away may be there anew, if a document can be without it."""
        source_field, name = self.shape.get(source), format_path(source)
        if source_field == "wildcard":
            self._report(
                item, f"Cannot move field `{name}` out of a struct with a wildcard definition"
            )
        elif isinstance(source_field, Field) and source_field.is_present:
            if source_field.is_required:
                self._report(
                    item,
                    f"Cannot move field `{name}`, as it is in the submitted schema",
                    Suggestion("Field defined here", ("fields", *source)),
                    Suggestion(
                        f"To move `{name}` to `{format_path(item.paths[1])}` and add a new field named "
                        f"`{source[-1]}`, add an `add` migration",
                        ("migrations", item.number),
                        f"\n    add {name}",
                    ),
                )
            elif source_field.origin is FieldOrigin.SCHEMA and source_field.default is not None:
                default = DefaultValue(source_field.default, source, source_field.kind)
                self._emit(Add(source, source_field.kind), default)
                self._summarize("add", source, values=[default])

    def _has_parent(self, item: Statement, path: FieldPath) -> bool:
        if not path[:-1]:
            return True
        parent = self.shape.get(path[:-1])
        reason = ""
        if not isinstance(parent, Field):
            reason = "as the parent object was removed."
        elif parent.inner is None and parent.origin is not FieldOrigin.DROP:
            reason = "as the parent value is not an object."
        if reason:
            self._report(item, f"Cannot move field `{format_path(path)}`, {reason}")
        return not reason

    def split(self, item: Statement) -> None:
        source, *targets = item.paths
        self._check_split(item, source, targets)
        parts: list[tuple[FieldPath, FieldType, DefaultValue | None]] = []
        kinds: list[FieldType] = []
        texts: list[str] = []
        for path in targets:
            field = self.shape.get(path)
            if not isinstance(field, Field):
                kinds.append(ANY)
                self._report(
                    item,
                    f"Cannot split field, as `{format_path(path)}` is not in the submitted schema"
                    if field == "missing"
                    else f"Cannot split into field `{format_path(path)}`, which is in a struct with a "
                    "wildcard definition",
                )
                continue
            if error := _SPLIT_TARGET_ERRORS.get(field.origin):
                self._report(item, error)
            parts.append((path, field.kind, self._default_value(item, field, path)))
            kinds.append(field.kind)
            texts.append(field.text)
            self.shape.put(path, with_origin(field, FieldOrigin.SPLIT_INTO, item))
        for (path, kind, value), (spill, _, spilled) in reversed(list(pairwise(parts))):
            self._emit(Split(path, spill, kind), value, spilled)
        if source != targets[0]:
            self._emit(Move(source, targets[0]))
        if len(parts) == len(targets):
            self._summarize(
                "split", source, *targets, values=[part[2] for part in parts], names=texts
            )
        text = " | ".join([*texts, "Null"])
        combined = Field(FieldOrigin.SPLIT, text, OneOf((*kinds, NULL)), step=item.number)
        self.shape.put(source, combined)

    def _check_split(self, item: Statement, source: FieldPath, targets: list[FieldPath]) -> None:
        field = self.shape.get(source)
        if field == "wildcard":
            self._report(
                item,
                f"Cannot split field `{format_path(source)}`, which is in a struct with a wildcard "
                "definition",
            )
        elif isinstance(field, Field) and field.is_present and source not in targets:
            self._report(item, _SPLIT_SOURCE_ERRORS[field.origin])

    def add(self, item: Statement) -> None:
        (path,) = item.paths
        field, name = self.shape.get(path), format_path(path)
        if not isinstance(field, Field):
            self._report(
                item,
                f"Cannot add field, as `{name}` is not in the submitted schema"
                if field == "missing"
                else f"Cannot add field, as there is a wildcard in the same struct as `{name}`",
            )
            return
        if not field.is_present:
            self._report(item, _ADD_ERRORS[field.origin].format(name))
            return
        value = self._default_value(item, field, path)
        under_wildcard = self.shape.wildcard is not None and len(path) == 1
        if under_wildcard and not self._moves_conflicts and not contains(field.kind, ANY):
            self._report(
                item,
                f"Cannot add field, as `{name}` conflicts with the wildcard",
                Suggestion(
                    "Add a `move_conflicts` migration",
                    ("migrations", item.number),
                    "\n    move_conflicts .conflicts",
                ),
            )
        self._emit(Add(path, field.kind), value)
        self._summarize("add", path, values=[value])
        self.shape.put(path, with_origin(field, FieldOrigin.ADD, item))

    def _default_value(self, item: Statement, field: Field, path: FieldPath) -> DefaultValue | None:
        """Return what documents get for a field that is declared here."""
        if field.origin not in (FieldOrigin.SCHEMA, FieldOrigin.BACKFILL):
            return None
        if field.default is not None:
            return DefaultValue(field.default, path, field.kind)
        if not contains(field.kind, NULL):
            self._report(
                item,
                f"Cannot declare non-nullable field `{format_path(path)}`: it has no default and no "
                "backfill value",
                Suggestion("Make the field nullable", ("types", *path), "?"),
                Suggestion("Add a default value to this field", ("types", *path), " = <expr>"),
                Suggestion(
                    "Add a `backfill` migration", steps=(f"backfill {format_path(path)} = <expr>",)
                ),
            )
        return None

    def move_conflicts(self, item: Statement) -> None:
        (into,) = item.paths
        if self.shape.wildcard in (None, Wildcard.ADDED):
            self._report(
                item,
                "Cannot move wildcard conflicts, as there is no wildcard in the submitted schema",
                Suggestion(
                    "Move the extra fields into a conflicts field with `move_wildcard`",
                    steps=(f"move_wildcard {format_path(into)}",),
                ),
            )
            return
        self._check_catch_all(item, into)
        self._moves_conflicts = True
        self._emit(MoveConflicts(into))
        self._summarize("move_conflicts", into)

    def move_wildcard(self, item: Statement) -> None:
        (into,) = item.paths
        if self.shape.wildcard not in (None, Wildcard.ADDED):
            message = "Cannot move wildcard, as there is still a wildcard in the submitted schema"
            self._report(item, message)
            return
        self._check_catch_all(item, into)
        keep = tuple([name for name, field in self.shape.fields.items() if field.is_present])
        self._emit(MoveWildcard(into, keep))
        self._summarize("move_wildcard", into, names=keep)
        self.shape.wildcard = Wildcard.MOVED

    def _check_catch_all(self, item: Statement, into: FieldPath) -> None:
        """Where loose fields go must be able to hold any, or be dropped afterwards."""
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
        self._report(item, message)

    def add_wildcard(self, item: Statement) -> None:
        if self.shape.wildcard is None:
            self._report(item, "Cannot add wildcard, as the submitted schema lacks a wildcard")
        elif self.shape.wildcard is Wildcard.ADDED:
            hint = Suggestion(
                "Remove the duplicate `add_wildcard` migration", ("migrations", item.number), ""
            )
            self._report(item, "Cannot add a wildcard twice", hint)
        else:
            self.shape.wildcard = Wildcard.ADDED
            self._summarize("add_wildcard")


def with_origin(field: Field, origin: FieldOrigin, item: Statement) -> Field:
    """Return the field with another story."""
    return msgspec.structs.replace(field, origin=origin, step=item.number)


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
    FieldOrigin.SPLIT_INTO: "Cannot split field: field `{}` cannot both be added and be a split output",
    FieldOrigin.ADD: "Cannot add field `{}` twice",
    FieldOrigin.MOVED_INTO: "Cannot move into field `{}` as it was also added",
}
