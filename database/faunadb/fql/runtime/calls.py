"""Calls of function values: lambdas, built-ins, user-defined functions and constructors.

Note: a set runs its callbacks only when it is read. An error in a callback is reported at the call
that created the set, which the lambda records in `LambdaCode.site`.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain, repeat
from typing import Any

from faunadb.cache import code_bytes, memoized
from faunadb.errors import QueryError
from faunadb.fql.runtime.authorization import as_role, could_call_in_past, may_call
from faunadb.fql.runtime.chosen_times import with_call_time
from faunadb.fql.runtime.context import Context, RoleCall
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.documents import SYSTEM_BY_NAME
from faunadb.fql.runtime.errors import (
    NotIndexable,
    expected_argument,
    invalid_cursor,
    permission_denied,
    type_mismatch,
    wrong_arity,
)
from faunadb.fql.runtime.registry import (
    COERCE,
    CONSTRUCTORS,
    FUNCTION_TYPES,
    MISMATCH,
    coerce_id,
    user_function_code,
)
from faunadb.fql.runtime.stack_traces import add_frame
from faunadb.fql.runtime.state import READ, Runtime
from faunadb.fql.runtime.values import (
    BoundMethod,
    Collection,
    Cursor,
    Doc,
    Id,
    Lambda,
    LambdaCode,
    Module,
    UserFunction,
)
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


def call_value(rt: Runtime, function: Any, args: Sequence[Any]) -> Any:
    """Call `function` with `args`, or raise `type_mismatch` if it is not callable."""
    kind = type(function)
    if kind is Lambda:
        code = function.code
        if len(args) != code.parameters and (not code.variadic or len(args) < code.parameters):
            raise wrong_arity((code.parameters,), len(args), variadic=code.variadic)
        return rt.call(function, args)
    if kind is BoundMethod:
        if function.author is rt.context:
            return function.method(rt, function.this, args)
        return rt.run_as(rt.context_for(function.author), function.method, rt, function.this, args)
    if kind is UserFunction:
        return rt.run_as(rt.context_for(function.author), call_user_function, rt, function, args)
    if kind is Collection:
        if len(args) != 1:
            raise wrong_arity((1,), len(args))
        doc_id = coerce_id(args[0])
        if doc_id is MISMATCH:
            raise expected_argument("id", "ID", type_name(args[0]))
        return Doc(function.id, doc_id, rt.explicit_at, author=rt.context)
    if not is_callable(function):
        raise type_mismatch("Function", type_name(function))
    return CONSTRUCTORS[function.name](rt, function, args)


def is_callable(value: Any) -> bool:
    """Return whether `value` can be called, regardless of the arguments."""
    kind = type(value)
    if kind is Module:
        return value.name in CONSTRUCTORS
    return kind in FUNCTION_TYPES or kind is Collection


def call_user_function(rt: Runtime, function: UserFunction, args: Sequence[Any]) -> Any:
    """Authorize and call a user-defined function, under the function's own role if it has one."""
    definition = function.definition
    if (login := rt.login) is not None and not login.has_called:
        login.begin_call(rt, args)
        if definition.signature is not None:
            with suppress(QueryError):  # This only charges. The call authorizes before it reports.
                _check_arguments(rt, definition, args)
        with login.lifted(rt):
            return call_user_function(rt, function, args)
    code = authorized_code(rt, function, args)
    context = body_context(rt, definition)
    body = Lambda(code, [])
    call: Callable[..., Any] = rt.call
    if (
        rt.past is not None
        and context.function_role
        and not rt.in_predicate
        and not could_call_in_past(rt, definition, args)
    ):
        if rt.context.function_role:  # It has decided by earlier data what to pass.
            raise invalid_cursor()
        call = partial(_call_in_present, rt)
    if rt.pages is not None and not rt.context.function_role:
        return rt.pages.call(rt, rt.run_as, context, call, body, args)
    return rt.run_as(context, call, body, args)


def authorized_code(rt: Runtime, function: UserFunction, args: Sequence[Any]) -> LambdaCode:
    """Return the body of a function, or raise `QueryError` unless it may be called with `args`."""
    definition = function.definition
    if rt.computing:
        raise NotIndexable(f"calls the function {function.name}. Write its code in the field.")
    if not may_call(rt, definition, args):
        raise permission_denied()
    code: LambdaCode = user_function_code(rt, function)
    if len(args) != code.parameters and (not code.variadic or len(args) < code.parameters):
        raise wrong_arity((code.parameters,), len(args), variadic=code.variadic)
    if definition.signature is not None:
        _check_arguments(rt, definition, args)
    return code


def _call_in_present(rt: Runtime, body: Lambda, args: Sequence[Any]) -> Any:
    """Call a function on current data, because its role would reveal versions of `rt.past`."""
    assert rt.past is not None
    saved = rt.view, rt.past, rt.at, rt.base_at
    unpaid_bytes = rt.view.bytes_read - rt.bytes_charged
    rt.view, rt.past, rt.at, rt.base_at = rt.past.present, None, rt.explicit_at, None
    rt.bytes_charged = rt.view.bytes_read - unpaid_bytes
    rt.epoch += 1  # The versions that are cached in documents belong to the other time.
    try:
        return rt.call(body, args)
    finally:
        unpaid_bytes = rt.view.bytes_read - rt.bytes_charged
        rt.view, rt.past, rt.at, rt.base_at = saved
        rt.bytes_charged = rt.view.bytes_read - unpaid_bytes
        rt.epoch += 1


def body_context(rt: Runtime, definition: FunctionDefinition) -> Context:
    """Return the context for the body of a function, limited by who last wrote the function.

    Only an admin's function can act as an admin. A function that was written with user-defined
    roles does not inherit the role of a function that calls it.
    """
    context = rt.caller if definition.written_by == "user" else rt.context
    if definition.role is not None:
        call = RoleCall(context, definition.signature)
        context = as_role(with_call_time(rt, context), definition.role, call)
    return context if definition.written_by == "admin" else context.with_cap()


def call_set_callback(rt: Runtime, function: Any, args: Sequence[Any], at: int | None) -> Any:
    """Call a set's callback without write access, reading at the set's time `at`."""
    limit = rt.effect_limit
    scope = rt.effect_scope
    saved_at = rt.at
    if limit >= READ:
        rt.effect_limit = READ
        rt.effect_scope = "set functions"
    rt.at = at if at is not None else rt.base_at
    try:
        if type(function) is Lambda and function.code.parameters == len(args):
            return rt.call(function, args)
        return call_value(rt, function, args)
    except QueryError as error:
        raise add_callback_frame(error, function) from None
    finally:
        rt.effect_limit = limit
        rt.effect_scope = scope
        rt.at = saved_at


def add_callback_frame(error: QueryError, function: Any) -> QueryError:
    """Add the call that received the callback `function` to the stack trace of `error`."""
    site = function.code.site if type(function) is Lambda else None
    return error if site is None else add_frame(error, site)


def set_predicate_holds(rt: Runtime, predicate: Any, value: Any, at: int | None) -> bool:
    """Return whether a set's `predicate` accepts `value`."""
    found = call_set_callback(rt, predicate, (value,), at)
    try:
        return predicate_result(found)
    except QueryError as error:
        raise add_callback_frame(error, predicate) from None


def predicate_result(value: Any) -> bool:
    """Convert a predicate's result to a bool. Null is false, and a non-Boolean is an error."""
    if value is True:
        return True
    if value is False or value is None:
        return False
    raise type_mismatch("Boolean", type_name(value))


# ---------------------------------------------------------------- signatures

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


def _check_arguments(rt: Runtime, function: FunctionDefinition, args: Sequence[Any]) -> None:
    """Raise `invalid_argument` unless the function's signature accepts `args`.

    The check lets a function with a role rely on the types of its parameters. It accepts what
    built-in functions accept, such as a decimal string for an `ID`. A type variable or an unknown
    type accepts any value. The elements of sets and the types of functions are not checked.

    Note: the check reads no document, so a document type accepts a missing document.
    """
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
            case TypeApplication(name="Ref" | "NamedRef" | "EmptyRef", arguments=(target,)):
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
