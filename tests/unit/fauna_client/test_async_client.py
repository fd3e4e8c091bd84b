"""Tests of `AsyncClient`, the asyncio counterpart of `Client`, over real sockets."""

import asyncio
import gc
import socket
import sys
import threading
import warnings
from contextlib import suppress
from itertools import product
from types import SimpleNamespace

import pytest

from fauna_client import AsyncClient, OutcomeUnknown, QueryError, Unauthorized, Unavailable
from support.fake_member import error, members, ok

HANG_S = 20.0


@pytest.mark.slow
def test_concurrent_queries_share_the_connection_pool() -> None:

    async def main(url: str) -> list[int]:
        async with AsyncClient(url, connections=4) as client:
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(client.query("1")) for _ in range(40)]
            return [task.result() for task in tasks]

    with members(1) as (member,):
        member.data = {"@int": "1"}
        assert [1] * 40 == asyncio.run(main(member.url))
        assert member.peak_connections <= 4


def test_failover_keeps_the_request_id() -> None:

    async def main(urls: list[str]) -> bool:
        async with AsyncClient(endpoints=urls, query_timeout=HANG_S) as client:
            await client.query("1")
            disconnects = iter([None])  # Drop the first attempt, whichever member receives it.
            for member in three:
                member.script = [lambda: next(disconnects, ok(None))]
            result = await client.run("2")
            used = next(member for member in three if member.script == [])
            await asyncio.to_thread(used.down)
            await client.query("3")
            return result.certain and client.is_connected

    with members(3) as three:
        for member in three:
            member.script = []
        assert not asyncio.run(main([member.url for member in three]))
        second = [
            headers["x-fauna-request-id"]
            for member in three
            for headers, body in member.requests
            if body["query"] == "2"
        ]
        assert (2, 1) == (len(second), len(set(second)))


@pytest.mark.slow
def test_close_lets_running_query_finish() -> None:
    """If the query failed with "client is closed", the caller might send the write again."""
    waiting, proceed = threading.Event(), threading.Event()

    def slow() -> tuple[int, dict[str, object]]:
        waiting.set()
        proceed.wait(HANG_S)
        return ok({"@int": "5"})

    async def main(url: str) -> object:
        client = AsyncClient(url, query_timeout=HANG_S)
        await client.open()
        async with asyncio.TaskGroup() as group:
            task = group.create_task(client.query("1"))
            await asyncio.to_thread(waiting.wait, HANG_S)
            await client.close()
            with pytest.raises(SystemError):
                await client.query("2")
            proceed.set()
        return task.result()

    with members(1) as (member,):
        member.script = [slow]
        assert 5 == asyncio.run(main(member.url))


@pytest.mark.slow
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_cancellation_at_any_point_of_a_request_closes_its_socket(scheme: str) -> None:
    """The server never answers, so the last cancellations interrupt the handshake or the read."""

    async def cancel_after(url: str, turns: int) -> None:
        task = asyncio.create_task(AsyncClient(url, connect_timeout=HANG_S).open())
        for _ in range(turns):
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task], timeout=HANG_S)
        assert task.cancelled(), turns

    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        warnings.catch_warnings(record=True, action="always") as unclosed,
    ):
        for turns in range(20):
            asyncio.run(cancel_after(f"{scheme}://127.0.0.1:{server.getsockname()[1]}", turns))
        gc.collect()
    assert [] == [str(warning.message) for warning in unclosed]


def test_cancellation_at_any_point_of_a_query_leaves_its_connection_usable() -> None:
    """The member has closed the idle connection, so the query begins by replacing it."""

    async def main(url: str) -> None:
        async with AsyncClient(url, connections=1, query_timeout=HANG_S) as client:
            for turns in range(30):
                assert 1 == await client.query("1")
                for connection in list(member.sockets):
                    with suppress(OSError):
                        connection.shutdown(socket.SHUT_RDWR)
                task = asyncio.create_task(client.query("1"))
                for _ in range(turns):
                    await asyncio.sleep(0)
                task.cancel()
                await asyncio.wait([task], timeout=HANG_S)

    with members(1) as (member,):
        member.data = {"@int": "1"}
        asyncio.run(main(member.url))


def test_open_and_close_are_idempotent() -> None:
    """Like `Client`, a closed client rejects queries and reports no nodes."""

    async def main(url: str) -> tuple[object, ...]:
        client = AsyncClient(url)
        before = client.is_connected
        await client.open()
        await client.open()
        count = await client.get_node_count()
        await client.close()
        await client.close()
        with pytest.raises(SystemError, match=r"^fauna_client is closed$"):
            await client.query("1")
        return before, count, client.is_connected, await client.get_node_count()

    with members(3) as three:
        assert (False, 3, False, 0) == asyncio.run(main(three[0].url))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("later", [*product(["query", "open", "close", "with"], repeat=2)])
def test_client_works_in_each_later_event_loop(later: tuple[str, ...]) -> None:
    async def use(step: str) -> None:
        if step == "close":
            await client.close()
        if step != "query":
            await client.open()
        assert [1, 1] == await asyncio.gather(client.query("1"), derived.query("1"))
        if step == "with":
            async with client:
                assert 1 == await client.query("1")
            await client.open()

    with members(1) as (member,):
        member.data = {"@int": "1"}
        client = AsyncClient(member.url, secret="secret", query_timeout=HANG_S)
        derived = client.with_secret("secret")
        for step in ("open", *later):
            asyncio.run(use(step))
        asyncio.run(client.close())

    assert not client.is_connected


def test_client_refuses_a_second_loop_while_the_first_runs() -> None:
    async def main(url: str) -> None:
        async with AsyncClient(url) as client:
            with pytest.raises(SystemError, match="another event loop"):
                await asyncio.to_thread(asyncio.run, client.query("1"))
            await client.query("1")

    with members(1) as (member,):
        asyncio.run(main(member.url))


def test_raises_the_same_errors_as_sync_client() -> None:
    """An error raised inside `async with` propagates unwrapped."""

    async def main(url: str) -> None:
        async with AsyncClient(url, query_timeout=0.3) as client:
            await client.query("1")

    with members(1) as (member,):
        member.script = [error(400, "invalid_query")]
        with pytest.raises(QueryError):
            asyncio.run(main(member.url))
        member.script = [None] * 1000
        with pytest.raises(OutcomeUnknown):
            asyncio.run(main(member.url))


def test_unreachable_endpoint_and_wrong_secret_raise_connection_errors() -> None:

    async def main(url: str, secret: str) -> None:
        async with AsyncClient(url, secret=secret, connect_timeout=0.3):
            pass

    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    with pytest.raises(Unavailable, match="not connected"):
        asyncio.run(main(f"http://127.0.0.1:{port}", "secret"))
    with members(1) as (member,), pytest.raises(Unauthorized):
        asyncio.run(main(member.url, "wrong"))


def test_pages_yields_every_page() -> None:

    async def main(url: str) -> list[list[int]]:
        async with AsyncClient(url) as client:
            return [list(page) async for page in client.pages("A.all()")]

    with members(1) as (member,):
        member.script = [
            ok({"@set": {"data": [{"@int": "1"}], "after": "c1"}}),
            ok({"data": [{"@int": "2"}]}),
        ]
        assert [[1], [2]] == asyncio.run(main(member.url))


def test_contention_is_retried() -> None:

    async def main(url: str) -> int:
        async with AsyncClient(url, query_timeout=HANG_S) as client:
            return (await client.run("1")).attempts

    with members(1) as (member,):
        member.script = [error(409, "contended_transaction")] * 2
        assert 3 == asyncio.run(main(member.url))


def test_query_does_not_search_for_modules(monkeypatch: pytest.MonkeyPatch) -> None:
    """Python does not cache a failed import, and httpcore imports sniffio for every lock."""
    searched: list[str] = []
    finder = SimpleNamespace(find_spec=lambda name, *_: searched.append(name))

    async def main(url: str) -> None:
        async with AsyncClient(url) as client:
            await client.query("1")
            with monkeypatch.context() as patch:
                patch.setattr(sys, "meta_path", [finder, *sys.meta_path])
                await client.query("1")

    with members(1) as (member,):
        asyncio.run(main(member.url))
    assert [] == searched
