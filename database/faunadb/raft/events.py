"""The inputs (`Event`) and the output (`Update`) of `Core.step`.

An `Update` lists effects in the order in which they must be performed, and `node/effects.py`
performs them. The core has no clock, randomness or I/O of its own: time arrives as `Tick` events
and randomness as `Tick.random`.

Note: `Persisted` may report a write whose entries have since been replaced. Tokens include the term
so that such a report cannot be mistaken for a later write (the ABA problem).

The numbered safety rules are in `docs/internals/safety.md`.
"""

from collections.abc import Sequence
from enum import Enum, StrEnum

import msgspec

from faunadb.raft.entries import (
    Configuration,
    Entry,
    EntryId,
    HardState,
    Index,
    MemberId,
    Peer,
    SnapshotMeta,
    Term,
)
from faunadb.raft.membership import ConfigurationEntry
from faunadb.raft.messages import Message

# ---------------------------------------------------------------- events


class Token(msgspec.Struct, frozen=True, gc=False, order=True, array_like=True):
    """The identifier of one WAL write. `sequence` never repeats within a process."""

    term: Term
    sequence: int

    @property
    def is_restart(self) -> bool:
        """Whether the write restarts the log after a snapshot. The core does not issue those."""
        return self.sequence < 0


class Tick(msgspec.Struct, frozen=True, gc=False):
    """`count` ticks of time have passed. `random`, in [0, 1), is used to randomize timeouts.

    `count` must not exceed `Core.ticks_until_due`, or a timer fires late.
    """

    random: float
    count: int = 1


class Received(msgspec.Struct, frozen=True, gc=False):
    """A message has arrived from a peer whose identity the transport verified in its handshake."""

    message: Message
    nonce: bytes  # The nonce of the sender's data directory, from the handshake.


class Proposed(msgspec.Struct, frozen=True, gc=False):
    """A request to append `payloads` as DATA entries, in order.

    The caller evaluated them against the current end of this log, so they must get the next
    indexes. A member that is not the leader, is transferring leadership or has too many uncommitted
    bytes drops all of them and sets `Update.proposal_dropped`.
    """

    payloads: Sequence[bytes]


class Persisted(msgspec.Struct, frozen=True, gc=False):
    """The write with this token, and every earlier write, is durable."""

    token: Token


class SnapshotPersisted(msgspec.Struct, frozen=True):
    """The snapshot from `Update.install_snapshot` is durable and has replaced the state.

    While it waits for this event, the core neither appends nor commits, but it still votes.
    """

    meta: SnapshotMeta


class SnapshotSent(msgspec.Struct, frozen=True, gc=False):
    """A transfer from `Update.send_snapshot` has ended, or has failed to start.

    The caller must report every transfer, or replication to the peer stops. After a failure, the
    core requests the transfer again on the peer's next heartbeat response.
    """

    to: MemberId
    ok: bool


class DiscardRequested(msgspec.Struct, frozen=True, gc=False):
    """A request for the leader's permission to delete the state before a new one is received.

    `request` is a random number from 1 to 2**63 - 1, or 0 to withdraw the request. The result is
    `Update.discard_state`. There is no refusal, and a leader ignores its own request. The caller
    must not compact the log while `StorageView.may_compact` is False, so it should withdraw a
    request that is not granted within a few seconds.
    """

    request: int


class Applied(msgspec.Struct, frozen=True, gc=False):
    """The state machine has applied all entries up to `index`."""

    index: Index


class ApplyPaused(msgspec.Struct, frozen=True, gc=False):
    """Flow control for the state machine. No committed entries are returned while `paused`."""

    paused: bool


class EvictionAllowed(msgspec.Struct, frozen=True, gc=False):
    """Entries up to `index` may be dropped from memory. Later reads of them go to the WAL."""

    index: Index


class LogRead(msgspec.Struct, frozen=True, gc=False):
    """The result of a `ReadLog`. The caller must answer every one, or replication stalls.

    - `to` and `after` repeat the request.
    - `prev` is the ID of the entry at `after`, or None if the WAL cannot continue from there.
    - `entries` holds at least one committed entry after `after`, and none if `prev` is None.
    """

    to: MemberId
    after: Index
    prev: EntryId | None
    entries: tuple[Entry, ...]


class ReadRequested(msgspec.Struct, frozen=True, gc=False):
    """A request for a linearizable read index (ReadIndex, dissertation 6.4).

    The caller chooses `token` and gets exactly one result for it in `Update.reads_ready`. If this
    member is not the leader, the result is None immediately.
    """

    token: int


class ChangeOp(Enum):
    """The supported membership changes. Only one change can be in progress at a time."""

    ADD_LEARNER = "add_learner"
    PROMOTE = "promote"
    REMOVE = "remove"
    SWAP = "swap"  # Promote `member` and remove `outgoing` in one joint change.


class ChangeRequested(msgspec.Struct, frozen=True):
    """A request for a membership change, with compare-and-set on the committed configuration.

    - `token` is chosen by the caller and returned in the `ChangeResult`.
    - `op` is the change to make, and `member` is the member that it applies to.
    - `expected` must be the entry ID of the committed configuration, or the change is rejected.
    - `outgoing` is the voter that a `SWAP` removes.
    """

    token: int
    op: ChangeOp
    member: Peer
    expected: EntryId
    outgoing: MemberId = MemberId(0)


class TransferRequested(msgspec.Struct, frozen=True, gc=False):
    """A request to transfer leadership to `to`, or to the most up-to-date voter if it is 0.

    The request is ignored unless this member is the leader and the target is a voter. The leader
    then drops proposals until it is deposed or an election timeout has passed. Success is reported
    only by the resulting `RoleChange`. See dissertation 3.10.
    """

    to: MemberId = MemberId(0)
    excluded: frozenset[int] = frozenset()  # voters that must not be chosen if `to` is 0


class DiskState(msgspec.Struct, frozen=True, gc=False):
    """A report on the health of the local disk.

    - `stall_ticks` is the age of the oldest pending fsync. Report it at least once per heartbeat
      interval during a slow fsync, and report 0 afterwards. A member whose disk has stalled for the
      minimum election timeout does not campaign. It steps down if a quorum has much faster disks.
    """

    stall_ticks: int


class PeerLost(msgspec.Struct, frozen=True, gc=False):
    """The connection to `member` was reset and a reconnect was refused. `random` is in [0, 1)."""

    member: MemberId
    random: float


Event = (
    Tick
    | Received
    | Proposed
    | Persisted
    | SnapshotPersisted
    | SnapshotSent
    | DiscardRequested
    | Applied
    | ApplyPaused
    | EvictionAllowed
    | LogRead
    | ReadRequested
    | ChangeRequested
    | TransferRequested
    | DiskState
    | PeerLost
)

# ---------------------------------------------------------------- effects


class Role(StrEnum):
    """The Raft role of a member. It hashes by identity to keep the handler lookup fast."""

    __hash__ = object.__hash__

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"
    LEARNER = "learner"


class RoleChange(msgspec.Struct, frozen=True, gc=False):
    """This member's new role, term and known leader (0 if there is none)."""

    role: Role
    term: Term
    leader: MemberId


class ReadReady(msgspec.Struct, frozen=True, gc=False):
    """The result of a `ReadRequested`.

    The read may proceed once `index` is applied. None means that it failed and should be retried.
    """

    token: int
    index: Index | None


class ChangeResult(msgspec.Struct, frozen=True):
    """The result of a `ChangeRequested`.

    - `token` is the token of the request.
    - `error` is "" if the change has committed, and otherwise a message for the administrator.
    - `at` and `configuration` are the entry ID and value of the currently committed configuration.
    """

    token: int
    error: str
    at: EntryId
    configuration: Configuration


class Write(msgspec.Struct, frozen=True):
    """One write to the WAL. The caller reports `Persisted(token)` after the fsync.

    - `token` identifies the write.
    - `hard_state` is the new hard state, or None if it has not changed.
    - `truncate_from`, if set, invalidates the existing entries from that index on. The WAL appends
      a truncation record and does not modify earlier data.
    - `entries` are appended after the truncation.
    """

    token: Token
    hard_state: HardState | None
    truncate_from: Index | None
    entries: tuple[Entry, ...]


class Outgoing(msgspec.Struct, frozen=True):
    """A message to send to the peer `to`."""

    to: MemberId
    message: Message


class ReadLog(msgspec.Struct, frozen=True, gc=False):
    """A request to read the entries after `after` from the WAL and to report `LogRead`.

    `to` is the peer that needs them, or this member if its own state machine needs entries that are
    no longer in memory.
    """

    to: MemberId
    after: Index


class SendSnapshot(msgspec.Struct, frozen=True, gc=False):
    """A request to send `to` a snapshot at `index_min` or later and to report `SnapshotSent`.

    Any member may send it, because it holds only committed entries.
    """

    to: MemberId
    index_min: Index


class Update(msgspec.Struct, frozen=True):
    """The effects of one step, to be performed in field order. `EMPTY` if there are none.

    - `write` must be appended to the WAL and synced.
    - `messages` may be sent immediately.
    - `messages_after_sync` may be sent only after `write` and all earlier writes are durable.
      Votes, append acknowledgements and any message that reveals a term or vote that is not yet
      durable are always in this list (safety rule 20).
    - `committed` must be applied in order. These entries are committed and locally durable.
    - `reads_ready` holds the results of read requests.
    - `install_snapshot` is a received snapshot that must replace the local state. If its index
      is at most `Core.commit`, the log is durable up to it and must be kept. That happens only on a
      member without a state. Otherwise the log must be restarted after the snapshot's entry.
    - `discard_state` is True if the state may be deleted. The member has no state from now on.
    - `send_snapshot` and `read_log` request snapshot transfers and reads from the WAL.
    - `role` is set if the role, term or leader has changed.
    - `configuration` is set if the latest configuration has changed. It may be uncommitted.
    - `changes` holds the results of membership change requests.
    - `proposal_dropped` is True if a `Proposed` was rejected. None of its payloads was appended.
    """

    write: Write | None = None
    messages: tuple[Outgoing, ...] = ()
    messages_after_sync: tuple[Outgoing, ...] = ()
    committed: tuple[Entry, ...] = ()
    reads_ready: tuple[ReadReady, ...] = ()
    install_snapshot: SnapshotMeta | None = None
    send_snapshot: tuple[SendSnapshot, ...] = ()
    read_log: tuple[ReadLog, ...] = ()
    role: RoleChange | None = None
    configuration: ConfigurationEntry | None = None
    changes: tuple[ChangeResult, ...] = ()
    proposal_dropped: bool = False
    discard_state: bool = False


EMPTY = Update()
