"""Definitions and secrets that mostly hold what their types say (`models.DEFINITION_TYPES`)."""

from collections.abc import Callable, Iterable
from random import Random

from faunadb.fql.catalog.system_collections import DEFINITION_TYPES
from faunadb.fql.documents.field_types import parsed_type
from faunadb.fql.runtime.authorization import SYSTEM_NAMES
from faunadb.fql.syntax.nodes import (
    Type,
    TypeApplication,
    TypeField,
    TypeLiteral,
    TypeName,
    TypeNullable,
    TypeObject,
    TypeUnion,
)
from faunadb.model.schema import SystemCollection

_FIELDS = ("n", "s", ".list", ".deep.a[0].b", "c", "other", "ts", "id", "at", "ttl", ".data.n", "x")
_NAMES = ("A", "B", "C", "D", "E", "D", "E", "Bees", "same", "some", "none", "Math", "a b", "x")
_TYPES = (
    *("Int", "String", "Any", "Number?", "Array<Int>", "{ a: Int, *: Any }", "Ref<A>", "1 | true"),
    *("[Int, String]", "Time", "Date | Null", "Bytes", "None", "(A) => B"),
)
_TEXTS: dict[str, tuple[str, ...]] = {
    "signature": _TYPES,
    "wildcard": ("Any", "Int", "None"),
    "field": _FIELDS,
    "into": _FIELDS,
    "to": _FIELDS,
    "unique": _FIELDS,
    "role": ("admin", "server", "client", "some", "none"),
    "status": ("active", "complete", "building"),
}
_ARITIES = {"body": (1, 1, 0, 2), "write": (2, 1), "predicate": (1,)}
Value = Callable[[str], str]


class Definitions:
    """`value` gives an expression of a type, `function` the text of one with so many parameters."""

    def __init__(self, chance: Random, value: Value, function: Callable[[int], str]) -> None:
        self._chance, self._value, self._function = chance, value, function

    def write(self) -> str:
        """Return a query that creates or changes one."""
        chance = self._chance
        coll = chance.choice([SystemCollection.COLLECTION] * 4 + [*DEFINITION_TYPES])
        kind = parsed_type(DEFINITION_TYPES[coll])
        assert isinstance(kind, TypeObject)
        needed = [field for field in kind.fields if not _may_miss(field.type)]
        chosen = chance.sample(kind.fields, chance.choice([1, 1, 2]))
        if coll == SystemCollection.COLLECTION and chance.random() < 0.6:
            return f"{chance.choice('AABCCD')}.definition.update({self._fields(chosen)})"
        fields = {field.key: field for field in [*needed, *chosen]}
        return f"{SYSTEM_NAMES[coll]}.create({self._fields(fields.values())})"

    def _typed(self, kind: Type, key: str) -> str:  # noqa: PLR0911 - one for each kind of type
        """Return an expression for a field `key` of this type."""
        chance = self._chance
        if chance.random() < 0.01:
            return self._value("Any")
        match kind:
            case TypeUnion(members=members):
                return self._typed(chance.choice(members), key)
            case TypeNullable(base=base):
                return self._typed(base, key)
            case TypeLiteral(value=value):
                return quoted(str(value))
            case TypeApplication(arguments=(element,)):
                return (
                    f"[{', '.join(self._typed(element, key) for _ in range(chance.randrange(3)))}]"
                )
            case TypeObject():
                return self._object(kind)
            case TypeName(name="String" | "Query"):
                return quoted(self._text(key))
            case TypeName(name=name):
                return self._value(name)
        raise AssertionError(f"no definition has a {kind}")

    def _fields(self, fields: Iterable[TypeField]) -> str:
        parts = [f"{field.key}: {self._typed(field.type, field.key)}" for field in fields]
        return f"{{ {', '.join(parts)} }}"

    def _object(self, kind: TypeObject) -> str:
        chance = self._chance
        parts = [
            f"{field.key}: {self._typed(field.type, field.key)}"
            for field in kind.fields
            if not _may_miss(field.type) or chance.random() < 0.25
        ]
        if kind.wildcard is not None:
            parts += [
                f"{name}: {self._typed(kind.wildcard, 'any')}"
                for name in chance.sample(["n", "s", "c", "byC", "byN"], chance.randrange(3))
            ]
        return f"{{ {', '.join(parts)} }}"

    def _text(self, key: str) -> str:
        chance = self._chance
        if key in _TEXTS:
            return chance.choice(_TEXTS[key])
        if key in ("default", "value"):
            return self._value("Any")
        if key in _ARITIES or key in ("read", "create", "delete", "call", "history_read"):
            return self._function(chance.choice(_ARITIES.get(key, (1,))))
        return chance.choice(_NAMES)


def _may_miss(kind: Type) -> bool:
    return isinstance(kind, TypeUnion) and any(
        isinstance(member, TypeName) and member.name == "Null" for member in kind.members
    )


def quoted(text: str) -> str:
    """Write text as a string of the language without interpolation."""
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"
