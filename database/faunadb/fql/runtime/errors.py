"""Constructors for the common run-time errors of FQL.

There is one function for each of Fauna's message templates. The codes are listed under "Error
codes" in the Fauna v10 documentation. Codes and messages are part of the protocol, so do not reword
them. Only the message of `not_supported` is specific to this server. A remedy is therefore a hint,
which appears in the response's summary.

The errors have no source location. The compiled code adds it as they propagate (see
`stack_traces`).

Note: raise an error without assigning it to a variable. Its traceback would otherwise form a
reference cycle, which keeps every value of the query in memory.
"""

from collections.abc import Iterable, Sequence

from faunadb.errors import ConstraintFailure, QueryError
from faunadb.fql.runtime.budget import FRAMES_MAX

FILTER_HINT = "Use `where()` to filter a set. Only arrays have `filter()`."
_ID_HINT = 'A string is accepted as an ID only if it holds a 64-bit integer, as in "123".'
_CURSOR_HINT = (
    "Pass a cursor exactly as it was returned, such as the `after` value of a page. "
    "If it has expired, run the original query again."
)


class NotIndexable(Exception):
    """An indexed computed field could get another value later. The text follows its name."""


def query_error(code: str, message: str) -> QueryError:
    """Return an error that has no template of its own, for the caller to raise."""
    return QueryError(code, message)


def invalid_cursor() -> QueryError:
    """Return the error for a cursor that was modified or whose data is no longer available."""
    return QueryError(
        "invalid_cursor", "Cursor cursor is invalid or expired.", hints=(_CURSOR_HINT,)
    )


def invalid_argument(name: str, reason: str, hints: tuple[str, ...] = ()) -> QueryError:
    return QueryError("invalid_argument", f"invalid argument `{name}`: {reason}", hints=hints)


def expected_argument(name: str, expected: str, actual: str) -> QueryError:
    return QueryError(
        "invalid_argument",
        f"expected value for `{name}` of type {expected}, received {actual}",
        hints=(_ID_HINT,) if (expected, actual) == ("ID", "String") else (),
    )


def type_mismatch(expected: str, actual: str) -> QueryError:
    return QueryError("type_mismatch", f"expected type: {expected}, received {actual}")


def unknown_function(name: str, owner: str) -> QueryError:
    return QueryError(
        "invalid_function_invocation",
        f"The function `{name}` does not exist on `{owner}`",
        hints=(FILTER_HINT,) if (name, owner) == ("filter", "Set<Any>") else (),
    )


def not_supported(name: str) -> QueryError:
    """Return the error for a Fauna feature that this server does not implement."""
    return QueryError("disabled_feature", f"{name} is not supported by this server yet.")


def null_access(name: str) -> QueryError:
    return QueryError("invalid_null_access", f"Cannot access `{name}` on null.")


def out_of_bounds(index: int, length: int) -> QueryError:
    return QueryError("index_out_of_bounds", f"index {index} out of bounds for length {length}")


def too_large(reason: str, hints: tuple[str, ...] = ()) -> QueryError:
    return QueryError("value_too_large", f"Value too large: {reason}.", hints=hints)


def stack_overflow() -> QueryError:
    return QueryError(
        "stack_overflow",
        f"number of stack frames exceeded limit of {FRAMES_MAX}",
        hints=("Check that the recursion ends, or replace it with `fold()` or `forEach()`.",),
    )


def permission_denied(collection: str | None = None) -> QueryError:
    action = f"read from collection {collection}" if collection else "perform the action"
    return QueryError("permission_denied", f"Insufficient privileges to {action}.")


EFFECT_NAMES = ("nothing", "an observation", "a read", "a write")


def invalid_effect(action: str, effect: int, scope: str) -> QueryError:
    """Return the error for an `effect` that `scope`, such as "computed fields", does not allow."""
    return QueryError(
        "invalid_effect",
        f"{action} performs {EFFECT_NAMES[effect]}, which is not allowed in {scope}.",
    )


def unique_failure(paths: Sequence[tuple[str | int, ...]]) -> QueryError:
    return QueryError(
        "constraint_failure",
        "Failed unique constraint.",
        constraint_failures=((tuple(paths), "Failed unique constraint"),),
    )


def constraint_error(
    action: str, subject: str, failures: Iterable[ConstraintFailure]
) -> QueryError:
    """Return the error "Failed to <action> <subject>." with its constraint failures.

    `action` is "create", "update" or "delete".
    """
    return QueryError(
        "constraint_failure", f"Failed to {action} {subject}.", constraint_failures=failures
    )


def arity_text(counts: Sequence[int], noun: str, *, variadic: bool) -> str:
    """Describe the accepted argument counts, as in "exactly 1 argument" or "1 or 2 arguments"."""
    if variadic:
        minimum = min(counts)
        return (
            f"at least {minimum} {noun}{'' if minimum == 1 else 's'}"
            if minimum
            else (f"any number of {noun}s")
        )
    if list(counts) == [0]:
        return f"no {noun}s"
    if len(counts) == 1:
        return f"exactly {counts[0]} {noun}{'' if counts[0] == 1 else 's'}"
    leading = ", ".join(str(n) for n in counts[:-1])
    return f"{leading} or {counts[-1]} {noun}s"


def wrong_arity(counts: Sequence[int], given: int, *, variadic: bool = False) -> QueryError:
    expected = arity_text(counts, "argument", variadic=variadic)
    verb = "was" if given == 1 else "were"
    return QueryError(
        "invalid_function_invocation",
        f"callee function expects {expected}, but {given} {verb} provided.",
    )
