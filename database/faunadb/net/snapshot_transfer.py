"""The protocol that transfers a snapshot between members over a dedicated connection.

    sender    BEGIN(digest, manifest)        CHUNK(offset, data) ...      END
    receiver          ACK(offset, window)    ACK(next offset)             DONE(1 | 0)

Every chunk is acknowledged, and at most `window` chunks are unacknowledged. Reading, sending
and writing therefore overlap, and the rate is bounded by the receiver's disk and the sender's
bandwidth limit. Each chunk is protected by the frame's CRC32C, and the sink verifies it against the
manifest.

Note: the receiver chooses the starting offset, which lets an interrupted transfer resume.
"""

import asyncio
from collections import deque
from typing import Protocol

from faunadb.errors import Malformed
from faunadb.net.channel import Channel
from faunadb.net.frames import (
    Frame,
    FrameType,
    decode_begin,
    decode_chunk,
    encode_body,
    encode_chunk,
)
from faunadb.raft.entries import MemberId

STEP_TIMEOUT_S = 60.0  # DONE may take ten times as long, because the receiver verifies first
# The window that a receiver announces, in chunks. It covers a pause of either event loop or disk.
WINDOW_CHUNKS = 8
FRAMES_QUEUED_MAX = WINDOW_CHUNKS + 1  # one slot is reserved for end of stream


class ChunkSource(Protocol):
    """A snapshot to send. `chunk` must do its blocking reads off the event loop."""

    digest: bytes
    manifest_block: bytes
    data_bytes: int

    async def chunk(self, offset: int) -> bytes: ...


class ChunkSink(Protocol):
    """Stores received snapshots. Its methods raise only `Malformed` for invalid input."""

    async def begin(self, sender: MemberId, digest: bytes, manifest_block: bytes) -> int:
        """Start or resume a transfer, and return the offset of the first chunk needed."""
        ...

    async def add(self, offset: int, data: memoryview) -> int:
        """Store a chunk and return the offset of the next one.

        Up to `WINDOW_CHUNKS` calls overlap. They must take effect and return in call order.
        """
        ...

    async def finish(self) -> bool:
        """Verify the snapshot and make it durable. Return False if it must be sent again."""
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


async def send(
    channel: Channel, frames: FrameQueue, source: ChunkSource, bytes_per_s: float
) -> bool:
    """Send `source` and return whether the receiver stored it. Raises OSError or TimeoutError."""
    loop = asyncio.get_running_loop()
    channel.send(FrameType.SNAPSHOT_BEGIN, encode_body((source.digest, source.manifest_block)))
    offset, announced = await _next_ack(frames)
    window = max(1, min(int.from_bytes(announced, "little"), WINDOW_CHUNKS))
    in_flight = deque[int]()
    next_send_s = loop.time()
    while offset < source.data_bytes or in_flight:
        if offset < source.data_bytes and len(in_flight) < window:
            await asyncio.sleep(max(0.0, next_send_s - loop.time()))  # also yields between chunks
            data = await source.chunk(offset)
            channel.send_bulk(FrameType.SNAPSHOT_CHUNK, encode_chunk(offset), data)
            in_flight.append(offset)
            offset += len(data)
            next_send_s = max(next_send_s + len(data) / bytes_per_s, loop.time())
        else:
            next_offset, _ = await _next_ack(frames)
            if next_offset <= in_flight.popleft():
                return False
            offset = max(offset, next_offset)
    channel.send(FrameType.SNAPSHOT_END, b"")
    done = await frames.next(STEP_TIMEOUT_S * 10)
    return done.kind is FrameType.SNAPSHOT_DONE and done.body == b"\x01"


async def receive(channel: Channel, frames: FrameQueue, sender: MemberId, sink: ChunkSink) -> None:
    """Receive one snapshot into `sink` and close the channel. Any error aborts the connection."""
    try:
        complete = await _receive(channel, frames, sender, sink)
    except* (Malformed, OSError, TimeoutError) as errors:
        channel.abort()
        sink.interrupted(sender, describe_error(errors.exceptions[0]))
    else:
        channel.send(FrameType.SNAPSHOT_DONE, b"\x01" if complete else b"\x00")
        channel.close()


def describe_error(error: BaseException) -> str:
    """Return the text of a transfer's error for the log. A timeout has no text of its own."""
    return str(error) or type(error).__name__


async def _receive(channel: Channel, frames: FrameQueue, sender: MemberId, sink: ChunkSink) -> bool:
    begin = await frames.next(STEP_TIMEOUT_S)
    if begin.kind is not FrameType.SNAPSHOT_BEGIN:
        raise Malformed(f"expected SNAPSHOT_BEGIN, got {begin.kind.name}")
    next_offset = await sink.begin(sender, *decode_begin(begin.body))
    channel.send(FrameType.SNAPSHOT_ACK, encode_chunk(next_offset, bytes((WINDOW_CHUNKS,))))
    window = asyncio.Semaphore(WINDOW_CHUNKS)

    async def store(offset: int, data: memoryview) -> None:
        channel.send(FrameType.SNAPSHOT_ACK, encode_chunk(await sink.add(offset, data)))
        window.release()

    # The sink gets each chunk on arrival, so that the disk never waits for the busy event loop.
    async with asyncio.TaskGroup() as group:
        while (frame := await frames.next(STEP_TIMEOUT_S)).kind is FrameType.SNAPSHOT_CHUNK:
            await window.acquire()
            group.create_task(store(*decode_chunk(frame.body)))
    if frame.kind is not FrameType.SNAPSHOT_END:
        raise Malformed(f"expected SNAPSHOT_END, got {frame.kind.name}")
    return await sink.finish()


async def _next_ack(frames: FrameQueue) -> tuple[int, memoryview]:
    frame = await frames.next(STEP_TIMEOUT_S)
    if frame.kind is not FrameType.SNAPSHOT_ACK:
        raise ConnectionError(f"expected SNAPSHOT_ACK, got {frame.kind.name}")
    return decode_chunk(frame.body)
