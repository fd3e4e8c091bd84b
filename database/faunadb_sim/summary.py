"""What many seeds came to, and what they cost.

Trap: there are two speeds. One is of the runs that count, with their checks and their garbage;
the other also pays for the start of Python and for second runs, whose events do not count.
"""

import os
import time
from collections import Counter
from collections.abc import Iterator

import msgspec

from faunadb_sim.run import Result

FIRED_ENOUGH = 100  # a fault that fired less often counts for nothing (RAFT.md 5)


class Ran(msgspec.Struct, frozen=True):
    """One seed. `same_again` is of its run under another hash seed, None if there was none."""

    result: Result
    processor_s: float
    same_again: bool | None = None

    @property
    def failure(self) -> str:
        """What went wrong, "" if nothing."""
        if self.same_again is False:
            return "another hash seed gives another run"
        return self.result.violation


class Totals:
    """Sums since it was made."""

    def __init__(self) -> None:
        self.events = self.failed = 0
        self._runs: list[Ran] = []
        self._began_s = time.monotonic()

    @property
    def wall_s(self) -> float:
        return time.monotonic() - self._began_s

    def add(self, ran: Ran) -> None:
        self._runs.append(ran)
        self.events += ran.result.events
        self.failed += bool(ran.failure)

    def progress(self, events_wanted: float | None) -> str:
        """Return one line for who waits."""
        line = f"{self.wall_s:6.0f} s: {len(self._runs)} seeds, {self.failed} failed"
        line += f", {self.events:,} events"
        if events_wanted and self.events:
            done = self.events / events_wanted
            line += f" ({done:.0%}, {self.wall_s * (1 - done) / done:.0f} s to go)"
        return line

    def report(self) -> Iterator[str]:
        """Yield the lines of the end."""
        results, wall_s = [ran.result for ran in self._runs], self.wall_s
        yield f"seeds {len(results)}, failed {self.failed}"
        if not results:
            return
        yield f"wall time {wall_s:.1f} s for {sum(r.virtual_s for r in results):,.0f} virtual s"
        yield f"events {self.events:,}, {self.events / wall_s:,.0f}/s"
        runs_s, all_s = sum(ran.processor_s for ran in self._runs), sum(os.times()[:4])
        yield (
            f"events per processor-second {self.events / runs_s:,.0f}"
            f" ({self.events / all_s:,.0f} with start-up and second runs)"
        )
        ok = sum(r.operations_ok for r in results)
        unknown = sum(r.operations_unknown for r in results)
        yield f"operations of clients: {ok:,} answered, {ok / wall_s:,.0f}/s, {unknown:,} unknown"
        yield f"entries committed {sum(r.entries for r in results):,}"
        yield f"slowest recovery {max(r.healed_s for r in results):.1f} virtual s"
        twice = [ran.same_again for ran in self._runs if ran.same_again is not None]
        yield f"seeds compared under two hash seeds {len(twice)}, equal {sum(twice)}"
        yield from _by_kind("faults fired", [r.faults for r in results])
        yield from _by_kind("what they led to", [r.reached for r in results])


def _by_kind(title: str, of_seeds: list[dict[str, int]]) -> Iterator[str]:
    total: Counter[str] = Counter()
    for counts in of_seeds:
        total.update(counts)
    yield f"{title}:"
    for kind, count in sorted(total.items()):
        is_rare = count < FIRED_ENOUGH and len(of_seeds) > 1
        yield f"  {kind:26} {count:9,}{'  (too few to count)' if is_rare else ''}"
