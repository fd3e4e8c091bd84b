"""The connection pools, which send requests and run the health checks for them.

Each connection is a separate httpx client that one request uses at a time, because the pool of
httpcore 1.0.9 is unsafe to share. One thread can close an idle connection just as another starts to
use it, which raises `ReadError: Bad file descriptor`. A cancelled task can leave its connection
reserved forever, so the asyncio pool discards the client of a request that did not finish.
"""

import asyncio
import queue
import socket
import threading
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

import httpx

from fauna_client.connections.health import HealthMonitor
from fauna_client.connections.lanes import Lane, first_lane, lane_limits
from fauna_client.session import Session
from fauna_client.steps import Outcome, Send, Wait
from fauna_client.transport import (
    announces_delay,
    classify_outcome,
    client_arguments,
    request_arguments,
)

_ERRORS = (httpx.HTTPError, httpx.InvalidURL, UnicodeError)
_EXHAUSTED = classify_outcome(httpx.PoolTimeout("all connections are busy"))


class ConnectionPool:
    """The connections of a `Client`. The most recently used one is reused first."""

    def __init__(self, session: Session) -> None:
        self._session = session
        limits = lane_limits(session.settings)
        self._slots = {lane: threading.Semaphore(limit) for lane, limit in limits.items()}
        self._idle: queue.LifoQueue[_Connection] = queue.LifoQueue(session.settings.connections)
        self._monitor = HealthMonitor(session.directory, time.monotonic)
        self._closed = threading.Event()

    def send(self, send: Send) -> Outcome:
        """Send one request as soon as its lane has room."""
        queued_at = time.monotonic()
        slots = self._slots[first_lane(send, self._session.settings.secret)]
        if not slots.acquire(timeout=max(0.0, send.pool_s)):
            return _EXHAUSTED

        def set_aside() -> None:
            nonlocal slots
            if self._slots[Lane.DELAYED].acquire(blocking=False):
                slots.release()
                slots = self._slots[Lane.DELAYED]

        try:
            with (
                self._borrow() as connection,
                self._monitor.watch(send, queued_at, connection.interrupt),
            ):
                waited_s = time.monotonic() - queued_at
                return classify_outcome(connection.request(send, waited_s, set_aside))
        except _ERRORS as error:
            return classify_outcome(error)
        finally:
            slots.release()

    @contextmanager
    def _borrow(self) -> Iterator["_Connection"]:
        try:
            connection = self._idle.get_nowait()
        except queue.Empty:
            connection = _Connection(self._session)
        try:
            yield connection
        finally:
            try:
                self._idle.put_nowait(connection)
            except queue.Full:
                connection.http.close()

    def check_health(self) -> None:
        """Run the health checks until the pool is closed."""
        steps, connection = self._monitor.run(), _Connection(self._session)
        outcome: Outcome = None
        with connection.http:
            while not self._closed.is_set():
                step, outcome = steps.send(outcome), None
                if isinstance(step, Wait):
                    self._closed.wait(step.seconds)
                    continue
                try:
                    outcome = classify_outcome(connection.request(step, 0.0))
                except _ERRORS as error:
                    outcome = classify_outcome(error)

    def close(self) -> None:
        """Close all connections. None may be in use."""
        self._closed.set()
        with suppress(queue.Empty):
            while True:
                self._idle.get_nowait().http.close()


class _Connection:
    """A connection whose request another thread can interrupt."""

    def __init__(self, session: Session) -> None:
        self.http = httpx.Client(**client_arguments(session.ssl_context))
        self._secret = session.settings.secret
        self._socket: socket.socket | None = None

    def request(
        self, send: Send, waited_s: float, on_delay: Callable[[], None] | None = None
    ) -> httpx.Response:
        arguments = request_arguments(send, self._secret, waited_s)
        return self.http.request(**arguments, extensions={"trace": partial(self._trace, on_delay)})

    def interrupt(self) -> None:
        """Make the request fail, unless it is still connecting."""
        if self._socket is not None:
            # The method of `SSLSocket` would discard the TLS state that the request is using.
            with suppress(OSError):
                socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def _trace(
        self, on_delay: Callable[[], None] | None, event: str, details: Mapping[str, Any]
    ) -> None:
        if event in ("connection.connect_tcp.complete", "connection.start_tls.complete"):
            self._socket = details["return_value"].get_extra_info("socket")
        elif on_delay is not None and announces_delay(event, details):
            on_delay()


class AsyncConnectionPool:
    """The connections of an `AsyncClient`."""

    def __init__(self, session: Session) -> None:
        self._arguments = client_arguments(session.ssl_context)
        self._secret = session.settings.secret
        self._idle: list[httpx.AsyncClient] = []
        self._health_http = httpx.AsyncClient(**self._arguments)
        self._idle_max = session.settings.connections
        limits = lane_limits(session.settings)
        self._slots = {lane: asyncio.Semaphore(limit) for lane, limit in limits.items()}
        self._monitor = HealthMonitor(session.directory, time.monotonic)

    async def send(self, send: Send) -> Outcome:
        """Send one request as soon as its lane has room."""
        queued_at = time.monotonic()
        slots = self._slots[first_lane(send, self._secret)]
        try:
            async with asyncio.timeout(send.pool_s):
                await slots.acquire()
        except TimeoutError:
            return _EXHAUSTED

        async def set_aside() -> None:
            nonlocal slots
            if not self._slots[Lane.DELAYED].locked():
                await self._slots[Lane.DELAYED].acquire()
                slots.release()
                slots = self._slots[Lane.DELAYED]

        try:
            request = _AsyncRequest(send, self._secret, time.monotonic() - queued_at, set_aside)
            with self._monitor.watch(send, queued_at, request.interrupt):
                return classify_outcome(await self._run(request))
        except _ERRORS as error:
            return classify_outcome(error)
        finally:
            slots.release()

    async def _run(self, request: "_AsyncRequest") -> httpx.Response:
        http = self._idle.pop() if self._idle else httpx.AsyncClient(**self._arguments)
        try:
            response = await request.run(http)
        except (Exception, asyncio.CancelledError):
            await http.aclose()
            raise
        if len(self._idle) < self._idle_max:
            self._idle.append(http)
        else:
            await http.aclose()
        return response

    async def close(self) -> None:
        """Close all connections. None may be in use."""
        while self._idle:
            await self._idle.pop().aclose()

    async def check_health(self) -> None:
        """Run the health checks until the task is cancelled."""
        steps = self._monitor.run()
        outcome: Outcome = None
        async with self._health_http as http:
            while True:
                step, outcome = steps.send(outcome), None
                if isinstance(step, Wait):
                    await asyncio.sleep(step.seconds)
                    continue
                try:
                    request = _AsyncRequest(step, self._secret, 0.0)
                    outcome = classify_outcome(await request.run(http))
                except _ERRORS as error:
                    outcome = classify_outcome(error)


class _AsyncRequest:
    """A request that another task can interrupt."""

    def __init__(
        self,
        send: Send,
        secret: str,
        waited_s: float,
        on_delay: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self._on_delay = on_delay
        self._arguments = request_arguments(send, secret, waited_s)
        self._timeout = asyncio.timeout(None)
        self._is_connected = False

    async def run(self, http: httpx.AsyncClient) -> httpx.Response:
        try:
            async with self._timeout:
                return await http.request(**self._arguments, extensions={"trace": self._trace})
        finally:
            self._is_connected = False  # A timeout that has been left cannot be rescheduled.

    def interrupt(self) -> None:
        """Make `run` raise `TimeoutError`, unless it is still connecting."""
        if self._is_connected and not self._timeout.expired():
            self._timeout.reschedule(0)

    async def _trace(self, event: str, details: Mapping[str, Any]) -> None:
        if event == "http11.send_request_headers.started":
            self._is_connected = True
        elif event == "connection.connect_tcp.complete":
            self._stream = details["return_value"]
        elif event == "connection.start_tls.failed":
            # httpcore 1.0.9 leaves the socket open if the task is cancelled during the handshake.
            await self._stream.aclose()
        elif self._on_delay is not None and announces_delay(event, details):
            await self._on_delay()
