"""The types that the fields of an import have, and warnings about data that queries would miss."""

import json
import math
import re
from array import array
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from faunadb.cli.importer.sources.columns import NUMBER
from faunadb.fql.fsl.printer import name_text
from faunadb.fql.importing.messages import CollectionShape
from faunadb.fql.importing.notations import MISSING, TimeReader, is_shortened
from faunadb.fql.importing.scalars import CUT_OFF, id_of_key, value_text
from faunadb.fql.runtime.names import is_identifier
from faunadb.fql.syntax.unparse import quote
from faunadb.model.schema import RESERVED_FIELDS
from faunadb.model.values import Date, Ref, Time, Uuid

FIELDS_MAX = 2000  # per collection
NESTED_FIELDS_MAX = 100  # per object, whose keys may be data
LISTED_FIELDS_MAX = 30  # per nested object
TARGETS_MAX = 100  # per field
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
_DECLARED = {"NaN": "Number", "Array": "Array<Any>", "Ref": "Any", "UUID": "Any"}
# The tags of MongoDB and Fauna, then those of DynamoDB, Firestore and Fauna's JavaScript driver.
_WRAPPER = re.compile(
    r"[$@].+|S|N|BOOL|NULL|[SN]S|M|L|(string|integer|double|boolean|timestamp|map|array)Value"
    r"|_seconds|_nanoseconds|isoString|dateString"
)
_AMOUNT = r"(0|[1-9][0-9]*)([.,][0-9]+|[\s'\N{RIGHT SINGLE QUOTATION MARK}][0-9]{3})*"
_SYMBOL = r"([A-Z]{0,2}\$|[%°£¥\u20a0-\u20c0])"  # The range is the block of currency symbols.
_UNIT = r"°?[^\W\d_]{1,3}\.?"
# Letters without a space or before the number need a fraction, which "12B" and "ISO 9001" lack.
_FORMATTED = (
    rf"-?({_SYMBOL}\s?-?)?{_AMOUNT}(\s?{_SYMBOL}|\s{_UNIT}|[.,][0-9]+{_UNIT})?"
    rf"|{_UNIT}\s-?{_AMOUNT}[.,][0-9]{{2}}"
)
_LOOKS = {
    "ObjectIds": re.compile("[0-9a-f]{24}"),
    "output of the MongoDB shell": re.compile(r"ObjectId\(.*\)"),
    "numbers": NUMBER,
    "local dates": re.compile(r"\d\d?[./-]\d\d?[./-](\d\d){1,2}([ T].*)?"),
    "formatted numbers": re.compile(rf"{_FORMATTED}|\(({_FORMATTED})\)"),
}
_ADVICE = {
    "ObjectIds": "To store references, pass --type '{0}=Ref<{1}>'.",
    "output of the MongoDB shell": "Run mongoexport without --type=csv to keep the types.",
    "numbers": "To convert them, pass --type '{0}=Number'.",
    "formatted numbers": "To convert them, remove any units, and pass --type '{0}=Number'.",
    "local dates": "To convert them, pass --type '{0}=Date' or '{0}=Time'.",
    "arrays or objects": "To convert a CSV column, write it as JSON, as to_json does in "
    "PostgreSQL and json.dumps in Python, and declare the field's type in a file for --schema.",
    "times": "To convert them, pass --type '{0}=Time'.",
    "dates": "To convert them, pass --type '{0}=Date'.",
}
# JSON, an array of PostgreSQL, or a list or a tuple of Python.
_CONTAINER = re.compile(
    r"""\{.*\}|\[\s*((["'{\[(0-9-]|(?i:true|false|null|none|nan)\b|np\.).*)?\]|\(['0-9-].*, .*\)""",
    re.DOTALL,
)
_TIMES = TimeReader()

Owner = Callable[[set[int]], str | None]  # Returns the collection that has most of these IDs.


@dataclass
class _Field:
    types: Counter[str] = field(default_factory=Counter)
    samples: dict[str, str] = field(default_factory=dict)  # by type, and by look
    looks: Counter[str] = field(default_factory=Counter)  # what its first strings resemble
    members: dict[str, _Field] = field(default_factory=dict)  # "[]" stands for the elements
    targets: set[tuple[str, int]] = field(default_factory=set)  # of its first references
    keys: set[int] = field(default_factory=set)  # the IDs that its first ObjectIds would have
    wrapper: str = ""
    has_more_members: bool = False


class FieldSurvey:
    """A summary of the documents of one collection. Only `ids` grows with their number."""

    def __init__(self, collection: str) -> None:
        self._collection = collection
        self._root = _Field()
        self._fields_count = 0
        self._names: dict[int, str] = {}
        self.chosen: set[str] = set()  # the paths whose type is decided, and needs no advice
        self.documents_count = 0
        self.ids = array("q")

    def use_schema(self, collections: Mapping[str, CollectionShape]) -> None:
        self._names = {shape.id: name for name, shape in collections.items()}
        self.chosen |= {f".{name}" for name in collections[self._collection].fields}

    def add(self, doc_id: int | None, fields: Mapping[str, Any]) -> None:
        if doc_id is not None:
            self.ids.append(doc_id)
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
        kind = _TYPES.get(type(value)) or self._reference(found, value)
        if type(value) is float and math.isnan(value):
            kind = "NaN"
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
            look = "shortened" if is_shortened(value) else _look(value)
            found.looks[look] += 1
            found.samples.setdefault(look, _sample(value))
            if look == "ObjectIds" and len(found.keys) < TARGETS_MAX:
                found.keys.add(id_of_key(value))

    def _reference(self, found: _Field, value: Any) -> str:
        """Remember the target of a reference, and return its type."""
        if not isinstance(value, Ref) or (name := self._names.get(value.coll)) is None:
            return "Ref"
        if len(found.targets) < TARGETS_MAX:
            found.targets.add((name, value.id))
        return f"Ref<{name}>"

    def _fields(
        self, parent: _Field, prefix: str = "", members_max: int = NESTED_FIELDS_MAX
    ) -> Iterator[tuple[str, _Field]]:
        for name, found in parent.members.items():
            path = prefix + (name if name == "[]" else f".{name}")
            yield path, found
            if not found.has_more_members and len(found.members) <= members_max:
                yield from self._fields(found, path, members_max)

    def references(self) -> Iterator[tuple[str, str, set[int]]]:
        """Yield each field with references, their collection, and the IDs of the first ones."""
        for path, found in self._fields(self._root):
            for name in sorted({name for name, _ in found.targets}):
                yield self._collection + path, name, {n for to, n in found.targets if to == name}

    def has_paths(self, paths: Iterable[str]) -> bool:
        """Return False if no document had a value at one of the paths, such as `a.b`."""
        fields = {each.replace("[]", ""): found for each, found in self._fields(self._root)}
        cut = tuple(f"{path}." for path, found in fields.items() if found.has_more_members)
        return self._root.has_more_members or all(
            f".{path}" in fields or f".{path}".startswith(cut) for path in paths
        )

    def rows(self) -> Iterator[list[str]]:
        """Yield the path, the type, the number of values and a sample for each field and type."""
        for path, found in self._fields(self._root, members_max=LISTED_FIELDS_MAX):
            is_cut = found.has_more_members or len(found.members) > LISTED_FIELDS_MAX
            for kind, count in found.types.most_common():
                default = "(too many fields to list)" if is_cut else ""
                yield [path, kind, f"{count:,}", found.samples.get(kind, default)]
        if self._root.has_more_members:
            yield ["...", "", "", "(too many fields to list)"]

    def definition(self) -> str:
        """Return a collection definition in FSL that admits every examined document."""
        odd_names = {name for name in self._root.members if not is_identifier(name)}
        omitted = {*RESERVED_FIELDS, "ttl", *odd_names}
        members = _declarations(self._root, self.documents_count, omitted)
        body = "".join(f"  {member}\n" for member in members)
        return f"collection {name_text(self._collection)} {{\n{body}}}\n"

    def warnings(self, owner: Owner) -> Iterator[str]:
        members = self._root.members
        is_single = self.documents_count == 1 and "_id" not in members
        if is_single and any(
            "Object" in each.members.get("[]", _Field()).types or each.has_more_members
            for each in members.values()
        ):
            yield (
                f"{self._collection} has one document, which contains a list of records. If each "
                "should be a document, extract them first, as in `jq -c '.FIELD[]'`."
            )
        is_frame = members.keys() >= {"0", "1"} or members.keys() >= {"columns", "data"}
        has_columns = members and all("0" in each.members for each in members.values())
        if is_single and (is_frame or has_columns):
            yield (
                f"{self._collection} has one document, which contains a whole table. In pandas, "
                'write the file with to_json(orient="records", date_format="iso").'
            )
        if number := next(filter(NUMBER.fullmatch, members), None):
            yield (
                f"{self._collection} has a field with the name {number}. If the first row of a CSV "
                "file is data, add a row that names the columns."
            )
        for name in sorted(members.keys() & {*RESERVED_FIELDS, "ttl"}):
            yield (
                f"{self._collection}.{name} has a reserved name, so queries must read it as "
                f".data.{name}."
            )
        for path, found in self._fields(self._root):
            yield from self._field_warnings(path, found, owner)
        for name in (name for name in members if "." in name and not NUMBER.fullmatch(name)):
            yield (
                f"{self._collection} has a field whose name contains a dot. It is not nested, so "
                f"queries must read it as .[{json.dumps(name)}]."
            )

    def _field_warnings(self, path: str, found: _Field, owner: Owner) -> Iterator[str]:
        name = self._collection + path
        option = self._collection + path.replace("[]", "")
        if found.wrapper:
            yield (
                f"{name} holds objects with the key {found.wrapper!r}, which look like wrappers of "
                "values. Queries see an object. Unwrap the values in the file."
            )
        if sample := found.samples.get("shortened"):
            yield f"{name} holds the string {sample}. {CUT_OFF}"
            return
        if path.replace("[]", "") in self.chosen:
            return
        if count := found.types.get("NaN"):
            yield (
                f"{name} holds {count:,} NaN, and a sum that includes one is NaN too. To store "
                f"them as missing values, pass --type '{option}=TYPE'."
            )
        if len({kind.partition("<")[0] for kind in found.types} - {"NaN"}) > 1:
            kinds = ", ".join(f"{count:,} {kind}" for kind, count in found.types.most_common())
            yield (
                f"{name} has mixed types ({kinds}), and a comparison finds only one of them. To "
                f"convert them, pass --type '{option}=TYPE'."
            )
        else:
            yield from self._string_warnings(path, found, owner)

    def _string_warnings(self, path: str, found: _Field, owner: Owner) -> Iterator[str]:
        name = self._collection + path
        option = self._collection + path.replace("[]", "")
        looks = found.looks.copy()
        missing_count = looks.pop("missing", 0)
        if "formatted numbers" in looks:
            looks["formatted numbers"] += looks.pop("numbers", 0)
        look, count = max(looks.items(), key=lambda item: item[1], default=("text", 0))
        is_key = (path.endswith("._id") and look in ("ObjectIds", "numbers")) or (
            look == "numbers" and "code" in looks
        )
        if _WRAPPER.fullmatch(path.rpartition(".")[2]) and path.count(".") > 1:
            return  # The wrapper has its own warning.
        if look in _ADVICE and count >= 0.8 * looks.total() and not is_key:
            other = f", and others such as {found.samples['text']}" if "text" in looks else ""
            yield (
                f"{name} holds strings that look like {look}, such as {found.samples[look]}"
                f"{other}. {_ADVICE[look].format(option, owner(found.keys) or 'COLLECTION')}"
            )
        elif missing_count:
            yield (
                f"{name} holds the string {found.samples['missing']}, which may stand for a "
                "missing value. To leave it out of a CSV file's rows, pass it with --missing."
            )


def _declarations(parent: _Field, objects_count: int, omitted: set[str]) -> Iterator[str]:
    """Yield the members of an object type. A wildcard admits the `omitted` ones."""
    for name, found in parent.members.items():
        if name not in omitted and name != "[]":
            kinds = dict.fromkeys(_declared_type(kind, found) for kind in found.types)
            # Documents that an application creates after the import have no `_id`.
            suffix = "?" if found.types.total() < objects_count or name == "_id" else ""
            text = "Any" if "Any" in kinds else " | ".join(kinds) + suffix
            yield f"{name if is_identifier(name) else quote(name)}: {text}"
    if parent.has_more_members or parent.members.keys() & omitted:
        yield "*: Any"


def _declared_type(kind: str, found: _Field) -> str:
    if kind != "Object":
        return _DECLARED.get(kind, kind)
    if found.has_more_members or not 0 < len(found.members) <= LISTED_FIELDS_MAX:
        return "{ *: Any }"
    return f"{{ {', '.join(_declarations(found, found.types[kind], set()))} }}"


def _look(text: str) -> str:
    if _CONTAINER.fullmatch(text := text.strip()):
        return "arrays or objects"
    if len(text) > 64:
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
