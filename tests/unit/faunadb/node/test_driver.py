"""Tests for `MemberDriver` on a real event loop."""

import asyncio
from unittest.mock import Mock, PropertyMock, patch

import pytest

from faunadb.errors import TooManyPending
from faunadb.node.call import Call
from faunadb.node.driver import MemberDriver
from faunadb.node.member import TICK_S
from faunadb.node.pipeline import Pipeline
from faunadb.node.requests import Fql, Outcome, Query
from faunadb.server.process.system import SystemClock
from support.node.cluster import Cluster, reraise
from support.process.broken_functions import Injected
from support.raft.cluster import own_term_committed


def test_stopped_driver_rejects_pending_and_new_queries() -> None:
    """Otherwise a client would wait until its deadline."""

    async def run() -> list[Outcome]:
        host = Cluster(3).hosts[2]
        node = MemberDriver(host.member, host.clock, fatal=lambda _: None)
        responses: list[Outcome] = []
        node.submit(Call(Query(Fql(b'{"query": "1"}')), responses.append))
        assert not responses, "there is no leader yet"
        node.stop()
        node.submit(Call(Query(Fql(b'{"query": "1"}')), responses.append))
        return responses

    responses = asyncio.run(run())

    assert 2 == len(responses)
    for response in responses:
        assert isinstance(response, TooManyPending)
        assert "left the cluster" in str(response)


@pytest.mark.slow
def test_started_driver_elects_a_sole_voter_and_then_sleeps_between_heartbeats() -> None:
    async def run() -> tuple[int, float]:
        host, clock = Cluster(1).hosts[0], SystemClock()
        node = MemberDriver(host.member, clock, fatal=reraise)
        node.start()
        while not own_term_committed(host.member.core) or host.member.ticks_until_due == 1:
            await node.next_poll()
            node.act(host.sync)
        before, began_s = sum(node.delays.counts), clock.monotonic_s()
        for _ in range(3):
            await node.next_poll()
        node.stop()
        return sum(node.delays.counts) - before, (clock.monotonic_s() - began_s) / TICK_S

    wakeups, ticks = asyncio.run(run())

    assert 0 < wakeups < ticks / 2


@pytest.mark.parametrize(
    "step", ["raft.core.Core.ticks_until_due", "node.member.Member.has_backlog"]
)
def test_failure_to_schedule_the_next_batch_is_fatal(step: str) -> None:
    """Otherwise the member would keep running without its timers."""
    host, fatal, error = Cluster(3).hosts[2], Mock(), Injected()

    async def run() -> None:
        node = MemberDriver(host.member, host.clock, fatal)
        node.start()
        with patch(f"faunadb.{step}", PropertyMock(side_effect=error)):
            node.act(host.sync)
            await asyncio.sleep(0)

    asyncio.run(run())

    fatal.assert_called_once_with(error)


@pytest.mark.parametrize("is_stopped", [False, True])
def test_output_is_written_when_its_batch_ends_and_also_without_a_batch(is_stopped: bool) -> None:
    host, write = Cluster(3).hosts[2], Mock()

    async def run() -> None:
        pipeline = Pipeline()
        node = MemberDriver(host.member, host.clock, reraise, pipeline=pipeline)
        node.act(pipeline.replicate, write)
        assert 0 == write.call_count
        if is_stopped:
            node.stop()
        await asyncio.sleep(0)
        assert 1 == write.call_count
        pipeline.replicate(write)
        await asyncio.sleep(0)
        assert 2 == write.call_count

    asyncio.run(run())


def test_failure_of_an_event_is_fatal_inside_a_reply() -> None:
    host, fatal, error = Cluster(3).hosts[2], Mock(), Injected()

    async def run() -> None:
        node = MemberDriver(host.member, host.clock, fatal)
        node.submit(
            Call(Query(Fql(b'{"query": "1"}')), lambda _: node.act(Mock(side_effect=error)))
        )
        node.act(host.member.router.close)

    asyncio.run(run())

    fatal.assert_called_once_with(error)
