"""The assembly of a running member, shared by `faunadb serve` and `faunadb dev`.

`RunningMember` connects the Raft core and the applied state to the WAL, the snapshot manager and
the query workers. It also handles clean shutdown and fatal errors. `database.py` exposes the member
to the client API.

Note: every call that changes the member must go through the driver's `act` method, which runs one
event at a time.
"""

import asyncio
import contextlib
import math
import os
import sys
import time
import traceback
from collections.abc import Callable, Sequence
from functools import partial
from importlib.metadata import version

from faunadb.cache import CACHES, MEMO
from faunadb.disk import diverged_marker
from faunadb.disk.directory import DataDirectory
from faunadb.disk.lmdb_engine import LmdbEngine, is_failed_state_write
from faunadb.disk.recovery import Damage
from faunadb.disk.wal.writer_thread import WalThread
from faunadb.errors import Corrupt
from faunadb.failures import FAILURES, Boundary
from faunadb.fql.executor.pagination.cursors import KEY_BYTES
from faunadb.node.activity.totals import ShapeTotals
from faunadb.node.driver import MemberDriver
from faunadb.node.member import TICK_S, Member
from faunadb.node.overload.pacer import Pacer
from faunadb.node.pipeline import Pipeline
from faunadb.node.query.engine import QueryEngine
from faunadb.node.requests import Caller
from faunadb.node.state.applied import AppliedState
from faunadb.node.tenants.budget import MemoryBudget
from faunadb.node.wiring import create_member
from faunadb.node.workers.pool import WorkerPool
from faunadb.ports import Identity, Peers
from faunadb.raft.core import Core
from faunadb.raft.events import Role, Token
from faunadb.raft.state import CoreConfig, Restored
from faunadb.server.bootstrap import DirectoryOpener
from faunadb.server.monitoring.audit_log import AuditWriter
from faunadb.server.monitoring.stalled_queries import log_stall_soon
from faunadb.server.process.exit_codes import (
    IDENTITY_OR_CORRUPTION,
    IO_ERROR,
    VOLUME_FULL_HINT,
    fail,
)
from faunadb.server.process.log import Logger
from faunadb.server.process.memory import (
    LIMIT_BYTES_MIN,
    MIB,
    GrowthCollector,
    MemoryPlan,
    WorkClock,
    anonymous_bytes,
    configure_collector,
    current_plan,
)
from faunadb.server.process.system import SystemClock, SystemRandom
from faunadb.server.settings import MemberSettings
from faunadb.server.storage.checkpoint_thread import CheckpointThread
from faunadb.server.storage.log_retention import LogRetention, default_bytes_max
from faunadb.server.storage.manager import StorageManager, Transfer
from faunadb.server.storage.wal_reader import WalReaderThread
from faunadb.server.time_keeper import TimeKeeper, current_boot_id
from faunadb.store.catalog.index_survey import UnusableIndex
from faunadb.store.indexes.entries import OUTDATED
from faunadb.syscalls import cpu_time_s, trim_heap

TRANSFER_TIMEOUT_S = 1.0
POLL_S = 0.005
WARM_UP_INTERVAL_S = 1.0
# With less free space than this, an I/O error is attributed to a full disk. LMDB reports a partial
# write as a generic I/O error.
DISK_FULL_BYTES = 1024 * 1024


class RunningMember:
    """A member with its storage, threads and workers, but no listeners. Create it on the loop."""

    def __init__(
        self,
        settings: MemberSettings,
        opener: DirectoryOpener,
        opened: tuple[DataDirectory, Restored],
        peers: Peers,
        transfer: Transfer | None,
        *,
        memory: MemoryBudget,
        pipeline: Pipeline,
        pacer: Pacer,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self.files = opener.files
        self.peers = peers
        self.settings = settings
        (self.directory, restored) = opened
        self.findings = opener.findings
        identity = self.directory.identity
        plan = current_plan()
        self.memory_plan = plan
        clock = SystemClock()
        random = SystemRandom()
        logger = Logger(settings.log_format, settings.name, settings.log_level)
        self.logger = logger
        key = identity.cursor_key
        incarnation = incarnation_bytes(identity)
        assert len(key) == KEY_BYTES, "`DirectoryOpener.open` ensures a cursor key"
        self.engine = _create_engine(settings, key, incarnation, plan)
        self.workers = WorkerPool(
            worker_command(settings, incarnation),
            key,
            self._worker_state,
            clock,
            self._act,
            workers_max=plan.workers_count,
            ended=self._release_stale_readers,
            crashed=self._on_worker_crash,
            memory=memory,
            totals=self.engine.totals,
        )
        self.state = self._create_state(clock, random, memory)
        on_loop = self._loop.call_soon_threadsafe
        wal = self.directory.wal
        self.wal = WalThread(wal, on_loop, self._on_persisted, self.fatal, pipeline.replicate)
        self._stored_log = WalReaderThread(
            self.directory.log_reader(), on_loop, self._act, self.fatal
        )
        self._checkpoints = CheckpointThread(self.directory.checkpoints, self._act, self.fatal)
        core = Core(_core_config(settings), identity.member_id, identity.nonce, restored)
        self.snapshots = self._create_storage_manager(core, transfer, pacer)
        self._time_keeper = TimeKeeper(opener.files, current_boot_id(), clock, logger)
        member = create_member(
            identity=identity,
            core=core,
            state=self.state,
            engine=self.engine,
            workers=self.workers,
            log=self.wal,
            stored_log=self._stored_log,
            peers=peers,
            snapshots=self.snapshots,
            clock=clock,
            random=random,
            version=version("faunadb-kubernetes"),
            saved_time=self._time_keeper.load(),
            memory=memory,
            pacer=pacer,
        )
        _apply_settings(member, settings)
        self.retention = self._create_retention(core)
        self.snapshots.policy.retention = self.retention
        self._audit_writer = AuditWriter(logger.audit)
        member.password_approvals.budgets.on_locked = lambda attempt: logger.event(
            "credential_locked", database=attempt.database, credential=str(attempt.credential)
        )
        member.on_audited = self._audit_writer.committed
        evaluations = self.state.run_queue.evaluations
        columns = self.state.columns
        evaluations.memory_bytes = lambda: anonymous_bytes() - columns.size_bytes
        evaluations.release_memory = trim_heap
        evaluations.count_objects = sys.getallocatedblocks
        self._work_clock = WorkClock()
        stalls = evaluations.stalls
        stalls.cpu_s = self._work_clock.cpu_s
        stalls.on_stall = partial(log_stall_soon, logger, member.callers)
        check = GrowthCollector().check
        self.driver = MemberDriver(
            member, clock, self.fatal, time.thread_time, pipeline, check_memory=check
        )

    def _create_state(
        self, clock: SystemClock, random: SystemRandom, memory: MemoryBudget
    ) -> AppliedState:
        plan = self.memory_plan
        return AppliedState(
            self.directory.state,
            clock,
            random.bytes(16),
            change_cache_keys=self.settings.tuning.change_cache_keys,
            column_bytes_max=lambda: plan.column_bytes_max(memory.connections_count()),
            conflict_window_bytes=plan.conflict_window_bytes,
            is_disk_behind=self.directory.checkpoints.is_behind,
            on_hash_changes=self.directory.checkpoints.ranges.add,
        )

    def _create_storage_manager(
        self, core: Core, transfer: Transfer | None, pacer: Pacer
    ) -> StorageManager:
        return StorageManager(
            self.directory,
            self.files,
            self.wal,
            recent_log=core,
            pacer=pacer,
            transfer=transfer,
            swapped=self.state.reopen,
            act=self._act,
            on_fatal=self.fatal,
            log_memory_bytes=self.memory_plan.log_memory_bytes,
        )

    def _create_retention(self, core: Core) -> LogRetention:
        mib = self.settings.tuning.log_retention_mib
        bytes_max = default_bytes_max(self.files.total_bytes()) if mib is None else mib * MIB
        return LogRetention(self.directory, core.storage, time.monotonic, bytes_max=bytes_max)

    async def run(self) -> None:
        """Run the Raft ticker, the worker pool and the snapshot manager until cancelled."""
        FAILURES.on_fatal = self.fatal
        self.workers.cpu_time_s = cpu_time_s
        configure_collector()
        if (limit_bytes := self.memory_plan.limit_bytes) < LIMIT_BYTES_MIN:
            message = (
                f"the memory limit is {limit_bytes // MIB} MiB, so large requests can get this "
                f"member killed; raise it to at least {LIMIT_BYTES_MIN // MIB} MiB"
            )
            self.logger.event("memory_limit_too_low", level="warning", message=message)
        self.driver.member.leadership.on_unusable_index = self._log_unusable_index
        async with asyncio.TaskGroup() as group:
            self.driver.start()
            group.create_task(self.workers.run())
            group.create_task(self._keep_worker_ready())
            group.create_task(self.snapshots.run())
            group.create_task(self._checkpoints.run())
            group.create_task(self._keep_time())
            group.create_task(
                self.findings.track(self.driver, self.directory.log_damage.segments, self.logger)
            )
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                # The snapshot manager joins its thread, which may be waiting for the lock of an
                # open write transaction. Stopping the driver first ends that transaction.
                self.driver.stop()
                raise

    async def _keep_time(self) -> None:
        while True:
            await self._time_keeper.record(self.driver.member.cluster_clock.estimate())
            await self.driver.next_poll()

    async def _keep_worker_ready(self) -> None:
        """Keep a worker running on the leader, which evaluates all logins and schema changes."""
        while True:
            await asyncio.sleep(WARM_UP_INTERVAL_S)
            if self.driver.member.leadership.leader is not None:
                self.workers.warm_up()

    def _log_unusable_index(self, index: UnusableIndex) -> None:
        self.logger.event(
            "collation_mismatch" if index.is_outdated else "index_failed",
            level="error",
            database=index.database,
            collection=index.collection,
            index=index.name or "(unique constraint)",
            message=OUTDATED if index.is_outdated else index.failure,
        )

    async def transfer_leadership(self) -> None:
        """If this member leads other voters, transfer leadership and wait briefly for it."""
        member = self.driver.member
        if member.leadership.leader is None or len(member.core.configuration.value.voters) < 2:
            return
        self.driver.act(member.transfer_leadership)
        deadline = self._loop.time() + TRANSFER_TIMEOUT_S
        while member.core.role is Role.LEADER and self._loop.time() < deadline:  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)

    def on_snapshot_mismatch(self) -> None:
        """Raise the alert and verify the state, because a receiver has rejected its snapshot."""
        self.findings.pending = Damage("snapshot", time.time() - self.snapshots.scrubber.age_s)
        self.snapshots.scrubber.hurry()

    def database_of(self, caller: Caller) -> str | None:
        """Return the path of the caller's database, or None if this member does not know it."""
        found = self.driver.act(self.driver.member.callers.locate, caller)
        return None if found is None else found[0]

    def close(self) -> None:
        """Close the WAL and the data directory, and record a clean shutdown. Raises OSError."""
        self.driver.stop()
        self._work_clock.close()
        self._audit_writer.close()
        self._stored_log.close()
        self.wal.close()
        self._checkpoints.close()
        self.directory.close_cleanly()

    def fatal(self, error: BaseException) -> None:
        """Report `error` and exit immediately, because the process can no longer be trusted.

        If the state is corrupt or cannot be written, it is marked to be verified at the next start.
        """
        if not isinstance(error, Corrupt):
            sys.stderr.write("".join(traceback.format_exception(error)))
        code = IO_ERROR
        reason = type(error).__name__.lower()
        detail = str(error)
        if isinstance(error, Corrupt):
            code = IDENTITY_OR_CORRUPTION
            reason = error.reason
            detail = error.detail
            if error.reason == "state":
                self.directory.invalidate_state()
                detail += ". The next start verifies the state, and repairs it if necessary"
            elif error.reason == "diverged":
                self.directory.mark_diverged()
                detail += f". {diverged_marker.ADVICE}"
        elif isinstance(error, OSError) and self._free_bytes() < DISK_FULL_BYTES:
            detail += f". {VOLUME_FULL_HINT}"
        elif is_failed_state_write(error):
            self.directory.invalidate_state()
        with contextlib.suppress(SystemExit):
            fail(code, reason, detail)
        sys.stderr.flush()
        os._exit(code)

    def _free_bytes(self) -> float:
        try:
            return self.files.free_bytes()
        except OSError:
            return math.inf  # the disk has failed, so do not report it as full

    def _act(self, event: Callable[[], None]) -> None:
        self.driver.act(event)

    def _on_persisted(self, tokens: Sequence[Token]) -> None:
        written = [token for token in tokens if not token.is_restart]
        for token in tokens:
            if token.is_restart:
                self._act(self.snapshots.end_install)
        if written:  # The last write implies the earlier ones.
            self.driver.act(self.driver.member.persisted, written[-1])

    def _release_stale_readers(self) -> None:
        self.directory.engine.reader_check()

    def _on_worker_crash(self) -> None:
        message = "a query worker crashed; verifying the state in the background"
        self.logger.event("worker_crashed", level="warning", message=message)
        self.snapshots.scrubber.hurry()

    def _worker_state(self) -> tuple[str, int]:
        self.state.start_flush()  # A write that has waited for a worker then conflicts less often.
        engine = self.directory.engine
        assert isinstance(engine, LmdbEngine), "a worker opens the state's files itself"
        return engine.path, self.state.worker_number


def _core_config(settings: MemberSettings) -> CoreConfig:
    return CoreConfig(election_ticks=round(settings.tuning.election_timeout_ms / 1000 / TICK_S))


def _apply_settings(member: Member, settings: MemberSettings) -> None:
    member.leadership.is_background_paused = settings.tuning.pause_background_work
    member.leadership.audit_budget.kib_per_minute = settings.tuning.audit_kib_per_minute
    member.password_approvals.budgets.wrong_max = settings.tuning.wrong_passwords_max
    member.fencing.permit.standby_since_us = settings.standby_since_us


def _create_engine(
    settings: MemberSettings, key: bytes, incarnation: bytes, plan: MemoryPlan
) -> QueryEngine:
    """Return the member's query engine, and size the caches."""
    CACHES.bytes_max = plan.shares["caches"]
    MEMO.bytes_max = plan.cache_bytes_max
    return QueryEngine(
        key,
        incarnation,
        SystemRandom().bytes,
        partial(FAILURES.contain, Boundary.QUERY),
        programs_max=settings.tuning.query_cache_entries,
        cache_bytes_max=MEMO.bytes_max,
        typechecked=settings.typechecked,
        totals=ShapeTotals(time.monotonic, time.thread_time),
    )


def incarnation_bytes(identity: Identity) -> bytes:
    """Encode the incarnation number and salt."""
    return identity.incarnation.to_bytes(8, "big") + identity.incarnation_salt


def worker_command(settings: MemberSettings, incarnation: bytes) -> Sequence[str]:
    """Return the command line that starts a query worker for this process."""
    return (
        sys.executable,
        "-P",
        "-m",
        "faunadb",
        "worker",
        str(settings.data_dir),
        incarnation.hex(),
        str(os.getpid()),
        settings.log_format,
        settings.name,
        *(() if settings.typechecked else ("--no-typecheck",)),
    )
