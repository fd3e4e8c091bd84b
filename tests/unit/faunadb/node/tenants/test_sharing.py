"""Tests of the rules that share budgets, time and workers between tenants."""

from collections import Counter

import pytest

from faunadb.node.tenants.fair_queue import FairQueue
from faunadb.node.tenants.shares import Shares
from faunadb.node.tenants.tenant import TenantPath
from faunadb.node.workers.scheduler import LONG_S, RESTRAINT_S, WAIT_S, Scheduled, WorkerScheduler

HOSTILE, SECOND, VICTIM = (1, -1), (2, -1), (3, -1)


def fill(shares: Shares, path: TenantPath) -> int:
    taken = 0
    while shares.allows(path, 1):
        shares.take(path, 1)
        taken += 1
    return taken


def test_more_keys_and_child_databases_do_not_enlarge_a_share() -> None:
    shares = Shares(1000)

    held = sum(fill(shares, (1, child, -key)) for child in range(30) for key in range(1, 30))

    assert held <= 750
    assert fill(shares, VICTIM) >= 150


def test_one_key_leaves_room_for_the_other_keys_of_its_database() -> None:
    shares = Shares(1000)
    assert 600 < fill(shares, HOSTILE) < 750
    assert fill(shares, (1, -2)) > 10


def test_root_secret_may_use_a_whole_budget_and_release_restores_it() -> None:
    shares = Shares(100)
    shares.release(HOSTILE, fill(shares, HOSTILE))
    assert 100 == fill(shares, ())


def test_share_counts_what_was_taken_and_released_while_the_budget_was_plentiful() -> None:
    shares = Shares(1000)
    shares.release(SECOND, fill(shares, SECOND))
    shares.take(HOSTILE, 300)
    shares.release(HOSTILE, 100)

    assert fill(Shares(1000), HOSTILE) == 200 + fill(shares, HOSTILE)


def test_waiting_tenants_get_equal_time() -> None:
    """The hostile tenant's items cost 20 times as much, and it has a hundred keys."""
    queue, spent_s = FairQueue[float](), Counter[int]()
    for n in range(2000):
        queue.push((1, -1 - n % 100), 20)
        queue.push(VICTIM, 1)

    for _ in range(1000):
        path, cost_ms = queue.pop()
        queue.charge(path, cost_ms / 1000)
        spent_s[path[0]] += int(cost_ms)

    assert spent_s[3] == pytest.approx(spent_s[1], rel=0.1)


def test_items_of_one_tenant_stay_in_order() -> None:
    queue = FairQueue[int]()
    queue.push((), 1)
    queue.push(VICTIM, 9)
    queue.push((), 2)
    queue.push((), 0, first=True)

    popped = [queue.pop() for _ in range(len(queue))]

    assert [((), 0), ((), 1), ((), 2), (VICTIM, 9)] == popped


def busy(*tenants: TenantPath) -> tuple[WorkerScheduler[Scheduled], list[Scheduled]]:
    """Return a scheduler with two workers, which run the first two of the jobs."""
    scheduler = WorkerScheduler[Scheduled](2)
    jobs = [Scheduled(tenant=tenant, since_s=0.0) for tenant in tenants]
    for job in jobs:
        scheduler.add(job)
    for job in jobs[:2]:
        scheduler.start(job, 0.0)
    return scheduler, jobs


def test_free_worker_goes_to_the_database_that_holds_the_fewest() -> None:
    scheduler, jobs = busy(HOSTILE, HOSTILE, (1, -2), (1, 7, -1), VICTIM)
    scheduler.finish(jobs[0], 0.0)
    assert jobs[4] is scheduler.next(0.0)


@pytest.mark.parametrize("other", [VICTIM, (1, -2), ()])
def test_tenant_with_all_workers_is_preempted_and_restrained(other: TenantPath) -> None:
    scheduler, jobs = busy(HOSTILE, HOSTILE, HOSTILE, other)
    assert scheduler.preempt(WAIT_S / 2) is None

    assert jobs[1] is scheduler.preempt(WAIT_S)
    scheduler.add(jobs[1])

    assert jobs[3] is scheduler.next(WAIT_S)
    scheduler.start(jobs[3], WAIT_S)
    scheduler.finish(jobs[3], WAIT_S)
    assert scheduler.next(1.0) is None
    assert jobs[1] is scheduler.next(WAIT_S + RESTRAINT_S)


def test_two_tenants_cannot_hold_all_workers() -> None:
    scheduler, jobs = busy(HOSTILE, SECOND, VICTIM)
    assert scheduler.preempt(WAIT_S) is None
    assert jobs[1] is scheduler.preempt(LONG_S)


@pytest.mark.parametrize("tenants", [(HOSTILE, HOSTILE, HOSTILE), (HOSTILE, VICTIM, (1, -2))])
def test_job_does_not_preempt_its_own_key_or_an_equal_share(tenants: tuple[TenantPath]) -> None:
    assert busy(*tenants)[0].preempt(600.0) is None
