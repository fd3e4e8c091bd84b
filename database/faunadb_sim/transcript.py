"""The human-readable transcript of a run: phases, faults, elections and membership changes.

By default, ticks and messages are omitted, and client operations and message faults appear as
counts between the lines.

Invariants: a transcript only observes. A run is identical with and without it.
"""

from collections import Counter
from collections.abc import Callable


class Transcript:
    """Passes lines to `write`, each prefixed with the virtual time in seconds."""

    def __init__(self, write: Callable[[str], None], *, every_event: bool = False) -> None:
        self._write, self._every_event = write, every_event
        self._detail_counts: Counter[str] = Counter()

    def write_line(self, now_us: int, message: str) -> None:
        """Write a line, preceded by the counts of the details since the previous line."""
        if self._detail_counts:
            counts = ", ".join(
                f"{kind} {count}" for kind, count in sorted(self._detail_counts.items())
            )
            self._write(f"{'':10}   ({counts})")
            self._detail_counts.clear()
        self._write(f"{now_us / 1e6:10.6f} {message}")

    def detail(self, now_us: int, kind: str, message: str) -> None:
        """Count a detail under `kind` (unless that is ""), or write it if `every_event` is set."""
        if self._every_event:
            self.write_line(now_us, message)
        elif kind:
            self._detail_counts[kind] += 1
