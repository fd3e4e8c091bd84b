"""The TypeScript module for an interface, which uses the package `faunadb-client`."""

import json
import re
from textwrap import indent

from faunadb.fql.codegen.interface import NOTICE, Call, Collection, Interface
from faunadb.fql.codegen.names import Exports, Scope
from faunadb.fql.typecheck.static_types import (
    NEVER,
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

_HEADER = f"""\
// {NOTICE}
/* eslint-disable */
"""
_IMPORT = 'import * as fauna from "faunadb-client";\n'
_KEYWORDS = """
    arguments await break case catch class const continue debugger default delete do else enum eval
    export extends false finally for function if implements import in instanceof interface let new
    null package private protected public return static super switch this throw true try typeof var
    void while with yield
    abstract any as asserts bigint boolean infer intrinsic keyof never number object readonly string
    symbol undefined unique unknown
"""
_RESERVED = frozenset(
    (
        *_KEYWORDS.split(),
        # These have a meaning for module loaders, which take a module with `then` for a promise.
        *("__esModule", "__proto__", "exports", "globalThis", "require", "then"),
        *("Date", "Object", "Uint8Array", "fauna"),  # The generated code uses these.
    )
)
# An object that lacks one of these fields inherits it.
_INHERITED = {
    name: f'Object["{name}"]'
    for name in (
        *("constructor", "hasOwnProperty", "isPrototypeOf", "propertyIsEnumerable"),
        *("toLocaleString", "toString", "valueOf"),
    )
} | {"__proto__": "object"}
_RESULT_SCALARS = {
    "Never": ["never"],
    "Null": ["null"],
    "Boolean": ["boolean"],
    "String": ["string"],
    "Int": ["number"],
    "Long": ["number", "bigint"],
    "Double": ["number"],
    "Number": ["number", "bigint"],
    "Bytes": ["Uint8Array"],
    "Time": ["fauna.Time"],
    "Date": ["fauna.CalendarDate"],
    "UUID": ["string"],
    "Module": ["fauna.Module"],
    "SetCursor": ["fauna.SetCursor"],
}
_GENERICS = {"Page": "fauna.Page", "EventSource": "fauna.EventSourceToken"}
_ARGUMENT_SCALARS = _RESULT_SCALARS | {
    "Double": ["fauna.Double"],  # A whole `number` would be sent as an integer.
    "Number": ["number", "bigint", "fauna.Double"],
    "Time": ["fauna.Time", "Date"],
    "Fragment": ["fauna.Query<unknown>"],
}


def render_typescript(interface: Interface) -> str:
    exports = Exports(interface, is_reserved)
    results = _Types(exports, is_argument=False)
    arguments = _Types(exports, is_argument=True)
    parts = [_collection(coll, exports, results, arguments) for coll in interface.collections]
    parts += [_call(call, exports, results, arguments) for call in interface.calls]
    return "\n".join([_HEADER, _IMPORT if parts else "export {};\n", *parts])


def is_reserved(name: str) -> bool:
    """Return whether the module cannot use `name` for a type, a function or a parameter."""
    return name in _RESERVED


class _Types:
    """Writes the wire types of either results or arguments."""

    def __init__(self, exports: Exports, *, is_argument: bool) -> None:
        self._exports = exports
        self._scalars = _ARGUMENT_SCALARS if is_argument else _RESULT_SCALARS
        self._modifier = "readonly " if is_argument else ""

    def text(self, type_: Type) -> str:
        return _union(self._options(type_))

    def array(self, element: Type) -> str:
        options = self._options(element)
        text = _union(options)
        is_simple = len(options) == 1 and not text.startswith("readonly ")
        return f"{self._modifier}{text if is_simple else f'({text})'}[]"

    def _options(self, type_: Type) -> list[str]:
        return [text for one in members(type_) for text in self._member(one)]

    def _member(self, type_: Type) -> list[str]:
        match type_:
            case Scalar(name=name):
                return self._scalars[name]
            case Constant(value=value):
                return [json.dumps(value)]
            case Container(name=name, element=element) if name in _GENERICS:
                return [f"{_GENERICS[name]}<{self.text(element)}>"]
            case Container(element=element):
                return [self.array(element)]
            case Tuple(elements=parts):
                return [f"{self._modifier}[{', '.join(map(self.text, parts))}]"]
            case Record():
                return [self._object(type_)]
            case Document(name=name, presence=Presence.PRESENT):
                return [self._exports.own[name]]
            case Document(name=name, presence=presence):
                kind = "MissingDoc" if presence is Presence.MISSING else "Ref"
                return [f"fauna.{kind}<{json.dumps(name)}>"]
        return ["unknown"]

    def _object(self, type_: Record) -> str:
        lines = []
        values = []
        for name, part in type_.fields:
            is_optional = name in type_.defaulted
            options = self._options(part)
            if is_optional and name in _INHERITED:
                options.append(_INHERITED[name])
            key = name if re.fullmatch(r"[A-Za-z_]\w*", name, re.ASCII) else json.dumps(name)
            lines.append(f"{key}{'?' * is_optional}: {_union(options)};")
            values += options
        if type_.rest is not None or not lines:
            # An index signature must cover the named fields. Without one, `{}` accepts any value.
            others = self._options(type_.rest or NEVER)
            lines.append(f"[key: string]: {_union([*others, *values, 'undefined'])};")
        return "{\n" + _indented(lines) + "}"


def _union(options: list[str]) -> str:
    distinct = [text for text in dict.fromkeys(options) if text != "never"]
    return "unknown" if "unknown" in distinct else " | ".join(distinct) or "never"


def _indented(lines: list[str]) -> str:
    return indent("".join(f"{line}\n" for line in lines), "  ")


def _collection(coll: Collection, exports: Exports, results: _Types, arguments: _Types) -> str:
    name = coll.name
    return f"""\
/** A document of `{name}`. */
export type {exports.own[name]} = fauna.Doc<{json.dumps(name)}> & {results.text(coll.read)};

/** The argument of `create` for `{name}`. */
export type {exports.created[name]} = {arguments.text(coll.created)};

/** The argument of `update` for `{name}`. */
export type {exports.updated[name]} = {arguments.text(coll.updated)};
"""


def _call(call: Call, exports: Exports, results: _Types, arguments: _Types) -> str:
    names = Scope(is_reserved).claim_all(one.name for one in call.parameters)
    parameters = [
        f"...{name}: {arguments.array(one.type)}"
        if one.is_variadic
        else f"{name}: {arguments.text(one.type)}"
        for name, one in zip(names, call.parameters, strict=True)
    ]
    fragments = json.dumps(call.fragments)
    lines = [f"return new fauna.Query({fragments}, [{', '.join(names)}]);"]
    if call.spreads:
        start = json.dumps(call.fragments[0])
        end = json.dumps(call.fragments[-1])
        lines = [
            f"const $values: unknown[] = [{', '.join([*names[:-1], f'...{names[-1]}'])}];",
            'const $commas = $values.slice(1).map(() => ", ");',
            f"const $text = $values.length > 0 ? [{start}, ...$commas, {end}] : [{start} + {end}];",
            "return new fauna.Query($text, $values);",
        ]
    signature = f"({', '.join(parameters)}): fauna.Query<{results.text(call.result)}>"
    return f"export function {exports.own[call.name]}{signature} {{\n{_indented(lines)}}}\n"
