"""A cluster of Raft cores with simulated disks and a simulated network.

Nothing happens on its own: the test ticks, delivers, syncs, drops, partitions and crashes.
`Cluster` executes each `Update` in the order of its fields, as `node/effects.py` does.

Invariants, asserted after every step (see docs/internals/safety.md):
- Each term has at most one leader, and each member votes at most once in a term.
- All members apply the same entries, and no committed entry is lost.
- No message reports a term, vote or entry that is not durable yet.
"""

from collections import deque
from collections.abc import Iterable

import msgspec

from faunadb.raft import Core, CoreConfig, bootstrap_cluster, restore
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
    decode_configuration,
    encode_configuration,
)
from faunadb.raft.events import (
    EMPTY,
    Applied,
    ChangeResult,
    Event,
    EvictionAllowed,
    LogRead,
    Outgoing,
    Persisted,
    ReadLog,
    ReadReady,
    Received,
    Role,
    RoleChange,
    SendSnapshot,
    SnapshotPersisted,
    SnapshotSent,
    Tick,
    Update,
    Write,
)
from faunadb.raft.messages import (
    AppendResponse,
    InstallSnapshot,
    Message,
    VoteResponse,
    decode_message,
    encode_message,
)

READ_ENTRIES = 3  # maximum number of entries that one disk read returns
CONFIG = CoreConfig(election_ticks=10, heartbeat_ticks=2, peer_lost_ticks=2)


def nonce_of(member: int, generation: int = 0) -> bytes:
    return bytes([member, generation]) * 8


def peer(member: int, generation: int = 0) -> Peer:
    return Peer(MemberId(member), f"m{member}", nonce_of(member, generation))


class Disk:
    """A member's durable state, plus its pending writes and the messages that wait for each."""

    def __init__(self) -> None:
        self.hard_state = HardState()
        self.entries: list[Entry] = []  # consecutive, from any index
        self.snapshot: SnapshotMeta | None = None
        self.has_state = True  # If not, `snapshot` only describes the state that was lost.
        self.pending: deque[tuple[Write, list[Outgoing]]] = deque()

    def write(self, write: Write) -> None:
        if write.hard_state is not None:
            self.hard_state = write.hard_state
        start = write.truncate_from
        if start is not None:
            self.entries = [entry for entry in self.entries if entry.index < start]
        if write.entries and self.entries:
            distance = write.entries[0].index - self.entries[-1].index
            if distance > 1 or self._is_replaced_by_snapshot():
                assert self.snapshot is not None
                assert self.snapshot.id.index == write.entries[0].index - 1
                self.entries = []
            else:
                assert distance == 1, "write overlaps the existing log"
        self.entries.extend(write.entries)

    def _is_replaced_by_snapshot(self) -> bool:
        """Return whether the log ends at the snapshot's index, but with another entry.

        A real member discards such a log with a `LogRestart` record.
        """
        last, snapshot = self.entries[-1].id, self.snapshot
        return snapshot is not None and last.index == snapshot.id.index and last != snapshot.id

    def holds(self, index: int) -> bool:
        """Return whether all entries up to `index` are durable."""
        if self.snapshot is not None and index <= self.snapshot.id.index:
            return True
        return index <= (self.entries[-1].index if self.entries else 0)

    def holds_entry(self, entry: Entry) -> bool:
        """Return whether this exact entry is durable, in the log or in the snapshot."""
        if self.snapshot is not None and entry.index <= self.snapshot.id.index:
            return True
        position = entry.index - self.entries[0].index if self.entries else -1
        return 0 <= position < len(self.entries) and self.entries[position].raw == entry.raw

    def compact(self, through: int) -> None:
        """Discard the entries up to `through`, which the snapshot must cover."""
        assert self.snapshot is not None
        assert through <= self.snapshot.id.index
        self.entries = [entry for entry in self.entries if entry.index > through]

    def read(self, request: ReadLog) -> LogRead:
        """Return a batch of committed entries after `request.after`, if that entry is on disk."""
        known = {entry.index: entry.id for entry in self.entries} | {Index(0): NO_ENTRY}
        if self.snapshot is not None:
            known[self.snapshot.id.index] = self.snapshot.id
        following = [e for e in self.entries if request.after < e.index <= self.hard_state.commit]
        prev = known.get(request.after)
        if prev is None or not following or following[0].index != request.after + 1:
            return LogRead(request.to, request.after, None, ())
        return LogRead(request.to, request.after, prev, tuple(following[:READ_ENTRIES]))

    def load_entries(self, count: int) -> list[Entry]:
        """Return the log as loaded at startup.

        Committed entries become stubs, except for configurations and the last `count` entries.
        """
        as_stub = min(self.hard_state.commit, self.entries[-1].index - count) if self.entries else 0
        return [
            entry.as_stub()
            if entry.index <= as_stub and entry.kind is not EntryKind.CONFIGURATION
            else entry
            for entry in self.entries
        ]


class Member:
    """A Raft core, its disk, and a record of the core's output."""

    def __init__(self, member: MemberId, nonce: bytes, config: CoreConfig) -> None:
        self.id = member
        self.nonce = nonce
        self.config = config
        self.disk = Disk()
        self.up = True
        self.applied: dict[int, bytes] = {}
        self.applied_through = Index(0)
        self.configuration: tuple[EntryId, Configuration] | None = None  # of the applied state
        self.commit_seen = 0
        self.reads: list[ReadReady] = []
        self.changes: list[ChangeResult] = []
        self.roles: list[RoleChange] = []
        self.snapshot_requests: list[SendSnapshot] = []
        self.log_read_requests: list[ReadLog] = []
        self.install: SnapshotMeta | None = None
        self.dropped_proposal_count = 0
        self.loaded_count = 1000  # number of entries loaded into memory at startup
        self.core = self._boot()

    def _boot(self) -> Core:
        restored = restore(
            self.disk.hard_state,
            self.disk.snapshot,
            self.disk.load_entries(self.loaded_count),
            applied=self.applied_through,
            joined=False,
            has_state=self.disk.has_state,
        )
        return Core(self.config, self.id, self.nonce, restored)

    def crash(self, survived_count: int = 0) -> None:
        """Discard the unsynced writes and reset the applied state to the snapshot.

        The first `survived_count` pending writes still reach the disk.
        """
        self.up = False
        for write, _ in list(self.disk.pending)[:survived_count]:
            self.disk.write(write)
        self.disk.pending.clear()
        self.install = None
        self.snapshot_requests.clear()
        self.log_read_requests.clear()
        snapshot = self.disk.snapshot
        self.applied_through = Index(snapshot.id.index if snapshot else 0)
        self.configuration = (
            (snapshot.configuration_id, snapshot.configuration) if snapshot else None
        )
        self.commit_seen = 0

    def restart(self) -> None:
        self.up = True
        self.core = self._boot()


class InFlightMessage(msgspec.Struct, frozen=True):
    """A message that has been sent but not yet delivered."""

    sender: MemberId
    to: MemberId
    nonce: bytes
    message: Message


class Cluster:
    """The members by ID, the network between them, and the history that the checks need."""

    def __init__(self, config: CoreConfig = CONFIG) -> None:
        self.config = config
        self.members: dict[int, Member] = {}
        self.network: list[InFlightMessage] = []
        self.cut_links: set[tuple[int, int]] = set()
        self.leaders: dict[int, int] = {}  # term -> leader
        self.votes: dict[tuple[int, int], int] = {}  # (term, voter) -> candidate
        self.applied_entries: dict[int, bytes] = {}  # index -> entry applied by any member
        self.discards: list[int] = []  # members that deleted their state with permission
        self.damaged = False  # whether `damage` was ever called
        self.manual_sync: set[int] = set()  # members that `run_until_idle` does not sync
        self.auto_read_logs = True  # serve log read requests after every step
        self.serialize_messages = False  # encode and decode every message

    # ------------------------------------------------------------ setup

    @classmethod
    def with_voters(
        cls, voters: int, *, learners: Iterable[int] = (), config: CoreConfig = CONFIG
    ) -> Cluster:
        """Make a cluster whose members share a first configuration entry, in term 1."""
        cluster = cls(config)
        voter_peers = tuple(peer(member) for member in range(1, voters + 1))
        learner_peers = tuple(peer(member) for member in learners)
        highest = max(p.id for p in voter_peers + learner_peers)
        configuration = Configuration(voter_peers, (), learner_peers, highest)
        first = Entry.make(
            Term(1), Index(1), EntryKind.CONFIGURATION, encode_configuration(configuration)
        )
        for member_peer in voter_peers + learner_peers:
            member = cluster.add(member_peer.id)
            member.disk.hard_state = HardState(Term(1), MemberId(0), Index(1))
            member.disk.entries = [first]
            member.restart()
        return cluster

    def bootstrap(self, member: int = 1) -> Member:
        """Add the single voter that `init` creates."""
        first_member = self.add(member)
        first_member.disk.hard_state, entries = bootstrap_cluster(peer(member))
        first_member.disk.entries = list(entries)
        first_member.restart()
        return first_member

    def add(self, member: int, generation: int = 0) -> Member:
        """Add a member with an empty data directory. Each `generation` has a different nonce."""
        added = Member(MemberId(member), nonce_of(member, generation), self.config)
        self.members[member] = added
        return added

    # ------------------------------------------------------------ actions

    def step(self, member: int, event: Event) -> Update:
        """Pass an event to a member's core, execute the update and check the invariants."""
        node = self.members[member]
        is_early_tick = isinstance(event, Tick) and node.core.ticks_until_due > 1
        update = node.core.step(event)
        assert update is EMPTY or not is_early_tick, "a sleeping member would have missed this tick"
        node.core.check()
        self._perform(node, update)
        self._check(node)
        if self.auto_read_logs:
            self.read_logs(member)
        return update

    def read_logs(self, member: int) -> None:
        """Serve the member's pending requests to read its log from disk."""
        node = self.members[member]
        while node.log_read_requests:
            self.step(member, node.disk.read(node.log_read_requests.pop(0)))

    def _perform(self, node: Member, update: Update) -> None:
        if update.write is not None:
            node.disk.pending.append((update.write, []))
        self._send(node, update.messages)
        if update.messages_after_sync and node.disk.pending:
            node.disk.pending[-1][1].extend(update.messages_after_sync)
        else:
            self._send(node, update.messages_after_sync)
        node.reads.extend(update.reads_ready)
        node.changes.extend(update.changes)
        node.snapshot_requests.extend(update.send_snapshot)
        node.log_read_requests.extend(update.read_log)
        node.dropped_proposal_count += update.proposal_dropped
        if update.role is not None:
            node.roles.append(update.role)
        if update.install_snapshot is not None:
            node.install = update.install_snapshot
        if update.discard_state:
            self.discards.append(node.id)
            self._check_discard(node)
            node.disk.has_state = False
        for entry in update.committed:
            self._apply(node, entry)
        if update.committed:
            self.step(node.id, Applied(node.applied_through))

    def _apply(self, node: Member, entry: Entry) -> None:
        assert node.disk.has_state, "entry applied without a state"
        assert node.applied_through + 1 == entry.index, "entry applied out of order"
        assert node.disk.holds(entry.index), "entry applied before it was durable (safety rule 15)"
        raw = self.applied_entries.setdefault(entry.index, entry.raw)
        assert raw == entry.raw, f"different entries applied at index {entry.index}"
        node.applied[entry.index] = entry.raw
        node.applied_through = entry.index
        if entry.kind is EntryKind.CONFIGURATION:
            node.configuration = (entry.id, decode_configuration(entry.payload))

    def _send(self, node: Member, messages: Iterable[Outgoing]) -> None:
        for outgoing in messages:
            self._check_sent(node, outgoing.message)
            message = outgoing.message
            if self.serialize_messages:
                message = decode_message(encode_message(message))
                assert message == outgoing.message
            self.network.append(InFlightMessage(node.id, outgoing.to, node.nonce, message))

    def tick(self, member: int, jitter: float = 0.0) -> None:
        self.step(member, Tick(jitter))

    def tick_all(self, count: int = 1) -> None:
        """Tick every running member `count` times. Election timeouts differ by member."""
        for _ in range(count):
            for member in sorted(self.members):
                if self.members[member].up:
                    self.tick(member, jitter=(member % 7) / 10)

    def sync(self, member: int, count: int | None = None) -> None:
        """Complete the oldest `count` writes (all if None) and send the messages that waited."""
        node = self.members[member]
        while node.disk.pending and count != 0:
            write, waiting = node.disk.pending.popleft()
            node.disk.write(write)
            self._send(node, waiting)
            self.step(member, Persisted(write.token))
            count = None if count is None else count - 1

    def deliver(self, position: int = 0, *, keep: bool = False) -> InFlightMessage | None:
        """Deliver the message at `position` and return it, or None if it cannot be delivered.

        With `keep`, a copy stays in the network.
        """
        flight = self.network[position] if keep else self.network.pop(position)
        target = self.members.get(flight.to)
        if target is None or not target.up or (flight.sender, flight.to) in self.cut_links:
            return None
        self.step(flight.to, Received(flight.message, flight.nonce))
        return flight

    def drop(self, *, sender: int = 0, to: int = 0, kind: type[Message] | None = None) -> int:
        """Drop the matching messages and return their number. 0 and None match everything."""
        kept = [
            f
            for f in self.network
            if (sender and f.sender != sender)
            or (to and f.to != to)
            or (kind is not None and not isinstance(f.message, kind))
        ]
        lost = len(self.network) - len(kept)
        self.network = kept
        return lost

    def run_until_idle(self, rounds_max: int = 10_000, *, sync: bool = True) -> None:
        """Deliver all messages and sync all writes, in order, until none are left."""
        for _ in range(rounds_max):
            if sync:
                for member in sorted(self.members):
                    if self.members[member].up and member not in self.manual_sync:
                        self.sync(member)
            if self.network:
                self.deliver()
            elif not sync or not self._has_pending_writes():
                return
        raise AssertionError("the cluster did not become idle")

    def _has_pending_writes(self) -> bool:
        working = [m for m in self.members.values() if m.up and m.id not in self.manual_sync]
        return any(member.disk.pending for member in working)

    def isolate(self, member: int) -> None:
        """Cut all links to and from a member."""
        for other in self.members:
            if other != member:
                self.cut_links |= {(member, other), (other, member)}

    def heal(self) -> None:
        self.cut_links.clear()

    def crash(self, member: int, survived_count: int = 0) -> None:
        self.members[member].crash(survived_count)

    def restart(self, member: int) -> None:
        self.members[member].restart()

    def damage(self, member: int) -> None:
        """Restart a member without its state."""
        self.crash(member)
        self.members[member].disk.has_state, self.damaged = False, True
        self.restart(member)

    def elect(self, member: int) -> None:
        """Make `member` the leader by ticking only that member."""
        for _ in range(3 * self.config.election_ticks):
            if self.members[member].core.role is Role.LEADER:
                return
            for other in self.members.values():  # expire the other members' leader leases
                if other.id != member and other.up and other.core.role is not Role.LEADER:
                    other.core._s.contact_at = -self.config.election_ticks
            self.tick(member)
            self.run_until_idle()
        assert self.members[member].core.role is Role.LEADER

    def snapshot_meta(self, member: int) -> SnapshotMeta:
        """Return snapshot metadata for the member's applied state."""
        node = self.members[member]
        id_, configuration = node.configuration or node.core.committed_configuration
        raw_id = self._id_at(node, node.applied_through)
        return SnapshotMeta(raw_id, configuration, id_)

    def _id_at(self, node: Member, index: int) -> EntryId:
        if node.disk.snapshot is not None and node.disk.snapshot.id.index == index:
            return node.disk.snapshot.id
        return next(entry.id for entry in node.disk.entries if entry.index == index)

    def install(self, member: int) -> None:
        """Persist and install the snapshot that the member's core has accepted."""
        node = self.members[member]
        meta = node.install
        assert meta is not None
        node.install = None
        if meta.id.index <= node.core.commit:
            assert node.disk.holds(meta.id.index), "the kept log does not reach the snapshot"
        node.disk.snapshot, node.disk.has_state = meta, True
        node.applied_through = meta.id.index
        node.configuration = (meta.configuration_id, meta.configuration)
        self.step(member, SnapshotPersisted(meta))

    def take_snapshot(self, member: int, *, keep_count: int = 0) -> None:
        """Snapshot the applied state and compact the log, keeping `keep_count` applied entries."""
        node = self.members[member]
        meta = self.snapshot_meta(member)
        node.disk.snapshot = meta
        through = Index(max(0, meta.id.index - keep_count) if node.core.storage.may_compact else 0)
        node.disk.compact(through)
        self.step(member, EvictionAllowed(through))

    def evict(self, member: int, *, keep_count: int = 0) -> None:
        """Evict all but `keep_count` applied entries from memory. They stay on disk."""
        node = self.members[member]
        through = node.applied_through if node.disk.has_state else node.core.last.index
        self.step(member, EvictionAllowed(Index(max(0, through - keep_count))))

    def send_snapshot(self, member: int, *, ok: bool = True) -> None:
        """Run the leader's oldest requested snapshot transfer, which succeeds if `ok` is true."""
        node = self.members[member]
        request = node.snapshot_requests.pop(0)
        target = self.members.get(request.to)
        ok = ok and node.disk.has_state and node.applied_through >= max(1, request.index_min)
        if ok and target is not None and target.up:
            if node.disk.snapshot is None or node.disk.snapshot.id.index < request.index_min:
                self.take_snapshot(member)
            assert node.disk.snapshot is not None
            assert node.disk.snapshot.id.index >= request.index_min
            self.deliver_snapshot(node.disk.snapshot, node, request.to)
        self.step(member, SnapshotSent(request.to, ok))

    def deliver_snapshot(self, meta: SnapshotMeta, source: Member, to: int) -> None:
        """Notify member `to` that a complete snapshot has arrived from `source`."""
        message = InstallSnapshot(source.id, source.core.term, meta)
        self.step(to, Received(message, source.nonce))

    # ------------------------------------------------------------ invariants

    def _check_sent(self, node: Member, message: Message) -> None:
        """Assert that the message reports only durable state (safety rule 20)."""
        durable = node.disk.hard_state
        assert message.term <= durable.term, "term sent before it was durable"
        if isinstance(message, VoteResponse) and message.granted:
            key = (message.term, node.id)
            if durable.term == message.term:
                self.votes.setdefault(key, durable.vote)
                assert self.votes[key] == durable.vote, "two votes in one term"
        if isinstance(message, AppendResponse) and not message.rejected:
            assert node.disk.holds(message.index), "acknowledged before it was durable"

    def _check(self, node: Member) -> None:
        core = node.core
        assert core.commit >= node.commit_seen, "the commit index decreased"
        if core.role is Role.LEADER and core.commit > node.commit_seen > 0:
            self._check_quorum(core)
        node.commit_seen = core.commit
        if core.role is Role.LEADER:
            assert self.leaders.setdefault(core.term, node.id) == node.id, "two leaders in one term"
            self._check_complete(core)

    def _check_discard(self, node: Member) -> None:
        """Assert that permissions alone never leave the voters without a majority of states."""
        voters = [voter.id for voter in node.core.configuration.value.voters]
        if not self.damaged and node.core.configuration.id.index == 1:
            intact = [v for v in voters if v != node.id and self.members[v].disk.has_state]
            assert 2 * len(intact) > len(voters), "a state was deleted that a majority needs"

    def _check_quorum(self, core: Core) -> None:
        """Assert that a quorum has synced the entry at the leader's commit index."""
        if core.commit <= core.base.index:
            return
        entry = core.entries_after(Index(core.commit - 1))[0]
        _, configuration = core.configuration
        for group in (configuration.voters, configuration.voters_outgoing):
            disks = [self.members[p.id].disk for p in group if p.id in self.members]
            held_count = sum(1 for disk in disks if disk.holds_entry(entry))
            assert not group or 2 * held_count > len(group), f"{entry.id} is not on a majority"

    def _check_complete(self, core: Core) -> None:
        """Assert that a leader has every applied entry of its term or earlier (Raft 5.4)."""
        tail = core.entries_after(core.base.index)
        leader_entries: dict[int, bytes] = {entry.index: entry.raw for entry in tail}
        last = core.last.index
        for index in range(core.base.index + 1, max(self.applied_entries, default=0) + 1):
            chosen = self.applied_entries[index]
            if index <= last:
                assert leader_entries[index] == chosen or self._has_later_term(chosen, core), (
                    f"lost {index}"
                )
            else:
                assert self._has_later_term(chosen, core), f"lost {index}"

    @staticmethod
    def _has_later_term(raw: bytes, core: Core) -> bool:
        """Return whether an encoded entry has a later term than the leader."""
        return int.from_bytes(raw[5:13], "little") > core.term


def cluster_with_leader(
    voters: int = 3, *, config: CoreConfig = CONFIG, learners: tuple[int, ...] = ()
) -> Cluster:
    """Return an idle cluster in which member 1 is the leader of term 2."""
    cluster = Cluster.with_voters(voters, learners=learners, config=config)
    cluster.elect(1)
    cluster.run_until_idle()
    return cluster


def own_term_committed(core: Core) -> bool:
    """Return whether a leader has committed an entry of its term (safety rules 4 and 7)."""
    return core.role is Role.LEADER and core._s.own_term_committed


def core(cluster: Cluster, member: int) -> Core:
    return cluster.members[member].core
