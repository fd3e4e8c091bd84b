"""Tests of HTTP/2 connections without sockets, against the independent `h2` client."""

import asyncio
import random

import h2.connection
import h2.events
import hpack
import pytest
from hyperframe import frame

from faunadb.api.limits import Limits
from faunadb.api.transport.frame_scanner import PREFACE, FrameScanner
from faunadb.api.transport.http_request import THROTTLE_S
from faunadb.api.transport.server import HttpServer
from faunadb.node.tenants.budget import MemoryBudget
from support.effort import fuzz_inputs
from support.http_server import FakeDatabase, query_body
from support.memory_connection import MemoryConnection, memory_server

FUZZ = fuzz_inputs(150)


def post(path: str = "/query/1", secret: str = "secret") -> list[tuple[str, str]]:
    pseudo = [(":method", "POST"), (":path", path), (":scheme", "http"), (":authority", "x")]
    return [*pseudo, ("authorization", f"Bearer {secret}")]


def release(database: FakeDatabase) -> None:
    """Reply to the held queries, and keep holding new ones."""
    while held := database.held:
        database.held = []
        for query, reply in zip(database.queries[-len(held) :], held, strict=True):
            reply(database.evaluate(query))


class Client:
    def __init__(self, server: HttpServer) -> None:
        self.connection, self.h2 = MemoryConnection(server), h2.connection.H2Connection()
        self.h2.initiate_connection()

    def request(self, body: bytes, *, path: str = "/query/1", end: bool = True) -> int:
        stream_id = self.h2.get_next_available_stream_id()
        self.h2.send_headers(stream_id, post(path))
        self.h2.send_data(stream_id, body, end_stream=end)
        return stream_id

    async def exchange(self, kind: type[h2.events.Event] = h2.events.StreamEnded) -> list:
        """Send the pending frames, and return the events of one kind that follow."""
        await self.connection.send(self.h2.data_to_send())
        events = self.h2.receive_data(self.connection.take())
        return [event for event in events if isinstance(event, kind)]


def test_responses_of_one_iteration_are_one_write() -> None:
    async def main() -> None:
        database = FakeDatabase()
        database.held = []
        async with memory_server(database) as server:
            client = Client(server)
            for number in range(50):
                client.request(query_body(str(number)))
            await client.exchange()

            release(database)
            await asyncio.sleep(0)

            assert 1 == len(client.connection.writes)
            assert 50 == len(await client.exchange())

    asyncio.run(main())


def test_trailers_end_a_request_and_are_ignored() -> None:
    async def main() -> None:
        async with memory_server(FakeDatabase()) as server:
            client = Client(server)
            stream_id = client.request(query_body("1"), end=False)
            client.h2.send_headers(stream_id, [("authorization", "Bearer no")], end_stream=True)

            (response,) = await client.exchange(h2.events.ResponseReceived)
            assert (b":status", b"200") in response.headers

    asyncio.run(main())


def test_refused_request_that_never_ends_is_reset() -> None:
    async def main() -> None:
        async with memory_server(FakeDatabase(), Limits(request_bytes_max=10)) as server:
            client, now_s = Client(server), server.state.now_s
            client.request(b"x" * 11, end=False)
            assert 1 == len(await client.exchange())

            server.state.now_s = lambda: now_s() + 31
            server._sweep_once()

            assert 1 == len(await client.exchange(h2.events.StreamReset))

    asyncio.run(main())


@pytest.mark.parametrize("size", [1, 16_300])
def test_connection_with_requests_is_not_idle(size: int) -> None:
    async def main() -> None:
        async with memory_server(FakeDatabase(), Limits(idle_s=10)) as server:
            clock_s = [0.0]
            server.state.now_s = lambda: clock_s[0]
            client = Client(server)
            for clock_s[0] in (6, 12, 18):
                client.request(query_body("x" * size))
                assert 1 == len(await client.exchange())
                server._sweep_once()
            assert not client.connection.is_closed

    asyncio.run(main())


def test_resets_that_the_client_provokes_count_as_its_own() -> None:
    """An invalid WINDOW_UPDATE makes the server reset the stream (CVE-2025-8671)."""

    async def main() -> None:
        database = FakeDatabase()
        database.held = []
        async with memory_server(database, Limits(resets_max=5)) as server:
            client = Client(server)
            for _ in range(10):
                overflow = frame.WindowUpdateFrame(client.request(query_body("1")), 2**31 - 1)
                await client.connection.send(client.h2.data_to_send() + overflow.serialize())

            assert client.connection.is_closed
            assert 6 >= len(database.queries) == len(database.cancelled)
            release(database)

    asyncio.run(main())


@pytest.mark.parametrize("headers", [post(), [*post(), ("Invalid Name", "x")]])
def test_streams_that_the_library_rejects_close_the_connection(headers: list) -> None:
    """The client never acknowledges the limit of concurrent streams, or sends invalid headers."""

    async def main() -> None:
        limits = Limits(resets_max=5, requests_per_connection_max=1)
        async with memory_server(FakeDatabase(), limits) as server:
            connection, encoder = MemoryConnection(server), hpack.Encoder()
            await connection.send(PREFACE + frame.SettingsFrame().serialize())
            for stream_id in range(1, 15, 2):
                assert stream_id > 11 or not connection.is_closed
                request = frame.HeadersFrame(
                    stream_id, encoder.encode(headers), flags=["END_HEADERS"]
                )
                await connection.send(request.serialize())
            assert connection.is_closed

    asyncio.run(main())


def test_unread_responses_close_the_connection_at_their_limit() -> None:
    async def main() -> None:
        async with memory_server(
            FakeDatabase(), Limits(header_bytes_max=1000), MemoryBudget(20_000)
        ) as server:
            client = Client(server)
            client.h2.update_settings({frame.SettingsFrame.INITIAL_WINDOW_SIZE: 0})
            for _ in range(3):
                assert not client.connection.is_closed
                client.request(query_body("x" * 9000))
                await client.exchange()
            assert client.connection.is_closed

    asyncio.run(main())


def random_frames(rng: random.Random) -> list[bytes]:
    """Return mostly valid requests, mixed with frames that reset, block or end them."""
    encoder, frames, stream_id = hpack.Encoder(), [frame.SettingsFrame()], -1
    for _ in range(rng.randrange(1, 12)):
        stream_id += 2
        path, body = rng.choice(
            [
                ("/query/1", query_body("x" * rng.choice([1, 1, 16_300]))),
                ("/stream/1", b'{"token":"t"}'),
                ("/ping", b""),
            ]
        )
        block = encoder.encode(
            post(path, rng.choice(["secret", "secret:a:admin", "fn" + "A" * 38]))
        )
        frames += [
            frame.HeadersFrame(stream_id, block[:3]),
            frame.ContinuationFrame(stream_id, block[3:], flags=["END_HEADERS"]),
            frame.DataFrame(stream_id, body, flags=["END_STREAM"] * (rng.random() < 0.8)),
        ]
        other = rng.randrange(1, stream_id + 1, 2)
        extras = [
            frame.RstStreamFrame(other, rng.choice([0, 8])),
            frame.WindowUpdateFrame(rng.choice([0, other]), rng.choice([9, 99_999, 2**31 - 1])),
            frame.SettingsFrame(settings={4: rng.choice([0, 10, 2**20])}),
            frame.DataFrame(other, b"x" * 16_000, flags=["END_STREAM"] * rng.randrange(2)),
            frame.HeadersFrame(other, b"", flags=["END_HEADERS", "END_STREAM"]),
            frame.GoAwayFrame(error_code=rng.choice([0, 0, 1])),
            frame.PingFrame(),
        ]
        frames += rng.sample(extras, rng.choice([0, 0, 1, 2]))
    return [each.serialize() for each in frames]


def test_random_frames_raise_no_exception_and_leak_nothing() -> None:
    rng, database = random.Random(1), FakeDatabase()
    limits = Limits(requests_per_connection_max=6, request_bytes_max=30_000, idle_s=0)

    async def main() -> None:
        async with memory_server(database, limits) as server:
            for _ in range(FUZZ):
                database.held, database.knows_keys = rng.choice([None, []]), rng.random() < 0.5
                data = bytearray(b"".join(random_frames(rng)))
                if rng.random() < 0.3:
                    data[rng.randrange(min(len(data), 200))] = rng.randrange(256)
                connection, rest = MemoryConnection(server), PREFACE + data
                while rest:
                    count = rng.choice([1, 7, 100, 10_000, 100_000])
                    await connection.send(rest[:count])
                    rest, server.state.closing = rest[count:], rng.random() < 0.02
                    database.apply_write(database.applied + 1, 1)
                    rng.choice([lambda: release(database), server._sweep_once, list])()
                connection.close()
                await asyncio.sleep(0)
                release(database)
            await asyncio.sleep(2 * THROTTLE_S)  # the responses to invalid requests are delayed
            assert 0 == server.state.streams.count

    asyncio.run(main())
    assert len(database.queries) > FUZZ


def test_scanner_follows_frames_however_the_input_is_split() -> None:
    rng = random.Random(1)
    for _ in range(FUZZ // 5):
        frames, scanner = random_frames(rng), FrameScanner()
        rest = PREFACE + b"".join(frames)
        while rest:
            count, at = rng.choice([1, 5, 30, 100_000]), 0
            data, rest = rest[:count], rest[count:]
            while at < len(data):
                before = scanner.frames_total
                end = scanner.piece_end(data, at, 2)
                assert at < end <= len(data)
                assert scanner.frames_total - before <= 2
                at = end

        assert len(frames) == scanner.frames_total
        assert (False, 0) == (scanner.is_in_block, scanner.buffered_bytes)
