"""The worker pool, with real worker processes and a real LMDB directory.

Note: workers use only idle CPU time, so no other test may run at the same time.
"""

import asyncio
import contextlib
import json
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.errors import DeadlineExceeded, FaunaError, InvalidRequest, Malformed, TooManyPending
from faunadb.model.codec import QueryResponse
from faunadb.node.query.request import Query
from faunadb.node.workers.pool import JOBS_WAITING_MAX, WorkerPool, worker_cpus
from faunadb.node.workers.protocol import Job, decode_job, decode_result, encode_frame
from faunadb.server.system import SystemClock
from support.node import Cluster
from support.node.cluster import query

pytestmark = pytest.mark.process
STATE = "state-1"
TIMEOUT_S = 30.0  # far above any expected duration
DEADLINE_S = 25.0
STARVATION_RESTARTS_MAX = 4  # restarts caused by other load on the machine
LONG = "Set.sequence(0, 20000).fold(0, (a, b) => a + b)"
ENDLESS = "Set.sequence(0, 90000000).fold(0, (a, b) => a + b)"
MEMORY_HUNGRY = """
    let big = Set.sequence(0, 22).fold("x", (s, n) => s + s)
    Set.sequence(0, 400).fold([], (all, n) => [all, big + "y"])
"""


class Pool:
    """A worker pool on a state with one document. `exits` counts the workers that exited."""

    def __init__(self, root: Path, command: list[str] | None = None) -> None:
        self.clock, self.state, self.exits = SystemClock(), STATE, 0
        command = command or [
            *(sys.executable, "-m", "faunadb", "worker", str(root)),
            *((b"i" * 24).hex(), str(os.getpid()), "text", "m1"),
        ]
        self.pool = WorkerPool(
            command,
            b"k" * 32,
            lambda: (self.state, 9),
            self.clock,
            self._dispatch,
            ended=self._on_exit,
        )

    @staticmethod
    def _dispatch(event: Callable[[], None]) -> None:
        event()

    def _on_exit(self) -> None:
        self.exits += 1

    def submit(
        self, text: str, *, ts: int = 2**62, seconds: float = DEADLINE_S
    ) -> "asyncio.Future[QueryResponse | FaunaError]":
        future: asyncio.Future[QueryResponse | FaunaError] = (
            asyncio.get_running_loop().create_future()
        )
        deadline_s = self.clock.monotonic_s() + seconds
        self.pool.read(query(text), ts, deadline_s, future.set_result)
        return future

    async def read(self, text: str, *, ts: int = 2**62, seconds: float = DEADLINE_S) -> object:
        """Return the query's result, or the error that rejected it."""
        outcome = await asyncio.wait_for(self.submit(text, ts=ts, seconds=seconds), TIMEOUT_S)
        if isinstance(outcome, FaunaError):
            return outcome
        assert 200 == outcome.http_status, outcome
        return json.loads(outcome.data)


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """A data directory whose state holds one document."""
    engine = LmdbEngine(tmp_path, STATE)
    leader = Cluster(make_kv=lambda _: engine).elect()
    leader.data('Collection.create({name: "A"})')
    leader.data("A.create({n: 7})")
    leader.state.flush()
    engine.close()
    return tmp_path


@asynccontextmanager
async def running(pool: Pool) -> AsyncIterator[Pool]:
    async with asyncio.TaskGroup() as group:
        task = group.create_task(pool.pool.run())
        try:
            yield pool
        finally:
            task.cancel()


def test_worker_evaluates_queries_on_state_file(root: Path) -> None:
    """The pool keeps working after a query exceeds the memory limit."""

    async def run() -> None:
        async with running(Pool(root)) as pool:
            assert 199_990_000 == await pool.read(LONG)
            assert [7] == await pool.read("A.all().map(.n).toArray()")
            assert isinstance(await pool.read(MEMORY_HUNGRY), InvalidRequest | TooManyPending)
            assert [7] == await pool.read("A.all().map(.n).toArray()")

    asyncio.run(run())


def test_invalid_request_does_not_restart_worker(root: Path) -> None:
    """Otherwise a client could force a process start with every malformed request."""
    malformed = Query(b'{"query":' + b"[" * 100_000)

    async def run() -> None:
        pool = Pool(root)
        async with running(pool):
            for _ in range(20):
                refused: asyncio.Future[object] = asyncio.get_running_loop().create_future()
                deadline_s = pool.clock.monotonic_s() + DEADLINE_S
                pool.pool.read(malformed, 2**62, deadline_s, refused.set_result)
                assert isinstance(await refused, InvalidRequest)
            assert pool.exits <= STARVATION_RESTARTS_MAX

    asyncio.run(run())


def test_worker_is_killed_at_deadline(root: Path) -> None:
    """The exit is reported, because a stale LMDB reader would prevent page reuse forever."""

    async def run() -> None:
        pool = Pool(root)
        engine = LmdbEngine(root, STATE)
        async with running(pool):
            await asyncio.gather(pool.read(LONG), pool.read(LONG))  # both have the state open
            late = pool.submit("A.all().first()!.n\n" + ENDLESS, seconds=5.0)
            other = await pool.read(LONG)
            assert isinstance(await late, DeadlineExceeded)
            assert 199_990_000 == other
            assert 1 <= pool.exits <= 1 + STARVATION_RESTARTS_MAX
            assert engine.reader_check() > 0
            assert [7] == await pool.read("A.all().map(.n).toArray()")
        engine.close()

    asyncio.run(run())


def test_workers_run_with_idle_priority(root: Path) -> None:
    """Under SCHED_IDLE, any other runnable process preempts a worker immediately."""

    async def run() -> list[tuple[int, set[int]]]:
        async with running(Pool(root)) as pool:
            await asyncio.gather(pool.read(LONG), pool.read(LONG))
            pids = worker_pids(root)
            return [(os.sched_getscheduler(pid), os.sched_getaffinity(pid)) for pid in pids]

    cpus = worker_cpus(os.sched_getaffinity(0))
    assert [(os.SCHED_IDLE, cpus)] * 2 == asyncio.run(run())
    assert os.SCHED_OTHER == os.sched_getscheduler(0)


@pytest.mark.parametrize("padding_bytes", [0, 2_000_000])
def test_starved_worker_restarts_with_normal_priority(root: Path, padding_bytes: int) -> None:
    """A worker that gets no CPU time for a second is replaced, and the query completes.

    This must also work when the job exceeds the pipe buffer and the worker never reads it.
    """
    text = f"'{'x' * padding_bytes}'\n{LONG}"

    async def run() -> object:
        async with running(Pool(root)) as pool:
            return await pool.read(text)

    cpus = worker_cpus(os.sched_getaffinity(0))
    hogs = [subprocess.Popen([sys.executable, "-c", "while True: pass"]) for _ in cpus]
    try:
        for hog, cpu in zip(hogs, cpus, strict=True):
            os.sched_setaffinity(hog.pid, {cpu})
        assert 199_990_000 == asyncio.run(run())
    finally:
        for hog in hogs:
            hog.kill()
            hog.wait()


def worker_pids(root: Path) -> list[int]:
    """Return the PIDs of the worker processes for the data directory `root`."""
    pids = []
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # the process has exited
            if f"\0worker\0{root}\0".encode() in (folder / "cmdline").read_bytes():
                pids.append(int(folder.name))
    return pids


def test_expired_job_does_not_restart_worker(root: Path) -> None:
    """Otherwise a queue of expired jobs would start one process for each."""

    async def run() -> None:
        pool = Pool(root)
        async with running(pool):
            assert [7] == await pool.read("A.all().map(.n).toArray()")
            late = [pool.submit(LONG, seconds=-1.0) for _ in range(50)]
            assert {DeadlineExceeded} == {type(outcome) for outcome in await asyncio.gather(*late)}
            assert pool.exits <= STARVATION_RESTARTS_MAX

    asyncio.run(run())


def test_worker_does_not_recreate_replaced_state(root: Path) -> None:
    """Otherwise it would evaluate the query against an empty database."""

    async def run() -> None:
        pool = Pool(root)
        pool.state = "state-7"
        async with running(pool):
            assert isinstance(await pool.read("A.all().toArray()"), TooManyPending)

    asyncio.run(run())
    assert not (root / "state-7").exists()


@pytest.mark.parametrize(
    "command",
    [
        ["/nonexistent"],
        ["/bin/true"],
        [sys.executable, "-c", "print('a stray line that is much too long to be a length')"],
        [sys.executable, "-c", "import sys; sys.stdout.buffer.write(bytes([2, 0, 0, 0, 9, 9]))"],
    ],
    ids=["missing program", "exits immediately", "stray output", "malformed result"],
)
def test_broken_worker_fails_only_its_query(root: Path, command: list[str]) -> None:
    """The query is rejected, and the next one gets a new worker."""

    async def run() -> None:
        async with running(Pool(root, command)) as pool:
            assert isinstance(await pool.read(LONG), TooManyPending)
            assert isinstance(await pool.read(LONG), TooManyPending)

    asyncio.run(run())


def test_full_job_queue_rejects_immediately(root: Path) -> None:

    async def run() -> None:
        pool = Pool(root)
        waiting = [pool.submit(LONG) for _ in range(JOBS_WAITING_MAX)]
        assert isinstance(await pool.read(LONG), TooManyPending)
        assert not any(future.done() for future in waiting)

    asyncio.run(run())


def test_truncated_frame_is_malformed() -> None:
    """A worker can be killed after writing any number of bytes."""
    job = Job(Query(b"{}"), 1, 2, STATE, 3, 1)
    body = encode_frame(job)[4:]

    assert job == decode_job(body)
    for end in range(len(body)):
        with pytest.raises(Malformed):
            decode_job(body[:end])
        with pytest.raises(Malformed):
            decode_result(body[:end])
