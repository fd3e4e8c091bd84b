"""One member of the cluster, whole: consensus, state, queries. Synchronous; ports do the I/O.

The asyncio shell (`node.py`) and the simulator drive the very same object: every call below is
one event, `flush_batch` comes after the events of one turn. What came in one turn is one batch:
one append, one message per peer, one fsync, one ReadIndex round.

House rules: no asyncio, no clock and no chance but the ports.
Trap: entries that this turn's evaluation made are proposed before the core sees another event,
so that their indexes are what the tip took them for.
"""

from collections.abc import Callable
from functools import partial
from typing import Protocol

from faunadb.errors import Corrupt, FaunaError, InvalidRequest, Malformed
from faunadb.model.codec import EnableWrites, HashPoint, RaiseFeatureLevel
from faunadb.node.cluster.clock import ClusterClock, TimestampCounter
from faunadb.node.cluster.disk_admission import DiskAdmission, LocalDisk
from faunadb.node.cluster.feature_level import FeatureLevels
from faunadb.node.cluster.peer_health import choose_successor
from faunadb.node.cluster.pending_reads import PendingReads
from faunadb.node.cluster.snapshot_scheduler import GRANTED, SnapshotScheduler, SnapshotStage
from faunadb.node.effects import EffectRunner
from faunadb.node.leader import Leader, Tip
from faunadb.node.query.request import NotReadOnly, Outcome, Query, Reply
from faunadb.node.routing.error_codec import encode_refusal
from faunadb.node.routing.messages import (
    NODE_MESSAGE_KIND,
    ClusterTime,
    Forward,
    Forwarded,
    HashReport,
    MemberStatus,
    NodeMessage,
    ReadPoint,
    ReadPointRequest,
    SnapshotTicket,
    decode_node_message,
    encode_node_message,
)
from faunadb.node.routing.reply_queue import ReplyQueue
from faunadb.node.routing.router import Done, NotLeader, ReadDone, Router
from faunadb.ports import Clock, Identity, Log, Peers, Random, StoredLog
from faunadb.raft.core import Core
from faunadb.raft.entries import Configuration, Entry, Index, MemberId, SnapshotMeta, Term
from faunadb.raft.events import (
    ChangeRequested,
    ChangeResult,
    DiskState,
    LogCompacted,
    LogRead,
    PeerLost,
    ReadLog,
    ReadReady,
    ReadRequested,
    Received,
    Role,
    RoleChange,
    SendSnapshot,
    SnapshotPersisted,
    SnapshotSent,
    Tick,
    Token,
    TransferRequested,
)
from faunadb.raft.messages import Message
from faunadb.raft.state import NO_MEMBER

TICK_S = 0.01
CAMPAIGN_TICKS_MAX = 200  # more than any election timeout
STATUS_EVERY_TICKS = 100
TIMEOUT_CHECK_EVERY_TICKS = 10
HASH_EVERY_TICKS = 3000


class State(Protocol):
    """The applied state and the language over it: `node/applied_state.py`."""

    @property
    def applied(self) -> Index: ...

    @property
    def is_open(self) -> bool:
        """Return whether clients may write (SAFETY 26)."""
        ...

    @property
    def feature_level(self) -> int:
        """Return what all members understand, as far as it is applied."""
        ...

    @property
    def supported_feature_level(self) -> int:
        """Return the feature level of this program."""
        ...

    @property
    def last_ts(self) -> int:
        """Return the highest transaction time that is applied, in microseconds."""
        ...

    @property
    def ceiling_us(self) -> int:
        """Return the highest committed ceiling of timestamps."""
        ...

    def apply(self, entries: tuple[Entry, ...]) -> None:
        """Apply committed entries; the store has them after `flush`, or when somebody looks."""
        ...

    def flush(self) -> None:
        """Put all that was applied into the store, in one transaction."""
        ...

    def tip(self, term: Term, tail: tuple[Entry, ...]) -> Tip:
        """Make the view of a new leader: the applied state and its inherited tail."""
        ...

    def highest_us(self, tail: tuple[Entry, ...]) -> int:
        """Return the highest timestamp or ceiling in state and tail."""
        ...

    def has_lease(self, process: bytes) -> bool:
        """Return whether this process holds a worker number for document ids."""
        ...

    def is_read_only(self, query: Query) -> bool:
        """Return whether the program is proven to write nothing. Raises `InvalidRequest`."""
        ...

    def read_at(
        self,
        query: Query,
        ts: int,
        deadline_s: float,
        done: Callable[[Outcome | NotReadOnly], None],
    ) -> None:
        """Evaluate a read-only program at `ts`, in a worker when it is long."""
        ...

    def take_hashes(self) -> list[tuple[Index, bytes]]:
        """Hand over the state hashes that were computed since the last call."""
        ...

    def hash_at(self, index: Index) -> bytes | None:
        """Return the state hash that a `HashPoint` at `index` recorded."""
        ...


class SnapshotService(LocalDisk, Protocol):
    """Copies of the state and their transfers: `server/snapshot_manager.py`."""

    def send(self, request: SendSnapshot, done: Callable[[bool], None]) -> None: ...

    def install(self, meta: SnapshotMeta, done: Callable[[], None]) -> None: ...

    @property
    def stage(self) -> SnapshotStage: ...

    def tick(self, applied: Index, *, may_start: bool) -> Index:
        """Take a copy that is due, in turn; return up to where the log should leave memory."""
        ...


class Member:
    """See the module's docstring. `process` is 16 random bytes of this start of the program."""

    def __init__(
        self,
        *,
        identity: Identity,
        core: Core,
        state: State,
        log: Log,
        stored_log: StoredLog,
        peers: Peers,
        snapshots: SnapshotService,
        clock: Clock,
        random: Random,
        process: bytes,
    ) -> None:
        self.identity, self.core, self.state = identity, core, state
        self.own_id = identity.member_id
        self.router = Router(self, clock, random)
        self.leadership: Leader | None = None
        self._log, self._peers, self._snapshots = log, peers, snapshots
        self._stored_log = stored_log
        self._clock, self._random, self._process = clock, random, process
        self._effects = EffectRunner(core, log, peers, self)
        self._cluster_clock = ClusterClock(core, clock)
        self._admission = DiskAdmission(self.own_id, core, snapshots)
        self._feature_levels = FeatureLevels()
        self._snapshot_scheduler = SnapshotScheduler(self.own_id)
        self._pending_reads = PendingReads()
        self._read_tokens = 0
        self._change_tokens = 0
        self._changes: dict[int, Callable[[ChangeResult], None]] = {}
        self._ticks = 0
        self._stall_ticks = 0
        self._replies = ReplyQueue(self.send, clock.monotonic_s)
        self.diverged: set[MemberId] = set()  # members whose state differed from ours
        peers.set_peers(core.configuration[1])

    # ------------------------------------------------------------ what happens to a member

    def tick(self) -> None:
        """Ten milliseconds passed."""
        self._ticks += 1
        self._flush_state()
        if self.leadership is None and self.core.role is Role.LEADER:
            self._become_leader()
            self.router.leader_changed()
        stall_ticks = int(self._log.oldest_sync_age_s() / TICK_S)
        if stall_ticks != self._stall_ticks:
            self._stall_ticks = stall_ticks
            self._effects.step(DiskState(free_bytes=1 << 62, stall_ticks=stall_ticks))
        self._effects.step(Tick(self._random.random()))
        if self._ticks % STATUS_EVERY_TICKS == 1:
            self.report_status()
            self.maybe_transfer_leadership()
            self._maybe_raise_feature_level()
        if self._ticks % STATUS_EVERY_TICKS == 1 or self._snapshot_scheduler.compaction_check_due:
            self._snapshot_and_compact()
        if self._ticks % TIMEOUT_CHECK_EVERY_TICKS == 0:
            self._replies.tick()
            self.router.tick()
            self._pending_reads.drop_expired(self._clock.monotonic_s())
            if self.leadership is not None:
                self.leadership.tick()
                self.leadership.run_background_step()
        if self._ticks % HASH_EVERY_TICKS == 0 and self.leadership is not None:
            self.leadership.propose(HashPoint())

    def received(self, nonce: bytes, message: Message) -> None:
        """A verified peer sent a message of consensus."""
        self._effects.step(Received(message, nonce))

    def received_node_message(self, sender: MemberId, kind: int, body: bytes | memoryview) -> None:
        """A verified peer sent a message of the node; of a later version it may be unknown."""
        if kind != NODE_MESSAGE_KIND:
            return
        try:
            message = decode_node_message(body)
        except Malformed:
            return  # who sent it hears nothing, as if it had been lost
        self._on_node_message(sender, message)

    def _on_node_message(self, sender: MemberId, message: NodeMessage) -> None:
        match message:
            case Forward() as forward:
                self._on_forward(sender, forward)
            case Forwarded() as answer:
                self.router.on_forwarded(answer)
            case ReadPointRequest() as request:
                self._on_read_point_request(sender, request)
            case ReadPoint() as point:
                self.router.on_read_point(point)
            case MemberStatus() as status:
                self._on_member_status(sender, status)
            case ClusterTime() as time:
                self._on_cluster_time(time)
            case HashReport() as report:
                self._compare_hash(sender, report)
            case SnapshotTicket(ticket):
                self._snapshot_scheduler.record_ticket(sender, ticket, self._clock.monotonic_s())

    def peer_lost(self, member: MemberId) -> None:
        """The connection to `member` was reset and a new one refused."""
        self._effects.step(PeerLost(member, self._random.random()))

    def disconnected(self, member: MemberId) -> None:
        """A link to or from `member` broke; what was on its way may be lost."""
        self._replies.forget(member)
        self.router.disconnected(member)

    def persisted(self, token: Token) -> None:
        """The log synced a write and all before it."""
        self._effects.persisted(token)

    def submit(self, query: Query, reply: Reply) -> None:
        """A client asks; `reply` is called once."""
        self.router.submit(query, reply)

    def change_membership(
        self, make_request: Callable[[int], ChangeRequested], done: Callable[[ChangeResult], None]
    ) -> None:
        """An operator asks for a change of membership: `make_request` gets the token to use."""
        self._change_tokens += 1
        self._changes[self._change_tokens] = done
        self._effects.step(make_request(self._change_tokens))

    def transfer_leadership(self, to: MemberId = NO_MEMBER) -> None:
        """Hand leadership over, to the most caught-up voter when 0."""
        self._effects.step(TransferRequested(to))

    @property
    def clock_skewed_voters(self) -> frozenset[int]:
        """Return, on the leader, the voters whose clock is more than one second off (SAFETY 11)."""
        if self.leadership is None:
            return frozenset()
        return self._cluster_clock.skewed_voters()

    def campaign_now(self) -> None:
        """Let an election timeout pass at once: who is alone need not wait for anybody."""
        assert len(self.core.configuration[1].voters) == 1, "only a sole voter may skip the wait"
        for _ in range(CAMPAIGN_TICKS_MAX):
            if self.core.role in {Role.CANDIDATE, Role.LEADER}:
                return
            self._effects.step(Tick(0.0))

    def enable_writes(self) -> None:
        """Let clients write from here on (SAFETY 26); nothing when this member does not lead."""
        if self.leadership is not None:
            self.leadership.propose(EnableWrites())

    def flush_batch(self) -> None:
        """Propose, and begin the rounds, for all that came in this turn."""
        self.router.flush_batch()
        self._effects.flush()
        leadership = self.leadership
        if leadership is not None and leadership.read_index.has_waiters():
            self._read_tokens += 1
            leadership.read_index.begin(self._read_tokens, leadership.last)
            self._effects.step(ReadRequested(self._read_tokens))
        if leadership is not None:
            leadership.end_view()

    @property
    def pending_read_count(self) -> int:
        """Return how many reads wait until their point is applied here."""
        return len(self._pending_reads)

    # ------------------------------------------------------------ what the gateway asks

    @property
    def leader(self) -> MemberId:
        """Return who leads; this member only once it can evaluate."""
        leader = self.core.leader
        if leader == self.own_id and self.leadership is None:
            return NO_MEMBER
        return leader

    def is_read_only(self, query: Query) -> bool:
        return self.state.is_read_only(query)

    def write(self, query: Query, deadline_s: float, done: Done) -> None:
        if self.leadership is None or self.core.transferring_to:
            done(NotLeader())
        else:
            self.leadership.write(query, deadline_s, done)

    def read_point(self, count: int, last_txn_ts: int, done: Callable[[ReadPoint], None]) -> None:
        self._issue_read_point(ReadPointRequest(0, count, last_txn_ts), done)

    def read_at(self, query: Query, point: ReadPoint, deadline_s: float, done: ReadDone) -> None:
        if point.index <= self.state.applied:
            self.state.read_at(query, point.ts, deadline_s, done)
        else:
            resume = partial(self.state.read_at, query, point.ts, deadline_s, done)
            self._pending_reads.add(point.index, deadline_s, resume)

    def now_us(self) -> int:
        """Return the time that request ids of this member carry: the cluster's, 0 while unknown.

        Its own clock may be wrong; ids that it draws must not be refused for that.
        """
        if self.leadership is not None:
            return self.leadership.time_us or self._clock.wall_us()
        return self._cluster_clock.follower_now_us()

    def send(self, to: MemberId, message: NodeMessage) -> bool:
        return self._peers.send_node(to, NODE_MESSAGE_KIND, encode_node_message(message))

    # ------------------------------------------------------------ what the core decides

    def take_payloads(self) -> list[bytes]:
        return self.leadership.take_payloads() if self.leadership is not None else []

    def apply(self, entries: tuple[Entry, ...]) -> None:
        self.state.apply(entries)
        self._snapshot_scheduler.record_applied(sum(len(entry.raw) for entry in entries))
        leadership = self.leadership
        if leadership is not None:
            leadership.end_view()
            if not leadership.has_lease and self.state.has_lease(self._process):
                leadership.lease_granted()
            for entry in entries:
                leadership.committed(entry.index, entry.term)
            leadership.read_index.applied(entries[-1].index)
        if self._pending_reads:
            self._resume_pending_reads()

    def read_ready(self, ready: ReadReady) -> None:
        if self.leadership is None:
            return
        if ready.index is None:
            self.leadership.read_index.failed(ready.token)
        else:
            self.leadership.read_index.confirmed(ready.token, self.state.applied)

    def install_snapshot(self, meta: SnapshotMeta) -> None:
        self.state.flush()
        self._snapshots.install(meta, lambda: self._on_snapshot_installed(meta))

    def send_snapshot(self, request: SendSnapshot) -> None:
        self._snapshots.send(request, lambda ok: self._effects.step(SnapshotSent(request.to, ok)))

    def read_log(self, request: ReadLog) -> None:
        self._stored_log.read(request, self._on_log_read)

    def role_changed(self, change: RoleChange) -> None:
        leading = change.role is Role.LEADER
        if self.leadership is not None and (not leading or self.leadership.term != change.term):
            resigned, self.leadership = self.leadership, None
            resigned.resign()
        if leading and self.leadership is None:
            self._become_leader()
        elif not leading:
            self._cluster_clock.reset()
            self._feature_levels.reset()
            self._admission.reset()
        self.router.leader_changed()
        self.report_status()
        self.maybe_transfer_leadership()

    def configuration_changed(self, configuration: Configuration) -> None:
        self._peers.set_peers(configuration)

    def change_answered(self, answer: ChangeResult) -> None:
        done = self._changes.pop(answer.token, None)
        if done is not None:
            done(answer)

    def proposals_refused(self) -> None:
        """The core took nothing of this turn: the tip is not the log's any more.

        The next tick starts over; what would be proposed before it is refused as well.
        """
        if self.leadership is not None:
            resigned, self.leadership = self.leadership, None
            resigned.resign()

    # ------------------------------------------------------------ periodic work

    def report_status(self) -> None:
        """Report this member's wall clock, feature level and disk space to the leader.

        The leader records its own status directly.
        """
        wall_us, level = self._clock.wall_us(), self.state.supported_feature_level
        if self.leadership is not None:
            self._admission.refresh()
            self._cluster_clock.record(self.own_id, wall_us)
            self._feature_levels.record(self.own_id, level)
        elif self.core.leader:
            status = MemberStatus(self.core.term, wall_us, level, self._admission.local_level())
            self.send(self.core.leader, status)

    def maybe_transfer_leadership(self) -> None:
        """Transfer leadership if this leader's clock is skewed or its disk is limiting writes.

        The successor must not have the same problem (safety rules 11 and 21).
        """
        if self.leadership is None:
            return
        excluded = self._cluster_clock.skewed_voters()
        if self.own_id not in excluded:
            short_of_space = self._admission.voters_short_of_space()
            if short_of_space is None:
                return
            excluded |= short_of_space
        successor = choose_successor(self.core, excluded)
        if successor is not None:
            self.transfer_leadership(successor)

    def _maybe_raise_feature_level(self) -> None:
        if self.leadership is None:
            return
        configuration, current = self.core.configuration[1], self.state.feature_level
        level = self._feature_levels.next_level(self.own_id, configuration, current)
        if level is not None:
            self.leadership.propose(RaiseFeatureLevel(level))

    def _snapshot_and_compact(self) -> None:
        """Announce the snapshot ticket, start a snapshot if it is granted, and compact the log."""
        scheduler = self._snapshot_scheduler
        ticket = scheduler.ticket(self._snapshots.stage, self._clock.monotonic_s())
        if ticket is not None:
            for voter in scheduler.ticket_recipients(self.core.configuration[1]):
                self.send(voter, SnapshotTicket(ticket))
        through = self._snapshots.tick(self.state.applied, may_start=ticket == GRANTED)
        if scheduler.advance_compaction(through):
            self._effects.step(LogCompacted(through))

    # ------------------------------------------------------------ helpers

    def _flush_state(self) -> None:
        self.state.flush()
        for index, state_hash in self.state.take_hashes():
            if self.core.leader not in {NO_MEMBER, self.own_id}:
                self.send(self.core.leader, HashReport(index, state_hash))

    def _become_leader(self) -> None:
        tail = self.core.entries_after(self.state.applied)
        self._cluster_clock.reset()
        self._feature_levels.reset()
        self.leadership = Leader(
            term=self.core.term,
            log_last=lambda: self.core.last.index,
            backlog_bytes=lambda: self.core.uncommitted_bytes,
            counter=TimestampCounter(self.state.highest_us(tail)),
            ceiling_us=self.state.highest_us(tail),
            tip=self.state.tip(self.core.term, tail),
            clock=self._clock,
            cluster_clock=self._cluster_clock,
            admission=self._admission,
        )
        if self.state.has_lease(self._process):
            self.leadership.lease_granted()
        else:
            self.leadership.lease(self.own_id, self._process)

    def _on_log_read(self, read: LogRead) -> None:
        if read.to == self.own_id and not read.entries:
            raise Corrupt("log", f"entry {read.after + 1} existed at startup but is now missing")
        self._effects.step(read)

    def _on_snapshot_installed(self, meta: SnapshotMeta) -> None:
        self._effects.step(SnapshotPersisted(meta))
        self._resume_pending_reads()

    def _on_member_status(self, sender: MemberId, status: MemberStatus) -> None:
        """Record a member's status on the leader, and reply with the cluster time once it is known.

        The report that first completes a majority of clocks triggers a reply to every member.
        """
        if self.leadership is None or status.term != self.core.term:
            return
        self._feature_levels.record(sender, status.feature_level)
        self._admission.record(sender, status.admission)
        was_known = self._cluster_clock.now_us() is not None
        self._cluster_clock.record(sender, status.wall_us)
        if self._cluster_clock.now_us() is None:
            return
        all_peers = [peer.id for peer in self.core.configuration[1].all_peers()]
        for peer in [sender] if was_known else all_peers:
            if peer != self.own_id:
                self.send(peer, ClusterTime(self.core.term, self.leadership.time_us))

    def _on_cluster_time(self, time: ClusterTime) -> None:
        if self._cluster_clock.sync_with_leader(time.now_us):
            self.router.leader_changed()  # resend the writes that needed a time for their ID

    def _on_forward(self, sender: MemberId, forward: Forward) -> None:
        deadline_s = self._clock.monotonic_s() + forward.query.timeout_ms / 1000

        def done(outcome: Outcome | NotLeader) -> None:
            self._replies.reply(sender, _forward_response(forward.call, outcome))

        self.write(forward.query, deadline_s, done)

    def _on_read_point_request(self, sender: MemberId, request: ReadPointRequest) -> None:
        self._issue_read_point(request, lambda point: self._replies.reply(sender, point))

    def _issue_read_point(
        self, request: ReadPointRequest, done: Callable[[ReadPoint], object]
    ) -> None:
        if self.leadership is None:
            done(ReadPoint(request.call, 0, 0))
            return
        try:
            self.leadership.read_point(
                request.count,
                request.last_txn_ts,
                lambda ts, index: done(ReadPoint(request.call, ts, index)),
            )
        except InvalidRequest as error:
            done(ReadPoint(request.call, 0, 0, encode_refusal(error)))

    def _resume_pending_reads(self) -> None:
        for resume in self._pending_reads.take_ready(self.state.applied):
            resume()

    def _compare_hash(self, sender: MemberId, report: HashReport) -> None:
        """Two members that differ at the same entry: one is corrupt, and a person must look."""
        own = self.state.hash_at(Index(report.index))
        if own is not None and own != report.state_hash:
            self.diverged.add(sender)


def _forward_response(call: int, outcome: Outcome | NotLeader) -> Forwarded:
    if isinstance(outcome, NotLeader):
        return Forwarded(call, not_leader=True)
    if isinstance(outcome, FaunaError):
        return Forwarded(call, error=encode_refusal(outcome))
    return Forwarded(call, answer=outcome)
