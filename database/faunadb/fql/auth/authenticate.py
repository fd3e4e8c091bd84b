"""Resolution of a verified secret and its scope to the identity and roles of a `Context`.

`database_scope` has already verified the secret and selected the database. Roles and memberships
are read from the query's own snapshot, as the secret is. A key therefore works on every member as
soon as its creation is acknowledged, and stops working as soon as its deletion is. These reads
belong to the query's read set (safety rule 3 in `docs/internals/safety.md`).

    root secret, admin key   Accepts any scope: a built-in role, @role/Name or @doc/Coll/ID.
    server key               Accepts only the scope @doc/Coll/ID.
    other keys               Accept no scope.
    token                    Acts as its document, with every role whose membership matches.
                             A scope is ignored.
    JWT                      Has no document. Gets the provider's roles whose predicates accept
                             the payload.

Note: a token is valid only while its identity document exists. An identity without roles is still
authenticated, but has only the baseline privileges.
"""

import msgspec

from faunadb.errors import Unauthorized
from faunadb.fql.auth.access_providers import find_provider
from faunadb.fql.auth.database_scope import unauthorized
from faunadb.fql.runtime.authorization import (
    BUILT_IN_ROLES,
    as_object_list,
    predicate_document,
    predicate_holds,
)
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.state import READ, Compiler, Runtime
from faunadb.fql.runtime.values import Doc
from faunadb.fql.runtime.view import View
from faunadb.model.schema import CollectionDefinition, Document, Schema, SystemCollection
from faunadb.model.values import Ref
from faunadb.unicode import masked

DOCUMENT_SCOPES = ("@doc/", "collections/")


def authenticate(
    view: View, base: Context, compiler: Compiler, secret: Document | None, scope: str, steps: int
) -> Context:
    """Return `base` with the identity and roles that `secret` grants under `scope`.

    `secret` is a key, a token, None for the root secret, or the access provider of the JWT whose
    payload is in `base`. An empty `scope` means none. Raises `Unauthorized`, or `OverBudget` if the
    work exceeds `steps`.
    """
    is_admin = secret is None or (
        secret.coll == SystemCollection.KEY and secret.data.get("role") == "admin"
    )
    is_run_as = is_admin and scope.startswith(("@role/", *DOCUMENT_SCOPES))
    context = msgspec.structs.replace(base, role="server", roles=(), is_run_as=is_run_as)
    rt = Runtime(view, context, compiler, steps_left=steps)
    rt.effect_limit = READ
    rt.effect_scope = "authentication"
    if secret is None:
        return _scope_context(rt, scope or "admin")
    if secret.coll == SystemCollection.TOKEN:
        owner = secret.data.get("document")
        assert isinstance(owner, Ref), "a token always refers to an identity document"
        return _identity_context(rt, owner, secret.id)
    if secret.coll == SystemCollection.ACCESS_PROVIDER:
        return _jwt_context(rt, secret)
    role = str(secret.data.get("role"))
    if not scope:
        return _role_context(rt, role)
    if role == "admin" or (role == "server" and scope.startswith(DOCUMENT_SCOPES)):
        return _scope_context(rt, scope)
    raise unauthorized()


def roles_in(rt: Runtime) -> tuple[str, ...]:
    """Return the roles that the identity or the JWT of `rt.context` has in the view of `rt`."""
    identity = rt.context.identity
    payload = rt.context.payload
    try:
        if identity is not None:
            return _member_roles(rt, identity)
        provider = None if payload is None else find_provider(rt.view, payload["iss"])
        return () if provider is None else _jwt_context(rt, provider).roles
    except Unauthorized:
        return ()


def _scope_context(rt: Runtime, scope: str) -> Context:
    kind, _, rest = scope.partition("/")
    if kind == "@role":
        if rest not in rt.schema.roles:
            raise unauthorized()
        return msgspec.structs.replace(rt.context, role="", roles=(rest,))
    if scope.startswith(DOCUMENT_SCOPES):
        return _identity_context(rt, _scope_document(rt, rest), None)
    return _role_context(rt, scope)


def _role_context(rt: Runtime, role: str) -> Context:
    if role in BUILT_IN_ROLES:
        return msgspec.structs.replace(rt.context, role=role)
    if role not in rt.schema.roles:
        raise unauthorized()
    return msgspec.structs.replace(rt.context, role="", roles=(role,))


def _scope_document(rt: Runtime, path: str) -> Ref:
    """Resolve `Coll/ID` to a reference. Raises `Unauthorized` unless the document exists."""
    name, _, text = path.partition("/")
    definition = rt.schema.names.get(name)
    if (
        not isinstance(definition, CollectionDefinition)
        or len(text) > 19
        or not masked(text).isdecimal()
    ):
        raise unauthorized()
    if rt.view.get(definition.id, int(text)) is None:
        raise unauthorized()
    return Ref(definition.id, int(text))


def _identity_context(rt: Runtime, owner: Ref, token: int | None) -> Context:
    rt.context = rt.caller = msgspec.structs.replace(rt.context, identity=owner, token=token)
    roles = _member_roles(rt, owner)
    return msgspec.structs.replace(rt.context, role="", roles=roles)


def _jwt_context(rt: Runtime, provider: Document) -> Context:
    """Return the context for a JWT. Unlike a token, a JWT that gets no role is rejected."""
    entries = provider.data.get("roles")
    roles = []
    for item in entries if isinstance(entries, list) else [entries]:
        rt.charge(1)
        role = item.get("role") if isinstance(item, dict) else item
        if role in rt.schema.roles and _provider_grants_role(rt, item):
            roles.append(str(role))
    if not roles:
        raise unauthorized()
    return msgspec.structs.replace(rt.context, role="", roles=tuple(roles))


def _provider_grants_role(rt: Runtime, entry: object) -> bool:
    """Return whether an entry of the provider's `roles` applies to the JWT's payload."""
    predicate = entry.get("predicate") if isinstance(entry, dict) else None
    if predicate is None:
        return True
    code = rt.compiler.function(str(predicate), "*predicate*")
    return predicate_holds(rt, code, (rt.context.payload,))


def _member_roles(rt: Runtime, owner: Ref) -> tuple[str, ...]:
    """Return the names of all roles that the document is a member of.

    Raises `Unauthorized` if the document does not exist.
    """
    definition = rt.schema.collections.get(owner.coll)
    document = None if definition is None else rt.view.get(owner.coll, owner.id)
    if definition is None or document is None:
        raise unauthorized()
    names = {definition.name, definition.alias} - {None}
    roles = []
    rt.charge(len(rt.schema.roles))
    for role, fields in sorted(rt.schema.roles.items()):
        for member in as_object_list(fields.get("membership")):
            if member.get("resource") in names and _membership_holds(
                rt, member.get("predicate"), document
            ):
                roles.append(role)
                break
    return tuple(roles)


def unconditional_roles(schema: Schema, coll: int) -> tuple[str, ...]:
    """Return the names of the roles that every document of a collection is a member of."""
    definition = schema.collections.get(coll)
    names = set() if definition is None else {definition.name, definition.alias} - {None}
    return tuple(
        role
        for role, fields in sorted(schema.roles.items())
        if any(
            member.get("resource") in names and member.get("predicate") is None
            for member in as_object_list(fields.get("membership"))
        )
    )


def _membership_holds(rt: Runtime, predicate: object, document: Document) -> bool:
    if predicate is None:
        return True
    if not isinstance(predicate, str):
        return False
    doc = predicate_document(rt, Doc(document.coll, document.id), document)
    return predicate_holds(rt, rt.compiler.function(predicate, "*membership*"), (doc,))
