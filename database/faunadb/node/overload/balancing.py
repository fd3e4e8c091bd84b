"""The policy by which a member gives clients to members with less load.

It runs in rounds of about a second, and has two means:

- A saturated leader lowers its weight, which our clients take as the share of them that it wants.
- Any member asks some clients of a load balancer to reconnect. The balancer chooses the next member
  at random, so this repeats until the load is even. It stops if that does not happen, because the
  balancer may not lead to the idle members.

`docs/how-to/networking.md` describes the behaviour that clients see.
"""

import math
from collections.abc import Collection, Mapping
from statistics import fmean
from typing import Annotated

import msgspec

from faunadb.raft.entries import MemberId

BUSY = 0.75  # the utilization from which a member may be the limit
TOLERANCE = 0.1  # A smaller difference between two utilizations is not worth a change.
WEIGHT_GAIN = 0.4  # The weight oscillates if this is much higher.
ACTIVE_PER_S = 2.0  # A member with fewer requests counts as having no clients.
CONNECTION_PER_S_MIN = 0.05  # A connection with fewer requests is not worth a handshake.
# A connection must carry less than the difference between two members. Otherwise, moving it would
# only reverse the difference.
DIFFERENCE_SHARE = 0.75
# A round moves this share of the suitable connections, within these limits.
MOVED_SHARE = 0.05
MOVES_MIN = 0.34
MOVES_MAX = 10
ROUNDS_IGNORED = 2  # A rising load looks uneven, because the reports of the peers are older.
ROUNDS_MAX = 60  # in which connections are moved without a pause
# The rounds that are earned back by a round with even load, and by one in which moving has stopped.
EARNED_IF_EVEN = 0.25
EARNED_IF_STOPPED = 0.02


class Load(msgspec.Struct, frozen=True):
    """The utilization of a member's event loop or workers, and the rate of its requests."""

    utilization: Annotated[float, msgspec.Meta(ge=0, le=1)] = 0.0
    requests_per_s: Annotated[float, msgspec.Meta(ge=0, le=1e9)] = 0.0


class Balancer:
    """The state of one member's policy. `weight` is from 0 to 1, and below 1 only on the leader."""

    def __init__(self) -> None:
        self.weight = 1.0
        self._known_peers: set[MemberId] = set()
        self._rounds_left = float(ROUNDS_MAX)
        self._uneven_rounds = 0
        self._moves_due = 0.0

    def needs_peers(self, own: Load) -> bool:
        """Return whether the next round may depend on the load of the other members."""
        return own.requests_per_s >= ACTIVE_PER_S or own.utilization >= BUSY or self.weight < 1

    def run_round[Connection](
        self,
        own: Load,
        peers: Mapping[MemberId, Load],
        movable: Mapping[Connection, float],
        *,
        is_leader: bool,
    ) -> list[Connection]:
        """Update the weight, and return the connections whose clients should reconnect.

        `peers` are the members that can serve. `movable` has the requests per second of each
        connection that may have come through a load balancer.
        """
        if not peers:
            self.weight = 1.0
            return []
        if peers.keys() - self._known_peers:
            self._rounds_left = ROUNDS_MAX
        self._known_peers = set(peers)
        pressure = _pressure(own, peers.values())
        weight = min(1.0, max(0.0, self.weight - WEIGHT_GAIN * pressure))
        self.weight = weight if is_leader else 1.0
        excess_per_s = _excess_requests_per_s(own, peers.values())
        if pressure > 0:
            by_time = _excess_work_per_s(own, peers.values(), is_leader=is_leader)
            excess_per_s = max(excess_per_s, by_time)
        suitable = [
            connection
            for connection, per_s in movable.items()
            if CONNECTION_PER_S_MIN <= per_s <= DIFFERENCE_SHARE * excess_per_s
        ]
        suitable.sort(key=movable.__getitem__, reverse=True)
        return suitable[: self._pace(len(suitable))]

    def _pace(self, suitable_count: int) -> int:
        """Return the number of connections to move in this round."""
        self._uneven_rounds = self._uneven_rounds + 1 if suitable_count else 0
        if self._uneven_rounds <= ROUNDS_IGNORED:
            self._rounds_left = min(ROUNDS_MAX, self._rounds_left + EARNED_IF_EVEN)
            self._moves_due = 0.0
            return 0
        if self._rounds_left < 1:
            self._rounds_left += EARNED_IF_STOPPED
            return 0
        self._rounds_left -= 1
        self._moves_due += min(MOVES_MAX, max(MOVES_MIN, MOVED_SHARE * suitable_count))
        count, self._moves_due = divmod(self._moves_due, 1)
        return int(count)


def _pressure(own: Load, peers: Collection[Load]) -> float:
    """Return a number that is positive if this member is busy, and busier than the others."""
    difference = own.utilization - fmean(peer.utilization for peer in peers)
    return min(2 * (own.utilization - BUSY), difference - TOLERANCE)


def _excess_requests_per_s(own: Load, peers: Collection[Load]) -> float:
    """Return the lead over a member that has less than half as many requests, or 0.

    A member that is busier for another reason, as the leader may be, does not count.
    """
    if own.requests_per_s <= fmean(peer.requests_per_s for peer in peers):
        return 0.0
    leads = (
        own.requests_per_s - peer.requests_per_s
        for peer in peers
        if 2 * peer.requests_per_s + ACTIVE_PER_S < own.requests_per_s
        and peer.utilization < own.utilization + TOLERANCE / 2
    )
    return max(leads, default=0.0)


def _excess_work_per_s(own: Load, peers: Collection[Load], *, is_leader: bool) -> float:
    """Return the rate of requests that would make the idlest member as busy as this one.

    The leader also works for the clients of other members, so its own cost for a request is no
    guide. It gives even its only client to a member that has none.
    """
    if is_leader and any(peer.requests_per_s < ACTIVE_PER_S for peer in peers):
        return math.inf
    samples = (own, *peers) if is_leader else (own,)
    capacity_per_s = max(each.requests_per_s / max(each.utilization, TOLERANCE) for each in samples)
    return capacity_per_s * (own.utilization - min(peer.utilization for peer in peers))
