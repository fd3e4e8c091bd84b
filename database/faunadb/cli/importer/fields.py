"""The types that the fields of an import have, and warnings about data that queries would miss."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from faunadb.cli.importer.sources.columns import NUMBER
from faunadb.fql.importing.conversions import value_text
from faunadb.fql.importing.messages import CollectionShape
from faunadb.fql.importing.notations import MISSING, TimeReader
from faunadb.fql.runtime.documents import RESERVED_FIELDS
from faunadb.model.values import Date, Ref, Time, Uuid

FIELDS_MAX = 2000  # per collection
NESTED_FIELDS_MAX = 30  # per object, whose keys may be data
DEPTH_MAX = 8
SAMPLE_CHARACTERS_MAX = 40
STRINGS_EXAMINED_MAX = 1000  # per field
_TYPES: dict[type, str] = {
    str: "String",
    bool: "Boolean",
    int: "Number",
    float: "Number",
    bytes: "Bytes",
    Time: "Time",
    Date: "Date",
    Uuid: "UUID",
    list: "Array",
    dict: "Object",
}
# The tags of MongoDB and Fauna, then those of DynamoDB, Firestore and Fauna's JavaScript driver.
_WRAPPER = re.compile(
    r"[$@].+|S|N|BOOL|NULL|[SN]S|M|L|(string|integer|double|boolean|timestamp|map|array)Value"
    r"|_seconds|_nanoseconds|isoString|dateString"
)
_LOOKS = {
    "ObjectIds": re.compile("[0-9a-f]{24}"),
    "numbers": NUMBER,
    "formatted numbers": re.compile(r"-?[$€£]?(0|[1-9][0-9]*)([.,][0-9]+)* ?[%€]?"),
    "local dates": re.compile(r"\d\d?[./-]\d\d?[./-](\d\d){1,2}([ T].*)?"),
}
_ADVICE = {
    "ObjectIds": "To store references, pass --type '{0}=Ref<COLLECTION>'.",
    "numbers": "To convert them, pass --type '{0}=Number'.",
    "formatted numbers": "Remove units and thousands separators, and use a decimal point.",
    "local dates": "To convert them, pass their --time-format, such as '%d/%m/%Y', and --type "
    "'{0}=Date' or '{0}=Time'.",
    "times": "To convert them, pass --type '{0}=Time'.",
    "dates": "To convert them, pass --type '{0}=Date'.",
}
_TIMES = TimeReader()


@dataclass
class _Field:
    types: Counter[str] = field(default_factory=Counter)
    samples: dict[str, str] = field(default_factory=dict)  # by type, and by look
    looks: Counter[str] = field(default_factory=Counter)  # what its first strings resemble
    members: dict[str, "_Field"] = field(default_factory=dict)  # "[]" stands for the elements
    wrapper: str = ""
    has_more_members: bool = False


class FieldSurvey:
    """A summary of the documents of one collection, in bounded memory."""

    def __init__(self, collection: str) -> None:
        self._collection, self._root, self._fields_count = collection, _Field(), 0
        self._names: dict[int, str] = {}
        self.chosen: set[str] = set()  # the paths that `--type` or the schema gives a type
        self.documents_count = 0

    def use_schema(self, collections: Mapping[str, CollectionShape]) -> None:
        self._names = {shape.id: name for name, shape in collections.items()}
        self.chosen |= {f".{name}" for name in collections[self._collection].fields}

    def add(self, fields: Mapping[str, Any]) -> None:
        self.documents_count += 1
        for name, value in fields.items():
            self._add(self._root, name, value, 0)

    def _add(self, parent: _Field, name: str, value: Any, depth: int) -> None:
        if value is None:
            return
        if (found := parent.members.get(name := name[:200])) is None:
            is_full = depth and len(parent.members) >= NESTED_FIELDS_MAX
            if is_full or depth > DEPTH_MAX or self._fields_count >= FIELDS_MAX:
                parent.has_more_members = True
                return
            found = parent.members[name] = _Field()
            self._fields_count += 1
        self._count(found, value, depth)

    def _count(self, found: _Field, value: Any, depth: int) -> None:
        kind = _TYPES.get(type(value)) or self._reference_type(value)
        found.types[kind] += 1
        if kind == "Object":
            if 0 < len(value) <= 2 and all(map(_WRAPPER.fullmatch, value)):
                found.wrapper = next(iter(value))[:SAMPLE_CHARACTERS_MAX]
            for key, item in value.items():
                self._add(found, key, item, depth + 1)
        elif kind == "Array":
            for item in value:
                self._add(found, "[]", item, depth + 1)
        elif kind not in found.samples:
            found.samples[kind] = _sample(value)
        if kind == "String" and found.types[kind] <= STRINGS_EXAMINED_MAX and value:
            found.looks[look := _look(value)] += 1
            found.samples.setdefault(look, _sample(value))

    def _reference_type(self, value: Any) -> str:
        name = self._names.get(value.coll) if isinstance(value, Ref) else None
        return "Ref" if name is None else f"Ref<{name}>"

    def _fields(self, parent: _Field, prefix: str = "") -> Iterator[tuple[str, _Field]]:
        for name, found in parent.members.items():
            path = prefix + (name if name == "[]" else f".{name}")
            yield path, found
            if not found.has_more_members:
                yield from self._fields(found, path)

    def has_path(self, path: str) -> bool:
        """Return False if no document had a value at a path such as `a.b`."""
        return self._root.has_more_members or any(
            f".{path}" == (plain := each.replace("[]", ""))
            or (found.has_more_members and f".{path}".startswith(f"{plain}."))
            for each, found in self._fields(self._root)
        )

    def rows(self) -> Iterator[list[str]]:
        """Yield the path, the type, the number of values and a sample for each field and type."""
        for path, found in self._fields(self._root):
            for kind, count in found.types.most_common():
                default = "(too many fields to list)" if found.has_more_members else ""
                yield [path, kind, f"{count:,}", found.samples.get(kind, default)]
        if self._root.has_more_members:
            yield ["...", "", "", "(too many fields to list)"]

    def warnings(self) -> Iterator[str]:
        members = self._root.members
        if self.documents_count == 1 and any(
            "Object" in each.members.get("[]", _Field()).types or each.has_more_members
            for each in members.values()
        ):
            yield (
                f"{self._collection} has one document, which contains a list of records. If each "
                "should be a document, extract them first, as in `jq -c '.FIELD[]'`."
            )
        for name in sorted(members.keys() & {*RESERVED_FIELDS, "ttl"}):
            yield (
                f"{self._collection}.{name} has a reserved name, so queries must read it as "
                f".data.{name}."
            )
        for path, found in self._fields(self._root):
            yield from self._field_warnings(path, found)

    def _field_warnings(self, path: str, found: _Field) -> Iterator[str]:
        name, option = self._collection + path, self._collection + path.replace("[]", "")
        if found.wrapper:
            yield (
                f"{name} holds objects with the key {found.wrapper!r}, which look like wrappers of "
                "values. Queries see an object. Unwrap the values in the file."
            )
        if path.replace("[]", "") in self.chosen:
            return
        if len({kind.partition("<")[0] for kind in found.types}) > 1:
            kinds = ", ".join(f"{count:,} {kind}" for kind, count in found.types.most_common())
            yield (
                f"{name} has mixed types ({kinds}), and a comparison finds only one of them. To "
                f"convert them, pass --type '{option}=TYPE'."
            )
            return
        looks = found.looks.copy()
        missing_count = looks.pop("missing", 0)
        if "formatted numbers" in looks:
            looks["formatted numbers"] += looks.pop("numbers", 0)
        look, count = max(looks.items(), key=lambda item: item[1], default=("text", 0))
        is_key = path.endswith("._id") or (look == "numbers" and "code" in looks)
        if _WRAPPER.fullmatch(path.rpartition(".")[2]) and path.count(".") > 1:
            return  # The wrapper has its own warning.
        if look in _ADVICE and count >= 0.8 * looks.total() and not is_key:
            other = f", and others such as {found.samples['text']}" if "text" in looks else ""
            yield (
                f"{name} holds strings that look like {look}, such as {found.samples[look]}"
                f"{other}. {_ADVICE[look].format(option)}"
            )
        elif missing_count:
            yield (
                f"{name} holds the string {found.samples['missing']}, which may stand for a "
                "missing value. To leave it out of a CSV file's rows, pass it with --missing."
            )


def _look(text: str) -> str:
    if len(text := text.strip()) > 64:
        return "text"
    if text.lower() in MISSING:
        return "missing" if text not in ("", "none", "None") else "text"
    if look := next((name for name, pattern in _LOOKS.items() if pattern.fullmatch(text)), None):
        return look
    if (time := _TIMES.read(text)) is not None:
        return "dates" if isinstance(time, Date) else "times"
    return "code" if text.isdecimal() else "text"


def _sample(value: Any) -> str:
    if type(value) is bytes:
        return f"{len(value):,} bytes"
    text = value_text(value)
    text = text if len(text) <= SAMPLE_CHARACTERS_MAX else f"{text[:SAMPLE_CHARACTERS_MAX]}..."
    return f'"{text}"' if type(value) is str else text
