"""The query engine on the production store, for tests that compare complete responses."""

import json
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from copy import copy
from typing import Any

from faunadb.errors import InvalidRequest
from faunadb.fql.auth.credentials import decode_secret
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.fql.wire.tagged import fill_transaction_time
from faunadb.model.codec import FEATURE_LEVEL, QueryResponse, RaiseFeatureLevel
from faunadb.node.query.engine import QueryEngine
from faunadb.node.query.sliced_reader import SlicedReader
from faunadb.node.requests import Caller, FeedRequest, Fql, Import, Query, SchemaCall
from faunadb.server.process.system import SystemClock
from faunadb.store.columns.reading import CacheReads
from faunadb.store.keyspace.ports import Reader
from faunadb.store.transaction import QueryView
from support.fql.real_store import fake_random_bytes
from support.fql.specification import KEY, STEPS_MAX
from support.resources import leaves_nothing_behind
from support.store import LEADER_TERM, StoreHarness, next_build_step

SECOND_US = 1_000_000


def _reraise(error: Exception) -> None:
    raise error


class EngineStore:
    """One member without Raft. Each request advances its clock by exactly one second.

    `who` is a scope of the root secret, such as "server", "child:admin" or "@role/R", or the
    secret of a key or token. Queries use the column cache only with a `cache_mode`.
    """

    cache_mode = ""  # one of `column_cache.MODES`
    cache_bytes_max = 10**9

    def __init__(self, *, typechecked: bool = True, feature_level: int = FEATURE_LEVEL) -> None:
        self.world = StoreHarness()
        self.raise_feature_level(feature_level)
        self.now_us = self.world.now_us
        self.engine = QueryEngine(KEY, b"1", fake_random_bytes(), _reraise, typechecked=typechecked)
        self._read: Callable[[], AbstractContextManager[Reader]] | None = None

    def take_data_of(self, other: EngineStore) -> None:
        """Continue from the data and the time of `other`, without any of its caches."""
        world = other.world
        self.world = StoreHarness(copy(world.kv), world.now_us, log=list(world.log))
        self.world.ids = copy(world.ids)
        self.now_us = other.now_us

    def raise_feature_level(self, level: int = FEATURE_LEVEL) -> None:
        self.world.append(RaiseFeatureLevel(level))
        self.world.apply()

    def query(
        self,
        text: str,
        who: str = "admin",
        *,
        commit: bool = True,
        form: str = "simple",
        typecheck: bool | None = False,
        hints: bool = True,
        explain: bool = False,
        **arguments: Any,
    ) -> dict[str, Any]:
        """Return the status, data or error, summary and statistics of a query.

        A `typecheck` of None selects the database's setting, as a client does by default.
        """
        body = json.dumps({"query": text, "arguments": arguments}).encode()
        query = Query(Fql(body, form, typecheck, hints, explain), caller=caller_of(who))
        return self._execute(query, commit=commit)

    def data(self, text: str, who: str = "admin", **arguments: Any) -> Any:
        """Return the data of a query that succeeds."""
        response = self.query(text, who, **arguments)
        assert response["status"] == 200, response
        return response["data"]

    def error(self, text: str, who: str = "admin", **arguments: Any) -> str:
        """Return the error code of a query that fails."""
        response = self.query(text, who, **arguments)
        assert response["status"] != 200, response
        return str(response["data"]["code"])

    def schema(self, request: SchemaRequest, who: str = "admin") -> dict[str, Any]:
        return self._execute(
            Query(SchemaCall(request), caller=caller_of(who)), commit=request.writes
        )

    def import_request(self, body: bytes, who: str = "admin") -> dict[str, Any]:
        return self._execute(Query(Import(body), caller=caller_of(who)), commit=True)

    @leaves_nothing_behind()
    def feed(self, request: FeedRequest, who: str = "admin") -> dict[str, Any]:
        """Return a page of events, or the message of an invalid request under "invalid"."""
        self.now_us += SECOND_US
        query = Query(request, caller=caller_of(who))
        with self.world.kv.read() as reader:
            view = self.engine.view(
                reader, self._schemas(reader), self.now_us, self.world.ids.generate
            )
            try:
                response, _ = self.engine.execute(query, view, _budget())
            except InvalidRequest as error:
                return {"invalid": str(error)}
        page: dict[str, Any] = json.loads(response.data)
        return page

    @contextmanager
    def as_worker(self) -> Iterator[None]:
        """Let the queries inside the block read the store as a worker does, which allows blocks."""
        self._read = lambda: closing(SlicedReader(self.world.kv, SystemClock()))
        try:
            yield
        finally:
            self._read = None

    @leaves_nothing_behind()
    def build_step(self, **changes: Any) -> bool:
        """Run one step of an index build. Return False if no build is pending."""
        self.now_us += SECOND_US
        with self.world.kv.read() as reader:
            ids = self.world.ids.generate
            view = next_build_step(
                self.engine.view(reader, self._schemas(reader), self.now_us, ids), **changes
            )
            if view is not None:
                self._commit(view)
        return view is not None

    def view(self, reader: Reader, ts: int) -> QueryView:
        """Return a view of the root database for a query at `ts`."""
        world = self.world
        view = self.engine.view(
            reader, lambda number: world.schemas.at(reader, number, ts), ts, world.ids.generate
        )
        if self.cache_mode:
            limit = self.cache_bytes_max
            world.columns.bytes_max = lambda: limit
            world.columns.trim()
            if self.cache_mode == "cold":
                world.columns.clear()
            view.cache = CacheReads(world.columns)
        return view

    def _schemas(self, reader: Any) -> Any:
        return lambda number: self.world.schemas.at(reader, number, self.now_us)

    def _execute(self, query: Query, *, commit: bool) -> dict[str, Any]:
        return _decoded(self.respond(query, commit=commit), self.now_us)

    @leaves_nothing_behind()
    def respond(self, query: Query, *, commit: bool) -> QueryResponse:
        """Return the engine's own response to any request."""
        self.now_us += SECOND_US
        with (self._read or self.world.kv.read)() as reader:
            root = self.view(reader, self.now_us)
            response, view = self.engine.execute(query, root, _budget())
            if commit and response.http_status == 200:
                self._commit(view)
        return response

    def _commit(self, view: QueryView) -> None:
        effects = view.effects(self.world.overlay.last, LEADER_TERM)
        if not effects.read_only:
            self.world.now_us = self.now_us - 1
            self.world.commit(effects)


def _budget() -> Budget:
    return Budget(STEPS_MAX, deep=True)


def caller_of(who: str) -> Caller:
    secret, _, scope = who.partition(":")
    if (claim := decode_secret(secret)) is not None:
        return Caller("", claim=claim, requested_role=scope)
    *path, role = who.split(":")
    return Caller(role, tuple(path))


def _decoded(response: QueryResponse, ts: int) -> dict[str, Any]:
    return {
        "status": response.http_status,
        "data": json.loads(fill_transaction_time(response.data, ts)),
        "summary": response.summary,
        "stats": json.loads(response.stats),
    }
