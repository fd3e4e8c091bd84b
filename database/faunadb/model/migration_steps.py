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

from faunadb.model.field_types import Kind, admits
from faunadb.model.values import Fields, Value

Place = tuple[str, ...]


class Add(msgspec.Struct, frozen=True):
    """Put `value` where there is none, or none of `kind`; None leaves it empty."""

    path: Place
    kind: Kind
    value: Value = None


class Drop(msgspec.Struct, frozen=True):
    path: Place


class Move(msgspec.Struct, frozen=True):
    source: Place
    target: Place


class Split(msgspec.Struct, frozen=True):
    """Leave what is of `kind` at `path` and take the rest to `spill`; the values fill the gaps."""

    path: Place
    spill: Place
    kind: Kind
    value: Value = None
    spilled: Value = None


class MoveConflicts(msgspec.Struct, frozen=True):
    """Put what earlier `Add`s found in their way into the object at `into`."""

    into: Place


class MoveWildcard(msgspec.Struct, frozen=True):
    """Put every field at the top that is not in `keep` into the object at `into`."""

    into: Place
    keep: tuple[str, ...]


Step = Add | Drop | Move | Split | MoveConflicts | MoveWildcard
_STEPS: dict[str, type[Step]] = {
    kind.__name__: kind for kind in (Add, Drop, Move, Split, MoveConflicts, MoveWildcard)
}


class Reshaping(msgspec.Struct, frozen=True):
    """Steps for every version that was written before `before_us` (microseconds)."""

    before_us: int
    steps: tuple[Step, ...]


def reshaped(data: Fields, steps: Iterable[Step]) -> Fields:
    """Return a document's fields after the steps."""
    conflicts: Fields = {}
    for step in steps:
        match step:
            case Add():
                data, conflicts = _added(data, step, conflicts)
            case Drop(path=path):
                data = _without(data, path)
            case Move(source=source, target=target):
                value = _at(data, source)
                if value is not None:
                    data = _put(_without(data, source), target, value)
            case Split():
                data = _split(data, step)
            case MoveConflicts(into=into):
                data, conflicts = _gathered(data, into, conflicts), {}
            case MoveWildcard(into=into, keep=keep):
                loose = {name: value for name, value in data.items() if name not in keep}
                kept = {name: value for name, value in data.items() if name in keep}
                data = _gathered(kept, into, loose)
    return data


def _added(data: Fields, step: Add, conflicts: Fields) -> tuple[Fields, Fields]:
    for depth in range(1, len(step.path)):
        if _at(data, step.path[:depth]) is None:
            data = _with(data, step.path[:depth], {})
    before = _at(data, step.path)
    if before is not None:
        if admits(step.kind, before):
            return data, conflicts
        data = _without(data, step.path)
        conflicts = _with(conflicts, step.path, before)
    return (data if step.value is None else _with(data, step.path, step.value)), conflicts


def _split(data: Fields, step: Split) -> Fields:
    value = _at(data, step.path)
    spilled = step.spilled
    if value is None or not admits(step.kind, value):
        spilled = step.spilled if value is None else value
        data = _without(data, step.path)
        if step.value is not None:
            data = _with(data, step.path, step.value)
    return data if spilled is None else _put(data, step.spill, spilled)


def _gathered(data: Fields, into: Place, loose: Fields) -> Fields:
    """Put fields into an object; a name that is taken gets `_` before it."""
    if not loose:
        return data
    found = _at(data, into)
    target = dict(found) if isinstance(found, dict) else {}
    names: dict[str, str] = {}
    for name in sorted(loose, key=lambda name: len(name) - len(name.lstrip("_"))):
        free = _free(name, {**target, **dict.fromkeys(names.values())})
        names[name] = free
    target.update({names[name]: value for name, value in loose.items()})
    return _with(data, into, target)


def _free(name: str, taken: Fields) -> str:
    while name in taken:
        name = f"_{name}"
    return name


def _put(data: Fields, path: Place, value: Value) -> Fields:
    """Put a value; what a wildcard had let in there steps aside."""
    before = _at(data, path)
    if before is not None:
        parent = _at(data, path[:-1])
        assert isinstance(parent, dict)
        data = _with(data, (*path[:-1], _free(path[-1], parent)), before)
    return _with(data, path, value)


def _at(data: Value, path: Place) -> Value:
    for name in path:
        if not isinstance(data, dict):
            return None
        data = data.get(name)
    return data


def _with(data: Fields, path: Place, value: Value) -> Fields:
    name, rest = path[0], path[1:]
    if rest:
        inner = data.get(name)
        value = _with(inner if isinstance(inner, dict) else {}, rest, value)
    return {**data, name: value}


def _without(data: Fields, path: Place) -> Fields:
    name, rest = path[0], path[1:]
    if name not in data:
        return data
    if not rest:
        return {key: value for key, value in data.items() if key != name}
    inner = data[name]
    return {**data, name: _without(inner, rest)} if isinstance(inner, dict) else data


# ---------------------------------------------------------------- what an index asks


def origin(path: Sequence[str | int], steps: Sequence[Step]) -> tuple[str | int, ...] | None:
    """Return where the value at `path` stood before the steps; None when they may change it."""
    at = tuple(path)
    for step in reversed(steps):
        if isinstance(step, Move) and at[: len(step.target)] == step.target:
            at = (*step.source, *at[len(step.target) :])
            continue
        beyond = isinstance(step, MoveWildcard) and at[0] not in step.keep
        if beyond or any(_meet(at, place) for place in _touched(step)):
            return None
    return at


def _touched(step: Step) -> tuple[Place, ...]:
    match step:
        case Add(path=path) | Drop(path=path):
            return (path,)
        case Move(source=source, target=target):
            return (source, target)
        case Split(path=path, spill=spill):
            return (path, spill)
    return (step.into,)


def _meet(one: Sequence[str | int], other: Place) -> bool:
    """Return whether one place is in the other, or is where its former value steps aside."""
    aside = len(one) >= len(other) and str(one[len(other) - 1]).lstrip("_") == other[-1]
    shorter = min(len(one), len(other))
    return tuple(one[:shorter]) == other[:shorter] or (
        aside and tuple(one[: len(other) - 1]) == other[:-1]
    )


# ---------------------------------------------------------------- as a stored value


def stored_steps(steps: Iterable[Step]) -> list[Value]:
    """Return steps as a value that can be kept."""
    return [[type(step).__name__, [_plain(item) for item in _items(step)]] for step in steps]


def _items(step: Step) -> tuple[Any, ...]:
    return tuple(getattr(step, name) for name in step.__struct_fields__)


def _plain(item: Any) -> Value:
    if isinstance(item, tuple):
        return list(item)
    if isinstance(item, msgspec.Struct):
        item = msgspec.json.decode(msgspec.json.encode(item))
    found: Value = item
    return found


def steps_of(stored: Value) -> tuple[Step, ...]:
    """Return the steps that `stored_steps` wrote."""
    assert isinstance(stored, list)
    return tuple([_step(*one) for one in stored if isinstance(one, list)])


def _step(name: Any, items: Any) -> Step:
    kind = _STEPS[name]
    fields = dict(zip(kind.__struct_fields__, items, strict=True))
    for field, value in fields.items():
        if field == "kind":
            fields[field] = msgspec.convert(value, Kind)
        elif field not in ("value", "spilled"):
            fields[field] = tuple(value)
    return kind(**fields)


def is_alike(one: Sequence[Step], other: Sequence[Step]) -> bool:
    """Return whether the steps differ at most in the values that fill gaps."""
    return [_valueless(step) for step in one] == [_valueless(step) for step in other]


def _valueless(step: Step) -> Step:
    match step:
        case Add():
            return msgspec.structs.replace(step, value=None)
        case Split():
            return msgspec.structs.replace(step, value=None, spilled=None)
    return step
