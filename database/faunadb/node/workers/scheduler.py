"""The order in which long queries get a worker, and the preemption of those that hold too many.

A free worker goes to the tenant that holds the fewest, at each level of the tree of tenants. Within
a database, each key and each user is a tenant, and so are the logins of each key. Logins go first.
All users together get one turn, which goes to the one that has used the least worker time.

That is not enough, because one job can hold a worker for minutes. Once a job has waited for
`WAIT_S`, a running job may be stopped and queued again. A job is long after `LONG_S`. Two tenants
are compared at the first level at which they differ. The visitors of a login are the users of its
database and the other queries of its own key, if that has a user-defined role.

       running jobs                    waiting job                   job that stops
    -  ------------------------------  ----------------------------  ------------------------------
    1  A tenant holds two more         Any                           The tenant's youngest job
       workers than the waiting one.
    2  Another tenant has a long job.  Its tenant holds no worker,   The youngest such job
                                       and it was never stopped.
    3  As in 1 or 2, and an older      As in 1 or 2                  The older job instead
       job of a limited caller in
       that job's database has used
       twice as much worker time.
    4  As in 1 or 2, but only the      A login                       The oldest, if it is a visitor
       oldest job qualifies.           Any other                     None
    5  As in 1 or 2, but the job is    A limited caller of the       None
       a login.                        login's database
    6  A deprioritized visitor has a   Another visitor that has      The long job
       long job, and at most one       used less than half as much
       worker is free.                 worker time
    7  All workers have long jobs,     One of the same database      The youngest job of that
       and no case above stops one.    that is expected to be        database, except for a login
                                       `MUCH_SHORTER`

Case 7 keeps a tenant's reports from stopping its short queries, which all need a worker after a
stall (`overload/stalls.py`). It stops the oldest job only once. For another limited caller, whose
job may only seem short, it stops a job only once, and only if the database has no other worker.

A restart costs CPU time, so the stopped tenant then leaves the last worker free for `RESTRAINT_S`.
A server key may still use it for shorter jobs, and so may any tenant after case 7.

Replacing a worker can take seconds. Once a login has had to wait for visitors, they are therefore
deprioritized for `DEPRIORITIZED_S`: they leave the last worker free, and displace each other.

Invariants: apart from cases 3, 4, 6 and 7, the oldest job is not stopped, so every job finishes
eventually. A stranger cannot keep that place.
"""

import math
from bisect import bisect_left, insort
from collections import Counter, deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import lru_cache
from itertools import chain, count, islice
from operator import attrgetter

import msgspec

from faunadb.errors import Overloaded
from faunadb.node.overload.backlog import ALWAYS_ADMITTED, Backlog, Lane
from faunadb.node.requests import Query
from faunadb.node.tenants.shares import Shares
from faunadb.node.tenants.tenant import (
    LIMITED,
    LOGINS,
    ROLE_KEYS,
    USERS,
    TenantPath,
    branches,
    databases_of,
    group_of,
)

TENANTS_WAITING_MAX = 512  # `next` compares them all
OVERTAKING_S = 2.0  # for which a costly job lets later jobs of its tenant's other lanes pass
WAIT_S = 0.2
LONG_S = 1.0
RESTRAINT_S = 10.0
MUCH_SHORTER = 4  # the factor between the times of two jobs
SEARCHED_MAX = 64  # of a tenant's waiting jobs, for a short one
DEPRIORITIZED_S = 60.0
SHORT_WEIGHT = 0.1  # of a short job in the usage, as it needs no preemption
USAGE_HALF_LIFE_S = 600.0


class Scheduled(msgspec.Struct, eq=False, kw_only=True):
    """The scheduling state of a job. `since_s` is when it began to wait, or to run.

    `age_s` is the age of its request when it was queued. An attempt after a conflict thus precedes
    the later requests of its tenant, instead of waiting for them while it holds a reservation.
    """

    tenant: TenantPath
    since_s: float
    age_s: float = 0.0
    was_preempted: bool = False
    lane: Lane = Lane.COSTLY

    @property
    def rank(self) -> tuple[bool, float]:
        """The key by which the waiting jobs of a tenant are ordered."""
        arrived_s = self.since_s - self.age_s
        return not self.was_preempted, arrived_s + OVERTAKING_S * (self.lane is Lane.COSTLY)


class _Spare(msgspec.Struct):
    """Until `until_s`, a tenant uses the last worker only for jobs shorter than `limit_s`."""

    limit_s: float
    until_s: float


class WorkerScheduler[J: Scheduled]:
    """The waiting and running jobs of up to `workers_max` workers. Times are monotonic.

    `expected_s` predicts for how long a waiting job will run. By default, no job is short.
    """

    def __init__(
        self, workers_max: int, expected_s: Callable[[J], float] = lambda _: math.inf
    ) -> None:
        self._expected_s = expected_s
        self._spares: dict[TenantPath, _Spare] = {}
        self._workers_max = workers_max
        self._shares = Shares(TENANTS_WAITING_MAX)
        self.backlog = Backlog("a worker process")
        self._waiting: dict[TenantPath, deque[J]] = {}
        self._running: list[J] = []  # oldest first
        self._turns = count(1)
        self._last_turn: dict[TenantPath, int] = {}
        self._restrained_until_s: dict[tuple[TenantPath, bool], float] = {}  # with `_is_login`
        self._used_s: dict[TenantPath, float] = {}  # by finished jobs, for each tenant and party
        self._halved_s = 0.0
        self._deprioritized_until_s: dict[TenantPath, float] = {}  # by the tenant of the login
        self._is_replacing = False

    @property
    def waiting_count(self) -> int:
        return self.backlog.count

    @property
    def running(self) -> Sequence[J]:
        return self._running

    def has_room(self, tenant: TenantPath) -> bool:
        return tenant in self._waiting or self._shares.allows(tenant, 1)

    def refusal(self, lane: Lane, query: Query, now_s: float) -> Overloaded | None:
        """Return the error for a new job that would wait too long, or None."""
        if not self.has_room(tenant := query.tenant.path):
            return self.backlog.refuse(lane, query)
        return None if self._overtakes(tenant) else self.backlog.refusal(lane, tenant, query, now_s)

    def add(self, job: J) -> None:
        """Queue a job. One that was preempted goes before the other jobs of its tenant."""
        self._shares.take(job.tenant, job.tenant not in self._waiting)
        self.backlog.enter(job.lane, job.tenant, job.since_s)
        insort(self._waiting.setdefault(job.tenant, deque()), job, key=attrgetter("rank"))

    def discard(self, job: J) -> None:
        """Remove a job from the queue. Does nothing if it is not waiting."""
        jobs = self._waiting.get(job.tenant, deque())
        with suppress(ValueError):  # A linear search would be too slow to cancel thousands.
            del jobs[jobs.index(job, bisect_left(jobs, job.rank, key=attrgetter("rank")))]
            self.backlog.leave(job.lane, job.tenant)
            if not jobs:
                del self._waiting[job.tenant]
                self._shares.release(job.tenant, 1)

    def next(self, now_s: float) -> J | None:
        """Return the job that should get a free worker, if there is one."""
        return self._first(self._heads(now_s), now_s)

    def start(self, job: J, now_s: float) -> None:
        """Record that a waiting job has been given to a worker."""
        self.backlog.serve(job.lane, job.tenant, now_s)
        self.backlog.waits.add(now_s - job.since_s)
        self.discard(job)
        is_deprioritized = now_s < self._deprioritized_until_s.get(job.tenant, 0.0)
        is_at_risk = _is_login(job) and (is_deprioritized or now_s - job.since_s >= WAIT_S)
        others = chain(self._running, (jobs[0] for jobs in self._waiting.values()))
        if is_at_risk and any(_is_visitor(other, job.tenant) for other in others):
            self._deprioritized_until_s[job.tenant] = now_s + DEPRIORITIZED_S
        spare = self._spare_of(job.tenant, now_s)
        if spare is not None and self._held()[job.tenant]:
            spare.until_s = now_s + RESTRAINT_S
        job.since_s = now_s
        self._running.append(job)
        if len(self._last_turn) > 16 * TENANTS_WAITING_MAX:
            self._last_turn.clear()
        self._last_turn.update(dict.fromkeys(branches(job.tenant) or [()], next(self._turns)))

    def finish(self, job: J, now_s: float) -> None:
        """Charge a running job to its tenant. Does nothing if it is not running."""
        if job not in self._running:
            return
        self._running.remove(job)
        if now_s - self._halved_s >= USAGE_HALF_LIFE_S:
            self._used_s = {key: s / 2 for key, s in self._used_s.items() if s > WAIT_S}
            self._halved_s = now_s
        run_s = now_s - job.since_s
        weight = SHORT_WEIGHT if run_s < LONG_S else 1
        for key in {job.tenant, _party(job)}:
            self._used_s[key] = self._used_s.get(key, 0.0) + run_s * weight

    def worker_lost(self) -> bool:
        """Record that a worker has to exit, and return whether it must be replaced at once."""
        self._is_replacing = bool(self._deprioritized_until_s)
        return self._is_replacing

    def worker_ready(self) -> None:
        self._is_replacing = False

    def preempt(self, now_s: float) -> J | None:
        """Return a running job that must be stopped and passed to `add` again, if there is one."""
        self._restrained_until_s = {
            key: end_s for key, end_s in self._restrained_until_s.items() if end_s > now_s
        }
        self._deprioritized_until_s = {
            key: end_s for key, end_s in self._deprioritized_until_s.items() if end_s > now_s
        }
        self._spares = {key: each for key, each in self._spares.items() if each.until_s > now_s}
        due = [job for job in self._heads(now_s) if now_s - job.since_s >= WAIT_S]
        found = self._conflict(due, now_s) or self._conflict_of_visitors(due, now_s)
        if found is not None:
            job, waiting = found
            if _is_login(waiting) and _is_visitor(job, waiting.tenant):
                self._deprioritized_until_s[waiting.tenant] = now_s + DEPRIORITIZED_S
            self._restrain(job, _rivals(job, waiting)[0], now_s)
        elif (report := self._blocking_report(now_s)) is not None:
            job = report
            self._spares[job.tenant] = _Spare(now_s - job.since_s, now_s + RESTRAINT_S)
        else:
            return None
        self.finish(job, now_s)
        job.was_preempted = True
        job.since_s = now_s
        return job

    def _restrain(self, job: J, branch: TenantPath, now_s: float) -> None:
        """Keep `branch` from the last worker. A server key may still use it for shorter jobs."""
        if branch == job.tenant and not group_of(branch):
            self._spares[branch] = _Spare(now_s - job.since_s, now_s + RESTRAINT_S)
        else:
            self._restrained_until_s[branch, _is_login(job)] = now_s + RESTRAINT_S

    def _heads(self, now_s: float) -> list[J]:
        """Return the job that each tenant would start next."""
        heads = []
        for tenant, jobs in self._waiting.items():
            spare = self._spare_of(tenant, now_s)
            job = jobs[0] if spare is None else self._shorter_job(tenant, spare.limit_s)
            if job is not None:
                heads.append(job)
        return heads

    def _spare_of(self, tenant: TenantPath, now_s: float) -> _Spare | None:
        """Return the limit on the job that a tenant may start now, if it has one."""
        spare = self._spares.get(tenant)
        is_last_worker = len(self._running) + 1 >= self._workers_max
        return spare if spare is not None and is_last_worker and now_s < spare.until_s else None

    def _shorter_job(self, tenant: TenantPath, limit_s: float) -> J | None:
        """Return the first waiting job of a tenant that should take less than `limit_s`."""
        for job in islice(self._waiting[tenant], SEARCHED_MAX):
            if not job.was_preempted and self._expected_s(job) < limit_s:
                return job
        return None

    def _blocking_report(self, now_s: float) -> J | None:
        """Return a job that must give way to a much shorter one, while all jobs are long."""
        if len(self._running) < max(2, self._workers_max):
            return None
        if now_s - self._running[-1].since_s < LONG_S:
            return None
        for tenant in self._waiting:
            job = next((j for j in reversed(self._running) if self._gives_way(j, tenant)), None)
            if job is None or (job is self._running[0] and job.was_preempted):
                continue
            short = self._shorter_job(tenant, (now_s - job.since_s) / MUCH_SHORTER)
            if short is not None and now_s - short.since_s >= WAIT_S:
                return job
        return None

    def _gives_way(self, job: J, tenant: TenantPath) -> bool:
        """Return whether a long job may be stopped for a short job of `tenant`."""
        if _is_login(job) or databases_of(job.tenant) != databases_of(tenant):
            return False
        if job.tenant == tenant or group_of(tenant) not in LIMITED:
            return True
        # A visitor's job may only seem short. It stops another job once, if it has no other chance.
        return not job.was_preempted and self._held()[databases_of(tenant)] == 1

    def _overtakes(self, tenant: TenantPath) -> bool:
        """Return whether a user would pass nearly all waiting users, who have used far more."""
        if group_of(tenant) != USERS or tenant in self._waiting:
            return False
        group = tenant[:-1]
        limit_s = 2 * self._used_s.get(tenant, 0.0) + WAIT_S
        passes = [self._used_s.get(t, 0.0) > limit_s for t in self._waiting if t[:-1] == group]
        return any(passes) and passes.count(False) < ALWAYS_ADMITTED

    def _conflict(self, due: list[J], now_s: float) -> tuple[J, J] | None:
        """Return a running job, and the one of `due` to which it must give way."""
        if len(self._running) < self._workers_max:
            return None
        fresh = [job for job in due if not job.was_preempted]
        for candidates in (due, fresh, list(filter(_is_login, fresh))):
            waiting = self._first(candidates, now_s)
            if waiting is not None and (job := self._victim(waiting, now_s)) is not None:
                return job, waiting
        return None

    def _conflict_of_visitors(self, due: list[J], now_s: float) -> tuple[J, J] | None:
        """Like `_conflict`, for a deprioritized visitor with far more time used than another."""

        def used_s(job: J) -> float:
            running_s = sum(now_s - j.since_s for j in self._running if j.tenant == job.tenant)
            return self._used_s.get(job.tenant, 0.0) + running_s

        if len(self._running) + 1 < self._workers_max:
            return None
        long = [job for job in self._running if now_s - job.since_s >= LONG_S]
        for login in self._deprioritized_until_s:
            job = max((j for j in long if _is_visitor(j, login)), key=used_s, default=None)
            waiting = min((j for j in due if _is_visitor(j, login)), key=used_s, default=None)
            if (
                job
                and waiting
                and job.tenant != waiting.tenant
                and used_s(job) > 2 * used_s(waiting)
            ):
                return job, waiting
        return None

    def _first(self, jobs: list[J], now_s: float) -> J | None:
        """Return the job whose turn it is. Each of `jobs` has another tenant."""
        held = self._held()
        depth = 0

        def rank(job: J) -> tuple[float, ...]:
            branch = _nodes(job.tenant)[depth]
            if branch != job.tenant:
                return held[branch], True, self._last_turn.get(branch, 0)
            turn = self._last_turn.get(_party(job), 0)
            # Among new users the latest goes first, so a backlog of free accounts delays it less.
            used_s = self._used_s.get(branch, 0.0)
            return held[branch], not _is_login(job), turn, used_s, -job.since_s

        jobs = [job for job in jobs if self._may_start(job, held, now_s)]
        while len(jobs) > 1:
            best = _nodes(min(jobs, key=rank).tenant)[depth]
            jobs = [job for job in jobs if _nodes(job.tenant)[depth] == best]
            depth += 1
        return jobs[0] if jobs else None

    def _victim(self, waiting: J, now_s: float) -> J | None:
        held = self._held()
        oldest = self._running[0]

        def must_yield(job: J) -> bool:
            if job.tenant == waiting.tenant or now_s - job.since_s < WAIT_S:
                return False
            if _is_login(job) and _is_limited_beside(waiting, job):
                return False
            theirs, ours = _rivals(job, waiting)
            is_starved = not held[ours] and not waiting.was_preempted
            return held[theirs] >= held[ours] + 2 or (is_starved and now_s - job.since_s >= LONG_S)

        jobs = list(filter(must_yield, reversed(self._running)))
        if not jobs:
            return None
        if jobs[0] is not oldest:
            return next((job for job in jobs if self._has_overused(job, jobs[0], now_s)), jobs[0])
        return oldest if _is_login(waiting) and _is_visitor(oldest, waiting.tenant) else None

    def _has_overused(self, job: J, newer: J, now_s: float) -> bool:
        """Return whether `job` should be preempted in place of `newer`.

        The factor lets two jobs that displace each other run for twice as long each time.
        """
        if job.tenant == newer.tenant or not _is_limited_beside(job, newer):
            return False
        are_users = _party(job) == _party(newer)
        used_s, newer_used_s = (
            self._used_s.get(each.tenant if are_users else _party(each), 0.0) + now_s - each.since_s
            for each in (job, newer)
        )
        return used_s > 2 * newer_used_s and (newer.was_preempted or not job.was_preempted)

    def _held(self) -> Counter[TenantPath]:
        return Counter(branch for job in self._running for branch in _nodes(job.tenant))

    def _may_start(self, job: J, held: Counter[TenantPath], now_s: float) -> bool:
        if len(self._running) + self._is_replacing + 1 >= self._workers_max and any(
            self._is_replacing or any(_is_visitor(other, login) for other in self._running)
            for login in self._deprioritized_until_s
            if _is_visitor(job, login)
        ):
            return False
        if not self._restrained_until_s or len(self._running) + 1 < self._workers_max:
            return True
        return not any(
            now_s < self._restrained_until_s.get((branch, _is_login(job)), 0.0)
            and (held[branch] or job.was_preempted)
            for branch in _nodes(job.tenant)
        )


@lru_cache(maxsize=1024)
def _nodes(tenant: TenantPath) -> Sequence[TenantPath]:
    """Return a tenant's databases and itself. The root secret is a sibling of the top ones."""
    return (*branches(databases_of(tenant)), tenant)


def _rivals(job: Scheduled, other: Scheduled) -> tuple[TenantPath, TenantPath]:
    """Return the first nodes in which the jobs of two tenants differ."""
    pairs = zip(_nodes(job.tenant), _nodes(other.tenant), strict=False)
    return next(pair for pair in pairs if pair[0] != pair[1])


def _party(job: Scheduled) -> TenantPath:
    """Return the tenant of a job, or the group if it is a user, because accounts can be free."""
    return job.tenant[:-1] if group_of(job.tenant) == USERS else job.tenant


def _is_login(job: Scheduled) -> bool:
    return group_of(job.tenant) == LOGINS


def _is_visitor(job: Scheduled, login: TenantPath) -> bool:
    """Return whether `job` is from a user in the database of `login`, or from its limited key."""
    group = group_of(job.tenant)
    is_public = group == USERS or (group == ROLE_KEYS and job.tenant[-1] == login[-1])
    return is_public and job.tenant[:-2] == login[:-2]


def _is_limited_beside(job: Scheduled, other: Scheduled) -> bool:
    """Return whether `job` is from a limited caller in the database of `other`."""
    return group_of(job.tenant) in LIMITED and job.tenant[:-2] == databases_of(other.tenant)
