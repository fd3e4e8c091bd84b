"""The shape of a query: its text with `?` in place of every value, for logs and statistics.

    Product.byName("cup").take(10)  // a comment      Product.byName(?).take(?)

The shape is built from the lexer's tokens, so text that is not a name, a keyword or an operator
cannot reach it. That covers comments, and everything from the first invalid token on. Arguments and
template values are never decoded.

Invariants: the work is bounded, because it runs on the member's event loop.
"""

import re
from collections.abc import Hashable, Iterator

import msgspec

from faunadb.fql.syntax.lexer import Tokens, placeholder_text

BODY_BYTES_MAX = 1024 * 1024
TEMPLATE_BYTES_MAX = 8 * 1024
TEXT_CHARACTERS_MAX = 4000  # of the query; the rest is not read
SHAPE_CHARACTERS_MAX = 1000
FRAGMENTS_MAX = 200
DEPTH_MAX = 4  # of nested templates; each level scans its part of the body again
TRUNCATED = "..."
_NAME = re.compile(r"[\s{]*/\* query ([\w']{1,255}) \*/")
_VALUES = frozenset(("string", "number", "heredoc", "placeholder", "template", "true", "false"))


class _Body(msgspec.Struct):
    query: msgspec.Raw


# The start of an array. The decoder skips the other elements, whereas a list would hold them all.
_Parts = msgspec.defstruct(
    "_Parts", [(f"p{n}", msgspec.Raw, msgspec.Raw()) for n in range(FRAGMENTS_MAX)], array_like=True
)


class _Template(msgspec.Struct):
    # Null for a value, an array or an object. `_Parts` would be built for each repeated key.
    fql: msgspec.Raw = msgspec.Raw(b"null")


class _Outline(msgspec.Struct, frozen=True, gc=False):
    fql: tuple[str | _Outline, ...] | None = None


class _BodyOutline(msgspec.Struct, frozen=True, gc=False):
    query: str | _Outline


_decode_outline = msgspec.json.Decoder(_BodyOutline).decode
_decode_body = msgspec.json.Decoder(_Body).decode
_decode_fragment = msgspec.json.Decoder(str | _Template).decode
_decode_parts = msgspec.json.Decoder(_Parts | None).decode


def template_of(body: bytes) -> Hashable:
    """Return a cheap key that determines the shape, or None for a large or invalid body."""
    try:
        return _decode_outline(body) if len(body) <= TEMPLATE_BYTES_MAX else None
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return None


def query_text(body: bytes) -> tuple[str, bool]:
    """Return the start of the text in a `/query/1` body, and whether that is all of it."""
    text = ""
    is_complete = False
    try:
        if len(body) <= BODY_BYTES_MAX:
            for count, fragment in enumerate(_fragments(_decode_body(body).query, 0)):
                if fragment is None or count == FRAGMENTS_MAX or len(text) > TEXT_CHARACTERS_MAX:
                    break
                text += fragment
            else:
                is_complete = len(text) <= TEXT_CHARACTERS_MAX
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        pass
    return text[:TEXT_CHARACTERS_MAX], is_complete


def name_comment(name: str) -> str:
    """Return the comment that labels a query if it comes first, or first in the query's block."""
    return f"/* query {name} */"


def query_name(text: str) -> str:
    """Return the name in a query's `name_comment`, or "". Any caller can claim any name."""
    match = _NAME.match(text)
    return match[1] if match else ""


def text_shape(text: str, *, is_complete: bool) -> str:
    """Return the shape for a result of `query_text`. It ends in `...` if it is incomplete."""
    tokens = Tokens(text, partial=True)
    shape = "".join(_pieces(tokens)).strip()
    if is_complete and tokens.kinds[-1:] == ["end"] and len(shape) <= SHAPE_CHARACTERS_MAX:
        return shape
    return shape[:SHAPE_CHARACTERS_MAX] + TRUNCATED


def _fragments(raw: msgspec.Raw, depth: int) -> Iterator[str | None]:
    """Yield the text of a template in pieces, and None where a limit is reached.

    Skipping a piece would be unsafe, because it may open or close a string.
    """
    fragment = _decode_fragment(raw)
    if isinstance(fragment, str):
        yield fragment
    elif (parts := _decode_parts(fragment.fql)) is None:
        yield placeholder_text(0)
    elif depth == DEPTH_MAX or depth * len(raw) > BODY_BYTES_MAX:
        yield None
    else:
        yield ""  # counts towards the limit, even if the template is empty
        for part in filter(None, msgspec.structs.astuple(parts)):
            yield from _fragments(part, depth + 1)


def _pieces(tokens: Tokens) -> Iterator[str]:
    position = open_templates = 0
    for kind, start, end in zip(tokens.kinds, tokens.starts, tokens.ends, strict=True):
        if not open_templates:
            yield " " if start > position else ""
            yield "?" if kind in _VALUES else tokens.text[start:end]
        open_templates += (kind == "template") - (kind == "template end")
        position = end
