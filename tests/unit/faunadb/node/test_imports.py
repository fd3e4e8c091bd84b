"""Import requests on the leader's write path."""

import json

from faunadb.errors import TooManyPending
from faunadb.node.requests import Import, Query
from support.importing import TS, tagged
from support.node import Cluster, Host
from support.node.helpers import SECONDS


def batch(*records, origin="snapshot"):
    header = {"action": "documents", "collection": "A", "key": "", "origin": origin}
    return Query(Import("\n".join(map(json.dumps, [header, *records])).encode()))


def run_concurrently(cluster, leader, host, queries):
    """Evaluate all waiting jobs against the same state before any of them is proposed."""
    outcomes = host.submit_all(queries)
    cluster.pump()
    assert len(queries) == len(leader.workers.jobs), "an import never runs on the event loop"
    while leader.workers.jobs:
        for deliver in [leader.workers.evaluate() for _ in tuple(leader.workers.jobs)]:
            deliver()
        cluster.pump()
    return [outcome for (outcome,) in outcomes]


def test_batch_that_is_sent_twice_at_once_is_applied_once(three: Cluster) -> None:
    leader = three.leaders()[-1]
    follower = three.others(leader)[0]

    outcomes = run_concurrently(three, leader, follower, [batch({}, {}, origin="json")] * 2)

    assert [0, 2] == [json.loads(outcome.data)["repeated"] for outcome in outcomes]
    assert [2] * 3 == [host.data("A.all().drop(1).count()") for host in three.hosts]


def test_duplicate_in_a_concurrent_batch_is_reported(three: Cluster) -> None:
    leader = three.leaders()[-1]

    outcomes = run_concurrently(
        three, leader, leader, [batch(tagged("A", n, name="x")) for n in (2, 3)]
    )

    notes = [json.loads(outcome.data)["notes"] for outcome in outcomes]
    assert [[], ["duplicate"]] == [[note["kind"] for note in each] for each in notes]
    assert [TS, TS] == three.others(leader)[0].data("A.all().drop(1).map(.ts).toArray()")


def test_full_disk_refuses_an_import(one: Host) -> None:
    one.snapshots.accepts_writes = False
    one.cluster.tick(SECONDS)

    (outcome,) = run_concurrently(one.cluster, one, one, [batch(tagged("A", 1))])

    assert isinstance(outcome, TooManyPending)
    assert 0 == one.data("A.all().count()")
