"""How does an error look? The `summary` of an answer: message, place, the lines of the source.

    error: Unbound variable `nothere`
    at *query*:3:1
      |
    3 | nothere
      | ^^^^^^^
      |

Everything here takes spans in characters of the text as it was parsed. Shown are columns and
marks in UTF-16 units, as the original counts, and a placeholder as `<value>`.

Trap: a span may lie behind the last visible character (the end of a query); it is moved back.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from functools import cache

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.syntax.diagnostics import Diagnostic, Hint, HintKind, InvalidQuery, Span

_PLACEHOLDER = re.compile(r"\x00[0-9]+\x00")
_PLACEHOLDER_LABEL = "<value>"
RENDERED_CHARS_MAX = 64 * 1024  # a text has thousands of places, each shown with its whole line


class SourceText(msgspec.Struct, frozen=True, gc=False):
    """A text and what it is called: `*query*`, `*udf:Name*`, `main.fsl`; `None` is not shown."""

    text: str | None
    name: str = "*query*"


class Frame(msgspec.Struct, frozen=True, gc=False):
    """A place beside the error's: a call that was running, or what made a null."""

    source: SourceText
    span: Span


def summary(
    error: QueryError,
    source: SourceText,
    hints: Sequence[Hint] = (),
    frames: Sequence[Frame] = (),
    null: Frame | None = None,
) -> str:
    """Draw an error. `frames` are the calls around it, innermost first, its own span left out;
    `null` is what made the null that it met."""
    if isinstance(error, InvalidQuery):
        return "\n\n".join(
            limit_output(render_diagnostic(one, source) for one in error.diagnostics)
        )
    all_hints = (*(Hint(text, error.span) for text in error.hints), *hints)
    rendered = [
        render_diagnostic(Diagnostic(full_message(error), error.span, hints=all_hints), source)
    ]
    parent = (source.name, _line_number(source, error.span))
    if null is not None:
        rendered.append(_hint(Hint("Null value created here", null.span), null.source, parent))
    hinted, chars = len(rendered) > 1 or bool(all_hints), 0

    @cache  # recursion comes through the same place a thousand times
    def render_frame(frame: Frame, kind: HintKind) -> str:
        return _hint(Hint("", frame.span, kind=kind), frame.source, parent)

    for i, frame in enumerate(frames):
        rendered.append(
            render_frame(frame, HintKind.TRACE if hinted and i == 0 else HintKind.FRAME)
        )
        chars += len(rendered[-1])
        if chars > RENDERED_CHARS_MAX:
            break
    return "\n".join(rendered)


def limit_output(rendered: Iterable[str]) -> Iterator[str]:
    """Yield what was drawn until it is more than anybody reads; the message counts them all."""
    chars = 0
    for one in rendered:
        yield one
        chars += len(one)
        if chars > RENDERED_CHARS_MAX:
            return


def render_diagnostic(diagnostic: Diagnostic, source: SourceText, severity: str = "error") -> str:
    """Draw one problem with its hints; `severity` is error, warning, info or performance_hint."""
    parent = (source.name, _line_number(source, diagnostic.span))
    rendered = [
        _render_section(
            severity, diagnostic.message, source, diagnostic.span, diagnostic.annotation
        )
    ]
    rendered += [_hint(hint, source, parent) for hint in diagnostic.hints]
    return "\n".join(rendered)


def render_hint(hint: Hint, source: SourceText) -> str:
    """Draw a hint that has a source of its own."""
    return _hint(hint, source, ("", 0))


def log_line(text: str, source: SourceText, span: Span) -> str:
    """Draw what `log()` says."""
    return f"info at {source.name}:{_line_number(source, span)}: {text}"


def full_message(error: QueryError) -> str:
    """Return the message of an error with its constraint failures, if it has any."""
    if not error.constraint_failures:
        return error.message
    lines = [error.message, "constraint failures:"]
    for paths, text in error.constraint_failures:
        label = ",".join(_path(path) for path in paths)
        indented = text.replace("\n", "\n      ")
        lines.append(f"  {label}: {indented}" if label else f"  {indented}")
    return "\n".join(lines)


def _path(path: tuple[str | int, ...]) -> str:
    parts = [f"[{part}]" if isinstance(part, int) else f".{part}" for part in path]
    return "".join(parts).removeprefix(".")


def _hint(hint: Hint, source: SourceText, parent: tuple[str, int]) -> str:
    kind = str(hint.kind)
    if hint.suggestion is None or source.text is None:
        return _render_section(kind, hint.message, source, hint.span, parent=parent)
    start, end = hint.span
    if not hint.suggestion:
        return _render_section(kind, hint.message, source, hint.span, mark="-", parent=parent)
    edited = SourceText(source.text[:start] + hint.suggestion + source.text[end:], source.name)
    span = (start, start + len(hint.suggestion))
    mark = "+" if start == end else "~"
    return _render_section(kind, hint.message, edited, span, mark=mark, parent=parent)


def _render_section(
    severity: str,
    message: str,
    source: SourceText,
    span: Span,
    annotation: str = "",
    *,
    mark: str = "^",
    parent: tuple[str, int] | None = None,
) -> str:
    lines = [f"{severity}: {message}".rstrip()] if severity else []
    if source.text is None:
        return "\n".join([*lines, "at <no source>"])
    block, line, column = excerpt(source.text, span, annotation, mark)
    if parent != (source.name, line):
        lines.append(f"at {source.name}:{line}:{column}")
    return "\n".join([*lines, block])


def _line_number(source: SourceText, span: Span) -> int:
    if source.text is None:
        return 0
    text, start, _ = _trim_source(source.text, span)
    return text.count("\n", 0, start) + 1


def excerpt(text: str, span: Span, annotation: str = "", mark: str = "^") -> tuple[str, int, int]:
    """Return the lines that `span` covers, marked, and its line and column, from 1."""
    text, start, end = _trim_source(text, span)
    first = text.count("\n", 0, start)
    line_start = text.rfind("\n", 0, start) + 1
    lines = text[line_start:].split("\n")
    indent = _utf16_length(text[line_start:start])
    rows: list[tuple[str, str, str]] = [("| ", "", ""), (f"{first + 1} | ", "", lines[0])]
    last = line_start + len(lines[0]) + 1  # behind the end of the line
    if end <= last or len(lines) == 1:
        note = f" {annotation}" if annotation else ""
        marks = mark * _utf16_length(text[start:end] + " " * (end - max(start, len(text))))
        rows.append(("| ", "", " " * indent + marks + note))
    else:
        rows.append(("| ", " _", "_" * indent + mark))
        number = first + 1
        for line in lines[1:]:
            number += 1
            rows.append((f"{number} | ", "| ", line))
            line_start, last = last, last + len(line) + 1
            if end <= last:
                break
        rows.append(("| ", "|_", "_" * (_utf16_length(text[line_start:end]) - 1) + "^"))
    rows.append(("| ", "", ""))
    return _align_rows(rows), first + 1, indent + 1


def _trim_source(text: str, span: Span) -> tuple[str, int, int]:
    """Return the text without its end of blanks, and where the span is in it."""
    text, (start, end) = _replace_placeholders(text, span)
    text = text.rstrip() or " "
    overshoot = max(0, start - len(text.rstrip()))
    return text, start - overshoot, end - overshoot


def _replace_placeholders(text: str, span: Span) -> tuple[str, Span]:
    """Replace placeholders by what is shown for them; move the span along."""
    if "\x00" not in text:
        return text, span
    moved = list(span)
    for found in _PLACEHOLDER.finditer(text):
        for i, offset in enumerate(span):
            if found.end() <= offset:
                moved[i] += len(_PLACEHOLDER_LABEL) - len(found[0])
    return _PLACEHOLDER.sub(_PLACEHOLDER_LABEL, text).replace("\x00", "<"), (moved[0], moved[1])


def _utf16_length(text: str) -> int:
    return len(text) if text.isascii() else len(text) + sum(char > "\uffff" for char in text)


def _align_rows(rows: list[tuple[str, str, str]]) -> str:
    prefix_width = max(len(prefix) for prefix, _, _ in rows)
    gutter_width = max(len(gutter) for _, gutter, _ in rows)
    return "\n".join(
        f"{prefix:>{prefix_width}}{gutter:>{gutter_width}}{line}".rstrip()
        for prefix, gutter, line in rows
    )
