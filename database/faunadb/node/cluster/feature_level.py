"""Feature level negotiation, which keeps the log readable by every member during an upgrade.

Each member reports the highest level that it supports to the current leader. When all members
support a level above the cluster's, the leader raises the cluster's level with a log entry. The
level never decreases. A program that supports only a lower level refuses to start on the data and
cannot join the cluster.

Note: "all members" means the latest configuration in the log, even if it is uncommitted, plus the
leader. A leader that is being removed still applies its own proposals until the removal commits.
"""

from collections.abc import Iterable

from faunadb.raft.entries import Configuration, MemberId


class FeatureLevels:
    """The feature levels that the members reported in the current term."""

    def __init__(self) -> None:
        self._reported: dict[int, int] = {}
        self._proposed = 0

    def record(self, member: int, level: int) -> None:
        """Record the highest level that `member` supports."""
        self._reported[member] = level

    def common(self, members: Iterable[int]) -> int:
        """Return the highest level that all `members` support, or 0 if one has not reported.

        >>> levels = FeatureLevels()
        >>> levels.record(1, 3), levels.record(2, 2)
        (None, None)
        >>> levels.common([1, 2]), levels.common([1, 2, 3])
        (2, 0)
        """
        return min(self._reported.get(member, 0) for member in members)

    def next_level(
        self, leader: MemberId, configuration: Configuration, current: int
    ) -> int | None:
        """Return the level to propose, or None unless every member supports more than `current`.

        Each level is returned once.
        """
        common = self.common([leader, *(peer.id for peer in configuration.all_peers())])
        if common <= max(current, self._proposed):
            return None
        self._proposed = common
        return common
