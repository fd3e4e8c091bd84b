"""Colors for FQL and JSON, and the escaping of text that must not control the terminal."""

import os
import re
import shutil
import sys
from collections.abc import Iterator

import click

from faunadb.fql.syntax.lexer import KEYWORDS, Tokens

HIGHLIGHTED_CHARACTERS_MAX = 1_000_000
# Control characters except tab and newline, marks that reorder text, and lone surrogates.
_UNSAFE = re.compile(
    r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]"
)
_COLORS = {
    **dict.fromkeys(KEYWORDS, "magenta"),
    **dict.fromkeys(("number", "true", "false", "null"), "yellow"),
    **dict.fromkeys(("string", "heredoc", "template", "text", "template end"), "green"),
}
_COMMENT_COLOR = "bright_black"
_UNFINISHED = re.compile(r"""(?P<string>["']|<<[-+])|//|/\*""")


def escape(text: str) -> str:
    r"""Replace the characters that could control a terminal with escapes such as `\u001b`."""
    return _UNSAFE.sub(lambda found: f"\\u{ord(found[0]):04x}", text)


def highlight(text: str) -> Iterator[tuple[str, str]]:
    """Yield (color, piece) for consecutive pieces of `text`, which may be unfinished.

    A color is a name for `click.style`, or "" for none.
    """
    tokens = Tokens(text, partial=True)
    position = 0
    kinds = [*tokens.kinds, ""]
    for index, (start, end) in enumerate(zip(tokens.starts, tokens.ends, strict=True)):
        if gap := text[position:start]:
            yield "" if gap.isspace() else _COMMENT_COLOR, gap
        kind = kinds[index]
        position = end
        if kind in ("identifier", "string") and kinds[index + 1] == ":":
            yield "cyan", text[start:end]
        elif kind == "identifier" and text[start].isupper():
            yield "blue", text[start:end]
        else:
            yield _COLORS.get(kind, ""), text[start:end]
    if rest := text[position:]:
        opening = _UNFINISHED.match(rest.lstrip())
        yield "" if opening is None else "green" if opening["string"] else _COMMENT_COLOR, rest


def terminal_width() -> int | None:
    """Return the width of standard output, or None if it is not a terminal."""
    return shutil.get_terminal_size().columns if sys.stdout.isatty() else None


def print_result(text: str) -> None:
    """Write FQL or JSON to standard output, in color if that is a terminal."""
    text = escape(text)
    if wants_colors() and sys.stdout.isatty() and len(text) <= HIGHLIGHTED_CHARACTERS_MAX:
        text = "".join(
            click.style(piece, fg=color) if color else piece for color, piece in highlight(text)
        )
    click.echo(text)


def print_message(text: str, color: str = "") -> None:
    """Write a message to standard error. Only its first line gets the color."""
    first, newline, rest = escape(text).partition("\n")
    if color and wants_colors():
        first = click.style(first, fg=color)
    click.echo(first + newline + rest, err=True)


def wants_colors() -> bool:
    return not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"
