"""A pool of worker processes for long queries, which would otherwise delay Raft heartbeats.

Each worker opens the member's LMDB file and runs one job at a time. It is killed when the job's
deadline passes or it reaches its memory limit. Workers are spawned, not forked, and exit with the
member.

Scheduling:

- Workers run under `SCHED_IDLE`, so any other task preempts them immediately. With only a nice
  value, EEVDF lets a worker finish its 3 ms slice, twice per fdatasync. With four busy workers, an
  fdatasync measured 0.2 ms under `SCHED_IDLE` and 5.9 ms without it.
- If a worker gets almost no CPU for a second, its job restarts at normal priority, which all jobs
  then use for a minute. This takes a new process, because an unprivileged one cannot leave
  `SCHED_IDLE`.
- One CPU is kept free of workers. When all CPUs are busy, the kernel stops searching for a free
  one, and a waking task waits for another task's slice to end.

Workers are started with `subprocess` on a thread. Starting one from the event loop blocks the loop
while the member's page tables are copied: 15 ms for 150 MiB, against a tenth of that here.

Note: killing a worker is safe, because its effects count only once the leader accepts them.
However, its LMDB reader slot remains and prevents page reuse, so `ended` must free the slot. A
worker also exits with the thread that started it, so that thread must live as long as the pool.
"""

import asyncio
import contextlib
import math
import os
import socket
import subprocess
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import TypeVar

import msgspec

from faunadb.errors import DeadlineExceeded, FaunaError, Malformed, TooManyPending
from faunadb.model.codec import QueryResponse
from faunadb.node.leader import Evaluated
from faunadb.node.query.request import Query
from faunadb.node.query.responses import fill_txn_time
from faunadb.node.routing.error_codec import decode_refusal
from faunadb.node.workers.protocol import (
    JOB_BYTES_MAX,
    LENGTH,
    Job,
    JobResult,
    decode_result,
    encode_frame,
)
from faunadb.ports import Clock

WORKERS_COUNT = 2
JOBS_WAITING_MAX = 512
STARVATION_CHECK_S = 1.0
# A worker with less than this fraction of a CPU is starved. Even six workers of three members on
# one CPU get three times as much.
CPU_SHARE_MIN = 0.05
NORMAL_PRIORITY_S = 60.0
T = TypeVar("T")
_DEADLINE_MESSAGE = "The query did not finish before its deadline. Nothing was applied."
_WORKER_DIED_MESSAGE = (
    "The worker process exited while evaluating the query. The query may need too much memory."
)


def worker_cpus(cpus: set[int]) -> set[int]:
    """Return the CPUs that workers may use: all of `cpus` but the first, unless there is only
    one.
    """
    return cpus - {min(cpus)} if len(cpus) > 1 else cpus


class _Task(msgspec.Struct):
    query: Query
    ts: int
    term: int
    deadline_s: float
    done: Callable[[JobResult | FaunaError], None]


class WorkerPool:
    """The asyncio implementation of `tip.Workers`. The owner must run `run` as a task."""

    def __init__(
        self,
        command: Sequence[str],
        cursor_key: bytes,
        job_context: Callable[[], tuple[str, int]],
        clock: Clock,
        act: Callable[[Callable[[], None]], None],
        *,
        ended: Callable[[], object],
    ) -> None:
        """Create a pool that starts its workers with `command`.

        `cursor_key` is sent over the worker's socket, because command lines are visible to other
        processes. `job_context` returns the state directory and the member's worker number. `act`
        runs a callback in the member's current batch. `ended` frees the resources of a worker that
        has exited.
        """
        self._command, self._job_context, self._clock, self._act = command, job_context, clock, act
        self._cursor_key, self._on_worker_exit = cursor_key, ended
        self._waiting: asyncio.Queue[_Task] = asyncio.Queue(JOBS_WAITING_MAX)
        self._contended_until_s = 0.0
        self._starter = ThreadPoolExecutor(1, "worker-starter")

    def write(
        self,
        query: Query,
        ts: int,
        term: int,
        deadline_s: float,
        done: Callable[[Evaluated | FaunaError], None],
    ) -> None:
        def on_result(outcome: JobResult | FaunaError) -> None:
            if isinstance(outcome, FaunaError):
                done(outcome)
            else:
                assert outcome.response is not None
                assert outcome.effects is not None
                done(Evaluated(outcome.response, outcome.effects))

        self._enqueue(query, ts, term, deadline_s, on_result)

    def read(
        self,
        query: Query,
        ts: int,
        deadline_s: float,
        done: Callable[[QueryResponse | FaunaError], None],
    ) -> None:
        def on_result(outcome: JobResult | FaunaError) -> None:
            if isinstance(outcome, FaunaError):
                done(outcome)
            else:
                assert outcome.response is not None
                done(fill_txn_time(outcome.response, ts))

        self._enqueue(query, ts, 0, deadline_s, on_result)

    async def run(self) -> None:
        """Process jobs until cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                for share in range(1, WORKERS_COUNT + 1):
                    group.create_task(self._serve(share))
        finally:
            self._starter.shutdown()

    def _enqueue(
        self,
        query: Query,
        ts: int,
        term: int,
        deadline_s: float,
        done: Callable[[JobResult | FaunaError], None],
    ) -> None:
        task = _Task(query, ts, term, deadline_s, done)
        try:
            self._waiting.put_nowait(task)
        except asyncio.QueueFull:
            message = f"{JOBS_WAITING_MAX} long queries are waiting for a worker. Retry later."
            done(TooManyPending(message, retry_after_s=1))

    async def _serve(self, share: int) -> None:
        """Run jobs on one worker process, replacing the process whenever necessary."""
        worker: _Worker | None = None
        task: _Task | None = None
        try:
            while True:
                task = task or await self._waiting.get()
                if worker is not None and self._needs_replacement(worker):
                    await self._stop_worker(worker)
                    worker = None
                outcome: JobResult | FaunaError | None = DeadlineExceeded(_DEADLINE_MESSAGE)
                if self._clock.monotonic_s() < task.deadline_s:
                    try:
                        worker = worker or await self._spawn()
                    except OSError as error:
                        outcome = TooManyPending(f"Cannot start a worker process: {error}")
                    else:
                        outcome = await self._run_job(worker, task, share)
                        if worker.is_exhausted:
                            await self._stop_worker(worker)
                            worker = None
                if outcome is not None:
                    self._deliver(task, outcome)
                    task = None
        finally:
            if worker is not None:
                await self._stop_worker(worker)

    def _is_cpu_contended(self) -> bool:
        return self._clock.monotonic_s() < self._contended_until_s

    def _needs_replacement(self, worker: "_Worker") -> bool:
        """Return whether the worker has exited, or has normal priority and no longer needs it."""
        return worker.process.poll() is not None or not (
            worker.has_idle_priority or self._is_cpu_contended()
        )

    async def _spawn(self) -> "_Worker":
        parent_end, child_end = socket.socketpair()
        try:
            with child_end:
                process = await self._on_thread(partial(self._start, child_end))
            reader, writer = await asyncio.open_unix_connection(
                sock=parent_end, limit=JOB_BYTES_MAX
            )
        except BaseException:
            parent_end.close()  # if the worker did start, it reads EOF and exits
            raise
        writer.write(self._cursor_key)
        has_idle_priority = not self._is_cpu_contended()
        with contextlib.suppress(OSError):  # the worker may have exited, or this may be denied
            os.sched_setaffinity(process.pid, worker_cpus(os.sched_getaffinity(0)))
            if has_idle_priority:
                os.sched_setscheduler(process.pid, os.SCHED_IDLE, os.sched_param(0))
        return _Worker(process, reader, writer, has_idle_priority)

    def _start(self, pipe: socket.socket) -> subprocess.Popen[bytes]:
        end = pipe.fileno()
        # the command is this program
        return subprocess.Popen(self._command, stdin=end, stdout=end)  # noqa: S603

    async def _stop_worker(self, worker: "_Worker") -> None:
        worker.writer.close()
        worker.process.kill()
        await self._on_thread(worker.process.wait)
        self._on_worker_exit()

    def _on_thread(self, work: Callable[[], T]) -> "asyncio.Future[T]":
        return asyncio.get_running_loop().run_in_executor(self._starter, work)

    async def _run_job(
        self, worker: "_Worker", task: _Task, share: int
    ) -> JobResult | FaunaError | None:
        """Run a task and return its outcome, or None if it must restart at normal priority."""
        reader, writer = worker.reader, worker.writer
        remaining_ms = max(1, int((task.deadline_s - self._clock.monotonic_s()) * 1000))
        query = msgspec.structs.replace(task.query, timeout_ms=remaining_ms)
        job = Job(query, task.ts, task.term, *self._job_context(), share)
        worker.is_exhausted = True  # not reusable unless it responds
        try:
            async with asyncio.timeout(task.deadline_s - self._clock.monotonic_s()):
                # Do not wait for the write to drain: a starved worker would not read it.
                writer.write(encode_frame(job))
                header = await _read_header(reader, worker)
                if header is None:
                    self._contended_until_s = self._clock.monotonic_s() + NORMAL_PRIORITY_S
                    return None
                (length,) = LENGTH.unpack(header)
                if length > JOB_BYTES_MAX:
                    return TooManyPending(_WORKER_DIED_MESSAGE)
                done = decode_result(await reader.readexactly(length))
                outcome = decode_refusal(done.refusal) if done.response is None else done
                worker.is_exhausted = done.is_exhausted
                return outcome
        except TimeoutError:
            return DeadlineExceeded(_DEADLINE_MESSAGE)
        except (asyncio.IncompleteReadError, OSError, Malformed):
            return TooManyPending(_WORKER_DIED_MESSAGE)

    def _deliver(self, task: _Task, outcome: JobResult | FaunaError) -> None:
        self._act(lambda: task.done(outcome))


class _Worker(msgspec.Struct):
    process: subprocess.Popen[bytes]
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    has_idle_priority: bool  # runs under SCHED_IDLE
    is_exhausted: bool = False  # must not be given another job


async def _read_header(reader: asyncio.StreamReader, worker: _Worker) -> bytes | None:
    """Read a result's length prefix. Return None if an idle-priority worker is starved of CPU."""
    while True:
        before_s = _cpu_time_s(worker.process.pid)
        try:
            async with asyncio.timeout(STARVATION_CHECK_S):
                return await reader.readexactly(LENGTH.size)
        except TimeoutError:
            used_s = _cpu_time_s(worker.process.pid) - before_s
            if worker.has_idle_priority and used_s < CPU_SHARE_MIN * STARVATION_CHECK_S:
                return None


def _cpu_time_s(pid: int) -> float:
    """Return the CPU time used by all threads of a process, or infinity if it is unavailable."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return math.inf
    user, system = stat.rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")
