"""A transport wrapper whose write buffer size is the memory that unread output holds.

The event loop's transports understate that memory after a large write. They keep all of the data
until its last byte is sent. A TLS transport also omits what it has passed on to the TCP transport,
and its encryption buffer never shrinks. Large output is therefore copied into pieces, which are
passed on only while the transport has room.
"""

import asyncio
from collections import deque
from collections.abc import Callable

PIECE_BYTES = 64 * 1024


class PacedTransport:
    """The methods of `asyncio.Transport` that a client connection uses.

    The protocol must call `pause` and `resume` from `pause_writing` and `resume_writing`.
    """

    def __init__(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self.pause_reading, self.resume_reading = transport.pause_reading, transport.resume_reading
        self.can_write_eof, self.get_extra_info = transport.can_write_eof, transport.get_extra_info
        self._pieces: deque[bytes] = deque()  # empty unless `_is_paused`
        self._queued_bytes = 0
        self._is_paused = self._is_resuming = self._is_closing = False
        self._after_pieces: Callable[[], None] | None = None

    def write(self, data: bytes) -> None:
        if len(data) <= PIECE_BYTES and not self._pieces:
            self._transport.write(data)
            return
        self._pieces.extend(data[at : at + PIECE_BYTES] for at in range(0, len(data), PIECE_BYTES))
        self._queued_bytes += len(data)
        self._pass_on()

    def get_write_buffer_size(self) -> int:
        return self._queued_bytes + self._transport.get_write_buffer_size()

    def pause(self) -> bool:
        """Record that the transport is full. Return whether the connection has to be paused."""
        self._is_paused = True
        return not self._is_resuming

    def resume(self) -> bool:
        """Pass on more output. Return whether the connection may write again."""
        self._is_paused, self._is_resuming = False, True
        self._pass_on()
        self._is_resuming = False
        return not self._is_paused

    def _pass_on(self) -> None:
        while self._pieces and not self._is_paused and not self._transport.is_closing():
            piece = self._pieces.popleft()
            self._queued_bytes -= len(piece)
            self._transport.write(piece)
        if not self._pieces and self._after_pieces is not None:
            callback, self._after_pieces = self._after_pieces, None
            if not self._transport.is_closing():
                callback()

    def is_closing(self) -> bool:
        return self._is_closing or self._transport.is_closing()

    def write_eof(self) -> None:
        """Close the sending side after the pending output."""
        if not self._is_closing:
            self._after_pieces = self._transport.write_eof
            self._pass_on()

    def close(self) -> None:
        """Stop reading, and close after the pending output."""
        if self._pieces and not self.is_closing():
            self._transport.pause_reading()
        self._is_closing, self._after_pieces = True, self._transport.close
        self._pass_on()

    def abort(self) -> None:
        """Close immediately, and free the pending output."""
        self.discard()
        self._transport.abort()

    def discard(self) -> None:
        """Free the pending output of a closed connection."""
        self._pieces.clear()
        self._queued_bytes = 0
