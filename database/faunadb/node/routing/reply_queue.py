"""A retry queue for responses to other members that could not be sent immediately.

A send fails while the peer's queue is full or its connection is being re-established. Both usually
end long before the request's deadline, so the response is worth retrying. If the connection breaks,
queued responses are dropped, because the peer then resends its requests.
"""

from collections import deque
from collections.abc import Callable

from faunadb.node.routing.messages import Forwarded, NodeMessage
from faunadb.raft.entries import MemberId

QUEUED_MAX = 8192  # the number of queries that one member may have in flight
QUEUED_BYTES_MAX = 32 * 1024 * 1024
SMALL_BYTES = 1024  # smaller responses are limited only by their number
RETRY_FOR_S = 10.0

Send = Callable[[MemberId, NodeMessage], bool]


class ReplyQueue:
    """Sends responses with `send`, which returns whether the message was accepted."""

    def __init__(self, send: Send, now_s: Callable[[], float]) -> None:
        self._send = send
        self._now_s = now_s
        self._queue: deque[tuple[MemberId, NodeMessage, float]] = deque()
        self.queued_bytes = 0  # recounted on every tick

    def reply(self, to: MemberId, message: NodeMessage) -> None:
        """Send `message`, or queue it for up to `RETRY_FOR_S`. A full queue drops it."""
        if self._send(to, message) or len(self._queue) >= QUEUED_MAX:
            return
        size_bytes = _size_bytes(message)
        if size_bytes <= SMALL_BYTES or self.queued_bytes + size_bytes <= QUEUED_BYTES_MAX:
            self.queued_bytes += size_bytes
            self._queue.append((to, message, self._now_s() + RETRY_FOR_S))

    def forget(self, member: MemberId) -> None:
        """Drop the responses queued for `member` after its connection broke."""
        self._queue = deque(queued for queued in self._queue if queued[0] != member)

    def tick(self) -> None:
        """Retry the queued responses in order, skipping a member after its first failed send."""
        self.queued_bytes = 0
        if not self._queue:
            return
        now_s = self._now_s()
        queue = self._queue
        self._queue = deque()
        blocked: set[MemberId] = set()
        for to, message, expires_s in queue:
            if now_s >= expires_s or (to not in blocked and self._send(to, message)):
                continue
            blocked.add(to)
            self.queued_bytes += _size_bytes(message)
            self._queue.append((to, message, expires_s))


def _size_bytes(message: NodeMessage) -> int:
    response = message.response if isinstance(message, Forwarded) else None
    return 0 if response is None else len(response.data) + 4 * len(response.summary)
