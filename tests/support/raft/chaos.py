"""Seeded random fault injection for a Raft cluster.

A run drops, duplicates and reorders messages, partitions and crashes members, changes the
membership and transfers snapshots. `Cluster` checks its invariants after every step. This module
also checks that a read index is never below the commit index at the time of the request. At the end
the faults stop, and the cluster must elect a leader and commit a write.
"""

import random
from collections.abc import Callable

from faunadb.raft.entries import MemberId
from faunadb.raft.events import (
    ChangeOp,
    ChangeRequested,
    DiscardRequested,
    DiskState,
    PeerLost,
    Proposed,
    ReadRequested,
    Role,
    Tick,
    TransferRequested,
)
from support.raft.cluster import Cluster, Member, peer

MEMBERS_MAX = 7


class Chaos:
    """One random run, fully determined by its seed. With `repairs`, members lose their states."""

    def __init__(self, seed: int, *, repairs: bool = False) -> None:
        self.rng = random.Random(seed)
        self.cluster = Cluster.with_voters(self.rng.choice([1, 2, 3, 3, 3, 4, 5]))
        self.cluster.serialize_messages = seed % 4 == 0
        self.cluster.auto_read_logs = False
        self.token = 0
        # (member, token) -> highest commit index when the read was requested
        self.commit_at_request: dict[tuple[int, int], int] = {}
        self.served_count = 0
        self.payloads = 0
        self.next_id = max(self.cluster.members) + 1
        loss, crashes, changes = (self.rng.random() for _ in range(3))
        self.actions: list[tuple[Callable[[], None], float]] = [
            (self.deliver, 30),
            (self.tick, 18),
            (self.sync, 14),
            (self.propose, 5),
            (self.read, 3),
            (self.deliver_copy, 2 * loss),
            (self.drop, 3 * loss),
            (self.crash, 0.3 * crashes),
            (self.restart, 1),
            (self.partition, 0.2 * loss),
            (self.heal, 0.3),
            (self.change, 0.8 * changes),
            (self.transfer, 0.1),
            (self.take_snapshot, 0.3),
            (self.advance_snapshots, 2),
            (self.evict, 1),
            (self.read_log, 4),
            (self.peer_lost, 0.1),
            (self.disk_state, 0.1),
        ]
        if repairs:
            self.actions += [(self.request_discard, 1.5), (self.damage, 0.3 * (seed % 2))]

    def run(self, steps: int) -> None:
        """Perform `steps` random actions, then stop the faults and check that the cluster
        recovers.
        """
        calls = [call for call, _ in self.actions]
        weights = [weight for _, weight in self.actions]
        for call in self.rng.choices(calls, weights, k=steps):
            call()
            self._check_reads()
        self._recover()

    # ------------------------------------------------------------ actions

    def _running_members(self) -> list[Member]:
        return [m for m in self.cluster.members.values() if m.up]

    def _random_member(self) -> Member | None:
        return self.rng.choice(up) if (up := self._running_members()) else None

    def _leader(self) -> Member | None:
        leaders = [m for m in self._running_members() if m.core.role is Role.LEADER]
        return self.rng.choice(leaders) if leaders else None

    def deliver(self) -> None:
        for _ in range(min(4, len(self.cluster.network))):
            window = min(len(self.cluster.network), self.rng.choice([1, 1, 1, 4, 40]))
            if window:
                self.cluster.deliver(self.rng.randrange(window))

    def deliver_copy(self) -> None:
        if self.cluster.network:
            self.cluster.deliver(self.rng.randrange(len(self.cluster.network)), keep=True)

    def drop(self) -> None:
        if self.cluster.network:
            del self.cluster.network[self.rng.randrange(len(self.cluster.network))]

    def tick(self) -> None:
        for member in self._running_members():
            if self.rng.random() < 0.8:
                self.cluster.step(member.id, Tick(self.rng.random()))

    def sync(self) -> None:
        if member := self._random_member():
            self.cluster.sync(member.id, self.rng.choice([None, 1, 2]))

    def propose(self) -> None:
        if member := self._leader():
            count = self.rng.randrange(1, 4)
            self.payloads += count
            payloads = [b"%d" % (self.payloads + n) for n in range(count)]
            self.cluster.step(member.id, Proposed(payloads))

    def read(self) -> None:
        if member := self._leader() or self._random_member():
            self.token += 1
            commit_index = max(m.core.commit for m in self._running_members())
            self.commit_at_request[member.id, self.token] = commit_index
            self.cluster.step(member.id, ReadRequested(self.token))

    def crash(self) -> None:
        if member := self._random_member():
            writes = len(member.disk.pending)
            member.loaded_count = self.rng.choice([0, 2, 1000])
            self.cluster.crash(member.id, self.rng.randrange(writes + 1))

    def restart(self) -> None:
        down = [m for m in self.cluster.members.values() if not m.up]
        if down:
            self.cluster.restart(self.rng.choice(down).id)

    def partition(self) -> None:
        if member := self._random_member():
            if self.rng.random() < 0.5:
                self.cluster.isolate(member.id)
            elif other := self._random_member():
                self.cluster.cut_links.add((member.id, other.id))

    def heal(self) -> None:
        self.cluster.heal()

    def change(self) -> None:
        leader = self._leader()
        if leader is None:
            return
        configuration_id, configuration = leader.core.committed_configuration
        op = self.rng.choice(list(ChangeOp))
        learners = [p.id for p in configuration.learners]
        voters = [p.id for p in configuration.voters]
        outgoing = self.rng.choice(voters)
        if op is ChangeOp.ADD_LEARNER:
            if self.next_id > MEMBERS_MAX:
                return
            target = self.next_id
            self.next_id += 1
            self.cluster.add(target)
        elif op is ChangeOp.REMOVE:
            target = self.rng.choice(voters + learners)
        elif learners:
            target = self.rng.choice(learners)
        else:
            return
        self.token += 1
        request = ChangeRequested(self.token, op, peer(target), configuration_id, outgoing)
        self.cluster.step(leader.id, request)

    def transfer(self) -> None:
        if leader := self._leader():
            to = self.rng.choice([0, *self.cluster.members])
            self.cluster.step(leader.id, TransferRequested(MemberId(to)))

    def take_snapshot(self) -> None:
        member = self._random_member()
        if member is None or member.install is not None or not member.disk.has_state:
            return
        newest = member.disk.snapshot.id.index if member.disk.snapshot else 0
        if member.applied_through > newest:
            self.cluster.take_snapshot(member.id, keep_count=self.rng.choice([0, 0, 3, 20]))

    def advance_snapshots(self) -> None:
        for member in self._running_members():
            if member.snapshot_requests:
                self.cluster.send_snapshot(member.id, ok=self.rng.random() < 0.7)
        installing = self._random_member()
        if installing is not None and installing.install is not None:
            self.cluster.install(installing.id)

    def request_discard(self) -> None:
        if member := self._random_member():
            self.token += 1
            request = self.rng.choice([0, self.token, self.token])
            self.cluster.step(member.id, DiscardRequested(request))

    def damage(self) -> None:
        """Damage a follower, if the leader and all other members have their states."""
        member, leader = self._random_member(), self._leader()
        states = [other.disk.has_state for other in self.cluster.members.values()]
        if member and leader and member is not leader and member.core.joined and all(states):
            self.cluster.damage(member.id)

    def evict(self) -> None:
        if member := self._random_member():
            self.cluster.evict(member.id, keep_count=self.rng.choice([0, 2, 20]))

    def read_log(self) -> None:
        if member := self._random_member():
            self.cluster.read_logs(member.id)

    def peer_lost(self) -> None:
        if member := self._random_member():
            lost = MemberId(self.rng.choice(list(self.cluster.members)))
            self.cluster.step(member.id, PeerLost(lost, self.rng.random()))

    def disk_state(self) -> None:
        if member := self._random_member():
            stall = self.rng.choice([0, 0, 5, 50])
            self.cluster.step(member.id, DiskState(stall))

    # ------------------------------------------------------------ checks

    def _check_reads(self) -> None:
        for member in self.cluster.members.values():
            for ready in member.reads:
                commit_index = self.commit_at_request.pop((member.id, ready.token))
                if ready.index is not None:
                    self.served_count += 1
                    assert ready.index >= commit_index, (
                        "read index is below the earlier commit index"
                    )
            member.reads.clear()

    def _recover(self) -> None:
        """Stop all faults and check that a new write is applied on every member."""
        cluster = self.cluster
        cluster.heal()
        cluster.auto_read_logs = True
        for member in cluster.members.values():
            if not member.up:
                cluster.restart(member.id)
            cluster.step(member.id, DiskState(0))
            cluster.step(member.id, DiscardRequested(0))
            cluster.read_logs(member.id)
        for _ in range(40 * cluster.config.election_ticks):
            for member in cluster.members.values():
                cluster.step(member.id, Tick(self.rng.random()))
            self.finish_snapshots()
            cluster.run_until_idle()
            self._check_reads()
        if self._leader() is None and cluster.damaged:
            assert any(member.core.storage.blocks_election for member in cluster.members.values())
            return
        leader = self._sole_leader()
        cluster.step(leader.id, Proposed([b"the end"]))
        cluster.run_until_idle()
        last = leader.core.last.index
        _, configuration = leader.core.committed_configuration
        assert not configuration.voters_outgoing, "the configuration is still joint"
        for member_peer in configuration.all_peers():
            assert last == cluster.members[member_peer.id].applied_through

    def finish_snapshots(self) -> None:
        for member in self._running_members():
            while member.snapshot_requests:
                self.cluster.send_snapshot(member.id)
        for member in self._running_members():
            if member.install is not None:
                self.cluster.install(member.id)

    def _sole_leader(self) -> Member:
        leaders = [m for m in self._running_members() if m.core.role is Role.LEADER]
        assert len(leaders) == 1, f"{len(leaders)} leaders after the faults stopped"
        assert leaders[0].core.commit == leaders[0].core.last.index
        return leaders[0]
