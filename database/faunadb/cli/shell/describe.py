"""The output of `\\d`, which lists and describes the definitions in the schema files."""

from collections import Counter, defaultdict
from typing import Any

from faunadb.fql.fsl.files import KINDS, Files, parse_files
from faunadb.model.schema import SystemCollection

SAMPLE_DOCUMENTS = 50
_TYPES = {str: "String", bool: "Boolean", list: "Array", dict: "Object", type(None): "Null"}
_TAGS = {
    "@int": "Int", "@long": "Long", "@double": "Double", "@time": "Time", "@date": "Date",
    "@bytes": "Bytes", "@ref": "Ref", "@doc": "Ref", "@set": "Set",
}  # fmt: skip


def list_definitions(files: Files) -> list[dict[str, str]]:
    """Return a row for each definition. Collections come first."""
    order, definitions = list[int](KINDS), parse_files(files).definitions
    return [
        {
            "name": name,
            "kind": KINDS[SystemCollection(coll)],
            "indexes": ", ".join(definitions[coll, name].get("indexes") or ()),
        }
        for coll, name in sorted(definitions, key=lambda key: (order.index(key[0]), key[1]))
    ]


def find_sources(files: Files, name: str) -> dict[int, str]:
    """Return the text of the definitions called `name`, by their system collection."""
    return {
        coll: files[location.file][slice(*location.span)]
        for (coll, each), location in parse_files(files).locations.items()
        if each == name
    }


def list_fields(documents: list[Any]) -> list[dict[str, Any]]:
    """Return a row for each field of `documents`, which are in the tagged format.

    >>> list_fields([{"@doc": {"id": "1", "n": {"@int": "1"}}}, {"@doc": {"id": "2", "n": "a"}}])
    [{'field': 'n', 'types': 'Int, String', 'documents': 2}]
    """
    found: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for document in documents:
        fields = dict(document["@doc"])
        fields |= fields.pop("@object", {})  # It wraps the fields if a name starts with `@`.
        for name, value in fields.items():
            if name not in ("id", "coll", "ts"):
                tag = next(iter(value), "") if isinstance(value, dict) else ""
                found[name][_TAGS.get(tag) or _TYPES[type(value)]] += 1
    return [
        {"field": name, "types": ", ".join(types), "documents": types.total()}
        for name, types in found.items()
    ]
