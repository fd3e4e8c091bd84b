"""Worker processes in virtual time, for queries that exceed the event loop's step budget.

A job reads the state after a random delay, as a real worker reads the file that the member keeps
writing. Its result arrives after another delay, so its effects can conflict with newer writes.
"""

from collections.abc import Callable
from functools import partial

from faunadb.disk.ports import Engine
from faunadb.errors import DeadlineExceeded, FaunaError
from faunadb.fql.runtime.budget import STEPS_IN_WORKER, Budget
from faunadb.model.codec import QueryResponse
from faunadb.node.leader.leader import Evaluated
from faunadb.node.query.engine import EvaluationParams, QueryEngine
from faunadb.node.query.responses import fill_txn_time
from faunadb.node.requests import Query
from faunadb.ports import Clock
from faunadb.store.keyspace.ids import IdSource
from faunadb.store.schema import SchemaCache
from faunadb.store.writes.effects import Effects
from faunadb_sim.log import Later
from faunadb_sim.scheduler import US_PER_MS, Scheduler

_OnResult = Callable[[tuple[QueryResponse, Effects] | FaunaError], None]


class SimWorkers:
    """Implements `Workers` for one process lifetime."""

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

    def write(
        self,
        query: Query,
        ts: int,
        term: int,
        deadline_s: float,
        done: Callable[[Evaluated | FaunaError], None],
    ) -> None:
        def on_result(outcome: tuple[QueryResponse, Effects] | FaunaError) -> None:
            done(outcome if isinstance(outcome, FaunaError) else Evaluated(*outcome))

        self._queue(query, ts, term, deadline_s, on_result)

    def read(
        self,
        query: Query,
        ts: int,
        deadline_s: float,
        done: Callable[[QueryResponse | FaunaError], None],
    ) -> None:
        def on_result(outcome: tuple[QueryResponse, Effects] | FaunaError) -> None:
            done(outcome if isinstance(outcome, FaunaError) else fill_txn_time(outcome[0], ts))

        self._queue(query, ts, 0, deadline_s, on_result)

    def cancel(self, query: Query) -> None:
        """Let the job finish, as a real one does if its result is already on the way."""

    def _queue(
        self, query: Query, ts: int, term: int, deadline_s: float, on_result: _OnResult
    ) -> None:
        evaluated: list[tuple[QueryResponse, Effects]] = []

        def evaluate() -> None:
            evaluated.append(self._evaluate(query, ts, term))
            self._later(self._scheduler.uniform_us(0, 20 * US_PER_MS), "worker done", finish)

        def finish() -> None:
            late = self._clock.monotonic_s() >= deadline_s
            outcome = DeadlineExceeded("The query took too long.") if late else evaluated[0]
            self._act(lambda: on_result(outcome))

        self._later(self._scheduler.uniform_us(0, 20 * US_PER_MS), "worker begin", evaluate)

    def _evaluate(self, query: Query, ts: int, term: int) -> tuple[QueryResponse, Effects]:
        number = self._worker_number()
        ids = self._ids.setdefault(number, IdSource(number, 1))
        with self._engine().read() as reader:
            schemas, budget = SchemaCache(), Budget(STEPS_IN_WORKER)
            if term:
                params = EvaluationParams(ts, budget, lambda: False, ids.generate)
                return self._query_engine.evaluate_write_on_state(
                    query, schemas, reader, params, term
                )
            root = self._query_engine.view(
                reader, partial(schemas.at, reader, ts=ts), ts, ids.generate
            )
            return self._query_engine.execute_with_effects(query, root, budget, (0, 0), term)
