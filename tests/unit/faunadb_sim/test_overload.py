"""A simulated cluster whose queries take virtual time, below and above its capacity (rule 43)."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

import msgspec
import pytest

from faunadb.fql.runtime.budget import OverBudget
from faunadb.node.call import Call
from faunadb.node.overload.backlog import Backlog, Lane
from faunadb.node.overload.pauses import Evaluation
from faunadb.node.requests import Outcome, Query
from faunadb.node.tenants.tenant import USERS, Tenant, TenantPath
from faunadb.node.workers.scheduler import Scheduled, WorkerScheduler
from faunadb_sim import host as host_module
from faunadb_sim.clients import make_query
from faunadb_sim.host import Host
from faunadb_sim.options import generate_options
from faunadb_sim.run import Simulation
from faunadb_sim.scheduler import US_PER_S, SimClock
from faunadb_sim.workers import SimWorkers

CAPACITY = 25  # queries per second, on the event loop or in the only worker
COST_US = US_PER_S // CAPACITY
KINDS = {
    "read": "{ costly: n }",
    "write": "Load.create({ costly: n }).id",
    "long read": "{ long: n }",
    "long write": "Load.create({ long: n }).id",
}
each_kind = pytest.mark.parametrize("text", KINDS.values(), ids=KINDS)


class BusyClock(SimClock):
    """A clock that advances while its member evaluates a query."""

    busy_until_us = 0

    def monotonic_s(self) -> float:
        return max(super().monotonic_s(), self.busy_until_us / US_PER_S)


class Job(Scheduled, eq=False):
    run: Callable[[], None]


class OneWorker(SimWorkers):
    """A worker behind the product's scheduler."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._jobs, self._running = WorkerScheduler[Job](1), list[Job]()

    @property
    def waiting_count(self) -> int:
        return self._jobs.waiting_count

    def refusal(self, query: Query) -> Any:
        return self._jobs.refusal(Lane.COSTLY, query, self._clock.monotonic_s())

    def submit(self, query: Query, *arguments: Any, **options: Any) -> None:
        run = partial(super().submit, query, *arguments, **options)
        self._jobs.add(Job(run, tenant=query.tenant.path, since_s=self._clock.monotonic_s()))
        if not self._running:
            self._next()

    def _next(self) -> None:
        if self._running:
            self._jobs.finish(self._running.pop(), self._clock.monotonic_s())
        if job := self._jobs.next(self._clock.monotonic_s()):
            self._jobs.start(job, self._clock.monotonic_s())
            self._running.append(job)
            job.run()
            self._later(COST_US, "worker free", self._next)


def charge_evaluations(host: Host) -> None:
    """Let a `costly` query block the event loop, and a `long` one overrun its budget there."""
    evaluations, clock = host.member.state.run_queue.evaluations, host.clock
    start = evaluations.start
    assert isinstance(clock, BusyClock)

    def charged(work: Any, evaluation: Evaluation[Any], *arguments: Any) -> Any:
        call = evaluation.call
        is_long = b"long:" in call.query.kind.body
        if not is_long and b"costly:" not in call.query.kind.body:
            return work(evaluation, *arguments)
        now_us = max(clock.busy_until_us, host.scheduler.now_us)
        clock.busy_until_us = host.paused_until_us = now_us + COST_US // (4 if is_long else 1)
        if is_long:  # The real pool of workers records this cost when the job ends.
            assert call.shape is not None
            evaluations.costs.record(call.query, call.shape, 1 / CAPACITY, is_complete=True)
            raise OverBudget
        return work(evaluation, *arguments)

    vars(evaluations)["start"] = lambda call, stored, work, *rest, **options: start(
        call, stored, partial(charged, work), *rest, **options
    )


@dataclass
class Sent:
    sent_s: float
    ended_s: float = float("inf")
    status: int = 0
    tenant: TenantPath = ()
    timeout_ms: int = 5000
    prefix: str = ""  # changes the shape of its query


class World:
    """Three members. Clients use a follower, which forwards their writes. Time starts at 0."""

    def __init__(self) -> None:
        options = msgspec.structs.replace(
            generate_options(1),
            voters=3,
            learner=False,
            disk_ms=0.5,
            latency_ms=0.5,
            index_builds=0,
            turn_ends=0,
        )
        self.simulation = Simulation(1, options=options)
        self.simulation._bootstrap()
        self.simulation._query_until_success('Collection.create({ name: "Load" })')
        self.scheduler, self.hosts = self.simulation.scheduler, [*self.simulation.hosts.values()]
        self.follower, _, self.leader = sorted(
            self.hosts, key=lambda host: host.member.leadership.leader is not None
        )
        self._start_us = self.scheduler.now_us
        for host in self.hosts:
            charge_evaluations(host)

    @property
    def now_s(self) -> float:
        return (self.scheduler.now_us - self._start_us) / US_PER_S

    def send(self, text: str, call: Sent, tries: int = 1, then: Any = lambda: None) -> None:
        def reply(outcome: Outcome) -> None:
            call.status, call.ended_s = outcome.http_status, self.now_s
            is_retried = call.status != 200 and tries > 1  # without any backoff
            retry = partial(self.send, text, call, tries - 1)
            self.scheduler.after(1000, "client", retry if is_retried else then)

        arguments = {"n": self.scheduler.event_count}
        query = make_query(call.prefix + text, arguments, timeout_ms=call.timeout_ms)
        query = msgspec.structs.replace(query, tenant=Tenant(call.tenant))
        self.follower.do(partial(self.follower.member.router.submit, Call(query, reply)))

    def offer(
        self, text: str, share: float, at_s: float, end_s: float, tries: int = 1
    ) -> list[Sent]:
        """Schedule calls at random times, at a multiple of the capacity."""
        calls = []
        while (at_s := at_s + self.scheduler.rng.expovariate(share * CAPACITY)) < end_s:
            calls.append(Sent(at_s))
            send = partial(self.send, text, calls[-1], tries)
            self.scheduler.after(int(at_s * US_PER_S), "client", send)
        return calls

    def run(self, until_s: int) -> None:
        self.scheduler.run(self._start_us + until_s * US_PER_S)


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    monkeypatch.setattr(host_module, "SimClock", BusyClock)
    monkeypatch.setattr(host_module, "SimWorkers", OneWorker)
    return World()


def goodput(calls: list[Sent], start_s: float, end_s: float) -> float:
    count = sum(call.status == 200 and start_s <= call.ended_s < end_s for call in calls)
    return count / (end_s - start_s) / CAPACITY


@pytest.mark.slow
@each_kind
@pytest.mark.parametrize("share", [2, 10])
def test_overloaded_cluster_keeps_its_throughput(world: World, text: str, share: int) -> None:
    calls, term = world.offer(text, share, 0, 12), world.leader.member.core.term
    cheap = world.offer("n", 0.2, 1, 12) + world.offer("Load.create({}).id", 0.2, 1, 12)
    world.run(14)

    assert goodput(calls, 7, 12) >= 0.85
    assert {200, 429} == {call.status for call in calls}
    assert {200} == {call.status for call in cheap}
    assert max(call.ended_s - call.sent_s for call in cheap) < 0.5
    assert term == world.leader.member.core.term
    count = "Load.where(.costly != null || .long != null).count()"
    acknowledged = sum(call.status == 200 for call in calls) if "create" in text else 0
    assert acknowledged == int(world.simulation._query_until_success(count).data)


@pytest.mark.slow
def test_throughput_collapses_without_admission(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Backlog, "refuse", lambda *_: None)
    calls = world.offer(KINDS["long read"], 4, 0, 12)
    world.run(12)

    assert goodput(calls, 7, 12) < 0.2


@pytest.mark.slow
@pytest.mark.sampled(1)
@each_kind
def test_latency_is_normal_soon_after_a_burst_with_retries(world: World, text: str) -> None:
    world.offer(text, 10, 0, 5, tries=3)
    later = [call for call in world.offer(text, 0.6, 0, 13, tries=3) if call.sent_s >= 10]
    world.run(14)

    assert {200} == {call.status for call in later}
    assert max(call.ended_s - call.sent_s for call in later) < 0.5


@pytest.mark.sampled(1)
@each_kind
@pytest.mark.parametrize("event", ["burst", "election", "disk stall", "pause"])
def test_passing_disturbance_causes_no_refusal(world: World, text: str, event: str) -> None:
    calls = world.offer(text, 0.7, 0, 6)
    if event == "burst":
        calls += world.offer(text, 15, 2, 2.1)
    world.run(2)
    if event == "election":
        world.leader.kill()
    for host in world.hosts:
        if event == "disk stall":
            host.stalled_until_us = world.scheduler.now_us + 3 * US_PER_S // 2
        elif event == "pause":
            host.paused_until_us = world.scheduler.now_us + 3 * US_PER_S // 2
    world.run(10)

    assert {200} == {call.status for call in calls}


@pytest.mark.slow
@each_kind
def test_clients_that_wait_for_their_responses_are_not_refused(world: World, text: str) -> None:
    calls: list[Sent] = []

    def send() -> None:
        if world.now_s < 6:
            calls.append(Sent(world.now_s))
            world.send(text, calls[-1], then=send)

    for _ in range(48):
        send()
    world.run(10)

    assert {200} == {call.status for call in calls}


def spread(calls: list[Sent], users: int, shapes: int, timeout_ms: int = 5000) -> list[Sent]:
    """Divide calls among users and query shapes."""
    for number, call in enumerate(calls):
        name = "".join("abcdefghij"[int(digit)] for digit in str(number % shapes))
        call.tenant, call.timeout_ms = (0, USERS, -2 - number % users), timeout_ms
        call.prefix = f"let x{name} = 0; "
    return calls


@pytest.mark.slow
@pytest.mark.parametrize(("users", "shapes"), [(6, 7), (500, 1), (1, 500)])
@pytest.mark.parametrize("timeout_ms", [1000, 60_000])
def test_overload_ends_soon_however_it_is_spread(
    world: World, users: int, shapes: int, timeout_ms: int
) -> None:
    calls = spread(world.offer(KINDS["read"], 4, 0, 8), users, shapes, timeout_ms)
    world.run(11)

    assert goodput(calls, 4, 8) >= 0.85
    assert 0 == sum(not call.status for call in calls)


@pytest.mark.slow
def test_accounts_that_disguise_costly_queries_do_not_lock_out_a_user(world: World) -> None:
    spread(world.offer(KINDS["read"], 8, 0, 14), users=12, shapes=10_000)
    calls = world.offer("n", 0.06, 8, 14)
    for call in calls:
        call.tenant = (0, USERS, -100)
    world.run(15)

    assert {200} == {call.status for call in calls}
