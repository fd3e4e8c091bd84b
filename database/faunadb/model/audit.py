"""The audit record that a transaction carries in its log entry if it changes the catalog.

Invariants: a record holds only names and IDs. It never holds a secret, a hash of one, the text of a
query or the `data` of a definition.
"""

from typing import Literal

import msgspec

Account = Literal["changes", "logins", "exports", "revocations"]
LINE_OVERHEAD_BYTES = 256  # the time, the member's name, the ID and the names of the fields


class Actor(msgspec.Struct, frozen=True, omit_defaults=True):
    """The authenticated caller. `type` is "root", "key", "token", "jwt" or "certificate"."""

    type: str
    id: str = ""  # of the key or token
    role: str = ""  # of the key
    scope: str = ""  # the role or document that a scoped secret requested
    identity: str = ""  # the token's document, as "Collection/ID"
    issuer: str = ""
    subject: str = ""
    name: str = ""  # of the certificate
    serial: str = ""


class Change(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """The net change of one definition or secret. Fields that do not apply are empty."""

    action: str  # for example "role.update"
    name: str  # for a key, token or credential, its ID
    previous_name: str = ""
    fields: tuple[str, ...] = ()  # the top-level fields that an update changed
    role: str = ""  # of a key or function
    key_database: str = ""  # the child database that a key grants access to
    identity: str = ""  # the document of a token or credential, as "Collection/ID"
    is_revocation: bool = False  # it only takes access away; not written to the log


class AuditRecord(msgspec.Struct, frozen=True):
    """The changes in the database with the path `database`, requested from the IP `source`.

    A summary has no `changes`, but their number for each action in `counts`.
    """

    actor: Actor
    source: str
    database: str
    changes: tuple[Change, ...]
    counts: dict[str, int] = {}


class AuditCharge(msgspec.Struct, frozen=True, array_like=True):
    """The bytes that a request writes to the audit log, and the budget that pays for them.

    `database` is the path of a top-level database. For revocations, `summary` is the encoded
    `AuditRecord` that replaces theirs if the budget is used up.
    """

    database: str
    account: Account
    size_bytes: int
    summary: bytes = b""


class Denial(msgspec.Struct, frozen=True):
    """An audited action, such as "key.create", that was refused for lack of a privilege."""

    attempted: str
    database: str
    actor: Actor


def top_level(path: str) -> str:
    """Return the path of the top-level database that contains the database at `path`.

    >>> top_level("/shop/eu/orders"), top_level("/")
    ('/shop', '/')
    """
    return "/" + path[1:].partition("/")[0]
