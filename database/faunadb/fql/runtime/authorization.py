"""Authorization checks for built-in roles and for user-defined roles with predicates.

A caller has either one built-in role or, if `Context.role` is "", the user-defined roles in
`Context.roles`. An action is allowed if any role allows it. Regardless of its roles, an identity
may read its own credential, and read and delete all of its own tokens.

Every version that a query sees passes through `may_read`, which judges exactly that version. A scan
asks `may_read_all` first, which gives the same answer once if it cannot depend on the version.
Writes check `require_privilege` first, and `authorize` once the predicate's arguments are known.
Event streams and feeds check `may_list` when the source is created and opened. They check
`may_read` on the document before and after each event, using a `Runtime` at the time of that event.
A cursor or an event source fixes a time in the past. A version of that time needs the `read`
privilege both now and then (`Runtime.past`), so that a later grant does not reveal it.
See safety rules 31 and 32 in `docs/internals/safety.md`.

A predicate runs read-only with the `server` role and may call functions. It sees the caller's
identity and token. Any result other than true, including an error, denies the action. The
predicates of a query share their work, and can grant a whole lookup (`optimizer/predicates.py`).

Note: predicates consume the query's steps. Running out raises `OverBudget` and is not a denial.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.runtime.budget import READ_STEPS
from faunadb.fql.runtime.chosen_times import require_call_time, with_call_time
from faunadb.fql.runtime.context import SERVER_ROLES, Context, Privileges, ReadTime, RoleCall
from faunadb.fql.runtime.errors import permission_denied
from faunadb.fql.runtime.passed_documents import passing_context
from faunadb.fql.runtime.state import READ, Past, Runtime
from faunadb.fql.runtime.values import (
    BoundMethod,
    Doc,
    EventSource,
    Lambda,
    LambdaCode,
    SetValue,
    UserFunction,
)
from faunadb.fql.runtime.view import Document, View
from faunadb.model.schema import USER_COLLECTION_MIN, FunctionDefinition, Schema, SystemCollection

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
_PAST_EPOCH = -2  # No query has it, so none uses a version that `Past.runtime` cached on a `Doc`.


class Grant(msgspec.Struct, frozen=True):
    """The combined privilege of a caller's roles for one action on one resource."""

    always: bool
    predicates: tuple[LambdaCode, ...]

    @property
    def never(self) -> bool:
        return not self.always and not self.predicates


DENY_ALL = Grant(always=False, predicates=())
ALLOW_ALL = Grant(always=True, predicates=())


def as_role(context: Context, role: str, call: RoleCall | None = None) -> Context:
    """Return a child of `context` whose roles are replaced by the role of stored code."""
    call = call or context.call
    if role in BUILT_IN_ROLES:
        return context.child(role=role, roles=(), function_role=role, capped=False, call=call)
    return context.child(role="", roles=(role,), function_role=role, capped=False, call=call)


def may_read(rt: Runtime, doc: Doc, document: Document, at: int | None) -> bool:
    """Return whether the current context may read `document`, the version of `doc` at `at`.

    A past version must also be readable for the context that chose the time. Otherwise a caller
    without `history_read` could read history by calling a function with a role inside `at()`.
    """
    context = rt.context
    if context.role in SERVER_ROLES and document.coll >= USER_COLLECTION_MIN:
        allowed = True
    elif (grant := current_read_grant(rt, context, document.coll, at)) is not None:
        allowed = grant.always or _passes(rt, grant, doc, document, at, is_past=False)
    else:
        allowed = _may_read_version(rt, doc, document, at)
    if not allowed:
        return False
    if at is None and rt.past_snapshot is None and context.called_at is None:
        return True
    chooser = _time_chooser(rt, at)
    return chooser is None or rt.run_as(chooser, _may_read_version, rt, doc, document, at)


def _time_chooser(rt: Runtime, at: int | None) -> Context | None:
    """Return another context that chose the time of a read or of the current call, or None."""
    past = at if type(at) is ReadTime else rt.past_snapshot
    called_at = None if rt.in_predicate else rt.context.called_at
    if called_at is not None and (past is None or past.author.called_at is called_at):
        past = called_at  # An `at` within the call does not lift the limits of its caller.
    return None if past is None or past.author is rt.context else rt.context_for(past.author)


def passed_by(rt: Runtime, coll: int, author: Context | None) -> Context | None:
    """Return the caller that must also be able to read a document of `author`, or None."""
    if author is None or author is rt.context:
        return None
    return passing_context(rt, author, _resource_names(rt, coll))


def current_read_grant(rt: Runtime, reader: Context, coll: int, at: int | None) -> Grant | None:
    """Return the only privilege that `reader` needs for a current version in a user collection.

    Returns None for any other read, which can need the privileges of other times and contexts.
    """
    if at is not None or rt.past or rt.past_snapshot is not None or coll < USER_COLLECTION_MIN:
        return None
    if reader.called_at is not None:
        return None
    if reader.role:
        return ALLOW_ALL if reader.role in SERVER_ROLES else DENY_ALL
    known = rt.grants.get((reader.roles, "read", coll))
    return known or rt.run_as(reader, _collection_grant, rt, "read", coll)


def is_granted(
    rt: Runtime, reader: Context, coll: int, at: int | None, fields: Callable[[LambdaCode], Any]
) -> bool:
    """Return whether some fields prove that `reader` may read each version at `at` that has them.

    `fields` returns the `value_of` for a predicate (`SharedPredicateWork.decide`), or None. At the
    snapshot of a cursor, the proof needs both the present privileges and those of that time. There
    is none for any other past time, or after a change of the schema, which may migrate fields.
    """

    def allows(runtime: Runtime) -> bool:
        grant = _collection_grant(runtime, "read", coll)
        cache = runtime.predicates
        for code in grant.predicates:
            value_of = fields(code)
            if value_of and cache and cache.decide(runtime, code, coll, None, value_of):
                return True
        return grant.always

    if rt.redefined or rt.effect_limit < READ or rt.computing:
        return False
    if coll < USER_COLLECTION_MIN or rt.past_snapshot is not None or reader.called_at is not None:
        return False
    if type(at) is ReadTime or at != rt.base_at:
        return False
    if rt.past is None:
        return rt.run_as(reader, allows, rt)
    if at is None or rt.past.runtime.schema is not rt.schema:
        return False
    return rt.run_as(reader, allows, rt) and rt.run_as(reader, _in_past, rt, allows)


def may_read_all(rt: Runtime, coll: int, at: int | None) -> bool:
    """Return whether `may_read` allows every version of a collection at `at`, with no predicate."""
    if type(at) is ReadTime:
        require_call_time(rt, at)
    if not _collection_grant(rt, _read_action(rt, at), coll).always:
        return False
    if _needs_past_privilege(rt, at) and not _in_past(rt, _collection_grant, "read", coll).always:
        return False
    if (chooser := _time_chooser(rt, at)) is None:
        return True
    return rt.run_as(chooser, _collection_grant, rt, _read_action(rt, at), coll).always


def _may_read_version(rt: Runtime, doc: Doc, document: Document, at: int | None) -> bool:
    """Apply the roles of the current context."""
    context = rt.context
    if doc.extra is not None and document.ts is None:
        return True  # This query generated the secret.
    if context.role:
        return _built_in_role_allows(context.role, "read", document.coll)
    action = _read_action(rt, at)
    grant = _collection_grant(rt, action, document.coll)
    is_past = rt.past is not None and _needs_past_privilege(rt, at)
    if (grant.always and not is_past) or _owner_may(context, action, document):
        return True
    return _passes(rt, grant, doc, document, at, is_past=is_past)


def _passes(
    rt: Runtime, grant: Grant, doc: Doc, document: Document, at: int | None, *, is_past: bool
) -> bool:
    """Apply `grant`, and the earlier privileges if `is_past`. The decision is cached on `doc`."""
    if grant.never:
        return False
    context = rt.context
    cached = doc.read_decision
    if cached is not None and cached[0] is context.roles and cached[1] is document:
        return cached[2]
    version = predicate_document(rt, doc, document)
    if at is not None and at != rt.base_at:
        version.at = version.version_at = int(at)  # Its references are followed at the same time.
    allowed = _allows_version(rt, grant, version)
    if allowed and is_past:
        allowed = _was_readable(rt, doc, document, at)
    doc.read_decision = (context.roles, document, allowed)
    return allowed


def may_know_missing(rt: Runtime, doc: Doc, at: int | None) -> bool:
    """Return whether to report `doc`, which is missing or unreadable, as not found.

    Read predicates run on a missing document even if `doc` exists, so that the result does not
    reveal whether it does. Most of them fail on it, which denies access.
    """
    missing = Doc(doc.coll, doc.id if doc.name is None else -1, name=doc.name, cause="not found")
    return _grant_allows(rt, _collection_grant(rt, _read_action(rt, at), doc.coll), (missing,))


def may_list(rt: Runtime, coll: int) -> bool:
    """Return whether the caller may use the indexes and event sources of a collection.

    This requires the `read` privilege, even inside `at()`. Each document that is found must still
    pass `may_read`.
    """
    return not _collection_grant(rt, "read", coll).never


def may_list_history(rt: Runtime, coll: int) -> bool:
    """Return whether the caller may read some past versions in a collection."""
    return not _collection_grant(rt, "history_read", coll).never


def read_grant(rt: Runtime, coll: int, at: int | None) -> Grant:
    """Return the privilege that each version of a user collection at the time `at` needs."""
    return _collection_grant(rt, _read_action(rt, at), coll)


def may_read_any(rt: Runtime, coll: int, at: int | None) -> bool:
    """Return whether a scan of a collection at the time `at` could yield a readable document."""
    if coll in (SystemCollection.TOKEN, SystemCollection.CREDENTIAL) and rt.context.identity:
        return True
    return not _collection_grant(rt, _read_action(rt, at), coll).never


def require_privilege(rt: Runtime, action: str, coll: int) -> None:
    """Raise `permission_denied` unless a role grants `action`, with or without a predicate."""
    grant = _collection_grant(rt, action, coll)
    if grant.always or grant.predicates:
        return
    if action == "create_with_id" and not _collection_grant(rt, "history_write", coll).never:
        return  # `history_write` also allows choosing a document's ID.
    if action != "delete" or coll != SystemCollection.TOKEN or rt.context.identity is None:
        raise _write_denied(action, coll)


def authorize(rt: Runtime, action: str, coll: int, args: Callable[[], Sequence[Any]]) -> None:
    """Raise `permission_denied` unless `is_authorized` allows the action."""
    if not is_authorized(rt, action, coll, args):
        raise _write_denied(action, coll)


def _write_denied(action: str, coll: int) -> QueryError:
    error = permission_denied()
    needed = "create_with_id" if action == "history_write" else action
    error.hints = (f"This needs the `{needed}` privilege, which no role grants for the document.",)
    error.denied = action, coll
    return error


def is_authorized(rt: Runtime, action: str, coll: int, args: Callable[[], Sequence[Any]]) -> bool:
    """Return whether the caller may perform `action` on a specific document.

    `args` returns the predicate's arguments: the document, or the old and the new document for a
    `write`. It is not called if the privilege is unconditional.
    """
    grant = _collection_grant(rt, action, coll)
    if grant.always:
        return True
    arguments = args()
    document = arguments[0].version
    is_owner = document is not None and _owner_may(rt.context, action, document)
    return is_owner or _grant_allows(rt, grant, arguments)


def may_call(rt: Runtime, function: FunctionDefinition, args: Sequence[Any]) -> bool:
    """Return whether the caller may call a user-defined function with `args`."""
    if rt.context.role:
        return rt.context.role in ("admin", "server")
    key = (rt.context.roles, "call", -function.id)
    grant = rt.grants.get(key)
    if grant is None:
        grant = rt.grants[key] = _find_grant(rt, "call", (function.name, function.alias))
    return grant.always or rt.run_as(with_call_time(rt, rt.context), _grant_allows, rt, grant, args)


def may_ever_write(context: Context, schema: Schema) -> bool:
    """Return whether the caller has any privilege that can lead to a write, including `call`.

    An identity's right to delete its own tokens does not count.
    """
    if context.role:
        return context.role in ("admin", "server")
    return any(
        allowed and action not in READ_ACTIONS and action != "unrestricted_read"
        for role in context.roles
        for privileges in schema.privileges(role).values()
        for actions in privileges
        for action, allowed in actions.items()
    )


def predicate_document(rt: Runtime, doc: Doc, document: Document) -> Doc:
    """Return a `Doc` with the content `document`, which need not be stored, for a predicate."""
    found = Doc(doc.coll, doc.id, name=doc.name)
    found.version, found.epoch = document, rt.epoch
    return found


# ---------------------------------------------------------------- earlier privileges


def past_of(rt: Runtime, then: View, privileges: Privileges, present: View) -> Past:
    """Return the value of `rt.past` for a caller that had `privileges` in the view `then`."""
    runtime = Runtime(then, rt.caller, rt.compiler, steps_left=0, epoch=_PAST_EPOCH)
    runtime.predicates = rt.predicates and type(rt.predicates)()
    return Past(privileges, runtime, present)


def snapshot_privileges(rt: Runtime) -> Privileges:
    """Return the caller's privileges at the time that is being read, for a cursor to record."""
    if rt.past_snapshot is not None:
        return Privileges()  # They are unknown. The caller reads this time with `history_read`.
    if rt.past is not None:
        return rt.past.privileges
    return Privileges(rt.caller.roles, rt.caller.token, rt.caller.payload)


def could_call_in_past(rt: Runtime, function: FunctionDefinition, args: Sequence[Any]) -> bool:
    """Return whether the same function existed at `rt.past`, and the caller could make this call.

    Arguments that may contain code are never passed to a predicate of that time.
    """
    assert rt.past is not None
    if rt.past.runtime.schema.functions.get(function.id) != function:
        return False
    if not rt.past.privileges.has_claims_of(rt.caller):
        return False  # The function may decide by `Query.token()`.
    if rt.context.role:
        return True
    grant = _in_past(rt, _find_grant, "call", (function.name, function.alias))
    return grant.always or (_is_data(rt, args) and _in_past(rt, _grant_allows, grant, args))


def as_on_first_page[T](rt: Runtime, at: int | None, function: Callable[..., T], *args: Any) -> T:
    """Call `function` with the runtime of `rt.past` if `at` is its time, or else with `rt`."""
    if rt.past is None or rt.past_snapshot is not None or at != rt.past.runtime.view.snapshot_ts:
        return function(rt, *args)
    return _in_past(rt, function, *args)


def _is_data(rt: Runtime, values: Iterable[Any]) -> bool:
    for value in values:
        rt.charge(1)
        if isinstance(value, Lambda | UserFunction | BoundMethod | SetValue | EventSource):
            return False
        items = value.values() if type(value) is dict else value if type(value) is list else ()
        if items and not _is_data(rt, items):
            return False
    return True


def _needs_past_privilege(rt: Runtime, at: int | None) -> bool:
    """Return whether a read at `at` uses `read` with user-defined roles for an earlier time."""
    if rt.past is None or rt.context.role or _read_action(rt, at) != "read":
        return False
    return at is not None or rt.view is not rt.past.present


def _was_readable(rt: Runtime, doc: Doc, document: Document, at: int | None) -> bool:
    """Return whether a version of the time `rt.past` reveals nothing that a later grant hides.

    That is so if the caller could read it then, has `history_read` for it, or gets it on a page
    while it is still the current version.
    """
    assert rt.past is not None
    if _in_past(rt, _could_read, doc, document, rt.schema):
        return True
    history = _collection_grant(rt, "history_read", document.coll)
    version = predicate_document(rt, doc, document)
    version.at = version.version_at = at
    if _allows_version(rt, history, version):
        return True
    if at is None:
        return False
    rt.charge(READ_STEPS)
    current = rt.past.present.get(document.coll, document.id)
    rt.charge_bytes_read()
    return current is not None and current.ts == document.ts


def _could_read(then: Runtime, doc: Doc, document: Document, current: Schema) -> bool:
    grant = _collection_grant(then, "read", document.coll)
    if not grant.predicates:
        return grant.always
    if then.schema is not current:  # Its predicate expects the fields from before any migration.
        then.charge(READ_STEPS)
        document = then.view.get(document.coll, document.id) or document
        then.charge_bytes_read()
    return _allows_version(then, grant, predicate_document(then, doc, document))


def _in_past[T](rt: Runtime, function: Callable[..., T], *args: Any) -> T:
    """Call `function` with the runtime of `rt.past`, as the current context was at that time."""
    assert rt.past is not None
    (roles, token, payload), then, context = rt.past.privileges, rt.past.runtime, rt.context
    if context.function_role:
        roles = context.roles
    then.context = context.child(roles=roles, token=token, payload=payload)
    then.steps_left = rt.steps_left
    then.depth = rt.depth
    try:
        return function(then, *args)
    finally:
        rt.steps_left = then.steps_left


# ---------------------------------------------------------------- grants


def _read_action(rt: Runtime, at: int | None) -> str:
    """Return the action that a read at `at` needs. Resuming a cursor is not a history read."""
    is_current = (at is None or at == rt.base_at) and rt.past_snapshot is None
    return "read" if is_current else "history_read"


def _built_in_role_allows(role: str, action: str, coll: int) -> bool:
    if role == "admin":
        return True
    if coll in ADMIN_ONLY_COLLECTIONS:
        return False
    return role == "server" or (role == "server-readonly" and action in READ_ACTIONS)


def _collection_grant(rt: Runtime, action: str, coll: int) -> Grant:
    """Return the combined grant of the current roles, which is computed once per query."""
    context = rt.context
    if context.role:
        return ALLOW_ALL if _built_in_role_allows(context.role, action, coll) else DENY_ALL
    if context.capped and coll in ADMIN_ONLY_COLLECTIONS:
        return DENY_ALL
    key = (context.roles, action, coll)
    grant: Grant | None = rt.grants.get(key)
    if grant is None:
        grant = rt.grants[key] = _find_grant(rt, action, _resource_names(rt, coll))
    return grant


def _resource_names(rt: Runtime, coll: int) -> tuple[str | None, ...]:
    definition = rt.schema.collections.get(coll)
    if definition is None:
        return (SYSTEM_NAMES.get(coll),)  # type: ignore[call-overload]
    return definition.name, definition.alias


def _find_grant(rt: Runtime, action: str, names: tuple[str | None, ...]) -> Grant:
    """Combine the privileges of the current roles for a resource that has any of `names`."""
    predicates = []
    for role in rt.context.roles:
        privileges = rt.schema.privileges(role)
        rt.charge(1 + len(privileges) // 16)
        for name in names:
            for actions in privileges.get(name or "", ()):
                allowed = actions.get(action)
                if allowed is True:
                    return ALLOW_ALL
                if isinstance(allowed, str):
                    predicates.append(allowed)
    source = f"*{action}*"
    codes = [rt.compiler.function(text, source) for text in predicates]
    return Grant(always=False, predicates=tuple(codes))


def as_object_list(value: Any) -> list[dict[str, Any]]:
    """Return the objects of a role field that holds either one object or an array of them."""
    items = value if isinstance(value, list) else [value]
    return [item for item in items if isinstance(item, dict)]


def _owner_may(context: Context, action: str, document: Document) -> bool:
    """Return whether `document` is the identity's own secret and its owner may do `action`."""
    if context.identity is None:
        return False
    allowed = action in _OWNER_ACTIONS.get(document.coll, ())
    return allowed and document.data.get("document") == context.identity


# ---------------------------------------------------------------- predicates


def _grant_allows(rt: Runtime, grant: Grant, args: Sequence[Any]) -> bool:
    if grant.always:
        return True
    return any(predicate_holds(rt, code, args) for code in grant.predicates)


def _allows_version(rt: Runtime, grant: Grant, doc: Doc) -> bool:
    """Apply a read privilege to a `predicate_document`, reusing the decisions on similar ones."""
    cache = rt.predicates
    version = doc.version
    assert version is not None
    for code in grant.predicates:
        if cache.allows(rt, code, doc, version) if cache else predicate_holds(rt, code, (doc,)):
            return True
    return grant.always


def predicate_holds(rt: Runtime, code: LambdaCode, args: Sequence[Any]) -> bool:
    """Return whether a role predicate returns true.

    A query error or the wrong number of parameters counts as false.
    """
    if len(args) != code.parameters and (not code.variadic or len(args) < code.parameters):
        return False
    if is_batched := rt.is_batched:
        rt.is_batched = None  # A repetition of the caller's read would reveal a hidden document.
    try:
        return as_predicate(rt, rt.call, Lambda(code, []), args) is True
    except QueryError:
        return False
    finally:
        rt.is_batched = is_batched


def as_predicate[T](rt: Runtime, function: Callable[..., T], *args: Any) -> T:
    """Call `function` read-only with the `server` role on the current snapshot, without a log."""
    saved = rt.context, rt.effect_limit, rt.effect_scope, rt.at, rt.base_at, rt.hints
    outer = rt.past_snapshot, rt.in_predicate
    rt.past_snapshot = None
    rt.in_predicate = True
    rt.context = as_role(rt.context, "server")
    rt.effect_limit = min(rt.effect_limit, READ)
    rt.effect_scope = "predicates"
    rt.at = rt.base_at = rt.hints = None
    logged = len(rt.log)
    try:
        return function(*args)
    finally:
        rt.context, rt.effect_limit, rt.effect_scope, rt.at, rt.base_at, rt.hints = saved
        rt.past_snapshot, rt.in_predicate = outer
        del rt.log[logged:]
