"""Tests of frame batching, and of the priority of control frames over bulk frames."""

import asyncio
from collections import deque
from collections.abc import Coroutine
from random import Random

import pytest

from faunadb.net.channel import COALESCE_DELAY_S, CONTROL_BYTES_MAX, QUEUE_BYTES_MAX, Channel
from faunadb.net.frames import FRAME_BYTES_MAX, Frame, FrameType, encode_count, encode_frame
from faunadb.net.send_window import QUEUE_DELAY_S, WINDOW_BYTES_MIN
from faunadb.node.pipeline import Pipeline

MB = 1_000_000
STEP_S = 0.005

DEFERRED, URGENT = (
    encode_frame(FrameType.MESSAGE, b"note"),
    encode_frame(FrameType.MESSAGE, b"entries"),
)


class ManualClockLoop(asyncio.SelectorEventLoop):
    """An event loop whose clock advances only when a test changes `now_s`."""

    now_s = 0.0

    def time(self) -> float:
        return self.now_s


class RecordingTransport(asyncio.Transport):
    def __init__(self) -> None:
        super().__init__()
        self.writes: list[bytes] = []
        self.is_aborted = False

    def abort(self) -> None:
        self.is_aborted = True

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self.writes.append(bytes(data))

    def is_closing(self) -> bool:
        return False


class RecordingOwner:
    def __init__(self) -> None:
        self.frames: list[Frame] = []

    def on_open(self, channel: Channel) -> None:
        """Do nothing."""

    def on_frame(self, channel: Channel, frame: Frame) -> None:
        self.frames.append(frame)

    def on_close(self, channel: Channel) -> None:
        """Do nothing."""


def run(scenario: Coroutine[None, None, None]) -> None:
    with asyncio.Runner(loop_factory=ManualClockLoop) as runner:
        runner.run(scenario)


def open_channel(owner: RecordingOwner | None = None) -> tuple[Channel, RecordingTransport]:
    channel, transport = Channel(owner or RecordingOwner()), RecordingTransport()
    channel.connection_made(transport)
    channel.set_authenticated()
    return channel, transport


async def run_loop_iterations(count: int = 3) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


def test_non_urgent_frame_is_sent_with_the_next_urgent_one() -> None:
    """Both go out in order and in one write, even several loop iterations later."""

    async def scenario() -> None:
        channel, transport = open_channel()
        assert channel.send(FrameType.MESSAGE, b"note", urgent=False)
        await run_loop_iterations()
        assert [] == transport.writes
        assert channel.send(FrameType.MESSAGE, b"entries")
        await run_loop_iterations()

        assert [DEFERRED + URGENT] == transport.writes

    run(scenario())


@pytest.mark.parametrize("is_paused", [False, True])
def test_only_non_urgent_frames_are_dropped(is_paused: bool) -> None:
    async def scenario() -> None:
        channel, transport = open_channel()
        channel.send(FrameType.MESSAGE, b"superseded", urgent=False)
        channel.drop_non_urgent()
        channel.send(FrameType.MESSAGE, b"note", urgent=False)
        if is_paused:
            channel.pause_writing()
        channel.send(FrameType.MESSAGE, b"entries")
        channel.drop_non_urgent()
        channel.resume_writing()

        assert [DEFERRED + URGENT] == transport.writes

    run(scenario())


def test_dropped_frames_do_not_use_up_the_send_window() -> None:
    async def scenario() -> None:
        channel, transport = open_channel()
        for _ in range(100):
            channel.send(FrameType.MESSAGE, bytes(CONTROL_BYTES_MAX), urgent=False)
            channel.drop_non_urgent()
        channel.send_bulk(FrameType.MESSAGE, b"entries")
        await run_loop_iterations()

        assert [URGENT] == transport.writes

    run(scenario())


def test_end_of_batch_writes_urgent_frames_at_once() -> None:
    async def scenario() -> None:
        output, transport = Pipeline(), RecordingTransport()
        channel = Channel(RecordingOwner(), output.replicate)
        channel.connection_made(transport)
        channel.send(FrameType.MESSAGE, b"note", urgent=False)
        output.send_output()
        channel.send(FrameType.MESSAGE, b"entries")
        assert [] == transport.writes
        output.send_output()
        assert [DEFERRED + URGENT] == transport.writes
        channel.send(FrameType.MESSAGE, b"note", urgent=False)
        await run_loop_iterations()

        assert 1 == len(transport.writes)

    run(scenario())


def test_non_urgent_frame_is_sent_alone_after_a_delay() -> None:
    """If it was already sent with an urgent frame, the timer causes no further write."""

    async def scenario() -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, ManualClockLoop)
        channel, transport = open_channel()
        channel.send(FrameType.MESSAGE, b"note", urgent=False)
        loop.now_s += 2 * COALESCE_DELAY_S
        await run_loop_iterations()
        assert [DEFERRED] == transport.writes

        channel.send(FrameType.MESSAGE, b"note", urgent=False)
        channel.send(FrameType.MESSAGE, b"entries")
        await run_loop_iterations()
        loop.now_s += 2 * COALESCE_DELAY_S
        await run_loop_iterations()
        assert [DEFERRED, DEFERRED + URGENT] == transport.writes

    run(scenario())


def test_queued_frames_are_sent_when_writing_resumes() -> None:
    """Backpressure holds back urgent frames too."""

    async def scenario() -> None:
        channel, transport = open_channel()
        channel.pause_writing()
        channel.send(FrameType.MESSAGE, b"note", urgent=False)
        channel.send(FrameType.MESSAGE, b"entries")
        await run_loop_iterations()
        assert [] == transport.writes
        channel.resume_writing()

        assert [DEFERRED + URGENT] == transport.writes

    run(scenario())


# ---------------------------------------------------------------- bulk frames


class Connection:
    """Two channels. `received` holds the frames that the second one has delivered."""

    def __init__(self) -> None:
        owner = RecordingOwner()
        self.received = owner.frames
        self.sender, self.forward = open_channel()
        self.receiver, self.backward = open_channel(owner)

    def bodies(self, kind: FrameType) -> list[bytes]:
        return [frame.body for frame in self.received if frame.kind is kind]


class SharedLink:
    """Connections that share a token bucket with an unlimited queue, in virtual time.

    `longest_wait_s` is the longest time that any byte, and so any heartbeat, spent in the queue.
    """

    def __init__(self, count: int, bytes_per_s: float, round_trip_s: float, burst: int = 0) -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, ManualClockLoop)
        self.loop, self.connections = loop, [Connection() for _ in range(count)]
        self.bytes_per_s, self._round_trip_s, self._tokens = bytes_per_s, round_trip_s, burst
        self.longest_wait_s = 0.0
        self._queue = deque[tuple[float, Channel, memoryview]]()
        self._returning = deque[tuple[float, Channel, bytes]]()

    async def run(self, duration_s: float) -> None:
        """Advance the time, with a ping on each connection in every step."""
        for _ in range(round(duration_s / STEP_S)):
            for connection in self.connections:
                connection.sender.ping()
            await run_loop_iterations(2)
            now_s = self.loop.now_s
            for each in self.connections:
                self._queue += [(now_s, each.receiver, memoryview(w)) for w in each.forward.writes]
                due_s = now_s + self._round_trip_s
                self._returning += [(due_s, each.sender, w) for w in each.backward.writes]
                each.forward.writes, each.backward.writes = [], []
            self.loop.now_s += STEP_S
            self._transmit()
            while self._returning and self._returning[0][0] <= self.loop.now_s:
                _, channel, data = self._returning.popleft()
                channel.data_received(data)

    def _transmit(self) -> None:
        self._tokens = max(self._tokens, int(self.bytes_per_s * STEP_S))
        while self._queue and self._tokens:
            queued_s, channel, data = self._queue.popleft()
            if len(data) > self._tokens:
                self._queue.appendleft((queued_s, channel, data[self._tokens :]))
                data = data[: self._tokens]
            self._tokens -= len(data)
            self.longest_wait_s = max(self.longest_wait_s, self.loop.now_s - queued_s)
            channel.data_received(bytes(data))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("burst", [0, 2 * MB])
@pytest.mark.parametrize("round_trip_s", [0.0, 0.15])
@pytest.mark.parametrize(("count", "megabits"), [(1, 20), (2, 20), (4, 20), (2, 100)])
def test_bulk_frames_fill_the_link_but_not_its_queue(
    count: int, megabits: int, round_trip_s: float, burst: int
) -> None:
    """The link carries three seconds of bulk data. After a burst, the window is twice too large."""
    wait_s_max = (2 * QUEUE_DELAY_S + round_trip_s if burst else QUEUE_DELAY_S) + 5 * STEP_S

    async def scenario() -> None:
        link = SharedLink(count, megabits * MB / 8, round_trip_s, burst)
        await link.run(0.2)
        body = bytes(int(3 * link.bytes_per_s) // count // 2)
        for connection in link.connections:
            assert connection.sender.send_bulk(FrameType.MESSAGE, body)
            assert connection.sender.send_bulk(FrameType.MESSAGE, b"", body)
        await link.run(3.2 + 10 * round_trip_s)  # the window needs some round trips to grow

        assert [2] * count == [len(connection.received) for connection in link.connections]
        assert link.longest_wait_s <= wait_s_max

    run(scenario())


def test_window_shrinks_while_the_connection_is_idle() -> None:
    """The link may have become slower since the last transfer."""

    async def scenario() -> None:
        link = SharedLink(1, 50 * MB, round_trip_s=0.02)
        (connection,) = link.connections
        connection.sender.send_bulk(FrameType.MESSAGE, bytes(10 * MB))
        while not connection.received:
            await link.run(STEP_S)
        await link.run(0.05)
        link.loop.now_s += 10
        link.bytes_per_s = 2.5 * MB
        connection.sender.send_bulk(FrameType.MESSAGE, bytes(2 * MB))
        await link.run(1.0)

        assert 2 == len(connection.received)
        assert link.longest_wait_s <= QUEUE_DELAY_S + 5 * STEP_S

    run(scenario())


@pytest.mark.parametrize("seed", range(5))
def test_frames_of_each_class_arrive_intact_and_in_order(seed: int) -> None:
    async def scenario() -> None:
        rng, link = Random(seed), SharedLink(1, 20 * MB, round_trip_s=0.005)
        (connection,) = link.connections
        control, bulk = list[bytes](), list[bytes]()
        for _ in range(60):
            control.append(rng.randbytes(rng.choice([0, 20, CONTROL_BYTES_MAX])))
            connection.sender.send(FrameType.NODE, control[-1], urgent=rng.random() < 0.5)
            bulk.append(rng.randbytes(rng.randrange(rng.choice([2, 50, 2 * WINDOW_BYTES_MIN]))))
            at = rng.randrange(len(bulk[-1]) + 1)
            connection.sender.send_bulk(FrameType.MESSAGE, bulk[-1][:at], bulk[-1][at:])
            if is_paused := rng.random() < 0.2:
                connection.sender.pause_writing()
            await link.run(rng.choice([0, 0, STEP_S, 3 * STEP_S]))
            if is_paused:
                connection.sender.resume_writing()
        await link.run(0.5)

        assert control == connection.bodies(FrameType.NODE)
        assert bulk == connection.bodies(FrameType.MESSAGE)

    run(scenario())


def test_forwarded_queries_cannot_take_the_room_of_log_entries() -> None:
    async def scenario() -> None:
        channel, _ = open_channel()
        body = bytes(QUEUE_BYTES_MAX // 2)

        for kind in (FrameType.NODE, FrameType.MESSAGE):
            assert [True, True, False] == [channel.send_bulk(kind, b"", body) for _ in range(3)]

    run(scenario())


def test_full_bulk_queue_does_not_hold_back_control_frames() -> None:
    async def scenario() -> None:
        channel, transport = open_channel()
        body = bytes(QUEUE_BYTES_MAX // 2)
        accepted = [channel.send_bulk(FrameType.MESSAGE, b"", body) for _ in range(3)]
        await run_loop_iterations()
        assert channel.send(FrameType.MESSAGE, b"entries")
        await run_loop_iterations()

        assert [True, True, False] == accepted
        assert URGENT == transport.writes[-1]
        assert sum(map(len, transport.writes)) < 2 * WINDOW_BYTES_MIN

    run(scenario())


@pytest.mark.parametrize(
    ("kind", "body"),
    [
        (FrameType.ACK, encode_count(1)),  # nothing was sent
        (FrameType.ACK, b""),
        (FrameType.PONG, b"x"),
        (FrameType.FRAGMENT, (FRAME_BYTES_MAX + 1).to_bytes(9, "little")),
        (FrameType.FRAGMENT, URGENT[:-1] + b"!"),
    ],
)
def test_invalid_flow_control_frame_aborts_the_connection(kind: FrameType, body: bytes) -> None:
    async def scenario() -> None:
        channel, transport = open_channel()
        channel.data_received(encode_frame(kind, body))

        assert transport.is_aborted

    run(scenario())
