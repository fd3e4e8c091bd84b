"""The protocol that transfers a snapshot between members over a dedicated connection.

    sender    BEGIN(offer)              BLOCK ...                  END
    receiver           ACK(acceptance)        ACK(position)             DONE(outcome)

Every block is acknowledged once it is written, and only a window of blocks is unacknowledged.
Reading, sending and writing therefore overlap. The bodies are opaque here, and
`disk/stream/blocks.py` defines them.

Note: the acceptance names the receiver's last block, which lets an interrupted transfer resume.
"""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator
from contextlib import aclosing
from enum import Enum
from typing import Protocol

from faunadb.errors import Corrupt, Malformed
from faunadb.net.channel import Channel
from faunadb.net.frames import Frame, FrameType
from faunadb.raft.entries import MemberId

STEP_TIMEOUT_S = 60.0  # DONE may take twice as long, because the receiver installs first
# The window covers a pause of either event loop or disk. One block may exceed its bytes.
WINDOW_BLOCKS = 8
WINDOW_BYTES = 8 * 1024 * 1024
FRAMES_QUEUED_MAX = WINDOW_BLOCKS + 2  # the further slots are for DONE and the end of stream


class Outcome(Enum):
    """The receiver's verdict on a complete snapshot."""

    STORED = b"\x01"  # it is installed, or the receiver no longer needs it
    MISMATCH = b"\x02"  # its pairs do not match its metadata record


class BlockSource(Protocol):
    """A snapshot to send. Its methods raise only `Malformed` or OSError."""

    offer: bytes

    def blocks(self, acceptance: bytes) -> AsyncGenerator[bytes]:
        """Yield the blocks that the receiver needs. Blocking reads must run off the event loop."""
        ...

    def acknowledge(self, body: bytes) -> None: ...


class BlockWriter(Protocol):
    """The receiving end of one connection. It raises only `Malformed`, `Corrupt` or OSError."""

    acceptance: bytes

    async def add(self, block: bytes) -> bytes:
        """Store a block and return its acknowledgement.

        Up to `WINDOW_BLOCKS` calls overlap. They must take effect and return in call order.
        """
        ...

    async def finish(self) -> Outcome: ...


class BlockSink(Protocol):
    """Stores received snapshots."""

    async def begin(self, sender: MemberId, offer: bytes) -> BlockWriter:
        """Start or resume a transfer. Raises `Malformed` or OSError to refuse it."""
        ...

    def interrupted(self, sender: MemberId, error: str) -> None:
        """Handle a transfer that ended with an error, and not with a result of `finish`."""
        ...


class FrameQueue:
    """A small bounded queue of the frames received on one channel."""

    def __init__(self) -> None:
        self._queue: asyncio.Queue[Frame | None] = asyncio.Queue(FRAMES_QUEUED_MAX)

    def put(self, frame: Frame | None) -> None:
        """Queue a frame, or None for end of stream. Raises `Malformed` if a frame does not fit."""
        try:
            self._queue.put_nowait(frame)
        except asyncio.QueueFull:
            if frame is not None:
                raise Malformed("the peer exceeded the flow control window") from None

    async def next(self, timeout_s: float) -> Frame:
        """Return the next frame. Raises ConnectionError at end of stream, or TimeoutError."""
        async with asyncio.timeout(timeout_s):
            frame = await self._queue.get()
        if frame is None:
            raise ConnectionError("the connection was closed")
        return frame


async def send(channel: Channel, frames: FrameQueue, source: BlockSource) -> Outcome:
    """Send `source` and return the outcome. Raises `Malformed`, OSError or TimeoutError."""
    channel.send(FrameType.SNAPSHOT_BEGIN, source.offer)
    in_flight = deque[int]()  # the size of each block
    async with aclosing(source.blocks(await _next_body(frames, FrameType.SNAPSHOT_ACK))) as blocks:
        async for block in blocks:
            if not channel.send_bulk(FrameType.SNAPSHOT_BLOCK, block):
                raise ConnectionError("the connection was closed")
            in_flight.append(len(block))
            while len(in_flight) >= WINDOW_BLOCKS or sum(in_flight) >= WINDOW_BYTES:
                source.acknowledge(await _next_body(frames, FrameType.SNAPSHOT_ACK))
                in_flight.popleft()
    for _ in in_flight:
        source.acknowledge(await _next_body(frames, FrameType.SNAPSHOT_ACK))
    channel.send(FrameType.SNAPSHOT_END, b"")
    body = await _next_body(frames, FrameType.SNAPSHOT_DONE, 2 * STEP_TIMEOUT_S)
    try:
        return Outcome(body)
    except ValueError:
        raise Malformed("SNAPSHOT_DONE has an unknown outcome") from None


async def receive(channel: Channel, frames: FrameQueue, sender: MemberId, sink: BlockSink) -> None:
    """Receive one snapshot into `sink` and close the channel. Any error aborts the connection."""
    try:
        outcome = await _receive(channel, frames, sender, sink)
    except* (Malformed, Corrupt, OSError, TimeoutError) as errors:
        channel.abort()
        sink.interrupted(sender, describe_error(errors.exceptions[0]))
    else:
        channel.send(FrameType.SNAPSHOT_DONE, outcome.value)
        channel.close()


def describe_error(error: BaseException) -> str:
    """Return the text of a transfer's error for the log. A timeout has no text of its own."""
    return str(error) or type(error).__name__


async def _receive(
    channel: Channel, frames: FrameQueue, sender: MemberId, sink: BlockSink
) -> Outcome:
    writer = await sink.begin(sender, await _next_body(frames, FrameType.SNAPSHOT_BEGIN))
    channel.send(FrameType.SNAPSHOT_ACK, writer.acceptance)
    window = asyncio.Semaphore(WINDOW_BLOCKS)

    async def store(block: bytes) -> None:
        channel.send(FrameType.SNAPSHOT_ACK, await writer.add(block))
        window.release()

    # The writer gets each block on arrival, so that the disk never waits for the busy event loop.
    async with asyncio.TaskGroup() as group:
        while (frame := await frames.next(STEP_TIMEOUT_S)).kind is FrameType.SNAPSHOT_BLOCK:
            await window.acquire()
            group.create_task(store(frame.body))
    if frame.kind is not FrameType.SNAPSHOT_END:
        raise Malformed(f"expected SNAPSHOT_END, got {frame.kind.name}")
    return await writer.finish()


async def _next_body(
    frames: FrameQueue, kind: FrameType, timeout_s: float = STEP_TIMEOUT_S
) -> bytes:
    frame = await frames.next(timeout_s)
    if frame.kind is not kind:
        raise Malformed(f"expected {kind.name}, got {frame.kind.name}")
    return frame.body
