"""What a person reads of a run: phases, faults, who leads, who comes and goes.

Ticks and messages are left out, and operations and lost messages are summed up between two lines,
unless every event is asked for.

House rules: it only listens; a run is the same with and without it.
"""

from collections import Counter
from collections.abc import Callable


class Story:
    """Gives lines to `write`, each with its virtual second."""

    def __init__(self, write: Callable[[str], None], *, every_event: bool = False) -> None:
        self._write, self._every_event = write, every_event
        self._meanwhile: Counter[str] = Counter()

    def tell(self, now_us: int, what: str) -> None:
        """Write a line, after the sum of the details since the last one."""
        if self._meanwhile:
            sums = ", ".join(f"{kind} {count}" for kind, count in sorted(self._meanwhile.items()))
            self._write(f"{'':10}   ({sums})")
            self._meanwhile.clear()
        self._write(f"{now_us / 1e6:10.6f} {what}")

    def detail(self, now_us: int, kind: str, what: str) -> None:
        """Count a detail under its kind; one without a kind is not worth that."""
        if self._every_event:
            self.tell(now_us, what)
        elif kind:
            self._meanwhile[kind] += 1
