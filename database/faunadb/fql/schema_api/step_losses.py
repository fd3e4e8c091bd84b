"""The descriptions of the migration steps that erase values, or move them out of sight.

A value can pass through temporary fields on its way to a `drop`. Its description names the field in
which the user knows it.
"""

from collections.abc import Iterator

from faunadb.fql.fsl.to_definition import path_text
from faunadb.fql.migrations.lineage import Field, Lineage, Operation, Wildcard
from faunadb.model.migration_steps import Move
from faunadb.model.schema import CollectionDefinition


def describe_steps(live: CollectionDefinition, lineage: Lineage) -> Iterator[str]:
    """Describe the statements that need consent. They need not be valid.

    A move that has run before can have come back with an older file.
    """
    where = f"collection `{live.name}`"
    moved = {step for one in live.migrations for step in one.steps if isinstance(step, Move)}
    names: dict[Field, str] = {}  # The first name of each field, or that of its source.
    splits: dict[Field, Operation] = {}  # By their targets.
    added: list[str] = []
    for operation in (one for one in lineage.operations if one.operands):
        kind, paths = operation.statement.kind, operation.statement.paths
        first, *targets = [operand.field for operand in operation.operands]
        field = f"`{path_text(paths[0])}`"
        name = names.setdefault(first, field)
        if kind == "add":
            added.append(field)
        elif kind == "split":
            names |= dict.fromkeys(targets, name)
            splits |= dict.fromkeys(targets, operation)
        elif kind == "move" and Move(*paths) in moved:
            yield f"move field {field} of {where} to `{path_text(paths[1])}` once more"
        elif kind == "move_conflicts":
            fate = "erase it" if _is_dropped(first) else f"move it into {field}"
            values = f"each value of {', '.join(added)} in {where}"
            yield f"replace {values} that does not have the declared type, and {fate}"
            added = []
        elif kind == "move_wildcard":
            values = f"every undefined field of {where}"
            yield f"erase {values}" if _is_dropped(first) else f"move {values} into {field}"
        elif kind == "drop":
            for one in _with_arrivals(first, names):
                if one in splits:
                    yield _erased_by_split(splits[one], one, f"{names[one]} in {where}")
                else:
                    yield f"drop field {names[one]} from {where}"
            if name != field and operation.wildcard is not Wildcard.ABSENT and len(paths[0]) == 1:
                yield f"drop any undefined field {field} from {where}"


def _is_dropped(field: Field | None) -> bool:
    return field is not None and (field.dropped_by is not None or _is_dropped(field.parent))


def _with_arrivals(field: Field, names: dict[Field, str]) -> Iterator[Field]:
    """Yield `field` and the fields inside it that a statement has named."""
    if field in names:
        yield field
    for member in field.members.values():
        yield from _with_arrivals(member, names)


def _erased_by_split(split: Operation, dropped: Field, subject: str) -> str:
    """Describe the loss of the values that a `split` sends to its target `dropped`."""
    targets = [operand.field for operand in split.operands[1:]]
    kept = " or ".join(f"`{one.type_text}`" for one in targets[: targets.index(dropped)])
    if not kept:
        return f"erase the values of {subject}"
    fill = targets[0].fill_value
    result = "" if fill is None else f", and put `{fill}` in its place"
    return f"erase each whole value of {subject} that does not have the type {kept}{result}"
