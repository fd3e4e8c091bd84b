"""The parser for `match` expressions, which are parsed in full and then reported as unsupported.

Fauna also accepts the syntax but cannot evaluate it.

    match   := "match" term "{" (case sep)* "}"
    case    := "case" pattern "=>" expr
    pattern := "_" [suffix] | literal | "{" field,.. "}" | "(" pattern,.. ")"
             | "[" [pattern,..] ["..." pattern] "]" | name [suffix]
    suffix  := ":" type | "@" pattern
    field   := string ":" pattern | name [":" pattern]
"""

from faunadb.fql.syntax.nodes import Expr, Literal
from faunadb.fql.syntax.parser_types import TypeParser


class MatchParser(TypeParser):
    __slots__ = ()

    def term(self) -> Expr:
        """Parse the operand to match on. The subclass `Parser` implements this."""
        raise NotImplementedError

    def match_(self) -> Expr:
        """match := "match" term "{" (case sep)* "}" """
        start = self.starts[self.pos]
        self.pos += 1
        self.term()
        self.expect("{")
        while self.kinds[self.pos] != "}":
            self._case()
            separated = self.pos in self.newlines
            while self.kinds[self.pos] == ";":
                self.pos += 1
                separated = True
            if not separated and self.kinds[self.pos] != "}":
                self.fail("`}`")
        self.pos += 1
        span = (start, self.ends[self.pos - 1])
        self.report("match expr not supported", span)
        return Literal(None, span)

    def _case(self) -> None:
        """case := "case" pattern "=>" expr"""
        if self.kinds[self.pos] != "case":
            self.fail("`}`", "case")
        self.pos += 1
        self._pattern()
        self.expect("=>")
        self.expression()

    def _pattern(self) -> None:
        """pattern := "_" [suffix] | literal | object | tuple | array | name [suffix]"""
        self.enter()
        kind = self.kinds[self.pos]
        if kind in ("null", "true", "false", "number", "string"):
            self.pos += 1
        elif kind in ("-", "+") and self.kinds[self.pos + 1] == "number":
            self.pos += 2
        elif kind == "{":
            self._elements("}")
        elif kind == "(":
            self._elements(")")
        elif kind == "[":
            self._elements("]")
        else:
            self.identifier()
            self._suffix()
        self.depth -= 1

    def _suffix(self) -> None:
        """suffix := ":" type | "@" pattern"""
        if self.kinds[self.pos] == ":":
            self.pos += 1
            self.annotation()
        elif self.kinds[self.pos] == "@":
            self.pos += 1
            self._pattern()

    def _elements(self, close: str) -> None:
        """[element ("," element)* [","]] close, where `...` may precede the last of an array"""
        self.pos += 1
        while self.kinds[self.pos] != close:
            if close == "}":
                self._pattern_field()
            else:
                rest = close == "]" and self.kinds[self.pos] == "..."
                self.pos += rest
                self._pattern()
                if rest:
                    break
            if self.kinds[self.pos] != ",":
                break
            self.pos += 1
        self.expect(close)

    def _pattern_field(self) -> None:
        """field := string ":" pattern | name [":" pattern]"""
        if self.kinds[self.pos] == "string":
            self.pos += 1
            self.expect(":")
            self._pattern()
            return
        self.identifier()
        if self.kinds[self.pos] == ":":
            self.pos += 1
            self._pattern()
