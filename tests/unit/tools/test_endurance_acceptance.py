"""Each criterion of the endurance test fails for the defect that it is meant to find."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

import pytest

from soak.acceptance import Sample, Usage, Verdict, judge_pods, judge_report, judge_samples
from soak.counters import describe_increase, read_counters
from soak.mix import Mix
from soak.pace import RECENT, Pace

USAGE = Usage(0, 0, {"orders-1": "a"}, cpu_s=0, memory_mib=[100], failures=[0, 0], term=1)


def outcomes(verdicts: Iterable[Verdict]) -> list[bool]:
    return [is_met for is_met, _ in verdicts]


@pytest.mark.parametrize(
    ("cpu", "calibration", "leak_mib", "expected"),
    [
        (1.29, 1, 0, [True, True, True]),
        (1.31, 1, 0, [False, True, True]),
        (2, 2, 0, [True, True, True]),
        (1, 1, 1, [True, False, False]),
    ],
)
def test_end_of_the_run_is_compared_with_the_time_after_the_warm_up(
    cpu: float, calibration: float, leak_mib: float, expected: list[bool]
) -> None:
    samples, cpu_s = [Sample(0, USAGE)], 0.0
    for minute, used_s in enumerate([9] * 5 + [1] * 5 + [9] * 30 + [cpu] * 5, 1):
        cpu_s += used_s
        usage = replace(
            USAGE, time_s=60 * minute, cpu_s=cpu_s, memory_mib=[100 + leak_mib * minute]
        )
        samples.append(Sample(minute, usage, 10, calibration if minute > 40 else 1))
    assert expected == outcomes(judge_samples(samples))


@pytest.mark.parametrize(
    "change",
    [
        {},
        {"containers": {"orders-1": "b"}},
        {"containers": {}},
        {"failures": [0, 1]},
        {"failures": [None]},
    ],
)
def test_restart_or_contained_failure_fails_the_run(change: dict[str, Any]) -> None:
    assert (not change) == all(outcomes(judge_pods(USAGE, replace(USAGE, **change))))


@pytest.mark.parametrize(
    "change", [{}, {"failed": 1}, {"skipped": 1}, {"succeeded": 0}, {"passed": False}]
)
def test_lost_transaction_or_broken_invariant_fails_the_run(change: dict[str, Any]) -> None:
    total = {"succeeded": 9, "aborted": 1, "failed": 0, "skipped": 0, **change}
    report = {"total": total, "retries": {}, "checks": {}, "check_error": None, "passed": True}
    assert (not change) == all(outcomes(judge_report(report | change)))


def test_interval_shows_the_increase_of_the_counters_of_all_members() -> None:
    page = (
        "faunadb_worker_queue_wait_seconds_count %d\nfaunadb_reservations_total 1\n"
        'faunadb_queue_refusals_total{queue="workers"} %d\nfaunadb_requests_over_rate_total 9\n'
    )
    before, now = (read_counters([page % counts] * 2) for counts in ((1, 1), (3, 6)))

    expected = "jobs 4  reservations 0  refusals: queue_refusals/workers 10"
    assert expected == describe_increase(before, now)


def test_reasons_belong_to_the_row_above_them(tmp_path: Any) -> None:
    mix = Mix(tmp_path / "mix")
    mix._progress = lambda: "TIME\n1s\n  1 first\n2s\n3s\n  2 third\n"

    assert [["  1 first"], [], ["  2 third"]] == [mix.reasons(n, n + 1) for n in range(3)]


@pytest.mark.parametrize(("timing_ms", "expected"), [(4, 100), (8, 50), (2, 200)])
def test_offered_rate_follows_the_speed_of_the_machine(timing_ms, expected):
    pace = Pace(reference_ms=4)
    arrivals = pace.random("seed")
    for _ in range(RECENT):
        pace.record(timing_ms)
    gaps = [arrivals.expovariate(100) for _ in range(10_000)]
    assert len(gaps) / sum(gaps) == pytest.approx(expected, rel=0.03)
