"""Decoding of request values and encoding of results in the three wire formats.

    tagged      JSON with type tags, such as {"@int": "42"}. All drivers use it.
    simple      Plain JSON, which loses type information.
    decorated   One JSON string that contains the value as FQL text.

Decoding returns values from `faunadb.model.values`. Modules and documents depend on the schema, so
they are returned as `ModuleArgument` and `DocumentArgument` for the evaluator to resolve. The error
messages are those of Fauna v10.

Note: the transaction time is not known when a response is encoded, so `TIME_SENTINEL` is written in
its place. The sentinel contains raw NUL bytes, which cannot occur in user data because JSON strings
always escape them. `fill_transaction_time` substitutes the time when the log entry is appended.
"""

import base64
import binascii
import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from enum import StrEnum
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.syntax.lexer import as_float
from faunadb.fql.wire import time_signatures
from faunadb.fql.wire.decorated import NON_FINITE_DOUBLES, decorate
from faunadb.fql.wire.result import (
    DocumentResult,
    EventSourceResult,
    IdResult,
    ModuleResult,
    OpaqueResult,
    PageResult,
    ReferenceResult,
    Result,
    SetTokenResult,
    TokenResult,
)
from faunadb.model.doubles import java_double, parse_double
from faunadb.model.times import format_date, format_nanos, format_time, parse_date, parse_time
from faunadb.model.values import (
    INT_MAX,
    INT_MIN,
    LONG_MAX,
    LONG_MIN,
    Date,
    Long,
    Time,
    TransactionTime,
    Uuid,
    replace_surrogates,
)

NESTING_LEVELS_MAX = 250  # Within Python's recursion limit. Drivers send fewer than 20 levels.
TIME_SENTINEL = b"\x00ts\x00"
_RAW_TIME = msgspec.Raw(b'"' + TIME_SENTINEL + b'"')
_EPOCH, _MICROSECOND = datetime(1970, 1, 1, tzinfo=UTC), timedelta(microseconds=1)
_DATETIME_US_MAX = (datetime.max.replace(tzinfo=UTC) - _EPOCH) // _MICROSECOND
TOO_DEEP = (
    f"JSON exceeds nesting limit. Flatten the value or query to at most {NESTING_LEVELS_MAX} "
    "levels."
)
_DIGITS = re.compile(r"[+-]?\d{1,20}", re.ASCII)


class Format(StrEnum):
    """The values of the `x-format` header."""

    SIMPLE = "simple"
    TAGGED = "tagged"
    DECORATED = "decorated"


class ModuleArgument(msgspec.Struct, frozen=True):
    """An unresolved reference to a module or collection by name."""

    name: str


class DocumentArgument(msgspec.Struct, frozen=True):
    """An unresolved reference to a document by ID, or to a definition by name.

    For the legacy form "Coll:id", `text` holds the part after the colon, and `id` and `name` are
    None. `extra_values` holds other fields that were sent with the reference. They are discarded
    after the modules in them have been checked.
    """

    coll: str
    id: int | None
    name: str | None
    tag: str = "@ref"  # For errors such as "{tag} field 'coll' requires a module value".
    text: str | None = None
    extra_values: tuple[RequestValue, ...] = ()


class InvalidValue(Exception):
    """A request value cannot be decoded. The message starts with that of Fauna v10."""


RequestValue = object
"""A value of `faunadb.model.values`, an argument struct, or a list or dict of request values."""


# ---------------------------------------------------------------- decoding


def decode_tagged(json: Any, depth: int = 0) -> RequestValue:
    """Decode parsed JSON in the tagged format, nested `depth` levels. Raises `InvalidValue`."""
    if isinstance(json, dict):
        if depth > NESTING_LEVELS_MAX:
            raise InvalidValue(TOO_DEEP)
        if len(json) == 1:
            [(key, content)] = json.items()
            if (scalar := SCALAR_DECODERS.get(key)) is not None:
                if type(content) is not str:
                    raise InvalidValue(f"{key} requires a string value")
                return scalar(content)
            if key[:1] == "@":
                return _decode_container_tag(key, content, depth)
        elif _has_tag(json):
            raise InvalidValue("too many keys in tagged value")
        return _decode_fields(json, depth)
    if type(json) is list:
        if depth > NESTING_LEVELS_MAX:
            raise InvalidValue(TOO_DEEP)
        return [item if type(item) is str else decode_tagged(item, depth + 1) for item in json]
    if type(json) is str or json is None or type(json) is bool:
        return json
    raise InvalidValue("numbers must be tagged")


def decode_simple(json: object) -> RequestValue:
    """Decode parsed JSON in the simple format. Integers beyond 64 bits become doubles."""
    return _decode_simple(json, 0)


def _has_tag(fields: dict[str, Any]) -> bool:
    return "@" in "".join(fields) and any(key[:1] == "@" for key in fields)


def _decode_fields(json: dict[str, Any], depth: int) -> dict[str, RequestValue]:
    return {
        key: value if type(value) is str else decode_tagged(value, depth + 1)
        for key, value in json.items()
    }


def _decode_simple(json: object, depth: int) -> RequestValue:
    if isinstance(json, int) and not LONG_MIN <= json <= LONG_MAX:
        return as_float(json)
    if not isinstance(json, list | dict):
        return json
    if depth > NESTING_LEVELS_MAX:
        raise InvalidValue(TOO_DEEP)
    if isinstance(json, list):
        return [_decode_simple(element, depth + 1) for element in json]
    return {key: _decode_simple(value, depth + 1) for key, value in json.items()}


def _decode_container_tag(tag: str, content: object, depth: int) -> RequestValue:
    if tag == "@object":
        if not isinstance(content, dict):
            raise InvalidValue("@object requires an object value")
        return _decode_fields(content, depth + 1)
    if tag in {"@doc", "@ref"}:
        return _decode_document(tag, decode_tagged(content, depth + 1))
    raise InvalidValue(f"invalid tag '{tag}'")


def _decode_int(text: str) -> int:
    if len(text) < 10 and text.isascii() and text.isdecimal():  # Nine digits always fit.
        return int(text)
    value = _decode_integer(text)
    if value is None or not INT_MIN <= value <= INT_MAX:
        raise InvalidValue("invalid integer")
    return value


def _decode_long(text: str) -> int:
    value = _decode_integer(text)
    if value is None or not LONG_MIN <= value <= LONG_MAX:
        raise InvalidValue("invalid long")
    return Long(value) if INT_MIN <= value <= INT_MAX else value


def _decode_integer(text: str) -> int | None:
    is_plain = text.isdecimal() and text.isascii() and len(text) <= 20
    return int(text) if is_plain or _DIGITS.fullmatch(text) else None


def _decode_double(text: str) -> float:
    value = parse_double(text)
    if value is None:
        raise InvalidValue("invalid double")
    return value


def _decode_time(text: str) -> Time:
    value = parse_time(text)
    if value is None:
        raise InvalidValue("invalid time")
    return value


def _decode_date(text: str) -> Date:
    value = parse_date(text)
    if value is None:
        raise InvalidValue("invalid date")
    return value


def _decode_bytes(text: str) -> bytes:
    """Decode Base64. Padding is optional. The URL-safe alphabet and whitespace are rejected."""
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
    except binascii.Error, ValueError:
        raise InvalidValue("invalid bytes") from None


SCALAR_DECODERS: dict[str, Callable[[str], RequestValue]] = {
    "@int": _decode_int,
    "@long": _decode_long,
    "@double": _decode_double,
    "@time": _decode_time,
    "@date": _decode_date,
    "@bytes": _decode_bytes,
    "@mod": ModuleArgument,
}


_NEEDS_RESOLUTION = frozenset(
    {ModuleArgument, DocumentArgument, list, dict}
)  # Values of these types may contain a module name that must be checked against the schema.


def _decode_document(tag: str, content: RequestValue) -> DocumentArgument:
    """Decode a `@doc` or `@ref`. Fields besides `coll`, `id` and `name` may be any valid value."""
    if isinstance(content, str):
        coll, *texts = content.split(":")
        if len(texts) != 1:
            raise InvalidValue("doc id must be in the format <coll>:<id>")
        return DocumentArgument(coll, None, None, tag, texts[0])
    if not isinstance(content, dict):
        raise InvalidValue(f"{tag} requires an object value")
    if "coll" not in content:
        raise InvalidValue(f"{tag} field 'coll' is required")
    module = content["coll"]
    if not isinstance(module, ModuleArgument):
        raise InvalidValue(f"{tag} field 'coll' requires a module value")
    coll = module.name
    extra_values = tuple(value for value in content.values() if type(value) in _NEEDS_RESOLUTION)
    extra_values = (
        extra_values if len(extra_values) > 1 else ()
    )  # `coll` is always resolved anyway.
    for field in ("id", "name"):
        if field in content:
            text = content[field]
            if not isinstance(text, str):
                raise InvalidValue(f"{tag} field '{field}' requires a string value")
            if field == "name":
                return DocumentArgument(coll, None, text, tag, extra_values=extra_values)
            doc_id = _decode_integer(text)
            if doc_id is None or not LONG_MIN <= doc_id <= LONG_MAX:
                raise InvalidValue(f"{tag} field 'id' must be an integer")
            return DocumentArgument(coll, doc_id, None, tag, extra_values=extra_values)
    return DocumentArgument(coll, None, None, tag, extra_values=extra_values)


# ---------------------------------------------------------------- encoding

_encoder = msgspec.json.Encoder()
CheckText = Callable[[int, int], None] | None


def encode_result(result: Result, form: Format, check_text: CheckText = None) -> bytes:
    """Encode a result tree as JSON, with `TIME_SENTINEL` in place of the transaction time.

    Raises `value_too_large` if the tree is nested too deeply. The evaluation has charged for the
    size of the tree, but not for the indentation of the decorated format. `check_text` therefore
    receives the number of pieces and bytes of that text as it grows, and may raise.
    """
    try:
        build_tree = _TREE_BUILDERS.get(form)
        return (
            _encode_decorated(result, check_text)
            if build_tree is None
            else _json(build_tree(result))
        )
    except RecursionError:
        message = "Value too large: the result is nested too deeply. Return a flatter value."
        raise QueryError("value_too_large", message) from None


def encode_error(error: QueryError, form: Format, check_text: CheckText = None) -> bytes:
    """Encode the `error` object of a response. An `abort` value is encoded like a result."""
    body: dict[str, Any] = {"code": error.code, "message": error.message}
    if error.constraint_failures:
        body["constraint_failures"] = [
            {"paths": [list(path) for path in paths], "message": message}
            for paths, message in error.constraint_failures
        ]
    if error.code == "abort":
        body["abort"] = msgspec.Raw(encode_result(error.abort, form, check_text))
    return _json(body)


def _json(tree: Any) -> bytes:
    try:
        return _encoder.encode(tree)
    except UnicodeEncodeError:
        return _encoder.encode(_replace_surrogates_in_tree(tree))


def _replace_surrogates_in_tree(tree: Any) -> Any:
    match tree:
        case str():
            return replace_surrogates(tree)
        case dict():
            return {
                replace_surrogates(key): _replace_surrogates_in_tree(item)
                for key, item in tree.items()
            }
        case list() | tuple():
            return [_replace_surrogates_in_tree(item) for item in tree]
    return tree


def fill_transaction_time(response: bytes, ts: int) -> bytes:
    """Replace each `TIME_SENTINEL` with the formatted time `ts` (microseconds)."""
    if 0 not in response:  # Only a sentinel has a NUL, and the search for one byte is much faster.
        return response
    time = format_nanos(ts * 1000).encode()
    response = response.replace(TIME_SENTINEL, time)
    return time_signatures.sign_times(response, time) if 0 in response else response


_NESTED_MODULES = {"Collection.Deleted": "Deleted", "FQL.Schema": "Schema"}


def _unqualified(name: str) -> str:
    """Return a module name without its parent. A dot in an imported collection's name is kept."""
    return _NESTED_MODULES.get(name, name)


_UNTAGGED_TYPES = frozenset({str, bool, type(None)})


def _tagged(value: Any) -> Any:
    """Build the tagged JSON tree."""
    kind = type(value)
    return value if kind in _UNTAGGED_TYPES else _TAGGED[kind](value)


def _tagged_array(values: list[Any]) -> list[Any]:
    for value in values:
        if type(value) not in _UNTAGGED_TYPES:
            return [v if type(v) in _UNTAGGED_TYPES else _TAGGED[type(v)](v) for v in values]
    return values


def _tagged_object(
    fields: dict[str, Any], metadata: dict[str, Any] | None = None
) -> dict[str, Any]:
    """Encode an object. `metadata` holds fields that come first."""
    encoded = fields.copy() if metadata is None else metadata | fields
    for key, value in fields.items():
        if (kind := type(value)) in _UNTAGGED_TYPES:
            continue
        if kind is int and INT_MIN <= value <= INT_MAX:
            encoded[key] = {"@int": f"{value}"}
        else:
            encoded[key] = _TAGGED[kind](value)
    return {"@object": encoded} if _has_tag(fields) else encoded


def _ts(ts: int | None) -> Any:
    """Return the time of a version, given in microseconds, for the JSON encoder."""
    if ts is None:
        return _RAW_TIME
    if ts % 1000 and 0 < ts <= _DATETIME_US_MAX:
        return _EPOCH + _MICROSECOND * ts  # The encoder formats it with six fractional digits.
    return format_nanos(ts * 1000)


def _tagged_document(doc: DocumentResult) -> dict[str, Any]:
    key, identifier = ("name", doc.name) if doc.id is None else ("id", f"{doc.id}")
    metadata = {
        key: identifier,
        "coll": {"@mod": _unqualified(doc.coll)},
        "ts": {"@time": _ts(doc.ts)},
    }
    if doc.ttl is not None:
        metadata["ttl"] = {"@time": format_time(doc.ttl)}
    return {"@doc": _tagged_object(doc.fields, metadata)}


def _tagged_reference(ref: ReferenceResult) -> dict[str, Any]:
    encoded: dict[str, Any] = {"name": ref.name} if ref.id is None else {"id": str(ref.id)}
    encoded["coll"] = {"@mod": _unqualified(ref.coll)}
    if ref.cause:
        encoded |= {"exists": False, "cause": ref.cause}
    return {"@ref": encoded}


def _token(token: TokenResult) -> Any:
    if not token.begins_now:
        return token.text
    suffix = b"." + TIME_SENTINEL + time_signatures.placeholder(token.time_key)
    return msgspec.Raw(b'"' + token.text.encode() + suffix + b'"')


def _page(page: PageResult, encode: Callable[[Any], Any]) -> dict[str, Any]:
    encoded: dict[str, Any] = {"data": encode(page.data)}
    if page.after is not None:
        encoded["after"] = _token(page.after)
    return encoded


def _base64(value: bytes) -> str:
    return base64.b64encode(value).decode()


_TAGGED: dict[type, Callable[[Any], Any]] = {
    int: lambda value: {"@int" if INT_MIN <= value <= INT_MAX else "@long": str(value)},
    dict: _tagged_object,
    list: _tagged_array,
    Long: lambda value: {"@long": str(int(value))},
    float: lambda value: {"@double": java_double(value)},
    bytes: lambda value: {"@bytes": _base64(value)},
    Time: lambda value: {"@time": format_time(value)},
    TransactionTime: lambda _: {"@time": _RAW_TIME},
    Date: lambda value: {"@date": format_date(value)},
    Uuid: lambda value: {"@uuid": value.text},
    DocumentResult: _tagged_document,
    ReferenceResult: _tagged_reference,
    ModuleResult: lambda value: {"@mod": _unqualified(value.name)},
    IdResult: lambda value: str(value.id),
    TokenResult: _token,
    PageResult: lambda value: {"@set": _page(value, _tagged_array)},
    SetTokenResult: lambda value: {"@set": _token(value.cursor)},
    EventSourceResult: lambda value: {"@stream": _token(value.token)},
    OpaqueResult: lambda value: value.text,
}


def _simple(value: Any) -> Any:
    kind = type(value)
    if value is None or kind in {str, bool, int}:
        return value
    if kind is dict:
        return {key: _simple(element) for key, element in value.items()}
    if kind is list:
        return [_simple(element) for element in value]
    encode = _SIMPLE.get(kind)
    assert encode is not None, f"{kind.__name__} is not a result type"
    return encode(value)


def _simple_document(doc: DocumentResult) -> dict[str, Any]:
    encoded: dict[str, Any] = {"name": doc.name} if doc.id is None else {"id": str(doc.id)}
    encoded |= {"coll": _unqualified(doc.coll), "ts": _ts(doc.ts)}
    if doc.ttl is not None:
        encoded["ttl"] = format_time(doc.ttl)
    for key, value in doc.fields.items():
        encoded[key] = _simple(value)
    return encoded


def _simple_reference(ref: ReferenceResult) -> dict[str, Any] | None:
    if ref.cause:
        return None
    return ({"name": ref.name} if ref.id is None else {"id": str(ref.id)}) | {
        "coll": _unqualified(ref.coll)
    }


def _simple_double(value: float) -> Any:
    """Return a double for JSON. NaN and the infinities become strings, because JSON lacks them."""
    text = java_double(value)
    return text if text in NON_FINITE_DOUBLES else value


_SIMPLE: dict[type, Callable[[Any], Any]] = {
    Long: int,
    float: _simple_double,
    bytes: _base64,
    Time: format_time,
    TransactionTime: lambda _: _RAW_TIME,
    Date: format_date,
    Uuid: lambda value: value.text,
    DocumentResult: _simple_document,
    ReferenceResult: _simple_reference,
    ModuleResult: lambda value: _unqualified(value.name),
    IdResult: lambda value: str(value.id),
    PageResult: lambda value: _page(value, _simple),
    TokenResult: _token,
    SetTokenResult: lambda value: _token(value.cursor),
    EventSourceResult: lambda value: _token(value.token),
    OpaqueResult: lambda value: value.text,
}


_TREE_BUILDERS = {Format.TAGGED: _tagged, Format.SIMPLE: _simple}


def _encode_decorated(result: Result, check_text: CheckText) -> bytes:
    """Join the decorated pieces into one JSON string, with `TIME_SENTINEL` for each None."""
    pieces = []
    size = 0
    for piece in decorate(result):
        pieces.append(TIME_SENTINEL if piece is None else _json(piece)[1:-1])
        size += len(pieces[-1])
        if check_text is not None:
            check_text(len(pieces), size)
    return b'"' + b"".join(pieces) + b'"'
