"""Tests of log entries with many keys, and of the reads that see them before they are stored.

A member that waits for a checkpoint stands for one whose flush takes long.
"""

from collections.abc import Generator
from random import Random

import msgspec
import pytest

from faunadb.errors import Malformed
from faunadb.model.codec import (
    AuditedTransaction,
    HashPoint,
    Transaction,
    decode_payload,
    encode_payload,
    encode_writes,
    join_writes,
)
from faunadb.node.member import FLUSH_AFTER_TICKS
from faunadb.node.state import flush_queue, large_entry
from faunadb.node.state.large_entry import LargeEntry, merged_in_steps
from faunadb.store.history.changes import Change, collection_key_range
from faunadb.store.keyspace.pairs import SortedPairs
from faunadb.store.replicated.mismatches import replaced_versions
from support.effort import seeds
from support.node.cluster import Cluster, Host, query
from support.node.helpers import value
from support.node.live import LiveCluster

PAIRS_MAX = 30
SCHEMA = """Collection.create({name: "B", indexes: {
    byTag: {terms: [{field: ".tags", mva: true}]}, sorted: {values: [{field: ".n"}]}}}).name"""
READS = (
    "B.all().map(doc => [doc.id, doc.n]).toArray()",
    "B.all().reverse().take(3).map(.id).toArray()",
    "B.all().count()",
    "B.byTag(7).map(.id).toArray()",
    "B.sorted().first()?.id",
    "B.sorted().reverse().map(.n).toArray()",
    "B.byId(7)?.n",
    "Key.all().count()",
)


@pytest.fixture(autouse=True)
def low_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(flush_queue, "PART_PAIRS_MAX", PAIRS_MAX)
    monkeypatch.setattr(large_entry, "RUN_PAIRS_MAX", 16)
    monkeypatch.setattr(large_entry, "_SAMPLES_PER_RUN", 4)


@pytest.fixture
def leader(three: Cluster) -> Host:
    (leader,) = three.leaders()
    leader.data(SCHEMA)
    three.tick(FLUSH_AFTER_TICKS)
    return leader


def result_of[T](steps: Generator[None, None, T]) -> T:
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result


def write(first: int, count: int, n: int) -> str:
    fields = f"n: {n} + id, tags: Array.sequence({n}, {n + 8})"
    return f"""Set.sequence({first}, {first + count}).forEach(id =>
        B.byId(id)?.update({{{fields}}}) ?? B.create({{id: id, {fields}}}))"""


@pytest.mark.parametrize("seed", seeds(3, 30))
def test_sorting_in_steps_keeps_every_pair(seed: int) -> None:
    rng = Random(seed)
    for count in (0, 1, 15, 16, 17, rng.randrange(500)):
        pairs = [(rng.randbytes(rng.choice([1, 3])), b"") for _ in range(count)]
        for given in (pairs, sorted(pairs), sorted(pairs, reverse=True), pairs[:1] * count):
            runs = [SortedPairs(sorted(given[at : at + 16])) for at in range(0, count, 16)]
            assert sorted(given) == list(result_of(merged_in_steps(runs)))


@pytest.mark.parametrize("kind", [Transaction, AuditedTransaction])
@pytest.mark.parametrize("count", [0, 1, 16, 100])
def test_decoding_in_steps_changes_only_the_order(kind: type[Transaction], count: int) -> None:
    rng = Random(count)
    writes = tuple(
        (rng.randbytes(rng.choice([9, 300])), bytes(rng.choice([0, 3, 256, 70_000])))
        for _ in range(count)
    )
    replaces = tuple((position, position + 1) for position in range(0, count, 3))
    given = kind(5, 6, writes, None, None, b"digest", b"end", replaces, b"audit")
    payload = join_writes(given, bytearray(encode_writes(writes[:7]) + encode_writes(writes[7:])))
    assert given == decode_payload(payload)
    entry = LargeEntry(memoryview(payload if count % 2 else encode_payload(given)))

    while list(zip(range(1), entry.decode(), strict=False)):  # Each caller takes one step.
        assert entry.transaction is None

    found = entry.transaction
    assert found is not None
    assert sorted(writes) == list(found.writes)
    assert replaced_versions(given) == replaced_versions(found)
    assert given == msgspec.structs.replace(found, writes=writes, replaces=replaces)


def test_invalid_entry_is_malformed() -> None:
    valid = encode_payload(Transaction(5, 6, ((b"key", b"value"),) * 20))
    wrong_pair = valid.replace(b"\xc4\x03key", b"\xa4text")
    no_write = encode_payload(Transaction(5, 6, (), replaces=((0, 1),)))
    for payload in (
        wrong_pair,
        no_write,
        b"\0" + valid[1:],
        *(valid[:end] for end in range(len(valid))),
    ):
        with pytest.raises(Malformed):
            list(LargeEntry(memoryview(payload)).decode())


@pytest.mark.parametrize("seed", seeds(1, 6))
def test_reads_agree_with_a_member_that_has_stored_everything(leader: Host, seed: int) -> None:
    rng, cluster = Random(seed), leader.cluster
    flushing, behind = cluster.others(leader)
    large_count = 0
    for _ in range(30):
        leader.is_disk_behind = behind.is_disk_behind = rng.random() < 0.9
        first = rng.randrange(1, 12)
        large = write(first, 5, rng.randrange(9))
        small = write(first, 1, rng.randrange(9)), f"B.byId({first})?.delete()"
        leader.data(rng.choice([large, large, *small, 'Key.create({role: "server"}).id']))
        if rng.random() < 0.1:
            leader.member.leadership.propose(HashPoint())
        cluster.tick()
        flushing.state.flush()
        for read in rng.sample(READS, 3):
            host = rng.choice([leader, behind])
            outcomes = host.submit(query(read))
            cluster.tick(2)
            assert [flushing.data(read)] == [*map(value, outcomes)], read
            large_count += bool(host.state.unstored.large)

    assert large_count > 20
    for host in cluster.hosts:
        host.state.flush()
    assert 1 == len({host.state.record.state_hash for host in cluster.hosts})
    assert 0 == behind.state.mismatches.total


def test_read_after_a_schema_change_waits_for_the_store(leader: Host) -> None:
    leader.is_disk_behind = True
    leader.data(write(1, 5, 0))
    leader.data('Collection.create({name: "C"}).name')
    outcomes = leader.submit(query("[B.all().count(), C.all().count()]"))
    leader.cluster.tick(5)
    assert not outcomes

    leader.is_disk_behind = False
    leader.cluster.tick()

    assert [[5, 0]] == [*map(value, outcomes)]


@pytest.mark.parametrize("is_behind", [False, True])
def test_large_write_into_a_dead_range_is_found(leader: Host, *, is_behind: bool) -> None:
    leader.data("Set.sequence(1, 60).forEach(n => A.create({id: n + 10}))")
    leader.data("A.all().forEach(doc => doc.delete())")
    leader.cluster.tick(FLUSH_AFTER_TICKS)
    assert 0 == leader.data("A.all().count()")
    assert leader.state.dead_ranges.at(2**62)
    leader.is_disk_behind = is_behind

    leader.data(f"{write(1, 5, 0)}\nA.create({{id: 30}}).id")
    outcomes = leader.submit(query("A.all().count()"))
    leader.cluster.tick(2)

    assert [1] == [*map(value, outcomes)]


class Recorder(list[Change]):
    """A `Subscriber` that keeps its changes."""

    changes_max = 100
    __hash__ = object.__hash__  # type: ignore[assignment]

    def on_changes(self, changes: list[Change]) -> None:
        self.extend(changes)

    def on_state_replaced(self) -> None:
        raise AssertionError("the subscription has failed")


@pytest.mark.parametrize("is_behind", [False, True])
def test_subscriptions_learn_of_a_large_entry_once(leader: Host, *, is_behind: bool) -> None:
    live, recorder = LiveCluster(leader.cluster), Recorder()
    client = live.subscribe(
        leader, point="B.byId(3)?.n", range="B.byTag(7).count()", other="A.all().count()"
    )
    with leader.state.read() as reader:
        coll = leader.state.schema(reader, leader.state.last_ts, 0).names["B"].id
    leader.state.subscriptions.add(collection_key_range(0, coll), recorder)  # type: ignore[arg-type]
    statistics = live.live[leader].statistics
    before = statistics.evaluations_total
    leader.is_disk_behind = is_behind

    leader.data(write(1, 5, 0))
    live.run(0.1 if is_behind else 1)

    assert is_behind == bool(leader.state.unstored.large)
    assert {"point": 3, "range": 5, "other": 1} == client.results
    leader.is_disk_behind = False
    live.run(1)
    assert 2 == statistics.evaluations_total - before
    assert [1, 2, 3, 4, 5] == [change.doc_id for change in recorder]
