"""Processes that evaluate what is too long for the event loop, so that no heartbeat waits.

A worker opens the same LMDB file (LMDB is made for that), takes one job at a time, and is
killed when the job's deadline passes or its memory limit is reached. It is spawned, never
forked, and dies with this process.

It runs in the scheduler's class for what is idle: whatever else wakes up takes its processor at
once. Mere niceness lets it finish its slice of 3 ms (EEVDF), twice in each fdatasync; measured
beside four of them: 0.2 ms instead of 5.9. Where others leave nothing for a second, the job begins
anew with a fair share, as do all of the next minute (nobody may leave the idle class by himself).
And one processor is never a worker's: where workers keep all of them busy the kernel no longer
looks for a free one when somebody wakes up, and who wakes waits behind the slice of another.

It is started by `subprocess` on a thread. The event loop's own way copies the page tables of the
member first and lets nothing else happen: 15 ms with 150 MiB, a tenth of that here.

Trap: a killed worker has done nothing: effects count only once the leader has accepted them.
But it leaves its reader behind, and LMDB keeps every page for it: `ended` must free the slot.
And it dies with the *thread* that started it, so that thread lives as long as the pool.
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
CPU_SHARE_MIN = 0.05  # of a processor; six workers of three members on one have three times that
NORMAL_PRIORITY_S = 60.0
T = TypeVar("T")
_DEADLINE_MESSAGE = "The query did not finish before its deadline. Nothing was applied."
_WORKER_DIED_MESSAGE = (
    "The worker process exited while evaluating the query. The query may need too much memory."
)


def worker_cpus(cpus: set[int]) -> set[int]:
    """Return where workers may run: all `cpus` of the member but the first, if it has two."""
    return cpus - {min(cpus)} if len(cpus) > 1 else cpus


class _Task(msgspec.Struct):
    query: Query
    ts: int
    term: int
    deadline_s: float
    done: Callable[[JobResult | FaunaError], None]


class WorkerPool:
    """Implements `tip.Workers` on the running loop; `run` is to be a task of its owner."""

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
        """A worker is sent `cursor_key` first: whoever may list processes reads their commands.

        `job_context` names the state directory and this process's worker number for ids;
        `act` lets something happen to the member within a turn, `ended` frees what a worker held.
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
                assert outcome.answer is not None
                assert outcome.effects is not None
                done(Evaluated(outcome.answer, outcome.effects))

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
                assert outcome.answer is not None
                done(fill_txn_time(outcome.answer, ts))

        self._enqueue(query, ts, 0, deadline_s, on_result)

    async def run(self) -> None:
        """Keep the workers going until cancelled."""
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
        """One worker after the other, each for as many jobs as it survives."""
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
        """Return whether it has ended, or has a share that it does not need any more."""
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
            parent_end.close()  # a worker that was started reads the end
            raise
        writer.write(self._cursor_key)
        has_idle_priority = not self._is_cpu_contended()
        with contextlib.suppress(OSError):  # it may have ended already, or may not be told
            os.sched_setaffinity(process.pid, worker_cpus(os.sched_getaffinity(0)))
            if has_idle_priority:
                os.sched_setscheduler(process.pid, os.SCHED_IDLE, os.sched_param(0))
        return _Worker(process, reader, writer, has_idle_priority)

    def _start(self, pipe: socket.socket) -> subprocess.Popen[bytes]:
        end = pipe.fileno()
        return subprocess.Popen(self._command, stdin=end, stdout=end)  # noqa: S603 - our own program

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
        """Return what came of a task; None when it is to begin anew with a fair share."""
        reader, writer = worker.reader, worker.writer
        remaining_ms = max(1, int((task.deadline_s - self._clock.monotonic_s()) * 1000))
        query = msgspec.structs.replace(task.query, timeout_ms=remaining_ms)
        job = Job(query, task.ts, task.term, *self._job_context(), share)
        worker.is_exhausted = True  # until it has answered
        try:
            async with asyncio.timeout(task.deadline_s - self._clock.monotonic_s()):
                writer.write(
                    encode_frame(job)
                )  # a worker that gets no time does not read it, either
                header = await _read_header(reader, worker)
                if header is None:
                    self._contended_until_s = self._clock.monotonic_s() + NORMAL_PRIORITY_S
                    return None
                (length,) = LENGTH.unpack(header)
                if length > JOB_BYTES_MAX:
                    return TooManyPending(_WORKER_DIED_MESSAGE)
                done = decode_result(await reader.readexactly(length))
                outcome = decode_refusal(done.refusal) if done.answer is None else done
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
    has_idle_priority: bool  # in the class for what is idle
    is_exhausted: bool = False  # fit for no further job


async def _read_header(reader: asyncio.StreamReader, worker: _Worker) -> bytes | None:
    """Wait for an answer; None when others leave an idle worker next to nothing."""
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
    """Return how long all threads of a process have run; infinite where nobody can tell."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return math.inf
    user, system = stat.rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")
