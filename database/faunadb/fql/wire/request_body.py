"""Decoding of a `/query/1` request body into query text, template values and arguments.

    body := {"query": Q, "arguments": {name: value, ...}}
    Q    := text | {"fql": [Q, ...]} | {"value": tagged} | {"array": [Q, ...]}
          | {"object": {key: Q, ...}}

Fragments are concatenated as text, which clients rely on (`${base}.map(...)`, `"n #{${v}}"`). A
fragment directly inside an array or object is put in parentheses. A value becomes a placeholder
(`lexer.placeholder_text`), and an array or object that contains only values becomes one value.
Template values are always tagged. `arguments` are tagged unless the `x-format` header is `simple`.

Drivers nearly always send a flat list of fragments and values without arguments.
`_decode_fast_path` handles that shape. All other bodies, including invalid ones, take the general
path.

Note: msgspec keeps only the last of two duplicate keys. A body that may contain `{"object": ...}`
is therefore parsed again with the standard library, which exposes the duplicates.
"""

import itertools
import json
import sys
from collections import Counter
from typing import Any, NoReturn

import msgspec

from faunadb.cache import memoized, text_bytes
from faunadb.errors import InvalidRequest
from faunadb.fql.syntax.diagnostics import Diagnostic, InvalidQuery
from faunadb.fql.syntax.lexer import placeholder_text
from faunadb.fql.syntax.unparse import quote
from faunadb.fql.wire.tagged import (
    NESTING_LEVELS_MAX,
    Format,
    InvalidValue,
    RequestValue,
    decode_simple,
    decode_tagged,
)

# Python's default. The higher limit that is set for query evaluation would let deeply nested JSON
# waste 20 ms before it fails.
_RECURSION_LIMIT = 1000
_NESTING_CHECK_BYTES = 8 * 1024
_TOO_DEEP = "JSON exceeds nesting limit"
_KINDS = ("fql", "value", "array", "object")
_LABELS: dict[type, str] = {
    int: "Integer",
    bool: "Boolean",
    type(None): "Null",
    float: "Double",
    str: "String",
    list: "Array Start",
}


class DecodedQuery(msgspec.Struct, frozen=True):
    """A decoded request. Placeholder n in `text` refers to `values[n]`."""

    text: str
    values: tuple[RequestValue, ...]
    arguments: dict[str, RequestValue]


class InvalidTemplateValue(InvalidQuery):
    """A value in the query template cannot be decoded. The diagnostics' spans refer to `text`."""

    def __init__(self, text: str, *diagnostics: Diagnostic) -> None:
        super().__init__(*diagnostics)
        self.text = text


def decode_request(body: bytes | memoryview, form: Format) -> DecodedQuery:
    """Decode the body of `/query/1`.

    Raises `InvalidRequest` for a malformed body, or `InvalidTemplateValue` for an invalid value.
    """
    plain = _decode_fast_path(body)
    if plain is not None:
        return plain
    document = _parse(body)
    if not isinstance(document, dict):
        _unexpected(document, "Object")
    if "query" not in document:
        raise InvalidRequest("Invalid request body")
    template = _Template()
    template.add(_fold(document["query"], 0))
    arguments = _decode_arguments(document.get("arguments"), form)
    return template.finish(arguments)


class _PlainValue(msgspec.Struct, forbid_unknown_fields=True, gc=False):
    value: Any


class _PlainQuery(msgspec.Struct, forbid_unknown_fields=True, gc=False):
    fql: list[str | _PlainValue]


class _PlainRequest(msgspec.Struct, gc=False):
    query: _PlainQuery
    arguments: dict[str, Any] | None = None


_plain_decoder = msgspec.json.Decoder(_PlainRequest)


def _decode_fast_path(body: bytes | memoryview) -> DecodedQuery | None:
    """Decode a flat list of fragments and values. Return None for any other or invalid body."""
    try:
        request = _plain_decoder.decode(body)
        if request.arguments:
            return None
        values: list[RequestValue] = []
        pieces: list[str | None] = []
        for part in request.query.fql:
            if isinstance(part, str):
                pieces.append(part)
            else:
                values.append(decode_tagged(part.value))
                pieces.append(None)
        text = _plain_text(tuple(pieces))
    except (msgspec.MsgspecError, InvalidValue, ValueError, RecursionError):
        return None
    return None if text is None else DecodedQuery(text, tuple(values), {})


@memoized(lambda pieces: text_bytes(*pieces))
def _plain_text(pieces: tuple[str | None, ...]) -> str | None:
    """Join the fragments, with a placeholder for each None. Return None if one contains NUL."""
    if any(piece is not None and "\0" in piece for piece in pieces):
        return None
    count = itertools.count()
    return "".join([placeholder_text(next(count)) if p is None else p for p in pieces])


def bad_body(detail: str) -> InvalidRequest:
    return InvalidRequest(f"Invalid request body: {detail}")


# ---------------------------------------------------------------- JSON


class _Object(dict[str, Any]):
    """A JSON object that records a key that occurred more than once."""

    duplicate: str | None = None


def check_nesting(body: bytes) -> None:
    """Reject a large body whose first bytes are nested too deeply, before it is forwarded.

    Raises `InvalidRequest`. Errors later in the body are found when it is fully decoded.
    """
    try:
        msgspec.json.decode(memoryview(body)[:_NESTING_CHECK_BYTES])
    except RecursionError:
        raise bad_body(_TOO_DEEP) from None
    except (msgspec.MsgspecError, ValueError):
        return  # Expected, because the prefix is truncated JSON.


def _parse(body: bytes | memoryview) -> Any:
    if not body:
        raise InvalidRequest("No request body provided")
    saved_limit = sys.getrecursionlimit()
    sys.setrecursionlimit(min(saved_limit, _RECURSION_LIMIT))
    try:
        document = msgspec.json.decode(body)
        if b'"object"' in bytes(body):
            document = json.loads(bytes(body), object_pairs_hook=_keep_duplicate)
    except RecursionError:
        raise bad_body(_TOO_DEEP) from None
    except (msgspec.MsgspecError, ValueError):
        raise InvalidRequest("Invalid request body") from None
    finally:
        sys.setrecursionlimit(saved_limit)
    return document


def _keep_duplicate(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields = _Object(pairs)
    if len(fields) < len(pairs):
        fields.duplicate = Counter(key for key, _ in pairs).most_common(1)[0][0]
    return fields


def _unexpected(found: object, expected: str) -> NoReturn:
    label = _LABELS.get(type(found), "Object Start")
    raise bad_body(f"Unexpected JSON {label}. Expected {expected}.")


# ---------------------------------------------------------------- folding


class _Constant(msgspec.Struct, frozen=True):
    """A template value, or its decoding `error`, which is reported once its span is known."""

    value: RequestValue
    error: str = ""


_Folded = _Constant | list["str | _Constant"]
"""A decoded template: either one value, or a list of text fragments and values."""


def _fold(query: Any, depth: int) -> _Folded:
    """Decode one Q of the grammar. Excessive nesting is rejected before it overflows the stack."""
    if isinstance(query, str):
        if "\0" in query:
            raise bad_body("FQL strings cannot contain NUL characters")
        return [query]
    if not isinstance(query, dict):
        _unexpected(query, "query template")
    if depth > NESTING_LEVELS_MAX:
        raise bad_body(_TOO_DEEP)
    kind = next(iter(query), None)
    if len(query) != 1 or kind not in _KINDS:
        expected = "an object with a single key 'fql', 'value', 'array', or 'object'"
        raise bad_body(f"Unexpected JSON Object Field Name. Expected {expected}.")
    content = query[kind]
    if kind == "value":
        return _constant(content)
    if kind == "object":
        return _fold_object(content, depth)
    if not isinstance(content, list):
        _unexpected(content, "Array Start")
    parts = [_fold(part, depth + 1) for part in content]
    return _join(parts) if kind == "fql" else _fold_array(parts)


def _constant(content: Any) -> _Constant:
    try:
        return _Constant(decode_tagged(content))
    except InvalidValue as error:
        return _Constant(None, str(error))


def _join(parts: list[_Folded]) -> _Folded:
    pieces: list[str | _Constant] = []
    for part in parts:
        if isinstance(part, list):
            pieces.extend(part)
        else:
            pieces.append(part)
    return pieces


def _fold_array(parts: list[_Folded]) -> _Folded:
    constants = [part for part in parts if isinstance(part, _Constant)]
    if len(constants) == len(parts):
        return _combine_constants([part.value for part in constants], constants)
    pieces: list[str | _Constant] = ["["]
    for nth, part in enumerate(parts):
        pieces.append(", " if nth else "")
        pieces.extend(_parenthesised(part))
    return [*pieces, "]"]


def _fold_object(content: Any, depth: int) -> _Folded:
    if not isinstance(content, dict):
        _unexpected(content, "Object Start")
    if isinstance(content, _Object) and content.duplicate is not None:
        raise bad_body(f"Duplicate object field `{content.duplicate}`")
    parts = {key: _fold(part, depth + 1) for key, part in content.items()}
    constants = [part for part in parts.values() if isinstance(part, _Constant)]
    if len(constants) == len(parts):
        values = zip(parts, constants, strict=True)
        return _combine_constants({key: part.value for key, part in values}, constants)
    pieces: list[str | _Constant] = ["{ "]
    for nth, (key, part) in enumerate(parts.items()):
        pieces.append(f"{', ' if nth else ''}{quote(key)}: ")
        pieces.extend(_parenthesised(part))
    return [*pieces, " }"]


def _combine_constants(value: RequestValue, parts: list[_Constant]) -> _Constant:
    return _Constant(value, next((part.error for part in parts if part.error), ""))


def _parenthesised(part: _Folded) -> list[str | _Constant]:
    return [part] if isinstance(part, _Constant) else ["(", *part, ")"]


class _Template:
    """A builder for the query text and its list of values."""

    def __init__(self) -> None:
        self._pieces: list[str] = []
        self._values: list[RequestValue] = []
        self._length = 0
        self._problems: list[Diagnostic] = []

    def add(self, folded: _Folded) -> None:
        for piece in folded if isinstance(folded, list) else [folded]:
            if isinstance(piece, str):
                self._append(piece)
                continue
            text = placeholder_text(len(self._values))
            if piece.error:
                span = (self._length, self._length + len(text))
                self._problems.append(Diagnostic(piece.error, span))
            self._append(text)
            self._values.append(piece.value)

    def finish(self, arguments: dict[str, RequestValue]) -> DecodedQuery:
        text = "".join(self._pieces)
        if self._problems:
            raise InvalidTemplateValue(text, *self._problems)
        return DecodedQuery(text, tuple(self._values), arguments)

    def _append(self, text: str) -> None:
        self._pieces.append(text)
        self._length += len(text)


# ---------------------------------------------------------------- arguments


def _decode_arguments(arguments: Any, form: Format) -> dict[str, RequestValue]:
    if arguments is None:
        return {}
    if not isinstance(arguments, dict):
        _unexpected(arguments, "Object")
    decode = decode_simple if form is Format.SIMPLE else decode_tagged
    decoded: dict[str, RequestValue] = {}
    for name, value in arguments.items():
        try:
            decoded[name] = decode(value)
        except InvalidValue as error:
            raise InvalidRequest(f"Invalid argument '{name}': {error}") from None
    return decoded
