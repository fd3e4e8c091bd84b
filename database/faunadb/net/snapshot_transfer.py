"""A snapshot on its way between members: its own connection, a few chunks under way.

    caller    BEGIN(digest, manifest)        CHUNK(offset, data) …        END
    receiver          WANT(offset)      WANT(next offset)            DONE(1 | 0)

Every chunk is answered, and at most `CHUNKS_IN_FLIGHT_MAX` wait for that: the receiver's disk sets
the pace, the sender's limit caps it, and reading, the wire and writing work at the same time.
Chunks carry the frame's CRC32C and are checked against the manifest again by the sink.

Trap: the sink decides from which offset it wants; a sender starts nowhere else.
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

STEP_TIMEOUT_S = 60.0  # a receiver that reads everything again before DONE takes long
FRAMES_QUEUED_MAX = 4  # part of the wire's version: a receiver hangs up on more
CHUNKS_IN_FLIGHT_MAX = FRAMES_QUEUED_MAX - 1  # the end of the connection needs a place, too


class ChunkSource(Protocol):
    """A snapshot to send; `chunk` may block in a thread of its own."""

    digest: bytes
    manifest_block: bytes
    data_bytes: int

    async def chunk(self, offset: int) -> bytes: ...


class ChunkSink(Protocol):
    """Takes snapshots. Raises `Malformed` (nothing else) for what cannot be."""

    async def begin(self, sender: MemberId, digest: bytes, manifest_block: bytes) -> int:
        """Return the offset from which data are wanted."""
        ...

    async def add(self, offset: int, data: bytes) -> int:
        """Return the offset of the next chunk."""
        ...

    async def finish(self) -> bool:
        """Verify and make it durable; False when the transfer must start again."""
        ...


class FrameQueue:
    """The frames of one channel, awaited one by one; more than a few at once are refused."""

    def __init__(self) -> None:
        self._queue: asyncio.Queue[Frame | None] = asyncio.Queue(FRAMES_QUEUED_MAX)

    def put(self, frame: Frame | None) -> None:
        """Queue a frame, or the end (None). Raises `Malformed` when nobody asked for so many."""
        try:
            self._queue.put_nowait(frame)
        except asyncio.QueueFull:
            if frame is not None:
                raise Malformed("the peer exceeded the flow control window") from None

    async def next(self, timeout_s: float) -> Frame:
        """Return the next frame. Raises ConnectionError at the end, TimeoutError."""
        async with asyncio.timeout(timeout_s):
            frame = await self._queue.get()
        if frame is None:
            raise ConnectionError("the connection was closed")
        return frame


async def send(
    channel: Channel, frames: FrameQueue, source: ChunkSource, bytes_per_s: float
) -> bool:
    """Send all of `source`; whether the receiver has it whole. Raises OSError, TimeoutError."""
    loop = asyncio.get_running_loop()
    channel.send(FrameType.SNAPSHOT_BEGIN, encode_body((source.digest, source.manifest_block)))
    offset = await _next_ack(frames)
    in_flight = deque[int]()
    next_send_s = loop.time()
    while offset < source.data_bytes or in_flight:
        if offset < source.data_bytes and len(in_flight) < CHUNKS_IN_FLIGHT_MAX:
            await asyncio.sleep(max(0.0, next_send_s - loop.time()))  # one chunk a turn, at most
            data = await source.chunk(offset)
            channel.send(FrameType.SNAPSHOT_CHUNK, encode_chunk(offset, data))
            in_flight.append(offset)
            offset += len(data)
            next_send_s = max(next_send_s + len(data) / bytes_per_s, loop.time())
        else:
            next_offset = await _next_ack(frames)
            if next_offset <= in_flight.popleft():
                return False
            offset = max(offset, next_offset)
    channel.send(FrameType.SNAPSHOT_END, b"")
    done = await frames.next(STEP_TIMEOUT_S * 10)
    return done.kind is FrameType.SNAPSHOT_DONE and done.body == b"\x01"


async def receive(channel: Channel, frames: FrameQueue, sender: MemberId, sink: ChunkSink) -> None:
    """Take one snapshot into `sink`, then close. Whatever goes wrong ends the connection."""
    try:
        complete = await _receive(channel, frames, sender, sink)
    except (Malformed, OSError, TimeoutError):
        channel.abort()
        return
    channel.send(FrameType.SNAPSHOT_DONE, b"\x01" if complete else b"\x00")
    channel.close()


async def _receive(channel: Channel, frames: FrameQueue, sender: MemberId, sink: ChunkSink) -> bool:
    begin = await frames.next(STEP_TIMEOUT_S)
    if begin.kind is not FrameType.SNAPSHOT_BEGIN:
        raise Malformed(f"expected SNAPSHOT_BEGIN, got {begin.kind.name}")
    next_offset = await sink.begin(sender, *decode_begin(begin.body))
    channel.send(FrameType.SNAPSHOT_ACK, encode_chunk(next_offset))
    while (frame := await frames.next(STEP_TIMEOUT_S)).kind is FrameType.SNAPSHOT_CHUNK:
        next_offset = await sink.add(*decode_chunk(frame.body))
        channel.send(FrameType.SNAPSHOT_ACK, encode_chunk(next_offset))
    if frame.kind is not FrameType.SNAPSHOT_END:
        raise Malformed(f"expected SNAPSHOT_END, got {frame.kind.name}")
    return await sink.finish()


async def _next_ack(frames: FrameQueue) -> int:
    frame = await frames.next(STEP_TIMEOUT_S)
    if frame.kind is not FrameType.SNAPSHOT_ACK:
        raise ConnectionError(f"expected SNAPSHOT_ACK, got {frame.kind.name}")
    return decode_chunk(frame.body)[0]
