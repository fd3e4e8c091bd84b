"""An event stream that delivers each event once, across reconnections.

Every message has a cursor, from which the next response continues. A member replays only a few
events to a stream, so a stream that has fallen behind reads them as a feed and then reconnects.
"""

from collections.abc import Mapping
from functools import partial
from typing import Any

from fauna_client.errors import Unavailable
from fauna_client.paging import source_token
from fauna_client.responses import error_of, expected_structure, is_event, read_event
from fauna_client.session import Session
from fauna_client.steps import Emit, Iteration, Request
from fauna_client.subscriptions.channel import Channel
from fauna_client.template import Template
from fauna_client.values import EventSource, FeedPage

PATH = "/stream/1"
SILENCE_MAX_S = 330.0  # A member sends a status message after 5 minutes without events.
CATCH_UP_PAGE_SIZE = 1000
_FALLEN_BEHIND = ("stream_replay_volume_exceeded", "stream_overflow")


class EventStream:
    """The position of one stream. `start` is a result of `paging.start_position`."""

    def __init__(
        self, session: Session, start: Mapping[str, Any], reconnect_s: float | None
    ) -> None:
        self._session = session
        self._position = start
        self._channel = Channel(session, PATH, reconnect_s)

    def events(self, source: str | Template | EventSource) -> Iteration:
        """Emit each `Event` of `source`, until an error."""
        token = yield from source_token(self._session, source)
        while True:
            messages = yield from self._channel.receive({"token": token, **self._position})
            self._channel.silence_s = SILENCE_MAX_S
            self._channel.confirm()
            for message in messages:
                yield from self._handle(message, token)

    def _handle(self, message: dict[str, Any], token: str) -> Iteration:
        if message.get("type") == "error":
            error = error_of(400, message)
            code = getattr(error, "code", "")
            if code == "permission_loss":
                yield from self._channel.renew_secret(error)
            elif code in _FALLEN_BEHIND:
                yield from self._catch_up(token)
            else:
                raise error
            return
        if "cursor" in message:
            self._position = {"cursor": message["cursor"]}
        if is_event(message):
            with expected_structure():
                event = read_event(message)
            self._session.observe(event.txn_ts)
            yield Emit(event)

    def _catch_up(self, token: str) -> Iteration:
        """Emit the events up to the present from a feed."""
        yield from self._channel.disconnect()
        has_next = True
        while has_next:
            request = {"token": token, "page_size": CATCH_UP_PAGE_SIZE, **self._position}
            try:
                page: FeedPage = yield Request(partial(self._session.feed_page, request))
            except Unavailable as error:
                yield from self._channel.fail(str(error))
                continue
            self._channel.confirm()
            for event in page:
                yield Emit(event)
            if page.error is not None:
                raise page.error
            self._position = {"cursor": page.cursor}
            has_next = page.has_next
