"""The data types of the Raft log: entries, configurations, hard state and snapshot metadata.

An entry is encoded once, by the leader. The same bytes (`Entry.raw`) are written to the write-ahead
log, sent to peers and passed to the state machine.

Note: an index alone does not identify an entry, because different terms can write the same index.
Compare entries by `EntryId`.
"""

import struct
from collections.abc import Iterable
from enum import IntEnum
from typing import Annotated, NewType

import msgspec

from faunadb.errors import Malformed

Term = NewType("Term", int)
Index = NewType("Index", int)
MemberId = NewType("MemberId", int)

ENTRY_HEADER = struct.Struct("<IBQQ")  # payload bytes, kind, term, index
ENTRY_BYTES_MAX = 17 * 1024 * 1024  # A 16 MiB transaction plus its response.


class EntryKind(IntEnum):
    """The type of an entry's payload. Adding a kind requires a new feature level."""

    NOOP = 0  # Appended by a new leader as the first entry of its term.
    DATA = 1  # A `faunadb.model.codec.Payload`, which is opaque to Raft.
    CONFIGURATION = 2  # A `Configuration`, encoded as MessagePack.


KINDS = {int(kind): kind for kind in EntryKind}


class EntryId(msgspec.Struct, frozen=True, gc=False, order=True, array_like=True):
    """The term and index that together identify an entry.

    Comparing the IDs of two last entries shows which log is more up to date (dissertation 3.6.1).
    """

    term: Annotated[Term, msgspec.Meta(ge=0, le=2**63 - 1)]
    index: Annotated[Index, msgspec.Meta(ge=0, le=2**63 - 1)]


NO_ENTRY = EntryId(Term(0), Index(0))


class Entry(msgspec.Struct, frozen=True, gc=False):
    """One log entry. `raw` is its encoded header and payload, or empty for a stub."""

    term: Term
    index: Index
    kind: EntryKind
    raw: bytes

    @classmethod
    def make(cls, term: Term, index: Index, kind: EntryKind, payload: bytes) -> Entry:
        """Encode a new entry. The payload must not exceed `ENTRY_BYTES_MAX`."""
        assert len(payload) <= ENTRY_BYTES_MAX, "the payload exceeds ENTRY_BYTES_MAX"
        return cls(term, index, kind, ENTRY_HEADER.pack(len(payload), kind, term, index) + payload)

    @property
    def id(self) -> EntryId:
        return EntryId(self.term, self.index)

    @property
    def is_stub(self) -> bool:
        """True if this is only a placeholder for an entry whose bytes are on disk."""
        return not self.raw

    def as_stub(self) -> Entry:
        """Return a copy without the encoded bytes, to save memory."""
        return Entry(self.term, self.index, self.kind, b"")

    @property
    def payload(self) -> memoryview:
        """The bytes after the header, without copying them."""
        return memoryview(self.raw)[ENTRY_HEADER.size :]


def join_entries(entries: Iterable[Entry]) -> bytes:
    """Concatenate entries into the block format of the WAL and of `AppendEntries`."""
    return b"".join([entry.raw for entry in entries])


def split_entries(block: bytes | memoryview) -> tuple[Entry, ...]:
    """Decode a block. Raises `Malformed` if it is invalid or its indexes are not consecutive.

    A `bytes` block that consists of one entry is not copied.
    """
    entries: list[Entry] = []
    offset = 0
    size = len(block)
    header_bytes = ENTRY_HEADER.size
    previous_index = None
    while offset < size:
        if offset + header_bytes > size:
            raise Malformed("entry header is truncated")
        length, kind, term, index = ENTRY_HEADER.unpack_from(block, offset)
        end = offset + header_bytes + length
        if length > ENTRY_BYTES_MAX or end > size:
            raise Malformed(f"entry {index} is truncated or too long")
        entry_kind = KINDS.get(kind)
        if entry_kind is None:
            raise Malformed(f"entry {index} is of unknown kind {kind}")
        if previous_index is not None and index != previous_index + 1:
            raise Malformed(f"entry {index} cannot follow entry {previous_index}")
        entries.append(Entry(term, index, entry_kind, bytes(block[offset:end])))
        offset = end
        previous_index = index
    return tuple(entries)


class Peer(msgspec.Struct, frozen=True, order=True, array_like=True):
    """A member as listed in a configuration.

    - `id` is the member ID, which is never reused.
    - `name` is the member's DNS name, never an IP address.
    - `nonce` is the 16-byte identifier of the member's data directory. It is empty only for a
      learner that was added before its nonce was known.
    """

    id: MemberId
    name: str
    nonce: bytes


class Configuration(msgspec.Struct, frozen=True, array_like=True):
    """The membership of the cluster.

    - `voters` are the members that elect the leader and commit entries.
    - `voters_outgoing` are the previous voters during a joint change, and empty otherwise. A joint
      quorum needs a majority of both groups (dissertation 4.3).
    - `learners` receive the log but do not count towards a quorum.
    - `highest_member_id` is the highest ID ever added. It never decreases, so IDs are not reused.
    """

    voters: tuple[Peer, ...]
    voters_outgoing: tuple[Peer, ...] = ()
    learners: tuple[Peer, ...] = ()
    highest_member_id: MemberId = MemberId(0)

    def __post_init__(self) -> None:
        for group in (self.voters, self.voters_outgoing, self.learners):
            assert len({peer.id for peer in group}) == len(group), "duplicate member id"
        learner_ids = {peer.id for peer in self.learners}
        assert not learner_ids & {peer.id for peer in self.voters}, "a voter is also a learner"

    def peer(self, member: MemberId) -> Peer | None:
        """Return the peer with the ID `member`, or None if it is not in the configuration."""
        for group in (self.voters, self.learners, self.voters_outgoing):
            for peer in group:
                if peer.id == member:
                    return peer
        return None

    def is_voter(self, member: MemberId) -> bool:
        """Return True if `member` is a voter or an outgoing voter."""
        return any(p.id == member for p in self.voters + self.voters_outgoing)

    def all_peers(self) -> tuple[Peer, ...]:
        """Return all voters and learners, each once, ordered by ID."""
        by_id = {p.id: p for p in self.voters_outgoing + self.learners + self.voters}
        return tuple(by_id[i] for i in sorted(by_id))


def encode_configuration(configuration: Configuration) -> bytes:
    """Return the payload of a CONFIGURATION entry."""
    return msgspec.msgpack.encode(configuration)


def decode_configuration(payload: bytes | memoryview) -> Configuration:
    """Decode the payload of a CONFIGURATION entry. Raises `Malformed` if it is invalid."""
    try:
        return msgspec.msgpack.decode(payload, type=Configuration)
    except (msgspec.MsgspecError, AssertionError, UnicodeDecodeError, RecursionError) as error:
        raise Malformed(f"cannot decode configuration: {error}") from error


class HardState(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """The state that must survive a restart (dissertation 3.8), stored in the WAL with the entries.

    - `term` is the latest term that this member has seen.
    - `vote` is the member that it voted for in that term, or 0.
    - `commit` is the commit index at the time of the write, so it may lag behind.
    """

    term: Term = Term(0)
    vote: MemberId = MemberId(0)
    commit: Index = Index(0)


class SnapshotMeta(msgspec.Struct, frozen=True, array_like=True):
    """The position and membership that a snapshot represents (dissertation 5.1).

    - `id` is the last entry that the snapshot includes.
    - `configuration` is the configuration at that entry.
    - `configuration_id` is the entry that introduced `configuration`. Membership changes use it for
      compare-and-set, so the state machine stores both together. The core requires it.
    """

    id: EntryId
    configuration: Configuration
    configuration_id: EntryId = NO_ENTRY
