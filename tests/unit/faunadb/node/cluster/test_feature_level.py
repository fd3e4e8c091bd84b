"""The cluster raises its feature level only when every member supports the new level."""

from faunadb.model.codec import FEATURE_LEVEL
from faunadb.raft.events import ChangeOp, ChangeRequested
from support.node import Cluster
from support.node.helpers import SECONDS


def test_feature_level_rises_after_last_member_upgrades(three: Cluster) -> None:
    levels = []
    for host in three.hosts:
        host.upgrade()
        three.tick(2 * SECONDS)
        levels.append({each.state.record.feature_level for each in three.hosts})

    assert [{FEATURE_LEVEL}, {FEATURE_LEVEL}, {FEATURE_LEVEL + 1}] == levels


def test_unreachable_member_blocks_feature_level(three: Cluster) -> None:
    """Its supported level is unknown, because a new leader collects all reports again."""
    leader = three.leaders()[-1]
    unreachable, successor = three.others(leader)
    three.isolate(unreachable)
    for host in three.hosts:
        host.upgrade()
    leader.member.transfer_leadership(successor.id)
    three.elect(after=leader)
    three.tick(2 * SECONDS)
    assert {FEATURE_LEVEL} == {host.state.record.feature_level for host in three.hosts}

    three.cut_links.clear()
    three.tick(3 * SECONDS)

    assert {FEATURE_LEVEL + 1} == {host.state.record.feature_level for host in three.hosts}


def test_old_leader_that_removes_itself_blocks_feature_level(three: Cluster) -> None:
    """It runs the old version, so it would apply an unsupported entry and exit as corrupt."""
    old = three.leaders()[-1]
    others = three.others(old)
    for host in others:
        host.upgrade()
    three.tick(2 * SECONDS)
    configuration_id, configuration = old.member.core.committed_configuration
    peer = configuration.peer(old.id)
    assert peer is not None
    old.member.change_membership(
        lambda token: ChangeRequested(token, ChangeOp.REMOVE, peer, configuration_id),
        lambda _: None,
    )
    others[0].log.stalled = True
    three.pump()
    configuration_id, configuration = old.member.core.configuration
    assert configuration.peer(old.id) is None
    three.tick(SECONDS)

    assert old.member.leadership.leader is not None
    assert configuration_id == old.member.core.last
    others[0].log.stalled = False
    three.tick(5 * SECONDS)
    assert {FEATURE_LEVEL + 1} == {host.state.record.feature_level for host in others}
