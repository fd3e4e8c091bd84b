"""Results as tables, with one row for each element of a set or an array."""

import json
import unicodedata
from collections.abc import Sequence
from typing import Any

from faunadb.cli.shell.display import escape

COLUMN_WIDTH_MIN = 12  # A column is not cut to less, even if the table is then too wide.
_SEPARATOR = " | "
_METADATA = frozenset(("id", "coll", "ts"))


def format_table(elements: Sequence[Any], width_max: int | None = None) -> str:
    """Return a table whose columns are the fields of `elements`, which are in the simple format.

    A whole document is shown without `coll` and `ts`. Long cells are cut to fit `width_max`.

    >>> print(format_table([{"name": "Ada", "age": 36}, {"name": "Bo", "tags": ["a"]}]))
    name | age | tags
    -----+-----+------
    Ada  |  36 |
    Bo   |     | ["a"]
    (2 rows)
    """
    rows = [_fields(element) for element in elements]
    names = list(dict.fromkeys(name for row in rows for name in row))
    count = f"({len(rows):,} {'row' if len(rows) == 1 else 'rows'})"
    if not names:
        return count
    cells = [[_text(name) for name in names]]
    cells += [[_text(row[name]) if name in row else "" for name in names] for row in rows]
    widths = _fit([max(map(_width, column)) for column in zip(*cells, strict=True)], width_max)
    numeric = [all(_is_numeric(row.get(name)) for row in rows) for name in names]
    header, *body = (_SEPARATOR.join(map(_cell, line, widths, numeric)).rstrip() for line in cells)
    return "\n".join([header, "-+-".join("-" * width for width in widths), *body, count])


def _fields(element: object) -> dict[str, Any]:
    if not isinstance(element, dict):
        return {"value": element}
    hidden = ("coll", "ts") if element.keys() >= _METADATA else ()
    return {name: value for name, value in element.items() if name not in hidden}


def _is_numeric(value: object) -> bool:
    return value is None or type(value) in (int, float)


def _text(value: object) -> str:
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    return escape(text).replace("\n", "\\n").replace("\t", "\\t")


def _width(text: str) -> int:
    """Return the number of terminal columns that `text` occupies."""
    if text.isascii():
        return len(text)
    spacing = (each for each in text if not unicodedata.combining(each))
    return sum(2 if unicodedata.east_asian_width(each) in "WF" else 1 for each in spacing)


def _fit(widths: list[int], width_max: int | None) -> list[int]:
    """Narrow the widest columns until the table fits."""
    if width_max is None:
        return widths
    available = width_max - len(_SEPARATOR) * (len(widths) - 1)
    limit = max(available, COLUMN_WIDTH_MIN)
    while limit > COLUMN_WIDTH_MIN and sum(min(width, limit) for width in widths) > available:
        limit -= 1
    return [min(width, limit) for width in widths]


def _cell(text: str, width: int, is_numeric: bool) -> str:  # noqa: FBT001 - called by `map`
    if _width(text) > width:
        text = text[: width - 1]
        while _width(text) >= width:
            text = text[:-1]
        text += "…"
    padding = " " * (width - _width(text))
    return padding + text if is_numeric else text + padding
