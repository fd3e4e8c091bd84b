"""The IDENTITY file, which binds a data directory to a cluster, a member and an incarnation.

The atomic rename of this file is the only commit point of bootstrap, restore and disaster recovery.
The member's nonce is generated when the file is created and never changes. See safety rules 22 and
25 in docs/internals/safety.md.

Note: a directory that has data but no IDENTITY file is corrupt, not empty.
"""

from collections.abc import Callable

import msgspec

from faunadb.disk.marker_files import (
    decode_marker,
    encode_marker,
    read_small_file,
    replace_atomically,
)
from faunadb.errors import Corrupt, Malformed
from faunadb.ports import Files, Identity
from faunadb.raft.entries import MemberId

NAME = "IDENTITY"
# Without IDENTITY, this file marks an unfinished restore (see backup/restore.py).
RESTORING = "RESTORING"
MAGIC = b"FaunaIDN"
ID_BYTES = 16


class _IdentityFile(msgspec.Struct, frozen=True):
    identity: Identity
    created_us: int


def read_identity(files: Files) -> Identity | None:
    """Return the directory's identity, or None if it has no IDENTITY file. Raises `Corrupt`."""
    try:
        identity = decode_marker(MAGIC, _IdentityFile, read_small_file(files, NAME)).identity
    except FileNotFoundError:
        return None
    except Malformed as error:
        raise Corrupt("identity-file", f"{NAME}: {error}") from error
    for part in (identity.cluster_id, identity.nonce, identity.incarnation_salt):
        if len(part) != ID_BYTES:
            raise Corrupt(
                "identity-file", f"{NAME} contains an ID of {len(part)} bytes, not {ID_BYTES}"
            )
    return identity


def create_identity(
    files: Files,
    *,
    cluster_id: bytes,
    member_id: MemberId,
    incarnation: int,
    incarnation_salt: bytes,
    created_us: int,
    random_bytes: Callable[[int], bytes],
    cursor_key: bytes,
) -> Identity:
    """Give an empty directory an identity with a new nonce. It is durable on return."""
    assert read_identity(files) is None, "the directory already has an identity"
    identity = Identity(
        cluster_id=cluster_id,
        member_id=member_id,
        nonce=random_bytes(ID_BYTES),
        incarnation=incarnation,
        incarnation_salt=incarnation_salt,
        cursor_key=cursor_key,
    )
    write_identity(files, identity, created_us)
    return identity


def write_identity(files: Files, identity: Identity, created_us: int) -> None:
    """Write IDENTITY atomically. Also used to move a member to a later incarnation."""
    for part in (identity.cluster_id, identity.nonce, identity.incarnation_salt):
        assert len(part) == ID_BYTES
    replace_atomically(files, "", NAME, encode_marker(MAGIC, _IdentityFile(identity, created_us)))
