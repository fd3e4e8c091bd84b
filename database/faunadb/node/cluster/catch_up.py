"""The choice of the members for which the leader slows the writes while they catch up.

Writes wait only for a member that restores redundancy:

- A voter, from the request for its snapshot until it has caught up with the log. A voter that is
  merely slow or has restarted still counts toward the quorum, and slows nothing.
- A learner that lags while a voter is unavailable, or while fewer than three members are up to
  date. It does not matter whether it receives a snapshot or the log.

Any other learner is a read replica or a spare. `disk/stream/brake.py` computes the write rate.
"""

from collections.abc import Mapping, Sequence

from faunadb.raft.entries import Configuration, MemberId
from faunadb.raft.progress import ProgressView

COPIES_MIN = 3  # the fewest members that survive the loss of one


class CatchUps:
    """The catch-ups that one leader observes in its term."""

    def __init__(self) -> None:
        self._recovering: set[MemberId] = set()  # They have not caught up since their snapshot.
        self._acknowledged_bytes: dict[MemberId, int] = {}

    def __bool__(self) -> bool:
        """Return whether a member has yet to catch up after its snapshot."""
        return bool(self._recovering)

    def take_work(
        self,
        configuration: Configuration,
        peers: Sequence[ProgressView],
        snapshot_bytes: Mapping[MemberId, int],
    ) -> dict[MemberId, int]:
        """Return the members that writes must wait for, with their work since the last call.

        `snapshot_bytes` has that work for each member that is being sent a snapshot. The appends
        to a member without a state do not count, because they bring its repair no closer.
        """
        lagging = {peer.member for peer in peers if not (peer.caught_up and peer.has_state)}
        self._recovering = (self._recovering & lagging) | set(snapshot_bytes)
        before = self._acknowledged_bytes
        totals = {peer.member: peer.acknowledged_bytes for peer in peers if peer.has_state}
        self._acknowledged_bytes = totals
        appended = {member: total - before.get(member, total) for member, total in totals.items()}
        return {
            member: snapshot_bytes.get(member, max(0, appended.get(member, 0)))
            for member in sorted(self._awaited(configuration, peers, lagging))
        }

    def _awaited(
        self, configuration: Configuration, peers: Sequence[ProgressView], lagging: set[MemberId]
    ) -> set[MemberId]:
        voters = {peer.member for peer in peers if configuration.is_voter(peer.member)}
        responsive = {peer.member for peer in peers if peer.is_responsive}
        behind = self._recovering | (lagging - voters)
        current = {peer.member for peer in peers if peer.is_responsive and peer.has_state} - behind
        lacks_redundancy = not voters <= current or 1 + len(current) < COPIES_MIN
        return responsive & behind if lacks_redundancy else set()
