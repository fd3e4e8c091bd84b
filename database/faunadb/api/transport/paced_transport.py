"""A transport wrapper whose write buffer size is the memory that unread output holds.

The event loop's transports understate that memory after a large write. They keep all of the data
until its last byte is sent. Large output is therefore passed on in pieces, and only while the
transport has room. It counts in full until its last piece has been passed on.

A client that reads quickly never fills the transport, so one iteration of the event loop also
passes on only `STEP_BYTES` (safety rule 29 in `docs/internals/safety.md`).
"""

import asyncio
from collections import deque
from collections.abc import Callable

PIECE_BYTES = 64 * 1024
STEP_BYTES = 16 * PIECE_BYTES


class PacedTransport:
    """The methods of `asyncio.Transport` that a client connection uses.

    The protocol must call `pause` and `resume` from `pause_writing` and `resume_writing`. `on_room`
    is called with False when the connection has to stop writing, and again whenever a part of its
    backlog has been passed on. It is called with True when the connection may write again.
    """

    def __init__(self, transport: asyncio.Transport, on_room: Callable[[bool], None]) -> None:
        self._transport = transport
        self._on_room = on_room
        self.pause_reading = transport.pause_reading
        self.resume_reading = transport.resume_reading
        self.can_write_eof = transport.can_write_eof
        self.get_extra_info = transport.get_extra_info
        self._queue: deque[bytes] = deque()  # empty while `_has_room`
        self._queued_bytes = 0
        self._offset = 0  # the offset of the next piece in `_queue[0]`
        self._is_paused = False
        self._is_resuming = False
        self._is_closing = False
        self._next_step: asyncio.Handle | None = None
        self._after_queue: Callable[[], None] | None = None

    def write(self, data: bytes) -> None:
        if len(data) <= PIECE_BYTES and not self._queue:
            self._transport.write(data)
            return
        self._queue.append(data)
        self._queued_bytes += len(data)
        if self._has_room:
            self._pass_on()
            if self._next_step is not None:
                self._on_room(False)  # noqa: FBT003 - a callback

    def get_write_buffer_size(self) -> int:
        return self._queued_bytes + self._transport.get_write_buffer_size()

    def pause(self) -> None:
        """Record that the transport is full."""
        self._is_paused = True
        if not self._is_resuming:
            self._on_room(False)  # noqa: FBT003 - a callback

    def resume(self) -> None:
        """Record that the transport has room, and pass on more output."""
        self._is_paused = False
        if self._next_step is None:
            self._step()

    @property
    def _has_room(self) -> bool:
        return not self._is_paused and self._next_step is None

    def _step(self) -> None:
        self._next_step = None
        self._is_resuming = True
        self._pass_on()
        self._is_resuming = False
        self._on_room(self._has_room)

    def _pass_on(self) -> None:
        passed_bytes = 0
        while self._queue and self._has_room and not self._transport.is_closing():
            if passed_bytes >= STEP_BYTES:
                self._next_step = asyncio.get_running_loop().call_soon(self._step)
                break
            piece = self._take_piece()
            passed_bytes += len(piece)
            self._transport.write(piece)
        if not self._queue and self._after_queue is not None:
            callback = self._after_queue
            self._after_queue = None
            if not self._transport.is_closing():
                callback()

    def _take_piece(self) -> bytes:
        data = self._queue[0]
        start = self._offset
        self._offset += PIECE_BYTES
        if self._offset >= len(data):
            self._queue.popleft()
            self._queued_bytes -= len(data)
            self._offset = 0
        return data[start : start + PIECE_BYTES]

    def is_closing(self) -> bool:
        return self._is_closing or self._transport.is_closing()

    def write_eof(self) -> None:
        """Close the sending side after the pending output."""
        if not self._is_closing:
            self._after_queue = self._transport.write_eof
            self._pass_on()

    def close(self) -> None:
        """Stop reading, and close after the pending output."""
        if self._queue and not self.is_closing():
            self._transport.pause_reading()
        self._is_closing = True
        self._after_queue = self._transport.close
        self._pass_on()

    def abort(self) -> None:
        """Close immediately, and free the pending output."""
        self.discard()
        self._transport.abort()

    def discard(self) -> None:
        """Free the pending output of a closed connection."""
        self._queue.clear()
        self._queued_bytes = 0
        self._offset = 0
        self._on_room = lambda _: None  # ends the reference cycle
