"""The scheduling of index builds on the leader.

A tenant chooses the cost of a build step, through its computed fields, its migrations and the size
of its documents. Every step is therefore a long write: a worker evaluates it, and `Leader`
validates and proposes it. Each database has one step in flight, and the tenants share `BUILDS_MAX`.
While the leader is busy, a build pauses between its steps as the `Pacer` decides. It waits
before it would take the last space for the writes of clients.

A build fails if a step exceeds a limit, or repeatedly kills its worker or runs out of time. The
next step then only records the reason. A step that cannot get a worker or disk space is repeated.
A repeated step is short, so that a build also advances if several parts rarely commit in a row.

The checks of older indexes (`store/catalog/index_check.py`) run in the same way, `CHECKS_MAX` at a
time. A check gives way to a build of its database, and one that would fail is postponed instead.
Without spare space it makes no step, because even a comparison keeps history on the volume.

Invariants: no I/O. Only the queue of builds is replicated, so a new leader resumes every build.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial

import msgspec

from faunadb.errors import InvalidRequest, QuotaExceeded
from faunadb.model.codec import QueryResponse
from faunadb.node.call import Call
from faunadb.node.leader.reservations import Attempt
from faunadb.node.leader.tip import EMPTY_RESPONSE, LeaderTip
from faunadb.node.overload.pacer import Pacer, pause_for_share_s
from faunadb.node.requests import Evaluated, IndexBuild, NotLeader, Outcome, Query
from faunadb.node.tenants.shares import Shares
from faunadb.node.tenants.tenant import Tenant
from faunadb.node.workers.jobs import BUILD_CONTINUES, BUILD_FAILED, JobTooSlow, WorkerDied
from faunadb.ports import Clock
from faunadb.store.catalog.build_parts import next_part
from faunadb.store.catalog.index_builds import BuildStep, PendingBuild

BUILDS_MAX = 8
CHECKS_MAX = 2
CHECKS_TRIED_MAX = 32  # in one tick
CHECK_PAUSE_S = 600  # after the steps of a check have failed
STEP_TIMEOUT_S = 30
ATTEMPTS_MAX = 3  # for one step. A worker can also be killed for reasons of its own.
RETRY_PAUSE_S = 0.2
SPACE_PAUSE_S = 1.0


@dataclass(slots=True)
class BuildCounts:
    """The totals of one process, for its metrics."""

    steps: int = 0
    failures: int = 0


@dataclass(slots=True)
class _Build:
    step: BuildStep
    tenant: Tenant
    due_s: float | None = 0.0  # None while the step is in flight
    attempt: int = 1  # of the current step
    failed_attempts: int = 0  # those for which the step itself is at fault
    lacks_space: bool = False
    gives_way: bool = False  # a check that ends with its current step, and resumes later


class IndexBuilder:
    """The running builds of one term.

    `pending` returns the next slice of the queue. `wake` is called when a step may have become due.
    """

    def __init__(
        self,
        clock: Clock,
        pacer: Pacer,
        counts: BuildCounts,
        pending: Callable[[], Iterable[PendingBuild]],
        wake: Callable[[], None],
    ) -> None:
        self._clock = clock
        self._pacer = pacer
        self._counts = counts
        self._pending = pending
        self._wake = wake
        self._builds: dict[int, _Build] = {}  # by database
        self._shares = Shares(BUILDS_MAX)
        self._postponed: dict[BuildStep, float] = {}  # the checks, until a monotonic time

    def start_builds(self, checks: list[PendingBuild]) -> None:
        """Start the next pending builds whose tenants have a share left, and then some `checks`.

        It removes the checks that it has started from that list.
        """
        for pending in self._pending():
            if (running := self._builds.get(pending.step.database)) is not None:
                running.gives_way |= running.step.is_check and not pending.step.is_check
            elif not pending.step.is_check or self._has_place_for_check():
                self._start(pending)
        for pending in checks[:CHECKS_TRIED_MAX]:
            if self._has_place_for_check() and self._start(pending):
                checks.remove(pending)

    def _has_place_for_check(self) -> bool:
        return sum(build.step.is_check for build in self._builds.values()) < CHECKS_MAX

    def _start(self, pending: PendingBuild) -> bool:
        path, step = pending
        tenant = Tenant((*path, -1))
        is_due = self._postponed.get(step, 0) <= self._clock.monotonic_s()
        if step.database in self._builds or not (is_due and self._shares.allows(tenant.path, 1)):
            return False
        self._shares.take(tenant.path, 1)
        self._builds[step.database] = _Build(step, tenant)
        return True

    def due_steps(self, *, has_spare_space: bool) -> list[Call]:
        """Return the steps that the caller must now pass to `Leader.write`."""
        now_s = self._clock.monotonic_s()
        writes = []
        for build in list(self._builds.values()):
            if build.due_s is None or now_s < build.due_s:
                continue
            if build.step.is_check and not has_spare_space:
                self._end(build)  # The queue or the next survey has it again.
            else:
                build.due_s = None
                build.lacks_space = not has_spare_space
                query = Query(
                    IndexBuild(msgspec.structs.replace(build.step, lacks_space=build.lacks_space)),
                    timeout_ms=STEP_TIMEOUT_S * 1000,
                    attempt=build.attempt,
                    attempts_max=1,
                    tenant=build.tenant,
                )
                done = partial(self._done, build, now_s)
                writes.append(Call(query, deadline_s=now_s + STEP_TIMEOUT_S, on_done=done))
        return writes

    def _done(
        self, build: _Build, began_s: float, _step: Call, outcome: Outcome | NotLeader
    ) -> None:
        if not isinstance(outcome, QueryResponse) or outcome.http_status != 200:
            self._retry(build, outcome)
            return
        self._counts.steps += 1
        self._counts.failures += outcome.data == BUILD_FAILED
        if outcome.data == BUILD_CONTINUES and not build.gives_way:
            now_s = self._clock.monotonic_s()
            pause_s = pause_for_share_s(now_s - began_s, self._pacer.write_share)
            build.due_s = now_s + (SPACE_PAUSE_S if build.lacks_space else pause_s)
            build.attempt = 1
            build.failed_attempts = 0
            self._wake()
        else:
            self._end(build)

    def _end(self, build: _Build) -> None:
        del self._builds[build.step.database]
        self._shares.release(build.tenant.path, 1)

    def _retry(self, build: _Build, outcome: Outcome | NotLeader) -> None:
        """Repeat a step that was not applied, or replace it with one that records the failure."""
        build.due_s = self._clock.monotonic_s() + RETRY_PAUSE_S
        build.attempt += 1
        reason = _failure_reason(outcome)
        if not reason or build.step.failure:
            return
        build.failed_attempts += 1
        if not isinstance(outcome, InvalidRequest) and build.failed_attempts < ATTEMPTS_MAX:
            return
        if build.step.is_check:
            self._postponed[build.step] = self._clock.monotonic_s() + CHECK_PAUSE_S
            self._end(build)
        else:
            build.step = BuildStep(build.step.database, build.step.index, reason)


@dataclass(frozen=True, slots=True)
class StepParts:
    """Commits the parts of a step in turn. They count against `backlog` until then.

    A part waits until the previous one is stored, so that no query has to wait for several of them.
    One that has waited for disk space is validated again. Repeating its step would take more space.
    """

    tip: LeaderTip
    clock: Clock
    backlog: Shares

    def split(
        self, write: Call, step: Evaluated, validate: Callable[[Attempt, Evaluated], None]
    ) -> tuple[Call, Evaluated]:
        """Return the first part of a step, and a write that then passes the rest to `validate`.

        The leader evaluates that write again if it has to wait for a reservation, so it is a retry.
        """
        query = msgspec.structs.replace(write.query, attempt=2)
        response = step.response
        later_parts = step.effects.later_parts
        effects = msgspec.structs.replace(step.effects, later_parts=())
        part = Evaluated(EMPTY_RESPONSE if later_parts else response, effects)
        share = query.tenant.path, effects.stored_bytes + sum(map(len, later_parts))

        def validate_rest() -> None:
            self.backlog.release(*share)
            now_s = self.clock.monotonic_s()
            rest = Call(query, deadline_s=now_s + STEP_TIMEOUT_S, on_done=write.on_done)
            rest, following = self.split(
                rest, Evaluated(response, next_part(later_parts)), validate
            )
            validate(Attempt(rest, 1, now_s), following)

        def done(_part: Call, outcome: Outcome | NotLeader) -> None:
            if isinstance(outcome, QueryResponse) and outcome.data == EMPTY_RESPONSE.data:
                self.tip.when_stored(validate_rest)
            else:  # The part is the last one or has failed, or this is the outcome of the retry.
                self.backlog.release(*share)
                write.done(outcome)

        self.backlog.take(*share)
        return Call(query, deadline_s=write.deadline_s, on_done=done, part=part), part


def _failure_reason(outcome: Outcome | NotLeader) -> str:
    """Return the reason to show to the tenant, or "" if the step itself is not at fault."""
    advice = "Simplify the indexed fields, or make the largest documents smaller."
    match outcome:
        case QuotaExceeded():
            return "The index does not fit in the storage quota. Delete data or raise the quota."
        case InvalidRequest():
            return f"A step of the build exceeded the memory or size limit of a query. {advice}"
        case WorkerDied():
            return f"A step of the build ended its worker process {ATTEMPTS_MAX} times. {advice}"
        case JobTooSlow():
            return f"A step of the build exceeded {STEP_TIMEOUT_S} s. {advice}"
        case QueryResponse():
            return "The build failed because of an internal error. See the leader's log."
    return ""
