"""Conversion of one line of an import to a document, without access to the database.

The format of an exported document is recognized by its `coll`:

    {"@mod": "C"}   tagged
    "C"             simple
    {"name": "C"}   written by a script with the JavaScript driver

`faunadb import --dry-run` runs this module on the client.
"""

import math
from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.auth.passwords import unusable_hash_reason
from faunadb.fql.documents.type_conversion import to_field_type
from faunadb.fql.documents.write_plan import parsed_type
from faunadb.fql.importing.conversions import Conversions
from faunadb.fql.importing.messages import (
    CREDENTIALS,
    BatchImport,
    CollectionShape,
    InvalidRecord,
    NoteKind,
)
from faunadb.fql.importing.notations import MISSING, TimeReader
from faunadb.fql.importing.values import (
    DELETED_COLLECTION_ID,
    UNDECLARED,
    Expected,
    ValueDecoder,
    decode_json,
    parse_id,
)
from faunadb.fql.runtime.documents import SYSTEM_BY_NAME
from faunadb.model.field_types import ANY, ObjectOf, Scalar, admits
from faunadb.model.schema import USER_COLLECTION_MIN
from faunadb.model.times import parse_time
from faunadb.model.values import LONG_MAX, LONG_MIN, Fields, Ref, Time


class Record(msgspec.Struct, frozen=True, gc=False):
    """A document to write. A row that is not exported has no `ts_us`, and perhaps no `id`."""

    id: int | None
    fields: Fields
    ttl: Time | None
    ts_us: int | None
    is_exported: bool


def exported_collection(json: object) -> str | None:
    """Return the collection that an exported document names, or None for any other value."""
    match _unwrapped(json):
        case {"id": _, "coll": str(name) | {"@mod": str(name)} | {"name": str(name)}}:
            return name
    return None


def exported_id(line: bytes) -> int | None:
    """Return the ID of the document on a line, or None if that cannot be read."""
    try:
        json = _unwrapped(decode_json(line))
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        return None
    return parse_id(json.get("id")) if type(json) is dict else None


def _unwrapped(json: Any) -> Any:
    """Remove the tags that enclose a whole document. `@object` marks a field that begins with @."""
    for tag in ("@doc", "@object"):
        if type(json) is dict and len(json) == 1 and tag in json:
            json = json[tag]
    return json


class RecordDecoder:
    """Decodes the lines of one batch. `values` holds the notes about the latest line."""

    def __init__(
        self,
        batch: BatchImport,
        collections: Mapping[str, CollectionShape],
        find_definition: Callable[[int, str], int | None],
    ) -> None:
        self._batch = batch
        self._collections = collections
        self._is_credential = batch.collection == CREDENTIALS
        self._shape = CollectionShape(0) if self._is_credential else collections[batch.collection]
        types = {
            name: to_field_type(self._resolve, parsed_type(text))
            for name, text in self._shape.fields.items()
        }
        self._type = ObjectOf(types, ANY if self._shape.is_open else None)
        self._members = {name: Expected(field_type) for name, field_type in types.items()}
        self._columns = {name: Expected(Scalar(text)) for name, text in batch.columns.items()}
        self._rejected_ids = {
            collections[name].id: ids
            for name, ids in batch.rejected_documents.items()
            if name in collections
        }
        try:
            times = TimeReader(batch.time_zone, batch.time_format)
        except ValueError as error:
            message = f"On the server, {error}. Pass an older name of the same zone."
            raise QueryError("invalid_request", message) from None
        self.values = ValueDecoder(collections, find_definition, times)
        self._conversions = Conversions(batch, self.values)

    def _resolve(self, name: str) -> int:
        for candidate in (name, name.removeprefix("Null")):
            if candidate in self._collections:
                return self._collections[candidate].id
        return SYSTEM_BY_NAME.get(name, 0)

    def decode(self, line: bytes) -> Record:
        """Return the document on a line. Raises `InvalidRecord`."""
        self.values.notes.clear()
        try:
            json = decode_json(line)
            if type(json) is not dict:
                raise InvalidRecord("the record is not a JSON object")
            origin = self._batch.origin
            is_exported = (
                origin in ("json", "tagged") and "ts" in json and exported_collection(json)
            )
            if origin in ("snapshot", "query") or is_exported:
                return self._exported(json if len(json) > 1 else _unwrapped(json))
            record = self._row(json)
            self._conversions.apply(record.fields)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise InvalidRecord(f"invalid JSON: {error}") from None
        except RecursionError:
            raise InvalidRecord("the record is nested too deeply") from None
        return record

    def _exported(self, json: Any) -> Record:
        coll = json.pop("coll", None) if type(json) is dict else None
        is_tagged = type(coll) is dict and "@mod" in coll
        self.values.is_script = type(coll) is dict and not is_tagged
        name = coll.get("@mod" if is_tagged else "name") if type(coll) is dict else coll
        if name != self._batch.collection:
            self._check_collection(name)
        doc_id = parse_id(json.pop("id", None))
        if doc_id is None:
            raise InvalidRecord("`id` is missing or is not a document ID")
        ts_us = None if (ts := _metadata_time(json, "ts")) is None else ts.micros
        ttl = _metadata_time(json, "ttl") if "ttl" in json else None
        if ts_us is not None and not LONG_MIN <= ts_us <= LONG_MAX:
            raise InvalidRecord("`ts` is out of range")
        if self._shape.computed and (self.values.is_script or self._batch.origin != "snapshot"):
            self._drop_computed(json)
        if self._is_credential:
            fields = self._credential(json, is_tagged=is_tagged)
        elif is_tagged:
            fields = self.values.tagged_fields(_with_own_fields(json), "")
        else:
            fields = self._untagged(_with_own_fields(json))
        self._conversions.apply(fields)
        if self._members and not admits(self._type, fields):
            wrong = self._wrong_fields(fields)
            self.values.notes += [(NoteKind.WRONG_TYPE, f".{name}") for name in wrong]
        return Record(doc_id, fields, ttl, ts_us, is_exported=True)

    def _untagged(self, json: dict[str, Any]) -> Fields:
        return self.values.untagged_fields(json, self._members, UNDECLARED, "")

    def _check_collection(self, name: object) -> None:
        if type(name) is not str:
            raise InvalidRecord("`coll` is missing, so this is not an exported document")
        is_alias = self._collections.get(name) == self._shape
        if not is_alias and not (self._is_credential and name == "Credentials"):
            raise InvalidRecord(
                f"the document belongs to {name[:80]!r}, but the file holds the collection "
                f"{self._batch.collection!r}"
            )

    def _drop_computed(self, json: dict[str, Any]) -> None:
        for name in sorted(self._shape.computed):
            if json.pop(name, None) is not None:
                self.values.notes.append((NoteKind.COMPUTED_DROPPED, f".{name}"))

    def check_given_fields(self, fields: Fields) -> None:
        """Raise `InvalidRecord` for a field of the wrong type. A missing one may have a default."""
        for name in self._wrong_fields(fields):
            if name in fields:
                raise InvalidRecord(f"{name}: the value does not have the declared type")

    def _wrong_fields(self, fields: Fields) -> list[str]:
        declared = self._type.fields
        wrong = [name for name, each in declared.items() if not admits(each, fields.get(name))]
        if not self._shape.is_open:
            wrong += [name for name in fields if name not in declared]
        return wrong

    def _credential(self, json: dict[str, Any], *, is_tagged: bool) -> Fields:
        fields = self.values.tagged_fields(json, "") if is_tagged else self._untagged(json)
        self.values.notes[:] = [note for note in self.values.notes if note[1] != ".document"]
        owner = fields.get("document")
        if not isinstance(owner, Ref) or owner.coll < USER_COLLECTION_MIN:
            raise InvalidRecord("`document` is not a reference into a user-defined collection")
        if owner.id in self._rejected_ids.get(owner.coll, ()):
            raise InvalidRecord("its document was rejected, and another one may have that ID")
        if owner.coll == DELETED_COLLECTION_ID:
            self.values.notes.append((NoteKind.DELETED_COLLECTION, ".document"))
        if unknown := sorted(fields.keys() - {"document", "data", "hashed_password"}):
            raise InvalidRecord(f"a credential cannot have the field `{unknown[0][:80]}`")
        if type(fields.get("data", {})) is not dict:
            raise InvalidRecord("`data` is not an object")
        if (stored := fields.pop("hashed_password", None)) is not None:
            if reason := unusable_hash_reason(stored):
                raise InvalidRecord(f"`hashed_password` {reason}")
            fields["password_hash"] = stored
        return fields

    def _row(self, json: dict[str, Any]) -> Record:
        if self._is_credential:
            raise InvalidRecord("only exported credentials can be imported")
        self.values.is_script = False
        given = json.get("id")
        doc_id = parse_id(given)
        if doc_id is not None and str(doc_id) == str(given):
            del json["id"]
        elif given not in (None, ""):
            doc_id = None
            self.values.notes.append((NoteKind.NOT_METADATA, "id"))
        given = json.get("ttl")
        ttl = parse_time(given) if type(given) is str else None
        if ttl is not None:
            del json["ttl"]
        elif given not in (None, ""):
            self.values.notes.append((NoteKind.NOT_METADATA, "ttl"))
        if self._batch.origin == "csv":
            return Record(doc_id, self._cells(json), ttl, None, is_exported=False)
        nulls = {name: None for name, value in json.items() if value is None}
        is_tagged = self._batch.origin == "tagged"
        fields = self.values.tagged_fields(json, "") if is_tagged else self._untagged(json)
        return Record(doc_id, fields | nulls, ttl, None, is_exported=False)

    def _cells(self, json: dict[str, Any]) -> Fields:
        fields: Fields = {}
        for name, text in json.items():
            if type(text) is not str:
                raise InvalidRecord("the cells of a CSV row must be strings")
            if not text and not self._requires_string(name):
                continue
            if text and self._is_missing(name, text):
                self.values.notes.append((NoteKind.MISSING_VALUE, f".{name}"))
                continue
            expected = self._members.get(name) or self._columns.get(name, UNDECLARED)
            if expected is self._columns.get(name):
                guess = f".{name} as {self._batch.columns[name]}"
                self.values.notes.append((NoteKind.GUESSED_TYPE, guess))
            fields[name] = self.values.cell(text, expected, f".{name}")
        return fields

    def _is_missing(self, name: str, text: str) -> bool:
        """Return whether a cell such as "NA" stands for a missing value in its column."""
        if text in self._batch.missing:
            return True
        if text.strip().lower() not in MISSING:
            return False
        if (declared := self._type.fields.get(name)) is None:
            return name in self._columns
        return not admits(declared, text) and not (text == "NaN" and admits(declared, math.nan))

    def _requires_string(self, name: str) -> bool:
        """Return whether an empty cell is an empty string, as opposed to a missing field."""
        declared = self._type.fields.get(name)
        return declared is not None and admits(declared, "") and not admits(declared, None)


def _metadata_time(json: dict[str, Any], name: str) -> Time | None:
    """Remove `ts` or `ttl` from a record and return it, or None if it is absent or empty."""
    value = json.pop(name, None)
    if value is None or value == "":
        return None
    text = (value.get("@time") or value.get("isoString")) if type(value) is dict else value
    time = parse_time(text) if type(text) is str else None
    if time is None:
        raise InvalidRecord(f"`{name}` is not a time such as 2024-01-31T12:00:00Z")
    return time


def _with_own_fields(json: dict[str, Any]) -> dict[str, Any]:
    """Move the fields that an export nests in `data`, because of their names, to the top level."""
    nested = json.get("data")
    if type(nested) is not dict or not nested or any(key[:1] == "@" for key in nested):
        return json
    others = {key: value for key, value in json.items() if key != "data"}
    return others | nested if others.keys().isdisjoint(nested) else json
