"""Tests of the health checks in virtual time."""

import contextlib
from collections.abc import Callable

import httpx
import pytest

from fauna_client.connections.health import CHECK_TIMEOUT_S, HealthMonitor
from fauna_client.endpoints import EndpointDirectory
from fauna_client.retry import OVERDUE_S, Call, execute_query
from fauna_client.steps import NoResponse, NotSent, Outcome, Responded, Send, Wait

QUERY = Send("http://a", "POST", "/query/1", 1.0, 60.0, 60.0, overdue_s=OVERDUE_S)


class Simulation:
    """Fifty attempts at one endpoint, whose health requests have an outcome for each time."""

    def __init__(
        self,
        duration_s: float,
        ping: Callable[[float], Outcome],
        hosts: str = "ab",
        stall_s: float = 0.0,
    ) -> None:
        self.now = 0.0
        self.pings: list[Send] = []
        self.abandoned_at: list[float] = []
        self.directory = EndpointDirectory(f"http://{host}" for host in hosts)
        self.monitor = HealthMonitor(self.directory, lambda: self.now)
        steps, outcome = self.monitor.run(), None
        with contextlib.ExitStack() as attempts:
            for _ in range(50):
                attempts.enter_context(self.monitor.watch(QUERY, 0.0, self.abandon))
            while self.now < duration_s and not self.abandoned_at:
                step, outcome = steps.send(outcome), None
                if isinstance(step, Wait):
                    self.now += step.seconds
                else:
                    self.pings.append(step)
                    outcome = ping(self.now)
                    self.now += stall_s
                    self.now += step.read_timeout_s if isinstance(outcome, NoResponse) else 0.0

    def abandon(self) -> None:
        self.abandoned_at.append(self.now)


@pytest.mark.parametrize("status", [200, 404, 429])
@pytest.mark.parametrize("duration_s", [0.9, 59.9])
def test_slow_attempts_share_one_check_each_second(duration_s: float, status: int) -> None:
    simulation = Simulation(duration_s, lambda _: Responded(status, b""))

    assert [] == simulation.abandoned_at
    assert int(duration_s) == len(simulation.pings)


@pytest.mark.parametrize("failure", [NoResponse("frozen"), NotSent("away"), Responded(503, b"")])
@pytest.mark.parametrize("fails_at", [1.0, 30.0])
def test_failed_check_abandons_every_attempt(failure: Outcome, fails_at: float) -> None:
    simulation = Simulation(60, lambda now: failure if now >= fails_at else Responded(200, b""))

    assert [fails_at + CHECK_TIMEOUT_S] * 50 == simulation.abandoned_at
    assert "http://a" == simulation.directory.order()[-1]


def test_attempt_that_was_queued_for_a_failed_member_is_not_sent() -> None:
    simulation = Simulation(60, lambda _: NoResponse("frozen"))

    with pytest.raises(httpx.ConnectError), simulation.monitor.watch(QUERY, 0, simulation.abandon):
        pass


def test_attempts_outlast_a_leader_election() -> None:
    simulation = Simulation(60, lambda now: Responded(503 if 5 <= now < 6.5 else 200, b""))

    assert [] == simulation.abandoned_at


@pytest.mark.parametrize(("hosts", "scope"), [("a", "node"), ("ab", "write")])
def test_leader_is_required_only_if_there_is_another_endpoint(hosts: str, scope: str) -> None:
    simulation = Simulation(1.5, lambda _: Responded(200, b""), hosts)

    assert [f"/ping?scope={scope}"] == [ping.path for ping in simulation.pings]


@pytest.mark.parametrize("missed", [1, 2])
def test_stalled_client_repeats_the_check(missed: int) -> None:
    outcomes = iter([NoResponse("timeout")] * missed)
    simulation = Simulation(60, lambda _: next(outcomes, Responded(200, b"")), stall_s=1.0)

    assert [] == simulation.abandoned_at


def test_stalled_client_still_detects_a_failed_member() -> None:
    simulation = Simulation(60, lambda _: NoResponse("frozen"), stall_s=1.0)

    assert [2.0, 4.0, 8.0] == [ping.read_timeout_s for ping in simulation.pings]
    assert 50 == len(simulation.abandoned_at)


@pytest.mark.parametrize(("noticed_at", "connect_s"), [(1.0, 1.0), (2.0, 5.0)])
def test_stalled_client_gets_more_time_to_connect(noticed_at: float, connect_s: float) -> None:
    now, directory = 0.0, EndpointDirectory(["http://a", "http://b", "http://c"])
    steps = execute_query(Call("/", b"", {}, 10.0, 5.0), directory, lambda: now, lambda: 0.0)
    next(steps)
    now = noticed_at

    assert connect_s == steps.send(NotSent("ConnectTimeout")).connect_s
