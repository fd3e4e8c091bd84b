"""The standard load: `faunadb workload` against member processes with their default settings."""

import signal
import sys
from typing import Any

import pytest

from support.effort import by_effort
from support.process import lost_update
from support.process.cluster import Cluster, cluster
from support.process.workload import workload

pytestmark = pytest.mark.process


def assert_flawless(members: Cluster, report: Any) -> None:
    assert [] == [each.last_line() for each in members.members if each not in members.alive]
    assert {0} == {each.metric("faunadb_internal_errors_total") for each in members.members}
    assert {0} == {each.metric("faunadb_evaluation_stalls_total") for each in members.members}
    assert {} == report["error_examples"]
    assert report["passed"]
    assert report["total"]["succeeded"] > 10 * report["total"]["aborted"]
    assert len(members.members) == len(report["endpoints"])


@pytest.mark.gate
def test_mix_stops_no_member_and_breaks_no_invariant() -> None:
    duration = f"--duration={by_effort(20, 60)}s"
    with cluster(3) as members, workload(members, duration, "--clients=4") as running:
        assert_flawless(members, running.report())


@pytest.mark.extended
@pytest.mark.parametrize("name", ["orders", "teams", "queue"])
def test_workload_with_one_client(name: str) -> None:
    """The requests of a batch share resources, so a leak is fastest with batches of one."""
    with cluster(3) as members, workload(members, name, "--duration=1m", "--clients=1") as running:
        assert_flawless(members, running.report())


@pytest.mark.extended
def test_mix_fails_if_the_members_lose_updates() -> None:
    programs = dict.fromkeys((1, 2, 3), (sys.executable, "-P", lost_update.__file__))
    with cluster(3, programs=programs) as members, workload(members, "--duration=30s") as running:
        report = running.report()

    assert not report["passed"]
    assert ["queue.acknowledgedWrites"] == [
        name for name, check in report["checks"].items() if check["violations"]
    ]


@pytest.mark.extended
def test_no_transaction_fails_over_tls_while_leaders_crash_and_restart() -> None:
    options = "--duration=1h", "--interval=1s", "--scale=2"
    with cluster(3, https=True) as members, workload(members, *options, https=True) as running:
        for stop in (signal.SIGKILL, signal.SIGTERM, signal.SIGKILL):
            running.await_intervals(5)
            leader = members.leader()
            leader.signal(stop)
            leader.exit_code()
            leader.start()
            members.wait_for_catch_up()
        running.process.terminate()
        report = running.report()

        assert_flawless(members, report)
        assert report["retries"]
