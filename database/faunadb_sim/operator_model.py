"""A model of the operator that replaces lost members and adds missing ones.

It requests one membership change at a time, based on the leader's committed configuration. A change
that is rejected or lost is requested again at the next reconcile. `next_change` decides, and
`OperatorModel` acts.

Note: a deposed leader may still consider itself the leader. A change sent to it never commits.
"""

from collections.abc import Callable, Collection
from typing import NamedTuple

from faunadb.raft.entries import Configuration, MemberId, Peer
from faunadb.raft.events import ChangeOp, ChangeRequested, ChangeResult, Role
from faunadb_sim.host import Host
from faunadb_sim.scheduler import US_PER_MS, Scheduler

RECONCILE_INTERVAL_US = 300 * US_PER_MS


class Change(NamedTuple):
    """A membership change. `peer` is None for a new member. A swap demotes `outgoing`."""

    op: ChangeOp
    peer: Peer | None
    outgoing: MemberId = MemberId(0)


def next_change(current: Configuration, lost: Collection[MemberId], voters: int) -> Change | None:
    """Return the next step toward `voters` voters and no lost member, or None if none is needed."""
    lost_voters = [peer for peer in current.voters if peer.id in lost]
    lost_learners = [peer for peer in current.learners if peer.id in lost]
    if lost_learners:
        return Change(ChangeOp.REMOVE, lost_learners[0])
    if not lost_voters and len(current.voters) >= voters:
        return None
    if not current.learners:
        return Change(ChangeOp.ADD_LEARNER, None)
    if lost_voters:
        return Change(ChangeOp.SWAP, current.learners[0], lost_voters[0].id)
    return Change(ChangeOp.PROMOTE, current.learners[0])


class OperatorModel:
    """Reconciles the membership periodically. `add` creates a host with an empty member."""

    def __init__(
        self,
        scheduler: Scheduler,
        hosts: dict[MemberId, Host],
        add: Callable[[], Host],
        voters: int,
    ) -> None:
        self._scheduler, self._hosts, self._add, self._voters = scheduler, hosts, add, voters

    def start(self) -> None:
        self._scheduler.after(RECONCILE_INTERVAL_US, "operator", self._reconcile)

    def is_converged(self, configuration: Configuration) -> bool:
        """Return whether `configuration` needs no further change."""
        return next_change(configuration, self._lost(), self._voters) is None

    def _lost(self) -> set[MemberId]:
        return {host.id for host in self._hosts.values() if host.is_lost}

    def _reconcile(self) -> None:
        self.start()
        leaders = [
            host
            for host in self._hosts.values()
            if host.process is not None and host.member.core.role is Role.LEADER
        ]
        if leaders:
            self._repair(max(leaders, key=lambda host: host.member.core.term))

    def _repair(self, leader: Host) -> None:
        expected, configuration = leader.member.core.committed_configuration
        change = next_change(configuration, self._lost(), self._voters)
        if change is None:
            return
        op, peer, outgoing = change
        peer = peer or self._unused_peer(configuration)
        self._scheduler.record_fault(f"repair {op.value}", f"m{peer.id} for m{outgoing}")
        self._request_change(
            leader, lambda token: ChangeRequested(token, op, peer, expected, outgoing)
        )

    def _unused_peer(self, configuration: Configuration) -> Peer:
        """Return a member that has never been in the cluster: an existing spare host or a new one.

        A spare host is restarted, because its version may be older than the cluster's feature level
        by now. The peer handshake, which is not simulated, would reject it.
        """
        for host in self._hosts.values():
            if host.id > configuration.highest_member_id and not host.is_lost:
                host.kill()
                host.start()
                return host.peer
        return self._add().peer

    def _request_change(self, leader: Host, make_request: Callable[[int], ChangeRequested]) -> None:
        def on_result(result: ChangeResult) -> None:
            self._scheduler.record(f"repair: {result.error or 'done'}")

        leader.do(lambda: leader.member.change_membership(make_request, on_result))
