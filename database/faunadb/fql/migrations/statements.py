"""The statements of a `migrations` block, parsed from a collection definition."""

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from faunadb.fql.fsl.to_definition import split_path
from faunadb.fql.syntax.parser import parse_expression
from faunadb.fql.syntax.unparse import unparse
from faunadb.model.migration_steps import FieldPath


class Statement(msgspec.Struct, frozen=True):
    """One migration statement.

    `kind` is its keyword and `paths` are its field paths in source order. `value` is the normalized
    expression of a `backfill`. `number` is the position in the block, starting at 0.
    """

    kind: str
    paths: tuple[FieldPath, ...]
    value: str | None
    number: int


def parse_statements(definition: Mapping[str, Any]) -> list[Statement]:
    """Return the migration statements of a definition that `check_collection` has accepted."""
    found = []
    for number, migration in enumerate(definition.get("migrations") or ()):
        ((kind, parts),) = migration.items()
        targets = parts.get("to", parts.get("into", []))
        texts = [parts["field"]] if "field" in parts else []
        texts += targets if isinstance(targets, list) else [targets]
        value = parts.get("value")
        text = None if value is None else unparse(parse_expression(value))
        paths = tuple([tuple(map(str, split_path(path))) for path in texts])
        found.append(Statement(kind, paths, text, number))
    return found


def unapplied(statements: Sequence[Statement], applied: Sequence[Statement]) -> Sequence[Statement]:
    """Return `statements` without their longest prefix that is a suffix of `applied`."""
    known = [_unnumbered(statement) for statement in applied]
    for count in range(len(statements), 0, -1):
        if known[-count:] == [_unnumbered(statement) for statement in statements[:count]]:
            return statements[count:]
    return statements


def _unnumbered(statement: Statement) -> Statement:
    return msgspec.structs.replace(statement, number=0)
