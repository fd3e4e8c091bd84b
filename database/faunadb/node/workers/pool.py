"""A pool of worker processes for long queries, which would otherwise delay Raft heartbeats.

Each worker opens the member's LMDB file and runs one job at a time. Workers are spawned, not
forked, and exit with the member. A worker is started when more jobs wait than workers are idle or
starting, and it takes a job only once it has reported that it is ready. A job's deadline therefore
never affects a worker that is starting.

A job fails at its deadline. Its worker is killed then, unless the job has run for less time than
the worker needed to start. Without that grace period, a busy node could start workers forever, each
to be killed by a job that had spent almost all its time in the queue.

The same applies to a job that is cancelled. `scheduler.py` shares the workers between tenants.
A preempted job is asked to stop at its next read, so that the waiting job need not wait for a new
process. Its worker is killed if it does not stop in time, and at once for a limited caller.

A large result stays in its worker until the memory budget has room for it, for up to
`RESULT_WAIT_S`. The worker gets no other job until the result is delivered, so the member's copies
of it take the place of the worker's memory. A write with very many keys takes more than the budget
counts for it. Its worker, which has just held the same objects, gets no job until it is stored.

A worker that finds damage in the state stops the member, even if its job has already failed (safety
rule 18). A worker that crashes may have met a damaged page, but its query can also be the cause, so
the crash is only reported to `crashed`.

Workers have the member's scheduling priority, because logins and schema changes depend on them. To
protect the latency of short queries, one CPU is kept free of workers: when all CPUs are busy, the
kernel stops searching for a free one, and a waking task waits for another task's slice to end.

Workers are started with `subprocess` on a thread. Starting one from the event loop blocks the loop
while the member's page tables are copied: 15 ms for 150 MiB, against a tenth of that here.

Note: killing a worker is safe, because its effects count only once the leader accepts them.
However, its LMDB reader slot remains and prevents page reuse, so `ended` must free the slot. A
worker also exits with the thread that started it, so that thread must live as long as the pool.
"""

import asyncio
import contextlib
import secrets
import signal
import socket
import subprocess
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple

import msgspec

from faunadb.errors import Corrupt, DeadlineExceeded, FaunaError, Malformed, TooManyPending
from faunadb.failures import FAILURES, Boundary
from faunadb.fql.auth.password_state import PasswordAttempt
from faunadb.node.activity.totals import ShapeEntry, ShapeTotals
from faunadb.node.overload.backlog import Lane
from faunadb.node.overload.costs import COSTLY_S, Costs, lane_of_kind
from faunadb.node.requests import CANCELLED, Query
from faunadb.node.routing.error_codec import decode_refusal, encode_refusal
from faunadb.node.tenants.budget import SMALL_BYTES, WRITE_BYTES_MAX, MemoryBudget, Refusal
from faunadb.node.tenants.tenant import LIMITED, group_of
from faunadb.node.workers.jobs import (
    RESULT_BYTES_MAX,
    WORKER_FAILED,
    JobDone,
    JobTooSlow,
    WorkerDied,
    Workers,
)
from faunadb.node.workers.protocol import (
    INTERRUPT,
    JOB_BYTES_MAX,
    READY,
    RESULT_HEAD,
    Job,
    JobResult,
    Verdict,
    decode_result,
    encode_frame,
    join_result,
)
from faunadb.node.workers.scheduler import LONG_S, WAIT_S, Scheduled, WorkerScheduler
from faunadb.ports import Clock
from faunadb.store.writes.dead_ranges import DeadRanges
from faunadb.syscalls import allowed_cpus, restrict_cpus

START_TIMEOUT_S = 120.0  # a start needs about 0.4 s of CPU time
RESULT_WAIT_S = 2.0
RESULT_POLL_S = 0.01
RUN_TIME_MARGIN = 1.5  # An estimate is CPU time, and can come from a job that was stopped.
INTERRUPT_S_MAX = 0.3  # for a preempted job to stop, even if its process is throttled
READ_BYTES = 256 * 1024  # about as much of a result is buffered before it is admitted
_DAMAGE_MESSAGE = "The query read a damaged state file. Nothing was applied. Retry the query."
_WORKER_DIED_MESSAGE = (
    "The worker process exited while evaluating the query. The query may need too much memory. "
    "Retry, and process less data per query if it fails again."
)


def worker_cpus(cpus: set[int]) -> set[int]:
    """Return the CPUs for workers: all of `cpus` but the first, unless there is only one."""
    return cpus - {min(cpus)} if len(cpus) > 1 else cpus


class _Task(Scheduled, eq=False):
    query: Query
    ts: int
    term: int
    deadline_s: float
    done: JobDone
    is_pinned: bool
    known_dead: DeadRanges | None
    is_speculative: bool
    shape: ShapeEntry
    nonce: bytes
    timer: asyncio.TimerHandle | None = None  # fires at the deadline; None once `done` was called
    timeout: asyncio.Timeout | None = None  # ends the job while a worker runs it
    writer: asyncio.StreamWriter | None = None  # to that worker
    grace_s: float = 0.0  # the least time for which that worker runs it


class _Size(NamedTuple):
    """The encoded length of a result, and the further memory that decoding it takes."""

    length: int
    object_bytes: int


class WorkerPool(Workers):
    """Worker processes under asyncio. The owner must run `run` as a task."""

    def __init__(
        self,
        command: Sequence[str],
        cursor_key: bytes,
        job_context: Callable[[], tuple[str, int]],
        clock: Clock,
        act: Callable[[Callable[[], None]], None],
        *,
        workers_max: int,
        ended: Callable[[], object],
        crashed: Callable[[], None],
        memory: MemoryBudget,
        totals: ShapeTotals,
    ) -> None:
        """Create a pool that starts up to `workers_max` workers with `command`.

        `cursor_key` is sent over the worker's socket, because command lines are visible to other
        processes. `job_context` returns the state directory and the member's worker number. `act`
        runs a callback in the member's current batch. `ended` frees the resources of a worker that
        has exited. `crashed` is called as well if a signal other than SIGKILL ended it.
        """
        self._command = command
        self._job_context = job_context
        self._clock = clock
        self._act = act
        self._cursor_key = cursor_key
        self._on_worker_exit = ended
        self._on_worker_crash = crashed
        self._workers_max = workers_max
        self._memory = memory
        self._scheduler = WorkerScheduler[_Task](workers_max, self._expected_s)
        self.backlog = self._scheduler.backlog
        self.costs = Costs()
        self.workers_max = workers_max
        self.busy_s_total = 0.0
        self._tasks: dict[int, _Task] = {}  # those without an outcome, by the identity of the query
        self._preempted: set[_Task] = set()  # jobs whose workers are about to be stopped
        self.preemptions_total = 0
        self.cancellations_total = 0
        self.exhaustions_total = 0
        self._totals = totals  # counts each job, even if its worker is killed
        self.cpu_time_s: Callable[[int], float] = lambda _pid: 0.0
        self._workers_count = 0
        self._ready_pids: set[int] = set()
        self.busy_count = 0  # workers that run a job
        self._wants_spare = False
        self._changed = asyncio.Event()  # set when a condition of `_until` may have become true
        self._starter = ThreadPoolExecutor(1, "worker-starter")

    @property
    def waiting_count(self) -> int:
        return self.backlog.count

    def refusal(self, query: Query) -> TooManyPending | None:
        lane = self._lane(query, self._totals.find(query))
        return self._scheduler.refusal(lane, query, self._clock.monotonic_s())

    def is_available(self) -> bool:
        self.warm_up()
        now_s = self._clock.monotonic_s()
        long_count = sum(now_s - each.since_s >= LONG_S for each in self._scheduler.running)
        return len(self._ready_pids) > long_count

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
        now_s = self._clock.monotonic_s()
        remaining_s = deadline_s - now_s
        shape = self._totals.find(query)
        task = _Task(
            query,
            ts,
            term,
            deadline_s,
            done,
            is_pinned,
            known_dead,
            is_speculative,
            shape,
            secrets.token_bytes(16),
            tenant=query.tenant.path,
            since_s=now_s,
            age_s=max(0.0, query.timeout_ms / 1000 - remaining_s),
            lane=self._lane(query, shape),
        )
        task.timer = asyncio.get_running_loop().call_later(remaining_s, self._expire, task)
        if remaining_s > 0:
            self._tasks[id(query)] = task
            self._scheduler.add(task)
            self._changed.set()

    def cancel(self, query: Query) -> None:
        task = self._tasks.get(id(query))
        if task is not None and task.timer is not None:
            self.cancellations_total += 1
            self._interrupt(task, task.since_s + task.grace_s - self._clock.monotonic_s())
            self._scheduler.discard(task)
            self._deliver(task, DeadlineExceeded(CANCELLED))

    def warm_up(self) -> None:
        """Start a worker if there is none, so that the next job need not wait for a start."""
        if not self._workers_count:
            self._wants_spare = True
            self._changed.set()

    async def run(self) -> None:
        """Process jobs until cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._preempt_periodically())
                for share in range(1, self._workers_max + 1):
                    group.create_task(self._run_slot(share))
        finally:
            self._starter.shutdown()

    def _expire(self, task: _Task) -> None:
        self._scheduler.discard(task)
        self._deliver(task, self._deadline_error(task))

    def _deadline_error(self, task: _Task) -> DeadlineExceeded:
        """Return the error that says whether a job has spent its time running or waiting."""
        timeout_ms = task.query.timeout_ms
        running_ms = (self._clock.monotonic_s() - task.since_s) * 1000 if task.timeout else 0
        if running_ms > timeout_ms / 2:
            return JobTooSlow(
                f"The query did not finish within the {timeout_ms} ms that were left of its "
                "timeout. Nothing was applied. Process less data per query, or raise the query "
                "timeout."
            )
        if running_ms:
            event = f"had a worker process for only the last {running_ms:.0f} ms of"
        elif task.was_preempted:
            event = "gave up its worker process to another query, and did not get one again within"
        else:
            event = "did not get a worker process within"
        return DeadlineExceeded(
            f"The query's last attempt {event} the timeout of {timeout_ms} ms. Nothing was applied."
            " Retry later or raise the query timeout. `faunadb query list` shows the other queries."
        )

    def _lane(self, query: Query, shape: ShapeEntry) -> Lane:
        """Return the lane of a job. A query is costly unless it is known not to be."""
        lane = lane_of_kind(query)
        is_short = (self.costs.expected_s(query, shape) or COSTLY_S) < COSTLY_S
        return Lane.COSTLY if lane is Lane.CHEAP and not is_short else lane

    def _expected_s(self, task: _Task) -> float:
        """Return the estimate for a job, or the time of a running copy if that is longer."""
        now_s = self._clock.monotonic_s()
        alike = [each for each in self._scheduler.running if each.query.kind == task.query.kind]
        expected_s = self.costs.expected_s(task.query, task.shape) or 0.0
        return max(expected_s, now_s - alike[0].since_s) if alike else expected_s

    async def _preempt_periodically(self) -> None:
        while True:
            await self._until(lambda: self._scheduler.waiting_count)
            await asyncio.sleep(WAIT_S / 2)
            if (task := self._scheduler.preempt(self._clock.monotonic_s())) is not None:
                self.preemptions_total += 1
                self._preempted.add(task)
                self._ask_to_stop(task)
                continue  # `_end_job` follows, once it is known whether the worker is lost
            self._changed.set()  # a restraint may have ended

    def _ask_to_stop(self, task: _Task) -> None:
        if task.writer is None or task.writer.is_closing() or group_of(task.tenant) in LIMITED:
            self._interrupt(task, 0.0)
        else:
            task.writer.write(INTERRUPT)
            self._interrupt(task, INTERRUPT_S_MAX)

    @staticmethod
    def _interrupt(task: _Task, after_s: float) -> None:
        """Stop the worker that runs `task`, if there is one, unless it finishes in time."""
        if task.timeout is not None and not task.timeout.expired():
            task.timeout.reschedule(asyncio.get_running_loop().time() + after_s)

    def _next_task(self) -> _Task | None:
        return self._scheduler.next(self._clock.monotonic_s())

    async def _until(self, condition: Callable[[], object]) -> None:
        while not condition():
            self._changed.clear()
            await self._changed.wait()

    def _needs_worker(self) -> bool:
        free_count = self._workers_count - self.busy_count
        return self._wants_spare or self._scheduler.waiting_count > free_count

    async def _run_slot(self, share: int) -> None:
        """Run one worker process after another, whenever the pool needs one more."""
        while True:
            await self._until(self._needs_worker)
            self._wants_spare = False
            self._workers_count += 1
            try:
                await self._run_worker(share)
            except OSError as error:
                if task := self._next_task():  # failing a job for each attempt bounds the attempts
                    message = f"Cannot start a worker process: {error}. Retry later."
                    self._scheduler.discard(task)
                    self._deliver(task, TooManyPending(message))
            self._workers_count -= 1

    async def _run_worker(self, share: int) -> None:
        """Give jobs to a new worker until it is unusable. Raises OSError if it cannot start."""
        started_s = self._clock.monotonic_s()
        worker = await self._spawn()
        try:
            await _wait_until_ready(worker)
            self._ready_pids.add(worker.process.pid)
            self._scheduler.worker_ready()
            grace_s = self._clock.monotonic_s() - started_s
            while not worker.is_exhausted:
                was_idle = False
                while (task := self._next_task()) is None:
                    was_idle = True
                    await self._until(self._next_task)
                if was_idle and worker.process.poll() is not None:
                    return  # it was killed while idle, so the job waits for its replacement
                if self._refuse_if_late(task):
                    await asyncio.sleep(0)  # There can be thousands.
                    continue
                began_s = self._clock.monotonic_s()  # A preemption resets `task.since_s`.
                self._scheduler.start(task, began_s)
                self.busy_count += 1
                outcome = await self._run_job(worker, task, share, grace_s)
                self._wants_spare |= worker.is_exhausted and self._scheduler.worker_lost()
                self._end_job(task, outcome, self._clock.monotonic_s() - began_s)
                del task, outcome  # an idle worker must not keep a large query or result in memory
                while worker.is_lending_memory:
                    await asyncio.sleep(RESULT_POLL_S)
                    worker.is_lending_memory = self._memory.may_hold_oversized_write
                self.busy_count -= 1
        finally:
            self._ready_pids.discard(worker.process.pid)
            await self._stop_worker(worker)

    def _refuse_if_late(self, task: _Task) -> bool:
        """Refuse a waiting job that would probably not finish in time, and return whether so."""
        now_s = self._clock.monotonic_s()
        query = task.query
        expected_s = self.costs.expected_s(query, task.shape) or 0.0
        spare_s = task.deadline_s - now_s - RUN_TIME_MARGIN * expected_s
        if refusal := self.backlog.late_refusal(task.lane, query, now_s - task.since_s, spare_s):
            self._scheduler.discard(task)
            self._deliver(task, refusal)
        return refusal is not None

    def _end_job(self, task: _Task, outcome: JobResult | FaunaError, run_s: float) -> None:
        """Report the outcome of a job, or queue the job again if it was preempted."""
        task.timeout = None
        task.writer = None
        self._scheduler.finish(task, self._clock.monotonic_s())
        self.busy_s_total += run_s
        was_interrupted = task in self._preempted and isinstance(outcome, DeadlineExceeded)
        self._preempted.discard(task)
        if was_interrupted and task.timer is not None:
            self._scheduler.add(task)
        else:
            self._deliver(task, outcome)
        self._changed.set()

    async def _spawn(self) -> _Worker:
        parent_end, child_end = socket.socketpair()
        try:
            with child_end:
                process = await self._on_thread(partial(self._start, child_end))
            reader, writer = await asyncio.open_unix_connection(sock=parent_end, limit=READ_BYTES)
        except BaseException:
            parent_end.close()  # if the worker did start, it reads EOF and exits
            raise
        writer.write(self._cursor_key)
        with contextlib.suppress(OSError):  # the worker may have exited, or this may be denied
            restrict_cpus(process.pid, worker_cpus(allowed_cpus()))
        return _Worker(process, reader, writer)

    def _start(self, pipe: socket.socket) -> subprocess.Popen[bytes]:
        end = pipe.fileno()
        # The command is this program. In a process group of its own, it does not receive Ctrl-C.
        return subprocess.Popen(self._command, stdin=end, stdout=end, process_group=0)  # noqa: S603

    async def _stop_worker(self, worker: _Worker) -> None:
        worker.writer.close()
        worker.process.kill()
        await asyncio.shield(self._on_thread(worker.process.wait))  # reaped even if cancelled
        self._on_worker_exit()
        if worker.process.returncode < 0 and worker.process.returncode != -signal.SIGKILL:
            self._on_worker_crash()

    def _on_thread[T](self, work: Callable[[], T]) -> asyncio.Future[T]:
        return asyncio.get_running_loop().run_in_executor(self._starter, work)

    async def _run_job(
        self, worker: _Worker, task: _Task, share: int, grace_s: float
    ) -> JobResult | FaunaError:
        """Run a task until its deadline, but for at least `grace_s`, and return its outcome."""
        remaining_s = task.deadline_s - self._clock.monotonic_s()
        query = msgspec.structs.replace(task.query, timeout_ms=max(1, int(remaining_s * 1000)))
        job = Job(
            query,
            task.ts,
            task.term,
            *self._job_context(),
            share,
            task.is_pinned,
            task.known_dead,
            task.is_speculative,
            task.nonce,
        )
        cpu_s = self.cpu_time_s(worker.process.pid)
        keys = 0
        self._totals.begin_job(query)
        task.writer = worker.writer
        worker.is_exhausted = True  # not reusable unless it responds
        task.timeout = asyncio.timeout(max(remaining_s, grace_s))
        task.grace_s = grace_s
        try:
            async with task.timeout:
                worker.writer.write(encode_frame(job))
                done = await self._receive(worker, task)
                while isinstance(done, JobResult) and done.attempt is not None:
                    worker.writer.write(encode_frame(await self._verdict(done.attempt)))
                    done = await self._receive(worker, task)
                if isinstance(done, FaunaError):
                    return done
                keys = done.keys_read
                FAILURES.totals[Boundary.QUERY] += done.failures
                if done.damage:
                    return self._report_damage(job, done.damage)
                outcome = decode_refusal(done.refusal) if done.response is None else done
                worker.is_exhausted = done.is_exhausted
                self.exhaustions_total += done.is_exhausted
                return outcome
        except TimeoutError:
            return self._deadline_error(task)
        except asyncio.IncompleteReadError, OSError, Malformed:
            message = _WORKER_DIED_MESSAGE
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.QUERY, error)
            message = WORKER_FAILED
        finally:
            with contextlib.suppress(OSError):  # the worker may have exited
                cpu_s = self.cpu_time_s(worker.process.pid) - cpu_s
                self._totals.add_job(query, cpu_s, keys)
                self.costs.record(query, task.shape, cpu_s, is_complete=not worker.is_exhausted)
        return WorkerDied(message)

    async def _receive(self, worker: _Worker, task: _Task) -> JobResult | FaunaError:
        """Return the worker's next frame, or the error if there is no memory for it."""
        size = _Size(*RESULT_HEAD.unpack(await worker.reader.readexactly(RESULT_HEAD.size)))
        if size.length > JOB_BYTES_MAX:
            return WorkerDied(_WORKER_DIED_MESSAGE)
        if (refusal := await self._wait_for_memory(task, size)) is not None:
            await _discard(worker.reader, size.length)
            worker.is_exhausted = False  # an exhausted worker's result is small
            return self._memory.refuse(refusal)
        result = await self._read_result(worker, task, size)
        worker.is_lending_memory = bool(task.term) and sum(size) > WRITE_BYTES_MAX
        return result

    async def _verdict(self, attempt: PasswordAttempt) -> Verdict:
        refusals = asyncio.Queue[FaunaError | None]()  # Unlike a future, it outlasts a timeout.
        self._act(partial(self.ask_leader, attempt, refusals.put_nowait))
        refusal = await refusals.get()
        return Verdict(b"" if refusal is None else encode_refusal(refusal))

    async def _wait_for_memory(self, task: _Task, size: _Size) -> Refusal | None:
        """Wait until a result fits. Return the refusal if that takes too long."""
        memory = self._memory
        until_s = self._clock.monotonic_s() + RESULT_WAIT_S
        client_bytes, backlog_bytes = _result_bytes(task, size)
        while size.length > SMALL_BYTES:
            if not memory.fits_result(task.tenant, client_bytes):
                refusal = Refusal.RESULT
            elif backlog_bytes and not memory.fits_write(task.tenant, backlog_bytes):
                refusal = Refusal.WRITE
            else:
                break
            if self._clock.monotonic_s() >= until_s:
                return refusal
            await asyncio.sleep(RESULT_POLL_S)
        return None

    async def _read_result(self, worker: _Worker, task: _Task, size: _Size) -> JobResult:
        """Read and decode a result, and count it against the budget meanwhile."""
        client_bytes, backlog_bytes = _result_bytes(task, size)
        self._memory.clients.take(task.tenant, client_bytes)
        self._memory.backlog.take(task.tenant, backlog_bytes)
        try:
            body = await worker.reader.readexactly(size.length)
            await _yield_after_copy(size.length)
            split = decode_result(body)
            del body
            await _yield_after_copy(size.length)
            return await _decode_in_steps(split)
        finally:
            self._memory.clients.release(task.tenant, client_bytes)
            self._memory.backlog.release(task.tenant, backlog_bytes)

    def _report_damage(self, job: Job, detail: str) -> FaunaError:
        """Stop the member, unless it no longer uses the state that `job` has read."""

        def stop() -> None:
            raise Corrupt("state", detail)

        if job.state == self._job_context()[0]:
            self._act(stop)
        return TooManyPending(_DAMAGE_MESSAGE)

    def _deliver(self, task: _Task, outcome: JobResult | FaunaError) -> None:
        """Report the outcome of a task, unless it already has one."""
        if task.timer is not None:
            task.timer.cancel()
            task.timer = None
            self._tasks.pop(id(task.query), None)
            self._act(lambda: task.done(outcome))


class _Worker(msgspec.Struct):
    process: subprocess.Popen[bytes]
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    is_exhausted: bool = False  # must not be given another job
    is_lending_memory: bool = False  # to its last result, so it must stay idle


def _result_bytes(task: _Task, size: _Size) -> tuple[int, int]:
    """Return what a result counts in the budget's `clients` and `backlog`.

    Any part of a write's result can be its response or its log entry. The counts are limited so
    that every result fits when it is alone.
    """
    if not task.term:
        return min(size.length, RESULT_BYTES_MAX), 0
    return min(size.length, WRITE_BYTES_MAX), min(sum(size), WRITE_BYTES_MAX)


async def _discard(reader: asyncio.StreamReader, length: int) -> None:
    for start in range(0, length, READ_BYTES):
        await reader.readexactly(min(READ_BYTES, length - start))


async def _yield_after_copy(length: int) -> None:
    """Let the member send its heartbeats after a large result was copied (safety rule 29).

    Reading, decoding and delivering a result each copy it, and a copy of the largest result takes
    about 45 ms of CPU time.
    """
    if length > READ_BYTES:
        await asyncio.sleep(0)  # Timers and sockets deliver their events, which schedule a flush.
        await asyncio.sleep(0)  # The flush sends the messages.


async def _decode_in_steps(split: JobResult) -> JobResult:
    """Decode the parts of a result, and let the event loop run between them. Raises `Malformed`."""
    steps = join_result(split)
    try:
        while True:
            next(steps)
            await asyncio.sleep(0)
    except StopIteration as end:
        result: JobResult = end.value
        return result


async def _wait_until_ready(worker: _Worker) -> None:
    """Wait for the worker's first message. Raises OSError if it exits or hangs instead."""
    try:
        async with asyncio.timeout(START_TIMEOUT_S):
            message = await worker.reader.read(len(READY))
    except TimeoutError:
        raise OSError(f"it was not ready after {START_TIMEOUT_S:.0f} s") from None
    if message != READY:
        raise OSError("it failed during startup; see the member's log")
