"""One machine with its disk, and on it one life of the program after the other.

A life begins as the product's does: open the data directory, recover, restore the core, put the
member together. It ends in a kill (what was written stays), a loss of power (what was not synced
may go), a clean stop, or an error of the disk. What was to happen to a life that has ended does
not happen.

A machine may lose its volume: it comes back under its old id with an empty directory, and nobody
may hear it. Or its files rot: it has everything, or refuses to start for ever. Both `is_lost`.

Trap: an assertion of the member is no fault of the machine; it ends the run.
"""

import errno
from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from faunadb.disk.directory import (
    DataDirectory,
    ExpectedIdentity,
    open_data_directory,
    recover_single,
)
from faunadb.disk.identity import create_identity, read_identity
from faunadb.disk.snapshot_transfer import Receiver
from faunadb.disk.wal.writer import WalLimits, segment_path
from faunadb.errors import Corrupt
from faunadb.model.codec import DisableWrites, RaiseCeiling, encode_payload
from faunadb.node.applied_state import AppliedState
from faunadb.node.member import TICK_S, Member
from faunadb.node.query.engine import QueryEngine
from faunadb.ports import Identity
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
from faunadb.server.bootstrap import describe
from faunadb.store.keyspace.ports import KeyValue
from faunadb_sim.disk import PowerLoss, SimDisk, SimEngines
from faunadb_sim.durability_model import Books
from faunadb_sim.invariants import Watch, check_quorums_overlap
from faunadb_sim.log import SimLog, SimStoredLog
from faunadb_sim.network import Network, SimPeers
from faunadb_sim.options import Options
from faunadb_sim.scheduler import US_PER_MS, US_PER_S, Gate, SimChance, SimClock, Violation, World
from faunadb_sim.snapshots import SimSnapshots, Target
from faunadb_sim.workers import SimWorkers

CLUSTER = b"c" * 16
LIMITS = WalLimits(segment_bytes=128 * 1024, start_bytes=16 * 1024, memory_bytes=8 * 1024)
TICK_US = int(TICK_S * US_PER_S)
TURN_US_MAX = 150  # how long a turn of the event loop gathers events
LOST_NOTICED = 0.7  # how often peers see at once that a process is gone
SYNC_EVERY_US = 3 * US_PER_S


class Incarnation(NamedTuple):
    """Of the cluster (SAFETY 25)."""

    number: int = 1
    salt: bytes = b"s" * 16


class WatchedCore(Core):
    """The core; tells whether it may have changed since it was looked at."""

    has_moved = True
    turned: Callable[[Update], None]  # hears of another role or configuration

    def step(self, event: Event) -> Update:
        update = Core.step(self, event)
        if update is not EMPTY or type(event) is not Tick:  # else only a timer went on
            self.has_moved = True
            if update.role is not None or update.configuration is not None:
                self.turned(update)
        return update


class WatchedState(AppliedState):
    """The applied state; tells what was applied, and what the store holds then."""

    told: Callable[[int, Sequence[Entry]], None]
    settled: Callable[[int, bytes], None]

    def apply(self, entries: tuple[Entry, ...]) -> None:
        self.told(self.applied, entries)
        super().apply(entries)

    def flush(self) -> None:
        if not self._unflushed:
            return
        before = self._machine.record
        AppliedState.flush(self)
        if self._machine.record is not before:
            self.settled(self.applied, self._machine.record.state_hash)

    @property
    def state_hash(self) -> bytes:
        self.flush()
        return self._machine.record.state_hash


class Life:
    """One process: everything that a crash takes away."""

    def __init__(self, host: "Host", directory: DataDirectory) -> None:
        world, member_id = host.world, host.id
        self.directory = directory
        self._host = host
        process = world.chance.randbytes(16)
        self.state = self._open_state(process)
        self.log = SimLog(
            world,
            directory.wal,
            host.later,
            host.books,
            sync_us=host.sync_us,
            persisted=self._persisted,
        )
        self.snapshots = SimSnapshots(
            world,
            host.options,
            host.network,
            directory=directory,
            files=host.disk,
            log=self.log,
            own=member_id,
            target=host.target,
            later=host.later,
            act=host.act,
            swapped=self._swapped,
        )
        self.receiver = Receiver(
            host.disk, SimEngines(host.disk), directory.identity, directory.snapshots, describe
        )
        found = directory.recovered
        restored = restore(
            found.hard_state,
            found.snapshot,
            found.entries,
            applied=found.state_applied.index,
            joined=found.joined,
        )
        nonce = directory.identity.nonce
        self.core = WatchedCore(CoreConfig(), member_id, nonce, restored)
        self.core.turned = self._turned
        self.member = Member(
            identity=directory.identity,
            core=self.core,
            state=self.state,
            log=self.log,
            stored_log=SimStoredLog(world, host.disk, host.later, host.act),
            peers=SimPeers(host.network, member_id, nonce, host.watch.sent),
            snapshots=self.snapshots,
            clock=host.clock,
            random=SimChance(world),
            process=process,
        )

    def _open_state(self, process: bytes) -> WatchedState:
        host = self._host
        workers = SimWorkers(
            host.world,
            host.language,
            engine=lambda: self.directory.engine,
            clock=host.clock,
            worker_number=lambda: self.state.worker_number,
            later=host.later,
            act=host.act,
        )
        state = WatchedState(
            self.directory.engine,
            host.language,
            workers,
            host.clock,
            process,
            supported_feature_level=host.options.understands(host.world.now_us),
        )
        state.told = partial(host.watch.applied, host.id)
        state.settled = partial(host.watch.state_at, host.id)
        host.watch.state_at(host.id, state.applied, state.state_hash)
        return state

    def _turned(self, update: Update) -> None:
        world, core = self._host.world, self.core
        if update.role is not None:
            of = f" of m{core.leader}" if core.leader not in {0, core.member} else ""
            log = f"log {core.last.term}/{core.last.index}, commit {core.commit}"
            world.say(f"m{core.member} is {core.role}{of} in term {core.term} ({log})")
            world.reached["leader elected"] += core.role is Role.LEADER
        if update.configuration is not None and core.role is Role.LEADER:
            check_quorums_overlap(core.committed_configuration[1], update.configuration[1])
            world.say(f"m{core.member} appends {_in_words(update.configuration[1])}")
            world.reached["configuration appended"] += 1

    def _swapped(self, kv: KeyValue) -> None:
        self._host.world.reached["snapshot installed"] += 1
        self.state.reopen(kv)
        self._host.watch.state_at(self._host.id, self.state.applied, self.state.state_hash)

    def _persisted(self, tokens: Sequence[Token]) -> None:
        """Tell the member what the log synced, as `server/runtime.py` does."""
        written = [token for token in tokens if token.sequence > 0 or token.term == 0]
        for token in tokens:
            if token.sequence < 0:
                self._restart_recorded(token)
        if written:
            self._host.act(lambda: self.member.persisted(written[-1]))

    def _restart_recorded(self, token: Token) -> None:
        self._host.act(lambda: self.snapshots.restart_recorded(token))


class Host:
    """See the module's docstring. `life` counts the lives; `process` is None between them."""

    def __init__(
        self,
        member_id: MemberId,
        *,
        world: World,
        options: Options,
        network: Network,
        watch: Watch,
        language: QueryEngine,
        target: Callable[[MemberId], Target | None],
        incarnation: Incarnation,
    ) -> None:
        self.id = member_id
        self.incarnation = incarnation
        self.world, self.options, self.network, self.watch = world, options, network, watch
        self.language, self.target = language, target
        self.clock = SimClock(world)
        self.life = 0
        self._gate = self._gate_of(self.life)
        self.process: Life | None = None
        self.paused_until_us = 0
        self.stalled_until_us = 0
        self.slow_until_us = 0
        self.is_lost = False  # another member must take its place
        self.is_destroyed = False
        self._floor_us = 0
        self._version: int | None = None  # of the program that was started last
        self.has_rotted = False  # so it may be corrupt, now or later
        self._turn_is_open = False
        self._tick_label, self._turn_label = f"m{member_id} tick", f"m{member_id} turn"
        self._late_label = f"m{member_id} late"
        self.identity = self._begin_empty()

    def _begin_empty(self) -> Identity:
        """Put an empty disk in and make its directory a member, as `serve` does."""
        self.use(SimDisk(self.world.chance))
        return create_identity(
            self.disk,
            cluster_id=CLUSTER,
            member_id=self.id,
            incarnation=self.incarnation.number,
            incarnation_salt=self.incarnation.salt,
            created_us=0,
            random_bytes=self.world.chance.randbytes,
        )

    def use(self, disk: SimDisk) -> None:
        """Put another disk into the machine, with books of its own."""
        self.disk = disk
        self.books = Books(
            self.id, self.watch.truncating, self.watch.appending, self._is_on_platter
        )
        self.watch.keep(self.books)

    # ------------------------------------------------------------ lives

    @property
    def is_up(self) -> bool:
        return self.process is not None

    @property
    def peer(self) -> Peer:
        """How a configuration names this directory."""
        return Peer(self.id, f"m{self.id}", self.identity.nonce)

    @property
    def member(self) -> Member:
        assert self.process is not None
        return self.process.member

    @property
    def receiver(self) -> Receiver:
        assert self.process is not None
        return self.process.receiver

    def found(self, configuration: Configuration) -> None:
        """Put the first entry of the cluster into the empty log, durably."""
        directory = self._open()
        payload = encode_configuration(configuration)
        first = Entry.make(Term(1), Index(1), EntryKind.CONFIGURATION, payload)
        hard_state = HardState(Term(1), MemberId(0), Index(1))
        batch = [Write(Token(Term(1), 0), hard_state, None, (first,))]
        self.books.submitted(batch[0])
        directory.wal.write(batch)
        directory.wal.sync()
        self.books.hard_state = hard_state
        self.books.durable.take(batch[0])
        directory.close()
        self.disk.crash_process()

    def start(self) -> None:
        """Begin a life, if there is none; a disk that fails at it ends it at once."""
        if self.process is None and not self.is_destroyed:
            self._guarded(self._start)

    def destroy(self) -> None:
        """End the machine: nothing starts it but `mend`."""
        self.kill()
        self.is_destroyed = True

    def mend(self) -> None:
        """Bring a destroyed machine back, with its disk."""
        self.is_destroyed = False
        self.start()

    def go_on_alone(self, number: int, floor_us: int) -> None:
        """Begin incarnation `number` with what is here, as `--recover-single` does.

        The disk may fail at any step of it: ask again until there is a process.
        """
        if self.incarnation.number != number:
            self.books.go_on_alone()
            self.incarnation, self._floor_us = Incarnation(number, b""), floor_us
        self._guarded(self._go_on_alone)

    def _go_on_alone(self) -> None:
        number = self.incarnation.number
        recover_single(
            self.disk,
            ExpectedIdentity(CLUSTER, self.id, number),
            number - 1,
            open_as=self._open_as,
            random_bytes=self.world.chance.randbytes,
            created_us=0,
        )
        self._know_itself()
        self._start()

    def adopt(self, disk: SimDisk, hard_state: HardState) -> None:
        """Begin with a directory that a restore has made."""
        self.use(disk)
        self.books.hard_state = hard_state
        self._know_itself()

    def _know_itself(self) -> None:
        identity = read_identity(self.disk)
        assert identity is not None
        self.identity = identity
        self.incarnation = Incarnation(identity.incarnation, identity.incarnation_salt)

    def lose_volume(self) -> None:
        """Take the disk away: the old id comes back with an empty directory of another nonce."""
        self.kill()
        self.identity = self._begin_empty()
        self.is_lost, self.has_rotted = True, False

    def _start(self) -> None:
        self.watch.started(self.id)
        self._next_life()
        self._turn_is_open = False
        directory = self._open()
        self.books.recovered(directory.recovered)
        for note in directory.notes:
            self.world.say(f"m{self.id} {note}")
        self.process = Life(self, directory)
        version = self.process.state.supported_feature_level
        if self._version not in {None, version}:
            self.world.fault("version change", f"m{self.id} from {self._version} to {version}")
        self._version = version
        self.world.say(f"m{self.id} starts")
        self.later(self.world.between(0, TICK_US), self._tick_label, self._tick)
        self.later(self.world.between(0, SYNC_EVERY_US), "state sync", self._sync_state)

    def _open(self) -> DataDirectory:
        directory = self._open_as(ExpectedIdentity(CLUSTER, self.id, self.incarnation.number))
        assert directory is not None, "IDENTITY was written"
        return directory

    def _open_as(self, expected: ExpectedIdentity) -> DataDirectory | None:
        return open_data_directory(
            self.disk,
            SimEngines(self.disk),
            expected,
            boot=self.disk.boot,
            describe=describe,
            random_bytes=self.world.chance.randbytes,
            pause=lambda: None,
            limits=LIMITS,
            begin=self._begin_incarnation,
        )

    def _begin_incarnation(
        self, hard_state: HardState, last: Index, highest: MemberId
    ) -> tuple[HardState, tuple[Entry, ...]]:
        payloads = [encode_payload(DisableWrites()), encode_payload(RaiseCeiling(self._floor_us))]
        return force_new_cluster(self.peer, hard_state, last, highest, payloads)

    def kill(self) -> None:
        """End the process; the page cache stays."""
        self.disk.crash_process()
        self._end()

    def lose_power(self) -> None:
        """End the machine: what was not synced may be lost."""
        self.disk.lose_power()
        self._end()

    def stop_cleanly(self) -> None:
        """Sync, say that it was clean, and end."""
        if self.process is not None:
            self._guarded(self._close)
            if self.process is not None:
                self._end()

    def _close(self) -> None:
        assert self.process is not None
        self.process.member.flush_batch()
        self.process.log.close()
        self.process.directory.close_cleanly()

    def _end(self) -> None:
        if self.process is None:
            return
        self.process = None
        self._next_life()
        for other in self.network.members.values():
            if other is not self and isinstance(other, Host) and other.is_up:
                self._be_missed_by(other)

    def _next_life(self) -> None:
        self.life += 1
        self._gate = self._gate_of(self.life)

    def _be_missed_by(self, other: "Host") -> None:
        def missed() -> None:
            if not self.is_up and self.network.reaches(other.id, self.id) is False:
                other.act(lambda: other.member.peer_lost(self.id))

        if (self.id, other.id) not in self.network.cut and self.world.chosen(LOST_NOTICED):
            delay_us = self.world.between(US_PER_MS, 50 * US_PER_MS)
            other.later(delay_us, f"m{other.id} misses m{self.id}", missed)

    # ------------------------------------------------------------ events

    def later(self, delay_us: int, label: str, event: Callable[[], None]) -> None:
        """Let something happen to this life; not while the process is paused."""
        self.world.after(delay_us, label, event, self._gate)

    def _gate_of(self, life: int) -> Gate:
        def gate(label: str, event: Callable[[], None]) -> None:
            if self.life != life:
                return
            if self.paused_until_us > self.world.now_us:
                self.later(self.paused_until_us - self.world.now_us, label, event)
            else:
                self._guarded(event)

        return gate

    def act(self, event: Callable[[], None]) -> None:
        """Let something happen to the member within a turn."""
        event()
        self._open_turn()

    def came(self, nonce: bytes, message: Message) -> None:
        def receive() -> None:
            assert self.process is not None
            self.process.member.received(nonce, message)
            self._open_turn()

        self._gate(self._late_label, receive)

    def node_came(self, sender: MemberId, kind: int, body: bytes) -> None:
        self.do(lambda: self.member.received_node_message(sender, kind, body))

    def do(self, event: Callable[[], None]) -> None:
        """Let something happen to the member now, if there is one, as a caller outside does."""
        if self.process is not None:
            self._gate(self._late_label, lambda: self.act(event))

    def _open_turn(self) -> None:
        if not self._turn_is_open:
            self._turn_is_open = True
            world = self.world
            world.after(world.between(0, TURN_US_MAX), self._turn_label, self._end_turn, self._gate)

    def _end_turn(self) -> None:
        assert self.process is not None
        self._turn_is_open = False
        self.process.member.flush_batch()

    def _tick(self) -> None:
        assert self.process is not None
        self.world.after(TICK_US, self._tick_label, self._tick, self._gate)
        self.process.member.tick()
        self._open_turn()

    def _guarded(self, event: Callable[[], None]) -> None:
        """Let it happen; what the disk does to it is part of the game."""
        try:
            event()
        except OSError as problem:
            self.world.say(f"m{self.id} ends: {problem}")
            self.world.reached["ended by ENOSPC"] += problem.errno == errno.ENOSPC
            self.kill()
        except PowerLoss:
            self.world.say(f"m{self.id} loses power within an operation")
            self.lose_power()
        except Corrupt as problem:
            if not self.has_rotted:
                raise Violation(
                    f"member {self.id} is corrupt for no reason: {problem}"
                ) from problem
            self.world.fault("refused to start", f"m{self.id}: {problem}")
            self.kill()
            self.is_lost = True
        else:
            process = self.process
            if process is not None and process.core.has_moved:
                process.core.has_moved = False
                self.watch.look(self.id, process.core, process.member.router.pending_count)

    # ------------------------------------------------------------ the disk

    def sync_us(self) -> int:
        """Draw how long the disk takes to write and sync."""
        usual_us = self.options.disk_ms * US_PER_MS
        slow = self.slow_until_us > self.world.now_us
        took_us = self.world.between(usual_us / 2, usual_us * 2) * (20 if slow else 1)
        return max(took_us, self.stalled_until_us - self.world.now_us)

    def _sync_state(self) -> None:
        """Do what the flusher does: an error takes the marks of the state back."""
        assert self.process is not None
        try:
            self.process.directory.engine.force_sync()
        except OSError:
            self.process.directory.invalidate_state()
            raise
        self.later(SYNC_EVERY_US, "state sync", self._sync_state)

    def _is_on_platter(self) -> bool:
        assert self.process is not None
        return self.disk.is_durable(segment_path(self.process.log.segment))


def _in_words(configuration: Configuration) -> str:
    groups = {
        "voters": configuration.voters,
        "outgoing": configuration.voters_outgoing,
        "learners": configuration.learners,
    }
    return ", ".join(f"{name} {[p.id for p in peers]}" for name, peers in groups.items() if peers)


def check_same_states(hosts: Sequence[Host]) -> None:
    """Raise `Violation` when members that applied the same differ."""
    by_applied: dict[int, bytes] = {}
    for host in hosts:
        if host.process is not None:
            state = host.process.state
            if by_applied.setdefault(state.applied, state.state_hash) != state.state_hash:
                raise Violation(f"member {host.id} has another state at {state.applied}")
