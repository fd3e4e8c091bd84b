"""The record of a request on the client port, and the failure boundary of all endpoints.

An endpoint consists of steps: its handler, and usually one that gets the outcome of a query. A step
takes the request. It returns the response, or None if a later step will.
"""

from collections.abc import Callable
from functools import partial
from typing import TypeVar

import msgspec

from faunadb.api.headers import Options
from faunadb.api.responses import INTERNAL_ERROR, AnyResponse, Respond, protocol_error
from faunadb.errors import FaunaError
from faunadb.failures import FAILURES, Boundary
from faunadb.node.requests import Caller, Cancel, Kind

T = TypeVar("T")
Step = Callable[["Request", T], AnyResponse | None]


def discard(_: AnyResponse) -> None:
    """Drop a response for which no connection waits."""


class Request(msgspec.Struct, eq=False):
    """An HTTP request. Header names are lower case, and the last duplicate wins."""

    method: str
    target: str
    headers: dict[str, str]
    body: bytes = b""
    source: str = ""  # the IP address of the connection's peer
    caller: Caller | FaunaError | None = None  # the result of `Gate`; None until it is known
    # Called with the caller's tenant if `Routes` accepts the secret.
    on_authenticated: Callable[[tuple[int, ...]], None] | None = None
    respond: Respond = discard  # set by `Routes.handle`
    kind: Kind | None = None  # of the request's query, once it has been submitted
    cancel: Cancel | None = None  # stops that query
    # Only for `/query/1`:
    options: Options = Options()
    submitted_s: float = 0.0
    took_ms: int = 0

    @property
    def path(self) -> str:
        return self.target.partition("?")[0]

    @property
    def query_string(self) -> str:
        return self.target.partition("?")[2]

    def run(self, step: Step[T], argument: T) -> None:
        """Call a step. If it fails, respond with 500, or the request would never end."""
        try:
            if (response := step(self, argument)) is not None:
                self.respond(response)
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.REQUEST, error)
            self.respond(protocol_error(500, *INTERNAL_ERROR))

    def then(self, step: Step[T]) -> Callable[[T], None]:
        """Return the callback that runs `step` with a result of the database."""
        return partial(self.run, step)
