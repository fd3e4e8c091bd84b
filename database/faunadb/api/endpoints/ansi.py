"""ANSI coloring of schema diffs, for requests with `color=ansi`.

The color of a line is derived from its prefix, so the code that renders diffs produces only plain
text.

Note: the Fauna CLI prints the text unchanged. A color must start before the indentation and end
before the newline.
"""

import re
from collections.abc import Iterator

_TITLE = re.compile(r"\* (?:Adding|Removing|Modifying) [a-z ]+ `[^`]*`")
_CASE = re.compile(r" *- (?:else )?if the value ")  # describes a case of a split; not a removal
_BLUE = "1;34"
_BOLD = "1"
_CYAN = "36"
_SIGN_COLORS = {"+": "32", "-": "31", "~": "33"}  # green, red, yellow
_BACKFILLED = re.compile(r" *\+ backfill ")  # part of a split, which is yellow


def colored(text: str, style: str) -> str:
    """Add colors to a diff that was rendered in `style` (semantic, summary or textual)."""
    paint = _color_text_diff if style == "textual" else _color_items
    return "".join(f"{line}\n" for line in paint(text.split("\n")[:-1]))


def _color_items(lines: list[str]) -> Iterator[str]:
    for line in lines:
        title = _TITLE.match(line)
        if title is not None:
            yield _colorize(_BLUE, title[0]) + line[title.end() :]
        elif _BACKFILLED.match(line):
            yield _colorize(_SIGN_COLORS["~"], line)
        else:
            color = None if _CASE.match(line) else _SIGN_COLORS.get(line.lstrip()[:1])
            yield line if color is None else _colorize(color, line)


def _color_text_diff(lines: list[str]) -> Iterator[str]:
    """Color a textual diff: file names, hunk headers that start with `@`, and changed lines."""
    previous = ""
    for line in lines:
        sign = line[:1]
        if not previous and sign not in ("", " ", "@", *_SIGN_COLORS):
            yield _colorize(_BOLD, line, end="22")
        else:
            color = _CYAN if sign == "@" else _SIGN_COLORS.get(sign)
            yield line if color is None else _colorize(color, line)
        previous = line


def _colorize(color: str, text: str, end: str = "0") -> str:
    return f"\x1b[{color}m{text}\x1b[{end}m"
