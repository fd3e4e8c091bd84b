"""The types that the checker infers, their constructors and their text.

Types are immutable and hashable. They name collections by the name or alias that the code used, so
they do not depend on a schema.

Note: types share parts, so a short query can have a huge type. Build compound types only with the
functions here, which return `Any` for a type that exceeds `SIZE_MAX` or `DEPTH_MAX`.
"""

from collections.abc import Iterable, Mapping, Sequence
from enum import Enum
from typing import Any

import msgspec

from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.unparse import unparse
from faunadb.model.values import INT_MAX, INT_MIN

SIZE_MAX = 2000
DEPTH_MAX = 24
_CHARS_PER_PART = 64  # Long strings and field names count as several parts.
_NO_SPAN = (0, 0)


class Type(msgspec.Struct, frozen=True, gc=False, kw_only=True):
    """The base of all types. `size` and `depth` measure the type when it is written out."""

    size: int = 1
    depth: int = 1


class Unknown(Type, frozen=True, gc=False):
    """A type that permits every operation. `name` is its text, which is usually `Any`."""

    name: str


class Scalar(Type, frozen=True, gc=False):
    """A built-in type without parts, such as `String`, `Null` or `Never`."""

    name: str


class Constant(Type, frozen=True, gc=False):
    """The type of one value. `base` distinguishes 1, 1.0 and true, which Python considers equal.

    `is_declared` is true for a string or number in a written type, and false for one in code.
    """

    value: bool | int | float | str
    base: Scalar
    is_declared: bool = False


class Variable(Type, frozen=True, gc=False):
    """A type variable in the signature of a built-in function."""

    name: str


class Presence(Enum):
    """Whether a document exists. Each value is the template of the type's text."""

    PRESENT = "{}"
    MISSING = "Null{}"
    EITHER = "Ref<{}>"
    EITHER_NAMED = "NamedRef<{}>"


class Document(Type, frozen=True, gc=False):
    """A document. `name` is a user collection, or a built-in type such as `CollectionDef`."""

    name: str
    presence: Presence = Presence.PRESENT


class Module(Type, frozen=True, gc=False):
    """A built-in module, a system collection or a user collection."""

    name: str
    is_collection: bool


class Container(Type, frozen=True, gc=False):
    """An `Array`, a `Set` or an `EventSource`."""

    name: str
    element: Type


class Tuple(Type, frozen=True, gc=False):
    """An array of known length."""

    elements: tuple[Type, ...]


class Record(Type, frozen=True, gc=False):
    """An object. `rest` is the type of all other fields, or None if there are no others.

    `defaulted` names the fields that a write may omit because they have a default value. An object
    that `is_argument` is part of a request, and can have other fields in the next request.
    """

    fields: tuple[tuple[str, Type], ...]
    rest: Type | None = None
    defaulted: frozenset[str] = frozenset()
    is_argument: bool = False


class Function(Type, frozen=True, gc=False):
    """A function. `names` holds the parameter names, if the signature has any."""

    parameters: tuple[Type, ...]
    variadic: Type | None
    result: Type
    names: tuple[str | None, ...] = ()

    def accepts(self, count: int) -> bool:
        """Return whether the function can be called with `count` arguments."""
        fixed = len(self.parameters)
        return count == fixed or (self.variadic is not None and count > fixed)

    def parameter(self, position: int) -> Type:
        """Return the type of the argument at `position`, or `Any` if there is no such argument."""
        if position < len(self.parameters):
            return self.parameters[position]
        return self.variadic or ANY


class Overloads(Type, frozen=True, gc=False):
    """A function with several signatures."""

    signatures: tuple[Function, ...]


class Union(Type, frozen=True, gc=False):
    members: tuple[Type, ...]


ANY = Unknown("Any")
NEVER, NULL, BOOLEAN, STRING = map(Scalar, ("Never", "Null", "Boolean", "String"))
NUMBER, INT, LONG, DOUBLE, FLOAT = map(Scalar, ("Number", "Int", "Long", "Double", "Float"))
ID, TIME, DATE = map(Scalar, ("ID", "Time", "Date"))
NUMBERS = frozenset({NUMBER, INT, LONG, DOUBLE, FLOAT})
EMPTY_ARRAY = Tuple(())
_TRUE, _FALSE = (Constant(value, BOOLEAN) for value in (True, False))


def _measured[Compound: Type](
    compound: Compound, parts: Sequence[Type | None]
) -> Compound | Unknown:
    present = [part for part in parts if part is not None]
    size = compound.size + sum([part.size for part in present])
    depth = 1 + max([part.depth for part in present], default=0)
    if size > SIZE_MAX or depth > DEPTH_MAX:
        return ANY
    return msgspec.structs.replace(compound, size=size, depth=depth)


def _text_size(*texts: str) -> int:
    return 1 + sum(map(len, texts)) // _CHARS_PER_PART


def unknown(name: str) -> Type:
    """Return a type that is not checked, and is shown as `name`."""
    return Unknown(name, size=_text_size(name))


def constant(value: Any, *, is_declared: bool = False) -> Type:
    """Return the type of a literal."""
    if value is None:
        return NULL
    if type(value) is int:
        return Constant(value, INT if INT_MIN <= value <= INT_MAX else LONG, is_declared)
    if type(value) is str:
        return Constant(value, STRING, is_declared, size=_text_size(value))
    return Constant(value, BOOLEAN) if type(value) is bool else Constant(value, DOUBLE, is_declared)


def container(name: str, element: Type) -> Type:
    return _measured(Container(name, element), (element,))


def tuple_of(elements: Sequence[Type]) -> Type:
    return _measured(Tuple(tuple(elements)), elements)


def record(
    fields: Mapping[str, Type],
    rest: Type | None = None,
    defaulted: Iterable[str] = (),
    *,
    is_argument: bool = False,
) -> Type:
    found = Record(tuple(fields.items()), rest, frozenset(defaulted), is_argument)
    found = msgspec.structs.replace(found, size=_text_size(*fields))
    return _measured(found, [*fields.values(), rest])


def function(
    parameters: Sequence[Type],
    variadic: Type | None,
    result: Type,
    names: Sequence[str | None] = (),
) -> Type:
    size = _text_size(*filter(None, names))
    found = Function(tuple(parameters), variadic, result, tuple(names), size=size)
    return _measured(found, [*parameters, variadic, result])


def overloads(signatures: Sequence[Type]) -> Type:
    """Return the type of a function with these signatures, or `Any` if one is not a function."""
    functions = tuple(one for one in signatures if isinstance(one, Function))
    if len(functions) < len(signatures):
        return ANY
    return functions[0] if len(functions) == 1 else _measured(Overloads(functions), functions)


def members(type_: Type) -> tuple[Type, ...]:
    """Return the members of a union, or else the type itself."""
    return type_.members if isinstance(type_, Union) else (type_,)


def union(types: Iterable[Type], *, keeps_variants: bool = False) -> Type:
    """Return the normalized union: similar types merge, Null comes last and `Any` absorbs all.

    The union of no types is `Any`. With `keeps_variants`, similar types stay separate members.
    """
    groups: dict[Any, list[Type]] = {}
    for one in types:
        if isinstance(one, Unknown):
            return ANY
        for member in members(one):
            stays_apart = keeps_variants and not isinstance(member, Constant)
            groups.setdefault(member if stays_apart else _merge_key(member), []).append(member)
    if _TRUE in groups and _FALSE in groups:
        groups[BOOLEAN] = [BOOLEAN]
    kept = [_merged(group) for group in groups.values()]
    kept = [one for one in kept if not isinstance(one, Constant) or widen(one) not in groups]
    kept = [one for one in kept if one != NEVER] or kept
    kept.sort(key=lambda one: one == NULL)
    if not kept or ANY in kept:
        return ANY
    return kept[0] if len(kept) == 1 else _measured(Union(tuple(kept)), kept)


def _merge_key(member: Type) -> Any:
    """Return a key that is equal for union members that are merged part by part."""
    if isinstance(member, Constant) and member.is_declared:
        return constant(member.value)
    if isinstance(member, Tuple):
        return Tuple, len(member.elements)
    if isinstance(member, Container):
        return Container, member.name
    if isinstance(member, Record) and member.rest is None:
        return Record, tuple([name for name, _ in member.fields]), member.defaulted
    return member


def _merged(group: list[Any]) -> Type:
    first: Type = group[0]
    if all(other == first for other in group[1:]):
        return first
    if isinstance(first, Constant):
        return constant(first.value)
    if isinstance(first, Tuple):
        return tuple_of(
            [union(parts) for parts in zip(*[one.elements for one in group], strict=True)]
        )
    if isinstance(first, Container):
        return container(first.name, union([one.element for one in group]))
    assert isinstance(first, Record)
    fields = {
        name: union([one.fields[position][1] for one in group])
        for position, (name, _) in enumerate(first.fields)
    }
    return record(fields, None, first.defaulted, is_argument=any(one.is_argument for one in group))


def widen(type_: Type) -> Type:
    """Return `Number` for a numeric type, and the base type of any other constant."""
    if isinstance(type_, Constant):
        type_ = type_.base
    return NUMBER if isinstance(type_, Scalar) and type_ in NUMBERS else type_


def widen_deeply(type_: Type) -> Type:
    """Return a supertype that contains no constants."""
    match type_:
        case Union(members=parts):
            return union(map(widen_deeply, parts))
        case Tuple(elements=parts):
            return tuple_of([widen_deeply(part) for part in parts])
        case Container(name=name, element=element):
            return container(name, widen_deeply(element))
        case Record(fields=fields, rest=rest):
            widened = {name: widen_deeply(part) for name, part in fields}
            rest = rest and widen_deeply(rest)
            return record(widened, rest, type_.defaulted, is_argument=type_.is_argument)
        case Function():
            result = widen_deeply(type_.result)
            return function(type_.parameters, type_.variadic, result, type_.names)
    return widen(type_) if isinstance(type_, Constant) else type_


def without_null(type_: Type) -> Type:
    """Return the type of `value!`."""
    if isinstance(type_, Union):
        return union(map(without_null, type_.members))
    if isinstance(type_, Document):
        return NEVER if type_.presence is Presence.MISSING else Document(type_.name)
    if isinstance(type_, Unknown):
        return ANY
    return NEVER if type_ == NULL else type_


def element_of(type_: Type) -> Type | None:
    """Return the element type of an array, a set or an event source, or None for other types."""
    if isinstance(type_, Tuple):
        return union(type_.elements)
    return type_.element if isinstance(type_, Container) else None


def type_text(type_: Type) -> str:
    """Return a type in FQL's notation."""
    return unparse(_syntax(type_))


def _syntax(type_: Type) -> nodes.Type:
    match type_:
        case Constant(value=value):
            return nodes.TypeLiteral(value, _NO_SPAN)
        case Container(name=name, element=element):
            return nodes.TypeApplication(name, (_syntax(element),), _NO_SPAN)
        case Tuple(elements=parts):
            return nodes.TypeTuple(tuple(map(_syntax, parts)), _NO_SPAN)
        case Union(members=parts):
            return nodes.TypeUnion(tuple(map(_syntax, parts)), _NO_SPAN)
        case Record(fields=fields, rest=rest):
            entries = [nodes.TypeField(key, _syntax(part), None, _NO_SPAN) for key, part in fields]
            wildcard = None if rest is None else _syntax(rest)
            return nodes.TypeObject(tuple(entries), wildcard, open=False, span=_NO_SPAN)
    return _function_syntax(type_) or nodes.TypeName(_name(type_), _NO_SPAN)


def _function_syntax(type_: Type) -> nodes.Type | None:
    if isinstance(type_, Overloads):
        return nodes.TypeIntersection(tuple(map(_syntax, type_.signatures)), _NO_SPAN)
    if not isinstance(type_, Function):
        return None
    names = iter(type_.names)
    parameters = [
        nodes.TypeParameter(next(names, None), _syntax(part), _NO_SPAN)
        for part in (*type_.parameters, type_.variadic)
        if part is not None
    ]
    variadic = None if type_.variadic is None else parameters.pop()
    return nodes.TypeFunction(tuple(parameters), variadic, _syntax(type_.result), _NO_SPAN)


def _name(type_: Type) -> str:
    if isinstance(type_, Document):
        return type_.presence.value.format(type_.name)
    if isinstance(type_, Module):
        return type_.name + ("Collection" if type_.is_collection else "Module")
    return type_.name if isinstance(type_, Scalar | Unknown) else ANY.name
