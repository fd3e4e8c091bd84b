"""The division of HTTP/2 input into pieces that are cheap to process.

One byte of a header block can expand to 4 KiB, so the length of the input does not bound the work.
The number of frames does. The scanner reads only the 9-byte frame headers (RFC 9113, 4.1), and
leaves their validation and the payloads to libnghttp2.
"""

import struct

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
FRAME_BYTES_MAX = 16_384  # the protocol's default maximum frame size
_HEAD_BYTES = 9
_HEADERS = 1  # a frame type
_CONTINUATION = 9  # a frame type
_END_HEADERS = 4  # a flag of both
_unpack_head = struct.Struct(">IB").unpack_from  # the length with the type, and the flags


class FrameScanner:
    """Follows the frame boundaries in the input of one connection, starting at its preface."""

    def __init__(self) -> None:
        self.frames_total = 0
        self.frame_bytes = 0  # the payload length of the latest frame
        self.block_bytes = 0  # the declared length of the latest header block so far
        self.blocks_total = 0
        self._ends_block = True  # no CONTINUATION frame is expected
        self._is_block_frame = False
        self._bytes_left = len(PREFACE)  # of the current frame
        self._head = b""  # the incomplete header of the next frame

    @property
    def is_in_block(self) -> bool:
        """Whether the input so far ends inside a header block."""
        return not self._ends_block or (self._is_block_frame and self._bytes_left > 0)

    @property
    def buffered_bytes(self) -> int:
        """The declared length of the incomplete frame or header block."""
        if self.is_in_block:
            return self.block_bytes
        return self.frame_bytes if self._bytes_left else 0

    def piece_end(self, data: bytes, start: int, frames_max: int) -> int:
        """Return the end of the next piece, in which at most `frames_max` frames begin.

        A piece also ends with a frame that takes it past `FRAME_BYTES_MAX`, and with each
        CONTINUATION frame. The caller therefore sees every excessive frame or block.
        """
        size = len(data)
        at = start + self._bytes_left
        limit = min(size, start + FRAME_BYTES_MAX)
        frames = 0
        while at < limit and frames < frames_max:
            if self._head or at + _HEAD_BYTES > size:
                end = at + _HEAD_BYTES - len(self._head)
                self._head += data[at:end]
                if end > size:
                    at = size
                    break
                (word, flags) = _unpack_head(self._head)
                self._head = b""
                at = end
            else:
                word, flags = _unpack_head(data, at)
                at += _HEAD_BYTES
            length = word >> 8
            kind = word & 0xFF
            at += length
            frames += 1
            self.frame_bytes = length
            self._is_block_frame = kind in (_HEADERS, _CONTINUATION)
            if kind == _HEADERS:
                self.blocks_total += 1
                self.block_bytes = length
                self._ends_block = flags & _END_HEADERS != 0
            elif kind == _CONTINUATION:
                self.block_bytes += length
                self._ends_block = flags & _END_HEADERS != 0
                break
        self.frames_total += frames
        self._bytes_left = at - size if at > size else 0
        return at - self._bytes_left
