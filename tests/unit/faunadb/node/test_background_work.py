"""Tests of the pace of index builds and history removal, in virtual time."""

import pytest

from faunadb.node.member import TICK_S, TIMEOUT_CHECK_EVERY_TICKS
from faunadb.store.catalog import index_backfill
from faunadb.store.history import mvcc_gc
from faunadb.store.keyspace import keys
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import SECONDS, statuses, value

DOCUMENTS = 150
STEP = 10
ADD_INDEX = 'A.definition.update({indexes: {byN: {terms: [{field: "n"}]}}})\nnull'
STATUS = "A.definition.indexes.byN.status"


@pytest.fixture(autouse=True)
def small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(index_backfill, "STEP_ENTRIES_MAX", STEP)
    monkeypatch.setattr(mvcc_gc, "VISITED_KEYS_MAX", STEP)


def start(size: int = 1) -> Host:
    leader = Cluster(size).elect()
    leader.data('Collection.create({name: "A"})')
    for_each(leader, "A.create({id: n, n: n})")
    return leader


def for_each(leader: Host, body: str, every: int = 1) -> None:
    for first in range(0, DOCUMENTS, 50):
        leader.data(f"{list(range(first, first + 50, every))}.forEach(n => {body})")


def stored_keys(host: Host, head: bytes) -> int:
    host.state.flush()
    with host.kv.read() as reader:
        return sum(1 for _ in reader.scan(head, keys.successor(head)))


def begin_build(leader: Host) -> None:
    """Add an index and let the leader propose the first step, without delivering it."""
    leader.data(ADD_INDEX)
    for _ in range(TIMEOUT_CHECK_EVERY_TICKS):
        leader.cluster.now_s += TICK_S
        leader.member.tick()


def test_index_build_takes_the_next_step_when_the_last_has_committed() -> None:
    leader = start(3)
    begin_build(leader)

    leader.cluster.pump()

    assert "complete" == leader.data(STATUS)


def test_index_build_does_not_run_ahead_of_its_commits() -> None:
    leader = start()
    before = leader.member.core.last.index
    begin_build(leader)
    leader.log.stalled = True

    leader.cluster.pump()

    assert before + 2 == leader.member.core.last.index  # the definition and one step


def test_queries_take_turns_with_an_index_build() -> None:
    leader = start()
    begin_build(leader)
    outcomes = [leader.submit(query(text)) for text in ("A.create({n: -1}).n", STATUS)]

    leader.cluster.pump()

    assert [200, 200] == statuses([outcome for (outcome,) in outcomes])
    assert "building" == value(outcomes[1][0])
    assert "complete" == leader.data(STATUS)


def test_leadership_transfer_interrupts_an_index_build() -> None:
    leader = start(3)
    begin_build(leader)

    leader.member.transfer_leadership()
    leader.cluster.pump()

    (successor,) = leader.cluster.leaders()
    assert successor is not leader
    assert STEP == stored_keys(successor, keys.INDEXES)
    leader.cluster.tick(SECONDS)
    assert "complete" == successor.data(STATUS)


def test_index_build_claims_disk_space_for_each_step() -> None:
    """Between two measurements of the disk, the steps may use only the space that was free."""
    leader = start()
    leader.cluster.tick(SECONDS)
    begin_build(leader)
    leader.snapshots.room_bytes = 5000

    leader.cluster.pump()

    assert STEP < stored_keys(leader, keys.INDEXES) < DOCUMENTS
    leader.cluster.tick(2 * SECONDS)
    assert "complete" == leader.data(STATUS)


@pytest.mark.parametrize(("every", "is_fast"), [(1, True), (10, False)])
def test_history_is_removed_without_pauses_only_where_there_is_much(
    every: int, *, is_fast: bool
) -> None:
    leader, head = start(), keys.collection_prefix(0, 1024)
    for_each(leader, "A.byId(n)!.update({m: 1})", every)
    versions = stored_keys(leader, head)
    leader.cluster.tick(SECONDS)  # The first sweep ends.
    leader.cluster.now_s += 3600
    for _ in range(5 * SECONDS):
        leader.cluster.tick()
        if stored_keys(leader, head) < versions:
            break

    assert is_fast == (stored_keys(leader, head) == DOCUMENTS)
    leader.cluster.tick(5 * SECONDS)
    assert DOCUMENTS == stored_keys(leader, head)
