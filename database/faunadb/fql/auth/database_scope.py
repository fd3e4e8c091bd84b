"""In which database does a request act? Decided here only, from its secret and a path.

    root secret   the root, then down the path
    key           the database it was made in, or the child it was made for; an admin key then
                  down the path
    token         the database it was made in; a path opens nothing
    JWT           the database that it is for; a path opens nothing

All that is read for this is in the query's snapshot and read set (SAFETY 3): a database that is
renamed, deleted or made anew is so for the very next request, on every member.

Trap: a secret is proven before anything else is looked at, so that nobody who has none learns
from an answer, or from how long it took, which databases there are.
"""

import hmac
from collections.abc import Sequence
from typing import TypeVar

import msgspec

from faunadb.errors import Unauthorized
from faunadb.fql.auth.access_providers import authenticate_jwt
from faunadb.fql.auth.credentials import SecretClaim
from faunadb.fql.runtime.state import Context
from faunadb.fql.runtime.view import View
from faunadb.model.schema import Document, SystemCollection

DATABASE_DEPTH_MAX = 10  # each level costs every request below it two look-ups
V = TypeVar("V", bound=View)


def select_database(
    view: V, claim: SecretClaim | None, path: Sequence[str]
) -> tuple[V, Document | None]:
    """Return the database to act in, seen as `view` sees the root, and the proven key or token.

    For a JWT it is the access provider. No claim is the root secret. Raises `Unauthorized`.
    """
    if claim is None:
        return _descend(view, path), None
    if claim.kind == "jwt":
        found = authenticate_jwt(view, claim)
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
    """Return `context` with the settings of the databases on the way (schema.md §8).

    The nearest that says anything counts.
    """
    settings = {
        setting: definition.data[setting]
        for definition in ancestors
        for setting in ("typechecked", "protected")
        if definition.data.get(setting) is not None
    }
    return msgspec.structs.replace(context, **settings)


def unauthorized() -> Unauthorized:
    return Unauthorized("Access token required")


def _verify_secret(view: View, claim: SecretClaim) -> Document:
    coll = SystemCollection.KEY if claim.kind == "key" else SystemCollection.TOKEN
    document = view.secret(claim.database, coll, claim.id)
    stored = None if document is None else document.data.get("secret_hash")
    if not isinstance(stored, bytes) or not hmac.compare_digest(stored, claim.digest):
        raise unauthorized()
    assert document is not None
    return document


def _descend(view: V, path: Sequence[str]) -> V:
    for name in path:
        child_view = view.child(name)
        if child_view is None:
            raise unauthorized()
        view = child_view
    return view
