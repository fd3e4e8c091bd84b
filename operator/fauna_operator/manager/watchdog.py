"""Detection of stalled watches, which would otherwise look like an absence of changes.

A watch is healthy if the API server has responded to one of its requests within `WATCH_TIMEOUT_S`.
kopf reopens each watch every two minutes, and after 70 s without an event or bookmark, so a longer
gap means that kopf has stopped sending requests. The periodic resync is tracked as the stream
`RELIST`, with the limit `RELIST_TIMEOUT_S`. All times are monotonic seconds.

Note: a standby has no watches and is therefore always healthy.
"""

from collections.abc import Iterable

WATCH_TIMEOUT_S = 180.0
RELIST_TIMEOUT_S = 900.0
RELIST = "relist"


class WatchStalled(Exception):
    """A watch or the resync has stalled. The process exits so that it is restarted."""


class Watchdog:
    """Tracks the last activity of each stream. Nothing is tracked until `expect` is called."""

    def __init__(self) -> None:
        self._last_activity: dict[str, float] = {}

    def expect(self, streams: Iterable[str], now_s: float) -> None:
        """Start tracking the resync and these watches, which are identified by their API paths."""
        self._last_activity = dict.fromkeys((*streams, RELIST), now_s)

    def reset(self) -> None:
        """Stop tracking all streams."""
        self._last_activity = {}

    def record_activity(self, stream: str, now_s: float) -> None:
        """Record a response on a stream. Streams that are not tracked are ignored."""
        if stream in self._last_activity:
            self._last_activity[stream] = now_s

    def ages(self, now_s: float) -> dict[str, float]:
        """Return the seconds since the last activity of each stream."""
        return {stream: now_s - activity_s for stream, activity_s in self._last_activity.items()}

    def stalled(self, now_s: float) -> list[str]:
        """Return one message for each stream that has exceeded its limit, or [] if none has."""
        return [
            f"{stream} has had no response for {age_s:.0f} s"
            for stream, age_s in self.ages(now_s).items()
            if age_s > (RELIST_TIMEOUT_S if stream == RELIST else WATCH_TIMEOUT_S)
        ]
