"""Operator precedence parsing with the shunting-yard algorithm, without recursion.

An operator stays on the stack until the run ends or an operator arrives that binds no tighter.
`&&`, `||` and `??` collect all their operands in one node, so a condition with ten thousand
alternatives is still shallow. Every other operator adds one level to the tree.

Note: an operand that is a short lambda is unwrapped, even in parentheses, and the entire run is
wrapped instead. Both `.a == 1` and `(.a) + 1` are one function.
"""

from faunadb.fql.syntax.nodes import Binary, Expr, Logical, ShortLambda, Span, Tuple

PRECEDENCE = {
    operator: level
    for level, operators in enumerate(
        (
            ("??",),
            ("||",),
            ("&&",),
            ("==", "!=", "=~", "!~"),
            (">", "<", ">=", "<="),
            ("isa",),
            ("|",),
            ("^",),
            ("&",),
            ("+", "-"),
            ("*", "/", "%"),
            ("**",),  # The only right-associative operator.
        )
    )
    for operator in operators
}
_SHORT_CIRCUIT = frozenset(("??", "||", "&&"))
LINE_CONTINUATIONS = _SHORT_CIRCUIT | {
    "|",
    "^",
    "&",
}  # At the start of a line, these operators continue the previous line.


class _LogicalOperands(list[Expr]):
    """The operands collected so far for one short-circuit operator."""

    __slots__ = ("operator",)

    def __init__(self, operator: str, *operands: Expr) -> None:
        super().__init__(operands)
        self.operator = operator


class OperatorRun:
    """Builds a tree from alternating operands and operators, supplied in source order."""

    __slots__ = ("_heights", "_operands", "_operators", "_short")

    def __init__(self, first: Expr) -> None:
        self._operands: list[Expr | _LogicalOperands] = []
        self._heights: list[int] = []  # The height of each operand's tree, in binary nodes.
        self._operators: list[tuple[int, str, Span]] = []
        self._short = False
        self.operand(first)

    @property
    def height(self) -> int:
        """Return a lower bound on the depth of the finished tree, in nodes."""
        return max(self._heights[-1], len(self._operators))

    def operator(self, operator: str, span: Span) -> None:
        level = PRECEDENCE[operator]
        if operator != "**":
            while self._operators and self._operators[-1][0] >= level:
                self._reduce()
        self._operators.append((level, operator, span))

    def operand(self, operand: Expr) -> None:
        bare = _unwrap_short_lambda(operand)
        self._short = self._short or bare is not operand
        self._operands.append(bare)
        self._heights.append(0)

    def close(self) -> Expr:
        """Return the finished tree. The run must not be used afterwards."""
        while self._operators:
            self._reduce()
        found = _to_expr(self._operands[0])
        return ShortLambda(found, found.span) if self._short else found

    def _reduce(self) -> None:
        _, operator, span = self._operators.pop()
        right = _to_expr(self._operands.pop())
        height = self._heights.pop()
        left = self._operands[-1]
        self._heights[-1] = max(self._heights[-1], height)
        if operator not in _SHORT_CIRCUIT:
            left = _to_expr(left)
            self._heights[-1] += 1
            joined = (left.span[0], right.span[1])
            self._operands[-1] = Binary(operator, span, left, right, joined)
        elif isinstance(left, _LogicalOperands) and left.operator == operator:
            left.append(right)
        else:
            self._operands[-1] = _LogicalOperands(operator, _to_expr(left), right)


def _unwrap_short_lambda(operand: Expr) -> Expr:
    """Return the body of a short lambda, even in parentheses. Other operands are unchanged."""
    if isinstance(operand, ShortLambda):
        return operand.body
    if isinstance(operand, Tuple) and len(operand.elements) == 1:
        inner = operand.elements[0]
        if isinstance(inner, ShortLambda):
            return Tuple((inner.body,), operand.span)
    return operand


def _to_expr(operand: Expr | _LogicalOperands) -> Expr:
    if isinstance(operand, _LogicalOperands):
        span = (operand[0].span[0], operand[-1].span[1])
        return Logical(operand.operator, tuple(operand), span)
    return operand
