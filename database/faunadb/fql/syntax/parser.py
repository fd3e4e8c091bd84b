"""The recursive descent parser for FQL. Most method docstrings give a grammar production.

    query     := [stmt (sep stmt)*]        sep is a newline or ";"; the last stmt is an expr
    expr      := if | at | match | lambda | operators [projection]
    operators := term (operator term)*     parsed with an explicit stack
    term      := ("-" | "~" | "!")* primary link*

Only nested expressions recurse, to a depth of at most `NESTING_MAX`. Runs of operators, `else if`
branches, links and statements are parsed in loops. The parser never backtracks, so it takes linear
time.

Invariants: a token on a new line continues the expression only if it is `.`, `?.` or one of the
operators `?? || && | ^ &`. In particular, `(`, `[`, `{` and `!` never do.

Note: a short lambda extends over the entire run of operators around `.a`. An operand that is a
short lambda is unwrapped, and the run is wrapped instead. That includes the operand `(.a)`, but
`(.a)` alone or after `!` is a lambda of its own.
"""

from collections.abc import Callable

from faunadb.fql.syntax.diagnostics import Hint, HintKind
from faunadb.fql.syntax.lexer import KEYWORDS, signed
from faunadb.fql.syntax.nodes import (
    DEPTH_MAX,
    Array,
    At,
    Bang,
    Block,
    Call,
    Chain,
    Entry,
    Expr,
    Field,
    If,
    Index,
    Lambda,
    Let,
    Link,
    Literal,
    Method,
    Node,
    Object,
    Parameter,
    Placeholder,
    Project,
    ShortLambda,
    Span,
    Template,
    This,
    Tuple,
    Type,
    Unary,
    Variable,
    field_path,
)
from faunadb.fql.syntax.parser_base import NAMES, too_deep
from faunadb.fql.syntax.parser_operators import LINE_CONTINUATIONS, PRECEDENCE, OperatorRun
from faunadb.fql.syntax.parser_types import TypeParser

_PREFIX = frozenset(("-", "~", "!", "!~"))
_CONSTANTS = {"null": None, "true": True, "false": False}
_CHAIN_STARTS = frozenset((".", "?.", "(", "[", "!"))
_NEVER_FIRST = frozenset((*")]},:;=*/%><?&|^@", "->", "=>", "...", "?.", "end", "#}"))


def parse_query(text: str, *, placeholders: int = 0) -> Block:
    """Parse a query whose template supplied `placeholders` values.

    Raises `InvalidQuery` with every error found.
    """
    parser = Parser(text, placeholders)
    start = parser.starts[0]
    statements = parser.body("end", "query")
    query = Block(statements, (start, parser.ends[parser.pos - 1] if parser.pos else start))
    parser.finish(query)
    return query


def parse_expression(text: str, *, short: bool = False) -> Expr:
    """Parse one expression. `short` allows a short lambda. Raises `InvalidQuery`."""
    parser = Parser(text)
    node = parser.expression(short=short)
    parser.end()
    parser.finish(node)
    return node


def parse_lambda(text: str, *, strict: bool = False) -> Lambda | ShortLambda:
    """Parse the lambda of a function, predicate or computed field, which may be in parentheses.

    `strict` also rejects a `;` after the lambda. Raises `InvalidQuery`.
    """
    parser = Parser(text)
    statements = parser.body("end", "query", problems=False)
    node = statements[0] if len(statements) == 1 else None
    if isinstance(node, Tuple) and len(node.elements) == 1:
        inner = node.elements[0]
        node = inner if isinstance(inner, Lambda | ShortLambda) else node
    elif isinstance(node, ShortLambda):  # The missing parentheses were already reported.
        parser.raise_problems()
    if not isinstance(node, Lambda | ShortLambda):
        end = parser.starts[parser.pos]
        hint = Hint("Declare a lambda.", (0, 0), suggestion="() => ")
        parser.reject(
            "Body must be a lambda expression.",
            (0, end),
            "Expression is not a lambda.",
            (hint,) if len(statements) == 1 else (),
        )
    if strict and parser.kinds[parser.pos - 1] == ";":
        parser.reject("Expected end-of-input", parser.span(parser.pos - 1))
    parser.finish(node)
    return node


def parse_closure(text: str) -> Lambda | ShortLambda:
    """Parse the text that a cursor stores for a lambda, which may be in parentheses."""
    node = parse_expression(text, short=True)
    while isinstance(node, Tuple):
        (node,) = node.elements
    assert isinstance(node, Lambda | ShortLambda), "cursors are authenticated"
    return node


def parse_type(text: str) -> Type:
    """Parse a type without defaults. Raises `InvalidQuery`."""
    parser = Parser(text)
    node = parser.annotation()
    parser.end()
    parser.finish(node)
    return node


def parse_schema_type(text: str) -> Type:
    """Parse the type of a collection's field. Raises `InvalidQuery`."""
    parser = Parser(text)
    node = parser.schema_type()
    parser.end()
    parser.finish(node)
    return node


def parse_path(text: str) -> tuple[str | int, ...]:
    """Parse a field path such as `.a["b c"][0]`. Raises `InvalidQuery`."""
    parser = Parser(text)
    node = parser.path()
    parser.end()
    parser.raise_problems()
    return node


class Parser(TypeParser):
    """The parser for expressions and statements. Use it through the `parse_*` functions."""

    __slots__ = ()

    def finish(self, tree: Node) -> None:
        """Raise the collected errors, and reject a tree that is deeper than `DEPTH_MAX`."""
        self.raise_problems()
        if len(self.kinds) > DEPTH_MAX:
            self._check_depth(tree)

    def _check_depth(self, tree: Node) -> None:
        pending = [(tree, 1)]
        while pending:
            current, depth = pending.pop()
            if depth > DEPTH_MAX:
                span: Span = getattr(current, "span", (0, 1))
                self.reject(too_deep(DEPTH_MAX), span)
            for name in current.__struct_fields__:
                part = getattr(current, name)
                if isinstance(part, Node):
                    pending.append((part, depth + 1))
                elif isinstance(part, tuple):
                    pending.extend((one, depth + 1) for one in part if isinstance(one, Node))

    def path(self) -> tuple[str | int, ...]:
        """path := "." name ("." name | "[" (string | integer) "]")*"""
        node = self.expression(short=True)
        path = field_path(node)
        if path is None:
            self.report("Invalid field path", node.span)
            return ()
        return path

    # ------------------------------------------------------------------- statements

    def body(self, close: str, what: str, *, problems: bool = True) -> tuple[Let | Expr, ...]:
        """body := [stmt (sep stmt)*]; stops before `close`"""
        kinds = self.kinds
        statements: list[Let | Expr] = []
        if kinds[self.pos] in _NEVER_FIRST:
            self.reject(
                f"Unexpected end of {what}. Expected statement or expression", self.current_span()
            )
        while (kind := kinds[self.pos]) != close:
            if kind == "end":
                self.fail(f"`{close}`")
            statements.append(self._let() if kind == "let" else self.expression())
            separated = self.pos in self.newlines
            while kinds[self.pos] == ";":
                self.pos += 1
                separated = True
            if not separated and kinds[self.pos] != close:
                hints = _declaration_hints(self, statements[-1])
                self.fail("end-of-input" if close == "end" else f"`{close}`", hints=hints)
        last = statements[-1]
        if problems and isinstance(last, Let):
            cause = Hint("Statement does not return a value", last.span, kind=HintKind.CAUSE)
            self.reject("Missing return expression", self.current_span(), hints=(cause,))
        return tuple(statements)

    def _let(self) -> Let:
        """stmt := "let" name [":" type] "=" expr | expr"""
        start = self.starts[self.pos]
        self.pos += 1
        pos = self.pos
        name = self.identifier()
        if name in ("_", "FQL"):
            self.reject_keyword(pos)
        node: Type | None = None
        if self.kinds[self.pos] == ":":
            self.pos += 1
            node = self.annotation()
        self.expect("=", *(() if node else ("`:`",)))
        value = self.expression()
        return Let(name, self.span(pos), node, value, (start, value.span[1]))

    # ------------------------------------------------------------------- expressions

    def expression(self, *, short: bool = False) -> Expr:
        """expr := if | at | match | name "=>" expr | parameters "=>" expr | operators [project]"""
        self.enter()
        pos = self.pos
        kinds = self.kinds
        kind = kinds[pos]
        node: Expr
        if kind == "identifier" and kinds[pos + 1] == "=>" and pos + 1 not in self.newlines:
            self.pos = pos + 1
            node = self._lambda(
                (Variable(self.token_text(pos), self.span(pos)),), None, self.starts[pos]
            )
        elif kind == "if":
            node = self._if()
        elif kind == "at":
            node = self._at()
        elif kind == "match":
            node = _match(self)
        else:
            node = self._parenthesised() if kind == "(" else self.term()
            if not isinstance(node, Lambda):
                if kinds[self.pos] in PRECEDENCE:
                    node = self._operators(node)
                if kinds[self.pos] == "{" and self.pos not in self.newlines:
                    node = self._project(node)
                if isinstance(node, ShortLambda) and not short:
                    self.report("Invalid anonymous field access", node.span)
        self.depth -= 1
        return node

    def _if(self) -> Expr:
        """if := "if" "(" expr ")" expr ["else" expr]; `else if` branches are parsed in a loop"""
        branches: list[tuple[int, Expr, Expr]] = []
        otherwise: Expr | None = None
        while True:
            start = self.starts[self.pos]
            self.pos += 1
            self.expect("(")
            condition = self.expression()
            self.expect(")")
            branches.append((start, condition, self.expression()))
            self.check_height(len(branches))
            if self.kinds[self.pos] != "else":
                break
            self.pos += 1
            if self.kinds[self.pos] != "if":
                otherwise = self.expression()
                break
        for start, condition, then in reversed(branches):
            end = (otherwise or then).span[1]
            otherwise = If(condition, then, otherwise, (start, end))
        assert otherwise is not None, "there is at least one branch"
        return otherwise

    def _at(self) -> Expr:
        """at := "at" "(" expr ")" expr"""
        start = self.starts[self.pos]
        self.pos += 1
        self.expect("(")
        time = self.expression()
        self.expect(")")
        body = self.expression()
        return At(time, body, (start, body.span[1]))

    def _parenthesised(self) -> Expr:
        """lambda := "(" [name,..] [[","] "..." name] ")" "=>" expr, else a term in parentheses"""
        start = self.starts[self.pos]
        self.pos += 1
        elements: list[Expr] = []
        variadic: Parameter | None = None
        while (kind := self.kinds[self.pos]) != ")":
            if kind == "...":
                self.pos += 1
                pos = self.pos
                variadic = Parameter(self.identifier(), self.span(pos))
                break
            elements.append(self.expression(short=True))
            if self.kinds[self.pos] == ",":
                self.pos += 1
            elif self.kinds[self.pos] != "...":
                break
        self.expect(")", *(() if variadic else ("`,`",)))
        end = self.ends[self.pos - 1]
        names = [one for one in elements if isinstance(one, Variable)]
        if self.peek_same_line("=>") and len(names) == len(elements):
            return self._lambda(tuple(names), variadic, start)
        if variadic:
            self.reject("invalid variadic tuple", (start, end))
        return self._links(Tuple(tuple(elements), (start, end)))

    def _lambda(
        self, names: tuple[Variable, ...], variadic: Parameter | None, start: int
    ) -> Lambda:
        """Parse the rest of a lambda, starting at its arrow."""
        self.pos += 1
        body = self.expression()
        parameters = tuple(Parameter(one.name, one.span) for one in names)
        if len(parameters) + (variadic is not None) > 1:
            seen: dict[str, Span] = {}
            for one in (*parameters, *((variadic,) if variadic else ())):
                if one.name in seen:
                    hint = Hint("Argument originally defined here", seen[one.name])
                    self.report("Duplicate lambda argument", one.span, hints=(hint,))
                elif one.name != "_":
                    seen[one.name] = one.span
        return Lambda(parameters, variadic, body, (start, body.span[1]))

    def _operators(self, first: Expr) -> Expr:
        """operators := term (operator term)*"""
        if self.pos in self.newlines and self.kinds[self.pos] not in LINE_CONTINUATIONS:
            # The operator starts a new statement, such as `-1`, or `*: Any` in a schema.
            return first
        run = OperatorRun(first)
        while (kind := self.kinds[self.pos]) in PRECEDENCE:
            if self.pos in self.newlines and kind not in LINE_CONTINUATIONS:
                break
            run.operator(kind, self.span(self.pos))
            self.check_height(run.height)
            self.pos += 1
            run.operand(self.term())
        return run.close()

    def _project(self, base: Expr) -> Expr:
        """projection := "{" ("*" | element ("," element)* [","]) "}" """
        self.enter()
        self.pos += 1
        kinds = self.kinds
        body = base.body if isinstance(base, ShortLambda) else base
        if kinds[self.pos] == "*":
            self.pos += 1
            self.expect("}")
            span = (base.span[0], self.ends[self.pos - 1])
            self.report("project expr not supported", span)
            self.depth -= 1
            return Literal(None, span)
        entries = [self._element()]
        while kinds[self.pos] == ",":
            self.pos += 1
            if kinds[self.pos] == "}":
                break
            entries.append(self._element())
        self.expect("}", "`,`")
        self.depth -= 1
        node = Project(body, tuple(entries), (base.span[0], self.ends[self.pos - 1]))
        return node if body is base else ShortLambda(node, node.span)

    def _element(self) -> Entry:
        """element := name ":" expr | name [projection]"""
        pos = self.pos
        name = self.identifier()
        span = self.span(pos)
        if self.peek_same_line(":"):
            self.pos += 1
            value = self.expression(short=True)
            return Entry(name, value.body if isinstance(value, ShortLambda) else value, span)
        empty_span = (span[0], span[0])
        link = Field(name, dot=span[0], optional=False, span=span)
        shorthand: Expr = Chain(This(empty_span), (link,), span)
        if self.peek_same_line("{"):
            shorthand = self._project(shorthand)
        return Entry(name, shorthand, span)

    # ------------------------------------------------------------------- terms

    def term(self) -> Expr:
        """term := ("-" | "~" | "!")* primary link*; a number includes its sign"""
        pos = self.pos
        kind = self.kinds[pos]
        if kind == "identifier":
            self.pos = pos + 1
            name = Variable(self.token_text(pos), self.span(pos))
            return self._links(name) if self.kinds[pos + 1] in _CHAIN_STARTS else name
        if kind not in _PREFIX or self._is_signed_number():
            return self._links(self._primary())
        prefixes: list[tuple[str, int]] = []
        while kind in _PREFIX and not self._is_signed_number():
            prefixes.extend((one, self.starts[self.pos] + i) for i, one in enumerate(kind))
            self.pos += 1
            self.check_height(len(prefixes))
            kind = self.kinds[self.pos]
            if self.pos in self.newlines:
                self.fail("expression")
        node = self._links(self._primary())
        short = isinstance(node, ShortLambda)
        if isinstance(node, ShortLambda):
            node = node.body
        for operator, start in reversed(prefixes):
            node = Unary(operator, (start, start + 1), node, (start, node.span[1]))
        return ShortLambda(node, node.span) if short else node

    def _is_signed_number(self) -> bool:
        pos = self.pos
        return (
            self.kinds[pos] in ("-", "+")
            and self.kinds[pos + 1] == "number"
            and pos + 1 not in self.newlines
        )

    def _primary(self) -> Expr:
        """primary := literal | name | tuple | object | block | array | template | "." link"""
        kind = self.kinds[self.pos]
        read = _PRIMARIES.get(kind)
        if read is None:
            if kind in KEYWORDS:
                self.reject_keyword(self.pos)
            self.fail("expression", hints=_equality_hints(self))
        return read(self, self.pos)

    def variable(self, pos: int) -> Expr:
        """name := identifier"""
        self.pos = pos + 1
        return Variable(self.token_text(pos), self.span(pos))

    def literal(self, pos: int) -> Expr:
        """literal := string | heredoc | "null" | "true" | "false" """
        self.pos = pos + 1
        value = self.values[pos] if pos in self.values else _CONSTANTS[self.kinds[pos]]
        return Literal(value, self.span(pos))

    def number(self, pos: int) -> Expr:
        """literal := ["-" | "+"] number"""
        kind = self.kinds[pos]
        last = pos
        if kind != "number":
            last = pos + 1
            if not self._is_signed_number():
                self.fail("expression")
        self.pos = last + 1
        value = self.values[last]
        assert not isinstance(value, str), "a number token has a numeric value"
        return Literal(signed(value, kind), (self.starts[pos], self.ends[last]))

    def tuple_(self, _: int) -> Expr:
        """tuple := "(" [expr,..] ")" """
        return Tuple(*self.arguments(")"))

    def array(self, pos: int) -> Expr:
        """array := "[" [expr,..] "]" | "[" "," "]" """
        if self.kinds[pos + 1] == "," and self.kinds[pos + 2] == "]":
            self.pos = pos + 3
            return Array((), (self.starts[pos], self.ends[pos + 2]))
        return Array(*self.arguments("]", short=False))

    def placeholder(self, pos: int) -> Expr:
        """placeholder := NUL digits NUL, which refers to a value of the query template"""
        index = int(self.values[pos])
        if index >= self.placeholders:
            self.fail("expression")
        self.pos = pos + 1
        return Placeholder(index, self.span(pos))

    def short_lambda(self, pos: int) -> Expr:
        """short := "." (name | arguments) link*; returns only the implicit receiver"""
        start = self.starts[pos]
        kind = self.kinds[pos + 1]
        if kind in ("(", "["):
            self.pos = pos + 1
            self.newlines.discard(pos + 1)
        elif kind not in NAMES:
            self.pos = pos + 1
            self.fail("`(`", "`[`", "identifier")
        return This((start, start))

    def template(self, pos: int) -> Expr:
        """template := "template" (text | "#{" expr "#}")* "template end" """
        self.pos = pos + 1
        parts: list[str | Expr] = []
        while (kind := self.kinds[self.pos]) != "template end":
            if kind == "text":
                text = str(self.values[self.pos])
                if text:
                    parts.append(text)
                self.pos += 1
            else:
                self.pos += 1  # Skip `#{`, the only other token that the lexer emits here.
                parts.append(self.expression())
                if self.kinds[self.pos] != "#}":
                    self.fail("`}`")
                self.pos += 1
        self.pos += 1
        span = (self.starts[pos], self.ends[self.pos - 1])
        if not parts:
            return Literal("", span)
        return Template(tuple(parts), span)

    def braces(self, opening: int) -> Expr:
        """object := "{" [key ":" expr ("," ..)* [","]] "}"; block := "{" body "}" """
        start = self.starts[opening]
        self.pos = pos = opening + 1
        kind = self.kinds[pos]
        if kind == "}":
            self.pos = pos + 1
            return Object((), (start, self.ends[pos]))
        after = pos + 1
        if kind == "template":
            after = int(self.values.get(pos, pos)) + 1
        is_key = kind in NAMES or kind in ("string", "template")
        if is_key and self.kinds[after] == ":" and after not in self.newlines:
            return self._object(start)
        statements = self.body("}", "block")
        self.pos += 1
        return Block(statements, (start, self.ends[self.pos - 1]))

    def _object(self, start: int) -> Expr:
        """object := "{" key ":" expr ("," key ":" expr)* [","] "}" """
        entries: list[Entry] = []
        seen: dict[str, Span] = {}
        while self.kinds[self.pos] != "}":
            pos = self.pos
            key = self._key(pos)
            span = self.span(pos)
            if key in seen:
                hint = Hint("Key originally used here", seen[key])
                self.report("Duplicate key", span, hints=(hint,))
            seen.setdefault(key, span)
            self.pos = pos + 1
            if not self.peek_same_line(":"):
                self.fail("`:`")
            self.pos += 1
            entries.append(Entry(key, self.expression(), span))
            if self.kinds[self.pos] == ",":
                self.pos += 1
            elif self.kinds[self.pos] != "}":
                self.fail("`,`", "`}`")
        self.pos += 1
        return Object(tuple(entries), (start, self.ends[self.pos - 1]))

    def _key(self, pos: int) -> str:
        """key := name | string without interpolation"""
        kind = self.kinds[pos]
        if kind == "string":
            return str(self.values[pos])
        if kind == "template":
            self._reject_interpolation(pos)
        if kind not in NAMES:
            self.fail("identifier")
        return self.token_text(pos)

    def _reject_interpolation(self, pos: int) -> None:
        template = self.template(pos)
        assert isinstance(template, Template), "the lexer found an expression in it"
        inner = next(part for part in template.parts if not isinstance(part, str)).span
        start = self.starts[self.kinds.index("#{", pos)]
        backslash = Hint("Add a backslash to ignore the interpolation", (start, start), "\\")
        dynamic = Hint("Use Object.fromEntries if you need a dynamic key", template.span)
        self.reject("Object keys do not support interpolation", inner, "", (backslash, dynamic))

    # ------------------------------------------------------------------- chains

    def _links(self, base: Expr) -> Expr:
        """link := "." name | "?." name | ["?."] arguments | "!" """
        kinds = self.kinds
        newlines = self.newlines
        links: list[Link] = []
        component = base.span[0]  # The start of the previous link, or of the base.
        while True:
            pos = self.pos
            kind = kinds[pos]
            if kind in (".", "?."):
                after = kinds[pos + 1]
                if after in NAMES:
                    links.append(self._dotted(pos, optional=kind == "?."))
                elif kind == "?." and after in ("(", "["):
                    self.pos = pos + 1
                    links.append(self._call(optional=True))
                else:
                    self.pos = pos + 1
                    self.fail("identifier")
            elif pos in newlines:
                break
            elif kind in ("(", "["):
                links.append(self._call(optional=False))
            elif kind == "!":
                links.append(Bang((component, self.ends[pos])))
                self.pos = pos + 1
            else:
                break
            component = links[-1].span[0]
        if not links:
            return base
        node = Chain(base, tuple(links), (base.span[0], links[-1].span[1]))
        return ShortLambda(node, node.span) if isinstance(base, This) else node

    def _dotted(self, pos: int, *, optional: bool) -> Link:
        """member := "." name [["?."] "(" .. ")"]; with the parentheses it is a method call"""
        kinds = self.kinds
        name = self.token_text(pos + 1)
        span = self.span(pos + 1)
        dot = self.starts[pos]
        self.pos = pos + 2
        kind = kinds[pos + 2]
        call_optional = kind == "?." and kinds[pos + 3] == "("
        if call_optional:
            self.pos = pos + 3
        elif kind != "(" or pos + 2 in self.newlines:
            return Field(name, dot, optional, span)
        arguments, parentheses = self.arguments(")")
        return Method(name, arguments, dot, span, optional, call_optional, parentheses)

    def _call(self, *, optional: bool) -> Link:
        """call := "(" [expr,..] ")" | "[" [expr,..] "]" """
        if self.kinds[self.pos] == "(":
            arguments, span = self.arguments(")")
            return Call(arguments, optional, span)
        arguments, span = self.arguments("]")
        return Index(arguments, optional, span)

    def arguments(self, close: str, *, short: bool = True) -> tuple[tuple[Expr, ...], Span]:
        """arguments := open [expr ("," expr)* [","]] close, short lambdas allowed"""
        kinds = self.kinds
        start = self.starts[self.pos]
        self.pos += 1
        if kinds[self.pos] == close:
            self.pos += 1
            return (), (start, self.ends[self.pos - 1])
        node = [self.expression(short=short)]
        while kinds[self.pos] == ",":
            self.pos += 1
            if kinds[self.pos] == close:
                break
            node.append(self.expression(short=short))
        self.expect(close, "`,`")
        return tuple(node), (start, self.ends[self.pos - 1])


def _declaration_hints(parser: Parser, statement: Let | Expr) -> tuple[Hint, ...]:
    """Return a hint if `statement` and the current token start a JavaScript declaration."""
    is_keyword = isinstance(statement, Variable) and statement.name in ("const", "var")
    if not is_keyword or parser.kinds[parser.pos] != "identifier":
        return ()
    return (Hint("Use `let` to declare a variable.", statement.span, "let"),)


def _equality_hints(parser: Parser) -> tuple[Hint, ...]:
    """Return a hint if the current token is the end of JavaScript's `===` or `!==`."""
    if parser.pos == 0:
        return ()
    start = parser.starts[parser.pos - 1]
    end = parser.ends[parser.pos]
    written = parser.text[start:end]
    if written not in ("===", "!=="):
        return ()
    return (Hint(f"Use `{written[:2]}` instead of `{written}`.", (start, end), written[:2]),)


_PRIMARIES: dict[str, Callable[[Parser, int], Expr]] = {
    "identifier": Parser.variable,
    "string": Parser.literal,
    "heredoc": Parser.literal,
    "null": Parser.literal,
    "true": Parser.literal,
    "false": Parser.literal,
    "number": Parser.number,
    "-": Parser.number,
    "+": Parser.number,
    "(": Parser.tuple_,
    "[": Parser.array,
    "{": Parser.braces,
    ".": Parser.short_lambda,
    "template": Parser.template,
    "placeholder": Parser.placeholder,
}


def _match(parser: Parser) -> Expr:
    """match := "match" term "{" .. "}"; Fauna also rejects it, so the cases are skipped"""
    start = parser.expect("match")
    parser.term()
    parser.expect("{")
    unclosed = 1
    while unclosed:
        kind = parser.kinds[parser.pos]
        if kind == "end":
            parser.fail("`}`")
        unclosed += (kind == "{") - (kind == "}")
        parser.pos += 1
    span = (start, parser.ends[parser.pos - 1])
    parser.report("match expr not supported", span)
    return Literal(None, span)
