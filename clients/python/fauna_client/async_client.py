"""The asyncio client. Its arguments, errors and retry behaviour are those of `Client`.

    async with AsyncClient() as client:
        await client.query("Users.all().count()")

Note: connections, and the tasks for discovery and health checks, belong to one event loop. They end
in `close` or with that loop. A client that is still open starts them again on the next loop.
"""

import asyncio
import copy
import os
import random
import weakref
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import suppress
from types import TracebackType
from typing import Any, Self

from fauna_client.connections.pool import AsyncConnectionPool
from fauna_client.discovery import (
    DISCOVERY_INTERVAL_MIN_S,
    DISCOVERY_INTERVAL_S,
    DiscoveryResult,
)
from fauna_client.errors import Unavailable
from fauna_client.paging import feed_pages, set_pages, start_position
from fauna_client.session import Session, SessionAttributes
from fauna_client.settings import (
    CONNECT_TIMEOUT_S,
    CONNECTIONS,
    QUERY_TIMEOUT_S,
    Omitted,
    read_secret,
    read_settings,
)
from fauna_client.steps import Emit, Exchange, Iteration, Outcome, Request, Wait
from fauna_client.subscriptions.channel import RECONNECT_TIMEOUT_S
from fauna_client.subscriptions.iterators import AsyncLiveSubscription, AsyncSubscription
from fauna_client.subscriptions.live import live_results, live_snapshots
from fauna_client.subscriptions.streams import EventStream
from fauna_client.template import Template
from fauna_client.transport import CLOSED_MESSAGE
from fauna_client.values import (
    Event,
    EventSource,
    FeedPage,
    LiveResult,
    LiveSnapshot,
    Page,
    Result,
    SetCursor,
    T_co,
)

CLOSE_WAIT_S = 1.0
_NOT_OPEN_MESSAGE = "the AsyncClient is not open; use `async with` or `await client.open()` first"
_OTHER_LOOP_MESSAGE = (
    "the AsyncClient is in use on another event loop; create a client for each thread or loop"
)


class AsyncClient(SessionAttributes):
    """A client for one event loop at a time. It connects in `open` or `async with`.

    See `Client` for the arguments, the attributes and the details of each method.
    """

    def __init__(
        self,
        endpoint: str | Iterable[str] | None = None,
        *,
        endpoints: Iterable[str] | None = None,
        secret: str | Omitted = Omitted.OMITTED,
        secret_file: str | os.PathLike[str] | None = None,
        connect_timeout: float = CONNECT_TIMEOUT_S,
        query_timeout: float = QUERY_TIMEOUT_S,
        connections: int = CONNECTIONS,
        ca_file: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> None:
        source = read_secret(secret, secret_file)
        settings = read_settings(endpoint, endpoints, source, connections, ca_file, headers=headers)
        self._session = Session(settings, connect_timeout, query_timeout)
        self._core = _Core(self._session)
        self._is_derived = False  # by `with_secret`, so that another client owns the connections
        self._is_closed = False  # applies only to a derived client
        self._subscriptions = weakref.WeakSet[AsyncSubscription]()

    def with_secret(self, secret: str) -> Self:
        """Return a client that uses another secret on the same connections, while they are open."""
        return copy.copy(self)._derive(secret)  # noqa: SLF001 - the same class

    async def open(self) -> None:
        """Connect to the cluster.

        Raises `Unavailable` if no member responds within `connect_timeout`, and `Unauthorized` if
        the secret is rejected.
        """
        self._is_closed = False
        if not self._is_derived:
            await self._core.open()

    async def close(self) -> None:
        """End the subscriptions, and close the connections once running queries finish."""
        if not self._is_derived:
            await self._core.close()
            return
        self._is_closed = True
        for subscription in list(self._subscriptions):
            await subscription.close()

    @property
    def is_connected(self) -> bool:
        """Whether some endpoint has responded and not failed since. Sends no request."""
        return self._is_open and self._session.directory.reachable

    async def get_node_count(self) -> int:
        """Fetch the number of voters and learners, or return 0 if the client is closed."""
        if not self._is_open:
            return 0
        discovery = await self._run(self._session.discover(first=True))
        if discovery.cluster is None:
            raise discovery.auth_error or Unavailable(discovery.last_error)
        return discovery.cluster.node_count

    async def query(
        self,
        query: str | Template[T_co],
        arguments: Mapping[str, Any] | None = None,
        /,
        **named: Any,
    ) -> T_co:
        """Run a query and return its value. See `Client.query` for the exceptions."""
        return (await self.run(query, arguments, **named)).value

    async def run(
        self,
        query: str | Template[T_co],
        arguments: Mapping[str, Any] | None = None,
        /,
        **named: Any,
    ) -> Result[T_co]:
        """Run a query and return its value together with the response metadata."""
        return await self._run(self._session.query(query, {**(arguments or {}), **named}))

    async def explain(
        self,
        query: str | Template[T_co],
        arguments: Mapping[str, Any] | None = None,
        /,
        **named: Any,
    ) -> Result[T_co]:
        """Run a query like `run`, with its plans in `stats["plans"]` and hints in `summary`."""
        values = {**(arguments or {}), **named}
        return await self._run(self._session.query(query, values, explain=True))

    def pages(
        self,
        query: str | Template[Page[T_co]] | Page[T_co] | SetCursor,
        arguments: Mapping[str, Any] | None = None,
        /,
        **named: Any,
    ) -> AsyncIterator[Page[T_co]]:
        """Yield the pages of the set that a query returns, or of a set in an earlier result."""
        return self._iterate(set_pages(self._session, query, {**(arguments or {}), **named}))

    async def items(
        self,
        query: str | Template[Page[T_co]] | Page[T_co] | SetCursor,
        arguments: Mapping[str, Any] | None = None,
        /,
        **named: Any,
    ) -> AsyncIterator[T_co]:
        """Yield the elements of all the pages that `pages` yields."""
        async for page in self.pages(query, arguments, **named):
            for element in page:
                yield element

    def feed(
        self,
        source: str | Template[EventSource[T_co]] | EventSource[T_co],
        *,
        cursor: str | None = None,
        start_ts: int | None = None,
        page_size: int | None = None,
    ) -> AsyncIterator[FeedPage[T_co]]:
        """Yield the pages of events of an event source, or of a query that returns one."""
        start = start_position(cursor, start_ts)
        return self._iterate(feed_pages(self._session, source, start, page_size))

    def stream(
        self,
        source: str | Template[EventSource[T_co]] | EventSource[T_co],
        *,
        cursor: str | None = None,
        start_ts: int | None = None,
        reconnect_timeout: float | None = RECONNECT_TIMEOUT_S,
    ) -> AsyncSubscription[Event[T_co]]:
        """Subscribe to the events that `feed` would return, and to all later ones.

        A query for the source runs in `async with`, or else when the iteration starts.
        """
        stream = EventStream(self._session, start_position(cursor, start_ts), reconnect_timeout)
        return self._subscribe(AsyncSubscription, stream.events(source))

    def live(
        self, query: str | Template[T_co], *, reconnect_timeout: float | None = RECONNECT_TIMEOUT_S
    ) -> AsyncLiveSubscription[LiveResult[T_co]]:
        """Subscribe to the result of a read-only query, and to each change of that result."""
        return self._subscribe(
            AsyncLiveSubscription, live_results(self._session, query, reconnect_timeout)
        )

    def live_group(
        self,
        queries: Mapping[str, str | Template],
        *,
        reconnect_timeout: float | None = RECONNECT_TIMEOUT_S,
    ) -> AsyncLiveSubscription[LiveSnapshot]:
        """Subscribe to several named queries, which share a connection and advance together."""
        return self._subscribe(
            AsyncLiveSubscription, live_snapshots(self._session, queries, reconnect_timeout)
        )

    async def __aenter__(self) -> Self:
        await self.open()
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.close()

    @property
    def _is_open(self) -> bool:
        return not self._is_closed and self._core.is_open

    def _derive(self, secret: str) -> Self:
        """Replace the state that a shallow copy must not share."""
        self._is_derived, self._session = True, self._session.with_secret(secret)
        self._subscriptions = weakref.WeakSet()
        return self

    async def _run[T](self, steps: Exchange[T]) -> T:
        if self._is_closed:
            raise SystemError(CLOSED_MESSAGE)
        return await self._core.run(steps)

    async def _iterate(self, steps: Iteration) -> AsyncIterator[Any]:
        """Yield the values of an iteration that consists of requests."""
        outcome = None
        with suppress(StopIteration):
            while True:
                step = steps.send(outcome)
                outcome = None
                if isinstance(step, Request):
                    outcome = await self._run(step.start())
                elif isinstance(step, Emit):
                    yield step.value

    def _subscribe[S: AsyncSubscription[Any]](self, kind: type[S], steps: Iteration) -> S:
        if not self._is_open:
            raise SystemError(CLOSED_MESSAGE if self._is_closed else self._core.closed_message)
        subscription = kind(steps, self._run)
        self._subscriptions.add(subscription)
        self._core.subscriptions.add(subscription)
        return subscription


class _Core:
    """The connections of an `AsyncClient`, which it shares with the clients from `with_secret`."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._directory = self._session.directory
        self.subscriptions = weakref.WeakSet[AsyncSubscription]()
        self._pool: AsyncConnectionPool | None = None  # None before `open` and after `close`
        self._background: asyncio.Task[None] | None = None
        self._discovery = DiscoveryResult()
        self._active_requests = 0
        self.closed_message = _NOT_OPEN_MESSAGE  # until `open` has succeeded
        session.on_failure = self._on_failure

    @property
    def is_open(self) -> bool:
        return self._pool is not None

    async def open(self) -> None:
        if self._pool is not None:
            return
        await self._start()
        try:
            async with asyncio.timeout(self._session.connect_s):
                await self._discovered.wait()
        except TimeoutError:
            pass
        except BaseException:
            await self.close()
            raise
        if self._discovery.auth_error is not None or self._directory.cluster is None:
            await self.close()
            raise self._discovery.auth_error or Unavailable(
                f"not connected within {self._session.connect_s:g} s: {self._discovery.last_error}"
            )
        self.closed_message = CLOSED_MESSAGE

    async def close(self) -> None:
        pool = self._pool if self._is_on_this_loop() else None
        background = self._background
        self._background = None
        self._pool = None
        for subscription in list(self.subscriptions):
            await subscription.close()
        if pool is None or background is None:
            return
        background.cancel()
        await self._group.__aexit__(None, None, None)
        with suppress(TimeoutError):
            async with asyncio.timeout(CLOSE_WAIT_S):
                while self._active_requests:
                    self._request_finished.clear()
                    await self._request_finished.wait()
        if not self._active_requests:  # Otherwise, the last query to finish closes it.
            await pool.close()

    async def run[T](self, steps: Exchange[T]) -> T:
        if self._pool is not None and not self._is_on_this_loop():
            await self._start()
        pool = self._pool
        if pool is None:
            raise SystemError(self.closed_message)
        self._active_requests += 1
        try:
            return await self._run_steps(steps, pool)
        finally:
            self._active_requests -= 1
            self._request_finished.set()
            if self._pool is None and not self._active_requests:
                await pool.close()

    def _is_on_this_loop(self) -> bool:
        """Return whether the tasks are on the running loop. Raises if another one runs them."""
        if self._background is None:
            return False
        loop = self._background.get_loop()
        if loop is not asyncio.get_running_loop() and loop.is_running():
            raise SystemError(_OTHER_LOOP_MESSAGE)
        return loop.is_running()

    async def _start(self) -> None:
        """Create the connection pool and the tasks on the running loop."""
        if self._background is not None and not self._background.get_loop().is_closed():
            self._background.cancel()  # It ends if its loop ever runs again.
        self._pool = AsyncConnectionPool(self._session)
        self._active_requests = 0
        self._rediscover, self._discovered, self._request_finished = (
            asyncio.Event() for _ in range(3)
        )
        self._group = await asyncio.TaskGroup().__aenter__()  # `close` leaves it.
        self._background = self._group.create_task(self._run_background(self._pool))

    async def _run_background(self, pool: AsyncConnectionPool) -> None:
        """Run discovery and health checks until `close` or the end of the loop cancels them."""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._discovery_loop(pool))
                group.create_task(pool.check_health())
        finally:
            await pool.close()  # No other loop could close the idle connections.

    def _on_failure(self) -> None:
        self._rediscover.set()

    async def _discovery_loop(self, pool: AsyncConnectionPool) -> None:
        while True:
            self._rediscover.clear()
            first = self._directory.cluster is None
            self._discovery = await self._run_steps(self._session.discover(first=first), pool)
            known = self._directory.cluster is not None
            if known or self._discovery.auth_error is not None:
                self._discovered.set()
            if known and first:
                continue
            await asyncio.sleep(DISCOVERY_INTERVAL_MIN_S)
            if self._discovery.cluster is not None:
                try:
                    async with asyncio.timeout(DISCOVERY_INTERVAL_S * random.uniform(0.8, 1.2)):  # noqa: S311
                        await self._rediscover.wait()
                except TimeoutError:
                    pass

    async def _run_steps[T](self, steps: Exchange[T], pool: AsyncConnectionPool) -> T:
        outcome: Outcome = None
        while True:
            try:
                step = steps.send(outcome)
            except StopIteration as end:
                result: T = end.value
                return result
            outcome = None
            if isinstance(step, Wait):
                await asyncio.sleep(step.seconds)
            else:
                outcome = await pool.send(step)
