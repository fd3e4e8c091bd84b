"""The follower side of Raft: log replication, the election timer and snapshots.

See dissertation section 3.5. Followers, learners and candidates share these handlers, because a
candidate that receives a message from the leader of its term becomes a follower.

Note: a delayed, duplicated or reordered append is not evidence of a conflict. The log is truncated
only at an entry whose term differs from the leader's, and never at or below the commit index.
Truncating to match every message can lose applied entries, as it did in PySyncObj.
"""

from faunadb.raft import election
from faunadb.raft.entries import Entry, EntryId, Index, MemberId, SnapshotMeta, split_entries
from faunadb.raft.events import Role
from faunadb.raft.evidence import conflicting_log, rolled_back
from faunadb.raft.messages import (
    AppendEntries,
    AppendResponse,
    Heartbeat,
    HeartbeatResponse,
    InstallSnapshot,
    StateStatus,
    TimeoutNow,
)
from faunadb.raft.state import CAMPAIGNING_ROLES, NO_MEMBER, PASSIVE_ROLES, State


def tick(s: State, random: float) -> None:
    """Start a pre-vote if the election timeout has passed."""
    if s.now == 1:
        s.reads.randomize_round(random)
    if s.timing.is_electing and not s.durable:
        s.restart_timer()  # The election cannot proceed until the vote is synced and sent.
    if s.timeout == 0:
        s.timeout = _random_timeout(s, random)
    if s.now >= max(s.timer_reset_at + s.timeout, s.timing.deferred_until):
        s.timing.is_electing = False
        if election.may_campaign(s):
            election.pre_campaign(s)
        else:
            _forget_leader(s)


def next_deadline(s: State) -> int:
    """Return the next tick at which `tick` may act."""
    if not (s.now and s.timeout and s.durable):
        return s.now + 1
    return max(s.timer_reset_at + s.timeout, s.timing.deferred_until)


def _random_timeout(s: State, random: float) -> int:
    """Return the time until the next pre-vote, which is one tick for a sole voter."""
    if s.membership.voters == {s.me} and not s.membership.outgoing:
        return 1
    return s.timing.random_timeout(random)


def _forget_leader(s: State) -> None:
    """Clear the leader after a timeout, on a member that may not campaign."""
    s.become_follower(s.term, NO_MEMBER)


def peer_lost(s: State, member: MemberId, random: float) -> None:
    """Campaign early if the lost peer is the leader, without waiting for the election timeout."""
    if member == s.leader:
        s.become_follower(s.term, NO_MEMBER)
        s.timeout = 1 + int(random * s.config.peer_lost_ticks)


def _check_sole_leader(s: State, leader: MemberId) -> None:
    if s.role is Role.LEADER:
        raise conflicting_log(f"members {leader} and {s.me} both lead term {s.term}")


def _follow(s: State, leader: MemberId) -> None:
    """Record contact with the leader of the current term and reset the election timer."""
    if s.leader != leader or s.role not in PASSIVE_ROLES:
        _check_sole_leader(s, leader)
        s.become_follower(s.term, leader)
    s.contact_at = s.timer_reset_at = s.now
    s.timing.deferred_until = 0


def on_heartbeat(s: State, m: Heartbeat) -> None:
    """Adopt the leader's measurements, advance the commit index and respond to the heartbeat."""
    _follow(s, m.sender)
    s.leader_commit = max(s.leader_commit, m.leader_commit)
    s.majority_applied = max(s.majority_applied, m.majority_applied)
    s.reached_at = max(s.reached_at, s.now - m.unanswered_ticks)
    s.log_needed_after = m.log_needed_after
    if m.discard_granted and m.discard_granted == s.discard_request and s.installing is None:
        s.has_state, s.discard_request, s.discard_state = False, 0, True
    timing = s.timing
    timing.peer_sync = m.sync_ticks
    if m.round_trip_ticks != timing.round_trip:
        timing.round_trip = m.round_trip_ticks
        s.restart_timer()
    # An empty data directory ignores the commit index, which was meant for the one it replaced.
    if m.commit > s.log.commit and s.joined and s.installing is None:
        _commit_acknowledged(s, m)
    if m.round:
        response = HeartbeatResponse(
            s.me,
            s.term,
            m.round,
            timing.stall,
            timing.sync,
            s.applied,
            _state_status(s),
            s.discard_request,
        )
        s.send(m.sender, response)


def _state_status(s: State) -> StateStatus:
    if s.has_state:
        return StateStatus.INTACT
    return StateStatus.MISSING if s.installing is None else StateStatus.INSTALLING


def _commit_acknowledged(s: State, m: Heartbeat) -> None:
    """Commit up to `m.commit`, which this member has synced and acknowledged in this term.

    The log has those entries however late the heartbeat is, unless it was rolled back. It may then
    hold replaced entries instead, so it is trusted only if it ends with an entry from this leader.
    Otherwise the next append checks it, and carries the commit index too.
    """
    if m.commit <= s.log.last.index and s.log.last.term == m.term:
        s.commit_to(m.commit)
    elif s.joined_before_start:  # Otherwise the heartbeat may be for the previous directory.
        if m.commit > s.log.last.index:
            raise rolled_back(m.sender, m.commit)
        s.acknowledged = EntryId(m.term, m.commit)


# ---------------------------------------------------------------- the log


def on_append_entries(s: State, m: AppendEntries) -> None:
    """Append the entries if the log contains `m.prev`, and acknowledge them after the fsync."""
    _follow(s, m.sender)
    s.leader_commit = max(s.leader_commit, m.commit)
    if s.installing is not None:
        return  # The snapshot will replace the log, and the leader will retry.
    entries = split_entries(m.block)
    if m.prev.index < s.log.commit:
        _skip_committed(s, m, entries)
    elif s.log.has(m.prev):
        _accept(s, m, entries)
    elif s.acknowledged.term == m.term and m.prev.index <= s.acknowledged.index:
        raise rolled_back(m.sender, m.prev.index)
    else:
        hint = s.log.find_conflict_by_term(m.prev)
        s.send(m.sender, AppendResponse(s.me, s.term, m.prev.index, rejected=True, hint=hint))


def _skip_committed(s: State, m: AppendEntries, entries: tuple[Entry, ...]) -> None:
    """Accept only the entries after the commit index, up to which the logs are known to match."""
    commit = s.log.commit
    if any(entry.index == commit and not s.log.has(entry.id) for entry in entries):
        raise conflicting_log(f"member {m.sender} leads without the committed entry {commit}")
    _accept(s, m, tuple(entry for entry in entries if entry.index > s.log.commit))


def _accept(s: State, m: AppendEntries, entries: tuple[Entry, ...]) -> None:
    """Append the new ones among `entries`, which follow an entry that matches the leader's log."""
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
    """Request the installation of a snapshot if it is ahead of the commit index.

    If the log already contains the snapshot's last entry, advancing the commit index is enough. A
    snapshot from an earlier term is still valid, because it holds only committed entries. A
    transfer can take long, so the message does not count as contact with the leader.

    A member without a state installs any snapshot from which its log can continue.
    """
    snapshot_id = m.meta.id
    if s.installing is not None or not m.meta.configuration_id.index:
        return
    if s.log.has(snapshot_id):
        s.commit_to(snapshot_id.index)
    if snapshot_id.index > s.log.commit:
        if s.role in CAMPAIGNING_ROLES:
            s.become_follower(s.term, NO_MEMBER)
        s.installing = s.install_snapshot = m.meta
    elif not s.has_state and snapshot_id.index >= s.applied:
        s.installing, s.awaits_sync = m.meta, True
        install_if_synced(s)
    elif s.leader != NO_MEMBER:
        s.send_synced(s.leader, AppendResponse(s.me, s.term, s.log.commit))


def install_if_synced(s: State) -> None:
    """Begin an installation that keeps the log, once the log is durable up to the snapshot."""
    if s.awaits_sync and s.installing is not None and s.installing.id.index <= s.log.synced:
        s.install_snapshot = s.installing
        s.awaits_sync = False


def snapshot_persisted(s: State, meta: SnapshotMeta) -> None:
    """Continue from an installed snapshot and report the new position to the leader.

    A log that contains the snapshot's entry is kept, because this member may have acknowledged the
    entries after it.
    """
    assert s.installing == meta, "the installed snapshot is not the requested one"
    s.installing, s.discard_request = None, 0
    s.has_state, s.blocks_election = True, False
    if meta.id.index <= s.log.commit:
        s.resume_after_snapshot(meta.id.index)
    else:
        s.reset_to_snapshot(meta)
    if s.leader != NO_MEMBER:
        s.send_synced(s.leader, AppendResponse(s.me, s.term, meta.id.index))


# ---------------------------------------------------------------- leadership transfer


def on_timeout_now(s: State, m: TimeoutNow) -> None:
    """Campaign immediately, without a pre-vote, as the target of a leadership transfer."""
    del m
    if election.may_campaign(s, forced=True):
        election.campaign(s, forced=True)
