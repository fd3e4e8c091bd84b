"""The simulator's driver for the shipped `SnapshotPolicy`.

The policy makes every decision. This module plays the part of the server's `SnapshotManager` in
virtual time: it queues the blocking steps on a simulated snapshot thread, where they run one at a
time, and it carries transfers over the simulated network with the product's own reader and
receiver. A partition or a crash of either process ends a transfer.

Note: however a transfer ends, the `done` callback of its request is called exactly once, unless the
sending process itself has ended.
"""

import errno
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple, Protocol

from faunadb.disk.directory import BuiltState, DataDirectory
from faunadb.disk.snapshot_transfer import ChunkReader, Receiver
from faunadb.disk.snapshots import Snapshot
from faunadb.disk.stream.sender import SenderLimits
from faunadb.errors import Corrupt, Malformed
from faunadb.node.cluster.snapshot_scheduler import SnapshotStage
from faunadb.ports import Files, SpaceVerdict, WriteCost
from faunadb.raft.core import StorageView
from faunadb.raft.entries import Index, MemberId, SnapshotMeta, Term
from faunadb.raft.events import SendSnapshot, Token
from faunadb.raft.messages import InstallSnapshot, Message
from faunadb.server.storage.compactor import Pause, Step
from faunadb.server.storage.log_retention import LogRetention
from faunadb.server.storage.snapshot_policy import SENDS_QUEUED_MAX, SnapshotPolicy
from faunadb.store.keyspace.ports import KeyValue
from faunadb_sim.log import Later, SimLog
from faunadb_sim.network import Network
from faunadb_sim.options import Options
from faunadb_sim.scheduler import US_PER_MS, US_PER_S, Scheduler, SimRandom

DUE_BYTES = 10_000  # log that makes a snapshot due: a few seconds of the simulated workload
NEVER_DUE_BYTES = 2**60
# Small blocks, so that many writes arrive during a transfer.
SENDER_LIMITS = SenderLimits(pairs_bytes=3_000, block_bytes=9_000, backlog_bytes=20_000)


class Target(Protocol):
    """The process that receives a snapshot."""

    @property
    def id(self) -> MemberId: ...

    @property
    def generation(self) -> int: ...

    @property
    def receiver(self) -> Receiver: ...

    def receive(self, nonce: bytes, message: Message) -> None: ...

    def later(self, delay_us: int, label: str, event: Callable[[], None]) -> None: ...


class SimSnapshots:
    """Implements `SnapshotService` for one process lifetime."""

    def __init__(
        self,
        scheduler: Scheduler,
        options: Options,
        network: Network,
        *,
        directory: DataDirectory,
        files: Files,
        log: SimLog,
        own: MemberId,
        target: Callable[[MemberId], Target | None],
        later: Later,
        act: Callable[[Callable[[], None]], None],
        swapped: Callable[[KeyValue], None],
    ) -> None:
        self._scheduler, self._network = scheduler, network
        self._directory, self._files = directory, files
        self._own, self._target, self._later = own, target, later
        self._act, self._swapped = act, swapped
        self._policy = SnapshotPolicy(
            directory,
            files,
            log,
            now_s=lambda: scheduler.now_us / US_PER_S,
            random_bytes=SimRandom(scheduler).bytes,
            entries_kept=options.log_entries_kept,
            log_bytes_min=DUE_BYTES if options.snapshots else NEVER_DUE_BYTES,
            sender_limits=SENDER_LIMITS,
        )
        self._retention_bytes = 1000 * options.log_entries_kept
        self._thread = _SnapshotThread(later)
        self._has_planned_work = False
        self._sends: deque[tuple[SendSnapshot, Callable[[bool], None]]] = deque()
        self._is_sending = False
        self._is_take_wanted = False  # a send is waiting for a compaction to give way

    def retain_log(self, raft: StorageView, now_s: Callable[[], float]) -> None:
        """Keep log for other members, but so little that some still need a snapshot."""
        self._policy.retention = LogRetention(
            self._directory, raft, now_s, bytes_max=self._retention_bytes
        )

    # ------------------------------------------------------------ SnapshotService

    def send(self, request: SendSnapshot, done: Callable[[bool], None]) -> None:
        if len(self._sends) >= SENDS_QUEUED_MAX:
            done(False)  # noqa: FBT003 - the callback takes a positional flag
            return
        self._sends.append((request, done))
        if not self._is_sending:
            self._is_sending = True
            self._later(US_PER_MS, "snapshot send", self._send_next)

    def install(self, meta: SnapshotMeta, done: Callable[[], None]) -> None:
        self._policy.begin_install(meta, done)

    @property
    def stage(self) -> SnapshotStage:
        return self._policy.stage

    def tick(self, applied: Index, *, may_start: bool) -> Index:
        result = self._policy.tick(applied, may_start=may_start)
        if result.has_work and not self._has_planned_work:
            self._has_planned_work = True
            plan = self._policy.plan_work()
            if plan.drop_older:
                self._thread.submit("snapshot drop", 0, self._policy.drop_older)
            if plan.take:
                self._submit_take()
            if plan.compact:
                steps = self._policy.compact(lambda: self._is_take_wanted)
                self._thread.submit("compaction", 0, partial(self._compact, steps))
            else:
                self._thread.submit("snapshot work done", 0, self._end_planned_work)
        return result.evict_through

    def may_write(self, *, only_deletes: bool) -> bool:
        return self._policy.may_write(only_deletes=only_deletes)

    def has_room(self, cost: WriteCost) -> bool:
        return self._policy.has_room(cost)

    def check(self, cost: WriteCost, *, only_deletes: bool) -> SpaceVerdict:
        verdict = self._policy.check(cost, only_deletes=only_deletes)
        self._scheduler.coverage["write waited for space"] += verdict is SpaceVerdict.WAIT
        self._scheduler.coverage["write refused for space"] += verdict is SpaceVerdict.REFUSED
        return verdict

    # ------------------------------------------------------------ compacting

    def request_compaction(self) -> None:
        """Queue a compaction, as `faunadb compact` does."""
        self._policy.compactor.request()

    def _compact(self, steps: Iterator[Step]) -> None:
        """Run the next step of a compaction, and schedule the one after it."""
        step, resume = next(steps, None), partial(self._compact, steps)
        delay_us = self._scheduler.uniform_us(0, 10 * US_PER_MS)
        if step is None:
            self._end_planned_work()
            return
        if step is Pause.SWITCHED:
            self._scheduler.record(f"m{self._own} compacted its state")
            self._scheduler.coverage["state compacted"] += 1
            self._remove_old_state()
        elif step is not Pause.YIELD:
            step()  # at once, so that a shutdown finds no open transaction; its time passes below
        self._thread.submit("compaction step", delay_us, resume)

    def _remove_old_state(self) -> None:
        remove = partial(self._thread.submit, "old state", US_PER_MS, self._policy.remove_old)
        self._directory.checkpoints.request(remove)

    # ------------------------------------------------------------ taking

    def _end_planned_work(self) -> None:
        self._has_planned_work = False

    def _submit_take(self) -> None:
        duration_us = self._scheduler.uniform_us(0, 300 * US_PER_MS)
        self._thread.submit(
            "snapshot take", duration_us, self._finish_take, begin=self._policy.begin_take
        )

    def _finish_take(self) -> None:
        result = self._policy.finish_take()
        if result is None:
            return
        snapshot = result.snapshot
        self._scheduler.coverage["snapshot taken"] += snapshot is not None
        self._scheduler.record(f"m{self._own} took {snapshot.path if snapshot else 'nothing'}")
        for message in result.corrupt:
            self._scheduler.record(f"m{self._own} {message}")

    # ------------------------------------------------------------ installing

    def restart_recorded(self, token: Token) -> None:
        """Continue an install after the WAL has persisted its restart record."""

        def build() -> None:
            built = self._policy.build_state(token)
            self._later(
                self._scheduler.uniform_us(0, 20 * US_PER_MS), "snapshot swap", partial(swap, built)
            )

        def swap(built: BuiltState) -> None:
            self._scheduler.record(f"m{self._own} installs a snapshot")
            self._act(partial(self._policy.swap_state, token, built, self._swapped))
            self._policy.end_install(token)
            self._remove_old_state()

        self._thread.submit("snapshot build", self._scheduler.uniform_us(0, 100 * US_PER_MS), build)

    # ------------------------------------------------------------ sending

    def _send_next(self) -> None:
        is_compacting = self._policy.compactor.is_running
        self._is_take_wanted = is_compacting and self._policy.find(self._sends[0][0]) is None
        if self._is_take_wanted:
            self._later(5 * US_PER_MS, "snapshot send", self._send_next)
            return
        request, done = self._sends.popleft()
        if self._policy.find(request) is None:
            self._submit_take()
            self._thread.submit("snapshot find", 0, partial(self._begin_transfer, request, done))
        else:
            self._begin_transfer(request, done)

    def _begin_transfer(self, request: SendSnapshot, done: Callable[[bool], None]) -> None:
        snapshot, target = self._policy.find(request), self._target(request.to)
        if snapshot is None or target is None or not self._connected(request.to):
            self._finished(done, ok=False)
            return
        self._policy.begin_send(request.to, snapshot)
        source = ChunkReader(self._files, snapshot)
        transfer = _Transfer(self._own, self._directory.identity.nonce, snapshot, source, target)
        self._advance_transfer(transfer, done)

    def _advance_transfer(self, transfer: "_Transfer", done: Callable[[bool], None]) -> None:
        """Schedule the next step of a transfer, or end it if it is finished or interrupted."""
        target = transfer.target
        if transfer.succeeded is not None or not self._connected(target.id) or transfer.is_stale:
            transfer.source.close()
            self._policy.end_send()
            if transfer.is_source_corrupt:
                self._directory.snapshots.discard(transfer.snapshot)
            self._finished(done, ok=transfer.succeeded is True)
            return
        target.later(self._scheduler.uniform_us(200, 3_000), "snapshot step", transfer.step)
        self._later(5 * US_PER_MS, "snapshot next", lambda: self._advance_transfer(transfer, done))

    def _connected(self, to: MemberId) -> bool:
        return self._network.reaches(self._own, to) and self._network.reaches(to, self._own)

    def _finished(self, done: Callable[[bool], None], *, ok: bool) -> None:
        self._scheduler.record(f"m{self._own} sent a snapshot: {ok}")
        self._act(lambda: done(ok))
        self._is_sending = bool(self._sends)
        if self._sends:
            self._later(US_PER_MS, "snapshot send", self._send_next)


class _Job(NamedTuple):
    label: str
    duration_us: int
    finish: Callable[[], None]
    begin: Callable[[], bool]


class _SnapshotThread:
    """The snapshot thread in virtual time: runs blocking steps one at a time, in order."""

    def __init__(self, later: Later) -> None:
        self._later = later
        self._jobs = deque[_Job]()
        self._is_busy = False

    def submit(
        self,
        label: str,
        duration_us: int,
        finish: Callable[[], None],
        *,
        begin: Callable[[], bool] = lambda: True,
    ) -> None:
        """Queue a step that calls `begin` when it starts and `finish` after `duration_us`.

        The step is skipped if `begin` returns False.
        """
        self._jobs.append(_Job(label, duration_us, finish, begin))
        self._start_next()

    def _start_next(self) -> None:
        while self._jobs and not self._is_busy:
            job = self._jobs.popleft()
            if job.begin():
                self._is_busy = True
                self._later(job.duration_us, job.label, partial(self._finish, job))

    def _finish(self, job: _Job) -> None:
        job.finish()
        self._is_busy = False
        self._start_next()


class _Transfer:
    """A snapshot transfer in progress. `succeeded` is None until the receiver has decided."""

    def __init__(
        self,
        sender: MemberId,
        nonce: bytes,
        snapshot: Snapshot,
        source: ChunkReader,
        target: Target,
    ) -> None:
        self.snapshot, self.source, self.target = snapshot, source, target
        self.is_source_corrupt = False
        self._sender, self._nonce, self._generation = sender, nonce, target.generation
        self._offset: int | None = None
        self.succeeded: bool | None = None

    @property
    def is_stale(self) -> bool:
        """Whether the receiving process has ended."""
        return self.target.generation != self._generation

    def step(self) -> None:
        """Deliver the next message. It fails if another sender has taken over the receiver."""
        if self.succeeded is not None or self.is_stale:
            return
        try:
            self._deliver_next()
        except (Malformed, Corrupt):
            self.succeeded = False
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            self.succeeded = False

    def _deliver_next(self) -> None:
        receiver, source = self.target.receiver, self.source
        if self._offset is None:
            self._offset = receiver.begin(source.manifest_block, source.digest)
        elif self._offset < source.data_bytes:
            self._offset = receiver.add(self._offset, self._chunk(self._offset))
        else:
            meta = receiver.finish().meta
            self.succeeded = True
            message = InstallSnapshot(self._sender, Term(meta.id.term), meta)
            self.target.receive(self._nonce, message)

    def _chunk(self, offset: int) -> bytes:
        try:
            return self.source.chunk(offset)
        except Corrupt:
            self.is_source_corrupt = True
            raise
