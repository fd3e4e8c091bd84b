"""The comparison of state hashes, by which a member finds that it has diverged from a majority.

Every member sends its hash at each `HashPoint` entry to all others, and judges only itself. It has
diverged if a majority of the voters at that entry, and at least two, report one other hash. Without
such a majority it only records which members differ. See safety rule 18 in
`docs/internals/safety.md`.

Only the reports of *confirmed* members count toward that majority. A member that has joined or
installed a snapshot is confirmed once all voters have reported its hash for one entry. Otherwise a
diverged member could outvote a healthy one through its own copies.
"""

from collections.abc import Callable

import msgspec

from faunadb.raft.entries import Configuration, Index, MemberId
from faunadb.raft.quorum import Tally, joint_tally

POINTS_KEPT_MAX = 64
AGREEING_MIN = 2
REQUESTS_MAX = 3  # A voter that is down must not cause an entry every second.
REQUEST_INTERVAL_S = 1.0


class _HashPoint(msgspec.Struct):
    """The hashes at one entry. `configuration` is None until this member has applied it."""

    configuration: Configuration | None = None
    hashes: dict[MemberId, bytes] = {}
    confirmed: set[MemberId] = set()


class Divergence(msgspec.Struct, frozen=True):
    """The verdict that the voters `majority` agree on another state at the entry `index`."""

    index: Index
    majority: tuple[MemberId, ...]


class HashComparison:
    """The recent hashes of all members. `confirm` is called when all voters agree with this one.

    `differing` holds the members whose hash differed from this member's at the last comparison.
    """

    def __init__(self, own_id: MemberId, confirm: Callable[[], None]) -> None:
        self._own_id = own_id
        self._confirm = confirm
        self._points: dict[Index, _HashPoint] = {}
        self._changed: set[Index] = set()
        self._compared_at: dict[MemberId, Index] = {}
        self.differing: set[MemberId] = set()
        self._requests_left = REQUESTS_MAX
        self._next_request_s = 0.0

    def add_own(self, index: Index, state_hash: bytes, configuration: Configuration) -> None:
        """Record this member's hash, and the configuration that it had applied at that entry."""
        self.add(self._own_id, index, state_hash, is_confirmed=False)
        self._points[index].configuration = configuration

    def add(self, member: MemberId, index: Index, state_hash: bytes, *, is_confirmed: bool) -> None:
        """Record a member's report. It may arrive before this member has applied the entry."""
        point = self._points.setdefault(index, _HashPoint())
        point.hashes[member] = state_hash
        (point.confirmed.add if is_confirmed else point.confirmed.discard)(member)
        self._changed.add(index)
        if len(self._points) > POINTS_KEPT_MAX:
            oldest = next(iter(self._points))
            del self._points[oldest]
            self._changed.discard(oldest)

    def judge(self) -> Divergence | None:
        """Compare the hashes that were added since the last call, and return any verdict."""
        while self._changed:
            self._changed.remove(index := min(self._changed))
            point = self._points[index]
            if point.configuration is not None:
                self._compare(index, point.hashes, point.configuration)
                if majority := _other_majority(self._own_id, point, point.configuration):
                    return Divergence(index, majority)
        return None

    def take_request(self, now_s: float) -> bool:
        """Return whether to ask for a `HashPoint`, because this state has not been compared yet."""
        if not self._requests_left or now_s < self._next_request_s:
            return False
        self._requests_left -= 1
        self._next_request_s = now_s + REQUEST_INTERVAL_S
        return True

    def reset(self) -> None:
        """Forget all hashes, because this member's state is being replaced."""
        self._points = {}
        self._changed = set()
        self._compared_at = {}
        self.differing = set()
        self._requests_left = REQUESTS_MAX

    def _compare(
        self, index: Index, hashes: dict[MemberId, bytes], configuration: Configuration
    ) -> None:
        own = hashes[self._own_id]
        for member, state_hash in hashes.items():
            if index >= self._compared_at.get(member, 0):  # A restart repeats old reports.
                self._compared_at[member] = index
                (self.differing.discard if state_hash == own else self.differing.add)(member)
        voters = [peer.id for peer in (*configuration.voters, *configuration.voters_outgoing)]
        if len(hashes) > 1 and all(voter in hashes for voter in voters):
            self._requests_left = 0
        if all(hashes.get(voter) == own for voter in voters):
            self._confirm()


def _other_majority(
    own_id: MemberId, point: _HashPoint, configuration: Configuration
) -> tuple[MemberId, ...]:
    """Return the confirmed voters that agree on another hash, or none unless they are a quorum."""
    voters = [peer.id for peer in configuration.voters]
    outgoing = [peer.id for peer in configuration.voters_outgoing]
    for other in set(point.hashes.values()) - {point.hashes[own_id]}:
        agreeing = {
            member
            for member in point.confirmed
            if point.hashes[member] == other and configuration.is_voter(member)
        }
        tally = joint_tally(voters, outgoing, dict.fromkeys(agreeing, True))
        if len(agreeing) >= AGREEING_MIN and tally is Tally.WON:
            return tuple(sorted(agreeing))
    return ()
