"""The simulator's driver for the shipped `StoragePolicy`.

The policy makes every decision. This module plays the part of the server's `StorageManager` in
virtual time: it queues the blocking steps on a simulated snapshot thread, where they run one at a
time, and it carries transfers over the simulated network with the product's own sender and
receiver. A partition or a crash of either process ends a transfer.

Note: however a transfer ends, the `done` callback of its request is called exactly once, unless the
sending process itself has ended.
"""

import errno
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import NamedTuple, Protocol

from faunadb.disk.directory import DataDirectory
from faunadb.disk.stream.blocks import Acceptance, Block, Offer, Position, decode, encode
from faunadb.disk.stream.outgoing import OutgoingTransfers, Purpose, StreamAborted, Transfer
from faunadb.disk.stream.sender import BlockRead, SenderLimits
from faunadb.errors import Corrupt, Malformed
from faunadb.node.cluster.compaction_scheduler import CompactionStage
from faunadb.node.member import Member
from faunadb.ports import Files, SpaceVerdict, WriteCost
from faunadb.raft.core import Core, StorageView
from faunadb.raft.entries import Index, MemberId, SnapshotMeta
from faunadb.raft.events import SendSnapshot
from faunadb.raft.messages import InstallSnapshot, Message
from faunadb.server.storage.compactor import Pause, Step
from faunadb.server.storage.log_retention import LogRetention
from faunadb.server.storage.policy import SENDS_MAX, SENDS_QUEUED_MAX, StoragePolicy
from faunadb.store.keyspace.ports import KeyValue
from faunadb_sim.log import Later, SimLog
from faunadb_sim.network import Network
from faunadb_sim.options import Options
from faunadb_sim.scheduler import US_PER_MS, US_PER_S, Scheduler, Violation

INCOMING_CHECKPOINT_BYTES = 20_000
WINDOW_BLOCKS = 4
# Small blocks, so that many writes arrive during a transfer.
SENDER_LIMITS = SenderLimits(
    pairs_bytes=3_000, entries_bytes=6_000, burst_bytes=10_000, floor_bytes_s=1_000
)


class Target(Protocol):
    """The process that receives a snapshot."""

    @property
    def id(self) -> MemberId: ...

    @property
    def generation(self) -> int: ...

    @property
    def snapshots(self) -> SimSnapshots: ...

    @property
    def member(self) -> Member: ...

    def receive(self, nonce: bytes, message: Message) -> None: ...

    def later(self, delay_us: int, label: str, event: Callable[[], None]) -> None: ...


class SimSnapshots:
    """Implements `StorageService` for one process lifetime."""

    def __init__(
        self,
        scheduler: Scheduler,
        options: Options,
        network: Network,
        *,
        directory: DataDirectory,
        files: Files,
        log: SimLog,
        core: Core,
        own: MemberId,
        target: Callable[[MemberId], Target | None],
        later: Later,
        act: Callable[[Callable[[], None]], None],
        swapped: Callable[[KeyValue], None],
    ) -> None:
        self._scheduler, self._network = scheduler, network
        self.directory, self._core = directory, core
        self._own, self._target, self._later = own, target, later
        self._act, self._swapped = act, swapped
        self._policy = StoragePolicy(
            directory,
            files,
            log,
            recent_log=core,
            now_s=lambda: scheduler.now_us / US_PER_S,
            entries_kept=options.log_entries_kept,
            sender_limits=SENDER_LIMITS,
        )
        self._retention_bytes = 1000 * options.log_entries_kept
        self._thread = _SnapshotThread(later)
        self._is_compacting = False
        self._sends: deque[tuple[SendSnapshot, Callable[[bool], None]]] = deque()
        self._senders = 0
        directory.incoming.checkpoint_bytes = INCOMING_CHECKPOINT_BYTES

    def retain_log(self, raft: StorageView, now_s: Callable[[], float]) -> None:
        """Keep log for other members, but so little that some still need a snapshot."""
        self._policy.retention = LogRetention(
            self.directory, raft, now_s, bytes_max=self._retention_bytes
        )

    # ------------------------------------------------------------ StorageService

    @property
    def outgoing(self) -> OutgoingTransfers:
        return self._policy.outgoing

    def send(self, request: SendSnapshot, done: Callable[[bool], None]) -> None:
        if len(self._sends) >= SENDS_QUEUED_MAX:
            done(False)  # noqa: FBT003 - the callback takes a positional flag
            return
        self._sends.append((request, done))
        if self._senders < SENDS_MAX:
            self._senders += 1
            self._later(US_PER_MS, "snapshot send", self._send_next)

    def install(self, meta: SnapshotMeta, done: Callable[[], None], *, keeps_log: bool) -> None:
        self._policy.begin_install(meta, done, keeps_log=keeps_log)

        def adopt() -> None:
            built = self.directory.adopt_incoming()
            self._act(partial(self._policy.commit_install, built, self.end_install))

        self._thread.submit("snapshot adopt", self._scheduler.uniform_us(0, 50 * US_PER_MS), adopt)

    @property
    def wants_discard(self) -> bool:
        return self._policy.replacement.wants_discard

    def discard(self) -> None:
        def drop() -> None:
            self._scheduler.record(f"m{self._own} deletes its state")
            self._scheduler.coverage["state deleted before its replacement"] += 1
            self._act(partial(self._policy.discard, self.directory.create_state(), self._swapped))
            self._remove_old_state()

        self._thread.submit("state discard", self._scheduler.uniform_us(0, 50 * US_PER_MS), drop)

    @property
    def is_confirmed(self) -> bool:
        return self.directory.checkpoints.is_confirmed

    def confirm(self) -> None:
        self.directory.checkpoints.confirm()

    def verify_first(
        self, prefixes: Iterable[bytes], done: Callable[[], None] | None = None
    ) -> None:
        """Call `done` after a delay, because no simulated page is ever stale."""
        self._scheduler.record(f"m{self._own} verifies {len(list(prefixes))} key prefixes")
        if done is not None:
            self._later(50 * US_PER_MS, "keys verified", partial(self._act, done))

    @property
    def stage(self) -> CompactionStage:
        return self._policy.stage

    def tick(self, applied: Index, *, may_start: bool) -> Index:
        result = self._policy.tick(applied, may_start=may_start)
        if result.may_compact and not self._is_compacting:
            self._is_compacting = True
            self._thread.submit("compaction", 0, partial(self._compact, self._policy.compact()))
        return result.evict_through

    def may_write(self, *, only_deletes: bool) -> bool:
        return self._policy.may_write(only_deletes=only_deletes)

    def has_room(self, cost: WriteCost) -> bool:
        return self._policy.has_room(cost)

    def has_spare_space(self, cost: WriteCost) -> bool:
        return self._policy.has_spare_space(cost)

    def check(self, cost: WriteCost, *, only_deletes: bool) -> SpaceVerdict:
        verdict = self._policy.check(cost, only_deletes=only_deletes)
        self._scheduler.coverage["write waited for space"] += verdict is SpaceVerdict.WAIT
        self._scheduler.coverage["write refused for space"] += verdict is SpaceVerdict.REFUSED
        return verdict

    # ------------------------------------------------------------ compacting

    def request_compaction(self) -> None:
        """Queue a compaction, as `faunadb volume compact` does."""
        self._policy.compactor.request()

    def request_discard(self) -> None:
        """Make the member ask for permission to delete its state and to receive a new one."""
        self._policy.replacement.is_requested = True

    def _compact(self, steps: Iterator[Step]) -> None:
        """Run the next step of a compaction, and schedule the one after it."""
        step, resume = next(steps, None), partial(self._compact, steps)
        delay_us = self._scheduler.uniform_us(0, 10 * US_PER_MS)
        if step is None:
            self._is_compacting = False
            return
        if step is Pause.SWITCHED:
            self._scheduler.record(f"m{self._own} compacted its state")
            self._scheduler.coverage["state compacted"] += 1
            self._remove_old_state()
        elif not isinstance(step, Pause):
            step()  # at once, so that a shutdown finds no open transaction; its time passes below
        self._thread.submit("compaction step", delay_us, resume)

    def _remove_old_state(self) -> None:
        remove = partial(self._thread.submit, "old state", US_PER_MS, self._policy.remove_old)
        self.directory.checkpoints.request(remove)

    # ------------------------------------------------------------ installing

    def end_install(self) -> None:
        """End an install once the log continues the new state."""
        self._scheduler.record(f"m{self._own} installs a snapshot")
        self._policy.end_install(self._swapped)
        self._remove_old_state()

    # ------------------------------------------------------------ sending

    def _send_next(self) -> None:
        if not self._sends:
            self._senders -= 1
            return
        request, done = self._sends.popleft()
        target = self._target(request.to)
        if target is None:
            self._finished(done, ok=False)
            return
        offer = self.directory.offer(self._policy.compactor.packed_bytes())
        link = _Link(self._own, self.directory.identity.nonce, offer, target)
        self._advance(link, request, done)

    def _advance(self, link: _Link, request: SendSnapshot, done: Callable[[bool], None]) -> None:
        """Schedule the next step of both sides, or end a finished or interrupted transfer."""
        if link.succeeded is None and (link.is_stale or not self._connected(request.to)):
            link.succeeded = False
        try:
            self._send_block(link, request)
        except StreamAborted:
            link.succeeded = False
        if link.succeeded is not None:
            if link.transfer is not None:
                link.transfer.close()
            self._finished(done, ok=link.succeeded)
            return
        link.target.later(self._scheduler.uniform_us(200, 3_000), "snapshot step", link.step)
        delay_us = self._scheduler.uniform_us(US_PER_MS, 20 * US_PER_MS)
        self._later(delay_us, "snapshot next", partial(self._advance, link, request, done))

    def _send_block(self, link: _Link, request: SendSnapshot) -> None:
        """Send the block that was read in the previous step, and read the next one."""
        if link.acceptance is None or link.succeeded is not None:
            return
        if link.transfer is None:
            after, index_min = link.acceptance.after, link.acceptance.index_min
            index_min = max(index_min, request.index_min)
            link.transfer = self.outgoing.open(Purpose.MEMBER, after, index_min, request.to)
        transfer, coverage = link.transfer, self._scheduler.coverage
        while link.acknowledgements:
            transfer.acknowledge(link.acknowledgements.popleft())
        if link.reading is not None:
            (read, block), link.reading = link.reading, None
            transfer.end_block(read)
            link.in_flight.append(encode(block))
            coverage["snapshot block with entries"] += bool(block.entries)
            is_resumed = block.after.is_started and block.after is link.acceptance.after
            coverage["snapshot transfer resumed"] += is_resumed
        if transfer.end_index is None and len(link.in_flight) < WINDOW_BLOCKS:
            read = transfer.begin_block()
            link.reading = read, read.run()

    def _connected(self, to: MemberId) -> bool:
        return self._network.reaches(self._own, to) and self._network.reaches(to, self._own)

    def _finished(self, done: Callable[[bool], None], *, ok: bool) -> None:
        self._scheduler.record(f"m{self._own} sent a snapshot: {ok}")
        self._scheduler.coverage["snapshot sent by a follower"] += (
            ok and self._core.leader != self._own
        )
        self._act(lambda: done(ok))
        self._later(US_PER_MS, "snapshot send", self._send_next)


class _Job(NamedTuple):
    label: str
    duration_us: int
    finish: Callable[[], None]


class _SnapshotThread:
    """The snapshot thread in virtual time: runs blocking steps one at a time, in order."""

    def __init__(self, later: Later) -> None:
        self._later = later
        self._jobs = deque[_Job]()
        self._is_busy = False

    def submit(self, label: str, duration_us: int, finish: Callable[[], None]) -> None:
        """Queue a step that calls `finish` when it has run for `duration_us`."""
        self._jobs.append(_Job(label, duration_us, finish))
        self._start_next()

    def _start_next(self) -> None:
        if self._jobs and not self._is_busy:
            job, self._is_busy = self._jobs.popleft(), True
            self._later(job.duration_us, job.label, partial(self._finish, job))

    def _finish(self, job: _Job) -> None:
        job.finish()
        self._is_busy = False
        self._start_next()


class _Link:
    """The connection of a transfer. `succeeded` is None until either side has ended it."""

    def __init__(self, sender: MemberId, nonce: bytes, offer: Offer, target: Target) -> None:
        self._sender, self._nonce, self._offer = sender, nonce, offer
        self.target, self._generation = target, target.generation
        self.acceptance: Acceptance | None = None
        self.transfer: Transfer | None = None
        self.reading: tuple[BlockRead, Block] | None = None
        self.in_flight, self.acknowledgements = deque[bytes](), deque[Position]()
        self._session = 0
        self._meta: SnapshotMeta | None = None
        self._is_delivered = False
        self.succeeded: bool | None = None

    @property
    def is_stale(self) -> bool:
        """Whether the receiving process has ended."""
        return self.target.generation != self._generation

    def step(self) -> None:
        """Run the receiver's next step. Pairs that do not match their hash end the simulation."""
        if self.succeeded is not None or self.is_stale:
            return
        try:
            self._receive(self.target.snapshots.directory)
        except Malformed:  # another sender has taken over the receiver
            self.succeeded = False
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            self.succeeded = False
        except Corrupt as error:
            raise Violation(f"member {self._sender} sent a wrong snapshot: {error}") from error

    def _receive(self, directory: DataDirectory) -> None:
        if self.acceptance is None:
            index_min = directory.snapshot_index_min
            self._session, after = directory.incoming.begin(self._offer, index_min)
            self.acceptance = Acceptance(after, index_min)
        elif self.in_flight:
            block = decode(self.in_flight.popleft(), Block)
            directory.incoming.add(self._session, block)
            self.acknowledgements.append(block.position)
        elif self._meta is not None:
            if self._is_delivered and self.target.member.core.installing is not self._meta:
                self.succeeded = True
        elif self.transfer is not None and self.transfer.end_index is not None:
            self._meta = directory.incoming.finish(self._session)
            self.target.later(0, "snapshot received", partial(self._deliver, self._meta))

    def _deliver(self, meta: SnapshotMeta) -> None:
        """Offer the snapshot to Raft, even if the connection has ended."""
        self.target.receive(self._nonce, InstallSnapshot(self._sender, meta.id.term, meta))
        self._is_delivered = True
        if not self.is_stale and self.target.member.core.installing is not meta:
            self.target.snapshots.directory.incoming.discard()
