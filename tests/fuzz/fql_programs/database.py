"""One database in memory that answers as a leader does: language, effects, log entry, state."""

import time
from collections.abc import Iterator
from functools import partial
from typing import Any

import msgspec

from faunadb.api.responses import query_response
from faunadb.errors import InvalidRequest
from faunadb.fql.runtime.budget import STEPS_ON_LOOP, Budget, OverBudget
from faunadb.fql.schema_api.endpoints import SchemaAsked
from faunadb.fql.wire.tagged import Format
from faunadb.model.codec import Answer
from faunadb.node.query.engine import At, Language, fill
from faunadb.node.query.feed_request import FeedAsked
from faunadb.node.query.request import Query
from faunadb.store.transaction import QueryView
from support.fql.real_store import draw
from support.node.cluster import raised
from support.store import LEADER_TERM, World

STEPS_MAX = 200_000
PAGES_MAX = 3
CHANGES = "A(1)!.update({ n: 2 }); A.create({ n: 1 }); A(2)?.delete()"


class Database:
    """What breaks the language is raised.

    `slowest` is the longest turn on an event loop in seconds of computing, and its program.
    """

    def __init__(self) -> None:
        self._world = World(now_us=1_700_000_000_000_000)
        self._language = Language(b"k" * 32, b"i" * 24, draw(), raised)
        self.slowest: tuple[float, Any] = (0.0, "")

    def ask(self, program: Any, **options: Any) -> Any:
        """Return the answer as a client reads it, None for what is too long or no request."""
        query = Query(msgspec.json.encode({"query": program}), **options)
        try:
            return self._answer_on_loop(program, query)
        except OverBudget:
            pass  # a worker has more
        except InvalidRequest:
            return None
        try:
            return self._answer(query, Budget(STEPS_MAX, deep=True))
        except (OverBudget, InvalidRequest):
            return None

    def schema(self, action: str, text: str | None = None, **options: Any) -> int:
        """Ask for something of the schema's files; return the status, 0 for what is too long."""
        files = () if text is None else (("main.fsl", text),)
        query = Query(b"", schema=SchemaAsked(action, files, **options))
        try:
            return self._evaluated(query, Budget(STEPS_MAX, deep=True))[0].http_status
        except OverBudget:
            return 0

    def follow(self, answer: Any, **options: Any) -> None:
        """Read the pages and events that an answer leads to, and give its value back."""
        data = (answer or {}).get("data")
        for first in [*found(data, "after", "@set")][:PAGES_MAX]:
            cursor: str | None = first
            for _ in range(PAGES_MAX):
                page = self.ask(f"Set.paginate('{cursor}', 2)", **options)
                cursor = next(found((page or {}).get("data"), "after"), None)
                if cursor is None:
                    break
        for token in [*found(data, "@stream")][:PAGES_MAX]:
            self.ask(CHANGES)
            self._feed(token)
        self.ask({"fql": ["let x = ", {"value": data}, "\n[x, x == x, '' + x]"]}, **options)

    def _answer_on_loop(self, program: Any, query: Query) -> Any:
        if self._language.is_large(query):
            raise OverBudget
        began_s = time.thread_time()
        try:
            return self._answer(query, Budget(STEPS_ON_LOOP))
        finally:
            took_s = time.thread_time() - began_s
            if took_s > self.slowest[0]:
                self.slowest = took_s, program

    def _answer(self, query: Query, budget: Budget) -> Any:
        answer, ts = self._evaluated(query, budget)
        return msgspec.json.decode(query_response(fill(answer, ts), Format(query.format), "").body)

    def _evaluated(self, query: Query, budget: Budget) -> tuple[Answer, int]:
        ts = self._tick()
        with self._world.kv.read() as reader:
            view = self._view(reader, ts)
            answer, view = self._language.answer(query, view, budget)
        if answer.http_status == 200 and (query.schema is None or query.schema.writes):
            ts = self._commit(view) or ts
        return answer, ts

    def _commit(self, view: QueryView) -> int:
        """Write what a query leaves behind, and let indexes be built; return its time or 0."""
        effects = view.effects(self._world.overlay.last, LEADER_TERM)
        if effects.read_only:
            return 0
        ts = self._world.commit(effects)
        while effects.schema_changed:
            with self._world.kv.read() as reader:
                more = self._view(reader, self._tick()).fill_index()
            if more is None:
                break
            self._world.commit(more.effects(self._world.overlay.last, LEADER_TERM))
        return ts

    def _feed(self, token: str) -> None:
        ts = self._tick()
        with self._world.kv.read() as reader:
            at = At(ts, Budget(STEPS_MAX, deep=True), lambda: False, self._world.ids.draw)
            schema_of = partial(self._world.schemas.at, reader, ts=ts)
            query = Query(b"", feed=FeedAsked(token, PAGES_MAX))
            try:
                msgspec.json.decode(self._language.feed(query, schema_of, reader, at).data)
            except (OverBudget, InvalidRequest):
                return

    def _view(self, reader: Any, ts: int) -> QueryView:
        schema_of = partial(self._world.schemas.at, reader, ts=ts)
        return self._language.view(reader, schema_of, ts, self._world.ids.draw)

    def _tick(self) -> int:
        self._world.now_us = max(self._world.now_us, self._world.overlay.last_ts) + 1_000_000
        return self._world.now_us


def found(data: Any, *keys: str) -> Iterator[str]:
    """Yield the texts that stand somewhere under one of these keys."""
    if isinstance(data, dict):
        yield from (value for key, value in data.items() if key in keys and isinstance(value, str))
        data = list(data.values())
    for inner in data if isinstance(data, list) else ():
        yield from found(inner, *keys)
