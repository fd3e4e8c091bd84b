"""A database's schema files, and their reconciliation with its active definitions.

Files are stored exactly as they were pushed, including comments. Changes that queries have made
since then are patched in whenever the files are read: a changed item is printed again, a deleted
item is removed, and a new item is appended to `main.fsl`.

    Files         file name → text
    Definitions   (system collection, name) → fields

Note: definitions are compared by their canonical FSL text, so two notations for the same definition
are equal.
"""

import re
from collections.abc import Container, Iterator, Mapping
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.fsl.comments import with_comments
from faunadb.fql.fsl.nodes import Item
from faunadb.fql.fsl.parser import parse_schema
from faunadb.fql.fsl.printer import print_definition
from faunadb.fql.fsl.to_definition import Fields, item_to_definition
from faunadb.fql.runtime.authorization import ADMIN_ONLY_COLLECTIONS
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.syntax.diagnostics import InvalidQuery
from faunadb.fql.syntax.error_summary import SourceText, render_diagnostic
from faunadb.fql.syntax.nodes import Span
from faunadb.model.limits import NAME_CHARACTERS_MAX
from faunadb.model.schema import STAGED_NAME, SystemCollection
from faunadb.text import MESSAGE

MAIN = "main.fsl"
FILES_MAX = 1024
TOO_MANY_FILES = f"Too many files. Merge them into at most {FILES_MAX}, including `main.fsl`."
GENERATED_HEADER = """// The items in this file were created or changed by FQL queries.
// You can edit this file and push it. Comments are preserved.
"""  # Two lines long, so that line numbers in errors match Fauna's.
KINDS = {
    SystemCollection.COLLECTION: "collection",
    SystemCollection.FUNCTION: "function",
    SystemCollection.ROLE: "role",
    SystemCollection.ACCESS_PROVIDER: "access provider",
}
_NAMESPACES = {  # Collections and functions share a namespace.
    SystemCollection.COLLECTION: "collection or function",
    SystemCollection.FUNCTION: "collection or function",
}
_UNSAFE_PATH = re.compile(r"(^|/)\.{0,2}/|^[A-Za-z]:|[\\\x00-\x1f\x7f]")
DefinitionKey = tuple[int, str]
Files = dict[str, str]
Definitions = dict[DefinitionKey, Fields]


class InvalidSchemaFiles(QueryError):
    """The files are not a valid schema. The message is already rendered for the client."""

    def __init__(self, message: str) -> None:
        super().__init__("invalid_schema", message)


class Location(msgspec.Struct, frozen=True):
    """The location of an item in a schema file. Lines and columns start at 1."""

    file: str
    span: Span
    line: int
    column: int

    def __str__(self) -> str:
        return f"{self.file}:{self.line}:{self.column}"


class ParsedSchema(msgspec.Struct, frozen=True):
    """The definitions in a set of files, with the location and syntax tree of each."""

    definitions: Definitions
    locations: dict[DefinitionKey, Location]
    items: dict[DefinitionKey, Item]


def parse_files(files: Mapping[str, str]) -> ParsedSchema:
    """Parse all files. Raises `InvalidSchemaFiles` with the errors of every file."""
    parsed = ParsedSchema({}, {}, {})
    seen: dict[tuple[str, str], str] = {}
    problems: list[str] = []
    for name in sorted(files):
        try:
            items = parse_schema(files[name])
        except InvalidQuery as error:
            source = SourceText(files[name], name)
            problems += MESSAGE.take(render_diagnostic(one, source) for one in error.diagnostics)
            continue
        for item in items:
            coll, fields = item_to_definition(item, files[name])
            kind = _NAMESPACES.get(SystemCollection(coll), KINDS[SystemCollection(coll)])
            item_name = str(fields["name"])
            if (kind, item_name) in seen:
                first = seen[kind, item_name]
                problems.append(
                    f"Duplicate {kind} `{item_name}` in {name} (originally seen in {first})"
                )
            seen.setdefault((kind, item_name), name)
            parsed.definitions[coll, item_name] = fields
            parsed.locations[coll, item_name] = _locate(name, files[name], item)
            parsed.items[coll, item_name] = item
    if problems:
        raise InvalidSchemaFiles(MESSAGE.join("\n", problems))
    return parsed


def _locate(name: str, text: str, item: Item) -> Location:
    start = item.span[0]
    line_start = text.rfind("\n", 0, start) + 1
    return Location(name, item.span, text.count("\n", 0, start) + 1, start - line_start + 1)


def live_definitions(rt: Runtime) -> Definitions:
    """Return the active definitions of the kinds that FSL can express."""
    definitions: Definitions = {}
    for coll in KINDS:
        for document in rt.view.scan(coll):
            rt.charge(10)
            definitions[coll, str(document.data["name"])] = document.data
    return definitions


def stored_files(rt: Runtime) -> Files:
    """Return the files exactly as they were pushed."""
    sources = rt.view.scan(SystemCollection.SCHEMA_SOURCE)
    return {
        str(source.data["name"]): str(source.data["content"])
        for source in sources
        if source.data["name"] != STAGED_NAME
    }


def source_document_ids(rt: Runtime) -> dict[str, int]:
    """Return the ID of the document that stores each file, by name."""
    sources = rt.view.scan(SystemCollection.SCHEMA_SOURCE)
    return {
        str(source.data["name"]): source.id
        for source in sources
        if source.data["name"] != STAGED_NAME
    }


def current_files(rt: Runtime) -> Files:
    """Return the stored files, patched with the changes that queries have made."""
    return patched_files(stored_files(rt), live_definitions(rt))


def patched_files(files: Files, live: Definitions) -> Files:
    """Return `files`, edited so that they define exactly the definitions in `live`."""
    parsed = parse_files(files)
    patched = dict(files)
    edits = [
        (location, _replacement_text(patched[location.file], location, key[0], live.get(key)))
        for key, location in parsed.locations.items()
        if not _is_same(key, parsed.definitions[key], live.get(key))
    ]
    for location, text in sorted(edits, key=lambda edit: edit[0].span, reverse=True):
        start, end = location.span
        patched[location.file] = (
            patched[location.file][:start] + text + patched[location.file][end:]
        )
    missing = [print_definition(key[0], live[key]) for key in live if key not in parsed.locations]
    if missing:
        before = patched.get(MAIN, GENERATED_HEADER).rstrip("\n")
        patched[MAIN] = "\n\n".join([before, *missing]) + "\n"
    return {name: text for name, text in patched.items() if text.strip()}


def without_access_rules(files: Files) -> Files:
    """Return `files` without the roles and access providers, which only admins may read."""
    visible = dict(files)
    hidden = [
        location
        for (coll, _), location in parse_files(files).locations.items()
        if coll in ADMIN_ONLY_COLLECTIONS
    ]
    for location in sorted(hidden, key=lambda location: location.span, reverse=True):
        start, end = location.span
        visible[location.file] = visible[location.file][:start] + visible[location.file][end:]
    return {name: text for name, text in visible.items() if text.strip()}


def _replacement_text(file: str, location: Location, coll: int, live: Fields | None) -> str:
    """Return the new text of an item with its comments, or "" if it was deleted."""
    if live is None:
        return ""
    return with_comments(print_definition(coll, live), file[location.span[0] : location.span[1]])


def _is_same(key: DefinitionKey, desired: Fields, live: Fields | None) -> bool:
    return live is not None and print_definition(key[0], desired) == print_definition(key[0], live)


class Change(msgspec.Struct, frozen=True):
    """One definition before and after a change. None means that it does not exist."""

    key: DefinitionKey
    before: Fields | None
    after: Fields | None


def diff_definitions(live: Definitions, desired: Definitions) -> Iterator[Change]:
    """Yield the definitions that differ, ordered by kind and name."""
    for key in sorted({*live, *desired}):
        before = live.get(key)
        after = desired.get(key)
        if (
            before is None
            or after is None
            or not _is_same(key, _with_explicit_wildcard(after), _with_explicit_wildcard(before))
        ):
            yield Change(key, before, after)


def _with_explicit_wildcard(fields: Fields) -> Fields:
    """Add the wildcard that a collection without defined fields has implicitly.

    The printer ignores `wildcard` in other kinds of definition.
    """
    return fields if fields.get("fields") else {"wildcard": "Any", **fields}


def check_file_names(files: Mapping[str, Any], existing: Container[str] = ()) -> None:
    """Raise `InvalidSchemaFiles` if a file name is invalid or there are too many files.

    A hidden file is accepted only if it is among the `existing` ones.
    """
    for name in files:
        if len(name) > NAME_CHARACTERS_MAX:
            raise InvalidSchemaFiles(
                f"A filename has {len(name)} characters, and the limit is {NAME_CHARACTERS_MAX}. "
                "Shorten it."
            )
        if not name.endswith(".fsl") or name.startswith("*"):
            raise InvalidSchemaFiles(f"Invalid filename `{name}`")
        if _UNSAFE_PATH.search(name):  # Tools write the files to a directory.
            raise InvalidSchemaFiles(
                f"Invalid filename `{name}`. Use a relative path such as `shop/orders.fsl`, "
                "without `.` or `..` as a folder, backslashes or control characters."
            )
        if "/." in f"/{name}" and name not in existing:
            raise InvalidSchemaFiles(
                f"Invalid filename `{name}`. Tools skip the files and folders whose names start "
                "with a dot. Remove the dot."
            )
    if len(files) > FILES_MAX - (MAIN not in files):
        raise InvalidSchemaFiles(TOO_MANY_FILES)
