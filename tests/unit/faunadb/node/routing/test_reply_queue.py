"""Tests for the queue that retries replies which could not be sent to another member."""

from faunadb.node.routing.messages import NodeMessage, ReadPoint
from faunadb.node.routing.reply_queue import QUEUED_MAX, RETRY_FOR_S, ReplyQueue
from faunadb.raft.entries import MemberId

TWO, THREE = MemberId(2), MemberId(3)


class Peers:
    """A network that accepts messages only for the members in `open` and counts send attempts."""

    def __init__(self) -> None:
        self.now_s, self.attempts = 0.0, 0
        self.open: set[MemberId] = set()
        self.received: list[tuple[MemberId, int]] = []
        self.replies = ReplyQueue(self._send, lambda: self.now_s)

    def _send(self, to: MemberId, message: NodeMessage) -> bool:
        self.attempts += 1
        if to not in self.open:
            return False
        assert isinstance(message, ReadPoint)
        self.received.append((to, message.call))
        return True

    def reply(self, to: MemberId, *calls: int) -> None:
        for call in calls:
            self.replies.reply(to, ReadPoint(call, 1, 1))


def test_unsent_reply_is_retried() -> None:
    """Otherwise the requester would wait until its deadline."""
    peers = Peers()
    peers.reply(TWO, 1, 2)
    peers.replies.tick()
    peers.open = {TWO}
    peers.replies.tick()
    peers.replies.tick()

    assert [(TWO, 1), (TWO, 2)] == peers.received
    assert 0 == len(peers.replies._queue)


def test_blocked_peer_is_tried_once_per_tick_and_delays_no_other() -> None:
    peers = Peers()
    peers.reply(TWO, 1, 2, 3)
    peers.reply(THREE, 4)
    peers.attempts, peers.open = 0, {THREE}
    peers.replies.tick()

    assert 2 == peers.attempts
    assert [(THREE, 4)] == peers.received
    assert 3 == len(peers.replies._queue)


def test_queue_is_bounded_by_age_and_size() -> None:
    """Replies are also dropped when the link breaks, because the peer then retries its requests."""
    peers = Peers()
    peers.reply(TWO, 1)
    peers.reply(THREE, 2)
    peers.replies.forget(TWO)
    assert 1 == len(peers.replies._queue)
    peers.now_s, peers.open = RETRY_FOR_S, {TWO, THREE}
    peers.replies.tick()
    assert [] == peers.received
    peers.open = set()
    peers.reply(TWO, *range(QUEUED_MAX + 1))

    assert QUEUED_MAX == len(peers.replies._queue)
