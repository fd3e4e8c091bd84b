"""Results as tables, with one row for each element of a set or an array."""

import json
from collections.abc import Sequence
from typing import Any

from wcwidth import wcswidth

from faunadb.cli.output import aligned, escape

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
    limit = _column_limit(_widths(cells), width_max)
    cells = [[_cut(text, limit) for text in line] for line in cells]
    numeric = [
        column
        for column, name in enumerate(names)
        if all(_is_numeric(row.get(name)) for row in rows)
    ]
    header, *body = aligned(cells, right=numeric, separator=_SEPARATOR)
    return "\n".join([header, "-+-".join("-" * width for width in _widths(cells)), *body, count])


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


def _widths(cells: list[list[str]]) -> list[int]:
    """Return the width of each column on a terminal."""
    return [max(map(wcswidth, column)) for column in zip(*cells, strict=True)]


def _column_limit(widths: list[int], width_max: int | None) -> int:
    """Return the width to which the widest columns must be cut, so that the table fits."""
    if width_max is None:
        return max(widths)
    available = width_max - len(_SEPARATOR) * (len(widths) - 1)
    limit = max(available, COLUMN_WIDTH_MIN)
    while limit > COLUMN_WIDTH_MIN and sum(min(width, limit) for width in widths) > available:
        limit -= 1
    return limit


def _cut(text: str, width: int) -> str:
    if wcswidth(text) <= width:
        return text
    text = text[: width - 1]
    while wcswidth(text) >= width:
        text = text[:-1]
    return text + "…"
