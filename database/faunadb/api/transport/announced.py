"""A delayed response whose delay is announced to the client.

A backend's client has few connections for many users. It must learn that a response is being
delayed, so that it can give the request's place to another. An informational (1xx) response would
reach neither `fetch` nor httpx, and breaks some proxies. The member therefore sends the head of a
202 response at once. Its body follows the delay: the real status, a newline and the real body.

Invariants: the head does not depend on the real response.
"""

from faunadb.api.responses import Response, Sink


class AnnouncedResponse:
    """The `StreamProducer` of such a body."""

    id = "delayed"

    def __init__(self) -> None:
        self._sink: Sink | None = None

    def begin(self, sink: Sink) -> None:
        self._sink = sink

    def drained(self) -> None:
        """Do nothing, because the body is written at once."""

    def lost(self) -> None:
        self._sink = None

    def finish(self, response: Response) -> None:
        """Send the real response, unless the client has disconnected."""
        if (sink := self._sink) is not None:
            self._sink = None
            sink.write(b"%d\n%b" % (response.status, response.body))
            sink.end()
