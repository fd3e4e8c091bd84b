"""Worker processes in virtual time, for queries that exceed the event loop's step budget.

A job reads the state after a random delay, as a real worker reads the file that the member keeps
writing. Its result arrives after another delay, so its effects can conflict with newer writes.
"""

from collections.abc import Callable
from functools import partial

from faunadb.disk.ports import Engine
from faunadb.errors import DeadlineExceeded, FaunaError
from faunadb.node.query.engine import QueryEngine
from faunadb.node.requests import Query
from faunadb.node.workers.jobs import JobDone, Workers, evaluate_job
from faunadb.node.workers.protocol import Job, JobResult
from faunadb.ports import Clock
from faunadb.store.keyspace.ids import IdSource
from faunadb.store.schema import SchemaCache
from faunadb.store.writes.dead_ranges import DeadRanges
from faunadb_sim.log import Later
from faunadb_sim.scheduler import US_PER_MS, Scheduler


class SimWorkers(Workers):
    """The workers of one process lifetime."""

    def __init__(
        self,
        scheduler: Scheduler,
        query_engine: QueryEngine,
        *,
        engine: Callable[[], Engine],
        clock: Clock,
        worker_number: Callable[[], int],
        later: Later,
        act: Callable[[Callable[[], None]], None],
    ) -> None:
        self._scheduler, self._query_engine, self._engine, self._clock = (
            scheduler,
            query_engine,
            engine,
            clock,
        )
        self._worker_number, self._later, self._act = worker_number, later, act
        self._ids: dict[int, IdSource] = {}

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
        def evaluate() -> None:
            job = Job(
                query,
                ts,
                term,
                "",
                self._worker_number(),
                share=1,
                is_pinned=is_pinned,
                known_dead=known_dead,
                is_speculative=is_speculative,
            )
            outcome = self._evaluate(job)
            if isinstance(outcome, JobResult) and outcome.effects and outcome.effects.later_parts:
                self._scheduler.coverage["build step in parts"] += 1
            delay_us = self._scheduler.uniform_us(0, 20 * US_PER_MS)
            self._later(delay_us, "worker done", partial(finish, outcome))

        def finish(outcome: JobResult | FaunaError) -> None:
            if self._clock.monotonic_s() >= deadline_s:
                outcome = DeadlineExceeded("The query took too long.")
            self._act(partial(done, outcome))

        self._later(self._scheduler.uniform_us(0, 20 * US_PER_MS), "worker begin", evaluate)

    def cancel(self, query: Query) -> None:
        """Let the job finish, as a real one does if its result is already on the way."""

    def _evaluate(self, job: Job) -> JobResult | FaunaError:
        ids = self._ids.setdefault(job.worker, IdSource(job.worker, job.share))
        with self._engine().read() as reader:
            return evaluate_job(
                job,
                reader,
                engine=self._query_engine,
                schemas=SchemaCache(),
                ids=ids,
                clock=self._clock,
                approve=_no_passwords,
            )


def _no_passwords(_: object) -> None:
    raise AssertionError("a simulated worker cannot wait for the approval of a password check")
