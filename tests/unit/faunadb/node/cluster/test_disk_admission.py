"""Write admission when disk space is short or the log does not commit (safety rule 21)."""

import pytest

from faunadb.errors import TooManyPending
from faunadb.model.codec import QueryResponse
from faunadb.node.leader import BACKLOG_BYTES_MAX, BACKLOG_FULL, NO_SPACE, NO_SPACE_LEFT
from faunadb.store.catalog_writes import SYNC_BUILD_DOCUMENTS_MAX
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import SECONDS, held, statuses


def refused(answer: object) -> str:
    assert isinstance(answer, TooManyPending), answer
    return str(answer)


def test_a_disk_that_is_nearly_full_takes_deletes(one: Host) -> None:
    """Ordinary writes are refused first; at the very end all are; reads go on (SAFETY 21)."""
    one.data('A.create({id: 1, name: "x"})')
    one.data('A.create({id: 2, name: "y"})')
    one.snapshots.takes_writes = False
    created, updated = one.ask("A.create({})"), one.ask("A.byId(1)!.update({n: 1})")
    mixed = one.ask("A.byId(2)!.delete()\nA.byId(1)!.update({n: 1})")
    one.data("A.byId(1)!.delete()")
    one.snapshots.takes_deletes = False
    deleted = one.ask("A.byId(2)!.delete()")

    assert [NO_SPACE] * 3 == [refused(answer) for answer in (created, updated, mixed)]
    assert NO_SPACE_LEFT == refused(deleted)
    assert ["y"] == one.data("A.all().map(.name).toArray()")


def test_writes_need_room_on_a_majority_of_disks(three: Cluster) -> None:
    """One full follower stops nobody; two that filled up would end, and the quorum with them."""
    leader = three.leaders()[-1]
    first, second = three.others(leader)
    first.snapshots.takes_writes = first.snapshots.takes_deletes = False
    three.tick(2 * SECONDS)
    leader.data('A.create({id: 101, name: "x"})')
    leader.data('A.create({id: 102, name: "y"})')

    second.snapshots.takes_writes = False
    three.tick(2 * SECONDS)
    assert NO_SPACE == refused(leader.ask("A.create({})"))
    leader.data("A.byId(101)!.delete()")

    second.snapshots.takes_deletes = False
    three.tick(2 * SECONDS)
    assert NO_SPACE_LEFT == refused(leader.ask("A.byId(102)!.delete()"))

    first.snapshots.takes_writes = first.snapshots.takes_deletes = True
    three.tick(2 * SECONDS)
    leader.data("A.create({})")


@pytest.mark.parametrize(("short_count", "hands_over"), [(1, True), (2, False), (3, False)])
def test_a_leader_that_is_short_of_space_hands_over_if_that_helps(
    three: Cluster, short_count: int, *, hands_over: bool
) -> None:
    leader = three.leaders()[-1]
    term = leader.member.core.term
    for host in [*three.others(leader), leader][-short_count:]:
        host.snapshots.takes_writes = False
        three.tick(SECONDS)  # until it has said so
    three.tick(10 * SECONDS)

    assert term + hands_over == leader.member.core.term
    assert hands_over == isinstance(leader.ask('A.create({name: "x"})'), QueryResponse)


@pytest.mark.parametrize("is_heard", [False, True])
def test_the_room_of_a_member_that_is_gone_or_hangs_helps_nobody(
    three: Cluster, *, is_heard: bool
) -> None:
    leader = three.leaders()[-1]
    gone, short = three.others(leader)
    if is_heard:
        gone.log.hangs, gone.log.sync_age_s = True, 10.0
    else:
        three.isolate(gone)
    three.tick(2 * SECONDS)
    leader.data('A.create({name: "x"})')
    short.snapshots.takes_writes = False
    three.tick(2 * SECONDS)

    assert NO_SPACE == refused(leader.ask("A.create({})"))


def test_a_full_disk_takes_what_the_cluster_needs(one: Host) -> None:
    """Ceilings, and removals of old versions, are no client's writes (SAFETY 21)."""
    one.data('A.create({id: 1, name: "x"})')
    one.snapshots.takes_writes = one.snapshots.takes_deletes = False
    last = one.member.core.last.index
    one.cluster.tick(20 * 60 * SECONDS)

    assert "x" == one.data("A.byId(1)!.name")
    assert one.member.core.last.index > last


def test_an_index_waits_for_space(one: Host) -> None:
    """Building it makes the state larger; it is built when there is space again."""
    for number in range(SYNC_BUILD_DOCUMENTS_MAX + 1):
        one.data(f'A.create({{name: "{number}"}})')
    one.data('Collection.byName("A")!.update({indexes: {byN: {terms: [{field: "n"}]}}})')
    status = 'Collection.byName("A")!.indexes.byN.status'
    one.snapshots.takes_writes = False
    one.cluster.tick(2 * SECONDS)
    without = one.data(status)
    one.snapshots.takes_writes = True
    one.cluster.tick(2 * SECONDS)

    assert ["building", "complete"] == [without, one.data(status)]


def test_an_index_that_waits_for_space_holds_up_no_removal(one: Host) -> None:
    def is_stored() -> bool:
        one.state.flush()
        with one.kv.read() as reader:
            return any(b"soon gone" in value for _, value in reader.scan(b"", None))

    for number in range(SYNC_BUILD_DOCUMENTS_MAX + 1):
        one.data(f'A.create({{name: "{number}"}})')
    one.data('A.create({id: 1, text: "soon gone"}).id')
    one.data("A.byId(1)!.delete()")
    one.data('Collection.byName("A")!.update({indexes: {byN: {terms: [{field: "n"}]}}})')
    one.snapshots.takes_writes = False
    assert is_stored()
    for _ in range(3):
        one.cluster.now_s += 3600
        one.cluster.tick(5 * SECONDS)

    assert not is_stored()


def test_a_log_that_does_not_commit_refuses_what_is_large(three: Cluster) -> None:
    """Before the core refuses a whole turn; what was proposed goes on (SAFETY 6)."""
    leader = three.leaders()[-1]
    for host in three.others(leader):
        held(host)
    text = f'A.create({{big: "{"y" * 60_000}"}}).id'
    answers = [leader.submit(query(text)) for _ in range(BACKLOG_BYTES_MAX // 60_000 + 20)]
    three.pump()
    early = [found[0] for found in answers if found]
    for host in three.others(leader):
        host.log.hangs = False
    three.tick(20)

    assert {BACKLOG_FULL} == {refused(answer) for answer in early}
    assert 0 < len(early) < 25
    assert {200, TooManyPending} == set(statuses([found[0] for found in answers]))
    assert leader.member.leadership is not None
