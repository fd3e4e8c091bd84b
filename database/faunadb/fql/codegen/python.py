"""The Python module for an interface, which uses the package `fauna_client`.

Objects become `TypedDict`s in the functional syntax, which permits any string as a key. A field
of a document that was read never contains a whole document, so no type needs a forward reference.
"""

import keyword
import re

from faunadb.fql.codegen.interface import NOTICE, Call, Collection, Interface
from faunadb.fql.codegen.names import Exports, Scope, pascal_case
from faunadb.fql.codegen.results import variants
from faunadb.fql.typecheck.static_types import (
    NEVER,
    STRING,
    Constant,
    Container,
    Document,
    Presence,
    Record,
    Scalar,
    Tuple,
    Type,
    members,
)

_HEADER = f'''\
# {NOTICE}
# fmt: off
# ruff: noqa
"""The types of the database's documents, and calls of its functions and named queries."""

import datetime
import typing
import uuid
from collections import abc

import fauna_client as fauna
'''
_SPREAD = """\
def _spread(start: str, values: list[object], end: str) -> fauna.Template[typing.Any]:
    named = {f"v{position}": value for position, value in enumerate(values)}
    return fauna.fql(start + ", ".join("${" + name + "}" for name in named) + end, **named)
"""
# The names that the generated code uses outside the bodies of calls.
_USED = frozenset(
    (
        *("abc", "datetime", "typing", "uuid"),
        *("bool", "bytes", "dict", "enumerate", "float", "int", "list", "object", "str", "tuple"),
    )
)
_SPECIAL = re.compile(r"__\w*[^_]__")
_SCALARS = {
    "Never": ["typing.Never"],
    "Null": ["None"],
    "Boolean": ["bool"],
    "String": ["str"],
    "Int": ["int"],
    "Long": ["int"],
    "Double": ["float"],
    "Number": ["int", "float"],
    "Bytes": ["bytes"],
    "Time": ["datetime.datetime", "fauna.Moment"],
    "Date": ["datetime.date", "fauna.Moment"],
    "UUID": ["uuid.UUID"],
    "Module": ["fauna.Module"],
    "SetCursor": ["fauna.SetCursor"],
    "Fragment": ["fauna.Template[object]"],
}


def render_python(interface: Interface) -> str:
    module = _Module(interface)
    for coll in interface.collections:
        module.add_document(coll)
    for coll in interface.collections:
        module.add_writes(coll)
    if any(call.spreads for call in interface.calls):
        module.parts.append(_SPREAD)
    for call in interface.calls:
        module.add_call(call)
    return "\n\n".join(module.parts)


def is_reserved(name: str) -> bool:
    """Return whether the module cannot define `name`."""
    return name in _USED or _is_reserved_parameter(name)


def _is_reserved_parameter(name: str) -> bool:
    is_used = name in ("fauna", "_spread")
    return is_used or keyword.iskeyword(name) or _SPECIAL.fullmatch(name) is not None


def _literal(value: object) -> str:
    """Write a Boolean, an integer or a string in ASCII. Strings prefer double quotes."""
    text = ascii(value)
    return f'"{text[1:-1]}"' if text.startswith("'") and '"' not in text else text


def _coll_and_id(coll: str) -> str:
    """Return the last two type arguments of a `Document` or a `Reference`."""
    return f"typing.Literal[{_literal(coll)}], str"


class _Module:
    """Collects the definitions of the module in `parts`."""

    def __init__(self, interface: Interface) -> None:
        self.parts = [_HEADER]
        self._exports = exports = Exports(interface, is_reserved)
        self._fields = {name: exports.scope.claim(f"{name}Fields") for name in exports.created}
        references = {name: exports.scope.claim(f"{name}Ref") for name in exports.created}
        self.parts += [
            f"{alias}: typing.TypeAlias = fauna.Reference[{_coll_and_id(name)}]\n"
            for name, alias in references.items()
        ]
        self._results = _Types(exports, references, self.parts, is_argument=False)
        self._arguments = _Types(exports, references, self.parts, is_argument=True)

    def add_document(self, coll: Collection) -> None:
        exports = self._exports
        name = coll.name
        self._results.define(self._fields[name], coll.read, name)
        document = f"fauna.Document[{self._fields[name]}, {_coll_and_id(name)}]"
        self.parts.append(f"{exports.own[name]}: typing.TypeAlias = {document}\n")

    def add_writes(self, coll: Collection) -> None:
        exports = self._exports
        name = coll.name
        self._arguments.define(exports.created[name], coll.created, f"{name}Create")
        self._arguments.define(exports.updated[name], coll.updated, f"{name}Update")

    def add_call(self, call: Call) -> None:
        names = Scope(_is_reserved_parameter).claim_all(one.name for one in call.parameters)
        prefix = pascal_case(call.name)
        parameters = []
        for name, one in zip(names, call.parameters, strict=True):
            annotation = self._arguments.text(one.type, prefix + pascal_case(one.name))
            parameters.append(f"{'*' * one.is_variadic}{name}: {annotation}")
        result = self._results.text(call.result, f"{prefix}Result")
        self.parts.append(
            f"def {self._exports.own[call.name]}({', '.join(parameters)})"
            f" -> fauna.Template[{result}]:\n{_body(call, names)}"
        )


def _body(call: Call, names: list[str]) -> str:
    """Return the statements of a call. They use no built-in, because a parameter may hide it."""
    if call.spreads:
        values = ", ".join([*names[:-1], f"*{names[-1]}"])
        start = _literal(call.fragments[0])
        end = _literal(call.fragments[-1])
        return f"    return _spread({start}, [{values}], {end})\n"
    first, *others = [fragment.replace("${", "$${") for fragment in call.fragments]
    text = first + "".join(f"${{{name}}}{rest}" for name, rest in zip(names, others, strict=True))
    lines = [f"        {_literal(line)}" for line in text.splitlines(keepends=True)]
    values = "".join(f"        {name}={name},\n" for name in names)
    return "    return fauna.fql(\n" + "\n".join(lines) + f",\n{values}    )\n"


class _Types:
    """Writes the wire types of either results or arguments, and defines their `TypedDict`s.

    `hint` is the name for a `TypedDict`, which is derived from the path to it.
    """

    def __init__(
        self, exports: Exports, references: dict[str, str], parts: list[str], *, is_argument: bool
    ) -> None:
        self._exports = exports
        self._references = references
        self._parts = parts
        self._is_argument = is_argument

    def define(self, name: str, type_: Record, hint: str) -> None:
        """Define `name` as an object type. A `TypedDict` cannot describe a wildcard."""
        if not type_.fields:
            self._parts.append(f"{name}: typing.TypeAlias = {self._mapping(type_, hint)}\n")
            return
        lines = []
        for key, part in type_.fields:
            text = self.text(part, hint + (pascal_case(key) or "Field"))
            text = f"typing.NotRequired[{text}]" if key in type_.defaulted else text
            lines.append(f"    {_literal(key)}: {text},\n")
        self._parts.append(f'{name} = typing.TypedDict("{name}", {{\n{"".join(lines)}}})\n')

    def text(self, type_: Type, hint: str) -> str:
        options = members(type_)
        constants = [_literal(one.value) for one in options if isinstance(one, Constant)]
        texts = [f"typing.Literal[{', '.join(constants)}]"] if constants else []
        is_numbered = sum(isinstance(one, Record) for one in options) > 1
        others = [one for one in options if not isinstance(one, Constant)]
        for number, one in enumerate(others, 1):
            texts += self._member(one, f"{hint}{number}" if is_numbered else hint)
        return " | ".join(dict.fromkeys(texts))

    def _member(self, type_: Type, hint: str) -> list[str]:
        match type_:
            case Scalar(name=name):
                return _SCALARS[name]
            case Container(name="Page" | "EventSource" as name, element=element):
                return [f"fauna.{name}[{self.text(element, hint)}]"]
            case Container(element=element) if self._is_argument:
                if element == STRING:  # A `str` would pass as a `Sequence[str]`.
                    return ["list[str]", "tuple[str, ...]"]
                return [f"abc.Sequence[{self.text(element, hint)}]"]
            case Container(element=element):
                return [f"list[{self.text(element, hint)}]"]
            case Tuple(elements=parts) if self._is_argument:
                return [f"tuple[{', '.join(self.text(part, hint) for part in parts) or '()'}]"]
            case Tuple(elements=parts):
                return [f"list[{self.text(variants(NEVER, *parts), hint)}]"]
            case Record(fields=()):
                return [self._mapping(type_, hint)]
            case Record():
                name = self._exports.scope.claim(hint)
                self.define(name, type_, hint)
                return [name]
            case Document(name=name, presence=Presence.PRESENT):
                return [self._exports.own[name]]
            case Document(name=name) if self._is_argument:
                return [self._references[name], self._exports.own[name]]
            case Document(name=name):
                return [self._references[name]]
        return ["object"]

    def _mapping(self, type_: Record, hint: str) -> str:
        kind = "abc.Mapping" if self._is_argument else "dict"
        return f"{kind}[str, {self.text(type_.rest or NEVER, f'{hint}Value')}]"
