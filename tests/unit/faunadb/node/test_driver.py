"""The driver of a member on a real event loop."""

import asyncio

from faunadb.errors import TooManyPending
from faunadb.node.driver import MemberDriver
from faunadb.node.query.request import Outcome, Query
from support.node.cluster import Cluster


def test_who_leaves_answers_everybody() -> None:
    """Queries that wait, and those that still come: a client would wait for its whole deadline."""

    async def run() -> list[Outcome]:
        host = Cluster(3).hosts[2]
        node = MemberDriver(host.member, host.clock, fatal=lambda _: None)
        answers: list[Outcome] = []
        node.submit(Query(b'{"query": "1"}'), answers.append)
        assert not answers, "nobody leads yet"
        node.stop()
        node.submit(Query(b'{"query": "1"}'), answers.append)
        return answers

    answers = asyncio.run(run())

    assert 2 == len(answers)
    for answer in answers:
        assert isinstance(answer, TooManyPending)
        assert "left the cluster" in str(answer)
