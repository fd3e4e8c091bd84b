"""Short jobs beside reports that would occupy every worker, in virtual time."""

from itertools import product

import pytest

from faunadb.node.tenants.tenant import LOGINS, ROLE_KEYS, USERS, TenantPath
from faunadb.node.workers.scheduler import Scheduled, WorkerScheduler

TENANTS = [(), (1, -1), (1, -2), (1, ROLE_KEYS, -3), (1, USERS, -4), (2, -5)]
REPORT_S, SHORT_S, STEP_S = 15.0, 0.25, 0.25


class Job(Scheduled, eq=False):
    cost_s: float


def run(workers: int, owners: tuple[TenantPath, ...], sender: TenantPath) -> tuple[float, int]:
    """Return the longest latency of the sender's short jobs, and the reports that finished."""
    scheduler = WorkerScheduler[Job](workers, lambda job: job.cost_s)
    for owner in owners:
        scheduler.add(Job(REPORT_S, tenant=owner, since_s=0.0))
    sent_s, longest_s, finished = 2.0, 0.0, 0
    for step in range(int((len(owners) + 1) * REPORT_S / STEP_S)):
        now_s = step * STEP_S
        longest_s = max(longest_s, now_s - sent_s)
        if now_s == sent_s:
            scheduler.add(Job(SHORT_S, tenant=sender, since_s=now_s))
        for job in [each for each in scheduler.running if now_s - each.since_s >= each.cost_s]:
            scheduler.finish(job, now_s)
            finished += job.cost_s == REPORT_S
            sent_s = now_s + 1 if job.cost_s == SHORT_S else sent_s
        if preempted := scheduler.preempt(now_s):
            scheduler.add(preempted)
        while len(scheduler.running) < workers and (waiting := scheduler.next(now_s)):
            scheduler.start(waiting, now_s)
    return longest_s, finished


@pytest.mark.sampled(1)
@pytest.mark.parametrize("sender", TENANTS, ids=str)
@pytest.mark.parametrize(("workers", "copies"), [(2, 1), (2, 2), (4, 2)])
def test_short_job_runs_and_reports_finish_whoever_sent_them(
    workers: int, copies: int, sender: TenantPath
) -> None:
    problems = {}
    for owners in product(TENANTS, repeat=2):
        longest_s, finished = run(workers, owners * copies, sender)
        if longest_s > 3 or finished < 2 * copies:
            problems[owners] = longest_s, finished

    assert {} == problems


@pytest.mark.parametrize("backend", [(), (1, -1)], ids=str)
def test_short_job_gets_the_worker_that_a_login_has_freed(backend: TenantPath) -> None:
    scheduler = WorkerScheduler[Job](2, lambda job: job.cost_s)
    for _ in range(2):
        scheduler.add(report := Job(REPORT_S, tenant=backend, since_s=0.0))
        scheduler.start(report, 0.0)
    scheduler.add(login := Job(SHORT_S, tenant=(1, LOGINS, -2), since_s=1.0))
    assert report is scheduler.preempt(1.5)
    scheduler.add(report)
    scheduler.start(login, 1.5)
    scheduler.finish(login, 2.0)
    scheduler.add(short := Job(SHORT_S, tenant=backend, since_s=2.0))

    assert short is scheduler.next(2.0)
