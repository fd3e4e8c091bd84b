"""The leader side of Raft: replication, commit, ReadIndex, membership changes and transfer.

See dissertation sections 3.5 and 3.6 (replication and commit), 3.10 (leadership transfer), 4
(membership) and 6.4 (reads). The functions take the `State` as their first argument. Those named
`on_...` are message handlers, registered in `core.py`.

Note: a leader that is removing itself is not in its own configuration, and its own disk then does
not count. Always compute a quorum from the configuration and never assume that it includes the
leader.

The numbered safety rules are in `docs/internals/safety.md`.
"""

from collections.abc import Sequence
from itertools import accumulate

from faunadb.raft.entries import (
    Configuration,
    Entry,
    EntryId,
    EntryKind,
    Index,
    MemberId,
    Peer,
    encode_configuration,
    join_entries,
)
from faunadb.raft.events import ChangeOp, ChangeRequested, LogRead, ReadLog, Role, SendSnapshot
from faunadb.raft.evidence import conflicting_log
from faunadb.raft.membership import add_learner, leave_joint, promote, remove, swap
from faunadb.raft.messages import (
    COUNT_MAX,
    AppendEntries,
    AppendResponse,
    Heartbeat,
    HeartbeatResponse,
    StateStatus,
    TimeoutNow,
)
from faunadb.raft.progress import Progress, ProgressState
from faunadb.raft.quorum import joint_value
from faunadb.raft.reads import QueuedRead
from faunadb.raft.state import NO_MEMBER, State

PROBE_BYTES_MAX = 16 * 1024  # of entries; see `_needs_empty_probe`
FIRST_LOG_BYTES_MAX = 8 * 1024 * 1024  # a peer with an empty log gets a snapshot instead of more

# ---------------------------------------------------------------- leadership


def become_leader(s: State) -> None:
    """Become leader and append a NOOP to commit earlier terms' entries (dissertation 3.6.2)."""
    s.role, s.leader, s.votes = Role.LEADER, s.me, {}
    s.timing.is_electing = False
    s.timing.peers_busy_until = 0
    s.peers = {}
    s.transfer_to = NO_MEMBER
    s.discard_request = 0
    s.uncommitted_bytes = sum(len(e.raw) for e in s.log.iter_from(s.log.commit + 1))
    s.term_start_index = s.log.last.index + 1
    s.heartbeat_at = s.now
    _update_peers(s)
    _append(s, EntryKind.NOOP, [b""])


def tick(s: State) -> None:
    """Send heartbeats when they are due, or step down if contact with a quorum is lost."""
    if s.now - s.heartbeat_at < s.config.heartbeat_ticks:
        if s.read_quorum and s.reads.running:
            s.read_quorum = ()  # A member of that quorum may have failed.
            _begin_round(s)
        return
    s.heartbeat_at = s.now
    s.read_quorum = ()
    _update_timing(s)
    applied = {member: peer.applied for member, peer in s.peers.items()} | {s.me: s.applied}
    s.majority_applied = Index(joint_value(s.membership.voters, s.membership.outgoing, applied))
    if s.now - _last_quorum_contact(s) > s.timing.quorum_timeout:
        s.become_follower(s.term, NO_MEMBER)  # CheckQuorum (dissertation 6.2)
        return
    if s.transfer_to != NO_MEMBER:
        _advance_transfer(s)
    for read in s.reads.expire(s.now - s.timing.contact_timeout):
        s.complete_read(read.token, None)
    s.log_needed_after = _log_needed_after(s)
    _grant_discards(s)
    _send_heartbeats(s, s.reads.begin(cover=s.own_term_committed), tuple(s.peers))


def next_deadline(s: State) -> int:
    """Return the next tick at which `tick` may act."""
    may_repeat_round = s.read_quorum and s.reads.running
    return s.now + 1 if may_repeat_round else s.heartbeat_at + s.config.heartbeat_ticks


def _update_timing(s: State) -> None:
    """Combine the voters' measurements. The heartbeats pass the result on to the followers."""
    voters = s.membership.voters | s.membership.outgoing
    active = [peer for peer in s.peers.values() if peer.is_in_contact(s.now, s.timing)]
    s.timing.peer_sync = max([p.sync_ticks for p in active if p.member in voters], default=0)
    round_trips = {member: peer.round_trip.ticks for member, peer in s.peers.items()}
    s.timing.round_trip = _time_for_quorum(s, round_trips | {s.me: 0})


def _time_for_quorum(s: State, ticks: dict[MemberId, int]) -> int:
    """Return the time that the fastest quorum needs. A voter missing from `ticks` needs forever."""
    spare = {member: COUNT_MAX - needed for member, needed in ticks.items()}
    return COUNT_MAX - joint_value(s.membership.voters, s.membership.outgoing, spare)


def _last_quorum_contact(s: State) -> int:
    """Return the latest tick until which a quorum has been in contact, or counts as busy."""
    contact_at = {member: peer.last_contact_at for member, peer in s.peers.items()}
    contact_at[s.me] = s.now
    contact = joint_value(s.membership.voters, s.membership.outgoing, contact_at)
    return max(contact, s.timing.peers_busy_until)


def _send_heartbeats(s: State, round_: int, to: Sequence[MemberId]) -> None:
    for member in to:
        peer = s.peers.get(member)
        if peer is not None:
            commit = min(s.log.commit, peer.match)
            peer.commit_sent = max(peer.commit_sent, commit)
            peer.round_trip.on_sent(round_, s.now)
            _send_heartbeat(s, peer, commit, round_)


def _send_heartbeat(s: State, peer: Progress, commit: Index, round_: int) -> None:
    sync = max(s.timing.sync, s.timing.peer_sync)
    round_trip = max(s.timing.round_trip, peer.round_trip.ticks)
    unanswered = s.now - peer.last_contact_at
    granted = peer.report.discard_request if peer.report.is_discard_granted else 0
    heartbeat = Heartbeat(
        s.me,
        s.term,
        commit,
        round_,
        sync,
        round_trip,
        s.log.commit,
        s.majority_applied,
        unanswered,
        s.log_needed_after,
        granted,
    )
    s.send(peer.member, heartbeat)


def _log_needed_after(s: State) -> Index:
    """Return the lowest index after which a member may need the log.

    A member that has acknowledged nothing in this term counts with the previous result. So does one
    without a state, because the next leader needs the log to continue its snapshot.
    """
    needed = [peer.match if peer.report.is_intact else 0 for peer in s.peers.values()]
    return min([s.log.commit, *(Index(index or s.log_needed_after) for index in needed)])


def _new_progress(s: State, member: MemberId, nonce: bytes) -> Progress:
    return Progress(member, nonce, last=s.log.last.index, now=s.now, round_trip=s.timing.round_trip)


def _update_peers(s: State) -> None:
    """Align `s.peers` with the configuration, resetting any peer whose nonce has changed."""
    peers: dict[MemberId, Progress] = {}
    for peer in s.membership.current.all_peers():
        if peer.id == s.me:
            continue
        progress = s.peers.get(peer.id)
        if progress is None or peer.nonce not in {b"", progress.nonce}:
            progress = _new_progress(s, peer.id, peer.nonce)
        peers[peer.id] = progress
    s.peers = peers
    s.read_quorum = ()


def bind_nonce(s: State, member: MemberId, nonce: bytes) -> None:
    """Bind a learner's progress to the data directory that it connects from (safety rule 22).

    Only a learner that was added without a nonce can present a new one. Its progress is then reset.
    """
    peer = s.peers.get(member)
    if peer is not None and peer.nonce != nonce:
        s.peers[member] = _new_progress(s, member, nonce)


# ---------------------------------------------------------------- replication


def propose(s: State, payloads: Sequence[bytes]) -> None:
    """Append all payloads, or drop all of them during a transfer or if too much is uncommitted."""
    size = sum(len(payload) for payload in payloads)
    full = s.uncommitted_bytes and s.uncommitted_bytes + size > s.config.uncommitted_bytes_max
    if full or s.transfer_to != NO_MEMBER:
        s.proposal_dropped = True
    elif payloads:
        _append(s, EntryKind.DATA, payloads)


def _append(s: State, kind: EntryKind, payloads: Sequence[bytes]) -> EntryId:
    """Append entries and replicate them in parallel with the local write (dissertation 10.2.1)."""
    start = s.log.last.index + 1
    entries = [
        Entry.make(s.term, Index(index), kind, payload)
        for index, payload in enumerate(payloads, start)
    ]
    s.uncommitted_bytes += sum(len(entry.raw) for entry in entries)
    s.append(entries)
    if kind is EntryKind.CONFIGURATION:
        _update_peers(s)
        _confirm_reads(s)  # A pending round may no longer need the member that was removed.
    for peer in s.peers.values():
        send_entries(s, peer)
    return s.log.last


def send_entries(s: State, peer: Progress) -> bool:
    """Send the peer's missing entries within its inflight limits. Return True if any was sent."""
    config = s.config
    sent = False
    while peer.next <= s.log.last.index or peer.state is ProgressState.PROBE:
        if not peer.may_send(config.inflight_messages_max, config.inflight_bytes_max):
            break
        prev = peer.next - 1
        term = s.log.term_at(prev)
        if term is None or (prev == 0 and _exceeds(s, peer, FIRST_LOG_BYTES_MAX)):
            _fetch_missing(s, peer)
            break
        block, last = (b"", prev) if _needs_empty_probe(s, peer) else _encode_block(s, peer.next)
        _send_append(s, peer, EntryId(term, Index(prev)), block, last)
        if block or peer.state is ProgressState.PROBE:
            peer.on_sent(last, len(block))
        sent = True
    return sent


def _needs_empty_probe(s: State, peer: Progress) -> bool:
    """Return True if the peer is being probed and its next entries are too large for a probe.

    A probe is repeated after each heartbeat response, and those overtake it on a slow link. Large
    entries are therefore sent only once the logs are known to match (safety rule M18).
    """
    return peer.state is ProgressState.PROBE and _exceeds(s, peer, PROBE_BYTES_MAX)


def _exceeds(s: State, peer: Progress, bytes_max: int) -> bool:
    """Return True if the entries that the peer has not been sent have more than `bytes_max`."""
    sizes = accumulate(len(entry.raw) for entry in s.log.iter_from(peer.next))
    return any(size > bytes_max for size in sizes)


def _fetch_missing(s: State, peer: Progress) -> None:
    """Request the entries that a peer needs from the WAL, because they are not sent from memory.

    A peer with an empty log gets a snapshot instead. That is no larger than the whole log, and a
    follower can send it.
    """
    if peer.next == 1:
        _request_snapshot(s, peer)
    else:
        peer.reading_disk = True
        s.read_log.append(ReadLog(peer.member, Index(peer.next - 1)))


def _request_snapshot(s: State, peer: Progress) -> None:
    peer.become_snapshot()
    if not peer.report.is_repairing:
        s.send_snapshot.append(SendSnapshot(peer.member, Index(peer.next)))


def _send_append(s: State, peer: Progress, prev: EntryId, block: bytes, last: int) -> None:
    commit = s.log.commit
    peer.commit_sent = max(peer.commit_sent, min(commit, last))
    s.send(peer.member, AppendEntries(s.me, s.term, prev, commit, block))


def log_read(s: State, read: LogRead) -> None:
    """Send a peer the entries read from the WAL, or a snapshot if the WAL does not have them.

    A peer that is still being probed gets an empty append. The entries are read again once the logs
    are known to match.
    """
    peer = s.peers.get(read.to)
    if peer is None or not peer.reading_disk:
        return
    peer.reading_disk = False
    if read.after == peer.next - 1:
        if read.prev is None:
            _request_snapshot(s, peer)
        elif peer.state is ProgressState.PROBE:
            _send_append(s, peer, read.prev, b"", read.after)
            peer.on_sent(read.after, 0)
        else:
            block = join_entries(read.entries)
            last = read.entries[-1].id
            _send_append(s, peer, read.prev, block, last.index)
            peer.on_sent_from_disk(last, len(block))
    send_entries(s, peer)


def _send_empty_append(s: State, peer: Progress) -> None:
    """Send an empty append after the last one, which the peer rejects if a message was lost."""
    prev = peer.next - 1
    term = s.log.term_at(prev)
    if term is None and peer.last_from_disk.index == prev:
        term = peer.last_from_disk.term
    if term is not None:
        _send_append(s, peer, EntryId(term, Index(prev)), b"", prev)
    elif not peer.reading_disk:
        peer.become_probe()
        send_entries(s, peer)


def _encode_block(s: State, start: int) -> tuple[bytes, int]:
    """Return a block of entries from `start` on, and the last index in it.

    Blocks are cached for one step, so peers at the same position share the bytes.
    """
    if start > s.log.last.index:
        return b"", start - 1
    cached = s.blocks.get(start)
    if cached is None:
        last = s.log.batch_end(start, s.config.append_bytes_max)
        cached = s.blocks[start] = (join_entries(s.log.between(start - 1, last)), last)
    return cached


def on_append_response(s: State, m: AppendResponse) -> None:
    peer = s.peers.get(m.sender)
    if peer is None:
        return
    peer.last_contact_at = s.now
    if m.rejected:
        if peer.on_rejected(m.index, s.log.find_conflict_by_term(m.hint).index):
            send_entries(s, peer)
        return
    if m.index > s.log.last.index:
        raise conflicting_log(f"member {m.sender} has entry {m.index}, which this leader lacks")
    advanced = peer.on_accepted(m.index)
    peer.update_catch_up(s.log.last.index, s.now)
    if advanced:
        maybe_commit(s)
        if s.transfer_to == m.sender:
            _advance_transfer(s)
    # The commit above may have removed the peer or made this leader step down.
    if s.peers.get(m.sender) is peer and not send_entries(s, peer):
        _send_commit(s, peer)


def on_heartbeat_response(s: State, m: HeartbeatResponse) -> None:
    peer = s.peers.get(m.sender)
    if peer is None:
        return
    is_first_in_tick = peer.last_contact_at < s.now
    peer.last_contact_at = s.now
    peer.paused = False
    peer.stall_ticks = m.stall_ticks
    peer.sync_ticks = m.sync_ticks
    peer.applied = m.applied
    if peer.report.on_response(m, s.reads.round) and m.state_status is StateStatus.MISSING:
        _repair(s, peer)
    peer.round_trip.on_response(m.round, s.now)
    if m.round > peer.round_acked:
        peer.round_acked = m.round
        if s.reads.running:
            _confirm_reads(s)
    peer.update_catch_up(s.log.last.index, s.now)
    if peer.match == s.log.last.index or peer.state is ProgressState.SNAPSHOT:
        return
    if not send_entries(s, peer) and peer.state is ProgressState.REPLICATE and is_first_in_tick:
        # Nothing more can be sent, but some entries are unacknowledged. They are usually still
        # being synced, so this is not repeated for every read round.
        _send_empty_append(s, peer)


def snapshot_sent(s: State, to: MemberId, *, ok: bool) -> None:
    """Resume replication after a snapshot transfer, or retry a failed one after a heartbeat."""
    peer = s.peers.get(to)
    if peer is not None:
        peer.on_snapshot_finished(s.log.last.index, ok=ok)
        peer.report.on_snapshot_finished(s.reads.round)


# ---------------------------------------------------------------- members without a state


def _repair(s: State, peer: Progress) -> None:
    """Send a snapshot to a peer without a state, unless one is being sent."""
    if not peer.report.is_repairing and peer.state is not ProgressState.SNAPSHOT:
        peer.report.is_repairing = True
        s.send_snapshot.append(SendSnapshot(peer.member, peer.applied))


def _grant_discards(s: State) -> None:
    """Allow a peer to delete its state if a majority without it has reported intact states since.

    Their logs must have the entries that only the peer's state still holds. A peer with a grant
    does not count for the next one.
    """
    for peer in s.peers.values():
        report = peer.report
        if not report.discard_request or report.is_discard_granted or s.membership.pending:
            continue
        rounds = {
            member: other.report.round
            for member, other in s.peers.items()
            if other is not peer
            and other.report.is_intact
            and other.match >= report.discard_index
            and other.is_in_contact(s.now, s.timing)
        }
        rounds[s.me] = s.reads.round
        confirmed = joint_value(s.membership.voters, s.membership.outgoing, rounds)
        report.is_discard_granted = confirmed >= report.discard_round


def _has_state(s: State, member: MemberId) -> bool:
    return member == s.me or s.peers[member].report.is_intact


def _check_intact_quorum(s: State, planned: Configuration) -> str:
    """Return an error message if `planned` removes a state that a majority needs, or ""."""
    remaining = {peer.id for peer in planned.voters}
    lacking = sorted(member for member in remaining if not _has_state(s, member))
    removes_state = any(_has_state(s, member) for member in s.membership.voters - remaining)
    if removes_state and len(lacking) * 2 >= len(remaining):
        return (
            f"{len(lacking)} of the {len(remaining)} remaining voters have no intact state: "
            f"{lacking}; retry after they have received a snapshot"
        )
    return ""


# ---------------------------------------------------------------- commit


def maybe_commit(s: State) -> None:
    """Commit the highest index that a quorum has synced, if its entry is of the current term.

    Entries of earlier terms commit only indirectly (dissertation 3.6.2).
    """
    if s.log.commit == s.log.last.index:
        return
    reached: dict[MemberId, int] = {member: peer.match for member, peer in s.peers.items()}
    reached[s.me] = s.log.synced
    index = joint_value(s.membership.voters, s.membership.outgoing, reached)
    before = s.log.commit
    if index <= before or s.log.term_at(index) != s.term:
        return
    committed_bytes = sum(len(entry.raw) for entry in s.log.between(before, index))
    s.uncommitted_bytes -= committed_bytes
    if allowance := s.timing.write_allowance(committed_bytes):
        s.timing.peers_busy_until = s.now + allowance  # All followers decode it at the same time.
    pending = s.membership.pending
    s.commit_to(Index(index))
    for peer in s.peers.values():
        _send_commit(s, peer)
    if s.reads.waiting and not s.reads.running:
        _begin_round(s)
    if (pending and not s.membership.pending) or before < s.term_start_index:
        _configuration_committed(s)


def _send_commit(s: State, peer: Progress) -> None:
    """Send the commit index to an up-to-date peer, which has no append to learn it from."""
    if peer.match == s.log.last.index and peer.commit_sent < s.log.commit:
        peer.commit_sent = s.log.commit
        _send_heartbeat(s, peer, s.log.commit, 0)


def _configuration_committed(s: State) -> None:
    """Leave a committed joint configuration, or complete the change and step down if removed."""
    configuration = s.membership.current
    if s.membership.pending:
        return
    if configuration.voters_outgoing:
        _append_configuration(s, leave_joint(configuration))
        return
    if s.change_token is not None:
        s.complete_change(s.change_token, "")
        s.change_token = None
    if not s.membership.is_voter(s.me):
        step_down(s)


# ---------------------------------------------------------------- reads


def request_read(s: State, token: int) -> None:
    """Queue a read for the next round, or fail it if this member is not the leader."""
    if s.role is not Role.LEADER:
        s.complete_read(token, None)
        return
    s.reads.add(QueuedRead(token, s.now))
    if not s.reads.running and s.own_term_committed:
        _begin_round(s)


def _begin_round(s: State) -> None:
    """Send a round of heartbeats to confirm leadership for all queued reads.

    The first round of a heartbeat interval goes to all voters. Later ones go only to the quorum
    that confirmed it first, which halves the messages, until a tick finds one of them unconfirmed.
    """
    if not s.own_term_committed:
        return
    round_ = s.reads.begin()
    _send_heartbeats(
        s, round_, s.read_quorum or sorted(s.membership.voters | s.membership.outgoing)
    )
    _confirm_reads(s)


def _confirm_reads(s: State) -> None:
    """Complete the reads whose round a quorum has acknowledged, then start the next round."""
    reached = {member: peer.round_acked for member, peer in s.peers.items()}
    reached[s.me] = s.reads.round
    round_ = joint_value(s.membership.voters, s.membership.outgoing, reached)
    if round_ == s.reads.round and s.reads.running and not s.read_quorum:
        s.read_quorum = tuple([m for m, peer in s.peers.items() if peer.round_acked == round_])
    for read in s.reads.confirm(round_):
        s.complete_read(read.token, s.log.commit)
    if s.reads.waiting and not s.reads.running:
        _begin_round(s)


# ---------------------------------------------------------------- membership


def request_change(s: State, request: ChangeRequested) -> None:
    """Append the requested configuration, or reject the request with an error message."""
    planned = _check_preconditions(s, request) or _next_configuration(s, request)
    if not isinstance(planned, str):
        planned = _check_active_quorum(s, planned) or _check_intact_quorum(s, planned) or planned
    if isinstance(planned, str):
        s.complete_change(request.token, planned)
    else:
        s.change_token = request.token
        _append_configuration(s, planned)


def _check_preconditions(s: State, request: ChangeRequested) -> str:
    """Return the reason why no membership change can start now, or "" if one can."""
    committed_id, configuration = s.membership.committed
    # Without this check, single-server changes of two terms can produce disjoint majorities
    # (Ongaro, raft-dev mailing list, July 2015).
    if not s.own_term_committed:
        return "the leader has not yet committed an entry in its term; retry shortly"
    if s.membership.pending or configuration.voters_outgoing:
        return "another membership change is in progress; retry after it commits"
    if s.transfer_to != NO_MEMBER:
        return f"leadership is being transferred to member {s.transfer_to}"
    if request.expected != committed_id:
        return (
            f"the configuration is not the expected one {_format_id(request.expected)}: "
            f"it is {_format_id(committed_id)} now"
        )
    return ""


def _next_configuration(s: State, request: ChangeRequested) -> Configuration | str:
    """Return the configuration after the requested change, or an error message."""
    current = s.membership.current
    match request.op:
        case ChangeOp.ADD_LEARNER:
            return add_learner(current, request.member)
        case ChangeOp.REMOVE:
            return remove(current, request.member.id)
        case ChangeOp.PROMOTE:
            planned = promote(current, request.member)
        case ChangeOp.SWAP:
            planned = swap(current, request.member, request.outgoing)
    return planned if isinstance(planned, str) else _check_caught_up(s, request.member) or planned


def _check_active_quorum(s: State, planned: Configuration) -> str:
    """Return an error message if `planned` would lack a responsive majority, or ""."""
    for voters in (planned.voters, planned.voters_outgoing):
        inactive = [peer.id for peer in voters if not _is_active(s, peer.id)]
        if len(inactive) * 2 >= len(voters) > 0:
            return f"{len(inactive)} of the {len(voters)} voters are unresponsive: {inactive}"
    return ""


def is_working(s: State) -> bool:
    """Return True if this leader is up to date, and it and a quorum have disks that do not hang."""
    responsive = {member: 0 for member, p in s.peers.items() if p.is_responsive(s.now, s.timing)}
    return (
        s.applied >= s.term_start_index
        and not s.timing.own_disk_hangs
        and _time_for_quorum(s, responsive | {s.me: 0}) == 0
    )


def _is_active(s: State, member: MemberId) -> bool:
    peer = s.peers.get(member)
    return member == s.me or (peer is not None and peer.is_in_contact(s.now, s.timing))


def _check_caught_up(s: State, learner: Peer) -> str:
    """Return the reason why `learner` cannot be promoted yet, or "" if it can.

    It must use the data directory in the request (safety rule 22) and have caught up with the log
    (dissertation 4.2.1).
    """
    peer = s.peers[learner.id]
    if peer.nonce != learner.nonce:
        return f"member {peer.member} has a different data directory (nonce) than the request"
    if not peer.report.is_intact:
        return f"member {peer.member} has no intact state; retry after it has received a snapshot"
    if not peer.keeps_up(s.log.last.index, s.now, s.timing):
        missing_count = s.log.last.index - peer.match
        return f"member {peer.member} has not caught up: it lacks {missing_count} entries"
    return ""


def _append_configuration(s: State, configuration: Configuration) -> None:
    _append(s, EntryKind.CONFIGURATION, [encode_configuration(configuration)])


def _format_id(id_: EntryId) -> str:
    return f"({id_.term}, {id_.index})"


# ---------------------------------------------------------------- leadership transfer


def request_transfer(s: State, to: MemberId, excluded: frozenset[int]) -> None:
    """Start a leadership transfer to the voter `to`, or to the best candidate if it is 0.

    Proposals are dropped during the transfer, which is abandoned after the contact timeout plus the
    time that the target's disk needs. A target that is not another voter with a state is ignored.
    """
    if s.role is not Role.LEADER:
        return
    target = to if to != NO_MEMBER else _transfer_target(s, excluded)
    if target in s.peers and target in s.membership.voters and _has_state(s, target):
        s.transfer_to = target
        allowance = s.timing.allowance_for(s.peers[target].sync_ticks)
        s.transfer_until = s.now + s.timing.contact_timeout + allowance
        _advance_transfer(s)


def _advance_transfer(s: State) -> None:
    """Send `TimeoutNow` once the target has the whole log, or abandon an expired transfer."""
    peer = s.peers.get(s.transfer_to)
    if peer is None or s.now >= s.transfer_until:
        s.transfer_to = NO_MEMBER
    elif peer.match == s.log.last.index:
        s.send(peer.member, TimeoutNow(s.me, s.term))


def _transfer_target(s: State, excluded: frozenset[int] = frozenset()) -> MemberId:
    """Return the responsive voter with a state and the most entries, or `NO_MEMBER`."""
    eligible = [
        peer
        for member, peer in s.peers.items()
        if member in s.membership.voters - excluded
        and peer.is_responsive(s.now, s.timing)
        and peer.report.is_intact
    ]
    best = max(
        eligible,
        key=lambda peer: (peer.match, -peer.expected_sync_ticks(s.now), -peer.member),
        default=None,
    )
    return best.member if best else NO_MEMBER


def step_down(s: State) -> None:
    """Step down immediately, and prompt the best remaining voter to campaign."""
    target = _transfer_target(s)
    if target != NO_MEMBER:
        s.send(target, TimeoutNow(s.me, s.term))
    s.become_follower(s.term, NO_MEMBER)


def disk_stalled(s: State) -> None:
    """Step down if the other voters can form a quorum with much faster disks (safety rule M8).

    One fast voter is not enough. If every quorum includes a slow disk, each commit waits for it
    under any leader, and an election would only add an outage.

    The leader syncs a large entry while the followers are still receiving it, so their reports
    describe smaller writes. The entry commits as soon as a quorum of them has really been faster.
    """
    allowance = s.timing.write_allowance(s.uncommitted_bytes)
    syncs = {
        member: max(allowance, peer.expected_sync_ticks(s.now))
        for member, peer in s.peers.items()
        if peer.round_acked and peer.is_in_contact(s.now, s.timing)
    }
    if s.timing.is_slower_than(_time_for_quorum(s, syncs)):
        step_down(s)
