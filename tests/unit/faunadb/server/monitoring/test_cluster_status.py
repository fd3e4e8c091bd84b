"""The rounds in which a member collects the reports of the others, and their summary."""

import asyncio
from types import SimpleNamespace

import msgspec
import pytest

from faunadb.api.query_statistics import QueryStatistics
from faunadb.node.admin.models import MemberReport
from faunadb.server.monitoring import cluster_status
from faunadb.server.monitoring.cluster_status import ReportResponse, StatusCollector, summarize
from support.node.cluster import Cluster


def report(raft_state="follower", term=2, leader=1, applied=10):
    return MemberReport(
        "1", 1, raft_state, term, leader, applied, applied, 1, 2, "all", 0, 0, (), 0
    )


@pytest.fixture(scope="module")
def member():
    return Cluster(3).elect().member


@pytest.mark.parametrize(
    ("reports", "connected", "leader"),
    [
        ({1: report("leader"), 2: report()}, {1, 2}, 1),
        ({2: report()}, {1, 2}, 1),  # it is stalled or of an older version, and still followed
        ({2: report()}, {2}, None),
        ({1: report(leader=None), 2: report()}, {1, 2}, None),  # it has stepped down
        ({1: report("leader"), 2: report("candidate", 3, None)}, {1, 2}, None),
        ({1: report("leader"), 2: report("leader", 3, 2)}, {1, 2}, 2),
    ],
)
def test_leader_is_that_of_the_highest_term(member, reports, connected, leader):
    assert leader == summarize(2, member.core.configuration.value, connected, reports).leader


def test_lag_is_measured_from_the_highest_commit_index(member):
    reports = {1: report(applied=10), 2: report(applied=7)}
    status = summarize(2, member.core.configuration.value, {1, 2}, reports)
    assert [0, 3, None] == [each.lag_entries for each in status.members]


def test_requests_share_a_round_and_late_reports_are_discarded(member, monkeypatch):
    monkeypatch.setattr(cluster_status, "RESPONSE_TIMEOUT_S", 0)
    monkeypatch.setattr(cluster_status, "REUSE_S", 0)
    sent = []
    peers = SimpleNamespace(send_node=lambda to, *_: sent.append(to) or True)
    files = SimpleNamespace(total_bytes=lambda: 2, free_bytes=lambda: 1)

    async def reachable_in_two_rounds():
        collector, results = StatusCollector(member, peers, files, QueryStatistics()), []
        for _ in range(2):
            statuses = asyncio.Queue()
            for _ in range(50):
                collector.collect(statuses.put_nowait)
            collector.received(sent[0], b"\xc1")
            collector.received(sent[0], msgspec.msgpack.encode(ReportResponse(1, report())))
            results.append(sum(each.reachable for each in (await statuses.get()).members))
            assert statuses.qsize() == 49
        return results

    assert [2, 1] == asyncio.run(reachable_in_two_rounds())
    assert len(sent) == 4
