"""The notices with which members report the rotations of their root secrets to each other.

A member that has missed a rotation learns from them which of its own secrets to refuse. A notice
has only digests, so it can withdraw a secret but never grant one. A member sends its notice after
each change, and before any other message on a new connection. A peer therefore has the notice
before it can follow that member or get its vote.

Sets with a generation are ordered, so the newest set decides. Plain files are not, so a secret is
refused while any member reports that it was removed from its file. Neither rule refuses a secret
during an overlap, whichever member is updated first.

Note: only a peer's notice withdraws a secret, and the receiver neither stores nor relays it.
"""

import hmac

import msgspec

from faunadb.raft.entries import MemberId

NOTICE_MESSAGE_KIND = 6
NOTICE_FORMAT = 1  # A later version may only add fields with defaults.
DIGEST_BYTES = 16


class Notice(msgspec.Struct, frozen=True):
    """The digests of a member's secrets: the `valid` ones, and those `removed` from a plain file.

    `generation` is that of its loaded set, or 0 for a plain file.
    """

    generation: int = 0
    valid: tuple[bytes, ...] = ()
    removed: tuple[bytes, ...] = ()


def secret_digest(cluster_id: bytes, secret: str) -> bytes:
    """Return the digest of a secret, which differs between clusters."""
    return hmac.digest(cluster_id, secret.encode(), "sha256")[:DIGEST_BYTES]


class PeerNotices:
    """The notices that a member has received since it started."""

    def __init__(self) -> None:
        self._newest = Notice()
        self._removed: dict[MemberId, tuple[bytes, ...]] = {}

    def record(self, sender: MemberId, body: bytes | memoryview) -> None:
        """Record an encoded notice. An invalid one is ignored."""
        try:
            notice = msgspec.msgpack.decode(body, type=Notice)
        except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
            return
        self._removed[sender] = notice.removed
        if notice.generation >= self._newest.generation:
            self._newest = notice

    def has_withdrawn(self, digest: bytes, generation: int) -> bool:
        """Return whether a peer has withdrawn a secret of this member's set with `generation`."""
        if generation:
            return generation < self._newest.generation and digest not in self._newest.valid
        return any(digest in removed for removed in self._removed.values())
