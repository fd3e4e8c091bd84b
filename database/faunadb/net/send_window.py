"""The limit on the bytes that one connection has in transit. There is no I/O here.

A heartbeat can overtake bulk data only until that data is written to the socket. After that it
waits behind it in the kernel's buffers, in any proxy, and in the queue of the slowest link, which
TCP fills and all connections share. The sender therefore writes only as much bulk data as the peer
has recently received in one round trip plus `QUEUE_DELAY_S`. All those queues together then hold
about `QUEUE_DELAY_S` of traffic, whatever the speed of the link.

See safety rule M18 in `docs/internals/safety.md`.
"""

from faunadb.errors import Malformed

QUEUE_DELAY_S = 0.1  # a fifth of the shortest election timeout
# The smallest window takes 26 ms at 20 Mbit/s. A smaller one would suit slower links, but would
# throttle a member whose event loop is busy, because that also delays acknowledgements.
WINDOW_BYTES_MIN = 64 * 1024
WINDOW_BYTES_MAX = 8 * 1024 * 1024  # as much as Raft or a snapshot transfer keeps in flight
# The receiver acknowledges after this many bytes. It must be less than the smallest window.
ACK_EVERY_BYTES = 16 * 1024
ROUND_TRIP_S_MAX = 0.3  # a longer measurement is taken to be a stall


class SendWindow:
    """Counts the bytes that were written and acknowledged. Times are monotonic seconds."""

    def __init__(self, now_s: float) -> None:
        self._size_bytes = WINDOW_BYTES_MIN
        self._written_bytes = self._acked_bytes = 0  # since the connection was opened
        self._round_trip_s: float | None = None  # the shortest so far, which includes no queue
        self._period_start_s = now_s
        self._period_start_bytes = 0  # `_acked_bytes` at that time

    def available_bytes(self, now_s: float) -> int:
        """Return how many more bytes may be written now. The result may be negative."""
        self._resize(now_s)
        return self._size_bytes - (self._written_bytes - self._acked_bytes)

    def on_written(self, size_bytes: int) -> None:
        self._written_bytes += size_bytes

    def on_acked(self, total_bytes: int) -> None:
        """Record how many bytes the peer has received in total. Raises `Malformed`."""
        if not self._acked_bytes <= total_bytes <= self._written_bytes:
            raise Malformed(f"the peer acknowledged {total_bytes} of {self._written_bytes} bytes")
        self._acked_bytes = total_bytes

    def on_round_trip(self, duration_s: float) -> None:
        """Record the time between a PING and its PONG."""
        shortest_s = ROUND_TRIP_S_MAX if self._round_trip_s is None else self._round_trip_s
        self._round_trip_s = max(0.0, min(shortest_s, duration_s))

    def _resize(self, now_s: float) -> None:
        """At the end of each period, set the window to the bytes that the period has delivered.

        The window at most doubles, because a traffic shaper lets a first burst through at full
        speed. It returns to the minimum on an idle connection, whose link may have become slower.
        """
        period_s = (self._round_trip_s or 0.0) + QUEUE_DELAY_S
        elapsed_s = now_s - self._period_start_s
        if elapsed_s >= period_s:
            delivered = int((self._acked_bytes - self._period_start_bytes) * period_s / elapsed_s)
            limit = min(2 * self._size_bytes, WINDOW_BYTES_MAX)
            self._size_bytes = max(WINDOW_BYTES_MIN, min(delivered, limit))
            self._period_start_s = now_s
            self._period_start_bytes = self._acked_bytes
