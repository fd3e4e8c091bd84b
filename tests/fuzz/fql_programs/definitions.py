"""Generator of queries that create or update schema documents, keys and tokens.

Most generated fields conform to their types in `system_collections.DEFINITION_TYPES`.
"""

from collections.abc import Callable, Iterable
from random import Random

from faunadb.fql.catalog.system_collections import DEFINITION_TYPES
from faunadb.fql.documents.write_plan import parsed_type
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


class DefinitionGenerator:
    """Generates writes to the system collections.

    `value` returns an expression of the named type. `function` returns the source of a function
    with the given number of parameters.
    """

    def __init__(self, rng: Random, value: Value, function: Callable[[int], str]) -> None:
        self._rng, self._value, self._function = rng, value, function

    def generate(self) -> str:
        """Return a query that creates or updates one document in a system collection."""
        rng = self._rng
        coll = rng.choice([SystemCollection.COLLECTION] * 4 + [*DEFINITION_TYPES])
        kind = parsed_type(DEFINITION_TYPES[coll])
        assert isinstance(kind, TypeObject)
        required = [field for field in kind.fields if not _is_optional(field.type)]
        chosen = rng.sample(kind.fields, rng.choice([1, 1, 2]))
        if coll == SystemCollection.COLLECTION and rng.random() < 0.6:
            return f"{rng.choice('AABCCD')}.definition.update({self._fields(chosen)})"
        fields = {field.key: field for field in [*required, *chosen]}
        return f"{SYSTEM_NAMES[coll]}.create({self._fields(fields.values())})"

    def _typed_value(self, kind: Type, key: str) -> str:  # noqa: PLR0911 - one return per type node
        """Return an expression of type `kind` for the field `key`."""
        rng = self._rng
        if rng.random() < 0.01:
            return self._value("Any")
        match kind:
            case TypeUnion(members=members):
                return self._typed_value(rng.choice(members), key)
            case TypeNullable(base=base):
                return self._typed_value(base, key)
            case TypeLiteral(value=value):
                return quoted(str(value))
            case TypeApplication(arguments=(element,)):
                items = [self._typed_value(element, key) for _ in range(rng.randrange(3))]
                return f"[{', '.join(items)}]"
            case TypeObject():
                return self._object(kind)
            case TypeName(name="String" | "Query"):
                return quoted(self._text(key))
            case TypeName(name=name):
                return self._value(name)
        raise AssertionError(f"unexpected type in a definition: {kind}")

    def _fields(self, fields: Iterable[TypeField]) -> str:
        parts = [f"{field.key}: {self._typed_value(field.type, field.key)}" for field in fields]
        return f"{{ {', '.join(parts)} }}"

    def _object(self, kind: TypeObject) -> str:
        rng = self._rng
        parts = [
            f"{field.key}: {self._typed_value(field.type, field.key)}"
            for field in kind.fields
            if not _is_optional(field.type) or rng.random() < 0.25
        ]
        if kind.wildcard is not None:
            parts += [
                f"{name}: {self._typed_value(kind.wildcard, 'any')}"
                for name in rng.sample(["n", "s", "c", "byC", "byN"], rng.randrange(3))
            ]
        return f"{{ {', '.join(parts)} }}"

    def _text(self, key: str) -> str:
        rng = self._rng
        if key in _TEXTS:
            return rng.choice(_TEXTS[key])
        if key in ("default", "value"):
            return self._value("Any")
        if key in _ARITIES or key in ("read", "create", "delete", "call", "history_read"):
            return self._function(rng.choice(_ARITIES.get(key, (1,))))
        return rng.choice(_NAMES)


def _is_optional(kind: Type) -> bool:
    return isinstance(kind, TypeUnion) and any(
        isinstance(member, TypeName) and member.name == "Null" for member in kind.members
    )


def quoted(text: str) -> str:
    """Return `text` as a single-quoted FQL string literal, which has no interpolation."""
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"
