"""A request on the client port, as the transports pass it to `Routes` and the endpoints."""

from collections.abc import Callable

import msgspec

from faunadb.errors import FaunaError
from faunadb.node.requests import Caller, Cancel


class Request(msgspec.Struct):
    """An HTTP request. Header names are lower case, and the last duplicate wins."""

    method: str
    target: str
    headers: dict[str, str]
    body: bytes
    caller: Caller | FaunaError | None = None  # the result of `Gate`; None until it is known
    # Called with the caller's tenant if `Routes` accepts the secret.
    on_authenticated: Callable[[tuple[int, ...]], None] | None = None
    cancel: Cancel | None = None  # stops the request's query, once it has been submitted
    source: str = ""  # the IP address of the connection's peer

    @property
    def path(self) -> str:
        return self.target.partition("?")[0]

    @property
    def query_string(self) -> str:
        return self.target.partition("?")[2]
