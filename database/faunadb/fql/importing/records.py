"""Conversion of one line of an import to a document, without access to the database.

The format of an exported document is recognized by its `coll`:

    {"@mod": "C"}   tagged
    "C"             simple
    {"name": "C"}   written by a script with the JavaScript driver

`faunadb import --dry-run` runs this module on the client.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.auth.passwords import unusable_hash_reason
from faunadb.fql.importing.conversions import QUOTED_CHARACTERS_MAX, Conversions, declared_types
from faunadb.fql.importing.expected import UNDECLARED
from faunadb.fql.importing.messages import (
    CREDENTIALS,
    BatchImport,
    CollectionShape,
    InvalidRecord,
    NoteKind,
)
from faunadb.fql.importing.notations import TimeReader
from faunadb.fql.importing.scalars import KEEP_DIGITS, decode_json, value_text
from faunadb.fql.importing.values import DELETED_COLLECTION_ID, ValueDecoder, parse_id
from faunadb.model.field_types import ANY, ObjectOf, admits
from faunadb.model.schema import USER_COLLECTION_MIN
from faunadb.model.times import parse_time
from faunadb.model.values import LONG_MAX, LONG_MIN, Fields, Ref, Time, Value, nested_values

_STRINGS = frozenset({str})
_ROW_ID = re.compile(r"(0|[1-9][0-9]{0,18})(?:\.0)?")  # pandas writes 7.0 in a column with a gap.
_NON_FINITE = re.compile(rb"[:,\[]\s*(NaN|-?Infinity)\s*[,\]}]")  # as Python's `json` writes them


class Record(msgspec.Struct, frozen=True, gc=False):
    """A document to write. A row that is not exported has no `ts_us`, and perhaps no `id`."""

    id: int | None
    fields: Fields
    ttl: Time | None
    ts_us: int | None
    is_exported: bool


def references_in(value: Value) -> set[Ref]:
    """Return the references into user-defined collections at any depth of a value."""
    values = nested_values([value])
    return {each for each in values if type(each) is Ref and each.coll >= USER_COLLECTION_MIN}


def exported_collection(json: object) -> str | None:
    """Return the collection that an exported document names, or None for any other value."""
    match _unwrapped(json):
        case {"id": _, "coll": str(name) | {"@mod": str(name)} | {"name": str(name)}}:
            return name
    return None


def exported_id(line: bytes) -> int | None:
    """Return the ID of the document or the row on a line, or None if that cannot be read."""
    try:
        json = _unwrapped(decode_json(line))
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return None
    value = json.get("id") if type(json) is dict else None
    return _row_id(value_text(value).strip()) if (found := parse_id(value)) is None else found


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
        self._members = declared_types(self._shape, collections)
        types = {name: each.type for name, each in self._members.items()}
        self._type = ObjectOf(types, ANY if self._shape.is_open else None)
        # The fields for which an empty cell is an empty string, as opposed to a missing field
        self._required_strings = {
            name for name, each in types.items() if admits(each, "") and not admits(each, None)
        }
        # The fields whose cells can hold the notation of a value, such as JSON
        self._encoded_cells = [
            name
            for name, each in self._members.items()
            if each.arrays
            or each.objects
            or each.collections
            or (each.has_strings and each.text_types)
        ]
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
        self._conversions = Conversions(batch, self._members, collections, self.values.notes)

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
            return self._row(json)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise InvalidRecord(f"invalid JSON: {error}{_syntax_remedy(line)}") from None
        except RecursionError:
            raise InvalidRecord("the record is nested too deeply") from None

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
        if self._batch.types:
            self._conversions.apply_chosen(fields)
        if self._batch.has_hashed_ids:
            self._conversions.convert_document(fields)
            self._require_exact_numbers()
        if self._members and not admits(self._type, fields):
            wrong = self._wrong_fields(fields)
            self.values.notes += [(NoteKind.WRONG_TYPE, f".{name}") for name in wrong]
        return Record(doc_id, fields, ttl, ts_us, is_exported=True)

    def _require_exact_numbers(self) -> None:
        for kind, path in reversed(self.values.notes):
            if kind is NoteKind.ROUNDED_NUMBER:
                text = self.values.rounded[:QUOTED_CHARACTERS_MAX]
                raise InvalidRecord(f"`{path}`: a Double would round {text}. {KEEP_DIGITS}")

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
        doc_id = self._take_metadata(json, "id", _row_id) if "id" in json else None
        ttl = self._take_metadata(json, "ttl", parse_time) if "ttl" in json else None
        fields = self._cells(json) if self._batch.origin == "csv" else self._json_fields(json)
        if self.values.rounded:
            self._require_exact_numbers()
        return Record(doc_id, fields, ttl, None, is_exported=False)

    def _take_metadata[Metadata: (int, Time)](
        self, json: dict[str, Any], name: str, parse: Callable[[str], Metadata | None]
    ) -> Metadata | None:
        """Remove a field from a row and return it, unless it cannot be the metadata `name`."""
        if json[name] in (None, ""):
            return None
        if (value := parse(value_text(json[name]).strip())) is None:
            self.values.notes.append((NoteKind.NOT_METADATA, name))
        else:
            del json[name]
        return value

    def _json_fields(self, json: dict[str, Any]) -> Fields:
        """Return the fields of a JSON row. A null stays, because it prevents a default."""
        nulls = {name: None for name, value in json.items() if value is None}
        if self._batch.origin == "tagged":
            fields = self.values.tagged_fields(json, "")
            self._conversions.convert_row(fields)
            return fields | nulls
        self._conversions.convert_row(json)  # while the numbers have all their digits
        return self._untagged(json) | nulls

    def _cells(self, json: dict[str, Any]) -> Fields:
        if not _STRINGS.issuperset(map(type, json.values())):
            raise InvalidRecord("the cells of a CSV row must be strings")
        fields = json
        if "" in json.values():
            required = self._required_strings
            fields = {name: text for name, text in json.items() if text or name in required}
        if missing := self._batch.missing:
            for name in [name for name, text in fields.items() if text and text in missing]:
                self.values.notes.append((NoteKind.MISSING_VALUE, f".{name}"))
                del fields[name]
        self._conversions.convert_row(fields)
        for name in self._encoded_cells:
            if name in fields:
                fields[name] = self.values.untagged(fields[name], self._members[name], f".{name}")
        return fields


def _syntax_remedy(line: bytes) -> str:
    """Return a further sentence about a usual cause of invalid JSON, or nothing."""
    if found := _NON_FINITE.search(line):
        return f". JSON has no {found[1].decode()}, so write null instead."
    if b"}\r{" in line:
        return ". End each line with a line feed, not only with a carriage return."
    if line.startswith((b"//", b"#", b"`")):
        return f". Remove the comment {line[:QUOTED_CHARACTERS_MAX].decode(errors='replace')!r}."
    return ""


def _row_id(text: str) -> int | None:
    found = _ROW_ID.fullmatch(text)
    return None if found is None else parse_id(found[1])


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
