"""What may be written to the log? Only what every member can read.

Each member says which feature level its program understands, to the leader of each term. When all
of them understand more than is in use, the leader raises the level of the cluster through the log.
It never falls: a program that understands less does not start on such data, and is not let in.

Trap: "all" are those of the latest configuration in the log, also of one that is not committed,
and a leader that is not in it: it applies what it proposes until its removal commits.
"""

from collections.abc import Iterable

from faunadb.raft.entries import Configuration, MemberId


class FeatureLevels:
    """What the members said in this term."""

    def __init__(self) -> None:
        self._reported: dict[int, int] = {}

    def reset(self) -> None:
        """Forget what was heard: a new term began."""
        self._reported.clear()

    def record(self, member: int, level: int) -> None:
        self._reported[member] = level

    def common(self, members: Iterable[int]) -> int:
        """Return what all of these members understand; 0 while one of them has not spoken.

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
        """Return the level to propose, or None unless every member supports more than `current`."""
        common = self.common([leader, *(peer.id for peer in configuration.all_peers())])
        return common if common > current else None
