"""Tests of the log archiver under member failures, store outages and incarnation changes."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest

from faunadb.backup.archive import archiver
from faunadb.backup.archive.archiver import READY_LAG_S, ArchiveLimits, Archiver, Lag
from faunadb.backup.archive_format import (
    ArchiveListing,
    Incarnation,
    Range,
    archive_folder,
    decode_segment,
    encode_segment,
    parse_listing,
)
from faunadb.backup.catalog import read_catalog
from faunadb.backup.manifest import encode_manifest
from faunadb.backup.member_client import (
    LogBatch,
    LogGone,
    MemberFailed,
    MemberLogStatus,
    Survey,
    rank_members,
)
from faunadb.backup.replay import stored_read_point
from faunadb.backup.stores.object_store import (
    FolderObjectStore,
    ObjectStore,
    StoredObject,
    StoreFailed,
)
from faunadb.model.codec import HashPoint, RaiseCeiling, Transaction, encode_payload
from faunadb.node.admin.models import ReadPointReport
from faunadb.raft.entries import Entry, EntryKind, Index, Term
from support.backup import CLUSTER_ID, SALT, STARTED_US, apply_log, make_log, make_manifest
from support.store import MemoryKeyValue

pytestmark = pytest.mark.anyio
HANG_S = 30
FIRST, SECOND = Incarnation(1, SALT), Incarnation(2, "22" * 16)
FAST_LIMITS = ArchiveLimits(segment_bytes=1, every_s=0.0, poll_s=0.001, gap_timeout_s=0.05)


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


def ceiling(index: int) -> Entry:
    return Entry.make(Term(1), Index(index), EntryKind.DATA, encode_payload(RaiseCeiling(index)))


def entry(index: int, term: int = 1) -> Entry:
    payload = Transaction(STARTED_US + index, 0, ()) if index % 2 else HashPoint()
    return Entry.make(Term(term), Index(index), EntryKind.DATA, encode_payload(payload))


class Member(msgspec.Struct):
    """A fake member whose log holds the entries from `first` to `commit`."""

    commit: int = 0
    first: int = 1
    incarnation: Incarnation = FIRST
    is_leader: bool = False
    reachable: bool = True
    rejects_reads: bool = False
    disconnects: bool = False  # the log stream ends before the first entry


class FakeMembers:
    """A log source backed by a list of fake members. A member's address is its list index."""

    def __init__(self, *members: Member) -> None:
        self.members = list(members)
        self.reads: list[tuple[int, int]] = []
        self.batch_entries = 100
        self.surveys = 0
        self.ceilings: set[int] = set()  # the entries that read points have appended
        self.has_read_points = False

    async def survey(self) -> Survey:
        await asyncio.sleep(0)
        self.surveys += 1
        statuses = [
            MemberLogStatus(str(at), each.incarnation, each.commit, each.is_leader)
            for at, each in enumerate(self.members)
            if each.reachable
        ]
        unreachable = [str(at) for at, each in enumerate(self.members) if not each.reachable]
        return Survey(tuple(statuses), tuple(unreachable))

    async def read(self, address: str, start: int, bytes_max: int) -> LogBatch:
        await asyncio.sleep(0)
        assert bytes_max > 0
        member = self.members[int(address)]
        self.reads.append((int(address), start))
        if member.rejects_reads:
            raise MemberFailed(f"{address} rejected the read")
        if start < member.first:
            raise LogGone(member.first)
        if member.disconnects:
            return LogBatch(member.incarnation, member.commit, [])
        last = min(member.commit, start + self.batch_entries - 1)
        entries = [(ceiling if at in self.ceilings else entry)(at) for at in range(start, last + 1)]
        return LogBatch(member.incarnation, member.commit, entries)

    async def read_point(self, address: str) -> ReadPointReport:
        if not self.has_read_points:
            raise MemberFailed("no read point")
        member = self.members[int(address)]
        member.commit += 1
        self.ceilings.add(member.commit)
        return ReadPointReport(*member.incarnation, member.commit, STARTED_US + member.commit)


class FlakyObjectStore:
    """A folder store whose writes fail while `is_down` is set."""

    def __init__(self, root: Path) -> None:
        self._objects: ObjectStore = FolderObjectStore(root)
        self.is_down = False

    def put(self, key: str, data: bytes | bytearray) -> None:
        if self.is_down:
            raise StoreFailed("the store is down")
        self._objects.put(key, data)

    def put_new(self, key: str, data: bytes | bytearray) -> None:
        raise AssertionError(key)

    def get(self, key: str, bytes_max: int) -> memoryview:
        return self._objects.get(key, bytes_max)

    def list(self, prefix: str, after: str = "") -> Iterator[StoredObject]:
        return self._objects.list(prefix, after)

    def delete(self, key: str) -> None:
        raise AssertionError(key)


class Harness:
    """An archiver with fake members and a store. `until` runs it until a condition is true."""

    def __init__(self, folder: Path, *members: Member, limits: ArchiveLimits = FAST_LIMITS) -> None:
        self.members = FakeMembers(*members)
        self.objects = FlakyObjectStore(folder)
        self.events: list[tuple[str, dict[str, Any]]] = []
        self._task: asyncio.Task[None] | None = None
        self._create_archiver(limits)

    def _create_archiver(self, limits: ArchiveLimits) -> None:
        def log(event: str, **fields: object) -> None:
            self.events.append((event, fields))

        self.archive = Archiver(CLUSTER_ID, self.objects, self.members, limits, log)

    async def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
            self._task = None

    async def restart(self) -> None:
        """Replace the archiver with a new one, as a process restart would."""
        await self.stop()
        self._create_archiver(FAST_LIMITS)

    async def until(self, condition: Callable[[], object]) -> None:
        if self._task is None:
            self._task = asyncio.create_task(self.archive.run())
        async with asyncio.timeout(HANG_S):
            while not condition():
                assert not self._task.done(), self._task.result()
                await asyncio.sleep(0.001)

    async def until_archived(self, index: int) -> None:
        await self.until(lambda: self.archive.status().archived_index >= index)

    def listing(self, incarnation: Incarnation = FIRST) -> ArchiveListing:
        folder = archive_folder(CLUSTER_ID, incarnation)
        return parse_listing(stored.key for stored in self.objects.list(folder))

    def indexes(self, incarnation: Incarnation = FIRST) -> list[int]:
        """Return the archived indexes. An entry that was uploaded twice is listed once."""
        indexes: list[int] = []
        for segment in self.listing(incarnation).segments:
            block = self.objects.get(segment.key, 1 << 30)
            indexes += [each.index for each in decode_segment(segment, block)]
        return sorted(set(indexes))


MakeHarness = Callable[..., Harness]


@pytest.fixture
async def make_harness(tmp_path: Path) -> AsyncIterator[MakeHarness]:
    """Provide a factory for harnesses that share one folder and are stopped after the test."""
    harnesses: list[Harness] = []

    def factory(*members: Member, limits: ArchiveLimits = FAST_LIMITS) -> Harness:
        harnesses.append(Harness(tmp_path, *members, limits=limits))
        return harnesses[-1]

    yield factory
    for harness in harnesses:
        await harness.stop()


async def test_committed_entries_are_archived_once_in_order(make_harness: MakeHarness) -> None:
    """The status reports the last archived index and timestamp."""
    harness = make_harness(Member(40), Member(41, is_leader=True))
    harness.members.batch_entries = 7
    await harness.until_archived(40)
    harness.members.members[0].commit = 55
    await harness.until_archived(55)
    status = harness.archive.status()

    assert [*range(1, 56)] == harness.indexes()
    assert 55 == sum(each.last - each.first + 1 for each in harness.listing().segments)
    assert (55, STARTED_US + 55, []) == (status.archived_index, status.archived_ts, status.gaps)
    assert harness.archive.is_ready
    assert {0} == {address for address, _ in harness.members.reads}, "read from the leader"


async def test_segment_is_not_written_until_full_or_old(make_harness: MakeHarness) -> None:
    harness = make_harness(
        Member(10), limits=FAST_LIMITS._replace(segment_bytes=1 << 20, every_s=1e6)
    )
    await harness.until(lambda: harness.members.surveys > 5)

    assert [] == harness.indexes()
    await harness.restart()
    await harness.until_archived(10)
    assert [*range(1, 11)] == harness.indexes()


async def test_buffered_entries_are_written_after_all_members_fail(
    make_harness: MakeHarness,
) -> None:
    """The buffer may then be the only remaining copy of those entries."""
    harness = make_harness(
        Member(10), limits=FAST_LIMITS._replace(segment_bytes=1 << 20, every_s=0.2)
    )
    await harness.until(lambda: harness.members.reads)
    harness.members.members[0].reachable = False
    await harness.until_archived(10)

    assert "no member is reachable" in harness.archive.status().problem
    assert [*range(1, 11)] == harness.indexes()


async def test_buffered_entries_are_written_on_shutdown(make_harness: MakeHarness) -> None:
    """No member may be left by the time the next archiver starts."""
    harness = make_harness(
        Member(10), limits=FAST_LIMITS._replace(segment_bytes=1 << 20, every_s=1e6)
    )
    await harness.until(lambda: harness.members.surveys > 2)
    await harness.stop()
    await harness.archive.finish()

    assert [*range(1, 11)] == harness.indexes()


async def test_restarted_archiver_resumes_from_the_store(make_harness: MakeHarness) -> None:
    """The archiver keeps no other persistent state."""
    harness = make_harness(Member(10))
    await harness.until_archived(10)
    harness.members.members[0].commit = 20
    harness.members.reads.clear()
    await harness.restart()
    await harness.until_archived(20)

    assert [*range(1, 21)] == harness.indexes()
    assert 11 == harness.members.reads[0][1]
    await harness.restart()
    await harness.until_archived(20)
    assert STARTED_US + 19 == harness.archive.status().archived_ts


async def test_corrupt_segment_is_logged_and_archiving_continues(
    make_harness: MakeHarness, tmp_path: Path
) -> None:
    harness = make_harness(Member(10))
    await harness.until_archived(10)
    (tmp_path / harness.listing().segments[-1].key).write_bytes(b"nonsense")
    harness.members.members[0].commit = 20
    await harness.restart()
    await harness.until_archived(20)

    assert "segment_corrupt" in {event for event, _ in harness.events}
    assert (11, 20) == (harness.listing().segments[-1].first, harness.listing().last)


async def test_archiver_falls_back_to_other_members(make_harness: MakeHarness) -> None:
    """One member is down, one rejects reads, one has compacted its log, and one has everything."""
    harness = make_harness(
        Member(30, reachable=False),
        Member(30, rejects_reads=True),
        Member(30, first=20),
        Member(30, is_leader=True),
    )
    await harness.until_archived(30)

    assert ([*range(1, 31)], []) == (harness.indexes(), harness.archive.status().gaps)


async def test_entries_compacted_on_all_members_are_recorded_as_gap(
    make_harness: MakeHarness,
) -> None:
    """The gap appears in the store and in the status, also after a restart."""
    harness = make_harness(Member(10))
    await harness.until_archived(10)
    harness.members.members = [Member(40, first=31), Member(40, first=21)]
    await harness.until_archived(40)

    assert ([Range(11, 20)], []) == ([*harness.listing().gaps], harness.listing().holes())
    assert [*range(1, 11), *range(21, 41)] == harness.indexes()
    assert [(11, 20)] == [(gap.first, gap.last) for gap in harness.archive.status().gaps]
    await harness.restart()
    harness.members.members[0].commit = 41
    await harness.until_archived(41)
    assert [(11, 20)] == [(gap.first, gap.last) for gap in harness.archive.status().gaps]


async def test_gap_is_not_recorded_while_a_member_is_unreachable(make_harness: MakeHarness) -> None:
    """That member may still have the entries, so the archiver waits and reports the problem."""
    long_gap_timeout = FAST_LIMITS._replace(gap_timeout_s=1e6)
    harness = make_harness(Member(10), limits=long_gap_timeout)
    await harness.until_archived(10)
    harness.members.members = [Member(40, first=21), Member(40, reachable=False)]
    await harness.until(lambda: "1 others may have them" in harness.archive.status().problem)
    assert () == harness.listing().gaps
    harness.members.members[1].reachable = True
    await harness.until_archived(40)

    assert [*range(1, 41)] == harness.indexes()
    assert "" == harness.archive.status().problem


async def test_gap_is_not_recorded_after_an_interrupted_response(make_harness: MakeHarness) -> None:
    """An interrupted log stream does not prove that the member has compacted the entries."""
    harness = make_harness(Member(10), limits=FAST_LIMITS._replace(gap_timeout_s=1e6))
    await harness.until_archived(10)
    harness.members.members = [Member(40, first=21), Member(40, disconnects=True)]
    await harness.until(lambda: "1 others may have them" in harness.archive.status().problem)
    harness.members.members[1].disconnects = False
    await harness.until_archived(40)

    assert ([*range(1, 41)], ()) == (harness.indexes(), harness.listing().gaps)


async def test_entries_before_the_first_segment_are_not_a_gap(make_harness: MakeHarness) -> None:
    harness = make_harness(Member(40, first=21))
    await harness.until_archived(40)

    assert [*range(21, 41)] == harness.indexes()
    assert ([], ()) == (harness.archive.status().gaps, harness.listing().gaps)


async def test_deleted_segment_is_recorded_as_gap_at_startup(
    make_harness: MakeHarness, tmp_path: Path
) -> None:
    harness = make_harness(Member(5))
    for commit in (5, 10, 15):
        harness.members.members[0].commit = commit
        await harness.until_archived(commit)
    removed = harness.listing().segments[1]
    (tmp_path / removed.key).unlink()
    await harness.restart()
    await harness.until_archived(15)

    assert (Range(removed.first, removed.last),) == harness.listing().gaps


async def test_new_incarnation_is_archived_in_a_new_folder(make_harness: MakeHarness) -> None:
    """The previous folder is left unchanged, and its members are no longer read."""
    harness = make_harness(Member(10))
    await harness.until_archived(10)
    harness.members.members += [Member(8, incarnation=SECOND)]
    await harness.until(lambda: harness.archive.status().incarnation == 2)
    await harness.until_archived(8)
    harness.members.members[0].commit = 99
    harness.members.members[1].commit = 12
    await harness.restart()
    await harness.until_archived(12)

    assert [*range(1, 11)] == harness.indexes(FIRST)
    assert [*range(1, 13)] == harness.indexes(SECOND)


async def test_members_of_earlier_incarnation_are_not_archived(make_harness: MakeHarness) -> None:
    """If the store already has a later incarnation, the archiver waits for its members."""
    harness = make_harness(Member(4, incarnation=SECOND))
    await harness.until_archived(4)
    harness.members.members = [Member(99)]
    await harness.restart()
    await harness.until(
        lambda: "no reachable member is in incarnation 2" in harness.archive.status().problem
    )

    assert [] == harness.indexes(FIRST)


async def test_histories_with_the_same_incarnation_are_not_mixed(make_harness: MakeHarness) -> None:
    """If two survivors were recovered separately, an administrator must choose between them."""
    harness = make_harness(Member(4), Member(4, incarnation=Incarnation(1, "33" * 16)))
    await harness.until(lambda: "disagree" in harness.archive.status().problem)

    assert [] == harness.indexes(FIRST)


async def test_store_outage_loses_no_entries(make_harness: MakeHarness) -> None:
    """The archiver stops reading, reports the problem and later resumes from the same entry."""
    harness = make_harness(Member(10))
    await harness.until_archived(10)
    harness.objects.is_down = True
    harness.members.members[0].commit = 500
    await harness.until(lambda: "store is down" in harness.archive.status().problem)
    harness.members.reads.clear()
    surveys = harness.members.surveys
    await harness.until(lambda: harness.members.surveys > surveys + 10)
    assert [] == harness.members.reads
    assert 10 == harness.archive.status().archived_index
    harness.objects.is_down = False
    await harness.until_archived(500)

    assert [*range(1, 501)] == harness.indexes()
    assert [] == harness.listing().holes()
    assert {"archiving_failed", "archiving_resumed"} <= {event for event, _ in harness.events}


async def test_archiver_is_not_ready_without_reachable_members(make_harness: MakeHarness) -> None:
    harness = make_harness(Member(reachable=False))
    await harness.until(lambda: "no member is reachable" in harness.archive.status().problem)

    assert not harness.archive.is_ready


def test_lag_is_the_age_of_the_oldest_unarchived_commit() -> None:
    """It also grows while no member responds, and falls only when an entry is archived."""
    lag = Lag(0.0)
    assert 3.0 == lag.seconds(0, 3.0)
    lag.record_commit(10, 4.0)
    lag.record_commit(20, 6.0)
    assert 7.0 == lag.seconds(9, 7.0)
    assert 3.0 == lag.seconds(10, 7.0)
    assert 2.0 == lag.seconds(20, 8.0)
    lag.record_commit(20, 8.0)
    assert 0.0 == lag.seconds(20, 8.0)


def test_commits_during_an_outage_count_as_lag_until_they_are_archived() -> None:
    lag = Lag(0.0)
    lag.record_commit(10, 1.0)
    lag.record_commit(20, 201.0)
    assert 200.0 == lag.seconds(10, 201.0)
    assert 0.0 == lag.seconds(20, 201.0)


def test_up_to_date_follower_is_ranked_before_the_leader() -> None:
    """A lagging follower comes after the leader. A member of another incarnation is omitted."""
    leader = MemberLogStatus("leader", FIRST, 5000, is_leader=True)
    near = MemberLogStatus("near", FIRST, 4100, is_leader=False)
    far = MemberLogStatus("far", FIRST, 100, is_leader=False)
    other = MemberLogStatus("other", SECOND, 9000, is_leader=False)

    assert [near, leader, far] == rank_members([far, leader, other, near], FIRST)


async def test_retention_is_not_enabled_until_a_member_is_reached(tmp_path: Path) -> None:
    member = Member(commit=3, reachable=False)
    harness = Harness(tmp_path, member)
    try:
        await harness.until(lambda: harness.members.surveys > 2)
        assert not harness.archive.has_connected.is_set()

        member.reachable = True
        await harness.until(harness.archive.has_connected.is_set)
    finally:
        await harness.stop()


async def test_read_points_of_an_idle_cluster_add_one_object(make_harness: MakeHarness) -> None:
    member = Member(commit=5, is_leader=True)
    harness = make_harness(member, limits=FAST_LIMITS._replace(read_point_s=0.0))
    await harness.until(lambda: harness.members.surveys > 3)
    assert (5, "") == (harness.archive.status().archived_index, harness.archive.status().problem)
    assert 1 == [event for event, _ in harness.events].count("read_point_failed")

    harness.members.has_read_points = True
    await harness.until(lambda: harness.archive.status().read_point_ts > STARTED_US + 15)
    assert 1 == len(harness.listing().segments)
    assert 5 == stored_read_point(harness.objects, archive_folder(CLUSTER_ID, FIRST)).index

    member.reachable = False
    await harness.until_archived(15)


async def test_read_point_waits_for_the_writes_before_it(make_harness: MakeHarness) -> None:
    limits = ArchiveLimits(every_s=HANG_S, poll_s=0.001, read_point_s=0.0)
    harness = make_harness(Member(commit=5, is_leader=True), limits=limits)
    harness.members.has_read_points = True
    await harness.until(lambda: harness.members.surveys > 5)
    assert [] == [*harness.objects.list("")]

    await harness.archive.finish()
    await harness.until(lambda: harness.archive.status().read_point_ts)


@pytest.mark.parametrize(
    ("other", "is_current"),
    [
        (Member(10, is_leader=True), True),
        (Member(10), True),  # an election
        (Member(99, is_leader=True, reachable=False), False),
    ],
)
async def test_isolated_follower_does_not_prove_that_the_archive_is_current(
    make_harness: MakeHarness, monkeypatch: pytest.MonkeyPatch, other: Member, is_current: bool
) -> None:
    harness = make_harness(Member(10), other)
    await harness.until_archived(10)
    later_s, surveys = time.monotonic() + 2 * READY_LAG_S, harness.members.surveys
    monkeypatch.setattr(archiver, "time", Mock(monotonic=lambda: later_s))
    await harness.until(lambda: harness.members.surveys > surveys + 2)

    assert is_current == harness.archive.is_ready


@pytest.mark.parametrize("late_write", ["none", "before_restart", "after_restart"])
async def test_catalog_does_not_read_every_segment_of_an_idle_cluster(
    make_harness: MakeHarness, monkeypatch: pytest.MonkeyPatch, late_write: str
) -> None:
    """An idle cluster adds a segment every 30 s, and the catalog is read twice a minute."""
    writes = {3, *{"before_restart": [21], "after_restart": [23]}.get(late_write, [])}

    def idle_entry(index: int) -> Entry:
        payload = Transaction(STARTED_US + index, 0, ()) if index in writes else HashPoint()
        return Entry.make(Term(1), Index(index), EntryKind.DATA, encode_payload(payload))

    async def read_point(_address: str) -> ReadPointReport:
        return ReadPointReport(*FIRST, member.commit, STARTED_US + member.commit)

    monkeypatch.setitem(globals(), "entry", idle_entry)
    member, limits = Member(20, is_leader=True), FAST_LIMITS._replace(read_point_s=0.0)
    harness = make_harness(member, limits=limits)
    harness.members.batch_entries = 1
    monkeypatch.setattr(harness.members, "read_point", read_point)
    await harness.until(lambda: harness.archive.status().read_point_ts)
    await harness.stop()
    segment, block = encode_segment(archive_folder(CLUSTER_ID, FIRST), [idle_entry(21)])
    harness.objects.put(segment.key, block)  # the final flush, after the last read point
    member.commit = 40
    await harness.restart()
    await harness.until(lambda: harness.archive.status().read_point_ts == STARTED_US + 40)
    await harness.stop()
    manifest = make_manifest(apply_log(MemoryKeyValue(), make_log(2)))
    manifest = msgspec.structs.replace(manifest, backup_id="b1", index=2, last_ts=0)
    harness.objects.put(f"{CLUSTER_ID}/b1/manifest.json", encode_manifest(manifest))
    objects = Mock(wraps=harness.objects)

    assert STARTED_US + max(writes) == read_catalog(objects).timelines[0].last_ts
    assert objects.get.call_count <= 4


@pytest.mark.parametrize("has_dead_member", [False, True])
async def test_entries_that_another_archiver_stored_are_no_gap(
    make_harness: MakeHarness, has_dead_member: bool
) -> None:
    member = Member(10)
    members = [member, Member(reachable=False)] if has_dead_member else [member]
    cut_off = make_harness(*members, limits=FAST_LIMITS._replace(gap_timeout_s=1e6))
    await cut_off.until_archived(10)
    await cut_off.stop()
    await make_harness(Member(30)).until_archived(30)
    member.first, member.commit = 25, 40

    await cut_off.until_archived(40)

    assert () == cut_off.listing().gaps
    assert [*range(1, 41)] == cut_off.indexes()
