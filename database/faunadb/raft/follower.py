"""What everybody else does: follow a leader's log, notice that it is gone, ask it for reads.

Raft 5.3; the handlers serve followers, learners and candidates alike, since a candidate that
hears the leader of its term becomes its follower.

Trap: an append that is late, doubled or out of order proves no conflict. The log is shortened
only where an entry of another term stands in its way, and never at or below the commit index
(PySyncObj shortened it to fit every message, and lost what had been applied).
"""

from faunadb.raft import election
from faunadb.raft.entries import Entry, Index, MemberId, SnapshotMeta, split_entries
from faunadb.raft.events import Role
from faunadb.raft.messages import (
    AppendEntries,
    AppendResponse,
    Heartbeat,
    HeartbeatResponse,
    InstallSnapshot,
    ReadRequest,
    ReadResponse,
    TimeoutNow,
)
from faunadb.raft.reads import QueuedRead
from faunadb.raft.state import CAMPAIGNING_ROLES, NO_MEMBER, PASSIVE_ROLES, State


def tick(s: State, random: float) -> None:
    """Campaign when no leader was heard for a whole timeout; repeat unanswered questions."""
    if s.now == 1:
        s.reads.randomize_round(random)
    if s.timeout == 0:
        s.timeout = _random_timeout(s, random)
    if s.now - s.timer_reset_at >= s.timeout:
        if election.may_campaign(s):
            election.pre_campaign(s)
        else:
            _forget_leader(s)
    if s.now % s.config.heartbeat_ticks == 0 and (s.reads.running or s.reads.waiting):
        for read in s.reads.expire(s.now - s.config.election_ticks):
            s.complete_read(read, None)
        _send_read_request(s)


def _random_timeout(s: State, random: float) -> int:
    """Return election_ticks .. 2 * election_ticks - 1; a sole voter waits for its disk only."""
    sole = s.membership.voters == {s.me} and not s.membership.outgoing
    if sole and s.role is not Role.CANDIDATE:
        return 1
    return s.config.election_ticks + int(random * s.config.election_ticks)


def _forget_leader(s: State) -> None:
    """Stop believing in a leader that is silent, without a right to succeed it."""
    s.become_follower(s.term, NO_MEMBER)


def peer_lost(s: State, member: MemberId, random: float) -> None:
    """End the lease of a leader whose host refuses connections; ask for votes soon (SAFETY 5)."""
    if member == s.leader:
        s.become_follower(s.term, NO_MEMBER)
        s.timeout = 1 + int(random * s.config.peer_lost_ticks)


def _follow(s: State, leader: MemberId) -> None:
    """Note that the leader of our term was heard."""
    if s.leader != leader or s.role not in PASSIVE_ROLES:
        assert s.role is not Role.LEADER, f"{leader} and {s.me} both lead term {s.term}"
        s.become_follower(s.term, leader)
    s.contact_at = s.timer_reset_at = s.now


def on_heartbeat(s: State, m: Heartbeat) -> None:
    """Answer; a leader whose disk hangs does not count as heard (etcd #13527)."""
    assert s.role is not Role.LEADER, f"{m.sender} and {s.me} both lead term {s.term}"
    if m.stall_ticks < s.config.election_ticks:
        _follow(s, m.sender)
    if m.commit > s.log.commit and s.joined and s.installing is None:
        s.commit_to(m.commit)  # an empty directory is not meant: it replaced one that had this
    if m.round:
        s.send(m.sender, HeartbeatResponse(s.me, s.term, m.round, s.stall_ticks))


# ---------------------------------------------------------------- the log


def on_append_entries(s: State, m: AppendEntries) -> None:
    """Take over what follows an entry that we have, and acknowledge it when it is on disk."""
    _follow(s, m.sender)
    if s.installing is not None:
        return  # the log is about to be replaced; the leader will ask again
    entries = split_entries(m.block)
    if m.prev.index < s.log.commit:
        _skip_committed(s, m, entries)
    elif s.log.has(m.prev):
        _accept(s, m, entries)
    else:
        hint = s.log.find_conflict_by_term(m.prev)
        s.send(m.sender, AppendResponse(s.me, s.term, m.prev.index, rejected=True, hint=hint))


def _skip_committed(s: State, m: AppendEntries, entries: tuple[Entry, ...]) -> None:
    """Look only at what lies behind the commit index: up to there the logs are equal."""
    _accept(s, m, tuple(entry for entry in entries if entry.index > s.log.commit))


def _accept(s: State, m: AppendEntries, entries: tuple[Entry, ...]) -> None:
    """Append what is new. `entries` follow an entry that we share with the leader."""
    through = entries[-1].index if entries else max(m.prev.index, s.log.commit)
    new_entries = _skip_existing(s, entries)
    if new_entries:
        if new_entries[0].index <= s.log.last.index:
            s.truncate(new_entries[0].index)
        s.append(new_entries)
    if m.commit > s.log.commit:
        s.commit_to(Index(min(m.commit, through)))
    s.send_synced(m.sender, AppendResponse(s.me, s.term, through))


def _skip_existing(s: State, entries: tuple[Entry, ...]) -> tuple[Entry, ...]:
    for offset, entry in enumerate(entries):
        if s.log.term_at(entry.index) != entry.term:
            return entries[offset:]
    return ()


# ---------------------------------------------------------------- snapshots


def on_install_snapshot(s: State, m: InstallSnapshot) -> None:
    """Ask for a snapshot to be installed if it holds something that we do not know committed.

    A snapshot of an earlier term is as good: what it holds was committed. It took long to
    come, so it says nothing about who leads now.
    """
    snapshot_id = m.meta.id
    assert m.meta.configuration_id.index > 0, "a snapshot names the entry of its configuration"
    if s.installing is not None:
        return
    if s.log.has(snapshot_id):
        s.commit_to(snapshot_id.index)
    if snapshot_id.index > s.log.commit:
        if s.role in CAMPAIGNING_ROLES:
            s.become_follower(s.term, NO_MEMBER)
        s.installing = s.install_snapshot = m.meta
    elif s.leader != NO_MEMBER:
        s.send_synced(s.leader, AppendResponse(s.me, s.term, s.log.commit))


def snapshot_persisted(s: State, meta: SnapshotMeta) -> None:
    """Go on from a snapshot that is durable and swapped in."""
    assert s.installing == meta, "only what was asked for is installed"
    s.installing = None
    s.reset_to_snapshot(meta)
    if s.leader != NO_MEMBER:
        s.send_synced(s.leader, AppendResponse(s.me, s.term, meta.id.index))


# ---------------------------------------------------------------- reads and transfer


def request_read(s: State, token: int) -> None:
    """Ask the leader for a read index, or say at once that nobody is known to lead."""
    read = QueuedRead(NO_MEMBER, token, s.now)
    if s.leader == NO_MEMBER:
        s.complete_read(read, None)
        return
    s.reads.add(read)
    if not s.reads.running:
        _send_read_request(s)


def _send_read_request(s: State) -> None:
    if s.now and s.leader != NO_MEMBER and (s.reads.running or s.reads.waiting):
        s.send(s.leader, ReadRequest(s.me, s.term, s.reads.begin()))


def on_read_request(s: State, m: ReadRequest) -> None:
    s.send(m.sender, ReadResponse(s.me, s.term, m.round, None))


def on_read_response(s: State, m: ReadResponse) -> None:
    if m.sender != s.leader:
        return
    for read in s.reads.confirm(m.round):
        s.complete_read(read, m.index)
    if s.reads.waiting and not s.reads.running:
        _send_read_request(s)


def on_timeout_now(s: State, m: TimeoutNow) -> None:
    """Campaign without a pre-vote: the leader itself hands over."""
    del m
    if election.may_campaign(s):
        election.campaign(s, forced=True)
