"""Verification of a request's secret and selection of the database that the request acts in.

This is the only module that makes that choice. It depends on the secret and on an optional path of
child database names:

    root secret   Starts at the root database and follows the path.
    key           The database in which it was created, or the child that it was created for.
                  Only an admin key may follow a path from there.
    token         The database in which it was created. A path is rejected.
    JWT           The database that its audience names. A path is rejected.

All reads use the query's snapshot and belong to its read set (safety rule 3 in
`docs/internals/safety.md`). Renaming, deleting, recreating or disabling a database therefore
affects the very next request on every member. Only the root secret enters a disabled database.

Note: the secret is verified before any database is looked up. Otherwise the response or its timing
would reveal to an unauthenticated client which databases exist.
"""

import hmac
from collections.abc import Sequence

import msgspec

from faunadb.errors import Unauthorized
from faunadb.fql.auth.access_providers import authenticate_jwt
from faunadb.fql.auth.credentials import SecretClaim
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.view import View
from faunadb.model.limits import DISABLED, mode_on_path
from faunadb.model.schema import Document, SystemCollection

DATABASE_DEPTH_MAX = 10  # Each level adds two lookups to every request below it.


def select_database[V: View](
    view: V, claim: SecretClaim | None, path: Sequence[str], now_us: int = 0
) -> tuple[V, Document | None]:
    """Return the view of the request's database, and the verified key or token.

    `view` shows the root database. For a JWT the second value is the access provider. A `claim` of
    None stands for the root secret, and the second value is then None. Raises `Unauthorized`.
    `now_us` is passed to `authenticate_jwt`.
    """
    if claim is None:
        return _descend(view, path), None
    database, secret = _select_by_claim(view, claim, path, now_us)
    if mode_on_path(database.ancestors) == DISABLED:
        raise unauthorized()
    return database, secret


def _select_by_claim[V: View](
    view: V, claim: SecretClaim, path: Sequence[str], now_us: int
) -> tuple[V, Document]:
    if claim.kind == "jwt":
        found = authenticate_jwt(view, claim, now_us)
        if found is None or path:
            raise unauthorized()
        return found
    secret = _verify_secret(view, claim)
    database = view.database(claim.database)
    if database is None:
        raise unauthorized()
    child = secret.data.get("database")
    if isinstance(child, str):
        database = _descend(database, (child,))
    if path and secret.data.get("role") != "admin":
        raise unauthorized()
    return _descend(database, path), secret


def with_inherited_settings(context: Context, ancestors: Sequence[Document]) -> Context:
    """Return `context` with the `typechecked` and `protected` settings that the database inherits.

    `ancestors` holds the database definitions from the root down. The last one that has a setting
    determines its value. If none has it, the root database's value in `context` remains.
    """
    settings = {
        setting: definition.data[setting]
        for definition in ancestors
        for setting in ("typechecked", "protected")
        if definition.data.get(setting) is not None
    }
    return msgspec.structs.replace(context, **settings)


def unauthorized() -> Unauthorized:
    """Return the error for every failed authentication. It does not reveal the cause."""
    return Unauthorized("Access token required")


def _verify_secret(view: View, claim: SecretClaim) -> Document:
    coll = SystemCollection.KEY if claim.kind == "key" else SystemCollection.TOKEN
    document = view.secret(claim.database, coll, claim.id)
    stored = None if document is None else document.data.get("secret_hash")
    if not isinstance(stored, bytes) or not hmac.compare_digest(stored, claim.digest):
        raise unauthorized()
    assert document is not None
    if document.ttl is None and document.data.get("ttl") is not None:
        raise unauthorized()  # A stored `ttl` of `TransactionTime()` may lack its expiry.
    return document


def _descend[V: View](view: V, path: Sequence[str]) -> V:
    for name in path:
        child_view = view.child(name)
        if child_view is None:
            raise unauthorized()
        view = child_view
    return view
