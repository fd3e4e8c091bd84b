"""Best-effort static type checking of a query, for requests with `x-typecheck: true`.

Types are inferred bottom-up in a single traversal. An unknown type is `Any`, which never causes an
error. The checker rejects only definite mistakes: unbound names, missing fields, wrong argument
counts and scalars of the wrong type. The types of built-ins come from `signatures`. Types are
represented as `syntax.nodes` without spans, so that they can be compared with `==`.

Note: types share subtrees, so a short query can have a huge type. A type with more than `NODES_MAX`
nodes is replaced by `Any`.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

import msgspec

from faunadb.cache import code_bytes, memoized
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.runtime.compile_budget import check_compilable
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
from faunadb.fql.typecheck import static_types
from faunadb.fql.typecheck.arguments import ArgumentTypes
from faunadb.fql.typecheck.signatures import (
    ARITHMETIC,
    COMPARISONS,
    DEFINITION_TYPES,
    SECRET_TYPES,
    collection_members,
    document_members,
    global_members,
    index_members,
    instance_members,
    module_members,
)
from faunadb.model.field_types import SCALARS
from faunadb.model.schema import CollectionDefinition, Schema
from faunadb.model.values import INT_MAX, INT_MIN, Date, Time, Uuid

NODES_MAX = 2000
_NO_SPAN: Span = (0, 0)
ANY = TypeName("Any", _NO_SPAN)
NULL = TypeName("Null", _NO_SPAN)
NEVER = TypeName("Never", _NO_SPAN)
BOOLEAN = TypeName("Boolean", _NO_SPAN)
NUMBER = TypeName("Number", _NO_SPAN)
STRING = TypeName("String", _NO_SPAN)
_SCALARS = (BOOLEAN, NUMBER, STRING)
_NUMBERS = ("Int", "Long", "Double", "Float")
_LOWERCASE_TYPE_NAMES = {
    name.lower(): name for name in ("Any", "Null", "Number", "String", "Boolean")
}
_VALUE_TYPES: dict[type, Type] = {
    type(None): NULL,
    bool: BOOLEAN,
    bytes: TypeName("Bytes", _NO_SPAN),
    Time: TypeName("Time", _NO_SPAN),
    Date: TypeName("Date", _NO_SPAN),
    Uuid: TypeName("UUID", _NO_SPAN),
}
_THIS = "this'"
# Marks a function's name inside its own definition. It is compared by identity.
_SELF_REFERENCE = TypeName("Any", _NO_SPAN)
Names = dict[str, Type]


class _Overloads(msgspec.Struct, frozen=True):
    """The signatures of a method, and the type variables that its receiver binds."""

    signatures: tuple[Type, ...]
    bound: Mapping[str, Type]


class TypeCheckResult(msgspec.Struct, frozen=True):
    """The static type of a query as text, and the warnings for its summary."""

    type: str
    warnings: tuple[Diagnostic, ...]


def type_query(
    text: str,
    arguments: ArgumentTypes,
    schema: Schema,
    budget: Budget | None = None,
    *,
    sees_schema: bool = True,
) -> TypeCheckResult:
    """Infer the type of a query, or raise `InvalidQuery` with all type errors found.

    The outcome depends only on `text`, `arguments`, `sees_schema` and the schema's database and
    version, so a cache must have exactly these in its key. `sees_schema` is false for a caller that
    may not read definitions. Raises `OverBudget`, which must not be cached.
    """
    tree = _parsed_query(schema.scope, text, len(arguments.placeholders))
    checker = _TypeChecker(schema, arguments.placeholders, budget or Budget())
    try:
        found = checker.infer(tree, {n: checker.value_type(v) for n, v in arguments.variables})
    except RecursionError:
        found = ANY
    if checker.errors:
        raise InvalidQuery(*checker.errors)
    if isinstance(found, TypeFunction):
        span = tree.statements[-1].span
        call = Hint("Call the function.", (span[1], span[1]), "()")
        checker.warnings.append(Diagnostic("Function is not called.", span, hints=(call,)))
    return TypeCheckResult(unparse(found), tuple(checker.warnings))


@memoized(lambda _, text, __: code_bytes(text))
def _parsed_query(database: int, text: str, placeholders: int) -> Block:
    """Parse a query, with caching. Its type cannot be cached, because it depends on the values."""
    return parse_query(text, placeholders=placeholders)


def _stored_type(text: str, budget: Budget) -> Type:
    check_compilable(text, budget)
    return _parse_type_text(text)


@memoized(code_bytes)
def _parse_type_text(text: str) -> Type:
    """Parse a type, and return `Any` if the text is not a single valid type."""
    try:
        found: Type = _without_spans(parse_type(text))
    except InvalidQuery:
        return ANY
    return found


def _without_spans(node: Any) -> Any:
    if isinstance(node, tuple):
        return tuple(_without_spans(part) for part in node)
    if not isinstance(node, Node):
        return node
    parts = {name: _without_spans(getattr(node, name)) for name in node.__struct_fields__}
    if isinstance(node, TypeNullable):
        return _union((parts["base"], NULL))
    return type(node)(**parts | {"span": _NO_SPAN})


def _widen(type_: Type) -> Type:
    """Return the base type of a literal or numeric type, or of a union with one base type."""
    if isinstance(type_, TypeUnion):
        first, *others = map(_widen, type_.members)
        return first if all(other == first for other in others) else type_
    if isinstance(type_, TypeName) and type_.name in _NUMBERS:
        return NUMBER
    if not isinstance(type_, TypeLiteral):
        return type_
    return STRING if type(type_.value) is str else _VALUE_TYPES.get(type(type_.value), NUMBER)


def _type_in_error(type_: Type) -> str:
    """Format a type for an error message, showing a literal's type instead of its value."""
    if not isinstance(type_, TypeLiteral):
        return unparse(type_)
    if isinstance(type_.value, float):
        return "Double"
    if type(type_.value) is int:
        return "Int" if INT_MIN <= type_.value <= INT_MAX else "Long"
    return unparse(_widen(type_))


def _subtype_message(given: str, expected_type: str) -> str:
    return f"Type `{given}` is not a subtype of `{expected_type}`"


def _may_be_instance(name: str, found: Type) -> bool:
    """Return False only if a value of the type `found` is definitely not of the type `name`."""
    if name not in SCALARS or not (found == NULL or isinstance(found, TypeLiteral)):
        return True
    value = found.value if isinstance(found, TypeLiteral) else None
    return SCALARS[name](value) or (name == "Double" and type(value) is int)


def _without_null(type_: Type) -> Type:
    if type_ == NULL:
        return NEVER
    if isinstance(type_, TypeUnion):
        return _union(member for member in type_.members if member != NULL)
    if isinstance(type_, TypeApplication) and type_.name in ("Ref", "NamedRef"):
        return type_.arguments[0]
    return type_


def _union(types: Iterable[Type]) -> Type:
    """Return the normalized union: similar types merge, Null comes last and `Any` absorbs all."""
    found: dict[Any, Type] = {}
    for one in types:
        for member in one.members if isinstance(one, TypeUnion) else (one,):
            key = _merge_key(member)
            found[key] = _merge(found[key], member) if key in found else member
    if ANY in found:
        return ANY
    if all((bool, value) in found for value in (True, False)):
        found[BOOLEAN] = BOOLEAN
    kept = [t for t in found.values() if not isinstance(t, TypeLiteral) or _widen(t) not in found]
    kept = [one for one in kept if one != NEVER] or kept
    kept.sort(key=lambda one: one == NULL)
    return kept[0] if len(kept) == 1 else TypeUnion(tuple(kept), _NO_SPAN) if kept else ANY


def _merge_key(member: Type) -> Any:
    """Return a key that is equal for union members that are merged element by element."""
    match member:
        case TypeLiteral(value=value):
            return type(value), value
        case TypeTuple(elements=parts):
            return TypeTuple, len(parts)
        case TypeObject(fields=fields, wildcard=None):
            return TypeObject, tuple(field.key for field in fields)
    return member


def _merge(one: Type, other: Type) -> Type:
    if one == other:
        return one
    match one, other:
        case TypeTuple(), TypeTuple():
            pairs = zip(one.elements, other.elements, strict=True)
            return TypeTuple(tuple(_union_pair(a, b) for a, b in pairs), _NO_SPAN)
        case TypeObject(), TypeObject():
            fields = zip(one.fields, other.fields, strict=True)
            joined = (
                TypeField(a.key, _union_pair(a.type, b.type), None, _NO_SPAN) for a, b in fields
            )
            return TypeObject(tuple(joined), None, open=False, span=_NO_SPAN)
    return one


def _union_pair(one: Type, other: Type) -> Type:
    return one if one == other else _union((one, other))


class _TypeChecker:
    """Infers the types of one query's expressions and collects errors and warnings."""

    def __init__(self, schema: Schema, values: Sequence[Any], budget: Budget) -> None:
        self.schema = schema
        self.budget = budget
        self.values = values
        self.errors: list[Diagnostic] = []
        self.warnings: list[Diagnostic] = []
        # Sizes by `id()`. Each entry references its node so that the `id()` is not reused.
        self.sizes: dict[int, tuple[Node, int]] = {}

    def limit_size(self, type_: Type) -> Type:
        """Return `type_`, or `Any` if it has more than `NODES_MAX` nodes."""
        return ANY if self.size(type_) > NODES_MAX else type_

    def size(self, type_: Node) -> int:
        """Return the number of nodes in a type when written out. Shared nodes are visited once."""
        if id(type_) not in self.sizes:
            self.sizes[id(type_)] = type_, 1 + sum(map(self.size, children(type_)))
        return self.sizes[id(type_)][1]

    def report(self, message: str, span: Span, *hints: Hint) -> Type:
        """Record a type error and return `Any`, so that checking can continue."""
        self.errors.append(Diagnostic(message, span, hints=hints))
        return ANY

    def value_type(self, value: static_types.Type) -> Type:
        """Return the type of a value that was passed in the request."""
        if isinstance(value, static_types.Module):
            return self.global_(value.name) or ANY
        return _parse_type_text(static_types.type_text(value))

    def tuple_(self, parts: list[Type]) -> Type:
        return self.limit_size(TypeTuple(tuple(parts), _NO_SPAN))

    def object_(self, fields: Mapping[str, Type]) -> Type:
        entries = tuple(TypeField(key, type_, None, _NO_SPAN) for key, type_ in fields.items())
        return self.limit_size(TypeObject(entries, None, open=False, span=_NO_SPAN))

    def global_(self, name: str) -> Type | None:
        """Return the type of a global name, or None if it does not exist."""
        name = {"Credentials": "Credential"}.get(name, name)
        if name in global_members():
            return _global_function_type(global_members()[name])
        if module_members(name) is not None:
            kind = "Collection" if name in (*DEFINITION_TYPES, *SECRET_TYPES) else "Module"
            return TypeName(f"{name}{kind}", _NO_SPAN)
        found = self.schema.names.get(name)
        if found is None:
            return None
        if isinstance(found, CollectionDefinition):
            return TypeName(f"{name}Collection", _NO_SPAN)
        return ANY if found.signature is None else _stored_type(found.signature, self.budget)

    # ------------------------------------------------------------ expressions

    def infer(self, node: Any, names: Names) -> Type:
        """Return the type of the expression `node`, given the types of the variables in scope."""
        return self.limit_size(_RULES.get(type(node), _unknown)(self, node, names))

    def check_scalar(self, type_: Type, expected: Type, span: Span) -> None:
        """Report an error if both types are Boolean, Number or String and they differ."""
        widened = _widen(type_)
        if widened in _SCALARS and expected in _SCALARS and widened != expected:
            self.report(_subtype_message(_type_in_error(type_), unparse(expected)), span)

    def variable(self, node: Variable, names: Names) -> Type:
        found = names.get(node.name) or self.global_(node.name)
        if found is _SELF_REFERENCE:
            text = f"Recursively defined `{node.name}` needs explicit type."
            return self.report(text, node.span)
        return found or self.report(f"Unbound variable `{node.name}`", node.span)

    def block(self, node: Block, names: Names) -> Type:
        names = dict(names)
        found: Type = ANY
        for statement in node.statements:
            if isinstance(statement, Let):
                if isinstance(statement.value, Lambda):
                    names.setdefault(statement.name, _SELF_REFERENCE)
                found = self.infer(statement.value, names)
                names[statement.name] = self.declared_type(statement, found)
            else:
                found = self.infer(statement, names)
        return found

    def declared_type(self, node: Let, found: Type) -> Type:
        """Return the type of a `let` variable, checking its annotation against `found`."""
        if node.type is None or node.type == TypeName("_", node.type.span):
            return found
        if not isinstance(node.type, TypeName):
            return ANY
        name, span = node.type.name, node.type.span
        if name in _LOWERCASE_TYPE_NAMES:
            text = f"Unknown type `{name}`. Did you mean `{_LOWERCASE_TYPE_NAMES[name]}`?"
            self.warnings.append(Diagnostic(text, span))
            return ANY
        if name not in SCALARS and not self.type_exists(name):
            return self.report(f"Unknown type `{name}`", span)
        if not _may_be_instance(name, found):
            cause = Hint(
                _subtype_message(_type_in_error(found), name), node.value.span, kind=HintKind.CAUSE
            )
            self.report(_subtype_message(unparse(found), name), node.name_span, cause)
        return TypeName(name, _NO_SPAN)

    def type_exists(self, name: str) -> bool:
        """Return whether `name` is a known type, including the `Null...` types of documents."""
        base = name.removeprefix("Null")
        built_in = (*DEFINITION_TYPES.values(), *SECRET_TYPES, "SetCursor")
        return base in built_in or self.members(TypeName(base, _NO_SPAN))[0] is not None

    def if_(self, node: If, names: Names) -> Type:
        self.check_scalar(self.infer(node.condition, names), BOOLEAN, node.condition.span)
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
        type_ = [self.infer(operand, names) for operand in node.operands]
        if node.operator == "??":
            return _union((*map(_without_null, type_[:-1]), type_[-1]))
        for one, operand in zip(type_, node.operands, strict=True):
            self.check_scalar(one, BOOLEAN, operand.span)
        return BOOLEAN

    def binary(self, node: Binary, names: Names) -> Type:
        left, right = self.infer(node.left, names), self.infer(node.right, names)
        if node.operator in (*COMPARISONS, "isa"):
            return BOOLEAN
        widened = _widen(left)
        if node.operator == "+" and widened == STRING:
            return STRING
        if widened == NUMBER:
            self.check_scalar(right, NUMBER, node.right.span)
            return NUMBER
        return NUMBER if node.operator in ARITHMETIC else ANY

    def unary(self, node: Unary, names: Names) -> Type:
        type_ = self.infer(node.operand, names)
        if node.operator == "!":
            self.check_scalar(type_, BOOLEAN, node.operand.span)
            return BOOLEAN
        return NUMBER if _widen(type_) == NUMBER else ANY

    def function(
        self, node: Lambda | ShortLambda, names: Names, given: Sequence[Type] = ()
    ) -> Type:
        """Infer the type of a lambda whose leading parameters have the types `given`."""
        if isinstance(node, ShortLambda):
            parameter_names = [_THIS]
        else:
            parameter_names = [parameter.name for parameter in node.parameters]
        kinds = [*given[: len(parameter_names)], *([ANY] * (len(parameter_names) - len(given)))]
        body_names = names | dict(zip(parameter_names, kinds, strict=True))
        variadic = node.variadic if isinstance(node, Lambda) else None
        if variadic is not None:
            body_names[variadic.name] = ANY
        result = self.infer(node.body, body_names)
        parameters = tuple(TypeParameter(None, kind, _NO_SPAN) for kind in kinds)
        rest = None if variadic is None else TypeParameter(None, ANY, _NO_SPAN)
        return self.limit_size(TypeFunction(parameters, rest, result, _NO_SPAN))

    def project(self, node: Project, names: Names) -> Type:
        base = self.infer(node.base, names)
        given = _without_null(base)
        element, wrap = (given, None) if self.is_document(given) else _elements(given)
        inside = names | {_THIS: element}
        fields = {entry.key: self.infer(entry.value, inside) for entry in node.entries}
        if element == ANY and wrap is None:
            return ANY
        projected = self.object_(fields)
        found = projected if wrap is None else TypeApplication(wrap, (projected,), _NO_SPAN)
        return found if given == base else _union((found, NULL))

    def is_document(self, type_: Type) -> bool:
        return isinstance(type_, TypeName) and isinstance(
            self.schema.names.get(type_.name), CollectionDefinition
        )

    # ------------------------------------------------------------ chains

    def chain(self, node: Chain, names: Names) -> Type:
        type_, optional = self.infer(node.base, names), False
        end = node.base.span[1]
        for link in node.links:
            if isinstance(link, Bang):
                type_, optional = _without_null(type_), False
                continue
            if link.optional:
                type_, optional = _without_null(type_), True
            type_ = self.link(type_, link, names, end)
            end = link.span[1]
        return _union((type_, NULL)) if optional else type_

    def link(self, type_: Type, link: Link, names: Names, end: int) -> Type:
        match link:
            case Field(name=name, span=span):
                found = self.member(type_, name, span, end)
                return _method_value_type(found) if isinstance(found, _Overloads) else found
            case Method(name=name, name_span=span, arguments=arguments):
                found = self.member(type_, name, span, end)
                return self.apply(found, arguments, link.span, names)
            case Call(arguments=arguments):
                return self.apply(self.constructor(type_), arguments, link.span, names)
            case Index(arguments=arguments):
                return self.index(type_, [self.infer(one, names) for one in arguments])
        return ANY

    def index(self, type_: Type, keys: list[Type]) -> Type:
        match type_, keys:
            case TypeTuple(elements=parts), [TypeLiteral(value=int(position))] if position < len(
                parts
            ):
                return parts[position] if position >= 0 else ANY
            case TypeObject(), [TypeLiteral(value=str(name))]:
                return next((field.type for field in type_.fields if field.key == name), ANY)
        return STRING if _widen(type_) == STRING else ANY

    def member(self, type_: Type, name: str, span: Span, end: int) -> Type | _Overloads:
        """Return the type of a field, or the overloads of a method."""
        widened = _widen(type_)
        if isinstance(widened, TypeObject):
            for field in widened.fields:
                if field.key == name:
                    return field.type
            return widened.wildcard or self.missing_field(type_, name, span, end)
        members, bound = self.members(widened)
        if members is None:
            return ANY
        if name in members:
            return _member_type(members[name], bound)
        coll = self.schema.names.get(widened.name) if isinstance(widened, TypeName) else None
        if isinstance(coll, CollectionDefinition):
            return next(
                (
                    _stored_type(field.signature, self.budget)
                    for field in coll.fields
                    if field.name == name
                ),
                ANY,
            )
        if widened in _SCALARS or widened == NULL:
            return self.missing_field(type_, name, span, end)
        return ANY

    def missing_field(self, type_: Type, name: str, span: Span, end: int) -> Type:
        guard = Hint("Use the ! or ?. operator to handle the null case", (end, end), "!")
        hints = (guard,) if type_ == NULL else ()
        return self.report(
            f"Type `{_type_in_error(type_)}` does not have field `{name}`", span, *hints
        )

    def members(self, type_: Type) -> tuple[Mapping[str, tuple[str, ...]] | None, dict[str, Type]]:
        """Return the members of a type, or None if unknown, and the binding of `A` in them."""
        if isinstance(type_, TypeTuple):
            return instance_members("Array"), {"A": _union(type_.elements)}
        if isinstance(type_, TypeApplication):
            return instance_members(type_.name), {"A": type_.arguments[0]}
        if not isinstance(type_, TypeName):
            return None, {}
        name = type_.name
        if name.endswith("Module"):
            return module_members(name.removesuffix("Module")), {}
        coll = name.removesuffix("Collection")
        if coll != name and coll in (*DEFINITION_TYPES, *SECRET_TYPES):
            return module_members(coll), {}
        found = self.schema.names.get(coll)
        if coll != name and isinstance(found, CollectionDefinition):
            return {**collection_members(coll), **index_members(coll, found)}, {}
        if isinstance(self.schema.names.get(name), CollectionDefinition):
            return document_members(name), {}
        return instance_members(name), {}

    def constructor(self, type_: Type) -> Type | _Overloads:
        members, bound = self.members(type_)
        if members is not None and "()" in members:
            return _member_type(members["()"], bound)
        return type_

    # ------------------------------------------------------------ calls

    def apply(
        self, callee: Type | _Overloads, arguments: Sequence[Any], span: Span, names: Names
    ) -> Type:
        """Return the result type of a call. The argument count selects the overload."""
        type_ = callee if isinstance(callee, _Overloads) else _Overloads((callee,), {})
        candidates = [one for one in type_.signatures if _accepts(one, len(arguments))]
        chosen = candidates[0] if candidates else None
        if not isinstance(chosen, TypeFunction):
            for argument in arguments:
                self.infer(argument, names)
            if not candidates and len(type_.signatures) == 1:
                self.wrong_arity(type_.signatures[0], len(arguments), span)
            return ANY
        bound = dict(type_.bound)
        for parameter, argument in zip(chosen.parameters, arguments, strict=False):
            self.argument(parameter.type, argument, names, bound, unambiguous=len(candidates) == 1)
        for argument in arguments[len(chosen.parameters) :]:
            self.infer(argument, names)
        return self.limit_size(_substitute(chosen.result, bound))

    def wrong_arity(self, callee: Type, given: int, span: Span) -> None:
        assert isinstance(callee, TypeFunction)
        expected = len(callee.parameters)
        problem = "called with too many" if given > expected else "not called with enough"
        text = f"Function was {problem} arguments. Expected {expected}, received {given}"
        self.report(text, span)

    def argument(
        self, expected: Type, node: Any, names: Names, bound: dict[str, Type], *, unambiguous: bool
    ) -> None:
        """Check an argument, and add the type variables that it determines to `bound`."""
        if isinstance(expected, TypeFunction) and isinstance(node, Lambda | ShortLambda):
            given = [_substitute(parameter.type, bound) for parameter in expected.parameters]
            found = self.function(node, names, given)
        else:
            found = self.infer(node, names)
        if unambiguous:
            self.check_scalar(found, expected, node.span)
        _bind_variables(expected, found, bound)


def _global_function_type(signatures: tuple[str, ...]) -> Type:
    return _parse_type_text(signatures[0])


def _method_value_type(methods: _Overloads) -> Type:
    """Return the type of a method that is used as a value, or `Any` if it is overloaded."""
    only = methods.signatures[0] if len(methods.signatures) == 1 else ANY
    filled: Type = _substitute(only, methods.bound)
    return filled


def _member_type(texts: tuple[str, ...], bound: Mapping[str, Type]) -> Type | _Overloads:
    read = [_parse_type_text(text) for text in texts]
    functions = tuple(one for one in read if isinstance(one, TypeFunction))
    if functions:
        return _Overloads(functions, bound)
    filled: Type = _substitute(read[0], bound)
    return filled


def _accepts(callee: Type, count: int) -> bool:
    if not isinstance(callee, TypeFunction):
        return True
    fixed = len(callee.parameters)
    return count == fixed or (callee.variadic is not None and count > fixed)


def _elements(type_: Type) -> tuple[Type, str | None]:
    """Return the type to which a projection applies, and the name of its container, if any."""
    if isinstance(type_, TypeTuple):
        return _union(type_.elements), "Array"
    if isinstance(type_, TypeApplication) and type_.name in ("Array", "Set", "EventSource"):
        return type_.arguments[0], type_.name
    return type_ if isinstance(type_, TypeObject) else ANY, None


def _substitute(type_: Any, bound: Mapping[str, Type]) -> Any:
    """Replace the type variables `A` and `B` with their bindings, or with `Any` if unbound."""
    if isinstance(type_, TypeName) and type_.name in ("A", "B"):
        return bound.get(type_.name, ANY)
    if isinstance(type_, tuple):
        return tuple(_substitute(part, bound) for part in type_)
    if not isinstance(type_, Node) or isinstance(type_, TypeName | TypeLiteral):
        return type_
    if isinstance(type_, TypeUnion):
        return _union(_substitute(member, bound) for member in type_.members)
    parts = {n: _substitute(getattr(type_, n), bound) for n in type_.__struct_fields__}
    return type(type_)(**parts)


def _bind_variables(expected: Type, found: Type, bound: dict[str, Type]) -> None:
    match expected, found:
        case TypeName(name="A" | "B" as name), _:
            bound[name] = _union((bound[name], found)) if name in bound else found
        case TypeFunction(result=expected_type), TypeFunction(result=given):
            _bind_variables(expected_type, given, bound)
        case TypeApplication(arguments=(expected_type,)), TypeApplication(arguments=(given,)):
            _bind_variables(expected_type, given, bound)
        case TypeApplication(name="Array", arguments=(expected_type,)), TypeTuple(
            elements=parts
        ) if parts:
            _bind_variables(expected_type, _union(parts), bound)


def _literal(checker: _TypeChecker, node: Literal, names: Names) -> Type:
    if node.value is None:
        return NULL
    return TypeLiteral(node.value, _NO_SPAN)


def _unknown(checker: _TypeChecker, node: Any, names: Names) -> Type:
    return ANY


def _at(checker: _TypeChecker, node: At, names: Names) -> Type:
    checker.infer(node.time, names)
    return checker.infer(node.body, names)


def _object(checker: _TypeChecker, node: Object, names: Names) -> Type:
    return checker.object_({entry.key: checker.infer(entry.value, names) for entry in node.entries})


def _sequence(checker: _TypeChecker, node: Array | Tuple, names: Names) -> Type:
    parts = [checker.infer(element, names) for element in node.elements]
    return parts[0] if isinstance(node, Tuple) and len(parts) == 1 else checker.tuple_(parts)


_RULES: dict[type, Callable[[_TypeChecker, Any, Names], Type]] = {
    Literal: _literal,
    Template: _TypeChecker.template,
    Array: _sequence,
    Tuple: _sequence,
    Object: _object,
    Variable: _TypeChecker.variable,
    This: lambda _, node, names: names.get(_THIS, ANY),
    Placeholder: lambda checker, node, names: checker.value_type(checker.values[node.index]),
    Block: _TypeChecker.block,
    If: _TypeChecker.if_,
    At: _at,
    Lambda: _TypeChecker.function,
    ShortLambda: _TypeChecker.function,
    Chain: _TypeChecker.chain,
    Unary: _TypeChecker.unary,
    Binary: _TypeChecker.binary,
    Logical: _TypeChecker.logical,
    Project: _TypeChecker.project,
}
