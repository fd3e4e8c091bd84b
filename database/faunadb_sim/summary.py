"""The summary of many simulator runs: failures, throughput, and counts of the injected faults.

Note: two speeds are reported. The first covers the runs themselves, including their checks and
garbage collection. The second also includes Python's startup and the determinism reruns, whose
events are not counted.
"""

import os
import time
from collections import Counter
from collections.abc import Iterator

import msgspec

from faunadb_sim.run import Result

SIGNIFICANT_COUNT_MIN = 100  # a fault injected less often has not been tested adequately


class SeedRun(msgspec.Struct, frozen=True):
    """The result of one seed.

    `is_reproducible` is whether a rerun under another Python hash seed had the same digest, or None
    if there was no rerun.
    """

    result: Result
    cpu_s: float
    is_reproducible: bool | None = None

    @property
    def failure(self) -> str:
        """The reason why the seed failed, or "" if it passed."""
        if self.is_reproducible is False:
            return "not deterministic: the run differs under another Python hash seed"
        return self.result.violation


class Summary:
    """Accumulates the results of seeds. Wall time is measured from construction."""

    def __init__(self) -> None:
        self.events = self.failed = 0
        self._runs: list[SeedRun] = []
        self._started_s = time.monotonic()

    @property
    def wall_s(self) -> float:
        return time.monotonic() - self._started_s

    def add(self, seed_run: SeedRun) -> None:
        self._runs.append(seed_run)
        self.events += seed_run.result.events
        self.failed += bool(seed_run.failure)

    def progress(self, events_target: float | None) -> str:
        """Return a one-line progress report."""
        line = f"{self.wall_s:6.0f} s: {len(self._runs)} seeds, {self.failed} failed"
        line += f", {self.events:,} events"
        if events_target and self.events:
            done = self.events / events_target
            line += f" ({done:.0%}, {self.wall_s * (1 - done) / done:.0f} s to go)"
        return line

    def report(self) -> Iterator[str]:
        """Yield the lines of the final report."""
        results, wall_s = [seed_run.result for seed_run in self._runs], self.wall_s
        yield f"seeds {len(results)}, failed {self.failed}"
        if not results:
            return
        yield f"wall time {wall_s:.1f} s for {sum(r.virtual_s for r in results):,.0f} virtual s"
        yield f"events {self.events:,}, {self.events / wall_s:,.0f}/s"
        runs_s, all_s = sum(seed_run.cpu_s for seed_run in self._runs), sum(os.times()[:4])
        yield (
            f"events per CPU second {self.events / runs_s:,.0f}"
            f" ({self.events / all_s:,.0f} with startup and reruns)"
        )
        ok = sum(r.operations_ok for r in results)
        unknown = sum(r.operations_unknown for r in results)
        yield f"client operations: {ok:,} succeeded, {ok / wall_s:,.0f}/s, {unknown:,} unknown"
        yield f"entries committed {sum(r.entries for r in results):,}"
        yield f"slowest recovery {max(r.recovery_s for r in results):.1f} virtual s"
        reruns = [
            seed_run.is_reproducible
            for seed_run in self._runs
            if seed_run.is_reproducible is not None
        ]
        yield f"seeds compared under two hash seeds {len(reruns)}, equal {sum(reruns)}"
        yield from _by_kind("faults injected", [r.faults for r in results])
        yield from _by_kind("situations reached", [r.coverage for r in results])


def _by_kind(title: str, counts_by_seed: list[dict[str, int]]) -> Iterator[str]:
    total: Counter[str] = Counter()
    for counts in counts_by_seed:
        total.update(counts)
    yield f"{title}:"
    for kind, count in sorted(total.items()):
        is_rare = count < SIGNIFICANT_COUNT_MIN and len(counts_by_seed) > 1
        yield f"  {kind:26} {count:9,}{'  (rarely exercised)' if is_rare else ''}"
