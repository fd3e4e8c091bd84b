"""The times that a limited caller chooses for a function with a role, or for a `call` predicate.

Such code decides by one document and then reads or writes others. If its caller could make it read
them at different times, a former owner of a document would pass a check and get current data. A
document or a set retains the time of its `at`, and so do the callbacks of that set. Therefore:

- The code reads at a time of its caller only if it was called at that time (`Context.called_at`).
- Code that was called at such a time reads only what the caller may read (`may_read`).
"""

from faunadb.fql.runtime.context import SERVER_ROLES, Context, ReadTime
from faunadb.fql.runtime.errors import query_error
from faunadb.fql.runtime.state import Runtime


def with_call_time(rt: Runtime, context: Context) -> Context:
    """Return `context` with the time of the calling code's own `at`, if that code is limited.

    The time of an outer call stays, because its caller has the narrower limits.
    """
    at = rt.at
    if type(at) is not ReadTime or context.called_at is not None:
        return context
    chooser = rt.context_for(at.author)
    if chooser.role in SERVER_ROLES or chooser.function_role != rt.context.function_role:
        return context
    return context.child(called_at=at)


def require_call_time(rt: Runtime, at: ReadTime) -> None:
    """Raise `permission_denied` if a limited caller has passed the time `at` within a value."""
    context = rt.context
    if at.author is context or at == context.called_at:
        return
    if context.called_at is not None and at.author.called_at is context.called_at:
        return  # This `at` is within the call, so the limits of the outer caller apply.
    chooser = rt.context_for(at.author)
    if chooser.role not in SERVER_ROLES and chooser.function_role != context.function_role:
        raise query_error(
            "permission_denied",
            "A function with a role cannot read a document or a set that its caller got from `at`. "
            "Call the function inside `at`, with the same time, or pass the time as an argument.",
        )
