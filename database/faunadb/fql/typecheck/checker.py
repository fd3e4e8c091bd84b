"""What type has a query? As far as its text tells, for `x-typecheck: true` (FQL.md §0).

One pass from the leaves up; `Any` is what is not known, and it is never a reason to refuse. What is
refused cannot run: unbound names, wrong numbers of arguments, a literal where its type never fits.
Signatures are those of `signatures.py`, types the nodes of `syntax`, all without a place.

Trap: types share parts, so a short text can have a huge type: beyond `NODES_MAX` it is `Any`.
"""

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache
from typing import Any

import msgspec

from faunadb.fql.syntax.diagnostics import Diagnostic, Hint, HintKind, InvalidQuery
from faunadb.fql.syntax.nodes import (
    Array,
    At,
    Bang,
    Binary,
    Block,
    Call,
    Chain,
    Field,
    If,
    Index,
    Lambda,
    Let,
    Link,
    Literal,
    Logical,
    Method,
    Node,
    Object,
    Placeholder,
    Project,
    ShortLambda,
    Span,
    Template,
    This,
    Tuple,
    Type,
    TypeApplication,
    TypeField,
    TypeFunction,
    TypeLiteral,
    TypeName,
    TypeNullable,
    TypeObject,
    TypeParameter,
    TypeTuple,
    TypeUnion,
    Unary,
    Variable,
)
from faunadb.fql.syntax.parser import parse_query, parse_type
from faunadb.fql.syntax.resolve import children
from faunadb.fql.syntax.unparse import unparse
from faunadb.fql.typecheck.signatures import (
    ARITHMETIC,
    COMPARISONS,
    NAMED,
    SECRETS,
    collection_members,
    document_members,
    global_members,
    index_members,
    instance_members,
    module_members,
)
from faunadb.fql.wire.request_body import Program
from faunadb.fql.wire.tagged import DocumentArgument, ModuleArgument
from faunadb.model.field_types import SCALARS
from faunadb.model.schema import CollectionDefinition, Schema
from faunadb.model.values import INT_MAX, INT_MIN, Date, Time, Uuid

NODES_MAX = 2000
_HERE: Span = (0, 0)
ANY = TypeName("Any", _HERE)
NULL = TypeName("Null", _HERE)
NEVER = TypeName("Never", _HERE)
BOOLEAN = TypeName("Boolean", _HERE)
NUMBER = TypeName("Number", _HERE)
STRING = TypeName("String", _HERE)
_SCALARS = (BOOLEAN, NUMBER, STRING)
_NUMBERS = ("Int", "Long", "Double", "Float")
_MISSPELT = {name.lower(): name for name in ("Any", "Null", "Number", "String", "Boolean")}
_VALUES: dict[type, Type] = {
    type(None): NULL,
    bool: BOOLEAN,
    bytes: TypeName("Bytes", _HERE),
    Time: TypeName("Time", _HERE),
    Date: TypeName("Date", _HERE),
    Uuid: TypeName("UUID", _HERE),
}
_THIS = "this'"
_ITSELF = TypeName("Any", _HERE)  # of a function within its own definition
Names = dict[str, Type]


class _Methods(msgspec.Struct, frozen=True):
    """The signatures of what is called, and what its value already tells of their `A`."""

    signatures: tuple[Type, ...]
    bound: Mapping[str, Type]


class Checked(msgspec.Struct, frozen=True):
    """The static type as text, and what a reader should be warned of."""

    type: str
    warnings: tuple[Diagnostic, ...]


def type_query(request: Program, schema: Schema) -> Checked:
    """Type a query; raises `InvalidQuery` with everything in it that cannot run."""
    tree = parse_query(request.text, placeholders=len(request.values))
    typer = _Typer(schema, request.values)
    try:
        found = typer.infer(tree, {n: typer.of_value(v) for n, v in request.arguments.items()})
    except RecursionError:
        found = ANY
    if typer.problems:
        raise InvalidQuery(*typer.problems)
    if isinstance(found, TypeFunction):
        span = tree.statements[-1].span
        call = Hint("Call the function.", (span[1], span[1]), "()")
        typer.warnings.append(Diagnostic("Function is not called.", span, hints=(call,)))
    return Checked(unparse(found), tuple(typer.warnings))


@cache
def _read(text: str) -> Type:
    """Read the text of a type; what has defaults is more than one."""
    try:
        found: Type = _placeless(parse_type(text))
    except InvalidQuery:
        return ANY
    return found


def _placeless(node: Any) -> Any:
    if isinstance(node, tuple):
        return tuple(_placeless(part) for part in node)
    if not isinstance(node, Node):
        return node
    parts = {name: _placeless(getattr(node, name)) for name in node.__struct_fields__}
    if isinstance(node, TypeNullable):
        return _union((parts["base"], NULL))
    return type(node)(**parts | {"span": _HERE})


def _widened(known: Type) -> Type:
    """Return the type that a literal, or each of several, belongs to."""
    if isinstance(known, TypeUnion):
        first, *others = map(_widened, known.members)
        return first if all(other == first for other in others) else known
    if isinstance(known, TypeName) and known.name in _NUMBERS:
        return NUMBER
    if not isinstance(known, TypeLiteral):
        return known
    return STRING if type(known.value) is str else _VALUES.get(type(known.value), NUMBER)


def _told(known: Type) -> str:
    """Write a type for a refusal, which names the closest type of a literal and not its value."""
    if not isinstance(known, TypeLiteral):
        return unparse(known)
    if isinstance(known.value, float):
        return "Double"
    if type(known.value) is int:
        return "Int" if INT_MIN <= known.value <= INT_MAX else "Long"
    return unparse(_widened(known))


def _misfit(given: str, wanted: str) -> str:
    return f"Type `{given}` is not a subtype of `{wanted}`"


def _holds(name: str, found: Type) -> bool:
    """Return whether a value of a type may be what a name says; doubts are in its favour."""
    if name not in SCALARS or not (found == NULL or isinstance(found, TypeLiteral)):
        return True
    value = found.value if isinstance(found, TypeLiteral) else None
    return SCALARS[name](value) or (name == "Double" and type(value) is int)


def _without_null(known: Type) -> Type:
    if known == NULL:
        return NEVER
    if isinstance(known, TypeUnion):
        return _union(member for member in known.members if member != NULL)
    if isinstance(known, TypeApplication) and known.name in ("Ref", "NamedRef"):
        return known.arguments[0]
    return known


def _union(types: Iterable[Type]) -> Type:
    """Join types: what is alike becomes one, null comes last, and with `Any` nothing is known."""
    found: dict[Any, Type] = {}
    for one in types:
        for member in one.members if isinstance(one, TypeUnion) else (one,):
            key = _likeness(member)
            found[key] = _joined(found[key], member) if key in found else member
    if ANY in found:
        return ANY
    if all((bool, value) in found for value in (True, False)):
        found[BOOLEAN] = BOOLEAN
    kept = [t for t in found.values() if not isinstance(t, TypeLiteral) or _widened(t) not in found]
    kept = [one for one in kept if one != NEVER] or kept
    kept.sort(key=lambda one: one == NULL)
    return kept[0] if len(kept) == 1 else TypeUnion(tuple(kept), _HERE) if kept else ANY


def _likeness(member: Type) -> Any:
    """Return what two types have in common that are joined part by part."""
    match member:
        case TypeLiteral(value=value):
            return type(value), value
        case TypeTuple(elements=parts):
            return TypeTuple, len(parts)
        case TypeObject(fields=fields, wildcard=None):
            return TypeObject, tuple(field.key for field in fields)
    return member


def _joined(one: Type, other: Type) -> Type:
    if one == other:
        return one
    match one, other:
        case TypeTuple(), TypeTuple():
            pairs = zip(one.elements, other.elements, strict=True)
            return TypeTuple(tuple(_either(a, b) for a, b in pairs), _HERE)
        case TypeObject(), TypeObject():
            fields = zip(one.fields, other.fields, strict=True)
            joined = (TypeField(a.key, _either(a.type, b.type), None, _HERE) for a, b in fields)
            return TypeObject(tuple(joined), None, open=False, span=_HERE)
    return one


def _either(one: Type, other: Type) -> Type:
    return one if one == other else _union((one, other))


class _Typer:
    def __init__(self, schema: Schema, values: Sequence[Any]) -> None:
        self.schema = schema
        self.values = values
        self.problems: list[Diagnostic] = []
        self.warnings: list[Diagnostic] = []
        self.sizes: dict[int, tuple[Node, int]] = {}  # by identity, with what keeps it alive

    def made(self, known: Type) -> Type:
        """Return a type that was put together, `Any` when it became too large to tell."""
        return ANY if self.size(known) > NODES_MAX else known

    def size(self, known: Node) -> int:
        """Return how many nodes are written for a type; each is looked at once."""
        if id(known) not in self.sizes:
            self.sizes[id(known)] = known, 1 + sum(map(self.size, children(known)))
        return self.sizes[id(known)][1]

    def refuse(self, message: str, span: Span, *hints: Hint) -> Type:
        self.problems.append(Diagnostic(message, span, hints=hints))
        return ANY

    def of_value(self, value: Any) -> Type:
        """Return the type of a value of the request."""
        match value:
            case bool():
                return BOOLEAN
            case float() if not math.isfinite(value):
                return NUMBER
            case int() | float() | str():
                return TypeLiteral(value, _HERE)
            case list():
                return self.tuple_([self.of_value(item) for item in value])
            case dict():
                return self.object_({key: self.of_value(item) for key, item in value.items()})
            case ModuleArgument(name=name):
                return self.global_(name) or ANY
            case DocumentArgument(coll=coll):
                return TypeName(coll, _HERE)
        return _VALUES.get(type(value), ANY)

    def tuple_(self, parts: list[Type]) -> Type:
        return self.made(TypeTuple(tuple(parts), _HERE))

    def object_(self, fields: Mapping[str, Type]) -> Type:
        made = tuple(TypeField(key, known, None, _HERE) for key, known in fields.items())
        return self.made(TypeObject(made, None, open=False, span=_HERE))

    def global_(self, name: str) -> Type | None:
        """Return the type of a name that nothing binds, None when there is no such name."""
        name = {"Credentials": "Credential"}.get(name, name)
        if name in global_members():
            return _function(global_members()[name])
        if module_members(name) is not None:
            kind = "Collection" if name in (*NAMED, *SECRETS) else "Module"
            return TypeName(f"{name}{kind}", _HERE)
        found = self.schema.names.get(name)
        if found is None:
            return None
        if isinstance(found, CollectionDefinition):
            return TypeName(f"{name}Collection", _HERE)
        return ANY if found.signature is None else _read(found.signature)

    # ------------------------------------------------------------ expressions

    def infer(self, node: Any, names: Names) -> Type:
        """Return the type of an expression."""
        return self.made(_RULES.get(type(node), _unknown)(self, node, names))

    def scalar(self, known: Type, expected: Type, span: Span) -> None:
        """Refuse a literal that is of another type than the scalar one that is needed."""
        own = _widened(known)
        if own in _SCALARS and expected in _SCALARS and own != expected:
            self.refuse(_misfit(_told(known), unparse(expected)), span)

    def variable(self, node: Variable, names: Names) -> Type:
        found = names.get(node.name) or self.global_(node.name)
        if found is _ITSELF:
            text = f"Recursively defined `{node.name}` needs explicit type."
            return self.refuse(text, node.span)
        return found or self.refuse(f"Unbound variable `{node.name}`", node.span)

    def block(self, node: Block, names: Names) -> Type:
        names = dict(names)
        found: Type = ANY
        for statement in node.statements:
            if isinstance(statement, Let):
                if isinstance(statement.value, Lambda):
                    names.setdefault(statement.name, _ITSELF)
                found = self.infer(statement.value, names)
                names[statement.name] = self.declared(statement, found)
            else:
                found = self.infer(statement, names)
        return found

    def declared(self, node: Let, found: Type) -> Type:
        """Return the type of a name; one that is written down must exist and hold a literal."""
        if node.type is None or node.type == TypeName("_", node.type.span):
            return found
        if not isinstance(node.type, TypeName):
            return ANY
        name, span = node.type.name, node.type.span
        if name in _MISSPELT:
            text = f"Unknown type `{name}`. Did you mean `{_MISSPELT[name]}`?"
            self.warnings.append(Diagnostic(text, span))
            return ANY
        if name not in SCALARS and not self.exists(name):
            return self.refuse(f"Unknown type `{name}`", span)
        if not _holds(name, found):
            cause = Hint(_misfit(_told(found), name), node.value.span, kind=HintKind.CAUSE)
            self.refuse(_misfit(unparse(found), name), node.name_span, cause)
        return TypeName(name, _HERE)

    def exists(self, name: str) -> bool:
        """Return whether there is a type of this name; a missing document has one, too."""
        plain = name.removeprefix("Null")
        own = (*NAMED.values(), *SECRETS, "SetCursor")
        return plain in own or self.members(TypeName(plain, _HERE))[0] is not None

    def if_(self, node: If, names: Names) -> Type:
        self.scalar(self.infer(node.condition, names), BOOLEAN, node.condition.span)
        then = self.infer(node.then, names)
        if node.otherwise is None:
            return NULL
        return _union((then, self.infer(node.otherwise, names)))

    def template(self, node: Template, names: Names) -> Type:
        for part in node.parts:
            if not isinstance(part, str):
                self.infer(part, names)
        return STRING

    def logical(self, node: Logical, names: Names) -> Type:
        known = [self.infer(operand, names) for operand in node.operands]
        if node.operator == "??":
            return _union((*map(_without_null, known[:-1]), known[-1]))
        for one, operand in zip(known, node.operands, strict=True):
            self.scalar(one, BOOLEAN, operand.span)
        return BOOLEAN

    def binary(self, node: Binary, names: Names) -> Type:
        left, right = self.infer(node.left, names), self.infer(node.right, names)
        if node.operator in (*COMPARISONS, "isa"):
            return BOOLEAN
        own = _widened(left)
        if node.operator == "+" and own == STRING:
            return STRING
        if own == NUMBER:
            self.scalar(right, NUMBER, node.right.span)
            return NUMBER
        return NUMBER if node.operator in ARITHMETIC else ANY

    def unary(self, node: Unary, names: Names) -> Type:
        known = self.infer(node.operand, names)
        if node.operator == "!":
            self.scalar(known, BOOLEAN, node.operand.span)
            return BOOLEAN
        return NUMBER if _widened(known) == NUMBER else ANY

    def function(
        self, node: Lambda | ShortLambda, names: Names, given: Sequence[Type] = ()
    ) -> Type:
        """Type a lambda whose first parameters have the types `given`."""
        if isinstance(node, ShortLambda):
            own = [_THIS]
        else:
            own = [parameter.name for parameter in node.parameters]
        kinds = [*given[: len(own)], *([ANY] * (len(own) - len(given)))]
        inside = names | dict(zip(own, kinds, strict=True))
        variadic = node.variadic if isinstance(node, Lambda) else None
        if variadic is not None:
            inside[variadic.name] = ANY
        result = self.infer(node.body, inside)
        parameters = tuple(TypeParameter(None, kind, _HERE) for kind in kinds)
        rest = None if variadic is None else TypeParameter(None, ANY, _HERE)
        return self.made(TypeFunction(parameters, rest, result, _HERE))

    def project(self, node: Project, names: Names) -> Type:
        base = self.infer(node.base, names)
        given = _without_null(base)
        element, wrap = (given, None) if self.is_document(given) else _elements(given)
        inside = names | {_THIS: element}
        fields = {entry.key: self.infer(entry.value, inside) for entry in node.entries}
        if element == ANY and wrap is None:
            return ANY
        shown = self.object_(fields)
        found = shown if wrap is None else TypeApplication(wrap, (shown,), _HERE)
        return found if given == base else _union((found, NULL))

    def is_document(self, known: Type) -> bool:
        return isinstance(known, TypeName) and isinstance(
            self.schema.names.get(known.name), CollectionDefinition
        )

    # ------------------------------------------------------------ chains

    def chain(self, node: Chain, names: Names) -> Type:
        known, optional = self.infer(node.base, names), False
        end = node.base.span[1]
        for link in node.links:
            if isinstance(link, Bang):
                known, optional = _without_null(known), False
                continue
            if link.optional:
                known, optional = _without_null(known), True
            known = self.link(known, link, names, end)
            end = link.span[1]
        return _union((known, NULL)) if optional else known

    def link(self, known: Type, link: Link, names: Names, end: int) -> Type:
        match link:
            case Field(name=name, span=span):
                found = self.member(known, name, span, end)
                return _function_of(found) if isinstance(found, _Methods) else found
            case Method(name=name, name_span=span, arguments=arguments):
                found = self.member(known, name, span, end)
                return self.apply(found, arguments, link.span, names)
            case Call(arguments=arguments):
                return self.apply(self.constructor(known), arguments, link.span, names)
            case Index(arguments=arguments):
                return self.index(known, [self.infer(one, names) for one in arguments])
        return ANY

    def index(self, known: Type, keys: list[Type]) -> Type:
        match known, keys:
            case TypeTuple(elements=parts), [TypeLiteral(value=int(place))] if place < len(parts):
                return parts[place] if place >= 0 else ANY
            case TypeObject(), [TypeLiteral(value=str(name))]:
                return next((field.type for field in known.fields if field.key == name), ANY)
        return STRING if _widened(known) == STRING else ANY

    def member(self, known: Type, name: str, span: Span, end: int) -> Type | _Methods:
        """Return the type of a field, or the signatures of a method."""
        own = _widened(known)
        if isinstance(own, TypeObject):
            for field in own.fields:
                if field.key == name:
                    return field.type
            return own.wildcard or self.missing(known, name, span, end)
        members, bound = self.members(own)
        if members is None:
            return ANY
        if name in members:
            return _signatures(members[name], bound)
        coll = self.schema.names.get(own.name) if isinstance(own, TypeName) else None
        if isinstance(coll, CollectionDefinition):
            return next(
                (_read(field.signature) for field in coll.fields if field.name == name), ANY
            )
        if own in _SCALARS or own == NULL:
            return self.missing(known, name, span, end)
        return ANY

    def missing(self, known: Type, name: str, span: Span, end: int) -> Type:
        guard = Hint("Use the ! or ?. operator to handle the null case", (end, end), "!")
        hints = (guard,) if known == NULL else ()
        return self.refuse(f"Type `{_told(known)}` does not have field `{name}`", span, *hints)

    def members(self, known: Type) -> tuple[Mapping[str, tuple[str, ...]] | None, dict[str, Type]]:
        """Return the members of a type, and what `A` stands for in them."""
        if isinstance(known, TypeTuple):
            return instance_members("Array"), {"A": _union(known.elements)}
        if isinstance(known, TypeApplication):
            return instance_members(known.name), {"A": known.arguments[0]}
        if not isinstance(known, TypeName):
            return None, {}
        name = known.name
        if name.endswith("Module"):
            return module_members(name.removesuffix("Module")), {}
        coll = name.removesuffix("Collection")
        if coll != name and coll in (*NAMED, *SECRETS):
            return module_members(coll), {}
        found = self.schema.names.get(coll)
        if coll != name and isinstance(found, CollectionDefinition):
            return {**collection_members(coll), **index_members(coll, found)}, {}
        if isinstance(self.schema.names.get(name), CollectionDefinition):
            return document_members(name), {}
        return instance_members(name), {}

    def constructor(self, known: Type) -> Type | _Methods:
        members, bound = self.members(known)
        if members is not None and "()" in members:
            return _signatures(members["()"], bound)
        return known

    # ------------------------------------------------------------ calls

    def apply(
        self, callee: Type | _Methods, arguments: Sequence[Any], span: Span, names: Names
    ) -> Type:
        """Return what a call gives; the number of arguments chooses the signature."""
        known = callee if isinstance(callee, _Methods) else _Methods((callee,), {})
        fitting = [one for one in known.signatures if _accepts(one, len(arguments))]
        chosen = fitting[0] if fitting else None
        if not isinstance(chosen, TypeFunction):
            for argument in arguments:
                self.infer(argument, names)
            if not fitting and len(known.signatures) == 1:
                self.wrong_arity(known.signatures[0], len(arguments), span)
            return ANY
        bound = dict(known.bound)
        for parameter, argument in zip(chosen.parameters, arguments, strict=False):
            self.argument(parameter.type, argument, names, bound, certain=len(fitting) == 1)
        for argument in arguments[len(chosen.parameters) :]:
            self.infer(argument, names)
        return self.made(_filled(chosen.result, bound))

    def wrong_arity(self, callee: Type, given: int, span: Span) -> None:
        assert isinstance(callee, TypeFunction)
        expected = len(callee.parameters)
        many = "called with too many" if given > expected else "not called with enough"
        text = f"Function was {many} arguments. Expected {expected}, received {given}"
        self.refuse(text, span)

    def argument(
        self, expected: Type, node: Any, names: Names, bound: dict[str, Type], *, certain: bool
    ) -> None:
        """Type an argument; learn from it what `A` and `B` of the signature are."""
        if isinstance(expected, TypeFunction) and isinstance(node, Lambda | ShortLambda):
            given = [_filled(parameter.type, bound) for parameter in expected.parameters]
            found = self.function(node, names, given)
        else:
            found = self.infer(node, names)
        if certain:
            self.scalar(found, expected, node.span)
        _learn(expected, found, bound)


def _function(signatures: tuple[str, ...]) -> Type:
    return _read(signatures[0])


def _function_of(methods: _Methods) -> Type:
    """Return the type of a method that is read and not called."""
    only = methods.signatures[0] if len(methods.signatures) == 1 else ANY
    filled: Type = _filled(only, methods.bound)
    return filled


def _signatures(texts: tuple[str, ...], bound: Mapping[str, Type]) -> Type | _Methods:
    read = [_read(text) for text in texts]
    functions = tuple(one for one in read if isinstance(one, TypeFunction))
    if functions:
        return _Methods(functions, bound)
    filled: Type = _filled(read[0], bound)
    return filled


def _accepts(callee: Type, count: int) -> bool:
    if not isinstance(callee, TypeFunction):
        return True
    fixed = len(callee.parameters)
    return count == fixed or (callee.variadic is not None and count > fixed)


def _elements(known: Type) -> tuple[Type, str | None]:
    """Return what a projection is applied to, and the container around it."""
    if isinstance(known, TypeTuple):
        return _union(known.elements), "Array"
    if isinstance(known, TypeApplication) and known.name in ("Array", "Set", "EventSource"):
        return known.arguments[0], known.name
    return known if isinstance(known, TypeObject) else ANY, None


def _filled(known: Any, bound: Mapping[str, Type]) -> Any:
    """Put in what `A` and `B` are; what is not known is `Any`."""
    if isinstance(known, TypeName) and known.name in ("A", "B"):
        return bound.get(known.name, ANY)
    if isinstance(known, tuple):
        return tuple(_filled(part, bound) for part in known)
    if not isinstance(known, Node) or isinstance(known, TypeName | TypeLiteral):
        return known
    if isinstance(known, TypeUnion):
        return _union(_filled(member, bound) for member in known.members)
    parts = {n: _filled(getattr(known, n), bound) for n in known.__struct_fields__}
    return type(known)(**parts)


def _learn(expected: Type, found: Type, bound: dict[str, Type]) -> None:
    match expected, found:
        case TypeName(name="A" | "B" as name), _:
            bound[name] = _union((bound[name], found)) if name in bound else found
        case TypeFunction(result=wanted), TypeFunction(result=given):
            _learn(wanted, given, bound)
        case TypeApplication(arguments=(wanted,)), TypeApplication(arguments=(given,)):
            _learn(wanted, given, bound)
        case TypeApplication(name="Array", arguments=(wanted,)), TypeTuple(elements=parts) if parts:
            _learn(wanted, _union(parts), bound)


def _literal(typer: _Typer, node: Literal, names: Names) -> Type:
    if node.value is None:
        return NULL
    return TypeLiteral(node.value, _HERE)


def _unknown(typer: _Typer, node: Any, names: Names) -> Type:
    return ANY


def _at(typer: _Typer, node: At, names: Names) -> Type:
    typer.infer(node.time, names)
    return typer.infer(node.body, names)


def _object(typer: _Typer, node: Object, names: Names) -> Type:
    return typer.object_({entry.key: typer.infer(entry.value, names) for entry in node.entries})


def _sequence(typer: _Typer, node: Array | Tuple, names: Names) -> Type:
    parts = [typer.infer(element, names) for element in node.elements]
    return parts[0] if isinstance(node, Tuple) and len(parts) == 1 else typer.tuple_(parts)


_RULES: dict[type, Callable[[_Typer, Any, Names], Type]] = {
    Literal: _literal,
    Template: _Typer.template,
    Array: _sequence,
    Tuple: _sequence,
    Object: _object,
    Variable: _Typer.variable,
    This: lambda _, node, names: names.get(_THIS, ANY),
    Placeholder: lambda typer, node, names: typer.of_value(typer.values[node.index]),
    Block: _Typer.block,
    If: _Typer.if_,
    At: _at,
    Lambda: _Typer.function,
    ShortLambda: _Typer.function,
    Chain: _Typer.chain,
    Unary: _Typer.unary,
    Binary: _Typer.binary,
    Logical: _Typer.logical,
    Project: _Typer.project,
}
