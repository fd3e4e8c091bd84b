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

from faunadb.fql.migrations.errors import Advice, Problem, shown
from faunadb.fql.migrations.shapes import Field, Origin, Shape, Wildcard
from faunadb.model.field_types import ANY, NULL, Kind, ObjectOf, OneOf, contains
from faunadb.model.migration_steps import (
    Add,
    Drop,
    Move,
    MoveConflicts,
    MoveWildcard,
    Place,
    Split,
    Step,
)

_LOOSE = ObjectOf({}, ANY)
_LOOSE_KINDS = (OneOf((_LOOSE, NULL)), OneOf((NULL, _LOOSE)))


class Item(msgspec.Struct, frozen=True):
    """One migration as written: `number` is its place in the list, `value` the text of one."""

    kind: str
    paths: tuple[Place, ...]
    value: str | None
    number: int


class Given(msgspec.Struct, frozen=True):
    """The text of a value for a field: its default or a backfill."""

    text: str
    path: Place
    kind: Kind


class Draft(msgspec.Struct, frozen=True):
    """A step whose values are still texts, in the order of its fields for values."""

    step: Step
    values: tuple[Given | None, ...] = ()


class Told(msgspec.Struct, frozen=True):
    """A step for people: what documents get at its paths, and the types or names it goes by."""

    kind: str
    paths: tuple[Place, ...] = ()
    values: tuple[str | None, ...] = ()
    names: tuple[str, ...] = ()


class Rewinder:
    """Undoes migrations on `shape`; `steps`, `told` and `problems` are what comes of it."""

    def __init__(self, shape: Shape) -> None:
        self.shape = shape
        self.steps: list[Draft] = []
        self.told: list[Told] = []
        self.problems: list[Problem] = []
        self._takes_conflicts = False

    def rewind(self, items: Sequence[Item]) -> None:
        for item in reversed(items):
            _UNDO[item.kind](self, item)
        for item in items:
            if item.kind == "backfill":
                field = self.shape.get(item.paths[0])
                if isinstance(field, Field) and field.origin is Origin.BACKFILL:
                    self._report(
                        item,
                        f"Field `{shown(item.paths[0])}` is backfilled without being declared by "
                        "an `add` or `split` migration",
                        whole=True,
                    )

    def _report(self, item: Item, message: str, *advice: Advice, whole: bool = False) -> None:
        """Blame the field that a step names, or the `whole` step."""
        at = ("migrations" if whole else "paths", item.number)
        self.problems.append(Problem(message, at, advice))

    def _do(self, step: Step, *values: Given | None) -> None:
        self.steps.insert(0, Draft(step, values))

    def _tell(
        self,
        kind: str,
        *paths: Place,
        values: Sequence[Given | None] = (),
        names: Sequence[str] = (),
    ) -> None:
        texts = tuple([None if value is None else value.text for value in values])
        self.told.insert(0, Told(kind, paths, texts, tuple(names)))

    def backfill(self, item: Item) -> None:
        (path,) = item.paths
        field, name = self.shape.get(path), shown(path)
        message = ""
        if field == "wildcard":
            message = (
                f"Cannot backfill field, as there is a wildcard in the same struct as `{name}`"
            )
        elif field == "missing" or not isinstance(field, Field):
            message = f"Cannot backfill field `{name}`, as it is not in the submitted schema"
        elif field.origin is Origin.BACKFILL:
            message = f"Cannot backfill field `{name}` multiple times"
        elif field.origin is Origin.SPLIT_INTO:
            message = (
                f"Cannot split field `{name}`: cannot split into a field after it's backfilled"
            )
        elif field.origin is Origin.ADD:
            message = f"Cannot add field `{name}` after it's backfilled"
        elif not field.is_present:
            message = f"Cannot backfill field `{name}`, as it is not in the submitted schema"
        else:
            new = replaced(field, Origin.BACKFILL, item)
            new.default = item.value
            self.shape.put(path, new)
            return
        self._report(item, message)

    def drop(self, item: Item) -> None:
        (path,) = item.paths
        name = shown(path)
        self._do(Drop(path))
        self._tell("drop", path)
        field = self.shape.get(path)
        if isinstance(field, Field) and field.is_present:
            hint = Advice("Field defined here", ("fields", *path))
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
        self.shape.put(path, Field(Origin.DROP, step=item.number))

    def move(self, item: Item) -> None:
        source, target = item.paths
        there = self.shape.get(target)
        if there == "missing":
            message = f"Cannot move field `{shown(source)}`, as it is not in the live schema"
            self._report(item, message)
        elif not isinstance(there, Field):
            name = shown(target)
            self._report(
                item, f"Cannot move field `{name}` into a struct with a wildcard definition"
            )
        elif source == target:
            remove = Advice("Remove the futile `move`", ("migrations", item.number), "")
            self._report(item, "Cannot move a field to itself", remove)
        else:
            self._check_source(item, source)
            if self._has_parent(item, source):
                self._do(Move(source, target))
                self._tell("move", source, target)
                self.shape.put(source, msgspec.structs.replace(there))
            self.shape.put(target, replaced(there, Origin.MOVED_INTO, item))

    def _check_source(self, item: Item, source: Place) -> None:
        """What is moved away may be there anew, if a document can be without it."""
        here, name = self.shape.get(source), shown(source)
        if here == "wildcard":
            self._report(
                item, f"Cannot move field `{name}` out of a struct with a wildcard definition"
            )
        elif isinstance(here, Field) and here.is_present:
            if here.is_required:
                self._report(
                    item,
                    f"Cannot move field `{name}`, as it is in the submitted schema",
                    Advice("Field defined here", ("fields", *source)),
                    Advice(
                        f"To move `{name}` to `{shown(item.paths[1])}` and add a new field named "
                        f"`{source[-1]}`, add an `add` migration",
                        ("migrations", item.number),
                        f"\n    add {name}",
                    ),
                )
            elif here.origin is Origin.SCHEMA and here.default is not None:
                given = Given(here.default, source, here.kind)
                self._do(Add(source, here.kind), given)
                self._tell("add", source, values=[given])

    def _has_parent(self, item: Item, path: Place) -> bool:
        if not path[:-1]:
            return True
        parent = self.shape.get(path[:-1])
        reason = ""
        if not isinstance(parent, Field):
            reason = "as the parent object was removed."
        elif parent.inner is None and parent.origin is not Origin.DROP:
            reason = "as the parent value is not an object."
        if reason:
            self._report(item, f"Cannot move field `{shown(path)}`, {reason}")
        return not reason

    def split(self, item: Item) -> None:
        source, *targets = item.paths
        self._check_split(item, source, targets)
        parts: list[tuple[Place, Kind, Given | None]] = []
        kinds: list[Kind] = []
        texts: list[str] = []
        for path in targets:
            field = self.shape.get(path)
            if not isinstance(field, Field):
                kinds.append(ANY)
                self._report(
                    item,
                    f"Cannot split field, as `{shown(path)}` is not in the submitted schema"
                    if field == "missing"
                    else f"Cannot split into field `{shown(path)}`, which is in a struct with a "
                    "wildcard definition",
                )
                continue
            if refused := _NO_TARGET.get(field.origin):
                self._report(item, refused)
            parts.append((path, field.kind, self._value(item, field, path)))
            kinds.append(field.kind)
            texts.append(field.text)
            self.shape.put(path, replaced(field, Origin.SPLIT_INTO, item))
        for (path, kind, value), (spill, _, spilled) in reversed(list(pairwise(parts))):
            self._do(Split(path, spill, kind), value, spilled)
        if source != targets[0]:
            self._do(Move(source, targets[0]))
        if len(parts) == len(targets):
            self._tell("split", source, *targets, values=[part[2] for part in parts], names=texts)
        text = " | ".join([*texts, "Null"])
        whole = Field(Origin.SPLIT, text, OneOf((*kinds, NULL)), step=item.number)
        self.shape.put(source, whole)

    def _check_split(self, item: Item, source: Place, targets: list[Place]) -> None:
        field = self.shape.get(source)
        if field == "wildcard":
            self._report(
                item,
                f"Cannot split field `{shown(source)}`, which is in a struct with a wildcard "
                "definition",
            )
        elif isinstance(field, Field) and field.is_present and source not in targets:
            self._report(item, _NO_SOURCE[field.origin])

    def add(self, item: Item) -> None:
        (path,) = item.paths
        field, name = self.shape.get(path), shown(path)
        if not isinstance(field, Field):
            self._report(
                item,
                f"Cannot add field, as `{name}` is not in the submitted schema"
                if field == "missing"
                else f"Cannot add field, as there is a wildcard in the same struct as `{name}`",
            )
            return
        if not field.is_present:
            self._report(item, _NOT_ADDED[field.origin].format(name))
            return
        value = self._value(item, field, path)
        loose = self.shape.wildcard is not None and len(path) == 1
        if loose and not self._takes_conflicts and not contains(field.kind, ANY):
            self._report(
                item,
                f"Cannot add field, as `{name}` conflicts with the wildcard",
                Advice(
                    "Add a `move_conflicts` migration",
                    ("migrations", item.number),
                    "\n    move_conflicts .conflicts",
                ),
            )
        self._do(Add(path, field.kind), value)
        self._tell("add", path, values=[value])
        self.shape.put(path, replaced(field, Origin.ADD, item))

    def _value(self, item: Item, field: Field, path: Place) -> Given | None:
        """Return what documents get for a field that is declared here."""
        if field.origin not in (Origin.SCHEMA, Origin.BACKFILL):
            return None
        if field.default is not None:
            return Given(field.default, path, field.kind)
        if not contains(field.kind, NULL):
            self._report(
                item,
                f"Cannot declare non-nullable field `{shown(path)}`: it has no default and no "
                "backfill value",
                Advice("Make the field nullable", ("types", *path), "?"),
                Advice("Add a default value to this field", ("types", *path), " = <expr>"),
                Advice("Add a `backfill` migration", steps=(f"backfill {shown(path)} = <expr>",)),
            )
        return None

    def move_conflicts(self, item: Item) -> None:
        (into,) = item.paths
        if self.shape.wildcard in (None, Wildcard.ADDED):
            self._report(
                item,
                "Cannot move wildcard conflicts, as there is no wildcard in the submitted schema",
                Advice(
                    "Move the extra fields into a conflicts field with `move_wildcard`",
                    steps=(f"move_wildcard {shown(into)}",),
                ),
            )
            return
        self._check_loose(item, into)
        self._takes_conflicts = True
        self._do(MoveConflicts(into))
        self._tell("move_conflicts", into)

    def move_wildcard(self, item: Item) -> None:
        (into,) = item.paths
        if self.shape.wildcard not in (None, Wildcard.ADDED):
            message = "Cannot move wildcard, as there is still a wildcard in the submitted schema"
            self._report(item, message)
            return
        self._check_loose(item, into)
        keep = tuple([name for name, field in self.shape.fields.items() if field.is_present])
        self._do(MoveWildcard(into, keep))
        self._tell("move_wildcard", into, names=keep)
        self.shape.wildcard = Wildcard.MOVED

    def _check_loose(self, item: Item, into: Place) -> None:
        """Where loose fields go must be able to hold any, or be dropped afterwards."""
        field, name = self.shape.get(into), shown(into)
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
        elif field.origin is Origin.DROP:
            self.shape.put(into, msgspec.structs.replace(field, is_made=True))
            return
        elif field.kind in _LOOSE_KINDS:
            return
        else:
            message = "Wildcard conflicts field must have the type `{ *: Any } | Null`"
        self._report(item, message)

    def add_wildcard(self, item: Item) -> None:
        if self.shape.wildcard is None:
            self._report(item, "Cannot add wildcard, as the submitted schema lacks a wildcard")
        elif self.shape.wildcard is Wildcard.ADDED:
            hint = Advice(
                "Remove the duplicate `add_wildcard` migration", ("migrations", item.number), ""
            )
            self._report(item, "Cannot add a wildcard twice", hint)
        else:
            self.shape.wildcard = Wildcard.ADDED
            self._tell("add_wildcard")


def replaced(field: Field, origin: Origin, item: Item) -> Field:
    """Return the field with another story."""
    return msgspec.structs.replace(field, origin=origin, step=item.number)


_UNDO: dict[str, Callable[[Rewinder, Item], None]] = {
    "add": Rewinder.add,
    "backfill": Rewinder.backfill,
    "drop": Rewinder.drop,
    "move": Rewinder.move,
    "split": Rewinder.split,
    "move_conflicts": Rewinder.move_conflicts,
    "move_wildcard": Rewinder.move_wildcard,
    "add_wildcard": Rewinder.add_wildcard,
}
_NO_TARGET = {
    Origin.ADD: "Cannot add a field that is also created by a split",
    Origin.SPLIT_INTO: "Cannot split into a field that is already split into",
    Origin.MOVED_INTO: "Cannot move into a field that is also a split target",
}
_NO_SOURCE = {
    Origin.SCHEMA: "Cannot split field: field is still present in submitted schema",
    Origin.BACKFILL: "Cannot split field: field is still present in submitted schema",
    Origin.SPLIT: "Cannot split field twice",
    Origin.DROP: "Cannot drop field that was split",
}
_NOT_ADDED = {
    Origin.SPLIT_INTO: "Cannot split field: field `{}` cannot both be added and be a split output",
    Origin.ADD: "Cannot add field `{}` twice",
    Origin.MOVED_INTO: "Cannot move into field `{}` as it was also added",
}
