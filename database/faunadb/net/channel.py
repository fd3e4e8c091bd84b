"""An asyncio protocol that sends and receives frames on one peer connection.

A frame is either a *control* frame, such as a heartbeat, or a *bulk* frame, such as log entries.
Each class is delivered in order, but control frames overtake bulk frames. Bulk frames are written
only as far as the `SendWindow` allows. Those that do not fit wait in a queue, whose bytes are sent
as FRAGMENT frames, so that a control frame never waits for the end of a large frame.

Small frames that are queued in the same event loop iteration go out in a single write. Both queues
are bounded and drop new frames when they are full, because Raft tolerates message loss.

Note: a channel is never reopened. Once `closed` is set, it stays set.
"""

import asyncio
from collections import deque
from typing import Any, Protocol, cast

from faunadb.errors import Malformed
from faunadb.net.frames import (
    FRAME_BYTES_MAX,
    Frame,
    FrameReader,
    FrameType,
    decode_count,
    encode_count,
    encode_frame,
)
from faunadb.net.send_window import ACK_EVERY_BYTES, SendWindow
from faunadb.ports import Defer

# How long a non-urgent frame waits for an urgent one. This is longer than a typical write, so the
# commit notification for a client's write can be replaced by its next write. A member that
# must serve a read is notified by an urgent frame.
COALESCE_DELAY_S = 0.005
QUEUE_BYTES_MAX = 32 * 1024 * 1024  # a queue of this size accepts no further frame
CONTROL_BYTES_MAX = 16 * 1024  # a larger frame is always a bulk frame
FRAGMENT_BYTES_MAX = 128 * 1024  # a fragment stays in the CPU cache while it is encrypted
_US_PER_S = 1_000_000
_OWN_FRAME_TYPES = frozenset({FrameType.FRAGMENT, FrameType.ACK, FrameType.PING, FrameType.PONG})


class _ByteQueue:
    """A queue of bytes that does not copy them until they are taken.

    Data that is added with `is_counted` is in `counted_bytes` until its last byte is taken.
    """

    def __init__(self) -> None:
        self._parts = deque[tuple[memoryview, int]]()
        self.size_bytes = self.counted_bytes = 0

    def add(self, data: bytes, *, is_counted: bool) -> None:
        if data:
            counted_bytes = len(data) if is_counted else 0
            self._parts.append((memoryview(data), counted_bytes))
            self.size_bytes += len(data)
            self.counted_bytes += counted_bytes

    def take(self, bytes_max: int) -> bytes | memoryview:
        """Remove and return up to `bytes_max` bytes."""
        taken = []
        while self._parts and bytes_max:
            part, counted_bytes = self._parts.popleft()
            if len(part) > bytes_max:
                self._parts.appendleft((part[bytes_max:], counted_bytes))
                part = part[:bytes_max]
            else:
                self.counted_bytes -= counted_bytes
            taken.append(part)
            bytes_max -= len(part)
            self.size_bytes -= len(part)
        return taken[0] if len(taken) == 1 else b"".join(taken)


class ChannelHandler(Protocol):
    """Receives the events of a channel."""

    def on_open(self, channel: Channel) -> None: ...

    def on_frame(self, channel: Channel, frame: Frame) -> None:
        """Handle one frame. Raise `Malformed` to abort the connection."""
        ...

    def on_close(self, channel: Channel) -> None: ...


class Channel(asyncio.Protocol):
    """One connection to or from a member. `defer` schedules the write of urgent frames."""

    def __init__(self, handler: ChannelHandler, defer: Defer | None = None) -> None:
        self._handler = handler
        self._loop = asyncio.get_running_loop()
        self._defer = defer or self._loop.call_soon
        self._transport: asyncio.Transport | None = None
        self._reader = FrameReader()
        self._fragment_reader = FrameReader()  # reassembles the peer's bulk frames
        self._received_bytes = self._acked_bytes = 0
        self._window = SendWindow(self._loop.time())
        self._out: list[bytes] = []  # the frames of the next write
        self._out_bytes = 0
        self._bulk = _ByteQueue()  # the encoded bulk frames that did not fit in the window
        self._is_authenticated = self._paused = self._scheduled = False
        self._coalesce_timer: asyncio.TimerHandle | None = None
        self.closed = False
        self.last_received_s = self._loop.time()

    @property
    def certificate(self) -> dict[str, Any] | None:
        """The peer's verified certificate, or None before the connection is made."""
        if self._transport is None:
            return None
        certificate: dict[str, Any] | None = self._transport.get_extra_info("peercert")
        return certificate

    @property
    def remote_address(self) -> str:
        """The IP address of the other end, or "" without a connection."""
        name = self._transport.get_extra_info("peername") if self._transport else None
        return str(name[0]) if name else ""

    @property
    def queued_node_bytes(self) -> int:
        """The memory of the queued NODE frames. Queued log entries share the log's memory."""
        return self._bulk.counted_bytes

    def set_authenticated(self) -> None:
        """Accept large frames and fragments from now on, and respond to pings."""
        self._is_authenticated = True
        self._reader.body_bytes_max = self._fragment_reader.body_bytes_max = FRAME_BYTES_MAX

    def send(self, kind: FrameType, body: bytes, *, urgent: bool = True) -> bool:
        """Queue a control frame, and return False if it was dropped.

        A non-urgent frame is sent with the next urgent one, or after `COALESCE_DELAY_S`. A frame of
        more than `CONTROL_BYTES_MAX` is sent as a bulk frame.
        """
        if len(body) > CONTROL_BYTES_MAX:
            return self.send_bulk(kind, body)
        if self.closed or self._out_bytes >= QUEUE_BYTES_MAX:
            return False
        self._add_to_write(encode_frame(kind, body))
        self._schedule_flush(urgent=urgent)
        return True

    def send_bulk(self, kind: FrameType, body: bytes, rest: bytes = b"") -> bool:
        """Queue a bulk frame, and return False if it was dropped.

        `rest` continues `body`, which saves a copy if it is large. Queued NODE frames, which carry
        clients' queries and responses, do not count against the limit for Raft's frames.
        """
        is_node = kind is FrameType.NODE
        queued_bytes = self._bulk.size_bytes - (0 if is_node else self.queued_node_bytes)
        if self.closed or queued_bytes >= QUEUE_BYTES_MAX:
            return False
        frame = encode_frame(kind, body, rest)
        if not self._bulk.size_bytes and len(frame) + len(rest) <= self._fragment_bytes():
            self._add_to_write(frame + rest)
        else:
            self._bulk.add(frame, is_counted=is_node)
            self._bulk.add(rest, is_counted=is_node)
        self._schedule_flush(urgent=True)
        return True

    def ping(self) -> None:
        """Request a PONG, which updates `last_received_s` and measures the round-trip time."""
        self.send(FrameType.PING, encode_count(int(self._loop.time() * _US_PER_S)))

    def drop_non_urgent(self) -> None:
        """Drop the queued non-urgent frames, unless any other frame waits too."""
        if self._coalesce_timer and not (self._scheduled or self._paused or self._bulk.size_bytes):
            self._window.on_written(-self._out_bytes)
            self._out = []
            self._out_bytes = 0

    def close(self) -> None:
        """Flush the queued frames, as far as the window allows, and close the connection."""
        self._flush()
        if self._transport is not None:
            self._transport.close()

    def abort(self) -> None:
        """Close the connection immediately, discarding queued frames."""
        if self._transport is not None:
            self._transport.abort()

    def _flush(self) -> None:
        self._scheduled = False
        if self._coalesce_timer is not None:
            self._coalesce_timer.cancel()
            self._coalesce_timer = None
        transport = self._transport
        while transport is not None and not (self.closed or self._paused or transport.is_closing()):
            if self._bulk.size_bytes and (size_bytes := self._fragment_bytes()) > 0:
                self._add_to_write(encode_frame(FrameType.FRAGMENT, self._bulk.take(size_bytes)))
            if not self._out:
                return
            frames = self._out
            self._out = []
            self._out_bytes = 0
            transport.write(b"".join(frames))
            if not self._bulk.size_bytes:
                return

    def _fragment_bytes(self) -> int:
        """Return how many bytes of bulk data the next frame may carry."""
        return min(FRAGMENT_BYTES_MAX, self._window.available_bytes(self._loop.time()))

    def _add_to_write(self, frame: bytes) -> None:
        self._out.append(frame)
        self._out_bytes += len(frame)
        self._window.on_written(len(frame))

    def _schedule_flush(self, *, urgent: bool) -> None:
        if self._paused or self._scheduled:
            return
        if urgent:
            self._scheduled = True
            self._defer(self._flush)
        elif self._coalesce_timer is None:
            self._coalesce_timer = self._loop.call_later(COALESCE_DELAY_S, self._flush)

    def _on_frame(self, frame: Frame) -> None:
        if frame.kind not in _OWN_FRAME_TYPES or not self._is_authenticated:
            self._handler.on_frame(self, frame)
        elif frame.kind is FrameType.FRAGMENT:
            for completed in self._fragment_reader.feed(frame.body):
                self._handler.on_frame(self, completed)
        elif frame.kind is FrameType.ACK:
            self._window.on_acked(decode_count(frame.body))
            if self._bulk.size_bytes:
                self._schedule_flush(urgent=True)
        elif frame.kind is FrameType.PING:
            self.send(FrameType.PONG, frame.body)
        else:
            self._window.on_round_trip(self._loop.time() - decode_count(frame.body) / _US_PER_S)

    # ------------------------------------------------------------ asyncio

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports implement asyncio.Transport without inheriting from it.
        self._transport = cast("asyncio.Transport", transport)
        self._handler.on_open(self)

    def data_received(self, data: bytes) -> None:
        self.last_received_s = self._loop.time()
        self._received_bytes += len(data)
        if self._received_bytes - self._acked_bytes >= ACK_EVERY_BYTES:
            self._acked_bytes = self._received_bytes
            self.send(FrameType.ACK, encode_count(self._acked_bytes))
            self._flush()  # the peer sends more while this member handles the frames
        try:
            for frame in self._reader.feed(data):
                if not self.closed:
                    self._on_frame(frame)
        except Malformed:
            self.abort()

    def pause_writing(self) -> None:
        self._paused = True

    def resume_writing(self) -> None:
        self._paused = False
        self._flush()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - asyncio's name
        self.closed = True
        self._flush()
        self._out, self._bulk = [], _ByteQueue()
        self._handler.on_close(self)
