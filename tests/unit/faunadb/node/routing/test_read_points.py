"""Reads share a request for a read point, but not its refusal."""

from itertools import permutations

import pytest

from faunadb.errors import DeadlineExceeded, InvalidRequest
from support.node.cluster import Cluster, query
from support.node.helpers import statuses

READS = {
    "valid": (query("1"), 200),
    "invalid": (query("1", last_txn_ts=2**62), InvalidRequest),
    "expired": (query("1", timeout_ms=10), DeadlineExceeded),
    "expired_invalid": (query("1", timeout_ms=10, last_txn_ts=2**62), DeadlineExceeded),
}


@pytest.mark.sampled(4)
@pytest.mark.parametrize("names", [*permutations(READS, 2), tuple(READS)], ids="-".join)
def test_late_refusal_fails_only_the_reads_that_caused_it(names: tuple[str, ...]) -> None:
    cluster = Cluster(2)
    follower = cluster.others(cluster.elect())[0]
    outcomes = follower.submit_all([READS[name][0] for name in names])
    follower.member.end_batch()
    cluster.now_s += 0.3
    follower.member.router.tick()
    cluster.pump()

    assert [[READS[name][1]] for name in names] == [statuses(each) for each in outcomes]
