"""Tests for `MemberDriver` on a real event loop."""

import asyncio

from faunadb.errors import TooManyPending
from faunadb.node.driver import MemberDriver
from faunadb.node.requests import Outcome, Query
from support.node.cluster import Cluster


def test_stopped_driver_rejects_pending_and_new_queries() -> None:
    """Otherwise a client would wait until its deadline."""

    async def run() -> list[Outcome]:
        host = Cluster(3).hosts[2]
        node = MemberDriver(host.member, host.clock, fatal=lambda _: None)
        responses: list[Outcome] = []
        node.submit(Query(b'{"query": "1"}'), responses.append)
        assert not responses, "there is no leader yet"
        node.stop()
        node.submit(Query(b'{"query": "1"}'), responses.append)
        return responses

    responses = asyncio.run(run())

    assert 2 == len(responses)
    for response in responses:
        assert isinstance(response, TooManyPending)
        assert "left the cluster" in str(response)
