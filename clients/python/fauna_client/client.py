"""The synchronous, thread-safe client.

    with Client() as client:
        client.query("Users.all().count()")

Each query and subscription runs in its caller's thread. One background thread discovers members,
and another checks their health. This module performs the I/O for the generators of `steps`. A
forked child process gets its own connections.

Note: `close()` lets running queries finish. The last one to finish closes the sockets.
"""

import contextlib
import copy
import os
import random
import threading
import time
import weakref
from collections.abc import Iterable, Iterator, Mapping
from types import TracebackType
from typing import Any, Self

from fauna_client.connections.pool import ConnectionPool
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
from fauna_client.subscriptions.iterators import LiveSubscription, Subscription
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


class Client(SessionAttributes):
    """A connection to one cluster, which threads may share. The constructor connects.

    - `endpoint` or `endpoints`: URLs of members or of a load balancer. The default is
      $FAUNA_ENDPOINT (a comma-separated list) or else http://localhost:8443.
    - `secret`: if omitted, `secret_file`, $FAUNA_SECRET or else "secret". None and "" are invalid.
    - `secret_file`: a file with the secret, which is read again whenever the cluster rejects the
      secret. The default is $FAUNA_SECRET_FILE.
    - `connect_timeout`, `query_timeout`: in seconds.
    - `connections`: the maximum number of sockets for queries.
    - `ca_file`: a PEM file of CA certificates for https endpoints. The default is $FAUNA_CA_FILE or
      else the default trust store of httpx.
    - `headers`: further HTTP headers for queries, feeds and subscriptions, such as `x-query-tags`.

    Raises `Unavailable` if no member responds within `connect_timeout`, and `Unauthorized` if the
    secret is rejected. Both are subclasses of `ConnectionError`. Raises `ValueError` for an invalid
    argument.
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
        self._origin: Client | None = None  # owns the connections of a client from `with_secret`
        self._is_closed = False
        self._subscriptions = weakref.WeakSet[Subscription]()
        self._core = _Core(self._session)
        self._finalizer = weakref.finalize(self, self._core.close, 0.0)
        _CLIENTS.add(self)
        try:
            self._core.connect()
        except BaseException:
            self._finalizer()
            raise

    def with_secret(self, secret: str) -> Self:
        """Return a client that uses another secret on the same connections. Sends no request.

        It never uses `secret_file`. It need not be closed. Closing it ends only its own
        subscriptions, whereas closing the original client closes both. Raises `ValueError` if the
        secret is None or empty.
        """
        return copy.copy(self)._derive(self._origin or self, secret)  # noqa: SLF001 - same class

    @property
    def is_connected(self) -> bool:
        """Whether some endpoint has responded and not failed since. Sends no request."""
        return self._is_open and self._core.directory.reachable

    def get_node_count(self) -> int:
        """Fetch the number of voters and learners, or return 0 if the client is closed.

        Raises `Unavailable` if no member responds within `connect_timeout`.
        """
        return self._core.node_count() if self._is_open else 0

    def query(
        self,
        query: str | Template[T_co],
        arguments: Mapping[str, Any] | None = None,
        /,
        **named: Any,
    ) -> T_co:
        """Run a query and return its value. The arguments become variables in the query.

        Raises `QueryError` if the cluster rejects the query, `Unavailable` if no member accepted
        it, `OutcomeUnknown` if it may have been applied, and `SystemError` if the client is closed.
        """
        return self.run(query, arguments, **named).value

    def run(
        self,
        query: str | Template[T_co],
        arguments: Mapping[str, Any] | None = None,
        /,
        **named: Any,
    ) -> Result[T_co]:
        """Run a query like `query`, and return its value together with the response metadata."""
        return self._run(self._session.query(query, {**(arguments or {}), **named}))

    def explain(
        self,
        query: str | Template[T_co],
        arguments: Mapping[str, Any] | None = None,
        /,
        **named: Any,
    ) -> Result[T_co]:
        """Run a query like `run`, with its plans in `stats["plans"]` and hints in `summary`."""
        values = {**(arguments or {}), **named}
        return self._run(self._session.query(query, values, explain=True))

    def pages(
        self,
        query: str | Template[Page[T_co]] | Page[T_co] | SetCursor,
        arguments: Mapping[str, Any] | None = None,
        /,
        **named: Any,
    ) -> Iterator[Page[T_co]]:
        """Yield the pages of the set that a query returns, or of a set in an earlier result.

        Raises `TypeError` if the query does not return a set.
        """
        return self._iterate(set_pages(self._session, query, {**(arguments or {}), **named}))

    def items(
        self,
        query: str | Template[Page[T_co]] | Page[T_co] | SetCursor,
        arguments: Mapping[str, Any] | None = None,
        /,
        **named: Any,
    ) -> Iterator[T_co]:
        """Yield the elements of all the pages that `pages` yields."""
        for page in self.pages(query, arguments, **named):
            yield from page

    def feed(
        self,
        source: str | Template[EventSource[T_co]] | EventSource[T_co],
        *,
        cursor: str | None = None,
        start_ts: int | None = None,
        page_size: int | None = None,
    ) -> Iterator[FeedPage[T_co]]:
        """Yield the pages of events of an event source, or of a query that returns one.

        The feed starts after `cursor` or `start_ts` (microseconds), or else at the creation of the
        source. It ends at the present. The `error` of a page is raised after that page.
        """
        start = start_position(cursor, start_ts)
        return self._iterate(feed_pages(self._session, source, start, page_size))

    def stream(
        self,
        source: str | Template[EventSource[T_co]] | EventSource[T_co],
        *,
        cursor: str | None = None,
        start_ts: int | None = None,
        reconnect_timeout: float | None = RECONNECT_TIMEOUT_S,
    ) -> Subscription[Event[T_co]]:
        """Subscribe to the events that `feed` would return, and to all later ones.

        After a failure, the stream resumes on another member without losing or repeating an event.
        It raises `Unavailable` after `reconnect_timeout` seconds without a member, unless that is
        None.
        """
        stream = EventStream(self._session, start_position(cursor, start_ts), reconnect_timeout)
        return self._subscribe(Subscription, stream.events(source))

    def live(
        self, query: str | Template[T_co], *, reconnect_timeout: float | None = RECONNECT_TIMEOUT_S
    ) -> LiveSubscription[LiveResult[T_co]]:
        """Subscribe to the result of a read-only query, and to each change of that result.

        The subscription reconnects like `stream`, and raises `QueryError` if the query fails.
        """
        return self._subscribe(
            LiveSubscription, live_results(self._session, query, reconnect_timeout)
        )

    def live_group(
        self,
        queries: Mapping[str, str | Template],
        *,
        reconnect_timeout: float | None = RECONNECT_TIMEOUT_S,
    ) -> LiveSubscription[LiveSnapshot]:
        """Subscribe to several named queries, which share a connection and advance together.

        A query that fails has its error in the snapshots until it recovers.
        """
        return self._subscribe(
            LiveSubscription, live_snapshots(self._session, queries, reconnect_timeout)
        )

    def close(self) -> None:
        """End the subscriptions, and close the connections once running queries finish."""
        self._is_closed = True
        if self._origin is None:
            self._core.close(CLOSE_WAIT_S)
            self._finalizer.detach()
        else:
            self._core.end(self._subscriptions)

    @property
    def _is_open(self) -> bool:
        return not self._is_closed and not self._core.closed

    def _derive(self, origin: Client, secret: str) -> Self:
        """Replace the state that a shallow copy must not share."""
        self._origin, self._session = origin, self._session.with_secret(secret)
        self._subscriptions = weakref.WeakSet()
        _DERIVED_CLIENTS.add(self)
        return self

    def _run[T](self, steps: Exchange[T]) -> T:
        if self._is_closed:
            raise SystemError(CLOSED_MESSAGE)
        return self._core.run(steps)

    def _iterate(self, steps: Iteration) -> Iterator[Any]:
        """Yield the values of an iteration that consists of requests."""
        outcome = None
        with contextlib.suppress(StopIteration):
            while True:
                step = steps.send(outcome)
                outcome = None
                if isinstance(step, Request):
                    outcome = self._run(step.start())
                elif isinstance(step, Emit):
                    yield step.value

    def _subscribe[S: Subscription[Any]](self, kind: type[S], steps: Iteration) -> S:
        if self._is_closed:
            raise SystemError(CLOSED_MESSAGE)
        # The subscription refers to the client, which is therefore not garbage-collected before it.
        subscription = kind(steps, self._run)
        self._core.register(subscription, self._subscriptions)
        return subscription

    def _reset_after_fork(self) -> None:
        """Replace the sockets, locks and threads inherited from the parent process."""
        self._session.reset_after_fork()
        self._subscriptions = weakref.WeakSet()
        if self._origin is not None:
            self._core = self._origin._core  # noqa: SLF001 - the same class
            return
        is_closed = self._core.closed
        self._finalizer.detach()
        self._core = _Core(self._session)
        self._core.closed = is_closed
        self._finalizer = weakref.finalize(self, self._core.close, 0.0)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    def __repr__(self) -> str:
        state = "connected" if self.is_connected else "disconnected" if self._is_open else "closed"
        return f"<fauna_client.Client {state} {', '.join(self._core.directory.order())}>"


_CLIENTS = weakref.WeakSet[Client]()
_DERIVED_CLIENTS = weakref.WeakSet[Client]()


def _reset_clients_after_fork() -> None:
    """Keep parent and child from reading each other's responses on shared sockets."""
    for client in [*_CLIENTS, *_DERIVED_CLIENTS]:
        client._reset_after_fork()  # noqa: SLF001 - defined in this module


os.register_at_fork(after_in_child=_reset_clients_after_fork)


class _Core:
    """The state and I/O of a `Client`.

    The background threads refer only to this object, so an unreferenced `Client` can be
    garbage-collected, which closes it.
    """

    def __init__(self, session: Session) -> None:
        self.directory = session.directory
        self.closed = False
        self._session = session
        self._pool = ConnectionPool(session)
        self._subscriptions = weakref.WeakSet[Subscription]()
        self._changed = threading.Condition()
        self._active_requests = 0
        self._discovery = DiscoveryResult()
        self._discovered = threading.Event()  # set once discovery succeeds or gets a 401
        self._rediscover = threading.Event()  # set after a failure to trigger discovery
        session.on_failure = self._rediscover.set
        self._stop = threading.Event()
        self._threads = [
            threading.Thread(target=target, name="fauna_client", daemon=True)
            for target in (self._discovery_loop, self._pool.check_health)
        ]

    def connect(self) -> None:
        started = time.monotonic()
        self._start_threads()
        self._discovered.wait(self._session.connect_s)
        if self._discovery.auth_error is not None:
            raise self._discovery.auth_error
        if self.directory.cluster is None:
            seconds = time.monotonic() - started
            raise Unavailable(f"not connected within {seconds:.1f} s: {self._discovery.last_error}")

    def _start_threads(self) -> None:
        """Start the background threads if needed. After a fork, the first request starts them."""
        with self._changed:
            for thread in self._threads:
                if thread.ident is None and not self.closed:
                    thread.start()

    def run[T](self, steps: Exchange[T]) -> T:
        self._start_threads()
        with self._in_flight():
            return self._run_steps(steps)

    def register(self, subscription: Subscription, own: weakref.WeakSet[Subscription]) -> None:
        """Arrange for `close` to end a subscription, and add it to its client's `own` ones."""
        self._start_threads()
        with self._changed:
            if self.closed:
                raise SystemError(CLOSED_MESSAGE)
            self._subscriptions.add(subscription)
            own.add(subscription)

    def end(self, subscriptions: weakref.WeakSet[Subscription]) -> None:
        with self._changed:
            for subscription in list(subscriptions):
                subscription.close()

    def node_count(self) -> int:
        discovery = self.run(self._session.discover(first=True))
        if discovery.cluster is None:
            raise discovery.auth_error or Unavailable(discovery.last_error)
        return discovery.cluster.node_count

    def close(self, wait_s: float) -> None:
        with self._changed:
            self.closed = True
            self.end(self._subscriptions)
            self._stop.set()
            self._rediscover.set()
            self._changed.wait_for(lambda: not self._active_requests, wait_s)
            last = not self._active_requests
        if last:
            self._pool.close()
            for thread in self._threads:
                if thread.is_alive() and thread is not threading.current_thread():
                    thread.join(wait_s)

    def _discovery_loop(self) -> None:
        """Refresh the member list periodically and after each failure, until closed."""
        with contextlib.suppress(SystemError):
            while True:
                self._rediscover.clear()
                first = self.directory.cluster is None
                with self._in_flight():
                    self._discovery = self._run_steps(self._session.discover(first=first))
                known = self.directory.cluster is not None
                if known or self._discovery.auth_error is not None:
                    self._discovered.set()
                if (known and first) or self._stop.wait(DISCOVERY_INTERVAL_MIN_S):
                    continue
                if self._discovery.cluster is not None:
                    self._rediscover.wait(DISCOVERY_INTERVAL_S * random.uniform(0.8, 1.2))  # noqa: S311

    def _run_steps[T](self, steps: Exchange[T]) -> T:
        outcome: Outcome = None
        while True:
            try:
                step = steps.send(outcome)
            except StopIteration as end:
                result: T = end.value
                return result
            outcome = None
            if isinstance(step, Wait):
                time.sleep(step.seconds)
            else:
                outcome = self._pool.send(step)

    @contextlib.contextmanager
    def _in_flight(self) -> Iterator[None]:
        with self._changed:
            if self.closed:
                raise SystemError(CLOSED_MESSAGE)
            self._active_requests += 1
        try:
            yield
        finally:
            with self._changed:
                self._active_requests -= 1
                last = self.closed and not self._active_requests
                self._changed.notify_all()
            if last:
                self._pool.close()
