"""The lifetime of tokens and credentials, which ends with that of their identity document.

Deleting a document deletes its secrets. A document can also expire or be dropped with its
collection, which leaves them stored. Two further rules cover those cases: a secret is valid only
while its document exists, and creating a document with a chosen ID deletes the secrets of any
earlier document with that ID.
"""

from itertools import islice

from faunadb.fql.runtime.budget import WRITE_STEPS
from faunadb.fql.runtime.state import Runtime
from faunadb.model.schema import CREDENTIALS, TOKENS
from faunadb.model.values import Ref, Value

# The tokens that are deleted with a document. The limit keeps an identity from making itself
# undeletable by logging in until the transaction would be too large.
TOKENS_DELETED_MAX = 10_000


def identity_exists(rt: Runtime, identity: Value) -> bool:
    """Return whether the document that a token or credential refers to exists."""
    assert isinstance(identity, Ref), "a secret always refers to an identity document"
    if identity.coll not in rt.schema.collections:
        return False
    return rt.view.get(identity.coll, identity.id) is not None


def has_secrets(rt: Runtime) -> bool:
    """Return whether the database had any token or credential when the query first asked."""
    if rt.has_secrets is None:
        rt.has_secrets = not (rt.view.is_empty(TOKENS.id) and rt.view.is_empty(CREDENTIALS.id))
    return rt.has_secrets


def delete_secrets(rt: Runtime, identity: Ref, *, is_new: bool, is_imported: bool = False) -> bool:
    """Delete the tokens and the credential of a document, regardless of the caller's privileges.

    `is_new` means that the document is being created. It keeps the secrets that this query has
    already created for it. `is_imported` also keeps a credential that was imported before it,
    and the result is whether there was one.
    """
    view = rt.view
    if not has_secrets(rt) and not rt.redefined:
        return False
    has_kept = False
    for secrets in (TOKENS, CREDENTIALS):
        (index,) = secrets.indexes
        entries = view.scan_index(index, secrets.id, [identity])
        found = []
        for entry in islice(entries, None if is_new else TOKENS_DELETED_MAX):
            rt.charge(WRITE_STEPS)
            if not is_new or entry.ts is not None:
                found.append(entry.id)
        for secret_id in found:
            secret = view.get(secrets.id, secret_id) if is_imported else None
            if secret is None or secret.original_ts is None:
                view.catalog.delete_definition(secrets.id, secret_id)
            else:
                has_kept = True
    return has_kept
