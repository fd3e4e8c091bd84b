"""The stored form of the field paths of indexes and unique constraints.

The store reads paths without FQL's parser. `parse_path` understands names, decimal positions and
quoted keys. A definition with any other notation, such as a comment within a path, is rewritten
before it is stored (`fql/catalog/validate_collection.py`).
"""

import re

_PART = re.compile(
    r"""\[\s*(?:([0-9]+)|"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)')\s*\]|([^.\[]+)""", re.DOTALL
)
_ESCAPE = re.compile(r"\\(?:x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|u\{([0-9a-fA-F]+)\}|(.))")
_CONTROL_CHARACTERS = dict(zip("0nrvtbf", "\0\n\r\v\t\b\f", strict=True))


def parse_path(text: str) -> tuple[str | int, ...]:
    """Split a validated field path such as `.a["b c"][0]`. The leading dot is optional."""
    parts: list[str | int] = []
    for found in _PART.finditer(text):
        position, double_quoted, single_quoted, name = found.groups()
        if position is not None:
            parts.append(int(position))
        elif name is None:
            parts.append(_ESCAPE.sub(_unescaped, double_quoted or single_quoted or ""))
        elif name.strip():
            parts.append(name.strip())
    return tuple(parts)


def _unescaped(escape: re.Match[str]) -> str:
    code = escape[1] or escape[2] or escape[3]
    if code is None:
        return _CONTROL_CHARACTERS.get(escape[4], escape[4])
    return chr(min(int(code, 16), 0x10FFFF))
