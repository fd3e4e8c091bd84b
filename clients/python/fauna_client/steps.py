"""The I/O steps that the client's policies request, and their outcomes.

The policies are generators that do no I/O. They yield a step and are resumed with its outcome.
`Client` performs the steps with blocking calls, and `AsyncClient` on an event loop.

An `Exchange` is one request with its retries. An `Iteration` produces a sequence of values, such as
pages or events, from exchanges or from a long-lived response.
"""

import math
import ssl
from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True)
class Send:
    """An HTTP request to send.

    It may wait `pool_s` for an idle connection, `connect_s` to connect, and `read_timeout_s` for
    each chunk of the response. After `overdue_s`, it is abandoned if its endpoint fails a health
    check. After `total_s`, it is abandoned even if its response is still arriving.
    """

    endpoint: str
    method: str
    path: str
    connect_s: float
    read_timeout_s: float
    pool_s: float
    headers: dict[str, str] = field(default_factory=dict)
    body: bytes = b""
    overdue_s: float = math.inf
    total_s: float = math.inf


@dataclass(frozen=True)
class Wait:
    """A pause before the next step. Its outcome is None."""

    seconds: float


@dataclass(frozen=True)
class Responded:
    """A complete response was received. A saturated leader sends a `leader_weight` below 1."""

    status: int
    body: bytes
    retry_after_s: float = 0.0
    leader_weight: float = 1.0


@dataclass(frozen=True)
class NotSent:
    """The request never left the client. If `pool_exhausted`, the endpoint is not at fault."""

    reason: str
    pool_exhausted: bool = False


@dataclass(frozen=True)
class NoResponse:
    """The request may have reached the server, but no complete response was received."""

    reason: str


Step = Send | Wait
Outcome = Responded | NotSent | NoResponse | None
type Exchange[T = None] = Generator[Step, Outcome, T]


@dataclass(frozen=True)
class Request:
    """The exchange that `start` returns, to be run. Its outcome is the result of the exchange."""

    start: Callable[[], Exchange[Any]]


@dataclass(frozen=True)
class Emit:
    """A value for the application, or a `FaunaError` to raise. Its outcome is None."""

    value: Any


class CatchUp(Exception):
    """Thrown into the iteration of live queries, which then emits their present result."""


@dataclass(frozen=True)
class Connect:
    """A connection to open and the bytes to send on it. Its outcome is None or `NotSent`."""

    host: str
    port: int
    tls: ssl.SSLContext | None
    timeout_s: float
    request: bytes = field(repr=False)  # contains the secret


@dataclass(frozen=True)
class Receive:
    """A read from the connection. Its outcome is bytes (empty at the end) or `NoResponse`."""

    timeout_s: float


@dataclass(frozen=True)
class Disconnect:
    """The closing of the connection, if there is one. Its outcome is None."""


IterationStep = Request | Emit | Wait | Connect | Receive | Disconnect
type Iteration[T = None] = Generator[IterationStep, Any, T]
