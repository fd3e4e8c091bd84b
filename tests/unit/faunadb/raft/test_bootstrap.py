"""Tests for starting a Raft core from a log and a snapshot, and for bootstrapping a cluster."""

import msgspec
import pytest

from faunadb.errors import Corrupt
from faunadb.raft import Core, CoreConfig, bootstrap_cluster, restore
from faunadb.raft.core import force_new_cluster
from faunadb.raft.entries import (
    NO_ENTRY,
    Configuration,
    Entry,
    EntryId,
    EntryKind,
    HardState,
    Index,
    MemberId,
    Peer,
    SnapshotMeta,
    Term,
    decode_configuration,
)
from faunadb.raft.events import (
    ApplyPaused,
    EvictionAllowed,
    LogRead,
    Proposed,
    ReadLog,
    Received,
    Role,
    SnapshotPersisted,
    Tick,
)
from faunadb.raft.messages import (
    InstallSnapshot,
)
from support.raft.cluster import (
    CONFIG,
    Cluster,
    cluster_with_leader,
    core,
    nonce_of,
    own_term_committed,
    peer,
)

ONE = MemberId(1)


def meta(term: int, index: int) -> SnapshotMeta:
    _, configuration = core(Cluster.with_voters(3), 1).configuration
    first = EntryId(Term(1), Index(1))
    return SnapshotMeta(EntryId(Term(term), Index(index)), configuration, first)


def data(term: int, index: int) -> Entry:
    return Entry.make(Term(term), Index(index), EntryKind.DATA, b"x")


HARD = HardState(Term(5), MemberId(0), Index(3))


@pytest.mark.parametrize(
    ("entries", "base", "kept", "stale_from"),
    [
        ([], (4, 10), [], None),
        ([(4, 8), (4, 9)], (4, 10), [], None),  # the snapshot covers all entries
        ([(4, 11), (5, 12)], (4, 10), [11, 12], None),
        ([(4, 9), (4, 10), (5, 11)], (4, 9), [10, 11], None),  # the first entry becomes the base
        ([(3, 9), (3, 10), (3, 11)], (4, 10), [], 11),  # contradicts the snapshot
        ([(3, 11)], (4, 10), [], 11),
    ],
)
def test_restore_discards_log_that_contradicts_snapshot(
    entries: list[tuple[int, int]], base: tuple[int, int], kept: list[int], stale_from: int | None
) -> None:
    """A crash between installing a snapshot and truncating the log leaves such a log."""
    found = restore(HARD, meta(4, 10), [data(*e) for e in entries], applied=Index(10))

    assert EntryId(Term(base[0]), Index(base[1])) == found.base
    assert kept == [entry.index for entry in found.entries]
    assert stale_from == found.stale_from


def test_first_write_after_restart_truncates_stale_tail() -> None:
    found = restore(HARD, meta(4, 10), [data(3, 11)], applied=Index(10))
    restarted = Core(CONFIG, ONE, nonce_of(1), found)

    update = restarted.step(Tick(0.0))

    assert update.write is not None
    assert update.write.truncate_from == 11


def test_restore_keeps_first_entry_of_uncompacted_log() -> None:
    _, first = bootstrap_cluster(peer(1))
    snapshot = msgspec.structs.replace(meta(1, 1), id=first[0].id)
    found = restore(HARD, snapshot, [*first, data(2, 2)], applied=Index(1))

    assert found.base == NO_ENTRY
    assert [1, 2] == [entry.index for entry in found.entries]


def test_restore_detects_missing_entries() -> None:
    """Covers a gap after the snapshot, a log without a start and a state older than the log."""
    with pytest.raises(Corrupt, match="missing"):
        restore(HARD, meta(4, 10), [data(4, 12)], applied=Index(10))
    with pytest.raises(Corrupt, match="no beginning"):
        restore(HARD, None, [data(4, 12)], applied=Index(0))
    with pytest.raises(Corrupt, match="older than the log"):
        restore(HARD, meta(4, 10), [], applied=Index(3))


def test_entries_missing_from_memory_are_applied_from_disk() -> None:
    """The member applies all of them in order before it campaigns."""
    _, first = bootstrap_cluster(peer(1))
    stored = [*first, *(data(1, index) for index in range(2, 9))]
    log = [first[0], *(entry.as_stub() for entry in stored[1:6]), *stored[6:]]
    hard = HardState(Term(1), MemberId(0), Index(8))
    restarted = Core(CONFIG, ONE, nonce_of(1), restore(hard, None, log, applied=Index(2)))
    assert (6, {ONE}) == (
        restarted.base.index,
        {p.id for p in restarted.configuration.value.voters},
    )

    (request,) = restarted.step(Tick(0.0)).read_log
    assert ReadLog(ONE, Index(2)) == request
    for _ in range(3 * CONFIG.election_ticks):
        assert restarted.step(Tick(0.0)).committed == ()
    assert Role.FOLLOWER is restarted.role

    update = restarted.step(LogRead(ONE, Index(2), stored[1].id, tuple(stored[2:5])))
    assert [3, 4, 5] == [entry.index for entry in update.committed]
    assert (ReadLog(ONE, Index(5)),) == update.read_log
    update = restarted.step(LogRead(ONE, Index(5), stored[4].id, tuple(stored[5:])))
    assert ([6], ()) == ([entry.index for entry in update.committed], update.read_log)
    assert [7, 8] == [entry.index for entry in restarted.step(Tick(0.0)).committed]
    assert Role.CANDIDATE is restarted.role


def test_paused_replay_holds_one_batch_and_resumes() -> None:
    _, first = bootstrap_cluster(peer(1))
    stored = [*first, *(data(1, index) for index in range(2, 9))]
    log = [first[0], *(entry.as_stub() for entry in stored[1:6]), *stored[6:]]
    hard = HardState(Term(1), MemberId(0), Index(8))
    restarted = Core(CONFIG, ONE, nonce_of(1), restore(hard, None, log, applied=Index(2)))
    assert (ReadLog(ONE, Index(2)),) == restarted.step(ApplyPaused(paused=True)).read_log

    update = restarted.step(LogRead(ONE, Index(2), stored[1].id, tuple(stored[2:5])))
    assert ((), ()) == (update.committed, update.read_log)

    update = restarted.step(ApplyPaused(paused=False))
    assert [3, 4, 5] == [entry.index for entry in update.committed]
    assert (ReadLog(ONE, Index(5)),) == update.read_log


def test_snapshot_supersedes_pending_log_read() -> None:
    """The result of the read is ignored, and no further read is requested."""
    _, first = bootstrap_cluster(peer(1))
    log = [first[0], *(data(1, index).as_stub() for index in range(2, 9))]
    hard = HardState(Term(1), MemberId(0), Index(8))
    restarted = Core(CONFIG, ONE, nonce_of(1), restore(hard, None, log, applied=Index(1)))
    assert restarted.step(Tick(0.0)).read_log
    snapshot = meta(1, 20)
    late = LogRead(ONE, Index(1), first[0].id, (data(1, 2),))

    restarted.step(Received(InstallSnapshot(MemberId(2), Term(1), snapshot), nonce_of(2)))
    assert ((), ()) == (restarted.step(late).committed, restarted.step(late).read_log)
    restarted.step(SnapshotPersisted(snapshot))
    assert ((), ()) == (restarted.step(late).committed, restarted.step(late).read_log)
    assert 20 == restarted.base.index


def test_snapshot_covered_by_log_only_advances_commit_index() -> None:
    cluster = cluster_with_leader()
    cluster.step(1, Proposed([b"x"]))
    cluster.deliver()
    cluster.sync(2)
    assert core(cluster, 2).commit == 2
    snapshot = msgspec.structs.replace(meta(2, 3), id=core(cluster, 1).last)

    update = cluster.step(2, Received(InstallSnapshot(ONE, Term(2), snapshot), nonce_of(1)))

    assert update.install_snapshot is None
    assert [3] == [entry.index for entry in update.committed]


def test_candidate_installs_snapshot_and_steps_down() -> None:
    """It lacks committed entries and cannot win. The rest of its log is truncated."""
    cluster = cluster_with_leader()
    cluster.isolate(3)
    disk = cluster.members[3].disk
    disk.entries.append(data(2, 3))  # a tail that no other member has
    disk.entries.append(data(2, 4))
    cluster.crash(3)
    cluster.restart(3)
    for _ in range(2 * CONFIG.election_ticks):
        cluster.tick(3)
    assert core(cluster, 3).role is Role.PRE_CANDIDATE

    snapshot = meta(3, 3)
    message = InstallSnapshot(ONE, Term(3), snapshot)
    update = core(cluster, 3).step(Received(message, nonce_of(1)))

    assert snapshot == update.install_snapshot
    assert core(cluster, 3).installing == snapshot
    assert core(cluster, 3).role is Role.FOLLOWER
    update = core(cluster, 3).step(SnapshotPersisted(snapshot))
    assert update.write is not None
    assert update.write.truncate_from == 4
    assert core(cluster, 3).last == snapshot.id


def test_snapshot_carries_configuration_and_its_entry_id() -> None:
    """Membership changes need the entry ID for compare-and-set."""
    cluster = Cluster.with_voters(3)
    cluster.add(4)
    snapshot = meta(2, 9)
    message = InstallSnapshot(ONE, Term(2), snapshot)

    cluster.step(4, Received(message, nonce_of(1)))
    cluster.install(4)

    assert core(cluster, 4).joined
    assert (snapshot.configuration_id, snapshot.configuration) == core(
        cluster, 4
    ).committed_configuration
    assert core(cluster, 4).base == snapshot.id


def test_snapshot_without_configuration_id_is_rejected() -> None:
    """Without the ID, members would disagree on the value that compare-and-set expects."""
    cluster = Cluster.with_voters(3)
    snapshot = msgspec.structs.replace(meta(2, 9), configuration_id=NO_ENTRY)
    core(cluster, 2).step(Received(InstallSnapshot(ONE, Term(2), snapshot), nonce_of(1)))

    assert core(cluster, 2).installing is None


def test_compaction_stops_at_applied_index() -> None:
    cluster = cluster_with_leader()
    cluster.step(1, Proposed([b"x"]))

    core(cluster, 1).step(EvictionAllowed(Index(99)))

    assert core(cluster, 1).base.index == core(cluster, 1).applied == 2
    assert [3] == [entry.index for entry in core(cluster, 1).entries_after(Index(2))]


def test_committed_after_returns_bounded_batches() -> None:
    """A batch has only committed entries, and at least one even if that exceeds the byte limit."""
    cluster = cluster_with_leader()
    for payload in (b"a" * 50, b"b" * 50, b"c" * 50):
        cluster.step(1, Proposed([payload]))
    leader = core(cluster, 1)

    def batch(index: int, through: int, entries: int, size: int) -> list[int]:
        found = leader.committed_after(
            Index(index), Index(through), entries_max=entries, bytes_max=size
        )
        return [entry.index for entry in found]

    assert leader.commit < leader.last.index
    commit = leader.commit
    assert [*range(1, commit + 1)] == batch(0, 99, 99, 1 << 20)
    assert [] == batch(commit, 99, 99, 1 << 20)
    assert [1] == batch(0, 99, 1, 1 << 20) == batch(0, 99, 99, 1) == batch(0, 1, 99, 1 << 20)


def test_force_new_cluster_commits_survivors_whole_log() -> None:
    """The survivor appends a single-voter configuration, which commits all earlier entries."""
    tail = tuple(Entry.make(Term(4), Index(at), EntryKind.DATA, b"tail") for at in (1, 2, 3))
    old = HardState(Term(5), MemberId(3), Index(1))
    own_peer = Peer(MemberId(2), "b", nonce_of(2))
    hard_state, new_entries = force_new_cluster(own_peer, old, Index(3), MemberId(7), [b"closed"])

    assert HardState(Term(6), MemberId(2), Index(5)) == hard_state
    assert [(6, 4), (6, 5)] == [(entry.term, entry.index) for entry in new_entries]
    alone = Configuration(voters=(own_peer,), highest_member_id=MemberId(7))
    assert alone == decode_configuration(new_entries[0].payload)
    found = restore(hard_state, None, (*tail, *new_entries), applied=Index(0), joined=True)
    survivor = Core(CoreConfig(), MemberId(2), nonce_of(2), found)
    assert (5, alone) == (survivor.commit, survivor.configuration.value)
    assert [1, 2, 3, 4, 5] == [e.index for e in survivor.step(Tick(0.5)).committed]


def test_bootstrap_creates_one_committed_configuration() -> None:
    """The entry has term 1 and index 1. The member leads as soon as it has ticked and synced."""
    hard_state, entries = bootstrap_cluster(peer(1))

    assert HardState(Term(1), ONE, Index(1)) == hard_state
    assert [(1, 1, EntryKind.CONFIGURATION)] == [(e.term, e.index, e.kind) for e in entries]
    cluster = Cluster()
    cluster.bootstrap()
    cluster.tick(1)
    cluster.run_until_idle()
    assert core(cluster, 1).role is Role.LEADER
    assert own_term_committed(core(cluster, 1))


def test_only_leader_reports_peer_progress() -> None:
    cluster = cluster_with_leader(2, learners=(3,))

    views = core(cluster, 1).progress()

    assert [(2, 2, nonce_of(2)), (3, 2, nonce_of(3))] == [
        (view.member, view.match, view.nonce) for view in views
    ]
    assert not core(cluster, 2).progress()
    assert core(cluster, 1).member == core(cluster, 2).leader == core(cluster, 2).vote == 1
