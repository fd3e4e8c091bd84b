"""The query worker process, which evaluates long queries one at a time against the LMDB state.

`node/workers/pool.py` starts it and communicates through standard input and output. A worker has a
large stack for deep recursion and a memory limit, and it is killed when its parent exits.

When the workers are pinned to one CPU, each sleeps for a quarter of the time. If a CPU is never
idle, the kernel stops searching for an idle CPU for waking tasks (its threshold is 85% total
utilization), which doubles the p99 latency of other clients. In `bench.bad_clients`, sleeping
reduces that factor from 2.0 to 1.2.

Note: standard output carries protocol frames. Nothing else may be printed there.
"""

import ctypes
import os
import resource
import sys
import threading
import time
from functools import partial
from pathlib import Path

from faunadb.cache import MEMO
from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.disk.ports import DATA_NAME
from faunadb.errors import FaunaError, InvalidRequest, TooManyPending
from faunadb.fql.executor.cursors import KEY_BYTES
from faunadb.fql.runtime.budget import (
    RECURSION_LIMIT_DEEP,
    STACK_BYTES_DEEP,
    STEPS_IN_WORKER,
    Budget,
    OverBudget,
)
from faunadb.model.codec import QueryResponse
from faunadb.node.query.engine import EvaluationParams, QueryEngine
from faunadb.node.query.feeds import DEADLINE_FRACTION
from faunadb.node.query.sliced_reader import SLICE_S, SlicedReader
from faunadb.node.routing.error_codec import encode_refusal
from faunadb.node.workers.protocol import (
    LENGTH,
    READY,
    Job,
    JobResult,
    decode_job,
    encode_frame,
    split_result,
)
from faunadb.server.process.log import InternalErrorLog, Logger
from faunadb.server.process.memory import configure_collector, worker_limits
from faunadb.server.process.system import SystemClock, SystemRandom, die_with_parent
from faunadb.store.keyspace.ids import IdSource
from faunadb.store.schema import SchemaCache
from faunadb.store.transaction import SchemaOf

_CACHE_BYTES_MAX = 8 * 1024 * 1024  # of each cache between jobs; the rest is for the next job
RESULT_BYTES_MAX = 32 * 1024 * 1024  # of a read; the member copies it several times
_RUN_SLICE_S = 0.015  # run time between two sleeps
_SLEEP_RATIO = 1 / 3  # sleep time as a fraction of CPU time
_SLEEP_S_MAX = 0.01


def run_worker(data_dir: Path, incarnation: bytes, parent: int, logger: Logger) -> None:
    """Evaluate jobs until standard input is closed. The input starts with the cursor key."""
    die_with_parent(parent)
    bytes_max = worker_limits(len(os.sched_getaffinity(parent))).bytes_max
    data_bytes_max = STACK_BYTES_DEEP + bytes_max
    MEMO.bytes_max = bytes_max // 2  # while a job runs; it must not compile its code repeatedly
    resource.setrlimit(resource.RLIMIT_DATA, (data_bytes_max, data_bytes_max))
    sys.setrecursionlimit(RECURSION_LIMIT_DEEP)
    threading.stack_size(STACK_BYTES_DEEP)
    cursor_key = sys.stdin.buffer.read(KEY_BYTES)
    language = QueryEngine(
        cursor_key,
        incarnation,
        SystemRandom().bytes,
        InternalErrorLog(logger),
        programs_bytes_max=_CACHE_BYTES_MAX,
    )
    worker = _Worker(data_dir, language)
    configure_collector()
    thread = threading.Thread(target=worker.serve)
    thread.start()
    _supervise(worker, thread)


def _supervise(worker: "_Worker", thread: threading.Thread) -> None:
    """Prevent a long query from holding a read transaction or a shared CPU for too long."""
    usleep = ctypes.PyDLL(None).usleep  # PyDLL holds the GIL, so all threads pause
    used_s = last_sleep_s = time.process_time()
    while thread.is_alive():
        worker.release_if_expired()
        before_s, used_s = used_s, time.process_time()
        thread.join(SLICE_S / 2 if used_s == before_s else _RUN_SLICE_S)
        if worker.is_evaluating and len(os.sched_getaffinity(0)) == 1:
            sleep_s = (time.process_time() - last_sleep_s) * _SLEEP_RATIO
            usleep(round(min(sleep_s, _SLEEP_S_MAX) * 1e6))
            last_sleep_s = time.process_time()


class _Worker:
    def __init__(self, data_dir: Path, language: QueryEngine) -> None:
        self._data_dir, self._language = data_dir, language
        self._state = ""  # the state directory that `_schemas` was read from
        self._schemas = SchemaCache()
        self._ids: dict[int, IdSource] = {}
        self._reader: SlicedReader | None = None

    @property
    def is_evaluating(self) -> bool:
        return self._reader is not None

    def release_if_expired(self) -> None:
        """Release a read transaction that has been open for too long. Called by `_supervise`."""
        reader = self._reader
        if reader is not None:
            reader.release_if_expired()

    def serve(self) -> None:
        source, sink = sys.stdin.buffer, sys.stdout.buffer
        sink.write(READY)
        sink.flush()
        while len(header := source.read(LENGTH.size)) == LENGTH.size:
            job = decode_job(source.read(LENGTH.unpack(header)[0]))
            try:
                done = self._evaluate(job)
            except OverBudget as over:
                done = _error_result(
                    InvalidRequest(f"The query exceeded its {over.resource} budget. Split it up.")
                )
            except MemoryError:
                fault = InvalidRequest(
                    "The query exceeded the memory limit. Process less data per query."
                )
                done = _error_result(fault, is_exhausted=True)
            except FaunaError as error:
                done = _error_result(error)
            sink.write(encode_frame(done))
            sink.flush()
            del job, done
            MEMO.shrink(_CACHE_BYTES_MAX)
            self._schemas.shrink(_CACHE_BYTES_MAX)

    def _evaluate(self, job: Job) -> JobResult:
        engine = self._open(job.state)
        reader = self._reader = SlicedReader(engine, SystemClock())
        schema_of = partial(self._schemas.at, reader, ts=job.ts)
        ids = self._ids.setdefault(job.worker, IdSource(job.worker, job.share))
        try:
            if job.query.feed is not None:
                return JobResult(self._feed(job, schema_of, reader, ids))
            budget = Budget(STEPS_IN_WORKER, deep=True)
            if job.term:
                at = EvaluationParams(job.ts, budget, lambda: False, ids.generate)
                result = self._language.evaluate_write_on_state(
                    job.query, self._schemas, reader, at, job.term
                )
                return split_result(JobResult(*result))
            root = self._language.view(reader, schema_of, job.ts, ids.generate)
            response = self._language.execute(job.query, root, budget)[0]
            if len(response.data) > RESULT_BYTES_MAX:
                raise InvalidRequest(
                    f"The result has {len(response.data) >> 20} MiB, and the limit is "
                    f"{RESULT_BYTES_MAX >> 20} MiB. Use a smaller page size or a projection."
                )
            return JobResult(response)
        finally:
            self._reader = None
            reader.close()
            engine.close()

    def _feed(
        self, job: Job, schema_of: SchemaOf, reader: SlicedReader, ids: IdSource
    ) -> QueryResponse:
        """Return one page of an event feed, stopping shortly before the query's timeout."""
        clock = SystemClock()
        end_s = clock.monotonic_s() + job.query.timeout_ms / 1000 * DEADLINE_FRACTION
        budget = Budget(STEPS_IN_WORKER, deep=True)
        at = EvaluationParams(job.ts, budget, lambda: clock.monotonic_s() >= end_s, ids.generate)
        return self._language.feed(job.query, schema_of, reader, at)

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


def _error_result(fault: FaunaError, *, is_exhausted: bool = False) -> JobResult:
    return JobResult(refusal=encode_refusal(fault), is_exhausted=is_exhausted)
