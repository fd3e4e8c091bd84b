"""A simulated machine: its disk, its clock, and the successive member processes that run on it.

A process starts as in the product: it opens the data directory, recovers, restores the Raft core
and assembles the member. It ends with a kill (written data survives), a power loss (unsynced data
may be lost), a clean shutdown or a disk error. Events scheduled for a process that has ended are
dropped.

A host can lose its volume. It then restarts under its old member ID with an empty directory, and
the other members must ignore it. Its files can also be corrupted, in which case it either recovers
all its data or refuses to start. `is_lost` is set after a lost volume or a refusal.

Note: a failed assertion in the member is not a simulated fault. It ends the run.
"""

import errno
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from faunadb.disk.checkpoint import read_description
from faunadb.disk.crash_marker import record_damage
from faunadb.disk.directory import (
    DataDirectory,
    ExpectedIdentity,
    open_data_directory,
    recover_single,
)
from faunadb.disk.identity import create_identity, read_identity
from faunadb.disk.wal.writer import WalLimits, segment_path
from faunadb.errors import Corrupt
from faunadb.model.codec import DisableWrites, RaiseCeiling, encode_payload
from faunadb.node.cluster.steady_time import SteadyTime
from faunadb.node.member import Member
from faunadb.node.query.engine import QueryEngine
from faunadb.node.run_queue import Work
from faunadb.node.state.applied import AppliedState
from faunadb.node.state.flush_queue import Decoded, StoreSteps
from faunadb.node.tenants.tenant import TenantPath
from faunadb.node.ticker import Ticker
from faunadb.node.wiring import create_member
from faunadb.ports import CURSOR_KEY_BYTES, Identity
from faunadb.raft.core import Core, force_new_cluster, restore
from faunadb.raft.entries import (
    Configuration,
    Entry,
    EntryKind,
    HardState,
    Index,
    MemberId,
    Peer,
    Term,
    encode_configuration,
)
from faunadb.raft.events import EMPTY, Event, Role, Tick, Token, Update, Write
from faunadb.raft.messages import Message
from faunadb.raft.state import CoreConfig
from faunadb.state_machine import Outcome
from faunadb.store.keyspace.ports import KeyValue
from faunadb.store.replicated.overlay import Overlay
from faunadb.store.writes.effects import PART_PAIRS_MAX, Writes
from faunadb_sim.disk import PowerLoss, SimDisk, SimEngines
from faunadb_sim.durability_model import DurabilityModel
from faunadb_sim.invariants import InvariantChecker, check_quorums_overlap
from faunadb_sim.log import SimLog, SimStoredLog
from faunadb_sim.network import Network, SimPeers
from faunadb_sim.options import Options
from faunadb_sim.scheduler import (
    EPOCH_US,
    US_PER_MS,
    US_PER_S,
    Gate,
    Scheduler,
    SimClock,
    SimRandom,
    Violation,
)
from faunadb_sim.snapshots import SimSnapshots, Target
from faunadb_sim.turn_clock import TurnClock
from faunadb_sim.workers import SimWorkers

CLUSTER = b"c" * 16
LIMITS = WalLimits(segment_bytes=128 * 1024, start_bytes=16 * 1024, memory_bytes=8 * 1024)
BATCH_US_MAX = 150  # how long an event loop iteration collects events
TURN_US_MAX = 10 * US_PER_MS  # the same while an evaluation is paused
LARGE_STEP_US = 12 * US_PER_MS  # a step of a large transaction, which ends its time slice
STORING_STEPS = 8  # for each large transaction
CRASH_DETECTED = 0.7  # probability that a peer promptly detects the end of a process
CHECKPOINT_EVERY_US = 3 * US_PER_S
SLOW_CHECKPOINTS = 0.1  # probability that a checkpoint takes so long that commits may wait for it
SLOW_CHECKPOINT_US = US_PER_S


class Incarnation(NamedTuple):
    """The cluster's incarnation (safety rule 25 in docs/internals/safety.md)."""

    number: int = 1
    salt: bytes = b"s" * 16


class ObservedCore(Core):
    """A Raft core that sets `has_changed` when its invariants need to be checked again."""

    has_changed = True
    on_transition: Callable[[Update], None]  # called when the role or the configuration changes

    def step(self, event: Event) -> Update:
        update = Core.step(self, event)
        if update is not EMPTY or type(event) is not Tick:  # otherwise only a timer advanced
            self.has_changed = True
            if update.role is not None or update.configuration is not None:
                self.on_transition(update)
        return update


class ObservedState(AppliedState):
    """An `AppliedState` that reports the applied entries and the state hash after each flush.

    The steps in which a large transaction is staged and stored take time, so that reads meet them.
    """

    clock: SimClock
    coverage: Counter[str]
    on_apply: Callable[[int, Sequence[Entry]], None]
    on_flush: Callable[[int, bytes], None]

    def apply(self, entries: tuple[Entry, ...]) -> None:
        self.on_apply(self.applied, entries)
        super().apply(entries)

    def overlay(self, tail: tuple[Entry, ...]) -> Overlay:
        tip = super().overlay(tail)

        def stage(writes: Writes) -> None:
            Overlay.stage(tip, writes)
            if len(writes) == PART_PAIRS_MAX:
                self.clock.spend(LARGE_STEP_US)

        vars(tip)["stage"] = stage
        return tip

    def when_readable(self, work: Work, tenant: TenantPath = ()) -> None:
        def observed() -> None:
            if any(index <= self._overlay.last_index for index in self.unstored.large):
                self.coverage["read of a large entry before it is stored"] += 1
            work()

        super().when_readable(observed, tenant)

    def _store(self, entries: Sequence[Entry], decoded: Decoded) -> StoreSteps:
        """Pause before the write transaction, which `SimEngine` cannot hide from readers."""
        for _ in range(STORING_STEPS * len(decoded)):
            self.clock.spend(LARGE_STEP_US)
            yield
        return (yield from super()._store(entries, decoded))

    def _on_stored(self, outcomes: Sequence[Outcome]) -> None:
        super()._on_stored(outcomes)
        if self.mismatches.total:
            raise Violation(f"no state is stale, but a member reports {self.mismatches.latest[0]}")
        record = self._machine.record
        self.on_flush(record.applied_index, record.state_hash)

    @property
    def state_hash(self) -> bytes:
        self.flush()
        return self._machine.record.state_hash


class Process:
    """One process lifetime of a member: all the state that a crash destroys."""

    def __init__(self, host: Host, directory: DataDirectory) -> None:
        scheduler, member_id = host.scheduler, host.id
        self.directory = directory
        self._host = host
        directory.checkpoints.run = self._run_checkpoint
        self.knows_time = host.saved_time() is not None
        process = scheduler.rng.randbytes(16)
        self.state = self._open_state(process)
        directory.incoming.supported_level = self.state.supported_feature_level
        self.log = SimLog(
            scheduler,
            directory.wal,
            host.later,
            host.durability,
            sync_us=host.sync_us,
            persisted=self._persisted,
        )
        recovered = directory.recovered
        restored = restore(
            recovered.hard_state,
            recovered.snapshot,
            recovered.entries,
            applied=recovered.state_applied.index,
            joined=recovered.joined,
            has_state=recovered.has_state,
        )
        nonce = directory.identity.nonce
        self.core = ObservedCore(CoreConfig(), member_id, nonce, restored)
        self.core.on_transition = self._on_transition
        self.snapshots = SimSnapshots(
            scheduler,
            host.options,
            host.network,
            directory=directory,
            files=host.disk,
            log=self.log,
            core=self.core,
            own=member_id,
            target=host.target,
            later=host.later,
            act=host.act,
            swapped=self._swapped,
        )
        self.snapshots.retain_log(self.core.storage, host.clock.monotonic_s)
        workers = SimWorkers(
            host.scheduler,
            host.query_engine,
            engine=lambda: self.directory.engine,
            clock=host.clock,
            worker_number=lambda: self.state.worker_number,
            later=host.later,
            act=host.act,
        )
        self.member = create_member(
            identity=directory.identity,
            core=self.core,
            state=self.state,
            engine=host.query_engine,
            workers=workers,
            log=self.log,
            stored_log=SimStoredLog(scheduler, directory.log_reader(), host.later, host.act),
            peers=SimPeers(host.network, member_id, nonce, host.checker.sent),
            snapshots=self.snapshots,
            clock=host.clock,
            random=SimRandom(scheduler),
            version=str(self.state.supported_feature_level),
            saved_time=host.saved_time(),
        )
        self._ticker = Ticker(self.member, scheduler.now_us / US_PER_S)
        self._deadline_us = 0  # of the timer that is set

    def set_timer(self) -> None:
        """Schedule a wake-up for the member's next deadline, in place of the previous one."""
        host, deadline_us = self._host, round(self._ticker.deadline_s * US_PER_S)

        def wake() -> None:
            if self._deadline_us == deadline_us:
                host.act(self.catch_up)

        if self._deadline_us != deadline_us:
            self._deadline_us = deadline_us
            host.later(max(0, deadline_us - host.scheduler.now_us), host.tick_label, wake)

    def catch_up(self) -> None:
        """On a leader, check cluster time against the true time. Then deliver the elapsed ticks."""
        host, now_us = self._host, self._host.scheduler.now_us
        if self.knows_time and (leader := self.member.leadership.leader) is not None:
            host.checker.check_time(host.id, leader.timestamps.time_us - EPOCH_US - now_us)
        self._ticker.catch_up(now_us / US_PER_S)

    def _run_checkpoint(self, work: Callable[[], None], done: Callable[[], None]) -> None:
        """Play the checkpoint thread. Commits continue before and after its work."""
        host = self._host

        def store() -> None:
            work()
            host.scheduler.coverage["checkpoint taken"] += 1
            host.scheduler.coverage["commits waited for a checkpoint"] += (
                self.state.unstored.is_flushing
            )
            host.later(host.sync_us(), "checkpoint done", partial(host.act, done))

        is_slow = host.options.slow_checkpoints and host.scheduler.occurs(SLOW_CHECKPOINTS)
        slow_us = SLOW_CHECKPOINT_US if is_slow else 0
        host.later(host.sync_us() + slow_us, "checkpoint", store)

    def _open_state(self, process: bytes) -> ObservedState:
        host = self._host
        state = ObservedState(
            self.directory.state,
            host.clock,
            process,
            supported_feature_level=host.options.feature_level_at(host.scheduler.now_us),
            column_bytes_max=lambda: host.options.column_bytes,
            is_disk_behind=self.directory.checkpoints.is_behind,
        )
        state.run_queue.evaluations.memory_bytes = lambda: 0
        state.run_queue.evaluations.now_s = TurnClock(host.disk, host.scheduler, host.options).now_s
        state.clock = host.clock
        state.coverage = host.scheduler.coverage
        state.on_apply = partial(host.checker.applied, host.id)
        state.on_flush = partial(host.checker.state_at, host.id)
        host.checker.state_at(host.id, state.applied, state.state_hash)
        return state

    def _on_transition(self, update: Update) -> None:
        scheduler, core = self._host.scheduler, self.core
        if update.role is not None:
            leader = f" of m{core.leader}" if core.leader not in {0, core.member} else ""
            log = f"log {core.last.term}/{core.last.index}, commit {core.commit}"
            scheduler.record(f"m{core.member} is {core.role}{leader} in term {core.term} ({log})")
            scheduler.coverage["leader elected"] += core.role is Role.LEADER
        if update.configuration is not None and core.role is Role.LEADER:
            check_quorums_overlap(core.committed_configuration.value, update.configuration.value)
            scheduler.record(
                f"m{core.member} appends {_format_configuration(update.configuration.value)}"
            )
            scheduler.coverage["configuration appended"] += 1

    def check_first_time(self) -> None:
        """Tell the checker if the first time of a rebooted member came from the wall clocks."""
        time = self.member.cluster_clock.estimate()
        self.knows_time = time is not None
        if time is not None and time.is_provisional:
            self._host.checker.time_was_lost()
            self._host.scheduler.coverage["provisional time after a reboot"] += 1

    def _swapped(self, kv: KeyValue) -> None:
        self.state.reopen(kv)
        if not self.directory.has_state:
            return
        self._host.scheduler.coverage["snapshot installed"] += 1
        self._host.checker.state_at(self._host.id, self.state.applied, self.state.state_hash)

    def _persisted(self, tokens: Sequence[Token]) -> None:
        """Report synced writes to the member, as `server/runtime.py` does."""
        written = [token for token in tokens if not token.is_restart]
        for token in tokens:
            if token.is_restart:
                self._host.act(self.snapshots.end_install)
        if written:
            self._host.act(lambda: self.member.persisted(written[-1]))


class Host:
    """One machine. `generation` changes at each process start and end.

    `process` is None while no process is running.
    """

    def __init__(
        self,
        member_id: MemberId,
        *,
        scheduler: Scheduler,
        options: Options,
        network: Network,
        checker: InvariantChecker,
        query_engine: QueryEngine,
        target: Callable[[MemberId], Target | None],
        incarnation: Incarnation,
    ) -> None:
        self.id = member_id
        self.incarnation = incarnation
        self.scheduler, self.options, self.network, self.checker = (
            scheduler,
            options,
            network,
            checker,
        )
        self.query_engine, self.target = query_engine, target
        self.clock = SimClock(scheduler)
        self.generation = 0
        self._gate = self._make_gate(self.generation)
        self.process: Process | None = None
        self.paused_until_us = 0
        self.stalled_until_us = 0
        self.slow_until_us = 0
        self.extra_sync_us = 0  # a lasting slowdown of every sync
        self.is_lost = False  # the member must be replaced
        self.is_destroyed = False
        self.on_start: Callable[[Member], None] = lambda _: None
        self._floor_us = 0
        self._saved_time: tuple[SteadyTime, int] | None = None  # the CLOCK file, with its uptime
        self._version: int | None = None  # feature level of the most recent process
        self.is_corrupted = False  # a bit was flipped, so `Corrupt` is expected now or later
        self.may_lack_state = False  # its state was damaged, or is to be replaced from the leader
        self.has_found_damage = False  # the next start records that first
        self._is_batch_open = self._is_ending_batch = False
        self.tick_label, self._batch_label = f"m{member_id} tick", f"m{member_id} batch"
        self._delayed_label = f"m{member_id} delayed"
        self.identity = self._create_empty_directory()

    def _create_empty_directory(self) -> Identity:
        """Attach an empty disk and create the member's identity on it, as `serve` does."""
        self.attach_disk(SimDisk(self.scheduler.rng))
        return create_identity(
            self.disk,
            cluster_id=CLUSTER,
            member_id=self.id,
            incarnation=self.incarnation.number,
            incarnation_salt=self.incarnation.salt,
            cursor_key=bytes(CURSOR_KEY_BYTES),
            created_us=0,
            random_bytes=self.scheduler.rng.randbytes,
        )

    def attach_disk(self, disk: SimDisk) -> None:
        """Replace the host's disk and start a new durability model for it."""
        self.disk = disk
        self._saved_time = None
        self.durability = DurabilityModel(
            self.id, self.checker.truncating, self.checker.appending, self._is_log_on_disk
        )
        self.checker.track(self.durability)

    # ------------------------------------------------------------ process lifecycle

    @property
    def is_up(self) -> bool:
        return self.process is not None

    @property
    def peer(self) -> Peer:
        """This member as it appears in a Raft configuration."""
        return Peer(self.id, f"m{self.id}", self.identity.nonce)

    @property
    def member(self) -> Member:
        assert self.process is not None
        return self.process.member

    @property
    def snapshots(self) -> SimSnapshots:
        assert self.process is not None
        return self.process.snapshots

    def bootstrap(self, configuration: Configuration) -> None:
        """Durably write the cluster's first configuration entry to the empty log."""
        directory = self._open()
        payload = encode_configuration(configuration)
        first = Entry.make(Term(1), Index(1), EntryKind.CONFIGURATION, payload)
        hard_state = HardState(Term(1), MemberId(0), Index(1))
        batch = [Write(Token(Term(1), 0), hard_state, None, (first,))]
        self.durability.submitted(batch[0])
        directory.wal.write(batch)
        directory.wal.sync()
        self.durability.hard_state = hard_state
        self.durability.durable.apply(batch[0])
        directory.close()
        self.disk.crash_process()

    def start(self) -> None:
        """Start a process unless one is running. A disk fault during startup ends it again."""
        if self.process is None and not self.is_destroyed:
            self._guarded(self._start)

    def destroy(self) -> None:
        """Kill the process and keep the host down until `revive` is called."""
        self.kill()
        self.is_destroyed = True

    def revive(self) -> None:
        """Restart a destroyed host with its existing disk."""
        self.is_destroyed = False
        self.start()

    def recover_as_survivor(self, number: int, floor_us: int) -> None:
        """Start incarnation `number` from this host's data, as `--recover-single` does.

        The disk can fail at any step. Call this again until the host is up.
        """
        if self.incarnation.number != number:
            self.durability.recover_as_survivor()
            self.incarnation, self._floor_us = Incarnation(number, b""), floor_us
        self._guarded(self._recover_as_survivor)

    def _recover_as_survivor(self) -> None:
        number = self.incarnation.number
        recover_single(
            self.disk,
            ExpectedIdentity(CLUSTER, self.id, number),
            number - 1,
            open_as=partial(self._open_as, verify=True),
            random_bytes=self.scheduler.rng.randbytes,
            created_us=0,
        )
        self._load_identity()
        self._start()

    def adopt(self, disk: SimDisk, hard_state: HardState) -> None:
        """Attach a disk that holds a restored data directory."""
        self.attach_disk(disk)
        self.durability.hard_state = hard_state
        self._load_identity()

    def _load_identity(self) -> None:
        identity = read_identity(self.disk)
        assert identity is not None
        self.identity = identity
        self.incarnation = Incarnation(identity.incarnation, identity.incarnation_salt)

    def lose_volume(self) -> None:
        """Replace the disk with an empty one. The member keeps its ID but gets a new nonce."""
        self.kill()
        self.identity = self._create_empty_directory()
        self.is_lost, self.is_corrupted = True, False

    def _start(self) -> None:
        self.checker.started(self.id)
        self._next_generation()
        self._is_batch_open = self._is_ending_batch = False
        if self.has_found_damage:
            record_damage(self.disk)
            self.has_found_damage = False
        directory = self._open()
        self.durability.recovered(directory.recovered)
        for note in directory.notes:
            self.scheduler.record(f"m{self.id} {note}")
        self.process = Process(self, directory)
        self.on_start(self.process.member)
        version = self.process.state.supported_feature_level
        if self._version not in {None, version}:
            self.scheduler.record_fault(
                "version change", f"m{self.id} from {self._version} to {version}"
            )
        self._version = version
        self.scheduler.record(f"m{self.id} starts")
        self.process.set_timer()
        self._checkpoint_later()

    def _open(self) -> DataDirectory:
        directory = self._open_as(ExpectedIdentity(CLUSTER, self.id, self.incarnation.number))
        assert directory is not None, "IDENTITY was written"
        return directory

    def _open_as(self, expected: ExpectedIdentity, *, verify: bool = False) -> DataDirectory | None:
        return open_data_directory(
            self.disk,
            SimEngines(self.disk),
            expected,
            describe=read_description,
            random_bytes=self.scheduler.rng.randbytes,
            limits=LIMITS,
            begin=self._begin_incarnation,
            verify=verify,
        )

    def _begin_incarnation(
        self, hard_state: HardState, last: Index, highest: MemberId
    ) -> tuple[HardState, tuple[Entry, ...]]:
        payloads = [encode_payload(DisableWrites()), encode_payload(RaiseCeiling(self._floor_us))]
        return force_new_cluster(self.peer, hard_state, last, highest, payloads)

    def kill(self) -> None:
        """Kill the process. The page cache survives."""
        self.disk.crash_process()
        self._end()

    def lose_power(self) -> None:
        """Cut the power. Unsynced data may be lost."""
        self.disk.lose_power()
        self._end()
        self._saved_time = None

    def saved_time(self) -> SteadyTime | None:
        """Return the present cluster time according to an earlier process of this boot."""
        if self._saved_time is None:
            return None
        time, uptime_us = self._saved_time
        return time.after(self.clock.uptime_us() - uptime_us)

    def stop_cleanly(self) -> None:
        """Sync the log, take the last checkpoint and end the process."""
        if self.process is not None:
            self._guarded(self._close)
            if self.process is not None:
                self._end()

    def _close(self) -> None:
        assert self.process is not None
        self.process.member.end_batch()
        self.process.log.close()
        self.process.directory.close_cleanly()

    def _end(self) -> None:
        if self.process is None:
            return
        if (time := self.member.cluster_clock.estimate()) is not None:
            self._saved_time = time, self.clock.uptime_us()
        self.process.state.run_queue.evaluations.close()
        self.process = None
        self._next_generation()
        for other in self.network.members.values():
            if other is not self and isinstance(other, Host) and other.is_up:
                self._notify_of_exit(other)

    def _next_generation(self) -> None:
        self.generation += 1
        self._gate = self._make_gate(self.generation)

    def _notify_of_exit(self, other: Host) -> None:
        def notify() -> None:
            if not self.is_up and self.network.reaches(other.id, self.id) is False:
                other.act(lambda: other.member.peer_lost(self.id))

        if (self.id, other.id) not in self.network.partitioned and self.scheduler.occurs(
            CRASH_DETECTED
        ):
            delay_us = self.scheduler.uniform_us(US_PER_MS, 50 * US_PER_MS)
            other.later(delay_us, f"m{other.id} disconnects from m{self.id}", notify)

    # ------------------------------------------------------------ events

    def later(self, delay_us: int, label: str, event: Callable[[], None]) -> None:
        """Schedule an event for the current process. A pause of the process postpones it."""
        self.scheduler.after(delay_us, label, event, self._gate)

    def _make_gate(self, generation: int) -> Gate:
        def gate(label: str, event: Callable[[], None]) -> None:
            if self.generation != generation:
                return
            if self.paused_until_us > self.scheduler.now_us:
                self.later(self.paused_until_us - self.scheduler.now_us, label, event)
            else:
                self._guarded(event)

        return gate

    def act(self, event: Callable[[], object]) -> None:
        """Run `event` now and schedule the member's next `end_batch`, as `MemberDriver` does."""
        if not self._is_batch_open:
            self._open_batch()
            if self.process is not None and not self._is_ending_batch:
                self.process.catch_up()
        event()

    def receive(self, nonce: bytes, message: Message) -> None:
        self._gate(
            self._delayed_label, lambda: self.act(lambda: self.member.received(nonce, message))
        )

    def receive_node_message(self, sender: MemberId, kind: int, body: bytes) -> None:
        self.do(lambda: self.member.received_node_message(sender, kind, body))

    def do(self, event: Callable[[], object]) -> None:
        """Run `event` on behalf of an external caller. It is dropped if no process is running."""
        if self.process is not None:
            self._gate(self._delayed_label, lambda: self.act(event))

    def _open_batch(self) -> None:
        if not self._is_batch_open:
            self._is_batch_open = True
            scheduler = self.scheduler
            busy_us = max(0, self.clock.busy_until_us - scheduler.now_us)
            has_paused = self.is_up and bool(self.member.state.run_queue.evaluations.paused)
            scheduler.coverage["batch with a paused evaluation"] += has_paused
            scheduler.after(
                busy_us + scheduler.uniform_us(0, TURN_US_MAX if has_paused else BATCH_US_MAX),
                self._batch_label,
                self._end_batch,
                self._gate,
            )

    def _end_batch(self) -> None:
        assert self.process is not None
        self._is_batch_open, self._is_ending_batch = False, True
        self.process.member.end_batch()
        self._is_ending_batch = False
        totals = self.process.member.write_offload.totals
        for result, count in totals.items():
            self.scheduler.coverage[f"offloaded write {result}"] += count
            totals[result] = 0
        self.process.set_timer()
        if self.process.member.has_backlog:
            self._open_batch()

    def _guarded(self, event: Callable[[], None]) -> None:
        """Run `event`, end the process on an injected disk fault, and check the invariants."""
        try:
            event()
        except OSError as error:
            self.scheduler.record(f"m{self.id} ends: {error}")
            self.scheduler.coverage["ended by ENOSPC"] += error.errno == errno.ENOSPC
            self.kill()
        except PowerLoss:
            self.scheduler.record(f"m{self.id} loses power during a disk operation")
            self.lose_power()
        except Corrupt as error:
            if not (self.is_corrupted or (self.may_lack_state and error.reason == "state")):
                raise Violation(
                    f"member {self.id} reports corruption, but none was injected: {error}"
                ) from error
            self.scheduler.record_fault("refused to start", f"m{self.id}: {error}")
            self.kill()
            self.is_lost = True
        else:
            process = self.process
            if process is not None and not process.knows_time:
                process.check_first_time()
            if process is not None and process.core.has_changed:
                process.core.has_changed = False
                self.checker.check_member(
                    self.id, process.core, process.member.router.pending_count
                )

    # ------------------------------------------------------------ the disk

    def sync_us(self) -> int:
        """Return a random latency for a write and sync, with any injected slowdown or stall."""
        typical_us = self.options.disk_ms * US_PER_MS
        slow = self.slow_until_us > self.scheduler.now_us
        latency_us = self.scheduler.uniform_us(typical_us / 2, typical_us * 2) * (20 if slow else 1)
        return max(latency_us + self.extra_sync_us, self.stalled_until_us - self.scheduler.now_us)

    def _checkpoint_later(self) -> None:
        """Play the timer of the server's `CheckpointThread`."""

        def wake() -> None:
            assert self.process is not None
            self.act(self.process.directory.checkpoints.request_if_changed)
            self._checkpoint_later()

        self.later(self.scheduler.uniform_us(0, CHECKPOINT_EVERY_US), "checkpoint timer", wake)

    def _is_log_on_disk(self) -> bool:
        assert self.process is not None
        return self.disk.is_durable(segment_path(self.process.log.segment))


def _format_configuration(configuration: Configuration) -> str:
    groups = {
        "voters": configuration.voters,
        "outgoing": configuration.voters_outgoing,
        "learners": configuration.learners,
    }
    return ", ".join(f"{name} {[p.id for p in peers]}" for name, peers in groups.items() if peers)


def check_same_states(hosts: Sequence[Host]) -> None:
    """Raise `Violation` if two members have different states at the same applied index."""
    by_applied: dict[int, bytes] = {}
    for host in hosts:
        if host.process is not None:
            state = host.process.state
            if by_applied.setdefault(state.applied, state.state_hash) != state.state_hash:
                raise Violation(f"member {host.id} has a different state at {state.applied}")
