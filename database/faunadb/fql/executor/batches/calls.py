"""The call of a function for each row of a batch.

A `Memo` keeps what one function has computed without using its rows. An operator passes the same
memo for all of its batches, so each such expression is evaluated once.
"""

from collections.abc import Callable, Container, Sequence
from operator import attrgetter, itemgetter
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.executor.batches import control
from faunadb.fql.runtime.budget import FRAMES_MAX, OverBudget
from faunadb.fql.runtime.calls import (
    authorized_code,
    body_context,
    call_set_callback,
    call_value,
    set_predicate_holds,
)
from faunadb.fql.runtime.columns import NULL, Column, NeedsRows, Repeated, only, rows_of, shared
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.state import READ, WRITE, Runtime
from faunadb.fql.runtime.values import Doc, Lambda, LambdaCode, UserFunction
from faunadb.model.schema import FunctionDefinition

# A batch holds the intermediate values of all its rows. In a worker, this limits their memory. On
# the event loop, `Budget.refill` does.
BATCH_STEPS_MAX = 250_000
Memo = dict[Any, Any]
_CONTEXT, _IS_TOO_LARGE = "context", "is too large"  # Keys of a memo. The others are syntax nodes.
_code_of, _author_of, _captured_of = map(attrgetter, ("code", "author", "captured"))


def mapped(rt: Runtime, functions: Column, column: Column, at: int | None, memo: Memo) -> Column:
    """Return the result of `call_set_callback` for each function and its row of `column`."""
    if (found := _in_columns(rt, functions, column, at, memo)) is not None:
        return found
    pairs = zip(functions.values(), column.values(), strict=True)
    return Column([call_set_callback(rt, function, (value,), at) for function, value in pairs])


def accepted(
    rt: Runtime, predicates: Column, column: Column, at: int | None, memo: Memo
) -> list[Any]:
    """Return whether each predicate of a set accepts its row of `column`. Null means false."""
    if (found := _in_columns(rt, predicates, column, at, memo)) is not None:
        return only(found, bool, NULL)
    pairs = zip(predicates.values(), column.values(), strict=True)
    return [set_predicate_holds(rt, predicate, value, at) for predicate, value in pairs]


def repays_batch(rt: Runtime, function: Any, size: int, kinds: Container[type]) -> bool:
    """Return whether a batch is faster than `size` calls with arguments of the types `kinds`."""
    if control.SUBQUERY_ROWS_MIN <= size < control.COMPUTED_ROWS_MIN and type(function) is Lambda:
        uses = function.code.columns.uses()
        if rt.schema.names.keys().isdisjoint(uses.names):
            return size >= control.BATCH_ROWS_MIN and Doc in kinds
        return size >= control.BATCH_ROWS_MIN or uses.has_lambdas
    return size >= control.BATCH_ROWS_MIN


def _in_columns(
    rt: Runtime, functions: Column, column: Column, at: int | None, memo: Memo
) -> Column | None:
    """Call the callbacks of a set for a batch, or return None if they must be called by row."""
    if not rt.is_batched or not column.size:
        return None
    if not repays_batch(rt, functions.values()[0], column.size, column.kinds()):
        return None
    return as_callback(rt, at, within_memory, rt, memo, call_each, rt, functions, [column], memo)


def as_callback[T](rt: Runtime, at: int | None, call: Callable[..., T], *args: Any) -> T:
    """Return `call(*args)`, which evaluates the callbacks of a set with the time `at`."""
    saved = rt.effect_limit, rt.at
    rt.effect_limit = min(rt.effect_limit, READ)
    rt.at = rt.base_at if at is None else at
    try:
        return call(*args)
    except QueryError:
        raise NeedsRows from None  # No handler of query errors may see an error of a batch.
    finally:
        rt.effect_limit, rt.at = saved


def map_array(rt: Runtime, function: Any, items: list[Any], check: Any = None) -> list[Any]:
    """Return the result of `call_value` for each item. A function that may write runs by row.

    `check` replaces each result, and may raise an error before the next call.
    """
    is_long = items and repays_batch(rt, function, len(items), (type(items[0]),))
    if is_long and (rt.effect_limit < WRITE or _cannot_write(rt, function)):
        return control.batched(rt, _map_array, rt, function, items, check)
    return _call_by_row(rt, function, items, check)


def _map_array(rt: Runtime, function: Any, items: list[Any], check: Any) -> list[Any]:
    found = _in_columns(rt, Repeated(function, len(items)), Column(items), rt.at, {})
    if found is not None:
        return found.values() if check is None else list(map(check, found.values()))
    if rt.is_batched and rt.effect_limit == WRITE:
        raise NeedsRows  # The function may write now, so these calls must not be repeated.
    return _call_by_row(rt, function, items, check)


def _call_by_row(rt: Runtime, function: Any, items: list[Any], check: Any) -> list[Any]:
    if check is None:
        return [call_value(rt, function, (item,)) for item in items]
    return [check(call_value(rt, function, (item,))) for item in items]


def _cannot_write(rt: Runtime, function: Any) -> bool:
    """Return whether the code of `function` names no write. A batch refuses any other one."""
    if type(function) is not Lambda:
        return False
    uses = function.code.columns.uses()
    rt.charge(len(uses.names) >> 3)
    named = map(rt.schema.names.get, uses.names)
    return not uses.names_a_write and FunctionDefinition not in map(type, named)


def within_memory[T](rt: Runtime, memo: Memo, evaluate: Callable[..., T], *args: Any) -> T | None:
    """Return `evaluate(*args)`, or None if this or an earlier batch has needed too many steps."""
    held = rt.steps_left - BATCH_STEPS_MAX
    if _IS_TOO_LARGE in memo:
        return None
    if held <= 0:
        return evaluate(*args)
    rt.steps_left -= held
    rt.checkpoint = 0
    try:
        return evaluate(*args)
    except OverBudget as over:
        if over.resource != "steps":
            raise
        memo[_IS_TOO_LARGE] = True
        rt.steps_left = 0  # The last charge has prevented its work.
        rt.report_rows("a function is too expensive for a batch")
        return None
    finally:
        rt.steps_left += held


def call_each(rt: Runtime, functions: Column, arguments: Sequence[Column], memo: Memo) -> Column:
    """Return the result of `call_value` for each function and its row of `arguments`."""
    size = functions.size
    if size > control.BATCH_ROWS:
        values: list[Any] = []
        for start in range(0, size, control.BATCH_ROWS):
            places = range(start, min(start + control.BATCH_ROWS, size))
            parts = [column.take(places) for column in arguments]
            values += call_each(rt, functions.take(places), parts, memo).values()
        return Column(values)
    found = None
    if type(functions) is not Repeated:
        found = _call_closures(rt, functions, arguments)
    elif type(function := functions.value) is Lambda:
        captured = [Repeated(value, size) for value in function.captured]
        context = rt.context_for(function.author)
        found = invoke(rt, function.code, context, captured, arguments, memo)
    elif type(function) is UserFunction:
        context = rt.context_for(function.author)
        found = rt.run_as(context, _call_user_function, rt, function, arguments, memo)
    if found is not None:
        return found
    pairs = zip(functions.values(), rows_of(arguments, size), strict=True)
    return Column([call_value(rt, function, row) for function, row in pairs])


def _call_closures(rt: Runtime, functions: Column, arguments: Sequence[Column]) -> Column | None:
    """Call closures that differ only in their captured values, or return None for any others."""
    closures = functions.values()
    if functions.kinds() != {Lambda}:
        return None
    first = closures[0]
    if len(set(map(_code_of, closures))) > 1 or len(set(map(id, map(_author_of, closures)))) > 1:
        return None
    held = list(map(_captured_of, closures))
    captured = [shared(list(map(itemgetter(slot), held))) for slot in range(len(first.captured))]
    return invoke(rt, first.code, rt.context_for(first.author), captured, arguments, {})


def _call_user_function(
    rt: Runtime, function: UserFunction, arguments: Sequence[Column], memo: Memo
) -> Column | None:
    context = body_context(rt, function.definition)
    if not arguments or (context.function_role and (rt.past or rt.pages) is not None):
        return None  # With a later page, each call decides the time that its role may read.
    for row in rows_of(arguments, arguments[0].size):
        code = authorized_code(rt, function, row)
    return invoke(rt, code, context, (), arguments, memo)


def invoke(
    rt: Runtime,
    code: LambdaCode,
    context: Context,
    captured: Sequence[Column],
    arguments: Sequence[Column],
    memo: Memo,
    body: Callable[..., Column] | None = None,
) -> Column | None:
    """Do what `Runtime.call` does for each row, or return None if that needs other arguments.

    `body` takes the place of `code.columns`.
    """
    if code.variadic or not 0 < code.parameters == len(arguments):
        return None
    if rt.depth >= FRAMES_MAX:
        raise NeedsRows
    saved = rt.context
    # The values in the memo have their privileges only in the very context that created them.
    rt.context = memo.setdefault(_CONTEXT, context)
    rt.depth += 1
    try:
        found: Column = (body or code.columns)(rt, code, [*captured, *arguments], memo)
        return found
    finally:
        rt.depth -= 1
        rt.context = saved
