"""The application of types to the fields of a record.

A field's type is the one from `--type`, or else the declared one, or else the one that the command
has guessed for a CSV column. This module finds the values that lack their type, and `scalars.py`
converts them.
"""

import math
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.documents.write_plan import parsed_type
from faunadb.fql.importing.expected import UNDECLARED, Expected, item_types
from faunadb.fql.importing.messages import (
    BatchImport,
    CollectionShape,
    InvalidRecord,
    Notation,
    NoteKind,
)
from faunadb.fql.importing.notations import MISSING, TimeReader
from faunadb.fql.importing.scalars import (
    ScalarReader,
    Spelled,
    decode_json,
    id_of_key,
    value_text,
)
from faunadb.fql.runtime.documents import SYSTEM_BY_NAME
from faunadb.fql.runtime.type_conversion import to_field_type
from faunadb.model.exact_numbers import with_exact_numbers
from faunadb.model.field_types import ReferenceTo, Scalar, admits
from faunadb.model.values import Date, Ref, Time, Value

SCALAR_TYPES = ("String", "Number", "Int", "Long", "Double", "Boolean", "Time", "Date")
PATH_CHARACTERS_MAX = 200  # Each nested value copies its parent's path.
QUOTED_CHARACTERS_MAX = 64
_WITH_TEXT = frozenset({bool, int, float, Spelled, Time, Date})  # the kinds that a schema converts


def referenced_collection(type_name: str) -> str | None:
    """Return `C` for `Ref<C>`, and None for any other type."""
    return type_name[4:-1] if type_name.startswith("Ref<") and type_name.endswith(">") else None


def declared_types(
    shape: CollectionShape, collections: Mapping[str, CollectionShape]
) -> dict[str, Expected]:
    """Return the types of the fields that a collection defines."""

    def resolve(name: str) -> int:
        found = collections.get(name) or collections.get(name.removeprefix("Null"))
        return SYSTEM_BY_NAME.get(name, 0) if found is None else found.id

    return {
        name: Expected(to_field_type(resolve, parsed_type(text)))
        for name, text in shape.fields.items()
    }


def chosen_types(
    types: Mapping[str, str], collections: Mapping[str, CollectionShape]
) -> Iterator[tuple[str, Expected]]:
    """Yield the types of `--type` by path. Raises `QueryError` for an unknown one."""
    for path, name in types.items():
        if (shape := collections.get(referenced_collection(name) or "")) is not None:
            yield path, Expected(ReferenceTo(shape.id))
        elif name in SCALAR_TYPES:
            yield path, Expected(Scalar(name))
        else:
            raise QueryError("invalid_request", f"{name[:80]!r} is not a type for a conversion.")


class Conversions:
    """Converts the records of one batch in place, and appends to `notes`.

    Its methods raise `InvalidRecord`. A value that stands for a missing one is removed.
    """

    def __init__(
        self,
        batch: BatchImport,
        declared: Mapping[str, Expected],
        collections: Mapping[str, CollectionShape],
        notes: list[tuple[NoteKind, str]],
    ) -> None:
        self._batch = batch
        self._notes = notes
        self._names = {shape.id: name for name, shape in collections.items()}
        self._readers: dict[tuple[Expected, Notation], ScalarReader] = {}
        self._chosen = dict(chosen_types(batch.types, collections))
        guessed = {name: Expected(Scalar(kind)) for name, kind in batch.columns.items()}
        self._containers = [
            name
            for name, each in declared.items()
            if (each.arrays or each.objects or each.collections) and not each.has_strings
        ]
        # The path, the type, its reader unless strings stay as they are, and the note on a guess
        self._fields = {
            name: (
                path := f".{name}",
                each,
                None if each.has_strings else self._reader(each, self._notation(path)).read,
                None if name in declared else f"{path} as {batch.columns[name]}",
            )
            for name, each in {**guessed, **declared}.items()
            if name not in self._chosen
        }

    def _notation(self, path: str) -> Notation:
        return self._batch.notations.get(path[1:], self._batch.notation)

    def _reader(self, expected: Expected, notation: Notation) -> ScalarReader:
        if (reader := self._readers.get((expected, notation))) is None:
            times = TimeReader(self._batch.time_zone, self._batch.time_format, notation.date_order)
            reader = ScalarReader(expected, notation.decimal, times)
            self._readers[expected, notation] = reader
        return reader

    def convert_row(self, fields: dict[str, Any]) -> None:
        """Give the fields of a plain row their types."""
        for name in self._containers:
            if type(text := fields.get(name)) is str and text.lstrip()[:1] in ("[", "{"):
                with suppress(msgspec.DecodeError):
                    fields[name] = decode_json(text)
        if self._chosen:
            self.apply_chosen(fields)
        for name, (path, expected, read, guess) in self._fields.items():
            if (given := fields.get(name)) is None:
                continue
            if type(given) is not str:
                value = self._converted(given, expected, path)
            elif read is None:
                continue
            elif (value := read(given)) is None:  # Only an unusual text takes the longer way.
                value = self._converted(given, expected, path)
            if value is None:
                del fields[name]
                continue
            fields[name] = value
            if guess:
                self._notes.append((NoteKind.GUESSED_TYPE, guess))

    def convert_document(self, fields: dict[str, Any]) -> None:
        """Give the fields of another database's document their declared types, where possible."""
        for name, (path, expected, _, _) in self._fields.items():
            if name in fields:
                with suppress(InvalidRecord):  # The document is imported, with a note.
                    self._replace(fields, name, self._converted(fields[name], expected, path))

    def apply_chosen(self, fields: dict[str, Any]) -> None:
        """Apply the types of `--type`. A path that reaches an array applies to its elements."""
        for path, expected in self._chosen.items():
            self._within(fields, path, f".{path}", expected)

    def _within(self, value: Any, rest: str, path: str, expected: Expected) -> Any:
        if type(value) is list:
            return [self._within(item, rest, path, expected) for item in value]
        if not rest:
            return None if value is None else self._forced(value, expected, path)
        if type(value) is dict:
            name, _, rest = (rest, "", "") if rest in value else rest.partition(".")
            if value.get(name) is not None:
                self._replace(value, name, self._within(value[name], rest, path, expected))
        return value

    @staticmethod
    def _replace(fields: dict[str, Any], name: str, value: Value) -> None:
        if value is None:
            del fields[name]
        else:
            fields[name] = value

    def _forced(self, value: Any, expected: Expected, path: str) -> Any:
        """Convert for `--type`, which also replaces NaN, references and objects."""
        if type(value) is float and math.isnan(value):
            self._notes.append((NoteKind.MISSING_VALUE, path))
            return None
        if expected.collections and type(value) is dict and value.keys() == {"id", "coll"}:
            value = value["id"]
        if expected.collections and isinstance(value, Ref):
            return Ref(min(expected.collections), value.id)
        is_text = expected.has_strings or isinstance(value, Ref)
        return self._converted(value_text(value) if is_text else value, expected, path)

    def _converted(self, value: Any, expected: Expected, path: str) -> Any:
        """Return `value` with the type, or None for a missing one."""
        kind = type(value)
        if value is None or expected.is_any or admits(expected.type, value):
            return value
        if (
            kind in (int, float)
            and (exact := with_exact_numbers(expected.type, value)) is not value
        ):
            return exact
        is_missing = kind is str and value.strip().lower() in MISSING
        if self._batch.has_hashed_ids and len(expected.collections) == 1:
            if kind not in (Ref, list) and not is_missing:
                return Ref(min(expected.collections), id_of_key(value))
        elif kind is dict and expected.collections and not expected.objects:
            return value  # It may be a reference in the simple format.
        if kind is list and expected.arrays:
            return self._container(value, expected.arrays, path)
        if kind is dict and expected.objects:
            return self._container(value, expected.objects, path)
        text = value_text(value)
        reader = self._reader(expected, self._notation(path) if kind is str else Notation())
        if kind is str or (kind in _WITH_TEXT and "Bytes" not in expected.scalars):
            if (result := reader.read(text.strip())) is not None:
                return result
            if expected.has_strings:
                return text
        if is_missing:
            self._notes.append((NoteKind.MISSING_VALUE, path))
            return None
        quoted = repr(text[:QUOTED_CHARACTERS_MAX]) + "..." * (len(text) > QUOTED_CHARACTERS_MAX)
        raise InvalidRecord(
            f"`{path}`: {quoted} cannot be converted to {self._type_text(expected)}. "
            + reader.remedy(text.strip())
        )

    def _container(self, value: Any, choices: list[Any], path: str) -> Any:
        """Convert to the first member of a union that admits the result."""
        path = path[:PATH_CHARACTERS_MAX]
        convert = self._array if type(value) is list else self._object
        if len(choices) == 1:
            return convert(value, path, *choices[0][1:])
        count = len(self._notes)
        for field_type, *arguments in choices:
            with suppress(InvalidRecord):
                if admits(field_type, result := convert(value, path, *arguments)):
                    return result
            del self._notes[count:]
        return value

    def _array(self, items: list[Any], path: str, types: list[Expected]) -> list[Any]:
        pairs = zip(items, item_types(types, len(items)), strict=True)
        return [self._converted(item, each, f"{path}[]") for item, each in pairs]

    def _object(
        self, fields: dict[str, Any], path: str, members: dict[str, Expected], rest: Expected | None
    ) -> dict[str, Any]:
        converted = (
            (name, self._converted(item, members.get(name, rest or UNDECLARED), f"{path}.{name}"))
            for name, item in fields.items()
        )
        return {name: item for name, item in converted if item is not None}

    def _type_text(self, expected: Expected) -> str:
        names = [
            *sorted(expected.scalars - {"Null"}),
            *sorted(map(repr, expected.literals)),
            *sorted(f"Ref<{self._names.get(coll, '...')}>" for coll in expected.collections),
            *["Array"] * bool(expected.arrays),
            *["Object"] * bool(expected.objects),
        ]
        return " | ".join(names)[: 2 * QUOTED_CHARACTERS_MAX] or "Null"
