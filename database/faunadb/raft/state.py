"""The mutable state of the Raft core and the outbox of the current step.

The role modules (`follower`, `election` and `leader`) are functions over one `State`. They modify
it and add effects to its outbox. At the end of the step, `take_update` turns the outbox into an
`Update`.

Note: no peer may learn of a term or vote that is not yet durable (safety rule 20 in
`docs/internals/safety.md`). Handlers need not check this. While such a write is pending,
`take_update` moves all messages of the step to `messages_after_sync`.
"""

from collections import deque
from collections.abc import Sequence

import msgspec

from faunadb.errors import Corrupt
from faunadb.raft.entries import (
    NO_ENTRY,
    Configuration,
    Entry,
    EntryId,
    EntryKind,
    HardState,
    Index,
    MemberId,
    SnapshotMeta,
    Term,
    decode_configuration,
)
from faunadb.raft.events import (
    EMPTY,
    ChangeResult,
    LogRead,
    Outgoing,
    ReadLog,
    ReadReady,
    Role,
    RoleChange,
    SendSnapshot,
    Token,
    Update,
    Write,
)
from faunadb.raft.log import RaftLog
from faunadb.raft.membership import EMPTY_CONFIGURATION, Membership
from faunadb.raft.messages import APPEND_BYTES_MAX, Message
from faunadb.raft.progress import Progress
from faunadb.raft.reads import ReadQueue
from faunadb.raft.timing import Timing

NO_MEMBER = MemberId(0)
PASSIVE_ROLES = frozenset({Role.FOLLOWER, Role.LEARNER})
CAMPAIGNING_ROLES = frozenset({Role.PRE_CANDIDATE, Role.CANDIDATE})


class CoreConfig(msgspec.Struct, frozen=True):
    """Timeouts and flow control limits. A tick is 10 ms in production.

    - `election_ticks` is the minimum election timeout. On fast hardware, each timeout is chosen at
      random between this value and twice this value, by default 500 to 1000 ms. `timing.py` extends
      it for slow disks and networks.
    - `heartbeat_ticks` is the interval between heartbeats.
    - `peer_lost_ticks` is the maximum delay of a pre-vote after the leader refuses a connection.
    - `append_bytes_max` limits the entry bytes in one append.
    - `inflight_messages_max` and `inflight_bytes_max` limit the unacknowledged appends per peer.
      The default of 8 MiB is about 80 ms of a gigabit link.
    - `uncommitted_bytes_max` limits the leader's uncommitted entries. Further proposals are
      dropped, which clients see as HTTP 429.
    """

    election_ticks: int = 50
    heartbeat_ticks: int = 10
    peer_lost_ticks: int = 5
    append_bytes_max: int = APPEND_BYTES_MAX
    inflight_messages_max: int = 64
    inflight_bytes_max: int = 8 * 1024 * 1024
    uncommitted_bytes_max: int = 64 * 1024 * 1024


class Restored(msgspec.Struct, frozen=True):
    """The initial state of a member, built by `core.restore` from the contents of its disk.

    - `hard_state` is the last durable term, vote and commit index.
    - `base` is the entry before the first of `entries`.
    - `entries` is the part of the log that is kept in memory.
    - `configurations` are the configuration entries at or before `base`. They matter if the
      snapshot is older than `base`.
    - `configuration` and `configuration_id` are the snapshot's configuration and its entry ID.
    - `configuration_at` is the snapshot's index. Later configuration entries supersede its own.
    - `applied` is the last index that the state machine has applied.
    - `joined` is True if the data directory has ever held a durable entry or snapshot.
    - `stale_from` is the index from which the WAL conflicts with the snapshot and must be
      truncated, or None.
    - `has_state` is False if the state is damaged or was discarded. `applied` is then the index
      that it had, and the WAL has every later entry.
    """

    hard_state: HardState = HardState()
    base: EntryId = NO_ENTRY
    entries: tuple[Entry, ...] = ()
    configurations: tuple[Entry, ...] = ()
    configuration: Configuration = EMPTY_CONFIGURATION
    configuration_id: EntryId = NO_ENTRY
    configuration_at: Index = Index(0)
    applied: Index = Index(0)
    joined: bool = False
    stale_from: Index | None = None
    has_state: bool = True


def _restored_commit(restored: Restored) -> Index:
    """Return the commit index at startup. Raises `Corrupt` if the log does not reach it."""
    commit = max(restored.hard_state.commit, restored.applied, restored.configuration_at)
    last = restored.entries[-1].id if restored.entries else restored.base
    if commit > last.index:
        raise Corrupt("tail", f"entry {commit} is committed, but the log ends at {last.index}")
    return commit


class State:
    """All state that `Core.step` reads and modifies. Times are in ticks.

    On every member:
    - `me` and `nonce` identify this member and its data directory.
    - `term` and `vote` are the current term and the vote in it. They may not be durable yet.
    - `role` is this member's role, and `leader` is the known leader or `NO_MEMBER`.
    - `applied` is the last index that the state machine has reported as applied.
    - `leader_commit` is the highest commit index that a leader has reported. This log may lack it.
    - `majority_applied` is the highest index that a quorum is known to have applied.
    - `joined` is True once the directory holds a durable entry or snapshot (safety rule 23).
    - `joined_before_start` is True if it already did when this process started.
    - `acknowledged` is a term, and an index that its leader has reported as acknowledged by this
      member. It is set only while the log cannot confirm that.
    - `now` counts the ticks since startup.
    - `contact_at` is when a leader was last in contact, or when this member stopped leading.
    - `reached_at` is the same for the other direction: when a leader last received a response.
    - `timer_reset_at` is when the election timer was last reset.
    - `timeout` is the current election timeout, or 0 if the next tick must choose a new one.
    - `votes` holds the responses in the current pre-vote or election.
    - `yielded_in_term` is the last term in which this member yielded to another pre-candidate.
    - `timing` holds the measured sync and round-trip times, and derives the timeouts from them.
    - `installing` is the snapshot that is being installed, if any.
    - `awaits_sync` is True while that installation cannot begin, because its entry is not durable.
    - `has_state` is False while the member needs a snapshot before it can apply entries or lead.
    - `blocks_election` is True if it has no state and no leader, and has refused a pre-vote because
      its own log is newer.
    - `discard_request` identifies its pending request to delete its state, or is 0.
    - `log_needed_after` is the index after which some member may need the log. It is 0 at startup.

    On the leader only:
    - `peers` holds the replication progress of every other member.
    - `term_start_index` is the index of the NOOP entry of the current term.
    - `heartbeat_at` is when the periodic heartbeats were last sent.
    - `reads` holds the reads that wait for a read index.
    - `read_quorum` holds the peers that were the first to confirm a recent read round.
    - `uncommitted_bytes` is the size of the entries after the commit index.
    - `transfer_to` and `transfer_until` are the target and deadline of a leadership transfer.
    - `change_token` identifies the membership change in progress, if any.
    - `blocks` caches encoded entries for one step, as (bytes, last index) by first index.
    """

    # Without slots, CPython uses a slower attribute lookup for an object this large.
    __slots__ = (  # noqa: RUF023 - in the order of `__init__`
        "config", "me", "nonce", "term", "vote", "leader", "log", "applied", "membership", "joined",
        "role", "now", "contact_at", "timer_reset_at", "timeout", "votes", "yielded_in_term",
        "timing", "installing",
        "reads", "peers", "term_start_index", "heartbeat_at", "uncommitted_bytes", "transfer_to",
        "transfer_until", "change_token", "read_quorum", "blocks", "_sequence", "_written",
        "_tokens", "_hard_sequence", "_persisted_sequence", "messages", "messages_synced",
        "reads_ready", "send_snapshot", "read_log", "changes", "install_snapshot",
        "proposal_dropped", "_new_entries", "_truncate_from", "_reported_role",
        "_configuration_changed", "joined_before_start", "acknowledged", "leader_commit",
        "majority_applied", "reached_at", "awaits_sync", "has_state", "blocks_election",
        "discard_request", "discard_state", "log_needed_after",
    )  # fmt: skip

    def __init__(
        self, config: CoreConfig, member: MemberId, nonce: bytes, restored: Restored
    ) -> None:
        self.config = config
        self.me = member
        self.nonce = nonce
        self.term, self.vote = restored.hard_state.term, restored.hard_state.vote
        self.leader = NO_MEMBER
        commit = _restored_commit(restored)
        self.log = RaftLog(restored.base, restored.entries, commit=commit)
        self.log.emitted = self.applied = restored.applied
        self.leader_commit = self.majority_applied = self.log_needed_after = Index(0)
        self.membership = Membership(restored.configuration_id, restored.configuration)
        later = (*restored.configurations, *restored.entries)
        self._append_configurations([e for e in later if e.index > restored.configuration_at])
        self.membership.commit(commit)
        self.joined = restored.joined or self.log.last.index > 0
        self.joined_before_start, self.acknowledged = self.joined, NO_ENTRY
        self.role = self.passive_role()

        self.now = self.contact_at = self.reached_at = self.timer_reset_at = 0
        self.timeout = 0
        self.votes: dict[MemberId, bool] = {}
        self.yielded_in_term: Term | None = None
        self.timing = Timing(config.election_ticks)
        self.installing: SnapshotMeta | None = None
        self.has_state, self.discard_request = restored.has_state, 0
        self.awaits_sync = self.blocks_election = False

        # Leader state.
        self.peers: dict[MemberId, Progress] = {}
        self.term_start_index = self.heartbeat_at = self.uncommitted_bytes = 0
        self.transfer_to = NO_MEMBER
        self.transfer_until = 0
        self.change_token: int | None = None
        self.reads = ReadQueue()
        self.read_quorum: tuple[MemberId, ...] = ()
        self.blocks: dict[int, tuple[bytes, int]] = {}

        # WAL writes that were issued and completed.
        self._sequence = 0
        self._written = restored.hard_state
        self._tokens: deque[Token] = deque()
        self._hard_sequence = 0  # The latest write that changed the term or vote.
        self._persisted_sequence = 0

        # The outbox: the effects of the current step (see `Update`).
        self.messages: list[Outgoing] = []
        self.messages_synced: list[Outgoing] = []
        self.reads_ready: list[ReadReady] = []
        self.send_snapshot: list[SendSnapshot] = []
        self.read_log: list[ReadLog] = []
        self._request_replay()
        self.changes: list[ChangeResult] = []
        self.install_snapshot: SnapshotMeta | None = None
        self.proposal_dropped = self.discard_state = False
        self._new_entries: list[Entry] = []
        self._truncate_from: Index | None = restored.stale_from
        self._reported_role: tuple[Role, Term, MemberId] | None = None
        self._configuration_changed = bool(self.membership.current.voters)

    # ------------------------------------------------------------ predicates

    def passive_role(self) -> Role:
        """Return this member's role when it is neither leading nor campaigning."""
        return Role.FOLLOWER if self.membership.is_voter(self.me) else Role.LEARNER

    @property
    def durable(self) -> bool:
        """True if the current term and vote are durable."""
        return (
            self._persisted_sequence >= self._hard_sequence
            and self.term == self._written.term
            and self.vote == self._written.vote
        )

    @property
    def own_term_committed(self) -> bool:
        """True if the leader has committed an entry of its term, and with it all earlier ones."""
        return self.log.commit >= self.term_start_index

    @property
    def may_apply(self) -> bool:
        return self.has_state and self.installing is None

    def lease_holds(self) -> bool:
        """Return True on the leader, or if the leader was in contact within the contact timeout.

        This is used only to reject votes (dissertation 4.2.3). It must never be used to serve
        reads.
        """
        if self.role is Role.LEADER:
            return True
        return self.leader != NO_MEMBER and self.now - self.contact_at < self.timing.contact_timeout

    # ------------------------------------------------------------ effects

    def send(self, to: MemberId, message: Message) -> None:
        """Queue a message. It is delayed only if the current term or vote is not yet durable."""
        self.messages.append(Outgoing(to, message))

    def send_synced(self, to: MemberId, message: Message) -> None:
        """Queue a message to be sent once all writes so far are durable."""
        self.messages_synced.append(Outgoing(to, message))

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries to the log. Configurations among them take effect immediately."""
        self.log.append(entries)
        self._new_entries.extend(entries)
        if self._append_configurations(entries):
            self.membership_changed()

    def truncate(self, from_index: Index) -> None:
        """Remove a log suffix that conflicts with the leader, including its configurations."""
        self.log.truncate(from_index)
        assert not self._new_entries, "a step truncates before it appends"
        self._truncate_from = from_index
        if self.membership.truncate(from_index):
            self.membership_changed()

    def commit_to(self, index: Index) -> None:
        """Advance the commit index to `index`. A lower index is ignored."""
        if index > self.log.commit:
            assert index <= self.log.last.index, "the commit index is beyond the log"
            self.log.commit = index
            self.membership.commit(index)
            if self.timing.elections and self.log.term_at(index) == self.term:
                self.timing.elections = 0

    def become_follower(self, term: Term, leader: MemberId) -> None:
        """Follow `leader`, which may be `NO_MEMBER`, in `term`.

        A former leader fails its pending reads and its pending membership change.
        """
        self.enter_term(term)
        if self.role is Role.LEADER:
            self._stop_leading()
        if leader != NO_MEMBER:
            self.timing.is_electing = self.blocks_election = False
        self.leader = leader
        self.role = self.passive_role()
        self.votes = {}
        self.restart_timer()

    def enter_term(self, term: Term) -> None:
        """Advance to `term`. A higher term clears the vote."""
        assert term >= self.term, "the term must not decrease"
        if term > self.term:
            self.term, self.vote = term, NO_MEMBER
            self.timing.start_election()

    def restart_timer(self) -> None:
        """Reset the election timer. The next tick chooses a new random timeout."""
        self.timer_reset_at = self.now
        self.timeout = 0

    def complete_read(self, token: int, index: Index | None) -> None:
        """Report the result of a read. `index` is None if the read failed."""
        self.reads_ready.append(ReadReady(token, index))

    def complete_change(self, token: int, error: str) -> None:
        """Report the result of a membership change. `error` is "" on success."""
        self.changes.append(ChangeResult(token, error, *self.membership.committed))

    def membership_changed(self) -> None:
        """Report the new configuration, and switch between follower and learner to match it."""
        self._configuration_changed = True
        if self.role in PASSIVE_ROLES:
            self.role = self.passive_role()

    def _stop_leading(self) -> None:
        self.contact_at = self.reached_at = self.now
        for read in self.reads.drop():
            self.complete_read(read.token, None)
        self.peers = {}
        self.uncommitted_bytes = 0
        self.transfer_to = NO_MEMBER
        if self.change_token is not None:
            error = "leadership was lost before the change committed; its outcome is unknown"
            self.complete_change(self.change_token, error)
            self.change_token = None

    def _append_configurations(self, entries: Sequence[Entry]) -> bool:
        configurations = [entry for entry in entries if entry.kind is EntryKind.CONFIGURATION]
        for entry in configurations:
            self.membership.append(entry.id, decode_configuration(entry.payload))
        return bool(configurations)

    # ------------------------------------------------------------ the disk

    def persisted(self, token: Token) -> None:
        """Mark a write and all earlier ones as durable. An unknown token is ignored."""
        if token not in self._tokens:
            return
        while self._tokens.popleft() != token:
            pass
        self._persisted_sequence = token.sequence
        self.timing.finish_sync(self.now)
        self.log.finish_write(token.sequence)
        self.joined = self.joined or self.log.synced > 0

    def reset_to_snapshot(self, meta: SnapshotMeta) -> None:
        """Replace the log and the membership with an installed snapshot."""
        if self.log.last.index > meta.id.index:
            self._truncate_from = Index(meta.id.index + 1)
        self.log.reset(meta.id)
        self.applied = meta.id.index
        self.membership.reset(meta.configuration_id, meta.configuration)
        self.joined = True
        self.membership_changed()

    def resume_after_snapshot(self, index: Index) -> None:
        """Keep the log, and apply its entries after the installed snapshot at `index`."""
        self.log.resume_after(index)
        self.applied = index
        self._request_replay()

    def replay(self, read: LogRead) -> None:
        """Pass entries from the WAL to the state machine, unless a snapshot superseded them."""
        if self.may_apply and self.log.needs_replay and read.after == self.log.emitted:
            assert read.entries, "an entry that recovery found is missing from the WAL"
            self.log.replay(read.entries)
            self.set_apply_paused(paused=self.log.is_paused)

    def set_apply_paused(self, *, paused: bool) -> None:
        """Pause or resume applying. While it is paused, the replay reads no further batch."""
        self.log.is_paused = paused
        if not paused and self.log.replayed_through is not None:
            self._request_replay(self.log.replayed_through)

    def _request_replay(self, after: Index | None = None) -> None:
        """Request the next WAL entries if the state machine is behind the in-memory log."""
        after = self.log.emitted if after is None else after
        if after < self.log.base.index and self.has_state:
            self.read_log.append(ReadLog(self.me, after))

    # ------------------------------------------------------------ the end of a step

    def take_update(self) -> Update:
        """Return the effects of the current step and empty the outbox."""
        write = self._take_write()
        ready = self.log.take_ready() if self.has_state and self.installing is None else ()
        update = EMPTY
        immediate = self.messages
        after_sync = self.messages_synced
        if write or immediate or after_sync or ready or self.reads_ready:
            if immediate and not self.durable:
                immediate, after_sync = [], immediate + after_sync
            update = Update(
                write, tuple(immediate), tuple(after_sync), tuple(ready), tuple(self.reads_ready)
            )
            self.messages = []
            self.messages_synced = []
            self.reads_ready = []
            self.blocks.clear()
        if (
            (self.role, self.term, self.leader) != self._reported_role
            or self.install_snapshot
            or self.send_snapshot
            or self.read_log
            or self._configuration_changed
            or self.changes
            or self.proposal_dropped
            or self.discard_state
        ):
            return self._with_rare_effects(update)
        return update

    def _with_rare_effects(self, update: Update) -> Update:
        role = (self.role, self.term, self.leader)
        update = msgspec.structs.replace(
            update,
            install_snapshot=self.install_snapshot,
            send_snapshot=tuple(self.send_snapshot),
            read_log=tuple(self.read_log),
            role=None if role == self._reported_role else RoleChange(*role),
            configuration=self.membership.latest if self._configuration_changed else None,
            changes=tuple(self.changes),
            proposal_dropped=self.proposal_dropped,
            discard_state=self.discard_state,
        )
        self.send_snapshot = []
        self.read_log = []
        self.changes = []
        self.install_snapshot = None
        self._reported_role = role
        self.proposal_dropped = self.discard_state = self._configuration_changed = False
        return update

    def _take_write(self) -> Write | None:
        written = self._written
        term_or_vote_changed = self.term != written.term or self.vote != written.vote
        if not term_or_vote_changed and not self._new_entries and self._truncate_from is None:
            return None
        self._sequence += 1
        hard_state = HardState(self.term, self.vote, self.log.commit)
        token = Token(self.term, self._sequence)
        write = Write(
            token=token,
            hard_state=hard_state if hard_state != written else None,
            truncate_from=self._truncate_from,
            entries=tuple(self._new_entries),
        )
        if term_or_vote_changed:
            self._hard_sequence = self._sequence
        self._written = hard_state
        if not self._tokens:
            self.timing.start_sync(self.now)
        self._tokens.append(token)
        self.log.start_write(self._sequence)
        self._new_entries = []
        self._truncate_from = None
        return write
