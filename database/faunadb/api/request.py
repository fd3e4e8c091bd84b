"""The record of a request on the client port, and the failure boundary of all endpoints.

An endpoint consists of steps: its handler, and usually one that gets the outcome of a query. A step
takes the request. It returns the response, or None if a later step will.
"""

from collections.abc import Callable
from functools import partial

from faunadb.api.headers import Options
from faunadb.api.responses import INTERNAL_ERROR, AnyResponse, protocol_error
from faunadb.errors import FaunaError
from faunadb.failures import FAILURES, Boundary
from faunadb.node.call import Call
from faunadb.node.requests import Caller

type Step[T] = Callable[[Request, T], AnyResponse | None]


class Request(Call, kw_only=True):
    """An HTTP request, which is also the `Call` of its query.

    Header names are lower case, and the last duplicate wins.
    """

    method: str
    target: str
    headers: dict[str, str]
    body: bytes = b""
    source: str = ""  # the IP address of the connection's peer
    caller: Caller | FaunaError | None = None  # the result of `Gate`; None until it is known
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

    def respond(self, response: AnyResponse) -> None:
        """Send the response. Only the first call has an effect, and none raises."""
        raise NotImplementedError

    def authenticated(self, caller: Caller | FaunaError) -> None:
        """Record the result of `Gate`."""
        self.caller = caller

    def attempt[*Arguments](
        self, step: Callable[[Request, *Arguments], AnyResponse | None], *arguments: *Arguments
    ) -> AnyResponse | None:
        """Call a step. If it fails, return the 500 response, or the request would never end."""
        try:
            return step(self, *arguments)
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.REQUEST, error)
            return protocol_error(500, *INTERNAL_ERROR)

    def run[T](self, step: Step[T], argument: T) -> None:
        """Call a step, and send its response if it has one."""
        if (response := self.attempt(step, argument)) is not None:
            self.respond(response)

    def then[T](self, step: Step[T]) -> Callable[[T], None]:
        """Return the callback that runs `step` with a result of the database."""
        return partial(self.run, step)
