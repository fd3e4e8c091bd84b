"""The consensus of one member: `Core.step(event) -> Update`.

Read it in this order: `entries` (what the log is made of), `messages` and `events` (what goes
in and comes out), this module (how an event finds its handler), then `follower`, `election`
and `leader`, which read like the paper, and at last what they stand on: `state`, `log`,
`progress`, `membership`, `reads`, `quorum`.

House rules: no clock, no chance, no I/O, no exceptions but assertions. Time comes in as `Tick`,
chance as a number in it. One handler per (role, message), found in `HANDLERS`.

Trap: the caller does what an `Update` says in the order of its fields, before the next `step`.
It may hand the write to another thread, but reports `Persisted` only after the sync.

Sources: Ongaro and Ousterhout's paper ("Raft 5.3") and Ongaro's dissertation.
"""

from collections.abc import Callable, Sequence
from typing import Any, assert_never

from faunadb.raft import election, follower, leader
from faunadb.raft.entries import (
    NO_ENTRY,
    Configuration,
    Entry,
    EntryId,
    EntryKind,
    HardState,
    Index,
    MemberId,
    Peer,
    SnapshotMeta,
    Term,
    encode_configuration,
)
from faunadb.raft.events import (
    Applied,
    ChangeRequested,
    DiskState,
    Event,
    LogCompacted,
    LogRead,
    PeerLost,
    Persisted,
    Proposed,
    ReadRequested,
    Received,
    Role,
    SnapshotPersisted,
    SnapshotSent,
    Tick,
    TransferRequested,
    Update,
)
from faunadb.raft.membership import NONCE_BYTES
from faunadb.raft.messages import (
    AppendEntries,
    AppendResponse,
    Heartbeat,
    HeartbeatResponse,
    InstallSnapshot,
    Message,
    PreVoteRequest,
    PreVoteResponse,
    ReadRequest,
    ReadResponse,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
)
from faunadb.raft.progress import ProgressView
from faunadb.raft.state import CAMPAIGNING_ROLES, NO_MEMBER, CoreConfig, Restored, State

Handler = Callable[[State, Any], None]

_COMMON_HANDLERS: dict[type[Message], Handler] = {
    PreVoteRequest: election.on_pre_vote_request,
    VoteRequest: election.on_vote_request,
}
_FOLLOWER_HANDLERS: dict[type[Message], Handler] = _COMMON_HANDLERS | {
    AppendEntries: follower.on_append_entries,
    Heartbeat: follower.on_heartbeat,
    InstallSnapshot: follower.on_install_snapshot,
    ReadRequest: follower.on_read_request,
    ReadResponse: follower.on_read_response,
    TimeoutNow: follower.on_timeout_now,
}
HANDLERS: dict[Role, dict[type[Message], Handler]] = {
    Role.FOLLOWER: _FOLLOWER_HANDLERS,
    Role.LEARNER: _FOLLOWER_HANDLERS,
    Role.PRE_CANDIDATE: _FOLLOWER_HANDLERS | {PreVoteResponse: election.on_pre_vote_response},
    Role.CANDIDATE: _FOLLOWER_HANDLERS | {VoteResponse: election.on_vote_response},
    Role.LEADER: _COMMON_HANDLERS
    | {
        AppendEntries: follower.on_append_entries,  # these two assert that nobody else leads
        Heartbeat: follower.on_heartbeat,
        AppendResponse: leader.on_append_response,
        HeartbeatResponse: leader.on_heartbeat_response,
        ReadRequest: leader.on_read_request,
    },
}

_FROM_LEADER = (AppendEntries, Heartbeat)
_REGARDLESS_OF_TERM = (PreVoteRequest, PreVoteResponse, InstallSnapshot)


class Core:
    """One member. `nonce` is that of its data directory; `restored` comes from `restore`."""

    def __init__(
        self, config: CoreConfig, member: MemberId, nonce: bytes, restored: Restored
    ) -> None:
        assert len(nonce) == NONCE_BYTES
        assert member > NO_MEMBER
        self._s = State(config, member, nonce, restored)

    def step(self, event: Event) -> Update:
        """Take in what happened and return what is to be done about it."""
        s = self._s
        match event:
            case Tick():
                _on_tick(s, event.random)
            case Received():
                _on_message(s, event.message, event.nonce)
            case Persisted():
                s.persisted(event.token)
                _on_synced(s)
            case Proposed():
                _on_proposed(s, event)
            case Applied():
                s.applied = event.index
            case LogCompacted():
                s.log.compact(min(event.index, s.applied))
            case ReadRequested():
                handlers = leader if s.role is Role.LEADER else follower
                handlers.request_read(s, event.token)
            case LogRead():
                _on_log_read(s, event)
            case _:
                _on_rare_event(s, event)
        return s.take_update()

    # ------------------------------------------------------------ what the shell may ask

    @property
    def member(self) -> MemberId:
        return self._s.me

    @property
    def term(self) -> Term:
        return self._s.term

    @property
    def vote(self) -> MemberId:
        return self._s.vote

    @property
    def role(self) -> Role:
        return self._s.role

    @property
    def leader(self) -> MemberId:
        """Who leads as far as we know, 0 if nobody."""
        return self._s.leader

    @property
    def leader_silent_ticks(self) -> int:
        """For how long no leader was heard, since the start at most; 0 while we lead."""
        return 0 if self._s.role is Role.LEADER else self._s.now - self._s.contact_at

    @property
    def last(self) -> EntryId:
        return self._s.log.last

    @property
    def base(self) -> EntryId:
        """The newest entry that was cut from memory."""
        return self._s.log.base

    @property
    def commit(self) -> Index:
        return self._s.log.commit

    @property
    def synced(self) -> Index:
        """How far our own disk has the log."""
        return self._s.log.synced

    @property
    def applied(self) -> Index:
        return self._s.applied

    @property
    def own_term_committed(self) -> bool:
        """Whether we lead and have committed an entry of our own term (SAFETY 4, 7)."""
        return self._s.role is Role.LEADER and self._s.own_term_committed

    @property
    def configuration(self) -> tuple[EntryId, Configuration]:
        """The configuration in force, committed or not."""
        return self._s.membership.id, self._s.membership.current

    @property
    def committed_configuration(self) -> tuple[EntryId, Configuration]:
        return self._s.membership.committed

    @property
    def joined(self) -> bool:
        """Whether this directory has synced anything of the log (SAFETY 23)."""
        return self._s.joined

    @property
    def installing(self) -> SnapshotMeta | None:
        return self._s.installing

    @property
    def transferring_to(self) -> MemberId:
        """Who is to lead next, 0 if we are not handing over."""
        return self._s.transfer_to

    @property
    def uncommitted_bytes(self) -> int:
        """Bytes of a leader's entries that have not committed; 0 elsewhere."""
        return self._s.uncommitted_bytes

    def progress(self) -> tuple[ProgressView, ...]:
        """Return what a leader knows of the others, in order of id; () elsewhere."""
        s = self._s
        last, ticks = s.log.last.index, s.config.election_ticks
        return tuple(s.peers[member].view(last, s.now, ticks) for member in sorted(s.peers))

    def committed_after(
        self, index: Index, through: Index, *, entries_max: int, bytes_max: int
    ) -> tuple[Entry, ...]:
        """Return committed entries in (index, through], bounded, but at least one if there is one.

        Assertion: `index` was not cut.
        """
        log = self._s.log
        end = min(through, log.commit, index + entries_max)
        if end <= index:
            return ()
        return tuple(log.between(index, min(end, log.batch_end(index + 1, bytes_max))))

    def entries_after(self, index: Index) -> tuple[Entry, ...]:
        """Return the tail of the log behind `index` (assertion: not cut)."""
        return tuple(self._s.log.between(index, self._s.log.last.index))

    def check(self) -> None:
        """Assert what holds after every step."""
        s = self._s
        s.log.check()
        assert s.applied <= s.log.emitted
        assert s.membership.id.index <= s.log.last.index
        assert s.membership.committed[0].index <= s.log.commit
        assert not s.messages, "the outbox was emptied"
        assert not s.messages_synced
        if s.role is Role.LEADER:
            _check_leader(s)
        else:
            assert s.leader != s.me
            assert not s.peers
            assert s.change_token is None
        if s.role in CAMPAIGNING_ROLES:
            assert s.leader == NO_MEMBER
            assert s.installing is None


def _check_leader(s: State) -> None:
    assert s.leader == s.me == s.vote
    assert s.durable, "nobody leads in a term that it could forget"
    assert s.peers.keys() == s.membership.member_ids - {s.me}
    uncommitted_bytes = changes_count = 0
    for entry in s.log.between(s.log.commit, s.log.last.index):
        uncommitted_bytes += len(entry.raw)
        changes_count += entry.kind is EntryKind.CONFIGURATION and entry.term == s.term
    assert s.uncommitted_bytes == uncommitted_bytes
    assert changes_count <= 1, "two changes of membership at once"
    for peer in s.peers.values():
        assert peer.match < peer.next
        assert peer.match <= s.log.last.index


# ---------------------------------------------------------------- events


def _on_tick(s: State, random: float) -> None:
    s.now += 1
    if s.role is Role.LEADER:
        leader.tick(s)
    else:
        follower.tick(s, random)


def _on_synced(s: State) -> None:
    """Count our own disk, as a leader's or as a candidate's."""
    if s.role is Role.LEADER:
        leader.maybe_commit(s)
    elif s.role is Role.CANDIDATE:
        election.own_vote_synced(s)


def _on_log_read(s: State, read: LogRead) -> None:
    if read.to == s.me:
        s.replay(read)
    elif s.role is Role.LEADER:
        leader.log_read(s, read)


def _on_rare_event(
    s: State,
    event: SnapshotPersisted
    | SnapshotSent
    | ChangeRequested
    | TransferRequested
    | DiskState
    | PeerLost,
) -> None:
    match event:
        case SnapshotPersisted():
            follower.snapshot_persisted(s, event.meta)
        case SnapshotSent():
            leader.snapshot_sent(s, event.to, ok=event.ok)
        case ChangeRequested():
            _on_change_requested(s, event)
        case TransferRequested():
            if s.role is Role.LEADER:
                leader.request_transfer(s, event.to)
        case DiskState():
            s.stall_ticks = event.stall_ticks  # space is the shell's to ration (SAFETY 21)
            if s.role is Role.LEADER:
                leader.disk_stalled(s)
        case PeerLost():
            if s.role is not Role.LEADER:
                follower.peer_lost(s, event.member, event.random)
        case _:
            assert_never(event)


def _on_proposed(s: State, event: Proposed) -> None:
    if s.role is Role.LEADER:
        leader.propose(s, event.payloads)
    else:
        s.proposal_dropped = True


def _on_change_requested(s: State, event: ChangeRequested) -> None:
    if s.role is Role.LEADER:
        leader.request_change(s, event)
    elif s.leader == NO_MEMBER:
        s.complete_change(event.token, "nobody is known to lead: ask again")
    else:
        s.complete_change(event.token, f"member {s.leader} leads: ask there")


# ---------------------------------------------------------------- messages


def _on_message(s: State, m: Message, nonce: bytes) -> None:
    """Settle whose message it is and which term, then call the handler of (role, message)."""
    if not _verify_nonce(s, m.sender, nonce):
        return
    if m.term > s.term and not isinstance(m, PreVoteRequest):
        if _ignores_higher_term(s, m):
            return
        s.become_follower(m.term, m.sender if isinstance(m, _FROM_LEADER) else NO_MEMBER)
    elif m.term < s.term and not isinstance(m, _REGARDLESS_OF_TERM):
        _reject_stale_term(s, m)
        return
    handler = HANDLERS[s.role].get(type(m))
    if handler is not None:
        handler(s, m)


def _verify_nonce(s: State, sender: MemberId, nonce: bytes) -> bool:
    """Refuse who speaks from another directory than the configuration names (SAFETY 22)."""
    expected = s.membership.nonces.get(sender)
    if sender == s.me:
        return False
    if expected == b"":
        leader.bind_nonce(s, sender, nonce)
        return True
    return expected is None or expected == nonce


def _ignores_higher_term(s: State, m: Message) -> bool:
    """Say whether a higher term is no reason to leave ours.

    A vote that is asked for while the leader is heard (dissertation 4.2.3), and what a member
    that is no longer in the configuration still answers.
    """
    if isinstance(m, VoteRequest):
        return not m.forced and s.lease_holds()
    return isinstance(m, AppendResponse | HeartbeatResponse) and m.sender not in s.peers


def _reject_stale_term(s: State, m: Message) -> None:
    """Tell a leader or candidate of an earlier term that its time is over."""
    match m:
        case AppendEntries() | Heartbeat():
            s.send(m.sender, HeartbeatResponse(s.me, s.term, 0, s.stall_ticks))
        case VoteRequest():
            s.send(m.sender, VoteResponse(s.me, s.term, granted=False))
        case ReadRequest():
            s.send(m.sender, ReadResponse(s.me, s.term, m.round, None))
        case _:
            pass  # an answer to a question that nobody asks any more


# ---------------------------------------------------------------- beginnings


def bootstrap_cluster(peer: Peer) -> tuple[HardState, tuple[Entry, ...]]:
    """Return what `init` writes: a cluster of one voter, committed by definition."""
    assert len(peer.nonce) == NONCE_BYTES
    configuration = Configuration(voters=(peer,), highest_member_id=peer.id)
    payload = encode_configuration(configuration)
    entry = Entry.make(Term(1), Index(1), EntryKind.CONFIGURATION, payload)
    return HardState(Term(1), peer.id, Index(1)), (entry,)


def force_new_cluster(
    peer: Peer,
    hard_state: HardState,
    last: Index,
    highest_member_id: MemberId,
    payloads: Sequence[bytes],
) -> tuple[HardState, tuple[Entry, ...]]:
    """Return what a lone survivor appends to its log up to `last`: it is the only voter now.

    All of its log is committed by that, the tail too. What was acknowledged to a client is on a
    majority, but a member hears of the commitment later: whoever cut the tail at the commit
    index that it knows would lose acknowledged writes. An entry of the tail that never committed
    was answered "outcome unknown" and may become true.
    """
    assert len(peer.nonce) == NONCE_BYTES
    highest = max(highest_member_id, peer.id)
    configuration = Configuration(voters=(peer,), highest_member_id=highest)
    term, first = Term(hard_state.term + 1), last + 1
    kinds = [EntryKind.CONFIGURATION, *(EntryKind.DATA for _ in payloads)]
    blocks = [encode_configuration(configuration), *payloads]
    entries = tuple(
        Entry.make(term, Index(first + number), kind, block)
        for number, (kind, block) in enumerate(zip(kinds, blocks, strict=True))
    )
    return HardState(term, peer.id, entries[-1].index), entries


def restore(
    hard_state: HardState,
    snapshot: SnapshotMeta | None,
    entries: Sequence[Entry],
    *,
    applied: Index,
    joined: bool = False,
) -> Restored:
    """Put together what recovery found; all of it is durable (SAFETY 14).

    `entries` are consecutive; they may begin before the snapshot, and are void if they
    contradict it (a crash between its installation and the truncation of the log). The oldest
    may be `Entry.as_stub`: memory begins behind them.
    """
    if snapshot is None:
        assert not entries or entries[0].index == 1, "the log has no beginning"
        base, kept, configurations = _split_stubs(NO_ENTRY, tuple(entries))
        return Restored(
            hard_state=hard_state,
            base=base,
            entries=kept,
            configurations=configurations,
            applied=applied,
            joined=joined,
        )
    assert snapshot.configuration_id.index > 0, "a snapshot names the entry of its configuration"
    base, kept = _entries_after_snapshot(snapshot.id, entries)
    stale = entries and not kept and entries[-1].index > snapshot.id.index
    assert applied >= base.index, "the state is older than the log"
    base, kept, configurations = _split_stubs(base, kept)
    return Restored(
        hard_state=hard_state,
        base=base,
        entries=kept,
        configurations=configurations,
        configuration=snapshot.configuration,
        configuration_id=snapshot.configuration_id,
        configuration_at=snapshot.id.index,
        applied=applied,
        joined=True,
        stale_from=Index(snapshot.id.index + 1) if stale else None,
    )


def _split_stubs(
    base: EntryId, entries: tuple[Entry, ...]
) -> tuple[EntryId, tuple[Entry, ...], tuple[Entry, ...]]:
    """Return the base and the entries behind the last hollow one, and configurations before it."""
    count = len(entries)
    while count and not entries[count - 1].is_stub:
        count -= 1
    if not count:
        return base, entries, ()
    older = entries[:count]
    configurations = [entry for entry in older if entry.kind is EntryKind.CONFIGURATION]
    return older[-1].id, entries[count:], tuple(configurations)


def _entries_after_snapshot(
    snapshot: EntryId, entries: Sequence[Entry]
) -> tuple[EntryId, tuple[Entry, ...]]:
    """Return the base and the entries after it that agree with the snapshot."""
    if not entries or entries[-1].index < snapshot.index:
        return snapshot, ()
    first = entries[0]
    assert first.index <= snapshot.index + 1, "entries between snapshot and log are missing"
    if first.index == snapshot.index + 1:
        return snapshot, tuple(entries) if first.term >= snapshot.term else ()
    if entries[snapshot.index - first.index].id != snapshot:
        return snapshot, ()
    if first.index == 1:
        return NO_ENTRY, tuple(entries)
    return first.id, tuple(entries[1:])
