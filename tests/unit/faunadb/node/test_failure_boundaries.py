"""Exceptions inside and outside the failure boundaries of a member (safety rule 41)."""

from unittest.mock import Mock, patch

import pytest

from faunadb.errors import Corrupt
from faunadb.node.call import Call
from faunadb.node.member import TIMEOUT_CHECK_EVERY_TICKS
from faunadb.node.requests import Caller
from faunadb.store.history.changes import KeyRange
from faunadb.store.keyspace import keys
from support.node.cluster import Cluster, Host, query
from support.process.broken_functions import Injected

pytestmark = pytest.mark.injects("query", "request", "subscription")
READ_STEPS = [
    "node.state.reads.LocalReads.is_read_only",
    "node.state.applied.AppliedState.read",
    "node.state.reads.check_snapshot_is_kept",
    "node.query.engine.QueryEngine.read",
    "node.state.reads.fill_txn_time",
]


@pytest.mark.parametrize("error", [Injected, OSError, MemoryError])
@pytest.mark.parametrize("step", READ_STEPS)
def test_failed_read_ends_alone(
    one: Host, contained_failures: list[object], step: str, error: type[Exception]
) -> None:
    one.data("1")
    with patch(f"faunadb.{step}", side_effect=error):
        assert 500 == one.execute("A.all()").http_status
    one.cluster.tick(TIMEOUT_CHECK_EVERY_TICKS)

    assert [(repr(error()), "query")] == contained_failures
    assert 0 == one.data("A.all().count()")


def test_failed_read_does_not_affect_its_batch(one: Host) -> None:
    with patch("faunadb.node.state.reads.check_snapshot_is_kept", side_effect=[0, Injected, 0]):
        outcomes = one.submit_all([query("1"), query("2"), query("3")])
        one.cluster.pump()

    assert [200, 500, 200] == [outcome.http_status for (outcome,) in outcomes]


def test_failed_lookup_rejects_the_caller(one: Host) -> None:
    callers, caller = one.member.callers, Caller(path=("child",))
    with patch.object(one.kv, "read", side_effect=Injected):
        assert not callers.accepts(caller, 0)
        assert (None, None) == callers.locate(caller)
        assert 500 == one.execute("1", caller=caller).http_status


def test_failed_reply_does_not_affect_its_batch(one: Host) -> None:
    one.member.router.submit(Call(query("A.create({})"), Mock(side_effect=Injected)))

    assert 2 == one.data("A.create({}); A.all().count()")


def test_failing_queries_never_end_the_member(one: Host) -> None:
    with patch.object(one.engine, "read", side_effect=Injected):
        for _ in range(50):
            assert 500 == one.execute("1").http_status
            one.cluster.tick()


def test_member_that_cannot_read_at_all_exits(three: Cluster) -> None:
    follower = three.others(three.leaders()[-1])[0]
    with patch.object(follower.state, "read", side_effect=Injected):
        assert 500 == follower.execute("1").http_status
        with pytest.raises(Injected):
            three.tick(TIMEOUT_CHECK_EVERY_TICKS)


@pytest.mark.parametrize("step", READ_STEPS)
def test_damage_that_a_read_finds_is_fatal(one: Host, step: str) -> None:
    with patch(f"faunadb.{step}", side_effect=Corrupt("state", "")), pytest.raises(Corrupt):
        one.execute("A.all()")


@pytest.mark.parametrize(
    "step",
    [
        "raft.core.Core.step",
        "node.leader.tip.LeaderTip.append",
        "node.state.applied.AppliedState.apply",
        "state_machine.StateMachine.apply_in_steps",
    ],
)
def test_failure_of_replicated_state_is_fatal(one: Host, step: str) -> None:
    with patch(f"faunadb.{step}", side_effect=Injected), pytest.raises(Injected):
        one.execute("Collection.create({name: 'B'})")


def test_failure_of_the_applied_state_is_fatal_inside_a_read(one: Host) -> None:
    one.data("A.create({})")
    with patch.object(one.state.tenants, "applied", side_effect=Injected), pytest.raises(Injected):
        one.member.callers.tenant_of(Caller(path=("child",)))


@pytest.mark.parametrize(
    ("step", "ended"),
    [("", [1, 0, 0]), ("changes_in", [1, 1, 0]), ("Subscriptions._by_head", [1, 1, 1])],
    ids=["subscriber", "key range", "index"],
)
def test_failed_notification_ends_the_streams_that_may_have_missed_it(
    one: Host, monkeypatch: pytest.MonkeyPatch, step: str, ended: list[int]
) -> None:
    subscribers = [Mock(changes_max=8) for _ in range(3)]
    subscribers[0].on_changes.side_effect = Injected
    with one.state.read() as reader:
        collections = one.state.schema(reader, one.state.notified_ts, 0).collections
    number = next(key for key, each in collections.items() if each.name == "A")
    for subscriber, coll in zip(subscribers, (number, number, number + 1), strict=True):
        prefix = keys.collection_prefix(0, coll)
        one.state.subscriptions.add(KeyRange(prefix, keys.successor(prefix)), subscriber)
    if step:
        monkeypatch.setattr(f"faunadb.node.state.subscriptions.{step}", Mock(side_effect=Injected))
    one.data("A.create({})")
    one.data("A.create({})")

    assert ended == [each.on_state_replaced.call_count for each in subscribers]
    assert (0 if step else 2) == subscribers[1].on_changes.call_count
