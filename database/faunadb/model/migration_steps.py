"""Schema migration steps and their application to documents.

A migration is a list of steps that is stored with the collection. The steps are applied each time
an older version is read, and stored versions are never rewritten. A step is therefore plain data
and cannot fail. Its default values were computed when the schema was written.

A step never overwrites a value that a wildcard had allowed. `Add` holds such a value for the next
`MoveConflicts`, and the other steps rename its field by prefixing `_`.

Note: `Split` fills in its default values even if the field was missing.

Note: the class names and the field order of the steps are part of the stored format.
"""

from collections.abc import Container, Iterable, Sequence
from typing import Any

import msgspec

from faunadb.model.field_types import CheckTime, FieldType, admits
from faunadb.model.values import Fields, Value

FieldPath = tuple[str, ...]


class Add(msgspec.Struct, frozen=True):
    """Set `path` to `value` if it is missing or not of `field_type`. None leaves it unset."""

    path: FieldPath
    field_type: FieldType
    value: Value = None


class Drop(msgspec.Struct, frozen=True):
    """Remove the field at `path`."""

    path: FieldPath


class Move(msgspec.Struct, frozen=True):
    """Move the field at `source` to `target`."""

    source: FieldPath
    target: FieldPath


class Split(msgspec.Struct, frozen=True):
    """Keep a value of `field_type` at `path`, and move any other value to `spill`.

    `value` is the default for `path` and `spilled` is the default for `spill`.
    """

    path: FieldPath
    spill: FieldPath
    field_type: FieldType
    value: Value = None
    spilled: Value = None


class MoveConflicts(msgspec.Struct, frozen=True):
    """Move the values that earlier `Add` steps displaced into the object at `into`."""

    into: FieldPath


class MoveWildcard(msgspec.Struct, frozen=True):
    """Move every top-level field that is not in `keep` into the object at `into`."""

    into: FieldPath
    keep: tuple[str, ...]


Step = Add | Drop | Move | Split | MoveConflicts | MoveWildcard
_STEPS: dict[str, type[Step]] = {
    cls.__name__: cls for cls in (Add, Drop, Move, Split, MoveConflicts, MoveWildcard)
}


class StoredMigration(msgspec.Struct, frozen=True):
    """The steps to apply to every version written before `before_us` microseconds."""

    before_us: int
    steps: tuple[Step, ...]


def apply_steps(
    data: Fields, steps: Iterable[Step], check_time: CheckTime = lambda: None
) -> Fields:
    """Return the fields of a document after the steps. `data` is not modified.

    A tenant chooses the amount of work, so `check_time` is called often. It may raise to end it.
    """
    conflicts: Fields = {}
    for step in steps:
        check_time()
        match step:
            case Add():
                data, conflicts = _add(data, step, conflicts, check_time)
            case Drop(path=path):
                data = _without(data, path)
            case Move(source=source, target=target):
                value = value_at(data, source)
                if value is not None:
                    data = _put(_without(data, source), target, value)
            case Split():
                data = _split(data, step, check_time)
            case MoveConflicts(into=into):
                data = _merge_into(data, into, conflicts, check_time)
                conflicts = {}
            case MoveWildcard(into=into, keep=keep):
                names = set(keep)
                extra = {name: value for name, value in data.items() if name not in names}
                kept = {name: value for name, value in data.items() if name in names}
                data = _merge_into(kept, into, extra, check_time)
    return data


def _add(
    data: Fields, step: Add, conflicts: Fields, check_time: CheckTime
) -> tuple[Fields, Fields]:
    for depth in range(1, len(step.path)):
        if value_at(data, step.path[:depth]) is None:
            data = _with(data, step.path[:depth], {})
    before = value_at(data, step.path)
    if before is not None:
        if admits(step.field_type, before, check_time):
            return data, conflicts
        data = _without(data, step.path)
        conflicts = _with(conflicts, step.path, before)
    return (data if step.value is None else _with(data, step.path, step.value)), conflicts


def _split(data: Fields, step: Split, check_time: CheckTime) -> Fields:
    value = value_at(data, step.path)
    spilled = step.spilled
    if value is None or not admits(step.field_type, value, check_time):
        spilled = step.spilled if value is None else value
        data = _without(data, step.path)
        if step.value is not None:
            data = _with(data, step.path, step.value)
    return data if spilled is None else _put(data, step.spill, spilled)


def _merge_into(data: Fields, into: FieldPath, extra: Fields, check_time: CheckTime) -> Fields:
    """Add fields to the object at `into`, prefixing `_` to any name that is already taken."""
    if not extra:
        return data
    found = value_at(data, into)
    target = dict(found) if isinstance(found, dict) else {}
    names: dict[str, str] = {}
    taken = set(target)
    for name in sorted(extra, key=lambda name: len(name) - len(name.lstrip("_"))):
        check_time()
        names[name] = _unused_name(name, taken)
        taken.add(names[name])
    target.update({names[name]: value for name, value in extra.items()})
    return _with(data, into, target)


def _unused_name(name: str, taken: Container[str]) -> str:
    while name in taken:
        name = f"_{name}"
    return name


def _put(data: Fields, path: FieldPath, value: Value) -> Fields:
    """Set `path` to `value`, renaming an existing field there by prefixing `_`."""
    before = value_at(data, path)
    if before is not None:
        parent = value_at(data, path[:-1])
        assert isinstance(parent, dict)
        data = _with(data, (*path[:-1], _unused_name(path[-1], parent)), before)
    return _with(data, path, value)


def value_at(data: Value, path: FieldPath) -> Value:
    """Return the value at `path`, or None if there is none."""
    for name in path:
        if not isinstance(data, dict):
            return None
        data = data.get(name)
    return data


def _with(data: Fields, path: FieldPath, value: Value) -> Fields:
    name = path[0]
    rest = path[1:]
    if rest:
        inner = data.get(name)
        value = _with(inner if isinstance(inner, dict) else {}, rest, value)
    return {**data, name: value}


def _without(data: Fields, path: FieldPath) -> Fields:
    name = path[0]
    rest = path[1:]
    if name not in data:
        return data
    if not rest:
        return {key: value for key, value in data.items() if key != name}
    inner = data[name]
    return {**data, name: _without(inner, rest)} if isinstance(inner, dict) else data


# ---------------------------------------------------------------- index reuse


def source_path(path: Sequence[str | int], steps: Sequence[Step]) -> tuple[str | int, ...] | None:
    """Return the path that the value at `path` had before the steps, or None if it may change."""
    current = tuple(path)
    for step in reversed(steps):
        if isinstance(step, Move) and current[: len(step.target)] == step.target:
            current = (*step.source, *current[len(step.target) :])
            continue
        in_wildcard = isinstance(step, MoveWildcard) and current[0] not in step.keep
        if in_wildcard or any(_overlaps(current, step_path) for step_path in affected_paths(step)):
            return None
    return current


def affected_paths(step: Step) -> tuple[FieldPath, ...]:
    """Return the paths that a step names."""
    match step:
        case Add(path=path) | Drop(path=path):
            return (path,)
        case Move(source=source, target=target):
            return (source, target)
        case Split(path=path, spill=spill):
            return (path, spill)
    return (step.into,)


def _overlaps(one: Sequence[str | int], other: FieldPath) -> bool:
    """Return True if one path contains the other, or if `one` may be `other` renamed with `_`."""
    displaced = len(one) >= len(other) and str(one[len(other) - 1]).lstrip("_") == other[-1]
    shorter = min(len(one), len(other))
    return tuple(one[:shorter]) == other[:shorter] or (
        displaced and tuple(one[: len(other) - 1]) == other[:-1]
    )


# ---------------------------------------------------------------- encoding


def encode_steps(steps: Iterable[Step]) -> list[Value]:
    """Convert steps to a storable value. It has their class names, which must not change."""
    return [
        [type(step).__name__, [to_value(item) for item in _field_values(step)]] for step in steps
    ]


def _field_values(step: Step) -> tuple[Any, ...]:
    return tuple(getattr(step, name) for name in step.__struct_fields__)


def to_value(item: Any) -> Value:
    """Convert a field of a step, such as a `FieldType`, to a storable value."""
    if isinstance(item, tuple):
        return list(item)
    if isinstance(item, msgspec.Struct):
        item = msgspec.json.decode(msgspec.json.encode(item))
    found: Value = item
    return found


def decode_steps(stored: Value) -> tuple[Step, ...]:
    """Convert the result of `encode_steps` back to steps."""
    assert isinstance(stored, list)
    return tuple([_decode_step(*one) for one in stored if isinstance(one, list)])


def _decode_step(name: Any, items: Any) -> Step:
    step_class = _STEPS[name]
    # Another version may have stored more or fewer fields.
    fields = dict(zip(step_class.__struct_fields__, items, strict=False))
    for field, value in fields.items():
        if field == "field_type":
            fields[field] = msgspec.convert(value, FieldType)
        elif field not in ("value", "spilled"):
            fields[field] = tuple(value)
    return step_class(**fields)
