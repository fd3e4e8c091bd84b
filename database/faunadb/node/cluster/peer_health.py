"""Follower responsiveness, and the choice of a successor for a leadership transfer."""

from collections.abc import Set as AbstractSet

from faunadb.raft.core import Core
from faunadb.raft.entries import MemberId
from faunadb.raft.progress import ProgressView

UNRESPONSIVE_TICKS = 50  # the shortest election timeout


def is_unresponsive(view: ProgressView) -> bool:
    """Return whether a follower, or its disk, has not responded for an election timeout."""
    return max(view.ticks_since_contact, view.stall_ticks) >= UNRESPONSIVE_TICKS


def choose_successor(core: Core, excluded: AbstractSet[int]) -> MemberId | None:
    """Return the most up-to-date responsive voter that is not in `excluded`.

    None means that the leader should stay. Two members with the same problem, such as a skewed
    clock, would otherwise transfer leadership back and forth.
    """
    voters = {peer.id for peer in core.configuration.value.voters} - excluded
    candidates = [
        view for view in core.progress() if view.member in voters and not is_unresponsive(view)
    ]
    return max(candidates, key=lambda view: view.match).member if candidates else None
