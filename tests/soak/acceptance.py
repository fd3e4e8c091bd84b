"""The samples of the endurance test, and the criteria that they must meet."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from statistics import mean

from devcluster.api import Json
from soak.levelling import trend
from soak.samples import SLACK

COST_RATIO_MAX = 1.3
WINDOW = 5  # intervals
Verdict = tuple[bool, str]  # whether a criterion is met, and the figures behind that


@dataclass(frozen=True)
class Usage:
    """The state of the pods at one time. All fields after `containers` describe the members."""

    time_s: float
    idle_s: float  # of the whole machine, summed over its cores
    containers: dict[str, str]  # the container ID of each pod that does not belong to a Job
    cpu_s: float  # in total, with the workers
    memory_mib: list[float]  # anonymous, with the workers
    failures: list[float | None]  # contained ones, or None if a member lacks the metric
    term: int
    counters: dict[str, int] = field(default_factory=dict)  # see `read_counters`


@dataclass(frozen=True)
class Sample:
    """One interval of the load, and the usage at its end. Sample 0 precedes the first interval."""

    number: int
    usage: Usage
    per_s: float = 0.0
    calibration_ms: float = 0.0

    def cpu_ms(self, previous: Sample) -> float:
        """Return the members' CPU time for each transaction since `previous`."""
        transactions = self.per_s * (self.usage.time_s - previous.usage.time_s)
        return 1000 * (self.usage.cpu_s - previous.usage.cpu_s) / max(transactions, 1)

    def idle_cores(self, previous: Sample) -> float:
        """Return the average number of the machine's cores that were idle since `previous`."""
        before, now = previous.usage, self.usage
        return (now.idle_s - before.idle_s) / (now.time_s - before.time_s)


def judge_samples(samples: Sequence[Sample]) -> Iterator[Verdict]:
    """Check that neither the cost of a transaction nor the memory keeps growing."""
    costs = [now.cpu_ms(before) / now.calibration_ms for before, now in pairwise(samples)]
    window = min(WINDOW, len(costs) // 3)
    ratio = mean(costs[-window:]) / mean(costs[window : 2 * window])
    yield 0 < ratio <= COST_RATIO_MAX, f"calibrated CPU time per transaction: {ratio:.2f} times"
    # Unlike the series of one member, these two do not depend on which member leads.
    for name, series in (
        ("all members", [sum(each.usage.memory_mib) for each in samples[1:]]),
        ("the largest member", [max(each.usage.memory_mib) for each in samples[1:]]),
    ):
        found = trend(series, SLACK["memory_mib"])
        yield (
            not found.is_growing,
            f"memory of {name}: {found.earlier:.0f}, then {found.later:.0f} MiB",
        )


def judge_report(report: Json) -> Iterator[Verdict]:
    """Check the report of `faunadb workload run`."""
    total = report["total"]
    counts = ", ".join(
        f"{total[key]} {key}" for key in ("succeeded", "aborted", "failed", "skipped")
    )
    is_complete = total["succeeded"] > 0 and total["failed"] == total["skipped"] == 0
    yield is_complete, f"transactions: {counts}, retries {report['retries']}"
    broken = [name for name, check in report["checks"].items() if check["violations"]]
    yield report["passed"], f"broken invariants: {broken or report['check_error']}"


def judge_pods(first: Usage, last: Usage) -> Iterator[Verdict]:
    """Check that no container has restarted, and that no member has contained a failure."""
    restarted = sorted({pod for pod, _ in first.containers.items() ^ last.containers.items()})
    yield not restarted, f"restarted or replaced pods: {restarted}"
    yield set(last.failures) == {0}, f"contained failures of each member: {last.failures}"
