"""Links that lose, copy, delay, reorder, clog, overflow, and are cut, one way or both.

Messages of consensus may suffer all of that. Messages of the node run over a connection in the
product: they come in order and once, or not at all.

Trap: a cut loses what is under way, too.
"""

from collections.abc import Callable
from typing import Protocol

import msgspec

from faunadb.ports import Configuration
from faunadb.raft.entries import MemberId
from faunadb.raft.messages import Message, decode_message, encode_message
from faunadb_sim.options import LINK_MESSAGES_MAX, Options
from faunadb_sim.scheduler import US_PER_MS, World

CUT_NOTICED = 0.5  # how often a sender on a cut link knows that it is not connected


class Inbox(Protocol):
    """The member at the end of a link."""

    @property
    def id(self) -> MemberId: ...

    @property
    def is_up(self) -> bool: ...

    def came(self, nonce: bytes, message: Message) -> None: ...

    def node_came(self, sender: MemberId, kind: int, body: bytes) -> None: ...


class _Link(msgspec.Struct):
    """One direction between two members."""

    ends: tuple[MemberId, MemberId]
    name: str
    under_way: int = 0
    clogged_until_us: int = 0
    in_order_until_us: int = 0  # when the newest message of the node arrives


class Network:
    """All directed links."""

    def __init__(self, world: World, options: Options) -> None:
        self._world, self._options = world, options
        self.members: dict[MemberId, Inbox] = {}
        self.cut: set[tuple[MemberId, MemberId]] = set()
        self.is_calm = True
        usual_us = options.latency_ms * US_PER_MS
        self._fastest_us, self._slowest_us = usual_us / 2, usual_us * 1.5
        self._links: dict[tuple[MemberId, MemberId], _Link] = {}
        self._called: dict[MemberId, frozenset[MemberId]] = {}  # by whom: see `net.peers`

    def send(self, sender: MemberId, nonce: bytes, to: MemberId, message: Message) -> None:
        """Send a message of consensus, as bytes."""
        world, link = self._world, self._link(sender, to)
        if to not in self.members or self._lost(link):
            return
        data = encode_message(message)
        name = f"{link.name} {type(message).__name__}"

        def arrive() -> None:
            if inbox := self._take_off(link):
                inbox.came(nonce, decode_message(data))

        if not self.is_calm and world.chosen(self._options.copy):
            world.small_fault("copy", name)
            self._put_on(link, self._unordered_us(name), name, arrive)
        self._put_on(link, self._unordered_us(name), name, arrive)

    def send_node(self, sender: MemberId, to: MemberId, kind: int, body: bytes) -> bool:
        """Send a message of the node, behind all earlier ones; False when not connected."""
        there = self.members.get(to)
        broken = (sender, to) in self.cut or (to, sender) in self.cut
        if there is None or not there.is_up or (broken and self._world.chosen(CUT_NOTICED)):
            return False
        world, link = self._world, self._link(sender, to)
        if self._lost(link):
            return True

        def arrive() -> None:
            if inbox := self._take_off(link):
                inbox.node_came(sender, kind, body)

        at_us = world.now_us + world.between(self._fastest_us, self._slowest_us)
        link.in_order_until_us = max(link.in_order_until_us, at_us)
        self._put_on(link, link.in_order_until_us - world.now_us, f"{link.name} node", arrive)
        return True

    def clog(self, sender: MemberId, to: MemberId, for_us: int) -> None:
        """Let nothing that is sent from now on arrive within `for_us`."""
        link = self._link(sender, to)
        link.clogged_until_us = max(link.clogged_until_us, self._world.now_us + for_us)

    def calls(self, member: MemberId, called: frozenset[MemberId]) -> None:
        """Let a member be connected to these, and to who calls it: nobody else hears it."""
        self._called[member] = called

    def are_linked(self, one: MemberId, other: MemberId) -> bool:
        return other in self._called.get(one, ()) or one in self._called.get(other, ())

    def reaches(self, sender: MemberId, to: MemberId) -> bool:
        """Say whether something sent now would arrive."""
        there = self.members.get(to)
        return there is not None and there.is_up and (sender, to) not in self.cut

    def _link(self, sender: MemberId, to: MemberId) -> _Link:
        link = self._links.get((sender, to))
        if link is None:
            link = self._links[sender, to] = _Link((sender, to), f"{sender}>{to}")
        return link

    def _lost(self, link: _Link) -> bool:
        if link.ends in self.cut:
            return True
        if not self.is_calm and self._world.chosen(self._options.loss):
            self._world.small_fault("loss", link.name)
            return True
        return False

    def _unordered_us(self, name: str) -> int:
        """Draw how long a message takes that others may overtake."""
        delay_us = self._world.between(self._fastest_us, self._slowest_us)
        if not self.is_calm and self._world.chosen(self._options.disorder):
            self._world.small_fault("disorder", name)
            delay_us += self._world.between(0, 60 * US_PER_MS)
        return delay_us

    def _put_on(self, link: _Link, delay_us: int, name: str, arrive: Callable[[], None]) -> None:
        world = self._world
        room = LINK_MESSAGES_MAX if self.is_calm else self._options.link_messages_max
        if link.under_way >= room:
            world.small_fault("full link", name)
            return
        link.under_way += 1
        if link.clogged_until_us > world.now_us:
            delay_us = max(delay_us, link.clogged_until_us - world.now_us)
        world.after(delay_us, name, arrive)

    def _take_off(self, link: _Link) -> Inbox | None:
        """Return who gets the message that has come to the end of a link, if anybody."""
        link.under_way -= 1
        sender, to = link.ends
        if sender not in self.members:  # of an earlier incarnation: its hello would be refused
            return None
        return self.members[to] if self.reaches(sender, to) else None


class SimPeers:
    """`ports.Peers` of one member; `sent` sees every message of consensus before it leaves."""

    def __init__(
        self,
        network: Network,
        own: MemberId,
        nonce: bytes,
        sent: Callable[[MemberId, MemberId, Message], None],
    ) -> None:
        self._network, self._own, self._nonce, self._sent = network, own, nonce, sent

    def set_peers(self, configuration: Configuration) -> None:
        self._network.calls(self._own, frozenset(peer.id for peer in configuration.all_peers()))

    def send(self, to: MemberId, message: Message) -> None:
        self._sent(self._own, to, message)
        if self._network.are_linked(self._own, to):
            self._network.send(self._own, self._nonce, to, message)

    def send_node(self, to: MemberId, kind: int, body: bytes) -> bool:
        linked = self._network.are_linked(self._own, to)
        return linked and self._network.send_node(self._own, to, kind, body)
