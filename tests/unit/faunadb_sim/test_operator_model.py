"""Tests of the membership changes that the simulator's operator model chooses."""

from faunadb.raft.entries import Configuration, MemberId, Peer
from faunadb.raft.events import ChangeOp
from faunadb_sim.operator_model import Change, next_change


def peer(number: int) -> Peer:
    return Peer(MemberId(number), f"m{number}", bytes([number]) * 16)


def cluster(voters: tuple[int, ...], learners: tuple[int, ...] = ()) -> Configuration:
    return Configuration(
        voters=tuple(map(peer, voters)),
        learners=tuple(map(peer, learners)),
        highest_member_id=MemberId(max(voters + learners)),
    )


def test_lost_voter_is_swapped_for_new_member() -> None:
    """The lost voter stays in the configuration until a learner can replace it."""
    lost = {MemberId(2)}

    assert Change(ChangeOp.ADD_LEARNER, None) == next_change(cluster((1, 2, 3)), lost, 3)
    swap = Change(ChangeOp.SWAP, peer(4), MemberId(2))
    assert swap == next_change(cluster((1, 2, 3), (4,)), lost, 3)
    assert next_change(cluster((1, 3, 4)), lost, 3) is None


def test_cluster_scales_up_to_desired_voters() -> None:
    """A lost learner is removed first. A surplus learner is kept."""
    assert Change(ChangeOp.ADD_LEARNER, None) == next_change(cluster((1,)), (), 3)
    assert Change(ChangeOp.PROMOTE, peer(2)) == next_change(cluster((1,), (2,)), (), 3)
    removal = Change(ChangeOp.REMOVE, peer(2))
    assert removal == next_change(cluster((1,), (2,)), {MemberId(2)}, 3)
    assert next_change(cluster((1, 2, 3), (4,)), (), 3) is None
