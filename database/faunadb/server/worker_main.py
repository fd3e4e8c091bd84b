"""The query worker process, which evaluates long queries one at a time against the LMDB state.

`node/workers/pool.py` starts it and communicates through standard input and output. A worker has a
large stack for deep recursion and a memory limit, and it is killed when its parent exits.

When the workers are pinned to one CPU, each sleeps for up to a quarter of the time. If a CPU is
never idle, the kernel stops searching for an idle CPU for waking tasks (its threshold is 85% total
utilization), which doubles the p99 latency of other clients. Sleeping reduces that factor to
about 1.2. The worker of an idle member hardly sleeps.

Note: standard output carries protocol frames. Nothing else may be printed there.
"""

import ctypes
import select
import sys
import threading
import time
from functools import partial
from pathlib import Path

import msgspec

from faunadb.cache import MEMO
from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.disk.ports import DATA_NAME
from faunadb.errors import (
    Corrupt,
    DeadlineExceeded,
    FaunaError,
    InvalidRequest,
    TooManyPending,
    UnsupportedFormat,
)
from faunadb.failures import FAILURES, Boundary
from faunadb.fql.auth.password_state import PasswordAttempt
from faunadb.fql.executor.pagination.cursors import KEY_BYTES
from faunadb.fql.runtime.budget import (
    RECURSION_LIMIT_DEEP,
    STACK_BYTES_DEEP,
)
from faunadb.node.query.engine import QueryEngine
from faunadb.node.query.internal_error import INTERNAL_ERROR_RESPONSE
from faunadb.node.query.sliced_reader import Interrupted, SlicedReader
from faunadb.node.routing.error_codec import decode_refusal, encode_refusal
from faunadb.node.workers.jobs import WORKER_FAILED, evaluate_job
from faunadb.node.workers.protocol import (
    INTERRUPT,
    LENGTH,
    READY,
    Job,
    JobResult,
    Verdict,
    decode_job,
    encode_result,
    split_result,
)
from faunadb.server.process.log import InternalErrorLog, Logger
from faunadb.server.process.memory import MIB, configure_collector, configure_malloc, current_plan
from faunadb.server.process.system import SystemClock, SystemRandom
from faunadb.store.keyspace.ids import IdSource
from faunadb.store.schema import SchemaCache
from faunadb.syscalls import allowed_cpus, cpu_time_s, die_with_parent, limit_memory, trim_heap

_CACHE_BYTES_MAX = 8 * 1024 * 1024  # of each cache between jobs; the rest is for the next job
_RUN_SLICE_S = 0.015  # run time between two sleeps
_SLEEP_RATIO = 1 / 3  # sleep time as a fraction of CPU time
_SLEEP_PER_MEMBER_CPU = 4  # a member that uses a twelfth of a CPU gets the full sleep
_SLEEP_S_MAX = 0.01


def run_worker(
    data_dir: Path, incarnation: bytes, parent: int, logger: Logger, *, typechecked: bool
) -> None:
    """Evaluate jobs until standard input is closed. The input starts with the cursor key."""
    die_with_parent(parent)
    logger.stop_blocking()
    configure_malloc()  # the limit also counts the heap that a growing buffer has left behind
    bytes_max = current_plan(parent).worker_bytes_max
    MEMO.bytes_max = bytes_max // 2  # while a job runs; it must not compile its code repeatedly
    limit_memory(STACK_BYTES_DEEP + bytes_max)
    sys.setrecursionlimit(RECURSION_LIMIT_DEEP)
    threading.stack_size(STACK_BYTES_DEEP)
    cursor_key = sys.stdin.buffer.read(KEY_BYTES)
    FAILURES.report = InternalErrorLog(logger)
    engine = QueryEngine(
        cursor_key,
        incarnation,
        SystemRandom().bytes,
        partial(FAILURES.contain, Boundary.QUERY),
        cache_bytes_max=_CACHE_BYTES_MAX,
        typechecked=typechecked,
    )
    worker = _Worker(data_dir, engine, bytes_max)
    configure_collector()
    thread = threading.Thread(target=worker.serve)
    thread.start()
    _supervise(worker, thread, parent)


def sleep_time_s(worker_cpu_s: float, member_cpu_s: float) -> float:
    """Return how long to sleep, from the CPU time that each has used since the last sleep.

    >>> [round(sleep_time_s(0.015, member_cpu_s), 4) for member_cpu_s in (0, 0.0002, 0.005)]
    [0, 0.0008, 0.005]
    """
    return min(worker_cpu_s * _SLEEP_RATIO, member_cpu_s * _SLEEP_PER_MEMBER_CPU, _SLEEP_S_MAX)


def _supervise(worker: _Worker, thread: threading.Thread, parent: int) -> None:
    """Prevent a long query from holding a read transaction or a shared CPU for too long."""
    usleep = ctypes.PyDLL(None).usleep  # PyDLL holds the GIL, so all threads pause
    own_s = time.process_time()
    member_s = cpu_time_s(parent)
    while thread.is_alive():
        worker.needs_supervision.wait()
        thread.join(_RUN_SLICE_S)
        worker.check_job()
        if worker.is_evaluating and len(allowed_cpus()) == 1:
            last_own_s = own_s
            last_member_s = member_s
            own_s = time.process_time()
            member_s = cpu_time_s(parent)
            usleep(round(sleep_time_s(own_s - last_own_s, member_s - last_member_s) * 1e6))


class _Worker:
    def __init__(self, data_dir: Path, engine: QueryEngine, bytes_max: int) -> None:
        self._data_dir = data_dir
        self._engine = engine
        self._out_of_memory = InvalidRequest(
            f"The query exceeded the memory limit of {bytes_max // MIB} MiB. Process less data per "
            "query, or ask an administrator to give the members more memory."
        )
        self._state = ""  # the state directory that `_schemas` was read from
        self._schemas = SchemaCache()
        self._ids: dict[int, IdSource] = {}
        self._reader: SlicedReader | None = None
        self._input_lock = threading.Lock()  # held while a job waits for a `Verdict`
        self.needs_supervision = threading.Event()  # clear while the worker waits for a job

    @property
    def is_evaluating(self) -> bool:
        return self._reader is not None

    def check_job(self) -> None:
        """Release an old read transaction, and pass on an interrupt. Called by `_supervise`."""
        reader = self._reader
        if reader is None:
            return
        reader.release_if_expired()
        if self._input_lock.acquire(blocking=False):
            if select.select([sys.stdin], [], [], 0)[0]:  # Only `INTERRUPT` arrives unrequested.
                reader.is_interrupted = True
            self._input_lock.release()

    def serve(self) -> None:
        try:
            self._serve_jobs()
        finally:
            self.needs_supervision.set()

    def _serve_jobs(self) -> None:
        source = sys.stdin.buffer
        sink = sys.stdout.buffer
        sink.write(READY)
        sink.flush()
        while len(header := source.read(LENGTH.size)) == LENGTH.size:
            if header == INTERRUPT:
                continue
            self.needs_supervision.set()
            parts = self._answer(decode_job(source.read(LENGTH.unpack(header)[0])))
            if sum(map(len, parts)) > MIB:
                trim_heap()  # the member is about to make copies of the result
            sink.writelines(parts)
            sink.flush()
            del parts
            MEMO.shrink(_CACHE_BYTES_MAX)
            self._schemas.shrink(_CACHE_BYTES_MAX)
            self.needs_supervision.clear()

    def _answer(self, job: Job) -> tuple[bytes | bytearray, ...]:
        """Return the encoded result of a job."""
        before = FAILURES.total

        def encode(result: JobResult) -> tuple[bytes | bytearray, ...]:
            return encode_result(msgspec.structs.replace(result, failures=FAILURES.total - before))

        try:
            return encode(self._evaluate(job))
        except Interrupted:
            done = _error_result(DeadlineExceeded("The query was preempted. Nothing was applied."))
        except MemoryError:
            done = _error_result(self._out_of_memory, is_exhausted=True)
        except FaunaError as error:
            done = _error_result(error)
        except UnsupportedFormat:
            raise  # the state is intact, and must not be replaced
        except Corrupt as error:
            done = JobResult(damage=error.detail)
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.QUERY, error)
            done = JobResult(INTERNAL_ERROR_RESPONSE, is_exhausted=True)
            if job.term:  # The leader accepts a response only with the state that it was based on.
                done = _error_result(TooManyPending(WORKER_FAILED), is_exhausted=True)
        return encode(done)

    def _evaluate(self, job: Job) -> JobResult:
        kv = self._open(job.state)
        clock = SystemClock()
        reader = SlicedReader(kv, clock)
        self._reader = reader
        ids = self._ids.setdefault(job.worker, IdSource(job.worker, job.share))
        try:
            outcome = evaluate_job(
                job,
                reader,
                engine=self._engine,
                schemas=self._schemas,
                ids=ids,
                clock=clock,
                approve=partial(self._approve, reader),
            )
            result = _error_result(outcome) if isinstance(outcome, FaunaError) else outcome
            return msgspec.structs.replace(split_result(result), keys_read=reader.keys_read)
        finally:
            self._reader = None
            reader.close()
            kv.close()

    def _approve(self, reader: SlicedReader, attempt: PasswordAttempt) -> None:
        """Wait for the leader's verdict on a password check, and raise it if it is a refusal."""
        source = sys.stdin.buffer
        with self._input_lock:
            sys.stdout.buffer.writelines(encode_result(JobResult(attempt=attempt)))
            sys.stdout.buffer.flush()
            while (header := source.read(LENGTH.size)) == INTERRUPT:
                reader.is_interrupted = True
            if len(header) < LENGTH.size:
                raise SystemExit  # The member is stopping this worker.
            verdict = msgspec.msgpack.decode(source.read(LENGTH.unpack(header)[0]), type=Verdict)
        if verdict.refusal:
            raise decode_refusal(verdict.refusal)

    def _open(self, state: str) -> LmdbEngine:
        """Open the state for one job. An idle worker must not keep a replaced file's space."""
        if not (self._data_dir / state / DATA_NAME).exists():
            raise TooManyPending(
                "The state file was replaced while the query was waiting. Retry the query."
            )
        if state != self._state:
            self._state = state
            self._schemas.clear()
        return LmdbEngine(self._data_dir, state)


def _error_result(error: FaunaError, *, is_exhausted: bool = False) -> JobResult:
    return JobResult(refusal=encode_refusal(error), is_exhausted=is_exhausted)
