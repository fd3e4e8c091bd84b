"""The `decorated` response format: a result as FQL text, which Fauna's CLI displays.

    {
      id: "101",
      coll: Person,
      ts: Time("2023-02-10T00:00:00Z"),
      name: "Ada"
    }

The text is produced in pieces. A piece that is None represents the transaction time, which is not
known yet. A multi-line string is printed as a heredoc for readability.

Note: doubles are formatted as in Java (`1.0E10`), both here and in the tagged format.
"""

import base64
import io
import math
from collections.abc import Callable, Collection, Iterator
from typing import Any

from faunadb.fql.wire.result import (
    DocumentResult,
    EventSourceResult,
    IdResult,
    ModuleResult,
    OpaqueResult,
    PageResult,
    ReferenceResult,
    Result,
    SetTokenResult,
    TokenResult,
)
from faunadb.model.doubles import java_double
from faunadb.model.times import format_date, format_time
from faunadb.model.values import Date, Long, Time, TransactionTime, Uuid
from faunadb.unicode import masked

NON_FINITE_DOUBLES = {
    "NaN": math.nan,
    "Infinity": math.inf,
    "-Infinity": -math.inf,
}
_DOUBLES = {"NaN": "Math.NaN", "Infinity": "Math.Infinity", "-Infinity": "-Math.Infinity"}
_INDENT = "  "
_KEY_SLICE_CHARS = 4096
_HEREDOC_DELIMITERS = ("END", *(f"END{number}" for number in range(10)))
_ESCAPES = {
    "\\": "\\\\",  # This comes first, because the others add backslashes.
    '"': '\\"',
    "'": "\\'",
    "`": "\\`",
    "\0": "\\0",
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
    "\v": "\\v",
    "\b": "\\b",
    "\f": "\\f",
    "#": "\\#",
}


def quote(text: str) -> str:
    """Return `text` as a double-quoted string literal."""
    for char, escape in _ESCAPES.items():  # `translate` is far slower for a long text.
        if char in text:
            text = text.replace(char, escape)
    return f'"{text}"'


def format_key(name: str) -> str:
    """Quote an object key, unless it is a letter followed by letters, digits or `_`."""
    return "".join(_key(name))


def _key(name: str, before: str = "", after: str = "") -> Iterator[str]:
    """Yield a formatted key between two texts.

    Classifying characters that are not ASCII is slow. An empty piece separates the slices of a long
    key, so that the caller can check the time.
    """
    is_bare = masked(name[:1]).isalpha()
    for start in range(0, len(name), _KEY_SLICE_CHARS):
        if start:
            yield ""
        part = name[start : start + _KEY_SLICE_CHARS]
        is_bare = is_bare and masked(part).replace("_", "a").isalnum()
    yield f"{before}{name if is_bare else quote(name)}{after}"


def decorate(value: Result, indent: str = "") -> Iterator[str | None]:
    """Yield the text of a result in pieces. Raises `RecursionError` if it is nested too deeply."""
    match value:
        case list():
            yield from _block("[", [(None, element) for element in value], "]", indent)
        case dict():
            yield from _block("{", value.items(), "}", indent)
        case DocumentResult():
            yield from _block("{", _document(value), "}", indent)
        case PageResult():
            parts: list[tuple[str, Any]] = [("data", value.data)]
            if value.after is not None:
                parts.append(("after", value.after))
            yield from _block("{", parts, "}", indent)
        case str() if "\n" in value:
            yield from _heredoc(value, indent)
        case TransactionTime():
            yield 'Time("'
            yield None
            yield '")'
        case _:
            yield _scalar(value)


def _block(
    begin: str, parts: Collection[tuple[str | None, Any]], end: str, indent: str
) -> Iterator[str | None]:
    """Yield the fields of an object, or the elements of an array, whose names are None."""
    if not parts:
        yield begin + end
        return
    inner = indent + _INDENT
    yield begin
    for nth, (name, value) in enumerate(parts):
        separator = f"{',' if nth else ''}\n{inner}"
        yield from (separator,) if name is None else _key(name, separator, ": ")
        yield from decorate(value, inner)
    yield f"\n{indent}{end}"


def _heredoc(text: str, indent: str) -> Iterator[str]:
    delimiter = next(
        (delimiter for delimiter in _HEREDOC_DELIMITERS if delimiter not in text), None
    )
    if delimiter is None:
        yield quote(text)
        return
    yield f"<<-{delimiter}"
    for line in io.StringIO(text, newline=None):  # It also ends lines at "\r" and "\r\n".
        yield f"\n{indent}{_INDENT}" + line.removesuffix("\n")
    yield f"\n{indent}{delimiter}"


def _document(doc: DocumentResult) -> list[tuple[str, Any]]:
    ts: Any = TransactionTime() if doc.ts is None else Time.from_micros(doc.ts)
    parts: list[tuple[str, Any]] = [
        ("name", doc.name) if doc.id is None else ("id", str(doc.id)),
        ("coll", ModuleResult(doc.coll)),
        ("ts", ts),
    ]
    if doc.ttl is not None:
        parts.append(("ttl", doc.ttl))
    return [*parts, *doc.fields.items()]


def _scalar(value: Any) -> str:
    write = _SCALARS.get(type(value))
    assert write is not None, f"{type(value).__name__} is not a result type"
    return write(value)


def _reference(ref: ReferenceResult) -> str:
    if ref.id is None:
        text = f"{ref.coll}.byName({quote(ref.name or '')})"
    else:
        text = f'{ref.coll}("{ref.id}")'
    return f"{text} /* {ref.cause} */" if ref.cause else text


_SCALARS: dict[type, Callable[[Any], str]] = {
    type(None): lambda _: "null",
    bool: lambda value: "true" if value else "false",
    int: str,
    Long: lambda value: str(int(value)),
    float: lambda value: _DOUBLES.get(java_double(value), java_double(value)),
    str: quote,
    bytes: lambda value: f'Bytes("{base64.b64encode(value).decode()}")',
    Time: lambda value: f'Time("{format_time(value)}")',
    Date: lambda value: f'Date("{format_date(value)}")',
    Uuid: lambda value: f'UUID("{value.text}")',
    IdResult: lambda value: f'"{value.id}"',
    ModuleResult: lambda value: value.name,
    ReferenceResult: _reference,
    TokenResult: lambda value: quote(value.text),
    SetTokenResult: lambda value: quote(value.cursor.text),
    EventSourceResult: lambda value: quote(value.token.text),
    OpaqueResult: lambda value: quote(value.text.replace("()]", "]")),
}
