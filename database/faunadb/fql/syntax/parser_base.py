"""What the parts of the parser share: a place in the tokens, and two ways to be unhappy.

A text that cannot be read on ends the parse (`fail`, `reject`); one that can is read to the
end, and all such problems are reported together. As in the original, "Expected ..." is only
said when nothing better is known.
"""

from typing import NoReturn

from faunadb.fql.syntax.diagnostics import Diagnostic, Hint, InvalidQuery
from faunadb.fql.syntax.lexer import KEYWORDS, Tokens
from faunadb.fql.syntax.nodes import DEPTH_MAX, Span

NESTING_MAX = 100  # expressions in one another; each costs at most seven of Python's frames
NAMES = KEYWORDS | {"identifier"}  # what may stand behind a dot or as a key


class TokenReader:
    """A position in the tokens of one text. `placeholders`: values that its template brought."""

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
        """Return the text of the token at position `pos`."""
        return self.text[self.starts[pos] : self.ends[pos]]

    def span(self, pos: int) -> Span:
        return (self.starts[pos], self.ends[pos])

    def peek_same_line(self, kind: str) -> bool:
        """Return whether the current token is `kind` and on the same line as the one before."""
        return self.kinds[self.pos] == kind and self.pos not in self.newlines

    def expect(self, kind: str, *alternatives: str) -> int:
        """Step over a token of `kind`; return where it starts."""
        pos = self.pos
        if self.kinds[pos] != kind:
            self.fail(f"`{kind}`", *alternatives)
        self.pos = pos + 1
        return self.starts[pos]

    def identifier(self) -> str:
        """Step over a name that is no keyword."""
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
        """Go one level down. Every caller leaves by `depth -= 1`, unless the parse ends."""
        self.depth += 1
        if self.depth > NESTING_MAX:
            self.reject(f"Nesting exceeds the limit of {NESTING_MAX} levels", self.current_span())

    def check_height(self, height: int) -> None:
        """Refuse a run that makes the tree this high, while it is still being read."""
        if height > DEPTH_MAX:
            self.reject(f"Nesting exceeds the limit of {DEPTH_MAX} levels", self.current_span())

    def end(self) -> None:
        if self.kinds[self.pos] != "end":
            self.fail("end-of-input")

    def fail(self, *alternatives: str) -> NoReturn:
        """Raise `InvalidQuery`: the current token is none of these."""
        names = sorted(alternatives)
        last = names.pop()
        if len(names) > 1:
            message = f"{', '.join(names)}, or {last}"
        else:
            message = f"{names[0]} or {last}" if names else last
        problem = Diagnostic(f"Expected {message}", self.current_span())
        raise InvalidQuery(*(self.problems or [problem]))

    def reject(
        self, message: str, span: Span, annotation: str = "", hints: tuple[Hint, ...] = ()
    ) -> NoReturn:
        """Raise `InvalidQuery` for something that cannot be read on."""
        self.report(message, span, annotation, hints)
        raise InvalidQuery(*self.problems)

    def report(
        self, message: str, span: Span, annotation: str = "", hints: tuple[Hint, ...] = ()
    ) -> None:
        """Keep a problem and read on."""
        self.problems.append(Diagnostic(message, span, annotation, hints))

    def raise_problems(self) -> None:
        if self.problems:
            raise InvalidQuery(*self.problems)

    def current_span(self) -> Span:
        start = self.starts[self.pos]
        return (start, start + 1)
