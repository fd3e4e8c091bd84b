"""Resource limits and timeouts of the client port."""

from dataclasses import dataclass

MIB = 1024 * 1024
# These are served when queries have used up the limits. Each responds at once or has its own limit.
RESERVED_PATHS = ("/activity/1", "/ping")


@dataclass(frozen=True)
class Limits:
    """Limits of the client port. Totals are per member, and times are in seconds.

    `MemoryBudget` limits the memory of request bodies and unread responses.
    """

    request_bytes_max: int = 8 * MIB  # Fauna's limit for a request body
    header_bytes_max: int = 32 * 1024  # ample for a secret and tracing headers
    connections_max: int = 4096
    requests_in_flight_max: int = 8192  # matches the limit of `TenantAdmission`
    requests_per_connection_max: int = 256  # HTTP/2 streams or pipelined HTTP/1.1 requests
    small_request_bytes: int = 16 * 1024  # such bodies have a reserve and need no verified secret
    anonymous_bytes_max: int = 16 * MIB  # all connections that have not presented a valid secret
    resets_max: int = 1000  # cancelled streams of one HTTP/2 connection ("rapid reset")
    anonymous_frames_max: int = 1000  # HTTP/2 frames before the first valid secret
    query_s: float = 600.0  # caps the timeout that a client requests for a query
    idle_s: float = 75.0  # a keep-alive connection without a request
    connection_age_s: float | None = None  # a client is then asked to use a new connection
    request_s: float = 30.0  # time to receive an entire request; stops slowloris attacks
    upload_bytes_per_s_min: int = 4096  # at this rate, an authenticated body may take longer
    write_s: float = 30.0  # time for which a client may stop reading its response
    streams_max: int = 10_000  # open event streams; Fauna allows 50,000 on a multi-core node
    stream_changes_max: int = 4096  # queued changes per stream
    streams_changes_max: int = 2_000_000  # queued changes of all streams, at 24 bytes each
    stream_status_s: float = 300.0  # an idle stream sends a status event this often
    jwks_allowed: tuple[str, ...] = ()  # hosts and networks besides public addresses
    allows_http2: bool = True  # if not, the HTTP/2 library receives no input
    linger_s: float = 2.0  # time for which a rejected upload is read and discarded

    @property
    def authenticated_max(self) -> int:
        """The connections that a newcomer cannot displace. The rest lets an administrator in."""
        return self.connections_max - self.connections_max // 64

    @property
    def subscribers_max(self) -> int:
        """The connections that may carry streams or live queries. The rest is kept for queries."""
        return self.connections_max * 15 // 16
