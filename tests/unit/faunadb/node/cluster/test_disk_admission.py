"""Tests for write admission when disk space is low or the log does not commit.

Safety rules are numbered as in docs/internals/safety.md. These tests mainly cover rule 21.
"""

import pytest

from faunadb.errors import TooManyPending
from faunadb.model.codec import QueryResponse, Transaction, encode_payload
from faunadb.node.cluster.disk_admission import append_cost
from faunadb.node.leader.write_errors import NO_SPACE, NO_SPACE_LEFT
from faunadb.node.tenants.budget import BACKLOG_BYTES_MAX
from faunadb.ports import WriteCost
from faunadb.raft.entries import Entry, EntryKind, Index, Term, join_entries
from faunadb.store.catalog.definitions import SYNC_BUILD_DOCUMENTS_MAX
from faunadb.store.catalog.index_backfill import WAITS_FOR_SPACE
from faunadb.store.replicated.idempotency import oldest_request_us
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import SECONDS, stall_log, statuses
from support.texts import incompressible_text


def rejection_message(response: object) -> str:
    assert isinstance(response, TooManyPending), response
    return str(response)


def test_nearly_full_disk_accepts_only_deletes(one: Host) -> None:
    """Ordinary writes are rejected first, then deletes. Reads continue (safety rule 21)."""
    one.data('A.create({id: 1, name: "x"})')
    one.data('A.create({id: 2, name: "y"})')
    one.snapshots.accepts_writes = False
    created, updated = one.execute("A.create({})"), one.execute("A.byId(1)!.update({n: 1})")
    mixed = one.execute("A.byId(2)!.delete()\nA.byId(1)!.update({n: 1})")
    one.data("A.byId(1)!.delete()")
    one.snapshots.accepts_deletes = False
    deleted = one.execute("A.byId(2)!.delete()")

    assert [NO_SPACE] * 3 == [rejection_message(response) for response in (created, updated, mixed)]
    assert NO_SPACE_LEFT == rejection_message(deleted)
    assert ["y"] == one.data("A.all().map(.name).toArray()")


def test_writes_need_free_space_on_majority(three: Cluster) -> None:
    """One full follower is tolerated. Two would both stop, and the quorum would be lost."""
    leader = three.leaders()[-1]
    first, second = three.others(leader)
    first.snapshots.accepts_writes = first.snapshots.accepts_deletes = False
    three.tick(2 * SECONDS)
    leader.data('A.create({id: 101, name: "x"})')
    leader.data('A.create({id: 102, name: "y"})')

    second.snapshots.accepts_writes = False
    three.tick(2 * SECONDS)
    assert NO_SPACE == rejection_message(leader.execute("A.create({})"))
    leader.data("A.byId(101)!.delete()")

    second.snapshots.accepts_deletes = False
    three.tick(2 * SECONDS)
    assert NO_SPACE_LEFT == rejection_message(leader.execute("A.byId(102)!.delete()"))

    first.snapshots.accepts_writes = first.snapshots.accepts_deletes = True
    three.tick(2 * SECONDS)
    leader.data("A.create({})")


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("short_count", "transfers"), [(1, True), (2, False), (3, False)])
def test_leader_low_on_space_transfers_leadership_if_that_helps(
    three: Cluster, short_count: int, *, transfers: bool
) -> None:
    leader = three.leaders()[-1]
    term = leader.member.core.term
    for host in [*three.others(leader), leader][-short_count:]:
        host.snapshots.accepts_writes = False
        three.tick(SECONDS)  # wait for its status report
    three.tick(10 * SECONDS)

    assert term + transfers == leader.member.core.term
    assert transfers == isinstance(leader.execute('A.create({name: "x"})'), QueryResponse)


@pytest.mark.parametrize("is_reachable", [False, True])
def test_free_space_of_unreachable_or_stalled_member_does_not_count(
    three: Cluster, *, is_reachable: bool
) -> None:
    leader = three.leaders()[-1]
    unavailable, low_on_space = three.others(leader)
    if is_reachable:
        unavailable.log.stalled, unavailable.log.sync_age_s = True, 10.0
    else:
        three.isolate(unavailable)
    three.tick(2 * SECONDS)
    leader.data('A.create({name: "x"})')
    low_on_space.snapshots.accepts_writes = False
    three.tick(2 * SECONDS)

    assert NO_SPACE == rejection_message(leader.execute("A.create({})"))


@pytest.mark.slow
def test_full_disk_accepts_internal_entries(one: Host) -> None:
    """Timestamp ceilings and version removals are not client writes (safety rule 21)."""
    one.data('A.create({id: 1, name: "x"})')
    one.snapshots.accepts_writes = one.snapshots.accepts_deletes = False
    last = one.member.core.last.index
    one.cluster.tick(20 * 60 * SECONDS)

    assert "x" == one.data("A.byId(1)!.name")
    assert one.member.core.last.index > last


@pytest.mark.slow
def test_index_build_waits_for_free_space(one: Host) -> None:
    for number in range(SYNC_BUILD_DOCUMENTS_MAX + 1):
        one.data(f'A.create({{name: "{number}"}})')
    one.data('Collection.byName("A")!.update({indexes: {byN: {terms: [{field: "n"}]}}})')
    status = 'Collection.byName("A")!.indexes.byN.status'
    one.snapshots.accepts_writes = False
    one.cluster.tick(2 * SECONDS)
    status_without_space = one.data(status)
    one.snapshots.accepts_writes = True
    one.cluster.tick(2 * SECONDS)

    assert ["building", "complete"] == [status_without_space, one.data(status)]


def test_index_build_leaves_the_last_space_to_writes_and_says_so(one: Host) -> None:
    one.data(f"Set.sequence(0, {SYNC_BUILD_DOCUMENTS_MAX + 1}).forEach(n => A.create({{n: n}}))")
    one.snapshots.has_spare = False
    one.data('Collection.byName("A")!.update({indexes: {byN: {terms: [{field: "n"}]}}})')
    state = 'Collection.byName("A")!.indexes.byN { status, reason }'
    one.cluster.tick(5 * SECONDS)
    version = one.execute("1").schema_version
    one.cluster.tick(3 * SECONDS)

    assert version == one.execute("1").schema_version
    assert {"status": "building", "reason": WAITS_FOR_SPACE} == one.data(state)
    assert 1 == one.member.leadership.index_survey.waiting
    one.data("A.create({n: 1}).id")
    one.snapshots.has_spare = True
    one.cluster.tick(3 * SECONDS)
    assert {"status": "complete", "reason": None} == one.data(state)
    assert 2 == one.data("A.byN(1).count()")


@pytest.mark.slow
def test_paused_index_build_does_not_block_version_removal(one: Host) -> None:
    def is_stored() -> bool:
        one.state.flush()
        with one.kv.read() as reader:
            return any(b"soon gone" in value for _, value in reader.scan(b"", None))

    for number in range(SYNC_BUILD_DOCUMENTS_MAX + 1):
        one.data(f'A.create({{name: "{number}"}})')
    one.data('A.create({id: 1, text: "soon gone"}).id')
    one.data("A.byId(1)!.delete()")
    one.data('Collection.byName("A")!.update({indexes: {byN: {terms: [{field: "n"}]}}})')
    one.snapshots.accepts_writes = False
    assert is_stored()
    for _ in range(3):
        one.cluster.now_s += 3600
        one.cluster.tick(5 * SECONDS)

    assert not is_stored()


@pytest.mark.slow
def test_full_backlog_rejects_new_writes(three: Cluster) -> None:
    """The leader rejects them before Raft drops a whole batch (safety rule 6)."""
    leader = three.leaders()[-1]
    for host in three.others(leader):
        stall_log(host)
    text = f'A.create({{big: "{incompressible_text(60_000)}"}}).id'
    fitting = BACKLOG_BYTES_MAX * 5 // 4 // 62_000  # with the reserve for small writes
    responses = [leader.submit(query(text)) for _ in range(fitting + 20)]
    three.pump()
    early = [outcomes[0] for outcomes in responses if outcomes]
    for host in three.others(leader):
        host.log.stalled = False
    three.tick(20)

    assert all("no memory for this write" in rejection_message(response) for response in early)
    assert 0 < len(early) < 25
    assert {200, TooManyPending} == set(statuses([outcomes[0] for outcomes in responses]))
    assert leader.member.leadership.leader is not None


@pytest.mark.parametrize(
    ("text", "is_accepted"),
    [
        ("B.definition.delete()", True),
        ('Database.byName("child")!.delete()', True),
        ("B.definition.update({indexes: {byN: null}})", True),
        ("B.definition.update({history_days: 0})", True),
        ("B.definition.update({history_days: 7})", True),
        ("B.definition.update({history_days: 8})", False),
        ('B.definition.update({history_days: 0, indexes: {byM: {terms: [{field: "m"}]}}})', False),
        ("B.definition.update({data: {note: 1}})", False),
        ("A.create({})\nB.definition.delete()", False),
        ('Collection.create({name: "C"})', False),
    ],
)
def test_nearly_full_disk_accepts_schema_changes_that_let_data_go(
    one: Host, text: str, *, is_accepted: bool
) -> None:
    one.data('Database.create({name: "child"})')
    one.data(
        'Collection.create({name: "B", history_days: 7, indexes: {byN: {terms: [{field: "n"}]}}})'
    )
    one.snapshots.accepts_writes = False

    assert [200 if is_accepted else TooManyPending] == statuses([one.execute(text)])


def test_write_waits_while_the_leader_gets_space_back(one: Host) -> None:
    one.snapshots.is_reclaiming = True
    outcomes = one.submit(query("A.create({})"))
    one.cluster.tick(SECONDS)
    early = list(outcomes)
    one.snapshots.is_reclaiming = False
    one.cluster.tick(5)

    assert ([], [200]) == (early, statuses(outcomes))


def test_follower_ignores_entries_while_it_gets_space_back(three: Cluster) -> None:
    leader = three.leaders()[-1]
    follower, term = three.others(leader)[0], leader.member.core.term
    follower.snapshots.is_reclaiming = True
    leader.data("A.create({})")
    three.tick(3 * SECONDS)
    assert follower.member.core.last.index < leader.member.core.last.index
    follower.snapshots.is_reclaiming = False
    three.tick(SECONDS)

    assert follower.member.core.last == leader.member.core.last
    assert term == leader.member.core.term


def test_idempotency_records_expire_while_writes_are_refused(one: Host) -> None:
    """Otherwise a volume that they have filled would stay full."""

    def has_records() -> bool:
        one.state.flush()
        with one.kv.read() as reader:
            return oldest_request_us(reader) is not None

    one.data("A.create({})")
    one.snapshots.accepts_writes = False
    assert has_records()
    one.cluster.now_s += 200
    one.cluster.tick(2 * SECONDS)

    assert not has_records()


@pytest.mark.slow
def test_truncated_entries_release_their_space(three: Cluster) -> None:
    """Otherwise all later writes stay claimed until the log is as long as it was."""
    old = three.leaders()[-1]
    three.isolate(old)
    for _ in range(200):
        old.submit(query("A.create({})", timeout_ms=100))  # too short to be sent again
    new = three.elect(after=old)
    three.heal()
    three.tick(SECONDS)
    new.member.transfer_leadership(old.id)
    three.tick(SECONDS)
    assert old is three.leaders()[-1]
    old.snapshots.room_bytes = 100_000

    for _ in range(10):
        old.data(f'A.create({{text: "{incompressible_text(20_000)}"}}).id')
        three.tick(20)


def test_follower_counts_the_keys_of_large_entries() -> None:
    writes = tuple((b"%025d" % number, b"\0") for number in range(1000))
    payload = encode_payload(Transaction(1, 1, writes))
    block = join_entries([Entry.make(Term(1), Index(1), EntryKind.DATA, payload)])

    assert WriteCost(len(block), 1000) == append_cost(block)
    assert WriteCost(len(block) - 1) == append_cost(block[:-1])
