"""The syntax tree of FQL expressions and types.

The last field of every node is `span`: the (start, end) character offsets in the concatenated query
text, with the end exclusive. Parentheses are kept as a `Tuple` of one element because they affect
the meaning: they end a chain (`(a?.b).c`) and make a short lambda a value (`(.a)`). This also lets
`unparse` print a tree without adding parentheses.

A run of `&&`, `||` or `??` is one node with all its operands. Every other binary operator has two
operands. The parser rejects trees that are more than `DEPTH_MAX` nodes deep, operators included.

Note: `This` is the argument of the nearest enclosing `ShortLambda` or `Project`. The values of a
projection are not wrapped in a `ShortLambda`: `x { a: .b }` holds only the body of `.b`.
"""

from collections.abc import Iterator

import msgspec

Span = tuple[int, int]

DEPTH_MAX = 400  # Deeper than any handwritten query, but within Python's recursion limit.


class Node(msgspec.Struct, frozen=True, gc=False):
    """The base class of all nodes, for use in annotations and `isinstance`."""


# ------------------------------------------------------------------------- values and names


class Literal(Node, frozen=True, gc=False):
    """`null`, a Boolean, a number or a string. An integer beyond 64 bits is already a float."""

    value: bool | int | float | str | None
    span: Span


class Template(Node, frozen=True, gc=False):
    """An interpolated string. Its text parts are never empty or adjacent."""

    parts: tuple[str | Expr, ...]
    span: Span


class Array(Node, frozen=True, gc=False):
    elements: tuple[Expr, ...]
    span: Span


class Entry(Node, frozen=True, gc=False):
    """One `key: value` of an object or projection. `span` covers only the key."""

    key: str
    value: Expr
    span: Span


class Object(Node, frozen=True, gc=False):
    entries: tuple[Entry, ...]
    span: Span


class Tuple(Node, frozen=True, gc=False):
    """Parentheses. With one element it evaluates to that element, otherwise to an array."""

    elements: tuple[Expr, ...]
    span: Span


class Variable(Node, frozen=True, gc=False):
    """A name: a local binding, or else a global such as a collection, function or module."""

    name: str
    span: Span


class Placeholder(Node, frozen=True, gc=False):
    """A value from the request's query template. `index` starts at 0."""

    index: int
    span: Span


class This(Node, frozen=True, gc=False):
    """The implicit receiver in `.a`. It occurs only as the base of a `Chain`."""

    span: Span


# ------------------------------------------------------------------------- control and binding


class Let(Node, frozen=True, gc=False):
    name: str
    name_span: Span
    type: Type | None
    value: Expr
    span: Span


class Block(Node, frozen=True, gc=False):
    """One or more statements, of which the last is an expression. A query is a block."""

    statements: tuple[Let | Expr, ...]
    span: Span


class If(Node, frozen=True, gc=False):
    condition: Expr
    then: Expr
    otherwise: Expr | None
    span: Span


class At(Node, frozen=True, gc=False):
    time: Expr
    body: Expr
    span: Span


class Parameter(Node, frozen=True, gc=False):
    """A lambda parameter. The name `_` binds nothing."""

    name: str
    span: Span


class Lambda(Node, frozen=True, gc=False):
    """`(a, b, ...rest) => body`."""

    parameters: tuple[Parameter, ...]
    variadic: Parameter | None
    body: Expr
    span: Span


class ShortLambda(Node, frozen=True, gc=False):
    """`.a == 1`: a function of one argument, which appears in `body` as `This`."""

    body: Expr
    span: Span


# ------------------------------------------------------------------------- chains


class Field(Node, frozen=True, gc=False):
    """`.name` or `?.name` without a call. `span` covers the name, and `dot` is the dot's offset."""

    name: str
    dot: int
    optional: bool
    span: Span


class Method(Node, frozen=True, gc=False):
    """`.name(arguments)`. `span` covers the parentheses, and `dot` is the dot's offset."""

    name: str
    arguments: tuple[Expr, ...]
    dot: int
    name_span: Span
    optional: bool  # ?.name(..)
    call_optional: bool  # .name?.(..)
    span: Span


class Call(Node, frozen=True, gc=False):
    """`(arguments)` or `?.(arguments)`. `span` covers the parentheses."""

    arguments: tuple[Expr, ...]
    optional: bool
    span: Span


class Index(Node, frozen=True, gc=False):
    """`[arguments]` or `?.[arguments]`, with any number of them. `span` covers the brackets."""

    arguments: tuple[Expr, ...]
    optional: bool
    span: Span


class Bang(Node, frozen=True, gc=False):
    """The non-null assertion `!`. `span` runs from the start of the previous link to the `!`."""

    span: Span


Link = Field | Method | Call | Index | Bang


class Chain(Node, frozen=True, gc=False):
    """`base` and at least one link. A null before a `?.` skips all links up to the next `!`."""

    base: Expr
    links: tuple[Link, ...]
    span: Span


# ------------------------------------------------------------------------- operators


class Unary(Node, frozen=True, gc=False):
    operator: str  # - ~ !
    operator_span: Span
    operand: Expr
    span: Span


class Binary(Node, frozen=True, gc=False):
    """A binary operator that does not short-circuit, including `isa`."""

    operator: str
    operator_span: Span
    left: Expr
    right: Expr
    span: Span


class Logical(Node, frozen=True, gc=False):
    """A run of `&&`, `||` or `??` with two or more operands, short-circuiting from the left."""

    operator: str
    operands: tuple[Expr, ...]
    span: Span


class Project(Node, frozen=True, gc=False):
    """`base { a, b: expr }`. In the values, `This` is the element being projected."""

    base: Expr
    entries: tuple[Entry, ...]
    span: Span


Expr = (
    Literal
    | Template
    | Array
    | Object
    | Tuple
    | Variable
    | Placeholder
    | This
    | Block
    | If
    | At
    | Lambda
    | ShortLambda
    | Chain
    | Unary
    | Binary
    | Logical
    | Project
)


# ------------------------------------------------------------------------- types


class TypeName(Node, frozen=True, gc=False):
    """A named type, such as `Int`, `Any` or the name of a collection."""

    name: str
    span: Span


class TypeApplication(Node, frozen=True, gc=False):
    """A type with arguments, such as `Array<Int>`. `span` includes the arguments."""

    name: str
    arguments: tuple[Type, ...]
    span: Span


class TypeLiteral(Node, frozen=True, gc=False):
    """The type of a single value: a string, a number, `true` or `false`."""

    value: bool | int | float | str
    span: Span


class TypeField(Node, frozen=True, gc=False):
    """`key: type [= default]`. `span` covers only the key. Defaults are allowed only in schemas."""

    key: str
    type: Type
    default: Expr | None
    span: Span


class TypeObject(Node, frozen=True, gc=False):
    """`{ a: T, *: U }`. `open` is true for `{ a: T, ... }`, which allows any other fields."""

    fields: tuple[TypeField, ...]
    wildcard: Type | None
    open: bool
    span: Span


class TypeTuple(Node, frozen=True, gc=False):
    """`[A, B]`, also written `(A, B)`."""

    elements: tuple[Type, ...]
    span: Span


class TypeParameter(Node, frozen=True, gc=False):
    name: str | None
    type: Type
    span: Span


class TypeFunction(Node, frozen=True, gc=False):
    parameters: tuple[TypeParameter, ...]
    variadic: TypeParameter | None
    result: Type
    span: Span


class TypeUnion(Node, frozen=True, gc=False):
    members: tuple[Type, ...]
    span: Span


class TypeIntersection(Node, frozen=True, gc=False):
    members: tuple[Type, ...]
    span: Span


class TypeNullable(Node, frozen=True, gc=False):
    """`T?`."""

    base: Type
    span: Span


Type = (
    TypeName
    | TypeApplication
    | TypeLiteral
    | TypeObject
    | TypeTuple
    | TypeFunction
    | TypeUnion
    | TypeIntersection
    | TypeNullable
)


def field_path(expr: Expr) -> tuple[str | int, ...] | None:
    """Return the path of a short lambda such as `.a["b"][0]`, or None if it is not a plain path."""
    if not isinstance(expr, ShortLambda) or not isinstance(expr.body, Chain):
        return None
    if not isinstance(expr.body.base, This):
        return None
    path: list[str | int] = []
    for link in expr.body.links:
        match link:
            case Field(name=name, optional=False):
                path.append(name)
            case Index(arguments=(Literal(value=str(key)),), optional=False):
                path.append(key)
            case Index(arguments=(Literal(value=bool()),)):
                return None
            case Index(arguments=(Literal(value=int(key)),), optional=False) if key >= 0:
                path.append(key)
            case _:
                return None
    return tuple(path)


def children(node: Node) -> Iterator[Node]:
    """Yield the direct children of a node."""
    for name in node.__struct_fields__:
        part = getattr(node, name)
        if isinstance(part, Node):
            yield part
        elif isinstance(part, tuple):
            yield from (one for one in part if isinstance(one, Node))
