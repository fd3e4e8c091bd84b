"""The cluster raises its feature level only when every member supports the new level."""

from faunadb.raft.events import ChangeOp, ChangeRequested
from support.node import Cluster
from support.node.helpers import SECONDS


def test_the_feature_level_is_what_the_last_member_understands(three: Cluster) -> None:
    """It rises when nobody is left who could not read what it brings, and not before."""
    levels = []
    for host in three.hosts:
        host.upgrade()
        three.tick(2 * SECONDS)
        levels.append({each.state.feature_level for each in three.hosts})

    assert [{1}, {1}, {2}] == levels


def test_a_member_that_is_silent_holds_the_feature_level(three: Cluster) -> None:
    """What it understands is not known; a new leader asks everybody again."""
    leader = three.leaders()[-1]
    silent, heir = three.others(leader)
    three.isolate(silent)
    for host in three.hosts:
        host.upgrade()
    leader.member.transfer_leadership(heir.id)
    three.elect(after=leader)
    three.tick(2 * SECONDS)
    assert {1} == {host.state.feature_level for host in three.hosts}

    three.cut_links.clear()
    three.tick(3 * SECONDS)

    assert {2} == {host.state.feature_level for host in three.hosts}


def test_a_leader_that_removes_itself_holds_the_feature_level(three: Cluster) -> None:
    """It is the last of the old version: it would apply what it cannot read, and end as corrupt."""
    old = three.leaders()[-1]
    others = three.others(old)
    for host in others:
        host.upgrade()
    three.tick(2 * SECONDS)
    at, configuration = old.member.core.committed_configuration
    peer = configuration.peer(old.id)
    assert peer is not None
    old.member.change_membership(
        lambda token: ChangeRequested(token, ChangeOp.REMOVE, peer, at), lambda _: None
    )
    others[0].log.hangs = True
    three.pump()
    at, configuration = old.member.core.configuration
    assert configuration.peer(old.id) is None
    three.tick(SECONDS)

    assert old.member.leadership is not None
    assert at == old.member.core.last
    others[0].log.hangs = False
    three.tick(5 * SECONDS)
    assert {2} == {host.state.feature_level for host in others}
