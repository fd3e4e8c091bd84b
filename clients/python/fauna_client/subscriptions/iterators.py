"""The iterators of streams and live queries, which perform their steps on a socket of their own.

An iterator reads only while its consumer waits for a value, so it needs no thread or task. It keeps
the current step until that has an outcome. A wait that is cancelled therefore loses nothing, and
the next one repeats the step.
"""

import asyncio
import copy
import inspect
import socket
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Generic, Self, cast

from fauna_client.errors import FaunaError
from fauna_client.steps import (
    CatchUp,
    Connect,
    Disconnect,
    Emit,
    Exchange,
    Iteration,
    IterationStep,
    NoResponse,
    NotSent,
    Receive,
    Request,
    Wait,
)
from fauna_client.transport import describe
from fauna_client.values import T_co

READ_BYTES = 256 * 1024
# Keepalive probes detect an unreachable host within 25 s. Not every platform has these options.
_KEEPALIVE = {"TCP_KEEPIDLE": 10, "TCP_KEEPINTVL": 5, "TCP_KEEPCNT": 3}
_CONTINUE = Wait(0.0)
_BEFORE_CONNECTING = (Request, Wait)


class _Progress:
    """An iteration and its current step, which is None after its end."""

    def __init__(self, steps: Iteration) -> None:
        self._steps = steps
        self.step: IterationStep | None = _CONTINUE

    def resume(self, outcome: Any) -> None:
        """Advance to the next step. If the outcome is an error, raise it in the iteration."""
        self.step = None
        with suppress(StopIteration):
            if isinstance(outcome, FaunaError | CatchUp):
                self.step = self._steps.throw(outcome)
            else:
                self.step = self._steps.send(outcome)

    def take(self, step: Emit) -> Any:
        """Return the value of the current step, or raise it if it is an error."""
        self.step = _CONTINUE
        if isinstance(step.value, FaunaError):
            raise copy.copy(step.value)  # A stored traceback would keep the connection open.
        return step.value

    def catch_up(self) -> None:
        if inspect.getgeneratorstate(self._steps) == inspect.GEN_SUSPENDED:
            self.resume(CatchUp())


class Subscription(Generic[T_co]):
    """An iterator over an event stream or the results of live queries.

    One thread at a time may iterate. Any thread may call `close`, which ends the iteration. A
    subscription closes itself after a final error and when it is garbage-collected.
    """

    def __init__(self, steps: Iteration, run: Callable[[Exchange[Any]], Any]) -> None:
        self._progress = _Progress(steps)
        self._run = run
        self._socket: socket.socket | None = None
        self._closed = threading.Event()
        self._iterating = threading.Lock()
        self._advance(lambda step: isinstance(step, _BEFORE_CONNECTING))

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T_co:
        self._advance(lambda step: not isinstance(step, Emit))
        step = self._progress.step
        if self._closed.is_set() or not isinstance(step, Emit):
            raise StopIteration
        return cast("T_co", self._progress.take(step))

    def close(self) -> None:
        """End the iteration and close the connection. Idempotent."""
        self._closed.set()
        if self._iterating.acquire(blocking=False):
            self._disconnect()
            self._iterating.release()
        elif (connection := self._socket) is not None:
            # This wakes the iterating thread, which closes the socket. The method of `SSLSocket`
            # would also discard the TLS state that the thread is using.
            with suppress(OSError):
                socket.socket.shutdown(connection, socket.SHUT_RDWR)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __del__(self) -> None:
        self._disconnect()

    def _advance(self, is_due: Callable[[IterationStep], bool]) -> None:
        """Perform steps for as long as `is_due` accepts them."""
        try:
            with self._iterating:
                while not self._closed.is_set() and (step := self._progress.step) and is_due(step):
                    outcome = self._perform(step)
                    if not self._closed.is_set():
                        self._progress.resume(outcome)
        finally:
            if self._closed.is_set() or self._progress.step is None:
                self.close()

    def _perform(self, step: IterationStep) -> Any:
        match step:
            case Request():
                try:
                    return self._run(step.start())
                except FaunaError as error:
                    return error
            case Wait():
                self._closed.wait(step.seconds)
            case Connect():
                return self._connect(step)
            case Receive():
                return self._receive(step)
            case Disconnect():
                self._disconnect()
        return None

    def _connect(self, step: Connect) -> NotSent | None:
        self._disconnect()
        try:
            self._socket = socket.create_connection((step.host, step.port), step.timeout_s)
            _enable_keepalive(self._socket)
            if step.tls is not None:
                self._socket = step.tls.wrap_socket(self._socket, server_hostname=step.host)
            self._socket.sendall(step.request)
        except (OSError, UnicodeError) as error:
            return NotSent(describe(error))
        return None

    def _receive(self, step: Receive) -> bytes | NoResponse:
        assert self._socket is not None
        try:
            self._socket.settimeout(step.timeout_s)
            return self._socket.recv(READ_BYTES)
        except OSError as error:
            return NoResponse(describe(error))

    def _disconnect(self) -> None:
        connection = self._socket
        self._socket = None
        if connection is not None:
            connection.close()


class AsyncSubscription(Generic[T_co]):
    """The asyncio counterpart of `Subscription`. A cancelled wait for a value loses nothing."""

    def __init__(self, steps: Iteration, run: Callable[[Exchange[Any]], Awaitable[Any]]) -> None:
        self._progress = _Progress(steps)
        self._run = run
        self._connection: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None
        self._loop: asyncio.AbstractEventLoop | None = None  # That of the connection.
        self._is_closed = False

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T_co:
        await self._advance(lambda step: not isinstance(step, Emit))
        step = self._progress.step
        if self._is_closed or not isinstance(step, Emit):
            raise StopAsyncIteration
        return cast("T_co", self._progress.take(step))

    async def close(self) -> None:
        """End the iteration and close the connection. Idempotent."""
        self._is_closed = True
        self._disconnect()

    async def __aenter__(self) -> Self:
        await self._advance(lambda step: isinstance(step, _BEFORE_CONNECTING))
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __del__(self) -> None:
        self._disconnect()

    async def _advance(self, is_due: Callable[[IterationStep], bool]) -> None:
        """Perform steps for as long as `is_due` accepts them."""
        try:
            while not self._is_closed and (step := self._progress.step) and is_due(step):
                outcome = await self._perform(step)
                if not self._is_closed:
                    self._progress.resume(outcome)
        finally:
            if self._is_closed or self._progress.step is None:
                await self.close()

    async def _perform(self, step: IterationStep) -> Any:
        match step:
            case Request():
                try:
                    return await self._run(step.start())
                except FaunaError as error:
                    return error
            case Wait():
                await asyncio.sleep(step.seconds)
            case Connect():
                return await self._connect(step)
            case Receive():
                return await self._receive(step)
            case Disconnect():
                self._disconnect()
        return None

    async def _connect(self, step: Connect) -> NotSent | None:
        try:
            async with asyncio.timeout(step.timeout_s):
                self._connection = await asyncio.open_connection(step.host, step.port, ssl=step.tls)
            self._loop = asyncio.get_running_loop()
            (_, writer) = self._connection
            if (connection := writer.get_extra_info("socket")) is not None:
                _enable_keepalive(connection)
            writer.write(step.request)
        except (OSError, UnicodeError) as error:
            return NotSent(describe(error))
        return None

    async def _receive(self, step: Receive) -> bytes | NoResponse:
        assert self._connection is not None
        reader, _ = self._connection
        if self._loop is not asyncio.get_running_loop():
            return NoResponse("the event loop of the connection has ended")
        try:
            async with asyncio.timeout(step.timeout_s):
                return await reader.read(READ_BYTES)
        except OSError as error:
            return NoResponse(describe(error))

    def _disconnect(self) -> None:
        connection = self._connection
        self._connection = None
        if connection is not None:
            with suppress(RuntimeError):  # Its event loop is closed.
                connection[1].transport.abort()


class LiveSubscription(Subscription[T_co]):
    """A subscription to live queries. After a `QueryError`, iterate again to await its recovery."""

    def catch_up(self) -> T_co:
        """Return a result that includes every acknowledged write, even if it has not changed."""
        self._progress.catch_up()
        return next(self)


class AsyncLiveSubscription(AsyncSubscription[T_co]):
    """The asyncio counterpart of `LiveSubscription`."""

    async def catch_up(self) -> T_co:
        """Return a result that includes every acknowledged write, even if it has not changed."""
        self._progress.catch_up()
        return await anext(self)


def _enable_keepalive(connection: socket.socket) -> None:
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in _KEEPALIVE.items():
        if hasattr(socket, name):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
