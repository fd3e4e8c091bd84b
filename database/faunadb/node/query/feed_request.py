"""The internal request for an event feed or stream, and the result of opening a stream.

A `Query` carries the request, and `feeds` evaluates it.
"""

import msgspec


class FeedRequest(msgspec.Struct, frozen=True, array_like=True):
    """A request for one page of events from the event source `token`.

    `start` is the (timestamp, ordinal) position to resume after. If it is None, the page starts at
    the token's own time. A `page_size` of 0 only opens the source.

    `changes` lists the (timestamp, ordinal, document ID) changes that a live stream was notified
    of. If it is None, the changes are read from history.
    """

    token: str
    page_size: int
    start: tuple[int, int] | None = None
    stream: bool = False
    changes: tuple[tuple[int, int, int], ...] | None = None


class OpenedStream(msgspec.Struct, frozen=True):
    """The key range that a stream must subscribe to, and its (timestamp, ordinal) start
    position. With `by_id`, the stream's positions are those of `changes.ordered_by_id`.
    """

    start: bytes
    end: bytes
    position: tuple[int, int]
    by_id: bool = False
