"""Rendering of errors with source excerpts for the `summary` of a response, in Fauna's format.

    error: Unbound variable `nothere`
    at *query*:3:1
      |
    3 | nothere
      | ^^^^^^^
      |

Spans are character offsets in the text that was parsed. The output counts columns and markers in
UTF-16 code units, as Fauna's does, and shows a placeholder as `<value>`.

Note: a span may start after the last visible character, for example at the end of a query. It is
then moved back.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from functools import cache
from itertools import chain

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.syntax.diagnostics import Diagnostic, Hint, HintKind, InvalidQuery, Span
from faunadb.model.values import utf16_length
from faunadb.text import MESSAGE

_PLACEHOLDER = re.compile(r"\x00[0-9]+\x00")
_PLACEHOLDER_LABEL = "<value>"


class SourceText(msgspec.Struct, frozen=True, gc=False):
    """Source text and its name, such as `*query*`, `*udf:Name*` or `main.fsl`.

    If `text` is None, errors show `<no source>` instead of an excerpt. Locating a span takes time
    in proportion to the text, so `check_time` is called each time. It may raise to stop rendering.
    """

    text: str | None
    name: str = "*query*"
    check_time: Callable[[], None] | None = None


class Frame(msgspec.Struct, frozen=True, gc=False):
    """A location related to an error: an enclosing call, or the expression that produced a null."""

    source: SourceText
    span: Span


def summary(
    error: QueryError,
    source: SourceText,
    hints: Sequence[Hint] = (),
    frames: Sequence[Frame] = (),
    null: Frame | None = None,
) -> str:
    """Render an error with its hints and stack trace.

    `frames` holds the enclosing calls, innermost first, without the error's own location. `null` is
    the location that produced the null which caused the error.
    """
    if isinstance(error, InvalidQuery):
        return "\n\n".join(
            MESSAGE.take(render_diagnostic(one, source) for one in error.diagnostics)
        )
    all_hints = (*(Hint(text, error.span) for text in error.hints), *hints)
    rendered = [
        render_diagnostic(Diagnostic(full_message(error), error.span, hints=all_hints), source)
    ]
    parent = (source.name, _line_number(source, error.span))
    if null is not None:
        rendered.append(_hint(Hint("Null value created here", null.span), null.source, parent))
    hinted = len(rendered) > 1 or bool(all_hints)

    @cache  # A recursive function can repeat the same frame a thousand times.
    def render_frame(frame: Frame, kind: HintKind) -> str:
        return _hint(Hint("", frame.span, kind=kind), frame.source, parent)

    rendered += MESSAGE.take(
        render_frame(frame, HintKind.TRACE if hinted and i == 0 else HintKind.FRAME)
        for i, frame in enumerate(frames)
    )
    return "\n".join(rendered)


def render_diagnostic(diagnostic: Diagnostic, source: SourceText, severity: str = "error") -> str:
    """Render a diagnostic and its hints. `severity` is error, warning, info or performance_hint."""
    parent = (source.name, _line_number(source, diagnostic.span))
    rendered = [
        _render_section(
            severity, diagnostic.message, source, diagnostic.span, diagnostic.annotation
        )
    ]
    rendered += MESSAGE.take(_hint(hint, source, parent) for hint in diagnostic.hints)
    return "\n".join(rendered)


def render_hint(hint: Hint, source: SourceText) -> str:
    """Render a hint on its own, including its source location."""
    return _hint(hint, source, ("", 0))


def log_line(text: str, source: SourceText, span: Span) -> str:
    """Render the output of a `log()` call."""
    return f"info at {source.name}:{_line_number(source, span)}: {text}"


def full_message(error: QueryError) -> str:
    """Return an error's message followed by its constraint failures, if it has any."""
    if not error.constraint_failures:
        return error.message
    return MESSAGE.join("\n", chain([error.message, "constraint failures:"], _failure_lines(error)))


def _failure_lines(error: QueryError) -> Iterator[str]:
    for paths, text in error.constraint_failures:
        label = MESSAGE.join(",", map(_path, paths))
        indented = text.replace("\n", "\n      ")
        yield f"  {label}: {indented}" if label else f"  {indented}"


def _path(path: tuple[str | int, ...]) -> str:
    parts = (f"[{part}]" if isinstance(part, int) else f".{part}" for part in path)
    return MESSAGE.join("", parts).removeprefix(".")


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
    _check_time(source)
    block, line, column = excerpt(source.text, span, annotation, mark)
    if parent != (source.name, line):
        lines.append(f"at {source.name}:{line}:{column}")
    return "\n".join([*lines, block])


def _check_time(source: SourceText) -> None:
    if source.check_time is not None:
        source.check_time()


def _line_number(source: SourceText, span: Span) -> int:
    if source.text is None:
        return 0
    _check_time(source)
    text, start, _ = _trim_source(source.text, span)
    return text.count("\n", 0, start) + 1


def excerpt(text: str, span: Span, annotation: str = "", mark: str = "^") -> tuple[str, int, int]:
    """Return the source lines of `span` with markers, and its 1-based line and column."""
    text, start, end = _trim_source(text, span)
    first = text.count("\n", 0, start)
    line_start = text.rfind("\n", 0, start) + 1
    lines = text[line_start:].split("\n")
    indent = utf16_length(text[line_start:start])
    rows: list[tuple[str, str, str]] = [("| ", "", ""), (f"{first + 1} | ", "", lines[0])]
    last = line_start + len(lines[0]) + 1  # The offset after the line's newline.
    if end <= last or len(lines) == 1:
        note = f" {annotation}" if annotation else ""
        marks = mark * utf16_length(text[start:end] + " " * (end - max(start, len(text))))
        rows.append(("| ", "", " " * indent + marks + note))
    else:
        rows.append(("| ", " _", "_" * indent + mark))
        number = first + 1
        for line in lines[1:]:
            number += 1
            rows.append((f"{number} | ", "| ", line))
            line_start = last
            last = last + len(line) + 1
            if end <= last:
                break
        rows.append(("| ", "|_", "_" * (utf16_length(text[line_start:end]) - 1) + "^"))
    rows.append(("| ", "", ""))
    return _align_rows(rows), first + 1, indent + 1


def _trim_source(text: str, span: Span) -> tuple[str, int, int]:
    """Return the text as displayed, without trailing whitespace, and the span's offsets in it."""
    text, (start, end) = _replace_placeholders(text, span)
    text = text.rstrip() or " "
    overshoot = max(0, start - len(text.rstrip()))
    return text, start - overshoot, end - overshoot


def _replace_placeholders(text: str, span: Span) -> tuple[str, Span]:
    """Replace each placeholder with `<value>` and adjust the span accordingly."""
    if "\x00" not in text:
        return text, span
    moved = list(span)
    for found in _PLACEHOLDER.finditer(text):
        for i, offset in enumerate(span):
            if found.end() <= offset:
                moved[i] += len(_PLACEHOLDER_LABEL) - len(found[0])
    return _PLACEHOLDER.sub(_PLACEHOLDER_LABEL, text).replace("\x00", "<"), (moved[0], moved[1])


def _align_rows(rows: list[tuple[str, str, str]]) -> str:
    prefix_width = max(len(prefix) for prefix, _, _ in rows)
    gutter_width = max(len(gutter) for _, gutter, _ in rows)
    return "\n".join(
        f"{prefix:>{prefix_width}}{gutter:>{gutter_width}}{line}".rstrip()
        for prefix, gutter, line in rows
    )
