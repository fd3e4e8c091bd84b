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
from faunadb.fql.auth.access_providers import vouched
from faunadb.fql.auth.credentials import Claim
from faunadb.fql.runtime.state import Context
from faunadb.fql.runtime.view import View
from faunadb.model.schema import Document, SystemCollection

DATABASES_DEEP_MAX = 10  # each level costs every request below it two look-ups
V = TypeVar("V", bound=View)


def enter(view: V, claim: Claim | None, path: Sequence[str]) -> tuple[V, Document | None]:
    """Return the database to act in, seen as `view` sees the root, and the proven key or token.

    For a JWT it is the access provider. No claim is the root secret. Raises `Unauthorized`.
    """
    if claim is None:
        return _down(view, path), None
    if claim.kind == "jwt":
        found = vouched(view, claim)
        if found is None or path:
            raise refused()
        return found
    secret = _proven(view, claim)
    here = view.database(claim.database)
    if here is None:
        raise refused()
    child = secret.data.get("database")
    if isinstance(child, str):
        here = _down(here, (child,))
    if path and secret.data.get("role") != "admin":
        raise refused()
    return _down(here, path), secret


def settled(context: Context, above: Sequence[Document]) -> Context:
    """Return `context` with the settings of the databases on the way (schema.md §8).

    The nearest that says anything counts.
    """
    said = {
        setting: definition.data[setting]
        for definition in above
        for setting in ("typechecked", "protected")
        if definition.data.get(setting) is not None
    }
    return msgspec.structs.replace(context, **said)


def refused() -> Unauthorized:
    return Unauthorized("Access token required")


def _proven(view: View, claim: Claim) -> Document:
    coll = SystemCollection.KEY if claim.kind == "key" else SystemCollection.TOKEN
    document = view.secret(claim.database, coll, claim.id)
    stored = None if document is None else document.data.get("secret_hash")
    if not isinstance(stored, bytes) or not hmac.compare_digest(stored, claim.digest):
        raise refused()
    assert document is not None
    return document


def _down(view: V, path: Sequence[str]) -> V:
    for name in path:
        below = view.child(name)
        if below is None:
            raise refused()
        view = below
    return view
