"""Tests of database limits, admission and cancellation on in-memory members."""

from typing import Any

import pytest

from faunadb.api.auth.header import Authenticator
from faunadb.errors import (
    DeadlineExceeded,
    QuotaExceeded,
    RateLimited,
    TooManyPending,
    Unauthorized,
)
from faunadb.model.codec import RequestId
from faunadb.node.call import Call
from faunadb.node.requests import Caller
from faunadb.store.catalog.build_parts import PART_ENTRIES_MAX
from faunadb.store.catalog.usage import used_bytes
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ports import stored_bytes
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import SECONDS, statuses
from support.store import compute_state_hash
from support.texts import incompressible_text

LONG = "Set.sequence(0, 20000).fold(0, (a, b) => a + b)"
LARGE = "A.create({text: '" + incompressible_text(10_000) + "'}).id"


def caller(secret: str) -> Caller:
    return Authenticator("secret").caller(f"Bearer {secret}")


def create_tenant(host: Host, name: str, limits: str = "{}", **options: Any) -> Caller:
    host.data(f"Database.create({{name: '{name}', limits: {limits}}}).name", **options)
    return caller(host.data(f"Key.create({{role: 'admin', database: '{name}'}}).secret", **options))


def set_limits(host: Host, limits: str) -> None:
    host.data(f"Database.byName('t')!.update({{limits: {limits}}}).name")


def send(host: Host, text: str, who: Caller, count: int = 1) -> list[Any]:
    outcomes = [host.submit(query(text, caller=who)) for _ in range(count)]
    host.cluster.pump()
    return [statuses(each)[0] for each in outcomes]


def usage(host: Host, database: int = 1) -> int:
    host.state.flush()
    with host.kv.read() as reader:
        return used_bytes(reader, database)


@pytest.mark.parametrize("limits", ["{storage_bytes: 0}", "{query_timeout_ms: 'x'}", "{rate: 1}"])
def test_invalid_limits_are_rejected(one: Host, limits: str) -> None:
    assert [400] == send(one, f"Database.create({{name: 't', limits: {limits}}})", Caller())


def test_rate_covers_child_databases_and_refills(one: Host) -> None:
    admin = create_tenant(one, "t")
    child = create_tenant(one, "c", "{requests_per_second: 1000}", caller=admin)
    other = create_tenant(one, "other")
    set_limits(one, "{requests_per_second: 10}")

    assert [200] * 6 == send(one, "1", admin, 6)
    assert [200] * 4 + [RateLimited] * 2 == send(one, "1", child, 6)
    assert [RateLimited] == send(one, "1", caller("secret:t:admin"))
    assert [200] == send(one, "1", caller("secret:t:@unlimited"))
    assert [200] * 20 == send(one, "1", other, 20)
    one.cluster.tick(SECONDS // 2 + 1)
    assert [200] * 5 + [RateLimited] == send(one, "1", child, 6)
    set_limits(one, "null")
    assert [200] * 20 == send(one, "1", child, 20)


def test_number_of_databases_covers_every_depth_and_branch(one: Host) -> None:
    admin = create_tenant(one, "t", "{databases: 3}")
    left = create_tenant(one, "left", "{databases: 100}", caller=admin)
    right = create_tenant(one, "right", caller=admin)
    nested = create_tenant(one, "nested", caller=left)
    create = "Database.create({name: 'more'}).name"

    for who in (admin, left, right, nested, caller("secret:t:@unlimited")):
        assert [400] == send(one, create, who)
    assert [200] == send(one, create, create_tenant(one, "other"))
    assert [200] == send(one, "Database.byName('nested')!.update({name: 'renamed'}).name", left)
    one.data("Database.byName('left')!.delete(); null", caller=admin)
    assert [200] == send(one, create, right)


def test_number_of_databases_counts_the_writes_of_the_same_query(one: Host) -> None:
    admin = create_tenant(one, "t", "{databases: 2}")
    create = "Set.sequence(0, {}).forEach(n => Database.create({{name: 'd' + n.toString()}}))"

    assert [400] == send(one, create.format(3), admin)
    assert [200] == send(one, create.format(2), admin)
    replace = "Database.byName('d0')!.delete(); Database.create({name: 'new'}).name"
    assert [200] == send(one, replace, admin)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("work", ["null", LONG])
def test_concurrent_creations_do_not_exceed_the_number_of_databases(one: Host, work: str) -> None:
    admin = create_tenant(one, "t", "{databases: 3}")
    callers = [create_tenant(one, name, caller=admin) for name in ("left", "right")]
    create = f"{work}; Database.create({{name: 'more'}}).name"

    outcomes = [one.submit(query(create, caller=who)) for who in callers]
    one.cluster.pump()
    while one.workers.jobs:  # all jobs read the same state before any is proposed
        for deliver in [one.workers.evaluate() for _ in range(len(one.workers.jobs))]:
            deliver()
        one.cluster.tick()

    assert [200, 400] == sorted(statuses(each)[0] for each in outcomes)


def test_only_the_root_secret_can_ignore_limits(one: Host) -> None:
    secret = one.data("Key.create({role: 'admin'}).secret")
    with pytest.raises(Unauthorized):
        caller(f"{secret}:t:@unlimited")


def test_rate_holds_for_all_members_together(three: Cluster) -> None:
    admin = create_tenant(three.leaders()[-1], "t", "{requests_per_second: 10}")
    three.tick(10)
    results: list[Any] = []

    for _ in range(50):
        for host in three.hosts:
            results += send(host, "1", admin)
        three.tick(SECONDS // 10)

    assert 50 <= results.count(200) <= 65


def test_lowest_timeout_on_the_path_applies(one: Host) -> None:
    admin = create_tenant(one, "t", "{query_timeout_ms: 500}")
    child = create_tenant(one, "c", "{query_timeout_ms: 600000}", caller=admin)

    outcomes = one.submit(query(LONG, caller=child, timeout_ms=600_000))
    one.cluster.tick(SECONDS)

    assert [DeadlineExceeded] == statuses(outcomes)


def test_quota_covers_concurrent_writes_and_children_but_not_deletes(one: Host) -> None:
    admin = create_tenant(one, "t", "{storage_bytes: 100000}")
    child = create_tenant(one, "c", "{storage_bytes: 100000000}", caller=admin)
    for who in (admin, child):
        one.data(
            "Collection.create({name: 'A', indexes: {i: {terms: [{field: 'n'}]}}})", caller=who
        )

    assert [200] * 8 + [QuotaExceeded] * 12 == send(one, LARGE, child, 20)
    assert usage(one, 2) < usage(one) <= 100_000
    assert [QuotaExceeded] == send(one, LARGE, admin)
    set_limits(one, "{storage_bytes: 1}")
    assert [QuotaExceeded] == send(one, "Database.create({name: 'd'})", admin)
    for text, who in (
        ("A.all().count()", child),
        ("A.all().first()!.delete()", child),
        ("A.definition.update({indexes: {i: null}})", child),
        ("A.definition.delete()", child),
        ("Database.byName('c')!.delete()", admin),
        (LARGE, caller("secret:t:@unlimited")),
    ):
        assert [200] == send(one, text, who), text


def test_usage_equals_the_stored_pairs_and_falls_when_history_expires(one: Host) -> None:
    admin = create_tenant(one, "t", "{storage_bytes: 50000}")
    child = create_tenant(one, "c", caller=admin)
    for who in (admin, child):
        one.data(
            "Collection.create({name: 'A', indexes: {i: {values: [{field: 'n'}]}}})", caller=who
        )
    assert QuotaExceeded in send(one, LARGE, child, 5)
    one.data("Database.byName('c')!.delete()", caller=admin)
    assert [QuotaExceeded] == send(one, LARGE, admin)

    for _ in range(3):
        one.cluster.now_s += 1200
        one.cluster.tick(3 * SECONDS)

    assert [200] == send(one, LARGE, admin)
    assert 0 == usage(one, 2)
    with one.kv.read() as reader:
        owned = [pair for pair in reader.scan(b"d", None) if pair[0][1:5] == b"\0\0\0\1"]
        assert reader.get(keys.usage_key(2)) is None
        assert compute_state_hash(reader) == one.state.record.state_hash
    assert stored_bytes(owned) == usage(one)
    assert [("t", usage(one))] == one.member.reads.storage_by_database()


def test_index_build_fails_over_quota(one: Host) -> None:
    admin = create_tenant(one, "t")
    one.data("Collection.create({name: 'A'})", caller=admin)
    for _ in range(PART_ENTRIES_MAX // 20 + 5):  # more than one transaction of the build
        one.data("Array.sequence(0, 20).forEach(n => A.create({n: n}))", caller=admin)
    set_limits(one, f"{{storage_bytes: {usage(one) + 3000}}}")
    outcomes = one.submit(
        query("A.definition.update({indexes: {i: {values: [{field: 'n'}]}}})", caller=admin)
    )
    one.cluster.pump()
    while one.workers.jobs:
        one.workers.evaluate()()
    one.cluster.tick(SECONDS)

    assert [200] == statuses(outcomes)
    assert "failed" == one.data("A.definition.indexes.i.status", caller=admin)


@pytest.mark.parametrize(
    ("role", "entries"), [("client", 0), ("server-readonly", 0), ("reader", 0), ("writer", 1)]
)
def test_retry_without_writes_is_logged_only_for_a_writer(
    one: Host, role: str, entries: int
) -> None:
    for name, action in (("reader", "read"), ("writer", "create")):
        privileges = f"[{{resource: 'A', actions: {{{action}: true, delete: false}}}}]"
        one.data(f"Role.create({{name: '{name}', privileges: {privileges}}})")
    who = caller(one.data(f"Key.create({{role: '{role}'}}).secret"))
    before, request = (
        one.member.core.last.index,
        RequestId(one.member.leadership.now_us(), bytes(16)),
    )

    one.data("if (false) A.create({}) else 1", caller=who, request=request, attempt=2)

    assert before + entries == one.member.core.last.index


@pytest.mark.slow
def test_tenant_cannot_take_all_requests_in_flight(one: Host) -> None:
    hostile, other = create_tenant(one, "t"), create_tenant(one, "other")
    large = query("1" + " " * 2**20, caller=hostile)
    one.member.memory.clients.take((), one.member.memory.large_bytes - 48 * 2**20)

    refused = [outcome for _ in range(48) for outcome in one.submit(large)]

    assert [TooManyPending] * 15 == statuses(refused)
    assert [200] == send(one, "1", other)


@pytest.mark.parametrize("text", [LONG, f"A.create({{n: {LONG}}})"])
@pytest.mark.parametrize("on_leader", [True, False])
def test_cancelled_query_leaves_its_worker(three: Cluster, text: str, *, on_leader: bool) -> None:
    leader = three.leaders()[-1]
    host, outcomes = leader if on_leader else three.others(leader)[0], list[Any]()
    host.member.router.submit(call := Call(query(text), outcomes.append))
    cancel = call.cancel
    three.pump()
    assert cancel is not None
    assert any(each.workers.jobs for each in three.hosts)

    cancel()
    three.tick(10)

    assert not any(each.workers.jobs for each in three.hosts)
    assert [DeadlineExceeded] == statuses(outcomes)
