"""The run-time check of a call's arguments against the signature of a user-defined function.

The check lets a function with a role rely on the types of its parameters. It accepts what built-in
functions accept, such as a decimal string for an `ID`. A type variable or an unknown type accepts
any value. The elements of sets and the types of functions are not checked.

Note: the check reads no document, so a document type accepts a missing document.
"""

from collections.abc import Sequence
from itertools import chain, repeat
from typing import Any

from faunadb.cache import code_bytes, memoized
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.documents import SYSTEM_BY_NAME
from faunadb.fql.runtime.errors import expected_argument
from faunadb.fql.runtime.registry import COERCE, FUNCTION_TYPES, MISMATCH
from faunadb.fql.runtime.state import Collection, Cursor, Doc, Id, Runtime
from faunadb.fql.syntax.nodes import (
    Type,
    TypeApplication,
    TypeFunction,
    TypeIntersection,
    TypeLiteral,
    TypeName,
    TypeNullable,
    TypeObject,
    TypeTuple,
    TypeUnion,
)
from faunadb.fql.syntax.parser import parse_type
from faunadb.fql.syntax.unparse import unparse
from faunadb.model.schema import CollectionDefinition, FunctionDefinition
from faunadb.model.values import Long, Time, TransactionTime

# The types that `COERCE` lacks or defines more narrowly.
_PYTHON_TYPES: dict[str, tuple[type, ...]] = {
    "Null": (type(None),),
    "Never": (),
    "String": (str, Cursor, Id),
    "Double": (int, Long, float),
    "Float": (int, Long, float),
    "Time": (Time, TransactionTime),
    "TransactionTime": (TransactionTime,),
    "Function": FUNCTION_TYPES,
}


@memoized(code_bytes)
def _parsed_signature(text: str) -> Type:
    return parse_type(text)


def check_arguments(rt: Runtime, function: FunctionDefinition, args: Sequence[Any]) -> None:
    """Raise `invalid_argument` unless the function's signature accepts `args`."""
    assert function.signature is not None
    rt.compiler.check(function.signature)
    signature = _parsed_signature(function.signature)
    overloads = signature.members if isinstance(signature, TypeIntersection) else (signature,)
    checker = _Checker(rt, documents_are_objects=function.role is None)
    mismatches = [
        checker.first_mismatch(overload, args)
        for overload in overloads
        if isinstance(overload, TypeFunction)
    ]
    if all(mismatches):
        for mismatch in filter(None, mismatches):
            raise expected_argument(*mismatch)


class _Checker:
    """Compares values with types. With `documents_are_objects`, object types accept documents."""

    def __init__(self, rt: Runtime, *, documents_are_objects: bool) -> None:
        self._rt = rt
        self._documents_are_objects = documents_are_objects

    def first_mismatch(
        self, signature: TypeFunction, args: Sequence[Any]
    ) -> tuple[str, str, str] | None:
        """Return the name, expected type and actual type of the first invalid argument."""
        rest = () if signature.variadic is None else repeat(signature.variadic)
        pairs = zip(chain(signature.parameters, rest), args, strict=False)
        for position, (parameter, value) in enumerate(pairs):
            if not self._accepts(parameter.type, value):
                name = parameter.name or f"argument{position}"
                return name, unparse(parameter.type), type_name(value)
        return None

    def _accepts(self, expected: Type, value: Any) -> bool:
        self._rt.charge(1)
        match expected:
            case TypeUnion(members=members):
                return any(self._accepts(member, value) for member in members)
            case TypeIntersection(members=members):
                return all(self._accepts(member, value) for member in members)
            case TypeNullable(base=base):
                return value is None or self._accepts(base, value)
            case TypeLiteral(value=literal):
                return (type(value) is bool) == (type(literal) is bool) and literal == value
            case TypeFunction():
                return type(value) in FUNCTION_TYPES
            case TypeName(name=name):
                return self._accepts_named(name, value)
        return self._accepts_container(expected, value)

    def _accepts_container(self, expected: Type, value: Any) -> bool:
        match expected:
            case TypeApplication(name="Ref" | "NamedRef", arguments=(target,)):
                return self._accepts(target, value)
            case TypeApplication(name="Array", arguments=(element,)) if type(value) is list:
                return all(self._accepts(element, item) for item in value)
            case TypeApplication(name=name):
                return self._accepts_named(name, value)
            case TypeTuple(elements=elements) if type(value) is list:
                return len(elements) == len(value) and all(map(self._accepts, elements, value))
            case TypeObject(fields=fields, wildcard=wildcard) if type(value) is dict:
                types = {} if wildcard is None else dict.fromkeys(value, wildcard)
                types |= {field.key: field.type for field in fields}
                return all(self._accepts(kind, value.get(key)) for key, kind in types.items())
            case TypeObject():
                return type(value) is Doc and self._documents_are_objects
        return False

    def _accepts_named(self, name: str, value: Any) -> bool:
        if name in _PYTHON_TYPES:
            return type(value) in _PYTHON_TYPES[name]
        coll = self._collection_id(name) or SYSTEM_BY_NAME.get(name.removesuffix("Def"))
        if coll is not None:
            return type(value) is Doc and value.coll == coll
        coll = self._collection_id(name.removeprefix("Null"))
        if coll is not None:
            return value is None or (type(value) is Doc and value.coll == coll)
        coll = self._collection_id(name.removesuffix("Collection"))
        if coll is not None and coll in self._rt.schema.collections:
            return type(value) is Collection and value.id == coll
        coerce = COERCE.get(name)
        return coerce is None or coerce(value) is not MISMATCH

    def _collection_id(self, name: str) -> int | None:
        found = self._rt.schema.names.get(name)
        return found.id if isinstance(found, CollectionDefinition) else SYSTEM_BY_NAME.get(name)
