"""What may this caller do? Built-in roles, roles of users with their predicates (schema.md §6).

    may_read(rt, doc, document)     the one hook in the path of every document that is seen
    may_miss(rt, doc)               whether a caller may know that a document is not there
    may_list(rt, coll)              whether a caller may read anything of a collection at all
    may_call(rt, function, args)
    require(rt, action, coll)       raise unless somebody could be allowed this
    permit(rt, action, coll, args)  raise unless the predicates allow exactly this
    allows(rt, action, coll, args)  the same as an answer

A caller has a built-in role, or (`Context.role` is "") the roles in `Context.roles`; any one that
says yes suffices. The baseline of an identity: read its own credential and tokens, delete its own
tokens, also those that it did not come with. Whoever follows a set (streams, feeds) asks `may_list`
when the source is made and opened, and `may_read` for the document before and after each event,
with a `Runtime` at that event's time.

A predicate reads with the rights of a server and calls functions; identity and token are the
caller's. Whatever it gives but true, any error too, is no.

Trap: what a predicate needs counts as steps of the query: running out of them is not a "no".
"""

from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.runtime.errors import permission_denied
from faunadb.fql.runtime.state import READ, Context, Doc, Lambda, LambdaCode, Runtime
from faunadb.fql.runtime.view import Document
from faunadb.model.schema import FunctionDefinition, SystemCollection

BUILT_IN_ROLES = frozenset({"admin", "server", "server-readonly", "client"})
ADMIN_ONLY_COLLECTIONS = frozenset(
    {
        SystemCollection.DATABASE,
        SystemCollection.KEY,
        SystemCollection.ROLE,
        SystemCollection.ACCESS_PROVIDER,
    }
)
SYSTEM_NAMES = {
    SystemCollection.COLLECTION: "Collection",
    SystemCollection.FUNCTION: "Function",
    SystemCollection.ROLE: "Role",
    SystemCollection.ACCESS_PROVIDER: "AccessProvider",
    SystemCollection.DATABASE: "Database",
    SystemCollection.KEY: "Key",
    SystemCollection.TOKEN: "Token",
    SystemCollection.CREDENTIAL: "Credential",
}
READ_ACTIONS = frozenset({"read", "history_read"})
_OWNER_ACTIONS: dict[int, tuple[str, ...]] = {
    SystemCollection.TOKEN: ("read", "delete"),
    SystemCollection.CREDENTIAL: ("read",),
}


class Grant(msgspec.Struct, frozen=True):
    """What the roles of a caller say to one action on one resource."""

    always: bool
    predicates: tuple[LambdaCode, ...]

    @property
    def never(self) -> bool:
        return not self.always and not self.predicates


DENY_ALL = Grant(always=False, predicates=())
ALLOW_ALL = Grant(always=True, predicates=())


def may_read(rt: Runtime, doc: Doc, document: Document) -> bool:
    """Return whether the caller may see `document`, a version of `doc`.

    Asked again for the same version by the same caller it costs nothing.
    """
    context = rt.context
    role = context.role
    if role == "admin":
        return True
    if role:
        return _built_in_role_allows(role, "read", document.coll) or doc.extra is not None
    cached = doc.read_decision
    if cached is not None and cached[0] is context and cached[1] is document:
        return bool(cached[2])
    allowed = (
        doc.extra is not None  # the secret that this very query has drawn
        or _owner_may(context, "read", document)
        or _grant_allows(rt, _collection_grant(rt, _read_action(rt, doc.at), document.coll), (doc,))
    )
    doc.read_decision = (context, document, allowed)
    return allowed


def may_know_missing(rt: Runtime, doc: Doc) -> bool:
    """Return whether the caller may know that a document is not there.

    Its predicates are asked, too: to most of them a document that is not there is an error.
    """
    return _grant_allows(rt, _collection_grant(rt, _read_action(rt, doc.at), doc.coll), (doc,))


def may_list(rt: Runtime, coll: int) -> bool:
    """Return whether an index or event source of a collection is open to the caller at all.

    That takes the right to read, also under `at()`: of what is found there each document is asked.
    """
    return not _collection_grant(rt, "read", coll).never


def may_read_any(rt: Runtime, coll: int, at: int | None) -> bool:
    """Return whether a scan of a collection at `at` can give the caller anything."""
    if coll in (SystemCollection.TOKEN, SystemCollection.CREDENTIAL) and rt.context.identity:
        return True
    return not _collection_grant(rt, _read_action(rt, at), coll).never


def require_privilege(rt: Runtime, action: str, coll: int) -> None:
    """Raise `permission_denied` unless some role allows `action`, be it under a condition."""
    if not _collection_grant(rt, action, coll).never:
        return
    if action == "create_with_id" and not _collection_grant(rt, "history_write", coll).never:
        return  # who may write the past may name documents (`writes.permit_id`)
    if action != "delete" or coll != SystemCollection.TOKEN or rt.context.identity is None:
        raise permission_denied()


def authorize(rt: Runtime, action: str, coll: int, args: Callable[[], Sequence[Any]]) -> None:
    """Raise `permission_denied` unless the caller may do exactly this."""
    if not is_authorized(rt, action, coll, args):
        raise permission_denied()


def is_authorized(rt: Runtime, action: str, coll: int, args: Callable[[], Sequence[Any]]) -> bool:
    """Return whether the caller may do exactly this.

    `args` gives what the predicate is shown, with their content: the document; for a write the
    old and the new one.
    """
    grant = _collection_grant(rt, action, coll)
    if grant.always:
        return True
    arguments = args()
    document = arguments[0].version
    is_owner = document is not None and _owner_may(rt.context, action, document)
    return is_owner or _grant_allows(rt, grant, arguments)


def may_call(rt: Runtime, function: FunctionDefinition, args: Sequence[Any]) -> bool:
    """Return whether the caller may call a function of the schema with these arguments."""
    if rt.context.role:
        return rt.context.role in ("admin", "server")
    names = (function.name, function.alias)
    return _grant_allows(rt, _cached_grant(rt, "call", names, -function.id), args)


def predicate_document(rt: Runtime, doc: Doc, document: Document) -> Doc:
    """Return a document with content that need not be in the database, for predicates."""
    found = Doc(doc.coll, doc.id, name=doc.name)
    found.version, found.epoch = document, rt.epoch
    return found


# ---------------------------------------------------------------- what roles say


def _read_action(rt: Runtime, at: int | None) -> str:
    """Return the action of a read; a page that goes on is no look into the past."""
    return "read" if at is None or at == rt.base_at else "history_read"


def _built_in_role_allows(role: str, action: str, coll: int) -> bool:
    if role == "admin":
        return True
    if coll in ADMIN_ONLY_COLLECTIONS:
        return False
    return role == "server" or (role == "server-readonly" and action in READ_ACTIONS)


def _collection_grant(rt: Runtime, action: str, coll: int) -> Grant:
    role = rt.context.role
    if role:
        return ALLOW_ALL if _built_in_role_allows(role, action, coll) else DENY_ALL
    system = SYSTEM_NAMES.get(coll)  # type: ignore[call-overload]
    if system is not None:
        return _cached_grant(rt, action, (str(system), None), coll)
    definition = rt.schema.collections.get(coll)
    if definition is None:
        return DENY_ALL
    return _cached_grant(rt, action, (definition.name, definition.alias), coll)


def _cached_grant(rt: Runtime, action: str, names: tuple[str, str | None], number: int) -> Grant:
    """Return what the caller's roles say together; found once a query."""
    key = (rt.context.roles, action, number)
    found = rt.grants.get(key)
    if found is None:
        found = rt.grants[key] = _find_grant(rt, action, names)
    return found


def _find_grant(rt: Runtime, action: str, names: tuple[str, str | None]) -> Grant:
    always, predicates = False, []
    for role in rt.context.roles:
        rt.charge(1)
        for privilege in as_object_list(rt.schema.roles.get(role, {}).get("privileges")):
            if privilege.get("resource") not in names or privilege.get("resource") is None:
                continue
            actions = privilege.get("actions")
            allowed = actions.get(action) if isinstance(actions, dict) else None
            if allowed is True:
                always = True
            elif isinstance(allowed, str):
                predicates.append(rt.compiler.function(allowed, f"*{action}*"))
    return Grant(always, tuple(predicates))


def as_object_list(value: Any) -> list[dict[str, Any]]:
    """Return what a role's definition has as one object or an array of them."""
    items = value if isinstance(value, list) else [value]
    return [item for item in items if isinstance(item, dict)]


def _owner_may(context: Context, action: str, document: Document) -> bool:
    """Return whether an identity may do this to its own credential or tokens, roles or not."""
    if context.identity is None:
        return False
    allowed = action in _OWNER_ACTIONS.get(document.coll, ())
    return allowed and document.data.get("document") == context.identity


# ---------------------------------------------------------------- predicates


def _grant_allows(rt: Runtime, grant: Grant, args: Sequence[Any]) -> bool:
    if grant.always:
        return True
    return any(predicate_holds(rt, code, args) for code in grant.predicates)


def predicate_holds(rt: Runtime, code: LambdaCode, args: Sequence[Any]) -> bool:
    """Return whether a predicate gives true, evaluated as schema.md §6 says."""
    if len(args) != code.parameters and (not code.variadic or len(args) < code.parameters):
        return False
    saved = rt.context, rt.effect_limit, rt.effect_scope, rt.at, rt.base_at, rt.hints
    rt.context = msgspec.structs.replace(rt.context, role="server", roles=())
    rt.effect_limit, rt.effect_scope = min(rt.effect_limit, READ), "predicates"
    rt.at = rt.base_at = rt.hints = None
    logged = len(rt.log)
    try:
        return rt.call(Lambda(code, []), args) is True
    except QueryError:
        return False
    finally:
        rt.context, rt.effect_limit, rt.effect_scope, rt.at, rt.base_at, rt.hints = saved
        del rt.log[logged:]
