"""Totals on a cluster: concurrent writes, builds and stale members (safety rule 40)."""

from itertools import product

import pytest

from faunadb.model.codec import Replay, Standby, Transaction
from faunadb.model.schema import INDEX_MIN
from faunadb.node.member import TIMEOUT_CHECK_EVERY_TICKS
from faunadb.state_machine import check_replay
from faunadb.store.catalog import definitions, index_backfill
from faunadb.store.keyspace import keys
from faunadb.store.writes.increments import PART_INCREMENTS_MAX
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import SECONDS, run_workers, statuses, value

LONG = "Set.sequence(0, 2000).fold(0, (a, b) => a + b)"  # It needs a worker.
DECLARE = """A.definition.update({ indexes: { byGroup: {
  terms: [{ field: ".group" }], aggregates: [{ kind: "sum", field: ".n" }] } } }).name"""
GROUPS = ".groupBy(.group, { n: Set.sum(.n) }).toArray()"
TOTALS = keys.index_prefix(0, INDEX_MIN + 1)
WRITES = [
    "null",
    "A.byId(id)?.update({ n: 1000 })",
    "A.byId(id)?.update({ group: 'moved' })",
    "A.byId(id)?.delete()",
    "if (!A.byId(id).exists()) A.create({ id: id, group: 'again', n: 7 })",
]


def start(size: int = 1, *, is_declared: bool = True) -> Host:
    leader = Cluster(size).elect()
    leader.data("Collection.create({ name: 'A' }).name")
    if is_declared:
        leader.data(DECLARE)
    return leader


def result(host: Host, text: str) -> object:
    outcomes = host.submit(query(text))
    host.cluster.pump()
    run_workers(host)
    return value(outcomes[0])


def assert_totals_equal_a_scan(host: Host) -> None:
    outcomes = host.submit(query(f"A.all(){GROUPS}"))
    host.cluster.pump()
    run_workers(host)
    assert "aggregates A.byGroup" == getattr(outcomes[0], "plan", None)
    assert result(host, f"A.all().map(doc => doc){GROUPS}") == value(outcomes[0])


@pytest.mark.parametrize("groups", [3, 2 * PART_INCREMENTS_MAX + 1])
def test_long_writes_to_one_total_do_not_conflict(groups: int) -> None:
    """Each has a single attempt, and both are evaluated before either is proposed."""
    leader = start()
    text = f"{LONG}; Set.sequence(0, {groups}).forEach(n => A.create({{ group: n, n: n }}))"
    outcomes = [leader.submit(query(text, attempts_max=1)) for _ in range(2)]
    leader.cluster.pump()
    deliveries = [leader.workers.evaluate() for _ in outcomes]

    leader.data("A.create({ group: 0, n: 5 }).n")
    for deliver in deliveries:
        deliver()
    outcomes.append(leader.submit(query("A.create({ group: 1, n: 5 }).n")))
    leader.cluster.pump()

    assert [200] * 3 == statuses([outcome for (outcome,) in outcomes])
    assert 2 * groups + 2 == result(leader, "A.all().count()")
    assert_totals_equal_a_scan(leader)
    assert 0 == leader.state.mismatches.total


@pytest.mark.parametrize(("group", "is_conflict"), [("read", True), ("other", False)])
def test_long_write_that_read_a_total_conflicts_with_a_change_to_it(
    group: str, *, is_conflict: bool
) -> None:
    leader = start()
    text = f"{LONG}; A.create({{ group: 'result', n: A.byGroup('read').count() }}).n"
    outcomes = leader.submit(query(text))
    deliver = leader.workers.evaluate()

    leader.data(f"A.create({{ group: '{group}' }}).id")
    deliver()
    leader.cluster.pump()

    assert is_conflict == (not outcomes)
    run_workers(leader)
    assert int(is_conflict) == value(outcomes[0])


@pytest.mark.slow
def test_writes_during_a_step_of_a_build_are_counted_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Every pair of writes changes a document before its step, during it, or after it."""
    pairs = list(product(WRITES, WRITES))
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", 0)
    monkeypatch.setattr(index_backfill, "STEP_VISITED_MAX", len(pairs))
    leader = start(is_declared=False)
    leader.data("A.definition.update({ indexes: { byGroup: { terms: [{ field: 'group' }] } } })")
    for number in range(3 * len(pairs)):
        leader.data(f"A.create({{ id: {number}, group: {number % 2}, n: {number} }}).id")
    leader.workers.holds_builds = True
    leader.data(DECLARE)
    leader.cluster.tick(2 * TIMEOUT_CHECK_EVERY_TICKS)
    leader.workers.evaluate()()
    leader.cluster.tick(1)

    deliver = leader.workers.evaluate()
    for number, writes in enumerate(3 * pairs):
        for write in writes:
            leader.data(f"let id = {number}\n{write}\nnull")
    deliver()
    leader.workers.holds_builds = False
    leader.cluster.tick(SECONDS)

    assert_totals_equal_a_scan(leader)


def test_member_with_another_total_reports_a_mismatch() -> None:
    leader = start(3)
    for _ in range(2):
        leader.data("A.create({ group: 1, n: 1 }).n")
    leader.cluster.tick(SECONDS)
    with leader.kv.write() as writer:
        writer.delete_many([next(writer.scan(TOTALS, keys.successor(TOTALS)))[0]])

    leader.data("A.create({ group: 1, n: 1 }).n")
    leader.cluster.tick(SECONDS)

    for follower in leader.cluster.others(leader):
        (mismatch,) = follower.state.mismatches.latest
        assert [f"aggregates {INDEX_MIN + 1}"] == [each.name for each in mismatch.documents]


def test_new_leader_continues_the_totals() -> None:
    old = start(3)
    old.data("A.create({ group: 1, n: 1 }).n")
    old.cluster.isolate(old)
    old.submit(query("A.create({ group: 1, n: 100 }).n"))  # Its entry is lost, and it is resent.

    new = old.cluster.elect(after=old)
    old.cluster.heal()
    new.data("A.create({ group: 1, n: 2 }).n")
    new.cluster.tick(SECONDS)

    assert_totals_equal_a_scan(new)


@pytest.mark.parametrize("terms", [[], [1], [1, 2, 3, 4, 5]])
def test_standby_accepts_a_transaction_that_replaces_a_total(terms: list[int]) -> None:
    key = keys.entry_prefix(keys.terms_prefix(0, INDEX_MIN, terms), b"", 0) + keys.suffix(2)
    transaction = Transaction(2, 2, ((key, b"\0"),), replaces=((0, 1),))

    check_replay(Replay(Standby("a", 1, 2, 2), 2, (transaction,)), Standby("a", 1, 1, 1))
