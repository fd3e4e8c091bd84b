"""The evaluation of writes on the member that received them (safety rule 54)."""

import json
from random import Random
from typing import Any

import pytest

from faunadb.errors import QuotaExceeded
from faunadb.fql.auth.credentials import decode_secret
from faunadb.model.codec import QueryResponse
from faunadb.node.requests import Caller, Outcome, Query
from faunadb.node.state.password_offload import PAUSE_S
from faunadb.node.state.write_offload import INVITATION_S
from faunadb.store.keyspace import keys
from support.effort import seeds
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import SECONDS, request, statuses, value

SHOP = Caller(path=("shop",))
SCHEMA = """
Collection.create({name: "Item", constraints: [{unique: ["name"]}], indexes: {
  byOwner: {terms: [{field: ".owner"}], values: [{field: ".left"}]},
  byTime: {values: [{field: ".ts"}]},
}})
Collection.create({name: "User"})
"""
ROLE = """Role.create({name: "user", membership: {resource: "User", predicate: "u => !u.banned"},
  privileges: {resource: "Item", actions: {
    create: true, delete: true, write: true, read: "item => item.owner == Query.identity()"
}}})"""
TAKE = """let item = Item(1)!
if (item.left == 0) abort('none')
item.update({left: item.left - 1}).left"""
ACCEPTED = {"accepted": 1, "ignored": 0}
IGNORED = {"accepted": 0, "ignored": 1}
NEITHER = {"accepted": 0, "ignored": 0}


class Shop:
    """Three members, and a tenant's user with five of an item. The followers are invited."""

    def __init__(self, cluster: Cluster | None = None) -> None:
        self.cluster = cluster or Cluster(3)
        self.leader = self.cluster.elect()
        self.followers = self.cluster.others(self.leader)
        self.leader.data('Database.create({name: "shop"})')
        self.change(SCHEMA)
        self.change(ROLE)
        self.change("User.create({id: 1, banned: false})")
        self.change("Item.create({id: 1, name: 'first', owner: User(1), left: 5})")
        secret = self.change("Token.create({document: User(1)}).secret")
        self.user = Caller("", claim=decode_secret(secret))
        self.in_transit: list[Any] = []
        self.invite()

    @property
    def follower(self) -> Host:
        return self.followers[0]

    def change(self, text: str) -> Any:
        return self.leader.data(text, caller=SHOP)

    def invite(self) -> None:
        """Let the writes of each follower overlap, and forget their counts."""
        for host in self.followers:
            host.submit_all([query("User.create({}).id", caller=SHOP) for _ in range(2)])
            self.cluster.tick(2)
            host.member.write_offload.totals.update(NEITHER)

    def evaluate(self, host: Host, sent: Query | str) -> list[Outcome]:
        """Let `host` evaluate a write, and keep the result in transit until `finish`."""
        outcomes = host.submit(query(sent, caller=self.user) if isinstance(sent, str) else sent)
        send = host.send_node

        def hold(to: Any, kind: int, body: bytes, *, is_bulk: bool = False) -> bool:
            if is_bulk:
                self.in_transit.append((host.id, (kind, body)))
            return is_bulk or send(to, kind, body)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(host, "send_node", hold)
            self.cluster.pump()
        return outcomes

    def finish(self) -> None:
        self.leader.inbox.extend(self.in_transit)
        self.in_transit = []
        self.cluster.pump()

    def totals(self, host: Host | None = None) -> dict[str, int]:
        return (host or self.follower).member.write_offload.totals


def evaluations(host: Host, word: str) -> int:
    shapes = host.engine.totals.snapshot(()).values()
    return sum(shape.evaluations for shape in shapes if word in shape.query)


@pytest.fixture
def shop() -> Shop:
    return Shop()


def test_leader_commits_a_write_that_it_has_not_evaluated(shop: Shop) -> None:
    assert 4 == shop.follower.data(TAKE, caller=shop.user)
    assert 3 == shop.follower.data(TAKE, caller=shop.user)

    assert {"accepted": 2, "ignored": 0} == shop.totals()
    assert (0, 2) == (evaluations(shop.leader, "abort"), evaluations(shop.follower, "abort"))
    assert [3] == shop.change("Item.byOwner(User(1)).map(.left).toArray()")


def test_conflict_costs_the_client_no_retry(shop: Shop) -> None:
    sent = [
        shop.evaluate(host, query(TAKE, caller=shop.user, attempts_max=1))
        for host in shop.followers
    ]
    shop.finish()

    assert [4, 3] == [value(outcome) for (outcome,) in sent]
    assert [0, 0] == [json.loads(outcome.stats)["contention_retries"] for (outcome,) in sent]
    assert [ACCEPTED, IGNORED] == [shop.totals(host) for host in shop.followers]


@pytest.mark.parametrize(
    ("text", "caller", "status"),
    [
        ("Item(1)!.update({left: 0})", SHOP, 400),
        ("Item(1)!.update({owner: null})", SHOP, 400),
        ("Token.all().first()!.delete()", SHOP, 401),
        ("User(1)!.update({banned: true})", SHOP, 400),
        ("Role.byName('user')!.update({privileges: []})", SHOP, 400),
        (
            "Item.definition.update({constraints: [{check: {name: 'c', body: '_ => false'}}]})",
            SHOP,
            400,
        ),
        ("Database.byName('shop')!.update({mode: 'read_only'})", Caller(), 400),
        ("Database.byName('shop')!.update({limits: {storage_bytes: 1}})", Caller(), QuotaExceeded),
        ("Database.byName('shop')!.delete()", Caller(), 401),
    ],
)
def test_change_after_the_evaluation_applies_to_the_write(
    shop: Shop, text: str, caller: Caller, status: object
) -> None:
    outcomes = shop.evaluate(shop.follower, TAKE)
    shop.leader.data(f"{text}\nnull", caller=caller)
    shop.finish()

    assert [status] == statuses(outcomes)
    assert IGNORED == shop.totals()


def test_error_of_a_member_is_validated(shop: Shop) -> None:
    shop.change("Item(1)!.update({left: 0})")
    assert 400 == shop.follower.execute(TAKE, caller=shop.user).http_status
    outcomes = shop.evaluate(shop.follower, TAKE)
    shop.change("Item(1)!.update({left: 9})")
    shop.finish()

    assert [8] == [value(outcome) for outcome in outcomes]
    assert {"accepted": 1, "ignored": 1} == shop.totals()


def test_write_in_the_entry_of_the_read_point_conflicts(shop: Shop) -> None:
    """The leader gets the request for the read point between two writes of one batch."""
    shop.leader.submit(query("User.create({})", caller=SHOP))
    outcomes = shop.follower.submit(query(TAKE, caller=shop.user))
    shop.follower.member.end_batch()
    shop.leader.deliver()
    shop.leader.submit(query(TAKE, caller=shop.user))
    shop.cluster.pump()

    assert [3] == [value(outcome) for outcome in outcomes]


def test_document_that_expires_before_the_commit_conflicts(shop: Shop) -> None:
    shop.change("Item(1)!.update({ttl: Time.now().add(50, 'milliseconds')})")
    outcomes = shop.evaluate(shop.follower, TAKE)
    shop.cluster.tick(10)
    shop.finish()

    assert [400] == statuses(outcomes)
    assert IGNORED == shop.totals()


@pytest.mark.parametrize("staleness_ms", [0, 10_000])
def test_time_lies_between_the_request_and_the_commit(shop: Shop, staleness_ms: int) -> None:
    shop.follower.data("1", max_staleness_ms=staleness_ms)
    shop.cluster.tick(3)
    earlier = shop.leader.execute("1")
    text = "Item.create({})\nTime.now().toMicros()"
    response = shop.follower.execute(text, caller=shop.user, max_staleness_ms=staleness_ms)

    assert earlier.txn_ts < value(response) <= response.txn_ts
    assert ACCEPTED == shop.totals()


def test_members_generate_different_ids_at_the_same_time(shop: Shop) -> None:
    shop.cluster.tick()
    ids = [host.data(f"{TAKE}\nnewId()", caller=shop.user) for host in shop.cluster.hosts]

    assert 3 == len(set(ids))
    assert [ACCEPTED, ACCEPTED] == [shop.totals(host) for host in shop.followers]


def test_repeated_request_gets_its_first_response(shop: Shop) -> None:
    sent = query(TAKE, caller=shop.user, request=request(shop.leader))
    first = shop.evaluate(shop.follower, sent)
    shop.finish()
    again = shop.evaluate(shop.followers[1], sent)
    shop.finish()

    assert [4, 4] == [value(outcome) for outcome in first + again]
    assert 4 == shop.change("Item(1)!.left")


def test_write_outlives_its_leader(shop: Shop) -> None:
    outcomes = shop.evaluate(shop.follower, TAKE)
    shop.leader.inbox.extend(shop.in_transit)
    shop.leader.deliver()
    shop.leader.member.end_batch()
    for host in shop.followers:
        host.deliver()
        host.sync()
    shop.cluster.isolate(shop.leader)
    leader = shop.cluster.elect(after=shop.leader)
    shop.cluster.tick(SECONDS)

    assert [4] == [value(outcome) for outcome in outcomes]
    assert 4 == leader.data("Item(1)!.left", caller=SHOP)


def test_leader_ignores_the_result_of_another_version(shop: Shop) -> None:
    outcomes = shop.evaluate(shop.follower, TAKE)
    shop.leader.member.forwarded.version = "another"
    shop.finish()

    assert [4] == [value(outcome) for outcome in outcomes]
    assert IGNORED == shop.totals()


def test_member_evaluates_nothing_for_another_version(shop: Shop) -> None:
    shop.leader.member.forwarded.version = "another"
    shop.cluster.tick(round(INVITATION_S * SECONDS) + 1)
    shop.invite()

    assert 4 == shop.follower.data(TAKE, caller=shop.user)
    assert 0 == evaluations(shop.follower, "abort")


@pytest.mark.parametrize("lost_count", [1, 2], ids=["newest version", "document"])
def test_lost_write_on_a_follower_decides_nothing_and_is_reported(
    shop: Shop, lost_count: int
) -> None:
    text = "let item = Item(1) ?? Item.create({id: 1, left: 9})\n"
    text += "item.update({left: item.left - 1}).left"
    shop.change("Item(1)!.update({left: 2})")
    shop.follower.state.flush()
    prefix = keys.document_prefix(1, 1024, 1)
    with shop.follower.kv.write() as writer:
        writer.delete_many([key for key, _ in writer.scan(prefix, keys.after(prefix))][:lost_count])

    assert 1 == shop.follower.data(text, caller=SHOP)
    shop.cluster.tick(SECONDS)

    assert IGNORED == shop.totals()
    assert [shop.follower] == [host for host in shop.cluster.hosts if host.state.mismatches.total]
    assert prefix in shop.follower.snapshots.verified


@pytest.mark.parametrize(
    "text",
    [
        "Collection.create({name: 'Other'}).name",
        "Token.create({document: User(1)}).id",
        "Key.create({role: 'server'}).id",
        "Array.sequence(0, 400).forEach(_ => Item.create({owner: 1}))",
    ],
)
def test_definitions_secrets_and_large_writes_stay_on_the_leader(shop: Shop, text: str) -> None:
    outcomes = shop.follower.submit(query(text, caller=SHOP))
    shop.cluster.pump()
    while shop.leader.workers.jobs:
        shop.leader.workers.evaluate()()
        shop.cluster.pump()

    assert [200] == statuses(outcomes)
    assert IGNORED == shop.totals()
    assert not shop.follower.workers.jobs


def test_contended_shape_pauses_and_is_tried_again(shop: Shop) -> None:
    shop.change("Item(1)!.update({left: 1000})")

    def run(seconds: float) -> int:
        before = evaluations(shop.follower, "abort")
        for _ in range(round(10 * seconds)):
            shop.follower.submit_all([query(TAKE, caller=shop.user) for _ in range(4)])
            shop.cluster.tick(SECONDS // 10)
        return evaluations(shop.follower, "abort") - before

    assert 4 <= run(1) <= 8
    assert 0 == run(PAUSE_S - 2)
    accepted = shop.totals()["accepted"]
    shop.follower.data("Item.create({}).id", caller=shop.user)
    assert accepted + 1 == shop.totals()["accepted"]
    assert 4 == run(2)


def test_lone_client_is_forwarded(shop: Shop) -> None:
    shop.cluster.tick(round(INVITATION_S * SECONDS) + 1)

    assert [4, 3, 2] == [shop.follower.data(TAKE, caller=shop.user) for _ in range(3)]
    assert NEITHER == shop.totals()


def test_lagging_member_forwards(shop: Shop) -> None:
    shop.follower.log.stalled = True
    shop.change("Item(1)!.update({left: 3})")
    first = shop.follower.submit_all([query(TAKE, caller=shop.user) for _ in range(2)])
    shop.cluster.tick(SECONDS // 4)

    assert [2, 1] == [value(outcome) for (outcome,) in first]
    assert 0 == shop.follower.data(TAKE, caller=shop.user)


def _random_write(rng: Random) -> str:
    one, other = (f"Item({rng.randrange(1, 12)})" for _ in range(2))
    name = f"'n{rng.randrange(12)}'"
    fields = "owner: Query.identity(), left: 3"
    mine = "Item.byOwner(Query.identity())"
    return rng.choice(
        [
            f"Item.create({{id: {rng.randrange(1, 12)}, name: {name}, {fields}}}).name",
            f"{one}?.update({{name: {name}}})?.name",
            f"{one}?.update({{left: {other}?.left ?? {rng.randrange(9)}}})?.left",
            TAKE.replace("Item(1)", one),
            f"{one}?.delete()\n{mine}.count()",
            f"{mine}.first()?.update({{left: {rng.randrange(9)}}})?.id",
            "Item.byTime().first()?.update({})?.id",
            f"{one}?.update({{left: Item.where(.name == {name}).count()}})?.left",
        ]
    )


@pytest.mark.parametrize("seed", seeds(2, 30))
def test_concurrent_writes_equal_their_serial_execution(seed: int) -> None:
    """The model is one member, which runs the queries one at a time in the order of their times."""
    rng = Random(seed)
    shop = Shop()
    model = Shop(Cluster(1))
    sent: list[tuple[str, list[Outcome]]] = []
    for _ in range(60):
        text = _random_write(rng)
        host = rng.choice(shop.cluster.hosts)
        sent.append((text, host.submit(query(text, caller=shop.user))))
        for each in rng.choices(shop.cluster.hosts, k=rng.randrange(12)):
            rng.choice([each.deliver, each.sync, each.member.end_batch])()
            each.member.end_batch()
    shop.cluster.pump()

    responses: list[tuple[QueryResponse, str]] = [(outcome, text) for text, (outcome,) in sent]
    for response, text in sorted(responses, key=lambda each: each[0].txn_ts):
        expected = model.leader.execute(text, caller=model.user)
        assert (expected.http_status, expected.data) == (response.http_status, response.data), text
    everything = (
        "[Item.all(), Item.byTime(), Item.byOwner(User(1))].map(s => s.toArray() {name, left})"
    )
    assert model.change(everything) == shop.change(everything)
    assert all(sum(shop.totals(host)[result] for host in shop.followers) for result in ACCEPTED)
