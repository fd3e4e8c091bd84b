"""The shape of a query: its text with `?` in place of every value, for logs.

    Product.byName("cup").take(10)  // a comment      Product.byName(?).take(?)

The shape is built from the lexer's tokens, so text that is not a name, a keyword or an operator
cannot reach it. That covers comments, and everything from the first invalid token on. Arguments and
template values are never decoded.

Invariants: the work is bounded, because it runs on the member's event loop.
"""

from collections.abc import Iterator

import msgspec

from faunadb.fql.syntax.lexer import Tokens, placeholder_text

BODY_BYTES_MAX = 1024 * 1024
TEXT_CHARACTERS_MAX = 4000  # of the query; the rest is not read
SHAPE_CHARACTERS_MAX = 1000
FRAGMENTS_MAX = 200
DEPTH_MAX = 4  # of nested templates; each level scans its part of the body again
TRUNCATED = "..."
_VALUES = frozenset(("string", "number", "heredoc", "placeholder", "template", "true", "false"))


class _Body(msgspec.Struct):
    query: msgspec.Raw


class _Template(msgspec.Struct):
    fql: list[msgspec.Raw] | None = None  # None for a value, an array or an object


_decode_body = msgspec.json.Decoder(_Body).decode
_decode_fragment = msgspec.json.Decoder(str | _Template).decode


def query_shape(body: bytes) -> str:
    """Return the shape of the query in a `/query/1` body. It ends in `...` if it is incomplete."""
    text, is_complete = "", False
    try:
        if len(body) <= BODY_BYTES_MAX:
            for count, fragment in enumerate(_fragments(_decode_body(body).query, 0)):
                if fragment is None or count == FRAGMENTS_MAX or len(text) > TEXT_CHARACTERS_MAX:
                    break
                text += fragment
            else:
                is_complete = len(text) <= TEXT_CHARACTERS_MAX
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        pass
    tokens = Tokens(text[:TEXT_CHARACTERS_MAX], partial=True)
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
    elif fragment.fql is None:
        yield placeholder_text(0)
    elif depth == DEPTH_MAX or len(fragment.fql) > TEXT_CHARACTERS_MAX:
        yield None
    else:
        yield ""  # counts towards the limit, even if the template is empty
        for part in fragment.fql:
            yield from _fragments(part, depth + 1)


def _pieces(tokens: Tokens) -> Iterator[str]:
    position = open_templates = 0
    for kind, start, end in zip(tokens.kinds, tokens.starts, tokens.ends, strict=True):
        if not open_templates:
            yield " " if start > position else ""
            yield "?" if kind in _VALUES else tokens.text[start:end]
        open_templates += (kind == "template") - (kind == "template end")
        position = end
