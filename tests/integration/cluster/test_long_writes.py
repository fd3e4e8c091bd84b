"""A long write that competes with a stream of short ones, on real members."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.fql.workers import ZERO_IN_WORKER
from support.process.cluster import Cluster, MemberProcess, wait_until
from support.process.workers import using_workers

pytestmark = pytest.mark.process
DOCUMENTS = 1500
PAUSE_S = 0.01  # between two short writes of one client, so that a long write always meets one
TIMEOUT_S = 120.0
SHORT_WRITES = {
    "update": "Job.byId('7')!.update({ n: Job.byId('7')!.n + 1 })",
    "insert": "Job.create({ n: 1 })",
}


def keep_writing(
    member: MemberProcess, text: str, stop: threading.Event, latencies_s: list[float]
) -> None:
    while not stop.wait(PAUSE_S):
        started_s = time.monotonic()
        assert 200 == member.query(text, TIMEOUT_S).status
        latencies_s.append(time.monotonic() - started_s)


def summary(latencies_s: list[float]) -> str:
    ms = sorted(round(each * 1000) for each in latencies_s)
    return f"{len(ms)}, median {ms[len(ms) // 2]} ms, p90 {ms[len(ms) * 9 // 10]}, max {ms[-1]}"


@pytest.mark.parametrize(
    ("kinds", "rounds"),
    [
        (("update", "insert"), 2),
        pytest.param(("update", "update"), 20, marks=pytest.mark.extended),
        pytest.param(("insert", "insert"), 20, marks=pytest.mark.extended),
    ],
    ids=["both", "updates", "inserts"],
)
def test_update_of_a_whole_collection_commits_while_short_writes_change_it(
    shared_cluster: Cluster, kinds: tuple[str, str], rounds: int
) -> None:
    """Run with `-s` to see the latency of the short writes, with and without the long ones."""
    leader, (follower, _) = shared_cluster.leader(), shared_cluster.followers()
    for text in (
        "Collection.byName('Job')?.delete()",
        "Collection.create({ name: 'Job' })",
        f"Set.sequence(0, {DOCUMENTS}).forEach(id => Job.create({{ id: id, n: 0 }}))",
    ):
        assert 200 == leader.query(text, TIMEOUT_S).status
    stop, short_s, long_s, statuses = threading.Event(), list[float](), [], []
    reservations_before = leader.metric("faunadb_reservations_total")
    with using_workers(leader, jobs_min=rounds), ThreadPoolExecutor() as pool:
        clients = [
            pool.submit(keep_writing, member, SHORT_WRITES[kind], stop, short_s)
            for member, kind in zip((leader, follower), kinds, strict=True)
        ]
        try:
            wait_until(lambda: len(short_s) >= 2 * rounds, "the short writes have begun")
            control_count = len(short_s)
            for number in range(rounds):
                started_s = time.monotonic()
                text = (
                    f"{ZERO_IN_WORKER}; Job.all().forEach(job => job.update({{ seen: {number} }}))"
                )
                statuses.append(follower.query(text, TIMEOUT_S).status)
                long_s.append(time.monotonic() - started_s)
        finally:
            stop.set()
    for client in clients:
        client.result()
    print("\nshort writes alone:", summary(short_s[:control_count]))
    print("short writes:", summary(short_s[control_count:]), "\nlong writes:", summary(long_s))

    assert [200] * rounds == statuses
    assert leader.metric("faunadb_reservations_total") > reservations_before
    assert len(short_s) == leader.query("Job.all().fold(0, (sum, j) => sum + j.n)", TIMEOUT_S).data
