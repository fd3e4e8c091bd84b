"""The simulated network: directed links with latency and injected faults.

Raft messages can be lost, duplicated, delayed and reordered. Node messages (everything else that
members exchange) use a connection in the product, so they arrive at most once, and in order except
that control messages overtake bulk data. Any link can be clogged, overflow, have limited bandwidth,
or be partitioned in one or both directions.

On a link with limited bandwidth, bulk data waits for all earlier bulk data. A control message waits
for at most `QUEUE_DELAY_S` of it, which is the effect of the product's send window.

Note: a partition also drops the messages that are in flight.
"""

from collections.abc import Callable
from typing import Protocol

import msgspec

from faunadb.net.send_window import QUEUE_DELAY_S
from faunadb.ports import Configuration
from faunadb.raft.entries import MemberId
from faunadb.raft.messages import AppendEntries, Message, decode_message, encode_message
from faunadb_sim.options import LINK_MESSAGES_MAX, Options
from faunadb_sim.scheduler import US_PER_MS, US_PER_S, Scheduler

PARTITION_DETECTED = 0.5  # probability that a sender knows that its link is partitioned
BACKLOG_US_MAX = 3 * US_PER_S  # a link with this much bulk data to transmit accepts no more


class Inbox(Protocol):
    """The receiving member of a link."""

    @property
    def id(self) -> MemberId: ...

    @property
    def is_up(self) -> bool: ...

    def receive(self, nonce: bytes, message: Message) -> None: ...

    def receive_node_message(self, sender: MemberId, kind: int, body: bytes) -> None: ...


class _Link(msgspec.Struct):
    """One direction between two members."""

    ends: tuple[MemberId, MemberId]
    name: str
    in_flight: int = 0
    clogged_until_us: int = 0
    in_order_until_us: int = 0  # arrival time of the latest node message that is not bulk data
    bulk_in_order_until_us: int = 0  # that of the latest bulk data whose order is kept
    bytes_per_s: float = 0  # 0 for unlimited bandwidth
    busy_until_us: int = 0  # when all accepted bulk data will have been transmitted


class Network:
    """All directed links. Messages are subject to random faults unless `is_reliable` is set."""

    def __init__(self, scheduler: Scheduler, options: Options) -> None:
        self._scheduler, self._options = scheduler, options
        self.members: dict[MemberId, Inbox] = {}
        self.partitioned: set[tuple[MemberId, MemberId]] = set()
        self.is_reliable = True
        self.set_extra_latency(0)
        self._links: dict[tuple[MemberId, MemberId], _Link] = {}
        self._dialed: dict[MemberId, frozenset[MemberId]] = {}  # the peers that each member dials

    def send(self, sender: MemberId, nonce: bytes, to: MemberId, message: Message) -> None:
        """Send a Raft message. It is encoded and decoded, as on a real connection."""
        scheduler, link = self._scheduler, self._link(sender, to)
        if to not in self.members or self._drops_message(link):
            return
        data = encode_message(message)
        name = f"{link.name} {type(message).__name__}"

        def arrive() -> None:
            if inbox := self._dequeue(link):
                inbox.receive(nonce, decode_message(data))

        is_bulk = isinstance(message, AppendEntries)
        wait_us = self._transmit(link, len(data), is_bulk=is_bulk)
        if wait_us is None:
            return
        if wait_us and is_bulk:
            self._enqueue(link, self._in_order_delay_us(link, wait_us, is_bulk=True), name, arrive)
            return
        if not self.is_reliable and scheduler.occurs(self._options.duplication):
            scheduler.record_message_fault("duplicate", name)
            self._enqueue(link, wait_us + self._raft_delay_us(name), name, arrive)
        self._enqueue(link, wait_us + self._raft_delay_us(name), name, arrive)

    def send_node(
        self, sender: MemberId, to: MemberId, kind: int, body: bytes, *, is_bulk: bool
    ) -> bool:
        """Send a node message. Return False if there is no connection or its queue is full."""
        receiver = self.members.get(to)
        is_partitioned = (sender, to) in self.partitioned or (to, sender) in self.partitioned
        if (
            receiver is None
            or not receiver.is_up
            or (is_partitioned and self._scheduler.occurs(PARTITION_DETECTED))
        ):
            return False
        link = self._link(sender, to)
        if self._drops_message(link):
            return True
        wait_us = self._transmit(link, len(body), is_bulk=is_bulk)
        if wait_us is None:
            return False

        def arrive() -> None:
            if inbox := self._dequeue(link):
                inbox.receive_node_message(sender, kind, body)

        delay_us = self._in_order_delay_us(link, wait_us, is_bulk=is_bulk)
        self._enqueue(link, delay_us, f"{link.name} node", arrive)
        return True

    def limit_bandwidth(self, member: MemberId, bytes_per_s: float) -> None:
        """Limit each link from and to `member`. 0 removes the limit."""
        for other in self.members:
            self._link(member, other).bytes_per_s = bytes_per_s
            self._link(other, member).bytes_per_s = bytes_per_s

    def narrow(self, member: MemberId) -> None:
        """Temporarily limit the bandwidth of `member`, so that even small entries take long."""
        scheduler = self._scheduler
        bytes_per_s = scheduler.rng.choice([2_000, 20_000])
        scheduler.record_fault("narrow links", f"m{member} {bytes_per_s} bytes/s")
        self.limit_bandwidth(member, bytes_per_s)
        for_us = scheduler.uniform_us(500 * US_PER_MS, 3 * US_PER_S)
        scheduler.after(for_us, "widen", lambda: self.limit_bandwidth(member, 0))

    def set_extra_latency(self, extra_us: int) -> None:
        """Make every message that is sent from now on take `extra_us` longer than usual."""
        typical_us = self._options.latency_ms * US_PER_MS
        self._fastest_us, self._slowest_us = extra_us + typical_us / 2, extra_us + typical_us * 1.5

    def clog(self, sender: MemberId, to: MemberId, for_us: int) -> None:
        """Hold back the messages sent from now on until `for_us` has elapsed."""
        link = self._link(sender, to)
        link.clogged_until_us = max(link.clogged_until_us, self._scheduler.now_us + for_us)

    def set_dialed(self, member: MemberId, peers: frozenset[MemberId]) -> None:
        """Set the peers that `member` dials. Two members are linked if either dials the other."""
        self._dialed[member] = peers

    def are_linked(self, one: MemberId, other: MemberId) -> bool:
        return other in self._dialed.get(one, ()) or one in self._dialed.get(other, ())

    def reaches(self, sender: MemberId, to: MemberId) -> bool:
        """Return whether the receiver is up and the link is not partitioned."""
        receiver = self.members.get(to)
        return receiver is not None and receiver.is_up and (sender, to) not in self.partitioned

    def _link(self, sender: MemberId, to: MemberId) -> _Link:
        link = self._links.get((sender, to))
        if link is None:
            link = self._links[sender, to] = _Link((sender, to), f"{sender}>{to}")
        return link

    def _drops_message(self, link: _Link) -> bool:
        if link.ends in self.partitioned:
            return True
        if not self.is_reliable and self._scheduler.occurs(self._options.loss):
            self._scheduler.record_message_fault("loss", link.name)
            return True
        return False

    def _transmit(self, link: _Link, size_bytes: int, *, is_bulk: bool) -> int | None:
        """Return how long the link's bandwidth delays a message, or None if its queue is full."""
        now_us = self._scheduler.now_us
        wait_us = max(0, link.busy_until_us - now_us)
        if not is_bulk:
            return min(wait_us, int(QUEUE_DELAY_S * US_PER_S))
        if wait_us >= BACKLOG_US_MAX:
            self._scheduler.record_message_fault("full queue", link.name)
            return None
        if link.bytes_per_s:
            wait_us += int(size_bytes * US_PER_S / link.bytes_per_s)
            link.busy_until_us = now_us + wait_us
        return wait_us

    def _in_order_delay_us(self, link: _Link, wait_us: int, *, is_bulk: bool) -> int:
        """Add a random latency to `wait_us`, such that no message of the same class is passed."""
        now_us = self._scheduler.now_us
        at_us = now_us + wait_us + self._scheduler.uniform_us(self._fastest_us, self._slowest_us)
        if is_bulk:
            at_us = link.bulk_in_order_until_us = max(link.bulk_in_order_until_us, at_us)
        else:
            at_us = link.in_order_until_us = max(link.in_order_until_us, at_us)
        return at_us - now_us

    def _raft_delay_us(self, name: str) -> int:
        """Return a random latency, occasionally long enough to reorder messages."""
        delay_us = self._scheduler.uniform_us(self._fastest_us, self._slowest_us)
        if not self.is_reliable and self._scheduler.occurs(self._options.reordering):
            self._scheduler.record_message_fault("reorder", name)
            delay_us += self._scheduler.uniform_us(0, 60 * US_PER_MS)
        return delay_us

    def _enqueue(self, link: _Link, delay_us: int, name: str, arrive: Callable[[], None]) -> None:
        scheduler = self._scheduler
        capacity = LINK_MESSAGES_MAX if self.is_reliable else self._options.link_messages_max
        if link.in_flight >= capacity:
            scheduler.record_message_fault("full link", name)
            return
        link.in_flight += 1
        if link.clogged_until_us > scheduler.now_us:
            delay_us = max(delay_us, link.clogged_until_us - scheduler.now_us)
        scheduler.after(delay_us, name, arrive)

    def _dequeue(self, link: _Link) -> Inbox | None:
        """Take a message off the link. Return its receiver, or None if it cannot be delivered."""
        link.in_flight -= 1
        sender, to = link.ends
        if sender not in self.members:  # the handshake rejects earlier incarnations
            return None
        return self.members[to] if self.reaches(sender, to) else None


class SimPeers:
    """The `Peers` port of one member. `sent` observes every outgoing Raft message."""

    def __init__(
        self,
        network: Network,
        own: MemberId,
        nonce: bytes,
        sent: Callable[[MemberId, MemberId, Message], None],
    ) -> None:
        self._network, self._own, self._nonce, self._sent = network, own, nonce, sent

    def set_peers(self, configuration: Configuration) -> None:
        self._network.set_dialed(
            self._own, frozenset(peer.id for peer in configuration.all_peers())
        )

    def send(self, to: MemberId, message: Message) -> None:
        self._sent(self._own, to, message)
        if self._network.are_linked(self._own, to):
            self._network.send(self._own, self._nonce, to, message)

    def send_node(self, to: MemberId, kind: int, body: bytes, *, is_bulk: bool = False) -> bool:
        linked = self._network.are_linked(self._own, to)
        return linked and self._network.send_node(self._own, to, kind, body, is_bulk=is_bulk)
