"""Tests for reads on a follower that has not yet applied their read point.

Safety rules are numbered as in docs/internals/safety.md.
"""

from faunadb.errors import DeadlineExceeded
from support.node import Cluster
from support.node.cluster import query
from support.node.helpers import SECONDS, stall_log, value


def test_pending_reads_expire_at_deadline(three: Cluster) -> None:
    """A follower with a stalled disk never reaches the read points, and must not keep the reads."""
    follower = three.others(three.leaders()[0])[0]
    stall_log(follower)
    three.leaders()[0].data('A.create({name: "x"}).name')
    submitted = [follower.submit(query("A.all().count()", timeout_ms=500)) for _ in range(20)]
    three.pump()
    assert 20 == len(follower.member.reads.pending)
    three.tick(SECONDS)

    assert [DeadlineExceeded] * 20 == [type(response) for (response,) in submitted]
    assert 0 == len(follower.member.reads.pending)


def test_follower_waits_until_read_point_is_applied(three: Cluster) -> None:
    """A read point is a timestamp and a log index, and the follower may lag (safety rule 8)."""
    leader = three.leaders()[-1]
    follower = three.others(leader)[0]
    stall_log(follower)
    assert 4 == leader.data("A.byId(1)!.update({left: 4})!.left")
    responses = follower.submit(query("A.byId(1)!.left"))
    three.pump()
    assert [] == responses
    follower.log.stalled = False
    three.tick(20)

    assert [4] == [value(response) for response in responses]


def test_follower_handles_write_to_collection_it_has_not_applied(three: Cluster) -> None:
    """The follower first classifies the query as read-only, based on its older schema."""
    leader = three.leaders()[-1]
    follower = three.others(leader)[0]
    stall_log(follower)
    leader.data('Collection.create({name: "B"})')
    responses = follower.submit(query("B.create({n: 3}).n"))
    follower.log.stalled = False
    three.tick(20)

    assert [3] == [value(response) for response in responses]
