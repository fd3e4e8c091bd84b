"""The worker pool, with real worker processes and a real LMDB directory."""

import asyncio
import contextlib
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
import uvloop
from msgspec.structs import replace

from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.errors import (
    Corrupt,
    DeadlineExceeded,
    FaunaError,
    InvalidRequest,
    Malformed,
    TooManyPending,
)
from faunadb.model.codec import QueryResponse
from faunadb.node.activity.totals import ShapeTotals
from faunadb.node.requests import Evaluated, Fql, Query
from faunadb.node.tenants.budget import MemoryBudget, Refusal
from faunadb.node.tenants.tenant import Tenant
from faunadb.node.workers.jobs import JobTooSlow
from faunadb.node.workers.pool import WorkerPool, worker_cpus
from faunadb.node.workers.protocol import (
    PART_ITEMS_MAX,
    RESULT_HEAD,
    Job,
    JobResult,
    decode_job,
    decode_result,
    encode_frame,
    encode_result,
    join_result,
    split_result,
)
from faunadb.server.process.system import SystemClock
from faunadb.store.indexes.deferred import DeferredKey
from faunadb.store.writes.effects import Effects, ReadSet
from support.fql.workers import COUNT_IN_WORKER, SUM_IN_WORKER, ZERO_IN_WORKER
from support.node import Cluster
from support.node.cluster import query
from support.process.cluster import DIE_WITH_PARENT, PROGRAM, cluster, wait_until
from support.process.markers import needs_root
from support.process.memory_limit import cpu_limit
from support.process.workers import using_workers

pytestmark = pytest.mark.process
STATE = "state-1"
TIMEOUT_S = 30.0  # far above any expected duration
DEADLINE_S = 25.0
LONG = SUM_IN_WORKER
NEEDS_WORKER = COUNT_IN_WORKER
ENDLESS = "Set.sequence(0, 90000000).fold(0, (a, b) => a + b)"
MEMORY_HUNGRY = """
    let big = Set.sequence(0, 22).fold("x", (s, n) => s + s)
    Set.sequence(0, 400).fold([], (all, n) => [all, big + "y"])
"""


def worker_command(root: Path) -> list[str]:
    return [
        *(sys.executable, "-m", "faunadb", "worker", str(root)),
        *((b"i" * 24).hex(), str(os.getpid()), "text", "m1"),
    ]


class Pool:
    """A worker pool on a state with one document. `exits` counts the workers that exited."""

    def __init__(self, root: Path, command: list[str] | None = None, workers_max: int = 2) -> None:
        self.clock, self.state, self.exits = SystemClock(), STATE, 0
        self.memory = MemoryBudget()
        self.totals = ShapeTotals()
        command = command or worker_command(root)
        self.pool = WorkerPool(
            command,
            b"k" * 32,
            self._job_context,
            self.clock,
            self._dispatch,
            workers_max=workers_max,
            ended=self._on_exit,
            crashed=lambda: None,
            memory=self.memory,
            totals=self.totals,
        )

    @staticmethod
    def _dispatch(event: Callable[[], None]) -> None:
        event()

    def _job_context(self) -> tuple[str, int]:
        return self.state, 9

    def _on_exit(self) -> None:
        self.exits += 1

    def submit(
        self, text: str, *, ts: int = 2**62, seconds: float = DEADLINE_S, **fields: Any
    ) -> asyncio.Future[QueryResponse | FaunaError]:
        future: asyncio.Future[QueryResponse | FaunaError] = (
            asyncio.get_running_loop().create_future()
        )
        deadline_s = self.clock.monotonic_s() + seconds
        self.pool.read(replace(query(text), **fields), ts, deadline_s, future.set_result)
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


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(TIMEOUT_S):
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(0.01)


def test_damage_that_a_worker_finds_is_fatal_unless_the_state_was_replaced(root: Path) -> None:
    data = root / STATE / "data.mdb"
    data.write_bytes(data.read_bytes().replace(b"\xa1n\x07", b"\xa1n\x06"))
    survived: list[bool] = []

    class ReplacedOnce(Pool):
        """A member that replaces its state while the first job runs."""

        def _job_context(self) -> tuple[str, int]:
            return next(states), 9

    async def run() -> None:
        async with running(ReplacedOnce(root)) as pool:
            assert isinstance(await pool.read("A.all().first()!.n"), TooManyPending)
            survived.append(True)
            await pool.read("A.all().first()!.n")

    states = iter([STATE, "state-2", STATE, STATE])
    with pytest.raises(ExceptionGroup) as raised:
        asyncio.run(run())

    assert raised.group_contains(Corrupt)
    assert survived


def test_job_of_an_older_request_precedes_those_that_were_queued_before_it(root: Path) -> None:
    """Other writes wait for as long as an attempt with a reservation stays in the queue."""

    async def run() -> None:
        async with running(Pool(root, workers_max=1)) as pool:
            newer = [pool.submit(LONG, seconds=25, timeout_ms=25_000) for _ in range(3)]
            older = pool.submit(LONG, seconds=20, timeout_ms=25_000)
            await newer[0]
            assert older.done()
            await asyncio.gather(*newer)

    asyncio.run(run())


def test_oversized_read_result_stays_in_the_worker(root: Path) -> None:
    doubled = 'Array.sequence(0, 20).fold("x", (s, _) => s + s)'  # 1 MiB

    async def run() -> None:
        async with running(Pool(root)) as pool:
            refused = await pool.read(f"let s = {doubled}; Array.sequence(0, 33).map(_ => s)")
            assert isinstance(refused, InvalidRequest)
            assert "the limit is 32 MiB" in str(refused)
            assert [7] == await pool.read("A.all().map(.n).toArray()")

    asyncio.run(run())


def test_large_result_waits_in_its_worker_for_memory(
    root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If the wait ends, the query gets 429 and the worker remains usable."""
    large = 'Array.sequence(0, 20).fold("x", (s, _) => s + s)'

    async def run() -> None:
        async with running(Pool(root)) as pool:
            memory, checks = pool.memory, list[None]()
            memory.clients.take((), memory.large_bytes)
            monkeypatch.setattr("faunadb.node.workers.pool.RESULT_WAIT_S", 0.0)
            assert isinstance(await pool.read(large), TooManyPending)
            assert 199_990_000 == await pool.read(LONG)

            monkeypatch.setattr("faunadb.node.workers.pool.RESULT_WAIT_S", TIMEOUT_S)
            memory.watch(lambda: checks.append(None) or 0)  # type: ignore[func-returns-value]
            waiting = asyncio.ensure_future(pool.read(large))
            await until(lambda: len(checks) > 3)
            assert not waiting.done()
            memory.clients.release((), memory.large_bytes)
            assert "x" * 2**20 == await waiting
            assert (0, 0, 1) == (pool.exits, memory.clients.used, memory.refusals[Refusal.RESULT])

    asyncio.run(run())


def test_heartbeat_is_sent_between_the_copies_of_a_large_result(
    root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A timer becomes due during each copy. Like a tick, it schedules the flush that sends."""
    events, read_exactly = list[str](), asyncio.StreamReader.readexactly

    def record(event: str) -> None:
        events.append(event)
        loop = asyncio.get_running_loop()
        loop.call_later(0.001, loop.call_soon, events.append, "heartbeat")
        time.sleep(0.005)

    async def read(reader: asyncio.StreamReader, length: int) -> bytes:
        body = await read_exactly(reader, length)
        if length > RESULT_HEAD.size:
            record("read")
        return body

    def decode(body: bytes) -> JobResult:
        record("decode")
        return decode_result(body)

    async def run() -> None:
        async with running(Pool(root)) as pool:
            large = query('Array.sequence(0, 20).fold("x", (s, _) => s + s)')
            deadline_s = pool.clock.monotonic_s() + DEADLINE_S
            pool.pool.read(large, 2**62, deadline_s, lambda _: events.append("deliver"))
            await until(lambda: "deliver" in events)

    monkeypatch.setattr(asyncio.StreamReader, "readexactly", read)
    monkeypatch.setattr("faunadb.node.workers.pool.decode_result", decode)
    uvloop.run(run())

    assert ["read", "heartbeat", "decode", "heartbeat", "deliver"] == events


def test_write_with_many_keys_waits_for_their_memory_and_keeps_its_worker_idle(
    root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The encoded result is small, but its objects count as the largest write."""
    many_reads = query("Set.sequence(0, 2500).forEach(id => A.byId(id).exists())\nA.create({})")
    monkeypatch.setattr("faunadb.node.workers.pool.WRITE_BYTES_MAX", 500_000)
    monkeypatch.setattr("faunadb.node.workers.pool.SMALL_BYTES", 1000)
    monkeypatch.setattr("faunadb.node.workers.pool.RESULT_WAIT_S", 0.0)

    async def run() -> None:
        async with running(Pool(root, workers_max=1)) as pool:
            backlog, outcomes = pool.memory.backlog, list[object]()
            held_bytes = pool.memory.backlog_bytes - 400_000

            def hold(outcome: object) -> None:
                outcomes.append(outcome)
                backlog.take((), held_bytes)

            backlog.take((), held_bytes)
            deadline_s = pool.clock.monotonic_s() + DEADLINE_S
            pool.pool.write(many_reads, 2**62, 1, deadline_s, outcomes.append)
            await until(lambda: outcomes)
            assert isinstance(outcomes.pop(), TooManyPending)
            backlog.release((), held_bytes)

            pool.pool.write(many_reads, 2**62, 1, deadline_s, hold)
            await until(lambda: outcomes)
            assert isinstance(outcomes.pop(), Evaluated)
            assert type(await pool.read("1", seconds=0.3)) is DeadlineExceeded
            backlog.release((), held_bytes)
            assert 1 == await pool.read("1")

    asyncio.run(run())


def test_worker_evaluates_queries_on_state_file(root: Path) -> None:
    """The pool keeps working after a query exceeds the memory limit."""

    async def run() -> None:
        async with running(Pool(root)) as pool:
            assert 199_990_000 == await pool.read(LONG)
            assert [7] == await pool.read("A.all().map(.n).toArray()")
            assert isinstance(await pool.read(MEMORY_HUNGRY), InvalidRequest | TooManyPending)
            assert [7] == await pool.read("A.all().map(.n).toArray()")

    asyncio.run(run())


def test_large_effects_survive_the_transfer_in_parts() -> None:
    keys = [b"%d" % n for n in range(2 * PART_ITEMS_MAX + 1)]
    pairs = tuple((key, key + b"!") for key in keys)
    deferred = ((DeferredKey(b"h", b"t", b"v", (True,), (b"a", b"z"), 7), b"raw"),)
    effects = Effects((1, 2), 1, 3, ReadSet(frozenset(keys[1:]), pairs[:9]), pairs, deferred)
    result = JobResult(QueryResponse(200, b"1", "", 0, 0), effects)

    steps = join_result(decode_result(encode_frame(split_result(result))[4:]))

    assert [None] * 4 == [next(steps) for _ in range(4)]  # three parts, and their assembly
    with pytest.raises(StopIteration) as end:
        next(steps)
    assert result == end.value.value


@pytest.mark.parametrize("data", [b"", b"\xc4\x00", b"x" * 70_000], ids=len)
def test_result_is_encoded_without_a_copy_of_its_data(data: bytes) -> None:
    for status in range(100, 600):
        result = JobResult(QueryResponse(status, data, "", 0, 0))
        parts = encode_result(result)
        frame = b"".join(parts)

        assert parts[1] is data
        assert (len(frame) - RESULT_HEAD.size, 0) == RESULT_HEAD.unpack_from(frame)
        assert result == decode_result(frame[RESULT_HEAD.size :])


def test_invalid_request_does_not_restart_worker(root: Path) -> None:
    """Otherwise a client could force a process start with every malformed request."""
    malformed = Query(Fql(b'{"query":' + b"[" * 100_000))

    async def run() -> None:
        pool = Pool(root)
        async with running(pool):
            for _ in range(20):
                refused: asyncio.Future[object] = asyncio.get_running_loop().create_future()
                deadline_s = pool.clock.monotonic_s() + DEADLINE_S
                pool.pool.read(malformed, 2**62, deadline_s, refused.set_result)
                assert isinstance(await refused, InvalidRequest)
            assert 0 == pool.exits

    asyncio.run(run())


def test_worker_is_killed_at_deadline(root: Path) -> None:
    """The exit is reported, because a stale LMDB reader would prevent page reuse forever."""

    async def run() -> None:
        pool = Pool(root)
        engine = LmdbEngine(root, STATE)
        async with running(pool):
            await pool.read(LONG)  # a worker has the state open
            # With this timeout, the job counts as too slow however long it has waited to start.
            late = pool.submit("A.all().first()!.n\n" + ENDLESS, seconds=3.0, timeout_ms=1)
            other = await pool.read(LONG)
            error = await late
            assert isinstance(error, JobTooSlow)
            assert "within the 1 ms" in str(error)
            assert "raise the query timeout" in str(error)
            assert 199_990_000 == other
            await until(lambda: pool.exits)
            assert 1 == pool.exits
            assert [2, 1] == [shape.evaluations for shape in pool.totals.since((), {})]
            assert engine.reader_check() > 0
            assert [7] == await pool.read("A.all().map(.n).toArray()")
        engine.close()

    asyncio.run(run())


def test_sequential_jobs_share_one_worker_with_normal_priority(root: Path) -> None:

    async def run() -> list[tuple[int, set[int]]]:
        async with running(Pool(root)) as pool:
            pool.pool.warm_up()
            await until(lambda: worker_pids(root))
            for _ in range(3):
                await pool.read(LONG)
                pool.pool.warm_up()
            pids = worker_pids(root)
            return [(os.sched_getscheduler(pid), os.sched_getaffinity(pid)) for pid in pids]

    assert [(os.SCHED_OTHER, worker_cpus(os.sched_getaffinity(0)))] == asyncio.run(run())


def test_deadline_does_not_kill_starting_worker(root: Path) -> None:
    """Nor does a job that reaches the worker just before its deadline."""
    gate = root / "gate"
    script = f'until [ -e {gate} ]; do sleep 0.05; done; exec "$@"'

    async def run() -> None:
        async with running(Pool(root, ["sh", "-c", script, "sh", *worker_command(root)])) as pool:
            for _ in range(5):
                assert type(await pool.read(LONG, seconds=0.2)) is DeadlineExceeded
            gate.touch()
            assert 1 == await pool.read("1")
            assert isinstance(await pool.read(LONG, seconds=0.002), DeadlineExceeded)
            assert 199_990_000 == await pool.read(LONG)
            assert 0 == pool.exits

    asyncio.run(run())


def test_job_does_not_fail_because_idle_worker_was_killed(root: Path) -> None:

    async def run() -> None:
        async with running(Pool(root)) as pool:
            await pool.read("1")
            (pid,) = worker_pids(root)
            os.kill(pid, signal.SIGKILL)
            os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)  # noqa: ASYNC222
            assert 2 == await pool.read("2")

    asyncio.run(run())


@pytest.mark.alone
@pytest.mark.parametrize("worker", ["running", pytest.param("none", marks=pytest.mark.extended)])
def test_login_and_schema_change_succeed_beside_eight_busy_processes(worker: str) -> None:
    """Each query has the drivers' default timeout. The leader starts a worker unprompted.

    Without a worker, each query is the first one that a newly started member receives. On a slow
    machine, it may take as long as the start of that member has taken under the same load.
    """
    cpus = set(sorted(os.sched_getaffinity(0))[:2])
    program = ("taskset", "--cpu-list", ",".join(map(str, cpus)), *PROGRAM)
    user = '{name: "User", indexes: {byName: {terms: [{field: ".name"}]}}}'
    with cluster(1, programs={1: program}) as members, contextlib.ExitStack() as stack:
        wait_until(lambda: worker_pids(members[1].data_dir), "the leader has started a worker")
        assert 199_990_000 == members[1].query(LONG).data
        for _ in range(8):
            hog = subprocess.Popen([*DIE_WITH_PARENT, "sh", "-c", "while :; do :; done"])
            stack.enter_context(hog)
            stack.callback(hog.kill)
            os.sched_setaffinity(hog.pid, cpus)
        for text in (
            f"{NEEDS_WORKER}\nCollection.create({user})",
            'Credential.create({document: User.create({id: "1"}), password: "sesame"})',
            'Credential.byDocument(User.byId("1"))!.login("sesame")',
        ):
            began_s = time.monotonic()
            if worker == "none":
                members[1].kill()
                members[1].start()
                members.leader()
            timeout_ms = round(1000 * max(5, time.monotonic() - began_s))
            response = members[1].query(text, headers={"x-query-timeout-ms": str(timeout_ms)})
            assert 200 == response.status, (text, response.body)


@pytest.mark.extended
@pytest.mark.parametrize("cpus_count", [1, 2])
@needs_root
def test_number_of_workers_follows_the_cgroup_cpu_limit(cpus_count: int) -> None:
    """This uses the machine's cgroup version. `test_memory.py` covers the files of both."""
    with cpu_limit(cpus_count) as limit, cluster(1, programs={1: limit.program}) as members:
        with ThreadPoolExecutor(6) as clients:
            results = list(clients.map(lambda _: members[1].query(LONG).data, range(12)))

        assert [199_990_000] * 12 == results
        expected = max(2, min(cpus_count, len(os.sched_getaffinity(0))))  # one CPU also gets two
        assert expected == len(worker_pids(members[1].data_dir))


def test_shared_expressions_need_a_worker_however_often_they_run() -> None:
    """Other tests rely on these expressions to reach a worker."""
    with cluster(1) as members:
        for text in (ZERO_IN_WORKER, COUNT_IN_WORKER, SUM_IN_WORKER) * 3:
            with using_workers(members[1]):
                assert 200 == members[1].query(text, TIMEOUT_S).status
        with pytest.raises(AssertionError, match="started 0 jobs"), using_workers(members[1]):
            members[1].query("1")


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
            assert 0 == pool.exits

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
        ["echo", "a stray line"],
        ["sh", "-c", r"printf '\6a line that is too long to be a length'; exec sleep 60"],
        ["sh", "-c", r"printf '\6\2\0\0\0\0\0\0\0\11\11'; exec sleep 60"],
    ],
    ids=["missing program", "exits immediately", "stray output", "huge length", "malformed result"],
)
def test_broken_worker_fails_only_its_query(root: Path, command: list[str]) -> None:
    """The query is rejected, and the next one gets a new worker."""

    async def run() -> None:
        async with running(Pool(root, command)) as pool:
            assert isinstance(await pool.read(LONG), TooManyPending)
            assert isinstance(await pool.read(LONG), TooManyPending)

    asyncio.run(run())


def test_other_tenant_preempts_a_worker_and_cancelled_jobs_stop(root: Path) -> None:

    async def run() -> None:
        pool, outcomes = Pool(root), list[object]()
        endless = [query(ENDLESS, tenant=Tenant((1, -1))) for _ in range(2)]
        async with asyncio.TaskGroup() as group:
            running = group.create_task(pool.pool.run())
            for each in endless:
                pool.pool.read(each, 2**62, pool.clock.monotonic_s() + 600, outcomes.append)
            while pool.pool.busy_count < 2:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            pool.clock.monotonic_s = lambda: SystemClock.monotonic_s() + 100

            assert 199_990_000 == await pool.read(LONG)
            assert (1, []) == (pool.pool.preemptions_total, outcomes)
            assert pool.pool.busy_s_total >= 100  # The preempted job counts.
            for each in endless:
                pool.pool.cancel(each)
            async with asyncio.timeout(TIMEOUT_S):
                while pool.pool.busy_count:  # noqa: ASYNC110
                    await asyncio.sleep(0.01)
            assert [DeadlineExceeded] * 2 == list(map(type, outcomes))
            running.cancel()

    asyncio.run(run())


def test_report_gives_its_process_to_a_short_query_of_its_own_tenant(
    root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("faunadb.node.workers.pool.INTERRUPT_S_MAX", TIMEOUT_S)
    report = "Set.sequence(0, 90000000).forEach(n => A.all().count())"

    async def run() -> None:
        async with running(Pool(root)) as pool:
            reports = [pool.submit(report, seconds=600) for _ in range(3)]
            await until(lambda: pool.pool.busy_count == 2)
            waiting = await pool.read(report, seconds=0.1)
            assert "did not get a worker process" in str(waiting)

            for _ in range(3):
                assert 199_990_000 == await pool.read(LONG)
            assert 1 == pool.pool.preemptions_total
            assert 0 == pool.exits
            assert not any(each.done() for each in reports)

    asyncio.run(run())


def test_job_that_would_wait_too_long_is_refused_immediately(root: Path) -> None:

    async def run() -> None:
        async with running(Pool(root)) as pool:
            burst = [pool.submit(LONG.replace("20000", "100000"), seconds=600) for _ in range(1000)]
            assert not any(future.done() for future in burst)
            await until(lambda: pool.pool.refusal(query(LONG)))
            error = pool.submit(LONG).result()
            assert isinstance(error, TooManyPending)
            assert "wait too long for a worker process" in str(error)

    asyncio.run(run())


def test_job_that_cannot_finish_in_time_is_not_started(root: Path) -> None:

    async def run() -> None:
        pool = Pool(root)
        endless = query(ENDLESS)
        pool.pool.costs.record(endless, pool.totals.find(endless), DEADLINE_S, is_complete=True)
        late, other = (pool.submit(text, timeout_ms=1000) for text in (ENDLESS, NEEDS_WORKER))
        await asyncio.sleep(0.3)
        async with running(pool):
            assert [429, 200] == [(await each).http_status for each in (late, other)]

    asyncio.run(run())


def test_truncated_frame_is_malformed() -> None:
    """A worker can be killed after writing any number of bytes."""
    job = Job(Query(Fql(b"{}")), 1, 2, STATE, 3, 1)
    body = encode_frame(job)[4:]

    assert job == decode_job(body)
    for end in range(len(body)):
        with pytest.raises(Malformed):
            decode_job(body[:end])
        with pytest.raises(Malformed):
            decode_result(body[:end])
