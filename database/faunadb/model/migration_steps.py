"""What does a document look like after the fields of its collection have changed?

A migration is a list of steps. They are kept with the collection and done whenever a version
from before them is read; nothing rewrites the versions themselves. So a step is data only: its
values were computed when the schema was written, and it cannot fail.

What a wildcard had let in where a step puts a value of its own is never lost: `Add` keeps it
for the next `MoveConflicts`, the others give it another name, with `_` before it.

Trap: `Split` fills the place that it leaves, also when there was nothing to move.
"""

from collections.abc import Iterable, Sequence
from typing import Any

import msgspec

from faunadb.model.field_types import FieldType, admits
from faunadb.model.values import Fields, Value

FieldPath = tuple[str, ...]


class Add(msgspec.Struct, frozen=True):
    """Put `value` where there is none, or none of `field_type`; None leaves it empty."""

    path: FieldPath
    field_type: FieldType
    value: Value = None


class Drop(msgspec.Struct, frozen=True):
    path: FieldPath


class Move(msgspec.Struct, frozen=True):
    source: FieldPath
    target: FieldPath


class Split(msgspec.Struct, frozen=True):
    """Leave what is of `field_type` at `path` and take the rest to `spill`; the values fill the gaps."""

    path: FieldPath
    spill: FieldPath
    field_type: FieldType
    value: Value = None
    spilled: Value = None


class MoveConflicts(msgspec.Struct, frozen=True):
    """Put what earlier `Add`s found in their way into the object at `into`."""

    into: FieldPath


class MoveWildcard(msgspec.Struct, frozen=True):
    """Put every field at the top that is not in `keep` into the object at `into`."""

    into: FieldPath
    keep: tuple[str, ...]


Step = Add | Drop | Move | Split | MoveConflicts | MoveWildcard
_STEPS: dict[str, type[Step]] = {
    cls.__name__: cls for cls in (Add, Drop, Move, Split, MoveConflicts, MoveWildcard)
}


class StoredMigration(msgspec.Struct, frozen=True):
    """Steps for every version that was written before `before_us` (microseconds)."""

    before_us: int
    steps: tuple[Step, ...]


def apply_steps(data: Fields, steps: Iterable[Step]) -> Fields:
    """Return a document's fields after the steps."""
    conflicts: Fields = {}
    for step in steps:
        match step:
            case Add():
                data, conflicts = _add(data, step, conflicts)
            case Drop(path=path):
                data = _without(data, path)
            case Move(source=source, target=target):
                value = _get(data, source)
                if value is not None:
                    data = _put(_without(data, source), target, value)
            case Split():
                data = _split(data, step)
            case MoveConflicts(into=into):
                data, conflicts = _merge_into(data, into, conflicts), {}
            case MoveWildcard(into=into, keep=keep):
                extra = {name: value for name, value in data.items() if name not in keep}
                kept = {name: value for name, value in data.items() if name in keep}
                data = _merge_into(kept, into, extra)
    return data


def _add(data: Fields, step: Add, conflicts: Fields) -> tuple[Fields, Fields]:
    for depth in range(1, len(step.path)):
        if _get(data, step.path[:depth]) is None:
            data = _with(data, step.path[:depth], {})
    before = _get(data, step.path)
    if before is not None:
        if admits(step.field_type, before):
            return data, conflicts
        data = _without(data, step.path)
        conflicts = _with(conflicts, step.path, before)
    return (data if step.value is None else _with(data, step.path, step.value)), conflicts


def _split(data: Fields, step: Split) -> Fields:
    value = _get(data, step.path)
    spilled = step.spilled
    if value is None or not admits(step.field_type, value):
        spilled = step.spilled if value is None else value
        data = _without(data, step.path)
        if step.value is not None:
            data = _with(data, step.path, step.value)
    return data if spilled is None else _put(data, step.spill, spilled)


def _merge_into(data: Fields, into: FieldPath, extra: Fields) -> Fields:
    """Put fields into an object; a name that is taken gets `_` before it."""
    if not extra:
        return data
    found = _get(data, into)
    target = dict(found) if isinstance(found, dict) else {}
    names: dict[str, str] = {}
    for name in sorted(extra, key=lambda name: len(name) - len(name.lstrip("_"))):
        free = _unused_name(name, {**target, **dict.fromkeys(names.values())})
        names[name] = free
    target.update({names[name]: value for name, value in extra.items()})
    return _with(data, into, target)


def _unused_name(name: str, taken: Fields) -> str:
    while name in taken:
        name = f"_{name}"
    return name


def _put(data: Fields, path: FieldPath, value: Value) -> Fields:
    """Put a value; what a wildcard had let in there steps aside."""
    before = _get(data, path)
    if before is not None:
        parent = _get(data, path[:-1])
        assert isinstance(parent, dict)
        data = _with(data, (*path[:-1], _unused_name(path[-1], parent)), before)
    return _with(data, path, value)


def _get(data: Value, path: FieldPath) -> Value:
    for name in path:
        if not isinstance(data, dict):
            return None
        data = data.get(name)
    return data


def _with(data: Fields, path: FieldPath, value: Value) -> Fields:
    name, rest = path[0], path[1:]
    if rest:
        inner = data.get(name)
        value = _with(inner if isinstance(inner, dict) else {}, rest, value)
    return {**data, name: value}


def _without(data: Fields, path: FieldPath) -> Fields:
    name, rest = path[0], path[1:]
    if name not in data:
        return data
    if not rest:
        return {key: value for key, value in data.items() if key != name}
    inner = data[name]
    return {**data, name: _without(inner, rest)} if isinstance(inner, dict) else data


# ---------------------------------------------------------------- what an index asks


def source_path(path: Sequence[str | int], steps: Sequence[Step]) -> tuple[str | int, ...] | None:
    """Return where the value at `path` stood before the steps; None when they may change it."""
    current = tuple(path)
    for step in reversed(steps):
        if isinstance(step, Move) and current[: len(step.target)] == step.target:
            current = (*step.source, *current[len(step.target) :])
            continue
        in_wildcard = isinstance(step, MoveWildcard) and current[0] not in step.keep
        if in_wildcard or any(_overlaps(current, step_path) for step_path in _affected_paths(step)):
            return None
    return current


def _affected_paths(step: Step) -> tuple[FieldPath, ...]:
    match step:
        case Add(path=path) | Drop(path=path):
            return (path,)
        case Move(source=source, target=target):
            return (source, target)
        case Split(path=path, spill=spill):
            return (path, spill)
    return (step.into,)


def _overlaps(one: Sequence[str | int], other: FieldPath) -> bool:
    """Return whether one place is in the other, or is where its former value steps aside."""
    displaced = len(one) >= len(other) and str(one[len(other) - 1]).lstrip("_") == other[-1]
    shorter = min(len(one), len(other))
    return tuple(one[:shorter]) == other[:shorter] or (
        displaced and tuple(one[: len(other) - 1]) == other[:-1]
    )


# ---------------------------------------------------------------- as a stored value


def encode_steps(steps: Iterable[Step]) -> list[Value]:
    """Return steps as a value that can be kept."""
    return [
        [type(step).__name__, [_to_value(item) for item in _field_values(step)]] for step in steps
    ]


def _field_values(step: Step) -> tuple[Any, ...]:
    return tuple(getattr(step, name) for name in step.__struct_fields__)


def _to_value(item: Any) -> Value:
    if isinstance(item, tuple):
        return list(item)
    if isinstance(item, msgspec.Struct):
        item = msgspec.json.decode(msgspec.json.encode(item))
    found: Value = item
    return found


def decode_steps(stored: Value) -> tuple[Step, ...]:
    """Return the steps that `encode_steps` wrote."""
    assert isinstance(stored, list)
    return tuple([_decode_step(*one) for one in stored if isinstance(one, list)])


def _decode_step(name: Any, items: Any) -> Step:
    step_class = _STEPS[name]
    fields = dict(zip(step_class.__struct_fields__, items, strict=True))
    for field, value in fields.items():
        if field == "field_type":
            fields[field] = msgspec.convert(value, FieldType)
        elif field not in ("value", "spilled"):
            fields[field] = tuple(value)
    return step_class(**fields)


def equal_except_defaults(one: Sequence[Step], other: Sequence[Step]) -> bool:
    """Return whether the steps differ at most in the values that fill gaps."""
    return [_without_defaults(step) for step in one] == [_without_defaults(step) for step in other]


def _without_defaults(step: Step) -> Step:
    match step:
        case Add():
            return msgspec.structs.replace(step, value=None)
        case Split():
            return msgspec.structs.replace(step, value=None, spilled=None)
    return step
