"""The order of the stages within one iteration of the event loop."""

import asyncio
import gc
from functools import partial
from itertools import permutations
from unittest.mock import Mock, patch

import pytest

from faunadb.api.routes import OUTCOMES_MAX
from faunadb.node.call import Call
from faunadb.node.pipeline import Pipeline
from support.http_server import FakeDatabase
from support.memory_connection import MemoryConnection, memory_server

STAGES = ("receive", "evaluate", "respond", "replicate")
REQUEST = (
    b"POST /query/1 HTTP/1.1\r\nauthorization: Bearer secret\r\ncontent-length: 13\r\n\r\n"
    b'{"query":"1"}'
)


def test_one_request_passes_all_stages_in_one_iteration() -> None:
    async def run() -> None:
        pipeline, left = Pipeline(), list(STAGES)

        def advance() -> None:
            if left:
                getattr(pipeline, left.pop(0))(advance)
            else:
                left.append("done")

        advance()
        await asyncio.sleep(0)
        assert ["done"] == left

    asyncio.run(run())


@pytest.mark.parametrize("stage", STAGES[:3])
def test_work_that_queues_itself_does_not_block_the_loop(stage: str) -> None:
    async def run() -> None:
        add, work = getattr(Pipeline(), stage), Mock()
        work.side_effect = lambda: add(work) if work.call_count < 100 else None
        add(work)
        await asyncio.sleep(0)
        assert 1 <= work.call_count <= 3

    asyncio.run(run())


@pytest.mark.parametrize("failing", STAGES)
def test_failure_is_reported_and_loses_no_other_work(failing: str) -> None:
    async def run(order: tuple[str, ...]) -> None:
        pipeline, ran, report = Pipeline(), list[str](), Mock()
        asyncio.get_running_loop().set_exception_handler(report)
        for stage in order:
            work = partial(ran.append, stage)
            for each in (work, Mock(side_effect=OSError if stage == failing else None), work):
                getattr(pipeline, stage)(each)
        for _ in STAGES:
            await asyncio.sleep(0)
        assert sorted(STAGES * 2) == sorted(ran)
        assert 1 == report.call_count

    for order in permutations(STAGES):
        asyncio.run(run(order))


@pytest.mark.parametrize("count", [1, OUTCOMES_MAX - 1, OUTCOMES_MAX, 3 * OUTCOMES_MAX + 1])
def test_few_outcomes_wait_for_the_respond_stage_and_all_are_sent(count: int) -> None:
    async def run() -> None:
        database = FakeDatabase()
        held = database.held = []
        async with memory_server(database) as server:
            connections = [MemoryConnection(server) for _ in range(count)]
            for connection in connections:
                await connection.send(REQUEST)
            for reply in held:
                reply(database.evaluate(database.queries[0]))
            assert count % OUTCOMES_MAX == sum(not each.writes for each in connections)
            await asyncio.sleep(0)
            assert [1] * count == [each.take().count(b"200 OK") for each in connections]

    asyncio.run(run())


def test_upload_is_not_paused_to_wait_for_the_receive_stage() -> None:
    async def run() -> None:
        async with memory_server(FakeDatabase()) as server:
            connection = MemoryConnection(server)
            await connection.send(REQUEST + REQUEST.replace(b"13", b"9000000"))
            with (
                patch.object(connection._protocol._paced, "pause_reading") as pause,
                patch("faunadb.net.turn_queue.monotonic", float),  # The slice never ends.
            ):
                for _ in range(16):
                    connection._protocol.data_received(bytes(16 * 1024))  # one TLS record
            pause.assert_not_called()

    asyncio.run(run())


@pytest.mark.parametrize("cancelled_at", range(3))
def test_cancellation_reaches_the_current_attempt(cancelled_at: int) -> None:
    first = current = Call()
    for attempt in range(3):
        if attempt == cancelled_at:
            first.cancel()
        current = current.next_attempt()

    assert current.is_cancelled


def test_resent_write_keeps_only_its_first_and_current_attempts() -> None:
    first = current = Call(id=-70)
    for _ in range(100):
        current = current.next_attempt()

    alive = {each for each in gc.get_objects() if type(each) is Call and each.id == first.id}
    assert {first, current} == alive


@pytest.mark.parametrize("reason", ["idle", "unable to serve", "draining"])
def test_sweep_does_not_close_a_connection_whose_request_awaits_parsing(reason: str) -> None:
    async def run() -> None:
        database = FakeDatabase()
        async with memory_server(database) as server:
            connection, state = MemoryConnection(server), server.state
            await connection.send(REQUEST)
            later_s = state.now_s() + (state.limits.idle_s if reason == "idle" else 0) + 2
            state.now_s, state.draining = lambda: later_s, reason == "draining"
            state.set_serving(can_serve=reason != "unable to serve")

            connection._protocol._intake._queue._spent_s = 0.0  # even on a slow machine
            connection._protocol.data_received(REQUEST)
            server._sweep_once()
            await connection.send(b"")

            assert 2 == len(database.queries)
            assert 2 == connection.take().count(b"200 OK")

    asyncio.run(run())
