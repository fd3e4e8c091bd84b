"""Answers to other members that found no way: kept for a while and sent again.

Who asked waits for them until its deadline; a full queue, or a link that is being made anew, is
over long before. When the link breaks the other side asks again by itself.
"""

from collections import deque
from collections.abc import Callable

from faunadb.node.routing.messages import NodeMessage
from faunadb.raft.entries import MemberId

QUEUED_MAX = 8192  # as many as a member may have queries in flight
RETRY_FOR_S = 10.0

Send = Callable[[MemberId, NodeMessage], bool]


class ReplyQueue:
    """Sends by `send`, which says whether the message was taken."""

    def __init__(self, send: Send, now_s: Callable[[], float]) -> None:
        self._send, self._now_s = send, now_s
        self._queue: deque[tuple[MemberId, NodeMessage, float]] = deque()

    @property
    def queued_count(self) -> int:
        return len(self._queue)

    def reply(self, to: MemberId, message: NodeMessage) -> None:
        """Send `message`, now or as soon as `to` takes it."""
        if not self._send(to, message) and len(self._queue) < QUEUED_MAX:
            self._queue.append((to, message, self._now_s() + RETRY_FOR_S))

    def forget(self, member: MemberId) -> None:
        """The link to or from `member` broke: it asks again."""
        self._queue = deque(queued for queued in self._queue if queued[0] != member)

    def tick(self) -> None:
        """Try again, in order; who does not take one is not asked to take the next."""
        if not self._queue:
            return
        now_s, queue = self._now_s(), self._queue
        self._queue = deque()
        blocked: set[MemberId] = set()
        for to, message, expires_s in queue:
            if now_s >= expires_s or (to not in blocked and self._send(to, message)):
                continue
            blocked.add(to)
            self._queue.append((to, message, expires_s))
