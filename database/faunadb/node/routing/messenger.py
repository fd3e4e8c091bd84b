"""The sending of non-Raft messages to other members.

A send fails while the peer's queue is full or its connection is being re-established.
"""

from faunadb.node.routing.messages import (
    NODE_MESSAGE_KIND,
    Batchable,
    Forward,
    Forwarded,
    NodeMessage,
    encode_in_batches,
    encode_node_message,
)
from faunadb.node.routing.reply_queue import ReplyQueue
from faunadb.ports import Clock, Peers
from faunadb.raft.core import Core
from faunadb.raft.entries import MemberId


class Messenger:
    """Encodes and sends messages. `replies` retries the responses that cannot be sent at once."""

    def __init__(self, core: Core, peers: Peers, clock: Clock) -> None:
        self._core = core
        self._peers = peers
        self.replies = ReplyQueue(self.send, clock.monotonic_s)

    def send(self, to: MemberId, message: NodeMessage) -> bool:
        """Send a message, and return whether the connection accepted it."""
        body = encode_node_message(message)
        is_bulk = isinstance(message, Forward | Forwarded)
        return self._peers.send_node(to, NODE_MESSAGE_KIND, body, is_bulk=is_bulk)

    def send_all(self, to: MemberId, messages: Batchable) -> int:
        """Send messages in order until one is refused, and return how many were accepted."""
        sent_count = 0
        for count, body in encode_in_batches(messages):
            if not self._peers.send_node(to, NODE_MESSAGE_KIND, body, is_bulk=True):
                break
            sent_count += count
        return sent_count

    def broadcast(self, message: NodeMessage) -> None:
        """Send a message once to every other member of the latest configuration."""
        for peer in self._core.configuration.value.all_peers():
            if peer.id != self._core.member:
                self.send(peer.id, message)
