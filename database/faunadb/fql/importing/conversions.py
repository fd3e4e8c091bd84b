"""Conversion of decoded fields to the types that the user has chosen with `--type`."""

import hashlib
import math
from typing import Any

import msgspec

from faunadb.fql.importing.messages import BatchImport, InvalidRecord, NoteKind
from faunadb.fql.importing.notations import MISSING
from faunadb.fql.importing.values import Expected, ValueDecoder
from faunadb.model.field_types import Scalar, admits
from faunadb.model.times import format_date, format_time
from faunadb.model.values import LONG_MAX, Date, Ref, Time, Uuid, Value

SCALAR_TYPES = ("String", "Number", "Int", "Long", "Double", "Boolean", "Time", "Date")
_EXPECTED = {name: Expected(Scalar(name)) for name in SCALAR_TYPES}


def referenced_collection(type_name: str) -> str | None:
    """Return `C` for `Ref<C>`, and None for any other type."""
    return type_name[4:-1] if type_name.startswith("Ref<") and type_name.endswith(">") else None


def value_text(value: Value) -> str:
    """Return a value as a CSV file would have it."""
    match value:
        case str():
            return value
        case Time():
            return format_time(value)
        case Date():
            return format_date(value)
        case Uuid():
            return value.text
        case Ref():
            return str(value.id)
        case float() if not math.isfinite(value):
            return "NaN" if math.isnan(value) else "Infinity" if value > 0 else "-Infinity"
    return msgspec.json.encode(value, enc_hook=value_text).decode()


def id_of_key(key: Value) -> int:
    """Return the document ID for a MongoDB `_id`: a whole number itself, and otherwise a hash.

    >>> id_of_key(17), id_of_key(17.0), id_of_key("17") == 17
    (17, 17, False)
    """
    if type(key) is float and key.is_integer():
        key = int(key)
    if type(key) is int and 0 <= key <= LONG_MAX:
        return key
    text = msgspec.json.encode(key, enc_hook=value_text)
    return int.from_bytes(hashlib.sha256(text).digest()[:8]) >> 1


class Conversions:
    """Applies the `types` of a batch. A path that reaches an array applies to its elements."""

    def __init__(self, batch: BatchImport, values: ValueDecoder) -> None:
        self._batch = batch
        self._values = values

    def apply(self, fields: dict[str, Value]) -> None:
        """Convert `fields` in place. Raises `InvalidRecord`."""
        for path, type_name in self._batch.types.items():
            self._within(fields, path, f".{path}", type_name)

    def _within(self, value: Any, rest: str, path: str, type_name: str) -> Any:
        if type(value) is list:
            return [self._within(item, rest, path, type_name) for item in value]
        if not rest:
            return None if value is None else self._converted(value, path, type_name)
        if type(value) is dict:
            name, _, rest = (rest, "", "") if rest in value else rest.partition(".")
            if value.get(name) is not None:
                value[name] = self._within(value[name], rest, path, type_name)
                if value[name] is None:
                    del value[name]
        return value

    def _converted(self, value: Value, path: str, type_name: str) -> Value:
        text = value_text(value)
        is_nan = type(value) is float and math.isnan(value)
        if type_name == "String" and not is_nan:
            return text
        if type(value) is float and value.is_integer():
            text = str(int(value))
        if is_nan or (type(value) is str and text.strip().lower() in MISSING):
            self._values.notes.append((NoteKind.MISSING_VALUE, path))
            return None
        if (coll := referenced_collection(type_name)) is not None:
            is_key = self._batch.has_hashed_ids and not isinstance(value, Ref)
            doc_id = str(id_of_key(value)) if is_key else text
            return self._values.tagged({"@ref": {"id": doc_id, "coll": {"@mod": coll}}}, path)
        if type_name not in _EXPECTED:
            raise InvalidRecord(f"`{path}`: {type_name[:40]!r} is not a type for a conversion")
        if type_name == "Double" or not admits(Scalar(type_name), value):
            value = self._values.cell(text, _EXPECTED[type_name], path)
        if not admits(Scalar(type_name), value):
            raise InvalidRecord(f"`{path}`: {text[:40]!r} cannot be converted to {type_name}")
        return value
