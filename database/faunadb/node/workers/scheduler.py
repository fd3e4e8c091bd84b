"""The order in which long queries get a worker, and the preemption of those that hold too many.

A free worker goes to the tenant that holds the fewest, at each level of the tree of tenants. That
is not enough, because one job can hold a worker for minutes. If a job has waited for `WAIT_S`, the
job of another tenant is therefore stopped and queued again, provided that this tenant

- holds at least two more workers than the waiting one, or
- has had the worker for `LONG_S`, while the waiting one holds none.

A restart costs CPU time, so the preempted tenant then leaves one worker free for `RESTRAINT_S`.

Invariants: the job that has run longest is never preempted, so every job finishes eventually.
"""

from collections import Counter, deque
from collections.abc import Iterator, Sequence
from itertools import count
from typing import Generic, TypeVar

import msgspec

from faunadb.node.tenants.shares import Shares
from faunadb.node.tenants.tenant import TenantPath, branches

JOBS_WAITING_MAX = 512
WAIT_S = 0.2
LONG_S = 1.0
RESTRAINT_S = 10.0


class Scheduled(msgspec.Struct, eq=False, kw_only=True):
    """The scheduling state of a job. `since_s` is when it began to wait, or to run."""

    tenant: TenantPath
    since_s: float
    was_preempted: bool = False


J = TypeVar("J", bound=Scheduled)


class WorkerScheduler(Generic[J]):
    """The waiting and running jobs of up to `workers_max` workers. Times are monotonic."""

    def __init__(self, workers_max: int) -> None:
        self._workers_max = workers_max
        self._shares = Shares(JOBS_WAITING_MAX)
        self._waiting: dict[TenantPath, deque[J]] = {}
        self._running: list[J] = []  # oldest first
        self._turns = count(1)
        self._last_turn: dict[TenantPath, int] = {}
        self._restrained_until_s: dict[TenantPath, float] = {}

    @property
    def waiting_count(self) -> int:
        return self._shares.used

    def jobs(self) -> Iterator[J]:
        """Yield the running jobs, then the waiting ones."""
        yield from self._running
        for jobs in self._waiting.values():
            yield from jobs

    def has_room(self, tenant: TenantPath) -> bool:
        return self._shares.allows(tenant, 1)

    def add(self, job: J) -> None:
        """Queue a job. One that was preempted goes before the other jobs of its tenant."""
        self._shares.take(job.tenant, 1)
        jobs = self._waiting.setdefault(job.tenant, deque())
        jobs.insert(0 if job.was_preempted else len(jobs), job)

    def discard(self, job: J) -> None:
        """Remove a job from the queue. Does nothing if it is not waiting."""
        jobs = self._waiting.get(job.tenant)
        if jobs is not None and job in jobs:
            jobs.remove(job)
            self._shares.release(job.tenant, 1)
            if not jobs:
                del self._waiting[job.tenant]

    def next(self, now_s: float) -> J | None:
        """Return the job that should get a free worker, if there is one."""
        held = self._held()
        candidates = [
            jobs[0] for jobs in self._waiting.values() if self._may_start(jobs[0], held, now_s)
        ]
        depth = 0
        while len(candidates) > 1:
            depth += 1
            branch = min(
                (job.tenant[:depth] for job in candidates),
                key=lambda branch: (held[branch], self._last_turn.get(branch, 0)),
            )
            candidates = [job for job in candidates if job.tenant[:depth] == branch]
        return candidates[0] if candidates else None

    def start(self, job: J, now_s: float) -> None:
        """Record that a waiting job has been given to a worker."""
        self.discard(job)
        job.since_s = now_s
        self._running.append(job)
        if len(self._last_turn) > 16 * JOBS_WAITING_MAX:
            self._last_turn.clear()
        self._last_turn.update(dict.fromkeys(_nodes(job), next(self._turns)))

    def finish(self, job: J) -> None:
        if job in self._running:
            self._running.remove(job)

    def preempt(self, now_s: float) -> J | None:
        """Return a running job that must be stopped and passed to `add` again, if there is one."""
        self._restrained_until_s = {
            branch: end_s for branch, end_s in self._restrained_until_s.items() if end_s > now_s
        }
        waiting = self.next(now_s) if len(self._running) >= self._workers_max else None
        if waiting is None or now_s - waiting.since_s < WAIT_S:
            return None
        held = self._held()
        for job in reversed(self._running[1:]):
            if job.tenant == waiting.tenant or now_s - job.since_s < WAIT_S:
                continue
            depth = next(n for n in count(1) if job.tenant[:n] != waiting.tenant[:n])
            theirs, ours = job.tenant[:depth], waiting.tenant[:depth]
            is_starved = not held[ours] and not waiting.was_preempted
            if held[theirs] >= held[ours] + 2 or (is_starved and now_s - job.since_s >= LONG_S):
                self._running.remove(job)
                self._restrained_until_s[theirs] = now_s + RESTRAINT_S
                job.was_preempted, job.since_s = True, now_s
                return job
        return None

    def _held(self) -> Counter[TenantPath]:
        return Counter(branch for job in self._running for branch in _nodes(job))

    def _may_start(self, job: J, held: Counter[TenantPath], now_s: float) -> bool:
        if not self._restrained_until_s or len(self._running) + 1 < self._workers_max:
            return True
        return not any(
            now_s < self._restrained_until_s.get(branch, 0.0)
            and (held[branch] or job.was_preempted)
            for branch in _nodes(job)
        )


def _nodes(job: Scheduled) -> Sequence[TenantPath]:
    """Return the branches of a job. The root secret is a sibling of the top-level databases."""
    return branches(job.tenant) or [()]
