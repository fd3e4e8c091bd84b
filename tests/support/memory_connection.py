"""Client connections to an `HttpServer` without sockets, so that a test controls every read."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any

from faunadb.api.auth.header import Authenticator
from faunadb.api.limits import Limits
from faunadb.api.transport.server import HttpServer
from faunadb.node.tenants.budget import MemoryBudget
from support.http_server import FakeDatabase


class MemoryConnection:
    """The transport of one connection. `writes` holds the data of each write by the server."""

    def __init__(self, server: HttpServer) -> None:
        self.writes: list[bytes] = []
        self.is_closed = False
        self._protocol = server._accept(lambda: None)
        transport: Any = self
        self._protocol.connection_made(transport)

    async def send(self, data: bytes) -> None:
        """Deliver `data` as one read, and wait until the server has parsed it and responded."""
        intake = self._protocol._intake
        if data and not self.is_closed:
            self._protocol.data_received(data)
        while intake._is_queued:  # noqa: ASYNC110 - there is no event for this
            await asyncio.sleep(0)
        await asyncio.sleep(0)

    def take(self) -> bytes:
        """Return and forget what the server has written."""
        data, self.writes = b"".join(self.writes), []
        return data

    def write(self, data: bytes) -> None:
        self.writes.append(data)

    def close(self) -> None:
        if not self.is_closed:
            self.is_closed = True
            asyncio.get_running_loop().call_soon(self._protocol.connection_lost, None)

    abort = close

    def is_closing(self) -> bool:
        return self.is_closed

    def can_write_eof(self) -> bool:
        return False

    def get_extra_info(self, name: str) -> None:
        pass

    def get_write_buffer_size(self) -> int:
        return 0

    def set_write_buffer_limits(self, high: int) -> None:
        pass

    def pause_reading(self) -> None:
        pass

    def resume_reading(self) -> None:
        pass


@contextlib.asynccontextmanager
async def memory_server(
    database: FakeDatabase, limits: Limits | None = None, memory: MemoryBudget | None = None
) -> AsyncIterator[HttpServer]:
    """Yield a server that does not listen. Fails if it raises an exception or leaks a budget."""
    errors: list[dict[str, Any]] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
    server = HttpServer(database, Authenticator("secret"), limits, memory=memory)
    yield server
    await server.close()
    state = server.state
    if errors:
        raise AssertionError(errors[0]["message"]) from errors[0].get("exception")
    held = state.bodies_bytes, state.memory.client_bytes, state.input.anonymous_bytes
    assert (0, 0, 0, 0, 0) == (*held, state.input.unsent_bytes, len(state.in_flight))
    assert 0 == state.streams.backlogs.used
