"""Reads on a follower that has not yet applied their read point."""

from faunadb.errors import DeadlineExceeded
from support.node import Cluster
from support.node.cluster import query
from support.node.helpers import SECONDS, held, value


def test_reads_that_are_late_are_let_go(three: Cluster) -> None:
    """A follower whose disk hangs gets read points that it never reaches: it keeps none of them."""
    follower = three.others(three.leaders()[0])[0]
    held(follower)
    three.leaders()[0].data('A.create({name: "x"}).name')
    asked = [follower.submit(query("A.all().count()", timeout_ms=500)) for _ in range(20)]
    three.pump()
    assert 20 == follower.member.pending_read_count
    three.tick(SECONDS)

    assert [DeadlineExceeded] * 20 == [type(answer) for (answer,) in asked]
    assert 0 == follower.member.pending_read_count


def test_a_follower_waits_until_it_has_applied_the_point(three: Cluster) -> None:
    """A read point is a time and an index; its own state may be behind (SAFETY 8)."""
    leader = three.leaders()[-1]
    follower = three.others(leader)[0]
    held(follower)
    assert 4 == leader.data("A.byId(1)!.update({left: 4})!.left")
    answers = follower.submit(query("A.byId(1)!.left"))
    three.pump()
    assert [] == answers
    follower.log.hangs = False
    three.tick(20)

    assert [4] == [value(answer) for answer in answers]


def test_a_follower_may_be_told_of_a_collection_that_it_has_not_applied(three: Cluster) -> None:
    """Its proof that a program only reads stood on an older schema."""
    leader = three.leaders()[-1]
    follower = three.others(leader)[0]
    held(follower)
    leader.data('Collection.create({name: "B"})')
    answers = follower.submit(query("B.create({n: 3}).n"))
    follower.log.hangs = False
    three.tick(20)

    assert [3] == [value(answer) for answer in answers]
