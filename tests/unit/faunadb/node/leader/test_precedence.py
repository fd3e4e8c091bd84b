"""Long writes of clients while indexes are built and checked (safety rule 13).

The model is a database without background work: a write that no other write touches succeeds at
its first counted attempt.
"""

import random
from collections import deque

import pytest

from faunadb.errors import Contended
from faunadb.node.leader import index_watch, leadership, precedence
from faunadb.node.member import TICK_S
from faunadb.store.catalog import index_backfill, index_check, writer
from support.effort import seeds
from support.fql.engine_store import caller_of
from support.node import Cluster
from support.node.cluster import query
from support.node.helpers import statuses

LONG = "Set.sequence(0, 2000).fold(0, (a, b) => a + b)"  # It needs a worker.
INDEXES = "indexes: { byA: { terms: [{ field: '.a' }] }, byB: { terms: [{ field: '.b' }] } }"
ROLE = """Role.create({ name: "editor",
  privileges: { resource: "Note", actions: { read: true, write: true } } }).name"""


@pytest.fixture
def leader(monkeypatch):
    """A leader whose workers wait for the test, with two small and two large older indexes."""
    for module in (index_check, index_backfill):
        monkeypatch.setattr(module, "STEP_VISITED_MAX", 50)
    monkeypatch.setattr(index_watch, "SURVEY_PAUSE_S_MIN", 0.05)
    leader = Cluster().elect()
    with monkeypatch.context() as patch:
        for module in (writer, leadership):
            patch.setattr(module, "CHECKS_FEATURE_LEVEL", 99)
        for name in ("Small", "Large"):
            leader.data(f"Collection.create({{ name: '{name}', {INDEXES} }}).name")
        for _ in range(3):
            leader.data("Set.sequence(0, 45).forEach(n => Large.create({ a: n, b: n }))")
        leader.data("Collection.create({ name: 'Note' }).name")
        leader.data("[0, 1, 2].forEach(id => Note.create({ id: id, count: 0 }))")
        leader.data(ROLE)
    leader.workers.holds_builds = True
    return leader


def increment(leader, note, who="admin"):
    text = f"{LONG}; Note({note})!.update({{ count: Note({note})!.count + 1 }}).count"
    return leader.submit(query(text, attempts_max=1, timeout_ms=60_000, caller=caller_of(who)))


def start_build(leader):
    leader.data("Large.definition.update({ indexes: { byC: { terms: [{ field: '.c' }] } } }).name")


def take_step(leader):
    """Evaluate and deliver the next step of a build or a check. No client's job may be queued."""
    while not leader.workers.jobs:
        leader.cluster.tick()
    leader.workers.evaluate()()
    leader.cluster.pump()


@pytest.mark.parametrize("seed", seeds(1, 8, 60))
def test_no_step_fails_a_write_and_no_load_of_writes_stops_the_steps(leader, seed):
    rng = random.Random(seed)
    who = ("@role/editor", "admin")[seed % 2]
    start_build(leader)
    pending = dict.fromkeys(range(rng.choice([1, 2, 3])))
    counts = dict.fromkeys(range(3), 0)
    results = deque()
    survey = None

    for _ in range(600):
        for note, outcomes in pending.items():
            if outcomes:
                assert [200] == statuses(outcomes)
                counts[note] += 1
            if outcomes != []:
                pending[note] = increment(leader, note, who)
        leader.cluster.tick(2)
        while leader.workers.jobs:
            results.append(leader.workers.evaluate())
        results.rotate(rng.randrange(3))
        if results:
            results.popleft()()
        leader.cluster.pump()
        survey = leader.member.leadership.index_survey
        if not survey.unchecked and sum(counts.values()) > 8:
            break

    assert 0 == survey.unchecked
    assert "complete" == leader.data("Large.definition.indexes.byC.status")
    for note, outcomes in pending.items():
        assert counts[note] + len(outcomes) == leader.data(f"Note({note})!.count")


def test_step_waits_for_a_running_write_and_then_precedes_the_next(leader):
    outcomes = increment(leader, 0)
    leader.cluster.pump()
    deliver = leader.workers.evaluate()
    counts = leader.member.leadership.build_counts

    take_step(leader)
    assert 0 == counts.steps
    deliver()
    leader.cluster.pump()

    assert [200] == statuses(outcomes)
    assert 1 == counts.steps


def test_write_that_outlasts_the_wait_is_repeated_once_and_keeps_its_attempts(leader, monkeypatch):
    monkeypatch.setattr(precedence, "WAIT_S_MAX", 5 * TICK_S)
    outcomes = increment(leader, 0)
    for steps in (1, 1):
        leader.cluster.pump()
        leader.workers.jobs.rotate(len(leader.workers.jobs) > 1)
        deliver = leader.workers.evaluate()
        take_step(leader)
        leader.cluster.tick(20)
        assert steps == leader.member.leadership.build_counts.steps
        deliver()
    leader.cluster.pump()

    assert [200] == statuses(outcomes)


def test_steps_that_displace_the_conflict_window_use_up_no_attempt(leader, monkeypatch):
    monkeypatch.setattr(leadership, "CHECKS_FEATURE_LEVEL", 99)
    start_build(leader)
    leader.member.leadership.leader._tip._overlay.window._bytes_max = 2000
    outcomes = increment(leader, 0)
    for _ in range(2):
        leader.cluster.pump()
        leader.workers.jobs.rotate(len(leader.workers.jobs) > 1)
        deliver = leader.workers.evaluate()
        take_step(leader)
        deliver()
    leader.cluster.pump()

    assert [200] == statuses(outcomes)


def test_conflict_with_another_client_still_uses_up_an_attempt(leader):
    take_step(leader)
    outcomes = increment(leader, 0)
    leader.cluster.pump()
    leader.workers.jobs.rotate(len(leader.workers.jobs) > 1)
    deliver = leader.workers.evaluate()

    leader.data("Note(0)!.update({ count: 7 }).count")
    deliver()
    leader.cluster.pump()

    assert [Contended] == statuses(outcomes)
