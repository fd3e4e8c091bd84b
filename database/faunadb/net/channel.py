"""An asyncio protocol that sends and receives frames on one peer connection.

Frames that are queued in the same event loop iteration go out in a single write, unless they
are large. The send queue is bounded and drops new frames when it is full, because Raft tolerates
message loss.

Note: a channel is never reopened. Once `closed` is set, it stays set.
"""

import asyncio
from collections.abc import Iterator
from itertools import groupby
from typing import Any, Protocol, cast

from faunadb.errors import Malformed
from faunadb.net.frames import FRAME_BYTES_MAX, Frame, FrameReader, FrameType, encode_frame

# How long a non-urgent frame waits for an urgent one. This is longer than a typical write, so the
# commit notification for a client's write can share a packet with its next write. A member that
# must serve a read is notified by an urgent frame.
COALESCE_DELAY_S = 0.005
QUEUE_BYTES_MAX = 32 * 1024 * 1024  # enough for two messages of the maximum size
PIECE_BYTES = 128 * 1024  # of a large frame; a piece stays in the CPU cache while it is encrypted


def _pieces(parts: list[bytes]) -> Iterator[bytes | memoryview]:
    """Yield the content of `parts`, with small parts joined and large ones split."""
    for is_large, run in groupby(parts, lambda part: len(part) > PIECE_BYTES):
        if is_large:
            for part in run:
                view = memoryview(part)
                yield from (view[at : at + PIECE_BYTES] for at in range(0, len(view), PIECE_BYTES))
        elif joined := b"".join(run):
            yield joined


class ChannelHandler(Protocol):
    """Receives the events of a channel."""

    def on_open(self, channel: "Channel") -> None: ...

    def on_frame(self, channel: "Channel", frame: Frame) -> None:
        """Handle one frame. Raise `Malformed` to abort the connection."""
        ...

    def on_close(self, channel: "Channel") -> None: ...


class Channel(asyncio.Protocol):
    """One connection to or from a member."""

    def __init__(self, handler: ChannelHandler) -> None:
        self._handler = handler
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._reader = FrameReader()
        self._out: list[bytes] = []
        self._out_bytes = 0
        self._paused = False
        self._scheduled: asyncio.Handle | None = None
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

    def allow_large_frames(self) -> None:
        """Accept frames up to the full size limit. Call this once the peer is authenticated."""
        self._reader.body_bytes_max = FRAME_BYTES_MAX

    def send(self, kind: FrameType, body: bytes, rest: bytes = b"", *, urgent: bool = True) -> bool:
        """Queue a frame, and return False if it was dropped. Frames are sent in call order.

        A non-urgent frame is sent with the next urgent one, or after `COALESCE_DELAY_S`. `rest`
        continues `body`, and is not copied if it is large.
        """
        if self.closed or self._out_bytes + len(body) + len(rest) > QUEUE_BYTES_MAX:
            return False
        frame = encode_frame(kind, body, rest)
        self._out += frame, rest
        self._out_bytes += len(frame) + len(rest)
        if self._paused or self._scheduled:
            return True
        if urgent:
            self._scheduled = self._loop.call_soon(self._flush)
        elif self._coalesce_timer is None:
            self._coalesce_timer = self._loop.call_later(COALESCE_DELAY_S, self._flush)
        return True

    def flush_urgent(self) -> None:
        """Write the queued frames now if one is urgent, instead of in the next loop iteration."""
        if self._scheduled is not None:
            self._flush()

    def close(self) -> None:
        """Flush the queued frames and close the connection."""
        self._flush()
        if self._transport is not None:
            self._transport.close()

    def abort(self) -> None:
        """Close the connection immediately, discarding queued frames."""
        if self._transport is not None:
            self._transport.abort()

    def _flush(self) -> None:
        if self._scheduled is not None:
            self._scheduled.cancel()
            self._scheduled = None
        if self._coalesce_timer is not None:
            self._coalesce_timer.cancel()
            self._coalesce_timer = None
        if self._transport is None or self.closed or self._paused or not self._out:
            return
        parts, is_small = self._out, self._out_bytes <= PIECE_BYTES
        self._out, self._out_bytes = [], 0
        if is_small:
            self._transport.write(b"".join(parts))
            return
        for piece in _pieces(parts):
            if not self._transport.is_closing():
                self._transport.write(piece)

    # ------------------------------------------------------------ asyncio

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports implement asyncio.Transport without inheriting from it.
        self._transport = cast("asyncio.Transport", transport)
        self._handler.on_open(self)

    def data_received(self, data: bytes) -> None:
        self.last_received_s = self._loop.time()
        try:
            for frame in self._reader.feed(data):
                if not self.closed:
                    self._handler.on_frame(self, frame)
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
        self._out.clear()
        self._handler.on_close(self)
