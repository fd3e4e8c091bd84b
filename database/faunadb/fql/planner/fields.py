"""The field paths for which an index holds exactly the value that a query would read.

An index and a query can disagree about a path. A query follows `.author.name` through a reference,
and an index does not. An index holds null for a computed field that fails or reads a document.
`.tags.includes("a")` also finds substrings if the field is a string. The planner therefore uses
stored fields only, and relies on the declared type of a field for anything inside it.
"""

from collections.abc import Iterator

from faunadb.cache import code_bytes, memoized
from faunadb.fql.runtime.documents import SPECIAL_FIELDS
from faunadb.fql.syntax.nodes import (
    Type,
    TypeApplication,
    TypeName,
    TypeNullable,
    TypeObject,
    TypeUnion,
)
from faunadb.fql.syntax.parser import parse_type
from faunadb.fql.syntax.simple import FieldPath
from faunadb.model.schema import CollectionDefinition

_ANY = TypeName("Any", (0, 0))
_NULL = TypeName("Null", (0, 0))
_parsed = memoized(code_bytes)(parse_type)


class Fields:
    """The fields of a collection. Unless `are_typed`, documents may predate the declared types."""

    __slots__ = ("_are_typed", "_coll")

    def __init__(self, coll: CollectionDefinition, *, are_typed: bool) -> None:
        self._coll, self._are_typed = coll, are_typed

    def is_stored(self, path: FieldPath, *, may_fail: bool = True) -> bool:
        """Return whether `path` is `ts` or stays within the stored fields of a document.

        With `may_fail`, it may lead through null, which is an error in a query.
        """
        names = path.names
        if not names or names[0] in SPECIAL_FIELDS or names[0] in self._coll.computed_field_names:
            return names == ("ts",)
        for depth in range(1, len(names)):
            allows_null = may_fail or depth in path.optional
            for kind in self._types(names[:depth]):
                if not (isinstance(kind, TypeObject) or (allows_null and _is_null(kind))):
                    return False
        return True

    def is_array(self, path: FieldPath) -> bool:
        """Return whether the declared type of `path` allows only arrays and null."""
        return all(_is_array(kind) or _is_null(kind) for kind in self._types(path.names))

    def is_flat_array(self, path: FieldPath) -> bool:
        """Return whether `path` is an array whose declared elements cannot be arrays."""
        return self.is_array(path) and all(
            _is_scalar(element)
            for kind in self._types(path.names)
            if isinstance(kind, TypeApplication)
            for element in _alternatives(kind.arguments[0])
        )

    def _types(self, names: tuple[str, ...]) -> list[Type]:
        """Return the alternatives of the declared type of a path."""
        declared = [one for one in self._coll.fields if one.name == names[0] and self._are_typed]
        kinds = [*_alternatives(_parsed(declared[0].signature) if declared else _ANY)]
        for name in names[1:]:
            kinds = [one for kind in kinds for one in _alternatives(_member(kind, name))]
        return kinds


def _member(kind: Type, name: str) -> Type:
    if isinstance(kind, TypeObject):
        return next((field.type for field in kind.fields if field.key == name), _ANY)
    return kind if _is_null(kind) else _ANY


def _alternatives(kind: Type) -> Iterator[Type]:
    match kind:
        case TypeUnion(members=members):
            for member in members:
                yield from _alternatives(member)
        case TypeNullable(base=base):
            yield _NULL
            yield from _alternatives(base)
        case _:
            yield kind


def _is_null(kind: Type) -> bool:
    return isinstance(kind, TypeName) and kind.name == "Null"


def _is_array(kind: Type) -> bool:
    return isinstance(kind, TypeApplication) and kind.name == "Array"


def _is_scalar(kind: Type) -> bool:
    if isinstance(kind, TypeApplication):
        return kind.name == "Ref"
    return isinstance(kind, TypeName) and kind.name not in ("Any", "Array")
