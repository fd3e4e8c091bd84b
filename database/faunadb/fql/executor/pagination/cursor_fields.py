"""The check that a cursor or an event source reads no field that a schema change has taken away.

A token keeps its code, and even past versions are read in the new shape, so the code would find
null there. The check sees only the code. It therefore also refuses a token that merely may read
such a field, because it computes a name or does not show whose field it reads.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from faunadb.cache import code_bytes, memoized
from faunadb.errors import QueryError
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.syntax.field_reads import FieldRead, field_reads
from faunadb.fql.syntax.parser import parse_closure
from faunadb.model.migration_steps import (
    Add,
    Drop,
    Move,
    MoveConflicts,
    MoveWildcard,
    Split,
    Step,
    affected_paths,
)
from faunadb.model.schema import SPECIAL_FIELDS, CollectionDefinition
from faunadb.model.value_codec import encode_value

CODE_CHARS_PER_STEP = 16
_VERBS = {Move: "moved", Drop: "dropped", Split: "split"}
_Path = tuple[str | int, ...]


class OutdatedCursor(QueryError):
    """A schema change has invalidated a token. `change` is a sentence that describes it."""

    def __init__(self, change: str) -> None:
        message = f"The cursor is no longer valid. {change} Request the first page again."
        super().__init__("invalid_cursor", message)
        self.change = change


class TokenFunction(NamedTuple):
    """A function in a token. If it `gets_documents`, they are of the token's collections."""

    text: str
    captured: dict[str, Any]
    gets_documents: bool


class TokenCode(NamedTuple):
    """The functions of a token, and the collections of its sets and documents."""

    functions: list[TokenFunction]
    collections: set[int]


@dataclass
class _Names:
    """The fields that a token's functions read."""

    own: set[str] = field(default_factory=set)  # of the documents of its collections
    others: set[str] = field(default_factory=set)  # may be secret strings, which no message shows
    has_computed: bool = False

    def includes(self, name: str | int, *, is_own: bool) -> bool:
        """Return whether they may read `name` in a collection, which `is_own` if it is theirs."""
        return name in self.others or (is_own and name in self.own)


def check_migrations(rt: Runtime, issued_us: int, code: TokenCode, watched: list[_Path]) -> None:
    """Raise `OutdatedCursor` if a migration after `issued_us` took away a field of a token.

    Code can follow references, so any name but an argument's is compared with every collection.
    """
    names = _names(rt, code)
    rt.charge(len(rt.schema.collections) >> 3)
    for coll in rt.schema.collections.values():
        is_own = coll.id in code.collections
        own_watched = watched if is_own else []
        roots = names.own | {str(path[0]) for path in watched} if is_own else set()
        steps = [step for one in coll.migrations if one.before_us > issued_us for step in one.steps]
        for step in steps:
            rt.charge(1 + len(own_watched) + ((len(roots) + len(names.others)) >> 3))
            match step:
                case Move(source=path) | Drop(path=path) | Split(path=path):
                    verb = _VERBS[type(step)]
                    is_watched = any(path[: len(w)] == w[: len(path)] for w in own_watched)
                    if is_watched or names.includes(path[-1], is_own=is_own):
                        raise _taken("uses", coll, path, verb)
                    if names.has_computed:
                        raise _taken("computes a name, which may be", coll, path, verb)
                case MoveWildcard(keep=keep):
                    kept = {*keep, *SPECIAL_FIELDS, *coll.computed_field_names}
                    if moved := roots - kept:
                        raise _taken("uses", coll, (min(moved),), "moved")
                    if names.has_computed or names.others - kept:
                        raise OutdatedCursor(
                            f"It may use a field of `{coll.name}` that `move_wildcard` has moved."
                        )


def check_sort_fields(rt: Runtime, issued_us: int, code: TokenCode) -> None:
    """Raise `OutdatedCursor` if a later migration changed a key or a filter's field in `code`."""
    check_migrations(rt, issued_us, code, [])
    names = _names(rt, code)
    for coll in rt.schema.collections.values():
        is_own = coll.id in code.collections
        steps = [step for one in coll.migrations if one.before_us > issued_us for step in one.steps]
        if not any(isinstance(step, MoveConflicts | MoveWildcard) for step in steps):
            # Without a wildcard, a new field had no values that it could displace.
            steps = [step for step in steps if not _adds_nothing(rt, issued_us, coll.id, step)]
        for path in (path for step in steps for path in affected_paths(step)):
            if names.has_computed or any(names.includes(name, is_own=is_own) for name in path):
                raise _taken("may be sorted or filtered by", coll, path, "filled")


def _adds_nothing(rt: Runtime, issued_us: int, coll: int, step: Step) -> bool:
    """Return whether `step` adds a field without a value, and surely creates no object for it."""
    match step:
        case Add(path=(_,), value=None):
            return True
        case Add(path=(parent, _), value=None):
            then = rt.view.with_schema_at(issued_us).schema
            rt.charge(then.size_bytes >> 8)
            before = then.collections.get(coll)
            return before is not None and any(each.name == parent for each in before.fields)
    return False


def _taken(use: str, coll: CollectionDefinition, path: _Path, verb: str) -> OutdatedCursor:
    name = "".join(f".{part}" for part in path)
    return OutdatedCursor(
        f"It {use} the field `{name}` of `{coll.name}`, which a later migration {verb}."
    )


def computed_fields_in(rt: Runtime, tree: Any) -> list[tuple[int, str]]:
    """Return the collection and the name of each computed field that an encoded set may name."""
    if not (computed := rt.schema.computed_fields):
        return []
    encoded = encode_value(tree)
    rt.charge(len(computed) * (64 + len(encoded)) >> 10)
    if computes_name(tree):
        return computed
    return [(coll, name) for coll, name in computed if name.encode() in encoded]


def encoded_parts(tree: list[Any]) -> Iterator[list[Any]]:
    """Yield an encoded value and every value in it, except the plain ones such as strings."""
    pending = [tree]
    while pending:
        yield (part := pending.pop())
        pending += (item for item in items_of(part) if type(item) is list)


def items_of(part: list[Any]) -> list[Any]:
    """Return the values directly in an encoded value, without its tag and its settings."""
    match part:
        case ["f", _, _, list(items), _] | ["[", *items]:
            return items
        case ["{", dict(fields)]:
            return list(fields.values())
        case ["r", *_]:  # The values of a bound have no tags.
            return []
    return [item for item in part if type(item) is list]


def computes_name(tree: list[Any]) -> bool:
    """Return whether a lambda in an encoded value may read a field whose name is not in it."""
    for part in encoded_parts(tree):
        match part:
            case ["f", str(text), list(captures), list(values), _]:
                captured = dict(zip(captures, values, strict=True))
                holders = {read.name_holder for read in _reads_in(text) if read.name is None}
                if not all(each in captured and _is_literal(captured[each]) for each in holders):
                    return True
    return False


def _is_literal(value: Any) -> bool:
    return type(value) is not list or all(part[0] in ("[", "{") for part in encoded_parts(value))


def check_computed_fields(
    rt: Runtime, code: TokenCode, computed: list[Any], watched: list[_Path]
) -> None:
    """Raise `OutdatedCursor` if a token names a computed field that is gone, and would be null."""
    rt.charge(len(computed))
    for number, name in computed:
        coll = rt.schema.collections.get(number)
        if coll and name not in coll.computed_field_names:
            names = _names(rt, code)
            names.own.update(str(path[0]) for path in watched)
            if names.includes(name, is_own=number in code.collections) or names.has_computed:
                subject = f"the computed field `.{name}` of `{coll.name}`"
                raise OutdatedCursor(f"It uses {subject}, which no longer exists.")


def _names(rt: Runtime, code: TokenCode) -> _Names:
    names = _Names()
    for text, captured, gets_documents in code.functions:
        rt.charge(len(text) // CODE_CHARS_PER_STEP)
        for read in _reads_in(text):
            name = read.name or captured.get(read.name_variable or "")
            if type(captured.get(read.variable or "")) in (dict, list) or type(name) is int:
                continue  # No migration changes a captured value or the positions in an array.
            if type(name) is not str:
                names.has_computed = True
            elif read.name and read.is_of_argument and gets_documents:
                names.own.add(name)
            else:
                names.others.add(name)
    return names


@memoized(code_bytes)
def _reads_in(text: str) -> frozenset[FieldRead]:
    return field_reads(parse_closure(text))
