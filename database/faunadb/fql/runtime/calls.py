"""Calls of function values: lambdas, built-ins, user-defined functions and constructors.

Note: a set runs its callbacks only when it is read. An error in a callback is reported at the call
that created the set, which the lambda records in `LambdaCode.site`.
"""

from collections.abc import Sequence
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.runtime.authorization import as_role, could_call_in_past, may_call
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.errors import (
    expected_argument,
    permission_denied,
    type_mismatch,
    wrong_arity,
)
from faunadb.fql.runtime.registry import (
    CONSTRUCTORS,
    FUNCTION_TYPES,
    MISMATCH,
    coerce_id,
    user_function_code,
)
from faunadb.fql.runtime.signatures import check_arguments
from faunadb.fql.runtime.stack_traces import add_frame
from faunadb.fql.runtime.state import (
    READ,
    BoundMethod,
    Collection,
    Context,
    Doc,
    Lambda,
    Module,
    Runtime,
    UserFunction,
)
from faunadb.model.schema import FunctionDefinition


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
    if rt.computing or not may_call(rt, definition, args):
        raise permission_denied()
    code = user_function_code(rt, function)
    if len(args) != code.parameters and (not code.variadic or len(args) < code.parameters):
        raise wrong_arity((code.parameters,), len(args), variadic=code.variadic)
    if definition.signature is not None:
        check_arguments(rt, definition, args)
    context = _body_context(rt, definition)
    if (
        rt.past is not None
        and context.function_role
        and not rt.in_predicate
        and not could_call_in_past(rt, definition, args)
    ):
        return rt.run_as(context, _call_in_present, rt, Lambda(code, []), args)
    return rt.run_as(context, rt.call, Lambda(code, []), args)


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


def _body_context(rt: Runtime, definition: FunctionDefinition) -> Context:
    """Return the context for the body of a function, limited by who last wrote the function.

    Only an admin's function can act as an admin. A function that was written with user-defined
    roles does not inherit the role of a function that calls it.
    """
    context = rt.caller if definition.written_by == "user" else rt.context
    if definition.role is not None:
        context = as_role(context, definition.role)
    return context if definition.written_by == "admin" else context.with_cap()


def call_set_callback(rt: Runtime, function: Any, args: Sequence[Any], at: int | None) -> Any:
    """Call a set's callback without write access, reading at the set's time `at`."""
    limit, scope, saved_at = rt.effect_limit, rt.effect_scope, rt.at
    if limit >= READ:
        rt.effect_limit, rt.effect_scope = READ, "set functions"
    rt.at = at if at is not None else rt.base_at
    try:
        if type(function) is Lambda and function.code.parameters == len(args):
            return rt.call(function, args)
        return call_value(rt, function, args)
    except QueryError as error:
        raise add_callback_frame(error, function) from None
    finally:
        rt.effect_limit, rt.effect_scope, rt.at = limit, scope, saved_at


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
