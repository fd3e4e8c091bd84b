"""Decoding of a `/query/1` request body into query text, template values and arguments.

    body := {"query": Q, "arguments": {name: value, ...}}
    Q    := text | {"fql": [Q, ...]} | {"value": tagged} | {"array": [Q, ...]}
          | {"object": {key: Q, ...}}

Fragments are concatenated as text, which clients rely on (`${base}.map(...)`, `"n #{${v}}"`). A
fragment directly inside an array or object is put in parentheses. A value becomes a placeholder
(`lexer.placeholder_text`), and an array or object that contains only values becomes one value.
Template values are always tagged. `arguments` are tagged unless the `x-format` header is `simple`.

Note: msgspec keeps only the last of two duplicate keys. A body that may have lost a field of an
`{"object": ...}` is therefore parsed again with the standard library, which exposes the duplicates.
"""

import json
import re
from collections import Counter
from collections.abc import Iterable
from itertools import accumulate
from typing import Any, NoReturn

import msgspec

from faunadb.errors import InvalidRequest
from faunadb.fql.syntax.diagnostics import Diagnostic, InvalidQuery
from faunadb.fql.syntax.lexer import placeholder_text
from faunadb.fql.syntax.unparse import quote
from faunadb.fql.wire.tagged import (
    NESTING_LEVELS_MAX,
    TOO_DEEP,
    Format,
    InvalidValue,
    RequestValue,
    decode_simple,
    decode_tagged,
)

# The decoder's own limit depends on the version of Python and on the size of the stack.
_JSON_LEVELS_MAX = 1000
_NESTING_CHECK_BYTES = 8 * 1024
QUICK_BYTES_MAX = 64 * 1024  # Decoding this many bytes of small values takes about 10 ms.
TEXT_BYTES_PER_BYTE = 32  # Decoding one byte of those takes longer than this many of a string.
_COLON = ord(":")
_TAG_STARTS = (b"@", b"\\u0040")
_LEVEL_CHANGES = bytes.maketrans(b"[{]}", b"\x01\x01\xff\xff")  # as signed bytes
_NOT_STRUCTURE = bytes(set(range(256)) - set(b'"[]{}'))
_PLACEHOLDERS = re.compile("\0[0-9]+\0")
_decode_json = msgspec.json.Decoder().decode
_encode_json = msgspec.json.Encoder().encode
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
    document = _parse(bytes(body))
    if not isinstance(document, dict):
        _unexpected(document, "Object")
    if "query" not in document:
        raise InvalidRequest("Invalid request body")
    values: list[RequestValue] = []
    text = _fold(document["query"], values, 0)
    if text is None:
        text = placeholder_text(0)
    given = document.get("arguments")
    arguments = {} if given is None or given == {} else _decode_arguments(given, form)
    if _Invalid in map(type, values):
        raise InvalidTemplateValue(text, *_diagnostics(text, values))
    return DecodedQuery(text, tuple(values), arguments)


def bad_body(detail: str) -> InvalidRequest:
    return InvalidRequest(f"Invalid request body: {detail}")


# ---------------------------------------------------------------- JSON


class _Object(dict[str, Any]):
    """A JSON object that records a key that occurred more than once."""

    duplicate: str | None = None


def is_quick_to_decode(body: bytes) -> bool:
    """Return whether decoding a body takes no more work than `QUICK_BYTES_MAX` of small values.

    The content of a string value, or of `@bytes`, is only copied, so it counts for little. The name
    of a field and the content of any other tag are examined further, and count in full.

    >>> is_quick_to_decode(b'["%b"]' % (b"1," * 50_000)), is_quick_to_decode(b"[1," * 50_000)
    (True, False)
    """
    if len(body) <= QUICK_BYTES_MAX:
        return True
    if len(body) > QUICK_BYTES_MAX * TEXT_BYTES_PER_BYTE:
        return False
    if body.count(b"\\\\") + body.count(b'\\"') > QUICK_BYTES_MAX:  # Each is replaced below.
        return False
    parts = _without_escaped_quotes(body).split(b'"', QUICK_BYTES_MAX)
    strings = parts[1::2]
    text_bytes = sum(
        len(string)
        for previous, string, following in zip([b"", *strings], strings, parts[2::2], strict=False)
        if _COLON not in following
        and (not previous.startswith(_TAG_STARTS) or previous == b"@bytes")
    )
    return len(body) - text_bytes + text_bytes // TEXT_BYTES_PER_BYTE <= QUICK_BYTES_MAX


def _without_escaped_quotes(body: bytes) -> bytes:
    """Return JSON of the same length in which every quote begins or ends a string."""
    return body.replace(b"\\\\", b"__").replace(b'\\"', b"__")


def check_nesting(body: bytes) -> None:
    """Reject a body whose first bytes are nested too deeply, without decoding it.

    Raises `InvalidRequest`. Errors later in the body are found when it is fully decoded.
    """
    _check_levels(bytes(body[:_NESTING_CHECK_BYTES]))


def _check_levels(body: bytes) -> None:
    """Reject JSON with more than `_JSON_LEVELS_MAX` levels, without recursion."""
    if body.count(b"[") + body.count(b"{") <= _JSON_LEVELS_MAX:
        return
    unescaped = _without_escaped_quotes(body)
    structure = unescaped.translate(_LEVEL_CHANGES, _NOT_STRUCTURE).replace(b'""', b"")
    level = quotes = 0
    for start in range(0, len(structure), _NESTING_CHECK_BYTES):
        parts = structure[start : start + _NESTING_CHECK_BYTES].split(b'"')
        outside_strings = memoryview(b"".join(parts[quotes % 2 :: 2])).cast("b")
        levels = list(accumulate(outside_strings, initial=level))
        if max(levels) > _JSON_LEVELS_MAX:
            raise bad_body(TOO_DEEP)
        level = levels[-1]
        quotes = quotes + len(parts) - 1


def _parse(body: bytes) -> Any:
    if not body:
        raise InvalidRequest("No request body provided")
    if len(body) > _JSON_LEVELS_MAX:
        _check_levels(body)
    try:
        document = _decode_json(body)
        # A dropped field takes the quotes of its key with it. Only an escape could add others.
        if body.find(b'"object"') >= 0 and (
            b"\\u0022" in body or _encode_json(document).count(b'"') != body.count(b'"')
        ):
            document = json.loads(body, object_pairs_hook=_keep_duplicate)
    except RecursionError:
        raise bad_body(TOO_DEEP) from None
    except msgspec.MsgspecError, ValueError:
        raise InvalidRequest("Invalid request body") from None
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


class _Invalid(msgspec.Struct, frozen=True):
    """A template value that cannot be decoded. `error` is reported once its span is known."""

    error: str


def _fold(query: Any, values: list[RequestValue], depth: int) -> str | None:
    """Append the values of one Q of the grammar to `values`, and return its text.

    Return None if the Q is a single value. Excessive nesting is rejected before it overflows the
    stack.
    """
    if type(query) is str:
        if "\0" in query:
            raise bad_body("FQL strings cannot contain NUL characters")
        return query
    if not isinstance(query, dict):
        _unexpected(query, "query template")
    if depth > NESTING_LEVELS_MAX:
        raise bad_body(TOO_DEEP)
    if len(query) == 1:
        if "value" in query:
            value = query["value"]
            try:
                values.append(value if type(value) is str else decode_tagged(value))
            except InvalidValue as error:
                values.append(_Invalid(str(error)))
            return None
        if "fql" in query:
            return _fold_fragments(query["fql"], values, depth + 1)
        if "object" in query:
            return _fold_object(query["object"], values, depth + 1)
        if "array" in query:
            return _fold_array(query["array"], values, depth + 1)
    expected = "an object with a single key 'fql', 'value', 'array', or 'object'"
    raise bad_body(f"Unexpected JSON Object Field Name. Expected {expected}.")


def _fold_fragments(content: Any, values: list[RequestValue], depth: int) -> str:
    if type(content) is not list:
        _unexpected(content, "Array Start")
    pieces = []
    for part in content:
        if type(part) is str and "\0" not in part:
            pieces.append(part)
        else:
            text = _fold(part, values, depth)
            pieces.append(placeholder_text(len(values) - 1) if text is None else text)
    return "".join(pieces)


def _fold_array(content: Any, values: list[RequestValue], depth: int) -> str | None:
    if type(content) is not list:
        _unexpected(content, "Array Start")
    elements = _fold_elements(content, values, depth)
    return None if elements is None else f"[{', '.join(elements)}]"


def _fold_object(content: Any, values: list[RequestValue], depth: int) -> str | None:
    if not isinstance(content, dict):
        _unexpected(content, "Object Start")
    if type(content) is _Object and content.duplicate is not None:
        raise bad_body(f"Duplicate object field `{content.duplicate}`")
    elements = _fold_elements(content.values(), values, depth)
    if elements is not None:
        fields = [f"{quote(key)}: {text}" for key, text in zip(content, elements, strict=True)]
        return f"{{ {', '.join(fields)} }}"
    if isinstance(constants := values[-1], list):
        values[-1] = dict(zip(content, constants, strict=True))
    return None


def _fold_elements(
    parts: Iterable[Any], values: list[RequestValue], depth: int
) -> list[str] | None:
    """Return the text of each part, or None if all parts are values.

    In that case, the values are appended as one list, or as the first of them that is invalid.
    """
    first = len(values)
    elements: list[str | int] = []  # text, or the number of a value
    has_text = False
    for part in parts:
        text = _fold(part, values, depth)
        if text is None:
            elements.append(len(values) - 1)
        else:
            elements.append(f"({text})")
            has_text = True
    if has_text:
        return [item if isinstance(item, str) else placeholder_text(item) for item in elements]
    constants = values[first:]
    if _Invalid in map(type, constants):
        values[first:] = [next(value for value in constants if type(value) is _Invalid)]
    else:
        values[first:] = [constants]
    return None


def _diagnostics(text: str, values: list[RequestValue]) -> list[Diagnostic]:
    """Return the error of each invalid value, located at its placeholder."""
    return [
        Diagnostic(value.error, placeholder.span())
        for value, placeholder in zip(values, _PLACEHOLDERS.finditer(text), strict=True)
        if type(value) is _Invalid
    ]


# ---------------------------------------------------------------- arguments


def _decode_arguments(arguments: Any, form: Format) -> dict[str, RequestValue]:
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
