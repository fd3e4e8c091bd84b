"""Quorum arithmetic for commit indexes, read rounds, leader contact and elections.

These are pure functions of sets of member IDs, so they can be tested against a brute-force
implementation. The value that a majority has reached can be a durable log index, an acknowledged
read round or the tick of the last contact.

A joint configuration requires a majority of both `voters` and `outgoing` (dissertation 4.3).
`outgoing` is empty outside a joint change.

Note: an empty set of voters would commit everything, so it fails an assertion.
"""

from collections.abc import Collection, Mapping
from enum import Enum

from faunadb.raft.entries import MemberId


class Tally(Enum):
    """The state of an election."""

    PENDING = "pending"
    WON = "won"
    LOST = "lost"


def majority_value(voters: Collection[MemberId], reached: Mapping[MemberId, int]) -> int:
    """Return the highest value that a majority of `voters` has reached.

    A voter missing from `reached` counts as 0. Ids in `reached` that are not voters (learners,
    removed members) are ignored.

    >>> majority_value({MemberId(1), MemberId(2), MemberId(3)},
    ...                {MemberId(1): 12, MemberId(2): 9})
    9
    """
    assert voters, "an empty quorum would commit everything"
    ranked = sorted([reached.get(voter, 0) for voter in voters])
    return ranked[(len(ranked) - 1) // 2]


def joint_value(
    voters: Collection[MemberId], outgoing: Collection[MemberId], reached: Mapping[MemberId, int]
) -> int:
    """Return the highest value that a majority of both groups has reached."""
    value = majority_value(voters, reached)
    return min(value, majority_value(outgoing, reached)) if outgoing else value


def majority_tally(voters: Collection[MemberId], votes: Mapping[MemberId, bool]) -> Tally:
    """Return the state of an election among `voters`. A missing vote counts as pending.

    >>> majority_tally({MemberId(1), MemberId(2), MemberId(3)}, {MemberId(2): True}).value
    'pending'
    """
    assert voters, "an empty quorum would elect any candidate"
    needed_count = len(voters) // 2 + 1
    granted_count = sum(1 for voter in voters if votes.get(voter) is True)
    rejected_count = sum(1 for voter in voters if votes.get(voter) is False)
    if granted_count >= needed_count:
        return Tally.WON
    if len(voters) - rejected_count < needed_count:
        return Tally.LOST
    return Tally.PENDING


def joint_tally(
    voters: Collection[MemberId], outgoing: Collection[MemberId], votes: Mapping[MemberId, bool]
) -> Tally:
    """Return the state of an election that must be won in both groups."""
    tallies = [majority_tally(group, votes) for group in (voters, outgoing) if group]
    if Tally.LOST in tallies:
        return Tally.LOST
    return Tally.PENDING if Tally.PENDING in tallies else Tally.WON
