"""A description of the simple parts of a function of one argument, as a small tree of terms.

    user => user.age >= limit && user.tags.includes("new")

    Junction("&&", (Operation(">=", FieldPath(("age",)), Captured(0)),
                    MethodCall("includes", FieldPath(("tags",)), (Constant("new"),))))

The query planner reads it to choose an index. `LambdaCode.term` holds it. Any other expression is
`Opaque`, so the simple operands of an `&&` remain visible next to those that are not.

Note: a term describes syntax only. A name in a path may be a computed field, a built-in member
such as `id` or `length`, or a field behind a reference. A path through null is an error.
"""

from collections.abc import Iterable, Mapping, Sequence

import msgspec

from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.nodes import Expr, Link

THIS = "this'"  # The implicit parameter of a short lambda or a projection.
_LINKS_MAX = 8  # A longer chain is opaque, which limits the depth of a term.
# Methods of strings and arrays that neither call a function nor read a document.
_CHEAP_METHODS = frozenset(
    {"includes", "startsWith", "endsWith", "toLowerCase", "toUpperCase", "isEmpty", "nonEmpty"}
)


def placeholder_name(index: int) -> str:
    """Return the variable name of the template placeholder `index`."""
    return f"value'{index}"


class FieldPath(msgspec.Struct, frozen=True, gc=False):
    """The member `names` of the argument, or the argument itself if there are none.

    `optional` holds the positions of the names that follow a `?.`.
    """

    names: tuple[str, ...] = ()
    optional: tuple[int, ...] = ()


class Captured(msgspec.Struct, frozen=True, gc=False):
    """The member `names` of `Lambda.captured[slot]`: a variable, argument or template value."""

    slot: int
    names: tuple[str, ...] = ()


class Constant(msgspec.Struct, frozen=True, gc=False):
    value: bool | int | float | str | None


class ArrayOf(msgspec.Struct, frozen=True, gc=False):
    elements: tuple[Term, ...]


class ObjectOf(msgspec.Struct, frozen=True, gc=False):
    """An object literal, or the entries of a projection."""

    keys: tuple[str, ...]
    values: tuple[Term, ...]


class Operation(msgspec.Struct, frozen=True, gc=False):
    """A binary operator that evaluates both operands, such as `==`, `<` or `*`."""

    operator: str
    left: Term
    right: Term


class Junction(msgspec.Struct, frozen=True, gc=False):
    """A run of `&&`, `||` or `??`, which short-circuits from the left."""

    operator: str
    operands: tuple[Term, ...]


class Not(msgspec.Struct, frozen=True, gc=False):
    operand: Term


class MethodCall(msgspec.Struct, frozen=True, gc=False):
    """`receiver.name(arguments)`, such as `includes`. With `optional`, it is `?.name(...)`.

    Without `optional`, a null receiver is an error unless an earlier `?.` of the chain applied.
    """

    name: str
    receiver: Term
    arguments: tuple[Term, ...]
    optional: bool = False


class Opaque(msgspec.Struct, frozen=True, gc=False):
    """Any other expression, including a global name. It may use the argument."""

    node: Expr
    starts_with_global: bool = False  # Whether it is a chain on a name that no variable hides.


Term = (
    FieldPath
    | Captured
    | Constant
    | ArrayOf
    | ObjectOf
    | Operation
    | Junction
    | Not
    | MethodCall
    | Opaque
)
FieldNames = Mapping[Captured, str]  # The values of the keys in subscripts such as `t[column]`.
_Variables = dict[str | Captured, Term]  # The term of each variable, and the value of each key.


def describe(
    body: Expr, parameter: str, captures: Sequence[str], field_names: FieldNames | None = None
) -> Term:
    """Return the term of a function's `body`. `captures` names its captured values, in order."""
    variables: _Variables = {name: Captured(slot) for slot, name in enumerate(captures)}
    if parameter != "_":
        variables[parameter] = FieldPath()
    if field_names:
        variables.update({key: Constant(name) for key, name in field_names.items()})
    return _term(body, variables)


class Subscripts(msgspec.Struct, frozen=True, gc=False):
    """The captured `keys` with which `body` selects fields of its argument, as in `t[column]`."""

    body: Expr
    keys: tuple[Captured, ...]


def subscripts_of(
    body: Expr, parts: Iterable[nodes.Node], parameter: str, captures: Sequence[str]
) -> Subscripts | None:
    """Return the subscripts of `body`, whose nodes are `parts`, or None if it has none."""
    variables: _Variables = {name: Captured(slot) for slot, name in enumerate(captures)}
    variables[parameter] = FieldPath()

    def named(node: Expr) -> Term | None:
        return _term(node, variables) if _is_name(node) else None

    keys = [
        named(link.arguments[0])
        for part in parts
        if isinstance(part, nodes.Chain) and named(part.base) == FieldPath()
        for link in part.links
        if isinstance(link, nodes.Index) and link.arguments
    ]
    captured = tuple({key: None for key in keys if isinstance(key, Captured)})
    return Subscripts(body, captured) if captured else None


def _is_name(node: Expr) -> bool:
    """Return whether `node` is a variable or a field of one, so that it has no nested parts."""
    if isinstance(node, nodes.Chain) and all(isinstance(one, nodes.Field) for one in node.links):
        node = node.base
    return isinstance(node, nodes.Variable | nodes.Placeholder | nodes.This)


def conjuncts(term: Term) -> list[Term]:
    """Return the terms that must all be true for `term` to be true, in the order of evaluation."""
    if isinstance(term, Junction) and term.operator == "&&":
        return [part for operand in term.operands for part in conjuncts(operand)]
    return [term]


def is_cheap(term: Term) -> bool:
    """Return whether `term` only combines and compares fields, captured values and constants."""
    match term:
        case FieldPath() | Constant() | Captured():
            return True
        case ArrayOf(parts) | ObjectOf(_, parts) | Junction(_, parts):
            return all(map(is_cheap, parts))
        case Not(operand):
            return is_cheap(operand)
        case Operation(_, left, right):
            return is_cheap(left) and is_cheap(right)
        case MethodCall(name, receiver, arguments):
            return name in _CHEAP_METHODS and all(map(is_cheap, (receiver, *arguments)))
        case Opaque(nodes.Chain(nodes.Variable("Query"), (nodes.Method("identity", ()),)), True):
            return True
        case Opaque(nodes.Chain(nodes.Variable("Time" | "Date"), (nodes.Call((text,)),)), True):
            return type(text) is nodes.Literal
    return False


def used_fields(term: Term) -> list[tuple[str, ...]] | None:
    """Return the paths of the argument that `term` reads, or None if it may read any."""
    match term:
        case FieldPath(names):
            return [names]
        case Constant() | Captured():
            return []
        case ArrayOf(parts) | ObjectOf(_, parts) | Junction(_, parts):
            pass
        case Not(operand):
            parts = (operand,)
        case Operation(_, left, right):
            parts = left, right
        case MethodCall(_, receiver, arguments):
            parts = receiver, *arguments
        case _:
            return None
    found = list(map(used_fields, parts))
    return None if None in found else [names for paths in found for names in paths or ()]


class ArrayField(msgspec.Struct, frozen=True, gc=False):
    """A top-level field. If it `is_optional`, the query treats a missing array as empty."""

    name: str
    is_optional: bool


def distinct_elements(term: Term) -> ArrayField | None:
    """Return the field whose distinct elements are the set `term`, or None for any other term."""
    match term:
        case MethodCall("toSet", MethodCall("distinct", array, ()), ()) | MethodCall(
            "distinct", MethodCall("toSet", array, ()), ()
        ):
            match array:
                case FieldPath((name,)):
                    return ArrayField(name, is_optional=False)
                case Junction("??", (FieldPath((name,)), ArrayOf(()))):
                    return ArrayField(name, is_optional=True)
    return None


def _term(node: Expr, variables: _Variables) -> Term:
    def terms(parts: Iterable[Expr]) -> tuple[Term, ...]:
        return tuple(_term(part, variables) for part in parts)

    term: Term | None = None
    match node:
        case nodes.Literal(value):
            term = Constant(value)
        case nodes.This():
            term = variables.get(THIS)
        case nodes.Variable(name):
            term = variables.get(name)
        case nodes.Placeholder(index):
            term = variables.get(placeholder_name(index))
        case nodes.Tuple((only,)) | nodes.Block((only,)) if not isinstance(only, nodes.Let):
            term = _term(only, variables)
        case nodes.Array(elements):
            term = ArrayOf(terms(elements))
        case nodes.Object(entries):
            term = ObjectOf(tuple(one.key for one in entries), terms(one.value for one in entries))
        case nodes.Unary("!", _, operand):
            term = Not(_term(operand, variables))
        case nodes.Binary(operator, _, left, right):
            term = Operation(operator, *terms((left, right)))
        case nodes.Logical(operator, operands):
            term = Junction(operator, terms(operands))
        case nodes.Chain(nodes.Variable(name)) if name not in variables:
            term = Opaque(node, starts_with_global=True)
        case nodes.Chain(base, links):
            term = _chain(_term(base, variables), links, variables)
    return term or Opaque(node)


def _chain(term: Term, links: Sequence[Link], variables: _Variables) -> Term | None:
    """Return the term of members and method calls on `term`, or None if it is not simple."""
    if isinstance(term, Opaque) or (isinstance(term, FieldPath) and term.optional):
        return None  # Parentheses end the effect of a `?.`.
    if len(links) > _LINKS_MAX:
        return None
    for link in links:
        name = _member_name(link, variables)
        match term, link:
            case _, nodes.Method(call_optional=False):
                arguments = tuple(_term(argument, variables) for argument in link.arguments)
                term = MethodCall(link.name, term, arguments, link.optional)
            case FieldPath(names, optional), nodes.Field() | nodes.Index() if name is not None:
                optional += (len(names),) if link.optional else ()
                term = FieldPath((*names, name), optional)
            case Captured(slot, names), nodes.Field(optional=False):
                term = Captured(slot, (*names, link.name))
            case _:
                return None
    return term


def _member_name(link: Link, variables: _Variables) -> str | None:
    match link:
        case nodes.Field(name):
            return name
        case nodes.Index((argument,)):
            key = _term(argument, variables)
            match variables.get(key) if isinstance(key, Captured) else key:
                case Constant(str(name)) if name != "length":
                    return name  # An array has `.length`, but not `["length"]`.
    return None
