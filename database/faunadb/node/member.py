"""The synchronous core of a cluster member, which connects Raft, the state and query routing.

The asyncio driver (`driver.py`) and the simulator run the same `Member`. They deliver each event
with one method call, and call `flush_batch` after a group of events. A batch shares one log entry,
one message per peer, one fsync and one ReadIndex round.

The cluster-wide policies in `node/cluster/` return decisions, and `Member` sends the resulting
messages. The safety rules cited here are listed in `docs/internals/safety.md`.

Invariants: this module does not use asyncio. Time, randomness and I/O come only from the ports.

Note: the entries produced by evaluation must be proposed before Raft receives another event.
Otherwise they would not get the log indexes that the tip has already assigned to them.
"""

from collections.abc import Callable, Sequence
from typing import Protocol

from faunadb.errors import Corrupt, InvalidRequest, Malformed
from faunadb.model.codec import BATCH_FEATURE_LEVEL, EnableWrites, HashPoint, RaiseFeatureLevel
from faunadb.node.audit import audited
from faunadb.node.cluster.clock import ClusterClock, TimestampCounter
from faunadb.node.cluster.disk_admission import DiskAdmission, LocalDisk, append_cost
from faunadb.node.cluster.feature_level import FeatureLevels
from faunadb.node.cluster.peer_health import choose_successor
from faunadb.node.cluster.snapshot_scheduler import GRANTED, SnapshotScheduler, SnapshotStage
from faunadb.node.cluster.steady_time import SteadyTime
from faunadb.node.effects import EffectRunner
from faunadb.node.leader.leader import Leader, Tip
from faunadb.node.requests import Caller, Cancel, Outcome, Query, Reply
from faunadb.node.routing.error_codec import encode_refusal
from faunadb.node.routing.forwarded_writes import ForwardedWrites
from faunadb.node.routing.messages import (
    BATCH_BYTES_MAX,
    NODE_MESSAGE_KIND,
    Batchable,
    CancelForward,
    ClusterTime,
    Forward,
    ForwardBatch,
    Forwarded,
    ForwardedBatch,
    HashReport,
    MemberStatus,
    NodeMessage,
    RateUsage,
    ReadPoint,
    ReadPointRequest,
    SnapshotTicket,
    decode_node_message,
    encode_in_batches,
    encode_node_message,
)
from faunadb.node.routing.reply_queue import ReplyQueue
from faunadb.node.routing.router import NotLeader, Read, Router, Write, tenant_path
from faunadb.node.run_queue import RunQueue
from faunadb.node.state.pending_reads import PendingReads
from faunadb.node.tenants.admission import Admission
from faunadb.ports import Clock, Identity, Log, Peers, Random, StoredLog
from faunadb.raft.core import Core
from faunadb.raft.entries import Configuration, Entry, Index, MemberId, SnapshotMeta, Term
from faunadb.raft.events import (
    ApplyPaused,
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
from faunadb.raft.messages import AppendEntries, Message
from faunadb.raft.state import NO_MEMBER

TICK_S = 0.01
CAMPAIGN_TICKS_MAX = 200  # longer than any election timeout
STATUS_EVERY_TICKS = 100
FLUSH_EVERY_TICKS = 3  # under a steady load. Longer flushes save no more, and delay queries.
TIMEOUT_CHECK_EVERY_TICKS = 10
DISK_CHECK_EVERY_TICKS = 10  # while entries are being applied
HASH_EVERY_TICKS = 3000
TAIL_BYTES_MAX = 1024 * 1024  # A new leader loads this much into its tip in about 40 ms at most.


class State(Protocol):
    """The applied state and query evaluation on it. Implemented in `node/state/applied.py`."""

    @property
    def applied(self) -> Index: ...

    @property
    def stored(self) -> Index:
        """The last applied entry that has reached the store."""
        ...

    @property
    def run_queue(self) -> RunQueue:
        """The queue through which all compilation and evaluation on the event loop passes."""
        ...

    @property
    def is_flushing(self) -> bool:
        """Whether a flush has run out of time, so that `continue_flush` must be called."""
        ...

    @property
    def unstored_bytes(self) -> int:
        """The size of the applied entries that have not reached the store."""
        ...

    @property
    def is_backlogged(self) -> bool:
        """Whether so many entries wait for the store that no more should be applied."""
        ...

    @property
    def is_open(self) -> bool:
        """Whether client writes are enabled (safety rule 26)."""
        ...

    @property
    def feature_level(self) -> int:
        """The cluster's feature level as of the last entry that has reached the store."""
        ...

    @property
    def supported_feature_level(self) -> int:
        """The highest feature level that this version of the program supports."""
        ...

    @property
    def last_ts(self) -> int:
        """The timestamp of the last applied transaction, in microseconds."""
        ...

    @property
    def ceiling_us(self) -> int:
        """The highest committed timestamp ceiling."""
        ...

    def apply(self, entries: tuple[Entry, ...]) -> None:
        """Apply committed entries. They reach the store on `flush` or before the next read."""
        ...

    def flush(self) -> None:
        """Write all applied entries to the store, however long that takes."""
        ...

    def start_flush(self) -> None:
        """Write applied entries to the store for one time slice, unless `is_flushing`."""
        ...

    def continue_flush(self) -> None:
        """Write applied entries to the store for one time slice if `is_flushing`."""
        ...

    def tip(self, term: Term, tail: tuple[Entry, ...]) -> Tip:
        """Create a new leader's tip from the applied state and `tail`, the unapplied entries."""
        ...

    def highest_us(self, tail: tuple[Entry, ...]) -> int:
        """Return the highest timestamp or ceiling in the applied state and in `tail`."""
        ...

    def has_lease(self, process: bytes) -> bool:
        """Return whether `process` has leased a worker number for generating document IDs."""
        ...

    def accepts(self, caller: Caller, now_us: int) -> bool:
        """Return whether the stored state, which may be stale, authenticates `caller`."""
        ...

    def with_tenant(self, query: Query) -> Query:
        """Return `query` with the tenant of its caller, and within that tenant's timeout."""
        ...

    def cancel(self, query: Query) -> None:
        """Fail `query` if it is waiting for a worker or running in one."""
        ...

    def is_read_only(self, query: Query) -> bool:
        """Return whether the query is known not to write. Raises `InvalidRequest`."""
        ...

    def read_at(self, reads: Sequence[Read]) -> None:
        """Evaluate one or more read-only queries. A long query is passed to a worker process."""
        ...

    def take_hashes(self) -> list[tuple[Index, bytes]]:
        """Return the (index, state hash) pairs computed since the last call."""
        ...

    def hash_at(self, index: Index) -> bytes | None:
        """Return the state hash of the `HashPoint` at `index`, or None if it is not available."""
        ...


class SnapshotService(LocalDisk, Protocol):
    """Creates, sends and installs snapshots. See `server/storage/snapshot_manager.py`."""

    def send(self, request: SendSnapshot, done: Callable[[bool], None]) -> None: ...

    def install(self, meta: SnapshotMeta, done: Callable[[], None]) -> None: ...

    @property
    def stage(self) -> SnapshotStage: ...

    def tick(self, applied: Index, *, may_start: bool) -> Index:
        """Start a due snapshot if `may_start`, and return the index to compact the log through."""
        ...


class Member:
    """A cluster member, driven by events.

    `process` is 16 random bytes that identify this run of the program. `leadership` is None unless
    the member is the leader and is ready to evaluate writes. `saved_time` is the present cluster
    time according to the member's previous process, if that ran since the machine booted.
    """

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
        saved_time: SteadyTime | None = None,
    ) -> None:
        self.on_audited: Callable[[Entry], None] = lambda _: None  # see `node/audit.py`
        self.identity, self.core, self.state = identity, core, state
        self.own_id = identity.member_id
        self.router = Router(self, clock, random, state.run_queue)
        self.tenants = Admission()
        self.leadership: Leader | None = None
        self._log, self._peers, self._snapshots = log, peers, snapshots
        self._stored_log = stored_log
        self._clock, self._random, self._process = clock, random, process
        self._effects = EffectRunner(core, log, peers, self)
        self._cluster_clock = ClusterClock(core, clock, saved_time)
        self.admission = DiskAdmission(self.own_id, core, snapshots)
        self._feature_levels = FeatureLevels()
        self._snapshot_scheduler = SnapshotScheduler(self.own_id)
        self._pending_reads = PendingReads[Read]()
        self._read_tokens = 0
        self._change_tokens = 0
        self._changes: dict[int, Callable[[ChangeResult], None]] = {}
        self._ticks = 0
        self._flush_at_tick = 0
        self._stall_ticks = 0
        self._is_apply_paused = False
        self._replies = ReplyQueue(self.send, clock.monotonic_s)
        self._forwarded = ForwardedWrites(self, self._replies)
        self.diverged: set[MemberId] = set()  # members whose state hash differed from ours
        peers.set_peers(core.configuration[1])

    # ------------------------------------------------------------ events

    def tick(self) -> None:
        """Advance the timers by `TICK_S` and run the periodic work that is due."""
        self._ticks += 1
        self._flush_state()
        if self.leadership is None and self.core.role is Role.LEADER and self._become_leader():
            self.router.leader_changed()
        stall_ticks = int(self._log.oldest_sync_age_s() / TICK_S)
        if stall_ticks != self._stall_ticks:
            self._stall_ticks = stall_ticks
            self._effects.step(DiskState(free_bytes=1 << 62, stall_ticks=stall_ticks))
        self._effects.step(Tick(self._random.random()))
        if self._ticks % STATUS_EVERY_TICKS == 1:
            self.report_status()
            self.maybe_transfer_leadership()
        if self._is_disk_check_due():
            self._snapshot_and_compact()
        if self._ticks % TIMEOUT_CHECK_EVERY_TICKS == 0:
            self._replies.tick()
            self.router.tick()
            self._report_rate_usage()
            self._pending_reads.drop_expired(self._clock.monotonic_s())
            if self.leadership is not None:
                self._steer_clock()
                self.leadership.proposals.expire(self._clock.monotonic_s())
                self._run_background_step()
        if self._ticks % HASH_EVERY_TICKS == 0 and self.leadership is not None:
            self.leadership.propose(HashPoint())

    def received(self, nonce: bytes, message: Message) -> None:
        """Handle a Raft message from an authenticated peer, whose data directory has `nonce`."""
        if not (isinstance(message, AppendEntries) and message.block):
            self._effects.step(Received(message, nonce))
        elif self.admission.may_append(cost := append_cost(message.block)):
            # Otherwise the entries count as lost, and the leader sends them again.
            self._effects.step(Received(message, nonce))
            self.admission.claim(self.core.last.index, cost)

    def received_node_message(self, sender: MemberId, kind: int, body: bytes | memoryview) -> None:
        """Handle a non-Raft message from an authenticated peer.

        Unknown messages are ignored, because the peer may run a later version.
        """
        if kind != NODE_MESSAGE_KIND:
            return
        try:
            message = decode_node_message(body)
        except Malformed:
            return  # to the sender this looks like a lost message
        self._on_node_message(sender, message)

    def _on_node_message(self, sender: MemberId, message: NodeMessage) -> None:  # noqa: C901 - one case each
        match message:
            case Forward() | ForwardBatch():
                forwards = [message] if isinstance(message, Forward) else message.messages
                self._forwarded.received(sender, forwards, self._clock.monotonic_s())
            case Forwarded() | ForwardedBatch():
                for response in [message] if isinstance(message, Forwarded) else message.messages:
                    self.router.on_forwarded(response)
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
            case CancelForward(call):
                self._forwarded.cancel(sender, call)
            case RateUsage(usage):
                self.tenants.rates.add_usage(usage, self._clock.monotonic_s())

    def peer_lost(self, member: MemberId) -> None:
        """Handle a peer that is down: its connection was reset and reconnecting was refused."""
        self._effects.step(PeerLost(member, self._random.random()))

    def disconnected(self, member: MemberId) -> None:
        """Handle a broken connection to or from `member`. Messages in flight may be lost."""
        self._forwarded.disconnected(member)
        self.router.disconnected(member)

    def persisted(self, token: Token) -> None:
        """Handle the fsync of the log write `token` and of all earlier writes."""
        self._effects.persisted(token)

    def submit(self, query: Query, reply: Reply) -> Cancel | None:
        """Accept a client's query if its tenant's limits allow it. `reply` is called once."""
        query = self.state.with_tenant(query)
        tenant, body_bytes = query.tenant, len(query.body)
        if error := self.tenants.admit(tenant, body_bytes, self._clock.monotonic_s()):
            reply(error)
            return None

        def finish(outcome: Outcome) -> None:
            self.tenants.release(tenant, body_bytes)
            reply(outcome)

        return self.router.submit(query, finish)

    def accepts(self, caller: Caller) -> bool:
        """Return whether this member's own state, which may be stale, authenticates `caller`."""
        return self.state.accepts(caller, self.now_us())

    def change_membership(
        self, make_request: Callable[[int], ChangeRequested], done: Callable[[ChangeResult], None]
    ) -> None:
        """Propose a membership change. `make_request` builds the request for a given token."""
        self._change_tokens += 1
        self._changes[self._change_tokens] = done
        self._effects.step(make_request(self._change_tokens))

    def transfer_leadership(self, to: MemberId = NO_MEMBER) -> None:
        """Transfer leadership to `to`, or by default to the most up-to-date voter."""
        self._effects.step(TransferRequested(to))

    def cluster_time(self) -> SteadyTime | None:
        """Return the present cluster time, or None if this member has never known it."""
        return self._cluster_clock.estimate()

    @property
    def clock_skewed_voters(self) -> frozenset[int]:
        """The voters whose clock is over one second from the median. Empty except on the leader."""
        if self.leadership is None:
            return frozenset()
        return self._cluster_clock.skewed_voters()

    def confirm_clock(self) -> None:
        """Make cluster time follow the wall clocks at once. Does nothing except on the leader."""
        if self.leadership is not None:
            self._steer_clock()
            self._cluster_clock.confirm()
            self._broadcast_time()

    def campaign_now(self) -> None:
        """Start an election without waiting for the election timeout. Requires a sole voter."""
        assert len(self.core.configuration[1].voters) == 1, "only a sole voter may skip the wait"
        for _ in range(CAMPAIGN_TICKS_MAX):
            if self.core.role in {Role.CANDIDATE, Role.LEADER}:
                return
            self._effects.step(Tick(0.0))

    def enable_writes(self) -> None:
        """Propose to enable client writes (safety rule 26). Does nothing except on the leader."""
        if self.leadership is not None:
            self.leadership.propose(EnableWrites())

    def flush_batch(self) -> None:
        """End the current batch: route its queries, propose its writes and confirm its reads.

        Work that earlier batches left over first gets one time slice. Call this again soon while
        `has_backlog` is true.
        """
        if self.state.is_flushing:
            self.state.continue_flush()
            self._check_lease()
        self._pace_apply()
        self.state.run_queue.next_slice()
        self.router.flush_batch()
        self._effects.flush()
        leadership = self.leadership
        if leadership is not None and leadership.read_index.has_waiters():
            self._read_tokens += 1
            leadership.read_index.begin(self._read_tokens, leadership.last)
            self._effects.step(ReadRequested(self._read_tokens))
        if leadership is not None:
            leadership.end_view()
        self._forwarded.flush()

    @property
    def has_backlog(self) -> bool:
        """Whether work is waiting for the next `flush_batch`."""
        return self.state.is_flushing or bool(self.state.run_queue) or self.router.has_backlog

    @property
    def pending_read_count(self) -> int:
        """The number of reads waiting for this member to apply their read point."""
        return len(self._pending_reads)

    # ------------------------------------------------------------ `router.LocalMember`

    @property
    def leader(self) -> MemberId:
        """The current leader, or `NO_MEMBER`. This member counts only once it can evaluate."""
        leader = self.core.leader
        if leader == self.own_id and self.leadership is None:
            return NO_MEMBER
        return leader

    @property
    def stored(self) -> tuple[int, int]:
        return self.state.stored, self.state.last_ts

    def is_read_only(self, query: Query) -> bool:
        return self.state.is_read_only(query)

    def write(self, writes: Sequence[Write]) -> None:
        if self.leadership is None or self.core.transferring_to:
            for write in writes:
                write.done(NotLeader())
        else:
            self.leadership.write(self.state.run_queue.in_slice(writes, tenant_path, self.write))

    def cancel(self, query: Query) -> None:
        self.state.cancel(query)

    def read_point(self, count: int, last_txn_ts: int, done: Callable[[ReadPoint], None]) -> None:
        self._issue_read_point(ReadPointRequest(0, count, last_txn_ts), done)

    def read_at(self, index: int, reads: Sequence[Read]) -> None:
        if index <= self.state.applied:
            self.state.read_at(reads)
        else:
            self._pending_reads.add(index, reads)

    def now_us(self) -> int:
        """Return the cluster time for new request IDs, or 0 while it is unknown.

        A member does not use its own wall clock, because the leader would reject the IDs if that
        clock were wrong.
        """
        if self.leadership is not None and self._cluster_clock.now_us() is not None:
            return self.leadership.time_us
        return self._cluster_clock.follower_now_us()

    def send(self, to: MemberId, message: NodeMessage) -> bool:
        return self._peers.send_node(to, NODE_MESSAGE_KIND, encode_node_message(message))

    def send_all(self, to: MemberId, messages: Batchable) -> int:
        sent_count = 0
        for count, body in encode_in_batches(messages, BATCH_BYTES_MAX if self._may_batch() else 0):
            if not self._peers.send_node(to, NODE_MESSAGE_KIND, body):
                break
            sent_count += count
        return sent_count

    def _may_batch(self) -> bool:
        """Return whether every member can decode batches in log entries and in messages."""
        return self.state.feature_level >= BATCH_FEATURE_LEVEL

    # ------------------------------------------------------------ `effects.EffectHandler`

    def take_payloads(self) -> list[bytes]:
        return self.leadership.proposals.take_payloads() if self.leadership is not None else []

    def apply(self, entries: tuple[Entry, ...]) -> None:
        if self.core.role is Role.LEADER:
            for entry in audited(entries):
                self.on_audited(entry)
        self.state.apply(entries)
        self._snapshot_scheduler.record_applied(sum(len(entry.raw) for entry in entries))
        leadership = self.leadership
        if leadership is not None:
            leadership.end_view()
            self._check_lease()
            leadership.proposals.committed([(entry.index, entry.term) for entry in entries])
            leadership.read_index.applied(entries[-1].index)
            if entries[0].index <= leadership.background_index <= entries[-1].index:
                self.state.run_queue.defer(self._run_background_step)
        if self._pending_reads:
            self._resume_pending_reads()
        self._pace_apply()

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
            self.admission.reset()
        self.router.leader_changed()
        self.report_status()
        self.maybe_transfer_leadership()

    def configuration_changed(self, configuration: Configuration) -> None:
        self._peers.set_peers(configuration)

    def change_finished(self, result: ChangeResult) -> None:
        done = self._changes.pop(result.token, None)
        if done is not None:
            done(result)

    def proposals_refused(self) -> None:
        """Discard the leader state, because Raft refused a batch that the tip already contains.

        The next tick builds a new tip. Writes that arrive before then are refused too.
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
        time = self._cluster_clock.estimate()
        if self.leadership is not None:
            self.admission.refresh()
            self._cluster_clock.record(self.own_id, wall_us, time)
            self._record_feature_level(self.own_id, level)
            self._steer_clock()
        elif self.leader:
            status = MemberStatus(
                self.core.term, wall_us, level, self.admission.local_level(), time
            )
            self.send(self.core.leader, status)

    def maybe_transfer_leadership(self) -> None:
        """Transfer leadership if this leader's clock is skewed or its disk is limiting writes.

        The successor must not have the same problem (safety rules 11 and 21).
        """
        if self.leadership is None:
            return
        excluded = self._cluster_clock.skewed_voters()
        if not self._cluster_clock.is_own_clock_wrong():
            short_of_space = self.admission.voters_short_of_space()
            if short_of_space is None:
                return
            excluded |= short_of_space
        successor = choose_successor(self.core, excluded)
        if successor is not None:
            self.transfer_leadership(successor)

    def _run_background_step(self) -> None:
        """Take a step. This happens periodically, and whenever the previous step has committed."""
        if self.leadership is not None and not self.core.transferring_to:
            self.state.start_flush()  # an index build compares the stored size with the quota
            self.leadership.end_view()
            self.leadership.run_background_step()

    def _report_rate_usage(self) -> None:
        if usage := self.tenants.rates.take_usage(self._clock.monotonic_s()):
            for peer in self.core.configuration[1].all_peers():
                if peer.id != self.own_id:
                    self.send(peer.id, RateUsage(usage))

    def _record_feature_level(self, member: MemberId, supported: int) -> None:
        """Record the level that a member supports, and raise the cluster's level if possible."""
        assert self.leadership is not None
        self._feature_levels.record(member, supported)
        configuration, current = self.core.configuration[1], self.state.feature_level
        level = self._feature_levels.next_level(self.own_id, configuration, current)
        if level is not None:
            self.leadership.propose(RaiseFeatureLevel(level))

    def _is_disk_check_due(self) -> bool:
        has_changed = self.state.stored != self.admission.measured_index
        return (
            self._ticks % (DISK_CHECK_EVERY_TICKS if has_changed else STATUS_EVERY_TICKS) == 1
            or self._snapshot_scheduler.compaction_check_due
            or self.admission.is_waiting
        )

    def _snapshot_and_compact(self) -> None:
        """Announce the snapshot ticket, start a snapshot if it is granted, and compact the log."""
        scheduler = self._snapshot_scheduler
        ticket = scheduler.ticket(self._snapshots.stage, self._clock.monotonic_s())
        if ticket is not None:
            for voter in scheduler.ticket_recipients(self.core.configuration[1]):
                self.send(voter, SnapshotTicket(ticket))
        level = self.admission.local_level()
        through = self._snapshots.tick(self.state.stored, may_start=ticket == GRANTED)
        self.admission.measured(self.state.stored)
        if scheduler.advance_compaction(through):
            self._effects.step(LogCompacted(through))
        if self.admission.local_level() != level:
            self.report_status()
        if self.leadership is not None and not self.core.transferring_to:
            self.leadership.disk_measured()

    # ------------------------------------------------------------ helpers

    def _check_lease(self) -> None:
        leadership = self.leadership
        if leadership and not leadership.has_lease and self.state.has_lease(self._process):
            leadership.lease_granted()

    def _pace_apply(self) -> None:
        """Pause or resume the delivery of committed entries, to match the speed of the store."""
        if self.state.is_backlogged != self._is_apply_paused:
            self._is_apply_paused = not self._is_apply_paused
            self._effects.step(ApplyPaused(self._is_apply_paused))

    def _flush_state(self) -> None:
        """Flush the applied entries, and send any new state hashes to the leader."""
        if self.state.stored == self.state.applied:
            self._flush_at_tick = 0
        elif self._ticks >= self._flush_at_tick:
            self._flush_at_tick = self._ticks + FLUSH_EVERY_TICKS
            self.state.start_flush()
        for index, state_hash in self.state.take_hashes():
            if self.core.leader not in {NO_MEMBER, self.own_id}:
                self.send(self.core.leader, HashReport(index, state_hash))

    def _become_leader(self) -> bool:
        """Start evaluating writes, or return False if the inherited entries are too large.

        Loading those into the tip would delay the first heartbeats and cause another election
        (safety rule 29). Raft commits them meanwhile, and a later tick finds them in the store.
        """
        tail = self.core.entries_after(self.state.applied)
        if self.state.unstored_bytes + sum(len(entry.raw) for entry in tail) > TAIL_BYTES_MAX:
            return False
        highest_us = self.state.highest_us(tail)
        self._feature_levels.reset()
        self.leadership = Leader(
            term=self.core.term,
            log_last=lambda: self.core.last.index,
            backlog_bytes=lambda: self.core.uncommitted_bytes,
            counter=TimestampCounter(highest_us),
            ceiling_us=highest_us,
            tip=self.state.tip(self.core.term, tail),
            clock=self._clock,
            cluster_clock=self._cluster_clock,
            admission=self.admission,
            may_batch=self._may_batch,
            run=self.state.run_queue.run,
            defer=self.state.run_queue.defer,
        )
        if self.state.has_lease(self._process):
            self.leadership.lease_granted()
        else:
            self.leadership.lease(self.own_id, self._process)
        return True

    def _on_log_read(self, read: LogRead) -> None:
        if read.to == self.own_id and not read.entries:
            raise Corrupt("log", f"entry {read.after + 1} existed at startup but is now missing")
        self._effects.step(read)

    def _on_snapshot_installed(self, meta: SnapshotMeta) -> None:
        self._effects.step(SnapshotPersisted(meta))
        self._resume_pending_reads()

    def _on_member_status(self, sender: MemberId, status: MemberStatus) -> None:
        """Record a member's status on the leader, and reply with the cluster time."""
        if self.leadership is None or status.term != self.core.term:
            return
        self._record_feature_level(sender, status.feature_level)
        self.admission.record(sender, status.admission)
        self._cluster_clock.record(sender, status.wall_us, status.time)
        self._steer_clock()
        self._send_time(sender)

    def _steer_clock(self) -> None:
        """Adjust cluster time, and announce it if it has become known or taken a large step."""
        if self.leadership is not None and self._cluster_clock.steer(self.leadership.issued_us):
            self._broadcast_time()
            self.router.leader_changed()  # resend the queries that waited for the time

    def _broadcast_time(self) -> None:
        for peer in self.core.configuration[1].all_peers():
            if peer.id != self.own_id:
                self._send_time(peer.id)

    def _send_time(self, to: MemberId) -> None:
        time = self._cluster_clock.estimate()
        if time is not None and self._cluster_clock.now_us() is not None:
            self.send(to, ClusterTime(self.core.term, time))

    def _on_cluster_time(self, message: ClusterTime) -> None:
        if message.term >= self.core.term and self._cluster_clock.sync_with_leader(message.time):
            self.router.leader_changed()  # resend the writes that needed a time for their ID

    def _on_read_point_request(self, sender: MemberId, request: ReadPointRequest) -> None:
        self._issue_read_point(request, lambda point: self._replies.reply(sender, point))

    def _issue_read_point(
        self, request: ReadPointRequest, done: Callable[[ReadPoint], object]
    ) -> None:
        # Until this process has known the time, a read would run at the time of the last shutdown.
        if self.leadership is None or not self.now_us():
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
        if reads := self._pending_reads.take_ready(self.state.applied):
            self.state.read_at(reads)

    def _compare_hash(self, sender: MemberId, report: HashReport) -> None:
        """Record a hash mismatch. It means that one of the two members has a corrupt state."""
        own = self.state.hash_at(Index(report.index))
        if own is not None and own != report.state_hash:
            self.diverged.add(sender)
