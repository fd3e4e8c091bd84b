"""Tests of consistency anomalies and of queries that could block a member."""

import json

import pytest

from faunadb.model.codec import QueryResponse
from faunadb.node.requests import FeedRequest, Outcome, Query
from faunadb.store.history.mvcc_gc import QUERY_US_MAX
from faunadb.store.horizon import HISTORY_MIN_US
from support.node.cluster import Cluster, Host, query
from support.node.helpers import run_workers

LONG = "Set.sequence(0, 20000).fold(0, (a, b) => a + b)"  # long enough to need a worker


def data(outcome: Outcome) -> object:
    assert isinstance(outcome, QueryResponse), outcome
    assert 200 == outcome.http_status, outcome.summary
    return json.loads(outcome.data)


@pytest.fixture
def one() -> Host:
    return Cluster(1).elect()


def test_write_reported_as_not_done_is_not_applied_by_retry() -> None:
    """The first attempt's response must not be returned if a retry can get a different result."""
    cluster = Cluster(3)
    leader = cluster.elect()
    follower = cluster.others(leader)[0]
    leader.data("Collection.create({ name: 'A' })")
    leader.data("A.create({ id: 1, left: 0 })")
    cluster.tick(5)
    buy = "if (A.byId(1)!.left > 0) { A.byId(1)!.update({ left: 0 })\n'sold' } else 'sold out'"
    outcomes = follower.submit(query(f"{LONG}\n{buy}"))
    cluster.pump()
    first = leader.workers.evaluate()
    cluster.cut_links.add(frozenset((follower.id, leader.id)))
    follower.member.disconnected(leader.id)
    leader.member.disconnected(follower.id)
    cluster.heal()
    cluster.tick(2)

    first()
    cluster.pump()
    leader.data("A.byId(1)!.update({ left: 1 })")
    run_workers(leader)
    cluster.tick(5)

    left = leader.data("A.byId(1)!.left")
    assert ["sold" if left == 0 else "sold out"] == [data(outcome) for outcome in outcomes]


def test_write_survives_a_broken_connection_that_only_the_leader_has_noticed() -> None:
    cluster = Cluster(3)
    leader = cluster.elect()
    follower = cluster.others(leader)[0]
    leader.data("Collection.create({ name: 'A' })")
    cluster.tick(5)
    outcomes = follower.submit(query(f"{LONG}\nA.create({{}})\nA.all().count()"))
    cluster.pump()

    leader.member.disconnected(follower.id)
    cluster.tick(20)
    run_workers(leader)

    assert [1] == [data(outcome) for outcome in outcomes]


def test_only_one_write_is_first_in_index_ordered_by_transaction_time(one: Host) -> None:
    """The position of an entry that contains the transaction time is known only at commit."""
    one.data(
        "Collection.create({ name: 'Q', indexes: { inOrder: { values: [{ field: 'at' }] } } })"
    )
    take = "Q.create({{ who: '{}', at: TransactionTime() }})\nQ.inOrder().first()!.who"
    slow = one.submit(query(f"{LONG}\n{take.format('slow')}"))
    one.cluster.pump()
    deliver_result = one.workers.evaluate()
    one.cluster.tick(1)

    assert "fast" == data(one.execute(take.format("fast")))
    deliver_result()
    one.cluster.pump()
    run_workers(one)

    assert ["fast"] == [data(outcome) for outcome in slow]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("field", "found_later"), [("ts", ["slow"]), ("committed", ["slow"]), ("began", [])]
)
def test_polling_by_commit_time_finds_a_write_that_was_overtaken(
    one: Host, field: str, found_later: list[str]
) -> None:
    """A poll by a stored `Time.now()` misses the same write, which shows that it was overtaken."""
    index = f"{{ values: [{{ field: '{field}' }}] }}"
    one.data(f"Collection.create({{ name: 'Q', indexes: {{ inOrder: {index} }} }})")
    create = "Q.create({{ who: '{}', committed: TransactionTime(), began: Time.now() }}).who"
    slow = one.submit(query(f"{LONG}\n{create.format('slow')}"))
    one.cluster.pump()
    deliver_result = one.workers.evaluate()
    one.cluster.tick(1)
    one.data(create.format("fast"))
    ((who, seen_us),) = one.data(f"Q.inOrder().map(q => [q.who, q.{field}.toMicros()]).toArray()")
    assert "fast" == who

    deliver_result()
    one.cluster.pump()

    assert ["slow"] == [data(outcome) for outcome in slow]
    later = f"Q.inOrder({{ from: Time.epoch({seen_us + 1}, 'microseconds') }})"
    assert found_later == one.data(f"{later}.map(.who).toArray()")


def test_index_on_field_computed_from_transaction_time(one: Host) -> None:
    """The entry matches the value that later readers compute, and follows updates."""
    one.data("""Collection.create({
      name: "B",
      computed_fields: { day: { body: "(doc) => doc.at.dayOfYear" } },
      indexes: { byDay: { terms: [{ field: "day" }] } },
      constraints: [{ unique: ["who", "day"] }]
    })""")
    one.data("B.create({ id: 1, who: 'x', at: TransactionTime() }).id")
    day = one.data("B.byId(1)!.day")

    again = one.execute("B.create({ id: 2, who: 'x', at: TransactionTime() })")
    assert isinstance(again, QueryResponse)
    assert b"constraint_failure" in again.data
    for change in ("{ more: 1 }", "{ more: null }"):
        assert ["1"] == one.data(f"B.byDay({day}).toArray().map(.id.toString())")
        one.data(f"B.byId(1)!.update({change}).id")
    one.data("B.byId(1)!.update({ at: Time('2020-01-02T00:00:00Z') }).id")
    assert [] == one.data(f"B.byDay({day}).toArray().map(.id)")
    assert ["1"] == one.data("B.byDay(2).toArray().map(.id.toString())")


def test_history_is_retained_for_running_query(one: Host) -> None:
    """A query can wait and run for ten minutes. No version that it may read is removed
    meanwhile.
    """
    cluster = one.cluster
    one.data("Collection.create({ name: 'A', history_days: 0 })")
    one.data("A.create({ id: 1, n: 1 }).id")
    cluster.tick(200)
    then = one.data("Time.now().toString()")
    cluster.tick(100)
    one.data("A.byId(1)!.delete()")
    cluster.now_s += HISTORY_MIN_US / 1e6 - 5
    text = f"{LONG}\nat (Time('{then}')) {{ A.all().toArray().map(.n) }}"
    past = one.submit(query(text, timeout_ms=QUERY_US_MAX // 1000))
    cluster.pump()
    cluster.now_s += QUERY_US_MAX / 1e6 - 10
    cluster.tick(500)

    one.workers.evaluate()()
    cluster.pump()

    assert [[1]] == [data(outcome) for outcome in past]


def test_failed_index_does_not_block_writes(one: Host) -> None:

    def execute(text: str) -> object:
        outcomes = one.submit(query(text))
        one.cluster.pump()
        run_workers(one)
        return data(outcomes[0])

    execute("Collection.create({ name: 'A' }).name")
    execute("A.create({ id: 1, tags: Set.sequence(0, 10001).toArray() }).id")
    execute("Set.sequence(0, 140).forEach(i => A.create({ n: i }))")
    index = "{ byTag: { terms: [{ field: 'tags', mva: true }] } }"
    execute(f"Collection.byName('A')!.update({{ indexes: {index} }}).name")
    for _ in range(10):
        one.cluster.tick(100)
    assert "failed" == execute("Collection.byName('A')!.indexes.byTag.status")

    execute("A.byId(1)!.update({ n: 1 }).id")
    execute("A.byId(1)!.delete()")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("words", ["d.text.splitRegex(' +')", "d.text.split(' ').map(w => w + '')"])
def test_expensive_indexed_field_is_computed_only_in_workers(one: Host, words: str) -> None:
    """A regex cannot be interrupted, and a long text takes too many steps for the event loop."""

    def in_worker(request: Query) -> object:
        outcomes = one.submit(request)
        one.cluster.pump()
        assert one.workers.jobs
        run_workers(one)
        return data(outcomes[0])

    text = "a " * 3000
    one.data(
        f"""Collection.create({{ name: "C", computed_fields: {{
          words: {{ body: "d => {words}.distinct()" }} }} }}).name"""
    )
    one.data(f"C.create({{ id: 1, text: '{text}' }}).id")
    index = "{ byWord: { terms: [{ field: 'words', mva: true }] } }"
    before = one.data("Time.now().toString()")
    in_worker(query(f"C.definition.update({{ indexes: {index} }}).name"))
    assert 1 == in_worker(query(f"at (Time('{before}')) {{ C.byWord('a').count() }}"))
    source = one.data("C.byWord('b').map(.id).eventSource()")
    in_worker(query(f"C(1)!.update({{ text: '{text}b' }}).id"))
    assert 1 == one.data("C.byWord('b').count()")
    assert "'add'" in str(in_worker(Query(FeedRequest(str(source), 16))))
    in_worker(query("C(1)!.delete()"))
    assert 0 == one.data("C.byWord('a').count()")


@pytest.mark.parametrize("call", ["casefold()", "casefold('NFC')"])
def test_long_run_of_combining_marks_is_normalized_in_worker(one: Host, call: str) -> None:
    """Reordering the marks takes quadratic time."""
    marks = "\u0300\u0316" * 1000
    outcomes = one.submit(query(f"'{marks}'.{call}.length"))
    one.cluster.pump()
    assert one.workers.jobs
    run_workers(one)
    assert data(outcomes[0])
