"""The synchronous core of a cluster member, which receives its events.

The asyncio driver (`driver.py`) and the simulator run the same `Member`. They deliver each event
with one method call, and call `end_batch` after a group of events. A batch shares one log entry,
one message per peer, one fsync and one ReadIndex round.

`Member` passes each event to the component that handles it: queries to `Router`, Raft's input to
`EffectRunner`, and the timers and messages of cluster-wide policies to `Coordinator`.

Invariants: this module does not use asyncio. Time, randomness and I/O come only from the ports.

Note: the entries produced by evaluation must be proposed before Raft receives another event.
Otherwise they would not get the log indexes that the tip has already assigned to them.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from faunadb.errors import Corrupt, Malformed
from faunadb.model.codec import LeaseWorker
from faunadb.node.admission import Admission
from faunadb.node.audit import audited
from faunadb.node.cluster.clock import ClusterClock
from faunadb.node.cluster.disk_admission import DiskAdmission, append_cost
from faunadb.node.cluster.readiness import Readiness, Sample
from faunadb.node.coordinator import Coordinator, ElapsedTicks, StorageService
from faunadb.node.effects import EffectHandler, EffectRunner
from faunadb.node.fencing.enforcer import Enforcer
from faunadb.node.leader.forwarded_writes import ForwardedWrites
from faunadb.node.leader.leadership import Leadership
from faunadb.node.routing.messages import (
    NODE_MESSAGE_KIND,
    CancelForward,
    Forward,
    ForwardBatch,
    Forwarded,
    ForwardedBatch,
    LeaseRequest,
    ReadPoint,
    ReadPointRequest,
    decode_node_message,
)
from faunadb.node.routing.messenger import Messenger
from faunadb.node.routing.password_approvals import PasswordApprovals
from faunadb.node.routing.router import Router
from faunadb.node.routing.running import RunningQueries
from faunadb.node.state.applied import AppliedState
from faunadb.node.state.callers import Callers
from faunadb.node.state.password_offload import PasswordOffload
from faunadb.node.state.reads import LocalReads
from faunadb.node.state.write_offload import WriteOffload
from faunadb.node.tenants.budget import SMALL_BYTES, WRITE_BYTES_MAX, MemoryBudget, Refusal
from faunadb.ports import Clock, Identity, Log, Random, StoredLog
from faunadb.raft.core import Core
from faunadb.raft.entries import Entry, MemberId, SnapshotMeta
from faunadb.raft.events import (
    ApplyPaused,
    ChangeRequested,
    ChangeResult,
    DiskState,
    LogRead,
    PeerLost,
    ReadLog,
    Received,
    Role,
    RoleChange,
    SendSnapshot,
    SnapshotPersisted,
    Tick,
    Token,
    TransferRequested,
)
from faunadb.raft.messages import AppendEntries, Message
from faunadb.raft.state import NO_MEMBER

TICK_S = 0.01
# The longest sleep, by which periodic work can be late. It exceeds the heartbeat interval, so that
# an idle follower does that work when a heartbeat wakes it.
SLEEP_TICKS_MAX = 15
FLUSH_AFTER_TICKS = 50  # the longest time for which an applied entry waits for a flush
TIMEOUT_CHECK_EVERY_TICKS = 10


@dataclass(kw_only=True, eq=False)
class Member(EffectHandler):
    """A cluster member, driven by events. `wiring.create_member` creates and connects its parts."""

    identity: Identity
    own_id: MemberId
    core: Core
    state: AppliedState
    memory: MemoryBudget
    cluster_clock: ClusterClock

    # The ports
    log: Log
    stored_log: StoredLog
    snapshots: StorageService
    clock: Clock
    random_source: Random

    # The path of a query
    router: Router
    callers: Callers
    admission: Admission
    reads: LocalReads
    write_offload: WriteOffload
    password_offload: PasswordOffload
    password_approvals: PasswordApprovals
    messenger: Messenger
    forwarded: ForwardedWrites
    leadership: Leadership
    disk_admission: DiskAdmission
    effects: EffectRunner

    # Policies and reports
    coordinator: Coordinator
    fencing: Enforcer
    running: RunningQueries

    def __post_init__(self) -> None:
        self.readiness = Readiness()
        self.on_audited: Callable[[Entry], None] = lambda _: None  # see `node/audit.py`
        self._ticks = 0
        self._flush_at_tick = 0
        self._stall_ticks = 0
        self._is_apply_paused = False
        self._change_tokens = 0
        self._changes: dict[int, Callable[[ChangeResult], None]] = {}

    # ------------------------------------------------------------ events from the driver

    def end_batch(self) -> None:
        """End the current batch: route its queries, propose its writes and confirm its reads.

        Work that earlier batches left over first gets one time slice. Call this again soon while
        `has_backlog` is true.
        """
        if self.state.unstored.is_flushing:
            self.state.continue_flush()
            self.leadership.check_worker_number()
        self._pace_apply()
        self.router.admit()  # against the queue that the queries met on arrival
        self.state.run_queue.next_slice()
        self.router.route_batch()
        self.effects.propose_pending()
        if (read_round := self.leadership.begin_read_round()) is not None:
            self.effects.step(read_round)
        self.leadership.end_view()
        self.forwarded.send_responses()

    @property
    def has_backlog(self) -> bool:
        """Whether work is waiting for the next `end_batch`."""
        return (
            self.state.unstored.can_continue_flush
            or bool(self.state.run_queue)
            or self.router.has_backlog
        )

    @property
    def ticks_until_due(self) -> int:
        """The number of ticks, at least 1, for which the member can sleep if no event arrives."""
        is_busy = (
            self.state.unstored.is_flushing
            or self.state.unstored.is_due
            or self._stall_ticks
            or self._is_starting_to_lead
            or self.router.has_unsent
            or self.coordinator.is_disk_check_urgent
        )
        ticks = 1 if is_busy else min(self.core.ticks_until_due, SLEEP_TICKS_MAX)
        if self.state.unstored.size_bytes:
            return max(1, min(ticks, self._flush_at_tick - self._ticks))
        return ticks

    def tick(self, count: int = 1) -> None:
        """Advance the timers by `count` ticks, at most `ticks_until_due`, and do what is due."""
        elapsed = ElapsedTicks(self._ticks, self._ticks + count)
        self._ticks = elapsed.end
        if self._ticks >= self._flush_at_tick or self.state.unstored.is_due:
            self.state.start_flush()
        if self._is_starting_to_lead and self.leadership.start():
            self.router.leader_changed()
        stall_ticks = int(self.log.oldest_sync_age_s() / TICK_S)
        if self.core.role is Role.LEADER:
            # A pause of this process also stops the WAL thread, but is no reason to step down.
            stall_ticks = min(stall_ticks, self._stall_ticks + count)
        if stall_ticks != self._stall_ticks:
            self._stall_ticks = stall_ticks
            self.effects.step(DiskState(stall_ticks=stall_ticks))
        self.effects.step(Tick(self.random_source.random(), count))
        self.coordinator.tick(elapsed)
        if elapsed.ends(TIMEOUT_CHECK_EVERY_TICKS):
            self.messenger.replies.tick()
            self._update_readiness()
            self.state.run_queue.expire()
            self.write_offload.tick()
            self.router.tick(
                is_behind=self.readiness.is_behind,
                has_no_leader=self.readiness.state == "no_leader",
            )
            self.reads.drop_expired(self.clock.monotonic_s())
            self.reads.probe()
            self.state.columns.trim()
            self.password_approvals.tick()
            self.state.run_queue.costs.expire(self.clock.monotonic_s())
            self.leadership.tick()

    def received(self, nonce: bytes, message: Message) -> None:
        """Handle a Raft message from an authenticated peer, whose data directory has `nonce`."""
        if not (isinstance(message, AppendEntries) and message.block):
            self.effects.step(Received(message, nonce))
        elif len(message.block) > SMALL_BYTES and self._is_store_behind():
            self.memory.refusals[Refusal.APPEND] += 1
        elif self.disk_admission.may_append(cost := append_cost(message.block)):
            # Otherwise the entries count as lost, and the leader sends them again.
            self.effects.step(Received(message, nonce))
            self.disk_admission.claim(self.core.last.index, cost)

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
        match message:
            case Forward() | ForwardBatch():
                forwards = [message] if isinstance(message, Forward) else message.messages
                self.forwarded.received(sender, forwards, len(body), self.clock.monotonic_s())
            case CancelForward(call):
                self.forwarded.cancel(sender, call)
            case Forwarded() | ForwardedBatch():
                for response in [message] if isinstance(message, Forwarded) else message.messages:
                    self.router.on_forwarded(response)
            case ReadPointRequest():
                self.leadership.read_point(message, partial(self.messenger.replies.reply, sender))
            case ReadPoint():
                self.router.read_points.received(message)
            case LeaseRequest(process):
                self.leadership.propose(LeaseWorker(sender, process))
            case _:
                self.coordinator.received(sender, message)

    def peer_lost(self, member: MemberId) -> None:
        """Handle a peer that is down: its connection was reset and reconnecting was refused."""
        self.effects.step(PeerLost(member, self.random_source.random()))

    def disconnected(self, member: MemberId) -> None:
        """Handle a broken connection to or from `member`. Messages in flight may be lost."""
        self.forwarded.disconnected(member)
        self.router.disconnected(member)

    def persisted(self, token: Token) -> None:
        """Handle the fsync of the log write `token` and of all earlier writes."""
        self.effects.persisted(token)

    def change_membership(
        self, make_request: Callable[[int], ChangeRequested], done: Callable[[ChangeResult], None]
    ) -> None:
        """Propose a membership change. `make_request` builds the request for a given token."""
        self._change_tokens += 1
        self._changes[self._change_tokens] = done
        self.effects.step(make_request(self._change_tokens))

    def transfer_leadership(self, to: MemberId = NO_MEMBER) -> None:
        """Transfer leadership to `to`, or by default to the most up-to-date voter."""
        self.effects.step(TransferRequested(to))

    # ------------------------------------------------------------ Raft events (`EffectHandler`)

    def apply(self, entries: tuple[Entry, ...]) -> None:
        """Apply committed entries, and release the requests that waited for them."""
        if self.core.role is Role.LEADER:
            for entry in audited(entries):
                self.on_audited(entry)
        if not self.state.unstored.size_bytes:
            self._flush_at_tick = self._ticks + FLUSH_AFTER_TICKS
        self.state.apply(entries)
        self.coordinator.applied(entries)
        self.leadership.applied(entries)
        self.reads.resume()
        self._pace_apply()

    def role_changed(self, change: RoleChange) -> None:
        self.leadership.role_changed(change)
        self.router.leader_changed()
        self.coordinator.role_changed(change)

    def install_snapshot(self, meta: SnapshotMeta) -> None:
        self.state.flush()
        self.coordinator.checks.state_replaced()
        self.snapshots.install(
            meta,
            lambda: self._on_snapshot_installed(meta),
            keeps_log=meta.id.index <= self.core.commit,
        )

    def discard_state(self) -> None:
        self.state.flush()
        self.coordinator.checks.state_replaced()
        self.reads.suspend()
        self.snapshots.discard()

    def send_snapshot(self, request: SendSnapshot) -> None:
        self.coordinator.copies.request(request)

    def read_log(self, request: ReadLog) -> None:
        self.stored_log.read(request, self._on_log_read)

    def change_finished(self, result: ChangeResult) -> None:
        done = self._changes.pop(result.token, None)
        if done is not None:
            done(result)

    # ------------------------------------------------------------ helpers

    @property
    def _is_starting_to_lead(self) -> bool:
        return self.core.role is Role.LEADER and self.leadership.leader is None

    def _update_readiness(self) -> None:
        core = self.core
        sample = Sample(
            applied=self.state.applied,
            synced=core.synced,
            commit=core.commit,
            leader_commit=core.leader_commit,
            majority_applied=core.majority_applied,
            sync_s=self.log.oldest_sync_age_s(),
            leader_silent_s=core.leader_silent_ticks * TICK_S,
            leader_unreached_s=core.leader_unreached_ticks * TICK_S,
            election_timeout_s=core.election_timeout_ticks * TICK_S,
            knows_leader=bool(self.leadership.leader_id),
            is_leading=self.leadership.leader is not None,
            has_state=core.storage.has_state,
        )
        self.readiness.update(sample, self.clock.monotonic_s())

    def _is_store_behind(self) -> bool:
        """Return whether the committed entries that wait for the store exceed the backlog.

        A follower acknowledges entries before it applies them, so a slow store would otherwise let
        them accumulate. They drain without further messages, so refusing more cannot deadlock.
        """
        return (
            self.state.unstored.is_backlogged
            and self.state.unstored.size_bytes + self.core.unapplied_bytes
            > self.memory.backlog_bytes
        )

    def _pace_apply(self) -> None:
        """Pause or resume the delivery of committed entries, to match the speed of the store."""
        # Deferred entries are few and do not drain, so no request should wait for their memory.
        unstored = self.state.unstored
        held_bytes = unstored.held_bytes if unstored.is_due else 0
        if held_bytes < WRITE_BYTES_MAX <= self.memory.unstored_bytes:
            # The objects of two such writes do not fit, so the next one waits until they are gone.
            self.leadership.prune_tip()
            if self.state.run_queue.freeing_count:
                held_bytes = self.memory.unstored_bytes
        self.memory.count_unstored(held_bytes)
        if unstored.is_backlogged != self._is_apply_paused:
            self._is_apply_paused = not self._is_apply_paused
            self.effects.step(ApplyPaused(self._is_apply_paused))

    def _on_log_read(self, read: LogRead) -> None:
        if read.to == self.own_id and not read.entries:
            raise Corrupt("log", f"entry {read.after + 1} existed at startup but is now missing")
        self.effects.step(read)

    def _on_snapshot_installed(self, meta: SnapshotMeta) -> None:
        self.reads.is_suspended = False
        self.effects.step(SnapshotPersisted(meta))
        self.reads.resume()
