"""An in-process cluster of members with in-memory storage, driven entirely by the test.

`Cluster.pump` delivers messages, syncs logs and flushes batches until the cluster is idle.
`Cluster.tick` first advances time by 10 ms. Isolating a member drops its in-flight messages and
notifies both ends of each link, as a broken TCP connection does.
"""

import json
import os
import random
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from copy import copy
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from faunadb.errors import DeadlineExceeded, FaunaError
from faunadb.fql.auth.password_state import PasswordAttempt
from faunadb.model.codec import QueryResponse, RequestId
from faunadb.node.call import Call
from faunadb.node.cluster.compaction_scheduler import CompactionStage
from faunadb.node.member import TICK_S
from faunadb.node.overload.pacer import Pacer
from faunadb.node.query.engine import QueryEngine
from faunadb.node.requests import CANCELLED, Caller, IndexBuild, Outcome, Query
from faunadb.node.routing.messages import PasswordQuestion, PasswordVerdict, decode_node_message
from faunadb.node.state.applied import AppliedState
from faunadb.node.state.read_watches import ReadWatches
from faunadb.node.tenants.budget import MemoryBudget
from faunadb.node.tenants.tenant import TenantPath
from faunadb.node.wiring import create_member
from faunadb.node.workers.jobs import JobDone, Workers, evaluate_job
from faunadb.node.workers.protocol import Job
from faunadb.ports import NO_HOLD, Identity, LogHold, LogRestart, SpaceVerdict, WriteCost
from faunadb.raft.core import Core, restore
from faunadb.raft.entries import (
    Configuration,
    Entry,
    EntryKind,
    HardState,
    Index,
    MemberId,
    Peer,
    SnapshotMeta,
    Term,
    encode_configuration,
)
from faunadb.raft.events import LogRead, ReadLog, SendSnapshot, Token, Write
from faunadb.raft.messages import Message
from faunadb.raft.state import CoreConfig
from faunadb.store.keyspace.ids import IdSource
from faunadb.store.keyspace.ports import KeyValue
from faunadb.store.schema import SchemaCache
from faunadb.store.writes.dead_ranges import DeadRanges
from support.fql.requests import fql_query
from support.store import MemoryKeyValue

START_US = 1_800_000_000_000_000
ELECTION_TICKS_MAX = 400
PUMP_ITERATIONS_MAX = 10_000  # more iterations than this in one `pump` indicate a livelock


class Clock:
    """The clocks of one host. `skew_us` is the error of the wall clock."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self.skew_us = 0

    def cpu_s(self) -> float:
        return self.monotonic_s()

    def disk_wait_s(self) -> float:
        return 0.0

    def monotonic_s(self) -> float:
        return self._now_s()

    def uptime_us(self) -> int:
        return int(self._now_s() * 1_000_000)

    def wall_us(self) -> int:
        return START_US + int(self._now_s() * 1_000_000) + self.skew_us


class SeededRandom:
    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)

    def random(self) -> float:
        return self._random.random()

    def bytes(self, count: int) -> bytes:
        return self._random.randbytes(count)


class FakeLog:
    """A write-ahead log whose writes stay pending until `Host.sync`.

    With `sync_ticks`, each sync takes that long, and covers only the writes from before its start.
    """

    def __init__(self) -> None:
        self.unsynced: deque[Token] = deque()
        self.stalled = False
        self.sync_age_s = 0.0
        self.sync_ticks = 0
        self._syncing: deque[Token] = deque()
        self._age_ticks = 0

    @property
    def can_sync(self) -> bool:
        """Whether `sync` would complete a write."""
        if self._syncing:
            return self._age_ticks >= self.sync_ticks and not self.stalled
        return bool(self.unsynced) and not (self.stalled or self.sync_ticks)

    def tick(self) -> None:
        """Advance a slow sync, or start the next one."""
        if self.sync_ticks and not self._syncing:
            self._syncing, self.unsynced = self.unsynced, deque()
        self._age_ticks += bool(self._syncing)

    def sync(self) -> Token:
        """Complete a sync, and return its newest write."""
        synced = self._syncing or self.unsynced
        newest, self._age_ticks = synced[-1], 0
        synced.clear()
        return newest

    def submit(self, write: Write | LogRestart) -> None:
        assert isinstance(write, Write)
        self.unsynced.append(write.token)

    def compact(self, through: Index) -> None:
        """Do nothing, because no entries are stored."""

    def oldest_sync_age_s(self) -> float:
        return self.sync_age_s + self._age_ticks * TICK_S

    def close(self) -> None:
        """Do nothing, because no files are open."""


class ManualWorkers(Workers):
    """A worker pool whose jobs wait until the test evaluates them against the current state.

    The steps of index builds run by themselves, unless `holds_builds` is set. Work that does not
    require a worker comes here only if `has_started` is set.
    """

    def __init__(self, kv: KeyValue, engine: QueryEngine, clock: Clock) -> None:
        self._kv, self._engine, self._clock = kv, engine, clock
        self.jobs: deque[tuple[Job, JobDone]] = deque()
        self.build_jobs: deque[tuple[Job, JobDone]] = deque()
        self.holds_builds = False
        self.has_started = False
        self._ids = IdSource(1000)
        self.wait_for_verdict: Callable[[list[Any]], None] = lambda _: None

    def is_available(self) -> bool:
        return self.has_started

    def submit(
        self,
        query: Query,
        ts: int,
        term: int,
        deadline_s: float,
        done: JobDone,
        *,
        is_pinned: bool = False,
        known_dead: DeadRanges | None = None,
        is_speculative: bool = False,
    ) -> None:
        job = Job(query, ts, term, "", 0, 0, is_pinned, known_dead, is_speculative, os.urandom(16))
        is_build = isinstance(query.kind, IndexBuild)
        jobs = self.jobs if not is_build or self.holds_builds else self.build_jobs
        jobs.append((job, done))

    def cancel(self, query: Query) -> None:
        for job, done in [each for each in self.jobs if each[0].query is query]:
            self.jobs.remove((job, done))
            done(DeadlineExceeded(CANCELLED))

    def evaluate(self) -> Callable[[], None]:
        """Evaluate the oldest job and return a function that delivers its result to the member."""
        return self._evaluate(*self.jobs.popleft())

    def run_builds(self) -> None:
        for _ in range(len(self.build_jobs)):
            self._evaluate(*self.build_jobs.popleft())()

    def _evaluate(self, job: Job, done: JobDone) -> Callable[[], None]:
        with self._kv.read() as reader:
            outcome = evaluate_job(
                job,
                reader,
                engine=self._engine,
                schemas=SchemaCache(),
                ids=self._ids,
                clock=self._clock,
                approve=self._approve,
            )
        return partial(done, outcome)

    def _approve(self, attempt: PasswordAttempt) -> None:
        refusals: list[FaunaError | None] = []
        self.ask_leader(attempt, refusals.append)
        self.wait_for_verdict(refusals)
        if refusals[0] is not None:
            raise copy(refusals[0])


class FakeTransfers:
    """Transfers whose work and hold the test sets. They record other holds and the pace."""

    def __init__(self) -> None:
        self.work_bytes: dict[MemberId, int] = {}  # for each report
        self.hold = NO_HOLD
        self.held: dict[MemberId, LogHold] = {}
        self.paced: Mapping[MemberId, int] = {}
        self.permitted_bytes_s: Mapping[MemberId, float] = {}
        self.brakes = self

    def pace(self, work_bytes: Mapping[MemberId, int]) -> None:
        self.paced = work_bytes

    def take_work(self) -> dict[MemberId, int]:
        return self.work_bytes

    def log_hold(self) -> LogHold:
        return self.hold

    def hold_log(self, source: MemberId, hold: LogHold) -> None:
        self.held[source] = hold


class FakeSnapshots:
    """A snapshot manager that takes no snapshots. The test sets which writes the disk admits."""

    def __init__(self) -> None:
        self.accepts_writes = self.accepts_deletes = self.has_spare = True
        self.is_reclaiming, self.room_bytes = False, 1 << 60
        self.ticks = self.discards = 0
        self.wants_discard = False
        self.sending_to: list[MemberId] = []
        self.end_transfer: dict[MemberId, Callable[[bool], None]] = {}  # Only the test ends one.
        self.outgoing = FakeTransfers()
        self.stage = CompactionStage.IDLE
        self.is_confirmed = False
        self.verified: list[bytes] = []

    def confirm(self) -> None:
        self.is_confirmed = True

    def verify_first(
        self, prefixes: Iterable[bytes], done: Callable[[], None] | None = None
    ) -> None:
        self.verified += prefixes
        if done is not None:
            done()

    def may_write(self, *, only_deletes: bool) -> bool:
        return self.accepts_deletes if only_deletes else self.accepts_writes

    def has_spare_space(self, cost: WriteCost) -> bool:
        return self.has_spare

    def has_room(self, cost: WriteCost) -> bool:
        return self.check(cost, only_deletes=False) is SpaceVerdict.FITS

    def check(self, cost: WriteCost, *, only_deletes: bool) -> SpaceVerdict:
        if not self.may_write(only_deletes=only_deletes):
            return SpaceVerdict.REFUSED
        if self.is_reclaiming:
            return SpaceVerdict.WAIT
        return SpaceVerdict.FITS if cost.stored <= self.room_bytes else SpaceVerdict.TOO_LARGE

    def send(self, request: SendSnapshot, done: Callable[[bool], None]) -> None:
        self.sending_to.append(request.to)
        self.end_transfer[request.to] = done

    def install(self, meta: SnapshotMeta, done: Callable[[], None], *, keeps_log: bool) -> None:
        raise AssertionError("unexpected call: the log is never compacted")

    def discard(self) -> None:
        self.discards, self.wants_discard = self.discards + 1, False

    def tick(self, applied: Index, *, may_start: bool) -> Index:
        if may_start:
            self.stage = CompactionStage.RUNNING
        self.ticks += 1
        return Index(0)


class FakeStoredLog:
    """A log reader that is never used, because the whole log stays in memory."""

    def read(self, request: ReadLog, done: Callable[[LogRead], None]) -> None:
        raise AssertionError("unexpected call: the log is never compacted")


class Host:
    """A member together with its fake clock, log, workers and network connections."""

    def __init__(self, cluster: Cluster, peer: Peer, first: Entry, kv: KeyValue) -> None:
        self.id, self.cluster, self.kv = peer.id, cluster, kv
        self.clock = Clock(lambda: cluster.now_s)
        self.log = FakeLog()
        self.inbox: deque[tuple[MemberId, Message | tuple[int, bytes]]] = deque()
        self.sent: list[Message | tuple[int, bytes]] = []
        rng = SeededRandom(peer.id)
        process = rng.bytes(16)
        self.engine = QueryEngine(b"k" * 32, b"i" * 24, rng.bytes, cluster.on_internal_error)
        self.workers = ManualWorkers(kv, self.engine, self.clock)
        self.workers.wait_for_verdict = self._wait_for_verdict
        self.snapshots = FakeSnapshots()
        self.is_disk_behind = False
        self.state = AppliedState(
            kv, self.clock, process, is_disk_behind=lambda: self.is_disk_behind
        )
        nonce = peer.nonce
        restored = restore(
            HardState(Term(1), MemberId(0), Index(1)),
            None,
            (first,),
            applied=Index(0),
            joined=True,
            has_state=peer.id not in cluster.without_state,
        )
        self.pacer = Pacer()
        self.member = create_member(
            identity=Identity(b"c" * 16, peer.id, nonce, *cluster.incarnation, b"k" * 32),
            core=Core(CoreConfig(), peer.id, nonce, restored),
            state=self.state,
            engine=self.engine,
            workers=self.workers,
            log=self.log,
            stored_log=FakeStoredLog(),
            peers=self,
            snapshots=self.snapshots,
            clock=self.clock,
            random=rng,
            version="1",
            memory=cluster.make_memory(),
            pacer=self.pacer,
        )

    # The `Peers` port

    def set_peers(self, configuration: Configuration) -> None:
        """Do nothing, because all hosts are always connected."""

    def send(self, to: MemberId, message: Message) -> None:
        self._send(to, message)

    def send_node(self, to: MemberId, kind: int, body: bytes, *, is_bulk: bool = False) -> bool:
        return self._send(to, (kind, body))

    def _send(self, to: MemberId, message: Message | tuple[int, bytes]) -> bool:
        if frozenset((self.id, to)) in self.cluster.cut_links:
            return False
        if self.cluster.delay_ticks:
            self.cluster.in_transit[self.cluster.delay_ticks].append((self.id, to, message))
        else:
            self.cluster.hosts[to - 1].inbox.append((self.id, message))
        return True

    def _wait_for_verdict(self, verdicts: list[Any]) -> None:
        """Deliver only a job's question and its verdict, or else let the question time out.

        The job shares its engine with the member, which must not evaluate anything meanwhile.
        """
        for host in (*self.cluster.others(self), self):
            for sender, message in list(host.inbox):
                if not isinstance(message, tuple):
                    continue
                if isinstance(decode_node_message(message[1]), PasswordQuestion | PasswordVerdict):
                    host.inbox.remove((sender, message))
                    host.member.received_node_message(sender, *message)
        while not verdicts:
            self.cluster.now_s += TICK_S
            self.member.password_approvals.tick()

    # Methods for tests

    def upgrade(self) -> None:
        """Simulate an upgrade to a version that supports the next feature level."""
        self.state.flush()
        self.state.supported_feature_level += 1
        self.state.reopen(self.kv)

    def submit(self, query: Query) -> list[Outcome]:
        """Submit a query and route it at once. The batch stays open until it is flushed."""
        (outcomes,) = self.submit_all([query])
        return outcomes

    def submit_all(self, queries: Sequence[Query]) -> list[list[Outcome]]:
        """Submit queries that arrive together, and return a list for the outcome of each."""
        outcomes: list[list[Outcome]] = [[] for _ in queries]
        for each, received in zip(queries, outcomes, strict=True):
            self.member.router.submit(Call(each, received.append))
        self.member.router.route()
        return outcomes

    def execute(self, text: str, **options: Any) -> Outcome:
        """Submit a query, pump the cluster and return the outcome, which must have arrived."""
        outcomes = self.submit(query(text, **options))
        self.cluster.pump()
        (outcome,) = outcomes
        return outcome

    def data(self, text: str, **options: Any) -> Any:
        """Return the value of a query that succeeds."""
        outcome = self.execute(text, **options)
        assert isinstance(outcome, QueryResponse), outcome
        assert 200 == outcome.http_status, outcome
        return json.loads(outcome.data)

    @property
    def is_busy(self) -> bool:
        has_input = bool(self.inbox or self.workers.build_jobs)
        return has_input or self.log.can_sync or self.member.has_backlog

    def deliver(self) -> None:
        """Pass all messages in the inbox to the member."""
        while self.inbox:
            sender, message = self.inbox.popleft()
            if isinstance(message, tuple):
                self.member.received_node_message(sender, *message)
            else:
                self.member.received(self.cluster.nonce(sender), message)

    def sync(self) -> None:
        """Make the pending log writes durable, unless the log is stalled or slow."""
        if self.log.can_sync:
            self.member.persisted(self.log.sync())


class HostDatabase:
    """The part of `api.ports.Database` that authentication, queries and subscriptions need."""

    def __init__(self, host: Host) -> None:
        self._member, self.submit = host.member, host.member.router.submit
        self.read_here, self.subscriptions = host.member.reads.read_here, host.state.subscriptions

    def applied_ts(self) -> int:
        return self._member.state.notified_ts

    def accepts(self, caller: Caller) -> bool | None:
        return self._member.callers.accepts(caller, self._member.leadership.now_us())

    def tenant(self, caller: Caller) -> TenantPath:
        return self._member.callers.tenant_of(caller).path

    def read_watches(self) -> ReadWatches:
        return self._member.state.watches

    def now_us(self) -> int:
        return self._member.callers.now_us()


def reraise(error: Exception) -> None:
    raise error


@dataclass
class Cluster:
    """A cluster of `size` voters. Call `elect` before submitting queries.

    Each message takes `delay_ticks` to arrive. Time stands still during an evaluation, so queries
    have no reserve of steps unless a test sets `Evaluations.memory_bytes`.
    """

    size: int = 1
    delay_ticks: int = 0
    now_s: float = 0.0
    without_state: tuple[int, ...] = ()
    cut_links: set[frozenset[MemberId]] = field(default_factory=set)
    make_kv: Callable[[int], KeyValue] = lambda _: MemoryKeyValue()
    make_memory: Callable[[], MemoryBudget] = MemoryBudget
    incarnation: tuple[int, bytes] = (1, b"s" * 16)
    on_internal_error: Callable[[Exception], object] = (
        reraise  # receives internal errors of the query engine
    )

    def __post_init__(self) -> None:
        # The delayed messages with their senders and receivers, by the ticks that remain.
        self.in_transit = defaultdict[int, list[tuple[MemberId, MemberId, Any]]](list)
        peers = [Peer(MemberId(n + 1), f"m{n + 1}", self.nonce(n + 1)) for n in range(self.size)]
        configuration = Configuration(voters=tuple(peers), highest_member_id=MemberId(self.size))
        payload = encode_configuration(configuration)
        first = Entry.make(Term(1), Index(1), EntryKind.CONFIGURATION, payload)
        self.hosts = [Host(self, peer, first, self.make_kv(peer.id)) for peer in peers]

    @staticmethod
    def nonce(member: int) -> bytes:
        return bytes([member]) * 16

    def pump(self) -> None:
        """Deliver, sync and flush until the cluster is idle, without advancing time."""
        for _ in range(PUMP_ITERATIONS_MAX):
            for host in self.hosts:
                host.deliver()
                host.workers.run_builds()
                host.sync()
                host.member.end_batch()
            if not any(host.is_busy for host in self.hosts):
                return
        raise AssertionError("the cluster did not become idle")

    def tick(self, ticks: int = 1) -> None:
        for _ in range(ticks):
            self.now_s += TICK_S
            self._advance_messages()
            for host in self.hosts:
                host.log.tick()
                host.member.tick()
            self.pump()

    def _advance_messages(self) -> None:
        for sender, to, message in self.in_transit.pop(1, ()):
            if frozenset((sender, to)) not in self.cut_links:
                self.hosts[to - 1].inbox.append((sender, message))
        for remaining in sorted(self.in_transit):
            self.in_transit[remaining - 1] = self.in_transit.pop(remaining)

    def elect(self, *, after: Host | None = None, open_for_clients: bool = True) -> Host:
        """Tick until a member other than `after` leads, enable writes by default, and return it."""
        for _ in range(ELECTION_TICKS_MAX):
            self.tick()
            leading = [host for host in self.leaders() if host is not after]
            if leading:
                leader = leading[-1]
                if open_for_clients and not leader.state.is_open:
                    leader.member.leadership.enable_writes()
                self.tick(10)
                return leader
        raise AssertionError("no leader was elected")

    def leaders(self) -> list[Host]:
        """Return the hosts in the leader role by ascending term. An isolated one may be stale."""
        leading = [host for host in self.hosts if host.member.leadership.leader is not None]
        return sorted(leading, key=lambda host: host.member.core.term)

    def others(self, host: Host) -> list[Host]:
        return [other for other in self.hosts if other is not host]

    def isolate(self, host: Host) -> None:
        """Cut all links of a member and drop the messages in flight on them."""
        for other in self.others(host):
            self.cut_links.add(frozenset((host.id, other.id)))
            host.inbox = deque(i for i in host.inbox if i[0] != other.id)
            other.inbox = deque(i for i in other.inbox if i[0] != host.id)
            host.member.disconnected(other.id)
            other.member.disconnected(host.id)

    def heal(self) -> None:
        self.cut_links.clear()


def query(text: str, *, request: RequestId | None = None, **options: Any) -> Query:
    return fql_query(
        json.dumps({"query": text}).encode(), format="simple", request=request, **options
    )
