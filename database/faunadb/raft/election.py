"""Leader election: pre-vote, vote and the conditions for campaigning.

See dissertation sections 3.4 (elections), 3.6.1 (the election restriction), 9.6 (pre-vote) and
4.2.3 (a member in contact with its leader ignores vote requests).

A member grants a vote based on term and log, regardless of the role that its configuration assigns
to itself or to the candidate. The exception is a member with an empty data directory, which never
votes (safety rule 23 in `docs/internals/safety.md`).

Note: a candidate's own vote, like any other, counts only once it is durable.
"""

from faunadb.raft.entries import MemberId, Term
from faunadb.raft.events import Role
from faunadb.raft.leader import become_leader
from faunadb.raft.messages import (
    PreVoteRequest,
    PreVoteResponse,
    VoteRequest,
    VoteResponse,
)
from faunadb.raft.quorum import Tally, joint_tally
from faunadb.raft.state import NO_MEMBER, State


def may_campaign(s: State, *, forced: bool = False) -> bool:
    """Return True if this member is a voter with a log, a state and a responsive disk.

    A member that is installing a snapshot or has a large apply backlog does not campaign, because a
    leader serves queries from its applied state. A member in a long sync waits for the end of it,
    as its own vote would have to. That favors the faster disks, and does not block an election
    among slow ones, because a member without a leader receives no further entries. The target of a
    transfer (`forced`) is already chosen, and declines only if its disk hangs.
    """
    return (
        s.membership.may_lead(s.me)
        and s.membership.nonces.get(s.me, s.nonce) == s.nonce
        and s.joined
        and s.log.last.index > 0
        and s.may_apply
        and not s.log.is_far_behind
        and (not s.timing.own_disk_hangs if forced else s.timing.stall < s.timing.minimum)
    )


def pre_campaign(s: State) -> None:
    """Start a pre-vote, which tests whether an election could be won without changing any term."""
    s.role, s.leader = Role.PRE_CANDIDATE, NO_MEMBER
    s.votes = {s.me: True}
    s.restart_timer()
    for member in _other_voters(s):
        s.send(member, PreVoteRequest(s.me, s.term, s.log.last))
    _count_pre_votes(s)


def campaign(s: State, *, forced: bool = False) -> None:
    """Start an election in the next term. `forced` marks a leadership transfer."""
    s.enter_term(Term(s.term + 1))
    s.role, s.leader, s.vote = Role.CANDIDATE, NO_MEMBER, s.me
    s.votes = {}
    s.restart_timer()
    for member in _other_voters(s):
        s.send(member, VoteRequest(s.me, s.term, s.log.last, forced))


def own_vote_synced(s: State) -> None:
    """Count the candidate's own vote once it is durable."""
    if s.me not in s.votes and s.durable:
        s.votes[s.me] = True
        _count_votes(s)


def on_pre_vote_request(s: State, m: PreVoteRequest) -> None:
    """Report whether this member would vote for the sender.

    The response carries this member's term, so that a sender with a stale term catches up. Two
    rules speed up the election when this member is a pre-candidate too:

    - If the sender's log is older, request its pre-vote again immediately. It may have rejected the
      first request while it was still in contact with the leader, and it cannot win itself.
    - If the logs are equal, the member with the higher ID yields, which prevents a split vote. It
      yields only once per term, because the sender may be unable to reach a majority.

    A member whose disk hangs could not sync its vote, so it grants no pre-vote.
    """
    timing = s.timing
    granted = s.joined and m.term >= s.term and m.last >= s.log.last and not s.lease_holds()
    granted = granted and not timing.own_disk_hangs
    if granted:
        timing.defer_campaign(s.term, s.now)
    elif not s.has_state and s.leader == NO_MEMBER and m.last < s.log.last:
        s.blocks_election = True  # Its newer entries may be committed, so it must not give way.
    sync = max(timing.sync, timing.stall) if granted else 0
    s.send(m.sender, PreVoteResponse(s.me, s.term, m.term, granted, sync))
    if s.role is not Role.PRE_CANDIDATE:
        return
    if m.last < s.log.last:
        s.send(m.sender, PreVoteRequest(s.me, s.term, s.log.last))
    elif granted and m.last == s.log.last and m.sender < s.me and s.yielded_in_term != s.term:
        s.yielded_in_term = s.term
        s.become_follower(s.term, NO_MEMBER)


def on_pre_vote_response(s: State, m: PreVoteResponse) -> None:
    if m.request_term == s.term:
        s.timing.peer_sync = max(s.timing.peer_sync, m.sync_ticks)
        s.votes[m.sender] = m.granted
        _count_pre_votes(s)


def on_vote_request(s: State, m: VoteRequest) -> None:
    """Grant at most one vote per term, and only to a candidate whose log is at least as recent."""
    can_vote = s.vote == m.sender or (s.vote == NO_MEMBER and s.leader == NO_MEMBER)
    granted = can_vote and s.joined and m.last >= s.log.last
    if granted:
        s.vote = m.sender
        s.restart_timer()
    s.send_synced(m.sender, VoteResponse(s.me, s.term, granted))


def on_vote_response(s: State, m: VoteResponse) -> None:
    s.votes[m.sender] = m.granted
    _count_votes(s)


def _count_pre_votes(s: State) -> None:
    tally = joint_tally(s.membership.voters, s.membership.outgoing, s.votes)
    if tally is Tally.WON:
        campaign(s)
    elif tally is Tally.LOST:
        s.become_follower(s.term, NO_MEMBER)


def _count_votes(s: State) -> None:
    tally = joint_tally(s.membership.voters, s.membership.outgoing, s.votes)
    if tally is Tally.WON:
        become_leader(s)
    elif tally is Tally.LOST:
        s.become_follower(s.term, NO_MEMBER)


def _other_voters(s: State) -> list[MemberId]:
    return sorted((s.membership.voters | s.membership.outgoing) - {s.me})
