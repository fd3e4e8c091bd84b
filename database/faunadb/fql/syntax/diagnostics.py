"""Diagnostics: errors in source text that are found before evaluation.

A `Diagnostic` is one error with its location, which `error_summary` renders. `InvalidQuery` carries
all diagnostics of one text. Its own message only counts them, as the protocol requires.
"""

from enum import StrEnum

import msgspec

from faunadb.errors import QueryError

Span = tuple[int, int]


class HintKind(StrEnum):
    """The label in front of a hint's message. A stack frame has no label."""

    HINT = "hint"
    CAUSE = "cause"
    TRACE = "trace"
    FRAME = ""


class Hint(msgspec.Struct, frozen=True, gc=False):
    """A note on a related span. `suggestion` is a replacement for the span, and "" removes it."""

    message: str
    span: Span
    suggestion: str | None = None
    kind: HintKind = HintKind.HINT


class Diagnostic(msgspec.Struct, frozen=True, gc=False):
    """One error. `annotation` is printed next to the marker that underlines `span`."""

    message: str
    span: Span
    annotation: str = ""
    hints: tuple[Hint, ...] = ()


class InvalidQuery(QueryError):
    """A query or schema file is invalid, and nothing was evaluated."""

    def __init__(self, *diagnostics: Diagnostic) -> None:
        count = len(diagnostics)
        plural = "" if count == 1 else "s"
        super().__init__(
            "invalid_query",
            f"The query failed {count} validation check{plural}",
            span=diagnostics[0].span,
        )
        self.diagnostics = tuple(sorted(diagnostics, key=lambda problem: problem.span[0]))
