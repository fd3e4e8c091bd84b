"""What the operator does for a cluster: members that are lost are replaced, missing ones added.

One change at a time, on the committed configuration of whoever leads; what is refused or lost on
the way is asked again at the next look. `next_change` decides, `Caretaker` acts.

Trap: a leader may be deposed and not know it. What it is asked then never commits.
"""

from collections.abc import Callable, Collection
from typing import NamedTuple

from faunadb.raft.entries import Configuration, MemberId, Peer
from faunadb.raft.events import ChangeOp, ChangeRequested, ChangeResult, Role
from faunadb_sim.host import Host
from faunadb_sim.scheduler import US_PER_MS, World

LOOK_US = 300 * US_PER_MS


class Change(NamedTuple):
    """`peer` None: a new member. `outgoing`: who loses its vote in a swap."""

    op: ChangeOp
    peer: Peer | None
    outgoing: MemberId = MemberId(0)


def next_change(now: Configuration, lost: Collection[MemberId], voters: int) -> Change | None:
    """Return the next step to `voters` voters of which none is lost, None when that is so."""
    gone = [peer for peer in now.voters if peer.id in lost]
    broken = [peer for peer in now.learners if peer.id in lost]
    if broken:
        return Change(ChangeOp.REMOVE, broken[0])
    if not gone and len(now.voters) >= voters:
        return None
    if not now.learners:
        return Change(ChangeOp.ADD_LEARNER, None)
    if gone:
        return Change(ChangeOp.SWAP, now.learners[0], gone[0].id)
    return Change(ChangeOp.PROMOTE, now.learners[0])


class Caretaker:
    """Looks again and again. `add` puts one more machine into the world."""

    def __init__(
        self, world: World, hosts: dict[MemberId, Host], add: Callable[[], Host], voters: int
    ) -> None:
        self._world, self._hosts, self._add, self._voters = world, hosts, add, voters

    def begin(self) -> None:
        self._world.after(LOOK_US, "caretaker", self._look)

    def is_content(self, configuration: Configuration) -> bool:
        """Say whether nothing is left to do."""
        return next_change(configuration, self._lost(), self._voters) is None

    def _lost(self) -> set[MemberId]:
        return {host.id for host in self._hosts.values() if host.is_lost}

    def _look(self) -> None:
        self.begin()
        leading = [
            host
            for host in self._hosts.values()
            if host.process is not None and host.member.core.role is Role.LEADER
        ]
        if leading:
            self._care(max(leading, key=lambda host: host.member.core.term))

    def _care(self, leader: Host) -> None:
        at, configuration = leader.member.core.committed_configuration
        change = next_change(configuration, self._lost(), self._voters)
        if change is None:
            return
        op, peer, outgoing = change
        peer = peer or self._unused(configuration)
        self._world.fault(f"repair {op.value}", f"m{peer.id} for m{outgoing}")
        self._ask(leader, lambda token: ChangeRequested(token, op, peer, at, outgoing))

    def _unused(self, configuration: Configuration) -> Peer:
        """Return a member that never was one of the cluster: one that waits, or a new one.

        One that waited is started again: its version may be older than what the cluster uses by
        now, and `net.frames.judge`, which is not simulated, would not let it in.
        """
        for host in self._hosts.values():
            if host.id > configuration.highest_member_id and not host.is_lost:
                host.kill()
                host.start()
                return host.peer
        return self._add().peer

    def _ask(self, leader: Host, asked: Callable[[int], ChangeRequested]) -> None:
        def told(answer: ChangeResult) -> None:
            self._world.say(f"repair: {answer.error or 'done'}")

        leader.do(lambda: leader.member.change_membership(asked, told))
