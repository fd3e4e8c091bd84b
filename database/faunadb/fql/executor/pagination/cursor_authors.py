"""The privileges of the code and the sets in a cursor or an event source token.

A cursor carries code across queries, so it records its issuer and the role with which each of its
values ran. Resuming it never gives a value more privileges than that:

- A value from a function with a role gets that role again, but only inside a function that has it.
  A cursor therefore grants nothing to a caller that resumes it directly.
- Any other value gets the privileges of the query's caller, even inside a function with a role.
- A caller with roles that the issuer lacked cannot resume the cursor. Otherwise a client could seal
  a query in a cursor and have an application's server key run it.
"""

from typing import Any, NamedTuple

from faunadb.fql.runtime.authorization import as_role, may_read_all
from faunadb.fql.runtime.context import SERVER_ROLES, Context
from faunadb.fql.runtime.documents import read
from faunadb.fql.runtime.errors import query_error
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc
from faunadb.model.values import Value


class Issuer(NamedTuple):
    """The caller that a cursor was issued to. A cursor stores the fields as a list."""

    role: str  # the built-in role, or ""
    roles: list[Value]
    subject: Value
    function_role: str  # of the function that created the cursor, or ""


def issuer_of(rt: Runtime) -> Issuer:
    """Return the issuer of a cursor that is created now."""
    caller = rt.caller
    return Issuer(caller.role, list(caller.roles), _subject(caller), rt.context.function_role)


def _subject(caller: Context) -> Value:
    """Return the identity of a token or a JWT, or None for a key."""
    if caller.payload is None:
        return caller.identity
    return [str(caller.payload.get("iss")), str(caller.payload.get("sub"))]


def encode_author(rt: Runtime, author: Context | None) -> list[Any] | None:
    """Return the function role and the cap with which a value of `author` is used here."""
    if author is None:
        return None
    context = rt.context_for(author)
    return [context.function_role, context.capped]


class CursorAuthors:
    """Maps the authors in one cursor to contexts of the query that resumes it.

    `context` is the context in which to read the page. `is_own` is true if the caller issued the
    cursor. Raises `invalid_cursor` if the caller may not resume it.
    """

    def __init__(self, rt: Runtime, issuer: Issuer) -> None:
        role, roles, subject, function_role = issuer
        caller = self._caller = rt.caller
        self.is_own = (role, subject) == (caller.role, _subject(caller)) and (
            subject is not None or tuple(roles) == caller.roles
        )
        has_no_other_roles = caller.role not in SERVER_ROLES and set(caller.roles) <= set(roles)
        self._is_trusted = self.is_own or role in SERVER_ROLES or has_no_other_roles
        self._needs_cap = not self.is_own and role != "admin"
        self.context = rt.context
        if self.context.function_role in ("admin", "server") and function_role not in (
            "", "admin", self.context.function_role,
        ):  # fmt: skip
            self.context = as_role(self.context, function_role).with_cap()
        self.context = self.decode([function_role, False])

    def decode(self, author: list[Any]) -> Context:
        """Return the context for a value whose author `encode_author` returned."""
        role, capped = author
        context = self.context
        while context.parent is not None and (not role or context.function_role != role):
            context = context.parent
        if context is self._caller:
            if not self._is_trusted and role not in SERVER_ROLES:
                raise query_error(
                    "invalid_cursor",
                    "The cursor was issued to a caller with fewer privileges. Resume it with the "
                    "secret that requested the first page.",
                )
            capped = capped or self._needs_cap
        return context.with_cap() if capped else context


def without_unreadable(rt: Runtime, value: Any) -> Any:
    """Return `value` with each document that may be hidden from the current context marked so.

    A function applies this to a page from its caller's cursor, whose references the caller chose.
    It fails if it reads a marked document, whatever the types of its parameters.
    """
    rt.charge(1)
    if type(value) is list:
        return [without_unreadable(rt, item) for item in value]
    if type(value) is dict:
        return {key: without_unreadable(rt, item) for key, item in value.items()}
    if (
        type(value) is Doc
        and read(rt, value) is None
        and not may_read_all(rt, value.coll, value.at)
    ):
        return Doc(value.coll, value.id, name=value.name, cause="permission denied")
    return value
