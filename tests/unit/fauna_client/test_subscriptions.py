"""Tests of feeds, streams and live queries against scripted members, in both interfaces.

The behaviour with real members is in `tests/integration/clients/conformance/`.
"""

import asyncio
import gc
import json
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

import pytest

from fauna_client import (
    AsyncClient,
    Client,
    Event,
    EventSource,
    FaunaError,
    LiveResult,
    Page,
    QueryError,
    SetCursor,
    Unauthorized,
    Unavailable,
    fql,
)
from fauna_client.secret import SecretSource
from fauna_client.session import Session
from fauna_client.settings import read_settings
from fauna_client.steps import Connect, Emit, Iteration, NoResponse, Receive, Wait
from fauna_client.subscriptions import channel
from fauna_client.subscriptions.live import live_results
from fauna_client.subscriptions.streams import EventStream
from support.fake_member import FakeMember, Json, Lines, error, members, ok
from support.process.cluster import wait_until

HANG_S = 20.0
TIMEOUTS: Any = {"connect_timeout": HANG_S, "query_timeout": HANG_S}
SOURCE = EventSource("token")
START = {"type": "start", "heartbeat_ms": 60_000}
REVOKED = {"type": "error", "status": 401, "error": {"code": "unauthorized", "message": "no"}}
Read = Callable[[Callable[[Any], Any]], list[Any]]


@pytest.fixture
def server() -> Iterator[FakeMember]:
    with members(1) as (member,):
        yield member


@pytest.fixture(params=["sync", "asyncio"])
def read(request: pytest.FixtureRequest, server: FakeMember) -> Read:
    """A function that lists the values of a client's iterator, followed by its error, if any."""
    values: list[Any] = []

    async def read_async(start: Callable[[AsyncClient], AsyncIterator[Any]]) -> None:
        async with AsyncClient(server.url, **TIMEOUTS) as client:
            async for value in start(client):
                values.append(value)  # noqa: PERF401 - keeps the values before an error

    def run(start: Callable[[Any], Any]) -> list[Any]:
        try:
            if request.param == "asyncio":
                asyncio.run(read_async(start))
            else:
                with Client(server.url, **TIMEOUTS) as client:
                    values.extend(start(client))
        except (FaunaError, TypeError) as failure:
            values.append(failure.code if isinstance(failure, QueryError) else type(failure))
        return values

    return run


def added(number: int) -> Json:
    return {"type": "add", "data": f"é{number}", "txn_ts": number, "cursor": f"c{number}"}


def event(number: int) -> Event:
    return Event("add", f"é{number}", number, f"c{number}")


def failed(code: str) -> Json:
    return {"type": "error", "error": {"code": code, "message": "no"}}


def feed_page(*events: Json, cursor: str, has_next: bool = False) -> tuple[int, Json]:
    return 200, {"events": events, "cursor": cursor, "has_next": has_next}


def update(txn_ts: int, **results: Any) -> Json:
    entries = [{"id": name, "data": data} for name, data in results.items()]
    return {"type": "update", "txn_ts": txn_ts, "results": entries}


def bodies(server: FakeMember) -> list[Json]:
    return [body for _, body in server.requests]


def new_session() -> Session:
    settings = read_settings(
        "http://a,http://b", None, SecretSource("secret"), 1, None, headers=None
    )
    return Session(settings, HANG_S, HANG_S)


def response(*messages: Json) -> bytes:
    """Return the start of a chunked response with one chunk for each message."""
    lines = [json.dumps(message, ensure_ascii=False).encode() + b"\r\n" for message in messages]
    chunks = b"".join(b"%x\r\n%s\r\n" % (len(line), line) for line in lines)
    return b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n" + chunks


def replay(steps: Iteration, received: list[bytes | NoResponse]) -> list[Any]:
    """Return the steps of an iteration, up to the `Receive` for which no outcome is left."""
    performed = [next(steps)]
    while received or not isinstance(performed[-1], Receive):
        outcome = received.pop(0) if isinstance(performed[-1], Receive) else None
        performed.append(steps.send(outcome))
    return performed


def emitted(steps: list[Any]) -> list[Any]:
    return [step.value for step in steps if isinstance(step, Emit)]


def test_items_continues_a_set_from_an_earlier_result(server: FakeMember, read: Read) -> None:
    server.script = [ok({"data": ["b"], "after": "c2"}), ok({"data": ["c"]})]

    assert ["a", "b", "c"] == read(lambda client: client.items(Page(["a"], "c1")))
    assert ["c1", "c2"] == [body["arguments"]["after"] for body in bodies(server)]


def test_items_reads_a_set_cursor(server: FakeMember, read: Read) -> None:
    server.script = [ok({"data": ["a"]})]

    assert ["a"] == read(lambda client: client.items(SetCursor("c1")))


def test_feed_raises_an_error_after_the_page_that_has_it(server: FakeMember, read: Read) -> None:
    server.script = [
        ok({"@stream": "token"}),
        feed_page(added(1), cursor="p1", has_next=True),
        feed_page(added(2), failed("abort"), cursor="p2", has_next=True),
    ]

    first, second, failure = read(lambda client: client.feed("source", start_ts=7, page_size=2))

    assert ([event(1)], [event(2)], "abort") == (first.events, second.events, failure)
    assert [
        {"token": "token", "page_size": 2, "start_ts": 7},
        {"token": "token", "page_size": 2, "cursor": "p1"},
    ] == bodies(server)[1:]


def test_feed_without_a_response_is_unavailable(server: FakeMember) -> None:
    server.script = [None] * 100

    with Client(server.url, query_timeout=0.1) as client, pytest.raises(Unavailable):
        next(client.feed(SOURCE))


@pytest.mark.parametrize("method", ["feed", "stream"])
def test_query_must_return_an_event_source(read: Read, method: str) -> None:
    assert [TypeError] == read(lambda client: getattr(client, method)("null"))


@pytest.mark.slow
def test_stream_resumes_from_the_last_cursor_after_each_kind_of_failure(
    server: FakeMember, read: Read
) -> None:
    server.script = [
        Lines([{"type": "status", "txn_ts": 0, "cursor": "c0"}]),
        error(503, "time_out"),
        Lines([added(1), {"type": "new kind"}]),
        None,
        Lines([added(2), failed("stream_overflow")]),
        feed_page(added(3), cursor="p3", has_next=True),
        feed_page(added(4), cursor="p4"),
        Lines([added(5)]),
        error(400, "invalid_stream_start_time"),
    ]

    values = read(lambda client: client.stream(SOURCE, start_ts=0))

    assert [*map(event, range(1, 6)), "invalid_stream_start_time"] == values
    assert [0, "c0", "c0", "c1", "c1", "c2", "p3", "p4", "c5"] == [
        body.get("cursor", body.get("start_ts")) for body in bodies(server)
    ]


def test_stream_delivers_each_event_once_wherever_its_response_breaks() -> None:
    whole = response(added(1), added(2))
    for length in range(1, len(whole)):
        stream = EventStream(new_session(), {"cursor": "c0"}, None)
        one_by_one = [whole[index : index + 1] for index in range(length)]
        steps = replay(stream.events(SOURCE), [*one_by_one, b""])

        delivered = emitted(steps)
        first, second = (step for step in steps if isinstance(step, Connect))
        assert [event(1), event(2)][: whole[:length].count(b"}\r\n")] == delivered
        assert second.request.endswith(b'"cursor":"c%d"}' % len(delivered))
        assert first.host != second.host


def test_subscription_gives_up_after_its_reconnect_timeout(server: FakeMember, read: Read) -> None:
    server.script = [Lines([START])] * 100

    assert [Unavailable] == read(lambda client: client.live("1", reconnect_timeout=0.05))


@pytest.mark.slow
def test_live_query_does_not_repeat_a_result_or_go_back(server: FakeMember, read: Read) -> None:
    one, one_as_double = {"@int": "1"}, {"@double": "1.0"}
    server.script = [
        Lines([START, update(10, query=one), {**REVOKED, "status": 503}]),
        Lines([START, update(20, query=one), {"type": "heartbeat"}]),
        Lines([START, update(30, query=one_as_double)]),
        Lines([REVOKED]),
    ]

    values = read(lambda client: client.live("1"))

    assert [LiveResult(1, 10), LiveResult(1.0, 30), Unauthorized] == values
    assert [None, "10", "20", "30"] == [each.get("x-last-txn-ts") for each, _ in server.requests]


def test_live_query_skips_to_the_latest_result_that_has_arrived() -> None:
    received = response(START, update(1, query="a"), update(2, query="b"))

    assert [LiveResult("b", 2)] == emitted(
        replay(live_results(new_session(), "1", None), [received])
    )


def test_live_query_reconnects_after_three_missed_heartbeats() -> None:
    received = [response(START), NoResponse("timeout")]
    steps = replay(live_results(new_session(), "1", None), received)

    assert [HANG_S, 180.0, HANG_S] == [s.timeout_s for s in steps if isinstance(s, Receive)]
    assert {"a", "b"} == {step.host for step in steps if isinstance(step, Connect)}


def test_reconnections_are_spread_and_wait_for_retry_after(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(channel, "STABLE_S", 0)
    refusal = b"HTTP/1.1 429 No\r\nretry-after: 3\r\ncontent-length: 0\r\n\r\n"
    received: list[Any] = [response(START, update(1, query="a")), NoResponse("cut"), refusal]
    session = new_session()
    runs = [replay(live_results(session, "1", None), received.copy()) for _ in range(30)]

    pauses = [[step.seconds for step in steps if isinstance(step, Wait)] for steps in runs]
    first, second = zip(*pauses, strict=True)
    assert max(first) - min(first) > 1
    assert min(second) >= 3


def test_live_query_recovers_and_catches_up(server: FakeMember) -> None:
    entry = {"id": "query", "status": 400, "recovers": True, **failed("abort")}
    script = [
        Lines([START, {**update(1), "results": [entry]}]),
        *(Lines([START, update(ts, query="a")], stays_open=True) for ts in (2, 3)),
    ]
    server.script = [*script, *script]
    expected = LiveResult("a", 2), LiveResult("a", 3)

    with Client(server.url, **TIMEOUTS) as client, client.live("1") as results:
        with pytest.raises(QueryError, match="abort"):
            next(results)
        assert expected == (next(results), results.catch_up())

    async def scenario() -> None:
        async with AsyncClient(server.url, **TIMEOUTS) as client:
            results = client.live("1")
            with pytest.raises(QueryError, match="abort"):
                await results.catch_up()
            assert expected == (await anext(results), await results.catch_up())

    asyncio.run(scenario())
    assert all(body["recover"] for body in bodies(server))


def test_query_of_a_live_group_fails_alone(server: FakeMember, read: Read) -> None:
    def failure(name: str, txn_ts: int) -> Json:
        return {**update(txn_ts), "results": [{"id": name, "status": 400, **failed("abort")}]}

    server.script = [
        Lines([START, update(1, a="a1", b="b1")]),
        Lines([START, failure("a", 2)]),
        Lines([START, failure("b", 3)]),
    ]

    snapshots = read(lambda client: client.live_group({"a": "1", "b": fql("2")}))

    assert [{"a": "a1", "b": "b1"}, {"b": "b1"}, {}] == [each.values for each in snapshots]
    assert [2, 2, 1] == [len(body["subscriptions"]) for body in bodies(server)]
    assert "b1" == snapshots[1]["b"]
    with pytest.raises(QueryError, match="abort"):
        snapshots[1]["a"]


@pytest.mark.parametrize(
    "message", [{"type": "update", "txn_ts": 1, "results": [1]}, {"type": "start"}]
)
def test_malformed_message_raises_a_fauna_error(
    server: FakeMember, read: Read, message: Json
) -> None:
    server.script = [Lines([message])]

    assert [FaunaError] == read(lambda client: client.live("1"))


@pytest.mark.parametrize("closed", ["subscription", "client"])
def test_close_in_another_thread_ends_a_waiting_iteration(server: FakeMember, closed: str) -> None:
    server.script = [Lines([added(1)], stays_open=True)]
    events: list[Event] = []
    with Client(server.url, **TIMEOUTS) as client:
        stream = client.stream(SOURCE)
        thread = threading.Thread(target=events.extend, args=(stream,), daemon=True)
        thread.start()
        wait_until(lambda: events, "the event arrives")
        (client if closed == "client" else stream).close()
        thread.join(HANG_S)

        assert not thread.is_alive()
    assert 1 == len(server.requests)
    wait_until(lambda: not server.sockets, "the connections are closed")


def test_abandoned_subscription_closes_its_connection(server: FakeMember) -> None:
    server.script = [Lines([added(1)], stays_open=True)]
    with Client(server.url, **TIMEOUTS) as client:
        assert event(1) == next(client.stream(SOURCE))
        gc.collect()

        wait_until(lambda: server.ended_responses, "the connection is closed")


def test_cancelled_wait_loses_no_event_and_close_ends_the_iteration(server: FakeMember) -> None:
    proceed = threading.Event()

    def slow() -> Lines:
        proceed.wait(HANG_S)
        return Lines([added(1)], stays_open=True)

    async def main() -> list[Event | None]:
        async with AsyncClient(server.url, **TIMEOUTS) as client, asyncio.TaskGroup() as group:
            stream = client.stream(SOURCE)
            waiting = group.create_task(anext(stream))
            await asyncio.to_thread(wait_until, lambda: server.requests, "the request arrives")
            waiting.cancel()
            await asyncio.wait([waiting])
            proceed.set()
            first = await anext(stream)
            waiting = group.create_task(remaining(stream))
            await asyncio.sleep(0)
            await stream.close()
            return [first, *await waiting]

    async def remaining(stream: AsyncIterator[Event]) -> list[Event]:
        return [each async for each in stream]

    server.script = [slow]

    assert [event(1)] == asyncio.run(main())
    assert 1 == len(server.requests)


def test_source_of_a_stream_is_created_before_the_iteration(server: FakeMember) -> None:
    """Otherwise, a write between the subscription and the iteration would cause no event."""

    async def main() -> int:
        async with AsyncClient(server.url, **TIMEOUTS) as client, client.stream("source"):
            return len(server.requests)

    server.data = {"@stream": "token"}
    with Client(server.url, **TIMEOUTS) as client, client.stream("source"):
        assert 1 == len(server.requests)
    assert 2 == asyncio.run(main())


def test_invalid_arguments_are_rejected_at_once(server: FakeMember) -> None:
    with Client(server.url, **TIMEOUTS) as client:
        with pytest.raises(ValueError, match="either cursor or start_ts"):
            client.feed(SOURCE, cursor="c", start_ts=1)
        with pytest.raises(ValueError, match="reconnect_timeout"):
            client.stream(SOURCE, reconnect_timeout=0)
        with pytest.raises(ValueError, match="at least one"):
            client.live_group({})
    with pytest.raises(SystemError, match="is closed"):
        client.live("1")
    with pytest.raises(ValueError, match="the header 'a'"):
        Client(server.url, headers={"a": "b\r\nc: d"})


def test_further_headers_cannot_replace_those_of_the_protocol(server: FakeMember) -> None:
    headers = {"X-Query-Tags": "a=b", "X-Format": "simple"}
    server.script = [ok(None), Lines([added(1)])]
    with Client(server.url, headers=headers, **TIMEOUTS) as client:
        client.query("1")
        next(client.stream(SOURCE))

    assert [("a=b", "tagged")] * 2 == [
        (sent["x-query-tags"], sent["x-format"]) for sent, _ in server.requests
    ]
