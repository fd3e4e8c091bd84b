"""The throughput, latency and errors of a run, in total and by interval and transaction."""

import math
import time
from collections import Counter, defaultdict
from typing import Any, Literal

from faunadb.cli.workload.client import QueryFailed

BUCKET_RATIO = 1.02  # A reported latency is at most 2% too high.
QUANTILES = {"p50": 0.5, "p95": 0.95, "p99": 0.99, "max": 1.0}
Summary = dict[str, Any]
_ROW = "{:<22}{:>10}{:>10}{:>8}{:>8}{:>8}{:>9}{:>9}{:>9}"


class Tally:
    """The outcomes of some transactions. An abort is intended, and an error is not."""

    def __init__(self) -> None:
        self.offered = self.skipped = self._aborted = 0
        self._errors = Counter[str]()
        self._latencies = Counter[int]()  # of those without an error, by logarithmic bucket

    def add(self, latency_s: float, code: str) -> None:
        """Count a transaction that has ended with an error code, or with "" for success."""
        if code in ("", "abort"):
            self._aborted += bool(code)
            self._latencies[math.ceil(math.log(max(latency_s, 1e-6) * 1000, BUCKET_RATIO))] += 1
        else:
            self._errors[code] += 1

    def summary(self, duration_s: float, offered_s: float) -> Summary:
        """Summarize `duration_s` seconds, during `offered_s` of which transactions were started."""
        completed = self._latencies.total()
        return {
            "duration_s": round(duration_s, 3),
            "offered": self.offered,
            "skipped": self.skipped,
            "succeeded": completed - self._aborted,
            "aborted": self._aborted,
            "failed": self._errors.total(),
            "errors": dict(self._errors),
            "offered_per_s": round(self.offered / offered_s, 1),
            "completed_per_s": round(completed / duration_s, 1),
            "latency_ms": {name: self._latency_ms(q * completed) for name, q in QUANTILES.items()},
        }

    def _latency_ms(self, rank: float) -> float | None:
        for bucket, count in sorted(self._latencies.items()):
            if (rank := rank - count) <= 0:
                return round(BUCKET_RATIO**bucket, 2)
        return None


class Statistics:
    """The tallies of a run, which starts when they are created."""

    def __init__(self) -> None:
        self._total = Tally()
        self._interval = Tally()
        self._transactions = defaultdict[str, Tally](Tally)
        self._intervals: list[Summary] = []
        self._reasons: dict[str, dict[str, int]] = {}  # in the current interval
        self._examples: dict[str, str] = {}
        self._started_s = time.monotonic()
        self._interval_started_s = 0.0

    @property
    def elapsed_s(self) -> float:
        return time.monotonic() - self._started_s

    def skip(self) -> None:
        self._total.skipped += 1
        self._interval.skipped += 1

    def begin(self, name: str) -> None:
        for tally in (self._total, self._interval, self._transactions[name]):
            tally.offered += 1

    def end(self, name: str, latency_s: float, error: QueryFailed | None = None) -> None:
        for tally in (self._total, self._interval, self._transactions[name]):
            tally.add(latency_s, error.code if error else "")
        if error and error.code != "abort":
            self._examples.setdefault(error.code, f"{name}: {error}")
            self.count_reason(error, "failed")

    def count_reason(self, error: QueryFailed, outcome: Literal["retried", "failed"]) -> None:
        self._reasons.setdefault(error.reason, {"retried": 0, "failed": 0})[outcome] += 1

    def end_interval(self) -> str:
        """Start the next interval, and return the table row and the errors of the last one."""
        elapsed_s = self.elapsed_s
        duration_s = elapsed_s - self._interval_started_s
        summary = self._interval.summary(duration_s, duration_s) | {"reasons": self._reasons}
        self._reasons = {}
        self._intervals.append({"elapsed_s": round(elapsed_s, 3), "time": time.time(), **summary})
        self._interval = Tally()
        self._interval_started_s = elapsed_s
        errors = (
            f"  {counts['retried']:,} retried and {counts['failed']:,} failed after {reason}"
            for reason, counts in sorted(summary["reasons"].items())
        )
        return "\n".join((table_row(f"{elapsed_s:.0f}s", summary), *errors))

    def report(self, offered_s: float) -> Summary:
        """Summarize the run, which started transactions for `offered_s` seconds."""
        times = self.elapsed_s, offered_s
        transactions = sorted(self._transactions.items())
        return {
            "total": self._total.summary(*times),
            "transactions": {name: tally.summary(*times) for name, tally in transactions},
            "intervals": self._intervals,
            "error_examples": self._examples,
        }


def table_heading(label: str) -> str:
    counts = "OFFERED/S", "DONE/S", "ABORTED", "FAILED", "SKIPPED"
    return _ROW.format(label, *counts, "P50 MS", "P99 MS", "MAX MS")


def table_row(label: str, summary: Summary) -> str:
    counts = "offered_per_s", "completed_per_s", "aborted", "failed", "skipped"
    latencies = (summary["latency_ms"][name] for name in ("p50", "p99", "max"))
    shown = ("-" if each is None else f"{each:.1f}" for each in latencies)
    return _ROW.format(label, *(summary[name] for name in counts), *shown)
