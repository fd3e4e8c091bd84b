"""Tests of frame batching: one write per loop iteration, with non-urgent frames deferred."""

import asyncio
from collections.abc import Coroutine

from faunadb.net.channel import COALESCE_DELAY_S, PIECE_BYTES, Channel
from faunadb.net.frames import Frame, FrameType, encode_frame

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

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self.writes.append(bytes(data))

    def is_closing(self) -> bool:
        return False


class NullOwner:
    def on_open(self, channel: Channel) -> None:
        """Do nothing."""

    def on_frame(self, channel: Channel, frame: Frame) -> None:
        """Do nothing."""

    def on_close(self, channel: Channel) -> None:
        """Do nothing."""


def run(scenario: Coroutine[None, None, None]) -> None:
    with asyncio.Runner(loop_factory=ManualClockLoop) as runner:
        runner.run(scenario)


def open_channel() -> tuple[Channel, RecordingTransport]:
    channel, transport = Channel(NullOwner()), RecordingTransport()
    channel.connection_made(transport)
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


def test_end_of_batch_writes_urgent_frames_at_once() -> None:
    async def scenario() -> None:
        channel, transport = open_channel()
        channel.send(FrameType.MESSAGE, b"note", urgent=False)
        channel.flush_urgent()
        assert [] == transport.writes
        channel.send(FrameType.MESSAGE, b"entries")
        channel.flush_urgent()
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


def test_large_frame_is_written_in_pieces_between_its_neighbours() -> None:
    async def scenario() -> None:
        channel, transport = open_channel()
        data = bytes(range(251)) * (PIECE_BYTES // 100)
        channel.send(FrameType.MESSAGE, b"note", urgent=False)
        channel.send(FrameType.SNAPSHOT_CHUNK, b"offset", data)
        channel.send(FrameType.MESSAGE, b"entries")
        await run_loop_iterations()

        large = encode_frame(FrameType.SNAPSHOT_CHUNK, b"offset" + data)
        assert DEFERRED + large + URGENT == b"".join(transport.writes)
        assert (5, PIECE_BYTES) == (len(transport.writes), max(map(len, transport.writes)))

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
