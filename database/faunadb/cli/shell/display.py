"""Colors for FQL and JSON."""

import os
import re
import shutil
import sys
from collections.abc import Iterator

import click

from faunadb.cli.output import echo
from faunadb.fql.syntax.lexer import KEYWORDS, Tokens

HIGHLIGHTED_CHARACTERS_MAX = 1_000_000
_COLORS = {
    **dict.fromkeys(KEYWORDS, "magenta"),
    **dict.fromkeys(("number", "true", "false", "null"), "yellow"),
    **dict.fromkeys(("string", "heredoc", "template", "text", "template end"), "green"),
}
_COMMENT_COLOR = "bright_black"
_UNFINISHED = re.compile(r"""(?P<string>["']|<<[-+])|//|/\*""")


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
    is_colored = wants_colors() and sys.stdout.isatty() and len(text) <= HIGHLIGHTED_CHARACTERS_MAX
    echo(text, paint=_highlighted if is_colored else str)


def _highlighted(text: str) -> str:
    pieces = highlight(text)
    return "".join(click.style(piece, fg=color) if color else piece for color, piece in pieces)


def print_message(text: str, color: str = "") -> None:
    """Write a message to standard error. Only its first line gets the color."""

    def paint(escaped: str) -> str:
        first, newline, rest = escaped.partition("\n")
        return click.style(first, fg=color) + newline + rest

    echo(text, err=True, paint=paint if color and wants_colors() else str)


def wants_colors() -> bool:
    return not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"
