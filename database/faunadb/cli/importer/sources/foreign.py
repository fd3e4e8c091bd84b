"""Translation of MongoDB's Extended JSON and of FQL v4 documents to the tagged export format.

Invariant: the result depends only on the file and its collection, never on the database. Every run
therefore sends the same batches.
"""

import re
from base64 import b64decode
from decimal import Decimal
from typing import Any
from uuid import UUID

import msgspec

from faunadb.fql.importing.messages import CREDENTIALS, InvalidRecord
from faunadb.fql.importing.notations import TimeReader
from faunadb.fql.importing.scalars import id_of_key
from faunadb.fql.importing.values import ValueDecoder
from faunadb.model.times import format_micros, format_time

_METADATA = ("id", "coll", "ts", "ttl", "data")
_V4_SCHEMA = {"collections": "Collection", "classes": "Collection", "functions": "Function"}
_V4_SYSTEM = {"credentials": CREDENTIALS, "tokens": "Token", "keys": "Key"}
_URL_SAFE_BASE64 = str.maketrans("-_", "+/")
_TIMES = TimeReader()


def collection_name(name: str) -> str:
    """Return the name of a MongoDB collection as an identifier.

    >>> collection_name("fs.files"), collection_name("2024-sales")
    ('fs_files', '_2024_sales')
    """
    return re.sub(r"\W|^(?=\d)", "_", name, flags=re.ASCII)


def from_mongodb(json: dict[str, Any], collection: str, default_key: str) -> dict[str, Any]:
    """Translate a document. `default_key` replaces a missing `_id`. Raises `InvalidRecord`."""
    fields = {name: _mongodb_value(value) for name, value in json.items()}
    key = json.get("_id")
    return _document(collection, _mongodb_id(default_key if key is None else key), fields)


def _mongodb_id(key: Any) -> str:
    """Return the document ID for an `_id` in any notation, as `--type` computes it."""
    decoder = ValueDecoder({}, lambda _coll, _name: None, _TIMES)
    return str(id_of_key(decoder.tagged(_mongodb_value(key), "._id")))


def _mongodb_value(json: Any) -> Any:
    if type(json) is list:
        return [_mongodb_value(item) for item in json]
    if type(json) is not dict:
        return json
    if any(name[:1] == "$" for name in json):
        try:
            return _mongodb_wrapper(json)
        except ValueError, ArithmeticError:
            text = msgspec.json.encode(json).decode()[:80]
            raise InvalidRecord(f"{text} is not valid Extended JSON") from None
    return _mongodb_object(json)


def _mongodb_object(json: dict[str, Any]) -> Any:
    return _escaped({name: _mongodb_value(value) for name, value in json.items()})


def _mongodb_wrapper(json: dict[str, Any]) -> Any:
    match json:
        case {"$ref": str(name), "$id": key, **others}:
            reference = _reference(collection_name(name), _mongodb_id(key))
            others.pop("$db", None)
            fields = {name: _mongodb_value(value) for name, value in others.items()}
            return _escaped(fields | {"$ref": reference}) if fields else reference
        case {"$binary": str(data), "$type": str(subtype)} if len(json) == 2:
            return _binary(data, subtype)
        case {"$regex": str(pattern), "$options": str(options)} if len(json) == 2:
            return {"pattern": pattern, "options": options}
    if len(json) == 1:
        ((tag, content),) = json.items()
        if tag == "$undefined":
            return None
        if (value := _mongodb_scalar(tag, content)) is not None:
            return value
    return _mongodb_object(json)


def _mongodb_scalar(tag: str, content: Any) -> Any:  # noqa: C901, PLR0911 - a case for each type
    match tag, content:
        case (("$oid" | "$symbol" | "$code"), str()):
            return content
        case (("$numberInt" | "$numberLong"), str() | int()):
            return {"@long": str(int(content))}
        case "$numberDouble", str():
            return {"@double": content}
        case "$numberDecimal", str():
            exact = Decimal(content)
            is_lossless = not exact.is_finite() or Decimal(repr(float(exact))) == exact
            return {"@double": str(exact)} if is_lossless else content
        case "$date", str():
            time = _TIMES.read_time(content)
            return {"@time": content if time is None else format_time(time)}
        case "$date", {"$numberLong": str(millis)} | (int() | float() as millis):
            return {"@time": format_micros(int(millis) * 1000)}
        case "$binary", {"base64": str(data), "subType": str(subtype)}:
            return _binary(data, subtype)
        case "$uuid", str():
            return {"@uuid": content.lower()}
        case (("$timestamp" | "$regularExpression"), dict()):
            return _mongodb_object(content)
        case "$dbPointer", dict():
            return _mongodb_value(content)
    return None


def _binary(data: str, subtype: str) -> dict[str, str]:
    if int(subtype, 16) == 4:
        return {"@uuid": str(UUID(bytes=b64decode(data)))}
    return {"@bytes": data}


def v4_collection(json: object) -> str | None:
    """Return the collection of an FQL v4 document, or None for any other value."""
    match json:
        case {"ref": {"@ref": target}} if found := _v4_target(target):
            return found[0] if found[0] not in ("Collection", "Function", "Token", "Key") else None
    return None


def from_v4(json: dict[str, Any], collection: str) -> dict[str, Any]:
    """Translate a document, and move it to `collection`. Raises `InvalidRecord`."""
    if (own := v4_collection(json)) is None:
        raise InvalidRecord("`ref` is not a reference to a document of FQL v4")
    names = {own: collection}
    if type(data := json.get("data") or {}) is not dict:
        raise InvalidRecord("`data` is not an object")
    fields = {name: _v4_value(value, names) for name, value in data.get("@obj", data).items()}
    doc_id = _v4_value(json["ref"], names)["@ref"]["id"]
    if own == CREDENTIALS:
        document = _document(own, doc_id, {}) | {"data": fields or None}
        document["document"] = _v4_value(json.get("instance"), names)
        document["hashed_password"] = json.get("hashed_password")
    else:
        document = _document(collection, doc_id, fields)
    ts = json.get("ts")
    document["ts"] = format_micros(ts) if type(ts) is int else ts
    document["ttl"] = _v4_value(json.get("ttl"), names)
    return document


def _v4_target(json: Any) -> tuple[str, str] | None:
    """Return the collection and the ID or name in a `@ref`, or None if FQL v10 has no such one."""
    match json:
        case str():
            found = re.fullmatch("(?:classes|collections)/([^/]+)/([0-9]+)", json)
            return None if found is None else (found[1], found[2])
        case {"id": str(key), "collection": {"@ref": owner}} | {
            "id": str(key),
            "class": {"@ref": owner},
        } if len(json) == 2 and type(owner) is dict:
            if len(owner) == 1:
                system = (_V4_SCHEMA | _V4_SYSTEM).get(str(owner.get("id")))
                return None if system is None else (system, key)
            parent = _v4_target(owner)
            return (parent[1], key) if parent and parent[0] == "Collection" else None
    return None


def _v4_value(json: Any, names: dict[str, str]) -> Any:  # noqa: PLR0911 - a case for each type
    if type(json) is list:
        return [_v4_value(item, names) for item in json]
    if type(json) is not dict:
        return json
    match list(json.items()) if len(json) == 1 else None:
        case [("@ts", text)]:
            return {"@time": text}
        case [("@date", _)]:
            return json
        case [("@bytes", str(text))]:
            return {"@bytes": text.translate(_URL_SAFE_BASE64)}
        case [("@ref", target)] if found := _v4_target(target):
            if found[0] in _V4_SCHEMA.values():
                return {"@ref": {"name": found[1], "coll": {"@mod": found[0]}}}
            return _reference(names.get(found[0], found[0]), found[1])
        case [("@obj", dict() as content)]:
            json = content
    return _escaped({name: _v4_value(value, names) for name, value in json.items()})


def _document(collection: str, doc_id: str, fields: dict[str, Any]) -> dict[str, Any]:
    """Return an exported document. Fields with the names of metadata are nested in `data`."""
    nested = {name: fields.pop(name) for name in _METADATA if name in fields}
    return {"id": doc_id, "coll": {"@mod": collection}, **fields, "data": nested or None}


def _reference(collection: str, doc_id: str) -> dict[str, Any]:
    return {"@ref": {"id": doc_id, "coll": {"@mod": collection}}}


def _escaped(fields: dict[str, Any]) -> dict[str, Any]:
    return {"@object": fields} if any(name[:1] == "@" for name in fields) else fields
