"""Histories that no order explains; each was once possible."""

import json

import pytest

from faunadb.model.codec import QueryResponse
from faunadb.node.query.request import Outcome
from faunadb.store.horizon import HISTORY_MIN_US
from faunadb.store.mvcc_gc import QUERY_US_MAX
from support.node.cluster import Cluster, Host, query

LONG = "Set.sequence(0, 20000).fold(0, (a, b) => a + b)"  # a worker evaluates it


def data(outcome: Outcome) -> object:
    assert isinstance(outcome, QueryResponse), outcome
    assert 200 == outcome.http_status, outcome.summary
    return json.loads(outcome.data)


def work(host: Host) -> None:
    """Let the workers of a member do all that waits."""
    while host.workers.jobs:
        host.workers.evaluate()()
        host.cluster.pump()


@pytest.fixture
def one() -> Host:
    return Cluster(1).elect()


def test_what_was_refused_is_not_applied_later() -> None:
    """The answer of a first sending is none when the second may find something else."""
    cluster = Cluster(3)
    leader = cluster.elect()
    follower = cluster.others(leader)[0]
    leader.data("Collection.create({ name: 'A' })")
    leader.data("A.create({ id: 1, left: 0 })")
    cluster.tick(5)
    buy = "if (A.byId(1)!.left > 0) { A.byId(1)!.update({ left: 0 })\n'sold' } else 'sold out'"
    told = follower.submit(query(f"{LONG}\n{buy}"))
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
    work(leader)
    cluster.tick(5)

    left = leader.data("A.byId(1)!.left")
    assert ["sold" if left == 0 else "sold out"] == [data(outcome) for outcome in told]


def test_only_one_is_the_first_in_a_queue(one: Host) -> None:
    """Where an own entry stands that holds its transaction's time is known at the commit only."""
    one.data(
        "Collection.create({ name: 'Q', indexes: { inOrder: { values: [{ field: 'at' }] } } })"
    )
    take = "Q.create({{ who: '{}', at: TransactionTime() }})\nQ.inOrder().first()!.who"
    slow = one.submit(query(f"{LONG}\n{take.format('slow')}"))
    one.cluster.pump()
    came = one.workers.evaluate()
    one.cluster.tick(1)

    assert "fast" == data(one.ask(take.format("fast")))
    came()
    one.cluster.pump()
    work(one)

    assert ["fast"] == [data(outcome) for outcome in slow]


def test_an_index_of_a_day_that_is_computed_from_the_transactions_time(one: Host) -> None:
    """It holds what every later reader computes, and moves with it."""
    one.data("""Collection.create({
      name: "B",
      computed_fields: { day: { body: "(doc) => doc.at.dayOfYear" } },
      indexes: { byDay: { terms: [{ field: "day" }] } },
      constraints: [{ unique: ["who", "day"] }]
    })""")
    one.data("B.create({ id: 1, who: 'x', at: TransactionTime() }).id")
    day = one.data("B.byId(1)!.day")

    again = one.ask("B.create({ id: 2, who: 'x', at: TransactionTime() })")
    assert isinstance(again, QueryResponse)
    assert b"constraint_failure" in again.data
    for change in ("{ more: 1 }", "{ more: null }"):
        assert ["1"] == one.data(f"B.byDay({day}).toArray().map(.id.toString())")
        one.data(f"B.byId(1)!.update({change}).id")
    one.data("B.byId(1)!.update({ at: Time('2020-01-02T00:00:00Z') }).id")
    assert [] == one.data(f"B.byDay({day}).toArray().map(.id)")
    assert ["1"] == one.data("B.byDay(2).toArray().map(.id.toString())")


def test_a_long_write_does_not_guess_the_transactions_time(one: Host) -> None:
    """Its index entries would be of the time at which it began."""
    one.data("""Collection.create({
      name: "B",
      computed_fields: { minute: { body: "(doc) => doc.at.minute" } },
      indexes: { byMinute: { terms: [{ field: "minute" }] } }
    })""")
    refused = one.submit(query(f"{LONG}\nB.create({{ at: TransactionTime() }}).id"))
    taken = one.submit(query(f"{LONG}\nB.create({{ at: Time('2020-01-02T00:07:00Z') }}).id"))
    one.cluster.pump()
    work(one)

    (answer,) = refused
    assert isinstance(answer, QueryResponse)
    assert "transaction's time" in answer.summary
    assert data(taken[0])


def test_the_past_stays_for_who_began_when_it_could_be_read(one: Host) -> None:
    """A query may wait and run for ten minutes; nothing that it may read goes meanwhile."""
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


def test_a_document_that_is_in_no_index_can_be_changed(one: Host) -> None:
    """An index that could not be built refuses no write any more."""

    def ask(text: str) -> object:
        outcomes = one.submit(query(text))
        one.cluster.pump()
        work(one)
        return data(outcomes[0])

    ask("Collection.create({ name: 'A' }).name")
    ask("A.create({ id: 1, tags: Set.sequence(0, 10001).toArray() }).id")
    ask("Set.sequence(0, 140).forEach(i => A.create({ n: i }))")
    index = "{ byTag: { terms: [{ field: 'tags', mva: true }] } }"
    ask(f"Collection.byName('A')!.update({{ indexes: {index} }}).name")
    for _ in range(10):
        one.cluster.tick(100)
    assert "failed" == ask("Collection.byName('A')!.indexes.byTag.status")

    ask("A.byId(1)!.update({ n: 1 }).id")
    ask("A.byId(1)!.delete()")


def test_no_document_hangs_the_loop_by_an_index(one: Host) -> None:
    """A regular expression cannot be interrupted: it is refused, a hidden one in the write."""
    body = "(doc) => doc.text.matches('^([a-z0-9]+)+@x$').length"
    made = """Collection.create({{
      name: "C",
      computed_fields: {{ odd: {{ body: "{}" }} }},
      indexes: {{ byOdd: {{ terms: [{{ field: ".odd" }}], values: [{{ field: "text" }}] }} }}
    }}).name"""
    refused = one.ask(made.format(body))
    assert isinstance(refused, QueryResponse)
    assert "cannot be indexed" in refused.summary

    one.data(made.format(body.replace(".matches", "./* */matches")))
    refused = one.ask(f"C.create({{ text: '{'a' * 60}!' }}).id")
    assert isinstance(refused, QueryResponse)
    assert "computed field odd takes more than" in refused.summary


@pytest.mark.parametrize("call", ["casefold()", "casefold('NFC')"])
def test_marks_without_end_are_a_workers(one: Host, call: str) -> None:
    """Putting them in order takes quadratic time."""
    marks = "\u0300\u0316" * 1000
    outcomes = one.submit(query(f"'{marks}'.{call}.length"))
    one.cluster.pump()
    assert one.workers.jobs
    work(one)
    assert data(outcomes[0])
