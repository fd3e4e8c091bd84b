"""Tests of the memory budget, alone and on in-memory members."""

import gc
import random
from collections import Counter

import pytest

from faunadb.api.auth.header import Authenticator
from faunadb.errors import TooManyPending
from faunadb.model.codec import Transaction
from faunadb.node.requests import Outcome
from faunadb.node.tenants.budget import MIB, SMALL_BYTES, MemoryBudget, Refusal
from faunadb.raft.entries import Index
from faunadb.store.replicated.overlay import Overlay
from faunadb.store.writes.effects import Effects
from support.effort import seeds
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import stall_log, statuses
from support.texts import incompressible_text

VICTIM = (99, -1)
TEXT = 'let s = Array.sequence(0, 17).fold("x", (s, _) => s + s)\n'  # 128 KiB


def small_cluster() -> tuple[Cluster, Host]:
    cluster = Cluster(3, make_memory=lambda: MemoryBudget(MIB, MIB))
    leader = cluster.elect()
    leader.data("Collection.create({name: 'A'}).name")
    return cluster, leader


def run_jobs(cluster: Cluster) -> None:
    cluster.pump()
    for host in cluster.hosts:
        while host.workers.jobs:
            host.workers.evaluate()()
    cluster.pump()


@pytest.mark.parametrize("tenants", [[()], [(1, -1)], [(n, -1) for n in range(1, 30)]])
def test_small_work_fits_when_large_work_has_filled_the_budget(
    tenants: list[tuple[int, ...]],
) -> None:
    memory, size_bytes = MemoryBudget(8 * MIB, 8 * MIB), SMALL_BYTES + 1
    for tenant in tenants:
        while memory.fits(tenant, size_bytes, is_small=False):
            memory.clients.take(tenant, size_bytes)
        while memory.fits_unread(tenant):
            memory.clients.take(tenant, size_bytes)
        memory.clients.release(tenant, size_bytes)  # that connection is closed
        while memory.fits_write(tenant, size_bytes):
            memory.backlog.take(tenant, size_bytes)
    memory.watch(lambda: 100 * MIB)

    assert not memory.fits_result(VICTIM, size_bytes)
    assert memory.fits(VICTIM, SMALL_BYTES, is_small=True)
    assert memory.fits_write(VICTIM, SMALL_BYTES)


@pytest.mark.parametrize("keys_count", [1, 200])
def test_small_work_of_one_tenant_leaves_room_for_large_work_of_another(keys_count: int) -> None:
    memory = MemoryBudget(32 * MIB, 32 * MIB)
    for tenant in [(1, -key) for key in range(1, keys_count + 1)]:
        while memory.fits(tenant, SMALL_BYTES, is_small=True):
            memory.clients.take(tenant, SMALL_BYTES)
        while memory.fits_write(tenant, SMALL_BYTES):
            memory.backlog.take(tenant, SMALL_BYTES)

    assert memory.fits_result(VICTIM, 4 * MIB)
    assert memory.fits_write(VICTIM, 4 * MIB)
    assert (keys_count == 1) == memory.fits((1, -999), SMALL_BYTES, is_small=True)


def test_proposed_write_gets_its_response_although_the_budget_has_filled() -> None:
    cluster, leader = small_cluster()
    for host in cluster.others(leader):
        stall_log(host)
    outcomes = [host.submit(query(TEXT + "A.create({s: s}).s")) for host in cluster.hosts]
    run_jobs(cluster)
    assert [[]] * 3 == outcomes

    for host in cluster.hosts:
        host.member.memory.clients.take((), 10 * MIB)
        host.member.memory.backlog.take((), 10 * MIB)
        host.log.stalled = False
    cluster.tick(20)

    assert [[200]] * 3 == list(map(statuses, outcomes))


def test_former_leader_returns_the_memory_of_its_proposals() -> None:
    cluster, leader = small_cluster()
    cluster.isolate(leader)
    leader.submit(query("A.create({}).id"))
    cluster.pump()
    assert leader.member.memory.backlog.used

    cluster.tick(200)

    assert leader.member.leadership.leader is None
    assert 0 == leader.member.memory.backlog.used


@pytest.mark.slow
def test_follower_refuses_large_appends_while_its_store_is_behind(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster, leader = small_cluster()
    slow = cluster.others(leader)[0]
    with monkeypatch.context() as patch:
        patch.setattr(slow.state.unstored, "_flush_for", lambda _: None)
        patch.setattr(slow.state.unstored, "_flush_steps", iter(()))
        patch.setattr(Host, "is_busy", property(lambda host: host.inbox or host.log.can_sync))
        for _ in range(30):
            outcomes = leader.submit(query(f'A.create({{s: "{incompressible_text(2**17)}"}}).id'))
            run_jobs(cluster)
            cluster.tick(4)
            assert [200] == statuses(outcomes)
        held = slow.member.core.entries_after(Index(slow.state.stored))

        assert sum(len(entry.raw) for entry in held) < 1.5 * MIB
        assert slow.member.memory.refusals[Refusal.APPEND]

    slow.state.flush()
    cluster.tick(100)
    assert leader.state.applied == slow.state.applied


@pytest.mark.parametrize("seed", seeds(1, 6))
def test_refused_work_has_no_effect_and_all_memory_is_returned(seed: int) -> None:
    """Bursts of every kind of request meet stalled disks and changes of the leader."""
    rng, (cluster, leader) = random.Random(seed), small_cluster()
    secrets = ["secret", leader.data("Key.create({role: 'server'}).secret")]
    callers = [Authenticator("secret").caller(f"Bearer {secret}") for secret in secrets]
    kinds = (
        "A.create({id: ID}).id",
        TEXT + "A.create({id: ID, s: s}).id",
        TEXT + "A.create({id: ID})\ns",
        TEXT + "if (false) A.create({id: ID}) else s",
        "A.create({id: ID}).id //" + "x" * 100_000,
        TEXT + "s",
    )
    sent: list[tuple[str, list[Outcome]]] = []
    for _ in range(8):
        for host in cluster.hosts:
            host.log.stalled = rng.random() < 0.3
        for _ in range(rng.randrange(30)):
            kind, host = rng.choice(kinds), rng.choice(cluster.hosts)
            text = kind.replace("ID", str(len(sent)))
            sent.append((kind, host.submit(query(text, caller=rng.choice(callers)))))
        run_jobs(cluster)
        if rng.random() < 0.3:
            cluster.isolate(rng.choice(cluster.hosts))
            cluster.tick(120)
            cluster.heal()
        cluster.tick(5)
    for host in cluster.hosts:
        host.log.stalled = False
    for _ in range(10):
        run_jobs(cluster)
        cluster.tick(20)
    cluster.tick(20)
    run_jobs(cluster)

    counts = Counter(statuses(outcomes)[0] for _, outcomes in sent)
    assert counts[200]
    assert counts[TooManyPending]
    for number, (kind, outcomes) in enumerate(sent):
        (status,) = statuses(outcomes)
        if status in {200, TooManyPending}:
            is_written = status == 200 and "A.create" in kind and "false" not in kind
            assert is_written == leader.data(f"A.byId({number}).exists()")
    cluster.tick(10)
    budgets = [host.member.memory for host in cluster.hosts]
    assert [(0, 0)] * 3 == [(each.client_bytes, each.backlog.used) for each in budgets]


@pytest.mark.slow
def test_write_counts_the_objects_of_its_keys_on_every_member_until_it_is_stored(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster, keys_count = Cluster(3), 4000
    leader = cluster.elect()
    leader.data("Collection.create({name: 'A', indexes: {text: {text: [{field: 't'}]}}}).name")
    words = " ".join(f"w{n}" for n in range(keys_count))
    outcomes = leader.submit(query(f"A.create({{t: '{words}'}}).id"))
    cluster.pump()
    deliver = leader.workers.evaluate()
    with monkeypatch.context() as patch:
        for host in cluster.hosts:
            patch.setattr(host.state.unstored, "_flush_for", lambda _: None)
        deliver()
        cluster.tick(20)

        assert [200] == statuses(outcomes)
        assert min(host.member.memory.backlog.used for host in cluster.hosts) > 200 * keys_count

    cluster.tick(5)
    assert [0] * 3 == [host.member.memory.backlog.used for host in cluster.hosts]


def test_oversized_write_counts_until_its_objects_are_freed(monkeypatch):
    monkeypatch.setattr("faunadb.node.member.WRITE_BYTES_MAX", 500_000)
    monkeypatch.setattr("faunadb.node.freeing.FREED_ITEMS_MAX", 1000)
    cluster = Cluster(1)
    leader = cluster.elect()
    leader.data("Collection.create({name: 'A', indexes: {text: {text: [{field: 't'}]}}}).name")
    memory, tip = leader.member.memory, leader.member.leadership.leader._tip
    count_unstored, left_at_release = memory.count_unstored, []

    def count(size_bytes):
        if size_bytes < 500_000 <= memory.unstored_bytes:
            left_at_release.append((len(tip._overlay), leader.state.run_queue.freeing_count))
        count_unstored(size_bytes)

    monkeypatch.setattr(memory, "count_unstored", count)
    words = " ".join(f"w{n}" for n in range(4000))
    outcomes = leader.submit(query(f"A.create({{t: '{words}'}}).id"))
    cluster.pump()
    leader.workers.evaluate()()
    cluster.tick(20)

    assert [200] == statuses(outcomes)
    assert [(0, 0)] == left_at_release


@pytest.mark.slow
@pytest.mark.parametrize("has_conflict", [False, True])
def test_large_write_is_freed_without_the_garbage_collector(*, has_conflict: bool) -> None:
    """A member collects its oldest objects only after millions of allocations."""
    cluster = Cluster(3)
    leader = cluster.elect()
    leader.data("Collection.create({name: 'A'}).name")
    gc.collect()
    before = sum(isinstance(each, Effects) for each in gc.get_objects())
    gc.disable()
    try:
        text = "A(1).exists()\nSet.sequence(0, 1100).forEach(_ => A.create({}))"
        outcomes = cluster.others(leader)[0].submit(query(text))
        cluster.pump()
        deliver = leader.workers.evaluate()
        if has_conflict:
            leader.data("A.create({id: 1}).id")
        deliver()
        del deliver
        run_jobs(cluster)
        cluster.tick(60)

        assert [200] == statuses(outcomes)
        assert before == sum(isinstance(each, Effects) for each in gc.get_objects())
    finally:
        gc.enable()


@pytest.mark.slow
@pytest.mark.parametrize("is_proposed", [False, True])
def test_deposed_leader_frees_its_write_without_the_garbage_collector(*, is_proposed: bool) -> None:
    """Otherwise each election under load would leave a whole write in the member's memory."""
    cluster = Cluster(3)
    leader = cluster.elect()
    leader.data("Collection.create({name: 'A'}).name")
    gc.collect()
    gc.disable()
    try:
        leader.submit(query("Set.sequence(0, 1100).forEach(_ => A.create({}))"))
        cluster.pump()
        deliver = leader.workers.evaluate()
        cluster.isolate(leader)
        if is_proposed:
            deliver()
        while leader in cluster.leaders():
            cluster.tick(10)
        if not is_proposed:
            deliver()
        del deliver
        cluster.tick(5)

        assert [] == [type(each).__name__ for each in gc.get_objects() if holds_write(each)]
    finally:
        gc.enable()


def holds_write(value: object) -> bool:
    if isinstance(value, Overlay):
        return len(value._pairs) > 1000
    return isinstance(value, Effects | Transaction) and len(value.writes) > 1000
