"""The choice of a successor for a leadership transfer."""

from collections.abc import Set as AbstractSet

from faunadb.raft.core import Core
from faunadb.raft.entries import MemberId


def choose_successor(core: Core, excluded: AbstractSet[int]) -> MemberId | None:
    """Return the most up-to-date responsive voter that is not in `excluded`.

    None means that the leader should stay. Two members with the same problem, such as a skewed
    clock, would otherwise transfer leadership back and forth.
    """
    voters = {peer.id for peer in core.configuration.value.voters} - excluded
    candidates = [view for view in core.progress() if view.member in voters and view.is_responsive]
    best = max(candidates, key=lambda view: (view.match, -view.sync_ticks), default=None)
    return best.member if best else None
