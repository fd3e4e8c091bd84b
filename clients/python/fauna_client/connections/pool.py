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
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import httpx

from fauna_client.connections.health import HealthMonitor
from fauna_client.session import Session
from fauna_client.steps import Outcome, Send, Wait
from fauna_client.transport import classify_outcome, client_arguments, request_arguments

_ERRORS = (httpx.HTTPError, httpx.InvalidURL, UnicodeError)
_EXHAUSTED = classify_outcome(httpx.PoolTimeout("all connections are busy"))


class ConnectionPool:
    """The connections of a `Client`. The most recently used one is reused first."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._idle: queue.LifoQueue[_Connection] = queue.LifoQueue()
        self._connections = [_Connection(session) for _ in range(session.settings.connections)]
        for connection in self._connections:
            self._idle.put(connection)
        self._monitor = HealthMonitor(session.directory, time.monotonic)
        self._closed = threading.Event()

    def send(self, send: Send) -> Outcome:
        """Send one request as soon as a connection is idle."""
        queued_at = time.monotonic()
        try:
            connection = self._idle.get(timeout=max(0.0, send.pool_s))
        except queue.Empty:
            return _EXHAUSTED
        try:
            with self._monitor.watch(send, queued_at, connection.interrupt):
                return classify_outcome(connection.request(send, time.monotonic() - queued_at))
        except _ERRORS as error:
            return classify_outcome(error)
        finally:
            self._idle.put(connection)

    def check_health(self) -> None:
        """Run the health checks until the pool is closed."""
        steps = self._monitor.run()
        connection = _Connection(self._session)
        outcome: Outcome = None
        with connection.http:
            while not self._closed.is_set():
                step = steps.send(outcome)
                outcome = None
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
        for connection in self._connections:
            connection.http.close()


class _Connection:
    """A connection whose request another thread can interrupt."""

    def __init__(self, session: Session) -> None:
        self.http = httpx.Client(**client_arguments(session.ssl_context))
        self._socket: socket.socket | None = None

    def request(self, send: Send, waited_s: float) -> httpx.Response:
        arguments = request_arguments(send, waited_s)
        return self.http.request(**arguments, extensions={"trace": self._trace})

    def interrupt(self) -> None:
        """Make the request fail, unless it is still connecting."""
        if self._socket is not None:
            # The method of `SSLSocket` would discard the TLS state that the request is using.
            with suppress(OSError):
                socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def _trace(self, event: str, details: Mapping[str, Any]) -> None:
        if event in ("connection.connect_tcp.complete", "connection.start_tls.complete"):
            self._socket = details["return_value"].get_extra_info("socket")


class AsyncConnectionPool:
    """The connections of an `AsyncClient`."""

    def __init__(self, session: Session) -> None:
        self._arguments = client_arguments(session.ssl_context)
        self._idle: list[httpx.AsyncClient] = []
        self._health_http = httpx.AsyncClient(**self._arguments)
        self._slots = asyncio.Semaphore(session.settings.connections)
        self._monitor = HealthMonitor(session.directory, time.monotonic)

    async def send(self, send: Send) -> Outcome:
        """Send one request as soon as a connection is idle."""
        queued_at = time.monotonic()
        try:
            async with asyncio.timeout(send.pool_s):
                await self._slots.acquire()
        except TimeoutError:
            return _EXHAUSTED
        try:
            request = _AsyncRequest(send, time.monotonic() - queued_at)
            with self._monitor.watch(send, queued_at, request.interrupt):
                return classify_outcome(await self._run(request))
        except _ERRORS as error:
            return classify_outcome(error)
        finally:
            self._slots.release()

    async def _run(self, request: _AsyncRequest) -> httpx.Response:
        http = self._idle.pop() if self._idle else httpx.AsyncClient(**self._arguments)
        try:
            response = await request.run(http)
        except Exception, asyncio.CancelledError:
            await http.aclose()
            raise
        self._idle.append(http)
        return response

    async def close(self) -> None:
        """Close the idle connections."""
        while self._idle:
            await self._idle.pop().aclose()

    async def check_health(self) -> None:
        """Run the health checks until the task is cancelled."""
        steps = self._monitor.run()
        outcome: Outcome = None
        async with self._health_http as http:
            while True:
                step = steps.send(outcome)
                outcome = None
                if isinstance(step, Wait):
                    await asyncio.sleep(step.seconds)
                    continue
                try:
                    request = _AsyncRequest(step, 0.0)
                    outcome = classify_outcome(await request.run(http))
                except _ERRORS as error:
                    outcome = classify_outcome(error)


class _AsyncRequest:
    """A request that another task can interrupt."""

    def __init__(self, send: Send, waited_s: float) -> None:
        self._arguments = request_arguments(send, waited_s)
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
