"""The base class of the parsers: the position in the token list, and error reporting.

An unrecoverable error ends the parse (`fail`, `reject`). After a recoverable error (`report`) the
parser continues, and all errors are raised together. As in Fauna's responses, a generic "Expected
..." error appears only if there is no more specific one.
"""

from typing import NoReturn

from faunadb.fql.syntax.diagnostics import Diagnostic, Hint, InvalidQuery
from faunadb.fql.syntax.lexer import KEYWORDS, Tokens
from faunadb.fql.syntax.nodes import DEPTH_MAX, Span

NESTING_MAX = 100  # Nested expressions. Each level uses at most seven Python frames.
NAMES = KEYWORDS | {"identifier"}  # Token kinds allowed after a dot or as a key.


def too_deep(levels_max: int) -> str:
    """Return the message for code that is nested more than `levels_max` levels deep."""
    return f"Nesting exceeds the limit of {levels_max} levels. Move parts into `let` bindings."


class TokenReader:
    """A reader over the tokens of one text.

    `pos` is the index of the current token. `placeholders` is the number of values that the query
    template supplied.
    """

    __slots__ = (
        "depth",
        "ends",
        "kinds",
        "newlines",
        "placeholders",
        "pos",
        "problems",
        "starts",
        "text",
        "values",
    )

    def __init__(self, text: str, placeholders: int = 0) -> None:
        tokens = Tokens(text)
        self.text = text
        self.kinds = tokens.kinds
        self.starts = tokens.starts
        self.ends = tokens.ends
        self.values = tokens.values
        self.newlines = tokens.newlines
        self.placeholders = placeholders
        self.problems: list[Diagnostic] = []
        self.depth = 0
        self.pos = 0

    def token_text(self, pos: int) -> str:
        """Return the source text of the token at index `pos`."""
        return self.text[self.starts[pos] : self.ends[pos]]

    def span(self, pos: int) -> Span:
        return (self.starts[pos], self.ends[pos])

    def peek_same_line(self, kind: str) -> bool:
        """Return whether the current token is a `kind` on the same line as the previous token."""
        return self.kinds[self.pos] == kind and self.pos not in self.newlines

    def expect(self, kind: str, *alternatives: str) -> int:
        """Consume a token of `kind` and return its offset. An error lists `alternatives`."""
        pos = self.pos
        if self.kinds[pos] != kind:
            self.fail(f"`{kind}`", *alternatives)
        self.pos = pos + 1
        return self.starts[pos]

    def identifier(self) -> str:
        """Consume and return an identifier. A keyword is rejected."""
        pos = self.pos
        if self.kinds[pos] != "identifier":
            self.expected_identifier(pos)
        self.pos = pos + 1
        return self.token_text(pos)

    def expected_identifier(self, pos: int) -> NoReturn:
        if self.kinds[pos] in KEYWORDS:
            self.reject_keyword(pos)
        self.pos = pos
        self.fail("identifier")

    def reject_keyword(self, pos: int) -> NoReturn:
        self.reject("Invalid identifier", self.span(pos), f"`{self.token_text(pos)}` is a keyword")

    def enter(self) -> None:
        """Enter a nesting level. The caller decrements `depth` again, unless the parse fails."""
        self.depth += 1
        if self.depth > NESTING_MAX:
            self.reject(too_deep(NESTING_MAX), self.current_span())

    def check_height(self, height: int) -> None:
        """Reject a run that would make the tree deeper than `DEPTH_MAX`, before it is built."""
        if height > DEPTH_MAX:
            self.reject(too_deep(DEPTH_MAX), self.current_span())

    def end(self) -> None:
        if self.kinds[self.pos] != "end":
            self.fail("end-of-input")

    def fail(self, *alternatives: str, hints: tuple[Hint, ...] = ()) -> NoReturn:
        """Raise `InvalidQuery` with the errors so far, or else with "Expected <alternatives>"."""
        names = sorted(alternatives)
        last = names.pop()
        if len(names) > 1:
            message = f"{', '.join(names)}, or {last}"
        else:
            message = f"{names[0]} or {last}" if names else last
        problem = Diagnostic(f"Expected {message}", self.current_span(), hints=hints)
        raise InvalidQuery(*(self.problems or [problem]))

    def reject(
        self, message: str, span: Span, annotation: str = "", hints: tuple[Hint, ...] = ()
    ) -> NoReturn:
        """Record an unrecoverable error and raise `InvalidQuery` with all errors so far."""
        self.report(message, span, annotation, hints)
        raise InvalidQuery(*self.problems)

    def report(
        self, message: str, span: Span, annotation: str = "", hints: tuple[Hint, ...] = ()
    ) -> None:
        """Record a recoverable error, so that parsing can continue."""
        self.problems.append(Diagnostic(message, span, annotation, hints))

    def raise_problems(self) -> None:
        if self.problems:
            raise InvalidQuery(*self.problems)

    def current_span(self) -> Span:
        """Return the span of the current token's first character."""
        start = self.starts[self.pos]
        return (start, start + 1)
