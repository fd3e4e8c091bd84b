"""One member of the cluster, whole: consensus, state, queries. Synchronous; ports do the I/O.

The asyncio shell (`node.py`) and the simulator drive the very same object: every call below is
one event, `flush_batch` comes after the events of one turn. What came in one turn is one batch:
one append, one message per peer, one fsync, one ReadIndex round.

House rules: no asyncio, no clock and no chance but the ports.
Trap: entries that this turn's evaluation made are proposed before the core sees another event,
so that their indexes are what the tip took them for.
"""

from collections.abc import Callable
from typing import Protocol

import msgspec

from faunadb.errors import Corrupt, FaunaError, InvalidRequest, Malformed
from faunadb.model.codec import EnableWrites, HashPoint, RaiseFeatureLevel
from faunadb.node.cluster.clock import ClockMedian, TimestampCounter
from faunadb.node.cluster.disk_admission import FOR_ALL, FOR_DELETES, FOR_NOTHING, room_of_majority
from faunadb.node.cluster.feature_level import FeatureLevels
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
from faunadb.raft.progress import ProgressView

TICK_S = 0.01
NOBODY = MemberId(0)
CAMPAIGN_TICKS_MAX = 200  # more than any election timeout
STATUS_EVERY_TICKS = 100
HEARD_TICKS_MAX = 50  # the shortest election timeout: who is silent longer may be gone
TIMEOUT_CHECK_EVERY_TICKS = 10
HASH_EVERY_TICKS = 3000
COMPACT_EVERY_BYTES = 4 * 1024 * 1024  # applied; who catches up applies 100 MB in a second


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


class SnapshotService(Protocol):
    """Copies of the state and their transfers: `server/snapshot_manager.py`."""

    def send(self, request: SendSnapshot, done: Callable[[bool], None]) -> None: ...

    def install(self, meta: SnapshotMeta, done: Callable[[], None]) -> None: ...

    @property
    def stage(self) -> SnapshotStage: ...

    def tick(self, applied: Index, *, may_start: bool) -> Index:
        """Take a copy that is due, in turn; return up to where the log should leave memory."""
        ...

    def may_write(self, *, only_deletes: bool) -> bool:
        """Return whether the disk has space for such writes (SAFETY 21)."""
        ...


class _WaitingRead(msgspec.Struct):
    query: Query
    point: ReadPoint
    deadline_s: float
    done: ReadDone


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
        chance: Random,
        process: bytes,
    ) -> None:
        self.identity, self.core, self.state = identity, core, state
        self.own_id = identity.member_id
        self.router = Router(self, clock, chance)
        self.leadership: Leader | None = None
        self._log, self._peers, self._snapshots = log, peers, snapshots
        self._stored_log = stored_log
        self._clock, self._chance, self._process = clock, chance, process
        self._effects = EffectRunner(core, log, peers, self)
        self._median, self._levels = ClockMedian(), FeatureLevels()
        self._offset_us: int | None = None  # cluster time minus our monotonic clock
        self._reads_waiting: list[_WaitingRead] = []
        self._read_tokens = 0
        self._change_tokens = 0
        self._changes: dict[int, Callable[[ChangeResult], None]] = {}
        self._ticks = 0
        self._stall_ticks = 0
        self._replies = ReplyQueue(self.send, clock.monotonic_s)
        self._rooms_said: dict[MemberId, int] = {}
        self._room_of_majority = FOR_ALL
        self._turns = SnapshotScheduler(self.own_id)
        self._cut = Index(0)
        self._uncut_bytes = 0
        self._voters_of: Configuration | None = None
        self._voter_ids: tuple[MemberId, ...] = ()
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
        self._effects.step(Tick(self._chance.random()))
        if self._ticks % STATUS_EVERY_TICKS == 1:
            self._tell_clock()
            self._raise_feature_level()
        if self._ticks % STATUS_EVERY_TICKS == 1 or self._uncut_bytes >= COMPACT_EVERY_BYTES:
            self._cut_log()
        if self._ticks % TIMEOUT_CHECK_EVERY_TICKS == 0:
            self._replies.tick()
            self.router.tick()
            self._forget_late_reads()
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
            case MemberStatus() as said:
                self._clock_said(sender, said)
            case ClusterTime() as told:
                self._cluster_time_told(told)
            case HashReport() as report:
                self._compare_hash(sender, report)
            case SnapshotTicket(ticket):
                self._turns.record_ticket(sender, ticket, self._clock.monotonic_s())

    def peer_lost(self, member: MemberId) -> None:
        """The connection to `member` was reset and a new one refused."""
        self._effects.step(PeerLost(member, self._chance.random()))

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

    def transfer_leadership(self, to: MemberId = NOBODY) -> None:
        """Hand leadership over, to the most caught-up voter when 0."""
        self._effects.step(TransferRequested(to))

    @property
    def clock_skewed_voters(self) -> frozenset[int]:
        """Return, on the leader, the voters whose clock is more than one second off (SAFETY 11)."""
        if self.leadership is None:
            return frozenset()
        return self._median.skewed(peer.id for peer in self.core.configuration[1].voters)

    def campaign_now(self) -> None:
        """Let an election timeout pass at once: who is alone need not wait for anybody."""
        assert len(self.core.configuration[1].voters) == 1, "others may still be heard"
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
        return len(self._reads_waiting)

    # ------------------------------------------------------------ what the gateway asks

    @property
    def leader(self) -> MemberId:
        """Return who leads; this member only once it can evaluate."""
        leader = self.core.leader
        if leader == self.own_id and self.leadership is None:
            return NOBODY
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
            self._reads_waiting.append(_WaitingRead(query, point, deadline_s, done))

    def now_us(self) -> int:
        """Return the time that request ids of this member carry: the cluster's, 0 while unknown.

        Its own clock may be wrong; ids that it draws must not be refused for that.
        """
        if self.leadership is not None:
            return self.leadership.time_us or self._clock.wall_us()
        if self._offset_us is not None:
            return self._monotonic_us() + self._offset_us
        return 0

    def send(self, to: MemberId, message: NodeMessage) -> bool:
        return self._peers.send_node(to, NODE_MESSAGE_KIND, encode_node_message(message))

    # ------------------------------------------------------------ what a leadership asks

    @property
    def backlog_bytes(self) -> int:
        return self.core.uncommitted_bytes

    def may_write(self, *, only_deletes: bool) -> bool:
        if self._room_of_majority < (FOR_DELETES if only_deletes else FOR_ALL):
            return False
        return self._snapshots.may_write(only_deletes=only_deletes)

    # ------------------------------------------------------------ what the core decides

    def take_payloads(self) -> list[bytes]:
        return self.leadership.take_payloads() if self.leadership is not None else []

    def apply(self, entries: tuple[Entry, ...]) -> None:
        self.state.apply(entries)
        self._uncut_bytes += sum(len(entry.raw) for entry in entries)
        leadership = self.leadership
        if leadership is not None:
            leadership.end_view()
            if not leadership.has_lease and self.state.has_lease(self._process):
                leadership.lease_granted()
            for entry in entries:
                leadership.committed(entry.index, entry.term)
            leadership.read_index.applied(entries[-1].index)
        if self._reads_waiting:
            self._serve_waiting_reads()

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
            self._median.reset()
            self._levels.reset()
            self._rooms_said.clear()
        self.router.leader_changed()
        self._tell_clock()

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

    # ------------------------------------------------------------ helpers, in order of use

    def _flush_state(self) -> None:
        self.state.flush()
        for index, state_hash in self.state.take_hashes():
            if self.core.leader not in {NOBODY, self.own_id}:
                self.send(self.core.leader, HashReport(index, state_hash))

    def _become_leader(self) -> None:
        tail = self.core.entries_after(self.state.applied)
        self._median.reset()
        self._levels.reset()
        self.leadership = Leader(
            term=self.core.term,
            log_last=lambda: self.core.last.index,
            counter=TimestampCounter(self.state.highest_us(tail)),
            ceiling_us=self.state.highest_us(tail),
            tip=self.state.tip(self.core.term, tail),
            clock=self._clock,
            now_us=self._now_us,
            latest_us=self._latest_us,
            room=self,
        )
        if self.state.has_lease(self._process):
            self.leadership.lease_granted()
        else:
            self.leadership.lease(self.own_id, self._process)

    def _now_us(self) -> int | None:
        return self._median.now_us(self._voters(), self._monotonic_us())

    def _latest_us(self) -> int | None:
        return self._median.latest_us(self._voters(), self._monotonic_us())

    def _voters(self) -> tuple[MemberId, ...]:
        _, configuration = self.core.configuration
        if configuration is not self._voters_of:
            self._voters_of = configuration
            self._voter_ids = tuple([peer.id for peer in configuration.voters])
        return self._voter_ids

    def _monotonic_us(self) -> int:
        return int(self._clock.monotonic_s() * 1_000_000)

    def _on_log_read(self, read: LogRead) -> None:
        if read.to == self.own_id and not read.entries:
            raise Corrupt("log", f"entry {read.after + 1} was there at the start and is gone")
        self._effects.step(read)

    def _on_snapshot_installed(self, meta: SnapshotMeta) -> None:
        self._effects.step(SnapshotPersisted(meta))
        self._serve_waiting_reads()

    def _tell_clock(self) -> None:
        """Say clock and room to the leader, who hands over if its own are amiss (SAFETY 11, 21)."""
        wall_us = self._clock.wall_us()
        if self.leadership is None:
            if self.core.leader:
                said = MemberStatus(
                    self.core.term, wall_us, self.state.supported_feature_level, self._own_room()
                )
                self.send(self.core.leader, said)
            return
        self._room_of_majority = self._count_room(FOR_ALL)
        self._median.record(self.own_id, wall_us, self._monotonic_us())
        self._levels.record(self.own_id, self.state.supported_feature_level)
        off = self.clock_skewed_voters
        if self.own_id in off:
            self._hand_over_to_another_than(off)
        elif (own := self._own_room()) < self._count_room(own):
            short = {voter for voter in self._voters() if self._rooms_said.get(voter, own) <= own}
            self._hand_over_to_another_than(off | short)

    def _own_room(self) -> int:
        if self._snapshots.may_write(only_deletes=False):
            return FOR_ALL
        return FOR_DELETES if self._snapshots.may_write(only_deletes=True) else FOR_NOTHING

    def _count_room(self, own: int) -> int:
        """Return the room of a majority if ours is `own`."""
        silent = [view.member for view in self.core.progress() if _is_silent(view)]
        said = self._rooms_said | {self.own_id: own}
        return room_of_majority(self.core.configuration[1], said, silent)

    def _hand_over_to_another_than(self, off: frozenset[int]) -> None:
        """Leadership goes to a voter that is heard; the most caught-up one whose clock is right.

        Two clocks that are off would hand it to and fro; so it is better kept than given to one.
        """
        voters = {peer.id for peer in self.core.configuration[1].voters} - off
        able = [
            view for view in self.core.progress() if view.member in voters and not _is_silent(view)
        ]
        if able:
            self.transfer_leadership(max(able, key=lambda view: view.match).member)

    def _clock_said(self, sender: MemberId, said: MemberStatus) -> None:
        if self.leadership is None or said.term != self.core.term:
            return
        self._levels.record(sender, said.feature_level)
        self._rooms_said[sender] = said.room
        self._room_of_majority = self._count_room(FOR_ALL)
        known = self._now_us() is not None
        self._median.record(sender, said.wall_us, self._monotonic_us())
        if self._now_us() is None:
            return
        everyone = [peer.id for peer in self.core.configuration[1].all_peers()]
        for peer in [sender] if known else everyone:
            if peer != self.own_id:
                self.send(peer, ClusterTime(self.core.term, self.leadership.time_us))

    def _raise_feature_level(self) -> None:
        """Once all members understand more than the cluster uses, it may use that."""
        if self.leadership is None:
            return
        members = [peer.id for peer in self.core.configuration[1].all_peers()]
        common = self._levels.common([self.own_id, *members])
        if common > self.state.feature_level:
            self.leadership.propose(RaiseFeatureLevel(common))

    def _cluster_time_told(self, told: ClusterTime) -> None:
        first, self._offset_us = self._offset_us is None, told.now_us - self._monotonic_us()
        if first:
            self.router.leader_changed()  # writes without a request id waited for it

    def _cut_log(self) -> None:
        self._uncut_bytes = 0
        cut = self._snapshots.tick(self.state.applied, may_start=self._queue_for_snapshot())
        if cut > self._cut:
            self._cut = cut
            self._effects.step(LogCompacted(cut))

    def _queue_for_snapshot(self) -> bool:
        """Show our ticket, and say whether it is our turn. No commit waits for a learner's disk."""
        ticket = self._turns.ticket(self._snapshots.stage, self._clock.monotonic_s())
        if ticket is not None and self.own_id in self._voters():
            for voter in self._voters():
                if voter != self.own_id:
                    self.send(voter, SnapshotTicket(ticket))
        return ticket == GRANTED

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

    def _serve_waiting_reads(self) -> None:
        applied = self.state.applied
        ready = [read for read in self._reads_waiting if read.point.index <= applied]
        if ready:
            self._reads_waiting = [r for r in self._reads_waiting if r.point.index > applied]
        for read in ready:
            self.state.read_at(read.query, read.point.ts, read.deadline_s, read.done)

    def _forget_late_reads(self) -> None:
        """Let go of reads that the gateway has answered: the log may hang for long."""
        if self._reads_waiting:
            now = self._clock.monotonic_s()
            self._reads_waiting = [r for r in self._reads_waiting if r.deadline_s > now]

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


def _is_silent(view: ProgressView) -> bool:
    """Say whether a follower, or its disk, has not answered for an election timeout."""
    return max(view.ticks_since_contact, view.stall_ticks) >= HEARD_TICKS_MAX
