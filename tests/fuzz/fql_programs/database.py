"""In-memory database for the fuzzer that runs queries the way a leader does.

A query is evaluated, its effects are encoded as a log entry, and the entry is applied to the store.
"""

import time
from collections.abc import Iterator
from functools import partial
from typing import Any

import msgspec

from faunadb.api.responses import query_response
from faunadb.errors import InvalidRequest
from faunadb.fql.runtime.budget import STEPS_ON_LOOP, Budget, OverBudget
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.fql.wire.request_body import is_quick_to_decode
from faunadb.fql.wire.tagged import Format
from faunadb.model.codec import QueryResponse
from faunadb.node.query.engine import QueryEngine
from faunadb.node.query.responses import fill_txn_time
from faunadb.node.requests import Access, FeedRequest, Fql, Query, SchemaCall
from faunadb.store.transaction import QueryView
from support.fql.real_store import fake_random_bytes
from support.fql.requests import fql_query
from support.node.cluster import reraise
from support.resources import leaves_nothing_behind
from support.store import LEADER_TERM, StoreHarness, next_build_step

STEPS_MAX = 200_000
PAGES_MAX = 3
EVENT_WRITES = "A(1)!.update({ n: 2 }); A.create({ n: 1 }); A(2)?.delete()"


class Database:
    """A single database. Unexpected exceptions from the query engine propagate to the caller.

    `slowest` is the longest CPU time, in seconds, for which a query would have blocked the event
    loop, together with that query.
    """

    def __init__(self) -> None:
        self._store = StoreHarness(now_us=1_700_000_000_000_000)
        # Stored code with type errors must reach the evaluator, as it does after an import.
        self._engine = QueryEngine(
            b"k" * 32, b"i" * 24, fake_random_bytes(), reraise, typechecked=False
        )
        self.slowest: tuple[float, Any] = (0.0, "")

    @leaves_nothing_behind()
    def run_query(self, program: Any, **options: Any) -> Any:
        """Run a query and return the decoded response body.

        Returns None if the request is invalid or exceeds the step budget.
        """
        query = fql_query(msgspec.json.encode({"query": program}), **options)
        try:
            return self._run_on_loop(program, query)
        except OverBudget:
            pass  # retry with the larger budget of a worker
        except InvalidRequest:
            return None
        try:
            return self._run(query, Budget(STEPS_MAX, deep=True))
        except OverBudget, InvalidRequest:
            return None

    @leaves_nothing_behind()
    def schema(self, action: str, text: str | None = None, **options: Any) -> int:
        """Send a schema API request and return the HTTP status, or 0 if it exceeds the budget."""
        files = () if text is None else (("main.fsl", text),)
        query = Query(SchemaCall(SchemaRequest(action, files, **options)))
        try:
            return self._evaluate(query, Budget(STEPS_MAX, deep=True))[0].http_status
        except OverBudget:
            return 0

    def follow_result(self, response: Any, **options: Any) -> None:
        """Read the pages and event feeds that a response refers to, then send its data as a
        value.
        """
        data = (response or {}).get("data")
        for first in [*find_strings(data, "after", "@set")][:PAGES_MAX]:
            cursor: str | None = first
            for _ in range(PAGES_MAX):
                page = self.run_query(f"Set.paginate('{cursor}', 2)", **options)
                cursor = next(find_strings((page or {}).get("data"), "after"), None)
                if cursor is None:
                    break
        for token in [*find_strings(data, "@stream")][:PAGES_MAX]:
            self.run_query(EVENT_WRITES)
            self._feed(token)
        self.run_query({"fql": ["let x = ", {"value": data}, "\n[x, x == x, '' + x]"]}, **options)

    def _run_on_loop(self, program: Any, query: Query) -> Any:
        if not is_quick_to_decode(query.kind.body):
            raise OverBudget
        start_s = time.thread_time()
        try:
            return self._run(query, Budget(STEPS_ON_LOOP))
        finally:
            elapsed_s = time.thread_time() - start_s
            if elapsed_s > self.slowest[0]:
                self.slowest = elapsed_s, program

    def _run(self, query: Query, budget: Budget) -> Any:
        assert isinstance(query.kind, Fql)
        response, ts = self._evaluate(query, budget)
        return msgspec.json.decode(
            query_response(fill_txn_time(response, ts), Format(query.kind.format), "").body
        )

    def _evaluate(self, query: Query, budget: Budget) -> tuple[QueryResponse, int]:
        ts = self._tick()
        with self._store.kv.read() as reader:
            view = self._view(reader, ts)
            response, view = self._engine.execute(query, view, budget)
        if response.http_status == 200 and query.kind.access is not Access.READ:
            ts = self._commit(view) or ts
        return response, ts

    def _commit(self, view: QueryView) -> int:
        """Commit the writes of a query and finish any index builds.

        Returns the commit timestamp, or 0 if the query wrote nothing.
        """
        effects = view.effects(self._store.overlay.last, LEADER_TERM)
        if effects.read_only:
            return 0
        ts = self._store.commit(effects)
        while effects.schema_changed:
            with self._store.kv.read() as reader:
                build_step = next_build_step(self._view(reader, self._tick()))
            if build_step is None:
                break
            self._store.commit(build_step.effects(self._store.overlay.last, LEADER_TERM))
        return ts

    @leaves_nothing_behind()
    def _feed(self, token: str) -> None:
        ts = self._tick()
        with self._store.kv.read() as reader:
            view, budget = self._view(reader, ts), Budget(STEPS_MAX, deep=True)
            query = Query(FeedRequest(token, PAGES_MAX))
            try:
                msgspec.json.decode(self._engine.execute(query, view, budget)[0].data)
            except OverBudget, InvalidRequest:
                return

    def _view(self, reader: Any, ts: int) -> QueryView:
        schema_of = partial(self._store.schemas.at, reader, ts=ts)
        return self._engine.view(reader, schema_of, ts, self._store.ids.generate)

    def _tick(self) -> int:
        self._store.now_us = max(self._store.now_us, self._store.overlay.last_ts) + 1_000_000
        return self._store.now_us


def find_strings(data: Any, *keys: str) -> Iterator[str]:
    """Yield every string that is stored under one of `keys`, at any depth of `data`."""
    if isinstance(data, dict):
        yield from (value for key, value in data.items() if key in keys and isinstance(value, str))
        data = list(data.values())
    for inner in data if isinstance(data, list) else ():
        yield from find_strings(inner, *keys)
